/* SPDX-License-Identifier: BSD-3-Clause */
#include "console/progress.c"
#include "admin/status/copies.c"
#include "admin/status/health.c"
#include "admin/status/look.c"
#include "admin/status/overview.c"
#include "admin/status/safety.c"

#include "tests/base/unit.h"

#include <stdlib.h>

#define MANY 100

static struct capstan_answer answers[MANY];
static struct health_target targets[MANY];
static struct capstan_copies copies[MANY];
static struct trouble trouble_list[TROUBLES_SHARED + MANY];
static struct troubles troubles = {.list = trouble_list,
                                   .room = TROUBLES_SHARED + MANY};
static char servers[MANY][8];

/* What the library would have said. */
/* The functions below stand in for the library's, and do not look into it. */
static struct capstan_session *const no_session = (void *)answers;

size_t capstan_target_count(const struct capstan_session *session)
{
    (void)session;
    return MANY;
}

void capstan_target_info(const struct capstan_session *session, size_t index,
                         struct capstan_target *target_out)
{
    (void)session;
    *target_out = targets[index].where;
}

static size_t nasked; /* for their counters */

int capstan_cluster_counters(struct capstan_session *session,
                             struct capstan_answer *asked, size_t count)
{
    (void)session;
    for (size_t i = 0; i < count; i++) {
        asked[i].count = 1;
        asked[i].counters[0].name = "requests";
    }
    nasked = count;
    return 0;
}

int capstan_cluster_copies(struct capstan_session *session,
                           struct capstan_copies *list, size_t n)
{
    (void)session;
    for (size_t i = 0; i < n; i++)
        list[i] = copies[i];
    return 0;
}

uint64_t tool_now_ns(void)
{
    return 0;
}

const char *capstan_session_map(const struct capstan_session *session,
                                uint64_t *version_out)
{
    (void)session;
    *version_out = 0;
    return "the map";
}

int capstan_errno(int code)
{
    return -code;
}

static void set(size_t index, const char *name, uint64_t value)
{
    struct capstan_answer *answer = &answers[index];
    size_t i = 0;

    while (i < answer->count && strcmp(answer->counters[i].name, name) != 0)
        i++;
    answer->counters[i].name = name;
    answer->counters[i].value = value;
    answer->count += i == answer->count;
}

/* Targets 1, 2, ... that are well, two a server. */
static void make(size_t count)
{
    memset(answers, 0, sizeof(answers));
    memset(targets, 0, sizeof(targets));
    for (size_t i = 0; i < count; i++) {
        snprintf(servers[i], sizeof(servers[i]), "s%zu", i / 2 + 1);
        targets[i].where = (struct capstan_target){
            (uint16_t)(i + 1), servers[i], "host", "1", "/d"};
        targets[i].answer = &answers[i];
        answers[i].target = (uint16_t)(i + 1);
        set(i, "space_total", 1000);
        set(i, "space_free", 500);
        set(i, "version", 1002003);
        set(i, "file_system", i / 2 + 7);
        copies[i] = (struct capstan_copies){
            .target = (uint16_t)(i + 1),
            .count = 1,
            .copies = {{.server = servers[i], .node = "host"}}};
    }
}

/* Each target has a copy on the next server; its own entry serves. */
static void copy(size_t count)
{
    static const char *const nodes[] = {"n1", "n2", "n3", "n4"};

    for (size_t i = 0; i < count; i++) {
        size_t next = (i + 2) % count;

        copies[i].count = 2;
        copies[i].copies[0].state = CAPSTAN_COPY_SERVES;
        copies[i].copies[0].node = nodes[i / 2];
        copies[i].copies[1] =
            (struct capstan_copy){.copy = 1,
                                  .server = servers[next],
                                  .node = nodes[next / 2],
                                  .state = CAPSTAN_COPY_SYNCED};
        targets[i].copies = &copies[i];
        set(i, "copies", 2);
        set(i, "copies_in_sync", 2);
    }
}

static void down(size_t index, int rc, const char *error)
{
    answers[index].rc = rc;
    answers[index].count = 0;
    snprintf(answers[index].error, sizeof(answers[index].error), "%s", error);
}

