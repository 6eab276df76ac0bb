/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Looks up slice targets, which hold the slices of erasure-coded files, and
 * chooses the targets for a file's slices.
 *
 * A slice target is an ordinary target with one copy, and each disk has one. It
 * is no member, so it holds neither names nor columns, and comes and goes while
 * programs run. Its id is never used again.
 *
 *     new -> active <-> draining or lost -> retired (no longer in the map)
 *
 * The map keeps them in its field `erasure_coding`.
 *
 * Units    bytes.
 * Threads  pure; any.
 * Failure  outputs are undefined.
 */
#ifndef CAPSTAN_MAP_SLICES_H
#define CAPSTAN_MAP_SLICES_H

#include "base/ec.h"
#include "map/cluster.h"

#define SLICES_PARITY 2
#define SLICES_DATA_MIN 2
#define SLICES_DATA_USUAL 8
#define SLICES_DATA_MAX 16
#define SLICES_HOSTS_ENOUGH 6 /* fewer hosts take two slices each */
#define SLICES_FIRST_ID 40001

/** Return the slice target with this id, or NULL. */
const struct cluster_target *slices_target(const struct cluster *cluster,
                                           uint16_t id);

/** True if this slice target was removed from the map for good. An id that is
 *  neither in the map nor retired belongs to a newer map. */
bool slices_is_retired(const struct cluster *cluster, uint16_t id);

/** True if slices must leave this target: it is draining, lost or retired. */
bool slices_must_leave(const struct cluster *cluster, uint16_t id);

/** Return the bit mask of a layout's slices that must leave their targets. */
uint32_t slices_leaving(const struct cluster *cluster,
                        const struct ec_layout *layout);

/** Return the bit mask of a layout's slices on lost or retired targets. */
uint32_t slices_lost(const struct cluster *cluster,
                     const struct ec_layout *layout);

/** Return "new", "active", "draining" or "lost". */
const char *slices_state_name(enum slice_state state);

/* What a choice of slice targets goes by. */
struct slices_choice {
    const struct cluster *cluster;
    const uint64_t *free_bytes; /* by index in cluster->slice_targets; 0 for one
                                   to avoid. NULL: all have the same */
    uint64_t slice_bytes;
    uint64_t seed; /* the same inputs give the same choice */
};

/**
 * Choose different active targets for all slices of a file: as few on a host as
 * possible, and at random in proportion to their free room.
 *
 * @return 0, or -ENOSPC if a host would get more than coding.per_host slices.
 */
int slices_place(const struct slices_choice *choice, unsigned count,
                 uint16_t *ids_out);

/**
 * Choose a target for slice `index` of a file, likewise. It holds no other
 * slice of the file, and may be ids[index] if that is still active. A host may
 * get more than its share, since that is safer than a missing slice.
 *
 * @return 0 or -ENOSPC.
 */
int slices_place_one(const struct slices_choice *choice, const uint16_t *ids,
                     unsigned count, unsigned index, uint16_t *id_out);

/**
 * Choose the number of data slices, and of slices a host, for new files.
 *
 * @param hosts        that have a slice target.
 * @param pairs        those of them that have two or more.
 * @param data_slices  as the administrator wants it; 0: the best.
 * @return data_slices is 0 if the cluster is too small; last_id is 0.
 */
struct cluster_coding slices_choose_width(unsigned hosts, unsigned pairs,
                                          unsigned data_slices);

#endif
