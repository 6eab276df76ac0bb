/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The driver for any mounted file system: a file is a descriptor, list I/O is
 * preadv and pwritev over the runs in order (posix_io.c).
 *
 * An io is moved on by test() alone, a slice at a time, so that a rank which
 * reads also sends, receives and steps its other operations in between.
 *
 * Possible failure modes: every text names the path, the call and, for a
 * transfer, the offset it had reached. Byte-range locks are open-file-
 * description locks: they belong to the descriptor, so two files opened by one
 * process exclude each other as two processes do.
 */
#include "adio/ad_posix/posix_fs.h"
#include "adio/ad_posix/posix_io.h"
#include "adio/ad_posix/posix_pipe.h"
#include "adio/common/pointer.h"
#include "base/env.h"
#include "base/mem.h"
#include "base/spin.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#define SLICE_BYTES (4u << 20) /* moved by one call of test() */
#define CHEAP_PIECE 8192 /* below it a call costs more than a second copy */
#define LISTED_PIECE 512 /* below it a call costs more than two messages */
#define MODE_DEFAULT 0666
#define PIPE_NAP_NS 100000

struct adio_io {
    struct posix_io io;
    struct posix_turn turn; /* of a pipe */
};

struct posix_file {
    int fd;
    enum posix_fs fs;
    bool is_pipe;
    struct posix_pipe pipe;
};

static const struct posix_file *posix_of(const struct adio_file *file)
{
    return file->driver_data;
}

static int fd_of(const struct adio_file *file)
{
    return posix_of(file)->fd;
}

static int posix_prepare(const char *path, struct adio_place *place_out,
                         struct adio_error *error)
{
    return 0;
}

static int open_flags(unsigned flags)
{
    int how = O_CLOEXEC;

    if ((flags & ADIO_READ) && (flags & ADIO_WRITE))
        how |= O_RDWR;
    else
        how |= (flags & ADIO_WRITE) ? O_WRONLY : O_RDONLY;
    if (flags & ADIO_CREATE)
        how |= O_CREAT;
    if (flags & ADIO_EXCL)
        how |= O_EXCL;
    return how;
}

static int refuse_open(const char *path, int rc, struct adio_error *error)
{
    if (rc == -ESPIPE)
        adio_error_set(error, rc, "%s: open: needs MPI_MODE_SEQUENTIAL", path);
    else if (rc == -EXDEV)
        adio_error_set(error, rc,
                       "%s: open: all ranks have to run where the pipe is",
                       path);
    else if (rc == -ENXIO && posix_pipe_is_named(path))
        adio_error_set(error, rc, "%s: open: the pipe's reader has left", path);
    else
        adio_error_set(error, rc, "%s: open", path);
    return rc;
}

/* What cannot seek is for MPI_MODE_SEQUENTIAL; without it nobody waits for the
 * other end of a pipe. @return a descriptor or a negative errno. */
static int open_fd(struct adio_file *file, const char *path, int how,
                   mode_t mode, struct posix_file *posix)
{
    int fd;

    if ((file->amode & MPI_MODE_SEQUENTIAL) != 0) {
        fd = posix_pipe_open(path, how, mode, file->rank == 0, &file->pipe);
        posix->is_pipe = fd >= 0 && file->pipe != POSIX_PIPE_NONE;
        posix->pipe.is_shared = file->pipe != POSIX_PIPE_OWN;
        return fd;
    }
    if (posix_pipe_is_named(path))
        return -ESPIPE;
    fd = open(path, how, mode);
    return fd >= 0 ? fd : -errno;
}

static int posix_open(struct adio_file *file, const char *path, unsigned flags,
                      const struct adio_create *create,
                      struct adio_error *error)
{
    mode_t mode =
        create != NULL && create->mode != 0 ? create->mode : MODE_DEFAULT;
    struct posix_file *posix = mem_calloc(1, sizeof(*posix));
    struct stat status;
    int rc;

    env_check();
    if (posix == NULL)
        return adio_error_set(error, -ENOMEM, "%s: open", path);
    posix->fd = open_fd(file, path, open_flags(flags), mode, posix);
    if (posix->fd < 0) {
        rc = refuse_open(path, posix->fd, error);
        free(posix);
        return rc;
    }
    posix->fs = posix_fs_of(posix->fd);
    file->driver_data = posix;
    if (!posix->is_pipe && fstat(posix->fd, &status) == 0)
        file->inode = status.st_ino;
    return 0;
}

