/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Runs each target or copy of a server in a thread, and starts and ends them
 * when the cluster map changes.
 *
 * A target without other copies must open at the start: a server that serves
 * half of its targets would look like data loss. One with other copies, which
 * serve it meanwhile, is retried for ever: at the start if anything else can be
 * served, when a newer map has added it, and when its device fails.
 * So is a slice target.
 *
 * Threads  the calls come from one at a time.
 * Failure  logged where it is decided.
 */
#ifndef CAPSTAN_SERVER_PROCESS_TARGET_THREADS_H
#define CAPSTAN_SERVER_PROCESS_TARGET_THREADS_H

#include "auth/auth.h"
#include "registry/registry.h"
#include "map/cluster.h"
#include "server/data/fair.h"
#include "server/metrics/http.h"

#include <semaphore.h>
#include <stdatomic.h>

struct target_thread;

struct host {
    struct cluster *cluster;           /* the newest; it keeps those before */
    const char *name;                  /* which of its servers this is */
    struct auth_secret secret;         /* unless it has no authentication */
    char password[AUTH_PASSWORD_SIZE]; /* for etcd; the same */
    bool needs_ports;                  /* all must be free at the start */
    uint64_t memory;                   /* for all targets together */
    atomic_ullong map_version; /* in etcd, of the map that the targets know */
    atomic_uint etcd_state;    /* ETCD_IS_* */
    atomic_uint etcd_outages;  /* times that etcd failed, or had lost the map */
    atomic_bool is_file_ignored; /* map/settings.h */
    uint64_t run;                /* of this start: map/run_mark.h */
    struct target_thread *threads;
    struct fair_server fair;
    atomic_uint upkeep;     /* the sum of the targets' UPKEEP_* */
    atomic_bool has_slices; /* the map has slice targets */
    bool is_settled;        /* all are as the map says */
    sem_t reports;          /* a target was opened, or was not */
    struct metrics *metrics;
    struct metrics_source *sources; /* of the metrics */
};

/**
 * Read the secret that a map names, if any. @return 0, or an error (logged).
 */
int host_read_secret(struct host *host, const struct cluster *cluster);

/** Return the configuration for reaching the cluster's etcd. */
struct registry_config host_registry(const struct host *host,
                                     const struct cluster *cluster);

/**
 * Open all targets and copies that the map gives to this server.
 * @return 0, or the error of one that the server cannot start without;
 *         -EADDRINUSE has priority.
 */
int target_threads_start(struct host *host);

/** Switch to another map, which the host owns from now on. */
void target_threads_follow(struct host *host, struct cluster *next);

/**
 * Start, retry and end threads as due. Call a few times a second.
 * @return true if one has begun to work since the last call.
 */
bool target_threads_tend(struct host *host);

/** True if a thread uses this directory, even one that has left the map. */
bool target_threads_use(const struct host *host, const char *directory);

/** Let all targets finish their running work, and close them. */
void target_threads_stop(struct host *host);

#endif
