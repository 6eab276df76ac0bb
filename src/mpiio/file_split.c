/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Split collectives. The happy path: the begin call starts a nonblocking collective,
 * and the end call waits for it. The end call's buffer is ignored, as by ROMIO and OMPIO.
 *
 * ROMIO does all the work in the begin call, and programs count on that:
 *
 * - Fortran passes an array section as a copy that is gone when the call returns,
 *   and mpi4py keeps no reference to a buffer. We cannot tell, so a write goes on from
 *   a copy of ours, and the begin call of a read waits for its end.
 * - A rank may block in another call while a peer is in the end call. Where the MPI
 *   would not step it there, the begin call waits until no peer needs this rank.
 *
 * Possible failure modes are: those of the access, which the end call returns, or
 * else the close; a second begin call, or an end call of another kind (MPI_ERR_ARG).
 */
#include "face.h"

#include "base/mem.h"

#include <string.h>

#define COPY_MAX (256u << 20)

void *face_split_copy(struct run_list *list)
{
    uint8_t *copy =
        list->bytes <= COPY_MAX ? mem_grow(NULL, list->bytes + 1, 1) : NULL;
    uint8_t *to = copy;

    for (size_t k = 0; copy != NULL && k < list->nruns; k++) {
        struct run *run = &list->runs[k];
        uint64_t from = run->mem;

        run->mem = (uintptr_t)to;
        for (uint64_t i = 0; i < run->count; i++, to += run->length)
            memcpy(
                to,
                (const void *)(uintptr_t)(from + i * (uint64_t)run->mem_stride),
                run->length);
        run->mem_stride = (int64_t)run->length;
    }
    return copy;
}

/* True if a nonblocking collective would gain nothing, or lose its aggregation or its
 * bound on memory. All ranks find the same. */
static bool must_block(const struct adio_file *adio)
{
    return adio->is_atomic || adio->driver->submit == NULL ||
           adio->hints.ending == ADIO_END_ALONE || adio->hints.has_gpu;
}

static void await(const struct face_split *split, enum face_split_state state)
{
    while (__atomic_load_n(&split->state, __ATOMIC_ACQUIRE) < state)
        face_process.shell->idle();
}

static int activate(struct face_file *face, const struct face_rw *rw)
{
    struct adio_error error = {0};

    pthread_mutex_lock(&face->lock);
    if (face->split.is_active)
        face_refuse(&error, -FACE_ARG,
                    "%s: a split collective is active already",
                    face->adio->display);
    else
        face->split = (struct face_split){
            .is_active = true, .verb = rw->verb, .where = rw->where};
    pthread_mutex_unlock(&face->lock);
    return face_code(&error);
}

int face_rw_begin(MPI_File fh, const struct face_rw *rw)
{
    struct face_file *face = face_of(fh);
    struct face_split *split = &face->split;
    int code = activate(face, rw);

    if (code != MPI_SUCCESS)
        return code;
    face_drain(face);
    if (must_block(face->adio)) {
        face_rw_together(fh, rw, &split->bytes, &split->error);
        split->state = FACE_SPLIT_OVER;
    } else if (!face_split_start(fh, rw)) {
        await(split, FACE_SPLIT_OVER);
    } else if (face->adio->hints.ending != ADIO_END_TOGETHER &&
               face->adio->size > 1) {
        await(split, FACE_SPLIT_ALONE);
    }
    return MPI_SUCCESS;
}

int face_rw_end(MPI_File fh, const struct face_rw *rw, MPI_Status *status)
{
    struct face_file *face = face_of(fh);
    struct face_split *split = &face->split;
    struct adio_error error;

    if (!split->is_active || split->verb != rw->verb ||
        split->where != rw->where) {
        face_refuse(&error, -FACE_ARG, "%s: no such split collective is active",
                    face->adio->display);
        return face_code(&error);
    }
    await(split, FACE_SPLIT_OVER);
    face_set_status(status, split->bytes);
    error = split->error;
    if (rw->verb == COLL_WRITE)
        face_failure_told(face, error.code);
    split->is_active = false;
    return face_code(&error);
}
