/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Write a shard and look at it again.
 *
 *   1. File after file is read, framed as the format wants, appended; its sum
 *      is taken from what was read of the source.
 *   2. The shard is made durable and read again: a tar or TFRecord shard is
 *      scanned as if it were foreign, and has to show the same samples with the
 *      same sums; a raw one is summed sample by sample.
 *
 * Possible failures: a source that cannot be read (no permission, removed or
 * shorter since), or a shard that cannot be written or comes back otherwise than
 * it went, ends the program.
 */
#include "dataset/shard.h"

#include <endian.h>
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/crc32c.h"
#include "loader/format/scan.h"
#include "loader/format/tar.h"

struct shard {
    struct dataset *dataset;
    struct dataset_file *file;
    struct place_file out;
    struct index_row row;      /* the sample that is open; length 0: none */
    const struct source *last; /* that was taken */
    char *buffer;
    uint64_t room;
};

static int append(struct shard *shard, const void *data, size_t length)
{
    if (shard->row.length > INDEX_SAMPLE_MAX - length)
        return tool_fail(shard->last != NULL ? shard->last->path
                                             : shard->file->name,
                         "a sample beyond 2 GiB");
    shard->row.crc32c = crc32c(shard->row.crc32c, data, length);
    shard->row.length += (uint32_t)length;
    return place_write(&shard->out, data, length);
}

static void open_row(struct shard *shard)
{
    shard->row = (struct index_row){.offset = shard->out.size};
}

static int close_row(struct shard *shard)
{
    int rc = 0;

    if (shard->row.length > 0)
        rc = index_add_row(&shard->file->part, &shard->row);
    if (rc != 0)
        tool_error(shard->file->name, "%s", strerror(-rc));
    open_row(shard);
    return rc;
}

static int pad(struct shard *shard, uint64_t size)
{
    static const char zeros[2 * TAR_BLOCK];

    return append(shard, zeros, (size_t)(tar_padded(size) - size));
}

/* Names that ustar cannot hold go into a member of their own, as GNU tar does
 * it; the next header then has as much as it can. */
static int append_long_name(struct shard *shard, const char *name)
{
    char block[TAR_BLOCK];
    size_t size = strlen(name) + 1;

    if (tar_header_encode(block, "././@LongLink", size, 'L') != 0 ||
        append(shard, block, sizeof(block)) != 0 ||
        append(shard, name, size) != 0)
        return -1;
    return pad(shard, size);
}

static int append_header(struct shard *shard, const char *name, uint64_t length)
{
    char block[TAR_BLOCK], cut[101];
    int rc = tar_header_encode(block, name, length, '0');

    if (rc == -ENAMETOOLONG) {
        if (append_long_name(shard, name) != 0)
            return -1;
        memcpy(cut, name, sizeof(cut) - 1);
        cut[sizeof(cut) - 1] = '\0';
        rc = tar_header_encode(block, cut, length, '0');
    }
    if (rc != 0)
        return tool_fail(name, "%s", strerror(-rc));
    return append(shard, block, sizeof(block));
}

/* A member; the last one's padding belongs to no sample if a new one begins. */
static int add_tar(struct shard *shard, const char *name, bool is_more,
                   const char *data, size_t length)
{
    uint64_t end = shard->out.size;
    int rc = 0;

    if (!is_more)
        rc = close_row(shard);
    if (rc == 0)
        rc = pad(shard, end);
    if (!is_more)
        open_row(shard);
    if (rc == 0)
        rc = append_header(shard, name, length);
    return rc == 0 ? append(shard, data, length) : -1;
}

static int add_tfrecord(struct shard *shard, const char *data, size_t length)
{
    unsigned char head[12], tail[4];
    uint64_t size = htole64(length);
    uint32_t sum;

    memcpy(head, &size, 8);
    sum = htole32(scan_mask(crc32c(0, head, 8)));
    memcpy(head + 8, &sum, 4);
    if (place_write(&shard->out, head, sizeof(head)) != 0)
        return -1;
    open_row(shard);
    if (append(shard, data, length) != 0)
        return -1;
    sum = htole32(scan_mask(shard->row.crc32c));
    memcpy(tail, &sum, 4);
    if (close_row(shard) != 0)
        return -1;
    return place_write(&shard->out, tail, sizeof(tail));
}

