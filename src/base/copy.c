/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Whole lines of the destination go by vector stores, what is before and behind
 * them by memcpy(3). The next page is asked for while this one is filled.
 *
 * Possible failure modes: none; a prefetch of a bad address is nothing.
 */
#include "base/copy.h"

#ifdef __SSE2__
#include <emmintrin.h>

#define LINE 64u
#define PAGE 4096u
#define AHEAD 2048u /* of the source */

static inline void copy_line(char *to, const char *from)
{
    __m128i a = _mm_loadu_si128((const __m128i *)(const void *)from);
    __m128i b = _mm_loadu_si128((const __m128i *)(const void *)(from + 16));
    __m128i c = _mm_loadu_si128((const __m128i *)(const void *)(from + 32));
    __m128i d = _mm_loadu_si128((const __m128i *)(const void *)(from + 48));

    _mm_store_si128((__m128i *)(void *)to, a);
    _mm_store_si128((__m128i *)(void *)(to + 16), b);
    _mm_store_si128((__m128i *)(void *)(to + 32), c);
    _mm_store_si128((__m128i *)(void *)(to + 48), d);
}

void copy_by_lines(void *to, const void *from, size_t length)
{
    char *target = to;
    const char *source = from;
    size_t at = -(uintptr_t)target % LINE;

    if (at > length)
        at = length;
    memcpy(target, source, at);
    for (; length - at >= LINE; at += LINE) {
        if (at % PAGE < LINE)
            __builtin_prefetch(target + at + PAGE, 1);
        __builtin_prefetch(source + at + AHEAD);
        copy_line(target + at, source + at);
    }
    memcpy(target + at, source + at, length - at);
}

#else

void copy_by_lines(void *to, const void *from, size_t length)
{
    memcpy(to, from, length);
}

#endif
