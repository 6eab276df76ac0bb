/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Copies under an administrator: directories put back from backups, `promote`,
 * an etcd that comes back empty or older, and links that stay cut. Planted
 * faults (planted.h) show that the tests can fail.
 */
#include "sim/copies_fixture.h"

#include "capstan/copies.h"
#include "capstan/namespace.h"
#include "server/copies/copies.h"
#include "server/server.h"

#include <stdio.h>
#include <string.h>

/*
 * Restores.
 */

/* At once after the last write, and within one term: only the other copy knows.
 * @return was anything lost? */
static bool restore_running(unsigned copy, bool reboots,
                            enum copies_fault fault)
{
    bool is_lost;

    init(2, 2);
    copies_fault = fault;
    snapshot_take(&snapshot, copy_of(copy));
    write_files('b');
    snapshot_restore(&snapshot, copy_of(copy), reboots);
    is_lost = count_wrong('b') > 0 || !are_same();
    fini();
    return is_lost;
}

static void test_a_restored_copy_is_filled(void)
{
    for (unsigned copy = 0; copy < 2; copy++) {
        CU_ASSERT_FALSE(restore_running(copy, false, COPIES_SOUND));
        CU_ASSERT_FALSE(restore_running(copy, true, COPIES_SOUND));
        CU_ASSERT_TRUE(restore_running(copy, false, COPIES_NO_MARKS));
    }
}

/* The other server starts a minute later: etcd is the witness. */
static void test_a_restored_copy_does_not_serve_alone(void)
{
    for (unsigned copy = 0; copy < 2; copy++) {
        unsigned other;

        init(2, 2);
        other = copy_of(1 - copy)->machine;
        snapshot_take(&snapshot, copy_of(copy));
        write_files('b');
        for (unsigned i = 0; i < sim.nservers; i++)
            srv_target_drain(sim.servers[i].target);
        sim_run(&sim, 100 * NS_PER_MS);
        sim_kill(&sim, other);
        sim_freeze(&sim, other, 60 * NS_PER_SEC);
        sim_kill(&sim, copy_of(copy)->machine);
        snapshot_restore(&snapshot, copy_of(copy), false);
        sim_run(&sim, 59 * NS_PER_SEC);
        CU_ASSERT_PTR_NULL(copy_of(copy)->target->copies);
        CU_ASSERT_EQUAL(count_wrong('b'), 0);
        CU_ASSERT(are_same());
        fini();
    }
}

static void test_after_a_blackout_the_furthest_copy_goes_on(void)
{
    init(2, 2);
    snapshot_take(&snapshot, copy_of(0));
    write_files('b');
    record_keep(&copy_of(1)->target->record); /* as the kernel's write-back */
    sim_power_loss(&sim, 0);
    sim_power_loss(&sim, 1);
    snapshot_restore(&snapshot, copy_of(0), true);
    CU_ASSERT_EQUAL(count_wrong('b'), 0);
    CU_ASSERT(are_same());
    fini();
}

/* Nobody can tell at first, and it serves, through two restarts. */
static void test_a_stale_primary_never_fills_the_newer_copy(void)
{
    init(2, 2);
    snapshot_take(&snapshot, copy_of(0));
    write_files('b');
    sim_kill(&sim, 1);
    sim_freeze(&sim, 1, 30 * NS_PER_SEC);
    snapshot_restore(&snapshot, copy_of(0), false);
    sim_run(&sim, 10 * NS_PER_SEC);
    CU_ASSERT_PTR_NOT_NULL(copy_of(0)->target->copies);
    sim_kill(&sim, 0);
    sim_run(&sim, 30 * NS_PER_SEC);
    CU_ASSERT(operator_is_to_promote(&sim, 1));
    CU_ASSERT_EQUAL(operator_promote(&sim, 1), 1);
    CU_ASSERT_EQUAL(count_wrong('b'), 0);
    CU_ASSERT(are_same());
    fini();
}