static uint64_t posix_resolve(struct adio_file *file)
{
    struct stat status;

    return stat(file->path, &status) == 0 ? status.st_ino : 0;
}

static int posix_close(struct adio_file *file, struct adio_error *error)
{
    struct posix_file *posix = file->driver_data;
    int fd = posix->fd;

    free(posix);
    file->driver_data = NULL;
    if (close(fd) != 0)
        return adio_error_set(error, -errno, "%s: close", file->path);
    return 0;
}

static int posix_delete(const char *path, struct adio_error *error)
{
    if (posix_pipe_is_own(path) || unlink(path) == 0)
        return 0;
    return adio_error_set(error, -errno, "%s: delete", path);
}

static int posix_get_size(struct adio_file *file, uint64_t *size_out,
                          struct adio_error *error)
{
    struct stat st;

    if (fstat(fd_of(file), &st) != 0)
        return adio_error_set(error, -errno, "%s: size", file->path);
    *size_out = (uint64_t)st.st_size;
    return 0;
}

static int posix_resize(struct adio_file *file, uint64_t size,
                        struct adio_error *error)
{
    if (ftruncate(fd_of(file), (off_t)size) == 0)
        return 0;
    return adio_error_set(error, -errno, "%s: resize to %" PRIu64, file->path,
                          size);
}

/* Where the file system cannot, the C library writes a byte to each block. */
static int posix_allocate(struct adio_file *file, uint64_t size,
                          struct adio_error *error)
{
    int rc = 0;

    if (size > 0)
        do
            rc = -posix_fallocate(fd_of(file), 0, (off_t)size);
        while (rc == -EINTR);
    if (rc != 0)
        adio_error_set(error, rc, "%s: allocate %" PRIu64, file->path, size);
    return rc;
}

static int posix_flush(struct adio_file *file, struct adio_error *error)
{
    if (fdatasync(fd_of(file)) == 0 ||
        (posix_of(file)->is_pipe && errno == EINVAL)) /* nothing is kept */
        return 0;
    return adio_error_set(error, -errno, "%s: sync", file->path);
}

/* NFS and its like trust their cached size and pages until the next open. */
static void posix_refresh(struct adio_file *file)
{
    struct statx st;

    if (posix_of(file)->fs != POSIX_FS_ANYWHERE)
        return;
    statx(fd_of(file), "", AT_EMPTY_PATH | AT_STATX_FORCE_SYNC,
          STATX_SIZE | STATX_MTIME, &st);
    posix_fadvise(fd_of(file), 0, 0, POSIX_FADV_DONTNEED);
}

static int start_io(struct adio_file *file, bool is_write,
                    const struct run *runs, size_t nruns,
                    struct adio_io **io_out, struct adio_error *error)
{
    struct posix_file *posix = file->driver_data;
    struct adio_io *io = mem_calloc(1, sizeof(*io));
    int rc = io == NULL                                  ? -ENOMEM
             : posix->is_pipe && !runs_are_contiguous(runs, nruns) ? -ESPIPE
                                                         : 0;

    if (rc != 0) {
        adio_error_set(error, rc, "%s: %s%s", file->path,
                       is_write ? "write" : "read",
                       rc == -ESPIPE ? ": a view with holes" : "");
        free(io);
        return rc;
    }
    posix_io_start(&io->io, fd_of(file), is_write, runs, nruns,
                   file->hints.ds_read == ADIO_DISABLE ? 0 : POSIX_IO_HOLE_MAX);
    io->io.has_rivals = file->size > 1;
    io->io.is_pipe = posix->is_pipe;
    if (posix->is_pipe)
        posix_pipe_start(&posix->pipe, &io->turn, &io->io);
    *io_out = io;
    return 0;
}

static int posix_ireadlist(struct adio_file *file, const struct run *runs,
                           size_t nruns, struct adio_io **io_out,
                           struct adio_error *error)
{
    return start_io(file, false, runs, nruns, io_out, error);
}

static int posix_iwritelist(struct adio_file *file, const struct run *runs,
                            size_t nruns, struct adio_io **io_out,
                            struct adio_error *error)
{
    return start_io(file, true, runs, nruns, io_out, error);
}

