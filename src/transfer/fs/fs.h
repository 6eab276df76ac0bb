/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The file layer: a directory of this machine or of the cluster (directory.h),
 * or an S3 prefix, behind one table of operations.
 *
 * A key is a relative path without empty names, "." or "..". read() follows no
 * symbolic link below the top. The other operations follow those in a key's
 * path: callers take keys from listings, or check them first.
 *
 * A file is read and written from its start; in S3, in chunks of
 * fs_chunk_size(). A handle reads one file at a time. A new file belongs to no
 * handle: once it is finished, any handle of the same place may publish it.
 *
 * Units    bytes, nanoseconds since the epoch.
 * Threads  a handle belongs to one thread; each thread opens its own.
 * Failure  a negative code, and object and cause in `error`. A file that is not
 *          published leaves the old one as it was.
 */
#ifndef CAPSTAN_TRANSFER_FS_FS_H
#define CAPSTAN_TRANSFER_FS_FS_H

#include "transfer/fs/file.h"
#include "transfer/fs/preserve.h"

#define FS_ERROR_MAX (PATH_MAX + 512)
#define FS_ETAG_MAX 128
#define FS_PART_MAX (FS_ETAG_MAX + 80) /* the XML for a part of an upload */
#define FS_S3 "s3://"
#define FS_MANIFESTS ".capstan-archive" /* see repository/tier/manifest.h */
#define FS_TEMPORARY ".capstan-sync-"   /* how temporary names begin */
#define FS_COMMITS ".capstan-commits"   /* see repository/commits/history.h */
#define FS_STAGED ".capstan-stage-" /* how the names of a commit to be begin */
#define FS_NEW FS_STAGED "new-"     /* before the name of a hidden directory */

enum fs_type { FS_DIRECTORY, FS_FILE, FS_SYMLINK, FS_SPECIAL };

struct fs_entry {
    const char *key;
    const char *text; /* a link's target, an object's ETag, or "" */
    const char *acls; /* from a manifest, as acls_format(); else NULL */
    enum fs_type type;
    /* Set only by the directory driver. With is_followed, stat() and read()
     * follow symbolic links. */
    bool is_followed;
    int64_t atime_ns, ctime_ns;
    uint32_t mode;     /* permission bits */
    uint32_t dir_bits; /* a directory's set-group-ID and sticky bits */
    uint32_t uid, gid, nlink;
    uint32_t token; /* in the cluster: as in struct capstan_stat */
    uint64_t size;
    uint64_t ino;
    int64_t mtime_ns;
    bool is_cold; /* in a storage class that has to be restored for a read */
    /* In the cluster: open() goes by `ino`, and check() does nothing. So the
     * file must be sealed, or the caller must look for changes. */
    bool is_opened_by_ino;
    bool is_held;     /* in the cluster: open() and check() go by `ino` */
    uint64_t version; /* then as capstan_file_version(), while it had a name */
    uint64_t mark; /* then a write mark, by which it may have grown; 0: none */
    bool is_snapshot; /* then only its version counts, and not its time */
    bool is_prefix;   /* on this machine: the file may be longer, and newer */
};

/* A new file. */
struct fs_output {
    const char *key;
    uint64_t size; /* with `overwrites`: a guess, or UINT64_MAX */
    int64_t mtime_ns;
    struct capstan_layout layout; /* with the mode */
    output_guard_fn *guard;       /* as output_overwrite() has it */
    void *guard_ctx;
    const struct preserve *kept; /* what finish() gives it, or NULL */
    /* In a directory, from now on: zeros become holes, and write() may skip
     * offsets. */
    bool is_sparse;
    uint64_t end;           /* of what was written, with the holes */
    uint64_t ino;           /* in the cluster, from create() on */
    char etag[FS_ETAG_MAX]; /* in S3, from publish() on */
    void *state;            /* the driver's, until discard() */
};

struct fs;

#define FS_SKIP 1 /* not for a flat listing: do not enter this directory */

/** Called for each entry of a listing; borrows the entry.
 *  @return 0, FS_SKIP, or a negative code that ends the listing. */
typedef int fs_found_fn(void *ctx, const struct fs_entry *entry);

/** Polled during long waits and reads; true ends them with -ECANCELED. */
typedef bool fs_stopped_fn(void);

struct fs_ops {
    /* An object store: it keeps no directories and links, and its listing has
     * the time of the upload where stat() and read() have the file's. */
    bool is_flat;
    /** List everything below the top, in no order. An object store may give
     *  keys that are not valid.
     *  @return -ENOENT: there is no top. */
    int (*list)(struct fs *repo, fs_found_fn *found, void *ctx);
    /** Fill in the entry for entry->key. Its text lasts until the next
     *  stat(). */
    int (*stat)(struct fs *repo, struct fs_entry *entry);

