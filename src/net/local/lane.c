/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Messages between two processes of one machine: lanes of shared memory.
 *
 * A lane is a ring buffer in the receiver's table (table.c) with one sender.
 * Messages follow each other, each behind its length. Over TCP a message costs
 * two passes through the kernel's network and a wake-up of 40 us; here it costs
 * two copies and, if the receiver sleeps, one write to its wake-up descriptor,
 * an eventfd.
 *
 * The happy path: the sender takes a free lane by locking its byte of the
 * table's file, allocates its pages, and opens it; the owner sees the count of
 * opened lanes change and polls it from then on. Before it sleeps, the owner
 * says so in the table and looks at its lanes once more; a sender that finds it
 * asleep wakes it.
 *
 * Order: messages and RMA to a peer must not overtake each other, so only peers
 * whose memory we copy ourselves, at once (copy.c), get a lane. When the driver
 * below has had to move bytes for a peer, it carries the peer's messages from
 * then on.
 *
 * Possible failure modes are:
 *  - the sender dies: the kernel drops its lock, the owner reads what is there
 *    and frees the lane. A message that was not complete was never published;
 *  - the owner dies: its own lock goes (table.c), and the sender detaches;
 *  - the ring is full: the operation waits in its peer's line, as long as the
 *    owner lives. The owner does not report free space, so a sender that
 *    sleeps meanwhile wakes after a millisecond;
 *  - /dev/shm is half full, no lane is free, or the kernel does not give us
 *    the wake-up descriptor: no lane, the driver below carries the messages;
 *  - a program closes descriptors that are not its own (all from 3 on, say)
 *    and opens files in their place: nothing is written to those. A sleeping
 *    owner then notices messages 100 ms late;
 *  - bytes that are no message: the lane is shut, and its sender goes back to
 *    the driver below.
 */
#include "net/local/local.h"

#include "base/env.h"
#include "base/err.h"
#include "base/fd.h"
#include "base/linux.h"
#include "base/log.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#define HEAD 8u /* bytes in front of a message: its length */
#define EVENTFD_KIND "anon_inode:[eventfd]"
#define SWEEP_OPENINGS 4u
#define SWEEP_NS (1 * NS_PER_SEC)
#define TURN_MAX 32 /* messages of one lane, in one poll */
#define POLLS 1024  /* of a busy endpoint, between looks at the clock */

static uint64_t footprint(size_t len)
{
    return HEAD + ((len + 7) & ~(uint64_t)7);
}

/* --- Wake-ups --- */

static bool are_wanted(const struct local_net *net,
                       const struct net_config *config)
{
    /* CAPSTAN_LANES=0 in the environment of either side: none. */
    return env_switch(ENV_LANES, true) && net->table != NULL &&
           footprint(config->message_max) <= LOCAL_LANE_BYTES;
}

/*
 * The driver below shows each write to the eventfd once, as an edge, so nobody
 * reads it. No wake-up is lost: only polls take edges away, and after the last
 * one the owner says that it sleeps and looks at its lanes. The sender of any
 * later message finds it asleep. An edge that is left from the sleep before
 * ends this one at once, for nothing.
 */
void local_lanes_open(struct local_net *net, const struct net_config *config)
{
    if (!are_wanted(net, config) ||
        pool_init(&net->pool, config->receives, config->message_max) != 0)
        return;
    net->wake_fd = fd_keep(eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC));
    if (net->wake_fd < 0 ||
        net->below->driver->watch(net->below, net->wake_fd) != 0) {
        log_info("no lanes between processes: %m");
        local_lanes_close(net);
        return;
    }
    atomic_store(&net->table->wake_fd, net->wake_fd);
}

void local_lanes_close(struct local_net *net)
{
    if (net->wake_fd >= 0)
        close(net->wake_fd);
    net->wake_fd = -1;
    pool_fini(&net->pool);
}

/* An owner that is about to exit may have reused the number for another file,
 * which must never be written to. */
