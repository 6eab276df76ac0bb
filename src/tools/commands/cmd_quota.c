/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan quota: shows usage and limits of users, groups and directories, sets
 * and removes limits, and scans. Each subcommand ends by showing the quotas
 * that it concerns.
 */
#include "base/env.h"
#include "console/options.h"
#include "console/progress.h"
#include "agents/upkeep/upkeep.h"
#include "console/show.h"
#include "tools/commands/commands.h"

#include <capstan/namespace.h>
#include <capstan/place.h>

#include <errno.h>
#include <grp.h>
#include <inttypes.h>
#include <pwd.h>
#include <stdlib.h>
#include <string.h>

#define BYTES CAPSTAN_QUOTA_BYTES
#define FILES CAPSTAN_QUOTA_FILES
#define KINDS 3

static const struct {
    const char *name, *list, *id; /* keys of JSON; the first is a heading too */
} words[KINDS] = {{"user", "users", "uid"},
                  {"group", "groups", "gid"},
                  {"directory", "directories", "ino"}};

struct listed {
    struct capstan_quota *all;
    size_t count;
    const char *near; /* a path in the cluster that may lie in these projects */
};

/* Look for a project at and above a path. That takes no right to list directories. */
static bool find_above(struct capstan_session *session, const char *near,
                       uint64_t ino, char name[CAPSTAN_QUOTA_PATH_MAX])
{
    uint64_t found;

    tool_path(name, "%s", near);
    for (char *slash; (slash = strrchr(name, '/')) != NULL; *slash = '\0')
        if (slash[1] != '\0' &&
            capstan_resolve(session, name, 0, &found) == 0 && found == ino)
            return true;
    return false;
}

/* Name a quota, by its number if need be. @return as capstan_quota_path(). */
static int find_name(struct capstan_session *session,
                     const struct capstan_quota *quota, const char *near,
                     char name[CAPSTAN_QUOTA_PATH_MAX])
{
    const struct passwd *user =
        quota->kind == CAPSTAN_QUOTA_USER ? getpwuid((uid_t)quota->id) : NULL;
    const struct group *group =
        quota->kind == CAPSTAN_QUOTA_GROUP ? getgrgid((gid_t)quota->id) : NULL;
    int rc = 0;

    if (quota->kind == CAPSTAN_QUOTA_PROJECT &&
        ((rc = capstan_quota_path(session, quota->id, name)) == 0 ||
         find_above(session, near, quota->id, name)))
        return 0;
    if (user != NULL || group != NULL)
        tool_path(name, "%s", user != NULL ? user->pw_name : group->gr_name);
    else
        tool_path(name, "%s%" PRIu64, rc != 0 ? "inode " : "", quota->id);
    return rc;
}

static void show_quota(struct json *json, const struct capstan_quota *quota,
                       const char *name)
{
    static const char *const refused[] = {"", "  writes", "  new files",
                                          "  writes, new files"};
    bool refuses_writes = capstan_quota_is_reached(quota, BYTES);
    bool refuses_files = capstan_quota_is_reached(quota, FILES) ||
                         (refuses_writes && quota->kind != CAPSTAN_QUOTA_USER);
    char limit[16] = "-", files[24] = "-";

    if (json != NULL) {
        json_open(json, NULL, '{');
        json_number(json, words[quota->kind].id, quota->id);
        json_text(json, words[quota->kind].name, name);
        json_number(json, "bytes", quota->used[BYTES]);
        json_number(json, "bytes_limit", quota->limit[BYTES]);
        json_bool(json, "refuses_writes", refuses_writes);
        json_number(json, "files", quota->used[FILES]);
        json_number(json, "files_limit", quota->limit[FILES]);
        json_bool(json, "refuses_files", refuses_files);
        json_close(json, '}');
        return;
    }
    if (quota->limit[BYTES] != 0)
        progress_size(limit, (double)quota->limit[BYTES]);
    if (quota->limit[FILES] != 0)
        snprintf(files, sizeof(files), "%" PRIu64, quota->limit[FILES]);
    printf("%-16s %10s %10s %10" PRIu64 " %10s%s\n", SHOW_PLAIN(name),
           SIZE_TEXT(quota->used[BYTES]), limit, quota->used[FILES], files,
           refused[refuses_writes + 2 * refuses_files]);
}

/* Show the quotas of one kind. A list of all leaves out the directories that
 * the caller cannot reach, unless they are full, and so may refuse the caller. */
