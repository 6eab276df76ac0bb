/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Batches (capstan/batch.h) on a simulated cluster. Power is lost at each turn in
 * which a server works for one: at that server, or at all. At the batch's end all
 * lose power again. Each name must then have its old file or all of the new one,
 * and the new one if the batch has said so.
 *
 *     test_batch [SEED [COUNT]]
 */
#include "sim/sim_cluster.h"
#include "tests/base/unit.h"

#include <capstan/batch.h>

#include <stdio.h>
#include <string.h>

#define TARGETS 3u
#define FILES 9u
#define STRIPE 16384u
#define RECORD "user.record"
#define TIME_NS 1234567890123456789

static struct sim_cluster sim;
static uint64_t first_seed = 1, nseeds = 1;
static uint64_t dir, other_dir;
static char names[FILES][8], temporaries[FILES][16];
static char bytes[FILES][STRIPE + 1];
static struct capstan_batch_file files[FILES];

static struct {
    unsigned turns, at; /* `at` 0: never */
    bool is_blackout;
} cut;

static struct capstan_session *writer(void)
{
    return sim.clients[0];
}

/* Empty, in a message, and by RMA. */
static size_t length_of(unsigned file, unsigned version)
{
    static const size_t lengths[] = {0, 1, 4096, 8191, 8192, STRIPE};

    return lengths[(file + version) % 6];
}

static void fill(char *at, unsigned file, unsigned version)
{
    for (size_t i = 0; i < length_of(file, version); i++)
        at[i] = (char)(1 + (file * 31 + version * 7 + i) % 251);
}

static bool was_there(unsigned file)
{
    return file % 2 == 0;
}

static void blackout(void)
{
    for (unsigned i = 0; i < TARGETS; i++)
        sim_power_loss(&sim, i);
}

static void watch(void *ctx, struct sim_server *server)
{
    if (++cut.turns != cut.at)
        return;
    if (cut.is_blackout)
        blackout();
    else
        sim_power_loss(&sim, server->machine);
}

static void write_old(unsigned file)
{
    struct capstan_file *opened;
    size_t done;

    CU_ASSERT_EQUAL_FATAL(capstan_create_at(writer(), dir, names[file],
                                            CAPSTAN_OPEN_WRITE, NULL, &opened,
                                            NULL),
                          0);
    fill(bytes[file], file, 0);
    CU_ASSERT_EQUAL(
        capstan_file_write(opened, 0, bytes[file], length_of(file, 0), &done),
        0);
    if (file == 0)
        CU_ASSERT_EQUAL(capstan_xattr_set(writer(), capstan_file_ino(opened),
                                          "user.kept", "k", 1, 0),
                        0);
    CU_ASSERT_EQUAL(capstan_file_close(&opened), 0);
}

static uint64_t make_directory(const char *path)
{
    uint64_t ino = 0;

    CU_ASSERT_EQUAL(capstan_mkdir(writer(), path, 0777), 0);
    CU_ASSERT_EQUAL(capstan_resolve(writer(), path, 0, &ino), 0);
    return ino;
}

/* Some temporary names lie on another target than the final ones. */
static void begin_with(uint64_t seed, bool is_narrow)
{
    sim_init(&sim, &(struct sim_config){.seed = seed,
                                        .has_wrong_clocks = true,
                                        .ntargets = TARGETS,
                                        .nclients = 2,
                                        .stripe_size = STRIPE});
    if (is_narrow)
        sim_make_narrow(&sim, true);
    dir = make_directory("/d");
    other_dir = make_directory("/e");
    for (unsigned i = 0; i < FILES; i++) {
        unsigned tries = 0;

        snprintf(names[i], sizeof(names[i]), "f%u", i);
        do
            snprintf(temporaries[i], sizeof(temporaries[i]), ".%u-%u", i,
                     tries++);
        while (i > 1 && capstan_name_target(writer(), dir, temporaries[i]) !=
                            capstan_name_target(writer(), dir, names[i]));
        if (was_there(i))
            write_old(i);
        fill(bytes[i], i, 1);
        files[i] = (struct capstan_batch_file){
            .dir = dir,
            .name = names[i],
            .bytes = bytes[i],
            .length = length_of(i, 1),
            .xattr_name = RECORD,
            .xattr_value = names[i],
            .xattr_length = 2,
            .temporary = temporaries[i],
            .change = {.valid = CAPSTAN_SET_MTIME, .mtime_ns = TIME_NS}};
    }
    sim_run(&sim, 10 * NS_PER_SEC); /* so that all of this is durable */
    CU_ASSERT_EQUAL(capstan_batch_lookup(writer(), files, FILES), 0);
    for (unsigned i = 0; i < FILES; i++)
        CU_ASSERT_EQUAL(files[i].stat.ino != 0, was_there(i));
}

