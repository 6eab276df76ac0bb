/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What POSIX says of open files, and what each call costs in requests, on a
 * simulated cluster of four targets.
 */
#include "server/server.h"
#include "sim/posix_kit.h"
#include "tests/base/unit.h"

#include <capstan/mount.h>

#include <string.h>

/*
 * Open files.
 */

static void test_a_file_outlives_its_name_while_it_is_open(void)
{
    struct capstan_file *file, *other;
    struct capstan_stat stat;
    char bytes[8] = "";
    size_t done;
    uint64_t ino;

    start();
    file = make("/f", 0644);
    ino = capstan_file_ino(file);
    CU_ASSERT_EQUAL(capstan_file_write(file, 0, "hold", 4, &done), 0);
    CU_ASSERT_EQUAL(capstan_unlink(s(0), "/f"), 0);
    sim_run(&sim, 60 * NS_PER_SEC);
    CU_ASSERT_EQUAL(capstan_file_read(file, 0, bytes, 8, &done), 0);
    CU_ASSERT_EQUAL(done, 4);
    CU_ASSERT_EQUAL(capstan_file_write(file, 4, "er", 2, &done), 0);
    CU_ASSERT_EQUAL(capstan_inode_stat(s(0), ino, &stat), 0);
    CU_ASSERT_EQUAL(stat.nlink, 0);
    CU_ASSERT_EQUAL(stat.size, 6);
    sim_kill(&sim, ino_target(ino) - 1u);
    sim_run(&sim, 20 * NS_PER_SEC);
    CU_ASSERT_EQUAL(capstan_file_read(file, 0, bytes, 8, &done), 0);
    CU_ASSERT_EQUAL(done, 6);
    other = make("/g", 0644); /* renamed over what is open */
    CU_ASSERT_EQUAL(capstan_file_write(other, 0, "old", 3, &done), 0);
    make_closed("/h", 0644);
    CU_ASSERT_EQUAL(capstan_rename(s(0), "/h", "/g", 0), 0);
    sim_run(&sim, 60 * NS_PER_SEC);
    CU_ASSERT_EQUAL(capstan_file_read(other, 0, bytes, 8, &done), 0);
    CU_ASSERT_EQUAL(done, 3);
    CU_ASSERT_EQUAL(capstan_file_close(&other), 0);
    ino = capstan_file_ino(file);
    CU_ASSERT_EQUAL(capstan_file_close(&file), 0);
    sim_run(&sim, 3700 * NS_PER_SEC); /* the restarted server's grace */
    CU_ASSERT_EQUAL(capstan_inode_stat(s(0), ino, &stat), -ESTALE);
    stop();
}

/* Its space with it, also in the first hour of a server; what was held before a
 * restart stays for a lease. */
static void test_a_removed_file_goes_with_its_last_close(void)
{
    struct capstan_file *file, *other;

    start();
    for (unsigned i = 0; i < 2; i++) {
        file = make("/f", 0644);
        CU_ASSERT_EQUAL(capstan_unlink(s(0), "/f"), 0);
        sim_run(&sim, 10 * NS_PER_SEC);
        CU_ASSERT_EQUAL(sim_counter(&sim, COUNTER_orphans), 1);
        CU_ASSERT_EQUAL(capstan_file_close(&file), 0);
        sim_run(&sim, 10 * NS_PER_SEC);
        CU_ASSERT_EQUAL(sim_counter(&sim, COUNTER_orphans), 0);
        for (unsigned k = 0; k < 4; k++) /* the same again after a restart */
            sim_kill(&sim, k);
        sim_run(&sim, 20 * NS_PER_SEC);
    }
    other = make("/g", 0644);
    CU_ASSERT_EQUAL(capstan_unlink(s(0), "/g"), 0);
    for (unsigned k = 0; k < 4; k++)
        sim_kill(&sim, k);
    sim_run(&sim, 3000 * NS_PER_SEC);
    CU_ASSERT_EQUAL(sim_counter(&sim, COUNTER_orphans), 1);
    sim_run(&sim, 700 * NS_PER_SEC);
    CU_ASSERT_EQUAL(sim_counter(&sim, COUNTER_orphans), 0);
    CU_ASSERT_EQUAL(capstan_file_close(&other), 0);
    stop();
}

