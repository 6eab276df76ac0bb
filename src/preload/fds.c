/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Descriptors that are ours: a table from number to open file.
 *
 * The memory file behind a descriptor is named
 * "capstan.<inode>.<flags>.<what>.<pass>.<marker>", all in hexadecimal, by which a
 * program finds after exec what it was given. The process that has marked a file as being
 * written removes the mark at its last close, whatever program it runs by then.
 *
 * Making that file costs as much as a request. So a new descriptor is a copy of the
 * *blank*, a memory file that names no inode, and its offset is in our memory. It gets
 * its own before dup, fork or exec. A program that inherits a blank in a way that we do
 * not see gets errors from it.
 *
 * A look into the table is one load, since every read(2) of the program makes
 * one; everything else happens under the table's lock.
 *
 * Possible failure modes are: more descriptors than the table holds (EMFILE); a
 * descriptor closed by a system call of the program's own, which we do not see:
 * its number then stays ours until it is used again by open, dup or close.
 */
#include "preload/preload.h"

#include "base/array.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/text.h"
#include "preload/real.h"
#include "posix/read_queue.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdckdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#define NAME_FORMAT "capstan.%llx.%x.%x."
#define SEALS (F_SEAL_WRITE | F_SEAL_GROW | F_SEAL_SHRINK | F_SEAL_SEAL)

static struct {
    pthread_mutex_t lock;
    pid_t pid;
    int top; /* highest number that was ever ours */
    int blank; /* hidden; 0: none yet */
    struct stat blank_attr;
    atomic_bool has_blanks; /* false: no descriptor is a copy of it */
    atomic_bool has_had_any;  /* a descriptor has been ours */
    _Atomic(struct px_open *) fds[PX_FDS_MAX];
    atomic_bool is_ours[PX_FDS_MAX]; /* it has an entry, and is not on a mount */
} table = {.lock = PTHREAD_MUTEX_INITIALIZER};

static bool is_number(int fd)
{
    return fd >= 0 && fd < PX_FDS_MAX;
}

bool px_has(int fd)
{
    return is_number(fd) &&
           atomic_load_explicit(&table.is_ours[fd], memory_order_relaxed) &&
           !px_is_inside();
}

/* After "/proc/": is it this process? */
static const char *skip_self(const char *text)
{
    char own[32];
    const char *const names[] = {"self/", "thread-self/", own};

    snprintf(own, sizeof(own), "%d/", (int)getpid());
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++)
        if (strncmp(text, names[i], strlen(names[i])) == 0)
            return text + strlen(names[i]);
    return NULL;
}

int px_fd_named(const char *path, const char **rest_out)
{
    static const char *const names[] = {"/dev/stdin", "/dev/stdout",
                                        "/dev/stderr"};
    const char *number = NULL;
    char *end;
    long fd;

    if (!table.has_had_any)
        return -1;
    if (strncmp(path, "/dev/", 5) == 0)
        number = path + 5;
    else if (strncmp(path, "/proc/", 6) == 0)
        number = skip_self(path + 6);
    if (number == NULL)
        return -1;
    for (int i = 0; i < 3; i++)
        if (strcmp(path, names[i]) == 0) {
            *rest_out = "";
            return px_has(i) ? i : -1;
        }
    if (strncmp(number, "fd/", 3) != 0 || number[3] < '0' || number[3] > '9')
        return -1;
    fd = strtol(number + 3, &end, 10);
    if ((*end != '\0' && *end != '/') || fd >= PX_FDS_MAX || !px_has((int)fd))
        return -1;
    *rest_out = end;
    return (int)fd;
}

static struct px_open *get(int fd)
{
    struct px_open *open;

    pthread_mutex_lock(&table.lock);
    open = atomic_load(&table.fds[fd]);
    if (open != NULL)
        open->users++;
    pthread_mutex_unlock(&table.lock);
    return open;
}

struct px_open *px_get(int fd)
{
    return px_has(fd) ? get(fd) : NULL;
}

static bool is_marked(const struct px_open *open)
{
    return open->marker == table.pid;
}

