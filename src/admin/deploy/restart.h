/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Restart one server of a cluster that `capstan up` made, on this machine or on
 * its host. Ports, the other servers and etcd stay as they are.
 *
 * Units    seconds.
 * Threads  one.
 * Failure  said on stderr. A server stops only after its new program was found.
 */
#ifndef CAPSTAN_ADMIN_DEPLOY_RESTART_H
#define CAPSTAN_ADMIN_DEPLOY_RESTART_H

#include <stdint.h>

struct restart {
    const char *root;
    const char
        *program; /* on the server's host; NULL: as `capstan up` finds it */
    uint64_t wait_sec;    /* for the end, and again for the start */
    uint64_t release_min; /* that the program must have: base/release.h */
    bool is_dry;          /* only look for the program */
};

/** Restart a server, and wait until it is ready.
 *  @param server  N of sN.
 *  @return 0 or -1. */
int restart_server(const struct restart *restart, unsigned server);

/** The same on this machine, whatever hosts the cluster has. */
int restart_here(const struct restart *restart, unsigned server);

#endif
