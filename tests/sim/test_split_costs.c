/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * When directories split, what that costs, and what fsck does about a lost part.
 */
#include "base/parts.h"
#include "client/cli.h"
#include "meta/names_private.h"
#include "server/server.h"
#include "sim/sim_cluster.h"
#include "tests/base/unit.h"

#include <capstan/check.h>

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define CLIENTS 4u
#define NAME_ROOM 16u
#define MIB (1u << 20)

static struct sim_cluster sim;

static uint64_t begin(unsigned ntargets)
{
    struct capstan_stat dir = {0};

    sim_init(&sim, &(struct sim_config){.seed = 1,
                                        .ntargets = ntargets,
                                        .nclients = CLIENTS,
                                        .delay_ns = 20000,
                                        .has_real_limits = true,
                                        .stripe_size = MIB});
    CU_ASSERT_EQUAL(
        capstan_mkdir_at(sim.clients[0], CAPSTAN_ROOT, "d", 0755, &dir), 0);
    return dir.ino;
}

/* Make names `from` up to `to`, by so many clients in turn. @return the last inode. */
static uint64_t fill(uint64_t dir, unsigned from, unsigned to,
                     unsigned nclients)
{
    struct capstan_stat stat = {0};
    char name[NAME_ROOM];
    int rc = 0;

    for (unsigned i = from; rc == 0 && i < to; i++) {
        snprintf(name, sizeof(name), "n%u", i);
        rc = capstan_mknod_at(sim.clients[i % nclients], dir, name,
                              CAPSTAN_FILE, 0644, 0, &stat);
    }
    CU_ASSERT_EQUAL(rc, 0);
    sim_run(&sim, 10 * NS_PER_MS);
    return stat.ino;
}

static int count_names(uint64_t dir)
{
    struct capstan_dirent entry;
    struct capstan_dir *listing;
    int count = 0, rc = capstan_inode_dir_open(sim.clients[0], dir, &listing);

    if (rc != 0)
        return rc;
    while ((rc = capstan_dir_read(listing, &entry)) == 0)
        count++;
    capstan_dir_close(&listing);
    return rc == -ENOENT ? count : rc;
}

static void test_the_parts_of_each_depth_share_out_all_slots(void)
{
    for (unsigned n = 1; n <= FANOUT_WIDE_MAX; n += n < 80 ? 1 : 123) {
        const struct fanout fanout = {.count = n};
        bool is_right = true;

        for (unsigned slot = 0; slot < n; slot++) {
            uint64_t first = fanout_first_place(&fanout, slot);
            unsigned depth = part_first_depth(n, slot);

            is_right &=
                fanout_index(&fanout, first) == slot &&
                (slot == 0 || fanout_index(&fanout, first - 1) == slot - 1) &&
                part_at(n, slot, PART_DEPTH_MAX).count == 1;
            for (unsigned i = 0; i <= PART_DEPTH_MAX; i++) {
                struct part part = part_at(n, slot, i);

                is_right &= part_has(&part, slot) &&
                            part_has(&part, part.owner) &&
                            (part.owner == slot) == (i >= depth);
            }
        }
        CU_ASSERT_TRUE(is_right);
    }
}

static void test_a_small_directory_has_one_target(void)
{
    for (unsigned ntargets = 8; ntargets <= 16; ntargets += 8) {
        uint64_t dir = begin(ntargets), before;
        struct capstan_stat stat;

        CU_ASSERT_EQUAL(
            capstan_mkdir_at(sim.clients[0], dir, "empty", 0755, NULL), 0);
        fill(dir, 0, 120, 1);
        before = sim_counter(&sim, COUNTER_names_ops);
        CU_ASSERT_EQUAL(capstan_inode_stat(sim.clients[0], dir, &stat), 0);
        CU_ASSERT_EQUAL(count_names(dir), 121);
        /* Each asks for the inode too, which a mount has from its parent's listing. */
        CU_ASSERT_EQUAL(sim_counter(&sim, COUNTER_names_ops) - before, 2 + 2);
        before = sim_counter(&sim, COUNTER_names_ops);
        CU_ASSERT_EQUAL(capstan_rmdir_at(sim.clients[0], dir, "empty"), 0);
        CU_ASSERT(sim_counter(&sim, COUNTER_names_ops) - before <= 2);
        CU_ASSERT_EQUAL(sim_counter(&sim, COUNTER_splits), 0);
        sim_fini(&sim);
    }
}