enum { VERSION_BYTES = 20000 }; /* over all targets */

/* Client 0 saves a version of /state. The names lead to various targets. */
static void save(unsigned version)
{
    static char bytes[VERSION_BYTES];
    struct capstan_file *file;
    char path[16];
    size_t done;

    snprintf(path, sizeof(path), "/tmp%u", version);
    file = make(path, 0644);
    memset(bytes, (int)version, sizeof(bytes));
    CU_ASSERT_EQUAL(capstan_file_write(file, 0, bytes, sizeof(bytes), &done), 0);
    CU_ASSERT_EQUAL(capstan_file_close(&file), 0);
    CU_ASSERT_EQUAL(capstan_rename(s(0), path, "/state", 0), 0);
}

static bool is_version(struct capstan_file *file, unsigned version)
{
    static char bytes[VERSION_BYTES + 1];
    size_t done = 0, same = 0;

    if (capstan_file_read(file, 0, bytes, sizeof(bytes), &done) != 0)
        return false;
    while (same < done && bytes[same] == (char)version)
        same++;
    return same == VERSION_BYTES;
}

static void test_a_replaced_file_stays_ten_seconds_for_other_clients(void)
{
    struct capstan_file *file;
    struct capstan_stat stat;

    start();
    save(1);
    for (unsigned version = 1; version < 13; version++) {
        CU_ASSERT_EQUAL_FATAL(
            capstan_file_open(s(1), "/state", CAPSTAN_OPEN_READ, NULL, &file),
            0);
        save(version + 1);
        for (unsigned k = 0; k < 4 && version % 4 == 0; k++)
            sim_kill(&sim, k);
        sim_run(&sim, 9 * NS_PER_SEC);
        CU_ASSERT(is_version(file, version));
        CU_ASSERT_EQUAL(capstan_inode_stat(s(1), capstan_file_ino(file), &stat),
                        0);
        CU_ASSERT_EQUAL(stat.nlink, 0);
        CU_ASSERT_EQUAL(sim_counter(&sim, COUNTER_orphans), 1);
        sim_run(&sim, (version % 4 == 0 ? 15 : 2) * NS_PER_SEC);
        CU_ASSERT_EQUAL(sim_counter(&sim, COUNTER_orphans), 0);
        CU_ASSERT_EQUAL(capstan_inode_stat(s(1), capstan_file_ino(file), &stat),
                        -ESTALE);
        CU_ASSERT_EQUAL(capstan_file_close(&file), 0);
    }
    stop();
}

/* The audit at the end finds objects that were left behind. */
static void test_a_replaced_file_that_grows_is_freed_everywhere(void)
{
    static char bytes[VERSION_BYTES];
    struct capstan_file *file;
    size_t done;

    start();
    make_closed("/state", 0644);
    CU_ASSERT_EQUAL_FATAL(
        capstan_file_open(s(1), "/state", CAPSTAN_OPEN_WRITE, NULL, &file), 0);
    save(1);
    CU_ASSERT_EQUAL(capstan_file_write(file, 0, bytes, sizeof(bytes), &done), 0);
    CU_ASSERT_EQUAL(capstan_file_close(&file), 0);
    sim_run(&sim, 11 * NS_PER_SEC);
    CU_ASSERT_EQUAL(sim_counter(&sim, COUNTER_orphans), 0);
    stop();
}

static void tell(typeof(capstan_keep_open_start) *start_call, unsigned client,
                 const uint64_t *inos, size_t count)
{
    struct capstan_lease_call *call;
    int rc;

    CU_ASSERT_EQUAL_FATAL(start_call(s(client), inos, count, &call), 0);
    while ((rc = capstan_lease_call_test(&call, NULL)) == -EINPROGRESS)
        capstan_session_wait(s(client), 1000);
    CU_ASSERT_EQUAL(rc, 0);
}

