/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan scrub: every block of every target is read and compared with its sum.
 * What does not fit is mended from another copy of the target. A report of the
 * rest, and the paths of those files; status 1 if there is anything, or if a target or
 * a copy could not be looked at.
 */
#include <inttypes.h>
#include <stdio.h>
#include <time.h>

#include <capstan/cluster.h>

#include "admin/ec/targets.h"
#include "admin/placement/copy_status.h"
#include "base/mem.h"
#include "base/thread.h"
#include "console/json.h"
#include "console/options.h"
#include "console/progress.h"
#include "console/show.h"
#include "agents/upkeep/upkeep.h"
#include "tools/commands/commands.h"
#include "tools/commands/find_paths.h"

#define BUDGET ((uint64_t)8 << 20)
#define BAD_MAX 256 /* told of one step */
#define TIMEOUT_SEC_DEFAULT 30

struct options {
    uint64_t rate; /* bytes a second; 0: as fast as it goes */
    bool is_json;
    bool is_quiet;
};

struct totals {
    uint64_t objects, bytes, bad, mended, failed;
    uint64_t missing; /* slices */
    uint64_t partial; /* targets of which a copy was skipped */
    struct found_path *files; /* that are damaged */
    size_t nfiles, files_room;
};

/* Sleep until so many bytes are due. */
static void keep_rate(uint64_t rate, uint64_t start_ns, uint64_t bytes)
{
    uint64_t due_ns, now = tool_now_ns();

    if (rate == 0)
        return;
    due_ns = start_ns + (uint64_t)((double)bytes * 1e9 / (double)rate);
    if (due_ns > now)
        thread_sleep(due_ns - now);
}

static void tell(struct json *json, uint16_t target,
                 const struct capstan_scrub_bad *bad, size_t n)
{
    char ino[17];

    for (size_t i = 0; i < n; i++) {
        snprintf(ino, sizeof(ino), "%016" PRIx64, bad[i].ino);
        if (json == NULL) {
            printf("target %u: inode %s: block at %" PRIu64
                   " of its object is damaged\n",
                   target, ino, bad[i].offset);
            continue;
        }
        json_open(json, NULL, '{');
        json_text(json, "inode", ino);
        json_number(json, "object_offset", bad[i].offset);
        json_close(json, '}');
    }
}

/* Without memory a file is told by its inode alone. */
static void keep_files(struct totals *totals,
                       const struct capstan_scrub_bad *bad, size_t n)
{
    for (size_t i = 0; i < n; i++)
        if ((totals->nfiles == 0 ||
             totals->files[totals->nfiles - 1].ino != bad[i].ino) &&
            mem_reserve(&totals->files, &totals->files_room, totals->nfiles + 1,
                        sizeof(*totals->files)) == 0)
            totals->files[totals->nfiles++] =
                (struct found_path){.ino = bad[i].ino};
}

static void tell_files(struct json *json, const struct totals *totals)
{
    char ino[17];

    if (json != NULL)
        json_open(json, "files", '[');
    for (size_t i = 0; i < totals->nfiles; i++) {
        const struct found_path *file = &totals->files[i];

        if (file->path == NULL)
            continue;
        snprintf(ino, sizeof(ino), "%016" PRIx64, file->ino);
        if (json == NULL) {
            printf("inode %s is %s\n", ino, SHOW_PLAIN(file->path));
            continue;
        }
        json_open(json, NULL, '{');
        json_text(json, "inode", ino);
        json_text(json, "path", file->path);
        json_close(json, '}');
    }
    if (json != NULL)
        json_close(json, ']');
}

/* @return true if there are any. */
static bool tell_skipped(struct json *json, const struct skipped_copies *skipped)
{
    bool has_any = false;

    if (json != NULL)
        json_open(json, "skipped_copies", '[');
    for (unsigned i = 0; i < CAPSTAN_COPIES_MAX; i++) {
        if (skipped->servers[i] == NULL)
            continue;
        has_any = true;
        if (json != NULL)
            json_text(json, NULL, skipped->servers[i]);
        else
            printf("target %u: " SKIPPED_COPY_TEXT "\n", skipped->target,
                   skipped->servers[i]);
    }
    if (json != NULL)
        json_close(json, ']');
    return has_any;
}

/* A server skips a copy that is not in sync, so the copies are looked at before,
 * once a second, and afterwards. @return 0 or the code of the call that failed. */
static int scrub_target(struct capstan_session *session,
                        const struct options *options,
                        struct skipped_copies *skipped, struct json *json,
                        struct progress *progress, struct capstan_scrub *scrub,
                        struct totals *totals)
{
    struct capstan_scrub_bad bad[BAD_MAX];
    uint64_t start_ns = tool_now_ns();
    uint64_t before, look_ns = 0;
    size_t n;
    int rc;

    while (!scrub->is_done && !tool_interrupted()) {
        if (tool_now_ns() >= look_ns) {
            rc = copy_status_add_skipped(session, skipped, 1);
            if (rc != 0)
                return rc;
            look_ns = tool_now_ns() + NS_PER_SEC;
        }
        before = scrub->bytes;
        rc = capstan_target_scrub(session, skipped->target, BUDGET, scrub, bad,
                                  BAD_MAX, &n);
        if (rc != 0)
            return rc;
        totals->mended += capstan_scrub_mended(session);
        tell(json, skipped->target, bad, n);
        keep_files(totals, bad, n);
        progress_add(progress, scrub->bytes - before);
        keep_rate(options->rate, start_ns, scrub->bytes);
    }
    return copy_status_add_skipped(session, skipped, 1);
}

