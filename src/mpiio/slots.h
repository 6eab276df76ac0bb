/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Macros that define a static wrapper around face_rw_*() for each MPI read and
 * write: file_read_at() for MPI_File_read_at(), and so on.
 *
 * They differ in four ways: read or write, how the offset is given, independent
 * or collective, and how the call returns. So macros make them from the list
 * below the signatures.
 *
 * Units, threads and failure are the core's (face.h).
 */
#ifndef CAPSTAN_MPIIO_SLOTS_H
#define CAPSTAN_MPIIO_SLOTS_H

#include "face.h"

/* The last parameter, and how it is passed on, for each way to return. */
#define SLOT_STATUS(X) X(MPI_Status *status, status)
#define SLOT_REQUEST(X) X(MPI_Request *request, request)
#define SLOT_NOTHING(X)
#define SLOT_PARAMETER(parameter, argument) , parameter
#define SLOT_ARGUMENT(parameter, argument) , argument

#define SLOT_BODY(call, verb, where, offset, LAST)                             \
    {                                                                          \
        struct face_rw rw = {                                                  \
            verb, where, offset, (void *)buf, (MPI_Count)count, type};         \
                                                                               \
        return call(fh, &rw LAST(SLOT_ARGUMENT));                              \
    }
#define SLOT(name, CONST, verb, COUNT, call, where, LAST)                      \
    static int file_##name(MPI_File fh, CONST void *buf, COUNT count,          \
                           MPI_Datatype type LAST(SLOT_PARAMETER))             \
        SLOT_BODY(call, verb, where, 0, LAST)
#define SLOT_AT(name, CONST, verb, COUNT, call, LAST)                          \
    static int file_##name(MPI_File fh, MPI_Offset offset, CONST void *buf,    \
                           COUNT count,                                        \
                           MPI_Datatype type LAST(SLOT_PARAMETER))             \
        SLOT_BODY(call, verb, FACE_AT, offset, LAST)
#define SLOT_END(name, CONST, verb_, where_)                                   \
    static int file_##name(MPI_File fh, CONST void *buf, MPI_Status *status)   \
    {                                                                          \
        struct face_rw rw = {.verb = verb_, .where = where_};                  \
                                                                               \
        return face_rw_end(fh, &rw, status);                                   \
    }

/*
 * Define all reads, or all writes, that take a count. C is const for writes; s
 * is a suffix of each name; N is the count's type.
 */
#define VERB_SLOTS(v, C, verb, s, N)                                           \
    SLOT_AT(v##_at##s, C, verb, N, face_rw_alone, SLOT_STATUS)                 \
    SLOT_AT(v##_at_all##s, C, verb, N, face_rw_all, SLOT_STATUS)               \
    SLOT_AT(v##_at_all_begin##s, C, verb, N, face_rw_begin, SLOT_NOTHING)      \
    SLOT_AT(i##v##_at##s, C, verb, N, face_rw_request, SLOT_REQUEST)           \
    SLOT_AT(i##v##_at_all##s, C, verb, N, face_rw_all_request, SLOT_REQUEST)   \
    SLOT(v##s, C, verb, N, face_rw_alone, FACE_POINTER, SLOT_STATUS)           \
    SLOT(v##_all##s, C, verb, N, face_rw_all, FACE_POINTER, SLOT_STATUS)       \
    SLOT(v##_all_begin##s, C, verb, N, face_rw_begin, FACE_POINTER,            \
         SLOT_NOTHING)                                                         \
    SLOT(i##v##s, C, verb, N, face_rw_request, FACE_POINTER, SLOT_REQUEST)     \
    SLOT(i##v##_all##s, C, verb, N, face_rw_all_request, FACE_POINTER,         \
         SLOT_REQUEST)                                                         \
    SLOT(v##_shared##s, C, verb, N, face_rw_alone, FACE_SHARED, SLOT_STATUS)   \
    SLOT(i##v##_shared##s, C, verb, N, face_rw_request, FACE_SHARED,           \
         SLOT_REQUEST)                                                         \
    SLOT(v##_ordered##s, C, verb, N, face_rw_all, FACE_ORDERED, SLOT_STATUS)   \
    SLOT(v##_ordered_begin##s, C, verb, N, face_rw_begin, FACE_ORDERED,        \
         SLOT_NOTHING)

/* Define the _end calls of the split collectives. */
#define END_SLOTS(v, C, verb)                                                  \
    SLOT_END(v##_at_all_end, C, verb, FACE_AT)                                 \
    SLOT_END(v##_all_end, C, verb, FACE_POINTER)                               \
    SLOT_END(v##_ordered_end, C, verb, FACE_ORDERED)

#endif
