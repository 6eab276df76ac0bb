/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Opening, reading and writing below the prefix.
 *
 * The happy path: the offset is the descriptor's own (fds.c); a read asks
 * the cluster for it and moves it on by what came. All of that happens under
 * the file's offset_lock, so that threads that share a descriptor read one after
 * the other. A thread that finds another one reading uses the read queue.
 *
 * Possible failure modes are the library's; a file that was inherited, or
 * opened before a fork, and is gone (-ESTALE).
 */
#include "preload/preload.h"

#include "base/env.h"
#include "base/log.h"
#include "base/mem.h"
#include "posix/attr.h"
#include "preload/real.h"

#include <capstan/tier.h>

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#define COPY_BUFFER (1u << 20)

/* As with capstan mount --lazy. */
static bool is_lazy(void)
{
    return env_switch(ENV_LAZY, false);
}

static unsigned open_flags(int flags)
{
    unsigned ours = attr_access(flags);

    if (flags & O_TRUNC) /* a write, whatever the descriptor is for */
        ours |= CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_TRUNCATE | CAPSTAN_OPEN_ANNOUNCE;
    if ((ours & CAPSTAN_OPEN_WRITE) && is_lazy())
        ours |= CAPSTAN_OPEN_NOSYNC;
    if (!(flags & (O_WRONLY | O_CREAT | O_TRUNC | O_DIRECT)))
        ours |= CAPSTAN_OPEN_AHEAD;
    if (flags & O_CREAT)
        ours |= CAPSTAN_OPEN_CREATE;
    if ((flags & O_CREAT) && (flags & O_EXCL))
        ours |= CAPSTAN_OPEN_EXCL;
    if (flags & O_NOFOLLOW)
        ours |= CAPSTAN_OPEN_NOFOLLOW;
    return ours;
}

static struct px_open *new_open(const char *name, int flags)
{
    struct px_open *open = mem_calloc(1, sizeof(*open) + strlen(name) + 1);

    if (open == NULL)
        return NULL;
    open->users = 1;
    pthread_mutex_init(&open->offset_lock, NULL);
    open->flags = flags;
    memcpy(open->name, name, strlen(name) + 1);
    return open;
}

/* A directory, or with O_PATH anything, is opened by knowing its number. */
static int open_number(struct capstan_session *session, const char *path,
                       struct px_open *open)
{
    bool is_path = (open->flags & O_PATH) != 0;
    struct capstan_stat stat;
    int rc = open->flags & O_NOFOLLOW ? capstan_lstat(session, path, &stat)
                                      : capstan_stat(session, path, &stat);

    if (rc != 0)
        return rc;
    open->is_directory = stat.type == CAPSTAN_DIRECTORY;
    if ((open->flags & O_DIRECTORY) && !open->is_directory)
        return -ENOTDIR;
    if (!is_path && !open->is_directory)
        return stat.type == CAPSTAN_SYMLINK ? -ELOOP : -ENXIO;
    open->ino = stat.ino;
    return is_path ? 0 : capstan_inode_access(session, stat.ino, 4);
}

/* Prepares for the read queue, which then need not wait for the session. */
static void share(struct px_open *open)
{
    struct capstan_opened *opened;

    capstan_file_share(open->file, &open->unsynced);
    px_keep_files();
    if ((open->flags & O_ACCMODE) != O_WRONLY && open->opened == NULL &&
        capstan_file_opened(open->file, &opened) == 0)
        open->opened = opened;
}

static int open_file(struct capstan_session *session, const char *path,
                     struct px_open *open, mode_t mode)
{
    struct capstan_layout layout = {.mode = px_mode(mode)};
    int rc = capstan_file_open(session, path, open_flags(open->flags), &layout,
                               &open->file);

    if (rc != 0)
        return rc;
    open->ino = capstan_file_ino(open->file);
    open->marker = capstan_file_take_mark(open->file) ? getpid() : 0;
    open->kills = px_last_kill();
    share(open);
    return 0;
}

static int open_any(struct capstan_session *session, const char *path,
                    struct px_open *open, mode_t mode)
{
    bool is_reading =
        (open->flags & (O_ACCMODE | O_CREAT | O_TRUNC)) == O_RDONLY;
    int rc;

