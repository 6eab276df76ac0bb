/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A node lives until the kernel forgets the inode.
 *
 * Every opening that can read uses the page cache. A read past it pins its buffer, which
 * can be a mapping, and Linux lets it fill pages that were dropped meanwhile.
 *
 * Other openings write past it. That drops pages, so beside an updater only appends do:
 * the kernel would cut those at the edge of a page.
 */
#include "mount/pages.h"

#include "base/clock.h"
#include "base/mem.h"
#include "base/number.h"
#include "base/thread.h"
#include "mount/open.h"
#include "mount/pages_node.h"
#include "mount/procs.h"
#include "mount/refresh.h"

#include <capstan/cache.h>
#include <capstan/cluster.h>
#include <capstan/mount.h>
#include <capstan/tier.h>

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <unistd.h>
#include <utlist.h>

#define USE_NS NS_PER_SEC /* between two notes to movers, for a file */
#define NAP_US 100u
#define NAPS_MAX 2000u
#define SETTLE_NS (NS_PER_SEC / 2) /* a caller that is ready has run by then */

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
    struct pages_node *node = pages_lock(pages, ino);

    if (node != NULL)
        node->is_forgotten = false;
    if (node != NULL || (node = mem_calloc(1, sizeof(*node))) == NULL)
        return node;
    node->ino = ino;
    node->kernel = coherence_new();
    node->stamp = ++pages->stamp;
    HASH_ADD(hh, pages->nodes, ino, sizeof(node->ino), node);
    if (node->hh.tbl != NULL)
        return node;
    free(node);
    return NULL;
}

void pages_let_go(struct pages *pages, struct pages_node *node)
{
    /* Each kind of opening is counted among the wider kinds. */
    assert(node->updaters <= node->writers);
    assert(greatest(node->writers, node->cached_opens) <= node->opens);
    if (node->opens > 0 || node->users > 0 || node->kernel.ncalls > 0)
        return;
    if (node->opened != NULL)
        DL_DELETE(pages->open_nodes, node);
    capstan_opened_free(&node->opened);
    if (node->is_forgotten && mount_now() >= node->lent_ns) {
        HASH_DEL(pages->nodes, node);
        free(node);
    }
}

struct coherence_work pages_step(struct fuse_fs *fs, struct pages_node *node,
                                 struct coherence_event event)
{
    struct coherence *kernel = &node->kernel;
    uint64_t size = kernel->size, grown_from = kernel->grown_from;
    struct coherence_work work;

    event.is_open = node->opens > 0;
    if (event.kind <= ON_USE || event.kind == ON_JOB)
        event.has_twins =
            twins_keep_pages(fs->twins, node->ino, &event.is_stale);
    work = coherence_step(kernel, &event);
    if (kernel->size != size || kernel->grown_from != grown_from)
        twins_set_size(fs->twins, node->ino, kernel->size, kernel->grown_from);
    if (event.kind != ON_JOB &&
        (kernel->phase == PHASE_LOWERING || kernel->phase == PHASE_DROPPING))
        pthread_cond_broadcast(&fs->pages->resumed);
    return work;
}

/* A thread that has its answer runs, or waits for a page, until its call is over. */
static bool has_run(const struct pages_node *node, const struct last_call *call,
                    pid_t thread)
{
    if (node->kernel.ncalls > 0)
        return false;
    return mount_now() >= call->answered_ns + SETTLE_NS ||
           (thread == ANY_THREAD && call->thread != 0 &&
            procs_is_resting(call->thread));
}

static void settle_imposing(struct fuse_fs *fs, struct pages_node *node,
                            pid_t thread)
{
    if (node->kernel.imposed != FILE_END &&
        ((thread > 0 && thread == node->imposing.thread) ||
         has_run(node, &node->imposing, thread)))
        pages_tell(fs, node, ON_IMPOSED, 0);
}

void pages_settle(struct fuse_fs *fs, struct pages_node *node, pid_t thread)
{
    if (thread == ANY_THREAD && node->kernel.raising != 0 &&
        procs_is_blocked(node->raiser))
        pages_tell(fs, node, ON_RAISE_BLOCKED, 0);
    settle_imposing(fs, node, thread);
    if (thread == ANY_THREAD && node->kernel.imposed != FILE_END &&
        node->kernel.ncalls == 0 && node->imposing.thread != 0 &&
        procs_is_blocked(node->imposing.thread))
        pages_tell(fs, node, ON_IMPOSING_BLOCKED, 0);
    if (node->kernel.written == 0)
        return;
    if (thread > 0 && thread == node->write.thread)
        pages_tell(fs, node, ON_WRITE_RETURNED, 0);
    else if (has_run(node, &node->write, thread))
        pages_tell(fs, node, ON_WRITE_PAUSED, 0);
}

