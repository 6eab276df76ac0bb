/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * struct face_shell by Open MPI's internals. Types are held by their reference
 * counts. Requests are of Open MPI's kind for I/O, whose errors go to the file's
 * handler. Its progress engine calls face_progress() whenever any thread waits
 * inside MPI.
 *
 * Possible failure modes are: no memory for a request.
 */
#include "component.h"

static bool is_registered; /* with the progress engine; atomic */

static struct face_file *file(MPI_File fh)
{
    return (struct face_file *)fh->f_io_selected_data;
}

static MPI_Datatype hold(MPI_Datatype type)
{
    OBJ_RETAIN(type);
    return type;
}

static void drop(MPI_Datatype type)
{
    OBJ_RELEASE(type);
}

/* The program's hold on the request ends; ours may last longer. */
static int release(ompi_request_t **request)
{
    OMPI_REQUEST_FINI(*request);
    OBJ_RELEASE(*request);
    *request = MPI_REQUEST_NULL;
    return OMPI_SUCCESS;
}

/* What is under way is not called back: the request completes as usual. */
static int cancel(ompi_request_t *request, int is_complete)
{
    return OMPI_SUCCESS;
}

/* A request of two references: the program's and ours. */
static void *request_new(MPI_File fh, MPI_Request *request_out)
{
    ompi_request_t *request = OBJ_NEW(ompi_request_t);

    if (request == NULL)
        return NULL;
    OMPI_REQUEST_INIT(request, false);
    request->req_type = OMPI_REQUEST_IO;
    request->req_state = OMPI_REQUEST_ACTIVE;
    request->req_free = release;
    request->req_cancel = cancel;
    request->req_mpi_object.file = fh;
    request->req_status.MPI_SOURCE = MPI_UNDEFINED;
    request->req_status.MPI_TAG = MPI_UNDEFINED;
    request->req_status._cancelled = 0;
    OBJ_RETAIN(request);
    *request_out = request;
    return request;
}

static void complete(void *state, uint64_t bytes, int code)
{
    ompi_request_t *request = state;

    PMPI_Status_set_elements_x(&request->req_status, MPI_BYTE,
                               (MPI_Count)bytes);
    request->req_status.MPI_ERROR = code;
    ompi_request_complete(request, true);
    OBJ_RELEASE(request);
}

static void wake(void)
{
    if (!__atomic_exchange_n(&is_registered, true, __ATOMIC_RELAXED))
        opal_progress_register(face_progress);
}

void component_shell_fini(void)
{
    if (__atomic_exchange_n(&is_registered, false, __ATOMIC_RELAXED))
        opal_progress_unregister(face_progress);
}

static void idle(void)
{
    opal_progress();
}

static void changed(MPI_File fh, bool is_collective)
{
    if (is_collective)
        component_pvars_count(file(fh)->adio);
    else
        file(fh)->shown.is_valid = false; /* Open MPI changes its info too */
    component_info_refresh(fh);
}

static const char *host(MPI_Comm comm, int rank)
{
    return opal_get_proc_hostname(&ompi_comm_peer_lookup(comm, rank)->super);
}

const struct face_shell component_shell = {
    .file = file,
    .hold = hold,
    .drop = drop,
    .request = request_new,
    .complete = complete,
    .wake = wake,
    .idle = idle,
    .take_info = component_take_info,
    .changed = changed,
    .host = host,
};
