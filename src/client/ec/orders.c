/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The calls of capstan/ec.h that give orders and ask for states.
 *
 * The happy path: one message to the file's home; a list takes one for each
 * page, and a probe one for each slice.
 *
 * Possible failure modes are those of the calls.
 */
#include "client/session/call.h"

#include "base/mem.h"
#include "client/tier/tier.h"
#include "map/slices.h"
#include "proto/wire.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#define PROBE_NS (2 * NS_PER_SEC)

static_assert(CAPSTAN_EC_SLICES_MAX == ERASURE_SLICES_MAX &&
                  CAPSTAN_EC_PARITY == ERASURE_PARITY &&
                  CAPSTAN_EC_FAILURE_MAX == EC_FAILURE_MAX &&
                  (int)CAPSTAN_EC_LEAVING == PROTO_EC_LEAVING,
              "as the wire has them");

static int call_home(struct capstan_session *session, uint16_t home,
                     struct cli_call *call, const char *what)
{
    int rc = cli_enter(session);

    if (rc != 0)
        return rc;
    call->target = home;
    if (cluster_target(session->cluster, home) == NULL)
        return cli_fail(session, -ESTALE, "%s", what);
    if (cli_call(session, call, cli_deadline(session)) == 0)
        return 0;
    if (call->rpc.text[0] != '\0' &&
        (call->rc == -EPERM || call->rc == -EINVAL || call->rc == -ENOTSUP))
        return cli_fail_said(session, call->rc, call->rpc.text, "%s", what);
    return cli_call_fail(session, call, what);
}

static int order(struct capstan_session *session, uint64_t number,
                 enum proto_ec_order what, const char *verb)
{
    struct cli_call call = {.opcode = PROTO_OP_ec_order,
                            .req.ec_order = {number, (uint8_t)what}};

    return call_home(session, ino_home(number, session->cluster->target_ids),
                     &call, verb);
}

/* Order a file coded. Seal it only if the home would then take the order, since
 * a seal cannot be undone. */
int capstan_ec_encode(struct capstan_session *session, uint64_t ino)
{
    struct cli_call call = {.opcode = PROTO_OP_ec_order,
                            .req.ec_order = {ino, PROTO_EC_ENCODE}};
    int rc = call_home(session, ino_home(ino, session->cluster->target_ids),
                       &call, "encode");

    if (rc != -EAGAIN)
        return rc;
    rc = cli_seal(session, ino, CLI_VERIFY_ALL);
    return rc != 0 ? rc : order(session, ino, PROTO_EC_ENCODE, "encode");
}

int capstan_ec_decode(struct capstan_session *session, uint64_t ino)
{
    return order(session, ino, PROTO_EC_DECODE, "decode");
}

int capstan_ec_replace(struct capstan_session *session, uint64_t object,
                       bool is_lost)
{
    return order(session, object, is_lost ? PROTO_EC_LOST : PROTO_EC_MOVE,
                 "replace a slice");
}

/*
 * The state of a file.
 */

static enum capstan_ec_state state_of(const struct ec_record *record)
{
    if (record->layout.data_count > 0)
        return ec_job_of(record) == EC_JOB_DECODE ? CAPSTAN_EC_DECODING
                                                  : CAPSTAN_EC_CODED;
    return record->order != EC_ORDER_NONE ? CAPSTAN_EC_ENCODING
                                          : CAPSTAN_EC_PLAIN;
}

/* Decode a record into `file`, whose first four fields are already set. */
static int take_record(const struct cluster *cluster,
                       const struct proto_bytes *bytes,
                       struct capstan_ec_file *file)
{
    const struct ec_layout *shape;
    struct ec_record record;
    uint32_t lost, moving;

    if (ec_record_decode(bytes->data, bytes->len, &record) != 0)
        return -ERR_PROTOCOL;
    lost = record.lost | slices_lost(cluster, &record.layout);
    moving = record.moving | slices_leaving(cluster, &record.layout);
    shape = record.layout.data_count > 0 ? &record.layout : &record.draft;
    file->state = state_of(&record);
    file->is_claimed = record.claim != 0;
    file->has_leftover = record.has_leftover;
    file->has_failed = record.failed_ns != 0;
    file->nslices = ec_slice_count(&record.layout);
    file->nmissing = (unsigned)__builtin_popcount(lost);
    if (shape->data_count > 0)
        file->slice_bytes = ec_slice_length(shape, file->size);
    memcpy(file->failure, record.failure, strlen(record.failure) + 1);
    for (unsigned i = 0; i < ec_slice_count(shape); i++) {
        const struct ec_slice *slice = &record.layout.slices[i];
        const struct ec_slice *draft = &record.draft.slices[i];

        file->slices[i] =
            (struct capstan_slice){slice->object, slice->target,
                                   lost >> i & 1     ? CAPSTAN_SLICE_LOST
                                   : moving >> i & 1 ? CAPSTAN_SLICE_MOVING
                                                     : CAPSTAN_SLICE_GOOD};
        if (draft->object != 0)
            file->drafts[file->ndrafts++] = (struct capstan_slice){
                draft->object, draft->target, CAPSTAN_SLICE_GOOD};
    }
    return 0;
}

