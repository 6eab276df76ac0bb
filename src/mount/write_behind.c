/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A file has at most one buffer that fills, and older ones that are being sent. The
 * thread that takes a buffer to send it owns it from then on, and waits only for older
 * ones: so threads never wait in a circle.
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

#include "base/log.h"
#include "base/mem.h"
#include "base/number.h"
#include "base/rng.h"
#include "base/thread.h"
#include "mount/open.h"

#include <capstan/mount.h>

#include <assert.h>
#include <errno.h>
#include <pthread.h>
#include <string.h>
#include <utlist.h>

#define BUFFER_SIZE WORKER_IO_MAX
#define SENDERS_MAX 6u /* threads that send after they have answered */
#define PER_WRITE 2u   /* buffers that one write can touch */
#define DELAY_NS (NS_PER_SEC / 10)
#define RETRY_NS (5 * NS_PER_SEC) /* for the timer's session */
#define SLOTS 1024u
#define QUOTA_NS (60 * NS_PER_SEC)

struct buffer {
    struct buffer *prev, *next;
    struct buffer_record
        *record;              /* it and the bytes lie in the mount's state */
    struct open_file *writer; /* which is drained before it is closed */
    /* These two are also read without a lock. */
    _Atomic uint64_t ino;    /* 0: the buffer has no bytes */
    _Atomic uint64_t due_ns; /* when the timer takes it; 0: it does not fill */
};

/* The files with one hash. */
struct slot {
    pthread_mutex_t lock; /* guards the list and its buffers */
    pthread_cond_t sent;
    struct buffer *buffers; /* oldest first */
    atomic_uint count;
    _Atomic uint64_t ended; /* behind.ended, after its last buffer */
};

struct behind {
    struct fuse_fs *fs;
    pthread_t timer;
    struct capstan_session *session; /* the timer's */
    struct records records;
    struct buffer buffers[BUFFERS_MAX]; /* by the index of their records */
    struct slot slots[SLOTS];
    _Atomic uint64_t unbuffered_ns[SLOTS]; /* until when, by uid */
    atomic_uint senders;
    pthread_mutex_t lock;          /* guards changes of the rest */
    _Atomic uint64_t begun, ended; /* buffers so far */
    pthread_cond_t due;
    bool is_idle; /* the timer waits for no time */
    atomic_bool is_ending;
};

static struct slot *slot_of(struct behind *behind, uint64_t ino)
{
    return &behind->slots[rng_mix(ino) % SLOTS];
}

static char *data_of(const struct behind *behind,
                     const struct buffer_record *record)
{
    return (char *)behind->fs->state->parts[PART_BUFFER_BYTES].items +
           records_index(&behind->records, record) * BUFFER_SIZE;
}

/* Return a file's buffer that fills, or NULL. The slot is locked. */
static struct buffer *find_filling(const struct slot *slot, uint64_t ino)
{
    struct buffer *buffer = slot->buffers;

    while (buffer != NULL && (buffer->ino != ino || buffer->due_ns == 0))
        buffer = buffer->next;
    return buffer;
}

/*
 * Sending.
 */

/* Wait until a file has no buffer from before `serial` that touches a range. */
static void await_older(struct slot *slot, uint64_t ino, uint64_t serial,
                        struct byte_range range)
{
    pthread_mutex_lock(&slot->lock);
    for (const struct buffer *old = slot->buffers; old != NULL;) {
        const struct buffer_record *record = old->record;

        if (old->ino == ino && record->serial < serial &&
            record->offset < range.end &&
            range.begin < record->offset + record->length) {
            pthread_cond_wait(&slot->sent, &slot->lock);
            old = slot->buffers;
        } else {
            old = old->next;
        }
    }
    pthread_mutex_unlock(&slot->lock);
}

void behind_note_quota(struct behind *behind, uint32_t uid)
{
    if (behind != NULL)
        behind->unbuffered_ns[uid % SLOTS] = mount_now() + QUOTA_NS;
}

/* Write a buffer's bytes to the servers. Threads other than workers open the file for
 * this write alone. */
