/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: a change is recorded with its number before it leaves, and its result
 * before any later request, which would let the server forget the reply. A successor
 * sends an unanswered change again as the same client, so the server's reply cache
 * answers it. For a step, the successor sends a request that any server refuses: a success
 * is then the reply to the step, and after a refusal the step can no longer be made.
 *
 * Possible failure modes are: that server is silent (the result stays unknown, as after
 * any timeout).
 */
#pragma GCC visibility push(default)
#include <capstan/journal.h>
#include <capstan/mount.h>
#pragma GCC visibility pop

#include "client/session/journal.h"

#include "base/rng.h"
#include "client/files/names.h"

#include <assert.h>
#include <errno.h>

#define SESSION_SHIFT 40 /* a session may use so many bits of numbers */

static_assert(sizeof(struct cli_journal) <= sizeof(struct capstan_journal),
              "room");

static struct cli_journal *inside(struct capstan_journal *journal)
{
    return (struct cli_journal *)journal;
}

static void forget_steps(struct cli_journal *journal)
{
    atomic_store_explicit(&journal->nsteps, 0, memory_order_release);
    atomic_store_explicit(&journal->written_end, 0, memory_order_release);
    atomic_store_explicit(&journal->lacks_step, false, memory_order_release);
    journal->inherited_end = 0;
    journal->is_unknown = false;
}

void capstan_journal_begin(struct capstan_journal *outside)
{
    struct cli_journal *journal = inside(outside);

    atomic_store_explicit(&journal->state, JOURNAL_IDLE, memory_order_release);
    atomic_store_explicit(&journal->append_end, 0, memory_order_release);
    atomic_store_explicit(&journal->is_appended, false, memory_order_release);
    forget_steps(journal);
}

void capstan_journal_pause(struct capstan_session *session, bool is_paused)
{
    session->is_journal_paused = is_paused;
}

static void number_anew(struct capstan_session *session,
                        struct cli_journal *journal)
{
    journal->steps_sessions = journal->sessions + 1;
    rpc_number_from(session->rpc, ++journal->sessions << SESSION_SHIFT);
}

int capstan_journal_open(const struct capstan_options *options,
                         struct capstan_journal *outside,
                         struct capstan_session **session_out)
{
    struct cli_journal *journal = inside(outside);
    bool is_resumed = journal->client != 0;
    int rc;

    if (!is_resumed)
        journal->client = rng_id();
    rc = cli_session_open_as(options, journal->client, session_out);
    if (rc != 0)
        return rc;
    number_anew(*session_out, journal);
    (*session_out)->journal = journal;
    (*session_out)->is_resumed = is_resumed;
    /* The repeated append asks for the lock that it may hold already. */
    (*session_out)->next_lock = journal->lock_id - (journal->lock_ino != 0);
    return 0;
}

static void repeat(struct capstan_session *session, struct cli_journal *journal)
{
    struct cli_call call = {.target = (uint16_t)journal->target,
                            .opcode = (uint16_t)journal->opcode,
                            .is_pinned = true,
                            .journal = journal};

    if (journal->len > sizeof(journal->request) ||
        cluster_target(session->cluster, call.target) == NULL ||
        proto_req_decode(call.opcode, journal->request, journal->len,
                         &call.req) != 0)
        return;
    capstan_session_set_caller(
        session, &(struct capstan_caller){journal->user, journal->job});
    rpc_number_from(session->rpc, journal->number);
    cli_call(session, &call, cli_deadline(session));
}

static void unlock(struct capstan_session *session, struct cli_journal *journal)
{
    struct cli_call call = {
        .target = (uint16_t)journal->lock_target,
        .opcode = PROTO_OP_unlock,
        .req.unlock = {journal->lock_ino, journal->lock_id}};

    number_anew(session, journal);
    if (cluster_target(session->cluster, call.target) != NULL)
        cli_call(session, &call, cli_deadline(session));
    journal->lock_ino = 0;
}

/* Return the index of the unanswered step with the lowest number, or -1. A higher one
 * would let servers forget that step's reply. */
static int first_sent(const struct cli_journal *journal)
{
    int first = -1;

    for (unsigned i = 0; i < journal->nsteps; i++)
        if (journal->steps[i].state == STEP_SENT &&
            (first < 0 ||
             journal->steps[i].number < journal->steps[first].number))
            first = (int)i;
    return first;
}

/* Find out whether a step was made. @return false: its server is silent. */
static bool probe(struct capstan_session *session, struct cli_step *step)
{
    struct cli_call call = {
        .target = step->target, .opcode = step->opcode, .is_pinned = true};

    if (cluster_target(session->cluster, call.target) == NULL)
        return false;
    if (call.opcode == PROTO_OP_obj_truncate)
        call.req.obj_truncate.size = UINT64_MAX;
    rpc_number_from(session->rpc, step->number);
    cli_call(session, &call, cli_deadline(session));
    cli_step_end(step, &call.rpc, call.rc);
    return step->state != STEP_SENT;
}

/* @param session  NULL if none could be opened, or none is needed. */
static void inherit_steps(struct capstan_session *session,
                          struct cli_journal *journal)
{
    int first;

    while ((first = first_sent(journal)) >= 0 && session != NULL &&
           probe(session, &journal->steps[first]))
        ;
    journal->is_unknown = first >= 0 || journal->lacks_step;
    journal->inherited_end = journal->written_end;
    for (unsigned i = 0; i < journal->nsteps; i++)
        if (journal->steps[i].state == STEP_DONE)
            journal->steps[i].state = STEP_INHERITED;
}

uint64_t capstan_journal_locked(const struct capstan_journal *outside)
{
    return ((const struct cli_journal *)outside)->lock_ino;
}

bool capstan_journal_is_open(const struct capstan_journal *outside)
{
    const struct cli_journal *journal = (const struct cli_journal *)outside;

    return journal->state == JOURNAL_SENT || journal->lock_ino != 0 ||
           first_sent(journal) >= 0;
}

void capstan_journal_settle(const struct capstan_options *options,
                            struct capstan_journal *outside, uint64_t mount,
                            bool is_pending)
{
    struct cli_journal *journal = inside(outside);
    bool unlocks =
        journal->lock_ino != 0 && (!is_pending || journal->is_appended);
    struct capstan_session *session = NULL;

    if (!is_pending)
        capstan_journal_begin(outside);
    if (journal->steps_sessions < journal->sessions)
        forget_steps(journal);
    if ((journal->state == JOURNAL_SENT || unlocks ||
         first_sent(journal) >= 0) &&
        cli_session_open_as(options, journal->client, &session) == 0) {
        capstan_session_ignore_own_changes(session, mount);
        if (journal->state == JOURNAL_SENT)
            repeat(session, journal);
    }
    inherit_steps(session, journal);
    if (unlocks && session != NULL)
        unlock(session, journal);
    if (journal->state == JOURNAL_SENT)
        journal->state = JOURNAL_UNKNOWN;
    capstan_session_close(&session);
}

int capstan_journal_outcome(struct capstan_session *session, uint64_t *ino_out)
{
    const struct cli_journal *journal = session->journal;

    if (journal == NULL || journal->state == JOURNAL_IDLE)
        return -EAGAIN;
    if (journal->state != JOURNAL_DONE)
        return -ETIMEDOUT;
    cli_names_changed(session, (uint16_t)journal->target);
    *ino_out = journal->ino;
    return 0;
}

void capstan_session_count_restart(struct capstan_session *session)
{
    rpc_tell_restart(session->rpc);
}
