/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What the kernel may keep of a file from one opening to the next.
 *
 * Sealed files are read through the page cache, and with --close-to-open all
 * files are; mapped ones always. The mount remembers the version of a file
 * (capstan/cache.h) from before its pages were read. An opening asks for the
 * version again, and the pages stay if it is the same. A sealed file needs no
 * question, and neither does one that has no pages.
 *
 * Units    seconds, nanoseconds.
 * Threads  any of the crew's; pages_spoil() and pages_drop() any; create and
 *          destroy the main thread.
 * Failure  without a version, as from servers of release 0.3, the pages go.
 */
#ifndef CAPSTAN_POSIX_FUSE_PAGES_H
#define CAPSTAN_POSIX_FUSE_PAGES_H

#include "posix/fuse_fs.h"

#define PAGES_ATTR_SEC 1.0 /* for the kernel's own look at a sealed file */

struct open_file;

/* Part of an open file. */
struct pages_open {
    struct pages_node *node;
    uint64_t version;   /* at this opening */
    uint64_t spoils;    /* of the node, before that */
    atomic_bool is_due; /* the node has not got this version yet */
    bool is_sealed;
    bool is_direct_writer;
    bool is_use; /* movers are to be told of this opening */
};

/** @return NULL without memory. */
struct pages *pages_create(void);
void pages_destroy(struct pages **pages_p);

/**
 * Set direct_io and keep_cache for the answer to an opening. The file's writes
 * have been drained.
 *
 * @param stat      as the opening found it; type 0 if it did not ask.
 * @param is_fresh  the opening has made or emptied the file, or looked it up.
 * @return 0, -ESTALE (the kernel is to look the name up again), -ENOMEM, or as
 *         capstan_file_version().
 */
int pages_open(fuse_req_t req, struct open_file *file,
               const struct capstan_stat *stat, bool is_fresh,
               struct fuse_file_info *info);

/** Before a read is served. */
void pages_read(fuse_req_t req, struct open_file *file,
                const struct fuse_file_info *info);

/** @param was_open  the kernel has taken the answer to the opening. */
void pages_close(struct fuse_fs *fs, struct open_file *file, bool was_open);

/** The attributes that an opening has just seen, once. @return false: ask. */
bool pages_take_stat(struct fuse_fs *fs, uint64_t ino,
                     struct capstan_stat *stat_out);

/** The pages may hold bytes that the file has not: the next opening drops them. */
void pages_spoil(struct fuse_fs *fs, uint64_t ino);

/** Drop pages and attributes of an open file now, unless it is sealed. Waits for
 *  the reads that are under way, so the crew must be free to serve them. */
void pages_drop(struct fuse_fs *fs, uint64_t ino);

/*
 * With --close-to-open; else these do nothing.
 */

/** The kernel is told that a name stands for this file. */
void pages_named(struct fuse_fs *fs, uint64_t ino, uint64_t dir,
                 const char *name);

/** The directory in which an open file was last seen, or 0. */
uint64_t pages_dir(struct fuse_fs *fs, const struct open_file *file);

/** Before an opening for writing: a name that the kernel has kept may stand for
 *  another file by now. @return 0, or -ESTALE: it is to look again. */
int pages_check_name(fuse_req_t req, uint64_t ino);

/** The caller's opening ends with this code, or its name was not found. The
 *  kernel repeats an opening after ESTALE, but only once. */
void pages_answered(fuse_req_t req, int rc);

/** The kernel asks before writes and chown(2) whether a file has capabilities, and
 *  `ls -l` for its label. What it lacks is remembered as long as attributes are. */
enum pages_lack { PAGES_LACKS_NOTHING, PAGES_LACKS_CAPS, PAGES_LACKS_XATTRS };

enum pages_lack pages_lack(struct fuse_fs *fs, uint64_t ino);
void pages_set_lack(struct fuse_fs *fs, uint64_t ino, enum pages_lack lack);

void fs_pages_ops(struct fuse_lowlevel_ops *ops);

#endif
