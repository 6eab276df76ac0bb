/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: a batch gets its files; those that are not in the table are
 * opened together, after idle ones have made room.
 *
 * Files of a cluster cost a rank some memory and the servers nothing. Local
 * files hold a descriptor each, so a loader keeps a quarter of those that the
 * process may have.
 *
 * Possible failure modes are: a file cannot be opened; no memory.
 */
#include "loader/reader/priv.h"

#include "base/mem.h"
#include "base/table.h"

#include <dlfcn.h>
#include <errno.h>
#include <string.h>
#include <sys/resource.h>
#include <utlist.h>

#define FILES_MAX 65536u
#define SHARDS_MAX 4096u    /* more would delay the first batch */
#define MPI_FILES_MAX 1024u /* each has a communicator */
#define BATCH_DESCRIPTORS_MIN 4u

struct cached_file {
    struct open_file open;
    uint32_t holders; /* batches */
    bool has_descriptor;
    struct cached_file *prev, *next; /* while it is idle */
    UT_hash_handle hh;
};

/* True if the path has the prefix "capstan:" or none; false for "ufs:/x". */
static bool is_ours(const char *path)
{
    return !index_has_prefix(path) || strncmp(path, "capstan:", 8) == 0;
}

/*
 * Find Capstan's multifile operations, or NULL if they cannot serve the
 * dataset. Open MPI keeps the component loaded until MPI_Finalize.
 */
static const struct multifile_ops *find_ops(const struct capstan_loader *loader,
                                            const char *path)
{
    const struct multifile_ops *const *ops;
    const struct multifile_ops *preloaded = launch_library();
    void *component;
    MPI_File file;

    if (!is_ours(loader->dataset))
        return NULL;
    for (uint32_t i = 0; i < loader->index.nfiles; i++)
        if (!is_ours(index_name(&loader->index, i)))
            return NULL;
    if (MPI_File_open(MPI_COMM_SELF, path, MPI_MODE_RDONLY, MPI_INFO_NULL,
                      &file) != MPI_SUCCESS)
        return NULL;
    MPI_File_close(&file);
    if (preloaded != NULL)
        return preloaded;
    component = dlopen(MULTIFILE_LIBRARY, RTLD_LAZY | RTLD_NOLOAD);
    if (component == NULL)
        return NULL;
    ops = dlsym(component, MULTIFILE_SYMBOL);
    dlclose(component);
    return ops != NULL ? *ops : NULL;
}

void file_cache_init(struct capstan_loader *loader, const char *path)
{
    struct file_cache *cache = &loader->cache;
    uint32_t nslots = loader->options.depth + 1, most;
    struct rlimit limit = {.rlim_cur = 1024};
    char text[CAPSTAN_LAUNCH_TEXT_MAX];

    cache->ops = find_ops(loader, path);
    /* Through the preload library, the MPI's own engine opens capstan: names too. */
    if (cache->ops == NULL &&
        capstan_launch_check(MPI_COMM_NULL, path, text) != 0)
        note_set(&loader->note, -ENOTSUP, "%s", text);
    cache->prefetch = cache->ops != NULL ? cache->ops->prefetch : NULL;
    cache->scan = cache->ops != NULL ? cache->ops->scan : NULL;
    if (loader->source != NULL)
        cache->ops = NULL;
    loader->prefetch = (struct prefetch){.rank = (uint32_t)loader->rank,
                                         .lag = loader->options.depth,
                                         .first_epoch = loader->options.epoch,
                                         .epochs = loader->options.epochs};
    most = cache->ops != NULL ? FILES_MAX : MPI_FILES_MAX;
    cache->count_max = loader->has_files_max
                           ? (uint64_t)loader->options.files_max * nslots
                           : most;
    getrlimit(RLIMIT_NOFILE, &limit);
    if (limit.rlim_cur / 4 < most)
        most = (uint32_t)(limit.rlim_cur / 4);
    cache->descriptors_max = most;
    cache->batch_descriptors_max = most / nslots > BATCH_DESCRIPTORS_MIN
                                       ? most / nslots
                                       : BATCH_DESCRIPTORS_MIN;
}

static struct cached_file *find(const struct file_cache *cache, uint32_t file)
{
    struct cached_file *found;

    HASH_FIND(hh, cache->table, &file, sizeof(file), found);
    return found;
}

const struct open_file *file_cache_find(const struct file_cache *cache,
                                        uint32_t file)
{
    const struct cached_file *found = find(cache, file);

    return found != NULL ? &found->open : NULL;
}

static void close_file(const struct file_cache *cache, struct open_file *open)
{
    if (open->multifile != NULL)
        cache->ops->close(open->multifile);
    else
        MPI_File_close(&open->handle);
}

static void drop_oldest(struct file_cache *cache)
{
    struct cached_file *file = cache->idle;

    DL_DELETE(cache->idle, file);
    HASH_DEL(cache->table, file);
    cache->count--;
    cache->descriptors -= file->has_descriptor;
    close_file(cache, &file->open);
    free(file);
}

void file_cache_fini(struct capstan_loader *loader)
{
    while (loader->cache.idle != NULL)
        drop_oldest(&loader->cache);
}

/*
 * Close idle files to make room for `count` more. If some files hold
 * descriptors, the new ones are assumed to do so too.
 */
static void make_room(struct file_cache *cache, uint32_t count)
{
    while (cache->idle != NULL &&
           (cache->count + count > cache->count_max ||
            (cache->descriptors > 0 &&
             cache->descriptors + count > cache->descriptors_max)))
        drop_oldest(cache);
}

