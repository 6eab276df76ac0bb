/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Each format has a function that finds the samples. The samples' type goes
 * into the index.
 *
 * Possible failures: a file that is not of the dataset's format, is damaged, or
 * has samples beyond 2 GiB or of another type than the files before it.
 */
#include "dataset/scanner.h"

#include <endian.h>
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "loader/format/group.h"
#include "loader/format/jsonl.h"
#include "loader/format/mds.h"
#include "loader/format/megatron.h"
#include "loader/format/npy.h"
#include "loader/format/scan.h"
#include "dataset/content.h"
#include "dataset/labels.h"
#include "dataset/record.h"

/* A data file that is scanned. */
struct scanned_file {
    struct dataset *dataset;
    struct scanner *scanner;
    const struct place *place;
    const char *name;
    const char *labels; /* the file that has them, or NULL */
    struct place_file data;
    struct scan_source source;
    struct index *part;
    char *type;      /* of its samples, as JSON */
    uint64_t at;     /* where something is wrong, and */
    const char *why; /* what, if that is known */
};

/* Find the samples of a tar file, and collect its counts for the report. */
static int scan_tar(struct scanned_file *job)
{
    struct group_counts counts;
    struct group_keys keys = {.list = NULL};
    int rc = group_scan(&job->source, job->part, &counts, &keys, &job->at);

    if (rc == 0) {
        pthread_mutex_lock(&job->dataset->lock);
        rc = told_add(&job->scanner->told, &counts, &keys);
        pthread_mutex_unlock(&job->dataset->lock);
    } else if (counts.why[0] != '\0') {
        tool_error(job->name, "%s", counts.why);
        rc = -EIO;
    }
    free(keys.list);
    return rc == 0 && record_end(job->part, &job->data) != 0 ? -EIO : rc;
}

static int scan_records_as(struct scanned_file *job,
                           const struct scan_records *records,
                           const struct type *type)
{
    if (type->bytes > 0) {
        job->type = type_write(type, NULL);
        if (job->type == NULL)
            return -ENOMEM;
    }
    return scan_records(&job->source, records, dataset_take_row, job->part,
                        &job->at);
}

/* Cut the tokens from `begin` to the end of the file into sequences, across
 * documents. Each has one extra token, with which the next one begins. */
static int scan_tokens(struct scanned_file *job, uint64_t begin,
                       struct type type)
{
    uint64_t wanted = job->scanner->tokens;
    uint64_t size = job->source.size, tokens = (size - begin) / type.bytes;
    struct scan_records records = {.begin = begin,
                                   .length = (wanted + 1) * type.bytes,
                                   .distance = wanted * type.bytes,
                                   .count =
                                       tokens > 0 ? (tokens - 1) / wanted : 0};

    if (records.length > INDEX_SAMPLE_MAX)
        return -EFBIG;
    if ((size - begin) % type.bytes != 0)
        tool_error(job->name,
                   "its size is not that of whole tokens of %s: it may be cut "
                   "short, or have another type",
                   type.name);
    type.dims[0] = (int64_t)wanted + 1;
    type.ndims = 1;
    return scan_records_as(job, &records, &type);
}

static int read_npy(struct scanned_file *job, struct npy *npy_out)
{
    struct window window;
    int rc = window_init(&window, &job->source);

    if (rc == 0)
        rc = npy_read(&window, npy_out, &job->why);
    job->at = window.at;
    window_fini(&window);
    return rc;
}

/* Check that --type, if given, agrees with the type in a file's header. */
static int check_type(struct scanned_file *job, const char *name)
{
    const struct type *given = &job->scanner->type;

    if (given->bytes == 0 || strcmp(given->name, name) == 0)
        return 0;
    tool_error(job->name, "its numbers are %s, not %s as --type says",
               *name != '\0' ? name : "structures or texts", given->name);
    return -EIO;
}

static int pass_npy_header(struct scanned_file *job, uint64_t *begin_out)
{
    struct npy npy;
    int rc = read_npy(job, &npy);

    if (rc != 0)
        return rc;
    free(npy.type);
    *begin_out = npy.begin;
    if (!npy.is_fortran)
        return check_type(job, npy.row.name);
    job->why = "it is npy, stored column by column: index it without "
               "--type, --record-size and --tokens";
    return -EPROTO;
}

/* Files of llm.c begin with 256 int32: magic, version, the number of tokens. */
#define LLMC_HEADER_SIZE 1024u
#define LLMC_MAGIC_U2 20240520u
#define LLMC_MAGIC_U4 20240801u

static int pass_llmc_header(struct scanned_file *job, const uint32_t head[3],
                            uint64_t *begin_out)
{
    uint64_t bytes = le32toh(head[0]) == LLMC_MAGIC_U2 ? 2 : 4;

    *begin_out = LLMC_HEADER_SIZE;
    if (job->source.size != LLMC_HEADER_SIZE + le32toh(head[2]) * bytes) {
        job->why = "it has a header of llm.c, and not as many tokens as that "
                   "says";
        return -EPROTO;
    }
    return bytes == job->scanner->type.bytes
               ? 0
               : check_type(job, bytes == 2 ? "<u2" : "<u4");
}

