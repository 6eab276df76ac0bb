/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Reads of absent files. They may wait for minutes, so the crew hands them to
 * one further thread, which has all of them under way at once.
 *
 * Units    bytes.
 * Threads  absent_read() any of the crew's; the rest the main thread.
 * Failure  an errno for the program, and the cause in the log.
 */
#ifndef CAPSTAN_POSIX_FUSE_ABSENT_H
#define CAPSTAN_POSIX_FUSE_ABSENT_H

#include "posix/fuse_fs.h"

/** Starts nothing yet. @param options  borrowed. @return NULL without memory. */
struct absent_reads *absent_create(const struct capstan_options *options);

/** After the crew has ended. NULL is allowed. */
void absent_destroy(struct absent_reads **absent_p);

/** Answer a read when its file has been fetched. Takes the request.
 *  @param file  of the caller's session; borrowed for this call. */
void absent_read(fuse_req_t req, const struct capstan_file *file, uint64_t offset,
                 size_t size);

#endif
