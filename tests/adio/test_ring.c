/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The memory that ranks share is never another file, whatever /proc has under
 * the numbers that rank 0 tells: in containers, processes have numbers of their
 * own. Here rank 0 takes itself for rank 1.
 */
#include "adio/coll/core/ring.h"

#include <stdio.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

#define OWN_BYTES (64 << 20)
#define OWN_NUMBERS 64

static pid_t taken_for;

/* In place of the C library's. */
pid_t getpid(void)
{
    return taken_for != 0 ? taken_for : (pid_t)syscall(SYS_getpid);
}

#define CHECK(condition)                                                       \
    do {                                                                       \
        if (!(condition)) {                                                    \
            fprintf(stderr, "%s:%d: %s\n", __FILE__, __LINE__, #condition);    \
            MPI_Abort(MPI_COMM_WORLD, 1);                                      \
        }                                                                      \
    } while (0)

/* A file of the program, under all descriptors that come next. */
static int open_own(void)
{
    int fd = memfd_create("own", MFD_CLOEXEC);

    CHECK(fd >= 0 && ftruncate(fd, OWN_BYTES) == 0);
    for (int i = 1; i < OWN_NUMBERS; i++)
        CHECK(dup(fd) >= 0);
    return fd;
}

int main(int argc, char **argv)
{
    struct coll_nodes nodes;
    struct ring_pool pool;
    int rank, pid, own = -1;

    MPI_Init(&argc, &argv);
    MPI_Comm_rank(MPI_COMM_WORLD, &rank);
    CHECK(coll_nodes_init(&nodes, MPI_COMM_WORLD, "", false) == 0);
    coll_pool_init(&pool, MPI_COMM_WORLD, &nodes);
    CHECK(pool.buffers != NULL && pool.way == COLL_BY_PROC);
    coll_pool_fini(&pool);

    pid = getpid();
    MPI_Bcast(&pid, 1, MPI_INT, 1, MPI_COMM_WORLD);
    if (rank == 0)
        taken_for = pid;
    else
        own = open_own();
    coll_pool_init(&pool, MPI_COMM_WORLD, &nodes);
    taken_for = 0;
    CHECK(pool.buffers != NULL && pool.way == COLL_BY_NAME);
    ring_count(&pool.buffers->nholders);
    MPI_Barrier(MPI_COMM_WORLD);
    CHECK(pool.buffers->nholders == 2);
    coll_pool_fini(&pool);
    coll_nodes_fini(&nodes);
    CHECK(own < 0 || lseek(own, 0, SEEK_DATA) < 0);
    MPI_Finalize();
    return 0;
}
