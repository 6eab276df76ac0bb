/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan commit asks the exports of a directory for a cut. capstan commits lists
 * the commits of a repository, verifies one, and tends the removed files.
 */
#include <errno.h>
#include <inttypes.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include <capstan/commit.h>
#include <capstan/place.h>

#include "base/clock.h"
#include "console/options.h"
#include "console/show.h"
#include "tools/commands/cmd_commits_removed.h"
#include "tools/commands/commands.h"
#include "repository/commits/history.h"
#include "repository/sync/stage_in.h"
#include "repository/tier/origin.h"

static const char *explain(int code)
{
    return code == -EIO ? "its export has failed, and the export's log says why"
           : code == -ESRCH
               ? "the process that exports it has ended, or is silent"
               : "lies in no --out of `capstan run`, and in no SOURCE of "
                 "`capstan sync --watch`";
}

int cmd_commit(const struct tool_command *command, int argc, char **argv)
{
    struct tool_place place = {.cluster = NULL};
    bool is_waiting = false, is_json = false;
    const struct option_row rows[] = {
        OPT_FLAG('w', "wait", &is_waiting,
                 "wait until the commit is in the repository"),
        OPT_FLAG(0, "json", &is_json, "print JSON"), TOOL_PLACE_OPTIONS(&place),
        OPTIONS_END};
    struct capstan_session *session;
    struct capstan_place mounted;
    struct capstan_stat st;
    uint64_t number = 0;
    struct json json;
    const char *path;
    int first, rc = options_parse(command, rows, argc, argv, &first);

    if (rc != OPTIONS_RUN)
        return rc;
    path = tool_remote(argv[first]);
    if (path == argv[first] && capstan_place_find(path, &mounted) == 0) {
        path = mounted.path;
        if (*mounted.cluster_file != '\0' && place.root == NULL &&
            place.cluster == NULL)
            place.cluster = mounted.cluster_file;
    }
    session = tool_session_or_exit(&place);
    if ((rc = capstan_stat(session, path, &st)) == 0 &&
        ((rc = capstan_commit(session, path,
                              is_waiting ? CAPSTAN_COMMIT_WAIT : 0, &number)) ==
             -ENOENT ||
         rc == -EIO || rc == -ESRCH))
        tool_error(argv[first], "%s", explain(rc));
    else if (rc != 0)
        tool_session_error(session, argv[first]);
    capstan_session_close(&session);
    if (rc != 0)
        return TOOL_FAILED;
    if (is_json) {
        json_start(&json);
        if (is_waiting)
            json_number(&json, "commit", number);
        else
            json_null(&json, "commit");
        json_end(&json);
    } else if (is_waiting) {
        printf("commit %" PRIu64 "\n", number);
    } else {
        puts("cut taken");
    }
    return TOOL_OK;
}

/*
 * capstan commits
 */

/* @param commit  empty if it is damaged. */
static void print_commit(struct json *json, uint64_t number,
                         const struct commit *commit)
{
    time_t seconds = (time_t)(commit->time_ns / (int64_t)NS_PER_SEC);
    uint64_t files = 0, bytes = 0;
    char time[32] = "", text[PATH_MAX];
    const char *doubt = commit_doubt(commit, text);
    struct tm tm;

    for (size_t i = 0; i < commit->names.count; i++) {
        files += commit->names.entries[i].type != FS_DIRECTORY;
        bytes += commit->names.entries[i].size;
    }
    if (json != NULL) {
        json_open(json, NULL, '{');
        json_number(json, "number", number);
        json_text(json, "state", commit->number != 0 ? "ok" : "damaged");
        if (commit->number != 0) {
            json_integer(json, "time_ns", commit->time_ns);
            json_text(json, "kind", commit_kind_word(commit->kind));
            json_bool(json, "is_clean", doubt == NULL);
            if (doubt != NULL)
                json_text(json, "doubt", doubt);
            json_number(json, "files", files);
            json_number(json, "bytes", bytes);
        }
        json_close(json, '}');
    } else if (commit->number == 0) {
        printf("%6" PRIu64 "  damaged\n", number);
    } else {
        if (localtime_r(&seconds, &tm) != NULL)
            strftime(time, sizeof(time), "%F %T", &tm);
        printf("%6" PRIu64 "  %-19s  %7" PRIu64 "  %10s  %s", number, time,
               files, SIZE_TEXT(bytes), doubt != NULL ? "doubtful: " : "");
        show_name(doubt != NULL ? doubt : "clean", isatty(STDOUT_FILENO));
        putchar('\n');
    }
}

static int list(struct commits *commits, struct json *json)
{
    int rc = 0;

    if (json != NULL)
        json_open(json, "commits", '[');
    else if (commits->manifests.count > 0)
        printf("%6s  %-19s  %7s  %10s  %s\n", "COMMIT", "TIME", "FILES", "SIZE",
               "KIND");
    else
        printf("%s has no commits\n", commits->repo->top);
    for (size_t i = 0; i < commits->manifests.count; i++) {
        struct commit commit = {.number = 0};
        int code = commits_read(commits, commits->manifests.all[i], &commit);

        if (code == 0 || code == -EBADMSG)
            print_commit(json, commits->manifests.all[i], &commit);
        else if (code != -ENOENT) /* an export has removed it meanwhile */
            tool_say("%s", commits->repo->error);
        rc |= code != 0 && code != -ENOENT;
        commit_fini(&commit);
    }
    if (json != NULL)
        json_close(json, ']');
    return -rc;
}

