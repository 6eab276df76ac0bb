/* SPDX-License-Identifier: BSD-3-Clause */
/* The environment: what is taken, what is warned of, by whom and how often. */
#include "base/env.h"

#include "tests/base/unit.h"

#include <fcntl.h>
#include <string.h>
#include <sys/wait.h>

static void test_values_are_taken(void)
{
    setenv("CAPSTAN_TIMEOUT_MS", " 1500 ", 1);
    setenv("CAPSTAN_LANES", "0", 1);
    setenv("CAPSTAN_LAZY", "1", 1);
    setenv("CAPSTAN_CLUSTER", "/some/where", 1);
    setenv("CAPSTAN_ROOT", "", 1);
    setenv("CAPSTAN_NO_SHORTCUT", "", 1);
    CU_ASSERT_EQUAL(env_number(ENV_TIMEOUT_MS, 7), 1500);
    CU_ASSERT_FALSE(env_switch(ENV_LANES, true));
    CU_ASSERT_TRUE(env_switch(ENV_LAZY, false));
    CU_ASSERT_TRUE(env_switch(ENV_READAHEAD, true));
    CU_ASSERT_STRING_EQUAL(env_text(ENV_CLUSTER), "/some/where");
    CU_ASSERT_PTR_NULL(env_text(ENV_ROOT));
    CU_ASSERT_TRUE(env_is_set(ENV_NO_SHORTCUT));
    unsetenv("CAPSTAN_NO_SHORTCUT");
    CU_ASSERT_FALSE(env_is_set(ENV_NO_SHORTCUT));
}

static void test_bad_values_are_none(void)
{
    static const char *const bad[] = {"0",
                                      "-5",
                                      "5s",
                                      "five",
                                      "4294967296",
                                      "1e3",
                                      "",
                                      " ",
                                      "0x10",
                                      "1 2",
                                      "99999999999999999999999"};

    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        setenv("CAPSTAN_TIMEOUT_MS", bad[i], 1);
        CU_ASSERT_EQUAL(env_number(ENV_TIMEOUT_MS, 7), 7);
    }
    setenv("CAPSTAN_LAZY", "yes", 1);
    CU_ASSERT_FALSE(env_switch(ENV_LAZY, false));
    setenv("CAPSTAN_LANES", "off", 1);
    CU_ASSERT_TRUE(env_switch(ENV_LANES, true));
}

/* What env_check() says in a process with these variables only. */
static void hear(const char *const *names_and_values, char *said, size_t size)
{
    int ends[2], status;
    ssize_t n;
    size_t used = 0;

    CU_ASSERT_EQUAL_FATAL(pipe(ends), 0);
    if (fork() == 0) {
        clearenv();
        for (; *names_and_values != NULL; names_and_values += 2)
            setenv(names_and_values[0], names_and_values[1], 1);
        dup2(ends[1], STDERR_FILENO);
        env_check();
        env_check();
        _exit(0);
    }
    close(ends[1]);
    while ((n = read(ends[0], said + used, size - 1 - used)) > 0)
        used += (size_t)n;
    said[used] = '\0';
    close(ends[0]);
    wait(&status);
    CU_ASSERT_EQUAL(status, 0);
}

static unsigned count(const char *text, const char *part)
{
    unsigned n = 0;

    for (; (text = strstr(text, part)) != NULL; text++)
        n++;
    return n;
}

static void test_nonsense_is_warned_of_by_name(void)
{
    static const char *const vars[] = {"CAPSTAN_TIMEOUT_MS",
                                       "5s",
                                       "CAPSTAN_TIMEOUT",
                                       "5000",
                                       "CAPSTAN_LOG",
                                       "loud",
                                       "CAPSTAN_REPORT",
                                       "2",
                                       "CAPSTAN_PREFIX",
                                       "relative",
                                       "CAPSTAN_READAHAED",
                                       "0",
                                       "CAPSTAN_FOO",
                                       "",
                                       NULL};
    char said[4096];

    hear(vars, said, sizeof(said));
    CU_ASSERT_EQUAL(count(said, "\n"), 7);
    CU_ASSERT_EQUAL(count(said, "CAPSTAN_TIMEOUT_MS=5s: not a number from 1 to "
                                "4294967295, ignored\n"),
                    1);
    CU_ASSERT_EQUAL(count(said, "CAPSTAN_TIMEOUT: no such variable, ignored "
                                "(did you mean CAPSTAN_TIMEOUT_MS?)\n"),
                    1);
    CU_ASSERT_EQUAL(count(said, "CAPSTAN_LOG=loud: not error, warn"), 1);
    CU_ASSERT_EQUAL(count(said, "CAPSTAN_REPORT=2: not 0 or 1"), 1);
    CU_ASSERT_EQUAL(count(said, "CAPSTAN_PREFIX=relative: not an abs"), 1);
    CU_ASSERT_EQUAL(count(said, "did you mean CAPSTAN_READAHEAD?"), 1);
    CU_ASSERT_EQUAL(count(said, "CAPSTAN_FOO: no such variable, ignored\n"), 1);
}

static void test_what_is_right_is_not_warned_of(void)
{
    static const char *const vars[] = {"CAPSTAN_TIMEOUT_MS",
                                       "60000",
                                       "CAPSTAN_LANES",
                                       "0",
                                       "CAPSTAN_LOG",
                                       "Warn",
                                       "CAPSTAN_NO_SHORTCUT",
                                       "0",
                                       "CAPSTAN_ROOT",
                                       "/a path",
                                       "CAPSTAN_LAZY",
                                       "",
                                       "CAPSTAN_HOME",
                                       "/opt/c",
                                       "CAPSTAN_TEST_ANY",
                                       "x",
                                       "XCAPSTAN_FOO",
                                       "1",
                                       "CAPSTAN",
                                       "1",
                                       NULL};
    char said[4096];

    hear(vars, said, sizeof(said));
    CU_ASSERT_STRING_EQUAL(said, "");
}

static void test_one_rank_speaks(void)
{
    static const char *const first[] = {
        "CAPSTAN_XYZZY", "1", "SLURM_PROCID", "3", "PMIX_RANK", "0", NULL};
    static const char *const other[] = {"CAPSTAN_XYZZY",
                                        "1",
                                        "SLURM_PROCID",
                                        "0",
                                        "OMPI_COMM_WORLD_RANK",
                                        "10",
                                        NULL};
    char said[4096];

    hear(first, said, sizeof(said));
    CU_ASSERT_EQUAL(count(said, "\n"), 1);
    hear(other, said, sizeof(said));
    CU_ASSERT_STRING_EQUAL(said, "");
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_values_are_taken),
        UNIT_TEST(test_bad_values_are_none),
        UNIT_TEST(test_nonsense_is_warned_of_by_name),
        UNIT_TEST(test_what_is_right_is_not_warned_of),
        UNIT_TEST(test_one_rank_speaks),
    };

    return UNIT_MAIN("env", tests);
}
