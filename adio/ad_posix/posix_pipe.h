/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * I/O on files that cannot seek (for the others, see posix_io.h): pipes,
 * terminals, sockets, and the standard streams of the process, wherever these
 * lead.
 *
 * Accesses of a process are made in the order of their start, each whole. So
 * are those of several ranks to one pipe: they hold a lock of the file
 * meanwhile.
 *
 * Units    bytes.
 * Threads  as the file.
 * Failure  negative errno.
 */
#ifndef CAPSTAN_ADIO_POSIX_PIPE_H
#define CAPSTAN_ADIO_POSIX_PIPE_H

#include "adio/ad_posix/posix_io.h"

#include <sys/types.h>

/* Values of adio_file.pipe for a file that rank 0 has opened. */
#define POSIX_PIPE_NONE 0 /* it can seek */
#define POSIX_PIPE_OWN 1  /* each rank has its own; above: a pipe's number */

/* An access in a pipe's queue, and its result. */
struct posix_turn {
    struct posix_io *io;
    struct posix_turn *next;
    int code;
    bool is_over;
};

struct posix_pipe {
    struct posix_turn *first; /* the one that is made, and those behind it */
    bool is_shared;           /* by processes: they take turns too */
    bool is_held;
};

/**
 * Open a file for MPI_MODE_SEQUENTIAL. Rank 0 opens first and waits for the
 * other end of a named pipe, as open(2) does; the other ranks do not wait.
 *
 * @param which_inout  set on rank 0. The other ranks pass rank 0's value.
 * @return a descriptor, or a negative errno; -EXDEV if the pipe that rank 0
 *         opened is not on this rank's machine.
 */
int posix_pipe_open(const char *path, int how, mode_t mode, bool is_first,
                    uint64_t *which_inout);

/** True if the path is a named pipe: it cannot seek, and opening may block. */
bool posix_pipe_is_named(const char *path);

/**
 * True if the path names a descriptor of this process, such as /dev/stdout.
 * Other processes need that name too, so it must not be deleted.
 */
bool posix_pipe_is_own(const char *path);

void posix_pipe_start(struct posix_pipe *pipe, struct posix_turn *turn,
                      struct posix_io *io);

/**
 * Advance the queued accesses.
 * @return true if `turn` has ended; turn->code has its result.
 */
bool posix_pipe_test(struct posix_pipe *pipe, struct posix_turn *turn);

#endif
