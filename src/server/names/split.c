/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path:
 *
 * 1. PROBE pings the children's owners, so that a silent one takes no names away.
 * 2. BEGIN makes the part one level deeper, durably, once no name of it is locked.
 *    The entries of the other children cannot change from then on.
 * 3. MOVE, for each child: READ a page of its entries, and PUT it there, durably.
 *    The child counts from its last page on. Then DROP its entries here.
 *
 * From BEGIN on, the directory's requests are parked for PARK_NS at most. Later ones
 * get "busy, later" if their names are still on the way. Inodes stay at their homes.
 *
 * Possible failure modes are:
 *
 * - A child is silent in PROBE, or names stay locked: the split RESTs, and is given up.
 *
 * - A step of MOVE fails: the split WAITs, and reads again which children are pending.
 *   So it does after a restart or a takeover. Pages that come twice do no harm, and a
 *   DROP that a loss of power undoes is repeated.
 */
#include "server/names/split.h"

#include "base/err.h"
#include "base/hash.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/number.h"
#include "meta/names_part.h"
#include "server/names/entry_leases.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <utlist.h>

#define SPLITS_MAX 16u
#define PARKED_MAX 128u
#define PARK_NS (200 * NS_PER_MS)
#define LOCKED_NS NS_PER_MS /* until BEGIN looks again */
#define RETRY_NS NS_PER_SEC

enum split_state {
    SPLIT_PROBE,
    SPLIT_BEGIN,
    SPLIT_MOVE,
    SPLIT_WAIT,
    SPLIT_REST
};

/* The point behind the first `count` names of a place. */
struct cursor {
    uint64_t place;
    unsigned count;
};

/* What one child gets. */
struct move {
    struct names_op op; /* first */
    struct split *split;
    struct rpc_call call;
    struct proto_req_part_put req;
    struct names_range range;
    unsigned child;
    struct cursor next, after_page;
    bool is_dropped;
    struct wire_out out;
    uint8_t page[PROTO_INLINE_MAX];
};

struct split {
    struct names_op op; /* first */
    struct srv_target *target;
    struct split *next;
    enum split_state state;
    struct own_part own;
    struct part whole;        /* as it was before BEGIN */
    struct rpc_request cause; /* has only the creator, for the grants */
    unsigned nrunning;        /* moves, or 1 for `op` */
    int rc;                   /* their first failure */
    uint64_t again_ns;        /* UINT64_MAX: an answer is awaited */
    uint64_t park_ns;         /* until then requests are parked */
    unsigned nparked;
    struct rpc_request *parked[PARKED_MAX];
    struct move moves[PART_CHILDREN];
};

struct splits {
    struct names_op recovery; /* first */
    struct srv_target *target;
    op_fn *serve;
    struct split *all;
    unsigned count, nparked;
    uint64_t recover_ns; /* UINT64_MAX: no look at the store is due */
    bool is_recovering;
    unsigned nfound;
    uint64_t found[SPLITS_MAX];
};

static void enter(struct split *split, enum split_state state);

static uint64_t now_of(const struct split *split)
{
    return clock_now(split->target->clock);
}

/* Return a bit for each child that goes to another target. */
static unsigned leaving_children(const struct part *whole)
{
    return ((1u << part_children(whole)) - 1) &
           ~(1u << part_child_index(whole, whole->owner));
}

/* The states that may follow each state. A new split counts as SPLIT_PROBE. */
static const unsigned successors[] = {
    [SPLIT_PROBE] = 1 << SPLIT_PROBE | 1 << SPLIT_BEGIN | 1 << SPLIT_REST,
    [SPLIT_BEGIN] =
        1 << SPLIT_BEGIN | 1 << SPLIT_MOVE | 1 << SPLIT_WAIT | 1 << SPLIT_REST,
    [SPLIT_MOVE] = 1 << SPLIT_WAIT,
    [SPLIT_WAIT] = 1 << SPLIT_BEGIN,
    [SPLIT_REST] = 0};

