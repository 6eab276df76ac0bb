/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Read and write. MPI_File_read_at_all(), MPI_File_write_all() and the other blocking
 * collectives begin in face_rw_all(), and MPI_File_read_at() and its like in
 * face_rw_alone(). Macros make their entry points (slots.h).
 *
 * A call is checked, its memory is flattened, view and memory become runs, and
 * the runs go to the driver (alone) or to the collective engine (together). In
 * a collective a rank that fails its checks still takes part, with nothing to
 * move, so that no other rank waits for it.
 *
 * The individual pointer moves by what was asked for, as the standard has it
 * (MPI-3.1, 13.4.1), and stays where it was when the call fails; so does the
 * shared one, but for a transfer that fails (file_shared.c). The status counts
 * the bytes that were really moved.
 *
 * Possible failure modes are: a read of a file opened WRONLY (MPI_ERR_ACCESS),
 * a write to one opened RDONLY (MPI_ERR_READ_ONLY), an offset below zero
 * (MPI_ERR_ARG), memory that is not whole etypes or whose type is not committed
 * (MPI_ERR_TYPE), a NULL buffer (MPI_ERR_BUFFER), and whatever the driver or the
 * engine say.
 */
#include "datatype.h"

#include "adio/common/atomic.h"
#include "adio/common/independent.h"

#include <stdckdint.h>
#include <stdlib.h>

#define LIST_ROOM_KEPT 4096 /* runs a file keeps memory for between calls */
#define FIRST_PAGE_BYTES 4096

static const char *verb_name(enum coll_verb verb)
{
    return verb == COLL_READ ? "read" : "write";
}

/* NULL is also MPI_BOTTOM, whose types hold addresses. None is in the first page. */
static bool is_null_buffer(const struct face_rw *rw)
{
    struct flat *flat;
    bool is_null;

    if (rw->buf != NULL || face_flatten(rw->type, &flat) != 0)
        return false;
    is_null = flat->nvecs > 0 && flat->vecs[0].disp < FIRST_PAGE_BYTES;
    flat_put(&flat);
    return is_null;
}

/* Only in MPICH and its descendants is MPI_STATUS_IGNORE not NULL. */
static bool is_wanted(const MPI_Status *status)
{
    return status != NULL && (uintptr_t)status != (uintptr_t)MPI_STATUS_IGNORE;
}

static int check(const struct face_file *face, const struct face_rw *rw,
                 uint64_t *bytes_out, struct adio_error *error)
{
    const struct adio_file *adio = face->adio;

    if (rw->count < 0)
        face_refuse(error, -FACE_COUNT, "%s: %s: count is %lld", adio->display,
                    verb_name(rw->verb), (long long)rw->count);
    else if (rw->type == MPI_DATATYPE_NULL)
        face_refuse(error, -FACE_TYPE, "%s: %s of MPI_DATATYPE_NULL",
                    adio->display, verb_name(rw->verb));
    else if (!datatype_is_committed(rw->type, adio))
        face_refuse(error, -FACE_TYPE, "%s: %s: the datatype is not committed",
                    adio->display, verb_name(rw->verb));
    else if (rw->verb == COLL_READ && (adio->amode & MPI_MODE_WRONLY) != 0)
        adio_error_set(error, -EACCES, "%s: read: opened WRONLY",
                       adio->display);
    else if (rw->verb == COLL_WRITE && (adio->amode & MPI_MODE_RDONLY) != 0)
        face_refuse(error, -FACE_READ_ONLY, "%s: write: opened RDONLY",
                    adio->display);
    else if (rw->where <= FACE_POINTER &&
             face_check_sequential(adio, verb_name(rw->verb), error) != 0)
        return error->code;
    else if (rw->where == FACE_AT && rw->offset < 0)
        face_refuse(error, -FACE_ARG, "%s: %s at offset %lld", adio->display,
                    verb_name(rw->verb), (long long)rw->offset);
    else if (face_rw_bytes(face, rw, bytes_out, error) != 0)
        return error->code;
    else if (*bytes_out % adio->view->etype_size != 0)
        face_refuse(error, -FACE_TYPE, "%s: %s of a part of an etype",
                    adio->display, verb_name(rw->verb));
    else if (*bytes_out > 0 && is_null_buffer(rw))
        face_refuse(error, -FACE_BUFFER, "%s: %s: the buffer is NULL",
                    adio->display, verb_name(rw->verb));
    return error->code;
}

