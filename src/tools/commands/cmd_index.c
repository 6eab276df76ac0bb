/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan index: find the samples of the data files in a directory and write
 * the index that the loader needs.
 *
 * Which files are data, their names say; where no name does, their first bytes.
 * What is left out is told. Where the names show several splits, each gets its
 * own index.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/shell.h"
#include "dataset/choose.h"
#include "dataset/classes.h"
#include "dataset/record.h"
#include "dataset/scanner.h"
#include "dataset/split_choice.h"
#include "console/options.h"
#include "tools/commands/commands.h"

#define THREADS_MAX 64
/* Of which rules a part was made; those of earlier ones have other samples. */
#define RULES 4

struct wish {
    struct tool_place place;
    const char *format;
    const char *output;
    const char *type;
    const char *select;
    const char *classes;
    const char *splits;
    uint64_t record;
    uint64_t threads;
    struct filter_options filter;
};

/* A part that was made by other rules is made again. */
static uint64_t origin_of(const struct scanner *scanner,
                          const struct filter_options *filter)
{
    uint64_t rules[] = {
        scanner->header, scanner->tokens, filter_origin(filter),
        hash_name(1, scanner->type.name, strlen(scanner->type.name)),
        scanner->type.ndims};

    if (scanner->header == 0 && scanner->tokens == 0 &&
        scanner->type.bytes == 0 && rules[2] == 0)
        return RULES;
    return hash_name(RULES, (const char *)rules, sizeof(rules));
}

static bool has_tokens(enum index_format format)
{
    return format == INDEX_RECORDS || format == INDEX_NPY ||
           format == INDEX_MEGATRON;
}

static int prepare(struct dataset *dataset, char **names, size_t count,
                   uint64_t origin)
{
    const struct scanner *scanner = dataset->context;

    if (choose_files(dataset, names, count) != 0)
        return -1;
    if ((int)dataset->format == 0 && scanner->tokens > 0)
        return tool_fail(
            dataset->directory,
            "no npy or Megatron files in it; for files of bare tokens give "
            "their --type, such as u2");
    if ((int)dataset->format == 0)
        return tool_fail(
            dataset->directory,
            "no tar or TFRecord files in it, nor others of a known "
            "format, by name or content; give --record-size, or --format, "
            "of which raw takes each file as a sample");
    if (dataset->count == 0)
        return tool_fail(dataset->directory, "no %s files in it",
                         index_format_name(dataset->format));
    if (scanner->tokens > 0 && !has_tokens(dataset->format))
        return tool_fail("--tokens",
                         "goes with formats npy, megatron and records");
    for (size_t i = 0; i < dataset->count; i++)
        dataset->files[i].origin = origin + dataset->has_labels;
    return 0;
}

static void say(const struct dataset *dataset, const struct index *total)
{
    uint64_t bytes = 0;

    for (uint64_t i = 0; i < total->nrows; i++)
        bytes += total->rows[i].length;
    if (dataset->split != nullptr)
        printf("%s: ", dataset->index);
    printf("indexed %" PRIu64 " samples, %" PRIu64 " bytes, in %u files",
           total->nrows, bytes, total->nfiles);
    if (dataset->skipped > 0)
        printf("; %zu were done before", dataset->skipped);
    putchar('\n');
}

static int take_format(const struct wish *wish, struct dataset *dataset)
{
    const struct scanner *scanner = dataset->context;

    if (wish->format != NULL) {
        dataset->format = index_format_parse(wish->format);
        if ((int)dataset->format == 0 || dataset->format == INDEX_HDF5)
            return tool_fail(
                wish->format,
                "no such format: tar, tfrecord, records, npy, jsonl, "
                "mds, megatron or raw; HDF5 has capstan-index-hdf5");
    } else if (wish->record > 0 || wish->type != NULL) {
        dataset->format = INDEX_RECORDS;
    }
    if (dataset->format != INDEX_RECORDS &&
        (wish->record > 0 || wish->type != NULL || scanner->header > 0))
        return tool_fail("--record-size, --type, --header-size",
                         "go with --format records");
    if (scanner->tokens > 0 && (int)dataset->format != 0 &&
        !has_tokens(dataset->format))
        return tool_fail("--tokens",
                         "goes with formats npy, megatron and records");
    return 0;
}

