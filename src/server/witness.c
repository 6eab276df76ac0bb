/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: each witness is asked for its record; one that lacks ours
 * gets it. A new store writes to none before all have answered, because the
 * record of an empty directory would make them reject the right disk when it
 * returns. Then the store records that it is in use.
 *
 * A start is counted only after all witnesses have answered; otherwise restarts
 * would catch up with the count of one that objects. They get the count once it
 * is durable.
 *
 * Witnesses need no etcd, and their records are copied and moved with the names.
 * In return, a new cluster serves only when all its servers have started once.
 *
 * Possible failure modes are: a witness does not answer (asked again, for
 * ever); one knows another lineage, or a later start (the target is refused).
 */
#include "server/witness.h"

#include "base/err.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/rng.h"
#include "proto/records.h"
#include "proto/wire.h"
#include "server/server.h"

#include <assert.h>
#include <stdio.h>
#include <string.h>

#define WITNESSES_MAX 6
#define SERVERS_MAX 3 /* of them, chosen for lying on another server */
#define OBJECTION_NS (500 * NS_PER_MS)
#define AGAIN_NEW_NS (100 * NS_PER_MS)
#define AGAIN_NS (30 * NS_PER_SEC)
#define REPLY_NS (100 * NS_PER_MS) /* for an answer to leave before a close */

static_assert(NAMES_SEED_SIZE + 8 == PROTO_RECORD_SIZE, "it is a record");

/*
 * The identity of a name store. A stored one without a record counts as
 * generation 1, and matches any id.
 */
struct lineage {
    uint64_t generation; /* 0: none is known */
    uint64_t id;
    uint64_t is_new; /* in the target's own record: it has served nothing */
    uint64_t starts; /* 0 in a record that was stored without the count */
};

enum step { STEP_ASK, STEP_TELL, STEP_DONE };

struct other {
    struct witness *witness;
    uint16_t id;
    enum step step;
    bool is_calling;
    uint64_t told_starts;
    uint64_t due_ns;
    struct rpc_call call;
    union proto_req req;
    uint8_t record[PROTO_RECORD_SIZE];
};

struct witness {
    struct names_op op; /* first */
    struct srv_target *target;
    struct lineage own;
    struct other others[WITNESSES_MAX];
    unsigned count;
    bool is_keeping;
    bool is_counted;      /* this start */
    bool is_forced;       /* it may lack starts */
    bool is_earlier;      /* the objection is of a later start */
    uint16_t objector;    /* 0: none */
    uint64_t newest;      /* generation that is known of */
    uint64_t hold_ns;     /* a store in use waits until then; 0: not */
    uint64_t overrule_ns; /* it is opened again then; 0: not */
};

/*
 * Return the number of a lineage record: index 0 is our own, else a target id.
 */
static uint64_t number_of(uint16_t index)
{
    return (uint64_t)PROTO_TABLE_WITNESS << 32 | index;
}

static void encode(const struct lineage *lineage, uint8_t at[NAMES_SEED_SIZE])
{
    struct wire_out out = {at, at + NAMES_SEED_SIZE};

    memset(at, 0, NAMES_SEED_SIZE);
    wire_put_u64(&out, lineage->generation);
    wire_put_u64(&out, lineage->id);
    wire_put_u64(&out, lineage->is_new);
    wire_put_u64(&out, lineage->starts);
}

static struct lineage decode(const uint8_t at[NAMES_SEED_SIZE])
{
    struct wire_in in = {at, at + NAMES_SEED_SIZE};
    struct lineage lineage = {0};

    wire_get_u64(&in, &lineage.generation);
    wire_get_u64(&in, &lineage.id);
    wire_get_u64(&in, &lineage.is_new);
    wire_get_u64(&in, &lineage.starts);
    return lineage;
}

/*
 * Build the seed. The clock numbers a later generation: no witness need answer.
 */
void witness_seed(const struct srv_target *target, bool is_forced,
                  struct names_seed *seed_out)
{
    struct lineage lineage = {1, rng_mix(target->config.boot + 2) | 1, 1, 0};
    uint64_t later = clock_wall(target->clock) / NS_PER_SEC + 2;

    if (is_forced || target->overruled != 0) {
        lineage.generation =
            later > target->overruled ? later : target->overruled + 1;
        lineage.is_new = 0;
    }
    seed_out->number = number_of(0);
    seed_out->replaces = target->overruled != 0;
    encode(&lineage, seed_out->value);
}

/* Choosing the witnesses. */

