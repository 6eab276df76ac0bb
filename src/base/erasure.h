/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Reed-Solomon codes with two slices of parity, computed by ISA-L.
 *
 * Slices 0 .. k - 1 hold data, and slices k and k + 1 parity. Byte x of a
 * parity slice depends only on byte x of the data slices, so any range can be
 * coded alone. Parity slice p is the sum over j of slice j times 1 / (p ^ j),
 * in GF(2^8) with the polynomial 0x11d: a Cauchy matrix. Stored data depend on
 * that.
 *
 * Units    bytes; a set of slices has bit i for slice i.
 * Threads  pure; any. Nothing is allocated.
 * Failure  a call that fails writes nothing.
 */
#ifndef CAPSTAN_BASE_ERASURE_H
#define CAPSTAN_BASE_ERASURE_H

#include <stddef.h>
#include <stdint.h>

#define ERASURE_PARITY 2
#define ERASURE_DATA_MAX 16
#define ERASURE_SLICES_MAX (ERASURE_DATA_MAX + ERASURE_PARITY)

/** The same range of each slice of a file. */
struct erasure_stripe {
    unsigned data_count;                 /* k: 1 .. ERASURE_DATA_MAX */
    size_t length;                       /* of each range; at most INT_MAX */
    uint8_t *slices[ERASURE_SLICES_MAX]; /* any alignment; NULL if unused */
};

/** Compute both parity slices from the data slices. */
void erasure_encode(const struct erasure_stripe *stripe);

/**
 * Compute the slices in `wanted`, data or parity, from the k lowest in `known`.
 *
 * @param wanted  at most ERASURE_PARITY slices, none of them in `known`.
 * @return 0, or -EIO if `known` has fewer than k slices.
 */
int erasure_decode(const struct erasure_stripe *stripe, uint32_t known,
                   uint32_t wanted);

#endif
