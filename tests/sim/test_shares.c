/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Jobs share a server's link and disks, in virtual time. The link and each disk
 * are FIFO queues of a fixed rate, so the right shares follow from arithmetic.
 */
#include "sim/sim_cluster.h"

#include "client/background/transfers.h"
#include "server/data/fair.h"
#include "tests/base/unit.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define KIB 1024u
#define MIB (KIB * KIB)
#define FILE_BYTES (16 * MIB)
#define RATE 25000000u /* bytes a second, unless a test has another */
#define PROCESSES_MAX 40
#define TARGETS 4

/* Each process of a job keeps `depth` transfers under way. */
struct job {
    uint32_t id;
    unsigned nprocesses, depth, length;
    bool is_write;
    unsigned offset;     /* of the next transfer */
    uint64_t bytes;      /* that have been moved */
    uint64_t longest_ns; /* of a transfer */
};

struct access {
    struct capstan_transfer transfer; /* first */
    struct capstan_run run;
    struct job *job;
    uint64_t began_ns;
    struct access *next;
};

static struct world {
    struct sim_cluster sim;
    struct fair_server fair;
    struct net_sim_card card;
    uint64_t rate;
    struct capstan_session *sessions[PROCESSES_MAX];
    unsigned nsessions;
    struct access *accesses;
} world;

/* All reads go to one place, which always gets the same bytes. */
static uint8_t content[FILE_BYTES], landing[FILE_BYTES];

static struct capstan_session *add_process(uint32_t job)
{
    const struct cli_config config = {.net_driver = &net_sim,
                                      .fabric = world.sim.fabric,
                                      .clock = &world.sim.clock.clock,
                                      .cluster = world.sim.cluster,
                                      .client = 5000 + world.nsessions};
    struct capstan_session **session = &world.sessions[world.nsessions++];
    char text[CLUSTER_TEXT_MAX];

    CU_ASSERT_FATAL(cli_session_create(&config, session, text) == 0);
    CU_ASSERT_FATAL(cli_transfers_create(*session) == 0);
    capstan_session_set_caller(*session, &(struct capstan_caller){.job = job});
    (*session)->no_readahead = true;
    return *session;
}

static struct capstan_file *open_file(struct capstan_session *session,
                                      bool is_write)
{
    struct capstan_file *file;

    CU_ASSERT_FATAL(capstan_file_open(session, is_write ? "/out" : "/in",
                                      CAPSTAN_OPEN_READ | CAPSTAN_OPEN_WRITE |
                                          CAPSTAN_OPEN_CREATE,
                                      NULL, &file) == 0);
    return file;
}

static void begin(struct sim_config config)
{
    size_t done;

    memset(&world, 0, sizeof(world));
    config.seed = 1;
    config.ntargets = TARGETS;
    config.stripe_size = MIB;
    config.has_real_limits = true;
    config.fair = &world.fair;
    sim_init(&world.sim, &config);
    add_process(0);
    for (int i = 0; i < 2; i++) {
        struct capstan_file *file = open_file(world.sessions[0], i);

        CU_ASSERT_FATAL(
            capstan_file_write(file, 0, content, FILE_BYTES, &done) == 0);
        CU_ASSERT_FATAL(capstan_file_sync(file) == 0);
    }
    sim_run(&world.sim, 2 * NS_PER_SEC);
}

static void limit_link(uint64_t rate)
{
    world.rate = world.card.rate = rate;
    for (unsigned i = 0; i < TARGETS; i++)
        net_sim_attach(srv_target_net(world.sim.servers[i].target),
                       &world.card);
}

static void limit_disks(uint64_t rate)
{
    world.rate = rate;
    for (unsigned i = 0; i < TARGETS; i++)
        obj_mem_disk_rate(world.sim.servers[i].disk, rate / TARGETS);
}

static void end(void)
{
    limit_disks(0);
    while (world.nsessions > 0)
        capstan_session_close(&world.sessions[--world.nsessions]);
    for (struct access *at = world.accesses, *next; at != NULL; at = next) {
        next = at->next;
        free(at);
    }
    sim_fini(&world.sim);
}

