/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan pack: make shards with an index of ordinary files, here or straight
 * into a cluster.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>

#include "base/hash.h"
#include "base/shell.h"
#include "dataset/classes.h"
#include "dataset/content.h"
#include "dataset/excerpt.h"
#include "dataset/filetype.h"
#include "dataset/record.h"
#include "dataset/shard.h"
#include "dataset/split_choice.h"
#include "console/options.h"
#include "tools/commands/commands.h"

#define THREADS_MAX 64
#define SHARDS_MAX 1000000
#define SAMPLE_MAX (1u << 30) /* without --max-sample */

struct wish {
    struct tool_place place;
    const char *format;
    enum sources_key key;
    uint64_t limit;
    uint64_t max_sample;
    uint64_t shards;
    uint64_t shard_size;
    uint64_t threads;
    struct filter_options filter;
};

static bool is_same_sample(const struct dataset *dataset,
                           const struct source *a, const struct source *b)
{
    return dataset->format == INDEX_TAR && sources_is_same_key(a, b);
}

/* A digest of what a shard is made of, so that a part can be believed later. */
static uint64_t origin_of(const struct shard_range *range, uint64_t filter)
{
    uint64_t sum = filter + 1;

    for (size_t i = 0; i < range->count; i++) {
        const struct source *source = &range->first[i];
        uint64_t fields[] = {sum, source->length, source->mtime_ns,
                             hash_name(1, source->path, strlen(source->path)),
                             hash_name(1, source->name, strlen(source->name))};

        sum = hash_name(1, (const char *)fields, sizeof(fields));
    }
    return sum;
}

static int add_shard(struct dataset *dataset, struct shard_range range,
                     uint64_t filter)
{
    const char *suffix = dataset->format == INDEX_TAR        ? ".tar"
                         : dataset->format == INDEX_TFRECORD ? ".tfrecord"
                                                             : "";
    struct dataset_file *file = &dataset->files[dataset->count];

    if (dataset->count == SHARDS_MAX)
        return tool_fail(dataset->directory, "more than %u shards", SHARDS_MAX);
    file->sources = malloc(sizeof(range));
    if (file->sources == NULL ||
        asprintf(&file->name, "shard-%06zu%s", dataset->count, suffix) < 0)
        return tool_fail_memory(dataset->directory);
    *(struct shard_range *)file->sources = range;
    file->origin = origin_of(&range, filter);
    for (size_t i = 0; i < range.count; i++)
        file->bytes += range.first[i].length;
    dataset->count++;
    return 0;
}

/* Cut the sources into shards, none within a sample. */
static int cut(struct dataset *dataset, const struct sources *sources,
               uint64_t size, struct filter *filter, uint64_t origin)
{
    struct shard_range range = {.first = sources->list, .filter = filter};
    uint64_t bytes = 0;
    int rc = 0;

    dataset->files = calloc(sources->count + 1, sizeof(*dataset->files));
    if (dataset->files == NULL)
        return -1;
    for (size_t i = 0; rc == 0 && i < sources->count; i++) {
        const struct source *source = &sources->list[i];

        if (bytes >= size && range.count > 0 &&
            !is_same_sample(dataset, source - 1, source)) {
            rc = add_shard(dataset, range, origin);
            range = (struct shard_range){.first = source, .filter = filter};
            bytes = 0;
        }
        range.count++;
        bytes += source->length;
    }
    return rc == 0 && range.count > 0 ? add_shard(dataset, range, origin) : rc;
}

static int make_directory(struct dataset *dataset)
{
    struct place place;
    int rc;

    if (place_open(&place, dataset->directory, dataset->cluster) != 0)
        return -1;
    rc = place_make(&place);
    if (rc == 0)
        rc = record_packed(dataset, &place);
    place_close(&place);
    return rc;
}

static void say_left(uint64_t count, const char *why)
{
    if (count > 0)
        printf("; left out %" PRIu64 " %s", count, why);
}

static void say(const struct dataset *dataset, const struct index *total,
                const struct sources *sources)
{
    printf("packed %" PRIu64 " samples of %zu files, %" PRIu64
           " bytes, into %u shards",
           total->nrows, sources->count, sources->bytes, total->nfiles);
    if (dataset->skipped > 0)
        printf("; %zu were done before", dataset->skipped);
    if (sources->numbered > 0)
        printf("; %" PRIu64 " numbered files are a sample each (--key first "
               "joins them)",
               sources->numbered);
    if (sources->split > 0)
        printf("; %" PRIu64 " pictures with dots in their names, or of one "
               "name, are a sample each (--key first joins them)",
               sources->split);
    if (sources->with_pictures > 0)
        printf("; %" PRIu64 " samples have several pictures (--select pictures "
               "or --key last parts them)",
               sources->with_pictures);
    say_left(sources->strays, "that are stray");
    say_left(sources->too_long, "that are too long");
    say_left(sources->torn, "of the same samples as those");
    say_left(sources->too_short, "that are empty");
    say_left(sources->nameless, "without a name or an extension");
    say_left(sources->system, "that are the system's (.DS_Store and the like)");
    putchar('\n');
}

