/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The files of test_last_copy.c, and what their owner, a worker and a mover do
 * to them. They lie in /d. The repository has whatever the archiver has read,
 * right or wrong.
 *
 * Threads  one.
 * Failure  ec_fail().
 */
#ifndef CAPSTAN_TESTS_SIM_KEPT_FILES_H
#define CAPSTAN_TESTS_SIM_KEPT_FILES_H

#include "sim/ec_files.h"

#define KEPT_FILES 6u

/* Client 1 makes the backups. */
enum { KEPT_OWNER = 2, KEPT_WORKER, KEPT_MOVER, KEPT_CLIENTS };

struct kept_file {
    struct ec_file file;
    struct ec_file archived;
    struct ec_file saved; /* in the last run; size 0: it has no version */
    bool may_have_saved_hole;
    bool is_ordered; /* its coding is, and nothing has undone the order */
    bool is_trashed;
    bool may_fail;      /* some of its bytes may be out of reach */
    bool was_mended;    /* that may have changed its mtime */
    bool may_show_hole; /* it has lost an object that had no record */
};

extern struct kept_file kept[KEPT_FILES];

/** Write the files, and start the worker and the mover.
 *  @param rng  borrowed until kept_stop(). */
void kept_start(struct rng *rng, bool is_verbose);
void kept_stop(void);

/** Remove a file for good, and write another in its place. */
void kept_replace(struct kept_file *file);

/** Remove a file into the trash, or for good. */
void kept_remove(struct kept_file *file, bool is_for_good);
void kept_undelete(struct kept_file *file);

/** Remove the files of a directory for good. */
void kept_empty(const char *path);

/** Change some bytes of a file, unless it has ever been sealed. */
void kept_overwrite(struct kept_file *file);

/** Seal, clone, code, decode, archive, release or read a file. A step may be
 *  refused for a copy only if `may_wait`. */
void kept_change(struct kept_file *file, bool may_wait);

/** Ask for a file's size, and read it. Wrong bytes end the test.
 *  @return 0, or the error, which the owner's session names. */
int kept_read(const struct kept_file *file);

/** The same for any path, without a comparison. */
int kept_read_path(const char *path, struct ec_file *found);

/** Return a file's inode. */
struct inode kept_inode(const struct kept_file *file);

/** Print how often each step was done and refused, over all seeds. */
void kept_report(void);

#endif
