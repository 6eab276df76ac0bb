/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A repository's commits. Beside its plain tree it has, in FS_COMMITS:
 *
 *     0000000007      the manifests of the last three commits, and of the last
 *                     three clean ones
 *     WRITER.intent   what an export under way changes in the plain tree
 *     kept/ID         replaced and deleted files, while a manifest lists them
 *     removed/7/KEY   files that commit 7 has removed without --delete; they stay
 *     held-WRITER/    origins that a cluster still needs: transfer/copy/held.h
 *     aside/7/KEY     others' files that were in the way of commit 7; they stay
 *
 * A commit stands once its manifest exists. Until then, in a directory, new files
 * have staged names, and only tails are written in place. Afterwards
 * commits_finish() renames them. In S3 new objects get their keys at once, and
 * the old ones are copied to kept/ first. The intent lists the keys that so
 * differ from the last commit, and is removed when the commit is finished.
 *
 * Several exports may share a repository. Only one can create a manifest of a
 * given number, and each finishes the last commit before it writes its own.
 *
 * Units    bytes.
 * Threads  that of the repository's handle.
 * Failure  a negative code, with the text in the repository's `error`.
 */
#ifndef CAPSTAN_REPOSITORY_COMMITS_HISTORY_H
#define CAPSTAN_REPOSITORY_COMMITS_HISTORY_H

#include "repository/commits/manifest.h"

#define COMMITS_KEPT FS_COMMITS "/kept/%016" PRIx64
#define COMMITS_REMOVED_TOP FS_COMMITS "/removed"
#define COMMITS_REMOVED COMMITS_REMOVED_TOP "/%" PRIu64 "/%s"
#define COMMITS_ASIDE_TOP FS_COMMITS "/aside"
#define COMMITS_ASIDE COMMITS_ASIDE_TOP "/%" PRIu64 "/%s"

struct commit_numbers {
    uint64_t *all; /* ascending in struct commits */
    size_t count, room;
};

int commit_numbers_add(struct commit_numbers *list, uint64_t number);

/* Set `repo`, and zero the rest. */
struct commits {
    struct fs *repo; /* borrowed */
    struct commit_numbers manifests, kept;
    struct commit_numbers removals; /* the commits in COMMITS_REMOVED_TOP */
    uint64_t newest;                /* the highest of `manifests`, or 0 */
    struct commit last;             /* the newest that can be read */
    /* An intent is a manifest whose number is that of the commit before it. */
    struct commit *intents;
    size_t intent_count, intent_room;
    uint64_t damage_said; /* the newest manifest whose damage was printed */
};

void commits_fini(struct commits *commits);

/** Read the present state. Damaged manifests are reported on stderr.
 *  @return -EBADMSG if there are manifests, and none can be used. */
int commits_load(struct commits *commits);

/** Read one manifest. @return -ENOENT, -EBADMSG, or another failure. */
int commits_read(struct commits *commits, uint64_t number,
                 struct commit *commit_out);

/** The number of the manifest before this one; 0 if there is none. */
uint64_t commits_before(const struct commits *commits, uint64_t number);

bool commits_has_kept(const struct commits *commits, uint64_t id);

/** Find where a file of a commit lies, if a later one has removed it.
 *  @param key  PATH_MAX bytes, which the result borrows. @return 1, 0 or a code. */
int commits_find_removed(const struct commits *commits, uint64_t number,
                         const struct commit_entry *entry, char *key,
                         struct fs_entry *found_out);

/** Write an intent durably, in place of that writer's old one.
 *  @param lock_out  a descriptor whose lock shows that the writer lives, or -1. */
int commits_intend(struct commits *commits, const struct commit *intent,
                   int *lock_out);

/** False if the writer of an intent surely lives. */
bool commits_may_be_dead(struct commits *commits, uint64_t writer);

/** False if the repository surely has no intent of this writer now. */
bool commits_has_intent(const struct commits *commits, uint64_t writer);

/** Remove a writer's intent, if that is possible. */
void commits_withdraw(struct commits *commits, uint64_t writer);

/** Make a commit stand, finish it, and prune the history.
 *  @return -EEXIST: another export has taken its number; load, and try again. */
int commits_write(struct commits *commits, const struct commit *commit);

bool commits_is_unfinished(const struct commits *commits);

/** Finish the last commit, if its export has not. @return 1 if it had not. */
int commits_finish(struct commits *commits);

/** Remove the manifests that the history no longer has, and the kept files that only
 *  those need. What cannot be removed only takes room.
 *  @param oldest  give up the commits before this one too. */
void commits_prune(struct commits *commits, uint64_t oldest);

/*
 * readers.c
 */

/** The mode for a manifest or intent in a directory repository, whose new names are
 *  staged: it shows no name to somebody who cannot list it there. */
uint32_t commits_manifest_mode(struct fs *repo, const struct commit *commit);

/*
 * apply.c
 */

/** Take the steps of the last commit that are not taken yet.
 *  @param before  the commit before; may be empty. NULL: the commit is finished, and
 *  only the removed files that it has left in the tree are moved. */
int commits_apply(struct commits *commits, const struct commit *before);

/** As the operation stat(), but -ENOTDIR for a key below a symbolic link. */
int commits_stat(struct fs *repo, struct fs_entry *entry);

/** Move a file or link to a key that is free, and make the directories above that.
 *  @param mode  of those directories. */
int commits_move(struct fs *repo, const struct fs_entry *from, const char *to,
                 uint32_t mode);

/** Make a directory among the records. It gets the mode of the repository's top,
 *  so that a team can share it, but only the bits of `allowed`. */
int commits_make_directory(struct fs *repo, const char *key, uint32_t allowed);

/** True if a file is its committed version with at most this tail of an intent, and
 *  so no edit. */
bool commits_has_tail(const struct commits *commits,
                      const struct commit_entry *tail, struct fs_entry found);

/** Cut off a tail that an intent's export has appended without a commit. */
int commits_roll_back(struct commits *commits, const struct commit_entry *tail);

/** Remove a staged file or directory, with all below it. */
void commits_remove_staged(struct fs *repo, const char *key);

#endif
