/* SPDX-License-Identifier: BSD-3-Clause */
#include "repository/tier/origin.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "transfer/fs/directory.h"
#include "console/tool.h"

#define IMPORT_MARK '\t'
#define HASH_DIGITS 16
#define IMPORT_MAX (2 * HASH_DIGITS + 1)

int origin_repository_name(const char *typed, char *name)
{
    char real[PATH_MAX];
    const char *path = typed;
    size_t len;

    if (strncmp(typed, "capstan:", 8) == 0)
        return tool_fail(typed,
                         "a repository is a directory or s3://BUCKET/PREFIX");
    /* One that is not mounted yet keeps the name that it was given. */
    if (strstr(typed, "://") == NULL && realpath(typed, real) != NULL) {
        path = real;
    } else if (strstr(typed, "://") == NULL && *typed != '/') {
        return tool_fail(typed, "%m");
    }
    for (len = strlen(path); len > 1 && path[len - 1] == '/';)
        len--;
    if (len >= CAPSTAN_REPOSITORY_MAX)
        return tool_fail(typed, "%s", strerror(ENAMETOOLONG));
    snprintf(name, CAPSTAN_REPOSITORY_MAX, "%.*s", (int)len, path);
    return 0;
}

struct fs *origin_open(const char *name, const struct fs_options *options,
                       char *error)
{
    size_t scheme = strspn(name, "abcdefghijklmnopqrstuvwxyz0123456789");
    char own[FS_ERROR_MAX], *text = error != NULL ? error : own;
    struct fs *repo = NULL;

    snprintf(text, FS_ERROR_MAX, "%s: %s", name, strerror(ENOMEM));
    if (strncmp(name, FS_S3, strlen(FS_S3)) == 0)
        repo = fs_s3_open(name, options, text);
    else if (*name != '\0' && strncmp(name + scheme, "://", 3) != 0)
        repo = directory_open(NULL, name, options->is_stopped);
    else
        snprintf(text, FS_ERROR_MAX,
                 "'%s': neither a directory nor s3://BUCKET/PREFIX", name);
    if (repo == NULL && error == NULL)
        tool_say("%s", text);
    return repo;
}

static void version_of(const struct fs *repo, const struct fs_entry *entry,
                       char *version)
{
    if (repo->ops->is_flat)
        snprintf(version, CAPSTAN_VERSION_MAX, "%s", entry->text);
    else
        snprintf(version, CAPSTAN_VERSION_MAX, "%s%" PRId64,
                 entry->is_followed ? "L" : "", entry->mtime_ns);
}

int origin_of(struct fs *repo, const struct fs_entry *entry,
              struct capstan_origin *origin)
{
    *origin = (struct capstan_origin){.crc = 0};
    version_of(repo, entry, origin->version);
    if (snprintf(origin->repository, CAPSTAN_REPOSITORY_MAX, "%s",
                 *repo->top != '\0' ? repo->top : "/") <
            CAPSTAN_REPOSITORY_MAX &&
        snprintf(origin->key, CAPSTAN_KEY_MAX, "%s", entry->key) <
            CAPSTAN_KEY_MAX)
        return 0;
    return fs_fail(repo, -ENAMETOOLONG, entry->key, "%s",
                   strerror(ENAMETOOLONG));
}

static uint64_t hash_of(uint64_t seed, const char *text)
{
    return hash_name(seed, text, strlen(text));
}

/* Write the hashes that identify a file's import.
 * @param import  IMPORT_MAX bytes; "" if it was not imported. */
static void describe_import(const struct capstan_origin *origin, char *import)
{
    const char *mark = strchr(origin->version, IMPORT_MARK);

    if (origin->is_archive)
        snprintf(import, IMPORT_MAX, "%.32s", mark != NULL ? mark + 1 : "");
    else
        snprintf(import, IMPORT_MAX, "%016" PRIx64 "%016" PRIx64,
                 hash_of(hash_of(0, origin->repository), origin->key),
                 hash_of(0, origin->version));
}

