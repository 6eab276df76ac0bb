/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Keeps the errors of requests that the program frees without a wait or test
 * (MPI-3.1, 3.7.3), for the file's next sync or close.
 *
 * Possible failure modes are: the program frees a failed request after it has
 * closed the file. No call can return the error then, so it is printed.
 */
#include "face.h"

#include "base/log.h"
#include "base/mem.h"

#include <stdio.h>
#include <unistd.h>
#include <utlist.h>

struct face_failure {
    struct face_failure *prev, *next;
    struct face_file *face; /* NULL once it is closed */
    struct adio_error error;
};

/* Keep an error for the file, unless it has one; locked. */
static void drop(struct face_file *face, const struct adio_error *error)
{
    if (face->dropped.code == 0)
        face->dropped = *error;
}

struct face_failure *face_failure_create(struct face_file *face,
                                         const struct adio_error *error)
{
    struct face_failure *failure = mem_calloc(1, sizeof(*failure));

    pthread_mutex_lock(&face_process.lock);
    if (failure != NULL) {
        failure->face = face;
        failure->error = *error;
        DL_APPEND(face->failures, failure);
    } else {
        drop(face, error);
    }
    pthread_mutex_unlock(&face_process.lock);
    return failure;
}

void face_failure_end(struct face_failure *failure, bool is_reported)
{
    if (failure == NULL)
        return;
    pthread_mutex_lock(&face_process.lock);
    if (failure->face != NULL)
        DL_DELETE(failure->face->failures, failure);
    if (is_reported && failure->face != NULL)
        face_failure_told(failure->face, failure->error.code);
    else if (!is_reported && failure->face != NULL)
        drop(failure->face, &failure->error);
    else if (!is_reported)
        log_error("a request that was freed after its file's close: %s",
                  failure->error.text);
    pthread_mutex_unlock(&face_process.lock);
    free(failure);
}

void face_failure_take(struct face_file *face, struct adio_error *error_out)
{
    pthread_mutex_lock(&face_process.lock);
    *error_out = face->dropped;
    face->dropped.code = 0;
    pthread_mutex_unlock(&face_process.lock);
    pthread_mutex_lock(&face->lock);
    face_behind_drain(face, error_out);
    pthread_mutex_unlock(&face->lock);
}

/* A refused argument says nothing about the file's data. */
void face_failure_told(struct face_file *face, int code)
{
    if (-code < FACE_AMODE || -code > FACE_ROUNDS)
        __atomic_store_n(&face->is_told, code != 0, __ATOMIC_RELAXED);
}

/* Not by exit(), which may be the caller. */
void face_fail_process(void)
{
    fflush(NULL);
    _exit(EXIT_FAILURE);
}

void face_failures_detach(struct face_file *face)
{
    struct face_failure *failure;

    pthread_mutex_lock(&face_process.lock);
    DL_FOREACH (face->failures, failure)
        failure->face = NULL;
    face->failures = NULL;
    pthread_mutex_unlock(&face_process.lock);
}
