/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Each piece is read under the version of its origin, and under the stamp that the
 * file's home keeps, so a changed source gives an error. If the file has a checksum,
 * a source with another stamp is compared with that first, and so is an archive.
 */
#include "agents/mover/pieces.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "agents/mover/source.h"
#include "base/clock.h"
#include "base/mem.h"
#include "base/number.h"
#include "base/thread.h"
#include "transfer/fs/directory.h"

constexpr unsigned IDLE_SEC = 10; /* then a thread ends, but for the last two */
constexpr uint64_t KNOWN_NS = 500 * NS_PER_MS;
constexpr uint64_t PERIOD_NS =
    100 * NS_PER_MS; /* over which `is_busy` is measured */
constexpr uint64_t RATE_NS = 2 * NS_PER_SEC; /* the same for the link's rate */
constexpr unsigned VERIFY_LOCKS = 64;

struct pieces {
    const struct mover_options *options;
    struct eviction *eviction;
    struct capstan_session *session; /* the taker's */
    pthread_t taker;
    pthread_mutex_t
        verifying[VERIFY_LOCKS]; /* by inode number; before `lock` */
    pthread_mutex_t lock;        /* over the rest */
    pthread_cond_t changed;
    size_t count;
    struct capstan_tier_piece all[CAPSTAN_PIECES_MAX];
    bool is_begun[CAPSTAN_PIECES_MAX];
    unsigned threads, idle, queued;
    unsigned awaited;    /* pieces that are being read for readers */
    uint64_t counted_ns; /* until then, their time is in `traffic` */
    struct capstan_tier_traffic traffic;
    unsigned reading; /* pieces that are being read, for anybody */
    uint64_t link_bytes,
        link_ns; /* of the latest pieces, and the time in which any was read */
    uint64_t quickest_ns; /* of all pieces: the latency; 0 before the first */
    bool is_known, is_busy;
};

struct server {
    struct pieces *pieces;
    struct capstan_session *session;
    struct fs *repo; /* opened anew after a failure: keys may have changed */
    struct capstan_tier_piece piece;
    char key[CAPSTAN_KEY_MAX];
    uint64_t start_ns;
    bool is_read;
};

void pieces_count(struct pieces *pieces, uint64_t bytes)
{
    pthread_mutex_lock(&pieces->lock);
    pieces->traffic.sent_bytes += bytes;
    pthread_mutex_unlock(&pieces->lock);
}

bool pieces_are_busy(struct pieces *pieces)
{
    bool is_busy;

    pthread_mutex_lock(&pieces->lock);
    is_busy = pieces->is_busy;
    pthread_mutex_unlock(&pieces->lock);
    return is_busy;
}

uint64_t pieces_bytes_in(struct pieces *pieces, uint64_t ns)
{
    double rate;

    pthread_mutex_lock(&pieces->lock);
    rate = (double)pieces->link_bytes / (double)(pieces->link_ns + 1);
    ns = greatest(ns, 2 * pieces->quickest_ns);
    pthread_mutex_unlock(&pieces->lock);
    return (uint64_t)(rate * (double)ns);
}

/* Count the readers' and the link's time up to now. The caller holds the lock. */
static void count_wait(struct pieces *pieces)
{
    uint64_t now_ns = tool_now_ns();

    pieces->traffic.waited_ns +=
        pieces->awaited > 0 ? now_ns - pieces->counted_ns : 0;
    pieces->link_ns += pieces->reading > 0 ? now_ns - pieces->counted_ns : 0;
    pieces->counted_ns = now_ns;
}

/*
 * Sources.
 */

/* Threads that come meanwhile find the stamp proven. */
static int prove(struct server *server, const struct capstan_tier_stat *file,
                 struct fs_entry entry, struct capstan_stamp stamp)
{
    uint64_t ino = server->piece.ino;
    int rc =
        source_check(server->repo, server->session, ino, entry.key, &stamp);

