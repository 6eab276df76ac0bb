/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Fetches whole files, which were asked for ahead of their reads; pieces.c serves
 * the reads themselves. A thread that has claimed a file starts another if none is
 * idle, so large files hold up no others until --jobs are at work. Only one
 * thread at a time asks for prefetches, so that their room is not given twice,
 * and they leave three quarters of the threads to readers that wait.
 *
 * A small prefetch takes others along that are queued already. The thread
 * copies such a batch file by file, and ends all together. A reader may begin
 * to wait for one of them, so a batch ends after BATCH_NS wherever it stands,
 * and the files not yet begun are queued again. Batches are sized to take half
 * that time: from a slow repository, files come one by one on all threads.
 *
 * A job's prefetches share the link with its readers, whose pieces queue behind
 * theirs. So together they pull only what the link carries in PULL_NS at a time.
 * While readers keep the link busy, only small files from S3 are prefetched, whose
 * cost is latency.
 */
#include "agents/mover/mover.h"

#include <errno.h>
#include <inttypes.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/number.h"
#include "base/textfile.h"
#include "repository/tier/actions.h"
#include "agents/mover/background.h"
#include "agents/mover/pieces.h"
#include "agents/mover/source.h"

#define JOBS 32
#define IDLE_MAX 2 /* threads */
#define CLAIM_WAIT_MS 200
#define TICK_US 20000
#define REFUSALS_MAX 20 /* ENOSPC in a row, though the file seems to fit */
#define PATIENCE_SEC 60 /* with a store that is silent */
#define PULL_BYTES (4u << 20)
#define PULL_STEP (16u << 10) /* a pull is a multiple of it */
#define PULL_NS (300 * NS_PER_MS)
#define ARCHIVE_EVERY_SEC 3600
#define SMALL_BYTES (256u << 10) /* a larger file is fetched by itself */
#define BATCH_NS (200 * NS_PER_MS)

struct mover {
    struct mover_options options;
    struct eviction eviction;
    struct pieces *pieces;
    pthread_mutex_t lock; /* over the rest */
    unsigned threads, idle, prefetching;
    bool is_asking_ahead;
    uint64_t batch_files; /* to claim for the next batch */
    bool is_known;        /* to the servers */
};

struct worker {
    struct mover *mover;
    struct capstan_session *session;
    struct fs *repo; /* opened anew after a failure: keys may have changed */
    struct capstan_batch_fetch batch[CAPSTAN_FETCH_BATCH_MAX];
    bool is_whole[CAPSTAN_FETCH_BATCH_MAX];   /* copied, and not ended yet */
    uint64_t ending[CAPSTAN_FETCH_BATCH_MAX]; /* its part of eviction's count */
    size_t count;                             /* of the batch; mostly 1 */
    uint64_t due_ns;                          /* when the batch has to end */
    struct capstan_fetch
        *fetch; /* being copied, and meanwhile not in the batch */
    struct capstan_fetch_info info;
    uint64_t incoming, written;        /* its part of eviction's counts */
    char failure[CAPSTAN_FAILURE_MAX]; /* "": the file is queued again */
};

/* The repository's callback has no argument. */
static thread_local struct worker *this_worker;

void mover_log(const char *format, ...)
{
    char stamp[32], text[FS_ERROR_MAX];
    time_t now = time(NULL);
    va_list args;
    struct tm tm;

    strftime(stamp, sizeof(stamp), "%FT%TZ", gmtime_r(&now, &tm));
    va_start(args, format);
    vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    fprintf(stderr, "%s %s\n", stamp, log_plain(text));
}

struct fs_options mover_repo_options(const struct mover_options *options,
                                     fs_stopped_fn *is_stopped)
{
    struct fs_options how = options->how;

    how.is_stopped = is_stopped;
    how.patience_sec = PATIENCE_SEC;
    return how;
}

/* End a batch's fetches: commit the copied files, requeue those not begun. */
static void end_batch(struct worker *worker)
{
    struct eviction *eviction = &worker->mover->eviction;

    capstan_fetch_end_batch(worker->batch, worker->count);
    for (size_t i = 0; i < worker->count; i++) {
        const struct capstan_batch_fetch *file = &worker->batch[i];

        if (!worker->is_whole[i])
            continue;
        worker->is_whole[i] = false;
        eviction_count(eviction, &eviction->ending, 0 - worker->ending[i]);
        if (file->rc == 0)
            mover_log("fetched %" PRIu64 " %s", file->info.size,
                      file->info.origin.key);
        else if (file->rc != -ESTALE)
            mover_log("failed %s: %s", file->info.origin.key, file->error);
    }
}

