/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Code that the drivers share.
 *
 * A temporary name is FS_TEMPORARY "SPACE-PID-[0]TIME...", so that a later run
 * can tell the files of a killed run from those of a live one. SPACE stands for
 * the processes that can see each other: those of one PID namespace, in one boot
 * of one host. The 0 marks the file of a stream, which may be silent for long.
 */
#include "transfer/fs/fs.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <search.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/crc32c.h"
#include "base/hash.h"
#include "base/mem.h"
#include "base/textfile.h"

#define ABANDONED_NS (3600 * (int64_t)NS_PER_SEC)
#define ABANDONED_STREAM_NS (ABANDONED_NS * 24 * 7)
#define HEX "0123456789abcdef"
#define CHUNK_MIN (8u << 20)
#define CHUNKS_MAX 10000

void fs_close(struct fs *repo)
{
    if (repo == NULL)
        return;
    free(repo->buffer);
    repo->ops->close(repo);
}

size_t fs_chunk_size(uint64_t file_size)
{
    return (size_t)(file_size / CHUNKS_MAX / CHUNK_MIN + 1) * CHUNK_MIN;
}

int fs_read_open(struct fs *repo, struct fs_entry *entry, struct fs_io *io)
{
    size_t length = io->length;
    int rc = repo->ops->read(repo, entry, io);

    if (rc == 0)
        rc = repo->ops->wait(repo, entry->key, io);
    if (rc != 0)
        return rc;
    return io->length < length ? fs_fail_changed(repo, entry->key)
                               : repo->ops->check(repo, entry);
}

int fs_read(struct fs *repo, struct fs_entry *entry, uint64_t offset,
            void *bytes, size_t length)
{
    struct fs_io io = {.bytes = bytes, .offset = offset, .length = length};
    uint64_t size;
    int rc = offset == 0 ? repo->ops->open(repo, entry, &size) : 0;

    if (rc == 0)
        rc = fs_read_open(repo, entry, &io);
    if (rc != 0 || offset + length == entry->size)
        repo->ops->release(repo);
    return rc;
}

int fs_stream(struct fs *repo, struct fs_entry *entry, fs_chunk_fn *take,
              void *ctx)
{
    size_t chunk = fs_chunk_size(entry->size);
    uint64_t offset = 0;
    int rc;

    if (repo->buffer_size < chunk) {
        free(repo->buffer);
        repo->buffer = mem_pages(chunk);
        repo->buffer_size = repo->buffer != NULL ? chunk : 0;
    }
    if (repo->buffer == NULL)
        return fs_fail(repo, -ENOMEM, entry->key, "%s", strerror(ENOMEM));
    do {
        size_t length =
            entry->size - offset < chunk ? entry->size - offset : chunk;

        if (repo->is_stopped != NULL && repo->is_stopped())
            return fs_fail(repo, -ECANCELED, entry->key, "interrupted");
        rc = fs_read(repo, entry, offset, repo->buffer, length);
        if (rc == 0)
            rc = take(ctx, offset, repo->buffer, length);
        offset += length;
    } while (rc == 0 && offset < entry->size);
    return rc;
}

static int copy_chunk(void *text, uint64_t offset, const void *bytes,
                      size_t length)
{
    memcpy((char *)text + offset, bytes, length);
    return 0;
}

int fs_read_all(struct fs *repo, struct fs_entry *entry, char **text_out)
{
    char *text = mem_calloc(1, entry->size + 1);
    int rc = text != NULL ? fs_stream(repo, entry, copy_chunk, text)
                          : fs_fail_memory(repo);

    if (rc != 0)
        free(text);
    *text_out = rc == 0 ? text : NULL;
    return rc;
}

void fs_pass_over(void *ctx, const struct fs *repo, const char *key)
{
}

int fs_remove(struct fs *repo, const char *key, enum fs_type type)
{
    return repo->ops->remove(repo,
                             &(struct fs_entry){.key = key, .type = type});
}

int fs_sum_chunk(void *crc_p, uint64_t offset, const void *bytes, size_t length)
{
    uint32_t *crc = crc_p;

    *crc = crc32c(offset == 0 ? 0 : *crc, bytes, length);
    return 0;
}

