/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What the operations of a mount share. A node of the kernel is an inode number
 * of the cluster, which is never given to another file, or an alias of one
 * (nodes.h). That of an open file is always its inode number.
 *
 * An operation is one function of a table: it sets the session's identity to
 * the caller's (fs_enter), makes its call and answers. Cached pages are checked
 * before they are read (refresh.h), so what
 * another client has done is seen at once. In no mode does the kernel keep
 * the name of a file, or that a name is missing (doc/decisions.md).
 * The library caches both under grants, which servers recall (capstan/mount.h).
 * Sealed files and --close-to-open differ: pages.h, write_behind.h.
 *
 * Threads  the thread pool's: everything here is either the caller's own or locked
 *          (lock_order.h).
 * Failure  an error is answered to the program as an errno.
 */
#ifndef CAPSTAN_MOUNT_FS_H
#define CAPSTAN_MOUNT_FS_H

#include <stdatomic.h>
#include <stdint.h>
#include <sys/stat.h>

#define FUSE_USE_VERSION 312
#include <fuse_lowlevel.h>

#include <capstan/inode.h>
#include <capstan/namespace.h>
#include <capstan/unsynced.h>

#include "mount/append.h"
#include "mount/handles.h"
#include "mount/threads.h"
#include "mount/moves.h"
#include "mount/nodes.h"
#include "mount/recent.h"

#define FS_LOCK_SLOTS 1024u

struct behind;
struct leases;
struct opens;
struct pages;
struct reads;
struct twins;

/* The threads in the calls of flush.h. */
struct flushes {
    pthread_mutex_t lock;
    struct flush *list;
    atomic_bool is_empty;
};

struct fuse_fs {
    const char *point;
    struct state *state;
    struct requests requests;
    struct handles handles;
    const struct capstan_options *options; /* of all sessions */
    double cache_sec;    /* how long the kernel may keep directories' names */
    uint32_t timeout_ms; /* as in capstan_options */
    bool is_lazy;        /* close(2) does not wait for the device */
    atomic_bool syncs_first_writes; /* the last new file had one short write */
    bool is_dirsync;   /* each change of a name waits for the device */
    bool has_no_locks; /* those of flock(2) and fcntl(2) are refused */
    bool writes_unlock_pages; /* Linux does, if it has filled them */
    struct fuse_session *fuse;
    struct leases *leases;
    /* Open files that have asked for locks, by a hash of their inode. */
    atomic_uint lock_users[FS_LOCK_SLOTS];
    struct nodes *nodes;
    struct opens *opens;
    struct reads *reads;
    uint32_t uid, gid; /* the daemon's */
    bool is_shared;     /* other users may use the mount */
    struct pages *pages;
    struct twins *twins;
    struct flushes flushes;
    struct behind *behind; /* NULL without --close-to-open */
    struct recent recent;
    struct moves moves;
    struct capstan_grants *grants;
    struct appends appends;
    struct capstan_unsynced_names *unsynced_names; /* of all sessions */
    atomic_uint_fast64_t changes; /* operations that changed or locked */
    atomic_uint_fast64_t epoch;   /* and those that other sessions, which
                                     remember directories, must hear of */
};

static inline struct fuse_fs *fs_of(fuse_req_t req)
{
    return fuse_req_userdata(req);
}

/** Return the inode of a node, in any request but a lookup. */
uint64_t fs_ino(fuse_req_t req, fuse_ino_t node);

/** Act for the caller of a request. @return the thread's session. */
struct capstan_session *fs_enter(fuse_req_t req);

/** As fs_enter(), for what the kernel or this mount itself wants: the rights
 *  were checked before. */
struct capstan_session *fs_enter_checked(fuse_req_t req);

/** Name the caller of a write or allocation to the servers, for quotas. */
void fs_enter_writer(fuse_req_t req);
struct capstan_cred fs_writer(fuse_req_t req);

/** As fs_enter(), for an operation that changes something. */
struct capstan_session *fs_enter_change(fuse_req_t req);

/**
 * Tell whether the last daemon has made the change that this request asks for.
 * @param ino_out  the inode that it has made; may be NULL.
 * @return as capstan_journal_outcome(): -EAGAIN if it is yet to be made.
 */
int fs_earlier_result(fuse_req_t req, uint64_t *ino_out);

/** A change has ended, or a lock was granted: before the answer. Attributes that
 *  were asked for earlier are not used any more. */
static inline void fs_changed(struct fuse_fs *fs)
{
    atomic_fetch_add(&fs->changes, 1);
}

/** A directory, or who may search it, was changed: before the answer. */
void fs_directory_changed(fuse_req_t req);

/** Wait before an answer, until the kernel has given kept names up (nodes.h). */
void fs_await_loans(uint64_t ns);

/** A directory's mode or ACL was changed: before the answer. Waits until the
 *  kernel keeps no name in it that somebody may not look up. */
void fs_rights_changed(fuse_req_t req, const struct capstan_stat *stat);

/** The mode of something new, with the program's umask. The kernel leaves that
 *  to us, since it does not count below a default ACL. */
static inline uint32_t fs_mode(fuse_req_t req, mode_t mode)
{
    return (mode & 07777) | CAPSTAN_MODE_UMASK(fuse_req_ctx(req)->umask);
}

/** The result of making a name in `dir`: ESTALE instead of ENOENT if that was
 *  removed, so that the kernel walks the path anew. */
int fs_make_result(fuse_req_t req, uint64_t dir, int rc);

/** The result of a change of names, once that is as durable as the mount's
 *  options ask. */
int fs_change_result(fuse_req_t req, int rc);

/** Answer with 0 or an error of the library. */
void fs_reply(fuse_req_t req, int rc);

/** Answer with the node that a name stands for. The kernel keeps the entry of a
 *  directory or a symbolic link for at most `lease_ns`, the rest of its lease. */
void fs_reply_leased(fuse_req_t req, int rc, const struct node_name *name,
                     const struct capstan_stat *stat, uint64_t lease_ns);

/** An inode in the kernel's words, as an entry that it does not keep. */
void fs_entry_set(struct fuse_fs *fs, struct fuse_entry_param *entry_out,
                  const struct capstan_stat *stat);

/** Make a new session one of this mount's, which share leases and grants.
 *  @param fs  a struct fuse_fs. */
void fs_adopt_session(void *fs, struct capstan_session *session);

/** Find out who may search a directory, unless that is known: once a second. */
void fs_know_dir(fuse_req_t req, fuse_ino_t node);

/** Ask again if attributes may lack a write of this mount.
 *  @param mark  behind_mark(), of before they were asked for. */
int fs_settle(fuse_req_t req, uint64_t mark, struct capstan_stat *stat);

/** ftruncate(2): through the open file, whose sync has to know of it. */
int fs_file_resize(fuse_req_t req, struct fuse_file_info *info, uint64_t size,
                   struct capstan_stat *stat_out);

/* The parts of the table, each in a file of its own. */
void fs_names_ops(struct fuse_lowlevel_ops *ops);
void fs_attr_ops(struct fuse_lowlevel_ops *ops);
void fs_xattr_ops(struct fuse_lowlevel_ops *ops);
void fs_file_ops(struct fuse_lowlevel_ops *ops);
void fs_write_ops(struct fuse_lowlevel_ops *ops);
void fs_dir_ops(struct fuse_lowlevel_ops *ops);
void fs_lock_ops(struct fuse_lowlevel_ops *ops);

/** The whole table. */
void fs_ops(struct fuse_lowlevel_ops *ops_out);

#endif
