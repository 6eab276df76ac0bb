/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Quotas of groups and projects in the simulated cluster. Random trees are
 * compared with a walk of the same tree: what a scan counts, and exactly which
 * files and directories then refuse. Single cases follow.
 */
#include "proto/records.h"
#include "sim/sim_cluster.h"
#include "tests/base/unit.h"

#include <string.h>

#define OK(call) CU_ASSERT_EQUAL(call, 0)
#define REFUSED(call) CU_ASSERT_EQUAL(call, -EDQUOT)
#define BYTES CAPSTAN_QUOTA_BYTES
#define FILES CAPSTAN_QUOTA_FILES
#define GROUP CAPSTAN_QUOTA_GROUP
#define PROJECT CAPSTAN_QUOTA_PROJECT
#define ALICE 10
#define BOB 11
#define BLOCK 4096u
#define NAMES_MAX 400

static struct sim_cluster sim;
static struct capstan_session *root, *alice, *bob;

static void start(struct sim_config config)
{
    config.nclients = 3;
    config.stripe_size = BLOCK;
    config.timeout_ms = 60000;
    config.knows_users = true;
    sim_init(&sim, &config);
    sim_client_be(&sim, 1, ALICE, ALICE);
    sim_client_be(&sim, 2, BOB, BOB);
    root = sim.clients[0];
    alice = sim.clients[1];
    bob = sim.clients[2];
    OK(capstan_mkdir(root, "/p", 0777 | CAPSTAN_MODE_EXACT));
    OK(capstan_mkdir(root, "/q", 0777 | CAPSTAN_MODE_EXACT));
}

static int write_at(struct capstan_session *session, const char *path,
                    uint64_t offset, size_t len)
{
    static const char bytes[8 * BLOCK] = "some";
    struct capstan_file *file;
    size_t done;
    int rc = capstan_file_open(
        session, path, CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_CREATE, NULL, &file);

    if (rc != 0)
        return rc;
    if (len > 0)
        rc = capstan_file_write(file, offset, bytes, len, &done);
    capstan_file_close(&file);
    return rc;
}

static uint64_t ino_of(const char *path)
{
    struct capstan_stat stat = {0};

    OK(capstan_stat(root, path, &stat));
    return stat.ino;
}

static void limit(enum capstan_quota_kind kind, uint64_t id, uint64_t bytes,
                  uint64_t files)
{
    OK(capstan_quota_limit(
        root, &(struct capstan_quota){kind, id, {bytes, files}, {0}}));
}

/* @return how many quotas this user sees, or a code. */
static long count_quotas(struct capstan_session *session,
                         enum capstan_quota_kind kind, uint64_t id)
{
    struct capstan_quota *quotas = NULL;
    size_t count = 0;
    int rc = capstan_quota_list(session, kind, id, &quotas, &count);

    free(quotas);
    return rc != 0 ? rc : (long)count;
}

/*
 * Random trees.
 */

static struct name_seen {
    char path[256];
    struct capstan_stat stat;
    bool is_refused;
} names[NAMES_MAX];
static size_t nnames;

static void walk(void)
{
    nnames = 1;
    names[0] = (struct name_seen){.path = "/"};
    OK(capstan_stat(root, "/", &names[0].stat));
    for (size_t i = 0; i < nnames; i++) {
        struct capstan_dirent entry;
        struct capstan_dir *dir;

        if (names[i].stat.type != CAPSTAN_DIRECTORY)
            continue;
        CU_ASSERT_EQUAL_FATAL(capstan_dir_open(root, names[i].path, &dir), 0);
        while (capstan_dir_read(dir, &entry) == 0) {
            struct name_seen name = {.is_refused = false};

            CU_ASSERT_FATAL(nnames < NAMES_MAX &&
                            snprintf(name.path, sizeof(name.path), "%s/%s",
                                     i == 0 ? "" : names[i].path,
                                     entry.name) < (int)sizeof(name.path));
            OK(capstan_lstat(root, name.path, &name.stat));
            names[nnames++] = name;
        }
        capstan_dir_close(&dir);
    }
}

