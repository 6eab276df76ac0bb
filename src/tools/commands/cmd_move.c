/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan mv and df: rename within the cluster, and its space.
 */
#include <errno.h>
#include <search.h>
#include <stdlib.h>
#include <string.h>

#include <capstan/inode.h>
#include <capstan/namespace.h>

#include "transfer/fs/identity.h"
#include "transfer/fs/listing.h"
#include "transfer/fs/walk.h"
#include "transfer/copy/origins.h"
#include "console/json.h"
#include "console/options.h"
#include "console/progress.h"
#include "admin/status/trash.h"
#include "tools/commands/commands.h"

/* @return 0, also where there is nothing, or -1 (said). */
static int look(struct capstan_session *session, const char *path,
                bool *is_directory_out)
{
    struct capstan_stat stat_buf;
    int rc = capstan_stat(session, path, &stat_buf);

    if (rc != 0 && rc != -ENOENT && rc != -ENOTDIR)
        return tool_session_fail(session, path);
    *is_directory_out = rc == 0 && stat_buf.type == CAPSTAN_DIRECTORY;
    return 0;
}

struct leaving {
    struct origin_guard *guard;
    int rc;
};

static int hold_entry(void *ctx, const struct walk_entry *entry)
{
    struct leaving *leaving = ctx;

    if (entry->depth == 0 && entry->stat->type == CAPSTAN_DIRECTORY)
        return origins_may_be_mounted(leaving->guard) ? 0 : -1;
    if (leaving->rc == 0 && entry->stat->type == CAPSTAN_FILE)
        leaving->rc = origins_hold_path(
            leaving->guard, &(struct side){leaving->guard->session}, entry->path,
            entry->is_partial ? NULL : entry->stat);
    return leaving->rc;
}

/* The rename names its own failures, and needs no right to read. */
static void pass_over(void *ctx, const char *path, int code)
{
    struct leaving *leaving = ctx;

    if (code != -EACCES && code != -ENOENT && code != -ENOTDIR)
        leaving->rc = side_fail(&(struct side){leaving->guard->session}, path, code);
}

/* Imports lose their origin also if it only gets another path. */
static int hold_below(struct origin_guard *guard, const char *path)
{
    struct leaving leaving = {guard, 0};

    if (origins_may_exist(guard))
        walk_tree(&(struct walk){.session = guard->session,
                                 .depth_max = UINT_MAX,
                                 .found = hold_entry,
                                 .failed = pass_over,
                                 .ctx = &leaving},
                  path);
    return leaving.rc;
}

struct mover {
    struct origin_guard guard;
    const char *to;
    bool is_into; /* `to` is a directory, which takes the sources by name */
    unsigned flags;
    void *made; /* the paths that this command has made, for tsearch(3) */
};

static int by_text(const void *a, const void *b)
{
    return strcmp(a, b);
}

/* Refuse, as mv(1) does, to replace an earlier operand, or a file by itself or by
 * a symbolic link to it. The rename names all other obstacles.
 * @return 0 or -1 (said). */
static int check_replaced(struct mover *mover, const char *from, const char *to)
{
    const struct side side = {mover->guard.session};
    struct side_entry source = {.side = side, .path = from};
    struct side_entry there = {.side = side, .path = to};
    int rc = side_stat(&side, to, false, &there.stat);

    if (rc == -ENOENT || rc == -ENOTDIR)
        return 0;
    if (rc != 0)
        return side_fail(&side, to, rc);
    if ((rc = side_stat(&side, from, false, &source.stat)) != 0)
        return side_fail(&side, from, rc);
    if (identity_is_same(&source, &there) ||
        (source.stat.type == CAPSTAN_SYMLINK &&
         identity_link_leads_to(&side, from, &there)))
        return tool_fail(from, "is the same file as %s", to);
    if (there.stat.type != CAPSTAN_DIRECTORY &&
        tfind(to, &mover->made, by_text))
        return tool_fail(from, "will not overwrite just-created %s", to);
    return origins_hold_path(&mover->guard, &side, to, &there.stat);
}

/* Into the destination if it is a directory, else to its very name.
 * @return 0 or -1 (said). */
