/* SPDX-License-Identifier: BSD-3-Clause */
/* Reed-Solomon codes: the stored form of parity, and every loss of two slices. */
#include "base/erasure.h"
#include "base/rng.h"
#include "tests/base/unit.h"

#include <errno.h>
#include <string.h>

#define LENGTH_MAX 300 /* beyond the widest vectors of ISA-L */

static uint8_t slices[ERASURE_SLICES_MAX][LENGTH_MAX + 2];
static uint8_t before[ERASURE_SLICES_MAX][LENGTH_MAX + 2];
static struct rng rng;

/* Encode random data, at odd addresses and between bytes that must stay. */
static struct erasure_stripe make_stripe(unsigned k)
{
    struct erasure_stripe stripe = {k, 1 + rng_below(&rng, LENGTH_MAX), {0}};

    for (unsigned i = 0; i < k + ERASURE_PARITY; i++) {
        stripe.slices[i] = slices[i] + 1;
        for (size_t at = 0; at < sizeof(slices[i]); at++)
            slices[i][at] = (uint8_t)rng_below(&rng, 256);
    }
    erasure_encode(&stripe);
    memcpy(before, slices, sizeof(slices));
    return stripe;
}

/* Multiply in GF(2^8), bit by bit. */
static uint8_t times(unsigned a, unsigned b)
{
    unsigned product = 0;

    for (; b != 0; b >>= 1, a = a << 1 ^ (a & 0x80 ? 0x11d : 0))
        product ^= b & 1 ? a : 0;
    return (uint8_t)product;
}

static uint8_t inverse(unsigned a)
{
    uint8_t b = 1;

    while (times(a, b) != 1)
        b++;
    return b;
}

static bool is_cauchy(const struct erasure_stripe *stripe, unsigned parity)
{
    uint8_t sums[LENGTH_MAX] = {0};

    for (unsigned j = 0; j < stripe->data_count; j++) {
        uint8_t factor = inverse(parity ^ j);

        for (size_t at = 0; at < stripe->length; at++)
            sums[at] ^= times(stripe->slices[j][at], factor);
    }
    return memcmp(sums, stripe->slices[parity], stripe->length) == 0;
}

static void test_parity_is_as_the_header_says(void)
{
    for (unsigned k = 1; k <= ERASURE_DATA_MAX; k++) {
        struct erasure_stripe stripe = make_stripe(k);

        CU_ASSERT(is_cauchy(&stripe, k));
        CU_ASSERT(is_cauchy(&stripe, k + 1));
    }
}

static void test_any_one_or_two_slices_come_back(void)
{
    for (unsigned k = 1; k <= ERASURE_DATA_MAX; k++) {
        struct erasure_stripe stripe = make_stripe(k);
        unsigned count = k + ERASURE_PARITY;

        for (unsigned pair = 0; pair < count * count; pair++) {
            uint32_t lost = 1u << pair / count | 1u << pair % count;

            memset(stripe.slices[pair / count], 0xee, stripe.length);
            memset(stripe.slices[pair % count], 0xee, stripe.length);
            CU_ASSERT_EQUAL(erasure_decode(&stripe, ~lost, lost), 0);
            CU_ASSERT_EQUAL(memcmp(before, slices, sizeof(slices)), 0);
        }
    }
}

static void test_unused_slices_need_no_memory(void)
{
    struct erasure_stripe stripe = make_stripe(8);

    memset(stripe.slices[2], 0, stripe.length);
    stripe.slices[8] = NULL;
    CU_ASSERT_EQUAL(erasure_decode(&stripe, 0x2fb, 1u << 2), 0);
    CU_ASSERT_EQUAL(memcmp(before, slices, sizeof(slices)), 0);
}

static void test_three_lost_slices_change_nothing(void)
{
    struct erasure_stripe stripe = make_stripe(8);

    CU_ASSERT_EQUAL(erasure_decode(&stripe, ~7u, 1), -EIO);
    CU_ASSERT_EQUAL(memcmp(before, slices, sizeof(slices)), 0);
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_parity_is_as_the_header_says),
        UNIT_TEST(test_any_one_or_two_slices_come_back),
        UNIT_TEST(test_unused_slices_need_no_memory),
        UNIT_TEST(test_three_lost_slices_change_nothing),
    };

    rng_init(&rng, unit_seed());
    return UNIT_MAIN("erasure", tests);
}
