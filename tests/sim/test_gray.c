/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Half-broken disks and links. Each run draws a cluster, a machine and a moment
 * for one fault, while clients write, read, sync and rename. The oracle is a copy
 * of each file in memory. After every turn of a server the invariants of
 * elections are asserted.
 *
 * CAPSTAN_SEED repeats a run, and an argument gives the number of runs of each kind.
 */
#include "sim/probe.h"
#include "tests/base/unit.h"

#include "capstan/file.h"
#include "capstan/namespace.h"
#include "server/copies/copies.h"
#include "server/server.h"

#include <string.h>

#define STRIPE 16384u
#define SIZE (6 * STRIPE)
#define CLIENTS 2u
#define FRAME 1400u
#define QUICK_NS (50 * NS_PER_US) /* a sound disk's time of service */
#define CALL_NS (10 * NS_PER_SEC) /* the longest that is allowed */
#define CROWD 2000u               /* operations of others on a busy disk */

#define WRAP(name) typeof(name) __real_##name, __wrap_##name
WRAP(give_way_poll);
WRAP(give_way_if_isolated);

static enum { SOUND, STUBBORN, BLAMES_PEER, FORGETFUL } planted;
static uint64_t first_seed;
static unsigned nruns = 3;

static struct sim_cluster sim;
static struct world {
    struct rng rng;
    unsigned sick; /* the machine */
    struct capstan_file *files[CLIENTS];
    char bytes[SIZE];
    unsigned name; /* the number in that of a directory */
    unsigned nfailed;
    uint64_t longest_ns, longest_rename_ns;
    struct view views[SIM_TARGETS_MAX + 1];
    unsigned ndrops, nterms; /* in all views, since the start */
    bool is_crowded;
    uint64_t repeat_ns; /* a client reaches the new primary from then on */
} world;

void __wrap_give_way_poll(struct copies *copies, uint64_t now)
{
    if (planted != STUBBORN)
        __real_give_way_poll(copies, now);
}

void __wrap_give_way_if_isolated(struct peer *peer)
{
    if (planted != BLAMES_PEER)
        __real_give_way_if_isolated(peer);
}

static uint64_t draw(uint64_t bound)
{
    return rng_below(&world.rng, bound);
}

/*
 * Invariants.
 */

/* Only the leader of the latest term answers, and all listed copies follow it. */
static void assert_answers(const struct sim_server *server,
                           const struct view *view)
{
    const struct copies *copies = server->target->copies;

    if (copies == NULL || !copies_may_answer(copies) ||
        copies->handover.stage >= HANDOVER_TELL)
        return;
    assert(view->leader == server->copy &&
           view->term == copies->record->state.view.term);
    for (unsigned i = 0; i < COPIES_MAX; i++)
        assert(i == server->copy || view->synced[i] == 0 ||
               copies->peers[i].state == PEER_SYNCED);
}

static void watch(void *ctx, struct sim_server *server)
{
    struct view now = sim_view(&sim, server->id),
                *last = &world.views[server->id];

    /* A term has one leader, which was in sync, so that no write is lost. */
    assert(now.term > last->term ||
           (now.term == last->term && now.leader == last->leader));
    assert(last->synced[now.leader] != 0 && now.epoch == last->epoch);
    for (unsigned i = 0; i < sim.nservers; i++)
        if (sim.servers[i].id == server->id && sim.servers[i].target != NULL)
            assert_answers(&sim.servers[i], &now);
    for (unsigned i = 0; i < COPIES_MAX; i++)
        world.ndrops += last->synced[i] != 0 && now.synced[i] == 0;
    world.nterms += now.term != last->term;
    *last = now;
}

/*
 * Programs.
 */

static int write_some(struct capstan_file *file, size_t at, size_t len)
{
    size_t done;

    memset(world.bytes + at, (int)draw(256), len);
    return capstan_file_write(file, at, world.bytes + at, len, &done);
}

static int read_some(struct capstan_file *file, size_t at, size_t len)
{
    static char got[SIZE];
    size_t done;
    int rc = capstan_file_read(file, at, got, len, &done);

    CU_ASSERT(rc != 0 ||
              (done == len && memcmp(got, world.bytes + at, len) == 0));
    return rc;
}

static int rename_next(struct capstan_session *session)
{
    char from[16], to[16];

    snprintf(from, sizeof(from), "/d%u", world.name++);
    snprintf(to, sizeof(to), "/d%u", world.name);
    return capstan_rename(session, from, to, 0);
}

