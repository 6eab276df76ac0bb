/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * libcapstan_posix.so from inside: what its files share.
 *
 * A program that has the library preloaded finds the cluster at "capstan:"
 * (scheme.c), and if asked below a prefix, /capstan by default. calls.inc is the table of
 * wrapped calls: such a path, or a descriptor of ours, goes to a px_ function;
 * all else to the C library. Until the first of them, the library is idle: it has
 * not loaded libcapstan (client.c), and holds no descriptor and no thread.
 *
 * A descriptor of ours is a sealed, empty memory file, so its number is the
 * kernel's to give, dup and fork copy it, and poll says it is ready. Three more
 * things follow from it: its offset is the file's offset, shared by all who
 * share the description; its name (struct px_name) tells a program after exec
 * what it has inherited; and a call that is not wrapped gets EBADF, for the
 * memory file is open for neither reading nor writing. Until it is shared, a
 * descriptor is only a copy of one such file, the blank (fds.c).
 *
 * Where the prefix is also a mount, its paths are the kernel's: mounted.c.
 *
 * Threads  any. The session is one, used under one lock; concurrent reads go
 *          past it (queue.c). A signal handler that
 *          comes while its own thread is in here is refused (-EDEADLK).
 * Failure  px_ functions return a count or 0, or a negative code; errno is set
 *          in one place, px_result().
 */
#ifndef CAPSTAN_PRELOAD_H
#define CAPSTAN_PRELOAD_H

#include <dirent.h>
#include <errno.h>
#include <limits.h>
#include <linux/aio_abi.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include <capstan/file.h>
#include <capstan/inode.h>
#include <capstan/namespace.h>
#include <capstan/session.h>
#include <capstan/unsynced.h>

#define PX_EXPORT [[gnu::visibility("default")]]
#define PX_SCHEME "capstan:"
#define PX_FDS_MAX 65536    /* descriptors that can be ours */
#define PX_IO_MAX (1 << 30) /* bytes of one read or write; more is short */

struct px_open {
    unsigned users; /* descriptors, and calls at work; by the table's lock */
    uint64_t ino;
    int flags; /* of open(2) */
    bool is_directory;
    bool is_mounted; /* the descriptor is the kernel's, on a mount */
    atomic_bool is_blank; /* its only descriptor is a copy of the blank */
    off_t offset;         /* while it is; by the table's lock */
    _Atomic pid_t marker; /* the process that removes OWN_XATTR_WRITING; or 0 */
    unsigned kills;       /* px_last_kill() at the open */
    bool is_used;         /* by this program; by the session's lock */
    struct capstan_file *file; /* by the session's lock; NULL: open it first */
    struct capstan_unsynced unsynced; /* file's; a fork copies it */
    _Atomic(struct capstan_opened *) opened; /* until the read queue takes it */
    _Atomic(struct queued_file *) queued; /* in the read queue; or NULL */
    pthread_mutex_t offset_lock; /* held by a call that moves the offset */
    _Atomic uint64_t refusal_ns; /* over a mount: the end of its last refusal, */
    _Atomic uint64_t bypass_ns; /* and of its last lease */
    _Atomic int64_t credit;     /* bytes that were announced to it, and not read yet */
    char pass[CAPSTAN_PASS_MAX]; /* for servers, after exec */
    char name[]; /* of a directory, when it was opened; "" after exec */
};

/* --- client.c ----------------------------------------------------- */

/** Load libcapstan, before any of its functions is called. Threads take turns.
 *  @return NULL, or why that has failed. */
const char *px_client_load(void);

/** Register the handlers of fork(2), outside of all that are registered now. */
void px_watch_forks(void);

/** As capstan_errno(), also before libcapstan is loaded. */
int px_errno(long code);

/** The cluster file for a session: MPI-IO's, or NULL for the default. */
const char *px_cluster_file(void);

/* --- state.c ------------------------------------------------------ */

/** Is the calling thread in the library already? Then the call is not ours. */
bool px_is_inside(void);

void px_set_inside(bool value);

/** True if the process is the user who opened its session. */
bool px_is_first_user(void);

