/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Handles of our files, and their numbers for Fortran.
 *
 * Handles are given out in turn. So a program that uses a copy of a closed handle
 * gets an error, and not the file that it has opened next.
 *
 * Possible failure modes are: all handles are in use; a closed handle is used after
 * HANDLES_MAX further opens, and may then name another file.
 */
#include "library.h"

#define FORTRAN_FIRST (1 << 30) /* the MPI's own numbers are small */

struct handle handles[HANDLES_MAX];

static pthread_mutex_t lock =
    PTHREAD_MUTEX_INITIALIZER; /* of serials and turn */
static size_t turn;

struct handle *handle_of(MPI_File fh)
{
    uintptr_t offset = (uintptr_t)fh - (uintptr_t)handles;

    return offset < sizeof(handles) ? (struct handle *)fh : NULL;
}

struct handle *handle_create(void)
{
    struct handle *handle = NULL;

    pthread_mutex_lock(&lock);
    for (size_t i = 0; i < HANDLES_MAX && handle == NULL; i++, turn++)
        if (handles[turn % HANDLES_MAX].serial % 2 == 0)
            handle = &handles[turn % HANDLES_MAX];
    if (handle != NULL)
        handle->serial++;
    pthread_mutex_unlock(&lock);
    if (handle != NULL)
        handle_get_errhandler(MPI_FILE_NULL, &handle->handler);
    return handle;
}

void handle_destroy(struct handle *handle)
{
    PMPI_Errhandler_free(&handle->handler);
    pthread_mutex_lock(&lock);
    handle->face = NULL;
    handle->serial++;
    pthread_mutex_unlock(&lock);
}

int library_File_c2f(int (*next)(MPI_File), MPI_File fh)
{
    struct handle *handle = handle_of(fh);

    return handle != NULL ? FORTRAN_FIRST + (int)(handle - handles) : next(fh);
}

MPI_File library_File_f2c(MPI_File (*next)(int), int number)
{
    if (number < FORTRAN_FIRST || number >= FORTRAN_FIRST + HANDLES_MAX)
        return next(number);
    if (handles[number - FORTRAN_FIRST].serial % 2 == 0)
        return MPI_FILE_NULL;
    return (MPI_File)&handles[number - FORTRAN_FIRST];
}
