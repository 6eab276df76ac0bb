/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan top: what every target does, once an interval: operations and bytes a
 * second, what is queued, how long requests take. All of it comes from two
 * looks at the counters of `capstan status`.
 *
 * The times are upper bounds: half of the requests of the interval, and 99 of
 * 100, were answered within so long. --by shows users, jobs or hosts instead.
 */
#include <errno.h>
#include <inttypes.h>
#include <pwd.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include <capstan/cluster.h>
#include <capstan/load.h>

#include "base/thread.h"
#include "console/json.h"
#include "console/options.h"
#include "admin/status/look.h"
#include "tools/commands/commands.h"

#define TIMEOUT_SEC_DEFAULT 2

/* The text of the bucket that holds this share of the requests: the end of the
 * name of its counter, "reads_within_64us". */
static const char *time_of(const struct capstan_answer *before,
                           const struct capstan_answer *after,
                           const char *prefix, double share)
{
    size_t len = strlen(prefix);
    uint64_t all = 0, seen = 0;
    const char *name;

    for (size_t i = 0; i < after->count; i++)
        if (strncmp(after->counters[i].name, prefix, len) == 0)
            all += look_growth(before, after, after->counters[i].name);
    if (all == 0)
        return "-";
    for (size_t i = 0; i < after->count; i++) {
        name = after->counters[i].name;
        if (strncmp(name, prefix, len) != 0)
            continue;
        seen += look_growth(before, after, name);
        if ((double)seen >= share * (double)all)
            return name + len;
    }
    return "-";
}

static void print_row(const struct capstan_target *target,
                      const struct capstan_answer *before,
                      const struct capstan_answer *after)
{
    if (after->count == 0) {
        printf("%6u %-12s down\n", target->id, target->server);
        return;
    }
    printf("%6u %-12s %8.0f %8.0f %8.0f %9.1f %9.1f %6" PRIu64 " %7s %7s %7s "
           "%7s %7" PRIu64 "\n",
           target->id, target->server, look_rate(before, after, "reads"),
           look_rate(before, after, "writes"),
           look_rate(before, after, "names_ops"),
           look_rate(before, after, "bytes_sent") / 1e6,
           look_rate(before, after, "bytes_received") / 1e6,
           look_value(after, "queued"),
           time_of(before, after, "reads_within_", 0.5),
           time_of(before, after, "reads_within_", 0.99),
           time_of(before, after, "writes_within_", 0.5),
           time_of(before, after, "writes_within_", 0.99),
           look_growth(before, after, "errors") +
               look_growth(before, after, "sums_mismatches"));
}

static void print_table(struct capstan_session *session,
                        const struct capstan_answer *before,
                        const struct capstan_answer *after, size_t count)
{
    struct capstan_target target;

    if (isatty(STDOUT_FILENO))
        fputs("\033[H\033[J", stdout);
    printf("%6s %-12s %8s %8s %8s %9s %9s %6s %7s %7s %7s %7s %7s\n", "target",
           "server", "reads/s", "writes/s", "names/s", "MB/s out", "MB/s in",
           "queue", "read", "99%", "write", "99%", "errors");
    for (size_t i = 0; i < count; i++) {
        capstan_target_primary(session, i, &target);
        print_row(&target, &before[i], &after[i]);
    }
    fflush(stdout);
}

static int watch(struct capstan_session *session, uint64_t interval_sec,
                 uint64_t rounds)
{
    size_t count = capstan_target_count(session);
    struct capstan_answer *before, *after, *next;
    int rc;

    before = look_create(session, count);
    after = look_create(session, count);
    rc = before != NULL && after != NULL
             ? capstan_cluster_counters(session, after, count)
             : -ENOMEM;
    for (uint64_t n = 0; rc == 0 && (rounds == 0 || n < rounds); n++) {
        thread_sleep(interval_sec * NS_PER_SEC);
        if (tool_interrupted())
            break;
        next = before;
        before = after;
        after = next;
        rc = capstan_cluster_counters(session, after, count);
        if (rc == 0)
            print_table(session, before, after, count);
    }
    free(before);
    free(after);
    return rc;
}

struct load_view {
    const char *word; /* of --by */
    enum capstan_load_by by;
    uint64_t nrows;
    bool is_json;
    bool is_total;
};

/* @param json  NULL: print a line of the table. */
static void print_caller(const struct capstan_load_row *row,
                         enum capstan_load_by by, double sec, struct json *json)
{
    const struct passwd *user = getpwuid(row->caller.user);
    char uid[16], job[16] = "";
    const char *name = user != NULL ? user->pw_name : uid;

