/* SPDX-License-Identifier: BSD-3-Clause */
#include "admin/ec/health.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "map/stored.h"
#include "console/progress.h"
#include "admin/status/copies.h"
#include "admin/status/look.h"

#define NAMES_MAX 400

/*
 * Asking.
 */

struct count {
    struct ec_health *health;
    uint64_t degraded, lost;
};

static int count_file(void *ctx, const struct capstan_ec_file *file)
{
    struct count *count = ctx;
    unsigned missing = ec_count_missing(count->health->targets, file);

    count->degraded += missing > 0 && missing <= CAPSTAN_EC_PARITY;
    count->lost += missing > CAPSTAN_EC_PARITY && file->nlink > 0;
    count->health->crowded +=
        ec_find_crowded(count->health->targets->map, file) >= 0;
    if (file->failure[0] != '\0')
        memcpy(count->health->failure, file->failure, sizeof(file->failure));
    return 0;
}

void ec_health_ask(struct capstan_session *session,
                   const struct ec_targets *targets,
                   struct ec_health *health_out)
{
    const struct cluster *map = targets->map;

    struct count count = {.health = health_out};

    *health_out = (struct ec_health){.targets = targets};

    if (map->coding.last_id != 0)
        health_out->rc = ec_list_all(session, CAPSTAN_EC_ALL,
                                     &health_out->totals, count_file, &count);
    health_out->totals.degraded = count.degraded;
    health_out->totals.lost = count.lost;
}

/*
 * Troubles.
 */

static const char *state_of(const struct ec_targets *targets, unsigned index)
{
    enum slice_state state = targets->map->slice_targets[index].slice_state;

    return state != SLICE_ACTIVE
               ? slices_state_name(state)
               : health_word(health_of(&targets->answers[index]));
}

static void add_trouble(struct troubles *troubles, bool is_fault,
                        const char *text, const char *remedy)
{
    struct trouble *trouble = troubles_add(troubles, is_fault);

    snprintf(trouble->text, sizeof(trouble->text), "%s", text);
    snprintf(trouble->remedy, sizeof(trouble->remedy), "%s", remedy);
}

/* If a local slice target does not answer and its directory holds another
 * target's data, return that target's id; else 0. */
static uint16_t find_intruder(const struct ec_targets *targets, unsigned index)
{
    const struct cluster_target *target = &targets->map->slice_targets[index];
    int rc = targets->answers[index].rc;
    struct stored_owner owner = {0};

    if (rc != 0 && rc != -ENXIO && cluster_is_own_node(target->server->node))
        stored_owner(target->directory, &owner);
    return owner.cluster != 0 && owner.target != target->id ? owner.target : 0;
}

static void check_misplaced(const struct ec_targets *targets,
                            struct troubles *troubles)
{
    char text[NAMES_MAX] = "";

    for (unsigned i = 0; i < targets->map->nslice_targets; i++) {
        const struct cluster_target *target = &targets->map->slice_targets[i];
        uint16_t intruder = find_intruder(targets, i);
        size_t len = strlen(text);

        if (intruder != 0)
            snprintf(text + len, sizeof(text) - len,
                     "%sserver %s" COPIES_MISPLACED "%s belongs to target %u",
                     len > 0 ? "; " : "", target->server->name,
                     target->directory, intruder);
    }
    if (text[0] != '\0')
        add_trouble(troubles, true, text, COPIES_PUT_BACK);
}

/* Add one trouble that lists the slice targets with health in [worst, best]. */
static void check_targets(const struct ec_targets *targets, enum health worst,
                          enum health best, const char *remedy,
                          struct troubles *troubles)
{
    char text[NAMES_MAX] = "";

    for (unsigned i = 0; i < targets->map->nslice_targets; i++) {
        const struct cluster_target *target = &targets->map->slice_targets[i];
        enum health health = health_of(&targets->answers[i]);
        size_t len = strlen(text);

        if (health >= worst && health <= best &&
            target->slice_state != SLICE_NEW && find_intruder(targets, i) == 0)
            snprintf(text + len, sizeof(text) - len, "%s %u (%s): %s",
                     len > 0 ? "," : "slice target", target->id,
                     target->server->name, state_of(targets, i));
    }
    if (text[0] != '\0')
        add_trouble(troubles, true, text, remedy);
}

