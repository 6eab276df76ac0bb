/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Moves slices off slice targets: all of them, or until disks are filled evenly.
 * The servers' workers do the moving; the map and the homes hold all state, so a
 * killed command can be repeated.
 *
 * Units    bytes.
 * Threads  one.
 * Failure  -1, said on stderr.
 */
#ifndef CAPSTAN_ADMIN_EC_DRAIN_H
#define CAPSTAN_ADMIN_EC_DRAIN_H

#include "admin/ec/targets.h"

/** Fail if the servers that stay lack disks for the widest coded file. */
int ec_check_leaving(struct shared_map *map);

/**
 * Empty and retire the slice targets of these servers, and narrow the width of
 * new files if the others are too few for it.
 * @param leaves  names, and a NULL.
 */
int ec_drain(struct shared_map *map, const char *const *leaves);

/** Retire each lost slice target that no file names any more. */
int ec_retire_lost(struct shared_map *map);

/** Move slices from fuller disks to emptier ones.
 *  @param bytes_out  that have moved, or would. */
int ec_balance(struct shared_map *map, bool is_dry, uint64_t *bytes_out);

#endif
