/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Batches of prefetches. First without faults: what a batch takes, and what it
 * costs. Then two movers fetch all files under the faults of tier_faults.h,
 * while a reader waits for some. No read may be told of a failed fetch. In the
 * end all machines lose power, and every file must be there without a mover.
 *
 *     test_fetch_batch [SEED [COUNT]]
 */
#include "base/crc32c.h"
#include "sim/tier_faults.h"

#include "tests/base/seed.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define SEEDS 6
#define SEEDS_MAX 200
#define FILES 48
#define STRIPE 8192u
#define LEN_MAX (2 * STRIPE)
#define USER 10
#define PATIENCE_NS (3600 * NS_PER_SEC)

#define CHECK(fact) check(fact, #fact, __LINE__)

enum { ROOT, OWNER, READER, MOVER, CLIENTS = MOVER + 2 };

static struct file {
    char name[8];
    uint64_t ino;
    size_t size;
    uint8_t bytes[LEN_MAX];
} files[FILES];

static struct capstan_batch_fetch batches[2][CAPSTAN_FETCH_BATCH_MAX];
static struct sim_cluster sim;
static struct rng rng;
static bool is_ending;
static unsigned long nbatched, nlost;

static void check(bool holds, const char *fact, int line)
{
    if (holds)
        return;
    printf("seed %" PRIu64 ", line %d: not %s\n", sim.config.seed, line, fact);
    for (unsigned i = OWNER; i < CLIENTS; i++)
        printf("client %u: %s\n", i, capstan_session_error(sim.clients[i]));
    exit(1);
}

static void import(unsigned index, size_t size)
{
    struct file *file = &files[index];
    struct capstan_origin origin = {.repository = "sim", .has_crc = true};
    const struct capstan_import what = {0644, size, 0, &origin};
    struct capstan_stat st = {0};

    file->size = size;
    for (size_t i = 0; i < size; i++)
        file->bytes[i] = (uint8_t)rng_next(&rng) | 1;
    origin.crc = crc32c(0, file->bytes, size);
    snprintf(file->name, sizeof(file->name), "%u", index);
    snprintf(origin.key, sizeof(origin.key), "%u", index);
    CHECK(capstan_import_at(sim.clients[OWNER], CAPSTAN_ROOT, file->name, &what,
                            &st) == 0);
    file->ino = st.ino;
}

/* Every eighth file is striped, if there are several targets. */
static void start(struct sim_config config)
{
    const struct capstan_change open = {.valid = CAPSTAN_SET_MODE,
                                        .mode = 0777};

    config.nclients = CLIENTS;
    config.has_wrong_clocks = true;
    config.timeout_ms = 300000;
    config.stripe_size = STRIPE;
    rng_init(&rng, config.seed);
    sim_init(&sim, &config);
    CHECK(capstan_setattr(sim.clients[ROOT], "/", 0, &open) == 0);
    for (unsigned i = OWNER; i < CLIENTS; i++)
        sim_client_be(&sim, i, USER, USER);
    for (unsigned i = 0; i < FILES; i++)
        import(i, 1 + rng_below(&rng, STRIPE) + (i % 8 == 7 ? STRIPE : 0));
    sim_run(&sim, 2 * NS_PER_SEC); /* all is durable then */
}

static struct file *file_of(const struct capstan_batch_fetch *entry)
{
    return &files[atoi(entry->info.origin.key)];
}

static int bring(const struct capstan_batch_fetch *entry)
{
    return capstan_fetch_write(entry->fetch, file_of(entry)->bytes,
                               file_of(entry)->size);
}

static size_t claim(struct capstan_session *session,
                    struct capstan_batch_fetch *batch, size_t count)
{
    const struct capstan_claim wanted = {"sim", 500, UINT64_MAX};
    int rc = capstan_fetch_claim(session, &wanted, &batch->fetch, &batch->info);

    CHECK(rc == 0 || rc == -EAGAIN);
    return rc == 0 ? capstan_fetch_claim_batch(batch, count, LEN_MAX) : 0;
}

static enum capstan_state state_of_file(const struct file *file)
{
    struct capstan_tier_stat st;

    CHECK(capstan_tier_stat(sim.clients[OWNER], file->ino, &st) == 0);
    return st.state;
}

