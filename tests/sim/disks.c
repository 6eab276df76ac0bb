/* SPDX-License-Identifier: BSD-3-Clause */
#include "sim/disks.h"

#include "server/server.h"
#include "server/witness.h"
#include "sim/incidents.h"

#include <stdio.h>

#define ROUNDS 3
#define LOOK_NS (100 * NS_PER_MS)

static unsigned long nrestarts, nemptied, nmissing, nunserved;

static unsigned draw(struct player *p, unsigned below)
{
    return (unsigned)rng_below(&p->rng, below);
}

static void settle(struct player *p)
{
    do {
        incidents_await_end(p);
        sim_run(&p->sim, SETTLE_NS);
    } while (!incidents_are_over(&p->sim) || !sim_is_idle(&p->sim));
}

static void restart_all(struct player *p)
{
    for (unsigned i = 0; i < p->sim.config.ntargets; i++)
        sim_kill(&p->sim, i);
    nrestarts++;
    if (draw(p, 2) == 0) {
        sim_empty_registry(&p->sim);
        nemptied++;
    }
}

static void watch_unserved(struct player *p, uint16_t id)
{
    const struct sim_cluster *sim = &p->sim;

    p->what = "a target without its disks";
    for (unsigned n = 50 + draw(p, 150); n > 0; n--) {
        sim_run(&p->sim, LOOK_NS);
        for (unsigned i = 0; i < sim->nservers; i++) {
            const struct srv_target *target = sim->servers[i].target;

            if (sim->servers[i].id == id && target != NULL &&
                target->secondary == NULL && witness_admits(target->witness))
                player_fail(p, "serves", id, 0);
        }
    }
    nunserved++;
}

/* The disks come back one after the other. */
static void miss_disks(struct player *p)
{
    struct sim_cluster *sim = &p->sim;
    uint16_t id = (uint16_t)(1 + draw(p, sim->config.ntargets));
    struct sim_device aside[SIM_PLACES_MAX] = {{0}};
    unsigned first = draw(p, sim->nservers);

    for (unsigned i = 0; i < sim->nservers; i++)
        if (sim->servers[i].id == id) {
            sim_swap_device(sim, i, &aside[i]);
            nmissing++;
        }
    restart_all(p);
    watch_unserved(p, id);
    for (unsigned n = 0; n < sim->nservers; n++) {
        unsigned i = (first + n) % sim->nservers;

        if (sim->servers[i].id != id)
            continue;
        sim_swap_device(sim, i, &aside[i]);
        sim_free_device(&aside[i]);
        sim_run(sim, draw(p, 10) * NS_PER_SEC);
    }
}

void disks_play(struct player *p, uint64_t seed)
{
    struct sim_config config = {.seed = seed,
                                .nclients = 1,
                                .stripe_size = 4096,
                                .timeout_ms = 600000,
                                .is_buffered = true,
                                .has_witnesses = true};

    rng_init(&p->rng, ~seed);
    config.ntargets = 2 + draw(p, 3);
    config.ncopies = 1 + draw(p, 2);
    if (draw(p, 2) == 0) {
        config.duplicate_percent = draw(p, 10);
        config.reorder_percent = draw(p, 20);
        config.break_percent = draw(p, 3);
    }
    player_init(p, &config);
    p->scale = 10;
    for (unsigned round = 0; round < ROUNDS; round++) {
        for (unsigned n = 10 + draw(p, 40); n > 0; n--)
            player_step(p);
        player_sync(p);
        settle(p);
        if (draw(p, 4) == 0)
            restart_all(p);
        else
            miss_disks(p);
        p->what = "the disks are back";
        settle(p);
        player_verify(p);
    }
    player_fini(p);
}

void disks_report(void)
{
    printf("%lu restarts of all, %lu with etcd emptied; %lu missing disks of %lu "
           "targets\n",
           nrestarts, nemptied, nmissing, nunserved);
}
