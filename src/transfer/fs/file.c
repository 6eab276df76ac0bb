/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Reads, writes and renames files, by system calls or through the library.
 * overwrite.c decides how an existing file is replaced.
 */
#include "transfer/fs/file.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <capstan/inode.h>

#include "base/clock.h"
#include "transfer/fs/fs.h"
#include "console/tool.h"

#define NAME_TRIES 4096
#define OWN_FDS "/proc/self/fd"

/* Open a file without following symbolic links from `beneath` on, and without
 * blocking: it may have become a FIFO since it was listed.
 * @return as open(). */
static int open_beneath(const char *path, const char *beneath)
{
    char name[PATH_MAX];
    int fd;

    snprintf(name, sizeof(name), "%.*s", (int)(beneath - path), path);
    fd = open(name, O_PATH | O_CLOEXEC);
    while (fd >= 0 && *beneath != '\0') {
        size_t len = strcspn(beneath, "/");
        bool is_last = beneath[len] == '\0';
        int how = is_last ? O_RDONLY | O_NONBLOCK : O_PATH | O_DIRECTORY;
        int dir_fd = fd, code;

        snprintf(name, sizeof(name), "%.*s", (int)len, beneath);
        fd = openat(dir_fd, name, how | O_NOFOLLOW | O_CLOEXEC);
        code = errno;
        close(dir_fd);
        errno = code;
        beneath += len + !is_last;
    }
    return fd;
}

int file_open(const struct side *side, const char *path, const char *beneath,
              struct side_file *file)
{
    *file = (struct side_file){.side = *side, .fd = -1};
    if (side->session != NULL)
        return capstan_file_open(
            side->session, path,
            CAPSTAN_OPEN_READ | (beneath != NULL ? CAPSTAN_OPEN_NOFOLLOW : 0),
            NULL, &file->remote);
    file->fd = beneath != NULL ? open_beneath(path, beneath)
                               : open(path, O_RDONLY | O_CLOEXEC);
    return file->fd >= 0 ? 0 : -errno;
}

int file_adopt(int fd, struct side_file *file)
{
    *file = (struct side_file){.fd = dup(fd)};
    return file->fd >= 0 ? 0 : -errno;
}

int file_close(struct side_file *file)
{
    int rc = file->fd >= 0 && close(file->fd) != 0 ? -errno : 0;

    file->fd = -1;
    return file->remote != NULL ? capstan_file_close(&file->remote) : rc;
}

int file_size(struct side_file *file, uint64_t *size_out)
{
    struct stat st;

    if (file->remote != NULL)
        return capstan_file_size(file->remote, size_out);
    if (fstat(file->fd, &st) != 0)
        return -errno;
    *size_out = (uint64_t)st.st_size;
    return 0;
}

static bool is_repeated(ssize_t n)
{
    return n < 0 && errno == EINTR && !tool_interrupted();
}

int file_read(struct side_file *file, uint64_t offset, void *bytes,
              size_t length, size_t *done_out)
{
    bool is_next = offset == file->position;
    char *into = bytes;
    size_t done = 0;

    if (file->remote != NULL && length > 0)
        return capstan_file_read(file->remote, offset, bytes, length, done_out);
    while (done < length) {
        ssize_t n = is_next ? read(file->fd, into + done, length - done)
                            : pread(file->fd, into + done, length - done,
                                    (off_t)(offset + done));

        if (is_repeated(n))
            continue;
        if (n < 0)
            return -errno;
        if (n == 0)
            break;
        done += (size_t)n;
        file->position += is_next ? (size_t)n : 0;
    }
    *done_out = done;
    return 0;
}

int file_write(struct side_file *file, uint64_t offset, const void *bytes,
               size_t length)
{
    size_t done = 0;

    if (file->remote != NULL && length > 0)
        return capstan_file_write(file->remote, offset, bytes, length, &done);
    while (done < length) {
        ssize_t n = write(file->fd, (const char *)bytes + done, length - done);

        if (is_repeated(n))
            continue;
        if (n < 0)
            return -errno;
        done += (size_t)n;
    }
    return 0;
}

int file_start(struct side_file *file, struct fs_io *io, bool is_write)
{
    const struct capstan_run run = {.offset = io->offset,
                                    .length = io->length,
                                    .count = 1,
                                    .memory = io->bytes};

    io->request = NULL;
    if (io->length == 0)
        return 0;
    if (file->remote == NULL)
        return is_write ? file_write(file, io->offset, io->bytes, io->length)
                        : file_read(file, io->offset, io->bytes, io->length,
                                    &io->length);
    return is_write
               ? capstan_file_writev_start(file->remote, &run, 1, &io->request)
               : capstan_file_readv_start(file->remote, &run, 1, &io->request);
}

