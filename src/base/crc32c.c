/* SPDX-License-Identifier: BSD-3-Clause */
#include "base/crc32c.h"

#include <isa-l/crc.h>
#include <pthread.h>

/* ISA-L counts in int; a longer buffer is summed in pieces of this size. */
#define PIECE_MAX (1u << 30)
#define LINE 64u /* of a cache */
#define BLOCK 4096u
#define POLYNOMIAL 0x82f63b78u /* of Castagnoli, reflected: x^31 is bit 0 */
#define ONE 0x80000000u        /* x^0 */

uint32_t crc32c(uint32_t crc, const void *data, size_t length)
{
    /* ISA-L reads only, but its prototype lacks the const. */
    unsigned char *at = (unsigned char *)(uintptr_t)data;
    uint32_t state = ~crc;

    while (length > 0) {
        size_t piece = length < PIECE_MAX ? length : PIECE_MAX;

        state = crc32_iscsi(at, (int)piece, state);
        at += piece;
        length -= piece;
    }
    return ~state;
}

uint32_t crc32c_ahead(uint32_t crc, const void *data, size_t length)
{
    const char *next = (const char *)data + length;

#pragma GCC unroll 16
    for (size_t at = 0; at < length; at += LINE)
        __builtin_prefetch(next + at);
    return crc32c(crc, data, length);
}

/* Of two polynomials, modulo ours. */
static uint32_t product(uint32_t a, uint32_t b)
{
    uint32_t sum = 0;

    for (uint32_t bit = ONE; bit != 0; bit >>= 1) {
        sum ^= (a & bit) != 0 ? b : 0;
        b = b >> 1 ^ ((b & 1) != 0 ? POLYNOMIAL : 0);
    }
    return sum;
}

/* What so many bytes of zeros make of a state: it is multiplied by x^8 for each
 * of them. */
static uint32_t after_zeros(uint32_t state, uint64_t length)
{
    uint32_t power = ONE >> 8;

    for (; length > 0; length >>= 1) {
        if ((length & 1) != 0)
            state = product(power, state);
        power = product(power, power);
    }
    return state;
}

uint32_t crc32c_join(uint32_t first, uint32_t second, uint64_t length)
{
    return after_zeros(first, length) ^ second;
}

/* What a block of zeros makes of each byte of a state. */
static uint32_t after_block[4][256];

static void fill_after_block(void)
{
    uint32_t power = after_zeros(ONE, BLOCK);

    for (unsigned i = 0; i < 4; i++)
        for (uint32_t byte = 0; byte < 256; byte++)
            after_block[i][byte] = product(power, byte << 8 * i);
}

uint32_t crc32c_of_blocks(const uint32_t *sums, size_t count)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    uint32_t crc = 0;

    pthread_once(&once, fill_after_block);
    for (size_t i = 0; i < count; i++)
        crc = after_block[0][crc & 0xff] ^ after_block[1][crc >> 8 & 0xff] ^
              after_block[2][crc >> 16 & 0xff] ^ after_block[3][crc >> 24] ^
              sums[i];
    return crc;
}

uint32_t crc32c_zeros(uint64_t length)
{
    return ~after_zeros(~0u, length);
}
