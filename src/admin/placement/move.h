/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Moves, adds or removes copies of targets.
 *
 * The steps of a replacement: the new copy is added to the map; the primary
 * fills it; the remaining copies are checked, and mended from the old one; if
 * that is the primary, it hands over to the new one; the old one leaves the
 * map. A lost copy leaves at once, unless it is to be deleted.
 *
 * The whole state of a move is in the map, so a stopped command resumes when it
 * is repeated, also on another host.
 *
 * Threads  one.
 * Failure  said on stderr; the other moves go on.
 */
#ifndef CAPSTAN_ADMIN_PLACEMENT_MOVE_H
#define CAPSTAN_ADMIN_PLACEMENT_MOVE_H

#include "admin/placement/map.h"
#include "admin/placement/plan.h"
#include "admin/placement/copy_status.h"

#define MOVE_AVOIDS_MAX 8u
#define MOVE_LOOK_MS 3000 /* patience with a copy that is asked how it is */

enum move_state {
    MOVE_BEGINS,
    MOVE_WAITS, /* for `waits_for` */
    MOVE_ENDED,
    MOVE_FAILED,
};

struct move {
    uint16_t target;
    unsigned from;         /* the copy that goes; NONE: one is added */
    const char *to;        /* the server of the new one; NULL: it is chosen */
    bool is_removal;       /* there is no new one */
    const char *directory; /* of the new one; or NULL */
    const char *service;   /* the same */
    const char *disk;      /* without `directory`: it lies below; or NULL */
    bool discards; /* the old copy stays until the new one is in sync, whatever
                      it lacks; then its server deletes it. Of a replacement that
                      is under way the map tells that. */

    bool is_free; /* `to` was not given, so any server will do */
    const char *avoids[MOVE_AVOIDS_MAX]; /* servers that did not answer */
    unsigned navoids;

    enum move_state state;
    bool has_rate; /* the rate is set once, lest two commands alternate */
    char waits_for[CAPSTAN_ERROR_TEXT_MAX];
    uint64_t since_ns; /* start of a wait for a silent peer; 0: none */
    unsigned lacking;  /* thousandths that the new copy still lacks */

    uint64_t check_ns;    /* when it first asked for the check; 0: not yet */
    uint64_t check_steps; /* as the target last told */
    bool is_checked;
    bool has_damage; /* it has failed for damage that the old copy may mend */
};

struct moves {
    struct shared_map *map;
    struct move *list;
    unsigned count;
    const char *leaves;  /* drain: the server that no copy may go to; or NULL */
    bool is_forced;      /* though fewer copies are in sync then */
    bool is_cancel;      /* cancel replacements, where that loses nothing */
    bool is_planned;     /* a move must go to its planned server */
    bool is_left;        /* do not wait until copies are in sync */
    bool is_quiet;       /* print failures alone */
    unsigned at_once;    /* moves under way, one of a target; 0: all */
    uint32_t fill_mib_s; /* of each replacement; 0: no limit */

    /* moves_run() makes and ends these: */
    struct placement_plan plan; /* for choices of servers */
    struct progress *progress;
};

/** Carry out all moves. @return TOOL_OK, or TOOL_FAILED: some did not end. */
int moves_run(struct moves *moves);

/** For moves_run(): take the next missing step of one move. */
void move_step(struct moves *moves, struct move *move);

/** For moves_run(): print what each move waits for, and then `why`. */
void moves_say_waits(const struct moves *moves, const char *why);

#endif
