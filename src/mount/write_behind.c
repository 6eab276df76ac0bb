/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A file has at most one buffer that fills, and a queue of those that are being
 * sent, oldest first. The thread that moves a buffer to the queue owns it from
 * then on, and waits only for older ones: so threads never wait in a circle.
 *
 * Buffers end at multiples of their size, where stripes end too.
 *
 * With its writeback cache, the kernel would trust its own size and times of a
 * file, and write whole pages over other nodes' bytes. So each write(2) is a
 * request to the daemon, and one memcpy more.
 *
 * Possible failure modes are: a write fails (see the header); all buffers are in
 * use (writes then wait for their servers); the timer's thread gets no session
 * (it tries again, and close and fsync do not depend on it).
 */
#include "mount/write_behind.h"

#include "base/clock.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/number.h"
#include "base/rng.h"
#include "base/table.h"
#include "base/thread.h"
#include "mount/open.h"

#include <capstan/mount.h>

#include <assert.h>
#include <errno.h>
#include <pthread.h>
#include <string.h>
#include <sys/mman.h>
#include <utlist.h>

#define BUFFER_SIZE WORKER_IO_MAX
#define SPARES_MAX 8u  /* buffers that are kept for the next writes */
#define SENDERS_MAX 6u /* threads that send after they have answered */
#define PER_WRITE 2u   /* buffers that one write can touch */
#define DELAY_NS (NS_PER_SEC / 10)
#define RETRY_NS (5 * NS_PER_SEC) /* for the timer's session */
#define SLOTS 1024u
#define QUOTA_NS (60 * NS_PER_SEC)

struct buffer {
    struct buffer *next;
    struct open_file *writer; /* which is drained before it is closed */
    struct capstan_cred cred; /* for quotas */
    uint32_t job;             /* of its first write */
    uint64_t number;          /* its place in the queue */
    uint64_t offset;
    size_t length;
    char *data; /* this and the record lie in the mount's state */
    struct buffer_record *record;
};

struct behind_file {
    uint64_t ino; /* key */
    UT_hash_handle hh;
    unsigned users;       /* by the table's lock: openings and drains */
    uint64_t due_ns;      /* likewise: when the timer looks at it; 0: never */
    pthread_mutex_t lock; /* guards the rest; taken before the table's */
    pthread_cond_t sent;
    struct buffer *filling;
    struct buffer *queue;
    uint64_t queued; /* buffers so far */
};

struct behind {
    struct fuse_fs *fs;
    const struct capstan_options *options;
    pthread_t timer;
    struct capstan_session *session; /* the timer's */
    struct records records;
    _Atomic uint64_t serial; /* of the last buffer that was begun */
    atomic_uint senders;
    atomic_uint_fast64_t ended; /* buffers so far */
    struct slot {               /* files by a hash: looked at without a lock */
        atomic_uint buffers;
        atomic_uint_fast64_t ended; /* the count above, after its last one */
    } slots[SLOTS];
    atomic_uint_fast64_t unbuffered_ns[SLOTS]; /* until when, by uid */
    pthread_mutex_t lock;                      /* guards the rest */
    pthread_cond_t due;
    struct behind_file *files;
    struct buffer *spares;
    unsigned nspares, nbuffers;
    bool is_idle; /* the timer waits for no time */
    bool is_ending;
};

static uint64_t now(void)
{
    return clock_now(clock_real());
}

static struct slot *slot_of(struct behind *behind, uint64_t ino)
{
    return &behind->slots[rng_mix(ino) % SLOTS];
}

/*
 * Buffers and files.
 */

static char *data_of(const struct behind *behind,
                     const struct buffer_record *record)
{
    return (char *)behind->fs->state->parts[PART_BUFFER_BYTES].items +
           records_index(&behind->records, record) * BUFFER_SIZE;
}

static void record_free(struct behind *behind, struct buffer_record *record)
{
    record->fh = 0;
    madvise(data_of(behind, record), BUFFER_SIZE, MADV_REMOVE);
    records_give(&behind->records, record);
}

static void buffer_free(struct behind *behind, struct buffer *buffer)
{
    if (buffer != NULL)
        record_free(behind, buffer->record);
    free(buffer);
}

static struct buffer *buffer_get(struct behind *behind)
{
    struct buffer *buffer;

    pthread_mutex_lock(&behind->lock);
    buffer = behind->spares;
    if (buffer != NULL) {
        behind->spares = buffer->next;
        behind->nspares--;
    } else if ((buffer = mem_calloc(1, sizeof(*buffer))) != NULL) {
        buffer->record = records_take(&behind->records);
        if (buffer->record != NULL) {
            buffer->data = data_of(behind, buffer->record);
            behind->nbuffers++;
        } else {
            free(buffer);
            buffer = NULL;
        }
    }
    pthread_mutex_unlock(&behind->lock);
    return buffer;
}

