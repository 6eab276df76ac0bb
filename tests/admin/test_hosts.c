/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * hosts and agents: lists of names, the record, the words of a shell, and what
 * is made of agents that answer, fail and are silent.
 */
#include "admin/deploy/agents.c"
#include "admin/deploy/hosts.c"

#include "tests/base/unit.h"

#include <fcntl.h>

#include <stdarg.h>

/* The rest of the program, as far as it is needed here. */
static char said[4096];

void tool_error(const char *object, const char *format, ...)
{
    size_t len = strlen(said);
    va_list args;

    snprintf(said + len, sizeof(said) - len, "%s: ", object);
    len = strlen(said);
    va_start(args, format);
    vsnprintf(said + len, sizeof(said) - len, format, args);
    va_end(args);
    len = strlen(said);
    snprintf(said + len, sizeof(said) - len, "\n");
}

/* Steps need Slurm: tests/job has them. */
pid_t step_start(const char *srun, const char *const *variables,
                 const struct step_script *scripts, unsigned count,
                 struct step **step_out)
{
    abort();
}

int step_deliver(struct step *step, unsigned index)
{
    abort();
}

const char *step_failure(const struct step *step, unsigned index)
{
    abort();
}

bool step_allows_single(struct step *step)
{
    abort();
}

void step_put(struct step **step_p, unsigned index, bool is_kept)
{
    abort();
}

bool tool_interrupted(void)
{
    return false;
}

uint64_t tool_now_ns(void)
{
    struct timespec now;

    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * 1000000000u + (uint64_t)now.tv_nsec;
}

void tool_path(char *path, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    vsnprintf(path, PATH_MAX, format, args);
    va_end(args);
}

int deploy_root_spell(const char *option, char *root)
{
    tool_path(root, "%s", option);
    return 0;
}

static void test_names_come_with_commas_and_spaces(void)
{
    struct hosts hosts = {0};

    CU_ASSERT_EQUAL_FATAL(hosts_parse(" n1,n2, me@n-3\nfd00::1,", &hosts), 0);
    CU_ASSERT_EQUAL_FATAL(hosts.count, 4);
    CU_ASSERT_STRING_EQUAL(hosts.list[2].name, "me@n-3");
    CU_ASSERT_STRING_EQUAL(hosts.list[3].name, "fd00::1");
    hosts_destroy(&hosts);
}

static void test_what_is_no_name_is_refused(void)
{
    static const char *const bad[] = {"",         ",",    "-lroot", "a;b",
                                      "a,$(b),c", "a'b'", "a,b,a",  "a/b"};

    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        struct hosts hosts = {0};

        said[0] = '\0';
        CU_ASSERT_EQUAL(hosts_parse(bad[i], &hosts), -1);
        CU_ASSERT_PTR_NOT_NULL(strstr(said, "--hosts: "));
        hosts_destroy(&hosts);
    }
}

static void test_the_record_is_read_back(void)
{
    struct hosts hosts = {.each = 3, .root = "/a 'b' \"c\" $d"}, read = {0};
    char root[256];

    unit_tempdir_make(root);
    CU_ASSERT_EQUAL(hosts_read(root, &read), 1);
    CU_ASSERT_EQUAL_FATAL(hosts_parse("n1,n2", &hosts), 0);
    snprintf(hosts.agent, sizeof(hosts.agent), "'my agent' -x");
    hosts_set_removed(&hosts, "n1", true);
    hosts_set_removed(&hosts, "n11", true);
    hosts_set_removed(&hosts, "n2", true);
    hosts_set_removed(&hosts, "n11", true);
    hosts_set_removed(&hosts, "n1", false);
    CU_ASSERT_EQUAL_FATAL(hosts_write(root, &hosts), 0);
    CU_ASSERT_EQUAL_FATAL(hosts_read(root, &read), 0);
    CU_ASSERT_STRING_EQUAL(read.removed, " n2 n11 ");
    CU_ASSERT_EQUAL(hosts_version(&read), 2 + 4);
    CU_ASSERT_EQUAL(read.each, 3);
    CU_ASSERT_EQUAL(read.count, 2);
    CU_ASSERT_STRING_EQUAL(read.root, hosts.root);
    CU_ASSERT_STRING_EQUAL(read.agent, hosts.agent);
    CU_ASSERT_STRING_EQUAL(read.list[1].name, "n2");
    hosts_destroy(&read);
    hosts.each = DEPLOY_HERE_MAX + 1;
    CU_ASSERT_EQUAL_FATAL(hosts_write(root, &hosts), 0);
    CU_ASSERT_EQUAL(hosts_read(root, &read), -1);
    CU_ASSERT_PTR_NULL(read.list);
    hosts_destroy(&hosts);
    unit_tempdir_remove(root);
}

/* What one agent does, which is a function of the shell here. */
static int run(const char *command, struct agent *agent, const char *script,
               unsigned sec)
{
    said[0] = '\0';
    CU_ASSERT_EQUAL_FATAL(agent_init(agent, "n1"), 0);
    fputs(script, agent->script);
    return agents_run(command, agent, 1, tool_now_ns() + sec * 1000000000ull,
                      "hosts", false);
}

#define DIRECT "sh -c '[ \"$0\" = n1 ] && exec \"$@\"'"

