/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan clone and unseal. A clone is a copy of a tree (trees/tree.h) whose
 * files are sealed and linked. It is built beside DEST and then renamed.
 *
 * Temporary names for one DEST have one prefix, by which the next clone finds
 * those of a killed one. It renames them before it removes them: so a clone that
 * still runs fails, and never publishes a tree with gaps.
 */
#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include <capstan/tier.h>

#include "base/clock.h"
#include "base/crc32c.h"
#include "transfer/fs/walk.h"
#include "console/options.h"
#include "transfer/trees/removal.h"
#include "transfer/trees/tree.h"
#include "transfer/trees/workers.h"
#include "tools/commands/commands.h"

#define JOBS 8

struct clone {
    struct tree_options opts;
    struct capstan_session *session;
    char destination[PATH_MAX];
    char parent[PATH_MAX]; /* with a slash at its end */
    char prefix[32];
};

static void name_temporary(const struct clone *clone, char *path)
{
    tool_path(path, "%s%s%x-%" PRIx64, clone->parent, clone->prefix,
              (unsigned)getpid(), clock_wall(clock_real()));
}

static int open_directory(void *ctx, const struct walk_entry *entry)
{
    const struct side side = {ctx};

    if (entry->stat->type == CAPSTAN_DIRECTORY)
        side_chmod(&side, entry->path, 0700);
    return 0;
}

static void discard(const struct clone *clone, const char *path)
{
    const struct removal_options opts = {
        .place = clone->opts.place, .is_recursive = true, .is_forced = true};
    const struct walk walk = {.session = clone->session,
                              .depth_max = UINT_MAX,
                              .may_miss = true,
                              .found = open_directory,
                              .ctx = clone->session};
    struct removal *removal;
    char taken[PATH_MAX];

    name_temporary(clone, taken);
    if (capstan_rename(clone->session, path, taken, 0) != 0 ||
        removal_start(&opts, &removal) != TOOL_OK)
        return;
    walk_tree(&walk, taken);
    removal_add(removal, taken);
    removal_end(&removal);
}

/* Discard an entry of DEST's directory if another clone to DEST has made it. */
static int discard_leftover(void *ctx, const struct capstan_dirent *entry)
{
    const struct clone *clone = ctx;
    char path[PATH_MAX];

    if (strncmp(entry->name, clone->prefix, strlen(clone->prefix)) == 0) {
        tool_path(path, "%s%s", clone->parent, entry->name);
        discard(clone, path);
    }
    return 0;
}

static void set_names(struct clone *clone, const char *destination)
{
    char *path = clone->destination, *name;
    size_t len;

    tool_path(path, "%s%s", *destination == '/' ? "" : "/", destination);
    for (len = strlen(path); len > 1 && path[len - 1] == '/'; len--)
        path[len - 1] = '\0';
    name = strrchr(path, '/') + 1;
    tool_path(clone->parent, "%.*s", (int)(name - path), path);
    snprintf(clone->prefix, sizeof(clone->prefix), ".capstan-clone-%08x-",
             (unsigned)crc32c(0, name, strlen(name)));
}

/* Check source and destination, before anything is sealed. */
static int check(const struct clone *clone, const char *source,
                 struct capstan_stat *source_out)
{
    const struct side side = {clone->session};
    struct capstan_stat there;
    int rc = capstan_lstat(clone->session, clone->destination, &there);

    if (rc == 0)
        return tool_fail(clone->destination, "%s", strerror(EEXIST));
    if (rc != -ENOENT)
        return side_fail(&side, clone->destination, rc);
    if ((rc = capstan_access(clone->session, clone->parent, W_OK | X_OK)) != 0)
        return side_fail(&side, clone->parent, rc);
    rc = capstan_stat(clone->session, source, source_out);
    return rc == 0 ? 0 : side_fail(&side, source, rc);
}

/* Build the clone under its temporary name, and rename it.
 * @return 0, -ETIMEDOUT, or another negative value. */
