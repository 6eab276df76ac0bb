/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What must hold when one copy of a target takes the place of another, each in
 * the one moment in which it could fail; and that the test sees it fail, by
 * planted faults (planted.h).
 */
#include "sim/planted.h"
#include "sim/sim_cluster.h"
#include "tests/base/unit.h"

#include "capstan/copies.h"
#include "capstan/file.h"
#include "capstan/namespace.h"
#include "client/session/call.h"
#include "server/copies/copies.h"
#include "server/server.h"

#include <string.h>

#define BLOCK 4096u
#define TARGETS 2u
#define ROUNDS 12u
#define PAUSE_NS (15 * NS_PER_SEC)

static void init(struct sim_cluster *sim)
{
    const struct sim_config config = {.seed = 1,
                                      .has_wrong_clocks = true,
                                      .ntargets = TARGETS,
                                      .ncopies = 2,
                                      .nclients = 2,
                                      .stripe_size = BLOCK,
                                      .timeout_ms = 60000};

    sim_init(sim, &config);
}

/* Until both copies of all targets are in sync. */
static void await_copies(struct sim_cluster *sim)
{
    for (unsigned target = 1; target <= TARGETS; target++)
        for (unsigned i = 0; i < 600; i++) {
            struct view view = sim_view(sim, target);

            if (view.synced[0] != 0 && view.synced[1] != 0)
                break;
            sim_run(sim, 100 * NS_PER_MS);
        }
}

static struct capstan_file *open_file(struct sim_cluster *sim, unsigned client)
{
    struct capstan_file *file = NULL;

    CU_ASSERT_EQUAL_FATAL(capstan_file_open(sim->clients[client], "/f",
                                            CAPSTAN_OPEN_READ |
                                                CAPSTAN_OPEN_WRITE |
                                                CAPSTAN_OPEN_CREATE,
                                            NULL, &file),
                          0);
    return file;
}

static void write_all(struct capstan_file *file, char byte)
{
    char bytes[TARGETS * BLOCK];
    size_t done;
    int rc;

    memset(bytes, byte, sizeof(bytes));
    rc = capstan_file_write(file, 0, bytes, sizeof(bytes), &done);
    /* The ledger notices the objects that a hasty copy never got. */
    CU_ASSERT(rc == 0 || (rc == -EIO && copies_fault == COPIES_HASTE));
}

/* How many blocks are read that hold another byte than this. */
static unsigned count_others(struct capstan_file *file, char byte)
{
    char bytes[BLOCK];
    unsigned n = 0;
    size_t done;

    for (unsigned i = 0; i < TARGETS; i++)
        n += capstan_file_read(file, (uint64_t)i * BLOCK, bytes, BLOCK,
                               &done) == 0 &&
             bytes[0] != byte;
    return n;
}

/* A device is lost when the write to it has just been answered. */
static unsigned lose_devices(enum copies_fault fault)
{
    struct capstan_file *file;
    struct sim_cluster sim;
    unsigned nlost = 0;

    copies_fault = fault;
    init(&sim);
    file = open_file(&sim, 0);
    for (unsigned i = 0; i < ROUNDS; i++) {
        unsigned target = 1 + i % TARGETS;

        await_copies(&sim);
        write_all(file, (char)('a' + i));
        sim_device_loss(&sim,
                        sim_view(&sim, target).leader * TARGETS + target - 1);
        nlost += count_others(file, (char)('a' + i));
    }
    capstan_file_close(&file);
    sim_fini(&sim);
    copies_fault = COPIES_SOUND;
    return nlost;
}

static void test_what_was_answered_survives_the_device(void)
{
    CU_ASSERT_EQUAL(lose_devices(COPIES_SOUND), 0);
    CU_ASSERT(lose_devices(COPIES_HASTE) > 0);
}

/* One client is left alone with a machine whose targets others take over. */
static unsigned cut_off(enum copies_fault fault)
{
    struct capstan_file *file[2];
    struct sim_cluster sim;
    unsigned nold;

    copies_fault = fault;
    init(&sim);
    for (unsigned i = 0; i < 2; i++)
        file[i] = open_file(&sim, i);
    await_copies(&sim);
    write_all(file[0], 'a');
    CU_ASSERT_EQUAL(count_others(file[1], 'a'), 0);
    sim.is_parted[0] = sim.is_parted[SIM_TARGETS_MAX] = true;
    sim_part(&sim, 30 * NS_PER_SEC);
    write_all(file[1], 'b');
    capstan_session_set_timeout(sim.clients[0], 500);
    nold = count_others(file[0], 'b');
    sim_run(&sim, 30 * NS_PER_SEC);
    capstan_session_set_timeout(sim.clients[0], 60000);
    CU_ASSERT_EQUAL(count_others(file[0], 'b'), 0);
    for (unsigned i = 0; i < 2; i++)
        capstan_file_close(&file[i]);
    sim_fini(&sim);
    copies_fault = COPIES_SOUND;
    return nold;
}

