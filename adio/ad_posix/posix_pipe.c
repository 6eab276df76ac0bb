/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Opens pipes and streams, and queues accesses. Our descriptors do not block,
 * so a rank works on while a pipe is full or empty. The standard streams are
 * used as they are, since other processes share their mode and position: output
 * goes on where the last one ended, and blocks.
 *
 * Possible failure modes are: the reader of a pipe has left: -EPIPE, without
 * the signal that would end the process. No process has opened the other end
 * yet: the open of rank 0 waits for it, and says so after PATIENCE_SEC.
 */
#include "adio/ad_posix/posix_pipe.h"

#include "base/hash.h"
#include "base/log.h"
#include "base/machine.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#define PATIENCE_SEC 5

bool posix_pipe_is_named(const char *path)
{
    struct stat st;

    return stat(path, &st) == 0 && S_ISFIFO(st.st_mode);
}

/* Return the descriptor that a path such as /dev/stdout names, or -1. */
static int find_own(const char *path)
{
    static const struct {
        const char *path;
        int fd;
    } names[] = {
        {"/dev/stdin", STDIN_FILENO},
        {"/dev/stdout", STDOUT_FILENO},
        {"/dev/stderr", STDERR_FILENO},
    };
    static const char *const directories[] = {"/dev/fd/", "/proc/self/fd/"};

    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++)
        if (strcmp(path, names[i].path) == 0)
            return names[i].fd;
    for (size_t i = 0; i < sizeof(directories) / sizeof(directories[0]); i++) {
        size_t len = strlen(directories[i]);

        if (strncmp(path, directories[i], len) == 0 && path[len] >= '0' &&
            path[len] <= '9')
            return atoi(path + len);
    }
    return -1;
}

bool posix_pipe_is_own(const char *path)
{
    return find_own(path) >= 0;
}

static int use_own(int own, int how)
{
    int flags = fcntl(own, F_GETFL), fd;

    if ((how & O_EXCL) != 0)
        return -EEXIST;
    if (flags >= 0 && (flags & O_ACCMODE) != O_RDWR &&
        (flags & O_ACCMODE) != (how & O_ACCMODE))
        return -EACCES;
    fd = fcntl(own, F_DUPFD_CLOEXEC, STDERR_FILENO + 1);
    return fd >= 0 ? fd : -errno;
}

/*
 * Identify a named pipe by machine, device and inode. Another machine that
 * mounts the same file has a different pipe.
 */
static uint64_t number_of(const struct stat *st)
{
    uint64_t number = machine_number(MACHINE_BOOT_ID);

    number = hash_ino(hash_ino(number ^ st->st_dev) ^ st->st_ino);
    return number > POSIX_PIPE_OWN ? number : POSIX_PIPE_OWN + 1;
}

static int open_file(const char *path, int how, mode_t mode)
{
    int fd;

    do
        fd = open(path, how | O_NOCTTY, mode);
    while (fd < 0 && errno == EINTR);
    return fd >= 0 ? fd : -errno;
}

/* The arguments and result of an open that may block. */
struct opening {
    const char *path;
    int how;
    mode_t mode;
    int fd;
};

static void *open_aside(void *argument)
{
    struct opening *opening = argument;

    opening->fd = open_file(opening->path, opening->how, opening->mode);
    return NULL;
}

/*
 * Open a named pipe, and warn if that takes long. The open blocks until the
 * other end is opened, which may never happen.
 */
static int open_named(const char *path, int how, mode_t mode)
{
    struct opening opening = {.path = path, .how = how, .mode = mode};
    struct timespec until;
    pthread_t thread;

    if (pthread_create(&thread, NULL, open_aside, &opening) != 0)
        return open_file(path, how, mode);
    clock_gettime(CLOCK_REALTIME, &until);
    until.tv_sec += PATIENCE_SEC;
    if (pthread_timedjoin_np(thread, NULL, &until) != 0) {
        log_warn("%s: open: waits until a process opens the pipe for %s", path,
                 (how & O_ACCMODE) == O_WRONLY ? "reading" : "writing");
        pthread_join(thread, NULL);
    }
    return opening.fd;
}

/*
 * Return POSIX_PIPE_NONE for a file that can seek. Otherwise make the
 * descriptor nonblocking, and return the pipe's number.
 */
static uint64_t look_at(int fd)
{
    struct stat st;

    if (lseek(fd, 0, SEEK_CUR) >= 0 || errno != ESPIPE || fstat(fd, &st) != 0)
        return POSIX_PIPE_NONE;
    fcntl(fd, F_SETFL, fcntl(fd, F_GETFL) | O_NONBLOCK);
    return number_of(&st);
}

int posix_pipe_open(const char *path, int how, mode_t mode, bool is_first,
                    uint64_t *which_inout)
{
    int own = find_own(path), fd;
    struct stat st;

    if (own >= 0) {
        fd = use_own(own, how);
        if (fd >= 0)
            *which_inout = POSIX_PIPE_OWN;
        return fd;
    }
    if (!is_first && *which_inout != POSIX_PIPE_NONE) {
        if (stat(path, &st) != 0)
            return -errno;
        if (number_of(&st) != *which_inout)
            return -EXDEV;
        return open_file(path, how | O_NONBLOCK, mode);
    }
    fd = is_first && posix_pipe_is_named(path) ? open_named(path, how, mode)
                                               : open_file(path, how, mode);
    if (fd >= 0 && is_first)
        *which_inout = look_at(fd);
    return fd;
}

void posix_pipe_start(struct posix_pipe *pipe, struct posix_turn *turn,
                      struct posix_io *io)
{
    struct posix_turn **last = &pipe->first;

    *turn = (struct posix_turn){.io = io};
    while (*last != NULL)
        last = &(*last)->next;
    *last = turn;
}

/*
 * Lock a shared pipe; false if another process holds it. This uses flock(2),
 * which unlike fcntl(2) needs no right to write.
 */
static bool hold(struct posix_pipe *pipe, int fd)
{
    if (!pipe->is_shared || pipe->is_held)
        return true;
    pipe->is_held = flock(fd, LOCK_EX | LOCK_NB) == 0;
    return pipe->is_held || errno != EWOULDBLOCK;
}

static void let_go(struct posix_pipe *pipe, int fd)
{
    if (pipe->is_held)
        flock(fd, LOCK_UN);
    pipe->is_held = false;
}

/*
 * Move as many bytes as possible, and consume the SIGPIPE that a pipe without a
 * reader sends to the thread.
 */
static int move(struct posix_io *io)
{
    const struct timespec now = {0, 0};
    sigset_t ours, before, pending;
    bool is_done;
    int rc;

    sigemptyset(&ours);
    sigaddset(&ours, SIGPIPE);
    pthread_sigmask(SIG_BLOCK, &ours, &before);
    sigpending(&pending);
    rc = posix_io_move(io, UINT64_MAX, &is_done);
    if (rc == -EPIPE && !sigismember(&pending, SIGPIPE))
        while (sigtimedwait(&ours, NULL, &now) < 0 && errno == EINTR)
            ;
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    return rc;
}

bool posix_pipe_test(struct posix_pipe *pipe, struct posix_turn *turn)
{
    while (pipe->first != NULL) {
        struct posix_turn *first = pipe->first;
        int fd = first->io->fd;

        if (!hold(pipe, fd))
            break;
        first->code = move(first->io);
        if (first->code == -EAGAIN)
            break;
        first->is_over = true;
        pipe->first = first->next;
        let_go(pipe, fd);
    }
    return turn->is_over;
}
