/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Modes are changed as chmod(1) changes them: random ones are given to both.
 */
#include "transfer/trees/mode.c"

#include "base/rng.h"
#include "tests/base/unit.h"

#include <sys/stat.h>
#include <sys/wait.h>

static uint32_t changed(const char *text, uint32_t mode, bool is_directory)
{
    uint32_t result = 0xbad;

    CU_ASSERT_EQUAL(mode_change(text, mode, is_directory, 022, &result), 0);
    return result;
}

static void test_modes_of_the_manual(void)
{
    CU_ASSERT_EQUAL(changed("644", 0777, false), 0644);
    CU_ASSERT_EQUAL(changed("u+x,go-w", 0666, false), 0744);
    CU_ASSERT_EQUAL(changed("a=rX", 0700, false), 0555);
    CU_ASSERT_EQUAL(changed("a=rX", 0600, false), 0444);
    CU_ASSERT_EQUAL(changed("+w", 0444, false), 0644); /* less the umask */
    CU_ASSERT_EQUAL(changed("g=u", 0741, false), 0771);
    CU_ASSERT_EQUAL(changed("755", 02700, true), 02755);
    CU_ASSERT_EQUAL(changed("00755", 02700, true), 0755);
    CU_ASSERT_EQUAL(changed("+t,g+s", 0777, true), 03777);
}

static void test_what_is_no_mode_is_refused(void)
{
    static const char *const bad[] = {"",    "8",    "10000", "77x", "u",
                                      "u+q", "z+r",  "u+x,",  ",",   "u+ro",
                                      "-1",  "u +x", "0x1",   "99"};
    uint32_t mode = 0123;

    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        int rc = mode_change(bad[i], 0, false, 0, &mode);

        CU_ASSERT_EQUAL(rc, -EINVAL);
        if (rc != -EINVAL)
            printf("\n    '%s' became %o", bad[i], mode);
    }
    CU_ASSERT_EQUAL(mode, 0123);
}

static char *some(struct rng *rng, const char *letters, char *at)
{
    for (uint64_t n = rng_below(rng, 4); n > 0; n--)
        *at++ = letters[rng_below(rng, strlen(letters))];
    return at;
}

static void random_mode(struct rng *rng, char text[64])
{
    char *at = text;

    do {
        if (at > text)
            *at++ = ',';
        at = some(rng, "ugoa", at);
        do {
            *at++ = "+-="[rng_below(rng, 3)];
            if (rng_chance(rng, 20))
                *at++ = "ugo"[rng_below(rng, 3)];
            else
                at = some(rng, "rwxXst", at);
        } while (rng_chance(rng, 20));
    } while (rng_chance(rng, 30) && at < text + 40);
    *at = '\0';
}

static int run_chmod(const char *mode, const char *path)
{
    pid_t pid = fork();
    int status = -1;

    if (pid == 0) {
        execlp("chmod", "chmod", "--", mode, path, (char *)NULL);
        _exit(127);
    }
    return waitpid(pid, &status, 0) == pid ? status : -1;
}

static void test_random_modes_are_those_of_chmod(void)
{
    char path[] = "/tmp/capstan-mode.XXXXXX", text[64];
    struct stat stat;
    struct rng rng;
    uint32_t mode;

    rng_init(&rng, unit_seed());
    CU_ASSERT_PTR_NOT_NULL_FATAL(mkdtemp(path));
    umask(022);
    for (int i = 0; i < 150; i++) {
        mode = (uint32_t)rng_below(&rng, 010000);
        random_mode(&rng, text);
        CU_ASSERT_EQUAL_FATAL(chmod(path, mode), 0);
        CU_ASSERT_EQUAL_FATAL(run_chmod(text, path), 0);
        CU_ASSERT_EQUAL(lstat(path, &stat), 0);
        if ((stat.st_mode & 07777) != changed(text, mode, true)) {
            printf("\n    %s of %o is %o, not %o", text, mode,
                   stat.st_mode & 07777, changed(text, mode, true));
            CU_FAIL("as chmod");
        }
    }
    rmdir(path);
}

int main(void)
{
    const struct unit_test tests[] = {
        UNIT_TEST(test_modes_of_the_manual),
        UNIT_TEST(test_what_is_no_mode_is_refused),
        UNIT_TEST(test_random_modes_are_those_of_chmod),
    };

    return UNIT_MAIN("modes", tests);
}
