/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A program of an MPI lies in PREFIX/bin, and its library below PREFIX/lib. Where
 * two MPIs share a prefix, as Debian's do, MPICH's has names of its own.
 *
 * Possible failure modes are: the program is a site's script that lies elsewhere.
 */
#include "admin/deploy/which_mpi.h"

#include "console/tool.h"

#include <glob.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

static bool is_program(const char *path, char *real_out)
{
    struct stat st;

    return stat(path, &st) == 0 && S_ISREG(st.st_mode) &&
           access(path, X_OK) == 0 && realpath(path, real_out) != NULL;
}

/* Find an MPI's program in the first directory of a list that has any. */
static bool find_in(const char *list, const char *only, const char *suffix,
                    char *real_out)
{
    static const char *const names[] = {"mpirun", "mpiexec", "mpicc"};
    char path[PATH_MAX];

    while (list != NULL && *list != '\0') {
        int n = (int)strcspn(list, ":");

        for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
            tool_path(path, "%.*s/%s%s", n, list,
                      only != NULL ? only : names[i], suffix);
            if (is_program(path, real_out))
                return true;
        }
        list += n + (list[n] == ':');
    }
    return false;
}

static bool find_program(const char *wanted, char *real_out)
{
    const char *list = getenv("PATH");
    char text[PATH_MAX];

    if (wanted == NULL)
        return find_in(list, NULL, "", real_out);
    if (strchr(wanted, '/') != NULL) {
        tool_path(text, "%s/bin", wanted);
        return is_program(wanted, real_out) ||
               find_in(text, NULL, "", real_out);
    }
    tool_path(text, ".%s", wanted);
    return find_in(list, wanted, "", real_out) ||
           find_in(list, NULL, text, real_out);
}

/* True if the path resolves to a library of this name, not of another: Debian
 * 13's libmpi.so.12 leads to libmpich. */
static bool is_library(const char *path, const char *stem, char *real_out)
{
    size_t len = strlen(stem);
    const char *name;

    if (realpath(path, real_out) == NULL)
        return false;
    name = strrchr(real_out, '/') + 1;
    return strncmp(name, stem, len) == 0 && name[len] == '.';
}

static bool find_library(const char *prefix, const char *stem, char *real_out)
{
    static const char *const places[] = {"lib", "lib64", "lib/release",
                                         "lib/*-linux-*"};
    char pattern[PATH_MAX];
    bool is_found = false;

    for (size_t i = 0; i < sizeof(places) / sizeof(places[0]) && !is_found;
         i++) {
        glob_t found;

        tool_path(pattern, "%s/%s/%s.so.[0-9]*", prefix, places[i], stem);
        if (glob(pattern, 0, NULL, &found) == 0)
            for (size_t j = 0; j < found.gl_pathc && !is_found; j++)
                is_found = is_library(found.gl_pathv[j], stem, real_out);
        globfree(&found);
    }
    return is_found;
}

static void name_of(const char *library, char *name_out, size_t size)
{
    char stem[40] = "", version[16] = "";

    sscanf(strrchr(library, '/'), "/lib%39[^.].so.%15[0-9]", stem, version);
    snprintf(name_out, size, "%s%s", stem, version);
}

/* Find libmpi_abi, the library for the standard ABI; make it the MPI's library
 * if it is wanted or the only one. MPICH 5 and Open MPI 6 have it as a second
 * one, with a wrapper mpicc_abi, which may be a symbolic link to mpicc. */
static void find_abi(const char *prefix, const char *wanted,
                     struct which_mpi *mpi)
{
    const char *suffix = wanted != NULL ? strrchr(wanted, '_') : NULL;
    bool is_wanted = suffix != NULL && strcmp(suffix, "_abi") == 0;
    char library[PATH_MAX];

    mpi->abi_name[0] = '\0';
    if (!find_library(prefix, "libmpi_abi", library))
        return;
    name_of(library, mpi->abi_name, sizeof(mpi->abi_name));
    if (!is_wanted && mpi->library[0] != '\0')
        return;
    tool_path(mpi->library, "%s", library);
    tool_path(mpi->wrapper, "%s/bin/mpicc_abi", prefix);
}

bool which_mpi(const char *wanted, struct which_mpi *mpi_out)
{
    char prefix[PATH_MAX];
    bool is_mpich;
    char *slash;

    if (!find_program(wanted, prefix))
        return false;
    slash = strrchr(prefix, '/');
    is_mpich = strstr(slash, "hydra") != NULL || strstr(slash, "mpich") != NULL;
    *slash = '\0';
    tool_path(mpi_out->wrapper, "%s/mpicc.%s", prefix,
              is_mpich ? "mpich" : "openmpi");
    if (access(mpi_out->wrapper, X_OK) != 0)
        tool_path(mpi_out->wrapper, "%s/mpicc", prefix);
    slash = strrchr(prefix, '/');
    if (slash != NULL)
        *slash = '\0';
    if (!(is_mpich && find_library(prefix, "libmpich", mpi_out->library)) &&
        !find_library(prefix, "libmpi", mpi_out->library))
        mpi_out->library[0] = '\0';
    find_abi(prefix, wanted, mpi_out);
    if (mpi_out->library[0] == '\0')
        return false;
    name_of(mpi_out->library, mpi_out->name, sizeof(mpi_out->name));
    return true;
}
