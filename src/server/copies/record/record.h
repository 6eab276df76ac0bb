/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The copy record: what a copy of a target keeps about itself and the others,
 * in the file DIR/copies.
 *
 * It has three parts. The state (the last view that it knew) changes rarely and
 * is durable when record_keep() returns. The lanes say which objects another
 * copy may lack; they change with every write, so they are plain memory that
 * the file maps: they survive the end of the process, but not of the machine.
 * The marks (marks.h) say how far the copies are.
 *
 * Objects are spread over LANES lanes by hash, so that the lanes have a fixed
 * size.
 *
 * Threads  the target's reactor.
 * Failure  said at each call.
 */
#ifndef CAPSTAN_SERVER_COPIES_RECORD_RECORD_H
#define CAPSTAN_SERVER_COPIES_RECORD_RECORD_H

#include "base/hash.h"
#include "proto/proto.h"
#include "map/cluster.h"
#include "server/copies/record/view.h"
#include "server/copies/record/dirty_map.h"
#include "server/copies/record/in_flight.h"
#include "server/copies/record/marks.h"
#include "store/obj.h"

#include <assert.h>
#include <stdint.h>

static_assert(LANE_SHARDS == OBJ_SHARDS, "a lane belongs to one shard");

struct copy_state {
    uint64_t id;       /* of this copy, random; 0: it holds nothing yet */
    uint64_t machine;  /* the boot during which it has lost nothing */
    uint64_t is_whole; /* 1: it has been in sync, and lost nothing since */
    uint64_t leads;    /* 1: it serves the target */
    struct view view;  /* the latest that it knows */
};

struct copy_lanes {
    uint64_t machine;           /* the boot for which these are valid */
    struct in_flight in_flight; /* changes that may be on some copies only */
    struct {
        uint64_t id;         /* of the copy; 0: it may lack anything */
        uint64_t is_by_view; /* 1: `missing` rests on the view alone, and is
                                    valid only if the copy is still whole */
        struct dirty_map missing; /* objects that it may lack */
    } of[COPIES_MAX];             /* by number of the copy */
};

/* The file; a simulation keeps it in memory. */
struct record_file {
    struct record_slot {
        uint64_t magic;
        uint64_t version; /* the slot with the higher one is current */
        struct copy_state state;
        uint32_t check; /* CRC32C of all before it */
        uint8_t unused[4096 - 2 * 8 - sizeof(struct copy_state) - 4];
    } slots[2];
    struct copy_lanes lanes;
    struct copy_marks marks; /* zeros in a stored file that ends before them */
};

struct copy_record {
    struct record_file *file;
    bool is_mapped;
    int guard; /* of the mapping (base/guarded.h), or -1 */
    uint64_t machine;
    const char *directory;   /* for messages; borrowed */
    struct copy_state state; /* change it, then record_keep() */
    struct copy_lanes *lanes;
    struct copy_marks *marks;
};

/**
 * Open the record of a copy.
 *
 * @param directory  NULL: `memory` is the file.
 * @param machine    differs at each start of the machine; 0: unknown.
 * @return 0, -EINVAL (damaged or of another format; logged), -errno (logged).
 */
int record_open(struct copy_record *record, const char *directory,
                struct record_file *memory, uint64_t machine);

/**
 * True if the directory has a record, so that the target has had other copies.
 */
bool record_is_there(const char *directory);

/**
 * Prepare a copy to serve alone, when the cluster file lists no other copy and
 * no etcd that knows the last primary. Forgets what the others had, so that
 * they are filled in full should they be listed again.
 *
 * @return 0, also if there is no record; -EINVAL: another copy served the
 *         target last, or may serve it (logged); or as record_open() and
 *         record_keep().
 */
int record_go_alone(const char *directory, uint64_t machine);

/** Close the record. A zeroed one is allowed. */
void record_close(struct copy_record *record);

/** Make state and marks durable. @return 0 or -errno (logged). */
int record_keep(struct copy_record *record);

/**
 * Treat this copy as if it had lost power, because its device has failed and
 * may have lost acknowledged writes.
 */
void record_distrust(struct copy_record *record);

/**
 * Check this copy against a mark that it has confirmed. If it is behind, it
 * becomes stale (logged), and counts as having lost power. A copy that has lost
 * power is allowed to be behind.
 *
 * @param confirmer  number of the copy that remembers the mark, if this one has
 *                 served since; else COPIES_MAX.
 * @return false: it was found stale just now.
 */
bool record_verify(struct copy_record *record, uint64_t confirmed,
                   unsigned confirmer);

/**
 * As record_verify(), for a mark that was durable here, and so must have
 * survived a loss of power.
 */
bool record_verify_kept(struct copy_record *record, uint64_t confirmed);

/** Raise our own and the leader's confirmed mark to that of its message. */
void record_receive(struct copy_record *record, uint64_t mark);

/** The age (view_age()) of the newest view that this copy knows. */
uint64_t record_view_age(const struct copy_record *record);

/** Fill in the fields of a COPY_ASK reply that come from the record. */
void record_describe(const struct copy_record *record, unsigned self,
                     struct proto_rep_copy_ask *rep,
                     uint8_t marks[PROTO_COPIES_MAX]);

/**
 * Flush the copy's file system and record a clean shutdown, so that a reboot
 * does not count as a loss of power.
 *
 * @param fd  of a file in its directory.
 */
void record_end(struct copy_record *record, int fd);

/**
 * True if the copy has lost no unsynced data, by a reboot or a device failure,
 * since it last joined or began to serve.
 */
static inline bool record_has_memory(const struct copy_record *record)
{
    return record->machine != 0 && record->state.machine == record->machine;
}

/**
 * True if the copy is whole, not stale, and has not lost power. It then has
 * every acknowledged change, provided that the view lists it.
 */
static inline bool record_is_sound(const struct copy_record *record)
{
    return record->state.is_whole != 0 && record_has_memory(record) &&
           !record->marks->is_stale;
}

/**
 * Encode the ids of the copies in sync for a message. @return the bytes at
 * `at`.
 */
struct proto_bytes record_synced(const struct view *view,
                                 uint8_t at[PROTO_COPIES_MAX]);

#endif
