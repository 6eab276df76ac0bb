/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The upkeep loop: once a second it reads the state and runs the due jobs:
 * repair of copies and slices, levels, trash setting, scrub. Quota scans take
 * long, so a second thread runs the same loop for them alone.
 *
 * Scrub takes one step on each target a turn, of one second's bytes, and stores
 * where it is. So it keeps its rate, and goes on after a restart.
 *
 * The election of the first target's primary also chooses this one process, with
 * or without etcd. As a client, it uses the commands' code. Without copies of
 * that target, upkeep waits for its host.
 *
 * Possible failure modes are those of the cluster. A job that fails is tried
 * again later; the server's log has each new cause once.
 */
#include "agents/upkeep/upkeep.h"

#include "admin/ec/targets.h"
#include "base/number.h"

#include <capstan/cluster.h>
#include <capstan/trash.h>

#include <inttypes.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#define TIMEOUT_MS 10000
#define LOOK_SEC 10       /* between looks at copies; after a failure */
#define FULL_SEC 60       /* between looks while moves fail */
#define RESCAN_SEC 30     /* while somebody is at a limit */
#define SCAN_SHARE 10     /* those scans take a tenth of the time at most */
#define SESSION_TURNS 600 /* a session keeps every map that it has seen */
#define TRASH_SEC 60      /* between looks at their setting of the trash */
#define COUNT_SEC 60      /* between counts of the coded files */
#define BAD_MAX 256

struct keeper {
    const struct tool_place *place;
    const char *server;
    void (*turn)(struct keeper *keeper);
    struct capstan_session *session;
    struct upkeep_state state;
    struct absences absences;
    struct slice_absences slice_absences;
    struct cluster *map; /* the session's, as of this turn */
    uint64_t slices_due_ns, count_due_ns, audited_ns, scanned_ns;
    uint64_t looked, scrub_failed; /* when */
    uint64_t trash_tried;
    bool is_clear; /* there is no limit, and all targets were told */
    char said[CAPSTAN_ERROR_TEXT_MAX];
};

/* True if so many seconds have passed, or the clock was set back. */
static bool has_passed(uint64_t since, uint64_t seconds)
{
    uint64_t now = (uint64_t)time(NULL);

    return seconds != UPKEEP_NEVER &&
           (now >= since + seconds || now + 60 < since);
}

static void complain(struct keeper *keeper)
{
    const char *text = capstan_session_error(keeper->session);

    if (strcmp(text, keeper->said) != 0)
        tool_error("upkeep", "%s", text);
    snprintf(keeper->said, sizeof(keeper->said), "%s", text);
}

static int scan_quotas(struct keeper *keeper)
{
    struct capstan_record *limits;
    size_t count = 0;
    int rc = 0;

    for (uint32_t i = 0; count == 0 && i <= CAPSTAN_QUOTA_PROJECT; i++) {
        rc = capstan_records_get(keeper->session, CAPSTAN_TABLE_LIMITS + 2 * i,
                                 CAPSTAN_RECORD_ALL, &limits, &count);
        if (rc != 0)
            return rc;
        free(limits);
    }
    if (count > 0)
        rc = capstan_quota_scan(keeper->session);
    else if (!keeper->is_clear) /* a target may have missed the last removal */
        rc = capstan_quota_apply(keeper->session);
    keeper->is_clear = count == 0 && rc == 0;
    return rc;
}

/* Scan at once, and then by this process's monotonic clock. */
static void keep_quotas(struct keeper *keeper)
{
    const uint64_t *last = keeper->state.values[CAPSTAN_STATE_SCAN];
    uint64_t every = keeper->state.values[UPKEEP_QUOTA_EVERY][0];
    uint64_t sooner = greatest(RESCAN_SEC, SCAN_SHARE * last[1] / 1000);

    if (every == UPKEEP_NEVER)
        return;
    if (last[2] > 0 && sooner < every)
        every = sooner;
    if (keeper->scanned_ns != 0 &&
        tool_now_ns() - keeper->scanned_ns < every * NS_PER_SEC)
        return;
    if (scan_quotas(keeper) != 0)
        complain(keeper);
    keeper->scanned_ns = tool_now_ns();
}

