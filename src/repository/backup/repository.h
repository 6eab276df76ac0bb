/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The repository of backups. Only `usage` is ever replaced:
 *
 *     capstan-backup.txt     marks the repository
 *     objects/XX/ID          a large file, or a pack of small ones
 *     runs/NAME/begun...     written first; names the host and process
 *     runs/NAME/number.N     its place among the runs (order.c)
 *     runs/NAME/1, 2, ...    the parts of the manifest, after their objects
 *     runs/NAME/manifest     its head, written last
 *     usage                  in S3, by pruning: the objects of each run
 *
 * Runs of one cluster with the same trees form a series.
 *
 * Units    bytes, nanoseconds since the epoch.
 * Threads  the main thread, except for calls that take a handle.
 * Failure  calls that take a handle leave the cause in it; the others stop the
 *          command.
 */
#ifndef CAPSTAN_REPOSITORY_BACKUP_REPOSITORY_H
#define CAPSTAN_REPOSITORY_BACKUP_REPOSITORY_H

#include <capstan/upkeep.h>

#include "repository/backup/backup.h"
#include "repository/backup/entry.h"
#include "base/hashmap.h"

#define REPOSITORY_KEY_MAX 192
#define REPOSITORY_USAGE "usage"
#define RUN_HEAD "manifest"
#define RUN_MARKER "begun"
#define RUN_NUMBER "number."

struct run_head {
    uint64_t cluster; /* its id */
    uint64_t parts, files, bytes, changing, failed;
    char **trees;
    size_t ntrees;
    struct capstan_quota *quotas;
    size_t nquotas;
};

static inline bool quota_has_limits(const struct capstan_quota *quota)
{
    return quota->limit[CAPSTAN_QUOTA_BYTES] != 0 ||
           quota->limit[CAPSTAN_QUOTA_FILES] != 0;
}

struct backup_run {
    char name[RUN_NAME_LEN + 1];
    char marker[96]; /* "": it has none */
    bool is_finished;
    uint64_t number;      /* 0: it has none yet */
    uint64_t last_part;   /* that was listed */
    int64_t written_ns;   /* when its newest file was */
    struct run_head head; /* after run_read_head() */
    char *head_text;
};

struct runs {
    struct backup_run *list; /* the oldest first */
    size_t count, room;
};

/** Open another handle of the repository. @return NULL on failure. */
struct fs *repository_open(struct backup *backup);

/** Check that backup->repo is a repository of backups.
 *  @param may_create  make one in an empty or missing directory or prefix. */
int repository_enter(struct backup *backup, bool may_create);

/** Write a new file durably, and make its directories. */
int repository_put(struct fs *repo, const char *key, const void *bytes,
                   size_t length);

#define REPOSITORY_END "end 1" /* 1 is the format */

/** Read a text as base/summed.h has it, and check its CRC. Free *text_out in any case. */
int repository_get_text(struct fs *repo, const char *key, char **text_out);

/** Choose the id of a new object, and make its directory.
 *  @param key  REPOSITORY_KEY_MAX bytes. */
int object_begin(struct fs *repo, uint64_t *object_out, char *key);
void object_key(uint64_t object, char *key);

/** List the objects: the table maps each to its size plus one.
 *  @param is_sweeping  remove the temporary files of killed runs. */
int objects_list(struct backup *backup, bool is_sweeping,
                 struct hashmap *objects);

/** True if the entry needs no object, or that is listed and long enough. */
bool objects_have(const struct hashmap *objects, const struct entry *entry);

/** List the runs, oldest first, into a zeroed `runs`; runs_fini() always. */
int runs_list(struct backup *backup, bool is_sweeping, struct runs *runs);
void runs_fini(struct runs *runs);

/** Sort runs by their numbers, the oldest first. */
void runs_sort(struct runs *runs);

/** True if a later run of the same series is finished. */
bool runs_have_later(const struct runs *runs, size_t index);

/** Store a number for each sorted run that has none, and last for backup->run. */
int runs_number(struct backup *backup, const struct runs *runs);

/** Make the key of a run's number. */
void run_number_key(const char *run, uint64_t number, char *key);

bool run_is_same_cluster(const char *a, const char *b);
bool run_is_same_series(const char *a, const char *b);

/** Make the key of a run's file, or with NULL of its part `number`. */
void run_key(const char *run, const char *file, uint64_t number, char *key);

/** Write a part or a head. A part's `text` needs RUN_SPARE bytes behind its lines. */
#define RUN_SPARE 64
int run_put_part(struct fs *repo, const char *run, uint64_t number, char *text,
                 size_t length);
int run_put_head(struct fs *repo, const char *run, const struct run_head *head);

/** Load run->head. @return 0, -EBADMSG for damage, or as fs_stream(). */
int run_read_head(struct fs *repo, struct backup_run *run);

/** Called for each entry of a run; borrows it.
 *  @param position  of its line in the spool, if there is one.
 *  @return 0 to go on. */
typedef int run_entry_fn(void *ctx, const struct entry *entry,
                         uint64_t position);

/** Read a run's head, if it is finished, and call take() for each entry.
 *  @param spool  gets the lines; may be NULL.
 *  @return as run_read_head(), or the value of take(). */
int run_read(struct fs *repo, struct backup_run *run, struct spool *spool,
             run_entry_fn *take, void *ctx);

#endif
