/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * All clients have one view of names and bytes: leases on the entries of
 * directories and symbolic links, what they cost, and reads of a file that
 * grows. Times are the simulation's.
 */
#include "client/paths/dirs.h"
#include "server/names/entry_leases.h"
#include "server/server.h"
#include "sim/sim_cluster.h"
#include "tests/base/unit.h"

#include "capstan/file.h"
#include "capstan/inode.h"
#include "capstan/mount.h"
#include "capstan/namespace.h"

#define STRIPE 4096u
#define PROMPT_NS (50 * NS_PER_MS)
#define NAMES 8u /* enough that old and new name have other targets too */

#define OK(call) CU_ASSERT_EQUAL_FATAL(call, 0)

static struct sim_cluster sim;
static struct capstan_session *one, *two, *three;

static void start(void)
{
    struct sim_config config = {.seed = 1,
                                .has_wrong_clocks = true,
                                .ntargets = 3,
                                .nclients = 3,
                                .stripe_size = STRIPE,
                                .delay_ns = 100000,
                                .timeout_ms = 60000};

    sim_init(&sim, &config);
    one = sim.clients[0];
    two = sim.clients[1];
    three = sim.clients[2];
    sim_run(&sim, 5 * NS_PER_SEC);
}

static struct capstan_file *open_file(struct capstan_session *session,
                                      const char *path)
{
    unsigned flags =
        CAPSTAN_OPEN_READ | CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_CREATE;
    struct capstan_file *file = NULL;

    OK(capstan_file_open(session, path, flags, NULL, &file));
    return file;
}

static void touch(struct capstan_session *session, const char *path)
{
    struct capstan_file *file = open_file(session, path);

    OK(capstan_file_close(&file));
}

static bool exists(struct capstan_session *session, const char *path)
{
    struct capstan_stat stat;

    return capstan_stat(session, path, &stat) == 0;
}

/* Use a path twice, so that the session has long leases on its directories. */
static void lease(struct capstan_session *session, const char *path)
{
    exists(session, path);
    sim_run(&sim, 2 * CLI_FIRST_LEASE_MS * NS_PER_MS);
    exists(session, path);
}

static uint64_t time_rename(struct capstan_session *session, const char *from,
                            const char *to)
{
    uint64_t start_ns = sim.clock.now_ns;

    OK(capstan_rename(session, from, to, 0));
    return sim.clock.now_ns - start_ns;
}

static void test_a_renamed_directory_takes_no_new_files(void)
{
    char step[32], data[48];

    start();
    for (unsigned i = 0; i < NAMES; i++) {
        snprintf(step, sizeof(step), "/step%u", i);
        snprintf(data, sizeof(data), "%s/data", step);
        OK(capstan_mkdir(one, "/new", 0));
        lease(two, "/new/data");
        touch(two, "/new/data");
        CU_ASSERT(time_rename(one, "/new", step) < 1200 * NS_PER_MS);
        CU_ASSERT(!exists(two, "/new/data"));
        CU_ASSERT(exists(three, data));
    }
    sim_fini(&sim);
}

static void test_a_link_leads_to_its_new_directory(void)
{
    start();
    OK(capstan_mkdir(one, "/v1", 0));
    OK(capstan_mkdir(one, "/v2", 0));
    touch(one, "/v1/old");
    OK(capstan_symlink(one, "v1", "/current"));
    lease(two, "/current/old");
    OK(capstan_symlink(one, "v2", "/next"));
    OK(capstan_rename(one, "/next", "/current", 0));
    CU_ASSERT(!exists(two, "/current/old"));
    sim_run(&sim, NS_PER_SEC);
    lease(two, "/current/old");
    OK(capstan_unlink(one, "/current"));
    OK(capstan_symlink(one, "v1", "/current"));
    touch(two, "/current/new");
    CU_ASSERT(exists(one, "/v1/new"));
    sim_fini(&sim);
}

static void test_only_leases_of_others_delay_a_rename(void)
{
    char from[32] = "/d0", to[32], below[48];

    start();
    OK(capstan_mkdir(one, from, 0));
    for (unsigned i = 1; i <= NAMES; i++) {
        snprintf(below, sizeof(below), "%s/file", from);
        snprintf(to, sizeof(to), "/d%u", i);
        lease(one, below);
        CU_ASSERT(exists(two, from)); /* the last name takes no lease */
        CU_ASSERT(time_rename(one, from, to) < PROMPT_NS);
        memcpy(from, to, sizeof(from));
    }
    OK(capstan_mkdir(one, "/once", 0));
    touch(two, "/once/file");
    CU_ASSERT(time_rename(one, "/once/file", "/once/other") < PROMPT_NS);
    CU_ASSERT(time_rename(one, "/once", "/moved") < 200 * NS_PER_MS);
    sim_fini(&sim);
}

