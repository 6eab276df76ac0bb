/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Replaces lost copies.
 *
 * A copy is away if it does not answer here and its primary does not have it in
 * sync. Once it has been away for the set time, the map gets a copy that
 * replaces it. When that is in sync, the lost one leaves the map. Until then it
 * stays, since it may be the only one left if its host returns.
 *
 * If the copy's server still answers, its disk is dead. Then the wait is
 * shorter, and its host does not count as away.
 *
 * Nothing happens to a target without a primary or with one copy; nor without
 * etcd; nor while several hosts are away, more than one in ten. That is more
 * likely a failure of the network, and may be on our side.
 */
#include "agents/upkeep/upkeep.h"

#include "admin/placement/move.h"
#include "admin/placement/survey.h"

#include <capstan/cluster.h>

#include <stdlib.h>
#include <string.h>

#define HOSTS_SHARE 10
#define START_SEC 60 /* a replacement has so long at least to answer */
#define ASK_SEC                                                                \
    30 /* between surveys for a copy: each makes all servers write to etcd */

struct absence {
    uint16_t target;
    unsigned copy;
    uint64_t since_ns;
    uint64_t alive_ns; /* its server has answered since then; 0: it does not */
    uint64_t asked_ns; /* when that was last found out; 0: never */
};

struct look {
    struct capstan_session *session;
    struct capstan_copies *targets;
    size_t count;
    struct shared_map *map;
    struct placement_plan
        survey; /* of the servers; taken when a copy is away */
    const struct absences *before;
    struct absences now;
    const char **away; /* hosts */
    size_t naway;
    struct move *moves; /* one a target at most */
    unsigned nmoves;
};

void repair_forget(struct absences *absences)
{
    free(absences->list);
    *absences = (struct absences){0};
}

static void add_name(const char **names, size_t *count, const char *name)
{
    size_t i = 0;

    while (i < *count && strcmp(names[i], name) != 0)
        i++;
    if (i == *count)
        names[(*count)++] = name;
}

/* Count the hosts that have copies. Uses `away` as scratch space. */
static size_t count_hosts(struct look *look)
{
    size_t n = 0;

    for (size_t i = 0; i < look->count; i++)
        for (size_t j = 0; j < look->targets[i].count; j++)
            add_name(look->away, &n, look->targets[i].copies[j].node);
    return n;
}

static uint64_t seconds_since(uint64_t ns)
{
    return ns != 0 ? (tool_now_ns() - ns) / 1000000000u : 0;
}

static const struct absence *note_absence(struct look *look, uint16_t target,
                                          const struct capstan_copy *copy)
{
    struct absence *absence = &look->now.list[look->now.count++];

    *absence = (struct absence){target, copy->copy, tool_now_ns(), 0, 0};
    for (size_t i = 0; i < look->before->count; i++)
        if (look->before->list[i].target == target &&
            look->before->list[i].copy == copy->copy)
            *absence = look->before->list[i];
    if (absence->asked_ns != 0 && seconds_since(absence->asked_ns) < ASK_SEC)
        return absence;
    absence->asked_ns = tool_now_ns();
    if (!survey_finds(look->map, &look->survey, copy->server))
        absence->alive_ns = 0;
    else if (absence->alive_ns == 0)
        absence->alive_ns = tool_now_ns();
    return absence;
}

/* Record a target's absent copies, and queue the move that is due, if any. On
 * one machine each server counts as a host. */
