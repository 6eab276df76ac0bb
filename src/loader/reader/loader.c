/* SPDX-License-Identifier: BSD-3-Clause */
/* What the caller sees of a loader that is open. */
#include "loader/reader/priv.h"

#include <errno.h>

/* Give back the batch that the caller has, and have the pump run. */
static int release(struct capstan_loader *loader)
{
    pthread_mutex_lock(&loader->lock);
    loader->released = loader->taken;
    pthread_cond_broadcast(&loader->changed);
    pthread_mutex_unlock(&loader->lock);
    if (loader->is_pumping)
        return 0;
    return pump_start(loader);
}

/* The batch that was taken last, if it has another step. */
static const struct slot *slot_in_use(const struct capstan_loader *loader)
{
    const struct slot *slot;

    if (loader->given == 0)
        return NULL;
    slot = &loader->slots[(loader->taken - 1) % loader->nslots];
    return loader->given < slot->good ? slot : NULL;
}

static int take(struct capstan_loader *loader, const struct slot **slot_out)
{
    double begin = MPI_Wtime(), waited;
    int rc;

    loader->given = 0;
    rc = release(loader);
    if (rc == 0)
        rc = pump_wait(loader, loader->taken);
    waited = MPI_Wtime() - begin;
    loader->stats.wait_seconds += waited;
    if (rc != 0)
        return rc;
    if (loader->stats.steps == 0)
        loader->stats.first_wait_seconds = waited;
    *slot_out = &loader->slots[loader->taken++ % loader->nslots];
    return 0;
}

int capstan_loader_next(struct capstan_loader *loader,
                        struct capstan_batch *batch_out)
{
    const struct slot *slot = slot_in_use(loader);
    const struct slot_step *step;
    int rc = 0;

    if (!loader->is_pumping && loader->note.code != 0)
        return loader->note.code;
    if (slot == NULL)
        rc = take(loader, &slot);
    else
        pump_progress(loader);
    if (rc != 0)
        return rc;
    step = &slot->steps[loader->given];
    *batch_out = (struct capstan_batch){
        .epoch = slot->epoch,
        .step = slot->step + (uint64_t)loader->given++,
        .steps = plan_steps(&loader->plan),
        .count = step->count,
        .samples = slot->samples + step->first,
    };
    loader->stats.steps++;
    loader->stats.samples += step->count;
    loader->stats.bytes += step->bytes;
    return 0;
}

int capstan_loader_keep(struct capstan_loader *loader, void **block_inout,
                        size_t *size_inout)
{
    if (loader->given == 0)
        return -EINVAL;
    return slot_exchange(loader, &loader->slots[(loader->taken - 1) % loader->nslots],
                         block_inout, size_inout);
}

void capstan_loader_progress(struct capstan_loader *loader)
{
    if (loader->is_pumping)
        pump_progress(loader);
}

const char *capstan_loader_error(const struct capstan_loader *loader)
{
    return loader != NULL ? loader->note.text : "no memory for a loader";
}

uint64_t capstan_loader_samples(const struct capstan_loader *loader)
{
    return loader->index.nrows;
}

uint64_t capstan_loader_steps(const struct capstan_loader *loader)
{
    return loader->has_plan ? plan_steps(&loader->plan) : 0;
}

const char *capstan_loader_type(const struct capstan_loader *loader)
{
    return loader->index.type != NULL ? loader->index.type : "";
}

void capstan_loader_stats(struct capstan_loader *loader,
                          struct capstan_loader_stats *stats_out)
{
    *stats_out = loader->stats;
    stats_out->reads = __atomic_load_n(&loader->reads, __ATOMIC_RELAXED);
    stats_out->opens = __atomic_load_n(&loader->opens, __ATOMIC_RELAXED);
}

const char *capstan_loader_name(const struct capstan_loader *loader,
                                uint64_t number)
{
    return index_sample_name(&loader->index, number);
}

uint32_t capstan_loader_index_sum(const struct capstan_loader *loader)
{
    return loader->index.sum;
}
