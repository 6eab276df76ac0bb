/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Names and attributes below the prefix: each call is one of the library's.
 *
 * Calls that exist for paths and for descriptors come as one function with both
 * a way and an open file, of which one is NULL.
 */
#include "preload/preload.h"

#include "base/clock.h"
#include "posix/attr.h"
#include "preload/real.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/statfs.h>
#include <sys/sysmacros.h>
#include <sys/xattr.h>
#include <time.h>
#include <unistd.h>

#include <capstan/mount.h>

#include "base/own_xattrs.h"

#define MAGIC 0x43415053 /* f_type: "CAPS" */
/* Linux's last anonymous device. ls(1) takes device 0 for one without ACLs. */
#define DEVICE makedev(0, 0xfffff)

/* Do something with way->path inside the session: what follows runs with
 * `session` set and sets rc. */
#define INSIDE(rc, session, way, what)                                         \
    do {                                                                       \
        (rc) = px_enter_at((way), &(session));                                 \
        if ((rc) == 0) {                                                       \
            (rc) = (what);                                                     \
            px_leave();                                                        \
        }                                                                      \
    } while (0)

static unsigned path_flags(const struct px_way *way)
{
    return way->how & PX_FOLLOW ? 0 : CAPSTAN_NOFOLLOW;
}

/* Pass on the result of a stat, and count the blocks. Call it with the session. */
static long tell_stat(struct capstan_session *session, long rc,
                      const struct capstan_stat *stat, struct stat *attr_out)
{
    if (rc == 0) {
        attr_set(attr_out, stat, ATTR_IO_LIBRARY);
        attr_out->st_dev = DEVICE;
        attr_out->st_blocks = (blkcnt_t)capstan_stat_blocks(session, stat);
    }
    return rc;
}

long px_stat(struct px_way *way, struct stat *attr_out)
{
    struct capstan_session *session;
    struct capstan_stat stat;
    long rc;

    INSIDE(rc, session, way,
           tell_stat(session,
                     way->how & PX_FOLLOW
                         ? capstan_stat(session, way->path, &stat)
                         : capstan_lstat(session, way->path, &stat),
                     &stat, attr_out));
    return rc;
}

long px_fstat(struct px_open *open, struct stat *attr_out)
{
    struct capstan_session *session;
    struct capstan_stat stat;
    long rc = px_enter(&session);

    if (rc != 0)
        return rc;
    rc = capstan_inode_stat(session, open->ino, &stat);
    rc = tell_stat(session, rc, &stat, attr_out);
    px_leave();
    if (rc == 0 && (open->flags & O_ACCMODE) == O_WRONLY)
        attr_out->st_blksize = ATTR_IO_WRITES;
    else if (rc == 0 && (open->flags & O_ACCMODE) == O_RDWR && stat.size > 0)
        attr_out->st_blksize = ATTR_IO_DAEMON;
    return rc;
}

static void set_time(struct statx_timestamp *out, const struct timespec *time)
{
    out->tv_sec = time->tv_sec;
    out->tv_nsec = (uint32_t)time->tv_nsec;
}

static void set_statx(struct statx *out, const struct stat *attr)
{
    memset(out, 0, sizeof(*out));
    out->stx_mask = STATX_BASIC_STATS;
    out->stx_blksize = (uint32_t)attr->st_blksize;
    out->stx_nlink = (uint32_t)attr->st_nlink;
    out->stx_uid = attr->st_uid;
    out->stx_gid = attr->st_gid;
    out->stx_mode = (uint16_t)attr->st_mode;
    out->stx_ino = attr->st_ino;
    out->stx_size = (uint64_t)attr->st_size;
    out->stx_blocks = (uint64_t)attr->st_blocks;
    out->stx_dev_major = major(attr->st_dev);
    out->stx_dev_minor = minor(attr->st_dev);
    out->stx_rdev_major = major(attr->st_rdev);
    out->stx_rdev_minor = minor(attr->st_rdev);
    set_time(&out->stx_atime, &attr->st_atim);
    set_time(&out->stx_mtime, &attr->st_mtim);
    set_time(&out->stx_ctime, &attr->st_ctim);
}

long px_statx(struct px_way *way, struct statx *out)
{
    struct stat attr;
    long rc = px_stat(way, &attr);

    if (rc == 0)
        set_statx(out, &attr);
    return rc;
}

long px_resolve(struct px_way *way, uint64_t *ino_out)
{
    struct capstan_session *session;
    long rc;

    INSIDE(rc, session, way,
           capstan_resolve(session, way->path, path_flags(way), ino_out));
    return rc;
}

long px_watch(struct px_way *way)
{
    uint64_t ino;
    long rc = px_resolve(way, &ino);

    return rc != 0 ? rc : -EOPNOTSUPP;
}

long px_statvfs(struct px_way *way, struct px_open *open, struct statvfs *out)
{
    struct capstan_session *session;
    uint64_t ino = open != NULL ? open->ino : 0;
    long rc = open == NULL ? px_resolve(way, &ino) : 0;

    if (rc == 0)
        rc = px_enter(&session);
    if (rc != 0)
        return rc;
    rc = attr_statvfs(session, ino, out);
    px_leave();
    return rc;
}

