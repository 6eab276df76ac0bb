/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What outlives a mount's daemon: a file in memory that its keeper holds (keeper.h).
 *
 * It has all that neither the kernel nor the servers could tell again: the requests under
 * way, open files, locks, twins and buffered writes. Caches are not in it. It is large,
 * but only the pages in use take memory.
 *
 * A daemon of a later release takes it over. So this file has all its layouts, and any
 * change of them needs a new STATE_VERSION, with which an upgrade is refused.
 *
 * Units    bytes, nanoseconds of clock_real().
 * Threads  as each part's module says.
 * Failure  as each call says.
 */
#ifndef CAPSTAN_MOUNT_STATE_H
#define CAPSTAN_MOUNT_STATE_H

#include "mount/records.h"
#include "mount/threads.h"

#include <capstan/journal.h>
#include <capstan/unsynced.h>

#define STATE_VERSION 1u
#define STATE_INIT_BYTES 256u
#define SLOT_BYTES                                                             \
    (WORKER_IO_MAX + (128u << 10)) /* with a head, for any page size */
#define DEFERRED_BYTES 368u
#define HANDLE_INDEX_BITS 20
#define BUFFERS_MAX 128u
#define APPEND_HOLDS_MAX 128u

enum state_part {
    PART_SLOTS,    /* struct request_slot, one for each worker */
    PART_DEFERRED, /* struct deferred */
    PART_HANDLES,  /* struct handle_record */
    PART_ALIASES,  /* struct alias_record */
    PART_LOCKS,    /* struct lock_record */
    PART_BUFFERS,  /* struct buffer_record */
    PART_BUFFER_BYTES,
    PART_TWIN_FILES, /* struct twin_file_record */
    PART_TWINS,      /* struct twin_record */
    PART_TWIN_BYTES,
    PART_NAMES,  /* one struct capstan_unsynced_names */
    PART_PASSES, /* for capstan_passes_keep_in() */
    PARTS
};

/* A write(2) that appends in several requests. Its offsets are the kernel's. */
struct append_record {
    _Atomic uint64_t ino;
    _Atomic uint64_t unique; /* of the last request that was written */
    uint64_t next, end; /* its bytes that are yet to come, as far as is known */
    uint64_t shift;     /* from these offsets to the servers' */
    int32_t thread;
};

struct state_head {
    uint32_t version;
    uint32_t page;
    uint64_t twins_bytes;    /* their bound */
    uint64_t holder;         /* of the mount's grants and leases */
    uint64_t daemons;        /* that have taken it over */
    uint64_t died_ns;        /* of the last one */
    _Atomic uint64_t serial; /* of the last handle */
    uint64_t last_alias;
    _Atomic uint32_t is_ending; /* the daemon ends on purpose */
    _Atomic uint32_t crash;     /* the signal of its own fault; or 0 */
    uint32_t unused;
    _Atomic uint32_t init_len;
    alignas(8) char init[STATE_INIT_BYTES]; /* the kernel's first request */
    _Atomic uint64_t used[PARTS];
    /* Robust: the keeper gets them when these threads are dead. */
    pthread_mutex_t main_alive, workers_alive[WORKERS_MAX];
    struct capstan_journal listener, leases;
    struct append_record appends[APPEND_HOLDS_MAX]; /* 0.9 has padding here */
};

/* The request that a worker serves. */
struct request_slot {
    uint64_t
        crashed_unique; /* this request was under way in `crashes` crashes */
    uint64_t crashes;
    struct capstan_journal journal;
    alignas(8) char request[SLOT_BYTES]; /* its header's len is 0: none */
};

/* A request that is answered after its worker has gone on. */
struct deferred {
    _Atomic uint64_t unique;
    uint64_t len; /* a WRITE lacks its bytes, for only its answer is due */
    char request[DEFERRED_BYTES];
};

/* An open file or directory. */
struct handle_record {
    _Atomic uint64_t fh; /* a serial number, then the index */
    uint64_t unique;     /* of the request that has opened it */
    uint64_t ino;
    uint64_t parent;       /* of a directory; else 0 */
    uint32_t flags;        /* READ, WRITE of enum capstan_open_flags */
    _Atomic int32_t error; /* of a buffered write */
    bool is_cached, is_sealed, is_sync;
    bool is_announced;     /* its opening has set OWN_XATTR_WRITING */
    atomic_bool is_killed; /* its last close was a kill, or left a gap */
    atomic_bool has_lost_locks;
    struct capstan_saved_file file;
    struct capstan_unsynced unsynced; /* of all sessions: any may be synced */
};

struct alias_record {
    _Atomic uint64_t id;
    uint64_t ino, references, parent, hash;
    uint64_t is_named;
};

/* One of the `count` locks that a file has had since a change; one empty record if it has
 * none. The whole set with the highest serial counts. */
struct lock_record {
    _Atomic uint64_t ino;
    uint64_t serial, count;
    uint64_t until_ns;  /* of the lease */
    uint64_t fh, stamp; /* of the open file */
    uint64_t owner, first, last;
    uint32_t flags;
    int32_t pid;
    bool unused, is_unchecked;
};

/* Buffered writes that were answered. */
struct buffer_record {
    _Atomic uint64_t fh;
    uint64_t serial; /* later buffers have higher ones */
    uint64_t offset;
    _Atomic uint64_t length;
    uint32_t uid, gid, job;
};

struct twin_file_record {
    _Atomic uint64_t ino;
    uint64_t size; /* the kernel's */
    uint64_t unused[2];
    uint64_t raised;  /* it may not have left this one yet; or FILE_END */
    bool lacks_twins; /* it may have pages from before */
    bool is_stored;   /* a page was written back */
};

struct twin_record {
    _Atomic uint64_t ino;
    uint64_t offset;
    uint32_t doubt;  /* Linux may have zeroed the page from here on */
    bool is_stored;  /* it was written back since it was filled */
    bool is_dropped; /* its page, since then */
};

struct state {
    int fd; /* -1: the memory is not a file's, and only children share it */
    size_t bytes;
    struct state_head *head;
    struct records_place parts[PARTS];
};

/** Make a new state. @return 0 or -errno. */
int state_create(size_t twins_bytes, struct state *state_out);

/** Map a keeper's state. @return 0; -EPROTO if it has another version; or -errno. */
int state_open(int fd, struct state *state_out);

/** Make the mutexes of a state new, while no daemon has it. */
void state_reset(struct state *state);

static inline struct request_slot *state_slot(const struct state *state,
                                              unsigned index)
{
    return (struct request_slot *)state->parts[PART_SLOTS].items + index;
}

#endif
