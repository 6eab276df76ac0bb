/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Linux ignores a reply's attributes if anything has touched the inode since the
 * request, even an older reply (attr_version, in fs/fuse/inode.c). So nothing here
 * rests on a reply: a round (refresh_job.c) drops the pages and sets the size first.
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
#include "base/number.h"
#include "mount/flush.h"
#include "mount/lock_ops.h"
#include "mount/open.h"
#include "mount/pages_node.h"
#include "mount/procs.h"

#include <capstan/cache.h>
#include <capstan/mount.h>

#include <sys/syscall.h>
#include <unistd.h>

#define LOAN_SEC 0.1
#define INODE_NAP_US 200
#define SEALED_LOAN_SEC 1.0
#define LEASE_LEFT_NS (NS_PER_SEC * 6 / 10) /* at least, when a loan begins */

struct verdict refresh_check(struct fuse_fs *fs, struct pages_node *node,
                             struct coherence_event event)
{
    struct coherence_work work = pages_step(fs, node, event);
    struct verdict verdict = {.is_taken = work.action == DO_TAKE};

    if (work.action == DO_WAIT && node->next_round == 0)
        node->next_round = ++fs->pages->njobs;
    if (work.action == DO_WAIT)
        verdict.round = node->next_round;
    if (work.starts_job)
        refresh_start_job(fs, node, work.is_quick);
    if (work.is_quick)
        verdict.round = 0;
    return verdict;
}

/* Without memory the file has no node, so it is not open. */
static struct verdict check_for(struct fuse_fs *fs, pid_t thread, uint64_t ino,
                                struct coherence_event event)
{
    struct pages_node *node = pages_need(fs->pages, ino);
    struct verdict verdict = {.is_taken = true};

    if (node != NULL) {
        pages_settle(fs, node, thread);
        event.is_alone &= node->opens == 1 && event.size != SIZE_UNKNOWN;
        if (event.kind == ON_USE)
            node->look_ns =
                greatest(node->look_ns, clock_now(clock_real()) + LOOK_NS);
        verdict = refresh_check(fs, node, event);
    }
    pthread_mutex_unlock(&fs->pages->lock);
    return verdict;
}

void refresh_for_lookup(fuse_req_t req, const struct capstan_stat *stat)
{
    if (!check_for(fs_of(req), fuse_req_ctx(req)->pid, stat->ino,
                   (struct coherence_event){.kind = ON_LOOKUP, stat->size})
             .is_taken)
        notify_void(fs_of(req)->fuse, stat->ino);
}

uint64_t refresh_for_open(fuse_req_t req, const struct file_state *state)
{
    return check_for(fs_of(req), fuse_req_ctx(req)->pid, state->ino,
                     (struct coherence_event){ON_USE, state->size,
                                              state->version, .is_alone = true})
        .round;
}

void refresh_then(struct fuse_fs *fs, const struct file_state *state,
                  enum coherence_event_kind kind, struct sequel sequel)
{
    struct verdict verdict = check_for(
        fs, 0, state->ino,
        (struct coherence_event){.kind = kind, state->size, state->version});

    parked_await(fs, state->ino, verdict.round, sequel);
}

/* Grants that hold before a question, and are not recalled, cover its answer. */
int refresh_find_grants(struct fuse_fs *fs, struct capstan_session *session,
                        uint64_t ino, struct loan *loan)
{
    const struct pages_node *node = pages_lock(fs->pages, ino);
    uint64_t began_ns = clock_now(clock_real()), spare_ns;
    int rc;

    loan->stamp = node != NULL ? node->stamp : 0;
    pthread_mutex_unlock(&fs->pages->lock);
    rc = capstan_inode_granted(session, ino, LEASE_LEFT_NS, &spare_ns);
    loan->until_ns = spare_ns > 0 ? began_ns + spare_ns : 0;
    loan->is_granted = rc == 0;
    return rc == -ETIMEDOUT ? rc : 0;
}

int refresh_begin_loan(fuse_req_t req, uint64_t ino, struct loan *loan)
{
    return refresh_find_grants(fs_of(req), fs_enter_checked(req), ino, loan);
}

static bool is_covered(const struct pages_node *node, const struct loan *loan)
{
    return node != NULL && loan->until_ns > 0 && loan->stamp == node->stamp;
}

