/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A node lives while its file is open. If the kernel may keep pages of the file,
 * it lives on until the kernel forgets the inode. Losing a node only costs the
 * pages.
 *
 * The rule is that all pages were read after the node's version was taken. An
 * opening that finds another version tells the kernel to drop the pages, which
 * it does some time after the answer. So the node takes that version only when a
 * request comes through this opening; until then other openings drop the pages
 * too.
 *
 * By default only readers use the page cache, and not beside a writer. Without a
 * grant each cached read would ask the servers, so they use it only if a mapping
 * has left current pages.
 *
 * With --close-to-open a lone opening that only writes goes past the page cache,
 * which saves a copy and leaves the memory to readers. So do all openings that
 * come while it lasts, since not every kernel keeps pages right beside it.
 *
 * In every mode an opening for appends goes past it, for the kernel would end a
 * request at the edge of a page.
 */
#include "mount/pages.h"

#include "base/clock.h"
#include "base/mem.h"
#include "mount/open.h"
#include "mount/pages_node.h"
#include "mount/refresh.h"
#include "mount/twins.h"

#include <capstan/cache.h>
#include <capstan/mount.h>
#include <capstan/tier.h>

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>

#define STAT_NS (NS_PER_SEC / 100) /* an opening's attributes serve so long */
#define USE_NS NS_PER_SEC          /* between two notes to movers, for a file */

/* An opening's attributes, for the GETATTR that follows. */
struct seen_stat {
    uint64_t until_ns;
    uint64_t changes; /* of the mount, before it asked */
    struct capstan_stat stat;
};

static uint64_t now(void)
{
    return clock_now(clock_real());
}

/*
 * Nodes. The lock guards them.
 */

struct pages_node *pages_find(struct pages *pages, uint64_t ino)
{
    struct pages_node *node;

    HASH_FIND(hh, pages->nodes, &ino, sizeof(ino), node);
    return node;
}

/* Take the lock. @return the inode's node, or NULL. */
static struct pages_node *lock_node(struct pages *pages, uint64_t ino)
{
    pthread_mutex_lock(&pages->lock);
    return pages_find(pages, ino);
}

static struct pages_node *need(struct pages *pages, uint64_t ino)
{
    struct pages_node *node = pages_find(pages, ino);

    if (node != NULL || (node = mem_calloc(1, sizeof(*node))) == NULL)
        return node;
    node->ino = ino;
    HASH_ADD(hh, pages->nodes, ino, sizeof(node->ino), node);
    if (node->hh.tbl != NULL)
        return node;
    free(node);
    return NULL;
}

static void forget_stat(struct pages_node *node)
{
    free(node->seen);
    node->seen = NULL;
}

static void drop(struct pages *pages, struct pages_node *node)
{
    HASH_DEL(pages->nodes, node);
    forget_stat(node);
    free(node);
}

void pages_let_go(struct pages *pages, struct pages_node *node)
{
    if (node->opens == 0 && !node->is_kept && !node->is_refreshing)
        drop(pages, node);
}

struct pages *pages_create(void)
{
    struct pages *pages = mem_calloc(1, sizeof(*pages));

    if (pages != NULL)
        *pages = (struct pages){.lock = PTHREAD_MUTEX_INITIALIZER,
                                .dropped = PTHREAD_COND_INITIALIZER};
    return pages;
}

void pages_destroy(struct pages **pages_p)
{
    struct pages *pages = *pages_p;
    struct pages_node *node, *next;

    if (pages == NULL)
        return;
    HASH_ITER (hh, pages->nodes, node, next)
        drop(pages, node);
    free(pages);
    *pages_p = NULL;
}

/*
 * Handle FORGET: drop the node, or let it go at the last close. The kernel also
 * forgets a lookup that it could not use, and may still have the inode then; so
 * an open file keeps its node.
 */
static void op_forget(fuse_req_t req, fuse_ino_t ino, uint64_t lookups)
{
    struct pages *pages = fs_of(req)->pages;
    struct pages_node *node = lock_node(pages, ino);

    if (node != NULL) {
        node->is_kept = false;
        pages_let_go(pages, node);
    }
    pthread_mutex_unlock(&pages->lock);
    nodes_put(fs_of(req)->nodes, ino, lookups);
    fuse_reply_none(req);
}

