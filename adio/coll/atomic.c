/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Collectives in atomic mode. Ranks whose accesses interleave would take turns at
 * their locks, and storage would move each page once for each of them. So rank 0
 * locks the hull of all, and the engine runs as usual. Writes must be known to be
 * disjoint for that, since the engine gives overlapping ones no single order.
 *
 * The lock is taken once all ranks are in the call, so none of them waits for it.
 *
 * Possible failure modes: rank 0 gets no lock, or loses it. Each rank then makes its
 * access under a lock of its own (adio/common/atomic.h).
 */
#include "adio/coll/coll.h"

#include "adio/coll/core/op.h"
#include "adio/common/atomic.h"

#include <errno.h>

/* True if one lock should serve all ranks; *lock_out is then that. Collective. */
static bool shares_lock(struct adio_file *file, enum coll_verb verb,
                        const struct run *runs, size_t nruns,
                        struct adio_lock *lock_out)
{
    const struct coll_context *context = file->coll;
    struct coll_summary own = {0}, all;
    struct coll_list mine = {0};
    bool is_tangled = false;

    if (file->size == 1 || file->driver->refresh != NULL)
        return false; /* a host's cache is coherent only under its own lock */
    own.is_tangled =
        coll_list_take(&mine, runs, nruns, &is_tangled) != 0 || is_tangled;
    coll_summary_describe(&own, &mine);
    coll_list_fini(&mine);
    coll_must(PMPI_Allreduce(&own, &all, 1, context->summary_type,
                             context->combine, file->comm));
    *lock_out = (struct adio_lock){all.begin, all.end - all.begin,
                                   verb == COLL_READ, NULL};
    return !all.is_ordered && !all.is_tangled &&
           (verb == COLL_READ || coll_is_disjoint(&all));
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