static void write_out(struct behind *behind, struct open_file *writer,
                      const struct buffer_record *record)
{
    bool is_worker = worker_self() != NULL;
    struct capstan_session *session =
        is_worker ? worker_self()->session : behind->session;
    size_t length = least(record->length, BUFFER_SIZE), done;
    const char *data = data_of(behind, record);
    struct capstan_file *file = NULL;
    int rc;

    capstan_session_set_cred(session,
                             &(struct capstan_cred){.uid = record->uid,
                                                    .gid = record->gid,
                                                    .is_checked = true});
    capstan_session_set_caller(
        session, &(struct capstan_caller){record->uid, record->job});
    capstan_journal_pause(session, true);
    rc = is_worker
             ? opens_file(writer, &file)
             : capstan_opened_open(session, writer->opened,
                                   writer->flags | CAPSTAN_OPEN_NOSYNC, &file);
    if (rc == 0 && !is_worker)
        capstan_file_share(file, &writer->record->unsynced);
    if (rc == 0)
        rc = capstan_file_write(file, record->offset, data, length, &done);
    if (rc == -EDQUOT) {
        behind_note_quota(behind, record->uid);
        writer->has_met_quota = true;
        rc = capstan_file_write_back(file, record->offset, data, length);
    }
    if (rc != 0) {
        log_error("inode %#llx: %zu bytes at %llu were not written: %s",
                  (unsigned long long)writer->ino, length,
                  (unsigned long long)record->offset,
                  capstan_session_error(session));
        pages_spoil(behind->fs, writer->ino);
        opens_mark(behind->fs->opens, writer->ino,
                   (struct open_marks){.error = rc});
    }
    capstan_journal_pause(session, false);
    if (is_worker)
        capstan_session_set_caller(session, &worker_self()->caller);
    else
        capstan_file_close(&file);
}

/* Send a buffer that the caller has taken, after older overlapping ones, and free it. */
static void send_buffer(struct behind *behind, struct buffer *buffer)
{
    struct buffer_record *record = buffer->record;
    struct slot *slot = slot_of(behind, buffer->ino);

    await_older(
        slot, buffer->ino, record->serial,
        (struct byte_range){record->offset, record->offset + record->length});
    write_out(behind, buffer->writer, record);
    record->fh = 0;
    pthread_mutex_lock(&slot->lock);
    DL_DELETE(slot->buffers, buffer);
    buffer->ino = 0;
    pthread_mutex_lock(&behind->lock);
    slot->ended = ++behind->ended;
    pthread_mutex_unlock(&behind->lock);
    slot->count--;
    pthread_cond_broadcast(&slot->sent);
    pthread_mutex_unlock(&slot->lock);
    records_give(&behind->records, record);
}

/* Send a file's buffer that fills, if any. @return a serial above all that it has had. */
static uint64_t send_filling(struct behind *behind, uint64_t ino)
{
    struct slot *slot = slot_of(behind, ino);
    struct buffer *buffer;
    uint64_t serial;

    pthread_mutex_lock(&slot->lock);
    buffer = find_filling(slot, ino);
    if (buffer != NULL)
        buffer->due_ns = 0;
    serial = behind->begun + 1;
    pthread_mutex_unlock(&slot->lock);
    if (buffer != NULL)
        send_buffer(behind, buffer);
    return serial;
}

void behind_drain(struct behind *behind, uint64_t ino)
{
    if (behind == NULL || slot_of(behind, ino)->count == 0)
        return;
    worker_busy();
    await_older(slot_of(behind, ino), ino, send_filling(behind, ino),
                WHOLE_FILE);
}

void behind_drain_all(struct behind *behind)
{
    for (unsigned i = 0; behind != NULL && i < BUFFERS_MAX; i++)
        behind_drain(behind, behind->buffers[i].ino);
}

bool behind_is_empty(struct behind *behind)
{
    uint64_t ended = behind_mark(behind);

    return behind == NULL || behind->begun == ended;
}

uint64_t behind_mark(struct behind *behind)
{
    return behind != NULL ? behind->ended : 0;
}

bool behind_is_newer(struct behind *behind, uint64_t ino, uint64_t mark)
{
    return behind != NULL && (slot_of(behind, ino)->count > 0 ||
                              slot_of(behind, ino)->ended > mark);
}

/*
 * Filling.
 */