static void call_once(void)
{
    uint64_t client = draw(CLIENTS), kind = draw(10),
             took_ns = sim.clock.now_ns;
    uint64_t *longest_ns =
        kind == 9 ? &world.longest_rename_ns : &world.longest_ns;
    size_t at = draw(SIZE), len = 1 + draw(SIZE - at);
    struct capstan_file *file = world.files[client];
    int rc = kind < 4   ? write_some(file, at, len)
             : kind < 8 ? read_some(file, at, len)
             : kind < 9 ? capstan_file_sync(file)
                        : rename_next(sim.clients[client]);

    took_ns = sim.clock.now_ns - took_ns;
    if (took_ns > *longest_ns)
        *longest_ns = took_ns;
    world.nfailed += rc != 0;
    if (rc != 0 && planted == SOUND)
        printf("\n%s\n", capstan_session_error(sim.clients[client]));
}

static void work(unsigned seconds)
{
    uint64_t until_ns = sim.clock.now_ns + seconds * NS_PER_SEC;

    while (sim.clock.now_ns < until_ns && world.nfailed == 0) {
        call_once();
        sim_run(&sim, draw(500 * NS_PER_MS));
    }
}

/*
 * A run.
 */

static void pace(unsigned machine, uint64_t service_ns)
{
    for (unsigned i = 0; i < sim.nservers; i++)
        if (sim.servers[i].machine == machine)
            obj_mem_disk_pace(sim.servers[i].disk, service_ns);
}

static void pace_all(uint64_t service_ns)
{
    for (unsigned i = 0; i < sim.config.ntargets; i++)
        pace(i, service_ns);
}

static struct capstan_file *open_file(unsigned client, const char *path)
{
    struct capstan_file *file = NULL;

    CU_ASSERT_EQUAL_FATAL(capstan_file_open(sim.clients[client], path,
                                            CAPSTAN_OPEN_READ |
                                                CAPSTAN_OPEN_WRITE |
                                                CAPSTAN_OPEN_CREATE,
                                            NULL, &file),
                          0);
    return file;
}

static void begin(uint64_t seed)
{
    struct sim_config config = {.seed = seed,
                                .ncopies = 2,
                                .nclients = CLIENTS,
                                .stripe_size = STRIPE,
                                .timeout_ms = 30000,
                                .has_wrong_clocks = true,
                                .has_nodes = true};

    memset(&world, 0, sizeof(world));
    rng_init(&world.rng, seed);
    config.ntargets = 3 + (unsigned)draw(2);
    config.is_buffered = draw(2);
    config.knows_users = draw(2);
    world.sick = (unsigned)draw(config.ntargets);
    sim_init(&sim, &config);
    pace_all(QUICK_NS);
    for (unsigned i = 0; i < sim.nservers; i++) {
        sim_start_probes(&sim.servers[i]);
        sim_run(&sim, draw(NS_PER_SEC));
    }
    sim_run(&sim, 6 * NS_PER_SEC);
    for (unsigned i = 0; i < CLIENTS; i++)
        world.files[i] = open_file(i, "/f");
    CU_ASSERT_EQUAL(write_some(world.files[0], 0, SIZE), 0);
    CU_ASSERT_EQUAL(capstan_mkdir(sim.clients[0], "/d0", 0755), 0);
    for (unsigned id = 1; id <= config.ntargets; id++)
        world.views[id] = sim_view(&sim, id);
    sim.watch = watch;
    work(2);
}

static void close_all(void)
{
    world.is_crowded = false;
    sim.watch = NULL;
    for (unsigned i = 0; i < CLIENTS; i++)
        capstan_file_close(&world.files[i]);
    sim_fini(&sim);
}

/* Repair the fault. All copies must then become equal. */
static void end(void)
{
    unsigned n = sim.config.ntargets;
    uint64_t ino;

    world.is_crowded = false;
    pace_all(QUICK_NS);
    sim_part(&sim, 1);
    net_sim_set_narrow(sim.fabric, NULL, NULL);
    sim_run(&sim, 30 * NS_PER_SEC);
    CU_ASSERT_EQUAL(world.nfailed, 0);
    CU_ASSERT_EQUAL(read_some(world.files[0], 0, SIZE), 0);
    CU_ASSERT_EQUAL(sim_counter(&sim, COUNTER_copies_in_sync), sim.nservers);
    CU_ASSERT_EQUAL(sim_counter(&sim, COUNTER_slow_copies) +
                        sim_counter(&sim, COUNTER_hung_copies),
                    0);
    CU_ASSERT_EQUAL(sim_counter(&sim, COUNTER_sums_mended), 0);
    for (unsigned i = 0; i < n; i++)
        CU_ASSERT(obj_mem_disk_is_same(sim.servers[i].disk,
                                       sim.servers[n + i].disk, &ino));
    close_all();
}