/* Consecutive transfers go to different targets. */
static void submit(struct access *access)
{
    struct job *job = access->job;

    job->offset = (job->offset + MIB) % (FILE_BYTES / 2);
    access->run = (struct capstan_run){
        .offset = job->offset,
        .length = job->length,
        .count = 1,
        .memory = (job->is_write ? content : landing) + job->offset};
    access->began_ns = world.sim.clock.now_ns;
    cli_transfers_submit(&access->transfer);
}

static void on_done(struct capstan_transfer *transfer, int rc, uint64_t bytes,
                    const char *text)
{
    struct access *access = (struct access *)transfer;
    uint64_t took_ns = world.sim.clock.now_ns - access->began_ns;
    struct job *job = access->job;

    if (rc == -ECANCELED)
        return;
    CU_ASSERT_FATAL(rc == 0 && bytes == job->length);
    job->bytes += bytes;
    if (took_ns > job->longest_ns)
        job->longest_ns = took_ns;
    submit(access);
}

static void start_in(struct job *job, struct capstan_file *file)
{
    for (unsigned i = 0; i < job->depth; i++) {
        struct access *access = calloc(1, sizeof(*access));

        CU_ASSERT_FATAL(access != NULL);
        *access = (struct access){.transfer = {.file = file,
                                               .runs = &access->run,
                                               .nruns = 1,
                                               .is_write = job->is_write,
                                               .done = on_done},
                                  .job = job,
                                  .next = world.accesses};
        world.accesses = access;
        submit(access);
    }
}

static void start(struct job *job)
{
    for (unsigned i = 0; i < job->nprocesses; i++)
        start_in(job, open_file(add_process(job->id), job->is_write));
}

/* Run for the time that so many bytes need at the full rate. */
static void run(uint64_t bytes)
{
    uint64_t until_ns =
        world.sim.clock.now_ns + bytes * NS_PER_SEC / world.rate;

    while (world.sim.clock.now_ns < until_ns) {
        int moved = 0;

        for (unsigned i = 0; i < world.nsessions; i++)
            moved += capstan_session_progress(world.sessions[i]);
        net_sim_step(world.sim.fabric,
                     world.sim.clock.now_ns + (moved > 0 ? 0 : NS_PER_MS));
    }
}

/* Assert the least shares of two running jobs, and that little is unused. */
static void expect_shares(struct job *a, double least_a, struct job *b,
                          double least_b)
{
    const unsigned all = 96 * MIB;
    double share_a, share_b;

    run(all / 2);
    a->bytes = b->bytes = a->longest_ns = b->longest_ns = 0;
    run(all);
    share_a = (double)a->bytes / all;
    share_b = (double)b->bytes / all;
    printf("[%.2f %.2f] ", share_a, share_b);
    CU_ASSERT(share_a >= least_a && share_b >= least_b);
    CU_ASSERT(share_a + share_b >= 0.85);
}

static void one_beside_sixteen(void (*limit)(uint64_t), uint64_t rate,
                               bool one_writes, bool many_write)
{
    struct job one = {.id = 1, 1, 8, MIB, one_writes};
    struct job many = {.id = 2, 16, 2, 256 * KIB, many_write};

    begin((struct sim_config){0});
    limit(rate);
    start(&many);
    run(8 * MIB);
    start(&one);
    expect_shares(&one, 0.4, &many, 0.4);
    end();
}

static void test_jobs_share_a_link(void)
{
    one_beside_sixteen(limit_link, RATE, false, false);
    one_beside_sixteen(limit_link, RATE, true, true);
    one_beside_sixteen(limit_link, 50 * RATE, false, false);
}

static void test_jobs_share_disks(void)
{
    one_beside_sixteen(limit_disks, RATE, false, false);
    one_beside_sixteen(limit_disks, RATE, true, true);
    one_beside_sixteen(limit_disks, RATE, false, true);
}