static int read_file(struct capstan_session *session, const struct file *file)
{
    struct capstan_file *open;
    uint8_t found[LEN_MAX];
    size_t size;
    int rc;

    CHECK(capstan_file_open(session, file->name, CAPSTAN_OPEN_READ, NULL,
                            &open) == 0);
    rc = capstan_file_read(open, 0, found, LEN_MAX, &size);
    CHECK(rc != 0 ||
          (size == file->size && memcmp(found, file->bytes, size) == 0));
    capstan_file_close(&open);
    return rc;
}

static void read_after_blackout(unsigned from, unsigned to)
{
    for (unsigned i = 0; i < sim.config.ntargets; i++)
        sim_power_loss(&sim, i);
    capstan_session_set_nowait(sim.clients[OWNER], true);
    for (unsigned i = from; i < to; i++) {
        CHECK(state_of_file(&files[i]) == CAPSTAN_SEALED);
        CHECK(read_file(sim.clients[OWNER], &files[i]) == 0);
    }
}

/*
 * Without faults, on one target.
 */

static uint64_t counter(const char *name)
{
    struct capstan_counter all[CAPSTAN_COUNTERS_MAX];
    size_t count;

    CHECK(capstan_target_counters(sim.clients[ROOT], 1, all,
                                  CAPSTAN_COUNTERS_MAX, &count) == 0);
    for (size_t i = 0; i < count; i++)
        if (strcmp(all[i].name, name) == 0)
            return all[i].value;
    abort();
}

static struct capstan_tier_summary summary(void)
{
    struct capstan_tier_summary all;

    CHECK(capstan_tier_summary(sim.clients[OWNER], &all) == 0);
    return all;
}

static void want(unsigned from, unsigned to)
{
    for (unsigned i = from; i < to; i++)
        CHECK(capstan_want(sim.clients[OWNER], files[i].ino, 0) == 0);
}

static void test_a_batch_shares_its_commits(void)
{
    struct capstan_batch_fetch *batch = batches[0];
    uint64_t commits, intents;

    start((struct sim_config){.seed = 1, .ntargets = 1});
    want(0, FILES);
    commits = counter("names_commits");
    intents = counter("sums_intents");
    CHECK(claim(sim.clients[MOVER], batch, 32) == 32);
    for (size_t i = 0; i < 32; i++)
        CHECK(bring(&batch[i]) == 0);
    capstan_fetch_end_batch(batch, 32);
    for (size_t i = 0; i < 32; i++)
        CHECK(batch[i].rc == 0 && batch[i].fetch == NULL);
    CHECK(counter("names_commits") - commits < 32);
    CHECK(counter("sums_intents") == intents);
    read_after_blackout(0, 7);
    sim_fini(&sim);
}

static void test_each_file_has_its_own_end(void)
{
    struct capstan_batch_fetch *batch = batches[0];

    start((struct sim_config){.seed = 1, .ntargets = 1});
    want(0, 5);
    CHECK(claim(sim.clients[MOVER], batch, 32) == 5);
    CHECK(bring(&batch[0]) == 0 && bring(&batch[1]) == 0);
    file_of(&batch[2])->bytes[0] ^= 2;
    CHECK(bring(&batch[2]) == 0);
    CHECK(capstan_unlink(sim.clients[OWNER], file_of(&batch[1])->name) == 0);
    CHECK(capstan_fetch_end(&batch[3].fetch, "it is gone") == 0);
    capstan_fetch_end_batch(batch, 5);
    CHECK(batch[0].rc == 0 && batch[1].rc != 0 && batch[4].rc == 0);
    CHECK(batch[2].rc == -EIO && strstr(batch[2].error, "checksum") != NULL);
    for (size_t i = 2; i < 5; i++)
        CHECK(state_of_file(file_of(&batch[i])) == CAPSTAN_ABSENT);
    CHECK(summary().fetching == 0 && summary().queued == 1);
    read_after_blackout(0, 1);
    sim_fini(&sim);
}

static void read_last(struct capstan_session *session)
{
    CHECK(read_file(session, &files[6]) == 0);
}

static void test_an_awaited_file_joins_no_batch(void)
{
    struct capstan_batch_fetch *batch = batches[0], *alone = batches[1];

    start((struct sim_config){.seed = 1, .ntargets = 1});
    want(0, 6);
    CHECK(claim(sim.clients[MOVER], batch, 1) == 1);
    program_start(&sim, READER, read_last);
    while (summary().awaited == 0)
        sim_run(&sim, NS_PER_MS);
    CHECK(capstan_fetch_claim_batch(batch, 4, LEN_MAX) == 3);
    CHECK(claim(sim.clients[MOVER + 1], alone, 32) == 1);
    CHECK(file_of(alone) == &files[6] && bring(alone) == 0);
    capstan_fetch_end_batch(alone, 1);
    program_join(READER);
    capstan_fetch_end_batch(batch, 3);
    sim_fini(&sim);
}

