/* SPDX-License-Identifier: BSD-3-Clause */
/* Gives the check of plan/stale.h the files that only MPI-IO can reach. */
#include "loader/reader/priv.h"

#include "base/log.h"
#include "loader/plan/stale.h"

#include <errno.h>
#include <unistd.h>

constexpr unsigned PAUSE_US = 100;

static int list(void *ctx, const char *path, capstan_listed_fn *each,
                void *each_ctx)
{
    const struct capstan_loader *loader = ctx;

    return loader->cache.scan != nullptr
               ? loader->cache.scan(path, each, each_ctx)
               : -ENOTSUP;
}

static int read_file(void *ctx, const char *path, uint64_t offset, void *buffer,
                     size_t length, uint64_t *size_out)
{
    const struct capstan_loader *loader = ctx;
    struct note note = {};
    MPI_Offset size = 0;
    MPI_File file;
    int rc = MPI_File_open(MPI_COMM_SELF, path, MPI_MODE_RDONLY,
                           loader->options.info, &file);

    if (rc != MPI_SUCCESS)
        return note_mpi(&note, rc, "open", path);
    rc = MPI_File_get_size(file, &size);
    if (rc == MPI_SUCCESS && length > 0)
        rc = MPI_File_read_at(file, (MPI_Offset)offset, buffer, (int)length,
                              MPI_BYTE, MPI_STATUS_IGNORE);
    MPI_File_close(&file);
    if (rc == MPI_SUCCESS)
        *size_out = (uint64_t)size;
    return note_mpi(&note, rc, "read", path);
}

static void compare(struct capstan_loader *loader)
{
    const struct capstan_sources where = {.dataset = loader->dataset,
                                          .index = loader->options.index,
                                          .list = list,
                                          .read = read_file,
                                          .ctx = loader};
    char text[CAPSTAN_SOURCES_TEXT_MAX];
    int rc = stale_check(&loader->index, &where, text);

    if (rc == -ESTALE && loader->options.is_unchecked)
        log_warn("%s", text);
    else if (rc != 0)
        note_set(&loader->note, rc, "%s", text);
}

/* The other ranks sleep, and so leave their processors to the servers. */
void sources_check(struct capstan_loader *loader)
{
    MPI_Request request;
    int is_done = 0, word = 0;

    if (loader->rank == 0 && loader->note.code == 0)
        compare(loader);
    MPI_Ibcast(&word, 1, MPI_INT, 0, loader->comm, &request);
    while (MPI_Test(&request, &is_done, MPI_STATUS_IGNORE) == MPI_SUCCESS &&
           !is_done)
        usleep(PAUSE_US);
}
