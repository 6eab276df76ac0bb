/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * An operation comes here after its transaction has ended. So a sync that begins later
 * covers all that it has seen.
 */
#include "server/names/syncer.h"

#include "base/err.h"
#include "base/log.h"
#include "base/mem.h"

#include <pthread.h>
#include <sys/eventfd.h>

struct names_syncer {
    struct names_batch *batch;
    int event_fd;
    pthread_t thread;
    atomic_bool has_ended; /* a hint, so that an idle poll takes no lock */
    pthread_mutex_t lock;  /* guards the rest */
    pthread_cond_t changed;
    struct names_queue waiting, ended;
    bool is_stopping;
};

static void sync_for(struct names_syncer *syncer, struct names_queue *queue)
{
    uint64_t commits = syncer->batch->commits;
    int rc = names_batch_unsynced(syncer->batch) > 0
                 ? kv_sync_beside(syncer->batch->kv)
                 : 0;

    if (rc == 0) {
        names_batch_synced(syncer->batch, commits);
        return;
    }
    log_error("names: cannot sync the log: %s", err_text(rc));
    for (struct names_op *op = queue->head; op != NULL; op = op->next)
        op->rc = rc;
}

static void *run(void *ctx)
{
    struct names_syncer *syncer = ctx;
    struct names_queue queue;

    names_queue_init(&queue);
    pthread_mutex_lock(&syncer->lock);
    while (!syncer->is_stopping) {
        if (syncer->waiting.head == NULL) {
            pthread_cond_wait(&syncer->changed, &syncer->lock);
            continue;
        }
        names_queue_move(&syncer->waiting, &queue, UINT32_MAX);
        pthread_mutex_unlock(&syncer->lock);
        sync_for(syncer, &queue);
        pthread_mutex_lock(&syncer->lock);
        names_queue_move(&queue, &syncer->ended, UINT32_MAX);
        syncer->has_ended = true;
        eventfd_write(syncer->event_fd, 1);
    }
    pthread_mutex_unlock(&syncer->lock);
    return NULL;
}

int names_syncer_start(struct names_batch *batch, int event_fd,
                       struct names_syncer **syncer_out)
{
    struct names_syncer *syncer = mem_calloc(1, sizeof(*syncer));
    int rc;

    if (syncer == NULL)
        return -ENOMEM;
    *syncer = (struct names_syncer){.batch = batch,
                                    .event_fd = event_fd,
                                    .lock = PTHREAD_MUTEX_INITIALIZER,
                                    .changed = PTHREAD_COND_INITIALIZER};
    names_queue_init(&syncer->waiting);
    names_queue_init(&syncer->ended);
    rc = -pthread_create(&syncer->thread, NULL, run, syncer);
    if (rc != 0)
        free(syncer);
    else
        *syncer_out = syncer;
    return rc;
}

void names_syncer_stop(struct names_syncer **syncer_p)
{
    struct names_syncer *syncer = *syncer_p;

    if (syncer == NULL)
        return;
    *syncer_p = NULL;
    pthread_mutex_lock(&syncer->lock);
    syncer->is_stopping = true;
    pthread_cond_signal(&syncer->changed);
    pthread_mutex_unlock(&syncer->lock);
    pthread_join(syncer->thread, NULL);
    free(syncer);
}

unsigned names_syncer_take(struct names_syncer *syncer,
                           struct names_queue *queue)
{
    struct names_queue all, taken;
    unsigned count = 0;

    if (names_batch_unsynced(syncer->batch) == 0)
        return 0;
    names_queue_init(&all);
    names_queue_init(&taken);
    names_queue_move(queue, &all, UINT32_MAX);
    while (all.head != NULL) {
        bool is_ours = all.head->wants_sync && !all.head->is_write;

        count += is_ours;
        names_queue_move(&all, is_ours ? &taken : queue, 1);
    }
    if (count == 0)
        return 0;
    pthread_mutex_lock(&syncer->lock);
    names_queue_move(&taken, &syncer->waiting, UINT32_MAX);
    pthread_mutex_unlock(&syncer->lock);
    pthread_cond_signal(&syncer->changed);
    return count;
}

void names_syncer_collect(struct names_syncer *syncer,
                          struct names_queue *queue)
{
    if (!syncer->has_ended)
        return;
    pthread_mutex_lock(&syncer->lock);
    syncer->has_ended = false;
    names_queue_move(&syncer->ended, queue, UINT32_MAX);
    pthread_mutex_unlock(&syncer->lock);
}
