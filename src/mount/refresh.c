/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Linux ignores a reply's attributes if anything has touched the inode since the
 * request, even an older reply (attr_version, in fs/fuse/inode.c). So nothing here
 * rests on a reply: the mount drops the pages and raises the size itself, and voids
 * the replies on their way once for each size. A smaller size reaches the kernel by
 * the next reply, or by a short read (read.c).
 *
 * Possible failure modes are:
 *
 * - The daemon is stopped. The loan then ends well before the lease, since Linux
 *   counts it from when the reader next runs.
 *
 * - A server is silent, so version and size are unknown. A read that ends within the
 *   kernel's size needs neither, once its pages are dropped.
 */
#include "mount/refresh.h"

#include "base/clock.h"
#include "mount/lock_ops.h"
#include "mount/open.h"
#include "mount/pages_node.h"
#include "mount/procs.h"
#include "mount/twins.h"

#include <capstan/cache.h>
#include <capstan/mount.h>

#include <assert.h>
#include <errno.h>
#include <linux/fuse.h>
#include <sys/uio.h>
#include <unistd.h>

#define LOAN_SEC 0.1
#define INODE_NAP_US 200
#define SEALED_LOAN_SEC 1.0
#define PATIENCE_MS 500u           /* until a server counts as silent */
#define SILENT_NS (3 * NS_PER_SEC) /* until it is asked again */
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
                      const struct file_state *state)
{
    return node->has_pages && (state->size > node->size ||
                               state->version == CAPSTAN_VERSION_UNKNOWN ||
                               state->version != node->version);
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
    bool voids = (state->size != node->size || state->size == 0) &&
                 clock_now(clock_real()) >= node->lent_ns;

    assert(!node->is_refreshing);
    node->is_refreshing = true;
    pthread_mutex_unlock(&fs->pages->lock);
    if (drops || voids)
        fuse_lowlevel_notify_inval_inode(fs->fuse, state->ino, drops ? 0 : -1,
                                         0);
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

void refresh_file(struct fuse_fs *fs, const struct file_state *state)
{
    struct pages_node *node;

    twins_note_size(fs->twins, state->ino, state->size, false);
    node = pages_lock(fs->pages, state->ino);
    if (node != NULL && !node->has_pages)
        node->version = state->version;
    while ((node = pages_find(fs->pages, state->ino)) != NULL &&
           (must_drop(node, state) || !has_size(node, state))) {
        if (worker_self() != NULL)
            worker_busy();
        if (!node->is_refreshing) {
            tell_kernel(fs, node, state, must_drop(node, state));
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
    const struct pages_node *node = pages_lock(fs->pages, stat->ino);
    bool has_grown = node != NULL && node->cached_opens > 0 &&
                     node->has_pages && stat->size > node->size;

    pthread_mutex_unlock(&fs->pages->lock);
    if (has_grown)
        refresh_file(fs, &state);
}

/* Grants that hold before a question, and are not recalled, cover its answer. */
int refresh_begin_loan(fuse_req_t req, uint64_t ino, struct loan *loan)
{
    const struct pages_node *node = pages_lock(fs_of(req)->pages, ino);
    uint64_t began_ns = clock_now(clock_real()), spare_ns;
    int rc;

    loan->stamp = node != NULL ? node->stamp : 0;
    pthread_mutex_unlock(&fs_of(req)->pages->lock);
    rc = capstan_inode_granted(fs_enter_checked(req), ino, LEASE_LEFT_NS,
                               &spare_ns);
    loan->until_ns = spare_ns > 0 ? began_ns + spare_ns : 0;
    loan->is_granted = rc == 0;
    return rc == -ETIMEDOUT ? rc : 0;
}

static bool is_covered(const struct pages_node *node, const struct loan *loan)
{
    return node != NULL && loan->until_ns > 0 && loan->stamp == node->stamp;
}

/* True if the pages of a covered file are right. */
static bool is_current(const struct pages_node *node)
{
    return !node->has_pages || node->version == CAPSTAN_VERSION_SEALED ||
           (node->version != CAPSTAN_VERSION_UNKNOWN &&
            node->version == node->granted_version);
}

/* The first version of a small file is its stamp, which saves a request. Unlike the
 * servers' version, that does not outlast the recall of a neighbor. */
int refresh_version(struct fuse_fs *fs, struct open_file *file,
                    const struct loan *loan, uint64_t *version,
                    struct capstan_stat *stat)
{
    struct pages_node *node = pages_lock(fs->pages, file->ino);
    struct capstan_file *handle;
    int rc;

    *version =
        loan->is_sealed ? CAPSTAN_VERSION_SEALED : CAPSTAN_VERSION_UNKNOWN;
    if (!loan->is_sealed && is_covered(node, loan) && is_current(node))
        *version = !node->has_pages && stat->size <= ATTR_SMALL_BYTES
                       ? node->stamp
                       : node->granted_version;
    pthread_mutex_unlock(&fs->pages->lock);
    if (*version != CAPSTAN_VERSION_UNKNOWN)
        rc = capstan_inode_stat(worker_self()->session, file->ino, stat);
    else if ((rc = opens_file(file, &handle)) == 0)
        rc = capstan_file_version(handle, version, stat);
    pthread_mutex_lock(&fs->pages->lock);
    if (rc == 0 && is_covered(node, loan))
        node->granted_version = *version;
    pthread_mutex_unlock(&fs->pages->lock);
    return rc;
}

/* Return the seconds for which the kernel may keep the attributes. */
static double lend(struct fuse_fs *fs, uint64_t ino, const struct loan *loan)
{
    struct pages_node *node = pages_lock(fs->pages, ino);
    uint64_t now = clock_now(clock_real());
    bool is_lent =
        is_covered(node, loan) && is_current(node) && now < loan->until_ns;

    if (is_lent) {
        node->lent_ns = now + LEASE_LEFT_NS;
        node->is_kept = true;
    } else if (node != NULL) {
        pages_let_go(fs->pages, node);
    }
    pthread_mutex_unlock(&fs->pages->lock);
    return is_lent ? LOAN_SEC : 0;
}

void refresh_reply(fuse_req_t req, const struct capstan_stat *stat,
                   bool is_for_stat, const struct loan *loan)
{
    struct fuse_fs *fs = fs_of(req);
    struct stat attr;

    twins_note_size(fs->twins, stat->ino, stat->size, false);
    attr_set(&attr, stat, pages_io_size(fs, stat->ino));
    if ((is_for_stat || loan->is_sealed || loan->until_ns > 0) &&
        stat->size >= CAPSTAN_BLOCKS_SIZE_MIN)
        attr.st_blocks = (blkcnt_t)capstan_stat_blocks(fs_enter(req), stat);
    fuse_reply_attr(req, &attr,
                    loan->is_sealed ? SEALED_LOAN_SEC
                                    : lend(fs, stat->ino, loan));
}

/* Without a GETATTR between them, the lookups of two links would look like a rename
 * (nodes.h). */
double refresh_lend(fuse_req_t req, struct capstan_stat *stat)
{
    struct pages *pages = fs_of(req)->pages;
    const struct pages_node *node;
    struct loan loan = {0};
    bool is_idle;

    if (stat->type != CAPSTAN_FILE || stat->is_partial || stat->nlink != 1 ||
        stat->size > ATTR_SMALL_BYTES)
        return 0;
    pthread_mutex_lock(&pages->lock);
    node = pages_need(pages, stat->ino);
    is_idle = node != NULL && node->opens == 0;
    pthread_mutex_unlock(&pages->lock);
    if (is_idle && refresh_begin_loan(req, stat->ino, &loan) == 0 &&
        loan.until_ns > 0 &&
        (capstan_inode_stat(worker_self()->session, stat->ino, stat) != 0 ||
         stat->size > ATTR_SMALL_BYTES))
        loan.until_ns = 0;
    return lend(fs_of(req), stat->ino, &loan);
}

/* Check the pages, and answer unless that fails. */
static int answer_checked(fuse_req_t req, struct open_file *file,
                          uint32_t timeout_ms)
{
    struct fuse_fs *fs = fs_of(req);
    struct file_state state = {.ino = file->ino, .changes = fs->changes};
    struct loan loan = {.is_sealed = file->pages.is_sealed};
    struct capstan_stat stat = {.size = UINT64_MAX};
    int rc;

    capstan_session_set_timeout(fs_enter_checked(req), timeout_ms);
    rc = loan.is_sealed ? 0 : refresh_begin_loan(req, file->ino, &loan);
    if (rc == 0)
        rc = refresh_version(fs, file, &loan, &state.version, &stat);
    if (rc == 0) {
        state.size = stat.size;
        refresh_file(fs, &state);
        refresh_reply(req, &stat, false, &loan);
    }
    capstan_session_set_timeout(worker_self()->session, fs->timeout_ms);
    return rc;
}

/* Let a read go on without a check, if it ends within the kernel's size. The drop
 * also makes Linux ignore the reply's attributes. */
static bool answer_unchecked(fuse_req_t req, const struct open_file *file)
{
    struct thread_read read;

    worker_busy();
    if (!procs_reading(fuse_req_ctx(req)->pid, file->ino, &read) ||
        fuse_lowlevel_notify_inval_inode(
            fs_of(req)->fuse, file->ino,
            file->pages.is_sealed ? -1 : read.offset, read.length) != 0)
        return false;
    fuse_reply_attr(
        req, &(struct stat){.st_mode = S_IFREG, .st_size = read.file_size}, 0);
    return true;
}

void refresh_for_read(fuse_req_t req, struct open_file *file)
{
    struct fuse_fs *fs = fs_of(req);
    struct pages_node *node = file->pages.node;
    int rc = fs_locks_check(file);

    /* On old kernels, a look at a thread in execve(2) would wait for this answer. */
    if (rc == 0 && fs->is_mmap_direct) {
        if ((clock_now(clock_real()) < node->silent_ns &&
             answer_unchecked(req, file)) ||
            (rc = answer_checked(req, file, PATIENCE_MS)) == 0)
            return;
        if (rc == -ETIMEDOUT) {
            node->silent_ns = clock_now(clock_real()) + SILENT_NS;
            if (answer_unchecked(req, file))
                return;
            rc = 0;
        }
    }
    if (rc != 0 || (rc = answer_checked(req, file, fs->timeout_ms)) != 0)
        fs_reply(req, rc);
}

void refresh_note_cut(struct fuse_fs *fs, uint64_t ino)
{
    struct pages_node *node = pages_lock(fs->pages, ino);

    if (node != NULL)
        node->cut = ++fs->changes;
    pthread_mutex_unlock(&fs->pages->lock);
}

/* This also voids a loan whose reply is still on its way. It waits for no page, but
 * for the inode that a lookup's caller has yet to make. */
static void take_back(struct fuse_fs *fs, struct pages_node *node)
{
    node->stamp = ++fs->pages->stamp;
    node->granted_version = CAPSTAN_VERSION_UNKNOWN;
    while (node->lent_ns != 0 &&
           fuse_lowlevel_notify_inval_inode(fs->fuse, node->ino, -1, 0) ==
               -ENOENT &&
           clock_now(clock_real()) < node->lent_ns)
        usleep(INODE_NAP_US);
    node->lent_ns = 0;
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
