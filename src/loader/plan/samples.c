/* SPDX-License-Identifier: BSD-3-Clause */
/* capstan_samples_*: sample order and extents for callers that do the I/O. */
#include "loader/plan/prefetch.h"

#include "loader/format/span.h"
#include "loader/plan/stale.h"

#include "base/crc32c.h"
#include "base/mem.h"

#include <errno.h>
#include <stdlib.h>

#define BATCH_A_RANK 32u
#define WINDOW_DEFAULT 8u
#define DEPTH_DEFAULT 2u

struct capstan_samples {
    struct index index;
    struct plan plan;
    struct prefetch prefetch;
    uint32_t *weights;
    uint32_t rank;
    uint64_t steps_at_once;
    struct capstan_extent *extents;
    size_t room;
};

static int make_plan(struct capstan_samples *samples,
                     const struct capstan_loader_options *options,
                     uint32_t ranks)
{
    struct plan_shape shape = {
        .batch = BATCH_A_RANK * (uint64_t)ranks,
        .tail = CAPSTAN_TAIL_EACH,
        .window = WINDOW_DEFAULT,
        .ranks = ranks,
        .group = 1,
        .weights = samples->weights,
    };
    int rc;

    samples->prefetch.rank = samples->rank;
    if (options != NULL) {
        samples->prefetch.lag =
            options->depth > 0 ? options->depth : DEPTH_DEFAULT;
        samples->prefetch.first_epoch = options->epoch;
        samples->prefetch.epochs = options->epochs;
        shape.seed = options->seed;
        shape.shuffle = options->shuffle;
        shape.tail = options->tail;
        if (options->batch > 0)
            shape.batch = options->batch;
        if (options->window > 0)
            shape.window = options->window;
        if (options->group > 0)
            shape.group = options->group;
    }
    if ((unsigned)shape.shuffle > CAPSTAN_SHUFFLE_NONE ||
        (unsigned)shape.tail > CAPSTAN_TAIL_EACH || shape.batch > UINT32_MAX)
        return -EINVAL;
    rc = plan_init(&samples->plan, &samples->index, &shape);
    if (rc == 0 && options != NULL && plan_steps(&samples->plan) == 0)
        return -EINVAL;
    samples->steps_at_once =
        rc == 0 && options != NULL
            ? prefetch_steps_max(&samples->plan, samples->prefetch.lag,
                                 options->files_max)
            : 1;
    return rc;
}

/* Create a capstan_samples and its plan. Takes the index, also on failure. */
static int create(struct index *index,
                  const struct capstan_loader_options *options, uint32_t rank,
                  uint32_t ranks, struct capstan_samples **samples_out)
{
    struct capstan_samples *samples = mem_calloc(1, sizeof(*samples));
    int rc = 0;

    if (samples == NULL) {
        index_fini(index);
        return -ENOMEM;
    }
    samples->index = *index;
    if (samples->index.format == INDEX_HDF5)
        rc = -ENOTSUP;
    else if (rank >= ranks || samples->index.nrows == 0)
        rc = -EINVAL;
    samples->rank = rank;
    samples->weights = mem_calloc((size_t)ranks + 1, sizeof(*samples->weights));
    if (rc == 0 && samples->weights == NULL)
        rc = -ENOMEM;
    for (uint32_t i = 0; rc == 0 && i < ranks; i++)
        samples->weights[i] = 1;
    if (rc == 0)
        rc = make_plan(samples, options, ranks);
    if (rc == 0)
        *samples_out = samples;
    else
        capstan_samples_close(&samples);
    return rc;
}

int capstan_samples_open(const void *index, size_t size,
                         const struct capstan_loader_options *options,
                         uint32_t rank, uint32_t ranks,
                         struct capstan_samples **samples_out)
{
    struct index decoded;
    int rc = index_decode(index, size, &decoded);

    return rc != 0 ? rc : create(&decoded, options, rank, ranks, samples_out);
}

size_t capstan_samples_room(size_t size)
{
    return INDEX_ROOM(size);
}

int capstan_samples_prepare(void *memory, size_t size)
{
    struct index index;
    uint32_t longest;
    int rc = index_settle(memory, size);

    if (rc != 0)
        return rc;
    index_attach(memory, &index);
    return index_check(&index, 0, index.nrows, &longest);
}

int capstan_samples_attach(const void *memory,
                           const struct capstan_loader_options *options,
                           uint32_t rank, uint32_t ranks,
                           struct capstan_samples **samples_out)
{
    struct index index;

    index_attach((void *)(uintptr_t)memory, &index);
    return create(&index, options, rank, ranks, samples_out);
}

int capstan_samples_check_sources(const struct capstan_samples *samples,
                                  const struct capstan_sources *where,
                                  char text[CAPSTAN_SOURCES_TEXT_MAX])
{
    return stale_check(&samples->index, where, text);
}

void capstan_samples_close(struct capstan_samples **samples_p)
{
    struct capstan_samples *samples = *samples_p;

    if (samples == NULL)
        return;
    *samples_p = NULL;
    plan_fini(&samples->plan);
    index_fini(&samples->index);
    free(samples->weights);
    free(samples->extents);
    free(samples);
}

