/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The steps of one move. Each turn reads the target's state and the map, and
 * takes the next missing step. So it is safe if another command, or a failover,
 * has changed either meanwhile.
 */
#include "admin/placement/move.h"

#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include <capstan/cluster.h>

#include "admin/placement/survey.h"
#include "console/progress.h"
#include "console/tool.h"

#define HAND_OVER_MS 20000   /* patience with a copy that is to hand over */
#define AWAY_NS 10000000000u /* then another server is chosen, if it may */
#define SILENT_NS                                                              \
    60000000000u /* then a move is given up: it can be repeated                \
                  */
#define CHECK_NS                                                               \
    3600000000000u /* a command that does not wait takes a check so old */
#define PORT_SKIPS                                                             \
    16u /* after a copy that did not start: its port may be taken */

[[gnu::format(printf, 3, 4)]] static void
say(const struct moves *moves, const struct move *move, const char *format, ...)
{
    va_list args;

    if (moves->is_quiet)
        return;
    progress_clear(moves->progress);
    printf("target %u: ", move->target);
    va_start(args, format);
    vprintf(format, args);
    va_end(args);
    putchar('\n');
    fflush(stdout);
}

[[gnu::format(printf, 2, 3)]] static void fail(struct move *move,
                                               const char *format, ...)
{
    char object[32], text[CAPSTAN_ERROR_TEXT_MAX];
    va_list args;

    snprintf(object, sizeof(object), "target %u", move->target);
    va_start(args, format);
    vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    tool_error(object, "%s", text);
    move->state = MOVE_FAILED;
}

/* Mark a move as waiting, and record the reason. Does not block.
 * @param is_silent  it waits for a peer that does not answer, and fails after
 * SILENT_NS. */
[[gnu::format(printf, 3, 4)]] static void
wait_for(struct move *move, bool is_silent, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    vsnprintf(move->waits_for, sizeof(move->waits_for), format, args);
    va_end(args);
    move->state = MOVE_WAITS;
    if (!is_silent)
        move->since_ns = 0;
    else if (move->since_ns == 0)
        move->since_ns = tool_now_ns();
    else if (tool_now_ns() - move->since_ns > SILENT_NS)
        fail(move, "%s. The command can be given again%s", move->waits_for,
             move->is_removal ? ""
                              : "; `capstan target remove-copy` takes a copy "
                                "away that cannot start");
}

/* Apply edits to the map in etcd; on an error the move fails.
 * @return true if it took effect; else a later turn decides anew. */
static bool edit(struct moves *moves, struct move *move,
                 const struct cluster_edit *edits, size_t count)
{
    int rc = shared_map_change(moves->map, edits, count);

    if (rc < 0)
        move->state = MOVE_FAILED;
    else if (rc > 0)
        wait_for(move, false, "the map, or who serves it, has just changed");
    return rc == 0;
}

/*
 * Choosing a server.
 */

/* True if the map marks a server as leaving, which another command may have
 * done since it was chosen. */
static bool is_leaving(const struct moves *moves, const char *name)
{
    const struct cluster_server *server =
        cluster_server(moves->map->cluster, name);

    return server != NULL && server->is_leaving;
}

static void exclude(struct placement_plan *plan, const char *name,
                    bool is_excluded)
{
    const struct cluster_server *server =
        name != NULL ? cluster_server(plan->cluster, name) : NULL;

    if (server != NULL)
        plan->servers[server - plan->cluster->servers].is_leaving = is_excluded;
}

static const struct plan_disk *choose_disk(struct moves *moves,
                                           const struct move *move)
{
    const struct plan_disk *disk;

    exclude(&moves->plan, moves->leaves, true);
    for (unsigned i = 0; i < move->navoids; i++)
        exclude(&moves->plan, move->avoids[i], true);
    disk = plan_place(&moves->plan, move->target, move->from);
    for (unsigned i = 0; i < move->navoids; i++)
        exclude(&moves->plan, move->avoids[i], false);
    return disk;
}