/* Where the access begins, in etypes. */
static int64_t find_start(struct face_file *face, const struct face_rw *rw,
                          uint64_t bytes, struct adio_error *error)
{
    int64_t at = rw->offset;

    if (rw->where == FACE_POINTER)
        at = (int64_t)face->adio->position;
    else if (rw->where == FACE_ORDERED ||
             (rw->where == FACE_SHARED && error->code == 0))
        face_pointer_take(face, rw->where, bytes, &at, error);
    return at;
}

/* Memory without holes is a number of bytes, whatever type it is of. */
static int make_runs(struct face_file *face, const struct face_rw *rw,
                     uint64_t at, uint64_t bytes, struct run_list *list)
{
    const struct adio_view *view = face->adio->view;
    struct flat *flat;
    int rc;

    if (bytes == 0 || datatype_is_plain(rw->type))
        return view_runs(view, at, rw->buf, face->byte, bytes, list);
    rc = face_flatten(rw->type, &flat);
    if (rc != 0)
        return rc;
    if (flat->vecs[0].length == flat->size &&
        (rw->count == 1 || flat->extent == (int64_t)flat->size))
        rc = view_runs(view, at, datatype_at(rw->buf, flat->vecs[0].disp),
                       face->byte, bytes, list);
    else
        rc = view_runs(view, at, rw->buf, flat, (uint64_t)rw->count, list);
    flat_put(&flat);
    return rc;
}

int face_rw_prepare(struct face_file *face, const struct face_rw *rw,
                    uint64_t chunk_bytes, struct run_list *list,
                    struct face_stage *stage, struct adio_error *error)
{
    struct adio_file *adio = face->adio;
    uint64_t at, bytes = 0;
    int64_t start;
    int rc;

    list->nruns = 0;
    list->bytes = 0;
    if (check(face, rw, &bytes, error) == 0 && face->rep != NULL)
        face_stage_fill(face, rw, bytes, stage, error);
    start = find_start(face, rw, bytes, error);
    if (error->code != 0)
        return error->code;
    if (ckd_mul(&at, (uint64_t)start, adio->view->etype_size))
        rc = -EOVERFLOW;
    else if (stage->memory != NULL)
        rc = view_runs(adio->view, at, stage->memory, face->byte, bytes, list);
    else
        rc = make_runs(face, rw, at, bytes, list);
    if (adio->is_atomic || adio->pipe != 0)
        chunk_bytes = UINT64_MAX; /* the access must be one step */
    if (rc != 0)
        adio_error_set(error, rc, "%s: %s at offset %lld", adio->display,
                       verb_name(rw->verb), (long long)start);
    else if (face_behind_order(face, rw->verb, list, error) == 0 &&
             stage->memory == NULL)
        stage->gpu = gpu_stage_create(adio, rw->verb, chunk_bytes, list, error);
    if (error->code != 0)
        list->nruns = 0;
    return error->code;
}

void face_rw_moved(struct face_file *face, const struct face_rw *rw,
                   const struct run_list *list, int code)
{
    struct adio_file *adio = face->adio;

    if (rw->verb == COLL_WRITE)
        adio->is_dirty = true;
    if (code == 0 && rw->where == FACE_POINTER)
        adio->position += list->bytes / adio->view->etype_size;
}

void face_set_status(MPI_Status *status, uint64_t bytes)
{
    if (is_wanted(status)) {
        PMPI_Status_set_elements_x(status, MPI_BYTE, (MPI_Count)bytes);
        PMPI_Status_set_cancelled(status, 0);
    }
}

/* After the transfer: pointer, dirt, and the memory of a long list. */
static void settle(struct face_file *face, const struct face_rw *rw, int code)
{
    face_rw_moved(face, rw, &face->list, code);
    if (rw->verb == COLL_WRITE)
        face_failure_told(face, code);
    if (face->list.room > LIST_ROOM_KEPT)
        run_list_fini(&face->list);
}

void face_rw_move(struct adio_file *adio, enum coll_verb verb,
                  const struct run_list *list, uint64_t *bytes_out,
                  struct adio_error *error)
{
    if (list->nruns == 0)
        return;
    if (adio->is_atomic)
        atomic_move(adio, verb, list->runs, list->nruns, bytes_out, error);
    else
        adio_move(adio, verb, list->runs, list->nruns, bytes_out, error);
}

