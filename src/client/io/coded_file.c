/* SPDX-License-Identifier: BSD-3-Clause */
#include "client/io/coded_file.h"

#include "base/mem.h"
#include "client/io/silent.h"
#include "client/paths/lookup.h"
#include "client/session/passes.h"
#include "map/slices.h"

#include <stdio.h>
#include <stdlib.h>

#define SUSPECT_NS (60 * NS_PER_SEC)  /* then a failed slice is tried again */
#define DEGRADED_NS (10 * NS_PER_SEC) /* between looks for a rebuilt slice */
#define RENEW_NS (300 * NS_PER_SEC)   /* for passes, and for the reaper */

static void suspect(struct capstan_file *file, uint32_t slices)
{
    if (slices != 0)
        file->coded->suspected_ns = file->session->left_ns;
    file->coded->suspects |= slices;
}

static void let_go_passes(const struct capstan_file *file)
{
    const struct ec_layout *layout = &file->coded->layout;

    for (unsigned i = 0; i < ec_slice_count(layout); i++)
        passes_let_go(file->session->passes, layout->slices[i].object);
}

static void take_record(struct capstan_file *file,
                        const struct ec_record *record)
{
    struct coded_file *coded = file->coded;
    uint32_t kept = 0, lost = record->lost;

    for (unsigned i = 0; i < ec_slice_count(&record->layout); i++) {
        const struct ec_slice *slice = &record->layout.slices[i];
        const struct cluster_target *target =
            slices_target(file->session->cluster, slice->target);

        passes_hold(file->session->passes, slice->object);
        if (slice->object == coded->layout.slices[i].object)
            kept |= 1u << i;
        if (target != NULL && target->slice_state == SLICE_LOST)
            lost |= 1u << i;
    }
    let_go_passes(file);
    coded->layout = record->layout;
    coded->suspects &= kept;
    suspect(file, lost);
}

static int take_answer(void *ctx, const union proto_rep *rep)
{
    const struct proto_rep_ec_get *got = &rep->ec_get;
    struct capstan_file *file = ctx;
    struct ec_record record = {0};

    if (inode_is_coded(&got->inode) &&
        (ec_record_decode(got->record.data, got->record.len, &record) != 0 ||
         record.layout.data_count == 0))
        return -ERR_PROTOCOL;
    file->inode = got->inode;
    take_record(file, &record);
    return 0;
}

int coded_file_ask(struct capstan_file *file, uint64_t age_ns)
{
    struct capstan_session *session = file->session;
    struct coded_file *coded = file->coded;

    if (coded == NULL)
        coded = file->coded = mem_calloc(1, sizeof(*coded));
    else if (!coded->ask.is_done || session->left_ns < coded->asked_ns + age_ns)
        return 0;
    if (coded == NULL)
        return -ENOMEM;
    coded->asks++;
    coded->asked_ns = session->left_ns;
    coded->ask = (struct cli_call){.target = cli_home(session, file->inode.ino),
                                   .opcode = PROTO_OP_ec_get,
                                   .req.ec_get.number = file->inode.ino,
                                   .take = take_answer,
                                   .take_ctx = file};
    cli_call_start(session, &coded->ask, cli_deadline(session));
    return 0;
}

uint32_t coded_file_avoided(struct capstan_file *file, uint32_t failed)
{
    struct capstan_session *session = file->session;
    struct coded_file *coded = file->coded;
    unsigned count =
        session->silent != NULL ? ec_slice_count(&coded->layout) : 0;
    uint32_t avoided = failed;

    for (unsigned i = 0; i < count; i++)
        avoided |= (uint32_t)silent_has(session, coded->layout.slices[i].target)
                   << i;
    if (session->left_ns > coded->suspected_ns + SUSPECT_NS)
        coded->suspects = 0;
    if (coded_may_lose(avoided | coded->suspects))
        avoided |= coded->suspects;
    coded_file_ask(file, avoided != 0 ? DEGRADED_NS : RENEW_NS);
    return avoided;
}

uint32_t coded_file_note(struct capstan_file *file, uint64_t object,
                         const struct rpc_call *call, int rc)
{
    struct capstan_session *session = file->session;
    struct coded_file *coded = file->coded;
    char target[CLI_TARGET_TEXT_MAX];
    int slice = ec_slice_find(&coded->layout, object);

    snprintf(coded->cause, sizeof(coded->cause), "%s: %.100s",
             cli_target_text(session, call->target, target), err_text(rc));
    if (call->epoch == 0 &&
        !slices_is_retired(session->cluster, call->target)) {
        silent_add(session, call->target, object);
        return 0;
    }
    if (slice < 0) /* it has been replaced */
        return 0;
    suspect(file, 1u << slice);
    return 1u << slice;
}

void coded_file_end(struct capstan_file *file)
{
    if (file->coded == NULL)
        return;
    if (cli_is_ours(file->session))
        cli_call_stop(file->session, &file->coded->ask);
    let_go_passes(file);
    free(file->coded);
}
