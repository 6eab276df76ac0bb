/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Counts a file's independent calls for the report at its close, and gives advice
 * where the counts show a known waste.
 *
 * Units    bytes, or plain counts.
 * Threads  the caller holds the file's lock.
 * Failure  none.
 */
#ifndef CAPSTAN_ADIO_INDEPENDENT_H
#define CAPSTAN_ADIO_INDEPENDENT_H

#include "adio/common/adio.h"

/** Count a call. */
void independent_count(struct adio_file *file, enum coll_verb verb,
                       const struct run *runs, size_t nruns);

/** Keep a collective's traffic out of the counts, if the file is reported.
 *  @param sign  -1 before the collective, and 1 after it. */
void independent_leave_out(struct adio_file *file, int sign);

/** Print the totals of all ranks on rank 0's stderr, if there were calls. Collective. */
void independent_report(struct adio_file *file);

#endif
