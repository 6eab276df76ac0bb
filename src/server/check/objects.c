/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * CHECK of objects, which are not in the name store: which there are, and
 * whether all copies have them, and whether the header of their sums is one that
 * this server knows.
 *
 * The happy path: a page is what a listing of a shard on all copies tells at
 * once, of the first one that has any. Then the sizes of each are compared, and
 * its header is read from the device, one after the other, and the page is
 * answered. Before the first object comes the list of boots, which is told only
 * if it is wrong.
 *
 * Possible failure modes are: a header that is damaged, of another format or
 * not to be read, or shows lost bytes (the record says so);
 * a directory that cannot be listed.
 */
#include "base/container.h"
#include "base/err.h"
#include "proto/wire.h"
#include "server/check/page.h"
#include "server/copies/data/forward.h"

#include <assert.h>

#define PLACE_LEN 12u
#define BOOTS_INO 0 /* whose sums are the list of boots */

static int place_decode(const struct proto_bytes *key,
                        struct check_place *place)
{
    struct wire_in in = {key->data, key->data + key->len};

    *place = (struct check_place){0, 0};
    if (key->len == 0)
        return 0;
    if (key->len != PLACE_LEN)
        return -EINVAL;
    wire_get_u32(&in, &place->shard);
    wire_get_u64(&in, &place->ino);
    return place->shard < OBJ_SHARDS ? 0 : -EINVAL;
}

static void add_object(struct check_page *page, uint64_t ino, uint8_t state)
{
    uint8_t key[PLACE_LEN];
    struct wire_out out = {key, key + PLACE_LEN};
    const struct proto_check record = {.kind = PROTO_CHECK_OBJECT,
                                       .state = state,
                                       .a = ino,
                                       .key = {key, PLACE_LEN}};

    wire_put_u32(&out, page->place.shard);
    wire_put_u64(&out, ino);
    if (proto_check_encode(&record, &page->at,
                           page->bytes + sizeof(page->bytes)) == 0)
        page->count++;
}

static_assert(PROTO_ENTRIES_MAX >= (CENSUS_INOS_MAX + 1) * 64,
              "a page holds a listing");

static void answer(struct check_page *page, int rc)
{
    union proto_rep rep = {};

    page->is_busy = false;
    rep.check.is_end = page->place.shard == OBJ_SHARDS;
    rep.check.count = page->count;
    rep.check.records.data = page->bytes;
    rep.check.records.len = (uint32_t)(page->at - page->bytes);
    rpc_reply(page->request, rc, &rep, NULL);
}

static uint8_t state_of(int64_t result)
{
    if (result == -ENOTSUP)
        return PROTO_CHECK_FORMAT;
    if (result == -ERR_LOST)
        return PROTO_CHECK_SHORT;
    if (result > 0)
        return PROTO_CHECK_ABSENT;
    return result == 0 ? 0 : PROTO_CHECK_SUMS;
}

static void check_next(struct check_page *page);

static void header_read(struct obj_io *io)
{
    struct check_page *page = CONTAINER_OF(io, struct check_page, io);
    uint8_t state = state_of(io->result);

    if (page->target->is_closing)
        return;
    if (io->ino != BOOTS_INO || state != 0)
        add_object(page, io->ino, state);
    check_next(page);
}

static void read_header(struct check_page *page, uint64_t ino)
{
    page->io = (struct obj_io){
        .verb = OBJ_INSPECT, .ino = ino, .done = header_read};
    obj_submit(page->target->objects, &page->io);
}

static void sizes_compared(struct obj_io *io)
{
    struct check_page *page = CONTAINER_OF(io, struct check_page, io);
    bool is_gone = io->result == 0 && io->size_out == 0 && io->mtime_ns_out == 0;

    if (page->target->is_closing)
        return;
    if (io->result > 0)
        add_object(page, io->ino, PROTO_CHECK_MISSING);
    if (io->result > 0 || is_gone) /* removed, or a copy has its sums alone */
        check_next(page);
    else
        read_header(page, io->ino);
}

static void check_object(struct check_page *page, uint64_t ino)
{
    page->place.ino = ino;
    if (page->target->copies == NULL) {
        read_header(page, ino);
        return;
    }
    page->io =
        (struct obj_io){.verb = OBJ_STAT, .ino = ino, .done = sizes_compared};
    forward_check_size(page->target->copied, &page->io, SIZES_COMPARE);
}

static void end_shard_if_empty(struct check_page *page)
{
    if (page->census.count == 0)
        page->place = (struct check_place){page->place.shard + 1, 0};
}

static void listed(struct census *census)
{
    struct check_page *page = census->target->check_page;

    end_shard_if_empty(page);
    check_next(page);
}

/* Listings follow each other until the page has a record. */
static void check_next(struct check_page *page)
{
    struct check_place *place = &page->place;
    int rc = 0;

    while (rc == 0 && page->next == page->census.count && page->count == 0 &&
           place->shard < OBJ_SHARDS) {
        page->next = 0;
        rc = census_start(&page->census, place->shard, place->ino);
        if (rc == 0)
            end_shard_if_empty(page);
    }
    if (rc == 0 && page->next < page->census.count)
        check_object(page, page->census.inos[page->next++]);
    else if (rc <= 0)
        answer(page, rc);
}

void check_objects_start(struct srv_target *target, struct rpc_request *request)
{
    struct check_page *page = target->check_page;
    const struct proto_bytes *after = &request->body.check.after;
    int rc = place_decode(after, &page->place);

    page->request = request;
    page->at = page->bytes;
    page->count = page->next = page->census.count = 0;
    page->census.target = target;
    page->census.done = listed;
    page->is_busy = true;
    if (rc != 0)
        answer(page, rc);
    else if (after->len == 0)
        read_header(page, BOOTS_INO);
    else
        check_next(page);
}
