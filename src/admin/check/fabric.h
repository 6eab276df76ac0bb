/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * `capstan check --fabric` tests that a network provider behaves as Capstan
 * assumes.
 *
 * Each host starts a small server (fabric_server.c). Then each host probes the
 * server of the next one (fabric_probe.c), and fabric.c prints their results. No
 * server of the cluster takes part.
 *
 * Threads  one.
 * Failure  the exit status of a command; causes are printed.
 */
#ifndef CAPSTAN_ADMIN_CHECK_FABRIC_H
#define CAPSTAN_ADMIN_CHECK_FABRIC_H

#include <limits.h>
#include <stdint.h>

#define FABRIC_SECONDS                                                         \
    50 /* for the whole check, unless --wait says otherwise */

/* A probe's line: this word, then test, "ok" or "failed", and text, with tabs. */
#define FABRIC_RESULT "fabric\t"

struct fabric_options {
    const char *provider; /* NULL: the cluster's */
    const char *hosts;   /* names with commas, or "all"; NULL: this one alone */
    const char *agent;   /* NULL: the usual one */
    uint64_t wait_sec;   /* for the whole check; its steps get shares of it */
    char file[PATH_MAX]; /* of the cluster, which need not exist */
    bool is_json;
};

int fabric_check(const struct fabric_options *options);

/* One end, as `capstan part` runs it. */
struct fabric_end {
    const char *provider;
    const char *node;    /* a server listens at its source address for it */
    const char *service; /* of a probe's server, which listens at `node` */
    uint64_t wait_sec;   /* of the whole check */
};

int fabric_serve(const struct fabric_end *end);
int fabric_probe(const struct fabric_end *end);

#endif
