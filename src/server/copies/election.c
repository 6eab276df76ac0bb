/* SPDX-License-Identifier: BSD-3-Clause */
#include "server/copies/election.h"

#include "base/err.h"
#include "base/log.h"
#include "base/rng.h"
#include "server/copies/backup.h"
#include "server/server.h"

#include <string.h>

#define ASK_NS (200 * NS_PER_MS)
#define VOTE_NS NS_PER_SEC
#define STEP_NS (500 * NS_PER_MS) /* between looks at the clock */
#define WARN_NS (10 * NS_PER_SEC)

static unsigned self_of(const struct election *election)
{
    return election->target->config.copy;
}

static void list_votes(struct election *election)
{
    const struct srv_target *target = election->target;
    const struct cluster_target *copy =
        cluster_target(target->cluster, target->config.target);

    for (; copy != NULL; copy = copy->next)
        if (copy->copy != target->config.copy)
            election->votes[election->nvotes++] =
                (struct vote){.election = election, .self = copy};
}

static void cancel_votes(struct election *election)
{
    for (unsigned i = 0; i < election->nvotes; i++)
        if (election->votes[i].is_asking)
            rpc_call_cancel(election->target->rpc, &election->votes[i].call);
    election->nvotes = 0;
    election->is_voting = false;
}

void election_follow(struct election *election)
{
    cancel_votes(election);
    list_votes(election);
}

int election_open(struct election *election, struct srv_target *target,
                  struct record *record)
{
    const struct copy_state *state = &record->state;
    uint64_t now = clock_now(target->clock);

    *election = (struct election){.target = target,
                                  .record = record,
                                  .seen_ns = now,
                                  .warn_ns = now + WARN_NS};
    /* One that did not serve may have answered a beacon just before it ended.
     */
    if (!state->leads && state->id != 0)
        election->heard_ns = now;
    list_votes(election);
    return target_open_view(target, &election->store, election);
}

void election_close(struct election *election)
{
    cancel_votes(election);
    view_store_close(&election->store);
}

/*
 * Votes.
 */

static void answered(struct rpc_call *call, int rc, const union proto_rep *rep)
{
    struct vote *vote = call->ctx;

    vote->is_asking = false;
    vote->has_answered = rc == 0;
    if (rc == 0)
        vote->said = rep->copy_ask;
    vote->said.synced = (struct proto_bytes){0}; /* the message goes */
}

static void ask(struct vote *vote)
{
    const struct election *election = vote->election;

    vote->is_asking = true;
    vote->req.copy_ask =
        (struct proto_req_copy_ask){.term = election->record->state.view.term};
    vote->call = (struct rpc_call){
        .target = vote->self->id,
        .place = vote->self->copy + 1,
        .opcode = PROTO_OP_copy_ask,
        .req = &vote->req,
        .deadline_ns = clock_now(election->target->clock) + VOTE_NS,
        .done = answered,
        .ctx = vote};
    rpc_call_start(election->target->rpc, &vote->call);
}

/* @return is the round over? All were asked, and answered or stayed silent. */
static bool count_votes(struct election *election)
{
    struct vote *vote = election->votes;
    bool is_over = election->is_voting;

    for (unsigned i = 0; i < election->nvotes; i++, vote++) {
        if (!election->is_voting)
            vote->has_answered = false;
        if (!election->is_voting && !vote->is_asking)
            ask(vote);
        is_over = is_over && !vote->is_asking;
    }
    election->is_voting = !is_over;
    return is_over;
}

/* The copy whose vote makes the answer no, or NULL. */
typedef bool opposes_fn(const struct election *election,
                        const struct vote *vote);

static const struct vote *opponent(const struct election *election,
                                   opposes_fn *opposes)
{
    for (unsigned i = 0; i < election->nvotes; i++)
        if (opposes(election, &election->votes[i]))
            return &election->votes[i];
    return NULL;
}

