/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Wraps PnetCDF's create and open, where wrapping the C library is not enough.
 *
 * The functions take integers and pointers, which are handed on as whole words.
 */
#include "preload/preload.h"

#include "base/linker.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define HINTS "PNETCDF_HINTS"

typedef intptr_t word;
typedef int words_fn(word, word, word, word, word);

/* The path of a running ncmpi_create(), without "capstan:"; or NULL. */
[[gnu::tls_model("initial-exec")]] static thread_local const char *created_path;

bool px_pnetcdf_is_creating(const char *path)
{
    return created_path != NULL && strcmp(path, created_path) == 0;
}

/*
 * From 1.15 on, PnetCDF writes by POSIX calls unless a hint says otherwise. Those have no
 * collectives, and a mount with --close-to-open holds them back. Each rank sets the
 * hint itself, since Open MPI 4 cannot hand on a variable whose value has a "=".
 */
static void choose_mpi_io(void)
{
    const char *given = getenv(HINTS);
    char *hints;

    if (given == NULL || *given == '\0') {
        setenv(HINTS, "nc_driver=mpiio", 1);
    } else if (strstr(given, "nc_driver") == NULL &&
               asprintf(&hints, "%s;nc_driver=mpiio", given) >= 0) {
        setenv(HINTS, hints, 1);
        free(hints);
    }
}

/* Not NULL in a program that was linked with an MPI, perhaps with a static PnetCDF. */
[[gnu::weak]] PX_EXPORT words_fn PMPI_Get_library_version;

void px_pnetcdf_init(void)
{
    if (PMPI_Get_library_version != NULL)
        choose_mpi_io();
}

static int call_pnetcdf(const char *name, const word *w)
{
    words_fn *next = (words_fn *)linker_next(name);

    choose_mpi_io();
    return next != NULL ? next(w[0], w[1], w[2], w[3], w[4])
                        : (int)px_result(-ENOSYS, 0);
}

PX_EXPORT words_fn ncmpi_open, ncmpi_create;

int ncmpi_open(word comm, word path, word mode, word info, word id_out)
{
    return call_pnetcdf("ncmpi_open", (word[]){comm, path, mode, info, id_out});
}

/* PnetCDF before 1.13 cuts any prefix off, and would empty the local file that the
 * rest names. During this call, that rest is the cluster's. */
int ncmpi_create(word comm, word path, word mode, word info, word id_out)
{
    const char *name = (const char *)path;
    const char *scheme = name != NULL ? strstr(name, PX_SCHEME) : NULL;
    int rc;

    if (scheme != NULL && (scheme == name || scheme[-1] == '/'))
        created_path = scheme + strlen(PX_SCHEME);
    rc = call_pnetcdf("ncmpi_create", (word[]){comm, path, mode, info, id_out});
    created_path = NULL;
    return rc;
}
