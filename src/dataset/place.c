/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Names relative to a dataset's directory, buffered writes and messages, on the
 * calls of transfer/trees.
 */
#include "dataset/place.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/mem.h"
#include "transfer/fs/walk.h"

#define BUFFER_SIZE (4u << 20)
#define REMOTE "capstan:"
#define ASKING_SEC 5 /* for a cluster that the command does not need otherwise */

int place_open(struct place *place, const char *directory,
               const struct tool_place *cluster)
{
    bool is_remote = strncmp(directory, REMOTE, strlen(REMOTE)) == 0;

    *place = (struct place){.cluster = cluster};
    if (is_remote && tool_session_open(cluster, &place->session) != TOOL_OK)
        return -1;
    place->directory = strdup(tool_remote(directory));
    if (place->directory != NULL)
        return 0;
    tool_error(directory, "%s", strerror(ENOMEM));
    place_close(place);
    return -1;
}

void place_close(struct place *place)
{
    free(place->directory);
    place->directory = NULL;
    capstan_session_close(&place->session);
}

/* Say the failure of a call. @return 0 or -1. */
static int check(struct capstan_session *session, const char *path, int rc)
{
    return rc == 0 ? 0 : side_fail(&(struct side){session}, path, rc);
}

static int check_file(const struct place_file *file, int rc)
{
    return check(file->place->session, file->path, rc);
}

int place_make(const struct place *place)
{
    int rc = side_mkdir(&(struct side){place->session}, place->directory, 0777, 0);

    return check(place->session, place->directory, rc == -EEXIST ? 0 : rc);
}

static int begin(const struct place *place, const char *name,
                 struct place_file *file)
{
    *file = (struct place_file){.place = place, .in = FILE_CLOSED};
    file->path = listing_join(place->directory, name);
    return file->path != NULL ? 0 : -1;
}

/* A dataset on this machine needs no cluster. The user's is asked if there is one,
 * and only when a file is at stake. It must answer if it has imported from here. */
static void ask_cluster(const struct place *place, const char *path,
                        struct origin_guard *guard)
{
    struct tool_place cluster = *place->cluster;
    char file[PATH_MAX];

    tool_cluster_file(&cluster, file);
    if (access(path, F_OK) != 0 || access(file, R_OK) != 0)
        return;
    if (cluster.timeout_sec == 0)
        cluster.timeout_sec = ASKING_SEC;
    tool_session_open(&cluster, &guard->session);
    guard->is_optional = !origins_had_mover(file, path);
    if (guard->session != NULL || !guard->is_optional)
        guard->index = place->origins;
}

/* A file in the cluster is an origin only through a mount. */
static void guard_begin(const struct place *place, const char *path,
                        struct origin_guard *guard)
{
    *guard = (struct origin_guard){.session = place->session,
                                   .is_lenient = place->session == NULL};
    if (place->origins != NULL && place->session == NULL)
        ask_cluster(place, path, guard);
    else if (origins_may_be_in_cluster())
        guard->index = place->origins;
}

static void guard_end(const struct place *place, struct origin_guard *guard)
{
    origins_drop(guard);
    if (guard->session != place->session)
        capstan_session_close(&guard->session);
}

void place_file_discard(struct place_file *file)
{
    file_close(&file->in);
    if (file->out != NULL)
        output_discard(file->out);
    if (file->guard != NULL)
        guard_end(file->place, file->guard);
    free(file->guard);
    free(file->out);
    free(file->path);
    free(file->buffer);
}

int place_read_open_listed(const struct place *place,
                           const struct place_entry *entry,
                           struct place_file *file_out)
{
    struct place_file file;
    int rc;

    if (begin(place, entry->name, &file) != 0)
        return -1;
    rc = file_open(&(struct side){place->session}, file.path, NULL, &file.in);
    file.size = entry->size;
    if (rc == 0 && !entry->has_size)
        rc = file_size(&file.in, &file.size);
    if (rc != 0) {
        rc = rc == -ENOENT ? rc : check_file(&file, rc);
        place_file_discard(&file);
        return rc;
    }
    *file_out = file;
    return 0;
}

int place_read_open(const struct place *place, const char *name,
                    struct place_file *file_out)
{
    struct place_entry entry = {.name = (char *)(uintptr_t)name};

