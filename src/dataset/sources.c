/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Finds the files to be packed. They are sorted, so that the same tree packs
 * alike on any file system, and so that files of one key come together.
 */
#include "dataset/sources.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/array.h"
#include "base/mem.h"
#include "transfer/fs/file.h"
#include "transfer/fs/walk.h"
#include "loader/format/tar.h"
#include "dataset/content.h"
#include "dataset/lists.h"
#include "dataset/pictures.h"
#include "dataset/samples.h"
#include "console/tool.h"

#define COMPLAINTS_MAX 20 /* about names */

static const struct side here = {NULL};

/* Files and directories that macOS, Windows and file servers make of their own
 * accord; besides these all that begins with "._". */
static const char *const system_names[] = {".AppleDB",
                                           ".AppleDouble",
                                           ".DS_Store",
                                           ".DocumentRevisions-V100",
                                           ".LSOverride",
                                           ".Spotlight-V100",
                                           ".TemporaryItems",
                                           ".Trashes",
                                           ".VolumeIcon.icns",
                                           ".apdisk",
                                           ".fseventsd",
                                           ".localized",
                                           "$RECYCLE.BIN",
                                           "@eaDir",
                                           "System Volume Information",
                                           "Thumbs.db",
                                           "__MACOSX",
                                           "desktop.ini",
                                           "ehthumbs.db",
                                           "ehthumbs_vista.db",
                                           "lost+found"};

static bool is_system_name(const char *name, size_t length)
{
    if (length > 2 && strncmp(name, "._", 2) == 0)
        return true;
    for (size_t i = 0; i < sizeof(system_names) / sizeof(*system_names); i++)
        if (strlen(system_names[i]) == length &&
            strncasecmp(system_names[i], name, length) == 0)
            return true;
    return false;
}

bool sources_is_system(const char *path)
{
    while (*path != '\0') {
        size_t length = strcspn(path, "/");

        if (is_system_name(path, length))
            return true;
        path += length;
        path += strspn(path, "/");
    }
    return false;
}

static int add(struct sources *sources, const char *path, size_t root,
               const struct capstan_stat *info)
{
    struct source *source;

    if (mem_reserve(&sources->list, &sources->room, sources->count + 1,
                    sizeof(*source)) != 0)
        return -1;
    source = &sources->list[sources->count];
    *source = (struct source){.path = strdup(path)};
    if (source->path == NULL)
        return -1;
    source->name = source->path + root;
    while (*source->name == '/' || strncmp(source->name, "./", 2) == 0)
        source->name++;
    source->original = source->name;
    source->key = tar_key_length(source->name, strlen(source->name));
    source->length = info->size;
    source->mtime_ns = (uint64_t)info->mtime_ns;
    sources->count++;
    return 0;
}

/* True if the user may read the file, which its mode alone does not show. */
static bool is_readable(const char *path)
{
    return faccessat(AT_FDCWD, path, R_OK, AT_EACCESS) == 0;
}

/* Add a file to the sources, or count it as left out. One that cannot be packed
 * gets its `error`, and fails the command unless it turns out to be stray.
 * @return 0 or -1: no memory. */
static int consider(struct sources *sources, const char *path, size_t root,
                    const struct capstan_stat *info,
                    const struct sources_limits *limits)
{
    bool is_too_long = info->size > limits->length_max;
    bool is_left = is_too_long && limits->may_drop_long;
    struct source *source;

    if (sources_is_system(path + root)) {
        sources->system++;
        return 0;
    }
    if (info->size < limits->length_min) {
        sources->too_short++;
        return 0;
    }
    sources->too_long += is_left;
    if (is_left && limits->key == SOURCES_KEY_NONE)
        return 0;
    if (add(sources, path, root, info) != 0)
        return tool_fail_memory(path);
    source = &sources->list[sources->count - 1];
    source->is_left = is_left;
    source->error = is_too_long ? EFBIG : is_readable(path) ? 0 : errno;
    return 0;
}

/* Count a file that cannot be packed, and name the first few. */
static void complain(uint64_t *count, const char *path, int error)
{
    if (++*count > COMPLAINTS_MAX)
        return;
    tool_error(path, "%s",
               error == EFBIG     ? "it is too long for a sample; --max-sample "
                                    "SIZE takes files up to that size, and "
                                    "leaves out the others"
               : error == ENOLINK ? "it is a link that leads nowhere"
                                  : strerror(error));
}

static int refuse(const char *from, uint64_t count)
{
    return count == 0 ? 0
                      : tool_fail(from,
                                  "nothing is packed: %llu of its files cannot "
                                  "be taken. Mend or remove them, or pack a "
                                  "list of the others",
                                  (unsigned long long)count);
}

