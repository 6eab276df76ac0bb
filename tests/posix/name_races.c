/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Processes race on a few names by system calls, and each history must be
 * linearizable (sim/history.h).
 *
 *     name_races [-f] [-m] SEED COUNT DIR...
 *
 * Each DIR is another way to the same directory, and the processes take turns in
 * choosing one. -f makes only files, and -m says that the ways are mounts.
 */
#include "sim/history.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

/* The kernel keeps no names in a directory that not everyone may search. Kept
 * names of removed directories have their own rules: capstan-posix(7). */
#define PRIVATE 0700

struct shared {
    pthread_barrier_t barrier;
    struct history history;
};

static int dirs[HISTORY_DIRS];

static void must(bool is_done, const char *what)
{
    if (is_done)
        return;
    perror(what);
    exit(EXIT_FAILURE);
}

static int look(struct history_call *call, int dir, const char *name)
{
    struct stat stat;

    if (fstatat(dir, name, &stat, 0) != 0)
        return -1;
    call->ino = stat.st_ino;
    call->is_dir = S_ISDIR(stat.st_mode);
    return 0;
}

static int enter(int dir, const char *name)
{
    int fd = openat(dir, name, O_PATH | O_DIRECTORY);

    if (fd < 0)
        return -1;
    close(dirs[HISTORY_ENTERED]);
    dirs[HISTORY_ENTERED] = fd;
    return 0;
}

static int call_system(struct history_call *call)
{
    int dir = dirs[call->name.dir], to_dir = dirs[call->to.dir], fd;
    const char *name = history_text(call->name), *to = history_text(call->to);

    switch (call->verb) {
    case HISTORY_CREATE:
        fd = openat(dir, name, O_RDONLY | O_CREAT | O_EXCL, 0600);
        return fd < 0 ? -1 : close(fd);
    case HISTORY_MKDIR:
        return mkdirat(dir, name, PRIVATE);
    case HISTORY_UNLINK:
        return unlinkat(dir, name, 0);
    case HISTORY_RMDIR:
        return unlinkat(dir, name, AT_REMOVEDIR);
    case HISTORY_LOOK:
        return look(call, dir, name);
    case HISTORY_ENTER:
        return enter(dir, name);
    case HISTORY_LINK:
        return linkat(dir, name, to_dir, to, 0);
    default: /* the verbs are in the order of the flags */
        return renameat2(dir, name, to_dir, to, call->verb - HISTORY_RENAME);
    }
}

static int make_call(struct history_call *call, unsigned client)
{
    return call_system(call) == 0 ? 0 : -errno;
}

static const char *path_of(const char *top, uint64_t seed, unsigned dir)
{
    static char path[PATH_MAX];

    snprintf(path, sizeof(path), "%s/%llu.%u", top, (unsigned long long)seed,
             dir % HISTORY_ENTERED);
    return path;
}

/* A client that cannot begin still passes the barriers, and fails every call. */
static void run_client(struct shared *shared, unsigned client, const char *top)
{
    for (unsigned i = 0; i < HISTORY_DIRS; i++)
        dirs[i] =
            open(path_of(top, shared->history.seed, i), O_RDONLY | O_DIRECTORY);
    for (unsigned step = 0; step < HISTORY_STEPS; step++) {
        pthread_barrier_wait(&shared->barrier);
        history_run(&shared->history, client, step, make_call);
    }
    _exit(EXIT_SUCCESS);
}

static void race(struct shared *shared, char **tops, unsigned ntops)
{
    int status;

    for (unsigned i = 0; i < HISTORY_ENTERED; i++)
        must(mkdir(path_of(tops[0], shared->history.seed, i), PRIVATE) == 0,
             "mkdir");
    for (unsigned i = 0; i < HISTORY_CLIENTS; i++) {
        pid_t pid = fork();

        must(pid >= 0, "fork");
        if (pid == 0)
            run_client(shared, i, tops[i % ntops]);
    }
    for (unsigned i = 0; i < HISTORY_CLIENTS; i++)
        must(wait(&status) > 0 && status == 0, "a client has died");
}

static struct shared *share(void)
{
    struct shared *shared = mmap(NULL, sizeof(*shared), PROT_READ | PROT_WRITE,
                                 MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    pthread_barrierattr_t attr;

    must(shared != MAP_FAILED, "mmap");
    pthread_barrierattr_init(&attr);
    pthread_barrierattr_setpshared(&attr, PTHREAD_PROCESS_SHARED);
    pthread_barrier_init(&shared->barrier, &attr, HISTORY_CLIENTS);
    return shared;
}

int main(int argc, char **argv)
{
    struct shared *shared = share();
    bool has_dirs = true, is_mounted = false;
    unsigned long long first, count;
    int option;

    while ((option = getopt(argc, argv, "fm")) == 'f' || option == 'm') {
        has_dirs &= option != 'f';
        is_mounted |= option == 'm';
    }
    if (option != -1 || argc - optind < 3) {
        fputs("Usage: name_races [-f] [-m] SEED COUNT DIR...\n", stderr);
        return 2;
    }
    first = strtoull(argv[optind], NULL, 10);
    count = strtoull(argv[optind + 1], NULL, 10);
    printf("%s: %llu seeds from %llu\n", argv[optind + 2], count, first);
    for (uint64_t seed = first; seed < first + count; seed++) {
        history_draw(&shared->history, seed, has_dirs);
        shared->history.is_mounted = is_mounted;
        race(shared, argv + optind + 2, (unsigned)(argc - optind - 2));
        if (!history_check(&shared->history))
            return EXIT_FAILURE;
    }
    return EXIT_SUCCESS;
}