/* True if the process has left the writing to a child, which was killed. A shell and
 * timeout(1) then close the file, but do not finish it. */
static bool is_cut_short(struct capstan_session *session, const struct px_open *open)
{
    struct capstan_stat stat;

    return !open->is_used && px_last_kill() > open->kills &&
           capstan_inode_stat(session, open->ino, &stat) == 0 && stat.size > 0;
}

static bool has_gap(const struct px_open *open)
{
    return open->file != NULL && capstan_file_has_gap(open->file);
}

/* A failed write leaves the file unfinished, also if another process has marked it. */
static void note_gap(struct capstan_session *session, const struct px_open *open)
{
    if (has_gap(open))
        capstan_writing_fail(session, open->ino);
}

static void end_mark(struct capstan_session *session, struct px_open *open,
                     bool is_finished)
{
    if (is_finished && is_marked(open) && !is_cut_short(session, open))
        capstan_writing_finish(session, open->ino);
    open->marker = 0;
}

/* Close the file in the session, if it is open there. @return 0 or a code. */
static int close_file(struct px_open *open)
{
    struct capstan_session *session;
    bool is_whole;
    int rc;

    if (open->file == NULL && !is_marked(open))
        return 0;
    rc = px_enter_for(open, &session);
    if (rc != 0)
        return rc;
    is_whole = !has_gap(open);
    note_gap(session, open);
    rc = capstan_file_close(&open->file);
    end_mark(session, open, rc == 0 && is_whole);
    px_leave();
    return rc;
}

/* The last user is gone: so is the file. */
static void end(struct px_open *open)
{
    struct capstan_opened *opened = open->opened;

    if (opened != NULL)
        capstan_opened_free(&opened);
    read_queue_close(open->queued);
    close_file(open);
    free(open);
}

void px_put(struct px_open *open)
{
    bool is_last;

    pthread_mutex_lock(&table.lock);
    is_last = --open->users == 0;
    pthread_mutex_unlock(&table.lock);
    if (is_last)
        end(open);
}

bool px_is_borrowed(void)
{
    return table.pid != getpid();
}

/* Put a file, whose user the number becomes, into the table. */
static void set(int fd, struct px_open *open)
{
    struct px_open *before;

    pthread_mutex_lock(&table.lock);
    before = atomic_exchange(&table.fds[fd], open);
    table.is_ours[fd] = open != NULL && !open->is_mounted;
    if (table.is_ours[fd])
        table.has_had_any = true;
    if (open != NULL && fd > table.top)
        table.top = fd;
    if (open != NULL && open->is_blank)
        table.has_blanks = true;
    pthread_mutex_unlock(&table.lock);
    if (before != NULL)
        px_put(before);
}

/* Opens the memory file anew, under the same number, with Linux's access mode 3.
 * That allows neither reading nor writing, but keeps an offset.
 * @return 0, also without /proc, or a code. */
static int deny_access(int fd, int flags)
{
    char path[32];
    int denied, rc;

    TEXT_JOIN(path, "/proc/self/fd/", TEXT_NUMBER((unsigned)fd, 10));
    denied = px_real()->open(path, O_ACCMODE | O_CLOEXEC);
    if (denied < 0)
        return errno == ENOENT ? 0 : -errno;
    rc = px_real()->dup3(denied, fd, flags & O_CLOEXEC) < 0 ? -errno : 0;
    px_real()->close(denied);
    return rc;
}

static int make_fd(const struct px_open *open, int flags)
{
    char name[80 + CAPSTAN_PASS_MAX];
    int fd, rc = -EMFILE;

    TEXT_JOIN(name, "capstan.", TEXT_NUMBER(open->ino, 16), ".",
              TEXT_NUMBER((unsigned)open->flags, 16), open->is_directory ? ".1." : ".0.",
              open->pass, ".", TEXT_NUMBER((unsigned)open->marker, 16));
    fd = px_real()->memfd_create(name, MFD_ALLOW_SEALING |
                                           (flags & O_CLOEXEC ? MFD_CLOEXEC : 0));
    if (fd < 0)
        return -errno;
    if (is_number(fd) && px_real()->fcntl(fd, F_ADD_SEALS, SEALS) == 0)
        rc = deny_access(fd, flags);
    if (rc == 0)
        return fd;
    px_real()->close(fd);
    return rc;
}