static const struct name_seen *pick(struct rng *rng, bool wants_directory)
{
    size_t first = rng_below(rng, nnames);

    for (size_t i = 0; i < nnames; i++)
        if ((names[(first + i) % nnames].stat.type == CAPSTAN_DIRECTORY) ==
            wants_directory)
            return &names[(first + i) % nnames];
    return &names[0];
}

/* Make one change. Many fail, and rightly so; the next walk finds the tree. */
static void change_somehow(struct rng *rng, unsigned number)
{
    const char *dir = pick(rng, true)->path, *file = pick(rng, false)->path;
    struct capstan_change change = {.valid = CAPSTAN_SET_GID,
                                    .gid = 100 + (uint32_t)rng_below(rng, 3)};
    unsigned what = (unsigned)rng_below(rng, 14);
    char fresh[300];

    snprintf(fresh, sizeof(fresh), "%.255s/%u", dir, number);
    if (what < 3)
        capstan_mkdir_for(root, fresh, 0777, what == 0 ? 100000 : 0, 0);
    else if (what < 7)
        write_at(root, fresh, 0, rng_below(rng, 5) * BLOCK);
    else if (what < 9)
        capstan_link(root, file, fresh);
    else if (what == 9)
        capstan_rename(root, pick(rng, rng_below(rng, 2))->path, fresh, 0);
    else if (what == 10)
        (void)(capstan_unlink(root, file) + capstan_rmdir(root, dir));
    else
        capstan_setattr(root, pick(rng, what == 11)->path, 0, &change);
}

static bool is_in(const struct capstan_quota *quota,
                  const struct name_seen *name)
{
    if (quota->kind == GROUP)
        return name->stat.gid == quota->id;
    for (size_t i = 0; i < nnames; i++) {
        size_t len = i == 0 ? 0 : strlen(names[i].path);

        if (names[i].stat.ino == quota->id)
            return strncmp(name->path, names[i].path, len) == 0 &&
                   (name->path[len] == '/' || name->path[len] == '\0');
    }
    CU_FAIL("a removed directory has a quota");
    return false;
}

/* Compare a quota's usage with the walk, and mark what it must refuse. */
static void expect_quota(const struct capstan_quota *quota)
{
    uint64_t bytes = 0, files = 0;
    bool has[NAMES_MAX] = {false}, no_bytes, no_files;

    for (size_t i = 0; i < nnames; i++) {
        if (has[i] || !is_in(quota, &names[i]))
            continue;
        files++;
        bytes += names[i].stat.size;
        for (size_t j = 0; j < nnames; j++)
            has[j] |= names[j].stat.ino == names[i].stat.ino;
    }
    CU_ASSERT_EQUAL(quota->used[BYTES], bytes);
    CU_ASSERT_EQUAL(quota->used[FILES], files);
    no_bytes = quota->limit[BYTES] != 0 && bytes >= quota->limit[BYTES];
    no_files = quota->limit[FILES] != 0 && files >= quota->limit[FILES];
    for (size_t i = 0; i < nnames; i++)
        if (names[i].stat.type != CAPSTAN_DIRECTORY)
            names[i].is_refused |= has[i] && no_bytes;
        else if (quota->kind == PROJECT)
            names[i].is_refused |= has[i] && (no_bytes || no_files);
}

/* Try to write a file's last block and to grow it, or to add a name. */
static void probe(const struct name_seen *name)
{
    int expected = name->is_refused ? -EDQUOT : 0;
    uint64_t size = name->stat.size;
    char path[300];

    if (name->stat.type == CAPSTAN_DIRECTORY) {
        snprintf(path, sizeof(path), "%.255s/probe", name->path);
        CU_ASSERT_EQUAL(write_at(root, path, 0, 0), expected);
        capstan_unlink(root, path);
        return;
    }
    CU_ASSERT_EQUAL(capstan_quota_check(root, name->stat.ino), expected);
    if (size > 0)
        OK(write_at(root, name->path, size - BLOCK, BLOCK));
    if (name->is_refused)
        REFUSED(write_at(root, name->path, size + BLOCK, BLOCK));
}

