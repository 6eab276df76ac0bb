/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A target's counts of damaged blocks and checksum headers, for damage.h.
 */
#ifndef CAPSTAN_SERVER_CHECK_DAMAGE_STATE_H
#define CAPSTAN_SERVER_CHECK_DAMAGE_STATE_H

#include "server/names/exec.h"

enum damage_kind { DAMAGE_BLOCKS, DAMAGE_SUMS, DAMAGE_KINDS };

/* The counts of known damage. Zeroed, it has none. */
struct damage {
    struct names_op op; /* first */
    uint64_t known[DAMAGE_KINDS];
    uint64_t counted[DAMAGE_KINDS]; /* by the store, at the last look */
    uint64_t sums_in_scrub;         /* found since the last one began */
    uint64_t stored[DAMAGE_KINDS];  /* in the record, or on their way there */
    bool is_storing;
};

#endif
