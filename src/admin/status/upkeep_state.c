/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Reads the state of upkeep, and prints it as text or JSON.
 */
#include "admin/status/upkeep_state.h"

#include "console/progress.h"
#include "console/tool.h"

#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

static_assert(UPKEEP_BACKUP == 16 && UPKEEP_BACKUP_TREES == 17,
              "servers read these: proto/records.h");
static_assert(UPKEEP_PAUSED == 2 && UPKEEP_SCRUB_ENDED == 8 &&
                  UPKEEP_REPAIR_RATE == 10,
              "servers read these: proto/records.h");

static const uint64_t defaults[UPKEEP_RECORDS] = {
    [UPKEEP_REPAIR_AFTER] = 30 * 60,
    [UPKEEP_SCRUB_EVERY] = 30 * 86400,
    [UPKEEP_SCRUB_RATE] = 10 << 20,
    [UPKEEP_QUOTA_EVERY] = 5 * 60,
};

int upkeep_read(struct capstan_session *session, struct upkeep_state *state_out)
{
    struct capstan_record *records;
    size_t count;
    int rc = capstan_records_get(session, CAPSTAN_TABLE_STATE,
                                 CAPSTAN_RECORD_ALL, &records, &count);

    if (rc != 0)
        return rc;
    memset(state_out, 0, sizeof(*state_out));
    for (size_t i = 0; i < UPKEEP_RECORDS; i++)
        state_out->values[i][0] = defaults[i];
    for (size_t i = 0; i < count && records[i].index < UPKEEP_RECORDS; i++)
        memcpy(state_out->values[records[i].index], records[i].values,
               sizeof(records[i].values));
    free(records);
    return 0;
}

int upkeep_put(struct capstan_session *session, uint32_t index, uint64_t value)
{
    const struct capstan_record record = {CAPSTAN_TABLE_STATE, index, {value}};

    return capstan_records_put(session, &record, 1);
}

static const char *hold_text(const struct upkeep_state *state)
{
    switch (state->values[UPKEEP_REPAIR_HELD][0]) {
    case REPAIR_MANY_AWAY:
        return "too many hosts are away; start them, or capstan target drain "
               "SERVER";
    case REPAIR_NO_ROOM:
        return "no other server has room; capstan server add";
    case REPAIR_DAMAGE:
        return "one is kept, since it may have damaged files whole; start its "
               "server, or remove the files that capstan scrub names, also "
               "from "
               "the trash";
    default:
        return NULL;
    }
}

static void print_scrub(const struct upkeep_state *state)
{
    const uint64_t *ended = state->values[UPKEEP_SCRUB_ENDED];
    const uint64_t *began = state->values[UPKEEP_SCRUB_BEGAN];
    char text[32];

    if (ended[SCRUB_TIME] == 0)
        printf("scrub: none has ended yet");
    else
        printf("scrub: ended %s: %s, %" PRIu64 " blocks mended, %" PRIu64
               " damaged%s",
               show_date(ended[SCRUB_TIME], text),
               SIZE_TEXT(ended[SCRUB_BYTES]), ended[SCRUB_MENDED],
               ended[SCRUB_DAMAGED],
               ended[SCRUB_DAMAGED] > 0 ? " (capstan scrub names them)" : "");
    if (began[1] != 0)
        printf("; under way since %s", show_date(began[0], text));
    putchar('\n');
}

static void print_backup(const char *what, const uint64_t *values)
{
    uint64_t now = (uint64_t)time(NULL), begun = values[BACKUP_VALUE_TIME];
    char date[32];

    if (begun == 0)
        return;
    printf("%s: %.1f hours old (%s): %" PRIu64 " files, %s", what,
           now > begun ? (double)(now - begun) / 3600 : 0,
           show_date(begun, date), values[BACKUP_VALUE_FILES],
           SIZE_TEXT(values[BACKUP_VALUE_BYTES]));
    if (values[BACKUP_VALUE_CHANGING] > 0)
        printf("; %" PRIu64 " kept changing", values[BACKUP_VALUE_CHANGING]);
    putchar('\n');
}

void upkeep_print(const struct upkeep_state *state, bool has_copies)
{
    uint64_t after = state->values[UPKEEP_REPAIR_AFTER][0];
    char text[32];

    print_scrub(state);
    print_backup("backup", state->values[UPKEEP_BACKUP]);
    print_backup("backup of trees", state->values[UPKEEP_BACKUP_TREES]);
    if (state->values[UPKEEP_PAUSED][0] != 0)
        printf("upkeep: PAUSED since %s: no scrub, and lost copies stay lost; "
               "capstan upkeep resume\n",
               show_date(state->values[UPKEEP_PAUSED][0], text));
    else if (has_copies && after == UPKEEP_NEVER)
        puts("lost copies: are not made anew (--repair-after 0)");
    else if (has_copies && hold_text(state) != NULL)
        printf("lost copies: WAIT: %s\n", hold_text(state));
    else if (has_copies)
        printf("lost copies: made anew after %s%s\n",
               show_duration(after, text),
               after > REPAIR_DISK_SEC ? ", or 2m if their server runs" : "");
}

static void add_number(struct json *json, const char *key, uint64_t value)
{
    if (value == 0 || value == UPKEEP_NEVER)
        json_null(json, key);
    else
        json_number(json, key, value);
}

static void add_backup(struct json *json, const char *key,
                       const uint64_t *values)
{
    if (values[BACKUP_VALUE_TIME] == 0) {
        json_null(json, key);
        return;
    }
    json_open(json, key, '{');
    json_number(json, "begun", values[BACKUP_VALUE_TIME]);
    json_number(json, "files", values[BACKUP_VALUE_FILES]);
    json_number(json, "bytes", values[BACKUP_VALUE_BYTES]);
    json_number(json, "changing", values[BACKUP_VALUE_CHANGING]);
    json_close(json, '}');
}

void upkeep_add_json(struct json *json, const struct upkeep_state *state)
{
    const uint64_t (*values)[CAPSTAN_RECORD_VALUES] = state->values;
    const uint64_t *ended = values[UPKEEP_SCRUB_ENDED];

    json_open(json, "upkeep", '{');
    add_number(json, "paused_since", values[UPKEEP_PAUSED][0]);
    add_number(json, "repair_after_seconds", values[UPKEEP_REPAIR_AFTER][0]);
    if (values[UPKEEP_REPAIR_RATE][0] != 0)
        json_number(json, "repair_rate", values[UPKEEP_REPAIR_RATE][0]);
    else
        json_null(json, "repair_rate");
    if (hold_text(state) != NULL)
        json_text(json, "repair_waits", hold_text(state));
    add_number(json, "quota_every_seconds", values[UPKEEP_QUOTA_EVERY][0]);
    add_number(json, "scrub_every_seconds", values[UPKEEP_SCRUB_EVERY][0]);
    json_number(json, "scrub_rate", values[UPKEEP_SCRUB_RATE][0]);
    json_bool(json, "is_scrubbing", values[UPKEEP_SCRUB_BEGAN][1] != 0);
    add_number(json, "scrub_ended", ended[SCRUB_TIME]);
    json_number(json, "scrub_objects", ended[SCRUB_OBJECTS]);
    json_number(json, "scrub_bytes", ended[SCRUB_BYTES]);
    json_number(json, "scrub_damaged", ended[SCRUB_DAMAGED]);
    json_number(json, "scrub_mended", ended[SCRUB_MENDED]);
    add_backup(json, "backup", values[UPKEEP_BACKUP]);
    add_backup(json, "backup_of_trees", values[UPKEEP_BACKUP_TREES]);
    json_close(json, '}');
}
