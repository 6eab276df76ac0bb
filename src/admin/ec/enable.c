/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: all servers report their disks. The map
 * gets a new slice target for each disk that has none. Each becomes active once
 * it answers, and the width follows from the active ones.
 *
 * Possible failure modes are: too few hosts or disks (the map stays as it is);
 * a server does not answer (it is left out, for it may be the one to replace);
 * a new slice target does not start (it is retired, and its disk gets another
 * one, on another port).
 */
#include "admin/ec/enable.h"

#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "admin/placement/survey.h"
#include "admin/deploy/cluster_file.h"
#include "admin/deploy/raise.h"
#include "admin/deploy/up.h"
#include "admin/ec/targets.h"
#include "base/thread.h"
#include "console/json.h"

#define REPORT_NS (10 * NS_PER_SEC)
#define START_NS (30 * NS_PER_SEC)
#define ASK_MS 3000
#define PAUSE_NS 200000000
#define ROUNDS_MAX 3
#define PORTS_SKIPPED 17 /* in each further round */

struct enable {
    struct shared_map map;
    struct placement_plan plan;
    unsigned data_slices; /* as given */
    unsigned old_slices;  /* the width before; 0: none */
    unsigned added;
    bool is_one_machine; /* then each server counts as a host */
};

/*
 * Disks.
 */

static unsigned machine_of(const struct enable *enable,
                           const struct cluster_server *server)
{
    unsigned index = (unsigned)(server - enable->plan.cluster->servers);

    return enable->is_one_machine ? index : enable->plan.hosts[index];
}

static bool is_same_disk(const struct enable *enable, const struct plan_disk *a,
                         const struct plan_disk *b)
{
    return a->device == b->device &&
           machine_of(enable, a->server) == machine_of(enable, b->server);
}

static bool has_slice_target(const struct ec_targets *targets,
                             const struct plan_disk *disk)
{
    return disk->slice_target != 0 &&
           ec_target_works(targets, disk->slice_target);
}

/* True if the disk lacks a slice target. Of servers sharing it, one gets it. */
static bool wants_target(const struct enable *enable,
                         const struct ec_targets *targets,
                         const struct plan_disk *disk)
{
    const struct placement_plan *plan = &enable->plan;

    for (const struct plan_disk *other = plan->disks;
         other < plan->disks + plan->ndisks; other++)
        if (is_same_disk(enable, disk, other) && !other->server->is_leaving &&
            (has_slice_target(targets, other) ||
             (other < disk && other->directory != NULL)))
            return false;
    return !disk->server->is_leaving;
}

/* Return the host number of a server's machine. A new one is above all others. */
static unsigned host_number(const struct enable *enable,
                            const struct cluster_server *server)
{
    const struct cluster *map = enable->plan.cluster;
    unsigned highest = 0;

    for (unsigned i = 0; i < map->nslice_targets; i++) {
        const struct cluster_target *other = &map->slice_targets[i];

        if (machine_of(enable, other->server) == machine_of(enable, server))
            return other->host;
        highest = other->host > highest ? other->host : highest;
    }
    return highest + 1 + machine_of(enable, server);
}

static int survey(struct enable *enable)
{
    const struct placement_plan *plan = &enable->plan;
    bool is_first = plan->cluster == NULL;

    if (shared_map_read(&enable->map) != 0 ||
        survey_take(&enable->map, NULL, is_first ? REPORT_NS : SURVEY_NS,
                    &enable->plan) != 0)
        return -1;
    enable->is_one_machine = true;
    for (unsigned i = 0; i < plan->cluster->servers_count; i++) {
        const struct cluster_server *server = &plan->cluster->servers[i];

        enable->is_one_machine &= plan->hosts[i] == plan->hosts[0];
        if (!plan->servers[i].has_answered && !server->is_leaving && is_first)
            tool_error(
                server->name,
                "the server does not answer, and gets no slice target now");
    }
    return 0;
}

