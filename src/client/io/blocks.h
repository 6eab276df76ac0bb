/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A session's cache of blocks: bytes that were read ahead, under leases.
 *
 * A block answers a read only if the leases of the read's columns lasted when the
 * read began, and this session has not changed the file since the block was asked
 * for. So the answer is one that the servers could have given. Sealed files need
 * no leases. readahead.h decides which blocks to fetch.
 *
 * Units    bytes, nanoseconds.
 * Threads  the session's owner.
 * Failure  none is reported: a read that finds nothing here asks the servers.
 */
#ifndef CAPSTAN_CLIENT_BLOCKS_H
#define CAPSTAN_CLIENT_BLOCKS_H

#include "client/io/io.h"

#define BLOCK_BYTES (1u << 20)  /* at most */
#define BLOCKS_RESIDENT_MAX 32u /* of a session */
#define BLOCK_HIT_BYTES 2048u   /* a shorter read counts as using so many */

/* Why a block is fetched. The unused bytes of each kind are counted apart. */
enum block_kind {
    BLOCK_AHEAD,
    BLOCK_AROUND,
    BLOCK_RESIDENT, /* stays until its file is changed or closed */
};

/**
 * Start to fetch a block, unless this session is writing the file.
 * @param run  at most BLOCK_BYTES; its memory is ignored.
 * @return false if nothing was started.
 */
bool blocks_fetch(struct capstan_file *file, const struct run *run,
                  enum block_kind kind);

/** The same for as many planes of a crop as one block holds, as BLOCK_AHEAD. */
bool blocks_fetch_crop(struct capstan_file *file, const struct crop *crop);

/** Keep the bytes of a small sealed file, which came with its open. */
void blocks_put(struct capstan_file *file, const void *bytes, size_t length);

/**
 * Find the block that answers the first bytes of a read, even if it is under way or has failed.
 * @return the offset behind it, or of the record after its last; 0 if there is no
 *         such block; UINT64_MAX if it has failed, or the file ends in it.
 */
uint64_t blocks_next(struct capstan_file *file, uint64_t offset,
                     uint64_t length);

/** Drop the blocks that end with a read, which will not be repeated. */
void blocks_drop_behind(struct capstan_file *file, uint64_t end);

enum blocks_answer { BLOCKS_WAIT, BLOCKS_TAKEN, BLOCKS_MISSED };

/**
 * Copy the bytes of a read of one extent from blocks.
 * @return BLOCKS_WAIT: try again, at request->wait_ns at the latest. After
 *         BLOCKS_MISSED, request->lease is set if the read can renew a lease.
 */
enum blocks_answer blocks_read(struct capstan_request *request);

/**
 * Take a column's answer to a read that asked for a lease: renew the blocks that
 * have this version, and drop those that have another.
 * @param version  0 if the server has told none.
 */
void blocks_renew(const struct capstan_request *request, unsigned column,
                  uint64_t version);

/** Drop the blocks of a file that this session changes. */
void blocks_drop(struct capstan_session *session, uint64_t ino);

/** Free the blocks of a file that is closed. Waits up to a second for those that
 *  are under way, since giving them up may cost the connection. */
void blocks_close(struct capstan_file *file);

/** Free all blocks, before the session abandons its requests. */
void blocks_abandon(struct capstan_session *session);

#endif