void ec_health_check_targets(const struct ec_targets *targets,
                             struct troubles *troubles)
{
    check_misplaced(targets, troubles);
    check_targets(
        targets, HEALTH_DOWN, HEALTH_DISK,
        "start the server, and mount the disk; otherwise upkeep has the slices "
        "rebuilt on other disks. After replacing a disk: capstan ec enable",
        troubles);
    check_targets(targets, HEALTH_FULL, HEALTH_FULL,
                  "remove files, or grow: capstan server add, capstan ec "
                  "enable, capstan balance",
                  troubles);
    check_targets(targets, HEALTH_DAMAGED, HEALTH_SUMS,
                  "capstan scrub has the slices rebuilt; look at the device's "
                  "health (smartctl)",
                  troubles);
}

/* True if the server has a slice target, or shares its host's with others. */
static bool is_covered(const struct cluster *map,
                       const struct cluster_server *server)
{
    bool has_other_node = false, has_neighbour = false;

    for (unsigned i = 0; i < map->nslice_targets; i++) {
        bool is_same =
            strcmp(map->slice_targets[i].server->node, server->node) == 0;

        has_neighbour |= is_same;
        has_other_node |= !is_same;
    }
    return server->nslice_targets > 0 || server->is_leaving ||
           (has_neighbour && has_other_node);
}

static void check_servers(const struct cluster *map, struct troubles *troubles)
{
    char text[NAMES_MAX] = "";

    for (unsigned i = 0; map->coding.data_slices != 0 && i < map->servers_count;
         i++) {
        size_t len = strlen(text);

        if (!is_covered(map, &map->servers[i]))
            snprintf(text + len, sizeof(text) - len, "%s %s",
                     len > 0 ? "," : "servers without a slice target:",
                     map->servers[i].name);
    }
    if (text[0] != '\0')
        add_trouble(troubles, false, text, "capstan ec enable");
}

static void check_width(const struct cluster *map, struct troubles *troubles)
{
    struct cluster_coding possible =
        ec_choose_width(map, map->coding.data_slices);

    if (map->coding.data_slices != 0 &&
        (possible.data_slices == 0 || possible.per_host > map->coding.per_host))
        add_trouble(troubles, false,
                    "too few hosts or disks are left to code more files at the "
                    "chosen width",
                    "capstan ec enable takes up new disks, and chooses the "
                    "width again");
}

void ec_health_check(const struct ec_health *health, struct troubles *troubles)
{
    const struct capstan_ec_totals *totals = &health->totals;
    char text[NAMES_MAX];

    snprintf(text, sizeof(text),
             "coded files that cannot be read: %" PRIu64
             "; more than two slices of each are missing",
             totals->lost);
    if (totals->lost > 0)
        add_trouble(troubles, true, text,
                    "start the servers and mount the disks that are away; "
                    "capstan fsck names the files");
    ec_health_check_targets(health->targets, troubles);
    snprintf(text, sizeof(text),
             "coded files that lack one or two slices: %" PRIu64,
             totals->degraded);
    if (totals->degraded > 0)
        add_trouble(troubles, true, text,
                    "they can be read, and each lost slice is rebuilt on a "
                    "disk without a slice of its file");
    snprintf(text, sizeof(text),
             "coded files whose last job has failed: %" PRIu64 "; one says: %s",
             totals->failed, health->failure);
    if (totals->failed > 0)
        add_trouble(troubles, false, text, "capstan ec status / names them");
    snprintf(text, sizeof(text),
             "coded files that survive fewer lost hosts than others, since one "
             "has too many of their slices: %" PRIu64,
             health->crowded);
    if (health->crowded > 0)
        add_trouble(troubles, false, text,
                    "capstan balance moves them once there are enough hosts");
    check_servers(health->targets->map, troubles);
    check_width(health->targets->map, troubles);
}

/*
 * Printing.
 */

void ec_health_print(const struct ec_health *health)
{
    const struct cluster_coding *coding = &health->targets->map->coding;
    const struct capstan_ec_totals *totals = &health->totals;
    char width[EC_WIDTH_TEXT_MAX];

    printf("erasure coding: %s\n", coding->data_slices != 0
                                       ? ec_width_text(coding, width)
                                       : "not enabled");
    if (health->rc != 0 || coding->last_id == 0)
        return;
    printf("coded files: %" PRIu64 " (%s in %s of slices); %" PRIu64
           " queued, %" PRIu64 " degraded, %" PRIu64 " lost\n",
           totals->files, SIZE_TEXT(totals->bytes),
           SIZE_TEXT(totals->slice_bytes), totals->queued, totals->degraded,
           totals->lost);
}

