/* SPDX-License-Identifier: BSD-3-Clause */
#include "repository/backup/reader.h"

#include <errno.h>

#include "base/array.h"
#include "base/crc32c.h"
#include "base/mem.h"
#include "base/mountinfo.h"

/*
 * Choosing a run.
 */

static bool has_all_paths(const struct backup_run *run,
                          const struct backup_options *options)
{
    for (size_t i = 0; i < options->npaths; i++)
        if (!backup_is_below(options->paths[i], run->head.trees,
                             run->head.ntrees))
            return false;
    return true;
}

/* Choose the newest run that has all paths, among the last run of each series;
 * fail if another cluster has them too. If none has, take the only series. */
static struct backup_run *choose_default(struct backup *backup,
                                         struct runs *runs)
{
    struct backup_run *newest = NULL, *covering = NULL;
    bool is_clear = true;
    size_t series = 0;

    for (size_t i = runs->count; i-- > 0;) {
        struct backup_run *run = &runs->list[i];

        if (!run->is_finished || runs_have_later(runs, i))
            continue;
        if (run_read_head(backup->repo, run) != 0) {
            backup_stop(backup, "%s; --manifest picks another run",
                        backup->repo->error);
            return NULL;
        }
        newest = series++ == 0 ? run : newest;
        if (backup->options.npaths == 0 ||
            !has_all_paths(run, &backup->options))
            continue;
        covering = covering != NULL ? covering : run;
        is_clear &= run_is_same_cluster(covering->name, run->name);
    }
    if (covering != NULL ? is_clear : series == 1)
        return covering != NULL ? covering : newest;
    backup_stop(backup, "%s: %s", backup->repo->top,
                series == 0 ? "has no finished run"
                            : "has runs of several clusters or trees; --list "
                              "shows them, and --manifest picks one");
    return NULL;
}

struct backup_run *selection_choose(struct backup *backup, struct runs *runs)
{
    const char *name = backup->options.manifest;
    struct backup_run *run = name == NULL ? choose_default(backup, runs) : NULL;

    for (size_t i = 0; name != NULL && i < runs->count; i++)
        if (runs->list[i].is_finished &&
            (strcmp(name, "last") == 0 ||
             strncmp(runs->list[i].name, name, strlen(name)) == 0))
            run = &runs->list[i];
    if (run != NULL)
        memcpy(backup->run, run->name, sizeof(backup->run));
    else if (name != NULL)
        backup_stop(backup, "%s: has no finished run '%s'; --list shows them",
                    backup->repo->top, name);
    return run;
}

/*
 * Selecting entries.
 */

static bool is_selected(struct selection *selection, const struct entry *entry)
{
    const struct backup_options *options = &selection->backup->options;
    bool is_wanted = options->npaths == 0;

    for (size_t i = 0; i < options->npaths; i++) {
        bool is_below = mountinfo_is_below(entry->path, options->paths[i]);

        selection->is_matched[i] |= is_below;
        is_wanted |=
            is_below || (entry->stat.type == CAPSTAN_DIRECTORY &&
                         mountinfo_is_below(options->paths[i], entry->path));
    }
    return is_wanted;
}

static int take_entry(void *ctx, const struct entry *entry, uint64_t position)
{
    struct selection *selection = ctx;
    struct items *items = &selection->files;
    uint64_t size = entry->object != 0 ? entry->stat.size : 0;

    if (!is_selected(selection, entry))
        return 0;
    if (entry->stat.type == CAPSTAN_DIRECTORY)
        items = &selection->directories;
    else if (entry->stat.nlink > 1 &&
             hashmap_get(&selection->linked, entry->stat.ino) != 0)
        items = &selection->links;
    else if (entry->stat.nlink > 1 &&
             hashmap_put(&selection->linked, entry->stat.ino, 1) != 0)
        return -ENOMEM;
    if (mem_reserve(&items->list, &items->room, items->count + 1,
                    sizeof(*items->list)) != 0)
        return -ENOMEM;
    items->list[items->count++] =
        (struct item){position, entry->object, (uint32_t)entry->offset,
                      size < UINT32_MAX ? (uint32_t)size : UINT32_MAX};
    if (items == &selection->files)
        progress_more(&selection->backup->progress, size);
    return 0;
}

