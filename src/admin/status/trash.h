/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The trash of a cluster, summed up from its targets' counters.
 *
 * Units    bytes, seconds; times count from 1970.
 * Threads  one.
 * Failure  a target that did not answer counts nothing.
 */
#ifndef CAPSTAN_ADMIN_STATUS_TRASH_H
#define CAPSTAN_ADMIN_STATUS_TRASH_H

#include <capstan/cluster.h>

#include "console/json.h"

struct trash_summary {
    uint64_t seconds; /* that it keeps names; 0: it is off */
    uint64_t files;
    uint64_t bytes;   /* of one copy */
    uint64_t since;   /* it has all that was removed since; 0: it is empty */
    bool is_cut;      /* by lack of room, rather than by age */
    unsigned nunlike; /* targets whose setting is not the first one's */
};

struct trash_summary trash_summarize(const struct capstan_answer *answers,
                                     size_t count);

/** Ask all targets for their counters, and summarize them. */
struct trash_summary trash_ask(struct capstan_session *session);

/** Print one line, or add the member "trash" to an open object. */
void trash_print(const struct trash_summary *trash);
void trash_add_json(struct json *json, const struct trash_summary *trash);

#endif
