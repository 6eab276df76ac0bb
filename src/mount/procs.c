/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: /proc is walked once for a question; names come from the
 * links of each process, as text.
 *
 * A daemon is found by its command line, whose last word is the mount point. Copies of
 * earlier mounts of that point still have their processes; a keeper's socket tells which
 * mount is its own.
 */
#include "mount/procs.h"

#include "base/mountinfo.h"
#include "base/textfile.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#define CONNECTIONS "/sys/fs/fuse/connections"
#define STAT_PARENT 4 /* fields, by proc_pid_stat(5) */
#define STAT_EXIT_CODE 52
#define SIGNAL_BIT(number) (1ull << ((number) - 1))
#define NOT_FATAL                                                              \
    (SIGNAL_BIT(SIGCHLD) | SIGNAL_BIT(SIGCONT) | SIGNAL_BIT(SIGURG) |          \
     SIGNAL_BIT(SIGWINCH) | SIGNAL_BIT(SIGSTOP) | SIGNAL_BIT(SIGTSTP) |        \
     SIGNAL_BIT(SIGTTIN) | SIGNAL_BIT(SIGTTOU))
#define LOOKS_MAX 1000u /* at a thread that has yet to fall asleep */
#define LOOK_US 50
#define SPACE_ROOM 64 /* the name of a mount namespace */

/* The path of a process's file. It lasts until the end of the caller's block. */
#define PROC(pid, name) proc_path((char[64]){}, pid, name)

static const char *proc_path(char path[64], pid_t pid, const char *name)
{
    snprintf(path, 64, "/proc/%d/%s", (int)pid, name);
    return path;
}

static bool read_link(int dir, const char *name, char *text, size_t room)
{
    ssize_t len = readlinkat(dir, name, text, room - 1);

    text[len > 0 ? len : 0] = '\0';
    return len > 0;
}

/* Return all of a file, to be freed; NULL if it cannot be read. */
static char *read_all(const char *path)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    char *text = NULL;

    if (fd >= 0) {
        textfile_read_all(fd, INT_MAX, &text);
        close(fd);
    }
    return text;
}

/* Return the next number among the names of a directory, but not this process's; or 0. */
static pid_t next_pid(DIR *dir)
{
    const struct dirent *entry;

    while (dir != NULL && (entry = readdir(dir)) != NULL)
        if (atoi(entry->d_name) > 0 && atoi(entry->d_name) != getpid())
            return atoi(entry->d_name);
    return 0;
}

static void close_dir(DIR *dir)
{
    if (dir != NULL)
        closedir(dir);
}

static bool is_beside_us(pid_t pid)
{
    char own[SPACE_ROOM], theirs[SPACE_ROOM];

    return read_link(AT_FDCWD, "/proc/self/ns/mnt", own, sizeof(own)) &&
           read_link(AT_FDCWD, PROC(pid, "ns/mnt"), theirs, sizeof(theirs)) &&
           strcmp(own, theirs) == 0;
}

static bool read_name(pid_t pid, char name[64])
{
    textfile_read(PROC(pid, "comm"), name, 64);
    name[strcspn(name, "\n")] = '\0';
    return *name != '\0';
}

static bool has_name(pid_t pid, const char *name)
{
    char text[64];

    return read_name(pid, text) && strcmp(text, name) == 0;
}

/* Add "name (pid)" to a list, or dots when it is full. */
static void add_name(pid_t pid, char *text)
{
    size_t len = strlen(text);
    char name[64], item[96];

    if (!read_name(pid, name))
        return;
    snprintf(item, sizeof(item), "%s%s (%d)", len > 0 ? ", " : "", name,
             (int)pid);
    if (len + strlen(item) + sizeof(", ...") <= PROCS_TEXT_MAX)
        memcpy(text + len, item, strlen(item) + 1);
    else if (len < 4 || strcmp(text + len - 3, "...") != 0)
        memcpy(text + len, ", ...", sizeof(", ..."));
}

/* Return a number of proc_pid_stat(5), from the third field on; 0 if it cannot be seen.
 * Reading that file waits for an execve(2) of the process, which may wait for us. */
static int stat_field(pid_t pid, int number)
{
    char text[2048], *field;

    textfile_read(PROC(pid, "stat"), text, sizeof(text));
    field = strrchr(text, ')');
    for (int i = 2; field != NULL && i < number; i++)
        field = strchr(field + 1, ' ');
    return field != NULL ? atoi(field) : 0;
}

/*
 * Daemons.
 */

/* True if a process is the keeper of another device. Its socket is only looked up: a call
 * would need the keeper's network namespace. */
