/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Sorts, searches and compares arrays. Unlike the calls of libc, these accept an
 * empty array that is NULL.
 *
 * Threads  pure; any.
 * Failure  none.
 */
#ifndef CAPSTAN_BASE_ARRAY_H
#define CAPSTAN_BASE_ARRAY_H

#include <stdbool.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

/* As qsort(3) and bsearch(3). They evaluate `count` twice. */
#define ARRAY_SORT(items, count, compare)                                      \
    ((count) > 0 ? qsort(items, count, sizeof(*(items)), compare) : (void)0)
#define ARRAY_FIND(key, items, count, compare)                                 \
    ((count) > 0 ? bsearch(key, items, count, sizeof(*(items)), compare) : NULL)

/** Order elements of the type uint64_t. */
static inline int array_by_number(const void *left, const void *right)
{
    uint64_t a = *(const uint64_t *)left, b = *(const uint64_t *)right;

    return (a > b) - (a < b);
}

/** Order elements that point to strings. */
static inline int array_by_text(const void *left, const void *right)
{
    return strcmp(*(char *const *)left, *(char *const *)right);
}

static inline bool array_is_zero(const char *bytes, size_t length)
{
    return length == 0 ||
           (*bytes == 0 && memcmp(bytes, bytes + 1, length - 1) == 0);
}

#endif
