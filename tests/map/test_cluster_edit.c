/* SPDX-License-Identifier: BSD-3-Clause */
#include "map/cluster.h"

#include "base/mem.h"
#include "tests/base/unit.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

/* Three servers; targets 1 and 2 have two copies each, 3 has one. */
static const char file[] =
    "# capstan up: kept\n"
    "cluster: 7d3c1a55\n"
    "admins: [nobody, 1001]\n"
    "etcd: [\"127.0.0.1:40007\"]\n"
    "defaults: {stripe_size: 65536}\n"
    "servers:\n"
    "  - name: s1\n"
    "    node: 10.0.0.1 # and this goes\n"
    "    targets:\n"
    "      - {id: 1, service: \"40001\", directory: \"/d/it's\"}\n"
    "    copies: [{id: 2, service: 40002, directory: /d/c1}]\n"
    "  - name: s2\n"
    "    node: 10.0.0.2\n"
    "    targets: [{id: 2, service: 40003, directory: /d/t2}]\n"
    "    copies: [{id: 1, service: 40004, directory: /d/c2}]\n"
    "  - name: s3\n"
    "    node: 10.0.0.3\n"
    "    metrics: 40006\n"
    "    targets:\n"
    "      - {id: 3, service: 40005, directory: /d/t3, buffered: false}\n";

static struct cluster *parse(const char *text)
{
    struct cluster *cluster = NULL;
    char error[CLUSTER_TEXT_MAX] = "";

    CU_ASSERT_EQUAL(cluster_parse(text, strlen(text), "file", &cluster, error),
                    0);
    CU_ASSERT_STRING_EQUAL(error, "");
    CU_ASSERT_PTR_NOT_NULL_FATAL(cluster);
    return cluster;
}

/* The map after these edits, in place of *cluster. */
static void apply(struct cluster **cluster, const struct cluster_edit *edits,
                  unsigned count)
{
    char error[CLUSTER_TEXT_MAX] = "";
    char *text = NULL;
    int rc = cluster_edit(*cluster, edits, count, &text, error);

    CU_ASSERT_STRING_EQUAL(error, "");
    CU_ASSERT_EQUAL_FATAL(rc, 0);
    cluster_destroy(cluster);
    *cluster = parse(text);
    free(text);
}

static void expect_refusal(const struct cluster_edit *edit, const char *words)
{
    struct cluster *cluster = parse(file);
    char error[CLUSTER_TEXT_MAX] = "";
    char *text = NULL;

    CU_ASSERT_EQUAL(cluster_edit(cluster, edit, 1, &text, error), -EINVAL);
    CU_ASSERT_PTR_NULL(text);
    if (strstr(error, words) == NULL)
        CU_FAIL("another refusal");
    cluster_destroy(&cluster);
}

static void expect_copy(const struct cluster *cluster, uint16_t id,
                        unsigned copy, const char *server,
                        const char *directory)
{
    const struct cluster_target *found = cluster_copy(cluster, id, copy);

    CU_ASSERT_PTR_NOT_NULL_FATAL(found);
    CU_ASSERT_STRING_EQUAL(found->server->name, server);
    CU_ASSERT_STRING_EQUAL(found->directory, directory);
}

static void test_added_copy_has_place_port_and_number_of_its_own(void)
{
    struct cluster *cluster = parse(file);
    const struct cluster_edit edit = {
        .target = 1, .server = "s3", .replaces = 0};

    apply(&cluster, &edit, 1);
    CU_ASSERT_EQUAL(cluster->version, 1);
    expect_copy(cluster, 1, 0, "s1", "/d/it's");
    expect_copy(cluster, 1, 1, "s2", "/d/c2");
    expect_copy(cluster, 1, 2, "s3", "/d/copy-1.1");
    CU_ASSERT_EQUAL(cluster_copy(cluster, 1, 2)->replaces, 0);
    /* 40006 is for metrics, 40007 for etcd. */
    CU_ASSERT_STRING_EQUAL(cluster_copy(cluster, 1, 2)->service, "40008");
    cluster_destroy(&cluster);
}

