/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Handlers of the messages between copies, at the primary.
 */
#include "base/err.h"
#include "server/copies/copies.h"
#include "server/server.h"

#include <string.h>

void op_copy_ask(struct srv_target *target, struct rpc_request *request)
{
    const struct copy_state *state = &target->record.state;
    union proto_rep rep = {.copy_beacon = {.leads = true,
                                           .has_memory = true,
                                           .is_whole = true,
                                           .is_listed = true}};
    uint8_t ids[PROTO_COPIES_MAX], marks[PROTO_COPIES_MAX];
    uint8_t standings[COPIES_MAX];
    const char *why;
    struct view view;
    uint64_t total;

    record_describe(&target->record, target->config.copy, &rep.copy_ask, marks);
    view =
        target->copies != NULL ? copies_in_sync(target->copies) : state->view;
    rep.copy_ask.synced = record_synced(&view, ids);
    if (target->copies != NULL) {
        why = copies_lack(target->copies);
        if (*why != '\0' && !copies_may_answer(target->copies))
            rep.copy_ask.waits = PROTO_COPY_ETCD;
        rep.copy_ask.why =
            (struct proto_bytes){(const uint8_t *)why, (uint32_t)strlen(why)};
        copies_standings(target->copies, standings);
        rep.copy_ask.standings = (struct proto_bytes){standings, COPIES_MAX};
    }
    if (obj_space(target->objects, &total, &rep.copy_ask.space_free) != 0)
        rep.copy_ask.space_free = 0;
    rpc_reply(request, 0, &rep, NULL);
}

void op_copy_lead(struct srv_target *target, struct rpc_request *request)
{
    union proto_rep rep = {
        .copy_lead = {.term = target->record.state.view.term}};

    if (target->copies == NULL)
        rpc_reply(request, -EINVAL, NULL, "the target has no other copy");
    else if (request->body.copy_lead.to == target->config.copy)
        rpc_reply(request, 0, &rep, NULL); /* it does already */
    else
        copies_hand_over(target->copies, request);
}

/* Refuse a message from a copy that wrongly believes that it is the primary. */
void op_copy_other(struct srv_target *target, struct rpc_request *request)
{
    rpc_reply(request, -ERR_ELSEWHERE, NULL, "this copy serves the target");
}
