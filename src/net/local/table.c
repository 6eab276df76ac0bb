/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What processes of one machine know of each other: a file in /dev/shm for each
 * endpoint, "capstan-<uid>-<its address in hexadecimal>", which its owner holds
 * locked for life.
 *
 * The happy path: an endpoint creates its file, locks it and fills in its
 * process. A peer of the same user finds the file by the endpoint's address,
 * sees from the lock that the owner lives, and maps it. flock(2) ends with the
 * process, however it ends: the one report of a death that cannot fail.
 *
 * Possible failure modes are: the owner of a name lives (-EADDRINUSE), the
 * owner is dead (its file is replaced), two owners start at one instant (the
 * loser finds its file replaced: -EADDRINUSE), a file that is not a table or is
 * another user's (anybody can put one there), or a process whose memory is out
 * of reach (the driver below does it all).
 */
#include "net/local/local.h"

#include "base/fd.h"
#include "base/log.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/random.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>

#define MAGIC 0x34304b4e50414343ull     /* "CCAPNK04" */
#define MAGIC_ANY 0x0000ffffffffffffull /* whatever its version */
#define DIRECTORY "/dev/shm/"
#define PATH_BYTES (2 * NET_NAME_MAX + 64)
#define TRIES 3
#define SWEEP_SHARE 16 /* tables that an open looks at, on average */
#ifndef YAMA /* tests have another */
#define YAMA "/proc/sys/kernel/yama/ptrace_scope"
#endif

static void path_of(const char *address, size_t len, char path[PATH_BYTES])
{
    int at =
        snprintf(path, PATH_BYTES, DIRECTORY "capstan-%u-", (unsigned)getuid());

    for (size_t i = 0; i < len; i++)
        at += snprintf(path + at, (size_t)(PATH_BYTES - at), "%02x",
                       (unsigned char)address[i]);
}

/* --- The owner's side --- */

static void remove_dead(const char *path)
{
    log_info("%s: left by a process that is gone; removed", path);
    unlink(path);
}

static bool is_same_file(int fd, const char *path)
{
    struct stat opened, there;

    return fstat(fd, &opened) == 0 && stat(path, &there) == 0 &&
           opened.st_ino == there.st_ino;
}

/*
 * Remove what other owners left when they were killed. A table without its
 * magic is skipped: its owner may be about to lock it.
 * @return how many tables there are.
 */
static int sweep(void)
{
    DIR *directory = opendir(DIRECTORY);
    char stem[64], path[PATH_BYTES];
    struct dirent *entry;
    uint64_t magic;
    int fd, count = 0;

    if (directory == NULL)
        return 0;
    snprintf(stem, sizeof(stem), "capstan-%u-", (unsigned)getuid());
    while ((entry = readdir(directory)) != NULL) {
        if (strncmp(entry->d_name, stem, strlen(stem)) != 0 ||
            strlen(entry->d_name) >= 2 * NET_NAME_MAX)
            continue;
        snprintf(path, sizeof(path), DIRECTORY "%.*s", 2 * NET_NAME_MAX,
                 entry->d_name);
        fd = open(path, O_RDWR | O_CLOEXEC | O_NOFOLLOW);
        if (fd < 0)
            continue;
        if (pread(fd, &magic, sizeof(magic), 0) == (ssize_t)sizeof(magic) &&
            ((magic ^ MAGIC) & MAGIC_ANY) == 0 &&
            flock(fd, LOCK_EX | LOCK_NB) == 0)
            remove_dead(path);
        else
            count++;
        close(fd);
    }
    closedir(directory);
    return count;
}

/* Among thousands of tables, a process that opens many leaves most sweeps out.
 */
static void sweep_if_due(void)
{
    static atomic_int nskips;
    int left = atomic_load(&nskips);

    if (left > 0)
        atomic_compare_exchange_strong(&nskips, &left, left - 1);
    else
        atomic_store(&nskips, sweep() / SWEEP_SHARE);
}

/* Create and lock, clearing away what a dead owner left. */
static int claim(const char *path, int *fd_out)
{
    int fd;

    for (unsigned i = 0; i < TRIES; i++) {
        fd = fd_keep(open(path, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600));
        if (fd >= 0) {
            if (flock(fd, LOCK_EX | LOCK_NB) == 0 && is_same_file(fd, path)) {
                *fd_out = fd;
                return 0;
            }
            close(fd);
            return -EADDRINUSE;
        }
        if (errno != EEXIST)
            return -errno;
        fd = open(path, O_RDWR | O_CLOEXEC | O_NOFOLLOW);
        if (fd < 0)
            continue;
        if (flock(fd, LOCK_EX | LOCK_NB) != 0) {
            close(fd);
            return -EADDRINUSE;
        }
        remove_dead(path);
        close(fd);
    }
    return -EADDRINUSE;
}

/* An address means the same to both ends only in one network. */
static uint64_t network_number(void)
{
    struct stat stat_buf;

    return stat("/proc/self/ns/net", &stat_buf) == 0 ? stat_buf.st_ino : 0;
}