int fs_verify(struct fs *repo, struct fs_entry *entry, uint64_t size,
              uint32_t crc)
{
    uint32_t sum = 0;
    int rc = fs_stream(repo, entry, fs_sum_chunk, &sum);

    if (rc == 0 && (entry->size != size || sum != crc))
        return fs_fail(repo, -EBADMSG, entry->key,
                       "reads back with other bytes than were written");
    return rc;
}

bool fs_key_is_valid(const char *key)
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

int fs_key_compare(const char *a, const char *b)
{
    for (; *a == *b && *a != '\0'; a++)
        b++;
    return (*a == '/' ? 1 : 2 * (unsigned char)*a) -
           (*b == '/' ? 1 : 2 * (unsigned char)*b);
}

/* Skip to the end of the CLUSTER in an archive's path. Objects are named
 * CLUSTER/PATH.INODE, in 16 and at least 13 digits.
 * @return the rest of the path, or NULL. */
static const char *behind_cluster(const char *path)
{
    for (size_t len; *path != '\0'; path += len + (path[len] == '/'))
        if ((len = strcspn(path, "/")) == 16 && strspn(path, HEX) == 16)
            return path + len;
    return NULL;
}

bool fs_key_is_archive(const char *path)
{
    const char *rest = behind_cluster(path);
    const char *dot = rest != NULL ? strrchr(rest, '.') : NULL;

    return rest != NULL && (strstr(rest, "/" FS_MANIFESTS) != NULL ||
                            (dot != NULL && strspn(dot + 1, HEX) >= 13 &&
                             dot[1 + strspn(dot + 1, HEX "-")] == '\0'));
}

/* Compute this process's SPACE. @return 0 if it cannot be told. */
static uint32_t find_space(void)
{
    char boot[64], host[HOST_NAME_MAX + 1] = "";
    ssize_t length =
        textfile_read("/proc/sys/kernel/random/boot_id", boot, sizeof(boot));
    struct stat pids;

    if (length <= 0 || stat("/proc/self/ns/pid", &pids) != 0)
        return 0;
    gethostname(host, sizeof(host) - 1);
    return crc32c(crc32c(crc32c(0, host, strlen(host)), boot, (size_t)length),
                  &pids.st_ino, sizeof(pids.st_ino));
}

static uint32_t own_space(void)
{
    static thread_local uint32_t space;

    return space != 0 ? space : (space = find_space());
}

struct temporary {
    uint32_t space;
    unsigned pid;
    bool is_stream;
    uint64_t made_ns;
};

static bool parse_temporary(const char *key, struct temporary *parsed_out)
{
    const char *name = basename(key);
    int rest = 0, end = 0;

    if (sscanf(name, FS_TEMPORARY "%8" SCNx32 "-%9u-%n%*[0-9a-f]%n",
               &parsed_out->space, &parsed_out->pid, &rest, &end) != 2 ||
        name[end] != '\0')
        return false;
    parsed_out->is_stream = name[rest] == '0';
    return sscanf(name + rest + parsed_out->is_stream, "%16" SCNx64,
                  &parsed_out->made_ns) == 1;
}

bool fs_is_temporary(const char *key)
{
    struct temporary parsed;

    return parse_temporary(key, &parsed);
}

bool fs_is_own_temporary(const char *key)
{
    struct temporary name;

    return parse_temporary(key, &name) && name.space != 0 &&
           name.space == own_space() && (pid_t)name.pid == getpid();
}

/* A finished file gets its source's mtime before it gets its name. Then only its
 * ctime tells when it was last written. */
bool fs_is_abandoned(const struct fs_entry *entry)
{
    int64_t written_ns = entry->mtime_ns;
    struct temporary name;

    if (!parse_temporary(entry->key, &name))
        return false;
    if (name.space != 0 && name.space == own_space())
        return kill((pid_t)name.pid, 0) != 0 && errno == ESRCH;
    if (entry->ctime_ns > written_ns &&
        (written_ns < 0 || (uint64_t)written_ns < name.made_ns))
        written_ns = entry->ctime_ns;
    return written_ns <
           (int64_t)clock_wall(clock_real()) -
               (name.is_stream ? ABANDONED_STREAM_NS : ABANDONED_NS);
}

