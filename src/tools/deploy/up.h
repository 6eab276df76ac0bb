/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * One run of `capstan up`. commands/cmd_up.c lists its steps.
 *
 * Units    nanoseconds of tool_now_ns().
 * Threads  one.
 * Failure  -1 or UP_FAILED, after a message.
 */
#ifndef CAPSTAN_TOOLS_DEPLOY_UP_H
#define CAPSTAN_TOOLS_DEPLOY_UP_H

#include "tools/deploy/cards.h"
#include "tools/deploy/cluster_file.h"
#include "tools/deploy/up_options.h"

struct up {
    char root[PATH_MAX];
    char program[PATH_MAX];
    struct deploy_shape shape;
    uint64_t deadline_ns;
    struct hosts hosts; /* none: this machine alone */
    struct hosts_answer answers[HOSTS_MAX];
    unsigned missing; /* hosts that the cluster does without */
    bool changes_servers; /* on hosts; it does without some, also with one copy */
    bool has_shrunk;  /* as the option */
    bool is_made;     /* by this run */
    bool seeks_cards; /* the hosts are to tell of them when they start */
    bool may_drop_rdma;      /* we chose it, not the user */
    char why_tcp[CARDS_WHY_MAX]; /* though there is a device; or "" */
    struct cards cards[HOSTS_MAX];
    uint64_t wait_ns;
    unsigned raise;   /* so many copies each target gets, when all runs; or 0 */
    pid_t pids[DEPLOY_SERVERS_MAX];   /* children of this run; 0: not ours */
    bool is_ours[DEPLOY_SERVERS_MAX]; /* started by this run */
};

enum up_outcome {
    UP_ANSWERS,
    UP_LACKS, /* the newest copy */
    UP_IN_USE, /* or the file must be written anew for another reason */
    UP_FAILED
};

/** All of `capstan up`, in commands/cmd_up.c. @return its exit status. */
int up_command(const struct up_options *options);

/* --- up_grow.c --- */

/** Name an etcd in the cluster file, if there is none and the options need one.
 *  Servers that run take it up by themselves. */
int up_add_etcd(struct up *up, const struct up_options *options);

/** Add the hosts and servers that the options name to a cluster that runs, and
 *  start them. @return how many servers it has got, or -1. */
int up_grow(struct up *up, const struct up_options *options);

/** Follow --etcd-hosts in an old cluster. If that changes it, all servers stop.
 */
int up_move_etcd(struct up *up, const struct up_options *options);

/** After servers have left the map: purge and forget the hosts that have neither
 *  a server nor a member of etcd. */
int up_shrink(struct up *up);

/* --- up_prepare.c --- */

/** Read the cluster file again. */
int up_read_shape(struct up *up);

/** Is etcd installed where the shape would have members? */
int up_find_etcd(struct up *up, const struct deploy_shape *shape);

/** Adopt the cluster that is there, or make the files of a new one. A directory
 * that is missing from an old one held data: it is made anew only for a target
 * with copies. */
int up_prepare(struct up *up, const struct up_options *options);

/** Make the directories of copies; the targets fill them. */
int up_make_copies(const struct up *up);

/* --- up_network.c --- */

/** Give the shape its cards' addresses, if any. A cluster of one machine
 *  without authentication stays on loopback. */
int up_choose_network(struct up *up, const struct up_options *options);

/** Follow --rdma in an old cluster. If that changes it, all servers stop. */
int up_change_network(struct up *up, const struct up_options *options);

/** @return true if the cluster has RDMA from now on. */
bool up_take_cards(struct up *up);

/** After a failure over RDMA. @return UP_IN_USE. */
enum up_outcome up_drop_rdma(struct up *up);

/* --- up_start.c --- */

/** Start what is missing. After a failure, stop what this run has started. */
int up_start(struct up *up);

/** Also servers that this run has not started. */
int up_stop_all(struct up *up);

/** Bring the cluster file up to date.
 * The map in etcd may be newer than the cluster file, and a change begins from
 * the one that counts. If etcd does not answer, it is started alone, on new
 * ports. Until it has told its map the file must not become a newer one. */
int up_pull_map(struct up *up);

/** New ports for all, and the hosts' addresses: nobody may stay on old ones.
 * Copies that a command has moved stay where they are. */
int up_renumber(struct up *up);

/** For all hosts, with the time that is left. */
struct hosts_task up_task(struct up *up);

/* --- up_targets.c --- */

/** Follow `capstan target add`, if that is the command. All servers stop. */
int up_add_targets(struct up *up, const struct up_options *options);

/** Say which targets a map gets. @param next_out  set to the grown map, if it
 *  has not grown already. */
int up_plan_targets(const struct cluster *cluster,
                    const struct cluster_growth *growth,
                    struct cluster **next_out);

/* --- up_wait.c --- */

/** Until every target has answered, or one cannot. */
enum up_outcome up_wait(struct up *up);

/** @param alive  set for each server of this machine.
 *  @return how many live; on several hosts all: none is known to be away. */
unsigned up_count_alive(const struct up *up, bool *alive);

/** A server of this machine is found dead at the end of a removal: has another
 *  removal taken it out of the map meanwhile? Reads the shape anew. */
bool up_has_left(struct up *up, unsigned server);

/** May something be missing? Not before all targets have been served once. */
bool up_may_lack(const struct up *up);

#endif
