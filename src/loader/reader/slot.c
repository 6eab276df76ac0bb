/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The batches of one slot.
 *
 *   1. Walk the places of the steps: note which samples are ours, and which files
 *      several ranks want something of.
 *   2. Lay our samples out in memory, by number, so by file and offset; one
 *      that comes twice lies there once. Slots keep their memory, unless it is
 *      so tight that each must have no more than it needs.
 *   3. Open those files, unless they are, and start the reads (read.c).
 *   4. When all reads are over, check the sums that they have not.
 *
 * One read and one agreement serve up to 8 MiB or 8,192 samples of a rank, since
 * a request costs as much as many small samples. By default that takes up to 24
 * MiB a rank. After a failure the steps are read again one by one, so that the
 * error comes in the step that it concerns.
 *
 * Possible failures: no memory, a file that cannot be opened, a read that fails
 * or is short, a wrong sum. A rank that fails in 1 or 2 takes part in 3 all the
 * same, with nothing to read. A failed read of several steps is repeated step by
 * step, so that the program gets every batch before the one that fails.
 */
#include "loader/reader/priv.h"

#include "base/array.h"
#include "base/crc32c.h"
#include "base/log.h"
#include "base/mem.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#define NO_STEP UINT32_MAX

void slot_fini(struct slot *slot)
{
    files_close(&slot->files);
    files_close(&slot->alone);
    free(slot->samples);
    free(slot->which);
    free(slot->order);
    free(slot->at);
    free(slot->uses);
    free(slot->steps);
    free(slot->memory);
    reads_fini(&slot->reads);
    independent_fini(&slot->independent);
}

int slot_init(const struct capstan_loader *loader, struct slot *slot)
{
    uint64_t count = plan_share_max(&loader->plan) * loader->steps_max;

    slot->steps = mem_calloc(loader->steps_max, sizeof(*slot->steps));
    slot->samples = mem_calloc(count, sizeof(*slot->samples));
    slot->which = mem_calloc(count, sizeof(*slot->which));
    slot->order = mem_calloc(count, sizeof(*slot->order));
    slot->at = mem_calloc(count, sizeof(*slot->at));
    slot->uses = mem_calloc(count, sizeof(*slot->uses));
    if (slot->steps == NULL || slot->samples == NULL || slot->which == NULL ||
        slot->order == NULL || slot->at == NULL || slot->uses == NULL)
        return -ENOMEM;
    return 0;
}

static int by_file(const void *left, const void *right)
{
    const struct touch *a = left, *b = right;

    return (a->file > b->file) - (a->file < b->file);
}

/* Which files are to be read together: those that several ranks want something
 * of, or all where a source reads. @return how many; they are in loader->files.
 */
static uint32_t find_shared(struct capstan_loader *loader, uint64_t count)
{
    const struct touch *touches = loader->touches;
    uint32_t shared = 0;

    qsort(loader->touches, count, sizeof(*touches), by_file);
    for (uint64_t i = 0, past; i < count; i = past) {
        bool is_shared = loader->source != NULL ||
                         (loader->options.group > 1 && loader->ranks > 1);

        for (past = i; past < count && touches[past].file == touches[i].file;
             past++)
            is_shared |= touches[past].rank != touches[i].rank;
        if (is_shared)
            loader->files[shared++] = touches[i].file;
    }
    return shared;
}

/* Step 1, where ranks read together. @return as find_shared(). */
static uint32_t walk_step(struct capstan_loader *loader, uint64_t step)
{
    struct plan_slice all = plan_step(&loader->plan, step);
    struct plan_shares shares = plan_shares(&loader->plan, all);

    for (uint64_t i = 0; i < all.count; i++) {
        uint64_t number = plan_sample(&loader->plan, all.first + i);

        loader->touches[i] =
            (struct touch){.file = index_file_of(&loader->index, number),
                           .rank = plan_shares_rank(&shares, all.first + i)};
    }
    return find_shared(loader, all.count);
}

/* List our samples of the slot's n-th step. @return the memory that they take. */
static uint64_t list_step(struct capstan_loader *loader, struct slot *slot, int n)
{
    struct plan_slice own = plan_rank_step(&loader->plan, slot->step + (uint64_t)n,
                                           (uint32_t)loader->rank);
    struct slot_step *step = &slot->steps[n];
    struct capstan_sample *samples;
    uint64_t need = 0;

    *step = (struct slot_step){
        .first = n > 0 ? step[-1].first + step[-1].count : 0, .count = own.count};
    samples = slot->samples + step->first;
    for (uint64_t i = 0; i < own.count; i++) {
        samples[i] = (struct capstan_sample){
            .number = plan_sample(&loader->plan, own.first + i),
            .is_padding = own.first + i >= loader->index.nrows,
        };
        __builtin_prefetch(&loader->index.rows[samples[i].number]);
    }
    for (uint64_t i = 0; i < own.count; i++) {
        samples[i].length = loader->index.rows[samples[i].number].length;
        need += slot_aligned(samples[i].length);
    }
    return need;
}

/* The first slot has one step, so that it comes soon; each may have twice as many
 * as the last. */
