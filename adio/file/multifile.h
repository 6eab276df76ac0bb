/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Opens many files without a communicator, and reads pieces of them in one
 * nonblocking operation. base/multifile.h describes the calls.
 *
 * Units    bytes.
 * Threads  any; a file or read belongs to one thread at a time.
 * Failure  0 or a negative code; the text is in struct adio_error.
 */
#ifndef CAPSTAN_ADIO_MULTIFILE_H
#define CAPSTAN_ADIO_MULTIFILE_H

#include "adio/common/adio.h"

/** Open up to MULTIFILE_OPEN_MAX paths, each by its driver. */
int multifile_open(const struct adio_driver *const *drivers,
                   const char *const *paths, size_t count,
                   struct multifile_file **files_out, size_t *failed_out,
                   struct adio_error *error);

void multifile_close(struct multifile_file *file);
int64_t multifile_size(const struct multifile_file *file);

void multifile_locate(struct multifile_piece *pieces, size_t count);
int multifile_start(struct multifile_piece *pieces, size_t count,
                    struct multifile_read **read_out, struct adio_error *error);
int multifile_test(struct multifile_read **read_p, bool *done_out,
                   struct adio_error *error);

#endif
