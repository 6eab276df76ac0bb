/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Takeover: when the storage of a leader, an aggregator or a share's reader has
 * failed, other ranks move what is missing, once. The happy path:
 *
 *   1. AGREE has told all ranks which rank failed. Of a write it has told the
 *      lowest offset that did not reach storage;
 *   2. each rank lists what it has not received, or its bytes from that offset
 *      on;
 *   3. these lists go in two phases, with realms that the failed rank has no
 *      part in.
 *
 * Possible failure modes: a second failure, or one that others cannot make
 * good: TEXT ends the operation, and a write counts the bytes below that
 * offset. No memory for the list: this rank asks for nothing at the second try
 * and says so when all agree again.
 */
#include "adio/coll/takeover.h"

#include "adio/coll/share/share.h"
#include "adio/coll/shm/stream.h"
#include "adio/coll/twophase/aggregator.h"
#include "adio/coll/twophase/client.h"

static int list_missing(struct coll_op *op, uint64_t lost,
                        struct coll_list *out)
{
    size_t first = 0;

    if (op->is_streamed)
        return coll_clip_all(op->mine.runs, op->mine.n, &first, lost,
                             UINT64_MAX, out);
    if (op->verb == COLL_WRITE)
        return coll_clip_all(op->mine.runs, op->mine.n, &first, lost,
                             op->passes.hi, out);
    if (op->is_shared)
        return coll_share_missing(op->share, out);
    return coll_client_missing(op->client, out);
}

static void begin_again(struct coll_op *op, uint64_t lost)
{
    struct coll_parts *parts = &op->exchange->parts;
    struct coll_list missing = {0};
    int rc = list_missing(op, lost, &missing);

    coll_avoid_rank(op, op->file->size - (int)op->agree_all[2]);
    coll_parts_fini(parts);
    if (rc == 0)
        rc = coll_realm_split(&op->realm, missing.runs, missing.n, 0,
                              UINT64_MAX, parts);
    if (rc != 0)
        coll_fail_memory(op, "asking another aggregator");
    coll_list_fini(&missing);
    if (op->passes.n == 0)
        op->passes.n = 1;
    op->is_second_try = true;
    op->is_asked = op->is_streamed = false;
    op->failed = (struct adio_error){0};
    coll_agg_restart(op);
}

enum coll_state coll_takeover_step(struct coll_op *op)
{
    int64_t failing = op->agree_all[0] > op->agree_all[2] ? op->agree_all[0]
                                                          : op->agree_all[2];
    uint64_t lost = (uint64_t)(INT64_MAX - op->agree_all[3]);

    if (lost < op->passes.lo)
        lost = op->passes.lo;
    if (op->is_streamed)
        lost = op->stream->reached;
    if (op->verb == COLL_WRITE && op->bytes > coll_bytes_below(&op->mine, lost))
        op->bytes = coll_bytes_below(&op->mine, lost);
    if (op->agree_all[0] == 0 && !op->is_second_try && op->file->size > 1 &&
        op->context->led == NULL) { /* leaders leave it to their job */
        begin_again(op, lost);
        return COLL_REQUEST;
    }
    op->failing = op->file->size - (int)failing;
    if (op->error.code == 0)
        op->error = op->failed;
    return COLL_TEXT;
}
