/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path:
 *
 *   1. List the directories that the index took whole. A known file must have
 *      its size, and no unknown file may fit.
 *   2. Find the sizes of the remaining files: few one by one, many by listing
 *      their directories.
 *   3. Sum the files whose contents went into the index, such as labels.
 *   4. Sum the ends of the newest tar files: `tar -r` puts a small member into
 *      an archive's padding, and leaves the size as it was.
 *
 * Times only choose the files of step 4. A shard that was replaced by one of the
 * same size passes here, and fails the checksums of its samples.
 *
 * Possible failure modes are: a file differs (the first one is named); a file
 * cannot be read. A directory that may not be listed is no failure.
 */
#include "loader/plan/stale.h"

#include "base/crc32c.h"
#include "base/mem.h"
#include "base/table.h"
#include "loader/format/provenance.h"

#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

constexpr size_t ASKED_MAX = 16; /* files whose sizes are asked one by one */
constexpr size_t ENDS_MAX = 32;  /* tar files whose ends are read */
/* A mount does not tell which files are absent, and a read would fetch them. So
 * larger local files are read only if they are as new as the index. */
constexpr uint64_t FETCHED_MAX = 16 << 20;
constexpr size_t READ_SIZE = 4 << 20;
constexpr size_t NAME_SIZE = INDEX_NAME_MAX + 1;

/* A file that the index knows. */
struct known {
    struct provenance record;
    int64_t mtime_ns;
    bool is_seen;
    UT_hash_handle hh;
};

struct check {
    const struct index *index;
    const struct capstan_sources *where;
    struct provenance_rule rule;
    struct known *files, *table;
    size_t count, unseen;
    char *text;
};

/* A file or directory that a listing has met, and that needs a further look. */
struct met {
    char *name;
    uint64_t directory; /* its identity; 0: a file */
};

struct listing {
    struct check *check;
    const struct listing *above;
    uint64_t identity;
    bool is_whole, is_deep; /* the index took all that fits; also below */
    char name[NAME_SIZE];   /* the directory's, then the entry's */
    size_t length;          /* of the directory's, with its slash */
    struct met *met;
    size_t count, room;
};

[[gnu::format(printf, 3, 4)]] static int
refuse(const struct check *check, const char *name, const char *format, ...)
{
    char change[128];
    va_list args;

    va_start(args, format);
    vsnprintf(change, sizeof(change), format, args);
    va_end(args);
    snprintf(check->text, CAPSTAN_SOURCES_TEXT_MAX, "%s/%s is stale: %s %s. ",
             check->where->dataset, check->where->index, name, change);
    return -ESTALE;
}

static int fail(const struct check *check, const char *name, int rc)
{
    if (rc == -ENOENT || rc == -ENOTDIR)
        return refuse(check, name, "was removed after it was indexed");
    snprintf(check->text, CAPSTAN_SOURCES_TEXT_MAX,
             "%s/%s: cannot compare it with the index: %s",
             check->where->dataset, name, strerror(-rc));
    return rc == -ESTALE ? -EIO : rc;
}

static struct known *find(const struct check *check, const char *name)
{
    struct known *file;

    HASH_FIND(hh, check->table, name, strlen(name), file);
    return file;
}

/* A later record of a name replaces the earlier one, if it tells more. */
static int know(struct check *check, const struct provenance *record)
{
    struct known *file = find(check, record->text);

    if (file != nullptr) {
        if (record->kind != PROVENANCE_OTHER && !file->is_seen)
            file->record = *record;
        return 0;
    }
    file = &check->files[check->count++];
    file->record = *record;
    file->is_seen = record->kind == PROVENANCE_OTHER;
    check->unseen += !file->is_seen;
    HASH_ADD_KEYPTR(hh, check->table, record->text, strlen(record->text), file);
    return file->hh.tbl != nullptr ? 0 : -ENOMEM;
}