static int by_place(const void *a_p, const void *b_p)
{
    const struct item *a = a_p, *b = b_p;

    if (a->object != b->object)
        return a->object < b->object ? -1 : 1;
    return (a->offset > b->offset) - (a->offset < b->offset);
}

int selection_load(struct selection *selection, struct backup *backup,
                   struct backup_run *run)
{
    struct items *files = &selection->files;
    int rc;

    *selection = (struct selection){
        .backup = backup,
        .is_matched = mem_calloc(backup->options.npaths + 1, sizeof(bool))};
    rc = spool_open(&selection->spool);
    rc = backup_check_local(backup, selection->is_matched ? rc : -ENOMEM);
    if (rc == 0)
        rc = run_read(backup->repo, run, &selection->spool, take_entry,
                      selection);
    ARRAY_SORT(files->list, files->count, by_place);
    return rc;
}

void selection_fini(struct selection *selection)
{
    spool_close(&selection->spool);
    free(selection->directories.list);
    free(selection->files.list);
    free(selection->links.list);
    hashmap_fini(&selection->linked);
    free(selection->is_matched);
}

int selection_check(const struct selection *selection)
{
    struct backup *backup = selection->backup;

    for (size_t i = 0; i < backup->options.npaths; i++)
        if (!selection->is_matched[i])
            return backup_stop(backup,
                               "%s: is not in the run %s; --manifest "
                               "picks another",
                               backup->options.paths[i], backup->run);
    return 0;
}

struct entry *selection_entry(const struct selection *selection,
                              const struct item *item)
{
    struct entry *entry = spool_entry(&selection->spool, item->position);

    backup_check_local(selection->backup, entry == NULL ? -EIO : 0);
    return entry;
}

void selection_work(const struct selection *selection,
                    const struct pool_ops *ops)
{
    const struct items *steps[] = {&selection->files, &selection->links};
    struct backup *backup = selection->backup;
    struct pool *pool = NULL;
    int rc =
        pool_start(ops, (unsigned)backup->options.jobs, backup->session, &pool);

    for (size_t step = 0; rc == 0 && step < 2; step++) {
        for (size_t i = 0; i < steps[step]->count && !backup_is_stopped(backup);
             i++)
            pool_add(pool, &steps[step]->list[i]);
        rc = pool_wait(pool);
    }
    if (pool != NULL)
        pool_end(&pool);
    if (rc != 0)
        backup_stop(backup, "stopped; the same command continues");
}

uint64_t item_weigh(void *ctx, const void *item)
{
    return ((const struct item *)item)->weight;
}

void item_drop(void *ctx, void *item)
{
}

/*
 * Bytes.
 */

int reader_init(struct reader *reader, struct backup *backup)
{
    reader->backup = backup;
    reader->repo = repository_open(backup);
    reader->chunk = mem_pages(BATCH_BYTES);
    reader->bytes = mem_pages(BATCH_BYTES);
    return backup_check_local(
        backup, reader->repo && reader->chunk && reader->bytes ? 0 : -ENOMEM);
}

void reader_fini(struct reader *reader)
{
    fs_close(reader->repo);
    free(reader->chunk);
    free(reader->bytes);
}

static int damaged(struct reader *reader)
{
    return fs_fail(
        reader->repo, -EBADMSG, reader->key,
        "is damaged; move it away during the next backup, which then "
        "copies its files again");
}

static int open_object(struct reader *reader, uint64_t object)
{
    struct fs *repo = reader->repo;
    uint64_t size;
    int rc;

    if (object == reader->object)
        return 0;
    object_key(object, reader->key);
    reader->found = (struct fs_entry){.key = reader->key};
    if ((rc = repo->ops->stat(repo, &reader->found)) == 0)
        rc = repo->ops->open(repo, &reader->found, &size);
    reader->object = rc == 0 ? object : 0;
    return rc;
}

/* Read a range of the open object into `chunk`. */
static int read_range(struct reader *reader, uint64_t offset, size_t length)
{
    struct fs_io io = {
        .bytes = reader->chunk, .offset = offset, .length = length};
    struct fs *repo = reader->repo;
    int rc;

    if (offset > reader->found.size || length > reader->found.size - offset)
        return damaged(reader);
    backup_pace(reader->backup, length);
    if (backup_is_stopped(reader->backup))
        return -ECANCELED;
    if ((rc = repo->ops->read(repo, &reader->found, &io)) == 0)
        rc = repo->ops->wait(repo, reader->key, &io);
    return rc == 0 && io.length < length ? damaged(reader) : rc;
}