struct stat_call {
    struct capstan_session *session;
    struct capstan_ec_file file;
};

static int take_stat(void *ctx, const union proto_rep *rep)
{
    const struct inode *inode = &rep->ec_get.inode;
    struct stat_call *stat = ctx;

    stat->file = (struct capstan_ec_file){.ino = inode->ino,
                                          .size = inode->size,
                                          .uid = inode->uid,
                                          .nlink = inode->nlink};
    return take_record(stat->session->cluster, &rep->ec_get.record,
                       &stat->file);
}

/* Fetch a file's coding state. On -EACCES retry after a GETATTR, which brings
 * an ordinary user the rights that a listing does not. */
int capstan_ec_stat(struct capstan_session *session, uint64_t number,
                    struct capstan_ec_file *file_out)
{
    uint16_t home = ino_home(number, session->cluster->target_ids);
    struct stat_call stat = {.session = session};
    struct cli_call rights = {.opcode = PROTO_OP_getattr,
                              .req.getattr.ino = number};
    struct cli_call call = {.opcode = PROTO_OP_ec_get,
                            .req.ec_get = {number},
                            .take = take_stat,
                            .take_ctx = &stat};
    int rc = call_home(session, home, &call, "slices");

    if (rc == -EACCES && call_home(session, home, &rights, "slices") == 0)
        rc = call_home(session, home, &call, "slices");
    if (rc == 0)
        *file_out = stat.file;
    return rc;
}

/*
 * Probes.
 */

/* A bit for each target. */
struct targets {
    uint8_t bits[(UINT16_MAX + 1) / 8];
};

static void see_slice(const struct cli_call *call, uint64_t length,
                      struct capstan_slice *slice)
{
    const struct proto_rep_obj_state *rep = &call->rep.obj_state;

    if (call->rc == -EIO ||
        (call->rc == 0 && (!rep->is_sealed || rep->size != length)))
        slice->state = CAPSTAN_SLICE_LOST;
    else if (call->rc != 0 && slice->state != CAPSTAN_SLICE_LOST)
        slice->state = CAPSTAN_SLICE_AWAY;
}

/* Ask each slice's target for its state, and mark slices lost or away. Skips
 * the targets in `silent`, and adds those that do not answer. */
static int probe(struct capstan_session *session, struct capstan_ec_file *file,
                 struct targets *silent)
{
    struct cli_call *calls = mem_calloc(ERASURE_SLICES_MAX, sizeof(*calls));
    uint64_t deadline;

    if (calls == NULL)
        return cli_fail(session, -ENOMEM, "slices");
    for (unsigned i = 0; i < file->nslices; i++)
        if (cluster_target(session->cluster, file->slices[i].target) == NULL &&
            !slices_is_retired(session->cluster, file->slices[i].target))
            cli_await_map(session);
    deadline = clock_now(session->clock) + PROBE_NS;
    for (unsigned i = 0; i < file->nslices; i++) {
        uint16_t id = file->slices[i].target;

        calls[i] =
            (struct cli_call){.target = id,
                              .opcode = PROTO_OP_obj_state,
                              .req.obj_state = {.ino = file->slices[i].object,
                                                .mark = PROTO_MARK_NOTHING},
                              .is_done = true,
                              .rc = -ETIMEDOUT};
        if (file->slices[i].state != CAPSTAN_SLICE_LOST &&
            !(silent->bits[id / 8] >> id % 8 & 1))
            cli_call_start(session, &calls[i], deadline);
    }
    cli_calls_wait(session, calls, file->nslices, deadline, NULL);
    file->nmissing = 0;
    for (unsigned i = 0; i < file->nslices; i++) {
        struct capstan_slice *slice = &file->slices[i];

        see_slice(&calls[i], file->slice_bytes, slice);
        if (slice->state == CAPSTAN_SLICE_AWAY)
            silent->bits[slice->target / 8] |=
                (uint8_t)(1u << slice->target % 8);
        file->nmissing += slice->state >= CAPSTAN_SLICE_AWAY;
    }
    free(calls);
    return 0;
}

