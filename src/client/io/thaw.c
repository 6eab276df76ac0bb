/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The client asks the home for a thaw, does what the inode's state in the answer
 * calls for, and asks again:
 *
 *     absent      wait until a mover has fetched the file
 *     sealed      the home has emptied the file, so empty and seal its columns
 *     sealing     open the columns, and tell the home that the thaw is over
 *     writable    done
 *
 * Possible failure modes are: a step fails; another client has gone ahead, so that
 * home or column refuse this turn (the thaw asks anew).
 */
#include "client/io/thaw.h"

#include "base/mem.h"
#include "base/number.h"
#include "client/io/open_file.h"

#include <stdio.h>
#include <stdlib.h>

constexpr unsigned ROUNDS_MAX = 64; /* questions to the home */

static bool end(struct cli_thaw *thaw, int rc, const char *text)
{
    thaw->rc = rc;
    snprintf(thaw->text, sizeof(thaw->text), "%s", text);
    return true;
}

/* @param turn  in which the columns have done their part; or 0. */
static bool ask_home(struct capstan_session *session, struct cli_thaw *thaw,
                     enum proto_tier what, uint32_t turn)
{
    if (++thaw->rounds > ROUNDS_MAX)
        return end(thaw, -EBUSY, "it is evicted again and again");
    thaw->step = THAW_HOME;
    thaw->home = (struct cli_call){
        .target = cli_home(session, thaw->ino),
        .opcode = PROTO_OP_tier_set,
        .req.tier_set = {.ino = thaw->ino, .what = what, .turn = turn}};
    cli_call_start(session, &thaw->home, cli_deadline(session));
    return false;
}

static bool begin(struct capstan_session *session, struct cli_thaw *thaw)
{
    return ask_home(session, thaw,
                    thaw->is_emptying ? PROTO_TIER_EMPTY : PROTO_TIER_THAW, 0);
}

static bool mark_columns(struct capstan_session *session, struct cli_thaw *thaw,
                         enum proto_mark mark)
{
    const struct inode *inode = &thaw->inode;
    unsigned count = layout_columns(&inode->layout);
    int rc = cli_layout_known(session, &inode->layout);

    free(thaw->calls);
    thaw->calls = rc == 0 ? mem_calloc(count, sizeof(*thaw->calls)) : nullptr;
    thaw->ncalls = thaw->calls != nullptr ? count : 0;
    thaw->step = THAW_COLUMNS;
    thaw->mark = mark;
    for (unsigned i = 0; i < thaw->ncalls; i++) {
        thaw->calls[i] = (struct cli_call){
            .target = inode->layout.targets[i],
            .opcode = PROTO_OP_obj_state,
            .req.obj_state = {inode->ino, mark, inode->turn, 0}};
        cli_call_start(session, &thaw->calls[i], cli_deadline(session));
    }
    return thaw->calls == nullptr && end(thaw, rc != 0 ? rc : -ENOMEM, "");
}

static bool see_home(struct capstan_session *session, struct cli_thaw *thaw)
{
    if (thaw->home.rc != 0)
        return end(thaw, thaw->home.rc, thaw->home.rpc.text);
    thaw->inode = thaw->home.rep.tier_set.inode;
    if (thaw->inode.state == INODE_WRITABLE)
        return end(thaw, 0, "");
    if (thaw->inode.state == INODE_SEALED)
        return mark_columns(session, thaw, PROTO_MARK_RELEASE);
    if (thaw->inode.state == INODE_SEALING)
        return mark_columns(session, thaw, PROTO_MARK_THAW);
    thaw->step = THAW_FETCH;
    thaw->want = (struct cli_want){.may_thaw = true};
    cli_want_start(session, &thaw->want, thaw->ino, PROTO_OP_want, true);
    return false;
}

static bool see_columns(struct capstan_session *session, struct cli_thaw *thaw)
{
    bool is_overtaken = false;

    for (unsigned i = 0; i < thaw->ncalls; i++) {
        const struct cli_call *call = &thaw->calls[i];

        if (call->rc != 0 && call->rc != -ESTALE)
            return end(thaw, call->rc, call->rpc.text);
        is_overtaken |= call->rc != 0;
    }
    /* A column that is sealed in this turn already refuses the release. */
    if (thaw->mark == PROTO_MARK_RELEASE)
        return mark_columns(session, thaw, PROTO_MARK_END_FETCH);
    if (is_overtaken)
        return begin(session, thaw);
    return ask_home(session, thaw,
                    thaw->mark == PROTO_MARK_THAW ? PROTO_TIER_END_THAW
                                                  : PROTO_TIER_THAW,
                    thaw->inode.turn);
}

static bool has_answers(struct capstan_session *session, struct cli_thaw *thaw)
{
    if (thaw->step == THAW_FETCH)
        return cli_want_step(session, &thaw->want);
    for (unsigned i = 0; i < thaw->ncalls; i++)
        if (!thaw->calls[i].is_done)
            return false;
    return thaw->step != THAW_HOME || thaw->home.is_done;
}

bool cli_thaw_step(struct capstan_session *session, struct cli_thaw *thaw)
{
    bool is_over = false;

    while (!is_over && has_answers(session, thaw)) {
        if (thaw->step == THAW_HOME)
            is_over = see_home(session, thaw);
        else if (thaw->step == THAW_COLUMNS)
            is_over = see_columns(session, thaw);
        else if (thaw->step == THAW_FETCH && thaw->want.rc != 0)
            is_over = end(thaw, thaw->want.rc, thaw->want.text);
        else
            is_over = begin(session, thaw);
    }
    return is_over;
}

uint64_t cli_thaw_timer(const struct cli_thaw *thaw)
{
    return thaw->step == THAW_FETCH ? thaw->want.ask_ns : UINT64_MAX;
}

void cli_thaw_stop(struct capstan_session *session, struct cli_thaw *thaw)
{
    if (thaw->step == THAW_HOME)
        cli_call_stop(session, &thaw->home);
    if (thaw->step == THAW_FETCH)
        cli_call_stop(session, &thaw->want.call);
    for (unsigned i = 0; i < thaw->ncalls; i++)
        cli_call_stop(session, &thaw->calls[i]);
    free(thaw->calls);
    thaw->calls = nullptr;
    thaw->ncalls = 0;
}

bool cli_thaw_refused(struct capstan_session *session, uint64_t ino,
                      bool is_emptying, const char *what, int *rc_inout)
{
    struct cli_thaw thaw = {.ino = ino, .is_emptying = is_emptying};

    if (*rc_inout != -EPERM)
        return false;
    while (!cli_thaw_step(session, &thaw))
        cli_turn(session, least(cli_thaw_timer(&thaw), cli_deadline(session)));
    cli_thaw_stop(session, &thaw);
    if (thaw.rc != 0 && thaw.rc != -EPERM)
        *rc_inout = cli_fail_said(session, thaw.rc, thaw.text, "%s", what);
    return thaw.rc == 0;
}
