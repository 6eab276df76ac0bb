/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Between the files of the checked store: sums.c (queue, driver), objects.c (those
 * in memory), order.c (when operations begin), io.c (reads and writes), cut.c
 * (truncate, destroy), region.c (load, intent), resum.c (summing again), clean.c
 * (back to the device), unit.c (sums in memory), mend.c (damaged blocks),
 * state.c (sealed and absent objects) and record.c (the ledger).
 *
 * An operation is a caller's request or one of our own; it runs through steps,
 * each of which starts transfers of the store below and goes on when the last
 * of them has ended. What concerns a whole object (load, intent, summing
 * again, cleaning) is done by one operation at a time: the object's task.
 *
 * Units    bytes; units and regions as in format.h.
 * Threads  the store's owner.
 * Failure  every operation ends once, with op_end().
 */
#ifndef CAPSTAN_STORE_SUMS_PRIV_H
#define CAPSTAN_STORE_SUMS_PRIV_H

#include "store/obj_line.h"
#include "store/sums/format.h"
#include "store/sums/over.h"
#include "store/sums/sums.h"

#include <assert.h>

#define SUMS_BOOTS_INO 0 /* no object has it: its second part lists boots */
#define SUMS_BOOTS_DURABLE UINT64_MAX /* as the list's machine: all is synced */
#define PLACES_MAX 8u
#define OP_TRANSFERS 3u
#define BOUNCE_BLOCKS 6u
#define BOUNCE_SIZE ((size_t)BOUNCE_BLOCKS * SUMS_BLOCK)

struct sums_store;
struct sum_object;
struct sum_op;

/* What a unit is wanted for. */
enum unit_use {
    UNIT_READ,   /* its sums */
    UNIT_CHANGE, /* some of them will be others */
    UNIT_FILL,   /* all will: what the device holds does not matter */
};

/* A device that takes no more of what it is to keep. */
struct sums_stuck {
    unsigned failed;   /* attempts since one succeeded */
    int rc;            /* of the last that failed */
    uint64_t retry_ns; /* no attempt before, unless somebody else makes one */
};

typedef void sum_step_fn(struct sum_op *op);

/* All bytes of a block but [from, to) are known to be zeros. */
struct sum_filled {
    uint16_t from, to;
};

/* Which of a span's blocks keep bytes that the object has: at most the first
 * and the last. */
struct write_plan {
    uint64_t first, last; /* offsets of these blocks */
    bool keeps_first;     /* read into block 0 of the bounce buffer */
    bool keeps_last;      /* into block 1; it is another than the first */
    bool adds_first;      /* what comes replaces zeros, so nothing is read */
    bool adds_last;
};

/* Some of a unit's sums. */
struct sum_marks {
    uint64_t word[SUMS_UNIT_BLOCKS / 64];
};

/* A block that is being mended. */
struct sum_mend {
    uint64_t block;      /* its offset */
    char *memory;        /* where it comes */
    sum_step_fn *then;   /* op->rc says whether it is good there */
    int rc;              /* of the block here: 0, -ERR_CORRUPT or the device's */
    uint32_t here;       /* its sum, if it could be read */
    uint32_t kept_there; /* the sum that a place keeps of it */
    unsigned nth;        /* the place that is asked */
    unsigned voters;  /* a bit for each with every change, whose block does
                            not fit either */
    uint32_t there[PLACES_MAX]; /* the sums of their blocks */
    bool has_new_sum;           /* it was taken from one of them */
    bool has_wrong_sum;
    bool differs; /* a place has others, and the block here is good */
};

/* 256 sums in memory. */
struct sum_unit {
    struct sums_store *store;
    struct sum_object *object; /* NULL: free */
    uint64_t index;
    uint32_t *sums; /* little-endian, kept form */
    struct sum_filled *filled; /* of each block; if it knows_zeros */
    bool knows_zeros;
    unsigned pins;
    bool is_valid;          /* else it is being read */
    bool is_dirty;          /* newer than the device's */
    bool is_writing;        /* on its way there */
    bool is_doomed;         /* to be freed when that has ended */
    int place;              /* another one that it comes from; -1: it is ours */
    struct sum_marks changed; /* newer than the device's */
    struct sum_marks sent;    /* on their way there */
    unsigned nruns;           /* of these, begun */
    struct sum_op *waiting; /* for is_valid */
    struct sum_op *writer;  /* waits for !is_writing, or NULL */
    struct sum_unit *chain;
    struct sum_unit *prev, *next;                 /* free, or order of use */
    struct sum_unit *sibling_prev, *sibling_next; /* of the object */
    struct obj_io io;
};

