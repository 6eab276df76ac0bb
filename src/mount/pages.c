/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A node lives while its file is open. If the kernel may keep pages of the file,
 * it lives on until the kernel forgets the inode. Losing a node only costs the
 * pages.
 *
 * Linux drops all pages when a program maps an opening that goes past the page cache.
 * So an updater uses the cache, and beside it every other opening does (twins.h).
 *
 * Otherwise only readers use it by default, and not beside a writer. Without a grant
 * each cached read would ask the servers, so they use it only if a mapping has left
 * current pages, with --close-to-open, or while programs store into mappings: a
 * cached read pins no buffer.
 *
 * In every mode an opening for appends goes past it, for the kernel would end a
 * request at the edge of a page.
 */
#include "mount/pages.h"

#include "base/clock.h"
#include "base/mem.h"
#include "base/number.h"
#include "base/thread.h"
#include "mount/open.h"
#include "mount/pages_node.h"
#include "mount/parked.h"
#include "mount/refresh.h"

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

/* Assert what holds of a node whenever the lock is free. Each move begins by finding
 * its node or ends with pages_let_go(), and both check. */
static void assert_invariants(const struct pages *pages,
                              const struct pages_node *node)
{
    uint64_t writes_ended =
        node->writes_ended; /* first: no lock guards these */

    /* Each kind of opening is counted among the wider kinds. */
    assert(node->cached_updaters <= least(node->updaters, node->cached_opens));
    assert(node->updaters <= node->writers);
    assert(greatest(node->writers, node->cached_opens) <= node->opens);
    assert(writes_ended <= node->writes_begun);
    /* A stamp can serve as a version, and no later stamp repeats it. */
    assert(node->stamp > CAPSTAN_VERSION_SEALED && node->stamp <= pages->stamp);
    /* Requests wait only for a refresh that runs. */
    assert(node->job == 0 ||
           (node->is_refreshing && node->job <= pages->njobs));
    assert(node->is_refreshing || !parked_has_waiting(pages, node->ino));
}

struct pages_node *pages_find(struct pages *pages, uint64_t ino)
{
    struct pages_node *node;

    HASH_FIND(hh, pages->nodes, &ino, sizeof(ino), node);
    if (node != NULL)
        assert_invariants(pages, node);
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
    capstan_opened_free(&node->opened);
    free(node);
}

void pages_let_go(struct pages *pages, struct pages_node *node)
{
    assert_invariants(pages, node);
    if (node->opens == 0 && !node->is_kept && !node->is_refreshing &&
        now() >= node->lent_ns)
        drop(pages, node);
}

struct pages *pages_create(void)
{
    struct pages *pages = mem_calloc(1, sizeof(*pages));

    if (pages != NULL)
        *pages = (struct pages){.lock = PTHREAD_MUTEX_INITIALIZER,
                                .stamp = CAPSTAN_VERSION_SEALED};
    thread_cond_init(&pages->resumed);
    thread_cond_init(&pages->watcher_due);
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
    while (pages->nspares > 0)
        capstan_session_close(&pages->spares[--pages->nspares]);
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
    const struct open_file *file = opens_of(req, info);
    struct pages_node *node = pages_lock(fs_of(req)->pages, ino);
    bool may_bypass = command == ATTR_BYPASS && node != NULL && file != NULL &&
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
static bool is_direct(const struct fuse_fs *fs, const struct pages_node *node,
                      const struct opening *opening)
{
    const struct open_file *file = opening->file;

    if ((opening->flags & O_APPEND) && is_writer(file) &&
        (!is_updater(file) || fs->is_mmap_direct))
        return true;
    if (fs->has_pages || (opening->flags & O_DIRECT))
        return !fs->has_pages;
    return !is_updater(file) && node->cached_updaters == 0 &&
           (is_writer(file) || !twins_see_stores(fs->twins));
}

static void count_opening(struct pages_node *node, struct open_file *file)
{
    file->pages.node = node;
    node->opens++;
    node->cached_opens += file->pages.is_cached;
    node->writers += is_writer(file);
    node->updaters += is_updater(file);
    node->cached_updaters += file->pages.is_cached && is_updater(file);
    node->is_kept |= file->pages.is_cached;
}

/* Count the opening, and choose between cached and direct I/O. The lock is held. */
static void join(const struct fuse_fs *fs, struct pages_node *node,
                 struct opening *opening)
{
    struct pages_open *ours = &opening->file->pages;

