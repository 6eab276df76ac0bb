/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan requests: what the servers, and the mounts of this host, are doing and
 * have been slow at, and who holds locks.
 * capstan log: set the level of the servers' logs, or of a mount's.
 *
 * A mount's daemon may be stopped, so each mount is asked by a thread that is
 * given up after the timeout.
 */
#include <inttypes.h>
#include <pthread.h>
#include <pwd.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/xattr.h>
#include <time.h>
#include <unistd.h>

#include <capstan/cluster.h>
#include <capstan/requests.h>

#include "base/clock.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/mountinfo.h"
#include "base/own_xattrs.h"
#include "console/json.h"
#include "console/options.h"
#include "console/show.h"
#include "tools/commands/commands.h"

#define TIMEOUT_SEC_DEFAULT 5
#define MOUNTS_MAX 64

static const char *const stages[] = {
#define X(NAME, name, prose) name,
    CAPSTAN_STAGES(X)
#undef X
};
static const char *const states[] = {"active", "slow", "held"};

struct row {
    struct capstan_activity request;
    const char *mount; /* NULL: of a target */
};

struct view {
    struct capstan_session *session;
    struct row *rows;
    size_t count, room;
    uint64_t since_sec, nshown;
    bool is_complete;
};

struct mount_answer {
    struct mountinfo mount;
    const char *level; /* to set; NULL: list the requests */
    ssize_t len;
    int error;
    struct capstan_activity
        rows[XATTR_SIZE_MAX / sizeof(struct capstan_activity)];
};

static void add_row(struct view *view, const struct capstan_activity *request,
                    const char *mount)
{
    if (request->ended_ns > view->since_sec * NS_PER_SEC ||
        request->state >= CAPSTAN_REQUEST_STATES)
        return;
    if (view->count == view->room) {
        view->room = 2 * view->room + 64;
        view->rows = reallocarray(view->rows, view->room, sizeof(*view->rows));
        if (view->rows == NULL)
            tool_exit(tool_fail_command("requests", "%s", strerror(ENOMEM)));
    }
    view->rows[view->count++] = (struct row){*request, mount};
}

static void add_served(void *view, const struct capstan_activity *request)
{
    add_row(view, request, NULL);
}

static void *ask_mount(void *ctx)
{
    struct mount_answer *answer = ctx;

    if (answer->level != NULL)
        answer->len = setxattr(answer->mount.point, MOUNT_XATTR_LOG,
                               answer->level, strlen(answer->level), 0);
    else
        answer->len = getxattr(answer->mount.point, MOUNT_XATTR_REQUESTS,
                               answer->rows, sizeof(answer->rows));
    answer->error = errno;
    return NULL;
}

/* @return false after a message. The thread may then still write the answer. */
static bool ask_in_time(struct mount_answer *answer, uint64_t timeout_sec)
{
    struct timespec until = {.tv_sec = time(NULL) + (time_t)timeout_sec + 1};
    pthread_t thread;

    if (pthread_create(&thread, NULL, ask_mount, answer) == 0 &&
        pthread_timedjoin_np(thread, NULL, &until) == 0)
        return true;
    tool_error(answer->mount.point,
               "the mount's daemon does not answer; is it stopped?");
    return false;
}

static const char *cause_of(const struct mount_answer *answer)
{
    return answer->error == EOPNOTSUPP ? "is no mount of Capstan 0.9 or later"
                                       : strerror(answer->error);
}

/* Other users' mounts refuse us. */
static void add_mount(struct view *view, struct mount_answer *answer,
                      uint64_t timeout_sec)
{
    const char *point = answer->mount.point;

    if (!ask_in_time(answer, timeout_sec)) {
        view->is_complete = false;
    } else if (answer->len < 0 && answer->error != EACCES) {
        tool_error(point, "%s; its requests are left out", cause_of(answer));
        view->is_complete = false;
    } else {
        for (ssize_t i = 0; i < answer->len / (ssize_t)sizeof(*answer->rows);
             i++)
            add_row(view, &answer->rows[i], point);
    }
}

/* The answers stay until the program ends: rows and late threads point to them. */
static void add_mounts(struct view *view, uint64_t timeout_sec)
{
    static struct mount_answer answers[MOUNTS_MAX];
    FILE *table = fopen("/proc/self/mountinfo", "re");
    size_t room = 0, count = 0;
    char *line = NULL;

    while (table != NULL && count < MOUNTS_MAX &&
           getline(&line, &room, table) > 0) {
        struct mountinfo *mount = &answers[count].mount;
        size_t same = 0;

        if (!mountinfo_parse(line, mount) ||
            strcmp(mount->type, MOUNTINFO_CAPSTAN) != 0)
            continue;
        while (strcmp(answers[same].mount.device, mount->device) != 0)
            same++;
        if (same == count)
            add_mount(view, &answers[count++], timeout_sec);
    }
    free(line);
    if (table != NULL)
        fclose(table);
}