static void show_kind(struct capstan_session *session, struct json *json,
                      const struct listed *listed, bool is_all)
{
    char name[CAPSTAN_QUOTA_PATH_MAX];
    bool has_heading = json != NULL, lacks_name = false;

    for (size_t i = 0; i < listed->count; i++) {
        const struct capstan_quota *quota = &listed->all[i];

        if (find_name(session, quota, listed->near, name) == -EACCES &&
            is_all) {
            if (!capstan_quota_is_reached(quota, BYTES) &&
                !capstan_quota_is_reached(quota, FILES))
                continue;
            lacks_name = true;
        }
        if (!has_heading)
            printf("%-16s %10s %10s %10s %10s  refused\n",
                   words[listed->all->kind].name, "bytes", "limit", "files",
                   "limit");
        has_heading = true;
        show_quota(json, quota, name);
    }
    if (lacks_name && json == NULL)
        puts("`capstan quota --directory DIR` names the projects that contain "
             "DIR");
}

static void print_json(struct capstan_session *session, const uint64_t *scan,
                       const struct listed *listed, bool is_all)
{
    struct json json;

    json_start(&json);
    json_number(&json, "scanned", scan[0]);
    json_number(&json, "scan_ms", scan[1]);
    for (size_t kind = 0; kind < KINDS; kind++) {
        json_open(&json, words[kind].list, '[');
        show_kind(session, &json, &listed[kind], is_all);
        json_close(&json, ']');
    }
    json_end(&json);
}

static int show(struct capstan_session *session,
                const struct capstan_quota *which, const char *directory,
                bool is_json)
{
    bool is_all = which->id == CAPSTAN_QUOTA_ALL;
    struct listed listed[KINDS] = {{0}};
    struct upkeep_state state = {{{0}}};
    const uint64_t *scan = state.values[CAPSTAN_STATE_SCAN];
    char date[32];
    struct capstan_place here = {.path = ""};
    int rc = upkeep_read(session, &state);

    if (directory == NULL)
        capstan_place_find(".", &here);
    listed[CAPSTAN_QUOTA_PROJECT].near =
        directory != NULL ? tool_remote(directory) : here.path;
    for (unsigned kind = 0; rc == 0 && kind < KINDS; kind++)
        if (is_all || kind == which->kind)
            rc = capstan_quota_list(session, kind, which->id, &listed[kind].all,
                                    &listed[kind].count);
    if (rc == 0 && is_json) {
        print_json(session, scan, listed, is_all);
    } else if (rc == 0) {
        for (size_t kind = 0; kind < KINDS; kind++)
            show_kind(session, NULL, &listed[kind], is_all);
        if (!is_all && listed[which->kind].count == 0)
            printf("this %s has no limit\n", words[which->kind].name);
        if (scan[0] != 0)
            printf("as of the scan of %s\n", show_date(scan[0], date));
        else
            puts("nothing is counted yet; an administrator's `capstan quota "
                 "scan` counts");
    }
    for (size_t kind = 0; kind < KINDS; kind++)
        free(listed[kind].all);
    return rc;
}

/* Set limits; one that is not given stays. A user's end without a scan. */
static int set(struct capstan_session *session,
               const struct capstan_quota *quota)
{
    int rc = capstan_quota_limit(session, quota);

    if (rc != 0)
        return rc;
    return quota->kind == CAPSTAN_QUOTA_USER && quota->limit[BYTES] == 0 &&
                   quota->limit[FILES] == 0
               ? capstan_quota_apply(session)
               : capstan_quota_scan(session);
}

static int check_order(const char *order, unsigned nnames, bool has_limits)
{
    bool is_set = strcmp(order, "set") == 0;

    if (is_set || strcmp(order, "remove") == 0) {
        if (nnames == 0)
            return tool_fail_usage(order,
                                   "which user, --group or --directory?");
    } else if (strcmp(order, "show") != 0 && strcmp(order, "scan") != 0) {
        return tool_fail_usage(order, "not one of show, scan, set and remove");
    }
    if (nnames > 1)
        return tool_fail_usage(order,
                               "takes one of a user, --group and --directory");
    if (is_set != has_limits)
        return tool_fail_usage(order,
                               is_set ? "needs --bytes or --files"
                                      : "takes neither --bytes nor --files");
    return TOOL_OK;
}

