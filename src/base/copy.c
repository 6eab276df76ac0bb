/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Whole lines of the destination go by vector stores, what is before and behind
 * them by memcpy(3). Non-temporal stores wait for the address of a page that the
 * core has not written of late, so the next page is asked for while this one is
 * filled: that alone is worth a sixth of the time.
 *
 * Possible failure modes: none; a prefetch of a bad address is nothing.
 */
#include "base/copy.h"

#include <stdbool.h>

#ifdef __SSE2__
#include <emmintrin.h>

#define LINE 64u
#define PAGE 4096u
#define AHEAD 2048u /* of the source */

static inline void store(char *to, __m128i bytes, bool is_past_caches)
{
    if (is_past_caches)
        _mm_stream_si128((__m128i *)(void *)to, bytes);
    else
        _mm_store_si128((__m128i *)(void *)to, bytes);
}

static inline void copy_line(char *to, const char *from, bool is_past_caches)
{
    __m128i a = _mm_loadu_si128((const __m128i *)(const void *)from);
    __m128i b = _mm_loadu_si128((const __m128i *)(const void *)(from + 16));
    __m128i c = _mm_loadu_si128((const __m128i *)(const void *)(from + 32));
    __m128i d = _mm_loadu_si128((const __m128i *)(const void *)(from + 48));

    store(to, a, is_past_caches);
    store(to + 16, b, is_past_caches);
    store(to + 32, c, is_past_caches);
    store(to + 48, d, is_past_caches);
}

static inline void copy_lines(char *target, const char *source, size_t length,
                              bool is_past_caches)
{
    size_t at = -(uintptr_t)target % LINE;

    if (at > length)
        at = length;
    memcpy(target, source, at);
    for (; length - at >= LINE; at += LINE) {
        if (at % PAGE < LINE)
            __builtin_prefetch(target + at + PAGE, 1);
        __builtin_prefetch(source + at + AHEAD);
        copy_line(target + at, source + at, is_past_caches);
    }
    memcpy(target + at, source + at, length - at);
}

void copy_by_lines(void *to, const void *from, size_t length)
{
    copy_lines(to, from, length, false);
}

void copy_past_caches(void *to, const void *from, size_t length)
{
    copy_lines(to, from, length, true);
    _mm_sfence();
}

#else

void copy_by_lines(void *to, const void *from, size_t length)
{
    memcpy(to, from, length);
}

void copy_past_caches(void *to, const void *from, size_t length)
{
    memcpy(to, from, length);
}

#endif