static void test_who_is_cut_off_answers_nothing_old(void)
{
    CU_ASSERT_EQUAL(cut_off(COPIES_SOUND), 0);
    CU_ASSERT(cut_off(COPIES_NO_LEASE) > 0);
}

/* A virtual machine is paused, clock and all, until others serve its targets.
 * It wakes with a lease that looks valid, and a client that knows no better. */
static void test_a_paused_primary_loses_no_write(void)
{
    struct capstan_file *file[2];
    struct sim_cluster sim;

    init(&sim);
    for (unsigned i = 0; i < 2; i++)
        file[i] = open_file(&sim, i);
    for (unsigned round = 0; round < ROUNDS; round++) {
        struct sim_server *old;
        uint64_t wake_ns;
        struct view view;

        await_copies(&sim);
        write_all(file[0], 'a');
        view = sim_view(&sim, 1);
        wake_ns = sim.clock.now_ns + PAUSE_NS;
        old = &sim.servers[view.leader * TARGETS];
        sim_pause(&sim, old->machine, PAUSE_NS);
        write_all(file[1], 'b');
        CU_ASSERT(sim_view(&sim, 1).term > view.term);
        /* The next write is waiting when the machine wakes. */
        sim_run(&sim, wake_ns - sim.clock.now_ns - (round + 1) * NS_PER_MS);
        CU_ASSERT(copies_may_answer(old->target->copies));
        write_all(file[0], 'c');
        CU_ASSERT_EQUAL(count_others(file[1], 'c'), 0);
        sim_run(&sim, PAUSE_NS);
    }
    for (unsigned i = 0; i < 2; i++)
        capstan_file_close(&file[i]);
    sim_fini(&sim);
}

/* A copy is silent, and etcd is not there to have the others go on without it:
 * a long read waits, with its bytes, and then succeeds. */
static void test_a_read_outlasts_a_lost_copy_without_etcd(void)
{
    static char bytes[1 << 18], got[1 << 18];
    struct capstan_file *file;
    struct sim_cluster sim;
    size_t done = 0;

    init(&sim);
    file = open_file(&sim, 0);
    await_copies(&sim);
    memset(bytes, 'x', sizeof(bytes));
    CU_ASSERT_EQUAL(capstan_file_write(file, 0, bytes, sizeof(bytes), &done),
                    0);
    registry_world_stop(sim.registry, sim.clock.now_ns + 100 * NS_PER_SEC);
    sim_freeze(&sim, 0, 200 * NS_PER_SEC);
    sim_run(&sim, 3 * NS_PER_SEC);
    capstan_session_set_timeout(sim.clients[0], 400000);
    CU_ASSERT_EQUAL(capstan_file_read(file, 0, got, sizeof(got), &done), 0);
    CU_ASSERT(done == sizeof(got) && memcmp(bytes, got, sizeof(got)) == 0);
    capstan_file_close(&file);
    sim_fini(&sim);
}

/* A sync takes 5 s on the other copy's device, while others write on. */
static void test_a_copy_whose_device_is_slow_stays(void)
{
    struct cli_call sync = {
        .target = 1, .opcode = PROTO_OP_obj_sync, .req.obj_sync.ino = 1};
    struct capstan_file *file;
    struct sim_cluster sim;
    unsigned other, nwrites = 0;
    uint64_t began;

    init(&sim);
    file = open_file(&sim, 1);
    await_copies(&sim);
    other = (1 - sim_view(&sim, 1).leader) * TARGETS;
    began = sim.clock.now_ns;
    obj_mem_disk_hold_syncs(sim.servers[other].disk, began + 5 * NS_PER_SEC);
    cli_call_start(sim.clients[0], &sync, began + 60 * NS_PER_SEC);
    for (; sim.clock.now_ns < began + 5 * NS_PER_SEC; nwrites++) {
        rpc_poll(sim.clients[0]->rpc);
        write_all(file, 'a');
        CU_ASSERT_EQUAL(sim_counter(&sim, COUNTER_copies_in_sync), 2 * TARGETS);
    }
    CU_ASSERT(nwrites > RPC_WINDOW); /* the last one had to wait */
    CU_ASSERT_EQUAL(
        cli_calls_wait(sim.clients[0], &sync, 1, began + 60 * NS_PER_SEC, NULL),
        0);
    capstan_file_close(&file);
    sim_fini(&sim);
}

