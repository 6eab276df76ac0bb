/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Comparisons of unsigned 64-bit numbers.
 */
#ifndef CAPSTAN_BASE_NUMBER_H
#define CAPSTAN_BASE_NUMBER_H

#include <stdint.h>

static inline uint64_t least(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static inline uint64_t greatest(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

#endif
