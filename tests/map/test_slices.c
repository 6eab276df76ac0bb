/* SPDX-License-Identifier: BSD-3-Clause */
#include "map/slices.h"

#include "tests/base/unit.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define DISKS_MAX 24

static struct cluster *parse(const char *text)
{
    char error[CLUSTER_TEXT_MAX];
    struct cluster *cluster = NULL;

    CU_ASSERT_EQUAL_FATAL(
        cluster_parse(text, strlen(text), "", &cluster, error), 0);
    return cluster;
}

/* @return the code of the edit; the map stays as it is if that fails. */
static int edit(struct cluster **cluster_p, struct cluster_edit change)
{
    char error[CLUSTER_TEXT_MAX], *text;
    int rc = cluster_edit(*cluster_p, &change, 1, &text, error);

    if (rc != 0)
        return rc;
    cluster_destroy(cluster_p);
    *cluster_p = parse(text);
    free(text);
    return 0;
}

static void set_state(struct cluster **cluster_p, uint16_t id,
                      enum slice_state state)
{
    CU_ASSERT_EQUAL(
        edit(cluster_p, (struct cluster_edit){.kind = CLUSTER_EDIT_SLICE_STATE,
                                              .target = id,
                                              .slice_state = state}),
        0);
}

/* Slice target SLICES_FIRST_ID + i lies on server i % hosts + 1. */
static struct cluster *make(unsigned hosts, unsigned disks)
{
    struct cluster *cluster =
        parse("cluster: 1\netcd: ['e:1']\nservers:\n"
              "  - name: s1\n    node: n1\n"
              "    targets: [{id: 1, service: 1, directory: /t}]\n");
    char name[16];

    for (unsigned i = 0; i < hosts * disks; i++) {
        snprintf(name, sizeof(name), "s%u", i % hosts + 1);
        if (i > 0 && i < hosts)
            edit(&cluster, (struct cluster_edit){.kind = CLUSTER_EDIT_SERVER,
                                                 .server = name,
                                                 .node = name});
        CU_ASSERT_EQUAL(
            edit(&cluster,
                 (struct cluster_edit){.kind = CLUSTER_EDIT_SLICE_TARGET,
                                       .server = name,
                                       .disk = "/a disk: #1",
                                       .host = i % hosts + 1,
                                       .slice_state = SLICE_ACTIVE}),
            0);
    }
    edit(&cluster, (struct cluster_edit){.kind = CLUSTER_EDIT_CODING,
                                         .coding = slices_choose_width(
                                             hosts, disks > 1 ? hosts : 0, 0)});
    return cluster;
}

static void test_slice_targets_are_no_members_and_keep_their_ids(void)
{
    struct cluster *cluster = make(4, 1);
    const struct cluster_edit removal = {
        .kind = CLUSTER_EDIT_SERVER, .is_removal = true, .server = "s4"};

    CU_ASSERT_EQUAL(cluster->ntargets, 1);
    CU_ASSERT_STRING_EQUAL(cluster_target(cluster, 40002)->directory,
                           "/a disk: #1/slices-40002");
    CU_ASSERT_EQUAL(cluster_entry(&cluster->servers[0], 1)->id, 40001);
    CU_ASSERT_EQUAL(edit(&cluster, removal), -EINVAL);
    set_state(&cluster, 40004, SLICE_NONE);
    CU_ASSERT_EQUAL(edit(&cluster, removal), 0);
    CU_ASSERT(slices_is_retired(cluster, 40004) &&
              slices_must_leave(cluster, 40004));
    CU_ASSERT(!slices_is_retired(cluster, 40005) &&
              !slices_must_leave(cluster, 40003));
    edit(&cluster, (struct cluster_edit){.kind = CLUSTER_EDIT_SLICE_TARGET,
                                         .server = "s1",
                                         .disk = "/d",
                                         .slice_state = SLICE_NEW});
    CU_ASSERT_EQUAL(cluster->slice_targets[3].id, 40005);
    cluster_destroy(&cluster);
}

static void test_a_file_must_not_drop_or_garble_slice_targets(void)
{
    struct cluster *cluster = make(4, 1), *other;
    char error[CLUSTER_TEXT_MAX], *bare = strdup(cluster->text);
    const char *servers = strstr(bare, "servers:");

    memmove(strstr(bare, "erasure_coding:"), servers, strlen(servers) + 1);
    other = parse(bare);
    free(bare);
    CU_ASSERT_FALSE(cluster_keeps_copies(cluster, other, error));
    CU_ASSERT(cluster_is_outdated(other, cluster));
    cluster_destroy(&other);
    for (unsigned i = 0; i < 4; i++) {
        static const char *const words[] = {"2\n  per_host", "active", "s2'",
                                            "40002\n"};
        char *text = strdup(cluster->text);

        *strstr(text, words[i]) = '1';
        CU_ASSERT_EQUAL(cluster_parse(text, strlen(text), "", &other, error),
                        -EINVAL);
        free(text);
    }
    cluster_destroy(&cluster);
}

