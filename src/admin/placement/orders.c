/* SPDX-License-Identifier: BSD-3-Clause */
#include "admin/placement/orders.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <capstan/cluster.h>

#include "base/mem.h"
#include "admin/placement/edit.h"
#include "admin/placement/move.h"
#include "admin/placement/survey.h"
#include "base/err.h"
#include "console/tool.h"

#define TAKES_TARGET "takes one target; --copy and --server say the rest"

typedef int order_fn(struct moves *moves, const char *operand,
                     const struct order *order);

/* Set up a single move for the target that the operand names. */
static int begin(struct moves *moves, const char *operand,
                 const struct order *order)
{
    char *end;
    unsigned long id = strtoul(operand, &end, 10);

    if (*end != '\0' || id == 0 || id > UINT16_MAX)
        return tool_fail_usage(operand, "not the id of a target");
    if (capstan_copy_count(moves->map->session, (uint16_t)id) == 0)
        return tool_fail_command(operand, "there is no such target");
    moves->list = mem_calloc(1, sizeof(*moves->list));
    if (moves->list == NULL)
        return TOOL_FAILED;
    moves->count = 1;
    moves->list[0] = (struct move){.target = (uint16_t)id,
                                   .from = CAPSTAN_COPY_NONE,
                                   .to = order->server,
                                   .directory = order->directory,
                                   .service = order->service};
    return TOOL_OK;
}

/* Set the move's `from` copy by server name, else by number. A server without a
 * copy is no error: the command was carried out before. */
static int find_copy(struct moves *moves, const char *name)
{
    struct capstan_session *session = moves->map->session;
    struct move *move = &moves->list[0];
    struct capstan_copy_place place;
    unsigned long number;
    char *end;

    if (name == NULL)
        return tool_fail_usage("--copy", "which one?");
    for (size_t i = 0;
         capstan_copy_place(session, move->target, i, &place) == 0; i++)
        if (strcmp(place.server, name) == 0) {
            move->from = place.copy;
            return TOOL_OK;
        }
    number = strtoul(name, &end, 10);
    if (*end == '\0' && end != name && number < CAPSTAN_COPIES_MAX) {
        move->from = (unsigned)number;
        return TOOL_OK;
    }
    for (size_t i = 0; capstan_session_server(session, i) != NULL; i++)
        if (strcmp(capstan_session_server(session, i), name) == 0)
            return TOOL_OK;
    return tool_fail_usage(name, "neither the number of a copy nor a server");
}

/* True if the move's old copy exists, or the new one that has replaced it. */
static bool has_either_copy(const struct moves *moves, const struct move *move)
{
    struct capstan_session *session = moves->map->session;
    struct capstan_copy_place place;

    for (size_t i = 0;
         capstan_copy_place(session, move->target, i, &place) == 0; i++)
        if (place.copy == move->from || strcmp(place.server, move->to) == 0)
            return true;
    return false;
}

static int replace(struct moves *moves, const char *operand,
                   const struct order *order)
{
    int rc = order->server == NULL
                 ? tool_fail_usage("--server", "which one gets the new copy?")
                 : begin(moves, operand, order);

    if (rc == TOOL_OK)
        rc = find_copy(moves, order->copy);
    if (rc == TOOL_OK && !has_either_copy(moves, &moves->list[0]))
        return tool_fail_command(order->copy,
                                 "target %s has no such copy to replace; "
                                 "`capstan target add-copy` adds one",
                                 operand);
    return rc;
}

static int add_copy(struct moves *moves, const char *operand,
                    const struct order *order)
{
    return order->server == NULL
               ? tool_fail_usage("--server", "which one gets the copy?")
               : begin(moves, operand, order);
}

static int remove_copy(struct moves *moves, const char *operand,
                       const struct order *order)
{
    int rc = begin(moves, operand, order);

    if (rc == TOOL_OK)
        rc = find_copy(moves, order->copy);
    if (rc == TOOL_OK)
        moves->list[0].is_removal = true;
    return rc;
}

static int drain(struct moves *moves, const char *operand,
                 const struct order *order)
{
    struct capstan_session *session = moves->map->session;
    struct capstan_copy_place place;
    struct capstan_target target;
    size_t n = capstan_target_count(session), i = 0;

    while (capstan_session_server(session, i) != NULL &&
           strcmp(capstan_session_server(session, i), operand) != 0)
        i++;
    if (capstan_session_server(session, i) == NULL)
        return tool_fail_usage(operand, "there is no such server");
    moves->leaves = capstan_session_server(session, i);
    moves->list = mem_calloc(n, sizeof(*moves->list));
    if (moves->list == NULL)
        return TOOL_FAILED;
    for (i = 0; i < n; i++) {
        capstan_target_info(session, i, &target);
        for (size_t j = 0;
             capstan_copy_place(session, target.id, j, &place) == 0; j++)
            if (strcmp(place.server, operand) == 0)
                moves->list[moves->count++] =
                    (struct move){.target = target.id,
                                  .from = place.copy,
                                  .to = order->server,
                                  .is_free = order->server == NULL};
    }
    return TOOL_OK;
}

/* List the moves to cancel: of one target, or of all, which also clears the
 * servers' "leaving" marks. */
