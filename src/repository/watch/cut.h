/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A cut is a state that a directory of the cluster really had, kept readable
 * while its program goes on. choose.c finds a good moment, cut.c takes the cut,
 * and hold.c keeps it. No decision depends on a file's name, size or rate.
 *
 * Units    bytes; nanoseconds of this host's monotonic clock.
 * Threads  one for a cutter; another may export a cut that it has taken.
 * Failure  said on stderr, but for -EAGAIN: the tree has changed, so try again.
 */
#ifndef CAPSTAN_REPOSITORY_WATCH_CUT_H
#define CAPSTAN_REPOSITORY_WATCH_CUT_H

#include "repository/sync/pass.h"

/* In `tree`, the items that differ from the last commit are ITEM_DUE. */
struct cut {
    struct inventory tree;
    enum commit_kind kind;
    uint64_t ticket;     /* the last request for a cut that it answers */
    uint64_t unread;     /* parts of the source that cannot be listed */
    const char *emptied; /* as choose_find_emptied() */
    bool is_tails;  /* it is the last cut with longer logs, and no commit */
    bool is_tended; /* by the evictor */
    /* The save that it shows has gone on since. */
    _Atomic bool is_overtaken;
    struct holds *holds;
};

struct cutter {
    struct sync *sync;      /* the cutter's own, which only lists and reads */
    const struct cut *last; /* the last one that was committed */
    uint64_t rest_ns;       /* --interval, the unit of all waiting */
    struct inventory seen;  /* the last listing, or "look" */
    uint64_t look_ns;       /* when it ended */
    /* The looks at which things last changed, appends aside: */
    uint64_t stirred_ns; /* anything */
    uint64_t active_ns;  /* anything that does not change all the time */
    uint64_t waiting_ns; /* the first such change since the last cut; 0: none */
    bool is_dirty;       /* `seen` differs from `last` */
    bool has_lines;      /* a committed log has grown since the last cut */
    bool is_caught;      /* `seen` is of catch_moment() */
    bool is_ending;      /* the program has ended */
    bool is_outrun;      /* a file was overwritten during its export */
    bool lacks_room;     /* for snapshots */
};

/*
 * choose.c
 */

/** List the source into `seen`. @return 0 or -1. */
int choose_look(struct cutter *cutter);

/** Make a sorted listing the last look. @param now  taken. */
void choose_take_look(struct cutter *cutter, struct inventory now);

enum choice {
    CHOICE_WAIT,
    CHOICE_SOON, /* only a short rest is missing */
    CHOICE_REST,
    CHOICE_FORCED
};

/** Judge the last look. @param is_hinted  a saver says that it has finished. */
enum choice choose_moment(struct cutter *cutter, bool is_hinted);

/** Find out whether a file's writer has closed it. */
void choose_read_mark(struct capstan_session *session, struct item *item);

/** Set `is_unfinished` in the last look, for a cut of this kind. */
void choose_find_unfinished(struct cutter *cutter, enum commit_kind kind);

/** Find a file that has replaced a committed one, and is part of a save that has not
 *  ended: the last commit is then the better state. @return its key, or NULL. */
const char *choose_find_emptied(const struct cutter *cutter);

/** True if the last look shows that a cut lay in the middle of a save. */
bool choose_is_overtaken(const struct cutter *cutter, const struct cut *cut);

/*
 * catch.c
 */

/** Replace the last look by one whose names the tree had at one moment.
 *  @return 0 or -EAGAIN. */
int catch_moment(struct cutter *cutter);

/*
 * cut.c
 */

/** No listing has the top's time. @return 0 if a change of it does not count. */
int64_t cut_top_time(const struct sync *sync);

/** Take a cut of the last look.
 *  @param is_lenient  rather than fail with -EAGAIN, make it COMMIT_BUSY.
 *  @return 0, -EAGAIN or -1. */
int cut_take(struct cutter *cutter, enum commit_kind kind, bool is_lenient,
             struct cut **cut_out);

/** Take the new lines of the last commit's logs, so that people can follow those while
 *  no cut can be taken. @return 0, -EAGAIN or -1. */
int cut_take_tails(struct cutter *cutter, struct cut **cut_out);

/** End a cut. @param heir  NULL, or a cut whose write marks must stay. */
void cut_destroy(struct cutter *cutter, struct cut **cut_p,
                 const struct cut *heir);

/** The lowest offset of a file that was written since a mark; 0 if unknown. */
uint64_t cut_lowest_write(struct capstan_session *session, uint64_t ino,
                          uint64_t mark);

/** True if a write mark shows that a file begins as in the committed cut `last`. */
bool cut_has_only_grown(struct capstan_session *session, const struct cut *last,
                        const struct item *item);

/** Drop one write mark of a file, and set another. Either may be 0. */
void cut_move_mark(struct capstan_session *session, uint64_t ino,
                   uint64_t old_mark, uint64_t new_mark);

#endif