int capstan_ec_probe(struct capstan_session *session,
                     struct capstan_ec_file *file)
{
    struct targets silent = {{0}};
    int rc = cli_enter(session);

    return rc != 0 ? rc : probe(session, file, &silent);
}

/*
 * Lists.
 */

struct page {
    uint32_t len;
    uint8_t entries[PROTO_INLINE_MAX];
};

static int take_page(void *ctx, const union proto_rep *rep)
{
    struct page *page = ctx;

    page->len = rep->ec_list.entries.len;
    if (page->len > 0)
        memcpy(page->entries, rep->ec_list.entries.data, page->len);
    return 0;
}

static int visit_page(struct capstan_session *session, const struct page *page,
                      capstan_ec_each_fn *each, void *ctx)
{
    struct wire_in in = {page->entries, page->entries + page->len};
    int rc = 0;

    while (rc == 0 && in.at != in.end) {
        struct capstan_ec_file file = {0};
        uint32_t len;

        if (!(wire_get_u64(&in, &file.ino) && wire_get_u64(&in, &file.size) &&
              wire_get_u32(&in, &file.uid) && wire_get_u32(&in, &file.nlink) &&
              wire_get_u32(&in, &len)) ||
            len > (size_t)(in.end - in.at) ||
            take_record(session->cluster, &(struct proto_bytes){in.at, len},
                        &file) != 0)
            return cli_fail(session, -ERR_PROTOCOL, "list of coded files");
        in.at += len;
        rc = each(ctx, &file);
    }
    return rc;
}

static void add_totals(struct capstan_ec_totals *totals,
                       const struct proto_rep_ec_list *rep)
{
    totals->files += rep->files;
    totals->bytes += rep->bytes;
    totals->slice_bytes += rep->slice_bytes;
    totals->queued += rep->queued;
    totals->failed += rep->failed;
    totals->degraded += rep->degraded;
    totals->lost += rep->lost;
    totals->leaving += rep->leaving;
    if (rep->map_version < totals->map_version)
        totals->map_version = rep->map_version;
}

int capstan_ec_list(struct capstan_session *session, uint16_t home,
                    enum capstan_ec_filter filter,
                    struct capstan_ec_totals *totals_out,
                    capstan_ec_each_fn *each, void *ctx)
{
    struct capstan_ec_totals totals = {.map_version = UINT64_MAX};
    struct page page;
    struct cli_call call = {
        .opcode = PROTO_OP_ec_list,
        .req.ec_list = {each != NULL ? (uint8_t)filter : PROTO_EC_NONE, 0},
        .take = take_page,
        .take_ctx = &page};
    int rc;

    do {
        rc = call_home(session, home, &call, "list of coded files");
        if (rc != 0)
            return rc;
        if (call.rep.ec_list.map_version > session->cluster->version)
            cli_await_map(session);
        add_totals(&totals, &call.rep.ec_list);
        call.req.ec_list.after = call.rep.ec_list.after;
        rc = each != NULL ? visit_page(session, &page, each, ctx) : 0;
    } while (rc == 0 && call.req.ec_list.after != 0);
    if (rc == 0 && totals_out != NULL)
        *totals_out = totals;
    return rc;
}

struct audit {
    struct capstan_session *session;
    uint64_t found;
    struct targets silent;
};

/* Probe a file's slices, and order newly lost ones rebuilt. -ESTALE means that
 * the slice was replaced since the file was listed. */
static int audit_file(void *ctx, const struct capstan_ec_file *listed)
{
    struct capstan_ec_file file = *listed;
    struct audit *audit = ctx;
    int rc = probe(audit->session, &file, &audit->silent);

    for (unsigned i = 0; i < file.nslices && rc == 0; i++) {
        if (file.slices[i].state != CAPSTAN_SLICE_LOST ||
            listed->slices[i].state == CAPSTAN_SLICE_LOST)
            continue;
        rc = capstan_ec_replace(audit->session, file.slices[i].object, true);
        audit->found += rc == 0;
        rc = rc == -ESTALE ? 0 : rc;
    }
    return rc;
}

int capstan_ec_audit(struct capstan_session *session, uint16_t home,
                     uint64_t *found_out)
{
    struct audit audit = {.session = session};
    int rc = capstan_ec_list(session, home, CAPSTAN_EC_ALL, NULL, audit_file,
                             &audit);

    if (rc == 0)
        *found_out = audit.found;
    return rc;
}
