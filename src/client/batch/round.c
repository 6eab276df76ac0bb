/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Runs a batch's rounds: starts a window of files, waits for most of them, and
 * fills the window again. So requests leave in bursts, and each has the whole
 * timeout from its own start.
 *
 * Batches consist of ordinary messages, four to six for a new file where one
 * could do. So passes, quotas and copies need nothing new, and any
 * failure can be left to the single call, which names its cause. Servers sync
 * them by one syncfs(2), but only while the machine has few other dirty pages to
 * wait for.
 *
 * Possible failure modes are: a target does not answer (its other files fail at
 * once, and those of other targets go on); a target has lost power between a
 * change and its sync, which its epoch tells (-EIO).
 */
#include "client/batch/round.h"

#include "base/mem.h"
#include "client/io/open_file.h"

#include <stdlib.h>
#include <string.h>

/* Eight threads of a command then fit into the requests that a target serves at once. */
#define WINDOW_A_TARGET 32u

void batch_init(struct batch *batch, struct capstan_session *session,
                struct capstan_batch_file *files, size_t count)
{
    int rc = cli_enter(session);
    size_t active = 0;

    *batch = (struct batch){.session = session};
    for (size_t i = 0; i < count; i++)
        active += files[i].rc == 0;
    if (rc == 0 &&
        (batch->slots = mem_calloc(active + 1, sizeof(*batch->slots))) == NULL)
        rc = -ENOMEM;
    for (size_t i = 0; i < count; i++) {
        if (files[i].rc == 0 && (files[i].rc = rc) == 0)
            batch->slots[batch->count++].file = &files[i];
    }
}

int batch_fini(struct batch *batch)
{
    free(batch->slots);
    if (*batch->timeout == '\0')
        return 0;
    memcpy(batch->session->error, batch->timeout, sizeof(batch->timeout));
    return -ETIMEDOUT;
}

static bool is_silent(const struct batch *batch, uint16_t target)
{
    return (batch->silent[target / 8] >> target % 8 & 1) != 0;
}

/* Set a file's code and close it; save the text of the first timeout. */
static void settle(struct batch *batch, struct batch_slot *slot, int rc)
{
    slot->file->rc = rc;
    if (rc == -ETIMEDOUT && *batch->timeout == '\0')
        memcpy(batch->timeout, batch->session->error, sizeof(batch->timeout));
    capstan_file_close(&slot->opened);
}

static int start_transfer(struct batch_slot *slot)
{
    const struct capstan_run run = {
        .length = slot->file->length, .count = 1, .memory = slot->file->bytes};

    return slot->opened->flags & CAPSTAN_OPEN_WRITE
               ? capstan_file_writev_start(slot->opened, &run, 1,
                                           &slot->request)
               : capstan_file_readv_start(slot->opened, &run, 1,
                                          &slot->request);
}

static void start(struct batch *batch, struct batch_slot *slot,
                  batch_begin_fn *begin)
{
    int rc = slot->file->rc == 0 ? begin(batch, slot) : BATCH_SKIP;

    if (rc == 0 && is_silent(batch, slot->call.target))
        rc = -ETIMEDOUT;
    else if (rc == 0 && slot->opened != NULL)
        rc = start_transfer(slot);
    else if (rc == 0)
        cli_call_start(batch->session, &slot->call,
                       cli_deadline(batch->session));
    slot->is_started = rc == 0;
    if (rc < 0)
        settle(batch, slot, rc);
}

static int await_call(struct batch *batch, struct cli_call *call)
{
    char target[CLI_TARGET_TEXT_MAX];

    if (cli_calls_wait(batch->session, call, 1, call->rpc.deadline_ns, NULL) ==
        -ETIMEDOUT)
        cli_fail_said(batch->session, call->rc, call->rpc.text, "%s",
                      cli_target_text(batch->session, call->target, target));
    cli_weigh_cred(batch->session);
    return call->rc;
}

static void finish(struct batch *batch, struct batch_slot *slot,
                   batch_end_fn *end)
{
    uint16_t target = slot->call.target;
    int rc = slot->request != NULL
                 ? capstan_request_wait(&slot->request, &slot->moved)
                 : await_call(batch, &slot->call);

    if (rc == -ETIMEDOUT)
        batch->silent[target / 8] |= (uint8_t)(1u << target % 8);
    settle(batch, slot, end != NULL ? end(batch, slot, rc) : rc);
}

void batch_round(struct batch *batch, batch_begin_fn *begin, batch_end_fn *end)
{
    unsigned ntargets = batch->session->cluster->ntargets, under_way = 0;
    unsigned window =
        WINDOW_A_TARGET * (ntargets < FANOUT_MAX ? ntargets : FANOUT_MAX);
    size_t next = 0;

    if (batch->count == 0)
        return;
    rpc_set_burst(batch->session->rpc, true);
    for (size_t oldest = 0; oldest < batch->count; oldest++) {
        bool is_filling = under_way <= window / 4;

        for (; is_filling && next < batch->count && under_way < window;
             next++) {
            start(batch, &batch->slots[next], begin);
            under_way += batch->slots[next].is_started;
        }
        if (batch->slots[oldest].is_started) {
            finish(batch, &batch->slots[oldest], end);
            under_way--;
        }
    }
    rpc_set_burst(batch->session->rpc, false);
}

int batch_name(struct batch *batch, const struct batch_slot *slot,
               const char *text, struct cli_name *name_out)
{
    *name_out = (struct cli_name){
        .parent = slot->file->dir, .text = text, .len = strlen(text)};
    if (name_out->len > NAME_LEN_MAX)
        return -ENAMETOOLONG;
    if (*batch->timeout != '\0' && /* it may be asked for the directory */
        is_silent(batch, cli_home(batch->session, slot->file->dir)))
        return -ETIMEDOUT;
    return cli_may_search(batch->session, slot->file->dir,
                          cli_deadline(batch->session), text);
}

int batch_ask_home(struct batch *batch, struct batch_slot *slot, uint64_t ino,
                   uint16_t opcode)
{
    slot->call = (struct cli_call){.target = cli_home(batch->session, ino),
                                   .opcode = opcode};
    return cli_has_home(batch->session, ino) ? 0 : -ESTALE;
}

/*
 * Prepare one OBJ_SYNC for each target, from its first file. A sync of any
 * object also syncs its target's names.
 */
static int begin_sync(struct batch *batch, struct batch_slot *slot)
{
    if (!slot->is_due)
        return BATCH_SKIP;
    for (struct batch_slot *other = slot + 1;
         other < batch->slots + batch->count; other++)
        other->is_due &= other->call.target != slot->call.target;
    slot->call = (struct cli_call){.target = slot->call.target,
                                   .opcode = PROTO_OP_obj_sync,
                                   .req.obj_sync.ino = slot->inode.ino,
                                   .is_done = true,
                                   .rc = -ETIMEDOUT};
    return 0;
}

void batch_sync_names(struct batch *batch)
{
    struct batch_slot *behind = batch->slots + batch->count, *slot, *asker;

    if (batch->count == 0)
        return;
    for (slot = batch->slots; slot < behind; slot++) {
        slot->is_due = slot->file->rc == 0;
        slot->epoch = slot->call.rpc.epoch;
    }
    batch_round(batch, begin_sync, NULL);
    for (asker = batch->slots; asker < behind; asker++)
        for (slot = asker; asker->is_due && slot < behind; slot++)
            if (slot->file->rc == 0 && slot->call.target == asker->call.target)
                slot->file->rc = asker->call.rc != 0 ? asker->call.rc
                                 : asker->call.rpc.epoch != slot->epoch ? -EIO
                                                                        : 0;
}
