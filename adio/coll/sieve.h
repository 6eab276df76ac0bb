/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Data sieving by a node: it asks for the span of a dense list of tiny pieces, and
 * copies them out. Such a list is longer than its holes, so fewer bytes cross the
 * links. Spans that overlap are shared as usual, and leave storage once.
 *
 * Units    bytes.
 * Threads  as coll.h.
 * Failure  none: without memory, the list stays as it is.
 */
#ifndef CAPSTAN_ADIO_COLL_SIEVE_H
#define CAPSTAN_ADIO_COLL_SIEVE_H

struct coll_op;

/** Replace op->mine, which is not tangled, by its span if that pays. */
void coll_sieve_start(struct coll_op *op);

/** Deliver the pieces of a span that was read, and count them in op->bytes. */
void coll_sieve_finish(struct coll_op *op);

#endif