static int by_state_and_time(const void *left, const void *right)
{
    const struct capstan_activity *a = left, *b = right;

    if (a->state != b->state)
        return a->state - b->state;
    return (a->took_ns < b->took_ns) - (a->took_ns > b->took_ns);
}

static const char *server_of(const struct view *view, uint16_t id)
{
    struct capstan_target target;

    for (size_t i = 0; i < capstan_target_count(view->session); i++) {
        capstan_target_primary(view->session, i, &target);
        if (target.id == id)
            return target.server;
    }
    return "";
}

static const char *user_of(const struct capstan_activity *request, char uid[16])
{
    const struct passwd *user = getpwuid(request->caller.user);

    snprintf(uid, 16, "%u", request->caller.user);
    if (request->caller.user == UINT32_MAX)
        return "-";
    return user != NULL ? user->pw_name : uid;
}

static void print_json(const struct view *view, const struct row *row,
                       struct json *json)
{
    const struct capstan_activity *request = &row->request;
    char uid[16];

    json_open(json, NULL, '{');
    if (row->mount != NULL) {
        json_text(json, "mount", row->mount);
        json_number(json, "pid", request->pid);
    } else {
        json_number(json, "target", request->target);
        json_text(json, "server", server_of(view, request->target));
        json_text(json, "host", request->host);
    }
    json_text(json, "state", states[request->state]);
    json_text(json, "operation", request->operation);
    json_number(json, "job", request->caller.job);
    json_text(json, "user", user_of(request, uid));
    json_number(json, "inode", request->ino);
    json_text(json, "name", request->name);
    json_number(json, "bytes", request->bytes);
    json_number(json, "took_ns", request->took_ns);
    json_number(json, "ended_ns", request->ended_ns);
    json_text(json, "waits_for", request->blocker);
    json_open(json, "stages_ns", '{');
    for (unsigned i = 0; i < CAPSTAN_STAGE_COUNT; i++)
        if (request->stage_ns[i] > 0)
            json_number(json, stages[i], request->stage_ns[i]);
    json_close(json, '}');
    json_close(json, '}');
}

/* Print the stages that have a tenth of the time or more, the longest first. */
static void print_stages(struct capstan_activity *request)
{
    for (const char *gap = "  ";; gap = ", ") {
        unsigned most = 0;

        for (unsigned i = 0; i < CAPSTAN_STAGE_COUNT; i++)
            most = request->stage_ns[i] > request->stage_ns[most] ? i : most;
        if (request->stage_ns[most] * 10 <= request->took_ns)
            break;
        printf("%s%s %.0f%%", gap, stages[most],
               100.0 * (double)request->stage_ns[most] /
                   (double)request->took_ns);
        request->stage_ns[most] = 0;
    }
    if (request->blocker[0] != '\0')
        printf(", for %s", log_plain(request->blocker));
}

static void print_line(const struct view *view, struct row *row)
{
    struct capstan_activity *request = &row->request;
    char at[PATH_MAX], from[CAPSTAN_HOST_MAX], uid[16], job[16] = "-";
    char seconds[32] = "-";

    if (row->mount != NULL) {
        snprintf(at, sizeof(at), "%s", row->mount);
        snprintf(from, sizeof(from), "pid %u", request->pid);
    } else {
        snprintf(at, sizeof(at), "%s:%u", server_of(view, request->target),
                 request->target);
        memcpy(from, request->host, sizeof(from));
    }
    if (request->caller.job == CAPSTAN_JOB_UPKEEP)
        snprintf(job, sizeof(job), "%s", "upkeep");
    else if (request->caller.job != 0)
        snprintf(job, sizeof(job), "%u", request->caller.job);
    if (row->mount == NULL || request->state != CAPSTAN_REQUEST_HELD)
        snprintf(seconds, sizeof(seconds), "%.3f",
                 (double)request->took_ns / 1e9);
    printf("%-6s %7s %-10s %-10s %-7s %-8s %-12s %8" PRIu64 " %#" PRIx64 "%s%s",
           states[request->state], seconds, log_plain(at), log_plain(from), job,
           user_of(request, uid), request->operation, request->bytes,
           request->ino, request->name[0] != '\0' ? "/" : "",
           log_plain(request->name));
    print_stages(request);
    putchar('\n');
}