struct sum_object {
    uint64_t ino;
    bool is_used;
    bool is_loaded;
    bool has_header;     /* the device may hold one that says less than dirty */
    bool is_current;     /* it holds one that says exactly this */
    bool is_foreign;     /* another process, trusted, wrote that header */
    bool is_near;        /* as in struct sums_header */
    bool is_listed;      /* among the dirty */
    bool has_no_size;    /* a write failed: ask again */
    bool is_lost;        /* a sync failed: no later one may succeed */
    bool is_repaired;    /* its sums and header are to be written again */
    bool is_short;       /* it has lost bytes, by its header or its record */
    bool is_slice;       /* as is_for_slices of its store */
    bool knows_record;   /* the next two say what the ledger has */
    bool has_record;
    uint64_t recorded;   /* it must have this size; see also record_doubt() */
    uint64_t size;       /* once loaded; after a failed write, at most */
    uint64_t nunits;     /* the second part may hold sums below this */
    uint64_t writes;     /* that have begun */
    uint64_t synced;     /* `writes` + 1 when the last good SYNC began, or 0:
                            one may not have ended by then */
    uint64_t written_ns; /* the last of them */
    struct sums_regions dirty;
    struct sums_regions stale;
    struct sums_seal seal;
    struct sum_op *ops; /* in order of coming */
    unsigned nwaiting;  /* of them, not begun */
    unsigned nchanging; /* of them, those that change it */
    struct sum_op *task;
    struct sum_unit *units;
    struct sum_object *chain;
    struct sum_object *prev, *next;             /* free, or order of use */
    struct sum_object *dirty_prev, *dirty_next; /* by last write */
};

struct sum_transfer {
    struct obj_io io; /* first */
    struct sum_op *op;
};

struct sum_op {
    struct sums_store *store;
    struct obj_io *user; /* NULL: one of our own */
    struct sum_object *object;
    struct sum_op *prev, *next; /* the object's, or in the free list */
    struct sum_op *wait_next;   /* for a unit, a place or the buffer */
    struct sum_op *blocker;     /* the first that it may have to wait for */
    struct sum_op *joined;      /* writes made by this one: they end with it */
    struct obj_line riders;     /* reads answered from this one's block */
    bool takes_riders; /* its block is on its way to the bounce buffer */
    bool is_active;
    bool cuts; /* MARK: the object, once the header is durable */
    bool is_absent; /* STAT: the header of an unloaded object says so */
    bool needs_load; /* though its verb is passive */
    int rc;
    int ledger_rc; /* DESTROY: of the record's removal */
    uint64_t bad_offset;
    uint64_t at; /* the span now: [at, span_end) */
    uint64_t span_end;
    uint64_t end;    /* of the whole */
    uint64_t size;   /* the object's when the span began; it may grow since */
    uint64_t index;  /* unit that is being summed again or written */
    uint64_t writes; /* cleaning, SYNC: the object's when it began */
    struct sum_unit *unit; /* pinned, or NULL */
    struct write_plan plan; /* WRITE: of the span */
    struct sum_mend mend;
    unsigned waiting;      /* transfers to end */
    unsigned awaited;      /* READ: 2 while both data and sums are to come */
    sum_step_fn *step;     /* when they have, or when a wait is over */
    struct sum_transfer transfers[OP_TRANSFERS];
    char *bounce;                    /* BOUNCE_BLOCKS blocks */
    uint32_t sums[SUMS_UNIT_BLOCKS]; /* WRITE: of the span's blocks */
};

#define UNWRITTEN_WORDS 8192u /* for 131,072 files */

