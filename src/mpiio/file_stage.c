/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Accesses through memory in the file's form, for views whose representation is
 * not native.
 *
 * The happy path: before a write the stage is filled by conversion; the runs
 * name the stage instead of the program's memory; after a read what came is
 * converted. The stage is as long as the access.
 *
 * Possible failure modes are: a type that cannot be converted, or a number that
 * does not fit (MPI_ERR_CONVERSION); no memory. A short read delivers whole
 * instances of the memory type only.
 */
#include "datarep.h"
#include "datatype.h"

#include "adio/gpu/gpu.h"
#include "base/mem.h"

#include <stdckdint.h>
#include <stdlib.h>

int face_rw_bytes(const struct face_file *face, const struct face_rw *rw,
                  uint64_t *bytes_out, struct adio_error *error)
{
    MPI_Datatype form = rw->type;
    int rc = 0;

    if (face->rep != NULL)
        rc = datarep_file_type(face->rep, rw->type, &form);
    if (rc != 0)
        face_refuse(error, rc, "%s: datatype in \"%s\"", face->adio->display,
                    face->rep->name);
    else if (ckd_mul(bytes_out, datatype_size(form), rw->count))
        face_refuse(error, -FACE_COUNT, "%s: count %lld: too many bytes",
                    face->adio->display, (long long)rw->count);
    if (rc == 0 && face->rep != NULL)
        PMPI_Type_free(&form);
    return error->code;
}

int face_stage_fill(const struct face_file *face, const struct face_rw *rw,
                    uint64_t bytes, struct face_stage *stage,
                    struct adio_error *error)
{
    struct gpu_memory gpu;
    MPI_Count lb, extent;
    int rc = 0;

    PMPI_Type_get_true_extent_x(rw->type, &lb, &extent);
    if (bytes > 0 && gpu_find((uintptr_t)rw->buf + (uint64_t)lb, &gpu)) {
        adio_error_set(error, -ENOTSUP, "%s: \"%s\" with a buffer on a GPU",
                       face->adio->display, face->rep->name);
        return error->code;
    }
    stage->rw = *rw;
    stage->rep = face->rep;
    stage->bytes = bytes;
    stage->memory = mem_calloc(1, bytes > 0 ? bytes : 1);
    if (stage->memory == NULL)
        rc = -ENOMEM;
    else if (rw->verb == COLL_WRITE)
        rc = datarep_to_file(face->rep, rw->buf, rw->type,
                             (uint64_t)rw->count, stage->memory);
    if (rc == 0)
        rc = datatype_hold(rw->type, &stage->rw.type);
    if (rc != 0) {
        free(stage->memory);
        stage->memory = NULL;
        face_refuse(error, rc, "%s: conversion to \"%s\"",
                    face->adio->display, face->rep->name);
    }
    return rc;
}

void face_stage_end(const struct face_file *face, struct face_stage *stage,
                    uint64_t *bytes_inout, struct adio_error *error)
{
    const struct face_rw *rw = &stage->rw;
    uint64_t form, whole;
    int rc = 0;

    gpu_stage_end(&stage->gpu, bytes_inout, error);
    if (stage->memory == NULL)
        return;
    form = rw->count > 0 ? stage->bytes / (uint64_t)rw->count : 0;
    whole = form > 0 ? *bytes_inout / form : 0;
    if (rw->verb == COLL_READ && error->code == 0)
        rc = datarep_from_file(stage->rep, rw->buf, rw->type, whole,
                               stage->memory);
    if (rc != 0)
        face_refuse(error, rc, "%s: conversion from \"%s\"",
                    face->adio->display, stage->rep->name);
    *bytes_inout = rc == 0 ? whole * datatype_size(rw->type) : 0;
    free(stage->memory);
    stage->memory = NULL;
    datatype_drop(&stage->rw.type);
}
