/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Comes first in every source of the preload library, which is also loaded in containers
 * whose C library is older than the build's, or is musl. There it must do nothing.
 *
 * The library is linked without libc, so its references have no versions. It calls no
 * function that glibc 2.17 lacks, except through real.h.
 *
 * Threads  not applicable.
 * Failure  tests/preload/test_other_libc.sh finds a function that is too new.
 */
#ifndef CAPSTAN_PRELOAD_OLD_LIBC_H
#define CAPSTAN_PRELOAD_OLD_LIBC_H

#undef _FORTIFY_SOURCE /* its inline functions would collide with the wrappers */
#include <features.h>

/* Since glibc 2.38, strtol() and sscanf() would get new names. */
#undef __GLIBC_USE_C2X_STRTOL
#undef __GLIBC_USE_C23_STRTOL
#define __GLIBC_USE_C2X_STRTOL 0
#define __GLIBC_USE_C23_STRTOL 0

/* musl lacks these. */
#pragma weak _r_debug
#pragma weak dladdr1

#endif