static bool is_eventfd(int fd)
{
    char link[64], kind[64];
    ssize_t len;

    snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
    len = readlink(link, kind, sizeof(kind));
    return len >= (ssize_t)strlen(EVENTFD_KIND) &&
           memcmp(kind, EVENTFD_KIND, strlen(EVENTFD_KIND)) == 0;
}

/* Duplicate the owner's wake-up descriptor. The kernel allows that to processes
 * that may access the owner's memory. */
static int borrow_wake_fd(const struct local_table *table)
{
    int pid_fd, fd;
    int theirs = atomic_load(&table->wake_fd);

    if (theirs < 0)
        return -1;
    pid_fd = (int)syscall(SYS_pidfd_open, (pid_t)table->pid, 0);
    if (pid_fd < 0)
        return -1;
    fd = fd_keep((int)syscall(SYS_pidfd_getfd, pid_fd, theirs, 0));
    close(pid_fd);
    if (fd < 0 || is_eventfd(fd))
        return fd;
    close(fd);
    return -1;
}

/* Still one of ours, or has the program closed it and opened a file there? */
static bool is_anonymous(int fd)
{
    struct stat stat;

    return fstat(fd, &stat) == 0 && (stat.st_mode & S_IFMT) == 0;
}

static void wake_owner(struct local_peer *peer)
{
    uint64_t one = 1;
    ssize_t n;

    if (atomic_load(&peer->table->is_asleep) == 0 ||
        atomic_exchange(&peer->table->is_asleep, 0) == 0 ||
        !is_anonymous(peer->wake_fd))
        return;
    n = write(peer->wake_fd, &one, sizeof(one));
    (void)n; /* on failure the owner looks by itself, 100 ms late */
}

/* --- The sender's side --- */

static bool lock_lane(int fd, unsigned index)
{
    struct flock lock = {
        .l_type = F_WRLCK, .l_whence = SEEK_SET, .l_start = index, .l_len = 1};

    return fcntl(fd, F_OFD_SETLK, &lock) == 0;
}

static void unlock_lane(int fd, unsigned index)
{
    struct flock lock = {
        .l_type = F_UNLCK, .l_whence = SEEK_SET, .l_start = index, .l_len = 1};

    fcntl(fd, F_OFD_SETLK, &lock);
}

/* Half of /dev/shm is left to others: MPI keeps its own rings there. */
static bool has_room(int fd)
{
    struct statvfs fs;

    return fstatvfs(fd, &fs) == 0 && fs.f_bavail >= fs.f_blocks / 2;
}

static off_t ring_offset(unsigned index)
{
    return (off_t)(offsetof(struct local_table, rings) +
                   (size_t)index * LOCAL_LANE_BYTES);
}

static void free_pages(int fd, unsigned index)
{
    fallocate(fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, ring_offset(index),
              LOCAL_LANE_BYTES);
}

/* Allocate its pages now: a write to a full /dev/shm would raise SIGBUS. */
static bool make_pages(int fd, unsigned index)
{
    return has_room(fd) && posix_fallocate(fd, ring_offset(index), LOCAL_LANE_BYTES) == 0;
}

static bool take_lane(struct local_peer *peer, unsigned index)
{
    struct local_lane *lane = &peer->table->lanes[index];

    if (atomic_load(&lane->state) != LOCAL_LANE_FREE ||
        !lock_lane(peer->lock_fd, index))
        return false;
    if (atomic_load(&lane->state) != LOCAL_LANE_FREE ||
        !make_pages(peer->lock_fd, index)) {
        unlock_lane(peer->lock_fd, index);
        return false;
    }
    atomic_store(&lane->head, 0);
    atomic_store(&lane->tail, 0);
    atomic_store(&lane->state, LOCAL_LANE_OPEN);
    atomic_fetch_add(&peer->table->nopened, 1);
    fd_peers_add(1); /* its wake-up descriptor */
    peer->lane = lane;
    peer->lane_bytes = peer->table->rings[index];
    return true;
}

