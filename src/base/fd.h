/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Moves a library's descriptors out of its host program's way; reads and raises
 * the descriptor limit; counts the descriptors of connections.
 *
 * Threads  any.
 * Failure  a descriptor that cannot be moved stays where it is.
 */
#ifndef CAPSTAN_BASE_FD_H
#define CAPSTAN_BASE_FD_H

/*
 * The lowest descriptor that shells leave alone. They open files at numbers
 * that scripts choose, `exec 3>log', and their own at up to 255, and close
 * whatever had that number.
 */
#define FD_QUIET 256

/**
 * Move a new descriptor to FD_QUIET or above. It is closed on exec.
 * @param fd  taken; negative: nothing is done, and errno stays.
 * @return the descriptor to use instead.
 */
int fd_keep(int fd);

/** Return the descriptor limit: `ulimit -n`, 2^24 at most. */
unsigned fd_limit(void);

/**
 * Raise the descriptor limit to the hard limit. For our programs only: a
 * library's host program may use select(2), which fails beyond 1024.
 */
void fd_raise_limit(void);

/** Adjust, or return, the process-wide count of descriptors to peers. */
void fd_peers_add(int count);
unsigned fd_peers(void);

#endif
