/* SPDX-License-Identifier: BSD-3-Clause */
#include "server/copies/election/votes.h"

#include "server/server.h"

#define VALID_NS (5 * NS_PER_SEC) /* of a round, from its beginning */

void votes_open(struct votes *votes, struct srv_target *target)
{
    const struct cluster_target *copy =
        cluster_target(target->cluster, target->config.target);

    *votes = (struct votes){.target = target};
    for (; copy != NULL; copy = copy->next)
        if (copy->copy != target->config.copy)
            votes->list[votes->count++] =
                (struct vote){.votes = votes, .self = copy};
}

void votes_close(struct votes *votes)
{
    for (unsigned i = 0; i < votes->count; i++)
        if (votes->list[i].is_asking)
            rpc_call_cancel(votes->target->rpc, &votes->list[i].call);
    votes->count = 0;
}

static bool is_asking(const struct votes *votes)
{
    for (unsigned i = 0; i < votes->count; i++)
        if (votes->list[i].is_asking)
            return true;
    return false;
}

static void answered(struct rpc_call *call, int rc, const union proto_rep *rep)
{
    struct vote *vote = call->ctx;
    struct votes *votes = vote->votes;

    vote->is_asking = false;
    vote->has_answered = rc == 0;
    votes->has_news = votes->has_begun && !is_asking(votes);
    if (rc != 0)
        return;
    vote->said = rep->copy_ask;
    vote->confirmed =
        marks_decode(&rep->copy_ask.marks, votes->target->config.copy);
}

static void ask(struct vote *vote)
{
    struct srv_target *target = vote->votes->target;

    vote->is_asking = true;
    vote->req.copy_ask =
        (struct proto_req_copy_ask){.term = target->record.state.view.term};
    vote->call =
        (struct rpc_call){.target = vote->self->id,
                          .place = vote->self->copy + 1,
                          .opcode = PROTO_OP_copy_ask,
                          .req = &vote->req,
                          .deadline_ns = clock_now(target->clock) + VOTE_NS,
                          .done = answered,
                          .ctx = vote};
    rpc_call_start(target->rpc, &vote->call);
}

void votes_begin(struct votes *votes)
{
    uint64_t now = clock_now(votes->target->clock);

    if (votes->has_begun && now < votes->begun_ns + VALID_NS)
        return;
    votes->has_begun = true;
    votes->begun_ns = now;
    for (unsigned i = 0; i < votes->count; i++) {
        votes->list[i].has_answered = false;
        if (!votes->list[i].is_asking)
            ask(&votes->list[i]);
    }
}

void votes_forget(struct votes *votes)
{
    votes->has_begun = false;
}

bool votes_count(struct votes *votes)
{
    votes_begin(votes);
    votes->has_begun = is_asking(votes);
    return !votes->has_begun;
}

bool votes_take_news(struct votes *votes)
{
    bool has_news = votes->has_news;

    votes->has_news = false;
    return has_news;
}

uint64_t votes_latest_term(const struct votes *votes)
{
    uint64_t term = 0;

    for (unsigned i = 0; i < votes->count; i++)
        mark_raise(&term, votes->list[i].said.term);
    return term;
}