static void add(uint16_t *ids, unsigned *count, uint16_t id)
{
    for (unsigned i = 0; i < *count; i++)
        if (ids[i] == id)
            return;
    ids[(*count)++] = id;
}

/*
 * Choose the witnesses: the next targets on other servers. Since servers
 * change, some more depend on the list of targets alone; these also cover a
 * server of several disks.
 */
static unsigned choose(const struct cluster *cluster, uint16_t self,
                       uint16_t ids[WITNESSES_MAX])
{
    const struct cluster_server *seen[SERVERS_MAX + 1];
    unsigned n = cluster->ntargets, at = 0, count = 0;

    while (cluster->target_ids[at] != self)
        at++;
    seen[0] = cluster->targets[at]->server;
    for (unsigned i = 1; i < n && count < SERVERS_MAX; i++) {
        const struct cluster_target *next = cluster->targets[(at + i) % n];
        unsigned j = 0;

        while (j <= count && seen[j] != next->server)
            j++;
        if (j > count) {
            ids[count++] = next->id;
            seen[count] = next->server;
        }
    }
    if (n > 1) {
        add(ids, &count, cluster->target_ids[(at + 1) % n]);
        add(ids, &count, cluster->target_ids[(at + n / 2) % n]);
        add(ids, &count, cluster->target_ids[(at + n - 1) % n]);
    }
    return count;
}

void witness_follow(struct witness *witness, const struct cluster *next)
{
    uint16_t ids[WITNESSES_MAX];
    unsigned count;

    if (witness == NULL)
        return;
    count = choose(next, witness->target->config.target, ids);
    for (unsigned i = 0; i < WITNESSES_MAX; i++) {
        struct other *other = &witness->others[i];

        if (i < count && other->id == ids[i])
            continue;
        if (other->is_calling)
            rpc_call_cancel(witness->target->rpc, &other->call);
        *other =
            (struct other){.witness = witness, .id = i < count ? ids[i] : 0};
    }
    witness->count = count;
}

int witness_create(struct srv_target *target, const struct names_seed *seed,
                   bool is_forced, struct witness **witness_out)
{
    struct witness *witness = mem_calloc(1, sizeof(*witness));
    uint64_t now_sec = clock_wall(target->clock) / NS_PER_SEC;

    if (witness == NULL)
        return -ENOMEM;
    witness->target = target;
    witness->own = decode(seed->value);
    if (witness->own.generation == 0)
        witness->own.generation = 1;
    witness->newest = witness->own.generation;
    witness->is_forced = is_forced;
    if (is_forced && witness->own.starts < now_sec) /* above any count */
        witness->own.starts = now_sec;
    witness_follow(witness, target->cluster);
    if (target->copies == NULL && witness->count > 0)
        witness->hold_ns = clock_now(target->clock) + OBJECTION_NS;
    *witness_out = witness;
    return 0;
}

void witness_destroy(struct witness **witness_p)
{
    free(*witness_p);
    *witness_p = NULL;
}

/*
 * Requests.
 */

bool witness_admits(const struct witness *witness)
{
    return witness == NULL || (witness->objector == 0 && !witness->own.is_new &&
                               witness->hold_ns == 0);
}

static void say_objection(const struct witness *witness,
                          char text[PROTO_TEXT_MAX])
{
    const struct srv_target *target = witness->target;
    uint16_t id = target->config.target;
    const char *directory =
        cluster_copy(target->config.cluster, id, target->config.copy)
            ->directory;

    if (witness->is_earlier)
        snprintf(text, PROTO_TEXT_MAX,
                 "%.70s is of an earlier time than target %u: restore all "
                 "directories from one backup; to go on with it as it is: "
                 "capstan target promote --force %u",
                 directory, witness->objector, id);
    else
        snprintf(
            text, PROTO_TEXT_MAX,
            "%.70s %s, as target %u knows: mount the right disk and restart "
            "the server; if it is lost: capstan target promote --force %u",
            directory,
            witness->own.is_new ? "is empty, but the target has held data"
                                : "has data that were given up",
            witness->objector, id);
}

static const struct other *first_before(const struct witness *witness,
                                        enum step step)
{
    for (unsigned i = 0; i < witness->count; i++)
        if (witness->others[i].step < step)
            return &witness->others[i];
    return NULL;
}

static void say_wait(const struct witness *witness, char text[PROTO_TEXT_MAX])
{
    const struct other *silent = first_before(witness, STEP_TELL);

    if (silent == NULL || !witness->own.is_new)
        snprintf(text, PROTO_TEXT_MAX, "it is starting");
    else
        snprintf(
            text, PROTO_TEXT_MAX,
            "its directory is empty, and target %u must tell whether it has "
            "held data: start server %.100s",
            silent->id,
            cluster_target(witness->target->config.cluster, silent->id)
                ->server->name);
}

