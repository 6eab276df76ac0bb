/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A slice target is retired only if all homes have judged by a map in which it
 * takes no slices, none of them names it, and the map is still the same.
 *
 * Possible failure modes are: a home does not answer; a file has too few slices
 * left, or no other disk has room. Then no slice moves for STALL_NS, and the
 * command ends with the workers' cause.
 */
#include "admin/ec/drain.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/thread.h"
#include "console/progress.h"
#include "admin/status/look.h"
#include "console/tool.h"

#define STALL_NS (60 * NS_PER_SEC)
#define PAUSE_NS (200 * NS_PER_MS)
#define EVEN 1.05 /* times the mean level is not worth a move */
#define ROUNDS_MAX 8

/* The slices of some files, counted by their targets. */
struct tally {
    const struct cluster *map;
    uint64_t *slices, *bytes; /* by index in map->slice_targets */
    uint64_t moving;          /* slices that have an order to move */
    uint64_t map_version;
    unsigned widest;
    uint64_t failed; /* whole files whose last job has failed */
    bool is_worked;  /* a worker is at a file, and has not failed before */
    char failure[CAPSTAN_EC_FAILURE_MAX + 48];
};

static void count_slice(struct tally *tally, const struct capstan_slice *slice,
                        uint64_t bytes)
{
    const struct cluster_target *target =
        slices_target(tally->map, slice->target);

    if (target == NULL)
        return;
    tally->slices[target - tally->map->slice_targets]++;
    tally->bytes[target - tally->map->slice_targets] += bytes;
}

static int count_file(void *ctx, const struct capstan_ec_file *file)
{
    struct tally *tally = ctx;

    for (unsigned i = 0; i < file->nslices; i++) {
        count_slice(tally, &file->slices[i], file->slice_bytes);
        tally->moving += file->slices[i].state == CAPSTAN_SLICE_MOVING;
    }
    for (unsigned i = 0; i < file->ndrafts; i++)
        count_slice(tally, &file->drafts[i], 0);
    tally->widest =
        file->nslices > tally->widest ? file->nslices : tally->widest;
    tally->failed += file->state == CAPSTAN_EC_CODED && file->nmissing == 0 &&
                     file->failure[0] != '\0';
    tally->is_worked |= file->is_claimed && file->failure[0] == '\0';
    if (file->failure[0] != '\0')
        snprintf(tally->failure, sizeof(tally->failure),
                 "inode %016" PRIx64 "%s: %s", file->ino,
                 file->nlink == 0 ? " (removed)" : "", file->failure);
    return 0;
}

/* Reread the map, and count each target's slices. Free tally->slices. */
static int take_tally(struct shared_map *map, enum capstan_ec_filter filter,
                      struct tally *tally)
{
    struct capstan_ec_totals totals;

    if (shared_map_read(map) != 0)
        return -1;
    free(tally->slices);
    *tally = (struct tally){.map = map->cluster};
    tally->slices = calloc(2 * (size_t)tally->map->nslice_targets + 1,
                           sizeof(*tally->slices));
    if (tally->slices == NULL)
        return tool_fail_memory("slices");
    tally->bytes = tally->slices + tally->map->nslice_targets;
    if (ec_list_all(map->session, filter, &totals, count_file, tally) != 0)
        return tool_session_fail(map->session, "slices");
    tally->map_version = totals.map_version;
    return 0;
}

/* Retire targets in `state` without slices in a CAPSTAN_EC_LEAVING tally. */
static int retire_empty(struct shared_map *map, const struct tally *tally,
                        enum slice_state state)
{
    const struct cluster *cluster = tally->map;
    struct cluster_edit *edits =
        calloc(cluster->nslice_targets + 1, sizeof(*edits));
    unsigned count = 0;
    int rc = edits != NULL ? 0 : -1;

    for (unsigned i = 0; rc == 0 && i < cluster->nslice_targets; i++)
        if (cluster->slice_targets[i].slice_state == state &&
            tally->slices[i] == 0 && tally->map_version >= cluster->version)
            edits[count++] =
                (struct cluster_edit){.kind = CLUSTER_EDIT_SLICE_STATE,
                                      .target = cluster->slice_targets[i].id,
                                      .slice_state = SLICE_NONE,
                                      .discards = true};
    if (count > 0)
        rc = shared_map_change(map, edits, count);
    free(edits);
    return rc < 0 ? -1 : 0;
}

int ec_retire_lost(struct shared_map *map)
{
    struct tally tally = {0};
    int rc = take_tally(map, CAPSTAN_EC_LEAVING, &tally);

    if (rc == 0)
        rc = retire_empty(map, &tally, SLICE_LOST);
    free(tally.slices);
    return rc;
}

