/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Orders the operations on an object: decides when each may begin, and ends it.
 *
 * STAT and SYNC go to the store below unchanged: SYNC need not flush the sums,
 * since a dirty region is summed again after a crash.
 *
 * A failed SYNC must not be retried: the kernel reports a write-back error
 * once, and then treats the pages as written. So the object is lost: every
 * later SYNC of it fails too, until it is truncated to 0 or destroyed. The
 * checksums show whether its bytes are intact.
 */
#include "store/sums/priv.h"

#include "base/array.h"
#include "base/err.h"
#include "base/number.h"

#include <errno.h>
#include <utlist.h>

static bool shares_block(const struct obj_io *a, const struct obj_io *b)
{
    uint64_t a_first = a->offset / SUMS_BLOCK;
    uint64_t b_first = b->offset / SUMS_BLOCK;

    return a_first <= (b->offset + b->length - 1) / SUMS_BLOCK &&
           b_first <= (a->offset + a->length - 1) / SUMS_BLOCK;
}

/* True if the verb neither reads nor changes data. */
static bool is_passive(enum obj_verb verb)
{
    return verb == OBJ_STAT || verb == OBJ_SYNC || verb == OBJ_ALLOCATE ||
           verb == OBJ_ADVISE || verb == OBJ_INSPECT;
}

/* True if `later` must wait until `earlier` has ended. */
static bool is_in_the_way(const struct obj_io *earlier,
                          const struct obj_io *later)
{
    const unsigned alone =
        1u << OBJ_TRUNCATE | 1u << OBJ_DESTROY | 1u << OBJ_MARK;
    const unsigned moves = 1u << OBJ_READ | 1u << OBJ_WRITE;
    unsigned both = 1u << earlier->verb | 1u << later->verb;

    if ((both & ~moves) != 0)
        return (both & alone) != 0 || later->verb == OBJ_SYNC;
    return (both & 1u << OBJ_WRITE) != 0 && shares_block(earlier, later);
}

static bool changes(const struct sum_op *op)
{
    return obj_changes(op->user->verb);
}

/*
 * True if an earlier operation blocks this one. The search resumes at
 * op->blocker, so that each earlier one is compared once.
 */
static bool must_wait(struct sum_op *op)
{
    /* Reads by the hundred do not look at each other. */
    if (op->object->nchanging == 0 && op->user->verb != OBJ_SYNC)
        return false;
    while (op->blocker != op && !is_in_the_way(op->blocker->user, op->user))
        op->blocker = op->blocker->next;
    return op->blocker != op;
}

/* Before `op` leaves the list, advance each `blocker` that points to it. */
static void pass_over(struct sum_op *op)
{
    struct sum_op *later;

    if (op->object->nwaiting == 0)
        return;
    for (later = op->next; later != NULL; later = later->next)
        if (later->blocker == op)
            later->blocker = op->next;
}

void header_read_start(struct sum_op *op, sum_step_fn *then)
{
    struct obj_io *io = op_transfer(op, OBJ_READ, 1);

    op->step = then;
    io->length = SUMS_HEADER_SIZE;
    io->memory = op->bounce;
    store_submit(op->store, io);
}

/* End a STAT of an object that lost bytes with its former size, or ERR_LOST. */
static void tell_former_size(struct sum_op *op, uint64_t size)
{
    if (size == SUMS_SIZE_LOST)
        op->rc = -ERR_LOST;
    else
        op->user->size_out = size;
    op_end(op, 0);
}

/*
 * End a STAT of a loaded object that has lost bytes. A question for the state gets
 * the present size, by which fsck mends a sealed file, unless the header shows
 * that the object is open.
 */
static void tell_loss(struct sum_op *op)
{
    const struct sum_object *object = op->object;

    if (op->user->wants_state && !op->user->is_size_only &&
        (object->seal.state != OBJ_OPEN || object->seal.size == 0))
        op_end(op, 0);
    else
        tell_former_size(op, greatest(object->seal.size, object->recorded));
}

/* Begin a STAT or an INSPECT again after a load, which decides on a loss while
 * no write runs. */