/* A host with etcd's only member is put back as a whole. */
static void test_a_copy_restored_with_etcd_is_filled(void)
{
    char view[VIEW_TEXT_MAX];

    for (unsigned reboots = 0; reboots < 2; reboots++) {
        init(2, 2);
        snapshot_take(&snapshot, copy_of(0));
        snprintf(view, sizeof(view), "%s",
                 registry_world_look(sim.registry, "targets/1"));
        sim_kill(&sim, 0);
        await_copies();
        write_files('b');
        snapshot_restore(&snapshot, copy_of(0), reboots);
        registry_world_put(sim.registry, "targets/1", view);
        CU_ASSERT_EQUAL(count_wrong('b'), 0);
        CU_ASSERT(are_same());
        fini();
    }
}

/*
 * Promote.
 */

/* Each of the two others is once the one that was away. */
static void test_promote_takes_the_furthest_copy(void)
{
    for (unsigned round = 0; round < 4; round++) {
        unsigned away = 1 + round % 2;

        init(3, 3);
        sim_freeze(&sim, copy_of(away)->machine, 20 * NS_PER_SEC);
        write_files('b');
        sim_kill(&sim, copy_of(away)->machine);
        if (round < 2)
            sim_power_loss(&sim, copy_of(3 - away)->machine);
        else
            sim_empty_registry(&sim);
        sim_kill(&sim, 0);
        sim_freeze(&sim, 0, LONG_NS);
        sim_run(&sim, 30 * NS_PER_SEC);
        CU_ASSERT(operator_is_to_promote(&sim, 1));
        CU_ASSERT_EQUAL(operator_promote(&sim, 1), (int)(3 - away));
        for (uint16_t target = 2; target <= 3; target++)
            if (operator_is_to_promote(&sim, target))
                CU_ASSERT(operator_promote(&sim, target) >= 0);
        CU_ASSERT_EQUAL(count_wrong('b'), 0);
        fini();
    }
}

/* The lost copy has made files in a term of its own, whose objects stay on the
 * other target. */
static void test_a_promoted_copy_issues_no_number_again(void)
{
    struct capstan_stat stat;
    uint64_t last = 0;
    char path[16];

    init(3, 2);
    sim_freeze(&sim, 1, 40 * NS_PER_SEC);
    sim_run(&sim, 10 * NS_PER_SEC);
    sim_kill(&sim, 0);
    for (unsigned i = 0; i < 24; i++) {
        snprintf(path, sizeof(path), "/n%u", i);
        if (i == 12) {
            sim_freeze(&sim, 0, LONG_NS);
            sim_run(&sim, 60 * NS_PER_SEC);
            CU_ASSERT_EQUAL(operator_promote(&sim, 1), 1);
        }
        CU_ASSERT_EQUAL(
            capstan_mknod(sim.clients[0], path, CAPSTAN_FILE, 0600, 0), 0);
        CU_ASSERT_EQUAL_FATAL(capstan_stat(sim.clients[0], path, &stat), 0);
        if (ino_target(stat.ino) != 1)
            continue;
        CU_ASSERT(stat.ino > last);
        last = stat.ino;
    }
    fini();
}

static void test_the_age_of_the_last_contact_outlasts_restarts(void)
{
    char why[CAPSTAN_ERROR_TEXT_MAX];
    struct capstan_copy copy;
    uint64_t left_ns;

    init(2, 2);
    left_ns = sim.clock.now_ns;
    sim_kill(&sim, 1);
    sim_freeze(&sim, 1, 100 * NS_PER_SEC);
    sim_run(&sim, 99 * NS_PER_SEC);
    sim_freeze(&sim, 0, LONG_NS);
    sim_run(&sim, 10 * NS_PER_SEC);
    CU_ASSERT_EQUAL(capstan_copy_furthest(sim.clients[0], 1, &copy, why), 0);
    CU_ASSERT(copy.heard_ns >= 109 * NS_PER_SEC);
    CU_ASSERT(copy.heard_ns <= sim.clock.now_ns - left_ns + COPY_BEACON_NS);
    CU_ASSERT_STRING_EQUAL(
        why, "etcd does not list it as in sync; server s1 does not answer");
    fini();
}