/*
 * Waiting for workers.
 */

struct watch {
    struct progress progress;
    uint64_t left;     /* slices, at the last look */
    uint64_t alive_ns; /* when work was last seen */
    uint64_t look_ns;  /* when the last look began */
};

static void watch_start(struct watch *watch)
{
    watch->left = 0;
    watch->alive_ns = watch->look_ns = tool_now_ns();
    progress_start_count(&watch->progress, "slices moved");
}

/* Update the progress, and sleep at least as long as the last poll took.
 * @return -1: interrupted, or no slice has moved for STALL_NS. */
static int watch_pause(struct watch *watch, const struct tally *tally,
                       uint64_t left)
{
    uint64_t now = tool_now_ns(), pause_ns = PAUSE_NS + now - watch->look_ns;

    if (left < watch->left)
        progress_add(&watch->progress, watch->left - left);
    if (left < watch->left || tally->is_worked)
        watch->alive_ns = now;
    watch->left = left;
    if (now - watch->alive_ns > STALL_NS) {
        progress_clear(&watch->progress);
        return tool_fail("slices", "%" PRIu64 " do not move: %s", left,
                         tally->failure[0] != '\0'
                             ? tally->failure
                             : "no worker takes them; see `capstan status`");
    }
    thread_sleep(pause_ns);
    watch->look_ns = tool_now_ns();
    return tool_interrupted() ? -1 : 0;
}

/*
 * Removing servers.
 */

/* Return how many slices of a file so wide a host may have. */
static unsigned allowed_per_host(const struct cluster *map, unsigned width)
{
    unsigned hosts = 0;

    for (unsigned i = 0, j; i < map->nslice_targets; i++) {
        for (j = 0; map->slice_targets[j].host != map->slice_targets[i].host;)
            j++;
        hosts += j == i;
    }
    return width > hosts ? SLICES_PARITY : map->coding.per_host;
}

int ec_check_leaving(struct shared_map *map)
{
    struct tally tally = {0};
    struct cluster_coding left;
    bool has_slices = false;
    int rc = map->cluster->nslice_targets > 0
                 ? take_tally(map, CAPSTAN_EC_ALL, &tally)
                 : 0;

    for (unsigned i = 0;
         rc == 0 && tally.map != NULL && i < tally.map->nslice_targets; i++)
        has_slices |= tally.map->slice_targets[i].server->is_leaving &&
                      tally.slices[i] > 0;
    free(tally.slices);
    if (!has_slices || tally.widest == 0)
        return rc;
    left = ec_choose_width(tally.map, tally.widest - SLICES_PARITY);
    if (left.data_slices != 0 &&
        left.per_host <= allowed_per_host(tally.map, tally.widest))
        return 0;
    return tool_fail(
        "too few disks would be left",
        "coded files have %u slices, at most %u on a host. Add a server "
        "and run `capstan ec enable`, or `capstan ec decode` the files, "
        "and `capstan undelete --purge` those in the trash",
        tally.widest, allowed_per_host(tally.map, tally.widest));
}

/* Move the leaving servers' slice targets from state `from` to `to`. */
static int change_states(struct shared_map *map, const char *const *leaves,
                         enum slice_state from, enum slice_state to)
{
    int rc = 0;

    for (; *leaves != NULL; leaves++) {
        const struct cluster_server *server =
            cluster_server(map->cluster, *leaves);

        for (unsigned i = 0;
             rc == 0 && server != NULL && i < server->nslice_targets; i++)
            rc = ec_change_state(map, server->slice_targets[i]->id, from, to);
    }
    return rc;
}

/* Return how many slice targets the leaving servers have; sum their slices. */
static unsigned count_left(const struct tally *tally, const char *const *leaves,
                           uint64_t *slices_out)
{
    unsigned count = 0;

    *slices_out = 0;
    for (; *leaves != NULL; leaves++) {
        const struct cluster_server *server =
            cluster_server(tally->map, *leaves);

        for (unsigned i = 0; server != NULL && i < server->nslice_targets;
             i++, count++)
            *slices_out += tally->slices[server->slice_targets[i] -
                                         tally->map->slice_targets];
    }
    return count;
}

static int await_drained(struct shared_map *map, const char *const *leaves)
{
    struct tally tally = {0};
    struct watch watch;
    uint64_t left;
    int rc;

    watch_start(&watch);
    while ((rc = take_tally(map, CAPSTAN_EC_LEAVING, &tally)) == 0 &&
           count_left(&tally, leaves, &left) > 0) {
        rc = left == 0 ? retire_empty(map, &tally, SLICE_DRAINING) : 0;
        if (rc == 0 && map->cluster == tally.map)
            rc = retire_empty(map, &tally, SLICE_LOST);
        if (rc != 0 || (rc = watch_pause(&watch, &tally, left)) != 0)
            break;
    }
    progress_stop(&watch.progress);
    free(tally.slices);
    return rc;
}

