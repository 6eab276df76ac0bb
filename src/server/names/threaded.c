/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The metadata executor with a thread of its own.
 *
 * The happy path: submit() appends to `fresh`, and poll() looks at what came
 * since the last one. If the thread is idle and all of it is short, it is run
 * right here, in one transaction and from memory alone: to wake a thread and be
 * woken by it costs ten times what a look-up does.
 *
 * Else it goes to `given` and wakes the thread; the thread takes up to
 * NAMES_BATCH_MAX of them, runs the batch, appends it to `ended` and writes the
 * eventfd; poll() takes `ended` and calls back. While a batch commits, the next
 * one gathers: that is the group commit.
 *
 * An operation that wants a sync and writes nothing then waits for it in the
 * syncer (syncer.h), if the store allows that.
 *
 * To the thread goes what may take long; what wants another sync, unless nothing
 * is left to sync; what memory could not answer; changes, while data are on the
 * move: the kernel makes a writer wait when there is much to be written back.
 * A store on tmpfs waits for neither, so all that is short runs right here.
 *
 * Waking the thread costs several times a look-up, so the reactor does short work
 * unless RocksDB would wait for the device; on tmpfs it also syncs the log. An
 * operation may thus run twice, and must leave no trace outside its transaction.
 *
 * Possible failure modes are those of a batch (batch.c).
 *
 * The lock: `mutex` guards given, ended and
 * is_stopping; it is held for a few pointer moves only, never over a call that
 * may block. An operation itself has one owner at a time: the reactor, a
 * queue, or the thread. The batch belongs to the thread while the reactor waits
 * for anything of it (nthere > 0), else to the reactor.
 */
#include "base/err.h"
#include "base/log.h"
#include "base/mem.h"
#include "server/copies/names/gate.h"
#include "server/names/syncer.h"

#include <pthread.h>
#include <stdatomic.h>
#include <sys/eventfd.h>
#include <unistd.h>

struct threaded_exec {
    struct names_exec exec; /* first */
    struct names_batch batch;
    struct names_gate gate; /* the reactor's */
    struct names_syncer *syncer; /* or NULL */
    pthread_t thread;
    int event_fd;
    bool is_in_memory;
    struct names_queue fresh; /* the reactor's: submitted since the last poll */
    unsigned nthere;          /* the reactor's: given to the thread */
    atomic_bool has_ended; /* a hint, so that an idle poll takes no lock */
    pthread_mutex_t mutex;
    pthread_cond_t is_queued;
    struct names_queue given;
    struct names_queue ended;
    bool is_stopping;
};

/* @return false when the thread shall end. */
static bool take_batch(struct threaded_exec *self, struct names_queue *batch)
{
    bool is_stopping;

    names_queue_init(batch);
    pthread_mutex_lock(&self->mutex);
    while (self->given.head == NULL && !self->is_stopping)
        pthread_cond_wait(&self->is_queued, &self->mutex);
    is_stopping = self->is_stopping;
    names_queue_move(&self->given, batch, NAMES_BATCH_MAX);
    pthread_mutex_unlock(&self->mutex);
    return !is_stopping;
}

static void give_back(struct threaded_exec *self, struct names_queue *batch)
{
    pthread_mutex_lock(&self->mutex);
    names_queue_move(batch, &self->ended, NAMES_BATCH_MAX);
    pthread_mutex_unlock(&self->mutex);
    /* Before the write, whose edge is shown once: who wakes by it must see. */
    atomic_store(&self->has_ended, true);
    eventfd_write(self->event_fd, 1);
}

static void *thread_main(void *arg)
{
    struct threaded_exec *self = arg;
    struct names_queue batch;

    while (take_batch(self, &batch)) {
        names_batch_run(&self->batch, &batch);
        give_back(self, &batch);
    }
    return NULL;
}

static int start_thread(struct threaded_exec *self)
{
    int rc;

    pthread_mutex_init(&self->mutex, NULL);
    pthread_cond_init(&self->is_queued, NULL);
    rc = pthread_create(&self->thread, NULL, thread_main, self);
    if (rc == 0)
        return 0;
    errno = rc;
    log_error("names: cannot start a thread: %m");
    pthread_cond_destroy(&self->is_queued);
    pthread_mutex_destroy(&self->mutex);
    return -rc;
}

static int threaded_create(const struct names_exec_config *config,
                           struct names_exec **exec_out)
{
    struct threaded_exec *self = mem_calloc(1, sizeof(*self));
    int rc;

    if (self == NULL)
        return -ENOMEM;
    self->exec.driver = &names_threaded;
    names_queue_init(&self->fresh);
    names_queue_init(&self->given);
    names_queue_init(&self->ended);
    self->event_fd = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
    if (self->event_fd < 0) {
        rc = -errno;
        goto err_self;
    }
    names_gate_init(&self->gate, config->log, self->event_fd);
    rc = names_batch_open(&self->batch, config, &self->exec);
    if (rc != 0)
        goto err_fd;
    self->is_in_memory = config->is_in_memory;
    self->batch.has_syncer = self->batch.kv->can_sync_beside && !config->is_raw &&
                             !config->is_in_memory;
    if (self->batch.has_syncer)
        rc = names_syncer_start(&self->batch, self->event_fd, &self->syncer);
    if (rc == 0)
        rc = start_thread(self);
    if (rc != 0)
        goto err_batch;
    *exec_out = &self->exec;
    return 0;

err_batch:
    names_syncer_stop(&self->syncer);
    names_batch_close(&self->batch);
err_fd:
    close(self->event_fd);
err_self:
    free(self);
    return rc;
}

