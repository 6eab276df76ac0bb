/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Builds the sorted result of obj_list() from numbers in any order.
 *
 * Threads  none of its own.
 */
#ifndef CAPSTAN_DOUBLES_STORE_OBJ_LIST_H
#define CAPSTAN_DOUBLES_STORE_OBJ_LIST_H

#include <stdint.h>

/**
 * Insert a number into the sorted list, which keeps the `room` lowest, each
 * once.
 */
static inline void obj_list_add(uint64_t ino, uint64_t *inos, unsigned room,
                                unsigned *count)
{
    unsigned at = *count, i;

    for (; at > 0 && inos[at - 1] > ino; at--)
        ;
    if (at == room || (at > 0 && inos[at - 1] == ino))
        return;
    *count += *count < room;
    for (i = *count - 1; i > at; i--)
        inos[i] = inos[i - 1];
    inos[at] = ino;
}

#endif
