/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Places the copies of targets for `up`: each on another host than the target
 * or, on one machine, on another server. The copies of one server's targets go
 * to different servers, so that its load spreads when it is lost.
 *
 * Copy directory N of server S is ROOT/sS/cN. A copy is filled by the target,
 * so its directory may be made anew whenever it is missing.
 *
 * Threads  one.
 * Failure  said on stderr.
 */
#ifndef CAPSTAN_ADMIN_DEPLOY_COPIES_H
#define CAPSTAN_ADMIN_DEPLOY_COPIES_H

#include "admin/deploy/deploy.h"

/** The number of secondary copies on each server. */
unsigned deploy_copies_each(const struct deploy_shape *shape);

/** Check that there are enough hosts or servers for shape->copies.
 *  @return 0 or -1. */
int deploy_copies_check(const struct deploy_shape *shape);

/** The id of the target in copy directory `n` of a server; both are from 1. */
unsigned deploy_copy_target(const struct deploy_shape *shape, unsigned server,
                            unsigned n);

/** The id of the target in directory tN of a server, in the first map. */
unsigned deploy_target_id(const struct deploy_shape *shape, unsigned server,
                          unsigned n);

/** Make the copy directories of these servers; for a server that was added
 *  later, the parent directory of its future copies.
 *  @return 0 or -1. */
int deploy_copies_make(const char *root, const struct deploy_shape *shape,
                       unsigned first, unsigned servers);

/**
 * Recreate the missing directories of these servers' own targets, but only for
 * targets that have been served with copies: any other directory held the only
 * data.
 *
 * @return 0 or -1.
 */
int deploy_targets_replace(const char *root, const struct deploy_shape *shape,
                           unsigned first, unsigned servers);

#endif