struct pages *pages_create(void)
{
    struct pages *pages = mem_calloc(1, sizeof(*pages));

    if (pages == NULL)
        return NULL;
    *pages = (struct pages){.lock = PTHREAD_MUTEX_INITIALIZER,
                            .stamp = CAPSTAN_VERSION_SEALED};
    thread_cond_init(&pages->resumed);
    thread_cond_init(&pages->watcher_due);
    thread_cond_init(&pages->looker_due);
    thread_cond_init(&pages->stopped);
    thread_cond_init(&pages->returned);
    return pages;
}

/* The kernel also forgets a lookup that it could not use, and may still have the inode
 * then. So an open file keeps its node. */
static void op_forget(fuse_req_t req, fuse_ino_t ino, uint64_t lookups)
{
    struct pages *pages = fs_of(req)->pages;
    struct pages_node *node = pages_lock(pages, ino);

    if (node != NULL) {
        node->is_forgotten = node->opens == 0;
        if (node->is_forgotten)
            pages_tell(fs_of(req), node, ON_FORGET, 0);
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
                      node->fetched < node->kernel.size;
    struct capstan_cluster cluster;

    if (may_bypass) {
        node->fetched += *(const uint64_t *)bytes;
        node->bypass_ns = mount_now() + ATTR_BYPASS_NS;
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

static bool is_writer(const struct open_file *file)
{
    return (file->flags & CAPSTAN_OPEN_WRITE) != 0;
}

static bool is_updater(const struct open_file *file)
{
    return file->flags == (CAPSTAN_OPEN_READ | CAPSTAN_OPEN_WRITE);
}

/* Count an opening. The lock is held. @param handle  NULL: it is the last daemon's. */
static int join(struct pages *pages, struct pages_node *node,
                struct open_file *file, struct capstan_file *handle)
{
    int rc;

    file->pages.node = node;
    node->opens++;
    node->cached_opens += file->pages.is_cached;
    node->writers += is_writer(file);
    node->updaters += is_updater(file);
    if (node->opened != NULL)
        return 0;
    rc = handle != NULL
             ? capstan_file_opened(handle, &node->opened)
             : capstan_opened_load(&file->record->file, &node->opened);
    if (rc == 0)
        DL_APPEND(pages->open_nodes, node);
    node->look_ns = mount_now() + LOOK_NS;
    if (pages->is_looker_idle)
        pthread_cond_signal(&pages->looker_due);
    return rc;
}

/* A mount's first request to a target brings no grant, so a large file is worth
 * a second look. @param loan_inout  is_granted asks for a look at the grants. */
static int ask_version(fuse_req_t req, struct open_file *file, bool has_pages,
                       struct loan *loan_inout, struct file_state *state_inout)
{
    struct capstan_stat stat = {.size = state_inout->size};
    bool may_lend = loan_inout->is_granted;
    int rc = may_lend ? refresh_begin_loan(req, file->ino, loan_inout) : 0;
    bool looks_again =
        may_lend && !loan_inout->is_granted && stat.size > ATTR_SMALL_BYTES;

    if (rc == 0 && (has_pages || loan_inout->is_granted || looks_again))
        rc = refresh_version(&(struct version_query){fs_of(req), .file = file},
                             loan_inout, &state_inout->version, &stat);
    state_inout->size = stat.size;
    return rc == 0 && looks_again
               ? refresh_begin_loan(req, file->ino, loan_inout)
               : rc;
}

/* True if movers should hear of this opening of a sealed file, which is cached. */
static bool claim_use(struct pages_node *node, struct capstan_file *handle)
{
    if (node->kernel.version != CAPSTAN_VERSION_SEALED || node->used_ns == 0 ||
        mount_now() - node->used_ns < USE_NS ||
        capstan_file_state(handle) != CAPSTAN_SEALED)
        return false;
    node->used_ns = mount_now();
    return true;
}

int pages_open(fuse_req_t req, struct open_file *file,
               const struct capstan_stat *stat, bool is_fresh,
               struct fuse_file_info *info)
{
    struct file_state state = {file->ino, .size = stat->size};
    struct pages_open *ours = &file->pages;
    struct fuse_fs *fs = fs_of(req);
    struct capstan_file *handle;
    struct pages_node *node;
    struct loan loan = {0};
    bool has_pages;
    int rc = opens_file(file, &handle);

    if (rc != 0)
        return rc;
    ours->is_sealed = capstan_file_state(handle) >= CAPSTAN_SEALED;
    node = pages_need(fs->pages, file->ino);
    if (node == NULL) {
        pthread_mutex_unlock(&fs->pages->lock);
        return -ENOMEM;
    }
    ours->is_cached = (file->flags & CAPSTAN_OPEN_READ) ||
                      (node->updaters > 0 && !(info->flags & O_APPEND));
    has_pages = node->kernel.has_pages;
    /* The kernel drops the pages that a lost node has left. */
    info->keep_cache =
        node->updaters > 0 || (!is_fresh && (has_pages || is_updater(file)));
    info->direct_io = !ours->is_cached;
    rc = join(fs->pages, node, file, handle);
    if (rc == 0 && is_updater(file))
        rc = twins_open(fs->twins,
                        &(struct twin_opening){file->ino, node->kernel.size,
                                               node->kernel.grown_from,
                                               is_fresh, has_pages});
    ours->has_twins = rc == 0 && is_updater(file);
    ours->is_use = has_pages && claim_use(node, handle);
    loan.is_granted = node->writers == 0 && stat->size > 0 && !stat->is_partial;
    pthread_mutex_unlock(&fs->pages->lock);
    while (is_writer(file) && mount_now() < node->bypass_ns) {
        worker_busy();
        usleep(ATTR_BYPASS_NS / NS_PER_US);
    }
    if (ours->is_sealed)
        state.version = CAPSTAN_VERSION_SEALED;
    else if (rc == 0 && !is_fresh)
        rc = ask_version(req, file, has_pages, &loan, &state);
    node->is_quick = ours->is_sealed || loan.is_granted;
    if (rc == 0 && !is_fresh)
        ours->round = refresh_for_open(req, &state);
    return rc;
}

int pages_restore(struct fuse_fs *fs, struct open_file *file)
{
    struct pages_node *node = pages_need(fs->pages, file->ino);
    int rc = node != NULL ? 0 : -ENOMEM;
    uint64_t size = SIZE_UNKNOWN;

    file->pages.is_cached = file->record->is_cached;
    file->pages.is_sealed = file->record->is_sealed;
    if (rc == 0 && is_updater(file))
        rc = twins_reopen(fs->twins, file->ino, &size);
    file->pages.has_twins = rc == 0 && is_updater(file);
    if (rc == 0 && (node->opens == 0 || is_updater(file)))
        node->kernel = coherence_inherited(size);
    if (rc == 0 && (node->is_quick = file->pages.is_sealed))
        node->kernel.version = CAPSTAN_VERSION_SEALED;
    if (rc == 0)
        rc = join(fs->pages, node, file, NULL);
    pthread_mutex_unlock(&fs->pages->lock);
    return rc;
}

/* Each thread that finds neither pages nor a version asks, so that none reads before
 * an answer. */
uint64_t pages_fill(fuse_req_t req, struct open_file *file, size_t size)
{
    struct pages *pages = fs_of(req)->pages;
    struct pages_node *node = pages_lock(pages, file->ino);
    uint64_t version = node->kernel.version, epoch;
    struct capstan_file *handle;
    struct capstan_stat stat;

    if (!node->kernel.has_pages && version == CAPSTAN_VERSION_UNKNOWN) {
        pthread_mutex_unlock(&pages->lock);
        fs_enter_checked(req);
        if (opens_file(file, &handle) == 0)
            capstan_file_version(handle, &version, &stat);
        pthread_mutex_lock(&pages->lock);
    }
    pages_step(fs_of(req), node,
               (struct coherence_event){ON_FILL, .version = version});
    node->fetched += size;
    node->used_ns = mount_now();
    epoch = node->kernel.epoch;
    pthread_mutex_unlock(&pages->lock);
    return epoch;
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
    node->opens--;
    pages_let_go(fs->pages, node);
    pthread_mutex_unlock(&fs->pages->lock);
}

/*
 * While it is open.
 */

struct pages_view pages_view(struct fuse_fs *fs, uint64_t ino)
{
    const struct pages_node *node = pages_lock(fs->pages, ino);
    struct pages_view view = {.io_size = ATTR_IO_DAEMON,
                              .version = CAPSTAN_VERSION_UNKNOWN};

    if (node != NULL) {
        view.opens = node->opens;
        if (node->writers > 0 && node->writers - node->updaters == node->opens)
            view.io_size = ATTR_IO_WRITES;
        else if (node->writers == 0 && node->opens > 0 && node->is_quick)
            view.io_size = ATTR_IO_PAGES;
        if (node->kernel.has_pages)
            view.version = node->kernel.version;
        view.is_cached = node->cached_opens > 0;
        view.is_mutable = view.is_cached && node->kernel.has_pages &&
                          view.version != CAPSTAN_VERSION_SEALED;
        view.lacks_caps = node->writers > 0 && mount_now() < node->no_caps_ns;
    }
    pthread_mutex_unlock(&fs->pages->lock);
    return view;
}

void pages_spoil(struct fuse_fs *fs, uint64_t ino)
{
    struct pages_node *node = pages_lock(fs->pages, ino);

    if (node != NULL)
        pages_tell(fs, node, ON_SPOILED, 0);
    pthread_mutex_unlock(&fs->pages->lock);
}

/* A write's next request does not show that the kernel has taken the last answer. */
struct coherence_work pages_impose(fuse_req_t req, uint64_t ino,
                                   enum coherence_event_kind kind,
                                   uint64_t size)
{
    struct coherence_work work = {.size = size, .from = FILE_END};
    pid_t thread = fuse_req_ctx(req)->pid;
    struct fuse_fs *fs = fs_of(req);
    struct pages_node *node = pages_need(fs->pages, ino);

    for (unsigned naps = 0; node != NULL; naps++) {
        (kind == ON_WRITTEN ? settle_imposing : pages_settle)(fs, node, thread);
        work = pages_step(
            fs, node,
            (struct coherence_event){kind, size, .is_late = naps == NAPS_MAX});
        if (work.action != DO_WAIT) {
            *(kind == ON_WRITTEN ? &node->write : &node->imposing) =
                (struct last_call){thread, 0};
            break;
        }
        pthread_mutex_unlock(&fs->pages->lock);
        if (worker_self() != NULL)
            worker_busy();
        usleep(NAP_US);
        if ((node = pages_need(fs->pages, ino)) != NULL)
            pages_settle(fs, node, ANY_THREAD);
    }
    pthread_mutex_unlock(&fs->pages->lock);
    return work;
}

void pages_answered(struct fuse_fs *fs, uint64_t ino, int rc)
{
    struct pages_node *node = pages_lock(fs->pages, ino);

    if (node != NULL && node->kernel.ncalls > 0) {
        pages_tell(fs, node, rc == 0 ? ON_ANSWERED : ON_ANSWER_LOST, 0);
        if (node->kernel.ncalls == 0 && node->write.answered_ns == 0)
            node->write.answered_ns = mount_now();
        if (node->kernel.ncalls == 0 && node->imposing.answered_ns == 0)
            node->imposing.answered_ns = mount_now();
        pages_let_go(fs->pages, node);
    }
    pthread_mutex_unlock(&fs->pages->lock);
}

void pages_note_returned(fuse_req_t req, uint64_t ino, bool is_exclusive)
{
    struct fuse_fs *fs = fs_of(req);
    struct pages_node *node = pages_lock(fs->pages, ino);

    if (node != NULL && is_exclusive)
        pages_tell(fs, node, ON_WRITE_RETURNED, 0);
    if (node != NULL)
        pages_settle(fs, node, fuse_req_ctx(req)->pid);
    pthread_mutex_unlock(&fs->pages->lock);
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

void pages_note_caps(struct fuse_fs *fs, uint64_t ino, bool may_have)
{
    struct pages_node *node = pages_lock(fs->pages, ino);

    if (node != NULL)
        node->no_caps_ns = may_have ? 0 : mount_now() + NS_PER_SEC;
    pthread_mutex_unlock(&fs->pages->lock);
}
