/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * output_overwrite() replaces an existing file with a successor, which inherits
 * its attributes and takes its name at the end. A new name also gets its file
 * only at the end, so that a kill leaves no truncated file.
 *
 * A file is overwritten in place instead if it has several names, if its owner
 * cannot be kept, if its directory may not be written, or if there is no room
 * for both. A sealed file always gets a successor, since its other names are
 * other versions.
 */
#include "transfer/fs/file.h"

#include "base/linux.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <sys/xattr.h>
#include <unistd.h>

#include <capstan/inode.h>
#include <capstan/upkeep.h>

#include "transfer/fs/acls.h"
#include "transfer/fs/fs.h"
#include "console/tool.h"

#define LARGE (1u << 20) /* bytes from which room and litter matter */
#define SWEEP_NAMES 1000

struct old_file {
    const struct side *side;
    char path[PATH_MAX]; /* behind its symbolic links */
    struct capstan_stat stat;
    bool is_descriptor; /* /dev/stdout and the like */
    bool is_sealed;
};

/* Open the destination in place, creating or truncating it. */
static int open_in_place(struct output *out, const struct side *side,
                         const char *path, const struct capstan_layout *layout)
{
    *out->temporary = '\0';
    tool_path(out->path, "%s", path);
    out->is_made = out->is_new = false;
    if (side->session != NULL)
        return capstan_file_open(side->session, path,
                                 CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_CREATE |
                                     CAPSTAN_OPEN_TRUNCATE |
                                     CAPSTAN_OPEN_ANNOUNCE,
                                 layout, &out->file.remote);
    out->file.fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC | O_TRUNC,
                        layout->mode & 0777);
    return out->file.fd >= 0 ? 0 : -errno;
}

static void parent_of(const char *path, char *parent)
{
    tool_path(parent, "%.*s.", (int)(basename(path) - path), path);
}

static int statfs_parent(const char *path, struct statfs *fs_out)
{
    char parent[PATH_MAX];

    parent_of(path, parent);
    return statfs(parent, fs_out);
}

/* Follow the symbolic links at the end of the path.
 * @return -ENOENT: the name is free. -ENOLINK: it is a dangling link. */
static int follow_links(struct old_file *old)
{
    for (int links = 0; links <= CAPSTAN_LINKS_MAX; links++) {
        int rc = side_stat(old->side, old->path, false, &old->stat);
        char text[PATH_MAX];
        struct statfs fs;
        size_t kept;

        if (rc == -ENOENT && links > 0)
            return -ENOLINK;
        if (rc != 0 || old->stat.type != CAPSTAN_SYMLINK)
            return rc;
        old->is_descriptor = old->side->session == NULL &&
                             statfs_parent(old->path, &fs) == 0 &&
                             fs.f_type == PROC_SUPER_MAGIC;
        if (old->is_descriptor ||
            (rc = side_readlink(old->side, old->path, text, sizeof(text))) != 0)
            return rc;
        kept = *text == '/' ? 0 : (size_t)(basename(old->path) - old->path);
        if (kept + strlen(text) >= PATH_MAX)
            return -ENAMETOOLONG;
        memcpy(old->path + kept, text, strlen(text) + 1);
    }
    return -ELOOP;
}

/* Check that the old file may be written, or is sealed; otherwise it must not
 * be replaced either. A sealed file gives EPERM, also on a mount. */
static int check_writable(struct old_file *old)
{
    const struct capstan_stat *st = &old->stat;
    struct capstan_file *file;
    int rc = 0;

    if (st->nlink == 1 && st->uid == geteuid() && (st->mode & 0200) != 0 &&
        (st->gid == getegid() || group_member(st->gid)))
        return 0;
    if (old->side->session != NULL) {
        rc = capstan_file_open(old->side->session, old->path,
                               CAPSTAN_OPEN_WRITE, NULL, &file);
        if (rc == 0)
            capstan_file_close(&file);
    } else {
        int fd = open(old->path, O_WRONLY | O_CLOEXEC);

        if (fd < 0)
            rc = -errno;
        else
            close(fd);
    }
    old->is_sealed = rc == -EPERM;
    return old->is_sealed ? 0 : rc;
}

