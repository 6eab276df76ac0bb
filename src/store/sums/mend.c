/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Repairs blocks that fail their checksums, or that the device cannot read,
 * from another copy (a "place": struct sums_others).
 *
 * The happy path: the block is read once more, alone; then from one place after
 * the other, until it fits; then written here, and with it everywhere. A repair
 * that a caller asks for looks at all places, also if the block is good here.
 *
 * The sum may be what is damaged. It is made anew if another place holds the
 * same bytes, and the sum differs from theirs in a single bit, which no one or
 * two wrong bits of a block do; or if a place has every change, and keeps a
 * sum that fits its own block. A place that has lost the object shows zeros
 * too, so zeros count only if the damaged sum is still nearly that of zeros.
 *
 * Possible failure modes are: no place has a block that fits (the operation
 * fails, as without other places); it cannot be written here (the caller gets
 * its bytes, the damage stays).
 */
#include "store/sums/priv.h"

#include "base/err.h"
#include "base/log.h"

#include <endian.h>
#include <errno.h>
#include <string.h>

#define LOGGED_MAX 100u /* of a store's blocks, one by one */

/* Of a million sums of other data, one is as near to the sum of zeros. */
constexpr int NEARLY_ZERO_BITS = 3;

static bool fits(const struct sum_op *op, uint32_t sum)
{
    return sum == unit_sum(op->unit, op->mend.block / SUMS_BLOCK);
}

void ask_place(struct sum_op *op, struct obj_io *io, unsigned nth)
{
    const struct sums_others *others = &op->store->config.others;

    op->store->nsubmitted++;
    others->read(others->ctx, nth, io);
}

static struct obj_io *block_transfer(struct sum_op *op, char *memory)
{
    struct obj_io *io = op_transfer(op, OBJ_READ, 0);

    io->offset = op->mend.block;
    io->length = SUMS_BLOCK;
    io->memory = memory;
    return io;
}

/* Checksum the block just read, padded with zeros beyond the object's end. */
static uint32_t sum_of_transfer(struct sum_op *op)
{
    struct obj_io *io = &op->transfers[0].io;

    memset((char *)io->memory + io->result, 0, SUMS_BLOCK - (size_t)io->result);
    return sums_of_block(io->memory, SUMS_BLOCK);
}

void await_places(struct sum_op *op, sum_step_fn *step)
{
    const struct sums_others *others = &op->store->config.others;

    op->step = step;
    if (others->read == NULL) {
        step(op);
        return;
    }
    op->store->nsubmitted++;
    others->await(others->ctx, op_transfer(op, OBJ_STAT, 0));
}

int current_place(const struct sums_store *store, uint64_t ino, unsigned nth)
{
    const struct sums_others *others = &store->config.others;

    for (; others->read != NULL && nth < PLACES_MAX; nth++)
        if (others->is_current(others->ctx, nth, ino))
            return (int)nth;
    return -1;
}

void note_mended(struct sums_store *store, uint64_t ino, uint64_t offset,
                 const char *what)
{
    if (store->stats.mended++ < LOGGED_MAX)
        log_warn("object %016llx, offset %llu: %s was damaged, and is mended "
                 "from another copy",
                 (unsigned long long)ino, (unsigned long long)offset, what);
}

static void count(struct sum_op *op, const char *what)
{
    note_mended(op->store, op->object->ino, op->mend.block, what);
}

static void give_up(struct sum_op *op)
{
    op->rc = op->mend.rc;
    op->bad_offset = op->mend.block;
    op->store->stats.mismatches += op->rc == -ERR_CORRUPT;
    op->mend.then(op);
}

static void written(struct sum_op *op)
{
    if (op->rc == 0)
        count(op, "a block");
    else
        op->store->stats.mismatches++;
    if (!op->user->is_repair)
        op->rc = 0; /* the bytes are there */
    op->mend.then(op);
}

