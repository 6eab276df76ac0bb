/* SPDX-License-Identifier: BSD-3-Clause */
#include "admin/placement/balance.h"

#include <stdlib.h>
#include <string.h>

#include "base/mem.h"
#include "admin/placement/survey.h"
#include "base/thread.h"
#include "console/tool.h"

#define WAIT_NS (30 * NS_PER_SEC) /* for a server's report */
#define ROUNDS_MAX 16             /* with moves */
#define HAND_OVER_MS 20000
#define SYNC_NS (30 * NS_PER_SEC) /* for copies that have just changed roles */
#define PAUSE_NS 200000000

enum outcome { FAILED = -1, DONE, AGAIN };

/*
 * Moves.
 */

static void add_move(struct balance *balance, struct moves *moves,
                     unsigned index, const struct cluster_target *old,
                     const struct cluster_server *to, const char *disk)
{
    struct move *move = &moves->list[moves->count++];

    *move = (struct move){.target = old->id,
                          .from = old->copy,
                          .to = to->name,
                          .disk = disk,
                          .is_free = true,
                          .discards = true};
    if (balance->tell != NULL)
        balance->tell(balance->ctx, move, old->server->name,
                      balance->plan.targets[index].bytes);
}

/* List the moves that an interrupted command has left in the map. */
static void list_begun(struct balance *balance, struct moves *moves)
{
    const struct cluster *cluster = balance->plan.cluster;
    const struct cluster_target *copy, *old;

    for (unsigned i = 0; i < cluster->ntargets; i++)
        for (copy = cluster->targets[i]; copy != NULL; copy = copy->next) {
            old = cluster_copy(cluster, copy->id, copy->replaces);
            if (old != NULL)
                add_move(balance, moves, i, old, copy->server, NULL);
        }
}

static int list_planned(struct balance *balance, struct moves *moves)
{
    const struct cluster *cluster = balance->plan.cluster;
    uint16_t homeless = plan_balance(&balance->plan);

    if (homeless != 0)
        return tool_fail(
            "no other server has room",
            "target %u needs %llu MiB on one without a copy of it; "
            "`capstan server add` gives the cluster more",
            homeless,
            (unsigned long long)(plan_bytes(&balance->plan, homeless) >> 20));
    for (unsigned i = 0; i < cluster->ntargets; i++)
        for (const struct cluster_target *old = cluster->targets[i];
             old != NULL; old = old->next) {
            const struct plan_copy *copy =
                &balance->plan.targets[i].copies[old->copy];

            if (copy->disk != copy->home)
                add_move(balance, moves, i, old, copy->disk->server,
                         copy->disk->directory);
        }
    return 0;
}

static enum outcome move_copies(struct balance *balance)
{
    struct moves moves = {
        .map = balance->map,
        .list = mem_calloc((size_t)balance->plan.cluster->ntargets * COPIES_MAX,
                           sizeof(struct move)),
        .leaves = balance->leaves != NULL ? balance->leaves[0] : NULL,
        .at_once = balance->at_once,
        .is_planned = balance->leaves == NULL,
        .is_quiet = balance->is_quiet};
    int rc = moves.list != NULL ? 0 : -1;

    if (rc == 0)
        list_begun(balance, &moves);
    if (rc == 0 && (moves.count == 0 || balance->is_dry))
        rc = list_planned(balance, &moves);
    if (balance->mib_s != 0 && moves.count > 0) {
        moves.at_once =
            moves.count < moves.at_once ? moves.count : moves.at_once;
        if (balance->mib_s < moves.at_once)
            moves.at_once = balance->mib_s;
        moves.fill_mib_s = balance->mib_s / moves.at_once;
    }
    if (rc == 0 && moves.count > 0 && !balance->is_dry)
        rc = moves_run(&moves) == TOOL_OK ? AGAIN : FAILED;
    free(moves.list);
    return rc;
}

/*
 * Servers.
 */