static void repeat_loaded(struct sum_op *op)
{
    op->needs_load = true;
    op->is_active = false;
    op->object->nwaiting++;
    object_advance(op->object);
}

static void empty_after_header(struct sum_op *op)
{
    size_t got = op->rc == 0 ? (size_t)op->transfers[0].io.result : 0;
    struct sums_header header;
    uint64_t former;

    op->is_absent =
        sums_header_decode(op->bounce, got, op->object->ino, &header) == 0 &&
        header.seal.state == OBJ_ABSENT;
    if (header_shows_loss(op->bounce, got, op->object->ino, 0, &former))
        tell_former_size(op, former);
    else
        op_end(op, 0);
}

/* Without the record, a load decides: a clean header may do instead. */
static void stat_after_record(struct sum_op *op)
{
    bool is_doubtful = op->rc != 0 || op->user->size_out < op->object->recorded;

    op->rc = 0;
    if (is_doubtful)
        repeat_loaded(op);
    else if (op->user->size_out == 0)
        header_read_start(op, empty_after_header);
    else
        op_end(op, 0);
}

/* Return a size that the object has for sure, as far as memory knows. */
static uint64_t least_size(const struct sum_object *object)
{
    return object->is_loaded && !object->has_no_size ? object->size
                                                     : object->recorded;
}

/* True if the device has less than op->size; the object is in doubt then. */
static bool has_shrunk(struct sum_op *op, uint64_t size)
{
    if (op->needs_load || size >= op->size)
        return false;
    record_doubt(op->object, op->size);
    return true;
}

/*
 * Complete an operation that was passed down. A STAT of an unloaded object also
 * checks the record for a loss. That of an empty one checks the header too, for a
 * loss or a release, since no read would ever find it.
 */
static void pass_done(struct sum_op *op)
{
    struct obj_io *io = &op->transfers[0].io;
    bool is_stat = op->rc == 0 && op->user->verb == OBJ_STAT;

    op->user->size_out = io->size_out;
    op->user->mtime_ns_out = io->mtime_ns_out;
    op->user->allocated_out = io->allocated_out;
    if (is_stat && op->object->is_short)
        tell_loss(op);
    else if (is_stat && has_shrunk(op, io->size_out))
        repeat_loaded(op);
    else if (is_stat && !op->object->is_loaded)
        record_load(op, stat_after_record);
    else
        op_end(op, io->result);
}

static void pass_start(struct sum_op *op)
{
    struct obj_io *io = op_transfer(op, op->user->verb, 0);

    op->step = pass_done;
    op->size = least_size(op->object);
    io->has_file = io->verb == OBJ_ALLOCATE && op->size > 0;
    io->offset = op->user->offset;
    io->length = op->user->length;
    io->spare = op->user->spare;
    store_submit(op->store, io);
}

static void inspect_record(struct sum_op *op)
{
    if (op->rc == 0 && op->size < op->object->recorded)
        repeat_loaded(op);
    else
        op_end(op, 0);
}

/*
 * End an INSPECT: fail it if the checksums' header is damaged or shows lost
 * bytes. A missing one is no damage: the object is new, or was never clean.
 */
static void inspect_done(struct sum_op *op)
{
    size_t got = op->rc == 0 ? (size_t)op->transfers[0].io.result : 0;
    struct sums_header header = {0};
    struct sums_boots boots;
    uint64_t former;

    if (op->rc == 0 && !array_is_zero(op->bounce, got)) {
        op->rc =
            op->user->ino == SUMS_BOOTS_INO
                ? sums_boots_decode(op->bounce, got, &boots)
                : sums_header_decode(op->bounce, got, op->user->ino, &header);
        if (op->rc != 0 && op->rc != -ENOTSUP)
            op->rc = -ERR_CORRUPT;
    }
    /* fsck learns of a sealed object's loss from its state, and may mend it. */
    if (op->rc == 0 && header.seal.state == OBJ_SEALED &&
        !op->user->only_records) {
        op_end(op, 0);
        return;
    }
    if (op->rc == 0 &&
        (op->object->is_short ||
         header_shows_loss(op->bounce, got, op->user->ino, op->size, &former)))
        op->rc = -ERR_LOST;
    if (op->rc != 0 || op->needs_load || op->user->ino == SUMS_BOOTS_INO ||
        record_is_needless(&header.seal, &header.dirty, op->size))
        op_end(op, header.seal.state == OBJ_ABSENT);
    else
        record_load(op, inspect_record);
}

