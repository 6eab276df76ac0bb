/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: a driver that can gather takes its pieces in one operation.
 * The others, local files above all, are announced to their drivers and then
 * read one by one by a thread, so that the caller computes meanwhile. That
 * thread makes no call of MPI.
 *
 * Possible failure modes are: the drivers'; no thread to be had (the caller
 * reads at once).
 */
#include "adio/file/multifile.h"

#include "base/mem.h"
#include "base/thread.h"

#include <errno.h>
#include <pthread.h>
#include <string.h>

struct multifile_read {
    struct multifile_piece *pieces;
    size_t count;
    bool *is_gathered; /* by piece */
    const struct adio_driver *gatherer;
    struct adio_gather *gather; /* NULL: none, or it is over */
    struct adio_error gather_error;
    pthread_t thread;
    bool has_thread;
    bool is_rest_over;            /* atomic */
    struct adio_error rest_error; /* the thread's until then */
};

/*
 * Build the adio_file that drivers take; it is too large to keep for each file.
 */
static struct adio_file as_adio(const struct multifile_file *file)
{
    return (struct adio_file){.driver = file->driver,
                              .driver_data = file->driver_data,
                              .path = (char *)(uintptr_t)file->path,
                              .display = (char *)(uintptr_t)file->path,
                              .size = 1,
                              .amode = MPI_MODE_RDONLY};
}

void multifile_close(struct multifile_file *file)
{
    struct adio_error ignored = {0};
    struct adio_file adio;

    if (file == NULL)
        return;
    adio = as_adio(file);
    if (file->driver_data != NULL)
        file->driver->close(&adio, &ignored);
    free(file);
}

int64_t multifile_size(const struct multifile_file *file)
{
    struct adio_file adio = as_adio(file);
    struct adio_error ignored = {0};
    uint64_t size;

    return file->driver->get_size(&adio, &size, &ignored) == 0 ? (int64_t)size
                                                               : -1;
}

static int open_one(struct multifile_file *file, struct adio_error *error)
{
    struct adio_file adio = as_adio(file);
    int rc = file->driver->open(&adio, file->path, ADIO_READ, NULL, error);

    file->driver_data = adio.driver_data;
    return rc;
}

/* Open all files; consecutive ones of one driver in one call, if it can. */
static int open_all(struct multifile_file **files, size_t count,
                    size_t *failed_out, struct adio_error *error)
{
    int rc = 0;

    for (size_t first = 0, past; rc == 0 && first < count; first = past) {
        const struct adio_driver *driver = files[first]->driver;
        size_t failed = 0;

        past = first + 1;
        if (driver->open_many == NULL) {
            rc = open_one(files[first], error);
        } else {
            while (past < count && files[past]->driver == driver)
                past++;
            rc = driver->open_many(files + first, past - first, &failed, error);
        }
        *failed_out = first + failed;
    }
    return rc;
}

int multifile_open(const struct adio_driver *const *drivers,
                   const char *const *paths, size_t count,
                   struct multifile_file **files_out, size_t *failed_out,
                   struct adio_error *error)
{
    size_t made;
    int rc = -ENOMEM;

    for (made = 0; made < count; made++) {
        size_t size = strlen(paths[made]) + 1;

        files_out[made] = mem_calloc(1, sizeof(**files_out) + size);
        if (files_out[made] == NULL)
            break;
        files_out[made]->driver = drivers[made];
        memcpy(files_out[made]->path, paths[made], size);
    }
    *failed_out = made;
    if (made == count)
        rc = open_all(files_out, count, failed_out, error);
    else
        adio_error_set(error, rc, "%s: open", paths[made]);
    while (rc != 0 && made > 0)
        multifile_close(files_out[--made]);
    return rc;
}

void multifile_locate(struct multifile_piece *pieces, size_t count)
{
    for (size_t i = 0; i < count; i++)
        if (pieces[i].file->driver->source_of != NULL)
            pieces[i].source = pieces[i].file->driver->source_of(&pieces[i]);
}

static struct run run_of(const struct multifile_piece *piece)
{
    return (struct run){.offset = piece->offset,
                        .length = piece->length,
                        .count = 1,
                        .mem = (uintptr_t)piece->memory};
}

/*
 * Read the pieces that are not gathered, one by one. Advising the driver of all
 * of them first keeps the device's queue full.
 */
static void *read_rest(void *argument)
{
    struct multifile_read *read = argument;
    int rc = 0;

    for (size_t i = 1; i < read->count; i++) {
        struct adio_file adio = as_adio(read->pieces[i].file);
        struct run run = run_of(&read->pieces[i]);

        if (!read->is_gathered[i] && adio.driver->igather == NULL)
            adio.driver->advise(&adio, &run, 1);
    }
    for (size_t i = 0; rc == 0 && i < read->count; i++) {
        struct adio_file adio = as_adio(read->pieces[i].file);
        struct run run = run_of(&read->pieces[i]);

        if (!read->is_gathered[i])
            rc = adio_move(&adio, COLL_READ, &run, 1, &read->pieces[i].done,
                           &read->rest_error);
    }
    __atomic_store_n(&read->is_rest_over, true, __ATOMIC_RELEASE);
    return NULL;
}

/* Read the ungathered pieces, if any, in a thread with signals blocked; inline
 * if it cannot start. */
static void start_rest(struct multifile_read *read)
{
    read->is_rest_over = memchr(read->is_gathered, 0, read->count) == NULL;
    if (read->is_rest_over)
        return;
    read->has_thread = thread_start(&read->thread, read_rest, read) == 0;
    if (!read->has_thread)
        read_rest(read);
}

int multifile_start(struct multifile_piece *pieces, size_t count,
                    struct multifile_read **read_out, struct adio_error *error)
{
    struct multifile_read *read =
        mem_calloc(1, sizeof(*read) + count * sizeof(bool));
    int rc = 0;

    if (read == NULL)
        return adio_error_set(error, -ENOMEM, "a list of %zu pieces", count);
    read->pieces = pieces;
    read->count = count;
    read->is_gathered = (bool *)(read + 1);
    for (size_t i = 0; i < count && read->gatherer == NULL; i++)
        if (pieces[i].file->driver->igather != NULL)
            read->gatherer = pieces[i].file->driver;
    if (read->gatherer != NULL)
        rc = read->gatherer->igather(pieces, count, read->is_gathered,
                                     &read->gather, error);
    if (rc != 0) {
        free(read);
        return rc;
    }
    start_rest(read);
    *read_out = read;
    return 0;
}

int multifile_test(struct multifile_read **read_p, bool *done_out,
                   struct adio_error *error)
{
    struct multifile_read *read = *read_p;

    if (read->gather != NULL)
        read->gatherer->test_gather(&read->gather, &read->gather_error);
    *done_out = read->gather == NULL &&
                __atomic_load_n(&read->is_rest_over, __ATOMIC_ACQUIRE);
    if (!*done_out)
        return 0;
    if (read->has_thread)
        pthread_join(read->thread, NULL);
    *error =
        read->gather_error.code != 0 ? read->gather_error : read->rest_error;
    free(read);
    *read_p = NULL;
    return error->code;
}
