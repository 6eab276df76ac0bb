/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Finds the pattern in a file's small reads, and fetches blocks (blocks.h) for it.
 *
 * Reads without a pattern fetch nothing. With any pattern, a session moves at most
 * an eighth more than its small reads ask for, and 12 MiB; a read that a block answers
 * counts as at least 2 KiB. A file becomes resident only after its reads have cost as
 * much as moving it.
 *
 * Units    bytes.
 * Threads  the session's owner.
 * Failure  none is reported: without memory, nothing is read ahead.
 */
#ifndef CAPSTAN_CLIENT_READAHEAD_H
#define CAPSTAN_CLIENT_READAHEAD_H

#include "client/io/open_file.h"
#include "client/io/split.h"

/**
 * Note a read that begins, and fetch a block for it if the pattern calls for one.
 * @return true if blocks may have its bytes.
 */
bool readahead_note(struct capstan_file *file, const struct run *runs,
                    size_t nruns);

/** Fetch the block that follows that of the last read, which has begun. */
void readahead_go_on(struct capstan_file *file);

/** Drop the blocks and patterns of a file that this session changes. */
void readahead_drop(struct capstan_session *session, uint64_t ino);

#endif
