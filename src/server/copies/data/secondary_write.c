/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Serves a secondary's changes of objects, and the listings that a fill asks
 * for. secondary.c describes the happy path and the failure modes.
 */
#include "server/copies/secondary_private.h"

#include "base/container.h"
#include "base/crc32c.h"
#include "base/err.h"
#include "proto/wire.h"
#include "server/copies/copies.h"
#include "server/server.h"

#define FILL_SPARE ((uint64_t)16 << 20) /* bytes */

static void end_job(struct secondary_op *job, int rc, const char *text)
{
    struct secondary *secondary = job->secondary;
    union proto_rep rep = {.copy_object = {.bytes = (uint64_t)job->io.result}};
    uint64_t total;

    obj_space(secondary->objects, &total, &rep.copy_object.space_free);
    if (job->buffer != NULL)
        pool_put(&secondary->pool, job->buffer);
    job->buffer = NULL;
    if (!secondary->target->is_closing)
        rpc_reply(job->request, rc, &rep, text);
    secondary->njobs--;
    job->next = secondary->jobs_free;
    secondary->jobs_free = job;
}

static void applied(struct obj_io *io)
{
    struct secondary_op *job = (struct secondary_op *)io;

    if (io->result == -ERR_LOST) {
        end_job(job, -ENODATA, "it has lost an object");
        return;
    }
    if (io->result < 0)
        secondary_note_failure(job->secondary, (int)io->result);
    end_job(job, io->result < 0 ? (int)io->result : 0, NULL);
}

static void apply(struct secondary_op *job)
{
    obj_submit(job->secondary->objects, &job->io);
}

static void read_ended(struct net_op *op, int rc)
{
    struct secondary_op *job = CONTAINER_OF(op, struct secondary_op, read);
    const struct proto_req_copy_object *req = &job->request->body.copy_object;

    if (rc != 0)
        end_job(job, -ERR_BUSY, "the bytes could not be read");
    else if (crc32c(0, job->buffer, req->length) != req->check)
        end_job(job, -ERR_BUSY, "the bytes do not fit their checksum");
    else
        apply(job);
}

/*
 * Start the RMA read of a write's data from the primary.
 * @return false if no buffer is free, or the net is full: retry later.
 */
static bool read_bytes(struct secondary_op *job)
{
    struct secondary *secondary = job->secondary;
    const struct proto_req_copy_object *req = &job->request->body.copy_object;
    int rc;

    if (job->buffer == NULL)
        job->buffer = pool_get(&secondary->pool);
    if (job->buffer == NULL)
        return false;
    job->io.memory = job->buffer;
    job->read.done = read_ended;
    rc = net_read(secondary->target->net, &job->read,
                  rpc_request_peer(job->request), job->buffer, req->length,
                  secondary->mr, req->addr, req->key);
    if (rc != 0 && rc != -EAGAIN)
        end_job(job, -ERR_BUSY, "the bytes could not be read");
    return rc != -EAGAIN;
}

static void wait_for_more(struct secondary *secondary, struct secondary_op *job)
{
    job->next = NULL;
    *secondary->lacking_end = job;
    secondary->lacking_end = &job->next;
}

int secondary_poll_objects(struct secondary *secondary)
{
    struct secondary_op *job;
    int n = 0;

    while ((job = secondary->lacking) != NULL) {
        secondary->lacking = job->next;
        if (secondary->lacking == NULL)
            secondary->lacking_end = &secondary->lacking;
        if (!read_bytes(job)) { /* it goes back to where it stood */
            job->next = secondary->lacking;
            if (secondary->lacking == NULL)
                secondary->lacking_end = &job->next;
            secondary->lacking = job;
            break;
        }
        n++;
    }
    return n;
}

static const enum obj_verb verbs[] = {
    [PROTO_COPY_WRITE] = OBJ_WRITE,       [PROTO_COPY_TRUNCATE] = OBJ_TRUNCATE,
    [PROTO_COPY_SYNC] = OBJ_SYNC,         [PROTO_COPY_DESTROY] = OBJ_DESTROY,
    [PROTO_COPY_ALLOCATE] = OBJ_ALLOCATE,
};