void origin_keep_import(struct capstan_origin *archived,
                        const struct capstan_origin *old)
{
    size_t len = strlen(archived->version);
    char import[IMPORT_MAX];

    describe_import(old, import);
    if (*import != '\0')
        snprintf(archived->version + len, CAPSTAN_VERSION_MAX - len, "%c%s",
                 IMPORT_MARK, import);
}

bool origin_is_import(const struct capstan_origin *origin)
{
    return *origin->repository != '\0' &&
           (!origin->is_archive ||
            strchr(origin->version, IMPORT_MARK) != NULL);
}

enum origin_match origin_compare(const struct capstan_origin *file,
                                 const struct capstan_origin *source)
{
    char has[IMPORT_MAX], wanted[IMPORT_MAX];

    describe_import(file, has);
    describe_import(source, wanted);
    return strncmp(has, wanted, HASH_DIGITS) != 0 ? ORIGIN_OTHER
           : strcmp(has, wanted) != 0             ? ORIGIN_OLDER
                                                  : ORIGIN_SAME;
}

void origin_etag(const struct capstan_origin *archived, char *etag_out)
{
    memcpy(etag_out, archived->version, CAPSTAN_VERSION_MAX);
    *strchrnul(etag_out, IMPORT_MARK) = '\0';
}

int origin_find(struct fs *repo, const struct capstan_origin *origin,
                uint64_t size, bool is_asking, struct fs_entry *entry)
{
    bool is_followed = !origin->is_archive && *origin->version == 'L';
    char version[CAPSTAN_VERSION_MAX];
    int rc;

    *entry = (struct fs_entry){.key = origin->key,
                               .text = origin->version,
                               .type = FS_FILE,
                               .is_followed = is_followed,
                               .size = size};
    if (!fs_key_is_valid(origin->key))
        return fs_fail(repo, -EINVAL, origin->key, "leaves the repository");
    if (repo->ops->is_flat && !origin->is_archive && !is_asking)
        return 0;
    rc = repo->ops->stat(repo, entry);
    if (rc == -ENOENT || rc == -ENOTDIR)
        return fs_fail(repo, -ESTALE, origin->key, "is gone");
    if (rc != 0)
        return rc;
    version_of(repo, entry, version);
    if (entry->type != FS_FILE || entry->size != size ||
        (!origin->is_archive && strcmp(version, origin->version) != 0))
        return fs_fail(repo, -ESTALE, origin->key, "has changed");
    return 0;
}

int origin_check(struct origin_checker *checker,
                 const struct capstan_tier_stat *file)
{
    char etag[CAPSTAN_VERSION_MAX];
    struct fs_entry entry;
    int rc;

    if (strcmp(checker->name, file->origin.repository) != 0) {
        origin_checker_reset(checker);
        memcpy(checker->name, file->origin.repository, sizeof(checker->name));
        checker->repo =
            origin_open(checker->name, &checker->options, checker->error);
        checker->failure = checker->repo == NULL ? -EIO : 0;
    }
    if (checker->failure != 0)
        return checker->failure;
    rc = origin_find(checker->repo, &file->origin, file->size, true, &entry);
    if (rc == 0 && entry.is_cold)
        rc = fs_fail(checker->repo, -ENOMEDIUM, entry.key,
                     "is in cold storage, where a read needs a restore first");
    origin_etag(&file->origin, etag);
    if (rc == 0 && file->origin.is_archive && file->state != CAPSTAN_ABSENT &&
        (*entry.text == '\0' || strcmp(entry.text, etag) != 0))
        rc = fs_verify(checker->repo, &entry, file->size, file->origin.crc);
    if (rc != 0)
        memcpy(checker->error, checker->repo->error, sizeof(checker->error));
    if ((rc == -EIO || rc == -EACCES) && checker->repo->ops->is_flat)
        checker->failure = rc;
    return rc;
}

void origin_checker_reset(struct origin_checker *checker)
{
    fs_close(checker->repo);
    checker->repo = NULL;
    checker->name[0] = '\0';
}
