/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Truncate and destroy: alone with their object, so nothing else of it runs.
 *
 * The happy path of a cut: the block in which the object will end is read and
 * compared, its sum computed as it will be; the object is cut; then the sums
 * behind its end are zeros, in memory and on the device, so that they are right
 * for what may be appended. The regions concerned were marked dirty before, and
 * the object's record was lowered.
 *
 * Possible failure modes are: the block does not fit its sum (nothing is cut);
 * a part could not be cut: the regions are stale.
 */
#include "store/sums/priv.h"

#include "base/err.h"

#include <string.h>

static uint64_t kept_units(uint64_t size)
{
    return (size + SUMS_UNIT_DATA - 1) / SUMS_UNIT_DATA;
}

/* A short object has sums behind its end. */
uint64_t cut_reach(const struct sum_object *object)
{
    uint64_t summed = object->nunits * SUMS_UNIT_DATA;

    if (!object->is_short)
        return object->size;
    return summed > object->size ? summed : object->size + 1;
}

static void cut_end(struct sum_op *op)
{
    struct sum_object *object = op->object;

    if (op->unit != NULL)
        unit_unpin(op);
    if (op->rc != 0) {
        sums_regions_add(&object->stale, op->user->offset, op->end);
        object->has_no_size = true;
    } else if (op->user->offset == 0) {
        object_set_lost(op->store, object, false);
    }
    object->is_current = false;
    object_touched(op->store, object);
    op_end(op, 0);
}

/* The bytes are gone; now the sums behind them. */
static void cut_sums(struct sum_op *op)
{
    struct sum_object *object = op->object;
    uint64_t size = op->user->offset;
    unsigned blocks;

    op->step = cut_end;
    if (op->rc != 0) {
        cut_end(op);
        return;
    }
    if (op->unit != NULL) {
        blocks = (unsigned)((size + SUMS_BLOCK - 1) / SUMS_BLOCK -
                            op->unit->index * SUMS_UNIT_BLOCKS);
        if (size % SUMS_BLOCK != 0)
            unit_set(op->unit, blocks - 1, op->sums[0]);
        unit_clear(op->unit, blocks);
        unit_dirty(op->store, op->unit);
    }
    object->size = size;
    units_drop(op->store, object, kept_units(size));
    if (object->nunits > kept_units(size)) {
        object->nunits = kept_units(size);
        op_transfer(op, OBJ_TRUNCATE, 1)->offset =
            sums_end(object->is_near, object->nunits);
        store_submit(op->store, &op->transfers[0].io);
    } else {
        cut_end(op);
    }
}

static void cut_bytes(struct sum_op *op)
{
    struct obj_io *io = op_transfer(op, OBJ_TRUNCATE, 0);

    if (op->object->seal.size > op->user->offset)
        op->object->seal.size = op->user->offset;
    op->object->is_short = false;
    op->step = cut_sums;
    io->offset = op->user->offset;
    io->has_file = io->offset > 0;
    store_submit(op->store, io);
}

static void refuse(struct sum_op *op)
{
    if (op->unit != NULL)
        unit_unpin(op);
    op_end(op, op->rc);
}

static void cut_block_known(struct sum_op *op)
{
    if (op->rc != 0) {
        refuse(op);
        return;
    }
    op->sums[0] = sums_of_block(op->bounce, op->user->offset % SUMS_BLOCK);
    cut_bytes(op);
}

static void cut_block_read(struct sum_op *op)
{
    const struct obj_io *io = &op->transfers[0].io;
    uint64_t size = op->user->offset;

    if (op->rc == 0) {
        memset(op->bounce + io->result, 0, SUMS_BLOCK - (size_t)io->result);
        check_blocks(op, size / SUMS_BLOCK, op->bounce, SUMS_BLOCK);
    }
    if (may_mend(op))
        block_mend(op, size - size % SUMS_BLOCK, op->bounce, cut_block_known);
    else
        cut_block_known(op);
}

/* The unit of the last block that stays, and that block if it is cut. */
static void cut_unit(struct sum_op *op)
{
    uint64_t size = op->user->offset;
    struct obj_io *io;

    op->step = cut_unit;
    if (op->rc != 0) {
        refuse(op);
        return;
    }
    if (!unit_want(op, op->object, (size - 1) / SUMS_UNIT_DATA, UNIT_CHANGE))
        return;
    if (size % SUMS_BLOCK == 0) {
        cut_bytes(op);
        return;
    }
    op->step = cut_block_read;
    io = op_transfer(op, OBJ_READ, 0);
    io->offset = size - size % SUMS_BLOCK;
    io->length = SUMS_BLOCK;
    io->memory = op->bounce;
    store_submit(op->store, io);
}

static void grown(struct sum_op *op)
{
    struct sum_object *object = op->object;

    if (op->rc != 0) {
        object->has_no_size = true;
    } else if (object->size < op->user->offset) {
        object->size = op->user->offset;
        object_touched(op->store, object);
    }
    op_end(op, 0);
}