    return place_read_open_listed(place, &entry, file_out);
}

int place_read(struct place_file *file, uint64_t offset, void *buffer,
               size_t length)
{
    size_t done = 0;

    if (check_file(file, file_read(&file->in, offset, buffer, length, &done)) != 0)
        return -1;
    if (done == length)
        return 0;
    return tool_fail(file->path, "ended at %llu: it became shorter",
                     (unsigned long long)(offset + done));
}

static int read_for_scan(void *context, uint64_t offset, void *buffer,
                         size_t length)
{
    return place_read(context, offset, buffer, length) != 0 ? -EIO : 0;
}

struct scan_source place_source(struct place_file *file)
{
    return (struct scan_source){
        .read = read_for_scan, .context = file, .size = file->size};
}

int place_write_open(const struct place *place, const char *name,
                     struct place_file *file_out)
{
    const struct capstan_layout layout = {.mode = 0666};
    struct place_file file;
    int rc;

    if (begin(place, name, &file) != 0)
        return -1;
    file.buffer = malloc(BUFFER_SIZE);
    file.guard = file.buffer != NULL ? calloc(1, sizeof(*file.guard)) : NULL;
    file.out = file.guard != NULL ? calloc(1, sizeof(*file.out)) : NULL;
    if (file.out == NULL) {
        rc = check_file(&file, -ENOMEM);
    } else {
        guard_begin(place, file.path, file.guard);
        file.out->guard = origins_hold_old;
        file.out->guard_ctx = file.guard;
        rc = output_overwrite(file.out, &(struct side){place->session}, file.path,
                              &layout, UINT64_MAX);
        if (*file.guard->cause != '\0')
            tool_error(file.path, "%s", file.guard->cause);
        else
            check_file(&file, rc);
    }
    if (rc != 0) {
        place_file_discard(&file);
        return -1;
    }
    *file_out = file;
    return 0;
}

static int flush(struct place_file *file)
{
    int rc = file_write(&file->out->file, file->size - file->used, file->buffer,
                        file->used);

    file->used = 0;
    return check_file(file, rc);
}

int place_write(struct place_file *file, const void *data, size_t length)
{
    const char *at = data;

    while (length > 0) {
        size_t room = BUFFER_SIZE - file->used;
        size_t piece = length < room ? length : room;

        memcpy(file->buffer + file->used, at, piece);
        file->used += piece;
        file->size += piece;
        at += piece;
        length -= piece;
        if (file->used == BUFFER_SIZE && flush(file) != 0)
            return -1;
    }
    return 0;
}

int place_file_close(struct place_file *file)
{
    int rc = 0;

    if (file->out != NULL &&
        (flush(file) != 0 ||
         check_file(file, output_finish(file->out, true)) != 0 ||
         check_file(file, output_publish(file->out, 0)) != 0))
        rc = -1;
    place_file_discard(file);
    return rc;
}

int place_load(const struct place *place, const char *name, void **data_out,
               size_t *size_out)
{
    struct place_file file;
    void *data;
    int rc = place_read_open(place, name, &file);

    if (rc != 0)
        return rc;
    data = malloc(file.size > 0 ? file.size : 1);
    if (data == NULL)
        tool_error(file.path, "%s", strerror(ENOMEM));
    rc = data != NULL ? place_read(&file, 0, data, file.size) : -1;
    if (rc == 0) {
        *data_out = data;
        *size_out = file.size;
    } else {
        free(data);
    }
    place_file_close(&file);
    return rc;
}

int place_save(const struct place *place, const char *name, const void *data,
               size_t size)
{
    struct place_file file;
    int rc = place_write_open(place, name, &file);

    if (rc != 0)
        return rc;
    if (place_write(&file, data, size) == 0)
        return place_file_close(&file);
    place_file_discard(&file);
    return -1;
}

int place_remove(const struct place *place, const char *name)
{
    const struct side side = {place->session};
    char *path = listing_join(place->directory, name);
    struct origin_guard guard;
    int rc;

    if (path == NULL)
        return -1;
    guard_begin(place, path, &guard);
    if ((rc = origins_hold_path(&guard, &side, path, NULL)) == 0) {
        rc = side_unlink(&side, path);
        rc = check(place->session, path, rc == -ENOENT ? 0 : rc);
    }
    guard_end(place, &guard);
    free(path);
    return rc;
}