/* Nobody has served the target, or the registry has forgotten who did. */
static bool opposes_founding(const struct election *election,
                             const struct vote *vote)
{
    const struct copy_state *state = &election->record->state;

    return !vote->has_answered || vote->said.leads ||
           vote->said.term > state->view.term ||
           (state->id == 0 && vote->said.id != 0);
}

/* All copies in sync must have lost power. */
static bool opposes_loss(const struct election *election,
                         const struct vote *vote)
{
    return election->store.now.synced[vote->self->copy] != 0 &&
           (!vote->has_answered || vote->said.leads ||
            (vote->said.has_memory && vote->said.is_whole));
}

static bool serves(const struct election *election, const struct vote *vote)
{
    (void)election;
    return vote->has_answered && vote->said.leads;
}

/*
 * Claims.
 */

static bool is_listed(const struct election *election)
{
    uint64_t id = election->record->state.id;

    return id != 0 && election->store.now.synced[self_of(election)] == id;
}

static void end_order(struct election *election, int rc, const char *text)
{
    union proto_rep rep = {
        .copy_lead = {.term = election->record->state.view.term}};

    if (election->order != NULL)
        rpc_reply(election->order, rc, rc == 0 ? &rep : NULL, text);
    election->order = NULL;
}

/* Changes that were under way may be on some copies only. What the others may
 * lack beside is known to the one that served last; another one goes by the
 * view, in which they had everything. */
static void take_over_lanes(struct election *election)
{
    struct copy_lanes *lanes = election->record->lanes;
    const struct copy_state *state = &election->record->state;
    bool served_last = state->leads && state->view.leader == self_of(election);

    for (unsigned i = 0; i < COPIES_MAX; i++) {
        if (!served_last) {
            lanes_clear(&lanes->of[i].missing);
            lanes->of[i].id = election->before.synced[i];
            lanes->of[i].is_by_view = 1;
        }
        if (!election->has_all)
            lanes->of[i].id = 0;
        flights_lanes(&lanes->flights, &lanes->of[i].missing);
    }
}

static void begin_to_serve(struct election *election)
{
    struct record *record = election->record;
    struct copy_state *state = &record->state;

    take_over_lanes(election);
    state->view = election->store.now;
    flights_end(&record->lanes->flights, flights_start(state->view.term));
    state->machine = record->machine;
    state->is_whole = state->leads = 1;
    if (record_keep(record) != 0) {
        end_order(election, -EIO, "its record cannot be written");
        return;
    }
    election->is_won = true;
    log_info("target %u: this copy serves it, in term %llu",
             election->target->config.target,
             (unsigned long long)state->view.term);
    end_order(election, 0, NULL);
}

static void claimed(struct view_store *store, int rc)
{
    struct election *election = store->ctx;

    election->is_claiming = false;
    if (rc == 0)
        begin_to_serve(election);
}

/* @param epoch   0: unsynced data may be lost.
 * @param synced  ids of the others that are in sync, by number; NULL: none. */
static void claim(struct election *election, uint64_t epoch,
                  const uint64_t *synced)
{
    const struct copy_state *state = &election->record->state;
    const struct view *now = &election->store.now;
    struct view wanted = {.leader = self_of(election), .epoch = epoch};
    uint64_t map = atomic_load(election->target->config.map_version);

    /* In this order: a newer map may have come just now, without this copy. */
    if (atomic_load(&election->target->is_retired))
        return;
    wanted.term =
        (now->term > state->view.term ? now->term : state->view.term) + 1;
    if (epoch == 0)
        wanted.epoch = rng_mix(election->target->config.boot + 1) | 1;
    if (synced != NULL)
        memcpy(wanted.synced, synced, sizeof(wanted.synced));
    for (unsigned i = 0; i < COPIES_MAX; i++) /* it may be gone from the map */
        if (cluster_copy(election->target->cluster,
                         election->target->config.target, i) == NULL)
            wanted.synced[i] = 0;
    wanted.synced[wanted.leader] = state->id;
    election->is_claiming = true;
    election->before = *now;
    election->has_all =
        is_listed(election) && record_is_sound(election->record);
    view_store_claim(&election->store, &wanted, map, claimed);
}

