/* SPDX-License-Identifier: BSD-3-Clause */
#include "base/mem.h"
#include "base/process.h"
#include "tests/base/unit.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#define SHELL(script) PROCESS_WORDS("sh", "-c", script)

static void expect_output(struct process process, const char *wanted)
{
    size_t length = 0;
    char *text;

    CU_ASSERT_EQUAL_FATAL(process_read(&process, 1000, &text, &length), 0);
    CU_ASSERT_STRING_EQUAL(text, wanted);
    CU_ASSERT_EQUAL(length, strlen(wanted));
    free(text);
}

static bool has_children(void)
{
    return waitpid(-1, NULL, WNOHANG) != -1;
}

static void test_a_run_gives_the_wait_status(void)
{
    int status = process_run(&(struct process){.argv = SHELL("exit 3")});

    CU_ASSERT(status > 0 && WIFEXITED(status) && WEXITSTATUS(status) == 3);
    status = process_run(&(struct process){.argv = SHELL("kill -9 $$")});
    CU_ASSERT(status > 0 && WIFSIGNALED(status) && WTERMSIG(status) == SIGKILL);
}

static void test_a_failed_start_gives_its_cause(void)
{
    const struct process missing = {.argv = PROCESS_WORDS("/nowhere/program")};
    char *text;

    CU_ASSERT_EQUAL(process_start(&missing), -ENOENT);
    CU_ASSERT_EQUAL(process_run(&missing), -ENOENT);
    CU_ASSERT_EQUAL(process_read(&missing, 10, &text, NULL), -ENOENT);
    CU_ASSERT_PTR_NULL(text);
    CU_ASSERT_EQUAL(process_run(&(struct process){.argv = SHELL(":"),
                                                  .directory = "/dev/null"}),
                    -ENOTDIR);
    CU_ASSERT(!has_children());
}

static void test_variables_are_set_removed_and_inherited(void)
{
    struct process process = {
        .argv = SHELL("echo ${PT_A-none} ${PT_AB-none} ${PT_B-none} $PT_C"),
        .variables = PROCESS_WORDS("PT_A", "PT_B=new", "PT_C", "PT_C=a=b")};

    setenv("PT_A", "a", 1);
    setenv("PT_AB", "ab", 1);
    setenv("PT_B", "old", 1);
    expect_output(process, "none ab new a=b\n");
    process.has_bare_environment = true;
    expect_output(process, "none none new a=b\n");
}

static void test_streams_and_directory_are_the_given_ones(void)
{
    int ends[2];

    CU_ASSERT_FATAL(pipe2(ends, O_CLOEXEC) == 0 &&
                    write(ends[1], "in\n", 3) == 3);
    close(ends[1]);
    expect_output(
        (struct process){.argv = SHELL("cat; pwd; readlink /proc/self/fd/2"),
                         .directory = "/",
                         .in = ends[0],
                         .err = PROCESS_NULL},
        "in\n/\n/dev/null\n");
    close(ends[0]);
}

/* Descriptors lie below and above the pipe that process_start() waits for. */
static void test_a_detached_program_is_on_its_own(void)
{
    int low = open("/dev/null", O_RDONLY), high = fcntl(low, F_DUPFD, 100),
        status;
    char script[200];
    pid_t pid;

    snprintf(script, sizeof(script),
             "[ -e /proc/$$/fd/%d ] || [ -e /proc/$$/fd/%d ] || kill -PIPE $$",
             low, high);
    signal(SIGPIPE, SIG_IGN);
    pid = process_start(
        &(struct process){.argv = SHELL(script), .is_detached = true});
    signal(SIGPIPE, SIG_DFL);
    CU_ASSERT_FATAL(pid > 0);
    CU_ASSERT_EQUAL(getsid(pid), pid);
    CU_ASSERT_EQUAL(waitpid(pid, &status, 0), pid);
    CU_ASSERT(WIFSIGNALED(status) && WTERMSIG(status) == SIGPIPE);
    close(low);
    close(high);
}

static void test_a_clean_program_has_no_blocked_signal(void)
{
    struct process process = {
        .argv = PROCESS_WORDS("grep", "SigBlk", "/proc/self/status")};
    sigset_t usr1, before;

    sigemptyset(&usr1);
    sigaddset(&usr1, SIGUSR1);
    sigprocmask(SIG_SETMASK, &usr1, &before);
    expect_output(process, "SigBlk:\t0000000000000200\n");
    process.is_clean = true;
    expect_output(process, "SigBlk:\t0000000000000000\n");
    sigprocmask(SIG_SETMASK, &before, NULL);
}

static void test_output_is_read_up_to_its_limit(void)
{
    const struct process zeros = {
        .argv = PROCESS_WORDS("head", "-c", "300000", "/dev/zero")};
    size_t length = 0;
    char *text;

    CU_ASSERT_EQUAL(process_read(&zeros, 300000, &text, &length), 0);
    CU_ASSERT_EQUAL(length, 300000);
    free(text);
    CU_ASSERT_EQUAL(process_read(&zeros, 299999, &text, NULL), -EFBIG);
    CU_ASSERT_EQUAL(
        process_read(&(struct process){.argv = PROCESS_WORDS("yes")}, 10, &text,
                     NULL),
        -EFBIG);
    CU_ASSERT(!has_children());
}

static void test_no_memory_leaves_no_child(void)
{
    int rc = -ENOMEM;
    char *text = NULL;

    for (int n = 0; rc == -ENOMEM && n < 10; n++) {
        mem_fault_set(n);
        rc = process_read(&(struct process){.argv = SHELL("echo a")}, 10, &text,
                          NULL);
        mem_fault_set(-1);
        CU_ASSERT(!has_children());
    }
    CU_ASSERT_EQUAL(rc, 0);
    free(text);
}

int main(void)
{
    const struct unit_test tests[] = {
        UNIT_TEST(test_a_run_gives_the_wait_status),
        UNIT_TEST(test_a_failed_start_gives_its_cause),
        UNIT_TEST(test_variables_are_set_removed_and_inherited),
        UNIT_TEST(test_streams_and_directory_are_the_given_ones),
        UNIT_TEST(test_a_detached_program_is_on_its_own),
        UNIT_TEST(test_a_clean_program_has_no_blocked_signal),
        UNIT_TEST(test_output_is_read_up_to_its_limit),
        UNIT_TEST(test_no_memory_leaves_no_child),
    };

    return UNIT_MAIN("starting programs", tests);
}
