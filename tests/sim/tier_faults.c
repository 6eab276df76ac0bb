/* SPDX-License-Identifier: BSD-3-Clause */
#include "sim/tier_faults.h"

#include "client/io/unsynced.h"
#include "server/copies/copies.h"
#include "server/server.h"
#include "store/sums/priv.h"

#include <stdio.h>

/* With the linker's --wrap, calls from other files go to __wrap_NAME. */
#define WRAP(name) typeof(name) __real_##name, __wrap_##name

WRAP(op_dispatch);
WRAP(state_refusal);
WRAP(state_of);
WRAP(cli_unsynced_lost);

#define ANY TIER_FAULTS_ANY
#define STEPS_MAX 32
#define LATER_MAX 12 /* turns of the server */

enum planted planted;

static const struct fault_step tier_steps[] = {
    {"seal: home begins", PROTO_OP_tier_set, PROTO_TIER_BEGIN_SEAL, 200},
    {"seal: column", PROTO_OP_obj_state, PROTO_MARK_SEAL, 150},
    {"seal: home ends", PROTO_OP_tier_set, PROTO_TIER_END_SEAL, 250},
    {"clone: link", PROTO_OP_link, ANY, 200},
    {"clone: count the name", PROTO_OP_inode_settle, ANY, 200},
    {"import", PROTO_OP_import, ANY, 250},
    {"archive: origin", PROTO_OP_tier_set, PROTO_TIER_ORIGIN, 250},
    {"release: home", PROTO_OP_tier_set, PROTO_TIER_FORCE_RELEASE, 80},
    {"release: column", PROTO_OP_obj_state, PROTO_MARK_RELEASE, 40},
    {"fetch: want", PROTO_OP_want_bytes, ANY, 3},
    {"fetch: claim", PROTO_OP_fetch_claim, ANY, 40},
    {"fetch: column begins", PROTO_OP_obj_state, PROTO_MARK_BEGIN_FETCH, 25},
    {"fetch: write", PROTO_OP_write, true, 60},
    {"fetch: sync", PROTO_OP_obj_sync, true, 40},
    {"fetch: column ends", PROTO_OP_obj_state, PROTO_MARK_END_FETCH, 40},
    {"fetch: home ends", PROTO_OP_fetch_step, PROTO_FETCH_DONE, 120},
    {"fetch: fails", PROTO_OP_fetch_step, PROTO_FETCH_FAIL, 150},
    {"write", PROTO_OP_write, false, 5},
    {"read", PROTO_OP_read, ANY, 2},
};

static const struct fault_step *steps = tier_steps;
static size_t nsteps = sizeof(tier_steps) / sizeof(tier_steps[0]);

enum fault { KILL, POWER, BLACKOUT, FAILOVER, CUT, STALL, FAULTS };

static const char *const fault_names[FAULTS] = {"kill",     "power", "blackout",
                                                "failover", "cut",   "stall"};

static unsigned long struck[STEPS_MAX][FAULTS];

static uint64_t cut_until_ns;
static enum fault only = FAULTS;

static struct {
    struct sim_cluster *sim; /* NULL: none strike */
    bool is_verbose;
    const struct fault_step *step; /* that is about to be struck, or NULL */
    const struct sim_server *server;
    unsigned client;
    unsigned turns;
    uint64_t armed_ns;
    bool is_mover[SIM_CLIENTS_MAX];
} faults;

static uint64_t draw(uint64_t below)
{
    return rng_below(&faults.sim->rng, below);
}

static unsigned client_of(const struct rpc_request *request)
{
    return (unsigned)((request->client - 1) % SIM_CLIENTS_MAX);
}

static uint8_t what_of(const struct rpc_request *request)
{
    switch (request->opcode) {
    case PROTO_OP_tier_set:
        return request->body.tier_set.what == PROTO_TIER_RELEASE
                   ? PROTO_TIER_FORCE_RELEASE
                   : request->body.tier_set.what;
    case PROTO_OP_obj_state:
        return request->body.obj_state.mark;
    case PROTO_OP_fetch_step:
        return request->body.fetch_step.what;
    case PROTO_OP_ec_step:
        return request->body.ec_step.what;
    case PROTO_OP_write:
    case PROTO_OP_obj_sync:
        return faults.is_mover[client_of(request)];
    default:
        return ANY;
    }
}

static void arm(const struct srv_target *target,
                const struct rpc_request *request)
{
    struct sim_cluster *sim = faults.sim;
    const struct fault_step *step = steps;

    faults.is_mover[client_of(request)] |=
        request->opcode == PROTO_OP_fetch_wait ||
        request->opcode == PROTO_OP_ec_look;
    while (step < steps + nsteps &&
           (step->opcode != request->opcode || step->what != what_of(request)))
        step++;
    if (step == steps + nsteps || draw(1000) >= step->per_mille)
        return;
    faults.step = step;
    faults.client = client_of(request);
    faults.turns = (unsigned)draw(1 + draw(LATER_MAX));
    faults.armed_ns = sim->clock.now_ns;
    for (unsigned i = 0; i < sim->nservers; i++)
        if (sim->servers[i].target == target)
            faults.server = &sim->servers[i];
}

