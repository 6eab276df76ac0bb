/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * GATHER: reads extents of many objects into client memory, in one request.
 *
 * The happy path: each file is admitted as a READ of it would be; then the
 * extents go through slots as the pieces of a READ do. No size is asked for.
 *
 * GATHER_UNCHECKED, which has the same fields, leaves the comparing to the client.
 *
 * An extent is u64 inode, u64 offset in the object, u64 `mem` and u32 length; a
 * request has at most 1,024. Ordinary users send up to 512 passes in a field of
 * the request, one wherever the inode changes. The reply has a sum for each
 * fragment if that is wanted. If an extent is not there in full the status is
 * `AGAIN`; after that and any other refusal the client sends READs for those
 * pieces. GATHER renews no pass: a client whose pass is two days old sends a
 * READ.
 *
 * Possible failure modes are those of READ, and an extent that is not there in
 * full (-EAGAIN). Each fails the whole request without naming the file: the
 * client then reads those files one by one.
 */
#include "base/err.h"
#include "server/access.h"
#include "server/data/data.h"
#include "server/server.h"

#include <assert.h>

static_assert(PASS_SIZE == 40, "as in the table of messages");

static slot_step_fn *const steps[] = {slot_start_extents, slot_take_sums,
                                      slot_start_moves, NULL};

/*
 * Check that the caller may read a file. Consumes the next pass if it is for
 * that file.
 */
static int admit_file(struct access *access, const struct rpc_request *request,
                      uint64_t ino, struct proto_bytes *passes, char *text)
{
    struct rpc_request read = {.opcode = PROTO_OP_read,
                               .body.read.ino = ino,
                               .user = request->user,
                               .caller = request->caller};
    struct pass pass = {.ino = 0};

    if (passes->len >= PASS_SIZE)
        pass_peek(passes->data, &pass);
    if (pass.ino == ino) {
        read.passes = passes->data;
        read.npasses = 1;
        passes->data += PASS_SIZE;
        passes->len -= PASS_SIZE;
    }
    return access_admit(access, &read, text);
}

/* Validate all extents and the caller's right to read them, before any read. */
static int admit(const struct srv_target *target,
                 const struct rpc_request *request, char *text)
{
    const struct proto_req_gather *req = &request->body.gather;
    const uint8_t *at = req->extents.data, *end = at + req->extents.len;
    bool is_checked = target->access != NULL && request->caller != NULL;
    struct proto_bytes passes = req->passes;
    struct proto_extent extent;
    uint64_t admitted = 0;
    int rc = req->addr + req->span < req->addr ? -EINVAL : 0;

    while (rc == 0 && at != end) {
        rc = proto_extent_decode(&at, end, &extent);
        if (rc != 0 || !is_checked || extent.ino == admitted)
            continue;
        rc = admit_file(target->access, request, extent.ino, &passes, text);
        admitted = extent.ino;
    }
    return rc;
}

static void answer(struct job *job)
{
    struct srv_target *target = job->target;
    union proto_rep rep = {.gather.bytes = job->bytes};

    /* Bytes went into a connection that is gone: the client asks again. */
    if (job->rc == 0 &&
        net_losses(target->net, rpc_request_peer(job->request)) != job->losses)
        job_fail(job, -ERR_BUSY, NULL);
    if (job->has_sums)
        rep.gather.sums =
            (struct proto_bytes){(const uint8_t *)job->sums,
                                 job->nsums * (uint32_t)sizeof(uint32_t)};
    if (job->rc == 0)
        srv_count(target, COUNTER_bytes_sent, job->bytes);
    rpc_reply(job->request, job->rc, &rep, job->text);
}

static void choose_checks(struct job *job, const struct rpc_request *request)
{
    if (request->opcode == PROTO_OP_gather_unchecked) {
        job->is_compared_later = true;
        job->is_unchecked = true;
    } else {
        job->has_sums = request->body.gather.wants_sums != 0;
        job->is_compared_later = job->has_sums;
    }
    job->nsums_most = PROTO_SUMS_MAX;
}

void op_gather(struct srv_target *target, struct rpc_request *request)
{
    const struct proto_req_gather *req = &request->body.gather;
    char text[PROTO_TEXT_MAX] = "";
    int rc = admit(target, request, text);
    struct job *job;

    if (rc != 0) {
        rpc_reply(request, rc, NULL, text);
        return;
    }
    srv_count(target, COUNTER_reads, 1);
    job = job_take(target, request);
    job->losses = net_losses(target->net, rpc_request_peer(request));
    job->verb = OBJ_READ;
    job->steps = steps;
    job->answer = answer;
    choose_checks(job, request);
    job->is_early = net_caps(target->net)->send_after_write;
    job->key = req->key;
    job->addr = req->addr;
    pieces_init_extents(&job->pieces, req->extents, req->span);
    job_want_slot(job);
}
