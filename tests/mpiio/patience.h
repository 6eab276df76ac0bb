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

#include "../mpi/mpi_test.h"

#include <glob.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

/** Read a line of the background thread's status in /proc.
 *  @return false: there is no such thread. */
static inline bool read_status(const char *format,
                               unsigned long long *value_out)
{
    bool is_found = false;
    char line[256];
    glob_t found;

    CHECK(glob("/proc/self/task/*/status", 0, NULL, &found) == 0);
    for (size_t i = 0; i < found.gl_pathc && !is_found; i++) {
        FILE *status = fopen(found.gl_pathv[i], "re");

        if (status == NULL)
            continue;
        is_found = fgets(line, sizeof(line), status) != NULL &&
                   strcmp(line, "Name:\tcapstan-io\n") == 0;
        while (is_found && fgets(line, sizeof(line), status) != NULL)
            sscanf(line, format, value_out);
        fclose(status);
    }
    globfree(&found);
    return is_found;
}

static inline bool has_thread(void)
{
    unsigned long long ignored;

    return read_status("Pid: %llu", &ignored);
}

/** Nap a little. Ends the job if the wait that began at `begun` takes too long. */
static inline void be_patient(time_t begun, const char *what)
{
    const char *seconds = getenv("TEST_PATIENCE");

    if (time(NULL) - begun > (seconds != NULL ? atoi(seconds) : 120)) {
        char text[200];

        snprintf(text, sizeof(text), "%s: %s", what,
                 has_thread() ? "timed out" : "no thread runs");
        test_fail(__FILE__, __LINE__, text);
    }
    usleep(2000);
}

/** Wait until a buffer that is being read into has these bytes. MPI forbids the
 *  look, so ThreadSanitizer must not see it. */
[[gnu::no_sanitize("thread")]] static inline void
await_bytes(const volatile unsigned char *buffer, const unsigned char *wanted,
            size_t length)
{
    time_t begun = time(NULL);

    for (size_t i = 0; i < length; i++)
        while (buffer[i] != wanted[i])
            be_patient(begun, "a read does not go on in the background");
}

#endif