/* Scan, compare and probe. @return how many names were refused. */
static unsigned compare(void)
{
    unsigned nrefused = 0;

    OK(capstan_quota_scan(root));
    walk();
    for (unsigned kind = GROUP; kind <= PROJECT; kind++) {
        struct capstan_quota *quotas = NULL;
        size_t count = 0;

        OK(capstan_quota_list(root, kind, CAPSTAN_QUOTA_ALL, &quotas, &count));
        for (size_t i = 0; i < count; i++)
            expect_quota(&quotas[i]);
        free(quotas);
    }
    for (size_t i = 0; i < nnames; i++) {
        probe(&names[i]);
        nrefused += names[i].is_refused;
    }
    return nrefused;
}

static void test_random_trees_count_and_refuse_as_a_walk_says(void)
{
    uint64_t seed = unit_seed();
    unsigned nrefused = 0, number = 0;
    struct rng rng;

    rng_init(&rng, seed);
    for (unsigned tree = 0; tree < 4; tree++) {
        start((struct sim_config){.seed = seed + tree,
                                  .ntargets = 1 + 3 * tree,
                                  .has_wrong_clocks = true});
        OK(capstan_trash_set(root, tree % 2 * 86400));
        for (unsigned round = 0; round < 8; round++) {
            for (unsigned i = 0; i < (round == 0 ? 50 : 12); i++) {
                walk();
                change_somehow(&rng, number++);
            }
            walk();
            limit(GROUP, 100 + rng_below(&rng, 3), rng_below(&rng, 8) * BLOCK,
                  rng_below(&rng, 8));
            if (round > 0) /* without projects, inodes are counted in runs */
                limit(PROJECT, pick(&rng, true)->stat.ino,
                      rng_below(&rng, 20) * BLOCK, rng_below(&rng, 30));
            nrefused += compare();
        }
        sim_fini(&sim);
    }
    CU_ASSERT(nrefused > 0);
}

/*
 * Single cases.
 */

static void test_a_full_project_lets_files_go_but_not_come(void)
{
    start((struct sim_config){.seed = 1, .ntargets = 3});
    OK(capstan_trash_set(root, 86400));
    OK(capstan_mkdir(alice, "/p/sub", 0));
    OK(write_at(alice, "/p/a", 0, 4 * BLOCK));
    OK(write_at(alice, "/p/b", 0, 4 * BLOCK));
    OK(write_at(alice, "/q/c", 0, BLOCK));
    limit(PROJECT, ino_of("/p"), 4 * BLOCK, 0);
    OK(capstan_quota_scan(root));
    REFUSED(capstan_mkdir(bob, "/p/dir", 0));
    CU_ASSERT_PTR_NOT_NULL(strstr(capstan_session_error(bob), "--directory"));
    REFUSED(capstan_symlink(alice, "a", "/p/link"));
    REFUSED(capstan_link(alice, "/q/c", "/p/c"));
    REFUSED(capstan_rename(alice, "/q/c", "/p/sub/c", 0));
    CU_ASSERT_PTR_NOT_NULL(strstr(capstan_session_error(alice), "--directory"));
    REFUSED(capstan_rename(alice, "/p/a", "/q/c", CAPSTAN_RENAME_EXCHANGE));
    REFUSED(capstan_quota_check(alice, ino_of("/p/a")));
    OK(capstan_quota_check(alice, ino_of("/q/c")));
    OK(capstan_rename(alice, "/p/a", "/p/sub/a", 0));
    OK(capstan_rename(alice, "/p/sub", "/q/sub", 0));
    OK(capstan_unlink(alice, "/p/b"));
    OK(capstan_quota_scan(root));
    OK(write_at(alice, "/q/sub/a", 4 * BLOCK, BLOCK));
    OK(write_at(alice, "/p/new", 0, BLOCK));
    sim_fini(&sim);
}