static int open_nothing(const struct net_config *config, struct net **net_out)
{
    (void)config;
    (void)net_out;
    return -EADDRINUSE;
}

/* A reactor spins before it sleeps: time passes. */
static uint64_t tick(const struct clock *clock)
{
    struct sim_clock *self = (struct sim_clock *)clock;
    struct clock_virtual *world = (struct clock_virtual *)self->world;

    return (world->now_ns += NS_PER_US) + self->ahead_ns;
}

/* It is to serve, and its port is taken: other targets of the process go on. */
static void test_a_copy_that_cannot_serve_ends_alone(void)
{
    static const struct net_driver broken = {.open = open_nothing};
    atomic_bool stop = false;
    struct sim_server *other;
    struct sim_cluster sim;
    unsigned leader;

    init(&sim);
    await_copies(&sim);
    leader = sim_view(&sim, 1).leader;
    other = &sim.servers[(1 - leader) * TARGETS];
    net_sim_actor_remove(sim.fabric, other);
    other->target->config.net = &broken;
    sim.clocks[other->machine].clock.now_ns = tick;
    sim_freeze(&sim, sim.servers[leader * TARGETS].machine, 60 * NS_PER_SEC);
    srv_target_run(other->target, &stop);
    CU_ASSERT(srv_target_has_failed(other->target));
    srv_target_destroy(&other->target);
    sim_fini(&sim);
}

/* The heir has heard that it is out of the map, and the primary has not. */
static void test_a_removed_copy_refuses_a_handover_at_once(void)
{
    struct capstan_file *file;
    struct sim_cluster sim;
    unsigned heir;
    uint64_t began;

    init(&sim);
    file = open_file(&sim, 0);
    await_copies(&sim);
    heir = 1 - sim_view(&sim, 1).leader;
    srv_target_retire(sim.servers[heir * TARGETS].target);
    began = sim.clock.now_ns;
    CU_ASSERT_EQUAL(capstan_copy_lead(sim.clients[1], 1, heir, 0), -EINVAL);
    CU_ASSERT(sim.clock.now_ns - began < COPY_LEASE_NS);
    write_all(file, 'a');
    CU_ASSERT_EQUAL(count_others(file, 'a'), 0);
    capstan_file_close(&file);
    sim_fini(&sim);
}

/* A change by one who served the target in an earlier term. */
static int change_late(enum copies_fault fault)
{
    struct cli_call call = {
        .target = 1,
        .place = 2,
        .opcode = PROTO_OP_copy_object,
        .req.copy_object = {.verb = PROTO_COPY_DESTROY, .ino = 1}};
    struct sim_cluster sim;
    int rc;

    copies_fault = fault;
    init(&sim);
    await_copies(&sim);
    CU_ASSERT_EQUAL(rpc_reach_copies(sim.clients[0]->rpc, 1), 0);
    rc = cli_call(sim.clients[0], &call, cli_deadline(sim.clients[0]));
    sim_fini(&sim);
    copies_fault = COPIES_SOUND;
    return rc;
}

static void test_copies_take_nothing_of_an_older_term(void)
{
    CU_ASSERT_EQUAL(change_late(COPIES_SOUND), -ERR_ELSEWHERE);
    CU_ASSERT_EQUAL(change_late(COPIES_OLD_TERMS), 0);
}

static void cut_when_flushing(void *ctx, struct sim_server *server)
{
    const struct copies *copies = server->target->copies;

    if (copies == NULL || copies->handover.stage != HANDOVER_WRITE)
        return;
    server->sim->watch = NULL;
    server->sim->is_parted[server->machine] = true;
    sim_part(server->sim, 5 * NS_PER_SEC);
}

/* A primary writes its sums for a handover that fails, and is then filled with
 * the older ones of its successor. */
static void test_a_replaced_primary_trusts_its_sums_no_more(void)
{
    struct capstan_file *file;
    struct sim_cluster sim;
    char bytes[TARGETS * BLOCK];
    size_t done;

    init(&sim);
    file = open_file(&sim, 0);
    await_copies(&sim);
    write_all(file, 'a');
    sim_run(&sim, 5 * NS_PER_SEC);
    write_all(file, 'b');
    sim.watch = cut_when_flushing;
    capstan_session_set_timeout(sim.clients[1], 4500);
    capstan_copy_lead(sim.clients[1], 1, 1, 0);
    await_copies(&sim);
    sim_freeze(&sim, 1, 60 * NS_PER_SEC);
    CU_ASSERT_EQUAL(capstan_file_read(file, 0, bytes, sizeof(bytes), &done), 0);
    CU_ASSERT_EQUAL(count_others(file, 'b'), 0);
    capstan_file_close(&file);
    sim_fini(&sim);
}