static void test_rest_of_the_file_stays(void)
{
    struct cluster *before = parse(file), *cluster = parse(file);
    const struct cluster_edit edit = {
        .target = 3, .server = "s1", .replaces = COPY_NONE};
    char error[CLUSTER_TEXT_MAX];

    apply(&cluster, &edit, 1);
    CU_ASSERT_PTR_NOT_NULL(strstr(cluster->text, "# capstan up: kept\n"));
    CU_ASSERT_TRUE(cluster_may_follow(before, cluster, error));
    for (unsigned id = 1; id <= 3; id++)
        CU_ASSERT_TRUE(
            cluster_is_same_place(cluster_copy(before, (uint16_t)id, 0),
                                  cluster_copy(cluster, (uint16_t)id, 0)));
    CU_ASSERT_EQUAL(cluster->stripe_size, 65536);
    CU_ASSERT_EQUAL(cluster->auth.admins_count, 2);
    CU_ASSERT_FALSE(cluster_target(cluster, 3)->is_buffered);
    CU_ASSERT_STRING_EQUAL(cluster->servers[2].metrics_port, "40006");
    cluster_destroy(&cluster);
    cluster_destroy(&before);
}

static void test_entry_of_a_target_moves_when_its_copy_goes(void)
{
    struct cluster *cluster = parse(file);
    const struct cluster_edit edits[] = {
        {.target = 1, .is_removal = true, .copy = 0},
        {.target = 1,
         .server = "s3",
         .directory = "/e",
         .replaces = COPY_NONE}};

    apply(&cluster, edits, 2);
    CU_ASSERT_EQUAL(cluster_copies(cluster_target(cluster, 1)), 2);
    CU_ASSERT_EQUAL(cluster_target(cluster, 1)->copy, 1);
    expect_copy(cluster, 1, 2, "s3", "/e");
    CU_ASSERT_EQUAL(cluster->servers[0].targets_count, 0);
    cluster_destroy(&cluster);
}

static void test_server_can_be_emptied_and_used_again(void)
{
    struct cluster *cluster = parse(file);
    const struct cluster_edit leave[] = {
        {.target = 1, .is_removal = true, .copy = 0},
        {.target = 2, .is_removal = true, .copy = 1}};
    const struct cluster_edit back = {
        .target = 1, .server = "s1", .replaces = 1};

    apply(&cluster, leave, 2);
    CU_ASSERT_EQUAL(cluster->servers[0].targets_count, 0);
    CU_ASSERT_EQUAL(cluster->servers[0].copies_count, 0);
    apply(&cluster, &back, 1);
    expect_copy(cluster, 1, 2, "s1", "/d/copy-1.2");
    /* With the copy goes the word that it is replaced. */
    apply(&cluster,
          &(struct cluster_edit){.target = 1, .is_removal = true, .copy = 1},
          1);
    CU_ASSERT_EQUAL(cluster_copy(cluster, 1, 2)->replaces, COPY_NONE);
    CU_ASSERT_EQUAL(cluster->version, 3);
    cluster_destroy(&cluster);
}

static void test_numbers_are_used_again_late(void)
{
    struct cluster *cluster = parse(file);
    unsigned copy = 1;

    for (unsigned i = 0; i < 8; i++) {
        const struct cluster_edit edits[] = {
            {.target = 1, .is_removal = true, .copy = copy},
            {.target = 1,
             .server = i % 2 == 0 ? "s3" : "s2",
             .replaces = COPY_NONE}};

        apply(&cluster, edits, 2);
        CU_ASSERT_PTR_NULL(cluster_copy(cluster, 1, copy));
        for (copy = 3; cluster_copy(cluster, 1, copy) == NULL; copy--)
            ;
        if (copy == 0) /* the one that stays */
            break;
    }
    CU_ASSERT_EQUAL(cluster_copies(cluster_target(cluster, 1)), 2);
    cluster_destroy(&cluster);
}

static void test_edits_that_break_a_rule_are_refused(void)
{
    const struct cluster_edit no_server = {.target = 1, .server = "s9"};
    const struct cluster_edit no_target = {.target = 7, .server = "s3"};
    const struct cluster_edit twice = {.target = 1, .server = "s2"};
    const struct cluster_edit last = {.target = 3, .is_removal = true};
    const struct cluster_edit none = {
        .target = 1, .is_removal = true, .copy = 3};

    expect_refusal(&no_server, "there is no server s9");
    expect_refusal(&no_target, "there is no target 7");
    expect_refusal(&twice, "server s2 has target 1 already");
    expect_refusal(&last, "is the only one of target 3");
    expect_refusal(&none, "target 1 has no copy 3");
}