/* Add an open file to the cache, as idle. Takes it, also on failure. */
static void add(struct capstan_loader *loader, struct open_file open,
                const char *path, struct note *note)
{
    struct file_cache *cache = &loader->cache;
    struct cached_file *file = mem_calloc(1, sizeof(*file));

    __atomic_add_fetch(&loader->opens, 1, __ATOMIC_RELAXED);
    if (file != NULL) {
        file->open = open;
        HASH_ADD(hh, cache->table, open.file, sizeof(open.file), file);
    }
    if (file == NULL || file->hh.tbl == NULL) {
        note_set(note, -ENOMEM, "no memory to keep %s open", path);
        close_file(cache, &open);
        free(file);
        return;
    }
    file->has_descriptor = open.multifile != NULL
                               ? cache->ops->has_descriptor(open.multifile)
                               : strncmp(path, "capstan:", 8) != 0;
    DL_APPEND(cache->idle, file);
    cache->count++;
    cache->descriptors += file->has_descriptor;
    files_check_size(loader, path, &file->open, note);
}

static void open_by_mpi(struct capstan_loader *loader, const uint32_t *files,
                        char *const *paths, uint32_t count, struct note *note)
{
    for (uint32_t i = 0; i < count && note->code == 0; i++) {
        struct open_file open = {.file = files[i]};
        int rc = MPI_File_open(MPI_COMM_SELF, paths[i], MPI_MODE_RDONLY,
                               loader->options.info, &open.handle);

        if (note_opened(note, rc, paths[i]) == 0)
            add(loader, open, paths[i], note);
    }
}

static void open_at_once(struct capstan_loader *loader, const uint32_t *files,
                         char *const *paths, uint32_t count, struct note *note)
{
    struct multifile_file *opened[MULTIFILE_OPEN_MAX];
    char text[MULTIFILE_TEXT_MAX];
    size_t failed = 0;
    int rc = loader->cache.ops->open((const char *const *)paths, count, opened,
                                     &failed, text);

    if (rc != 0) {
        note->is_timeout |= rc == -ETIMEDOUT;
        note_set(note, rc == -ENOENT || rc == -ENOMEM ? rc : -EIO,
                 "cannot open %s: %s", paths[failed], text);
        return;
    }
    for (uint32_t i = 0; i < count; i++)
        add(loader,
            (struct open_file){.file = files[i], .multifile = opened[i]},
            paths[i], note);
}

static void open_missing(struct capstan_loader *loader, const uint32_t *files,
                         uint32_t count, struct note *note)
{
    char *paths[MULTIFILE_OPEN_MAX] = {NULL};

    make_room(&loader->cache, count);
    for (uint32_t i = 0; i < count; i++) {
        const char *name = index_name(&loader->index, files[i]);

        paths[i] = index_path(loader->dataset, name);
        if (paths[i] == NULL)
            note_set(note, -ENOMEM, "no memory to open %s", name);
    }
    if (note->code == 0 && loader->cache.ops != NULL)
        open_at_once(loader, files, paths, count, note);
    else
        open_by_mpi(loader, files, paths, count, note);
    for (uint32_t i = 0; i < count; i++)
        free(paths[i]);
}

void file_cache_hold_shards(struct capstan_loader *loader)
{
    const struct file_cache *cache = &loader->cache;
    uint32_t nfiles = loader->index.nfiles, files[MULTIFILE_OPEN_MAX],
             count = 0;
    bool is_remote = strncmp(loader->dataset, "capstan:", 8) == 0;
    struct note ignored = {0};

    if (cache->ops == NULL || nfiles >= loader->index.nrows ||
        nfiles > SHARDS_MAX || nfiles > cache->count_max ||
        (!is_remote && nfiles > cache->descriptors_max / 2))
        return;
    for (uint32_t file = 0; file < nfiles && ignored.code == 0; file++) {
        files[count++] = file;
        if (count == MULTIFILE_OPEN_MAX || file + 1 == nfiles) {
            open_missing(loader, files, count, &ignored);
            count = 0;
        }
    }
}

/* Take a reference to a cached file. @return false if it is not open. */
static bool hold(struct file_cache *cache, uint32_t file, uint32_t *descriptors)
{
    struct cached_file *found = find(cache, file);

    if (found == NULL)
        return false;
    if (found->holders++ == 0)
        DL_DELETE(cache->idle, found);
    *descriptors += found->has_descriptor;
    return true;
}

int file_cache_get(struct capstan_loader *loader, const uint32_t *files,
                   uint32_t count, uint32_t *descriptors_inout,
                   struct note *note)
{
    uint32_t missing[MULTIFILE_OPEN_MAX], nmissing = 0;

    for (uint32_t i = 0; i < count; i++)
        if (!hold(&loader->cache, files[i], descriptors_inout))
            missing[nmissing++] = files[i];
    if (nmissing > 0)
        open_missing(loader, missing, nmissing, note);
    for (uint32_t i = 0; i < nmissing; i++)
        hold(&loader->cache, missing[i], descriptors_inout);
    for (uint32_t i = 0; i < count && note->code != 0; i++)
        file_cache_put(&loader->cache, files[i]);
    return note->code;
}

void file_cache_prefetch(struct capstan_loader *loader, uint64_t step)
{
    uint32_t file;

    while (loader->cache.prefetch != NULL &&
           prefetch_next(&loader->prefetch, &loader->plan, step, &file)) {
        char *path =
            index_path(loader->dataset, index_name(&loader->index, file));

        if (path != NULL)
            loader->cache.prefetch(path);
        free(path);
    }
}

void file_cache_put(struct file_cache *cache, uint32_t file)
{
    struct cached_file *found = find(cache, file);

    if (found != NULL && --found->holders == 0)
        DL_APPEND(cache->idle, found);
}
