/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Records changes in a session's journal. client/resume.c reads them.
 */
#include "client/session/journal.h"

#include "base/number.h"

#include <assert.h>
#include <errno.h>

/* True for the changes whose repetition would fail, or do more. */
static bool is_recorded(unsigned opcode)
{
    switch (opcode) {
    case PROTO_OP_create:
    case PROTO_OP_mkdir:
    case PROTO_OP_make:
    case PROTO_OP_link:
    case PROTO_OP_unlink:
    case PROTO_OP_rmdir:
    case PROTO_OP_rename:
    case PROTO_OP_xattr_set:
    case PROTO_OP_mkdir_wide:
        return true;
    default:
        return false;
    }
}

void cli_journal_call(struct capstan_session *session, struct cli_call *call)
{
    struct cli_journal *journal = session->journal;
    size_t len;

    call->journal = NULL;
    if (!is_recorded(call->opcode) || journal->state == JOURNAL_DONE)
        return;
    journal->state = JOURNAL_IDLE;
    if (proto_req_encode(call->rpc.opcode, &call->req, journal->request,
                         sizeof(journal->request), &len) != 0)
        return; /* no server takes one of this size */
    journal->len = (uint32_t)len;
    journal->target = call->target;
    journal->opcode = call->rpc.opcode;
    journal->user =
        cli_shows_passes(session) ? session->cred.uid : session->caller.user;
    journal->job = session->caller.job;
    journal->number = rpc_next_number(session->rpc, call->target);
    journal->state = JOURNAL_SENT;
    call->journal = journal;
}

void cli_journal_end(struct cli_call *call, int rc, const union proto_rep *rep)
{
    struct cli_journal *journal = call->journal;
    bool is_create = journal->opcode == PROTO_OP_create ||
                     journal->opcode == PROTO_OP_create_acl;
    bool makes = journal->opcode != PROTO_OP_link &&
                 journal->opcode != PROTO_OP_unlink &&
                 journal->opcode != PROTO_OP_rmdir &&
                 journal->opcode != PROTO_OP_rename &&
                 journal->opcode != PROTO_OP_xattr_set;

    assert(call->rpc.number == journal->number || rc != 0);
    if (rc == -ETIMEDOUT)
        return;
    if (rc != 0 || (is_create && !rep->create.is_new)) {
        journal->state = JOURNAL_IDLE;
        return;
    }
    /* The replies of CREATE, MKDIR and MAKE begin alike. */
    journal->ino = makes ? rep->make.inode.ino : 0;
    journal->state = JOURNAL_DONE;
}

int cli_step_begin(struct capstan_session *session, struct rpc_call *call,
                   uint32_t key, struct cli_step **step_out)
{
    struct cli_journal *journal = session->journal;
    struct cli_step *end = journal->steps + journal->nsteps, *step = end;

    *step_out = NULL;
    for (struct cli_step *at = journal->steps; at < end; at++) {
        if (at->state == STEP_FREE)
            step = at;
        if (at->state == STEP_INHERITED && at->key == key &&
            at->target == call->target && at->opcode == call->opcode) {
            call->epoch = at->epoch;
            return 0;
        }
    }
    if (journal->is_unknown)
        return -ETIMEDOUT;
    if (step == journal->steps + JOURNAL_STEPS_MAX) {
        journal->lacks_step = true;
        return -EAGAIN;
    }
    step->number = rpc_next_number(session->rpc, call->target);
    step->key = key;
    step->target = call->target;
    step->opcode = (uint8_t)call->opcode;
    step->state = STEP_SENT;
    journal->nsteps += step == end;
    *step_out = step;
    return -EAGAIN;
}

void cli_step_end(struct cli_step *step, const struct rpc_call *call, int rc)
{
    assert(call->number == step->number || rc != 0);
    step->epoch = call->epoch;
    if (rc != -ETIMEDOUT)
        step->state = rc == 0 ? STEP_DONE : STEP_FREE;
}

void cli_journal_written(struct cli_journal *journal, uint64_t end)
{
    if (end <= journal->written_end)
        return;
    journal->written_end = end;
    journal->nsteps = 0;
    journal->lacks_step = false;
}

unsigned cli_journal_columns(struct cli_journal *journal, unsigned used)
{
    for (unsigned i = 0; i < journal->nsteps; i++)
        if (journal->steps[i].state == STEP_INHERITED &&
            journal->steps[i].opcode == PROTO_OP_obj_truncate)
            return (unsigned)least(journal->columns, used);
    return journal->columns = (uint8_t)used;
}

/* The reply of ACL_SET begins as that of SETATTR. */
static int take_attributes(void *ctx, const union proto_rep *rep)
{
    struct cli_call *call = ctx;

    call->rep.setattr =
        (struct proto_rep_setattr){rep->getattr.inode, rep->getattr.object_size,
                                   rep->getattr.object_mtime_ns};
    return 0;
}

/* A change of attributes that was made turns into a question for them. */
bool cli_journal_skip(struct capstan_session *session, struct cli_call *call)
{
    const struct proto_req_setattr *set = &call->req.setattr;
    uint32_t key = 0;
    int rc;

    if (call->opcode == PROTO_OP_setattr)
        key = set->valid << 1 | (set->object_ns != 0);
    else if (call->opcode != PROTO_OP_acl_set &&
             call->opcode != PROTO_OP_obj_truncate)
        return false;
    rc = cli_step_begin(session, &call->rpc, key, &call->step);
    if (rc == 0 && call->opcode != PROTO_OP_obj_truncate) {
        call->rpc.opcode = call->opcode = PROTO_OP_getattr;
        call->req.getattr = (struct proto_req_getattr){.ino = set->ino};
        call->take = take_attributes;
        call->take_ctx = call;
        return false;
    }
    if (rc != -EAGAIN)
        cli_call_end(call, rc, &(union proto_rep){});
    return rc != -EAGAIN;
}