/*
 * Decisions.
 */

/* Its data, if there are any, are those of a target without copies. It gets its
 * id first: a claim may take effect that is never answered. */
static int begin_record(struct record *record, uint64_t boot)
{
    struct copy_state *state = &record->state;

    state->id = rng_mix(boot) | 1;
    state->machine = state->view.epoch = record->machine;
    state->is_whole = state->leads = 1;
    return record_keep(record);
}

/* Nobody else can have served: this copy has done so alone until now, or has
 * begun its record then, and no term since. */
static bool is_founder(const struct election *election)
{
    const struct copy_state *state = &election->record->state;

    return state->id == 0 ? election->target->was_alone
                          : state->leads && state->view.term == 0;
}

static void wait_for(struct election *election, enum proto_copy_wait wait,
                     unsigned copy)
{
    election->wait = wait;
    election->awaited = copy;
}

/* @return does a copy oppose? Then this one waits for it. */
static bool is_opposed(struct election *election, opposes_fn *opposes)
{
    const struct vote *other = opponent(election, opposes);

    if (other != NULL)
        wait_for(election,
                 other->has_answered ? PROTO_COPY_NEWER : PROTO_COPY_SILENT,
                 other->self->copy);
    return other != NULL;
}

static void found(struct election *election)
{
    struct record *record = election->record;
    const struct cluster_target *own = cluster_target(
        election->target->cluster, election->target->config.target);

    if (!is_founder(election)) {
        if (record->state.id != 0 && !record->state.leads) {
            wait_for(election, PROTO_COPY_NEWER, record->state.view.leader);
            return;
        }
        if (record->state.id == 0 && self_of(election) != own->copy) {
            wait_for(election, PROTO_COPY_SILENT, own->copy);
            return;
        }
        if (!count_votes(election) || is_opposed(election, opposes_founding))
            return;
    }
    if (record->state.id == 0 &&
        begin_record(record, election->target->config.boot) != 0)
        return;
    claim(election, record_is_sound(record) ? record->state.view.epoch : 0,
          NULL);
}

/* The others stay in sync, but for the one that is silent, and unless changes
 * were under way. */
static void succeed(struct election *election, bool is_released)
{
    struct flights *flights = &election->record->lanes->flights;
    const struct view *now = &election->store.now;
    struct view next = *now;

    if (!is_released && now->leader != self_of(election))
        next.synced[now->leader] = 0;
    claim(election, now->epoch, flights_any(flights) ? NULL : next.synced);
}

static void obey(struct election *election)
{
    const struct proto_req_copy_lead *req = &election->order->body.copy_lead;
    const struct record *record = election->record;
    bool is_ready = is_listed(election) && record_is_sound(record);
    const struct vote *other;

    if (is_ready &&
        (req->is_released ||
         !election_is_heard(election, clock_now(election->target->clock)))) {
        flights_end(&record->lanes->flights, req->floor);
        succeed(election, req->is_released);
        return;
    }
    if (!req->is_forced && !is_ready) {
        end_order(election, -EINVAL, "this copy is not in sync");
        return;
    }
    if (record->state.id == 0 || !backup_has_names(election->target->backup)) {
        end_order(election, -EINVAL,
                  "this copy was never filled: it has not all names");
        return;
    }
    if (!count_votes(election))
        return;
    other = opponent(election, serves);
    if (other != NULL)
        end_order(election, -EINVAL, "another copy serves the target");
    else if (!election_is_heard(election, clock_now(election->target->clock)))
        claim(election, is_ready ? election->store.now.epoch : 0, NULL);
}

/* Another copy has just begun a term. It opens the target, and will send
 * beacons then. @return is it new to this one? */
static bool has_begun(struct election *election, uint64_t now)
{
    const struct view *view = &election->store.now;

    if (view->leader == self_of(election) || view->term <= election->begun ||
        view->term <= election->record->state.view.term)
        return false;
    election->begun = view->term;
    election->heard_ns = now;
    return true;
}