/* Report an unreadable file; stop the command on S3's -EIO or -EACCES. */
static int fail(struct reader *reader, const struct entry *entry, int rc)
{
    if (backup_is_stopped(reader->backup) ||
        (reader->repo->ops->is_flat && (rc == -EIO || rc == -EACCES)))
        return backup_check(reader->backup, reader->repo, rc);
    backup_report(reader->backup, BACKUP_FAILED, entry->path, "%s",
                  reader->repo->error);
    return -ECANCELED;
}

bool reader_is_small(const struct entry *entry)
{
    return entry->object != 0 && entry->stat.size <= BATCH_FILE_MAX &&
           entry->offset <= BATCH_BYTES - entry->stat.size;
}

/* Read into `chunk` the first file's object, over all its small files here. */
static int read_span(struct reader *reader, struct entry *const *entries,
                     size_t count, uint64_t *start_out, uint64_t *end_out)
{
    uint64_t start = entries[0]->offset, end = start;
    int rc = open_object(reader, entries[0]->object);

    for (size_t i = 0; i < count && entries[i]->object == entries[0]->object;
         i++)
        if (reader_is_small(entries[i]) &&
            entries[i]->offset + entries[i]->stat.size > end)
            end = entries[i]->offset + entries[i]->stat.size;
    *start_out = start;
    *end_out = end < reader->found.size ? end : reader->found.size;
    if (rc == 0 && start < *end_out)
        rc = read_range(reader, start, (size_t)(*end_out - start));
    return rc;
}

void reader_get_small(struct reader *reader, struct entry *const *entries,
                      struct capstan_batch_file *files, size_t count)
{
    uint64_t object = 0, start = 0, end = 0;
    char *next = reader->bytes;
    int rc = 0;

    for (size_t i = 0; i < count; i++) {
        const struct entry *entry = entries[i];
        size_t length = (size_t)entry->stat.size;

        if (files[i].rc != 0 || !reader_is_small(entry))
            continue;
        if (entry->object != object || entry->offset < start ||
            entry->offset + length > end)
            rc = read_span(reader, entries + i, count - i, &start, &end);
        object = entry->object;
        if (rc != 0 || entry->offset + length > end ||
            crc32c(0, reader->chunk + (entry->offset - start), length) !=
                entry->crc) {
            files[i].rc = fail(reader, entry, rc != 0 ? rc : damaged(reader));
            continue;
        }
        files[i].bytes = next;
        files[i].length = length;
        next = mempcpy(next, reader->chunk + (entry->offset - start), length);
        progress_add(&reader->backup->progress, length);
    }
}

/* Parse the next hole, or give one of no length at the file's end. */
static const char *next_hole(const char *text, uint64_t size,
                             uint64_t *start_out, uint64_t *length_out)
{
    char *end;

    *start_out = strtoull(text, &end, 10);
    *length_out = *end == '+' ? strtoull(end + 1, &end, 10) : 0;
    if (*length_out == 0 || *start_out > size)
        *start_out = size;
    return end + (*end == ',');
}

int reader_stream(struct reader *reader, const struct entry *entry,
                  fs_chunk_fn *take, void *ctx)
{
    uint64_t size = entry->stat.size, at = 0, from = entry->offset, hole, zeros;
    const char *holes = next_hole(entry->text, size, &hole, &zeros);
    int rc = open_object(reader, entry->object);
    uint32_t crc = 0;

    while (rc == 0 && at < size) {
        size_t length = hole - at < BATCH_BYTES ? hole - at : BATCH_BYTES;

        if (at >= hole) {
            crc = crc32c_join(crc, crc32c_zeros(zeros), zeros);
            at += zeros;
            progress_add(&reader->backup->progress, zeros);
            holes = next_hole(holes, size, &hole, &zeros);
        } else if ((rc = read_range(reader, from, length)) == 0) {
            crc = crc32c(crc, reader->chunk, length);
            if (take != NULL &&
                (rc = take(ctx, at, reader->chunk, length)) != 0)
                return rc;
            at += length;
            from += length;
            progress_add(&reader->backup->progress, length);
        }
    }
    if (rc == 0 && crc != entry->crc)
        rc = damaged(reader);
    return rc == 0 ? 0 : fail(reader, entry, rc);
}