    if (open->flags & (O_DIRECTORY | O_PATH))
        return (open->flags & O_ACCMODE) == O_RDONLY
                   ? open_number(session, path, open)
                   : -EISDIR;
    rc = open_file(session, path, open, mode);
    if (rc == -EISDIR && is_reading)
        rc = open_number(session, path, open);
    return rc;
}

int px_open(struct px_way *way, int flags, mode_t mode)
{
    struct capstan_session *session;
    struct px_open *open;
    char name[PX_PATH_MAX];
    int rc;

    if ((flags & O_TMPFILE) == O_TMPFILE)
        return -EOPNOTSUPP;
    if (way->is_fd)
        flags &= ~O_CREAT; /* it is there, with a name or without */
    px_guess_name(way, name);
    rc = px_enter_at(way, &session);
    if (rc != 0)
        return px_is_borrowed() ? -EAGAIN : rc;
    open = new_open(name, flags);
    rc = open != NULL ? open_any(session, way->path, open, mode) : -ENOMEM;
    if (rc == 0)
        capstan_pass_tell(session, open->ino, attr_access(open->flags), open->pass);
    px_leave();
    if (rc == 0)
        return px_fd_new(open, flags);
    free(open);
    return rc;
}

/* Inherited, or of before a fork: the right to it was checked long ago. */
static int open_again(struct capstan_session *session, struct px_open *open)
{
    const struct capstan_cred cred = {
        .uid = geteuid(), .gid = getegid(), .is_checked = true};
    unsigned flags = open_flags(open->flags & (O_ACCMODE | O_DIRECT));
    int rc;

    capstan_session_set_cred(session, &cred);
    rc = capstan_inode_open(session, open->ino, flags, &open->file, NULL);
    capstan_session_set_cred(session, NULL);
    if (rc == 0)
        share(open);
    return rc;
}

/* The file in the session that the caller has entered. */
static int px_file(struct capstan_session *session, struct px_open *open,
                   struct capstan_file **file_out)
{
    int rc = 0;

    if (open->flags & O_PATH)
        return -EBADF;
    if (open->is_directory)
        return -EISDIR;
    if (open->file == NULL)
        rc = open_again(session, open);
    open->is_used = true;
    *file_out = open->file;
    return rc;
}

int px_enter_file(struct px_open *open, struct capstan_file **file_out)
{
    struct capstan_session *session;
    int rc = px_enter(&session);

    if (rc == 0 && (rc = px_file(session, open, file_out)) != 0)
        px_leave();
    return rc;
}

/* Write a stripe at a time, so that a reader of a growing file finds no gap. */
static int write_in_order(struct capstan_file *file, uint64_t at,
                          const char *bytes, size_t len, size_t *done_out)
{
    struct capstan_file_layout layout;
    size_t part, done;
    int rc = 0;

    capstan_file_layout(file, &layout);
    for (*done_out = 0; rc == 0 && *done_out < len; *done_out += part) {
        part = layout.stripe_size - (at + *done_out) % layout.stripe_size;
        if (part > len - *done_out || len <= layout.stripe_size)
            part = len - *done_out;
        rc = capstan_file_write(file, at + *done_out, bytes + *done_out, part,
                                &done);
    }
    return rc;
}

/* Read or write one piece after the other until one is short. */
static long move_pieces(struct capstan_file *file, const struct iovec *iov,
                        int count, uint64_t at, bool is_write)
{
    long sum = 0;

    for (int i = 0; i < count; i++) {
        size_t len = iov[i].iov_len < PX_IO_MAX ? iov[i].iov_len : PX_IO_MAX;
        size_t done = 0;
        int rc = 0;

        if (len > 0 && is_write)
            rc = write_in_order(file, at + (uint64_t)sum, iov[i].iov_base, len,
                                &done);
        else if (len > 0)
            rc = capstan_file_read(file, at + (uint64_t)sum, iov[i].iov_base,
                                   len, &done);
        if (rc != 0)
            return sum > 0 ? sum : rc;
        sum += (long)done;
        if (done < iov[i].iov_len)
            break;
    }
    return sum;
}

/* Appends all pieces as one, so that nobody else's bytes come between them.
 * @param end_out  where the file then ends. */