static void buffer_put(struct behind *behind, struct buffer *buffer)
{
    if (buffer == NULL)
        return;
    pthread_mutex_lock(&behind->lock);
    if (behind->nspares < SPARES_MAX) {
        LL_PREPEND(behind->spares, buffer);
        behind->nspares++;
        buffer = NULL;
    } else {
        behind->nbuffers--;
    }
    pthread_mutex_unlock(&behind->lock);
    buffer_free(behind, buffer);
}

static struct behind_file *file_add(struct behind *behind, uint64_t ino)
{
    struct behind_file *file = mem_calloc(1, sizeof(*file));

    if (file == NULL)
        return NULL;
    *file = (struct behind_file){.ino = ino,
                                 .lock = PTHREAD_MUTEX_INITIALIZER,
                                 .sent = PTHREAD_COND_INITIALIZER};
    HASH_ADD(hh, behind->files, ino, sizeof(file->ino), file);
    if (file->hh.tbl != NULL)
        return file;
    free(file);
    return NULL;
}

static struct behind_file *file_get(struct behind *behind, uint64_t ino,
                                    bool may_add)
{
    struct behind_file *file;

    pthread_mutex_lock(&behind->lock);
    HASH_FIND(hh, behind->files, &ino, sizeof(ino), file);
    if (file == NULL && may_add)
        file = file_add(behind, ino);
    if (file != NULL)
        file->users++;
    pthread_mutex_unlock(&behind->lock);
    return file;
}

static void file_put(struct behind *behind, struct behind_file *file)
{
    pthread_mutex_lock(&behind->lock);
    if (--file->users == 0) {
        assert(file->filling == NULL && file->queue == NULL);
        HASH_DEL(behind->files, file);
        free(file);
    }
    pthread_mutex_unlock(&behind->lock);
}

/*
 * Sending.
 */

/*
 * Move the filling buffer to the queue, with the file's lock held.
 * @return the buffer, which the caller must send, or NULL.
 */
static struct buffer *take(struct behind_file *file)
{
    struct buffer *buffer = file->filling;

    if (buffer == NULL)
        return NULL;
    file->filling = NULL;
    buffer->number = ++file->queued;
    LL_APPEND(file->queue, buffer);
    return buffer;
}

static bool overlaps_older(const struct behind_file *file,
                           const struct buffer *buffer)
{
    for (const struct buffer *old = file->queue; old != buffer; old = old->next)
        if (old->offset < buffer->offset + buffer->length &&
            buffer->offset < old->offset + old->length)
            return true;
    return false;
}

void behind_note_quota(struct behind *behind, uint32_t uid)
{
    if (behind != NULL)
        behind->unbuffered_ns[uid % SLOTS] = now() + QUOTA_NS;
}

/*
 * Write a buffer to the servers. The timer's thread opens the file for this
 * write alone.
 */
static int write_out(struct behind *behind, struct capstan_session *session,
                     const struct buffer *buffer)
{
    struct open_file *writer = buffer->writer;
    bool is_worker = worker_self() != NULL;
    struct capstan_file *file = NULL;
    size_t done;
    int rc;

    capstan_session_set_cred(session, &buffer->cred);
    capstan_session_set_caller(
        session, &(struct capstan_caller){buffer->cred.uid, buffer->job});
    rc = is_worker
             ? opens_file(writer, &file)
             : capstan_opened_open(session, writer->opened,
                                   writer->flags | CAPSTAN_OPEN_NOSYNC, &file);
    if (rc == 0 && !is_worker)
        capstan_file_share(file, &writer->record->unsynced);
    if (rc == 0)
        rc = capstan_file_write(file, buffer->offset, buffer->data,
                                buffer->length, &done);
    if (rc == -EDQUOT) {
        behind_note_quota(behind, buffer->cred.uid);
        writer->behind.has_met_quota = true;
        rc = capstan_file_write_back(file, buffer->offset, buffer->data,
                                     buffer->length);
    }
    if (rc != 0)
        log_error("inode %#llx: %zu bytes at %llu were not written: %s",
                  (unsigned long long)writer->ino, buffer->length,
                  (unsigned long long)buffer->offset,
                  capstan_session_error(session));
    if (is_worker)
        capstan_session_set_caller(session, &worker_self()->caller);
    else
        capstan_file_close(&file);
    return rc;
}

