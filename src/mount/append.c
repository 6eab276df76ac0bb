/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The kernel lets one write(2) at a time into a file. So every append that
 * comes while the mount holds the file's lock may be written under that lock.
 *
 * Possible failure modes are: a call of unknown length loses the lock between two
 * requests. Another client's append can then come between the parts. A refusal would
 * also hit separate calls, whose requests look the same.
 */
#include "mount/append.h"

#include "base/clock.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/thread.h"
#include "mount/threads.h"

#include <capstan/mount.h>

#define IDLE_NS NS_PER_SEC
#define INHERITED_NS (5 * NS_PER_SEC) /* for the rest of a restart */
#define HOLD_BYTES_MAX ((uint64_t)64 << 20)
#define SLACK_BYTES (64u << 10) /* a request ends early at unaligned buffers */

void appends_init(struct appends *appends, struct append_record *records)
{
    *appends = (struct appends){.request_max = WORKER_IO_MAX,
                                .lock = PTHREAD_MUTEX_INITIALIZER};
    thread_cond_init(&appends->changed);
    for (unsigned i = 0; i < APPEND_HOLDS_MAX; i++)
        appends->holds[i].record = &records[i];
}

/* Find an inode's hold, or NULL. The lock is held. */
static struct append_hold *find(struct appends *appends, uint64_t ino)
{
    for (unsigned i = 0; i < APPEND_HOLDS_MAX; i++)
        if (appends->holds[i].ino == ino)
            return &appends->holds[i];
    return NULL;
}

static bool is_unfinished(const struct append_record *record)
{
    return record->ino != 0 && record->next < record->end;
}

/* True if a part continues a recorded call, or repeats its last part after a restart. */
static bool belongs_to(const struct append_part *part,
                       const struct append_record *record)
{
    return record->ino == part->write.ino &&
           record->thread == part->write.thread &&
           (record->unique == part->unique ||
            (is_unfinished(record) && record->next == part->write.offset));
}

static bool is_recorded(const struct appends *appends,
                        const struct append_part *part)
{
    for (unsigned i = 0; i < APPEND_HOLDS_MAX; i++)
        if (belongs_to(part, appends->holds[i].record))
            return true;
    return false;
}

/* Rate a free slot: the file's own record is best, and another's unfinished one worst. */
static int fitness(const struct append_hold *hold, uint64_t ino)
{
    return hold->record->ino == ino ? 2 : !is_unfinished(hold->record);
}

/* Take a free slot, or return NULL. The thread's earlier calls are over, so their holds end. */
static struct append_hold *take(struct appends *appends,
                                const struct write_part *write)
{
    struct append_hold *best = NULL;

    for (unsigned i = 0; i < APPEND_HOLDS_MAX; i++) {
        struct append_hold *hold =
            &appends->holds[(write->ino + i) % APPEND_HOLDS_MAX];

        if (hold->ino == 0) {
            if (best == NULL ||
                fitness(hold, write->ino) > fitness(best, write->ino))
                best = hold;
        } else if (hold->until_ns != 0 && write->thread != 0 &&
                   hold->record->thread == write->thread) {
            hold->until_ns = 0;
            pthread_cond_broadcast(&appends->changed);
        }
    }
    if (best != NULL)
        *best = (struct append_hold){.ino = write->ino, .record = best->record};
    return best;
}

/*
 * Wait for the file's hold and mark it busy. If there is none, wait for a free slot,
 * still unlocked; or return NULL if the part is a whole call.
 */
static struct append_hold *begin_part(struct appends *appends,
                                      const struct append_part *part,
                                      bool may_continue)
{
    struct append_hold *hold;

    pthread_mutex_lock(&appends->lock);
    for (;;) {
        bool lacks_slot;

        hold = find(appends, part->write.ino);
        lacks_slot = hold == NULL;
        if (lacks_slot ? (!may_continue && !is_recorded(appends, part)) ||
                             (hold = take(appends, &part->write)) != NULL
                       : !hold->is_busy && hold->until_ns != 0)
            break;
        worker_set_aside(lacks_slot);
        pthread_cond_wait(&appends->changed, &appends->lock);
    }
    worker_set_aside(false);
    if (hold != NULL) {
        hold->is_busy = true;
        if (!belongs_to(part, hold->record))
            hold->record->ino = 0;
    }
    pthread_mutex_unlock(&appends->lock);
    return hold;
}

/* Record a part that was written at the servers' offset `at`.
 * @param length  of the call, if this is its first part. */
static void record_part(struct append_record *record,
                        const struct append_part *part, uint64_t at,
                        uint64_t length)
{
    const struct write_part *write = &part->write;

    if (record->ino == 0) {
        record->thread = write->thread;
        record->end = write->offset + length;
        record->shift = at - write->offset;
    }
    record->unique = part->unique;
    record->next = write->offset + write->size;
    record->ino = write->ino;
}

/* The lock is held. */
static void end_part(struct appends *appends, struct append_hold *hold,
                     size_t size, bool may_continue)
{
    hold->bytes += size;
    hold->until_ns = is_unfinished(hold->record) ||
                             (may_continue && hold->bytes < HOLD_BYTES_MAX)
                         ? clock_now(clock_real()) + IDLE_NS
                         : 0;
    hold->is_busy = false;
    pthread_cond_broadcast(&appends->changed);
}

