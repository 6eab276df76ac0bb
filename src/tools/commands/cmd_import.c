/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan import: a pass of `capstan sync` that makes absent files instead of
 * copies. It replaces imported files only: any other may be the only copy.
 */
#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "tools/sync/sync.h"
#include "tools/tier/background.h"
#include "tools/tier/mover.h"

#define JOBS 16

static int fail(struct sync *sync, struct capstan_session *session,
                struct repo *to, const struct item *item, int code)
{
    repo_fail(to, code, item->entry.key, "%s", capstan_session_error(session));
    return sync_fail(sync, to);
}

static int make_name(struct capstan_session *session, const char *path,
                     const struct capstan_import *import, bool is_pinned)
{
    struct capstan_stat st = {0};
    char name[256];
    uint64_t dir;
    int rc = capstan_resolve_parent(session, path, &dir, name);

    if (rc == 0)
        rc = capstan_import_at(session, dir, name, import, &st);
    return rc == 0 && is_pinned ? capstan_pin(session, st.ino, true) : rc;
}

static int make_file(struct sync *sync, struct capstan_session *session,
                     struct repo *to, const struct item *item,
                     const struct capstan_origin *origin, bool is_pinned)
{
    const struct repo_entry *entry = &item->entry;
    const struct capstan_import import = {entry->mode != 0 ? entry->mode
                                                           : CAPSTAN_MODE_EXACT,
                                          entry->size, entry->mtime_ns, origin};
    char path[PATH_MAX], temporary[PATH_MAX];
    int rc;

    if (repo_path(to, entry->key, path) != 0 ||
        repo_temporary_path(to, entry->key, temporary) != 0)
        return sync_fail(sync, to);
    rc = make_name(session, item->there == NULL ? path : temporary, &import,
                   is_pinned);
    if (rc == 0 && item->there != NULL)
        rc = capstan_rename(session, temporary, path, 0);
    if (rc != 0 && rc != -EEXIST) /* another import was quicker */
        return fail(sync, session, to, item, rc);
    sync_count(sync, rc == 0 ? SYNC_COPIED : SYNC_UNCHANGED, entry);
    return 0;
}

static int import_file(struct sync *sync, struct capstan_session *session,
                       struct repo *to, const struct item *item)
{
    struct capstan_tier_stat old = {.size = 0};
    struct capstan_origin origin;
    struct repo from = {.ops =
                            sync->from->ops}; /* for an error of this thread */
    int rc;

    memcpy(from.top, sync->from->top, sizeof(from.top));
    progress_add(&sync->progress, 1);
    if (origin_of(&from, &item->entry, &origin) != 0)
        return sync_fail(sync, &from);
    if (item->there != NULL && item->there->entry.type == REPO_FILE) {
        rc = capstan_tier_stat(session, item->there->entry.ino, &old);
        if (rc != 0)
            return fail(sync, session, to, item, rc);
        if (!old.has_origin || old.origin.is_archive) {
            tool_error(item->entry.key,
                       "skipped: %s has a file of this name that "
                       "was not imported, or was archived since",
                       sync->options.destination);
            sync_count(sync, SYNC_SKIPPED, &item->entry);
            return 0;
        }
    }
    if (old.size == item->entry.size &&
        strcmp(old.origin.key, origin.key) == 0 &&
        strcmp(old.origin.repository, origin.repository) == 0 &&
        strcmp(old.origin.version, origin.version) == 0)
        sync_count(sync, SYNC_UNCHANGED, &item->entry);
    else if (sync->options.is_dry)
        sync_count(sync, SYNC_COPIED, &item->entry);
    else
        return make_file(sync, session, to, item, &origin, old.is_pinned);
    return 0;
}

/* An import deletes only the files that it has made, under their own names. */
static int may_delete(struct sync *sync, const struct item *there)
{
    struct capstan_tier_stat st;
    int rc;

    if (there->entry.type != REPO_FILE)
        return 0;
    rc = capstan_tier_stat(sync->session, there->entry.ino, &st);
    if (rc == -EACCES || rc == -ENOENT || rc == -ESTALE)
        return 0;
    if (rc != 0) {
        repo_fail(sync->to, rc, there->entry.key, "%s",
                  capstan_session_error(sync->session));
        return sync_fail(sync, sync->to);
    }
    return st.has_origin && !st.origin.is_archive &&
           strcmp(st.origin.repository, sync->options.source) == 0 &&
           strcmp(st.origin.key, there->entry.key) == 0;
}

int cmd_import(const struct tool_command *command, int argc, char **argv)
{
    struct sync sync = {.options = SYNC_OPTIONS_INIT(JOBS),
                        .import = import_file,
                        .may_delete = may_delete,
                        .lock = PTHREAD_MUTEX_INITIALIZER};
    struct sync_options *options = &sync.options;
    struct mover_options mover = {.jobs = 0};
    bool has_no_mover = false;
    const struct option_row passed_on[] = {MOVER_OPTIONS(&mover), OPTIONS_END};
    const struct option_row rows[] = {
        {'n', "dry-run", NULL, "print what would be done, and change nothing",
         OPTION_FLAG, &options->is_dry, 0, 0},
        {0, "delete", NULL, "delete imported files that left REPOSITORY",
         OPTION_FLAG, &options->is_deleting, 0, 0},
        SYNC_SELECTION_OPTIONS(options),
        {'j', "jobs", "N", "names to make at once (16)", OPTION_SIZE,
         &options->jobs, 1, CREW_JOBS_MAX},
        {0, "json", NULL, "print the summary for programs", OPTION_FLAG,
         &options->is_json, 0, 0},
        {0, "no-mover", NULL, "start no mover", OPTION_FLAG, &has_no_mover, 0,
         0},
        MOVER_OPTIONS(&mover),
        TOOL_PLACE_OPTIONS(&options->place),
        OPTIONS_END};
    int first, rc = options_parse(command, rows, argc, argv, &first);

    if (rc != OPTIONS_RUN || (rc = mover_options_check(&mover)) != OPTIONS_RUN)
        return rc;
    if (origin_repository(argv[first], mover.repository) != 0)
        return TOOL_FAILED;
    options->source = mover.repository;
    options->destination = argv[first + 1];
    options->is_anonymous = mover.is_anonymous;
    tool_catch_interrupts();
    rc = sync_command(&sync, -1);
    tool_end_if_interrupted();
    fflush(stdout);
    if (sync.counts.outward_links > 0)
        tool_error(argv[first],
                   "%" PRIu64 " symbolic links point outside it, and what they "
                   "point to is not imported; import a directory that holds "
                   "that too (relative links), or copy with `capstan put -r`",
                   sync.counts.outward_links);
    if (!has_no_mover && !options->is_dry &&
        sync.counts.copied + sync.counts.unchanged > 0 &&
        background_start(&options->place, mover.repository, passed_on) != 0)
        return TOOL_FAILED;
    return rc;
}