/* True if the pages of a covered file are right. */
static bool is_current(const struct pages_node *node)
{
    const struct coherence *kernel = &node->kernel;

    return !kernel->has_pages || kernel->version == CAPSTAN_VERSION_SEALED ||
           (kernel->version != CAPSTAN_VERSION_UNKNOWN &&
            kernel->version == node->granted_version);
}

static int ask_version(const struct version_query *query, uint64_t *version,
                       struct capstan_stat *stat)
{
    struct capstan_file *handle = NULL;
    int rc = query->file != NULL
                 ? opens_file(query->file, &handle)
                 : capstan_opened_open(query->session, query->node->opened,
                                       CAPSTAN_OPEN_READ, &handle);

    if (rc == 0)
        rc = capstan_file_version(handle, version, stat);
    if (query->file == NULL)
        capstan_file_close(&handle);
    return rc;
}

/* The first version of a small file is its stamp, which saves a request. Unlike the
 * servers' version, that does not outlast the recall of a neighbor. */
int refresh_version(const struct version_query *query, const struct loan *loan,
                    uint64_t *version, struct capstan_stat *stat)
{
    bool is_worker = query->file != NULL;
    struct pages_node *node = is_worker ? query->file->pages.node : query->node;
    struct fuse_fs *fs = query->fs;
    int rc;

    *version =
        loan->is_sealed ? CAPSTAN_VERSION_SEALED : CAPSTAN_VERSION_UNKNOWN;
    pthread_mutex_lock(&fs->pages->lock);
    if (!loan->is_sealed && is_covered(node, loan) && is_current(node))
        *version = !node->kernel.has_pages && stat->size <= ATTR_SMALL_BYTES
                       ? node->stamp
                       : node->granted_version;
    pthread_mutex_unlock(&fs->pages->lock);
    rc = *version == CAPSTAN_VERSION_UNKNOWN
             ? ask_version(query, version, stat)
             : capstan_inode_stat(is_worker ? worker_self()->session
                                            : query->session,
                                  node->ino, stat);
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
    bool is_lent = is_covered(node, loan) && is_current(node) &&
                   !node->kernel.must_drop && now < loan->until_ns;

    if (is_lent)
        node->lent_ns = now + LEASE_LEFT_NS;
    pthread_mutex_unlock(&fs->pages->lock);
    return is_lent ? LOAN_SEC : 0;
}

/* The answer to a GETATTR. */
struct attr_answer {
    fuse_req_t req;
    struct stat attr;
    bool is_for_stat;
};

/* A stat(2) shows the answer's size, whichever the kernel has. */
static void answer_voided(void *ctx, int rc)
{
    struct attr_answer *answer = ctx;

    if (rc == REFRESH_TOO_LARGE)
        rc = answer->is_for_stat ? 0 : -EIO;
    if (rc != 0) {
        fs_reply(answer->req, rc);
    } else {
        notify_void(fs_of(answer->req)->fuse, answer->attr.st_ino);
        fuse_reply_attr(answer->req, &answer->attr, 0);
    }
}

/* Unless stat(2) may show the attributes, st_blocks is left at the size, which saves
 * requests. */
static void reply(fuse_req_t req, const struct capstan_stat *stat,
                  struct coherence_event event, const struct loan *loan)
{
    struct attr_answer answer = {req, .is_for_stat = event.kind == ON_STAT};
    struct verdict verdict = {.is_taken = true};
    struct fuse_fs *fs = fs_of(req);

    attr_set(&answer.attr, stat, pages_view(fs, stat->ino).io_size);
    if (stat->type == CAPSTAN_FILE)
        verdict = check_for(fs, fuse_req_ctx(req)->pid, stat->ino, event);
    if ((answer.is_for_stat ||
         (verdict.is_taken && (loan->is_sealed || loan->until_ns > 0))) &&
        stat->size >= CAPSTAN_BLOCKS_SIZE_MIN)
        answer.attr.st_blocks =
            (blkcnt_t)capstan_stat_blocks(fs_enter(req), stat);
    if (verdict.is_taken)
        fuse_reply_attr(req, &answer.attr,
                        loan->is_sealed ? SEALED_LOAN_SEC
                                        : lend(fs, stat->ino, loan));
    else
        parked_await(
            fs, stat->ino, verdict.round,
            (struct sequel){answer_voided, &answer, req, sizeof(answer)});
}