int file_wait(struct fs_io *io)
{
    uint64_t bytes = io->length;
    int rc =
        io->request != NULL ? capstan_request_wait(&io->request, &bytes) : 0;

    io->length = (size_t)bytes;
    return rc;
}

/* Make a temporary name beside `path`. In a cluster, choose one on the same
 * target as the final name, so that the rename involves no other target. */
static int name_temporary(const struct side *side, const char *path,
                          uint64_t dir, bool is_stream, char *temporary)
{
    struct capstan_session *session = side->session;
    int rc = fs_temporary_beside(path, is_stream, temporary);
    size_t length = strlen(temporary);
    uint16_t target;

    if (rc != 0 || session == NULL)
        return rc;
    target = capstan_name_target(session, dir, basename(path));
    for (unsigned tries = 0;
         tries < NAME_TRIES &&
         capstan_name_target(session, dir, basename(temporary)) != target;
         tries++)
        snprintf(temporary + length, PATH_MAX - length, "%03x", tries);
    return 0;
}

int file_name_temporary(const struct side *side, const char *path, uint64_t dir,
                        char *temporary)
{
    return name_temporary(side, path, dir, false, temporary);
}

static int begin(struct output *out, const struct side *side, const char *path,
                 uint64_t *parent_out)
{
    char name[NAME_MAX + 1];
    int rc = 0;

    out->file = (struct side_file){.side = *side, .fd = -1};
    out->is_made = out->is_new = false;
    *parent_out = 0;
    if (snprintf(out->path, PATH_MAX, "%s", path) >= PATH_MAX)
        return -ENAMETOOLONG;
    if (side->session != NULL)
        rc = capstan_resolve_parent(side->session, path, parent_out, name);
    return rc != 0 ? rc
                   : name_temporary(side, path, *parent_out, out->is_stream,
                                    out->temporary);
}

int output_create(struct output *out, const struct side *side, const char *path,
                  const struct capstan_layout *layout)
{
    uint64_t parent;
    int rc = begin(out, side, path, &parent);

    if (rc != 0)
        return rc;
    if (side->session != NULL) {
        rc = capstan_create_at(side->session, parent, basename(out->temporary),
                               CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_EXCL, layout,
                               &out->file.remote, &out->stat);
    } else {
        out->file.fd =
            open(out->temporary, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC,
                 layout->mode & 0777);
        rc = out->file.fd >= 0 ? 0 : -errno;
    }
    out->is_made = rc == 0;
    return rc;
}

/* Open an O_TMPFILE file, if /proc is available: without privileges, linkat(2)
 * takes such a file only through /proc. */
static int open_unnamed(const char *path, uint32_t mode)
{
    char parent[PATH_MAX];

    tool_path(parent, "%.*s.", (int)(basename(path) - path), path);
    return access(OWN_FDS, X_OK) == 0
               ? open(parent, O_TMPFILE | O_WRONLY | O_CLOEXEC, mode & 0777)
               : -1;
}

int output_create_new(struct output *out, const struct side *side,
                      const char *path, const struct capstan_layout *layout)
{
    int fd = side->session == NULL ? open_unnamed(path, layout->mode) : -1;
    int rc = fd < 0 ? output_create(out, side, path, layout) : 0;

    if (fd >= 0) {
        out->file = (struct side_file){.side = *side, .fd = fd};
        out->is_made = false;
        *out->temporary = '\0';
        tool_path(out->path, "%s", path);
    }
    out->is_new = true;
    return rc;
}

int output_symlink(struct output *out, const struct side *side,
                   const char *path, const char *text)
{
    uint64_t parent;
    int rc = begin(out, side, path, &parent);

    if (rc == 0)
        rc = side_symlink(side, text, out->temporary);
    out->is_made = rc == 0;
    return rc;
}

bool output_is_regular(const struct output *out)
{
    struct stat st;

    return out->file.remote != NULL ||
           (*out->path != '\0' && fstat(out->file.fd, &st) == 0 &&
            S_ISREG(st.st_mode));
}

