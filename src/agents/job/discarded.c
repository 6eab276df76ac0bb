/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Finds the files that the purge of a job's cluster discards: all that lie in no
 * --out, except the inputs that the program has left as they were. The job may
 * have little time, so the search has a limit, and the inputs come last.
 */
#include "agents/job/run.h"

#include <inttypes.h>

#include "base/clock.h"
#include "console/json.h"
#include "console/progress.h"
#include "transfer/fs/fs.h"
#include "transfer/fs/walk.h"

#define SEARCH_NS (3 * NS_PER_SEC)

struct search {
    const struct run *run;
    struct run_files found;
    const struct run_path *input; /* being searched; NULL: the rest is */
    uint64_t deadline_ns;
};

/* The --in, --import or --out that has this path in the cluster, or NULL. */
static const struct run_path *path_at(const struct run *run, const char *name)
{
    for (unsigned i = 0; i < run->npaths; i++)
        if (strcmp(tool_remote(run->paths[i].inside), name) == 0)
            return &run->paths[i];
    return NULL;
}

void run_files_add(struct run_files *found, const char *path, uint64_t size)
{
    if (found->files < RUN_NAMES_MAX)
        tool_path(found->names[found->files], "%s", path);
    found->files++;
    found->bytes += size;
}

static int add_file(void *ctx, const struct walk_entry *entry)
{
    struct search *search = ctx;
    const struct capstan_stat *st = entry->stat;
    int64_t start_ns = search->run->start_ns;

    if (st->type == CAPSTAN_DIRECTORY)
        return path_at(search->run, entry->path) == search->input ||
                       path_at(search->run, entry->path) == NULL
                   ? 0
                   : -1;
    /* Staged files have their sources' times. */
    if (st->type != CAPSTAN_FILE || fs_is_temporary(entry->path) ||
        (search->input != NULL &&
         (st->mtime_ns < start_ns || st->ctime_ns < start_ns)))
        return 0;
    run_files_add(&search->found, entry->path, st->size);
    return 0;
}

static bool is_late(void *ctx)
{
    struct search *search = ctx;

    return search->found.is_partial |= tool_now_ns() > search->deadline_ns;
}

static void note_gap(void *ctx, const char *path, int code)
{
    (void)path;
    (void)code;
    ((struct search *)ctx)->found.is_partial = true;
}

int run_discarded_find(const struct run *run, int fd)
{
    struct search search = {.run = run,
                            .deadline_ns = tool_now_ns() + SEARCH_NS};
    struct walk walk = {.depth_max = UINT_MAX,
                        .is_whole_needed = true,
                        .may_miss = true,
                        .found = add_file,
                        .failed = note_gap,
                        .is_stopped = is_late,
                        .ctx = &search};

    if (run_session_open(run, &walk.session) != 0)
        return -1;
    capstan_session_set_timeout(walk.session, SEARCH_NS / NS_PER_MS);
    walk_tree(&walk, "/");
    for (unsigned i = 0; i < run->npaths && !is_late(&search); i++) {
        const char *top = tool_remote(run->paths[i].inside);

        search.input = &run->paths[i];
        if (!search.input->is_output && path_at(run, top) == search.input)
            walk_tree(&walk, top);
    }
    capstan_session_close(&walk.session);
    return run_child_answer(fd, &search.found, sizeof(search.found));
}

void run_files_print(const struct run_files *found, const char *fate)
{
    if (found->files == 0)
        return;
    fprintf(stderr,
            "capstan: %s no --out holds them: %s%" PRIu64 " file%s, %s:", fate,
            found->is_partial ? "at least " : "", found->files,
            found->files == 1 ? "" : "s", SIZE_TEXT(found->bytes));
    for (unsigned i = 0; i < found->files && i < RUN_NAMES_MAX; i++) {
        fputc(' ', stderr);
        for (const char *c = found->names[i]; *c != '\0'; c++)
            fputc((unsigned char)*c < ' ' ? '?' : *c, stderr);
    }
    fputs(found->files > RUN_NAMES_MAX ? " ...\n" : "\n", stderr);
}

void run_files_json(const struct run_files *found, const char *key,
                    struct json *json)
{
    json_open(json, key, '{');
    json_number(json, "files", found->files);
    json_number(json, "bytes", found->bytes);
    json_bool(json, "complete", !found->is_partial);
    json_open(json, "names", '[');
    for (unsigned i = 0; i < found->files && i < RUN_NAMES_MAX; i++)
        json_text(json, NULL, found->names[i]);
    json_close(json, ']');
    json_close(json, '}');
}
