/* SPDX-License-Identifier: BSD-3-Clause */
#include "sim/incidents.h"

#include "server/copies/copies.h"
#include "server/server.h"

#include <stdio.h>

#define QUIET_NS (200 * NS_PER_MS)
#define SYNC_TRIES 1500 /* pauses until everything is in sync */
#define AWAY_NS                                                                \
    (20 * NS_PER_SEC) /* a host that is lost, and one that is slow */
#define LOST_MAX 4u   /* objects at once */
#define NOTICE_NS (5 * NS_PER_SEC) /* until an administrator looks */

static unsigned draw(struct player *p, unsigned below)
{
    return (unsigned)rng_below(&p->rng, below);
}

static bool is_in_sync(const struct sim_server *server)
{
    const struct srv_target *target = server->target;
    struct view view, told;

    if (target != NULL &&
        target->record.file == NULL) /* it never had another */
        return true;
    if (target == NULL || !record_is_sound(&target->record) ||
        target->record.marks->own < server->restored_from)
        return false;
    view = sim_view(server->sim, server->id);
    if (view.term != target->record.state.view.term ||
        view.synced[server->copy] != target->record.state.id)
        return false;
    if (target->copies == NULL)
        return view.leader != server->copy;
    told = copies_in_sync(target->copies);
    return view_is_same(&told, &view) && copies_may_answer(target->copies);
}

bool incidents_are_over(const struct sim_cluster *sim)
{
    if (sim_is_troubled(sim) || !registry_world_is_quiet(sim->registry))
        return false;
    for (unsigned i = 0; i < sim->nservers; i++)
        if (!is_in_sync(&sim->servers[i]))
            return false;
    return true;
}

void incidents_await_end(struct player *p)
{
    for (unsigned tries = 0; !incidents_are_over(&p->sim); tries++) {
        if (tries == SYNC_TRIES)
            player_fail(p, "a target is still without all copies", 0, 0);
        sim_run(&p->sim, QUIET_NS);
    }
}

/* No message is lost from now on, and nothing is under way. */
static void settle(struct player *p)
{
    net_sim_set_odds(p->sim.fabric, 0, p->sim.config.duplicate_percent,
                     p->sim.config.reorder_percent);
    do {
        incidents_await_end(p);
        sim_run(&p->sim, SETTLE_NS);
    } while (!incidents_are_over(&p->sim) || !sim_is_idle(&p->sim));
}

static void some_steps(struct player *p)
{
    for (unsigned n = draw(p, 8); n > 0; n--)
        player_step(p);
}

/*
 * Backups.
 */

void incidents_back_up(struct incidents *self, struct player *p)
{
    self->server = draw(p, p->sim.nservers);
    snapshot_take(&self->backup, &p->sim.servers[self->server]);
}

void incidents_forget(struct incidents *self)
{
    snapshot_free(&self->backup);
}

bool incidents_restore(struct incidents *self, struct player *p)
{
    struct sim_server *server;
    bool is_of_old_term;

    settle(p);
    if (self->backup.record == NULL || rng_chance(&p->rng, 30))
        incidents_back_up(self, p);
    some_steps(p);
    incidents_await_end(p);
    server = &p->sim.servers[self->server];
    is_of_old_term = self->backup.record->marks.own <
                     mark_of_term(sim_view_marked(&p->sim, server));
    snapshot_restore(&self->backup, server, rng_chance(&p->rng, 30));
    self->nrestores++;
    if (is_of_old_term)
        return true;
    some_steps(p);
    incidents_await_end(p);
    return false;
}

/*
 * Objects.
 */

/* One that a copy has; 0: it has none. */
static uint64_t any_object(struct player *p, const struct sim_server *primary)
{
    unsigned first = draw(p, OBJ_SHARDS), count = 0;
    uint64_t ino = 0;

    for (unsigned i = 0; i < OBJ_SHARDS && count == 0; i++)
        obj_list(primary->target->objects, (first + i) % OBJ_SHARDS, false, 0,
                 &ino, 1, &count);
    return count > 0 ? ino : 0;
}

/* Another copy of the target, or every one, loses power: the copy that has lost
 * objects may then serve, and compare the others in full. */
