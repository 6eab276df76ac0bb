/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Runs the etcd that `up` makes for a cluster with copies: one member on this
 * machine or the first of two hosts, or three on the first three hosts. A
 * cluster without copies gets one member when it grows. Members stay where they
 * are until --etcd-hosts names others.
 *
 *     ROOT/etcdN/PORT/     the data of member N; PORT is its peer port
 *     ROOT/etcdN/secret    the one that it was locked with
 *     ROOT/etcdN.pid       and its logs, as of servers
 *     ROOT/etcd.new        where `up` ran, until all members have served: PORT
 *
 * Members find each other by address and port, which they keep with the data.
 * So that port stays when the cluster file is written anew. If hosts have other
 * addresses than before, or TLS (etcd_tls.h) comes or goes, the cluster begins
 * with an empty etcd. A single member has a socket there instead, which nobody
 * else can open.
 *
 * The other members rely on a member to keep its data. One that has lost them
 * must not come back under its old identity: it leaves, and joins as a new one.
 *
 * Units    a member has the number of its host; 1 on this machine alone.
 * Threads  one.
 * Failure  said on stderr.
 */
#ifndef CAPSTAN_ADMIN_DEPLOY_ETCD_H
#define CAPSTAN_ADMIN_DEPLOY_ETCD_H

#include "admin/deploy/hosts.h"
#include "base/nic.h"

#include <stdio.h>

#define ETCD_PORTS 2 /* for clients, and between members */
#define ETCD_PLACE_MAX (HOSTS_ADDRESS_MAX + 16)

struct deploy_etcd {
    unsigned members; /* 0: the cluster has none */
    unsigned port;    /* between them; 0: there is one */
    char places[ETCD_MEMBERS_MAX][ETCD_PLACE_MAX]; /* as in the cluster file */
    unsigned hosts[ETCD_MEMBERS_MAX];              /* the members' numbers */
    char cards[ETCD_MEMBERS_MAX][NIC_LIST_BYTES];  /* for clients too; or "" */
};

/** How many members the cluster has, or is to have. */
unsigned deploy_etcd_members(const struct deploy_shape *shape);

/** The index in shape->hosts of the host of the n-th member, from 0. */
unsigned deploy_etcd_host(const struct deploy_shape *shape, unsigned n);

/** The index in etcd->hosts of a member; etcd->members if it is not there. */
unsigned deploy_etcd_index(const struct deploy_etcd *etcd, unsigned member);

bool deploy_etcd_has_tls(const struct deploy_etcd *etcd);

/** True if the members are to have TLS. @param etcd  as they are now. */
bool deploy_etcd_wants_tls(const char *root, const struct deploy_etcd *etcd,
                           enum auth_kind auth);

/** True if the cluster has an etcd that is to have TLS, and has none yet. */
bool deploy_etcd_lacks_tls(const char *root);

/** Choose the members' addresses and ports. @param old  the previous ones. */
void deploy_etcd_choose(const char *root, const struct deploy_shape *shape,
                        const struct deploy_etcd *old,
                        const unsigned ports[ETCD_PORTS],
                        struct deploy_etcd *etcd_out);

/** Find etcd in PATH. @return 0, or -1 after naming the package to install. */
int deploy_etcd_find(char *path);

/** True if the members have never served together, and so start empty. */
bool deploy_etcd_is_new(const char *root);
void deploy_etcd_has_served(const char *root);

bool deploy_etcd_runs(const char *root, unsigned member);

/** True if one of several members is stopped and has lost its data. */
bool deploy_etcd_is_lost(const char *root, unsigned member);

/** Re-add a member that has lost its data to the running etcd, and start it.
 *  @return 0 or -1. */
int deploy_etcd_rejoin(const char *root, unsigned member, enum auth_kind auth,
                       uint64_t deadline_ns);

/** Start a member, unless it runs with the present secret. @return 0, 1 (it runs) or -1. */
int deploy_etcd_start(const char *root, unsigned member);

/**
 * Wait until the member serves, with a majority; then lock etcd with the
 * servers' secret, or unlock it for AUTH_NONE. A member that the others refuse
 * is replaced.
 *
 * @param member  of this host; 0: it has none, and any other will do.
 * @return 0; 1: its port is taken; -1.
 */
int deploy_etcd_wait(const char *root, unsigned member, enum auth_kind auth,
                     uint64_t deadline_ns);

/** Ask etcd whether this target has ever been served with copies. etcd must be
 *  running.
 *  @return 0 or -1. */
int deploy_etcd_knows(const char *root, const struct deploy_shape *shape,
                      unsigned target, bool *is_known_out);

int deploy_etcd_stop(const char *root, unsigned member);

/** Delete a member's data and logs. @return 0 or -1. */
int deploy_etcd_remove(const char *root, unsigned member);

#endif