void ec_health_print_targets(const struct ec_health *health)
{
    const struct ec_targets *targets = health->targets;

    if (targets->map->nslice_targets > 0)
        printf("\n%7s  %-14s %-12s %10s  %s\n", "target", "server", "state",
               "free", "directory");
    for (unsigned i = 0; i < targets->map->nslice_targets; i++) {
        const struct cluster_target *target = &targets->map->slice_targets[i];

        printf("%7u  %-14s %-12s %10s  %s\n", target->id, target->server->name,
               state_of(targets, i),
               targets->answers[i].rc == 0
                   ? SIZE_TEXT(
                         (double)look_value(&targets->answers[i], "space_free"))
                   : "-",
               target->directory);
    }
}

void ec_health_add(struct json *json, const struct ec_health *health)
{
    const struct ec_targets *targets = health->targets;

    json_number(json, "data_slices", targets->map->coding.data_slices);
    json_number(json, "slices_per_host", targets->map->coding.per_host);
    if (health->rc == 0) {
        json_number(json, "coded_files", health->totals.files);
        json_number(json, "coded_bytes", health->totals.bytes);
        json_number(json, "slice_bytes", health->totals.slice_bytes);
        json_number(json, "queued_files", health->totals.queued);
        json_number(json, "degraded_files", health->totals.degraded);
        json_number(json, "lost_files", health->totals.lost);
        json_number(json, "crowded_files", health->crowded);
    }
    json_open(json, "slice_targets", '[');
    for (unsigned i = 0; i < targets->map->nslice_targets; i++) {
        const struct cluster_target *target = &targets->map->slice_targets[i];

        json_open(json, NULL, '{');
        json_number(json, "id", target->id);
        json_text(json, "server", target->server->name);
        json_number(json, "host", target->host);
        json_text(json, "directory", target->directory);
        json_text(json, "state", state_of(targets, i));
        json_number(json, "free_bytes",
                    look_value(&targets->answers[i], "space_free"));
        json_close(json, '}');
    }
    json_close(json, ']');
}

/*
 * Stopping servers.
 */

struct stopping {
    struct ec_targets targets;
    const struct safety_stop *stop;
    bool is_restart;
    uint64_t files; /* that could not be read */
};

static int count_unreadable(void *ctx, const struct capstan_ec_file *file)
{
    struct stopping *stopping = ctx;
    unsigned missing = ec_count_missing(&stopping->targets, file), stopped = 0;

    for (unsigned i = 0; i < file->nslices; i++) {
        uint16_t id = file->slices[i].target;

        stopped += file->slices[i].state < CAPSTAN_SLICE_AWAY &&
                   ec_target_works(&stopping->targets, id) &&
                   safety_stops(
                       stopping->stop,
                       slices_target(stopping->targets.map, id)->server->name);
    }
    stopping->files += missing <= CAPSTAN_EC_PARITY &&
                       missing + stopped > CAPSTAN_EC_PARITY &&
                       !(stopping->is_restart && stopped > CAPSTAN_EC_PARITY);
    return 0;
}

int ec_check_stop(struct capstan_session *session,
                  const struct safety_stop *stop, bool is_restart,
                  struct safety *safety)
{
    struct stopping stopping = {.stop = stop, .is_restart = is_restart};
    struct capstan_ec_totals totals;
    int rc = ec_targets_ask(session, &stopping.targets);

    if (rc == 0 && stopping.targets.map->nslice_targets > 0 &&
        safety->count < SAFETY_REASONS_MAX) {
        if (ec_list_all(session, CAPSTAN_EC_ALL, &totals, count_unreadable,
                        &stopping) != 0)
            snprintf(safety->reasons[safety->count++], COPIES_TEXT_MAX,
                     "the coded files are not known: %.400s",
                     capstan_session_error(session));
        else if (stopping.files > 0)
            snprintf(
                safety->reasons[safety->count++], COPIES_TEXT_MAX,
                "coded files that would lack more than two slices: %" PRIu64,
                stopping.files);
    }
    ec_targets_fini(&stopping.targets);
    return rc;
}
