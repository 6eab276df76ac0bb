/* SPDX-License-Identifier: BSD-3-Clause */
/* Hints: ROMIO's keys and values, ranges, the hints file, and the printer. */
#include "adio/common/explain.h"
#include "adio/common/hints.h"

#include <CUnit/Basic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static void test_defaults_are_romios(void)
{
    struct adio_hints hints;

    unsetenv("CAPSTAN_REPORT");
    hints_init(&hints);
    CU_ASSERT_EQUAL(hints.cb_buffer_size, 16777216);
    CU_ASSERT_EQUAL(hints.cb_read, ADIO_AUTOMATIC);
    CU_ASSERT_EQUAL(hints.cb_nodes, 0);
    CU_ASSERT_FALSE(hints.is_reporting);
    setenv("CAPSTAN_REPORT", "1", 1);
    hints_init(&hints);
    CU_ASSERT_TRUE(hints.is_reporting);
    unsetenv("CAPSTAN_REPORT");
}

static void test_good_values_are_taken(void)
{
    static const char *const pairs[][2] = {
        {"cb_nodes", "8"},
        {"cb_buffer_size", "1048576"},
        {"cb_config_list", "*:1"},
        {"romio_cb_read", "enable"},
        {"romio_cb_write", "disable"},
        {"romio_ds_read", "disable"},
        {"romio_no_indep_rw", "true"},
        {"striping_unit", "1048576"},
        {"striping_factor", "4"},
        {"capstan_strategy", "two_phase"},
        {"capstan_report", "true"},
        {"capstan_unseal", "true"},
        {"capstan_commit", "true"},
        {"capstan_write_behind", "true"},
    };
    size_t npairs = sizeof(pairs) / sizeof(pairs[0]), found = 0;
    struct adio_hints hints;
    char value[HINT_VALUE_MAX];

    hints_init(&hints);
    CU_ASSERT_EQUAL(hints_count(), npairs);
    for (size_t i = 0; i < npairs; i++)
        CU_ASSERT_EQUAL(hints_set(&hints, pairs[i][0], pairs[i][1]),
                        HINT_TAKEN);
    for (size_t i = 0; i < npairs; i++)
        for (size_t k = 0; k < hints_count(); k++)
            if (strcmp(hints_key(k), pairs[i][0]) == 0) {
                CU_ASSERT_TRUE(hints_print(&hints, k, value));
                CU_ASSERT_STRING_EQUAL(value, pairs[i][1]);
                found++;
            }
    CU_ASSERT_EQUAL(found, npairs);
    CU_ASSERT_EQUAL(hints.cb_read, ADIO_ENABLE);
    CU_ASSERT_EQUAL(hints.strategy, ADIO_STRATEGY_TWO_PHASE);
}

static void test_bad_values_change_nothing(void)
{
    static const char *const pairs[][2] = {
        {"cb_nodes", "0"},
        {"cb_nodes", "-1"},
        {"cb_nodes", "many"},
        {"cb_nodes", "4 or 5"},
        {"cb_nodes", ""},
        {"cb_buffer_size", "1"},
        {"cb_buffer_size", "99999999999999999999"},
        {"romio_cb_read", "yes"},
        {"striping_unit", "-1"},
        {"cb_config_list", "a:many"},
        {"cb_config_list", "a:1,b:-2"},
        {"cb_config_list", "a:1, :3"},
        {"cb_config_list", "a:"},
        {"striping_factor", "1e3"},
        {"romio_no_indep_rw", "perhaps"},
        {"capstan_strategy", "fast"},
    };
    struct adio_hints hints, before;

    hints_init(&before);
    hints = before;
    for (size_t i = 0; i < sizeof(pairs) / sizeof(pairs[0]); i++)
        CU_ASSERT_EQUAL(hints_set(&hints, pairs[i][0], pairs[i][1]),
                        HINT_BAD_VALUE);
    CU_ASSERT_EQUAL(memcmp(&hints, &before, sizeof(hints)), 0);
}

static void test_lists_of_hosts(void)
{
    static const char *const good[] = {"*", "*:*", "a", "a:12, b.c-d:* ,*:0", ""};
    struct adio_hints hints;

    hints_init(&hints);
    for (size_t i = 0; i < sizeof(good) / sizeof(good[0]); i++) {
        CU_ASSERT_EQUAL(hints_set(&hints, "cb_config_list", good[i]),
                        HINT_TAKEN);
        CU_ASSERT_STRING_EQUAL(hints.cb_config_list, good[i]);
    }
}

static void test_a_text_too_long_is_refused(void)
{
    struct adio_hints hints;
    char text[HINT_VALUE_MAX + 1];

    hints_init(&hints);
    memset(text, 'x', HINT_VALUE_MAX);
    text[HINT_VALUE_MAX] = '\0';
    CU_ASSERT_EQUAL(hints_set(&hints, "cb_config_list", text), HINT_BAD_VALUE);
    text[HINT_VALUE_MAX - 1] = '\0';
    CU_ASSERT_EQUAL(hints_set(&hints, "cb_config_list", text), HINT_TAKEN);
}

