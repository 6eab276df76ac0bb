/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Collectives in atomic mode. Ranks whose accesses interleave would take turns at
 * their locks, and storage would move each page once for each of them. So rank 0
 * locks the hull of all, and the engine runs as usual. Writes must be known to be
 * disjoint for that, since the engine gives overlapping ones no single order. Where
 * holes keep the summary from proving it, the ranks unite bitmaps of their bytes.
 *
 * The lock is taken once all ranks are in the call, so none of them waits for it.
 *
 * Possible failure modes: rank 0 gets no lock, or loses it. Each rank then makes its
 * access under a lock of its own (adio/common/atomic.h).
 */
#include "adio/coll/coll.h"

#include "adio/coll/core/op.h"
#include "adio/coll/twophase/space.h"
#include "adio/common/atomic.h"
#include "adio/common/mpi_wait.h"
#include "base/number.h"

#include <errno.h>

#define BITMAP_WORDS 4096 /* in one reduction */

/* Find the largest power of two that divides all edges of all ranks. Collective. */
static uint64_t common_unit(struct adio_file *file,
                            const struct coll_list *mine, uint64_t begin)
{
    uint64_t bits = 0;

    for (size_t i = 0; i < mine->n; i++)
        bits |= (mine->runs[i].offset - begin) | mine->runs[i].length |
                mine->runs[i].stride;
    coll_or(file, &bits, 1);
    return bits & -bits;
}

/* Set a bit for each of a list's units, from the offset `lo` on. */
static void mark(struct coll_union *set, const struct coll_list *mine,
                 uint64_t lo, uint64_t unit)
{
    uint64_t hi = lo + set->nbits * unit;

    for (size_t i = coll_list_find(mine, lo);
         i < mine->n && mine->runs[i].offset < hi; i++) {
        const struct run *run = &mine->runs[i];

        for (uint64_t at = coll_run_next(run, lo); at < hi;) {
            uint64_t within =
                (at - run->offset) % greatest(run->stride, run->length);
            uint64_t length = least(run->length - within, hi - at);
            struct run bits = {
                .mem = (at - lo) / unit, .length = length / unit, .count = 1};

            coll_union_add(set, &bits, 1, NULL);
            at = coll_run_next(run, at + length);
        }
    }
}

/* True if the union of the ranks' bytes is as large as their sum. Gives up if its
 * bitmap would exceed the data. Collective. */
static bool proves_disjoint(struct adio_file *file,
                            const struct coll_list *mine,
                            const struct coll_summary *all)
{
    uint64_t unit = common_unit(file, mine, all->begin), words[BITMAP_WORDS];
    uint64_t hull = all->end - all->begin, united = 0;
    struct coll_union set = {.bits = words};

    if (all->bytes > hull ||
        hull / unit / 8 > greatest(all->bytes, sizeof(words)))
        return false;
    for (uint64_t lo = all->begin; lo < all->end; lo += set.nbits * unit) {
        int count;

        set.nbits = least((all->end - lo) / unit, BITMAP_WORDS * 64);
        count = (int)((set.nbits + 63) / 64);
        coll_union_clear(&set);
        mark(&set, mine, lo, unit);
        coll_must(ADIO_WAIT(PMPI_Allreduce(MPI_IN_PLACE, words, count,
                                           MPI_UINT64_T, MPI_BOR, file->comm)));
        for (int i = 0; i < count; i++)
            united += unit * (unsigned)__builtin_popcountll(words[i]);
    }
    return united == all->bytes;
}

/* True if one lock should serve all ranks; *lock_out is then that. Collective. */
static bool shares_lock(struct adio_file *file, enum coll_verb verb,
                        const struct run *runs, size_t nruns,
                        struct adio_lock *lock_out)
{
    const struct coll_context *context = file->coll;
    struct coll_summary own = {0}, all;
    struct coll_list mine = {0};
    bool is_tangled = false, is_shared;

    if (file->size == 1 || file->driver->refresh != NULL)
        return false; /* a host's cache is coherent only under its own lock */
    own.is_tangled =
        coll_list_take(&mine, runs, nruns, &is_tangled) != 0 || is_tangled;
    coll_summary_describe(&own, &mine);
    coll_must(ADIO_WAIT(PMPI_Allreduce(&own, &all, 1, context->summary_type,
                                       context->combine, file->comm)));
    *lock_out = (struct adio_lock){all.begin, all.end - all.begin,
                                   verb == COLL_READ, NULL};
    is_shared = !all.is_ordered && !all.is_tangled &&
                (verb == COLL_READ || coll_is_disjoint(&all) ||
                 proves_disjoint(file, &mine, &all));
    coll_list_fini(&mine);
    return is_shared;
}

static bool any(struct adio_file *file, uint64_t is_so)
{
    coll_or(file, &is_so, 1);
    return is_so;
}

int coll_run_atomic(struct adio_file *file, enum coll_verb verb,
                    const struct run *runs, size_t nruns,
                    const struct adio_error *local, uint64_t *bytes_out,
                    struct adio_error *error)
{
    const struct adio_driver *driver = file->driver;
    bool is_first = file->rank == 0;
    struct adio_error ignored;
    struct adio_lock lock;

    if (shares_lock(file, verb, runs, local->code == 0 ? nruns : 0, &lock) &&
        !any(file, is_first && driver->lock(file, &lock, &ignored) != 0)) {
        int rc = coll_run(file, verb, runs, nruns, local, bytes_out, error);

        if (!any(file, is_first &&
                           driver->unlock(file, &lock, &ignored) == -ESTALE) ||
            rc != 0)
            return rc;
    }
    *error = *local;
    if (local->code == 0)
        atomic_move(file, verb, runs, nruns, bytes_out, error);
    return adio_agree(file->comm, error);
}
