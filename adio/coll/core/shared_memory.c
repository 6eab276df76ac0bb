/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The node's first rank makes a file and tells a path to it. The others map it
 * and answer, and the first tells whether all could.
 *
 * Possible failure modes: ranks in other namespaces of users or processes cannot
 * open a path in /proc, or find another file there; /dev/shm is full, or each
 * container has its own. A kill before the answers leaves a name in /dev/shm.
 */
#include "adio/coll/core/shared_memory.h"

#include "adio/coll/core/messages.h"
#include "base/rng.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

struct offer {
    char path[64];
    uint64_t device, inode;
};

/* @return a descriptor, or -1. */
static int make_file(enum coll_sharing way, struct offer *offer)
{
    int fd;

    if (way == COLL_BY_NAME) {
        snprintf(offer->path, sizeof(offer->path),
                 "/dev/shm/capstan-ring-%016" PRIx64, rng_id());
        return open(offer->path, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    }
    fd = memfd_create("capstan-ring", MFD_CLOEXEC);
    snprintf(offer->path, sizeof(offer->path), "/proc/%d/fd/%d", getpid(), fd);
    return fd;
}

/* A page that a full /dev/shm refused later would raise SIGBUS. */
static bool grow(int fd, size_t bytes, enum coll_sharing way)
{
    struct rlimit limit;

    if (getrlimit(RLIMIT_FSIZE, &limit) == 0 && limit.rlim_cur < bytes)
        return false; /* growing would raise SIGXFSZ */
    return (way == COLL_BY_NAME ? posix_fallocate(fd, 0, (off_t)bytes)
                                : ftruncate(fd, (off_t)bytes)) == 0;
}

static void *map(int fd, size_t bytes, int flags)
{
    void *memory = mmap(NULL, bytes, PROT_READ | PROT_WRITE, flags, fd, 0);

    return memory != MAP_FAILED ? memory : NULL;
}

static void *map_offered(const struct offer *offer, size_t bytes)
{
    int fd = offer->inode != 0 ? open(offer->path, O_RDWR | O_CLOEXEC) : -1;
    struct stat found;
    void *memory = NULL;

    if (fd < 0)
        return NULL;
    if (fstat(fd, &found) == 0 && found.st_dev == offer->device &&
        found.st_ino == offer->inode)
        memory = map(fd, bytes, MAP_SHARED);
    close(fd);
    return memory;
}

static void tell(MPI_Comm comm, int rank, const void *data, int bytes)
{
    coll_must(PMPI_Send(data, bytes, MPI_BYTE, rank, COLL_TAG_MEMORY, comm));
}

static void hear(MPI_Comm comm, int rank, void *data, int bytes)
{
    coll_must(PMPI_Recv(data, bytes, MPI_BYTE, rank, COLL_TAG_MEMORY, comm,
                        MPI_STATUS_IGNORE));
}

/* @return true if all other ranks have mapped the file. */
static bool hand_out(MPI_Comm comm, const struct coll_nodes *nodes,
                     const struct offer *offer)
{
    bool has, all_have = true;

    for (int i = 1; i < nodes->ranks_here; i++)
        tell(comm, nodes->locals[i], offer, sizeof(*offer));
    for (int i = 1; i < nodes->ranks_here; i++) {
        hear(comm, nodes->locals[i], &has, sizeof(has));
        all_have &= has;
    }
    return all_have;
}

static void *keep_if(bool all_have, void *memory, size_t bytes)
{
    if (!all_have && memory != NULL)
        munmap(memory, bytes);
    return all_have ? memory : NULL;
}

static void *lead(MPI_Comm comm, const struct coll_nodes *nodes, size_t bytes,
                  enum coll_sharing way)
{
    struct offer offer = {0};
    int fd = make_file(way, &offer);
    void *memory =
        fd >= 0 && grow(fd, bytes, way) ? map(fd, bytes, MAP_SHARED) : NULL;
    struct stat made;
    bool all_have;

    if (memory != NULL && fstat(fd, &made) == 0) {
        offer.device = made.st_dev;
        offer.inode = made.st_ino;
    }
    all_have = hand_out(comm, nodes, &offer);
    if (fd >= 0 && way == COLL_BY_NAME)
        unlink(offer.path);
    if (fd >= 0)
        close(fd);
    for (int i = 1; i < nodes->ranks_here; i++)
        tell(comm, nodes->locals[i], &all_have, sizeof(all_have));
    return keep_if(all_have, memory, bytes);
}

static void *follow(MPI_Comm comm, int first, size_t bytes)
{
    struct offer offer;
    void *memory;
    bool has;

    hear(comm, first, &offer, sizeof(offer));
    memory = map_offered(&offer, bytes);
    has = memory != NULL;
    tell(comm, first, &has, sizeof(has));
    hear(comm, first, &has, sizeof(has));
    return keep_if(has, memory, bytes);
}

void *coll_map_shared(MPI_Comm comm, const struct coll_nodes *nodes,
                      size_t bytes, enum coll_sharing way)
{
    int rank;

    if (nodes->ranks_here == 1)
        return map(-1, bytes, MAP_SHARED | MAP_ANONYMOUS | MAP_NORESERVE);
    PMPI_Comm_rank(comm, &rank);
    return rank == nodes->locals[0] ? lead(comm, nodes, bytes, way)
                                    : follow(comm, nodes->locals[0], bytes);
}
