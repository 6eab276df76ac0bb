/* SPDX-License-Identifier: BSD-3-Clause */
/* The steps of migrate_names(). */
#ifndef CAPSTAN_MIGRATE_PRIVATE_H
#define CAPSTAN_MIGRATE_PRIVATE_H

#include "meta/names_private.h"

/** Rewrite the records of format 1, in transactions of its own; the format record
 *  is the caller's. @return 0, -EIO, -ENOMEM. */
int names_convert(struct names *names);

/** Check that a store without a list of targets fits this one, in the open
 *  transaction. @return 0, -ERR_CLUSTER (logged) or -EIO. */
int migrate_check_members(struct names *names, const struct members *members,
                          bool keeps_root);

#endif