static void test_of_two_maps_of_one_version_that_in_etcd_counts(void)
{
    const struct cluster_edit edit = {
        .target = 1, .server = "s3", .replaces = COPY_NONE};
    struct cluster *old = parse(file), *ours = parse(file);
    struct cluster *same = parse(file), *other = parse(file);

    apply(&ours, NULL, 0);
    apply(&same, NULL, 0);
    apply(&other, &edit, 1);
    CU_ASSERT_EQUAL(ours->version, other->version);
    CU_ASSERT_TRUE(cluster_is_outdated(old, ours));
    CU_ASSERT_FALSE(cluster_is_outdated(ours, old));
    CU_ASSERT_TRUE(cluster_is_outdated(ours, other));
    CU_ASSERT_TRUE(cluster_is_outdated(other, ours));
    /* A comment is no difference. */
    memcpy(strstr(same->text, "kept"), "lost", 4);
    CU_ASSERT_FALSE(cluster_is_outdated(ours, same));
    cluster_destroy(&old);
    cluster_destroy(&ours);
    cluster_destroy(&same);
    cluster_destroy(&other);
}

static void test_a_copy_moves_within_its_server_and_is_discarded(void)
{
    struct cluster *cluster = parse(file);
    const struct cluster_edit begin[] = {
        {.kind = CLUSTER_EDIT_DISK, .server = "s3", .directory = "/e"},
        {.target = 3,
         .server = "s3",
         .disk = "/e",
         .fill_mib_s = 7,
         .discards = true}};
    const struct cluster_edit end = {
        .target = 3, .is_removal = true, .discards = true};
    const struct cluster_edit again = {
        .target = 1, .server = "s3", .directory = "/d/t3"};
    char error[CLUSTER_TEXT_MAX], *text;

    apply(&cluster, begin, 2);
    expect_copy(cluster, 3, 1, "s3", "/e/copy-3.1");
    CU_ASSERT_EQUAL(cluster_copy(cluster, 3, 1)->fill_mib_s, 7);
    CU_ASSERT(cluster_copy(cluster, 3, 1)->discards);
    CU_ASSERT_EQUAL(cluster->servers[2].discards_count, 0);
    apply(&cluster, &end, 1);
    CU_ASSERT_EQUAL(cluster_copy(cluster, 3, 1)->fill_mib_s, 0);
    CU_ASSERT_FALSE(cluster_copy(cluster, 3, 1)->discards);
    CU_ASSERT_EQUAL_FATAL(cluster->servers[2].discards_count, 1);
    CU_ASSERT_STRING_EQUAL(cluster->servers[2].discards[0], "/d/t3");
    CU_ASSERT_EQUAL(cluster_edit(cluster, &again, 1, &text, error), -EINVAL);
    CU_ASSERT_PTR_NOT_NULL(strstr(error, "is to be deleted"));
    apply(
        &cluster,
        &(struct cluster_edit){.kind = CLUSTER_EDIT_DISCARDED, .server = "s3"},
        1);
    apply(&cluster, &again, 1);
    cluster_destroy(&cluster);
}

static void test_servers_come_and_go_only_empty(void)
{
    struct cluster *cluster = parse(file);
    struct cluster_edit edit = {.kind = CLUSTER_EDIT_SERVER,
                                .server = "s4",
                                .node = "d",
                                .directory = "/e"};

    apply(&cluster, &edit, 1);
    CU_ASSERT_STRING_EQUAL(cluster_server(cluster, "s4")->disks[0], "/e");
    edit.is_removal = true;
    apply(&cluster, &edit, 1);
    CU_ASSERT_EQUAL(cluster->servers_count, 3);
    edit.server = "s2";
    expect_refusal(&edit, "server s2 has copies");
    cluster_destroy(&cluster);
}

static void test_file_that_drops_a_copy_never_counts(void)
{
    const struct cluster_edit move[] = {
        {.target = 3, .server = "s1", .replaces = COPY_NONE},
        {.target = 3, .is_removal = true, .copy = 0}};
    const struct cluster_edit raise = {.kind = CLUSTER_EDIT_VERSION,
                                       .version = 100};
    struct cluster *first = parse(file), *known = parse(file);
    char text[CLUSTER_TEXT_MAX];

    CU_ASSERT_EQUAL(cluster_choose(first, NULL, text), CLUSTER_FILE);
    CU_ASSERT_EQUAL(cluster_choose(first, known, text), CLUSTER_FILE);
    apply(&known, move, 2);
    CU_ASSERT_EQUAL(cluster_choose(first, known, text), CLUSTER_KNOWN);
    apply(&first, &raise, 1);
    CU_ASSERT_EQUAL(cluster_choose(first, known, text), CLUSTER_CONFLICT);
    CU_ASSERT_PTR_NOT_NULL(strstr(text, "copy 1 of target 3"));
    cluster_destroy(&first);
    first = parse(known->text);
    apply(&first, &raise, 1);
    CU_ASSERT_EQUAL(cluster_choose(first, known, text), CLUSTER_FILE);
    cluster_destroy(&first);
    cluster_destroy(&known);
}