static void inspect_header(struct sum_op *op)
{
    uint64_t size = op->rc == 0 ? op->transfers[0].io.size_out : UINT64_MAX;

    op->rc = 0;
    if (has_shrunk(op, size)) {
        repeat_loaded(op);
        return;
    }
    op->size = size;
    header_read_start(op, inspect_done);
}

static void inspect_start(struct sum_op *op)
{
    op->step = inspect_header;
    op->size = least_size(op->object);
    store_submit(op->store, op_transfer(op, OBJ_STAT, 0));
}

static void stat_start(struct sum_op *op)
{
    const struct sum_object *object = op->object;

    if (!op->user->is_size_only || !object->is_loaded || object->has_no_size ||
        object->is_short) {
        pass_start(op);
        return;
    }
    op->user->size_out = object->size;
    op_end(op, 0);
}

/*
 * The write count of a SYNC that is not remembered, because a write queued
 * behind it may have begun before it and end after it.
 */
#define NO_WRITES UINT64_MAX

static void sync_done(struct sum_op *op)
{
    if (op->rc != 0) {
        object_sync_failed(op);
    } else {
        op->object->synced = op->writes + 1;
        record_raise(op->store, op->object, op->size);
    }
    op_end(op, 0);
}

static void sync_start(struct sum_op *op)
{
    if (op->object->is_lost || op->store->is_lost) {
        op_end(op, -EIO);
        return;
    }
    if (op->user->only_records && record_without_sync(op->store, op->object)) {
        op_end(op, 0);
        return;
    }
    op->step = sync_done;
    op->size = op->object->is_loaded && !op->object->has_no_size
                   ? op->object->size
                   : 0;
    op->writes = op->object->nchanging == 0 ? op->object->writes : NO_WRITES;
    store_submit(op->store, op_transfer(op, OBJ_SYNC, 0));
}

/* Compute the byte range that an operation reads or changes. */
static void range_of(const struct sum_op *op, uint64_t *from, uint64_t *to)
{
    *from = op->user->offset;
    *to = op->user->verb == OBJ_TRUNCATE ? cut_reach(op->object)
                                         : op->user->offset + op->user->length;
}

bool has_active(const struct sum_object *object)
{
    const struct sum_op *op;

    for (op = object->ops; op != NULL; op = op->next)
        if (op->is_active && !is_passive(op->user->verb))
            return true;
    return false;
}

/*
 * True if the object is ready for the operation. Otherwise starts the loading,
 * summing or write intent that it needs, unless a task runs already.
 */
static bool make_ready(struct sum_op *op)
{
    struct sum_object *object = op->object;
    enum obj_verb verb = op->user->verb;
    uint64_t from, to, summed_to;
    int stale;

    if (is_passive(verb) &&
        (object->is_loaded || !(op->user->wants_state || op->needs_load)) &&
        !(object->has_no_size && (object->is_short || op->needs_load)))
        return true;
    if (verb == OBJ_DESTROY)
        return object->task == NULL;
    if (!object->is_loaded || object->has_no_size) {
        if (object->task == NULL && !has_active(object))
            load_start(op);
        return false;
    }
    if (state_refusal(op) != 0)
        return true;
    /* A slice is summed again before its seal, because it never is afterwards. */
    if (verb == OBJ_MARK &&
        !(object->is_slice && op->user->mark == OBJ_END_FETCH))
        return object->task == NULL;
    range_of(op, &from, &to);
    /* A cut needs no sums of the regions that it removes; they stay stale. */
    summed_to = verb == OBJ_TRUNCATE && from < to ? from + 1 : to;
    while ((stale = sums_regions_find(&object->stale, from, summed_to)) >= 0) {
        if (resum_needless(object, (unsigned)stale))
            continue;
        if (object->task == NULL && !has_active(object))
            resum_start(op, (unsigned)stale);
        return false;
    }
    if (verb == OBJ_MARK)
        return object->task == NULL;
    if (verb == OBJ_READ || op->user->is_repair ||
        (!object->is_foreign && !sums_regions_lack(&object->dirty, from, to)))
        return verb != OBJ_TRUNCATE || object->task == NULL;
    if (object->task == NULL)
        intent_start(op, from, to);
    return object->task == NULL;
}

