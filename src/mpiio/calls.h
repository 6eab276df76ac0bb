/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * X-macro lists of the MPI functions that we serve; and the table by which
 * libcapstan_mpi (library/dispatch.c), which knows no MPI, calls its backend.
 *
 * Units    none.
 * Threads  any.
 * Failure  as MPI's functions.
 */
#ifndef CAPSTAN_MPIIO_CALLS_H
#define CAPSTAN_MPIIO_CALLS_H

#include "base/multifile.h"

/* In each list MPI_File_NAME is X(NAME, ...). Their first argument is a file. */

/* Calls with a count and a form NAME_c, with the count's position from 0. */
#define COUNT_CALLS_OF(X, v)                                                   \
    X(v##_at, 3)                                                               \
    X(v##_at_all, 3)                                                           \
    X(v##_at_all_begin, 3)                                                     \
    X(i##v##_at, 3)                                                            \
    X(i##v##_at_all, 3)                                                        \
    X(v, 2)                                                                    \
    X(v##_all, 2)                                                              \
    X(v##_all_begin, 2)                                                        \
    X(i##v, 2)                                                                 \
    X(i##v##_all, 2)                                                           \
    X(v##_shared, 2)                                                           \
    X(i##v##_shared, 2)                                                        \
    X(v##_ordered, 2)                                                          \
    X(v##_ordered_begin, 2)
#define COUNT_CALLS(X) COUNT_CALLS_OF(X, read) COUNT_CALLS_OF(X, write)

/* The other calls and their handlers: for both shells, then for the library. */
#define END_CALLS_OF(X, v)                                                     \
    X(v##_at_all_end, file_##v##_at_all_end)                                   \
    X(v##_all_end, file_##v##_all_end)                                         \
    X(v##_ordered_end, file_##v##_ordered_end)
#define CORE_CALLS(X)                                                          \
    END_CALLS_OF(X, read)                                                      \
    END_CALLS_OF(X, write)                                                     \
    X(set_size, face_set_size)                                                 \
    X(preallocate, face_preallocate)                                           \
    X(get_size, face_get_size)                                                 \
    X(get_amode, face_get_amode)                                               \
    X(set_view, set_view)                                                      \
    X(get_view, face_get_view)                                                 \
    X(sync, face_sync)                                                         \
    X(seek, face_seek)                                                         \
    X(get_position, face_get_position)                                         \
    X(get_byte_offset, face_get_byte_offset)                                   \
    X(seek_shared, face_seek_shared)                                           \
    X(get_position_shared, face_get_position_shared)                           \
    X(get_type_extent, face_get_type_extent)                                   \
    X(set_atomicity, face_set_atomicity)                                       \
    X(get_atomicity, face_get_atomicity)
#define FILE_CALLS(X)                                                          \
    CORE_CALLS(X)                                                              \
    X(set_info, set_info)                                                      \
    X(get_info, get_info)                                                      \
    X(get_group, get_group)                                                    \
    X(set_errhandler, handle_set_errhandler)                                   \
    X(get_errhandler, handle_get_errhandler)                                   \
    X(call_errhandler, handle_call_errhandler)

/*
 * X(NAME, loads): MPI_NAME goes to library_NAME(), whose first argument is the
 * function that would be called without this library. Until a call with `loads`
 * has loaded the backend, calls go straight to that function. If the MPI is too
 * old to have it, the backend is loaded to report that, and the argument is
 * NULL.
 */
#define OTHER_CALLS(X)                                                         \
    X(File_open, 1)                                                            \
    X(File_delete, 1)                                                          \
    X(File_create_errhandler, 1)                                               \
    X(Register_datarep, 1)                                                     \
    X(Register_datarep_c, 1)                                                   \
    X(File_close, 0)                                                           \
    X(File_c2f, 0)                                                             \
    X(File_f2c, 0)                                                             \
    X(Error_string, 0)                                                         \
    X(Finalize, 0)                                                             \
    X(Wait, 0)                                                                 \
    X(Waitall, 0)                                                              \
    X(Waitany, 0)                                                              \
    X(Waitsome, 0)                                                             \
    X(Test, 0)                                                                 \
    X(Testall, 0)                                                              \
    X(Testany, 0)                                                              \
    X(Testsome, 0)                                                             \
    X(Request_get_status, 0)                                                   \
    X(Iprobe, 0)                                                               \
    X(File_toint, 0)                                                           \
    X(File_fromint, 0)                                                         \
    X(Request_get_status_all, 0)                                               \
    X(Request_get_status_any, 0)                                               \
    X(Request_get_status_some, 0)                                              \
    X(Session_init, 1)                                                         \
    X(Session_finalize, 1)

/* The same by their whole names, for the functions by which Fortran's bindings, and
 * MPICH's for C++, make error handlers. */
#define BINDING_CALLS(X)                                                       \
    X(mpi_file_create_errhandler_, 1)                                          \
    X(mpi_file_create_errhandler_f08_, 1)                                      \
    X(MPIX_File_create_errhandler_x, 1)                                        \
    X(MPII_Errhandler_set_cxx, 0)

enum call {
#define X(name, count) CALL_File_##name, CALL_File_##name##_c,
    COUNT_CALLS(X)
#undef X
#define X(name, function) CALL_File_##name,
        FILE_CALLS(X)
#undef X
            CALL_File_get_type_extent_c,
#define X(name, loads) CALL_##name,
    OTHER_CALLS(X) BINDING_CALLS(X)
#undef X
        NCALLS
};

typedef void call_fn(void); /* each has a type of its own */

struct backend {
    /* The address range of our file handles; files_end is exclusive. */
    const void *files_begin, *files_end;
    call_fn *calls[NCALLS];
    /**
     * Check that the file, the first argument, is open, and that no result
     * pointer is NULL.
     * @return an error code.
     */
    int (*check)(enum call call, const intptr_t *arguments);
    /** Call a file's error handler. @return the code, as the handler leaves it. */
    int (*raise)(void *file, int code);
    const struct multifile_ops *multifile;
};

/* libcapstan_mpi_NAME.so exports this backend_fn. Any
 * change above takes a new name. */
#define BACKEND_SYMBOL "capstan_mpi_backend_4"
typedef const struct backend *backend_fn(void);

#endif
