/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Prints the runs of a repository, or the entries of one run.
 */
#include <inttypes.h>
#include <unistd.h>

#include "base/clock.h"
#include "repository/backup/reader.h"
#include "console/show.h"

static const char *state_of_run(struct backup *backup, struct backup_run *run)
{
    if (!run->is_finished)
        return "unfinished";
    if (run_read_head(backup->repo, run) == 0)
        return run->head.failed > 0 ? "incomplete" : "complete";
    backup_report(backup, BACKUP_FAILED, "", "%s", backup->repo->error);
    return "damaged";
}

static void print_run(struct backup *backup, struct json *json,
                      struct backup_run *run)
{
    const char *state = state_of_run(backup, run);
    const struct run_head *head = &run->head;
    char cluster[20];

    snprintf(cluster, sizeof(cluster), "%" PRIx64, head->cluster);
    if (json != NULL) {
        json_open(json, NULL, '{');
        json_text(json, "name", run->name);
        json_text(json, "state", state);
        json_text(json, "cluster", cluster);
        json_number(json, "files", head->files);
        json_number(json, "bytes", head->bytes);
        json_number(json, "changing", head->changing);
        json_number(json, "failed", head->failed);
        json_open(json, "trees", '[');
        for (size_t i = 0; i < head->ntrees; i++)
            json_text(json, NULL, head->trees[i]);
        json_close(json, ']');
        json_close(json, '}');
        return;
    }
    printf("%s  %s", run->name, state);
    if (head->ntrees > 0)
        printf(": %" PRIu64 " files, %s, %" PRIu64 " changing; cluster %s:",
               head->files, SIZE_TEXT(head->bytes), head->changing, cluster);
    for (size_t i = 0; i < head->ntrees; i++) {
        putchar(' ');
        show_name(head->trees[i], true);
    }
    putchar('\n');
}

struct printer {
    struct backup *backup;
    struct json *json;
    bool is_tty;
    size_t count;
};

static int print_entry(void *ctx, const struct entry *entry, uint64_t position)
{
    struct printer *printer = ctx;
    const struct backup_options *options = &printer->backup->options;
    struct capstan_stat st = entry->stat;
    char mode[11], date[32];

    if (options->npaths > 0 &&
        !backup_is_below(entry->path, options->paths, options->npaths))
        return 0;
    printer->count++;
    st.size = st.type == CAPSTAN_DIRECTORY ? 0 : st.size;
    if (printer->json != NULL) {
        if (!(entry->flags & ENTRY_MISSING))
            show_json(printer->json, entry->path, &st);
        return 0;
    }
    show_mode(mode, &st);
    printf("%s %5" PRIu32 " %5" PRIu32 " %12" PRIu64 " %s ", mode, st.uid,
           st.gid, st.size,
           show_date((uint64_t)(st.mtime_ns / (int64_t)NS_PER_SEC), date));
    show_name(entry->path, printer->is_tty);
    puts(entry->flags & ENTRY_MISSING  ? " (missing)"
         : entry->flags & ENTRY_OLDER  ? " (of an earlier run)"
         : entry->flags & ENTRY_PREFIX ? " (its beginning)"
         : entry->flags & ENTRY_ABSENT ? " (absent)"
                                       : "");
    return 0;
}

static void print_entries(struct backup *backup, struct json *json,
                          struct runs *runs)
{
    struct printer printer = {backup, json, isatty(STDOUT_FILENO), 0};
    struct backup_run *run = selection_choose(backup, runs);

    if (run != NULL)
        backup_check(backup, backup->repo,
                     run_read(backup->repo, run, NULL, print_entry, &printer));
    if (printer.count == 0 && backup->options.npaths > 0)
        backup_stop(backup,
                    "%s: is not in the run %s; --manifest picks another",
                    backup->options.paths[0], backup->run);
}

void backup_list(struct backup *backup)
{
    const struct backup_options *options = &backup->options;
    bool is_one = options->manifest != NULL || options->npaths > 0;
    struct json own = {.out = NULL}, *json = options->is_json ? &own : NULL;
    struct runs runs = {.count = 0};

    if (runs_list(backup, false, &runs) == 0) {
        json_init(&own, stdout);
        if (json != NULL)
            json_open(json, NULL, '[');
        if (is_one)
            print_entries(backup, json, &runs);
        for (size_t i = 0; !is_one && i < runs.count; i++)
            print_run(backup, json, &runs.list[i]);
        if (json != NULL)
            json_end(json);
    }
    runs_fini(&runs);
}