/*
 * etcd.
 */

static void test_an_empty_etcd_deposes_nobody(void)
{
    struct view before, after;

    init(2, 2);
    before = sim_view(&sim, 1);
    sim_empty_registry(&sim);
    write_files('b');
    sim_run(&sim, 4 * NS_PER_SEC);
    after = sim_view(&sim, 1);
    CU_ASSERT(view_is_same(&before, &after));
    sim_freeze(&sim, 0, LONG_NS);
    CU_ASSERT_EQUAL(count_wrong('b'), 0);
    fini();
}

/* It has stood still while the other one took over, and wakes to an empty etcd
 * that the other does not reach. */
static void test_a_replaced_primary_does_not_fill_an_empty_etcd(void)
{
    init(2, 2);
    sim_freeze(&sim, 0, 20 * NS_PER_SEC);
    write_files('b');
    sim_empty_registry(&sim);
    sim.is_parted[1] = true;
    sim_part(&sim, 40 * NS_PER_SEC);
    sim_run(&sim, 39 * NS_PER_SEC);
    CU_ASSERT_EQUAL(sim_view(&sim, 1).term, 0);
    CU_ASSERT_EQUAL(count_wrong('b'), 0);
    CU_ASSERT(are_same());
    fini();
}

/*
 * Links.
 */

static void test_clients_leave_a_primary_that_reaches_only_them(void)
{
    uint64_t began;

    init(3, 2);
    for (unsigned i = 1; i < 3; i++)
        sim.is_cut[0][i] = sim.is_cut[i][0] = true;
    sim.is_cut[0][SIM_REGISTRY] = true;
    sim_part(&sim, LONG_NS);
    began = sim.clock.now_ns;
    write_files('b');
    CU_ASSERT(sim.clock.now_ns - began < 7 * NS_PER_SEC);
    CU_ASSERT_EQUAL(count_wrong('b'), 0);
    fini();
}

/* @return the code of the first rename that fails, or 0; how long the last took. */
static int rename_until_failure(const char *first, char letter,
                                uint64_t *took_ns_out)
{
    char from[16], to[16];
    int rc = 0;

    snprintf(from, sizeof(from), "%s", first);
    for (unsigned i = 0; i < 24 && rc == 0; i++) {
        uint64_t began = sim.clock.now_ns;

        snprintf(to, sizeof(to), "/%c%u", letter, i);
        rc = capstan_rename(sim.clients[0], from, to, 0);
        *took_ns_out = sim.clock.now_ns - began;
        memcpy(from, to, sizeof(to));
    }
    return rc;
}

/* With two copies the target that is called may have none on the third server:
 * then the caller moves. */
static void test_renames_go_on_where_two_servers_are_cut(void)
{
    uint64_t took_ns;

    for (unsigned round = 0; round < (UNIT_IS_ASAN ? 4 : 4 * FILES); round++) {
        char first[16];

        init(3, 2 + round % 2);
        sim.is_cut[0][1] = true;
        sim.is_cut[1][0] = round / 2 % 2;
        sim_part(&sim, LONG_NS);
        snprintf(first, sizeof(first), "/f%u", round / 4);
        CU_ASSERT_EQUAL(rename_until_failure(first, 'g', &took_ns), 0);
        CU_ASSERT(sim_view(&sim, 1).term + sim_view(&sim, 2).term > 2);
        fini();
    }
}

