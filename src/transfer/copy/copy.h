/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Copies files between directories, the cluster and S3, for all commands: read,
 * stage, guard origins, publish. The caller decides what is copied, and in
 * which order it is published.
 *
 *     copy_stage()          write the file; any copier may publish it
 *     copy_publish()
 *     copy_discard()        in any case
 *
 * A source must stay the version that was listed, unless its handle has
 * `reads_any_version`. The destination must still be `there`, unless the copier
 * has `is_forced`.
 *
 * Units    bytes.
 * Threads  a copier belongs to one thread, with its handles.
 * Failure  a negative code, not said: `failed` is the handle that has the text.
 *          The destination is as it was, unless output_overwrite() has said
 *          otherwise.
 */
#ifndef CAPSTAN_TRANSFER_COPY_COPY_H
#define CAPSTAN_TRANSFER_COPY_COPY_H

#include "transfer/fs/commit.h"
#include "transfer/copy/origins.h"
#include "console/progress.h"

/* One file, or for copy_publish() also a symbolic link. */
struct copy {
    struct fs_entry from;
    const char *to;               /* a key */
    const struct fs_entry *there; /* the existing file; NULL: none */
    const void *bytes;            /* not NULL: the source, in memory */
    const struct preserve *kept;  /* the attributes to give, or NULL */
    bool is_free;            /* with `overwrites`: the name is likely free */
    bool is_alone;           /* a batch gives -EAGAIN for it */
    bool is_local;           /* it is not offered to delegate() */
    struct fs_commit commit; /* the part of the source that is copied */
    /* In a batch: an extended attribute for the file in the cluster */
    const char *xattr_name, *xattr_value;
    char *
        xattr_crc; /* not NULL: gets `crc` as the last eight digits of that value */
    uint32_t crc;               /* with is_summing, once it is staged */
    const uint32_t *wanted_crc; /* not NULL: another one fails with -EBADMSG */
    struct fs_output out;
};

enum { COPY_HERE = 1, COPY_AGAIN };

/* The caller sets the fields above `failed`, and zeroes the rest. */
struct copier {
    struct fs *from, *to;      /* borrowed */
    struct progress *progress; /* borrowed; may be NULL */
    struct origin_guard guard;
    struct capstan_layout
        layout; /* of new files in a cluster, but for the mode */
    bool is_summing;
    bool
        skips_holes; /* the filter may set it: it then misses chunks of zeros */
    bool is_forced;  /* replace whatever has the name */
    /** Called last before a name is replaced or removed; may be NULL. */
    void (*announce)(void *ctx, const struct copy *copy);
    /** Called for each chunk before it is written; may be NULL.
     *  @return 0; FS_SKIP to leave it out, and then it must lower the offsets
     *  of the later ones; or a code that fails the copy. */
    int (*filter)(void *ctx, struct fs_io *chunk);
    /** Have others move the bytes between the open files, and sum them; may be NULL.
     *  @return 0; COPY_HERE if it has done nothing; COPY_AGAIN to be called with
     *  a new output; or a code that fails the copy. */
    int (*delegate)(struct copier *copier, struct copy *copy);
    void *ctx;
    struct fs *failed;
    char *buffers;
    size_t buffers_size;
    struct copy_batch *batch;
};

void copier_fini(struct copier *copier);

/** Give `buffers` at least this size. @return 0 or -ENOMEM. */
int copier_reserve(struct copier *copier, size_t size);

int copy_stage(struct copier *copier, struct copy *copy);

/** Copy a range between files that the caller has opened. */
int copy_range(struct copier *copier, struct copy *copy, uint64_t offset,
               uint64_t end);

/** Give a staged copy its name.
 *  @return -EEXIST: the destination is no longer `there`. */
int copy_publish(struct copier *copier, struct copy *copy);

/** Free a copy, and remove its file unless published. Allowed for any copy. */
void copy_discard(struct copier *copier, struct copy *copy);

/** Stage, publish and discard a copy. */
int copy_file(struct copier *copier, struct copy *copy);

/** Copy an object of S3 to another key of its repository. */
int copy_within_s3(struct fs *repo, const struct fs_entry *from,
                   const char *to);

/** Check that `there` is as it was listed, or gone.
 *  @return as copy_publish(). */
int copy_check(struct copier *copier, const struct copy *copy);

/** Fetch the cluster's files that were imported from `there`, which may be NULL. */
int copy_fetch_dependents(struct copier *copier, const struct fs_entry *there);

/** Remove `there`, after fetching the cluster's files imported from it. */
int copy_remove(struct copier *copier, const struct copy *copy);

/*
 * The same steps for many small files at once; not for S3, and only in simple
 * cases. With `reads_any_version` a copy gets `bytes`, which last until
 * copy_stage() has to read.
 */

/** Read a batch of small files, and write their copies under temporary names.
 *  @param copies  within the limits of batch.h; borrowed until the end.
 *  @return false: there is no memory, and nothing has begun. */
bool copy_batch_stage(struct copier *copier, struct copy *const *copies,
                      size_t count);

/** Publish the copies durably. */
void copy_batch_publish(struct copier *copier);

/** The result for a file.
 *  @return 0, -EAGAIN (copy it by itself), or an error code. */
int copy_batch_result(struct copier *copier, size_t index);

/** End the batch, and remove files that are not published. */
void copy_batch_end(struct copier *copier);

/*
 * Between copy.c and copy_batch.c.
 */
struct capstan_layout copy_layout(const struct copier *copier,
                                  const struct copy *copy);

/** Describe an existing destination for the origin guard.
 *  @param path  2 * PATH_MAX bytes, which the result borrows. */
struct origin_victim copy_victim(const struct copier *copier,
                                 const struct fs_entry *there, char *path);

#endif