static int add_raw(struct shard *shard, const char *data, size_t length)
{
    if (append(shard, data, length) != 0)
        return -1;
    return close_row(shard);
}

/* @param is_more  it is of the sample that is open. */
static int add(struct shard *shard, const char *name, bool is_more,
               const char *data, size_t length)
{
    switch (shard->dataset->format) {
    case INDEX_TAR:
        return add_tar(shard, name, is_more, data, length);
    case INDEX_TFRECORD:
        return add_tfrecord(shard, data, length);
    default: /* INDEX_RAW; cmd_pack.c lets no other pass */
        return add_raw(shard, data, length);
    }
}

/* Is a source of the same sample as the last one? */
static bool is_more(struct shard *shard, const struct source *source)
{
    const struct source *last = shard->last;

    shard->last = source;
    return last != NULL && sources_is_same_key(last, source);
}

static int have_buffer(struct shard *shard, uint64_t length)
{
    if (length <= shard->room)
        return 0;
    free(shard->buffer);
    shard->buffer = malloc(length);
    shard->room = shard->buffer != NULL ? length : 0;
    if (shard->buffer != NULL)
        return 0;
    return tool_fail_memory(shard->file->name);
}

static int fill(struct shard *shard, struct shard_range *range)
{
    int rc = 0;

    for (size_t i = 0; rc == 0 && i < range->count; i++) {
        const struct source *source = &range->first[i];

        if (tool_interrupted() || have_buffer(shard, source->length) != 0)
            return -1;
        rc = source_read(source, shard->buffer);
        if (rc == 0)
            rc = add(shard, source->name, is_more(shard, source), shard->buffer,
                     source->length);
        dataset_progress(shard->dataset, source->length);
    }
    if (rc == 0)
        rc = close_row(shard);
    return rc;
}

/* The files of a sample, to be read and judged. */
static struct filter_sample *make_sample(const struct source *files,
                                         size_t count)
{
    struct filter_sample *sample = filter_sample_new(count);

    for (size_t i = 0; sample != NULL && i < count; i++) {
        sample->files[i].source = &files[i];
        sample->files[i].name = strdup(files[i].name);
        sample->bytes += files[i].length;
        if (sample->files[i].name == NULL) {
            tool_error(files[i].path, "%s", strerror(ENOMEM));
            filter_sample_free(sample);
            return NULL;
        }
    }
    return sample;
}

/* Store what was kept of a sample. */
static int add_sample(struct shard *shard, struct shard_range *range,
                      const struct filter_sample *sample)
{
    bool is_tar = shard->dataset->format == INDEX_TAR;
    int rc = 0;

    if (sample->verdict == FILTER_FAILS)
        return -1;
    if (sample->verdict != FILTER_KEEPS)
        return 0;
    if (!is_tar && sample->files[0].length == 0) {
        filter_count_empty(range->filter, sample);
        return 0;
    }
    for (size_t i = 0; rc == 0 && i < (is_tar ? sample->count : 1); i++)
        rc = add(shard, sample->files[i].name, i > 0, sample->files[i].data,
                 sample->files[i].length);
    return rc;
}

/* Where the sample ends that begins with a file. */
static size_t sample_end(const struct shard *shard,
                         const struct shard_range *range, size_t first)
{
    size_t end = first + 1;

    while (shard->dataset->format == INDEX_TAR && end < range->count &&
           sources_is_same_key(&range->first[first], &range->first[end]))
        end++;
    return end;
}