/*
 * The blank.
 */

/* @return its number, or 0 if there is none. */
static int need_blank(void)
{
    static const struct px_open nothing;
    int fd;

    pthread_mutex_lock(&table.lock);
    if (table.blank == 0) {
        px_making_begin();
        fd = px_made(make_fd(&nothing, O_CLOEXEC));
        if (fd > 0 && px_real()->fstat(fd, &table.blank_attr) == 0)
            table.blank = fd;
    }
    fd = table.blank;
    pthread_mutex_unlock(&table.lock);
    return fd;
}

static bool is_blank(int fd)
{
    struct stat attr;

    return px_real()->fstat(fd, &attr) == 0 &&
           attr.st_ino == table.blank_attr.st_ino &&
           attr.st_dev == table.blank_attr.st_dev;
}

/* Replace a copy of the blank, unless the program has closed it unseen; locked. */
static int replace_blank(int fd, struct px_open *open)
{
    int flags = px_real()->fcntl(fd, F_GETFD) & FD_CLOEXEC ? O_CLOEXEC : 0;
    int own, rc = 0;

    if (!is_blank(fd))
        return 0;
    own = make_fd(open, O_CLOEXEC);
    if (own < 0)
        return own;
    if (px_real()->lseek(own, open->offset, SEEK_SET) < 0 ||
        px_real()->dup3(own, fd, flags) < 0)
        rc = -errno;
    px_real()->close(own);
    open->is_blank = rc != 0;
    return rc;
}

/* Signal handlers may use descriptors, and would wait for the lock. */
static int share_range(int first, int last)
{
    int saved_errno = errno, rc = 0;
    sigset_t all, before;

    if (!table.has_blanks || px_is_inside() || px_is_borrowed())
        return 0;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    pthread_mutex_lock(&table.lock);
    for (int fd = first; rc == 0 && fd <= last && fd <= table.top; fd++) {
        struct px_open *open = atomic_load(&table.fds[fd]);

        if (open != NULL && open->is_blank)
            rc = replace_blank(fd, open);
    }
    if (rc == 0 && first == 0 && last >= table.top)
        table.has_blanks = false;
    pthread_mutex_unlock(&table.lock);
    if (rc != 0) {
        px_set_inside(true); /* see px_set_stderr_closed() */
        log_error("open files cannot be shared with other programs: %s",
                  strerror(-rc));
        px_set_inside(false);
    }
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    return (int)px_result(rc, saved_errno);
}

bool px_fd_share(int fd)
{
    return !px_has(fd) || share_range(fd, fd) == 0;
}

void px_fds_share(void)
{
    share_range(0, PX_FDS_MAX);
}

bool px_fd_was_blank(int fd)
{
    return table.has_blanks && fd >= 0 && is_blank(fd) && !px_is_inside() &&
           !px_is_borrowed() && share_range(0, PX_FDS_MAX) == 0;
}

long px_fd_seek(int fd, struct px_open *open, off_t offset, int whence)
{
    bool is_here = open->is_blank;

    if (is_here) {
        pthread_mutex_lock(&table.lock);
        is_here = open->is_blank;
        if (is_here && whence == SEEK_CUR &&
            ckd_add(&offset, offset, open->offset))
            offset = -1;
        if (is_here && offset >= 0)
            open->offset = offset;
        pthread_mutex_unlock(&table.lock);
    }
    if (is_here)
        return offset >= 0 ? offset : -EINVAL;
    return px_code(px_real()->lseek(fd, offset, whence));
}

/* Sharing takes two free numbers. So it is not put off once half of them are used. */
int px_fd_new(struct px_open *open, int flags)
{
    int blank = px_sees_vfork ? need_blank() : 0, fd = -1;

    if (blank > 0)
        fd = px_real()->fcntl(blank, flags & O_CLOEXEC ? F_DUPFD_CLOEXEC : F_DUPFD, 0);
    open->is_blank = fd > STDERR_FILENO && fd < blank / 3 * 2;
    if (!open->is_blank) {
        if (fd >= 0)
            px_real()->close(fd);
        px_fds_share();
        fd = make_fd(open, flags);
    }
    if (fd < 0)
        end(open);
    else
        set(fd, open);
    return fd;
}