static void test_each_restore_outdoes_the_last_whatever_the_clock(void)
{
    struct cluster_edit edit = {.kind = CLUSTER_EDIT_VERSION};
    struct cluster *cluster = parse(file);
    uint64_t before = cluster_incarnation(cluster);

    CU_ASSERT_EQUAL(before, 0);
    for (unsigned i = 0; i < 3; i++) {
        edit.version =
            cluster_next_incarnation(cluster, i == 1 ? 1800000000 : 5);
        apply(&cluster, &edit, 1);
        CU_ASSERT(cluster_incarnation(cluster) > before);
        before = cluster_incarnation(cluster);
        apply(&cluster, NULL, 0);
        CU_ASSERT_EQUAL(cluster_incarnation(cluster), before);
    }
    cluster_destroy(&cluster);
}

static void test_leaving_mark_outlasts_other_edits(void)
{
    struct cluster_edit mark = {.kind = CLUSTER_EDIT_LEAVING, .server = "s2"};
    struct cluster *cluster = parse(file);

    apply(&cluster, &mark, 1);
    apply(&cluster, NULL, 0);
    CU_ASSERT_FALSE(cluster->servers[0].is_leaving);
    CU_ASSERT_TRUE(cluster->servers[1].is_leaving);
    mark.is_removal = true;
    apply(&cluster, &mark, 1);
    CU_ASSERT_FALSE(cluster->servers[1].is_leaving);
    cluster_destroy(&cluster);
}

static void test_buffered_follows_moves_and_repairs(void)
{
    struct cluster *cluster = parse(file);
    const struct cluster_edit edits[] = {
        {.target = 3, .server = "s1", .replaces = 0},
        {.target = 3, .is_removal = true, .copy = 0},
        {.target = 3, .server = "s2", .replaces = COPY_NONE},
        {.target = 1, .server = "s3", .replaces = 0}};

    apply(&cluster, edits, 1);
    apply(&cluster, edits + 1, 2);
    apply(&cluster, edits + 3, 1);
    CU_ASSERT_FALSE(cluster_copy(cluster, 3, 1)->is_buffered);
    CU_ASSERT_FALSE(cluster_copy(cluster, 3, 2)->is_buffered);
    CU_ASSERT(cluster_copy(cluster, 1, 2)->is_buffered);
    CU_ASSERT_FALSE(cluster_copy(cluster, 1, 2)->caches_all);
    cluster_destroy(&cluster);
}

static void test_cards_belong_to_an_address(void)
{
    static const char *const wrong[] = {"", "10.0.0.2,", "10.0.0.2,ib0",
                                        "10.1.0.2,10.0.0.2",
                                        "10.0.0.2,10.0.0.2"};
    struct cluster *cluster = parse(file);
    struct cluster_edit edit = {
        .kind = CLUSTER_EDIT_ADDRESS, .server = "s2", .node = "10.0.0.2"};

    for (size_t i = 0; i < sizeof(wrong) / sizeof(*wrong); i++) {
        edit.cards = wrong[i];
        expect_refusal(&edit, "servers[1].cards");
    }
    edit.cards = "10.0.0.2,10.1.0.2";
    apply(&cluster, &edit, 1);
    edit.cards = "10.0.0.2,10.2.0.2";
    apply(&cluster, &edit, 1);
    edit.cards = NULL;
    apply(&cluster, &edit, 1);
    CU_ASSERT_STRING_EQUAL(cluster_cards(cluster, 0), "10.0.0.1");
    CU_ASSERT_STRING_EQUAL(cluster_cards(cluster, 1), "10.0.0.2,10.2.0.2");
    edit.node = "10.0.0.20";
    apply(&cluster, &edit, 1);
    CU_ASSERT_PTR_NULL(cluster->servers[1].cards);
    cluster_destroy(&cluster);
}