struct write {
    struct open_file *writer;
    struct capstan_cred cred;
    struct page_bytes rest;
    struct buffer_record *spares[PER_WRITE];
    struct buffer *full[PER_WRITE + 1]; /* to be sent, in this order */
    unsigned nfull;
};

static bool continues(const struct buffer *buffer, const struct write *write)
{
    return buffer->writer == write->writer &&
           buffer->record->uid == write->cred.uid &&
           buffer->record->offset + buffer->record->length ==
               write->rest.offset;
}

static struct buffer *start_buffer(struct behind *behind, struct slot *slot,
                                   struct write *write)
{
    struct buffer_record **spare = &write->spares[write->spares[0] == NULL];
    struct buffer_record *record = *spare;
    struct buffer *buffer =
        &behind->buffers[records_index(&behind->records, record)];

    *spare = NULL;
    record->offset = write->rest.offset;
    record->uid = write->cred.uid;
    record->gid = write->cred.gid;
    record->job = worker_self()->caller.job;
    buffer->record = record;
    buffer->writer = write->writer;
    buffer->ino = write->rest.ino;
    buffer->due_ns = mount_now() + DELAY_NS;
    DL_APPEND(slot->buffers, buffer);
    slot->count++;
    pthread_mutex_lock(&behind->lock);
    record->serial = ++behind->begun;
    if (behind->is_idle)
        pthread_cond_signal(&behind->due);
    pthread_mutex_unlock(&behind->lock);
    record->fh = write->writer->record->fh;
    return buffer;
}

/* Take a buffer that is to be sent. @return NULL. */
static struct buffer *take(struct write *write, struct buffer *buffer)
{
    buffer->due_ns = 0;
    write->full[write->nfull++] = buffer;
    return NULL;
}

/* Copy a write into buffers, and collect the full ones. */
static void copy_in(struct behind *behind, struct write *write)
{
    struct page_bytes *rest = &write->rest;
    struct slot *slot = slot_of(behind, rest->ino);
    struct buffer *buffer;

    pthread_mutex_lock(&slot->lock);
    buffer = find_filling(slot, rest->ino);
    if (buffer != NULL && !continues(buffer, write))
        buffer = take(write, buffer);
    while (rest->size > 0) {
        size_t room = BUFFER_SIZE - rest->offset % BUFFER_SIZE;
        size_t part = least(rest->size, room);

        if (buffer == NULL)
            buffer = start_buffer(behind, slot, write);
        assert(buffer->record->length + part <= BUFFER_SIZE);
        memcpy(data_of(behind, buffer->record) + buffer->record->length,
               rest->data, part);
        buffer->record->length += part;
        rest->data += part;
        rest->offset += part;
        rest->size -= part;
        if (part == room)
            buffer = take(write, buffer);
    }
    pthread_mutex_unlock(&slot->lock);
}

/* With too many senders the answer comes last, so that the writer waits and leaves
 * threads to others. */
bool behind_write(fuse_req_t req, struct open_file *writer,
                  const struct page_bytes *bytes, behind_answer_fn *answer,
                  void *ctx)
{
    struct behind *behind = fs_of(req)->behind;
    struct write write = {writer, fs_writer(req), .rest = *bytes};
    bool is_answered = false;
    bool has_room =
        bytes->size <= BUFFER_SIZE &&
        mount_now() >= behind->unbuffered_ns[write.cred.uid % SLOTS];

    for (unsigned i = 0; has_room && i < PER_WRITE; i++)
        has_room = (write.spares[i] = records_take(&behind->records)) != NULL;
    if (has_room)
        copy_in(behind, &write);
    for (unsigned i = 0; i < PER_WRITE; i++)
        records_give(&behind->records, write.spares[i]);
    if (write.nfull > 0) {
        is_answered = behind->senders++ < SENDERS_MAX && answer(ctx, true);
        for (unsigned i = 0; i < write.nfull; i++)
            send_buffer(behind, write.full[i]);
        behind->senders--;
    }
    if (has_room && !is_answered)
        answer(ctx, false);
    return has_room;
}

int behind_error(struct open_file *writer)
{
    int rc = writer->record->error;

    return rc == 0 && atomic_exchange(&writer->has_met_quota, false) ? -EDQUOT
                                                                     : rc;
}

