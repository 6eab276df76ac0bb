/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A repository: files below a directory or an S3 prefix, behind one table of
 * operations. The driver of directories is tools/trees/directory.h.
 *
 * A key is a relative path without empty names, "." or "..".
 * read() follows no symbolic link below the top. The other operations follow
 * those on a key's way: callers take keys from listings, or look first.
 *
 * A file is read and written from its start, in chunks of repo_chunk_size().
 * A handle reads one file and writes one file at a time.
 *
 * Units    bytes, nanoseconds since the epoch.
 * Threads  a handle belongs to one thread; each thread opens its own.
 * Failure  a negative code, and object and cause in `error`. A file that is not
 *          committed leaves the old one as it was.
 */
#ifndef CAPSTAN_REPOSITORY_REPOSITORY_H
#define CAPSTAN_REPOSITORY_REPOSITORY_H

#include <limits.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define REPO_ERROR_MAX (PATH_MAX + 512)
#define REPO_S3 "s3://"
#define REPO_MANIFESTS ".capstan-archive" /* see tools/tier/manifest.h */
#define REPO_TEMPORARY ".capstan-sync-" /* how temporary names begin */

enum repo_type { REPO_DIRECTORY, REPO_FILE, REPO_SYMLINK, REPO_SPECIAL };

struct repo_entry {
    const char *key;
    const char *text; /* a link's target, an object's ETag, or "" */
    enum repo_type type;
    /* Of directories' entries only. With is_followed, stat() and read() follow
     * symbolic links. */
    bool is_followed;
    int64_t atime_ns, ctime_ns;
    uint32_t mode; /* permission bits */
    uint64_t size;
    uint64_t ino;
    int64_t mtime_ns;
    bool is_cold; /* in a storage class that has to be restored for a read */
    /* For write(). NULL: replace whatever has the name; "": only if it is free;
     * else only the object with this ETag. Not every S3 server checks that. */
    const char *if_match;
};

struct repo;

#define REPO_SKIP 1 /* not for a flat listing: do not enter this directory */

/** Borrows the entry.
 *  @return 0, REPO_SKIP, or a negative code that ends the listing. */
typedef int repo_found_fn(void *ctx, const struct repo_entry *entry);

/** Ends long waits and reads with -ECANCELED. */
typedef bool repo_stopped_fn(void);

struct repo_ops {
    /* An object store: it keeps no directories and links, and its listing has
     * the time of the upload where stat() and read() have the file's. */
    bool is_flat;
    /** Everything below the top, in no order. A flat one may give keys that are
     *  not valid. @return -ENOENT: there is no top. */
    int (*list)(struct repo *repo, repo_found_fn *found, void *ctx);
    /** Fill in the file entry->key. Its text lasts until the next stat(). */
    int (*stat)(struct repo *repo, struct repo_entry *entry);
    /** Read exactly `length` bytes; sets the entry's time as stat() does.
     *  @return -ESTALE: the file is no longer the one that the entry describes.
     *          -ENOMEDIUM: it is in cold storage, and not restored. */
    int (*read)(struct repo *repo, struct repo_entry *entry, uint64_t offset,
                void *bytes, size_t length);
    /** Write a chunk. The last one makes the file durable and gives it its
     *  name, mode and time. After any failure, call abort().
     *  @return -EEXIST: entry->if_match does not hold. */
    int (*write)(struct repo *repo, const struct repo_entry *entry,
                 uint64_t offset, const void *bytes, size_t length);
    /** With is_staging: give the written file its name. NULL if flat. */
    int (*commit)(struct repo *repo, const struct repo_entry *entry);
    /** Drop the file that is being written, if any. Keeps `error`. */
    void (*abort)(struct repo *repo);
    /** Make a directory ("": the top and its parents), or replace a link.
     *  A directory's size is the number of names that will come. NULL if flat. */
    int (*make)(struct repo *repo, const struct repo_entry *entry);
    /** Remove a file or an empty directory; a missing one is no error. */
    int (*remove)(struct repo *repo, const struct repo_entry *entry);
    void (*close)(struct repo *repo);
};

