/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A slot: the second part of a small object in one sector of a pack. It keeps
 * those bytes of the part's first SLOT_SPAN that a small object uses; all others
 * are zeros. doc/disk-format.md is the authority.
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
#define PACK_PART 2 /* of the first inode number that the pack is for */

static inline uint64_t pack_of(uint64_t ino)
{
    return ino - ino % PACK_SLOTS;
}

/** Where in its pack an object's slot lies. */
static inline uint64_t slot_offset(uint64_t ino)
{
    return ino % PACK_SLOTS * SLOT_SIZE;
}

/** Are all slots in these bytes of a pack free? */
bool slots_are_free(const char *at, size_t len);

/** Has it the mark of one in use? If it is not free either, it is damaged. */
bool slot_is_marked(const char slot[SLOT_SIZE]);

/** The length of the part. */
size_t slot_length(const char slot[SLOT_SIZE]);

/** As pread(2) of the part's file. */
size_t slot_read(const char slot[SLOT_SIZE], uint64_t offset, void *memory,
                 size_t length);

/** As pwrite(2) and ftruncate(2); a free slot is in use afterwards.
 *  @return false: a slot does not keep that, and this one is as it was. */
bool slot_write(char slot[SLOT_SIZE], uint64_t offset, const void *memory,
                size_t length);
bool slot_truncate(char slot[SLOT_SIZE], uint64_t length);

/** Where a slot keeps a byte of the part, or -1. */
int slot_place(uint64_t offset);

#endif
