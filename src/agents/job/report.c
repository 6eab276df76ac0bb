/* SPDX-License-Identifier: BSD-3-Clause */
/* The report at the end of `capstan run`. */
#include "agents/job/run.h"

#include <inttypes.h>
#include <string.h>

#include "base/clock.h"
#include "base/format.h"
#include "console/json.h"
#include "console/progress.h"
#include "console/tool.h"
#include "repository/commits/history.h"
#include "repository/tier/origin.h"

constexpr size_t LINE_BYTES = 2 * PATH_MAX;

void run_report_file(const struct run *run, unsigned index, bool is_export,
                     char *file_out)
{
    tool_path(file_out, "%s/" JOB_REPORT "%s-%u", run->root,
              is_export ? "out" : "in", index);
}

void run_report_read(struct run *run)
{
    char file[PATH_MAX];

    for (unsigned i = 0; i < run->npaths; i++) {
        const struct run_fetched *fetched = &run->served.fetched[i];

        run_report_file(run, i, false, file);
        run_traffic_read(file, &run->paths[i].in);
        run_report_file(run, i, true, file);
        run_traffic_read(file, &run->paths[i].out);
        run->paths[i].in.bytes += fetched->bytes;
        run->paths[i].in.files += fetched->files;
        run->paths[i].in.seconds += (double)fetched->last_ns / NS_PER_SEC;
    }
}

static bool is_doubtful(const struct run_traffic *out)
{
    return strcmp(out->kind, "forced") == 0 || strcmp(out->kind, "busy") == 0 ||
           strcmp(out->kind, "torn") == 0 || strcmp(out->kind, "partial") == 0;
}

/* True if a file of the last commit may be cut short. A program that has failed
 * may have closed half a file. */
static bool may_be_torn(const struct run *run, const struct run_traffic *out)
{
    return is_doubtful(out) ||
           (run->program.status != 0 && strcmp(out->kind, "last") == 0 &&
            out->saves > 0);
}

/*
 * The figures.
 */

/* The newest commits of an --out, as its repository has them now. */
struct history {
    uint64_t last, clean; /* their numbers; 0: there is none */
    uint64_t clean_age_ms;
};

struct figures {
    bool has_reads; /* they are not counted on a shared cluster */
    uint64_t read_bytes, reads_ms, sent_bytes, spared_bytes;
    uint64_t saved_files, saved_bytes;
    struct history histories[RUN_PATHS_MAX];
};

static struct history read_history(struct commits *commits)
{
    struct history history = {.last = commits->last.number};
    struct commit *commit = &commits->last;
    int64_t age_ns;

    while (commit->number != 0 && !commit_kind_is_clean(commit->kind)) {
        uint64_t before = commits_before(commits, commit->number);

        commit_fini(commit);
        if (before == 0 || commits_read(commits, before, commit) != 0)
            return history;
    }
    age_ns = (int64_t)clock_wall(clock_real()) - commit->time_ns;
    history.clean = commit->number;
    history.clean_age_ms = age_ns > 0 ? (uint64_t)age_ns / NS_PER_MS : 0;
    return history;
}

/* A repository that cannot be read has failed the export, which has said why. */
static int tell_histories(const struct run *run, int fd)
{
    struct history histories[RUN_PATHS_MAX] = {};
    char error[FS_ERROR_MAX];

    for (unsigned i = 0; i < run->npaths; i++) {
        struct commits commits = {};

        if (!run->paths[i].is_output ||
            (commits.repo = origin_open(run->paths[i].repository,
                                        &(struct fs_options){}, error)) ==
                nullptr)
            continue;
        if (commits_load(&commits) == 0)
            histories[i] = read_history(&commits);
        commits_fini(&commits);
        fs_close(commits.repo);
    }
    return run_child_answer(fd, histories, sizeof(histories));
}

static uint64_t excess(uint64_t one, uint64_t other)
{
    return one > other ? one - other : 0;
}

