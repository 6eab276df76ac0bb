/* SPDX-License-Identifier: BSD-3-Clause */
#include "sim/nemesis.h"

#include "server/copies/copies.h"
#include "server/copies/election/election.h"
#include "server/copies/secondary.h"
#include "server/server.h"

#include <stdio.h>
#include <string.h>

#define LASTS_MAX_NS (15 * NS_PER_SEC)
/* What a primary's clock may lose before its lease outlasts the election. */
#define CLOCK_MARGIN_NS (ELECTION_SILENCE_NS - COPY_LEASE_NS)

/* @return false: it would cost more than the guarantees allow. */
typedef bool fault_fn(struct nemesis *self, struct sim_server *victim);

static uint64_t draw(struct nemesis *self, uint64_t below)
{
    return rng_below(&self->player->rng, below);
}

/* Mostly about as long as leases and elections take. */
static uint64_t some_time(struct nemesis *self)
{
    return draw(self, draw(self, 4) == 0 ? LASTS_MAX_NS : LASTS_MAX_NS / 3);
}

/* A copy that was restored may not know it yet. */
static bool is_up_to_date(const struct sim_server *server)
{
    return server->target != NULL && !server->record->marks.is_stale &&
           server->record->marks.own >= server->restored_from;
}

/* Is another copy of its target in sync, and not about to leave the view? */
static bool is_spare(const struct sim_server *victim)
{
    const struct sim_cluster *sim = victim->sim;
    struct view view = sim_view(sim, victim->id);

    for (unsigned i = 0; i < sim->nservers; i++) {
        const struct sim_server *other = &sim->servers[i];

        if (other != victim && other->id == victim->id && !other->is_replaced &&
            other->target != NULL && other->target->record.file != NULL &&
            is_up_to_date(other) && record_is_sound(&other->target->record) &&
            view.synced[other->copy] == other->target->record.state.id)
            return registry_world_is_quiet(sim->registry);
    }
    return false;
}

/*
 * Faults.
 */

/* Half of them stay away long enough for others to take over. */
static bool kill_machine(struct nemesis *self, struct sim_server *victim)
{
    sim_kill(victim->sim, victim->machine);
    if (draw(self, 2) == 0)
        sim_freeze(victim->sim, victim->machine, some_time(self));
    return true;
}

static bool lose_power(struct nemesis *self, struct sim_server *victim)
{
    struct sim_cluster *sim = victim->sim;

    for (unsigned i = 0; i < sim->nservers; i++)
        if (sim->servers[i].machine == victim->machine &&
            !is_spare(&sim->servers[i]))
            return false;
    sim_power_loss(sim, victim->machine);
    return true;
}

static bool lose_device(struct nemesis *self, struct sim_server *victim)
{
    if (!is_spare(victim))
        return false;
    sim_device_loss(victim->sim, (unsigned)(victim - victim->sim->servers));
    return true;
}

/* Messages across the cut are lost, or arrive when it ends. */
static bool cut_links(struct nemesis *self, struct sim_server *victim)
{
    sim_part_somehow(victim->sim, victim->machine, some_time(self));
    return true;
}

/* Some last long enough for targets to be moved around the cut. */
static bool cut_single_links(struct nemesis *self, struct sim_server *victim)
{
    sim_cut_somehow(victim->sim, victim->machine, 2 * some_time(self));
    return true;
}

static bool freeze(struct nemesis *self, struct sim_server *victim)
{
    sim_freeze(victim->sim, victim->machine, some_time(self));
    return true;
}

/* Errors of clocks must not add up within one lease. */
static bool take_clock(struct nemesis *self)
{
    uint64_t now = self->player->sim.clock.now_ns;

    if (now < self->clock_ns)
        return false;
    self->clock_ns = now + ELECTION_SILENCE_NS;
    return true;
}

static bool jump_clock(struct nemesis *self, struct sim_server *victim)
{
    if (!take_clock(self))
        return false;
    sim_jump(victim->sim, victim->machine, some_time(self));
    return true;
}

static bool stop_clock(struct nemesis *self, struct sim_server *victim)
{
    struct sim_cluster *sim = victim->sim;
    uint64_t for_ns = some_time(self);

    if (!take_clock(self))
        return false;
    for (unsigned i = 0; i < sim->nservers; i++)
        if (sim->servers[i].machine == victim->machine &&
            sim->servers[i].target != NULL &&
            sim->servers[i].target->copies != NULL)
            for_ns %= CLOCK_MARGIN_NS;
    self->clock_ns += for_ns;
    sim_pause(sim, victim->machine, for_ns);
    return true;
}

static bool stop_registry(struct nemesis *self, struct sim_server *victim)
{
    registry_world_stop(victim->sim->registry,
                        victim->sim->clock.now_ns + some_time(self));
    return true;
}

/* Without its last primary a target would wait for an administrator. */
static bool empty_registry(struct nemesis *self, struct sim_server *victim)
{
    struct sim_cluster *sim = victim->sim;

    (void)self;
    for (unsigned i = 0; i < sim->nservers; i++) {
        const struct sim_server *server = &sim->servers[i];
        struct view view = sim_view(sim, server->id);

        if (view.term == 0 ||
            (view.leader == server->copy &&
             (!is_up_to_date(server) ||
              !view_is_same(&server->target->record.state.view, &view))))
            return false;
    }
    sim_empty_registry(sim);
    return true;
}

