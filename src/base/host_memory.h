/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The memory that this process may use: the host's, within the limits of its cgroups.
 *
 * Units    bytes.
 * Threads  any.
 * Failure  a limit that cannot be read does not count.
 */
#ifndef CAPSTAN_BASE_HOST_MEMORY_H
#define CAPSTAN_BASE_HOST_MEMORY_H

#include <stdint.h>

uint64_t host_memory_total(void);

/** Return how much is left. A cgroup's page cache counts as used. */
uint64_t host_memory_left(void);

#endif
