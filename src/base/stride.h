/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Finds the next block of a vector that lies on a column, without a look at the
 * blocks between.
 *
 * Units    bytes.
 * Threads  pure; any.
 * Failure  none.
 */
#ifndef CAPSTAN_BASE_STRIDE_H
#define CAPSTAN_BASE_STRIDE_H

#include "base/run.h"

/** Divide by a stripe size or a width. Most are powers of two, and a division of 64
 *  bits can take longer than all other work on a small piece. */
static inline uint64_t stride_divide(uint64_t a, uint64_t b)
{
    return (b & (b - 1)) == 0 ? a >> __builtin_ctzll(b) : a / b;
}

/**
 * The smallest k with low <= a * k mod m <= high, or UINT64_MAX if there is
 * none; low <= high < m, a < m. As Euclid's algorithm: logarithmic in m.
 *
 * If a multiple of a lies in [low, high], it is the answer. Else count how
 * often m must be added until one does: the smallest y with (-m * y) mod a in
 * [low mod a, high mod a], which is the same question about smaller numbers.
 * With a replaced by m - a when that is smaller, a halves each time.
 */
static inline uint64_t stride_first_multiple(uint64_t a, uint64_t m,
                                             uint64_t low, uint64_t high)
{
    uint64_t k, y;

    if (low == 0)
        return 0;
    if (a == 0)
        return UINT64_MAX;
    if (a > m / 2)
        return stride_first_multiple(m - a, m, m - high, m - low);
    k = (low - 1) / a + 1;
    if (k * a <= high)
        return k;
    y = stride_first_multiple((a - m % a) % a, a, low % a, high % a);
    if (y == UINT64_MAX)
        return UINT64_MAX;
    return (uint64_t)(((unsigned __int128)m * y + low - 1) / a + 1);
}

/** Count the blocks from the one at `start` until one has a byte on a column: 0
 *  if that block has; UINT64_MAX if none ever will. */
static inline uint64_t stride_to_column(uint64_t stripe_size, unsigned columns,
                                        unsigned column, const struct run *run,
                                        uint64_t start)
{
    uint64_t row = stripe_size * columns, first = column * stripe_size;
    uint64_t before = run->length - 1;
    uint64_t from_window;

    if (before >= row - stripe_size)
        return 0;
    /* The window of starts is [first - before, first + stripe_size - 1]. */
    from_window = (start % row + row - first + before) % row;
    if (from_window < before + stripe_size)
        return 0;
    return stride_first_multiple(run->stride % row, row, row - from_window,
                                 row - from_window + before + stripe_size - 1);
}

#endif
