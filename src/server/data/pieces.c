/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: pieces_next() decodes a run when it has none, maps the next
 * byte of the current block to the first byte at or behind it that lies on our
 * column, and yields what follows up to the end of stripe, block or limit.
 *
 * When the rest of a block holds no byte of ours, the next block that does is
 * computed: blocks start at x, x + stride, x + 2 * stride ... modulo the row
 * (stripe_size * columns), and block k touches our stripe when its start falls
 * into a window of stripe_size + length - 1 residues. The smallest such k comes
 * from pieces_first_multiple(), so that a vector of a billion blocks of which
 * none is ours costs microseconds.
 *
 * Possible failure modes are: a run that cannot be decoded, or whose memory
 * leaves the span that the client registered. Both are found before the first
 * piece of that run.
 */
#include "server/data/pieces.h"

#include "base/err.h"
#include "base/inode.h"
#include "base/number.h"
#include "base/stride.h"

int pieces_init(struct pieces *pieces, const struct pieces_config *config,
                uint64_t limit)
{
    if (config->stripe_size < STRIPE_SIZE_MIN ||
        config->stripe_size > STRIPE_SIZE_MAX || config->columns == 0 ||
        config->columns > LAYOUT_WIDTH_MAX || config->column >= config->columns)
        return -EINVAL;
    *pieces = (struct pieces){
        .config = *config,
        .limit = limit,
        .at = config->runs.data,
    };
    return 0;
}

void pieces_init_extents(struct pieces *pieces, struct proto_bytes extents,
                         uint64_t span)
{
    *pieces = (struct pieces){
        .config = {.runs = extents, .span = span, .has_extents = true},
        .at = extents.data,
    };
}

static int next_extent(struct pieces *pieces, struct piece *piece_out)
{
    const struct pieces_config *config = &pieces->config;
    struct proto_extent extent;
    int rc = proto_extent_decode(&pieces->at,
                                 config->runs.data + config->runs.len, &extent);

    if (rc != 0)
        return rc;
    if (extent.mem + extent.length > config->span)
        return -EFAULT;
    *piece_out = (struct piece){.object = extent.offset,
                                .mem = extent.mem,
                                .length = extent.length,
                                .ino = extent.ino};
    return 0;
}

/* Does every block of a decoded run stay within the span? The decoder has
 * checked that no sum or product of its fields overflows. */
static bool is_within_span(const struct run *run, uint64_t span)
{
    uint64_t last = run->mem + (run->count - 1) * (uint64_t)run->mem_stride;
    uint64_t top = run->mem > last ? run->mem : last;

    return span == PIECES_NO_SPAN || (top <= span && run->length <= span - top);
}

static int load_run(struct pieces *pieces)
{
    const struct proto_bytes *runs = &pieces->config.runs;
    struct run run;
    int rc;

    rc = proto_run_decode(&pieces->state, &pieces->at, runs->data + runs->len,
                          &run);
    if (rc != 0)
        return rc;
    if (!is_within_span(&run, pieces->config.span))
        return -EFAULT;
    pieces->run = run;
    pieces->block = 0;
    pieces->done = 0;
    return 0;
}

static bool is_in_stripe(const struct pieces *pieces, uint64_t at)
{
    return at - pieces->stripe_at < pieces->stripe_left;
}

/* The first byte at or behind `at` on our column, as layout_map(). */
static uint64_t map(struct pieces *pieces, uint64_t at, uint64_t *object_out,
                    uint64_t *in_stripe_out)
{
    const struct pieces_config *config = &pieces->config;

    if (!is_in_stripe(pieces, at)) {
        at = layout_map(config->stripe_size, config->columns, config->column,
                        at, object_out, in_stripe_out);
        pieces->stripe_at = at;
        pieces->stripe_left = *in_stripe_out;
        pieces->stripe_object = *object_out;
        return at;
    }
    *object_out = pieces->stripe_object + (at - pieces->stripe_at);
    *in_stripe_out = pieces->stripe_left - (at - pieces->stripe_at);
    return at;
}

/* The rest of the current block is not ours: go to the next that is. */
static void skip_blocks(struct pieces *pieces)
{
    struct run *run = &pieces->run;
    uint64_t left = run->count - 1 - pieces->block;
    uint64_t start, skip;

    pieces->done = 0;
    if (left == 0) {
        run->count = 0;
        return;
    }
    pieces->block++;
    start = run->offset + pieces->block * run->stride;
    if (is_in_stripe(pieces, start))
        return;
    skip = stride_to_column(pieces->config.stripe_size, pieces->config.columns,
                            pieces->config.column, run, start);
    if (skip >= left)
        run->count = 0;
    else
        pieces->block += skip;
}

/* Yield from the current block, or move on. @return true: *piece_out is set. */
static bool step(struct pieces *pieces, struct piece *piece_out)
{
    struct run *run = &pieces->run;
    uint64_t start = run->offset + pieces->block * run->stride;
    uint64_t at, object, in_stripe;

    if (pieces->done == run->length) {
        skip_blocks(pieces);
        return false;
    }
    at = map(pieces, start + pieces->done, &object, &in_stripe);
    if (at >= start + run->length) {
        skip_blocks(pieces);
        return false;
    }
    if (object >= pieces->limit && pieces->done == 0) {
        run->count = 0; /* no later block begins lower */
        return false;
    }
    if (object >= pieces->limit) {
        skip_blocks(pieces);
        return false;
    }
    piece_out->ino = 0;
    piece_out->object = object;
    piece_out->mem =
        run->mem + pieces->block * (uint64_t)run->mem_stride + (at - start);
    piece_out->length =
        least(least(in_stripe, start + run->length - at), pieces->limit - object);
    pieces->done = at - start + piece_out->length;
    return true;
}

uint64_t pieces_repeats(const struct pieces *pieces, const struct piece *last)
{
    const struct run *run = &pieces->run;
    uint64_t end = least(pieces->stripe_object + pieces->stripe_left, pieces->limit);

    if (last->length != run->length || run->stride < run->length)
        return 0;
    return least(run->count - 1 - pieces->block,
                 (end - last->object - last->length) / run->stride);
}

int pieces_next(struct pieces *pieces, struct piece *piece_out)
{
    int rc;

    if (pieces->config.has_extents)
        return next_extent(pieces, piece_out);
    for (;;) {
        if (pieces->run.count == 0) {
            rc = load_run(pieces);
            if (rc != 0)
                return rc;
        }
        if (step(pieces, piece_out))
            return 0;
    }
}
