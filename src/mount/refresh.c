/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Linux ignores a reply's attributes if anything has touched the inode since the
 * request (attr_order.h), and goes on with the read. So nothing here rests on a
 * reply: the mount drops the pages and raises the size itself. A smaller size
 * reaches the kernel by the next reply, or by a short read (read.c).
 *
 * Possible failure modes are: the daemon is stopped. The loan then ends well before
 * the lease, since Linux counts it from when the reader next runs.
 */
#include "mount/refresh.h"

#include "base/clock.h"
#include "mount/lock_ops.h"
#include "mount/open.h"
#include "mount/pages_node.h"
#include "mount/twins.h"

#include <capstan/cache.h>
#include <capstan/mount.h>

#include <assert.h>
#include <linux/fuse.h>
#include <sys/uio.h>

#define LOAN_SEC 0.1
#define LEASE_LEFT_NS (NS_PER_SEC * 6 / 10) /* at least, when a loan begins */

/*
 * Only FUSE_NOTIFY_STORE raises the size unasked, and only if it has a byte. That
 * byte could overwrite a program's store. But Linux sets the size before it copies,
 * so the byte gets no memory: the call ends with EFAULT, and changes no page.
 */
static void raise_size(struct fuse_fs *fs, const struct file_state *state)
{
    struct {
        struct fuse_out_header header;
        struct fuse_notify_store_out store;
    } message = {{.len = sizeof(message) + 1, .error = FUSE_NOTIFY_STORE},
                 {.nodeid = state->ino, .offset = state->size - 1, .size = 1}};
    const struct iovec parts[] = {{&message, sizeof(message)}, {NULL, 1}};

    (void)!writev(fuse_session_fd(fs->fuse), parts, 2);
}

static bool must_drop(const struct pages_node *node,
                      const struct file_state *state, bool wants_pages)
{
    return node->has_pages &&
           (state->size > node->size ||
            (wants_pages && (state->version == CAPSTAN_VERSION_UNKNOWN ||
                             state->version != node->version)));
}

static bool has_size(const struct pages_node *node,
                     const struct file_state *state)
{
    return state->size == node->size && state->version == node->size_version &&
           state->version != CAPSTAN_VERSION_UNKNOWN;
}

/* The lock is held, but not while the kernel works. */
static void tell_kernel(struct fuse_fs *fs, struct pages_node *node,
                        const struct file_state *state, bool drops)
{
    uint64_t spoils = node->spoils;

    assert(!node->is_refreshing);
    node->is_refreshing = true;
    pthread_mutex_unlock(&fs->pages->lock);
    attr_order_open(&fs->attr_order, fs->fuse, state->ino);
    if (drops)
        fuse_lowlevel_notify_inval_inode(fs->fuse, state->ino, 0, 0);
    if (state->size > 0 && node->cut <= state->changes)
        raise_size(fs, state);
    if (state->size > 0 && drops) /* an empty page would hinder read-ahead */
        fuse_lowlevel_notify_inval_inode(fs->fuse, state->ino,
                                         (off_t)state->size - 1, 0);
    pthread_mutex_lock(&fs->pages->lock);
    if (drops && node->spoils == spoils)
        node->version = state->version;
    node->size = state->size;
    node->size_version =
        node->cut <= state->changes ? state->version : CAPSTAN_VERSION_UNKNOWN;
    node->is_refreshing = false;
    pthread_cond_broadcast(&fs->pages->dropped);
    pages_let_go(fs->pages, node);
}

void refresh_file(struct fuse_fs *fs, const struct file_state *state,
                  bool wants_pages)
{
    struct pages_node *node;

    twins_note_size(fs->twins, state->ino, state->size, false);
    pthread_mutex_lock(&fs->pages->lock);
    while ((node = pages_find(fs->pages, state->ino)) != NULL &&
           (must_drop(node, state, wants_pages) || !has_size(node, state))) {
        if (worker_self() != NULL)
            worker_busy();
        if (!node->is_refreshing) {
            tell_kernel(fs, node, state, must_drop(node, state, wants_pages));
            break;
        }
        pthread_cond_wait(&fs->pages->dropped, &fs->pages->lock);
    }
    pthread_mutex_unlock(&fs->pages->lock);
}

