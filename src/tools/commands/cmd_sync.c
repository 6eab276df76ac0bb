/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan sync: its command line, and the summary. The work is in repository/sync.
 */
#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <signal.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "transfer/fs/directory.h"
#include "admin/deploy/agents.h"
#include "base/own_cluster.h"
#include "console/options.h"
#include "migrate/exports/journal.h"
#include "agents/mover/offers.h"
#include "repository/sync/helpers.h"
#include "repository/sync/stage_in.h"
#include "repository/tier/origin.h"
#include "tools/commands/commands.h"

#define JOBS 8

static bool is_cluster(const char *name)
{
    return strncmp(name, "capstan:", 8) == 0;
}

/* True for a name that looks like a mistyped URL: Python's pathlib makes
 * "s3:/b" of one, and "remote:b" is rclone's form. The latter is taken as a
 * directory if it exists. */
static bool is_mistyped(const char *name)
{
    size_t scheme = strcspn(name, ":/");

    if (!isalpha((unsigned char)*name) || name[scheme] != ':' ||
        strncmp(name, FS_S3, strlen(FS_S3)) == 0)
        return false;
    return name[scheme + 1] == '/' || access(name, F_OK) != 0;
}

static int check_options(struct sync_options *options, const char *share)
{
    const char *outside;

    options->is_from_cluster = is_cluster(options->source);
    if (options->is_from_cluster == is_cluster(options->destination))
        return tool_fail_usage("sync",
                               "exactly one side must begin with 'capstan:'");
    if (options->is_updating && options->is_overwriting)
        return tool_fail_usage("--update", "not together with --overwrite");
    if (options->is_watching && !options->is_from_cluster)
        return tool_fail_usage(
            "--watch", "only exports: SOURCE must begin with 'capstan:'");
    if (options->commit != 0 && options->is_from_cluster)
        return tool_fail_usage("--commit", "only with a repository as SOURCE");
    if (options->is_on_demand && !options->is_watching &&
        (options->is_from_cluster || options->has_all_hosts ||
         options->hosts != NULL))
        return tool_fail_usage(
            "--on-demand",
            "only with --watch, or into the cluster from this host");
    if (options->is_watching && options->is_dry)
        return tool_fail_usage("--watch", "not together with --dry-run");
    if (options->has_all_hosts && options->hosts != NULL)
        return tool_fail_usage("--all-hosts", "not together with --hosts");
    if (options->agent != NULL && options->hosts == NULL)
        return tool_fail_usage("--agent", "only together with --hosts");
    options->is_helper = share != NULL && strcmp(share, HELPER_SHARE) == 0;
    options->shares = options->is_helper;
    if (share != NULL && !options->is_helper &&
        (sscanf(share, "%9u/%9u", &options->share, &options->shares) != 2 ||
         options->share >= options->shares))
        return tool_fail_usage("--share", "must be I/N, with I below N");
    outside = options->is_from_cluster ? options->destination : options->source;
    if (!is_mistyped(outside))
        return OPTIONS_RUN;
    return tool_fail_command(
        outside, "neither a directory nor s3://BUCKET/PREFIX; write ./ "
                 "before a directory of this name");
}

static void print_summary(struct sync *sync, bool is_complete)
{
    const struct sync_counts *counts = &sync->counts;
    const char *done = sync->import != NULL ? "imported" : "copied";
    struct json *json = &sync->json;

    if (sync->options.shares > 0) {
        if (is_complete)
            printf(AGENTS_VERDICT "%" PRIu64 " %" PRIu64 "\n", counts->copied,
                   counts->bytes);
    } else if (sync->options.is_json) {
        if (sync->options.is_dry)
            json_close(json, ']');
        else
            json_open(json, NULL, '{');
        json_number(json, done, counts->copied);
        json_number(json, "bytes", counts->bytes);
        json_number(json, "unchanged", counts->unchanged);
        json_number(json, "deleted", counts->deleted);
        json_number(json, "skipped", counts->skipped);
        json_number(json, "failed", counts->failed);
        json_number(json, "conflicts", counts->conflicts);
        json_bool(json, "complete", is_complete);
        json_end(json);
    } else {
        printf("%s%" PRIu64 " %s (%s), %" PRIu64 " unchanged, %" PRIu64
               " deleted, %" PRIu64 " skipped, %" PRIu64 " failed%s\n",
               sync->options.is_dry ? "dry run: " : "", counts->copied, done,
               SIZE_TEXT(counts->bytes), counts->unchanged, counts->deleted,
               counts->skipped, counts->failed,
               is_complete ? "" : "; not complete");
    }
}

