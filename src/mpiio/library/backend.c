/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Implements the table of calls.h for one MPI, and struct face_shell with
 * standard MPI: a type is held as a duplicate, and an info is read and written
 * by MPI's functions.
 *
 * The component's parameters are read from the variables that would set them, so
 * that a job's settings mean the same with either shell.
 *
 * Possible failure modes are: a process has HANDLES_MAX files open: the job ends,
 * as other ranks would wait in the open; the program forgot to close: its files
 * are closed after MPI_Finalize, in which libraries such as HDF5 still use theirs.
 */
#include "library.h"

#include "mpiio/calls.h"
#include "mpiio/datarep.h"
#include "mpiio/slots.h"

#include "adio/common/world.h"
#include "base/log.h"

#include <stdlib.h>
#include <string.h>

#define PARAMETER(name) getenv("OMPI_MCA_io_capstan_" name)

static struct face_file *file(MPI_File fh)
{
    return ((struct handle *)fh)->face;
}

static MPI_Datatype hold(MPI_Datatype type)
{
    MPI_Datatype copy;

    return PMPI_Type_dup(type, &copy) == MPI_SUCCESS ? copy : MPI_DATATYPE_NULL;
}

static void drop(MPI_Datatype type)
{
    PMPI_Type_free(&type);
}

/*
 * True if a type is committed. MPI has no query for that, but it refuses to
 * pack an uncommitted type.
 */
static bool is_committed(MPI_Datatype type, MPI_Comm comm)
{
    int position = 0;
    char byte = 0;

    return PMPI_Pack(&byte, 0, type, &byte, 1, &position, comm) == MPI_SUCCESS;
}

static bool take_info(void *given, struct adio_hints *hints,
                      struct hint_warned *warned)
{
    char key[MPI_MAX_INFO_KEY + 1], value[MPI_MAX_INFO_VAL + 1];
    MPI_Info info = *(MPI_Info *)given;
    int nkeys = 0, is_there = 0;

    if (info != MPI_INFO_NULL)
        PMPI_Info_get_nkeys(info, &nkeys);
    for (int i = 0; hints != NULL && i < nkeys; i++) {
        PMPI_Info_get_nthkey(info, i, key);
        PMPI_Info_get(info, key, MPI_MAX_INFO_VAL, value, &is_there);
        if (is_there)
            hints_take(hints, key, value, warned);
    }
    return nkeys > 0;
}

static const struct face_shell shell = {
    .file = file,
    .hold = hold,
    .drop = drop,
    .request = request_create,
    .complete = request_complete,
    .wake = progress_wake,
    .idle = progress_idle,
    .ending = progress_ending,
    .take_info = take_info,
    .is_committed = is_committed,
};

VERB_SLOTS(read, , COLL_READ, , int)
VERB_SLOTS(read, , COLL_READ, _c, MPI_Count)
END_SLOTS(read, , COLL_READ)
VERB_SLOTS(write, const, COLL_WRITE, , int)
VERB_SLOTS(write, const, COLL_WRITE, _c, MPI_Count)
END_SLOTS(write, const, COLL_WRITE)

static int set_view(MPI_File fh, MPI_Offset disp, MPI_Datatype etype,
                    MPI_Datatype filetype, const char *datarep, MPI_Info info)
{
    return face_set_view(fh, disp, etype, filetype,
                         datarep != NULL ? datarep : "", &info);
}

static int set_info(MPI_File fh, MPI_Info info)
{
    return face_set_info(fh, &info);
}

/* Set a hint in an info, unless its value is empty, which MPI refuses. */
static void put(void *info, const char *key, const char *value)
{
    if (*value != '\0')
        PMPI_Info_set(*(MPI_Info *)info, key, value);
}

static int get_info(MPI_File fh, MPI_Info *info_out)
{
    struct face_file *face = file(fh);
    int code = PMPI_Info_create(info_out);

    if (code != MPI_SUCCESS)
        return code;
    pthread_mutex_lock(&face->lock);
    face->shown.is_valid = false;
    face_info_show(face, put, info_out);
    pthread_mutex_unlock(&face->lock);
    return MPI_SUCCESS;
}

static int get_group(MPI_File fh, MPI_Group *group_out)
{
    return PMPI_Comm_group(file(fh)->adio->comm, group_out);
}

