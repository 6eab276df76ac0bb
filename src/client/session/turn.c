/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A session's progress loop. Requests advance only while a thread is in it: the
 * program's, or that of client/background.
 *
 * The happy path: cli_turn() moves the calls, then the parts of the session that
 * wait for them (struct cli_part), and sleeps in the net when nothing moved.
 *
 * Possible failure modes are: a session used by a child after fork, whose
 * endpoint is the parent's: every call refuses.
 */
#pragma GCC visibility push(default)
#include <capstan/mount.h>
#pragma GCC visibility pop

#include "client/cli.h"

#include <stdarg.h>
#include <stdio.h>
#include <unistd.h>

#define SLEEP_MAX_US 100000u /* as net_sleep() allows */
#define POLL_US 100u         /* where no event can end a sleep */

bool cli_is_ours(const struct capstan_session *session)
{
    if (session->mark != NULL)
        return *session->mark != 0;
    return session->maker == getpid();
}

/*
 * Extend the deadlines by the time that the program spent outside the library,
 * in which its requests could make no progress.
 */
static void come_back(struct capstan_session *session)
{
    uint64_t now = clock_now(session->clock);
    uint64_t away_ns = now - session->left_ns;
    const struct cli_part *part;

    if (away_ns > CLI_AWAY_NS &&
        (session->requests != NULL || session->gathers != NULL)) {
        rpc_calls_extend(session->rpc, away_ns);
        for (part = session->parts; part->pump != NULL; part++)
            if (part->extend != NULL)
                part->extend(session, away_ns);
    }
    session->left_ns = now;
    rpc_calls_attend(session->rpc, now);
}

/* Wait for the network. Only time beyond until_ns, in which the process was
 * stopped, extends deadlines. */
static int wait_in_net(struct capstan_session *session, uint64_t until_ns)
{
    int moved = net_wait(session->net, until_ns);
    uint64_t now = clock_now(session->clock);

    if (now <= until_ns || now - until_ns <= CLI_AWAY_NS)
        session->left_ns = now;
    session->idle_until_ns = 0;
    return moved;
}

/* Return when the session next needs progress, until_ns at the latest. */
static uint64_t next_timer(const struct capstan_session *session,
                           uint64_t until_ns)
{
    uint64_t timer = rpc_next_timer(session->rpc);
    const struct cli_part *part;

    if (timer < until_ns)
        until_ns = timer;
    for (part = session->parts; part->pump != NULL; part++) {
        timer =
            part->next_timer == NULL ? UINT64_MAX : part->next_timer(session);
        if (timer < until_ns)
            until_ns = timer;
    }
    return until_ns;
}

int capstan_session_wait(struct capstan_session *session, uint32_t timeout_us)
{
    uint64_t until_ns;
    int moved = capstan_session_progress(session);

    if (moved > 0 || !cli_is_ours(session))
        return moved;
    until_ns = clock_now(session->clock) + timeout_us * NS_PER_US;
    return wait_in_net(session, next_timer(session, until_ns));
}

int capstan_session_watch(struct capstan_session *session, int event_fd)
{
    return net_caps(session->net)->has_wait_fd
               ? net_watch(session->net, event_fd)
               : 0;
}

void capstan_session_sleep(struct capstan_session *session, uint32_t timeout_us)
{
    bool can_sleep = net_caps(session->net)->has_wait_fd;
    uint32_t most_us = can_sleep ? SLEEP_MAX_US : POLL_US;
    uint64_t now = clock_now(session->clock);
    uint64_t until_ns = next_timer(
        session,
        now + (timeout_us < most_us ? timeout_us : most_us) * NS_PER_US);

    if (until_ns <= now || !cli_is_ours(session))
        return;
    if (can_sleep)
        net_sleep(session->net,
                  (int)((until_ns - now + NS_PER_US - 1) / NS_PER_US));
    else
        wait_in_net(session, until_ns);
}

unsigned cli_arm(struct capstan_session *session, int *fd_out)
{
    uint64_t now = clock_now(session->clock);
    uint64_t until_ns = next_timer(session, now + SLEEP_MAX_US * NS_PER_US);

    *fd_out = -1;
    if (until_ns <= now)
        return 0;
    if (!net_caps(session->net)->has_wait_fd)
        return POLL_US;
    return (unsigned)net_arm(
        session->net, (int)((until_ns - now + NS_PER_US - 1) / NS_PER_US),
        fd_out);
}

int capstan_session_progress(struct capstan_session *session)
{
    return cli_is_ours(session) ? cli_progress(session) : 0;
}

