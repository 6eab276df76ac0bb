/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Finds the ranges of a file that fallocate(2) has reserved.
 *
 * Units    bytes.
 * Threads  any.
 * Failure  a file system that does not tell, as tmpfs, has reserved nothing.
 */
#ifndef CAPSTAN_STORE_FILES_RESERVED_H
#define CAPSTAN_STORE_FILES_RESERVED_H

#include "store/obj.h"

#include <sys/stat.h>

/**
 * Return the first reserved range from `offset` on, also beyond the file's end.
 * It includes written blocks that follow it without a hole.
 */
struct obj_range reserved_find(int fd, uint64_t offset);

/** Return the end of the bytes from `offset` on that are written or reserved;
 *  `offset` if there are none. */
uint64_t reserved_find_hole(int fd, const struct stat *st, uint64_t offset);

#endif
