/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Implements struct multifile_ops. Paths get the drivers that MPI_File_open
 * would give them; local files that it would leave to the MPI get ad_posix.
 *
 * Reads move on in the background, and whenever a thread is inside MPI, as those
 * of MPI_File do.
 *
 * The loader reads through these calls because a shuffled batch has about one
 * sample a file, and a session of its own would double a job's connections.
 *
 * Possible failure modes are the drivers'.
 */
#include "face.h"

#include "adio/file/multifile.h"
#include "base/format.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static unsigned nreads; /* under way; atomic */

bool face_multifile_is_busy(void)
{
    return __atomic_load_n(&nreads, __ATOMIC_RELAXED) > 0;
}

static int with_text(int rc, const struct adio_error *error, char *text)
{
    if (rc != 0)
        snprintf(text, MULTIFILE_TEXT_MAX, "%s", error->text);
    return rc;
}

/* The length of the directory that all paths begin with, with its slash. */
static size_t common_length(const char *const *paths, size_t count)
{
    size_t length = strlen(paths[0]);

    for (size_t i = 0; i < count; i++)
        while (length > 0 && (paths[0][length - 1] != '/' ||
                              strncmp(paths[0], paths[i], length) != 0))
            length--;
    return length;
}

/* In a job's view, one search serves a directory's files, which then open together.
 * @return false: each file needs a search of its own, which also names any failure. */
static bool open_viewed(const char *const *paths, size_t count,
                        struct multifile_file **files_out)
{
    const struct adio_driver *drivers[MULTIFILE_OPEN_MAX] = {NULL};
    char *reals[MULTIFILE_OPEN_MAX] = {NULL}, top[PATH_MAX];
    size_t length = common_length(paths, count), made = 0, failed;
    const struct adio_driver *driver =
        ad_capstan_viewed(FORMATTED("%.*s.", (int)length, paths[0]), top);
    struct adio_error ignored = {0};
    bool is_open;

    while (driver != NULL && made < count && paths[made][length] != '/' &&
           strchr(paths[made], ':') == NULL &&
           asprintf(&reals[made], "%s/%s", top, paths[made] + length) >= 0)
        drivers[made++] = driver;
    is_open = made == count &&
              multifile_open(drivers, (const char *const *)reals, count,
                             files_out, &failed, &ignored) == 0;
    while (made > 0)
        free(reals[--made]);
    return is_open;
}

static int open_files(const char *const *paths, size_t count,
                      struct multifile_file **files_out, size_t *failed_out,
                      char *text)
{
    const struct adio_driver *drivers[MULTIFILE_OPEN_MAX] = {NULL};
    const char *rests[MULTIFILE_OPEN_MAX] = {NULL};
    struct adio_error error = {0};

    if (count > 0 && open_viewed(paths, count, files_out))
        return 0;
    for (size_t i = 0; i < count; i++) {
        drivers[i] = face_driver(paths[i], &rests[i]);
        if (drivers[i] == NULL)
            drivers[i] = ad_posix();
    }
    return with_text(
        multifile_open(drivers, rests, count, files_out, failed_out, &error),
        &error, text);
}

static bool has_descriptor(const struct multifile_file *file)
{
    return file->driver == ad_posix();
}

static int start(struct multifile_piece *pieces, size_t count,
                 struct multifile_read **read_out, char *text)
{
    struct adio_error error = {0};
    int rc = multifile_start(pieces, count, read_out, &error);

    if (rc == 0)
        __atomic_add_fetch(&nreads, 1, __ATOMIC_RELAXED);
    face_process.shell->wake();
    return with_text(rc, &error, text);
}

static int test(struct multifile_read **read_p, bool *done_out, char *text)
{
    struct adio_error error;
    int rc = multifile_test(read_p, done_out, &error);

    if (*done_out)
        __atomic_sub_fetch(&nreads, 1, __ATOMIC_RELAXED);
    return with_text(rc, &error, text);
}

static void prefetch(const char *path)
{
    const struct adio_driver *driver = face_driver(path, &path);

    if (driver != NULL && driver->prefetch != NULL)
        driver->prefetch(path);
}

static int scan(const char *path, multifile_entry_fn *each, void *ctx)
{
    const struct adio_driver *driver = face_driver(path, &path);

    return driver != nullptr && driver->scan != nullptr
               ? driver->scan(path, each, ctx)
               : -ENOTSUP;
}

const struct multifile_ops face_multifile = {
    .open = open_files,
    .close = multifile_close,
    .has_descriptor = has_descriptor,
    .size = multifile_size,
    .locate = multifile_locate,
    .start = start,
    .test = test,
    .prefetch = prefetch,
    .scan = scan,
};
