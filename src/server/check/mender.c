/* SPDX-License-Identifier: BSD-3-Clause */
#include "server/check/mender.h"

#include "base/container.h"
#include "server/server.h"
#include "store/sums/format.h"

/* The bytes of data that one block of checksums covers. */
#define KEPT_DATA (SUMS_BLOCK / sizeof(uint32_t) * SUMS_BLOCK)

static void start(struct mender *mender, uint64_t offset, size_t length,
                  void (*done)(struct compare *compare))
{
    mender->compare.offset = offset;
    mender->compare.length = length;
    mender->compare.done = done;
    compare_start(&mender->compare);
}

/* Pop the offset of the next block that differs. @return false if none. */
static bool take_block(struct mender *mender, uint64_t *offset_out)
{
    struct compare *compare = &mender->compare;
    unsigned i;

    if (compare->differs == 0 || mender->target->is_closing)
        return false;
    i = (unsigned)__builtin_ctzll(compare->differs);
    compare->differs &= compare->differs - 1;
    *offset_out = compare->offset + (uint64_t)i * SUMS_BLOCK;
    return true;
}

static void repair(struct mender *mender, uint8_t part, uint64_t offset,
                   size_t length, obj_done_fn *done)
{
    mender->io = (struct obj_io){.verb = OBJ_WRITE,
                                 .is_repair = true,
                                 .part = part,
                                 .ino = mender->compare.ino,
                                 .offset = offset,
                                 .length = length,
                                 .done = done};
    obj_submit(mender->target->objects, &mender->io);
}

/*
 * Bytes.
 */

static void block_repaired(struct obj_io *io);

static void repair_blocks(struct mender *mender)
{
    uint64_t offset;

    if (take_block(mender, &offset))
        repair(mender, 0, offset, SUMS_BLOCK, block_repaired);
    else
        mender->done(mender);
}

static void block_repaired(struct obj_io *io)
{
    repair_blocks(CONTAINER_OF(io, struct mender, io));
}

static void compared(struct compare *compare)
{
    repair_blocks(CONTAINER_OF(compare, struct mender, compare));
}

void mend_extent(struct mender *mender, uint64_t ino, uint64_t offset,
                 size_t length)
{
    mender->compare.target = mender->target;
    mender->compare.ino = ino;
    mender->compare.memory = NULL;
    start(mender, offset, length, compared);
}

/*
 * Stored checksums are compared in this order: the header, the first unit
 * behind it, then the others. The gaps between them are never read.
 */

static void sums_repaired(struct obj_io *io);
static void sums_compared(struct compare *compare);

static void compare_sums_at(struct mender *mender, uint64_t at)
{
    uint64_t left = mender->end > at ? mender->end - at : 0;

    if (at == SUMS_HEADER_SIZE)
        start(mender, SUMS_NEAR, SUMS_UNIT_SIZE, sums_compared);
    else if (at < SUMS_FIRST)
        start(mender, SUMS_FIRST, SUMS_BLOCK, sums_compared);
    else if (left > 0 && !mender->target->is_closing)
        start(mender, at,
              left < COMPARE_BLOCKS * SUMS_BLOCK ? left
                                                 : COMPARE_BLOCKS * SUMS_BLOCK,
              sums_compared);
    else
        mender->done(mender);
}

static void holes_found(struct holes *holes)
{
    compare_sums_at(CONTAINER_OF(holes, struct mender, holes),
                    holes->to / SUMS_BLOCK * SUMS_BLOCK);
}

/* Go on behind what was compared; if that ended in zeros, behind the hole. */
static void next_sums(struct mender *mender)
{
    const struct compare *compare = &mender->compare;
    uint64_t at = compare->offset + compare->length;

    if (at >= mender->end || mender->target->is_closing ||
        compare->length != COMPARE_BLOCKS * SUMS_BLOCK ||
        compare->sums[COMPARE_BLOCKS - 1] != SUMS_ZERO_CRC) {
        compare_sums_at(mender, at);
        return;
    }
    mender->holes = (struct holes){.target = mender->target,
                                   .ino = compare->ino,
                                   .part = 1,
                                   .from = at,
                                   .done = holes_found};
    holes_find(&mender->holes);
}

static void repair_sums(struct mender *mender)
{
    uint64_t offset;

    if (!take_block(mender, &offset))
        next_sums(mender);
    else if (offset < SUMS_FIRST)
        repair(mender, 1, 0, 1, sums_repaired);
    else
        repair(mender, 1, (offset / SUMS_BLOCK - 1) * KEPT_DATA, KEPT_DATA,
               sums_repaired);
}

static void sums_repaired(struct obj_io *io)
{
    repair_sums(CONTAINER_OF(io, struct mender, io));
}

static void sums_compared(struct compare *compare)
{
    repair_sums(CONTAINER_OF(compare, struct mender, compare));
}

void mend_sums(struct mender *mender, uint64_t ino, uint64_t size)
{
    uint64_t units = (size + SUMS_UNIT_DATA - 1) / SUMS_UNIT_DATA;

    mender->compare.target = mender->target;
    mender->compare.ino = ino;
    mender->compare.memory = mender->buffer;
    mender->end = sums_place(false, units);
    start(mender, 0, SUMS_HEADER_SIZE, sums_compared);
}
