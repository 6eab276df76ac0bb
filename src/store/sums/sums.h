/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Checked objects: a store over another store that keeps a CRC32C of each
 * block of 4 KiB and never returns bytes that do not fit it.
 *
 * The happy path: a write sums its blocks (what it covers in part is read
 * first, and must fit its sum, unless it replaces zeros), writes the bytes, then notes the sums in
 * memory. A read reads whole blocks and compares. Sums reach the device, in
 * the object's second part, when an object has been quiet for a while or its
 * memory is wanted: no read or write waits for that.
 *
 * What happens to a crash in between: a region of 64 MiB that is written to is
 * `dirty` on the device before its first byte goes there; so it is when the
 * object has no valid header yet. Who opens a store finds such regions `stale`
 * and sums them again at the first touch. A region is clean again when its
 * bytes and then its sums are durable. Sums of a process that ended in order
 * hold until unsynced writes may be lost. With other places they hold for the
 * next term, whichever place serves it.
 *
 * Reads and writes of one object that share a block go one after the other, in
 * the order of their coming, if one of them writes.
 *
 * Possible failure modes are:
 *
 * - A block does not fit its sum, or cannot be read: it is taken from another
 *   place that keeps the same, and written here (mend.c). If there is none:
 *   -ERR_CORRUPT, bad_offset says which. So does a write that would have kept a
 *   part of such a block, unless it replaces zeros only: then the next read
 *   finds out.
 *
 * - An object is shorter than its record in the ledger, or an open one is shorter
 *   than its header says, or marked as lost: -ERR_LOST, until it is cut to what it
 *   has. STAT gives the former size, if that is known. An operation that finds
 *   a loaded object shorter than it was fails with -ERR_BUSY; the next one decides.
 *
 * - A write fails: its region is stale, since nobody knows what it has left.
 *
 * - The device takes no more sums: who would need memory for further ones fails
 *   with its code (-ENOSPC); a quarter of the memory stays with those who read.
 *
 * - The second part is of a format of the future: -EIO, and it stays as it is.
 *
 * - The second part cannot be read or written: the operation that needs it
 *   fails with that code; a region stays dirty.
 *
 * Units    bytes.
 * Threads  as the store below.
 * Failure  as obj.h, and -ERR_CORRUPT.
 */
#ifndef CAPSTAN_STORE_SUMS_H
#define CAPSTAN_STORE_SUMS_H

#include "base/clock.h"
#include "store/obj.h"

/* Other places that keep, byte for byte, what the store below keeps. */
struct sums_others {
    void *ctx;
    /* READ from number `nth` of them, up to a block; ends as obj_submit() would.
     * -ENOENT: there are no more. NULL: there are none. */
    void (*read)(void *ctx, unsigned nth, struct obj_io *io);
    /* Does it have every change of the object that has ended? */
    bool (*is_current)(void *ctx, unsigned nth, uint64_t ino);
    /* End the operation when it is known which do: not right after a start. */
    void (*await)(void *ctx, struct obj_io *io);
    /* An operation failed, and the other places did not help. */
    void (*note_failure)(void *ctx, int rc);
};

/* Keeps a size for each object, apart from the store below: server/check/ledger.h. */
struct sums_ledger {
    void *ctx; /* NULL: there is no ledger */
    /* False if the object has no record for sure. */
    bool (*may_have)(void *ctx, uint64_t ino);
    /* STAT reads a record. TRUNCATE lowers it to `offset` and DESTROY removes it,
     * both durably. The result is 1 if there is a record then, with size_out.
     * @return false: the ledger has stopped. */
    bool (*submit)(void *ctx, struct obj_io *io);
    /* Record a durable size. @return false: the object is deferred instead. */
    bool (*raise)(void *ctx, uint64_t ino, uint64_t size);
    /* Submit a SYNC with `only_records` for this object, some time later. */
    void (*defer)(void *ctx, uint64_t ino);
    /* True if objects that are not in memory may still lack their records. */
    bool (*is_behind)(void *ctx);
    /* An operation has failed with -ERR_LOST, or that loss was cut or removed. */
    void (*set_lost)(void *ctx, uint64_t ino, bool is_lost);
};

/* 0 means the default in brackets. */
struct sums_config {
    const struct clock *clock; /* borrowed */
    struct sums_others others;
    struct sums_ledger ledger;
    /* The device has failed a sync; called before any caller hears of it. Or NULL. */
    void (*note_failed_sync)(void *ctx);
    void *ctx;
    bool packs;                /* the store below has packs for small objects */
    bool is_for_slices;        /* only sealed objects are read; their sums are
                                  durable with the seal, and never made anew */
    uint64_t boot;             /* differs at each start, not 0 */
    uint64_t machine;     /* differs at each start of the machine; 0: unknown */
    uint64_t term;        /* with other places: counts the starts of all */
    uint64_t epoch;       /* with them: changes if unsynced writes may be lost */
    unsigned ops_max;     /* reads and writes at once [256] */
    unsigned units_max;   /* sums in memory, 1 MiB of data each [8192] */
    unsigned objects_max; /* objects known in memory [8192] */
    uint64_t idle_ns;     /* quiet objects are cleaned after [2 s] */
};

/**
 * Put sums over a store.
 *
 * @param below  taken on success: obj_close() of the new store closes it.
 * @return 0, -ENOMEM, or what reading the list of boots gave.
 */
int sums_create(struct obj_store *below, const struct sums_config *config,
                struct obj_store **store_out);

/** True if a number was only read since its obj_fresh(), so that it has no object.
 *  Any thread may ask. False proves nothing: only the newest numbers are kept. */
bool sums_is_unwritten(struct obj_store *base, uint64_t ino);

/** Ask the store below again for the size of each object that is known as
 *  empty or short, before its next use. */
void sums_doubt_empty(struct obj_store *base);

/** Defer every object in memory that has bytes beyond its record. */
void sums_defer_dirty(struct obj_store *base);

/** A flush has ended, and the whole device was synced since: let the sums hold
 *  across a restart of the machine. Not with other places. obj_pending() tells
 *  when it has ended. */
void sums_keep_flushed(struct obj_store *base);

#endif
