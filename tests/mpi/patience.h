/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Waits for a transfer without any call of MPI, so that only the background can
 * have moved it.
 *
 * Threads  one.
 * Failure  MPI_Abort after TEST_PATIENCE seconds (default 120).
 */
#ifndef CAPSTAN_TESTS_MPI_PATIENCE_H
#define CAPSTAN_TESTS_MPI_PATIENCE_H

#include "mpi_test.h"

#include <time.h>
#include <unistd.h>

/** Nap a little. Ends the job if the wait that began at `begun` takes too long. */
static inline void be_patient(time_t begun, const char *what)
{
    const char *seconds = getenv("TEST_PATIENCE");

    if (time(NULL) - begun > (seconds != NULL ? atoi(seconds) : 120))
        test_fail(__FILE__, __LINE__, what);
    usleep(2000);
}

/** Wait until a buffer that is being read into has these bytes. MPI forbids the
 *  look, so ThreadSanitizer must not see it. */
__attribute__((no_sanitize("thread"))) static inline void
await_bytes(const volatile unsigned char *buffer, const unsigned char *wanted,
            size_t length)
{
    time_t begun = time(NULL);

    for (size_t i = 0; i < length; i++)
        while (buffer[i] != wanted[i])
            be_patient(begun, "a read does not go on in the background");
}

#endif
