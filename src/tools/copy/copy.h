/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The one way in which commands copy files between directories, the cluster and
 * S3: read, stage, guard origins, publish. The caller decides what is copied,
 * and in which order it is published.
 *
 *     copy_stage()          all but the name; any copier may go on from here
 *     copy_publish()
 *     copy_discard()        in any case
 *
 * A source must stay the version that was listed, and the name must still have
 * `there`. Between handles that are like cp(1), a copy takes what it finds.
 *
 * Units    bytes.
 * Threads  a copier belongs to one thread, with its handles.
 * Failure  a negative code, not said: `failed` is the handle that has the text.
 *          The destination is as it was, unless output_overwrite() has said
 *          otherwise.
 */
#ifndef CAPSTAN_TOOLS_COPY_H
#define CAPSTAN_TOOLS_COPY_H

#include "fs/fs.h"
#include "tools/copy/origins.h"
#include "tools/progress.h"

/* One file, or for copy_publish() also a symbolic link. */
struct copy {
    struct fs_entry from;
    const char *to;               /* a key */
    const struct fs_entry *there; /* what has that name; NULL: nothing */
    const void *bytes;            /* not NULL: the source, in memory */
    const struct capstan_stat
        *kept;    /* like cp: mode, times and owner to give */
    bool is_free; /* like cp: most likely the name is free */
    /* In a batch: an extended attribute for the file in the cluster */
    const char *xattr_name, *xattr_value;
    uint32_t crc; /* with is_summing, once it is staged */
    struct fs_output out;
};

/* Set what is above `failed`, and zero the rest. */
struct copier {
    struct fs *from, *to;      /* borrowed */
    struct progress *progress; /* borrowed; may be NULL */
    struct origin_guard guard;
    struct capstan_layout
        layout; /* of new files in a cluster, but for the mode */
    bool is_summing;
    bool is_forced; /* replace whatever has the name */
    /** Called last before a name is replaced or removed; may be NULL. */
    void (*announce)(void *ctx, const struct copy *copy);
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

/** @return -EEXIST: the name has something else than `there`. */
int copy_publish(struct copier *copier, struct copy *copy);

/** Drop what is not published. Allowed for any copy. */
void copy_discard(struct copier *copier, struct copy *copy);

/** All three. */
int copy_file(struct copier *copier, struct copy *copy);

/** See that `there` is as it was listed, or gone. @return as copy_publish(). */
int copy_check(struct copier *copier, const struct copy *copy);

/** Remove `there`, if its dependents can be fetched. */
int copy_remove(struct copier *copier, const struct copy *copy);

/*
 * The same for many small files at once, without S3, as far as they are plain
 * cases. A copy that is like cp gets `bytes`, which last until copy_stage() has
 * to read.
 */

/** @param copies  within the limits of batch.h; borrowed until the end.
 *  @return false: there is no memory, and nothing has begun. */
bool copy_batch_stage(struct copier *copier, struct copy *const *copies,
                      size_t count);

/** Give those their names, durably, for which `is_due` is set; NULL: all. */
void copy_batch_publish(struct copier *copier, const bool *is_due);

/** Of a file that was due. @return 0, -EAGAIN (copy it by itself), or why not.
 */
int copy_batch_result(struct copier *copier, size_t index);

/** Drop what is not published. */
void copy_batch_end(struct copier *copier);

/*
 * Between copy.c and copy_batch.c.
 */
struct capstan_layout copy_layout(const struct copier *copier,
                                  const struct copy *copy);

/** @param path  2 * PATH_MAX bytes, which the result borrows. */
struct origin_victim copy_victim(const struct copier *copier,
                                 const struct fs_entry *there, char *path);

#endif