static int move_on(struct posix_file *posix, struct adio_io *io, bool *done_out)
{
    if (posix->is_pipe) {
        *done_out = posix_pipe_test(&posix->pipe, &io->turn);
        return io->turn.code;
    }
    return posix_io_move(&io->io, SLICE_BYTES, done_out);
}

static int posix_test(struct adio_file *file, struct adio_io **io_p,
                      bool *done_out, uint64_t *bytes_out,
                      struct adio_error *error)
{
    struct posix_io *io = &(*io_p)->io;
    int rc = move_on(file->driver_data, *io_p, done_out);

    if (!*done_out)
        return 0;
    if (rc != 0 && io->is_pipe) {
        adio_error_set(error, rc, "%s: %s", file->path,
                       io->is_write ? "write" : "read");
    } else if (rc != 0) {
        const struct run *run = &io->runs[io->at.run];

        adio_error_set(error, rc, "%s: %s at %" PRIu64, file->path,
                       io->is_write ? "write" : "read",
                       run->offset + io->at.block * run->stride +
                           io->at.within);
    }
    *bytes_out = io->bytes;
    free(*io_p);
    *io_p = NULL;
    return rc;
}

static void posix_layout(struct adio_file *file, struct adio_layout *layout_out)
{
    const struct posix_file *posix = file->driver_data;

    *layout_out = (struct adio_layout){
        .width = 1,
        .cheap_piece = posix->fs != POSIX_FS_ANYWHERE ? CHEAP_PIECE : 0,
        .listed_piece = posix->fs != POSIX_FS_ANYWHERE ? LISTED_PIECE : 0,
    };
}

static int change_lock(struct adio_file *file, short type,
                       const struct adio_lock *lock, struct adio_error *error)
{
    struct flock range = {
        .l_type = type,
        .l_whence = SEEK_SET,
        .l_start = (off_t)lock->offset,
        .l_len = (off_t)lock->length,
    };
    int rc;

    do
        rc = fcntl(fd_of(file), F_OFD_SETLKW, &range) == 0 ? 0 : -errno;
    while (rc == -EINTR);
    if (rc != 0)
        adio_error_set(error, rc, "%s: %s at %" PRIu64, file->path,
                       type == F_UNLCK ? "unlock" : "lock", lock->offset);
    return rc;
}

/* Accesses to a pipe are whole anyway. */
static int posix_lock(struct adio_file *file, struct adio_lock *lock,
                      struct adio_error *error)
{
    if (posix_of(file)->is_pipe)
        return 0;
    return change_lock(file, lock->is_shared ? F_RDLCK : F_WRLCK, lock, error);
}

static int posix_unlock(struct adio_file *file, struct adio_lock *lock,
                        struct adio_error *error)
{
    if (posix_of(file)->is_pipe)
        return 0;
    return change_lock(file, F_UNLCK, lock, error);
}

/* For vectors, all that lies between: their blocks are usually near. */
static void posix_advise(struct adio_file *file, const struct run *runs,
                         size_t nruns)
{
    for (size_t i = 0; i < nruns; i++)
        posix_fadvise(fd_of(file), (off_t)runs[i].offset,
                      (off_t)(run_end(&runs[i]) - runs[i].offset),
                      POSIX_FADV_WILLNEED);
}

/* A pipe may be full or empty for long. */
static void posix_idle(struct adio_file *file)
{
    const struct timespec nap = {0, PIPE_NAP_NS};

    if (posix_of(file)->is_pipe)
        nanosleep(&nap, NULL);
    else
        spin_relax();
}

const struct adio_driver *ad_posix(void)
{
    static const struct adio_driver driver = {
        .name = "posix",
        .prepare = posix_prepare,
        .open = posix_open,
        .close = posix_close,
        .delete = posix_delete,
        .resolve = posix_resolve,
        .get_size = posix_get_size,
        .resize = posix_resize,
        .allocate = posix_allocate,
        .flush = posix_flush,
        .refresh = posix_refresh,
        .layout = posix_layout,
        .ireadlist = posix_ireadlist,
        .iwritelist = posix_iwritelist,
        .test = posix_test,
        .idle = posix_idle,
        .advise = posix_advise,
        .lock = posix_lock,
        .unlock = posix_unlock,
        .pointer_step = pointer_window_step,
    };

    return &driver;
}
