/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The kernel lets one write(2) at a time into a file. So every append that
 * comes while the mount holds the file's lock may be written under that lock.
 *
 * Possible failure modes are: a writer that is stopped for a second between two
 * requests, or more long appends at once than there are holds. Another client's
 * append can then come between the parts.
 */
#include "mount/append.h"

#include "base/clock.h"
#include "base/log.h"
#include "base/thread.h"
#include "mount/threads.h"

#include <capstan/mount.h>

#define IDLE_NS NS_PER_SEC
#define HOLD_BYTES_MAX ((uint64_t)64 << 20)
#define SLACK_BYTES (64u << 10) /* a request ends early at unaligned buffers */

void appends_init(struct appends *appends)
{
    *appends = (struct appends){.request_max = WORKER_IO_MAX,
                                .lock = PTHREAD_MUTEX_INITIALIZER};
    thread_cond_init(&appends->changed);
}

/* Find an inode's hold, or NULL. The lock is held. */
static struct append_hold *find(struct appends *appends, uint64_t ino)
{
    for (unsigned i = 0; i < APPEND_HOLDS_MAX; i++)
        if (appends->holds[i].ino == ino)
            return &appends->holds[i];
    return NULL;
}

/*
 * Wait for the file's hold and mark it busy. If there is none, take a free
 * slot, still unlocked, if `may_continue`; else return NULL.
 */
static struct append_hold *begin_part(struct appends *appends, uint64_t ino,
                                      bool may_continue)
{
    struct append_hold *hold;

    pthread_mutex_lock(&appends->lock);
    while ((hold = find(appends, ino)) != NULL &&
           (hold->is_busy || hold->until_ns == 0))
        pthread_cond_wait(&appends->changed, &appends->lock);
    if (hold == NULL && may_continue && (hold = find(appends, 0)) != NULL)
        *hold = (struct append_hold){.ino = ino};
    if (hold != NULL)
        hold->is_busy = true;
    pthread_mutex_unlock(&appends->lock);
    return hold;
}

static void end_part(struct appends *appends, struct append_hold *hold,
                     size_t size, bool may_continue)
{
    pthread_mutex_lock(&appends->lock);
    hold->bytes += size;
    hold->until_ns = may_continue && hold->bytes < HOLD_BYTES_MAX
                         ? clock_now(clock_real()) + IDLE_NS
                         : 0;
    hold->is_busy = false;
    pthread_cond_broadcast(&appends->changed);
    pthread_mutex_unlock(&appends->lock);
}

int append_write(struct appends *appends, struct capstan_file *file,
                 const void *data, size_t size, bool is_cut,
                 struct append_hold **hold_out)
{
    bool may_continue = is_cut || size > appends->request_max - SLACK_BYTES;
    struct append_hold *hold =
        begin_part(appends, capstan_file_ino(file), may_continue);
    int rc = 0;

    *hold_out = NULL;
    if (hold == NULL)
        return capstan_file_append(file, data, size, NULL);
    if (hold->lock == NULL) {
        *hold_out = hold;
        rc = capstan_file_lock_appends(file, &hold->lock);
    }
    if (rc == 0)
        rc = capstan_file_append_locked(file, data, size);
    end_part(appends, hold, size, rc == 0 && may_continue);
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

void append_hold(struct appends *appends, struct append_hold *hold)
{
    struct capstan_lock *lock;
    uint64_t ino;

    if (hold == NULL)
        return;
    pthread_mutex_lock(&appends->lock);
    while (hold->is_busy || clock_now(clock_real()) < hold->until_ns)
        wait_a_while(appends);
    lock = hold->lock;
    ino = hold->ino;
    hold->ino = 0;
    pthread_cond_broadcast(&appends->changed);
    pthread_mutex_unlock(&appends->lock);
    if (lock != NULL && capstan_lock_end(&lock) != 0)
        log_warn(
            "inode %#llx: other appends may lie between a long one's parts: %s",
            (unsigned long long)ino,
            capstan_session_error(worker_self()->session));
}

void append_end(struct appends *appends, uint64_t ino)
{
    struct append_hold *hold;

    pthread_mutex_lock(&appends->lock);
    hold = find(appends, ino);
    if (hold != NULL) {
        hold->until_ns = 0;
        pthread_cond_broadcast(&appends->changed);
    }
    pthread_mutex_unlock(&appends->lock);
}
