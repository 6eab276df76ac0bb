/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Names: directories, attributes, removal.
 *
 * Paths are absolute within the cluster ("/dataset/shard-0007"), or without the
 * leading slash begin at the root too, or at the directory that
 * capstan_session_set_directory() has named. They have at most 4096 bytes, each
 * name at most 255. Symbolic
 * links on the way are followed, at most CAPSTAN_LINKS_MAX; those that begin
 * with a slash begin at the cluster's root (capstan_session_set_prefix()
 * changes that). The last name is followed where the call says so. The same
 * calls by inode number, for callers that hold no paths, are in
 * capstan/inode.h.
 *
 * Permissions are those of the session's identity (capstan_session_set_cred()).
 * Every call that walks a path may return -EACCES (a directory on the way may
 * not be searched), -ENOENT, -ENOTDIR, -ELOOP, -ENAMETOOLONG, -EXDEV (it
 * leaves the prefix) and the errors of the session; calls name only what they add.
 *
 * Units    bytes, nanoseconds since the epoch.
 * Threads  as the session.
 * Failure  as the session.
 */
#ifndef CAPSTAN_NAMESPACE_H
#define CAPSTAN_NAMESPACE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include <capstan/session.h>

#ifdef __cplusplus
extern "C" {
#endif

#define CAPSTAN_LINKS_MAX 40

enum capstan_type {
    CAPSTAN_FILE = 1,
    CAPSTAN_DIRECTORY = 2,
    CAPSTAN_SYMLINK = 3,
    CAPSTAN_FIFO = 4, /* these four are records only: nothing opens them */
    CAPSTAN_SOCKET = 5,
    CAPSTAN_CHAR = 6,
    CAPSTAN_BLOCK = 7,
};

/*
 * A file's mtime is the latest time of its columns, so after a server's clock
 * has stepped back, a write may leave it as it was. The change token covers such
 * writes: a file has not been written if its size, mtime and token are equal to
 * those taken at least 20 ms before it was read. A token can also change without
 * a write, as when a lost column comes back or the file is sealed.
 * A directory's token changes with its names and attributes.
 */
#define CAPSTAN_TOKEN_NONE 0u   /* size and mtime show every write */
#define CAPSTAN_TOKEN_SEALED 1u /* they may have missed one before the seal */

struct capstan_stat {
    uint64_t ino;
    enum capstan_type type;
    uint32_t mode; /* permission bits, 07777 */
    uint32_t uid;
    uint32_t gid;
    uint32_t nlink;
    uint32_t token; /* the change token; not set if is_partial */
    uint64_t size; /* of a file; of a symbolic link its text; a directory: 0 */
    /* since 1970; before, negative: the years 1678 to 2261 */
    int64_t atime_ns; /* as set: reading does not change it */
    int64_t mtime_ns;
    int64_t ctime_ns;
    uint64_t rdev;        /* CHAR, BLOCK: what mknod was given */
    uint32_t stripe_size; /* of a file */
    uint16_t width;
    bool is_striped;
    bool is_partial; /* size, nlink, mtime and ctime may be old: a listing or a
                        quick lookup did not ask every target; stat does */
};

/**
 * Ask for attributes, as stat(2) does.
 *
 * @param path      a last symbolic link is followed.
 * @param stat_out  gets them.
 * @return 0, -EIO (the file's size is lost).
 */
int capstan_stat(struct capstan_session *session, const char *path,
                 struct capstan_stat *stat_out);

/** As capstan_stat(), but a last symbolic link is not followed. */
int capstan_lstat(struct capstan_session *session, const char *path,
                  struct capstan_stat *stat_out);

/**
 * Make a directory.
 *
 * @param path  its parent must exist.
 * @param mode  permission bits, less the umask (CAPSTAN_MODE_EXACT: not); 0:
 *              0777.
 * @return 0, -EEXIST, -EACCES (the parent may not be written), -ENOSPC,
 *         -EDQUOT.
 */
int capstan_mkdir(struct capstan_session *session, const char *path,
                  uint32_t mode);

#define CAPSTAN_DIR_NAMES_NARROW 1500
#define CAPSTAN_XATTR_DIR_NAMES "user.capstan.dir_names"
#define CAPSTAN_MKDIR_STRICT 1u

/**
 * The same for a directory that is expected to get so many names. A directory
 * begins on one target and splits as it grows. With more than
 * CAPSTAN_DIR_NAMES_NARROW it is wide: from the start it takes a target for each
 * 32 names, or all.
 *
 * The extended attribute CAPSTAN_XATTR_DIR_NAMES of the parent, a decimal
 * number, replaces `names`, also for capstan_mkdir(). New directories inherit
 * it. Where `names` would make a wide one, that of any ancestor replaces it.
 *
 * @param path   its parent must exist.
 * @param mode   as for capstan_mkdir().
 * @param names  the number that is expected.
 * @param flags  CAPSTAN_MKDIR_STRICT: `names` wins over the attribute. With 0
 *               names the directory is narrow: it lies on 8 targets for good.
 * @return as capstan_mkdir(), or -EINVAL (flags).
 */
int capstan_mkdir_for(struct capstan_session *session, const char *path,
                      uint32_t mode, uint64_t names, unsigned flags);

/**
 * How many targets hold the names of a directory. Asks no server.
 *
 * @param ino  the directory's number.
 */
unsigned capstan_dir_width(const struct capstan_session *session, uint64_t ino);

/**
 * Remove an empty directory.
 *
 * @param path  a last symbolic link is not followed.
 * @return 0, -ENOTEMPTY, -EBUSY (the root), -EPERM (sticky), -EACCES, -EINVAL
 *         (the path ends in ".").
 */
int capstan_rmdir(struct capstan_session *session, const char *path);

/**
 * Remove a name that is no directory. doc/guarantees.md says how long an open
 * file outlives its last name.
 *
 * @param path  a last symbolic link is removed itself.
 * @return 0, -EISDIR, -EPERM (sticky), -EACCES.
 */
int capstan_unlink(struct capstan_session *session, const char *path);

enum capstan_rename_flags {
    CAPSTAN_RENAME_NOREPLACE = 1, /* -EEXIST rather than replace */
    CAPSTAN_RENAME_EXCHANGE = 2,  /* both exist and change places */
};

/**
 * Rename; replaces a file, or an empty directory by a directory. Both names
 * change in one step, for all clients.
 *
 * @param from   the old path; a last symbolic link is renamed itself.
 * @param to     the new path, and not a directory to move it into.
 * @param flags  0, or one of enum capstan_rename_flags.
 * @return 0, -EEXIST (NOREPLACE), -ENOTEMPTY, -EISDIR or -ENOTDIR (`to` cannot
 *         be replaced), -EINVAL (into itself; flags), -EBUSY (the root), -EPERM
 *         (sticky), -EACCES, -ENOSPC, -EDQUOT (into a full project), -ENOTSUP
 *         (flag).
 */
int capstan_rename(struct capstan_session *session, const char *from,
                   const char *to, unsigned flags);

/**
 * Give a file another name.
 *
 * @param from  the file; a last symbolic link is not followed.
 * @param to    the new path.
 * @return 0, -EEXIST, -EPERM (a directory), -EMLINK, -EACCES, -ENOSPC, -EDQUOT.
 */
int capstan_link(struct capstan_session *session, const char *from,
                 const char *to);

/**
 * Make a symbolic link.
 *
 * @param text  where it leads, 1 .. 4095 bytes.
 * @param path  the new link.
 * @return 0, -EEXIST, -ENAMETOOLONG, -ENOENT (an empty text), -EACCES, -ENOSPC,
 *         -EDQUOT.
 */
int capstan_symlink(struct capstan_session *session, const char *text,
                    const char *path);

/**
 * Read a symbolic link.
 *
 * @param path     the link.
 * @param text     gets its text, without a NUL.
 * @param room     the size of `text`; a longer text is cut.
 * @param len_out  gets the number of bytes stored.
 * @return 0, -EINVAL (no symbolic link).
 */
int capstan_readlink(struct capstan_session *session, const char *path,
                     char *text, size_t room, size_t *len_out);

/**
 * Make a FIFO, socket, device record, or an empty file.
 *
 * @param path  the new name.
 * @param type  any but CAPSTAN_DIRECTORY and CAPSTAN_SYMLINK.
 * @param mode  permission bits, less the umask (CAPSTAN_MODE_EXACT: not).
 * @param rdev  a device's number.
 * @return 0, -EEXIST, -EPERM (a device, and not user 0), -EINVAL (type),
 *         -EACCES, -ENOSPC, -EDQUOT.
 */
int capstan_mknod(struct capstan_session *session, const char *path,
                  enum capstan_type type, uint32_t mode, uint64_t rdev);

/* What to change; 0 in `valid` leaves a thing as it is. */
enum capstan_change_valid {
    CAPSTAN_SET_MODE = 1,
    CAPSTAN_SET_UID = 2,
    CAPSTAN_SET_GID = 4,
    CAPSTAN_SET_ATIME = 8,      /* to atime_ns */
    CAPSTAN_SET_MTIME = 16,     /* to mtime_ns */
    CAPSTAN_SET_ATIME_NOW = 32, /* to the server's time */
    CAPSTAN_SET_MTIME_NOW = 64,
    CAPSTAN_SET_SIZE = 128,
};

struct capstan_change {
    unsigned valid; /* enum capstan_change_valid */
    uint32_t mode;
    uint32_t uid;
    uint32_t gid;
    int64_t atime_ns;
    int64_t mtime_ns;
    uint64_t size;
};

enum capstan_path_flags { CAPSTAN_NOFOLLOW = 1 };

/**
 * Change attributes, all or none. Clears set-user-id and set-group-id when
 * owner or size of a file change, as POSIX says.
 *
 * @param path    a last symbolic link is followed, unless `flags` forbids it.
 * @param flags   0 or CAPSTAN_NOFOLLOW.
 * @param change  the new values, of which `valid` selects.
 * @return 0, -EPERM (not the owner; the size of a sealed file), -EACCES (times
 *         to now, or size, without write permission), -EISDIR or -EINVAL (the
 *         size of no regular file), -EFBIG.
 */
int capstan_setattr(struct capstan_session *session, const char *path,
                    unsigned flags, const struct capstan_change *change);

/**
 * Check the rights of the session's identity, as access(2) does.
 *
 * @param path  a last symbolic link is followed.
 * @param mask  R_OK | W_OK | X_OK as 4, 2, 1; 0: does it exist?
 * @return 0, -EACCES.
 */
int capstan_access(struct capstan_session *session, const char *path,
                   unsigned mask);

/**
 * The inode number behind a path, for the calls of capstan/inode.h.
 *
 * @param path     a last symbolic link is followed, unless `flags` forbids it.
 * @param flags    0 or CAPSTAN_NOFOLLOW.
 * @param ino_out  gets the number.
 * @return 0, or an error of the path.
 */
int capstan_resolve(struct capstan_session *session, const char *path,
                    unsigned flags, uint64_t *ino_out);

/**
 * The directory that holds a path's last name, and that name.
 *
 * @param path      its last name need not exist.
 * @param dir_out   gets the directory's inode number.
 * @param name_out  256 bytes; "" for the root.
 * @return 0, or an error of the path.
 */
int capstan_resolve_parent(struct capstan_session *session, const char *path,
                           uint64_t *dir_out, char *name_out);

/*
 * Listing.
 */
struct capstan_dir;

struct capstan_dirent {
    const char *name; /* valid until the next call on the directory */
    struct capstan_stat stat;
    bool has_size;   /* false: ask capstan_lstat(); of a striped file the size
                        may be missing, of any entry all but ino and type */
    uint64_t cookie; /* capstan_dir_seek() to it goes on behind this entry */
};

/**
 * Open a directory for listing. "." and ".." are not listed.
 *
 * @param path     a last symbolic link is followed.
 * @param dir_out  set on success only; ended with capstan_dir_close().
 * @return 0, -ENOENT, -ENOTDIR, -EACCES.
 */
int capstan_dir_open(struct capstan_session *session, const char *path,
                     struct capstan_dir **dir_out);

/** From now on, do without the sizes and times of files that are not sealed,
 *  which cost a server more than their names. Their stat is partial. */
void capstan_dir_skip_sizes(struct capstan_dir *dir);

/**
 * The next entry, in no order. Entries that stay during the listing are seen
 * once, whatever comes and goes.
 *
 * @param entry_out  gets it.
 * @return 0, -ENOENT (the listing has ended), or an error of the session.
 */
int capstan_dir_read(struct capstan_dir *dir, struct capstan_dirent *entry_out);

#define CAPSTAN_COOKIE_MIN 15

/**
 * Go on behind an entry, also in another opening of the directory, or after
 * that entry was removed.
 *
 * @param cookie  the entry's; 0: from the start. Cookies lie above
 *                CAPSTAN_COOKIE_MIN and below 2^63; smaller ones are the
 *                caller's.
 */
void capstan_dir_seek(struct capstan_dir *dir, uint64_t cookie);

/** The inode number of the directory. */
uint64_t capstan_dir_ino(const struct capstan_dir *dir);

/**
 * End a listing.
 *
 * @param dir_p  becomes NULL, and may be so.
 */
void capstan_dir_close(struct capstan_dir **dir_p);

#ifdef __cplusplus
}
#endif

#endif
