/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * view/launchers: the command of srun and ssh gets VIEW/enter, or all words stay.
 */
#include "view/launchers.c"

#include "tests/base/unit.h"

/* Words are separated by spaces in `line`, and by commas in the result. "": no change. */
static const char *rewritten(const char *name, const char *line)
{
    static char result[1024], copy[1024];
    static const char **kept[64]; /* for the leak checker */
    static size_t nkept;
    char *words[64] = {}, *rest = copy;
    const char **made;

    snprintf(copy, sizeof(copy), "%s", line);
    for (size_t i = 0; rest != NULL; i++)
        words[i] = strsep(&rest, " ");
    made = view_launch_rewrite(
        &(struct view_launch){.name = name,
                              .words = words,
                              .enter = "/v/enter",
                              .directory = "/d",
                              .hosts = "localhost,n1,10.0.0.1"});
    kept[nkept++] = made;
    *result = '\0';
    for (size_t i = 0; kept[nkept - 1] != NULL && made[i] != NULL; i++)
        snprintf(result + strlen(result), sizeof(result) - strlen(result),
                 "%s%s", i > 0 ? "," : "", made[i]);
    return result;
}

#define SRUN(line, result)                                                     \
    CU_ASSERT_STRING_EQUAL(rewritten("srun", line), result)
#define SSH(line, result) CU_ASSERT_STRING_EQUAL(rewritten("ssh", line), result)
#define IN(directory) "/v/enter,-C," directory ",--,"
#define SHELL "exec '/v/enter' \"$SHELL\" "

static void test_srun_gets_enter_before_its_command(void)
{
    setenv("PATH", "/none:/bin", 1);
    SRUN("./a -n 2", "--job-name=a," IN("/d") "./a,-n,2");
    SRUN("-ln 2 -K -Jx sh", "-ln,2,-K,-Jx," IN("/d") "/bin/sh");
    SRUN("--job-name sh --exact --mem 1 --plug --x=y -- sh",
         "--job-name,sh,--exact,--mem,1,--plug,--x=y," IN("/d") "/bin/sh");
    SRUN("-J x -D e a : -J y --chd=/f b",
         "-J,x,-D,e," IN("/d/e") "a,:,-J,y,--chd=/f," IN("/f") "b");
    SRUN("-n1 : -Jx a", "-n1,:,-Jx," IN("/d") "a");
}

static void test_srun_in_doubt_keeps_its_words(void)
{
    SRUN("--plug sh a", "");
    SRUN("-Y a", "");
    SRUN("--multi-prog file", "");
    SRUN("--container-image=x a", "");
    SRUN("--version", "");
    SRUN("-n", "");
    SRUN("-n 2 /v/enter a", "");
}

static void test_ssh_runs_a_shell_in_the_view(void)
{
    SSH("-xp 22 me@n1.site -oA=b echo it's",
        "-xp,22,me@n1.site,-oA=b," SHELL "-c 'echo it'\\''s'");
    SSH("-- 10.0.0.1", "--,10.0.0.1," SHELL "-l");
}

static void test_ssh_to_other_hosts_or_without_a_shell_keeps_its_words(void)
{
    SSH("git@n10 git-upload-pack", "");
    SSH("10.0.0.11 true", "");
    SSH("-N n1", "");
    SSH("-s n1 sftp", "");
    SSH("-p", "");
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_srun_gets_enter_before_its_command),
        UNIT_TEST(test_srun_in_doubt_keeps_its_words),
        UNIT_TEST(test_ssh_runs_a_shell_in_the_view),
        UNIT_TEST(test_ssh_to_other_hosts_or_without_a_shell_keeps_its_words),
    };

    return UNIT_MAIN("view/launchers", tests);
}
