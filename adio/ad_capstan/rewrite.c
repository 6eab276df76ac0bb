/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Marks a file from MPI_File_set_size(0) until its close, as a mount does after
 * O_TRUNC. Meanwhile `capstan sync` keeps the repository's old contents, also if
 * the program is killed. Rank 0 does this alone: it resizes for all, and closes
 * after all have written. A failed write of any rank leaves the mark.
 *
 * A killed program can leave the file marked and empty. HDF5 does not truncate an
 * empty file, so the next writer that finds it so takes the mark over.
 */
#include "adio/ad_capstan/priv.h"

#include "base/own_xattrs.h"

#include <capstan/unsynced.h>

#include <errno.h>

void adc_rewrite_found_empty(struct adio_file *file)
{
    struct adc_opened *opened = file->driver_data;
    size_t len = 0;

    if (opened->rewrite == ADC_REWRITE_POSSIBLE && file->rank == 0)
        opened->rewrite =
            capstan_xattr_get(opened->session, file->inode, OWN_XATTR_WRITING,
                              NULL, 0, &len) == 0
                ? ADC_REWRITE_TAKEN_OVER
                : ADC_REWRITE_NONE;
    if (len > 0)
        capstan_xattr_set(opened->session, file->inode, OWN_XATTR_WRITING, "",
                          0, CAPSTAN_XATTR_REPLACE);
}

/* A file whose attributes cannot be set is emptied all the same. */
int adc_rewrite_begin(struct adio_file *file)
{
    struct adc_opened *opened = file->driver_data;
    uint64_t size;
    int rc = capstan_file_size(opened->file, &size);

    if (rc == 0 && size == 0)
        adc_rewrite_found_empty(file);
    if (rc == 0 && size > 0 &&
        (rc = capstan_xattr_set(opened->session, file->inode, OWN_XATTR_WRITING,
                                "", 0, 0)) == 0)
        opened->rewrite = ADC_REWRITE_BEGUN;
    return rc == -ETIMEDOUT ? rc : 0;
}

void adc_rewrite_note_gap(struct adio_file *file)
{
    const struct adc_opened *opened = file->driver_data;

    if ((file->amode & MPI_MODE_RDONLY) != 0)
        return;
    adc_enter();
    if (!adc_is_inherited(file) && !adc_is_deferred(file) &&
        capstan_file_has_gap(opened->file))
        capstan_writing_fail(opened->session, file->inode);
    adc_leave();
}

void adc_rewrite_end(struct adio_file *file)
{
    const struct adc_opened *opened = file->driver_data;
    uint64_t size;

    if (opened->rewrite == ADC_REWRITE_BEGUN ||
        (opened->rewrite == ADC_REWRITE_TAKEN_OVER &&
         capstan_file_size(opened->file, &size) == 0 && size > 0))
        capstan_writing_finish(opened->session, file->inode);
}