    /** Open a file to read. With `reads_any_version`, *size_out is set, to
     *  UINT64_MAX if the size is unknown. This and the next two return
     *  -ESTALE: the file is no longer the one that the entry describes.
     *  -ENOMEDIUM: it is in cold storage, and not restored. */
    int (*open)(struct fs *repo, const struct fs_entry *entry,
                uint64_t *size_out);
    /** Start to read a chunk; sets the entry's time as stat() does. */
    int (*read)(struct fs *repo, struct fs_entry *entry, struct fs_io *io);
    /** Check that all chunks read so far are of the entry's version. */
    int (*check)(struct fs *repo, const struct fs_entry *entry);
    void (*release)(struct fs *repo);
    /** Wait for a read or write that has started. */
    int (*wait)(struct fs *repo, const char *key, struct fs_io *io);

    /** Create a file that is not visible yet. If `state` is set, the caller
     *  must call discard() later, after success and failure alike. */
    int (*create)(struct fs *repo, struct fs_output *out);
    int (*write)(struct fs *repo, struct fs_output *out, struct fs_io *io);
    /** Finish writing, without making the file visible. */
    int (*finish)(struct fs *repo, struct fs_output *out);
    /** Give the file its name, durably.
     *  @param if_match  NULL: replace whatever has the name; "": only if it is
     *  free; else only the object with this ETag. Not every S3 server checks
     *  that.
     *  @return -EEXIST: the condition does not hold. */
    int (*publish)(struct fs *repo, struct fs_output *out,
                   const char *if_match);
    /** Free a new file, and remove it unless published. Keeps `error`. */
    void (*discard)(struct fs *repo, struct fs_output *out);

    /** Make a directory ("": the top and its parents), or replace a link.
     *  A directory's size is the number of names that will come. NULL if flat.
     */
    int (*make)(struct fs *repo, const struct fs_entry *entry);
    /** Remove a file or an empty directory; a missing one is no error. */
    int (*remove)(struct fs *repo, const struct fs_entry *entry);
    void (*close)(struct fs *repo);
};

struct fs {
    const struct fs_ops *ops;
    char top[PATH_MAX]; /* without a slash at its end */
    char error[FS_ERROR_MAX];
    int code;                        /* of that error */
    struct capstan_session *session; /* NULL: it is not in the cluster */
    fs_stopped_fn *is_stopped;       /* may be NULL */
    void *buffer;                    /* of fs_stream() */
    size_t buffer_size;
    /* If set, list() reports unreadable entries below the top, and goes on. */
    void (*pass_over)(void *ctx, const struct fs *repo, const char *key);
    void *pass_over_ctx;
    bool is_following; /* list() follows symbolic links */
    /* There is no top. Keys are paths as a user gives them: their links are
     * followed, "-" is a standard stream, and errors keep their own cause. */
    bool keys_are_paths;

    /* The caller may set these on a directory's handle. */
    /* A source is read to its end, whatever its entry says. So it may change,
     * and need not be a regular file. */
    bool reads_any_version;
    /* output_overwrite() creates new files, and they get the current time. */
    bool overwrites;
    bool skips_sync; /* a published file need not be durable */
    /* The keys of directories that are stored with FS_NEW before their names: the
     * root of a tree by fs_key_compare_below(), for tfind(3). May be NULL. */
    void **hidden;
};

struct fs_s3_options {
    bool is_requester_paying;
    const char *sse; /* "AES256", "aws:kms", ...; NULL: as the bucket says */
    const char *kms_key; /* may be NULL; implies "aws:kms" */
};

struct fs_options {
    bool is_anonymous;         /* S3: sign nothing */
    fs_stopped_fn *is_stopped; /* may be NULL */
    struct fs_s3_options s3;   /* its texts are borrowed */
    /* S3: give up on a silent store after so long, unless the number of
     * attempts is configured. 0: after all attempts. */
    unsigned patience_sec;
};

/** Open s3://BUCKET/PREFIX, without sending a request.
 *  @param error  FS_ERROR_MAX bytes; left alone without memory.
 *  @return NULL on failure. */
struct fs *fs_s3_open(const char *url, const struct fs_options *options,
                      char *error);

/** Open another handle of an S3 repository, to be closed before `repo`.
 *  @return NULL without memory. */
struct fs *fs_s3_clone(const struct fs *repo);

/** The same for a longer prefix. */
struct fs *fs_s3_clone_below(const struct fs *repo, const char *key);

/** Have the store copy an object, which must be the entry's version.
 *  @return -EIO or -EPROTO also if the store cannot copy. */
int fs_s3_copy(struct fs *repo, const struct fs_entry *from, const char *to);

/** Name a new file's upload for other processes; NULL if it has no parts. */
const char *fs_s3_upload(const struct fs_output *out);

/** In place of create(): prepare to write one part of another's upload. */
int fs_s3_join(struct fs *repo, struct fs_output *out, const char *upload);

/** In place of discard(). @param part_out  FS_PART_MAX bytes. */
void fs_s3_leave(struct fs_output *out, char *part_out);

