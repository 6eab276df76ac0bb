/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The table of slots that Open MPI calls: one for each MPI_File function. No
 * slot is NULL. Open MPI has checked the arguments, and calls the error handler.
 *
 * Possible failure modes are: close fails: Open MPI drops what we return
 * (ompi_file_close() always succeeds, in 4.1 and 5.0), so each rank calls the
 * file's error handler here, as MPI_File_close should. If that handler only
 * returns the code, the program would take lost data for kept, and might delete its
 * previous checkpoint. So the job is aborted, unless some rank knows of the failure.
 */
#include "component.h"

#include "base/log.h"
#include "mpiio/calls.h"
#include "mpiio/slots.h"

#include <stdio.h>

VERB_SLOTS(read, , COLL_READ, , int)
END_SLOTS(read, , COLL_READ)
VERB_SLOTS(write, const, COLL_WRITE, , int)
END_SLOTS(write, const, COLL_WRITE)

static int open_file(ompi_communicator_t *comm, const char *path, int amode,
                     opal_info_t *info, ompi_file_t *fh)
{
    struct face_file *face;
    int code = face_open(comm, path, amode, info, &face);

    if (code != MPI_SUCCESS)
        return code;
    fh->f_io_selected_data = (struct mca_io_base_file_t *)face;
    component_info_subscribe(fh);
    component_info_refresh(fh);
    return OMPI_SUCCESS;
}

/* Collective, as the close of a file for writing fails on all ranks. */
static void abort_if_unnoticed(ompi_file_t *fh, bool expects_data)
{
    int is_unnoticed = expects_data && fh->error_handler == MPI_ERRORS_RETURN;

    PMPI_Allreduce(MPI_IN_PLACE, &is_unnoticed, 1, MPI_INT, MPI_MIN,
                   fh->f_comm);
    if (!is_unnoticed)
        return;
    if (ompi_comm_rank(fh->f_comm) == 0)
        log_error(
            "%s: the job ends, because Open MPI cannot return the error of "
            "MPI_File_close. To handle it, call MPI_File_sync first",
            fh->f_filename);
    fflush(NULL);
    PMPI_Barrier(fh->f_comm);
    PMPI_Abort(fh->f_comm, 1);
}

static int close_file(ompi_file_t *fh)
{
    struct face_file *face = face_of(fh);
    int is_finalized, code;
    bool expects_data;

    if (face == NULL)
        return OMPI_SUCCESS; /* it was never opened */
    PMPI_Finalized(&is_finalized);
    expects_data = face_expects_data(face);
    code = face_close(face, !is_finalized);
    fh->f_io_selected_data = NULL;
    if (code != MPI_SUCCESS && (fh->f_amode & MPI_MODE_RDONLY) == 0)
        abort_if_unnoticed(fh, expects_data);
    if (code != MPI_SUCCESS)
        ompi_errhandler_invoke(fh->error_handler, fh, fh->errhandler_type, code,
                               "MPI_File_close");
    return code;
}

static int set_view(ompi_file_t *fh, MPI_Offset disp, MPI_Datatype etype,
                    MPI_Datatype filetype, const char *datarep,
                    opal_info_t *info)
{
    return face_set_view(fh, disp, etype, filetype, datarep, info);
}

#define COUNTED(name, count) .io_module_file_##name = file_##name,
#define SERVED(name, function) .io_module_file_##name = function,

const compat_module component_module = {.io_module_file_open = open_file,
                                        .io_module_file_close = close_file,
                                        COUNT_CALLS(COUNTED)
                                            CORE_CALLS(SERVED)};