static void test_a_large_directory_loads_all_targets(void)
{
    unsigned count = getenv("CAPSTAN_TEST_SHORT") != NULL ? 5000 : 100000;
    uint64_t dir = begin(8), most = 0;

    fill(dir, 0, count, CLIENTS);
    for (unsigned i = 0; i < sim.nservers; i++) {
        uint64_t requests =
            sim.servers[i].target->counters.value[COUNTER_names_ops];

        most = requests > most ? requests : most;
    }
    printf("%llu of %llu requests at one target ... ", (unsigned long long)most,
           (unsigned long long)sim_counter(&sim, COUNTER_names_ops));
    CU_ASSERT(most <= sim_counter(&sim, COUNTER_names_ops) / 5);
    CU_ASSERT_EQUAL(count_names(dir), (int)count);
    sim_fini(&sim);
}

static void test_names_creators_and_bytes_each_cause_a_split(void)
{
    static char bytes[MIB];
    uint64_t dir = begin(4);
    struct capstan_file *file;
    size_t done;

    fill(dir, 0, 4095, 2);
    CU_ASSERT_EQUAL(sim_counter(&sim, COUNTER_splits), 0);
    fill(dir, 4095, 4096, 1);
    CU_ASSERT_EQUAL(sim_counter(&sim, COUNTER_splits), 1);
    sim_fini(&sim);

    fill(begin(4), 0, 8, 3);
    CU_ASSERT_EQUAL(sim_counter(&sim, COUNTER_splits), 1);
    sim_fini(&sim);

    for (unsigned count = 8; count <= 128; count *= 16) {
        dir = begin(4);
        for (unsigned i = 0; i < count; i++) {
            CU_ASSERT_EQUAL_FATAL(
                capstan_inode_open(sim.clients[0], fill(dir, i, i + 1, 1),
                                   CAPSTAN_OPEN_WRITE, &file, NULL),
                0);
            CU_ASSERT_EQUAL(
                capstan_file_write(file, 0, bytes, 4 * MIB / count, &done), 0);
            capstan_file_close(&file);
        }
        CU_ASSERT_EQUAL(sim_counter(&sim, COUNTER_splits), 1);
        sim_fini(&sim);
    }
}

/* Make a directory with so many files. @return true if it has split before the first. */
static bool splits_at_once(const char *name, unsigned files)
{
    uint64_t before = sim_counter(&sim, COUNTER_splits);
    struct capstan_stat dir;
    struct capstan_file *file;
    char text[NAME_ROOM];
    bool has_split;

    CU_ASSERT_EQUAL_FATAL(
        capstan_mkdir_at(sim.clients[0], CAPSTAN_ROOT, name, 0755, &dir), 0);
    sim_run(&sim, 100 * NS_PER_MS);
    has_split = sim_counter(&sim, COUNTER_splits) > before;
    for (unsigned i = 0; i < files; i++) {
        snprintf(text, sizeof(text), "n%u", i);
        CU_ASSERT_EQUAL_FATAL(capstan_create_at(sim.clients[0], dir.ino, text,
                                                CAPSTAN_OPEN_WRITE, NULL, &file,
                                                NULL),
                              0);
        capstan_file_close(&file);
    }
    sim_run(&sim, 100 * NS_PER_MS);
    return has_split;
}

static void test_the_sibling_of_a_large_directory_splits_at_once(void)
{
    begin(4);
    CU_ASSERT_FALSE(splits_at_once("a", 130));
    CU_ASSERT(splits_at_once("b", 130));
    CU_ASSERT(splits_at_once("c", 3));
    CU_ASSERT_FALSE(splits_at_once("e", 3));
    sim_fini(&sim);
}

