/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: a round renews the leases of one kind. A session that keeps its
 * files reports those that were open at the last round, so a short opening costs
 * no message. Any session holds an open file that it removes itself, until the
 * last close drops that lease.
 *
 * Possible failure modes are: the name was that of another file (it is dropped
 * at once); a program that is not in here for a whole lease (the file goes); a
 * home that does not answer (the close waits a moment for the first one only,
 * the end of the session a little longer for all together; the lease ends).
 */
#include "client/files/orphans.h"

#include "base/mem.h"
#include "base/number.h"
#include "client/files/file.h"
#include "client/files/mount_leases.h"
#include "client/paths/lookup.h"

#include <stdlib.h>
#include <utlist.h>

#define ANSWER_NS (10 * NS_PER_MS) /* between turns while a round is open */
#define CLOSE_NS NS_PER_SEC        /* that a close waits */
#define END_NS (5 * NS_PER_SEC)    /* that the end of a session waits */

static const struct {
    enum cli_inos_what what;
    uint64_t period_ns;
} kinds[CLI_LEASE_KINDS] = {
    [CLI_LEASE_REPORTED] = {CLI_INOS_REPORT, 2 * NS_PER_SEC}, /* within 10 s */
    [CLI_LEASE_HELD] = {CLI_INOS_HOLD, 600 * NS_PER_SEC},     /* within 1 h */
};

static void join_rounds(struct capstan_file *file, enum cli_lease_kind kind,
                        enum keep_state state)
{
    struct cli_round *round = &file->session->keep.rounds[kind];

    file->keep[kind] = state;
    if (round->due_ns == 0)
        round->due_ns = clock_now(file->session->clock) + kinds[kind].period_ns;
}

void capstan_session_keep_files(struct capstan_session *session)
{
    capstan_session_set_mount(session);
    session->keep.is_on = true;
}

void cli_keep_add(struct capstan_file *file)
{
    if (file->session->keep.is_on)
        join_rounds(file, CLI_LEASE_REPORTED, KEEP_YOUNG);
}

bool cli_may_hold(const struct capstan_session *session,
                  const struct cli_name *name)
{
    const struct capstan_file *file;
    uint64_t ino;

    if (session->files == nullptr)
        return false;
    ino = cli_hint_find(session->dirs, name->parent, name->text, name->len);
    DL_SEARCH_SCALAR(session->files, file, inode.ino, ino);
    return ino == 0 || file != nullptr;
}

/* Let one opening of a file renew its hold. @return false if there is none. */
static bool pass_hold(struct capstan_session *session, uint64_t ino)
{
    struct capstan_file *file;

    DL_SEARCH_SCALAR(session->files, file, inode.ino, ino);
    if (file != nullptr)
        join_rounds(file, CLI_LEASE_HELD, KEEP_NAMED);
    return file != nullptr;
}

static void wait_for(struct capstan_lease_call *call, uint64_t until_ns)
{
    while (!cli_lease_call_has_ended(call) &&
           clock_now(call->session->clock) < until_ns)
        cli_turn(call->session, until_ns);
}

/* Drop a hold, and wait for that until `until_ns`. If it fails, the lease ends. */
static void drop(struct capstan_session *session, uint64_t ino,
                 uint64_t until_ns)
{
    struct capstan_lease_call *call =
        cli_inos_start(session, CLI_INOS_DROP, &ino, 1);

    if (call == nullptr)
        return;
    wait_for(call, until_ns);
    if (cli_lease_call_has_ended(call))
        capstan_lease_call_cancel(&call);
    else
        LL_PREPEND(session->keep.drops, call);
}

void cli_hold_begin(struct capstan_session *session, uint64_t ino,
                    uint64_t deadline_ns)
{
    if (!pass_hold(session, ino))
        drop(session, ino, deadline_ns);
}

void cli_hold_end(const struct capstan_file *file)
{
    struct capstan_session *session = file->session;
    struct cli_round *round = &session->keep.rounds[CLI_LEASE_HELD];
    uint64_t now;

    if (file->keep[CLI_LEASE_HELD] == KEEP_NEVER ||
        pass_hold(session, file->inode.ino))
        return;
    now = clock_now(session->clock);
    if (round->call != nullptr) /* its repetition could undo the drop */
        round->due_ns = now;
    capstan_lease_call_cancel(&round->call);
    drop(session, file->inode.ino,
         session->keep.drops == nullptr ? now + CLOSE_NS : 0);
}

