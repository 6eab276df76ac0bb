/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What an administrator does to a simulated cluster with copies: backups and
 * restores, and the commands that `capstan status` advises. Client 0 gives
 * them.
 *
 * Threads  one.
 * Failure  abort() without memory.
 */
#ifndef CAPSTAN_TESTS_SIM_OPERATOR_H
#define CAPSTAN_TESTS_SIM_OPERATOR_H

#include "sim/sim_cluster.h"

/* The directory of one copy. A zeroed one holds nothing. */
struct snapshot {
    struct obj_mem_disk *disk;
    struct kv_mem_disk *names;
    struct record_file *record;
};

/** Copy a server's directory as it is, in place of what the snapshot held. */
void snapshot_take(struct snapshot *snapshot, const struct sim_server *server);

/** Kill the server and put the directory back; it restarts by itself.
 *  @param reboots  its machine is restarted too. */
void snapshot_restore(const struct snapshot *snapshot,
                      struct sim_server *server, bool reboots);

/** The same for a copy of a hosted cluster, whose directory stays. */
void snapshot_put_back(const struct snapshot *snapshot,
                       struct sim_server *server);

void snapshot_free(struct snapshot *snapshot);

/** Does `capstan status` advise `promote --force` for this target? */
bool operator_is_to_promote(struct sim_cluster *sim, uint16_t target);

/** `capstan target promote --force TARGET`. @return the copy, or a code. */
int operator_promote(struct sim_cluster *sim, uint16_t target);

/** `capstan scrub`. @return what stays damaged, or a code. */
int operator_scrub(struct sim_cluster *sim, uint64_t *mended_out);

#endif
