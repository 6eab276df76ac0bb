/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Names and attributes by inode number: for callers that are given numbers and
 * names rather than paths, such as a mount.
 *
 * An inode number is good for ever: it is never given to another file, and it
 * tells which target keeps the inode. One whose file is gone gives -ESTALE.
 * The root is CAPSTAN_ROOT.
 *
 * The directory calls need write and search permission in `dir`, or return
 * -EACCES; -ESTALE if `dir` was removed; -ENOTDIR; -ENAMETOOLONG (a name over
 * 255 bytes); -EINVAL (an empty name, "." or "..", or one with a slash).
 *
 * Units    bytes, nanoseconds since the epoch.
 * Threads  as the session.
 * Failure  as the session; calls name what they add. stat_out may be NULL.
 */
#ifndef CAPSTAN_INODE_H
#define CAPSTAN_INODE_H

#include <capstan/file.h>
#include <capstan/namespace.h>
#include <capstan/session.h>

#ifdef __cplusplus
extern "C" {
#endif

#define CAPSTAN_ROOT 1ull

enum capstan_lookup_flags {
    CAPSTAN_LOOKUP_QUICK = 1, /* one call at most: stat may be partial */
};

/** Find a name in a directory; ".." is its parent. A symbolic link is not
 *  followed. @return 0, -ENOENT, -EACCES (dir may not be searched), -ESTALE
 *  (dir was removed). */
int capstan_lookup_at(struct capstan_session *session, uint64_t dir,
                      const char *name, unsigned flags,
                      struct capstan_stat *stat_out);

int capstan_inode_stat(struct capstan_session *session, uint64_t ino,
                       struct capstan_stat *stat_out);

/** The bytes that one copy of a file takes on the servers' devices, without
 *  checksums. Holes take none.
 *  @return 0, -EINVAL (no file), -ENOTSUP (it is absent or coded). */
int capstan_inode_allocated(struct capstan_session *session, uint64_t ino,
                            uint64_t *bytes_out);

/** The same as stat(2) gives it, in blocks of 512 bytes. Cannot fail: the size
 *  counts instead for a file below CAPSTAN_BLOCKS_SIZE_MIN, and where the
 *  servers do not tell within a second. */
#define CAPSTAN_BLOCKS_SIZE_MIN (1u << 20)
uint64_t capstan_stat_blocks(struct capstan_session *session,
                             const struct capstan_stat *stat);

/** Skip a hole: a file has only zeros, or has ended, from `offset` up to the
 *  result. Not every hole is found. The caller must be allowed to read the file.
 *  @param next_out  at least `offset`; UINT64_MAX if no data follow.
 *  @return as capstan_inode_allocated(), -EACCES, or -EIO for a lost part. */
int capstan_inode_next_data(struct capstan_session *session, uint64_t ino,
                            uint64_t offset, uint64_t *next_out);

/** @return as capstan_setattr(); stat_out is after the change. */
int capstan_inode_setattr(struct capstan_session *session, uint64_t ino,
                          const struct capstan_change *change,
                          struct capstan_stat *stat_out);

int capstan_inode_access(struct capstan_session *session, uint64_t ino,
                         unsigned mask);

int capstan_inode_readlink(struct capstan_session *session, uint64_t ino,
                           char *text, size_t room, size_t *len_out);

int capstan_mkdir_at(struct capstan_session *session, uint64_t dir,
                     const char *name, uint32_t mode,
                     struct capstan_stat *stat_out);
int capstan_mknod_at(struct capstan_session *session, uint64_t dir,
                     const char *name, enum capstan_type type, uint32_t mode,
                     uint64_t rdev, struct capstan_stat *stat_out);
int capstan_symlink_at(struct capstan_session *session, const char *text,
                       uint64_t dir, const char *name,
                       struct capstan_stat *stat_out);
int capstan_link_at(struct capstan_session *session, uint64_t ino,
                    uint64_t dir, const char *name,
                    struct capstan_stat *stat_out);
int capstan_unlink_at(struct capstan_session *session, uint64_t dir,
                      const char *name);
int capstan_rmdir_at(struct capstan_session *session, uint64_t dir,
                     const char *name);
int capstan_rename_at(struct capstan_session *session, uint64_t from_dir,
                      const char *from, uint64_t to_dir, const char *to,
                      unsigned flags);

/** The target that keeps a name, or would. A rename is several times cheaper if
 *  one target keeps both names. Asks no server. Until a directory has split fully, fewer
 *  targets keep its names, but two names with the same result always lie together. */
uint16_t capstan_name_target(const struct capstan_session *session, uint64_t dir,
                             const char *name);

/**
 * Open a file by number. The identity's permission is checked once, here.
 *
 * @param flags  READ, WRITE, TRUNCATE of enum capstan_open_flags.
 * @return 0, -EACCES, -EISDIR, -EINVAL (no file), -ELOOP (a symbolic link).
 */
int capstan_inode_open(struct capstan_session *session, uint64_t ino,
                       unsigned flags, struct capstan_file **file_out,
                       struct capstan_stat *stat_out);

/*
 * A file that was opened, as other sessions of the same program may open it: the
 * rights have been judged, so no server is asked. Lives without its session.
 */
struct capstan_opened;

/** @param opened_out  ended with capstan_opened_free(). @return 0, -ENOMEM. */
int capstan_file_opened(const struct capstan_file *file,
                        struct capstan_opened **opened_out);
void capstan_opened_free(struct capstan_opened **opened_p);

/** As capstan_lookup_at(); a file as if it had been opened by nobody, whose
 *  rights are judged later. @param opened_out  NULL if it is no file. */
int capstan_lookup_opened(struct capstan_session *session, uint64_t dir,
                          const char *name, unsigned flags,
                          struct capstan_stat *stat_out,
                          struct capstan_opened **opened_out);

/** May the session's identity open it, as far as was known then? @param flags
 *  READ, WRITE. @return 0, -EACCES, or -EAGAIN: its ACL decides, so call
 *  capstan_inode_open(). */
int capstan_opened_may(const struct capstan_session *session,
                       const struct capstan_opened *opened, unsigned flags);

/** @param flags  READ, WRITE, NOSYNC. @return 0, -EINVAL, -ENOMEM. */
int capstan_opened_open(struct capstan_session *session,
                        const struct capstan_opened *opened, unsigned flags,
                        struct capstan_file **file_out);

/*
 * A program that another one has started, and that goes on with an inode number,
 * may have to show servers that its user came to it by name. What it shows is a
 * text of letters and digits; worthless to other users.
 */
#define CAPSTAN_PASS_MAX 96

/** @param flags  READ, WRITE: what it was opened for; 0 for a directory.
 *  @param text  "" if there is nothing to show. */
void capstan_pass_tell(struct capstan_session *session, uint64_t ino,
                       unsigned flags, char text[CAPSTAN_PASS_MAX]);
/** Show it from now on. @return 0, -EINVAL (not such a text). */
int capstan_pass_take(struct capstan_session *session, const char *text);

/*
 * An open file, as another process of the same user and release may open it, on
 * any host of the same architecture. No server is asked, and the file need not have
 * its name any more. Copy it as bytes.
 */
struct capstan_handle {
    uint64_t opaque[64];
};

void capstan_file_handle(const struct capstan_file *file,
                         struct capstan_handle *handle_out);

/** Open it for the same access. @param path  for messages.
 *  @return 0, -EINVAL (no handle of this cluster and release), -ENOMEM. */
int capstan_handle_open(struct capstan_session *session, const char *path,
                        const struct capstan_handle *handle,
                        struct capstan_file **file_out);

/** Make a file and open it; with neither EXCL nor an obstacle, open what is
 *  there. @param layout  its mode counts. @return 0, -EEXIST (EXCL), and as
 *  capstan_inode_open(). */
int capstan_create_at(struct capstan_session *session, uint64_t dir,
                      const char *name, unsigned flags,
                      const struct capstan_layout *layout,
                      struct capstan_file **file_out,
                      struct capstan_stat *stat_out);

int capstan_inode_dir_open(struct capstan_session *session, uint64_t ino,
                           struct capstan_dir **dir_out);

/*
 * Extended attributes: names to 255 bytes that begin with "user.", "trusted."
 * (user 0) or "security."; values to CAPSTAN_XATTR_MAX. All of one inode's
 * names and values together are at most CAPSTAN_XATTRS_MAX.
 *
 * POSIX ACLs are the attributes "system.posix_acl_access" and
 * "system.posix_acl_default", in Linux's format and of at most
 * CAPSTAN_ACL_ENTRIES_MAX entries. As on Linux, an access ACL sets the mode, flags
 * are ignored, and removing a missing ACL succeeds. Symbolic links and devices
 * have none.
 */
#define CAPSTAN_ACL_ENTRIES_MAX 128
#define CAPSTAN_XATTR_MAX 4096
#define CAPSTAN_XATTRS_MAX 8192

enum capstan_xattr_flags {
    CAPSTAN_XATTR_CREATE = 1,  /* -EEXIST if it is there */
    CAPSTAN_XATTR_REPLACE = 2, /* -ENODATA if it is not */
};

/** @param room  0: only the length is wanted.
 *  @return 0, -ENODATA, -ERANGE (room too small), -EOPNOTSUPP (the name). */
int capstan_xattr_get(struct capstan_session *session, uint64_t ino,
                      const char *name, void *value, size_t room,
                      size_t *len_out);
/** @return 0, -EEXIST, -ENODATA, -EPERM, -EACCES, -ENOSPC (too many), -E2BIG,
 *          -ERANGE (name), -EOPNOTSUPP. */
int capstan_xattr_set(struct capstan_session *session, uint64_t ino,
                      const char *name, const void *value, size_t len,
                      unsigned flags);
/** Names, each with its NUL. @return 0, -ERANGE. */
int capstan_xattr_list(struct capstan_session *session, uint64_t ino,
                       char *names, size_t room, size_t *len_out);
/** @return 0, -ENODATA, -EPERM, -EACCES. */
int capstan_xattr_remove(struct capstan_session *session, uint64_t ino,
                         const char *name);

/** Copy those that may be read and set to a file that is going to replace the
 *  one that has them. If that one was imported, its successor remembers from
 *  where, for `capstan sync`. The ACL is left out, like the mode: see
 *  capstan_rights_inherit(). */
int capstan_inherit_xattrs(struct capstan_session *session, uint64_t from_ino,
                           uint64_t to_ino);

struct capstan_statfs {
    uint64_t total_bytes; /* of all targets that answer; what they share
                             counts once */
    uint64_t free_bytes;  /* with what the trash holds */
    unsigned targets;
    unsigned silent; /* targets that do not answer */
};

/** Space of the cluster. @return 0, or why no target answers: -ETIMEDOUT, ... */
int capstan_statfs(struct capstan_session *session,
                   struct capstan_statfs *statfs_out);

/* The inodes of the same file systems. Those that have no limit count as 0. */
struct capstan_inodes {
    uint64_t total;
    uint64_t free;
};

/** As capstan_statfs(), with the inodes. */
int capstan_statfs_inodes(struct capstan_session *session,
                          struct capstan_statfs *statfs_out,
                          struct capstan_inodes *inodes_out);

#ifdef __cplusplus
}
#endif

#endif