struct sums_store {
    struct obj_over over; /* first */
    struct sums_config config;
    struct obj_stats stats;
    struct sums_boots boots; /* trusted */
    struct obj_line queue;
    struct obj_line ended;
    unsigned nsubmitted; /* to the store below, since it was last polled */
    unsigned nactive;    /* operations of callers that are not in the queue */
    unsigned nlost;      /* objects that are lost */
    bool is_lost;        /* more than are kept in mind: so all are */

    struct sum_op *ops_all, *ops_free;
    struct sum_op cleaner; /* also drops objects and flushes */
    bool is_cleaning;      /* the cleaner is at work */
    bool has_callers;      /* there were operations of theirs since it began */
    uint64_t cleaner_began_ns;
    uint64_t cleaner_rests_ns; /* until then */
    bool is_flushing;
    bool has_unflushed; /* something could not be written then */
    bool has_flushed;   /* the list of boots has this one */
    unsigned flush_at; /* the next object to flush */
    char *bounces;

    struct sum_unit *units_all, *units_free, *units_used; /* oldest first */
    struct sum_unit **unit_buckets;
    size_t unit_mask;
    unsigned nunits_dirty;
    unsigned nunits_writing; /* that were dirty */
    struct sums_stuck units_stuck;
    uint32_t *sums_all;
    struct sum_filled *filled_all;
    struct sum_op *starved; /* operations that wait for a unit */
    struct sum_op *barred;  /* and those to be allowed one more that is dirty */

    unsigned nunits_made, nobjects_made; /* of all: the rest is untouched */
    struct sum_object *objects_all, *objects_free, *objects_used;
    struct sum_object **object_buckets;
    size_t object_mask;
    struct sum_object *dirty; /* oldest write first */
    struct sums_stuck objects_stuck;
    struct parts *parts; /* of absent objects, by their numbers */

    struct resum {
        struct sum_op *op, *waiting; /* at it, and for their turn */
        char *buffer;                /* one unit of data */
        size_t got;                  /* of it */
        unsigned block;              /* that is compared */
        uint64_t hole_end;           /* the unit at which a skip must stop */
        uint32_t there[SUMS_UNIT_BLOCKS]; /* CRC32C, in another place */
    } resum;

    _Atomic uint64_t unwritten[UNWRITTEN_WORDS];
};

/* parts.c */
/** Begin an object's parts anew, before its header says absent.
 *  @return true if its bytes stay: it is sealed, so all are resident. */
bool parts_begin(struct sums_store *store, const struct sum_object *object,
                 uint32_t turn);
/** True if the object keeps parts, and these cover the extent. */
bool parts_cover(const struct sums_store *store,
                 const struct sum_object *object, uint64_t offset,
                 uint64_t length);
/** Apply an operation that has ended to its object's parts; set parts_out. */
void parts_follow(const struct sum_op *op);
void parts_fini(struct sums_store *store);

/* unwritten.c; the first is the driver's `fresh`. */
void unwritten_add(struct obj_store *base, uint64_t ino);
void unwritten_remove(struct obj_store *base, uint64_t ino);

/* sums.c */
/** Start a transfer of the store below; op->waiting counts it. */
struct obj_io *op_transfer(struct sum_op *op, enum obj_verb verb, uint8_t part);
/** Account for a failed transfer and say whether this was the last. */
void op_transfer_done(struct obj_io *io);
void store_submit(struct sums_store *store, struct obj_io *io);
/** Go on with all who wait in a list. */
void wake_all(struct sum_op **list);
/** Note how an attempt to write something back has ended. */
void stuck_note(struct sums_store *store, struct sums_stuck *stuck, int rc);
/** Is it time for another attempt? */
bool stuck_may_try(const struct sums_store *store,
                   const struct sums_stuck *stuck);
/** Who would have to wait for an attempt to succeed: @return 0 to do so, or the
 *  code with which to give up. */
int stuck_code(const struct sums_store *store, const struct sums_stuck *stuck);

/* objects.c */
int objects_init(struct sums_store *store);
void objects_fini(struct sums_store *store);
struct sum_object *object_find(struct sums_store *store, uint64_t ino);
/** Find it, or give it a place. @return NULL: there is none now. */
struct sum_object *object_get(struct sums_store *store, uint64_t ino);
/** Forget an object that nobody is at. */
void object_drop(struct sums_store *store, struct sum_object *object);
/** The operation's sync of the object's bytes has failed with op->rc. */
void object_sync_failed(const struct sum_op *op);
/** A sync failed, or what it failed for is gone. */
void object_set_lost(struct sums_store *store, struct sum_object *object,
                     bool is_lost);