static bool keeps_other(pid_t pid, const char *device)
{
    char *sockets =
        has_name(pid, PROCS_KEEPER) ? read_all(PROC(pid, "net/unix")) : NULL;
    char name[96];
    bool is_other;

    snprintf(name, sizeof(name), " @" PROCS_KEEPER_SOCKET "\n", device,
             (int)pid);
    is_other = sockets != NULL && strstr(sockets, name) == NULL;
    free(sockets);
    return is_other;
}

static bool serves(pid_t pid, const char *name, const char *point,
                   const char *device)
{
    char text[2 * PATH_MAX];
    const char *last;
    ssize_t len;

    if (!has_name(pid, name) || !is_beside_us(pid))
        return false;
    len = textfile_read(PROC(pid, "cmdline"), text, sizeof(text));
    last = len > 0 ? memrchr(text, '\0', (size_t)len - 1) : NULL;
    return last != NULL && strcmp(last + 1, point) == 0 &&
           !keeps_other(pid, device) &&
           !keeps_other(stat_field(pid, STAT_PARENT), device);
}

unsigned procs_serving(const char *name, const char *point, const char *device,
                       pid_t *pids)
{
    DIR *all = opendir("/proc");
    unsigned count = 0;

    for (pid_t pid; count < PROCS_DAEMONS_MAX && (pid = next_pid(all)) != 0;)
        if (serves(pid, name, point, device))
            pids[count++] = pid;
    close_dir(all);
    return count;
}

/* A process whose first thread has ended shows its arguments only through the others. */
bool procs_is_stuck(const char *point, const char *device)
{
    DIR *all = opendir("/proc"), *threads;
    pid_t pid, thread = 0;
    char text[8];

    while (thread == 0 && (pid = next_pid(all)) != 0) {
        if (!has_name(pid, PROCS_DAEMON) ||
            textfile_read(PROC(pid, "cmdline"), text, sizeof(text)) != 0)
            continue;
        threads = opendir(PROC(pid, "task"));
        do
            thread = next_pid(threads);
        while (thread != 0 && !serves(thread, PROCS_DAEMON, point, device));
        close_dir(threads);
    }
    close_dir(all);
    return thread != 0;
}

/*
 * Users.
 */

static bool is_link_below(int dir, const char *name, const char *point)
{
    char text[PATH_MAX];

    return read_link(dir, name, text, sizeof(text)) &&
           mountinfo_is_below(text, point);
}

static bool has_open(pid_t pid, const char *point)
{
    DIR *dir = opendir(PROC(pid, "fd"));
    const struct dirent *entry;
    bool is_one = false;

    while (dir != NULL && !is_one && (entry = readdir(dir)) != NULL)
        is_one = is_link_below(dirfd(dir), entry->d_name, point);
    close_dir(dir);
    return is_one;
}

/* True if a process maps a file of the mount; that outlives its descriptor. */
static bool has_mapped(pid_t pid, const char *point)
{
    char *maps = read_all(PROC(pid, "maps")), *rest = maps, *line;
    bool is_one = false;

    while (!is_one && (line = strsep(&rest, "\n")) != NULL)
        is_one = (line = strchr(line, '/')) != NULL &&
                 mountinfo_is_below(line, point);
    free(maps);
    return is_one;
}

void procs_using(const char *point, char *text)
{
    DIR *all = opendir("/proc");

    text[0] = '\0';
    for (pid_t pid; (pid = next_pid(all)) != 0;)
        if (is_beside_us(pid) &&
            (is_link_below(AT_FDCWD, PROC(pid, "cwd"), point) ||
             is_link_below(AT_FDCWD, PROC(pid, "root"), point) ||
             has_open(pid, point) || has_mapped(pid, point)))
            add_name(pid, text);
    close_dir(all);
}

/*
 * Copies.
 */

/* Find a mount of a device, in a file as proc_pid_mountinfo(5) describes it. */
static bool find_mount(const char *path, const char *device,
                       struct mountinfo *mount_out)
{
    char *table = read_all(path), *rest = table, *line;
    bool is_one = false;

    while (!is_one && (line = strsep(&rest, "\n")) != NULL)
        is_one = mountinfo_parse(line, mount_out) &&
                 strcmp(mount_out->device, device) == 0;
    free(table);
    return is_one;
}

/* Most processes share the namespace of the one before them. */
bool procs_mounting(const char *device, char *text)
{
    char space[SPACE_ROOM], last[SPACE_ROOM] = "", path[64];
    DIR *all = opendir("/proc");
    struct mountinfo mount;

    text[0] = '\0';
    if (find_mount("/proc/self/mountinfo", device, &mount))
        snprintf(text, PROCS_TEXT_MAX, "%.200s", mount.point);
    for (pid_t pid; *text == '\0' && (pid = next_pid(all)) != 0;) {
        if (!read_link(AT_FDCWD, PROC(pid, "ns/mnt"), space, sizeof(space)) ||
            strcmp(space, last) == 0)
            continue;
        memcpy(last, space, sizeof(last));
        if (find_mount(PROC(pid, "mountinfo"), device, &mount))
            add_name(pid, text);
    }
    close_dir(all);
    snprintf(path, sizeof(path), CONNECTIONS "/%.16s",
             device + strcspn(device, ":") + 1);
    if (*text == '\0' && access(path, F_OK) == 0)
        snprintf(text, PROCS_TEXT_MAX, "another user's process");
    return *text != '\0';
}