/* Assert what holds after each move. During BEGIN the names' thread has `own`. */
static void assert_invariants(const struct split *split)
{
    const struct splits *splits = split->target->splits;
    bool is_paused = split->state == SPLIT_WAIT || split->state == SPLIT_REST;
    unsigned count = 0, nparked = 0;

    /* Either an answer or the timer comes next, so no split hangs. */
    assert((split->nrunning > 0) == (split->again_ns == UINT64_MAX));
    assert(split->nrunning == 0 || !is_paused);
    /* Requests are parked only while names move, and until a deadline. */
    assert(split->nparked == 0 || split->park_ns != 0);
    assert(split->park_ns == 0 || split->state == SPLIT_BEGIN ||
           split->state == SPLIT_MOVE);
    /* The part is one level deeper, and only the other children's names leave. */
    if (split->state == SPLIT_MOVE) {
        assert(split->own.part.depth == split->whole.depth + 1);
        assert(split->own.part.owner == split->whole.owner);
        assert(!(split->own.state.pending & ~leaving_children(&split->whole)));
    }
    for (const struct split *at = splits->all; at != NULL; at = at->next) {
        count++;
        nparked += at->nparked;
    }
    assert(count == splits->count && nparked == splits->nparked);
}

static void unpark(struct split *split)
{
    struct splits *splits = split->target->splits;
    unsigned count = split->nparked;

    splits->nparked -= count;
    split->nparked = 0;
    split->park_ns = 0;
    for (unsigned i = 0; i < count; i++)
        splits->serve(split->target, split->parked[i]);
}

static void end(struct split *split)
{
    struct splits *splits = split->target->splits;

    assert(split->nrunning == 0);
    LL_DELETE(splits->all, split);
    splits->count--;
    unpark(split);
    free(split);
}

/* One of the state's operations has ended. */
static void step_done(struct split *split, int rc)
{
    if (split->target->is_closing)
        return;
    if (split->rc == 0)
        split->rc = rc;
    assert(split->nrunning > 0);
    if (--split->nrunning > 0)
        assert_invariants(split);
    else if (split->state == SPLIT_PROBE)
        enter(split, split->rc == 0 ? SPLIT_BEGIN : SPLIT_REST);
    else if (split->rc != 0)
        enter(split, SPLIT_WAIT);
    else
        end(split);
}

static void submit(struct split *split, struct names_op *op, names_run_fn *run,
                   names_done_fn *done)
{
    op->run = run;
    op->done = done;
    op->is_repeatable = true;
    op->request = &split->cause;
    names_exec_submit(split->target->exec, op);
}

static void call(struct move *move, uint16_t opcode, rpc_done_fn *done)
{
    const struct split *split = move->split;
    struct part child = part_child(&split->whole, move->child);

    move->call = (struct rpc_call){
        .target = fanout_target(&split->own.fanout, child.owner),
        .opcode = opcode,
        .req = (const union proto_req *)&move->req,
        .deadline_ns = now_of(split) + CALL_TIMEOUT_NS,
        .done = done,
        .ctx = move};
    rpc_call_start(split->target->rpc, &move->call);
}

/*
 * MOVE
 */

static void start_read(struct move *move);
static void start_drop(struct move *move);

static void run_drop(struct names_op *op, struct names *names)
{
    struct move *move = (struct move *)op;

    op->rc =
        names_split_drop(names, &move->range, move->child, &move->is_dropped);
    op->is_broken = op->rc != 0;
}

static void dropped(struct names_op *op)
{
    struct move *move = (struct move *)op;

    if (op->rc != 0 || move->is_dropped || move->split->target->is_closing)
        step_done(move->split, op->rc);
    else
        start_drop(move);
}

static void start_drop(struct move *move)
{
    move->op.is_write = true;
    submit(move->split, &move->op, run_drop, dropped);
}

static void put(struct rpc_call *answered, int rc, const union proto_rep *rep)
{
    struct move *move = answered->ctx;

    move->next = move->after_page;
    if (rc != 0 || move->split->target->is_closing)
        step_done(move->split, rc);
    else if (move->req.is_last)
        start_drop(move);
    else
        start_read(move);
}