static void test_a_restarted_target_waits_out_its_leases(void)
{
    start();
    OK(capstan_mkdir(one, "/new", 0));
    touch(one, "/new/old");
    lease(two, "/new/old");
    for (unsigned i = 0; i < sim.nservers; i++) {
        sim_kill(&sim, i);
        sim.servers[i].restart_ns = sim.clock.now_ns;
    }
    OK(capstan_rename(one, "/new", "/done", 0));
    CU_ASSERT(sim.clock.now_ns >=
              sim.servers[0].target->started_ns + NS_PER_SEC);
    CU_ASSERT(!exists(two, "/new/old"));
    sim_fini(&sim);
}

static void test_dots_lead_to_the_new_parent(void)
{
    uint64_t deep;

    start();
    OK(capstan_mkdir(one, "/a", 0));
    OK(capstan_mkdir(one, "/a/b", 0));
    OK(capstan_mkdir(one, "/a/b/c", 0));
    OK(capstan_mkdir(one, "/other", 0));
    OK(capstan_resolve(one, "/a/b/c", 0, &deep));
    two->directory = deep;
    touch(two, "../../first");
    OK(capstan_rename(one, "/a/b", "/other/b", 0));
    touch(two, "../../second");
    CU_ASSERT(exists(one, "/a/first"));
    CU_ASSERT(exists(one, "/other/second"));
    sim_fini(&sim);
}

static void test_sessions_of_a_mount_share_their_leases(void)
{
    struct capstan_stat stat;

    start();
    capstan_session_lease_entries(two, 77, 1000);
    capstan_session_lease_entries(three, 77, 1000);
    OK(capstan_mkdir(one, "/a", 0));
    OK(capstan_lookup_at(two, CAPSTAN_ROOT, "a", 0, &stat));
    CU_ASSERT(capstan_entry_lease_ns(two) > 900 * NS_PER_MS);
    CU_ASSERT(time_rename(three, "/a", "/b") < PROMPT_NS);
    /* The kernel has moved its entry to the new name. */
    CU_ASSERT(time_rename(one, "/b", "/c") > 900 * NS_PER_MS);
    sim_fini(&sim);
}

static void test_a_full_table_forgets_no_lease(void)
{
    const struct name name = {INO_ROOT, "d", 1};
    struct entry_leases *leases;
    struct clock_virtual clock;
    unsigned waiting = 0, own = 0;

    clock_virtual_init(&clock);
    leases = entry_leases_create(&clock.clock, true);
    CU_ASSERT_PTR_NOT_NULL_FATAL(leases);
    clock_virtual_set(&clock, 10 * NS_PER_SEC);
    for (uint64_t ino = 1; ino <= 100000; ino++)
        entry_leases_grant(leases, &(struct entry_binding){&name, ino, 1}, 100);
    for (uint64_t ino = 1; ino <= 1000; ino++) {
        struct entry_binding by_other = {&name, ino * 100, 2};
        struct entry_binding by_holder = {&name, ino * 100 - 1, 1};

        waiting += entry_leases_recall(leases, &by_other) != 0;
        CU_ASSERT(!entry_leases_grant(leases, &by_other, 100));
        own += entry_leases_recall(leases, &by_holder) == 0;
    }
    CU_ASSERT_EQUAL(waiting, 1000);
    CU_ASSERT_EQUAL(own, 1000);
    clock_virtual_set(&clock, 10 * NS_PER_SEC + 100 * NS_PER_MS);
    OK(entry_leases_recall(leases, &(struct entry_binding){&name, 100, 2}));
    entry_leases_destroy(&leases);
}

/* The file grows after the servers have answered the read, and before the reader
 * asks for its size. */
static void test_a_follower_reads_no_zeros(void)
{
    char line[1500], got[3 * STRIPE] = {0};
    struct capstan_file *writer, *reader;
    uint64_t at = 0, done;

    start();
    memset(line, 'x', sizeof(line));
    writer = open_file(one, "/log");
    reader = open_file(two, "/log");
    for (unsigned i = 0; i < 30; i++) {
        struct capstan_run run = {
            .offset = at, .length = sizeof(got), .count = 1, .memory = got};
        struct capstan_request *request;

        OK(capstan_file_readv_start(reader, &run, 1, &request));
        OK(capstan_file_append(writer, line, sizeof(line), NULL));
        OK(capstan_request_wait(&request, &done));
        CU_ASSERT_PTR_NULL(memchr(got, 0, done));
        at += done;
    }
    CU_ASSERT(at >= 29 * sizeof(line));
    OK(capstan_file_close(&writer));
    OK(capstan_file_close(&reader));
    sim_fini(&sim);
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_a_renamed_directory_takes_no_new_files),
        UNIT_TEST(test_a_link_leads_to_its_new_directory),
        UNIT_TEST(test_only_leases_of_others_delay_a_rename),
        UNIT_TEST(test_a_restarted_target_waits_out_its_leases),
        UNIT_TEST(test_dots_lead_to_the_new_parent),
        UNIT_TEST(test_sessions_of_a_mount_share_their_leases),
        UNIT_TEST(test_a_full_table_forgets_no_lease),
        UNIT_TEST(test_a_follower_reads_no_zeros),
    };

    return UNIT_MAIN("one view of names and bytes", tests);
}