/* The size of a record, the type of its numbers, or both may be given. */
static int take_record(const struct wish *wish, struct dataset *dataset)
{
    struct scanner *scanner = dataset->context;
    struct type *type = &scanner->type;

    dataset->record = wish->record;
    if (wish->type != NULL && type_parse(wish->type, type) != 0)
        return tool_fail(wish->type,
                         "is no type of NumPy's, as u2, float32 or u1,28,28");
    if (dataset->format != INDEX_RECORDS)
        return 0;
    dataset->token_bytes = scanner->tokens > 0 ? type->bytes : 0;
    if (scanner->tokens > 0)
        return type->bytes > 0 && type->ndims == 0 && wish->record == 0
                   ? 0
                   : tool_fail("--tokens", "needs --type of a token, as u2");
    if (wish->record == 0)
        dataset->record = type_sample_size(type);
    else if (type->bytes > 0 && type->ndims == 0 &&
             wish->record % type->bytes == 0)
        type->dims[type->ndims++] = (int64_t)(wish->record / type->bytes);
    if (dataset->record == 0 || dataset->record > INDEX_SAMPLE_MAX)
        return tool_fail("--format records",
                         "needs --record-size or --type, and "
                         "records below 2 GiB");
    if (type->bytes > 0 && type_sample_size(type) != dataset->record)
        return tool_fail("--record-size", "is not that of --type");
    return 0;
}

static int check(const struct wish *wish, struct dataset *dataset)
{
    const struct scanner *scanner = dataset->context;

    if (wish->filter.map != NULL)
        return tool_fail("--map",
                         "changes samples, and those of an index stay as "
                         "they lie: `capstan pack --map' stores new ones");
    if (take_format(wish, dataset) != 0 ||
        strays_parse(wish->select, &dataset->select) != 0)
        return -1;
    if (wish->select != NULL && dataset->format != INDEX_RAW)
        return tool_fail("--select", "goes with --format raw");
    dataset->joins_splits =
        wish->splits != nullptr && strcmp(wish->splits, SPLITS_JOIN) == 0;
    dataset->split = dataset->joins_splits ? nullptr : wish->splits;
    if (dataset->split != nullptr && dataset->format == INDEX_RAW)
        return tool_fail("--splits", "with --format raw, name the split's "
                                     "directory or files instead");
    dataset->class_list = wish->classes;
    dataset->may_have_labels = scanner->tokens == 0;
    return take_record(wish, dataset);
}

static void print_text(FILE *out, const char *option, const char *text)
{
    if (text != nullptr)
        fprintf(out, " --%s %s", option, SHELL_WORD(text));
}

static void print_number(FILE *out, const char *option, uint64_t number)
{
    if (number > 0)
        fprintf(out, " --%s %" PRIu64, option, number);
}

/* Record the options on which the samples depend. */
static int record_options(struct dataset *dataset, const struct wish *wish)
{
    const struct scanner *scanner = dataset->context;
    char *text, path[PATH_MAX];
    size_t size;
    FILE *out = open_memstream(&text, &size);
    int rc;

    if (out == nullptr)
        return tool_fail_memory(dataset->directory);
    fputs("capstan index", out);
    print_text(out, "format", wish->format);
    print_number(out, "record-size", wish->record);
    print_number(out, "header-size", scanner->header);
    print_number(out, "tokens", scanner->tokens);
    print_text(out, "type", wish->type);
    print_text(out, "select", wish->select);
    print_text(out, "classes",
               wish->classes != nullptr && realpath(wish->classes, path)
                   ? path
                   : wish->classes);
    print_text(out, "keep", wish->filter.keep);
    print_text(out, "field", wish->filter.field);
    print_text(out, "splits",
               dataset->split != nullptr ? dataset->split : wish->splits);
    if (fclose(out) != 0)
        return tool_fail_memory(dataset->directory);
    rc = record_command(dataset, text);
    free(text);
    return rc;
}

/* Write one index, unless the files turn out to be of several splits. */
static int index_one(struct dataset *dataset, const struct wish *wish,
                     char **names, size_t count)
{
    struct scanner *scanner = dataset->context;
    struct filter_counts counts;
    struct index total;
    int rc = filter_start(&wish->filter, &scanner->filter);

    if (rc == 0)
        rc = record_options(dataset, wish);
    if (rc == 0)
        rc = prepare(dataset, names, count, origin_of(scanner, &wish->filter));
    if (rc == 0 && dataset->splits == nullptr)
        rc = dataset_run(dataset, &total);
    counts = filter_stop(&scanner->filter);
    if (rc == 0 && dataset->splits == nullptr) {
        say(dataset, &total);
        filter_say(&counts);
        told_say(&scanner->told, dataset->directory);
        index_fini(&total);
    }
    told_fini(&scanner->told);
    scanner->told = (struct told){};
    return rc;
}