static void lose_power_when_told(void *ctx, struct sim_server *server)
{
    const struct copies *copies = server->target->copies;

    if (server->id != 1 || copies == NULL ||
        !copies->peers[1].control.is_busy ||
        copies->peers[1].control.call.opcode != PROTO_OP_copy_tell)
        return;
    server->sim->watch = NULL;
    sim_power_loss(server->sim, 1);
}

/* It has just said that it lost nothing. Removed files come back there. */
static void test_a_copy_that_loses_power_as_it_joins_is_compared(void)
{
    struct sim_cluster sim;
    uint64_t ino;

    init(&sim);
    await_copies(&sim);
    for (unsigned i = 0; i < ROUNDS; i++) {
        struct capstan_file *file = open_file(&sim, 0);

        write_all(file, 'a');
        capstan_file_close(&file);
        CU_ASSERT_EQUAL(capstan_unlink(sim.clients[0], "/f"), 0);
    }
    sim_run(&sim, 5 * NS_PER_SEC);
    sim_freeze(&sim, 1, 5 * NS_PER_SEC);
    sim.watch = lose_power_when_told;
    sim_run(&sim, 20 * NS_PER_SEC);
    CU_ASSERT_PTR_NULL(sim.watch);
    CU_ASSERT(obj_mem_disk_is_same(sim.servers[0].disk,
                                   sim.servers[TARGETS].disk, &ino));
    sim_fini(&sim);
}

/* A copy has writes, and is away for a moment while these are synced. Later it serves
 * alone, and loses power. */
static void test_a_copy_that_has_missed_a_sync_makes_up_for_it(void)
{
    static char written[16 * TARGETS * BLOCK], found[sizeof(written)];
    struct capstan_file *file;
    struct sim_cluster sim;
    size_t done;

    init(&sim);
    file = open_file(&sim, 0);
    await_copies(&sim);
    memset(written, 'a', sizeof(written));
    for (size_t at = 0; at < sizeof(written); at += BLOCK)
        CU_ASSERT_EQUAL(capstan_file_write(file, at, written, BLOCK, &done), 0);
    sim_run(&sim, COPY_BEACON_NS); /* the copy learns that they have ended */
    peer_leave(&sim.servers[0].target->copies->peers[1], "a test");
    CU_ASSERT_EQUAL(capstan_file_sync(file), 0);
    sim_run(&sim, PAUSE_NS);
    sim_freeze(&sim, 0, 10 * PAUSE_NS);
    sim_run(&sim, PAUSE_NS);
    sim_power_loss(&sim, 1);
    CU_ASSERT_EQUAL(capstan_file_read(file, 0, found, sizeof(found), &done), 0);
    CU_ASSERT(done == sizeof(found) && memcmp(found, written, done) == 0);
    capstan_file_close(&file);
    sim_run(&sim, 10 * PAUSE_NS);
    sim_fini(&sim);
}

/* Three copies of a file whose sums are written in a second or so. */
static void init_three(struct sim_cluster *sim)
{
    const struct sim_config config = {.seed = 1,
                                      .has_wrong_clocks = true,
                                      .ntargets = 3,
                                      .ncopies = 3,
                                      .nclients = 1,
                                      .stripe_size = BLOCK,
                                      .timeout_ms = 60000};
    struct capstan_file *file;
    size_t done;

    sim_init(sim, &config);
    file = open_file(sim, 0);
    sim_run(sim, 5 * NS_PER_SEC);
    for (unsigned i = 0; i < 3; i++)
        CU_ASSERT_EQUAL(capstan_file_write(file, i * BLOCK, "a", 1, &done), 0);
    capstan_file_close(&file);
    sim_run(sim, NS_PER_SEC);
}

/* In the end this copy serves target 1, and copies 1 and 2 are the same. */
static void fini_three(struct sim_cluster *sim, unsigned leader)
{
    uint64_t ino;

    sim_run(sim, 20 * NS_PER_SEC);
    CU_ASSERT_EQUAL(sim_view(sim, 1).leader, leader);
    CU_ASSERT(
        obj_mem_disk_is_same(sim->servers[3].disk, sim->servers[6].disk, &ino));
    sim_fini(sim);
}

/* The third copy misses the sums that a handover writes, and etcd is not there
 * to take it off the view. */
static void test_a_handover_tells_what_a_third_copy_lacks(void)
{
    struct sim_cluster sim;

    init_three(&sim);
    sim.is_parted[2] = true;
    sim_part(&sim, 3 * NS_PER_SEC);
    registry_world_cut(sim.registry, 0, true);
    capstan_copy_lead(sim.clients[0], 1, 1, 0);
    fini_three(&sim, 1);
}