static int know_all(struct check *check)
{
    const struct index *index = check->index;
    /* Those of HDF5 are datasets within files, which only HDF5 can measure. */
    uint32_t nfiles = index->format != INDEX_HDF5 ? index->nfiles : 0;
    size_t most = nfiles;
    struct provenance record;
    int rc;

    for (uint64_t at = 0; provenance_next(index, &at, &record);)
        most += record.kind >= PROVENANCE_OTHER;
    check->files = mem_calloc(most + 1, sizeof(*check->files));
    rc = check->files != nullptr ? 0 : -ENOMEM;
    for (uint32_t i = 0; rc == 0 && i < nfiles; i++)
        rc = know(check, &(struct provenance){.kind = PROVENANCE_SIZE,
                                              .text = index_name(index, i),
                                              .size = index->files[i].size});
    for (uint64_t at = 0; rc == 0 && provenance_next(index, &at, &record);)
        if (record.kind == PROVENANCE_EXTENSIONS)
            check->rule.extensions = record.text;
        else if (record.kind == PROVENANCE_SPLIT)
            check->rule.split = record.text;
        else if (record.kind >= PROVENANCE_OTHER)
            rc = know(check, &record);
    return rc == 0 ? 0 : fail(check, "", rc);
}

static int see(struct check *check, struct known *file, uint64_t size)
{
    check->unseen -= !file->is_seen;
    file->is_seen = true;
    if (size == file->record.size)
        return 0;
    return refuse(check, file->record.text,
                  "was changed after it was indexed: it had %" PRIu64
                  " bytes, and has %" PRIu64,
                  file->record.size, size);
}

static int meet(struct listing *listing, uint64_t directory)
{
    char *name;

    if (mem_reserve(&listing->met, &listing->room, listing->count + 1,
                    sizeof(*listing->met)) != 0 ||
        (name = mem_strdup(listing->name)) == nullptr)
        return -ENOMEM;
    listing->met[listing->count++] = (struct met){name, directory};
    return 0;
}

/* A capstan_listed_fn. It reads no file, since the lister may hold a lock. */
static int64_t take_entry(void *ctx, const char *name, uint64_t directory,
                          int64_t size, int64_t mtime_ns)
{
    struct listing *listing = ctx;
    struct check *check = listing->check;
    size_t length = strlen(name);
    struct known *file;

    if (strcmp(name, ".") == 0)
        listing->identity = directory;
    if (listing->length + length >= NAME_SIZE)
        return 0;
    memcpy(listing->name + listing->length, name, length + 1);
    if (directory != 0)
        return listing->is_deep && *name != '.' ? meet(listing, directory) : 0;
    file = find(check, listing->name);
    if (file == nullptr)
        return listing->is_whole && provenance_fits(&check->rule, listing->name)
                   ? meet(listing, 0)
                   : 0;
    if (file->is_seen)
        return 0;
    if (size < 0)
        return (int64_t)(file->record.size % INT64_MAX) + 1;
    file->mtime_ns = mtime_ns;
    return see(check, file, (uint64_t)size);
}

/* A new file that fits makes the index stale, unless it is empty or an index. */
static int check_new(const struct check *check, const char *name)
{
    char head[8] = "";
    uint64_t size;
    int rc = stale_read(check->where, name, 0, nullptr, 0, &size);
    bool has_no_extension = strchr(basename(name), '.') == nullptr;

    if (rc == 0 && has_no_extension)
        stale_read(check->where, name, 0, head, sizeof(head), &size);
    if (rc == -ENOENT || (rc == 0 && size == 0) ||
        memcmp(head, "CAPINDEX", sizeof(head)) == 0)
        return 0;
    return refuse(check, name, "was added after the index was made");
}

/* True if a link leads back to a directory that is being listed. */
static bool is_above(const struct listing *listing, uint64_t identity)
{
    while (listing != nullptr && listing->identity != identity)
        listing = listing->above;
    return listing != nullptr;
}

/* List a directory, given by the first bytes of a name, and all that follows
 * from that. The length of names bounds the depth of the recursion. */
static int list(struct listing *listing, const char *name, size_t length)
{
    struct check *check = listing->check;
    char *directory = strndup(name, length);
    int rc = -ENOMEM;

    listing->length =
        (size_t)snprintf(listing->name, NAME_SIZE, "%.*s%s", (int)length, name,
                         length > 0 && name[length - 1] != '/' ? "/" : "");
    if (directory != nullptr)
        rc = stale_list(check->where, directory, take_entry, listing);
    if (rc == -ENOENT || rc == -ENOTDIR || rc == -EACCES || rc == -ENOTSUP)
        rc = 0;
    if (rc != 0 && *check->text == '\0')
        rc = fail(check, name, rc);
    for (size_t i = 0; i < listing->count; i++) {
        const struct met *met = &listing->met[i];

        if (rc == 0 && met->directory == 0)
            rc = check_new(check, met->name);
        else if (rc == 0 && !is_above(listing, met->directory))
            rc = list(&(struct listing){.check = check,
                                        .above = listing,
                                        .is_whole = true,
                                        .is_deep = true},
                      met->name, strlen(met->name));
        free(met->name);
    }
    free(listing->met);
    free(directory);
    return rc;
}

