/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Cutting runs and finding their pieces: arithmetic only.
 *
 * A row is one stripe of each column. A walk over one column's part of a vector
 * jumps over the blocks of the others, so all columns together cost about what
 * one would.
 */
#include "client/io/split.h"

#include "base/stride.h"

#define DISPERSED_BYTES 256u /* in a stripe, at most */
#define DISPERSED_BLOCKS 16u /* shorter vectors occur by chance */
#define DISPERSED_PORTION 6144u /* leaves room in a message for an uneven share */

static uint64_t row_size(const struct split_map *map)
{
    return (uint64_t)map->stripe_size * map->columns;
}

static uint64_t all_columns(const struct split_map *map)
{
    return map->columns == 64 ? UINT64_MAX : (1ull << map->columns) - 1;
}

/* The columns of a contiguous extent. */
static uint64_t extent_columns(const struct split_map *map, uint64_t offset,
                               uint64_t length)
{
    uint64_t stripe = stride_divide(offset, map->stripe_size);
    uint64_t last = stride_divide(offset + length - 1, map->stripe_size);
    uint64_t mask = 0;

    if (last - stripe >= map->columns - 1u)
        return all_columns(map);
    for (; stripe <= last; stripe++)
        mask |= 1ull << (stripe - stride_divide(stripe, map->columns) * map->columns);
    return mask;
}

/* Return the first block from `block` on with a byte on a column, or run->count. */
static uint64_t next_block(const struct split_map *map, unsigned column,
                           const struct run *run, uint64_t block)
{
    uint64_t skip;

    if (block == run->count)
        return block;
    skip = stride_to_column(map->stripe_size, map->columns, column, run,
                            run->offset + block * run->stride);
    return skip < run->count - block ? block + skip : run->count;
}

uint64_t split_columns(const struct split_map *map, const struct run *run)
{
    uint64_t mask = 0;

    if (run->length == 0 || run->count == 0)
        return 0;
    if (map->columns == 1)
        return 1;
    if (run->stride < run->length + map->stripe_size) /* no gap holds a stripe */
        return extent_columns(map, run->offset, run_end(run) - run->offset);
    if (run->count <= map->columns) {
        for (uint64_t i = 0; i < run->count; i++)
            mask |= extent_columns(map, run->offset + i * run->stride, run->length);
        return mask;
    }
    for (unsigned i = 0; i < map->columns; i++)
        mask |= (uint64_t)(next_block(map, i, run, 0) < run->count) << i;
    return mask;
}

static uint64_t extent_bytes(const struct split_map *map, unsigned column,
                             uint64_t offset, uint64_t length)
{
    return layout_object_size(map->stripe_size, map->columns, column,
                              offset + length) -
           layout_object_size(map->stripe_size, map->columns, column, offset);
}

/* The sum of (first + k * step) / m for all k below n, modulo 2^64. It counts the
 * points below a line, and swaps the axes as Euclid's algorithm does. */
static uint64_t floor_sum(uint64_t n, uint64_t m, uint64_t step, uint64_t first)
{
    uint64_t pairs = (uint64_t)((unsigned __int128)n * (n - 1) / 2);
    uint64_t sum = pairs * (step / m) + n * (first / m);
    unsigned __int128 top = (unsigned __int128)(step % m) * n + first % m;

    if (top < m)
        return sum;
    return sum + floor_sum((uint64_t)(top / m), step % m, m, (uint64_t)(top % m));
}

/* Count the blocks with a byte on a column. Their last bytes lie in a window of the
 * row that begins with the column's stripe. */
static uint64_t count_blocks(const struct split_map *map, unsigned column,
                             const struct run *run)
{
    uint64_t row = row_size(map), window = run->length - 1 + map->stripe_size;
    uint64_t first = (run->offset + run->length - 1) % row + 2 * row -
                     (uint64_t)column * map->stripe_size;

    if (window >= row)
        return run->count;
    return floor_sum(run->count, row, run->stride, first) -
           floor_sum(run->count, row, run->stride, first - window);
}

