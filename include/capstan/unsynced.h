/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What was changed in a file and not yet synced: by this a sync knows that a
 * server has lost power meanwhile, and fails instead of bringing to the device
 * what is left.
 *
 * Who writes and syncs through one struct capstan_file needs nothing of this.
 * Where some write and another syncs for them, he has to know of their changes:
 * sessions of one process share one record, and processes hand theirs over.
 *
 *     capstan_unsynced_take(file, words);      who wrote
 *     ...                                      or'ed together over all of them
 *     capstan_unsynced_add(file, words);       who syncs
 *     rc = capstan_file_sync(file);
 *
 * Threads  a record may be shared by sessions of several threads; else as the
 *          session.
 * Failure  only capstan_sync_names() can fail.
 */
#ifndef CAPSTAN_UNSYNCED_H
#define CAPSTAN_UNSYNCED_H

#include <stdint.h>

#include <capstan/file.h>

#ifdef __cplusplus
extern "C" {
#endif

#define CAPSTAN_UNSYNCED_WORDS 64

/** A record; all 0 at first. What it holds is the library's. */
struct capstan_unsynced {
    uint64_t home;
    uint64_t columns[CAPSTAN_UNSYNCED_WORDS];
};

/** Keep the file's changes, and those it has so far, in a record that other
 *  openings of the same file for the same program use too. Borrowed until the
 *  last read, write or sync through the file has ended, and by a close that
 *  syncs. */
void capstan_file_share(struct capstan_file *file,
                        struct capstan_unsynced *record);

/** Leave the mark of an open writer (CAPSTAN_OPEN_ANNOUNCE) for the caller to remove.
 *  @return true if this opening has set one. */
bool capstan_file_take_mark(struct capstan_file *file);

/** True if a write by this opening has failed and was not repeated. */
bool capstan_file_has_gap(const struct capstan_file *file);

/** Remove the mark of an open writer, unless the file was left unfinished. */
void capstan_writing_finish(struct capstan_session *session, uint64_t ino);

/** Leave a marked file unfinished, whichever of its writers has set the mark. */
void capstan_writing_fail(struct capstan_session *session, uint64_t ino);

/** Hand over what a sync must know of the file's changes: this opening forgets
 *  them. All words 0: there are none. */
void capstan_unsynced_take(struct capstan_file *file,
                           uint64_t words_out[CAPSTAN_UNSYNCED_WORDS]);

/** Take on the changes of others. The file is open for writing. */
void capstan_unsynced_add(struct capstan_file *file,
                          const uint64_t words[CAPSTAN_UNSYNCED_WORDS]);

#define CAPSTAN_UNSYNCED_TARGETS 65536

/** A record of the targets at which names were changed; all 0 at first. */
struct capstan_unsynced_names {
    uint64_t changed_ns[CAPSTAN_UNSYNCED_TARGETS];
};

/** Record the session's changes of names from now on, except those of batches.
 *  The record is borrowed for as long as the session is used. */
void capstan_session_share_names(struct capstan_session *session,
                                 struct capstan_unsynced_names *record);

/**
 * Make changes of names durable: those in the session's record, and all that any
 * client has made in a directory, with the directory's own name and attributes.
 * Names that a power loss has taken before the call give no error.
 *
 * @param dir  the directory's inode number; 0 for the record alone.
 * @return 0, -ENOMEM, or a target's failure, such as -EIO or -ETIMEDOUT.
 */
int capstan_sync_names(struct capstan_session *session, uint64_t dir);

#ifdef __cplusplus
}
#endif

#endif
