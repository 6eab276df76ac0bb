/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The incarnations (map/cluster.h) that this process has met first. A client
 * tells them when it joins, and a server that was restored since refuses it.
 * They are the process's, since all its sessions share its open files.
 *
 * Units    seconds since 1970, plus 1; 0: not known.
 * Threads  any.
 * Failure  the table has room for some thousands, and forgets further ones.
 */
#ifndef CAPSTAN_RPC_INCARNATIONS_H
#define CAPSTAN_RPC_INCARNATIONS_H

#include <stdint.h>

/**
 * The first incarnation that was told of a target, or with target 0 of the map.
 *
 * @param told  remembered if there is none yet; 0 only asks.
 */
uint64_t incarnation_first(uint64_t cluster, uint16_t target, uint64_t told);

#endif
