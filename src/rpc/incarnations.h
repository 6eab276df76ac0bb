/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Remembers the first incarnation (time of the last restore: map/cluster.h)
 * that this process has seen of each map and target. A client sends them when
 * it joins, and a server that was restored since refuses it. They are kept for
 * the whole process, since all its sessions share its open files.
 *
 * Units    seconds since 1970, plus 1; 0: not known.
 * Threads  any.
 * Failure  the table has room for some thousands, and forgets further ones.
 */
#ifndef CAPSTAN_RPC_INCARNATIONS_H
#define CAPSTAN_RPC_INCARNATIONS_H

#include <stdint.h>

/**
 * Return the first incarnation seen for a target, or with target 0 for the map.
 *
 * @param told  recorded if none is known yet; 0 only looks it up.
 */
uint64_t incarnation_first(uint64_t cluster, uint16_t target, uint64_t told);

#endif
