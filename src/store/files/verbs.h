/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Between the two halves of obj_files: obj_files.c admits operations and opens
 * files, verbs.c carries one operation from its start to its end.
 *
 * Threads  the store's owner.
 * Failure  every verb that starts ends once, with end_op().
 */
#ifndef CAPSTAN_STORE_VERBS_URING_H
#define CAPSTAN_STORE_VERBS_URING_H

#include "store/obj_line.h"
#include "store/files/cold.h"
#include "store/files/file_table.h"
#include "store/files/listing.h"
#include "store/files/queue.h"

#include <assert.h>

#define SHARDS OBJ_SHARDS

/* Counts changes of names in a shard directory; synced <= changed. */
struct shard {
    uint64_t changed;
    uint64_t synced;
};

/* SYNCs that have started: group_sync.c. */
struct sync_lines {
    struct obj_line waiting;
    struct obj_line group; /* one task of the device serves them */
    unsigned nalone;       /* at the device, each by itself */
    bool may_group;
};

struct files_store {
    struct obj_store store; /* first */
    struct queue *device;
    struct file_table table;
    struct listing listing;
    struct cold cold;
    unsigned nplaces; /* for registered files; two a file, or none */
    int dir_fd;       /* objects/ */
    unsigned depth;
    unsigned sharers; /* stores that share the descriptors, at the last look */
    unsigned active;  /* admitted and not ended */
    unsigned unremoved; /* removals that failed since the last that did not */
    /* Reads at the device, by the parity of the round in which they began. A round
     * ends when all reads of the round before have ended. */
    unsigned nreads[2];
    uint64_t read_round;
    struct obj_line queue; /* not admitted */
    struct obj_line ended; /* to be called back */
    struct sync_lines syncs;
    struct obj_io write_back; /* our own ADVISE; done is NULL while it is idle */
    bool is_direct;        /* until the file system refuses */
    bool has_direct;       /* it has not */
    bool is_memory;        /* a file system without a device: tmpfs */
    bool syncs_new_names;  /* there the sync of a new file covers its name */
    bool has_logged_error;
    struct shard shards[SHARDS];
};

/* What the driver keeps in an operation. */
struct [[gnu::may_alias]] files_op {
    struct file *file;
    uint64_t moved;   /* READ, WRITE: bytes so far */
    uint64_t changed; /* SYNC: the change of the shard that it covers */
    int shard_fd;     /* SYNC: -1 if the shard needs none */
    unsigned retries;
    unsigned nsyncs; /* SYNC: under way */
    int rc;          /* SYNC: of those that have ended */
    bool reads_blocks; /* READ: into io->blocks, past the page cache */
    bool is_counted;   /* READ: in nreads[parity] */
    bool parity;
};

static_assert(sizeof(struct files_op) <= sizeof(((struct obj_io *)0)->driver),
              "an operation has room for the driver's part");

static inline struct files_op *op_of(struct obj_io *io)
{
    return (struct files_op *)io->driver;
}

static inline void add_task(struct files_store *store, const struct task *task)
{
    store->device->driver->add(store->device, task);
}

/** Would it make the file, if there is none? */
bool verb_makes_file(const struct obj_io *io);

/** Is it a large write that nobody will read, and may go past the page cache? */
bool verb_skips_cache(const struct files_store *store, const struct obj_io *io);

/** Start an operation whose file is open, or absent and not needed. */
void verb_start(struct files_store *store, struct obj_io *io);

/** The device has ended what a verb sent. */
void verb_go_on(struct files_store *store, struct obj_io *io, int result);

/** An operation that runs has its result. */
void end_op(struct files_store *store, struct obj_io *io, int64_t result);

/** Sync the file and directory of a SYNC that has started. */
void verb_sync_alone(struct files_store *store, struct obj_io *io);

#define TAG_GROUP 2u /* of the group's task: no operation has this address */

/** An operation on this file may have ended. */
typedef void group_ended_fn(struct files_store *store, struct file *file);

void group_init(struct files_store *store);

/** Send the SYNCs that wait, unless a group is at the device. */
void group_start(struct files_store *store, group_ended_fn *ended);
void group_end(struct files_store *store, int result, group_ended_fn *ended);

/** Free a file's places in the device's queue: the table's closing(). */
void verb_closing(void *ctx, struct file *file);

/** Is another try due after this result? */
bool tries_again(struct obj_io *io, int result);

#endif
