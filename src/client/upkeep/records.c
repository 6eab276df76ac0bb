/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Gets and puts the first target's quota and upkeep records (proto/records.h).
 */
#include "client/session/call.h"

#include "proto/records.h"
#include "proto/wire.h"

#include <assert.h>
#include <stdlib.h>

#define PAGE_RECORDS (PROTO_INLINE_MAX / PROTO_RECORD_SIZE)

static_assert(CAPSTAN_TABLE_LIMITS == PROTO_USER_TABLES, "servers hide these");
static_assert(sizeof(struct capstan_record) == PROTO_RECORD_SIZE,
              "as it travels");

struct list {
    struct capstan_record *records;
    size_t count;
    uint64_t next; /* the number to go on with */
    bool is_end;
};

static int take_page(void *ctx, const union proto_rep *rep)
{
    const struct proto_bytes *bytes = &rep->record_get.records;
    size_t n = bytes->len / PROTO_RECORD_SIZE;
    struct list *list = ctx;
    struct capstan_record *at;
    struct wire_in in;

    list->is_end = rep->record_get.is_end != 0;
    if (n == 0)
        return list->is_end ? 0 : -ERR_PROTOCOL;
    at = reallocarray(list->records, list->count + n, sizeof(*at));
    if (at == NULL)
        return -ENOMEM;
    list->records = at;
    in = (struct wire_in){bytes->data, bytes->data + bytes->len};
    for (at += list->count, list->count += n; n > 0; n--, at++) {
        wire_get_u64(&in, &list->next);
        at->table = (uint32_t)(list->next >> 32);
        at->index = (uint32_t)list->next++;
        for (unsigned i = 0; i < CAPSTAN_RECORD_VALUES; i++)
            wire_get_u64(&in, &at->values[i]);
    }
    return 0;
}

static int ask(struct capstan_session *session, struct cli_call *call)
{
    call->target = session->cluster->target_ids[0];
    return cli_ask(session, call, "quotas and upkeep");
}

int capstan_records_get(struct capstan_session *session, uint32_t table,
                        uint32_t index, struct capstan_record **records_out,
                        size_t *count_out)
{
    uint64_t last = (uint64_t)table << 32 | index;
    struct list list = {.next =
                            index == CAPSTAN_RECORD_ALL ? last - index : last};
    int rc = cli_enter(session);

    while (rc == 0 && !list.is_end) {
        struct cli_call call = {.opcode = PROTO_OP_record_get,
                                .req.record_get = {list.next, last},
                                .take = take_page,
                                .take_ctx = &list};

        rc = ask(session, &call);
    }
    if (rc != 0) {
        free(list.records);
        return rc;
    }
    *records_out = list.records;
    *count_out = list.count;
    return 0;
}

int capstan_records_put(struct capstan_session *session,
                        const struct capstan_record *records, size_t count)
{
    uint8_t page[PAGE_RECORDS * PROTO_RECORD_SIZE] = {0};
    int rc = cli_enter(session);

    while (rc == 0 && count > 0) {
        struct wire_out out = {page, page + sizeof(page)};
        struct cli_call call = {.opcode = PROTO_OP_record_put};

        for (; count > 0 && out.at < out.end; count--, records++) {
            wire_put_u64(&out, (uint64_t)records->table << 32 | records->index);
            for (unsigned i = 0; i < CAPSTAN_RECORD_VALUES; i++)
                wire_put_u64(&out, records->values[i]);
        }
        call.req.record_put.records =
            (struct proto_bytes){page, (uint32_t)(out.at - page)};
        rc = ask(session, &call);
    }
    return rc;
}
