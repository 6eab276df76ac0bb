/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Hides the descriptors that the library holds for itself from the program.
 *
 * A descriptor is hidden if a thread made it while px_is_inside(), whether in
 * our code, libfabric or libcurl. Threads started from there are inside too.
 * The descriptor moves to a high number, and looks closed to the program:
 * close(2) and dup2(2) fail with EBADF, and close_range(2) skips it.
 *
 * A new descriptor is exposed until it is marked. So a gate keeps two groups of
 * threads apart: makers, which open or close hidden descriptors, and closers,
 * which close or replace the program's. The gate is no lock, because signal
 * handlers may call close(2).
 *
 * They move to high numbers, and dup2 onto one of these fails. Giving them up
 * would lose the files that were removed while open, and libfabric and libcurl
 * cannot be told of a new number. A thread with its own descriptor table would
 * cost each call two wake-ups.
 *
 * Possible failure modes are: a thread stays in the gate, for it blocks or a
 * signal handler jumped away (the other group goes on after PATIENCE_NS).
 */
#include "preload/preload.h"

#include "base/clock.h"
#include "base/fd.h"
#include "base/linux.h"
#include "base/mem.h"
#include "preload/real.h"

#include <fcntl.h>
#include <time.h>
#include <unistd.h>

#define PATIENCE_NS (5000 * NS_PER_MS)
#define NAP_NS 50000
#define LIMIT_MAX 4096u /* higher numbers would make each fork slower */

struct group {
    atomic_int count;          /* threads in the gate */
    _Atomic uint64_t until_ns; /* the other group waits no longer */
};

static struct group makers, closers;
static atomic_bool is_hidden[PX_FDS_MAX];
static atomic_int top; /* highest number that was ever hidden */
static atomic_bool is_stderr_closed;

/*
 * The gate.
 */

static void join(struct group *group)
{
    group->until_ns = clock_now(clock_real()) + PATIENCE_NS;
    group->count++;
}

/* Nap if a group is in the gate. @return false if it is not, or time is up. */
static bool wait_for(const struct group *group, uint64_t *until_ns)
{
    const struct timespec nap = {.tv_nsec = NAP_NS};
    int saved_errno = errno;

    if (group->count == 0)
        return false;
    if (*until_ns == 0)
        *until_ns = group->until_ns;
    if (clock_now(clock_real()) >= *until_ns)
        return false;
    px_real()->syscall(SYS_nanosleep, &nap, NULL); /* no cancellation point */
    errno = saved_errno;
    return true;
}

void px_making_begin(void)
{
    uint64_t until_ns = 0;

    join(&makers);
    while (wait_for(&closers, &until_ns))
        ;
}

void px_making_end(void)
{
    makers.count--;
}

void px_closing_begin(void)
{
    uint64_t until_ns = 0;

    join(&closers);
    for (bool is_late = false; makers.count > 0 && !is_late; join(&closers)) {
        closers.count--; /* makers go first */
        wait_for(&makers, &until_ns);
        is_late = until_ns != 0 && clock_now(clock_real()) >= until_ns;
    }
}

void px_closing_end(void)
{
    closers.count--;
}

/*
 * The library's side.
 */

static bool is_marked(int fd)
{
    return fd >= 0 && fd < PX_FDS_MAX && is_hidden[fd];
}

/* Move a descriptor to the last quarter of the numbers, or as high as there is
 * room. @return its number. */
static int move_up(int fd)
{
    unsigned limit = fd_limit();
    int from = (int)(limit < LIMIT_MAX ? limit : LIMIT_MAX) * 3 / 4;

    for (; from > fd; from = from * 3 / 4) {
        int moved = px_real()->fcntl(fd, F_DUPFD_CLOEXEC, from);

        if (moved >= 0) {
            px_real()->close(fd);
            return moved;
        }
    }
    return fd;
}

static int hide(int fd)
{
    int seen = top;

    if (fd < 0 || (fd = move_up(fd)) >= PX_FDS_MAX)
        return fd;
    while (seen < fd && !atomic_compare_exchange_weak(&top, &seen, fd))
        ;
    is_hidden[fd] = true;
    return fd;
}

int px_made(int fd)
{
    fd = hide(fd);
    px_making_end();
    return fd;
}