static int move_together(struct adio_file *adio, enum coll_verb verb,
                         const struct run_list *list,
                         const struct adio_error *local, uint64_t *bytes_out,
                         struct adio_error *error)
{
    if (adio->pipe != 0)
        return coll_move_in_order(adio, verb == COLL_WRITE, list->runs,
                                 list->nruns, local, bytes_out, error);
    return (adio->is_atomic ? coll_run_atomic : coll_run)(
        adio, verb, list->runs, list->nruns, local, bytes_out, error);
}

int face_rw_alone(MPI_File fh, const struct face_rw *rw, MPI_Status *status)
{
    struct face_file *face = face_of(fh);
    struct adio_error error = {0};
    uint64_t bytes = 0;

    pthread_mutex_lock(&face->lock);
    face_rw_prepare(face, rw, GPU_CHUNK_BYTES, &face->list, &face->stage,
                    &error);
    if (face->adio->hints.is_reporting)
        independent_count(face->adio, rw->verb, face->list.runs,
                          face->list.nruns);
    if (gpu_stage_is_chunked(face->stage.gpu)) {
        while (!gpu_stage_step(face->stage.gpu, &bytes, &error))
            face->adio->driver->idle(face->adio);
    } else if (error.code == 0 && rw->verb == COLL_WRITE &&
               face_behind_take(face, &face->list)) {
        bytes = face->list.bytes;
    } else if (error.code == 0) {
        face_rw_move(face->adio, rw->verb, &face->list, &bytes, &error);
    }
    face_stage_end(face, &face->stage, &bytes, &error);
    settle(face, rw, error.code);
    pthread_mutex_unlock(&face->lock);
    face_set_status(status, bytes);
    return face_code(&error);
}

/* A rank with many chunks on a GPU needs all ranks for as many rounds. It says
 * so as it would report an error, which costs other collectives nothing. */
static int move_in_rounds(struct face_file *face, enum coll_verb verb,
                          const struct adio_error *local, uint64_t *bytes_out,
                          struct adio_error *error)
{
    static const struct adio_error rounds = {-FACE_ROUNDS, "rounds"};
    struct gpu_stage *gpu = face->stage.gpu;
    int rc = move_together(face->adio, verb, &face->list,
                           gpu_stage_is_chunked(gpu) ? &rounds : local,
                           bytes_out, error);

    if (rc != -FACE_ROUNDS)
        return rc;
    *error = *local;
    return gpu_stage_rounds(gpu, face->adio, verb, &face->list, bytes_out,
                            error);
}

void face_rw_together(MPI_File fh, const struct face_rw *rw,
                      uint64_t *bytes_out, struct adio_error *error)
{
    struct face_file *face = face_of(fh);
    struct adio_error local = {0};
    int rc;

    pthread_mutex_lock(&face->lock);
    face_rw_prepare(face, rw, GPU_ROUND_BYTES, &face->list, &face->stage,
                    &local);
    independent_leave_out(face->adio, -1);
    rc = move_in_rounds(face, rw->verb, &local, bytes_out, error);
    independent_leave_out(face->adio, 1);
    face_stage_end(face, &face->stage, bytes_out, error);
    settle(face, rw, rc);
    face_info_changed(fh, true);
    pthread_mutex_unlock(&face->lock);
}

/* MPI_File_read_at_all() and the other blocking collectives begin here. */
int face_rw_all(MPI_File fh, const struct face_rw *rw, MPI_Status *status)
{
    struct adio_error error = {0};
    uint64_t bytes = 0;

    face_drain(face_of(fh));
    face_rw_together(fh, rw, &bytes, &error);
    face_set_status(status, bytes);
    return face_code(&error);
}

void face_rw_all_fail(MPI_File fh, const struct face_rw *rw,
                      struct adio_error *error_inout)
{
    struct face_file *face = face_of(fh);
    struct adio_error local = *error_inout;
    const struct run_list nothing = {0};
    uint64_t bytes;

    face_drain(face);
    pthread_mutex_lock(&face->lock);
    find_start(face, rw, 0, &local); /* collective, if the access is ordered */
    face->adio->caller = ADIO_UNATTENDED; /* as on the other ranks */
    move_together(face->adio, rw->verb, &nothing, &local, &bytes, error_inout);
    face->adio->caller = ADIO_BLOCKING;
    pthread_mutex_unlock(&face->lock);
}