static void write_everywhere(struct sum_op *op)
{
    uint64_t left = op->object->size - op->mend.block;
    struct obj_io *io = op_transfer(op, OBJ_WRITE, 0);

    op->step = written;
    io->is_repair = true;
    io->offset = op->mend.block;
    io->length = left < SUMS_BLOCK ? left : SUMS_BLOCK;
    io->memory = op->mend.memory;
    store_submit(op->store, io);
}

static void look_here(struct sum_op *op);

static void read_here(struct sum_op *op)
{
    op->mend.nth = 0;
    op->mend.voters = 0;
    op->mend.has_wrong_sum = op->mend.differs = false;
    op->step = look_here;
    store_submit(op->store, block_transfer(op, op->mend.memory));
}

/*
 * Replace a damaged checksum, and check the block again. Its region need not
 * become dirty: after a crash the old sum is as wrong as before.
 */
static void renew_sum(struct sum_op *op, uint32_t sum)
{
    op->mend.has_new_sum = true;
    unit_set(op->unit, op->mend.block / SUMS_BLOCK, sum);
    unit_dirty(op->store, op->unit);
    if (!op->unit->is_writing)
        unit_write(op->store, op->unit, NULL);
    count(op, "the checksum of a block");
    read_here(op);
}

static void settle(struct sum_op *op);

static void compare_sum(struct sum_op *op)
{
    uint32_t there = op->mend.there[op->mend.nth];
    bool fits_there = op->rc == 0 && le32toh(op->mend.kept_there) == there;

    op->rc = 0;
    if (fits_there)
        renew_sum(op, there);
    else
        settle(op);
}

static void ask_for_sum(struct sum_op *op)
{
    uint64_t block = op->mend.block / SUMS_BLOCK;
    struct obj_io *io = op_transfer(op, OBJ_READ, 1);

    op->mend.nth = (unsigned)__builtin_ctz(op->mend.voters);
    op->mend.voters &= op->mend.voters - 1;
    op->step = compare_sum;
    op->mend.kept_there = 0; /* as where there is none */
    io->offset = sums_place(op->object->is_near, block / SUMS_UNIT_BLOCKS) +
                 block % SUMS_UNIT_BLOCKS * sizeof(uint32_t);
    io->length = sizeof(uint32_t);
    io->memory = &op->mend.kept_there;
    ask_place(op, io, op->mend.nth);
}

static void settle(struct sum_op *op)
{
    if (op->mend.differs)
        write_everywhere(op);
    else if (op->mend.rc == 0)
        op->mend.then(op);
    else if (op->mend.has_wrong_sum)
        renew_sum(op, op->mend.here);
    else if (op->mend.voters != 0 && !op->mend.has_new_sum)
        ask_for_sum(op);
    else
        give_up(op);
}

static void look_there(struct sum_op *op);

/* Read the block from the next copy; into a spare buffer if ours is good. */
static void ask_next(struct sum_op *op)
{
    char *spare = op->bounce + (BOUNCE_BLOCKS - 1) * SUMS_BLOCK;

    op->step = look_there;
    ask_place(op,
              block_transfer(op, op->mend.rc == 0 ? spare : op->mend.memory),
              op->mend.nth);
}

/*
 * Record whether another copy's block, which was not used to repair ours, needs
 * a repair itself or suggests that our checksum is wrong.
 */
static void compare(struct sum_op *op, int rc, uint32_t there)
{
    const struct sums_others *others = &op->store->config.others;
    struct sum_mend *mend = &op->mend;
    uint32_t wrong = there ^ unit_sum(op->unit, mend->block / SUMS_BLOCK);
    bool may_be_lost =
        there == 0 && __builtin_popcount(wrong) > NEARLY_ZERO_BITS;
    bool is_current =
        others->is_current(others->ctx, mend->nth, op->object->ino);
    bool is_twin = mend->rc == -ERR_CORRUPT && there == mend->here;

    if (mend->rc == 0) { /* it is here */
        mend->differs |= is_current && (rc == -EIO || (rc == 0 && wrong != 0));
    } else if (rc == 0 && (is_twin || !may_be_lost) && mend->nth < PLACES_MAX) {
        mend->has_wrong_sum |= is_twin && (wrong & (wrong - 1)) == 0;
        mend->voters |= (unsigned)is_current << mend->nth;
        mend->there[mend->nth] = there;
    }
}

