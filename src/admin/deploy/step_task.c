/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The task's side of step.h. The task itself becomes the script, since Slurm
 * signals only tasks. Its output goes straight to the socket: Slurm kills a task's
 * other processes as soon as the task ends. One of those waits for STEP_KILL.
 *
 * Possible failure modes are: a connection without the token, which is closed;
 * a caller that never comes, or sends half a script. Nothing runs then.
 */
#include "admin/deploy/step.h"

#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/process.h"
#include "console/tool.h"

#define CALLER_NS (120 * NS_PER_SEC)
#define SILENCE_SEC 20 /* of a peer, before the script has come */
#define TICK_MS 200
#define CHUNK 65536

static void set_option(int fd, int level, int name, int value)
{
    setsockopt(fd, level, name, &value, sizeof(value));
}

/* Listen on a free port of all addresses, and print it. */
static int start_listening(const char *node)
{
    union {
        struct sockaddr any;
        struct sockaddr_in in;
        struct sockaddr_in6 in6;
    } address = {.in6.sin6_family = AF_UNSPEC};
    socklen_t length = sizeof(address);
    int fd = socket(AF_INET6, SOCK_STREAM | SOCK_CLOEXEC, 0);

    if (fd >= 0)
        set_option(fd, IPPROTO_IPV6, IPV6_V6ONLY, 0);
    else
        fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd < 0 || listen(fd, 16) != 0 ||
        getsockname(fd, &address.any, &length) != 0)
        return tool_fail(node, "cannot listen: %m");
    printf(STEP_PORT "%s %u\n", node,
           ntohs(address.any.sa_family == AF_INET ? address.in.sin_port
                                                  : address.in6.sin6_port));
    fflush(stdout);
    return fd;
}

/* The time of the comparison does not tell where the texts differ. */
static bool has_token(const char *head, const char *token)
{
    unsigned differences = 0;

    for (size_t i = 0; i < STEP_TOKEN_LEN; i++)
        differences |= (unsigned char)(head[i] ^ token[i]);
    return differences == 0;
}

/* @param head_out  STEP_HEAD_LEN bytes. @return the caller's socket, or -1. */
static int accept_caller(int listener, const char *token, char *head_out)
{
    const struct timeval silence = {.tv_sec = SILENCE_SEC};
    uint64_t deadline_ns = tool_now_ns() + CALLER_NS;

    while (tool_now_ns() < deadline_ns) {
        int fd = poll(&(struct pollfd){listener, POLLIN, 0}, 1, TICK_MS) > 0
                     ? accept4(listener, NULL, NULL, SOCK_CLOEXEC)
                     : -1;

        if (fd < 0)
            continue;
        setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &silence, sizeof(silence));
        if (recv(fd, head_out, STEP_HEAD_LEN, MSG_WAITALL) == STEP_HEAD_LEN &&
            has_token(head_out, token))
            return fd;
        close(fd);
    }
    return tool_fail("--listen", "nobody has sent a script");
}

/* @return a file in memory with the script, or -1. */
static int receive_script(int caller, size_t length)
{
    int fd = memfd_create("script", MFD_CLOEXEC);
    char bytes[CHUNK];

    while (fd >= 0 && length > 0) {
        ssize_t count = recv(caller, bytes, length < CHUNK ? length : CHUNK, 0);

        if (count <= 0 || write(fd, bytes, (size_t)count) != count)
            return tool_fail("--listen", "the script came in part only");
        length -= (size_t)count;
    }
    return lseek(fd, 0, SEEK_SET) == 0 ? fd : tool_fail("--listen", "%m");
}

static bool runs(pid_t task, uint64_t start_ticks)
{
    struct process_status status;

    return process_status(task, &status) && status.start_ticks == start_ticks;
}

[[noreturn]] static void await_kill(int caller, pid_t task,
                                    uint64_t start_ticks)
{
    sigset_t all;
    char byte;

    sigfillset(&all);
    sigprocmask(SIG_BLOCK, &all, NULL);
    for (int fd = 0; fd <= STDERR_FILENO; fd++)
        close(fd);
    while (poll(&(struct pollfd){caller, POLLIN, 0}, 1, TICK_MS) == 0)
        if (!runs(task, start_ticks))
            _exit(0);
    if (recv(caller, &byte, 1, 0) == 1 && byte == STEP_KILL &&
        runs(task, start_ticks))
        kill(task, SIGKILL);
    _exit(0);
}

/* Start that as nobody's child: a part stays while it has children. */
static int start_killer(int caller)
{
    struct process_status self = {.start_ticks = 0};
    pid_t task = getpid(), parent;
    int status = -1;

    process_status(task, &self);
    if ((parent = fork()) == 0) {
        pid_t pid = fork();

        if (pid != 0)
            _exit(pid < 0);
        await_kill(caller, task, self.start_ticks);
    }
    if (parent > 0)
        waitpid(parent, &status, 0);
    return status == 0 ? 0 : tool_fail("--listen", "cannot fork");
}

int step_task(void)
{
    const char *node = getenv("SLURMD_NODENAME");
    char token[STEP_TOKEN_LEN], head[STEP_HEAD_LEN + 1] = "";
    int listener, caller, in;

    if (node == NULL || fread(token, sizeof(token), 1, stdin) != 1)
        return tool_fail("--listen", "is for the steps that Capstan starts");
    if ((listener = start_listening(node)) < 0 ||
        (caller = accept_caller(listener, token, head)) < 0)
        return -1;
    close(listener);
    set_option(caller, IPPROTO_TCP, TCP_NODELAY, 1);
    set_option(caller, SOL_SOCKET, SO_KEEPALIVE, 1);
    in = caller;
    if (head[STEP_TOKEN_LEN + 1] == STEP_DIALOGUE)
        setsockopt(caller, SOL_SOCKET, SO_RCVTIMEO, &(struct timeval){0, 0},
                   sizeof(struct timeval));
    else if ((in = receive_script(
                  caller, strtoul(head + STEP_TOKEN_LEN + 3, NULL, 10))) < 0 ||
             start_killer(caller) != 0)
        return -1;
    signal(SIGPIPE, SIG_DFL);
    if (dup2(in, STDIN_FILENO) >= 0 && dup2(caller, STDOUT_FILENO) >= 0 &&
        dup2(caller, STDERR_FILENO) >= 0)
        execl("/bin/sh", "sh", (char *)NULL);
    return tool_fail("/bin/sh", "%m");
}
