/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Records the changes of names in a session's journal. client/resume.c reads them.
 */
#include "client/session/journal.h"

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
