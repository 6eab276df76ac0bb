/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The order of an epoch, and its shares.
 *
 * CAPSTAN_SHUFFLE_FULL is one permutation (perm.h). CAPSTAN_SHUFFLE_WINDOW is
 * one of the files, which are then taken `window` at a time, and one of each
 * window's samples: O(files) memory, and a step touches few files.
 */
#include "loader/plan/plan.h"

#include "base/mem.h"
#include "base/rng.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>

#define NO_WINDOW UINT64_MAX

/*
 * The invariants. plan_init() and the index's decoder refuse what would break them.
 */

/* An epoch has one place for each sample. */
static void assert_epoch(const struct plan *plan)
{
    assert(plan->window_end[plan->nwindows - 1] == plan->index->nrows);
}

/* A step begins within the epoch, and runs over its end only to pad. */
static void assert_step(const struct plan *plan, struct plan_slice all)
{
    enum capstan_tail tail = plan->shape.tail;

    assert(all.first < plan->index->nrows);
    assert(all.count > 0 && all.count <= plan->shape.batch);
    assert(all.count == plan->shape.batch ||
           (tail != CAPSTAN_TAIL_DROP && tail != CAPSTAN_TAIL_PAD));
    assert(all.count <= plan->index->nrows - all.first ||
           tail == CAPSTAN_TAIL_PAD || tail == CAPSTAN_TAIL_EACH);
}

/* A share lies within its step, and is less than a sample away from its exact size.
 * So it fits buffers of plan_share_max(), and `least` samples leave no rank out. */
static void assert_share(struct plan_slice all, struct plan_slice own,
                         uint64_t weight, uint64_t total)
{
    assert(own.first >= all.first);
    assert(own.first + own.count <= all.first + all.count);
    assert(own.count * total < all.count * weight + total);
    assert(own.count * total + total > all.count * weight);
}

/* A place is shuffled by its own window's permutation, and gives a sample. */
static void assert_sample(const struct plan *plan, uint64_t window_places,
                          uint64_t number)
{
    assert(plan->perm.n == window_places && number < plan->index->nrows);
}

static uint64_t key_of(const struct plan *plan, uint64_t epoch, uint64_t what)
{
    return rng_mix(plan->shape.seed ^ rng_mix(epoch + 1)) ^
           rng_mix(what + 0x5bd1e995);
}

static int check_shape(const struct index *index,
                       const struct plan_shape *shape)
{
    uint64_t weights = 0;

    if (index->nrows == 0 || shape->batch == 0 || shape->window == 0 ||
        shape->group == 0 || shape->ranks == 0 ||
        shape->ranks % shape->group != 0)
        return -EINVAL;
    for (uint32_t rank = 0; rank < shape->ranks; rank += shape->group)
        weights += shape->weights[rank];
    /* The product of a batch and the weights is taken in plan_rank_step(). */
    if (weights == 0 || shape->batch > (uint64_t)INT64_MAX / weights)
        return -EINVAL;
    return 0;
}

/* The group of the least weight has a sample when its exact share is one. */
static uint64_t find_least(const struct plan_shape *shape)
{
    uint64_t total = 0, lightest = UINT32_MAX;

    for (uint32_t rank = 0; rank < shape->ranks; rank += shape->group) {
        total += shape->weights[rank];
        if (shape->weights[rank] > 0 && shape->weights[rank] < lightest)
            lightest = shape->weights[rank];
    }
    return (total - 1) / lightest + 1;
}

int plan_init(struct plan *plan, const struct index *index,
              const struct plan_shape *shape)
{
    bool is_windowed = shape->shuffle == CAPSTAN_SHUFFLE_WINDOW;
    struct plan new = {.index = index, .shape = *shape, .nwindows = 1};
    int rc = check_shape(index, shape);

    if (rc != 0)
        return rc;
    new.least = find_least(shape);
    if (is_windowed)
        new.nwindows = (index->nfiles - 1) / shape->window + 1;
    new.window_end = mem_calloc(new.nwindows, sizeof(*new.window_end));
    new.file_order =
        mem_calloc(is_windowed ? index->nfiles : 1, sizeof(*new.file_order));
    if (new.window_end == NULL || new.file_order == NULL) {
        plan_fini(&new);
        return -ENOMEM;
    }
    *plan = new;
    plan_set_epoch(plan, 0);
    return 0;
}

void plan_fini(struct plan *plan)
{
    free(plan->window_end);
    free(plan->file_order);
    plan->window_end = NULL;
    plan->file_order = NULL;
}

static void shuffle_files(struct plan *plan)
{
    uint32_t nfiles = plan->index->nfiles;
    struct perm perm;
    uint64_t places = 0;

    perm_init(&perm, nfiles, key_of(plan, plan->epoch, UINT32_MAX));
    for (uint32_t i = 0; i < nfiles; i++) {
        plan->file_order[i] = (uint32_t)perm_at(&perm, i);
        places += index_file_count(plan->index, plan->file_order[i]);
        plan->window_end[i / plan->shape.window] = places;
    }
}