static void cut_lowered(struct sum_op *op)
{
    if (op->rc != 0)
        refuse(op);
    else if (op->user->offset > 0)
        cut_unit(op);
    else
        cut_bytes(op);
}

void truncate_start(struct sum_op *op)
{
    struct sum_object *object = op->object;
    struct obj_io *io;

    object->writes++;
    op->end = cut_reach(object);
    if (op->user->only_grows && op->user->offset <= object->size) {
        op_end(op, 0);
        return;
    }
    record_set_lost(op->store, object->ino, false);
    if (op->user->offset < op->end) {
        record_lower(op, op->user->offset, cut_lowered);
        return;
    }
    op->step = grown;
    io = op_transfer(op, OBJ_TRUNCATE, 0);
    io->offset = op->user->offset;
    io->has_file = object->size > 0;
    store_submit(op->store, io);
}

/* The object leaves the cache, which removed files would otherwise fill. */
static void destroyed(struct sum_op *op)
{
    struct sums_store *store = op->store;
    struct sum_object *object = op->object;
    bool is_last = op->rc == 0 && object->ops == op && op->next == NULL &&
                   object->task == NULL;

    object_unlist(op->store, object);
    memset(&object->dirty, 0, sizeof(object->dirty));
    memset(&object->stale, 0, sizeof(object->stale));
    object->size = object->nunits = 0;
    object->seal = (struct sums_seal){0};
    object->has_header = object->is_current = object->has_no_size = false;
    object->is_foreign = object->is_short = false;
    object->is_near = true;
    object->is_loaded = op->rc == 0;
    object->recorded = 0;
    if (op->rc == 0) {
        object_set_lost(op->store, object, false);
        record_set_lost(op->store, object->ino, false);
        op->rc = op->ledger_rc;
    }
    op_end(op, 0);
    if (is_last)
        object_drop(store, object);
}

/* A slice that came back after a loss of power would have no orphan, and stay.
 * So would the writes of a stalled worker, if its header came back. */
static void sync_removal(struct sum_op *op)
{
    op->step = destroyed;
    store_submit(op->store, op_transfer(op, OBJ_SYNC, 0));
    store_submit(op->store, op_transfer(op, OBJ_SYNC, 1));
}

static void destroy_header(struct sum_op *op)
{
    op->step = destroyed;
    if (op->rc != 0)
        destroyed(op);
    else
        store_submit(op->store, op_transfer(op, OBJ_DESTROY, 1));
}

/* Only its header keeps the holes of an unfinished fetch from being read. */
static void sync_before_header(struct sum_op *op)
{
    op->step = destroy_header;
    store_submit(op->store, op_transfer(op, OBJ_SYNC, 0));
}

/* True if a loss of power could bring back bytes of an unfinished fetch. */
static bool may_have_gaps(const struct sums_seal *seal,
                          const struct sums_regions *dirty, uint64_t size)
{
    return seal->state == OBJ_ABSENT && (size > 0 || sums_regions_any(dirty));
}

static void destroy_parts(struct sum_op *op, bool keeps_order)
{
    struct sum_object *object = op->object;
    bool has_sums =
        !object->is_loaded || object->has_header || object->nunits > 0;

    units_drop(op->store, object, 0);
    if (keeps_order) {
        op->step = sync_before_header;
        store_submit(op->store, op_transfer(op, OBJ_DESTROY, 0));
        return;
    }
    op->step = op->store->config.is_for_slices ? sync_removal : destroyed;
    store_submit(op->store, op_transfer(op, OBJ_DESTROY, 0));
    if (has_sums)
        store_submit(op->store, op_transfer(op, OBJ_DESTROY, 1));
}

static void size_read(struct sum_op *op)
{
    bool has_bytes = op->rc != 0 || op->transfers[0].io.size_out > 0;

    op->rc = 0;
    destroy_parts(op, has_bytes);
}

/* An object that is not loaded may be absent too, also if its header is unreadable. */
static void header_read(struct sum_op *op)
{
    struct sums_header header = {};
    bool is_unreadable = op->rc != 0;

    if (!is_unreadable)
        sums_header_decode(op->bounce, (size_t)op->transfers[0].io.result,
                           op->object->ino, &header);
    op->rc = 0;
    if (is_unreadable || may_have_gaps(&header.seal, &header.dirty, 0)) {
        destroy_parts(op, true);
    } else if (header.seal.state == OBJ_ABSENT) {
        op->step = size_read;
        store_submit(op->store, op_transfer(op, OBJ_STAT, 0));
    } else {
        destroy_parts(op, false);
    }
}

/* The object goes also if its record stays, since the ledger may need the room.
 * The caller then gets the error, and asks again. */
static void record_removed(struct sum_op *op)
{
    struct sum_object *object = op->object;

    op->ledger_rc = op->rc;
    op->rc = 0;
    if (op->store->config.is_for_slices)
        destroy_parts(op, false);
    else if (object->is_loaded)
        destroy_parts(
            op, may_have_gaps(&object->seal, &object->dirty, object->size));
    else
        header_read_start(op, header_read);
}

void destroy_start(struct sum_op *op)
{
    op->object->writes++;
    record_remove(op, record_removed);
}