/*
 * Copies and ends.
 */

void px_fd_copied(int fd, int new_fd)
{
    struct px_open *open = px_get(fd);

    if (open == NULL)
        px_fd_closed(new_fd);
    else if (is_number(new_fd))
        set(new_fd, open);
    else
        px_put(open);
}

void px_fd_closed(int fd)
{
    if (is_number(fd) && table.fds[fd] != NULL && !px_is_inside() &&
        !px_may_be_borrowed())
        set(fd, NULL);
}

void px_fds_closed(unsigned first, unsigned last)
{
    for (unsigned fd = first; fd <= last && (int)fd <= table.top; fd++)
        px_fd_closed((int)fd);
}

/* A close that tells whether all was made durable. */
long px_close(int fd, struct px_open *open)
{
    bool is_last;
    int rc;

    pthread_mutex_lock(&table.lock);
    is_last = open->users == 2; /* the number, and this call */
    pthread_mutex_unlock(&table.lock);
    rc = is_last ? close_file(open) : 0;
    set(fd, NULL);
    return px_real()->close(fd) != 0 && rc == 0 ? -errno : rc;
}

void px_forget_files(void)
{
    pthread_mutex_init(&table.lock, NULL);
    table.pid = getpid();
    table.blank = 0;
    for (int fd = 0; fd <= table.top; fd++) {
        struct px_open *open = atomic_load(&table.fds[fd]);

        if (open == NULL)
            continue;
        open->file = NULL;
        open->marker = 0;
        open->queued = NULL;
        pthread_mutex_init(&open->offset_lock, NULL);
    }
}

void px_show_passes(struct capstan_session *session)
{
    for (int fd = 0; fd <= table.top; fd++) {
        struct px_open *open = atomic_load(&table.fds[fd]);

        if (open != NULL)
            capstan_pass_take(session, open->pass);
    }
}

void px_close_files(enum px_closed which)
{
    if (!table.has_had_any || px_is_inside() || px_is_borrowed())
        return;
    if (which == PX_CLOSE_FAILED) { /* a signal may have interrupted the lock's holder */
        if (pthread_mutex_trylock(&table.lock) != 0)
            return;
        pthread_mutex_unlock(&table.lock);
    }
    for (int fd = 0; fd <= table.top; fd++) {
        struct px_open *open = px_get(fd);

        if (open == NULL)
            continue;
        if (which == PX_CLOSE_ALL || has_gap(open) ||
            (which == PX_CLOSE_MARKED && is_marked(open)))
            close_file(open);
        px_put(open);
    }
}

/* A close would give up the hold on a removed file.
 * @param is_ending  exec(2) will close its only descriptor. */
static int sync_changed(struct px_open *open, bool is_ending)
{
    uint64_t changes[CAPSTAN_UNSYNCED_WORDS] = {};
    struct capstan_session *session;
    int rc;

    if (open->file == NULL || (open->flags & O_ACCMODE) == O_RDONLY)
        return 0;
    rc = px_enter_for(open, &session);
    if (rc != 0)
        return rc;
    if (open->file != NULL) { /* another thread may have closed it */
        capstan_unsynced_take(open->file, changes);
        capstan_unsynced_add(open->file, changes);
    }
    if (!array_is_zero((const char *)changes, sizeof(changes)))
        rc = capstan_file_sync(open->file);
    if (rc == -ESTALE) /* a removed file has nothing to keep */
        rc = 0;
    if (rc != 0)
        log_error("no program is executed: %s", capstan_session_error(session));
    note_gap(session, open);
    if (rc == 0 && is_ending)
        end_mark(session, open, !has_gap(open));
    px_leave();
    return rc;
}