/* Return the target whose lineage this RECORD_PUT stores; else 0. */
static uint16_t told_by(const struct rpc_request *request)
{
    const struct proto_bytes *put = &request->body.record_put.records;
    uint64_t number = 0;

    if (request->opcode == PROTO_OP_record_put && put->len > 0)
        wire_get_u64(&(struct wire_in){put->data, put->data + put->len},
                     &number);
    return number >> 32 == PROTO_TABLE_WITNESS ? (uint16_t)number : 0;
}

/*
 * Schedule a new query of a witness that has sent its own lineage: a new store
 * has lost its record of ours.
 */
static void renew(struct witness *witness, uint16_t id)
{
    for (unsigned i = 0; i < witness->count && !witness->own.is_new; i++)
        if (witness->others[i].id == id && !witness->others[i].is_calling) {
            witness->others[i].step = STEP_ASK;
            witness->others[i].due_ns = 0;
        }
}

/* True for the requests between servers that are served even while refusing. */
static bool is_harmless(const struct rpc_request *request)
{
    if (request->opcode == PROTO_OP_record_get)
        return request->body.record_get.first >> 32 == PROTO_TABLE_WITNESS;
    return request->opcode == PROTO_OP_origin ||
           request->opcode == PROTO_OP_ping ||
           request->opcode == PROTO_OP_copy_ask ||
           request->opcode == PROTO_OP_copy_beacon;
}

static bool is_forcing(const struct rpc_request *request)
{
    return request->opcode == PROTO_OP_copy_lead &&
           request->body.copy_lead.is_forced;
}

static void overrule(struct witness *witness, struct rpc_request *request)
{
    struct srv_target *target = witness->target;
    const union proto_rep rep = {.copy_lead.term =
                                     target->record.state.view.term};

    if (witness->overrule_ns == 0)
        log_warn("target %u goes on with what its directory has, by order",
                 target->config.target);
    witness->overrule_ns = clock_now(target->clock) + REPLY_NS;
    target->overruled = witness->newest;
    rpc_reply(request, 0, &rep, NULL);
}

bool witness_refuse(struct witness *witness, struct rpc_request *request)
{
    char text[PROTO_TEXT_MAX];

    if (witness != NULL && told_by(request) != 0) {
        renew(witness, told_by(request));
        return false;
    }
    if (witness_admits(witness) || is_harmless(request))
        return false;
    if (is_forcing(request) &&
        (witness->objector != 0 || witness->own.is_new)) {
        overrule(witness, request);
    } else if (witness->objector != 0 && witness->overrule_ns == 0) {
        say_objection(witness, text);
        rpc_reply(request, -ERR_CLUSTER, NULL, text);
    } else {
        say_wait(witness, text);
        rpc_reply(request, -ERR_BUSY, NULL, text);
    }
    return true;
}

bool witness_is_overruled(const struct witness *witness)
{
    return witness != NULL && witness->overrule_ns != 0 &&
           clock_now(witness->target->clock) >= witness->overrule_ns;
}

/*
 * Calls.
 */

static bool objects(const struct lineage *known, const struct lineage *own)
{
    if (known->generation != own->generation)
        return known->generation > own->generation;
    return known->id != own->id && (own->is_new || (known->id && own->id));
}

static bool knows_later_start(const struct witness *witness,
                              const struct lineage *known)
{
    return !witness->is_forced &&
           known->generation == witness->own.generation &&
           known->starts > witness->own.starts;
}

/* Return the next step for a witness that has this count of starts. */
static enum step step_after(const struct witness *witness, uint64_t starts)
{
    return witness->is_counted && starts != witness->own.starts ? STEP_TELL
                                                                : STEP_DONE;
}

static void take_record(struct other *other, const struct proto_bytes *record)
{
    struct witness *witness = other->witness;
    struct lineage known = {0};
    char text[PROTO_TEXT_MAX];

    if (record->len == PROTO_RECORD_SIZE)
        known = decode(record->data + sizeof(uint64_t));
    other->step = known.generation == witness->own.generation
                      ? step_after(witness, known.starts)
                      : STEP_TELL;
    if (!objects(&known, &witness->own) &&
        !knows_later_start(witness, &known)) {
        if (other->step == STEP_DONE || !first_before(witness, STEP_TELL))
            witness->hold_ns = 0;
        return;
    }
    if (known.generation > witness->newest)
        witness->newest = known.generation;
    if (witness->objector != 0)
        return;
    witness->objector = other->id;
    witness->is_earlier = !objects(&known, &witness->own);
    say_objection(witness, text);
    log_error("target %u serves nothing: %s", witness->target->config.target,
              text);
}