static long append_pieces(struct capstan_file *file, const struct iovec *iov,
                          int count, uint64_t *end_out)
{
    size_t sum = 0, at = 0;
    char *copy = NULL;
    int rc;

    for (int i = 0; i < count; i++)
        sum += iov[i].iov_len;
    if (sum == 0)
        return 0;
    if (sum > PX_IO_MAX)
        sum = PX_IO_MAX;
    if (count > 1 && (copy = malloc(sum)) == NULL)
        return -ENOMEM;
    for (int i = 0; copy != NULL && at < sum; i++) {
        size_t len = iov[i].iov_len < sum - at ? iov[i].iov_len : sum - at;

        if (len > 0)
            memcpy(copy + at, iov[i].iov_base, len);
        at += len;
    }
    rc = capstan_file_append(file, copy != NULL ? copy : iov->iov_base, sum, end_out);
    free(copy);
    return rc != 0 ? rc : (long)sum;
}

/* With O_SYNC or O_DSYNC, a write returns when it is on the device. */
static long sync_if_asked(const struct px_open *open, long written)
{
    int rc = written > 0 && (open->flags & O_DSYNC) ? capstan_file_sync(open->file)
                                                    : 0;

    return rc != 0 && rc != -ESTALE ? rc : written;
}

static long check_pieces(const struct iovec *iov, int count)
{
    size_t sum = 0;

    if (count < 0 || count > IOV_MAX)
        return -EINVAL;
    for (int i = 0; i < count; i++) {
        if (iov[i].iov_len > SSIZE_MAX - sum)
            return -EINVAL;
        sum += iov[i].iov_len;
    }
    return 0;
}

/* What reads and writes at an offset, or at the descriptor's (fd >= 0). */
static long transfer_once(int fd, struct px_open *open, const struct iovec *iov,
                          int count, off_t at, bool is_write, bool waits)
{
    bool is_append = is_write && (open->flags & O_APPEND) != 0;
    int wanted = is_write ? O_RDONLY : O_WRONLY;
    struct capstan_session *session;
    struct capstan_file *file;
    uint64_t end = 0;
    long rc = check_pieces(iov, count);

    if (rc == 0 && fd < 0 && at < 0)
        rc = -EINVAL;
    if (rc == 0 && (open->flags & O_ACCMODE) == wanted)
        rc = open->is_directory && !is_write ? -EISDIR : -EBADF;
    if (rc == 0)
        rc = px_enter_for(is_write ? NULL : open, &session);
    if (rc != 0)
        return rc;
    rc = px_file(session, open, &file);
    if (rc == 0 && fd >= 0 && !is_append)
        at = px_fd_seek(fd, open, 0, SEEK_CUR);
    capstan_session_set_resident_only(session, !waits);
    if (rc == 0 && is_append)
        rc = append_pieces(file, iov, count, &end);
    else if (rc == 0)
        rc = move_pieces(file, iov, count, (uint64_t)at, is_write);
    if (is_write)
        rc = sync_if_asked(open, rc);
    capstan_session_set_resident_only(session, false);
    if (rc > 0 && fd >= 0)
        px_fd_seek(fd, open, is_append ? (off_t)end : at + rc, SEEK_SET);
    px_leave();
    return rc;
}

/* Read through the queue, while other threads may use the session. */
static long read_queued(int fd, struct px_open *open,
                        struct queued_file *queued, const struct iovec *iov,
                        off_t at)
{
    long rc;

    if (fd >= 0)
        at = px_fd_seek(fd, open, 0, SEEK_CUR);
    rc = px_queued_read(queued, iov->iov_base,
                        iov->iov_len < PX_IO_MAX ? iov->iov_len : PX_IO_MAX,
                        (uint64_t)at);
    if (rc > 0 && fd >= 0)
        px_fd_seek(fd, open, at + rc, SEEK_SET);
    return rc;
}

/* Absent bytes may take long, so they go through the queue. A vector waits here:
 * it would end short at the first absent byte. */
static long transfer_in_session(int fd, struct px_open *open,
                                const struct iovec *iov, int count, off_t at,
                                bool is_write)
{
    long rc = transfer_once(fd, open, iov, count, at, is_write,
                            count != 1 || is_write);
    struct queued_file *queued = rc == -ENODATA ? px_queued_file(open) : NULL;

    if (queued != NULL)
        return read_queued(fd, open, queued, iov, at);
    return rc == -ENODATA
               ? transfer_once(fd, open, iov, count, at, is_write, true)
               : rc;
}

static atomic_uint readers; /* threads in read_one() */

void px_forget_readers(void)
{
    readers = 0;
}

