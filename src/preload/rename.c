/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Wrapped calls with two paths: rename and link.
 *
 * The happy path: each path is walked to its last name; if both end in the
 * cluster, the library acts on the two names; if neither, the kernel does.
 *
 * Possible failure modes are: only one path ends in the cluster (-EXDEV).
 */
#include "preload/preload.h"

#include "preload/real.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

struct end {
    struct px_way way;
    bool is_inode;   /* what it stands for is wanted, not the name */
    bool is_slashed; /* must stand for a directory */
    uint64_t ino;    /* that, or the directory of: */
    char name[256];
};

static void begin(struct end *end, int dirfd, const char *path, unsigned how)
{
    size_t len = path != NULL ? strlen(path) : 0;

    px_begin(&end->way, dirfd, path, how);
    end->is_slashed = len > 0 && path[len - 1] == '/';
}

static long settle(struct end *end)
{
    long rc = 0;

    if (!end->is_inode)
        return px_settle(&end->way, &end->ino, end->name);
    do {
        if (!end->way.is_ours)
            return 0;
        rc = px_resolve(&end->way, &end->ino);
    } while (px_leads_on(&end->way, &rc));
    return rc;
}

typedef long two_fn(struct capstan_session *session, const struct end *from,
                    const struct end *to, unsigned flags);
typedef int kernel_fn(int from_dir, const char *from, int to_dir,
                      const char *to, int flags);

static bool may_be_stale(long rc)
{
    return rc == -ENOENT || rc == -ENOTDIR || rc == -ESTALE;
}

/*
 * Act on two paths in the cluster. If cached lookups may have been stale, walk
 * both again and retry once.
 */
static long act_here(struct end *from, struct end *to, unsigned flags,
                     two_fn *act)
{
    struct capstan_session *session;
    long rc = 0;

    for (int i = 0; i < 2; i++) {
        if (i > 0)
            rc = settle(from);
        if (i > 0 && rc == 0)
            rc = settle(to);
        if (rc == 0)
            rc = px_enter(&session);
        if (rc != 0)
            return rc;
        rc = act(session, from, to, flags);
        if (may_be_stale(rc))
            capstan_session_forget(session);
        px_leave();
        if (!may_be_stale(rc))
            break;
    }
    return rc;
}

static long act_on(struct end *from, struct end *to, unsigned flags,
                   two_fn *act, kernel_fn *kernel)
{
    bool is_mixed;
    long rc;

    do {
        rc = settle(from);
        if (rc == 0)
            rc = settle(to);
        if (rc != 0)
            return rc;
        if (from->way.is_ours && to->way.is_ours)
            return act_here(from, to, flags, act);
        is_mixed = from->way.is_ours != to->way.is_ours;
        rc = is_mixed
                 ? -ENOENT /* the other may lead here */
                 : px_code(kernel(from->way.dirfd, from->way.path,
                                  to->way.dirfd, to->way.path, (int)flags));
    } while (px_leads_on(&from->way, &rc) || px_leads_on(&to->way, &rc));
    return is_mixed ? -EXDEV : rc;
}

/* Look a name up. @return 1 for a directory, 0 for another type, or a code. */
static long is_directory(struct capstan_session *session, const struct end *end)
{
    struct capstan_stat stat;
    long rc = capstan_lookup_at(session, end->ino, end->name,
                                CAPSTAN_LOOKUP_QUICK, &stat);

    return rc != 0 ? rc : stat.type == CAPSTAN_DIRECTORY;
}

static long rename_here(struct capstan_session *session, const struct end *from,
                        const struct end *to, unsigned flags)
{
    unsigned ours = 0;
    long rc = 1;

    if ((flags & ~(unsigned)(RENAME_NOREPLACE | RENAME_EXCHANGE)) != 0)
        return -EINVAL;
    if (flags & RENAME_NOREPLACE)
        ours |= CAPSTAN_RENAME_NOREPLACE;
    if (flags & RENAME_EXCHANGE)
        ours |= CAPSTAN_RENAME_EXCHANGE;
    if (*from->name == '\0' || *to->name == '\0')
        return -EBUSY;
    if (from->is_slashed || to->is_slashed)
        rc = is_directory(session, from);
    if (rc <= 0)
        return rc == 0 ? -ENOTDIR : rc;
    px_cwd_renamed();
    return capstan_rename_at(session, from->ino, from->name, to->ino, to->name,
                             ours);
}

static int kernel_rename(int from_dir, const char *from, int to_dir,
                         const char *to, int flags)
{
    return px_real()->renameat2(from_dir, from, to_dir, to, (unsigned)flags);
}

PX_EXPORT int renameat2(int from_dir, const char *from, int to_dir,
                        const char *to, unsigned flags)
{
    int saved_errno = errno;
    struct end ends[2] = {{.is_inode = false}};

    begin(&ends[0], from_dir, from, 0);
    begin(&ends[1], to_dir, to, 0);
    return (int)px_result(
        act_on(&ends[0], &ends[1], flags, rename_here, kernel_rename),
        saved_errno);
}

PX_EXPORT int renameat(int from_dir, const char *from, int to_dir,
                       const char *to)
{
    return renameat2(from_dir, from, to_dir, to, 0);
}

PX_EXPORT int rename(const char *from, const char *to)
{
    return renameat2(AT_FDCWD, from, AT_FDCWD, to, 0);
}

static long link_here(struct capstan_session *session, const struct end *from,
                      const struct end *to, unsigned flags)
{
    long rc;

    if ((flags & ~(unsigned)(AT_SYMLINK_FOLLOW | AT_EMPTY_PATH)) != 0)
        return -EINVAL;
    if (*to->name == '\0')
        return -EEXIST;
    if (to->is_slashed) { /* only mkdir(2) makes such a name */
        rc = is_directory(session, to);
        return rc >= 0 ? -EEXIST : rc;
    }
    return capstan_link_at(session, from->ino, to->ino, to->name, NULL);
}

PX_EXPORT int linkat(int from_dir, const char *from, int to_dir, const char *to,
                     int flags)
{
    int saved_errno = errno;
    struct end ends[2] = {{.is_inode = true}};
    unsigned how = (flags & AT_SYMLINK_FOLLOW ? PX_FOLLOW : 0) |
                   (flags & AT_EMPTY_PATH ? PX_EMPTY : 0);

    begin(&ends[0], from_dir, from, how);
    begin(&ends[1], to_dir, to, 0);
    return (int)px_result(act_on(&ends[0], &ends[1], (unsigned)flags, link_here,
                                 px_real()->linkat),
                          saved_errno);
}

PX_EXPORT int link(const char *from, const char *to)
{
    return linkat(AT_FDCWD, from, AT_FDCWD, to, 0);
}