/* Open a file of ours. Other files and invalid communicators go to the MPI. */
static int library_File_open(NEXT(File_open), MPI_Comm comm, const char *path,
                             int amode, MPI_Info info, MPI_File *fh_out)
{
    struct handle *handle;
    int code, is_inter = 1;

    if (comm != MPI_COMM_NULL)
        PMPI_Comm_test_inter(comm, &is_inter);
    if (is_inter || path == NULL || errhandler_is_opening() ||
        !face_takes(path))
        return next(comm, path, amode, info, fh_out);
    handle = handle_create();
    if (handle == NULL) {
        log_error("%s: open: %d files are open already", path, HANDLES_MAX);
        return PMPI_Abort(comm, 1);
    }
    code = face_open(comm, path, amode, &info,
                     fh_out != NULL ? &handle->face : NULL);
    if (fh_out != NULL)
        *fh_out = code == MPI_SUCCESS ? (MPI_File)handle : MPI_FILE_NULL;
    if (code != MPI_SUCCESS)
        handle_destroy(handle);
    return handle_raise(MPI_FILE_NULL, code);
}

static int refuse_closed(void)
{
    struct adio_error error;

    face_refuse(&error, -FACE_FILE, "the file of this handle is closed");
    return face_code(&error);
}

static int library_File_close(NEXT(File_close), MPI_File *fh)
{
    struct handle *handle = fh != NULL ? handle_of(*fh) : NULL;
    int code;

    if (handle == NULL)
        return next(fh);
    if (handle->face == NULL)
        return handle_raise(MPI_FILE_NULL, refuse_closed());
    code = face_close(handle->face, true);
    handle->face = NULL;
    *fh = MPI_FILE_NULL;
    code = handle_raise((MPI_File)handle, code);
    handle_destroy(handle);
    return code;
}

static int library_File_delete(NEXT(File_delete), const char *path,
                               MPI_Info info)
{
    const char *rest;

    if (path == NULL || face_driver_to_delete(path, &rest) == NULL)
        return next(path, info);
    return handle_raise(MPI_FILE_NULL, face_delete(path));
}

/* Register a representation for our files alone; no other engine can use it. */
#define REGISTER_DATAREP(function, is_large)                                   \
    static int function(call_fn *next, const char *name, datarep_fn *read_fn,  \
                        datarep_fn *write_fn,                                  \
                        MPI_Datarep_extent_function *extent_fn, void *state)   \
    {                                                                          \
        struct face_rep rep = {"",    read_fn,  write_fn, extent_fn,           \
                               state, is_large, false};                        \
                                                                               \
        return handle_raise(MPI_FILE_NULL, datarep_register(name, rep));       \
    }
REGISTER_DATAREP(library_Register_datarep, false)
REGISTER_DATAREP(library_Register_datarep_c, true)

/*
 * Give the text of our error codes. MPICH 4.0 loses the text of a code that is
 * added to a class of the standard.
 */
static int library_Error_string(NEXT(Error_string), int code, char *text,
                                int *length_out)
{
    if (text == NULL || length_out == NULL || !face_code_text(code, text))
        return next(code, text, length_out);
    *length_out = (int)strlen(text);
    return MPI_SUCCESS;
}

/* An MPI ends with the last of its sessions and MPI_Finalize, and can then begin
 * anew with a session (MPI-4.0, 11.3). */
static unsigned sessions; /* atomic */

/* Close what the program has left open, once the MPI has ended. */
static void end_files(void)
{
    for (size_t i = 0; i < HANDLES_MAX && handles[i].serial != 0; i++)
        if (handles[i].face != NULL) {
            face_close(handles[i].face, false);
            handles[i].face = NULL;
        }
    face_fini();
}

static int library_Finalize(NEXT(Finalize))
{
    bool is_last = __atomic_load_n(&sessions, __ATOMIC_RELAXED) == 0;
    int code;

    if (is_last)
        progress_stop();
    code = next();
    if (is_last)
        end_files();
    return code;
}

/* Use up the handles of the predefined pair types. Once it has begun anew, MPICH
 * 4.3 gives them to derived types, and aborts when those are freed. */
static void skip_pair_types(void)
{
    for (;;) {
        MPI_Datatype type;

        if (PMPI_Type_contiguous(1, MPI_BYTE, &type) != MPI_SUCCESS)
            return;
        if (type != MPI_FLOAT_INT && type != MPI_DOUBLE_INT &&
            type != MPI_LONG_INT && type != MPI_SHORT_INT &&
            type != MPI_LONG_DOUBLE_INT) {
            PMPI_Type_free(&type);
            return;
        }
    }
}

/*
 * Count a session, and reset our state if it starts the MPI. The MPI may be
 * older than MPI_Session, so its handles pass as pointers.
 */
