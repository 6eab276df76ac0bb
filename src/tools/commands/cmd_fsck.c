/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan fsck: is the namespace whole? Looks at what every target keeps while
 * the cluster is in use; changes nothing without --repair. Exit status as that
 * of fsck(8): 0 whole, 1 all problems repaired, 4 problems are left, 8 could not
 * be checked, 16 wrong usage.
 */
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include <capstan/check.h>

#include "admin/ec/targets.h"
#include "admin/placement/copy_status.h"
#include "base/mem.h"
#include "console/json.h"
#include "console/options.h"
#include "console/show.h"
#include "tools/commands/commands.h"

enum { FSCK_REPAIRED = 1, FSCK_LEFT = 4, FSCK_FAILED = 8, FSCK_USAGE = 16 };

#define DRAW_NS 200000000u

struct wish {
    struct tool_place place;
    bool is_repair;
    bool frees_stray;
    bool is_json;
    bool is_terminal;
    uint64_t drawn_ns;
    struct json json;
};

static void clear_progress(const struct wish *wish)
{
    if (wish->is_terminal && wish->drawn_ns != 0)
        fputs("\r\033[K", stderr);
}

static void show_progress(void *ctx, uint64_t records)
{
    struct wish *wish = ctx;
    uint64_t now = tool_now_ns();

    if (!wish->is_terminal || now - wish->drawn_ns < DRAW_NS)
        return;
    wish->drawn_ns = now;
    fprintf(stderr, "\r%" PRIu64 " records", records);
    fflush(stderr);
}

static void print_text(const struct capstan_problem *problem, const char *path)
{
    printf("target %u: %s", problem->target, problem->name);
    if (problem->ino != 0)
        printf(": inode %016" PRIx64, problem->ino);
    if (problem->dir != 0)
        printf(": name \"%s\" in %016" PRIx64, SHOW_PLAIN(problem->text),
               problem->dir);
    if (*path != '\0')
        printf(": %s", SHOW_PLAIN(path));
    printf(": %s%s\n", problem->prose,
           problem->is_repaired ? " (repaired)" : "");
}

static void print_json(struct json *json, const struct capstan_problem *problem,
                       const char *path)
{
    json_open(json, NULL, '{');
    json_text(json, "problem", problem->name);
    json_number(json, "target", problem->target);
    json_number(json, "inode", problem->ino);
    json_number(json, "directory", problem->dir);
    json_text(json, "name", problem->text);
    json_text(json, "path", path);
    json_text(json, "meaning", problem->prose);
    json_bool(json, "repaired", problem->is_repaired);
    json_close(json, '}');
}

static void print_problem(struct wish *wish, const struct capstan_problem *problem,
                          const char *path)
{
    clear_progress(wish);
    if (wish->is_json)
        print_json(&wish->json, problem, path);
    else
        print_text(problem, path);
}

static void show_problem(void *ctx, const struct capstan_problem *problem)
{
    print_problem(ctx, problem, capstan_problem_path(problem));
}

/* @return how many there are. */
static unsigned show_skipped(struct wish *wish, const struct skipped_copies *skipped)
{
    char prose[CAPSTAN_ERROR_TEXT_MAX];
    const struct capstan_problem problem = {
        .name = "skipped", .prose = prose, .target = skipped->target, .text = ""};
    unsigned count = 0;

    for (unsigned i = 0; i < CAPSTAN_COPIES_MAX; i++)
        if (skipped->servers[i] != NULL) {
            snprintf(prose, sizeof(prose), SKIPPED_COPY_TEXT, skipped->servers[i]);
            print_problem(wish, &problem, "");
            count++;
        }
    return count;
}

static int verdict(const struct capstan_check_counts *counts)
{
    if (counts->problems == 0)
        return TOOL_OK;
    return counts->repaired == counts->problems ? FSCK_REPAIRED : FSCK_LEFT;
}

static void print_counts(struct wish *wish,
                         const struct capstan_check_counts *counts)
{
    clear_progress(wish);
    if (!wish->is_json) {
        printf("%" PRIu64 " names, %" PRIu64 " inodes, %" PRIu64
               " problems, %" PRIu64 " repaired\n",
               counts->entries, counts->inodes, counts->problems,
               counts->repaired);
        return;
    }
    json_close(&wish->json, ']');
    json_number(&wish->json, "names", counts->entries);
    json_number(&wish->json, "inodes", counts->inodes);
    json_number(&wish->json, "problem_count", counts->problems);
    json_number(&wish->json, "repaired_count", counts->repaired);
    json_end(&wish->json);
}

/* Servers skip a copy that is not in sync, so the copies are looked at before and
 * afterwards. */
static int check(struct capstan_session *session, struct wish *wish,
                 struct skipped_copies *skipped, size_t ntargets)
{
    struct capstan_check_counts counts = {0};
    struct capstan_check_options options = {
        .is_repair = wish->is_repair,
        .problem = show_problem,
        .progress = show_progress,
        .ctx = wish,
    };

    if (wish->is_json) {
        json_start(&wish->json);
        json_open(&wish->json, "problems", '[');
    }
    if (copy_status_add_skipped(session, skipped, ntargets) != 0 ||
        capstan_check_with(session, &options,
                           wish->frees_stray ? CAPSTAN_CHECK_FREE_STRAY : 0,
                           &counts) != 0 ||
        copy_status_add_skipped(session, skipped, ntargets) != 0) {
        clear_progress(wish);
        tool_session_error(session, "fsck");
        return FSCK_FAILED;
    }
    for (size_t i = 0; i < ntargets; i++)
        counts.problems += show_skipped(wish, &skipped[i]);
    print_counts(wish, &counts);
    return verdict(&counts);
}

static int check_all(struct capstan_session *session, struct wish *wish)
{
    struct cluster *map = ec_current_map(session);
    struct skipped_copies *skipped =
        map != NULL ? mem_calloc(map->ntargets, sizeof(*skipped)) : NULL;
    int rc = FSCK_FAILED;

    for (unsigned i = 0; skipped != NULL && i < map->ntargets; i++)
        skipped[i].target = map->target_ids[i];
    if (skipped != NULL)
        rc = check(session, wish, skipped, map->ntargets);
    else
        tool_error("fsck", "out of memory");
    free(skipped);
    cluster_destroy(&map);
    return rc;
}

int cmd_fsck(const struct tool_command *command, int argc, char **argv)
{
    struct wish wish = {.is_terminal = isatty(STDERR_FILENO) == 1};
    const struct option_row rows[] = {
        OPT_FLAG(0, "repair", &wish.is_repair,
                 "repair the problems that have a safe fix"),
        OPT_FLAG(0, "free-stray", &wish.frees_stray,
                 "with --repair: free data and slices of files that are gone"),
        OPT_FLAG(0, "json", &wish.is_json, "print JSON"),
        TOOL_PLACE_OPTIONS(&wish.place),
        OPTIONS_END,
    };
    struct capstan_session *session;
    int first, rc = options_parse(command, rows, argc, argv, &first);

    if (rc != OPTIONS_RUN)
        return rc == TOOL_USAGE ? FSCK_USAGE : rc;
    if (wish.frees_stray && !wish.is_repair) {
        tool_error("--free-stray", "needs --repair");
        return FSCK_USAGE;
    }
    if (tool_session_open(&wish.place, &session) != TOOL_OK)
        return FSCK_FAILED;
    rc = check_all(session, &wish);
    capstan_session_close(&session);
    return rc;
}
