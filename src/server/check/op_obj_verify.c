/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * OBJ_VERIFY: the comparison of sizes with which a scrub begins each object. It
 * restores what a copy has lost, and names a copy that could not take part.
 */
#include "base/err.h"
#include "base/mem.h"
#include "server/copies/data/forward.h"
#include "server/server.h"

#include <stdlib.h>
#include <string.h>

struct verify_task {
    struct obj_io io; /* first */
    struct srv_target *target;
    struct rpc_request *request;
    const struct peer *away; /* these two as they were at its start */
    uint64_t nfaults;
};

static void answer(struct verify_task *task, int rc, const union proto_rep *rep)
{
    if (!task->target->is_closing)
        srv_reply(task->request, rc, rep, NULL);
    free(task);
}

static const struct peer *find_away(const struct copies *copies)
{
    for (unsigned i = 0; i < COPIES_MAX; i++)
        if (is_peer(copies, i) && !peer_has_joined(&copies->peers[i]))
            return &copies->peers[i];
    return NULL;
}

static void tell_away(const struct verify_task *task,
                      struct proto_rep_obj_verify *rep)
{
    const struct srv_target *target = task->target;
    const char *name = task->away->self->server->name;
    uint64_t heard_ns = task->away->heard_ns;

    rep->away = (struct proto_bytes){(const uint8_t *)name,
                                     (uint32_t)strnlen(name, PROTO_NAME_MAX)};
    rep->away_ns = clock_now(target->clock) -
                   (heard_ns != 0 ? heard_ns : target->started_ns);
    rep->may_be_lost = task->io.size_out == 0 && task->io.mtime_ns_out == 0 &&
                       !forward_is_empty(target->copied, task->io.ino);
}

static void verified(struct obj_io *io)
{
    struct verify_task *task = (struct verify_task *)io;
    const struct copies *copies = task->target->copies;
    union proto_rep rep = {.obj_verify.size = io->size_out};
    int rc = io->result < 0 ? (int)io->result : 0;

    if (task->target->is_closing || copies == NULL || rc == -ERR_CORRUPT ||
        copies->nfaults != task->nfaults || find_away(copies) != task->away)
        rc = -ERR_BUSY;
    else if (task->away != NULL)
        tell_away(task, &rep.obj_verify);
    answer(task, rc, &rep);
}

static void measured(struct obj_io *io)
{
    union proto_rep rep = {.obj_verify.size = io->size_out};

    answer((struct verify_task *)io, 0, &rep);
}

void op_obj_verify(struct srv_target *target, struct rpc_request *request)
{
    struct verify_task *task = mem_calloc(1, sizeof(*task));

    if (task == NULL) {
        rpc_reply(request, -ERR_BUSY, NULL, NULL);
        return;
    }
    task->target = target;
    task->request = request;
    task->io =
        (struct obj_io){.verb = OBJ_STAT,
                        .ino = request->body.obj_verify.ino,
                        .done = target->copies != NULL ? verified : measured};
    if (target->copies == NULL) {
        obj_submit(target->objects, &task->io);
        return;
    }
    task->away = find_away(target->copies);
    task->nfaults = target->copies->nfaults;
    forward_check_size(target->copied, &task->io, SIZES_RESTORE);
}
