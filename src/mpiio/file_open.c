/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Open, sync, close and delete a file.
 *
 * Open: all ranks meet (file_meet.c), each checks the access mode, rank 0
 * gathers the hints (defaults, hints file, info), adio_open() does the work with
 * all ranks, and the file starts with the default view.
 *
 * Possible failure modes are:
 * - a bad access mode: agreed on before anything is opened, so every rank
 *   returns it;
 * - open fails on some rank: adio_open() makes it everybody's;
 * - close fails: rank 0 says it on standard error too, for Open MPI drops what
 *   a component returns, and few programs look;
 * - the program forgot to close: the shell closes in MPI_Finalize, when nobody
 *   may communicate any more; the file is then closed by each rank alone, which
 *   says so itself if that fails, and ends with a failure.
 */
#include "mpiio.h"

#include "adio/file/comms.h"
#include "adio/common/explain.h"
#include "adio/gpu/gpu.h"
#include "base/log.h"
#include "base/mem.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>

#define MODES (MPI_MODE_RDONLY | MPI_MODE_WRONLY | MPI_MODE_RDWR)

struct mpiio_process mpiio_process = {.lock = PTHREAD_MUTEX_INITIALIZER,
                                    .type_keyval = MPI_KEYVAL_INVALID,
                                    .meet_keyval = MPI_KEYVAL_INVALID};

static bool has_lost_data; /* in a close after the end of MPI */

/* MPI-3.1, 13.2.1. */
static void check_amode(const char *path, int amode, struct adio_error *error)
{
    int mode = amode & MODES;

    if (mode != MPI_MODE_RDONLY && mode != MPI_MODE_WRONLY &&
        mode != MPI_MODE_RDWR)
        mpiio_refuse(error, -MPIIO_AMODE,
                     "%s: open: one of RDONLY, WRONLY and RDWR is needed", path);
    else if (mode == MPI_MODE_RDONLY &&
             (amode & (MPI_MODE_CREATE | MPI_MODE_EXCL)) != 0)
        mpiio_refuse(error, -MPIIO_AMODE,
                     "%s: open: RDONLY does not go with CREATE or EXCL", path);
    else if (mode == MPI_MODE_RDWR && (amode & MPI_MODE_SEQUENTIAL) != 0)
        mpiio_refuse(error, -MPIIO_AMODE,
                     "%s: open: RDWR does not go with SEQUENTIAL", path);
}

/* Only rank 0's count, so the others do not even look. */
static void gather_hints(MPI_Comm comm, void *info, struct adio_hints *hints)
{
    int rank;

    hints_init(hints);
    PMPI_Comm_rank(comm, &rank);
    if (rank != 0)
        return;
    pthread_mutex_lock(&mpiio_process.lock);
    hints_take_file(hints, HINT_FILE_SYSTEM, &mpiio_process.warned);
    pthread_mutex_unlock(&mpiio_process.lock);
    mpiio_take_info(hints, info);
    hints_settle(hints);
    hints->has_gpu = gpu_is_loaded();
    if (mpiio_process.shell->ending != NULL)
        hints->ending = mpiio_process.shell->ending();
}

static struct mpiio_file *mpiio_new(struct adio_error *error, const char *path)
{
    struct mpiio_file *mpiio = mem_calloc(1, sizeof(*mpiio));
    int rc = -ENOMEM;

    if (mpiio != NULL)
        rc = mpiio_flatten(MPI_BYTE, &mpiio->byte);
    if (rc == 0) {
        pthread_mutex_init(&mpiio->lock, NULL);
        mpiio->etype = MPI_BYTE;
        mpiio->filetype = MPI_BYTE;
        snprintf(mpiio->datarep, sizeof(mpiio->datarep), "native");
        return mpiio;
    }
    free(mpiio);
    adio_error_set(error, rc, "%s: open", path);
    return NULL;
}

static void mpiio_free(struct mpiio_file *mpiio)
{
    if (mpiio == NULL)
        return;
    run_list_fini(&mpiio->list);
    flat_put(&mpiio->byte);
    pthread_mutex_destroy(&mpiio->lock);
    free(mpiio);
}

