/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A small object's checksums and their header (its "second part"), packed into
 * one sector. Holds no file data. Of the part's first SLOT_SPAN bytes it keeps
 * those in use; the rest are zeros. doc/disk-format.md is the authority.
 *
 * Units    bytes.
 * Threads  pure; any.
 * Failure  any sector can be read. Damage is for the sums to find.
 */
#ifndef CAPSTAN_STORE_PACKS_SLOT_H
#define CAPSTAN_STORE_PACKS_SLOT_H

#include "store/sums/format.h"

#define SLOT_SIZE 512u
#define SLOT_SPAN (SUMS_NEAR + SUMS_UNIT_SIZE)
#define SLOT_BLOCKS 110u /* whose sums it has room for */
#define SLOT_DATA_MAX ((uint64_t)SLOT_BLOCKS * SUMS_BLOCK)
#define PACK_SLOTS 64u
#define PACK_SIZE (PACK_SLOTS * SLOT_SIZE)
#define PACK_PART 2 /* the pack is this part of its first inode number */

static inline uint64_t pack_of(uint64_t ino)
{
    return ino - ino % PACK_SLOTS;
}

/** Return the offset of an object's slot in its pack. */
static inline uint64_t slot_offset(uint64_t ino)
{
    return ino % PACK_SLOTS * SLOT_SIZE;
}

/** True if all slots in these bytes of a pack are free. */
bool slots_are_free(const char *at, size_t len);

/**
 * True if the slot has the magic number of one in use. A slot that is neither
 * marked nor free is damaged.
 */
bool slot_is_marked(const char slot[SLOT_SIZE]);

/** Return the size of the checksum file that the slot stands for. */
size_t slot_length(const char slot[SLOT_SIZE]);

/** Read from a slot as pread(2) would from the checksum file it stands for. */
size_t slot_read(const char slot[SLOT_SIZE], uint64_t offset, void *memory,
                 size_t length);

/**
 * Change a slot as pwrite(2) and ftruncate(2) would the checksum file that it
 * stands for. A free slot is in use afterwards.
 * @return false, with the slot unchanged, if the result does not fit a slot.
 */
bool slot_write(char slot[SLOT_SIZE], uint64_t offset, const void *memory,
                size_t length);
bool slot_truncate(char slot[SLOT_SIZE], uint64_t length);

/** Map an offset in the checksum file to one in the slot; -1 if not stored. */
int slot_place(uint64_t offset);

#endif