/* A server that could take the copy if it answered, or NULL. */
static const char *find_silent(const struct moves *moves,
                               const struct copy_status *status)
{
    const struct placement_plan *plan = &moves->plan;

    for (unsigned i = 0; i < plan->cluster->servers_count; i++)
        if (!plan->servers[i].has_answered && !plan->servers[i].is_leaving &&
            !plan->cluster->servers[i].is_leaving &&
            copy_status_on(status, plan->cluster->servers[i].name) == NULL)
            return plan->cluster->servers[i].name;
    return NULL;
}

/* Choose the server and disk of the new copy.
 * @return false: the move waits for a silent server, or has failed. */
static bool choose_server(struct moves *moves, struct move *move,
                          const struct copy_status *status)
{
    const struct plan_disk *disk = NULL;
    const char *silent;

    if (moves->plan.cluster != NULL)
        disk = choose_disk(moves, move);
    if (disk == NULL || copy_status_on(status, disk->server->name) != NULL ||
        is_leaving(moves, disk->server->name)) {
        if (survey_take(moves->map, NULL, SURVEY_NS, &moves->plan) != 0) {
            plan_fini(&moves->plan);
            move->state = MOVE_FAILED;
            return false;
        }
        disk = choose_disk(moves, move);
    }
    if (disk == NULL && moves->map->session != NULL) {
        plan_take_trash(&moves->plan, survey_trash(moves->map->session));
        disk = choose_disk(moves, move);
    }
    if (disk != NULL) {
        move->to = disk->server->name;
        move->disk = disk->directory;
        return true;
    }
    silent = find_silent(moves, status);
    if (silent != NULL)
        wait_for(move, true,
                 "server %s, which could take a copy, does not answer", silent);
    else
        fail(move, "there is no other server that could take a copy, and has "
                   "room for it");
    return false;
}

/*
 * Steps.
 */

/* True if the copy is in sync; otherwise the move waits for it. */
static bool is_filled(struct move *move, const struct copy_status *status,
                      const struct capstan_copy *copy)
{
    move->lacking = copy_is_synced(copy) ? 0 : status->lacking;
    if (copy_is_synced(copy))
        return true;
    move->is_checked = false;
    if (copy->rc != 0)
        wait_for(move, true, "the copy on server %s does not answer: %.200s",
                 copy->server, copy->error);
    else if (status->leader == NULL)
        wait_for(move, true, "no copy serves it");
    else if (copy->state != CAPSTAN_COPY_FILLED)
        wait_for(move, true,
                 "server %s does not fill the copy on server %s%s%.200s",
                 status->leader->server, copy->server,
                 copy->error[0] != '\0' ? ": " : " yet", copy->error);
    else
        wait_for(move, false, "the copy on server %s is being filled",
                 copy->server);
    return false;
}

/* True if the old copy may go although the check has found damage: with
 * --force, or if it took part in the check, so that nothing is lost with it. */
static bool may_leave_damage(const struct moves *moves, struct move *move,
                             const struct capstan_copy *old,
                             const struct capstan_verify *check)
{
    char object[32];

    if ((check->copies >> old->copy & 1) || moves->is_forced) {
        snprintf(object, sizeof(object), "target %u", move->target);
        tool_error(object, "warning: files are damaged on all copies in sync; "
                           "`capstan scrub` names them");
        return true;
    }
    move->has_damage = true;
    fail(move,
         "inode %016" PRIx64
         " is damaged, and the copy on server %s may have it "
         "whole: start that server, or give its copy up by `capstan target "
         "remove-copy %u --copy %u`",
         check->ino, old->server, move->target, old->copy);
    return false;
}

/* True if the copy can take part in a check, now or soon. */
static bool may_take_part(const struct capstan_copy *copy)
{
    return copy_is_synced(copy) || copy->state == CAPSTAN_COPY_FILLED ||
           (copy->state == CAPSTAN_COPY_BEHIND &&
            strcmp(copy->error, CAPSTAN_COPY_FULL) != 0);
}

/* Start or poll the verification of the copies. True once it shows that the
 * remaining ones have all intact data of `old`. Otherwise the move waits, or
 * has failed. */
