/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Reads and writes run marks, which show in which run of its server a copy's
 * directory was last used. They are empty directories, among the objects so
 * that every release deletes them with these:
 *
 *     DIRECTORY/objects/run-ID          renamed at each start of the server
 *     DIRECTORY/objects/restored-TIME   from `capstan restore` until the next
 *                                       start
 *
 * All directories of a server have the same run, and a backup that is unpacked
 * over later files leaves two.
 *
 * Units    seconds since 1970.
 * Threads  any; one writer a directory.
 * Failure  a directory that cannot be read has no marks.
 */
#ifndef CAPSTAN_MAP_RUN_MARK_H
#define CAPSTAN_MAP_RUN_MARK_H

#include <stdint.h>

struct run_marks {
    unsigned nruns;
    uint64_t run;      /* 0: there is none */
    uint64_t restored; /* the same */
};

void run_marks_read(const char *directory, struct run_marks *marks_out);

/** Durably set the run mark to `run`, and remove the mark of a restore.
 *  @return 0 or -errno. */
int run_mark_begin(const char *directory, const struct run_marks *marks,
                   uint64_t run);

/** Add the mark of a restore, unless there is one. @return 0 or -errno. */
int run_mark_restored(const char *directory, uint64_t now_sec);

#endif