static void test_open_files_past_the_limit_displace_no_others(void)
{
    enum { LIMIT = 3, N = 10 * LIMIT };
    unsigned kept[SIM_TARGETS_MAX] = {0};
    struct capstan_stat stat;
    uint64_t inos[N];

    start();
    for (unsigned i = 0; i < sim.nservers; i++)
        sim.servers[i].target->config.limits.removed_max = LIMIT;
    for (unsigned i = 0; i < N; i++) {
        char path[16];

        snprintf(path, sizeof(path), "/f%u", i);
        make_closed(path, 0644);
        inos[i] = ino_of(path);
        make_closed("/new", 0644);
        CU_ASSERT_EQUAL(capstan_rename(s(0), "/new", path, 0), 0);
        tell(capstan_keep_open_start, 1, inos, i + 1);
    }
    sim_run(&sim, 12 * NS_PER_SEC);
    for (unsigned i = 0; i < N; i++)
        CU_ASSERT_EQUAL(capstan_inode_stat(s(1), inos[i], &stat),
                        kept[ino_target(inos[i])]++ < LIMIT ? 0 : -ESTALE);
    sim_run(&sim, 12 * NS_PER_SEC);
    CU_ASSERT_EQUAL(sim_counter(&sim, COUNTER_orphans), 0);
    stop();
}

/* Let time pass for a program that only renews its leases. */
static void compute(struct capstan_session *session, unsigned seconds)
{
    uint64_t end_ns = clock_now(session->clock) + seconds * NS_PER_SEC;

    while (clock_now(session->clock) < end_ns) {
        uint32_t pause_us = capstan_session_renew(session);

        sim_run(&sim, pause_us > 0 ? pause_us * NS_PER_US : NS_PER_SEC);
    }
}

static void test_a_session_keeps_its_files_until_it_closes_or_dies(void)
{
    struct capstan_file *closed, *left;
    struct capstan_stat stat;
    uint64_t ino;

    start();
    capstan_session_keep_files(s(1));
    make_closed("/a", 0644);
    make_closed("/b", 0644);
    ino = ino_of("/a");
    CU_ASSERT_EQUAL_FATAL(
        capstan_file_open(s(1), "/a", CAPSTAN_OPEN_READ, NULL, &closed), 0);
    CU_ASSERT_EQUAL_FATAL(
        capstan_file_open(s(1), "/b", CAPSTAN_OPEN_READ, NULL, &left), 0);
    CU_ASSERT_EQUAL(capstan_unlink(s(0), "/a"), 0);
    compute(s(1), 60);
    CU_ASSERT_EQUAL(capstan_unlink(s(0), "/b"), 0);
    compute(s(1), 5);
    for (unsigned i = 0; i < sim.nservers; i++) {
        sim_kill(&sim, i);
        sim.servers[i].restart_ns = clock_now(s(0)->clock) + 30 * NS_PER_SEC;
    }
    compute(s(1), 90);
    CU_ASSERT_EQUAL(capstan_inode_stat(s(0), ino, &stat), 0);
    CU_ASSERT_EQUAL(capstan_file_close(&closed), 0);
    compute(s(1), 21);
    CU_ASSERT_EQUAL(capstan_inode_stat(s(0), ino, &stat), -ESTALE);
    CU_ASSERT_EQUAL(capstan_inode_stat(s(0), capstan_file_ino(left), &stat), 0);
    sim_run(&sim, 21 * NS_PER_SEC);
    CU_ASSERT_EQUAL(sim_counter(&sim, COUNTER_orphans), 0);
    CU_ASSERT_EQUAL(capstan_file_close(&left), 0);
    CU_ASSERT_EQUAL(capstan_session_renew(s(1)), 0);
    stop();
}

static void restart_all(void)
{
    for (unsigned i = 0; i < sim.nservers; i++)
        sim_kill(&sim, i);
}

static bool exists(uint64_t ino)
{
    struct capstan_stat stat;

    return capstan_inode_stat(s(1), ino, &stat) == 0;
}

