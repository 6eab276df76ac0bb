/* SPDX-License-Identifier: BSD-3-Clause */
#include "sim/planted.h"

#include "capstan/cluster.h"
#include "server/check/loss.h"
#include "server/copies/data/peer_io.h"
#include "server/copies/data/size_check.h"
#include "server/copies/secondary.h"
#include "server/server.h"
#include "store/sums/sums.h"

/* With the linker's --wrap, calls from other files go to __wrap_NAME. */
#define WRAP(name) typeof(name) __real_##name, __wrap_##name

WRAP(secondary_dispatch);
WRAP(copies_may_answer);
WRAP(peer_io_ask_home);
WRAP(record_verify);
WRAP(record_verify_kept);
WRAP(size_check_start);
WRAP(capstan_target_verify);
WRAP(sums_create);
WRAP(loss_create);

enum copies_fault copies_fault;

void __wrap_secondary_dispatch(void *ctx, struct rpc_request *request)
{
    struct proto_req_copy_object *req = &request->body.copy_object;
    const struct srv_target *target = ctx;
    union proto_rep rep = {.copy_object.space_free = UINT32_MAX};

    if (request->opcode == PROTO_OP_copy_object) {
        if (copies_fault == COPIES_OLD_TERMS &&
            req->term < target->record.state.view.term)
            req->term = target->record.state.view.term;
        if (copies_fault == COPIES_HASTE && req->number != 0 &&
            req->verb == PROTO_COPY_WRITE) {
            target->record.marks->own = req->mark;
            rpc_reply(request, 0, &rep, NULL);
            return;
        }
    }
    __real_secondary_dispatch(ctx, request);
}

bool __wrap_copies_may_answer(const struct copies *copies)
{
    return copies_fault == COPIES_NO_LEASE || __real_copies_may_answer(copies);
}

bool __wrap_record_verify(struct copy_record *record, uint64_t confirmed,
                          unsigned witness)
{
    return copies_fault == COPIES_NO_MARKS ||
           __real_record_verify(record, confirmed, witness);
}

bool __wrap_record_verify_kept(struct copy_record *record, uint64_t confirmed)
{
    return copies_fault == COPIES_NO_MARKS ||
           __real_record_verify_kept(record, confirmed);
}

void __wrap_size_check_start(struct size_check *check)
{
    if (copies_fault != COPIES_NO_SIZES) {
        __real_size_check_start(check);
        return;
    }
    check->compared = ~0u;
    check->done(check);
}

void __wrap_peer_io_ask_home(struct peer_io *peer_io, struct obj_io *io)
{
    if (copies_fault == COPIES_NO_NAMES)
        io->ino = 0; /* which has no home, as if the file were removed */
    __real_peer_io_ask_home(peer_io, io);
}

int __wrap_capstan_target_verify(struct capstan_session *session, uint16_t id,
                                 unsigned leaves, uint64_t age_ns,
                                 struct capstan_verify *verify_out)
{
    if (copies_fault != COPIES_NO_VERIFY)
        return __real_capstan_target_verify(session, id, leaves, age_ns,
                                            verify_out);
    *verify_out = (struct capstan_verify){.is_done = 1, .copies = ~0u};
    return 0;
}

static bool has_no_record(void *ctx, uint64_t ino)
{
    return false;
}

static bool drops_record(void *ctx, uint64_t ino, uint64_t size)
{
    return true;
}

int __wrap_sums_create(struct obj_store *below,
                       const struct sums_config *config,
                       struct obj_store **store_out)
{
    struct sums_config changed = *config;

    if (copies_fault == COPIES_NEW_SUMS)
        changed.epoch = config->boot;
    if (copies_fault == COPIES_NO_LEDGER) {
        changed.ledger.may_have = has_no_record;
        changed.ledger.raise = drops_record;
    }
    return __real_sums_create(below, &changed, store_out);
}

int __wrap_loss_create(struct srv_target *target,
                       const struct names_wanted *record,
                       struct loss **loss_out)
{
    return copies_fault == COPIES_NO_LOSS
               ? 0
               : __real_loss_create(target, record, loss_out);
}
