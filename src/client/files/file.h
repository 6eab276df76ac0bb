/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Opens files whose inodes are known, and resizes and abandons open files.
 * file.c also has the public close, size, truncate, allocate and sync.
 *
 * Units    bytes.
 * Threads  the session's owner.
 * Failure  as public.
 */
#ifndef CAPSTAN_CLIENT_FILE_H
#define CAPSTAN_CLIENT_FILE_H

#include "client/io/open_file.h"

/** Save an inode, to open the file from it later. @return 0 or -ENOMEM. */
struct capstan_opened;
int cli_opened(const struct inode *inode, struct capstan_opened **opened_out);

/**
 * Open a regular file for reading from an inode that its home has just sent.
 * The home has already checked the right to read.
 * @return as capstan_file_open().
 */
int cli_open_found(struct capstan_session *session, const char *path,
                   const struct inode *inode, struct capstan_file **file_out);

/** Prepare CREATE of a name. @param layout  may be NULL. */
struct cli_name;
struct cli_new;
void cli_create_init(const struct capstan_session *session,
                     const struct cli_name *name, const struct cli_new *made,
                     const struct capstan_layout *layout, unsigned flags,
                     struct cli_call *call);

/** Open the file that such a CREATE made, for writing. The caller syncs it. */
int cli_open_created(struct capstan_session *session, const char *path,
                     const struct inode *inode, struct capstan_file **file_out);

/** Open an absent file for its current fetch's writes. @return as above. */
int cli_open_fetched(struct capstan_session *session, const char *path,
                     const struct inode *inode, struct capstan_file **file_out);

/**
 * Truncate or extend a file's objects, and stripe the file if necessary.
 * @return 0, or a code with the session's error text set.
 */
int cli_resize(struct capstan_session *session, struct inode *inode,
               uint64_t size, uint64_t deadline_ns, const char *what);

/** Free all open files without telling the servers, as the session closes. */
void cli_files_abandon(struct capstan_session *session);

struct cli_call;

/** Ask the first `count` columns for their versions, by zeroed calls. */
void cli_versions_start(struct capstan_session *session,
                        const struct inode *inode, struct cli_call *calls,
                        unsigned count, uint64_t deadline_ns);

/** Return the file's version, once those calls have succeeded. */
uint64_t cli_version_fold(const struct cli_call *calls, unsigned count);

/* Turns a session once, in a way that lets other threads use it. */
struct cli_pause {
    void (*turn)(void *ctx, struct capstan_session *session);
    void *ctx;
};

/** As capstan_file_sync(). @param pause  for the wait; or NULL. */
int cli_file_sync(struct capstan_file *file, const struct cli_pause *pause);

#endif