static void test_only_its_sole_reporter_shortens_a_lease(void)
{
    enum { SOLE, SHARED, OTHERS, N };
    uint64_t inos[N];

    start();
    for (unsigned i = 0; i < N; i++) {
        make_closed("/f", 0644);
        inos[i] = ino_of("/f");
        make_closed("/new", 0644);
        CU_ASSERT_EQUAL(capstan_rename(s(0), "/new", "/f", 0), 0);
        CU_ASSERT_EQUAL(capstan_unlink(s(0), "/f"), 0);
    }
    tell(capstan_keep_open_start, 0, &inos[SHARED], 2);
    tell(capstan_keep_open_start, 1, &inos[SOLE], 2);
    tell(capstan_keep_closed_start, 1, inos, N);
    sim_run(&sim, 9 * NS_PER_SEC);
    CU_ASSERT(exists(inos[SOLE])); /* for a mount that has yet to report */
    sim_run(&sim, 3 * NS_PER_SEC);
    CU_ASSERT(!exists(inos[SOLE]));
    CU_ASSERT(exists(inos[SHARED]));
    CU_ASSERT(exists(inos[OTHERS]));
    sim_run(&sim, 10 * NS_PER_SEC);
    CU_ASSERT_EQUAL(sim_counter(&sim, COUNTER_orphans), 0);
    stop();
}

/* Let time pass for programs that make a call every 20 minutes. */
static void compute_hours(unsigned hours)
{
    for (unsigned i = 0; i < 3 * hours; i++) {
        sim_run(&sim, 1200 * NS_PER_SEC);
        for (unsigned turn = 0; turn < 100; turn++)
            capstan_session_wait(s(turn % 2), 10000);
    }
}

static void test_holds_are_renewed_until_the_last_opening_ends(void)
{
    enum { N = 8 }; /* some have one home */
    struct capstan_file *first[N], *second[N];
    uint64_t inos[N];

    start();
    for (unsigned i = 0; i < N; i++) {
        char path[16];

        snprintf(path, sizeof(path), "/f%u", i);
        first[i] = make(path, 0644);
        inos[i] = capstan_file_ino(first[i]);
        CU_ASSERT_EQUAL_FATAL(capstan_file_open(s(0), path, CAPSTAN_OPEN_READ, NULL, &second[i]), 0);
        CU_ASSERT_EQUAL(capstan_unlink(s(0), path), 0);
        CU_ASSERT_EQUAL(capstan_file_close(i % 2 ? &first[i] : &second[i]), 0);
    }
    restart_all();
    compute_hours(2);
    for (unsigned i = 0; i < N; i++)
        CU_ASSERT(exists(inos[i]));
    sim_client_be(&sim, 0, user, user); /* ends the session */
    sim_run(&sim, NS_PER_SEC);
    for (unsigned i = 0; i < N; i++)
        CU_ASSERT(!exists(inos[i]));
    stop();
}

static void test_each_remover_of_a_link_has_its_own_hold(void)
{
    struct capstan_file *files[2];
    uint64_t ino;

    start();
    files[0] = make("/a", 0644);
    ino = capstan_file_ino(files[0]);
    CU_ASSERT_EQUAL(capstan_link(s(0), "/a", "/b"), 0);
    CU_ASSERT_EQUAL_FATAL(capstan_file_open(s(1), "/b", CAPSTAN_OPEN_READ, NULL, &files[1]), 0);
    CU_ASSERT_EQUAL(capstan_unlink(s(0), "/a"), 0);
    CU_ASSERT_EQUAL(capstan_unlink(s(1), "/b"), 0);
    compute_hours(1);
    CU_ASSERT_EQUAL(capstan_file_close(&files[1]), 0);
    sim_run(&sim, 60 * NS_PER_SEC);
    CU_ASSERT(exists(ino));
    CU_ASSERT_EQUAL(capstan_file_close(&files[0]), 0);
    sim_run(&sim, NS_PER_SEC);
    CU_ASSERT_EQUAL(sim_counter(&sim, COUNTER_orphans), 0);
    stop();
}