/* Order new slice targets by host, whichever server has answered first. */
static int compare_hosts(const void *left, const void *right)
{
    const struct cluster_edit *a = left, *b = right;

    return a->host != b->host ? (a->host > b->host) - (a->host < b->host)
                              : strcmp(a->disk, b->disk);
}

/*
 * List the edits that give disks their slice targets. One that does not work on
 * a server that answers is lost: its disk may have been replaced.
 */
static unsigned list_edits(const struct enable *enable,
                           const struct ec_targets *targets, unsigned round,
                           struct cluster_edit *edits)
{
    const struct placement_plan *plan = &enable->plan;
    unsigned count = 0;

    for (const struct plan_disk *disk = plan->disks;
         disk < plan->disks + plan->ndisks; disk++) {
        if (!wants_target(enable, targets, disk))
            continue;
        if (disk->directory != NULL)
            edits[count++] =
                (struct cluster_edit){.kind = CLUSTER_EDIT_SLICE_TARGET,
                                      .server = disk->server->name,
                                      .disk = disk->directory,
                                      .host = host_number(enable, disk->server),
                                      .slice_state = SLICE_NEW,
                                      .skips = round * PORTS_SKIPPED};
        else if (round == 0)
            tool_error(disk->server->name,
                       "a disk gets no slices: `capstan server add %s "
                       "--directory DIR` names a place on it",
                       disk->server->name);
    }
    qsort(edits, count, sizeof(*edits), compare_hosts);
    for (unsigned i = 0; i < plan->cluster->nslice_targets; i++) {
        const struct cluster_target *old = &plan->cluster->slice_targets[i];

        if (old->slice_state <= SLICE_ACTIVE && !old->server->is_leaving &&
            plan->servers[old->server - plan->cluster->servers].has_answered &&
            !ec_target_works(targets, old->id))
            edits[count++] = (struct cluster_edit){
                .kind = CLUSTER_EDIT_SLICE_STATE,
                .target = old->id,
                .slice_state =
                    old->slice_state == SLICE_NEW ? SLICE_NONE : SLICE_LOST};
    }
    return count;
}

/*
 * The width.
 */

static int refuse_size(const struct enable *enable)
{
    unsigned width =
        (enable->data_slices != 0 ? enable->data_slices : SLICES_DATA_MIN) +
        SLICES_PARITY;

    return tool_fail(
        "ec",
        "the cluster is too small: %u+%u slices need %u %s, or %u with "
        "two disks each",
        width - SLICES_PARITY, SLICES_PARITY, width,
        enable->is_one_machine ? "servers" : "hosts", (width + 1) / 2);
}

/* Refuse edits that leave too few slice targets even if all of them start. */
static int check_size(const struct enable *enable,
                      const struct cluster_edit *edits, unsigned count)
{
    char error[CLUSTER_TEXT_MAX], *text = NULL;
    struct cluster *next = NULL;
    int rc = cluster_edit(enable->map.cluster, edits, count, &text, error);

    if (rc == 0)
        rc = cluster_parse(text, strlen(text), "the changed map", &next, error);
    free(text);
    if (rc != 0)
        return tool_fail("map", "%s", error);
    for (unsigned i = 0; i < next->nslice_targets; i++)
        if (next->slice_targets[i].slice_state == SLICE_NEW)
            next->slice_targets[i].slice_state = SLICE_ACTIVE;
    if (ec_choose_width(next, enable->data_slices).data_slices == 0)
        rc = refuse_size(enable);
    cluster_destroy(&next);
    return rc;
}

static int set_width(struct enable *enable)
{
    struct shared_map *map = &enable->map;
    int rc = 1;

    while (rc > 0 && (rc = shared_map_read(map)) == 0) {
        const struct cluster_coding *now = &map->cluster->coding;
        const struct cluster_edit edit = {
            .kind = CLUSTER_EDIT_CODING,
            .coding = ec_choose_width(map->cluster, enable->data_slices)};

        if (edit.coding.data_slices == 0)
            return refuse_size(enable);
        enable->old_slices = now->data_slices;
        if (edit.coding.data_slices != now->data_slices ||
            edit.coding.per_host != now->per_host)
            rc = shared_map_change(map, &edit, 1);
    }
    return rc;
}

