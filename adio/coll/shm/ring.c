/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Rank 0 makes a memory file and tells its number, the others open it by way of
 * /proc, and all agree. No name is ever left behind.
 *
 * Possible failure modes: no memory, or a rank cannot find rank 0's file
 * through /proc (another container, another user). All ranks then go on by
 * messages.
 */
#include "adio/coll/shm/ring.h"

#include "base/mem.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/futex.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define RING_FILE_BYTES (sizeof(struct ring_shared) + RING_BYTES)

static int make_file(void)
{
    int fd = memfd_create("capstan-ring", MFD_CLOEXEC);

    if (fd < 0 || ftruncate(fd, RING_FILE_BYTES) == 0)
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

static struct coll_ring *map(int fd)
{
    struct coll_ring *ring = mem_calloc(1, sizeof(*ring));

    if (ring == NULL)
        return NULL;
    ring->shared =
        mmap(NULL, RING_FILE_BYTES, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (ring->shared != MAP_FAILED)
        return ring;
    free(ring);
    return NULL;
}

/* Have the pages that this rank writes at each meeting, rather than at the
 * first two of them, when others wait. */
static void touch(struct coll_ring *ring, int rank)
{
    for (int i = 0; i < 2; i++)
        *(volatile uint64_t *)&ring->shared->runs[rank][i].runs[0].offset = 0;
}

struct coll_ring *coll_ring_create(MPI_Comm comm)
{
    struct coll_ring *ring = NULL;
    uint64_t name[NAME_WORDS];
    int rank, size, fd = -1, has;

    PMPI_Comm_rank(comm, &rank);
    PMPI_Comm_size(comm, &size);
    if (size == 1 || size > RING_RANKS_MAX)
        return NULL;
    if (rank == 0)
        fd = make_file();
    name_file(fd, name);
    PMPI_Bcast(name, NAME_WORDS, MPI_UINT64_T, 0, comm);
    if (rank != 0)
        fd = open_file(name);
    if (fd >= 0)
        ring = map(fd);
    if (ring != NULL)
        touch(ring, rank);
    has = ring != NULL;
    PMPI_Allreduce(MPI_IN_PLACE, &has, 1, MPI_INT, MPI_MIN, comm);
    if (fd >= 0)
        close(fd);
    if (!has)
        coll_ring_free(&ring);
    return ring;
}

void coll_ring_event(struct coll_ring *ring, int nwaking)
{
    __atomic_add_fetch(&ring->shared->nevents, 1, __ATOMIC_SEQ_CST);
    if (__atomic_load_n(&ring->shared->ndozing, __ATOMIC_SEQ_CST) > 0)
        syscall(SYS_futex, &ring->shared->nevents, FUTEX_WAKE, nwaking, NULL,
                NULL, 0);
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
    const struct timespec most = {.tv_nsec = (long)most_us * 1000};
    struct ring_shared *shared = context->ring->shared;

    __atomic_add_fetch(&shared->ndozing, 1, __ATOMIC_SEQ_CST);
    syscall(SYS_futex, &shared->nevents, FUTEX_WAIT, context->ring->nseen,
            &most, NULL, 0);
    __atomic_sub_fetch(&shared->ndozing, 1, __ATOMIC_SEQ_CST);
}

/* The board of the meeting that this rank is at, or comes to. */
static struct ring_board *board_of(const struct coll_op *op, int rank)
{
    const struct coll_ring *ring = op->context->ring;

    return &ring->shared->boards[rank][ring->nmeetings % 2];
}

/*
 * All ranks meet: each has said its own, and waits until all have. Board n % 2
 * cannot be written for meeting n + 2 before all have read it for n: each rank
 * must have said its n + 1 first.
 *
 * When fewer are late than there are cores, who sleeps is woken to look out for
 * them on a core that is free: so nobody has to be woken when the last one
 * comes.
 *
 * @return true when all are there.
 */
static bool have_met(struct coll_op *op)
{
    struct coll_ring *ring = op->context->ring;
    uint64_t n = ring->nmeetings;
    int nlate = op->file->size;

    if (!op->is_entered)
        __atomic_store_n(&board_of(op, op->file->rank)->said, n,
                         __ATOMIC_SEQ_CST);
    for (int i = 0; i < op->file->size; i++)
        nlate -= __atomic_load_n(&board_of(op, i)->said, __ATOMIC_SEQ_CST) == n;
    op->context->is_at_ring = true;
    op->context->is_near = nlate < op->context->nodes.cores;
    if (!op->is_entered && op->context->is_near)
        coll_ring_event(ring, INT_MAX);
    return nlate == 0;
}

static void say_asked(struct coll_op *op)
{
    struct coll_ring *ring = op->context->ring;
    int rank = op->file->rank;
    struct ring_asked *asked;

    ring->nmeetings++;
    asked = &board_of(op, rank)->asked;
    asked->summary = op->local;
    asked->nruns = op->mine.n;
    if (op->mine.n <= RING_RUNS_MAX)
        coll_list_encode(&op->mine,
                         ring->shared->runs[rank][ring->nmeetings % 2].runs);
}

bool coll_ring_combine(struct coll_op *op)
{
    int last = op->file->size - 1;

    if (!op->is_entered)
        say_asked(op);
    if (!have_met(op))
        return false;
    op->is_met = true;
    op->all = coll_ring_asked(op, last)->summary;
    for (int i = last; i > 0; i--) {
        struct coll_summary left = coll_ring_asked(op, i - 1)->summary;
        int one = 1;

        coll_summary_combine(&left, &op->all, &one, NULL);
    }
    return true;
}

const struct ring_asked *coll_ring_asked(const struct coll_op *op, int rank)
{
    return &board_of(op, rank)->asked;
}

const struct coll_wire_run *coll_ring_runs(const struct coll_op *op, int rank)
{
    const struct coll_ring *ring = op->context->ring;

    return ring->shared->runs[rank][ring->nmeetings % 2].runs;
}

bool coll_ring_agree(struct coll_op *op)
{
    if (!op->is_entered) {
        op->context->ring->nmeetings++;
        memcpy(board_of(op, op->file->rank)->agree, op->agree_local,
               sizeof(op->agree_local));
    }
    if (!have_met(op))
        return false;
    memcpy(op->agree_all, op->agree_local, sizeof(op->agree_all));
    for (int i = 0; i < op->file->size; i++)
        for (int k = 0; k < COLL_AGREE_WORDS; k++)
            if (board_of(op, i)->agree[k] > op->agree_all[k])
                op->agree_all[k] = board_of(op, i)->agree[k];
    return true;
}

void coll_ring_free(struct coll_ring **ring_p)
{
    if (*ring_p == NULL)
        return;
    munmap((*ring_p)->shared, RING_FILE_BYTES);
    free(*ring_p);
    *ring_p = NULL;
}