/* The remover has held the file too, and its hour ends long before the close. */
static void test_reports_keep_a_held_file_after_a_restart(void)
{
    struct capstan_file *held, *reported;

    start();
    capstan_session_keep_files(s(1));
    held = make("/f", 0644);
    CU_ASSERT_EQUAL_FATAL(capstan_file_open(s(1), "/f", CAPSTAN_OPEN_READ, NULL, &reported), 0);
    CU_ASSERT_EQUAL(capstan_unlink(s(0), "/f"), 0);
    CU_ASSERT_EQUAL(capstan_file_close(&held), 0);
    compute(s(1), 5);
    restart_all();
    compute(s(1), 3700);
    CU_ASSERT(exists(capstan_file_ino(reported)));
    CU_ASSERT_EQUAL(capstan_file_close(&reported), 0);
    compute(s(1), 21);
    CU_ASSERT_EQUAL(sim_counter(&sim, COUNTER_orphans), 0);
    stop();
}

/* Removed files whose homes are dead are closed at once all the same: one close
 * waits a moment, not each for as long as the session would. */
static void test_closing_removed_files_does_not_wait_for_dead_servers(void)
{
    enum { N = 20 };
    struct capstan_file *files[N];
    uint64_t begin;
    char path[16];

    start();
    for (unsigned i = 0; i < N; i++) {
        snprintf(path, sizeof(path), "/f%u", i);
        files[i] = make(path, 0644);
        CU_ASSERT_EQUAL(capstan_unlink(s(0), path), 0);
    }
    begin = clock_now(s(0)->clock);
    for (unsigned i = 0; i < 4; i++) {
        sim_kill(&sim, i);
        sim.servers[i].restart_ns = begin + 300 * NS_PER_SEC;
    }
    for (unsigned i = 0; i < N; i++)
        CU_ASSERT_EQUAL(capstan_file_close(&files[i]), 0);
    CU_ASSERT(clock_now(s(0)->clock) - begin < 2 * NS_PER_SEC);
    sim_run(&sim, 4200 * NS_PER_SEC); /* restarted, and their grace */
    CU_ASSERT_EQUAL(stat_of("/").nlink, 2);
    CU_ASSERT_PTR_NULL(s(0)->keep.drops);
    stop();
}

static void test_appends_stand_one_behind_the_other(void)
{
    struct capstan_file *file[2];
    char bytes[5000], read[20000];
    uint64_t end, wanted = 0;
    size_t done;

    start();
    file[0] = make("/f", 0666);
    CU_ASSERT_EQUAL_FATAL(
        capstan_file_open(s(1), "/f", CAPSTAN_OPEN_WRITE, NULL, &file[1]), 0);
    for (unsigned i = 0; i < 4; i++) {
        memset(bytes, 'a' + (int)i, sizeof(bytes));
        wanted += 1000 * (i + 1);
        CU_ASSERT_EQUAL(
            capstan_file_append(file[i % 2], bytes, 1000 * (i + 1), &end), 0);
        CU_ASSERT_EQUAL(end, wanted);
    }
    CU_ASSERT_EQUAL(capstan_file_read(file[0], 0, read, sizeof(read), &done),
                    0);
    CU_ASSERT_EQUAL(done, 10000);
    CU_ASSERT(read[0] == 'a' && read[999] == 'a' && read[1000] == 'b' &&
              read[3000] == 'c' && read[9999] == 'd');
    CU_ASSERT_EQUAL(capstan_file_close(&file[0]), 0);
    CU_ASSERT_EQUAL(capstan_file_close(&file[1]), 0);
    stop();
}

/* Locks are lost with their server. */
static void test_an_append_outlives_a_restart(void)
{
    struct capstan_file *file;
    char bytes[3000], read[3000];
    uint64_t end;
    size_t done;

    start();
    CU_ASSERT_EQUAL_FATAL(
        capstan_file_open(s(0), "/f", CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_CREATE,
                          NULL, &file),
        0);
    sim.config.kill_ms = 1000000;
    for (unsigned i = 0; i < 200; i++) {
        sim.next_kill_ns = sim.clock.now_ns + i % 20 * 50 * NS_PER_US;
        memset(bytes, (int)i, sizeof(bytes));
        CU_ASSERT_EQUAL_FATAL(
            capstan_file_append(file, bytes, sizeof(bytes), &end), 0);
        CU_ASSERT_EQUAL(end, (i + 1) * sizeof(bytes));
    }
    sim.config.kill_ms = 0;
    CU_ASSERT(sim.kills > 5);
    CU_ASSERT_EQUAL(capstan_file_close(&file), 0);
    CU_ASSERT_EQUAL_FATAL(
        capstan_file_open(s(1), "/f", CAPSTAN_OPEN_READ, NULL, &file), 0);
    for (unsigned i = 0; i < 200; i++) {
        memset(bytes, (int)i, sizeof(bytes));
        CU_ASSERT_EQUAL(capstan_file_read(file, i * sizeof(bytes), read,
                                          sizeof(read), &done),
                        0);
        CU_ASSERT(done == sizeof(read) &&
                  memcmp(bytes, read, sizeof(read)) == 0);
    }
    CU_ASSERT_EQUAL(capstan_file_close(&file), 0);
    stop();
}

