/* SPDX-License-Identifier: BSD-3-Clause */
#include "store/packs/slot.h"

#include "base/array.h"

#include <assert.h>
#include <endian.h>
#include <string.h>

#define SLOT_MAGIC 0x50504143u /* "CAPP" */

struct slot_head {
    uint32_t magic; /* so that no slot in use is all zeros */
    uint32_t length;
};

/* The ranges of the part that a slot stores, and their offsets in it. */
static const struct piece {
    uint16_t from, length, at;
} pieces[] = {
    {0, 40, 8}, /* of the header: head, inode number, boot, 64 dirty regions */
    {160, 8, 48},  /* 64 stale regions */
    {288, 16, 56}, /* the seal */
    {SUMS_NEAR, SLOT_BLOCKS * sizeof(uint32_t), 72},
};
#define PIECES (sizeof(pieces) / sizeof(pieces[0]))

static_assert(sizeof(struct slot_head) == 8, "the first piece follows it");
static_assert(72 + SLOT_BLOCKS * sizeof(uint32_t) == SLOT_SIZE, "one sector");

bool slots_are_free(const char *at, size_t len)
{
    return array_is_zero(at, len);
}

bool slot_is_marked(const char slot[SLOT_SIZE])
{
    struct slot_head head;

    memcpy(&head, slot, sizeof(head));
    return le32toh(head.magic) == SLOT_MAGIC;
}

size_t slot_length(const char slot[SLOT_SIZE])
{
    struct slot_head head;

    memcpy(&head, slot, sizeof(head));
    return le32toh(head.length) < SLOT_SPAN ? le32toh(head.length) : SLOT_SPAN;
}

static void set_length(char slot[SLOT_SIZE], size_t length)
{
    struct slot_head head = {htole32(SLOT_MAGIC), htole32((uint32_t)length)};

    memcpy(slot, &head, sizeof(head));
}

/* Bytes that a piece and a range have in common. */
struct overlap {
    size_t in_slot, in_range, length;
};

static struct overlap overlap_of(const struct piece *piece, size_t from,
                                 size_t to)
{
    size_t end = (size_t)piece->from + piece->length;
    size_t low = from > piece->from ? from : piece->from;
    size_t high = to < end ? to : end;

    if (low >= high)
        return (struct overlap){0};
    return (struct overlap){piece->at + low - piece->from, low - from,
                            high - low};
}

size_t slot_read(const char slot[SLOT_SIZE], uint64_t offset, void *memory,
                 size_t length)
{
    size_t end = slot_length(slot);

    if (offset >= end || length == 0)
        return 0;
    if (length > end - offset)
        length = end - offset;
    memset(memory, 0, length);
    for (size_t i = 0; i < PIECES; i++) {
        struct overlap kept = overlap_of(&pieces[i], offset, offset + length);

        memcpy((char *)memory + kept.in_range, slot + kept.in_slot,
               kept.length);
    }
    return length;
}

/* True if a slot can store these bytes: all outside its pieces are zeros. */
static bool fits(size_t offset, const char *bytes, size_t length)
{
    size_t seen = 0;

    for (size_t i = 0; i < PIECES; i++) {
        struct overlap kept = overlap_of(&pieces[i], offset, offset + length);

        if (kept.length == 0)
            continue;
        if (!array_is_zero(bytes + seen, kept.in_range - seen))
            return false;
        seen = kept.in_range + kept.length;
    }
    return array_is_zero(bytes + seen, length - seen);
}

bool slot_write(char slot[SLOT_SIZE], uint64_t offset, const void *memory,
                size_t length)
{
    size_t end = slot_length(slot);

    if (length == 0 || offset > SLOT_SPAN || length > SLOT_SPAN - offset ||
        !fits(offset, memory, length))
        return length == 0;
    for (size_t i = 0; i < PIECES; i++) {
        struct overlap kept = overlap_of(&pieces[i], offset, offset + length);

        memcpy(slot + kept.in_slot, (const char *)memory + kept.in_range,
               kept.length);
    }
    set_length(slot, end > offset + length ? end : offset + length);
    return true;
}

bool slot_truncate(char slot[SLOT_SIZE], uint64_t length)
{
    if (length > SLOT_SPAN)
        return false;
    for (size_t i = 0; i < PIECES; i++) {
        struct overlap cut = overlap_of(&pieces[i], length, SLOT_SPAN);

        memset(slot + cut.in_slot, 0, cut.length);
    }
    set_length(slot, length);
    return true;
}

int slot_place(uint64_t offset)
{
    for (size_t i = 0; i < PIECES; i++)
        if (offset - pieces[i].from < pieces[i].length)
            return (int)(pieces[i].at + offset - pieces[i].from);
    return -1;
}