static struct place_entry entry_of(const struct capstan_stat *st, bool has_size)
{
    return (struct place_entry){.size = has_size ? st->size : 0,
                                .has_size = has_size,
                                .is_directory = st->type == CAPSTAN_DIRECTORY};
}

int place_look(const struct place *place, const char *name,
               struct place_entry *entry_out)
{
    char *path = listing_join(place->directory, name);
    struct capstan_stat st;
    int rc;

    if (path == NULL)
        return -1;
    rc = side_stat(&(struct side){place->session}, path, true, &st);
    if (rc == 0)
        *entry_out = entry_of(&st, true);
    else if (rc != -ENOENT)
        rc = check(place->session, path, rc);
    free(path);
    return rc;
}

static int add_entry(struct place_entries *entries, const char *directory,
                     const char *name, struct place_entry entry)
{
    if (mem_reserve(&entries->list, &entries->room, entries->count + 1,
                    sizeof(entry)) != 0 ||
        (entry.name = *directory != '\0' ? listing_join(directory, name)
                                         : strdup(name)) == NULL)
        return tool_fail_memory(name);
    entries->list[entries->count++] = entry;
    return 0;
}

int place_entries_add(struct place_entries *entries, const char *name,
                      const struct place_entry *entry)
{
    return add_entry(entries, "", name, *entry);
}

struct lister {
    const struct place *place;
    const char *directory;
    size_t top_length;
    bool is_deep;
    struct place_entries *entries;
    int rc;
};

static void list_path(struct lister *lister, const char *path,
                      struct place_entry entry)
{
    const char *key = path + lister->top_length;

    lister->rc |= add_entry(lister->entries, lister->directory,
                            key + (*key == '/'), entry);
}

static int list_entry(void *ctx, const struct walk_entry *found)
{
    struct lister *lister = ctx;
    const struct capstan_stat *st = found->stat;

    if (found->depth == 0)
        return 0;
    if (st->type == CAPSTAN_DIRECTORY && *found->name == '.')
        return -1;
    if (st->type == CAPSTAN_FILE ||
        (st->type == CAPSTAN_DIRECTORY && !lister->is_deep))
        list_path(lister, found->path, entry_of(st, !found->is_partial));
    return lister->is_deep ? 0 : -1;
}

/* A link that leads back adds no file. One that leads nowhere fails later, if
 * its name makes it data. */
static void list_failure(void *ctx, const char *path, int code)
{
    struct lister *lister = ctx;

    if (code == -ENOLINK)
        list_path(lister, path, (struct place_entry){});
    else if (code != -ELOOP)
        lister->rc |= check(lister->place->session, path, code);
}

int place_entry_compare(const void *left, const void *right)
{
    const struct place_entry *a = left, *b = right;

    return strcmp(a->name, b->name);
}

int place_list(const struct place *place, const char *directory, bool is_deep,
               struct place_entries *entries)
{
    struct capstan_stat top_stat;
    char *top = *directory != '\0' ? listing_join(place->directory, directory)
                                   : strdup(place->directory);
    struct lister lister = {place, directory, 0, is_deep, entries, 0};
    const struct walk walk = {.session = place->session,
                              .depth_max = UINT_MAX,
                              .is_following = true,
                              .found = list_entry,
                              .failed = list_failure,
                              .ctx = &lister};
    size_t first = entries->count;

    if (top == NULL)
        return -1;
    lister.top_length = strlen(top);
    lister.rc =
        check(place->session, top,
              side_stat(&(struct side){place->session}, top, true, &top_stat));
    if (lister.rc == 0 && top_stat.type != CAPSTAN_DIRECTORY)
        lister.rc = check(place->session, top, -ENOTDIR);
    if (lister.rc == 0)
        walk_from(&walk, top, &top_stat);
    if (tool_interrupted())
        lister.rc = -1;
    free(top);
    if (entries->count > first)
        qsort(entries->list + first, entries->count - first,
              sizeof(*entries->list), place_entry_compare);
    return lister.rc;
}

void place_entries_fini(struct place_entries *entries)
{
    for (size_t i = 0; i < entries->count; i++)
        free(entries->list[i].name);
    free(entries->list);
    *entries = (struct place_entries){.list = NULL};
}