static int scrub_step(struct keeper *keeper, struct capstan_record *record)
{
    uint64_t *at = record->values;
    struct capstan_scrub scrub = {.shard = (uint32_t)at[SCRUB_SHARD],
                                  .bad = at[SCRUB_DAMAGED],
                                  .ino = at[SCRUB_INO],
                                  .offset = at[SCRUB_OFFSET]};
    struct capstan_scrub_bad bad[BAD_MAX];
    size_t n;
    int rc = capstan_target_scrub(keeper->session, (uint16_t)record->index,
                                  keeper->state.values[UPKEEP_SCRUB_RATE][0],
                                  &scrub, bad, BAD_MAX, &n);

    if (rc != 0)
        return rc;
    for (size_t i = 0; i < n; i++)
        if (i == 0 || bad[i].ino != bad[i - 1].ino)
            tool_error("upkeep", "target %u: inode %016" PRIx64 " is damaged",
                       record->index, bad[i].ino);
    at[SCRUB_OBJECTS] += scrub.objects;
    at[SCRUB_BYTES] += scrub.bytes;
    at[SCRUB_DAMAGED] = scrub.bad;
    at[SCRUB_MENDED] += capstan_scrub_mended(keeper->session);
    at[SCRUB_SHARD] = scrub.is_done ? UINT64_MAX : scrub.shard;
    at[SCRUB_INO] = scrub.ino;
    at[SCRUB_OFFSET] = scrub.offset;
    return capstan_records_put(keeper->session, record, 1);
}

/* Take one scrub step on each unfinished target, and store the totals once all
 * are done. A record of an earlier scrub counts as none. */
static int scrub_targets(struct keeper *keeper,
                         const struct capstan_record *old, size_t nold,
                         uint64_t began)
{
    struct capstan_record end[] = {
        {CAPSTAN_TABLE_STATE, UPKEEP_SCRUB_ENDED, {0}},
        {CAPSTAN_TABLE_STATE, UPKEEP_SCRUB_BEGAN, {began, false}}};
    bool is_done = true;
    uint64_t missing;
    uint16_t id;

    for (size_t i = 0; (id = ec_scrubbed_target(keeper->map, i)) != 0; i++) {
        struct capstan_record now = {CAPSTAN_TABLE_SCRUBBED, 0, {began}};

        now.index = id;
        for (size_t j = 0; j < nold; j++)
            if (old[j].index == id && old[j].values[SCRUB_TIME] == began)
                now = old[j];
        if (now.values[SCRUB_SHARD] != UINT64_MAX &&
            !slices_is_away(&keeper->slice_absences, id) &&
            scrub_step(keeper, &now) != 0) {
            complain(keeper);
            keeper->scrub_failed = (uint64_t)time(NULL);
        }
        is_done &= now.values[SCRUB_SHARD] == UINT64_MAX;
        for (size_t j = SCRUB_OBJECTS; j <= SCRUB_MENDED; j++)
            end[0].values[j] += now.values[j];
    }
    if (is_done && keeper->map->nslice_targets > 0 &&
        ec_audit_all(keeper->session, &missing) != 0)
        complain(keeper);
    end[0].values[SCRUB_TIME] = (uint64_t)time(NULL);
    return is_done ? capstan_records_put(keeper->session, end, 2) : 0;
}

/* Start or continue a scrub. The first is due a whole period after the first
 * keeper has begun. */
static int keep_scrubbing(struct keeper *keeper)
{
    const uint64_t *began = keeper->state.values[UPKEEP_SCRUB_BEGAN];
    uint64_t ended = keeper->state.values[UPKEEP_SCRUB_ENDED][SCRUB_TIME];
    uint64_t every = keeper->state.values[UPKEEP_SCRUB_EVERY][0];
    struct capstan_record *old, begin = {CAPSTAN_TABLE_STATE,
                                         UPKEEP_SCRUB_BEGAN,
                                         {(uint64_t)time(NULL), began[0] != 0}};
    size_t nold;
    int rc;

    if (began[1] == 0)
        return began[0] == 0 || has_passed(greatest(began[0], ended), every)
                   ? capstan_records_put(keeper->session, &begin, 1)
                   : 0;
    if (every == UPKEEP_NEVER) /* the one under way is given up */
        return upkeep_put(keeper->session, UPKEEP_SCRUB_BEGAN, began[0]);
    if (!has_passed(keeper->scrub_failed, LOOK_SEC))
        return 0;
    rc = capstan_records_get(keeper->session, CAPSTAN_TABLE_SCRUBBED,
                             CAPSTAN_RECORD_ALL, &old, &nold);
    if (rc != 0)
        return rc;
    rc = scrub_targets(keeper, old, nold, began[0]);
    free(old);
    return rc;
}

static int keep_copies(struct keeper *keeper)
{
    uint64_t after = keeper->state.values[UPKEEP_REPAIR_AFTER][0];
    uint64_t held = keeper->state.values[UPKEEP_REPAIR_HELD][0];
    uint64_t every =
        held == REPAIR_NO_ROOM || held == REPAIR_DAMAGE ? FULL_SEC : LOOK_SEC;
    int hold = REPAIR_FREE;

    if (!has_passed(keeper->looked, after < every ? after : every))
        return 0;
    keeper->looked = (uint64_t)time(NULL);
    if (keeper->state.values[UPKEEP_PAUSED][0] != 0 || after == UPKEEP_NEVER ||
        capstan_session_etcd(keeper->session, 0) == NULL)
        repair_forget(&keeper->absences);
    else
        hold = repair_look(keeper->session, &keeper->absences, after);
    if (hold < 0 || (uint64_t)hold == held)
        return 0;
    return upkeep_put(keeper->session, UPKEEP_REPAIR_HELD, (uint64_t)hold);
}

