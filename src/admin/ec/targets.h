/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Helpers of the erasure-coding commands: query slice targets (map/slices.h),
 * list coded files, change a target's state, and choose the code's width.
 *
 * Units    bytes.
 * Threads  one.
 * Failure  said at each call.
 */
#ifndef CAPSTAN_ADMIN_EC_TARGETS_H
#define CAPSTAN_ADMIN_EC_TARGETS_H

#include <capstan/cluster.h>
#include <capstan/ec.h>

#include "map/slices.h"
#include "admin/placement/map.h"

/* A map, and what its slice targets have answered. */
struct ec_targets {
    struct cluster *map;
    struct capstan_answer *answers; /* by index in map->slice_targets */
};

/** Ask the servers for a newer map. @return as capstan_session_ask_map(). */
int ec_ask_map(struct capstan_session *session);

/** Parse the session's map, after asking the servers for a newer one.
 *  @return NULL: no memory. The caller owns it. */
struct cluster *ec_current_map(struct capstan_session *session);

/**
 * Ask the slice targets of the session's map for their counters.
 * @return 0 or -ENOMEM. End it with ec_targets_fini() either way.
 */
int ec_targets_ask(struct capstan_session *session,
                   struct ec_targets *targets_out);
void ec_targets_fini(struct ec_targets *targets);

/** Return the id of the index-th target to scrub: the members, then the active
 *  or draining slice targets. @return 0 behind the last. */
uint16_t ec_scrubbed_target(const struct cluster *map, size_t index);

/** True if a slice target has answered, and its disk works. */
bool ec_target_works(const struct ec_targets *targets, uint16_t id);

/** Count a file's slices that are lost, or whose target does not work. */
unsigned ec_count_missing(const struct ec_targets *targets,
                          const struct capstan_ec_file *file);

/** Return the index of a slice that a rebuild has put on a host with too many
 *  others, or -1. */
int ec_find_crowded(const struct cluster *map,
                    const struct capstan_ec_file *file);

/**
 * Call capstan_ec_list() for every home, and add up the totals.
 * @return as that call; the session has the text.
 */
int ec_list_all(struct capstan_session *session, enum capstan_ec_filter filter,
                struct capstan_ec_totals *totals_out, capstan_ec_each_fn *each,
                void *ctx);

/** Have all homes look for missing slices, and queue their rebuilds.
 *  @return as capstan_ec_audit(). */
int ec_audit_all(struct capstan_session *session, uint64_t *found_out);

/** Set the state of a slice target, unless that is no longer `from`.
 *  @return 0 or -1 (printed). */
int ec_change_state(struct shared_map *map, uint16_t id, enum slice_state from,
                    enum slice_state to);

/** Choose the width for the active slice targets of servers that stay.
 *  @param data_slices  as for slices_choose_width(). */
struct cluster_coding ec_choose_width(const struct cluster *map,
                                      unsigned data_slices);

/** Describe a width: "8+2 slices, which survive the loss of any two hosts".
 *  @param text  EC_WIDTH_TEXT_MAX bytes. */
#define EC_WIDTH_TEXT_MAX 96
const char *ec_width_text(const struct cluster_coding *coding, char *text);

#endif