int output_set_time(struct output *out, int64_t mtime_ns)
{
    const struct timespec times[] = {{.tv_nsec = UTIME_OMIT},
                                     clock_timespec(mtime_ns)};
    const struct capstan_change change = {.valid = CAPSTAN_SET_MTIME,
                                          .mtime_ns = mtime_ns};

    if (out->file.remote != NULL)
        return capstan_inode_setattr(out->file.side.session,
                                     capstan_file_ino(out->file.remote),
                                     &change, NULL);
    if (out->file.fd >= 0)
        return futimens(out->file.fd, times) == 0 ? 0 : -errno;
    /* A symbolic link; not every file system can set its time. */
    if (out->file.side.session != NULL)
        return capstan_setattr(out->file.side.session, out->temporary,
                               CAPSTAN_NOFOLLOW, &change);
    utimensat(AT_FDCWD, out->temporary, times, AT_SYMLINK_NOFOLLOW);
    return 0;
}

int output_finish(struct output *out, bool is_durable)
{
    if (is_durable && out->file.fd >= 0 && fsync(out->file.fd) != 0)
        return -errno;
    /* Under a temporary name here, it may be on NFS, which writes at the close. */
    if (out->is_new && (out->file.remote != NULL || *out->temporary == '\0'))
        return 0;
    return file_close(&out->file);
}

/* Sync the parent directory. It is no error if that is unreadable, or if its
 * file system cannot sync directories. */
int file_sync_name(const struct side *side, const char *path)
{
    char parent[PATH_MAX];
    int fd, rc;

    if (side->session != NULL)
        return 0;
    snprintf(parent, sizeof(parent), "%.*s.", (int)(basename(path) - path),
             path);
    fd = open(parent, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0)
        return errno == EACCES ? 0 : -errno;
    rc = fsync(fd) == 0 || errno == EINVAL ? 0 : -errno;
    close(fd);
    return rc;
}

/* Rename unless the name exists. Falls back to link(2), since NFS has no
 * RENAME_NOREPLACE, and to a plain rename where there are no links either. */
static int rename_exclusive(const char *from, const char *to)
{
    struct stat st;

    if (renameat2(AT_FDCWD, from, AT_FDCWD, to, RENAME_NOREPLACE) == 0)
        return 0;
    if (errno != EINVAL && errno != ENOSYS && errno != ENOTSUP)
        return -errno;
    if (link(from, to) == 0) {
        unlink(from);
        return 0;
    }
    if (errno == EEXIST || lstat(to, &st) == 0)
        return -EEXIST;
    return rename(from, to) == 0 ? 0 : -errno;
}

int file_rename(const struct side *side, const char *from, const char *to,
                bool is_exclusive)
{
    if (side->session != NULL)
        return capstan_rename(side->session, from, to,
                              is_exclusive ? CAPSTAN_RENAME_NOREPLACE : 0);
    if (is_exclusive)
        return rename_exclusive(from, to);
    return rename(from, to) == 0 ? 0 : -errno;
}

/* Link an O_TMPFILE file to its name. If that was taken meanwhile, link it to a
 * temporary name for a rename, since a link replaces nothing. */
static int link_unnamed(struct output *out)
{
    char own[sizeof(OWN_FDS) + 16];
    int rc;

    snprintf(own, sizeof(own), OWN_FDS "/%d", out->file.fd);
    if (linkat(AT_FDCWD, own, AT_FDCWD, out->path, AT_SYMLINK_FOLLOW) != 0) {
        rc = errno == EEXIST
                 ? fs_temporary_beside(out->path, false, out->temporary)
                 : -errno;
        if (rc != 0)
            return rc;
        if (linkat(AT_FDCWD, own, AT_FDCWD, out->temporary,
                   AT_SYMLINK_FOLLOW) != 0)
            return -errno;
    }
    out->is_made = true;
    return 0;
}

int output_publish(struct output *out, unsigned flags)
{
    int rc = out->is_new && *out->temporary == '\0' ? link_unnamed(out) : 0;

    if (rc == 0 && *out->temporary != '\0')
        rc = file_rename(&out->file.side, out->temporary, out->path,
                         (flags & OUTPUT_EXCLUSIVE) != 0);
    if (rc != 0)
        return rc;
    *out->temporary = '\0';
    if ((rc = file_close(&out->file)) != 0)
        return rc;
    out->is_made = false;
    return flags & OUTPUT_DURABLE ? file_sync_name(&out->file.side, out->path)
                                  : 0;
}

void output_discard(struct output *out)
{
    file_close(&out->file);
    if (out->is_made)
        side_unlink(&out->file.side,
                    *out->temporary != '\0' ? out->temporary : out->path);
    out->is_made = false;
}
