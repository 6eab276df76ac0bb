/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The used columns of files, on a simulated cluster of 16 targets: what sizes,
 * syncs and listings cost, and that no byte lies where nobody looks.
 */
#include "base/rng.h"
#include "client/cli.h"
#include "client/files/file.h"
#include "proto/counters.h"
#include "sim/audit.h"
#include "tests/base/unit.h"

#include <capstan/cluster.h>

#include <string.h>

#define TARGETS 16
#define STRIPE 4096u
#define FILE_MAX (40 * STRIPE)

static struct sim_cluster sim;

static void start(uint64_t seed, unsigned kill_ms)
{
    struct sim_config config = {.seed = seed,
                                .has_wrong_clocks = true,
                                .ntargets = TARGETS,
                                .nclients = 2,
                                .stripe_size = STRIPE,
                                .kill_ms = kill_ms,
                                .timeout_ms = 600000};

    sim_init(&sim, &config);
}

static void stop(void)
{
    char text[AUDIT_TEXT_MAX] = "";

    sim.config.kill_ms = 0;
    sim_run(&sim, 60 * NS_PER_SEC);
    if (!audit_names(&sim, text)) {
        CU_FAIL("the names are not whole");
        puts(text);
    }
    sim_fini(&sim);
}

static struct capstan_file *open_file(unsigned client)
{
    const struct capstan_layout layout = {.width = TARGETS};
    struct capstan_file *file;

    CU_ASSERT_EQUAL_FATAL(capstan_file_open(sim.clients[client], "/f",
                                            CAPSTAN_OPEN_READ |
                                                CAPSTAN_OPEN_WRITE |
                                                CAPSTAN_OPEN_CREATE,
                                            &layout, &file),
                          0);
    return file;
}

static void write_byte(struct capstan_file *file, uint64_t offset, uint8_t byte)
{
    size_t done;

    CU_ASSERT_EQUAL(capstan_file_write(file, offset, &byte, 1, &done), 0);
}

static uint64_t size_of(struct capstan_file *file)
{
    uint64_t size = UINT64_MAX;

    CU_ASSERT_EQUAL(capstan_file_size(file, &size), 0);
    return size;
}

static void test_columns_grow_in_three_steps(void)
{
    static const unsigned steps[][2] = {{2, 4},  {4, 4},   {5, 16},
                                        {3, 16}, {17, 64}, {2, 64}};
    struct layout layout = {.stripe_size = STRIPE, .width = 64};

    for (size_t i = 0; i < sizeof(steps) / sizeof(*steps); i++) {
        layout_use(&layout, layout_needed(&layout, steps[i][0] * STRIPE));
        CU_ASSERT_EQUAL(layout_used(&layout), steps[i][1]);
    }
}

static void test_a_write_takes_the_columns_that_it_reaches(void)
{
    static const unsigned steps[][2] = {
        {0, 1}, {1, 4}, {3, 4}, {4, 16}, {2, 16}};
    struct capstan_file *writer, *other;

    start(1, 0);
    writer = open_file(0);
    other = open_file(1);
    for (size_t i = 0; i < sizeof(steps) / sizeof(*steps); i++) {
        write_byte(writer, steps[i][0] * STRIPE, 1);
        CU_ASSERT(size_of(other) > steps[i][0] * STRIPE);
        CU_ASSERT_EQUAL(layout_used(&other->inode.layout), steps[i][1]);
    }
    CU_ASSERT_EQUAL(capstan_file_close(&writer), 0);
    CU_ASSERT_EQUAL(capstan_file_close(&other), 0);
    stop();
}

static uint64_t commits_at_home(const struct capstan_file *file)
{
    struct capstan_counter counters[PROTO_COUNTERS_MAX];
    size_t count;

    CU_ASSERT_EQUAL_FATAL(
        capstan_target_counters(sim.clients[0], file->inode.layout.targets[0],
                                counters, PROTO_COUNTERS_MAX, &count),
        0);
    return counters[COUNTER_names_commits].value;
}

