/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The state and steps of one run of `capstan up`; commands/cmd_up.c calls them.
 *
 * Units    nanoseconds of tool_now_ns().
 * Threads  one.
 * Failure  -1 or UP_FAILED, after a message.
 */
#ifndef CAPSTAN_ADMIN_DEPLOY_UP_H
#define CAPSTAN_ADMIN_DEPLOY_UP_H

#include "admin/deploy/cards.h"
#include "admin/deploy/cluster_file.h"
#include "admin/deploy/up_options.h"

struct up {
    char root[PATH_MAX];
    char program[PATH_MAX];
    struct deploy_shape shape;
    uint64_t deadline_ns;
    struct hosts hosts; /* none: this machine alone */
    struct hosts_answer answers[HOSTS_MAX];
    unsigned missing;     /* hosts that are not up, and are left out */
    bool changes_servers; /* on hosts; some may be missing, even with 1 copy */
    bool has_shrunk;      /* as the option */
    bool is_made;         /* by this run */
    bool seeks_cards;     /* hosts report their cards at the start */
    bool seeks_further;   /* the same, for cards_choose_further() */
    bool tests_further; /* this run has chosen some, and has yet to test them */
    bool may_drop_rdma; /* we chose it, not the user */
    char why_tcp[CARDS_WHY_MAX]; /* why an RDMA device is unused; or "" */
    struct cards cards[HOSTS_MAX];
    uint64_t wait_ns;
    unsigned raise; /* copies for each target once all runs; or 0 */
    pid_t pids[DEPLOY_SERVERS_MAX];   /* children of this run; 0: not ours */
    bool is_ours[DEPLOY_SERVERS_MAX]; /* started by this run */
};

enum up_outcome {
    UP_ANSWERS,
    UP_LACKS,  /* a target's newest copy is missing */
    UP_IN_USE, /* a port is taken, or the file needs a rewrite anyway */
    UP_FAILED
};

/** Run `capstan up`, in commands/cmd_up.c. @return its exit status. */
int up_command(const struct up_options *options);

/* --- up_grow.c --- */

/** Name an etcd in the cluster file, if there is none and the options need one.
 *  Servers that run take it up by themselves. */
int up_add_etcd(struct up *up, const struct up_options *options);

/** Add the hosts and servers that the options name to a cluster that runs, and
 *  start them. @return how many servers it has got, or -1. */
int up_grow(struct up *up, const struct up_options *options);

/** Apply --etcd-hosts to an existing cluster. A change restarts all servers. */
int up_move_etcd(struct up *up, const struct up_options *options);

/** Restart the cluster with TLS for etcd, if an upgrade has made that possible. */
int up_secure_etcd(struct up *up);

/** Purge and forget the hosts that have neither a server nor a member of etcd,
 *  after servers have left the map. */
int up_shrink(struct up *up);

/* --- up_prepare.c --- */

/** Reload up->shape and the RDMA addresses from the cluster file. */
int up_read_shape(struct up *up);

/** Check that etcd is installed wherever the shape has a member. */
int up_find_etcd(struct up *up, const struct deploy_shape *shape);

/** Adopt the existing cluster, or make the files of a new one. A directory that
 *  is missing from an existing one held data: it is recreated only for a target
 *  with copies. */
int up_prepare(struct up *up, const struct up_options *options);

/** Make the empty copy directories, if the cluster is on this machine alone. */
int up_make_copies(const struct up *up);

/* --- up_network.c --- */

/** Test the further cards of servers that run, and give up the networks of faulty
 *  ones. @return true if the map changes. */
bool up_test_cards(struct up *up);

/** Choose RDMA or TCP, and put the cards' addresses into the shape. A cluster
 *  of one machine without authentication stays on loopback. */
int up_choose_network(struct up *up, const struct up_options *options);

/** Apply --rdma to an existing cluster. A change stops all servers. */
int up_change_network(struct up *up, const struct up_options *options);

/** Choose RDMA addresses among up->cards.
 *  @return true if the cluster has RDMA from now on. */
bool up_take_cards(struct up *up);

/** Fall back to TCP after a failure over RDMA. @return UP_IN_USE. */
enum up_outcome up_drop_rdma(struct up *up);

/* --- up_start.c --- */

/** Start etcd and the servers that do not run. After a failure, stop those that
 *  this run has started, unless the cluster can do without the rest. */
int up_start(struct up *up);

/** Stop all servers, also those that this run has not started. */
int up_stop_all(struct up *up);

/** Update the cluster file from etcd, whose map may be newer: a change must
 *  start from the current map. If etcd does not answer, it is started alone, on
 *  new ports. The file's version must not rise until etcd's map has been
 *  read. */
int up_pull_map(struct up *up);

/** Stop all servers, and write new ports and the hosts' addresses into the map:
 *  no server may stay on old ones. Copies that a command has moved stay where
 *  they are. */
int up_renumber(struct up *up);

/** Return a hosts_task for all hosts, with the time left until the deadline. */
struct hosts_task up_task(struct up *up);

/* --- up_targets.c --- */

/** Add the targets of `capstan target add`, if any. All servers stop. */
int up_add_targets(struct up *up, const struct up_options *options);

/** Compute the map with more targets, and print the new ones.
 *  @param next_out  set to that map, unless the cluster has enough already. */
int up_plan_targets(const struct cluster *cluster,
                    const struct cluster_growth *growth,
                    struct cluster **next_out);

/* --- up_wait.c --- */

/** Wait until every target has answered, or one cannot. */
enum up_outcome up_wait(struct up *up);

/** Count this machine's running servers. With several hosts, return the number
 *  of all servers, since none is known to be down.
 *  @param alive  set for each server of this machine. */
unsigned up_count_alive(const struct up *up, bool *alive);

/** True if a concurrent removal has taken this server out of the map. Called
 *  when a server of this machine is found dead at the end of a removal. Rereads
 *  the shape. */
bool up_has_left(struct up *up, unsigned server);

/** True if the cluster may run with hosts or servers missing; never before all
 *  targets have been served once. */
bool up_may_lack(const struct up *up);

#endif
