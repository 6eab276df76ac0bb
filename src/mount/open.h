/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Files that programs have open through this mount.
 *
 * An open file is read and written by whichever worker has the
 * request, so it is opened once more, by number, in each session that meets it.
 *
 * The library keeps a removed file alive for the session that removes it, if
 * that session has it open. So a name that goes is looked for among those under
 * which open files were last seen; if it is one, the thread that is about to
 * remove it asks which inode it stands for, and opens that first.
 *
 * Threads  any worker.
 * Failure  as each call says.
 */
#ifndef CAPSTAN_MOUNT_OPEN_H
#define CAPSTAN_MOUNT_OPEN_H

#include <stdatomic.h>

#include "base/write_gap.h"
#include "mount/write_behind.h"
#include "mount/pages.h"
#include "mount/streams.h"

#include <capstan/unsynced.h>

struct opens;

/* A new file's only write can carry its sync: capstan_file_write_first(). */
enum first_write {
    FIRST_NONE,
    FIRST_DUE,  /* the file is new and unchanged */
    FIRST_ONLY, /* one short write is all that it has had */
    FIRST_MORE,
};

struct open_file {
    struct open_file *prev, *next;
    uint64_t ino;
    uint64_t name; /* by opens' lock: the hash of its last one; 0: unknown */
    uint64_t opened_ns; /* 0: by the last daemon */
    unsigned flags; /* READ, WRITE of enum capstan_open_flags */
    unsigned users; /* by opens' lock: 1 for the program, and who works on it */
    _Atomic uint64_t writer; /* the lock owner of its last write; 0: unknown */
    _Atomic uint64_t gap;    /* base/write_gap.h */
    _Atomic(struct lock_user *) lock_user; /* NULL: it has asked for no lock */
    struct pages_open pages;
    struct stream_open stream;
    atomic_bool is_dirty; /* written, and not brought to the device since */
    _Atomic enum first_write first_write;
    _Atomic uint32_t owner;    /* when last seen; 0: the next write looks */
    atomic_bool is_set_id;     /* set-user-id or set-group-id, when last seen */
    atomic_bool may_have_caps; /* it had extended attributes when opened */
    atomic_bool is_held;       /* removed here: its close frees its room */
    atomic_bool
        has_met_quota; /* in a buffered write, and has not reported it */
    bool is_sync;              /* opened with O_SYNC or O_DSYNC */
    struct handle_record *record; /* counts once the kernel is to be answered */
    _Atomic(struct thread_pool *) pool; /* of the workers that have it open */
    struct capstan_file *files[WORKERS_USUAL];  /* only worker i uses [i] */
    _Atomic(struct capstan_file **) more_files; /* of further workers; or NULL */
    _Atomic(struct queued_file *) queued; /* in the read queue; or NULL */
    struct capstan_opened *opened;        /* for those that have none yet */
};

/** Return the file of a request; NULL if a RELEASE is served a second time. */
static inline struct open_file *opens_of(fuse_req_t req,
                                         const struct fuse_file_info *info)
{
    return handles_find(&fs_of(req)->handles, info->fh);
}

/** @param handles  borrowed. @return NULL without memory. */
struct opens *opens_create(struct handles *handles);

/**
 * A program has opened a file.
 *
 * @param file      of the calling thread's session; taken, also on failure.
 * @param file_out  ended with opens_end().
 * @return 0, -ENOMEM or -ENFILE.
 */
int opens_add(struct opens *opens, struct capstan_file *file, uint64_t ino,
              unsigned flags, struct open_file **file_out);

/** Enter a file that the last daemon had open. @return 0, -ENOMEM or -EINVAL. */
int opens_restore(struct opens *opens, struct handle_record *record,
                  struct open_file **file_out);

/** The program has closed it. Any thread. */
void opens_end(struct opens *opens, struct open_file *file);

/** The file in the calling thread's session. @return 0 or -ENOMEM. */
int opens_file(struct open_file *file, struct capstan_file **file_out);

/** The inodes that have been open since before a time of clock_real().
 *  @return their numbers, to be freed; none without memory. */
uint64_t *opens_list(struct opens *opens, uint64_t before_ns, size_t *count_out);

/** Note that a file gets more than its first write. */
static inline void opens_pass_first(struct open_file *file)
{
    if (file->first_write != FIRST_NONE)
        file->first_write = FIRST_MORE;
}

/* What all openings of an inode must learn. */
struct open_marks {
    bool
        is_changed; /* its attributes: a close must sync them with a first write */
    bool
        is_set_id; /* it has a setuid or setgid bit, which writers must clear */
    int error;     /* of a buffered write, which writers keep; or 0 */
};

void opens_mark(struct opens *opens, uint64_t ino, struct open_marks marks);

/** An inode was seen under this name. */
void opens_named(struct opens *opens, uint64_t ino, uint64_t dir,
                 const char *name);

/**
 * This name is about to go: if an open file has it, the calling thread's
 * session opens that file too.
 *
 * @param session  the calling thread's, which may look the name up.
 * @return 0, or -ETIMEDOUT of that lookup.
 */
int opens_hold(struct opens *opens, struct capstan_session *session,
               uint64_t dir, const char *name);

#endif