static void add_up(const struct run *run, struct figures *sum)
{
    int64_t read_bytes = (int64_t)run->served.sent_bytes;

    for (unsigned i = 0; i < run->npaths; i++) {
        read_bytes += run->served.fetched[i].local_bytes;
        sum->reads_ms += run->served.fetched[i].waited_ns / NS_PER_MS;
        sum->sent_bytes += run->paths[i].in.bytes;
        sum->saved_files += run->paths[i].out.files;
        sum->saved_bytes += run->paths[i].out.bytes;
    }
    sum->has_reads = run->has_served && !run_is_guest(run);
    sum->read_bytes =
        excess(read_bytes > 0 ? (uint64_t)read_bytes : 0, sum->saved_bytes);
    sum->reads_ms -= excess(sum->reads_ms, run->program_ms);
    sum->spared_bytes = excess(sum->read_bytes, sum->sent_bytes);
    if (run_has_outputs(run))
        run_child_ask(run, tell_histories, sum->histories,
                      sizeof(sum->histories));
}

/*
 * As text.
 */

static const char *format_time(char text[32], uint64_t ms)
{
    snprintf(text, 32, "%.1f %s",
             (double)ms / (ms < 600'000     ? 1e3
                           : ms < 7'200'000 ? 6e4
                                            : 36e5),
             ms < 600'000     ? "s"
             : ms < 7'200'000 ? "min"
                              : "h");
    return text;
}

#define TIME_TEXT(ms) format_time((char[32]){}, ms)

static void print_reads(const struct run *run, const struct figures *sum)
{
    if (!sum->has_reads)
        tool_error("read", "not counted%s; the repositories sent %s",
                   run_is_guest(run) ? " on a shared cluster" : "",
                   SIZE_TEXT(sum->sent_bytes));
    else
        tool_error("read", "%s; the repositories sent %s, and were spared %s",
                   SIZE_TEXT(sum->read_bytes), SIZE_TEXT(sum->sent_bytes),
                   SIZE_TEXT(sum->spared_bytes));
}

static void append_history(char *text, const char *repository,
                           const struct history *history)
{
    format_append(text, LINE_BYTES, "%s%s in %s", *text != '\0' ? "; " : "",
                  history->last != 0 ? FORMATTED("%" PRIu64, history->last)
                                     : "none",
                  repository);
    if (history->last != history->clean)
        format_append(text, LINE_BYTES, ", which is doubtful, and %s",
                      history->clean != 0
                          ? FORMATTED("%" PRIu64 " is", history->clean)
                          : "none is clean");
    else if (history->last != 0)
        format_append(text, LINE_BYTES, ",");
    if (history->clean != 0)
        format_append(text, LINE_BYTES, " clean, %s old",
                      TIME_TEXT(history->clean_age_ms));
}

static void print_text(const struct run *run, const struct figures *sum)
{
    static char places[LINE_BYTES], commits[LINE_BYTES];

    if (run->npaths == 0)
        return;
    for (unsigned i = 0; i < run->npaths; i++)
        if (run->paths[i].is_output) {
            format_item(places, LINE_BYTES, run->paths[i].repository);
            append_history(commits, run->paths[i].repository,
                           &sum->histories[i]);
        }
    tool_error("program", "status %d after %s", run->program.status,
               TIME_TEXT(run->program_ms));
    print_reads(run, sum);
    tool_error("waited", "%s for staging, %s%s for the last export",
               TIME_TEXT(run->staging_ms),
               sum->has_reads
                   ? FORMATTED("%s in reads, ", TIME_TEXT(sum->reads_ms))
                   : "",
               TIME_TEXT(run->export_ms));
    if (*places == '\0')
        tool_error("saved", "nothing, since the job has no --out");
    else
        tool_error("saved", "%" PRIu64 " file%s, %s, to %s", sum->saved_files,
                   sum->saved_files == 1 ? "" : "s",
                   SIZE_TEXT(sum->saved_bytes), places);
    tool_error("last commit", "%s", *commits != '\0' ? commits : "none");
}