static void test_a_job_cannot_take_all_requests(void)
{
    struct job one = {.id = 1, 1, 4, MIB, true};
    struct job many = {.id = 2, 16, 96, 16 * KIB, true};

    begin((struct sim_config){0});
    limit_link(RATE);
    start(&one);
    start(&many);
    expect_shares(&one, 0.4, &many, 0.4);
    end();
}

static void test_small_reads_pass_and_leave_the_rest(void)
{
    struct job small = {.id = 1, 1, 1, 4 * KIB};
    struct job large = {.id = 2, 8, 1, MIB};

    begin((struct sim_config){0});
    limit_disks(RATE);
    start(&small);
    start(&large);
    expect_shares(&small, 0, &large, 0.9);
    CU_ASSERT(small.bytes > 0 && small.longest_ns < 100 * NS_PER_MS);
    end();
}

static void test_distance_is_no_queue(void)
{
    struct job small = {.id = 1, 1, 1, 4 * KIB};
    struct job large = {.id = 2, 4, 4, MIB};

    begin((struct sim_config){.delay_ns = 20 * NS_PER_MS});
    limit_link(4 * RATE);
    start(&small);
    start(&large);
    run(64 * MIB);
    expect_shares(&small, 0, &large, 0.85);
    end();
}

static void test_a_stopped_process_does_not_hold_up_its_job(void)
{
    struct job a = {.id = 1, 4, 2, MIB}, b = {.id = 2, 2, 2, MIB};

    begin((struct sim_config){0});
    limit_link(RATE);
    start(&a);
    start(&b);
    run(16 * MIB);
    net_sim_stall(world.sessions[1]->net, true);
    net_sim_stall(world.sessions[2]->net, true);
    expect_shares(&a, 0.4, &b, 0.4);
    end();
}

static void test_upkeep_yields_and_keeps_a_share(void)
{
    struct job job = {.id = 1, 1, 6, MIB};
    struct job upkeep = {.id = CAPSTAN_JOB_UPKEEP, 3, 4, 256 * KIB};

    begin((struct sim_config){0});
    limit_link(RATE);
    start(&job);
    start(&upkeep);
    expect_shares(&job, 0.7, &upkeep, 0.15);
    end();
}

static void read_beside_own_writes(unsigned depth, unsigned length)
{
    struct job reads = {.depth = 1, .length = 4 * KIB};
    struct job writes = {.depth = depth, .length = length, .is_write = true};
    struct capstan_file *file;

    begin((struct sim_config){0});
    limit_link(RATE);
    file = open_file(world.sessions[0], false);
    start_in(&writes, open_file(world.sessions[0], true));
    run(MIB);
    writes.bytes = 0;
    start_in(&reads, file);
    run(160 * MIB);
    printf("[%.0f ms] ", (double)reads.longest_ns / NS_PER_MS);
    CU_ASSERT(reads.bytes > 200 * reads.length && writes.bytes >= 96 * MIB);
    CU_ASSERT(reads.longest_ns < NS_PER_SEC); /* the queued writes take 5 s */
    end();
}

static void test_reads_pass_the_writes_of_their_session(void)
{
    read_beside_own_writes(16, 8 * MIB);
    read_beside_own_writes(2 * CAPSTAN_TRANSFERS_MAX, 64 * KIB);
}

int main(void)
{
    const struct unit_test tests[] = {
        UNIT_TEST(test_jobs_share_a_link),
        UNIT_TEST(test_jobs_share_disks),
        UNIT_TEST(test_a_job_cannot_take_all_requests),
        UNIT_TEST(test_small_reads_pass_and_leave_the_rest),
        UNIT_TEST(test_distance_is_no_queue),
        UNIT_TEST(test_a_stopped_process_does_not_hold_up_its_job),
        UNIT_TEST(test_upkeep_yields_and_keeps_a_share),
        UNIT_TEST(test_reads_pass_the_writes_of_their_session),
    };

    for (size_t i = 0; i < FILE_BYTES; i++)
        content[i] = (uint8_t)(i * 7 + i / 4001);
    return UNIT_MAIN("sim/shares", tests);
}