/* Read a file as staging in would. @return false if it is not as committed. */
static bool is_whole(struct sync *sync, const struct inventory *tree,
                     const struct commit_entry *entry)
{
    const struct item *item = inventory_find(tree, entry->key);
    struct fs_entry stored;
    uint32_t crc = 0;

    if (item == NULL ||
        (entry->type == FS_FILE ? item->committed == NULL
                                : !commit_matches(entry, &item->entry))) {
        sync_tell(sync, sync->from, entry->key,
                  item == NULL ? "is missing" : "was edited");
        return false;
    }
    if (entry->type != FS_FILE)
        return true;
    stored = item->entry;
    stored.key = item->stored != NULL ? item->stored : stored.key;
    if (fs_stream(sync->from, &stored, fs_sum_chunk, &crc) != 0)
        return sync_fail(sync, sync->from) == 0;
    progress_add(&sync->progress, entry->size);
    if (entry->has_crc && crc != entry->crc)
        sync_tell(sync, sync->from, entry->key, "has a wrong checksum");
    return !entry->has_crc || crc == entry->crc;
}

static int verify(struct sync *sync, struct commits *commits, struct json *json)
{
    struct inventory tree = {.count = 0};
    struct commit commit = {.number = 0};
    uint64_t wrong = 0, unsummed = 0;
    bool is_read;

    if (sync->options.commit == 0 &&
        (sync->options.commit = commits->newest) == 0)
        return tool_fail(sync->from->top, "has no commits");
    progress_start(&sync->progress, 0);
    is_read = commits_read(commits, sync->options.commit, &commit) == 0
                  ? sync_list(sync, &tree) == 0
                  : sync_fail(sync, sync->from) == 0;
    for (size_t i = 0; is_read && i < commit.names.count; i++)
        progress_more(&sync->progress, commit.names.entries[i].size);
    for (size_t i = 0; is_read && i < commit.names.count; i++) {
        const struct commit_entry *entry = &commit.names.entries[i];

        wrong += !is_whole(sync, &tree, entry);
        unsummed += entry->type == FS_FILE && !entry->has_crc;
    }
    if (sync->progress.is_drawn)
        progress_stop(&sync->progress);
    if (json != NULL) {
        json_number(json, "commit", sync->options.commit);
        json_bool(json, "is_whole", is_read && wrong == 0);
        json_number(json, "without_checksum", unsummed);
    } else {
        printf("commit %" PRIu64 " is %s", sync->options.commit,
               is_read && wrong == 0 ? "whole" : "not whole");
        if (unsummed > 0)
            printf("; %" PRIu64 " files were found there, and have no checksum",
                   unsummed);
        putchar('\n');
    }
    stage_in_end(sync, -1);
    inventory_fini(&tree);
    commit_fini(&commit);
    return is_read && wrong == 0 ? 0 : -1;
}

int cmd_commits(const struct tool_command *command, int argc, char **argv)
{
    struct sync sync = {.options = SYNC_OPTIONS_INIT(1),
                        .lock = PTHREAD_MUTEX_INITIALIZER};
    struct sync_options *options = &sync.options;
    struct removed_options removed = {.restore = NULL};
    const struct option_row rows[] = {
        OPT_FLAG(0, "verify", &options->is_verifying,
                 "read all files of the last commit, and check them"),
        OPT_SIZE(0, "commit", "N", &options->commit, 1, INT64_MAX,
                 "verify this commit"),
        OPT_FLAG(0, "removed", &removed.is_listing,
                 "list the files that programs have removed"),
        OPT_TEXT(0, "restore", "NAME", &removed.restore,
                 "put a removed file or directory back"),
        OPT_FLAG(0, "free", &removed.is_freeing,
                 "delete the removed files that no commit needs"),
        OPT_SIZE(0, "before", "N", &removed.before, 1, INT64_MAX,
                 "with --free: give up the commits before this one"),
        OPT_FLAG(0, "anonymous", &sync.how.is_anonymous,
                 "use no credentials, for a public bucket"),
        FS_S3_PAYER_OPTION(&sync.how.s3),
        OPT_FLAG(0, "json", &options->is_json, "print JSON"),
        OPTIONS_END};
    struct commits commits = {.repo = NULL};
    struct json *json = NULL;
    int first, rc = options_parse(command, rows, argc, argv, &first);

    if (rc != OPTIONS_RUN)
        return rc;
    options->is_verifying |= options->commit != 0;
    if (options->is_verifying + removed.is_listing + removed.is_freeing +
            (removed.restore != NULL) >
        1)
        return tool_fail_usage("commits", "only one of --verify, --removed, "
                                          "--restore and --free");
    if (removed.before != 0 && !removed.is_freeing)
        return tool_fail_usage("--before", "only together with --free");
    options->is_dry = true;
    options->source = argv[first];
    if ((commits.repo = sync.from =
             origin_open(argv[first], &sync.how, NULL)) == NULL)
        return TOOL_FAILED;
    rc = sync.from->ops->is_flat
             ? 0
             : sync.from->ops->stat(
                   sync.from,
                   &(struct fs_entry){.key = "", .is_followed = true});
    if (rc != 0 || (rc = commits_load(&commits)) != 0)
        tool_say("%s", sync.from->error);
    if (rc == 0 || commits.manifests.count > 0) {
        if (options->is_json)
            json_start(json = &sync.json);
        if (!options->is_verifying && !removed.is_listing &&
            !removed.is_freeing && removed.restore == NULL)
            rc |= list(&commits, json);
        if (rc == 0)
            rc = options->is_verifying
                     ? verify(&sync, &commits, json)
                     : removed_command(&commits, &removed, json);
        if (json != NULL)
            json_end(json);
    }
    commits_fini(&commits);
    fs_close(sync.from);
    return rc == 0 ? TOOL_OK : TOOL_FAILED;
}
