/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan_sync_names() on a simulated cluster that then loses all power. It has
 * more targets than one directory uses, and its clients are ordinary users.
 */
#include "sim/sim_cluster.h"

#include "tests/base/unit.h"

#include <capstan/inode.h>

#include <errno.h>
#include <stdio.h>

#define TARGETS 12
#define NAMES 40
#define SEEDS 4
#define USER 1000

static struct sim_cluster sim;
static struct capstan_unsynced_names record;

static void begin(uint64_t seed)
{
    const struct capstan_change open_to_all = {.valid = CAPSTAN_SET_MODE,
                                               .mode = 0777};

    printf("seed %llu\n", (unsigned long long)seed);
    sim_init(&sim, &(struct sim_config){.seed = seed,
                                        .has_wrong_clocks = true,
                                        .ntargets = TARGETS,
                                        .ncopies = 1 + (unsigned)(seed % 2),
                                        .nclients = 2,
                                        .knows_users = true});
    CU_ASSERT_EQUAL(capstan_setattr(sim.clients[0], "/", 0, &open_to_all), 0);
    for (unsigned i = 0; i < 2; i++)
        sim_client_be(&sim, i, USER, USER);
    sim_run(&sim, 10 * NS_PER_SEC);
    memset(&record, 0, sizeof(record));
    capstan_session_share_names(sim.clients[0], &record);
}

static const char *path_of(const char *dir, unsigned i)
{
    static char path[64];

    snprintf(path, sizeof(path), "%s/%u", dir, i);
    return path;
}

static void fill(const char *dir)
{
    CU_ASSERT_EQUAL(capstan_mkdir(sim.clients[0], dir, 0), 0);
    for (unsigned i = 0; i < NAMES; i++)
        CU_ASSERT_EQUAL(capstan_mkdir(sim.clients[0], path_of(dir, i), 0), 0);
}

static void lose_power(void)
{
    for (unsigned i = 0; i < TARGETS; i++)
        sim_power_loss(&sim, i);
}

static unsigned count(const char *dir)
{
    unsigned found = 0;
    uint64_t ino;

    for (unsigned i = 0; i < NAMES; i++)
        found += capstan_resolve(sim.clients[1], path_of(dir, i), 0, &ino) == 0;
    return found;
}

static void test_names_are_lost_without_a_sync(void)
{
    begin(2);
    fill("/d");
    lose_power();
    CU_ASSERT(count("/d") < NAMES);
    sim_fini(&sim);
}

static void test_any_client_can_sync_a_directory(void)
{
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        uint64_t dir = 0;

        begin(seed);
        fill("/d");
        CU_ASSERT_EQUAL(capstan_resolve(sim.clients[1], "/d", 0, &dir), 0);
        CU_ASSERT_EQUAL(capstan_sync_names(sim.clients[1], dir), 0);
        lose_power();
        CU_ASSERT_EQUAL(count("/d"), NAMES);
        sim_fini(&sim);
    }
}

static void test_the_record_covers_all_directories_once(void)
{
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        uint64_t syncs;

        begin(seed);
        fill("/d");
        fill("/d/0/e");
        CU_ASSERT_EQUAL(capstan_sync_names(sim.clients[0], 0), 0);
        syncs = sim_counter(&sim, COUNTER_syncs);
        CU_ASSERT_EQUAL(capstan_sync_names(sim.clients[0], 0), 0);
        CU_ASSERT_EQUAL(sim_counter(&sim, COUNTER_syncs), syncs);
        lose_power();
        CU_ASSERT_EQUAL(count("/d") + count("/d/0/e"), 2 * NAMES);
        sim_fini(&sim);
    }
}

static void test_a_silent_target_fails_only_syncs_of_recent_changes(void)
{
    struct capstan_session *session;

    begin(2);
    session = sim.clients[0];
    CU_ASSERT_EQUAL(capstan_mkdir(session, "/d", 0), 0);
    sim_freeze(&sim, capstan_name_target(session, CAPSTAN_ROOT, "d") - 1u,
               3600 * NS_PER_SEC);
    CU_ASSERT_EQUAL(capstan_sync_names(session, 0), -ETIMEDOUT);
    sim_run(&sim, 10 * NS_PER_SEC);
    CU_ASSERT_EQUAL(capstan_sync_names(session, 0), 0);
    sim_fini(&sim);
}

int main(int argc, char **argv)
{
    const struct unit_test tests[] = {
        UNIT_TEST(test_names_are_lost_without_a_sync),
        UNIT_TEST(test_any_client_can_sync_a_directory),
        UNIT_TEST(test_the_record_covers_all_directories_once),
        UNIT_TEST(test_a_silent_target_fails_only_syncs_of_recent_changes),
    };

    return UNIT_MAIN("syncs of names", tests);
}
