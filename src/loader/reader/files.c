/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Files that are open, and no more of them than need be.
 *
 * A view cannot be changed while reads are under way, so each slot has handles
 * of its own. When a slot has files_max of them, those that were not used for
 * longest are closed; all ranks close the same ones, for all have opened the
 * same ones.
 */
#include "loader/reader/priv.h"

#include "base/mem.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static struct open_file *find(const struct open_files *files, uint32_t file)
{
    for (uint32_t i = 0; i < files->count; i++)
        if (files->list[i].file == file)
            return &files->list[i];
    return NULL;
}

MPI_File files_handle(const struct open_files *files, uint32_t file)
{
    return find(files, file)->handle;
}

struct source_file *files_source(const struct open_files *files, uint32_t file)
{
    return find(files, file)->source;
}

static void close_one(const struct open_files *files, struct open_file *file)
{
    if (file->source != NULL)
        files->through->close(&file->source);
    else
        MPI_File_close(&file->handle);
}

void files_close(struct open_files *files)
{
    for (uint32_t i = 0; i < files->count; i++)
        close_one(files, &files->list[i]);
    free(files->list);
    files->list = NULL;
    files->count = files->room = 0;
}

/* Close what this start does not use, the least used first, to have room. */
static void make_room(struct open_files *files, uint32_t limit, uint64_t start)
{
    while (files->count >= limit) {
        struct open_file *oldest = &files->list[0];

        for (uint32_t i = 1; i < files->count; i++)
            if (files->list[i].used < oldest->used)
                oldest = &files->list[i];
        if (oldest->used == start)
            return;
        close_one(files, oldest);
        *oldest = files->list[--files->count];
    }
}

static int grow(struct open_files *files, uint32_t count)
{
    return mem_reserve(&files->list, &files->room, count, sizeof(*files->list));
}

static int open_handle(struct open_files *files, const char *path,
                       struct open_file *file, struct note *note)
{
    char text[SOURCE_TEXT_MAX] = "";
    int rc;

    if (files->through == NULL) {
        rc = MPI_File_open(files->comm, path, MPI_MODE_RDONLY, files->info,
                           &file->handle);
        note_opened(note, rc, path);
        return rc == MPI_SUCCESS ? 0 : -EIO;
    }
    rc = files->through->open(files->comm, files->info, path, &file->source,
                              text);
    if (rc != 0)
        note_set(note, rc, "cannot open %s: %s", path, text);
    return rc;
}

/* The program that made the index. HDF5 files that are read without HDF5 are
 * known by their names. */
static const char *indexer_of(const struct open_file *file, const char *name)
{
    const char *suffix = strrchr(name, '.');

    if (file->source != NULL ||
        (suffix != NULL &&
         (strcmp(suffix, ".h5") == 0 || strcmp(suffix, ".hdf5") == 0)))
        return "capstan-index-hdf5";
    return "capstan index";
}

/* As the index has it. @return -1: not to be had. */
static int64_t size_of(const struct capstan_loader *loader,
                       const struct open_file *file)
{
    MPI_Offset size;

    if (file->source != NULL)
        return (int64_t)loader->source->size(file->source);
    if (file->multifile != NULL)
        return loader->cache.ops->size(file->multifile);
    return MPI_File_get_size(file->handle, &size) == MPI_SUCCESS ? size : -1;
}

/* Rows that were added within a chunk leave the size of the file as it was, so
 * only HDF5 can tell of them. Missing rows fail their reads. */
static void refuse_more_rows(const struct capstan_loader *loader,
                             const char *path, const struct open_file *file,
                             struct note *note)
{
    uint64_t indexed = loader->index.files[file->file].size, size;

    if (file->source == NULL || loader->options.is_unchecked ||
        (size = loader->source->size(file->source)) <= indexed)
        return;
    note_set(
        note, -ESTALE,
        "%s was changed after it was indexed: its rows had %llu bytes, and "
        "have %llu. `capstan-index-hdf5' makes a new index",
        path, (unsigned long long)indexed, (unsigned long long)size);
}

/* A changed size names the cause. Without one, the file may have been written
 * anew with the same length, or the device may be damaged. */