    if (rc != -ESTALE)
        return rc;
    rc = fs_verify(server->repo, &entry, file->size, file->origin.crc);
    pieces_count(server->pieces, file->size);
    if (rc == -EBADMSG)
        return fs_fail(server->repo, rc, entry.key,
                       "has another checksum than the sealed file");
    stamp.is_proven = true;
    return rc != 0 ? rc
                   : source_check(server->repo, server->session, ino, entry.key,
                                  &stamp);
}

/* The library sums a file that is one piece, and S3 compares the ETag. */
static int verify(struct server *server, const struct capstan_tier_stat *file,
                  const struct fs_entry *entry)
{
    const struct capstan_stamp stamp =
        source_stamp(server->repo, &file->origin, entry);
    uint64_t ino = server->piece.ino;
    pthread_mutex_t *lock = &server->pieces->verifying[ino % VERIFY_LOCKS];
    int rc;

    if (file->origin.has_crc ? server->piece.length == file->size
                             : server->repo->ops->is_flat)
        return 0;
    rc = source_check(server->repo, server->session, ino, entry->key, &stamp);
    if (rc != -ESTALE || !file->origin.has_crc)
        return rc;
    pthread_mutex_lock(lock);
    rc = prove(server, file, *entry, stamp);
    pthread_mutex_unlock(lock);
    return rc;
}

/* The kernel is kept from reading ahead: those bytes might never be asked for.
 * If the ctime changes meanwhile, the piece is given out again. */
static int read_range(struct fs *repo, struct fs_entry *entry, struct fs_io *io)
{
    struct stat st;
    uint64_t size;
    int rc = repo->ops->open(repo, entry, &size);

    if (rc == 0 && !repo->ops->is_flat)
        posix_fadvise(directory_source(repo)->fd, 0, 0, POSIX_FADV_RANDOM);
    if (rc == 0)
        rc = fs_read_open(repo, entry, io);
    if (rc == 0 && !repo->ops->is_flat &&
        (fstat(directory_source(repo)->fd, &st) != 0 ||
         st.st_ctim.tv_sec * (int64_t)NS_PER_SEC + st.st_ctim.tv_nsec !=
             entry->ctime_ns))
        rc = fs_fail(repo, -ECANCELED, entry->key, "changed meanwhile");
    repo->ops->release(repo);
    return rc;
}

static int read_source(void *ctx, const struct capstan_tier_stat *file,
                       uint64_t offset, void *memory, size_t length,
                       char *failure)
{
    struct server *server = ctx;
    struct fs_io io = {.bytes = memory, .offset = offset, .length = length};
    struct fs_entry entry;
    unsigned settling_us;

    memcpy(server->key, file->origin.key, sizeof(server->key));
    if (source_find(&server->repo, server->pieces->options, tool_interrupted,
                    &file->origin, file->size, &entry, failure) != 0)
        return -1;
    if ((settling_us =
             source_settling_us(server->repo, &file->origin, &entry)) > 0)
        usleep(settling_us);
    if (verify(server, file, &entry) != 0 ||
        read_range(server->repo, &entry, &io) != 0)
        return source_fail(&server->repo, server->pieces->options,
                           &file->origin, failure);
    pieces_count(server->pieces, length);
    server->is_read = true;
    return 0;
}

/*
 * The pool.
 */

static void delivered(void *ctx)
{
    struct server *server = ctx;
    struct pieces *pieces = server->pieces;

    pthread_mutex_lock(&pieces->lock);
    count_wait(pieces);
    pieces->awaited -= server->piece.is_awaited;
    pieces->reading--;
    if (server->is_read) {
        uint64_t took_ns = pieces->counted_ns - server->start_ns;

        pieces->link_bytes += server->piece.length;
        if (pieces->quickest_ns == 0 || took_ns < pieces->quickest_ns)
            pieces->quickest_ns = took_ns;
    }
    if (pieces->link_ns > RATE_NS) {
        pieces->link_bytes /= 2;
        pieces->link_ns /= 2;
    }
    if (server->is_read && server->piece.is_awaited && !server->piece.has_room)
        pieces->traffic.passed_bytes += server->piece.length;
    pthread_mutex_unlock(&pieces->lock);
}

