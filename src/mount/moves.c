/* SPDX-License-Identifier: BSD-3-Clause */
#include "mount/moves.h"

#include "base/clock.h"
#include "mount/pages_node.h"
#include "mount/procs.h"
#include "mount/refresh.h"

#include <capstan/mount.h>

#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define DEPTH_MAX 256u

/* @return 0 if the servers do not tell. */
static uint64_t parent_of(struct capstan_session *session, uint64_t ino)
{
    struct capstan_stat stat;

    return capstan_lookup_at(session, ino, "..", CAPSTAN_LOOKUP_QUICK, &stat) ==
                   0
               ? stat.ino
               : 0;
}

/* Append a directory's path in the cluster to one of PATH_MAX bytes. */
static bool append_path(struct capstan_session *session, uint64_t ino,
                        unsigned depth, char *path)
{
    struct capstan_dirent entry;
    struct capstan_dir *listing;
    uint64_t parent;
    size_t len;
    int rc;

    if (ino == CAPSTAN_ROOT)
        return true;
    if (depth == DEPTH_MAX || (parent = parent_of(session, ino)) == 0 ||
        !append_path(session, parent, depth + 1, path) ||
        capstan_inode_dir_open(session, parent, &listing) != 0)
        return false;
    capstan_dir_skip_sizes(listing);
    while ((rc = capstan_dir_read(listing, &entry)) == 0 &&
           entry.stat.ino != ino)
        ;
    len = strlen(path);
    if (rc == 0 && (size_t)snprintf(path + len, PATH_MAX - len, "/%s",
                                    entry.name) >= PATH_MAX - len)
        rc = -ENAMETOOLONG;
    capstan_dir_close(&listing);
    return rc == 0;
}

/* The highest moved directory goes first, for it may now lie below another one. */
static void follow(struct fuse_fs *fs, struct capstan_session *session,
                   uint64_t node)
{
    uint64_t moved = 0, parent;
    char path[PATH_MAX];

    capstan_session_forget(session);
    for (unsigned depth = 0;
         depth < DEPTH_MAX && (parent = nodes_enter(fs->nodes, node)) != 0;
         depth++, node = parent) {
        uint64_t ino = parent_of(session, nodes_ino(fs->nodes, node));

        if (ino == 0)
            return;
        if (ino != nodes_ino(fs->nodes, parent))
            moved = node;
    }
    snprintf(path, sizeof(path), "%s", fs->point);
    if (moved == 0 ||
        !append_path(session, nodes_ino(fs->nodes, moved), 0, path))
        return;
    nodes_follow(fs->nodes, procs_self(), moved);
    (void)!lstat(path, &(struct stat){});
    nodes_follow(fs->nodes, 0, 0);
}

/* Search the first entries. @param thread  0: any. */
static bool is_visited(const struct moves *moves, unsigned count, pid_t thread,
                       uint64_t node)
{
    for (const struct visit *at = moves->visits; at < moves->visits + count;
         at++)
        if (at->node == node && (thread == 0 || at->thread == thread))
            return true;
    return false;
}

static void run_follower(const struct task *task)
{
    struct fuse_fs *fs = task->fs;
    struct moves *moves = &fs->moves;

    for (bool has_visits = true; has_visits && fs->pages->is_running;) {
        unsigned next;

        cond_wait_for(&fs->pages->stopped, &fs->pages->lock, NS_PER_SEC);
        has_visits = false;
        next = moves->next;
        for (unsigned i = 0; i < MOVES_MAX && fs->pages->is_running; i++) {
            struct visit visit = moves->visits[i];
            struct capstan_session *session;

            if (visit.node == 0 ||
                (kill(visit.thread, 0) != 0 && errno == ESRCH)) {
                moves->visits[i].node = 0;
                continue;
            }
            has_visits = true;
            if (is_visited(moves, i, 0, visit.node))
                continue;
            if (refresh_take_session(fs, PATIENCE_MS, &session) == 0)
                follow(fs, session, visit.node);
            refresh_give_session(fs->pages, session);
        }
        has_visits |= moves->next != next;
    }
    moves->is_running = false;
}

void moves_note(struct fuse_fs *fs, pid_t thread, uint64_t node)
{
    struct moves *moves = &fs->moves;

    if (thread == 0 || nodes_enter(fs->nodes, node) == 0)
        return;
    pthread_mutex_lock(&fs->pages->lock);
    if (!is_visited(moves, MOVES_MAX, thread, node))
        moves->visits[moves->next++ % MOVES_MAX] = (struct visit){node, thread};
    if (!moves->is_running)
        moves->is_running =
            parked_spawn(&(struct task){.run = run_follower, fs});
    pthread_mutex_unlock(&fs->pages->lock);
}