static bool try_begin(struct sum_op *op)
{
    static sum_step_fn *const start[] = {
        [OBJ_READ] = read_start,         [OBJ_WRITE] = write_start,
        [OBJ_STAT] = stat_start,         [OBJ_SYNC] = sync_start,
        [OBJ_TRUNCATE] = truncate_start, [OBJ_DESTROY] = destroy_start,
        [OBJ_ALLOCATE] = pass_start,     [OBJ_ADVISE] = pass_start,
        [OBJ_INSPECT] = inspect_start,   [OBJ_MARK] = mark_start,
    };

    if (op->object->task == op || must_wait(op) || !make_ready(op))
        return false;
    op->is_active = true;
    op->object->nwaiting--;
    op->rc = state_refusal(op);
    if (op->rc != 0)
        op_end(op, 0);
    else
        start[op->user->verb](op);
    return true;
}

/* True for a SYNC that must know the object's size, for the ledger. The bytes may
 * be those of an earlier process. */
static bool syncs_for_record(const struct sum_op *op)
{
    const struct sums_ledger *ledger = &op->store->config.ledger;

    return op->user->verb == OBJ_SYNC &&
           (op->user->only_records ||
            (!op->object->is_loaded && !op->user->is_first &&
             op->user->ino != SUMS_BOOTS_INO && ledger->ctx != NULL &&
             (ledger->may_have(ledger->ctx, op->user->ino) ||
              ledger->is_behind(ledger->ctx))));
}

void op_enter(struct sum_op *op)
{
    struct sum_object *object = op->object;

    op->store->nactive++;
    DL_APPEND(object->ops, op);
    op->blocker = object->ops;
    op->is_absent = false;
    op->needs_load = syncs_for_record(op);
    object->nchanging += changes(op);
    object->nwaiting++;
    try_begin(op);
}

void object_advance(struct sum_object *object)
{
    struct sum_op *op = object->ops;

    while (op != NULL && object->nwaiting > 0) {
        if (!op->is_active && try_begin(op))
            op = object->ops; /* it may have ended, and others with it */
        else
            op = op->next;
    }
}

static void leave(struct sum_op *op, int64_t result)
{
    struct sums_store *store = op->store;
    struct sum_object *object = op->object;

    assert(op->unit == NULL && op->waiting == 0);
    op->user->result = op->rc != 0 ? op->rc : result;
    if (op->user->result < 0 && store->config.others.note_failure != NULL)
        store->config.others.note_failure(store->config.others.ctx,
                                          (int)op->user->result);
    /* A loss of power can bring back a removed object's sums, but no record. */
    if (op->rc == -ERR_LOST &&
        (object->has_record || !op->user->may_be_removed))
        record_set_lost(store, object->ino, true);
    op->user->bad_offset = op->bad_offset;
    op->user->state_out = op->is_absent ? OBJ_ABSENT : state_of(object);
    parts_follow(op);
    obj_line_add(&store->ended, op->user);
    pass_over(op);
    DL_DELETE(object->ops, op);
    object->nchanging -= changes(op);
    if (!op->is_active)
        object->nwaiting--;
    store->nactive--;
    DL_PREPEND(store->ops_free, op); /* its buffer is in the cache */
}

void op_end(struct sum_op *op, int64_t result)
{
    struct sum_object *object = op->object;
    struct sum_op *joined = op->joined, *next;

    riders_fail(op); /* those that were served are gone */
    leave(op, result);
    for (; joined != NULL; joined = next) {
        next = joined->joined;
        joined->rc = op->rc;
        joined->bad_offset = op->bad_offset;
        leave(joined, (int64_t)joined->user->length);
    }
    object_advance(object);
}