int append_write(struct appends *appends, struct capstan_file *file,
                 const struct append_part *part, struct append_hold **hold_out)
{
    const struct write_part *write = &part->write;
    bool may_continue =
        part->is_cut || write->size > appends->request_max - SLACK_BYTES;
    struct append_hold *hold = begin_part(appends, part, may_continue);
    uint64_t at = CAPSTAN_APPEND_ANYWHERE, length = 0;
    int rc = 0;

    *hold_out = NULL;
    if (hold == NULL)
        return capstan_file_append(file, write->data, write->size, NULL);
    if (hold->record->ino != 0)
        at = write->offset + hold->record->shift;
    else if (may_continue)
        length = write_source_length(write);
    if (hold->lock == NULL && !hold->is_inherited) {
        *hold_out = hold;
        rc = capstan_file_lock_appends(file, &hold->lock);
    }
    if (rc == 0)
        rc = capstan_file_append_at(file, write->data, write->size, &at);
    if (rc != 0 && hold->record->ino != 0)
        log_error("inode %#llx: a long append ends short: %s",
                  (unsigned long long)write->ino,
                  capstan_session_error(worker_self()->session));
    pthread_mutex_lock(&appends->lock);
    if (rc == 0)
        record_part(hold->record, part, at, length);
    else
        hold->record->ino = 0;
    end_part(appends, hold, write->size,
             rc == 0 && may_continue && !hold->is_inherited);
    pthread_mutex_unlock(&appends->lock);
    return rc;
}

/*
 * Wait for a change, then let the session renew its append lock. The mutex is
 * held on entry and return, but not in between.
 */
static void wait_a_while(struct appends *appends)
{
    cond_wait_for(&appends->changed, &appends->lock, IDLE_NS / 10);
    pthread_mutex_unlock(&appends->lock);
    capstan_session_progress(worker_self()->session);
    pthread_mutex_lock(&appends->lock);
}

static bool is_needed(const struct append_hold *hold)
{
    return hold->is_busy || clock_now(clock_real()) < hold->until_ns;
}

void append_hold(struct appends *appends, struct append_hold *hold)
{
    struct capstan_lock *lock;
    uint64_t ino;

    if (hold == NULL)
        return;
    worker_set_aside(true);
    pthread_mutex_lock(&appends->lock);
    while (is_needed(hold))
        wait_a_while(appends);
    lock = hold->lock;
    ino = hold->ino;
    hold->ino = 0;
    pthread_cond_broadcast(&appends->changed);
    pthread_mutex_unlock(&appends->lock);
    worker_set_aside(false);
    if (lock != NULL && capstan_lock_end(&lock) != 0)
        log_warn(
            "inode %#llx: other appends may lie between a long one's parts: %s",
            (unsigned long long)ino,
            capstan_session_error(worker_self()->session));
}

/* The session that has a lock of the last daemon's, which nobody renews. */
struct inherited {
    struct appends *appends;
    struct append_hold *hold;
    const struct capstan_options *options;
    struct capstan_journal journal;
};

static void *run_inherited(void *ctx)
{
    struct inherited *job = ctx;
    struct appends *appends = job->appends;

    pthread_mutex_lock(&appends->lock);
    while (is_needed(job->hold))
        cond_wait_for(&appends->changed, &appends->lock, IDLE_NS / 10);
    job->hold->ino = 0;
    pthread_cond_broadcast(&appends->changed);
    pthread_mutex_unlock(&appends->lock);
    capstan_journal_settle(job->options, &job->journal, 0, false);
    free(job);
    return NULL;
}

void append_inherit(struct appends *appends, struct capstan_journal *journal,
                    const struct capstan_options *options)
{
    uint64_t ino = capstan_journal_locked(journal);
    struct append_hold *hold = appends->holds, *end = hold + APPEND_HOLDS_MAX;
    struct inherited *job;

    pthread_mutex_lock(&appends->lock);
    while (hold < end &&
           (hold->record->ino != ino || !is_unfinished(hold->record)))
        hold++;
    job = hold < end && hold->ino == 0 ? mem_calloc(1, sizeof(*job)) : NULL;
    if (job != NULL)
        *job = (struct inherited){appends, hold, options, *journal};
    if (job != NULL && thread_start(NULL, run_inherited, job) == 0) {
        *hold = (struct append_hold){.ino = ino,
                                     .record = hold->record,
                                     .until_ns = mount_now() + INHERITED_NS,
                                     .is_inherited = true};
        *journal = (struct capstan_journal){};
    } else {
        free(job);
    }
    pthread_mutex_unlock(&appends->lock);
}

void append_end(struct appends *appends, uint64_t ino)
{
    struct append_hold *hold;

    pthread_mutex_lock(&appends->lock);
    hold = find(appends, ino);
    if (hold != NULL && !is_unfinished(hold->record)) {
        hold->until_ns = 0;
        pthread_cond_broadcast(&appends->changed);
    }
    pthread_mutex_unlock(&appends->lock);
}
