/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What standard MPI tells of a datatype, with small and large counts alike.
 *
 * Units    bytes.
 * Threads  any.
 * Failure  0 or -ENOMEM.
 */
#ifndef CAPSTAN_MPIIO_DATATYPE_H
#define CAPSTAN_MPIIO_DATATYPE_H

#include "face.h"

/* What a type was made of: MPI_Type_get_contents. */
struct datatype_parts {
    int combiner;
    MPI_Aint *numbers; /* the constructor's, in the order of its parameters */
    size_t ncounts;    /* so many come before those that are in bytes */
    MPI_Datatype *types;
    size_t ntypes;
};

/** After a failure there is nothing to end. */
int datatype_parts_init(struct datatype_parts *parts, MPI_Datatype type);
void datatype_parts_fini(struct datatype_parts *parts);

/** Is it one that is never freed? Those of MPI_Type_create_f90_* are, too. */
bool datatype_is_predefined(MPI_Datatype type);

/** Is it predefined, and has an array of it no holes? */
bool datatype_is_plain(MPI_Datatype type);

/** May an access or a view of this file use it? */
bool datatype_is_committed(MPI_Datatype type, const struct adio_file *adio);

uint64_t datatype_size(MPI_Datatype type);

/** Keep a type that the program may free. On failure *kept_out is MPI_BYTE. */
int datatype_hold(MPI_Datatype type, MPI_Datatype *kept_out);

/** Let it go; *kept becomes MPI_BYTE. */
void datatype_drop(MPI_Datatype *kept);

/** An address in a buffer, which may be MPI_BOTTOM. */
static inline void *datatype_at(void *buf, int64_t disp)
{
    return (void *)((uintptr_t)buf + (uintptr_t)disp);
}

#endif
