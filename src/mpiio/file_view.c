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

void mpiio_view_fini(struct mpiio_file *mpiio)
{
    datatype_drop(&mpiio->etype);
    datatype_drop(&mpiio->filetype);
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

static int forms_make(const struct mpiio_rep *rep, MPI_Datatype etype,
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
    return open_mpi_is_loaded() ? -MPIIO_TYPE : -EIO;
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
        mpiio_refuse(error, -MPIIO_ARG, "%s: set view: displacement %lld", path,
                     (long long)disp);
        return error->code;
    }
    rc = mpiio_flatten(forms->filetype, &flat);
    if (rc == 0) {
        rc = view_create((uint64_t)disp, datatype_size(forms->etype), flat,
                         view_out);
        flat_put(&flat);
    }
    if (rc == -EINVAL || rc == -MPIIO_TYPE)
        mpiio_refuse(error,
                     rc == -EINVAL && has_whole_etypes(forms)
                         ? displacement_error()
                         : -MPIIO_TYPE,
                     "%s: set view: filetype is not made of whole etypes at "
                     "displacements that never go back",
                     path);
    else if (rc != 0)
        adio_error_set(error, rc, "%s: set view", path);
    return rc;
}

static void make_in_rep(struct mpiio_file *mpiio, MPI_Offset disp,
                        MPI_Datatype etype, MPI_Datatype filetype,
                        const char *datarep, const struct mpiio_rep **rep_out,
                        struct adio_view **view_out, struct adio_error *error)
{
    const char *path = mpiio->adio->display;
    struct forms forms;
    int rc = datarep_find(datarep, rep_out);

    if (etype == MPI_DATATYPE_NULL || filetype == MPI_DATATYPE_NULL) {
        mpiio_refuse(error, -MPIIO_TYPE, "%s: set view: MPI_DATATYPE_NULL", path);
        return;
    }
    if (!datatype_is_committed(etype, mpiio->adio) ||
        !datatype_is_committed(filetype, mpiio->adio)) {
        mpiio_refuse(error, -MPIIO_TYPE,
                     "%s: set view: etype or filetype is not committed", path);
        return;
    }
    if (rc == 0)
        rc = forms_make(*rep_out, etype, filetype, &forms);
    if (rc != 0) {
        mpiio_refuse(error, rc, "%s: set view: \"%s\"", path, datarep);
        return;
    }
    if (make_view(path, disp, &forms, view_out, error) == 0 &&
        (mpiio->adio->amode & MPI_MODE_RDONLY) == 0 && view_overlaps(*view_out))
        mpiio_refuse(error, displacement_error(),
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
        mpiio_refuse(error, -MPIIO_ARG,
                     "%s: set view: MPI_DISPLACEMENT_CURRENT and "
                     "MPI_MODE_SEQUENTIAL go together",
                     adio->display);
    else if (is_current && pointer_step(adio, false, 0, &at, error) == 0)
        *disp_inout = (MPI_Offset)view_file_offset(
            adio->view, (uint64_t)at * adio->view->etype_size);
}

/* @param has_hints_inout  in: here, out: on any rank. */
static int set_view(struct mpiio_file *mpiio, MPI_Offset disp,
                    MPI_Datatype etype, MPI_Datatype filetype,
                    const char *datarep, uint32_t *has_hints_inout,
                    struct adio_error *error)
{
    const struct mpiio_rep *rep = NULL;
    struct adio_view *view = NULL;
    MPI_Datatype kept[2] = {MPI_BYTE, MPI_BYTE};

    find_displacement(mpiio->adio, &disp, error);
    if (error->code == 0)
        make_in_rep(mpiio, disp, etype, filetype, datarep, &rep, &view, error);
    if (error->code == 0 && (datatype_hold(etype, &kept[0]) != 0 ||
                             datatype_hold(filetype, &kept[1]) != 0))
        adio_error_set(error, -ENOMEM, "%s: set view", mpiio->adio->display);
    if (coll_agree(mpiio->adio, has_hints_inout, error) != 0) {
        datatype_drop(&kept[0]);
        datatype_drop(&kept[1]);
        view_destroy(&view);
        return error->code;
    }
    view_destroy(&mpiio->adio->view);
    mpiio->adio->view = view;
    mpiio->rep = rep;
    snprintf(mpiio->datarep, sizeof(mpiio->datarep), "%s", datarep);
    pointer_renew(mpiio->adio);
    mpiio->disp = disp;
    mpiio_view_fini(mpiio);
    mpiio->etype = kept[0];
    mpiio->filetype = kept[1];
    return 0;
}

int mpiio_set_view(MPI_File fh, MPI_Offset disp, MPI_Datatype etype,
                   MPI_Datatype filetype, const char *datarep, void *info)
{
    struct mpiio_file *mpiio = mpiio_of(fh);
    struct adio_error error = {0};
    uint32_t has_hints = mpiio_take_info(NULL, info);

    mpiio_drain(mpiio);
    pthread_mutex_lock(&mpiio->lock);
    if (set_view(mpiio, disp, etype, filetype, datarep, &has_hints, &error) ==
            0 &&
        has_hints)
        mpiio_share_info(fh, info);
    pthread_mutex_unlock(&mpiio->lock);
    return mpiio_code(&error);
}

/* The program frees the types unless they are predefined. */
int mpiio_get_view(MPI_File fh, MPI_Offset *disp_out, MPI_Datatype *etype_out,
                   MPI_Datatype *filetype_out, char *datarep_out)
{
    struct mpiio_file *mpiio = mpiio_of(fh);
    struct adio_error error = {0};

    pthread_mutex_lock(&mpiio->lock);
    *disp_out = mpiio->disp;
    if (datatype_hold(mpiio->etype, etype_out) != 0 ||
        datatype_hold(mpiio->filetype, filetype_out) != 0) {
        datatype_drop(etype_out);
        adio_error_set(&error, -ENOMEM, "%s: get view", mpiio->adio->display);
    }
    memcpy(datarep_out, mpiio->datarep, strlen(mpiio->datarep) + 1);
    pthread_mutex_unlock(&mpiio->lock);
    return mpiio_code(&error);
}

int mpiio_get_type_extent(MPI_File fh, MPI_Datatype type, MPI_Aint *extent_out)
{
    const struct mpiio_file *mpiio = mpiio_of(fh);
    struct adio_error error = {0};
    MPI_Datatype form;
    MPI_Aint lb;
    int rc;

    if (type == MPI_DATATYPE_NULL)
        return MPI_ERR_TYPE;
    if (mpiio->rep == NULL)
        return PMPI_Type_get_extent(type, &lb, extent_out);
    rc = datarep_file_type(mpiio->rep, type, &form);
    if (rc != 0) {
        mpiio_refuse(&error, rc, "%s: extent in \"%s\"",
                     mpiio->adio->display, mpiio->rep->name);
        return mpiio_code(&error);
    }
    PMPI_Type_get_extent(form, &lb, extent_out);
    PMPI_Type_free(&form);
    return MPI_SUCCESS;
}
