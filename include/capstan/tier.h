/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Sealed files, and sealed files whose bytes are in cheaper storage.
 *
 * A sealed file never changes again. It can be read, renamed, linked and
 * removed; whatever would change its bytes gives -EPERM. If it has an origin in
 * a repository, its bytes may be released, and it is then absent.
 *
 * A mover is a client that runs as the file's owner. A read of an absent file gets
 * just its own bytes from a mover, in pieces, which the cluster keeps while it has
 * room. The file so becomes resident in part, and at last SEALED again. Where the
 * movers take no pieces, a read waits until one has fetched the whole file.
 *
 * A read waits beyond the session's timeout while a mover works for it. It fails
 * with -EIO and a text if there is no mover, or if the mover fails. Opening never
 * waits. capstan_file_plan() of an absent file asks for a fetch without waiting.
 *
 * A mover's loop for whole files:
 *
 *     while (capstan_fetch_claim(session, &claim, &fetch, &info) == 0) {
 *         ...                  read info.origin, capstan_fetch_write()
 *         capstan_fetch_end(&fetch, is_good ? NULL : "why not");
 *     }
 *
 * Units    bytes, nanoseconds since the epoch.
 * Threads  as the session.
 * Failure  as capstan/inode.h. Calls for the owner (or user 0) give others
 *          -EPERM. Anything but a regular file gives -EINVAL. After any failure
 *          or crash a call may be repeated, which finishes it.
 */
#ifndef CAPSTAN_TIER_H
#define CAPSTAN_TIER_H

#include <capstan/inode.h>

