/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Detects dead slice targets of erasure coding, and marks them as lost.
 *
 * One that has not worked for the set time is marked as lost in the map, and the
 * workers rebuild its slices elsewhere. If its server still answers, its disk is
 * dead, and the wait is shorter. It becomes active again if it returns, and is
 * retired once no file names it.
 *
 * None is marked while more than two hosts are away, and more than one in ten.
 * That is more likely a failure of the network, and may be on our side.
 */
#include "agents/upkeep/upkeep.h"

#include <inttypes.h>
#include <stdlib.h>

#include "admin/placement/survey.h"
#include "admin/ec/drain.h"
#include "admin/ec/health.h"
#include "admin/status/look.h"

#define HOSTS_SHARE 10
#define TABLE_CODED 0x636f6465u /* servers read it: proto/records.h */

struct look {
    struct shared_map map;
    struct ec_targets targets;
    struct placement_plan
        survey; /* of the servers; taken when a wait may be shorter */
    struct slice_absences *absences;
    uint64_t after;
};

void slices_forget(struct slice_absences *absences)
{
    free(absences->since_ns);
    *absences = (struct slice_absences){0};
}

bool slices_is_away(const struct slice_absences *absences, uint16_t id)
{
    return absences->since_ns != NULL && id >= SLICES_FIRST_ID &&
           absences->since_ns[id - SLICES_FIRST_ID] != 0;
}

/* Audit for missing slices if a slice target has started since the last audit.
 * Its directory may be of an earlier time, which the target cannot know. */
static int audit_after_starts(struct capstan_session *session,
                              const struct ec_targets *targets,
                              uint64_t asked_ns, uint64_t *audited_ns)
{
    uint64_t age_ns =
        *audited_ns != 0 ? tool_now_ns() - *audited_ns : UINT64_MAX;
    uint64_t missing;
    bool has_started = false;
    int rc;

    for (unsigned i = 0; i < targets->map->nslice_targets; i++)
        has_started |= targets->answers[i].rc == 0 &&
                       look_value(&targets->answers[i], "uptime_ns") < age_ns;
    if (!has_started)
        return 0;
    rc = ec_audit_all(session, &missing);
    if (rc == 0)
        *audited_ns = asked_ns;
    if (missing > 0)
        tool_error("upkeep",
                   "slices that are missing, and are rebuilt: %" PRIu64,
                   missing);
    return rc;
}

int slices_count_files(struct capstan_session *session, uint64_t *audited_ns)
{
    uint64_t asked_ns = tool_now_ns();
    struct ec_targets targets;
    struct ec_health health;
    int rc = ec_targets_ask(session, &targets);

    if (rc == 0 && audited_ns != NULL)
        rc = audit_after_starts(session, &targets, asked_ns, audited_ns);
    if (rc == 0) {
        ec_health_ask(session, &targets, &health);
        rc = health.rc;
    }
    ec_targets_fini(&targets);
    if (rc != 0)
        return rc;
    return capstan_records_put(
        session,
        &(struct capstan_record){TABLE_CODED,
                                 0,
                                 {health.totals.files,
                                  health.totals.slice_bytes,
                                  health.totals.degraded, health.totals.lost}},
        1);
}

/* Update a slice target's absence timer; return its seconds, 0 if it works. */
static uint64_t seconds_away(const struct look *look, uint16_t id)
{
    uint64_t *since_ns = &look->absences->since_ns[id - SLICES_FIRST_ID];

    if (ec_target_works(&look->targets, id))
        *since_ns = 0;
    else if (*since_ns == 0)
        *since_ns = tool_now_ns();
    return *since_ns != 0 ? (tool_now_ns() - *since_ns) / NS_PER_SEC : 0;
}

static bool are_many_away(struct look *look)
{
    const struct cluster *map = look->targets.map;
    unsigned hosts = 0, away = 0;

    for (unsigned i = 0; i < map->nslice_targets; i++) {
        const struct cluster_target *target = &map->slice_targets[i];
        bool is_first = true, works = false;

        for (unsigned j = 0; j < map->nslice_targets; j++)
            if (map->slice_targets[j].host == target->host) {
                is_first &= j >= i;
                works |=
                    ec_target_works(&look->targets, map->slice_targets[j].id);
            }
        hosts += is_first;
        away += is_first && !works &&
                !survey_finds(&look->map, &look->survey, target->server->name);
    }
    return away > SLICES_PARITY && away > hosts / HOSTS_SHARE;
}

/* True if `capstan ec enable` has given the disk another slice target. */
static bool is_superseded(const struct ec_targets *targets,
                          const struct cluster_target *target)
{
    const struct cluster_target *all = targets->map->slice_targets;

    for (unsigned i = 0; i < targets->map->nslice_targets; i++)
        if (all[i].id > target->id && all[i].host == target->host &&
            look_value(&targets->answers[i], "file_system") ==
                look_value(&targets->answers[target - all], "file_system"))
            return true;
    return false;
}

/* Return a slice target's next state: lost if long away, active if back. */
static enum slice_state next_state(struct look *look,
                                   const struct cluster_target *target)
{
    uint64_t seconds = seconds_away(look, target->id);

    if (ec_target_works(&look->targets, target->id))
        return target->slice_state == SLICE_LOST &&
                       !target->server->is_leaving &&
                       !is_superseded(&look->targets, target)
                   ? SLICE_ACTIVE
                   : target->slice_state;
    if (target->slice_state != SLICE_ACTIVE &&
        target->slice_state != SLICE_DRAINING)
        return target->slice_state;
    if (seconds >= look->after
            ? !are_many_away(look)
            : seconds >= REPAIR_DISK_SEC &&
                  survey_finds(&look->map, &look->survey, target->server->name))
        return SLICE_LOST;
    return target->slice_state;
}

static void update_states(struct look *look)
{
    const struct cluster *map = look->targets.map;
    bool has_lost = false;

    for (unsigned i = 0; i < map->nslice_targets; i++) {
        const struct cluster_target *target = &map->slice_targets[i];
        enum slice_state next = next_state(look, target);

        has_lost |= next == SLICE_LOST;
        if (next != target->slice_state &&
            ec_change_state(&look->map, target->id, target->slice_state,
                            next) == 0)
            tool_error("upkeep", "slice target %u of server %s is %s",
                       target->id, target->server->name,
                       next == SLICE_LOST ? "lost: its slices are rebuilt"
                                          : "back");
    }
    if (has_lost)
        ec_retire_lost(&look->map);
}

void slices_look(struct capstan_session *session,
                 struct slice_absences *absences, uint64_t after)
{
    struct look look = {.absences = absences, .after = after};
    int rc = shared_map_open(&look.map, session);

    look.map.is_quiet = true; /* the servers say that etcd is silent */
    if (absences->since_ns == NULL)
        absences->since_ns = calloc(TARGETS_MAX - SLICES_FIRST_ID + 1,
                                    sizeof(*absences->since_ns));
    if (rc == 0 && absences->since_ns != NULL &&
        shared_map_read(&look.map) == 0 &&
        ec_targets_ask(session, &look.targets) == 0)
        update_states(&look);
    else
        slices_forget(absences);
    ec_targets_fini(&look.targets);
    plan_fini(&look.survey);
    shared_map_close(&look.map);
}
