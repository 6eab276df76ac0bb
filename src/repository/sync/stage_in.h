/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A sync from a repository that has commits. It leaves a note on its destination,
 * from which a later export knows which of the repository's files are its own.
 *
 * Units, threads and failure as sync.h.
 */
#ifndef CAPSTAN_REPOSITORY_SYNC_STAGE_IN_H
#define CAPSTAN_REPOSITORY_SYNC_STAGE_IN_H

#include "repository/sync/sync.h"

/* What a directory of the cluster has been staged in from. */
struct stage_in_base {
    bool exists;
    uint64_t series;
    uint64_t number; /* of the commit that it got */
    uint64_t newest; /* higher if a damaged commit was passed over */
    int64_t time_ns; /* files that it got are older; 0: unknown */
};

/** List a source outside the cluster, as its last commit has it. */
int stage_in_list(struct sync *sync, struct inventory *source_out);

/** End a sync from a repository. After damage, it tries the earlier commits.
 *  @param rc  the result so far. @return 0 or -1. */
int stage_in_end(struct sync *sync, int rc);

/** The hash of a repository's path, which ends the names of attributes. */
uint64_t stage_in_hash_place(const struct fs *repo);

/** Read the base of a cluster's directory. A failure counts as none. */
void stage_in_read_base(struct fs *inside, const struct fs *repo,
                        struct stage_in_base *base_out);

/** The inode number of a directory's top; 0 if it is missing. */
uint64_t stage_in_top(struct fs *inside);

#endif