/* A lone reader uses the session, which saves waking a thread twice. */
static long read_one(int fd, struct px_open *open, const struct iovec *iov, off_t at)
{
    struct queued_file *queued = NULL;
    long rc;

    if (readers++ > 0 && at >= 0 && iov->iov_len <= PX_IO_MAX)
        queued = px_queued_file(open);
    rc = queued != NULL ? read_queued(fd, open, queued, iov, at)
                        : transfer_in_session(fd, open, iov, 1, at, false);
    readers--;
    return rc;
}

/* A signal handler must not wait for an offset_lock of its own thread. */
[[gnu::tls_model("initial-exec")]] static thread_local bool has_offset_lock;

static long transfer(int fd, struct px_open *open, const struct iovec *iov,
                     int count, off_t at, bool is_write)
{
    bool locks = fd >= 0 && !has_offset_lock;
    long rc;

    if (locks) {
        has_offset_lock = true;
        pthread_mutex_lock(&open->offset_lock);
    }
    rc = !is_write && count == 1
             ? read_one(fd, open, iov, at)
             : transfer_in_session(fd, open, iov, count, at, is_write);
    if (locks) {
        pthread_mutex_unlock(&open->offset_lock);
        has_offset_lock = false;
    }
    return rc;
}

long px_readv(int fd, struct px_open *open, const struct iovec *iov, int count)
{
    return transfer(fd, open, iov, count, 0, false);
}

long px_writev(int fd, struct px_open *open, const struct iovec *iov, int count)
{
    return transfer(fd, open, iov, count, 0, true);
}

long px_preadv(struct px_open *open, const struct iovec *iov, int count,
               off_t offset)
{
    return transfer(-1, open, iov, count, offset, false);
}

long px_pwritev(struct px_open *open, const struct iovec *iov, int count,
                off_t offset)
{
    return transfer(-1, open, iov, count, offset, true);
}

static struct iovec piece(const void *data, size_t len)
{
    return (struct iovec){(void *)(uintptr_t)data,
                          len < PX_IO_MAX ? len : PX_IO_MAX};
}

long px_read(int fd, struct px_open *open, void *data, size_t len)
{
    struct iovec iov = piece(data, len);

    return px_readv(fd, open, &iov, 1);
}

long px_write(int fd, struct px_open *open, const void *data, size_t len)
{
    struct iovec iov = piece(data, len);

    return px_writev(fd, open, &iov, 1);
}

long px_pread(struct px_open *open, void *data, size_t len, off_t offset)
{
    struct iovec iov = piece(data, len);

    return px_preadv(open, &iov, 1, offset);
}

long px_pwrite(struct px_open *open, const void *data, size_t len, off_t offset)
{
    struct iovec iov = piece(data, len);

    return px_pwritev(open, &iov, 1, offset);
}

static long size_of(struct px_open *open, uint64_t *size_out)
{
    struct capstan_file *file;
    long rc = px_enter_file(open, &file);

    if (rc != 0)
        return rc;
    rc = capstan_file_size(file, size_out);
    px_leave();
    return rc;
}

long px_lseek(int fd, struct px_open *open, off_t offset, int whence)
{
    uint64_t size = 0;
    long rc = 0;

    if (whence == SEEK_END || whence == SEEK_DATA || whence == SEEK_HOLE) {
        rc = open->is_directory ? 0 : size_of(open, &size);
        if (rc != 0)
            return rc;
    }
    if ((whence == SEEK_DATA || whence == SEEK_HOLE) &&
        (offset < 0 || (uint64_t)offset >= size))
        return -ENXIO;
    if (whence == SEEK_END)
        offset += (off_t)size;
    else if (whence == SEEK_HOLE) /* one at the end is all that is told */
        offset = (off_t)size;
    if (whence != SEEK_CUR)
        whence = SEEK_SET;
    return px_fd_seek(fd, open, offset, whence);
}

/* The process's earlier changes of names become durable too, as on a mount. */
long px_fsync(struct px_open *open)
{
    struct capstan_session *session;
    struct capstan_file *file;
    long rc;

    rc = px_enter(&session);
    if (rc != 0)
        return rc;
    if (!open->is_directory && (rc = px_file(session, open, &file)) == 0)
        rc = capstan_file_sync(file);
    if (rc == 0 || rc == -ESTALE) /* a removed file has nothing to keep */
        rc = capstan_sync_names(session, open->is_directory ? open->ino : 0);
    px_leave();
    return rc;
}

