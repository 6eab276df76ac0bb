/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Takes hints from an MPI_Info, and reports the effective ones back.
 *
 * Possible failure modes are: a hint whose value is no good is ignored, with one
 * warning.
 */
#include "face.h"

#include "adio/common/explain.h"

#include <string.h>

bool face_take_info(struct adio_hints *hints, void *info)
{
    bool has_any;

    pthread_mutex_lock(&face_process.lock);
    has_any = face_process.shell->take_info(info, hints, &face_process.warned);
    pthread_mutex_unlock(&face_process.lock);
    return has_any;
}

void face_share_info(MPI_File fh, void *info)
{
    struct adio_file *adio = face_of(fh)->adio;

    if (adio->rank == 0) {
        face_take_info(&adio->hints, info);
        hints_settle(&adio->hints);
    }
    adio_share_hints(adio);
    face_behind_check(face_of(fh));
    face_info_changed(fh, false);
}

int face_set_info(MPI_File fh, void *info)
{
    struct face_file *face = face_of(fh);

    face_drain(face);
    pthread_mutex_lock(&face->lock);
    face_share_info(fh, info);
    pthread_mutex_unlock(&face->lock);
    return MPI_SUCCESS;
}

/* Report the effective hints, automatic ones as chosen, unless unchanged. */
static void put_hints(struct face_file *face, face_put_fn *put, void *info)
{
    struct adio_file *adio = face->adio;
    struct adio_hints hints = adio->hints;
    struct adio_layout layout;
    char value[HINT_VALUE_MAX];

    adio->driver->layout(adio, &layout);
    hints.striping_unit = layout.stripe_size;
    hints.striping_factor = layout.width;
    if (hints.cb_nodes == 0)
        hints.cb_nodes = adio->explain.aggregators;
    hints.cb_nodes = coll_aggregators(adio, hints.cb_nodes, layout.width);
    if (face->shown.is_valid &&
        memcmp(&hints, &face->shown.hints, sizeof(hints)) == 0)
        return;
    face->shown.hints = hints;
    for (size_t i = 0; i < hints_count(); i++)
        if (hints_print(&hints, i, value))
            put(info, hints_key(i), value);
}

static void put_explain(struct face_file *face, face_put_fn *put, void *info)
{
    const struct adio_explain *explain = &face->adio->explain;
    struct face_shown *shown = &face->shown;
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

void face_info_show(struct face_file *face, face_put_fn *put, void *info)
{
    if (!face->shown.is_valid)
        put(info, "capstan_driver", face->adio->driver->name);
    put_hints(face, put, info);
    put_explain(face, put, info);
    face->shown.is_valid = true;
}