static void test_cards_outlast_the_server_that_lists_them(void)
{
    struct cluster *cluster = parse("cluster: 1\nservers:\n"
                                    "  - {name: a, node: 10.0.0.1, cards: "
                                    "[10.0.0.1, 10.1.0.1], targets: []}\n"
                                    "  - {name: b, node: 10.0.0.1, targets: "
                                    "[{id: 1, service: 1, directory: /d}]}\n");

    apply(&cluster,
          &(struct cluster_edit){
              .kind = CLUSTER_EDIT_SERVER, .server = "a", .is_removal = true},
          1);
    CU_ASSERT_STRING_EQUAL(cluster_cards(cluster, 0), "10.0.0.1,10.1.0.1");
    cluster_destroy(&cluster);
}

static void test_any_name_is_written_so_that_it_reads_the_same(void)
{
    static const char *const names[] = {
        "/a: #b", "/'\"\\",        "- a",         " a ",   "no",
        "~",      "/donn\u00e9es", "/a\u2028- b", "/a\x7f"};
    struct cluster_edit edit = {
        .target = 3, .server = "s1", .replaces = COPY_NONE};

    for (size_t i = 0; i < sizeof(names) / sizeof(*names); i++) {
        struct cluster *cluster = parse(file);

        edit.directory = names[i];
        apply(&cluster, &edit, 1);
        expect_copy(cluster, 3, 1, "s1", names[i]);
        cluster_destroy(&cluster);
    }
    edit.directory = "/a\nb";
    expect_refusal(&edit, "control character");
    edit.directory = "/\377";
    expect_refusal(&edit, "is not UTF-8");
}

/* Fail allocation 0, 1, 2 ... until the edits survive, whole. */
static void test_no_memory_gives_no_partial_map(void)
{
    const struct cluster_edit edits[] = {
        {.kind = CLUSTER_EDIT_SERVER,
         .server = "s4",
         .node = "10.0.0.4",
         .cards = "10.0.0.4,10.1.0.4",
         .directory = "/e"},
        {.target = 3, .server = "s4", .replaces = 0, .discards = true},
        {.target = 3, .is_removal = true, .discards = true},
        {.kind = CLUSTER_EDIT_SLICE_TARGET,
         .server = "s4",
         .disk = "/e",
         .slice_state = SLICE_NEW}};
    struct cluster *cluster = parse(file);
    char error[CLUSTER_TEXT_MAX], *whole = NULL, *text = NULL;
    int rc = -ENOMEM;

    CU_ASSERT_EQUAL_FATAL(cluster_edit(cluster, edits, 4, &whole, error), 0);
    for (int n = 0; rc == -ENOMEM; n++) {
        mem_fault_set(n);
        rc = cluster_edit(cluster, edits, 4, &text, error);
        mem_fault_set(-1);
    }
    CU_ASSERT_EQUAL_FATAL(rc, 0);
    CU_ASSERT_STRING_EQUAL(text, whole);
    free(text);
    free(whole);
    cluster_destroy(&cluster);
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_added_copy_has_place_port_and_number_of_its_own),
        UNIT_TEST(test_rest_of_the_file_stays),
        UNIT_TEST(test_entry_of_a_target_moves_when_its_copy_goes),
        UNIT_TEST(test_server_can_be_emptied_and_used_again),
        UNIT_TEST(test_numbers_are_used_again_late),
        UNIT_TEST(test_edits_that_break_a_rule_are_refused),
        UNIT_TEST(test_a_copy_moves_within_its_server_and_is_discarded),
        UNIT_TEST(test_servers_come_and_go_only_empty),
        UNIT_TEST(test_of_two_maps_of_one_version_that_in_etcd_counts),
        UNIT_TEST(test_file_that_drops_a_copy_never_counts),
        UNIT_TEST(test_each_restore_outdoes_the_last_whatever_the_clock),
        UNIT_TEST(test_buffered_follows_moves_and_repairs),
        UNIT_TEST(test_cards_belong_to_an_address),
        UNIT_TEST(test_cards_outlast_the_server_that_lists_them),
        UNIT_TEST(test_any_name_is_written_so_that_it_reads_the_same),
        UNIT_TEST(test_no_memory_gives_no_partial_map),
        UNIT_TEST(test_leaving_mark_outlasts_other_edits),
    };

    return UNIT_MAIN("cluster_edit", tests);
}