static void test_a_narrow_directory_never_splits(void)
{
    struct capstan_stat dir;

    begin(4);
    sim_make_narrow(&sim, true);
    CU_ASSERT_EQUAL(
        capstan_mkdir_at(sim.clients[0], CAPSTAN_ROOT, "old", 0755, &dir), 0);
    CU_ASSERT_FALSE(ino_is_wide(dir.ino));
    fill(dir.ino, 0, 300, CLIENTS);
    CU_ASSERT_EQUAL(sim_counter(&sim, COUNTER_splits), 0);
    sim_fini(&sim);
}

static void test_a_silent_target_takes_no_names_away(void)
{
    uint64_t dir = begin(4);
    struct fanout fanout = cluster_fanout(sim.cluster, dir);
    unsigned slot = fanout_target(&fanout, 1) == ino_target(dir) ? 2 : 1;

    fill(dir, 0, 1, 1);
    sim.servers[fanout_target(&fanout, slot) - 1].is_hung = true;
    fill(dir, 1, 4300, 1);
    CU_ASSERT_EQUAL(count_names(dir), 4300);
    sim.servers[fanout_target(&fanout, slot) - 1].is_hung = false;
    sim_run(&sim, 10 * NS_PER_SEC);
    fill(dir, 4300, 4301, 1);
    CU_ASSERT_EQUAL(sim_counter(&sim, COUNTER_splits), 1);
    sim_fini(&sim);
}

static uint64_t lost_dir;

static void run_forget(struct names_op *op, struct names *names)
{
    struct names_dir_state state;

    op->rc = names_dir_get(names, lost_dir, &state);
    state.depth = 0;
    if (op->rc == 0)
        op->rc = names_dir_put(names, lost_dir, &state);
}

static void forgotten(struct names_op *op)
{
    CU_ASSERT_EQUAL(op->rc, 0);
}

static uint64_t check(bool is_repair)
{
    struct capstan_check_counts counts = {0};

    CU_ASSERT_EQUAL(
        capstan_check(sim.clients[0],
                      &(struct capstan_check_options){.is_repair = is_repair},
                      &counts),
        0);
    return counts.problems;
}

/* As after a promotion by force: the first target forgets its split, or another its part. */
static void test_fsck_mends_a_forgotten_split(void)
{
    for (unsigned slot = 0; slot < 2; slot++) {
        struct names_op op = {
            .run = run_forget, .done = forgotten, .is_write = true};
        struct fanout fanout;

        lost_dir = begin(4);
        fanout = cluster_fanout(sim.cluster, lost_dir);
        fill(lost_dir, 0, 40, CLIENTS);
        CU_ASSERT_EQUAL(check(false), 0);
        names_exec_submit(
            sim.servers[fanout_target(&fanout, slot) - 1].target->exec, &op);
        sim_run(&sim, NS_PER_SEC);
        if (slot == 1) {
            CU_ASSERT_EQUAL(count_names(lost_dir), -EIO);
            CU_ASSERT_PTR_NOT_NULL(
                strstr(capstan_session_error(sim.clients[0]), "fsck --repair"));
        }
        CU_ASSERT_EQUAL(check(true), 1);
        sim_run(&sim, NS_PER_SEC);
        CU_ASSERT_EQUAL(check(false), 0);
        CU_ASSERT_EQUAL(count_names(lost_dir), 40);
        sim_fini(&sim);
    }
}

int main(int argc, char **argv)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_the_parts_of_each_depth_share_out_all_slots),
        UNIT_TEST(test_a_small_directory_has_one_target),
        UNIT_TEST(test_a_large_directory_loads_all_targets),
        UNIT_TEST(test_names_creators_and_bytes_each_cause_a_split),
        UNIT_TEST(test_the_sibling_of_a_large_directory_splits_at_once),
        UNIT_TEST(test_a_narrow_directory_never_splits),
        UNIT_TEST(test_a_silent_target_takes_no_names_away),
        UNIT_TEST(test_fsck_mends_a_forgotten_split),
    };

    return UNIT_MAIN("split costs", tests);
}