int slot_offer(struct capstan_loader *loader, struct slot *slot)
{
    uint64_t most = plan_steps(&loader->plan) - slot->step, need;
    int count = 1;

    if (most > loader->steps_max)
        most = loader->steps_max;
    if (most > 2 * loader->steps_last)
        most = 2 * loader->steps_last;
    if (loader->plan.epoch != slot->epoch)
        plan_set_epoch(&loader->plan, slot->epoch);
    need = list_step(loader, slot, 0);
    for (; (uint64_t)count < most && need < loader->slot_bytes; count++) {
        need += list_step(loader, slot, count);
        if (need > loader->slot_bytes)
            break;
    }
    return count;
}

uint64_t slot_aligned(uint64_t length)
{
    return (length + SAMPLE_ALIGN - 1) / SAMPLE_ALIGN * SAMPLE_ALIGN;
}

/* Samples that come twice are counted twice. */
uint64_t slot_need(struct capstan_loader *loader, uint64_t epoch, uint64_t step)
{
    struct plan *plan = &loader->plan;
    uint64_t most = 0;

    if (plan->epoch != epoch)
        plan_set_epoch(plan, epoch);
    for (uint32_t rank = 0; rank < plan->shape.ranks;
         rank += plan->shape.group) {
        struct plan_slice slice = plan_rank_step(plan, step, rank);
        uint64_t need = 0;

        for (uint64_t i = 0; i < slice.count; i++) {
            uint64_t number = plan_sample(plan, slice.first + i);

            need += slot_aligned(loader->index.rows[number].length);
        }
        if (need > most)
            most = need;
    }
    return most;
}

static void drop_memory(struct capstan_loader *loader, struct slot *slot)
{
    free(slot->memory);
    loader->memory_used -= slot->memory_size;
    slot->memory = NULL;
    slot->memory_size = 0;
}

/* Of all slots whose batches the caller has given back, and of this one. */
static void drop_unused(struct capstan_loader *loader)
{
    for (uint32_t i = 0; i < loader->nslots; i++) {
        bool is_used = false;

        for (uint64_t n = loader->kept; n < loader->started; n++)
            is_used |= n % loader->nslots == i;
        if (!is_used)
            drop_memory(loader, &loader->slots[i]);
    }
}

/* Batches differ in size. With room to spare, new memory is soon needed no more, and
 * the blocks that capstan_loader_keep() exchanges fit each other. */
static size_t with_room(const struct capstan_loader *loader, size_t need)
{
    size_t size = SAMPLE_ALIGN;

    while (size < need)
        size += slot_aligned(size / 4);
    return size <= loader->options.memory_max / loader->nslots ? size : need;
}

static void have_memory(struct capstan_loader *loader, struct slot *slot,
                        size_t need)
{
    if (loader->is_tight)
        drop_unused(loader);
    if (need <= slot->memory_size)
        return;
    drop_memory(loader, slot);
    if (loader->memory_used + need > loader->options.memory_max) {
        note_set(&slot->note, -ENOMEM,
                 "rank %d: a batch of %zu bytes is more than memory_max, %llu",
                 loader->rank, need,
                 (unsigned long long)loader->options.memory_max);
        return;
    }
    if (!loader->is_tight)
        need = with_room(loader, need);
    slot->memory = mem_pages(need);
    slot->memory_size = slot->memory != NULL ? need : 0;
    loader->memory_used += slot->memory_size;
    if (slot->memory == NULL)
        note_set(&slot->note, -ENOMEM, "rank %d: no memory for a batch of %zu",
                 loader->rank, need);
}

static uint64_t count_samples(const struct slot *slot)
{
    const struct slot_step *last = &slot->steps[slot->nsteps - 1];

    return last->first + last->count;
}

/* Step 2: the numbers that we want, each once, ascending, and memory for them.
 */
static void lay_out(struct capstan_loader *loader, struct slot *slot)
{
    uint64_t count = count_samples(slot), unique = 0;

    for (uint64_t i = 0; i < count; i++)
        slot->order[i] = slot->samples[i].number;
    qsort(slot->order, count, sizeof(*slot->order), array_by_number);
    slot->size = 0;
    for (uint64_t i = 0; i < count; i++) {
        if (i > 0 && slot->order[i] == slot->order[i - 1])
            continue;
        slot->order[unique] = slot->order[i];
        slot->uses[unique] = (struct slot_use){.first_step = NO_STEP};
        slot->at[unique++] = slot->size;
        slot->size += slot_aligned(loader->index.rows[slot->order[i]].length);
    }
    have_memory(loader, slot, slot->size);
    slot->nunique = slot->note.code == 0 ? unique : 0;
}

/* Find the samples of a step, which come in the plan's order, among them. */
static void note_uses(struct slot *slot, uint32_t n)
{
    struct slot_step *step = &slot->steps[n];

    for (uint64_t i = 0; i < step->count; i++) {
        const struct capstan_sample *sample = &slot->samples[step->first + i];
        const uint64_t *found = bsearch(&sample->number, slot->order, slot->nunique,
                                        sizeof(*slot->order), array_by_number);
        struct slot_use *use = &slot->uses[found - slot->order];

        slot->which[step->first + i] = (uint32_t)(found - slot->order);
        if (use->first_step == NO_STEP || use->last_step != n)
            step->bytes += sample->length;
        if (use->first_step == NO_STEP)
            use->first_step = n;
        use->last_step = n;
    }
}