static void end_batch_if_due(struct worker *worker)
{
    if (tool_interrupted() || tool_now_ns() >= worker->due_ns)
        end_batch(worker);
}

/* True if the fetch has to stop. Called during every wait, it also renews the
 * lease, and ends a batch that is due. */
static bool is_stopped(void)
{
    end_batch_if_due(this_worker);
    return tool_interrupted() ||
           (this_worker->fetch != NULL &&
            capstan_fetch_renew(this_worker->fetch) == -ESTALE);
}

static int fail(struct worker *worker, const char *cause, const char *remedy)
{
    return source_failure(worker->failure, cause, remedy);
}

/* Wait for room for the rest of the file.
 * @param is_refused  a target has refused a write. */
static int enter(struct worker *worker, bool is_refused)
{
    uint64_t rest = worker->info.size - worker->written;
    struct eviction *eviction = &worker->mover->eviction;
    uint64_t space = eviction->options->space;
    int rc;

    eviction_count(eviction, &eviction->incoming,
                   worker->written - worker->incoming);
    rc = eviction_enter(eviction, &worker->info, rest, is_refused, is_stopped);
    worker->incoming = worker->written + (rc == 0 ? rest : 0);
    if (rc == -ENOSPC && worker->info.is_awaited && space != 0 &&
        worker->info.size > space)
        fail(
            worker, "it is larger than the mover's --space",
            "; `capstan mover --background --space SIZE REPOSITORY` sets more");
    else if (rc == -ENOSPC && worker->info.is_awaited)
        fail(worker, "no space to fetch it, and nothing can be released",
             eviction->options->is_of_job
                 ? "; take more nodes, or a larger --scratch"
                 : "; `capstan tier status` shows pinned and unread files, "
                   "which "
                   "`capstan tier unpin` and `capstan tier release` free");
    return rc == 0 ? 0 : -1;
}

static int write_chunk(void *ctx, uint64_t offset, const void *bytes,
                       size_t length)
{
    struct worker *worker = ctx;
    struct eviction *eviction = &worker->mover->eviction;
    unsigned refusals = 0;
    int rc;

    pieces_count(worker->mover->pieces, length);
    while ((rc = capstan_fetch_write(worker->fetch, bytes, length)) ==
               -ENOSPC &&
           ++refusals < REFUSALS_MAX)
        if (enter(worker, true) != 0)
            return 1;
    if (rc != 0 && rc != -ESTALE)
        fail(worker, capstan_session_error(worker->session), "");
    if (rc != 0)
        return 1;
    worker->written = offset + length;
    eviction_count(eviction, &eviction->written, length);
    return 0;
}

/* Copy the claimed file from the repository. @return 0 if it is whole. */
static int copy_in(struct worker *worker)
{
    const struct capstan_origin *origin = &worker->info.origin;
    struct capstan_stamp stamp;
    struct fs_entry entry;
    unsigned settling_us;
    int rc;

    if (source_find(&worker->repo, &worker->mover->options, is_stopped, origin,
                    worker->info.size, &entry, worker->failure) != 0)
        return -1;
    if ((settling_us = source_settling_us(worker->repo, origin, &entry)) > 0) {
        end_batch(worker);
        usleep(settling_us);
    }
    if (enter(worker, false) != 0)
        return -1;
    /* Readers of a large file may get pieces meanwhile. */
    stamp = source_stamp(worker->repo, origin, &entry);
    rc = worker->info.size > SMALL_BYTES && !origin->has_crc &&
                 !worker->repo->ops->is_flat
             ? source_check(worker->repo, worker->session, worker->info.ino,
                            entry.key, &stamp)
             : 0;
    if (rc == 0)
        rc = fs_stream(worker->repo, &entry, write_chunk, worker);
    return rc < 0 ? source_fail(&worker->repo, &worker->mover->options, origin,
                                worker->failure)
                  : rc;
}

static bool yields_to_readers(struct mover *mover)
{
    return mover->options.is_of_job && pieces_are_busy(mover->pieces);
}

/* Return how much to pull next, once readers leave the link idle; or 0 to give up.
 * A new claim reads the file from its start, so a pause may last as long as all before it. */
