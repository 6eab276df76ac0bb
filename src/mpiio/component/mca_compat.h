/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Includes Open MPI's internal headers, and hides the differences between their
 * versions. No other file asks for a version.
 *
 * 4.1  io interface 2.0.0, int count, info entries are C strings.
 * 5.0  the same interface; info entries are reference-counted strings; threads
 *      are a framework.
 * 6.0  has another interface: this does not compile, and the library serves it.
 */
#ifndef CAPSTAN_MCA_COMPAT_H
#define CAPSTAN_MCA_COMPAT_H

#include "ompi_config.h"

#include "mpi.h"
#include "ompi/communicator/communicator.h"
#include "ompi/datatype/ompi_datatype.h"
#include "ompi/errhandler/errhandler.h"
#include "ompi/file/file.h"
#include "ompi/info/info.h"
#include "ompi/mca/io/base/base.h"
#include "ompi/mca/io/io.h"
#include "ompi/mca/mca.h"
#include "ompi/proc/proc.h"
#include "ompi/request/request.h"
#include "opal/mca/base/base.h"
#include "opal/runtime/opal_progress.h"
#include "opal/util/info.h"
#include "opal/util/info_subscriber.h"
#include "opal/util/proc.h"

#if OMPI_MAJOR_VERSION < 4
#error "Open MPI 4.1 or later is needed"
#endif

#define COMPAT_MAJOR OMPI_MAJOR_VERSION
#define COMPAT_IO_VERSION MCA_IO_BASE_VERSION_2_0_0
typedef mca_io_base_component_2_0_0_t compat_component;
typedef mca_io_base_module_2_0_0_t compat_module;

#if OMPI_MAJOR_VERSION >= 5
#include "opal/mca/threads/mutex.h"
typedef const char *compat_info_text;
#define COMPAT_STRING(field) ((field)->string)
#else
#include "opal/threads/mutex.h"
typedef char *compat_info_text;
#define COMPAT_STRING(field) (field)
#endif

/*
 * The key prefix under which Open MPI 4 saves the user's hints beside the
 * effective ones. MPI_File_get_info prefers the saved values.
 */
#define COMPAT_INFO_SAVED "_OMPI_IN_"

#endif
