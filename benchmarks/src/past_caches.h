/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A copy by non-temporal stores. They wait for the address of a page that the
 * core has not written of late, so the next page is asked for while this one is
 * filled: that alone is worth a sixth of the time.
 */
#ifndef CAPSTAN_BENCHMARKS_PAST_CACHES_H
#define CAPSTAN_BENCHMARKS_PAST_CACHES_H

#include <stdint.h>
#include <string.h>

#ifdef __SSE2__
#include <emmintrin.h>
#endif

/** As memcpy(3), past the caches where the processor can: an ordinary store
 *  fetches the line that it overwrites, and drives out another. For pieces from
 *  about 32 KiB on, of copies of which nothing would stay in a cache anyway:
 *  pieces of some hundred bytes take five times as long as by memcpy(3). */
static inline void copy_past_caches(void *to, const void *from, size_t length)
{
#ifdef __SSE2__
    const size_t line = 64, page = 4096, ahead = 2048;
    char *target = to;
    const char *source = from;
    size_t at = -(uintptr_t)target % line;

    if (at > length)
        at = length;
    memcpy(target, source, at);
    for (; length - at >= line; at += line) {
        const __m128i *in = (const void *)(source + at);
        __m128i *out = (void *)(target + at);

        if (at % page < line)
            __builtin_prefetch(target + at + page, 1);
        __builtin_prefetch(source + at + ahead);
        __m128i a = _mm_loadu_si128(in), b = _mm_loadu_si128(in + 1);
        __m128i c = _mm_loadu_si128(in + 2), d = _mm_loadu_si128(in + 3);

        _mm_stream_si128(out, a);
        _mm_stream_si128(out + 1, b);
        _mm_stream_si128(out + 2, c);
        _mm_stream_si128(out + 3, d);
    }
    memcpy(target + at, source + at, length - at);
    _mm_sfence();
#else
    memcpy(to, from, length);
#endif
}

#endif
