/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Reports the fetches of absent files in `capstan status`.
 *
 * Threads  one.
 * Failure  none.
 */
#ifndef CAPSTAN_ADMIN_STATUS_FETCHES_H
#define CAPSTAN_ADMIN_STATUS_FETCHES_H

#include <capstan/tier.h>

#include "console/json.h"
#include "admin/status/health.h"

/** Add at most three warnings about fetches. They are not faults, since one
 *  user's mover is no fault of the cluster. */
void fetches_check(const struct capstan_tier_summary *fetches,
                   struct troubles *troubles);

/** Print a summary of the fetches, if any file was ever queued. */
void fetches_print(const struct capstan_tier_summary *fetches);

void fetches_add(struct json *json, const struct capstan_tier_summary *fetches);

#endif