static void explain(const struct capstan_loader *loader,
                    const struct open_file *file, char text[FILES_WHY_SIZE])
{
    const char *name = index_name(&loader->index, file->file);
    uint64_t indexed = loader->index.files[file->file].size;
    int64_t size = size_of(loader, file);

    *text = '\0';
    if (size < 0)
        return;
    if ((uint64_t)size == indexed)
        snprintf(text, FILES_WHY_SIZE,
                 "; the file was changed after it was indexed, and needs "
                 "`%s' again, or it is damaged",
                 indexer_of(file, name));
    else
        snprintf(text, FILES_WHY_SIZE,
                 "; the file was changed after it was indexed: it had %llu "
                 "bytes, and has %lld. `%s' makes a new index",
                 (unsigned long long)indexed, (long long)size,
                 indexer_of(file, name));
}

/* Open MPI's own implementation never ends a nonblocking read beyond the end of
 * a file. */
static void refuse_shorter(const struct capstan_loader *loader,
                           const struct open_file *file, struct note *note)
{
    bool is_foreign = loader->is_foreign && file->multifile == NULL;
    int64_t size = is_foreign ? size_of(loader, file) : -1;
    char why[FILES_WHY_SIZE];

    if (size < 0 || (uint64_t)size >= loader->index.files[file->file].size)
        return;
    explain(loader, file, why);
    note_set(note, -EIO, "%s/%s%s", loader->dataset,
             index_name(&loader->index, file->file), why);
}

void files_check_size(struct capstan_loader *loader, const char *path,
                      const struct open_file *file, struct note *note)
{
    refuse_more_rows(loader, path, file, note);
    refuse_shorter(loader, file, note);
}

/* Open one more. Room for it is there. */
static void open_one(struct capstan_loader *loader, struct open_files *files,
                     uint32_t file, uint64_t start, struct note *note)
{
    const char *name = index_name(&loader->index, file);
    char *path = index_path(loader->dataset, name);
    struct open_file opened = {.file = file, .used = start};

    if (path == NULL)
        note_set(note, -ENOMEM, "no memory to open %s", name);
    if (open_handle(files, path != NULL ? path : "", &opened, note) == 0) {
        files->list[files->count++] = opened;
        files_check_size(loader, path, &opened, note);
    }
    __atomic_add_fetch(&loader->opens, 1, __ATOMIC_RELAXED);
    free(path);
}

/* Where MPI_File_open failed on some ranks only, those on which it did not have
 * a handle that cannot be closed together: it is left, and the loader ends. */
static int agree_opened(struct capstan_loader *loader, struct open_files *files,
                        uint32_t before, struct note *note)
{
    uint32_t opened = files->count - before, least = opened;

    MPI_Allreduce(&opened, &least, 1, MPI_UINT32_T, MPI_MIN, loader->comm);
    if (opened != least)
        files->count = before;
    return note_agree(note, loader->comm);
}

int files_open(struct capstan_loader *loader, struct open_files *files,
               const uint32_t *wanted, uint32_t count, uint64_t start,
               struct note *note)
{
    uint32_t missing = 0, before;

    for (uint32_t i = 0; i < count; i++) {
        struct open_file *file = find(files, wanted[i]);

        if (file != NULL)
            file->used = start;
        else
            missing++;
    }
    if (missing == 0)
        return 0;
    if (grow(files, files->count + missing) != 0)
        note_set(note, -ENOMEM, "no memory for %u open files", missing);
    if (note_agree(note, loader->comm) != 0)
        return note->code;
    if (files->count + missing > loader->options.files_max)
        make_room(files,
                  missing < loader->options.files_max
                      ? loader->options.files_max - missing + 1
                      : 1,
                  start);
    before = files->count;
    for (uint32_t i = 0; i < count; i++)
        if (find(files, wanted[i]) == NULL)
            open_one(loader, files, wanted[i], start, note);
    return agree_opened(loader, files, before, note);
}

struct open_file *files_open_own(struct capstan_loader *loader,
                                 struct open_files *files, uint32_t file,
                                 uint64_t start, struct note *note)
{
    struct open_file *found = find(files, file);

    if (found == NULL) {
        make_room(files, loader->options.files_max, start);
        if (grow(files, files->count + 1) == 0)
            open_one(loader, files, file, start, note);
        else
            note_set(note, -ENOMEM, "no memory for %u open files",
                     files->count + 1);
        found = find(files, file);
    }
    if (found != NULL)
        found->used = start;
    return found;
}

void files_explain(const struct capstan_loader *loader, const struct slot *slot,
                   uint32_t file, char text[FILES_WHY_SIZE])
{
    const struct open_file *found = file_cache_find(&loader->cache, file);

    if (found == NULL)
        found = find(&slot->alone, file);
    if (found == NULL)
        found = find(&slot->files, file);
    *text = '\0';
    if (found != NULL)
        explain(loader, found, text);
}