static int cancel(struct moves *moves, const char *operand,
                  const struct order *order)
{
    const struct cluster *cluster = moves->map->cluster;
    const struct cluster_target *copy;
    int rc = operand != NULL ? begin(moves, operand, order) : TOOL_OK;
    unsigned only = moves->count > 0 ? moves->list[0].target : 0;

    if (rc != TOOL_OK)
        return rc;
    free(moves->list);
    moves->list =
        mem_calloc((size_t)cluster->ntargets * COPIES_MAX, sizeof(struct move));
    moves->count = 0;
    moves->is_cancel = true;
    if (moves->list == NULL)
        return TOOL_FAILED;
    for (unsigned i = 0; i < cluster->ntargets; i++)
        for (copy = cluster->targets[i]; copy != NULL; copy = copy->next)
            if (copy->replaces != COPY_NONE && (only == 0 || copy->id == only))
                moves->list[moves->count++] =
                    (struct move){.target = copy->id, .from = copy->replaces};
    if (moves->count == 0)
        puts("no move is under way");
    for (unsigned i = 0; only == 0 && i < cluster->servers_count; i++) {
        const struct cluster_server *server = &cluster->servers[i];

        if (!server->is_leaving)
            continue;
        if (shared_map_mark(moves->map, server->name, false) != 0)
            return TOOL_FAILED;
        printf("server %s takes copies again\n", server->name);
    }
    return TOOL_OK;
}

/* Choose the disk for new copies. They go beside the server's others, unless
 * these are mounted disks. */
static void choose_disk(struct moves *moves, const struct order *order)
{
    const struct cluster_server *server =
        order->server != NULL && order->directory == NULL && moves->count > 0
            ? cluster_server(moves->map->cluster, order->server)
            : NULL;
    struct plan_server said;
    unsigned disk = 0;

    if (server == NULL || server->disks_count == 0 || moves->list[0].is_removal)
        return;
    said = survey_one(moves->map, server);
    if (said.has_answered && said.disks == 0)
        tool_error("warning",
                   "%s on server %s is above its disks, or cannot be written; "
                   "--directory names another place for the copy",
                   server->disks[0], server->name);
    while (said.disks != 0 && !(said.disks >> disk & 1))
        disk++;
    for (unsigned i = 0; disk > 0 && i < moves->count; i++) {
        struct move *move = &moves->list[i];
        const struct cluster_target *old =
            cluster_copy(moves->map->cluster, move->target, move->from);

        if (old == NULL || old->server != server) /* that takes --directory */
            move->disk = server->disks[disk];
    }
}

static const struct {
    const char *name;
    order_fn *prepare; /* NULL: map and edit, which move nothing */
    int least, most;   /* operands */
    const char *takes;
} orders[] = {
    {"replace", replace, 1, 1, TAKES_TARGET},
    {"add-copy", add_copy, 1, 1, TAKES_TARGET},
    {"remove-copy", remove_copy, 1, 1, TAKES_TARGET},
    {"drain", drain, 1, 1, "takes one server"},
    {"cancel", cancel, 0, 1, "takes one target at most"},
    {"map", NULL, 0, 0, "takes no operand"},
    {"edit", NULL, 0, 1, "takes one file at most"},
};

#define ORDERS (sizeof(orders) / sizeof(orders[0]))

static size_t find(const char *name)
{
    size_t i = 0;

    while (i < ORDERS && strcmp(orders[i].name, name) != 0)
        i++;
    return i;
}

bool order_is_known(const char *name)
{
    return find(name) < ORDERS;
}

static int carry_out(struct moves *moves, order_fn *prepare,
                     const char *operand, const struct order *order)
{
    bool has_moved;
    int rc;

    if (prepare == drain && shared_map_mark(moves->map, operand, true) != 0)
        return TOOL_FAILED;
    do { /* another command may have put a copy there meanwhile */
        free(moves->list);
        moves->list = NULL;
        moves->count = 0;
        rc = prepare(moves, operand, order);
        has_moved = moves->count > 0;
        if (rc == TOOL_OK)
            choose_disk(moves, order);
        if (rc == TOOL_OK)
            rc = moves_run(moves);
    } while (prepare == drain && rc == TOOL_OK && has_moved && !moves->is_left);
    if (prepare == drain && !tool_interrupted() &&
        shared_map_mark(moves->map, operand, false) != 0)
        rc = TOOL_FAILED;
    if (rc == TOOL_OK && prepare == drain && !moves->is_left)
        printf("server %s has no copies\n", operand);
    free(moves->list);
    return rc;
}

static int print_map(const char *text)
{
    return fputs(text, stdout) >= 0 ? TOOL_OK : TOOL_FAILED;
}

int order_run(struct capstan_session *session, char **operands, int count,
              const struct order *order)
{
    size_t at = find(operands[0]);
    const char *operand = count > 1 ? operands[1] : NULL;
    struct shared_map map;
    struct moves moves = {
        .map = &map, .is_forced = order->is_forced, .is_left = order->is_left};
    int rc = TOOL_FAILED;

    if (count - 1 < orders[at].least || count - 1 > orders[at].most)
        return tool_fail_usage(operands[0], "%s", orders[at].takes);
    if (strcmp(operands[0], "edit") == 0)
        return edit_run(session, order->file, operand);
    if (orders[at].prepare == NULL && capstan_session_etcd(session, 0) == NULL)
        return print_map(capstan_session_map(session, &(uint64_t){0}));
    tool_catch_interrupts();
    if (shared_map_open(&map, session) == 0 && shared_map_read(&map) == 0) {
        if (orders[at].prepare != NULL)
            rc = carry_out(&moves, orders[at].prepare, operand, order);
        else
            rc = print_map(map.cluster->text);
    }
    shared_map_close(&map);
    return rc;
}
