/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Reads and writes lists of runs through a file's driver.
 *
 * Possible failure modes are the driver's.
 */
#include "adio/common/adio.h"

static int start_list(struct adio_file *file, enum coll_verb verb,
                      const struct run *runs, size_t nruns,
                      struct adio_io **io_out, struct adio_error *error)
{
    if (verb == COLL_READ)
        return file->driver->ireadlist(file, runs, nruns, io_out, error);
    return file->driver->iwritelist(file, runs, nruns, io_out, error);
}

int adio_start(struct adio_file *file, enum coll_verb verb,
               const struct run *runs, size_t nruns, struct adio_io **io_out,
               struct adio_error *error)
{
    if (file->caller != ADIO_BLOCKING && file->driver->submit != NULL)
        return file->driver->submit(file, verb, runs, nruns, NULL, NULL, io_out,
                                    error);
    return start_list(file, verb, runs, nruns, io_out, error);
}

int adio_move(struct adio_file *file, enum coll_verb verb,
              const struct run *runs, size_t nruns, uint64_t *bytes_out,
              struct adio_error *error)
{
    struct adio_io *io;
    bool is_done = false;
    int rc = start_list(file, verb, runs, nruns, &io, error);

    if (rc != 0)
        return rc;
    for (;;) {
        rc = file->driver->test(file, &io, &is_done, bytes_out, error);
        if (is_done)
            return rc;
        if (file->driver->sleep != NULL)
            file->driver->sleep(file, UINT32_MAX);
        else
            file->driver->idle(file);
    }
}