/** In place of write(): add the next part, as fs_s3_leave() has told it. */
int fs_s3_add_part(struct fs *repo, struct fs_output *out, const char *part);

/** Get the endpoint that AWS's variables and files configure now; "AWS" for
 *  Amazon's own.
 *  @return false if they cannot be read. */
bool fs_s3_store(char *store_out, size_t room);

/** Close a handle. NULL is allowed. */
void fs_close(struct fs *repo);

/** The chunk size for a file: 8 MiB, or more if the file would have over 10,000
 *  chunks, S3's limit. */
size_t fs_chunk_size(uint64_t file_size);

/** Read the next `length` bytes, all of the entry's version. @return as open().
 */
int fs_read(struct fs *repo, struct fs_entry *entry, uint64_t offset,
            void *bytes, size_t length);

/** The same for any range of the file that open() has opened. */
int fs_read_open(struct fs *repo, struct fs_entry *entry, struct fs_io *io);

/** Called for each chunk; borrows the bytes.
 *  @return 0, or a positive value that ends the reading. */
typedef int fs_chunk_fn(void *ctx, uint64_t offset, const void *bytes,
                        size_t length);

/** Read a whole file. An empty one has one empty chunk.
 *  @return 0, the value of take(), -ECANCELED, -ENOMEM, or as read(). */
int fs_stream(struct fs *repo, struct fs_entry *entry, fs_chunk_fn *take,
              void *ctx);

/** Read a whole file, and add a NUL. @param text_out  to be freed; NULL on failure. */
int fs_read_all(struct fs *repo, struct fs_entry *entry, char **text_out);

/** Remove a file, or an empty directory. @return as remove(). */
int fs_remove(struct fs *repo, const char *key, enum fs_type type);

/** Accumulate the file's CRC32C in the uint32_t at `ctx`. */
fs_chunk_fn fs_sum_chunk;

/** Read a file back, and compare its size and CRC32C.
 *  @return 0, -EBADMSG (they differ), or as fs_stream(). */
int fs_verify(struct fs *repo, struct fs_entry *entry, uint64_t size,
              uint32_t crc);

/** A `pass_over` that says nothing. */
void fs_pass_over(void *ctx, const struct fs *repo, const char *key);

bool fs_key_is_valid(const char *key);

/** Compare keys as strcmp(3) does, but with the slash before all other bytes. */
int fs_key_compare(const char *a, const char *b);

/** True if the key lies below the directory, and is not that itself. */
bool fs_key_is_below(const char *key, const char *directory);

/** As fs_key_compare(), but 0 also if the key lies below the directory. */
int fs_key_compare_below(const void *key, const void *directory);

/** The key in `hidden` that is this one, or lies above it; NULL: none. */
char *fs_hidden_above(const struct fs *repo, const char *key);

/** True if the path names an object or a manifest of an archive. Pass TOP/KEY
 *  if the top may lie inside an archive. */
bool fs_key_is_archive(const char *path);

/** True for FS_COMMITS in the top, and for all below it. */
bool fs_key_is_of_commits(const char *key);

/** True if the key's last name is one that an export has staged. */
bool fs_is_staged(const char *key);

/** Hash an ETag without its quotes, which only some servers send; 0 for "". */
uint64_t fs_etag_hash(const char *etag);

/** True if `stored_ns` is `exact_ns` at the resolution of some file system. */
bool fs_time_fits(int64_t exact_ns, int64_t stored_ns);

/** True if the key names a temporary file, one that is not published. */
bool fs_is_temporary(const char *key);

/** True for a temporary file of this process. */
bool fs_is_own_temporary(const char *key);

/** True for a temporary file whose process has ended or, if that cannot be seen
 *  from here, has not written for an hour; for a stream, for a week. */
bool fs_is_abandoned(const struct fs_entry *entry);

/*
 * For drivers.
 */
void fs_init(struct fs *repo, const struct fs_ops *ops, const char *top,
             fs_stopped_fn *is_stopped);

/** Set `error` to "TOP/KEY: cause". @return code. */
[[gnu::format(printf, 4, 5)]] int
fs_fail(struct fs *repo, int code, const char *key, const char *format, ...);

/** Set `error` to say that the file has changed. @return -ESTALE. */
int fs_fail_changed(struct fs *repo, const char *key);

/** Fail with -ENOMEM. */
int fs_fail_memory(struct fs *repo);

/** Join the top and a key, with the stored name of a hidden directory.
 *  @param path  PATH_MAX bytes.
 *  @return 0 or -ENAMETOOLONG. */
int fs_path(struct fs *repo, const char *key, char *path);

/** Make a temporary name in the directory of any path.
 *  @return 0 or -ENAMETOOLONG. */
int fs_temporary_beside(const char *path, bool is_stream, char *temporary);

bool fs_is_same_version(const struct fs_entry *a, const struct fs_entry *b);

#endif
