/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Inspects datatypes through standard MPI, with small and large counts alike.
 *
 * Units    bytes.
 * Threads  any.
 * Failure  0 or -ENOMEM.
 */
#ifndef CAPSTAN_MPIIO_DATATYPE_H
#define CAPSTAN_MPIIO_DATATYPE_H

#include "face.h"

/* The constructor arguments of a type, from MPI_Type_get_contents. */
struct datatype_parts {
    int combiner;
    MPI_Aint *numbers; /* the constructor's, in the order of its parameters */
    size_t ncounts;    /* so many come before those that are in bytes */
    MPI_Datatype *types;
    size_t ntypes;
};

/** Get a type's constructor arguments. A failure leaves nothing to free. */
int datatype_parts_init(struct datatype_parts *parts, MPI_Datatype type);
void datatype_parts_fini(struct datatype_parts *parts);

/** True for named types and those of MPI_Type_create_f90_*; none is freed. */
bool datatype_is_predefined(MPI_Datatype type);

/** True if the type is predefined, and an array of it has no holes. */
bool datatype_is_plain(MPI_Datatype type);

/** True if the type is committed, so that an access or a view may use it. */
bool datatype_is_committed(MPI_Datatype type, const struct adio_file *adio);

uint64_t datatype_size(MPI_Datatype type);

/** Retain a type that the program may free. *kept_out: MPI_BYTE on failure. */
int datatype_hold(MPI_Datatype type, MPI_Datatype *kept_out);

/** Release a held type; *kept becomes MPI_BYTE. */
void datatype_drop(MPI_Datatype *kept);

/** Add a displacement to a buffer, which may be MPI_BOTTOM. */
static inline void *datatype_at(void *buf, int64_t disp)
{
    return (void *)((uintptr_t)buf + (uintptr_t)disp);
}

#endif
