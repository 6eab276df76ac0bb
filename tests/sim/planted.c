/* SPDX-License-Identifier: BSD-3-Clause */
#include "sim/planted.h"

#include "server/copies/data/peer_io.h"
#include "server/copies/data/size_check.h"
#include "server/copies/secondary.h"
#include "server/server.h"

/* With the linker's --wrap, calls from other files go to __wrap_NAME. */
#define WRAP(name) __typeof__(name) __real_##name, __wrap_##name

WRAP(secondary_dispatch);
WRAP(copies_may_answer);
WRAP(peer_io_ask_home);
WRAP(record_verify);
WRAP(record_verify_kept);
WRAP(size_check_start);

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

bool __wrap_record_verify(struct record *record, uint64_t confirmed,
                          unsigned witness)
{
    return copies_fault == COPIES_NO_MARKS ||
           __real_record_verify(record, confirmed, witness);
}

bool __wrap_record_verify_kept(struct record *record, uint64_t confirmed)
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