static void expect(size_t index, bool is_fault, const char *text,
                   const char *remedy)
{
    CU_ASSERT_FATAL(index < troubles.count);
    CU_ASSERT_EQUAL(troubles.list[index].is_fault, is_fault);
    CU_ASSERT_STRING_EQUAL(troubles.list[index].text, text);
    CU_ASSERT_PTR_NOT_NULL(strstr(troubles.list[index].remedy, remedy));
}

static void test_a_cluster_without_trouble_is_well(void)
{
    make(4);
    health_check(targets, 4, NULL, &troubles);
    CU_ASSERT_EQUAL(troubles.count, 0);
    CU_ASSERT_EQUAL(health_of(&answers[0]), HEALTH_UP);
}

static void test_silent_targets_are_told_by_server(void)
{
    make(6);
    down(0, -ETIMEDOUT, "no answer");
    down(1, -ETIMEDOUT, "no answer");
    down(5, -EPROTO, "speaks another version");
    health_check(targets, 6, NULL, &troubles);
    CU_ASSERT_EQUAL(troubles.count, 2);
    CU_ASSERT_EQUAL(troubles.faults, 2);
    expect(0, true, "targets 1, 2 (s1): down: no answer",
           "on host: journalctl");
    expect(1, true, "target 6 (s3): down: speaks another version",
           "install one version");
    health_check(targets, 6, "/r", &troubles);
    expect(0, true, "targets 1, 2 (s1): down: no answer",
           "capstan up --root '/r'");
}

static void test_what_is_wrong_is_told_in_words(void)
{
    make(4);
    set(0, "is_full", 1);
    set(0, "space_free", 0);
    set(1, "damaged", 3);
    set(2, "space_free", 49);
    set(2, "space_total", 1000);
    set(3, "sums_on_the_way", 1);
    health_check(targets, 4, NULL, &troubles);
    CU_ASSERT_EQUAL(troubles.count, 4);
    CU_ASSERT_EQUAL(troubles.faults, 2);
    expect(0, true, "target 1 (s1): full: data and new files are refused",
           "remove files");
    expect(1, true, "target 2 (s1): blocks did not fit their checksums",
           "capstan scrub");
    expect(2, false, "target 4 (s2): data came damaged, and were sent again",
           "cables");
    expect(3, false, "target 3 (s2): nearly full", "make room");
    CU_ASSERT_STRING_EQUAL(health_word(health_of(&answers[0])), "full");
    CU_ASSERT_STRING_EQUAL(health_word(health_of(&answers[1])), "damaged");
    CU_ASSERT_STRING_EQUAL(health_word(health_of(&answers[2])), "nearly full");
    CU_ASSERT_STRING_EQUAL(health_word(health_of(&answers[3])), "up");
}

static void test_a_refusal_is_no_failure_of_the_server(void)
{
    make(4);
    for (size_t i = 0; i < 4; i++)
        down(i, -EACCES, "no proof");
    health_check(targets, 4, NULL, &troubles);
    CU_ASSERT_EQUAL(troubles.count, 1);
    expect(0, true, "targets 1, 2, 3, 4 (s1, s2): no proof", "");
    CU_ASSERT_STRING_EQUAL(health_word(health_of(&answers[0])), "refused");
}

static void test_servers_of_two_releases_are_no_fault(void)
{
    make(4);
    set(3, "version", 1003000);
    health_check(targets, 4, NULL, &troubles);
    CU_ASSERT_EQUAL(troubles.count, 0);
}

static void test_all_troubles_at_once_have_room(void)
{
    make(MANY);
    down(0, -EACCES, "no proof");
    for (size_t i = 1; i < MANY - 2; i++)
        down(i, -ETIMEDOUT, "no answer");
    for (size_t i = MANY - 2; i < MANY; i++) {
        set(i, "is_full", i % 2);
        set(i, "space_free", 0);
        set(i, "damaged", 1);
        set(i, "damaged_sums", 1);
        set(i, "sums_on_the_way", 1);
    }
    health_check(targets, MANY, NULL, &troubles);
    CU_ASSERT_EQUAL(troubles.count, 15);
    expect(8, true, "41 more servers have targets that are down", "--all");
}

static struct overview_target shown[MANY];

