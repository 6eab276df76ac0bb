/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Where `up` puts the copies of targets: each on another host than the target,
 * or, on one machine, on another server; and those of one server's targets on
 * different ones, so that its load spreads when it is lost.
 *
 * Copy directory N of server S is ROOT/sS/cN. A copy is filled by the target,
 * so its directory may be made anew whenever it is missing.
 *
 * Threads  one.
 * Failure  said on stderr.
 */
#ifndef CAPSTAN_TOOLS_DEPLOY_COPIES_H
#define CAPSTAN_TOOLS_DEPLOY_COPIES_H

#include "tools/deploy/deploy.h"

/** How many copies of others' targets each server has. */
unsigned deploy_copies_each(const struct deploy_shape *shape);

/** Are there enough hosts or servers for this many? @return 0 or -1. */
int deploy_copies_check(const struct deploy_shape *shape);

/** The target of which server `server` has copy directory `n`, both from 1. */
unsigned deploy_copy_target(const struct deploy_shape *shape, unsigned server,
                            unsigned n);

/** The id of the target that a server has in directory `n` on the first day. */
unsigned deploy_target_id(const struct deploy_shape *shape, unsigned server,
                          unsigned n);

/** Make the copies' directories of these servers; of those that came later, the
 *  one in which they get copies. @return 0 or -1. */
int deploy_copies_make(const char *root, const struct deploy_shape *shape,
                       unsigned first, unsigned servers);

/**
 * Make the directories of these servers' own targets that are missing. Only of
 * targets that have been served with copies: the others' held the only data.
 *
 * @return 0 or -1.
 */
int deploy_targets_replace(const char *root, const struct deploy_shape *shape,
                           unsigned first, unsigned servers);

#endif
