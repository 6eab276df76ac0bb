/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Wide directories on a simulated cluster of 16 targets: all take their part,
 * listings go on at any cookie, and removals hold while servers are killed.
 */
#include "base/placement.h"
#include "client/cli.h"
#include "sim/audit.h"
#include "tests/base/unit.h"

#include <string.h>

#define TARGETS 16
#define MANY 100000 /* names that are announced */
#define NAMES 400   /* and that come */

static struct sim_cluster sim;
static struct capstan_session *session;

static void start(uint64_t seed, unsigned ntargets, unsigned kill_ms)
{
    struct sim_config config = {.seed = seed,
                                .has_wrong_clocks = true,
                                .ntargets = ntargets,
                                .nclients = 1,
                                .stripe_size = 4096,
                                .kill_ms = kill_ms,
                                .timeout_ms = 600000};

    sim_init(&sim, &config);
    sim_make_narrow(&sim, true); /* the others are narrow */
    session = sim.clients[0];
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

static uint64_t ino_of(const char *path)
{
    uint64_t ino = 0;

    CU_ASSERT_EQUAL(capstan_resolve(session, path, CAPSTAN_NOFOLLOW, &ino), 0);
    return ino;
}

static const char *name_in(const char *dir, unsigned number)
{
    static char path[64];

    snprintf(path, sizeof(path), "%s/%u", dir, number);
    return path;
}

static void fill(const char *dir)
{
    CU_ASSERT_EQUAL_FATAL(capstan_mkdir_for(session, dir, 0, MANY, 0), 0);
    for (unsigned i = 0; i < NAMES; i++)
        CU_ASSERT_EQUAL(
            capstan_mknod(session, name_in(dir, i), CAPSTAN_FILE, 0600, 0), 0);
}

static void test_all_targets_take_their_part(void)
{
    unsigned homes[TARGETS + 1] = {0};
    struct capstan_stat stat;

    start(1, TARGETS, 0);
    fill("/d");
    for (unsigned i = 0; i < NAMES; i++)
        homes[ino_target(ino_of(name_in("/d", i)))]++;
    for (unsigned id = 1; id <= TARGETS; id++)
        CU_ASSERT(homes[id] > NAMES / TARGETS / 3);
    for (unsigned i = 0; i < 40; i++)
        CU_ASSERT_EQUAL(capstan_mkdir(session, name_in("/d", NAMES + i), 0), 0);
    CU_ASSERT(!ino_is_wide(ino_of(name_in("/d", NAMES))));
    CU_ASSERT_EQUAL(capstan_stat(session, "/d", &stat), 0);
    CU_ASSERT_EQUAL(stat.nlink, 42);
    stop();
}

/* As a mount does: each opening reads a few entries. */
static void list_in_steps(unsigned step)
{
    unsigned seen[NAMES] = {0}, count = 0;
    struct capstan_dirent entry = {0};
    struct capstan_dir *dir;
    int rc = 0;

    while (rc == 0) {
        CU_ASSERT_EQUAL_FATAL(capstan_dir_open(session, "/d", &dir), 0);
        capstan_dir_seek(dir, entry.cookie);
        for (unsigned i = 0; rc == 0 && i < step; i++) {
            rc = capstan_dir_read(dir, &entry);
            if (rc == 0)
                count += seen[atoi(entry.name) % NAMES]++ == 0 ? 1 : NAMES;
            CU_ASSERT(entry.cookie > CAPSTAN_COOKIE_MIN);
        }
        capstan_dir_close(&dir);
    }
    CU_ASSERT_EQUAL(rc, -ENOENT);
    CU_ASSERT_EQUAL(count, NAMES);
}

static void test_listing_goes_on_at_any_cookie(void)
{
    start(2, TARGETS, 0);
    fill("/d");
    list_in_steps(1);
    list_in_steps(77);
    list_in_steps(2 * NAMES);
    stop();
}

static void test_few_names_or_targets_stay_narrow(void)
{
    start(3, TARGETS, 0);
    CU_ASSERT_EQUAL(
        capstan_mkdir_for(session, "/d", 0, CAPSTAN_DIR_NAMES_NARROW, 0), 0);
    CU_ASSERT(!ino_is_wide(ino_of("/d")));
    stop();
    start(3, FANOUT_MAX, 0);
    CU_ASSERT_EQUAL(capstan_mkdir_for(session, "/d", 0, MANY, 0), 0);
    CU_ASSERT(!ino_is_wide(ino_of("/d")));
    stop();
}

static void set_hint(const char *path, const char *text)
{
    CU_ASSERT_EQUAL(capstan_xattr_set(session, ino_of(path),
                                      CAPSTAN_XATTR_DIR_NAMES, text,
                                      strlen(text), 0),
                    0);
}

static void test_the_attribute_is_inherited_and_wins(void)
{
    start(4, TARGETS, 0);
    CU_ASSERT_EQUAL(capstan_mkdir(session, "/a", 0), 0);
    set_hint("/a", "100000\n");
    CU_ASSERT_EQUAL(capstan_mkdir(session, "/a/b", 0), 0);
    CU_ASSERT_EQUAL(capstan_mkdir(session, "/a/b/c", 0), 0);
    CU_ASSERT(ino_is_wide(ino_of("/a/b")) && ino_is_wide(ino_of("/a/b/c")));
    set_hint("/a", "0");
    CU_ASSERT_EQUAL(capstan_mkdir_for(session, "/a/d", 0, MANY, 0), 0);
    CU_ASSERT(!ino_is_wide(ino_of("/a/d")));
    CU_ASSERT_EQUAL(
        capstan_mkdir_for(session, "/a/e", 0, MANY, CAPSTAN_MKDIR_STRICT), 0);
    CU_ASSERT(ino_is_wide(ino_of("/a/e")));
    CU_ASSERT_EQUAL(capstan_mkdir(session, "/old", 0), 0);
    CU_ASSERT_EQUAL(capstan_mkdir(session, "/old/er", 0), 0);
    set_hint("/old", "0");
    CU_ASSERT_EQUAL(capstan_mkdir_for(session, "/old/er/d", 0, MANY, 0), 0);
    CU_ASSERT_EQUAL(capstan_dir_width(session, ino_of("/old/er/d")),
                    FANOUT_MAX);
    CU_ASSERT_EQUAL(capstan_dir_width(session, ino_of("/a/e")), TARGETS);
    set_hint("/a", "-1");
    CU_ASSERT_EQUAL(capstan_mkdir(session, "/a/f", 0), 0);
    CU_ASSERT(!ino_is_wide(ino_of("/a/f")));
    stop();
}

/* One name, on any of the targets, keeps the directory; afterwards all of them
 * take names again. */
static void remove_around(unsigned number)
{
    CU_ASSERT_EQUAL(capstan_mkdir_for(session, "/d", 0, MANY, 0), 0);
    CU_ASSERT_EQUAL(capstan_mkdir(session, "/other", 0), 0);
    for (unsigned i = number; i < number + 6; i++) {
        CU_ASSERT_EQUAL(capstan_rename(session, "/other", name_in("/d", i), 0),
                        0);
        CU_ASSERT_EQUAL(capstan_rmdir(session, "/d"), -ENOTEMPTY);
        CU_ASSERT_EQUAL(capstan_rename(session, name_in("/d", i), "/other", 0),
                        0);
    }
    if (number % 4 == 0)
        CU_ASSERT_EQUAL(capstan_rmdir(session, "/d"), 0);
    CU_ASSERT_EQUAL(capstan_rename(session, "/other", "/d", 0), 0);
    CU_ASSERT_EQUAL(capstan_rmdir(session, "/d"), 0);
}

static void test_removal_holds_while_servers_are_killed(void)
{
    /* A restarted target holds changes back for a second, and a removal needs all. */
    start(unit_seed(), TARGETS, 500);
    for (unsigned i = 0; i < 48 || sim.kills < 30; i += 6)
        remove_around(i);
    stop();
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_all_targets_take_their_part),
        UNIT_TEST(test_listing_goes_on_at_any_cookie),
        UNIT_TEST(test_few_names_or_targets_stay_narrow),
        UNIT_TEST(test_the_attribute_is_inherited_and_wins),
        UNIT_TEST(test_removal_holds_while_servers_are_killed),
    };

    return UNIT_MAIN("sim/wide", tests);
}
