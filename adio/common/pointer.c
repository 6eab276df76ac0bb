/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The shared file pointer, from open to close.
 *
 * The happy path: at open rank 0 draws the handle, and asks the size if the
 * file is opened to append; all hear of both. A step goes to the driver. At
 * close rank 0 drops the counter if any rank has used it.
 *
 * Possible failure modes are: rank 0 cannot tell the size; the driver's.
 */
#include "adio/common/pointer.h"

#include "base/clock.h"
#include "base/rng.h"

#include <errno.h>

/* With MPI_MODE_APPEND all pointers start at the end (MPI-3.1, 13.2.1); the
 * view is one of bytes yet. */
void pointer_choose(struct adio_file *file, struct pointer_start *start_out,
                    struct adio_error *error)
{
    *start_out = (struct pointer_start){.handle = rng_id()};
    if ((file->amode & MPI_MODE_APPEND) != 0)
        file->driver->get_size(file, &start_out->at, error);
}

void pointer_open(struct adio_file *file, const struct pointer_start *start,
                  int64_t *shared)
{
    struct adio_pointer *pointer = &file->pointer;

    pointer->handle = start->handle;
    pointer->start = (int64_t)start->at;
    pointer->opened_ns = clock_now(clock_real());
    file->position = start->at;
    pointer->places = file->size == 1 ? pointer->alone : shared;
    if (pointer->places != NULL && file->rank == 0) {
        pointer->places[0] = pointer->start;
        pointer->places[1] = 0;
    }
}

void pointer_close(struct adio_file *file)
{
    if ((file->driver->features & ADIO_FEATURE_SHARED_POINTER) == 0)
        pointer_window_close(file);
    else if (file->rank == 0 && file->pointer.is_used)
        file->driver->pointer_drop(file);
}

void pointer_renew(struct adio_file *file)
{
    file->pointer.generation++;
    file->pointer.start = 0;
    file->position = 0;
    if ((file->driver->features & ADIO_FEATURE_SHARED_POINTER) == 0)
        pointer_window_renew(file);
}

int pointer_step(struct adio_file *file, bool is_set, int64_t value,
                 int64_t *before_out, struct adio_error *error)
{
    int rc = file->driver->pointer_step(file, is_set, value, before_out, error);

    file->pointer.is_used = true;
    return rc;
}