static int find_classes(struct dataset *dataset, const struct sources *sources,
                        const char *from)
{
    const struct source *first = &sources->list[0];
    int length = (int)(first->original - first->path) + (int)sources->root;
    struct place place = {.session = NULL};
    struct classes_tree tree = {.object = from,
                                .name = sources_name,
                                .context = sources,
                                .count = sources->count,
                                .root = sources->root,
                                .place = &place,
                                .directory = "",
                                .is_selection = sources->is_list,
                                .target = dataset->directory,
                                .list = dataset->class_list};
    int rc;

    if (asprintf(&place.directory, "%.*s.", length, first->path) < 0)
        return tool_fail_memory(from);
    rc = classes_find(&tree, &dataset->classes);
    free(place.directory);
    return rc;
}

static const char *original_name(const void *context, size_t i)
{
    return ((const struct sources *)context)->list[i].original;
}

static int check_splits(const struct dataset *dataset,
                        const struct sources *sources, const char *from)
{
    struct classes_tree tree = {.object = from,
                                .name = original_name,
                                .context = sources,
                                .count = sources->count};
    char *directory = nullptr, source[PATH_MAX], target[PATH_MAX];
    int length = (int)strlen(dataset->directory), rc;

    if (sources->is_list)
        tree.root = classes_common_root(original_name, sources, sources->count);
    rc = split_choice_check_tree(&tree, &directory);
    if (directory != nullptr && !sources->is_list) {
        while (length > 1 && dataset->directory[length - 1] == '/')
            length--;
        tool_path(source, "%s/%s", from, directory);
        tool_path(target, "%.*s-%s", length, dataset->directory, directory);
        tool_error(from, "pack each split by itself, as in: capstan pack %s %s",
                   SHELL_WORD(source), SHELL_WORD(target));
    } else if (rc != 0) {
        tool_error(from, "pack each split by itself, from a list of its files");
    }
    free(directory);
    return rc;
}

/* Tell of tables and archives, if they are most of the bytes: each would be one
 * sample. A few beside other data are metadata. */
static void say_unconverted(const struct sources *sources, const char *from)
{
    struct excerpt names = {.count = 0};
    uint64_t bytes = 0;

    for (size_t i = 0; i < sources->count; i++)
        if (content_needs_converting(sources->list[i].path)) {
            excerpt_add(&names, sources->list[i].original);
            bytes += sources->list[i].length;
        }
    if (bytes > sources->bytes / 2)
        excerpt_say(&names, from, "packed as whole files",
                    CONTENT_CONVERT " makes samples of their rows or members");
}

/* Directories give the labels where there are classes, which may surprise. */
static void say_labels(const struct dataset *dataset,
                       const struct sources *sources)
{
    for (size_t i = 0; dataset->classes != NULL && i < sources->count; i++)
        if (strcasecmp(filetype_extension(sources->list[i].name), "cls") == 0) {
            printf("labels are those of the directories; for those in the .cls "
                   "files, remove index" CLASSES_SUFFIX "\n");
            return;
        }
}

static int run(struct dataset *dataset, const struct wish *wish,
               const char *from)
{
    struct filter_counts counts;
    struct sources sources;
    struct filter *filter;
    struct index total;
    uint64_t size = wish->shard_size;
    /* A member of a sample may be empty; a sample may not. */
    struct sources_limits limits = {
        .length_min = dataset->format != INDEX_TAR,
        .length_max = wish->max_sample > 0 ? wish->max_sample : SAMPLE_MAX,
        .may_drop_long = wish->max_sample > 0,
        .total = wish->limit,
        .key = wish->key,
        .select = dataset->select};
    int rc = sources_find(&sources, from, &limits);

    if (rc != 0)
        return -1;
    if (!dataset->joins_splits && check_splits(dataset, &sources, from) != 0) {
        sources_fini(&sources);
        return -1;
    }
    say_unconverted(&sources, from);
    if (size == 0)
        size = (sources.bytes + wish->shards - 1) / wish->shards;
    if (size == 0) /* all are empty */
        size = 1;
    rc = filter_start(&wish->filter, &filter);
    if (rc == 0)
        rc = cut(dataset, &sources, size, filter, filter_origin(&wish->filter));
    if (rc == 0 && dataset->format == INDEX_TAR) /* the others have no keys */
        rc = find_classes(dataset, &sources, from);
    if (rc == 0)
        rc = make_directory(dataset);
    if (rc == 0)
        rc = dataset_run(dataset, &total);
    counts = filter_stop(&filter);
    if (rc == 0) {
        say(dataset, &total, &sources);
        filter_say(&counts);
        say_labels(dataset, &sources);
        index_fini(&total);
    }
    for (size_t i = 0; i < dataset->count; i++)
        free(dataset->files[i].sources);
    free(dataset->classes);
    dataset_fini(dataset);
    sources_fini(&sources);
    return rc;
}

