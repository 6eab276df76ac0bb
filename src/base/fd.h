/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Descriptors that a library keeps open in somebody else's program.
 *
 * Threads  any.
 * Failure  a descriptor that cannot be moved stays where it is.
 */
#ifndef CAPSTAN_BASE_FD_H
#define CAPSTAN_BASE_FD_H

/* Shells open files at numbers that scripts choose, `exec 3>log', and their own
 * at up to 255: whatever had the number is closed. */
#define FD_QUIET 256

/** Move a new descriptor to FD_QUIET or above. It is closed on exec.
 *  @param fd  taken; negative: nothing is done, and errno stays.
 *  @return the one that has its place. */
int fd_keep(int fd);

/** How many the process may have open: `ulimit -n`, 2^24 at most. */
unsigned fd_limit(void);

/** Raise that to the hard limit. For our programs, never for a library: its
 *  program may use select(2), which fails beyond 1024. */
void fd_raise_limit(void);

/** Count descriptors that lead to peers, over all endpoints of the process. */
void fd_peers_add(int count);
unsigned fd_peers(void);

#endif