#ifdef __cplusplus
extern "C" {
#endif

/* Longest texts, each with its NUL. */
#define CAPSTAN_REPOSITORY_MAX 1024
#define CAPSTAN_KEY_MAX 2048
#define CAPSTAN_VERSION_MAX 192
#define CAPSTAN_FAILURE_MAX 256

enum capstan_state {
    CAPSTAN_WRITABLE, /* an ordinary file, or no file */
    CAPSTAN_SEALING,  /* a seal is under way, or was interrupted */
    CAPSTAN_SEALED,
    CAPSTAN_ABSENT, /* sealed, and some or all bytes are only at the origin */
};

/*
 * The location of a sealed file's bytes in a repository. Servers store these
 * strings and do not interpret them.
 */
struct capstan_origin {
    char repository[CAPSTAN_REPOSITORY_MAX]; /* not ""; no credentials */
    char key[CAPSTAN_KEY_MAX];
    char version[CAPSTAN_VERSION_MAX]; /* ETag, or time of modification */
    uint32_t crc;                      /* CRC32C of the whole file */
    bool has_crc;
    bool is_archive; /* Capstan put it there; else it was imported */
};

/** Return the state as this open file last saw it; WRITABLE under a soft seal.
 *  Asks no server. */
enum capstan_state capstan_file_state(const struct capstan_file *file);

/** The state of the entry that capstan_dir_read() returned last. WRITABLE also
 *  if its stat is partial. */
enum capstan_state capstan_dir_state(const struct capstan_dir *dir);

/**
 * Turn waiting for absent files off or on. With `is_nowait`, a new read of an
 * absent file requests a fetch and fails with -ENODATA.
 */
void capstan_session_set_nowait(struct capstan_session *session,
                                bool is_nowait);

/**
 * The same, but nothing is requested, and a read succeeds if its bytes are
 * resident. For callers that repeat the read where it holds up no other.
 */
void capstan_session_set_resident_only(struct capstan_session *session,
                                       bool is_resident_only);

/**
 * Set a callback that cancels waits for a mover. A waiting call polls it four
 * times a second, and fails with -ECANCELED if it returns true. NULL: none.
 */
void capstan_session_set_stop(struct capstan_session *session,
                              bool (*is_stopped)(void));

struct capstan_tier_stat {
    enum capstan_state state;
    bool is_soft;        /* its seal is: see capstan_offer() */
    uint64_t size;       /* SEALED, ABSENT */
    int64_t fetched_ns;  /* the end of the last fetch; 0: none */
    int64_t used_ns;     /* the last fetch or read; no origin: or ctime */
    uint64_t read_bytes; /* since the last fetch; may count too few */
    bool is_unread;      /* fetched, and not read since */
    bool is_queued;      /* ABSENT: a fetch was asked for */
    bool is_pinned;
    bool has_origin;
    struct capstan_origin origin;
};

/**
 * Get a file's state, origin and use. Needs ownership or the right to read.
 * Servers count reads in memory; a call by the owner stores the time of the
 * last read in the file's record, to the hour.
 */
int capstan_tier_stat(struct capstan_session *session, uint64_t ino,
                      struct capstan_tier_stat *stat_out);

/** Count the resident bytes of a sealed file. For its owner, this also frees the
 *  parts that a restarted server has forgotten. Needs what capstan_tier_stat() needs. */
int capstan_tier_resident(struct capstan_session *session, uint64_t ino,
                          uint64_t *bytes_out);

/* A file that has an origin, as its record says. Reads since the owner's last
 * capstan_tier_stat() do not count here. */
struct capstan_tier_entry {
    uint64_t ino;
    uint64_t size;
    int64_t fetched_ns;
    int64_t used_ns;
    bool is_absent;
    bool is_unread;
    bool is_pinned;
    bool has_parts; /* it is absent, and may be resident in part */
};

/** Receives one entry; must not use the session. @return 0 to continue. */
typedef int capstan_tier_list_fn(void *ctx,
                                 const struct capstan_tier_entry *entry);

/** List the files of the session's user that have an origin, in no order. A removed
 *  one that may still be open counts if its seal is soft.
 *  @param repository  only those of this one; NULL: all.
 *  @return 0, or the first other value of `each`. */
int capstan_tier_list(struct capstan_session *session, const char *repository,
                      capstan_tier_list_fn *each, void *ctx);

/**
 * Seal a file; only its owner may. It durably contains all writes that have
 * returned, and later writes fail. An already sealed file gives 0 to any
 * caller. -EHOSTDOWN: a part of the file is empty, and a copy that may have its
 * bytes is away.
 */
int capstan_seal(struct capstan_session *session, uint64_t ino);

/** Replace a sealed file, under this name only, by a copy that can be written.
 *  Follows symbolic links, and waits for the bytes of an absent file. Needs the
 *  rights to read the file and to write its directory.
 *  @return 0 (also: it was not sealed), or as open, read, write and rename. */
int capstan_unseal(struct capstan_session *session, const char *path);

#define CAPSTAN_IMPORT_SOFT 0x10000u /* in `mode`: as after capstan_offer() */

struct capstan_import {
    uint32_t mode; /* as capstan_layout's */
    uint64_t size;
    int64_t mtime_ns;
    const struct capstan_origin *origin;
};

/**
 * Create a name, an absent file and its origin in one step; an empty file is
 * SEALED. To replace a name, import under another one and rename.
 * @return 0, -EEXIST, -EINVAL (origin), -EFBIG, -ENOSPC.
 */
int capstan_import_at(struct capstan_session *session, uint64_t dir,
                      const char *name, const struct capstan_import *import,
                      struct capstan_stat *stat_out);

/**
 * Set or replace a file's origin. Only its owner may, and thereby vouches that
 * the bytes are durable there.
 * @return 0, -EINVAL (not SEALED; invalid origin).
 */
int capstan_origin_set(struct capstan_session *session, uint64_t ino,
                       const struct capstan_origin *origin);

/**
 * Offer a file for eviction, and leave it writable: give it an origin and a *soft*
 * seal. Its owner's next write or truncation ends the seal and drops the origin. That
 * waits for absent bytes, unless it empties the file. capstan_origin_set() moves the
 * origin of such a file, also of an absent one, and capstan_seal() makes the seal final.
 *
 * @param stat  the file when it had the origin's bytes.
 * @return 0, -ESTALE (it has changed since), -EPERM (its seal is final).
 */
int capstan_offer(struct capstan_session *session,
                  const struct capstan_stat *stat,
                  const struct capstan_origin *origin);

/** Tell all targets that files will soon be offered. For some seconds, a full target
 *  then lets writers wait, also beyond their timeouts. */
int capstan_promise_room(struct capstan_session *session);

/** Let this session's changes fail with -ENOSPC rather than wait for promised room.
 *  The export that has promised it must not wait for itself. */
void capstan_session_ignore_promises(struct capstan_session *session);

/**
 * Pin or unpin a file; a pinned file is not released. Only its owner may. This
 * does not fetch the file.
 * @return 0, -EINVAL (no origin).
 */
int capstan_pin(struct capstan_session *session, uint64_t ino, bool is_pinned);

enum capstan_release_flags {
    CAPSTAN_RELEASE_FORCE = 1,     /* also if it is unread, or being read */
    CAPSTAN_RELEASE_UNCHECKED = 2, /* also while one of its copies is away */
};

/** Free the bytes of a file that has an origin, for its owner.
 *  @return 0 (also: it was absent, or is empty), -EINVAL (no origin), -EBUSY (it
 *          is pinned, being fetched, unread, or was read in the last second),
 *          -EHOSTDOWN (it was written here, and one of its copies is away). */
int capstan_release(struct capstan_session *session, uint64_t ino,
                    unsigned flags);

/** Free about so many of a file's resident bytes, the last ones, even while it is
 *  read. It is absent afterwards.
 *  @return as capstan_release(), or -ESTALE (it is coded, or not sealed). */
int capstan_release_part(struct capstan_session *session, uint64_t ino,
                         uint64_t bytes);

enum capstan_want_flags {
    CAPSTAN_WANT_WAIT = 1, /* until it is there, as a read does */
};

/**
 * Request the fetch of a file. For a present file this counts as a read of no
 * bytes. Needs the right to read.
 * @return 0 (it is there, or queued), -EIO (WAIT: no mover, or the fetch
 *          failed), -EAGAIN (without WAIT: the queue is full), -ETIMEDOUT.
 */
int capstan_want(struct capstan_session *session, uint64_t ino, unsigned flags);

/*
 * Movers.
 */
struct capstan_fetch;

struct capstan_claim {
    const char *repository; /* only files of this one; NULL: of any */
    uint32_t wait_ms;       /* for a file to be queued */
    uint64_t ahead_bytes;   /* the largest file to take for which no reader
                               waits; these come last, in the order asked for.
                               Unless it is 0, larger ones leave the queue after a second */
};

struct capstan_fetch_info {
    uint64_t ino;
    uint64_t size;
    bool is_awaited; /* a reader waits for it */
    struct capstan_origin origin;
};

/*
 * The lease of a fetch: without a write or renewal for this long, the fetch
 * goes to another mover. A mover that has not claimed, written or renewed for
 * this long counts as gone.
 */
#define CAPSTAN_FETCH_LEASE_MS 15000u

/**
 * Take a queued file of the session's user from any target.
 *
 * @param fetch_out  ended by capstan_fetch_end(), before the session.
 * @return 0, -EAGAIN (none within wait_ms), -ENOSPC, -ENOMEM, -ETIMEDOUT.
 */
int capstan_fetch_claim(struct capstan_session *session,
                        const struct capstan_claim *claim,
                        struct capstan_fetch **fetch_out,
                        struct capstan_fetch_info *info_out);

/** As capstan_fetch_claim(), for a mover that also takes pieces. If readers may
 *  have parts of the file, the fetch *shares* it with them. */
int capstan_fetch_join(struct capstan_session *session,
                       const struct capstan_claim *claim,
                       struct capstan_fetch **fetch_out,
                       struct capstan_fetch_info *info_out);

/** True if the fetch shares its file, and so needs capstan_fetch_pull().
 *  @param resident_out  the bytes that the file had when it was claimed. */
bool capstan_fetch_is_shared(const struct capstan_fetch *fetch,
                             uint64_t *resident_out);

/** Append the next bytes of a shared file. Movers bring those that are missing, as
 *  for a reader, so no byte leaves the repository twice.
 *  @param memory  scratch space of `length` bytes: a multiple of 4 KiB, or the rest.
 *  @return as capstan_fetch_write() and as a read. */
int capstan_fetch_pull(struct capstan_fetch *fetch, void *memory,
                       size_t length);

/** Append the next bytes. After a failure the same ones may be given again.
 *  @return 0, -ESTALE (the fetch is another's, or the file is gone), -EFBIG
 *          (beyond the file's size), -ENOSPC, -EIO, -ETIMEDOUT. */
int capstan_fetch_write(struct capstan_fetch *fetch, const void *memory,
                        size_t length);

/** Keep the lease while there is nothing to write. Cheap to call often.
 *  Readers go on waiting, so the mover must set a limit.
 *  @return 0, -ESTALE, -ETIMEDOUT. */
int capstan_fetch_renew(struct capstan_fetch *fetch);

/**
 * End a fetch: make the bytes durable and readable, or give up. The bytes must
 * be the whole file and match the origin's CRC32C, which is stored if the
 * origin had none. *fetch_p becomes NULL.
 *
 * @param failure  NULL, or why the fetch failed: waiting readers get this text.
 *                 "": nothing is wrong, and the file is queued again.
 * @return 0, -EIO (size or CRC32C differ, which readers are told), -ESTALE,
 *         -ENOSPC, -ETIMEDOUT.
 */
int capstan_fetch_end(struct capstan_fetch **fetch_p, const char *failure);

/*
 * Batches of prefetches. As in capstan/batch.h, each step has the requests of
 * all files under way together, so that they share the target's flushes. Each
 * file remains a fetch of its own: write it by capstan_fetch_write(), and give
 * it up by capstan_fetch_end().
 */
#define CAPSTAN_FETCH_BATCH_MAX 32

struct capstan_batch_fetch {
    struct capstan_fetch *fetch; /* NULL: it has ended */
    struct capstan_fetch_info info;
    int rc;                          /* set by capstan_fetch_end_batch() */
    char error[CAPSTAN_FAILURE_MAX]; /* likewise, if `rc` is not 0 */
};

/**
 * Add to the fetch in batch[0] the prefetches that are queued now at the same
 * target. This waits for no file to be queued. It takes only files of one
 * column for which no reader waits, and only if batch[0] is one too.
 *
 * @param count       entries of `batch`; CAPSTAN_FETCH_BATCH_MAX at most are used.
 * @param size_bytes  of the largest file to take.
 * @return how many entries have a fetch now, with the first. A file that fails
 *         here is left out, as after capstan_fetch_claim().
 */
size_t capstan_fetch_claim_batch(struct capstan_batch_fetch *batch,
                                 size_t count, uint64_t size_bytes);

/** End the fetches of a batch that have not ended, each as capstan_fetch_end()
 *  without a failure. Those to which nothing was written are queued again. */
void capstan_fetch_end_batch(struct capstan_batch_fetch *batch, size_t count);

/*
 * Pieces. One thread of a mover takes them, and others serve them.
 */
#define CAPSTAN_PIECE_MAX (1u << 20)
#define CAPSTAN_PIECES_MAX 256

/* Bytes of one column of a file. */
struct capstan_tier_piece {
    uint64_t id; /* not 0 */
    uint64_t ino;
    uint64_t object_size, offset;
    uint32_t length, stripe_size;
    uint16_t target;
    bool is_awaited; /* by a reader; else by a fetch */
    bool has_room;   /* on its target */
};

/* What a repository has cost since a mover's start; or the sum over movers. */
struct capstan_tier_traffic {
    uint64_t sent_bytes;    /* by the repository, with repeats */
    uint64_t passed_bytes;  /* those that went to readers, and found no room */
    uint64_t waited_ns;     /* in which a mover was reading for a reader */
    uint64_t waited_max_ns; /* a sum's largest term */
    uint64_t movers;        /* in a sum */
    /* Read from node caches, less the bytes that filled them; it wraps below 0. */
    uint64_t local_bytes;
};

struct capstan_taker {
    const char *repository; /* only files of this one; NULL: of any */
    uint32_t wait_ms;
    /* The pieces that are being served. An entry with an id of 0 is free, and only
     * then is a piece taken. CAPSTAN_PIECES_MAX at most. */
    const struct capstan_tier_piece *pieces;
    size_t count;
    bool has_room; /* it would keep a piece */
    struct capstan_tier_traffic traffic;
};

/**
 * Take a piece of the session's user from any target. The mover loses its pieces
 * if it does not call this for three seconds.
 * @return 0, -EAGAIN (none within wait_ms), -ENOMEM.
 */
int capstan_piece_take(struct capstan_session *session,
                       const struct capstan_taker *taker,
                       struct capstan_tier_piece *piece_out);

/** True once every target that answers has heard of this session's taker. */
bool capstan_piece_is_known(const struct capstan_session *session);

/** Tell the targets that this session takes no more pieces. */
void capstan_piece_leave(struct capstan_session *session,
                         const struct capstan_taker *taker);

/* The state of a source, which any change of its bytes alters. */
struct capstan_stamp {
    int64_t ctime_ns;
    uint64_t ino;        /* in the repository; not 0 */
    uint64_t attributes; /* a hash of mode, owner, group and link count */
    bool is_doubted;     /* it fits only once it has been proven */
    bool is_proven; /* it has the file's checksum, and so fits in any case */
};

/**
 * Ask whether a file's source is still what movers have read so far. A mover does
 * that before it reads a piece. A stamp fits if it is the first, if it has the last
 * one's ctime, or if it has its inode and other attributes. If it does not fit, an
 * imported file without a checksum gets a version that no source has. Only for the owner.
 */
int capstan_stamp_check(struct capstan_session *session, uint64_t ino,
                        const struct capstan_stamp *stamp, bool *fits_out);

/* A mover's access to its repository. */
struct capstan_source {
    const char *repository; /* as the taker's */
    /** Read bytes of the version that the origin names.
     *  @param failure  CAPSTAN_FAILURE_MAX bytes for the readers; "": ask again.
     *  @return 0 or -1. */
    int (*read)(void *ctx, const struct capstan_tier_stat *file,
                uint64_t offset, void *memory, size_t length, char *failure);
    /** Runs when the readers have their bytes. */
    void (*delivered)(void *ctx);
    void *memory; /* CAPSTAN_PIECE_MAX bytes of scratch space */
    void *ctx;
};

enum capstan_piece_fate {
    CAPSTAN_PIECE_GONE, /* the cluster has not kept it */
    CAPSTAN_PIECE_KEPT,
    CAPSTAN_PIECE_LAST, /* so its file is whole */
};

/**
 * Bring a piece to its readers, on any session of the taker's user. If it has room,
 * keep it; a file that is whole then becomes SEALED.
 * @param fate_out  set in any case.
 * @return 0, -EIO (the readers were told why; or it was kept, and the whole file
 *         fails its checksum), or what has ended the attempt; the target then gives
 *         the piece out again if it is still needed.
 */
int capstan_piece_serve(struct capstan_session *session,
                        const struct capstan_tier_piece *piece,
                        const struct capstan_source *source,
                        enum capstan_piece_fate *fate_out);

/** Sum the traffic of the movers of the session's user; it is 0.1 s old at most.
 *  @param repository  only those of this one; NULL: all. */
int capstan_tier_traffic(struct capstan_session *session,
                         const char *repository,
                         struct capstan_tier_traffic *traffic_out);

/* Fetch statistics, over all users and all targets that answer. */
struct capstan_tier_summary {
    uint64_t queued; /* files to fetch, including those under way */
    uint64_t queued_bytes;
    uint64_t awaited;       /* of them, those for which readers wait */
    uint64_t fetching;      /* those that a mover has */
    uint64_t unserved;      /* those that no mover would take */
    uint64_t oldest_ns;     /* how long the oldest has been queued */
    uint64_t movers;        /* sessions that claim */
    uint64_t fetched;       /* files, since the targets were started */
    uint64_t fetched_bytes; /* with those of pieces */
    uint64_t failed;
    uint64_t failure_age_ns; /* of the last failure */
    /* "": none, or another user's */
    char failure[CAPSTAN_FAILURE_MAX];
    char unserved_repository[CAPSTAN_REPOSITORY_MAX]; /* of one such file */
};

/** Collect the fetch statistics. @return 0, or why no target answers. */
int capstan_tier_summary(struct capstan_session *session,
                         struct capstan_tier_summary *summary_out);

#ifdef __cplusplus
}
#endif

#endif