/** Take the session, opened when first needed. @return 0, or a code: nothing is
 *  taken. */
#define px_enter(session_out) px_enter_for(NULL, session_out)

/** The same, to read or close a file, for which the rights of its opening suffice. */
struct px_open;
int px_enter_for(const struct px_open *open, struct capstan_session **session_out);
void px_leave(void);

/** As px_enter(), to use way->path: a relative one then begins where it should,
 *  and px_leave() notes whether it led out of the cluster. */
struct px_way;
int px_enter_at(struct px_way *way, struct capstan_session **session_out);

/** The session of before a fork is gone, and the files in it with it. */
void px_forget_files(void);

/** Set errno for a negative code. @return -1 then, else rc; errno is untouched.
 */
long px_result(long rc, int saved_errno);

enum px_warning { PX_WARNING_MOUNT, PX_WARNING_STRAY, PX_WARNING_KINDS };

/** Log a text, unless one of its kind has been logged. */
void px_warn_once(enum px_warning kind, const char *text);

/** A file was opened: have its lease renewed. The session's lock is held. */
void px_keep_files(void);

/** The program is about to be replaced, and the next one cannot check its changes: sync
 *  them. @return 0 or a code, which is logged. */
int px_before_exec(void);

/** Say once that a call needs a mount. @return rc. */
long px_needs_mount(const char *what, long rc);

/** Tell a new session what we have been given. The session's lock is held. */
void px_show_passes(struct capstan_session *session);

enum px_closed {
    PX_CLOSE_FAILED, /* the files that lack the bytes of a failed write */
    PX_CLOSE_MARKED, /* also those that the process has marked as being written */
    PX_CLOSE_ALL
};

/** Close files at the end of the process, as close(2) would. */
void px_close_files(enum px_closed which);

/** Sync the open files that the process has changed. @return 0 or a code. */
int px_sync_files(void);

/** The program has called umask(2). */
void px_set_umask(mode_t mask);

/** The mode of something new, with that mask, as the library wants it. */
uint32_t px_mode(mode_t mode);

/* --- path.c ------------------------------------------------------- */

#define PX_PATH_MAX (PATH_MAX + 16)

/*
 * Where a path leads. The kernel knows nothing of the prefix, and the library
 * nothing of what lies around it, but a path may pass from one to the other: by
 * "..", by a symbolic link, or from a descriptor of "/". So a call is made
 * where the path begins; when that says that the path leads on, it is made
 * again there:
 *
 *     px_begin(&way, dirfd, path, PX_FOLLOW);
 *     do
 *         rc = way.is_ours ? px_stat(&way, ...) : px_code(stat(way.path, ...));
 *     while (px_leads_on(&way, &rc));
 *
 * A plain path costs nothing more by that.
 */
enum px_how {
    PX_FOLLOW = 1, /* the call follows a last symbolic link */
    PX_EMPTY = 2,  /* an empty path is the descriptor itself (AT_EMPTY_PATH) */
    PX_SURE = 4,   /* `is_ours` must be right before the call is made */
    PX_DIRECTORY = 8 /* "capstan:" alone is the root for this call */
};

struct px_way {
    bool is_ours;
    const char *path; /* ours: for the library; else for the kernel */
    uint64_t dir; /* ours: where a path without a slash at its start begins */
    int dirfd;    /* the same as a descriptor, or AT_FDCWD */
    unsigned how;
    unsigned hops; /* from one to the other */
    bool is_known; /* not ours, and no link changes that */
    bool has_left; /* the library said that it goes on outside, at `text` */
    bool is_fd;    /* ours: the path names the file of `dirfd` */
    bool is_scheme; /* ours: the path ends in "capstan:" */
    int error;     /* ours: what px_enter_at() will say */
    char text[PX_PATH_MAX]; /* when it is not the program's own */
};

void px_path_init(void);

/** False before the constructor has run, and where the library stays out. */
bool px_is_on(void);

/** True if the library serves the prefix: the user has preloaded it, and not only
 *  `capstan env`, and no mount of the cluster is there. */
