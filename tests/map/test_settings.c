/* SPDX-License-Identifier: BSD-3-Clause */
#include "map/settings.h"

#include "tests/base/unit.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static char *text_of(unsigned version, const char *lines, const char *directory)
{
    char *text;

    CU_ASSERT_FATAL(
        asprintf(&text,
                 "cluster: 7d3c1a55\nversion: %u\n%s\n"
                 "servers:\n"
                 "  - name: s1\n"
                 "    node: 10.0.0.1\n"
                 "    targets: [{id: 1, service: 1, directory: %s}]\n",
                 version, lines, directory) > 0);
    return text;
}

/* Takes the text. */
static struct cluster *parse(char *text)
{
    char error[CLUSTER_TEXT_MAX];
    struct cluster *cluster = NULL;

    CU_ASSERT_EQUAL_FATAL(
        cluster_parse(text, strlen(text), "", &cluster, error), 0);
    free(text);
    return cluster;
}

/* What a map ignores of such a file. */
static const char *ignored(const struct cluster *map, unsigned version,
                           const char *lines, const char *directory)
{
    static char names[CLUSTER_TEXT_MAX];
    struct cluster *file = parse(text_of(version, lines, directory));
    bool is_found = settings_find_ignored(map, file, names);

    CU_ASSERT_EQUAL(is_found, names[0] != '\0');
    cluster_destroy(&file);
    return names;
}

static void test_an_edited_file_is_named_by_its_settings(void)
{
    struct cluster *map =
        parse(text_of(5, "etcd: [\"a:1\"]\nadmins: [7, 8]", "/d"));

    CU_ASSERT_STRING_EQUAL(ignored(map, 0, "admins: [8, 7]", "/moved"), "");
    CU_ASSERT_STRING_EQUAL(ignored(map, 5, "admins: [7, 8]", "/moved"),
                           "the places of copies");
    CU_ASSERT_STRING_EQUAL(ignored(map, 9, "admins: [7, 8]", "/d"), "");
    CU_ASSERT_STRING_EQUAL(
        ignored(map, 0, "auth: munge\netcd: [\"b:1\"]", "/d"),
        "auth, admins, etcd");
    cluster_destroy(&map);
}

static void test_a_file_may_lag_behind_an_edit_of_the_map(void)
{
    struct cluster *before = parse(text_of(5, "admins: [7]", "/d")), *map;
    char *text = text_of(6, "admins: [8]", "/d"), error[CLUSTER_TEXT_MAX];

    CU_ASSERT_EQUAL_FATAL(settings_note_changes(before, &text), 0);
    cluster_destroy(&before);
    before = parse(text);
    CU_ASSERT_EQUAL_FATAL(cluster_edit(before, NULL, 0, &text, error), 0);
    map = parse(text); /* the note outlives further versions */
    CU_ASSERT_STRING_EQUAL(ignored(map, 5, "admins: [7]", "/d"), "");
    CU_ASSERT_STRING_EQUAL(ignored(map, 5, "admins: [9]", "/d"), "admins");
    CU_ASSERT_STRING_EQUAL(ignored(map, 6, "admins: [7]", "/d"), "admins");
    cluster_destroy(&before);
    cluster_destroy(&map);
}

#define HALF_KEY "0123456789abcdef0123456789abcdef"

/* Every comment that release 0.7 writes. */
static const char notes[] =
    "# capstan up: cluster 7d3c1a55 servers 3 targets 4 stripe_size 8192 "
    "provider shm\n"
    "# `capstan up` may write this file anew; do not edit it.\n"
    "# copies of each target: 2\n"
    "# ids of targets go round the servers\n"
    "# members of etcd reach each other at port 2380\n"
    "# members of etcd run on hosts 1 5 3\n"
    "# somebody's remark\n"
    "# cards of 10.0.0.1: 10.0.0.1,10.0.1.1\n"
    "# servers prove the key " HALF_KEY HALF_KEY "\n"
    "# restored from the map of version 1798761600000000007\n"
    "# takes no copies: server s1\n"
    "# erasure coding: 4 data slices, 2 a host, last target 40003\n"
    "# slice target 40001 draining, host 7, server s1, service 2: /it's: #1\n"
    "# slice target 40003 lost, host 0, server s1, service 3: /e\n";