static void test_renamed_files_stay_open(void)
{
    struct capstan_file *file;
    char bytes[4];
    size_t done;

    start();
    CU_ASSERT_EQUAL(capstan_mkdir(s(0), "/d", 0), 0);
    file = make("/f", 0644);
    CU_ASSERT_EQUAL(capstan_file_write(file, 0, "abc", 3, &done), 0);
    CU_ASSERT_EQUAL(capstan_rename(s(1), "/f", "/d/g", 0), 0);
    CU_ASSERT_EQUAL(capstan_file_write(file, 5000, "x", 1, &done), 0);
    CU_ASSERT_EQUAL(capstan_file_read(file, 0, bytes, 3, &done), 0);
    CU_ASSERT_EQUAL(memcmp(bytes, "abc", 3), 0);
    CU_ASSERT_EQUAL(stat_of("/d/g").size, 5001);
    CU_ASSERT_EQUAL(capstan_file_close(&file), 0);
    stop();
}

/*
 * What it costs.
 */

static uint64_t requests(void)
{
    struct capstan_session_stats stats;

    capstan_session_stats(s(0), &stats);
    return stats.requests;
}

#define COSTS(n, call)                                                         \
    do {                                                                       \
        uint64_t before = requests();                                          \
        CU_ASSERT_EQUAL(call, 0);                                              \
        CU_ASSERT_EQUAL(requests() - before, n);                               \
    } while (0)

static void test_requests_are_few(void)
{
    struct capstan_stat stat;
    struct capstan_file *file;
    char path[32], bytes[4096] = "";
    size_t done;

    start();
    sim_make_narrow(&sim, true); /* test_split_costs.c counts the others */
    CU_ASSERT_EQUAL(capstan_mkdir(s(0), "/d", 0), 0);
    make_closed("/d/warm", 0644);
    for (unsigned i = 0; i < 8; i++) { /* whatever target it is */
        snprintf(path, sizeof(path), "/d/f%u", i);
        COSTS(1, capstan_file_open(s(0), path,
                                   CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_CREATE |
                                       CAPSTAN_OPEN_EXCL,
                                   NULL, &file));
        COSTS(1, capstan_file_write(file, 0, bytes, 3901, &done));
        /* Layout and sync. Later files' first writes bring both. */
        COSTS(i == 0 ? 2 : 0, capstan_file_close(&file));
        COSTS(1, capstan_stat(s(0), path, &stat));
        CU_ASSERT_EQUAL(stat.size, 3901);
        COSTS(1, capstan_access(s(0), path, 4));
        COSTS(1, capstan_file_open(s(0), path, CAPSTAN_OPEN_READ, NULL, &file));
        COSTS(1, capstan_file_read(file, 0, bytes, 3901, &done));
        COSTS(0, capstan_file_close(&file));
        COSTS(1, capstan_file_open(s(0), path,
                                   CAPSTAN_OPEN_READ | CAPSTAN_OPEN_AHEAD, NULL,
                                   &file));
        COSTS(0, capstan_file_read(file, 1, bytes, 3900, &done));
        CU_ASSERT_EQUAL(done, 3900);
        COSTS(0, capstan_file_close(&file));
        COSTS(1, capstan_unlink(s(0), path));
        COSTS(1, capstan_mkdir(s(0), path, 0));
        COSTS(1, capstan_rmdir(s(0), path));
    }
    COSTS(5, capstan_stat(s(0), "/d", &stat)); /* and its four targets */
    stop();
}

