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
#include "face.h"

#include "adio/file/comms.h"
#include "adio/common/explain.h"
#include "adio/common/independent.h"
#include "adio/gpu/gpu.h"
#include "base/log.h"
#include "base/mem.h"

#include <assert.h>
#include <dlfcn.h>
#include <link.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define MODES (MPI_MODE_RDONLY | MPI_MODE_WRONLY | MPI_MODE_RDWR)

struct face_process face_process = {.lock = PTHREAD_MUTEX_INITIALIZER,
                                    .type_keyval = MPI_KEYVAL_INVALID,
                                    .meet_keyval = MPI_KEYVAL_INVALID};

static bool has_lost_data; /* in a close after the end of MPI */

/* MPI-3.1, 13.2.1. */
static void check_amode(const char *path, int amode, struct adio_error *error)
{
    int mode = amode & MODES;

    if (mode != MPI_MODE_RDONLY && mode != MPI_MODE_WRONLY &&
        mode != MPI_MODE_RDWR)
        face_refuse(error, -FACE_AMODE,
                    "%s: open: one of RDONLY, WRONLY and RDWR is needed", path);
    else if (mode == MPI_MODE_RDONLY &&
             (amode & (MPI_MODE_CREATE | MPI_MODE_EXCL)) != 0)
        face_refuse(error, -FACE_AMODE,
                    "%s: open: RDONLY does not go with CREATE or EXCL", path);
    else if (mode == MPI_MODE_RDWR && (amode & MPI_MODE_SEQUENTIAL) != 0)
        face_refuse(error, -FACE_AMODE,
                    "%s: open: RDWR does not go with SEQUENTIAL", path);
}

/* For dl_iterate_phdr(). */
static int is_netcdf(struct dl_phdr_info *object, size_t size, void *unused)
{
    return strstr(object->dlpi_name, "/libnetcdf") != NULL ||
           strstr(object->dlpi_name, "/libpnetcdf") != NULL;
}

/* netCDF and PnetCDF ask stat(2) whether a file exists. Without the preload library they
 * find none, and then empty a file that was to be appended to, or keep its old values. */
static void check_netcdf(const char *path, int amode, struct adio_error *error)
{
    if ((amode & MPI_MODE_RDONLY) == 0 && strncmp(path, "capstan:", 8) == 0 &&
        dlsym(RTLD_DEFAULT, "capstan_posix_claim") == NULL &&
        dl_iterate_phdr(is_netcdf, NULL) != 0)
        adio_error_set(error, -EOPNOTSUPP,
                       "%s: netCDF could empty it without the preload library: keep "
                       "the LD_PRELOAD of `capstan env`, or use a mount", path);
}

/* Only rank 0's count, so the others do not even look. With MPI_MODE_UNIQUE_OPEN nobody
 * else has the file open, in or outside MPI (MPI-3.1, 13.2.1), to miss a deferred write. */
static void gather_hints(MPI_Comm comm, int amode, void *info,
                         struct adio_hints *hints)
{
    int rank, size;

    hints_init(hints);
    PMPI_Comm_rank(comm, &rank);
    if (rank != 0)
        return;
    PMPI_Comm_size(comm, &size);
    if (size == 1 && (amode & MPI_MODE_UNIQUE_OPEN) != 0)
        hints->write_behind = ADIO_BEHIND_UNSHARED;
    pthread_mutex_lock(&face_process.lock);
    hints_take_file(hints, HINT_FILE_SYSTEM, &face_process.warned);
    pthread_mutex_unlock(&face_process.lock);
    face_take_info(hints, info);
    hints_settle(hints);
    hints->has_gpu = gpu_is_loaded();
    if (face_process.shell->ending != NULL)
        hints->ending = face_process.shell->ending();
}

static struct face_file *face_new(struct adio_error *error, const char *path)
{
    struct face_file *face = mem_calloc(1, sizeof(*face));
    int rc = -ENOMEM;

    if (face != NULL)
        rc = face_flatten(MPI_BYTE, &face->byte);
    if (rc == 0) {
        pthread_mutex_init(&face->lock, NULL);
        face->etype = MPI_BYTE;
        face->filetype = MPI_BYTE;
        snprintf(face->datarep, sizeof(face->datarep), "native");
        return face;
    }
    free(face);
    adio_error_set(error, rc, "%s: open", path);
    return NULL;
}