static int run_passes(struct sync *sync, int ready_fd)
{
    const struct sync_options *options = &sync->options;
    int rc;

    if (options->is_helper)
        return helper_serve(sync);
    if (!options->is_dry && options->shares == 0 &&
        (journal_replay(options->is_from_cluster ? sync->to : sync->from) !=
             0 ||
         helpers_create(sync) != 0))
        return -1;
    if (options->is_watching)
        return sync_watch(sync, ready_fd);
    rc = sync->helpers != NULL ? sync_spread(sync) : sync_once(sync, SYNC_ALL);
    if (rc == 0 && options->commit != 0 && sync->staging == NULL)
        return tool_fail(options->source, "has no commits");
    return rc == 0 && sync->has_commits ? sync_commit(sync)
                                        : stage_in_end(sync, rc);
}

static int run_opened(struct sync *sync, int ready_fd)
{
    const struct sync_options *options = &sync->options;
    int rc;

    if (sync->import != NULL)
        progress_start_count(&sync->progress, "files");
    else
        progress_start(&sync->progress, 0);
    sync->progress.is_shown &= !options->is_dry && !options->is_watching;
    json_init(&sync->json, stdout);
    if (options->is_json && options->is_dry) {
        json_open(&sync->json, NULL, '{');
        json_open(&sync->json, "changes", '[');
    }
    rc = report_start(sync) == 0 ? run_passes(sync, ready_fd) : -1;
    report_end_pass(sync, true, rc == 0);
    report_stop(sync);
    helpers_destroy(sync);
    if (sync->progress.is_drawn)
        progress_stop(&sync->progress);
    /* Where a directory keeps its path, links lead to the same on both sides. */
    if (sync->counts.outward_links > 0 && sync->import == NULL &&
        strcmp(tool_remote(options->source),
               tool_remote(options->destination)) != 0)
        tool_error(options->source,
                   "%" PRIu64 " symbolic links point outside it, and what they "
                   "point to is not copied; --copy-links copies it",
                   sync->counts.outward_links);
    print_summary(sync, rc == 0);
    return rc == 0 ? TOOL_OK : TOOL_FAILED;
}

int sync_command(struct sync *sync, int ready_fd)
{
    const struct sync_options *options = &sync->options;
    bool is_export = options->is_from_cluster;
    struct fs *given = sync->from, *outside = given, *inside = NULL;
    int rc;

    sync->how = (struct fs_options){.is_anonymous = options->is_anonymous,
                                    .is_stopped = tool_interrupted,
                                    .s3 = options->s3};
    if (outside == NULL)
        outside =
            origin_open(is_export ? options->destination : options->source,
                        &sync->how, NULL);
    if (outside == NULL)
        return TOOL_FAILED;
    rc = tool_session_open(&options->place, &sync->session);
    if (rc == TOOL_OK) {
        inside = directory_open(
            sync->session,
            tool_remote(is_export ? options->source : options->destination),
            tool_interrupted);
        sync->from = is_export ? inside : outside;
        sync->to = is_export ? outside : inside;
        if (inside == NULL)
            tool_error("sync", "%s", strerror(ENOMEM));
        rc = inside != NULL ? run_opened(sync, ready_fd) : TOOL_FAILED;
    }
    fs_close(sync->parent);
    fs_close(inside);
    if (given == NULL)
        fs_close(outside);
    capstan_session_close(&sync->session);
    return rc;
}

/* Fork into the background. Returns only in the child, or on failure (-1); the parent
 * exits once sync_watch() has begun, or has failed. @return the descriptor for that. */
static int detach(void)
{
    int ends[2], null_fd;
    char ready;
    pid_t pid;

    if (pipe2(ends, O_CLOEXEC) != 0 || (pid = fork()) < 0)
        return tool_fail("--watch", "%m");
    if (pid > 0) {
        close(ends[1]);
        if (read(ends[0], &ready, 1) == 1)
            _exit(TOOL_OK);
        waitpid(pid, NULL, 0);
        _exit(TOOL_FAILED);
    }
    close(ends[0]);
    setsid();
    null_fd = open("/dev/null", O_RDONLY);
    if (null_fd > STDIN_FILENO) {
        dup2(null_fd, STDIN_FILENO);
        close(null_fd);
    }
    return ends[1];
}