static void test_columns_that_are_in_use_cost_no_commit(void)
{
    struct capstan_file *files[2];

    start(1, 0);
    for (unsigned i = 0; i < 2; i++)
        files[i] = open_file(i);
    for (unsigned i = 0; i < 2; i++) {
        uint64_t before = commits_at_home(files[i]);

        write_byte(files[i], 9 * STRIPE, 1);
        CU_ASSERT_EQUAL(commits_at_home(files[i]) - before, i == 0);
        CU_ASSERT_EQUAL(capstan_file_close(&files[i]), 0);
    }
    stop();
}

/* Each client changes the file by a layout that the other has outdated. */
static void change_by_turns(struct rng *rng)
{
    static uint8_t model[FILE_MAX], found[FILE_MAX];
    struct capstan_file *files[2] = {open_file(0), open_file(1)};
    uint64_t size = 0;
    size_t done = 0;

    memset(model, 0, sizeof(model));
    for (unsigned step = 1; step <= 8; step++) {
        struct capstan_file *file = files[rng_below(rng, 2)];
        uint64_t at = rng_below(rng, FILE_MAX * step * step / 64);

        if (rng_below(rng, 3) == 0) {
            CU_ASSERT_EQUAL(capstan_file_truncate(file, at), 0);
            memset(model + at, 0, FILE_MAX - at);
            size = at;
        } else {
            write_byte(file, at, model[at] = (uint8_t)step);
            size = at < size ? size : at + 1;
        }
        if (rng_below(rng, 3) == 0)
            CU_ASSERT_EQUAL(size_of(files[rng_below(rng, 2)]), size);
    }
    for (unsigned i = 0; i < 2; i++) {
        CU_ASSERT_EQUAL(capstan_file_read(files[i], 0, found, FILE_MAX, &done),
                        0);
        CU_ASSERT(done == size && memcmp(found, model, done) == 0);
        CU_ASSERT_EQUAL(capstan_file_close(&files[i]), 0);
    }
    CU_ASSERT_EQUAL(capstan_unlink(sim.clients[0], "/f"), 0);
}

static void test_sparse_changes_are_all_seen(void)
{
    for (uint64_t seed = 1; seed <= 4; seed++) {
        struct rng rng;

        printf("seed %u ", (unsigned)seed);
        rng_init(&rng, seed);
        start(seed, seed % 2 == 0 ? 300 : 0);
        for (unsigned i = 0; i < 15; i++)
            change_by_turns(&rng);
        stop();
    }
}

static void test_a_listing_can_do_without_sizes(void)
{
    struct capstan_file *file;
    struct capstan_dirent entry;
    struct capstan_dir *dir;

    start(1, 0);
    file = open_file(0);
    write_byte(file, 6, 1);
    CU_ASSERT_EQUAL(capstan_file_close(&file), 0);
    for (int skips = 0; skips < 2; skips++) {
        CU_ASSERT_EQUAL_FATAL(capstan_dir_open(sim.clients[1], "/", &dir), 0);
        if (skips)
            capstan_dir_skip_sizes(dir);
        CU_ASSERT_EQUAL_FATAL(capstan_dir_read(dir, &entry), 0);
        CU_ASSERT_STRING_EQUAL(entry.name, "f");
        CU_ASSERT_EQUAL(entry.has_size, !skips);
        CU_ASSERT_EQUAL(entry.stat.size, skips ? 0 : 7);
        CU_ASSERT_EQUAL(capstan_dir_read(dir, &entry), -ENOENT);
        capstan_dir_close(&dir);
    }
    stop();
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_columns_grow_in_three_steps),
        UNIT_TEST(test_a_write_takes_the_columns_that_it_reaches),
        UNIT_TEST(test_columns_that_are_in_use_cost_no_commit),
        UNIT_TEST(test_sparse_changes_are_all_seen),
        UNIT_TEST(test_a_listing_can_do_without_sizes),
    };

    return UNIT_MAIN("sim/columns", tests);
}