static void test_a_shell_reads_text_as_it_is(void)
{
    static const char text[] = "it's \"$HOME\" `id` \\ *\n;";
    char want[128];
    struct agent agent;

    CU_ASSERT_EQUAL_FATAL(agent_init(&agent, "n1"), 0);
    fputs("printf '%s' ", agent.script);
    agent_quote(agent.script, text);
    fputs("\necho; echo '" AGENTS_VERDICT "done 7'\n", agent.script);
    CU_ASSERT_EQUAL(agents_run(DIRECT, &agent, 1, tool_now_ns() + 60000000000u,
                               "hosts", false),
                    0);
    CU_ASSERT_STRING_EQUAL(agent.verdict, "done 7");
    read_said(&agent, said);
    snprintf(want, sizeof(want), "%s%s\n", AGENTS_ALIVE "\n", text);
    CU_ASSERT_EQUAL(strncmp(said, want, strlen(want)), 0);
    agent_fini(&agent);
}

static void test_each_failure_has_its_remedy(void)
{
    struct agent agent;

    CU_ASSERT_EQUAL(run("echo no route; false", &agent, "", 60), -1);
    CU_ASSERT_PTR_NOT_NULL(strstr(said, "n1: not reached: `"));
    CU_ASSERT_FALSE(agent.is_reached);
    agent_fini(&agent);
    CU_ASSERT_EQUAL(run(DIRECT, &agent, "exec /no/capstan\n", 60), -1);
    CU_ASSERT_PTR_NOT_NULL(strstr(said, "n1: Capstan must be installed"));
    CU_ASSERT_TRUE(agent.is_reached);
    agent_fini(&agent);
    CU_ASSERT_EQUAL(run(DIRECT, &agent, "echo capstan: s1: bad; exit 1\n", 60),
                    -1);
    CU_ASSERT_STRING_EQUAL(said, "n1: s1: bad\n");
    agent_fini(&agent);
    CU_ASSERT_EQUAL(run(DIRECT, &agent, "exit 9\n", 60), -1);
    CU_ASSERT_STRING_EQUAL(said, "n1: ended with status 9, and no word\n");
    agent_fini(&agent);
}

/* Ask for a job's hosts, with this script as scontrol; NULL: there is none. */
static int ask_slurm(const char *script, unsigned *count_out)
{
    char directory[] = "/tmp/capstan-hosts-XXXXXX", path[PATH_MAX];
    char *old_path = strdup(getenv("PATH"));
    struct hosts hosts = {0};
    int rc, fd;

    CU_ASSERT_FATAL(old_path != NULL && mkdtemp(directory) != NULL);
    snprintf(path, sizeof(path), "%s/scontrol", directory);
    if (script != NULL && (fd = creat(path, 0700)) >= 0) {
        dprintf(fd, "#!/bin/sh\n%s\n", script);
        close(fd);
    }
    setenv("SLURM_JOB_ID", "7", 1);
    setenv("SLURM_JOB_NUM_NODES", "2", 1);
    setenv("PATH", directory, 1);
    rc = hosts_of_job(&hosts);
    setenv("PATH", old_path, 1);
    unsetenv("SLURM_JOB_ID");
    *count_out = hosts.count;
    hosts_destroy(&hosts);
    unlink(path);
    rmdir(directory);
    free(old_path);
    return rc;
}

static void test_scontrol_names_the_hosts_of_a_job(void)
{
    unsigned count;

    CU_ASSERT_EQUAL(ask_slurm("echo n1; echo n2", &count), 0);
    CU_ASSERT_EQUAL(count, 2);
    CU_ASSERT_EQUAL(ask_slurm("echo n1; exit 1", &count), -1);
    CU_ASSERT_EQUAL(ask_slurm(":", &count), -1);
    CU_ASSERT_EQUAL(ask_slurm(NULL, &count), -1);
}

/* Nothing of an agent outlives its deadline. */
static void test_a_silent_agent_is_ended(void)
{
    struct agent agent;
    pid_t pid;

    CU_ASSERT_EQUAL(run("sleep 1000; :", &agent, "", 1), -1);
    CU_ASSERT_PTR_NOT_NULL(strstr(said, "n1: no answer in time"));
    CU_ASSERT_EQUAL(agent.pid, 0);
    agent_fini(&agent);
    CU_ASSERT_EQUAL(run(DIRECT, &agent, "echo $$\nexec sleep 1000\n", 5), -1);
    CU_ASSERT_PTR_NOT_NULL(strstr(said, "n1: not done in time"));
    CU_ASSERT_EQUAL_FATAL(sscanf(said, "n1: %d", &pid), 1);
    CU_ASSERT_NOT_EQUAL(kill(pid, 0), 0);
    agent_fini(&agent);
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_names_come_with_commas_and_spaces),
        UNIT_TEST(test_what_is_no_name_is_refused),
        UNIT_TEST(test_the_record_is_read_back),
        UNIT_TEST(test_a_shell_reads_text_as_it_is),
        UNIT_TEST(test_each_failure_has_its_remedy),
        UNIT_TEST(test_scontrol_names_the_hosts_of_a_job),
        UNIT_TEST(test_a_silent_agent_is_ended),
    };

    return UNIT_MAIN("hosts", tests);
}