int px_sync_files(void)
{
    int rc = 0;

    for (int fd = 0; rc == 0 && fd <= table.top; fd++) {
        struct px_open *open = px_get(fd);

        if (open == NULL)
            continue;
        rc = sync_changed(open, open->users == 2 && /* the number, and this call */
                                    px_real()->fcntl(fd, F_GETFD) == FD_CLOEXEC);
        px_put(open);
    }
    return rc;
}

/* A file that the session has yet to open. @return NULL without memory. */
static struct px_open *new_unopened(uint64_t ino, int flags)
{
    struct px_open *open = mem_calloc(1, sizeof(*open) + 1);

    if (open == NULL)
        return NULL;
    open->users = 1;
    pthread_mutex_init(&open->offset_lock, NULL);
    open->ino = ino;
    open->flags = flags & ~(O_CREAT | O_EXCL | O_TRUNC);
    return open;
}

/* An entry may have outlasted its descriptor, whose close we may not see. */
struct px_open *px_get_mounted(int fd, uint64_t ino)
{
    struct px_open *open = get(fd);

    if (open != NULL && open->ino == ino)
        return open;
    if (open != NULL)
        px_put(open);
    if ((open = new_unopened(ino, O_RDONLY)) != NULL) {
        open->users++;
        open->is_mounted = true;
    }
    set(fd, open);
    return open;
}

/* Descriptors of one marked file share an entry, so that the last close is known. */
static struct px_open *get_marked(uint64_t ino, int flags)
{
    for (int fd = 0; fd <= table.top; fd++) {
        struct px_open *open = get(fd);

        if (open != NULL && is_marked(open) && open->ino == ino && !open->is_blank &&
            (open->flags & (O_ACCMODE | O_APPEND)) == (flags & (O_ACCMODE | O_APPEND)))
            return open;
        if (open != NULL)
            px_put(open);
    }
    return NULL;
}

/* Put a descriptor into the table if its memory file is one of ours. */
static bool adopt(int fd, bool is_inherited)
{
    char link[64], name[256];
    unsigned long long ino;
    unsigned flags, is_directory, marker = 0;
    struct px_open *open;
    int pass = 0; /* where it begins */
    ssize_t len;

    snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
    len = px_real()->readlink(link, name, sizeof(name) - 1);
    if (len <= 0)
        return false;
    name[len] = '\0';
    if (sscanf(name, "/memfd:" NAME_FORMAT "%n", &ino, &flags, &is_directory,
               &pass) != 3)
        return false;
    if (is_inherited && pass > 0)
        sscanf(name + pass + strcspn(name + pass, "."), ".%x", &marker);
    open = marker != 0 ? get_marked(ino, (int)flags) : NULL;
    if (open == NULL && (open = new_unopened(ino, (int)flags)) == NULL)
        return false;
    if (marker == (unsigned)table.pid)
        open->marker = table.pid;
    open->is_directory = is_directory != 0;
    if (pass > 0)
        sscanf(name + pass, "%95[0-9a-f]", open->pass);
    px_stdio_hook();
    set(fd, open);
    return true;
}

/* A process without descriptors of ours can only reach those of others. */
bool px_fd_adopt(int fd, const char *path, char name_out[32])
{
    struct stat attr;

    if (!is_number(fd) || px_is_inside() || !px_is_on() ||
        (!table.has_had_any && strncmp(path, "/proc/", 6) != 0) ||
        px_real()->fstat(fd, &attr) != 0 ||
        !S_ISREG(attr.st_mode) || attr.st_nlink != 0 || attr.st_size != 0)
        return false;
    snprintf(name_out, 32, "/dev/fd/%d", fd);
    return !px_is_borrowed() && adopt(fd, false);
}

/* Descriptors that are copies of one another share an offset, in the kernel,
 * but not a px_open; nothing is lost by that. */
void px_fds_init(void)
{
    DIR *dir = px_real()->opendir("/proc/self/fd");
    struct dirent *entry;

    table.pid = getpid();
    while (dir != NULL && (entry = px_real()->readdir(dir)) != NULL) {
        int fd = atoi(entry->d_name);

        if (entry->d_name[0] != '.' && is_number(fd))
            adopt(fd, true);
    }
    if (dir != NULL)
        px_real()->closedir(dir);
}
