/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * State and calls shared by the two halves of a restore: restore.c makes the
 * directories, and restore_files.c fills them.
 *
 * Threads  a pool, from restore_ops(); restore_attributes() any.
 * Failure  as backup.h.
 */
#ifndef CAPSTAN_REPOSITORY_BACKUP_RESTORE_H
#define CAPSTAN_REPOSITORY_BACKUP_RESTORE_H

#include "repository/backup/reader.h"
#include "transfer/trees/workers.h"

/* The tables map inodes of the run to those of the cluster. */
struct restore {
    struct selection selection;
    struct hashmap directories; /* not changed while the pool works */
    struct hashmap made;        /* those of them that are new */
    pthread_mutex_t lock;       /* over the rest */
    struct hashmap linked;      /* files that have several names */
};

/** Give an inode the entry's attributes, owner, mode, times, seal and origin.
 *  Users who may not give files away keep them, as capstan/rights.h says.
 *  @return 0, or a code of the library. */
int restore_attributes(struct capstan_session *session,
                       const struct entry *entry, uint64_t ino);

/** Tell whether an existing inode has other ACLs than a restore would give it.
 *  @return 0, 1, or a code of the library. */
int restore_compare_acls(struct capstan_session *session,
                         const struct entry *entry,
                         const struct capstan_stat *now);

/** The callbacks of a pool whose jobs are the selection's files and links. */
struct pool_ops restore_ops(struct restore *restore);

/** Find the files that exist unchanged under a further name, so that a missing
 *  first name becomes a link to them. Call it once the directories are made. */
void restore_find_links(struct restore *restore);

#endif
