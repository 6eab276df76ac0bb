/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Small scattered pieces travel packed: one behind the other, through a buffer
 * of ours, as one transfer.
 *
 * A transfer of 4 KiB costs nearly as much as one of 64 KiB, on either side and
 * with every way of moving bytes; a copy of 4 KiB costs a tenth of it. So the
 * server is told that the pieces lie packed in memory, and makes few moves of
 * them; we copy them to or from where the program has them.
 *
 * Where registering pins memory (net_caps), the same buffers are the one
 * fallback: an operation is *staged* if it is too small or too scattered to be
 * worth pinning, or if its memory cannot be registered. All its parts go through
 * buffers then, and wait for them if need be.
 *
 * A buffer is registered anew for each message, and only as far as that fills it.
 * So a server that answers late finds its key gone, and no peer reaches the bytes
 * of an earlier transfer.
 *
 * Units    bytes.
 * Threads  the session's owner.
 * Failure  no buffer to be had: the pieces move one by one, unless they are
 *          staged.
 */
#ifndef CAPSTAN_CLIENT_IO_PACK_H
#define CAPSTAN_CLIENT_IO_PACK_H

#include "base/run.h"
#include "net/net.h"

#define IO_BOUNCE_BYTES (512u << 10)
#define IO_BOUNCES_MAX 32u /* of a session; made when first needed */
#define IO_PACK_LENGTH_MAX (16u << 10) /* longer: worth a transfer */
#define IO_PACK_PIECES_MIN 4u
#define IO_PIN_MIN (256u << 10) /* a span of at most so much is copied */

struct capstan_session;
struct io_memory;

struct io_bounce {
    struct io_bounce *next; /* free */
    char *memory;           /* IO_BOUNCE_BYTES */
    struct net_mr *mr;      /* for peers, during one message; or NULL */
    struct net_mr
        *reserve; /* for no peer: holds room within the limit of pinning */
};

/** True if the pieces of these runs are scattered, and small on average. */
bool io_pack_pays(const struct run *runs, size_t nruns);

/** As io_memory_pin(). One buffer is pinned first, so that the limit always
 *  leaves room for the fallback. @return false: stage the operation. */
bool io_pack_pin(struct capstan_session *session, struct io_memory *memory,
                 uint64_t bytes, unsigned access);

/** A buffer, or NULL: too many are in use, or no memory. */
struct io_bounce *io_bounce_take(struct capstan_session *session);

/** Open the start of a buffer to peers, unless it is open.
 *  @return as net_mr_reg(). */
int io_bounce_open(struct capstan_session *session, struct io_bounce *bounce,
                   size_t len, unsigned access, struct net_remote *remote_out);

/** Close a buffer to peers, and give it back. NULL is allowed. */
void io_bounce_put(struct capstan_session *session, struct io_bounce *bounce);

/** Free those that are not in use: the session ends. */
void io_bounces_free(struct capstan_session *session);

#endif