/* order.c */
/** A caller's operation joins those of its object, and begins if it may. */
void op_enter(struct sum_op *op);
/** The end of a caller's operation; it may be gone afterwards. */
void op_end(struct sum_op *op, int64_t result);
/** Read the object's header into the bounce buffer, as the first transfer. */
void header_read_start(struct sum_op *op, sum_step_fn *then);
/** Do bytes of the object move just now? Who asks for its size, or sums it again,
 *  must not meet that. */
bool has_active(const struct sum_object *object);
/** Start what may start of an object's operations. */
void object_advance(struct sum_object *object);

/* io.c */
void read_start(struct sum_op *op);
void write_start(struct sum_op *op);
uint32_t unit_sum(const struct sum_unit *unit, uint64_t block);
/** Compare blocks in memory with their sums. @return whether they fit; else
 *  op->rc and op->bad_offset are set. `len` ends with the last block's bytes.
 */
bool check_blocks(struct sum_op *op, uint64_t first, const char *bytes,
                  size_t len);

/* mend.c */
/** An operation has failed: could another place help? */
bool may_mend(const struct sum_op *op);
/** Have a block, at a multiple of its size, in `memory`: from here if it fits,
 *  else from another place. The operation has its unit. */
void block_mend(struct sum_op *op, uint64_t block, char *memory,
                sum_step_fn *then);
void repair_start(struct sum_op *op);
/** Read in another place, as a transfer of the operation. */
void ask_place(struct sum_op *op, struct obj_io *io, unsigned nth);
/** Go on with a step when it is known which places have every change. */
void await_places(struct sum_op *op, sum_step_fn *step);
/** The first place from `nth` on that has every change of an object, or -1. */
int current_place(const struct sums_store *store, uint64_t ino, unsigned nth);
/** Count and log what was mended, at an offset of an object. */
void note_mended(struct sums_store *store, uint64_t ino, uint64_t offset,
                 const char *what);

/* join.c */
/** A write of a part of a block, which is in its bounce buffer if the object
 *  keeps any of it, takes those along that wait for the same block. @return
 *  true: it did, and [at, end) of the buffer is to be written. */
bool writes_join(struct sum_op *op, bool keeps_block);
bool read_may_ride(const struct sum_object *object, const struct obj_io *io);
void read_ride(struct sum_object *object, struct obj_io *io);
void riders_serve(struct sum_op *op);
void riders_fail(struct sum_op *op);

/* clean.c */
/** Make the sums of an object durable, as its task. Its bytes are already. */
void sums_make_durable(struct sum_op *op);

/* cut.c */
/** Where the bytes end whose sums a cut changes. */
uint64_t cut_reach(const struct sum_object *object);
void truncate_start(struct sum_op *op);
void destroy_start(struct sum_op *op);

/* state.c */
/** @return 0, or the code with which a loaded object refuses an operation. */
int state_refusal(const struct sum_op *op);
/** For obj_io.state_out. */
enum obj_state state_of(const struct sum_object *object);
void mark_start(struct sum_op *op);
/** Go on with a seal after sums_make_durable(). */
void seal_clean(struct sum_op *op);

/** Does a header, as read, show that an open object of this size has lost bytes?
 *  @param former_out  the size that it had, or SUMS_SIZE_LOST. */
bool header_shows_loss(const void *at, size_t len, uint64_t ino, uint64_t size,
                       uint64_t *former_out);

/* record.c. The first three go on with `then`, perhaps at once; op->rc tells of
 * a failure. */
/** Learn the object's record. Keeps the operation's transfers but the first. */
void record_load(struct sum_op *op, sum_step_fn *then);
/** Let the record say at most `size`, before a cut. */
void record_lower(struct sum_op *op, uint64_t size, sum_step_fn *then);
void record_remove(struct sum_op *op, sum_step_fn *then);
bool record_is_known(struct sum_op *op);
/** True if a header shows by itself that an object of this size is whole. */
bool record_is_needless(const struct sums_seal *seal,
                        const struct sums_regions *dirty, uint64_t size);