static void lose_power_beside(struct player *p, const struct sim_server *loser)
{
    struct sim_cluster *sim = &p->sim;
    unsigned n = sim->config.ntargets, ncopies = sim->config.ncopies;
    unsigned other = (loser->copy + 1 + draw(p, ncopies - 1)) % ncopies;

    if (rng_chance(&p->rng, 50))
        sim_power_loss(sim, sim->servers[other * n + loser->id - 1].machine);
    else
        for (unsigned i = 0; i < n; i++)
            sim_power_loss(sim, i);
}

void incidents_lose_object(struct incidents *self, struct player *p)
{
    struct sim_server *server = &p->sim.servers[draw(p, p->sim.nservers)];
    unsigned count = 1 + draw(p, LOST_MAX);
    uint64_t inos[LOST_MAX] = {0}, mended;
    int rc;

    settle(p);
    player_sync(p);
    settle(p);
    for (unsigned i = 0; i < p->sim.nservers; i++)
        if (p->sim.servers[i].id == server->id &&
            p->sim.servers[i].target->copies != NULL)
            for (unsigned k = 0; k < count; k++)
                inos[k] = any_object(p, &p->sim.servers[i]);
    if (inos[0] == 0)
        return;
    for (unsigned k = 0; k < count; k++)
        self->nobjects +=
            sim_lose_object(server, inos[k], 0, rng_chance(&p->rng, 70));
    if (rng_chance(&p->rng, 60))
        lose_power_beside(p, server);
    incidents_await_end(p);
    if (rng_chance(&p->rng, 30))
        player_verify(p);
    some_steps(p);
    incidents_await_end(p);
    p->what = "scrub";
    rc = operator_scrub(&p->sim, &mended);
    if (rc != 0)
        player_fail(p, "damage stays", rc, 0);
    settle(p);
}

/*
 * Hosts.
 */

/* With three copies one may miss changes first. */
static void write_without(struct player *p, unsigned machine)
{
    sim_kill(&p->sim, machine);
    sim_freeze(&p->sim, machine, AWAY_NS);
    for (unsigned n = 1 + draw(p, 4); n > 0; n--)
        player_change(p, PLAYER_WRITE);
    sim_run(&p->sim, AWAY_NS / 2);
}

static void follow_advice(struct incidents *self, struct player *p)
{
    for (uint16_t target = 1; target <= p->sim.config.ntargets; target++)
        if (operator_is_to_promote(&p->sim, target))
            self->npromotions += operator_promote(&p->sim, target) >= 0;
}

static void lose_machine(struct sim_cluster *sim, unsigned machine)
{
    for (unsigned i = 0; i < sim->nservers; i++)
        if (sim->servers[i].machine == machine)
            sim_device_loss(sim, i);
    sim_freeze(sim, machine, 2 * AWAY_NS);
}

void incidents_lose_host(struct incidents *self, struct player *p)
{
    struct sim_cluster *sim = &p->sim;
    unsigned n = sim->config.ntargets, lost = draw(p, n);

    settle(p);
    player_sync(p);
    if (sim->config.ncopies > 2 && sim->config.late_percent == 0) {
        write_without(p, (lost + 1 + draw(p, n - 1)) % n);
        player_sync(p);
    }
    if (rng_chance(&p->rng, 50))
        sim_empty_registry(sim);
    else
        for (unsigned i = 0; i < n; i++)
            sim_power_loss(sim, i);
    lose_machine(sim, lost);
    self->nhosts++;
    p->what = "promote";
    sim_run(sim, AWAY_NS / 2);
    for (unsigned tries = 0; !incidents_are_over(sim); tries++) {
        if (tries == SYNC_TRIES * QUIET_NS / NOTICE_NS)
            player_fail(p, "what status advises does not help", 0, 0);
        sim_run(sim, NOTICE_NS);
        follow_advice(self, p);
    }
}

void incidents_report(const struct incidents *self)
{
    printf("%lu restored backups, %lu lost objects, %lu lost hosts, %lu forced "
           "promotions\n",
           self->nrestores, self->nobjects, self->nhosts, self->npromotions);
}
