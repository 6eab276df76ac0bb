/* SPDX-License-Identifier: BSD-3-Clause */
/* Maps of release 0.9 and earlier, which have settings in comments. */
#include "map/cluster.h"

#include "tests/base/unit.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#define HALF_KEY "0123456789abcdef0123456789abcdef"
#define KEY HALF_KEY HALF_KEY

/* Every comment and idle field that 0.9 writes, as etcd has them. */
static const char old[] =
    "# capstan up: cluster 7d3c1a55 servers 3 targets 4 stripe_size 8192 "
    "provider shm\n"
    "# copies of each target: 2\n"
    "# ids of targets go round the servers\n"
    "# members of etcd reach each other at port 2380\n"
    "# members of etcd run on hosts 1 5 3\n"
    "# cards of these hosts: a remark\n"
    "# cards of 10.0.0.1: 10.0.0.1, 10.0.1.1\n"
    "# servers prove the key " KEY "\n"
    "# restored from the map of version 1798761600000000007\n"
    "# takes no copies: server s1\n"
    "# erasure coding: 4 data slices, 2 a host, last target 40003\n"
    "# slice target 40001 draining, host 7, server s1, service 2: /it's: #1\n"
    "# slice target 40003 lost, host 0, server s1, service 3: /e\n"
    "cluster: '7d3c1a55'\n"
    "version: '5'\n"
    "auth: 'munge'\n"
    "defaults: {replicas: 1}\n"
    "servers:\n"
    "  - name: 's1'\n"
    "    node: '10.0.0.1'\n"
    "    targets: [{id: 1, service: 1, plan_memory: 0, directory: /d}]\n"
    "  - {name: s2, node: 10.0.0.1, targets: []}\n"
    "\nerasure_coding_needs_release_0_5: true\n";

static const char fields[] = "# cards of these hosts: a remark\n"
                             "cluster: '7d3c1a55'\n"
                             "deployment:\n"
                             "  servers: 3\n"
                             "  targets: 4\n"
                             "  copies: 2\n"
                             "  round_robin: true\n"
                             "  stripe_size: 8192\n"
                             "  provider: 'shm'\n"
                             "  etcd_port: 2380\n"
                             "  etcd_hosts:\n"
                             "    - 1\n"
                             "    - 5\n"
                             "    - 3\n"
                             "version: '5'\n"
                             "restored_from: '1798761600000000007'\n"
                             "auth: munge\n"
                             "server_key: '" KEY "'\n"
                             "erasure_coding:\n"
                             "  data_slices: 4\n"
                             "  per_host: 2\n"
                             "  last_target: 40003\n"
                             "  targets:\n"
                             "    - id: 40001\n"
                             "      state: draining\n"
                             "      host: 7\n"
                             "      server: 's1'\n"
                             "      service: '2'\n"
                             "      directory: '/it''s: #1'\n"
                             "    - id: 40003\n"
                             "      state: lost\n"
                             "      host: 0\n"
                             "      server: 's1'\n"
                             "      service: '3'\n"
                             "      directory: '/e'\n"
                             "servers:\n"
                             "  - name: 's1'\n"
                             "    node: '10.0.0.1'\n"
                             "    cards:\n"
                             "      - '10.0.0.1'\n"
                             "      - '10.0.1.1'\n"
                             "    leaving: true\n"
                             "    targets:\n"
                             "      - id: 1\n"
                             "        service: '1'\n"
                             "        directory: '/d'\n"
                             "  - name: 's2'\n"
                             "    node: '10.0.0.1'\n"
                             "    targets: []\n";

/* Return a text with its first `from` replaced, in static storage. */
static const char *with(const char *text, const char *from, const char *to)
{
    static char changed[4096];
    const char *at = strstr(text, from);

    CU_ASSERT_PTR_NOT_NULL_FATAL(at);
    snprintf(changed, sizeof(changed), "%.*s%s%s", (int)(at - text), text, to,
             at + strlen(from));
    return changed;
}

static struct cluster *parse(const char *text)
{
    char error[CLUSTER_TEXT_MAX] = "";
    struct cluster *map = nullptr;

    if (cluster_parse(text, strlen(text), "file", &map, error) != 0)
        puts(error);
    CU_ASSERT_PTR_NOT_NULL_FATAL(map);
    return map;
}

static void expect_fields(const char *text)
{
    struct cluster *map = parse(text);

    CU_ASSERT_STRING_EQUAL(map->text, fields);
    CU_ASSERT_STRING_EQUAL(map->auth.key, KEY);
    CU_ASSERT_EQUAL(map->restored_from, 1798761600000000007);
    CU_ASSERT_EQUAL(map->deployment.cluster, 0x7d3c1a55);
    CU_ASSERT_EQUAL(map->deployment.etcd_hosts[1], 5);
    CU_ASSERT(map->servers[0].is_leaving && !map->servers[1].is_leaving);
    CU_ASSERT_STRING_EQUAL(cluster_cards(map, 1), "10.0.0.1,10.0.1.1");
    CU_ASSERT_STRING_EQUAL(cluster_target(map, 40001)->directory, "/it's: #1");
    cluster_destroy(&map);
}