static int survey(struct balance *balance)
{
    const struct placement_plan *plan = &balance->plan;
    bool was_silent = balance->has_silent;
    int rc = 0;

    if (shared_map_read(balance->map) != 0 ||
        survey_take(balance->map, balance->leaves,
                    was_silent ? SURVEY_NS : WAIT_NS, &balance->plan) != 0)
        return -1;
    /* A lost server is removed though another one is lost too. */
    for (unsigned i = 0; i < plan->cluster->servers_count; i++) {
        const char *name = plan->cluster->servers[i].name;

        if (plan->servers[i].has_answered || plan->servers[i].is_leaving ||
            plan->cluster->servers[i].is_leaving)
            continue;
        balance->has_silent = true;
        if (balance->leaves == NULL) {
            tool_error(name, "the server does not answer: start it, or take it "
                             "away by `capstan server remove`");
            rc = -1;
        } else if (!was_silent) {
            tool_error(name, "the server does not answer, and gets no copy");
        }
    }
    return rc;
}

/* Remove discarded copies from the map once their servers have deleted them. */
static enum outcome forget_discards(struct balance *balance)
{
    const struct placement_plan *plan = &balance->plan;
    enum outcome outcome = DONE;

    for (unsigned i = 0; i < plan->cluster->servers_count; i++) {
        const struct cluster_server *server = &plan->cluster->servers[i];
        const struct cluster_edit edit = {.kind = CLUSTER_EDIT_DISCARDED,
                                          .server = server->name};
        int rc = 1;

        if (server->discards_count == 0 || !plan->servers[i].has_answered)
            continue;
        if (plan->servers[i].is_tidy)
            rc = shared_map_change(balance->map, &edit, 1);
        if (rc < 0)
            return FAILED;
        if (rc > 0)
            outcome = AGAIN;
    }
    return outcome;
}

/*
 * Primaries.
 */

/* Record in the plan which copies serve or could.
 * @return true if all copies are in sync. */
static bool take_roles(struct placement_plan *plan,
                       const struct capstan_copies *list)
{
    bool is_whole = true;

    for (unsigned i = 0; i < plan->cluster->ntargets; i++)
        for (size_t k = 0; k < list[i].count; k++) {
            const struct capstan_copy *copy = &list[i].copies[k];
            struct plan_copy *planned = &plan->targets[i].copies[copy->copy];

            planned->may_serve = planned->disk != NULL &&
                                 (list[i].count == 1 || copy_is_synced(copy));
            if (planned->may_serve && (list[i].count == 1 || copy->leads))
                plan->targets[i].primary = copy->copy;
            is_whole &= planned->may_serve || planned->disk == NULL;
        }
    return is_whole;
}

static int hand_over(struct balance *balance, const struct capstan_copies *all,
                     unsigned heir)
{
    struct capstan_session *session = balance->map->session;

    for (size_t k = 0; k < all->count; k++) {
        if (!all->copies[k].leads || all->copies[k].copy == heir ||
            heir == COPY_NONE)
            continue;
        balance->handovers++;
        if (balance->is_dry ||
            capstan_copy_lead(session, all->target, heir, 0) == 0)
            return 0;
        return tool_session_fail(session, "handover");
    }
    return 0;
}

/* Wait until all copies are in sync, at most SYNC_NS; record their roles. */
static int wait_for_roles(struct balance *balance, struct capstan_copies *list)
{
    struct placement_plan *plan = &balance->plan;
    uint64_t until_ns =
        tool_now_ns() + (balance->is_dry || balance->has_silent ? 0 : SYNC_NS);
    int rc;

    while ((rc = capstan_cluster_copies(balance->map->session, list,
                                        plan->cluster->ntargets)) == 0 &&
           !take_roles(plan, list) && tool_now_ns() < until_ns &&
           !tool_interrupted())
        thread_sleep(PAUSE_NS);
    return rc;
}

/* Even out the primaries by handovers, and wait until all are in sync again. A
 * copy that has handed over is out of sync for a moment, in which its partner
 * could not be stopped. */