static bool black_out(struct nemesis *self, struct sim_server *victim)
{
    for (unsigned i = 0; i < victim->sim->config.ntargets; i++)
        sim_power_loss(victim->sim, i);
    return true;
}

#define BLACKOUT (NEMESIS_FAULTS - 1)

static const struct {
    const char *name;
    fault_fn *strike;
} faults[NEMESIS_FAULTS] = {
    {"kill", kill_machine},
    {"lost power", lose_power},
    {"lost device", lose_device},
    {"cut or slow links", cut_links},
    {"single links", cut_single_links},
    {"frozen process", freeze},
    {"clock jumps", jump_clock},
    {"clock stands still", stop_clock},
    {"etcd restarts", stop_registry},
    {"etcd is emptied", empty_registry},
    [BLACKOUT] = {"lost power everywhere", black_out},
};

/* The server whose turn it was is the likeliest victim. */
static void strike(struct nemesis *self, struct sim_server *server,
                   enum nemesis_phase phase)
{
    struct sim_cluster *sim = server->sim;
    struct sim_server *victim;
    uint64_t kind;

    do {
        kind = self->is_blackout ? BLACKOUT : draw(self, BLACKOUT);
        victim = draw(self, 3) == 0 ? server
                                    : &sim->servers[draw(self, sim->nservers)];
    } while (!faults[kind].strike(self, victim));
    self->struck[kind][phase]++;
    if (self->player->is_verbose)
        printf("at %.6f s: %s, copy %u of target %u on s%u\n",
               (double)sim->clock.now_ns / NS_PER_SEC, faults[kind].name,
               victim->copy, victim->id, victim->machine + 1);
}

/*
 * Turns.
 */

static enum nemesis_phase phase_of(const struct srv_target *target)
{
    const struct copies *copies = target->copies;

    if (copies == NULL && target->secondary == NULL) /* it never had another */
        return NEMESIS_OPERATION;
    if (copies == NULL)
        return secondary_is_taking_over(target->secondary) ? NEMESIS_TAKEOVER
                                                           : NEMESIS_OPERATION;
    if (copies->handover.stage != HANDOVER_NONE ||
        clock_now(target->clock) < target->started_ns + NS_PER_MS)
        return NEMESIS_TAKEOVER;
    for (unsigned i = 0; i < COPIES_MAX; i++)
        if (peer_is_catching_up(&copies->peers[i]))
            return NEMESIS_FILL;
    return NEMESIS_OPERATION;
}

/* A primary that has told its heir to serve refuses all requests. */
static void check_term(struct nemesis *self, const struct srv_target *target)
{
    uint64_t term = target->record.state.view.term;
    unsigned id = target->config.target;

    if (target->config.boot == self->answered[id].boot ||
        target->copies == NULL || !copies_may_answer(target->copies) ||
        target->copies->handover.stage >= HANDOVER_TELL)
        return;
    if (term <= self->answered[id].term)
        player_fail(self->player, "a second primary may answer, in term",
                    (long long)term, (long long)self->answered[id].term + 1);
    self->answered[id].term = term;
    self->answered[id].boot = target->config.boot;
}

static void watch(void *ctx, struct sim_server *server)
{
    struct nemesis *self = ctx;
    enum nemesis_phase phase = phase_of(server->target);

    self->phase = phase;
    check_term(self, server->target);
    if (self->turns[phase] != 0 && --self->turns[phase] == 0)
        strike(self, server, phase);
}

void nemesis_start(struct nemesis *self, struct player *player)
{
    self->player = player;
    self->clock_ns = 0;
    memset(self->answered, 0, sizeof(self->answered));
    nemesis_disarm(self);
    player->sim.watch = watch;
    player->sim.watch_ctx = self;
}

void nemesis_arm(struct nemesis *self, enum nemesis_phase phase)
{
    static const unsigned most[NEMESIS_PHASES] = {
        [NEMESIS_OPERATION] = 40,
        [NEMESIS_FILL] = 200,
        [NEMESIS_TAKEOVER] = 16,
    };

    self->turns[phase] = 1 + (unsigned)draw(self, 1 + draw(self, most[phase]));
}

void nemesis_disarm(struct nemesis *self)
{
    memset(self->turns, 0, sizeof(self->turns));
    self->is_blackout = false;
}

void nemesis_arm_blackout(struct nemesis *self, enum nemesis_phase phase)
{
    nemesis_disarm(self);
    nemesis_arm(self, phase);
    self->is_blackout = true;
}

void nemesis_report(const struct nemesis *self)
{
    printf("%-24s%12s%12s%12s\n", "faults in", "operations", "fills",
           "takeovers");
    for (unsigned i = 0; i < NEMESIS_FAULTS; i++)
        printf("%-24s%12lu%12lu%12lu\n", faults[i].name,
               self->struck[i][NEMESIS_OPERATION],
               self->struck[i][NEMESIS_FILL],
               self->struck[i][NEMESIS_TAKEOVER]);
}
