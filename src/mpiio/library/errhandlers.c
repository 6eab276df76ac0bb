/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Error handlers of our files.
 *
 * MPI has no call that takes a reference to a handler, and none that calls one
 * for a file that is not its own. So a reference is taken by way of MPI_FILE_NULL,
 * and the functions of handlers are recorded when they are made.
 *
 * A handler may throw an exception of C++: no lock is held while it runs.
 *
 * Possible failure modes are: a handler's function was not recorded, for want of
 * memory, or because Open MPI's C++ bindings make it past us. The MPI then
 * calls it for a file of its own, and the handler gets that file's handle.
 */
#include "library.h"

#include "base/log.h"
#include "base/mem.h"

#define CXX_KIND_FILE 1 /* of MPICH's MPIR_Call_errhandler_function() */

#ifdef MPI_ABI_VERSION
#define HANDLER_FROM_FORTRAN PMPI_Errhandler_fromint
#define FILE_TO_FORTRAN PMPI_File_toint
#else
#define HANDLER_FROM_FORTRAN PMPI_Errhandler_f2c
#define FILE_TO_FORTRAN PMPI_File_c2f
#endif

/* How to call a handler. Without any function it is not known. */
struct callback {
    MPI_Errhandler handler;
    MPI_File_errhandler_function *function;
    handler_of_cxx_fn *cxx_caller; /* if set, it calls function */
    handler_with_state_fn *function_with_state;
    void *state;
    handler_of_fortran_fn *function_of_fortran;
};

/* Guards the callbacks, the files' handlers, and that of MPI_FILE_NULL. */
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct callback *callbacks; /* one for each value of a handle */
static size_t ncallbacks;
static thread_local bool is_opening;

/* Take a reference to a handler, under the lock. The MPI checks its kind. */
static int retain(MPI_Errhandler handler, MPI_Errhandler *handler_out)
{
    MPI_Errhandler before;
    int code;

    PMPI_File_get_errhandler(MPI_FILE_NULL, &before);
    code = PMPI_File_set_errhandler(MPI_FILE_NULL, handler);
    if (code == MPI_SUCCESS) {
        PMPI_File_get_errhandler(MPI_FILE_NULL, handler_out);
        PMPI_File_set_errhandler(MPI_FILE_NULL, before);
    }
    PMPI_Errhandler_free(&before);
    return code;
}

int handle_set_errhandler(MPI_File fh, MPI_Errhandler handler)
{
    struct handle *handle = handle_of(fh);
    MPI_Errhandler before;
    int code;

    if (handler == MPI_ERRHANDLER_NULL)
        return MPI_ERR_ARG;
    pthread_mutex_lock(&lock);
    before = handle->handler;
    code = retain(handler, &handle->handler);
    if (code == MPI_SUCCESS)
        PMPI_Errhandler_free(&before);
    pthread_mutex_unlock(&lock);
    return code;
}

int handle_get_errhandler(MPI_File fh, MPI_Errhandler *handler_out)
{
    const struct handle *handle = handle_of(fh);
    int code;

    pthread_mutex_lock(&lock);
    code = handle != NULL ? retain(handle->handler, handler_out)
                          : PMPI_File_get_errhandler(fh, handler_out);
    pthread_mutex_unlock(&lock);
    return code;
}

/* Find a handler's recorded callback, or NULL; under the lock. */
static struct callback *find(MPI_Errhandler handler)
{
    for (size_t i = 0; i < ncallbacks; i++)
        if (callbacks[i].handler == handler)
            return &callbacks[i];
    return NULL;
}

/* Record a callback, replacing any old one: the MPI reuses freed handles. */
static void record(struct callback callback)
{
    struct callback *place;

    pthread_mutex_lock(&lock);
    place = find(callback.handler);
    if (place == NULL &&
        (place = mem_grow(callbacks, ncallbacks + 1, sizeof(*place))) != NULL) {
        callbacks = place;
        place += ncallbacks++;
    }
    if (place != NULL)
        *place = callback;
    pthread_mutex_unlock(&lock);
}

int library_File_create_errhandler(NEXT(File_create_errhandler),
                                   MPI_File_errhandler_function *function,
                                   MPI_Errhandler *handler_out)
{
    int code = next(function, handler_out);

    if (code == MPI_SUCCESS)
        record(
            (struct callback){.handler = *handler_out, .function = function});
    return code;
}