static void test_a_missing_name_costs_one_request(void)
{
    struct capstan_file *file;
    struct capstan_stat stat;

    start();
    CU_ASSERT_EQUAL(capstan_mkdir(s(1), "/a", 0), 0);
    CU_ASSERT_EQUAL(capstan_mkdir(s(1), "/a/b", 0), 0);
    CU_ASSERT_EQUAL(capstan_mkdir(s(1), "/a/b/c", 0), 0);
    CU_ASSERT_EQUAL(capstan_stat(s(0), "/a/b/c/x", &stat), -ENOENT);
    COSTS(1, capstan_stat(s(0), "/a/b/c/x", &stat) + ENOENT);
    COSTS(1, capstan_access(s(0), "/a/b/c/x/y/z", 0) + ENOENT);
    COSTS(1, capstan_file_open(s(0), "/a/b/c/x", CAPSTAN_OPEN_READ, NULL, &file) +
                 ENOENT);
    COSTS(2, capstan_unlink(s(0), "/a/b/c/x") + ENOENT);
    /* No lease holds rmdir back. */
    CU_ASSERT_EQUAL(capstan_rmdir(s(1), "/a/b/c"), 0);
    CU_ASSERT_EQUAL(capstan_mkdir(s(1), "/a/b/c", 0), 0);
    CU_ASSERT_EQUAL(capstan_mkdir(s(1), "/a/b/c/x", 0), 0);
    CU_ASSERT_EQUAL(capstan_stat(s(0), "/a/b/c/x", &stat), 0);
    stop();
}

/* So that a kernel which kept the name of the old directory looks anew. */
static void test_a_lookup_tells_of_a_removed_directory(void)
{
    struct capstan_stat stat;
    uint64_t dir = 0;
    char name[16];

    start();
    CU_ASSERT_EQUAL(capstan_mkdir(s(0), "/d", 0), 0);
    CU_ASSERT_EQUAL(capstan_resolve(s(0), "/d", 0, &dir), 0);
    CU_ASSERT_EQUAL(capstan_lookup_at(s(1), dir, "x", 0, &stat), -ENOENT);
    CU_ASSERT_EQUAL(capstan_rmdir(s(0), "/d"), 0);
    CU_ASSERT_EQUAL(capstan_mkdir(s(0), "/d", 0), 0);
    make_closed("/d/f0", 0644);
    for (unsigned i = 0; i < 8; i++) { /* whatever target it is */
        snprintf(name, sizeof(name), "f%u", i);
        CU_ASSERT_EQUAL(capstan_lookup_at(s(1), dir, name, 0, &stat), -ESTALE);
    }
    CU_ASSERT_EQUAL(capstan_stat(s(1), "/d/f0", &stat), 0);
    CU_ASSERT_EQUAL(capstan_stat(s(1), "/d/f1", &stat), -ENOENT);
    stop();
}

static void test_an_opened_file_opens_elsewhere_without_a_request(void)
{
    struct capstan_session_stats before, after;
    struct capstan_file *file, *other;
    struct capstan_opened *opened;
    char bytes[6000] = "here", back[6000];
    size_t done;

    start();
    file = make("/f", 0600);
    CU_ASSERT_EQUAL(capstan_file_opened(file, &opened), 0);
    if (!knows_users)
        become(1, 1000, 1000); /* who might not open it by name */
    capstan_session_stats(s(1), &before);
    CU_ASSERT_EQUAL(capstan_opened_open(s(1), opened, 0, &other), -EINVAL);
    CU_ASSERT_EQUAL_FATAL(
        capstan_opened_open(s(1), opened, CAPSTAN_OPEN_READ, &other), 0);
    capstan_session_stats(s(1), &after);
    CU_ASSERT_EQUAL(after.requests, before.requests);
    CU_ASSERT_EQUAL(capstan_file_ino(other), capstan_file_ino(file));
    /* it is striped only now: what the other knows of it is old */
    CU_ASSERT_EQUAL(capstan_file_write(file, 0, bytes, 6000, &done), 0);
    CU_ASSERT_EQUAL(capstan_file_read(other, 0, back, 6000, &done), 0);
    CU_ASSERT_EQUAL(done, 6000);
    CU_ASSERT(memcmp(bytes, back, 6000) == 0);
    CU_ASSERT_EQUAL(capstan_file_write(other, 0, bytes, 1, &done), -EBADF);
    CU_ASSERT_EQUAL(capstan_file_close(&file), 0);
    capstan_opened_free(&opened);
    CU_ASSERT_PTR_NULL(opened);
    CU_ASSERT_EQUAL(capstan_file_read(other, 0, back, 10, &done), 0);
    CU_ASSERT_EQUAL(capstan_file_close(&other), 0);
    stop();
}

