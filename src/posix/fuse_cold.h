/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Reads of absent files. They may wait for minutes, so the crew hands them to
 * one further thread, which has all of them under way at once.
 *
 * Units    bytes.
 * Threads  cold_read() any of the crew's; the rest the main thread.
 * Failure  an errno for the program, and the cause in the log.
 */
#ifndef CAPSTAN_POSIX_FUSE_COLD_H
#define CAPSTAN_POSIX_FUSE_COLD_H

#include "posix/fuse_fs.h"

/** Starts nothing yet. @param options  borrowed. @return NULL without memory. */
struct cold *cold_create(const struct capstan_options *options);

/** After the crew has ended. NULL is allowed. */
void cold_destroy(struct cold **cold_p);

/** Answer a read when its file has been fetched. Takes the request.
 *  @param file  of the caller's session; borrowed for this call. */
void cold_read(fuse_req_t req, const struct capstan_file *file, uint64_t offset,
               size_t size);

#endif