struct search {
    struct sources *sources;
    size_t root;
    const struct sources_limits *limits;
    uint64_t wrong; /* directories and links that cannot be read */
    int rc;
};

static int take_entry(void *ctx, const struct walk_entry *entry)
{
    struct search *search = ctx;

    if (entry->stat->type == CAPSTAN_FILE && search->rc == 0)
        search->rc = consider(search->sources, entry->path, search->root,
                              entry->stat, search->limits);
    return search->rc;
}

/* A link to a directory above it hides no file, and nobody misses hidden names
 * or the system's. */
static void take_failure(void *ctx, const char *path, int code)
{
    struct search *search = ctx;
    const char *name = path + search->root;
    struct capstan_stat info;

    if (code == -ELOOP && side_stat(&here, path, true, &info) == 0)
        return;
    if (code == -ENOMEM || !(sources_is_system(name) || *name == '.' ||
                             strstr(name, "/.") != nullptr))
        complain(&search->wrong, path, -code);
}

static int search_tree(struct sources *sources, const char *from,
                       const struct capstan_stat *top,
                       const struct sources_limits *limits)
{
    struct search search = {sources, strlen(from), limits, 0, 0};
    const struct walk walk = {.depth_max = UINT_MAX,
                              .is_following = true,
                              .found = take_entry,
                              .failed = take_failure,
                              .ctx = &search};

    walk_from(&walk, from, top);
    return tool_interrupted() || search.rc != 0 ? -1
                                                : refuse(from, search.wrong);
}

struct list {
    const char *path;
    struct sources *sources;
    const struct sources_limits *limits;
    uint64_t wrong; /* names that are no file */
};

/* As side_stat(), but if the name does not exist, strip its trailing blanks and
 * try again: they are rarely part of it. */
static int stat_name(char *name, struct capstan_stat *info)
{
    size_t length = strlen(name);
    int rc = side_stat(&here, name, true, info);

    if (rc != -ENOENT)
        return rc;
    while (length > 0 && (name[length - 1] == ' ' || name[length - 1] == '\t'))
        length--;
    name[length] = '\0';
    return side_stat(&here, name, true, info);
}

/* Add one line of a list; count and report it if it is no readable file. */
static int take_name(void *context, char *name, size_t line)
{
    struct list *list = context;
    struct capstan_stat info;
    int cause = -stat_name(name, &info);

    if (cause == 0 && info.type != CAPSTAN_FILE)
        cause = info.type == CAPSTAN_DIRECTORY ? EISDIR : EINVAL;
    if (cause == 0 && !is_readable(name))
        cause = errno;
    if (cause == 0)
        return consider(list->sources, name, 0, &info, list->limits);
    if (++list->wrong <= COMPLAINTS_MAX)
        tool_error(list->path, "line %zu: '%s': %s", line, name,
                   cause == EINVAL ? "is no regular file" : strerror(cause));
    return 0;
}

static int read_list(struct sources *sources, const char *from,
                     const struct sources_limits *limits)
{
    struct list list = {.path = from, .sources = sources, .limits = limits};

    if (names_read(from, take_name, &list) != 0)
        return -1;
    if (list.wrong == 0)
        return 0;
    return tool_fail(from,
                     "nothing is packed: %llu of its names are no files%s",
                     (unsigned long long)list.wrong,
                     content_is_csv(from) ? "; " CONTENT_CONVERT
                                            " makes a dataset of a table"
                                          : "");
}

static int compare_keys(const struct source *a, const struct source *b)
{
    int order = memcmp(a->name, b->name, a->key < b->key ? a->key : b->key);

    return order != 0 ? order : (a->key > b->key) - (a->key < b->key);
}

/* Compare by key, then by name, so that "a.x" and "a.y" stay together. */
static int by_key(const void *left, const void *right)
{
    const struct source *a = left, *b = right;
    int order = compare_keys(a, b);

    return order != 0 ? order : strcmp(a->name, b->name);
}

bool sources_is_same_key(const struct source *a, const struct source *b)
{
    return a->key == b->key && memcmp(a->name, b->name, a->key) == 0;
}

/* The length of the key in the original name. */
static size_t original_key(const struct source *source)
{
    return strlen(source->original) - strlen(source->name + source->key);
}

bool sources_had_same_key(const struct source *a, const struct source *b)
{
    return original_key(a) == original_key(b) &&
           memcmp(a->original, b->original, original_key(a)) == 0;
}

size_t sources_key_end(const struct sources *sources, size_t first)
{
    size_t end = first + 1;

    while (end < sources->count &&
           sources_is_same_key(&sources->list[first], &sources->list[end]))
        end++;
    return end;
}