static bool add_entry(void *ctx, const char *text, size_t len,
                      const struct inode *inode)
{
    struct move *move = ctx;
    const struct name name = {move->range.dir, text, len};
    struct proto_moved entry = {.text = {(const uint8_t *)text, (uint32_t)len},
                                .ino = inode->ino,
                                .type = (uint8_t)inode->type};
    struct cursor at = {hash_place(hash_name(name.parent, text, len)), 1};

    if (at.place == move->after_page.place)
        at.count += move->after_page.count;
    if (at.place != move->next.place || at.count > move->next.count) {
        if (entry_is_leased(inode->type))
            entry_leases_tell(move->split->target->entry_leases, &name, &entry);
        if (!proto_moved_put(&move->out, &entry))
            return false;
    }
    move->after_page = at;
    return true;
}

static void run_read(struct names_op *op, struct names *names)
{
    struct move *move = (struct move *)op;
    const struct names_range rest = {move->range.dir, move->next.place,
                                     move->range.end};
    bool is_end = false;

    move->after_page = (struct cursor){};
    move->out = (struct wire_out){move->page, move->page + sizeof(move->page)};
    op->rc = names_split_list(names, &rest, add_entry, move, &is_end);
    move->req.is_last = is_end;
    move->req.entries =
        (struct proto_bytes){move->page, (uint32_t)(move->out.at - move->page)};
}

static void was_read(struct names_op *op)
{
    struct move *move = (struct move *)op;

    if (op->rc != 0 || move->split->target->is_closing)
        step_done(move->split, op->rc);
    else
        call(move, PROTO_OP_part_put, put);
}

static void start_read(struct move *move)
{
    move->op.is_write = false;
    submit(move->split, &move->op, run_read, was_read);
}

static void start_move(struct split *split, unsigned index)
{
    const struct own_part *own = &split->own;
    struct part child = part_child(&split->whole, index);
    struct move *move = &split->moves[index];

    move->range = (struct names_range){
        own->dir, fanout_first_place(&own->fanout, child.first),
        fanout_first_place(&own->fanout, child.first + child.count)};
    move->next = (struct cursor){.place = move->range.first};
    move->req =
        (struct proto_req_part_put){.dir = own->dir,
                                    .depth = own->state.depth,
                                    .frozen = (uint8_t)own->state.frozen,
                                    .split_ns = own->state.split_ns,
                                    .creator = split->cause.holder};
    split->nrunning++;
    start_read(move);
}

/*
 * PROBE and BEGIN
 */

static void probed(struct rpc_call *answered, int rc,
                   const union proto_rep *rep)
{
    step_done(((struct move *)answered->ctx)->split, rc);
}

/* Without a part to begin with, only read the state. */
static void run_begin(struct names_op *op, struct names *names)
{
    struct split *split = (struct split *)op;
    struct own_part *own = &split->own;

    op->rc = own_part_get(split->target, names, own->dir, own);
    if (op->rc != 0 || split->whole.count == 0 ||
        own->part.depth != split->whole.depth || own->state.pending != 0)
        return;
    op->rc = names_split_begin(names, own->dir, leaving_children(&own->part),
                               clock_wall(split->target->clock));
    op->is_broken = op->rc != 0 && op->rc != -ERR_BUSY;
    if (op->rc == 0)
        op->rc = own_part_get(split->target, names, own->dir, own);
}

/* True if the stored state names children that this part cannot have split off. */
static bool is_damaged(const struct own_part *own)
{
    struct part whole;

    if (own->state.pending == 0 || own->part.depth == 0)
        return own->state.pending != 0;
    whole = part_at(own->fanout.count, own->part.owner, own->part.depth - 1);
    return whole.owner != own->part.owner ||
           (own->state.pending & ~leaving_children(&whole)) != 0;
}