/* A round that comes late also names the young files: they may be old by now. */
static void start_round(struct capstan_session *session,
                        enum cli_lease_kind kind, uint64_t now)
{
    struct cli_round *round = &session->keep.rounds[kind];
    bool is_late = now > round->due_ns + kinds[kind].period_ns;
    size_t count = 0, room = 0;
    struct capstan_file *file;
    uint64_t *inos = nullptr;

    capstan_lease_call_cancel(&round->call);
    round->due_ns = 0;
    DL_FOREACH (session->files, file) {
        if (file->keep[kind] == KEEP_NEVER)
            continue;
        if ((file->keep[kind] == KEEP_NAMED || is_late) &&
            mem_reserve(&inos, &room, count + 1, sizeof(*inos)) == 0)
            inos[count++] = file->inode.ino;
        file->keep[kind] = KEEP_NAMED;
        round->due_ns = now + kinds[kind].period_ns;
    }
    if (count > 0)
        round->call = cli_inos_start(session, kinds[kind].what, inos, count);
    free(inos);
}

static uint64_t due_time(const struct cli_round *round)
{
    return round->due_ns != 0 ? round->due_ns : UINT64_MAX;
}

int cli_keep_pump(struct capstan_session *session)
{
    struct capstan_lease_call *call, *next;
    int done = 0;

    LL_FOREACH_SAFE (session->keep.drops, call, next)
        if (cli_lease_call_has_ended(call)) {
            LL_DELETE(session->keep.drops, call);
            capstan_lease_call_cancel(&call);
        }
    for (enum cli_lease_kind kind = 0; kind < CLI_LEASE_KINDS; kind++) {
        struct cli_round *round = &session->keep.rounds[kind];

        if (round->call != nullptr && cli_lease_call_has_ended(round->call))
            capstan_lease_call_cancel(&round->call);
        if (session->left_ns >= due_time(round)) {
            start_round(session, kind, session->left_ns);
            done++;
        }
    }
    return done;
}

uint64_t cli_keep_next_timer(const struct capstan_session *session)
{
    return least(due_time(&session->keep.rounds[CLI_LEASE_REPORTED]),
                 due_time(&session->keep.rounds[CLI_LEASE_HELD]));
}

uint64_t cli_keep_next_turn(const struct capstan_session *session)
{
    const struct cli_round *round = &session->keep.rounds[CLI_LEASE_REPORTED];

    return round->call != nullptr ? session->left_ns + ANSWER_NS
                                  : due_time(round);
}

uint32_t capstan_session_renew(struct capstan_session *session)
{
    const struct cli_round *round = &session->keep.rounds[CLI_LEASE_REPORTED];
    uint64_t now = clock_now(session->clock), next_ns;

    if (!cli_is_ours(session))
        return 0;
    if (round->call != nullptr || now >= due_time(round))
        cli_progress(session);
    next_ns = cli_keep_next_turn(session);
    return next_ns == UINT64_MAX ? 0
                                 : (uint32_t)((next_ns - now) / NS_PER_US) + 1;
}

/* A child leaves its parent's calls alone. */
static void abandon(struct capstan_lease_call **call_p)
{
    if (*call_p != nullptr && !cli_is_ours((*call_p)->session))
        (*call_p)->ncalls = 0;
    capstan_lease_call_cancel(call_p);
}

void cli_keep_abandon(struct capstan_session *session)
{
    uint64_t until_ns = clock_now(session->clock) + END_NS;
    struct capstan_lease_call *call;
    struct capstan_file *file;

    for (enum cli_lease_kind kind = 0; kind < CLI_LEASE_KINDS; kind++) {
        abandon(&session->keep.rounds[kind].call);
        session->keep.rounds[kind].due_ns = 0;
    }
    DL_FOREACH (session->files, file)
        if (file->keep[CLI_LEASE_HELD] != KEEP_NEVER && cli_is_ours(session))
            drop(session, file->inode.ino, 0);
    while ((call = session->keep.drops) != nullptr) {
        session->keep.drops = call->next;
        wait_for(call, cli_is_ours(session) ? until_ns : 0);
        abandon(&call);
    }
}
