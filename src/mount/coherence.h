/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Decides what keeps the kernel's size and pages of one file right: an event goes
 * in, and the work to do comes out. tests/mount/test_coherence_model.c has the
 * kernel's side.
 *
 * Linux pads a short read with zeros, and shows them if its size is larger. It takes
 * the size of some replies, at a time of its own, and ignores others. So the mount
 * keeps two bounds of that size, and looks at it before it relies on a smaller one.
 *
 * - A file's *job* works in *rounds*: it asks the servers, awaits a lowering, drops
 *   stale pages, and raises the size. Requests that need this wait for a round.
 * - A *lowering* forces a stat(2) that gets the smaller size. It runs beside the job,
 *   because short reads wait for it while they hold pages that the job waits for.
 *
 * The invariants are:
 *
 * 1. floor <= the kernel's size <= ceiling, whenever it takes what was answered.
 * 2. No read is answered short below the ceiling, and no raise passes padding.
 * 3. While the file is open, the kernel may take only a size that it has already.
 *
 * Units    bytes.
 * Threads  one at a time. A step does no I/O, takes no lock and reads no clock.
 * Failure  none.
 */
#ifndef CAPSTAN_MOUNT_COHERENCE_H
#define CAPSTAN_MOUNT_COHERENCE_H

#include "mount/notify.h"

#define SIZE_UNKNOWN UINT64_MAX

enum coherence_phase : uint8_t {
    PHASE_IDLE,
    PHASE_BETWEEN, /* the job runs, but no round */
    PHASE_ASKING,
    PHASE_LOWERING,
    PHASE_DROPPING,
    PHASE_RAISING,
    PHASE_SWEEPING
};

struct coherence {
    uint64_t size; /* that the kernel is to have */
    uint64_t floor, ceiling;
    uint64_t padded; /* pages may have false zeros from here on; or FILE_END */
    uint64_t grown_from; /* the size before this round's growth; or FILE_END */
    uint64_t version;    /* from before any of the pages was read */
    uint64_t
        epoch; /* a read from an earlier one does not tell the file's end */
    uint64_t reach; /* the end of the writes since the job has asked */
    /* Sizes that the kernel may yet take, and the floors that hold once it has. */
    uint64_t written, written_floor; /* or 0 */
    uint64_t raising, raising_floor; /* or 0 */
    uint64_t imposed;                /* or FILE_END */
    uint64_t forced;                 /* the answer to the latest forced stat */
    unsigned ncalls; /* writes and the like, before their answers */
    unsigned nforces;
    enum coherence_phase phase;
    bool has_pages; /* perhaps */
    bool is_due, must_ask, must_drop;
    bool has_dropped, is_answer_old; /* in this round */
    bool is_imposed_last;            /* no other size can follow `imposed` */
    bool is_lowering, is_forcing;
};

enum coherence_event_kind : uint8_t {
    /* The servers have shown `size`. The work is TAKE, VOID or WAIT for a round. */
    ON_LOOKUP, /* never waits */
    ON_STAT,   /* the program may map that size */
    ON_USE,    /* a read, seek, open, lock or look; with `version` */
    /* Pages. */
    ON_FILL,    /* they are about to get the bytes of `version` */
    ON_FETCHED, /* a read has bytes up to `size`: ANSWER, REREAD, WAIT, FAIL */
    ON_SPOILED, /* they may be wrong */
    ON_FORGET,  /* the kernel may have evicted the inode */
    /* Calls of this mount, before their answers. After WAIT, the event must be
     * repeated. Else the page at `from` must be dropped, and ON_ANSWERED must follow. */
    ON_WRITTEN,   /* up to `size` */
    ON_TRUNCATED, /* to `size` */
    ON_IMPOSING, /* Linux takes this answer's size in any case: give it `size` */
    ON_ANSWERED,
    ON_ANSWER_LOST,
    /* The caller has run again, so the kernel has taken the answer. */
    ON_WRITE_RETURNED,
    ON_WRITE_PAUSED, /* it may be between two requests of one write(2) */
    ON_IMPOSED,
    ON_IMPOSING_BLOCKED, /* by a page, so Linux has set the size */
    /* The job has done its work. After ASK, with the answer. */
    ON_JOB,
    ON_RAISE_BLOCKED, /* by a page, so Linux has set the size */
    /* The lowering. `size` is the kernel's, seen under the step's lock. */
    ON_LOOKED, /* FORCE, WAIT or STOP */
    ON_FORCED, /* the forced stat's request: TAKE `size`, or VOID */
    ON_FORCE_ENDED,
    ON_LOWERING_FAILED
};

struct coherence_event {
    enum coherence_event_kind kind;
    uint64_t size, version; /* either may be unknown */
    uint64_t epoch;         /* from before a read */
    bool is_short;          /* that read */
    bool is_empty; /* it does not tell the end, so the work may be ASK */
    bool is_late;  /* a call may hold what it waits for */
    bool is_open;
    bool is_alone;  /* the kernel has yet to get the file's only opening */
    bool has_twins; /* pages must stay, and have nothing behind the size */
    bool is_stale;  /* twins may differ from the servers */
};

enum coherence_action : uint8_t {
    DO_NOTHING,
    DO_TAKE, /* answer, and let the kernel take the attributes */
    DO_VOID, /* answer after notify_void() */
    DO_WAIT,
    DO_ANSWER, /* with twins, zero the bytes from `size` on */
    DO_REREAD,
    DO_FAIL,
    DO_ASK,
    DO_DROP,  /* the page at `from`, and all that differ if `has_changed` */
    DO_RAISE, /* to `size` */
    DO_SWEEP, /* drop what a raise to `size` has left */
    DO_END_ROUND,
    DO_FORCE,
    DO_STOP
};

struct coherence_work {
    enum coherence_action action;
    uint64_t size, from;
    bool has_changed;
    bool starts_job, starts_lowering;
    bool is_quick; /* the first round asks nobody, and finds no page locked */
};

/** Return the state of a file that the kernel has not heard of. */
struct coherence coherence_new(void);

/** Return the state of a file that the last daemon had open. @param size  or unknown. */
struct coherence coherence_inherited(uint64_t size);

struct coherence_work coherence_step(struct coherence *state,
                                     const struct coherence_event *event);

/** True if no job runs, and the kernel has the size and no padding before it. */
bool coherence_is_at_rest(const struct coherence *state);

#endif
