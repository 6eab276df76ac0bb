/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Handles of our files, and their error handlers.
 *
 * MPI has no call that takes a reference to a handler, and none that calls one
 * for a file that is not its own. So a reference is taken by way of MPI_FILE_NULL,
 * and the functions of handlers are noted when they are made.
 *
 * Possible failure modes are: a handler's function was not noted, as Open MPI's
 * Fortran makes them past us: it is called for a file of the MPI's, and gets that
 * file's handle.
 */
#include "library.h"

#include "base/log.h"

#define FORTRAN_FIRST (1 << 30) /* the MPI's own numbers are small */
#define NOTED_MAX 64            /* the newest handlers */

struct handle handles[HANDLES_MAX];

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* of all here */
static size_t lowest_free;
static struct {
    MPI_Errhandler handler;
    MPI_File_errhandler_function *function;
} noted[NOTED_MAX];
static size_t nnoted; /* so far */

struct handle *handle_of(MPI_File fh)
{
    uintptr_t offset = (uintptr_t)fh - (uintptr_t)handles;

    return offset < sizeof(handles) ? (struct handle *)fh : NULL;
}

struct handle *handle_create(void)
{
    struct handle *handle = NULL;

    pthread_mutex_lock(&lock);
    while (lowest_free < HANDLES_MAX && handles[lowest_free].serial % 2 == 1)
        lowest_free++;
    if (lowest_free < HANDLES_MAX) {
        handle = &handles[lowest_free];
        handle->serial++;
        PMPI_File_get_errhandler(MPI_FILE_NULL, &handle->handler);
    }
    pthread_mutex_unlock(&lock);
    return handle;
}

void handle_destroy(struct handle *handle)
{
    pthread_mutex_lock(&lock);
    PMPI_Errhandler_free(&handle->handler);
    handle->face = NULL;
    handle->serial++;
    if ((size_t)(handle - handles) < lowest_free)
        lowest_free = (size_t)(handle - handles);
    pthread_mutex_unlock(&lock);
}

MPI_Fint library_File_c2f(NEXT(File_c2f), MPI_File fh)
{
    struct handle *handle = handle_of(fh);

    return handle != NULL ? FORTRAN_FIRST + (MPI_Fint)(handle - handles)
                          : next(fh);
}

MPI_File library_File_f2c(NEXT(File_f2c), MPI_Fint number)
{
    if (number < FORTRAN_FIRST || number >= FORTRAN_FIRST + HANDLES_MAX)
        return next(number);
    if (handles[number - FORTRAN_FIRST].face == NULL)
        return MPI_FILE_NULL;
    return (MPI_File)&handles[number - FORTRAN_FIRST];
}

/* Under the lock. The MPI checks the handler's kind. */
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
    MPI_Errhandler before = handle->handler;
    int code;

    pthread_mutex_lock(&lock);
    code = retain(handler, &handle->handler);
    if (code == MPI_SUCCESS)
        PMPI_Errhandler_free(&before);
    pthread_mutex_unlock(&lock);
    return code;
}

int handle_get_errhandler(MPI_File fh, MPI_Errhandler *handler_out)
{
    int code;

    pthread_mutex_lock(&lock);
    code = retain(handle_of(fh)->handler, handler_out);
    pthread_mutex_unlock(&lock);
    return code;
}

int library_File_create_errhandler(NEXT(File_create_errhandler),
                                   MPI_File_errhandler_function *function,
                                   MPI_Errhandler *handler_out)
{
    int code = next(function, handler_out);

    if (code != MPI_SUCCESS)
        return code;
    pthread_mutex_lock(&lock);
    noted[nnoted % NOTED_MAX].handler = *handler_out;
    noted[nnoted++ % NOTED_MAX].function = function;
    pthread_mutex_unlock(&lock);
    return code;
}

/* The newest first: the MPI uses the handles of freed ones again. */
static MPI_File_errhandler_function *function_of(MPI_Errhandler handler)
{
    MPI_File_errhandler_function *function = NULL;

    pthread_mutex_lock(&lock);
    for (size_t i = 1; i <= nnoted && i <= NOTED_MAX && function == NULL; i++)
        if (noted[(nnoted - i) % NOTED_MAX].handler == handler)
            function = noted[(nnoted - i) % NOTED_MAX].function;
    pthread_mutex_unlock(&lock);
    return function;
}

static void call_by_mpi(MPI_Errhandler handler, int code)
{
    MPI_File file;

    if (PMPI_File_open(MPI_COMM_SELF, "/dev/null", MPI_MODE_RDONLY, MPI_INFO_NULL,
                       &file) != MPI_SUCCESS)
        return;
    PMPI_File_set_errhandler(file, handler);
    PMPI_File_call_errhandler(file, code);
    PMPI_File_close(&file);
}

static void call(MPI_Errhandler handler, MPI_File fh, int code)
{
    MPI_File_errhandler_function *function = function_of(handler);
    char text[MPI_MAX_ERROR_STRING] = "";
    int length;

    if (function != NULL) {
        function(&fh, &code);
    } else if (handler == MPI_ERRORS_ARE_FATAL) {
        PMPI_Error_string(code, text, &length);
        log_error("MPI_ERRORS_ARE_FATAL: %s", text);
        PMPI_Abort(MPI_COMM_WORLD, 1);
    } else if (handler != MPI_ERRORS_RETURN) {
        call_by_mpi(handler, code);
    }
}

int handle_raise(MPI_File fh, int code)
{
    MPI_Errhandler handler;

    if (code == MPI_SUCCESS)
        return code;
    if (PMPI_File_get_errhandler(fh, &handler) == MPI_SUCCESS) {
        call(handler, fh, code);
        PMPI_Errhandler_free(&handler);
    }
    return code;
}

int handle_call_errhandler(MPI_File fh, int code)
{
    handle_raise(fh, code);
    return MPI_SUCCESS;
}