static void run(void (*scene)(void))
{
    uint64_t longest_ns = 0, rename_ns = 0;

    for (uint64_t seed = first_seed; seed < first_seed + nruns; seed++) {
        unsigned before = CU_get_number_of_failures();

        begin(seed);
        scene();
        end();
        mark_raise(&longest_ns, world.longest_ns);
        mark_raise(&rename_ns, world.longest_rename_ns);
        if (CU_get_number_of_failures() != before)
            printf("\nCAPSTAN_SEED=%llu: %u terms, %u drops, %.1f s\n",
                   (unsigned long long)seed, world.nterms, world.ndrops,
                   (double)world.longest_ns / 1e9);
    }
    printf("longest call %.1f s, rename %.1f s ", (double)longest_ns / 1e9,
           (double)rename_ns / 1e9);
}

/*
 * Faults.
 */

/* Work beside a fault, which must cost little time and few changes of roles. */
static void endure(unsigned terms_max)
{
    work(40);
    if (planted != SOUND)
        return;
    CU_ASSERT(world.longest_ns <= CALL_NS);
    CU_ASSERT(world.nterms <= terms_max);
}

/* The sick machine has copy 0 of one target, and copy 1 of another. */
static void assert_blamed(enum counter_index which)
{
    CU_ASSERT_EQUAL(sim_counter(&sim, which), 1 + 2);
    CU_ASSERT_EQUAL(sim_view(&sim, world.sick + 1).leader, 1);
}

static void hung_disk(void)
{
    pace(world.sick, OBJ_MEM_HANGS);
    endure(1);
    if (planted != SOUND)
        return;
    assert_blamed(COUNTER_hung_copies);
    CU_ASSERT_EQUAL(world.ndrops, 2);
}

static void slow_disk(void)
{
    uint64_t began_ns;

    pace(world.sick, QUICK_NS * (100u << draw(5)));
    endure(1);
    assert_blamed(COUNTER_slow_copies);
    sim_run(&sim, 10 * NS_PER_SEC);
    CU_ASSERT_EQUAL(sim_counter(&sim, COUNTER_copies_in_sync), sim.nservers);
    CU_ASSERT_EQUAL(read_some(world.files[0], 0, SIZE), 0);
    began_ns = sim.clock.now_ns;
    CU_ASSERT_EQUAL(read_some(world.files[0], 0, SIZE), 0);
    CU_ASSERT(sim.clock.now_ns - began_ns < 100 * QUICK_NS);
}

/* Cut the sick machine from a host: towards it (1), from it (2), or both (3). */
static void cut(unsigned host, uint64_t ways)
{
    sim.is_cut[world.sick][host] = ways & 1;
    sim.is_cut[host][world.sick] = ways & 2;
    sim_part(&sim, 600 * NS_PER_SEC);
}

static void one_direction(void)
{
    uint64_t ways = 1 + draw(2);

    for (unsigned host = 0; host <= SIM_REGISTRY; host++)
        if (host != world.sick)
            cut(host, ways);
    endure(1);
}

/* As over libfabric, where each process keeps its card. */
static void cut_card(void)
{
    bool serves_copies = draw(2);

    cut(SIM_TARGETS_MAX, 1 + draw(3));
    for (unsigned host = 0; serves_copies && host < sim.config.ntargets; host++)
        if (host != world.sick)
            cut(host, 3);
    endure(1);
}

static bool is_too_large(void *ctx, const struct net *a, const struct net *b,
                         size_t len)
{
    return len > FRAME && (sim_host_of(&sim, a) == world.sick) !=
                              (sim_host_of(&sim, b) == world.sick);
}

static void large_frames(void)
{
    net_sim_set_narrow(sim.fabric, is_too_large, NULL);
    endure(1);
    CU_ASSERT(planted != SOUND || world.ndrops <= 2);
}

