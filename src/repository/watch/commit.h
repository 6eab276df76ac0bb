/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Exports a cut (cut.h) as a commit (repository/commits/history.h):
 *
 *     commit.c           finds what differs, and has the order of the steps
 *     commit_stage.c     copies that to the repository
 *     commit_manifest.c  lays the differences over the last manifest
 *     room.c             makes room for --delete in a full file system
 *     invariants.c       asserts what holds after each step
 *
 * An export changes only the names that it has written or staged in. So the
 * commits of several exports to one repository add up.
 *
 * Units, threads and failure as sync.h.
 */
#ifndef CAPSTAN_REPOSITORY_WATCH_COMMIT_H
#define CAPSTAN_REPOSITORY_WATCH_COMMIT_H

#include "repository/commits/history.h"
#include "repository/sync/stage_in.h"
#include "repository/watch/cut.h"

struct committer {
    struct sync *sync;
    struct commits commits;
    struct stage_in_base base;
    uint64_t writer;
    uint64_t series; /* of its last commit */
    uint64_t
        tidied; /* a commit whose removed files it has taken out of the tree */
    /* The times of the intents that it found at its start. */
    struct commit_numbers early;
};

/* An item's new entry. */
struct commit_change {
    struct commit_entry entry;
    char *target; /* the key under which it is staged */
    /* It is open, and only guessed to be a log. So the file that it replaces stays. */
    bool spares_old;
};

/* The export of one cut. */
struct export
{
    struct pass pass; /* first */
    struct committer *committer;
    struct cut *cut;
    const struct cut *last;
    uint64_t listed;      /* the newest commit when the repository was listed */
    struct commit intent; /* in S3 with the keys that dead exports have left */
    size_t leftovers;     /* the first so many of its names, sorted */
    bool is_removing;     /* its commit has only the cut's removals */
    _Atomic int code;     /* of the first failure that stops it */
};

/** Read the repository's state. @return 0 or -1; committer_fini() follows. */
int committer_init(struct committer *committer, struct sync *sync);
void committer_fini(struct committer *committer);

/** Export a cut. One of kind COMMIT_FOUND copies nothing, and one of
 *  tails makes no commit.
 *  @param last  the cut that was committed before; may be empty.
 *  @return 0; 1 if it stands, but files have failed; -ESTALE if the program has
 *          spoiled or overtaken it; or -1. */
int commit_cut(struct committer *committer, struct cut *cut,
               const struct cut *last);

/** Copy a cut's changed files among the records, and leave the tree alone.
 *  @return 0 or -1. */
int commit_set_aside(struct committer *committer, struct cut *cut);

/** True if this export has written the entry, or staged it in. */
bool commit_is_ours(const struct committer *committer,
                    const struct commit_entry *entry);

/** The same, but false for the entries of a damaged commit that was passed over. */
bool commit_was_seen(const struct committer *committer,
                     const struct commit_entry *entry);

/** True if this export has last committed a file while that was open. */
bool commit_has_open(const struct committer *committer, const char *key);

/** True if another export has made the last commit, which this tree would spoil: by
 *  an unfinished file, or by one that the other has written or removed since. */
bool commit_is_superseded(const struct committer *committer,
                          const struct inventory *tree);

/** True if an export that made no commit may have written this key in S3. */
bool commit_is_leftover(const struct export *export, const char *key);

/** Stage the items that are ITEM_COPY. A failure is left in `code`. */
void commit_stage_all(struct export *export);

/** Look at a due file that the repository has under its last commit. Set its
 *  state, unless compare_item() has to decide. */
pass_job_fn commit_examine;

/** Build the next manifest. It borrows its strings.
 *  @return 1, 0 if it would equal the last, or -1. */
int commit_build(const struct export *export, struct commit *next_out);

enum commit_room {
    ROOM_NONE,
    ROOM_HISTORY, /* by giving up the earlier commits */
    ROOM_REMOVALS /* by that, after a commit of the removals alone */
};

/** Find how an export that has filled its repository can get room. */
enum commit_room commit_find_room(struct export *export);

enum export_step { EXPORT_LISTED, EXPORT_COMPARED, EXPORT_STAGED };

/** Assert what holds after a step that has succeeded. */
void commit_assert_invariants(const struct export *export,
                              enum export_step done);

#endif