static int build(struct clone *clone, const char *source, const char *temporary)
{
    const struct side side = {clone->session};
    struct capstan_stat stat;
    char from[PATH_MAX];
    struct tree *tree;
    int rc;

    if (check(clone, source, &stat) != 0)
        return -1;
    /* Either way, a symbolic link is followed if it is the operand. */
    clone->opts.is_recursive = stat.type == CAPSTAN_DIRECTORY;
    tool_path(from, "%s%s%s", *source == '/' ? "" : "/", source,
              clone->opts.is_recursive ? "/" : "");
    if (tree_open(&clone->opts, &tree) != TOOL_OK)
        return -1;
    tree_copy(tree, from, temporary);
    if ((rc = tree_close(&tree)) != 0) {
        tool_error(clone->destination, "was not made%s",
                   tool_interrupted() || rc == -ETIMEDOUT
                       ? "; repeating the command removes what was begun"
                       : "");
        return rc;
    }
    rc = capstan_rename(clone->session, temporary, clone->destination,
                        CAPSTAN_RENAME_NOREPLACE);
    if (rc != 0) {
        side_fail(&side, clone->destination, rc);
        return rc;
    }
    printf("%s shares its files with %s. They are sealed in both; `capstan "
           "unseal` makes one writable\n",
           clone->destination, source);
    return 0;
}

int cmd_clone(const struct tool_command *command, int argc, char **argv)
{
    struct clone clone = {.opts = {.is_from_remote = true,
                                   .is_to_remote = true,
                                   .is_kept = true,
                                   .is_linked = true,
                                   .jobs = JOBS}};
    const struct option_row rows[] = {
        OPT_FLAG(0, "read-only", &clone.opts.is_read_only,
                 "take write permission from DEST's directories"),
        OPT_SIZE('j', "jobs", "N", &clone.opts.jobs, 1, POOL_JOBS_MAX,
                 "files to seal and link at once (8)"),
        TOOL_PLACE_OPTIONS(&clone.opts.place), OPTIONS_END};
    int first = options_or_exit(command, rows, argc, argv), rc;
    char temporary[PATH_MAX];

    clone.session = tool_session_or_exit(&clone.opts.place);
    tool_catch_interrupts();
    set_names(&clone, tool_remote(argv[first + 1]));
    side_each(&(struct side){clone.session}, clone.parent, false,
              discard_leftover, &clone);
    name_temporary(&clone, temporary);
    rc = build(&clone, tool_remote(argv[first]), temporary);
    if (rc != 0 && rc != -ETIMEDOUT) /* the removal would wait too */
        discard(&clone, temporary);
    capstan_session_close(&clone.session);
    tool_end_if_interrupted();
    return rc == 0 ? TOOL_OK : TOOL_FAILED;
}

struct unsealing {
    struct capstan_session *session;
    bool is_recursive;
    bool has_failed;
};

static int unseal_entry(void *ctx, const struct walk_entry *entry)
{
    struct unsealing *all = ctx;
    bool is_directory = entry->stat->type == CAPSTAN_DIRECTORY;

    if (is_directory ? all->is_recursive
                     : entry->depth > 0 && entry->stat->type != CAPSTAN_FILE)
        return 0;
    if (is_directory)
        tool_error(entry->path, "is a directory; -r unseals the files in it");
    else if (capstan_unseal(all->session, entry->path) != 0)
        tool_session_error(all->session, entry->path);
    else
        return 0;
    all->has_failed = true;
    return -1;
}

int cmd_unseal(const struct tool_command *command, int argc, char **argv)
{
    struct unsealing all = {.session = NULL};
    struct walk walk = {
        .depth_max = UINT_MAX, .found = unseal_entry, .ctx = &all};
    struct tool_place place = {0};
    const struct option_row rows[] = {
        OPT_FLAG('r', "recursive", &all.is_recursive,
                 "unseal all files below directories"),
        TOOL_PLACE_OPTIONS(&place), OPTIONS_END};
    int first = options_or_exit(command, rows, argc, argv);

    all.session = tool_session_or_exit(&place);
    walk.session = all.session;
    for (int i = first; i < argc; i++)
        if (walk_tree(&walk, tool_remote(argv[i])) != 0)
            all.has_failed = true;
    capstan_session_close(&all.session);
    return all.has_failed ? TOOL_FAILED : TOOL_OK;
}