static void test_a_limit_follows_its_directory_and_ends_with_it(void)
{
    char path[CAPSTAN_QUOTA_PATH_MAX];
    uint64_t ino;

    start((struct sim_config){.seed = 2, .ntargets = 3});
    ino = ino_of("/p");
    limit(PROJECT, ino, 0, 1);
    OK(capstan_rename(root, "/p", "/q/moved", 0));
    OK(capstan_mkdir(root, "/p", 0));
    OK(capstan_quota_scan(root));
    OK(capstan_quota_path(root, ino, path));
    CU_ASSERT_STRING_EQUAL(path, "/q/moved");
    REFUSED(write_at(root, "/q/moved/a", 0, 0));
    OK(write_at(root, "/p/a", 0, 0));
    OK(capstan_rmdir(root, "/q/moved"));
    OK(capstan_quota_scan(root));
    CU_ASSERT_EQUAL(count_quotas(root, PROJECT, CAPSTAN_QUOTA_ALL), 0);
    sim_fini(&sim);
}

static void test_a_full_group_gets_no_files_and_everybody_sees_it(void)
{
    const struct capstan_change shared = {.valid = CAPSTAN_SET_GID |
                                                   CAPSTAN_SET_MODE,
                                          .gid = ALICE,
                                          .mode = 02777};

    start((struct sim_config){.seed = 3, .ntargets = 3});
    OK(capstan_setattr(root, "/p", 0, &shared));
    limit(GROUP, ALICE, 0, 2);
    CU_ASSERT_EQUAL(count_quotas(alice, GROUP, ALICE), 1);
    CU_ASSERT_EQUAL(count_quotas(bob, GROUP, ALICE), -EPERM);
    CU_ASSERT_EQUAL(count_quotas(bob, GROUP, CAPSTAN_QUOTA_ALL), 0);
    OK(write_at(bob, "/p/a", 0, 1));
    OK(capstan_quota_scan(root));
    REFUSED(write_at(alice, "/q/a", 0, 0));
    REFUSED(write_at(bob, "/p/b", 0, 0));
    REFUSED(capstan_mkdir(bob, "/p/b", 0));
    REFUSED(capstan_symlink(bob, "a", "/p/b"));
    OK(write_at(bob, "/p/a", 0, BLOCK));
    OK(write_at(bob, "/q/b", 0, BLOCK));
    CU_ASSERT_EQUAL(count_quotas(alice, GROUP, ALICE), 1);
    CU_ASSERT_EQUAL(count_quotas(bob, GROUP, ALICE), 1);
    CU_ASSERT_EQUAL(count_quotas(bob, GROUP, CAPSTAN_QUOTA_ALL), 1);
    CU_ASSERT_EQUAL(
        capstan_quota_limit(
            alice, &(struct capstan_quota){.kind = GROUP, .id = ALICE}),
        -EPERM);
    limit(GROUP, ALICE, 0, 0);
    OK(capstan_quota_apply(root));
    OK(write_at(alice, "/q/a", 0, 0));
    sim_fini(&sim);
}

static void test_absent_files_of_a_full_project_can_be_fetched(void)
{
    static const struct capstan_origin origin = {.repository = "r", .key = "k"};
    static const struct capstan_import import = {0600, 5 * BLOCK, 0, &origin};
    static const struct capstan_claim all = {.ahead_bytes = UINT64_MAX};
    static const char bytes[5 * BLOCK] = "far";
    struct capstan_fetch_info info;
    struct capstan_fetch *fetch;

    start((struct sim_config){.seed = 7, .ntargets = 3});
    OK(write_at(root, "/p/a", 0, 1));
    OK(capstan_import_at(root, ino_of("/p"), "far", &import, NULL));
    limit(PROJECT, ino_of("/p"), 1, 0);
    OK(capstan_quota_scan(root));
    REFUSED(capstan_import_at(root, ino_of("/p"), "more", &import, NULL));
    OK(capstan_want(root, ino_of("/p/far"), 0));
    CU_ASSERT_EQUAL_FATAL(capstan_fetch_claim(root, &all, &fetch, &info), 0);
    OK(capstan_fetch_write(fetch, bytes, sizeof(bytes)));
    OK(capstan_fetch_end(&fetch, NULL));
    sim_fini(&sim);
}

static void expect_on_all_targets(int rc)
{
    static uint64_t block = 100; /* each write takes a new one */

    for (unsigned i = 0; i < 3; i++)
        CU_ASSERT_EQUAL(write_at(alice, "/p/a", ++block * BLOCK, 1), rc);
    CU_ASSERT_EQUAL(write_at(alice, "/p/new", 0, 0), rc);
    OK(write_at(alice, "/q/a", 0, 3 * BLOCK));
}