/*
 * New slice targets.
 */

/* Add the new slice targets to the map.
 * @return 0; 1: another command has changed the map; -1. */
static int add_targets(struct enable *enable, unsigned round)
{
    const struct placement_plan *plan = &enable->plan;
    struct cluster_edit *edits = calloc(
        plan->ndisks + plan->cluster->nslice_targets + 1, sizeof(*edits));
    struct ec_targets targets;
    unsigned count;
    int rc = -1;

    if (ec_targets_ask(enable->map.session, &targets) != 0 || edits == NULL) {
        tool_error("ec", "out of memory");
    } else {
        count = list_edits(enable, &targets, round, edits);
        rc = check_size(enable, edits, count);
        if (rc == 0 && count > 0)
            rc = shared_map_change(&enable->map, edits, count);
    }
    ec_targets_fini(&targets);
    free(edits);
    return rc;
}

/* Activate the new slice targets that answer. @return how many do not, or -1. */
static int activate(struct enable *enable)
{
    struct ec_targets targets;
    struct cluster_edit *edits = NULL;
    unsigned count = 0;
    int waiting = 0, rc = shared_map_read(&enable->map);
    const struct cluster *map = enable->map.cluster;

    if (ec_targets_ask(enable->map.session, &targets) == 0)
        edits = calloc(map->nslice_targets + 1, sizeof(*edits));
    for (unsigned i = 0; edits != NULL && i < map->nslice_targets; i++) {
        uint16_t id = map->slice_targets[i].id;

        if (map->slice_targets[i].slice_state != SLICE_NEW)
            continue;
        if (ec_target_works(&targets, id))
            edits[count++] =
                (struct cluster_edit){.kind = CLUSTER_EDIT_SLICE_STATE,
                                      .target = id,
                                      .slice_state = SLICE_ACTIVE};
        else
            waiting++;
    }
    if (rc == 0 && count > 0)
        rc = shared_map_change(&enable->map, edits, count);
    enable->added += rc == 0 ? count : 0;
    if (edits == NULL) {
        tool_error("ec", "out of memory");
        rc = -1;
    }
    free(edits);
    ec_targets_fini(&targets);
    return rc < 0 ? -1 : waiting + rc;
}

/* Repeat activate() for START_NS at most. @return its last result. */
static int await_targets(struct enable *enable)
{
    uint64_t until_ns = tool_now_ns() + START_NS;
    int rc;

    while ((rc = activate(enable)) > 0 && tool_now_ns() < until_ns &&
           !tool_interrupted())
        thread_sleep(PAUSE_NS);
    return tool_interrupted() ? -1 : rc;
}

static void give_up_new(struct enable *enable)
{
    const struct cluster *map = enable->map.cluster;

    for (unsigned i = 0; i < map->nslice_targets; i++) {
        const struct cluster_target *target = &map->slice_targets[i];

        if (target->slice_state != SLICE_NEW)
            continue;
        tool_error(target->server->name,
                   "does not serve %s at port %s; its log tells why",
                   target->directory, target->service);
        ec_change_state(&enable->map, target->id, SLICE_NEW, SLICE_NONE);
    }
}

static int run(struct enable *enable)
{
    int rc = 1;

    capstan_session_set_timeout(enable->map.session, ASK_MS);
    for (unsigned round = 0; rc > 0 && round < ROUNDS_MAX; round++) {
        rc = survey(enable) == 0 ? add_targets(enable, round) : -1;
        if (rc == 0)
            rc = await_targets(enable);
    }
    if (rc > 0) {
        tool_error("ec", "is not complete: give the command again");
        give_up_new(enable);
    }
    if (rc != 0 || set_width(enable) != 0)
        return -1;
    return survey(enable); /* the servers have that map then */
}

/*
 * The report.
 */

static unsigned count_name_copies(const struct cluster *map)
{
    unsigned least = UINT_MAX;

    for (unsigned i = 0; i < map->ntargets; i++)
        if (cluster_lasting_copies(map->targets[i]) < least)
            least = cluster_lasting_copies(map->targets[i]);
    return least;
}

