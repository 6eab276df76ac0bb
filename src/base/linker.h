/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Queries the dynamic linker for libcapstan_mpi and the preload library: the loaded
 * objects, their order, and the symbols that they define and import.
 *
 * Units    none.
 * Threads  any.
 * Failure  NULL or false.
 */
#ifndef CAPSTAN_BASE_LINKER_H
#define CAPSTAN_BASE_LINKER_H

#include <link.h>

const struct link_map *linker_object_of(const void *address);

/** Return the link map of the calling library. */
const struct link_map *linker_self(void);

/** Find the definition that the process would use without the calling library's. */
void *linker_next(const char *name);

/** As dlsym(RTLD_NEXT), but without allocating memory or taking a lock. It misses
 *  indirect functions, and objects without GNU's hash table. */
void *linker_peek_next(const char *name);

/** Find the process's MPI library, skipping profiling tools in front of it. */
const struct link_map *linker_mpi(void);

/** Return an object's soname, borrowed; "" if it has none. */
const char *linker_soname(const struct link_map *map);

/** True if the object uses this symbol without defining it. */
bool linker_imports(const struct link_map *map, const char *name);

/** True if `first` was loaded before `second`. */
bool linker_precedes(const struct link_map *first,
                     const struct link_map *second);

#endif