static void test_refusals_outlast_takeovers_and_lost_power(void)
{
    start((struct sim_config){.seed = 4, .ntargets = 3, .ncopies = 2});
    OK(write_at(alice, "/p/a", 0, 8 * BLOCK));
    sim_run(&sim, 20 * NS_PER_SEC);
    limit(PROJECT, ino_of("/p"), BLOCK, 0);
    OK(capstan_quota_scan(root));
    for (unsigned i = 0; i < 3; i++) {
        sim_device_loss(&sim, i);
        expect_on_all_targets(-EDQUOT);
        sim_run(&sim, 30 * NS_PER_SEC);
    }
    for (unsigned i = 0; i < 3; i++)
        sim_power_loss(&sim, i);
    expect_on_all_targets(-EDQUOT);
    OK(capstan_quota_apply(root));
    expect_on_all_targets(-EDQUOT);
    limit(PROJECT, ino_of("/p"), 0, 0);
    OK(capstan_quota_scan(root));
    for (unsigned i = 0; i < 3; i++)
        sim_power_loss(&sim, i);
    expect_on_all_targets(0);
    sim_fini(&sim);
}

/* Two projects take turns, so that each file is a range of its own. */
static void test_ranges_fill_several_pages_and_shrink_again(void)
{
    enum { COUNT = 2 * (PROTO_ENTRIES_MAX / PROTO_RANGE_SIZE + 50) };
    static uint64_t inos[COUNT];
    char path[32];

    start((struct sim_config){.seed = 5, .ntargets = 1});
    for (unsigned i = 0; i < COUNT; i++) {
        snprintf(path, sizeof(path), "/%c/%u", "pq"[i % 2], i);
        OK(write_at(root, path, 0, i < 2));
        inos[i] = ino_of(path);
    }
    for (unsigned full = 0; full < 3; full++) {
        limit(PROJECT, ino_of("/p"), full == 0, 0);
        limit(PROJECT, ino_of("/q"), full == 1, 0);
        OK(capstan_quota_scan(root));
        if (full != 1)
            sim_power_loss(&sim, 0);
        for (unsigned i = 0; i < COUNT; i += i < COUNT - 200 ? 33 : 1)
            CU_ASSERT_EQUAL(capstan_quota_check(root, inos[i]),
                            i % 2 == full ? -EDQUOT : 0);
    }
    sim_fini(&sim);
}

/* @return the round trips, of 20 ms each, that a scan waits for. */
static uint64_t trips_of_scan(unsigned ntargets)
{
    uint64_t start_ns;

    start((struct sim_config){
        .seed = 6, .ntargets = ntargets, .delay_ns = 10 * NS_PER_MS});
    limit(PROJECT, ino_of("/p"), 1, 0);
    OK(capstan_quota_scan(root));
    start_ns = clock_now(root->clock);
    OK(capstan_quota_scan(root));
    start_ns = clock_now(root->clock) - start_ns;
    sim_fini(&sim);
    return start_ns / (20 * NS_PER_MS);
}

/* Each further target is told two lists; its three listings cost no time. */
static void test_all_targets_are_listed_at_once(void)
{
    CU_ASSERT(trips_of_scan(12) <= trips_of_scan(2) + 2 * 10 + 2);
}

int main(void)
{
    const struct unit_test tests[] = {
        UNIT_TEST(test_random_trees_count_and_refuse_as_a_walk_says),
        UNIT_TEST(test_a_full_project_lets_files_go_but_not_come),
        UNIT_TEST(test_a_limit_follows_its_directory_and_ends_with_it),
        UNIT_TEST(test_a_full_group_gets_no_files_and_everybody_sees_it),
        UNIT_TEST(test_absent_files_of_a_full_project_can_be_fetched),
        UNIT_TEST(test_refusals_outlast_takeovers_and_lost_power),
        UNIT_TEST(test_ranges_fill_several_pages_and_shrink_again),
        UNIT_TEST(test_all_targets_are_listed_at_once),
    };

    return UNIT_MAIN("quotas of groups and projects", tests);
}
