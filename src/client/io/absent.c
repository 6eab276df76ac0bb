/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Readers of an absent file poll, and so learn of the fetch's end up to 250 ms
 * late. A held request would close the session's window to that target for other
 * files, and thousands of ranks would take all its request slots.
 */
#include "client/io/absent.h"

#include "base/number.h"
#include "base/shell.h"
#include "client/paths/lookup.h"

#include <stdio.h>

#define PAUSE_MIN_NS (2 * NS_PER_MS)
#define PAUSE_MAX_NS (250 * NS_PER_MS)
#define GRACE_NS (5 * NS_PER_SEC) /* for a mover to start, or to come back */

struct cli_call cli_want_call(const struct capstan_session *session,
                              uint64_t ino)
{
    return (struct cli_call){.target = cli_home(session, ino),
                             .opcode = PROTO_OP_want,
                             .req.want.ino = ino};
}

static int take_repository(void *ctx, const union proto_rep *rep)
{
    const struct proto_bytes *repository = &rep->want.repository;
    struct cli_want *want = ctx;
    char name[PATH_MAX];

    snprintf(name, sizeof(name), "%.*s", (int)repository->len,
             (const char *)repository->data);
    snprintf(want->text, sizeof(want->text),
             "no mover runs: the file's owner must start `capstan mover "
             "--background %.*s`",
             (int)sizeof(want->text) - 80, SHELL_WORD(name));
    return 0;
}

static void ask(struct capstan_session *session, struct cli_want *want)
{
    want->ask_ns = UINT64_MAX;
    cli_call_start(session, &want->call, cli_deadline(session));
}

void cli_want_start(struct capstan_session *session, struct cli_want *want,
                    uint64_t ino, uint16_t opcode, bool waits)
{
    want->is_active = true;
    want->began_ns = clock_now(session->clock);
    want->unserved_ns = 0;
    want->call = cli_want_call(session, ino);
    want->source = 0;
    want->call.opcode = opcode;
    want->call.req.want.waits = waits;
    want->call.take = take_repository;
    want->call.take_ctx = want;
    ask(session, want);
}

static bool end(struct cli_want *want, int rc, const char *text)
{
    want->is_active = false;
    want->rc = rc;
    if (text != NULL)
        snprintf(want->text, sizeof(want->text), "%s", text);
    return true;
}

/*
 * End the wait for a file that its home reports present; fail if a column has
 * lost it. A release raises the turn before any column learns of it, so a
 * column that lacks the file between two answers of the same turn has lost it.
 */
static bool end_present(struct cli_want *want, const struct inode *inode)
{
    bool is_lost = (inode->state != INODE_SEALED && !want->may_thaw) ||
                   (want->was_present && inode->turn == want->inode.turn &&
                    inode->state == want->inode.state);

    if (is_lost && inode->nlink == 0)
        return end(want, -ESTALE, "");
    if (is_lost)
        return end(want, -EIO,
                   "a target has lost its part of the sealed file: run "
                   "`capstan fsck --repair`");
    want->was_present = true;
    want->inode = *inode;
    return end(want, 0, "");
}

uint64_t cli_want_pause(uint64_t waited_ns)
{
    return least(waited_ns / 8 + PAUSE_MIN_NS, PAUSE_MAX_NS);
}

static bool see_answer(struct capstan_session *session, struct cli_want *want)
{
    const struct cli_call *call = &want->call;
    const struct proto_rep_want *rep = &call->rep.want;
    uint64_t now = clock_now(session->clock);
    uint64_t pause_ns = cli_want_pause(now - want->began_ns);
    char target[CLI_TARGET_TEXT_MAX];

    if (call->rc != 0 && (call->rc != -EAGAIN || !call->req.want.waits))
        return end(want, call->rc,
                   call->rpc.text[0] != '\0'
                       ? call->rpc.text
                       : cli_target_text(session, call->target, target));
    if (call->rc == 0 && inode_is_coded(&rep->inode)) {
        want->inode = rep->inode;
        return end(want, 0, "");
    }
    if (call->rc == 0 && rep->inode.state != INODE_ABSENT)
        return end_present(want, &rep->inode);
    if (call->rc == 0 && call->opcode == PROTO_OP_want_bytes) {
        want->source = call->rep.want_bytes.source;
        want->has_parts = call->rep.want_bytes.has_parts != 0;
    }
    if (!call->req.want.waits || want->source != 0) {
        want->inode = rep->inode;
        return end(want, 0, "");
    }
    if (session->is_stopped != NULL && session->is_stopped())
        return end(want, -ECANCELED, "");
    if (call->rc != 0 || rep->has_mover || call->rpc.tries > 1)
        want->unserved_ns = 0; /* the last: the home may have been away */
    else if (want->unserved_ns >= GRACE_NS)
        return end(want, -EIO, NULL);
    want->unserved_ns += pause_ns; /* not the time: we may have stood still */
    want->ask_ns = now + pause_ns;
    return false;
}

bool cli_want_step(struct capstan_session *session, struct cli_want *want)
{
    uint64_t now = clock_now(session->clock);

    if (want->ask_ns == UINT64_MAX)
        return want->call.is_done && see_answer(session, want);
    if (now >= want->ask_ns) {
        want->call.req.want.waited_ns = now - want->began_ns;
        ask(session, want);
    }
    return false;
}

void capstan_session_set_nowait(struct capstan_session *session, bool is_nowait)
{
    session->is_nowait = is_nowait;
}

void capstan_session_set_resident_only(struct capstan_session *session,
                                       bool is_resident_only)
{
    session->is_resident_only = is_resident_only;
}

void capstan_session_set_stop(struct capstan_session *session,
                              bool (*is_stopped)(void))
{
    session->is_stopped = is_stopped;
}