void local_lane_take(struct local_net *net, struct local_peer *peer)
{
    unsigned first = (unsigned)getpid() % LOCAL_LANES_MAX;

    if (net->wake_fd < 0 || !peer->can_copy || peer->is_wired ||
        peer->table->network != net->table->network)
        return;
    peer->wake_fd = borrow_wake_fd(peer->table);
    if (peer->wake_fd < 0)
        return;
    for (unsigned i = 0; i < LOCAL_LANES_MAX; i++)
        if (take_lane(peer, (first + i) % LOCAL_LANES_MAX))
            return;
    close(peer->wake_fd);
    peer->wake_fd = -1;
}

void local_lane_drop(struct local_peer *peer)
{
    if (peer->lane == NULL)
        return;
    unlock_lane(peer->lock_fd, (unsigned)(peer->lane - peer->table->lanes));
    close(peer->wake_fd);
    fd_peers_add(-1);
    peer->wake_fd = -1;
    peer->lane = NULL;
}

/* Copy to a place in the ring, around its end. */
static void put_bytes(uint8_t *ring, uint64_t at, const void *from, size_t len)
{
    size_t where = at % LOCAL_LANE_BYTES, first = LOCAL_LANE_BYTES - where;

    if (first > len)
        first = len;
    memcpy(ring + where, from, first);
    memcpy(ring, (const char *)from + first, len - first);
}

static void get_bytes(const uint8_t *ring, uint64_t at, void *to, size_t len)
{
    size_t where = at % LOCAL_LANE_BYTES, first = LOCAL_LANE_BYTES - where;

    if (first > len)
        first = len;
    memcpy(to, ring + where, first);
    memcpy((char *)to + first, ring, len - first);
}

int local_lane_send(struct local_peer *peer, const void *message, size_t len)
{
    struct local_lane *lane = peer->lane;
    uint64_t head = atomic_load_explicit(&lane->head, memory_order_acquire);
    uint64_t tail = atomic_load_explicit(&lane->tail, memory_order_relaxed);
    uint64_t word = len;

    if (atomic_load_explicit(&lane->state, memory_order_relaxed) !=
        LOCAL_LANE_OPEN)
        return -ERR_LINK;
    if (tail - head + footprint(len) > LOCAL_LANE_BYTES)
        return -EAGAIN;
    put_bytes(peer->lane_bytes, tail, &word, sizeof(word));
    put_bytes(peer->lane_bytes, tail + HEAD, message, len);
    /* First the tail, then the look at is_asleep; the owner does it the other
     * way round. */
    atomic_store(&lane->tail, tail + footprint(len));
    wake_owner(peer);
    return 0;
}

/* --- The owner's side --- */

static void see_opened(struct local_net *net)
{
    uint32_t nopened = atomic_load(&net->table->nopened);

    if (nopened == net->nlanes_seen)
        return;
    net->nlanes_seen = nopened;
    net->nlanes = 0;
    for (unsigned i = 0; i < LOCAL_LANES_MAX; i++)
        if (atomic_load(&net->table->lanes[i].state) == LOCAL_LANE_OPEN)
            net->lanes[net->nlanes++] = (uint16_t)i;
}

static uint64_t bytes_in(const struct local_lane *lane)
{
    return atomic_load_explicit(&lane->tail, memory_order_acquire) -
           atomic_load_explicit(&lane->head, memory_order_relaxed);
}

/* The sender can write to this memory: nothing in it is trusted.
 * @return false: nothing there, no buffer, or no message. */