/* @param text  NULL: it was not given. @return 0, or -1: said. */
static int take_key(struct wish *wish, enum index_format format,
                    const char *text)
{
    static const char *const keys[] = {[SOURCES_KEY_AUTO] = "auto",
                                       [SOURCES_KEY_FIRST] = "first",
                                       [SOURCES_KEY_LAST] = "last"};

    if (format != INDEX_TAR && text == NULL)
        return 0;
    if (format != INDEX_TAR)
        return tool_fail("--key", "goes with --format tar");
    for (int i = SOURCES_KEY_AUTO; i <= SOURCES_KEY_LAST; i++)
        if (text == NULL || strcmp(text, keys[i]) == 0) {
            wish->key = (enum sources_key)i;
            return 0;
        }
    return tool_fail("--key", "'%s' is none of auto, first, last", text);
}

/* A list of names may be saved as CSV too. */
static bool is_table_file(const char *from)
{
    struct stat info;

    return content_needs_converting(from) && !content_is_csv(from) &&
           (stat(from, &info) != 0 || !S_ISDIR(info.st_mode));
}

int cmd_pack(const struct tool_command *command, int argc, char **argv)
{
    struct wish wish = {.format = "tar", .shards = 8, .threads = 2};
    const char *key = NULL, *select = NULL, *classes = NULL, *splits = NULL;
    const struct option_row rows[] = {
        OPT_TEXT(0, "format", "NAME", &wish.format,
                 "tar, tfrecord or raw (tar)"),
        OPT_TEXT(
            0, "key", "DOT", &key,
            "a sample's key ends at the first dot, the last, or auto (auto)"),
        OPT_TEXT(0, "select", "WHICH", &select, STRAYS_HELP),
        OPT_TEXT(0, "classes", "LIST", &classes, CLASSES_HELP),
        OPT_TEXT(0, "splits", "join", &splits,
                 "pack splits such as train and val together"),
        OPT_SIZE(0, "shards", "N", &wish.shards, 1, SHARDS_MAX,
                 "approximate number of shards (8)"),
        OPT_SIZE(0, "shard-size", "SIZE", &wish.shard_size, 1, INT64_MAX,
                 "instead, start a new shard after SIZE bytes"),
        OPT_SIZE(0, "max-sample", "SIZE", &wish.max_sample, 1, INDEX_SAMPLE_MAX,
                 "leave out longer files (fail beyond 1G)"),
        OPT_SIZE(0, "limit", "SIZE", &wish.limit, 1, INT64_MAX,
                 "pack at most SIZE bytes of the sources (all)"),
        OPT_SIZE(0, "threads", "N", &wish.threads, 1, THREADS_MAX,
                 "shards written at a time (2)"),
        FILTER_OPTIONS(&wish.filter),
        OPT_TEXT(0, "map", "COMMAND", &wish.filter.map,
                 "replace each sample with COMMAND's output"),
        TOOL_PLACE_OPTIONS(&wish.place),
        OPTIONS_END};
    struct dataset dataset = {
        .make = shard_make, .index = "index", .is_packed = true};
    int first = options_or_exit(command, rows, argc, argv);

    if (is_table_file(argv[first]))
        return tool_fail_command(
            argv[first], "is no directory or list of files; " CONTENT_CONVERT
                         " makes a dataset of it");
    if (tool_remote(argv[first]) != argv[first])
        return tool_fail_usage(argv[first],
                               "pack reads files of this machine; give the "
                               "directory's path below a `capstan mount`");
    dataset.directory = argv[first + 1];
    dataset.cluster = &wish.place;
    dataset.threads = (unsigned)wish.threads;
    dataset.format = index_format_parse(wish.format);
    if (dataset.format != INDEX_TAR && dataset.format != INDEX_TFRECORD &&
        dataset.format != INDEX_RAW)
        return tool_fail_usage(wish.format,
                               "no such format: tar, tfrecord or raw");
    if (dataset.format != INDEX_TAR && (select != NULL || classes != NULL))
        return tool_fail_usage("--select, --classes", "go with --format tar");
    if (splits != NULL && strcmp(splits, SPLITS_JOIN) != 0)
        return tool_fail_usage("--splits",
                               "takes only join; to pack one split, "
                               "name its directory");
    dataset.joins_splits = splits != NULL;
    dataset.class_list = classes;
    if (take_key(&wish, dataset.format, key) != 0 ||
        strays_parse(select, &dataset.select) != 0)
        return TOOL_USAGE;
    tool_catch_interrupts();
    return run(&dataset, &wish, argv[first]) == 0 ? TOOL_OK : TOOL_FAILED;
}
