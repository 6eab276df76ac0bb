/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Targets with copies: random operations, each compared with a model, while
 * faults strike (nemesis.h), servers are stopped, devices fail, targets are
 * handed over, and copies leave the cluster map and come back, and an
 * administrator acts (incidents.h). Nothing that a client was told may ever be
 * missing, and copies that count as in sync must be equal.
 *
 *     test_copies [FIRST_SEED [COUNT [OPERATIONS [PER_MILLE [v]]]]]
 *
 * PER_MILLE of the operations begin a disturbance, of one to three faults.
 * One seed in eight also plays a cluster that grows and shrinks (growth.h), and
 * another one boots with wrong disks and files (disks.h). With 0 OPERATIONS
 * each seed does both and nothing else; with the word `disks`, only the second.
 * The word `rot` plays unnoticed damage alone (rot.h).
 * COPIES_FAULT=N plants a fault (planted.h), which some of 1,000 seeds find.
 *
 * It prints how often each fault has struck, and with `v` every step of a seed
 * that fails. Growing and booting clusters use real directories below $TMPDIR;
 * /dev/shm is fastest. Mounts of devices and clusters without etcd are not
 * simulated.
 */
#include "sim/commands.h"
#include "sim/disks.h"
#include "sim/growth.h"
#include "sim/incidents.h"
#include "sim/nemesis.h"
#include "sim/planted.h"
#include "sim/rot.h"
#include "tests/base/unit.h"

#include "capstan/copies.h"
#include "client/session/call.h"
#include "server/copies/copies.h"
#include "server/server.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define ALL_KINDS_SEEDS 80 /* so many draw every kind of fault of disks.h */
#define ALL_ROT_SEEDS 30   /* likewise of rot.h */

static struct nemesis nemesis;
static struct incidents incidents;
static bool is_disks_only, is_rot_only;

static struct capstan_session *client(struct player *p)
{
    return p->sim.clients[0];
}

static unsigned draw(struct player *p, unsigned below)
{
    return (unsigned)rng_below(&p->rng, below);
}

/* Time passes until a copy is filled, so that operations meet that. */
static void await_fill(struct player *p)
{
    uint64_t until_ns = p->sim.clock.now_ns + NS_PER_SEC;

    if (incidents_are_over(&p->sim))
        return;
    while (p->sim.clock.now_ns < until_ns && nemesis.phase != NEMESIS_FILL)
        net_sim_step(p->sim.fabric, until_ns);
}

/* Armed faults have their chance, and then no more come. */
static void calm_down(struct player *p)
{
    incidents_await_end(p);
    nemesis_disarm(&nemesis);
}

/* Copies that have had a moment of quiet are the same, byte for byte. */
static void check_equal(struct player *p)
{
    unsigned n = p->sim.config.ntargets;
    uint64_t ino;

    p->what = "compare copies";
    p->path[0] = '\0';
    net_sim_set_odds(p->sim.fabric, 0, 0, 0);
    do {
        incidents_await_end(p);
        sim_run(&p->sim, SETTLE_NS);
    } while (!incidents_are_over(&p->sim) || !sim_is_idle(&p->sim));
    for (unsigned i = n; i < p->sim.nservers; i++) {
        const struct sim_server *a = &p->sim.servers[i % n];
        const struct sim_server *b = &p->sim.servers[i];

        if (!obj_mem_disk_is_same(a->disk, b->disk, &ino))
            player_fail(p, "an object differs", (long long)ino, a->id);
        if (!kv_mem_disk_is_same(a->names, b->names))
            player_fail(p, "names differ", a->id, 0);
    }
}

/*
 * Disturbances.
 */

/* More faults may meet what follows from the first. */
static void arm_aftermath(struct player *p)
{
    if (rng_chance(&p->rng, 30))
        nemesis_arm(&nemesis, NEMESIS_FILL);
    if (rng_chance(&p->rng, 30))
        nemesis_arm(&nemesis, NEMESIS_TAKEOVER);
}

static void any_change(struct player *p)
{
    player_change(p, (enum player_change)draw(p, PLAYER_RENAME + 1));
}

/* Operations take less than a millisecond: without a pause, copies would seldom
 * be back before the next fault. */
static void strike_change(struct player *p)
{
    if (rng_chance(&p->rng, 60))
        incidents_await_end(p);
    nemesis_arm(&nemesis, NEMESIS_OPERATION);
    arm_aftermath(p);
    any_change(p);
}

/* Servers sync objects and write their sums when these have been quiet. */
static void strike_cleaning(struct player *p)
{
    sim_run(&p->sim, 2 * NS_PER_SEC);
    nemesis_arm(&nemesis, NEMESIS_OPERATION);
    sim_run(&p->sim, COPY_BEACON_NS);
}

