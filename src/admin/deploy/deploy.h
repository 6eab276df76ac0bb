/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Manages the root directory of a cluster that `capstan up` makes: its files,
 * locks and server processes. For several hosts, see hosts.h.
 *
 *     ROOT/lock            held while up or down is at work
 *     ROOT/cluster.yaml    the map, with the record of the shape: cluster_file.h
 *     ROOT/secret          needed to join; not with `--auth none`
 *     ROOT/sN/tM/          directory of target M of server N
 *     ROOT/sN/cM/          the same of a copy: copies.h
 *     ROOT/sN.pid          the process, which may be long dead
 *     ROOT/sN.cause        under `capstan run`: watchdog.h
 *     ROOT/sN.log          its log; sN.log.old: that of the previous process
 *     ROOT/etcdN...        with copies, or once it has grown: etcd.h
 *     ROOT/job.*           in a job: job.h
 *     ROOT/mover-N...      tier/background.h
 *
 * A pid file is believed only if /proc says that the process is that server of
 * that root, so a number that was given to another process is never signalled.
 *
 * Units    servers and targets count from 1; seconds.
 * Threads  one.
 * Failure  said on stderr.
 */
#ifndef CAPSTAN_ADMIN_DEPLOY_DEPLOY_H
#define CAPSTAN_ADMIN_DEPLOY_DEPLOY_H

#include "auth/auth.h"
#include "base/process.h"
#include "base/rdma.h"
#include "map/cluster.h"

#include <limits.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/types.h>

#define DEPLOY_HERE_MAX 64      /* servers of one machine */
#define DEPLOY_SERVERS_MAX 4096 /* of all hosts */
#define DEPLOY_TARGETS_MAX 64
#define DEPLOY_COPIES_MAX 4 /* of a target, itself included */
#define DEPLOY_PROVIDER_MAX DEPLOYMENT_PROVIDER_MAX
#define DEPLOY_NAME_MAX 16
#define ETCD_MEMBERS_MAX DEPLOYMENT_ETCD_MAX

struct hosts;

struct deploy_shape {
    uint64_t cluster_id;
    uint64_t version; /* of the map, when it was read */
    unsigned servers; /* the highest number that one has, or had at first */
    unsigned added;   /* the last of them: they came later, without targets */
    bool is_removed[DEPLOY_SERVERS_MAX]; /* by number - 1 */
    unsigned targets;     /* of each of the first servers, initially */
    unsigned all_targets; /* now; 0: the file is still to be written */
    bool is_round_robin;  /* ids go round the servers, else in blocks */
    unsigned copies;      /* of each target; 1: no other */
    uint32_t stripe_size;
    char provider[DEPLOY_PROVIDER_MAX];
    bool has_slingshot;          /* beside TCP, at the hosts' own addresses */
    char rdma[RDMA_ADDRESS_MAX]; /* this machine alone: its card, or "" */
    enum auth_kind auth;
    bool has_key;              /* the file names the servers' key */
    const struct hosts *hosts; /* NULL: this machine alone */
    unsigned etcd_count;       /* members; 0: as many as the copies need */
    unsigned etcd_hosts[ETCD_MEMBERS_MAX]; /* their hosts' numbers */
};

/** True if the cluster has the server of this number. */
static inline bool deploy_has(const struct deploy_shape *shape, unsigned server)
{
    return server <= shape->servers && !shape->is_removed[server - 1];
}

/** The number of servers in the cluster. */
unsigned deploy_count(const struct deploy_shape *shape);

/**
 * Find the root: the option, else $CAPSTAN_ROOT, else ~/.capstan/local;
 * absolute and without symlinks if it exists.
 *
 * @param root  PATH_MAX bytes.
 * @return 0 or -1.
 */
int deploy_root(const char *option, char *root);

/** The same without resolving symlinks, which differ between hosts. */
int deploy_root_spell(const char *option, char *root);

/** True if a new root of this option is scratch: a Slurm job's default, or the
 *  first attempt's by its name, which job scripts use for all attempts. */
bool deploy_is_of_job(const char *option);

/** Make the root and its parents; resolve `root` in place. @return 0 or -1. */
int deploy_root_make(char *root);

/** Make a directory and its parents. @return 0 or -1. */
int deploy_directory_make(const char *path);

/** Refuse a root that another user owns in a world-writable directory, such as
 *  /tmp.
 *  @return 0 or -1. */