long px_statfs(struct px_way *way, struct px_open *open, struct statfs *out)
{
    struct statvfs space;
    long rc = px_statvfs(way, open, &space);

    if (rc != 0)
        return rc;
    memset(out, 0, sizeof(*out));
    out->f_type = MAGIC;
    out->f_bsize = (long)space.f_bsize;
    out->f_frsize = (long)space.f_frsize;
    out->f_blocks = space.f_blocks;
    out->f_bfree = space.f_bfree;
    out->f_bavail = space.f_bavail;
    out->f_files = space.f_files;
    out->f_ffree = space.f_ffree;
    out->f_namelen = (long)space.f_namemax;
    return 0;
}

/* What the cluster allows; the rest are answers about any directory. */
long px_limit(int name)
{
    switch (name) {
    case _PC_NAME_MAX:
        return 255;
    case _PC_PATH_MAX:
        return PATH_MAX;
    case _PC_LINK_MAX:
        return 65000;
    case _PC_FILESIZEBITS:
        return 64;
    default:
        return px_real()->pathconf("/", name);
    }
}

static int access_in(struct capstan_session *session, const struct px_way *way,
                     unsigned mask)
{
    uint64_t ino;
    int rc;

    if (way->how & PX_FOLLOW)
        return capstan_access(session, way->path, mask);
    rc = capstan_resolve(session, way->path, CAPSTAN_NOFOLLOW, &ino);
    return rc != 0 ? rc : capstan_inode_access(session, ino, mask);
}

/* The real user and group, with the process's supplementary groups. */
static void become_real(struct capstan_session *session)
{
    struct capstan_cred cred = {.uid = getuid(), .gid = getgid()};
    int count = getgroups(0, NULL);
    gid_t *groups = count > 0 ? calloc((size_t)count, sizeof(*groups)) : NULL;

    count = groups != NULL ? getgroups(count, groups) : 0;
    cred.groups = groups;
    cred.ngroups = count > 0 ? (size_t)count : 0;
    capstan_session_set_cred(session, &cred);
    free(groups);
}

/* access(2) asks for the real user, which the session is made to be meanwhile.
 */
long px_access(struct px_way *way, int mask, bool is_real)
{
    struct capstan_session *session;
    long rc;

    if ((mask & ~(R_OK | W_OK | X_OK)) != 0)
        return -EINVAL;
    is_real = is_real && (getuid() != geteuid() || getgid() != getegid());
    rc = px_enter_at(way, &session);
    if (rc != 0)
        return rc;
    if (is_real)
        become_real(session);
    rc = access_in(session, way, (unsigned)mask);
    if (is_real)
        capstan_session_set_cred(session, NULL);
    px_leave();
    return rc;
}

long px_mkdir(struct px_way *way, mode_t mode)
{
    struct capstan_session *session;
    long rc;

    if (way->is_scheme)
        return px_scheme_make();
    INSIDE(rc, session, way,
           capstan_mkdir(session, way->path, px_mode(mode & 01777)));
    return rc;
}

long px_mknod(struct px_way *way, mode_t mode, dev_t rdev)
{
    struct capstan_session *session;
    long rc;

    INSIDE(rc, session, way,
           capstan_mknod(session, way->path, attr_type_of(mode), px_mode(mode),
                         rdev));
    return rc;
}

long px_rmdir(struct px_way *way)
{
    struct capstan_session *session;
    long rc;

    INSIDE(rc, session, way, capstan_rmdir(session, way->path));
    return rc;
}

long px_unlink(struct px_way *way)
{
    struct capstan_session *session;
    long rc;

    INSIDE(rc, session, way, capstan_unlink(session, way->path));
    return rc;
}

long px_unlinkat(struct px_way *way, int flags)
{
    if ((flags & ~AT_REMOVEDIR) != 0)
        return -EINVAL;
    return flags & AT_REMOVEDIR ? px_rmdir(way) : px_unlink(way);
}

long px_symlink(const char *text, struct px_way *way)
{
    struct capstan_session *session;
    long rc;

    INSIDE(rc, session, way, capstan_symlink(session, text, way->path));
    return rc;
}

long px_readlink(struct px_way *way, char *text, size_t room)
{
    struct capstan_session *session;
    size_t len = 0;
    long rc;

    if (room == 0)
        return -EINVAL;
    INSIDE(rc, session, way,
           capstan_readlink(session, way->path, text, room, &len));
    return rc != 0 ? rc : (long)len;
}

static long px_change(struct px_way *way, struct px_open *open,
                      const struct capstan_change *change)
{
    struct capstan_session *session;
    long rc;

    if (open != NULL && (open->flags & O_PATH))
        return -EBADF;
    rc = open != NULL ? px_enter(&session) : px_enter_at(way, &session);
    if (rc != 0)
        return rc;
    rc = open != NULL
             ? capstan_inode_setattr(session, open->ino, change, NULL)
             : capstan_setattr(session, way->path, path_flags(way), change);
    px_leave();
    return rc;
}

