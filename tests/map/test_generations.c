/* SPDX-License-Identifier: BSD-3-Clause */
/* Generations of targets: where names and stripes lie once targets were added. */
#include "base/placement.h"
#include "map/cluster.h"

#include "tests/base/unit.h"

#include <errno.h>
#include <netinet/in.h>
#include <stdio.h>
#include <string.h>

static char error[CLUSTER_TEXT_MAX];

/* Targets 1 to `count` on one server. NULL: the file is refused. */
static struct cluster *parse(unsigned count, const char *generations)
{
    struct cluster *cluster = NULL;
    char text[2048];
    int used = snprintf(text, sizeof(text),
                        "cluster: 7d\ngenerations: [%s]\nservers:\n"
                        "  - name: s1\n    node: a\n    targets:\n",
                        generations);

    for (unsigned id = 1; id <= count; id++)
        used += snprintf(text + used, sizeof(text) - (size_t)used,
                         "      - {id: %u, service: %u, directory: /d/%u}\n",
                         id, 40000 + id, id);
    cluster_parse(text, (size_t)used, "file", &cluster, error);
    return cluster;
}

static uint64_t dir_of(uint64_t generation, unsigned n)
{
    return ino_make(2, generation << INO_GENERATION_SHIFT | n);
}

/* The owners of many directories' names, as bits. */
static unsigned owners_in(const struct cluster *cluster, unsigned generation)
{
    unsigned owners = 0;

    for (unsigned n = 1; n < 200; n++)
        owners |= 1u << cluster_owner(cluster, dir_of(generation, n), "x", 1);
    return owners;
}

static void test_old_directories_keep_their_targets(void)
{
    struct cluster *old = parse(2, ""), *grown = parse(6, "1-2, 1-4, 5-6");

    CU_ASSERT_FATAL(old != NULL && grown != NULL);
    for (unsigned n = 1; n < 100; n++) {
        uint64_t dir = n == 1 ? INO_ROOT : dir_of(0, n);
        struct fanout was = cluster_fanout(old, dir);
        struct fanout is = cluster_fanout(grown, dir);

        CU_ASSERT(was.count == 2 && is.count == 2);
        CU_ASSERT(fanout_target(&was, 0) == fanout_target(&is, 0) &&
                  fanout_target(&was, 1) == fanout_target(&is, 1));
        CU_ASSERT_EQUAL(cluster_owner(grown, dir, "name", 4),
                        placement_owner(dir, "name", 4, old->target_ids, 2));
    }
    CU_ASSERT_EQUAL(owners_in(grown, 1), 0x1e);
    CU_ASSERT_EQUAL(owners_in(grown, 2), 0x60);
    CU_ASSERT_EQUAL(owners_in(grown, 9), 0x60);
    CU_ASSERT_EQUAL(owners_in(old, 9), 0x06);
    CU_ASSERT(members_have_grown(&old->members, &grown->members));
    CU_ASSERT(!members_have_grown(&grown->members, &old->members));
    CU_ASSERT(!cluster_may_follow(old, grown, error));
    cluster_destroy(&old);
    cluster_destroy(&grown);
}

static void test_closed_targets_get_column_0_alone(void)
{
    struct cluster *cluster = parse(5, "1-2, 3-5");
    uint16_t ids[LAYOUT_WIDTH_MAX];

    CU_ASSERT_PTR_NOT_NULL_FATAL(cluster);
    CU_ASSERT(cluster_is_closed(cluster, 2) && !cluster_is_closed(cluster, 3));
    CU_ASSERT_EQUAL(cluster_columns(cluster, 4, 64, ids), 3);
    CU_ASSERT(ids[0] == 4 && ids[1] == 5 && ids[2] == 3);
    CU_ASSERT_EQUAL(cluster_columns(cluster, 2, 64, ids), 4);
    CU_ASSERT(ids[0] == 2 && ids[1] == 5 && ids[2] == 3 && ids[3] == 4);
    CU_ASSERT_EQUAL(cluster_columns(cluster, 1, 1, ids), 1);
    CU_ASSERT_EQUAL(ids[0], 1);
    cluster_destroy(&cluster);
}

static void test_wrong_ranges_are_refused(void)
{
    static const char *const rows[][2] = {
        {"1-2, 1-3",
         "line 2: generations[1]: '1-3' does not end with the last"},
        {"2-3, 1-4", "generations[0]: '2-3' does not begin with the first"},
        {"1-3, 1-2, 1-4", "generations[1]: '1-2' ends before"},
        {"1-5", "is not FIRST-LAST"},
        {"1-2, 4-3", "is not FIRST-LAST"},
        {"1-4x", "is not FIRST-LAST"},
        {"4", "is not FIRST-LAST"},
        {"1-4,1-4,1-4,1-4,1-4,1-4,1-4,1-4,1-4,1-4,1-4,1-4,1-4,1-4,1-4,1-4,1-4",
         "more than 16"},
    };

    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        CU_ASSERT_PTR_NULL(parse(4, rows[i][0]));
        CU_ASSERT_PTR_NOT_NULL(strstr(error, rows[i][1]));
    }
}

static void test_a_new_target_skips_a_port_in_use(void)
{
    struct sockaddr_in address = {.sin_family = AF_INET,
                                  .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    struct cluster *old = NULL, *grown = NULL;
    int fd = socket(AF_INET, SOCK_STREAM, 0), port;
    socklen_t len = sizeof(address);
    char text[512], *next = NULL;

    CU_ASSERT_FATAL(bind(fd, (struct sockaddr *)&address, len) == 0 &&
                    getsockname(fd, (struct sockaddr *)&address, &len) == 0);
    port = ntohs(address.sin_port);
    snprintf(text, sizeof(text),
             "cluster: 7d\nservers: [{name: s1, node: 127.0.0.1, directory: /d,"
             " targets: [{id: 1, service: %d, directory: /d/1}]}]",
             port - 1);
    CU_ASSERT_FATAL(cluster_parse(text, strlen(text), "", &old, error) == 0);
    CU_ASSERT_FATAL(cluster_grow(old, &(struct cluster_growth){.total = 2},
                                 &next, error) == 0);
    CU_ASSERT_FATAL(cluster_parse(next, strlen(next), "", &grown, error) == 0);
    CU_ASSERT_NOT_EQUAL(atoi(cluster_target(grown, 2)->service), port);
    close(fd);
    free(next);
    cluster_destroy(&old);
    cluster_destroy(&grown);
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_old_directories_keep_their_targets),
        UNIT_TEST(test_closed_targets_get_column_0_alone),
        UNIT_TEST(test_wrong_ranges_are_refused),
        UNIT_TEST(test_a_new_target_skips_a_port_in_use),
    };

    return UNIT_MAIN("map/generations", tests);
}