static char *text_with_fields(void)
{
    char *bare = text_of(5, "auth: munge", "/d"), *text, *fields = NULL;

    CU_ASSERT_FATAL(asprintf(&text, "%s%s", notes, bare) > 0);
    CU_ASSERT_EQUAL_FATAL(settings_as_fields(text, &fields), 0);
    free(text);
    free(bare);
    return fields;
}

static void test_fields_become_the_comments_that_old_clients_read(void)
{
    struct cluster *map, *bare = parse(text_of(5, "auth: munge", "/d"));
    char *fields = text_with_fields(), names[CLUSTER_TEXT_MAX];

    CU_ASSERT_NSTRING_EQUAL(fields, "# somebody's remark\n", 20);
    CU_ASSERT_PTR_NULL(strstr(fields, "\n#"));
    map = parse(fields);
    CU_ASSERT_NSTRING_EQUAL(map->text, notes, strlen(notes));
    CU_ASSERT_STRING_EQUAL(map->auth.key, HALF_KEY HALF_KEY);
    CU_ASSERT_FALSE(settings_find_lost(map, map, names));
    CU_ASSERT(settings_find_lost(map, bare, names));
    CU_ASSERT_STRING_EQUAL(
        names, "server_key, cards, leaving, erasure_coding, restored_from");
    cluster_destroy(&map);
    cluster_destroy(&bare);
}

static void test_wrong_fields_are_refused(void)
{
    static const char *const rows[][3] = {
        {"cdef'", "cde'", "line 11: server_key: is not the 64"},
        {"somebody's remark",
         "servers prove the key " HALF_KEY "00000000000000000000000000000000",
         "server_key: a comment says otherwise"},
        {"somebody's remark", "cards of 10.0.0.1: 10.0.0.1,10.9.9.9",
         "servers[0].cards: a comment says otherwise"},
        {"somebody's remark",
         "erasure coding: 4 data slices, 2 a host, last target 40003",
         "erasure_coding: is given in comments too"},
        {"10.0.1.1", "card", "servers[0].cards: is not a list"},
        {"[10.0.0.1,", "[", "that one's first"},
        {"leaving: true", "leaving: soon", "servers[0].leaving"},
        {"[1, 5, 3]", "[1, 5, 3, 2]", "deployment.etcd_hosts"},
        {"copies: 2", "copies: 2x", "deployment.copies"},
        {"draining", "wet", "erasure_coding.targets[0].state"},
        {"id: 40003", "id: 40004", "erasure_coding.targets[1].id"},
        {"'/e'", "\"/e\\nroot_squash: true\"", "targets[1].directory"},
        {"server: 's1'", "server: s9", "its server is not in the map"},
    };
    char *good = text_with_fields(), text[2048], error[CLUSTER_TEXT_MAX] = "";
    struct cluster *map = NULL;

    for (size_t i = 0; i < sizeof(rows) / sizeof(*rows); i++) {
        const char *at = strstr(good, rows[i][0]);

        CU_ASSERT_PTR_NOT_NULL_FATAL(at);
        snprintf(text, sizeof(text), "%.*s%s%s", (int)(at - good), good,
                 rows[i][1], at + strlen(rows[i][0]));
        CU_ASSERT_EQUAL(cluster_parse(text, strlen(text), "", &map, error),
                        -EINVAL);
        puts(error);
        CU_ASSERT_PTR_NOT_NULL(strstr(error, rows[i][2]));
    }
    free(good);
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_an_edited_file_is_named_by_its_settings),
        UNIT_TEST(test_a_file_may_lag_behind_an_edit_of_the_map),
        UNIT_TEST(test_fields_become_the_comments_that_old_clients_read),
        UNIT_TEST(test_wrong_fields_are_refused),
    };

    return UNIT_MAIN("map/settings", tests);
}