void plan_set_epoch(struct plan *plan, uint64_t epoch)
{
    plan->epoch = epoch;
    plan->cached = NO_WINDOW;
    if (plan->shape.shuffle == CAPSTAN_SHUFFLE_WINDOW)
        shuffle_files(plan);
    else
        plan->window_end[0] = plan->index->nrows;
    assert_epoch(plan);
}

uint64_t plan_steps(const struct plan *plan)
{
    uint64_t samples = plan->index->nrows, batch = plan->shape.batch;

    if (plan->shape.tail == CAPSTAN_TAIL_DROP)
        return samples / batch;
    return (samples - 1) / batch + 1;
}

struct plan_slice plan_step(const struct plan *plan, uint64_t step)
{
    uint64_t first = step * plan->shape.batch;
    uint64_t left = plan->index->nrows - first;
    struct plan_slice slice = {.first = first, .count = plan->shape.batch};

    if (plan->shape.tail == CAPSTAN_TAIL_EACH && left < plan->least)
        left = plan->least;
    if (plan->shape.tail != CAPSTAN_TAIL_PAD && left < slice.count)
        slice.count = left;
    assert_step(plan, slice);
    return slice;
}

struct plan_slice plan_rank_step(const struct plan *plan, uint64_t step,
                                 uint32_t rank)
{
    struct plan_slice all = plan_step(plan, step), share;
    uint32_t group = plan->shape.group, own = rank - rank % group;
    uint64_t before = 0, total = 0, begin, end;

    for (uint32_t i = 0; i < plan->shape.ranks; i += group) {
        if (i < own)
            before += plan->shape.weights[i];
        total += plan->shape.weights[i];
    }
    begin = all.count * before / total;
    end = all.count * (before + plan->shape.weights[own]) / total;
    share = (struct plan_slice){.first = all.first + begin, .count = end - begin};
    assert_share(all, share, plan->shape.weights[own], total);
    return share;
}

static void end_share(struct plan_shares *shares)
{
    shares->before += shares->plan->shape.weights[shares->rank];
    shares->end =
        shares->all.first + shares->all.count * shares->before / shares->total;
}

struct plan_shares plan_shares(const struct plan *plan, struct plan_slice all)
{
    struct plan_shares shares = {.plan = plan, .all = all};

    for (uint32_t i = 0; i < plan->shape.ranks; i += plan->shape.group)
        shares.total += plan->shape.weights[i];
    end_share(&shares);
    return shares;
}

uint32_t plan_shares_rank(struct plan_shares *shares, uint64_t place)
{
    while (place >= shares->end) {
        shares->rank += shares->plan->shape.group;
        end_share(shares);
    }
    return shares->rank;
}

/* Shares are rounded down to whole samples at both ends, so one may be longer
 * than it is exactly, by less than a sample. */
uint64_t plan_share_max(const struct plan *plan)
{
    const struct plan_shape *shape = &plan->shape;
    uint64_t total = 0, most = 0;

    for (uint32_t i = 0; i < shape->ranks; i += shape->group) {
        total += shape->weights[i];
        if (shape->weights[i] > most)
            most = shape->weights[i];
    }
    return (shape->batch * most + total - 1) / total;
}

bool plan_is_single(const struct plan *plan)
{
    return plan_share_max(plan) <= 1;
}

uint32_t plan_file_at(const struct plan *plan, uint64_t epoch, uint32_t position)
{
    struct perm perm;

    if (plan->shape.shuffle != CAPSTAN_SHUFFLE_WINDOW)
        return position;
    perm_init(&perm, plan->index->nfiles, key_of(plan, epoch, UINT32_MAX));
    return (uint32_t)perm_at(&perm, position);
}

/* The first that ends behind the place. */
uint64_t plan_window_of(const struct plan *plan, uint64_t place)
{
    uint64_t low = 0, high = plan->nwindows - 1;

    while (low < high) {
        uint64_t middle = low + (high - low) / 2;

        if (plan->window_end[middle] > place)
            high = middle;
        else
            low = middle + 1;
    }
    return low;
}

/* The sample number `at` of a window, its files one behind the other. */
static uint64_t sample_in_window(const struct plan *plan, uint64_t window,
                                 uint64_t at)
{
    uint32_t i = (uint32_t)(window * plan->shape.window);
    uint64_t count;

    while (at >= (count = index_file_count(plan->index, plan->file_order[i]))) {
        at -= count;
        i++;
    }
    return plan->index->files[plan->file_order[i]].first + at;
}

uint64_t plan_sample(struct plan *plan, uint64_t place)
{
    uint64_t window, begin, number;

    place %= plan->index->nrows;
    if (plan->shape.shuffle == CAPSTAN_SHUFFLE_NONE)
        return place;
    window = plan_window_of(plan, place);
    begin = window == 0 ? 0 : plan->window_end[window - 1];
    if (plan->cached != window) {
        perm_init(&plan->perm, plan->window_end[window] - begin,
                  key_of(plan, plan->epoch, window));
        plan->cached = window;
    }
    number = perm_at(&plan->perm, place - begin);
    if (plan->shape.shuffle != CAPSTAN_SHUFFLE_FULL)
        number = sample_in_window(plan, window, number);
    assert_sample(plan, plan->window_end[window] - begin, number);
    return number;
}
