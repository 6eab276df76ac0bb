/* SPDX-License-Identifier: BSD-3-Clause */
#include "sim/ec_planted.h"

#include "client/ec/worker.h"
#include "client/tier/tier.h"
#include "meta/names_private.h"
#include "server/ec/ec.h"
#include "sim/ec_files.h"

#include <inttypes.h>

#define WRAP(name) typeof(name) __real_##name, __wrap_##name
#define CLAIMS_MAX 4096
#define PLANTED_NUMBER (1ull << 38) /* above those that homes issue here */

WRAP(ec_task_submit);
WRAP(ec_task_reply);
WRAP(names_ec_put);
WRAP(names_put);
WRAP(ec_transfer_run);
WRAP(cli_mark);

enum ec_mistake ec_mistake;

/* In the order in which homes have issued them. */
static struct {
    uint64_t ino, number, client;
} claims[CLAIMS_MAX];
static unsigned nclaims;

void ec_planted_reset(void)
{
    nclaims = 0;
}

/* A takeover may undo a claim, so the last one with that number counts. */
static void check_claim(const struct rpc_request *request)
{
    const struct proto_req_ec_step *req = &request->body.ec_step;

    for (unsigned i = nclaims; i-- > 0;) {
        if (claims[i].ino != req->ino || claims[i].number != req->claim)
            continue;
        if (claims[i].client != request->client)
            ec_fail("inode %" PRIx64 ": a step of a former worker was taken",
                    req->ino);
        return;
    }
}

void __wrap_ec_task_reply(struct names_task *task)
{
    const struct ec_task *file = ec_task_of(task);

    if (task->request->opcode == PROTO_OP_ec_step) {
        check_claim(task->request);
    } else if (nclaims < CLAIMS_MAX) {
        claims[nclaims].ino = file->inode.ino;
        claims[nclaims].number = file->record.claim;
        claims[nclaims++].client = task->request->client;
    }
    __real_ec_task_reply(task);
}

void __wrap_ec_task_submit(struct srv_target *target,
                           struct rpc_request *request, uint64_t number,
                           const struct names_plan *plan)
{
    struct names_plan changed = *plan;

    if (ec_mistake == EC_NO_SYNC) { /* the reaper would sync */
        changed.wants_sync = false;
        changed.done = names_task_finish;
    }
    __real_ec_task_submit(target, request, number, &changed);
}

/* The caller's record is changed, so that the reply has the mistake too. */
int __wrap_names_ec_put(struct names *names, uint64_t ino,
                        const struct ec_record *record)
{
    struct ec_record *changed = (struct ec_record *)(uintptr_t)record;

    if (ec_mistake == EC_NO_CLAIMS && record->claim != 0)
        changed->claim = 1;
    for (unsigned i = 0;
         ec_mistake == EC_SAME_NUMBERS && record->layout.data_count == 0 &&
         i < ec_slice_count(&record->draft);
         i++)
        changed->draft.slices[i].object = ino + PLANTED_NUMBER;
    return __real_names_ec_put(names, ino, record);
}

int __wrap_names_put(struct names *names, const struct names_key *key,
                     const void *value, size_t len)
{
    struct layout layout;

    if (ec_mistake == EC_NO_ORPHANS && key->bytes[0] == NAMES_ORPHAN &&
        names_layout_decode(value, len, &layout) == 0 &&
        layout.targets[0] > SIM_TARGETS_MAX)
        return 0;
    return __real_names_put(names, key, value, len);
}

int __wrap_ec_transfer_run(struct ec_claim *claim, struct ec_transfer *transfer)
{
    if (ec_mistake != EC_NO_READ_BACK || !transfer->is_check)
        return __real_ec_transfer_run(claim, transfer);
    for (unsigned i = 0; i < ERASURE_SLICES_MAX; i++)
        transfer->crcs[i] = transfer->from->slices[i].crc;
    return 0;
}

int __wrap_cli_mark(struct capstan_session *session, const struct inode *inode,
                    enum proto_mark mark, uint64_t mask,
                    struct cli_columns *columns_out)
{
    if (ec_mistake == EC_NO_SEAL && mark == PROTO_MARK_END_FETCH)
        return 0;
    return __real_cli_mark(session, inode, mark, mask, columns_out);
}
