/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Keeps an object's record in the ledger (sums.h) true, and compares the object
 * with it.
 *
 * A record never says more than a loss of power leaves. So it rises after the
 * bytes are durable, and falls, durably, before they are cut. An object that is
 * shorter than its record has therefore lost bytes.
 *
 * A clean header with the object's size proves as much, so loading such an object
 * does not ask the ledger.
 *
 * Possible failure modes are the ledger's: the operation fails with the code.
 */
#include "store/sums/priv.h"

#include "base/err.h"
#include "base/number.h"

bool record_is_known(struct sum_op *op)
{
    const struct sums_ledger *ledger = &op->store->config.ledger;
    struct sum_object *object = op->object;

    if (!object->knows_record)
        object->knows_record = ledger->ctx == nullptr || op->user->is_first ||
                               !ledger->may_have(ledger->ctx, object->ino);
    return object->knows_record;
}

bool record_is_needless(const struct sums_seal *seal,
                        const struct sums_regions *dirty, uint64_t size)
{
    if (seal->state != OBJ_OPEN)
        return seal->state == OBJ_ABSENT || size == seal->size;
    return size > 0 && size == seal->size && !sums_regions_any(dirty);
}

/* A record that was written during a look-up is newer than the answer. */
static void answered(struct obj_io *io)
{
    struct sum_object *object = ((struct sum_transfer *)io)->op->object;

    if (io->verb != OBJ_STAT || !object->knows_record) {
        object->knows_record = io->result >= 0;
        if (io->result >= 0) {
            object->has_record = io->result > 0;
            object->recorded = io->size_out;
        }
    }
    op_transfer_done(io);
}

static void ask(struct sum_op *op, enum obj_verb verb, uint64_t size,
                sum_step_fn *then)
{
    const struct sums_ledger *ledger = &op->store->config.ledger;
    struct obj_io *io = op_transfer(op, verb, 0);

    op->step = then;
    io->offset = size;
    io->done = answered;
    if (ledger->submit(ledger->ctx, io))
        return;
    io->result = -ERR_BUSY;
    obj_line_add(&op->store->ended, io);
}

void record_load(struct sum_op *op, sum_step_fn *then)
{
    if (record_is_known(op))
        then(op);
    else
        ask(op, OBJ_STAT, 0, then);
}

void record_lower(struct sum_op *op, uint64_t size, sum_step_fn *then)
{
    const struct sums_ledger *ledger = &op->store->config.ledger;

    if (ledger->ctx == nullptr || op->object->seal.state == OBJ_ABSENT ||
        (record_is_known(op) && op->object->recorded <= size)) {
        op->object->recorded = least(op->object->recorded, size);
        then(op);
    } else {
        ask(op, OBJ_TRUNCATE, size, then);
    }
}

void record_remove(struct sum_op *op, sum_step_fn *then)
{
    if (record_is_known(op) && !op->object->has_record)
        then(op);
    else
        ask(op, OBJ_DESTROY, 0, then);
}

static void put(struct sums_store *store, struct sum_object *object,
                uint64_t size)
{
    const struct sums_ledger *ledger = &store->config.ledger;

    if (ledger->ctx == nullptr ||
        (object->knows_record && object->has_record &&
         size <= object->recorded) ||
        !ledger->raise(ledger->ctx, object->ino, size))
        return;
    object->knows_record = object->has_record = true;
    object->recorded = size;
}

void record_raise(struct sums_store *store, struct sum_object *object,
                  uint64_t size)
{
    if (size > 0 && !object->is_short && !object->is_lost &&
        object->seal.state != OBJ_ABSENT)
        put(store, object, size);
}

/* True if a loaded object has bytes that only a sync lets the ledger have. */
static bool awaits_sync(const struct sum_object *object)
{
    return object->size > object->recorded && !object->is_short &&
           !record_is_needless(&object->seal, &object->dirty, object->size);
}

/* An empty object gets a record too, so that the next scan passes over it. One
 * that is marked as lost stays so, even if its mark is lost. */
bool record_without_sync(struct sums_store *store, struct sum_object *object)
{
    if (awaits_sync(object))
        return false;
    if (object->seal.size == SUMS_SIZE_LOST)
        put(store, object, SUMS_SIZE_LOST);
    else if (object->seal.state == OBJ_ABSENT ||
             (object->size == 0 && object->has_header))
        put(store, object, 0);
    else
        record_raise(store, object, object->size);
    return true;
}

void record_later(struct sums_store *store, const struct sum_object *object)
{
    const struct sums_ledger *ledger = &store->config.ledger;

    if (ledger->ctx != nullptr && object->is_loaded && !store->is_lost &&
        awaits_sync(object))
        ledger->defer(ledger->ctx, object->ino);
}

void sums_defer_dirty(struct obj_store *base)
{
    struct sums_store *store = (struct sums_store *)base;

    for (const struct sum_object *object = store->dirty; object != nullptr;
         object = object->dirty_next)
        record_later(store, object);
}

void record_doubt(struct sum_object *object, uint64_t size)
{
    object->recorded = greatest(object->recorded, size);
    object->has_no_size = true;
}

void record_set_lost(struct sums_store *store, uint64_t ino, bool is_lost)
{
    const struct sums_ledger *ledger = &store->config.ledger;

    if (ledger->ctx != nullptr)
        ledger->set_lost(ledger->ctx, ino, is_lost);
}