/*
 * As JSON.
 */

static void json_count(struct json *json, const char *key, bool is_known,
                       uint64_t value)
{
    if (is_known)
        json_number(json, key, value);
    else
        json_null(json, key);
}

static void json_figures(struct json *json, const struct run *run,
                         const struct figures *sum)
{
    json_number(json, "program_ms", run->program_ms);
    json_count(json, "read_bytes", sum->has_reads, sum->read_bytes);
    json_number(json, "sent_bytes", sum->sent_bytes);
    json_count(json, "spared_bytes", sum->has_reads, sum->spared_bytes);
    json_open(json, "waited_ms", '{');
    json_number(json, "staging", run->staging_ms);
    json_count(json, "reads", sum->has_reads, sum->reads_ms);
    json_number(json, "export", run->export_ms);
    json_close(json, '}');
    json_number(json, "saved_bytes", sum->saved_bytes);
    json_count(json, "server_restarts", sum->has_reads, run->served.restarts);
}

static void json_traffic(struct json *json, const char *key,
                         const struct run_traffic *traffic)
{
    json_open(json, key, '{');
    json_number(json, "files", traffic->files);
    json_number(json, "bytes", traffic->bytes);
    json_number(json, "ms", (uint64_t)(traffic->seconds * 1000));
    json_close(json, '}');
}

static void print_json(const struct run *run, const struct figures *sum)
{
    char name[PATH_MAX];
    struct json json;

    json_init(&json, stdout);
    json_open(&json, NULL, '{');
    json_integer(&json, "status", run->program.status);
    json_bool(&json, "exported", run->is_exported);
    json_text(&json, "root", run->root);
    json_figures(&json, run, sum);
    json_open(&json, "paths", '[');
    for (const struct run_path *path = run->paths;
         path < run->paths + run->npaths; path++) {
        const struct history *history = &sum->histories[path - run->paths];

        json_open(&json, NULL, '{');
        json_text(&json, "repository", path->repository);
        json_text(&json, "path", tool_remote(path->inside));
        json_traffic(&json, "in", &path->in);
        json_traffic(&json, "out", &path->out);
        json_count(&json, "commit", path->out.commit != 0, path->out.commit);
        json_count(&json, "clean_commit", history->clean != 0, history->clean);
        json_count(&json, "clean_commit_age_ms", history->clean != 0,
                   history->clean_age_ms);
        tool_path(name, "%s/%s", path->repository, path->out.checkpoint);
        if (*path->out.checkpoint != '\0' && !may_be_torn(run, &path->out))
            json_text(&json, "checkpoint", name);
        else
            json_null(&json, "checkpoint");
        json_close(&json, '}');
    }
    json_close(&json, ']');
    run_files_json(&run->discarded, "discarded", &json);
    run_files_json(&run->strays, "strays", &json);
    json_close(&json, '}');
    json_end(&json);
    fflush(stdout);
}

void run_report_print(const struct run *run)
{
    struct figures sum = {};

    add_up(run, &sum);
    (run->is_json ? print_json : print_text)(run, &sum);
    if (!run->is_json)
        run_files_print(&run->discarded, "discarded, since");
    if (run->is_exported)
        return;
    run_files_print(&run->strays, "kept, although");
    fprintf(stderr,
            "capstan: the program has ended with status %d, but not all "
            "results are exported. They stay in the %s. ",
            run->program.status,
            run_is_guest(run) ? "cluster" : "scratch directory");
    if (*run->job.state_file != '\0')
        fprintf(stderr, "To give them up, remove %s. ", run->job.state_file);
    if (run->strays.files > 0)
        fprintf(stderr,
                "Scratch files belong in the cluster's /tmp. To save the kept "
                "files in ./" RUN_SAVED
                "%s, and finish the exports, run:\n    ",
                basename(run->root));
    else
        fputs("To export them once the causes above are gone, run:\n    ",
              stderr);
    job_print_rescue(run->root, stderr);
}