void fs_pages_ops(struct fuse_lowlevel_ops *ops)
{
    ops->forget = op_forget;
}

/*
 * Opening.
 */

struct opening {
    struct open_file *file;
    struct capstan_file *handle; /* of this thread */
    struct capstan_stat stat;
    uint64_t changes;
    int flags; /* of open(2) */
    bool is_fresh;
    bool had_pages;
    bool may_cache; /* by default, if the version turns out to allow it */
    bool is_granted;
};

static bool is_writer(const struct open_file *file)
{
    return (file->flags & CAPSTAN_OPEN_WRITE) != 0;
}

static bool is_updater(const struct open_file *file)
{
    return file->flags == (CAPSTAN_OPEN_READ | CAPSTAN_OPEN_WRITE);
}

/* True if the opening goes past the page cache. Without is_mmap_direct that would
 * forbid shared mappings, which need an opening for reading. */
static bool is_direct(const struct fuse_fs *fs, const struct pages_node *node,
                      const struct opening *opening)
{
    bool only_writes = opening->file->flags == CAPSTAN_OPEN_WRITE;

    if (!fs->has_pages)
        return true;
    if ((opening->flags & O_APPEND) && is_writer(opening->file))
        return only_writes || fs->is_mmap_direct;
    return fs->is_close_to_open && fs->is_mmap_direct &&
           (node->direct_writers > 0 || (node->opens == 0 && only_writes));
}

/* Count the opening, and choose between cached and direct I/O. The lock is held. */
static void join(const struct fuse_fs *fs, struct pages_node *node,
                 struct opening *opening)
{
    struct pages_open *ours = &opening->file->pages;

    ours->is_cached = ours->is_sealed || !is_direct(fs, node, opening);
    opening->had_pages = node->has_pages;
    opening->may_cache = !fs->is_close_to_open && fs->cache_sec == 0 &&
                         node->writers == 0 && !is_writer(opening->file) &&
                         !(opening->flags & O_DIRECT) &&
                         opening->stat.size > 0 && !opening->stat.is_partial;
    ours->node = node;
    ours->spoils = node->spoils;
    node->opens++;
    node->cached_opens += ours->is_cached;
    node->writers += is_writer(opening->file);
    node->direct_writers += !ours->is_cached && is_writer(opening->file);
    node->updaters += is_updater(opening->file);
    node->is_kept |= ours->is_cached || fs->is_close_to_open;
    node->has_pages |= ours->is_cached && is_writer(opening->file);
    forget_stat(node);
}

static int ask_version(fuse_req_t req, struct opening *opening)
{
    struct pages_open *ours = &opening->file->pages;
    bool is_needed =
        opening->had_pages || (fs_of(req)->is_close_to_open && ours->is_cached);
    uint64_t spare_ns;
    int rc;

    if (ours->is_sealed) {
        ours->version = CAPSTAN_VERSION_SEALED;
        return 0;
    }
    if (!is_needed && opening->may_cache)
        is_needed =
            capstan_file_granted(opening->handle, 0, &spare_ns) != -ENOTSUP;
    if (opening->is_fresh || !is_needed)
        return 0;
    rc = capstan_file_version(opening->handle, &ours->version, &opening->stat);
    opening->is_granted =
        opening->may_cache &&
        capstan_file_granted(opening->handle, 0, &spare_ns) == 0;
    return rc;
}

/*
 * Cache an opening's attributes for the next GETATTR, with the lock held. Not
 * while the file has writers, which may have changed it since the query.
 */
static void keep_stat(struct pages_node *node, const struct opening *opening)
{
    if (opening->stat.type != CAPSTAN_FILE || opening->stat.is_partial ||
        !opening->file->pages.is_cached || node->writers > 0 ||
        node->seen != NULL)
        return;
    node->seen = mem_calloc(1, sizeof(*node->seen));
    if (node->seen != NULL)
        *node->seen = (struct seen_stat){now() + STAT_NS, opening->changes,
                                         opening->stat};
}