/* Where samples lie that have no bytes, if no other has any. */
alignas(SAMPLE_ALIGN) static const unsigned char nothing[SAMPLE_ALIGN];

/* Tell the samples where they lie: the start of the reads has settled that. */
static void point(struct slot *slot)
{
    for (uint64_t i = 0; i < count_samples(slot) && slot->nunique > 0; i++)
        slot->samples[i].data =
            slot->memory != NULL ? slot->memory + slot->at[slot->which[i]] : nothing;
}

void slot_start(struct capstan_loader *loader, struct slot *slot)
{
    uint32_t nfiles =
        loader->options.is_independent ? 0 : walk_step(loader, slot->step);

    slot->note.code = 0;
    slot->note.is_timeout = false;
    slot->is_kept = false;
    slot->good = 0;
    slot->until = slot->nsteps;
    lay_out(loader, slot);
    for (int n = 0; n < slot->nsteps && slot->nunique > 0; n++)
        note_uses(slot, (uint32_t)n);
    if (files_open(loader, &slot->files, loader->files, nfiles,
                   loader->started + 1, &slot->note) == 0)
        reads_start(loader, slot, loader->files, nfiles);
    point(slot);
    loader->prefetch.lag = loader->options.depth * (uint32_t)slot->nsteps;
    file_cache_prefetch(loader, slot->step);
}

int slot_exchange(const struct capstan_loader *loader, struct slot *slot,
                  void **block_inout, size_t *size_inout)
{
    size_t size = slot->memory_size;
    bool fits = *block_inout != NULL && *size_inout >= size;
    void *other;

    if (slot->is_kept || slot->size == 0)
        return -EINVAL;
    if (slot->nunique != count_samples(slot))
        return -EBUSY;
    if (size > loader->options.memory_max / (loader->nslots + CAPSTAN_KEPT_MAX))
        return -ENOMEM;
    other = fits ? *block_inout : mem_pages(size);
    if (other == NULL)
        return -ENOMEM;
    if (!fits)
        free(*block_inout);
    *block_inout = slot->memory;
    *size_inout = slot->memory_size;
    slot->memory = other;
    slot->is_kept = true;
    return 0;
}

/* Could reading step by step bring batches that lie before the failure? */
static bool may_narrow(const struct slot *slot)
{
    return slot->until - slot->good > 1 && slot->nunique > 0 &&
           !slot->note.is_timeout;
}

bool slot_test(struct capstan_loader *loader, struct slot *slot)
{
    while (reads_test(loader, slot)) {
        if (slot->note.code == 0)
            slot->good = slot->until;
        else if (!may_narrow(slot))
            return true;
        if (slot->good == slot->nsteps)
            return true;
        slot->note.code = 0;
        slot->until = slot->good + 1;
        reads_start_own(loader, slot, NULL, 0);
    }
    return false;
}

static void say_wrong(const struct capstan_loader *loader, struct slot *slot,
                      uint64_t number, uint32_t sum)
{
    const struct index_row *row = &loader->index.rows[number];
    uint32_t file = index_file_of(&loader->index, number);
    char why[FILES_WHY_SIZE], place[64] = "put together of pieces";

    if (index_pieces(&loader->index, row) == NULL)
        snprintf(place, sizeof(place), "offset %llu",
                 (unsigned long long)row->offset);
    files_explain(loader, slot, file, why);
    note_set(&slot->note, -EBADMSG,
             "%s/%s: sample %llu (%s, length %u) sums to %08x, in the index to "
             "%08x%s",
             loader->dataset, index_name(&loader->index, file),
             (unsigned long long)number, place, row->length, sum, row->crc32c,
             why);
}

static void tolerate(struct capstan_loader *loader, uint64_t number)
{
    loader->is_tolerating = true;
    log_warn("%s: sample %llu differs from its CRC32C: the data were changed after "
             "they were indexed, or are damaged. Unchecked, ranks may now mix "
             "versions",
             loader->dataset, (unsigned long long)number);
}

/* Step 4. */
void slot_check(struct capstan_loader *loader, struct slot *slot)
{
    const struct index *index = &loader->index;

    for (uint64_t i = 0; i < slot->nunique && !loader->is_tolerating; i++) {
        const struct index_row *row = &index->rows[slot->order[i]];
        const struct slot_use *use = &slot->uses[i];
        uint32_t sum;

        if (use->has_matched || (int)use->first_step >= slot->good)
            continue;
        sum = crc32c(0, slot->memory + slot->at[i], row->length);
        if (sum == row->crc32c)
            continue;
        if (loader->options.is_unchecked) {
            tolerate(loader, slot->order[i]);
            return;
        }
        slot->good = (int)use->first_step;
        slot->note.code = 0; /* that was of a later step */
        say_wrong(loader, slot, slot->order[i], sum);
    }
}
