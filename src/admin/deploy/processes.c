/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The processes of a local cluster: start, recognise, stop.
 *
 * A server is known by its command line, "--cluster ROOT/cluster.yaml --name
 * sN" in /proc/PID/cmdline. That holds through libtool's wrapper script, which
 * execs the program with the same arguments; a zombie's command line is empty.
 * A member of etcd is known by "--name etcdN --data-dir ROOT/", a mover by
 * "--pid-file ROOT/mover-N.pid".
 */
#include "admin/deploy/deploy.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "base/format.h"
#include "base/textfile.h"
#include "base/thread.h"
#include "console/tool.h"

#define EXIT_IN_USE 3  /* capstan-server: an address is in use */
#define LOG_HEAD 65536 /* the line that says "ready" comes early */
#define LOG_TAIL_BYTES 4000
#define KILL_WAIT_SEC 10 /* a process in the kernel's hands takes its time */
#define EXEC_WAIT_NS 10000000000u

/* With its closing NUL, so that s1 is not found in s12. */
#define SERVER_WORDS "--cluster%c%s/cluster.yaml%c--name%c%s%c"
#define MOVER_WORDS "--pid-file%c%s/%s.pid"
#define ETCD_WORDS "--name%c%s%c--data-dir%c%s/"

/* Do the arguments hold our four in a row? */
static bool is_ours(const char *args, size_t len, const char *root,
                    const char *name)
{
    char want[2 * PATH_MAX];
    int want_len;

    if (name[0] == 's')
        want_len =
            snprintf(want, sizeof(want), SERVER_WORDS, 0, root, 0, 0, name, 0);
    else if (name[0] == 'm')
        want_len = snprintf(want, sizeof(want), MOVER_WORDS, 0, root, name);
    else
        want_len =
            snprintf(want, sizeof(want), ETCD_WORDS, 0, name, 0, 0, root);
    return memmem(args, len, want, (size_t)want_len) != NULL;
}

static ssize_t read_proc(pid_t pid, const char *file, char *text, size_t room)
{
    return textfile_read(FORMATTED("/proc/%d/%s", (int)pid, file), text, room);
}

/* A process that has ended has none, nor has a thread of the kernel. */
static bool has_memory(pid_t pid)
{
    char pages[2];

    return read_proc(pid, "statm", pages, sizeof(pages)) == 1 && *pages != '0';
}

/* During exec a living process has no command line, also for a moment after its
 * descriptors with O_CLOEXEC were closed. */
static bool is_process(pid_t pid, const char *root, const char *name)
{
    uint64_t deadline_ns = tool_now_ns() + EXEC_WAIT_NS;
    char args[3 * PATH_MAX];
    ssize_t len;

    while ((len = read_proc(pid, "cmdline", args, sizeof(args))) == 0 &&
           has_memory(pid) && tool_now_ns() < deadline_ns)
        thread_sleep(NS_PER_MS);
    return len > 0 && is_ours(args, (size_t)len, root, name);
}

pid_t deploy_pid_read(const char *root, const char *name)
{
    int pid = 0;

    textfile_scan(FORMATTED("%s/%s.pid", root, name), "%d", &pid);
    return pid;
}

int deploy_pid_lock(const char *root, const char *name)
{
    int fd = open(FORMATTED("%s/%s.pid", root, name), O_RDWR | O_CLOEXEC);

    while (fd >= 0 && flock(fd, LOCK_EX) != 0 && errno == EINTR)
        continue;
    return fd;
}

pid_t deploy_process(const char *root, const char *name)
{
    pid_t pid = deploy_pid_read(root, name);

    return pid > 1 && is_process(pid, root, name) ? pid : 0;
}

pid_t deploy_pid(const char *root, unsigned server)
{
    return deploy_process(root, FORMATTED("s%u", server));
}

static int write_pid(const char *root, const char *name, pid_t pid)
{
    char path[PATH_MAX];

    tool_path(path, "%s/%s.pid", root, name);
    if (textfile_print(path, "%d\n", (int)pid) != 0)
        return tool_fail(path, "cannot write: %m");
    return 0;
}