static void stop_servers(struct player *p)
{
    calm_down(p);
    arm_aftermath(p);
    sim_stop(&p->sim, draw(p, p->sim.config.ntargets));
}

/* What was synced is there afterwards, and names of more than a second. */
static void lose_all_power(struct player *p)
{
    unsigned index = draw(p, p->sim.nservers);
    const struct sim_server *server = &p->sim.servers[index];

    calm_down(p);
    sim_run(&p->sim, SETTLE_NS);
    for (unsigned n = draw(p, 5); n > 0; n--)
        player_change(p, PLAYER_WRITE);
    player_sync(p);
    if (rng_chance(&p->rng, 60) || !incidents_are_over(&p->sim)) {
        nemesis_arm_blackout(&nemesis, NEMESIS_OPERATION);
    } else if (server->target->copies != NULL) {
        sim_kill(&p->sim, server->machine);
        nemesis_arm_blackout(&nemesis, NEMESIS_TAKEOVER);
    } else {
        sim_device_loss(&p->sim, index);
        nemesis_arm_blackout(&nemesis, NEMESIS_FILL);
        await_fill(p);
    }
    p->is_unsure = true;
    any_change(p);
    p->is_unsure = false;
    nemesis_disarm(&nemesis);
    arm_aftermath(p);
}

/* A device fails for a moment. Changes that follow see to it that it is
 * noticed. */
static void fault_device(struct player *p)
{
    unsigned index = draw(p, p->sim.nservers);

    calm_down(p);
    sim_device_fault(&p->sim, index, true);
    for (unsigned i = 0; i < 10; i++)
        player_change(p, PLAYER_WRITE);
    sim_device_fault(&p->sim, index, false);
}

static void hand_over(struct player *p)
{
    const struct sim_server *heir = &p->sim.servers[draw(p, p->sim.nservers)];

    incidents_await_end(p);
    arm_aftermath(p);
    p->what = "hand over";
    capstan_copy_lead(client(p), heir->id, heir->copy, 0); /* it may fail */
}

/* Another copy of the target. */
static unsigned copy_beside(const struct player *p, uint16_t target,
                            unsigned copy)
{
    const struct cluster_target *other = cluster_target(p->sim.cluster, target);

    return other->copy != copy ? other->copy : other->next->copy;
}

/* Its place in the map is given up, programs go on, and it is given back. All
 * clients but one go on with their old map. */
static void move_copy(struct player *p)
{
    unsigned index = draw(p, p->sim.nservers);
    const struct sim_server *server = &p->sim.servers[index];
    unsigned other = copy_beside(p, server->id, server->copy);

    calm_down(p);
    p->what = "move a copy";
    if (sim_view(&p->sim, server->id).leader == server->copy)
        capstan_copy_lead(client(p), server->id, other, 0);
    if (sim_view(&p->sim, server->id).leader == server->copy)
        return;
    sim_remove_copy(&p->sim, index);
    for (unsigned n = draw(p, 8); n > 0; n--)
        player_step(p);
    if (rng_chance(&p->rng, 30))
        sim_run(&p->sim, draw(p, 15000) * NS_PER_MS);
    sim_add_copy(&p->sim, index);
    sim_client_be(&p->sim, 0, 0, 0); /* the one that hands over */
}

static void take_backup(struct player *p)
{
    incidents_back_up(&incidents, p);
}

static void restore_backup(struct player *p)
{
    calm_down(p);
    if (incidents_restore(&incidents, p))
        arm_aftermath(p);
}

static void lose_object(struct player *p)
{
    calm_down(p);
    incidents_lose_object(&incidents, p);
}

static void lose_host(struct player *p)
{
    calm_down(p);
    incidents_lose_host(&incidents, p);
}

static void disturb(struct player *p)
{
    static const struct {
        const char *name;
        void (*run)(struct player *p);
    } others[] = {
        {"stop servers", stop_servers},  {"lose all power", lose_all_power},
        {"fail a device", fault_device}, {"hand over", hand_over},
        {"move a copy", move_copy},      {"strike a cleaning", strike_cleaning},
        {"take a backup", take_backup},  {"restore a backup", restore_backup},
        {"lose an object", lose_object}, {"lose a host", lose_host},
    };
    unsigned n = sizeof(others) / sizeof(others[0]), lot = draw(p, 5 * n / 2);

    if (lot >= n) {
        strike_change(p);
        return;
    }
    if (p->is_verbose)
        puts(others[lot].name);
    others[lot].run(p);
}

/*
 * Seeds.
 */