/* @return how many lines; *page_out is the caller's. */
static unsigned print_page(size_t count, char **page_out)
{
    FILE *kept = stdout;
    unsigned lines = 0;
    size_t len;

    for (size_t i = 0; i < count; i++)
        shown[i] = (struct overview_target){
            .where = targets[i].where,
            .health = health_of(&answers[i]),
            .file_system = look_value(&answers[i], "file_system"),
            .total_bytes = (uint64_t)4 << 30,
            .free_bytes = (uint64_t)1 << 30,
            .read_rate = 1e6};
    health_check(targets, count, NULL, &troubles);
    stdout = open_memstream(page_out, &len);
    overview_print("/c", "munge", "full", shown, count, &troubles);
    fclose(stdout);
    stdout = kept;
    for (const char *at = *page_out; *at != '\0'; at++)
        lines += *at == '\n';
    return lines;
}

static void test_targets_of_one_file_system_share_its_space(void)
{
    char *page;

    make(4);
    print_page(4, &page);
    CU_ASSERT_PTR_NOT_NULL(
        strstr(page, "/c: all is well\n2.0 GiB of 8.0 GiB free; MB/s: 4.0 "
                     "read, 0.0 written; authentication: munge\n"
                     "redundancy: full\n"));
    free(page);
}

static void test_any_number_of_targets_fits_a_screen(void)
{
    char *page;

    make(MANY);
    down(70, -ETIMEDOUT, "no answer");
    CU_ASSERT(print_page(16, &page) <= 24);
    free(page);
    CU_ASSERT(print_page(32, &page) <= 24);
    CU_ASSERT_PTR_NOT_NULL(strstr(page, "s16 "));
    free(page);
    CU_ASSERT(print_page(MANY, &page) <= 24);
    CU_ASSERT_PTR_NULL(strstr(page, "s35 "));
    CU_ASSERT_PTR_NOT_NULL(strstr(page, "s36            1 not up"));
    CU_ASSERT_PTR_NOT_NULL(strstr(page, "and 49 more servers"));
    free(page);
}

/*
 * Copies.
 */

static const char *redundancy(size_t count, const char *root)
{
    static struct redundancy found;

    redundancy_assess(answers, copies, count, root, &found);
    return found.text;
}

static void test_redundancy_is_one_line(void)
{
    make(6);
    CU_ASSERT_STRING_EQUAL(redundancy(6, NULL), "");
    copy(6);
    CU_ASSERT_STRING_EQUAL(redundancy(6, NULL), "full");
    set(0, "copies_in_sync", 1);
    set(3, "copies_in_sync", 1);
    CU_ASSERT_STRING_EQUAL(redundancy(6, NULL), "degraded: 2 targets");
    set(0, "fill_done", 300);
    set(0, "fill_left", 100);
    set(3, "fill_done", 130);
    set(3, "fill_left", 470);
    set(3, "fill_seconds", 125);
    CU_ASSERT_STRING_EQUAL(redundancy(6, NULL),
                           "degraded: 2 targets, 43 % copied, 3 min left");
    copies[0].copies[1].state = copies[1].copies[1].state = CAPSTAN_COPY_AWAY;
    copies[1].copies[1].server = servers[0];
    copies[2].copies[1].state = CAPSTAN_COPY_AWAY; /* it may not be asked */
    copies[2].copies[1].rc = -EACCES;
    set(3, "fill_left", 0);
    set(0, "fill_left", 0);
    set(3, "fill_seconds", 7);
    CU_ASSERT_STRING_EQUAL(redundancy(6, NULL),
                           "degraded: 2 targets, 99 % copied, 7 s left, server "
                           "s2 is away, server s1 is away");
}

static void test_a_copy_that_is_away_is_named_by_its_own_server(void)
{
    make(6);
    copy(6);
    for (size_t i = 0; i < 3; i++) {
        set(i, "copies_in_sync", 1);
        copies[i].copies[1].state = CAPSTAN_COPY_AWAY;
        copies[i].copies[1].server = i == 1 ? "s8" : "s9";
    }
    set(3, "copies_in_sync", 1);
    copies[3].copies[1].state = CAPSTAN_COPY_FILLED;
    health_check(targets, 6, "/r", &troubles);
    CU_ASSERT_EQUAL(troubles.count, 2);
    expect(0, true, "targets 1, 2, 3 (s9, s8): the copy there is away",
           "capstan up --root '/r'");
    expect(1, true, "target 4 (s2): a copy is lost, or is being filled",
           "capstan target show");
    health_check(targets, 6, NULL, &troubles);
    expect(0, true, "targets 1, 2, 3 (s9, s8): the copy there is away",
           "on that server's host: journalctl");
}