bool px_has_prefix(void);

/** "/capstan", or what CAPSTAN_PREFIX says; without a prefix "/capstan:". */
const char *px_prefix(void);

/** True if a path begins in the cluster. @param how  enum px_how. */
bool px_is_ours(const char *path, unsigned how);

/** @param how  enum px_how. */
void px_begin(struct px_way *way, int dirfd, const char *path, unsigned how);

/** Is the call to be made again, with `way` as it is now? @param rc  what it
 *  returned, or a code; -ELOOP if there is no end. */
bool px_leads_on(struct px_way *way, long *rc);

/** Walk to the last name of a path without a call. If way->is_ours is true
 * then, it is that of a directory of the cluster, "" for the directory itself.
 */
long px_settle(struct px_way *way, uint64_t *dir_out, char name_out[256]);

/** What a call of the C library returned, with errno as a negative code. */
static inline long px_code(long rc)
{
    return rc < 0 ? -errno : rc;
}

/** The name under which a program knows a place. @return -ERANGE. */
long px_full_name(const char *place, char *name, size_t room);

/** Take "//", "." and ".." out of an absolute path by its text alone. */
void px_tidy(char *path);

/* --- scheme.c ----------------------------------------------------- */

/** @return what follows "capstan:" in way->path, or NULL if that does not lead
 *  into the cluster. May set way->error and way->is_scheme. */
const char *px_scheme_skip(struct px_way *way);

/** mkdir(2) of "capstan:". It succeeds, since stat(2) finds nothing there. */
long px_scheme_make(void);

/** @return PX_DIRECTORY if this open(2) is one of the cluster's root, else 0. */
unsigned px_scheme_how(const char *path, int flags);

/* --- pnetcdf.c ---------------------------------------------------- */

void px_pnetcdf_init(void);

/** True if PnetCDF has cut "capstan:" off a name, and this is the rest. */
bool px_pnetcdf_is_creating(const char *path);

/* --- cwd.c -------------------------------------------------------- */

/** The working directory, if it is ours: its number, else 0. */
uint64_t px_cwd(void);

/** Programs that are executed learn of it by CAPSTAN_CWD. */
void px_cwd_init(void);
/** As px_show_passes(). */
void px_cwd_show_pass(struct capstan_session *session);

/** That variable with its value, in static memory that follows each chdir(2).
 *  @return NULL: the directory is the kernel's. */
char *px_cwd_variable(void);

/** A directory was renamed: it may be that or lie below it. */
void px_cwd_renamed(void);

/** Its true name, with the prefix. @return 0 or -ENOENT: it was removed. */
long px_cwd_ask(const char **name_out);

/** What a way's path is called, by the text alone: links may make it wrong.
 *  @param name  PX_PATH_MAX bytes: absolute, as programs see it; "": unknown.
 */
void px_guess_name(const struct px_way *way, char *name);

/* --- resolve.c ------------------------------------------------------- */

/** What a directory is called now. No rights are needed for that.
 *  @param name  PX_PATH_MAX bytes, with the prefix: what it was called; "": not
 *               known. Set on success. */
long px_true_name(uint64_t ino, char *name);

/* --- fds.c -------------------------------------------------------- */

/** Find out which descriptors were inherited over exec. */
void px_fds_init(void);

/** The open file of a descriptor, with the caller as a user until px_put().
 *  NULL: not ours. */
struct px_open *px_get(int fd);
void px_put(struct px_open *open);

/** As px_get(), for a descriptor of the mount that stands for this inode. */
struct px_open *px_get_mounted(int fd, uint64_t ino);

/** Is it ours? Cheap. */
bool px_has(int fd);

/** The descriptor of ours that a path names, as /dev/stdin and /dev/fd/N do; or
 *  -1. @param rest_out  what follows it in the path. */
int px_fd_named(const char *path, const char **rest_out);

/** By other names, such as a link to /dev/stdin, the kernel opens the empty
 *  memory file behind a descriptor of ours. @return was it one? Then `fd` is ours
 *  too, with the old flags, to be opened anew as `name_out`, and closed. */
