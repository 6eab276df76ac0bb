/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The first third of a sieving slot has the packed pieces, and from its end
 * downward a record for each. The images follow, each in pages of its own.
 *
 * A client that filled the holes would need a lock, or would lose another
 * writer's bytes. With sieving here, copies get whole blocks, and a write fails
 * on a damaged block that no copy can mend.
 *
 * Possible failure modes: none.
 */
#include "server/data/sieve.h"

#include "base/number.h"
#include "server/server.h"

#include <string.h>

#define PAGE PROTO_FRAGMENT
#define SAMPLE 8u               /* pieces that decide for a slot */
#define BUFFER_MIN (16u * PAGE) /* has room for an inline reply, and a piece */

struct record {
    uint32_t at; /* in the slot: where the image has the piece */
    uint32_t length;
};

static uint32_t size_of(const struct slot *slot)
{
    return (uint32_t)slot->job->target->data->pool.buffer_size;
}

static uint32_t images_at(const struct slot *slot)
{
    return size_of(slot) / 3 / PAGE * PAGE;
}

static struct record *record_of(const struct slot *slot, uint32_t number)
{
    return (struct record *)(slot->memory + images_at(slot)) - 1 - number;
}

/* True if a piece is too long to be copied along with small neighbours. */
static bool is_long(const struct slot *slot, const struct piece *piece)
{
    return piece->length > images_at(slot) / 4;
}

/* True if most of the next pieces are small, and follow a small hole. */
static bool is_worthwhile(const struct job *job)
{
    struct pieces pieces = job->pieces;
    struct piece piece = job->piece;
    unsigned nholes = 0;

    for (unsigned i = 0; i < SAMPLE; i++) {
        uint64_t end = piece.object + piece.length;

        if (pieces_next(&pieces, &piece) != 0)
            return false;
        nholes += piece.length < PAGE && piece.object > end &&
                  piece.object - end < PAGE;
    }
    return nholes > SAMPLE / 2;
}

void sieve_start(struct slot *slot)
{
    const struct job *job = slot->job;

    slot->is_sieving = !is_long(slot, &job->piece) &&
                       !job->pieces.config.has_extents &&
                       size_of(slot) >= BUFFER_MIN && is_worthwhile(job);
    if (!slot->is_sieving)
        return;
    slot->nrecords = 0;
    slot->images_end = images_at(slot);
}

static void add_extent(struct slot *slot, uint64_t offset, uint32_t at)
{
    const struct job *job = slot->job;

    slot->extents[slot->nextents++] = (struct slot_extent){
        .io = {.verb = job->verb,
               .ino = job->ino,
               .offset = offset,
               .memory = slot->memory + at,
               .has_margins = true,
               .turn = job->turn,
               .patch = job->verb == OBJ_WRITE ? sieve_copy : NULL},
        .packed_at = slot->fill,
        .first_record = slot->nrecords,
    };
}

/* Return the hole between the last extent and a piece; huge if it goes back. */
static uint64_t hole_before(const struct slot *slot, const struct piece *piece)
{
    const struct obj_io *last;

    if (slot->nextents == 0)
        return UINT64_MAX;
    last = &slot->extents[slot->nextents - 1].io;
    return piece->object - (last->offset + last->length);
}

bool sieve_take(struct slot *slot, const struct piece *piece)
{
    struct record *record = record_of(slot, slot->nrecords);
    uint64_t hole = hole_before(slot, piece), at = slot->images_end + hole;
    struct slot_extent *extent;

    if (hole >= PAGE)
        at = (slot->images_end + PAGE - 1) / PAGE * PAGE + piece->object % PAGE;
    if (is_long(slot, piece) || at + piece->length > size_of(slot) ||
        slot->memory + slot->fill + piece->length > (char *)record ||
        (hole >= PAGE && slot->nextents == SLOT_EXTENTS_MAX))
        return false;
    if (hole >= PAGE)
        add_extent(slot, piece->object, (uint32_t)at);
    extent = &slot->extents[slot->nextents - 1];
    extent->io.length = piece->object + piece->length - extent->io.offset;
    extent->nrecords++;
    slot->nrecords++;
    *record = (struct record){(uint32_t)at, (uint32_t)piece->length};
    slot->images_end = record->at + record->length;
    return true;
}

uint32_t sieve_repeat(struct slot *slot, uint64_t stride, uint64_t most)
{
    struct slot_extent *extent = &slot->extents[slot->nextents - 1];
    struct record *record = record_of(slot, slot->nrecords - 1), last = *record;
    uint64_t room = (uint64_t)((char *)record - slot->memory) - slot->fill;
    uint32_t n;

    if (stride - last.length >= PAGE)
        return 0;
    n = (uint32_t)least(least(most, room / (last.length + sizeof(last))),
                        (size_of(slot) - slot->images_end) / stride);
    for (uint32_t i = 0; i < n; i++) {
        last.at += (uint32_t)stride;
        *--record = last;
    }
    extent->io.length += n * stride;
    extent->nrecords += n;
    slot->nrecords += n;
    slot->images_end = last.at + last.length;
    return n;
}

void sieve_piece(const struct slot *slot, uint32_t n, unsigned *extent_inout,
                 struct piece *piece_out)
{
    const struct slot_extent *extent = &slot->extents[*extent_inout];
    const struct record *record = record_of(slot, n);

    while (n >= extent->first_record + extent->nrecords)
        extent = &slot->extents[++*extent_inout];
    piece_out->object =
        extent->io.offset +
        (uint64_t)(slot->memory + record->at - (char *)extent->io.memory);
    piece_out->length = record->length;
}

void sieve_copy(struct obj_io *io)
{
    const struct slot_extent *extent = (struct slot_extent *)io;
    const struct record *record = record_of(extent->slot, extent->first_record);
    char *memory = extent->slot->memory, *packed = memory + extent->packed_at;

    for (uint32_t i = 0; i < extent->nrecords; i++, record--) {
        if (io->verb == OBJ_WRITE)
            memcpy(memory + record->at, packed, record->length);
        else
            memcpy(packed, memory + record->at, record->length);
        packed += record->length;
    }
}
