/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A merge takes the ranks' blocks from a binary heap, so its time follows the
 * blocks, however long they are and however far apart. A copy finds each block's
 * segment by galloping from the previous one, so a rank does not pay for the
 * segments of the others.
 *
 * Possible failure modes: no memory for a list.
 */
#include "adio/coll/core/segments.h"

#include "base/copy.h"
#include "base/number.h"

#define SERIES_MIN                                                             \
    8 /* blocks in one segment: more are worth a loop of their own */

void segments_span(struct segments *segments, uint64_t lo, uint64_t hi)
{
    segments->n = lo < hi;
    segments->all[0] = (struct segment){lo, 0};
    segments->all[segments->n] =
        (struct segment){UINT64_MAX, lo < hi ? hi - lo : 0};
}

static void load_run(struct segment_source *source)
{
    bool is_over = source->run == source->end;

    source->offset = is_over ? UINT64_MAX : source->run->offset;
    source->left = is_over ? 0 : source->run->count;
}

/* Stand at the first block that ends after `lo`. */
static void source_start(struct segment_source *source, uint64_t lo)
{
    const struct coll_wire_run *run = source->run;
    uint64_t skipped;

    load_run(source);
    if (source->left < 2 || run->offset + run->length > lo)
        return;
    skipped = (lo - run->offset - run->length) / run->stride + 1;
    source->offset += skipped * run->stride;
    source->left -= skipped;
}

/* Pass the present block, with those that touch it. @return where they end. */
static uint64_t source_take(struct segment_source *source)
{
    const struct coll_wire_run *run = source->run;
    uint64_t blocks = run->stride == run->length ? source->left : 1;
    uint64_t end = source->offset + blocks * run->length;

    source->offset += run->stride;
    source->left -= blocks;
    if (source->left == 0) {
        source->run++;
        load_run(source);
    }
    return end;
}

static void sift_down(struct segment_source *heap, size_t n, size_t at)
{
    struct segment_source moving = heap[at];

    for (size_t child; (child = 2 * at + 1) < n; at = child) {
        if (child + 1 < n)
            child += heap[child + 1].offset < heap[child].offset;
        if (heap[child].offset >= moving.offset)
            break;
        heap[at] = heap[child];
    }
    heap[at] = moving;
}

uint64_t segments_merge(struct segments *segments,
                        const struct segment_merge *merge)
{
    struct segment_source *heap = merge->sources;
    uint64_t hi = merge->hi, position = 0;
    size_t n = 0;

    for (size_t i = merge->nsources; i-- > 0;) {
        source_start(&heap[i], merge->lo);
        sift_down(heap, merge->nsources, i);
    }
    while (heap->offset < hi && n < merge->room) {
        uint64_t begin = greatest(heap->offset, merge->lo), end = begin;

        while (heap->offset <= end && end < hi) {
            end = greatest(end, source_take(heap));
            sift_down(heap, merge->nsources, 0);
        }
        segments->all[n++] = (struct segment){begin, position};
        position += least(end, hi) - begin;
        if (end >= hi)
            heap->offset = hi;
    }
    segments->all[n] = (struct segment){UINT64_MAX, position};
    segments->n = n;
    return least(heap->offset, hi);
}

/* Find the last segment from `at` on that begins at or before an offset. */
static size_t seek(const struct segments *segments, size_t at, uint64_t offset)
{
    size_t step = 1;

    while (at + step < segments->n &&
           segments->all[at + step].offset <= offset) {
        at += step;
        step *= 2;
    }
    while ((step /= 2) > 0)
        if (at + step < segments->n &&
            segments->all[at + step].offset <= offset)
            at += step;
    return at;
}

static const struct segment *segment_at(const struct segments *segments,
                                        uint64_t position)
{
    size_t lo = 0, hi = segments->n + 1;

    while (hi - lo > 1) {
        size_t mid = lo + (hi - lo) / 2;

        if (segments->all[mid].position <= position)
            lo = mid;
        else
            hi = mid;
    }
    return &segments->all[lo];
}

uint64_t segments_position(const struct segments *segments, uint64_t offset)
{
    const struct segment *at = &segments->all[seek(segments, 0, offset)];

    if (offset <= at->offset)
        return at->position;
    return at->position +
           least(offset - at->offset, at[1].position - at->position);
}