static void test_keys_are_told_apart(void)
{
    struct adio_hints hints;

    hints_init(&hints);
    CU_ASSERT_EQUAL(hints_set(&hints, "romio_cb_pfr", "enable"), HINT_FOREIGN);
    CU_ASSERT_EQUAL(hints_set(&hints, "collective_buffering", "x"),
                    HINT_FOREIGN);
    CU_ASSERT_EQUAL(hints_set(&hints, "capstan_speed", "11"), HINT_UNKNOWN);
    CU_ASSERT_EQUAL(hints_set(&hints, "access_style", "random"), HINT_FOREIGN);
    CU_ASSERT_EQUAL(hints_set(&hints, "capstan_last_rounds", "3"),
                    HINT_FOREIGN);
}

static void test_a_key_is_warned_of_once(void)
{
    struct hint_warned warned = {.nkeys = 0};
    struct adio_hints hints;
    char key[HINT_KEY_MAX];

    hints_init(&hints);
    hints_take(&hints, "capstan_xyzzy", "1", &warned);
    hints_take(&hints, "capstan_xyzzy", "2", &warned);
    hints_take(&hints, "romio_xyzzy", "1", &warned);
    hints_take(&hints, "cb_nodes", "none", &warned);
    CU_ASSERT_EQUAL(warned.nkeys, 2);
    for (int i = 0; i < 2 * HINT_WARNED_MAX; i++) {
        snprintf(key, sizeof(key), "capstan_%d", i);
        hints_take(&hints, key, "1", &warned);
    }
    CU_ASSERT_EQUAL(warned.nkeys, HINT_WARNED_MAX);
}

/* A file of hints. */
static void write_file(char path[64], const char *text)
{
    int fd;

    snprintf(path, 64, "/tmp/capstan-hints.XXXXXX");
    fd = mkstemp(path);
    CU_ASSERT_FATAL(fd >= 0);
    CU_ASSERT_EQUAL(write(fd, text, strlen(text)), (ssize_t)strlen(text));
    close(fd);
}

static void test_the_hints_file_is_read(void)
{
    struct hint_warned warned = {.nkeys = 0};
    struct adio_hints hints;
    char path[64];

    write_file(path, "\xef\xbb\xbf"
                     "cb_nodes 3\r\n# comment\n\n"
                     "  romio_cb_read\tdisable # why\n"
                     "romio_new_hint 1\ncb_buffer_size 8192\ncb_nodes 4");
    setenv("ROMIO_HINTS", path, 1);
    hints_init(&hints);
    hints_take_file(&hints, "/nonexistent", &warned);
    unlink(path);
    CU_ASSERT_EQUAL(hints.cb_nodes, 3);
    CU_ASSERT_EQUAL(hints.cb_read, ADIO_DISABLE);
    CU_ASSERT_EQUAL(hints.cb_buffer_size, 8192);
    CU_ASSERT_EQUAL(warned.nkeys, 0);
    hints_take_file(&hints, "/nonexistent", &warned);
    CU_ASSERT_EQUAL(warned.nkeys, 1);
    unsetenv("ROMIO_HINTS");
}

/* As ROMIO's find_file(): also where ROMIO_HINTS names what cannot be opened. */
static void test_the_systems_file_comes_second(void)
{
    struct hint_warned warned = {.nkeys = 0};
    char system[64], own[64];
    struct adio_hints hints;

    write_file(system, "cb_nodes 5\ncb_buffer_size 65536\n");
    write_file(own, "cb_nodes 6\n");
    unsetenv("ROMIO_HINTS");
    hints_init(&hints);
    hints_take_file(&hints, system, &warned);
    CU_ASSERT_EQUAL(hints.cb_nodes, 5);
    setenv("ROMIO_HINTS", own, 1);
    hints_init(&hints);
    hints_take_file(&hints, system, &warned);
    CU_ASSERT_EQUAL(hints.cb_nodes, 6);
    CU_ASSERT_EQUAL(hints.cb_buffer_size, 16777216);
    CU_ASSERT_EQUAL(warned.nkeys, 0);
    unlink(own);
    hints_init(&hints);
    hints_take_file(&hints, system, &warned);
    CU_ASSERT_EQUAL(hints.cb_nodes, 5);
    CU_ASSERT_EQUAL(warned.nkeys, 1);
    unlink(system);
    unsetenv("ROMIO_HINTS");
}