static uint64_t next_pull(struct worker *worker, uint64_t start_ns)
{
    struct mover *mover = worker->mover;
    uint64_t until_ns = 2 * tool_now_ns() - start_ns, bytes;

    if (!mover->options.is_of_job || worker->info.is_awaited)
        return is_stopped() ? 0 : PULL_BYTES;
    while (yields_to_readers(mover) && tool_now_ns() < until_ns &&
           !is_stopped())
        usleep(TICK_US);
    if (yields_to_readers(mover) || is_stopped())
        return 0;
    bytes = pieces_bytes_in(mover->pieces, PULL_NS);
    pthread_mutex_lock(&mover->lock);
    bytes /= mover->prefetching;
    pthread_mutex_unlock(&mover->lock);
    return least(bytes - bytes % PULL_STEP + PULL_STEP, PULL_BYTES);
}

/* Pull the claimed file's missing parts, as a reader would. A prefetch that yields
 * keeps what it has got. @return 0 if the file is whole. */
static int pull_in(struct worker *worker, uint64_t resident, void *memory)
{
    struct eviction *eviction = &worker->mover->eviction;
    uint64_t size = worker->info.size, at = 0, start_ns = tool_now_ns();
    unsigned refusals = 0;
    int rc;

    worker->info.size -= resident; /* these need no room */
    rc = resident < size ? enter(worker, false) : 0;
    while (rc == 0 && at < size) {
        uint64_t length = next_pull(worker, start_ns);

        length = least(length, size - at);
        if (length == 0)
            break;
        rc = capstan_fetch_pull(worker->fetch, memory, length);
        at += rc == 0 ? length : 0;
        worker->written = at - least(at, resident);
        eviction_count(eviction, &eviction->written, 0);
        if (rc == -ENOSPC && ++refusals < REFUSALS_MAX)
            rc = enter(worker, true);
        else if (rc != 0 && rc != -ESTALE && rc != -ECANCELED)
            fail(worker, capstan_session_error(worker->session), "");
    }
    eviction_count(eviction, &eviction->arrived, worker->written);
    worker->written = 0;
    return at == size ? 0 : -1;
}

/* Copy one file of the batch. A failed fetch ends at once; a whole file waits
 * for the end of the batch. */
static void copy_file(struct worker *worker, size_t index)
{
    struct capstan_batch_fetch *file = &worker->batch[index];
    uint64_t resident;
    void *memory;
    bool is_whole;

    worker->fetch = file->fetch;
    worker->info = file->info;
    file->fetch = NULL;
    worker->incoming = worker->written = 0;
    worker->failure[0] = '\0';
    if (capstan_fetch_is_shared(worker->fetch, &resident)) {
        memory = mem_pages(PULL_BYTES);
        is_whole = memory != NULL && pull_in(worker, resident, memory) == 0;
        free(memory);
    } else {
        is_whole = copy_in(worker) == 0;
    }
    eviction_leave(&worker->mover->eviction, worker->incoming, worker->written,
                   is_whole);
    if (is_whole) {
        worker->is_whole[index] = true;
        worker->ending[index] = worker->written;
        file->fetch = worker->fetch;
        worker->fetch = NULL;
        return;
    }
    capstan_fetch_end(&worker->fetch, worker->failure);
    if (worker->failure[0] == '\0' && !worker->info.is_awaited)
        usleep(CLAIM_WAIT_MS * 1000); /* or it would be claimed again at once */
    if (worker->failure[0] != '\0')
        mover_log("failed %s: %s", worker->info.origin.key, worker->failure);
}

/* How many files the next batch may claim. Each prefetching thread may fill its
 * part of the room. */
static size_t batch_files(struct mover *mover)
{
    uint64_t files = eviction_prefetch_bytes(&mover->eviction) /
                     ((mover->options.jobs + 3) / 4) / SMALL_BYTES;

    pthread_mutex_lock(&mover->lock);
    if (files > mover->batch_files)
        files = mover->batch_files;
    pthread_mutex_unlock(&mover->lock);
    return files > 1 ? files : 1;
}

/* Size the next batch by this one's speed. It doubles at most, so a short queue
 * costs few claims in vain. */
static void size_next_batch(struct mover *mover, size_t copied,
                            uint64_t took_ns)
{
    uint64_t files = copied * (BATCH_NS / 2) / (took_ns + 1);

    pthread_mutex_lock(&mover->lock);
    mover->batch_files = files < 2 * copied ? files : 2 * copied;
    pthread_mutex_unlock(&mover->lock);
}