static uint64_t taken(void)
{
    struct counters counters;
    uint64_t sum = 0;

    for (unsigned i = 0; i < 4; i++) {
        srv_target_counters(sim.servers[i].target, &counters);
        sum += counters.value[COUNTER_requests];
    }
    return sum;
}

/* Nor does a small file's removal cost the targets that it never lay on. */
static void test_a_small_file_is_freed_at_its_home_alone(void)
{
    struct capstan_file *file;
    uint64_t before;
    char bytes[6000] = "";
    size_t done;

    start();
    file = make("/small", 0600);
    CU_ASSERT_EQUAL(capstan_file_write(file, 0, bytes, 4096, &done), 0);
    CU_ASSERT_EQUAL(capstan_file_close(&file), 0);
    file = make("/large", 0600);
    CU_ASSERT_EQUAL(capstan_file_write(file, 0, bytes, 6000, &done), 0);
    CU_ASSERT_EQUAL(capstan_file_close(&file), 0);
    before = taken();
    CU_ASSERT_EQUAL(capstan_unlink(s(0), "/small"), 0);
    sim_run(&sim, 10 * NS_PER_SEC);
    CU_ASSERT_EQUAL(taken() - before, 1);
    before = taken();
    CU_ASSERT_EQUAL(capstan_unlink(s(0), "/large"), 0);
    sim_run(&sim, 10 * NS_PER_SEC);
    CU_ASSERT_EQUAL(taken() - before, 1 + 3);
    stop();
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_a_file_outlives_its_name_while_it_is_open),
        UNIT_TEST(test_a_removed_file_goes_with_its_last_close),
        UNIT_TEST(test_a_replaced_file_stays_ten_seconds_for_other_clients),
        UNIT_TEST(test_a_replaced_file_that_grows_is_freed_everywhere),
        UNIT_TEST(test_open_files_past_the_limit_displace_no_others),
        UNIT_TEST(test_a_session_keeps_its_files_until_it_closes_or_dies),
        UNIT_TEST(test_only_its_sole_reporter_shortens_a_lease),
        UNIT_TEST(test_holds_are_renewed_until_the_last_opening_ends),
        UNIT_TEST(test_each_remover_of_a_link_has_its_own_hold),
        UNIT_TEST(test_reports_keep_a_held_file_after_a_restart),
        UNIT_TEST(test_closing_removed_files_does_not_wait_for_dead_servers),
        UNIT_TEST(test_appends_stand_one_behind_the_other),
        UNIT_TEST(test_an_append_outlives_a_restart),
        UNIT_TEST(test_renamed_files_stay_open),
        UNIT_TEST(test_requests_are_few),
        UNIT_TEST(test_a_missing_name_costs_one_request),
        UNIT_TEST(test_a_lookup_tells_of_a_removed_directory),
        UNIT_TEST(test_an_opened_file_opens_elsewhere_without_a_request),
        /* by user 0, who does not look at directories first */
        UNIT_TEST(test_a_small_file_is_freed_at_its_home_alone),
    };

    int rc = UNIT_MAIN("sim/posix_files", tests);

    knows_users = true;
    user = 10;
    has_wrong_clocks = true;
    return unit_run("sim/posix_files, by a user who is known", tests,
                    sizeof(tests) / sizeof(tests[0]) - 1) == 0
               ? rc
               : EXIT_FAILURE;
}