static bool is_checked(const struct moves *moves, struct move *move,
                       const struct copy_status *status,
                       const struct capstan_copy *old)
{
    struct capstan_session *session = moves->map->session;
    const struct capstan_copy *next =
        copy_status_replacement(status, old->copy);
    struct capstan_verify check;
    int rc;

    if (move->is_checked)
        return true;
    if (move->check_ns == 0) {
        move->check_ns = tool_now_ns();
        if (!moves->is_left)
            say(moves, move, "its copies are checked");
    }
    rc = capstan_target_verify(
        session, move->target, old->copy,
        moves->is_left ? CHECK_NS : tool_now_ns() - move->check_ns, &check);
    if (rc != 0) {
        wait_for(move, true, "its copies cannot be checked: %.200s",
                 capstan_session_error(session));
        return false;
    }
    if (!check.is_done || (next != NULL && copy_is_synced(next) &&
                           !(check.copies >> next->copy & 1))) {
        wait_for(move, check.steps == move->check_steps,
                 "its copies are being checked: %u %%", check.permille / 10);
        move->check_steps = check.steps;
        return false;
    }
    if (!(check.copies >> old->copy & 1) && may_take_part(old)) {
        wait_for(move, old->state != CAPSTAN_COPY_FILLED,
                 "the copy on server %s is to take part in the check",
                 old->server);
        return false;
    }
    move->is_checked =
        check.damaged == 0 || may_leave_damage(moves, move, old, &check);
    return move->is_checked;
}

/* Hand the target over to another copy. @return true when that one serves. */
static bool hand_over(const struct moves *moves, struct move *move,
                      const struct copy_status *status)
{
    struct capstan_session *session = moves->map->session;
    const struct capstan_copy *heir =
        copy_status_replacement(status, move->from);
    int rc;

    for (size_t i = 0; i < status->count; i++)
        if ((heir == NULL || !copy_is_synced(heir)) &&
            status->copies[i].copy != move->from)
            heir = &status->copies[i];
    if (heir == NULL || !copy_is_synced(heir)) {
        fail(move,
             "the copy on server %s serves it, and no other has "
             "everything",
             status->leader->server);
        return false;
    }
    capstan_session_set_timeout(session, HAND_OVER_MS);
    rc = capstan_copy_lead(session, move->target, heir->copy, 0);
    capstan_session_set_timeout(session, MOVE_LOOK_MS);
    if (rc != 0)
        wait_for(move, true, "it is to be handed over to server %s: %.200s",
                 heir->server, capstan_session_error(session));
    else
        say(moves, move, "the copy on server %s serves it now", heir->server);
    return rc == 0;
}

/* True if the old copy is to be deleted. The command that began a replacement
 * decides that, not the one that ends it. */
static bool discards(const struct moves *moves, const struct move *move,
                     const struct copy_status *status)
{
    const struct capstan_copy *next =
        copy_status_replacement(status, move->from);
    const struct cluster_target *entry =
        next != NULL
            ? cluster_copy(moves->map->cluster, move->target, next->copy)
            : NULL;

    return next != NULL && !move->is_removal ? entry != NULL && entry->discards
                                             : move->discards;
}

/* Remove the old copy from the map, after any verification and handover that it
 * needs. If `to` is set, the same edit adds a new copy there. */
static void let_go(struct moves *moves, struct move *move,
                   const struct copy_status *status,
                   const struct capstan_copy *old, const char *to)
{
    const struct cluster_edit edits[] = {
        {.target = move->target,
         .is_removal = true,
         .copy = old->copy,
         .discards = to == NULL && discards(moves, move, status)},
        {.target = move->target,
         .server = to,
         .directory = move->directory,
         .service = move->service,
         .disk = move->disk,
         .replaces = CAPSTAN_COPY_NONE}};

    if ((copy_is_synced(old) || move->check_ns != 0 ||
         (to == NULL && !move->is_removal)) &&
        !is_checked(moves, move, status, old))
        return;
    if (old == status->leader && !hand_over(moves, move, status))
        return;
    if (!edit(moves, move, edits, to != NULL ? 2 : 1))
        return;
    say(moves, move,
        edits[0].discards
            ? "server %s deletes %s"
            : "server %s has no copy any more; %s there can be deleted",
        old->server, old->directory);
    if (to == NULL)
        move->state = MOVE_ENDED;
    else
        wait_for(move, false, "the copy on server %s begins", to);
}