bool split_is_dispersed(const struct split_map *map, const struct run *run)
{
    return run->count >= DISPERSED_BLOCKS && map->columns > 1 &&
           run->length <= DISPERSED_BYTES &&
           run->stride >= run->length * (map->stripe_size / DISPERSED_BYTES) &&
           run_end(run) - run->offset > map->stripe_size;
}

uint64_t split_bytes(const struct split_map *map, unsigned column,
                     const struct run *run)
{
    uint64_t bytes = 0;
    uint64_t i;

    if (map->columns == 1 || run->length == 0)
        return run_bytes(run);
    if (run->count > SPLIT_EXACT_MAX)
        return count_blocks(map, column, run) * run->length;
    if (run_end(run) - run->offset <= map->stripe_size &&
        split_columns(map, run) == 1ull << column)
        return run_bytes(run);
    for (i = 0; i < run->count; i = next_block(map, column, run, i + 1))
        bytes += extent_bytes(map, column, run->offset + i * run->stride,
                              run->length);
    return bytes;
}

uint64_t split_fragments(const struct run *run)
{
    uint64_t first = run->offset / SPLIT_FRAGMENT;

    if (run->count == 1)
        return (run->offset + run->length - 1) / SPLIT_FRAGMENT - first + 1;
    return run->count * ((run->length - 1) / SPLIT_FRAGMENT + 2);
}

/* File offsets at whose multiples a long block is cut. */
static uint64_t cut_unit(const struct split_map *map, uint64_t limit)
{
    if (map->columns == 1 || map->stripe_size >= limit)
        return limit;
    return stride_divide(limit, map->stripe_size) * row_size(map);
}

static void step_block(struct split_cursor *cursor, uint64_t blocks)
{
    cursor->within = 0;
    cursor->block += blocks;
    if (cursor->block < cursor->runs[cursor->at].count)
        return;
    cursor->block = 0;
    cursor->at++;
}

/* A part of the cursor's block, up to the next cut. */
static void take_extent(struct split_cursor *cursor, uint64_t unit,
                        struct run *portion)
{
    const struct run *run = &cursor->runs[cursor->at];
    uint64_t rest = run->length - cursor->within;
    uint64_t to_cut;

    portion->offset =
        run->offset + cursor->block * run->stride + cursor->within;
    portion->mem =
        run->mem + cursor->block * (uint64_t)run->mem_stride + cursor->within;
    to_cut = (stride_divide(portion->offset, unit) + 1) * unit - portion->offset;
    portion->length = rest < to_cut ? rest : to_cut;
    portion->count = 1;
    portion->stride = 0;
    portion->mem_stride = 0;
    cursor->within += portion->length;
    if (cursor->within == run->length)
        step_block(cursor, 1);
}

/* As many whole blocks as a portion may have. */
static void take_blocks(const struct split_map *map,
                        struct split_cursor *cursor, uint64_t limit,
                        struct run *portion)
{
    const struct run *run = &cursor->runs[cursor->at];
    uint64_t most;

    *portion = *run;
    portion->offset += cursor->block * run->stride;
    portion->mem += cursor->block * (uint64_t)run->mem_stride;
    portion->count -= cursor->block;
    if (limit > DISPERSED_PORTION && split_is_dispersed(map, run))
        limit = DISPERSED_PORTION;
    if (run_bytes(portion) > limit) {
        most = limit / run->length *
               (uint64_t)__builtin_popcountll(split_columns(map, portion));
        if (portion->count > most)
            portion->count = most;
    }
    step_block(cursor, portion->count);
    if (portion->count == 1) {
        portion->stride = 0;
        portion->mem_stride = 0;
    }
}

bool split_next(const struct split_map *map, struct split_cursor *cursor,
                uint64_t limit, struct run *portion_out)
{
    const struct run *run;

    for (; cursor->at < cursor->nruns; cursor->at++) {
        run = &cursor->runs[cursor->at];
        if (run->length == 0 || run->count == 0)
            continue;
        if (run->count == 1 || run->length > limit)
            take_extent(cursor, cut_unit(map, limit), portion_out);
        else
            take_blocks(map, cursor, limit, portion_out);
        return true;
    }
    return false;
}

