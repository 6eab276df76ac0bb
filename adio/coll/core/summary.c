/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The operator is associative and keeps rank order (it is not commutative):
 * that is what lets it see "rank r ends before rank r + 1 begins" in O(1)
 * memory, where a gather of bounds would take O(ranks). Hints and layout are
 * those of the lowest rank, so ranks given different hints do not part ways.
 *
 * Possible failure modes: none.
 */
#include "adio/coll/core/summary.h"

#include "base/number.h"
#include "base/rng.h"

#include <string.h>

#define SKETCHED 32 /* lists, about: few enough that their bits seldom meet */
#define SEAMS_MAX (1u << 20)
#define SCATTERED_COPY 1024 /* bytes: storage spends longer on naming less */

/*
 * Compute a run's part of a sum that tells whether the blocks of all ranks
 * cover their range exactly once. Summed over all blocks, mix(end) - mix(begin)
 * telescopes to that of the whole range exactly when every inner boundary is an
 * end as often as a begin, that is, when as many blocks cover either side of
 * it. (A false match has a chance of 1 in 2^64.)
 */
static uint64_t seams_of(const struct run *run)
{
    uint64_t sum = 0;

    for (uint64_t i = 0; i < run->count; i++) {
        uint64_t begin = run->offset + i * run->stride;

        sum += rng_mix(begin + run->length) - rng_mix(begin);
    }
    return sum;
}

static bool is_tiled(const struct coll_summary *all)
{
    return all->seams == rng_mix(all->end) - rng_mix(all->begin);
}

bool coll_has_no_holes(const struct coll_summary *all)
{
    return all->longest == all->end - all->begin || is_tiled(all);
}

bool coll_is_scattered(const struct coll_summary *sum)
{
    return sum->copies > 16 * sum->blocks &&
           sum->bytes / sum->copies < SCATTERED_COPY;
}

static uint64_t pages_of(const struct run *run)
{
    if (run->count > 1 && run->stride - run->length >= COLL_PAGE)
        return run->count * ((run->length + COLL_PAGE - 1) / COLL_PAGE);
    return (run_end(run) - 1) / COLL_PAGE - run->offset / COLL_PAGE + 1;
}

/* Hash about each page on which a block begins. */
static uint64_t least_hash_of(const struct run *run)
{
    uint64_t hash = UINT64_MAX, last = run_end(run) - run->length;

    for (uint64_t at = run->offset; at <= last;
         at += greatest(run->stride, COLL_PAGE))
        hash = least(hash, rng_mix(~(at / COLL_PAGE)));
    return hash;
}

void coll_summary_clear(struct coll_summary *sum)
{
    sum->begin = sum->reach = sum->least_hash = UINT64_MAX;
    sum->end = sum->bytes = sum->blocks = sum->copies = sum->pages = 0;
    sum->hulls = sum->most = sum->asking = sum->seams = sum->longest = 0;
    sum->is_ordered = true;
}

void coll_summary_add(struct coll_summary *sum, const struct run *run)
{
    struct run file = *run;

    if (file.stride == file.length) { /* only memory has gaps */
        file.length *= file.count;
        file.count = 1;
    }
    sum->copies += run->count;
    sum->blocks += file.count - (sum->asking && file.offset == sum->end);
    sum->pages += pages_of(&file) -
                  (file.offset / COLL_PAGE == (sum->end - 1) / COLL_PAGE);
    sum->begin = least(sum->begin, file.offset);
    sum->end = greatest(sum->end, run_end(&file));
    sum->hulls = sum->end - sum->begin;
    sum->most = sum->bytes += run_bytes(&file);
    sum->least_hash = least(sum->least_hash, least_hash_of(&file));
    sum->longest = greatest(sum->longest, file.length);
    /* Where counting seams would cost more than it may save: no sum. */
    sum->seams += file.count <= SEAMS_MAX ? seams_of(&file) : 1;
    sum->asking = 1;
}

uint64_t coll_summary_describe(struct coll_summary *sum,
                               const struct coll_list *mine)
{
    uint64_t shape = coll_list_shape(mine);

    coll_summary_clear(sum);
    for (size_t i = 0; i < mine->n; i++)
        coll_summary_add(sum, &mine->runs[i]);
    sum->runs = mine->n;
    sum->hash = rng_mix(shape ^ sum->begin);
    sum->is_alike = sum->is_ordered = true;
    sum->first_begin = sum->begin;
    sum->last_byte = sum->end > 0 ? sum->end - 1 : 0;
    return shape;
}

/* The hash decides whether a list is sampled, so lists that share it go together. */
void coll_summary_sketch(struct coll_summary *sum, int nlists)
{
    uint64_t hash = rng_mix(sum->least_hash);

    memset(sum->sketch, 0, sizeof(sum->sketch));
    sum->sketched = sum->asking && (hash >> 32) % (unsigned)nlists < SKETCHED;
    sum->sketch[hash / 64 % COLL_SKETCH_WORDS] = sum->sketched << hash % 64;
}

/* Merge `left`, the summary of the lower ranks, into `right`. */
static void combine(const struct coll_summary *left, struct coll_summary *right)
{
    struct coll_summary both = *left; /* its hints and layout stay */

    both.is_alike = left->is_alike && right->is_alike &&
                    left->hash == right->hash && left->begin == right->begin &&
                    left->end == right->end;
    both.is_ordered =
        left->is_ordered && right->is_ordered &&
        (left->asking == 0 || right->asking == 0 || left->end <= right->begin);
    both.is_ahead = left->is_ahead && right->is_ahead;
    both.is_moved = left->is_moved && right->is_moved;
    both.is_tangled = left->is_tangled || right->is_tangled;
    both.is_same = left->is_same && right->is_same;
    both.has_ring = left->has_ring && right->has_ring;
    both.begin = least(both.begin, right->begin);
    both.end = greatest(both.end, right->end);
    both.bytes += right->bytes;
    both.blocks += right->blocks;
    both.copies += right->copies;
    both.pages += right->pages;
    both.hulls += right->hulls;
    both.most = greatest(both.most, right->most);
    both.reach = least(both.reach, right->reach);
    both.seams += right->seams;
    both.runs = greatest(both.runs, right->runs);
    both.longest = greatest(both.longest, right->longest);
    for (int i = 0; i < COLL_SKETCH_WORDS; i++)
        both.sketch[i] |= right->sketch[i];
    both.sketched += right->sketched;
    both.asking += right->asking;
    both.failing = least(both.failing, right->failing);
    both.is_interleaved = left->is_interleaved || right->is_interleaved ||
                          right->first_begin < left->last_byte;
    both.last_byte = right->last_byte;
    *right = both;
}

void coll_summary_combine(void *left, void *right_inout, int *len,
                          MPI_Datatype *type)
{
    const struct coll_summary *in = left;
    struct coll_summary *inout = right_inout;

    for (int i = 0; i < *len; i++)
        combine(&in[i], &inout[i]);
}

bool coll_is_disjoint(const struct coll_summary *all)
{
    return (all->is_ordered || is_tiled(all)) && !all->is_tangled;
}
