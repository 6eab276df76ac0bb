/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Turns a half-broken primary into a silent one, which the election handles.
 *
 * The primary gives way to a copy that is in sync, has a sound disk and reaches
 * etcd, in these cases:
 *
 * - Its disk hangs, or is far slower than that copy's (device/disk_health.h).
 * - Its answers wait for a view that it cannot write.
 * - A client reaches that copy, but not this one (rpc/paths.c).
 *
 * It also gives way before it drops a silent copy, if it cannot exchange a large
 * message with any third host. Its own link is then the broken one, and it must
 * not become the only copy in sync. Each copy gets a large message now and then, so
 * that a link which loses those falls silent for all targets at once.
 *
 * To give way is to send no beacons for some seconds. That needs neither the disk
 * nor etcd, and is as safe as a cut cable. If no copy takes over, this one serves
 * on. A primary that still works tries a handover meanwhile, which is quicker and
 * keeps it in sync.
 *
 * Units    nanoseconds.
 * Threads  the target's reactor.
 * Failure  a wrong guess costs a takeover, and never data.
 */
#ifndef CAPSTAN_SERVER_COPIES_ELECTION_GIVE_WAY_H
#define CAPSTAN_SERVER_COPIES_ELECTION_GIVE_WAY_H

#include "rpc/rpc.h"

#define GIVE_WAY_ECHOES 3u /* third hosts that are asked */

struct copies;
struct peer;

/* A zeroed one is ready; its calls end with the target's rpc. */
struct give_way {
    uint64_t
        until_ns; /* no beacon is sent before then; 0: it does not give way */
    uint64_t next_ns;   /* it does not give way again before then */
    bool lacks_etcd;    /* that is the cause */
    bool has_dismissed; /* its clients */
    bool seeks_heir;    /* as in COPY_BEACON */

    /* The last test of its own link. */
    struct rpc_call echoes[GIVE_WAY_ECHOES];
    struct proto_req_echo echo;
    uint64_t tested_ns;
    uint64_t doubted_ns; /* start of the first in a row without an answer */
    unsigned nasked, nended, nanswered;
};

/** Begin or end giving way, as the state of this copy and its peers demands. */
void give_way_poll(struct copies *copies, uint64_t now);
uint64_t give_way_next_timer(const struct copies *copies);

/** Give way if the silence of a peer in sync seems to be this copy's fault. */
void give_way_if_isolated(struct peer *peer);

#endif
