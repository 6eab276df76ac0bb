/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Linux ignores a reply's attributes if anything has touched the inode since the
 * request, even an older reply (attr_version, in fs/fuse/inode.c). So nothing here
 * rests on a reply: the mount drops the pages and raises the size itself, and voids
 * the replies on their way once for each size. A smaller size reaches the kernel by
 * the next reply, or by a short read (read.c). A drop would void that reply, so a seek
 * gets it first, and the next read does the drop.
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
#include "base/mem.h"
#include "base/number.h"
#include "mount/lock_ops.h"
#include "mount/open.h"
#include "mount/pages_node.h"
#include "mount/parked.h"
#include "mount/procs.h"

#include <capstan/cache.h>
#include <capstan/mount.h>

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <unistd.h>

#define LOAN_SEC 0.1
#define INODE_NAP_US 200
#define WRITE_NAP_US 500
#define SEALED_LOAN_SEC 1.0
#define PATIENCE_MS 500u           /* until a server counts as silent */
#define SILENT_NS (3 * NS_PER_SEC) /* until it is asked again */
#define LEASE_LEFT_NS (NS_PER_SEC * 6 / 10) /* at least, when a loan begins */

static uint64_t size_of(const struct file_state *state)
{
    return state->size != SIZE_UNKNOWN ? state->size : 0;
}

static bool has_grown(const struct pages_node *node,
                      const struct file_state *state)
{
    return node->has_pages && size_of(state) > node->size;
}

static bool has_size(const struct pages_node *node,
                     const struct file_state *state)
{
    return state->size == node->size && state->version == node->size_version &&
           state->version != CAPSTAN_VERSION_UNKNOWN;
}

static bool is_due(struct fuse_fs *fs, struct pages_node *node,
                   const struct file_state *state)
{
    bool has_changed = pages_have_changed(node, state);

    if (!node->has_pages)
        node->version = state->version;
    if (node->updaters == 0)
        return has_changed || has_grown(node, state) || !has_size(node, state);
    twins_see_size(fs->twins, state);
    if (node->is_refreshing ||
        twins_check(fs->twins, state, has_changed) != TWINS_CURRENT)
        return true;
    if (state->version != CAPSTAN_VERSION_UNKNOWN) /* no page is there */
        node->version = state->version;
    return false;
}

bool refresh_is_due(struct fuse_fs *fs, const struct file_state *state)
{
    struct pages_node *node = pages_lock(fs->pages, state->ino);
    bool is_needed = node != NULL && is_due(fs, node, state);

    pthread_mutex_unlock(&fs->pages->lock);
    return is_needed;
}

bool refresh_is_due_for_lock(struct fuse_fs *fs, const struct file_state *state)
{
    if (pages_version(fs, state->ino) == CAPSTAN_VERSION_SEALED ||
        (size_of(state) == 0 && !pages_are_mutable(fs, state->ino)))
        return false;
    notify_void(fs->fuse, state->ino);
    return refresh_is_due(fs, state);
}

/* Refresh a file without twins. */
static void refresh_plain(struct fuse_fs *fs, const struct pages_node *node,
                          const struct file_state *state, bool drops)
{
    uint64_t size = size_of(state);
    bool voids = (size != node->size || size == 0) &&
                 clock_now(clock_real()) >= node->lent_ns;

    pthread_mutex_unlock(&fs->pages->lock);
    if (drops)
        twins_drop(fs->twins, state->ino, WHOLE_FILE);
    else if (voids)
        notify_void(fs->fuse, state->ino);
    if (size > 0 && node->cut <= state->changes)
        notify_raise(fs->fuse, state->ino, size);
    if (size > 0 && drops) /* an empty page would hinder read-ahead */
        twins_drop(fs->twins, state->ino,
                   (struct byte_range){size - 1, FILE_END});
    pthread_mutex_lock(&fs->pages->lock);
}

/* A worker refreshes only files that nobody maps, so it need not compare. */
static void refresh_twins(struct fuse_fs *fs, const struct pages_node *node,
                          const struct file_state *state, bool has_changed)
{
    struct pages *pages = fs->pages;
    bool compares = worker_self() == NULL &&
                    twins_check(fs->twins, state, has_changed) == TWINS_STALE;
    struct capstan_session *session =
        compares && pages->nspares > 0 ? pages->spares[--pages->nspares] : NULL;
    struct capstan_file *handle = NULL;

    pthread_mutex_unlock(&pages->lock);
    if (compares && session == NULL)
        capstan_session_open(fs->options, &session);
    if (session != NULL)
        capstan_opened_open(session, node->opened, CAPSTAN_OPEN_READ, &handle);
    twins_refresh(fs->twins, state, has_changed, handle);
    capstan_file_close(&handle);
    pthread_mutex_lock(&pages->lock);
    if (session != NULL && pages->nspares < SPARE_SESSIONS) {
        pages->spares[pages->nspares++] = session;
    } else if (session != NULL) {
        pthread_mutex_unlock(&pages->lock);
        capstan_session_close(&session);
        pthread_mutex_lock(&pages->lock);
    }
}