static void add(struct moves *moves, struct move *move, const char *to)
{
    const struct cluster_edit one = {.target = move->target,
                                     .server = to,
                                     .directory = move->directory,
                                     .service = move->service,
                                     .disk = move->disk,
                                     .skips = move->navoids * PORT_SKIPS,
                                     .fill_mib_s = moves->fill_mib_s,
                                     .discards = move->discards,
                                     .replaces = move->from};

    if (is_leaving(moves, to)) {
        fail(move,
             "server %s is being emptied; `capstan target cancel` ends that",
             to);
        return;
    }
    if (!edit(moves, move, &one, 1))
        return;
    say(moves, move, "server %s gets a copy", to);
    wait_for(move, false, "the copy on server %s begins", to);
}

static void step_removal(struct moves *moves, struct move *move,
                         const struct copy_status *status,
                         const struct capstan_copy *old)
{
    if (status->count == 1)
        fail(move, "it has no other copy");
    else if (status->leader == NULL)
        wait_for(move, true, "no copy serves it");
    else if (copy_is_synced(old) && !moves->is_forced)
        fail(move,
             "%u copies would be in sync instead of %u; --force removes "
             "the one on server %s all the same",
             status->nsynced - 1, status->nsynced, old->server);
    else
        let_go(moves, move, status, old, NULL);
}

/* End the move once this copy is in sync: it is the new one, which this or an
 * earlier run of the command has added. */
static void end_filled(const struct moves *moves, struct move *move,
                       const struct copy_status *status,
                       const struct capstan_copy *copy)
{
    if (!is_filled(move, status, copy))
        return;
    move->state = MOVE_ENDED;
    say(moves, move, "the copy on server %s is in sync", copy->server);
}

/* Begin a replacement that has no new copy yet. */
static void begin_replacement(struct moves *moves, struct move *move,
                              const struct copy_status *status,
                              const struct capstan_copy *old)
{
    bool is_same, is_full = status->count == CAPSTAN_COPIES_MAX;
    const struct capstan_copy *there =
        move->to != NULL ? copy_status_on(status, move->to) : NULL;
    const char *to;

    if (move->is_free &&
        (move->to == NULL || (there != NULL && there != old) ||
         is_leaving(moves, move->to)) &&
        !choose_server(moves, move, status))
        return;
    to = move->to;
    is_same = strcmp(to, old->server) == 0;
    if (is_same && move->directory == NULL && move->disk == NULL)
        fail(move,
             "server %s has that copy already; --directory puts it on "
             "another of its disks",
             to);
    else if (is_same && move->directory != NULL &&
             strcmp(move->directory, old->directory) == 0)
        end_filled(moves, move, status, old);
    else if (!is_same && copy_status_on(status, to) != NULL)
        fail(move, "server %s has another copy of it already", to);
    else if (copy_is_synced(old) ? is_full && moves->is_forced
                                 : is_full || (!move->discards && old->rc != 0))
        let_go(moves, move, status, old, to);
    else if (is_full)
        fail(move,
             "it cannot have more copies, so a copy in sync would go "
             "before the new one is filled; --force does it all the same");
    else
        add(moves, move, to);
}

/* Remove a new copy that does not answer, and try another server or port. */
static void turn_elsewhere(struct moves *moves, struct move *move,
                           const struct capstan_copy *next)
{
    const struct cluster_edit undo = {.target = move->target,
                                      .is_removal = true,
                                      .copy = next->copy,
                                      .discards = move->discards};

    if (!edit(moves, move, &undo, 1))
        return;
    say(moves, move, "server %s does not answer, and gets no copy",
        next->server);
    if (moves->is_planned && move->navoids > 0) {
        fail(move,
             "server %s runs, but its new copy is not reached at the address "
             "%.100s: %.200s; `capstan check` tells more",
             next->server, next->node, next->error);
        return;
    }
    move->avoids[move->navoids++] = next->server;
    move->to = moves->is_planned ? next->server : NULL; /* with another port */
    wait_for(move, false, "another server is chosen");
}

/* True if the new copy may be dropped: it is not the primary, and has nothing
 * that the old one lacks. */
static bool may_give_up(const struct copy_status *status,
                        const struct capstan_copy *old,
                        const struct capstan_copy *next)
{
    return next != status->leader &&
           (copy_is_synced(old) || !copy_is_synced(next));
}