static int narrow(struct shared_map *map)
{
    struct cluster_edit edit = {.kind = CLUSTER_EDIT_CODING};
    char text[EC_WIDTH_TEXT_MAX];
    int rc = 1;

    while (rc > 0 && (rc = shared_map_read(map)) == 0) {
        const struct cluster_coding *now = &map->cluster->coding;

        edit.coding = ec_choose_width(map->cluster, now->data_slices);
        if (now->data_slices == 0 || (edit.coding.data_slices != 0 &&
                                      edit.coding.per_host <= now->per_host))
            return 0;
        edit.coding = ec_choose_width(map->cluster, 0);
        rc = shared_map_change(map, &edit, 1);
    }
    if (rc == 0 && edit.coding.data_slices != 0)
        printf("files are coded from now on in %s\n",
               ec_width_text(&edit.coding, text));
    else if (rc == 0)
        puts("too few disks are left to code files");
    return rc;
}

int ec_drain(struct shared_map *map, const char *const *leaves)
{
    int rc;

    if (map->cluster->coding.last_id == 0)
        return 0;
    rc = change_states(map, leaves, SLICE_NEW, SLICE_NONE);
    if (rc == 0)
        rc = change_states(map, leaves, SLICE_ACTIVE, SLICE_DRAINING);
    if (rc == 0)
        rc = await_drained(map, leaves);
    if (rc == 0)
        return narrow(map);
    if (!tool_interrupted())
        change_states(map, leaves, SLICE_DRAINING, SLICE_ACTIVE);
    return -1;
}

/*
 * Balancing. A slice target's level is the size of its slices, divided by that
 * size plus its free space. Workers choose new places at random by free space,
 * so it takes some rounds.
 */

struct round {
    struct capstan_session *session;
    struct tally tally;
    double *surplus;      /* bytes above the mean level; negative below it */
    double sum, lacking;  /* of those above, and of those below */
    uint64_t *free_bytes; /* as in struct slices_choice */
    bool is_dry;
    uint64_t bytes; /* that are ordered to move */
};

/* Compute each target's bytes above its fair share; sum those worth moving. */
static double find_surplus(struct round *round,
                           const struct ec_targets *targets)
{
    const struct cluster *map = round->tally.map;
    double bytes = 0, capacity = 1, sum = 0;

    round->lacking = 0;

    for (unsigned i = 0; i < map->nslice_targets; i++) {
        bool counts = map->slice_targets[i].slice_state == SLICE_ACTIVE &&
                      ec_target_works(targets, map->slice_targets[i].id);

        round->free_bytes[i] =
            counts ? look_value(&targets->answers[i], "space_free") : 0;
        round->surplus[i] =
            counts ? (double)(round->tally.bytes[i] + round->free_bytes[i]) : 0;
        bytes += counts ? (double)round->tally.bytes[i] : 0;
        capacity += round->surplus[i];
    }
    for (unsigned i = 0; i < map->nslice_targets; i++) {
        double share = round->surplus[i] * bytes / capacity,
               has = (double)round->tally.bytes[i];

        round->surplus[i] =
            share > 0 && (has > share * EVEN || has < share) ? has - share : 0;
        sum += round->surplus[i] > 0 ? round->surplus[i] : 0;
        round->lacking -= round->surplus[i] < 0 ? round->surplus[i] : 0;
    }
    return sum;
}

/* True if a worker would find a place for the slice that crowds no host. */
static bool can_move(const struct round *round,
                     const struct capstan_ec_file *file, int index)
{
    const struct cluster *map = round->tally.map;
    const struct slices_choice choice = {map, round->free_bytes,
                                         file->slice_bytes, 0};
    const struct cluster_target *old =
        slices_target(map, file->slices[index].target);
    uint64_t *own = &round->free_bytes[old - map->slice_targets], before = *own;
    uint16_t ids[CAPSTAN_EC_SLICES_MAX], id;
    unsigned here = 0, there = 0;
    int rc;

    for (unsigned i = 0; i < file->nslices; i++)
        ids[i] = file->slices[i].target;
    *own = 0;
    rc = slices_place_one(&choice, ids, file->nslices, (unsigned)index, &id);
    *own = before;
    for (unsigned i = 0; rc == 0 && i < file->nslices; i++) {
        unsigned host = slices_target(map, ids[i])->host;

        here += ids[i] != old->id && host == old->host;
        there += ids[i] != old->id && host == slices_target(map, id)->host;
    }
    return rc == 0 && there <= here && there < map->coding.per_host;
}