bool px_fd_adopt(int fd, const char *path, char name_out[32]);

/**
 * Give a file a descriptor.
 *
 * @param open  taken, also on failure.
 * @return the descriptor, or a code.
 */
int px_fd_new(struct px_open *open, int flags);

/** lseek(2) with SEEK_SET or SEEK_CUR. @return the offset, or a code. */
long px_fd_seek(int fd, struct px_open *open, off_t offset, int whence);

/** Give a descriptor its own memory file, before it is copied or replaced.
 *  @return false, with errno set, if that fails. */
bool px_fd_share(int fd);

/** The same for all, before another process or program inherits them. */
void px_fds_share(void);

/** If the kernel has opened the blank, by a link to one of our descriptors, share
 *  these. @return true if the path should be opened again. */
bool px_fd_was_blank(int fd);

/** The kernel has made new_fd a copy of fd, or closed it. */
void px_fd_copied(int fd, int new_fd);
void px_fd_closed(int fd);
void px_fds_closed(unsigned first, unsigned last);

/** Is this a child that shares the memory of its parent (vfork)? Its table is
 *  the parent's, and is left alone. */
bool px_is_borrowed(void);

/* --- exec.c ------------------------------------------------------- */

/** A number that each killed child gets anew; 0 if the last child has ended by itself. */
unsigned px_last_kill(void);

/** False on processors for which vfork(2) is not wrapped. */
extern const bool px_sees_vfork;

/** As px_is_borrowed(), but free of cost until the process has called vfork(2). */
bool px_may_be_borrowed(void);

/* --- mounted.c ---------------------------------------------------- */

/** Find out whether the prefix, by its true name, lies on a mount of our cluster. */
bool px_mount_find(const char *prefix);

/** As posix_fadvise(2) of a kernel's descriptor. Once the kernel prefetches for it, its
 *  reads go through the mount, so that no byte is fetched twice. */
int px_kernel_advise(int fd, off_t at, off_t len, int advice);

/** As pread(2) of a descriptor of the kernel's. */
ssize_t px_kernel_pread(int fd, void *data, size_t len, off_t at);

/* --- hidden.c ----------------------------------------------------- */

/** Make a call that returns a descriptor, and hide that if px_is_inside(). */
#define PX_MAKE(call)                                                          \
    (px_is_inside() ? (px_making_begin(), px_made((int)(call))) : (int)(call))

/** Hold back the program's closes. These calls nest. */
void px_making_begin(void);
void px_making_end(void);

/** Hide a new descriptor, then px_making_end(). @return its new number. */
int px_made(int fd);

/** Keep the set of hidden descriptors as it is, for one system call. */
void px_closing_begin(void);
void px_closing_end(void);

/** As closedir(3), of a stream of the C library, whose descriptor may be hidden. */
int px_closedir(DIR *dir);

/** @return fd, or -1 if the calling thread must see it as closed. */
int px_visible(int fd);

/** While this is true, the library's messages are dropped: descriptor 2 may be
 *  any file of the program's. */
void px_set_stderr_closed(bool value);

/* The library defines it, and glibc declares it only since 2.34. */
int close_range(unsigned first, unsigned last, int flags);

/** close(2), close_range(2) and closefrom(3) that spare hidden descriptors. */
int px_close_visible(int fd);
int px_close_visible_range(unsigned first, unsigned last, int flags);
void px_close_visible_from(int first);

/** In a child of fork: close the parent's hidden descriptors. */
void px_hidden_forget(void);

/* --- stdio_hooks.c ------------------------------------------------ */

/** Let streams use descriptors of ours, and hidden ones. May be called again. */
void px_stdio_hook(void);

/** The process ends: write the buffers of streams on our descriptors. */
void px_stdio_flush(void);

/* --- io.c --------------------------------------------------------- */

int px_open(struct px_way *way, int flags, mode_t mode);

/** As px_enter(), and get the file in the session. */
int px_enter_file(struct px_open *open, struct capstan_file **file_out);