/* The copy of target 3 waits for its own entry, on server s2. */
static void lose_target_3(enum capstan_copy_state state)
{
    copies[2].copies[0].state = CAPSTAN_COPY_AWAY;
    copies[2].copies[0].rc = -ETIMEDOUT;
    copies[2].copies[1].state = state;
    snprintf(copies[2].copies[1].error, sizeof(copies[2].copies[1].error),
             "connection refused");
}

static void test_a_target_that_nobody_serves_says_what_it_waits_for(void)
{
    struct capstan_copies *list;
    char text[COPIES_TEXT_MAX];

    make(6);
    copy(6);
    lose_target_3(CAPSTAN_COPY_WAITS_NEWER);
    copies_say(copies[2].copies, 2, 1, text);
    CU_ASSERT_STRING_EQUAL(text, "waits for the copy on server s2");
    CU_ASSERT_EQUAL(copies_ask(no_session, answers, 6, &list), 0);
    free(list);
    CU_ASSERT_EQUAL(nasked, 5);
    CU_ASSERT_EQUAL(answers[2].rc, -ETIMEDOUT);
    CU_ASSERT_STRING_EQUAL(
        answers[2].error,
        "it waits for the copy on server s2, which has newer data");
    CU_ASSERT_STRING_EQUAL(
        redundancy(6, NULL),
        "lost: target 3: it waits for the copy on server s2, which has newer "
        "data; start server s2 (if it runs, capstan check there tells more)"
        "; if the data of s2 are lost: capstan target "
        "promote --force 3");
    health_check(targets, 6, "/r", &troubles);
    expect(0, true,
           "target 3 (s2): down: it waits for the copy on server s2, which has "
           "newer data",
           "capstan up --root '/r'; if the data of s2 are lost: capstan target "
           "promote --force 3");
    lose_target_3(CAPSTAN_COPY_WAITS_ETCD);
    CU_ASSERT_STRING_EQUAL(redundancy(6, NULL),
                           "lost: target 3: it waits for etcd: connection "
                           "refused; start etcd: more than half of its members "
                           "must run");
}

static void test_promote_is_advised_only_for_all_that_are_away(void)
{
    make(6);
    copy(6);
    lose_target_3(CAPSTAN_COPY_WAITS_NEWER);
    down(2, -ETIMEDOUT, "no answer");
    copies[2].count = 3;
    copies[2].copies[2] = (struct capstan_copy){.copy = 2, .server = "s9"};
    CU_ASSERT_PTR_NOT_NULL(strstr(
        redundancy(6, NULL), "if the data of s2 and s9 are lost: capstan"));
    copies[2].copies[0].state = CAPSTAN_COPY_WAITS_STALE;
    CU_ASSERT_PTR_NOT_NULL(strstr(
        redundancy(6, NULL), "the copy on server s2 lacks data that it had"));
}

/* s3 waits for s9, which has everything and waits for s2. */
static void test_no_server_that_runs_is_said_to_be_lost(void)
{
    make(6);
    copy(6);
    lose_target_3(CAPSTAN_COPY_WAITS_NEWER);
    down(2, -ETIMEDOUT, "no answer");
    copies[2].count = 3;
    copies[2].copies[1].awaited = 2;
    copies[2].copies[2] = (struct capstan_copy){
        .copy = 2, .server = "s9", .state = CAPSTAN_COPY_WAITS_SILENT};
    CU_ASSERT_STRING_EQUAL(
        redundancy(6, NULL),
        "lost: target 3: it waits for the copy on server s2, which may have "
        "newer data; start server s2 (if it runs, capstan check there tells "
        "more)"
        "; if the data of s2 are lost: capstan "
        "target promote --force 3");
    copies[2].copies[0].state = CAPSTAN_COPY_EMPTY;
    copies[2].copies[0].is_empty = true;
    copies[2].copies[1].awaited = 0;
    CU_ASSERT_PTR_NOT_NULL(strstr(
        redundancy(6, NULL), "server s2, which is empty; all its servers run"));
}

