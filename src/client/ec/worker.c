/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The erasure-coding worker's loop: asks homes whether a job is due, claims
 * one, runs it, and ends the claim. It asks all homes that have a copy on its
 * server, and a few others in turn, so that idle servers help busy ones.
 *
 * No question to a home or a slice target is waited for long, so one that is
 * down delays no other one's jobs.
 *
 * Possible failure modes are: the job fails (the home gets the text, and queues
 * the job again; the fault may be this server's, so the worker leaves other
 * servers' jobs alone for a while); the claim is lost (nothing more is done).
 */
#include "client/ec/worker.h"

#include "base/mem.h"
#include "base/rng.h"
#include "map/slices.h"
#include "proto/counters.h"
#include "proto/wire.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define IDLE_NS (250 * NS_PER_MS)
#define RENEW_NS (5 * NS_PER_SEC)
#define OTHERS_IDLE 1u  /* other servers' homes that a round asks */
#define OTHERS_BUSY 16u /* the same, after a job */
#define NO_HELP_NS (60 * NS_PER_SEC) /* after a failure */
#define SURVEY_EVERY_NS (5 * NS_PER_SEC)
#define SURVEY_STALE_NS (15 * NS_PER_SEC)
#define SURVEY_DOUBT_NS NS_PER_SEC /* after a failure, it is stale so soon */
#define SURVEY_WAIT_NS (3 * NS_PER_SEC)
#define LOST_WAIT_NS (200 * NS_PER_MS) /* for a target that counts as lost */

/*
 * The survey of slice targets.
 */

static int take_free(void *ctx, const union proto_rep *rep)
{
    const struct proto_bytes *all = &rep->stats.counters;
    struct wire_in in = {all->data, all->data + all->len};
    uint64_t *free_bytes = ctx, value;
    bool has_failed = false;

    for (unsigned i = 0; wire_get_u64(&in, &value); i++)
        if (i == COUNTER_space_free)
            *free_bytes = value + 1;
        else if (i == COUNTER_disk_failed && value != 0)
            has_failed = true;
    if (has_failed)
        *free_bytes = 1;
    return 0;
}

static void forget_survey(struct capstan_ec_worker *worker)
{
    for (unsigned i = 0; i < worker->nstats; i++)
        cli_call_stop(worker->session, &worker->stats[i]);
    free(worker->stats);
    free(worker->free_bytes);
    worker->stats = NULL;
    worker->free_bytes = NULL;
    worker->nstats = 0;
    worker->surveyed = NULL;
}

static int prepare_survey(struct capstan_ec_worker *worker)
{
    const struct cluster *cluster = worker->session->cluster;
    unsigned n = cluster->nslice_targets;

    forget_survey(worker);
    worker->stats = mem_calloc(n + 1, sizeof(*worker->stats));
    worker->free_bytes = mem_calloc(n + 1, sizeof(*worker->free_bytes));
    if (worker->stats == NULL || worker->free_bytes == NULL)
        return cli_fail(worker->session, -ENOMEM, "slice targets");
    for (unsigned i = 0; i < n; i++)
        worker->stats[i] =
            (struct cli_call){.target = cluster->slice_targets[i].id,
                              .opcode = PROTO_OP_stats,
                              .take = take_free,
                              .take_ctx = &worker->free_bytes[i],
                              .is_done = true};
    worker->nstats = n;
    worker->surveyed = cluster;
    return 0;
}

static void drop_silent(struct capstan_ec_worker *worker)
{
    for (unsigned i = 0; i < worker->nstats; i++)
        if (worker->stats[i].is_done && worker->stats[i].rc != 0)
            worker->free_bytes[i] = 0;
}

static void await_survey(struct capstan_ec_worker *worker, uint64_t began_ns)
{
    for (unsigned i = 0; i < worker->nstats; i++) {
        bool is_lost =
            worker->surveyed->slice_targets[i].slice_state == SLICE_LOST;
        uint64_t until_ns =
            began_ns + (is_lost ? LOST_WAIT_NS : SURVEY_WAIT_NS);

        while (!worker->stats[i].is_done &&
               clock_now(worker->session->clock) < until_ns)
            cli_turn(worker->session, until_ns);
        if (!worker->stats[i].is_done)
            worker->free_bytes[i] = 0;
    }
}

/* Ask the slice targets for their free space. Waits only if the last survey is
 * missing or stale, so a busy worker renews it in the background. */
int ec_survey(struct capstan_ec_worker *worker)
{
    struct capstan_session *session = worker->session;
    uint64_t now = clock_now(session->clock), age_ns = now - worker->survey_ns;
    bool is_first = worker->surveyed != session->cluster;
    bool waits = is_first || age_ns >= (worker->has_failed ? SURVEY_DOUBT_NS
                                                           : SURVEY_STALE_NS);
    int rc = is_first ? prepare_survey(worker) : 0;

    drop_silent(worker);
    if (rc != 0 || (!waits && age_ns < SURVEY_EVERY_NS))
        return rc;
    for (unsigned i = 0; i < worker->nstats; i++)
        if (worker->stats[i].is_done)
            cli_call_start(session, &worker->stats[i], now + SURVEY_WAIT_NS);
    if (waits)
        await_survey(worker, now);
    drop_silent(worker);
    worker->survey_ns = clock_now(session->clock);
    worker->has_failed = false;
    return 0;
}

uint32_t ec_survey_silent(const struct capstan_ec_worker *worker,
                          const struct ec_layout *layout)
{
    const struct cluster *cluster = worker->surveyed;
    uint32_t set = 0;

    for (unsigned i = 0; i < ec_slice_count(layout); i++) {
        const struct cluster_target *target =
            slices_target(cluster, layout->slices[i].target);

        if (target == NULL ||
            worker->free_bytes[target - cluster->slice_targets] == 0)
            set |= 1u << i;
    }
    return set;
}

/*
 * Homes.
 */

static bool is_ours(const struct capstan_ec_worker *worker,
                    const struct cluster_target *copy)
{
    return worker->server == NULL ||
           (copy != NULL && strcmp(copy->server->name, worker->server) == 0);
}

/* True if the worker takes jobs of other servers' homes. */
static bool may_help(const struct capstan_ec_worker *worker)
{
    return clock_now(worker->session->clock) >= worker->helps_from_ns;
}

/* Send EC_LOOK to each home with a copy on this server. With `others`, also to
 * the next so many, and all that had a job. Pending calls are not repeated. */
static void start_looks(struct capstan_ec_worker *worker, unsigned priorities,
                        unsigned others)
{
    struct capstan_session *session = worker->session;
    unsigned n = session->cluster->ntargets;

    for (unsigned i = 0; i < n; i++) {
        const struct cluster_target *copy = session->cluster->targets[i];
        struct cli_call *look = &worker->looks[i];
        bool had_job = look->rc == -EAGAIN && look->rep.ec_look.has_job;
        bool is_next = (i + n - worker->next_other) % n < others;

        while (copy != NULL && !is_ours(worker, copy))
            copy = copy->next;
        if (!look->is_done ||
            (copy == NULL && !is_next && !(others > 0 && had_job)))
            continue;
        look->req.ec_look.priorities = (uint8_t)priorities;
        cli_call_start(session, look, cli_deadline(session));
    }
    worker->next_other = (worker->next_other + others) % n;
}

/* Take the next answer that tells of a job. @return its home, or 0. */
static uint16_t take_look(struct capstan_ec_worker *worker)
{
    struct capstan_session *session = worker->session;
    unsigned n = session->cluster->ntargets;

    for (unsigned i = 0; i < n; i++) {
        struct cli_call *look = &worker->looks[(worker->next_home + i) % n];
        struct proto_rep_ec_look rep = look->rep.ec_look;

        if (!look->is_done || look->rc != 0)
            continue;
        look->rc = -EAGAIN; /* the answer is used up */
        if (rep.map_version > session->cluster->version)
            cli_await_map(session);
        if (rep.has_job &&
            (may_help(worker) ||
             is_ours(worker, rpc_reached(session->rpc, look->target)))) {
            worker->next_home = (worker->next_home + i + 1) % n;
            return look->target;
        }
    }
    return 0;
}

static uint16_t find_home(struct capstan_ec_worker *worker, unsigned priorities)
{
    struct capstan_session *session = worker->session;
    uint64_t until_ns = clock_now(session->clock) + IDLE_NS;
    unsigned others = worker->was_busy ? OTHERS_BUSY : OTHERS_IDLE;
    uint16_t home = take_look(worker);

    if (home == 0)
        start_looks(worker, priorities, may_help(worker) ? others : 0);
    while (home == 0 && clock_now(session->clock) < until_ns) {
        cli_turn(session, until_ns);
        home = take_look(worker);
    }
    worker->was_busy = home != 0;
    return home;
}

/*
 * A claim.
 */

static int take_file(void *ctx, const union proto_rep *rep)
{
    const struct proto_bytes *bytes = &rep->ec_get.record;
    struct ec_claim *claim = ctx;

    claim->inode = rep->ec_get.inode;
    return ec_record_decode(bytes->data, bytes->len, &claim->record) == 0
               ? 0
               : -ERR_PROTOCOL;
}

static struct cli_call step_call(const struct ec_claim *claim,
                                 enum proto_ec_step what)
{
    return (struct cli_call){.target = ino_target(claim->inode.ino),
                             .opcode = PROTO_OP_ec_step,
                             .req.ec_step = {.ino = claim->inode.ino,
                                             .claim = claim->number,
                                             .what = (uint8_t)what},
                             .is_done = true};
}

int ec_claim_step(struct ec_claim *claim, enum proto_ec_step what,
                  const struct ec_layout *layout)
{
    struct capstan_session *session = claim->session;
    struct cli_call call = step_call(claim, what);
    uint8_t bytes[EC_LAYOUT_MAX];

    call.take = take_file;
    call.take_ctx = claim;
    if (layout != NULL)
        call.req.ec_step.layout =
            (struct proto_bytes){bytes, ec_layout_encode(layout, bytes)};
    return cli_ask(session, &call, "the file's home");
}

/* Poll the session; when due, renew the claim and send EC_LOOKs, which tell the
 * other homes that a worker lives and drive their scans. */
void ec_claim_turn(struct ec_claim *claim, uint64_t until_ns)
{
    struct capstan_session *session = claim->session;
    uint64_t now = clock_now(session->clock);

    if (now >= claim->renew_ns) {
        claim->renew_ns = now + RENEW_NS;
        start_looks(claim->worker, 0, 0);
        if (claim->renewal.is_done && claim->renewal.rc != -ESTALE)
            cli_call_start(session, &claim->renewal, cli_deadline(session));
    }
    cli_turn(session, until_ns < claim->renew_ns ? until_ns : claim->renew_ns);
}

int ec_claim_check(struct ec_claim *claim)
{
    if (!claim->renewal.is_done || claim->renewal.rc != -ESTALE)
        return 0;
    return cli_call_fail(claim->session, &claim->renewal, "the file's home");
}

/* Report the job's failure to the home, or that it waits for a copy, and prefix
 * the error text with the inode. @return -ESTALE if the claim was lost, else the job's code or -EIO. */
static int fail(struct ec_claim *claim, int rc)
{
    struct capstan_session *session = claim->session;
    bool waits = rc == -EHOSTDOWN;
    struct cli_call call =
        step_call(claim, waits ? PROTO_EC_LATER : PROTO_EC_FAIL);
    char text[EC_FAILURE_MAX];

    snprintf(text, sizeof(text), "%.*s", (int)sizeof(text) - 1, session->error);
    call.req.ec_step.text =
        (struct proto_bytes){(const uint8_t *)text, (uint32_t)strlen(text)};
    cli_call(session, &call, cli_deadline(session));
    snprintf(session->error, sizeof(session->error), "inode %016" PRIx64 ": %s",
             claim->inode.ino, text);
    if (call.rc == -ESTALE || waits)
        return waits ? rc : -ESTALE;
    claim->worker->has_failed = true;
    claim->worker->helps_from_ns = clock_now(session->clock) + NO_HELP_NS;
    return rc == -ESTALE || rc == -EAGAIN ? -EIO : rc;
}

static int run_claimed(struct ec_claim *claim)
{
    enum proto_ec_step end = PROTO_EC_DONE;
    int rc;

    claim->number = claim->record.claim;
    claim->renewal = step_call(claim, PROTO_EC_RENEW);
    claim->renew_ns = clock_now(claim->session->clock) + RENEW_NS;
    rc = ec_job_run(claim, &end);
    cli_call_stop(claim->session, &claim->renewal);
    if (rc == 0)
        rc = ec_claim_step(claim, end, NULL);
    return rc == 0 ? 0 : fail(claim, rc);
}

int capstan_ec_work(struct capstan_ec_worker *worker,
                    const struct capstan_ec_work *work)
{
    struct capstan_session *session = worker->session;
    uint8_t priorities =
        work->is_urgent_only ? EC_PRIORITY_MOVE : EC_PRIORITIES;
    struct ec_claim claim = {.worker = worker, .session = session};
    struct cli_call call = {.opcode = PROTO_OP_ec_claim,
                            .req.ec_claim = {priorities},
                            .take = take_file,
                            .take_ctx = &claim};
    int rc = cli_enter(session);

    if (rc != 0)
        return rc;
    call.target = find_home(worker, priorities);
    if (call.target == 0)
        return cli_fail(session, -EAGAIN, "no job is due");
    if (cli_call(session, &call, cli_deadline(session)) != 0)
        return cli_call_fail(session, &call, "claim of a job");
    if (ec_job_of(&claim.record) == EC_JOB_REPLACE)
        claim.rate = work->rate;
    return run_claimed(&claim);
}

int capstan_ec_worker_create(struct capstan_session *session,
                             const char *server,
                             struct capstan_ec_worker **worker_out)
{
    const struct cluster *cluster = session->cluster;
    struct capstan_ec_worker *worker = mem_calloc(1, sizeof(*worker));

    if (worker == NULL)
        return cli_fail(session, -ENOMEM, "worker");
    worker->session = session;
    worker->server = server;
    worker->next_other =
        (unsigned)(rng_mix(clock_now(session->clock)) % cluster->ntargets);
    worker->looks = mem_calloc(cluster->ntargets, sizeof(*worker->looks));
    worker->buffers =
        mem_pages((size_t)(2 * ERASURE_SLICES_MAX + 2) * EC_CHUNK);
    for (unsigned i = 0; worker->looks != NULL && i < cluster->ntargets; i++)
        worker->looks[i] = (struct cli_call){.target = cluster->target_ids[i],
                                             .opcode = PROTO_OP_ec_look,
                                             .is_done = true,
                                             .rc = -EAGAIN};
    if (worker->looks == NULL || worker->buffers == NULL) {
        capstan_ec_worker_destroy(&worker);
        return cli_fail(session, -ENOMEM, "worker");
    }
    session->no_readahead = session->is_nowait = true;
    *worker_out = worker;
    return 0;
}

void capstan_ec_worker_destroy(struct capstan_ec_worker **worker_p)
{
    struct capstan_ec_worker *worker = *worker_p;

    if (worker == NULL)
        return;
    for (unsigned i = 0;
         worker->looks != NULL && i < worker->session->cluster->ntargets; i++)
        cli_call_stop(worker->session, &worker->looks[i]);
    forget_survey(worker);
    free(worker->looks);
    free(worker->buffers);
    free(worker);
    *worker_p = NULL;
}
