/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Reads whose connection breaks again and again.
 *
 * A server answers a part only after its last transfer, so a part that is
 * resent begins at its first byte. On a link that breaks sooner, that part
 * would never end. After REREAD_LOSSES lost tries the part is therefore given
 * up, and its runs are read anew in parts of half the size. The rest of the
 * read keeps that size. The smallest parts travel in messages, and are resent
 * until their deadline.
 *
 * Units    bytes.
 * Threads  the session's owner.
 * Failure  an error of reread_add() fails the read.
 */
#ifndef CAPSTAN_CLIENT_IO_REREAD_H
#define CAPSTAN_CLIENT_IO_REREAD_H

#include "client/io/io.h"

/* A server's restart loses one try, which says nothing about the link. */
constexpr uint8_t REREAD_LOSSES = 2;

/** True if a part's runs can be read in smaller parts. */
static inline bool reread_is_possible(const struct io_part *part)
{
    return part->bytes > PROTO_INLINE_MAX &&
           part->bytes_limit > STRIPE_SIZE_MIN;
}

/**
 * Keep the runs of a part that was given up, and shrink further parts.
 *
 * @return 0, -ENOMEM, or -ECONNRESET for a read ahead. Its lease rests on one
 *         answer of each column, and the program's own read takes its place.
 */
[[nodiscard]] int reread_add(const struct io_part *part);

/** Set the request's portion, and its column, from the kept runs.
 *  @return false if none are left. */
[[nodiscard]] bool reread_next(struct capstan_request *request);

/** Free all kept runs. */
void reread_clear(struct capstan_request *request);

#endif