/*
 * Send a queued buffer after older overlapping ones, and release it. The caller
 * holds a reference to the file.
 */
static void send_buffer(struct behind *behind, struct capstan_session *session,
                        struct behind_file *file, struct buffer *buffer)
{
    struct slot *slot = slot_of(behind, file->ino);
    int rc;

    pthread_mutex_lock(&file->lock);
    while (overlaps_older(file, buffer))
        pthread_cond_wait(&file->sent, &file->lock);
    pthread_mutex_unlock(&file->lock);
    rc = write_out(behind, session, buffer);
    if (rc != 0) {
        pages_spoil(behind->fs, file->ino);
        opens_note_error(behind->fs->opens, file->ino, rc);
    }
    buffer->record->fh = 0;
    pthread_mutex_lock(&file->lock);
    LL_DELETE(file->queue, buffer);
    pthread_mutex_lock(&behind->lock);
    slot->ended = ++behind->ended;
    pthread_mutex_unlock(&behind->lock);
    slot->buffers--;
    pthread_cond_broadcast(&file->sent);
    pthread_mutex_unlock(&file->lock);
    buffer_put(behind, buffer);
}

/*
 * Send the filling buffer, if any. @return the newest queued buffer's number.
 */
static uint64_t send_filling(struct behind *behind,
                             struct capstan_session *session,
                             struct behind_file *file)
{
    struct buffer *buffer;
    uint64_t newest;

    pthread_mutex_lock(&file->lock);
    buffer = take(file);
    newest = file->queued;
    pthread_mutex_unlock(&file->lock);
    if (buffer != NULL)
        send_buffer(behind, session, file, buffer);
    return newest;
}

void behind_drain(struct behind *behind, uint64_t ino)
{
    struct behind_file *file;
    uint64_t newest;

    if (behind == NULL || slot_of(behind, ino)->buffers == 0)
        return;
    file = file_get(behind, ino, false);
    if (file == NULL)
        return;
    worker_busy();
    newest = send_filling(behind, worker_self()->session, file);
    pthread_mutex_lock(&file->lock);
    while (file->queue != NULL && file->queue->number <= newest)
        pthread_cond_wait(&file->sent, &file->lock);
    pthread_mutex_unlock(&file->lock);
    file_put(behind, file);
}

/*
 * Return the file after `file`, or the first, with a reference for the caller.
 */
static struct behind_file *file_next(struct behind *behind,
                                     const struct behind_file *file)
{
    struct behind_file *next;

    pthread_mutex_lock(&behind->lock);
    next = file != NULL ? file->hh.next : behind->files;
    if (next != NULL)
        next->users++;
    pthread_mutex_unlock(&behind->lock);
    return next;
}

void behind_drain_all(struct behind *behind)
{
    struct behind_file *file = behind != NULL ? file_next(behind, NULL) : NULL;

    while (file != NULL) {
        struct behind_file *next = file_next(behind, file);

        behind_drain(behind, file->ino);
        file_put(behind, file);
        file = next;
    }
}

bool behind_is_empty(struct behind *behind)
{
    bool is_empty;

    if (behind == NULL)
        return true;
    pthread_mutex_lock(&behind->lock);
    is_empty = behind->nbuffers == behind->nspares;
    pthread_mutex_unlock(&behind->lock);
    return is_empty;
}

uint64_t behind_mark(struct behind *behind)
{
    return behind != NULL ? behind->ended : 0;
}

bool behind_is_newer(struct behind *behind, uint64_t ino, uint64_t mark)
{
    return behind != NULL && (slot_of(behind, ino)->buffers > 0 ||
                              slot_of(behind, ino)->ended > mark);
}

/*
 * Filling.
 */

struct write {
    struct open_file *writer;
    struct capstan_cred cred;
    const char *data;
    size_t size;
    uint64_t offset;
    struct buffer *spares[PER_WRITE];
    struct buffer *full[PER_WRITE + 1]; /* to be sent, in this order */
    unsigned nfull;
    behind_answer_fn *answer;
    void *ctx;
};

static bool continues(const struct buffer *buffer, const struct write *write)
{
    return buffer->writer == write->writer &&
           buffer->cred.uid == write->cred.uid &&
           buffer->offset + buffer->length == write->offset;
}

static void start_buffer(struct behind *behind, struct behind_file *file,
                         struct write *write)
{
    struct buffer **spare = &write->spares[write->spares[0] == NULL];

