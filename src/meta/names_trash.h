/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Stores one target's trash: the removed names and inodes that can be restored.
 *
 * A removed name leaves a *note* at the target that owned it, and a *trash
 * record* at the inode's home. Both carry the time of the removal. The record
 * decides whether the name can come back; the note only tells where it was. An
 * inode ends when it has neither a name nor a trash record, so a nameless file
 * has either trash records or an orphan. The record of a directory contains its
 * inode, which therefore answers no request.
 *
 * Each note and record is also in one queue, which is ordered by that time.
 *
 * That time is some host's time of day, so it decides no expiry. Each entry of a
 * queue also has the uptime (names_upkeep.h) at which it came.
 *
 * Units, threads and failure as names.h.
 */
#ifndef CAPSTAN_META_NAMES_TRASH_H
#define CAPSTAN_META_NAMES_TRASH_H

#include "meta/names.h"

struct names_trash_state {
    uint64_t serial; /* of the setting; the higher one counts */
    uint64_t keep_s; /* 0: the trash was never on */
    bool is_on;
    uint64_t files; /* nameless ones that were measured */
    uint64_t bytes;
    uint64_t evicted_ns; /* removal time of the last file that went early */
};

/** Read the state; all zeros if there is none. */
int names_trash_state(struct names *names, struct names_trash_state *state_out);
int names_trash_state_put(struct names *names,
                          const struct names_trash_state *state);

/** Tell whether the trash is on. If so, raise *now_ns_inout above the times of
 *  the directory's notes, so that it identifies and orders this removal. */
int names_trash_stamp(struct names *names, uint64_t dir, uint64_t *now_ns_inout,
                      bool *is_on_out);

struct names_note {
    struct name name;
    uint64_t removed_ns;
    uint64_t ino;
    enum inode_type type;
    bool is_replaced;    /* by a rename */
    uint32_t user;       /* who removed it */
    uint64_t changed_ns; /* of the directory here, before the removal */
};

/** Store and queue a note, before its entry is removed. Fills in changed_ns. */
int names_note_put(struct names *names, struct names_note *note);

/** Remove a note, if it is here. */
int names_note_drop(struct names *names, uint64_t dir, uint64_t removed_ns);

/** Visit a directory's notes that are later than after_ns, in order of time,
 *  while `each` says true. Damaged ones are logged and passed over. */
typedef bool names_note_fn(void *ctx, const struct names_note *note);
int names_notes(struct names *names, uint64_t dir, uint64_t after_ns,
                names_note_fn *each, void *ctx);

/* What a trash record keeps. */
struct names_trashed {
    struct inode inode;
    bool is_measured;
    uint64_t size; /* if it is measured */
    uint64_t bytes;
};

/**
 * Read a trash record. A removal whose `dir` is 0 matches any directory.
 * @return 0, -ENOENT (there is no such record, but the inode exists), -ESTALE
 *         (the inode is gone too).
 */
int names_trash_get(struct names *names, uint64_t ino,
                    const struct names_removal *removal,
                    struct names_trashed *trashed_out);

/** Tell whether an inode has any trash record. */
int names_is_trashed(struct names *names, uint64_t ino, bool *is_trashed_out);

/** Find an inode's first trash record after a time. @return 0 or -ENOENT. */
int names_trash_next(struct names *names, uint64_t ino, uint64_t after_ns,
                     uint64_t *removed_ns_out);

/** Undelete an inode: remove its trash record and raise its link count.
 *  @return 0, -ESTALE (no such record, or another type), -EMLINK. */
int names_trash_link(struct names *names, uint64_t ino, enum inode_type type,
                     const struct names_removal *removal, uint64_t now_ns);

enum names_queue_kind {
    NAMES_UNMEASURED, /* records of files that have lost their last name */
    NAMES_FILES,      /* the other records of files */
    NAMES_OTHERS,     /* records of inodes that have no objects */
    NAMES_NOTES,
    NAMES_QUEUES
};

struct names_queued {
    uint64_t number; /* the inode of a record; the directory of a note */
    uint64_t removed_ns;
    uint64_t age_ns; /* as names_trash_oldest() gives it */
};

/** Read a queue's first entries that were removed later than after_ns.
 *  @param count_inout  the room; then how many were read. */
int names_trash_oldest(struct names *names, enum names_queue_kind queue,
                       uint64_t after_ns, struct names_queued *items,
                       unsigned *count_inout);

/** Store a trashed file's size, add it to the totals, and move it from
 *  NAMES_UNMEASURED to NAMES_FILES. One that is gone is only dequeued. */
int names_trash_measured(struct names *names, const struct names_queued *record,
                         uint64_t size, uint64_t bytes);

/* What became of the inode whose record was dropped. */
struct names_dropped {
    bool is_orphan; /* it was the last record of a nameless file */
    bool is_held;   /* a client had that file open when its last name went */
    bool is_older;  /* the record came before the store was opened */
    uint64_t bytes;
};

/**
 * Drop a trash record, if it is there. The inode ends with its last one.
 * @param grace_ns  a younger record's file keeps its inode, as by is_replaced in
 *                  struct names_gone.
 */
int names_trash_drop(struct names *names, const struct names_queued *record,
                     uint64_t grace_ns, struct names_dropped *dropped_out);

#endif
