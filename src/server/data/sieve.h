/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Data sieving at the target: small pieces with small holes between them share
 * one extent, so that the store reads, sums and writes each block once.
 *
 * A sieving slot holds the pieces packed, as they travel, and behind them an
 * image of each extent. A read copies from the images. A write has the store
 * fill them first, and the store keeps other writers off those blocks until the
 * patched images are written. So bytes in the holes are never lost.
 *
 * Units    bytes.
 * Threads  the target's reactor.
 * Failure  none of its own.
 */
#ifndef CAPSTAN_SERVER_SIEVE_H
#define CAPSTAN_SERVER_SIEVE_H

#include "server/data/data.h"

/** Set slot->is_sieving by the job's next pieces. The slot has no extent yet. */
void sieve_start(struct slot *slot);

/** Give a piece at slot->fill its place in an image. @return false: it needs
 *  another slot. */
bool sieve_take(struct slot *slot, const struct piece *piece);

/** Place up to `most` more pieces like the last one, `stride` apart in its image,
 *  from slot->fill on. @return how many. */
uint32_t sieve_repeat(struct slot *slot, uint64_t stride, uint64_t most);

/** Find where the slot's n-th piece lies in the object.
 *  @param extent_inout  that of an earlier piece, or 0. */
void sieve_piece(const struct slot *slot, uint32_t n, unsigned *extent_inout,
                 struct piece *piece_out);

/** Copy an extent's pieces into its image (WRITE), or out of it. */
void sieve_copy(struct obj_io *io);

#endif