static void test_every_target_that_waits_gets_its_advice(void)
{
    char command[32];

    make(MANY);
    for (size_t i = 0; i < MANY; i++) {
        down(i, -ETIMEDOUT, "no answer");
        targets[i].copies = &copies[i];
        copies[i].count = 2;
        copies[i].copies[1] = (struct capstan_copy){
            .copy = 1, .server = "s0", .state = CAPSTAN_COPY_WAITS_NEWER};
    }
    health_check(targets, MANY, NULL, &troubles);
    CU_ASSERT_EQUAL_FATAL(troubles.count, MANY);
    for (size_t i = 0; i < MANY; i++) {
        snprintf(command, sizeof(command), "promote --force %zu", i + 1);
        CU_ASSERT_PTR_NOT_NULL(strstr(troubles.list[i].remedy, command));
    }
}

static void test_a_cut_link_is_named_by_both_servers(void)
{
    make(6);
    copy(6);
    set(0, "unreached_target", 5);
    health_check(targets, 6, NULL, &troubles);
    CU_ASSERT_EQUAL(troubles.count, 0); /* it has just started */
    set(4, "uptime_ns", 2 * STARTED_NS);
    set(1, "unreached_target", 5);
    set(2, "unreached_copies", 1u << 1);
    health_check(targets, 6, NULL, &troubles);
    expect(0, true,
           "server s1 does not reach server s3, server s2 does not reach "
           "server s3",
           "look at the network between their hosts: routes, firewalls, "
           "switches");
}

static void test_targets_that_were_not_started_are_not_waited_for(void)
{
    struct capstan_copies *list;

    make(4);
    copy(4);
    for (size_t i = 0; i < 4; i++)
        for (size_t j = 0; j < 2; j++) {
            copies[i].copies[j].state = CAPSTAN_COPY_AWAY;
            copies[i].copies[j].rc = -ECONNREFUSED;
        }
    CU_ASSERT_EQUAL(copies_ask(no_session, answers, 4, &list), 0);
    free(list);
    CU_ASSERT_EQUAL(nasked, 0);
    CU_ASSERT_EQUAL(answers[3].rc, -ECONNREFUSED);
}

static const struct safety_member etcd[] = {
    {"n1:1", true, false}, {"n2:1", true, true}, {"n3:1", true, false}};

/* @return the first reason against a stop, or "". */
static const char *reason(const char *one, const char *other, size_t nmembers)
{
    const char *const names[] = {one, other};
    const struct safety_stop stop = {names, other != NULL ? 2 : 1};
    static struct safety safety;

    safety_assess(&stop, copies, 6, etcd, nmembers, &safety);
    return safety.count > 0 ? safety.reasons[0] : "";
}

static void test_servers_may_stop_when_others_have_everything(void)
{
    const char *const names[] = {"s1"};
    const struct safety_stop stop = {names, 1};

    make(6);
    CU_ASSERT_PTR_NOT_NULL(
        strstr(reason("s1", NULL, 0), "no target has copies"));
    CU_ASSERT_STRING_EQUAL(reason("spare", NULL, 0), "");
    copy(6);
    CU_ASSERT_STRING_EQUAL(reason("s1", NULL, 3), "");
    CU_ASSERT_STRING_EQUAL(reason("s1", "s2", 3),
                           "target 1 has no copy on another server");
    CU_ASSERT_STRING_EQUAL(reason("s1", NULL, 2),
                           "etcd: 1 of its 2 members would be left; more than "
                           "half must run");
    CU_ASSERT_EQUAL(safety_heir(&stop, copies, 6, 0), &copies[0].copies[1]);
    CU_ASSERT_EQUAL(safety_heir(&stop, copies, 6, 4), &copies[4].copies[0]);
    CU_ASSERT_FALSE(safety_keeps_node(&stop, copies, 6, "n1"));
    CU_ASSERT_TRUE(safety_keeps_node(&stop, copies, 6, "n2"));
    CU_ASSERT_FALSE(safety_keeps_node(&stop, copies, 6, "elsewhere"));
    copies[0].copies[1].state = CAPSTAN_COPY_FILLED;
    CU_ASSERT_STRING_EQUAL(reason("s1", NULL, 3),
                           "target 1 has no other copy in sync; that on server "
                           "s2: being filled");
    CU_ASSERT_STRING_EQUAL(reason("s3", NULL, 3), "");
}