static bool is_sound(const struct proto_req_copy_object *req)
{
    bool has_data = req->data.len > 0;

    if (req->verb >= sizeof(verbs) / sizeof(verbs[0]) || req->part > 1)
        return false;
    if (req->verb != PROTO_COPY_WRITE)
        return !has_data;
    return has_data ? req->data.len == req->length
                    : req->length > 0 && req->length <= COPY_BYTES_MAX;
}

/*
 * True if a fill must stop for lack of space. It leaves a reserve for the name
 * store, which cannot be opened on a full device.
 */
static bool is_full(const struct secondary *secondary)
{
    uint64_t total, left;

    return obj_space(secondary->objects, &total, &left) == 0 && total > 0 &&
           left < FILL_SPARE && left < total / 3;
}

void secondary_change_object(struct secondary *secondary,
                             struct rpc_request *request)
{
    const struct proto_req_copy_object *req = &request->body.copy_object;
    struct secondary_op *job = secondary->jobs_free;
    bool has_file = req->makes_file == PROTO_COPY_HAS_FILE;

    if (!secondary_admits(secondary, request, req->term) ||
        !secondary_take_marks(secondary, request, req->mark, req->confirmed))
        return;
    if (req->number == 0 && req->verb == PROTO_COPY_WRITE &&
        is_full(secondary)) {
        rpc_reply(request, -ENOSPC, NULL, "its device is full");
        return;
    }
    if (!is_sound(req)) {
        rpc_reply(request, -ERR_PROTOCOL, NULL, NULL);
        return;
    }
    if (req->part == 0 && req->verb != PROTO_COPY_SYNC)
        unanswered_remove(&secondary->target->unanswered, req->ino);
    in_flight_end(&secondary->record->lanes->in_flight, req->floor);
    if (req->number != 0)
        in_flight_add(&secondary->record->lanes->in_flight, req->number,
                      req->ino);
    secondary->jobs_free =
        job->next; /* rpc admits no more requests than jobs */
    secondary->njobs++;
    job->request = request;
    job->io = (struct obj_io){.verb = verbs[req->verb],
                              .part = req->part,
                              .is_durable = req->is_durable,
                              .is_unread = req->number != 0, /* no fill's */
                              .has_file = has_file,
                              .makes_file = req->makes_file,
                              .may_pack = req->makes_file,
                              .is_barrier = req->makes_file,
                              .ino = req->ino,
                              .offset = req->offset,
                              .length = req->length,
                              .mtime_ns = req->mtime_ns,
                              .memory = (void *)req->data.data,
                              .done = applied};
    if (req->verb != PROTO_COPY_WRITE || req->data.len > 0)
        apply(job);
    else if (secondary->lacking != NULL || !read_bytes(job))
        wait_for_more(secondary, job);
}

/* The first shard after this one that may have objects, or OBJ_SHARDS. */
static unsigned next_in_use(struct obj_store *objects, unsigned shard)
{
    unsigned count;
    uint64_t ino;

    while (++shard < OBJ_SHARDS)
        if (obj_list(objects, shard, true, 0, &ino, 1, &count) != 0 ||
            count > 0)
            break;
    return shard;
}

void secondary_list_objects(struct secondary *secondary,
                            struct rpc_request *request)
{
    const struct proto_req_copy_list *req = &request->body.copy_list;
    uint64_t inos[PROTO_COPY_INOS_MAX];
    uint8_t bytes[sizeof(inos)];
    struct wire_out out = {bytes, bytes + sizeof(bytes)};
    union proto_rep rep = {};
    unsigned count = 0;
    int rc;

    if (!secondary_admits(secondary, request, req->term))
        return;
    rc = obj_list(secondary->objects, req->shard % OBJ_SHARDS, true, req->after,
                  inos, PROTO_COPY_INOS_MAX, &count);
    for (unsigned i = 0; i < count; i++)
        wire_put_u64(&out, inos[i]);
    rep.copy_list.is_end = count < PROTO_COPY_INOS_MAX;
    if (count == 0 && req->after == 0)
        rep.copy_list.empty_until =
            next_in_use(secondary->objects, req->shard % OBJ_SHARDS);
    rep.copy_list.inos =
        (struct proto_bytes){bytes, (uint32_t)(out.at - bytes)};
    rpc_reply(request, rc, &rep, NULL);
}