static void serve(struct server *server, void *memory)
{
    struct pieces *pieces = server->pieces;
    struct capstan_tier_piece *piece = &server->piece;
    struct eviction *eviction = pieces->eviction;
    const struct capstan_source source = {
        pieces->options->repository, read_source, delivered, memory, server};
    enum capstan_piece_fate fate;
    int rc;

    server->start_ns = tool_now_ns();
    server->is_read = false;
    piece->has_room = piece->has_room && eviction_keep(eviction, piece->length);
    rc = capstan_piece_serve(server->session, piece, &source, &fate);
    if (fate != CAPSTAN_PIECE_GONE)
        eviction_count(eviction, &eviction->arrived, piece->length);
    if (piece->has_room)
        eviction_count(eviction, &eviction->incoming,
                       0 - (uint64_t)piece->length);
    if (!piece->has_room && piece->is_awaited)
        eviction_count(eviction, &eviction->passed, piece->length);
    if (fate == CAPSTAN_PIECE_LAST)
        mover_log("filled %s", server->key);
    if (rc == -EIO)
        mover_log("failed: %s", capstan_session_error(server->session));
    /* The file has another checksum. No source fits this stamp, so each needs a proof. */
    if (rc == -EIO && fate == CAPSTAN_PIECE_KEPT)
        capstan_stamp_check(
            server->session, piece->ino,
            &(struct capstan_stamp){INT64_MIN, UINT64_MAX, .is_proven = true},
            &(bool){});
}

/* Wait for a piece. The caller holds the lock. @return its index; `count`: end. */
static size_t next_piece(struct pieces *pieces)
{
    uint64_t until_ns = tool_now_ns() + IDLE_SEC * NS_PER_SEC;
    size_t i = 0;

    while (pieces->queued == 0 && !tool_interrupted() &&
           (pieces->threads <= 2 || tool_now_ns() < until_ns)) {
        struct timespec due = thread_due(IDLE_SEC * NS_PER_SEC);

        pthread_cond_timedwait(&pieces->changed, &pieces->lock, &due);
    }
    while (i < pieces->count && (pieces->all[i].id == 0 ||
                                 pieces->is_begun[i] || tool_interrupted()))
        i++;
    return i;
}

static void *work(void *arg)
{
    struct server server = {.pieces = arg};
    struct pieces *pieces = arg;
    void *memory = mem_pages(CAPSTAN_PIECE_MAX);
    bool is_ready =
        memory != nullptr &&
        tool_session_open(&pieces->options->place, &server.session) == TOOL_OK;
    size_t i;

    pthread_mutex_lock(&pieces->lock);
    while (is_ready && (i = next_piece(pieces)) < pieces->count) {
        server.piece = pieces->all[i];
        pieces->is_begun[i] = true;
        pieces->queued--;
        pieces->idle--;
        pthread_mutex_unlock(&pieces->lock);
        serve(&server, memory);
        pthread_mutex_lock(&pieces->lock);
        pieces->all[i].id = 0;
        pieces->is_begun[i] = false;
        pieces->idle++;
    }
    pieces->idle--;
    pthread_mutex_unlock(&pieces->lock);
    fs_close(server.repo);
    capstan_session_close(&server.session);
    free(memory);
    pthread_mutex_lock(&pieces->lock);
    pieces->threads--;
    pthread_mutex_unlock(&pieces->lock);
    return nullptr;
}