/* That costs nothing until the secondary misses a change. */
static void no_etcd(void)
{
    unsigned other = (world.sick + 1) % sim.config.ntargets;
    uint64_t ways = 1 + draw(3);

    cut(SIM_REGISTRY, ways);
    work(10);
    CU_ASSERT_EQUAL(world.nterms + world.ndrops, 0);
    /* If only answers are lost, a second fault makes the primary the last copy
     * without its knowledge. The target then waits for etcd. */
    for (unsigned i = 0; ways != 2 && i < sim.nservers; i++)
        if (sim.servers[i].machine == other && sim.servers[i].copy == 1)
            sim.servers[i].frozen_ns = sim.clock.now_ns + 2800 * NS_PER_MS;
    endure(1);
}

/* A primary makes an object and is cut off, so the next one lacks that object. The
 * former one comes back without etcd, before the write is repeated. */
static void restore_links(void *ctx, struct sim_server *server)
{
    unsigned heir = (world.sick + 1) % sim.config.ntargets;

    watch(ctx, server);
    if (planted == FORGETFUL && server->target != NULL)
        server->target->unanswered.count = 0;
    if (world.nterms == 0)
        return;
    for (unsigned host = 0; host < sim.config.ntargets; host++)
        sim.is_cut[world.sick][host] = sim.is_cut[host][world.sick] = false;
    if (world.repeat_ns == 0)
        world.repeat_ns = sim.clock.now_ns + draw(4 * NS_PER_SEC);
    sim.is_cut[SIM_TARGETS_MAX][heir] = sim.clock.now_ns < world.repeat_ns;
}

static void unanswered_first_write(void)
{
    struct capstan_file *file = open_file(0, "/new");
    static char nothing[SIZE];
    size_t done;

    if (draw(2)) /* all copies are then known to be empty */
        CU_ASSERT_EQUAL(capstan_file_read(file, 0, nothing, SIZE, &done), 0);
    cut(SIM_REGISTRY, 3);
    for (unsigned host = 0; host < sim.config.ntargets; host++)
        if (host != world.sick)
            cut(host, 3);
    sim.watch = restore_links;
    world.nfailed += capstan_file_write(file, 0, world.bytes, SIZE, &done) != 0;
    world.nfailed += read_some(file, 0, SIZE) != 0;
    capstan_file_close(&file);
    work(10);
}

static void test_a_hung_disk_fails_no_call(void)
{
    run(hung_disk);
}

static void test_reads_leave_a_slow_disk(void)
{
    run(slow_disk);
}

static void test_a_cut_of_one_direction_fails_no_call(void)
{
    run(one_direction);
}

static void test_a_cut_card_fails_no_call(void)
{
    run(cut_card);
}

static void test_lost_large_frames_fail_no_call(void)
{
    run(large_frames);
}

static void test_a_cut_from_etcd_fails_no_call(void)
{
    run(no_etcd);
}

static void test_an_unanswered_write_is_no_lost_object(void)
{
    run(unanswered_first_write);
}

/*
 * No faults, or none that another copy could mend.
 */

static void crowd_on(struct obj_io *io)
{
    if (world.is_crowded)
        obj_mem_disk_submit(io->memory, io);
}

/* One disk has a long queue, and all machines wait for their CPUs. */
static void overload(void)
{
    static struct obj_io crowd[CROWD];
    struct obj_mem_disk *disk = sim.servers[draw(sim.nservers)].disk;

    world.is_crowded = true;
    pace_all(500 * NS_PER_US);
    for (uint64_t i = draw(CROWD); i < CROWD; i++) {
        crowd[i] =
            (struct obj_io){.verb = OBJ_STAT, .memory = disk, .done = crowd_on};
        crowd_on(&crowd[i]);
    }
    for (unsigned i = 0; i < 8; i++) {
        sim_freeze(&sim, (unsigned)draw(sim.config.ntargets),
                   draw(1400 * NS_PER_MS));
        work(2);
        CU_ASSERT_EQUAL(sim_counter(&sim, COUNTER_slow_copies) +
                            sim_counter(&sim, COUNTER_hung_copies),
                        0);
    }
    CU_ASSERT_EQUAL(world.nterms + world.ndrops, 0);
}

static void unlike_disks(void)
{
    for (unsigned i = 0; i < sim.config.ntargets; i++)
        pace(i, QUICK_NS << draw(9));
    for (unsigned i = 0; i < sim.nservers;
         i++) { /* as if it had always been so */
        sim.servers[i].target->disk.nsamples = 0;
        sim.servers[i].target->disk.best_us = 0;
    }
    endure(0);
    CU_ASSERT_EQUAL(world.ndrops, 0);
}

