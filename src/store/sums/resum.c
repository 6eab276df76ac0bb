/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Recomputes the checksums of a stale region from its data. One region at a
 * time, because there is one buffer; regions that share a bit count as one.
 *
 * What has changed since the sums were kept was written, or is damaged. Where
 * another place has every change, it is asked for the sums of its blocks. If a
 * block there fits the old sum and the one here does not, the one here is
 * damaged, or belongs to a write that never ended: it is taken from there. But
 * zeros are never taken: a place that has lost the object shows zeros too.
 *
 * Long holes are skipped, since a sparse object may have terabytes of them. A unit
 * is skipped only if its bytes and its sums are both holes, and so agree already.
 *
 * Possible failure modes are the device's: the operation that came for it fails
 * with the code, the region stays stale, and the next one tries again.
 */
#include "store/sums/priv.h"

#define HOLE_UNITS_MIN 4u /* a shorter hole is read */

/*
 * End a region's recomputation; on success it is no longer stale. Throughout,
 * op->index is the unit, and op->at the region.
 */

static void resum_end(struct sum_op *op)
{
    struct sums_store *store = op->store;
    struct sum_object *object = op->object;
    unsigned region = (unsigned)op->at;

    if (op->unit != NULL)
        unit_unpin(op);
    store->resum.op = NULL;
    if (op->rc == 0) {
        object->stale.word[region / 64] &= ~(1ull << region % 64);
        object->is_current = false;
        object_touched(store, object);
    }
    task_settle(op);
    wake_all(&store->resum.waiting);
}

/* Return the index of the first unit beyond both the data and the checksums. */
static uint64_t units_end(const struct sum_object *object)
{
    uint64_t end = (object->size + SUMS_UNIT_DATA - 1) / SUMS_UNIT_DATA;

    return end < object->nunits ? object->nunits : end;
}

/* Move on to a unit of the region. @return false if none is left. */
static bool find_unit(struct sum_op *op)
{
    op->index = sums_region_next((unsigned)op->at, op->index);
    return op->index < units_end(op->object);
}

static void resum_next(struct sum_op *op);

/* Ask where a part of the object has data again, from `offset` on. */
static void find_data(struct sum_op *op, uint8_t part, uint64_t offset,
                      sum_step_fn *then)
{
    struct obj_io *io = op_transfer(op, OBJ_READ, part);

    op->step = then;
    io->offset = offset - 1;
    io->length = 1;
    io->memory = op->store->resum.buffer;
    io->finds_data = true;
    store_submit(op->store, io);
}

/* Skip to where the bytes or the sums go on, whichever comes first. */
static void sums_found(struct sum_op *op)
{
    uint64_t offset = obj_next_data(&op->transfers[0].io);
    uint64_t hole_end = op->store->resum.hole_end;

    op->rc = 0; /* without an answer nothing is skipped */
    if (offset > sums_place(false, op->index)) {
        op->index = (offset - SUMS_FIRST) / SUMS_UNIT_SIZE;
        if (op->index > hole_end)
            op->index = hole_end;
    }
    resum_next(op);
}

/* If a long hole follows in the bytes, look for sums within it. */
static void bytes_found(struct sum_op *op)
{
    uint64_t end = obj_next_data(&op->transfers[0].io) / SUMS_UNIT_DATA;
    const struct sum_unit *unit = op->object->units;

    op->rc = 0;
    if (end < op->index + HOLE_UNITS_MIN) {
        resum_next(op);
        return;
    }
    for (; unit != NULL; unit = unit->sibling_next)
        if (unit->index >= op->index && unit->index < end)
            end = unit->index; /* the device may not have its sums yet */
    op->store->resum.hole_end = end;
    find_data(op, 1, sums_place(false, op->index), sums_found);
}

/* Keep the unit's new sums, and go on behind it. */
static void take_sums(struct sum_op *op)
{
    bool is_zeros = true;

    op->unit->knows_zeros = false; /* the object may have bytes without sums */
    for (unsigned i = 0; i < SUMS_UNIT_BLOCKS; i++) {
        unit_set(op->unit, i, op->sums[i]);
        is_zeros &= op->sums[i] == 0;
    }
    unit_unpin(op);
    op->index++;
    if (is_zeros && find_unit(op))
        find_data(op, 0, op->index * SUMS_UNIT_DATA, bytes_found);
    else
        resum_next(op);
}