struct repo {
    const struct repo_ops *ops;
    char top[PATH_MAX]; /* without a slash at its end */
    char error[REPO_ERROR_MAX];
    int code; /* of that error */
    const char *written; /* ETag of the last object that write() made, or "" */
    repo_stopped_fn *is_stopped; /* may be NULL */
    void *buffer;                /* of repo_stream() */
    size_t buffer_size;
    /* If set, list() reports unreadable entries below the top, and goes on. */
    void (*pass_over)(void *ctx, const struct repo *repo, const char *key);
    void *pass_over_ctx;
    bool is_following; /* list() follows symbolic links */
    bool is_staging;   /* write() leaves the name to commit(), if there is one */
};

struct repo_s3_options {
    bool is_requester_paying;
    const char *sse;     /* "AES256", "aws:kms", ...; NULL: as the bucket says */
    const char *kms_key; /* may be NULL; implies "aws:kms" */
};

struct repo_options {
    bool is_anonymous;           /* S3: sign nothing */
    repo_stopped_fn *is_stopped; /* may be NULL */
    struct repo_s3_options s3;   /* its texts are borrowed */
    /* S3: give up on a silent store after so long, unless the number of attempts
     * is configured. 0: after all attempts. */
    unsigned patience_sec;
};

/** Open s3://BUCKET/PREFIX, which is not asked yet.
 *  @param error  REPO_ERROR_MAX bytes; left alone without memory.
 *  @return NULL on failure. */
struct repo *repo_s3_open(const char *url, const struct repo_options *options,
                          char *error);

/** @return a handle to be closed before `repo`, or NULL without memory. */
struct repo *repo_s3_clone(const struct repo *repo);

/** The endpoint that AWS's variables and files name now; "AWS" for its own.
 *  @return false if they cannot be read. */
bool repo_s3_store(char *store_out, size_t room);

/** NULL is allowed. */
void repo_close(struct repo *repo);

/** 8 MiB, or more where a file would have over 10,000 chunks, S3's limit. */
size_t repo_chunk_size(uint64_t file_size);

/** Borrows the bytes. @return 0, or a positive value that ends the reading. */
typedef int repo_chunk_fn(void *ctx, uint64_t offset, const void *bytes,
                          size_t length);

/** Read a whole file. An empty one has one empty chunk.
 *  @return 0, the value of take(), -ECANCELED, -ENOMEM, or as read(). */
int repo_stream(struct repo *repo, struct repo_entry *entry,
                repo_chunk_fn *take, void *ctx);

/** Makes the file's CRC32C in the uint32_t at `ctx`. */
repo_chunk_fn repo_sum_chunk;

/** Read a file back. @return 0, -EBADMSG (other bytes), or as repo_stream(). */
int repo_verify(struct repo *repo, struct repo_entry *entry, uint64_t size,
                uint32_t crc);

bool repo_key_is_valid(const char *key);

/** Does this path name an object or a manifest of an archive? Give TOP/KEY
 *  where the top may lie inside one. */
bool repo_key_is_archive(const char *path);

/** Is this the name of a file that write() has not finished? */
bool repo_is_temporary(const char *key);

/** Of such a file: has its process ended or, on another host, not written for
 *  an hour? */
bool repo_is_abandoned(const struct repo_entry *entry);

/*
 * For drivers.
 */
void repo_init(struct repo *repo, const struct repo_ops *ops, const char *top,
               repo_stopped_fn *is_stopped);

/** Set `error` to "TOP/KEY: cause". @return code. */
int repo_fail(struct repo *repo, int code, const char *key, const char *format,
              ...) __attribute__((format(printf, 4, 5)));

/** @return -ESTALE, with its text. */
int repo_fail_changed(struct repo *repo, const char *key);

/** @param path  PATH_MAX bytes. @return 0 or -ENAMETOOLONG. */
int repo_path(struct repo *repo, const char *key, char *path);

/** A new name in the directory of `key`. As repo_path(); "" on failure. */
int repo_temporary_path(struct repo *repo, const char *key, char *path);

/** The same beside any path. @return 0 or -ENAMETOOLONG. */
int repo_temporary_beside(const char *path, char *temporary);

bool repo_is_same_version(const struct repo_entry *a,
                          const struct repo_entry *b);

#endif
