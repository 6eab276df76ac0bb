/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Set and get the view.
 *
 * The new view is made on each rank, the ranks agree that all could, and only
 * then it replaces the old one: a view that fails on one rank leaves every rank
 * with the view it had.
 *
 * The types are retained, as the program may free its own handles at once.
 *
 * Possible failure modes are: a displacement or filetype that the standard does
 * not allow (MPI_ERR_ARG, MPI_ERR_TYPE); a representation that nobody knows
 * (MPI_ERR_UNSUPPORTED_DATAREP), or that has no form for a type
 * (MPI_ERR_CONVERSION); no memory.
 */
#include "datarep.h"
#include "datatype.h"

#include "adio/common/pointer.h"
#include "base/open_mpi.h"

#include <stdio.h>
#include <string.h>

void face_view_fini(struct face_file *face)
{
    datatype_drop(&face->etype);
    datatype_drop(&face->filetype);
}

/* The view's types as they lie in the file; the native ones are themselves. */
struct forms {
    MPI_Datatype etype, filetype;
    bool is_made; /* and to be freed */
};

static void forms_drop(struct forms *forms)
{
    if (!forms->is_made)
        return;
    PMPI_Type_free(&forms->etype);
    PMPI_Type_free(&forms->filetype);
}

static int forms_make(const struct face_rep *rep, MPI_Datatype etype,
                      MPI_Datatype filetype, struct forms *forms)
{
    int rc;

    *forms = (struct forms){etype, filetype, false};
    if (rep == NULL)
        return 0;
    rc = datarep_file_type(rep, etype, &forms->etype);
    if (rc != 0)
        return rc;
    rc = datarep_file_type(rep, filetype, &forms->filetype);
    if (rc != 0)
        PMPI_Type_free(&forms->etype);
    forms->is_made = rc == 0;
    return rc;
}

/* The standard names no class for displacements that go back or overlap. Programs
 * get that of their MPI: Open MPI's MPI_ERR_TYPE, or ROMIO's MPI_ERR_IO. */
static int displacement_error(void)
{
    return open_mpi_is_loaded() ? -FACE_TYPE : -EIO;
}

static bool has_whole_etypes(const struct forms *forms)
{
    uint64_t size = datatype_size(forms->etype);

    return size > 0 && datatype_size(forms->filetype) % size == 0;
}

static int make_view(const char *path, MPI_Offset disp,
                     const struct forms *forms, struct adio_view **view_out,
                     struct adio_error *error)
{
    struct flat *flat;
    int rc;

    if (disp < 0) {
        face_refuse(error, -FACE_ARG, "%s: set view: displacement %lld", path,
                    (long long)disp);
        return error->code;
    }
    rc = face_flatten(forms->filetype, &flat);
    if (rc == 0) {
        rc = view_create((uint64_t)disp, datatype_size(forms->etype), flat,
                         view_out);
        flat_put(&flat);
    }
    if (rc == -EINVAL || rc == -FACE_TYPE)
        face_refuse(error,
                    rc == -EINVAL && has_whole_etypes(forms)
                        ? displacement_error()
                        : -FACE_TYPE,
                    "%s: set view: filetype is not made of whole etypes at "
                    "displacements that never go back",
                    path);
    else if (rc != 0)
        adio_error_set(error, rc, "%s: set view", path);
    return rc;
}

static void make_in_rep(struct face_file *face, MPI_Offset disp,
                        MPI_Datatype etype, MPI_Datatype filetype,
                        const char *datarep, const struct face_rep **rep_out,
                        struct adio_view **view_out, struct adio_error *error)
{
    const char *path = face->adio->display;
    struct forms forms;
    int rc = datarep_find(datarep, rep_out);

    if (etype == MPI_DATATYPE_NULL || filetype == MPI_DATATYPE_NULL) {
        face_refuse(error, -FACE_TYPE, "%s: set view: MPI_DATATYPE_NULL", path);
        return;
    }
    if (!datatype_is_committed(etype, face->adio) ||
        !datatype_is_committed(filetype, face->adio)) {
        face_refuse(error, -FACE_TYPE,
                    "%s: set view: etype or filetype is not committed", path);
        return;
    }
    if (rc == 0)
        rc = forms_make(*rep_out, etype, filetype, &forms);
    if (rc != 0) {
        face_refuse(error, rc, "%s: set view: \"%s\"", path, datarep);
        return;
    }
    if (make_view(path, disp, &forms, view_out, error) == 0 &&
        (face->adio->amode & MPI_MODE_RDONLY) == 0 && view_overlaps(*view_out))
        face_refuse(error, displacement_error(),
                    "%s: set view: blocks of the filetype overlap, which only a "
                    "file opened RDONLY allows",
                    path);
    forms_drop(&forms);
}