static int move_one(struct mover *mover, const char *from)
{
    struct capstan_session *session = mover->guard.session;
    char *name = listing_basename(from), *to = NULL, **noted;
    int rc = 0;

    if (name != NULL)
        to = mover->is_into ? listing_join(mover->to, name) : strdup(mover->to);
    free(name);
    if (to == NULL)
        return tool_fail_memory(from);
    if ((mover->flags & CAPSTAN_RENAME_NOREPLACE) == 0)
        rc = check_replaced(mover, from, to);
    if (rc == 0 && (rc = hold_below(&mover->guard, from)) == 0 &&
        (rc = capstan_rename(session, from, to, mover->flags)) != 0)
        tool_session_error(session, from);
    origins_drop(&mover->guard);
    noted = rc == 0 ? tsearch(to, &mover->made, by_text) : NULL;
    if (rc == 0 && noted == NULL) /* without memory, replace nothing any more */
        mover->flags |= CAPSTAN_RENAME_NOREPLACE;
    if (noted == NULL || *noted != to)
        free(to);
    return rc == 0 ? 0 : -1;
}

static int move_all(struct capstan_session *session, char **operands, int count,
                    unsigned flags)
{
    struct origin_index origins = ORIGIN_INDEX_INIT;
    struct mover mover = {.guard = {.session = session, .is_lenient = true},
                          .to = tool_remote(operands[count - 1]),
                          .flags = flags};
    int rc = TOOL_OK;

    if (look(session, mover.to, &mover.is_into) != 0)
        return TOOL_FAILED;
    if (!mover.is_into && count > 2)
        return tool_fail_command(mover.to, "is not a directory");
    if (origins_may_be_in_cluster())
        mover.guard.index = &origins;
    for (int i = 0; i < count - 1; i++)
        if (move_one(&mover, tool_remote(operands[i])) != 0)
            rc = TOOL_FAILED;
    tdestroy(mover.made, free);
    origin_index_fini(&origins);
    return rc;
}

int cmd_mv(const struct tool_command *command, int argc, char **argv)
{
    struct tool_place place = {.cluster = NULL};
    bool is_careful = false;
    const struct option_row rows[] = {
        OPT_FLAG('n', "no-replace", &is_careful,
                 "fail if the destination exists"),
        TOOL_PLACE_OPTIONS(&place), OPTIONS_END};
    struct capstan_session *session;
    int first = options_or_exit(command, rows, argc, argv), rc;

    session = tool_session_or_exit(&place);
    rc = move_all(session, argv + first, argc - first,
                  is_careful ? CAPSTAN_RENAME_NOREPLACE : 0);
    capstan_session_close(&session);
    return rc;
}

static void print_space(const struct capstan_statfs *space,
                        const struct trash_summary *trash, bool is_json)
{
    uint64_t used = space->total_bytes - space->free_bytes;
    struct json json;

    if (!is_json) {
        printf("%s, %s free, %u targets, %u of them silent\n",
               SIZE_TEXT(space->total_bytes), SIZE_TEXT(space->free_bytes),
               space->targets, space->silent);
        if (trash->seconds != 0 || trash->since != 0)
            trash_print(trash);
        return;
    }
    json_start(&json);
    json_number(&json, "total_bytes", space->total_bytes);
    json_number(&json, "used_bytes", used);
    json_number(&json, "free_bytes", space->free_bytes);
    json_number(&json, "targets", space->targets);
    json_number(&json, "silent", space->silent);
    trash_add_json(&json, trash);
    json_end(&json);
}

int cmd_df(const struct tool_command *command, int argc, char **argv)
{
    struct tool_place place = {.cluster = NULL};
    bool is_json = false;
    const struct option_row rows[] = {
        OPT_FLAG(0, "json", &is_json, "print JSON"), TOOL_PLACE_OPTIONS(&place),
        OPTIONS_END};
    struct capstan_session *session;
    struct capstan_statfs space;
    int rc = TOOL_OK;

    options_or_exit(command, rows, argc, argv);
    session = tool_session_or_exit(&place);
    if (capstan_statfs(session, &space) == 0) {
        struct trash_summary trash = trash_ask(session);

        print_space(&space, &trash, is_json);
    } else {
        tool_session_error(session, "df");
        rc = TOOL_FAILED;
    }
    capstan_session_close(&session);
    return rc;
}