/* Fetch the file that is claimed in batch[0], and those that can go with it. */
static void fetch(struct worker *worker)
{
    const struct capstan_fetch_info *first = &worker->batch[0].info;
    bool is_batched = !first->is_awaited && first->size <= SMALL_BYTES;
    uint64_t start_ns;
    size_t copied = 0;

    worker->count = capstan_fetch_claim_batch(
        worker->batch, is_batched ? batch_files(worker->mover) : 1,
        SMALL_BYTES);
    start_ns = tool_now_ns();
    worker->due_ns = start_ns + BATCH_NS;
    while (copied < worker->count && worker->batch[copied].fetch != NULL) {
        copy_file(worker, copied++);
        end_batch_if_due(worker);
    }
    if (is_batched)
        size_next_batch(worker->mover, copied, tool_now_ns() - start_ns);
    end_batch(worker);
}

static void *work(void *arg);

/* Start another fetching thread. The caller holds the lock. */
static void start_thread(struct mover *mover)
{
    pthread_t thread;

    if (pthread_create(&thread, NULL, work, mover) != 0)
        return;
    pthread_detach(thread);
    mover->threads++;
    mover->idle++;
}

/* A job's prefetches fill only the room that its readers' fetches leave. Beyond that they
 * would lengthen the link's queue, in which a reader's file waits several times. */
static bool may_prefetch(const struct mover *mover)
{
    if (!mover->options.is_of_job)
        return 4 * mover->prefetching < mover->options.jobs;
    return 4 * (mover->threads - mover->idle) < mover->options.jobs;
}

/* Claim the next file to fetch, and start another thread if none is idle.
 * @param is_prefetch_out  set if it counts among `prefetching`. */
static int claim(struct worker *worker, bool *is_prefetch_out)
{
    struct mover *mover = worker->mover;
    struct capstan_claim wanted = {.repository = mover->options.repository,
                                   .wait_ms = CLAIM_WAIT_MS};
    bool is_asking_ahead;
    int rc;

    pthread_mutex_lock(&mover->lock);
    is_asking_ahead = !mover->is_asking_ahead && may_prefetch(mover);
    if (!mover->is_known)
        wanted.wait_ms = 0;
    mover->is_asking_ahead |= is_asking_ahead;
    pthread_mutex_unlock(&mover->lock);
    wanted.ahead_bytes =
        is_asking_ahead ? eviction_prefetch_bytes(&mover->eviction) : 0;
    if (yields_to_readers(mover))
        wanted.ahead_bytes = least(wanted.ahead_bytes,
                                   *wanted.repository != '/' ? SMALL_BYTES : 0);
    rc = capstan_fetch_join(worker->session, &wanted, &worker->batch[0].fetch,
                            &worker->batch[0].info);
    *is_prefetch_out = rc == 0 && !worker->batch[0].info.is_awaited;
    pthread_mutex_lock(&mover->lock);
    mover->is_asking_ahead &= !is_asking_ahead;
    mover->prefetching += *is_prefetch_out;
    mover->idle -= rc == 0;
    if (!mover->is_known && (rc == 0 || rc == -EAGAIN)) {
        mover->is_known = true;
        if (mover->options.on_ready != NULL)
            mover->options.on_ready();
    }
    if (mover->idle == 0 && mover->threads < mover->options.jobs)
        start_thread(mover);
    pthread_mutex_unlock(&mover->lock);
    return rc;
}

static void *work(void *arg)
{
    struct worker worker = {.mover = arg};
    struct mover *mover = arg;
    bool is_needed =
        tool_session_open(&mover->options.place, &worker.session) == TOOL_OK;
    int rc = 0;

    this_worker = &worker;
    pthread_mutex_lock(&mover->lock);
    while (is_needed && !tool_interrupted()) {
        bool is_prefetch;
        int last = rc;

        pthread_mutex_unlock(&mover->lock);
        rc = claim(&worker, &is_prefetch);
        if (rc == 0)
            fetch(&worker);
        else if (rc != -EAGAIN && rc != last)
            mover_log("cannot claim: %s",
                      capstan_session_error(worker.session));
        if (rc != 0 && rc != -EAGAIN)
            usleep(CLAIM_WAIT_MS * 1000);
        pthread_mutex_lock(&mover->lock);
        mover->idle += rc == 0;
        mover->prefetching -= is_prefetch;
        is_needed = rc == 0 || mover->idle <= IDLE_MAX;
    }
    mover->idle--;
    pthread_mutex_unlock(&mover->lock);
    fs_close(worker.repo);
    capstan_session_close(&worker.session);
    this_worker = NULL;
    pthread_mutex_lock(&mover->lock);
    mover->threads--;
    pthread_mutex_unlock(&mover->lock);
    return NULL;
}

