/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan quota: shows usage and limits of users, sets and removes limits, and
 * scans. Each subcommand ends by showing the users that it concerns.
 */
#include "base/env.h"
#include "console/options.h"
#include "console/progress.h"
#include "agents/upkeep/upkeep.h"
#include "tools/commands/commands.h"

#include <inttypes.h>
#include <pwd.h>
#include <stdlib.h>
#include <string.h>

#define NOT_GIVEN UINT64_MAX

enum { BYTES, FILES };

struct records {
    struct capstan_record *list;
    size_t count, at;
};

static int read_table(struct capstan_session *session, uint32_t table,
                      uint32_t uid, struct records *records)
{
    return capstan_records_get(session, table, uid, &records->list,
                               &records->count);
}

/* Set a user's limits. A limit that is not given stays. */
static int set(struct capstan_session *session, uint32_t uid, uint64_t *most)
{
    struct records old = {0};
    int rc = read_table(session, CAPSTAN_TABLE_LIMITS, uid, &old);

    for (size_t i = BYTES; i <= FILES; i++)
        if (most[i] == NOT_GIVEN)
            most[i] = old.count > 0 ? old.list[0].values[i] : 0;
    free(old.list);
    if (rc == 0)
        rc = capstan_quota_set(session, uid, most[BYTES], most[FILES]);
    if (rc != 0)
        return rc;
    return most[BYTES] == 0 && most[FILES] == 0 ? capstan_quota_apply(session)
                                                : capstan_quota_scan(session);
}

static bool is_reached(const uint64_t *used, const uint64_t *most, size_t what)
{
    return most[what] != 0 && used[what] >= most[what];
}

static void show_user(struct json *json, uint32_t uid, const uint64_t *used,
                      const uint64_t *most)
{
    static const char *const refused[] = {"", "  writes", "  new files",
                                          "  writes, new files"};
    const struct passwd *user = getpwuid(uid);
    char number[16], bytes[16], limit[16] = "-", files[24] = "-";

    snprintf(number, sizeof(number), "%" PRIu32, uid);
    if (json != NULL) {
        json_open(json, NULL, '{');
        json_number(json, "uid", uid);
        json_text(json, "user", user != NULL ? user->pw_name : number);
        json_number(json, "bytes", used[BYTES]);
        json_number(json, "bytes_limit", most[BYTES]);
        json_bool(json, "refuses_writes", is_reached(used, most, BYTES));
        json_number(json, "files", used[FILES]);
        json_number(json, "files_limit", most[FILES]);
        json_bool(json, "refuses_files", is_reached(used, most, FILES));
        json_close(json, '}');
        return;
    }
    progress_size(bytes, (double)used[BYTES]);
    if (most[BYTES] != 0)
        progress_size(limit, (double)most[BYTES]);
    if (most[FILES] != 0)
        snprintf(files, sizeof(files), "%" PRIu64, most[FILES]);
    printf("%-16s %10s %10s %10" PRIu64 " %10s%s\n",
           user != NULL ? user->pw_name : number, bytes, limit, used[FILES],
           files,
           refused[is_reached(used, most, BYTES) +
                   2 * is_reached(used, most, FILES)]);
}

static uint32_t next_uid(const struct records *records)
{
    return records->at < records->count ? records->list[records->at].index
                                        : CAPSTAN_RECORD_ALL;
}

static const uint64_t *take(struct records *records, uint32_t uid)
{
    static const uint64_t none[2];

    return next_uid(records) == uid ? records->list[records->at++].values
                                    : none;
}

static void show_users(struct json *json, struct records *usage,
                       struct records *limits)
{
    while (usage->at < usage->count || limits->at < limits->count) {
        uint32_t uid = next_uid(usage) < next_uid(limits) ? next_uid(usage)
                                                          : next_uid(limits);

        show_user(json, uid, take(usage, uid), take(limits, uid));
    }
}

