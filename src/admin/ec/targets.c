/* SPDX-License-Identifier: BSD-3-Clause */
#include "admin/ec/targets.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "admin/status/look.h"

/* Take the servers' map, unless ours is newer: a command may have written the
 * file a moment before the servers follow. */
int ec_ask_map(struct capstan_session *session)
{
    struct cluster *ours = shared_map_of_session(session);
    int rc = capstan_session_ask_map(session);
    uint64_t version;

    capstan_session_map(session, &version);
    if (rc == 0 && ours != NULL && ours->coding.last_id != 0 &&
        version < ours->version)
        rc = capstan_session_set_map(session, ours->text);
    cluster_destroy(&ours);
    return rc;
}

struct cluster *ec_current_map(struct capstan_session *session)
{
    if (capstan_session_etcd(session, 0) != NULL)
        ec_ask_map(session); /* the next call tells of silence */
    return shared_map_of_session(session);
}

int ec_targets_ask(struct capstan_session *session,
                   struct ec_targets *targets_out)
{
    struct cluster *map = shared_map_of_session(session);
    struct capstan_answer *answers =
        map != NULL ? calloc(map->nslice_targets + 1, sizeof(*answers)) : NULL;

    *targets_out = (struct ec_targets){map, answers};
    if (answers == NULL)
        return -ENOMEM;
    for (unsigned i = 0; i < map->nslice_targets; i++)
        answers[i].target = map->slice_targets[i].id;
    return capstan_cluster_counters(session, answers, map->nslice_targets);
}

void ec_targets_fini(struct ec_targets *targets)
{
    cluster_destroy(&targets->map);
    free(targets->answers);
    targets->answers = NULL;
}

uint16_t ec_scrubbed_target(const struct cluster *map, size_t index)
{
    if (index < map->ntargets)
        return map->target_ids[index];
    index -= map->ntargets;
    for (unsigned i = 0; i < map->nslice_targets; i++) {
        enum slice_state state = map->slice_targets[i].slice_state;

        if ((state == SLICE_ACTIVE || state == SLICE_DRAINING) && index-- == 0)
            return map->slice_targets[i].id;
    }
    return 0;
}

bool ec_target_works(const struct ec_targets *targets, uint16_t id)
{
    const struct cluster_target *target = slices_target(targets->map, id);
    const struct capstan_answer *answer =
        target != NULL ? &targets->answers[target - targets->map->slice_targets]
                       : NULL;

    return answer != NULL && answer->rc == 0 &&
           look_value(answer, "disk_failed") == 0;
}

unsigned ec_count_missing(const struct ec_targets *targets,
                          const struct capstan_ec_file *file)
{
    unsigned missing = 0;

    for (unsigned i = 0; i < file->nslices; i++)
        missing += file->slices[i].state >= CAPSTAN_SLICE_AWAY ||
                   !ec_target_works(targets, file->slices[i].target);
    return missing;
}

int ec_find_crowded(const struct cluster *map,
                    const struct capstan_ec_file *file)
{
    const struct cluster_target *targets[CAPSTAN_EC_SLICES_MAX];

    for (unsigned i = 0; i < file->nslices; i++) {
        unsigned neighbours = 0;

        targets[i] = slices_target(map, file->slices[i].target);
        for (unsigned j = 0; j < i && targets[i] != NULL; j++)
            neighbours +=
                targets[j] != NULL && targets[j]->host == targets[i]->host;
        if (neighbours > 0 && neighbours >= map->coding.per_host)
            return (int)i;
    }
    return -1;
}

static uint16_t home_at(const struct capstan_session *session, size_t index)
{
    struct capstan_target target;

    capstan_target_info(session, index, &target);
    return target.id;
}

int ec_list_all(struct capstan_session *session, enum capstan_ec_filter filter,
                struct capstan_ec_totals *totals_out, capstan_ec_each_fn *each,
                void *ctx)
{
    struct capstan_ec_totals sum = {.map_version = UINT64_MAX}, home;

    for (size_t i = 0; i < capstan_target_count(session); i++) {
        int rc = capstan_ec_list(session, home_at(session, i), filter, &home,
                                 each, ctx);

        if (rc != 0)
            return rc;
        sum.files += home.files;
        sum.bytes += home.bytes;
        sum.slice_bytes += home.slice_bytes;
        sum.queued += home.queued;
        sum.failed += home.failed;
        sum.degraded += home.degraded;
        sum.lost += home.lost;
        sum.leaving += home.leaving;
        if (home.map_version < sum.map_version)
            sum.map_version = home.map_version;
    }
    *totals_out = sum;
    return 0;
}

int ec_audit_all(struct capstan_session *session, uint64_t *found_out)
{
    int rc = 0;

    *found_out = 0;
    for (size_t i = 0; rc == 0 && i < capstan_target_count(session); i++) {
        uint64_t found = 0;

        rc = capstan_ec_audit(session, home_at(session, i), &found);
        *found_out += found;
    }
    return rc;
}

int ec_change_state(struct shared_map *map, uint16_t id, enum slice_state from,
                    enum slice_state to)
{
    const struct cluster_edit edit = {
        .kind = CLUSTER_EDIT_SLICE_STATE, .target = id, .slice_state = to};
    int rc = 1;

    while (rc > 0 && (rc = shared_map_read(map)) == 0) {
        const struct cluster_target *target = slices_target(map->cluster, id);

        if (target != NULL && target->slice_state == from)
            rc = shared_map_change(map, &edit, 1);
    }
    return rc;
}

static bool takes_slices(const struct cluster_target *target)
{
    return target->slice_state == SLICE_ACTIVE && !target->server->is_leaving;
}

struct cluster_coding ec_choose_width(const struct cluster *map,
                                      unsigned data_slices)
{
    const struct cluster_target *all = map->slice_targets;
    unsigned hosts = 0, pairs = 0;

    for (unsigned i = 0; i < map->nslice_targets; i++) {
        unsigned before = 0;

        for (unsigned j = 0; j < i; j++)
            before += takes_slices(&all[j]) && all[j].host == all[i].host;
        hosts += takes_slices(&all[i]) && before == 0;
        pairs += takes_slices(&all[i]) && before == 1;
    }
    return slices_choose_width(hosts, pairs, data_slices);
}

const char *ec_width_text(const struct cluster_coding *coding, char *text)
{
    snprintf(text, EC_WIDTH_TEXT_MAX,
             "%u+%u slices, which survive the loss of %s", coding->data_slices,
             SLICES_PARITY,
             coding->per_host == 1 ? "any two hosts"
                                   : "one host, or of any two disks");
    return text;
}