/* Ignore the signals that a job's program is meant to get. */
static void ignore_signals(const struct sync_options *options)
{
    if (!options->is_watching && options->shares == 0)
        return;
    signal(SIGUSR1, SIG_IGN);
    signal(SIGUSR2, SIG_IGN);
    if (options->is_helper ||
        (options->is_watching && own_cluster_job() != NULL))
        signal(SIGTERM, SIG_IGN);
}

int cmd_sync(const struct tool_command *command, int argc, char **argv)
{
    struct sync sync = {.options = SYNC_OPTIONS_INIT(JOBS),
                        .lock = PTHREAD_MUTEX_INITIALIZER};
    struct sync_options *options = &sync.options;
    const char *share = NULL;
    bool keeps_cache = false;
    const struct option_row rows[] = {
        OPT_FLAG('n', "dry-run", &options->is_dry,
                 "print what would be done, and change nothing"),
        OPT_FLAG(0, "delete", &options->is_deleting,
                 "delete from DEST what SOURCE does not have"),
        SYNC_SELECTION_OPTIONS(options),
        OPT_FLAG('u', "update", &options->is_updating,
                 "the newer file wins, also in a conflict"),
        OPT_FLAG(0, "overwrite", &options->is_overwriting,
                 "SOURCE wins in a conflict"),
        OPT_FLAG(0, "if-exists", &options->may_miss,
                 "a missing SOURCE counts as empty"),
        OPT_FLAG(0, "verify", &options->is_verifying,
                 "read copies back, and compare files that look the same"),
        OPT_FLAG(0, "watch", &options->is_watching,
                 "keep exporting in the background, until `capstan down`"),
        OPT_FLAG(0, "on-demand", &options->is_on_demand,
                 "leave the bytes to movers, as `capstan run --out` does"),
        OPT_FLAG(0, "keep-cache", &keeps_cache,
                 "with --watch --on-demand: prepare all files for a later job"),
        OPT_SIZE(0, "interval", "MS", &options->interval_ms, 10, 86400000,
                 "with --watch: commit after this much rest (2000)"),
        OPT_SIZE(0, "commit", "N", &options->commit, 1, INT64_MAX,
                 "take this commit of SOURCE, and not the last"),
        OPT_SIZE('j', "jobs", "N", &options->jobs, 1, POOL_JOBS_MAX,
                 "files to copy at once, on each host (8)"),
        OPT_TEXT(0, "hosts", "NAMES", &options->hosts,
                 "let these hosts copy the files"),
        OPT_FLAG(0, "all-hosts", &options->has_all_hosts,
                 "let the hosts of `capstan up` copy the files"),
        OPT_TEXT(0, "agent", "COMMAND", &options->agent,
                 "remote shell (srun in a Slurm job, else ssh)"),
        OPT_TEXT(0, "share", "I/N", &share,
                 "do one host's part; --hosts passes it"),
        OPT_FLAG(0, "anonymous", &options->is_anonymous,
                 "use no credentials, for a public bucket"),
        FS_S3_OPTIONS(&options->s3),
        OPT_FLAG(0, "json", &options->is_json, "print the summary as JSON"),
        OPT_FLAG(0, "progress", &options->shows_progress,
                 "show progress also without a terminal"),
        OPT_TEXT(0, "report", "FILE", &options->report,
                 "append a line of JSON to FILE for each pass"),
        TOOL_PLACE_OPTIONS(&options->place),
        OPTIONS_END};
    int first, ready_fd = -1,
               rc = options_parse(command, rows, argc, argv, &first);

    if (rc == OPTIONS_RUN) {
        options->source = argv[first];
        options->destination = argv[first + 1];
        rc = check_options(options, share);
    }
    if (rc == OPTIONS_RUN &&
        (patterns_anchor(&options->patterns, options->source) != 0 ||
         (options->is_watching && (ready_fd = detach()) < 0)))
        rc = TOOL_FAILED;
    if (rc == OPTIONS_RUN) {
        ignore_signals(options);
        tool_catch_interrupts();
        options->place.ignores_promises = options->is_from_cluster;
        if (options->is_watching && options->is_on_demand &&
            (sync.evictor = offers_start(options, keeps_cache)) == NULL)
            rc = TOOL_FAILED;
        else
            rc = sync_command(&sync, ready_fd);
        offers_stop(sync.evictor);
    }
    patterns_fini(&options->patterns);
    tool_end_if_interrupted();
    return rc;
}
