/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A target's file locks and lease times for mounts, used by mounts.h.
 */
#ifndef CAPSTAN_SERVER_MOUNTS_MOUNTS_STATE_H
#define CAPSTAN_SERVER_MOUNTS_MOUNTS_STATE_H

#include "server/mounts/file_locks.h"
#include "server/names/exec.h"

struct srv_target;

enum lease_mark { MARK_CLEAR, MARK_SETTING, MARK_SET, MARK_CLEARING };

struct mounts {
    struct names_op op; /* first: changes the mark */
    struct srv_target *target;
    struct file_locks locks;
    enum lease_mark mark;
    uint64_t reclaim_ns; /* until then earlier holders may come */
    uint64_t leased_ns;  /* when the last lease that was given ends */
    uint64_t present_ns; /* until then a mount may have any file open */
};

#endif