    **spare = (struct buffer){.writer = write->writer,
                              .cred = write->cred,
                              .job = worker_self()->caller.job,
                              .offset = write->offset,
                              .data = (*spare)->data,
                              .record = (*spare)->record};
    *(*spare)->record = (struct buffer_record){.serial = ++behind->serial,
                                               .offset = write->offset,
                                               .uid = write->cred.uid,
                                               .gid = write->cred.gid,
                                               .job = (*spare)->job};
    (*spare)->record->fh = write->writer->record->fh;
    file->filling = *spare;
    *spare = NULL;
    slot_of(behind, file->ino)->buffers++;
    pthread_mutex_lock(&behind->lock);
    file->due_ns = now() + DELAY_NS;
    if (behind->is_idle)
        pthread_cond_signal(&behind->due);
    pthread_mutex_unlock(&behind->lock);
}

/* Copy a write into buffers, and collect the full ones. The file is locked. */
static void copy_in(struct behind *behind, struct behind_file *file,
                    struct write *write)
{
    if (file->filling != NULL && !continues(file->filling, write))
        write->full[write->nfull++] = take(file);
    while (write->size > 0) {
        size_t room = BUFFER_SIZE - write->offset % BUFFER_SIZE;
        size_t part = write->size < room ? write->size : room;

        if (file->filling == NULL)
            start_buffer(behind, file, write);
        assert(file->filling->length + part <= BUFFER_SIZE);
        memcpy(file->filling->data + file->filling->length, write->data, part);
        file->filling->length += part;
        file->filling->record->length = file->filling->length;
        write->data += part;
        write->offset += part;
        write->size -= part;
        if (part == room)
            write->full[write->nfull++] = take(file);
    }
}

/*
 * Answer a write, and send its full buffers. With too many senders the answer
 * comes last, so that the writer waits and leaves threads to others.
 */
static void answer_and_send(fuse_req_t req, struct behind_file *file,
                            const struct write *write)
{
    struct behind *behind = fs_of(req)->behind;
    bool is_early = behind->senders++ < SENDERS_MAX;

    file_get(behind, file->ino, false); /* the writer may close it */
    is_early = is_early && write->answer(write->ctx, true);
    for (unsigned i = 0; i < write->nfull; i++)
        send_buffer(behind, worker_self()->session, file, write->full[i]);
    behind->senders--;
    file_put(behind, file);
    if (!is_early)
        write->answer(write->ctx, false);
}

bool behind_write(fuse_req_t req, struct open_file *writer,
                  const struct page_bytes *bytes, behind_answer_fn *answer,
                  void *ctx)
{
    struct behind_file *file = writer->behind.file;
    struct behind *behind = fs_of(req)->behind;
    struct write write = {.writer = writer,
                          .cred = fs_writer(req),
                          .data = bytes->data,
                          .size = bytes->size,
                          .offset = bytes->offset,
                          .answer = answer,
                          .ctx = ctx};
    bool has_room = file != NULL && bytes->size <= BUFFER_SIZE &&
                    now() >= behind->unbuffered_ns[write.cred.uid % SLOTS];

    for (unsigned i = 0; has_room && i < PER_WRITE; i++)
        has_room = (write.spares[i] = buffer_get(behind)) != NULL;
    if (has_room) {
        pthread_mutex_lock(&file->lock);
        copy_in(behind, file, &write);
        pthread_mutex_unlock(&file->lock);
    }
    for (unsigned i = 0; i < PER_WRITE; i++)
        buffer_put(behind, write.spares[i]);
    if (write.nfull > 0)
        answer_and_send(req, file, &write);
    else if (has_room)
        answer(ctx, false);
    return has_room;
}

void behind_open(struct behind *behind, struct open_file *writer)
{
    if (behind != NULL)
        writer->behind.file = file_get(behind, writer->ino, true);
}

void behind_close(struct behind *behind, struct open_file *writer)
{
    if (writer->behind.file == NULL)
        return;
    if (worker_self() != NULL) /* else the kernel has never got the opening */
        behind_drain(behind, writer->ino);
    file_put(behind, writer->behind.file);
    writer->behind.file = NULL;
}

int behind_error(struct open_file *writer)
{
    int rc = writer->record->error;

    if (rc == 0 && atomic_exchange(&writer->behind.has_met_quota, false))
        rc = -EDQUOT;
    return rc;
}

/*
 * The timer.
 */

/* Find the file due first. The table's lock is held. */
static struct behind_file *first_due(struct behind *behind)
{
    struct behind_file *file, *first = NULL;

    for (file = behind->files; file != NULL; file = file->hh.next)
        if (file->due_ns != 0 &&
            (first == NULL || file->due_ns < first->due_ns))
            first = file;
    return first;
}