/* Decide whether the cached pages stay, with the lock held. True if they do. */
static bool may_keep_pages(struct pages_node *node,
                           const struct opening *opening)
{
    struct pages_open *ours = &opening->file->pages;
    bool is_known = ours->version != CAPSTAN_VERSION_UNKNOWN;
    bool stays = is_known && node->has_pages &&
                 node->version == ours->version && !ours->has_twins;

    if (opening->may_cache && !ours->is_cached &&
        (opening->is_granted || stays)) {
        ours->is_cached = node->is_kept = true;
        node->cached_opens++;
    }
    node->is_quick = ours->is_sealed || opening->is_granted;
    ours->is_due = is_known && !stays && (ours->is_cached || node->has_pages);
    ours->is_use = stays && node->used_ns != 0 &&
                   now() - node->used_ns >= USE_NS &&
                   capstan_file_state(opening->handle) == CAPSTAN_SEALED;
    if (ours->is_use)
        node->used_ns = now();
    keep_stat(node, opening);
    return stays;
}

static bool is_unchanged(const struct capstan_stat *before,
                         const struct capstan_stat *after)
{
    return before->size == after->size && before->mtime_ns == after->mtime_ns &&
           before->ctime_ns == after->ctime_ns;
}

int pages_open(fuse_req_t req, struct open_file *file,
               const struct capstan_stat *stat, enum pages_source source,
               struct fuse_file_info *info)
{
    struct fuse_fs *fs = fs_of(req);
    struct opening opening = {.file = file,
                              .stat = *stat,
                              .changes = fs->changes,
                              .flags = info->flags,
                              .is_fresh = source == PAGES_FRESH};
    uint64_t order = attr_order_mark(&fs->attr_order);
    /* The kernel may have kept a reader's st_blksize. */
    bool is_stale = fs->cache_sec > 0 && is_writer(file) && !opening.is_fresh;
    struct pages_node *node;
    int rc = opens_file(file, &opening.handle);

    if (rc == 0 && is_updater(file))
        rc = twins_open(fs->twins, file->ino);
    if (rc != 0)
        return rc;
    file->pages.has_twins = is_updater(file);
    file->pages.is_sealed =
        capstan_file_state(opening.handle) >= CAPSTAN_SEALED;
    pthread_mutex_lock(&fs->pages->lock);
    node = need(fs->pages, file->ino);
    if (node != NULL)
        join(fs, node, &opening);
    pthread_mutex_unlock(&fs->pages->lock);
    rc = node != NULL ? ask_version(req, &opening) : -ENOMEM;
    if (rc != 0)
        return rc;
    pthread_mutex_lock(&fs->pages->lock);
    info->keep_cache = may_keep_pages(node, &opening);
    pthread_mutex_unlock(&fs->pages->lock);
    info->direct_io = !file->pages.is_cached;
    /* The size that the kernel has kept may be of before the last close. */
    if (fs->is_close_to_open && !opening.is_fresh &&
        !(source == PAGES_LOOKED_UP && is_unchanged(stat, &opening.stat)) &&
        !(file->pages.is_sealed && info->keep_cache) &&
        (opening.stat.is_partial ||
         !attr_order_admit(&fs->attr_order, fs->fuse, order, &opening.stat,
                           ATTR_FOR_OPEN)))
        is_stale = true;
    if (is_stale)
        fuse_lowlevel_notify_inval_inode(fs->fuse, file->ino, -1, 0);
    if (opening.is_fresh)
        refresh_note_cut(fs, file->ino);
    else
        refresh_file(fs,
                     &(struct file_state){file->ino, file->pages.version,
                                          opening.stat.size, opening.changes},
                     false);
    return 0;
}

void pages_commit(struct pages_open *ours)
{
    if (!atomic_exchange(&ours->is_due, false))
        return;
    ours->node->has_pages = true;
    if (ours->node->spoils == ours->spoils)
        ours->node->version = ours->version;
}

/*
 * Fetch the file's version before its first page is read. Each thread that
 * finds no pages asks, so that none reads before an answer.
 */