/* A file beyond the process's limit would end it by a signal. */
static bool may_be_so_large(size_t size)
{
    struct rlimit limit;

    return getrlimit(RLIMIT_FSIZE, &limit) == 0 && limit.rlim_cur >= size;
}

int local_table_create(struct local_net *net)
{
    struct local_table *table = MAP_FAILED;
    char path[PATH_BYTES];
    int fd = -1, rc;

    if (!may_be_so_large(sizeof(*table)))
        return -EFBIG;
    sweep_if_due();
    path_of(net->address, net->address_len, path);
    rc = claim(path, &fd);
    if (rc != 0)
        return rc;
    /* The pages of the rings are made when they are taken into use. */
    if (ftruncate(fd, sizeof(*table)) == 0 &&
        posix_fallocate(fd, 0, offsetof(struct local_table, rings)) == 0)
        table = mmap(NULL, sizeof(*table), PROT_READ | PROT_WRITE, MAP_SHARED,
                     fd, 0);
    if (table == MAP_FAILED) {
        rc = -errno;
        unlink(path);
        close(fd);
        return rc;
    }
    if (getrandom(&table->cookie, sizeof(table->cookie), 0) < 0)
        table->cookie = clock_wall(net->clock);
    table->self = (uint64_t)(uintptr_t)table;
    table->pid = getpid();
    table->network = network_number();
    table->wake_fd = -1;
    table->magic = MAGIC;
    net->table = table;
    net->lock_fd = fd;
    return 0;
}

void local_table_destroy(struct local_net *net)
{
    char path[PATH_BYTES];

    if (net->table == NULL)
        return;
    path_of(net->address, net->address_len, path);
    unlink(path);
    atomic_store(&net->table->wake_fd, -1);
    atomic_store(&net->table->is_asleep, 0); /* nobody wakes us any more */
    munmap(net->table, sizeof(*net->table));
    close(net->lock_fd);
    net->table = NULL;
    net->lock_fd = -1;
}

/* --- The peer's side --- */

static bool is_dead(int fd)
{
    if (flock(fd, LOCK_SH | LOCK_NB) != 0)
        return false;
    flock(fd, LOCK_UN);
    return true;
}

/* May we touch its memory, and is it the process that wrote the table? */
static bool can_reach(const struct local_table *table)
{
    uint64_t cookie = 0;
    struct iovec here = {&cookie, sizeof(cookie)};
    struct iovec there = {
        (void *)(uintptr_t)(table->self + offsetof(struct local_table, cookie)),
        sizeof(cookie)};

    return process_vm_readv((pid_t)table->pid, &here, 1, &there, 1, 0) ==
               (ssize_t)sizeof(cookie) &&
           cookie == table->cookie;
}

/* Where Yama forbids it, all goes by the driver below, several times slower.
 * Servers say so, once; programs are many. */
static void explain(const struct local_net *net, int why)
{
    static atomic_flag is_said = ATOMIC_FLAG_INIT;
    char scope = '0';
    int fd;

    if (why != EPERM || !net->is_server)
        return;
    fd = open(YAMA, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return;
    if (read(fd, &scope, 1) == 1 && scope != '0' &&
        !atomic_flag_test_and_set(&is_said))
        log_warn("programs on this machine: slower, since the kernel forbids "
                 "to copy from process to process; to allow it: sysctl "
                 "kernel.yama.ptrace_scope=0");
    close(fd);
}

static struct local_table *map_table(int fd)
{
    struct local_table *table;
    struct stat stat;

    if (fstat(fd, &stat) != 0 || stat.st_uid != geteuid() ||
        stat.st_size != (off_t)sizeof(*table))
        return NULL;
    table =
        mmap(NULL, sizeof(*table), PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (table == MAP_FAILED)
        return NULL;
    if (table->magic == MAGIC)
        return table;
    munmap(table, sizeof(*table));
    return NULL;
}

bool local_table_attach(struct local_net *net, struct local_peer *peer)
{
    char path[PATH_BYTES];
    int fd;

    if (net->descriptors != 0 && fd_peers() >= net->descriptors / 2)
        return false;
    path_of(peer->address, peer->address_len, path);
    fd = fd_keep(open(path, O_RDWR | O_CLOEXEC | O_NOFOLLOW));
    if (fd < 0)
        return false;
    peer->table = is_dead(fd) ? NULL : map_table(fd);
    if (peer->table == NULL) {
        close(fd);
        return false;
    }
    peer->lock_fd = fd;
    fd_peers_add(1);
    errno = 0;
    peer->can_copy = can_reach(peer->table);
    if (!peer->can_copy)
        explain(net, errno);
    local_lane_take(net, peer);
    return true;
}

bool local_table_is_stale(const struct local_peer *peer)
{
    return is_dead(peer->lock_fd);
}

void local_table_detach(struct local_peer *peer)
{
    if (peer->table == NULL)
        return;
    local_lane_drop(peer);
    munmap(peer->table, sizeof(*peer->table));
    close(peer->lock_fd);
    fd_peers_add(-1);
    peer->table = NULL;
    peer->lock_fd = -1;
}
