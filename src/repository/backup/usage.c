/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Runs are numbered from 1, and a series has the number of its first run. For
 * each object and series the file has a span: the first and the last run that
 * name the object. Runs between them count as naming it too, which can only
 * keep an object longer. Finished runs never change, so an old file is still
 * right about the runs that it has.
 *
 * It has lines as entry.c's, with hexadecimal numbers. A finished run has NAME,
 * its own span and `failed`. An object has `+ID` and a span for each series, that
 * is, each cluster and set of trees. A span is three numbers of runs, of 20 bits
 * each: the series' first run, and the first and last that name the object.
 */
#include "repository/backup/usage.h"
#include "base/summed.h"
#include "console/tool.h"

#include <errno.h>
#include <inttypes.h>

#define NUMBER_BITS 20
#define NUMBER_MAX ((1u << NUMBER_BITS) - 1)
#define SERIES(span) ((span) >> 2 * NUMBER_BITS)
#define FIRST(span) ((span) >> NUMBER_BITS & NUMBER_MAX)
#define LAST(span) ((span) & NUMBER_MAX)

/* Return the span that consists of one run. */
static uint64_t span_of(const struct runs *runs, size_t index)
{
    uint64_t number = index + 1, series = 1;

    while (!run_is_same_series(runs->list[series - 1].name,
                               runs->list[index].name))
        series++;
    return (series << NUMBER_BITS | number) << NUMBER_BITS | number;
}

/* @param line  behind the name of the run in the usage file. */
static int read_stored(char *line, struct backup_run *run, run_entry_fn *take,
                       void *ctx)
{
    uint64_t own = strtoull(line, &line, 16), span;
    struct entry entry = ENTRY_INIT;
    int rc = 0;

    run->head.failed = strtoull(line, &line, 16);
    while (rc == 0 && (line = strchr(line, '\n')) != NULL) {
        if (*++line != '+')
            continue;
        entry.object = strtoull(line, &line, 16);
        span = strtoull(line, &line, 16);
        if (SERIES(span) == SERIES(own) && FIRST(span) <= FIRST(own) &&
            LAST(own) <= LAST(span))
            rc = take(ctx, &entry, 0);
    }
    return rc;
}

int usage_read(struct usage *usage, struct backup_run *run, run_entry_fn *take,
               void *ctx)
{
    int rc = run_read(usage->repo, run, NULL, take, ctx);
    char *line;

    if (rc != -ENOMEDIUM)
        return rc;
    if (usage->stored == NULL &&
        (rc = repository_get_text(usage->repo, REPOSITORY_USAGE,
                                  &usage->stored)) != 0) {
        free(usage->stored);
        usage->stored = NULL;
        return rc == -ENOENT || rc == -EBADMSG ? -ENOMEDIUM : rc;
    }
    line = strstr(usage->stored, run->name);
    return line != NULL ? read_stored(line + RUN_NAME_LEN, run, take, ctx)
                        : -ENOMEDIUM;
}

struct recorder {
    struct hashmap *spans;
    uint64_t own;
    run_entry_fn *take;
    void *ctx;
};

static int record(void *ctx, const struct entry *entry, uint64_t position)
{
    const struct recorder *recorder = ctx;
    uint64_t own = recorder->own, key = entry->object + SERIES(own);
    uint64_t span = hashmap_get(recorder->spans, key);

    span = span == 0 ? own : span - LAST(span) + LAST(own);
    if (entry->object != 0 && hashmap_put(recorder->spans, key, span) != 0)
        return -ENOMEM;
    return recorder->take(recorder->ctx, entry, position);
}

int usage_record(struct usage *usage, struct runs *runs, size_t index,
                 run_entry_fn *take, void *ctx)
{
    struct recorder recorder = {&usage->spans, span_of(runs, index), take, ctx};

    return usage->repo->ops->is_flat
               ? usage_read(usage, &runs->list[index], record, &recorder)
               : usage_read(usage, &runs->list[index], take, ctx);
}

static void print(FILE *out, const struct hashmap *spans,
                  const struct runs *runs)
{
    for (size_t i = 0; i < runs->count; i++)
        if (runs->list[i].is_finished)
            fprintf(out, "%s\t%" PRIx64 "\t%" PRIx64 "\t\n", runs->list[i].name,
                    span_of(runs, i), runs->list[i].head.failed);
    for (size_t i = 0; i < spans->room; i++)
        if (spans->slots[i].key != 0)
            fprintf(out, "+%" PRIx64 "\t%" PRIx64 "\t\n",
                    spans->slots[i].key - SERIES(spans->slots[i].value),
                    spans->slots[i].value);
}

void usage_save(const struct usage *usage, const struct runs *runs)
{
    char *text = NULL;
    size_t size;
    FILE *out;

    if (!usage->repo->ops->is_flat || runs->count > NUMBER_MAX ||
        (out = open_memstream(&text, &size)) == NULL)
        return;
    print(out, &usage->spans, runs);
    text = summed_close(out, &text, &size, REPOSITORY_END);
    if (text != NULL &&
        repository_put(usage->repo, REPOSITORY_USAGE, text, size) != 0)
        tool_say("%s; runs in cold storage would stop pruning",
                 usage->repo->error);
    free(text);
}

void usage_fini(struct usage *usage)
{
    free(usage->stored);
    hashmap_fini(&usage->spans);
}
