/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The etcd in which the servers of a cluster with copies agree, as `up` makes
 * it: one member on this machine or the first of two hosts, or three on the
 * first three hosts. A cluster without copies gets one member when it grows.
 * They stay where they are until --etcd-hosts names others.
 *
 *     ROOT/etcdN/PORT/     what member N keeps; PORT is that between members
 *     ROOT/etcdN/secret    the one that it was locked with
 *     ROOT/etcdN.pid       and its logs, as of servers
 *     ROOT/etcd.new        where `up` ran, until all members have served: PORT
 *
 * Members find each other by address and port, which they keep with the data.
 * So that port stays when the cluster file is written anew. If hosts have other
 * addresses than before, the cluster begins with an empty etcd. A single member
 * has a socket there instead, which nobody else can open.
 *
 * A member has promised the others to keep what it has. One that has lost it
 * must not come back under its old identity: it leaves, and joins as a new one.
 *
 * Units    a member has the number of its host; 1 on this machine alone.
 * Threads  one.
 * Failure  said on stderr.
 */
#ifndef CAPSTAN_TOOLS_DEPLOY_ETCD_H
#define CAPSTAN_TOOLS_DEPLOY_ETCD_H

#include "tools/deploy/hosts.h"

#include <stdio.h>

#define ETCD_PORTS 2 /* for clients, and between members */
#define ETCD_PLACE_MAX (HOSTS_ADDRESS_MAX + 8)

struct deploy_etcd {
    unsigned members; /* 0: the cluster has none */
    unsigned port;    /* between them; 0: there is one */
    char places[ETCD_MEMBERS_MAX][ETCD_PLACE_MAX]; /* HOST:PORT for clients */
    unsigned hosts[ETCD_MEMBERS_MAX];              /* the members' numbers */
};

/** How many members the cluster has, or is to have. */
unsigned deploy_etcd_members(const struct deploy_shape *shape);

/** Where the host of the n-th of them, from 0, is in shape->hosts. */
unsigned deploy_etcd_host(const struct deploy_shape *shape, unsigned n);

/** Which of them this member is, from 0; etcd->members: none. */
unsigned deploy_etcd_index(const struct deploy_etcd *etcd, unsigned member);

/** Say where members will be. @param old  where they have been. */
void deploy_etcd_choose(const char *root, const struct deploy_shape *shape,
                        const struct deploy_etcd *old,
                        const unsigned ports[ETCD_PORTS],
                        struct deploy_etcd *etcd_out);

/** Find the program. @return 0, or -1: it says which package has it. */
int deploy_etcd_find(char *path);

/** Have the members never served together, so that they begin with nothing? */
bool deploy_etcd_is_new(const char *root);
void deploy_etcd_has_served(const char *root);

bool deploy_etcd_runs(const char *root, unsigned member);

/** Does a member of several not run, and have nothing to start with? */
bool deploy_etcd_is_lost(const char *root, unsigned member);

/** Start such a member as a new one, once the others serve and have taken it in.
 *  @return 0 or -1. */
int deploy_etcd_rejoin(const char *root, unsigned member, enum auth_kind auth,
                       uint64_t deadline_ns);

/** Start a member, unless it runs. @return 0, 1 (it runs) or -1. */
int deploy_etcd_start(const char *root, unsigned member);

/**
 * Wait until the member serves, with a majority, and let in only servers, or
 * with AUTH_NONE everybody. A member that the others refuse is replaced.
 *
 * @param member  of this host; 0: it has none, and any other will do.
 * @return 0; 1: its port is taken; -1.
 */
int deploy_etcd_wait(const char *root, unsigned member, enum auth_kind auth,
                     uint64_t deadline_ns);

/** Has this target been served since it has copies? etcd must serve.
 *  @return 0 or -1. */
int deploy_etcd_knows(const char *root, const struct deploy_shape *shape,
                      unsigned target, bool *is_known_out);

int deploy_etcd_stop(const char *root, unsigned member);

/** Delete what a member has kept. @return 0 or -1. */
int deploy_etcd_remove(const char *root, unsigned member);

#endif
