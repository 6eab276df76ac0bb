/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Declarations shared by the backend of libcapstan_mpi for one MPI, the shell
 * that uses MPI's profiling interface.
 *
 * library_NAME() serves MPI_NAME; `next` is what the program would call without us.
 *
 * Units, threads and failure are the core's (mpiio/face.h).
 */
#ifndef CAPSTAN_MPIIO_LIBRARY_H
#define CAPSTAN_MPIIO_LIBRARY_H

#include "mpiio/face.h"

#define NEXT(name) typeof(PMPI_##name) *next
#define HANDLES_MAX 65536 /* files that a process has open */

/* handles.c */

/* An MPI_File of ours is the address of one of these. The MPI never sees it. */
struct handle {
    struct face_file *face; /* NULL unless it is open */
    MPI_Errhandler handler; /* we have a reference; errhandlers.c changes it */
    unsigned serial;        /* odd while it is in use */
};

extern struct handle handles[HANDLES_MAX];

/** Return our handle behind an MPI_File, or NULL if the MPI owns the file. */
struct handle *handle_of(MPI_File fh);

/**
 * Allocate a handle with the error handler of MPI_FILE_NULL.
 * @return NULL: all are in use.
 */
struct handle *handle_create(void);
void handle_destroy(struct handle *handle);

/*
 * Convert between handles and integers. MPI-5's standard ABI has neither
 * MPI_Fint nor the first two functions.
 */
int library_File_c2f(int (*next)(MPI_File), MPI_File fh);
MPI_File library_File_f2c(MPI_File (*next)(int), int number);
#define library_File_toint library_File_c2f
#define library_File_fromint library_File_f2c

/* errhandlers.c */

/** Call the handler of a file of ours; of MPI_FILE_NULL if fh is that, or closed.
 *  @return the code, as the handler leaves it. */
int handle_raise(MPI_File fh, int code);

/** True while this thread opens a file that the MPI itself must serve. */
bool errhandler_is_opening(void);

int handle_set_errhandler(MPI_File fh, MPI_Errhandler handler);
int handle_get_errhandler(MPI_File fh, MPI_Errhandler *handler_out);
int handle_call_errhandler(MPI_File fh, int code);
int library_File_create_errhandler(NEXT(File_create_errhandler),
                                   MPI_File_errhandler_function *function,
                                   MPI_Errhandler *handler_out);

/* Fortran's handles are integers, also in mpi_f08, where `code_out` may be NULL. */
typedef void handler_of_fortran_fn(int *file, int *code);
typedef void create_in_fortran_fn(handler_of_fortran_fn *function,
                                  int *handler_out, int *code_out);
void library_mpi_file_create_errhandler_(create_in_fortran_fn *next,
                                         handler_of_fortran_fn *function,
                                         int *handler_out, int *code_out);
#define library_mpi_file_create_errhandler_f08_                                \
    library_mpi_file_create_errhandler_

/* How MPICH 5 calls a handler of C++ or Fortran, and how MPICH 4 calls one of C++. */
typedef void handler_with_state_fn(MPI_File fh, int code, void *state);
typedef void handler_of_cxx_fn(int kind, void *handle, int *code,
                               MPI_File_errhandler_function *function);
typedef int create_with_state_fn(handler_with_state_fn *function,
                                 void (*destroy)(void *), void *state,
                                 MPI_Errhandler *handler_out);
int library_MPIX_File_create_errhandler_x(create_with_state_fn *next,
                                          handler_with_state_fn *function,
                                          void (*destroy)(void *), void *state,
                                          MPI_Errhandler *handler_out);
void library_MPII_Errhandler_set_cxx(void (*next)(MPI_Errhandler,
                                                  handler_of_cxx_fn *),
                                     MPI_Errhandler handler,
                                     handler_of_cxx_fn *caller);

/* progress.c */

/** Detect whether this MPI has a progress hook. */
void progress_init(void);

/** wake: install the hook. idle: run progress once, or yield. */
void progress_wake(void);
void progress_idle(void);

/** Tell how ranks must end nonblocking collectives so that none hangs. */
enum adio_ending progress_ending(void);

/** True if waiting callers must now call face_progress() themselves. */
bool progress_needs_polls(void);

/** Remove the hook; call it before MPI ends. */
void progress_stop(void);

/* requests.c */

/** Start a generalized request, and complete it, for struct face_shell. */
void *request_create(MPI_File fh, MPI_Request *request_out);
void request_complete(void *state, uint64_t bytes, int code,
                      struct face_failure *failure);

int library_Wait(NEXT(Wait), MPI_Request *request, MPI_Status *status);
int library_Waitall(NEXT(Waitall), int count, MPI_Request *requests,
                    MPI_Status *statuses);
int library_Waitany(NEXT(Waitany), int count, MPI_Request *requests, int *index,
                    MPI_Status *status);
int library_Waitsome(NEXT(Waitsome), int count, MPI_Request *requests,
                     int *nover, int *indices, MPI_Status *statuses);
int library_Test(NEXT(Test), MPI_Request *request, int *flag,
                 MPI_Status *status);
int library_Testall(NEXT(Testall), int count, MPI_Request *requests, int *flag,
                    MPI_Status *statuses);
int library_Testany(NEXT(Testany), int count, MPI_Request *requests, int *index,
                    int *flag, MPI_Status *status);
int library_Testsome(NEXT(Testsome), int count, MPI_Request *requests,
                     int *nover, int *indices, MPI_Status *statuses);
int library_Request_get_status(NEXT(Request_get_status), MPI_Request request,
                               int *flag, MPI_Status *status);
/* MPI-4.1. Each has the parameters of a test. */
int library_Request_get_status_all(NEXT(Testall), int count,
                                   MPI_Request *requests, int *flag,
                                   MPI_Status *statuses);
int library_Request_get_status_any(NEXT(Testany), int count,
                                   MPI_Request *requests, int *index, int *flag,
                                   MPI_Status *status);
int library_Request_get_status_some(NEXT(Testsome), int count,
                                    MPI_Request *requests, int *nover,
                                    int *indices, MPI_Status *statuses);
int library_Iprobe(NEXT(Iprobe), int source, int tag, MPI_Comm comm, int *flag,
                   MPI_Status *status);

#endif