    snprintf(uid, sizeof(uid), "%u", row->caller.user);
    if (by == CAPSTAN_LOAD_JOB && row->caller.job == CAPSTAN_JOB_UPKEEP)
        snprintf(job, sizeof(job), "%-10s ", "upkeep");
    else if (by == CAPSTAN_LOAD_JOB)
        snprintf(job, sizeof(job), "%-10u ", row->caller.job);
    if (by == CAPSTAN_LOAD_HOST)
        name = row->host;
    if (json == NULL) {
        printf("%10.0f %10.1f %12.1f %9.2f  %s%s\n", (double)row->operations / sec,
               (double)row->bytes_read / sec / 1e6,
               (double)row->bytes_written / sec / 1e6,
               (double)capstan_load_wait_ns(row) / 1e6, job, name);
        return;
    }
    json_open(json, NULL, '{');
    json_text(json, by == CAPSTAN_LOAD_HOST ? "host" : "user", name);
    if (by == CAPSTAN_LOAD_JOB)
        json_number(json, "job", row->caller.job);
    json_number(json, "operations", row->operations);
    json_number(json, "bytes_read", row->bytes_read);
    json_number(json, "bytes_written", row->bytes_written);
    json_number(json, "wait_ns", capstan_load_wait_ns(row));
    json_close(json, '}');
}

static void print_load(const struct capstan_load *load,
                       const struct load_view *view, bool is_complete)
{
    struct json json;

    if (view->is_json) {
        json_start(&json);
        json_number(&json, "interval_ms",
                    view->is_total ? 0 : load->interval_ns / 1000000);
        json_bool(&json, "is_complete", is_complete);
        json_open(&json, "rows", '[');
    } else {
        printf("%s%s   wait ms  %s%s%s\n",
               isatty(STDOUT_FILENO) && !view->is_total ? "\033[H\033[J" : "",
               view->is_total ? "operations    MB read   MB written"
                              : "     ops/s  MB/s read MB/s written",
               view->word, view->by == CAPSTAN_LOAD_JOB ? "        user" : "",
               load->is_own ? " (only your own load)" : "");
    }
    for (size_t i = 0; i < load->nrows && i < view->nrows; i++)
        print_caller(&load->rows[i], view->by,
                     view->is_total ? 1 : (double)load->interval_ns / 1e9,
                     view->is_json ? &json : NULL);
    if (view->is_json)
        json_end(&json);
    fflush(stdout);
}

/* Targets that are left out end it only if none answers at first. */
static int watch_load(struct capstan_session *session, uint64_t interval_sec,
                      uint64_t rounds, const struct load_view *view)
{
    struct capstan_load load = {0};
    int rc = 0;

    for (uint64_t n = 0; n <= rounds || rounds == 0; n++) {
        if (n > 0 && (sleep((unsigned)interval_sec) > 0 || tool_interrupted()))
            break;
        rc = capstan_load_sample(session, view->by, &load);
        if (n > 0 || view->is_total)
            print_load(&load, view, rc == 0);
        if (rc != 0 && (n > 0 || view->is_total || load.nanswered == 0))
            tool_error("top", "%s", capstan_session_error(session));
        if (view->is_total || (n == 0 && load.nanswered == 0))
            break;
    }
    capstan_load_fini(&load);
    return rc;
}

int cmd_top(const struct tool_command *command, int argc, char **argv)
{
    struct tool_place place = {.timeout_sec = TIMEOUT_SEC_DEFAULT};
    uint64_t interval_sec = 1, rounds = 0;
    struct load_view view = {.nrows = 20};
    const struct option_row rows[] = {
        OPT_SIZE('i', "interval", "SECONDS", &interval_sec, 1, 3600,
                 "time between updates (1)"),
        OPT_SIZE('n', "rounds", "N", &rounds, 1, 1u << 30,
                 "exit after N updates"),
        OPT_TEXT(0, "by", "user|job|host", &view.word,
                 "show the busiest users, jobs or hosts instead of targets"),
        OPT_SIZE(0, "rows", "N", &view.nrows, 1, 1u << 30,
                 "with --by: rows to show (20)"),
        OPT_FLAG(0, "totals", &view.is_total,
                 "with --by: show sums once, also of finished jobs"),
        OPT_FLAG(0, "json", &view.is_json, "with --by: print JSON"),
        TOOL_PLACE_OPTIONS(&place),
        OPTIONS_END};
    struct capstan_session *session;
    int rc;

    options_or_exit(command, rows, argc, argv);
    if (view.word != NULL && strcmp(view.word, "job") == 0)
        view.by = CAPSTAN_LOAD_JOB;
    else if (view.word != NULL && strcmp(view.word, "host") == 0)
        view.by = CAPSTAN_LOAD_HOST;
    else if (view.word != NULL ? strcmp(view.word, "user") != 0
                               : view.is_json || view.is_total)
        return tool_fail_usage("top", "give --by with user, job or host");
    session = tool_session_or_exit(&place);
    tool_catch_interrupts();
    if (view.word != NULL)
        rc = watch_load(session, interval_sec, rounds, &view);
    else if ((rc = watch(session, interval_sec, rounds)) != 0)
        tool_error("top", "%s", capstan_strerror(rc));
    capstan_session_close(&session);
    return rc == 0 ? TOOL_OK : TOOL_FAILED;
}