/*
 * Wait until a file is due.
 * @return it, with a reference for the caller; NULL: the mount has ended, and
 *         nothing is left.
 */
static struct behind_file *await_due(struct behind *behind)
{
    struct behind_file *file;

    pthread_mutex_lock(&behind->lock);
    for (;;) {
        uint64_t now_ns = now();

        file = first_due(behind);
        if (behind->is_ending || (file != NULL && file->due_ns <= now_ns))
            break;
        behind->is_idle = file == NULL;
        if (file != NULL)
            cond_wait_for(&behind->due, &behind->lock, file->due_ns - now_ns);
        else
            pthread_cond_wait(&behind->due, &behind->lock);
    }
    behind->is_idle = false;
    if (file != NULL) {
        file->due_ns = 0;
        file->users++;
    }
    pthread_mutex_unlock(&behind->lock);
    return file;
}

static bool need_session(struct behind *behind, struct behind_file *file)
{
    if (behind->session != NULL)
        return true;
    if (capstan_session_open(behind->options, &behind->session) == 0) {
        fs_adopt_session(behind->fs, behind->session);
        return true;
    }
    log_error("a session for delayed writes: %s", capstan_open_error());
    pthread_mutex_lock(&behind->lock);
    if (!behind->is_ending) {
        file->due_ns = now();
        cond_wait_for(&behind->due, &behind->lock, RETRY_NS);
    }
    pthread_mutex_unlock(&behind->lock);
    return false;
}

static void *run_timer(void *ctx)
{
    struct behind *behind = ctx;
    struct behind_file *file;

    while ((file = await_due(behind)) != NULL) {
        if (slot_of(behind, file->ino)->buffers > 0 &&
            need_session(behind, file))
            send_filling(behind, behind->session, file);
        file_put(behind, file);
    }
    capstan_session_close(&behind->session);
    return NULL;
}

struct behind *behind_create(struct fuse_fs *fs,
                             const struct capstan_options *options)
{
    struct behind *behind = mem_calloc(1, sizeof(*behind));

    if (behind == NULL)
        return NULL;
    behind->fs = fs;
    behind->options = options;
    pthread_mutex_init(&behind->lock, NULL);
    thread_cond_init(&behind->due);
    if (records_init(&behind->records, fs->state->parts[PART_BUFFERS]) == 0 &&
        pthread_create(&behind->timer, NULL, run_timer, behind) == 0)
        return behind;
    records_fini(&behind->records);
    free(behind);
    return NULL;
}

static struct buffer_record *oldest_record(const struct behind *behind)
{
    struct buffer_record *record = NULL, *oldest = NULL;

    while ((record = records_next(&behind->records.place, record)) != NULL)
        if (oldest == NULL || record->serial < oldest->serial)
            oldest = record;
    return oldest;
}

static void send_left(struct behind *behind, struct buffer_record *record)
{
    const struct buffer buffer = {
        .writer = handles_find(&behind->fs->handles, record->fh),
        .cred = {.uid = record->uid, .gid = record->gid, .is_checked = true},
        .job = record->job,
        .offset = record->offset,
        .length = least(record->length, BUFFER_SIZE),
        .data = data_of(behind, record)};
    int rc = buffer.writer != NULL && buffer.length > 0
                 ? write_out(behind, behind->session, &buffer)
                 : 0;

    if (rc != 0)
        opens_note_error(behind->fs->opens, buffer.writer->ino, rc);
    record_free(behind, record);
}

int behind_restore(struct behind *behind)
{
    struct buffer_record *record;
    int rc;

    if (behind == NULL || oldest_record(behind) == NULL)
        return 0;
    rc = capstan_session_open(behind->options, &behind->session);
    if (rc != 0)
        return rc;
    fs_adopt_session(behind->fs, behind->session);
    while ((record = oldest_record(behind)) != NULL)
        send_left(behind, record);
    return 0;
}

void behind_destroy(struct behind **behind_p)
{
    struct behind *behind = *behind_p;
    struct behind_file *file, *next_file;
    struct buffer *buffer, *next;

    if (behind == NULL)
        return;
    *behind_p = NULL;
    pthread_mutex_lock(&behind->lock);
    behind->is_ending = true;
    pthread_cond_signal(&behind->due);
    pthread_mutex_unlock(&behind->lock);
    pthread_join(behind->timer, NULL);
    HASH_ITER (hh, behind->files, file, next_file) {
        HASH_DEL(behind->files, file);
        buffer_free(behind, file->filling);
        free(file);
    }
    LL_FOREACH_SAFE (behind->spares, buffer, next)
        buffer_free(behind, buffer);
    records_fini(&behind->records);
    free(behind);
}