/* True if the new file fits only once the old one is gone. */
static bool fits_only_alone(const struct old_file *old, uint64_t size)
{
    struct capstan_statfs cluster;
    struct statfs fs;
    uint64_t room;

    if (size < LARGE || size == UINT64_MAX || old->stat.size < LARGE)
        return false;
    if (old->side->session == NULL && statfs_parent(old->path, &fs) == 0)
        room = fs.f_bavail * (uint64_t)fs.f_frsize;
    else if (old->side->session != NULL &&
             capstan_statfs(old->side->session, &cluster) == 0 &&
             cluster.silent == 0)
        room = cluster.free_bytes;
    else
        return false;
    return size > room && size - room <= old->stat.size;
}

static bool is_mount_point(const struct old_file *old)
{
    struct statx st;

    return old->side->session == NULL &&
           statx(AT_FDCWD, old->path, 0, 0, &st) == 0 &&
           (st.stx_attributes & STATX_ATTR_MOUNT_ROOT) != 0;
}

/* Say why a rename cannot replace the file; NULL: it can. */
static const char *obstacle(const struct old_file *old, uint64_t size)
{
    if (old->stat.type == CAPSTAN_BLOCK)
        return "is a device";
    if (old->is_sealed)
        return NULL;
    if (old->stat.nlink > 1)
        return "has other names";
    if (is_mount_point(old))
        return "is a mount point";
    return fits_only_alone(old, size) ? "leaves no room for a second file"
                                      : NULL;
}

struct sweep {
    const struct side *side;
    const char *parent;
    bool is_by_age; /* else only those of this host's ended processes go */
    unsigned names;
};

static int sweep_name(void *ctx, const struct capstan_dirent *found)
{
    struct sweep *sweep = ctx;
    struct capstan_stat st;
    char path[PATH_MAX];

    if (fs_is_temporary(found->name)) {
        tool_path(path, "%s/%s", sweep->parent, found->name);
        if (side_stat(sweep->side, path, false, &st) == 0 &&
            fs_is_abandoned(&(struct fs_entry){
                .key = found->name,
                .ctime_ns = st.ctime_ns,
                .mtime_ns = sweep->is_by_age ? st.mtime_ns : INT64_MAX}))
            side_unlink(sweep->side, path);
    }
    return ++sweep->names == SWEEP_NAMES;
}

void file_sweep(const struct side *side, const char *directory)
{
    struct sweep sweep = {side, directory, true, 0};

    side_each(side, directory, false, sweep_name, &sweep);
}

/* Remove abandoned temporary files from the file's directory, unless this
 * thread has swept that directory last. */
static void sweep_beside(const struct old_file *old, bool is_by_age)
{
    static thread_local char last[PATH_MAX];
    char parent[PATH_MAX];
    struct sweep sweep = {old->side, parent, is_by_age, 0};

    parent_of(old->path, parent);
    if (strcmp(parent, last) != 0)
        side_each(old->side, parent, false, sweep_name, &sweep);
    memcpy(last, parent, sizeof(last));
}

/* Copy the extended attributes. Those that only user 0 may set are left out. */
static void inherit_xattrs_here(const struct old_file *old, int fd)
{
    char names[XATTR_LIST_MAX], value[XATTR_SIZE_MAX];
    ssize_t total = listxattr(old->path, names, sizeof(names));

    for (ssize_t at = 0; at < total; at += (ssize_t)strlen(names + at) + 1) {
        ssize_t len = getxattr(old->path, names + at, value, sizeof(value));

        if (len >= 0 && strcmp(names + at, "security.capability") != 0 &&
            strcmp(names + at, ACL_XATTR_ACCESS) != 0)
            fsetxattr(fd, names + at, value, (size_t)len, 0);
    }
}

/* Give a successor the old file's extended attributes and rights.
 * @return 0, -EPERM (owner or group cannot be kept), or another failure. */
static int inherit(const struct old_file *old, const struct output *out)
{
    const struct side_target to = {old->side->session, old->path, out->file.fd,
                                   out->stat.ino, NULL};
    struct rights rights;
    int rc = acls_read_rights(
        &(struct side_entry){*old->side, old->path, old->stat}, &rights);

    if (rc == 0 && to.session != NULL)
        rc = capstan_inherit_xattrs(to.session, old->stat.ino, to.ino);
    else if (rc == 0)
        inherit_xattrs_here(old, to.fd);
    rights.mode &= 0777;
    return rc != 0 ? rc
                   : acls_give(&rights, &to,
                               CAPSTAN_RIGHTS_OWNER |
                                   (old->is_sealed ? 0 : ACLS_NEEDS_IDS));
}

