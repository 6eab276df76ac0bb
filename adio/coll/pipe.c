/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Ordered accesses to files that cannot seek: pipes, terminals, sockets, the
 * standard streams of processes. Each rank has such a file open for itself, and
 * it may lead elsewhere than the others', as its own standard output does. So
 * rank 0 moves the bytes of all ranks, one rank after the other:
 *
 *   1. all ranks get their memory ready and agree that all can take part;
 *   2. each rank tells rank 0 its bytes and sends, or receives, them in parts;
 *   3. rank 0 moves part after part, rank after rank, and its own from or to
 * the program's memory;
 *   4. all agree on how it went.
 *
 * Possible failure modes are: the file fails on rank 0: the parts that are
 * still to come are received and dropped, or sent empty, so that nobody waits.
 * The end of a file that is read is a part that is not full: it is that rank's
 * last one.
 */
#include "adio/coll/coll.h"

#include "adio/coll/core/context.h"
#include "adio/coll/core/memory.h"
#include "base/mem.h"

#include <errno.h>
#include <stdlib.h>

#define PART (1u << 20) /* bytes of a message */

/* An access, on one rank. */
struct pass {
    struct adio_file *file;
    bool is_write;
    struct coll_list list; /* of this rank */
    struct coll_scratch scratch;
    char *part; /* rank 0's memory for the others' bytes */
};

static void prepare(struct pass *pass, const struct run *runs, size_t nruns,
                    struct adio_error *error)
{
    const char *path = pass->file->display;
    bool is_tangled;

    if (error->code != 0)
        return;
    if (!runs_are_contiguous(runs, nruns)) {
        adio_error_set(error, -ESPIPE, "%s: a view with holes", path);
        return;
    }
    if (pass->file->rank == 0 && pass->file->size > 1)
        pass->part = mem_calloc(1, PART);
    if (coll_list_take(&pass->list, runs, nruns, &is_tangled) != 0 ||
        coll_scratch_reserve(&pass->scratch, pass->list.n + 2) != 0 ||
        (pass->part == NULL && pass->file->rank == 0 && pass->file->size > 1))
        adio_error_set(error, -ENOMEM, "%s: ordered access", path);
}

/* Read or write runs on rank 0. @return bytes that were moved. */
static uint64_t move(struct pass *pass, const struct run *runs, size_t nruns,
                     struct adio_error *error)
{
    uint64_t bytes = 0;

    if (error->code == 0 && nruns > 0)
        adio_move(pass->file, pass->is_write ? COLL_WRITE : COLL_READ, runs,
                  nruns, &bytes, error);
    return error->code == 0 ? bytes : 0;
}

static uint64_t part_of(uint64_t left)
{
    return left < PART ? left : PART;
}

/* On rank 0: receive and write, or read and send, another rank's bytes. */
static void serve(struct pass *pass, int rank, struct adio_error *error)
{
    MPI_Comm comm = pass->file->comm;
    uint64_t left, n, moved;

    PMPI_Recv(&left, 1, MPI_UINT64_T, rank, COLL_TAG_REQUEST, comm,
              MPI_STATUS_IGNORE);
    for (; left > 0; left -= n) {
        struct run run = {.count = 1, .mem = (uint64_t)(uintptr_t)pass->part};

        run.length = n = part_of(left);
        if (pass->is_write) {
            PMPI_Recv(pass->part, (int)n, MPI_BYTE, rank, COLL_TAG_DATA, comm,
                      MPI_STATUS_IGNORE);
            move(pass, &run, 1, error);
            continue;
        }
        moved = move(pass, &run, 1, error);
        PMPI_Send(pass->part, (int)moved, MPI_BYTE, rank, COLL_TAG_DATA, comm);
        if (moved < n)
            return;
    }
}

/* Exchange this rank's bytes with rank 0. @return bytes that were moved. */
static uint64_t take_part(struct pass *pass)
{
    uint64_t bytes = runs_bytes(pass->list.runs, pass->list.n), done = 0, n;
    MPI_Comm comm = pass->file->comm;
    struct coll_cursor at = {0, 0};
    struct coll_memory memory;
    MPI_Count moved = 0;
    MPI_Status status;

    PMPI_Send(&bytes, 1, MPI_UINT64_T, 0, COLL_TAG_REQUEST, comm);
    for (; done < bytes; done += n) {
        n = part_of(bytes - done);
        pass->scratch.list.n = 0;
        coll_take(pass->list.runs, pass->list.n, &at, n, &pass->scratch.list);
        coll_memory_make(&pass->scratch, &pass->scratch.list,
                         pass->is_write ? COLL_SEND : COLL_RECEIVE, &memory);
        if (pass->is_write)
            PMPI_Send(memory.base, memory.count, memory.type, 0, COLL_TAG_DATA,
                      comm);
        else
            PMPI_Recv(memory.base, memory.count, memory.type, 0, COLL_TAG_DATA,
                      comm, &status);
        if (!pass->is_write)
            PMPI_Get_elements_x(&status, memory.type, &moved);
        coll_memory_end(&memory, (uint64_t)moved);
        if (!pass->is_write && (uint64_t)moved < n)
            return done + (uint64_t)moved;
    }
    return done;
}

int coll_move_in_order(struct adio_file *file, bool is_write,
                       const struct run *runs, size_t nruns,
                       const struct adio_error *local, uint64_t *bytes_out,
                       struct adio_error *error)
{
    struct pass pass = {.file = file, .is_write = is_write};
    uint64_t bytes = 0;

    *error = *local;
    prepare(&pass, runs, nruns, error);
    if (adio_agree(file->comm, error) == 0) {
        if (file->rank == 0)
            bytes = move(&pass, runs, nruns, error);
        else
            bytes = take_part(&pass);
        for (int rank = 1; file->rank == 0 && rank < file->size; rank++)
            serve(&pass, rank, error);
        adio_agree(file->comm, error);
    }
    *bytes_out = error->code == 0 ? bytes : 0;
    free(pass.part);
    coll_scratch_fini(&pass.scratch);
    coll_list_fini(&pass.list);
    return error->code;
}