static int show(struct capstan_session *session, uint32_t uid, bool is_json)
{
    struct records usage = {0}, limits = {0};
    struct upkeep_state state = {{{0}}};
    const uint64_t *scan = state.values[CAPSTAN_STATE_SCAN];
    struct json json;
    char date[32];
    int rc = upkeep_read(session, &state);

    if (rc == 0)
        rc = read_table(session, CAPSTAN_TABLE_USAGE, uid, &usage);
    if (rc == 0)
        rc = read_table(session, CAPSTAN_TABLE_LIMITS, uid, &limits);
    if (rc == 0 && is_json) {
        json_init(&json, stdout);
        json_open(&json, NULL, '{');
        json_number(&json, "scanned", scan[0]);
        json_number(&json, "scan_ms", scan[1]);
        json_open(&json, "users", '[');
        show_users(&json, &usage, &limits);
        json_close(&json, ']');
        json_close(&json, '}');
        json_end(&json);
    } else if (rc == 0) {
        printf("%-16s %10s %10s %10s %10s  refused\n", "user", "bytes", "limit",
               "files", "limit");
        show_users(NULL, &usage, &limits);
        if (scan[0] != 0)
            printf("as of the scan of %s\n", upkeep_date(scan[0], date));
        else
            puts("nothing is counted yet; an administrator's `capstan quota "
                 "scan` counts");
    }
    free(usage.list);
    free(limits.list);
    return rc;
}

static int check(const char *order, const char *name, bool has_limits,
                 uint32_t *uid_out)
{
    const struct passwd *user = name != NULL ? getpwnam(name) : NULL;
    bool is_set = strcmp(order, "set") == 0;

    if (is_set || strcmp(order, "remove") == 0) {
        if (name == NULL)
            return tool_fail_usage(order, "which user?");
    } else if (strcmp(order, "show") != 0 && strcmp(order, "scan") != 0) {
        return tool_fail_usage(order, "not one of show, scan, set and remove");
    }
    if (is_set != has_limits)
        return tool_fail_usage(order,
                               is_set ? "needs --bytes or --files"
                                      : "takes neither --bytes nor --files");
    if (user != NULL)
        *uid_out = user->pw_uid;
    else if (name != NULL &&
             !env_parse_number(name, 0, UINT32_MAX - 1, uid_out))
        return tool_fail_usage(name, "no such user on this host");
    return TOOL_OK;
}

int cmd_quota(const struct tool_command *command, int argc, char **argv)
{
    struct tool_place place = {.cluster = NULL};
    uint64_t most[] = {NOT_GIVEN, NOT_GIVEN};
    bool is_json = false;
    const struct option_row rows[] = {
        {0, "bytes", "SIZE", "set: the limit of bytes; 0: none", OPTION_SIZE,
         &most[BYTES], 0, INT64_MAX},
        {0, "files", "COUNT", "set: of files, directories and links; 0: none",
         OPTION_SIZE, &most[FILES], 0, INT64_MAX},
        {0, "json", NULL, "print JSON", OPTION_FLAG, &is_json, 0, 0},
        TOOL_PLACE_OPTIONS(&place),
        OPTIONS_END};
    uint32_t uid = CAPSTAN_RECORD_ALL;
    struct capstan_session *session;
    const char *order;
    int first, rc = options_parse_any(command, rows, argc, argv, &first);

    if (rc != OPTIONS_RUN)
        return rc;
    order = first < argc ? argv[first] : "show";
    rc = check(order, first + 1 < argc ? argv[first + 1] : NULL,
               most[BYTES] != NOT_GIVEN || most[FILES] != NOT_GIVEN, &uid);
    if (rc == TOOL_OK)
        rc = tool_session_open(&place, &session);
    if (rc != TOOL_OK)
        return rc;
    if (strcmp(order, "remove") == 0)
        most[BYTES] = most[FILES] = 0;
    if (strcmp(order, "scan") == 0)
        rc = capstan_quota_scan(session);
    else if (strcmp(order, "show") != 0)
        rc = set(session, uid, most);
    if (rc == 0)
        rc = show(session, uid, is_json);
    if (rc != 0)
        tool_session_error(session, "quota");
    capstan_session_close(&session);
    return rc == 0 ? TOOL_OK : TOOL_FAILED;
}
