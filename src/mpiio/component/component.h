/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Declarations shared by the files of Open MPI's io component "capstan".
 *
 * Units, threads and failure are the core's (mpiio/face.h).
 */
#ifndef CAPSTAN_MPIIO_COMPONENT_H
#define CAPSTAN_MPIIO_COMPONENT_H

#include "mca_compat.h"

#include "mpiio/face.h"

extern compat_component mca_io_capstan_component;
extern const compat_module component_module;
extern const struct face_shell component_shell;

/** Unregister from Open MPI's progress engine. */
void component_shell_fini(void);

/* info.c */
bool component_take_info(void *given, struct adio_hints *hints,
                         struct hint_warned *warned);

/** Subscribe to the hints of MPI_File_set_info(). */
void component_info_subscribe(ompi_file_t *fh);

/** Store the effective hints where MPI_File_get_info() finds them. */
void component_info_refresh(ompi_file_t *fh);

/* pvars.c */
void component_pvars_register(void);

/** Add a file's last collective to the performance variables. */
void component_pvars_count(const struct adio_file *adio);

#endif