static void test_a_full_device_is_told_with_its_own_server(void)
{
    make(6);
    copy(6);
    set(2, "copies_in_sync", 1);
    copies[2].copies[1].state = CAPSTAN_COPY_BEHIND;
    snprintf(copies[2].copies[1].error, CAPSTAN_ERROR_TEXT_MAX,
             CAPSTAN_COPY_FULL);
    for (size_t i = 0; i < 6; i += 5) { /* the copy, and the target's own */
        set(i, "is_full", 1);
        copies[i].copies[0].leads = 1;
        copies[i].copies[0].space_free = 60 << 20;
        copies[i].copies[1].space_free = i == 0 ? 60 << 20 : 900 << 20;
    }
    health_check(targets, 6, NULL, &troubles);
    CU_ASSERT_EQUAL(troubles.count, 2);
    expect(0, true,
           "target 3 (s3): the copy there is not in sync: its device is full",
           "make room");
    expect(1, true,
           "targets 1, 6 (s2, s3): full: data and new files are refused",
           "remove files");
}

static void test_an_etcd_that_one_host_can_end_is_a_warning(void)
{
    make(4);
    troubles.count = troubles.faults = 0;
    health_check_etcd(targets, 4, "n1:2379", 1, &troubles);
    copy(4);
    health_check_etcd(targets, 4, "n1:2379", 3, &troubles);
    CU_ASSERT_EQUAL(troubles.count, 0);
    health_check_etcd(targets, 4, "n1:2379", 2, &troubles);
    expect(0, false,
           "etcd has two members: while either is down no copy takes over",
           "three hosts");
    CU_ASSERT_EQUAL(troubles.faults, 0);
}

static void test_a_member_is_on_the_host_that_it_names(void)
{
    char host[32];

    safety_member_host("node1:2379", host, sizeof(host));
    CU_ASSERT_STRING_EQUAL(host, "node1");
    safety_member_host("[fd00::1]:2379", host, sizeof(host));
    CU_ASSERT_STRING_EQUAL(host, "fd00::1");
    safety_member_host("https://[fd00::2]:2379", host, sizeof(host));
    CU_ASSERT_STRING_EQUAL(host, "fd00::2");
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_a_cluster_without_trouble_is_well),
        UNIT_TEST(test_silent_targets_are_told_by_server),
        UNIT_TEST(test_what_is_wrong_is_told_in_words),
        UNIT_TEST(test_a_refusal_is_no_failure_of_the_server),
        UNIT_TEST(test_servers_of_two_releases_are_no_fault),
        UNIT_TEST(test_all_troubles_at_once_have_room),
        UNIT_TEST(test_targets_of_one_file_system_share_its_space),
        UNIT_TEST(test_any_number_of_targets_fits_a_screen),
        UNIT_TEST(test_redundancy_is_one_line),
        UNIT_TEST(test_a_copy_that_is_away_is_named_by_its_own_server),
        UNIT_TEST(test_a_target_that_nobody_serves_says_what_it_waits_for),
        UNIT_TEST(test_promote_is_advised_only_for_all_that_are_away),
        UNIT_TEST(test_no_server_that_runs_is_said_to_be_lost),
        UNIT_TEST(test_every_target_that_waits_gets_its_advice),
        UNIT_TEST(test_a_cut_link_is_named_by_both_servers),
        UNIT_TEST(test_targets_that_were_not_started_are_not_waited_for),
        UNIT_TEST(test_servers_may_stop_when_others_have_everything),
        UNIT_TEST(test_a_full_device_is_told_with_its_own_server),
        UNIT_TEST(test_an_etcd_that_one_host_can_end_is_a_warning),
        UNIT_TEST(test_a_member_is_on_the_host_that_it_names),
    };

    return UNIT_MAIN("admin/status", tests);
}
