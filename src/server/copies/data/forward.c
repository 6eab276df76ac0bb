/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path of a write: it enters its lane, and goes to the engine and to
 * each copy that has joined; when all have answered it leaves the lane and its
 * caller is called back in the next poll. So does a sync. Other changes go to
 * the copies when the engine has made them. A repair asks for the object's time
 * first, and keeps it.
 *
 * Possible failure modes are: the engine fails (the lane counts as missing on
 * the other copies); a copy fails or is silent (it leaves); no memory (the
 * operation fails with -ENOMEM, as the device's).
 */
#include "server/copies/data/forward.h"

#include "base/container.h"
#include "base/crc32c.h"
#include "base/err.h"
#include "base/mem.h"
#include "rpc/stages.h"
#include "server/copies/data/peer_io.h"
#include "server/copies/data/size_check.h"
#include "server/data/data.h"
#include "server/server.h"
#include "store/obj_line.h"
#include "store/sums/format.h"
#include "store/sums/over.h"

#include <assert.h>
#include <string.h>
#include <utlist.h>

#define RMA_FROM 8192u /* bytes; shorter writes ride in the message */
#define QUEUES 8192u   /* of lanes, by number */
#define EMPTIES 8192u  /* remembered */

struct relay;

/* A change on its way to one copy. */
struct forward {
    struct rpc_call call;
    struct proto_req_copy_object req;
    struct relay *change;
    bool is_sent;
};

/* An operation that uses a lane. */
struct relay {
    struct lane_hold hold; /* first */
    struct obj_io io;      /* the engine's */
    struct forwarder *store;
    struct obj_io *user;
    uint64_t number;  /* among all changes */
    unsigned waiting; /* for the engine and for copies */
    struct relay *prev, *next;
    struct forward to[COPIES_MAX]; /* by number of the copy */
    struct net_mr *mr;             /* of its bytes alone, or NULL */
    uint32_t sums[SUMS_UNIT_BLOCKS];
    enum size_use sizes; /* of a STAT */
    struct size_check check;
    bool awaits_copies; /* it has ended here */
};

/* The holders and waiters of the lanes that share one queue. */
struct queue {
    struct lane_hold *head, **end; /* that wait */
    unsigned running;
    enum lane_use use; /* of those that run */
};

struct forwarder {
    struct obj_over over; /* first */
    struct srv_target *target;
    struct copies *copies; /* NULL: there are none yet */
    struct queue queues[QUEUES];
    struct relay *changes, *changes_free; /* by number */
    uint64_t number;                      /* the last one's */
    unsigned nchanges;
    struct obj_line ended;
    struct peer_io peer_io;
    uint64_t empties[EMPTIES]; /* objects that no copy has, by hash */
    uint64_t blanks[EMPTIES];  /* objects without bytes here, likewise */
    bool is_abandoned;
};

static const struct obj_driver forward_driver;

static struct forwarder *store_of(const struct obj_store *base)
{
    assert(base->driver == &forward_driver);
    return (struct forwarder *)base;
}

/*
 * Lanes.
 */

static struct queue *queue_of(struct forwarder *self,
                              const struct lane_hold *hold)
{
    return &self->queues[hold->lane % QUEUES];
}

static bool may_begin(const struct queue *queue, const struct lane_hold *hold)
{
    return queue->running == 0 ||
           (hold->use == queue->use &&
            (hold->use == LANE_CHANGE || hold->use == LANE_LOOK));
}

static void begin(struct queue *queue, struct lane_hold *hold)
{
    queue->running++;
    queue->use = hold->use;
    hold->begin(hold);
}

void lane_enter(struct obj_store *store, struct lane_hold *hold)
{
    struct queue *queue = queue_of(store_of(store), hold);

    hold->next = NULL;
    if (queue->head == NULL && may_begin(queue, hold)) {
        begin(queue, hold);
        return;
    }
    if (queue->head == NULL)
        queue->end = &queue->head;
    *queue->end = hold;
    queue->end = &hold->next;
}

static void advance(struct queue *queue)
{
    struct lane_hold *next;

    while ((next = queue->head) != NULL && may_begin(queue, next)) {
        queue->head = next->next;
        begin(queue, next);
    }
}

void lane_leave(struct obj_store *store, struct lane_hold *hold)
{
    struct queue *queue = queue_of(store_of(store), hold);

    queue->running--;
    advance(queue);
}

void lane_cancel(struct obj_store *store, struct lane_hold *hold)
{
    struct queue *queue = queue_of(store_of(store), hold);
    struct lane_hold **at = &queue->head;

    while (*at != hold)
        at = &(*at)->next;
    *at = hold->next;
    if (hold->next == NULL)
        queue->end = at;
    advance(queue);
}

/*
 * Changes.
 */

static enum lane_use use_of(const struct obj_io *io)
{
    if (io->is_repair)
        return LANE_REPAIR;
    if (io->verb == OBJ_WRITE || io->verb == OBJ_ALLOCATE)
        return LANE_CHANGE;
    return io->verb == OBJ_STAT ? LANE_LOOK : LANE_ALONE;
}

static void answer(struct relay *change)
{
    struct obj_io *user = change->user;

    user->result = change->io.result;
    user->size_out = change->io.size_out;
    user->mtime_ns_out = change->io.mtime_ns_out;
    user->allocated_out = change->io.allocated_out;
    obj_line_add(&change->store->ended, user);
}

static bool are_together(const struct forwarder *self)
{
    return self->copies != NULL && !self->is_abandoned &&
           copies_are_together(self->copies);
}

/*
 * Raise the floor to the oldest running change: all before it have ended on all
 * copies.
 */
static void move_floor(struct forwarder *self)
{
    if (are_together(self))
        in_flight_end(&self->copies->record->lanes->in_flight,
                      self->changes != NULL ? self->changes->number
                                            : self->number + 1);
}

void forward_move_floor(struct obj_store *store)
{
    move_floor(store_of(store));
}

/* Notice an object's first change, if that ends while no answer can leave. */
static void note_birth(struct forwarder *self, const struct obj_io *io)
{
    uint64_t *blank = &self->blanks[hash_ino(io->ino) % EMPTIES];

    if (io->part != 0 || io->verb == OBJ_SYNC)
        return;
    if (io->verb == OBJ_STAT) {
        if (io->result >= 0 && io->size_out == 0)
            *blank = io->ino;
    } else if (*blank == io->ino) {
        *blank = 0;
        if (self->is_abandoned || (self->copies != NULL && !are_together(self)))
            unanswered_add(&self->target->unanswered, io->ino);
    }
}

/* Tell the requests of an object which copy they wait for, if any. */
static void note_awaited(struct forwarder *self, uint64_t ino)
{
    if (self->target->is_closing || self->is_abandoned)
        return;
    for (const struct relay *at = self->changes; at != NULL; at = at->next)
        for (unsigned i = 0;
             at->awaits_copies && at->io.ino == ino && i < COPIES_MAX; i++)
            if (at->to[i].is_sent) {
                stages_await_copy(self->target->rpc, ino, i);
                return;
            }
    stages_leave_copies(self->target->rpc, ino);
}

static void end_change(struct relay *change)
{
    struct forwarder *self = change->store;

    if (change->awaits_copies) {
        change->awaits_copies = false;
        note_awaited(self, change->io.ino);
    }
    if (change->mr != nullptr)
        net_mr_dereg(self->target->net, change->mr);
    note_birth(self, &change->io);
    answer(change);
    DL_DELETE(self->changes, change);
    self->nchanges--;
    move_floor(self);
    lane_leave(&self->over.store, &change->hold);
    change->next = self->changes_free;
    self->changes_free = change;
}

static void part_ended(struct relay *change)
{
    if (--change->waiting == 0)
        end_change(change);
}

static void forwarded(struct rpc_call *call, int rc, const union proto_rep *rep)
{
    struct forward *forward = call->ctx;
    struct relay *change = forward->change;
    struct peer *peer = &change->store->copies->peers[forward - change->to];

    forward->is_sent = false;
    if (rc == 0) {
        peer->space_free = rep->copy_object.space_free;
        peer_confirm(peer, forward->req.mark);
    }
    if (rc == -ENODATA)
        peer_restore(peer, change->io.ino);
    if (rc == -ENOSPC && change->io.verb == OBJ_ALLOCATE)
        change->io.result = rc; /* no byte differs */
    else
        peer_take(peer, rc, call->text);
    part_ended(change);
}

static enum proto_copy_verb verb_of(enum obj_verb verb)
{
    switch (verb) {
    case OBJ_WRITE:
        return PROTO_COPY_WRITE;
    case OBJ_TRUNCATE:
        return PROTO_COPY_TRUNCATE;
    case OBJ_SYNC:
        return PROTO_COPY_SYNC;
    case OBJ_DESTROY:
        return PROTO_COPY_DESTROY;
    default:
        assert(verb == OBJ_ALLOCATE);
        return PROTO_COPY_ALLOCATE;
    }
}

/* True for a write that copies read by RMA: a long one from the target's pool. */
static bool goes_by_rma(const struct srv_target *target,
                        const struct obj_io *io)
{
    const struct pool *pool = &target->data->pool;
    const char *at = io->memory;

    return io->verb == OBJ_WRITE && io->length >= RMA_FROM &&
           at >= pool->base &&
           at < pool->base + pool->nbuffers * pool->buffer_size;
}

/* Open a write's bytes to the copies, where the pool is closed to them.
 * @return as net_mr_reg(). */
static int open_bytes(const struct srv_target *target, const struct obj_io *io,
                      struct net_mr **mr_out)
{
    *mr_out = nullptr;
    if (target->record.file == nullptr || !net_caps(target->net)->pins_memory ||
        !goes_by_rma(target, io))
        return 0;
    return net_mr_reg(target->net, io->memory, io->length, NET_MEM_HOST,
                      NET_REMOTE_READ, mr_out);
}

static void give_bytes(const struct srv_target *target, const struct obj_io *io,
                       struct forward *forward)
{
    struct proto_req_copy_object *req = &forward->req;
    const struct net_mr *own = forward->change->mr;
    struct net_remote remote;

    if (!goes_by_rma(target, io)) {
        assert(io->length <= PROTO_WRITE_INLINE_MAX);
        req->data = (struct proto_bytes){io->memory, (uint32_t)io->length};
        return;
    }
    net_mr_remote(target->net, own != nullptr ? own : target->mr, &remote);
    req->key = remote.key;
    req->addr = remote.addr;
    if (own == nullptr)
        req->addr += (uint64_t)((char *)io->memory - target->data->pool.base);
    req->check = io->sums != NULL
                     ? crc32c_of_blocks(io->sums, io->length / SUMS_BLOCK)
                     : crc32c(0, io->memory, io->length);
    forward->call.offer.key = req->key;
    forward->call.offer.addr = req->addr;
    forward->call.offer.len = io->length;
}

static void forward(struct relay *change, struct peer *peer)
{
    const struct obj_io *io = &change->io;
    struct forward *forward = &change->to[peer->self->copy];

    forward->change = change;
    forward->is_sent = true;
    forward->call = (struct rpc_call){.done = forwarded, .ctx = forward};
    forward->req = (struct proto_req_copy_object){
        .term = peer->copies->record->state.view.term,
        .number = change->number,
        .floor = peer_floor(peer),
        .verb = verb_of(io->verb),
        .part = io->part,
        .is_durable = io->is_durable,
        .makes_file = io->makes_file || io->may_pack || io->is_barrier,
        .ino = io->ino,
        .offset = io->offset,
        .length = io->length,
        .mtime_ns = io->mtime_ns,
    };
    /* A new file would hide the loss of the old one behind holes. */
    if (io->has_file && peer->state == PEER_SYNCED &&
        !dirty_map_has(peer_missing(peer), change->hold.lane))
        forward->req.makes_file = PROTO_COPY_HAS_FILE;
    peer_stamp(peer, &forward->req.mark, &forward->req.confirmed);
    if (io->verb == OBJ_WRITE)
        give_bytes(change->store->target, io, forward);
    forward->call.req = (const union proto_req *)&forward->req;
    change->waiting++;
    srv_count(change->store->target, COUNTER_copied_bytes,
              io->verb == OBJ_WRITE ? io->length : 0);
    peer_call(peer, &forward->call, PROTO_OP_copy_object);
}

static void forward_to_all(struct relay *change)
{
    struct copies *copies = change->store->copies;

    if (copies == NULL || change->store->is_abandoned ||
        change->io.verb == OBJ_STAT)
        return;
    for (unsigned i = 0; i < COPIES_MAX; i++)
        if (is_peer(copies, i) && peer_has_joined(&copies->peers[i]))
            forward(change, &copies->peers[i]);
}

/*
 * True if the change is forwarded in parallel with the local one. A write that
 * creates the file is not: if it failed here, a copy's bytes would make the
 * object look lost.
 */
static bool goes_at_once(const struct obj_io *io)
{
    return io->verb == OBJ_SYNC || (io->verb == OBJ_WRITE && io->has_file);
}

/* A copy that has an object which is lost here must stay in sync, to take over. */
static bool changes_nothing(const struct obj_io *failed)
{
    return failed->verb == OBJ_ALLOCATE || failed->result == -ERR_LOST ||
           (failed->verb == OBJ_TRUNCATE && failed->result == -EFBIG);
}

/*
 * Mark the object dirty for disconnected secondaries, or for all if the local
 * change failed. A missed sync counts too: a fill ends by syncing the object.
 */
static void note_missing(struct relay *change, bool is_failed)
{
    struct copies *copies = change->store->copies;

    if (copies == NULL || change->io.verb == OBJ_STAT ||
        (change->io.verb == OBJ_SYNC && is_failed) || change->io.is_repair)
        return;
    for (unsigned i = 0; i < COPIES_MAX; i++)
        if (is_peer(copies, i) &&
            (is_failed || !peer_has_joined(&copies->peers[i])))
            peer_miss(&copies->peers[i], change->hold.lane);
}

static uint64_t *empty_slot(struct forwarder *self, uint64_t ino)
{
    return &self->empties[hash_ino(ino) % EMPTIES];
}

/* True for a STAT whose object may be lost here, so other copies are asked. */
static bool may_find_loss(struct forwarder *self, const struct obj_io *io)
{
    return io->verb == OBJ_STAT && io->part == 0 && self->copies != NULL &&
           (io->is_short || *empty_slot(self, io->ino) != io->ino);
}

bool forward_is_empty(struct obj_store *store, uint64_t ino)
{
    return *empty_slot(store_of(store), ino) == ino;
}

void forward_doubt_empty(struct obj_store *store)
{
    memset(store_of(store)->empties, 0, sizeof(store_of(store)->empties));
}

static void size_checked(struct size_check *check)
{
    struct relay *change = CONTAINER_OF(check, struct relay, check);

    if (change->sizes == SIZES_COMPARE)
        change->io.result = (check->longer | check->shorter) != 0;
    else if (check->longer != 0 && change->sizes == SIZES_RESTORE &&
             !copies_are_settling(check->copies))
        change->io.result = -ERR_CORRUPT;
    else if (check->longer != 0 || check->is_undecided)
        change->io.result = -ERR_BUSY;
    else if (check->size == 0 && check->compared != 0)
        *empty_slot(change->store, check->ino) = check->ino;
    part_ended(change);
}

static void check_size(struct relay *change)
{
    const struct obj_io *io = &change->io;

    change->check = (struct size_check){
        .copies = change->store->copies,
        .ino = io->ino,
        .size = io->size_out,
        .is_gone = io->is_short || (io->size_out == 0 && io->mtime_ns_out == 0),
        .only_compares = change->sizes == SIZES_COMPARE,
        .done = size_checked};
    size_check_start(&change->check);
}

static void made_here(struct obj_io *io)
{
    struct relay *change = CONTAINER_OF(io, struct relay, io);

    if (io->result >= 0 && (change->sizes != SIZES_IF_EMPTY ||
                            ((io->size_out == 0 || io->is_short) &&
                             may_find_loss(change->store, io)))) {
        check_size(change);
        return;
    }
    if (io->result < 0 && change->store->copies != NULL)
        copies_note_failure(change->store->copies, (int)io->result);
    if (io->result < 0 && !changes_nothing(io))
        note_missing(change, true);
    else if (io->result >= 0 && !goes_at_once(io))
        forward_to_all(change);
    change->awaits_copies = change->waiting > 1;
    if (change->awaits_copies)
        note_awaited(change->store, io->ino);
    part_ended(change);
}

static void take_time(struct obj_io *io)
{
    struct relay *change = CONTAINER_OF(io, struct relay, io);
    uint64_t mtime_ns = io->mtime_ns_out;

    if (io->result < 0) {
        part_ended(change);
        return;
    }
    *io = *change->user;
    io->done = made_here;
    io->mtime_ns = mtime_ns;
    obj_submit(change->store->over.below, io);
}

static void begin_repair(struct relay *change)
{
    change->io.verb = OBJ_STAT;
    change->io.done = take_time;
    change->waiting = 1;
    obj_submit(change->store->over.below, &change->io);
}

/*
 * Snapshot the checksums of a write. They may change in memory while they are
 * written, and all copies must get the same.
 */
static void keep_sums(struct relay *change)
{
    struct obj_io *io = &change->io;

    if (io->verb != OBJ_WRITE || io->part != 1 ||
        io->length > sizeof(change->sums))
        return;
    memcpy(change->sums, io->memory, io->length);
    io->memory = change->sums;
}

static void begin_change(struct lane_hold *hold)
{
    struct relay *change = (struct relay *)hold;
    struct obj_io *io = &change->io;

    if (io->is_repair) {
        begin_repair(change);
        return;
    }
    note_missing(change, false);
    if (obj_changes(io->verb) && *empty_slot(change->store, io->ino) == io->ino)
        *empty_slot(change->store, io->ino) = 0;
    if (change->store->copies != NULL)
        keep_sums(change);
    /* Else old bytes would count as lost here: those of a copy that misses this,
     * or that is put back from a backup. */
    io->makes_file = io->verb == OBJ_TRUNCATE && io->part == 0 &&
                     change->store->copies != NULL;
    if (io->part == 0 && (io->verb == OBJ_WRITE || io->verb == OBJ_TRUNCATE))
        io->mtime_ns = clock_wall(change->store->target->clock);
    change->waiting = 1;
    if (goes_at_once(io))
        forward_to_all(change);
    obj_submit(change->store->over.below, io);
}

static struct relay *take_change(struct forwarder *self)
{
    struct relay *change = self->changes_free;

    if (change == NULL)
        return mem_calloc(1, sizeof(*change));
    self->changes_free = change->next;
    return change;
}

/*
 * True if the operation needs no lane: reads, and a STAT of an idle object that
 * cannot be lost.
 */
static bool goes_through(struct forwarder *self, const struct obj_io *io)
{
    const struct queue *queue = &self->queues[lane_of(io->ino) % QUEUES];

    return io->verb == OBJ_READ || io->verb == OBJ_ADVISE ||
           io->verb == OBJ_INSPECT ||
           (io->verb == OBJ_STAT && queue->running == 0 &&
            !may_find_loss(self, io));
}

static void relay(struct forwarder *self, struct obj_io *io,
                  enum size_use sizes)
{
    struct relay *change = take_change(self);

    if (change == NULL || open_bytes(self->target, io, &change->mr) != 0) {
        free(change);
        io->result = -ENOMEM;
        obj_line_add(&self->ended, io);
        return;
    }
    change->store = self;
    change->user = io;
    change->sizes = sizes;
    change->io = *io;
    change->io.done = made_here;
    change->io.is_size_only =
        false; /* the time tells whether there is a file */
    change->hold = (struct lane_hold){
        .lane = lane_of(io->ino), .use = use_of(io), .begin = begin_change};
    change->number = ++self->number;
    if (self->copies != NULL && io->verb != OBJ_STAT && !io->is_repair)
        in_flight_add(&self->copies->record->lanes->in_flight, change->number,
                      io->ino);
    DL_APPEND(self->changes, change);
    self->nchanges++;
    lane_enter(&self->over.store, &change->hold);
}

static void forward_submit(struct obj_store *base, struct obj_io *io)
{
    struct forwarder *self = store_of(base);

    if (goes_through(self, io))
        obj_submit(self->over.below, io);
    else
        relay(self, io, SIZES_IF_EMPTY);
}

void forward_check_size(struct obj_store *store, struct obj_io *io,
                        enum size_use sizes)
{
    relay(store_of(store), io, sizes);
}

/* Dropping copies. */

static void cancel(struct forwarder *self, struct relay *change, unsigned copy)
{
    struct forward *forward = &change->to[copy];

    if (!forward->is_sent)
        return;
    forward->is_sent = false;
    rpc_call_cancel(self->target->rpc, &forward->call);
    part_ended(change);
}

/*
 * Cancel all changes to the peer. A change that begins in a lane freed by this
 * goes only to the remaining peers, and is at the end of the list.
 */
void forward_drop(struct obj_store *store, struct peer *peer)
{
    struct forwarder *self = store_of(store);
    struct relay *change, *next;

    DL_FOREACH_SAFE (self->changes, change, next) {
        dirty_map_remove(&peer->nearly, change->hold.lane);
        cancel(self, change, peer->self->copy);
    }
}

void forward_abandon(struct obj_store *store)
{
    struct forwarder *self = store_of(store);
    struct relay *change, *next;

    self->is_abandoned = true;
    peer_io_stop(&self->peer_io);
    if (self->copies == NULL)
        return;
    for (unsigned i = 0; i < COPIES_MAX; i++)
        DL_FOREACH_SAFE (self->changes, change, next)
            cancel(self, change, i);
}

struct sums_others forward_others(struct obj_store *store)
{
    return (struct sums_others){.ctx = &store_of(store)->peer_io,
                                .read = peer_io_read,
                                .is_current = peer_io_is_current,
                                .await = peer_io_await,
                                .note_failure = peer_io_note_failure};
}

void forward_attach(struct obj_store *store, struct copies *copies)
{
    struct forwarder *self = store_of(store);

    self->copies = copies;
    if (copies != NULL)
        self->number = in_flight_start(copies->record->state.view.term);
}

struct obj_store *forward_below(struct obj_store *store)
{
    return store_of(store)->over.below;
}

/*
 * The driver.
 */

static int forward_poll(struct obj_store *base)
{
    struct forwarder *self = store_of(base);

    return obj_poll(self->over.below) + peer_io_poll(&self->peer_io) +
           obj_line_call(&self->ended);
}

static unsigned forward_pending(const struct obj_store *base)
{
    const struct forwarder *self = store_of(base);

    return self->nchanges + self->ended.n + obj_pending(self->over.below) +
           !peer_io_is_idle(&self->peer_io);
}

static void forward_close(struct obj_store *base)
{
    struct forwarder *self = store_of(base);
    struct relay *change;

    while (forward_pending(base) > 0)
        forward_poll(base);
    obj_close(self->over.below);
    while ((change = self->changes_free) != NULL) {
        self->changes_free = change->next;
        free(change);
    }
    free(self);
}

/* Report the free space of the fullest copy in sync. */
static int forward_space(struct obj_store *base, uint64_t *total_out,
                         uint64_t *free_out)
{
    struct forwarder *self = store_of(base);
    int rc = obj_space(self->over.below, total_out, free_out);

    for (unsigned i = 0; self->copies != NULL && i < COPIES_MAX; i++)
        if (self->copies->peers[i].state == PEER_SYNCED &&
            self->copies->peers[i].space_free < *free_out)
            *free_out = self->copies->peers[i].space_free;
    return rc;
}

static void forward_fresh(struct obj_store *base, uint64_t ino)
{
    *empty_slot(store_of(base), ino) = ino;
    store_of(base)->blanks[hash_ino(ino) % EMPTIES] = ino;
    obj_fresh(store_of(base)->over.below, ino);
}

static const struct obj_driver forward_driver = {
    .name = "forward",
    .open = obj_over_open,
    .close = forward_close,
    .submit = forward_submit,
    .poll = forward_poll,
    .pending = forward_pending,
    .wait_fd = obj_over_wait_fd,
    .space = forward_space,
    .list = obj_over_list,
    .fresh = forward_fresh,
};

int forward_create(struct obj_store *below, struct srv_target *target,
                   struct obj_store **store_out)
{
    struct forwarder *self = mem_calloc(1, sizeof(*self));

    if (self == NULL)
        return -ENOMEM;
    self->over.store.driver = &forward_driver;
    self->over.below = below;
    self->target = target;
    obj_line_init(&self->ended);
    peer_io_init(&self->peer_io, target);
    *store_out = &self->over.store;
    return 0;
}
