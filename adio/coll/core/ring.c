/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Rank 0 makes a memory file and tells its number, the others open it by way of
 * /proc, and all agree. No name is ever left behind.
 *
 * Possible failure modes: no memory, or a rank cannot find rank 0's file
 * through /proc (another container, another user). All ranks then go on by
 * messages.
 */
#include "adio/coll/core/ring.h"

#include "base/clock.h"
#include "base/mem.h"
#include "base/numa_pin.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/futex.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static size_t file_bytes(unsigned ranks)
{
    return sizeof(struct ring_shared) + ranks * sizeof(struct coll_board);
}

static int make_file(size_t bytes)
{
    struct rlimit limit;
    int fd;

    if (getrlimit(RLIMIT_FSIZE, &limit) == 0 && limit.rlim_cur < bytes)
        return -1; /* ftruncate() would raise SIGXFSZ */
    fd = memfd_create("capstan-ring", MFD_CLOEXEC);
    if (fd < 0 || ftruncate(fd, (off_t)bytes) == 0)
        return fd;
    close(fd);
    return -1;
}

/* What rank 0 tells of its file: how to open it, and what it is. */
enum { NAME_PID, NAME_NUMBER, NAME_DEVICE, NAME_INODE, NAME_WORDS };

static void name_file(int fd, uint64_t name[NAME_WORDS])
{
    struct stat stat = {0};

    if (fd >= 0)
        fstat(fd, &stat);
    name[NAME_PID] = (uint64_t)getpid();
    name[NAME_NUMBER] = (uint64_t)fd;
    name[NAME_DEVICE] = stat.st_dev;
    name[NAME_INODE] = stat.st_ino;
}

/* In another container the path may lead to another file. */
static int open_file(const uint64_t name[NAME_WORDS])
{
    uint64_t found[NAME_WORDS];
    char path[64];
    int fd;

    if ((int)name[NAME_NUMBER] < 0)
        return -1;
    snprintf(path, sizeof(path), "/proc/%d/fd/%d", (int)name[NAME_PID],
             (int)name[NAME_NUMBER]);
    fd = open(path, O_RDWR | O_CLOEXEC);
    name_file(fd, found);
    if (fd < 0 || (found[NAME_DEVICE] == name[NAME_DEVICE] &&
                   found[NAME_INODE] == name[NAME_INODE]))
        return fd;
    close(fd);
    return -1;
}

static struct coll_ring *map(int fd, const struct coll_ring *self)
{
    struct coll_ring *ring =
        mem_calloc(1, sizeof(*ring) + self->ranks * sizeof(*ring->sources));

    if (ring == NULL)
        return NULL;
    *ring = *self;
    ring->shared = mmap(NULL, file_bytes(self->ranks), PROT_READ | PROT_WRITE,
                        MAP_SHARED, fd, 0);
    if (ring->shared != MAP_FAILED)
        return ring;
    free(ring);
    return NULL;
}

struct coll_ring *coll_ring_create(MPI_Comm comm, unsigned leader)
{
    struct coll_ring *ring = NULL;
    uint64_t name[NAME_WORDS];
    int rank, size, fd = -1, has;

    PMPI_Comm_rank(comm, &rank);
    PMPI_Comm_size(comm, &size);
    if (rank == 0)
        fd = make_file(file_bytes((unsigned)size));
    name_file(fd, name);
    PMPI_Bcast(name, NAME_WORDS, MPI_UINT64_T, 0, comm);
    if (rank != 0)
        fd = open_file(name);
    if (fd >= 0)
        ring = map(fd, &(struct coll_ring){.ranks = (unsigned)size,
                                           .rank = (unsigned)rank,
                                           .leader = leader});
    for (size_t i = leader; ring != NULL && i < RING_SLOTS; i += ring->ranks)
        numa_prefer_here(ring->shared->data + i * RING_SLOT_BYTES,
                         RING_SLOT_BYTES);
    has = ring != NULL;
    PMPI_Allreduce(MPI_IN_PLACE, &has, 1, MPI_INT, MPI_MIN, comm);
    if (fd >= 0)
        close(fd);
    if (!has)
        coll_ring_free(&ring);
    return ring;
}

void coll_ring_event(struct coll_ring *ring, enum ring_audience audience)
{
    __atomic_add_fetch(&ring->shared->nevents, 1, __ATOMIC_SEQ_CST);
    if (__atomic_load_n(&ring->shared->ndozing, __ATOMIC_SEQ_CST) > 0)
        syscall(SYS_futex, &ring->shared->nevents, FUTEX_WAKE_BITSET, INT_MAX,
                NULL, NULL, audience);
}

void coll_ring_look(struct coll_context *context)
{
    context->is_at_ring = false;
    context->is_near = false;
    if (context->ring != NULL)
        context->ring->nseen =
            __atomic_load_n(&context->ring->shared->nevents, __ATOMIC_SEQ_CST);
}

void coll_ring_doze(struct coll_context *context, unsigned most_us)
{
    const struct coll_ring *ring = context->ring;
    struct ring_shared *shared = ring->shared;
    struct timespec until;

    clock_gettime(CLOCK_MONOTONIC, &until);
    until.tv_nsec += (long)most_us * 1000;
    until.tv_sec += until.tv_nsec / (long)NS_PER_SEC;
    until.tv_nsec %= (long)NS_PER_SEC;
    __atomic_add_fetch(&shared->ndozing, 1, __ATOMIC_SEQ_CST);
    syscall(SYS_futex, &shared->nevents, FUTEX_WAIT_BITSET, ring->nseen, &until,
            NULL,
            ring->leader == 0 || ring->is_moving ? RING_LEADERS : RING_OTHERS);
    __atomic_sub_fetch(&shared->ndozing, 1, __ATOMIC_SEQ_CST);
}

void coll_ring_free(struct coll_ring **ring_p)
{
    if (*ring_p == NULL)
        return;
    munmap((*ring_p)->shared, file_bytes((*ring_p)->ranks));
    free(*ring_p);
    *ring_p = NULL;
}
