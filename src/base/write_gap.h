/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Tracks whether an open file lacks the bytes of a failed write, as on a full
 * disk. Its close then leaves OWN_XATTR_WRITING. A gap is the end of that write,
 * or 0. Only a write of its last byte fills it: a program that gives up may still
 * write a header or a trailer.
 *
 * Units    bytes.
 * Threads  any.
 * Failure  none.
 */
#ifndef CAPSTAN_BASE_WRITE_GAP_H
#define CAPSTAN_BASE_WRITE_GAP_H

#include <stdint.h>

/** Note the result of a write from `begin` to `end`. */
static inline void write_gap_note(_Atomic uint64_t *gap, uint64_t begin,
                                  uint64_t end, int rc)
{
    uint64_t old = *gap;

    if (rc != 0 && end > old)
        *gap = end;
    else if (rc == 0 && begin < old && old <= end)
        *gap = 0;
}

/** Note a truncation: the program may go on from there. */
static inline void write_gap_truncate(_Atomic uint64_t *gap, uint64_t size)
{
    if (*gap > size)
        *gap = size + 1;
}

#endif
