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
#define STAT_EXIT_CODE 52 /* its field, by proc(5) */

#define LOOKS_MAX 1000u /* at a thread that has yet to fall asleep */
#define LOOK_US 50

/* A process in question. */
struct process {
    int dir; /* of /proc */
    pid_t pid;
    char space[64]; /* its mount namespace */
};

/** Visits one process. @return true to stop the walk. */
typedef bool visit_fn(const struct process *process, void *ctx);

static ssize_t read_link(int dir, const char *name, char *text, size_t room)
{
    ssize_t len = readlinkat(dir, name, text, room - 1);

    text[len > 0 ? len : 0] = '\0';
    return len;
}

static ssize_t read_text(int dir, const char *name, char *text, size_t room)
{
    int fd = openat(dir, name, O_RDONLY | O_CLOEXEC);
    ssize_t len = fd < 0 ? -1 : read(fd, text, room - 1);

    if (fd >= 0)
        close(fd);
    text[len > 0 ? len : 0] = '\0';
    return len;
}

static bool visit_one(int proc, const char *name, visit_fn *visit, void *ctx)
{
    struct process process = {.pid = (pid_t)strtol(name, NULL, 10)};
    bool is_enough = false;

    if (process.pid <= 0 || process.pid == getpid())
        return false;
    process.dir = openat(proc, name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (process.dir < 0)
        return false;
    if (read_link(process.dir, "ns/mnt", process.space, sizeof(process.space)) >
        0)
        is_enough = visit(&process, ctx);
    close(process.dir);
    return is_enough;
}

static void visit_all(visit_fn *visit, void *ctx)
{
    DIR *proc = opendir("/proc");
    struct dirent *entry;

    while (proc != NULL && (entry = readdir(proc)) != NULL &&
           !visit_one(dirfd(proc), entry->d_name, visit, ctx))
        ;
    if (proc != NULL)
        closedir(proc);
}

static bool is_beside_us(const struct process *process)
{
    char own[sizeof(process->space)];

    return read_link(AT_FDCWD, "/proc/self/ns/mnt", own, sizeof(own)) > 0 &&
           strcmp(own, process->space) == 0;
}

/* Add "name (pid)" to a list, or dots when it is full. */
static void add_name(const struct process *process, char *text)
{
    size_t len = strlen(text);
    char name[64], item[96];

    if (read_text(process->dir, "comm", name, sizeof(name)) <= 0)
        return;
    name[strcspn(name, "\n")] = '\0';
    snprintf(item, sizeof(item), "%s%s (%d)", len > 0 ? ", " : "", name,
             (int)process->pid);
    if (len + strlen(item) + sizeof(", ...") <= PROCS_TEXT_MAX)
        memcpy(text + len, item, strlen(item) + 1);
    else if (len < 4 || strcmp(text + len - 3, "...") != 0)
        memcpy(text + len, ", ...", sizeof(", ..."));
}

/*
 * Daemons.
 */

struct serving {
    const char *name, *point, *device;
    pid_t *pids;
    unsigned count;
};

static bool has_name(int dir, const char *name)
{
    char text[64];

    return read_text(dir, "comm", text, sizeof(text)) > 0 &&
           strncmp(text, name, strlen(name)) == 0 && text[strlen(name)] == '\n';
}

/* True if a process is the keeper of another device. Its socket is only looked up: a call
 * would need the keeper's network namespace. */
static bool keeps_other(pid_t pid, const char *device)
{
    char text[96], *line = NULL;
    FILE *sockets = NULL;
    bool is_other = true;
    size_t room = 0;
    int dir;

    snprintf(text, sizeof(text), "/proc/%d", (int)pid);
    dir = open(text, O_RDONLY | O_DIRECTORY | O_CLOEXEC);

    if (dir < 0)
        return false;
    snprintf(text, sizeof(text), "/proc/%d/net/unix", (int)pid);
    if (has_name(dir, PROCS_KEEPER))
        sockets = fopen(text, "re");
    close(dir);
    if (sockets == NULL)
        return false;
    snprintf(text, sizeof(text), " @" PROCS_KEEPER_SOCKET "\n", device,
             (int)pid);
    while (is_other && getline(&line, &room, sockets) > 0)
        is_other = strstr(line, text) == NULL;
    free(line);
    fclose(sockets);
    return is_other;
}

static pid_t parent_of(const struct process *process)
{
    char text[PROCS_TEXT_MAX], *fields;
    int parent = 0;

    read_text(process->dir, "stat", text, sizeof(text));
    fields = strrchr(text, ')');
    return fields != NULL && sscanf(fields, ") %*c %d", &parent) == 1 ? parent
                                                                      : 0;
}

static bool see_serving(const struct process *process, void *ctx)
{
    struct serving *serving = ctx;
    char text[2 * PATH_MAX];
    const char *last;
    ssize_t len;

    if (!has_name(process->dir, serving->name) || !is_beside_us(process))
        return false;
    len = read_text(process->dir, "cmdline", text, sizeof(text));
    last = len > 0 ? memrchr(text, '\0', (size_t)len - 1) : NULL;
    if (last != NULL && strcmp(last + 1, serving->point) == 0 &&
        !keeps_other(process->pid, serving->device) &&
        !keeps_other(parent_of(process), serving->device))
        serving->pids[serving->count++] = process->pid;
    return serving->count == PROCS_DAEMONS_MAX;
}

unsigned procs_serving(const char *name, const char *point, const char *device,
                       pid_t *pids)
{
    struct serving serving = {name, point, device, pids, 0};

    visit_all(see_serving, &serving);
    return serving.count;
}

/* A process whose first thread has ended shows its arguments only through the others. */
static void visit_survivors(int dir, struct serving *serving)
{
    int fd = openat(dir, "task", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    DIR *threads = fd >= 0 ? fdopendir(fd) : NULL;
    struct dirent *entry;

    while (threads != NULL && serving->count == 0 &&
           (entry = readdir(threads)) != NULL)
        visit_one(dirfd(threads), entry->d_name, see_serving, serving);
    if (threads != NULL)
        closedir(threads);
}

bool procs_is_stuck(const char *point, const char *device)
{
    pid_t pids[PROCS_DAEMONS_MAX];
    struct serving serving = {PROCS_DAEMON, point, device, pids, 0};
    DIR *proc = opendir("/proc");
    struct dirent *entry;
    char text[8];

    while (proc != NULL && (entry = readdir(proc)) != NULL) {
        int dir = atoi(entry->d_name) <= 0
                      ? -1
                      : openat(dirfd(proc), entry->d_name,
                               O_RDONLY | O_DIRECTORY | O_CLOEXEC);

        if (dir < 0)
            continue;
        if (has_name(dir, PROCS_DAEMON) &&
            read_text(dir, "cmdline", text, sizeof(text)) == 0)
            visit_survivors(dir, &serving);
        close(dir);
    }
    if (proc != NULL)
        closedir(proc);
    return serving.count > 0;
}

/*
 * Users.
 */

struct using {
    const char *point;
    char *text;
};

static bool is_link_below(int dir, const char *name, const char *point)
{
    char text[PATH_MAX];

    return read_link(dir, name, text, sizeof(text)) > 0 &&
           mountinfo_is_below(text, point);
}

static bool has_open(const struct process *process, const char *point)
{
    int fd = openat(process->dir, "fd", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    DIR *dir = fd >= 0 ? fdopendir(fd) : NULL;
    struct dirent *entry;
    bool is_one = false;

    if (dir == NULL)
        return false;
    while (!is_one && (entry = readdir(dir)) != NULL)
        is_one = is_link_below(dirfd(dir), entry->d_name, point);
    closedir(dir);
    return is_one;
}

/* True if a process maps a file of the mount; that outlives its descriptor. */
static bool has_mapped(const struct process *process, const char *point)
{
    int fd = openat(process->dir, "maps", O_RDONLY | O_CLOEXEC);
    FILE *maps = fd >= 0 ? fdopen(fd, "r") : NULL;
    bool is_one = false;
    char *line = NULL;
    size_t room = 0;

    while (maps != NULL && !is_one && getline(&line, &room, maps) > 0) {
        const char *name = strchr(line, '/');

        line[strcspn(line, "\n")] = '\0';
        is_one = name != NULL && mountinfo_is_below(name, point);
    }
    free(line);
    if (maps != NULL)
        fclose(maps);
    return is_one;
}

static bool see_using(const struct process *process, void *ctx)
{
    struct using *using = ctx;

    if (is_beside_us(process) &&
        (is_link_below(process->dir, "cwd", using->point) ||
         is_link_below(process->dir, "root", using->point) ||
         has_open(process, using->point) || has_mapped(process, using->point)))
        add_name(process, using->text);
    return false;
}

void procs_using(const char *point, char *text)
{
    struct using using = {point, text};

    text[0] = '\0';
    visit_all(see_using, &using);
}

/*
 * Copies.
 */

struct mounting {
    const char *device;
    char *text;
    char space[64]; /* seen last, for most processes share one */
};

/*
 * Find where a device is mounted for a process.
 * @param dir    the process's directory in /proc.
 * @param point  PATH_MAX bytes.
 */
static bool find_point(int dir, const char *device, char *point)
{
    struct mountinfo *mount = malloc(sizeof(*mount));
    int fd = openat(dir, "mountinfo", O_RDONLY | O_CLOEXEC);
    FILE *table = fd >= 0 ? fdopen(fd, "r") : NULL;
    bool is_one = false;
    char *line = NULL;
    size_t room = 0;

    while (mount != NULL && table != NULL && !is_one &&
           getline(&line, &room, table) > 0)
        is_one =
            mountinfo_parse(line, mount) && strcmp(mount->device, device) == 0;
    if (is_one)
        memcpy(point, mount->point, PATH_MAX);
    free(line);
    if (table != NULL)
        fclose(table);
    free(mount);
    return is_one;
}

static bool see_mounting(const struct process *process, void *ctx)
{
    struct mounting *mounting = ctx;
    char point[PATH_MAX];

    if (strcmp(mounting->space, process->space) == 0)
        return false;
    memcpy(mounting->space, process->space, sizeof(mounting->space));
    if (!find_point(process->dir, mounting->device, point))
        return false;
    add_name(process, mounting->text);
    return true;
}

bool procs_mounting(const char *device, char *text)
{
    struct mounting mounting = {.device = device, .text = text};
    const char *minor = strchr(device, ':');
    int self = open("/proc/self", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    char point[PATH_MAX], path[64];

    text[0] = '\0';
    if (self >= 0 && find_point(self, device, point))
        snprintf(text, PROCS_TEXT_MAX, "%.200s", point);
    else
        visit_all(see_mounting, &mounting);
    if (self >= 0)
        close(self);
    if (*text != '\0')
        return true;
    snprintf(path, sizeof(path), CONNECTIONS "/%.16s",
             minor != NULL ? minor + 1 : "");
    if (minor == NULL || access(path, F_OK) != 0)
        return false;
    snprintf(text, PROCS_TEXT_MAX, "another user's process");
    return true;
}

pid_t procs_self(void)
{
    return (pid_t)syscall(SYS_gettid);
}

/* Return a thread's letter of proc_pid_status(5); 0 if it cannot be seen. */
static char state_of(pid_t thread)
{
    char path[32], text[PROCS_TEXT_MAX], *label;

    snprintf(path, sizeof(path), "/proc/%d/status", (int)thread);
    read_text(AT_FDCWD, path, text, sizeof(text));
    label = strstr(text, "\nState:\t");
    return label != NULL ? label[strlen("\nState:\t")] : '\0';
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

/* `stat` would wait for a thread in execve(2). Unlike one that exits, that has memory. */
bool procs_is_dying(pid_t thread)
{
    char path[32], text[2048], *field;

    snprintf(path, sizeof(path), "/proc/%d/statm", (int)thread);
    if (read_text(AT_FDCWD, path, text, sizeof(text)) <= 0 || *text != '0')
        return false;
    snprintf(path, sizeof(path), "/proc/%d/stat", (int)thread);
    read_text(AT_FDCWD, path, text, sizeof(text));
    field = strrchr(text, ')');
    for (int i = 2; field != NULL && i < STAT_EXIT_CODE; i++)
        field = strchr(field + 1, ' ');
    return field != NULL && WIFSIGNALED(atoi(field));
}

size_t procs_groups(pid_t thread, uint32_t *groups, size_t room)
{
    static const char label[] = "Groups:";
    char path[32], *line = NULL, *at = NULL, *end;
    size_t line_room = 0, count = 0;
    FILE *file;

    snprintf(path, sizeof(path), "/proc/%d/status", (int)thread);
    file = fopen(path, "re");
    if (file == NULL)
        return 0;
    while (at == NULL && getline(&line, &line_room, file) > 0)
        if (strncmp(line, label, strlen(label)) == 0)
            at = line + strlen(label);
    for (; at != NULL && count < room; at = end, count++) {
        groups[count] = (uint32_t)strtoul(at, &end, 10);
        if (end == at)
            break;
    }
    free(line);
    fclose(file);
    return count;
}

/* Read a thread's line of proc_pid_syscall(5). @return false: it does not sleep. */
static bool read_call(pid_t thread, char line[PROCS_TEXT_MAX])
{
    char path[64];

    snprintf(path, sizeof(path), "/proc/%d/syscall", thread);
    for (unsigned i = 0; i < LOOKS_MAX; i++) {
        if (read_text(AT_FDCWD, path, line, PROCS_TEXT_MAX) <= 0)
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
    read_text(AT_FDCWD, path, line, sizeof(line));
    snprintf(path, sizeof(path), "/proc/%d/fd/%lu", thread, args[0]);
    if (sscanf(line, "pos: %llu", &position) != 1 ||
        statx(AT_FDCWD, path, AT_STATX_DONT_SYNC, STATX_BASIC_STATS, &known) !=
            0)
        return false;
    call_out->position = position;
    call_out->file_size = known.stx_size;
    return known.stx_ino == ino;
}

bool procs_reading(pid_t thread, uint64_t ino, struct thread_read *read_out)
{
    struct thread_call call = {0};
    uint64_t offset;

    if (!procs_call(thread, ino, &call) ||
        (call.number != SYS_read && call.number != SYS_pread64))
        return false;
    offset = call.number == SYS_read ? call.position : call.args[3];
    *read_out = (struct thread_read){(off_t)offset, (off_t)call.args[2],
                                     (off_t)call.file_size};
    return offset + call.args[2] <= call.file_size;
}
