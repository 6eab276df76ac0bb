/* SPDX-License-Identifier: BSD-3-Clause */
#include "server/copies/data/compare.h"

#include "base/container.h"
#include "server/copies/copies.h"
#include "server/server.h"
#include "store/sums/format.h"

#include <assert.h>
#include <errno.h>
#include <string.h>

static unsigned blocks_of(const struct compare *compare)
{
    return (unsigned)((compare->length + SUMS_BLOCK - 1) / SUMS_BLOCK);
}

static void end(struct compare *compare)
{
    if (compare->memory != NULL)
        lane_leave(compare->target->copied, &compare->hold);
    compare->done(compare);
}

static void ask_next(struct compare *compare);

static void answered(struct obj_io *io)
{
    struct compare *compare = CONTAINER_OF(io, struct compare, io);
    struct sums_others others = forward_others(compare->target->copied);
    bool is_current =
        others.is_current(others.ctx, compare->nth++, compare->ino);

    if (io->result == -ENOENT) {
        end(compare);
        return;
    }
    for (unsigned i = 0; is_current && i < blocks_of(compare); i++)
        if (io->result == -EIO ||
            (io->result >= 0 && compare->there[i] != compare->sums[i]))
            compare->differs |= (uint64_t)1 << i;
    ask_next(compare);
}

static bool is_skipped(const struct compare *compare)
{
    struct copies *copies = compare->target->copies;
    const struct peer *peer =
        copies != NULL ? copies_nth_peer(copies, compare->nth) : NULL;

    return peer != NULL && (!peer_has_joined(peer) ||
                            (compare->memory == NULL &&
                             (compare->skips >> peer->self->copy & 1)));
}

static void ask_next(struct compare *compare)
{
    struct sums_others others = forward_others(compare->target->copied);

    while (is_skipped(compare))
        compare->nth++;
    compare->io = (struct obj_io){.verb = OBJ_READ,
                                  .part = compare->memory != NULL,
                                  .ino = compare->ino,
                                  .offset = compare->offset,
                                  .length = compare->length,
                                  .sums = compare->there,
                                  .done = answered};
    others.read(others.ctx, compare->nth, &compare->io);
}

static void read_here(struct obj_io *io)
{
    struct compare *compare = CONTAINER_OF(io, struct compare, io);
    size_t got = io->result < 0 ? 0 : (size_t)io->result;

    memset(compare->memory + got, 0, blocks_of(compare) * SUMS_BLOCK - got);
    for (unsigned i = 0; i < blocks_of(compare); i++)
        compare->sums[i] =
            sums_of_block(compare->memory + i * SUMS_BLOCK, SUMS_BLOCK) ^
            SUMS_ZERO_CRC;
    ask_next(compare);
}

static void begin(struct lane_hold *hold)
{
    struct compare *compare = CONTAINER_OF(hold, struct compare, hold);

    compare->io = (struct obj_io){.verb = OBJ_READ,
                                  .part = 1,
                                  .ino = compare->ino,
                                  .offset = compare->offset,
                                  .length = compare->length,
                                  .memory = compare->memory,
                                  .done = read_here};
    obj_submit(forward_below(compare->target->copied), &compare->io);
}

void compare_start(struct compare *compare)
{
    assert(compare->length <= COMPARE_BLOCKS * SUMS_BLOCK);
    compare->differs = 0;
    compare->nth = 0;
    if (compare->target->copied == NULL) {
        compare->done(compare);
    } else if (compare->memory == NULL) {
        ask_next(compare);
    } else {
        compare->hold = (struct lane_hold){
            .lane = lane_of(compare->ino), .use = LANE_LOOK, .begin = begin};
        lane_enter(compare->target->copied, &compare->hold);
    }
}