void __wrap_op_dispatch(void *ctx, struct rpc_request *request)
{
    if (faults.sim != NULL && faults.step == NULL)
        arm(ctx, request);
    __real_op_dispatch(ctx, request);
}

/* Else a loss of power may leave a target to an administrator. */
static bool are_copies_whole(const struct sim_cluster *sim)
{
    for (unsigned i = 0; sim->config.ncopies > 1 && i < sim->nservers; i++) {
        const struct sim_server *server = &sim->servers[i];

        if (server->id > SIM_TARGETS_MAX) /* a slice target */
            continue;
        if (server->target == NULL || server->record->marks.is_stale ||
            !record_is_sound(&server->target->record) ||
            sim_view(sim, server->id).synced[server->copy] !=
                server->target->record.state.id ||
            !registry_world_is_quiet(sim->registry))
            return false;
    }
    return true;
}

/* @return false: this one may not strike now. */
static bool strike(struct sim_cluster *sim, enum fault fault, unsigned machine)
{
    if ((fault == POWER || fault == BLACKOUT) && !are_copies_whole(sim))
        return false;
    if (fault == FAILOVER && sim->config.ncopies == 1)
        return false;
    if (fault == STALL) /* mostly for longer than a lease */
        return program_stall(faults.client, draw(40000) * NS_PER_MS);
    if (fault == CUT && sim->parted_ns != 0)
        return false;
    if (fault == CUT) {
        sim_part_somehow(sim, machine, draw(8000) * NS_PER_MS);
        cut_until_ns = sim->parted_ns;
    }
    if (fault == KILL || fault == FAILOVER)
        sim_kill(sim, machine);
    if (fault == FAILOVER)
        sim_freeze(sim, machine, (6000 + draw(6000)) * NS_PER_MS);
    for (unsigned i = 0; i < sim->config.ntargets; i++)
        if (fault == BLACKOUT || (fault == POWER && i == machine))
            sim_power_loss(sim, i);
    return true;
}

/* An idle server has no more turns: then any other one's will do. */
static void watch(void *ctx, struct sim_server *server)
{
    struct sim_cluster *sim = ctx;
    enum fault fault;
    unsigned machine;

    if (faults.step == NULL ||
        (sim->clock.now_ns < faults.armed_ns + NS_PER_MS &&
         (server != faults.server || faults.turns-- > 0)))
        return;
    do {
        fault = planted == PLANTED_NO_EPOCHS ? POWER
                : only != FAULTS             ? only
                                             : (enum fault)draw(FAULTS);
        machine = draw(4) > 0 ? faults.server->machine
                              : (unsigned)draw(sim->config.ntargets);
    } while (!strike(sim, fault, machine) && only == FAULTS);
    struck[faults.step - steps][fault]++;
    if (faults.is_verbose)
        printf("%.6f %s at \"%s\" of client %u, machine %u\n",
               (double)sim->clock.now_ns / NS_PER_SEC, fault_names[fault],
               faults.step->name, faults.client, machine + 1);
    faults.step = NULL;
}

void tier_faults_use(const struct fault_step *table, size_t count)
{
    assert(count <= STEPS_MAX);
    steps = table;
    nsteps = count;
}

void tier_faults_only(bool power, bool stalls)
{
    only = power ? POWER : stalls ? STALL : FAULTS;
}

void tier_faults_start(struct sim_cluster *sim, bool is_verbose)
{
    faults = (typeof(faults)){.sim = sim, .is_verbose = is_verbose};
    if (sim == NULL)
        return;
    cut_until_ns = 0;
    sim->watch = watch;
    sim->watch_ctx = sim;
}

uint64_t tier_faults_cut_until(void)
{
    return cut_until_ns;
}

void tier_faults_report(void)
{
    printf("%-24s", "faults at");
    for (unsigned k = 0; k < FAULTS; k++)
        printf("%9s", fault_names[k]);
    for (unsigned i = 0; i < nsteps; i++) {
        printf("\n%-24s", steps[i].name);
        for (unsigned k = 0; k < FAULTS; k++)
            printf("%9lu", struck[i][k]);
    }
    printf("\n");
}

/*
 * Planted mistakes.
 */

int __wrap_state_refusal(const struct sum_op *op)
{
    const struct obj_io *io = op->user;
    int rc = __real_state_refusal(op);

    if ((planted == PLANTED_NO_SEAL && rc == -ERR_SEALED) ||
        (planted == PLANTED_NO_TURNS && io->verb == OBJ_WRITE &&
         io->turn > 0) ||
        (planted == PLANTED_SLICE_HOLES && rc == -ERR_LOST) ||
        (planted == PLANTED_NO_ABSENT && rc == -ERR_ABSENT))
        return 0;
    return rc;
}

enum obj_state __wrap_state_of(const struct sum_object *object)
{
    enum obj_state state = __real_state_of(object);

    if (planted == PLANTED_SLICE_HOLES && object->is_slice && state == OBJ_OPEN)
        return OBJ_SEALED;
    return planted == PLANTED_NO_ABSENT && state == OBJ_ABSENT ? OBJ_SEALED
                                                               : state;
}

unsigned __wrap_cli_unsynced_lost(const struct capstan_unsynced *record,
                                  unsigned n)
{
    if (planted == PLANTED_NO_EPOCHS)
        return n;
    return __real_cli_unsynced_lost(record, n);
}
