/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Thaws a file that has a soft seal (base/inode.h): makes it writable again, under
 * the same inode. The first client that changes the file does that.
 *
 * Units    nanoseconds.
 * Threads  the session's owner.
 * Failure  -EPERM with a text if the seal is not soft, or as client/io/absent.h. The
 *          file is readable at every step, and any writer finishes the thaw.
 */
#ifndef CAPSTAN_CLIENT_IO_THAW_H
#define CAPSTAN_CLIENT_IO_THAW_H

#include "client/io/absent.h"

constexpr unsigned THAW_TRIES =
    4; /* of a change; a thawed file can be sealed anew */

/* One thaw. Zero it, set the first two, and do not move it in memory. */
struct cli_thaw {
    uint64_t ino;
    bool is_emptying; /* the bytes are not needed: a truncation to 0 follows */
    /* results */
    int rc;
    struct inode inode;
    char text[PROTO_TEXT_MAX];
    /* inside */
    enum { THAW_NEW, THAW_HOME, THAW_FETCH, THAW_COLUMNS } step;
    enum proto_mark mark;
    unsigned rounds, ncalls;
    struct cli_call *calls, home;
    struct cli_want want;
};

/** Advance a thaw; call it again by cli_thaw_timer().
 *  @return true when it has ended; the results are set then. */
bool cli_thaw_step(struct capstan_session *session, struct cli_thaw *thaw);
uint64_t cli_thaw_timer(const struct cli_thaw *thaw);

/** Forget what is under way, and free it. */
void cli_thaw_stop(struct capstan_session *session, struct cli_thaw *thaw);

/** Thaw a file whose change has failed, if a soft seal is the cause.
 *  @param rc_inout  the change's result; a thaw that fails replaces it.
 *  @return true: repeat the change. */
bool cli_thaw_refused(struct capstan_session *session, uint64_t ino,
                      bool is_emptying, const char *what, int *rc_inout);

#endif