void split_pieces_init(struct split_pieces *pieces, const struct split_map *map,
                       unsigned column, const struct run *run)
{
    pieces->map = *map;
    pieces->column = column;
    if (run != &pieces->run)
        pieces->run = *run;
    pieces->block = 0;
    pieces->within = 0;
    pieces->later.blocks = 0;
}

/* @param window  the number of places in a row at which a block touches a column. */
static void find_gaps(struct split_pieces *pieces, uint64_t window)
{
    uint64_t row = row_size(&pieces->map), step = pieces->run.stride % row;
    struct split_gap *later = &pieces->later, *earlier = &pieces->earlier;

    later->blocks = 1 + (step < window ? 0
                                       : stride_first_multiple(step, row, row - step,
                                                               row - step + window - 1));
    later->shift = (uint64_t)((unsigned __int128)later->blocks * step % row);
    if (later->shift == 0)
        return;
    earlier->blocks = stride_first_multiple(step, row, row - window + 1, row - 1);
    earlier->shift = row - (uint64_t)((unsigned __int128)earlier->blocks * step % row);
}

/*
 * Count the blocks from one at `start`, which has bytes on the column, to the next
 * such block. Only three distances occur, and one is the sum of the others (the
 * three-gap theorem).
 */
static uint64_t gap_after(struct split_pieces *pieces, uint64_t start)
{
    uint64_t row = row_size(&pieces->map), before = pieces->run.length - 1;
    uint64_t stripe = pieces->map.stripe_size, window = before + stripe, place;

    if (window >= row)
        return 1;
    if (pieces->later.blocks == 0)
        find_gaps(pieces, window);
    place = (start + before - pieces->column * stripe) % row;
    if (place + pieces->later.shift < window)
        return pieces->later.blocks;
    return pieces->earlier.blocks +
           (place < pieces->earlier.shift ? pieces->later.blocks : 0);
}

/* Leave a block whose pieces have all been given. */
static void leave_block(struct split_pieces *pieces)
{
    const struct run *run = &pieces->run;

    pieces->within = 0;
    pieces->block += run->count == 1 || run->stride < pieces->map.stripe_size / 8
                         ? 1
                         : gap_after(pieces, run->offset + pieces->block * run->stride);
}

bool split_piece_next(struct split_pieces *pieces,
                      struct split_piece *piece_out)
{
    const struct run *run = &pieces->run;
    uint64_t start, offset, length;

    while (pieces->block < run->count) {
        if (pieces->within == run->length) {
            leave_block(pieces);
            continue;
        }
        start = run->offset + pieces->block * run->stride;
        offset = layout_map(pieces->map.stripe_size, pieces->map.columns,
                            pieces->column, start + pieces->within,
                            &piece_out->object_offset, &length);
        if (offset >= start + run->length) {
            if (pieces->within == 0 && offset >= run_end(run))
                return false;
            pieces->block =
                next_block(&pieces->map, pieces->column, run, pieces->block + 1);
            pieces->within = 0;
            continue;
        }
        if (length > start + run->length - offset)
            length = start + run->length - offset;
        piece_out->offset = offset;
        piece_out->length = length;
        piece_out->mem = run->mem + pieces->block * (uint64_t)run->mem_stride +
                         (offset - start);
        pieces->within = offset - start + length;
        return true;
    }
    return false;
}

/* The bytes of one run below size. */
static uint64_t run_below(const struct run *run, uint64_t size)
{
    uint64_t full, start, rest = 0;

    if (run->length == 0 || run->count == 0 || run_end(run) <= size)
        return run_bytes(run);
    if (size <= run->offset)
        return 0;
    if (size < run->offset + run->length)
        return size - run->offset;
    /* The first block is whole and the last is not: there is a stride. */
    full = (size - run->offset - run->length) / run->stride + 1;
    start = run->offset + full * run->stride;
    if (size > start)
        rest = size - start;
    return full * run->length + rest;
}

uint64_t split_bytes_below(const struct run *runs, size_t nruns, uint64_t size)
{
    uint64_t bytes = 0;
    size_t i;

    for (i = 0; i < nruns; i++)
        bytes += run_below(&runs[i], size);
    return bytes;
}
