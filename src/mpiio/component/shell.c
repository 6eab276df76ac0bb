/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Implements struct face_shell with Open MPI's internals. Types are held by
 * their reference counts, and flattened from its own description, which is up
 * to 9 times as fast as by their contents. Requests are Open MPI's I/O
 * requests, whose errors go to the file's handler. Its progress engine calls
 * face_progress() whenever any thread waits inside MPI.
 *
 * Possible failure modes are: no memory for a request.
 */
#include "component.h"

#include "opal/datatype/opal_datatype_internal.h"

#include <dlfcn.h>
#include <string.h>

typedef struct {
    ompi_request_t super;
    struct face_failure *failure; /* or NULL */
    bool is_reported;
} capstan_request_t;

static bool is_registered; /* with the progress engine; atomic */

/* The file that got an error, since this thread began or completed a request. */
static thread_local MPI_File raised_on;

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

static uint64_t elem_length(const ddt_elem_desc_t *elem)
{
    return elem->blocklen *
           opal_datatype_basicDatatypes[elem->common.type]->size;
}

/*
 * Flatten Open MPI's description of a committed type: loops and elements in
 * typemap order, where an element is equal blocks. A loop of one block becomes
 * a vector, whatever its count.
 */
static int push_items(struct flat *flat, const dt_elem_desc_t *items,
                      size_t nitems, int64_t base)
{
    int rc = 0;

    for (size_t i = 0; i < nitems && rc == 0; i++) {
        const ddt_elem_desc_t *elem = &items[i].elem;
        const ddt_loop_desc_t *loop = &items[i].loop;
        const dt_elem_desc_t *body = &items[i + 1];

        if (elem->common.type == OPAL_DATATYPE_END_LOOP)
            continue;
        if (elem->common.type != OPAL_DATATYPE_LOOP) {
            rc = flat_push_blocks(flat, base + elem->disp, elem_length(elem),
                                  elem->extent, elem->count);
            continue;
        }
        if (loop->items == 2 && body->elem.count == 1)
            rc = flat_push_blocks(flat, base + body->elem.disp,
                                  elem_length(&body->elem), loop->extent,
                                  loop->loops);
        else
            for (uint32_t k = 0; k < loop->loops && rc == 0; k++)
                rc = push_items(flat, body, loop->items - 1,
                                base + k * loop->extent);
        i += loop->items; /* at its end marker */
    }
    return rc;
}

static int push_type(struct flat *flat, MPI_Datatype type)
{
    const dt_type_desc_t *desc = type->super.opt_desc.desc != NULL
                                     ? &type->super.opt_desc
                                     : &type->super.desc;

    return push_items(flat, desc->desc, desc->used, 0);
}

static void construct(capstan_request_t *request)
{
    request->failure = NULL;
    request->is_reported = false;
}

static void destruct(capstan_request_t *request)
{
    face_failure_end(request->failure, request->is_reported);
}

static OBJ_CLASS_INSTANCE(capstan_request_t, ompi_request_t, construct,
                          destruct);

/*
 * True if this code address is in the function by which all waits and tests of
 * Open MPI raise a request's error, and free that request. Nothing else tells it
 * from MPI_Request_free. In doubt, the next sync reports the error once more.
 */
static bool is_in_error_handling(const void *address)
{
    Dl_info info;

    return dladdr(address, &info) != 0 && info.dli_sname != NULL &&
           strcmp(info.dli_sname, "ompi_errhandler_request_invoke") == 0;
}

/* True if the error of a request in that function reaches the program. It frees
 * all failed requests of an array, but raises only the first one's error. */
static bool is_raised(const ompi_request_t *request)
{
    if (raised_on == NULL)
        raised_on = request->req_mpi_object.file;
    return raised_on == request->req_mpi_object.file;
}

/* Drop the program's reference to a request; ours may last longer. */
static int release(ompi_request_t **request)
{
    if (REQUEST_COMPLETE(*request) &&
        (*request)->req_status.MPI_ERROR != MPI_SUCCESS)
        ((capstan_request_t *)*request)->is_reported =
            is_in_error_handling(__builtin_return_address(0)) &&
            is_raised(*request);
    OMPI_REQUEST_FINI(*request);
    OBJ_RELEASE(*request);
    *request = MPI_REQUEST_NULL;
    return OMPI_SUCCESS;
}

/* Ignore a cancellation: the request completes as usual. */
static int cancel(ompi_request_t *request, int is_complete)
{
    return OMPI_SUCCESS;
}

/* Create a request with two references: the program's and ours. */
static void *request_new(MPI_File fh, MPI_Request *request_out)
{
    ompi_request_t *request = (ompi_request_t *)OBJ_NEW(capstan_request_t);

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
    /* Beside a failed request, Open MPI frees all whose status has an error. */
    request->req_status.MPI_ERROR = MPI_SUCCESS;
    request->req_status._cancelled = 0;
    raised_on = NULL;
    OBJ_RETAIN(request);
    *request_out = request;
    return request;
}

static void complete(void *state, uint64_t bytes, int code,
                     struct face_failure *failure)
{
    ompi_request_t *request = state;

    raised_on = NULL;
    ((capstan_request_t *)request)->failure = failure;
    request->req_status._ucount = bytes;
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
    .push_type = push_type,
    .changed = changed,
    .host = host,
};
