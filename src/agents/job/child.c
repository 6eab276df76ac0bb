/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Forks parts of `capstan run`. A session or a thousand agents need threads and
 * a raised limit of descriptors, which the program must not inherit.
 */
#include "agents/job/run.h"

#include <poll.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "console/tool.h"

#define TICK_MS 20

int run_child_start(const struct run *run, run_child_fn *work,
                    struct run_child *child_out)
{
    int ends[2];
    pid_t pid;

    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) != 0)
        return tool_fail("run", "%m");
    fflush(NULL);
    if ((pid = fork()) == 0) {
        close(ends[0]);
        if (run->guard > 0)
            close(run->guard_fd);
        if (run->services.pid > 0)
            close(run->services.fd);
        _exit(work(run, ends[1]) != 0);
    }
    close(ends[1]);
    if (pid < 0) {
        close(ends[0]);
        return tool_fail("run", "cannot fork");
    }
    *child_out = (struct run_child){pid, ends[0]};
    return 0;
}

int run_child_read(struct run_child *child, void *answer, size_t size)
{
    struct pollfd wanted = {child->fd, POLLIN, 0};
    int before = program_pending_signal();

    while (poll(&wanted, 1, TICK_MS) <= 0)
        if (program_pending_signal() != before) {
            kill(child->pid, SIGKILL);
            return -1;
        }
    return recv(child->fd, answer, size, MSG_WAITALL) == (ssize_t)size ? 0 : -1;
}

void run_child_end(struct run_child *child)
{
    if (child->pid <= 0)
        return;
    shutdown(child->fd, SHUT_WR); /* also for copies that the program has */
    waitpid(child->pid, NULL, 0);
    close(child->fd);
    child->pid = 0;
}

int run_child_ask(const struct run *run, run_child_fn *work, void *answer,
                  size_t size)
{
    struct run_child child;
    int rc;

    if (run_child_start(run, work, &child) != 0)
        return -1;
    rc = run_child_read(&child, answer, size);
    run_child_end(&child);
    return rc;
}

int run_child_answer(int fd, const void *answer, size_t size)
{
    return send(fd, answer, size, MSG_NOSIGNAL) == (ssize_t)size ? 0 : -1;
}

bool run_child_rests(int fd, int ms)
{
    return poll(&(struct pollfd){fd, POLLIN, 0}, 1, ms) <= 0;
}

int run_session_open(const struct run *run,
                     struct capstan_session **session_out)
{
    const struct tool_place place = {.root = run->root};

    *session_out = NULL;
    return tool_session_open(&place, session_out) == TOOL_OK ? 0 : -1;
}

int run_command(const char *const *argv)
{
    const struct process process = {.program = "/proc/self/exe",
                                    .argv = argv,
                                    .in = PROCESS_NULL,
                                    .out = PROCESS_NULL};
    pid_t pid = process_start(&process);
    bool is_told = false;
    int status = -1;

    if (pid < 0)
        return tool_fail(argv[1], "%s", strerror(-pid));
    while (waitpid(pid, &status, WNOHANG) == 0) {
        if (!is_told && program_pending_signal() != 0)
            is_told = kill(pid, SIGTERM) == 0;
        poll(NULL, 0, TICK_MS);
    }
    return status == 0 && program_pending_signal() == 0 ? 0 : -1;
}
