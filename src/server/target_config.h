/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The configuration of a target: its drivers, identity and limits.
 *
 * Units    bytes.
 */
#ifndef CAPSTAN_SERVER_TARGET_CONFIG_H
#define CAPSTAN_SERVER_TARGET_CONFIG_H

#include "meta/kv.h"
#include "net/net.h"
#include "registry/registry.h"
#include "map/cluster.h"
#include "server/limits.h"
#include "store/obj.h"

#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>

/* Added to the process's `upkeep` sum by the primary of the first target. */
enum { UPKEEP_HERE = 1, UPKEEP_BEGUN = 1 << 8 };

/* The registry's health, as the process last saw it. */
enum { ETCD_IS_WELL, ETCD_IS_SILENT, ETCD_IS_FULL };

struct srv_target_config {
    const struct cluster *cluster; /* borrowed */
    uint16_t target;               /* its id, in that cluster */
    uint8_t copy;                  /* which copy of it; 0: its own entry */
    struct record_file *record;    /* simulated: the file of the copy record */
    const struct registry_driver *registry; /* NULL: no target has copies */
    struct registry_config registry_config; /* clock, wake: ours to set */
    /* Of the cluster map in the registry, by which the copy goes. */
    const atomic_ullong *map_version;
    const atomic_uint *etcd_state;      /* or NULL */
    const atomic_uint *etcd_outages;    /* as in struct host; or NULL */
    const atomic_bool *is_file_ignored; /* the same */
    atomic_uint *upkeep;                /* that sum, or NULL: process/child.h */
    struct fair_server *fair;           /* data/fair.h; or NULL */
    const struct clock *clock;          /* borrowed */
    const struct net_driver *net;
    const struct obj_driver *objects;
    const struct kv_driver *names;
    void *fabric;       /* net_sim: the fabric */
    void *disk;         /* obj_mem: the disk */
    void *kv_disk;      /* kv_mem: the disk */
    bool is_simulated;  /* no directory, no identity file, names run inline */
    bool has_witnesses; /* server/witness.h; a simulation may do without */
    uint64_t restored;  /* when, by its mark (map/run_mark.h); 0: it has none */
    uint64_t boot;      /* differs at each start, not 0 */
    uint64_t machine;   /* differs at each start of the machine; 0: unknown */
    uint64_t failure;   /* differs after each failed sync since then; 0: none */
    uint64_t client; /* who we are when we call other targets: random, not 0 */
    const struct auth_secret *secret; /* borrowed; NULL with `auth: none` */
    const struct auth_driver *auth;   /* credentials; NULL: auth_munge */
    uint64_t memory;                  /* its share of the server's */
    struct srv_limits limits;         /* those that are 0 follow from it */
};

#endif