static void test_lines_that_are_none_are_warned_of(void)
{
    char text[] = "cb_nodes=4\nlonely\ncb_nodes 4 or 5\ncb_nodes: 7\n"
                  "cb_buffer_size 4096\nromio_cb_read maybe\n";
    struct hint_warned warned = {.nkeys = 0};
    struct adio_hints hints;

    hints_init(&hints);
    hints_take_text(&hints, "file", text, &warned);
    CU_ASSERT_EQUAL(warned.nkeys, 5);
    CU_ASSERT_STRING_EQUAL(warned.keys[0], "line 1");
    CU_ASSERT_STRING_EQUAL(warned.keys[3], "line 4");
    CU_ASSERT_STRING_EQUAL(warned.keys[4], "romio_cb_read");
    CU_ASSERT_EQUAL(hints.cb_nodes, 0);
    CU_ASSERT_EQUAL(hints.cb_buffer_size, 4096);
}

static void test_lines_end_in_lf_crlf_or_cr(void)
{
    char text[] = "# site\rcb_nodes 3 # few\r\rlonely\r\ncb_buffer_size 8192\r";
    struct hint_warned warned = {.nkeys = 0};
    struct adio_hints hints;

    hints_init(&hints);
    hints_take_text(&hints, "file", text, &warned);
    CU_ASSERT_EQUAL(hints.cb_nodes, 3);
    CU_ASSERT_EQUAL(hints.cb_buffer_size, 8192);
    CU_ASSERT_EQUAL(warned.nkeys, 1);
    CU_ASSERT_STRING_EQUAL(warned.keys[0], "line 4");
}

static void test_a_file_may_be_in_utf16(void)
{
    static const uint16_t text[] = u"\ufeff# gr\u00f6\u010der\r\ncb_nodes 9\r\n";
    char path[] = "/tmp/hints-XXXXXX";
    struct hint_warned warned = {.nkeys = 0};
    struct adio_hints hints;
    int fd = mkstemp(path);

    CU_ASSERT_EQUAL(write(fd, text, sizeof(text) - 2), sizeof(text) - 2);
    close(fd);
    hints_init(&hints);
    hints_take_file(&hints, path, &warned);
    CU_ASSERT_EQUAL(hints.cb_nodes, 9);
    CU_ASSERT_EQUAL(warned.nkeys, 0);
    unlink(path);
}

static void test_no_independent_access_means_collective_ones(void)
{
    struct adio_hints hints;

    hints_init(&hints);
    hints_set(&hints, "romio_cb_read", "disable");
    hints_settle(&hints);
    CU_ASSERT_EQUAL(hints.cb_read, ADIO_DISABLE);
    hints_set(&hints, "romio_no_indep_rw", "true");
    hints_settle(&hints);
    CU_ASSERT_EQUAL(hints.cb_read, ADIO_ENABLE);
    CU_ASSERT_EQUAL(hints.cb_write, ADIO_AUTOMATIC);
}

static void test_explain_prints_every_key(void)
{
    struct adio_explain explain = {
        .strategy = ADIO_STRATEGY_SHARE,
        .why = "all ranks read the same range",
        .rounds = 7,
        .bytes_storage = 1ull << 40,
    };
    char value[EXPLAIN_VALUE_MAX];

    for (size_t i = 0; i < explain_count(); i++) {
        explain_print(&explain, i, value);
        CU_ASSERT(strlen(explain_key(i)) <= MPI_MAX_INFO_KEY);
        if (strcmp(explain_key(i), "capstan_last_strategy") == 0)
            CU_ASSERT_STRING_EQUAL(value, "share");
        if (strcmp(explain_key(i), "capstan_last_rounds") == 0)
            CU_ASSERT_STRING_EQUAL(value, "7");
        if (strcmp(explain_key(i), "capstan_last_bytes_storage") == 0)
            CU_ASSERT_STRING_EQUAL(value, "1099511627776");
    }
}

int main(void)
{
    unsigned failures;
    CU_pSuite suite;

    if (CU_initialize_registry() != CUE_SUCCESS)
        return 1;
    suite = CU_add_suite("hints", NULL, NULL);
#define ADD(test) CU_add_test(suite, #test, test)
    ADD(test_defaults_are_romios);
    ADD(test_good_values_are_taken);
    ADD(test_bad_values_change_nothing);
    ADD(test_lists_of_hosts);
    ADD(test_a_text_too_long_is_refused);
    ADD(test_keys_are_told_apart);
    ADD(test_a_key_is_warned_of_once);
    ADD(test_the_hints_file_is_read);
    ADD(test_the_systems_file_comes_second);
    ADD(test_lines_that_are_none_are_warned_of);
    ADD(test_lines_end_in_lf_crlf_or_cr);
    ADD(test_a_file_may_be_in_utf16);
    ADD(test_no_independent_access_means_collective_ones);
    ADD(test_explain_prints_every_key);
#undef ADD
    CU_basic_set_mode(CU_BRM_VERBOSE);
    CU_basic_run_tests();
    failures = CU_get_number_of_failures();
    CU_cleanup_registry();
    return failures != 0;
}