/* MPI_DISPLACEMENT_CURRENT is where the shared pointer is, and the only one
 * that MPI_MODE_SEQUENTIAL allows (MPI-3.1, 13.3). All ranks look before any
 * can go on. */
static void find_displacement(struct adio_file *adio, MPI_Offset *disp_inout,
                              struct adio_error *error)
{
    bool is_sequential = (adio->amode & MPI_MODE_SEQUENTIAL) != 0;
    bool is_current = *disp_inout == MPI_DISPLACEMENT_CURRENT;
    int64_t at;

    if (is_current != is_sequential)
        face_refuse(error, -FACE_ARG,
                    "%s: set view: MPI_DISPLACEMENT_CURRENT and "
                    "MPI_MODE_SEQUENTIAL go together",
                    adio->display);
    else if (is_current && pointer_step(adio, false, 0, &at, error) == 0)
        *disp_inout = (MPI_Offset)view_file_offset(
            adio->view, (uint64_t)at * adio->view->etype_size);
}

/* @param has_hints_inout  in: here, out: on any rank. */
static int set_view(struct face_file *face, MPI_Offset disp,
                    MPI_Datatype etype, MPI_Datatype filetype,
                    const char *datarep, uint32_t *has_hints_inout,
                    struct adio_error *error)
{
    const struct face_rep *rep = NULL;
    struct adio_view *view = NULL;
    MPI_Datatype kept[2] = {MPI_BYTE, MPI_BYTE};

    find_displacement(face->adio, &disp, error);
    if (error->code == 0)
        make_in_rep(face, disp, etype, filetype, datarep, &rep, &view, error);
    if (error->code == 0 && (datatype_hold(etype, &kept[0]) != 0 ||
                             datatype_hold(filetype, &kept[1]) != 0))
        adio_error_set(error, -ENOMEM, "%s: set view", face->adio->display);
    if (coll_agree(face->adio, has_hints_inout, error) != 0) {
        datatype_drop(&kept[0]);
        datatype_drop(&kept[1]);
        view_destroy(&view);
        return error->code;
    }
    view_destroy(&face->adio->view);
    face->adio->view = view;
    face->rep = rep;
    snprintf(face->datarep, sizeof(face->datarep), "%s", datarep);
    pointer_renew(face->adio);
    face->disp = disp;
    face_view_fini(face);
    face->etype = kept[0];
    face->filetype = kept[1];
    return 0;
}

int face_set_view(MPI_File fh, MPI_Offset disp, MPI_Datatype etype,
                  MPI_Datatype filetype, const char *datarep, void *info)
{
    struct face_file *face = face_of(fh);
    struct adio_error error = {0};
    uint32_t has_hints = face_take_info(NULL, info);

    face_drain(face);
    pthread_mutex_lock(&face->lock);
    if (set_view(face, disp, etype, filetype, datarep, &has_hints, &error) ==
            0 &&
        has_hints)
        face_share_info(fh, info);
    pthread_mutex_unlock(&face->lock);
    return face_code(&error);
}

/* The program frees the types unless they are predefined. */
int face_get_view(MPI_File fh, MPI_Offset *disp_out, MPI_Datatype *etype_out,
                  MPI_Datatype *filetype_out, char *datarep_out)
{
    struct face_file *face = face_of(fh);
    struct adio_error error = {0};

    pthread_mutex_lock(&face->lock);
    *disp_out = face->disp;
    if (datatype_hold(face->etype, etype_out) != 0 ||
        datatype_hold(face->filetype, filetype_out) != 0) {
        datatype_drop(etype_out);
        adio_error_set(&error, -ENOMEM, "%s: get view", face->adio->display);
    }
    memcpy(datarep_out, face->datarep, strlen(face->datarep) + 1);
    pthread_mutex_unlock(&face->lock);
    return face_code(&error);
}

int face_get_type_extent(MPI_File fh, MPI_Datatype type, MPI_Aint *extent_out)
{
    const struct face_file *face = face_of(fh);
    struct adio_error error = {0};
    MPI_Datatype form;
    MPI_Aint lb;
    int rc;

    if (type == MPI_DATATYPE_NULL)
        return MPI_ERR_TYPE;
    if (face->rep == NULL)
        return PMPI_Type_get_extent(type, &lb, extent_out);
    rc = datarep_file_type(face->rep, type, &form);
    if (rc != 0) {
        face_refuse(&error, rc, "%s: extent in \"%s\"",
                    face->adio->display, face->rep->name);
        return face_code(&error);
    }
    PMPI_Type_get_extent(form, &lb, extent_out);
    PMPI_Type_free(&form);
    return MPI_SUCCESS;
}