/** So many bytes of a loaded object have become durable. */
void record_raise(struct sums_store *store, struct sum_object *object,
                  uint64_t size);
/** Record a loaded object as it is. @return false: it must be synced first. */
bool record_without_sync(struct sums_store *store, struct sum_object *object);
/** Defer an object that leaves the memory with bytes beyond its record. */
void record_later(struct sums_store *store, const struct sum_object *object);
/** The device has less than `size`, which the object had: ask for its size again,
 *  and count it as lost if that is still so. */
void record_doubt(struct sum_object *object, uint64_t size);
void record_set_lost(struct sums_store *store, uint64_t ino, bool is_lost);

/* region.c */
void load_start(struct sum_op *op);
void intent_start(struct sum_op *op, uint64_t from, uint64_t to);
/* resum.c */
/** Is there nothing to sum in a stale region? Then it is stale no more. */
bool resum_needless(struct sum_object *object, unsigned region);
/** The region has something: this ends in a later poll. */
void resum_start(struct sum_op *op, unsigned region);
/** For obj_io.may_pack, of a write of its second part. */
bool object_may_pack(const struct sums_store *store,
                     const struct sum_object *object);
/** Prepare the write of a header that says what `object` does, by way of the
 *  operation's bounce buffer. */
struct obj_io *header_transfer(struct sum_op *op, const struct sum_object *object);
/** The task is over: let the others go on. */
void task_end(struct sum_op *op);
/** As task_end(), and the operation itself has failed if op->rc says so. */
void task_settle(struct sum_op *op);

/* clean.c */
/** Note that an object was written to. */
void object_touched(struct sums_store *store, struct sum_object *object);
void object_unlist(struct sums_store *store, struct sum_object *object);
/** Start a cleaning that is due. */
void clean_poll(struct sums_store *store);
/** Make room for an object. @return whether there is some now. */
bool objects_make_room(struct sums_store *store);
/** Is there a place for one more object that is written to? If not, make one.
 *  Some are left to those that are only read. */
bool objects_may_dirty(struct sums_store *store,
                       const struct sum_object *object);

/* unit.c */
int units_init(struct sums_store *store);
void units_fini(struct sums_store *store);
/** Pin the unit for op->unit. @return false: op->step runs again later, with
 *  op->rc set if there is none to be had. */
bool unit_want(struct sum_op *op, struct sum_object *object, uint64_t index,
               enum unit_use use);
void unit_unpin(struct sum_op *op);
void unit_dirty(struct sums_store *store, struct sum_unit *unit);
/** Another sum, of a unit that is dirty or will be. */
void unit_set(struct sum_unit *unit, uint64_t block, uint32_t sum);
/** From this one of its blocks on, the object has none. */
void unit_clear(struct sum_unit *unit, unsigned first);
/** Have all of it written. */
void unit_renew(struct sum_unit *unit);
/** From now on bytes [from, to) of the object, in this unit, may not be zeros. */
void unit_fill(struct sum_unit *unit, uint64_t from, uint64_t to);
/** Are the bytes [from, to) of one block known to be zeros? */
bool unit_has_zeros(const struct sum_unit *unit, uint64_t from, uint64_t to);
/** Write a dirty unit to the device; writer, if any, counts it as waiting. */
void unit_write(struct sums_store *store, struct sum_unit *unit,
                struct sum_op *writer);
/** Forget the object's units from `index` on, written or not. */
void units_drop(struct sums_store *store, struct sum_object *object,
                uint64_t index);
/** Write some early, so that there are always units to be had. */
void units_write_ahead(struct sums_store *store);
/** Go on with who waits for a unit that is there now, and let none wait for one
 *  that cannot be had. */
void units_settle(struct sums_store *store);

/** How many of so many units or objects set the bounds for dirty ones. More
 *  memory keeps more, but leaves no more to write at a stop. */
static inline unsigned sums_working_set(unsigned count)
{
    return count < 8192 ? count : 8192;
}

#endif
