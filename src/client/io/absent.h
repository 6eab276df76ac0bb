/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Polls the home of an absent file until the file is present, or until a reader
 * may pull its bytes (pull.h). Each pause is an eighth of the time waited so far.
 *
 * Units    nanoseconds.
 * Threads  the session's owner.
 * Failure  -EIO with a text: no mover for some seconds, a fetch that failed, a
 *          file that its home has and a column has not. Or the code of a call,
 *          or -ECANCELED.
 */
#ifndef CAPSTAN_CLIENT_ABSENT_H
#define CAPSTAN_CLIENT_ABSENT_H

#include "client/session/call.h"

/*
 * The state of one wait. Zero it once for each read, and do not move it in
 * memory. cli_call_stop() ends it early.
 */
struct cli_want {
    /* results */
    int rc;
    struct inode
        inode;       /* absent if it is coded, has a source, or did not wait */
    uint64_t source; /* the repository to pull from; or 0 */
    bool has_parts;
    char text[PROTO_TEXT_MAX];
    bool may_thaw; /* set by the caller: then `inode` may have lost its seal */
    /* inside */
    bool is_active;
    bool was_present; /* the last wait ended so, in inode.turn */
    uint64_t ask_ns;  /* UINT64_MAX: the call is under way */
    uint64_t began_ns;
    uint64_t unserved_ns; /* pauses since a mover was last heard of */
    struct cli_call call;
};

/** Build a WANT call that does not wait for the fetch. */
struct cli_call cli_want_call(const struct capstan_session *session,
                              uint64_t ino);

/** @param opcode  PROTO_OP_want for the whole file, or PROTO_OP_want_bytes. */
void cli_want_start(struct capstan_session *session, struct cli_want *want,
                    uint64_t ino, uint16_t opcode, bool waits);

/** Return the pause before a reader asks again. */
uint64_t cli_want_pause(uint64_t waited_ns);

/**
 * Advance the wait; call it again by want->ask_ns.
 * @return true when it has ended; the results are set then.
 */
bool cli_want_step(struct capstan_session *session, struct cli_want *want);

#endif