/* Find the id of a user or group. A directory's needs a session. */
static int parse_name(const char *name, struct capstan_quota *quota)
{
    const struct passwd *user =
        quota->kind == CAPSTAN_QUOTA_USER ? getpwnam(name) : NULL;
    const struct group *group =
        quota->kind == CAPSTAN_QUOTA_GROUP ? getgrnam(name) : NULL;
    uint32_t id;

    if (quota->kind == CAPSTAN_QUOTA_PROJECT)
        return tool_check_absolute(tool_remote(name)) ? TOOL_OK : TOOL_USAGE;
    if (user != NULL || group != NULL)
        id = user != NULL ? user->pw_uid : group->gr_gid;
    else if (!env_parse_number(name, 0, UINT32_MAX - 1, &id))
        return tool_fail_usage(name, "no such %s on this host",
                               words[quota->kind].name);
    quota->id = id;
    return TOOL_OK;
}

static int find_directory(struct capstan_session *session, const char *path,
                          uint64_t *ino_out)
{
    struct capstan_stat stat;

    if (capstan_stat(session, tool_remote(path), &stat) != 0)
        return tool_session_fail_command(session, path);
    *ino_out = stat.ino;
    return stat.type == CAPSTAN_DIRECTORY
               ? TOOL_OK
               : tool_fail_command(path, "%s", strerror(ENOTDIR));
}

static int run(struct capstan_session *session, const char *order,
               struct capstan_quota *quota, const char *directory, bool is_json)
{
    int rc = 0;

    if (strcmp(order, "remove") == 0)
        quota->limit[BYTES] = quota->limit[FILES] = 0;
    if (strcmp(order, "scan") == 0)
        rc = capstan_quota_scan(session);
    else if (strcmp(order, "show") != 0)
        rc = set(session, quota);
    if (rc == 0)
        rc = show(session, quota, directory, is_json);
    if (rc != 0)
        tool_session_error(session, "quota");
    return rc == 0 ? TOOL_OK : TOOL_FAILED;
}

int cmd_quota(const struct tool_command *command, int argc, char **argv)
{
    struct tool_place place = {.cluster = NULL};
    struct capstan_quota quota = {
        .id = CAPSTAN_QUOTA_ALL,
        .limit = {CAPSTAN_QUOTA_KEEP, CAPSTAN_QUOTA_KEEP}};
    const char *names[KINDS] = {NULL}, *order;
    bool is_json = false;
    const struct option_row rows[] = {
        OPT_TEXT(0, "group", "GROUP", &names[CAPSTAN_QUOTA_GROUP],
                 "select a group instead of a user"),
        OPT_TEXT(0, "directory", "DIR", &names[CAPSTAN_QUOTA_PROJECT],
                 "select a directory tree instead of a user"),
        OPT_SIZE(0, "bytes", "SIZE", &quota.limit[BYTES], 0, INT64_MAX,
                 "set: limit on bytes; 0 is no limit"),
        OPT_SIZE(0, "files", "COUNT", &quota.limit[FILES], 0, INT64_MAX,
                 "set: limit on inodes; 0 is no limit"),
        OPT_FLAG(0, "json", &is_json, "print JSON"),
        TOOL_PLACE_OPTIONS(&place),
        OPTIONS_END};
    struct capstan_session *session;
    unsigned nnames = 0;
    int first, rc = options_parse_any(command, rows, argc, argv, &first);

    if (rc != OPTIONS_RUN)
        return rc;
    order = first < argc ? argv[first] : "show";
    names[CAPSTAN_QUOTA_USER] = first + 1 < argc ? argv[first + 1] : NULL;
    for (unsigned kind = 0; kind < KINDS; kind++)
        if (names[kind] != NULL && nnames++ == 0)
            quota.kind = kind;
    rc = check_order(order, nnames,
                     quota.limit[BYTES] != CAPSTAN_QUOTA_KEEP ||
                         quota.limit[FILES] != CAPSTAN_QUOTA_KEEP);
    if (rc == TOOL_OK && nnames > 0)
        rc = parse_name(names[quota.kind], &quota);
    if (rc == TOOL_OK)
        rc = tool_session_open(&place, &session);
    if (rc != TOOL_OK)
        return rc;
    if (quota.kind == CAPSTAN_QUOTA_PROJECT)
        rc = find_directory(session, names[quota.kind], &quota.id);
    if (rc == TOOL_OK)
        rc = run(session, order, &quota, names[CAPSTAN_QUOTA_PROJECT], is_json);
    capstan_session_close(&session);
    return rc;
}
