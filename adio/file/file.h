/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Opens, syncs and closes a file collectively.
 *
 * Units    bytes.
 * Threads  as adio.h.
 * Failure  0 or a negative code, the same on all ranks where a call is
 *          collective; the text is in struct adio_error.
 */
#ifndef CAPSTAN_ADIO_FILE_H
#define CAPSTAN_ADIO_FILE_H

#include "adio/common/adio.h"

/**
 * Open collectively: rank 0 creates, then all open; all ranks return alike,
 * with the same text. Rank 0's hints are everybody's.
 *
 * @param comm  borrowed for the call. @param amode  MPI_MODE_* already checked.
 * @param error  in: why this rank cannot open, or code 0.
 * @param file_out  set on success only; ended by adio_close().
 */
int adio_open(const struct adio_driver *driver, MPI_Comm comm,
              const char *display, const char *path, int amode,
              const struct adio_hints *hints, struct adio_file **file_out,
              struct adio_error *error);

/** Close collectively (and delete when amode says so); *file_p is NULL. What
 *  was written is flushed first (MPI-3.1, 13.2.2). @param error  as adio_sync()'s. */
int adio_close(struct adio_file **file_p, struct adio_error *error);

/**
 * Close a file locally, when MPI is finalizing and no other rank can be
 * reached. The communicator is not freed, and nothing is deleted. *file_p
 * becomes NULL.
 */
void adio_abandon(struct adio_file **file_p, struct adio_error *error);

/** Flush collectively if any rank wrote. @return the same on all ranks. A flush
 *  that failed is tried again by the next one.
 *  @param error  in: an earlier failure of this rank, which all are to report; or
 *                code 0. */
int adio_sync(struct adio_file *file, struct adio_error *error);

/**
 * Forget unflushed writes of all ranks but rank 0, after a truncation to size
 * zero has made their flush unnecessary.
 */
void adio_forget_written(struct adio_file *file);

/** Give all ranks the hints of rank 0. Collective. */
void adio_share_hints(struct adio_file *file);

#endif