void library_mpi_file_create_errhandler_(create_in_fortran_fn *next,
                                         handler_of_fortran_fn *function,
                                         int *handler_out, int *code_out)
{
    int code = MPI_ERR_UNSUPPORTED_OPERATION;

    if (next != NULL)
        next(function, handler_out, &code);
    if (code == MPI_SUCCESS)
        record((struct callback){.handler = HANDLER_FROM_FORTRAN(*handler_out),
                                 .function_of_fortran = function});
    if (code_out != NULL)
        *code_out = code;
}

int library_MPIX_File_create_errhandler_x(create_with_state_fn *next,
                                          handler_with_state_fn *function,
                                          void (*destroy)(void *), void *state,
                                          MPI_Errhandler *handler_out)
{
    int code = next != NULL ? next(function, destroy, state, handler_out)
                            : MPI_ERR_UNSUPPORTED_OPERATION;

    if (code == MPI_SUCCESS)
        record((struct callback){.handler = *handler_out,
                                 .function_with_state = function,
                                 .state = state});
    return code;
}

void library_MPII_Errhandler_set_cxx(void (*next)(MPI_Errhandler,
                                                  handler_of_cxx_fn *),
                                     MPI_Errhandler handler,
                                     handler_of_cxx_fn *caller)
{
    struct callback *callback;

    next(handler, caller);
    pthread_mutex_lock(&lock);
    callback = find(handler);
    if (callback != NULL)
        callback->cxx_caller = caller;
    pthread_mutex_unlock(&lock);
}

bool errhandler_is_opening(void)
{
    return is_opening;
}

static void call_by_mpi(MPI_Errhandler handler, int code)
{
    MPI_File file;
    int rc;

    is_opening = true;
    rc = PMPI_File_open(MPI_COMM_SELF, "/dev/null", MPI_MODE_RDONLY,
                        MPI_INFO_NULL, &file);
    is_opening = false;
    if (rc != MPI_SUCCESS)
        return;
    PMPI_File_set_errhandler(file, handler);
    PMPI_File_call_errhandler(file, code);
    PMPI_File_close(&file);
}

/*
 * True if the handler just returns the code. MPICH's C++ binding throws its
 * exception itself, when it gets the code.
 */
static bool only_returns(MPI_Errhandler handler)
{
#ifdef MPIR_ERRORS_THROW_EXCEPTIONS
    if (handler == MPIR_ERRORS_THROW_EXCEPTIONS)
        return true;
#endif
    return handler == MPI_ERRORS_RETURN;
}

static bool is_fatal(MPI_Errhandler handler)
{
#ifdef MPI_ERRORS_ABORT
    if (handler == MPI_ERRORS_ABORT)
        return true;
#endif
    return handler == MPI_ERRORS_ARE_FATAL;
}

static int call(const struct callback *callback, MPI_File fh, int code)
{
    char text[MPI_MAX_ERROR_STRING] = "";
    int length;

    if (callback->function_with_state != NULL) {
        callback->function_with_state(fh, code, callback->state);
    } else if (callback->function_of_fortran != NULL) {
        callback->function_of_fortran(&(int){FILE_TO_FORTRAN(fh)}, &code);
    } else if (callback->cxx_caller != NULL) {
        callback->cxx_caller(CXX_KIND_FILE, &fh, &code, callback->function);
    } else if (callback->function != NULL) {
        callback->function(&fh, &code);
    } else if (is_fatal(callback->handler)) {
        PMPI_Error_string(code, text, &length);
        log_error("MPI_ERRORS_ARE_FATAL: %s", text);
        PMPI_Abort(MPI_COMM_WORLD, 1);
    } else if (!only_returns(callback->handler)) {
        call_by_mpi(callback->handler, code);
    }
    return code;
}

static int call_handler_of(MPI_File fh, int code)
{
    struct callback callback = {.function = NULL};
    const struct callback *known;

    if (handle_get_errhandler(fh, &callback.handler) != MPI_SUCCESS)
        return code;
    pthread_mutex_lock(&lock);
    known = find(callback.handler);
    if (known != NULL)
        callback = *known;
    pthread_mutex_unlock(&lock);
    code = call(&callback, fh, code);
    PMPI_Errhandler_free(&callback.handler);
    return code;
}

int handle_raise(MPI_File fh, int code)
{
    const struct handle *handle = handle_of(fh);

    if (code == MPI_SUCCESS)
        return code;
    return call_handler_of(
        handle != NULL && handle->serial % 2 == 1 ? fh : MPI_FILE_NULL, code);
}

int handle_call_errhandler(MPI_File fh, int code)
{
    call_handler_of(fh, code);
    return MPI_SUCCESS;
}