static void scrub_one(struct capstan_session *session,
                      const struct options *options, uint16_t id,
                      struct json *json, struct progress *progress,
                      struct totals *totals)
{
    struct capstan_scrub scrub = {0};
    struct skipped_copies skipped = {.target = id};
    uint64_t mended_before = totals->mended;
    int rc;

    if (json != NULL) {
        json_open(json, NULL, '{');
        json_number(json, "id", id);
        json_open(json, "damaged", '[');
    }
    rc = scrub_target(session, options, &skipped, json, progress, &scrub,
                      totals);
    totals->objects += scrub.objects;
    totals->bytes += scrub.bytes;
    totals->bad += scrub.bad;
    if (json != NULL)
        json_close(json, ']');
    if (rc == 0 && tell_skipped(json, &skipped)) {
        scrub.is_done = false;
        totals->partial++;
    }
    totals->failed += rc != 0 || !scrub.is_done;
    if (json != NULL) {
        json_number(json, "objects", scrub.objects);
        json_number(json, "bytes", scrub.bytes);
        json_number(json, "mended", totals->mended - mended_before);
        json_bool(json, "is_complete", scrub.is_done);
        if (rc != 0)
            json_text(json, "error", capstan_session_error(session));
        json_close(json, '}');
    } else if (rc != 0) {
        tool_error("scrub", "%s", capstan_session_error(session));
    }
}

/* Have missing slices rebuilt, which no target can know of. */
static void audit(struct capstan_session *session, struct totals *totals)
{
    if (ec_audit_all(session, &totals->missing) == 0)
        return;
    tool_session_error(session, "scrub");
    totals->failed++;
}

static void scrub_all(struct capstan_session *session, const struct cluster *map,
                      const struct options *options, struct totals *totals)
{
    uint16_t id;
    struct progress progress = {0};
    struct json json;

    if (!options->is_quiet)
        progress_start(&progress, 0);
    json_init(&json, stdout);
    if (options->is_json) {
        json_open(&json, NULL, '{');
        json_open(&json, "targets", '[');
    }
    for (size_t i = 0; (id = ec_scrubbed_target(map, i)) != 0; i++)
        scrub_one(session, options, id, options->is_json ? &json : NULL, &progress, totals);
    if (map->nslice_targets > 0 && !tool_interrupted())
        audit(session, totals);
    if (!options->is_quiet)
        progress_stop(&progress);
    find_paths(session, totals->files, totals->nfiles, UINT64_MAX);
    if (options->is_json)
        json_close(&json, ']');
    tell_files(options->is_json ? &json : NULL, totals);
    if (options->is_json) {
        json_number(&json, "objects", totals->objects);
        json_number(&json, "bytes", totals->bytes);
        json_number(&json, "damaged", totals->bad);
        json_number(&json, "mended", totals->mended);
        json_number(&json, "missing_slices", totals->missing);
        json_end(&json);
        return;
    }
    printf("scrub: %" PRIu64 " objects, %" PRIu64 " bytes, %" PRIu64
           " damaged blocks",
           totals->objects, totals->bytes, totals->bad);
    if (totals->mended > 0)
        printf(", %" PRIu64 " mended from other copies%s", totals->mended, map->nslice_targets > 0 ? " or slices" : "");
    if (totals->missing > 0)
        printf(", %" PRIu64 " missing slices to be rebuilt", totals->missing);
    if (totals->partial > 0)
        printf("; copies of %" PRIu64 " targets were not checked", totals->partial);
    putchar('\n');
}

/* For `capstan status`; and the next scrub by itself is due from now. */
static void note_end(struct capstan_session *session, const struct totals *totals)
{
    const struct capstan_record end = {CAPSTAN_TABLE_STATE,
                                       UPKEEP_SCRUB_ENDED,
                                       {(uint64_t)time(NULL), totals->objects,
                                        totals->bytes, totals->bad, totals->mended}};

    if (capstan_records_put(session, &end, 1) != 0)
        tool_session_error(session, "scrub");
}

int cmd_scrub(const struct tool_command *command, int argc, char **argv)
{
    struct tool_place place = {.timeout_sec = TIMEOUT_SEC_DEFAULT};
    struct options options = {0};
    const struct option_row rows[] = {
        OPT_FLAG(0, "json", &options.is_json, "print JSON"),
        OPT_SIZE(0, "rate", "SIZE", &options.rate, 1, INT64_MAX,
                 "bandwidth limit for each target, in bytes/s"),
        OPT_FLAG('q', "quiet", &options.is_quiet, "show no progress"),
        TOOL_PLACE_OPTIONS(&place), OPTIONS_END};
    struct capstan_session *session;
    struct totals totals = {0};
    struct cluster *map;

    options_or_exit(command, rows, argc, argv);
    session = tool_session_or_exit(&place);
    tool_catch_interrupts();
    map = ec_current_map(session);
    if (map != NULL)
        scrub_all(session, map, &options, &totals);
    else
        tool_error("scrub", "out of memory");
    totals.failed += map == NULL;
    cluster_destroy(&map);
    found_paths_free(totals.files, totals.nfiles);
    if (totals.failed == 0)
        note_end(session, &totals);
    capstan_session_close(&session);
    return totals.bad == 0 && totals.failed == 0 ? TOOL_OK : TOOL_FAILED;
}
