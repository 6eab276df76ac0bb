/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Detects at run time whether the MPI is Open MPI. A macro of mpi.h cannot:
 * code that is compiled for MPI-5's standard ABI runs with any MPI.
 *
 * With mpi_yield_when_idle, which mpirun sets on oversubscribed hosts, each test
 * that finds nothing calls sched_yield(). Loops that wait by base/spin.h turn
 * that off around their tests.
 *
 * Units    none.
 * Threads  any.
 * Failure  none.
 */
#ifndef CAPSTAN_BASE_OPEN_MPI_H
#define CAPSTAN_BASE_OPEN_MPI_H

#include <dlfcn.h>
#include <stddef.h>

/** True if Open MPI is loaded. The caller's library must link the MPI. */
static inline bool open_mpi_is_loaded(void)
{
    return dlsym(RTLD_DEFAULT, "opal_progress") != NULL;
}

/* Set the process's switch. @return its old value; false with another MPI. */
static inline bool open_mpi_set_yield(bool is_on)
{
    static bool (*_Atomic set)(bool);
    static _Atomic bool is_known;

    if (!is_known) {
        set = (bool (*)(bool))dlsym(RTLD_DEFAULT,
                                    "opal_progress_set_yield_when_idle");
        is_known = true;
    }
    return set != nullptr && set(is_on);
}

/** Keep Open MPI from yielding. @return the argument of open_mpi_resume_yields(). */
static inline bool open_mpi_suspend_yields(void)
{
    return open_mpi_set_yield(false);
}

/** Only the thread that has turned yields off turns them on, so calls may overlap. */
static inline void open_mpi_resume_yields(bool were_on)
{
    if (were_on)
        open_mpi_set_yield(true);
}

#endif