static void print_text(const struct enable *enable)
{
    const struct cluster *map = enable->map.cluster;
    char width[EC_WIDTH_TEXT_MAX];
    unsigned copies = count_name_copies(map), k = map->coding.data_slices;

    printf("%u slice targets, %u of them new\n", map->nslice_targets,
           enable->added);
    printf("coded files take %.2f times their size: %s\n",
           (double)(k + SLICES_PARITY) / k, ec_width_text(&map->coding, width));
    if (enable->data_slices == 0 && enable->old_slices != 0 &&
        enable->old_slices < k)
        printf("the code was narrower: `capstan ec enable --data-slices %u` "
               "goes back to it, and leaves disks to spare\n",
               enable->old_slices);
    if (enable->is_one_machine)
        puts("all servers run on one machine, so each counts as a host");
    if (copies <= SLICES_PARITY)
        printf("names have %s: they survive two losses only with three "
               "(`capstan up --copies 3`, or `capstan target add-copy`)\n",
               copies == 1 ? "one copy" : "two copies");
}

static void print_json(const struct enable *enable)
{
    const struct cluster *map = enable->map.cluster;
    struct json json;

    json_start(&json);
    json_number(&json, "slice_targets", map->nslice_targets);
    json_number(&json, "added", enable->added);
    json_number(&json, "data_slices", map->coding.data_slices);
    json_number(&json, "parity_slices", SLICES_PARITY);
    json_number(&json, "slices_per_host", map->coding.per_host);
    json_number(&json, "copies_of_names", count_name_copies(map));
    json_end(&json);
}

/* True if the map's servers and directories could suffice for this width. */
static bool may_suffice(const struct cluster *map, unsigned data_slices)
{
    unsigned pairs = 0;

    for (unsigned i = 0; i < map->servers_count; i++)
        pairs += map->servers[i].disks_count > 1;
    return slices_choose_width(map->servers_count, pairs, data_slices)
               .data_slices != 0;
}

/* Start etcd for a `capstan up` cluster without one; fail if too small. */
static int start_etcd(struct enable *enable, const char *file)
{
    struct cluster *map;
    bool has_etcd, suffices;
    char root[PATH_MAX];
    int out, rc;

    if (!deploy_root_of_file(file, root))
        return TOOL_OK;
    map = deploy_map_load(root);
    if (map == NULL)
        return TOOL_FAILED;
    has_etcd = map->etcd_count > 0;
    suffices = may_suffice(map, enable->data_slices);
    enable->is_one_machine =
        strcmp(map->servers[0].node,
               map->servers[map->servers_count - 1].node) == 0;
    cluster_destroy(&map);
    if (has_etcd)
        return TOOL_OK;
    if (!suffices) {
        refuse_size(enable);
        return TOOL_FAILED;
    }
    out = dup(STDOUT_FILENO); /* what `up` says is no part of the report */
    dup2(STDERR_FILENO, STDOUT_FILENO);
    rc = up_command(
        &(struct up_options){.root = root, .needs_etcd = true, .wait_sec = 30});
    fflush(stdout);
    dup2(out, STDOUT_FILENO);
    close(out);
    return rc;
}

int ec_enable(const struct tool_place *place, unsigned data_slices,
              bool is_json)
{
    struct enable enable = {.data_slices = data_slices};
    struct capstan_session *session;
    char file[PATH_MAX];
    int rc;

    tool_cluster_file(place, file);
    rc = start_etcd(&enable, file);
    if (rc == TOOL_OK)
        rc = tool_session_open(place, &session);
    if (rc != TOOL_OK)
        return rc;
    if (shared_map_open(&enable.map, session) != 0 || run(&enable) != 0)
        rc = TOOL_FAILED;
    else
        (is_json ? print_json : print_text)(&enable);
    copies_keep_file(session, file);
    plan_fini(&enable.plan);
    shared_map_close(&enable.map);
    capstan_session_close(&session);
    return rc;
}
