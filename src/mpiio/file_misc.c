/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Size, pointer, byte offset, access mode, atomicity.
 *
 * Sizes are set by rank 0 after the ranks have agreed that all of them ask for
 * the same. Pointers are in etypes of the view.
 *
 * Possible failure modes are: sizes or flags that differ by rank (MPI_ERR_NOT_SAME); a
 * file opened for reading (MPI_ERR_READ_ONLY); no storage to set aside
 * (MPI_ERR_NO_SPACE); an offset below zero
 * (MPI_ERR_ARG); what MPI_MODE_SEQUENTIAL forbids
 * (MPI_ERR_UNSUPPORTED_OPERATION).
 */
#include "face.h"

#include "adio/common/mpi_wait.h"

#include <stdckdint.h>

int face_check_sequential(const struct adio_file *adio, const char *what,
                          struct adio_error *error)
{
    if ((adio->amode & MPI_MODE_SEQUENTIAL) != 0)
        adio_error_set(error, -ENOTSUP, "%s: %s: opened SEQUENTIAL",
                       adio->display, what);
    return error->code;
}

bool face_is_same(const struct adio_file *adio, long long number)
{
    long long mine[2] = {number, ~number}, most[2];

    ADIO_WAIT(
        PMPI_Allreduce(mine, most, 2, MPI_LONG_LONG, MPI_MAX, adio->comm));
    return most[0] == ~most[1];
}

/* Do all ranks say the same, allowed thing? The error is agreed on. */
static int agree_on_size(struct adio_file *adio, const char *what,
                         MPI_Offset size, struct adio_error *error)
{
    if (!face_is_same(adio, size))
        adio_error_set(error, -ENOTUNIQ, "%s: %s: size differs by rank",
                       adio->display, what);
    else if (size < 0)
        face_refuse(error, -FACE_ARG, "%s: %s %lld", adio->display, what,
                    (long long)size);
    else if (face_check_sequential(adio, what, error) != 0)
        return error->code;
    else if ((adio->amode & MPI_MODE_RDONLY) != 0)
        face_refuse(error, -FACE_READ_ONLY, "%s: %s: opened RDONLY",
                    adio->display, what);
    return error->code;
}

static int resize(MPI_File fh, const char *what, MPI_Offset size,
                  bool is_allocation)
{
    struct face_file *face = face_of(fh);
    struct adio_file *adio = face->adio;
    struct adio_error error = {0};

    face_drain(face);
    pthread_mutex_lock(&face->lock);
    if (agree_on_size(adio, what, size, &error) == 0) {
        if (adio->rank == 0 && is_allocation)
            adio->driver->allocate(adio, (uint64_t)size, &error);
        else if (adio->rank == 0)
            adio->driver->resize(adio, (uint64_t)size, &error);
        adio->is_dirty = true;
        if (adio_agree(adio->comm, &error) == 0 && size == 0 && !is_allocation)
            adio_forget_written(adio);
        face_failure_told(face, error.code);
    }
    pthread_mutex_unlock(&face->lock);
    return face_code(&error);
}

int face_set_size(MPI_File fh, MPI_Offset size)
{
    return resize(fh, "set size", size, false);
}

int face_preallocate(MPI_File fh, MPI_Offset size)
{
    return resize(fh, "preallocate", size, true);
}

int face_get_size(MPI_File fh, MPI_Offset *size_out)
{
    struct face_file *face = face_of(fh);
    struct adio_error error = {0};
    uint64_t size;

    pthread_mutex_lock(&face->lock);
    if (face_behind_drain(face, &error) == 0 &&
        face->adio->driver->get_size(face->adio, &size, &error) == 0)
        *size_out = (MPI_Offset)size;
    pthread_mutex_unlock(&face->lock);
    return face_code(&error);
}

int face_get_amode(MPI_File fh, int *amode_out)
{
    *amode_out = face_of(fh)->adio->amode;
    return MPI_SUCCESS;
}

/* The end of the file is in etypes of the view, the last one counted whole. */
int face_seek_to(struct adio_file *adio, MPI_Offset current, int whence,
                 MPI_Offset *offset_inout, struct adio_error *error)
{
    uint64_t etype = adio->view->etype_size, size;
    MPI_Offset from = whence == MPI_SEEK_CUR ? current : 0;

    if (whence == MPI_SEEK_END &&
        adio->driver->get_size(adio, &size, error) == 0)
        from = (MPI_Offset)((view_bytes_below(adio->view, size) + etype - 1) /
                            etype);
    else if (whence != MPI_SEEK_SET && whence != MPI_SEEK_CUR && error->code == 0)
        face_refuse(error, -FACE_ARG, "%s: seek: whence is %d", adio->display,
                    whence);
    if (error->code == 0 &&
        (ckd_add(offset_inout, from, *offset_inout) || *offset_inout < 0))
        face_refuse(error, -FACE_ARG, "%s: seek to before the start",
                    adio->display);
    return error->code;
}

int face_seek(MPI_File fh, MPI_Offset offset, int whence)
{
    struct face_file *face = face_of(fh);
    struct adio_file *adio = face->adio;
    struct adio_error error = {0};

    pthread_mutex_lock(&face->lock);
    if (face_check_sequential(adio, "seek", &error) == 0 &&
        (whence != MPI_SEEK_END || face_behind_drain(face, &error) == 0) &&
        face_seek_to(adio, (MPI_Offset)adio->position, whence, &offset, &error) == 0)
        adio->position = (uint64_t)offset;
    pthread_mutex_unlock(&face->lock);
    return face_code(&error);
}

int face_get_position(MPI_File fh, MPI_Offset *offset_out)
{
    struct adio_file *adio = face_of(fh)->adio;
    struct adio_error error = {0};

    if (face_check_sequential(adio, "get position", &error) == 0)
        *offset_out = (MPI_Offset)adio->position;
    return face_code(&error);
}

int face_get_byte_offset(MPI_File fh, MPI_Offset offset, MPI_Offset *disp_out)
{
    struct adio_file *adio = face_of(fh)->adio;
    struct adio_error error = {0};

    if (face_check_sequential(adio, "get byte offset", &error) != 0)
        return face_code(&error);
    if (offset < 0)
        face_refuse(&error, -FACE_ARG, "%s: byte offset of %lld", adio->display,
                    (long long)offset);
    else
        *disp_out = (MPI_Offset)view_file_offset(
            adio->view, (uint64_t)offset * adio->view->etype_size);
    return face_code(&error);
}

int face_set_atomicity(MPI_File fh, int is_atomic)
{
    struct face_file *face = face_of(fh);
    struct adio_error error = {0};

    face_drain(face);
    pthread_mutex_lock(&face->lock);
    if (face_is_same(face->adio, is_atomic != 0))
        face->adio->is_atomic = is_atomic != 0;
    else
        adio_error_set(&error, -ENOTUNIQ, "%s: set atomicity: differs by rank",
                       face->adio->display);
    pthread_mutex_unlock(&face->lock);
    return face_code(&error);
}

int face_get_atomicity(MPI_File fh, int *is_atomic_out)
{
    *is_atomic_out = face_of(fh)->adio->is_atomic;
    return MPI_SUCCESS;
}