/* After any other failure the split may have begun. */
static void begun(struct names_op *op)
{
    struct split *split = (struct split *)op;

    if (split->target->is_closing)
        return;
    split->nrunning = 0;
    if (op->rc == 0 && is_damaged(&split->own)) {
        log_error(
            "target %u: directory %016llx: the state of its split is damaged",
            split->target->config.target, (unsigned long long)split->own.dir);
        op->rc = -EIO;
    }
    split->rc = op->rc;
    if (op->rc == -ERR_BUSY && now_of(split) < split->park_ns) {
        split->again_ns = now_of(split) + LOCKED_NS;
        assert_invariants(split);
        return;
    }
    if (op->rc == -ERR_BUSY || op->rc == -ERR_NO_PART)
        enter(split, split->whole.count != 0 ? SPLIT_REST : SPLIT_WAIT);
    else if (op->rc != 0)
        enter(split, SPLIT_WAIT);
    else if (split->own.state.pending != 0)
        enter(split, SPLIT_MOVE);
    else
        end(split);
}

static void enter_probe(struct split *split)
{
    for (unsigned i = 0; i < PART_CHILDREN; i++) {
        if (!(leaving_children(&split->whole) >> i & 1))
            continue;
        split->nrunning++;
        call(&split->moves[i], PROTO_OP_ping, probed);
    }
}

static void enter_begin(struct split *split)
{
    if (split->whole.count != 0 && split->park_ns == 0)
        split->park_ns = now_of(split) + PARK_NS;
    split->nrunning = 1;
    split->op.is_write = split->op.wants_sync = true;
    submit(split, &split->op, run_begin, begun);
}

static void enter_move(struct split *split)
{
    const struct own_part *own = &split->own;

    srv_count(split->target, COUNTER_splits, split->whole.count != 0);
    log_debug("target %u: directory %#llx splits to depth %u",
              split->target->config.target, (unsigned long long)own->dir,
              own->part.depth);
    split->whole =
        part_at(own->fanout.count, own->part.owner, own->part.depth - 1);
    for (unsigned i = 0; i < part_children(&split->whole); i++)
        if (own->state.pending >> i & 1)
            start_move(split, i);
}

static void enter_pause(struct split *split)
{
    if (split->state == SPLIT_WAIT && split->whole.count != 0)
        log_debug("target %u: the split of directory %016llx waits: %s",
                  split->target->config.target,
                  (unsigned long long)split->own.dir, err_text(split->rc));
    split->whole.count = 0;
    split->again_ns = now_of(split) + RETRY_NS;
    unpark(split);
}

static void enter(struct split *split, enum split_state state)
{
    static void (*const entries[])(struct split *) = {
        [SPLIT_PROBE] = enter_probe,
        [SPLIT_BEGIN] = enter_begin,
        [SPLIT_MOVE] = enter_move,
        [SPLIT_WAIT] = enter_pause,
        [SPLIT_REST] = enter_pause};

    assert(split->nrunning == 0 && (successors[split->state] >> state & 1));
    split->state = state;
    split->again_ns = UINT64_MAX;
    if (state != SPLIT_WAIT)
        split->rc = 0;
    entries[state](split);
    assert_invariants(split);
}

/*
 * The table.
 */

static struct split *find(const struct splits *splits, uint64_t dir)
{
    struct split *split;

    LL_SEARCH_SCALAR(splits->all, split, own.dir, dir);
    return split;
}

static struct split *add(struct splits *splits, uint64_t dir)
{
    struct split *split =
        splits->count < SPLITS_MAX ? mem_calloc(1, sizeof(*split)) : NULL;

    if (split == NULL)
        return NULL;
    split->target = splits->target;
    split->own.dir = dir;
    for (unsigned i = 0; i < PART_CHILDREN; i++) {
        split->moves[i].split = split;
        split->moves[i].child = i;
    }
    LL_PREPEND(splits->all, split);
    splits->count++;
    return split;
}

void splits_start(struct srv_target *target, const struct own_part *own,
                  uint64_t creator)
{
    struct split *split;

    if (part_is_final(&own->part) || find(target->splits, own->dir) != NULL ||
        (split = add(target->splits, own->dir)) == NULL)
        return;
    split->own = *own;
    split->whole = own->part;
    split->cause.holder = creator;
    enter(split, SPLIT_PROBE);
}

