/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Quotas in the simulated cluster: what a scan counts, what a user at a limit
 * may still do, and that limits outlast the loss of power and of a copy.
 */
#include "sim/sim_cluster.h"
#include "tests/base/unit.h"

#include <string.h>

#define ALICE 10
#define BOB 11
#define BLOCK 4096u
#define TARGETS 3

static struct sim_cluster sim;
static struct capstan_session *root, *alice, *bob;

static void start(unsigned ncopies)
{
    struct sim_config config = {.seed = 44,
                                .has_wrong_clocks = true,
                                .ntargets = TARGETS,
                                .ncopies = ncopies,
                                .nclients = 3,
                                .stripe_size = BLOCK,
                                .timeout_ms = 60000,
                                .knows_users = true};

    sim_init(&sim, &config);
    sim_client_be(&sim, 1, ALICE, ALICE);
    sim_client_be(&sim, 2, BOB, BOB);
    root = sim.clients[0];
    alice = sim.clients[1];
    bob = sim.clients[2];
    CU_ASSERT_EQUAL(capstan_mkdir(root, "/d", 0777 | CAPSTAN_MODE_EXACT), 0);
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

/* Scans first. */
static bool owns(uint32_t uid, uint64_t blocks, uint64_t files)
{
    struct capstan_record *usage = NULL;
    size_t count = 0;
    bool is_so;

    CU_ASSERT_EQUAL(capstan_quota_scan(root), 0);
    CU_ASSERT_EQUAL(
        capstan_records_get(root, CAPSTAN_TABLE_USAGE, uid, &usage, &count), 0);
    is_so = count == 0 ? files == 0
                       : usage->values[0] == blocks * BLOCK &&
                             usage->values[1] == files;
    free(usage);
    return is_so;
}

static void test_each_file_counts_once_with_what_it_takes(void)
{
    const struct capstan_change to_bob = {.valid = CAPSTAN_SET_UID, .uid = BOB};

    start(2);
    CU_ASSERT_EQUAL(write_at(alice, "/d/striped", 0, 7 * BLOCK), 0);
    CU_ASSERT_EQUAL(write_at(alice, "/d/sparse", 1000 * BLOCK, BLOCK), 0);
    CU_ASSERT_EQUAL(capstan_link(alice, "/d/striped", "/d/again"), 0);
    CU_ASSERT_EQUAL(capstan_mkdir(alice, "/d/dir", 0), 0);
    CU_ASSERT_EQUAL(capstan_symlink(alice, "striped", "/d/symlink"), 0);
    CU_ASSERT_EQUAL(write_at(bob, "/d/small", 0, 1), 0);
    CU_ASSERT(owns(ALICE, 8, 4));
    CU_ASSERT(owns(BOB, 1, 1));
    CU_ASSERT_EQUAL(capstan_unlink(alice, "/d/striped"), 0);
    CU_ASSERT(owns(ALICE, 8, 4));
    CU_ASSERT_EQUAL(capstan_unlink(bob, "/d/small"), 0);
    CU_ASSERT(owns(BOB, 0, 0));
    CU_ASSERT_EQUAL(capstan_setattr(root, "/d/again", 0, &to_bob), 0);
    CU_ASSERT(owns(ALICE, 1, 3));
    CU_ASSERT(owns(BOB, 7, 1));
    sim_fini(&sim);
}

/* More than a page of inodes, of objects and of users; owners take turns. */
static void test_many_files_of_many_users(void)
{
    enum { USERS = 150, EACH = 12 };
    struct capstan_record *usage;
    char path[32];
    size_t count;

    start(1);
    for (uint32_t i = 0; i < USERS * EACH; i++) {
        struct capstan_cred cred = {.uid = 100 + i / 4 % USERS};

        capstan_session_set_cred(root, &cred);
        snprintf(path, sizeof(path), "/d/%u", i);
        CU_ASSERT_EQUAL(write_at(root, path, 0, 10), 0);
    }
    capstan_session_set_cred(root, &(struct capstan_cred){.uid = 0});
    for (uint32_t i = 0; i < USERS; i++)
        CU_ASSERT_EQUAL(capstan_quota_set(root, 100 + i, 0, EACH + i % 2), 0);
    CU_ASSERT_EQUAL(capstan_quota_scan(root), 0);
    CU_ASSERT_EQUAL_FATAL(capstan_records_get(root, CAPSTAN_TABLE_USAGE,
                                              CAPSTAN_RECORD_ALL, &usage,
                                              &count),
                          0);
    for (size_t i = 0, seen = 0; i < count; i++) {
        if (usage[i].index < 100 || usage[i].index >= 100 + USERS)
            continue;
        CU_ASSERT_EQUAL(usage[i].index, 100 + seen++);
        CU_ASSERT_EQUAL(usage[i].values[0], EACH * BLOCK);
        CU_ASSERT_EQUAL(usage[i].values[1], EACH);
    }
    CU_ASSERT(count > USERS);
    free(usage);
    for (uint32_t i = 0; i < USERS; i++) {
        capstan_session_set_cred(root, &(struct capstan_cred){.uid = 100 + i});
        snprintf(path, sizeof(path), "/d/more%u", i);
        CU_ASSERT_EQUAL(write_at(root, path, 0, 0), i % 2 == 0 ? -EDQUOT : 0);
    }
    sim_fini(&sim);
}

static void test_at_the_limit_of_bytes_all_but_writing_goes_on(void)
{
    struct capstan_file *file;
    char bytes[4];
    size_t done;

    start(1);
    CU_ASSERT_EQUAL(write_at(alice, "/d/a", 0, 8 * BLOCK), 0);
    CU_ASSERT_EQUAL_FATAL(
        capstan_file_open(alice, "/d/a", CAPSTAN_OPEN_READ | CAPSTAN_OPEN_WRITE,
                          NULL, &file),
        0);
    CU_ASSERT_EQUAL(capstan_quota_set(root, ALICE, 8 * BLOCK + 1, 0), 0);
    CU_ASSERT(owns(ALICE, 8, 1));
    CU_ASSERT_EQUAL(write_at(alice, "/d/a", 8 * BLOCK, 1), 0);
    CU_ASSERT(owns(ALICE, 9, 1));
    for (unsigned i = 0; i < TARGETS; i++) {
        CU_ASSERT_EQUAL(capstan_file_write(file, i * BLOCK, "some", 4, &done),
                        0);
        CU_ASSERT_EQUAL(
            capstan_file_write(file, (9 + i) * BLOCK, "none", 4, &done),
            -EDQUOT);
    }
    CU_ASSERT_PTR_NOT_NULL(
        strstr(capstan_session_error(alice), "capstan quota"));
    CU_ASSERT_EQUAL(capstan_file_allocate(file, 0, 100 * BLOCK, 0), -EDQUOT);
    CU_ASSERT_EQUAL(write_at(alice, "/d/empty", 0, 0), 0);
    CU_ASSERT_EQUAL(write_at(bob, "/d/b", 0, 8 * BLOCK), 0);
    CU_ASSERT_EQUAL(capstan_file_read(file, 0, bytes, 4, &done), 0);
    CU_ASSERT_NSTRING_EQUAL(bytes, "some", 4);
    CU_ASSERT_EQUAL(capstan_rename(alice, "/d/empty", "/d/other", 0), 0);
    CU_ASSERT_EQUAL(capstan_unlink(alice, "/d/other"), 0);
    CU_ASSERT_EQUAL(capstan_file_truncate(file, BLOCK), 0);
    CU_ASSERT_EQUAL(capstan_file_sync(file), 0);
    CU_ASSERT(owns(ALICE, 1, 1));
    CU_ASSERT_EQUAL(capstan_file_write(file, BLOCK, "more", 4, &done), 0);
    CU_ASSERT_EQUAL(capstan_file_close(&file), 0);
    sim_fini(&sim);
}

static void test_at_the_limit_of_files_old_ones_still_open(void)
{
    start(1);
    CU_ASSERT_EQUAL(write_at(alice, "/d/a", 0, 1), 0);
    CU_ASSERT_EQUAL(capstan_quota_set(root, ALICE, 0, 1), 0);
    CU_ASSERT(owns(ALICE, 1, 1));
    CU_ASSERT_EQUAL(write_at(alice, "/d/new", 0, 0), -EDQUOT);
    CU_ASSERT_EQUAL(capstan_mkdir(alice, "/d/new", 0), -EDQUOT);
    CU_ASSERT_EQUAL(capstan_symlink(alice, "a", "/d/new"), -EDQUOT);
    CU_ASSERT_EQUAL(write_at(alice, "/d/a", 0, 3 * BLOCK), 0);
    CU_ASSERT_EQUAL(capstan_link(alice, "/d/a", "/d/same"), 0);
    CU_ASSERT_EQUAL(write_at(bob, "/d/b", 0, 0), 0);
    CU_ASSERT_EQUAL(capstan_quota_set(root, ALICE, 0, 0), 0);
    CU_ASSERT_EQUAL(capstan_quota_apply(root), 0);
    CU_ASSERT_EQUAL(write_at(alice, "/d/new", 0, 0), 0);
    sim_fini(&sim);
}

static void test_absent_files_take_no_bytes_and_can_be_fetched(void)
{
    static const struct capstan_origin origin = {.repository = "r", .key = "k"};
    static const struct capstan_import import = {0600, 5 * BLOCK, 0, &origin};
    static const struct capstan_claim all = {.ahead_bytes = UINT64_MAX};
    static const char bytes[5 * BLOCK] = "far";
    struct capstan_fetch_info info;
    struct capstan_stat dir, file;
    struct capstan_fetch *fetch;

    start(1);
    CU_ASSERT_EQUAL(write_at(alice, "/d/a", 0, 1), 0);
    CU_ASSERT_EQUAL(capstan_stat(alice, "/d", &dir), 0);
    CU_ASSERT_EQUAL(capstan_import_at(alice, dir.ino, "far", &import, &file),
                    0);
    CU_ASSERT_EQUAL(capstan_quota_set(root, ALICE, 1, 2), 0);
    CU_ASSERT(owns(ALICE, 1, 2));
    CU_ASSERT_EQUAL(capstan_import_at(alice, dir.ino, "more", &import, NULL),
                    -EDQUOT);
    CU_ASSERT_EQUAL(capstan_want(alice, file.ino, 0), 0);
    CU_ASSERT_EQUAL_FATAL(capstan_fetch_claim(alice, &all, &fetch, &info), 0);
    CU_ASSERT_EQUAL(capstan_fetch_write(fetch, bytes, sizeof(bytes)), 0);
    CU_ASSERT_EQUAL(capstan_fetch_end(&fetch, NULL), 0);
    CU_ASSERT(owns(ALICE, 6, 2));
    CU_ASSERT_EQUAL(capstan_release(alice, file.ino, CAPSTAN_RELEASE_FORCE), 0);
    CU_ASSERT(owns(ALICE, 1, 2));
    sim_fini(&sim);
}

static void expect_on_all_targets(int rc)
{
    static uint64_t block = 100; /* each write takes a new one */

    for (unsigned i = 0; i < TARGETS; i++)
        CU_ASSERT_EQUAL(write_at(alice, "/d/a", ++block * BLOCK, 1), rc);
}

static void test_limits_outlast_lost_power_and_lost_devices(void)
{
    start(2);
    CU_ASSERT_EQUAL(write_at(alice, "/d/a", 0, 8 * BLOCK), 0);
    sim_run(&sim, 20 * NS_PER_SEC);
    CU_ASSERT_EQUAL(capstan_quota_set(root, ALICE, BLOCK, 0), 0);
    CU_ASSERT(owns(ALICE, 8, 1));
    for (unsigned i = 0; i < TARGETS; i++) {
        sim_device_loss(&sim, i);
        expect_on_all_targets(-EDQUOT);
        sim_run(&sim, 30 * NS_PER_SEC);
    }
    CU_ASSERT(owns(ALICE, 8, 1));
    for (unsigned i = 0; i < TARGETS; i++)
        sim_power_loss(&sim, i);
    expect_on_all_targets(-EDQUOT);
    CU_ASSERT_EQUAL(capstan_quota_apply(root), 0);
    expect_on_all_targets(-EDQUOT);
    CU_ASSERT_EQUAL(capstan_quota_set(root, ALICE, 0, 0), 0);
    CU_ASSERT_EQUAL(capstan_quota_apply(root), 0);
    for (unsigned i = 0; i < TARGETS; i++)
        sim_power_loss(&sim, i);
    expect_on_all_targets(0);
    sim_fini(&sim);
}

int main(void)
{
    const struct unit_test tests[] = {
        UNIT_TEST(test_each_file_counts_once_with_what_it_takes),
        UNIT_TEST(test_many_files_of_many_users),
        UNIT_TEST(test_at_the_limit_of_bytes_all_but_writing_goes_on),
        UNIT_TEST(test_at_the_limit_of_files_old_ones_still_open),
        UNIT_TEST(test_absent_files_take_no_bytes_and_can_be_fetched),
        UNIT_TEST(test_limits_outlast_lost_power_and_lost_devices),
    };

    return UNIT_MAIN("quotas", tests);
}