static int open_log(const char *root, const char *name)
{
    char path[PATH_MAX];
    int fd;

    tool_path(path, "%s/%s.log", root, name);
    /* Logs name files. The first start has no log yet. */
    chmod(path, 0600);
    rename(path, FORMATTED("%s/%s.log.old", root, name));
    fd = open(path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    if (fd < 0)
        tool_error(path, "%m");
    return fd;
}

pid_t deploy_process_start(const char *root, const char *name,
                           struct process process)
{
    char path[PATH_MAX], cwd[PATH_MAX];
    pid_t pid;

    if (*process.argv[0] != '/' && getcwd(cwd, sizeof(cwd)) != NULL) {
        tool_path(path, "%s/%s", cwd, process.argv[0]);
        process.program = path;
    }
    process.in = PROCESS_NULL;
    process.is_detached = true;
    if ((process.out = process.err = open_log(root, name)) < 0)
        return -1;
    pid = process_start(&process);
    close(process.out);
    if (pid < 0)
        return tool_fail(process.argv[0], "cannot start: %s", strerror(-pid));
    if (write_pid(root, name, pid) != 0) {
        kill(pid, SIGKILL);
        waitpid(pid, NULL, 0);
        return -1;
    }
    return pid;
}

pid_t deploy_start(const char *root, unsigned server, const char *program)
{
    char cluster[PATH_MAX], name[DEPLOY_NAME_MAX];
    /* --need-ports, since `up` can choose others */
    const struct process process = {
        .argv = PROCESS_WORDS(program, "--cluster", cluster, "--name", name,
                              "--need-ports"),
        .directory = root};

    tool_path(cluster, "%s/cluster.yaml", root);
    snprintf(name, sizeof(name), "s%u", server);
    return deploy_process_start(root, name, process);
}

/* One that is to end. */
struct ending {
    char name[DEPLOY_NAME_MAX];
    pid_t pid; /* 0: it has */
    int lock_fd;
};

/* Signal those that still live. @return how many that is. */
static unsigned signal_all(const char *root, struct ending *list,
                           unsigned count, int signal)
{
    unsigned alive = 0;

    for (unsigned i = 0; i < count; i++) {
        /* Reap it if it is a child of ours. Its number is free only then. */
        if (list[i].pid != 0)
            waitpid(list[i].pid, NULL, WNOHANG);
        if (list[i].pid == 0 || !is_process(list[i].pid, root, list[i].name)) {
            list[i].pid = 0;
            continue;
        }
        /* A job's server takes SIGTERM only this way, and so not Slurm's. */
        if (signal != 0)
            sigqueue(list[i].pid, signal, (union sigval){0});
        alive++;
    }
    return alive;
}

static unsigned signal_and_wait(const char *root, struct ending *list,
                                unsigned count, int signal, uint64_t wait_sec)
{
    uint64_t deadline_ns = tool_now_ns() + wait_sec * 1000000000u;
    unsigned alive = signal_all(root, list, count, signal);

    while (alive > 0 && tool_now_ns() < deadline_ns) {
        thread_sleep(20 * NS_PER_MS);
        alive = signal_all(root, list, count, 0);
    }
    return alive;
}

static int end_all(const char *root, struct ending *list, unsigned count,
                   uint64_t wait_sec)
{
    char path[PATH_MAX];
    unsigned alive;

    for (unsigned i = 0; i < count; i++) {
        list[i].lock_fd = deploy_pid_lock(root, list[i].name);
        list[i].pid = deploy_process(root, list[i].name);
    }
    alive = signal_and_wait(root, list, count, SIGTERM, wait_sec);
    if (alive > 0)
        alive = signal_and_wait(root, list, count, SIGKILL, KILL_WAIT_SEC);
    for (unsigned i = 0; i < count; i++) {
        tool_path(path, "%s/%s.pid", root, list[i].name);
        if (list[i].pid != 0)
            tool_error(path, "process %d does not end", (int)list[i].pid);
        else
            unlink(path);
        if (list[i].lock_fd >= 0)
            close(list[i].lock_fd);
    }
    return alive == 0 ? 0 : -1;
}

int deploy_stop(const char *root, const bool *servers, unsigned count,
                uint64_t wait_sec)
{
    static struct ending list[DEPLOY_SERVERS_MAX];
    unsigned n = 0;

    for (unsigned i = 0; i < count; i++)
        if (servers[i])
            snprintf(list[n++].name, DEPLOY_NAME_MAX, "s%u", i + 1);
    return end_all(root, list, n, wait_sec);
}

int deploy_process_stop(const char *root, const char *name, uint64_t wait_sec)
{
    struct ending one = {};

    snprintf(one.name, sizeof(one.name), "%s", name);
    return end_all(root, &one, 1, wait_sec);
}

void deploy_process_show_log(const char *root, const char *name)
{
    char path[PATH_MAX], tail[LOG_TAIL_BYTES + 1];
    const char *start = tail;
    ssize_t len;
    off_t end;
    int fd;

    tool_path(path, "%s/%s.log", root, name);
    fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return;
    end = lseek(fd, 0, SEEK_END);
    end = end > LOG_TAIL_BYTES ? end - LOG_TAIL_BYTES : 0;
    len = pread(fd, tail, LOG_TAIL_BYTES, end);
    close(fd);
    tail[len > 0 ? len : 0] = '\0';
    if (end > 0 && strchr(tail, '\n') != NULL)
        start = strchr(tail, '\n') + 1; /* not half a line */
    fprintf(stderr, "--- the end of %s:\n%s%s---\n", path, start,
            len > 0 && tail[len - 1] != '\n' ? "\n" : "");
}

void deploy_program_directory(char *directory)
{
    ssize_t len = readlink("/proc/self/exe", directory, PATH_MAX - 1);
    char *slash;

    directory[len > 0 ? len : 0] = '\0';
    slash = strrchr(directory, '/');
    if (slash != NULL)
        *slash = '\0';
}

static bool is_program(const char *path)
{
    return access(path, X_OK) == 0;
}

bool deploy_search_path(const char *name, char *path)
{
    const char *list = getenv("PATH");

    while (list != NULL && *list != '\0') {
        size_t len = strcspn(list, ":");

        tool_path(path, "%.*s/%s", (int)len, list, name);
        if (len > 0 && is_program(path))
            return true;
        list += len + (list[len] == ':');
    }
    return false;
}

/* Beside this program: `directory` is the program's own, below src. */
static bool find_beside(const char *name, const char *directory, char *path)
{
    static const struct {
        const char *up;
        bool is_tree;              /* a build tree, by directories */
    } places[] = {{"../..", true}, /* of src/tools/.libs */
                  {"..", true},    /* of src/tools, when nothing is wrapped */
                  {".", false},
                  {"../sbin", false}};
    char own[PATH_MAX], joined[PATH_MAX];

    deploy_program_directory(own);
    for (size_t i = 0; i < sizeof(places) / sizeof(places[0]); i++) {
        tool_path(joined, "%s/%s/%s/%s", own, places[i].up,
                  places[i].is_tree ? directory : ".", name);
        if (realpath(joined, path) != NULL && is_program(path))
            return true;
    }
    return false;
}

int deploy_find_program(const char *name, const char *variable,
                        const char *directory, char *path)
{
    const char *set = getenv(variable);
    char own[PATH_MAX];

    if (set != NULL && *set != '\0') {
        tool_path(path, "%s", set);
        if (is_program(path))
            return 0;
        return tool_fail(path, "%s names no program: %m", variable);
    }
    if (find_beside(name, directory, path))
        return 0;
    tool_path(path, "%s/%s", TOOLS_SBINDIR, name);
    if (is_program(path) || deploy_search_path(name, path))
        return 0;
    deploy_program_directory(own);
    return tool_fail(
        name, "not found beside %s/capstan, in %s or in PATH; %s may name it",
        own, TOOLS_SBINDIR, variable);
}

int deploy_find_server(char *path)
{
    return deploy_find_program("capstan-server", "CAPSTAN_SERVER", "server",
                               path);
}

bool deploy_process_has_said(const char *root, const char *name,
                             const char *words)
{
    static char head[LOG_HEAD + 1];

    textfile_read(FORMATTED("%s/%s.log", root, name), head, sizeof(head));
    return strstr(head, words) != NULL;
}

int deploy_check_child(const char *root, const char *name, pid_t *pid)
{
    int status;

    if (waitpid(*pid, &status, WNOHANG) != *pid)
        return 0;
    *pid = 0;
    if (WIFEXITED(status) && WEXITSTATUS(status) == EXIT_IN_USE)
        return 1;
    tool_error(name, "the server ended with %s %d",
               WIFEXITED(status) ? "status" : "signal",
               WIFEXITED(status) ? WEXITSTATUS(status) : WTERMSIG(status));
    deploy_process_show_log(root, name);
    return -1;
}

void deploy_say_late(const char *root, unsigned server)
{
    char name[DEPLOY_NAME_MAX];

    snprintf(name, sizeof(name), "s%u", server);
    tool_error(name, "the time of --wait is over, and the server %s; try a longer --wait",
               deploy_process_has_said(root, name, " ready: ")
                   ? "has started, but does not serve yet"
                   : "is still starting, as on a busy host or a slow disk");
}

int deploy_wait_ready(const char *root, unsigned server, pid_t *pid,
                      uint64_t deadline_ns)
{
    char name[DEPLOY_NAME_MAX];
    int rc;

    snprintf(name, sizeof(name), "s%u", server);
    while (!deploy_process_has_said(root, name, " ready: ")) {
        if ((rc = deploy_check_child(root, name, pid)) != 0)
            return rc;
        if (tool_interrupted() || tool_now_ns() > deadline_ns) {
            if (tool_interrupted())
                tool_error(name, "interrupted");
            else
                deploy_say_late(root, server);
            deploy_process_show_log(root, name);
            return -1;
        }
        thread_sleep(10 * NS_PER_MS);
    }
    return 0;
}