/* Step 1. */
static int list_whole(struct check *check)
{
    struct provenance record;
    int rc = 0;

    for (uint64_t at = 0;
         rc == 0 && provenance_next(check->index, &at, &record);)
        if (record.kind == PROVENANCE_DIRECTORY ||
            record.kind == PROVENANCE_TREE)
            rc = list(
                &(struct listing){.check = check,
                                  .is_whole = true,
                                  .is_deep = record.kind == PROVENANCE_TREE},
                record.text, strlen(record.text));
    return rc;
}

/* Step 2. */
static int find_rest(struct check *check)
{
    const char *listed = nullptr; /* a name in the directory listed last */
    int rc = 0;

    for (size_t i = 0; rc == 0 && check->unseen > 0; i++) {
        struct known *file = &check->files[i];
        const char *name = file->record.text;
        size_t length = (size_t)(basename(name) - name);
        uint64_t size;

        /* Only a listing tells whether the end of a tar file may be read. */
        if (!file->is_seen &&
            (check->unseen > ASKED_MAX ||
             file->record.kind == PROVENANCE_END) &&
            (listed == nullptr || basename(listed) != listed + length ||
             strncmp(listed, name, length) != 0))
            rc = list(&(struct listing){.check = check}, listed = name, length);
        if (rc != 0 || file->is_seen)
            continue;
        rc = stale_read(check->where, name, 0, nullptr, 0, &size);
        rc = rc == 0 ? see(check, file, size) : fail(check, name, rc);
    }
    return rc;
}

static int compare_sum(const struct check *check,
                       const struct provenance *record)
{
    uint64_t at = provenance_summed_from(record), size = record->size;
    size_t room = size - at < READ_SIZE ? size - at : READ_SIZE;
    char *buffer = mem_calloc(1, room + 1);
    uint32_t sum = 0;
    int rc = buffer != nullptr ? 0 : -ENOMEM;

    for (; rc == 0 && size == record->size && at < size; at += room) {
        size_t length = size - at < room ? size - at : room;

        rc = stale_read(check->where, record->text, at, buffer, length, &size);
        sum = crc32c(sum, buffer, length);
    }
    free(buffer);
    if (rc != 0)
        return fail(check, record->text, rc);
    if (size == record->size && sum == record->crc32c)
        return 0;
    return refuse(check, record->text,
                  "was changed after it was indexed: it has other bytes");
}

static int newest_first(const void *left, const void *right)
{
    const struct known *a = left, *b = right;

    return (a->mtime_ns < b->mtime_ns) - (a->mtime_ns > b->mtime_ns);
}

/* Steps 3 and 4. They move the files, so the table must be gone. */
static int compare_sums(struct check *check)
{
    int64_t index_ns = stale_index_time(check->where);
    size_t ends = 0;
    int rc = 0;

    for (size_t i = 0; rc == 0 && i < check->count; i++) {
        const struct known *file = &check->files[i];

        if (file->record.kind == PROVENANCE_WHOLE)
            rc = compare_sum(check, &file->record);
        else if (file->record.kind == PROVENANCE_END &&
                 file->mtime_ns != INT64_MIN &&
                 (file->record.size <= FETCHED_MAX ||
                  file->mtime_ns >= index_ns))
            check->files[ends++] = *file;
    }
    qsort(check->files, ends, sizeof(*check->files), newest_first);
    for (size_t i = 0; rc == 0 && i < ends && i < ENDS_MAX; i++)
        rc = compare_sum(check, &check->files[i].record);
    return rc;
}

int stale_check(const struct index *index, const struct capstan_sources *where,
                char text[CAPSTAN_SOURCES_TEXT_MAX])
{
    struct capstan_sources own = *where;
    struct check check = {.index = index, .where = &own, .text = text};
    int rc;

    if (own.index == nullptr)
        own.index = "index";
    *text = '\0';
    rc = know_all(&check);
    if (rc == 0)
        rc = list_whole(&check);
    if (rc == 0)
        rc = find_rest(&check);
    HASH_CLEAR(hh, check.table);
    if (rc == 0)
        rc = compare_sums(&check);
    if (rc == -ESTALE)
        stale_append_remedy(index, &own, text);
    free(check.files);
    return rc;
}
