/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Objects: the part of each file that one target holds, named by inode number.
 * One ops table, real (obj_files: files on the device's file system) or
 * simulated (obj_mem: memory that forgets what was not synced).
 *
 * The happy path: obj_submit() queues operations; obj_poll() hands the queue
 * to the device in one batch, reaps what has ended and calls back.
 *
 * An object springs into being when first written and reads as zeros below its
 * size where nothing was written; an object that does not exist has size 0.
 *
 * Possible failure modes are those of the device: -ENOSPC, -EIO, -EROFS,
 * -EFBIG. They concern one operation; the store lives on.
 *
 * Units    bytes. Offsets and lengths need no alignment.
 * Threads  one owner thread a store. Callbacks run in obj_poll() only.
 * Failure  obj_submit() cannot fail; every operation's callback runs once.
 */
#ifndef CAPSTAN_STORE_OBJ_H
#define CAPSTAN_STORE_OBJ_H

#include <stddef.h>
#include <stdint.h>

#define OBJ_SHARDS 256u

struct obj_store;
struct obj_io;
struct queue_driver;

enum obj_verb {
    OBJ_READ,     /* result: bytes read; short only at the object's end */
    OBJ_WRITE,    /* result: bytes written, always all of them */
    OBJ_STAT,     /* size_out and mtime_ns_out; size 0 if there is none */
    OBJ_TRUNCATE, /* to `offset` bytes, shorter or longer */
    OBJ_SYNC,     /* what was written before is durable when this ends */
    OBJ_DESTROY,  /* free it; no error if there is none */
    OBJ_ALLOCATE, /* storage for `length` bytes from `offset` on, with `spare`
                     bytes of the device left over; size and bytes stay */
    OBJ_ADVISE,   /* begin to write the dirty pages back; result: 0 */
    OBJ_INSPECT,  /* is what is kept beside the bytes sound? result: 0, 1 (so
                     it is, and the object is absent),
                     -ERR_CORRUPT, -ENOTSUP (a format of the future) or
                     -ERR_LOST. Object 0 stands for what the store keeps of
                     itself */
    OBJ_MARK,     /* sums.h: change the object's state, durably; as STAT */
};

/* sums.h. A sealed object refuses changes with -ERR_SEALED. An absent one
 * refuses reads with -ERR_ABSENT, but for those of its parts (sums/parts.c), and
 * takes only writes of its turn. On disk. */
enum obj_state { OBJ_OPEN, OBJ_SEALED, OBJ_ABSENT };

/* Each gives -ESTALE if the object has a later turn, or does not come from the
 * state named; and -ENODATA if it has not `length` bytes where that is named. */
enum obj_mark {
    OBJ_SEAL,        /* open to sealed; in a later turn, unless both are 0 */
    OBJ_RELEASE,     /* to absent and empty; from sealed, in a later turn */
    OBJ_BEGIN_FETCH, /* the same, but a repeat keeps what was written since */
    OBJ_END_FETCH,   /* absent to sealed, with `length` bytes */
    OBJ_RESEAL,      /* open to sealed, with `length` bytes: it was before */
    OBJ_LOSE,        /* an open, empty object has lost its bytes; others stay */
    OBJ_BEGIN_PARTS, /* to absent, keeping the bytes that are known to be whole */
    OBJ_END_PARTS,   /* as OBJ_END_FETCH, if it has all parts */
    OBJ_THAW,        /* sealed to open; the turn stays, against late marks */
};

/** Does it change what is read? */
static inline bool obj_changes(enum obj_verb verb)
{
    return verb == OBJ_WRITE || verb == OBJ_TRUNCATE || verb == OBJ_DESTROY ||
           verb == OBJ_MARK;
}

/** The end of an operation: io->result is bytes or a negative code. */
typedef void obj_done_fn(struct obj_io *io);

/** One operation on one extent. Belongs to the caller until done() runs. */
struct obj_io {
    enum obj_verb verb;
    /* 0. Drivers keep a second file an object, 1, for sums.h, and a third for
     * packs.h, which is never listed. */
    uint8_t part;
    bool is_durable; /* WRITE: ends when the device has it for good */
    uint64_t ino;
    uint64_t offset;
    size_t length;
    void *memory; /* READ, WRITE: best inside the registered pool */
    /* READ, of a driver: NULL, or room for all blocks that the extent touches.
     * `memory` may lie at its place in there. Lets a miss go past the cache. */
    void *blocks;
    uint64_t spare; /* ALLOCATE */
    uint64_t mtime_ns; /* WRITE, TRUNCATE, ALLOCATE: the object's time of
                          modification afterwards; 0: now */
    /* WRITE: damage is written over, so the object's time stays. sums.h has the
     * bytes itself: it sees to it that they, and with `part` 1 their sums, are
     * right in all places. */
    bool is_repair;
    /* WRITE, TRUNCATE, ALLOCATE: the object is known to have a file already. If
     * that is gone, none is made: -ERR_LOST. */
    bool has_file;
    bool is_first;     /* sums.h, the store's: the object was never changed */
    bool only_records; /* sums.h, SYNC, INSPECT: for the ledger's scan */
    bool may_be_removed; /* sums.h: a walk of the store has found the object */
    bool is_unread;    /* WRITE: no read is expected, so it need not be cached */
    bool may_pack;     /* packs.h, WRITE: a new second part may get a slot */
    bool is_barrier;   /* SYNC: enough if no later change is durable earlier */
    bool is_size_only; /* STAT: mtime_ns_out is not wanted */
    bool is_short;     /* STAT: the object is known to have lost its end */
    bool makes_file;   /* TRUNCATE to 0: an object that is not there is made */
    bool only_grows;   /* sums.h, TRUNCATE: not if it is as long already */
    /* sums.h: NULL, or one for each block of 4 KiB that the extent touches.
     * READ sets them; WRITE takes those of whole blocks as given, and passes
     * them on to the store below if all blocks are whole. */
    uint32_t *sums;
    bool is_compared_later; /* READ: the caller checks the whole blocks */
    /* sums.h, READ, without `sums`: the caller has a checksum of its own. Only the
     * bytes asked for are read, and none is compared. */
    bool is_unchecked;
    /* READ: the rest of the first and of the last block may be written to
     * `memory` too, before and behind what is asked for. */
    bool has_margins;
    bool finds_data;  /* READ, of a driver: set data_out */
    bool finds_reserved; /* STAT, of a driver: set reserved_out */
    bool finds_hole;  /* STAT, of a driver: set data_out */
    bool wants_state; /* sums.h, STAT: read the header, if that takes it */
    uint8_t mark;     /* MARK: enum obj_mark */
    /* sums.h: enum obj_state. Open also if the header was not read, or if the
     * object is not as long as when it was sealed. */
    uint8_t state_out;
    uint32_t turn; /* sums.h, MARK; WRITE: of a fetch, or 0 */
    /* sums.h, WRITE: NULL, or called once `memory` has the extent's present bytes,
     * to change some of them. Others wait for its blocks meanwhile. */
    obj_done_fn *patch;
    obj_done_fn *done;
    int64_t result;
    uint64_t bad_offset;   /* sums.h, -ERR_CORRUPT: of the block */
    uint64_t size_out;     /* STAT */
    uint64_t mtime_ns_out; /* STAT */
    uint64_t allocated_out; /* STAT, unless is_size_only: bytes of the device */
    /* finds_data: from the extent's end up to here are holes. A driver that does
     * not know leaves it alone. finds_hole: from `offset` up to here, bytes have
     * their storage. */
    uint64_t data_out;
    /* finds_reserved: the first range from `offset` on whose storage was reserved
     * and is not all written. A driver that does not know leaves it alone. */
    struct obj_range {
        uint64_t from, to; /* to 0: there is none */
    } reserved_out;
    /* sums.h, STAT and MARK of an absent object: its parts. */
    struct obj_parts {
        uint32_t turn; /* 0: it keeps none */
        uint64_t bytes;
        /* Of the extent's first bytes, so many are resident, or missing. */
        uint32_t resident, missing;
    } parts_out;
    struct obj_io *next;   /* the store's */
    void *driver[6];       /* the store's */
};

/** Where data follows a finished READ with finds_data: UINT64_MAX if the object
 *  has ended, 0 if that is not known. */
static inline uint64_t obj_next_data(const struct obj_io *io)
{
    if (io->result < 0)
        return 0;
    return (size_t)io->result < io->length ? UINT64_MAX : io->data_out;
}

/* What a store with sums counts since it was opened, and of now. */
struct obj_stats {
    uint64_t bytes_read;     /* of data, for reads and for partial writes */
    uint64_t mismatches;     /* blocks that did not fit their sum, and stay so */
    uint64_t mended;         /* blocks put right from another place */
    uint64_t bytes_resummed; /* of stale regions */
    uint64_t intents;        /* headers written before a region's first write */
    uint64_t cleanings;      /* objects whose regions became clean */
    uint64_t unit_reads;     /* sums read from the device */
    uint64_t unit_writes;    /* sums written to it */
    uint64_t writes_joined;  /* made by another write to the same block */
    uint64_t reads_joined;   /* answered by another read of the same block */
    uint64_t objects_dirty;  /* now */
    uint64_t headers_damaged; /* so all of their objects was summed again */
    /* Below the sums: 0 if the device has no read. It changes as reads end, but
     * at most once while one read stays there. */
    uint64_t read_round;
};

struct obj_config {
    const char *directory; /* obj_files: an existing directory */
    unsigned queue_depth;  /* operations at the device at once */
    unsigned open_max;     /* obj_files: kept open while unused; 0: 4096 */
    bool is_direct; /* obj_files: past the page cache, what is aligned */
    /* obj_files: what the page cache can hold of this store (files/cold.h);
     * 0: cold reads go through it too */
    uint64_t cache_bytes;
    void *pool;            /* obj_files: memory to register, or NULL */
    size_t pool_size;
    /* obj_files: this way to the device alone; NULL: io_uring, or threads where
     * it is refused */
    const struct queue_driver *queue;
    void *disk; /* obj_mem: the struct obj_mem_disk */
};

struct obj_driver {
    const char *name;
    int (*open)(const struct obj_config *config, struct obj_store **store_out);
    void (*close)(struct obj_store *store);
    void (*submit)(struct obj_store *store, struct obj_io *io);
    int (*poll)(struct obj_store *store);
    unsigned (*pending)(const struct obj_store *store);
    int (*wait_fd)(struct obj_store *store);
    int (*space)(struct obj_store *store, uint64_t *total_out,
                 uint64_t *free_out);
    int (*list)(struct obj_store *store, unsigned shard, bool with_sums,
                uint64_t after, uint64_t *inos, unsigned room,
                unsigned *count_out);
    void (*fresh)(struct obj_store *store, uint64_t ino);
    void (*flush)(struct obj_store *store); /* NULL: there is nothing to do */
    void (*stats)(const struct obj_store *store, struct obj_stats *stats_out);
};

/* Drivers embed this first. */
struct obj_store {
    const struct obj_driver *driver;
};

extern const struct obj_driver obj_files;

/** Is there no device below a directory of obj_files's? */
bool obj_is_in_memory(const char *directory);

/**
 * Open the objects of a target.
 *
 * @return 0, -ENOENT/-EACCES/-EROFS (directory; logged), -ENOMEM, or
 *         what refuses a queue or threads.
 */
static inline int obj_open(const struct obj_driver *driver,
                           const struct obj_config *config,
                           struct obj_store **store_out)
{
    return driver->open(config, store_out);
}

/** Close; waits for the device to end what is under way (callbacks run). */
static inline void obj_close(struct obj_store *store)
{
    store->driver->close(store);
}

/**
 * Queue one operation. Operations may end in any order; but within one object
 * SYNC, TRUNCATE and DESTROY begin when everything queued before them has
 * ended, and nothing begins during a DESTROY.
 */
static inline void obj_submit(struct obj_store *store, struct obj_io *io)
{
    store->driver->submit(store, io);
}

/** Submit and reap without blocking. @return operations ended; if any did,
 *  poll again before sleeping on obj_wait_fd(): a callback may have queued. */
static inline int obj_poll(struct obj_store *store)
{
    return store->driver->poll(store);
}

/** The number was never given out before: there is no object of it. That saves
 *  a look, which the file system may make a thread wait for. */
static inline void obj_fresh(struct obj_store *store, uint64_t ino)
{
    store->driver->fresh(store, ino);
}

/** Write all sums, so that the next process may trust them: before an orderly
 *  end. obj_pending() tells when it has ended; nothing may be submitted. */
static inline void obj_flush(struct obj_store *store)
{
    if (store->driver->flush != NULL)
        store->driver->flush(store);
}

static inline void obj_stats(const struct obj_store *store,
                             struct obj_stats *stats_out)
{
    if (store->driver->stats != NULL)
        store->driver->stats(store, stats_out);
    else
        *stats_out = (struct obj_stats){0};
}

/** Operations queued or at the device. */
static inline unsigned obj_pending(const struct obj_store *store)
{
    return store->driver->pending(store);
}

/**
 * A descriptor that becomes readable when something ended, or -1.
 *
 * io_uring may also interrupt the sleep of the owner thread without a signal:
 * -EINTR from epoll_wait(2) is a reason to poll like any other.
 */
static inline int obj_wait_fd(struct obj_store *store)
{
    return store->driver->wait_fd(store);
}

/** Bytes of the device below: total and free. @return 0 or -errno. */
static inline int obj_space(struct obj_store *store, uint64_t *total_out,
                            uint64_t *free_out)
{
    return store->driver->space(store, total_out, free_out);
}

/**
 * List objects of one of OBJ_SHARDS shards, those above `after`, ascending.
 *
 * @param with_sums  also those of which there is the second part alone, as loss
 *                   of power may leave it.
 * @param inos  room for `room` of them; fewer are told only at the end.
 * @return 0, -ENOMEM or -errno (the shard cannot be read).
 */
static inline int obj_list(struct obj_store *store, unsigned shard,
                           bool with_sums, uint64_t after, uint64_t *inos,
                           unsigned room, unsigned *count_out)
{
    return store->driver->list(store, shard, with_sums, after, inos, room,
                               count_out);
}

#endif
