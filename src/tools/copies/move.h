/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Put copies of targets elsewhere, or make or remove some.
 *
 * The happy path of a replacement: the map gets the new copy; the target fills
 * it; the copies that stay are checked, and mended from the old one; if that
 * serves, it hands over to the new one; the old one leaves the map. A copy that
 * is lost leaves at once, unless it is to be deleted.
 *
 * All that a move must remember is in the map, so a command that was stopped
 * goes on when it is given again, also on another host.
 *
 * Threads  one.
 * Failure  said on stderr; the other moves go on.
 */
#ifndef CAPSTAN_TOOLS_COPIES_MOVE_H
#define CAPSTAN_TOOLS_COPIES_MOVE_H

#include "tools/copies/map.h"
#include "tools/copies/plan.h"
#include "tools/copies/scene.h"

#define MOVE_AVOIDS_MAX 8u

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

    bool is_free; /* `to` was not given: another will do, but for those that */
    const char *avoids[MOVE_AVOIDS_MAX]; /* did not answer */
    unsigned navoids;

    enum move_state state;
    bool has_rate; /* it was set once: two commands do not take turns */
    char waits_for[CAPSTAN_ERROR_TEXT_MAX];
    uint64_t since_ns; /* it has waited for something that does not answer */
    unsigned lacking;  /* of 1000 parts of the new copy */

    uint64_t check_ns;    /* when it first asked for the check; 0: not yet */
    uint64_t check_steps; /* as the target last told */
    bool is_checked;
    bool has_damage; /* it has failed for damage that the old copy may mend */
};

struct moves {
    struct shared_map *map;
    struct move *list;
    unsigned count;
    const char *leaves; /* drain: the server that no copy may go to; or NULL */
    bool is_forced;     /* though fewer copies are in sync then */
    bool is_cancel;     /* replacements are given up, where that loses nothing */
    bool is_planned;    /* a move is of use only if it goes where it was to go */
    bool is_left;       /* do not wait until copies are in sync */
    bool is_quiet;      /* print failures alone */
    unsigned at_once;   /* moves under way, one of a target; 0: all */
    uint32_t fill_mib_s; /* of each replacement; 0: no limit */

    struct plan plan; /* for choices of servers; moves_run() makes and ends it */
};

/** Carry all out. @return TOOL_OK, or TOOL_FAILED: some are not over. */
int moves_run(struct moves *moves);

#endif