static void begin(uint64_t seed)
{
    begin_with(seed, false);
}

/* @return -ENOENT, the version that the name has, or 2: something else. */
static int version_of(const char *directory, unsigned file)
{
    struct capstan_session *reader = sim.clients[1];
    char path[32], got[STRIPE + 1], wanted[STRIPE + 1];
    struct capstan_file *opened;
    size_t done = 0;
    int rc;

    snprintf(path, sizeof(path), "%s/%s", directory, names[file]);
    rc = capstan_file_open(reader, path, CAPSTAN_OPEN_READ, NULL, &opened);
    if (rc != 0)
        return rc;
    rc = capstan_file_read(opened, 0, got, sizeof(got), &done);
    capstan_file_close(&opened);
    for (unsigned version = 0; rc == 0 && version < 2; version++) {
        fill(wanted, file, version);
        if (done == length_of(file, version) && memcmp(got, wanted, done) == 0)
            return (int)version;
    }
    return 2;
}

static void expect_attributes(unsigned file)
{
    struct capstan_session *reader = sim.clients[1];
    struct capstan_stat st = {.ino = 0};
    char value[8];
    size_t len = 0;

    CU_ASSERT_EQUAL(capstan_lookup_at(reader, dir, names[file], 0, &st), 0);
    CU_ASSERT_EQUAL(st.mtime_ns, TIME_NS);
    CU_ASSERT_EQUAL(capstan_xattr_get(reader, st.ino, RECORD, value, 8, &len),
                    0);
    CU_ASSERT(len == 2 && memcmp(value, names[file], 2) == 0);
    CU_ASSERT_EQUAL(
        capstan_xattr_get(reader, st.ino, "user.kept", value, 8, &len),
        file == 0 ? 0 : -ENODATA);
}

static void put(void)
{
    capstan_batch_stage(writer(), files, FILES);
    capstan_batch_publish(writer(), files, FILES);
    /* A batch gives a file back whose temporary name a split has just moved. */
    for (unsigned i = 0; i < FILES && cut.at == 0; i++) {
        if (files[i].rc == 0 || files[i].staged == 0)
            continue;
        files[i].rc = 0;
        capstan_batch_publish(writer(), &files[i], 1);
    }
}

static void check_put(unsigned file)
{
    int version = version_of("/d", file);

    CU_ASSERT(version == 1 || (files[file].rc != 0 &&
                               version == (was_there(file) ? 0 : -ENOENT)));
    if (version == 1)
        expect_attributes(file);
}

static void clone_all(void)
{
    for (unsigned i = 0; i < FILES; i++) {
        files[i].dir = other_dir;
        files[i].rc = was_there(i) ? 0 : -ENOENT;
    }
    capstan_batch_clone(writer(), files, FILES);
}

static void check_clone(unsigned file)
{
    struct capstan_tier_stat tier = {.state = CAPSTAN_WRITABLE};
    struct capstan_stat st = {.nlink = 0};
    int version = version_of("/e", file);

    CU_ASSERT(version == 0 || (files[file].rc != 0 && version == -ENOENT));
    if (!was_there(file))
        return;
    CU_ASSERT_EQUAL(version_of("/d", file), 0);
    CU_ASSERT_EQUAL(capstan_inode_stat(writer(), files[file].stat.ino, &st), 0);
    CU_ASSERT_EQUAL(st.nlink, version == 0 ? 2 : 1);
    CU_ASSERT_EQUAL(capstan_tier_stat(writer(), files[file].stat.ino, &tier),
                    0);
    CU_ASSERT(version != 0 || tier.state == CAPSTAN_SEALED);
}

static void unlink_all(void)
{
    capstan_batch_unlink(writer(), files, FILES);
}

/* Like a single unlink, that of a batch is durable a moment later. */
static void check_unlink(unsigned file)
{
    int version = version_of("/d", file);

    CU_ASSERT(version == -ENOENT || (version == 0 && was_there(file)));
}

/* @return how many files the batch has reported as done. */
static unsigned run(uint64_t seed, void (*work)(void),
                    void (*check)(unsigned file))
{
    unsigned failures = CU_get_number_of_failures(), done = 0;

    begin(seed);
    cut.turns = 0;
    sim.watch = watch;
    work();
    sim.watch = NULL;
    blackout();
    sim_run(&sim, 10 * NS_PER_SEC);
    for (unsigned i = 0; i < FILES; i++) {
        check(i);
        done += files[i].rc == 0;
    }
    if (CU_get_number_of_failures() > failures)
        printf("\nseed %llu, turn %u, blackout %d", (unsigned long long)seed,
               cut.at, cut.is_blackout);
    sim_fini(&sim);
    return done;
}