/* Find where the records begin: after --header-size, or a known header. */
static int find_begin(struct scanned_file *job, uint64_t *begin_out)
{
    uint32_t head[3];

    *begin_out = job->scanner->header;
    if (*begin_out > 0 || job->source.size < sizeof(head))
        return 0;
    if (place_read(&job->data, 0, head, sizeof(head)) != 0)
        return -EIO;
    if (memcmp(head, NPY_MAGIC, strlen(NPY_MAGIC)) == 0)
        return pass_npy_header(job, begin_out);
    if (job->scanner->tokens > 0 && (le32toh(head[0]) == LLMC_MAGIC_U2 ||
                                     le32toh(head[0]) == LLMC_MAGIC_U4))
        return pass_llmc_header(job, head, begin_out);
    return 0;
}

static int scan_npy(struct scanned_file *job)
{
    struct npy npy;
    int rc = read_npy(job, &npy);

    if (rc != 0)
        return rc;
    if (job->scanner->tokens > 0) {
        free(npy.type);
        if (npy.row.name[0] != '\0' && npy.row.ndims == 0)
            return scan_tokens(job, npy.begin, npy.row);
        job->why = "it has no plain numbers in one dimension";
        return -EPROTO;
    }
    job->type = npy.type;
    if (npy.is_fortran) {
        __atomic_add_fetch(&job->scanner->told.fortran, 1, __ATOMIC_RELAXED);
        return npy_scan_fortran(&job->source, &npy, job->part);
    }
    return scan_records(&job->source,
                        &(struct scan_records){.begin = npy.begin,
                                               .length = npy.length,
                                               .distance = npy.length,
                                               .count = npy.rows},
                        dataset_take_row, job->part, &job->at);
}

/* Find the documents of NAME.bin by its index, NAME.idx. */
static int scan_megatron(struct scanned_file *job)
{
    char *name = content_rename(job->name, ".bin", ".idx");
    struct megatron header;
    struct place_file file;
    struct scan_source index;
    int rc = name != NULL ? place_read_open(job->place, name, &file) : -ENOENT;

    /* Sequences of tokens do not depend on the documents. */
    if (rc == 0 && job->scanner->tokens == 0 &&
        record_whole(job->part, &file, name) != 0) {
        place_file_close(&file);
        rc = -EIO;
    }
    free(name);
    if (rc != 0) {
        job->why =
            "it has no index, NAME.idx beside NAME.bin, that can be read";
        return -EPROTO;
    }
    index = place_source(&file);
    rc = megatron_read(&index, &header);
    if (rc != 0) {
        job->why = "its index is no MMIDIDX of version 1, or damaged";
    } else if (job->source.size < header.bytes) {
        job->why = "it is cut short: its index has more tokens";
        rc = -EPROTO;
    } else if (job->source.size > header.bytes) {
        job->why = "it has more tokens than its .idx, which may be another "
                   "file's: fetch the right one, or move it away and give "
                   "--tokens and --type";
        rc = -EPROTO;
    } else if (job->scanner->tokens > 0) {
        if (header.type.bytes != job->scanner->type.bytes)
            rc = check_type(job, header.type.name);
        if (rc == 0)
            rc = scan_tokens(job, 0,
                             job->scanner->type.bytes > 0 ? job->scanner->type
                                                          : header.type);
    } else if (header.loose > 0) {
        job->why = "the table of documents in its .idx ends early, as where "
                   "files were merged without theirs: index those files, or "
                   "give --tokens";
        rc = -EPROTO;
    } else {
        header.type.dims[0] = -1;
        header.type.ndims = 1;
        job->type = type_write(&header.type, NULL);
        rc = job->type == NULL
                 ? -ENOMEM
                 : megatron_scan(&index, &job->source, dataset_take_row,
                                 job->part, &job->at, &job->why);
    }
    place_file_close(&file);
    return rc;
}

static int scan_plain(struct scanned_file *job)
{
    uint64_t record = job->dataset->record, size = job->source.size;
    struct scan_records records = {.length = record, .distance = record};
    int rc;

    if (job->scanner->tokens > 0 && job->scanner->header == 0 &&
        content_is_megatron(job->place, job->name))
        return scan_megatron(job);
    rc = find_begin(job, &records.begin);
    if (rc != 0)
        return rc;
    job->at = size;
    if (size < records.begin) {
        job->why = "it is shorter than --header-size";
        return -EPROTO;
    }
    if (job->scanner->tokens > 0)
        return scan_tokens(job, records.begin, job->scanner->type);
    if ((size - records.begin) % record != 0) {
        job->why = "its size is not that of whole records";
        return -EPROTO;
    }
    records.count = (size - records.begin) / record;
    return scan_records_as(job, &records, &job->scanner->type);
}