static void assess_target(struct look *look, const struct capstan_copies *all,
                          uint64_t after, bool has_hosts)
{
    struct copy_status status = {.target = all->target, .count = all->count};
    struct move move = {.target = all->target, .from = CAPSTAN_COPY_NONE};
    bool is_served = false;

    memcpy(status.copies, all->copies, sizeof(status.copies));
    for (size_t i = 0; i < all->count; i++)
        capstan_copy_place(look->session, all->target, i, &status.places[i]);
    for (size_t i = 0; i < all->count; i++) {
        const struct capstan_copy *copy = &status.copies[i];
        const struct capstan_copy *next =
            copy_status_replacement(&status, copy->copy);
        bool is_new =
            status.places[i].replaces != CAPSTAN_COPY_NONE &&
            copy_status_find(&status, status.places[i].replaces) != NULL;
        const struct absence *absence;

        is_served |= copy->rc == 0 && copy->leads;
        if (next != NULL && copy_is_synced(next) &&
            move.from == CAPSTAN_COPY_NONE)
            move = (struct move){.target = all->target, .from = copy->copy};
        if (copy->rc == 0 || copy_is_synced(copy))
            continue;
        absence = note_absence(look, all->target, copy);
        if (is_new && seconds_since(absence->since_ns) < START_SEC)
            continue;
        if (absence->alive_ns == 0)
            add_name(look->away, &look->naway,
                     has_hosts ? copy->node : copy->server);
        if ((next == NULL || next->state == CAPSTAN_COPY_EMPTY) &&
            (seconds_since(absence->since_ns) >= after ||
             seconds_since(absence->alive_ns) >= REPAIR_DISK_SEC))
            move = (struct move){.target = all->target,
                                 .from = copy->copy,
                                 .is_removal = is_new,
                                 .is_free = !is_new,
                                 .discards = true};
    }
    if (is_served && move.from != CAPSTAN_COPY_NONE)
        look->moves[look->nmoves++] = move;
}

static int assess_targets(struct look *look, struct shared_map *map,
                          uint64_t after)
{
    struct moves moves = {.map = map, .list = look->moves, .is_left = true};
    size_t hosts = count_hosts(look);

    for (size_t i = 0; i < look->count; i++)
        if (look->targets[i].count > 1)
            assess_target(look, &look->targets[i], after, hosts > 1);
    if (look->nmoves == 0)
        return REPAIR_FREE;
    if (look->naway > 1 && look->naway > hosts / HOSTS_SHARE)
        return REPAIR_MANY_AWAY;
    moves.count = look->nmoves;
    moves_run(&moves);
    fflush(stdout);
    for (unsigned i = 0; i < moves.count; i++)
        if (moves.list[i].is_free && moves.list[i].state == MOVE_FAILED)
            return REPAIR_NO_ROOM;
    for (unsigned i = 0; i < moves.count; i++)
        if (moves.list[i].has_damage)
            return REPAIR_DAMAGE;
    return REPAIR_FREE;
}

static int look_at_all(struct look *look, struct shared_map *map,
                       uint64_t after)
{
    size_t room = look->count * CAPSTAN_COPIES_MAX;
    struct capstan_target target;

    look->targets = calloc(look->count, sizeof(*look->targets));
    look->moves = calloc(look->count, sizeof(*look->moves));
    look->now.list = calloc(room, sizeof(*look->now.list));
    look->away = calloc(room, sizeof(*look->away));
    if (look->targets == NULL || look->moves == NULL ||
        look->now.list == NULL || look->away == NULL)
        return -1;
    for (size_t i = 0; i < look->count; i++) {
        capstan_target_info(look->session, i, &target);
        look->targets[i].target = target.id;
    }
    if (capstan_cluster_copies(look->session, look->targets, look->count) != 0)
        return -1;
    return assess_targets(look, map, after);
}

/* Run one round of repair. If it fails, all absences are timed anew. */
int repair_look(struct capstan_session *session, struct absences *absences,
                uint64_t after)
{
    struct look look = {.session = session,
                        .count = capstan_target_count(session),
                        .before = absences};
    struct shared_map map;
    int hold = shared_map_open(&map, session);

    look.map = &map;
    map.is_quiet = true; /* the servers say that etcd is silent */
    if (hold == 0)
        hold = shared_map_read(&map);
    if (hold == 0)
        hold = look_at_all(&look, &map, after);
    plan_fini(&look.survey);
    shared_map_close(&map);
    free(look.targets);
    free(look.moves);
    free(look.away);
    repair_forget(absences);
    *absences = look.now;
    return hold;
}