/* Copy 1 misses sums and takes over. Before it can take copy 2 off the view,
 * that takes over in turn. */
static void test_a_listed_copy_remembers_how_it_differs(void)
{
    struct sim_cluster sim;

    init_three(&sim);
    sim.is_parted[1] = true;
    sim_part(&sim, 1600 * NS_PER_MS);
    sim_run(&sim, 1600 * NS_PER_MS);
    sim_freeze(&sim, 0, 60 * NS_PER_SEC);
    for (unsigned i = 0; i < 3000 && !sim.servers[3].target->leads; i++)
        sim_run(&sim, NS_PER_MS);
    registry_world_cut(sim.registry, 1, true);
    sim_run(&sim, NS_PER_SEC);
    sim_freeze(&sim, 1, 5 * NS_PER_SEC);
    fini_three(&sim, 2);
}

/* Without etcd, its targets are away for longer than others wait for them. */
static void kill_at_turn(void *turns, struct sim_server *server)
{
    struct sim_cluster *sim = server->sim;

    if (--*(int *)turns != 0)
        return;
    sim_kill(sim, server->machine);
    registry_world_stop(sim->registry, sim->clock.now_ns + 6 * NS_PER_SEC);
}

/* What it has just sent arrives when another copy has taken over. */
static void cut_at_turn(void *turns, struct sim_server *server)
{
    struct sim_cluster *sim = server->sim;

    if (--*(int *)turns != 0)
        return;
    for (unsigned i = 0; i < TARGETS; i++)
        sim->is_parted[i] = i == server->machine;
    sim->holds = true;
    sim_part(sim, 3200 * NS_PER_MS);
}

static void rename_through(void (*fault)(void *turns,
                                         struct sim_server *server))
{
    struct capstan_file *file;
    struct capstan_stat stat;
    struct sim_cluster sim;
    char to[16];
    int turns = -1;

    init(&sim);
    sim.watch = fault;
    sim.watch_ctx = &turns;
    for (int i = 0; i < 120; i++) {
        snprintf(to, sizeof(to), "/to%d", i);
        file = open_file(&sim, 0);
        capstan_file_close(&file);
        await_copies(&sim);
        for (uint16_t target = 1; target <= TARGETS; target++)
            capstan_copy_lead(sim.clients[0], target, 0, 0);
        sim_run(&sim, 2 * NS_PER_SEC);
        CU_ASSERT_EQUAL(capstan_rename(sim.clients[0], "/f", to, 0), 0);
        CU_ASSERT_EQUAL(capstan_rename(sim.clients[0], to, "/f", 0), 0);
        turns = 1 + i / 2;
        CU_ASSERT_EQUAL(capstan_rename(sim.clients[0], "/f", to, 0), 0);
        turns = -1;
        CU_ASSERT_EQUAL(capstan_stat(sim.clients[1], "/f", &stat), -ENOENT);
    }
    sim_fini(&sim);
}

static void test_the_old_name_is_gone_when_a_rename_returns(void)
{
    rename_through(kill_at_turn);
}

static void test_a_late_step_of_a_replaced_primary_locks_no_name(void)
{
    rename_through(cut_at_turn);
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_what_was_answered_survives_the_device),
        UNIT_TEST(test_who_is_cut_off_answers_nothing_old),
        UNIT_TEST(test_a_paused_primary_loses_no_write),
        UNIT_TEST(test_a_read_outlasts_a_lost_copy_without_etcd),
        UNIT_TEST(test_a_copy_whose_device_is_slow_stays),
        UNIT_TEST(test_a_copy_that_cannot_serve_ends_alone),
        UNIT_TEST(test_a_removed_copy_refuses_a_handover_at_once),
        UNIT_TEST(test_copies_take_nothing_of_an_older_term),
        UNIT_TEST(test_a_replaced_primary_trusts_its_sums_no_more),
        UNIT_TEST(test_a_copy_that_loses_power_as_it_joins_is_compared),
        UNIT_TEST(test_a_copy_that_has_missed_a_sync_makes_up_for_it),
        UNIT_TEST(test_a_handover_tells_what_a_third_copy_lacks),
        UNIT_TEST(test_a_listed_copy_remembers_how_it_differs),
        UNIT_TEST(test_the_old_name_is_gone_when_a_rename_returns),
        UNIT_TEST(test_a_late_step_of_a_replaced_primary_locks_no_name),
    };

    return UNIT_MAIN("sim/takeover", tests);
}