static double *surplus_of(const struct round *round,
                          const struct capstan_slice *slice)
{
    const struct cluster *map = round->tally.map;

    return &round->surplus[slices_target(map, slice->target) -
                           map->slice_targets];
}

/* Return the index of the slice on the fullest target, or -1 if moving it would
 * not help. */
static int find_fullest(const struct round *round,
                        const struct capstan_ec_file *file)
{
    double lacking = round->lacking, bytes = (double)file->slice_bytes,
           most = 0;
    int index = -1;

    for (unsigned i = 0; i < file->nslices; i++) {
        double surplus = *surplus_of(round, &file->slices[i]);

        lacking += surplus < 0 ? surplus : 0; /* it takes no second slice */
        if (surplus > most) {
            most = surplus;
            index = (int)i;
        }
    }
    return most >= bytes / 2 && lacking >= bytes ? index : -1;
}

/* Move one slice of a healthy file off a crowded host or an overfull target. */
static int move_slice(void *ctx, const struct capstan_ec_file *file)
{
    struct round *round = ctx;
    int rc, index;

    if (file->state != CAPSTAN_EC_CODED)
        return 0;
    for (unsigned i = 0; i < file->nslices; i++)
        if (file->slices[i].state != CAPSTAN_SLICE_GOOD ||
            slices_target(round->tally.map, file->slices[i].target) == NULL)
            return 0;
    index = ec_find_crowded(round->tally.map, file);
    if (index < 0 || !can_move(round, file, index))
        index = find_fullest(round, file);
    if (index < 0 || !can_move(round, file, index))
        return 0;
    *surplus_of(round, &file->slices[index]) -= (double)file->slice_bytes;
    round->bytes += file->slice_bytes;
    rc = round->is_dry ? 0
                       : capstan_ec_replace(round->session,
                                            file->slices[index].object, false);
    return rc == -ESTALE ? 0 : rc;
}

/* Wait until no slice moves; fail if a home gave a move up after retries. */
static int await_moves(struct shared_map *map, uint64_t failed_before)
{
    struct tally tally = {0};
    struct watch watch;
    int rc;

    watch_start(&watch);
    do
        rc = take_tally(map, CAPSTAN_EC_UNSETTLED, &tally);
    while (rc == 0 && tally.moving > 0 &&
           (rc = watch_pause(&watch, &tally, tally.moving)) == 0);
    progress_stop(&watch.progress);
    if (rc == 0 && tally.failed > failed_before) {
        tool_error("slices", "%s", tally.failure);
        rc = -1;
    }
    free(tally.slices);
    return rc;
}

/* Request one round of moves, unless the last did not lower the surplus. */
static int order_moves(struct round *round)
{
    size_t count = round->tally.map->nslice_targets + 1;
    struct capstan_ec_totals totals;
    struct ec_targets targets = {0};
    double before = round->sum;
    int rc = -ENOMEM;

    round->bytes = 0;
    round->surplus = calloc(count, sizeof(*round->surplus));
    round->free_bytes = calloc(count, sizeof(*round->free_bytes));
    if (round->surplus != NULL && round->free_bytes != NULL)
        rc = ec_targets_ask(round->session, &targets);
    if (rc == 0 && targets.map->version == round->tally.map->version)
        round->sum = find_surplus(round, &targets);
    if (rc == 0 && round->sum < before)
        rc = ec_list_all(round->session, CAPSTAN_EC_ALL, &totals, move_slice,
                         round);
    if (rc != 0)
        tool_session_error(round->session, "slices");
    ec_targets_fini(&targets);
    free(round->surplus);
    free(round->free_bytes);
    return rc != 0 ? -1 : 0;
}

int ec_balance(struct shared_map *map, bool is_dry, uint64_t *bytes_out)
{
    struct round round = {
        .session = map->session, .is_dry = is_dry, .sum = (double)UINT64_MAX};
    int rc = 0;

    *bytes_out = 0;
    for (unsigned i = 0; rc == 0 && map->cluster->nslice_targets > 0 &&
                         i < (is_dry ? 1 : ROUNDS_MAX);
         i++) {
        rc = take_tally(map, CAPSTAN_EC_ALL, &round.tally);
        if (rc == 0)
            rc = order_moves(&round);
        if (rc != 0 || round.bytes == 0)
            break;
        rc = is_dry ? 0 : await_moves(map, round.tally.failed);
        *bytes_out += rc == 0 ? round.bytes : 0;
    }
    free(round.tally.slices);
    return rc;
}
