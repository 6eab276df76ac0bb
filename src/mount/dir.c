/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Listing on a mount.
 *
 * The kernel asks for a few entries at a time, each question goes to whichever
 * thread is free, and a listing of the library belongs to one session. So an
 * open directory keeps a batch of entries, in the kernel's format; when that is used
 * up, the thread at hand lists on from the last entry's cookie.
 *
 * Possible failure modes are: entries that come and go (seen or not); a target
 * that does not answer (an error, never a silent part).
 */
#include "mount/dir.h"

#include "base/mem.h"
#include "base/number.h"
#include "posix/attr.h"

#include <assert.h>
#include <errno.h>
#include <linux/fuse.h>
#include <pthread.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>

#define BATCH_BYTES (320u << 10) /* each batch asks all further targets anew */
#define ENTRY_BYTES_MAX FUSE_DIRENT_ALIGN(FUSE_NAME_OFFSET + NAME_MAX)

/* The two that the library does not list. */
enum { AT_START, AT_DOT, AT_DOTDOT };
static_assert(AT_DOTDOT < CAPSTAN_COOKIE_MIN, "cookies of our own");

struct open_dir {
    struct handle_record *record;
    pthread_mutex_t lock; /* guards what follows */
    bool is_end;          /* nothing follows the batch */
    size_t len;
    size_t next; /* where the last answer began */
    alignas(
        struct fuse_dirent) char batch[BATCH_BYTES]; /* touched as it fills */
};

static struct open_dir *opened(fuse_req_t req, const struct fuse_file_info *info)
{
    return handles_find(&fs_of(req)->handles, info->fh);
}

int dir_restore(struct fuse_fs *fs, struct handle_record *record)
{
    struct open_dir *dir = mem_grow(NULL, 1, sizeof(*dir));

    if (dir == NULL)
        return -ENOMEM;
    memset(dir, 0, offsetof(struct open_dir, batch));
    dir->record = record;
    pthread_mutex_init(&dir->lock, NULL);
    handles_commit(&fs->handles, record, dir);
    return 0;
}

static void close_dir(struct fuse_fs *fs, struct open_dir *dir)
{
    if (dir == NULL) /* the last daemon has closed it */
        return;
    handles_give(&fs->handles, dir->record);
    pthread_mutex_destroy(&dir->lock);
    free(dir);
}

static void op_opendir(fuse_req_t req, fuse_ino_t node,
                       struct fuse_file_info *info)
{
    uint64_t ino = fs_ino(req, node);
    struct fuse_fs *fs = fs_of(req);
    struct handle_record *record = handles_take(&fs->handles, ino);
    struct capstan_session *session = fs_enter(req);
    struct capstan_dir *listing;
    struct capstan_stat stat;
    int rc = record != NULL ? capstan_inode_dir_open(session, ino, &listing) : -ENFILE;

    if (rc == 0) {
        capstan_dir_close(&listing);
        rc = capstan_lookup_at(session, ino, "..", CAPSTAN_LOOKUP_QUICK, &stat);
        record->parent = rc == 0 ? stat.ino : ino;
        rc = dir_restore(fs, record);
    }
    if (rc != 0) {
        handles_give(&fs->handles, record);
        fs_reply(req, rc);
        return;
    }
    info->fh = record->fh;
    if (fuse_reply_open(req, info) != 0)
        close_dir(fs, handles_find(&fs->handles, info->fh));
}

static void op_releasedir(fuse_req_t req, fuse_ino_t ino,
                          struct fuse_file_info *info)
{
    close_dir(fs_of(req), opened(req, info));
    fs_reply(req, 0);
}

static void add_entry(fuse_req_t req, struct open_dir *dir, const char *name,
                      const struct capstan_stat *stat, uint64_t cookie)
{
    dir->len += fuse_add_direntry(
        req, dir->batch + dir->len, sizeof(dir->batch) - dir->len, name,
        &(struct stat){.st_ino = stat->ino, .st_mode = attr_type(stat->type)},
        (off_t)cookie);
}

/* Read the batch that follows a cookie. The right to list was checked when the
 * directory was opened. */
static int fetch(fuse_req_t req, struct open_dir *dir, uint64_t cookie)
{
    struct capstan_stat dot = {.ino = dir->record->ino,
                               .type = CAPSTAN_DIRECTORY};
    struct capstan_dirent entry;
    struct capstan_dir *listing;
    int rc = capstan_inode_dir_open(fs_enter_checked(req), dot.ino, &listing);

    dir->len = dir->next = 0;
    if (cookie < AT_DOT)
        add_entry(req, dir, ".", &dot, AT_DOT);
    dot.ino = dir->record->parent;
    if (cookie < AT_DOTDOT)
        add_entry(req, dir, "..", &dot, AT_DOTDOT);
    if (rc == 0) {
        capstan_dir_skip_sizes(listing);
        if (cookie > AT_DOTDOT)
            capstan_dir_seek(listing, cookie);
        while (dir->len + ENTRY_BYTES_MAX <= sizeof(dir->batch) &&
               (rc = capstan_dir_read(listing, &entry)) == 0)
            add_entry(req, dir, entry.name, &entry.stat, entry.cookie);
        capstan_dir_close(&listing);
    }
    dir->is_end = rc == -ENOENT;
    /* an error behind some entries is met again when these are used up */
    return dir->is_end || dir->len > 0 ? 0 : rc;
}

/* Move on to the entry behind a cookie. @return false: the batch lacks that. */
static bool seek(struct open_dir *dir, uint64_t cookie, size_t at)
{
    while (at < dir->len) {
        const struct fuse_dirent *entry = (const void *)(dir->batch + at);

        dir->next = at += FUSE_DIRENT_SIZE(entry);
        if (entry->off == cookie)
            return at < dir->len || dir->is_end;
    }
    return false;
}

/* From the start the directory is always read anew: rewinddir(3) shows what has come
 * since. The kernel ignores a last entry that is cut. */
static void op_readdir(fuse_req_t req, fuse_ino_t ino, size_t room,
                       off_t offset, struct fuse_file_info *info)
{
    struct open_dir *dir = opened(req, info);
    uint64_t cookie = (uint64_t)offset;
    int rc = 0;

    pthread_mutex_lock(&dir->lock);
    if (cookie == AT_START ||
        !(seek(dir, cookie, dir->next) || seek(dir, cookie, 0)))
        rc = fetch(req, dir, cookie);
    room = least(least(room, WORKER_IO_MAX), dir->len - dir->next);
    memcpy(worker_self()->buffer, dir->batch + dir->next, room);
    pthread_mutex_unlock(&dir->lock);
    if (rc != 0)
        fs_reply(req, rc);
    else
        fuse_reply_buf(req, worker_self()->buffer, room);
}

static void op_fsyncdir(fuse_req_t req, fuse_ino_t ino, int is_data_only,
                        struct fuse_file_info *info)
{
    fs_reply(req, capstan_sync_names(fs_enter_checked(req),
                                     opened(req, info)->record->ino));
}

void fs_dir_ops(struct fuse_lowlevel_ops *ops)
{
    ops->opendir = op_opendir;
    ops->readdir = op_readdir;
    ops->releasedir = op_releasedir;
    ops->fsyncdir = op_fsyncdir;
}