/** In a child of fork: the threads that were reading are gone. */
void px_forget_readers(void);

struct iovec;
long px_readv(int fd, struct px_open *open, const struct iovec *iov, int count);
long px_writev(int fd, struct px_open *open, const struct iovec *iov,
               int count);
long px_preadv(struct px_open *open, const struct iovec *iov, int count,
               off_t offset);
long px_pwritev(struct px_open *open, const struct iovec *iov, int count,
                off_t offset);
long px_read(int fd, struct px_open *open, void *data, size_t len);
long px_write(int fd, struct px_open *open, const void *data, size_t len);
long px_pread(struct px_open *open, void *data, size_t len, off_t offset);
long px_pwrite(struct px_open *open, const void *data, size_t len,
               off_t offset);
long px_lseek(int fd, struct px_open *open, off_t offset, int whence);
long px_fsync(struct px_open *open);
long px_ftruncate(struct px_open *open, off_t size);
long px_fallocate(struct px_open *open, int mode, off_t at, off_t len);
long px_close(int fd, struct px_open *open);
long px_copy(int in, off_t *in_offset, int out, off_t *out_offset, size_t len);
void *px_mmap(struct px_open *open, void *address, size_t len, int protection,
              int flags, off_t offset);

/* --- queue.c ------------------------------------------------------ */

/** The file in the read queue. @return NULL: read it through the session. */
struct queued_file *px_queued_file(struct px_open *open);

/** Read through the queue, and wait. */
long px_queued_read(struct queued_file *file, void *data, size_t len,
                    uint64_t offset);

/** In a child of fork: the queue is the parent's. */
void px_queue_forget(void);

/* --- aio.c -------------------------------------------------------- */

/** io_submit(2) and io_destroy(2), for any context. */
long px_aio_submit(aio_context_t context, long count, struct iocb **iocbs);
long px_aio_destroy(aio_context_t context);

/** io_getevents(2) or io_pgetevents(2), by its number and six arguments. */
long px_aio_get_events(long number, const long *args);

/** The program closes these numbers: stop signalling eventfds by them. */
void px_aio_fds_closed(unsigned first, unsigned last);

/** Tell the kernel of the requests that have ended. */
void px_aio_post(void);

/** In a child of fork, which inherits no context. */
void px_aio_forget(void);

/* --- names.c ------------------------------------------------------ */

struct stat;
struct statx;
struct statvfs;
struct statfs;
struct timespec;
long px_stat(struct px_way *way, struct stat *attr_out);
long px_fstat(struct px_open *open, struct stat *attr_out);
long px_statx(struct px_way *way, struct statx *out);
long px_resolve(struct px_way *way, uint64_t *ino_out);
long px_statvfs(struct px_way *way, struct px_open *open, struct statvfs *out);
long px_statfs(struct px_way *way, struct px_open *open, struct statfs *out);
long px_limit(int name);
long px_watch(struct px_way *way);
long px_access(struct px_way *way, int mask, bool is_real);
long px_mkdir(struct px_way *way, mode_t mode);
long px_mknod(struct px_way *way, mode_t mode, dev_t rdev);
long px_rmdir(struct px_way *way);
long px_unlink(struct px_way *way);
long px_unlinkat(struct px_way *way, int flags);
long px_symlink(const char *text, struct px_way *way);
long px_readlink(struct px_way *way, char *text, size_t room);
long px_chmod(struct px_way *way, struct px_open *open, mode_t mode);
long px_chown(struct px_way *way, struct px_open *open, uid_t uid, gid_t gid);
long px_times(struct px_way *way, struct px_open *open,
              const struct timespec times[2]);
long px_truncate(struct px_way *way, off_t size);
long px_xattr_get(struct px_way *way, struct px_open *open, const char *name,
                  void *value, size_t room);
long px_xattr_set(struct px_way *way, struct px_open *open, const char *name,
                  const void *value, size_t len, int how);
long px_xattr_list(struct px_way *way, struct px_open *open, char *names,
                   size_t room);
long px_xattr_remove(struct px_way *way, struct px_open *open,
                     const char *name);

#endif
