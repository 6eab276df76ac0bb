/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Checks the options of `capstan up`, derives hosts and shape from them, and
 * compares them with an existing cluster.
 *
 * Units    bytes, seconds.
 * Threads  one.
 * Failure  said on stderr.
 */
#ifndef CAPSTAN_ADMIN_DEPLOY_UP_OPTIONS_H
#define CAPSTAN_ADMIN_DEPLOY_UP_OPTIONS_H

#include "map/cluster.h"
#include "admin/deploy/hosts.h"

/* 0 and NULL keep the existing value, or choose the default. */
struct up_options {
    const char *root;
    const char *provider;
    const char *rdma; /* "on" or "off" */
    const char *auth;
    const char *hosts;
    const char *agent;
    const char *etcd_hosts;
    const char *added; /* `server add`: a host, or on this machine a server */
    bool needs_etcd;   /* `server`: copies are about to move */
    bool has_shrunk;   /* `server remove`: hosts may be idle now */
    struct cluster_growth growth; /* `target add`; total 0: none */
    uint64_t servers;             /* of this machine */
    uint64_t servers_each;
    uint64_t targets;
    uint64_t copies;
    uint64_t stripe_size;
    uint64_t wait_sec;
};

/** Check the options by themselves. @return TOOL_OK or TOOL_USAGE. */
int up_options_check(const struct up_options *options);

/**
 * List the cluster's hosts: those on record, or for a new cluster those of
 * --hosts or the Slurm job. An existing cluster gets more in up_grow().
 *
 * @param there      the cluster below the root; NULL: there is none.
 * @param hosts_out  all zero, and stays so for a cluster of this machine.
 * @return 0 or -1.
 */
int up_options_hosts(const struct up_options *options, const char *root,
                     const struct deploy_shape *there, struct hosts *hosts_out);

/** Put --etcd-hosts into the shape, if it is given. @return 0 or -1. */
int up_options_etcd(const struct up_options *options,
                    struct deploy_shape *shape);

/** Choose the shape of a new cluster. @return 0 or -1. */
int up_options_shape(const struct up_options *options,
                     const struct hosts *hosts, struct deploy_shape *shape_out);

/** Refuse options that contradict an existing cluster. @return 0 or -1. */
int up_options_compare(const struct up_options *options, const char *root,
                       const struct deploy_shape *shape);

#endif