/* Some samples are judged while others are stored. */
static int fill_filtered(struct shard *shard, struct shard_range *range)
{
    struct filter_queue queue = {.filter = range->filter};
    size_t next = 0;
    int rc = 0;

    while (rc == 0 && (next < range->count || queue.count > 0)) {
        struct filter_sample *sample;

        if (tool_interrupted()) {
            rc = -1;
        } else if (next < range->count &&
                   filter_has_room(&queue, range->first[next].length)) {
            size_t end = sample_end(shard, range, next);

            sample = make_sample(&range->first[next], end - next);
            next = end;
            if (sample != NULL)
                filter_give(&queue, sample);
            else
                rc = -1;
        } else {
            sample = filter_take(&queue);
            rc = add_sample(shard, range, sample);
            dataset_progress(shard->dataset, sample->bytes);
            filter_sample_free(sample);
        }
    }
    filter_queue_fini(&queue);
    return rc == 0 ? close_row(shard) : rc;
}

/* Two blocks of zeros end a tar file. */
static int end_tar(struct shard *shard)
{
    static const char zeros[2 * TAR_BLOCK];
    int rc = pad(shard, shard->out.size);

    open_row(shard);
    return rc == 0 ? place_write(&shard->out, zeros, sizeof(zeros)) : rc;
}

/* Walks our rows while those that are read again come. */
struct check {
    struct place_file *in;
    const struct index *part;
    uint64_t next;
};

static int check_row(void *context, const struct index_row *row)
{
    struct check *check = context;
    const struct index_row *ours = &check->part->rows[check->next];

    if (check->next++ >= check->part->nrows || ours->offset != row->offset ||
        ours->length != row->length || ours->crc32c != row->crc32c)
        return -EILSEQ;
    return 0;
}

static int check_scan(struct check *check, enum index_format format)
{
    struct scan_source source = place_source(check->in);
    uint64_t at = 0;
    int rc = scan_file(&source, format, 0, check_row, check, &at);

    return rc == 0 && check->next != check->part->nrows ? -EILSEQ : rc;
}

static int check_sums(struct check *check, struct shard *shard)
{
    for (uint64_t i = 0; i < check->part->nrows; i++) {
        const struct index_row *row = &check->part->rows[i];

        if (have_buffer(shard, row->length) != 0)
            return -ENOMEM;
        if (place_read(check->in, row->offset, shard->buffer, row->length) != 0)
            return -EIO;
        if (crc32c(0, shard->buffer, row->length) != row->crc32c)
            return -EILSEQ;
    }
    return 0;
}

/* Step 2. */
static int verify(struct shard *shard, const struct place *place)
{
    enum index_format format = shard->dataset->format;
    struct place_file in;
    struct check check = {.in = &in, .part = &shard->file->part};
    int rc = place_read_open(place, shard->file->name, &in);

    if (rc == 0) {
        rc = format == INDEX_TAR || format == INDEX_TFRECORD
                 ? check_scan(&check, format)
                 : check_sums(&check, shard);
        place_file_close(&in);
    }
    if (rc == 0)
        return 0;
    return tool_fail(shard->file->name, "what was written reads otherwise (%s)",
                     strerror(rc == -1 ? EIO : -rc));
}

static int write_shard(struct shard *shard, const struct place *place)
{
    struct dataset_file *file = shard->file;
    int rc = place_write_open(place, file->name, &shard->out);

    if (rc != 0)
        return -1;
    rc = index_add_file(&file->part, file->name, 0);
    open_row(shard);
    if (rc == 0)
        rc = ((struct shard_range *)file->sources)->filter != NULL
                 ? fill_filtered(shard, file->sources)
                 : fill(shard, file->sources);
    if (rc == 0 && shard->dataset->format == INDEX_TAR)
        rc = end_tar(shard);
    if (rc != 0) {
        place_file_discard(&shard->out);
        return rc;
    }
    file->part.files[0].size = shard->out.size;
    return place_file_close(&shard->out);
}

int shard_make(struct dataset *dataset, const struct place *place,
               struct dataset_file *file)
{
    struct shard shard = {.dataset = dataset, .file = file};
    int rc = write_shard(&shard, place);

    if (rc == 0)
        rc = verify(&shard, place);
    free(shard.buffer);
    return rc != 0 ? -1 : 0;
}
