/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Joins strings on paths where snprintf() would cost a tenth of an operation.
 *
 * Threads  pure; any.
 * Failure  none: a text that does not fit is cut.
 */
#ifndef CAPSTAN_BASE_TEXT_H
#define CAPSTAN_BASE_TEXT_H

#include <stdint.h>
#include <string.h>

static inline void text_join(char *to, size_t room, const char *const *parts)
{
    for (const char *last = to + room - 1; *parts != NULL; parts++)
        to = mempcpy(to, *parts, strnlen(*parts, (size_t)(last - to)));
    *to = '\0';
}

static inline const char *text_number(char room[21], uint64_t number,
                                      unsigned base)
{
    *(room += 20) = '\0';
    do
        *--room = "0123456789abcdef"[number % base];
    while ((number /= base) > 0);
    return room;
}

#define TEXT_NUMBER(number, base) text_number((char[21]){0}, number, base)
#define TEXT_JOIN(array, ...)                                                  \
    text_join(array, sizeof(array), (const char *const[]){__VA_ARGS__, NULL})

#endif