long px_ftruncate(struct px_open *open, off_t size)
{
    struct capstan_file *file;
    long rc;

    if (size < 0 || open->is_directory || (open->flags & O_ACCMODE) == O_RDONLY)
        return -EINVAL;
    rc = px_enter_file(open, &file);
    if (rc != 0)
        return rc;
    rc = capstan_file_truncate(file, (uint64_t)size);
    px_leave();
    return rc;
}

long px_fallocate(struct px_open *open, int mode, off_t at, off_t len)
{
    unsigned flags = mode != 0 ? CAPSTAN_ALLOCATE_KEEP_SIZE : 0;
    struct capstan_file *file;
    long rc;

    if ((mode & ~FALLOC_FL_KEEP_SIZE) != 0)
        return -EOPNOTSUPP;
    if (at < 0 || len <= 0)
        return -EINVAL;
    if ((open->flags & O_ACCMODE) == O_RDONLY)
        return -EBADF;
    rc = px_enter_file(open, &file);
    if (rc != 0)
        return rc;
    rc = capstan_file_allocate(file, (uint64_t)at, (uint64_t)len, flags);
    px_leave();
    return rc;
}

/* One step of a copy through a buffer; the offsets are moved by the caller. */
static long copy_step(int in, off_t in_at, int out, off_t out_at, char *buffer,
                      size_t len)
{
    ssize_t got =
        in_at >= 0 ? pread(in, buffer, len, in_at) : read(in, buffer, len);
    ssize_t put, sum = 0;

    while (got > 0 && sum < got) {
        put = out_at >= 0
                  ? pwrite(out, buffer + sum, (size_t)(got - sum), out_at + sum)
                  : write(out, buffer + sum, (size_t)(got - sum));
        if (put < 0)
            return sum > 0 ? sum : -errno;
        sum += put;
    }
    return got >= 0 ? sum : -errno;
}

/* For calls that the kernel cannot do with a file of ours: read and write. An
 * offset that is NULL is the descriptor's own. */
long px_copy(int in, off_t *in_offset, int out, off_t *out_offset, size_t len)
{
    size_t room = len < COPY_BUFFER ? len : COPY_BUFFER;
    char *buffer = malloc(room > 0 ? room : 1);
    long sum = 0, rc = 0;

    if (buffer == NULL)
        return -ENOMEM;
    while ((size_t)sum < len) {
        size_t left = len - (size_t)sum;

        rc = copy_step(in, in_offset != NULL ? *in_offset : -1, out,
                       out_offset != NULL ? *out_offset : -1, buffer,
                       left < room ? left : room);
        if (rc <= 0)
            break;
        sum += rc;
        if (in_offset != NULL)
            *in_offset += rc;
        if (out_offset != NULL)
            *out_offset += rc;
    }
    free(buffer);
    return sum > 0 ? sum : rc;
}

/* A private mapping is a copy that the program may even change. Others' later
 * writes are not in it, which POSIX leaves open for private mappings alone: a
 * shared one is refused. */
void *px_mmap(struct px_open *open, void *address, size_t len, int protection,
              int flags, off_t offset)
{
    void *memory;
    long rc = 0;

    if ((flags & MAP_TYPE) != MAP_PRIVATE)
        rc = px_needs_mount("shared mappings", -ENODEV);
    else if ((open->flags & O_ACCMODE) == O_WRONLY)
        rc = -EACCES;
    else if (len == 0 || offset < 0 || offset % sysconf(_SC_PAGESIZE) != 0)
        rc = -EINVAL;
    if (rc != 0) {
        px_result(rc, 0);
        return MAP_FAILED;
    }
    memory = px_real()->mmap(address, len, PROT_READ | PROT_WRITE,
                             flags | MAP_ANONYMOUS, -1, 0);
    if (memory == MAP_FAILED)
        return memory;
    for (size_t at = 0; at < len; at += (size_t)rc) {
        rc = px_pread(open, (char *)memory + at, len - at, offset + (off_t)at);
        if (rc <= 0)
            break;
    }
    if (rc >= 0 && mprotect(memory, len, protection) == 0)
        return memory;
    px_result(rc < 0 ? rc : -errno, 0);
    munmap(memory, len);
    return MAP_FAILED;
}