static int scan_jsonl(struct scanned_file *job)
{
    struct content content;
    int rc;

    job->type = strdup(JSONL_TYPE);
    if (job->type == NULL)
        return -ENOMEM;
    rc = jsonl_scan(&job->source, dataset_take_row, job->part, &job->at,
                    &job->why);
    if (rc == -EFBIG)
        job->why = "longer than 2 GiB";
    if (job->why == NULL)
        return rc;
    if (content_read(job->name, &job->data, &content) == 0 &&
        (content.packed != NULL || content.is_table)) {
        job->why = NULL;
        return -EPROTO;
    }
    tool_error(job->name, "line %" PRIu64 ": %s", job->at, job->why);
    return -EIO;
}

static int scan_format(struct scanned_file *job)
{
    switch (job->dataset->format) {
    case INDEX_TAR:
        return scan_tar(job);
    case INDEX_RECORDS:
        return scan_plain(job);
    case INDEX_NPY:
        return scan_npy(job);
    case INDEX_MDS:
        return mds_scan(&job->source, dataset_take_row, job->part, &job->type,
                        &job->at);
    case INDEX_MEGATRON:
        return scan_megatron(job);
    case INDEX_JSONL:
        return scan_jsonl(job);
    default:
        return scan_file(&job->source, job->dataset->format, 0,
                         dataset_take_row, job->part, &job->at);
    }
}

static void say_wrong(struct scanned_file *job, int rc)
{
    const char *format = index_format_name(job->dataset->format);
    struct content content = {.packed = NULL};

    if (rc == -EFBIG)
        tool_error(
            job->name, "about byte %" PRIu64 ": a sample beyond 2 GiB%s",
            job->at,
            job->dataset->format == INDEX_TAR
                ? "; members whose names agree up to the first dot are one"
                : "");
    else if (rc != -EPROTO && rc != -EIO)
        tool_error(job->name, "%s", strerror(-rc));
    else if (rc == -EPROTO && job->why != NULL)
        tool_error(job->name, "%s", job->why);
    else if (rc == -EPROTO &&
             content_read(job->name, &job->data, &content) == 0 &&
             content.packed != NULL)
        tool_error(job->name, CONTENT_PACKED, content.packed, content.unpack);
    else if (rc == -EPROTO && content.is_table)
        tool_error(job->name, CONTENT_TABLE);
    else if (rc == -EPROTO)
        tool_error(job->name, "about byte %" PRIu64 ": not %s, or damaged",
                   job->at, format);
}

/* Set the part's type, or check that the file has it: all files of a dataset
 * must have one type. */
static int keep_type(struct scanned_file *job)
{
    struct index *part = job->part;

    if (job->type == NULL)
        return 0;
    if (part->type == NULL)
        return index_set_type(part, job->type);
    if (strcmp(part->type, job->type) == 0)
        return 0;
    tool_error(job->name,
               "its samples are %s, those of %s %s: make an index of each, by "
               "naming the files and --output",
               job->type, index_name(part, 0), part->type);
    return -EIO;
}

static int scan(struct scanned_file *job)
{
    int rc = index_add_file(job->part, job->name, job->data.size);

    job->source = place_source(&job->data);
    if (rc == 0)
        rc = scan_format(job);
    if (rc == 0 && job->labels != NULL)
        rc = labels_attach(job->place, job->labels, job->part, &job->type);
    if (rc == 0)
        rc = keep_type(job);
    if (rc != 0)
        say_wrong(job, rc);
    free(job->type);
    return rc != 0 ? -1 : 0;
}

static int scan_one(struct dataset *dataset, const struct place *place,
                    const struct place_entry *member, struct index *part)
{
    struct scanned_file job = {.dataset = dataset,
                               .scanner = dataset->context,
                               .place = place,
                               .name = member->name,
                               .labels = member->labels,
                               .part = part};
    uint64_t first = part->nrows;
    int rc = place_read_open_listed(place, member, &job.data);

    if (rc == -ENOENT)
        tool_error(member->name, "%s", strerror(ENOENT));
    if (rc != 0)
        return -1;
    rc = scan(&job);
    if (rc == 0 && job.scanner->filter != NULL)
        rc = filter_rows(job.scanner->filter, &job.data, part, first);
    if (rc == 0)
        dataset_progress(dataset, job.data.size);
    place_file_close(&job.data);
    return rc;
}

int scanner_make(struct dataset *dataset, const struct place *place,
                 struct dataset_file *file)
{
    int rc = 0;

    for (size_t i = 0; rc == 0 && i < file->nmembers; i++)
        rc = tool_interrupted()
                 ? -1
                 : scan_one(dataset, place, &file->members[i], &file->part);
    return rc;
}
