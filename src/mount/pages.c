/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A node lives while its file is open. If the kernel may keep pages of the file,
 * it lives on until the kernel forgets the inode. Losing a node only costs the
 * pages.
 *
 * By default only readers use the page cache, and not beside a writer. Without a
 * grant each cached read would ask the servers, so they use it only if a mapping
 * has left current pages, or with --close-to-open.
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
#include <capstan/cluster.h>
#include <capstan/mount.h>
#include <capstan/tier.h>

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#define USE_NS NS_PER_SEC /* between two notes to movers, for a file */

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

struct pages_node *pages_lock(struct pages *pages, uint64_t ino)
{
    pthread_mutex_lock(&pages->lock);
    return pages_find(pages, ino);
}

struct pages_node *pages_need(struct pages *pages, uint64_t ino)
{
    struct pages_node *node = pages_find(pages, ino);

    if (node != NULL || (node = mem_calloc(1, sizeof(*node))) == NULL)
        return node;
    node->ino = ino;
    node->stamp = ++pages->stamp;
    HASH_ADD(hh, pages->nodes, ino, sizeof(node->ino), node);
    if (node->hh.tbl != NULL)
        return node;
    free(node);
    return NULL;
}

static void drop(struct pages *pages, struct pages_node *node)
{
    HASH_DEL(pages->nodes, node);
    free(node);
}

void pages_let_go(struct pages *pages, struct pages_node *node)
{
    if (node->opens == 0 && !node->is_kept && !node->is_refreshing &&
        now() >= node->lent_ns)
        drop(pages, node);
}

struct pages *pages_create(void)
{
    struct pages *pages = mem_calloc(1, sizeof(*pages));

    if (pages != NULL)
        *pages = (struct pages){.lock = PTHREAD_MUTEX_INITIALIZER,
                                .stamp = CAPSTAN_VERSION_SEALED,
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
    struct pages_node *node = pages_lock(pages, ino);

    if (node != NULL) {
        node->is_kept = false;
        pages_let_go(pages, node);
    }
    pthread_mutex_unlock(&pages->lock);
    nodes_put(fs_of(req)->nodes, ino, lookups);
    fuse_reply_none(req);
}

/* A file that is read a second time is worth the page cache. Only the mount knows
 * whether a lock still holds. */
static void op_ioctl(fuse_req_t req, fuse_ino_t ino, unsigned command,
                     void *address, struct fuse_file_info *info, unsigned flags,
                     const void *bytes, size_t in_size, size_t out_size)
{
    const struct open_file *file = (void *)(uintptr_t)info->fh;
    struct pages_node *node = pages_lock(fs_of(req)->pages, ino);
    bool may_bypass = command == ATTR_BYPASS && node != NULL &&
                      node->writers == 0 && !file->pages.is_sealed &&
                      file->lock_user == NULL &&
                      (!file->pages.is_cached || node->fetched < node->size);
    struct capstan_cluster cluster;

    if (may_bypass) {
        node->fetched += *(const uint64_t *)bytes;
        node->bypass_ns = now() + ATTR_BYPASS_NS;
        node->is_kept = true;
    }
    pthread_mutex_unlock(&fs_of(req)->pages->lock);
    if (may_bypass) {
        capstan_session_cluster(worker_self()->session, &cluster);
        fuse_reply_ioctl(req, 0, &cluster.digest, sizeof(cluster.digest));
    } else {
        fuse_reply_err(req, ENOTTY);
    }
}

void fs_pages_ops(struct fuse_lowlevel_ops *ops)
{
    ops->forget = op_forget;
    ops->ioctl = op_ioctl;
}

/*
 * Opening.
 */

struct opening {
    struct open_file *file;
    struct capstan_file *handle; /* of this thread */
    struct capstan_stat stat;
    uint64_t version;
    int flags; /* of open(2) */
    bool had_pages;
    bool may_cache; /* if the version turns out to allow it */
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
static bool is_direct(const struct fuse_fs *fs, const struct opening *opening)
{
    return !fs->has_pages ||
           ((opening->flags & O_APPEND) && is_writer(opening->file) &&
            (!is_updater(opening->file) || fs->is_mmap_direct));
}

/* Count the opening, and choose between cached and direct I/O. The lock is held. */
static void join(const struct fuse_fs *fs, struct pages_node *node,
                 struct opening *opening)
{
    struct pages_open *ours = &opening->file->pages;

