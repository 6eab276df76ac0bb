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

#include <stdint.h>
#include <stdlib.h>
#include <string.h>

/* As qsort(3) and bsearch(3). They evaluate `count` twice. */
#define ARRAY_SORT(items, count, compare)                                      \
    ((count) > 0 ? qsort(items, count, sizeof(*(items)), compare) : (void)0)
#define ARRAY_FIND(key, items, count, compare)                                 \
    ((count) > 0 ? bsearch(key, items, count, sizeof(*(items)), compare) : NULL)

/**
 * As bsearch(3), but in constant time for keys that come in the array's order.
 * @param finger  the index of the last find, which threads may share; any value will do.
 */
static inline void *array_find_next(const void *key, const void *items,
                                    size_t count, size_t size,
                                    int (*compare)(const void *, const void *),
                                    const size_t *finger)
{
    size_t at = __atomic_load_n(finger, __ATOMIC_RELAXED);
    const char *first = items, *found = NULL;

    for (size_t i = at; found == NULL && i < count && i < at + 3; i++)
        if (compare(key, first + i * size) == 0)
            found = first + i * size;
    if (found == NULL && count > 0)
        found = bsearch(key, items, count, size, compare);
    if (found != NULL)
        __atomic_store_n((size_t *)(uintptr_t)finger,
                         (size_t)(found - first) / size, __ATOMIC_RELAXED);
    return (void *)(uintptr_t)found;
}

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