void refresh_readers(struct fuse_fs *fs, const struct capstan_stat *stat,
                     uint64_t changes)
{
    const struct file_state state = {
        .ino = stat->ino, .size = stat->size, .changes = changes};
    const struct pages_node *node;
    bool has_grown;

    if (fs->is_close_to_open || stat->type != CAPSTAN_FILE)
        return;
    pthread_mutex_lock(&fs->pages->lock);
    node = pages_find(fs->pages, stat->ino);
    has_grown = node != NULL && node->cached_opens > 0 &&
                must_drop(node, &state, false);
    pthread_mutex_unlock(&fs->pages->lock);
    if (has_grown)
        refresh_file(fs, &state, false);
}

/* Grants that hold before the question, and are not recalled, cover its answer. */
void refresh_for_read(fuse_req_t req, struct open_file *file)
{
    struct fuse_fs *fs = fs_of(req);
    struct pages_node *node = file->pages.node;
    struct file_state state = {.ino = file->ino, .changes = fs->changes};
    uint64_t order = attr_order_mark(&fs->attr_order),
             nrecalls = node->nrecalls;
    uint64_t began_ns = clock_now(clock_real()), spare_ns = 0;
    struct capstan_file *handle;
    struct capstan_stat stat;
    struct stat attr;
    bool is_lent;
    int rc;

    fs_enter_checked(req);
    if ((rc = fs_locks_check(file)) == 0 &&
        (rc = opens_file(file, &handle)) == 0) {
        capstan_file_granted(handle, LEASE_LEFT_NS, &spare_ns);
        rc = capstan_file_version(handle, &state.version, &stat);
    }
    if (rc != 0) {
        fs_reply(req, rc);
        return;
    }
    fs_order(req, order, &stat, ATTR_FOR_GETATTR);
    state.size = stat.size;
    pthread_mutex_lock(&fs->pages->lock);
    pages_commit(&file->pages);
    pthread_mutex_unlock(&fs->pages->lock);
    refresh_file(fs, &state, true);
    attr_set(&attr, &stat, pages_io_size(fs, file->ino));
    if (spare_ns > 0)
        fs_count_blocks(req, &stat, &attr);
    pthread_mutex_lock(&fs->pages->lock);
    is_lent = node->nrecalls == nrecalls &&
              clock_now(clock_real()) < began_ns + spare_ns;
    node->is_lent |= is_lent;
    pthread_mutex_unlock(&fs->pages->lock);
    fuse_reply_attr(req, &attr, is_lent ? LOAN_SEC : 0);
}

void refresh_note_cut(struct fuse_fs *fs, uint64_t ino)
{
    struct pages_node *node;

    pthread_mutex_lock(&fs->pages->lock);
    if ((node = pages_find(fs->pages, ino)) != NULL)
        node->cut = ++fs->changes;
    pthread_mutex_unlock(&fs->pages->lock);
}

/* This also voids a loan whose reply is still on its way. It waits for no page. */
static void take_back(struct fuse_fs *fs, struct pages_node *node)
{
    node->nrecalls++;
    if (node->is_lent)
        fuse_lowlevel_notify_inval_inode(fs->fuse, node->ino, -1, 0);
    node->is_lent = false;
}

void refresh_recall(void *ctx, uint64_t first, uint64_t count)
{
    struct fuse_fs *fs = ctx;
    struct pages_node *node;

    pthread_mutex_lock(&fs->pages->lock);
    for (node = count == 0 ? fs->pages->nodes : NULL; node != NULL;
         node = node->hh.next)
        take_back(fs, node);
    for (uint64_t i = 0; i < count; i++)
        if ((node = pages_find(fs->pages, first + i)) != NULL)
            take_back(fs, node);
    pthread_mutex_unlock(&fs->pages->lock);
}
