/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The layout of a journal (capstan/journal.h), and the places that write it.
 *
 * A process can die between any two stores. So each part is written first, and the
 * word that makes it count last.
 *
 * A write, a truncation or a change of attributes consists of *steps*, one for each call
 * that takes effect once. A successor runs the operation again, and skips the steps that
 * were made. An operation's writes must ascend, so that one offset stands for all those
 * that have ended.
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

#define JOURNAL_STEPS_MAX 80u

enum cli_step_state {
    STEP_FREE,
    STEP_SENT,
    STEP_DONE,
    STEP_INHERITED, /* an earlier process has made it */
};

struct cli_step {
    uint64_t number;
    uint64_t epoch; /* of its answer */
    uint32_t key; /* tells it from the operation's other steps at its target */
    uint16_t target;
    uint8_t opcode;
    _Atomic uint8_t state;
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
    /* The steps. They are void if this is below `sessions`, as after a process of 0.9. */
    uint64_t steps_sessions;
    _Atomic uint64_t written_end; /* of the writes that have ended */
    uint64_t inherited_end;       /* the same, of earlier processes */
    _Atomic uint32_t nsteps;
    uint8_t columns;        /* that a truncation concerns */
    atomic_bool lacks_step; /* one has found no room */
    bool is_unknown; /* a step of an earlier process may have been made */
    struct cli_step steps[JOURNAL_STEPS_MAX];
};

/** True if the session's changes are steps. */
static inline bool cli_journal_has_steps(const struct capstan_session *session)
{
    return session->journal != NULL && !session->is_journal_paused;
}

/**
 * Record a call that is about to start as a step, unless an earlier process has made it.
 *
 * @param step_out  for cli_step_end(); may be set to NULL.
 * @return -EAGAIN: start the call; 0: it was made, and call->epoch is set; -ETIMEDOUT:
 *         nobody knows.
 */
int cli_step_begin(struct capstan_session *session, struct rpc_call *call,
                   uint32_t key, struct cli_step **step_out);
void cli_step_end(struct cli_step *step, const struct rpc_call *call, int rc);

/** Replace the steps of a write that has succeeded by the offset of its end. */
void cli_journal_written(struct cli_journal *journal, uint64_t end);

/** Return how many columns to truncate: none that was first used after an earlier
 *  process had made the truncation. */
unsigned cli_journal_columns(struct cli_journal *journal, unsigned used);

/** Record a call that is about to start, if it is a step.
 *  @return true: an earlier process has made it, and the call has ended. */
bool cli_journal_skip(struct capstan_session *session, struct cli_call *call);

/** Record a call that is about to start, if it changes a name. */
void cli_journal_call(struct capstan_session *session, struct cli_call *call);

/** Record the end of a call whose `journal` is set. */
void cli_journal_end(struct cli_call *call, int rc, const union proto_rep *rep);

/** As capstan_session_open(). @param client  its number; 0: a new one. */
int cli_session_open_as(const struct capstan_options *options, uint64_t client,
                        struct capstan_session **session_out);

#endif
