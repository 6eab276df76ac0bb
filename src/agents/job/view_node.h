/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Makes and ends one node's view (view/view.h), and finds the processes of the job that
 * have missed it.
 *
 * Units    -
 * Threads  one.
 * Failure  -1, after a message.
 */
#ifndef CAPSTAN_AGENTS_JOB_VIEW_NODE_H
#define CAPSTAN_AGENTS_JOB_VIEW_NODE_H

#include <limits.h>
#include <stdint.h>
#include <sys/types.h>

#define VIEW_SUFFIX ".view" /* makes a job's root the name of its VIEW */
constexpr unsigned VIEW_SHOWN_MAX = 64;
constexpr size_t VIEW_MISSED_MAX = 1024; /* bytes that describe a process */

/* A directory that shows the same path of the cluster. */
struct view_shown {
    const char *directory;
    bool is_writable;
};

struct view_node {
    const char *directory; /* VIEW; NULL: the job has none */
    const char *hosts;
    struct view_shown shown[VIEW_SHOWN_MAX]; /* the outer ones first */
    unsigned nshown;

    char point[PATH_MAX]; /* where the cluster is to be mounted */
    pid_t holder;
    uint64_t search_ns; /* when to look for missed processes again */
};

enum view_lack { VIEW_LACKS_NOTHING, VIEW_LACKS_NAMESPACES, VIEW_LACKS_FUSE };

/* --- view_node.c --- */

/** Find out whether this host can have a view. Prints nothing. */
enum view_lack view_node_probe(void);

/** Find the library that a job preloads. @param path_out  PATH_MAX bytes. */
int view_node_library(char *path_out);

/** Name this host's link to its holder. @param path_out  PATH_MAX bytes. */
void view_node_holder(const char *view, char *path_out);

/** Make VIEW, and clear those that killed jobs have left. Sets `point`. */
int view_node_init(struct view_node *node);

/** Start the holder, once the cluster is mounted. */
int view_node_start(struct view_node *node);

/** End the holder. Processes that are in the view keep it. */
void view_node_stop(struct view_node *node);

/** Remove VIEW, once the cluster is unmounted. */
void view_node_fini(const struct view_node *node);

/* --- view_ssh.c --- */

/** Cover the files that ssh's configuration includes by copies of this user's.
 *  @param directory  takes the copies. */
void view_ssh_own_files(const char *directory);

/* --- view_missed.c --- */

/** Look for a process of the job that sees the real directories, if that is due. Note
 *  the first one in the cluster. */
void view_missed_search(struct view_node *node);

/** Take the note of any node out of the cluster.
 *  @param inside  "/", or a directory that the view shows.
 *  @param text_out  VIEW_MISSED_MAX bytes. @return false: there is none. */
bool view_missed_take(const char *view, const char *inside, char *text_out);

#endif
