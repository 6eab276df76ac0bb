/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Drives a list of moves in turns, a few at a time, and shows their progress.
 */
#include "admin/placement/move.h"

#include <stdlib.h>
#include <string.h>

#include <capstan/map.h>

#include "base/thread.h"
#include "console/progress.h"
#include "console/tool.h"

#define TURN_NS 300000000
#define MAP_NS 5000000000u /* for servers to read a new map */
#define PARTS 1000u

static unsigned count_in(const struct moves *moves, enum move_state state)
{
    unsigned n = 0;

    for (unsigned i = 0; i < moves->count; i++)
        n += moves->list[i].state == state;
    return n;
}

static void show_progress(const struct moves *moves)
{
    uint64_t done = 0, shown = moves->progress->done;

    for (unsigned i = 0; i < moves->count; i++)
        done += moves->list[i].state <= MOVE_WAITS
                    ? PARTS - moves->list[i].lacking
                    : PARTS;
    progress_add(moves->progress, done > shown ? done - shown : 0);
}

static bool is_due(const struct moves *moves, const struct move *move)
{
    if (move->state != MOVE_BEGINS || moves->at_once == 0)
        return move->state <= MOVE_WAITS;
    for (unsigned i = 0; i < moves->count; i++)
        if (moves->list[i].state == MOVE_WAITS &&
            moves->list[i].target == move->target)
            return false;
    return count_in(moves, MOVE_WAITS) < moves->at_once;
}

/* True when all moves have ended or failed, or after an interrupt. */
static bool is_over(const struct moves *moves)
{
    if (count_in(moves, MOVE_BEGINS) + count_in(moves, MOVE_WAITS) == 0)
        return true;
    if (tool_interrupted()) {
        moves_say_waits(moves,
                        "interrupted; the same command goes on from here");
        return true;
    }
    return false;
}

/* True if a target answers with an older map than the command's. */
static bool lacks_map(const struct moves *moves, uint16_t target)
{
    char ignored[CLUSTER_TEXT_MAX], *text = NULL;
    struct cluster *map = NULL;
    bool lacks = capstan_target_map(moves->map->session, target, &text) == 0 &&
                 cluster_parse(text, strlen(text), "", &map, ignored) == 0 &&
                 cluster_is_outdated(map, moves->map->cluster);

    cluster_destroy(&map);
    free(text);
    return lacks;
}

/* `capstan status` asks the targets, so it shows a move only once they know of it. */
static void await_map(const struct moves *moves)
{
    uint64_t until_ns = tool_now_ns() + MAP_NS;

    for (unsigned i = 0; i < moves->count; i++)
        while (moves->list[i].state == MOVE_WAITS && tool_now_ns() < until_ns &&
               !tool_interrupted() && lacks_map(moves, moves->list[i].target))
            thread_sleep(TURN_NS / 6);
}

static int run(struct moves *moves)
{
    struct move *move;

    capstan_session_set_timeout(moves->map->session, MOVE_LOOK_MS);
    for (unsigned i = 0; i < moves->count; i++)
        moves->list[i].lacking = PARTS;
    progress_start_count(moves->progress, "of 1000 parts copied");
    moves->progress->total = (uint64_t)PARTS * moves->count;
    while (!is_over(moves)) {
        if (shared_map_read(moves->map) != 0)
            return TOOL_FAILED;
        for (unsigned i = 0; i < moves->count && !tool_interrupted(); i++) {
            move = &moves->list[i];
            if (is_due(moves, move))
                move_step(moves, move);
        }
        show_progress(moves);
        if (moves->is_left && count_in(moves, MOVE_WAITS) > 0 &&
            count_in(moves, MOVE_BEGINS) == 0) {
            await_map(moves);
            moves_say_waits(
                moves, "the same command does what is left, and waits for it");
            return TOOL_OK;
        }
        if (count_in(moves, MOVE_WAITS) > 0)
            thread_sleep(TURN_NS);
    }
    progress_stop(moves->progress);
    return count_in(moves, MOVE_ENDED) == moves->count ? TOOL_OK : TOOL_FAILED;
}

int moves_run(struct moves *moves)
{
    struct progress progress;
    int rc;

    moves->progress = &progress;
    rc = run(moves);
    moves->progress = NULL;
    plan_fini(&moves->plan);
    return rc;
}
