/* SPDX-License-Identifier: BSD-3-Clause */
#include "admin/status/trash.h"

#include "admin/status/look.h"
#include "console/progress.h"
#include "console/show.h"

#include <inttypes.h>
#include <stdlib.h>
#include <time.h>

struct trash_summary trash_summarize(const struct capstan_answer *answers,
                                     size_t count)
{
    struct trash_summary trash = {.seconds = 0};
    uint64_t evicted = 0;
    bool is_first = true;

    for (const struct capstan_answer *at = answers; at < answers + count;
         at++) {
        uint64_t oldest = look_value(at, "trash_oldest");

        if (at->rc != 0)
            continue;
        if (is_first)
            trash.seconds = look_value(at, "trash_seconds");
        is_first = false;
        trash.nunlike += look_value(at, "trash_seconds") != trash.seconds;
        trash.files += look_value(at, "trash_files");
        trash.bytes += look_value(at, "trash_bytes");
        if (oldest != 0 && (trash.since == 0 || oldest < trash.since))
            trash.since = oldest;
        if (look_value(at, "trash_evicted") > evicted)
            evicted = look_value(at, "trash_evicted");
    }
    trash.is_cut =
        (evicted != 0 && evicted + trash.seconds > (uint64_t)time(NULL)) ||
        (trash.since != 0 && evicted >= trash.since);
    if (trash.is_cut)
        trash.since = evicted;
    return trash;
}

struct trash_summary trash_ask(struct capstan_session *session)
{
    size_t count = capstan_target_count(session);
    struct capstan_answer *answers = look_create(session, count);
    struct trash_summary trash = {.seconds = 0};

    if (answers != NULL &&
        capstan_cluster_counters(session, answers, count) == 0)
        trash = trash_summarize(answers, count);
    free(answers);
    return trash;
}

void trash_print(const struct trash_summary *trash)
{
    char text[32];

    if (trash->seconds == 0)
        printf("trash: off");
    else
        printf("trash: keeps %s", show_duration(trash->seconds, text));
    if (trash->since != 0)
        printf("; %s in %" PRIu64 " file%s, back to %s%s",
               SIZE_TEXT(trash->bytes), trash->files,
               trash->files == 1 ? "" : "s", show_date(trash->since, text),
               trash->is_cut ? " (older files went for lack of room)" : "");
    else if (trash->seconds != 0)
        printf("; empty");
    if (trash->nunlike > 0)
        printf("; %u targets have another setting", trash->nunlike);
    putchar('\n');
}

void trash_add_json(struct json *json, const struct trash_summary *trash)
{
    json_open(json, "trash", '{');
    json_number(json, "keeps_seconds", trash->seconds);
    json_number(json, "files", trash->files);
    json_number(json, "bytes", trash->bytes);
    if (trash->since != 0)
        json_number(json, "back_to", trash->since);
    else
        json_null(json, "back_to");
    json_bool(json, "is_cut_for_room", trash->is_cut);
    json_close(json, '}');
}
