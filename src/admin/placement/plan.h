/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Plans the placement of copies and the choice of primaries, on a model of the
 * cluster. The servers' reports fill the model (survey.h), and the calls below
 * change it.
 *
 * A disk is a file system of a server. Its level is the size of its copies
 * divided by that size plus its free space. A copy goes to the disk with the
 * lowest level that has room for it, on a host without another copy of its
 * target. Files are striped over neighbouring ids, so where there is a choice
 * these are kept apart.
 *
 * Units    bytes. Servers and targets are counted as in the map.
 * Threads  one; no I/O.
 * Failure  none but plan_init().
 */
#ifndef CAPSTAN_ADMIN_PLACEMENT_PLAN_H
#define CAPSTAN_ADMIN_PLACEMENT_PLAN_H

#include "map/cluster.h"
#include "map/report.h"

struct plan_server {
    bool has_answered;
    bool is_tidy;     /* as in its report */
    bool is_leaving;  /* it takes nothing; set by the caller */
    uint64_t disks;   /* a bit for each of its first 64 that it can write to */
    uint64_t machine; /* as in its report; 0: not known */
    unsigned primaries;
    bool is_visited;
};

struct plan_disk {
    const struct cluster_server *server;
    const char *directory; /* for new copies; NULL: it takes none */
    uint64_t device, total, free;
    uint64_t bytes; /* of its copies */
    unsigned copies;
    uint16_t slice_target; /* the newest there; 0: none */
    uint64_t room;         /* what is free when the planned copies have come */
    double capacity;
};

struct plan_copy {
    const struct cluster_server *server; /* now; NULL: there is no such copy */
    struct plan_disk *home;              /* now; NULL: not known */
    struct plan_disk *disk;              /* as planned */
    uint64_t bytes;
    bool may_serve; /* it is in sync; set by the caller */
};

struct plan_target {
    struct plan_copy copies[COPIES_MAX]; /* by number */
    uint64_t bytes;
    unsigned primary; /* COPY_NONE: not known; set by the caller */
};

struct placement_plan {
    const struct cluster *cluster; /* borrowed */
    struct plan_server *servers;
    unsigned *hosts; /* by server; equal on one machine. At first by spelling */
    struct plan_target *targets;
    struct plan_disk *disks;
    unsigned ndisks;
};

/** Make an empty model. @return 0 or -ENOMEM; call plan_fini() either way. */
int plan_init(struct placement_plan *plan, const struct cluster *cluster);
void plan_fini(struct placement_plan *plan);

/** Add a disk or copy from a server's report. Its copies must come first. */
void plan_take(struct placement_plan *plan, unsigned server,
               const struct report_place *place);

/** Record on which machine a server runs, as it has reported. */
void plan_take_host(struct placement_plan *plan, unsigned server,
                    uint64_t machine);

/** Complete the model once all reports are in. A copy that is being replaced
 *  counts as gone. */
void plan_settle(struct placement_plan *plan);

/** Count the cluster's trash as room, since it yields when a disk fills. It is
 *  taken to be the same share of every copy. Call it after plan_settle(). */
void plan_take_trash(struct placement_plan *plan, uint64_t bytes);

/** The size of a target: that of its largest reported copy. */
uint64_t plan_bytes(const struct placement_plan *plan, uint16_t target);

/**
 * Choose a disk of another server for a copy, and count it there.
 *
 * @param from  the copy that it replaces, or COPY_NONE.
 * @return NULL: none that answers has room.
 */
const struct plan_disk *plan_place(struct placement_plan *plan, uint16_t target,
                                   unsigned from);

/** Plan moves until leaving servers are empty and the levels even.
 *  @return 0, or a target for which there is no place. */
uint16_t plan_balance(struct placement_plan *plan);

/** Choose primaries, so that all servers have about the same number. */
void plan_primaries(struct placement_plan *plan);

#endif