void px_hidden_forget(void)
{
    makers.count = closers.count = 0;
    for (int fd = 0; fd <= top; fd++)
        if (is_hidden[fd])
            px_close_visible(fd);
}

/* Hide the two descriptors of a call, if it made any, and leave the gate. */
static int made_pair(int rc, int fds[2])
{
    for (int i = 0; rc == 0 && fds != NULL && i < 2; i++)
        fds[i] = hide(fds[i]);
    px_making_end();
    return rc;
}

#define MAKE_PAIR(call, fds)                                                   \
    (px_is_inside() ? (px_making_begin(), made_pair(call, fds)) : (call))

PX_EXPORT int socketpair(int domain, int type, int protocol, int fds[2])
{
    return MAKE_PAIR(px_real()->socketpair(domain, type, protocol, fds), fds);
}

PX_EXPORT int pipe2(int fds[2], int flags)
{
    return MAKE_PAIR(px_real()->pipe2(fds, flags), fds);
}

PX_EXPORT int pipe(int fds[2])
{
    return pipe2(fds, 0);
}

/* The next two use sockets that we never see, so they run in the gate. */
PX_EXPORT int getifaddrs(struct ifaddrs **list)
{
    return MAKE_PAIR(px_real()->getifaddrs(list), NULL);
}

PX_EXPORT int getaddrinfo(const char *node, const char *service,
                          const struct addrinfo *hints, struct addrinfo **list)
{
    return MAKE_PAIR(px_real()->getaddrinfo(node, service, hints, list), NULL);
}

struct start {
    void *(*run)(void *);
    void *argument;
};

static void *run_inside(void *ctx)
{
    struct start start = *(struct start *)ctx;

    px_set_inside(true);
    free(ctx);
    return start.run(start.argument);
}

PX_EXPORT int pthread_create(pthread_t *thread, const pthread_attr_t *attr,
                             void *(*run)(void *), void *argument)
{
    struct start *start;
    int rc;

    if (!px_is_inside())
        return px_real()->pthread_create(thread, attr, run, argument);
    start = mem_calloc(1, sizeof(*start));
    if (start == NULL)
        return EAGAIN;
    *start = (struct start){run, argument};
    rc = px_real()->pthread_create(thread, attr, run_inside, start);
    if (rc != 0)
        free(start);
    return rc;
}

/*
 * The program's side.
 */

int px_visible(int fd)
{
    if (is_marked(fd))
        return px_is_inside() || px_is_borrowed() ? fd : -1;
    return fd == STDERR_FILENO && is_stderr_closed && px_is_inside() ? -1 : fd;
}

void px_set_stderr_closed(bool value)
{
    is_stderr_closed = value;
}

int px_close_visible(int fd)
{
    bool is_inside = px_is_inside();
    int cancel_state, rc;

    pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &cancel_state);
    is_inside ? px_making_begin() : px_closing_begin();
    if (is_inside && is_marked(fd))
        is_hidden[fd] = false;
    rc = px_real()->close(px_visible(fd));
    is_inside ? px_making_end() : px_closing_end();
    pthread_setcancelstate(cancel_state, NULL);
    return rc;
}

int px_closedir(DIR *dir)
{
    int fd = px_real()->dirfd(dir), rc;

    if (!is_marked(fd))
        return px_real()->closedir(dir);
    px_making_begin();
    is_hidden[fd] = false;
    rc = px_real()->closedir(dir);
    px_making_end();
    return rc;
}

int px_close_visible_range(unsigned first, unsigned last, int flags)
{
    long rc = 0;

    px_closing_begin();
    for (unsigned fd = first; fd <= last && fd <= (unsigned)top; fd++) {
        if (!is_hidden[fd])
            continue;
        if (first < fd && rc == 0)
            rc = px_real()->syscall(SYS_close_range, first, fd - 1, flags);
        first = fd + 1;
    }
    if (first <= last && rc == 0)
        rc = px_real()->syscall(SYS_close_range, first, last, flags);
    px_closing_end();
    return (int)rc;
}

void px_close_visible_from(int first)
{
    if (px_close_visible_range((unsigned)first, ~0u, 0) == 0)
        return;
    px_closing_begin(); /* Linux has close_range(2) since 5.9 */
    for (; first <= top; first++)
        px_real()->syscall(SYS_close, px_visible(first));
    px_real()->closefrom(first);
    px_closing_end();
}