void refresh_kernel(struct fuse_fs *fs, struct pages_node *node,
                    const struct file_state *state, bool has_changed)
{
    uint64_t spoils = node->spoils;
    bool is_plain = node->updaters == 0;

    assert(node->is_refreshing);
    has_changed |= is_plain && has_grown(node, state);
    if (!is_plain)
        refresh_twins(fs, node, state, has_changed);
    else if (has_changed || !has_size(node, state))
        refresh_plain(fs, node, state, has_changed);
    if (has_changed && node->spoils == spoils &&
        (is_plain || state->version != CAPSTAN_VERSION_UNKNOWN))
        node->version = state->version;
    node->size = size_of(state);
    node->size_version = is_plain && node->cut <= state->changes
                             ? state->version
                             : CAPSTAN_VERSION_UNKNOWN;
}

/* Linux takes the size of a write only when the writer runs again. Until then it would
 * show that size to stat(2), but give SIGBUS to a mapping of it. */
static bool may_lack_size(fuse_req_t req, const struct file_state *state)
{
    pid_t caller = fuse_req_ctx(req)->pid;
    struct pages_node *node;
    bool may;

    if (state->size == 0)
        return false;
    node = pages_lock(fs_of(req)->pages, state->ino);
    may = node != NULL && node->writes_begun > 0 &&
          state->size != node->shown_size &&
          (node->opens > node->writers || node->updaters > 0);
    if (may && caller != 0 && caller == node->writer) {
        node->shown_size = state->size;
        may = false;
    }
    pthread_mutex_unlock(&fs_of(req)->pages->lock);
    return may;
}

/* A write that is not answered may have left zeros in the old last page. */
void refresh_raise(struct fuse_fs *fs, const struct file_state *state)
{
    struct pages_node *node = pages_find(fs->pages, state->ino);
    uint64_t begun = node != NULL ? node->writes_begun : 0;

    while (node != NULL &&
           node->writes_ended < least(begun, node->writes_begun)) {
        pthread_mutex_unlock(&fs->pages->lock);
        usleep(WRITE_NAP_US);
        node = pages_lock(fs->pages, state->ino);
    }
    if (node == NULL || node->cut > state->changes)
        return;
    pthread_mutex_unlock(&fs->pages->lock);
    twins_tell_size(fs->twins, state->ino, state->size);
    node = pages_lock(fs->pages, state->ino);
    if (node != NULL && node->cut <= state->changes)
        node->shown_size = state->size;
}

/* Linux would set a larger size first, and show readers zeros from the old last page. */
static bool would_show_zeros(struct fuse_fs *fs, const struct file_state *state)
{
    const struct pages_node *node = pages_lock(fs->pages, state->ino);
    bool would =
        node != NULL && node->cached_opens > 0 && has_grown(node, state);

    pthread_mutex_unlock(&fs->pages->lock);
    return would;
}

