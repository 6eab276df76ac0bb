/* SPDX-License-Identifier: BSD-3-Clause */
#include "sim/growth.h"

#include "sim/commands.h"
#include "sim/directories.h"

#include <stdio.h>

static unsigned draw(struct player *p, unsigned below)
{
    return (unsigned)rng_below(&p->rng, below);
}

/* Of servers with one disk each. */
static void check_even(struct player *p)
{
    const struct cluster *map = p->sim.cluster;
    unsigned copies = p->sim.nservers, n = map->servers_count;

    p->what = "balance";
    for (const struct cluster_server *server = map->servers;
         server < map->servers + n; server++) {
        unsigned has = server->targets_count + server->copies_count;

        if (has < copies / n || has > (copies + n - 1) / n)
            player_fail(p, "copies of a server", has, copies / n);
        if (server->discards_count != 0)
            player_fail(p, "discards stay", server->discards_count, 0);
    }
}

/* Once more if it was interrupted after its last step, or etcd was emptied. */
static void balance(struct player *p, bool is_even)
{
    commands_insist(&(struct command){0}, true);
    commands_insist(&(struct command){0}, false);
    if (is_even)
        check_even(p);
    commands_check_copies();
}

static void add(struct player *p, const char *name, const char *directory)
{
    const struct command command = {.added = name, .directory = directory};

    commands_insist(&command, true);
    if (cluster_server(p->sim.cluster, name) == NULL)
        commands_insist(&command, false);
}

static void remove_one(struct player *p)
{
    char name[8];

    snprintf(name, sizeof(name), "s%u", 1 + draw(p, MACHINES_MAX));
    commands_insist(&(struct command){.removed = name}, true);
    commands_insist(&(struct command){.removed = name}, false);
    if (cluster_server(p->sim.cluster, name) != NULL)
        player_fail(p, "a removed server stays", 0, 0);
    commands_check_copies();
}

void growth_play(struct player *p, struct nemesis *nemesis, uint64_t seed)
{
    struct sim_config config = {.seed = seed,
                                .has_wrong_clocks = true,
                                .nmachines = 2,
                                .stripe_size = 4096,
                                .timeout_ms = 600000,
                                .is_buffered = true};

    rng_init(&p->rng, ~seed);
    config.ntargets = 4 + draw(p, 2);
    config.ncopies = 1 + draw(p, 2);
    config.nclients = 1 + draw(p, 2);
    if (draw(p, 2) == 0) {
        config.duplicate_percent = draw(p, 10);
        config.reorder_percent = draw(p, 20);
        config.break_percent = draw(p, 3);
    }
    if (draw(p, 5) == 0)
        config.late_percent = draw(p, 10);
    player_init(p, &config);
    p->scale = 10;
    commands_start(p, nemesis);
    nemesis_start(nemesis, p);
    for (unsigned n = 100 + draw(p, 300); n > 0; n--)
        player_step(p);
    add(p, "s3", SIM_DISK);
    add(p, "s4", SIM_DISK);
    balance(p, true);
    remove_one(p);
    if (draw(p, 3) == 0) {
        add(p, p->sim.cluster->servers[0].name, SIM_SECOND_DISK);
        balance(p, false);
    }
    commands_stop();
    player_fini(p);
}
