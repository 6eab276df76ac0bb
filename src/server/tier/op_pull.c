/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * PULL: a chunk of an absent file, from the object if it has the first byte, and
 * else through the relay (relay.h).
 *
 * Possible failure modes are: a request out of range (-EINVAL); the object cannot
 * be read, and the bytes count as missing.
 */
#include "base/mem.h"
#include "base/number.h"
#include "rpc/stages.h"
#include "server/tier/relay.h"
#include "store/obj.h"

#include <stdlib.h>

struct pull {
    struct obj_io io; /* first */
    struct srv_target *target;
    struct rpc_request *request;
    uint32_t ready;
};

static void read_done(struct obj_io *io)
{
    struct pull *pull = (struct pull *)io;
    struct srv_target *target = pull->target;

    if (!target->is_closing && io->result == (int64_t)io->length)
        relay_answer(target, pull->request, PROTO_PULLED_RESIDENT, io->memory,
                     pull->ready);
    else if (!target->is_closing)
        relay_pull(target->relay, pull->request, pull->ready);
    free(io->memory);
    free(pull);
}

static void stat_done(struct obj_io *io)
{
    struct pull *pull = (struct pull *)io;
    const struct proto_req_pull *req;
    void *memory = nullptr;

    if (pull->target->is_closing) {
        free(pull);
        return;
    }
    req = &pull->request->body.pull;
    if (io->result >= 0)
        pull->ready = (uint32_t)least(
            req->wanted,
            io->state_out == OBJ_SEALED ? UINT32_MAX : io->parts_out.resident);
    if (pull->ready == 0 ||
        (memory = mem_grow(nullptr, 1, PROTO_CHUNK)) == nullptr) {
        relay_pull(pull->target->relay, pull->request,
                   io->parts_out.missing > 0 ? io->parts_out.missing
                                             : req->wanted);
        free(pull);
        return;
    }
    *io = (struct obj_io){.verb = OBJ_READ,
                          .ino = req->ino,
                          .offset = req->offset,
                          .length = least(pull->ready, PROTO_CHUNK),
                          .memory = memory,
                          .done = read_done};
    obj_submit(pull->target->objects, io);
}

static bool is_sound(const struct proto_req_pull *req)
{
    return req->ino != 0 && req->wanted > 0 && req->wanted <= PROTO_PIECE_MAX &&
           req->object_size <= INT64_MAX && req->offset < req->object_size &&
           req->wanted <= req->object_size - req->offset &&
           req->stripe_size > 0 && req->stripe_size % STRIPE_SIZE_MIN == 0 &&
           req->wanted <= req->stripe_size - req->offset % req->stripe_size;
}

void op_pull(struct srv_target *target, struct rpc_request *request)
{
    const struct proto_req_pull *req = &request->body.pull;
    struct pull *pull = is_sound(req) ? mem_calloc(1, sizeof(*pull)) : nullptr;

    if (pull == nullptr) {
        rpc_reply(request, is_sound(req) ? -ERR_BUSY : -EINVAL, nullptr,
                  nullptr);
        return;
    }
    *pull = (struct pull){
        .io = {.verb = OBJ_STAT,
               .ino = req->ino,
               .offset = req->offset,
               .length = req->wanted +
                         (0 - req->offset - req->wanted) % PROTO_FRAGMENT,
               .is_size_only = true,
               .wants_state = true,
               .done = stat_done},
        .target = target,
        .request = request};
    stages_enter(request, CAPSTAN_STAGE_DISK);
    obj_submit(target->objects, &pull->io);
}