uint64_t capstan_samples_count(const struct capstan_samples *samples)
{
    return samples->index.nrows;
}

uint64_t capstan_samples_steps(const struct capstan_samples *samples)
{
    return plan_steps(&samples->plan);
}

size_t capstan_samples_share(const struct capstan_samples *samples)
{
    return plan_share_max(&samples->plan);
}

uint64_t capstan_samples_steps_at_once(const struct capstan_samples *samples)
{
    return samples->steps_at_once;
}

int capstan_samples_step(struct capstan_samples *samples, uint64_t epoch,
                         uint64_t step, struct capstan_sample *list,
                         size_t *count_out)
{
    struct plan *plan = &samples->plan;
    struct plan_slice own;

    if (step >= plan_steps(plan))
        return -EINVAL;
    if (plan->epoch != epoch)
        plan_set_epoch(plan, epoch);
    own = plan_rank_step(plan, step, samples->rank);
    for (uint64_t i = 0; i < own.count; i++) {
        uint64_t place = own.first + i, number = plan_sample(plan, place);

        list[i] = (struct capstan_sample){
            .number = number,
            .length = samples->index.rows[number].length,
            .is_padding = place >= samples->index.nrows,
        };
    }
    *count_out = own.count;
    return 0;
}

int64_t capstan_samples_prefetch(struct capstan_samples *samples, uint64_t step)
{
    uint32_t file;

    if (step < plan_steps(&samples->plan) &&
        prefetch_next(&samples->prefetch, &samples->plan, step, &file))
        return file;
    return -1;
}

int capstan_samples_lengths(const struct capstan_samples *samples,
                            struct capstan_sample *list, size_t count)
{
    for (size_t i = 0; i < count; i++)
        if (list[i].number >= samples->index.nrows)
            return -EINVAL;
    for (size_t i = 0; i < count; i++)
        list[i].length = samples->index.rows[list[i].number].length;
    return 0;
}

static int by_place(const void *left, const void *right)
{
    const struct capstan_extent *a = left, *b = right;

    if (a->file != b->file)
        return a->file < b->file ? -1 : 1;
    return (a->offset > b->offset) - (a->offset < b->offset);
}

/* Append an extent for each span. @return 0 or -ENOMEM. */
static int add_extents(struct capstan_samples *samples, size_t *used,
                       const struct spans *spans, uint32_t file, void *memory)
{
    if (mem_reserve(&samples->extents, &samples->room, *used + spans->count,
                    sizeof(*samples->extents)) != 0)
        return -ENOMEM;
    for (size_t i = 0; i < spans->count; i++)
        samples->extents[(*used)++] = (struct capstan_extent){
            .offset = spans->list[i].from,
            .length = spans->list[i].length,
            .memory = (char *)memory + spans->list[i].to,
            .file = file,
        };
    return 0;
}

int capstan_samples_extents(struct capstan_samples *samples,
                            const struct capstan_sample *list, size_t count,
                            const struct capstan_extent **extents_out,
                            size_t *nextents_out)
{
    const struct index *index = &samples->index;
    struct spans spans = {.list = NULL};
    size_t used = 0;
    int rc = 0;

    for (size_t i = 0; rc == 0 && i < count; i++) {
        unsigned char *memory = (unsigned char *)(uintptr_t)list[i].data;

        spans.count = 0;
        rc = spans_add(&spans, index, &index->rows[list[i].number], memory, 0);
        if (rc == 0)
            rc = add_extents(samples, &used, &spans,
                             index_file_of(index, list[i].number), memory);
    }
    spans_fini(&spans);
    if (rc != 0)
        return rc;
    if (used > 0)
        qsort(samples->extents, used, sizeof(*samples->extents), by_place);
    *extents_out = samples->extents;
    *nextents_out = used;
    return 0;
}

void capstan_samples_sums(const struct capstan_samples *samples,
                          const struct capstan_sample *list, size_t count,
                          uint32_t *sums_out)
{
    for (size_t i = 0; i < count; i++)
        sums_out[i] = samples->index.rows[list[i].number].crc32c;
}

int capstan_samples_check(const struct capstan_samples *samples,
                          const struct capstan_sample *list, size_t count,
                          size_t *wrong_out)
{
    for (size_t i = 0; i < count; i++)
        if (crc32c(0, list[i].data, list[i].length) !=
            samples->index.rows[list[i].number].crc32c) {
            *wrong_out = i;
            return -EBADMSG;
        }
    return 0;
}

const char *capstan_samples_file(const struct capstan_samples *samples,
                                 uint64_t file)
{
    return file < samples->index.nfiles
               ? index_name(&samples->index, (uint32_t)file)
               : NULL;
}

const char *capstan_samples_name(const struct capstan_samples *samples,
                                 uint64_t number)
{
    return index_sample_name(&samples->index, number);
}

const char *capstan_samples_type(const struct capstan_samples *samples)
{
    return samples->index.type != NULL ? samples->index.type : "";
}
