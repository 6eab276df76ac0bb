/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A directory here or in a cluster. The two differ in what opens, reads and
 * writes; all above that is one.
 */
#include "tools/datasets/place.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <capstan/namespace.h>

#include "tools/trees/side.h"

#define BUFFER_SIZE (4u << 20)
#define REMOTE "capstan:"

int place_open(struct place *place, const char *directory,
               const struct tool_place *cluster)
{
    bool is_remote = strncmp(directory, REMOTE, strlen(REMOTE)) == 0;

    *place = (struct place){.session = NULL};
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

/* Say what failed, here or there. @return -1. */
static int failed(const struct place *place, const char *path)
{
    if (place->session != NULL)
        tool_session_error(place->session, path);
    else
        tool_error(path, "%m");
    return -1;
}

int place_make(const struct place *place)
{
    int rc;

    if (place->session != NULL) {
        rc = capstan_mkdir(place->session, place->directory, 0);
    } else {
        rc = mkdir(place->directory, 0777);
        if (rc != 0)
            rc = -errno;
    }
    return rc == 0 || rc == -EEXIST ? 0 : failed(place, place->directory);
}

/* Open by flags of both kinds. @return 0 or a negative code, not yet said. */
static int open_file(struct place_file *file, unsigned remote, int local)
{
    if (file->place->session != NULL)
        return capstan_file_open(file->place->session, file->path, remote, NULL,
                                 &file->remote);
    file->fd = open(file->path, local | O_CLOEXEC, 0666);
    return file->fd < 0 ? -errno : 0;
}

static int ask_size(struct place_file *file)
{
    struct stat stat_buf;

    if (file->remote != NULL)
        return capstan_file_size(file->remote, &file->size);
    if (fstat(file->fd, &stat_buf) != 0)
        return -errno;
    file->size = (uint64_t)stat_buf.st_size;
    return 0;
}

static int begin(const struct place *place, const char *name,
                 struct place_file *file)
{
    *file = (struct place_file){.place = place, .fd = -1};
    file->path = listing_join(place->directory, name);
    return file->path != NULL ? 0 : -1;
}

/* Free what a file has. @return 0, or -1 if closing it failed: said. */
static int end(struct place_file *file)
{
    int rc = 0;

    if (file->remote != NULL)
        rc = capstan_file_close(&file->remote);
    if (file->fd >= 0 && close(file->fd) != 0)
        rc = -errno;
    if (rc != 0)
        failed(file->place, file->path);
    free(file->path);
    free(file->buffer);
    return rc != 0 ? -1 : 0;
}

int place_read_open_listed(const struct place *place,
                           const struct place_entry *entry,
                           struct place_file *file_out)
{
    struct place_file file;
    int rc;

    if (begin(place, entry->name, &file) != 0)
        return -1;
    rc = open_file(&file, CAPSTAN_OPEN_READ, O_RDONLY);
    file.size = entry->size;
    if (rc == 0 && !entry->has_size)
        rc = ask_size(&file);
    if (rc != 0) {
        if (rc != -ENOENT)
            failed(place, file.path);
        end(&file);
        return rc == -ENOENT ? -ENOENT : -1;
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

static int read_some(struct place_file *file, uint64_t offset, void *buffer,
                     size_t length, size_t *done_out)
{
    ssize_t n;

    if (file->remote != NULL)
        return capstan_file_read(file->remote, offset, buffer, length,
                                 done_out);
    do
        n = pread(file->fd, buffer, length, (off_t)offset);
    while (n < 0 && errno == EINTR);
    *done_out = n < 0 ? 0 : (size_t)n;
    return n < 0 ? -errno : 0;
}

int place_read(struct place_file *file, uint64_t offset, void *buffer,
               size_t length)
{
    size_t done = 0;

    while (length > 0) {
        if (read_some(file, offset, buffer, length, &done) != 0)
            return failed(file->place, file->path);
        if (done == 0) {
            tool_error(file->path, "ended at %llu: it became shorter",
                       (unsigned long long)offset);
            return -1;
        }
        offset += done;
        buffer = (char *)buffer + done;
        length -= done;
    }
    return 0;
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
    struct place_file file;
    int rc;

    if (begin(place, name, &file) != 0)
        return -1;
    rc = open_file(&file,
                   CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_CREATE |
                       CAPSTAN_OPEN_TRUNCATE | CAPSTAN_OPEN_UNSEAL,
                   O_WRONLY | O_CREAT | O_TRUNC);
    /* A sealed file on a mount. */
    if (rc == -EPERM && place->session == NULL && unlink(file.path) == 0)
        rc = open_file(&file, 0, O_WRONLY | O_CREAT | O_TRUNC);
    if (rc == 0) {
        file.buffer = malloc(BUFFER_SIZE);
        if (file.buffer != NULL) {
            *file_out = file;
            return 0;
        }
        errno = ENOMEM;
    }
    failed(place, file.path);
    end(&file);
    return -1;
}

static int write_some(struct place_file *file, uint64_t offset,
                      const char *data, size_t length, size_t *done_out)
{
    ssize_t n;

    if (file->remote != NULL)
        return capstan_file_write(file->remote, offset, data, length, done_out);
    do
        n = pwrite(file->fd, data, length, (off_t)offset);
    while (n < 0 && errno == EINTR);
    *done_out = n < 0 ? 0 : (size_t)n;
    return n < 0 ? -errno : 0;
}

static int flush(struct place_file *file)
{
    uint64_t offset = file->size - file->used;
    size_t at = 0, done = 0;

    while (at < file->used) {
        if (write_some(file, offset + at, file->buffer + at, file->used - at,
                       &done) != 0)
            return failed(file->place, file->path);
        at += done;
    }
    file->used = 0;
    return 0;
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

static int sync_file(struct place_file *file)
{
    int rc = file->remote != NULL ? capstan_file_sync(file->remote)
                                  : fsync(file->fd);

    return rc != 0 ? failed(file->place, file->path) : 0;
}

int place_file_close(struct place_file *file)
{
    int rc = 0;

    if (file->buffer != NULL) {
        rc = flush(file);
        if (rc == 0)
            rc = sync_file(file);
    }
    if (end(file) != 0)
        rc = -1;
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
    rc = place_write(&file, data, size);
    return place_file_close(&file) != 0 ? -1 : rc;
}

int place_remove(const struct place *place, const char *name)
{
    char *path = listing_join(place->directory, name);
    int rc;

    if (path == NULL)
        return -1;
    if (place->session != NULL)
        rc = capstan_unlink(place->session, path);
    else
        rc = unlink(path) != 0 ? -errno : 0;
    if (rc != 0 && rc != -ENOENT)
        rc = failed(place, path);
    free(path);
    return rc == -ENOENT ? 0 : rc;
}

static struct place_entry entry_of(const struct stat *info)
{
    return (struct place_entry){.size = (uint64_t)info->st_size,
                                .has_size = true,
                                .is_directory = S_ISDIR(info->st_mode)};
}

int place_look(const struct place *place, const char *name,
               struct place_entry *entry_out)
{
    char *path = listing_join(place->directory, name);
    struct capstan_stat found;
    struct stat info;
    int rc = -1;

    if (path == NULL)
        return -1;
    if (place->session != NULL) {
        rc = capstan_stat(place->session, path, &found);
        *entry_out = (struct place_entry){
            .size = found.size,
            .has_size = true,
            .is_directory = rc == 0 && found.type == CAPSTAN_DIRECTORY};
    } else {
        rc = stat(path, &info) != 0 ? -errno : 0;
        if (rc == 0)
            *entry_out = entry_of(&info);
    }
    if (rc != 0 && rc != -ENOENT)
        rc = failed(place, path);
    free(path);
    return rc;
}

static int add_entry(struct place_entries *entries, const char *directory,
                     const char *name, const struct place_entry *entry)
{
    struct place_entry *added;

    if (entries->count == entries->room) {
        size_t room = entries->room == 0 ? 64 : entries->room * 2;
        void *grown = reallocarray(entries->list, room, sizeof(*entries->list));

        if (grown == NULL)
            goto err_memory;
        entries->list = grown;
        entries->room = room;
    }
    added = &entries->list[entries->count];
    *added = *entry;
    added->name =
        *directory != '\0' ? listing_join(directory, name) : strdup(name);
    if (added->name == NULL)
        goto err_memory;
    entries->count++;
    return 0;

err_memory:
    tool_error(name, "%s", strerror(ENOMEM));
    return -1;
}

int place_entries_add(struct place_entries *entries, const char *name,
                      const struct place_entry *entry)
{
    return add_entry(entries, "", name, entry);
}

static int list_remote(const struct place *place, const char *path,
                       const char *directory, struct place_entries *entries)
{
    struct listing listing;
    int rc = side_list(&(struct side){place->session}, path, &listing);

    if (rc != 0)
        return -1;
    for (size_t i = 0; rc == 0 && i < listing.count; i++) {
        const struct listing_entry *found = &listing.entries[i];
        struct place_entry entry = {
            .size = found->has_size ? found->stat.size : 0,
            .has_size = found->has_size,
            .is_directory = found->stat.type == CAPSTAN_DIRECTORY};

        if (entry.is_directory || found->stat.type == CAPSTAN_FILE)
            rc = add_entry(entries, directory, found->name, &entry);
    }
    listing_fini(&listing);
    return rc;
}

/* Links to files are followed; to directories not, for they may lead back. */
static int list_local(const struct place *place, const char *path,
                      const char *directory, struct place_entries *entries)
{
    DIR *dir = opendir(path);
    struct dirent *found;
    int rc = 0;

    if (dir == NULL)
        return failed(place, path);
    while (rc == 0 && (found = readdir(dir)) != NULL) {
        struct place_entry entry;
        struct stat info, link;

        if (strcmp(found->d_name, ".") == 0 ||
            strcmp(found->d_name, "..") == 0 ||
            fstatat(dirfd(dir), found->d_name, &info, 0) != 0)
            continue;
        entry = entry_of(&info);
        if (S_ISREG(info.st_mode) ||
            (entry.is_directory && (entries->has_linked_directories ||
                                    (fstatat(dirfd(dir), found->d_name, &link,
                                             AT_SYMLINK_NOFOLLOW) == 0 &&
                                     S_ISDIR(link.st_mode)))))
            rc = add_entry(entries, directory, found->d_name, &entry);
    }
    closedir(dir);
    return rc;
}

static int list_one(const struct place *place, const char *directory,
                    struct place_entries *entries)
{
    char *path = *directory != '\0' ? listing_join(place->directory, directory)
                                    : strdup(place->directory);
    int rc = -1;

    if (path != NULL)
        rc = place->session != NULL
                 ? list_remote(place, path, directory, entries)
                 : list_local(place, path, directory, entries);
    free(path);
    return rc;
}

static bool is_hidden(const char *name)
{
    const char *slash = strrchr(name, '/');

    return (slash != NULL ? slash + 1 : name)[0] == '.';
}

static int by_name(const void *left, const void *right)
{
    const struct place_entry *a = left, *b = right;

    return strcmp(a->name, b->name);
}

int place_list(const struct place *place, const char *directory, bool is_deep,
               struct place_entries *entries)
{
    size_t first = entries->count, next = first, kept = first;
    int rc = list_one(place, directory, entries);

    /* What is found on the way comes to the end, and its turn with it. */
    for (; rc == 0 && next < entries->count; next++) {
        struct place_entry entry = entries->list[next];

        if (entry.is_directory && (is_deep || is_hidden(entry.name))) {
            if (is_deep && !is_hidden(entry.name))
                rc = list_one(place, entry.name, entries);
            free(entry.name);
            entries->list[next].name = NULL;
        }
    }
    for (size_t i = kept; i < entries->count; i++)
        if (entries->list[i].name != NULL)
            entries->list[kept++] = entries->list[i];
    entries->count = kept;
    if (kept > first)
        qsort(entries->list + first, kept - first, sizeof(*entries->list),
              by_name);
    return rc;
}

void place_entries_fini(struct place_entries *entries)
{
    for (size_t i = 0; i < entries->count; i++)
        free(entries->list[i].name);
    free(entries->list);
    *entries = (struct place_entries){.list = NULL};
}