static void cut_everywhere(void (*work)(void), void (*check)(unsigned file),
                           unsigned plain)
{
    for (uint64_t seed = first_seed; seed < first_seed + nseeds; seed++) {
        unsigned turns, failed = 0;

        cut.at = 0;
        CU_ASSERT_EQUAL(run(seed, work, check), plain);
        turns = cut.turns;
        for (cut.at = 1; cut.at <= turns; cut.at++) {
            cut.is_blackout = (cut.at + seed) % 2 == 0;
            failed += plain - run(seed, work, check);
        }
        printf("seed %llu: %u cuts, %u files given back ... ",
               (unsigned long long)seed, turns, failed);
    }
    cut.at = 0;
}

static void test_a_put_name_has_its_old_file_or_all_of_the_new(void)
{
    cut_everywhere(put, check_put, FILES);
}

static void test_a_cloned_name_is_sealed_and_counted_or_missing(void)
{
    cut_everywhere(clone_all, check_clone, (FILES + 1) / 2);
}

static void test_a_removed_name_is_whole_or_gone(void)
{
    cut_everywhere(unlink_all, check_unlink, (FILES + 1) / 2);
}

static void test_reading_gives_whole_files_only(void)
{
    char wanted[STRIPE];

    begin(first_seed);
    put();
    memset(bytes, 0, sizeof(bytes));
    files[2].length--;
    files[3].length++;
    files[6].name = "missing";
    CU_ASSERT_EQUAL(capstan_rename(writer(), "/d/f1", "/e/f1", 0), 0);
    files[1].dir = other_dir;
    CU_ASSERT_EQUAL(capstan_batch_read(writer(), files, FILES), 0);
    for (unsigned i = 0; i < FILES; i++) {
        CU_ASSERT_EQUAL(files[i].rc, i == 2 || i == 3 ? -EAGAIN
                                     : i == 6         ? -ENOENT
                                                      : 0);
        fill(wanted, i, 1);
        CU_ASSERT(files[i].rc != 0 ||
                  (files[i].stat.mtime_ns == TIME_NS &&
                   memcmp(bytes[i], wanted, files[i].length) == 0));
    }
    sim_fini(&sim);
}

static void test_a_name_that_has_changed_is_left_alone(void)
{
    begin(first_seed);
    files[3].length = STRIPE + 1;
    CU_ASSERT_EQUAL(capstan_batch_stage(writer(), files, FILES), 0);
    CU_ASSERT(files[3].rc == -EAGAIN && files[3].staged == 0);
    CU_ASSERT_EQUAL(capstan_unlink(writer(), "/d/f4"), 0);
    write_old(4);
    write_old(5);
    CU_ASSERT_EQUAL(capstan_batch_publish(writer(), files, FILES), 0);
    for (unsigned i = 4; i < FILES; i++) {
        CU_ASSERT_EQUAL(version_of("/d", i), i >= 6);
        CU_ASSERT_EQUAL(files[i].rc == 0, i >= 6);
        CU_ASSERT_EQUAL(files[i].staged == 0, i >= 6);
    }
    sim_fini(&sim);
}

static void test_a_silent_target_costs_one_timeout_and_only_its_files(void)
{
    unsigned silent = 1;
    uint64_t start;

    begin_with(first_seed, true);
    while (silent == ino_home(dir, sim.cluster->target_ids))
        silent++;
    sim_freeze(&sim, silent - 1, 3600 * NS_PER_SEC);
    start = sim.clock.now_ns;
    CU_ASSERT_EQUAL(capstan_batch_lookup(writer(), files, FILES), -ETIMEDOUT);
    CU_ASSERT(strstr(capstan_session_error(writer()), "did not answer") !=
              NULL);
    CU_ASSERT(sim.clock.now_ns - start < writer()->timeout_ns * 3 / 2);
    for (unsigned i = 0; i < FILES; i++)
        CU_ASSERT_EQUAL(files[i].rc,
                        capstan_name_target(writer(), dir, names[i]) == silent
                            ? -ETIMEDOUT
                            : 0);
    sim_fini(&sim);
}

int main(int argc, char **argv)
{
    const struct unit_test tests[] = {
        UNIT_TEST(test_a_put_name_has_its_old_file_or_all_of_the_new),
        UNIT_TEST(test_a_cloned_name_is_sealed_and_counted_or_missing),
        UNIT_TEST(test_a_removed_name_is_whole_or_gone),
        UNIT_TEST(test_reading_gives_whole_files_only),
        UNIT_TEST(test_a_name_that_has_changed_is_left_alone),
        UNIT_TEST(test_a_silent_target_costs_one_timeout_and_only_its_files),
    };

    first_seed = argc > 1 ? strtoull(argv[1], NULL, 10) : unit_seed();
    nseeds = argc > 2 ? strtoull(argv[2], NULL, 10) : nseeds;
    return UNIT_MAIN("batches", tests);
}
