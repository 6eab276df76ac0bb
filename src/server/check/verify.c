/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: each of a few workers takes the next shard and scrubs it,
 * step by step. The copy that leaves is listed and asked for sizes, but its
 * bytes are read only to mend a block.
 *
 * A scrub skips a copy that fails. So a step counts only if none did, and the
 * answer names the copies that were in sync from the first step to the last.
 * When another one gets in sync, the check restarts.
 */
#include "server/check/verify.h"

#include "base/mem.h"
#include "server/check/damage.h"
#include "server/check/scrub.h"
#include "server/server.h"

#include <string.h>

#define WORKERS 8u
#define STEP_BYTES (4u << 20)
#define AGAIN_NS (100 * NS_PER_MS) /* at least, after a step that failed */

struct worker {
    struct scrub scrub; /* first */
    struct verify *verify;
    struct scrub_place place; /* behind its last step that counts */
    bool has_shard;
    bool is_busy;
    uint64_t run;     /* of the step */
    uint64_t nfaults; /* of the copies, when it began */
};

struct verify {
    struct srv_target *target;
    struct worker workers[WORKERS];
    uint64_t run;      /* counts the checks */
    unsigned copies;   /* in sync since it began, a bit for each number */
    unsigned skips;    /* the one that leaves, likewise */
    unsigned taken;    /* shards */
    unsigned finished; /* shards */
    uint64_t steps;
    uint64_t again_ns;
    uint64_t ended_ns;
    int rc; /* of a shard that cannot be listed */
    uint64_t bad[2 * SCRUB_BAD_MAX];
    unsigned nbad;
    bool is_cut;
};

static unsigned copies_now(const struct copies *copies)
{
    unsigned bits = 1u << copies->self;

    for (unsigned i = 0; i < COPIES_MAX; i++)
        if (is_peer(copies, i) && copies->peers[i].state == PEER_SYNCED &&
            !peer_lacks_objects(&copies->peers[i]))
            bits |= 1u << i;
    return bits;
}

static bool has_ended(const struct verify *verify)
{
    return verify->finished == OBJ_SHARDS || verify->rc != 0;
}

/* Record a damaged block, at most one for each object. */
static void note_bad(struct verify *verify, const uint64_t block[2])
{
    for (unsigned i = 0; i < verify->nbad; i++)
        if (verify->bad[2 * i] == block[0])
            return;
    if (verify->nbad == SCRUB_BAD_MAX)
        verify->is_cut = true;
    else
        memcpy(&verify->bad[2 * verify->nbad++], block, 2 * sizeof(*block));
}

static void step_ended(struct scrub *scrub, int rc)
{
    struct worker *worker = (struct worker *)scrub;
    struct verify *verify = worker->verify;
    struct srv_target *target = verify->target;

    worker->is_busy = false;
    target->verify_steps--;
    if (target->is_closing || worker->run != verify->run)
        return;
    verify->ended_ns = clock_now(target->clock);
    if (rc == -ERR_BUSY || worker->nfaults != target->copies->nfaults ||
        (verify->copies & ~copies_now(target->copies)) != 0) {
        verify->again_ns = verify->ended_ns + AGAIN_NS;
        return;
    }
    if (rc != 0)
        verify->rc = rc;
    for (unsigned i = 0; i < scrub->nbad; i++)
        note_bad(verify, &scrub->bad[2 * i]);
    verify->steps++;
    worker->place = scrub->place;
    worker->has_shard = scrub->place.shard < scrub->end_shard;
    verify->finished += !worker->has_shard;
    damage_look(target);
}

/* Start a worker's next step. @return false if it is busy or has no work. */
static bool start_step(struct verify *verify, struct worker *worker)
{
    if (worker->is_busy || (!worker->has_shard && verify->taken == OBJ_SHARDS))
        return false;
    if (!worker->has_shard)
        worker->place = (struct scrub_place){.shard = verify->taken++};
    worker->has_shard = worker->is_busy = true;
    verify->target->verify_steps++;
    worker->run = verify->run;
    worker->nfaults = verify->target->copies->nfaults;
    worker->scrub.end_shard = worker->place.shard + 1;
    worker->scrub.mender.compare.skips = verify->skips;
    scrub_start(&worker->scrub, worker->place, STEP_BYTES);
    return true;
}

