/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Takes hints from an MPI_Info, and reports the effective ones back.
 *
 * Possible failure modes are: a hint whose value is no good is ignored, with one
 * warning.
 */
#include "mpiio.h"

#include "adio/common/explain.h"

#include <string.h>

bool mpiio_take_info(struct adio_hints *hints, void *info)
{
    bool has_any;

    pthread_mutex_lock(&mpiio_process.lock);
    has_any =
        mpiio_process.shell->take_info(info, hints, &mpiio_process.warned);
    pthread_mutex_unlock(&mpiio_process.lock);
    return has_any;
}

void mpiio_share_info(MPI_File fh, void *info)
{
    struct adio_file *adio = mpiio_of(fh)->adio;

    if (adio->rank == 0) {
        mpiio_take_info(&adio->hints, info);
        hints_settle(&adio->hints);
    }
    adio_share_hints(adio);
    mpiio_behind_check(mpiio_of(fh));
    mpiio_info_changed(fh, false);
}

int mpiio_set_info(MPI_File fh, void *info)
{
    struct mpiio_file *mpiio = mpiio_of(fh);

    mpiio_drain(mpiio);
    pthread_mutex_lock(&mpiio->lock);
    mpiio_share_info(fh, info);
    pthread_mutex_unlock(&mpiio->lock);
    return MPI_SUCCESS;
}

/* Report the effective hints, automatic ones as chosen, unless unchanged. */
static void put_hints(struct mpiio_file *mpiio, mpiio_put_fn *put, void *info)
{
    struct adio_file *adio = mpiio->adio;
    struct adio_hints hints = adio->hints;
    struct adio_layout layout;
    char value[HINT_VALUE_MAX];

    adio->driver->layout(adio, &layout);
    hints.striping_unit = layout.stripe_size;
    hints.striping_factor = layout.width;
    if (hints.cb_nodes == 0)
        hints.cb_nodes = adio->explain.aggregators;
    hints.cb_nodes = coll_aggregators(adio, hints.cb_nodes, layout.width);
    if (mpiio->shown.is_valid &&
        memcmp(&hints, &mpiio->shown.hints, sizeof(hints)) == 0)
        return;
    mpiio->shown.hints = hints;
    for (size_t i = 0; i < hints_count(); i++)
        if (hints_print(&hints, i, value))
            put(info, hints_key(i), value);
}

static void put_explain(struct mpiio_file *mpiio, mpiio_put_fn *put, void *info)
{
    const struct adio_explain *explain = &mpiio->adio->explain;
    struct mpiio_shown *shown = &mpiio->shown;
    char value[EXPLAIN_VALUE_MAX];

    if (explain->collectives == 0)
        return;
    for (size_t i = 0; i < explain_count(); i++) {
        if (shown->is_valid && shown->explain.collectives > 0 &&
            explain_is_same(explain, &shown->explain, i))
            continue;
        explain_print(explain, i, value);
        put(info, explain_key(i), value);
    }
    shown->explain = *explain;
}

void mpiio_info_show(struct mpiio_file *mpiio, mpiio_put_fn *put, void *info)
{
    if (!mpiio->shown.is_valid)
        put(info, "capstan_driver", mpiio->adio->driver->name);
    put_hints(mpiio, put, info);
    put_explain(mpiio, put, info);
    mpiio->shown.is_valid = true;
}