void fs_init(struct fs *repo, const struct fs_ops *ops, const char *top,
             fs_stopped_fn *is_stopped)
{
    size_t len = strnlen(top, sizeof(repo->top) - 1);

    while (len > 0 && top[len - 1] == '/')
        len--;
    repo->ops = ops;
    repo->is_stopped = is_stopped;
    memcpy(repo->top, top, len);
    repo->top[len] = '\0';
}

int fs_fail(struct fs *repo, int code, const char *key, const char *format, ...)
{
    char cause[500];
    va_list args;

    va_start(args, format);
    vsnprintf(cause, sizeof(cause), format, args);
    va_end(args);
    snprintf(repo->error, sizeof(repo->error), "%.2000s%s%.2000s: %s",
             repo->top,
             !repo->keys_are_paths && (*key != '\0' || *repo->top == '\0') ? "/"
                                                                           : "",
             key, cause);
    repo->code = code;
    return code;
}

int fs_fail_changed(struct fs *repo, const char *key)
{
    return fs_fail(repo, -ESTALE, key, "changed meanwhile, and was not copied");
}

int fs_fail_memory(struct fs *repo)
{
    return fs_fail(repo, -ENOMEM, "", "%s", strerror(ENOMEM));
}

bool fs_key_is_below(const char *key, const char *directory)
{
    size_t length = strlen(directory);

    return strncmp(key, directory, length) == 0 && key[length] == '/';
}

int fs_key_compare_below(const void *key, const void *directory)
{
    return fs_key_is_below(key, directory) ? 0 : fs_key_compare(key, directory);
}

char *fs_hidden_above(const struct fs *repo, const char *key)
{
    char **found = repo->hidden != NULL
                       ? tfind(key, repo->hidden, fs_key_compare_below)
                       : NULL;

    return found != NULL ? *found : NULL;
}

int fs_path(struct fs *repo, const char *key, char *path)
{
    const char *hidden = fs_hidden_above(repo, key);
    int above = hidden != NULL ? (int)(basename(hidden) - hidden) : 0;

    if (snprintf(path, PATH_MAX, "%s%s%.*s%s%s", repo->top,
                 repo->keys_are_paths ? "" : "/", above, key,
                 hidden != NULL ? FS_NEW : "", key + above) < PATH_MAX)
        return 0;
    return fs_fail(repo, -ENAMETOOLONG, key, "%s", strerror(ENAMETOOLONG));
}

int fs_temporary_beside(const char *path, bool is_stream, char *temporary)
{
    if (snprintf(temporary, PATH_MAX,
                 "%.*s" FS_TEMPORARY "%08" PRIx32 "-%d-%s%" PRIx64 "%x",
                 (int)(basename(path) - path), path, own_space(), (int)getpid(),
                 is_stream ? "0" : "", clock_wall(clock_real()),
                 (unsigned)syscall(SYS_gettid)) < PATH_MAX)
        return 0;
    *temporary = '\0';
    return -ENAMETOOLONG;
}

uint64_t fs_etag_hash(const char *etag)
{
    etag += *etag == '"';
    return *etag == '\0' ? 0 : hash_name(0, etag, strcspn(etag, "\"")) | 1;
}

bool fs_time_fits(int64_t exact_ns, int64_t stored_ns)
{
    static const int64_t steps[] = {1,
                                    100,
                                    1000,
                                    1000000,
                                    10000000,
                                    (int64_t)NS_PER_SEC,
                                    2 * (int64_t)NS_PER_SEC};

    for (size_t i = 0; i < sizeof(steps) / sizeof(*steps); i++)
        if (stored_ns % steps[i] == 0 && stored_ns <= exact_ns &&
            (uint64_t)exact_ns - (uint64_t)stored_ns < (uint64_t)steps[i])
            return true;
    return false;
}

bool fs_key_is_of_commits(const char *key)
{
    return strncmp(key, FS_COMMITS, strlen(FS_COMMITS)) == 0 &&
           strchr("/", key[strlen(FS_COMMITS)]) != NULL;
}

bool fs_is_staged(const char *key)
{
    return strncmp(basename(key), FS_STAGED, strlen(FS_STAGED)) == 0;
}

bool fs_is_same_version(const struct fs_entry *a, const struct fs_entry *b)
{
    return a->type == b->type && a->size == b->size && a->ino == b->ino &&
           a->mtime_ns == b->mtime_ns && a->token == b->token;
}
