/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What the drivers share. A temporary name holds host and process, so that the
 * next run can tell the remains of a killed one from the work of a running one.
 */
#include "repository/repository.h"

#include <errno.h>
#include <inttypes.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/crc32c.h"
#include "base/mem.h"

#define ABANDONED_NS (3600 * (int64_t)NS_PER_SEC)
#define HEX "0123456789abcdef"
#define CHUNK_MIN (8u << 20)
#define CHUNKS_MAX 10000

void repo_close(struct repo *repo)
{
    if (repo == NULL)
        return;
    free(repo->buffer);
    repo->ops->close(repo);
}

size_t repo_chunk_size(uint64_t file_size)
{
    return (size_t)(file_size / CHUNKS_MAX / CHUNK_MIN + 1) * CHUNK_MIN;
}

int repo_stream(struct repo *repo, struct repo_entry *entry,
                repo_chunk_fn *take, void *ctx)
{
    size_t chunk = repo_chunk_size(entry->size);
    uint64_t offset = 0;
    int rc;

    if (repo->buffer_size < chunk) {
        free(repo->buffer);
        repo->buffer = mem_pages(chunk);
        repo->buffer_size = repo->buffer != NULL ? chunk : 0;
    }
    if (repo->buffer == NULL)
        return repo_fail(repo, -ENOMEM, entry->key, "%s", strerror(ENOMEM));
    do {
        size_t length =
            entry->size - offset < chunk ? entry->size - offset : chunk;

        if (repo->is_stopped != NULL && repo->is_stopped())
            return repo_fail(repo, -ECANCELED, entry->key, "interrupted");
        rc = repo->ops->read(repo, entry, offset, repo->buffer, length);
        if (rc == 0)
            rc = take(ctx, offset, repo->buffer, length);
        offset += length;
    } while (rc == 0 && offset < entry->size);
    return rc;
}

int repo_sum_chunk(void *crc_p, uint64_t offset, const void *bytes,
                   size_t length)
{
    uint32_t *crc = crc_p;

    *crc = crc32c(offset == 0 ? 0 : *crc, bytes, length);
    return 0;
}

int repo_verify(struct repo *repo, struct repo_entry *entry, uint64_t size,
                uint32_t crc)
{
    uint32_t sum = 0;
    int rc = repo_stream(repo, entry, repo_sum_chunk, &sum);

    if (rc == 0 && (entry->size != size || sum != crc))
        return repo_fail(repo, -EBADMSG, entry->key,
                         "reads back with other bytes than were written");
    return rc;
}

bool repo_key_is_valid(const char *key)
{
    for (;; key++) {
        size_t len = strcspn(key, "/");

        if (len <= 2 && strspn(key, ".") == len)
            return false;
        key += len;
        if (*key == '\0')
            return true;
    }
}

static const char *last_name(const char *key)
{
    const char *slash = strrchr(key, '/');

    return slash != NULL ? slash + 1 : key;
}

/* An archive's objects are CLUSTER/PATH.INODE, in 16 and at least 13 digits.
 * @return what follows CLUSTER, or NULL. */
static const char *behind_cluster(const char *path)
{
    for (size_t len; *path != '\0'; path += len + (path[len] == '/'))
        if ((len = strcspn(path, "/")) == 16 && strspn(path, HEX) == 16)
            return path + len;
    return NULL;
}

bool repo_key_is_archive(const char *path)
{
    const char *rest = behind_cluster(path);
    const char *dot = rest != NULL ? strrchr(rest, '.') : NULL;

    return rest != NULL &&
           (strstr(rest, "/" REPO_MANIFESTS) != NULL ||
            (dot != NULL && strspn(dot + 1, HEX) >= 13 &&
             dot[1 + strspn(dot + 1, HEX "-")] == '\0'));
}

static uint32_t host_number(void)
{
    char name[HOST_NAME_MAX + 1] = "";

    gethostname(name, sizeof(name) - 1);
    return crc32c(0, name, strlen(name));
}

static bool parse_temporary(const char *key, uint32_t *host_out,
                            unsigned *pid_out)
{
    const char *name = last_name(key);
    int end = 0;

    return sscanf(name, REPO_TEMPORARY "%8" SCNx32 "-%9u-%*[0-9a-f]%n", host_out,
                  pid_out, &end) == 2 &&
           name[end] == '\0';
}

bool repo_is_temporary(const char *key)
{
    uint32_t host;
    unsigned pid;

    return parse_temporary(key, &host, &pid);
}

bool repo_is_abandoned(const struct repo_entry *entry)
{
    uint32_t host;
    unsigned pid;

    if (!parse_temporary(entry->key, &host, &pid))
        return false;
    if (host == host_number())
        return kill((pid_t)pid, 0) != 0 && errno == ESRCH;
    return entry->mtime_ns < (int64_t)clock_wall(clock_real()) - ABANDONED_NS;
}

void repo_init(struct repo *repo, const struct repo_ops *ops, const char *top,
               repo_stopped_fn *is_stopped)
{
    size_t len = strnlen(top, sizeof(repo->top) - 1);

    while (len > 0 && top[len - 1] == '/')
        len--;
    repo->ops = ops;
    repo->written = "";
    repo->is_stopped = is_stopped;
    memcpy(repo->top, top, len);
    repo->top[len] = '\0';
}

int repo_fail(struct repo *repo, int code, const char *key, const char *format,
              ...)
{
    char cause[500];
    va_list args;

    va_start(args, format);
    vsnprintf(cause, sizeof(cause), format, args);
    va_end(args);
    snprintf(repo->error, sizeof(repo->error), "%.2000s%s%.2000s: %s",
             repo->top, *key != '\0' || *repo->top == '\0' ? "/" : "", key,
             cause);
    repo->code = code;
    return code;
}

int repo_fail_changed(struct repo *repo, const char *key)
{
    return repo_fail(repo, -ESTALE, key,
                     "changed meanwhile, and was not copied");
}

int repo_path(struct repo *repo, const char *key, char *path)
{
    if (snprintf(path, PATH_MAX, "%s/%s", repo->top, key) < PATH_MAX)
        return 0;
    return repo_fail(repo, -ENAMETOOLONG, key, "%s", strerror(ENAMETOOLONG));
}

int repo_temporary_beside(const char *path, char *temporary)
{
    if (snprintf(temporary, PATH_MAX, "%.*s" REPO_TEMPORARY "%08" PRIx32 "-%d-%x%" PRIx64,
                 (int)(last_name(path) - path), path, host_number(), (int)getpid(),
                 (unsigned)gettid(), clock_wall(clock_real())) < PATH_MAX)
        return 0;
    *temporary = '\0';
    return -ENAMETOOLONG;
}

int repo_temporary_path(struct repo *repo, const char *key, char *path)
{
    char whole[PATH_MAX];

    *path = '\0';
    if (repo_path(repo, key, whole) == 0 && repo_temporary_beside(whole, path) == 0)
        return 0;
    return repo_fail(repo, -ENAMETOOLONG, key, "%s", strerror(ENAMETOOLONG));
}

bool repo_is_same_version(const struct repo_entry *a,
                          const struct repo_entry *b)
{
    return a->type == b->type && a->size == b->size && a->ino == b->ino &&
           a->mtime_ns == b->mtime_ns;
}
