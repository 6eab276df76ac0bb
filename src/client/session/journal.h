/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The layout of a journal (capstan/journal.h), and the places that write it.
 *
 * A process can die between any two stores. So each part is written first, and the
 * word that makes it count last.
 *
 * Units    bytes.
 * Threads  the session's owner.
 * Failure  none.
 */
#ifndef CAPSTAN_CLIENT_JOURNAL_H
#define CAPSTAN_CLIENT_JOURNAL_H

#include "client/session/call.h"

#include <stdatomic.h>

enum cli_journal_state {
    JOURNAL_IDLE,
    JOURNAL_SENT,    /* the change below may have taken effect */
    JOURNAL_DONE,    /* it has */
    JOURNAL_UNKNOWN, /* its repetition has had no answer */
};

struct cli_journal {
    uint64_t client;
    uint64_t sessions; /* so far; each has its own range of numbers */
    /* The append. */
    _Atomic uint64_t lock_ino; /* 0: no lock was asked for */
    uint64_t lock_id;
    _Atomic uint64_t append_end; /* of its bytes; 0: none was sent */
    _Atomic uint32_t is_appended;
    uint32_t lock_target;
    /* The change. */
    _Atomic uint32_t state;
    uint32_t user, job, len;
    uint64_t number;
    uint64_t ino; /* that it has made */
    uint32_t target, opcode;
    uint8_t request[10240]; /* as on the wire */
};

/** Record a call that is about to start, if it changes a name. */
void cli_journal_call(struct capstan_session *session, struct cli_call *call);

/** Record the end of a call whose `journal` is set. */
void cli_journal_end(struct cli_call *call, int rc, const union proto_rep *rep);

/** As capstan_session_open(). @param client  its number; 0: a new one. */
int cli_session_open_as(const struct capstan_options *options, uint64_t client,
                        struct capstan_session **session_out);

#endif