/* @param dataset  as the options have left it. */
static int index_split(struct dataset dataset, const struct wish *wish,
                       char **names, size_t count)
{
    char name[NAME_MAX + sizeof(".index")];
    int rc;

    snprintf(name, sizeof(name), "%s.index", dataset.split);
    dataset.index = wish->output != nullptr ? wish->output : name;
    rc = index_one(&dataset, wish, names, count);
    dataset_fini(&dataset);
    return rc;
}

/* The index that this command would have replaced mixes the splits, or lacks
 * some, so it must not stay the default. */
static int remove_joint_index(const struct dataset *dataset)
{
    struct place_entry entry;
    struct place place;
    int rc = place_open(&place, dataset->directory, dataset->cluster);

    if (rc != 0)
        return rc;
    if (place_look(&place, dataset->index, &entry) == 0 &&
        (rc = place_remove(&place, dataset->index)) == 0)
        printf("removed the earlier %s\n", dataset->index);
    place_close(&place);
    return rc;
}

static int run(const struct dataset *options, const struct wish *wish,
               char **names, size_t count)
{
    struct dataset all = *options, one = *options;
    int rc;

    if (options->split != nullptr)
        return index_split(one, wish, names, count);
    all.index = wish->output != nullptr ? wish->output : "index";
    rc = index_one(&all, wish, names, count);
    if (rc == 0 && all.splits != nullptr && wish->output != nullptr)
        rc = tool_fail(all.directory,
                       "it has several splits, such as %s and %s, and --output "
                       "names one index: give --splits %s, or --splits join",
                       all.splits[0], all.splits[1], SHELL_WORD(all.splits[0]));
    one.is_quiet = true;
    for (size_t i = 0;
         rc == 0 && all.splits != nullptr && all.splits[i] != nullptr; i++) {
        one.split = all.splits[i];
        rc = index_split(one, wish, names, count);
    }
    if (rc == 0 && all.splits != nullptr &&
        (rc = remove_joint_index(&all)) == 0)
        printf(
            "each split has its own index; --splits join makes one of all\n");
    dataset_fini(&all);
    return rc;
}

int cmd_index(const struct tool_command *command, int argc, char **argv)
{
    struct wish wish = {.threads = 8};
    struct scanner scanner = {.header = 0};
    const struct option_row rows[] = {
        OPT_TEXT(0, "format", "NAME", &wish.format,
                 "tar, tfrecord, npy, jsonl, mds, megatron, records or raw: a "
                 "file is a sample (by names, or contents)"),
        OPT_SIZE(0, "record-size", "SIZE", &wish.record, 1, INDEX_SAMPLE_MAX,
                 "bytes of each fixed-size record"),
        OPT_TEXT(0, "type", "TYPE[,N...]", &wish.type,
                 "dtype and shape of a record, such as u2 or float32,3,64,64"),
        OPT_SIZE(0, "header-size", "SIZE", &scanner.header, 1, INT64_MAX,
                 "bytes to skip at the start of each file"),
        OPT_SIZE(0, "tokens", "N", &scanner.tokens, 1, INDEX_SAMPLE_MAX,
                 "make samples of N + 1 tokens, across documents"),
        OPT_TEXT(0, "select", "WHICH", &wish.select, STRAYS_HELP),
        OPT_TEXT(0, "classes", "LIST", &wish.classes, CLASSES_HELP),
        OPT_TEXT(0, "splits", "WHICH", &wish.splits,
                 "a split to index alone, such as train, or join (an index for "
                 "each)"),
        OPT_TEXT(0, "output", "NAME", &wish.output,
                 "name of the index within DIR (index, or SPLIT.index)"),
        OPT_SIZE(0, "threads", "N", &wish.threads, 1, THREADS_MAX,
                 "files read at a time (8)"),
        FILTER_OPTIONS(&wish.filter),
        OPT_TEXT(0, "map", "COMMAND", &wish.filter.map,
                 "refused here; use `capstan pack`"),
        TOOL_PLACE_OPTIONS(&wish.place),
        OPTIONS_END};
    struct dataset dataset = {.make = scanner_make, .context = &scanner};
    int first = options_or_exit(command, rows, argc, argv), rc;

    dataset.directory = argv[first];
    dataset.cluster = &wish.place;
    dataset.threads = (unsigned)wish.threads;
    if (check(&wish, &dataset) != 0)
        return TOOL_USAGE;
    tool_catch_interrupts();
    rc = run(&dataset, &wish, argv + first + 1, (size_t)(argc - first - 1));
    return rc == 0 ? TOOL_OK : TOOL_FAILED;
}