static void was_read(struct view_store *store, int rc)
{
    struct election *election = store->ctx;
    uint64_t now = clock_now(election->target->clock);

    if (rc != 0)
        return;
    if (election->order != NULL)
        obey(election);
    else if (election_is_heard(election, now) || has_begun(election, now))
        return;
    else if (store->now.term == 0)
        found(election);
    else if (is_listed(election) && record_is_sound(election->record))
        succeed(election, false);
    else if (!is_listed(election) || store->now.leader != self_of(election))
        wait_for(election, PROTO_COPY_NEWER, store->now.leader);
    else if (count_votes(election) && !is_opposed(election, opposes_loss))
        claim(election, 0, NULL);
}

/*
 * A turn.
 */

enum proto_copy_wait election_wait(const struct election *election,
                                   unsigned *awaited_out)
{
    *awaited_out = election->awaited;
    if (election->order != NULL || election->is_claiming || election->is_won ||
        election_is_heard(election, clock_now(election->target->clock)))
        return PROTO_COPY_READY;
    return election->store.error[0] != '\0' ? PROTO_COPY_ETCD : election->wait;
}

static void warn(struct election *election, uint64_t now)
{
    unsigned id = election->target->config.target, awaited;
    enum proto_copy_wait wait = election_wait(election, &awaited);
    const struct cluster_target *other =
        cluster_copy(election->target->cluster, (uint16_t)id, awaited);

    if (now < election->warn_ns)
        return;
    election->warn_ns = now + WARN_NS;
    if (wait == PROTO_COPY_ETCD)
        log_warn("target %u waits: %s", id, election->store.error);
    else if (wait != PROTO_COPY_READY)
        log_warn("target %u waits for the copy on server %s, which %s newer "
                 "data. Start that server, or, if it is lost, use `capstan "
                 "target promote --force %u`",
                 id, other != NULL ? other->server->name : "that it had",
                 wait == PROTO_COPY_NEWER ? "has" : "may have", id);
}

bool election_hear(struct election *election, uint64_t now)
{
    if (election->is_claiming || election->is_won || election->order != NULL)
        return false;
    election->heard_ns = election->seen_ns = now;
    return true;
}

void election_take_order(struct election *election, struct rpc_request *request)
{
    if (election->order != NULL || election->is_won) {
        rpc_reply(request, -ERR_BUSY, NULL, "this copy is about to serve");
        return;
    }
    election->order = request;
    election->next_ns = 0;
}

/* Silence is what this copy has witnessed. A clock that jumps, as after a
 * sleep, says nothing about the others: a jump counts for a step. */
static void note_time(struct election *election, uint64_t now)
{
    if (election->heard_ns != 0 && now > election->seen_ns + STEP_NS)
        election->heard_ns += now - election->seen_ns - STEP_NS;
    election->seen_ns = now;
}

int election_poll(struct election *election, uint64_t now)
{
    int n;

    note_time(election, now);
    n = view_store_poll(&election->store);
    /* The copy that hands over serves nobody until it has an answer. */
    if (atomic_load(&election->target->is_retired) && !election->is_claiming)
        end_order(election, -EINVAL, "this copy is not in the cluster map");
    if (election->is_won || election->store.is_busy ||
        atomic_load(&election->target->is_retired) || now < election->next_ns ||
        (election->order == NULL && election_is_heard(election, now)))
        return n;
    election->next_ns = now + ASK_NS;
    warn(election, now);
    view_store_read(&election->store, was_read);
    return n + 1;
}

uint64_t election_next_timer(const struct election *election)
{
    uint64_t next = election->next_ns, heard;
    uint64_t store = view_store_next_timer(&election->store);

    if (election->is_won || election->store.is_busy ||
        atomic_load(&election->target->is_retired))
        return store;
    heard = election->heard_ns + ELECTION_SILENCE_NS;
    if (election->order == NULL && election->heard_ns != 0 && heard > next)
        next = heard < election->seen_ns + STEP_NS
                   ? heard
                   : election->seen_ns + STEP_NS;
    return next < store ? next : store;
}
