/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What the tests of the trash share: files whose bytes follow from a number,
 * walks that collect their entries, and the check that nothing is left.
 *
 * Threads  one.
 */
#ifndef CAPSTAN_TESTS_SIM_TRASH_FIXTURE_H
#define CAPSTAN_TESTS_SIM_TRASH_FIXTURE_H

#include "sim/sim_cluster.h"

#define STRIPE 4096u
#define WALKED_MAX 1024u

/* The entries of one walk. The test sets the first three fields. */
struct walked {
    struct capstan_trash_options options;
    unsigned stop_after; /* so many entries; 0: all */
    bool is_counting;    /* keep no entries */
    unsigned count, failed;
    struct {
        struct capstan_trash_entry entry; /* without its texts */
        char path[64];
    } all[WALKED_MAX];
};

/** Walk with the options in `walked`. @return as capstan_trash_walk(). */
int trash_walk_into(struct capstan_session *session, const char *path,
                    struct walked *walked);

/** Write and sync a new file, whose bytes follow from `number` (not 0). */
int put_numbered(struct capstan_session *session, const char *path,
                 uint32_t number, size_t size);

/** The number of such a file of 4 bytes or more; 0 if it is missing or wrong.
 *  @param size_out  may be NULL. */
uint32_t number_of(struct capstan_session *session, const char *path,
                   size_t *size_out);

/** Remove a tree, depth first. */
int remove_tree(struct capstan_session *session, const char *path);

/** What fsck counts, with a line for each problem. */
struct capstan_check_counts check_cluster(struct sim_cluster *sim);

/** True if the root is the only inode, and no object and no record of the trash
 *  is left. Ends the servers. */
bool is_all_freed(struct sim_cluster *sim);

#endif