static void before_first_page(struct pages *pages, struct open_file *file)
{
    struct pages_node *node = file->pages.node;
    uint64_t version = CAPSTAN_VERSION_UNKNOWN;
    struct capstan_file *handle;
    struct capstan_stat stat;

    if (opens_file(file, &handle) == 0)
        capstan_file_version(handle, &version, &stat);
    pthread_mutex_lock(&pages->lock);
    if (!node->has_pages)
        node->version = version;
    node->has_pages = true;
    pthread_mutex_unlock(&pages->lock);
}

void pages_read(fuse_req_t req, struct open_file *file,
                const struct fuse_file_info *info)
{
    struct pages *pages = fs_of(req)->pages;
    struct pages_node *node = file->pages.node;
    bool is_first;

    if (info->lock_owner != 0) /* the read bypasses the page cache */
        return;
    pthread_mutex_lock(&pages->lock);
    pages_commit(&file->pages);
    node->used_ns = now();
    node->is_kept = true;
    is_first = !node->has_pages;
    pthread_mutex_unlock(&pages->lock);
    if (!is_first)
        return;
    fs_enter_checked(req);
    before_first_page(pages, file);
}

bool pages_need_check(const struct fuse_fs *fs, const struct open_file *file)
{
    return !fs->is_close_to_open && fs->cache_sec == 0 &&
           file->pages.is_cached && !file->pages.is_sealed;
}

void pages_close(struct fuse_fs *fs, struct open_file *file, bool was_open)
{
    struct pages_node *node = file->pages.node;

    if (file->pages.has_twins)
        twins_close(fs->twins, file->ino);
    if (node == NULL)
        return;
    pthread_mutex_lock(&fs->pages->lock);
    if (was_open)
        pages_commit(&file->pages);
    node->writers -= is_writer(file);
    node->cached_opens -= file->pages.is_cached;
    node->direct_writers -= !file->pages.is_cached && is_writer(file);
    node->updaters -= is_updater(file);
    if (--node->opens == 0)
        forget_stat(node);
    pages_let_go(fs->pages, node);
    pthread_mutex_unlock(&fs->pages->lock);
}

/*
 * While it is open.
 */

bool pages_take_stat(struct fuse_fs *fs, uint64_t ino,
                     struct capstan_stat *stat_out)
{
    struct pages_node *node = lock_node(fs->pages, ino);
    bool is_good = false;

    if (node != NULL && node->seen != NULL) {
        is_good =
            now() < node->seen->until_ns && node->seen->changes == fs->changes;
        *stat_out = node->seen->stat;
        forget_stat(node);
    }
    pthread_mutex_unlock(&fs->pages->lock);
    return is_good;
}

enum attr_io_size pages_io_size(struct fuse_fs *fs, uint64_t ino)
{
    const struct pages_node *node = lock_node(fs->pages, ino);
    enum attr_io_size size = ATTR_IO_DAEMON;

    if (node != NULL && node->writers > 0) {
        if (node->writers - node->updaters == node->opens)
            size = ATTR_IO_WRITES;
    } else if (fs->is_close_to_open || (node != NULL && node->is_quick)) {
        size = ATTR_IO_PAGES;
    }
    pthread_mutex_unlock(&fs->pages->lock);
    return size;
}

void pages_spoil(struct fuse_fs *fs, uint64_t ino)
{
    struct pages_node *node = lock_node(fs->pages, ino);

    if (node != NULL) {
        node->version = CAPSTAN_VERSION_UNKNOWN;
        node->spoils++;
    }
    pthread_mutex_unlock(&fs->pages->lock);
}

struct page_drop {
    struct fuse_fs *fs;
    struct file_state state;
    off_t offset; /* -1: refresh the file by that state */
    void (*then)(void *ctx);
    void *ctx;
};

static void run_drop(const struct page_drop *job)
{
    struct pages *pages = job->fs->pages;

    fuse_lowlevel_notify_inval_inode(job->fs->fuse, job->state.ino, job->offset,
                                     0);
    if (job->offset < 0)
        refresh_file(job->fs, &job->state, true);
    job->then(job->ctx);
    pthread_mutex_lock(&pages->lock);
    pages->drops--;
    pthread_cond_broadcast(&pages->dropped);
    pthread_mutex_unlock(&pages->lock);
}

