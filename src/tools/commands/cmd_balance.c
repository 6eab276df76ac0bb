/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan balance: move whole targets until disks are filled evenly and servers
 * have equally many primaries (admin/placement/balance.h), and print the result.
 */
#include <limits.h>
#include <stdio.h>

#include "admin/placement/balance.h"
#include "admin/deploy/raise.h"
#include "admin/ec/drain.h"
#include "console/json.h"
#include "console/options.h"
#include "console/progress.h"
#include "tools/commands/commands.h"

struct output {
    struct json json;
    unsigned moves;
    uint64_t bytes;
    uint64_t slice_bytes;
    bool is_json, is_dry;
};

static void tell_move(void *ctx, const struct move *move, const char *from,
                      uint64_t bytes)
{
    struct output *out = ctx;

    out->moves++;
    out->bytes += bytes;
    if (!out->is_json) {
        printf("target %u: %s %s from %s to %s\n", move->target,
               SIZE_TEXT(bytes), out->is_dry ? "would move" : "to move", from,
               move->to);
        fflush(stdout);
        return;
    }
    json_open(&out->json, NULL, '{');
    json_number(&out->json, "target", move->target);
    json_text(&out->json, "from", from);
    json_text(&out->json, "to", move->to);
    json_number(&out->json, "bytes", bytes);
    json_close(&out->json, '}');
}

static void print_disk(struct output *out, const struct plan_disk *disk,
                       unsigned primaries)
{
    const char *directory = disk->directory != NULL ? disk->directory : "-";

    if (!out->is_json) {
        printf("%-12s %9u %7u %10s %5.1f%%  %s\n", disk->server->name,
               primaries, disk->copies, SIZE_TEXT(disk->bytes),
               100 * (double)disk->bytes / disk->capacity, directory);
        return;
    }
    json_open(&out->json, NULL, '{');
    json_text(&out->json, "server", disk->server->name);
    json_text(&out->json, "directory", directory);
    json_number(&out->json, "primaries", primaries);
    json_number(&out->json, "copies", disk->copies);
    json_number(&out->json, "bytes", disk->bytes);
    json_number(&out->json, "capacity_bytes", (uint64_t)disk->capacity);
    json_close(&out->json, '}');
}

static unsigned count_primaries(const struct placement_plan *plan,
                                const struct plan_disk *disk)
{
    unsigned n = 0;

    for (unsigned i = 0; i < plan->cluster->ntargets; i++)
        n += plan->targets[i].primary != COPY_NONE &&
             plan->targets[i].copies[plan->targets[i].primary].disk == disk;
    return n;
}

/* Print a server's disks, and warn of directories that the map has and the
 * server lacks. */
static void print_server(struct output *out, const struct placement_plan *plan,
                         unsigned index)
{
    const struct cluster_server *server = &plan->cluster->servers[index];

    for (unsigned i = 0; i < plan->ndisks; i++)
        if (plan->disks[i].server == server)
            print_disk(out, &plan->disks[i],
                       count_primaries(plan, &plan->disks[i]));
    fflush(stdout);
    if (plan->servers[index].disks == 0 && server->disks_count > 0)
        tool_error(
            server->name,
            "%s gets nothing: it is above the disks, or the server cannot "
            "write there. `capstan server add %s --directory DIR` names "
            "a place on a disk",
            server->disks[0], server->name);
    for (unsigned i = 1; i < server->disks_count; i++)
        if (i < 64 && !(plan->servers[index].disks >> i & 1))
            tool_error(server->name,
                       "%s gets nothing: make it, for the server's user, or "
                       "`capstan server remove` it with --directory",
                       server->disks[i]);
}

static void print_end(struct output *out, const struct balance *balance, int rc)
{
    if (out->is_json) {
        json_close(&out->json, ']');
        json_number(&out->json, "handovers", balance->handovers);
        json_number(&out->json, "slice_bytes", out->slice_bytes);
        json_bool(&out->json, "is_complete", rc == TOOL_OK);
        json_open(&out->json, "disks", '[');
    } else if (rc == TOOL_OK) {
        if (out->slice_bytes > 0)
            printf("%s of slices %s\n", SIZE_TEXT(out->slice_bytes),
                   out->is_dry ? "would move" : "have moved");
        printf("%u move%s of %s and %u handover%s %s\n", out->moves,
               out->moves == 1 ? "" : "s", SIZE_TEXT(out->bytes),
               balance->handovers, balance->handovers == 1 ? "" : "s",
               out->is_dry ? "would give:" : "have given:");
        puts("server       primaries  copies       size filled  new copies in");
    }
    for (unsigned i = 0;
         rc == TOOL_OK && i < balance->plan.cluster->servers_count; i++)
        print_server(out, &balance->plan, i);
    if (!out->is_json)
        return;
    json_end(&out->json);
}

static int run(struct balance *balance, struct output *out)
{
    int rc;

    if (out->is_json) {
        json_start(&out->json);
        json_open(&out->json, "moves", '[');
    }
    rc = balance_run(balance);
    if (rc == TOOL_OK &&
        ec_balance(balance->map, out->is_dry, &out->slice_bytes) != 0)
        rc = TOOL_FAILED;
    print_end(out, balance, rc);
    plan_fini(&balance->plan);
    return rc;
}

int cmd_balance(const struct tool_command *command, int argc, char **argv)
{
    struct tool_place place = {.cluster = NULL};
    uint64_t at_once = BALANCE_AT_ONCE, rate = 0;
    struct output out = {.moves = 0};
    const struct option_row rows[] = {
        OPT_FLAG('n', "dry-run", &out.is_dry, "only print the moves"),
        OPT_SIZE(0, "rate", "SIZE", &rate, 1u << 20, UINT64_C(1) << 50,
                 "bandwidth of all moves, in bytes/s (no limit)"),
        OPT_SIZE(0, "at-once", "N", &at_once, 1, 1024,
                 "targets that move at the same time (8)"),
        OPT_FLAG(0, "json", &out.is_json, "print JSON"),
        TOOL_PLACE_OPTIONS(&place),
        OPTIONS_END};
    struct capstan_session *session;
    struct shared_map map;
    char file[PATH_MAX];
    int rc;

    options_or_exit(command, rows, argc, argv);
    session = tool_session_or_exit(&place);
    tool_catch_interrupts();
    rc = shared_map_open(&map, session) != 0
             ? TOOL_FAILED
             : run(&(struct balance){.map = &map,
                                     .at_once = (unsigned)at_once,
                                     .mib_s = (uint32_t)(rate >> 20),
                                     .is_dry = out.is_dry,
                                     .is_quiet = out.is_json,
                                     .tell = tell_move,
                                     .ctx = &out},
                   &out);
    tool_cluster_file(&place, file);
    copies_keep_file(session, file);
    shared_map_close(&map);
    capstan_session_close(&session);
    tool_end_if_interrupted();
    return rc;
}