/*
 * The timer.
 */

static int need_session(struct behind *behind)
{
    int rc;

    if (behind->session != NULL)
        return 0;
    rc = capstan_session_open(behind->fs->options, &behind->session);
    if (rc == 0)
        fs_adopt_session(behind->fs, behind->session);
    else
        log_error("a session for delayed writes: %s", capstan_open_error());
    return rc;
}

/* Send the buffers that are due by a time. @return when to look again. */
static uint64_t send_due(struct behind *behind, uint64_t now)
{
    uint64_t next_ns = mount_now() + DELAY_NS;

    for (unsigned i = 0; i < BUFFERS_MAX; i++) {
        uint64_t due_ns = behind->buffers[i].due_ns;

        if (due_ns > now)
            next_ns = least(next_ns, due_ns);
        else if (due_ns != 0 && need_session(behind) != 0)
            return mount_now() + RETRY_NS;
        else if (due_ns != 0)
            send_filling(behind, behind->buffers[i].ino);
    }
    return next_ns;
}

/* Wait until a time, or for the next buffer if none was begun since `begun` and all are
 * sent. Their memory is returned then. */
static void rest_until(struct behind *behind, uint64_t until_ns, uint64_t begun)
{
    pthread_mutex_lock(&behind->lock);
    behind->is_idle = behind->ended == begun && behind->begun == begun;
    if (behind->is_idle) {
        pthread_mutex_lock(&behind->records.lock);
        item_pool_trim(&behind->records.pool,
                       behind->fs->state->parts[PART_BUFFER_BYTES].items,
                       BUFFER_SIZE);
        pthread_mutex_unlock(&behind->records.lock);
    }
    if (!behind->is_ending && behind->is_idle)
        pthread_cond_wait(&behind->due, &behind->lock);
    else if (!behind->is_ending)
        cond_wait_for(&behind->due, &behind->lock,
                      until_ns - least(until_ns, mount_now()));
    behind->is_idle = false;
    pthread_mutex_unlock(&behind->lock);
}

static void *run_timer(void *ctx)
{
    struct behind *behind = ctx;

    for (uint64_t last = behind->begun, begun; !behind->is_ending;
         last = begun) {
        begun = behind->begun;
        rest_until(behind, send_due(behind, mount_now()), last);
    }
    send_due(behind, UINT64_MAX);
    capstan_session_close(&behind->session);
    return NULL;
}

struct behind *behind_create(struct fuse_fs *fs)
{
    struct behind *behind = mem_calloc(1, sizeof(*behind));

    if (behind == NULL ||
        records_init(&behind->records, fs->state->parts[PART_BUFFERS]) != 0) {
        free(behind);
        return NULL;
    }
    behind->fs = fs;
    for (unsigned i = 0; i < SLOTS; i++) {
        pthread_mutex_init(&behind->slots[i].lock, NULL);
        pthread_cond_init(&behind->slots[i].sent, NULL);
    }
    pthread_mutex_init(&behind->lock, NULL);
    thread_cond_init(&behind->due);
    return behind;
}

static struct buffer_record *oldest_record(const struct behind *behind)
{
    struct buffer_record *record = NULL, *oldest = NULL;

    while ((record = records_next(&behind->records.place, record)) != NULL)
        if (oldest == NULL || record->serial < oldest->serial)
            oldest = record;
    return oldest;
}

int behind_start(struct behind *behind)
{
    struct buffer_record *record;
    int rc;

    if (behind == NULL)
        return 0;
    while ((record = oldest_record(behind)) != NULL) {
        struct open_file *writer =
            handles_find(&behind->fs->handles, record->fh);

        if ((rc = need_session(behind)) != 0)
            return rc;
        if (writer != NULL && record->length > 0)
            write_out(behind, writer, record);
        records_give(&behind->records, record);
    }
    return -pthread_create(&behind->timer, NULL, run_timer, behind);
}

void behind_stop(struct behind *behind)
{
    if (behind == NULL)
        return;
    pthread_mutex_lock(&behind->lock);
    behind->is_ending = true;
    pthread_cond_signal(&behind->due);
    pthread_mutex_unlock(&behind->lock);
    pthread_join(behind->timer, NULL);
}