int mpiio_open(MPI_Comm comm, const char *path, int amode,
               void *info, struct mpiio_file **mpiio_out)
{
    struct adio_error error = {0};
    struct adio_hints hints;
    struct mpiio_file *mpiio;
    const struct adio_driver *driver;
    struct adio_file *adio;
    const char *rest;

    driver = mpiio_driver(path, &rest);
    if ((amode & MPI_MODE_APPEND) != 0) { /* it asks for the size */
        mpiio_behind_hold();
        mpiio_behind_resume(false);
    }
    mpiio_meet(comm, path, mpiio_way(path));
    mpiio = mpiio_new(&error, path);
    if (error.code == 0)
        check_amode(path, amode, &error);
    if (mpiio_out == NULL)
        mpiio_refuse(&error, -MPIIO_ARG, "%s: open: the place for the handle is NULL",
                     path);
    gather_hints(comm, info, &hints);
    if (adio_open(driver, comm, path, rest, amode, &hints, &adio, &error) !=
        0) {
        mpiio_free(mpiio);
        return mpiio_code(&error);
    }
    assert(mpiio_out != NULL);
    mpiio->adio = adio;
    mpiio_files_add(mpiio);
    mpiio_behind_check(mpiio);
    *mpiio_out = mpiio;
    return MPI_SUCCESS;
}

int mpiio_sync(MPI_File fh)
{
    struct mpiio_file *mpiio = mpiio_of(fh);
    struct adio_error error = {0};

    mpiio_drain(mpiio);
    mpiio_failure_take(mpiio, &error);
    pthread_mutex_lock(&mpiio->lock);
    if ((mpiio->adio->amode & MPI_MODE_RDONLY) == 0)
        adio_sync(mpiio->adio, &error);
    if (mpiio->adio->driver->refresh != NULL)
        mpiio->adio->driver->refresh(mpiio->adio);
    mpiio_failure_told(mpiio, error.code);
    pthread_mutex_unlock(&mpiio->lock);
    return mpiio_code(&error);
}

static int close_together(struct mpiio_file *mpiio)
{
    struct adio_error error = {0};
    int rank = mpiio->adio->rank;

    mpiio_failure_take(mpiio, &error);
    mpiio_behind_close(mpiio);
    if (error.code == 0 && mpiio->split.is_active)
        error = mpiio->split.error;
    if (mpiio->adio->hints.is_reporting)
        explain_report(mpiio->adio);
    if (adio_close(&mpiio->adio, &error) != 0 && rank == 0)
        log_error("close: %s", error.text);
    return mpiio_code(&error);
}

bool mpiio_expects_data(const struct mpiio_file *mpiio)
{
    return (mpiio->adio->amode & (MPI_MODE_RDONLY | MPI_MODE_DELETE_ON_CLOSE)) == 0 &&
           !__atomic_load_n(&mpiio->is_told, __ATOMIC_RELAXED);
}

static void close_alone(struct mpiio_file *mpiio)
{
    struct adio_error errors[2] = {{0}};
    bool expects_data = mpiio_expects_data(mpiio);

    mpiio_failure_take(mpiio, &errors[0]);
    mpiio_behind_close(mpiio);
    adio_abandon(&mpiio->adio, &errors[1]);
    for (int i = 0; i < 2; i++)
        if (errors[i].code != 0) {
            log_error("close in MPI_Finalize: %s", errors[i].text);
            has_lost_data |= expects_data;
        }
}

int mpiio_close(struct mpiio_file *mpiio, bool has_mpi)
{
    int code = MPI_SUCCESS;

    mpiio_files_remove(mpiio);
    if (!has_mpi) {
        mpiio_forget_pending(mpiio);
        mpiio_failures_detach(mpiio);
        close_alone(mpiio);
    } else {
        mpiio_drain(mpiio);
        mpiio_failures_detach(mpiio);
        code = close_together(mpiio);
        mpiio_view_fini(mpiio);
    }
    mpiio_free(mpiio);
    return code;
}

int mpiio_delete(const char *path)
{
    struct adio_error error = {0};
    const char *rest;
    const struct adio_driver *driver = mpiio_driver_to_delete(path, &rest);

    if (driver != NULL)
        driver->delete(rest, &error);
    else
        adio_error_set(&error, -ENOENT, "%s: delete", path);
    return mpiio_code(&error);
}

void mpiio_forget_handles(void)
{
    mpiio_process.type_keyval = mpiio_process.meet_keyval = MPI_KEYVAL_INVALID;
    mpiio_codes_forget();
    comms_forget_keys();
}

void mpiio_fini(void)
{
    ad_capstan()->finalize();
    coll_finalize();
    if (has_lost_data)
        mpiio_fail_process();
}
