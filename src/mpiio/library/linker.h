/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What libcapstan_mpi asks the dynamic linker: which objects the process has
 * loaded, in which order, and what they define and import.
 *
 * Units    none.
 * Threads  any.
 * Failure  NULL or false.
 */
#ifndef CAPSTAN_MPIIO_LINKER_H
#define CAPSTAN_MPIIO_LINKER_H

#include <link.h>
#include <stdbool.h>

const struct link_map *linker_object_of(const void *address);

/** libcapstan_mpi itself. */
const struct link_map *linker_self(void);

/** The definition that the process would use without libcapstan_mpi's own. */
void *linker_next(const char *name);

/** The process's MPI library, as opposed to profiling tools that stand before it. */
const struct link_map *linker_mpi(void);

/** @return borrowed; "" if it has none. */
const char *linker_soname(const struct link_map *map);

/** Does an object use this symbol without defining it? */
bool linker_imports(const struct link_map *map, const char *name);

/** Was `first` loaded before `second`? */
bool linker_precedes(const struct link_map *first, const struct link_map *second);

#endif