static void give_up(struct moves *moves, struct move *move,
                    const struct copy_status *status,
                    const struct capstan_copy *next)
{
    const struct cluster_edit undo = {.target = move->target,
                                      .is_removal = true,
                                      .copy = next->copy,
                                      .discards = true};

    if ((copy_is_synced(next) || move->check_ns != 0) &&
        !is_checked(moves, move, status, next))
        return;
    if (!edit(moves, move, &undo, 1))
        return;
    say(moves, move, "its move to server %s is given up", next->server);
    move->state = MOVE_ENDED;
}

/* Write this command's rate limit for the fill into the map: the command that
 * began it may have had another one.
 * @return false: nothing was to be changed. */
static bool change_rate(struct moves *moves, struct move *move,
                        const struct capstan_copy *next)
{
    const struct cluster_target *entry =
        cluster_copy(moves->map->cluster, move->target, next->copy);
    const struct cluster_edit rate = {.kind = CLUSTER_EDIT_RATE,
                                      .target = move->target,
                                      .copy = next->copy,
                                      .fill_mib_s = moves->fill_mib_s};

    if (move->has_rate || entry == NULL || copy_is_synced(next) ||
        entry->fill_mib_s == moves->fill_mib_s)
        return false;
    move->has_rate = edit(moves, move, &rate, 1);
    if (move->has_rate)
        wait_for(move, false, "the copy on server %s is being filled",
                 next->server);
    return true;
}

static void step_replacement(struct moves *moves, struct move *move,
                             const struct copy_status *status,
                             const struct capstan_copy *old)
{
    const struct capstan_copy *next =
        copy_status_replacement(status, old->copy);

    if (status->leader == NULL)
        wait_for(move, true, "no copy serves it");
    else if (next == NULL && moves->is_cancel)
        move->state = MOVE_ENDED;
    else if (next != NULL &&
             (moves->is_cancel || is_leaving(moves, next->server)) &&
             may_give_up(status, old, next))
        give_up(moves, move, status, next);
    else if (next == NULL)
        begin_replacement(moves, move, status, old);
    else if (next->rc != 0 && !copy_is_synced(next) && move->is_free &&
             move->navoids < MOVE_AVOIDS_MAX && move->since_ns != 0 &&
             tool_now_ns() - move->since_ns > AWAY_NS)
        turn_elsewhere(moves, move, next);
    else if (!change_rate(moves, move, next) && is_filled(move, status, next))
        let_go(moves, move, status, old, NULL);
}

static void step_addition(struct moves *moves, struct move *move,
                          const struct copy_status *status)
{
    const struct capstan_copy *copy;

    if (move->to == NULL && move->from == CAPSTAN_COPY_NONE &&
        !choose_server(moves, move, status))
        return;
    copy = move->to != NULL ? copy_status_on(status, move->to) : NULL;
    if (copy == NULL && move->from != CAPSTAN_COPY_NONE && move->is_free)
        move->state = MOVE_ENDED; /* another command has taken it elsewhere */
    else if (copy == NULL && move->from != CAPSTAN_COPY_NONE &&
             move->to != NULL)
        fail(move, "it has no copy %u", move->from);
    else if (copy == NULL && move->to != NULL)
        add(moves, move, move->to);
    else if (copy == NULL)
        move->state = MOVE_ENDED;
    else
        end_filled(moves, move, status, copy);
}

void move_step(struct moves *moves, struct move *move)
{
    const struct capstan_copy *old;
    struct copy_status status;

    if (copy_status_ask(moves->map->session, move->target, &status) != 0) {
        move->state = MOVE_FAILED;
        return;
    }
    old = copy_status_find(&status, move->from);
    if (old != NULL && move->is_removal)
        step_removal(moves, move, &status, old);
    else if (old != NULL)
        step_replacement(moves, move, &status, old);
    else if (move->is_removal) {
        move->state = MOVE_ENDED;
        say(moves, move, "that copy is gone");
    } else
        step_addition(moves, move, &status);
}

void moves_say_waits(const struct moves *moves, const char *why)
{
    for (unsigned i = 0; i < moves->count; i++)
        if (moves->list[i].state == MOVE_WAITS)
            say(moves, &moves->list[i], "%s", moves->list[i].waits_for);
    progress_clear(moves->progress);
    if (!moves->is_quiet)
        puts(why);
}