    ours->is_cached = ours->is_sealed || !is_direct(fs, opening);
    opening->had_pages = node->has_pages;
    opening->may_cache = node->writers == 0 && !is_writer(opening->file) &&
                         !(opening->flags & O_DIRECT) &&
                         opening->stat.size > 0 && !opening->stat.is_partial;
    ours->is_cached |= opening->may_cache && fs->behind != NULL;
    ours->node = node;
    node->opens++;
    node->cached_opens += ours->is_cached;
    node->writers += is_writer(opening->file);
    node->updaters += is_updater(opening->file);
    node->is_kept |= ours->is_cached;
    node->has_pages |= ours->is_cached && is_writer(opening->file);
}

/* A mount's first request to a target brings no grant, so a large file is worth
 * a second look. */
static int ask_version(fuse_req_t req, struct opening *opening)
{
    struct open_file *file = opening->file;
    struct loan loan = {0};
    int rc = opening->may_cache ? refresh_begin_loan(req, file->ino, &loan) : 0;
    bool looks_again = opening->may_cache && !loan.is_granted &&
                       opening->stat.size > ATTR_SMALL_BYTES;

    if (rc == 0 && (opening->had_pages || loan.is_granted || looks_again))
        rc = refresh_version(fs_of(req), file, &loan, &opening->version,
                             &opening->stat);
    if (rc == 0 && looks_again)
        rc = refresh_begin_loan(req, file->ino, &loan);
    opening->is_granted = loan.is_granted;
    return rc;
}

/* Let a reader use the page cache, if it has a grant or finds current pages; locked. */
static void choose_cache(struct pages_node *node, const struct opening *opening)
{
    struct pages_open *ours = &opening->file->pages;
    bool stays = node->has_pages && node->version == opening->version &&
                 node->version != CAPSTAN_VERSION_UNKNOWN;

    if (opening->may_cache && !ours->is_cached &&
        (opening->is_granted || stays)) {
        ours->is_cached = node->is_kept = true;
        node->cached_opens++;
    }
    node->is_quick = ours->is_sealed || opening->is_granted;
    ours->is_use = stays && node->used_ns != 0 &&
                   now() - node->used_ns >= USE_NS &&
                   capstan_file_state(opening->handle) == CAPSTAN_SEALED;
    if (ours->is_use)
        node->used_ns = now();
}

int pages_open(fuse_req_t req, struct open_file *file,
               const struct capstan_stat *stat, bool is_fresh,
               struct fuse_file_info *info)
{
    struct fuse_fs *fs = fs_of(req);
    struct opening opening = {
        .file = file, .stat = *stat, .flags = info->flags};
    uint64_t changes = fs->changes;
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
    node = pages_need(fs->pages, file->ino);
    if (node != NULL)
        join(fs, node, &opening);
    pthread_mutex_unlock(&fs->pages->lock);
    if (node == NULL)
        return -ENOMEM;
    while (is_writer(file) && now() < node->bypass_ns) {
        worker_busy();
        usleep(ATTR_BYPASS_NS / NS_PER_US);
    }
    if (file->pages.is_sealed)
        opening.version = CAPSTAN_VERSION_SEALED;
    else if (!is_fresh && (rc = ask_version(req, &opening)) != 0)
        return rc;
    pthread_mutex_lock(&fs->pages->lock);
    choose_cache(node, &opening);
    /* The kernel drops the pages that lack twins, or that a lost node has left. */
    info->keep_cache = node->has_pages && !is_fresh && !file->pages.has_twins;
    pthread_mutex_unlock(&fs->pages->lock);
    info->direct_io = !file->pages.is_cached;
    if (is_fresh)
        refresh_note_cut(fs, file->ino);
    else
        refresh_file(fs, &(struct file_state){file->ino, opening.version,
                                              opening.stat.size, changes});
    return 0;
}

/* Each thread that finds neither pages nor a version asks, so that none reads before
 * an answer. */
void pages_read(fuse_req_t req, struct open_file *file, size_t size)
{
    struct pages *pages = fs_of(req)->pages;
    struct pages_node *node = pages_lock(pages, file->ino);
    uint64_t version = node->version;
    struct capstan_file *handle;
    struct capstan_stat stat;

    if (!node->has_pages && version == CAPSTAN_VERSION_UNKNOWN) {
        pthread_mutex_unlock(&pages->lock);
        fs_enter_checked(req);
        if (opens_file(file, &handle) == 0)
            capstan_file_version(handle, &version, &stat);
        pthread_mutex_lock(&pages->lock);
    }
    if (!node->has_pages)
        node->version = version;
    node->has_pages = node->is_kept = true;
    node->fetched += size;
    node->used_ns = now();
    pthread_mutex_unlock(&pages->lock);
}

void pages_close(struct fuse_fs *fs, struct open_file *file)
{
    struct pages_node *node = file->pages.node;

    if (file->pages.has_twins)
        twins_close(fs->twins, file->ino);
    if (node == NULL)
        return;
    pthread_mutex_lock(&fs->pages->lock);
    assert(node->opens > 0 && node->cached_opens <= node->opens);
    assert(node->updaters <= node->writers && node->writers <= node->opens);
    node->writers -= is_writer(file);
    node->cached_opens -= file->pages.is_cached;
    node->updaters -= is_updater(file);
    node->opens--;
    pages_let_go(fs->pages, node);
    pthread_mutex_unlock(&fs->pages->lock);
}

/*
 * While it is open.
 */

bool pages_has_size(struct fuse_fs *fs, uint64_t ino)
{
    const struct pages_node *node = pages_lock(fs->pages, ino);
    bool has_size = node != NULL && (node->opens > 0 || node->size > 0);

    pthread_mutex_unlock(&fs->pages->lock);
    return has_size;
}

enum attr_io_size pages_io_size(struct fuse_fs *fs, uint64_t ino)
{
    const struct pages_node *node = pages_lock(fs->pages, ino);
    enum attr_io_size size = ATTR_IO_DAEMON;

