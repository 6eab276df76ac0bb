/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan upkeep: show, configure, pause and resume a cluster's background
 * jobs. `run SERVER PID` and `code SERVER PID` are for servers:
 * agents/upkeep/upkeep.h.
 */
#include "console/options.h"
#include "console/progress.h"
#include "agents/upkeep/upkeep.h"
#include "tools/commands/commands.h"

#include <capstan/trash.h>

#include <errno.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <time.h>
#include <unistd.h>

#define NOT_GIVEN UINT64_MAX
#define SCRUB_RATE_MIN (256u << 10) /* a step reads so much at least, */
#define SCRUB_RATE_MAX (64u << 20)  /* and at most */

struct changes {
    struct capstan_record records[UPKEEP_RECORDS];
    size_t count;
};

static void add(struct changes *changes, uint32_t index, uint64_t value)
{
    changes->records[changes->count++] =
        (struct capstan_record){CAPSTAN_TABLE_STATE, index, {value}};
}

/* Turn the options and `pause` or `resume` into records.
 * @param given  the options' values, by record. */
static int gather(struct changes *changes, const char *order,
                  const uint64_t *given)
{
    for (uint32_t i = 0; i < UPKEEP_RECORDS; i++)
        if (given[i] != NOT_GIVEN)
            add(changes, i,
                given[i] != 0 || i == UPKEEP_REPAIR_RATE ? given[i]
                                                         : UPKEEP_NEVER);
    if (given[UPKEEP_REPAIR_RATE] != 0 &&
        given[UPKEEP_REPAIR_RATE] < SCRUB_RATE_MIN)
        return tool_fail_usage("--repair-rate",
                               "at least 256K, or 0 for no limit");
    if (order == NULL)
        return TOOL_OK;
    if (strcmp(order, "pause") != 0 && strcmp(order, "resume") != 0)
        return tool_fail_usage(order, "neither pause nor resume");
    add(changes, UPKEEP_PAUSED, order[0] == 'p' ? (uint64_t)time(NULL) : 0);
    return TOOL_OK;
}

static void show(const struct upkeep_state *state, uint64_t trash, bool is_json)
{
    char repair[32], scrub[32], quota[32];
    struct json json;

    if (is_json) {
        json_start(&json);
        upkeep_add_json(&json, state);
        json_open(&json, "trash", '{');
        json_number(&json, "keeps_seconds", trash);
        json_end(&json);
        return;
    }
    printf(
        "repair after %s; scrub every %s, %s a second; quota scan every %s\n",
        show_duration(state->values[UPKEEP_REPAIR_AFTER][0], repair),
        show_duration(state->values[UPKEEP_SCRUB_EVERY][0], scrub),
        SIZE_TEXT(state->values[UPKEEP_SCRUB_RATE][0]),
        show_duration(state->values[UPKEEP_QUOTA_EVERY][0], quota));
    if (state->values[UPKEEP_REPAIR_RATE][0] != 0)
        printf("repair: at most %s a second for each copy\n",
               SIZE_TEXT(state->values[UPKEEP_REPAIR_RATE][0]));
    if (trash != 0)
        printf("trash: keeps %s\n", show_duration(trash, repair));
    else
        puts("trash: off");
    upkeep_print(state, state->values[UPKEEP_REPAIR_HELD][0] != REPAIR_FREE);
}

/* Run the keeper or the coder for a server. It dies with the server, however
 * that ends, and drops the server's raised priority. */
static int run(const struct tool_place *place, const char *server,
               const char *pid, bool is_coder)
{
    if (prctl(PR_SET_PDEATHSIG, SIGKILL) != 0 || getppid() != atoi(pid))
        return tool_fail_usage("run", "only a server starts this");
    if (getpriority(PRIO_PROCESS, 0) < 0)
        setpriority(PRIO_PROCESS, 0, 0);
    return is_coder ? coder_run(place, server) : keeper_run(place, server);
}

/* Store the trash's setting if it is given, and else read it. */
static int set_trash(struct capstan_session *session, uint64_t *seconds_inout)
{
    return *seconds_inout != NOT_GIVEN
               ? capstan_trash_set(session, *seconds_inout)
               : capstan_trash_get(session, seconds_inout);
}

int cmd_upkeep(const struct tool_command *command, int argc, char **argv)
{
    struct tool_place place = {.cluster = NULL};
    uint64_t given[UPKEEP_RECORDS], trash = NOT_GIVEN;
    bool is_json = false;
    const struct option_row rows[] = {
        OPT_AGE(0, "repair-after", &given[UPKEEP_REPAIR_AFTER], 0,
                "rebuild copies that are offline for AGE; 0 turns repair off"),
        OPT_SIZE(0, "repair-rate", "SIZE", &given[UPKEEP_REPAIR_RATE], 0,
                 INT64_MAX,
                 "bandwidth for each copy, in bytes/s; 0 is no limit"),
        OPT_AGE(0, "scrub-every", &given[UPKEEP_SCRUB_EVERY], 0,
                "interval between scrubs"),
        OPT_SIZE(0, "scrub-rate", "SIZE", &given[UPKEEP_SCRUB_RATE],
                 SCRUB_RATE_MIN, SCRUB_RATE_MAX,
                 "bandwidth for each target, in bytes/s"),
        OPT_AGE(0, "quota-every", &given[UPKEEP_QUOTA_EVERY], 0,
                "interval between quota scans, while a limit is set"),
        {0, "trash", "AGE", "keep removed files for AGE; 0 turns the trash off",
         OPTION_AGE_WITH_UNIT, &trash, 0, OPTION_AGE_MAX},
        OPT_FLAG(0, "json", &is_json, "print JSON"),
        TOOL_PLACE_OPTIONS(&place),
        OPTIONS_END};
    struct changes changes = {.count = 0};
    struct capstan_session *session;
    struct upkeep_state state;
    int first, rc;

    for (size_t i = 0; i < UPKEEP_RECORDS; i++)
        given[i] = NOT_GIVEN;
    rc = options_parse_any(command, rows, argc, argv, &first);
    if (rc != OPTIONS_RUN)
        return rc;
    if (argc - first == 3 &&
        (strcmp(argv[first], "run") == 0 || strcmp(argv[first], "code") == 0))
        return run(&place, argv[first + 1], argv[first + 2],
                   *argv[first] == 'c');
    if (argc - first > 1)
        return tool_fail_usage(argv[first + 1], "one operand too many");
    rc = gather(&changes, argv[first], given);
    if (rc == TOOL_OK)
        rc = tool_session_open(&place, &session);
    if (rc != TOOL_OK)
        return rc;
    if (changes.count > 0 || trash != NOT_GIVEN)
        add(&changes, CAPSTAN_STATE_BEGUN, 1);
    rc = set_trash(session, &trash);
    if (rc == 0)
        rc = capstan_records_put(session, changes.records, changes.count);
    if (rc == 0)
        rc = upkeep_read(session, &state);
    if (rc == 0)
        show(&state, trash, is_json);
    else
        tool_session_error(session, "upkeep");
    capstan_session_close(&session);
    return rc == 0 ? TOOL_OK : TOOL_FAILED;
}