/* Return when a job that began at start_ns is due again: in `seconds`, or
 * later, so that it takes a tenth of the time at most. */
static uint64_t next_due(uint64_t start_ns, uint64_t seconds)
{
    uint64_t now = tool_now_ns();

    return now + greatest(seconds * NS_PER_SEC, SCAN_SHARE * (now - start_ns));
}

static int keep_slices(struct keeper *keeper)
{
    uint64_t after = keeper->state.values[UPKEEP_REPAIR_AFTER][0];
    uint64_t now = tool_now_ns();
    bool is_paused = keeper->state.values[UPKEEP_PAUSED][0] != 0;
    int rc;

    if (is_paused || after == UPKEEP_NEVER) {
        slices_forget(&keeper->slice_absences);
    } else if (now >= keeper->slices_due_ns) {
        slices_look(keeper->session, &keeper->slice_absences, after);
        keeper->slices_due_ns =
            tool_now_ns() + (after < LOOK_SEC ? after : LOOK_SEC) * NS_PER_SEC;
    }
    now = tool_now_ns();
    if (now < keeper->count_due_ns)
        return 0;
    rc = slices_count_files(keeper->session,
                            is_paused ? NULL : &keeper->audited_ns);
    keeper->count_due_ns = next_due(now, after < COUNT_SEC ? after : COUNT_SEC);
    return rc;
}

/* Parse the session's map, if that has changed. @return false: no memory. */
static bool follow_map(struct keeper *keeper)
{
    uint64_t version;

    capstan_session_map(keeper->session, &version);
    if (keeper->map == NULL || keeper->map->version != version) {
        cluster_destroy(&keeper->map);
        keeper->map = shared_map_of_session(keeper->session);
    }
    return keeper->map != NULL;
}

static void forget_absences(struct keeper *keeper)
{
    repair_forget(&keeper->absences);
    slices_forget(&keeper->slice_absences);
}

/* True if `server` is still the first target's primary; rereads the state. A
 * server that was cut off may not know yet that another one has taken over. */
static bool is_in_charge(struct keeper *keeper, const char *server)
{
    struct capstan_target first;

    capstan_session_set_timeout(keeper->session, TIMEOUT_MS);
    if (upkeep_read(keeper->session, &keeper->state) != 0) {
        complain(keeper);
        return false;
    }
    capstan_target_primary(keeper->session, 0, &first);
    return strcmp(first.server, server) == 0;
}

/* Give the trash's setting to targets that have missed it, or are new. */
static int keep_trash(struct keeper *keeper)
{
    if (!has_passed(keeper->trash_tried, TRASH_SEC))
        return 0;
    keeper->trash_tried = (uint64_t)time(NULL);
    return capstan_trash_resume(keeper->session);
}

static void turn(struct keeper *keeper)
{
    if (keeper->state.values[CAPSTAN_STATE_BEGUN][0] == 0 &&
        upkeep_put(keeper->session, CAPSTAN_STATE_BEGUN, 1) != 0)
        complain(keeper);
    if (keep_copies(keeper) != 0)
        complain(keeper);
    capstan_session_set_timeout(keeper->session,
                                TIMEOUT_MS); /* moves set theirs */
    if (keeper->map->coding.last_id != 0 && keep_slices(keeper) != 0)
        complain(keeper);
    if (keep_trash(keeper) != 0)
        complain(keeper);
    if (keeper->state.values[UPKEEP_PAUSED][0] == 0 &&
        keep_scrubbing(keeper) != 0)
        complain(keeper);
}

/* Take turns until no session can be opened; that ends the process. */
static void *loop(void *arg)
{
    struct keeper *keeper = arg;

    while (tool_session_open(keeper->place, &keeper->session) == TOOL_OK) {
        for (unsigned i = 0; i < SESSION_TURNS; i++) {
            if (is_in_charge(keeper, keeper->server) && follow_map(keeper))
                keeper->turn(keeper);
            else
                forget_absences(keeper);
            sleep(1);
        }
        capstan_session_close(&keeper->session);
    }
    _exit(TOOL_FAILED);
}

int keeper_run(const struct tool_place *place, const char *server)
{
    struct keeper keeper = {.place = place, .server = server, .turn = turn};
    struct keeper scanner = {
        .place = place, .server = server, .turn = keep_quotas};
    pthread_t thread;
    int rc = pthread_create(&thread, NULL, loop, &scanner);

    if (rc == 0)
        loop(&keeper);
    return tool_fail_command("upkeep", "no thread for quota scans: %s",
                             strerror(rc));
}
