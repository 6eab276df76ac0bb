/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * libcapstan_names, which `capstan env` preloads: lets POSIX calls on names see
 * "capstan:" paths, in processes that have an MPI.
 *
 * Libraries prepare an MPI_File_open by such calls. netCDF4 for Python creates a file
 * anew if stat(2) does not find it, PnetCDF empties the old file by unlink(2) or
 * truncate(2), and IOR makes directories. MPI-IO cannot tell afterwards what was meant.
 *
 * No descriptor is ever the cluster's, so open(2) of such a path fails. Therefore
 * other processes see nothing: `cp -f` would remove a file that it cannot open.
 *
 * The library is loaded into every program, so it needs the C library alone. The
 * wrapped functions take integers and pointers, which are handed on as whole words.
 */
#include "cluster_calls.h"

#include "mpiio/library/linker.h"

#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define EXPORT [[gnu::visibility("default")]]
#define PREFIX "capstan:"
#define PREFIX_LEN (sizeof(PREFIX) - 1)
#define PNETCDF_HINTS "PNETCDF_HINTS"

typedef intptr_t word;
typedef int words_fn(word, word, word, word, word);

/* X(function, verb, which argument is the path). Programs that were built with a C
 * library before 2.33 call the __x functions. */
#define AT_VERB (w[3] & AT_SYMLINK_NOFOLLOW ? NAMES_LSTAT : NAMES_STAT)
#define WRAPPED(X)                                                             \
    X(stat, NAMES_STAT, 0)                                                     \
    X(stat64, NAMES_STAT, 0)                                                   \
    X(__xstat, NAMES_STAT, 1)                                                  \
    X(__xstat64, NAMES_STAT, 1)                                                \
    X(lstat, NAMES_LSTAT, 0)                                                   \
    X(lstat64, NAMES_LSTAT, 0)                                                 \
    X(__lxstat, NAMES_LSTAT, 1)                                                \
    X(__lxstat64, NAMES_LSTAT, 1)                                              \
    X(fstatat, AT_VERB, 1)                                                     \
    X(fstatat64, AT_VERB, 1)                                                   \
    X(access, NAMES_ACCESS, 0)                                                 \
    X(mkdir, NAMES_MKDIR, 0)                                                   \
    X(truncate, NAMES_TRUNCATE, 0)                                             \
    X(truncate64, NAMES_TRUNCATE, 0)                                           \
    X(rename, NAMES_RENAME, 0)                                                 \
    X(rmdir, NAMES_RMDIR, 0)                                                   \
    X(unlink, NAMES_UNLINK, 0)                                                 \
    X(remove, NAMES_REMOVE, 0)

/* The path of a running ncmpi_create(), without its prefix; or NULL. */
static thread_local const char *created_path;

static int fail(int error)
{
    errno = error;
    return -1;
}

static bool has_prefix(const char *path)
{
    return path != NULL && strncmp(path, PREFIX, PREFIX_LEN) == 0;
}

/* Return the cluster's path that a name stands for, or NULL. */
static const char *cluster_path(word name)
{
    const char *path = (const char *)name;

    if (created_path != NULL && path != NULL && strcmp(path, created_path) == 0)
        return path;
    return has_prefix(path) && path[PREFIX_LEN] != '\0' && linker_mpi() != NULL
               ? path + PREFIX_LEN
               : NULL;
}

/* os.makedirs() and its like would begin with a local directory "capstan:". */
static bool is_root(word name)
{
    const char *path = (const char *)name;

    return has_prefix(path) && path[PREFIX_LEN] == '\0' && linker_mpi() != NULL;
}

static words_fn *find_next(words_fn **next, const char *name)
{
    words_fn *found = __atomic_load_n(next, __ATOMIC_RELAXED);

    if (found == NULL) {
        found = (words_fn *)dlsym(RTLD_NEXT, name);
        __atomic_store_n(next, found, __ATOMIC_RELAXED);
    }
    return found;
}

/* @param at  which of the words is the path; the verb's argument follows it. */
static int route(words_fn *next, enum names_verb verb, const word *w, int at)
{
    const char *path = cluster_path(w[at]);
    word argument = w[at + 1];

    if (verb == NAMES_RENAME) {
        argument = (word)cluster_path(argument);
        if ((path == NULL) != (argument == 0))
            return fail(EXDEV);
    }
    if (path != NULL)
        return names_call(verb, path, argument);
    if (verb == NAMES_MKDIR && is_root(w[at]))
        return fail(EEXIST);
    return next != NULL ? next(w[0], w[1], w[2], w[3], 0) : fail(ENOSYS);
}

#define DEFINE(name, verb, at)                                                 \
    static words_fn *next_##name;                                              \
    EXPORT int wrap_##name(word a, word b, word c, word d) __asm__(#name);     \
    int wrap_##name(word a, word b, word c, word d)                            \
    {                                                                          \
        const word w[] = {a, b, c, d};                                         \
                                                                               \
        return route(find_next(&next_##name, #name), verb, w, at);             \
    }
WRAPPED(DEFINE)

/*
 * From 1.15 on, PnetCDF writes by POSIX calls unless a hint says otherwise. Those cannot
 * open our names, and a mount with --close-to-open holds them back. Each rank sets the
 * hint itself, since Open MPI 4 cannot hand on a variable whose value has a "=".
 */
static void choose_mpi_io(void)
{
    const char *given = getenv(PNETCDF_HINTS);
    char *hints;

    if (given == NULL || *given == '\0') {
        setenv(PNETCDF_HINTS, "nc_driver=mpiio", 1);
    } else if (strstr(given, "nc_driver") == NULL &&
               asprintf(&hints, "%s;nc_driver=mpiio", given) >= 0) {
        setenv(PNETCDF_HINTS, hints, 1);
        free(hints);
    }
}

/* Not NULL in a program that was linked with an MPI, perhaps with a static PnetCDF. */
[[gnu::weak]] EXPORT words_fn PMPI_Get_library_version;

/* Signal handlers call the wrapped functions too, and must not call dlsym(). */
[[gnu::constructor]] static void start(void)
{
#define FIND(name, verb, at) find_next(&next_##name, #name);
    WRAPPED(FIND)
    dlerror();
    if (PMPI_Get_library_version != NULL)
        choose_mpi_io();
}

static int call_pnetcdf(const char *name, const word *w)
{
    words_fn *next = (words_fn *)linker_next(name);

    choose_mpi_io();
    return next != NULL ? next(w[0], w[1], w[2], w[3], w[4]) : fail(ENOSYS);
}

EXPORT words_fn ncmpi_open, ncmpi_create;

int ncmpi_open(word comm, word path, word mode, word info, word id_out)
{
    return call_pnetcdf("ncmpi_open", (word[]){comm, path, mode, info, id_out});
}

/* PnetCDF before 1.13 cuts any prefix off, and would empty the local file that the
 * rest names. During this call, that rest is the cluster's. */
int ncmpi_create(word comm, word path, word mode, word info, word id_out)
{
    int rc;

    if (has_prefix((const char *)path))
        created_path = (const char *)path + PREFIX_LEN;
    rc = call_pnetcdf("ncmpi_create", (word[]){comm, path, mode, info, id_out});
    created_path = NULL;
    return rc;
}

EXPORT const char *asan_options(void) __asm__("__asan_default_options");

/* AddressSanitizer would refuse to start behind a preloaded library. Its own
 * wrappers still get every call that is not the cluster's. */
const char *asan_options(void)
{
    return "verify_asan_link_order=0";
}