    ours->is_cached = ours->is_sealed || !is_direct(fs, node, opening);
    opening->had_pages = node->has_pages;
    opening->may_cache = node->writers == 0 && !is_writer(opening->file) &&
                         !(opening->flags & O_DIRECT) &&
                         opening->stat.size > 0 && !opening->stat.is_partial;
    ours->is_cached |= opening->may_cache && fs->behind != NULL;
    count_opening(node, opening->file);
    node->has_pages |=
        ours->is_cached && is_writer(opening->file) && node->updaters == 0;
}

/* Begin an updater's twins. The lock is held. @return as twins_open(). */
static int add_twins(struct fuse_fs *fs, struct pages_node *node,
                     const struct opening *opening, bool is_fresh)
{
    int rc = 0;

    if (node->opened == NULL)
        rc = capstan_file_opened(opening->handle, &node->opened);
    if (rc == 0)
        rc = twins_open(fs->twins,
                        &(struct twin_opening){node->ino, opening->stat.size,
                                               is_fresh, opening->had_pages});
    opening->file->pages.has_twins = rc >= 0;
    return rc;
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
    struct pages_node *node;
    bool had_twins;
    int rc = opens_file(file, &opening.handle);

    if (rc != 0)
        return rc;
    file->pages.is_sealed =
        capstan_file_state(opening.handle) >= CAPSTAN_SEALED;
    pthread_mutex_lock(&fs->pages->lock);
    node = pages_need(fs->pages, file->ino);
    if (node != NULL)
        join(fs, node, &opening);
    if (node != NULL && is_updater(file))
        rc = add_twins(fs, node, &opening, is_fresh);
    had_twins = node != NULL && node->updaters > 0 && rc == 0;
    pthread_mutex_unlock(&fs->pages->lock);
    if (node == NULL || rc < 0)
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
    /* The kernel drops the pages that a lost node has left. */
    info->keep_cache =
        had_twins || (!is_fresh && (node->has_pages || file->pages.has_twins));
    pthread_mutex_unlock(&fs->pages->lock);
    info->direct_io = !file->pages.is_cached;
    file->pages.state =
        (struct file_state){file->ino, opening.version, opening.stat.size,
                            worker_self()->changes, 0};
    if (!is_fresh)
        return refresh_is_due(fs, &file->pages.state) &&
               !parked_refresh_alone(fs, &file->pages.state);
    if (had_twins && !(info->flags & O_TRUNC))
        refresh_guard(fs, &file->pages.state);
    else
        refresh_note_size(fs, file->ino, stat->size, true);
    return 0;
}

int pages_restore(struct fuse_fs *fs, struct open_file *file)
{
    struct pages_node *node;
    int rc = -ENOMEM;

    file->pages.is_cached = file->record->is_cached;
    file->pages.is_sealed = file->record->is_sealed;
    pthread_mutex_lock(&fs->pages->lock);
    node = pages_need(fs->pages, file->ino);
    if (node != NULL) {
        count_opening(node, file);
        node->has_pages = true;
        node->is_quick = file->pages.is_sealed;
        if (file->pages.is_sealed)
            node->version = CAPSTAN_VERSION_SEALED;
        rc = is_updater(file) && node->opened == NULL
                 ? capstan_opened_load(&file->record->file, &node->opened)
                 : 0;
    }
    pthread_mutex_unlock(&fs->pages->lock);
    if (rc == 0 && is_updater(file))
        rc = twins_reopen(fs->twins, file->ino);
    file->pages.has_twins = is_updater(file);
    return rc;
}

/* Each thread that finds neither pages nor a version asks, so that none reads before
 * an answer. */
void pages_fill(fuse_req_t req, struct open_file *file, size_t size)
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

    if (node == NULL)
        return;
    pthread_mutex_lock(&fs->pages->lock);
    if (file->pages.has_twins)
        twins_close(fs->twins, file->ino);
    assert(node->opens > 0);
    node->writers -= is_writer(file);
    node->cached_opens -= file->pages.is_cached;
    node->updaters -= is_updater(file);
    node->cached_updaters -= file->pages.is_cached && is_updater(file);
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

void pages_note_write(struct fuse_fs *fs, uint64_t ino, uint64_t end)
{
    struct pages_node *node = pages_lock(fs->pages, ino);

    if (node != NULL) {
        node->version = node->size_version = CAPSTAN_VERSION_UNKNOWN;
        node->spoils++;
        node->size = greatest(node->size, end);
    }
    pthread_mutex_unlock(&fs->pages->lock);
}

void pages_begin_write(fuse_req_t req, const struct open_file *file)
{
    file->pages.node->writer = fuse_req_ctx(req)->pid;
    file->pages.node->writes_begun++;
}

void pages_end_write(const struct open_file *file)
{
    file->pages.node->writes_ended++;
}

void pages_note_error(struct fuse_fs *fs, uint64_t ino, int rc)
{
    struct pages_node *node = pages_lock(fs->pages, ino);

    if (node != NULL)
        node->error = rc;
    pthread_mutex_unlock(&fs->pages->lock);
}

int pages_take_error(struct fuse_fs *fs, const struct open_file *file)
{
    int rc;

    if (!file->pages.has_twins)
        return 0;
    pthread_mutex_lock(&fs->pages->lock);
    rc = file->pages.node->error;
    file->pages.node->error = 0;
    pthread_mutex_unlock(&fs->pages->lock);
    return rc;
}

bool pages_are_mutable(struct fuse_fs *fs, uint64_t ino)
{
    const struct pages_node *node = pages_lock(fs->pages, ino);
    bool are_mutable = node != NULL &&
                       node->version != CAPSTAN_VERSION_SEALED &&
                       (node->has_pages || fs->has_pages);

    pthread_mutex_unlock(&fs->pages->lock);
    return are_mutable;
}

uint64_t pages_version(struct fuse_fs *fs, uint64_t ino)
{
    const struct pages_node *node = pages_lock(fs->pages, ino);
    uint64_t version = node != NULL && node->has_pages
                           ? node->version
                           : CAPSTAN_VERSION_UNKNOWN;

    pthread_mutex_unlock(&fs->pages->lock);
    return version;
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

    if (node != NULL)
        node->no_caps_ns = may_have ? 0 : now() + NS_PER_SEC;
    pthread_mutex_unlock(&fs->pages->lock);
}
