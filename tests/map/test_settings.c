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

static void test_settings_that_a_file_lacks_are_named(void)
{
    struct cluster *bare = parse(text_of(5, "auth: munge", "/d"));
    struct cluster *map = parse(strdup(
        "cluster: 7d3c1a55\nversion: 5\nauth: munge\nrestored_from: 3\n"
        "server_key: "
        "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef\n"
        "erasure_coding: {data_slices: 0, per_host: 0, last_target: 40001, "
        "targets: []}\n"
        "servers:\n"
        "  - {name: s1, node: 10.0.0.1, cards: [10.0.0.1], leaving: true,\n"
        "     targets: [{id: 1, service: 1, directory: /d}]}\n"));
    char names[CLUSTER_TEXT_MAX];

    CU_ASSERT_FALSE(settings_find_lost(map, map, names));
    CU_ASSERT(settings_find_lost(map, bare, names));
    CU_ASSERT_STRING_EQUAL(
        names, "server_key, cards, leaving, erasure_coding, restored_from");
    cluster_destroy(&map);
    cluster_destroy(&bare);
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_an_edited_file_is_named_by_its_settings),
        UNIT_TEST(test_a_file_may_lag_behind_an_edit_of_the_map),
        UNIT_TEST(test_settings_that_a_file_lacks_are_named),
    };

    return UNIT_MAIN("map/settings", tests);
}
