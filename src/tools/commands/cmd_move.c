/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan mv and df: rename within the cluster, and its space.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include <capstan/inode.h>
#include <capstan/namespace.h>

#include "fs/listing.h"
#include "fs/walk.h"
#include "tools/copy/origins.h"
#include "tools/json.h"
#include "tools/options.h"
#include "tools/progress.h"
#include "tools/status/trash.h"

/* @return 0, also where there is nothing, or -1 (said). */
static int look(struct capstan_session *session, const char *path,
                bool *is_directory_out)
{
    struct capstan_stat stat_buf;
    int rc = capstan_stat(session, path, &stat_buf);

    if (rc != 0 && rc != -ENOENT && rc != -ENOTDIR) {
        tool_session_error(session, path);
        return -1;
    }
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

/* Into the destination if it is a directory, else to its very name. */
static int move_one(struct origin_guard *guard, const char *from,
                    const char *to, bool is_into, unsigned flags)
{
    char *name = is_into ? listing_basename(from) : NULL;
    char *path = name != NULL ? listing_join(to, name) : NULL;
    int rc = is_into && path == NULL ? -1 : 0;

    if (path != NULL)
        to = path;
    if (rc == 0 && (flags & CAPSTAN_RENAME_NOREPLACE) == 0)
        rc = origins_hold_path(guard, &(struct side){guard->session}, to, NULL);
    if (rc == 0 && (rc = hold_below(guard, from)) == 0 &&
        (rc = capstan_rename(guard->session, from, to, flags)) != 0)
        tool_session_error(guard->session, from);
    origins_drop(guard);
    free(name);
    free(path);
    return rc;
}

static int move_all(struct capstan_session *session, char **operands, int count,
                    unsigned flags)
{
    const char *to = tool_remote(operands[count - 1]);
    struct origin_index origins = ORIGIN_INDEX_INIT;
    struct origin_guard guard = {.session = session, .is_lenient = true};
    int rc = TOOL_OK;
    bool is_into;

    if (look(session, to, &is_into) != 0)
        return TOOL_FAILED;
    if (!is_into && count > 2) {
        tool_error(to, "is not a directory");
        return TOOL_FAILED;
    }
    if (origins_may_be_in_cluster())
        guard.index = &origins;
    for (int i = 0; i < count - 1; i++)
        if (move_one(&guard, tool_remote(operands[i]), to, is_into, flags) != 0)
            rc = TOOL_FAILED;
    origin_index_fini(&origins);
    return rc;
}

int cmd_mv(const struct tool_command *command, int argc, char **argv)
{
    struct tool_place place = {.cluster = NULL};
    bool is_careful = false;
    const struct option_row rows[] = {{'n', "no-replace", NULL,
                                       "fail rather than replace what is there",
                                       OPTION_FLAG, &is_careful, 0, 0},
                                      TOOL_PLACE_OPTIONS(&place),
                                      OPTIONS_END};
    struct capstan_session *session;
    int first, rc;

    rc = options_parse(command, rows, argc, argv, &first);
    if (rc != OPTIONS_RUN)
        return rc;
    rc = tool_session_open(&place, &session);
    if (rc != TOOL_OK)
        return rc;
    rc = move_all(session, argv + first, argc - first,
                  is_careful ? CAPSTAN_RENAME_NOREPLACE : 0);
    capstan_session_close(&session);
    return rc;
}

static void print_space(const struct capstan_statfs *space,
                        const struct trash_summary *trash, bool is_json)
{
    uint64_t used = space->total_bytes - space->free_bytes;
    char total[16], left[16];
    struct json json;

    if (!is_json) {
        progress_size(total, (double)space->total_bytes);
        progress_size(left, (double)space->free_bytes);
        printf("%s, %s free, %u targets, %u of them silent\n", total, left,
               space->targets, space->silent);
        if (trash->seconds != 0 || trash->since != 0)
            trash_print(trash);
        return;
    }
    json_init(&json, stdout);
    json_open(&json, NULL, '{');
    json_number(&json, "total_bytes", space->total_bytes);
    json_number(&json, "used_bytes", used);
    json_number(&json, "free_bytes", space->free_bytes);
    json_number(&json, "targets", space->targets);
    json_number(&json, "silent", space->silent);
    trash_add_json(&json, trash);
    json_close(&json, '}');
    json_end(&json);
}

int cmd_df(const struct tool_command *command, int argc, char **argv)
{
    struct tool_place place = {.cluster = NULL};
    bool is_json = false;
    const struct option_row rows[] = {
        {0, "json", NULL, "print JSON", OPTION_FLAG, &is_json, 0, 0},
        TOOL_PLACE_OPTIONS(&place),
        OPTIONS_END};
    struct capstan_session *session;
    struct capstan_statfs space;
    int first, rc;

    rc = options_parse(command, rows, argc, argv, &first);
    if (rc != OPTIONS_RUN)
        return rc;
    rc = tool_session_open(&place, &session);
    if (rc != TOOL_OK)
        return rc;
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