static void answered(struct rpc_call *call, int rc, const union proto_rep *rep)
{
    struct other *other = call->ctx;
    const struct witness *witness = other->witness;

    other->is_calling = false;
    if (rc != 0)
        other->due_ns = clock_now(witness->target->clock) +
                        (witness->own.is_new ? AGAIN_NEW_NS : AGAIN_NS);
    else if (other->step == STEP_ASK)
        take_record(other, &rep->record_get.records);
    else
        other->step = step_after(witness, other->told_starts);
}

static void start_call(struct other *other)
{
    struct srv_target *target = other->witness->target;
    uint64_t number = number_of(target->config.target);
    struct lineage told = other->witness->own;
    struct wire_out out = {other->record, other->record + PROTO_RECORD_SIZE};

    told.is_new = 0;
    other->told_starts = told.starts =
        other->witness->is_counted ? told.starts : 0;
    wire_put_u64(&out, number);
    encode(&told, out.at);
    if (other->step == STEP_ASK)
        other->req.record_get = (struct proto_req_record_get){number, number};
    else
        other->req.record_put.records =
            (struct proto_bytes){other->record, PROTO_RECORD_SIZE};
    other->call = (struct rpc_call){
        .target = other->id,
        .opcode =
            other->step == STEP_ASK ? PROTO_OP_record_get : PROTO_OP_record_put,
        .req = &other->req,
        .deadline_ns = clock_now(target->clock) + CALL_TIMEOUT_NS,
        .done = answered,
        .ctx = other};
    other->is_calling = true;
    rpc_call_start(target->rpc, &other->call);
}

static bool needs_call(const struct other *other)
{
    const struct witness *witness = other->witness;

    if (other->is_calling || other->step == STEP_DONE || witness->objector != 0)
        return false;
    return other->step == STEP_ASK || !witness->own.is_new ||
           first_before(witness, STEP_TELL) == NULL;
}

static void run_keep(struct names_op *op, struct names *names)
{
    struct lineage in_use = ((const struct witness *)op)->own;
    uint8_t value[NAMES_SEED_SIZE];

    in_use.is_new = 0;
    in_use.starts++;
    encode(&in_use, value);
    op->rc = names_upkeep_put(names, number_of(0), value, sizeof(value));
}

/*
 * Finish storing that the store is in use, and its count of starts. If that
 * write is lost, the witnesses confirm the same lineage once more.
 */
static void kept(struct names_op *op)
{
    struct witness *witness = (struct witness *)op;

    witness->own.is_new = 0;
    witness->hold_ns = 0;
    if (op->rc != 0)
        return;
    witness->own.starts++;
    witness->is_counted = true;
    for (unsigned i = 0; i < witness->count; i++)
        if (witness->others[i].step == STEP_DONE)
            witness->others[i].step = STEP_TELL;
}

static bool may_count(const struct witness *witness)
{
    if (witness->is_keeping || witness->objector != 0)
        return false;
    if (witness->own.is_new)
        return first_before(witness, STEP_DONE) == NULL;
    return witness->is_forced || first_before(witness, STEP_TELL) == NULL;
}

int witness_poll(struct witness *witness, uint64_t now)
{
    int n = 0;

    if (witness == NULL)
        return 0;
    if (now >= witness->hold_ns)
        witness->hold_ns = 0;
    for (unsigned i = 0; i < witness->count; i++)
        if (now >= witness->others[i].due_ns &&
            needs_call(&witness->others[i])) {
            start_call(&witness->others[i]);
            n++;
        }
    if (!may_count(witness))
        return n;
    witness->is_keeping = true;
    witness->op = (struct names_op){
        .run = run_keep, .done = kept, .is_write = true, .wants_sync = true};
    names_exec_submit(witness->target->exec, &witness->op);
    return n + 1;
}

uint64_t witness_next_timer(const struct witness *witness)
{
    uint64_t next = UINT64_MAX;

    if (witness == NULL)
        return next;
    if (witness->overrule_ns != 0)
        return witness->overrule_ns;
    if (witness->hold_ns != 0)
        next = witness->hold_ns;
    for (unsigned i = 0; i < witness->count; i++)
        if (witness->others[i].due_ns < next && needs_call(&witness->others[i]))
            next = witness->others[i].due_ns;
    return next;
}
