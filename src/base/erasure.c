/* SPDX-License-Identifier: BSD-3-Clause */
#include "base/erasure.h"

#include <assert.h>
#include <errno.h>
#include <isa-l/erasure_code.h>
#include <limits.h>
#include <string.h>

#define TABLE_BYTES 32 /* that ISA-L makes of a coefficient */

/* Write the coefficients that give a slice from the k data slices. */
static void generator_row(size_t k, size_t slice, uint8_t *row_out)
{
    for (size_t j = 0; j < k; j++)
        row_out[j] = slice < k ? slice == j : gf_inv((uint8_t)(slice ^ j));
}

/* Write the coefficients that give a slice from the k sources. `inverse` gives
 * the data slices from those. */
static void decoder_row(size_t k, size_t slice, const uint8_t *inverse,
                        uint8_t *row_out)
{
    uint8_t row[ERASURE_DATA_MAX];

    generator_row(k, slice, row);
    memset(row_out, 0, k);
    for (size_t j = 0; j < k; j++)
        for (size_t i = 0; row[j] != 0 && i < k; i++)
            row_out[i] ^= gf_mul(row[j], inverse[j * k + i]);
}

int erasure_decode(const struct erasure_stripe *stripe, uint32_t known,
                   uint32_t wanted)
{
    uint8_t matrix[ERASURE_DATA_MAX * ERASURE_DATA_MAX];
    uint8_t inverse[ERASURE_DATA_MAX * ERASURE_DATA_MAX];
    uint8_t rows[ERASURE_PARITY * ERASURE_DATA_MAX];
    uint8_t tables[sizeof(rows) * TABLE_BYTES];
    uint8_t *sources[ERASURE_DATA_MAX], *outputs[ERASURE_PARITY];
    size_t k = stripe->data_count, found = 0, count = 0;

    assert(k >= 1 && k <= ERASURE_DATA_MAX && stripe->length <= INT_MAX);
    assert(!(known & wanted) && __builtin_popcount(wanted) <= ERASURE_PARITY);
    for (size_t i = 0; i < k + ERASURE_PARITY && found < k; i++) {
        if (known >> i & 1) {
            generator_row(k, i, matrix + found * k);
            sources[found++] = stripe->slices[i];
        }
    }
    if (found < k || gf_invert_matrix(matrix, inverse, (int)k) != 0)
        return -EIO;
    for (size_t i = 0; i < k + ERASURE_PARITY; i++) {
        if (wanted >> i & 1) {
            decoder_row(k, i, inverse, rows + count * k);
            outputs[count++] = stripe->slices[i];
        }
    }
    if (count == 0 || stripe->length == 0)
        return 0;
    ec_init_tables((int)k, (int)count, rows, tables);
    ec_encode_data((int)stripe->length, (int)k, (int)count, tables, sources,
                   outputs);
    return 0;
}

void erasure_encode(const struct erasure_stripe *stripe)
{
    uint32_t first_parity = UINT32_C(1) << stripe->data_count;

    /* All data slices are known, so this cannot fail. */
    (void)erasure_decode(stripe, first_parity - 1, 3 * first_parity);
}