static void *archive_by_age(void *arg)
{
    const struct mover_options *options = arg;
    uint64_t age = options->archive_after;
    int64_t described_ns = 0;

    while (!tool_interrupted()) {
        struct tier_task task = {.place = options->place,
                                 .action = TIER_ARCHIVE,
                                 .repository = options->repository,
                                 .older = age,
                                 .jobs = 2,
                                 .how = options->how,
                                 .is_policy = true,
                                 .described_ns = described_ns};
        uint64_t due_ns;

        tier_task_run(&task, &options->archive, 1);
        described_ns = task.described_ns;
        if (task.done > 0)
            mover_log("archived %" PRIu64 " files below %s", task.done,
                      options->archive);
        due_ns =
            tool_now_ns() +
            (age < ARCHIVE_EVERY_SEC ? age : ARCHIVE_EVERY_SEC) * NS_PER_SEC;
        while (!tool_interrupted() && tool_now_ns() < due_ns)
            usleep(CLAIM_WAIT_MS * 1000);
    }
    return NULL;
}

/* True if the pid file is gone or names another process; never in the first 10
 * s, since the starter writes it just after the start. */
static bool is_replaced(const char *pid_file, uint64_t start_ns)
{
    int pid = getpid();
    bool is_gone = textfile_scan(pid_file, "%d", &pid) == -ENOENT;

    return (is_gone || pid != getpid()) &&
           tool_now_ns() - start_ns > 10 * NS_PER_SEC;
}

static void tend(struct mover *mover, struct capstan_session *session)
{
    const char *pid_file = mover->options.pid_file;
    uint64_t start_ns = tool_now_ns(), logged_ns = 0;

    pthread_mutex_lock(&mover->lock);
    start_thread(mover);
    pthread_mutex_unlock(&mover->lock);
    for (unsigned tick = 1; !tool_interrupted(); tick++, usleep(TICK_US)) {
        if (eviction_tend(&mover->eviction, session) != 0 &&
            !tool_interrupted() &&
            (logged_ns == 0 || tool_now_ns() - logged_ns > 600 * NS_PER_SEC)) {
            mover_log("cannot release: %s", capstan_session_error(session));
            logged_ns = tool_now_ns();
        }
        if (tick % 50 != 0)
            continue;
        pthread_mutex_lock(&mover->lock);
        if (mover->threads == 0)
            start_thread(mover);
        pthread_mutex_unlock(&mover->lock);
        if (pid_file != NULL && is_replaced(pid_file, start_ns))
            raise(SIGTERM);
    }
}

int mover_options_check(const struct mover_options *options)
{
    if (options->low > (options->high != 0 ? options->high : 100))
        tool_error("--low", "must not be above --high");
    else if ((options->archive != NULL) != (options->archive_after != 0))
        tool_error("--archive", "only together with --archive-after");
    else
        return OPTIONS_RUN;
    return TOOL_USAGE;
}

int mover_run(const struct mover_options *given)
{
    struct mover mover = {.options = *given,
                          .lock = PTHREAD_MUTEX_INITIALIZER,
                          .eviction = {.options = &mover.options,
                                       .lock = PTHREAD_MUTEX_INITIALIZER}};
    struct mover_options *options = &mover.options;
    struct fs *repo = origin_open(given->repository, &given->how, NULL);
    struct capstan_session *session;
    pthread_t archiver;
    bool is_archiving;

    fs_close(repo);
    if (repo == NULL || tool_session_open(&given->place, &session) != TOOL_OK)
        return -1;
    options->jobs = given->jobs != 0 ? given->jobs : JOBS;
    options->high = given->high != 0 ? given->high : 100;
    options->low = given->low != 0 ? given->low : options->high;
    options->keep_unread = given->keep_unread != 0 ? given->keep_unread : 86400;
    mover.eviction.moved_ns = tool_now_ns();
    if (eviction_is_limited(&mover.eviction)) /* it must know what is there */
        eviction_tend(&mover.eviction, session);
    mover.pieces = pieces_start(options, &mover.eviction);
    if (mover.pieces == NULL) {
        capstan_session_close(&session);
        return -1;
    }
    mover_log(BACKGROUND_READY "%s", options->repository);
    is_archiving =
        options->archive != NULL &&
        pthread_create(&archiver, NULL, archive_by_age, options) == 0;
    tend(&mover, session);
    eviction_end(&mover.eviction, session);
    for (unsigned threads = 1; threads > 0; usleep(TICK_US)) {
        pthread_mutex_lock(&mover.lock);
        threads = mover.threads;
        pthread_mutex_unlock(&mover.lock);
    }
    pieces_stop(mover.pieces);
    if (is_archiving)
        pthread_join(archiver, NULL);
    capstan_session_close(&session);
    return 0;
}