    if (node != NULL && node->writers > 0) {
        if (node->writers - node->updaters == node->opens)
            size = ATTR_IO_WRITES;
    } else if (node != NULL && node->opens > 0 && node->is_quick) {
        size = ATTR_IO_PAGES;
    }
    pthread_mutex_unlock(&fs->pages->lock);
    return size;
}

void pages_spoil(struct fuse_fs *fs, uint64_t ino)
{
    struct pages_node *node = pages_lock(fs->pages, ino);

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
        refresh_file(job->fs, &job->state);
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
    struct pages_node *node = pages_lock(fs->pages, state->ino);
    bool is_needed;

    is_needed = node != NULL && node->version != CAPSTAN_VERSION_SEALED &&
                (node->has_pages || fs->has_pages || state->size > 0);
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
    const struct pages_node *node = pages_lock(fs->pages, ino);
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
    const struct pages_node *node = pages_lock(fs->pages, ino);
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

bool pages_lacks_caps(struct fuse_fs *fs, uint64_t ino)
{
    const struct pages_node *node = pages_lock(fs->pages, ino);
    bool lacks = node != NULL && node->writers > 0 && now() < node->no_caps_ns;

    pthread_mutex_unlock(&fs->pages->lock);
    return lacks;
}

void pages_note_caps(struct fuse_fs *fs, uint64_t ino, bool may_have)
{
    struct pages_node *node = pages_lock(fs->pages, ino);

    if (node != NULL && fs->behind != NULL)
        node->no_caps_ns = may_have ? 0 : now() + NS_PER_SEC;
    pthread_mutex_unlock(&fs->pages->lock);
}