/* Checksum a block in the buffer, which may be short at the object's end. */
static uint32_t sum_of(const struct sum_op *op, unsigned block)
{
    const struct resum *resum = &op->store->resum;
    size_t at = (size_t)block * SUMS_BLOCK;
    size_t left = resum->got > at ? resum->got - at : 0;

    return sums_of_block(resum->buffer + at,
                         left < SUMS_BLOCK ? left : SUMS_BLOCK);
}

static void mend_next(struct sum_op *op);

static void mended(struct sum_op *op)
{
    struct resum *resum = &op->store->resum;

    if (op->rc == 0)
        op->sums[resum->block] = sum_of(op, resum->block);
    op->rc = 0; /* else it stays as it is */
    resum->block++;
    mend_next(op);
}

static void mend_next(struct sum_op *op)
{
    struct resum *resum = &op->store->resum;
    uint32_t old;

    for (; resum->block * SUMS_BLOCK < resum->got; resum->block++) {
        old = unit_sum(op->unit, resum->block);
        if (op->sums[resum->block] == old || old == 0 ||
            (resum->there[resum->block] ^ SUMS_ZERO_CRC) != old)
            continue;
        block_mend(op, op->index * SUMS_UNIT_DATA + resum->block * SUMS_BLOCK,
                   resum->buffer + resum->block * SUMS_BLOCK, mended);
        return;
    }
    take_sums(op);
}

static void answered(struct sum_op *op)
{
    int rc = op->rc;

    op->rc = 0;
    op->store->resum.block = 0;
    if (rc == 0)
        mend_next(op);
    else
        take_sums(op);
}

static bool has_changed(const struct sum_op *op)
{
    for (unsigned i = 0; i < SUMS_UNIT_BLOCKS; i++)
        if (op->sums[i] != unit_sum(op->unit, i))
            return true;
    return false;
}

static void unit_read(struct sum_op *op)
{
    struct resum *resum = &op->store->resum;
    struct obj_io *io = &op->transfers[0].io;
    int place;

    if (op->rc != 0) {
        resum_end(op);
        return;
    }
    resum->got = (size_t)io->result;
    op->store->stats.bytes_resummed += resum->got;
    for (unsigned i = 0; i < SUMS_UNIT_BLOCKS; i++)
        op->sums[i] = sum_of(op, i);
    place = has_changed(op) ? current_place(op->store, op->object->ino, 0) : -1;
    if (place < 0) {
        take_sums(op);
        return;
    }
    op->step = answered;
    io = op_transfer(op, OBJ_READ, 0);
    io->offset = op->index * SUMS_UNIT_DATA;
    io->length = SUMS_UNIT_DATA;
    io->sums = resum->there;
    ask_place(op, io, (unsigned)place);
}

static void resum_unit(struct sum_op *op)
{
    bool keeps_old = current_place(op->store, op->object->ino, 0) >= 0;
    struct obj_io *io;

    op->step = resum_unit;
    if (op->rc != 0) {
        resum_end(op);
        return;
    }
    if (!unit_want(op, op->object, op->index,
                   keeps_old ? UNIT_CHANGE : UNIT_FILL))
        return;
    op->step = unit_read;
    io = op_transfer(op, OBJ_READ, 0);
    io->offset = op->index * SUMS_UNIT_DATA;
    io->length = SUMS_UNIT_DATA;
    io->memory = op->store->resum.buffer;
    store_submit(op->store, io);
}

static void resum_next(struct sum_op *op)
{
    if (find_unit(op))
        resum_unit(op);
    else
        resum_end(op);
}

static void resum_begin(struct sum_op *op)
{
    struct resum *resum = &op->store->resum;

    op->step = resum_begin;
    if (resum->op == NULL) {
        resum->op = op;
        resum_next(op);
        return;
    }
    op->wait_next = resum->waiting;
    resum->waiting = op;
}

bool resum_needless(struct sum_object *object, unsigned region)
{
    if (sums_region_next(region, 0) < units_end(object))
        return false;
    object->stale.word[region / 64] &= ~(1ull << region % 64);
    object->is_current = false;
    return true;
}

void resum_start(struct sum_op *op, unsigned region)
{
    op->object->task = op;
    op->at = region;
    op->index = 0;
    await_places(op, resum_begin);
}