static int by_field(const void *left, const void *right)
{
    const struct source *a = left, *b = right;
    int order = compare_keys(a, b);

    if (order == 0)
        order = strcasecmp(a->name + a->key, b->name + b->key);
    return order != 0 ? order : strcmp(a->path, b->path);
}

void sources_sort(struct sources *sources)
{
    ARRAY_SORT(sources->list, sources->count, by_field);
}

int source_set_key(struct source *source, size_t length, const char *suffix)
{
    char *name;

    if (asprintf(&name, "%.*s%s%s", (int)length, source->name, suffix,
                 source->name + length) < 0)
        return tool_fail_memory(source->path);
    for (size_t i = source->key; i < length; i++)
        if (name[i] == '.')
            name[i] = '_';
    free(source->renamed);
    source->name = source->renamed = name;
    source->key = length + strlen(suffix);
    return 0;
}

const char *sources_name(const void *context, size_t i)
{
    return ((const struct sources *)context)->list[i].name;
}

/* Keep the first samples up to limits->total bytes, but at least one. */
static void keep(struct sources *sources, const struct sources_limits *limits)
{
    size_t kept = 0, end;

    for (; kept < sources->count; kept = end) {
        uint64_t bytes = sources->bytes;

        end = limits->key != SOURCES_KEY_NONE ? sources_key_end(sources, kept)
                                              : kept + 1;
        for (size_t i = kept; i < end; i++)
            bytes += sources->list[i].length;
        if (kept > 0 && limits->total > 0 && bytes > limits->total)
            break;
        sources->bytes = bytes;
    }
    for (size_t i = kept; i < sources->count; i++)
        source_fini(&sources->list[i]);
    sources->count = kept;
}

static void say_none(const struct sources *sources, const char *from,
                     const struct sources_limits *limits)
{
    if (sources->strays > 0) {
        tool_error(from, "no pictures in it");
        return;
    }
    tool_error(from, "no file of %llu to %llu bytes%s",
               (unsigned long long)limits->length_min,
               (unsigned long long)limits->length_max,
               sources->nameless > 0 ? "; those without an extension need "
                                       "--format raw or tfrecord"
                                     : "");
}

static int find(struct sources *sources, const char *from,
                const struct sources_limits *limits)
{
    struct capstan_stat info = {.type = CAPSTAN_FILE};
    int rc = strcmp(from, "-") != 0 ? side_stat(&here, from, true, &info) : 0;

    if (rc != 0)
        return side_fail(&here, from, rc);
    sources->is_list = info.type != CAPSTAN_DIRECTORY;
    return sources->is_list ? read_list(sources, from, limits)
                            : search_tree(sources, from, &info, limits);
}

int sources_find(struct sources *sources, const char *from,
                 const struct sources_limits *limits)
{
    uint64_t wrong = 0;
    int rc;

    *sources = (struct sources){.list = NULL};
    rc = find(sources, from, limits);
    if (rc == 0 && limits->key != SOURCES_KEY_NONE)
        rc = samples_form(sources, from, limits);
    else if (rc == 0 && sources->count > 0)
        qsort(sources->list, sources->count, sizeof(*sources->list), by_key);
    if (rc == 0)
        rc = pictures_order(sources, limits->key != SOURCES_KEY_NONE);
    if (rc == 0 && sources->count == 0) {
        say_none(sources, from, limits);
        rc = -1;
    }
    if (rc != 0) {
        sources_fini(sources);
        return -1;
    }
    keep(sources, limits);
    for (size_t i = 0; i < sources->count; i++)
        if (sources->list[i].error != 0)
            complain(&wrong, sources->list[i].path, sources->list[i].error);
    rc = refuse(from, wrong);
    if (rc != 0)
        sources_fini(sources);
    return rc;
}

int source_read(const struct source *source, char *buffer)
{
    struct side_file file;
    size_t done = 0;
    int rc = file_open(&here, source->path, NULL, &file);

    if (rc == 0)
        rc = file_read(&file, 0, buffer, source->length, &done);
    file_close(&file);
    if (rc != 0)
        return side_fail(&here, source->path, rc);
    return done == source->length
               ? 0
               : tool_fail(source->path,
                           "it became shorter while it was packed");
}

void source_fini(struct source *source)
{
    free(source->path);
    free(source->renamed);
}

void sources_fini(struct sources *sources)
{
    for (size_t i = 0; i < sources->count; i++)
        source_fini(&sources->list[i]);
    free(sources->list);
    *sources = (struct sources){.list = NULL};
}