static void test_comments_become_fields_once(void)
{
    expect_fields(old);
    expect_fields(fields);
}

static void test_comments_count_as_people_have_written_them(void)
{
    expect_fields(with(old, "# servers prove", "  # servers prove"));
    expect_fields(with(old, "# servers prove", "# old: # servers prove"));
    expect_fields(with(old, "cdef\n", "CDEF, since May\n"));
    expect_fields(with(old, "server s1\n", "server s1\r\n"));
    expect_fields(with(old, "'munge'", "munge # servers prove the key 1"));
    expect_fields(
        with(old, "cluster:", "# takes no copies: server gone\ncluster:"));
    expect_fields(
        with(fields, "version:", "# servers prove the key " KEY "\nversion:"));
    expect_fields(with(fields, "version:",
                       "# cards of 10.0.0.1: 10.0.0.1,10.0.1.1\nversion:"));
}

static void test_a_file_of_comments_is_the_same_map(void)
{
    struct cluster *file = parse(with(old, "# servers prove the key", "#"));
    struct cluster *map = parse(fields);

    CU_ASSERT_FALSE(cluster_is_outdated(file, map));
    cluster_destroy(&file);
    cluster_destroy(&map);
}

static void test_wrong_comments_and_fields_are_refused(void)
{
    static const char *const rows[][4] = {
        {old, "cdef\n", "cde\n", "line 8: server_key: is not the 64"},
        {old, KEY, "", "line 8: server_key: is not the 64"},
        {old, "10.0.1.1", "card", "line 7: servers[0].cards: is not a list"},
        {old, "4 data", "four", "line 11: this comment is not as"},
        {old, "4 data", "1 data",
         "line 11: erasure_coding.data_slices: 1 is out"},
        {old, "lost,", "lost", "line 13: this comment is not as"},
        {old, "# erasure coding", "#", "line 12: this comment is not as"},
        {old, "lost,", "wet,",
         "line 13: erasure_coding.targets[1]: slice target"},
        {old, "version:", "server_key: 1\nversion:",
         "line 8: server_key: this comment contradicts"},
        {old, "    node:", "    leaving: false\n    node:",
         "line 10: leaving: this comment"},
        {old, "    node:", "    cards: [10.0.0.1]\n    node:",
         "line 7: cards: this comment"},
        {old, "targets: []", "cards: [10.0.0.1], targets: []",
         "line 22: servers[1].cards: another server"},
        {fields, "cards of these hosts: a remark",
         "erasure coding: 4 data slices, 2 a host, last target 40003",
         "line 1: erasure_coding: this comment"},
        {fields, "cdef'", "cde'", "line 18: server_key: is not the 64"},
        {fields, "      - '10.0.0.1'\n", "", "begins with that of 10.0.0.1"},
        {fields, "leaving: true", "leaving: soon", "servers[0].leaving"},
        {fields, "- 5", "- 5\n    - 2", "deployment.etcd_hosts"},
        {fields, "copies: 2", "copies: 2x", "deployment.copies"},
        {fields, "service: '3'", "service: 1",
         "targets[1].service: is that of servers[0].targets[0] too"},
        {fields, "draining", "wet",
         "line 24: erasure_coding.targets[0]: slice"},
        {fields, "id: 40003", "id: 40004", "its id is above last_target"},
        {fields, "server: 's1'", "server: s9", "its server is not in the map"},
    };
    char error[CLUSTER_TEXT_MAX] = "";
    struct cluster *map = nullptr;

    for (size_t i = 0; i < sizeof(rows) / sizeof(*rows); i++) {
        const char *text = with(rows[i][0], rows[i][1], rows[i][2]);

        CU_ASSERT_EQUAL(cluster_parse(text, strlen(text), "", &map, error),
                        -EINVAL);
        puts(error);
        CU_ASSERT_PTR_NOT_NULL(strstr(error, rows[i][3]));
    }
}

/* What is accepted must be accepted again, and need no second migration. */
static void test_an_old_map_with_any_byte_changed_is_handled(void)
{
    static const char bytes[] = "\n :,-[{'&*#0\377";
    char text[sizeof(old)], error[CLUSTER_TEXT_MAX];

    for (size_t i = 0; i < (sizeof(old) - 1) * (sizeof(bytes) - 1); i++) {
        struct cluster *map = nullptr, *again;
        int rc;

        memcpy(text, old, sizeof(old));
        text[i % (sizeof(old) - 1)] = bytes[i / (sizeof(old) - 1)];
        rc = cluster_parse(text, strlen(text), "", &map, error);
        CU_ASSERT(rc == 0 || rc == -EINVAL);
        if (rc != 0)
            continue;
        again = parse(map->text);
        CU_ASSERT_STRING_EQUAL(again->text, map->text);
        cluster_destroy(&again);
        cluster_destroy(&map);
    }
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_comments_become_fields_once),
        UNIT_TEST(test_comments_count_as_people_have_written_them),
        UNIT_TEST(test_a_file_of_comments_is_the_same_map),
        UNIT_TEST(test_wrong_comments_and_fields_are_refused),
        UNIT_TEST(test_an_old_map_with_any_byte_changed_is_handled),
    };

    return UNIT_MAIN("map/migration", tests);
}