/* Start a step on each idle worker, unless a copy is being restored. */
int verify_poll(struct verify *verify, uint64_t now)
{
    const struct copies *copies;
    int n = 0;

    if (verify == NULL)
        return 0;
    copies = verify->target->copies;
    if (copies_are_settling(copies))
        return 0;
    verify->copies &= copies_now(copies);
    if (has_ended(verify) || now < verify->again_ns || copies->is_ending ||
        copies->handover.stage != HANDOVER_NONE || !copies_may_answer(copies))
        return 0;
    for (unsigned i = 0; i < WORKERS; i++)
        n += start_step(verify, &verify->workers[i]);
    return n;
}

static void begin(struct verify *verify, unsigned skips)
{
    verify->run++;
    verify->copies = copies_now(verify->target->copies);
    verify->skips = skips;
    verify->taken = verify->finished = verify->nbad = 0;
    verify->rc = 0;
    verify->is_cut = false;
    for (unsigned i = 0; i < WORKERS; i++)
        verify->workers[i].has_shard = false;
}

static int create(struct srv_target *target)
{
    struct verify *verify = mem_calloc(1, sizeof(*verify));
    int rc = verify != NULL ? 0 : -ENOMEM;

    for (unsigned i = 0; rc == 0 && i < WORKERS; i++) {
        verify->workers[i].verify = verify;
        rc = scrub_init(&verify->workers[i].scrub, target, step_ended);
    }
    if (rc != 0) {
        verify_destroy(&verify);
        return rc;
    }
    verify->target = target;
    target->verify = verify;
    return 0;
}

void verify_destroy(struct verify **verify_p)
{
    for (unsigned i = 0; *verify_p != NULL && i < WORKERS; i++)
        scrub_fini(&(*verify_p)->workers[i].scrub);
    if (*verify_p != NULL && (*verify_p)->target != NULL)
        (*verify_p)->target->verify_steps = 0;
    free(*verify_p);
    *verify_p = NULL;
}

/*
 * Start or restart the check if this request needs that. Two moves of one
 * target share a check that skips no copy.
 */
static void begin_if_due(struct verify *verify,
                         const struct proto_req_verify *req)
{
    const struct srv_target *target = verify->target;
    unsigned skips = 1u << req->leaves;
    bool is_over = has_ended(verify) &&
                   clock_now(target->clock) - verify->ended_ns > req->age_ns;

    if (verify->run == 0 || is_over)
        begin(verify, skips);
    else if ((verify->skips & ~skips) != 0)
        begin(verify, 0);
    else if ((copies_now(target->copies) & ~verify->copies) != 0)
        begin(verify, verify->skips);
}

void op_verify(struct srv_target *target, struct rpc_request *request)
{
    const struct verify *verify;
    union proto_rep rep;

    if (target->copies == NULL || request->body.verify.leaves >= COPIES_MAX) {
        rpc_reply(request, -EINVAL, NULL, "the target has no such copy");
        return;
    }
    if (target->verify == NULL && create(target) != 0) {
        rpc_reply(request, -ENOMEM, NULL, NULL);
        return;
    }
    verify = target->verify;
    begin_if_due(target->verify, &request->body.verify);
    rep.verify = (struct proto_rep_verify){
        .is_end = has_ended(verify),
        .copies = (uint8_t)verify->copies,
        .permille = (uint16_t)(verify->finished * 1000 / OBJ_SHARDS),
        .steps = verify->steps,
        .is_cut = verify->is_cut,
        .bad = {(const uint8_t *)verify->bad, verify->nbad * 16}};
    rpc_reply(request, verify->rc, &rep,
              verify->rc != 0 ? "its objects cannot be listed" : NULL);
}