uint64_t segments_offset(const struct segments *segments, uint64_t position)
{
    const struct segment *at = segment_at(segments, position);

    return at->offset + (position - at->position);
}

int segments_list(const struct segments *segments,
                  const struct segment_slice *slice, struct coll_list *out)
{
    const struct segment *at = segment_at(segments, slice->from);
    int rc = 0;

    out->n = 0;
    for (uint64_t from = slice->from; from < slice->to && rc == 0; at++) {
        struct run run = {
            .offset = at->offset + (from - at->position),
            .length = least(at[1].position, slice->to) - from,
            .count = 1,
            .mem = (uintptr_t)slice->data + (from - slice->from),
        };

        rc = coll_list_push(out, &run);
        from += run.length;
    }
    return rc;
}

/* A copy between a slice and a rank's memory. */
struct copy {
    const struct segments *segments;
    const struct segment_slice *slice;
    uint64_t lo, hi; /* the slice's part of the file */
    size_t at;       /* the segment of the last block */
    bool is_write;
};

/* Single numbers are too short for a call. */
static void copy_block(char *to, const char *from, uint64_t length)
{
    if (length == 8)
        memcpy(to, from, 8);
    else if (length == 4)
        memcpy(to, from, 4);
    else
        copy_bytes(to, from, length);
}

/* Copy whole blocks of a run, whose first one is at `own` and at `shared`. */
static void copy_blocks(const struct run *run, uint64_t count, char *own,
                        char *shared, bool is_write)
{
    int64_t to_step = is_write ? (int64_t)run->stride : run->mem_stride;
    int64_t from_step = is_write ? run->mem_stride : (int64_t)run->stride;
    char *to = is_write ? shared : own, *from = is_write ? own : shared;
    uint64_t length = run->length;

    for (int64_t i = 0; i < (int64_t)count; i++)
        copy_block(to + i * to_step, from + i * from_step, length);
}

static uint64_t copy_run(struct copy *copy, struct run run)
{
    const struct segment *all = copy->segments->all;
    uintptr_t base = (uintptr_t)copy->slice->data - copy->slice->from;
    uint64_t lo = copy->lo, hi = copy->hi, block = 0, bytes = 0;
    bool is_write = copy->is_write;
    size_t at = copy->at;

    if (run.offset + run.length <= lo)
        block = (lo - run.offset - run.length) / run.stride + 1;
    for (; block < run.count; block++) {
        uint64_t start = run.offset + block * run.stride;
        uint64_t from = greatest(start, lo), to = least(start + run.length, hi);
        uint64_t end;
        char *own, *shared;

        if (from >= hi)
            break;
        if (all[at + 1].offset <= from)
            at = seek(copy->segments, at + 1, from);
        own = (char *)(uintptr_t)(run.mem + block * (uint64_t)run.mem_stride +
                                  (from - start));
        shared = (char *)(base + all[at].position + (from - all[at].offset));
        end =
            least(hi, all[at].offset + all[at + 1].position - all[at].position);
        if (run.count - block > SERIES_MIN && from == start &&
            start + SERIES_MIN * run.stride < end) {
            uint64_t count =
                least(run.count - block, (end - start) / run.stride);

            copy_blocks(&run, count, own, shared, is_write);
            block += count - 1;
            bytes += count * run.length;
            continue;
        }
        copy_block(is_write ? shared : own, is_write ? own : shared, to - from);
        bytes += to - from;
    }
    copy->at = at;
    return bytes;
}

uint64_t segments_copy(const struct segments *segments,
                       const struct segment_slice *slice,
                       const struct coll_list *mine, bool is_write)
{
    struct copy copy = {segments, slice, .is_write = is_write};
    uint64_t bytes = 0;

    if (slice->from == slice->to)
        return 0;
    copy.lo = segments_offset(segments, slice->from);
    copy.hi = segments_offset(segments, slice->to - 1) + 1;
    for (size_t i = coll_list_find(mine, copy.lo);
         i < mine->n && mine->runs[i].offset < copy.hi; i++)
        bytes += copy_run(&copy, mine->runs[i]);
    return bytes;
}
