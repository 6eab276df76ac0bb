/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Lists a shard's objects, merged from all copies, for SCRUB and CHECK. A scrub
 * also gets the objects that only the ledger knows.
 *
 * Threads  the target's reactor.
 * Failure  a copy that is away or does not answer is passed over.
 */
#ifndef CAPSTAN_SERVER_CHECK_CENSUS_H
#define CAPSTAN_SERVER_CHECK_CENSUS_H

#include "meta/names_ledger.h"
#include "rpc/rpc.h"
#include "server/names/exec.h"

#define CENSUS_INOS_MAX 256u

struct srv_target;

/* One listing. The caller keeps it until done() runs, or the target closes. */
struct census {
    struct srv_target *target;
    void (*done)(struct census *census);
    bool wants_recorded;
    int rc; /* for done(): the ledger could not be read */
    uint64_t inos[CENSUS_INOS_MAX]; /* ascending; fewer only at the end */
    unsigned count;
    unsigned nth; /* below: its own */
    struct names_op op;
    struct names_ledger_page recorded;
    struct rpc_call call;
    struct proto_req_copy_list req;
};

/**
 * List the shard's next CENSUS_INOS_MAX objects with numbers above `after`.
 * @return 0: the list is complete; 1: done() is called later; or as obj_list().
 */
int census_start(struct census *census, unsigned shard, uint64_t after);

#endif