/* Queue a piece, if there is one, and see that a thread is to spare. The caller holds the lock. */
static void queue(struct pieces *pieces, const struct capstan_tier_piece *piece)
{
    pthread_t thread;
    size_t i = 0;

    count_wait(pieces);
    if (piece != nullptr) {
        while (pieces->all[i].id != 0)
            i++;
        pieces->all[i] = *piece;
        pieces->queued++;
        pieces->reading++;
        pieces->awaited += piece->is_awaited;
        pthread_cond_signal(&pieces->changed);
    }
    if (pieces->queued > 0 && pieces->idle <= pieces->queued &&
        pieces->threads < pieces->count &&
        pthread_create(&thread, nullptr, work, pieces) == 0) {
        pthread_detach(thread);
        pieces->threads++;
        pieces->idle++;
    }
}

static void *take(void *arg)
{
    struct pieces *pieces = arg;
    struct capstan_tier_piece all[CAPSTAN_PIECES_MAX], piece;
    struct capstan_taker taker = {.repository = pieces->options->repository,
                                  .pieces = all,
                                  .count = pieces->count};
    uint64_t period_ns = 0,
             waited_ns = 0; /* the time, and the count, when it began */
    int rc = -EAGAIN;

    do {
        taker.has_room = eviction_keep(pieces->eviction, 0);
        pthread_mutex_lock(&pieces->lock);
        queue(pieces, rc == 0 ? &piece : nullptr);
        memcpy(all, pieces->all, pieces->count * sizeof(*all));
        taker.traffic = pieces->traffic;
        taker.wait_ms = pieces->threads > pieces->idle || pieces->queued > 0 ||
                                !pieces->is_known
                            ? 5
                            : 40;
        pieces->is_known = capstan_piece_is_known(pieces->session);
        if (pieces->counted_ns - period_ns >= PERIOD_NS) {
            pieces->is_busy = taker.traffic.waited_ns - waited_ns >
                              (pieces->counted_ns - period_ns) / 4 * 3;
            period_ns = pieces->counted_ns;
            waited_ns = taker.traffic.waited_ns;
        }
        pthread_mutex_unlock(&pieces->lock);
        rc = capstan_piece_take(pieces->session, &taker, &piece);
    } while (!tool_interrupted());
    taker.count = 0;
    capstan_piece_leave(pieces->session, &taker);
    return nullptr;
}

/* Wait until a flag is set, or else until no thread is left. */
static void await(struct pieces *pieces, const bool *flag, uint64_t until_ns)
{
    for (bool is_over = false; !is_over && tool_now_ns() < until_ns;
         usleep(1000)) {
        pthread_mutex_lock(&pieces->lock);
        is_over = flag != nullptr ? *flag : pieces->threads == 0;
        pthread_cond_broadcast(&pieces->changed);
        pthread_mutex_unlock(&pieces->lock);
    }
}

struct pieces *pieces_start(const struct mover_options *options,
                            struct eviction *eviction)
{
    struct pieces *pieces = mem_calloc(1, sizeof(*pieces));
    int rc = ENOMEM;

    if (pieces != nullptr) {
        *pieces = (struct pieces){
            .options = options,
            .eviction = eviction,
            .lock = PTHREAD_MUTEX_INITIALIZER,
            .count = least(2 * options->jobs + 2, CAPSTAN_PIECES_MAX)};
        thread_cond_init(&pieces->changed);
        for (unsigned i = 0; i < VERIFY_LOCKS; i++)
            pthread_mutex_init(&pieces->verifying[i], nullptr);
        rc = tool_session_open(&options->place, &pieces->session) != TOOL_OK
                 ? EIO
                 : pthread_create(&pieces->taker, nullptr, take, pieces);
    }
    if (rc == 0) {
        await(pieces, &pieces->is_known, tool_now_ns() + KNOWN_NS);
        return pieces;
    }
    tool_error(options->repository, "cannot serve readers: %s", strerror(rc));
    if (pieces != nullptr)
        capstan_session_close(&pieces->session);
    free(pieces);
    return nullptr;
}

void pieces_stop(struct pieces *pieces)
{
    pthread_join(pieces->taker, nullptr);
    await(pieces, nullptr, UINT64_MAX);
    capstan_session_close(&pieces->session);
    free(pieces);
}