void refresh_for_stat(fuse_req_t req, const struct capstan_stat *stat,
                      const struct loan *loan)
{
    reply(req, stat, (struct coherence_event){.kind = ON_STAT, stat->size},
          loan);
}

/* The other attributes stay as the kernel has them, so no server is asked. */
bool refresh_for_lowering(fuse_req_t req, uint64_t ino)
{
    struct coherence_work work = {.action = DO_VOID};
    struct fuse_fs *fs = fs_of(req);
    struct stat known = {.st_ino = ino, .st_mode = S_IFREG};
    struct pages_node *node;
    int fd = flush_forced_fd(req);

    if (fd < 0)
        return false;
    node = pages_lock(fs->pages, ino);
    if (node != NULL && flush_known(fd, &known) == 0)
        work = pages_tell(fs, node, ON_FORCED, (uint64_t)known.st_size);
    pthread_mutex_unlock(&fs->pages->lock);
    known.st_size = (off_t)work.size;
    if (work.action == DO_VOID)
        notify_void(fs->fuse, ino);
    fuse_reply_attr(req, &known, 0);
    return true;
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
    node = pages_need(pages, stat->ino);
    is_idle = node != NULL && node->opens == 0;
    pthread_mutex_unlock(&pages->lock);
    if (is_idle && refresh_begin_loan(req, stat->ino, &loan) == 0 &&
        loan.until_ns > 0 &&
        (capstan_inode_stat(worker_self()->session, stat->ino, stat) != 0 ||
         stat->size > ATTR_SMALL_BYTES))
        loan.until_ns = 0;
    if (loan.until_ns > 0)
        refresh_for_lookup(req, stat);
    return lend(fs_of(req), stat->ino, &loan);
}

/* Check the pages, and answer unless that fails. */
static int answer_checked(fuse_req_t req, struct open_file *file,
                          uint32_t timeout_ms)
{
    struct fuse_fs *fs = fs_of(req);
    struct loan loan = {.is_sealed = file->pages.is_sealed};
    struct capstan_stat stat = {.size = UINT64_MAX};
    uint64_t version;
    int rc;

    capstan_session_set_timeout(fs_enter_checked(req), timeout_ms);
    rc = loan.is_sealed ? 0 : refresh_begin_loan(req, file->ino, &loan);
    if (rc == 0)
        rc = refresh_version(&(struct version_query){fs, .file = file}, &loan,
                             &version, &stat);
    if (rc == 0)
        reply(req, &stat,
              (struct coherence_event){.kind = ON_USE, stat.size, version},
              &loan);
    capstan_session_set_timeout(worker_self()->session, fs->timeout_ms);
    return rc;
}

/* Let a read go on without a check, if it ends within the kernel's size. FUSE does not
 * tell that before it asks for the size. The drop also makes Linux ignore the reply's attributes. */
static bool answer_unchecked(fuse_req_t req, const struct open_file *file)
{
    struct attr_answer answer = {
        req, .attr = {.st_ino = file->ino, .st_mode = S_IFREG}};
    struct thread_call call;

    worker_busy();
    if (!procs_call(fuse_req_ctx(req)->pid, file->ino, &call) ||
        (call.number != SYS_read && call.number != SYS_pread64) ||
        call.offset + call.args[2] > call.file_size)
        return false;
    answer.attr.st_size = (off_t)call.file_size;
    if (file->pages.is_sealed || call.args[2] == 0)
        answer_voided(&answer, 0);
    else
        parked_drop(
            fs_of(req), file->ino,
            (struct byte_range){call.offset, call.offset + call.args[2]},
            (struct sequel){answer_voided, &answer, req, sizeof(answer)});
    return true;
}

void refresh_for_read(fuse_req_t req, struct open_file *file)
{
    struct fuse_fs *fs = fs_of(req);
    struct pages_node *node = file->pages.node;
    int rc = fs_locks_check(file);

    /* A look at a thread in execve(2) could wait for this answer. */
    if (rc == 0 && !file->pages.is_program) {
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
        node->writers == 0 && coherence_is_at_rest(&node->kernel) &&
        node->granted_version != CAPSTAN_VERSION_UNKNOWN &&
        node->kernel.version == node->granted_version;

    pthread_mutex_unlock(&fs->pages->lock);
    return is_needless;
}
