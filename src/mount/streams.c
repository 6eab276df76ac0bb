/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: a file's third read in a row takes a free stream, whose
 * session is opened on first use. Workers then take turns with that session, in
 * the order of their reads, until the file is closed.
 *
 * Possible failure modes are:
 *
 * - All streams are taken: a file takes one that has been idle for a second.
 *
 * - The program has several reads under way: they need no read-ahead, and would
 *   only wait for each other here, so they go elsewhere. The kernel's own
 *   read-ahead has a few under way, and these do wait.
 *
 * - A session cannot be opened: no further one is tried.
 */
#include "mount/streams.h"

#include "base/clock.h"
#include "base/log.h"
#include "base/mem.h"
#include "mount/open.h"

#include <capstan/mount.h>
#include <capstan/tier.h>

#include <errno.h>
#include <pthread.h>

#define STREAMS_MAX WORKERS_USUAL
#define SEQUENTIAL_MIN 3u     /* before a worker's session would read ahead */
#define READ_MAX (256u << 10) /* the library prefetches no longer reads */
#define PAGE_READS_MAX 4u     /* of one stream at a time */
#define IDLE_NS NS_PER_SEC

struct stream {
    /* By the table's lock. */
    struct open_file *file; /* NULL: the stream is free */
    uint64_t used_ns;
    unsigned next_turn, turn;
    pthread_cond_t turn_ended;
    /* These belong to the worker whose turn it is. */
    struct capstan_session *session;
    struct capstan_file *handle;
    bool is_reassigned; /* the handle is that of an earlier file */
};

struct streams {
    const struct capstan_options *options;
    atomic_bool has_failed; /* to open a session */
    pthread_mutex_t lock;
    const struct stream *last; /* which has begun a turn */
    struct stream all[STREAMS_MAX];
};

static unsigned count_users(const struct stream *stream)
{
    return stream->next_turn - stream->turn;
}

/* Wait for the stream's earlier users. The lock is held. */
static void begin_turn(struct streams *streams, struct stream *stream)
{
    unsigned turn = stream->next_turn++;

    /* A lone stream wakes no thread for cached bytes. Several need one each. */
    if (stream->turn != turn || streams->last != stream)
        worker_busy();
    streams->last = stream;
    while (stream->turn != turn)
        pthread_cond_wait(&stream->turn_ended, &streams->lock);
}

static void end_turn(struct streams *streams, struct stream *stream)
{
    pthread_mutex_lock(&streams->lock);
    stream->turn++;
    stream->used_ns = clock_now(clock_real());
    pthread_mutex_unlock(&streams->lock);
    pthread_cond_broadcast(&stream->turn_ended);
}

/* Give a file the first stream that is free or idle. The lock is held. */
static void assign(struct streams *streams, struct open_file *file)
{
    uint64_t now = clock_now(clock_real());

    for (unsigned i = 0; i < STREAMS_MAX; i++) {
        struct stream *stream = &streams->all[i];

        if (count_users(stream) > 0 ||
            (stream->file != NULL && now < stream->used_ns + IDLE_NS) ||
            (stream->session == NULL && streams->has_failed))
            continue;
        if (stream->file != NULL)
            stream->file->stream.stream = NULL;
        stream->file = file;
        stream->is_reassigned = true;
        file->stream.stream = stream;
        return;
    }
}

/* Return the stream that is to serve a read, or NULL. The lock is held. */
static struct stream *choose(struct streams *streams,
                             const struct file_read *read)
{
    struct stream_open *open = &read->file->stream;
    unsigned users_max = read->is_for_pages ? PAGE_READS_MAX : 1;
    bool is_sequential = read->offset == open->end;

    open->nsequential = is_sequential ? open->nsequential + 1 : 1;
    open->end = read->offset + read->size;
    if (open->stream == NULL && open->nsequential >= SEQUENTIAL_MIN)
        assign(streams, read->file);
    if (open->stream == NULL ||
        count_users(open->stream) >= (is_sequential ? users_max : 1))
        return NULL;
    return open->stream;
}

static void open_session(struct streams *streams, struct stream *stream)
{
    if (capstan_session_open(streams->options, &stream->session) == 0) {
        capstan_session_on_request(stream->session, worker_busy);
        capstan_session_set_resident_only(stream->session, true);
    } else if (!atomic_exchange(&streams->has_failed, true)) {
        log_error("a session for reading ahead: %s", capstan_open_error());
    }
}

/* Open the session, and the file in it. @return false if that fails. */
static bool prepare(struct streams *streams, struct stream *stream,
                    const struct open_file *file)
{
    if (stream->is_reassigned) {
        worker_busy();
        capstan_file_close(&stream->handle);
        if (stream->session == NULL)
            open_session(streams, stream);
    }
    stream->is_reassigned = false;
    if (stream->session == NULL)
        return false;
    capstan_session_set_caller(stream->session, &worker_self()->caller);
    return stream->handle != NULL ||
           capstan_opened_open(stream->session, file->opened, CAPSTAN_OPEN_READ,
                               &stream->handle) == 0;
}

int streams_read(struct streams *streams, const struct file_read *read,
                 size_t *done_out)
{
    struct stream *stream;
    int rc = -EAGAIN;

    /* The opening's own writes would wait for another session's leases. */
    if (read->size > READ_MAX || read->file->is_dirty)
        return rc;
    pthread_mutex_lock(&streams->lock);
    stream = choose(streams, read);
    if (stream != NULL)
        begin_turn(streams, stream);
    pthread_mutex_unlock(&streams->lock);
    if (stream == NULL)
        return rc;
    if (prepare(streams, stream, read->file))
        rc = capstan_file_read(stream->handle, read->offset,
                               worker_self()->buffer, read->size, done_out);
    end_turn(streams, stream);
    return rc;
}

void streams_close(struct streams *streams, struct open_file *file)
{
    struct stream *stream;

    pthread_mutex_lock(&streams->lock);
    stream = file->stream.stream;
    if (stream != NULL) {
        begin_turn(streams, stream);
        stream->file = NULL;
    }
    pthread_mutex_unlock(&streams->lock);
    if (stream == NULL)
        return;
    worker_busy(); /* blocks may be under way */
    capstan_file_close(&stream->handle);
    end_turn(streams, stream);
}

struct streams *streams_create(const struct capstan_options *options)
{
    struct streams *streams = mem_calloc(1, sizeof(*streams));

    if (streams == NULL)
        return NULL;
    streams->options = options;
    pthread_mutex_init(&streams->lock, NULL);
    for (unsigned i = 0; i < STREAMS_MAX; i++)
        pthread_cond_init(&streams->all[i].turn_ended, NULL);
    return streams;
}

void streams_destroy(struct streams **streams_p)
{
    for (unsigned i = 0; *streams_p != NULL && i < STREAMS_MAX; i++)
        capstan_session_close(&(*streams_p)->all[i].session);
    free(*streams_p);
    *streams_p = NULL;
}