static int even_primaries(struct balance *balance)
{
    struct capstan_session *session = balance->map->session;
    struct placement_plan *plan = &balance->plan;
    unsigned n = plan->cluster->ntargets;
    struct capstan_copies *list = mem_calloc(n, sizeof(*list));
    int rc = list != NULL ? 0 : -1;

    capstan_session_set_timeout(session, HAND_OVER_MS);
    for (unsigned i = 0; rc == 0 && i < n; i++)
        list[i].target = plan->cluster->target_ids[i];
    if (rc == 0)
        rc = wait_for_roles(balance, list);
    if (rc == 0)
        plan_primaries(plan);
    else
        tool_session_error(session, "primaries");
    for (unsigned i = 0; rc == 0 && i < n; i++)
        rc = tool_interrupted()
                 ? -1
                 : hand_over(balance, &list[i], plan->targets[i].primary);
    if (rc == 0 && balance->handovers > 0 && !balance->is_dry)
        wait_for_roles(balance, list);
    free(list);
    return rc;
}

/*
 * The commands.
 */

int balance_run(struct balance *balance)
{
    enum outcome outcome = AGAIN;
    unsigned rounds = 0;

    while (outcome == AGAIN && rounds < ROUNDS_MAX) {
        outcome = survey(balance) != 0 ? FAILED
                  : balance->is_dry    ? DONE
                                       : forget_discards(balance);
        if (outcome != DONE)
            continue;
        outcome = move_copies(balance);
        rounds++;
    }
    if (outcome == AGAIN)
        tool_error("balance", "not even after %u rounds; give it again",
                   rounds);
    return outcome == DONE && even_primaries(balance) == 0 ? TOOL_OK
                                                           : TOOL_FAILED;
}

static int mark_leaves(struct balance *balance, bool is_leaving)
{
    for (const char *const *name = balance->leaves; *name != NULL; name++)
        if (shared_map_mark(balance->map, *name, is_leaving) != 0)
            return -1;
    return 0;
}

/* Mark the servers as leaving, empty them and remove them. The mark keeps other
 * commands from filling them, and stays after an interrupt. */
int balance_remove(struct balance *balance)
{
    struct shared_map *map = balance->map;
    int rc = mark_leaves(balance, true);

    if (rc == 0 &&
        ((balance->may_leave != NULL && balance->may_leave(map) != 0) ||
         balance_run(balance) != TOOL_OK ||
         (balance->drain != NULL &&
          balance->drain(map, balance->leaves) != 0))) {
        rc = -1;
        if (!tool_interrupted())
            mark_leaves(balance, false);
    }
    for (const char *const *name = balance->leaves; rc >= 0 && *name != NULL;) {
        const struct cluster_edit edit = {
            .kind = CLUSTER_EDIT_SERVER, .is_removal = true, .server = *name};

        rc = shared_map_read(map);
        if (rc == 0 && cluster_server(map->cluster, *name) != NULL)
            rc = shared_map_change(map, &edit, 1);
        name += rc == 0;
    }
    return rc == 0 ? TOOL_OK : TOOL_FAILED;
}

/* Add a server or disk to the map.
 * @return 0 (added, or there already), 1 (try again) or -1. */
static int add(struct shared_map *map, struct cluster_edit edit)
{
    const struct cluster_server *server =
        cluster_server(map->cluster, edit.server);

    edit.kind = server != NULL ? CLUSTER_EDIT_DISK : CLUSTER_EDIT_SERVER;
    if (server == NULL && edit.node == NULL)
        edit.node = edit.server;
    if (server != NULL && edit.node != NULL &&
        strcmp(edit.node, server->node) != 0)
        return tool_fail(edit.server, "there is such a server, on %s",
                         server->node);
    for (unsigned i = server != NULL && server->is_disk_implied;
         server != NULL && i < server->disks_count; i++)
        if (strcmp(server->disks[i], edit.directory) == 0)
            return 0;
    return shared_map_change(map, &edit, 1);
}

int balance_add(struct shared_map *map, const struct cluster_edit *server)
{
    int rc = 1;

    while (rc > 0)
        rc = shared_map_read(map) == 0 ? add(map, *server) : -1;
    return rc == 0 ? TOOL_OK : TOOL_FAILED;
}