void refresh_guard(struct fuse_fs *fs, const struct file_state *state)
{
    enum twins_size verdict = twins_see_size(fs->twins, state);

    if (verdict == TWINS_NONE ? would_show_zeros(fs, state)
                              : verdict != TWINS_SMALLER)
        notify_void(fs->fuse, state->ino);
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

/* The answer to a GETATTR. */
struct attr_answer {
    fuse_req_t req;
    struct stat attr;
    struct file_state shown; /* for may_lack_size(); else its size is 0 */
};

static struct attr_answer prepare(fuse_req_t req,
                                  const struct capstan_stat *stat,
                                  bool is_for_stat, const struct loan *loan)
{
    struct attr_answer answer = {.req = req};

    attr_set(&answer.attr, stat, pages_io_size(fs_of(req), stat->ino));
    if ((is_for_stat || loan->is_sealed || loan->until_ns > 0) &&
        stat->size >= CAPSTAN_BLOCKS_SIZE_MIN)
        answer.attr.st_blocks =
            (blkcnt_t)capstan_stat_blocks(fs_enter(req), stat);
    return answer;
}

/* Nobody sees the time in the answer to a read or seek. With a fixed one, the kernel can
 * take a smaller size again and again, and keep its pages. */
static void answer_now(struct attr_answer *answer, enum twins_size verdict,
                       bool is_for_stat, const struct loan *loan)
{
    struct fuse_fs *fs = fs_of(answer->req);
    uint64_t ino = answer->attr.st_ino;
    double sec = 0;

    if (verdict == TWINS_NONE)
        sec = loan->is_sealed ? SEALED_LOAN_SEC : lend(fs, ino, loan);
    else if (verdict >= TWINS_SHRUNK && !is_for_stat)
        answer->attr.st_mtim = clock_timespec(twins_shrunk_ns(fs->twins, ino));
    else if (verdict != TWINS_SMALLER)
        notify_void(fs->fuse, ino);
    fuse_reply_attr(answer->req, &answer->attr, sec);
}

static void answer_refreshed(void *ctx, int rc)
{
    struct attr_answer *answer = ctx;
    struct fuse_fs *fs = fs_of(answer->req);
    const struct file_state shown = answer->shown;

    if (rc == 0 && may_lack_size(answer->req, &shown)) {
        answer->shown.size = 0;
        parked_raise(fs, &shown,
                     (struct sequel){answer_refreshed, answer, answer->req});
        return;
    }
    if (rc != 0) {
        fs_reply(answer->req, rc);
    } else {
        if (twins_are_open(fs->twins, answer->attr.st_ino))
            notify_void(fs->fuse, answer->attr.st_ino);
        fuse_reply_attr(answer->req, &answer->attr, 0);
    }
    free(answer);
}

/* @return false: there is no memory, and the request has failed. */
static bool make_sequel(const struct attr_answer *answer,
                        struct sequel *sequel_out)
{
    struct attr_answer *copy = mem_calloc(1, sizeof(*copy));

    if (copy == NULL) {
        fs_reply(answer->req, -ENOMEM);
        return false;
    }
    *copy = *answer;
    *sequel_out = (struct sequel){answer_refreshed, copy, answer->req};
    return true;
}

static void answer_later(const struct attr_answer *answer,
                         const struct file_state *state)
{
    struct sequel sequel;

    if (make_sequel(answer, &sequel))
        parked_refresh(fs_of(answer->req), state, sequel);
}

/* A program may map the size that it gets. */
void refresh_reply(fuse_req_t req, const struct capstan_stat *stat,
                   bool is_for_stat, const struct loan *loan, uint64_t changes)
{
    const struct file_state state = {.ino = stat->ino,
                                     .size = stat->size,
                                     .changes = changes,
                                     .mtime_ns = stat->mtime_ns};
    struct attr_answer answer = prepare(req, stat, is_for_stat, loan);
    struct fuse_fs *fs = fs_of(req);
    enum twins_size verdict = twins_see_size(fs->twins, &state);
    struct sequel sequel;

    if (is_for_stat)
        answer.shown = state;
    if (verdict == TWINS_NONE ? would_show_zeros(fs, &state)
                              : verdict == TWINS_LARGER)
        answer_later(&answer, &state);
    else if (verdict == TWINS_SMALLER ||
             (!twins_are_resizing(fs->twins, state.ino) &&
              !may_lack_size(req, &answer.shown)))
        answer_now(&answer, verdict, is_for_stat, loan);
    else if (make_sequel(&answer, &sequel))
        parked_follow(fs, state.ino, sequel);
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

/* True if the request is that of a seek, which needs no pages, and no larger size. On
 * old kernels, a look at a thread in execve(2) would wait for this answer. */
static bool is_mere_seek(fuse_req_t req, const struct open_file *file,
                         const struct file_state *state,
                         enum twins_size verdict)
{
    struct fuse_fs *fs = fs_of(req);
    bool is_larger, has_pages;

    pthread_mutex_lock(&fs->pages->lock);
    is_larger = verdict == TWINS_NONE ? state->size > file->pages.node->size
                                      : verdict == TWINS_LARGER;
    has_pages = file->pages.node->has_pages;
    pthread_mutex_unlock(&fs->pages->lock);
    return !is_larger && !twins_are_resizing(fs->twins, state->ino) &&
           (!has_pages ||
            (fs->is_mmap_direct && procs_is_seeking(fuse_req_ctx(req)->pid)));
}

static void answer_read(fuse_req_t req, const struct open_file *file,
                        const struct capstan_stat *stat,
                        const struct file_state *state, struct loan loan)
{
    struct fuse_fs *fs = fs_of(req);
    enum twins_size verdict = twins_see_size(fs->twins, state);
    bool is_needed = refresh_is_due(fs, state);
    struct attr_answer answer;

    if (verdict != TWINS_NONE)
        loan.until_ns = 0;
    answer = prepare(req, stat, false, &loan);
    if (is_needed && !is_mere_seek(req, file, state, verdict))
        answer_later(&answer, state);
    else
        answer_now(&answer, verdict, false, &loan);
}

/* Check the pages, and answer unless that fails.
 * @param changes  the mount's, from before its writes were drained. */
static int answer_checked(fuse_req_t req, struct open_file *file,
                          uint64_t changes, uint32_t timeout_ms)
{
    struct fuse_fs *fs = fs_of(req);
    struct file_state state = {.ino = file->ino, .changes = changes};
    struct loan loan = {.is_sealed = file->pages.is_sealed};
    struct capstan_stat stat = {.size = UINT64_MAX};
    int rc;

    capstan_session_set_timeout(fs_enter_checked(req), timeout_ms);
    rc = loan.is_sealed ? 0 : refresh_begin_loan(req, file->ino, &loan);
    if (rc == 0)
        rc = refresh_version(fs, file, &loan, &state.version, &stat);
    if (rc == 0) {
        state.size = stat.size;
        state.mtime_ns = stat.mtime_ns;
        answer_read(req, file, &stat, &state, loan);
    }
    capstan_session_set_timeout(worker_self()->session, fs->timeout_ms);
    return rc;
}

/* Let a read go on without a check, if it ends within the kernel's size. The drop
 * also makes Linux ignore the reply's attributes. */
static bool answer_unchecked(fuse_req_t req, const struct open_file *file)
{
    struct attr_answer answer = {
        req, .attr = {.st_ino = file->ino, .st_mode = S_IFREG}};
    struct thread_read read;
    struct sequel sequel;

    worker_busy();
    if (!procs_reading(fuse_req_ctx(req)->pid, file->ino, &read))
        return false;
    answer.attr.st_size = read.file_size;
    if (file->pages.is_sealed || read.length == 0) {
        notify_void(fs_of(req)->fuse, file->ino);
        fuse_reply_attr(req, &answer.attr, 0);
    } else if (make_sequel(&answer, &sequel)) {
        parked_drop(fs_of(req), file->ino,
                    (struct byte_range){(uint64_t)read.offset,
                                        (uint64_t)(read.offset + read.length)},
                    sequel);
    }
    return true;
}

void refresh_for_read(fuse_req_t req, struct open_file *file, uint64_t changes)
{
    struct fuse_fs *fs = fs_of(req);
    struct pages_node *node = file->pages.node;
    int rc = fs_locks_check(file);

    /* On old kernels, a look at a thread in execve(2) would wait for this answer. */
    if (rc == 0 && fs->is_mmap_direct) {
        if ((clock_now(clock_real()) < node->silent_ns &&
             answer_unchecked(req, file)) ||
            (rc = answer_checked(req, file, changes, PATIENCE_MS)) == 0)
            return;
        if (rc == -ETIMEDOUT) {
            node->silent_ns = clock_now(clock_real()) + SILENT_NS;
            if (answer_unchecked(req, file))
                return;
            rc = 0;
        }
    }
    if (rc != 0 ||
        (rc = answer_checked(req, file, changes, fs->timeout_ms)) != 0)
        fs_reply(req, rc);
}

void refresh_note_size(struct fuse_fs *fs, uint64_t ino, uint64_t size,
                       bool is_cut)
{
    struct pages_node *node = pages_lock(fs->pages, ino);

    if (node != NULL && is_cut) {
        node->cut = ++fs->changes;
        node->shown_size = 0;
        node->size_version = CAPSTAN_VERSION_UNKNOWN;
    }
    twins_set_size(fs->twins, ino, size);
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

bool refresh_is_needless(struct fuse_fs *fs, uint64_t ino,
                         const struct loan *loan)
{
    const struct pages_node *node = pages_lock(fs->pages, ino);
    bool is_needless =
        is_covered(node, loan) && clock_now(clock_real()) < loan->until_ns &&
        node->writers == 0 && node->updaters == 0 && !node->is_refreshing &&
        is_current(node) && node->granted_version != CAPSTAN_VERSION_UNKNOWN &&
        node->size_version == node->granted_version;

    pthread_mutex_unlock(&fs->pages->lock);
    return is_needless;
}
