/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Operations on many small files at once. Each step of a batch sends the
 * requests of all its files together, so they share round trips, and the
 * servers commit and sync them in groups.
 *
 * A batch handles only the common case. Where a file's `rc` is not 0
 * afterwards, use the ordinary calls for that file: they succeed, or name the
 * cause. Each call takes an array `files` of `count` entries. Batches of fetches
 * are in capstan/tier.h.
 *
 *     files[i] = (struct capstan_batch_file){.dir = dir, .name = "a",
 *                   .temporary = ".a.new", .bytes = bytes, .length = length};
 *     capstan_batch_stage(session, files, count);
 *     capstan_batch_publish(session, files, count);
 *
 * Units    bytes.
 * Threads  as the session.
 * Failure  each file has its own code; -EAGAIN means that a batch cannot handle
 *          it. Calls skip files whose `rc` is not 0. After -ETIMEDOUT a step
 *          may have taken effect, and that target is not asked again in the
 *          same call. Calls return -ETIMEDOUT, with the session's text, if any
 *          file has got it; else 0.
 */
#ifndef CAPSTAN_BATCH_H
#define CAPSTAN_BATCH_H

#include <capstan/file.h>
#include <capstan/namespace.h>

#ifdef __cplusplus
extern "C" {
#endif

/* One file of a batch. Strings and bytes are borrowed during a call. */
struct capstan_batch_file {
    uint64_t dir;     /* the directory's number, as from capstan_resolve() */
    const char *name; /* a symbolic link is never followed */
    int rc;           /* 0 at first; gets the file's error */
    struct capstan_stat stat; /* of the named file; ino 0: there is none */
    void *bytes;              /* the contents to stage, or room for a read */
    size_t length;

    const char *xattr_name; /* NULL: none */
    const void *xattr_value;
    size_t xattr_length;

    /* Of a new file: */
    const char *temporary; /* a free name in `dir`, best of the same target */
    struct capstan_layout layout;
    struct capstan_change change; /* follows the bytes; not of the size */
    uint64_t staged; /* set to its inode while it has the temporary name */
};

/**
 * Look each name up and set `stat`, as capstan_lookup_at() does with
 * CAPSTAN_LOOKUP_QUICK.
 */
int capstan_batch_lookup(struct capstan_session *session,
                         struct capstan_batch_file *files, size_t count);

/** Read whole files of `length` bytes, and then set `stat`. A file that is
 *  absent, striped or of another size gets -EAGAIN. */
int capstan_batch_read(struct capstan_session *session,
                       struct capstan_batch_file *files, size_t count);

/** Set the extended attribute on `stat.ino`; skip files that deny it. */
int capstan_batch_xattr_set(struct capstan_session *session,
                            struct capstan_batch_file *files, size_t count);

/**
 * Create the files durably under their temporary names. Each inherits from
 * `stat.ino`, as by capstan_inherit_xattrs(), and then gets its own extended
 * attribute. A file longer than one stripe gets -EAGAIN. So does one whose
 * `change` has a mode, if `stat.ino` has an ACL or its directory a default ACL.
 *
 * After a failure the caller removes the temporary name, if `staged` is not 0.
 */
int capstan_batch_stage(struct capstan_session *session,
                        struct capstan_batch_file *files, size_t count);

/**
 * Rename staged files to their final names, durably and in any order, if those
 * names still refer to `stat.ino`. After a power loss a name has either its old
 * file or the complete new one.
 *
 * Like capstan_batch_unlink(), this does not keep a removed file alive for the
 * session's own open files.
 */
int capstan_batch_publish(struct capstan_session *session,
                          struct capstan_batch_file *files, size_t count);

/** Seal the regular file `stat.ino`, and durably link it under `name`. */
int capstan_batch_clone(struct capstan_session *session,
                        struct capstan_batch_file *files, size_t count);

/** Remove each `name` from its `dir`; directories are refused. */
int capstan_batch_unlink(struct capstan_session *session,
                         struct capstan_batch_file *files, size_t count);

#ifdef __cplusplus
}
#endif

#endif
