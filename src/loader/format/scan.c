/* SPDX-License-Identifier: BSD-3-Clause */
#include "loader/format/scan.h"

#include "base/crc32c.h"
#include "base/mem.h"
#include "loader/format/members.h"

#include <endian.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

struct scan {
    const struct scan_source *source;
    scan_row_fn found;
    void *context;
    struct window window;
};

static int give(struct scan *scan, uint64_t at, uint64_t length)
{
    struct index_row row = {.offset = at, .length = (uint32_t)length};
    int rc;

    if (length > INDEX_SAMPLE_MAX) {
        scan->window.at = at;
        return -EFBIG;
    }
    rc = window_sum(&scan->window, at, length, &row.crc32c);
    return rc != 0 ? rc : scan->found(scan->context, &row);
}

static int give_records(struct scan *scan, const struct scan_records *records)
{
    int rc = 0;

    for (uint64_t i = 0; rc == 0 && i < records->count; i++)
        rc = give(scan, records->begin + i * records->distance,
                  records->length);
    return rc;
}

/* Nothing but records. */
static int fill_with(struct scan *scan, uint64_t record)
{
    struct scan_records records = {.length = record, .distance = record};
    uint64_t size = scan->source->size;

    scan->window.at = size;
    if (record == 0 || size % record != 0)
        return -EPROTO;
    records.count = size / record;
    return give_records(scan, &records);
}

/* u64 length, u32 its masked sum, the data, u32 its masked sum. */
static int scan_tfrecord(struct scan *scan, uint64_t *at_inout)
{
    const unsigned char *bytes;
    struct index_row row = {.offset = *at_inout + 12};
    uint64_t length;
    uint32_t stored;
    int rc = window_look(&scan->window, *at_inout, 12, &bytes);

    if (rc != 0)
        return rc;
    memcpy(&length, bytes, 8);
    memcpy(&stored, bytes + 8, 4);
    length = le64toh(length);
    if (le32toh(stored) != scan_mask(crc32c(0, bytes, 8)))
        return -EPROTO;
    if (length > INDEX_SAMPLE_MAX)
        return -EFBIG;
    row.length = (uint32_t)length;
    rc = window_sum(&scan->window, row.offset, length, &row.crc32c);
    if (rc == 0)
        rc = window_look(&scan->window, row.offset + length, 4, &bytes);
    if (rc != 0)
        return rc;
    memcpy(&stored, bytes, 4);
    if (le32toh(stored) != scan_mask(row.crc32c))
        return -EPROTO;
    *at_inout = row.offset + length + 4;
    return scan->found(scan->context, &row);
}

/* The sample that is open. */
struct run {
    char key[MEMBERS_NAME_MAX];
    size_t key_length;
    bool is_open;
    uint64_t begin;
    uint64_t end;
};

static int close_run(struct scan *scan, struct run *run)
{
    bool was_open = run->is_open;

    run->is_open = false;
    return was_open ? give(scan, run->begin, run->end - run->begin) : 0;
}

static int take_member(struct scan *scan, struct run *run,
                       const struct member *member)
{
    const struct members_name *name = member->name;
    size_t length = tar_key_length(name->text, name->length);
    int rc = 0;

    if (!run->is_open || length != run->key_length ||
        memcmp(name->text, run->key, length) != 0) {
        rc = close_run(scan, run);
        memcpy(run->key, name->text, length);
        run->key_length = length;
        run->begin = member->begin;
        run->is_open = true;
    }
    run->end = member->data + member->stored;
    return rc;
}

static int scan_tar(struct scan *scan)
{
    struct run *run = mem_calloc(1, sizeof(*run));
    struct members members;
    struct member member;
    int rc = 0;

    if (run == NULL)
        return -ENOMEM;
    members_init(&members, &scan->window);
    while (rc == 0 && (rc = members_next(&members, &member)) == 0)
        if (member.type == '0')
            rc = take_member(scan, run, &member);
    if (rc == -ENODATA)
        rc = close_run(scan, run);
    members_fini(&members);
    free(run);
    return rc;
}

static int scan_as(struct scan *scan, enum index_format format, uint64_t record)
{
    uint64_t size = scan->source->size, at = 0;
    int rc = 0;

    switch (format) {
    case INDEX_RAW: /* an empty file is a marker, such as _SUCCESS */
        return size == 0 ? 0 : give(scan, 0, size);
    case INDEX_RECORDS:
        return fill_with(scan, record);
    case INDEX_TAR:
        return scan_tar(scan);
    case INDEX_TFRECORD:
        while (rc == 0 && at < size)
            rc = scan_tfrecord(scan, &at);
        return rc;
    case INDEX_HDF5: /* capstan-index-hdf5 */
    case INDEX_NPY:  /* these have functions of their own */
    case INDEX_MDS:
    case INDEX_MEGATRON:
    case INDEX_JSONL:
        break;
    }
    return -EPROTO;
}

int scan_file(const struct scan_source *source, enum index_format format,
              uint64_t record, scan_row_fn found, void *context,
              uint64_t *at_out)
{
    struct scan scan = {.source = source, .found = found, .context = context};
    int rc = window_init(&scan.window, source);

    if (rc == 0)
        rc = scan_as(&scan, format, record);
    window_fini(&scan.window);
    if (rc != 0)
        *at_out = scan.window.at;
    return rc;
}

int scan_records(const struct scan_source *source,
                 const struct scan_records *records, scan_row_fn found,
                 void *context, uint64_t *at_out)
{
    struct scan scan = {.source = source, .found = found, .context = context};
    int rc = window_init(&scan.window, source);

    if (rc == 0)
        rc = give_records(&scan, records);
    window_fini(&scan.window);
    if (rc != 0)
        *at_out = scan.window.at;
    return rc;
}