static void test_renames_fail_early_without_a_third_server(void)
{
    uint64_t took_ns;

    init(2, 1);
    sim.is_cut[0][1] = sim.is_cut[1][0] = true;
    sim_part(&sim, 60 * NS_PER_SEC);
    CU_ASSERT_EQUAL(rename_until_failure("/f0", 'g', &took_ns), -EHOSTUNREACH);
    CU_ASSERT(took_ns < 20 * NS_PER_SEC);
    CU_ASSERT_PTR_NOT_NULL(strstr(capstan_session_error(sim.clients[0]),
                                  "does not reach server s"));
    sim_run(&sim, 60 * NS_PER_SEC);
    CU_ASSERT_EQUAL(rename_until_failure("/f1", 'h', &took_ns), 0);
    fini();
}

static uint64_t count_calls(const struct sim_server *server)
{
    uint64_t sent, resent;

    rpc_call_counts(server->target->rpc, &sent, &resent);
    return sent;
}

/* The first server that calls the other one leads a rename. */
static void freeze_the_other(void *ctx, struct sim_server *server)
{
    const uint64_t *before = ctx;

    if (count_calls(server) == before[server->machine])
        return;
    sim.watch = NULL;
    sim_freeze(&sim, 1 - server->machine, 25 * NS_PER_SEC);
}

static void test_renames_wait_for_a_server_that_is_down(void)
{
    uint64_t took_ns, before[2];

    init(2, 1);
    for (unsigned i = 0; i < 2; i++)
        before[i] = count_calls(&sim.servers[i]);
    sim.watch = freeze_the_other;
    sim.watch_ctx = before;
    CU_ASSERT_EQUAL(rename_until_failure("/f0", 'g', &took_ns), 0);
    CU_ASSERT(sim_counter(&sim, COUNTER_busy) > 20);
    fini();
}

/* Without copies nothing helps, but the counters tell. */
static void test_a_target_names_the_one_that_it_does_not_reach(void)
{
    const struct sim_config config = {.seed = 1,
                                      .has_wrong_clocks = true,
                                      .ntargets = 2,
                                      .nclients = 1,
                                      .stripe_size = BLOCK,
                                      .timeout_ms = 10000};
    char path[16];
    int rc = 0;

    sim_init(&sim, &config);
    write_files('a');
    sim.is_cut[0][1] = sim.is_cut[1][0] = true;
    sim_part(&sim, 60 * NS_PER_SEC);
    for (unsigned i = 0; i < FILES && rc == 0; i++) {
        snprintf(path, sizeof(path), "/f%u", i);
        rc = capstan_rename(sim.clients[0], path, "/g", 0);
    }
    CU_ASSERT_NOT_EQUAL(rc, 0);
    CU_ASSERT_NOT_EQUAL(sim_counter(&sim, COUNTER_unreached_target), 0);
    sim_run(&sim, 60 * NS_PER_SEC);
    CU_ASSERT_EQUAL(sim_counter(&sim, COUNTER_unreached_target), 0);
    fini();
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_a_restored_copy_is_filled),
        UNIT_TEST(test_a_restored_copy_does_not_serve_alone),
        UNIT_TEST(test_after_a_blackout_the_furthest_copy_goes_on),
        UNIT_TEST(test_a_stale_primary_never_fills_the_newer_copy),
        UNIT_TEST(test_a_copy_restored_with_etcd_is_filled),
        UNIT_TEST(test_promote_takes_the_furthest_copy),
        UNIT_TEST(test_a_promoted_copy_issues_no_number_again),
        UNIT_TEST(test_the_age_of_the_last_contact_outlasts_restarts),
        UNIT_TEST(test_an_empty_etcd_deposes_nobody),
        UNIT_TEST(test_a_replaced_primary_does_not_fill_an_empty_etcd),
        UNIT_TEST(test_clients_leave_a_primary_that_reaches_only_them),
        UNIT_TEST(test_renames_go_on_where_two_servers_are_cut),
        UNIT_TEST(test_renames_fail_early_without_a_third_server),
        UNIT_TEST(test_renames_wait_for_a_server_that_is_down),
        UNIT_TEST(test_a_target_names_the_one_that_it_does_not_reach),
    };

    return UNIT_MAIN("sim/restore", tests);
}
