/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Keeps the errors of requests that the program frees without a wait or test
 * (MPI-3.1, 3.7.3), for the file's next sync or close.
 *
 * Possible failure modes are: the program frees a failed request after it has
 * closed the file. No call can return the error then, so it is printed.
 */
#include "mpiio.h"

#include "base/log.h"
#include "base/mem.h"

#include <stdio.h>
#include <unistd.h>
#include <utlist.h>

struct mpiio_failure {
    struct mpiio_failure *prev, *next;
    struct mpiio_file *mpiio; /* NULL once it is closed */
    struct adio_error error;
};

/* Keep an error for the file, unless it has one; locked. */
static void drop(struct mpiio_file *mpiio, const struct adio_error *error)
{
    if (mpiio->dropped.code == 0)
        mpiio->dropped = *error;
}

struct mpiio_failure *mpiio_failure_create(struct mpiio_file *mpiio,
                                           const struct adio_error *error)
{
    struct mpiio_failure *failure = mem_calloc(1, sizeof(*failure));

    pthread_mutex_lock(&mpiio_process.lock);
    if (failure != NULL) {
        failure->mpiio = mpiio;
        failure->error = *error;
        DL_APPEND(mpiio->failures, failure);
    } else {
        drop(mpiio, error);
    }
    pthread_mutex_unlock(&mpiio_process.lock);
    return failure;
}

void mpiio_failure_end(struct mpiio_failure *failure, bool is_reported)
{
    if (failure == NULL)
        return;
    pthread_mutex_lock(&mpiio_process.lock);
    if (failure->mpiio != NULL)
        DL_DELETE(failure->mpiio->failures, failure);
    if (is_reported && failure->mpiio != NULL)
        mpiio_failure_told(failure->mpiio, failure->error.code);
    else if (!is_reported && failure->mpiio != NULL)
        drop(failure->mpiio, &failure->error);
    else if (!is_reported)
        log_error("a request that was freed after its file's close: %s",
                  failure->error.text);
    pthread_mutex_unlock(&mpiio_process.lock);
    free(failure);
}

void mpiio_failure_take(struct mpiio_file *mpiio, struct adio_error *error_out)
{
    pthread_mutex_lock(&mpiio_process.lock);
    *error_out = mpiio->dropped;
    mpiio->dropped.code = 0;
    pthread_mutex_unlock(&mpiio_process.lock);
    pthread_mutex_lock(&mpiio->lock);
    mpiio_behind_drain(mpiio, error_out);
    pthread_mutex_unlock(&mpiio->lock);
}

/* A refused argument says nothing about the file's data. */
void mpiio_failure_told(struct mpiio_file *mpiio, int code)
{
    if (-code < MPIIO_AMODE || -code > MPIIO_ROUNDS)
        __atomic_store_n(&mpiio->is_told, code != 0, __ATOMIC_RELAXED);
}

/* Not by exit(), which may be the caller. */
void mpiio_fail_process(void)
{
    fflush(NULL);
    _exit(EXIT_FAILURE);
}

void mpiio_failures_detach(struct mpiio_file *mpiio)
{
    struct mpiio_failure *failure;

    pthread_mutex_lock(&mpiio_process.lock);
    DL_FOREACH (mpiio->failures, failure)
        failure->mpiio = NULL;
    mpiio->failures = NULL;
    pthread_mutex_unlock(&mpiio_process.lock);
}
