/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Leased state that a mount holds at the servers: the locks of flock(2) and
 * fcntl(2), and removed files that programs still have open.
 *
 * For both, a session of the same process must have the file open.
 *
 * Units    bytes, milliseconds.
 * Threads  as the session.
 * Failure  as the session.
 */
#ifndef CAPSTAN_MOUNT_H
#define CAPSTAN_MOUNT_H

#include <stddef.h>
#include <stdint.h>

#include <capstan/file.h>
#include <capstan/namespace.h>
#include <capstan/session.h>

#ifdef __cplusplus
extern "C" {
#endif

/*
 * The lease of locks, counted from the start of the last granted call. Servers
 * keep locks and open files somewhat longer.
 */
#define CAPSTAN_LEASE_MS 15000u
#define CAPSTAN_LOCKS_MAX 2048u /* of one session on one file */

/**
 * Mark a session as a mount's, before its first request. Servers then keep each
 * removed file for 10 s, in which capstan_keep_open_start() can name it.
 */
void capstan_session_set_mount(struct capstan_session *session);

/**
 * Have servers keep the files that this session has open, whoever removes or
 * replaces them. Call it before the first request. A file of
 * capstan_handle_open() is left to the session that gave the handle.
 *
 * Each turn of the session renews the leases that are due. A program that makes
 * no calls for seconds needs a background, or capstan_session_renew().
 */
void capstan_session_keep_files(struct capstan_session *session);

/**
 * Renew those leases if they are due, without waiting.
 * @return after how many microseconds to call again; 0: after the next open.
 */
uint32_t capstan_session_renew(struct capstan_session *session);

/**
 * As capstan_session_set_mount(), and have capstan_lookup_at() and
 * capstan_lookup_opened() take a lease on each directory and symbolic link that
 * they find. Until it ends, no other client renames, replaces or unlinks that
 * entry; rmdir can remove it.
 *
 * @param mount  a random number, not 0, that all sessions of the mount share.
 *               Their changes do not wait for each other's leases, and a rename
 *               carries a lease over to the new name.
 * @param ms     how long a lease lasts; servers give 1,000 at most.
 */
void capstan_session_lease_entries(struct capstan_session *session,
                                   uint64_t mount, unsigned ms);

/**
 * As capstan_session_set_mount(), and let the versions of files (capstan/cache.h)
 * outlast the changes that sessions of this `mount` make.
 */
void capstan_session_ignore_own_changes(struct capstan_session *session,
                                        uint64_t mount);

/**
 * Let the identity of the last capstan_session_set_cred() lack its supplementary
 * groups until they can decide something. The session then calls `set_groups`, which
 * must give capstan_session_set_cred() the same identity with its groups.
 */
void capstan_session_defer_groups(struct capstan_session *session,
                                  void (*set_groups)(void *ctx), void *ctx);

/** Have `will_ask` called as each request of this session starts; NULL ends that. */
void capstan_session_on_request(struct capstan_session *session,
                                void (*will_ask)(void));

/** Return the remaining lease of the last such lookup; 0 if it got none. */
uint64_t capstan_entry_lease_ns(const struct capstan_session *session);

/**
 * Let capstan_rmdir_at() and capstan_rename_at() remove or replace only this
 * inode, until another one is set. If the name stands for anything else, they
 * fail with -ESTALE. @param ino  0: any.
 */
void capstan_session_expect_victim(struct capstan_session *session,
                                   uint64_t ino);

/*
 * A cache of names and attributes that is never stale. Servers grant what it holds,
 * and recall that before they let another client change it. That needs a caller that
 * may act for others. Otherwise the cache stays empty.
 */
struct capstan_grants;

/** @param bytes  its size, past which it forgets. @return 0 or -ENOMEM. */
int capstan_grants_create(size_t bytes, struct capstan_grants **grants_out);

/** Free it, after its sessions were closed. A NULL *grants_p is allowed. */
void capstan_grants_destroy(struct capstan_grants **grants_p);

/**
 * Let a session use the cache, before its first request. This must be called for
 * exactly those sessions that gave capstan_session_lease_entries() one `mount`.
 */
void capstan_session_use_grants(struct capstan_session *session,
                                struct capstan_grants *grants);

/**
 * Make one such session take the recalls, for as long as the others are used. While
 * it is not advanced, changes of other clients wait for a second.
 *
 * @param event_fd  an eventfd that is written when it has work; or -1.
 */
void capstan_session_keep_grants(struct capstan_session *session, int event_fd);

/** False if that session need not be advanced until its eventfd is written. */
bool capstan_session_expects_recalls(const struct capstan_session *session);

/**
 * Give a session that is no mount's such a cache of its own, before its first request. The
 * cache works only while the program looks up many names, and is emptied afterwards.
 * While capstan_session_expects_recalls(), a thread must call capstan_session_poll_recalls().
 *
 * @return 0 or -ENOMEM.
 */
int capstan_session_fetch_ahead(struct capstan_session *session, size_t bytes);

/** Answer the recalls that have come, without waiting.
 *  @return after how many microseconds to call again; 0: none are expected. */
uint32_t capstan_session_poll_recalls(struct capstan_session *session);

/** Give up the leases of that cache for good, so that no change waits for a program that
 *  ends. This takes 0.1 s at most. */
void capstan_session_end_grants(struct capstan_session *session);

/**
 * Have `ended` called before inodes change that grants may cover, whether by another
 * client or by these sessions. It runs in any of their threads, and must not call
 * the library. A `count` of 0 stands for all inodes.
 */
void capstan_grants_on_end(struct capstan_grants *grants,
                           void (*ended)(void *ctx, uint64_t first,
                                         uint64_t count),
                           void *ctx);

/**
 * Find out whether grants cover a file's bytes and attributes.
 *
 * @param margin_ns  if they do, leases with less time left are renewed.
 * @param spare_ns_out  for so long, and the margin, `ended` precedes each change of
 *                      the file. It is always set; 0 promises nothing.
 * @return 0, also while a target is still getting to know the mount; -ENOENT;
 *         -ENOTSUP if this session gets no grants; or -ETIMEDOUT.
 */
int capstan_inode_granted(struct capstan_session *session, uint64_t ino,
                          uint64_t margin_ns, uint64_t *spare_ns_out);

/**
 * Read all of a small file from the cache, which fetches it with its neighbors if files
 * are read in the order of their creation. The caller has checked the right to read.
 *
 * @return 0, or -EAGAIN: read it in the usual way.
 */
int capstan_inode_read_small(struct capstan_session *session, uint64_t ino,
                             void *memory, size_t room, size_t *done_out);

/*
 * In sessions that use grants, lookups and changes add this to a directory's mode
 * if its ACL keeps somebody from a search that the mode seems to allow.
 */
#define CAPSTAN_MODE_RESTRICTED 0x10000u

/** True if an extended attribute of this name is an ACL. */
bool capstan_xattr_is_acl(const char *name);

/**
 * As capstan_resolve(), for a caller that will then get the attribute `name`.
 * @return also -ENODATA, if the lookup shows that there is no such ACL.
 */
int capstan_resolve_for_xattr(struct capstan_session *session, const char *path,
                              unsigned flags, const char *name,
                              uint64_t *ino_out);

/**
 * As capstan_xattr_set() for an ACL; one of length 0 is removed.
 * @param stat_out  partial, of after the change; may be NULL.
 */
int capstan_acl_set(struct capstan_session *session, uint64_t ino,
                    const char *name, const void *value, size_t len,
                    struct capstan_stat *stat_out);

/* Flags of a lock. */
#define CAPSTAN_LOCK_SHARED 1u
#define CAPSTAN_LOCK_FLOCK 2u   /* conflicts only with locks of this flag */
#define CAPSTAN_LOCK_CLOSING 4u /* tells others that it may be about to go */

struct capstan_range_lock {
    uint64_t first;
    uint64_t last; /* inclusive */
    uint32_t flags;
};

enum capstan_locks_how {
    CAPSTAN_LOCKS_TAKE, /* more than the session holds */
    CAPSTAN_LOCKS_KEEP, /* as much or less, within the lease: renew or release */
    CAPSTAN_LOCKS_TEST, /* change nothing */
};

/*
 * The complete set of locks that a session is to hold on a file; it replaces
 * the current set. Locks of one session never conflict with each other.
 */
struct capstan_locks {
    uint64_t ino;
    enum capstan_locks_how how;
    const struct capstan_range_lock *locks; /* copied by the call */
    size_t count;
};

struct capstan_lease_call;

/**
 * Begin to set a file's locks. The call lasts for the session's timeout at most.
 *
 * @param call_out  set on success only; ended by capstan_lease_call_test().
 * @return 0, -ENOLCK (more than CAPSTAN_LOCKS_MAX), -ESTALE, -ENOMEM.
 */
int capstan_locks_start(struct capstan_session *session,
                        const struct capstan_locks *locks,
                        struct capstan_lease_call **call_out);

/**
 * Start to tell the homes of these files that they are still open.
 * @return 0 or -ENOMEM; the call as above.
 */
int capstan_keep_open_start(struct capstan_session *session,
                            const uint64_t *inos, size_t count,
                            struct capstan_lease_call **call_out);

/**
 * Start to tell the homes that such files are closed, so that the room of removed
 * ones returns sooner. The session must not have them open itself.
 * @return 0 or -ENOMEM; the call as above.
 */
int capstan_keep_closed_start(struct capstan_session *session,
                              const uint64_t *inos, size_t count,
                              struct capstan_lease_call **call_out);

/**
 * Start to get a file's version, as capstan_file_version() does.
 * @param version_out  borrowed; set when the call ends with 0.
 * @return 0, -ESTALE or -ENOMEM; the call as above.
 */
int capstan_version_start(struct capstan_session *session, uint64_t ino,
                          uint64_t *version_out,
                          struct capstan_lease_call **call_out);

/** The same for its size. */
int capstan_size_start(struct capstan_session *session, uint64_t ino,
                       uint64_t *size_out,
                       struct capstan_lease_call **call_out);

/**
 * Test whether a call has ended. If so, free it and set *call_p to NULL. The
 * caller must advance the session itself.
 *
 * @param conflict_out  set with -EAGAIN; may be NULL.
 * @return -EINPROGRESS (not yet) or 0. For locks, with nothing changed: -EAGAIN
 *         (another session's lock conflicts), -EBUSY (ask again: after a
 *         takeover, holders reclaim their locks first), -ENOSPC. -ESTALE:
 *         the session's locks are lost.
 *         After -ETIMEDOUT it is unknown which locks the session holds.
 */
int capstan_lease_call_test(struct capstan_lease_call **call_p,
                            struct capstan_range_lock *conflict_out);

/** Cancel a call, before its session closes. A NULL *call_p is allowed. */
void capstan_lease_call_cancel(struct capstan_lease_call **call_p);

/**
 * Let a file's writes land only while its locks' lease lasts; later they fail with -EIO.
 *
 * @param lease_end_ns  an atomic uint64_t of CLOCK_BOOTTIME, in which 0 means no lease;
 *                      borrowed while the file is written. NULL: there is none.
 */
void capstan_file_write_under(struct capstan_file *file,
                              const void *lease_end_ns);

/**
 * Keep the changes of a program that has died from taking effect later. While this is
 * set, the session sends and repeats no change but write-backs. The calls fail with
 * -EIO once their servers do not work on them. Any thread may call this.
 *
 * @return the nanoseconds after which none of those changes can take effect.
 */
uint64_t capstan_session_withdraw(struct capstan_session *session,
                                  bool withdraws);

/**
 * Wait for the lock that capstan_file_append() takes, and keep it: the caller then
 * appends in several steps, by capstan_file_append_locked().
 *
 * @param lock_out  set on success only; ended by capstan_lock_end().
 * @return 0, -ETIMEDOUT, -ENOMEM.
 */
int capstan_file_lock_appends(struct capstan_file *file,
                              struct capstan_lock **lock_out);

/** Append while a session of this program holds that lock.
 *  @return as capstan_file_write(). */
int capstan_file_append_locked(struct capstan_file *file, const void *memory,
                               size_t length);

#define CAPSTAN_APPEND_ANYWHERE UINT64_MAX

/**
 * The same, but only if the file ends at `*offset_inout`, or that is
 * CAPSTAN_APPEND_ANYWHERE. A success sets it to where the bytes begin.
 *
 * @return as capstan_file_write(); -ESTALE if the file ends elsewhere.
 */
int capstan_file_append_at(struct capstan_file *file, const void *memory,
                           size_t length, uint64_t *offset_inout);

#define CAPSTAN_FIRST_WRITE_MAX 47104u

/**
 * Write at the start of a file that this program has just made, and sync the file in the
 * same request. That takes CAPSTAN_FIRST_WRITE_MAX bytes at most.
 *
 * @param is_synced_out  always set; false: the write is an ordinary one.
 * @return as capstan_file_write().
 */
int capstan_file_write_first(struct capstan_file *file, const void *memory,
                             size_t length, bool *is_synced_out);

/** Write bytes that a program takes for written, such as a mapping's. No quota
 *  refuses them.
 *  @return as capstan_file_write(). */
int capstan_file_write_back(struct capstan_file *file, uint64_t offset,
                            const void *memory, size_t length);

/** The same for a list of runs. */
int capstan_file_writev_back(struct capstan_file *file,
                             const struct capstan_run *runs, size_t nruns);

/*
 * These calls serve a thread that keeps requests in flight, and takes new ones
 * from other threads:
 *
 *     capstan_session_watch(session, event_fd);
 *     for (;;) {
 *         moved = capstan_session_progress(session);
 *         ...                      end what is done, start what has come
 *         if (moved == 0 && nothing has come)
 *             capstan_session_sleep(session, 20000);
 *     }
 */

/**
 * Let each write to an eventfd wake capstan_session_sleep(), for the life of
 * the session. The eventfd need not be read.
 * @return 0 or -errno.
 */
int capstan_session_watch(struct capstan_session *session, int event_fd);

/** Sleep until the session has work, the eventfd is written, or the time is over.
 *  It may end sooner. A write from before the last progress does not end it. */
void capstan_session_sleep(struct capstan_session *session,
                           uint32_t timeout_us);

/** True if capstan_request_wait() would return at once. Makes no progress. */
bool capstan_request_is_done(const struct capstan_request *request);

#ifdef __cplusplus
}
#endif

#endif
