/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Calls that are waited for.
 *
 * The happy path: cli_call_start() hands the call to rpc; its end is noted in
 * the callback; cli_calls_wait() turns the session until all have ended.
 *
 * Possible failure modes are: a call fails (the others are still waited for,
 * so that nothing is under way afterwards); the deadline passes (rpc ends the
 * call with -ETIMEDOUT; should it not, the call is cancelled here).
 *
 * rpc moves the deadline of a call that queues behind transfers. The later calls
 * of the same operation, which share that deadline, inherit the move, and may
 * queue for as long as the first.
 */
#include "client/session/call.h"

#include "base/err.h"
#include "base/text.h"
#include "client/session/journal.h"
#include "client/session/routing.h"
#include "proto/inherit.h"

#include <stdio.h>
#include <string.h>

static void send_call(struct cli_call *call, uint64_t deadline_ns);

void cli_call_end(struct cli_call *call, int rc, const union proto_rep *rep)
{
    if (rc == -ERR_SPLIT || rc == -ERR_NO_PART) {
        if (routing_redirect(call, rc)) {
            send_call(call, call->deadline_ns);
            return;
        }
        rc = -EIO;
        snprintf(call->rpc.text, sizeof(call->rpc.text), ROUTING_LOST_TEXT);
    }
    if (rc == 0) {
        call->rep = *rep;
        if (call->take != NULL)
            rc = call->take(call->take_ctx, rep);
    }
    call->rc = rc;
    call->is_done = true;
}

static void on_done(struct rpc_call *rpc, int rc, const union proto_rep *rep)
{
    struct cli_call *call = rpc->ctx;

    if (call->journal != NULL)
        cli_journal_end(call, rc, rep);
    if (call->step != NULL)
        cli_step_end(call->step, rpc, rc);
    cli_call_end(call, rc, rep);
}

static void send_call(struct cli_call *call, uint64_t deadline_ns)
{
    struct capstan_session *session = call->session;

    call->is_done = false;
    call->rc = 0;
    memset(&call->rpc, 0, sizeof(call->rpc));
    call->rpc.target = call->target;
    call->rpc.place = call->place;
    call->rpc.opcode = call->opcode;
    if (call->acl.len > 0)
        call->rpc.opcode = proto_add_acl(call->opcode, &call->req, call->acl);
    call->rpc.req = &call->req;
    call->rpc.deadline_ns = call->deadline_ns = deadline_ns;
    if (deadline_ns == session->postponed.from_ns)
        call->rpc.deadline_ns = session->postponed.to_ns;
    call->rpc.done = on_done;
    call->rpc.ctx = call;
    if (session->journal != NULL)
        cli_journal_call(session, call);
    call->step = NULL;
    if ((cli_journal_has_steps(session) && cli_journal_skip(session, call)) ||
        (session->answer != NULL && session->answer(session, call)))
        session->has_cached_answer = true;
    else
        cli_rpc_start(session, &call->rpc);
    if (deadline_ns == session->postponed.from_ns)
        call->rpc.patience_ns = session->timeout_ns;
}

void cli_call_start(struct capstan_session *session, struct cli_call *call,
                    uint64_t deadline_ns)
{
    call->session = session;
    call->hops = 0;
    send_call(call, deadline_ns);
}

void cli_call_stop(struct capstan_session *session, struct cli_call *call)
{
    if (call->is_done)
        return;
    rpc_call_cancel(session->rpc, &call->rpc);
    call->rpc.text[0] = '\0';
    call->rc = -ETIMEDOUT;
    call->is_done = true;
}

static bool all_done(const struct cli_call *calls, unsigned n)
{
    unsigned i;

    for (i = 0; i < n; i++)
        if (!calls[i].is_done)
            return false;
    return true;
}

/* Return an operation's deadline, moved as far as any of its calls' was. */
static uint64_t postpone(struct capstan_session *session,
                         const struct cli_call *calls, unsigned n,
                         uint64_t deadline_ns)
{
    uint64_t latest_ns = deadline_ns;

    for (unsigned i = 0; i < n; i++)
        if (calls[i].deadline_ns <= deadline_ns &&
            calls[i].rpc.deadline_ns > latest_ns)
            latest_ns = calls[i].rpc.deadline_ns;
    if (latest_ns != deadline_ns)
        session->postponed = (struct cli_postponed){deadline_ns, latest_ns};
    return latest_ns;
}

int cli_calls_wait(struct capstan_session *session, struct cli_call *calls,
                   unsigned n, uint64_t deadline_ns,
                   struct cli_call **failed_out)
{
    uint64_t until_ns = deadline_ns;
    unsigned i;

    while (!all_done(calls, n)) {
        cli_turn(session, until_ns);
        if (clock_now(session->clock) > until_ns)
            cli_progress(session);
        until_ns = postpone(session, calls, n, deadline_ns);
        for (i = 0; i < n && session->left_ns > until_ns; i++)
            cli_call_stop(session, &calls[i]);
    }
    for (i = 0; i < n; i++) {
        if (calls[i].rc == 0)
            continue;
        if (failed_out != NULL)
            *failed_out = &calls[i];
        return calls[i].rc;
    }
    return 0;
}

int cli_call(struct capstan_session *session, struct cli_call *call,
             uint64_t deadline_ns)
{
    int rc;

    cli_call_start(session, call, deadline_ns);
    rc = cli_calls_wait(session, call, 1, deadline_ns, NULL);
    cli_weigh_cred(session);
    return rc;
}

int cli_call_fail(struct capstan_session *session, const struct cli_call *call,
                  const char *what)
{
    char target[CLI_TARGET_TEXT_MAX];

    TEXT_JOIN(session->error, what, ": ", cli_target_text(session, call->target, target), ": ",
              err_text(call->rc), call->rpc.text[0] != '\0' ? ": " : "", call->rpc.text);
    return call->rc;
}

int cli_ask(struct capstan_session *session, struct cli_call *call,
            const char *what)
{
    if (cli_call(session, call, cli_deadline(session)) != 0)
        return cli_call_fail(session, call, what);
    return 0;
}

int cli_ask_home(struct capstan_session *session, uint64_t ino,
                 struct cli_call *call, const char *what)
{
    call->target = cli_home(session, ino);
    if (!cli_has_home(session, ino))
        return cli_fail(session, -ESTALE, "%s", what);
    return cli_ask(session, call, what);
}