uint64_t capstan_session_withdraw(struct capstan_session *session,
                                  bool withdraws)
{
    return rpc_withdraw_changes(session->rpc, withdraws);
}

void capstan_session_plug(struct capstan_session *session)
{
    session->plugs += !session->is_plugged;
    session->is_plugged = true;
}

void capstan_session_unplug(struct capstan_session *session)
{
    session->is_plugged = false;
    if (cli_is_ours(session))
        rpc_flush(session->rpc);
}

bool cli_shows_passes(const struct capstan_session *session)
{
    return session->passes != NULL && !rpc_is_trusted(session->rpc);
}

void cli_weigh_cred(struct capstan_session *session)
{
    session->cred.is_checked =
        session->says_checked && !cli_shows_passes(session);
}

int cli_enter(struct capstan_session *session)
{
    if (cli_is_ours(session)) {
        come_back(session);
        return 0;
    }
    return cli_fail(session, -EPERM,
                    "session of process %d used in process %d after fork",
                    (int)session->maker, (int)getpid());
}

static void keep_text(struct capstan_session *session, const char *cause,
                      const char *what, va_list args)
{
    size_t room = sizeof(session->error);
    int used = vsnprintf(session->error, room, what, args);

    if (used < 0 || (size_t)used >= room)
        return;
    snprintf(session->error + used, room - used, ": %s", cause);
}

int cli_fail(struct capstan_session *session, int rc, const char *what, ...)
{
    va_list args;

    va_start(args, what);
    keep_text(session, err_text(rc), what, args);
    va_end(args);
    return rc;
}

int cli_fail_said(struct capstan_session *session, int rc, const char *said,
                  const char *what, ...)
{
    char cause[PROTO_TEXT_MAX + 64];
    va_list args;

    snprintf(cause, sizeof(cause), "%s%s%s", err_text(rc),
             said[0] != '\0' ? ": " : "", said);
    va_start(args, what);
    keep_text(session, cause, what, args);
    va_end(args);
    return rc;
}

uint64_t cli_deadline(const struct capstan_session *session)
{
    return clock_now(session->clock) + session->timeout_ns;
}

/* True for the requests of a program that only reads files. */
static bool is_reading(unsigned opcode)
{
    return opcode == PROTO_OP_read || opcode == PROTO_OP_read_leased ||
           opcode == PROTO_OP_lookup || opcode == PROTO_OP_lookup_leased ||
           opcode == PROTO_OP_lookup_open || opcode == PROTO_OP_getattr ||
           opcode == PROTO_OP_getattr_open || opcode == PROTO_OP_pull ||
           opcode == PROTO_OP_want_bytes;
}

void cli_rpc_start_for(struct capstan_session *session, struct rpc_call *call,
                       const struct capstan_caller *caller)
{
    session->started++;
    session->changes += !is_reading(call->opcode);
    call->user = cli_shows_passes(session) ? session->cred.uid : caller->user;
    call->job = caller->job;
    call->is_write_back = session->is_writing_back;
    rpc_call_start(session->rpc, call);
    if (session->will_ask != NULL) /* while the server works */
        session->will_ask();
}

void cli_rpc_start(struct capstan_session *session, struct rpc_call *call)
{
    cli_rpc_start_for(session, call, &session->caller);
}

int cli_progress(struct capstan_session *session)
{
    capstan_session_unplug(session);
    return cli_progress_plugged(session);
}

int cli_progress_plugged(struct capstan_session *session)
{
    uint64_t started = session->started;
    const struct cli_part *part;
    int done;

    come_back(session);
    done = rpc_poll(session->rpc);
    for (part = session->parts; part->pump != NULL; part++)
        done += part->pump(session);
    done += session->started != started || session->has_cached_answer;
    session->has_cached_answer = false;
    session->turns++;
    session->idle_until_ns = done == 0 ? session->left_ns + CLI_IDLE_NS : 0;
    return done;
}

void cli_turn(struct capstan_session *session, uint64_t until_ns)
{
    if (session->has_cached_answer) {
        session->has_cached_answer = false;
        return;
    }
    if (cli_progress(session) > 0)
        return;
    wait_in_net(session, next_timer(session, until_ns));
}

const char *cli_target_text(const struct capstan_session *session, uint16_t id,
                            char text[CLI_TARGET_TEXT_MAX])
{
    const struct cluster_target *target = cluster_target(session->cluster, id);

    snprintf(text, CLI_TARGET_TEXT_MAX, "target %u (server %s)", id,
             target != NULL ? target->server->name : "unknown");
    return text;
}