long px_chmod(struct px_way *way, struct px_open *open, mode_t mode)
{
    const struct capstan_change change = {.valid = CAPSTAN_SET_MODE,
                                          .mode = mode & 07777};

    return px_change(way, open, &change);
}

long px_chown(struct px_way *way, struct px_open *open, uid_t uid, gid_t gid)
{
    struct capstan_change change = {.uid = uid, .gid = gid};

    if (uid != (uid_t)-1)
        change.valid |= CAPSTAN_SET_UID;
    if (gid != (gid_t)-1)
        change.valid |= CAPSTAN_SET_GID;
    return px_change(way, open, &change);
}

static int take_time(const struct timespec *time, unsigned is_set,
                     unsigned is_now, struct capstan_change *change,
                     int64_t *ns_out)
{
    if (time == NULL || time->tv_nsec == UTIME_NOW) {
        change->valid |= is_now;
        return 0;
    }
    if (time->tv_nsec == UTIME_OMIT)
        return 0;
    if (time->tv_nsec < 0 || time->tv_nsec >= 1000000000)
        return -EINVAL;
    change->valid |= is_set;
    *ns_out = clock_stamp(time);
    return 0;
}

long px_times(struct px_way *way, struct px_open *open,
              const struct timespec times[2])
{
    struct capstan_change change = {.valid = 0};
    int rc = take_time(times, CAPSTAN_SET_ATIME, CAPSTAN_SET_ATIME_NOW, &change,
                       &change.atime_ns);

    if (rc == 0)
        rc = take_time(times != NULL ? &times[1] : NULL, CAPSTAN_SET_MTIME,
                       CAPSTAN_SET_MTIME_NOW, &change, &change.mtime_ns);
    return rc != 0 ? rc : px_change(way, open, &change);
}

long px_truncate(struct px_way *way, off_t size)
{
    const struct capstan_change change = {.valid = CAPSTAN_SET_SIZE,
                                          .size = (uint64_t)size};

    return size < 0 ? -EINVAL : px_change(way, NULL, &change);
}

/* Enter the session with the number of what a call is about.
 * @param wanted  the attribute that it reads, or "". */
static long enter_with(struct px_way *way, const struct px_open *open,
                       const char *wanted, struct capstan_session **session_out,
                       uint64_t *ino_out)
{
    long rc;

    if (open != NULL) {
        *ino_out = open->ino;
        return px_enter(session_out);
    }
    rc = px_enter_at(way, session_out);
    if (rc != 0)
        return rc;
    rc = capstan_resolve_for_xattr(*session_out, way->path, path_flags(way),
                                   wanted, ino_out);
    if (rc != 0)
        px_leave();
    return rc;
}

long px_xattr_get(struct px_way *way, struct px_open *open, const char *name,
                  void *value, size_t room)
{
    struct capstan_session *session;
    uint64_t ino = 0;
    size_t len = 0;
    long rc = enter_with(way, open, name, &session, &ino);

    if (rc != 0)
        return rc;
    rc = capstan_xattr_get(session, ino, name, value, room, &len);
    px_leave();
    if (rc == -ENODATA && strcmp(name, "security.selinux") == 0)
        return -EOPNOTSUPP; /* or `ls -l` would ask for each file's label */
    return rc != 0 ? rc : (long)len;
}

long px_xattr_list(struct px_way *way, struct px_open *open, char *names,
                   size_t room)
{
    struct capstan_session *session;
    uint64_t ino = 0;
    size_t len = 0;
    long rc = enter_with(way, open, "", &session, &ino);

    if (rc != 0)
        return rc;
    rc = capstan_xattr_list(session, ino, names, room, &len);
    px_leave();
    if (rc == 0 && room > 0)
        len = own_xattrs_hide(names, len);
    return rc != 0 ? rc : (long)len;
}

long px_xattr_set(struct px_way *way, struct px_open *open, const char *name,
                  const void *value, size_t len, int how)
{
    struct capstan_session *session;
    unsigned ours = 0;
    uint64_t ino = 0;
    long rc = enter_with(way, open, "", &session, &ino);

    if (rc != 0)
        return rc;
    if (how & XATTR_CREATE)
        ours |= CAPSTAN_XATTR_CREATE;
    if (how & XATTR_REPLACE)
        ours |= CAPSTAN_XATTR_REPLACE;
    rc = capstan_xattr_set(session, ino, name, value, len, ours);
    px_leave();
    return rc;
}

long px_xattr_remove(struct px_way *way, struct px_open *open, const char *name)
{
    struct capstan_session *session;
    uint64_t ino = 0;
    long rc = enter_with(way, open, "", &session, &ino);

    if (rc != 0)
        return rc;
    rc = capstan_xattr_remove(session, ino, name);
    px_leave();
    return rc;
}