/*
 * Under faults.
 */

static void mover(struct capstan_session *session)
{
    struct capstan_batch_fetch *batch = batches[session != sim.clients[MOVER]];

    while (!is_ending) {
        size_t count = claim(session, batch, 1 + rng_below(&rng, 32));

        for (size_t i = 0; i < count && !rng_chance(&rng, 3); i++) {
            int rc = bring(&batch[i]);

            CHECK(rc == 0 || rc == -ESTALE);
            if (rc != 0)
                capstan_fetch_end(&batch[i].fetch, "");
        }
        for (size_t i = 0; i < count; i++)
            batch[i].rc = 0;
        capstan_fetch_end_batch(batch, count);
        for (size_t i = 0; i < count; i++) {
            CHECK(batch[i].rc == 0 || batch[i].rc == -ESTALE ||
                  batch[i].rc == -EIO);
            nlost += count > 1 && batch[i].rc == -EIO;
            nbatched += count > 1 && batch[i].rc == 0;
        }
    }
}

/* Both movers may stand still for so long that they count as gone. */
static void reader(struct capstan_session *session)
{
    while (!is_ending) {
        int rc = read_file(session, &files[rng_below(&rng, FILES)]);

        CHECK(rc == 0 ||
              strstr(capstan_session_error(session), "no mover runs"));
        sim_run(&sim, 1 + rng_below(&rng, 500 * NS_PER_MS));
    }
}

/* A queue is lost with its server, so ask again until all are there. */
static void owner(struct capstan_session *session)
{
    for (unsigned absent = FILES; absent > 0; sim_run(&sim, NS_PER_SEC)) {
        CHECK(sim.clock.now_ns < PATIENCE_NS);
        absent = 0;
        for (unsigned i = 0; i < FILES; i++)
            if (state_of_file(&files[i]) == CAPSTAN_ABSENT) {
                CHECK(capstan_want(session, files[i].ino, 0) == 0);
                absent++;
            }
    }
}

static void run_seed(uint64_t seed)
{
    unsigned lossy = seed % 3 == 0;

    start((struct sim_config){.seed = seed,
                              .ntargets = 3,
                              .ncopies = 1 + seed % 2,
                              .knows_users = seed % 4 < 2,
                              .drop_percent = lossy,
                              .duplicate_percent = lossy,
                              .reorder_percent = lossy,
                              .break_percent = lossy});
    is_ending = false;
    want(0, FILES);
    tier_faults_start(&sim, false);
    program_start(&sim, OWNER, owner);
    program_start(&sim, READER, reader);
    program_start(&sim, MOVER, mover);
    program_start(&sim, MOVER + 1, mover);
    program_join(OWNER);
    tier_faults_start(NULL, false);
    is_ending = true;
    for (unsigned i = READER; i < CLIENTS; i++)
        program_join(i);
    if (sim.config.ncopies > 1) /* until the copies are in sync again */
        sim_run(&sim, 45 * NS_PER_SEC);
    read_after_blackout(0, FILES);
    sim_fini(&sim);
}

int main(int argc, char **argv)
{
    uint64_t first = argc > 1 ? strtoull(argv[1], NULL, 0) : unit_seed();
    uint64_t count = argc > 2   ? strtoull(argv[2], NULL, 0)
                     : argc > 1 ? 1
                                : SEEDS;

    setvbuf(stdout, NULL, _IOLBF, 0);
    setenv("CAPSTAN_LOG", "error", 0);
    test_a_batch_shares_its_commits();
    test_each_file_has_its_own_end();
    test_an_awaited_file_joins_no_batch();
    printf("seeds %" PRIu64 " to %" PRIu64 "\n", first, first + count - 1);
    for (uint64_t i = 0; i < count; i++)
        run_seed(first + i);
    /* Few seeds lose power within a batch, so go on until one does. */
    while (argc == 1 && nlost == 0 && count < SEEDS_MAX)
        run_seed(first + count++);
    tier_faults_report();
    printf("%lu files ended in batches; %lu more had lost power\n", nbatched,
           nlost);
    return argc > 1 || (nbatched > 0 && nlost > 0) ? 0 : 1;
}
