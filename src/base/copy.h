/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Copies into a program's memory, for the cases in which memcpy(3) is slow.
 *
 * Units    bytes.
 * Threads  any.
 * Failure  none.
 */
#ifndef CAPSTAN_BASE_COPY_H
#define CAPSTAN_BASE_COPY_H

#include <stddef.h>
#include <stdint.h>
#include <string.h>

#define COPY_SHORT_BYTES 2048u /* glibc copies these without REP MOVSB */

/** As memcpy(3), by ordinary loads and stores. */
void copy_by_lines(void *to, const void *from, size_t length);

/**
 * As memcpy(3). On AMD Zen 3 its REP MOVSB takes nine times as long if, within
 * their pages, `to` lies 1 to 31 bytes behind `from`. Large blocks of malloc(3)
 * begin 16 bytes into a page, so ordinary reads meet that.
 */
static inline void copy_bytes(void *to, const void *from, size_t length)
{
    size_t distance = ((uintptr_t)to - (uintptr_t)from) % 4096;

    if (length > COPY_SHORT_BYTES && distance > 0 && distance < 32)
        copy_by_lines(to, from, length);
    else
        memcpy(to, from, length);
}

#endif