/* Drop the old file from the page cache, so that the successor can reuse its
 * pages, as after a truncation. In a virtual machine, pages that were long
 * unused cost several times as much. */
static void drop_pages(const struct old_file *old)
{
    int fd = open(old->path, O_RDONLY | O_NONBLOCK | O_CLOEXEC);

    if (fd < 0)
        return;
    posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
    close(fd);
}

static int create_successor(struct output *out, const struct old_file *old,
                            struct capstan_layout layout)
{
    bool is_remote = old->side->session != NULL;
    int rc;

    if (layout.stripe_size == 0 && layout.width == 0) {
        layout.stripe_size = old->stat.stripe_size;
        layout.width = old->stat.width;
    }
    layout.mode = 0600 | CAPSTAN_MODE_EXACT;
    rc = output_create(out, old->side, old->path, &layout);
    if (rc != 0)
        return rc;
    if (!is_remote && !old->is_sealed && old->stat.size >= LARGE)
        drop_pages(old);
    return inherit(old, out);
}

static int replace(struct output *out, const struct old_file *old,
                   const struct capstan_layout *layout, uint64_t size)
{
    const char *why;
    int rc;

    if (size >= LARGE)
        sweep_beside(old, true);
    why = obstacle(old, size);
    rc = out->guard(out->guard_ctx, old->side, old->path, &old->stat,
                    why != NULL);
    if (rc != 0)
        return rc;
    if (why == NULL) {
        rc = create_successor(out, old, *layout);
        if ((rc != -EACCES && rc != -EPERM && rc != -EROFS) || old->is_sealed)
            return rc;
        why = out->is_made ? "cannot hand on its owner"
                           : "is in a directory that may not be written";
        output_discard(out);
    }
    /* The open would refuse too, but only after the warning. */
    if (old->side->session != NULL &&
        capstan_quota_check(old->side->session, old->stat.ino) == -EDQUOT)
        return -EDQUOT;
    tool_error(old->path,
               "%s, so it is overwritten in place; a failure now loses it",
               why);
    return open_in_place(out, old->side, old->path, layout);
}

/* Replace one name of a file that has several, by a file that inherits nothing.
 * If `path` is a symbolic link, that is replaced. */
static int split_off(struct output *out, const struct old_file *old,
                     const char *path, const struct capstan_layout *layout)
{
    int rc =
        out->guard(out->guard_ctx, old->side, old->path, &old->stat, false);

    return rc == 0 ? output_create(out, old->side, path, layout) : rc;
}

/* Create a file under a free name. The sweep spares other hosts' temporary
 * files, which may be slow streams into the same directory. */
static int create_new(struct output *out, const struct old_file *none,
                      const struct capstan_layout *layout, uint64_t size)
{
    int rc = output_create_new(out, none->side, none->path, layout);

    if (rc == 0 && size >= LARGE && *out->temporary != '\0')
        sweep_beside(none, false);
    return rc;
}

int output_overwrite(struct output *out, const struct side *side,
                     const char *path, const struct capstan_layout *layout,
                     uint64_t size)
{
    struct old_file old = {.side = side};
    int rc;

    out->file = (struct side_file){.side = *side, .fd = -1};
    if (snprintf(old.path, PATH_MAX, "%s", path) >= PATH_MAX)
        return -ENAMETOOLONG;
    rc = follow_links(&old);
    if (rc == -ENOENT && *basename(path) != '\0')
        return create_new(out, &old, layout, size);
    if (rc != 0)
        return rc;
    if (old.is_descriptor ||
        (old.stat.type != CAPSTAN_FILE && old.stat.type != CAPSTAN_BLOCK))
        return open_in_place(out, side, path, layout);
    if (out->splits_links && old.stat.type == CAPSTAN_FILE &&
        old.stat.nlink > 1)
        return split_off(out, &old, path, layout);
    rc = check_writable(&old);
    return rc == 0 ? replace(out, &old, layout, size) : rc;
}