int deploy_root_check(const char *root);

/** Lock the root against other runs of `up` and `down`. Waits at most wait_sec.
 *  @return a descriptor that holds the lock until closed, or -1. */
int deploy_lock(const char *root, uint64_t wait_sec);

/** The same for one host's part of a cluster, by its first server: hosts may
 *  share the root. */
int deploy_lock_part(const char *root, unsigned first, uint64_t wait_sec);

/** True if an `up` or `down` holds the lock of the whole root. */
bool deploy_is_locked(const char *root);

/** Create ROOT/secret unless it exists. @return 0 or -1. */
int deploy_secret_make(const char *root);

/** Make the directories of these servers' targets. @return 0 or -1. */
int deploy_directories_make(const char *root, unsigned first, unsigned servers,
                            unsigned targets);

/** True if any server directory, sN, holds data. Empty mount points do not. */
bool deploy_has_servers(const char *root);

/** Delete a server's data and logs. @return 0 or -1. */
int deploy_remove_server(const char *root, unsigned server, unsigned targets);

/** Delete the lock file of one host's part. Also delete all else that `up`
 *  made, if no server's data are left here and no `up` or `down` runs. */
void deploy_remove_part(const char *root, unsigned first);

/** Delete all that `up` made but the servers' files. The root goes too, unless
 *  it holds something else. */
void deploy_remove_rest(const char *root);

/** Delete the files of a job, and of movers and watchers. One that still runs ends then. */
void deploy_remove_agents(const char *root);

/** The live process of a server, or 0. */
pid_t deploy_pid(const char *root, unsigned server);

/** Start a server. @return its process, or -1. */
pid_t deploy_start(const char *root, unsigned server, const char *program);

/** Check that a server that this process has started has not ended.
 *  @param pid  becomes 0 if it has.
 *  @return 0; 1: its address is in use; -1. */
int deploy_check_child(const char *root, const char *name, pid_t *pid);

/** Wait until such a server logs that it is ready. @return likewise. */
int deploy_wait_ready(const char *root, unsigned server, pid_t *pid,
                      uint64_t deadline_ns);

/** Say that the wait for a running server of this host is over, and how far it is. */
void deploy_say_late(const char *root, unsigned server);

/** Stop these servers: SIGTERM, after wait_sec SIGKILL. Pid files go too.
 *  @return 0, or -1 if one is still there. */
int deploy_stop(const char *root, const bool *servers, unsigned count,
                uint64_t wait_sec);

/** Find, start or stop a process, or show its log, by its name: sN, etcdN or
 *  mover-N. As deploy_pid(), deploy_start() and deploy_stop(). It runs
 *  detached, and writes to ROOT/NAME.log. */
pid_t deploy_process(const char *root, const char *name);
pid_t deploy_process_start(const char *root, const char *name,
                           struct process process);
int deploy_process_stop(const char *root, const char *name, uint64_t wait_sec);
void deploy_process_show_log(const char *root, const char *name);

/** The number in such a process's pid file, whether it lives or not; or 0. */
pid_t deploy_pid_read(const char *root, const char *name);

/** Lock that file, so that a stop and a watchdog's restart exclude each other.
 *  @return a descriptor that holds the lock, or -1: there is no file. */
int deploy_pid_lock(const char *root, const char *name);

/** True if the beginning of that log has these words. */
bool deploy_process_has_said(const char *root, const char *name,
                             const char *words);

/** Make this cluster the user's default, by a symlink. A cluster file of the
 *  user's own stays, with a message. */
void deploy_default_set(const char *root);

/** Remove the symlinks that make this cluster the default. */
void deploy_default_drop(const char *root);

/**
 * Find one of our own programs. Tried in order: the environment `variable`,
 * beside this program (build tree or installed), sbindir, PATH.
 *
 * @param directory  the program's own below src, for a build tree.
 * @param path       PATH_MAX bytes.
 * @return 0 or -1.
 */
int deploy_find_program(const char *name, const char *variable,
                        const char *directory, char *path);

/** The same for capstan-server. */
int deploy_find_server(char *path);

/** Find a program in PATH. @param path  PATH_MAX bytes. */
bool deploy_search_path(const char *name, char *path);

/** The directory of this program. @param directory  PATH_MAX bytes. */
void deploy_program_directory(char *directory);

#endif