/*
 * Threads.
 */

pid_t procs_self(void)
{
    return (pid_t)syscall(SYS_gettid);
}

/* Return what follows a label in the text of proc_pid_status(5); "" if it is missing. */
static const char *value_of(const char *status, const char *label)
{
    const char *at = status != NULL ? strstr(status, label) : NULL;

    return at != NULL ? at + strlen(label) : "";
}

/* Return a thread's letter of that file; 0 if it cannot be seen. */
static char state_of(pid_t thread)
{
    char text[PROCS_TEXT_MAX];

    textfile_read(PROC(thread, "status"), text, sizeof(text));
    return *value_of(text, "\nState:\t");
}

bool procs_is_blocked(pid_t thread)
{
    char state = state_of(thread);

    return state == 'D' || state == '\0';
}

bool procs_is_resting(pid_t thread)
{
    char state = state_of(thread);

    return state != '\0' ? state != 'R' && state != 'D'
                         : kill(thread, 0) != 0 && errno == ESRCH;
}

static uint64_t signals_of(const char *status, const char *label)
{
    return strtoull(value_of(status, label), NULL, 16);
}

bool procs_is_killed(pid_t thread)
{
    char *status = read_all(PROC(thread, "status"));
    uint64_t pending =
        signals_of(status, "\nSigPnd:") | signals_of(status, "\nShdPnd:");
    uint64_t handled = NOT_FATAL | signals_of(status, "\nSigBlk:") |
                       signals_of(status, "\nSigIgn:") |
                       signals_of(status, "\nSigCgt:");

    free(status);
    return (pending & ~handled) != 0;
}

/* Unlike a thread that exits, one in execve(2) has memory. */
bool procs_is_dying(pid_t thread)
{
    char text[2];

    textfile_read(PROC(thread, "statm"), text, sizeof(text));
    return *text == '0' && WIFSIGNALED(stat_field(thread, STAT_EXIT_CODE));
}

size_t procs_groups(pid_t thread, uint32_t *groups, size_t room)
{
    char *status = read_all(PROC(thread, "status")), *end;
    size_t count = 0;

    for (const char *at = value_of(status, "\nGroups:"); count < room;
         at = end, count++) {
        groups[count] = (uint32_t)strtoul(at, &end, 10);
        if (end == at)
            break;
    }
    free(status);
    return count;
}

/* Read a thread's line of proc_pid_syscall(5). @return false: it does not sleep. */
static bool read_call(pid_t thread, char line[PROCS_TEXT_MAX])
{
    for (unsigned i = 0; i < LOOKS_MAX; i++) {
        if (textfile_read(PROC(thread, "syscall"), line, PROCS_TEXT_MAX) <= 0)
            return false;
        if (strncmp(line, "running", strlen("running")) != 0)
            return true;
        usleep(LOOK_US);
    }
    return false;
}

/* The workers of io_uring show the call that has started them, but no stack. */
bool procs_call(pid_t thread, uint64_t ino, struct thread_call *call_out)
{
    char path[64], line[PROCS_TEXT_MAX];
    unsigned long *args = call_out->args, stack;
    unsigned long long position;
    struct statx known;

    if (!read_call(thread, line) ||
        sscanf(line, "%lu %lx %lx %lx %lx %*x %*x %lx", &call_out->number,
               &args[0], &args[1], &args[2], &args[3], &stack) != 6 ||
        stack == 0 || sizeof(long) < 8)
        return false;
    snprintf(path, sizeof(path), "/proc/%d/fdinfo/%lu", thread, args[0]);
    textfile_read(path, line, sizeof(line));
    snprintf(path, sizeof(path), "/proc/%d/fd/%lu", thread, args[0]);
    if (sscanf(line, "pos: %llu", &position) != 1 ||
        statx(AT_FDCWD, path, AT_STATX_DONT_SYNC, STATX_BASIC_STATS, &known) !=
            0)
        return false;
    call_out->offset =
        call_out->number == SYS_read || call_out->number == SYS_write ||
                call_out->number == SYS_writev || args[3] == ULONG_MAX
            ? position
            : args[3];
    call_out->file_size = known.stx_size;
    return known.stx_ino == ino;
}