static void test_the_width_follows_hosts_and_disks(void)
{
    /* Hosts, those with two disks, data slices wanted; data slices, slices a host. */
    static const unsigned rows[][5] = {
        {20, 20, 0, 8, 1}, {10, 0, 0, 8, 1}, {6, 6, 0, 4, 1}, {5, 5, 0, 8, 2},
        {4, 0, 0, 2, 1},   {3, 3, 0, 4, 2},  {3, 0, 0, 0, 0}, {1, 1, 0, 0, 0},
        {6, 6, 8, 8, 2},   {6, 0, 5, 0, 0}};

    for (size_t i = 0; i < sizeof(rows) / sizeof(*rows); i++) {
        struct cluster_coding coding =
            slices_choose_width(rows[i][0], rows[i][1], rows[i][2]);

        CU_ASSERT(coding.data_slices == rows[i][3] &&
                  coding.per_host == rows[i][4]);
    }
}

static void check_spread(unsigned hosts, unsigned disks)
{
    struct cluster *cluster = make(hosts, disks);
    struct slices_choice choice = {.cluster = cluster};
    unsigned width = cluster->coding.data_slices + SLICES_PARITY;
    uint16_t ids[SLICES_DATA_MAX + SLICES_PARITY];

    for (choice.seed = 0; choice.seed < 200; choice.seed++) {
        unsigned on_host[DISKS_MAX] = {0}, on_disk[DISKS_MAX] = {0};

        CU_ASSERT_EQUAL_FATAL(slices_place(&choice, width, ids), 0);
        for (unsigned i = 0; i < width; i++) {
            CU_ASSERT(++on_disk[ids[i] - SLICES_FIRST_ID] == 1);
            CU_ASSERT(++on_host[slices_target(cluster, ids[i])->host] <=
                      (width + hosts - 1) / hosts);
        }
    }
    cluster_destroy(&cluster);
}

static void test_slices_spread_over_hosts(void)
{
    check_spread(12, 2);
    check_spread(5, 3);
    check_spread(4, 1);
}

static void test_only_a_rebuild_puts_more_on_a_host(void)
{
    struct cluster *cluster = make(6, 2);
    const uint16_t ids[] = {40001, 40002, 40003, 40004, 40005, 40006};
    struct slices_choice choice = {.cluster = cluster};
    uint16_t out[6];

    set_state(&cluster, 40001, SLICE_LOST);
    choice.cluster = cluster;
    CU_ASSERT(slices_place_one(&choice, ids, 6, 0, out) == 0 &&
              out[0] == 40007);
    set_state(&cluster, 40007, SLICE_DRAINING);
    choice.cluster = cluster;
    CU_ASSERT_EQUAL(slices_place(&choice, 6, out), -ENOSPC);
    CU_ASSERT(slices_place_one(&choice, ids, 6, 0, out) == 0 && out[0] > 40007);
    cluster_destroy(&cluster);
}

static void test_slices_go_by_free_room(void)
{
    struct cluster *cluster = make(4, 1);
    const uint64_t free_bytes[] = {0, 10 << 20, 110 << 20, 310 << 20};
    struct slices_choice choice = {cluster, free_bytes, 10 << 20, 0};
    unsigned counts[4] = {0};
    uint16_t ids[4];

    CU_ASSERT_EQUAL(slices_place(&choice, 3, ids), -ENOSPC);
    for (; choice.seed < 4000 && slices_place(&choice, 1, ids) == 0;
         choice.seed++)
        counts[ids[0] - SLICES_FIRST_ID]++;
    CU_ASSERT(counts[2] + counts[3] == 4000 && counts[2] > 850 &&
              counts[2] < 1150);
    cluster_destroy(&cluster);
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_slice_targets_are_no_members_and_keep_their_ids),
        UNIT_TEST(test_a_file_must_not_drop_or_garble_slice_targets),
        UNIT_TEST(test_the_width_follows_hosts_and_disks),
        UNIT_TEST(test_slices_spread_over_hosts),
        UNIT_TEST(test_only_a_rebuild_puts_more_on_a_host),
        UNIT_TEST(test_slices_go_by_free_room),
    };

    return UNIT_MAIN("map/slices", tests);
}