static int library_Session_init(int (*next)(MPI_Info, MPI_Errhandler, void *),
                                MPI_Info info, MPI_Errhandler handler,
                                void *session_out)
{
    bool is_first;
    int code;

    if (next == NULL)
        return MPI_ERR_UNSUPPORTED_OPERATION;
    is_first = __atomic_fetch_add(&sessions, 1, __ATOMIC_RELAXED) == 0;
    if (is_first && !adio_has_world()) {
        face_forget_handles();
        progress_init();
    }
    code = next(info, handler, session_out);
    if (code != MPI_SUCCESS)
        __atomic_fetch_sub(&sessions, 1, __ATOMIC_RELAXED);
    else if (is_first)
        skip_pair_types();
    return code;
}

static int library_Session_finalize(int (*next)(void *), void *session)
{
    bool is_last;
    int code;

    if (next == NULL)
        return MPI_ERR_UNSUPPORTED_OPERATION;
    is_last = __atomic_sub_fetch(&sessions, 1, __ATOMIC_RELAXED) == 0 &&
              !adio_has_world();
    if (is_last)
        progress_stop();
    code = next(session);
    if (code != MPI_SUCCESS) {
        __atomic_fetch_add(&sessions, 1, __ATOMIC_RELAXED);
    } else if (is_last) {
        end_files();
        face_forget_handles(); /* MPI_Init may follow */
        progress_init();
    }
    return code;
}

#define ARGUMENT(i) (1u << (i)) /* the file is number 0 */

/*
 * The arguments of each call that are result pointers. The core checks those of
 * reads and writes, in which other ranks may take part.
 */
static const uint8_t results[NCALLS] = {
    [CALL_File_get_amode] = ARGUMENT(1),
    [CALL_File_get_atomicity] = ARGUMENT(1),
    [CALL_File_get_byte_offset] = ARGUMENT(2),
    [CALL_File_get_errhandler] = ARGUMENT(1),
    [CALL_File_get_group] = ARGUMENT(1),
    [CALL_File_get_info] = ARGUMENT(1),
    [CALL_File_get_position] = ARGUMENT(1),
    [CALL_File_get_position_shared] = ARGUMENT(1),
    [CALL_File_get_size] = ARGUMENT(1),
    [CALL_File_get_type_extent] = ARGUMENT(2),
    [CALL_File_get_type_extent_c] = ARGUMENT(2),
    [CALL_File_get_view] =
        ARGUMENT(1) | ARGUMENT(2) | ARGUMENT(3) | ARGUMENT(4),
};

static int check(enum call call, const intptr_t *arguments)
{
    const struct face_file *face = file((MPI_File)arguments[0]);
    struct adio_error error;

    if (face == NULL)
        return refuse_closed();
    for (int i = 1; results[call] >> i != 0; i++)
        if ((results[call] & ARGUMENT(i)) != 0 && arguments[i] == 0) {
            face_refuse(&error, -FACE_ARG,
                        "%s: argument %d, for a result, is NULL",
                        face->adio->display, i + 1);
            return face_code(&error);
        }
    return MPI_SUCCESS;
}

static int raise_error(void *fh, int code)
{
    return handle_raise(fh, code);
}

/* The compiler compares the function's type with MPI's. */
#define CHECKED(name, function)                                                \
    [CALL_File_##name] = (call_fn *)(1 ? function : PMPI_File_##name),
#define COUNTED(name, count)                                                   \
    CHECKED(name, file_##name)                                                 \
    [CALL_File_##name##_c] = (call_fn *)file_##name##_c,
#define OTHER(name, loads) [CALL_##name] = (call_fn *)library_##name,

static_assert(sizeof(MPI_Count) == sizeof(MPI_Aint), "for get_type_extent_c");

static const struct backend backend = {
    .files_begin = handles,
    .files_end = handles + HANDLES_MAX,
    .calls = {[CALL_File_get_type_extent_c] = (call_fn *)face_get_type_extent,
              COUNT_CALLS(COUNTED) FILE_CALLS(CHECKED) OTHER_CALLS(OTHER)
                  BINDING_CALLS(OTHER)},
    .check = check,
    .raise = raise_error,
    .multifile = &face_multifile,
};

FACE_EXPORT backend_fn capstan_mpi_backend_4;

const struct backend *capstan_mpi_backend_4(void)
{
    const char *verbose = PARAMETER("verbose"), *cluster = PARAMETER("cluster");
    const char *prefix = PARAMETER("posix_prefix");

    face_process.shell = &shell;
    face_process.verbose = verbose != NULL ? atoi(verbose) : 0;
    face_process.posix_prefix = prefix != NULL ? strdup(prefix) : NULL;
    if (cluster != NULL && *cluster != '\0')
        setenv("CAPSTAN_CLUSTER", cluster, 0);
    progress_init();
    return &backend;
}