/* A primary that was replaced must not reach the copies of the new one. */
static void check_old_term(struct player *p)
{
    struct cli_call call = {
        .target = 1,
        .place = copy_beside(p, 1, sim_view(&p->sim, 1).leader) + 1,
        .opcode = PROTO_OP_copy_object,
        .req.copy_object = {.verb = PROTO_COPY_DESTROY, .ino = 1}};
    int rc = rpc_reach_copies(client(p)->rpc, 1);

    if (rc == 0)
        rc = cli_call(client(p), &call, cli_deadline(client(p)));
    if (rc != -ERR_ELSEWHERE)
        player_fail(p, "a change of an old term", rc, -ERR_ELSEWHERE);
}

/* Most are small: faults that need more are rare, and seeds are many. */
static void make_cluster(struct player *p, uint64_t seed)
{
    struct sim_config config = {.seed = seed,
                                .has_wrong_clocks = true,
                                .stripe_size = 4096,
                                .timeout_ms = 600000};

    rng_init(&p->rng, ~seed);
    config.ntargets = rng_chance(&p->rng, 60) ? 2 : 3 + (draw(p, 4) == 0);
    config.ncopies = config.ntargets > 2 && rng_chance(&p->rng, 30) ? 3 : 2;
    config.nclients = 1 + draw(p, 3);
    config.is_buffered = rng_chance(&p->rng, 90);
    if (rng_chance(&p->rng, 50)) {
        config.duplicate_percent = draw(p, 10);
        config.reorder_percent = draw(p, 20);
        config.break_percent = draw(p, 5);
    }
    if (rng_chance(&p->rng, 30))
        config.late_percent = draw(p, 20);
    player_init(p, &config);
    p->scale = seed % 64 == 1 ? 1 : 10;
}

/* Messages get lost in spells: each loss costs a second of beacons. */
static void set_losses(struct player *p, unsigned percent)
{
    net_sim_set_odds(p->sim.fabric, percent, p->sim.config.duplicate_percent,
                     p->sim.config.reorder_percent);
}

static void play(struct player *p, unsigned operations, unsigned per_mille)
{
    nemesis_start(&nemesis, p);
    incidents_await_end(p);
    while (p->step < operations) {
        player_step(p);
        if (rng_chance(&p->rng, 3))
            await_fill(p);
        if (rng_chance(&p->rng, 10))
            set_losses(p, 0);
        if (draw(p, 1000) >= per_mille)
            continue;
        if (rng_chance(&p->rng, 20))
            set_losses(p, 1 + draw(p, 4));
        disturb(p);
    }
    calm_down(p);
    check_equal(p);
    check_old_term(p);
    player_verify(p);
}

static void play_seed(struct player *p, uint64_t seed, unsigned operations,
                      unsigned per_mille)
{
    printf("seed %llu\n", (unsigned long long)seed);
    if (is_rot_only) {
        rot_play(p, &nemesis, seed);
        return;
    }
    if (operations == 0 ? !is_disks_only : seed % 8 == 4)
        growth_play(p, &nemesis, seed);
    if (operations == 0 || seed % 8 == 6)
        disks_play(p, &nemesis, seed);
    if (operations == 0)
        return;
    make_cluster(p, seed);
    play(p, operations, per_mille);
    incidents_forget(&incidents);
    player_fini(p);
}

int main(int argc, char **argv)
{
    uint64_t first = argc > 1 ? strtoull(argv[1], NULL, 0) : unit_seed();
    uint64_t usual = UNIT_IS_ASAN ? 4 : 30;
    uint64_t count = argc > 2 ? strtoull(argv[2], NULL, 0) : usual;
    unsigned operations = argc > 3 ? (unsigned)atoi(argv[3]) : 200;
    unsigned per_mille = argc > 4 ? (unsigned)atoi(argv[4]) : 40;
    struct player *p = calloc(1, sizeof(*p));

    if (p == NULL)
        return 1;
    p->is_verbose = argc > 5;
    if (getenv("COPIES_FAULT") != NULL)
        copies_fault = (enum copies_fault)atoi(getenv("COPIES_FAULT"));
    is_disks_only = argc > 3 && strcmp(argv[3], "disks") == 0;
    is_rot_only = argc > 3 && strcmp(argv[3], "rot") == 0;
    setlinebuf(stdout);
    for (uint64_t seed = first; seed < first + count; seed++)
        play_seed(p, seed, operations, per_mille);
    if (argc ==
        1) /* etcd is emptied while a primary yields for a lost object */
        play_seed(p, 26137, 1000, 8);
    nemesis_report(&nemesis);
    incidents_report(&incidents);
    commands_report();
    if (!disks_report() && is_disks_only && count >= ALL_KINDS_SEEDS)
        player_fail(p, "a kind of fault has never happened", 0, 0);
    if (is_rot_only && !rot_report() && count >= ALL_ROT_SEEDS)
        player_fail(p, "an act or a kind of damage was never drawn", 0, 0);
    puts("all as the model says");
    free(p);
    return 0;
}