static bool receive_one(struct local_net *net, unsigned index)
{
    struct local_lane *lane = &net->table->lanes[index];
    uint64_t there = bytes_in(lane), len;
    uint64_t head = atomic_load_explicit(&lane->head, memory_order_relaxed);
    void *buffer;

    if (there == 0 || (buffer = pool_get(&net->pool)) == NULL)
        return false;
    get_bytes(net->table->rings[index], head, &len, sizeof(len));
    if (len > net->pool.buffer_size || there > LOCAL_LANE_BYTES ||
        footprint(len) > there) {
        pool_put(&net->pool, buffer);
        log_warn("a lane between processes holds no message; shut");
        atomic_store(&lane->state, LOCAL_LANE_SHUT);
        net->nlanes_seen--; /* look again which are open */
        return false;
    }
    get_bytes(net->table->rings[index], head + HEAD, buffer, len);
    atomic_store_explicit(&lane->head, head + footprint(len),
                          memory_order_release);
    net->recv(net->recv_ctx, &net->net, buffer, len);
    return true;
}

static bool is_locked(const struct local_net *net, unsigned index)
{
    struct flock lock = {
        .l_type = F_WRLCK, .l_whence = SEEK_SET, .l_start = index, .l_len = 1};

    return fcntl(net->lock_fd, F_OFD_GETLK, &lock) != 0 ||
           lock.l_type != F_UNLCK;
}

/* Free the lanes whose senders are gone; the lock first, then the bytes. A lane's
 * pages go before it is free, since its next sender allocates them. */
static void sweep(struct local_net *net)
{
    for (unsigned i = 0; i < LOCAL_LANES_MAX; i++) {
        struct local_lane *lane = &net->table->lanes[i];
        uint32_t state = atomic_load(&lane->state);

        if (state == LOCAL_LANE_FREE || is_locked(net, i) ||
            (state == LOCAL_LANE_OPEN && bytes_in(lane) > 0))
            continue;
        free_pages(net->lock_fd, i);
        atomic_store(&lane->state, LOCAL_LANE_FREE);
        net->nlanes_seen--;
    }
}

static void sweep_if_due(struct local_net *net)
{
    uint64_t now_ns = clock_now(net->clock);

    if (now_ns < net->next_sweep_ns)
        return;
    net->next_sweep_ns = now_ns + SWEEP_NS;
    sweep(net);
    local_peers_let_go(net);
}

/* Short programs would otherwise leave hundreds of lanes between two sweeps. */
static void sweep_if_many_came(struct local_net *net)
{
    if (atomic_load(&net->table->nopened) / SWEEP_OPENINGS !=
        net->nlanes_seen / SWEEP_OPENINGS)
        sweep(net);
}

int local_lanes_poll(struct local_net *net)
{
    int nhandled = 0;

    if (net->wake_fd < 0)
        return 0;
    if (++net->npolls % POLLS == 0)
        sweep_if_due(net);
    sweep_if_many_came(net);
    see_opened(net);
    for (unsigned i = 0; i < net->nlanes; i++)
        for (unsigned k = 0; k < TURN_MAX && receive_one(net, net->lanes[i]);
             k++)
            nhandled++;
    return nhandled;
}

bool local_lanes_release(struct local_net *net, void *buffer)
{
    const char *base = net->pool.base;
    size_t size = net->pool.nbuffers * net->pool.buffer_size;

    if (base == NULL || (char *)buffer < base || (char *)buffer >= base + size)
        return false;
    pool_put(&net->pool, buffer);
    return true;
}

static bool is_empty(const struct local_lane *lane)
{
    /* Sequentially consistent with is_asleep, as the sender's accesses. */
    return atomic_load(&lane->tail) == atomic_load(&lane->head);
}

bool local_lanes_rest(struct local_net *net)
{
    bool is_idle;

    if (net->wake_fd < 0)
        return true;
    net->is_resting = true;
    atomic_store(&net->table->is_asleep, 1);
    is_idle = atomic_load(&net->table->nopened) == net->nlanes_seen;
    for (unsigned i = 0; is_idle && i < net->nlanes; i++)
        is_idle =
            is_empty(&net->table->lanes[net->lanes[i]]) || net->pool.nfree == 0;
    return is_idle;
}

void local_lanes_wake(struct local_net *net)
{
    if (!net->is_resting)
        return;
    net->is_resting = false;
    atomic_store(&net->table->is_asleep, 0);
    sweep_if_due(net);
}