static void look_there(struct sum_op *op)
{
    uint32_t there = 0;
    int rc = op->rc;

    op->rc = 0;
    if (rc == -ENOENT) {
        settle(op);
        return;
    }
    if (rc == 0)
        there = sum_of_transfer(op);
    if (rc == 0 && op->mend.rc != 0 && fits(op, there)) {
        write_everywhere(op);
        return;
    }
    compare(op, rc, there);
    op->mend.nth++;
    ask_next(op);
}

static void look_here(struct sum_op *op)
{
    struct sum_mend *mend = &op->mend;

    mend->rc = op->rc;
    op->rc = 0;
    if (mend->rc == 0) {
        mend->here = sum_of_transfer(op);
        mend->rc = fits(op, mend->here) ? 0 : -ERR_CORRUPT;
    }
    if (mend->rc == 0 && !op->user->is_repair)
        mend->then(op);
    else
        ask_next(op);
}

bool may_mend(const struct sum_op *op)
{
    return op->store->config.others.read != NULL &&
           (op->rc == -ERR_CORRUPT || op->rc == -EIO);
}

void block_mend(struct sum_op *op, uint64_t block, char *memory,
                sum_step_fn *then)
{
    op->rc = 0;
    op->mend.block = block;
    op->mend.memory = memory;
    op->mend.then = then;
    op->mend.has_new_sum = false;
    read_here(op);
}

/*
 * Repairs that a caller asks for. They run as writes, so that no other write
 * touches these blocks, and the sums are written again. Their region stays
 * clean: after a crash a damaged block must not get a new sum.
 */

static void repair_block(struct sum_op *op);

/* Zero the unit's checksums beyond the object's end. */
static void clear_rest(struct sum_op *op)
{
    uint64_t blocks = (op->object->size + SUMS_BLOCK - 1) / SUMS_BLOCK;
    uint64_t first = op->unit->index * SUMS_UNIT_BLOCKS;

    if (blocks < first + SUMS_UNIT_BLOCKS)
        unit_clear(op->unit, (unsigned)(blocks - first));
}

static void repaired(struct sum_op *op)
{
    if (op->rc == 0)
        clear_rest(op);
    if (op->rc == 0 || op->user->part == 1) { /* another place may serve soon */
        unit_renew(op->unit);
        unit_dirty(op->store, op->unit);
        if (!op->unit->is_writing)
            unit_write(op->store, op->unit, NULL);
    }
    unit_unpin(op);
    op->at += op->user->part == 0 ? SUMS_BLOCK
                                  : SUMS_UNIT_DATA - op->at % SUMS_UNIT_DATA;
    repair_block(op);
}

static void repair_block(struct sum_op *op)
{
    op->step = repair_block;
    if (op->rc != 0 || op->at >= op->end) {
        if (op->rc == 0 && op->user->part == 1)
            count(op, "what is kept of checksums");
        op->object->is_repaired = true;
        op->object->is_current = false;
        object_touched(op->store, op->object);
        op_end(op, (int64_t)op->user->length);
    } else if (unit_want(op, op->object, op->at / SUMS_UNIT_DATA,
                         UNIT_CHANGE)) {
        block_mend(op, op->at, op->bounce, repaired);
    }
}

void repair_start(struct sum_op *op)
{
    uint64_t end = op->user->offset + op->user->length;

    op->object->writes++;
    op->at = op->user->offset - op->user->offset % SUMS_BLOCK;
    op->end = end < op->object->size ? end : op->object->size;
    repair_block(op);
}