static void face_free(struct face_file *face)
{
    if (face == NULL)
        return;
    run_list_fini(&face->list);
    flat_put(&face->byte);
    pthread_mutex_destroy(&face->lock);
    free(face);
}

int face_open(MPI_Comm comm, const char *path, int amode,
              void *info, struct face_file **face_out)
{
    struct adio_error error = {0};
    struct adio_hints hints;
    struct face_file *face;
    const struct adio_driver *driver;
    struct adio_file *adio;
    const char *rest;

    driver = face_driver_taken(path, &rest);
    if ((amode & MPI_MODE_APPEND) != 0) { /* it asks for the size */
        face_behind_hold();
        face_behind_resume(false);
    }
    face_meet(comm, path, face_way(path));
    face = face_new(&error, path);
    if (error.code == 0)
        check_amode(path, amode, &error);
    if (error.code == 0)
        check_netcdf(path, amode, &error);
    if (face_out == NULL)
        face_refuse(&error, -FACE_ARG, "%s: open: the place for the handle is NULL",
                    path);
    gather_hints(comm, amode, info, &hints);
    if (adio_open(driver, comm, path, rest, amode, &hints, &adio, &error) !=
        0) {
        face_free(face);
        return face_code(&error);
    }
    assert(face_out != NULL);
    face->adio = adio;
    face_files_add(face);
    face_behind_check(face);
    *face_out = face;
    return MPI_SUCCESS;
}

int face_sync(MPI_File fh)
{
    struct face_file *face = face_of(fh);
    struct adio_error error = {0};

    face_drain(face);
    face_failure_take(face, &error);
    pthread_mutex_lock(&face->lock);
    if ((face->adio->amode & MPI_MODE_RDONLY) == 0)
        adio_sync(face->adio, &error);
    if (face->adio->driver->refresh != NULL)
        face->adio->driver->refresh(face->adio);
    face_failure_told(face, error.code);
    pthread_mutex_unlock(&face->lock);
    return face_code(&error);
}

static int close_together(struct face_file *face)
{
    struct adio_error error = {0};
    int rank = face->adio->rank;

    face_failure_take(face, &error);
    face_behind_close(face);
    if (error.code == 0 && face->split.is_active)
        error = face->split.error;
    if (face->adio->hints.is_reporting) {
        explain_report(face->adio);
        independent_report(face->adio);
    }
    if (adio_close(&face->adio, &error) != 0 && rank == 0)
        log_error("close: %s", error.text);
    return face_code(&error);
}

bool face_expects_data(const struct face_file *face)
{
    return (face->adio->amode & (MPI_MODE_RDONLY | MPI_MODE_DELETE_ON_CLOSE)) == 0 &&
           !__atomic_load_n(&face->is_told, __ATOMIC_RELAXED);
}

static void close_alone(struct face_file *face)
{
    struct adio_error errors[2] = {{0}};
    bool expects_data = face_expects_data(face);

    face_failure_take(face, &errors[0]);
    face_behind_close(face);
    adio_abandon(&face->adio, &errors[1]);
    for (int i = 0; i < 2; i++)
        if (errors[i].code != 0) {
            log_error("close in MPI_Finalize: %s", errors[i].text);
            has_lost_data |= expects_data;
        }
}

int face_close(struct face_file *face, bool has_mpi)
{
    int code = MPI_SUCCESS;

    face_files_remove(face);
    if (!has_mpi) {
        face_forget_pending(face);
        face_failures_detach(face);
        close_alone(face);
    } else {
        face_drain(face);
        face_failures_detach(face);
        code = close_together(face);
        face_view_fini(face);
    }
    face_free(face);
    return code;
}

int face_delete(const char *path)
{
    struct adio_error error = {0};
    const char *rest;
    const struct adio_driver *driver = face_driver_to_delete(path, &rest);

    if (driver != NULL)
        driver->delete(rest, &error);
    else
        adio_error_set(&error, -ENOENT, "%s: delete", path);
    return face_code(&error);
}

void face_forget_handles(void)
{
    face_process.type_keyval = face_process.meet_keyval = MPI_KEYVAL_INVALID;
    face_codes_forget();
    comms_forget_keys();
}

void face_fini(void)
{
    ad_capstan()->finalize();
    coll_finalize();
    if (has_lost_data)
        face_fail_process();
}