static void *drop_thread(void *job)
{
    run_drop(job);
    free(job);
    return NULL;
}

/* Count a pending drop. @return false: the kernel keeps nothing mutable. */
static bool begin_drop(struct fuse_fs *fs, const struct file_state *state)
{
    struct pages_node *node = lock_node(fs->pages, state->ino);
    bool is_needed;

    is_needed = node != NULL && node->version != CAPSTAN_VERSION_SEALED &&
                (node->has_pages || fs->has_pages || fs->cache_sec > 0 ||
                 state->size > 0);
    if (node != NULL)
        forget_stat(node);
    fs->pages->drops += is_needed;
    pthread_mutex_unlock(&fs->pages->lock);
    return is_needed;
}

static bool start_drop(const struct page_drop *job)
{
    struct page_drop *copy = mem_calloc(1, sizeof(*copy));
    pthread_t thread;

    if (copy != NULL)
        *copy = *job;
    if (copy != NULL && pthread_create(&thread, NULL, drop_thread, copy) == 0) {
        pthread_detach(thread);
        return true;
    }
    free(copy);
    return false;
}

static void submit_drop(const struct page_drop *job)
{
    if (!begin_drop(job->fs, &job->state))
        job->then(job->ctx);
    else if (!start_drop(job))
        run_drop(job);
}

void pages_drop_then(struct fuse_fs *fs, uint64_t ino, uint64_t offset,
                     void (*then)(void *ctx), void *ctx)
{
    submit_drop(
        &(struct page_drop){fs, {.ino = ino}, (off_t)offset, then, ctx});
}

void pages_refresh_then(struct fuse_fs *fs, const struct file_state *state,
                        void (*then)(void *ctx), void *ctx)
{
    submit_drop(&(struct page_drop){fs, *state, -1, then, ctx});
}

uint64_t pages_version(struct fuse_fs *fs, uint64_t ino)
{
    const struct pages_node *node = lock_node(fs->pages, ino);
    uint64_t version = node != NULL && node->has_pages && node->updaters == 0
                           ? node->version
                           : CAPSTAN_VERSION_UNKNOWN;

    pthread_mutex_unlock(&fs->pages->lock);
    return version;
}

void pages_await_drops(struct pages *pages)
{
    pthread_mutex_lock(&pages->lock);
    while (pages->drops > 0)
        pthread_cond_wait(&pages->dropped, &pages->lock);
    pthread_mutex_unlock(&pages->lock);
}

bool pages_may_be_dirty(struct fuse_fs *fs, uint64_t ino)
{
    const struct pages_node *node = lock_node(fs->pages, ino);
    bool may_be = node != NULL && node->has_pages && node->updaters > 0;

    pthread_mutex_unlock(&fs->pages->lock);
    return may_be;
}

bool pages_are_bypassed(struct fuse_fs *fs, const struct open_file *file)
{
    bool are_bypassed;

    if (file->pages.is_cached)
        return false;
    pthread_mutex_lock(&fs->pages->lock);
    are_bypassed = file->pages.node->cached_opens > 0;
    pthread_mutex_unlock(&fs->pages->lock);
    return are_bypassed;
}

enum pages_lack pages_lack(struct fuse_fs *fs, uint64_t ino)
{
    const struct pages_node *node = lock_node(fs->pages, ino);
    enum pages_lack lack;

    lack = node != NULL && now() < node->lack_ns ? node->lack
                                                 : PAGES_LACKS_NOTHING;
    pthread_mutex_unlock(&fs->pages->lock);
    return lack;
}

void pages_set_lack(struct fuse_fs *fs, uint64_t ino, enum pages_lack lack)
{
    uint64_t keep_ns = (uint64_t)(fs->cache_sec * (double)NS_PER_SEC);
    struct pages_node *node;

    if (!fs->is_close_to_open)
        return;
    node = lock_node(fs->pages, ino);
    if (node != NULL) {
        node->lack = lack;
        node->lack_ns = now() + keep_ns;
    }
    pthread_mutex_unlock(&fs->pages->lock);
}