/* Return the splitting directory whose part a request needs, or 0. */
static uint64_t directory_of(const struct rpc_request *request)
{
    struct proto_spot spot;

    if (request->opcode == PROTO_OP_dir_part)
        return request->body.dir_part.dir;
    if (request->opcode == PROTO_OP_entry_lock ||
        request->opcode == PROTO_OP_entry_lock_for)
        return request->body.entry_lock.parent;
    return proto_spot_of(request->opcode, &request->body, &spot) ? spot.dir : 0;
}

/* A parked ENTRY_LOCK could be overtaken by the end of its change. */
bool splits_admit(struct srv_target *target, struct rpc_request *request)
{
    struct splits *splits = target->splits;
    struct split *split =
        splits->all != NULL ? find(splits, directory_of(request)) : NULL;

    if (split == NULL || split->park_ns == 0)
        return true;
    if (request->opcode == PROTO_OP_entry_lock ||
        request->opcode == PROTO_OP_entry_lock_for) {
        rpc_reply(request, -ERR_BUSY, NULL, NULL);
        return false;
    }
    if (split->nparked == PARKED_MAX ||
        splits->nparked >= target->config.limits.requests_max / 4)
        return true;
    split->parked[split->nparked++] = request;
    splits->nparked++;
    assert_invariants(split);
    return false;
}

static bool note_found(void *ctx, uint64_t dir)
{
    struct splits *splits = ctx;

    splits->found[splits->nfound++] = dir;
    return splits->nfound < SPLITS_MAX;
}

static void run_recovery(struct names_op *op, struct names *names)
{
    struct splits *splits = (struct splits *)op;

    splits->nfound = 0;
    op->rc = names_splits(names, note_found, splits);
}

/* The store is looked at again until it has no split left. */
static void recovered(struct names_op *op)
{
    struct splits *splits = (struct splits *)op;
    struct split *split;

    splits->is_recovering = false;
    if (splits->target->is_closing)
        return;
    if (op->rc != 0 || splits->nfound > 0)
        splits->recover_ns = clock_now(splits->target->clock) + RETRY_NS;
    for (unsigned i = 0; op->rc == 0 && i < splits->nfound; i++)
        if (find(splits, splits->found[i]) == NULL &&
            (split = add(splits, splits->found[i])) != NULL)
            enter(split, SPLIT_BEGIN);
}

void splits_recover(struct srv_target *target)
{
    struct splits *splits = target->splits;

    splits->recover_ns = UINT64_MAX;
    if (splits->is_recovering)
        return;
    splits->is_recovering = true;
    splits->recovery =
        (struct names_op){.run = run_recovery, .done = recovered};
    names_exec_submit(target->exec, &splits->recovery);
}

int splits_poll(struct srv_target *target, uint64_t now)
{
    struct split *split, *next;
    int count = 0;

    if (now < splits_next_timer(target))
        return 0;
    if (now >= target->splits->recover_ns)
        splits_recover(target);
    LL_FOREACH_SAFE (target->splits->all, split, next) {
        if (split->park_ns != 0 && now >= split->park_ns) {
            unpark(split);
            if (split->state == SPLIT_BEGIN && split->nrunning == 0)
                enter(split, SPLIT_REST);
            assert_invariants(split);
        }
        if (now >= split->again_ns && split->state == SPLIT_REST)
            end(split);
        else if (now >= split->again_ns)
            enter(split, SPLIT_BEGIN);
        count++;
    }
    return count;
}

uint64_t splits_next_timer(const struct srv_target *target)
{
    uint64_t next = target->splits->recover_ns;

    for (const struct split *at = target->splits->all; at != NULL;
         at = at->next)
        next = least(least(next, at->again_ns),
                     at->park_ns != 0 ? at->park_ns : UINT64_MAX);
    return next;
}

int splits_init(struct srv_target *target, op_fn *serve)
{
    target->splits = mem_calloc(1, sizeof(*target->splits));
    if (target->splits == NULL)
        return -ENOMEM;
    *target->splits = (struct splits){
        .target = target, .serve = serve, .recover_ns = UINT64_MAX};
    return 0;
}

void splits_fini(struct srv_target *target)
{
    struct split *split, *next;

    if (target->splits == NULL)
        return;
    LL_FOREACH_SAFE (target->splits->all, split, next)
        free(split);
    free(target->splits);
}