static void shared_disk(void)
{
    pace_all(OBJ_MEM_HANGS);
    sim_run(&sim, draw(20 * NS_PER_SEC));
    pace_all(QUICK_NS);
    endure(0);
    CU_ASSERT_EQUAL(world.ndrops, 0);
}

static void last_copy(void)
{
    sim.servers[sim.config.ntargets + world.sick].frozen_ns =
        sim.clock.now_ns + 30 * NS_PER_SEC;
    work(5);
    pace(world.sick, OBJ_MEM_HANGS);
    sim_run(&sim, 15 * NS_PER_SEC);
    CU_ASSERT(copies_may_answer(sim.servers[world.sick].target->copies));
    CU_ASSERT_EQUAL(world.nterms, 0);
}

/* The clients reach nobody for a while, which says nothing against a primary. */
static void cut_clients(void)
{
    for (unsigned host = 0; host < sim.config.ntargets; host++)
        sim.is_cut[SIM_TARGETS_MAX][host] = sim.is_cut[host][SIM_TARGETS_MAX] =
            true;
    sim_part(&sim, 3 * NS_PER_SEC + draw(12 * NS_PER_SEC));
    work(30);
    CU_ASSERT_EQUAL(world.nterms + world.ndrops, 0);
}

/* Whichever copy serves has the slow disk. */
static void wandering_slowness(void)
{
    for (unsigned i = 0; i < 300; i++) {
        unsigned leader = sim_view(&sim, 1).leader;

        for (unsigned copy = 0; copy < 2; copy++)
            obj_mem_disk_pace(sim.servers[copy * sim.config.ntargets].disk,
                              copy == leader ? 200 * QUICK_NS : QUICK_NS);
        sim_run(&sim, NS_PER_SEC);
    }
    CU_ASSERT(world.nterms >= 2 && world.nterms <= 6);
    CU_ASSERT_EQUAL(world.ndrops, 0);
}

static void test_overload_drops_no_copy(void)
{
    run(overload);
}

static void test_unlike_disks_drop_no_copy(void)
{
    run(unlike_disks);
}

static void test_a_hang_of_all_disks_drops_no_copy(void)
{
    run(shared_disk);
}

static void test_the_last_copy_stays(void)
{
    run(last_copy);
}

static void test_a_returning_client_moves_no_primary(void)
{
    run(cut_clients);
}

static void test_roles_come_to_rest(void)
{
    run(wandering_slowness);
}

static bool fails_a_call(void (*scene)(void))
{
    for (uint64_t seed = 1; seed <= 20; seed++) {
        begin(seed);
        scene();
        close_all();
        if (world.nfailed > 0)
            return true;
    }
    return false;
}

static void test_planted_faults_are_found(void)
{
    planted = STUBBORN;
    CU_ASSERT(fails_a_call(hung_disk));
    CU_ASSERT(fails_a_call(large_frames));
    CU_ASSERT(fails_a_call(no_etcd));
    planted = BLAMES_PEER;
    CU_ASSERT(fails_a_call(cut_card));
    planted = FORGETFUL;
    CU_ASSERT(fails_a_call(unanswered_first_write));
    planted = SOUND;
}

int main(int argc, char **argv)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_a_hung_disk_fails_no_call),
        UNIT_TEST(test_reads_leave_a_slow_disk),
        UNIT_TEST(test_a_cut_of_one_direction_fails_no_call),
        UNIT_TEST(test_a_cut_card_fails_no_call),
        UNIT_TEST(test_lost_large_frames_fail_no_call),
        UNIT_TEST(test_a_cut_from_etcd_fails_no_call),
        UNIT_TEST(test_an_unanswered_write_is_no_lost_object),
        UNIT_TEST(test_overload_drops_no_copy),
        UNIT_TEST(test_unlike_disks_drop_no_copy),
        UNIT_TEST(test_a_hang_of_all_disks_drops_no_copy),
        UNIT_TEST(test_the_last_copy_stays),
        UNIT_TEST(test_a_returning_client_moves_no_primary),
        UNIT_TEST(test_roles_come_to_rest),
        UNIT_TEST(test_planted_faults_are_found),
    };

    first_seed = unit_seed();
    if (argc > 1)
        nruns = (unsigned)atoi(argv[1]);
    return UNIT_MAIN("sim/gray", tests);
}