/* True if a request waits for a lock whose holder is not listed. */
static bool lacks_holder(const struct view *view)
{
    for (size_t i = 0; i < view->count; i++) {
        const struct capstan_activity *waiter = &view->rows[i].request;
        bool lacks = waiter->state == CAPSTAN_REQUEST_ACTIVE &&
                     waiter->stage_ns[CAPSTAN_STAGE_LOCK] > 0;

        for (size_t j = 0; lacks && j < view->count; j++)
            lacks = view->rows[j].request.state != CAPSTAN_REQUEST_HELD ||
                    view->rows[j].request.ino != waiter->ino;
        if (lacks)
            return true;
    }
    return false;
}

static void print_table(const struct view *view)
{
    bool is_hiding = geteuid() != 0 && lacks_holder(view);
    size_t nsame = 0;

    printf(
        "state  seconds at         from       job     user     operation       "
        "bytes inode            waiting\n");
    for (size_t i = 0; i < view->count; i++) {
        unsigned state = view->rows[i].request.state;

        if (nsame++ < view->nshown)
            print_line(view, &view->rows[i]);
        if (i + 1 < view->count && view->rows[i + 1].request.state == state)
            continue;
        if (nsame > view->nshown)
            printf("%-6s and %zu more\n", states[state],
                   nsame - (size_t)view->nshown);
        nsame = 0;
    }
    if (is_hiding)
        puts("A lock's holder is not listed. To see other users' locks, ask "
             "as root.");
}

static void print_all_json(const struct view *view)
{
    struct json json;

    json_start(&json);
    json_bool(&json, "is_complete", view->is_complete);
    json_open(&json, "requests", '[');
    for (size_t i = 0; i < view->count; i++)
        print_json(view, &view->rows[i], &json);
    json_end(&json);
}

int cmd_requests(const struct tool_command *command, int argc, char **argv)
{
    struct tool_place place = {.timeout_sec = TIMEOUT_SEC_DEFAULT};
    struct view view = {.since_sec = 300, .nshown = 10, .is_complete = true};
    bool is_json = false;
    const struct option_row rows[] = {
        OPT_AGE(0, "since", &view.since_sec, 0,
                "show slow requests that have ended within this time (5m)"),
        OPT_SIZE(0, "rows", "N", &view.nshown, 1, 1u << 30,
                 "rows to show of each state (10)"),
        OPT_FLAG(0, "json", &is_json, "print all rows as JSON"),
        TOOL_PLACE_OPTIONS(&place), OPTIONS_END};

    options_or_exit(command, rows, argc, argv);
    view.session = tool_session_or_exit(&place);
    add_mounts(&view, place.timeout_sec);
    if (capstan_requests_list(view.session, add_served, &view) != 0) {
        tool_error("requests", "%s", capstan_session_error(view.session));
        view.is_complete = false;
    }
    if (view.count > 0)
        qsort(view.rows, view.count, sizeof(*view.rows), by_state_and_time);
    if (is_json)
        print_all_json(&view);
    else
        print_table(&view);
    free(view.rows);
    capstan_session_close(&view.session);
    return view.is_complete ? TOOL_OK : TOOL_FAILED;
}

static int set_mount_level(const char *point, const char *level,
                           uint64_t timeout_sec)
{
    static struct mount_answer answer;

    answer.level = level;
    if (strlen(point) >= sizeof(answer.mount.point))
        return tool_fail_command(point, "%s", strerror(ENAMETOOLONG));
    snprintf(answer.mount.point, sizeof(answer.mount.point), "%s", point);
    if (!ask_in_time(&answer, timeout_sec))
        return TOOL_FAILED;
    return answer.len == 0 ? TOOL_OK
                           : tool_fail_command(point, "%s", cause_of(&answer));
}

int cmd_log(const struct tool_command *command, int argc, char **argv)
{
    struct tool_place place = {.timeout_sec = TIMEOUT_SEC_DEFAULT};
    const char *point = NULL, *level;
    const struct option_row rows[] = {
        OPT_TEXT(0, "mount", "DIR", &point,
                 "set the level of this mount instead of the servers'"),
        TOOL_PLACE_OPTIONS(&place), OPTIONS_END};
    struct capstan_session *session;
    int rc;

    level = argv[options_or_exit(command, rows, argc, argv)];
    if (!log_is_level(level))
        return tool_fail_usage(level, "give error, warn, info or debug");
    if (point != NULL)
        return set_mount_level(point, level, place.timeout_sec);
    session = tool_session_or_exit(&place);
    rc = capstan_log_level_set(session, level);
    if (rc != 0)
        tool_error("log", "%s", capstan_session_error(session));
    capstan_session_close(&session);
    return rc == 0 ? TOOL_OK : TOOL_FAILED;
}
