/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Positions count files in the order of their use, and run on into the next
 * epoch. Where windows are shorter than `lag` steps nothing is prefetched: the
 * reads are further ahead already.
 */
#include "loader/plan/prefetch.h"

#include "base/number.h"

/* Return the position of the first file of a step's window. */
static uint64_t position_of(const struct plan *plan, uint64_t step)
{
    uint64_t place = plan_step(plan, step).first, window = plan->shape.window;

    if (plan->shape.shuffle == CAPSTAN_SHUFFLE_NONE)
        return index_file_of(plan->index, place) / window * window;
    return plan_window_of(plan, place) * window;
}

/* Return the position after the end of the window that follows a step's. */
static uint64_t end_of(const struct prefetch *prefetch, const struct plan *plan,
                       uint64_t step)
{
    uint64_t files = plan->index->nfiles, window = plan->shape.window;
    uint64_t next = position_of(plan, step) + window;

    if (next < files)
        return next + window < files ? next + window : files;
    if (plan->epoch + 1 - prefetch->first_epoch == prefetch->epochs)
        return files;
    return files + (window < files ? window : files);
}

bool prefetch_next(struct prefetch *prefetch, const struct plan *plan,
                   uint64_t step, uint32_t *file_out)
{
    uint64_t files = plan->index->nfiles, end;
    bool is_first = prefetch->next == 0;

    if (plan->shape.shuffle == CAPSTAN_SHUFFLE_FULL)
        return false;
    if (is_first)
        prefetch->oldest = step;
    if (prefetch->epoch != plan->epoch && !is_first) {
        if (step < prefetch->lag)
            return false; /* the last epoch's files are still in use */
        prefetch->next = prefetch->next > files ? prefetch->next - files : 0;
        prefetch->oldest = 0;
    }
    prefetch->epoch = plan->epoch;
    if (step > prefetch->oldest + prefetch->lag)
        prefetch->oldest = step - prefetch->lag;
    if (prefetch->next < position_of(plan, step))
        prefetch->next = position_of(plan, step);
    end = end_of(prefetch, plan, prefetch->oldest);
    while (prefetch->next < end) {
        uint64_t at = prefetch->next++;

        if (at % plan->shape.ranks == prefetch->rank) {
            *file_out = plan_file_at(plan, plan->epoch + at / files,
                                     (uint32_t)(at % files));
            return true;
        }
    }
    return false;
}

/*
 * Limit a read's steps by samples and files. Read-ahead also stays within a
 * quarter of a window, since files of later windows may need fetching first.
 */
uint32_t prefetch_steps_max(const struct plan *plan, uint32_t depth,
                            uint32_t files_max)
{
    const struct plan_shape *shape = &plan->shape;
    const struct index *index = plan->index;
    uint64_t share = plan_share_max(plan);
    uint64_t steps = PREFETCH_SAMPLES_MAX / share;

    if (files_max != 0 && index->nfiles > files_max)
        steps = least(steps, files_max / share);
    if (shape->shuffle != CAPSTAN_SHUFFLE_FULL &&
        index->nfiles > shape->window && !index->has_file_samples)
        steps = least(steps, index->nrows / index->nfiles * shape->window /
                                 (4 * ((uint64_t)depth + 1) * shape->batch));
    return steps > 0 ? (uint32_t)steps : 1;
}