static void threaded_destroy(struct names_exec *exec)
{
    struct threaded_exec *self = (struct threaded_exec *)exec;

    pthread_mutex_lock(&self->mutex);
    self->is_stopping = true;
    pthread_cond_signal(&self->is_queued);
    pthread_mutex_unlock(&self->mutex);
    pthread_join(self->thread, NULL);
    pthread_cond_destroy(&self->is_queued);
    pthread_mutex_destroy(&self->mutex);
    names_syncer_stop(&self->syncer);
    names_batch_close(&self->batch);
    close(self->event_fd);
    free(self);
}

static void threaded_submit(struct names_exec *exec, struct names_op *op)
{
    struct threaded_exec *self = (struct threaded_exec *)exec;

    names_queue_push(&self->fresh, op);
    exec->queued++;
    if (op->wants_sync)
        names_gate_expect(&self->gate);
}

static void hand_over(struct threaded_exec *self)
{
    self->nthere += self->exec.queued;
    self->exec.queued = 0;
    pthread_mutex_lock(&self->mutex);
    names_queue_move(&self->fresh, &self->given, UINT32_MAX);
    pthread_mutex_unlock(&self->mutex);
    pthread_cond_signal(&self->is_queued);
}

static bool may_wait_for_device(const struct threaded_exec *self)
{
    bool has_writes = names_queue_has_writes(&self->fresh);

    if (has_writes && self->exec.is_moving)
        return true;
    for (const struct names_op *op = self->fresh.head; op != NULL; op = op->next)
        if (op->wants_sync && (op->is_write || self->syncer == NULL) &&
            (has_writes || names_batch_unsynced(&self->batch) > 0))
            return true;
    return false;
}

static bool may_run_here(const struct threaded_exec *self)
{
    if (self->nthere > 0 || self->exec.queued > NAMES_BATCH_MAX)
        return false;
    for (const struct names_op *op = self->fresh.head; op != NULL; op = op->next)
        if (!op->is_short)
            return false;
    return self->is_in_memory || !may_wait_for_device(self);
}

static void note_counts(struct threaded_exec *self)
{
    self->exec.commits = self->batch.commits;
    self->exec.unsynced = names_batch_unsynced(&self->batch);
}

/* Pass on operations that have run. @return how many. */
static int pass_on(struct threaded_exec *self, struct names_queue *queue)
{
    unsigned nsyncing = self->syncer != NULL ? names_syncer_take(self->syncer, queue) : 0;

    note_counts(self);
    return (int)nsyncing + names_gate_take(&self->gate, &self->exec, queue);
}

static int take_synced(struct threaded_exec *self)
{
    struct names_queue synced;

    names_queue_init(&synced);
    if (self->syncer != NULL)
        names_syncer_collect(self->syncer, &synced);
    if (synced.head == NULL)
        return 0;
    note_counts(self);
    return names_gate_take(&self->gate, &self->exec, &synced);
}

static int begin_fresh(struct threaded_exec *self)
{
    struct names_queue batch;

    if (self->fresh.head == NULL)
        return 0;
    if (!may_run_here(self) || !names_batch_hurry(&self->batch, &self->fresh)) {
        hand_over(self);
        return 1;
    }
    self->exec.queued = 0;
    names_queue_init(&batch); /* done() may submit more */
    names_queue_move(&self->fresh, &batch, UINT32_MAX);
    return pass_on(self, &batch);
}

static int take_ended(struct threaded_exec *self)
{
    struct names_queue ended;
    int n;

    if (!self->has_ended || !atomic_exchange(&self->has_ended, false))
        return 0;
    names_queue_init(&ended);
    pthread_mutex_lock(&self->mutex);
    names_queue_move(&self->ended, &ended, UINT32_MAX);
    pthread_mutex_unlock(&self->mutex);
    n = pass_on(self, &ended);
    self->nthere -= (unsigned)n;
    return n;
}

/* What ended first: what its callbacks submit is begun at once. */
static int threaded_poll(struct names_exec *exec)
{
    struct threaded_exec *self = (struct threaded_exec *)exec;
    int n = take_ended(self);

    n += take_synced(self);
    n += names_gate_poll(&self->gate, exec);
    return n + begin_fresh(self);
}

static int threaded_wait_fd(struct names_exec *exec)
{
    return ((struct threaded_exec *)exec)->event_fd;
}

const struct names_exec_driver names_threaded = {
    .create = threaded_create,
    .destroy = threaded_destroy,
    .submit = threaded_submit,
    .poll = threaded_poll,
    .wait_fd = threaded_wait_fd,
};

void names_exec_destroy(struct names_exec **exec_p)
{
    if (*exec_p != NULL)
        (*exec_p)->driver->destroy(*exec_p);
    *exec_p = NULL;
}
