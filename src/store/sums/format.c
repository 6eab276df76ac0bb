/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Header and list of boots are one sector of 512 bytes each, which a device
 * writes whole or not at all; a sum over it tells what nobody wrote so.
 *
 * Sums lie in a second file, and not in the name store. Regions that were being
 * written are summed again after a crash, so writes cost no transaction, and a
 * full or damaged name store takes no data with it. Each large object that lives
 * longer than two seconds pays for that file.
 *
 * After an orderly end all sums and headers are written, then, if nothing failed,
 * the boot is added to a list (`struct boots_sector`) in `objects/<shard of
 * 0>/0000000000000000.sum`. The list holds until the operating system restarts.
 * Without copies the server then syncs the file system and sets the list's
 * `machine` to all ones, which holds for ever. With copies `machine` is the
 * view's epoch, and the list holds on any copy, for the next term alone: it is
 * xored with `rng_mix()` of the term that wrote it.
 */
#include "store/sums/format.h"

#include "base/crc32c.h"
#include "base/err.h"
#include "store/obj.h"

#include <assert.h>
#include <endian.h>
#include <errno.h>
#include <string.h>

#define HEADER_MAGIC 0x53504143u /* "CAPS" */
#define BOOTS_MAGIC 0x42504143u  /* "CAPB" */
#define FORMAT 1u
#define FORMAT_NEAR 2u /* of a header: is_near */
#define FORMAT_SEAL 3u /* of a header: sealed or absent */
#define OWN_WORDS ((SUMS_OWN_BITS + 1) / 64)
#define TAIL_WORDS (SUMS_TAIL_BITS / 64)
#define ANY_TAIL (1ull << SUMS_OWN_BITS % 64) /* in the last of OWN_WORDS */
#define REGION_UNITS ((1ull << SUMS_REGION_SHIFT) / SUMS_UNIT_DATA)

struct sector_head {
    uint32_t magic;
    uint32_t format;
    uint32_t check; /* CRC32C of the sector with zeros here */
    uint32_t count; /* boots */
};

struct header_sector {
    struct sector_head head;
    uint64_t ino;
    uint64_t boot;
    uint64_t dirty[OWN_WORDS];
    uint64_t stale[OWN_WORDS];
    uint64_t size; /* may be stored as 0 in formats 1 and 2 */
    uint32_t turn; /* from here on zeros in those */
    uint8_t state;
    uint8_t is_near;
    uint8_t zeros[2];
    uint64_t dirty_tail[TAIL_WORDS];
    uint64_t stale_tail[TAIL_WORDS];
};

struct boots_sector {
    struct sector_head head;
    uint64_t machine;
    uint64_t boot[SUMS_BOOTS_MAX];
    uint8_t zeros[40];
};

static_assert(sizeof(struct header_sector) == SUMS_HEADER_SIZE, "one sector");
static_assert(sizeof(struct boots_sector) == SUMS_HEADER_SIZE, "one sector");

uint64_t sums_region_next(unsigned region, uint64_t unit)
{
    uint64_t first = region - (region > SUMS_OWN_BITS),
             nth = unit / REGION_UNITS, past;

    if (nth <= first)
        return nth == first ? unit : first * REGION_UNITS;
    if (region < SUMS_OWN_BITS)
        return UINT64_MAX;
    past = (nth - first) % SUMS_TAIL_BITS;
    return past == 0 ? unit : (nth + SUMS_TAIL_BITS - past) * REGION_UNITS;
}

/* Count the regions of [from, to) that must be visited to meet all its bits. */
static uint64_t count_regions(uint64_t from, uint64_t to)
{
    uint64_t count =
        ((to - 1) >> SUMS_REGION_SHIFT) - (from >> SUMS_REGION_SHIFT) + 1;

    if (from >= to)
        return 0;
    return count < 64 * SUMS_WORDS ? count : 64 * SUMS_WORDS;
}

static unsigned nth_region(uint64_t from, uint64_t nth)
{
    return sums_region(from + (nth << SUMS_REGION_SHIFT));
}

void sums_regions_add(struct sums_regions *regions, uint64_t from, uint64_t to)
{
    for (uint64_t i = 0, n = count_regions(from, to); i < n; i++) {
        unsigned region = nth_region(from, i);

        regions->word[region / 64] |= 1ull << region % 64;
    }
}

static int find(const struct sums_regions *regions, uint64_t from, uint64_t to,
                bool is_set)
{
    for (uint64_t i = 0, n = count_regions(from, to); i < n; i++)
        if (sums_region_test(regions, nth_region(from, i)) == is_set)
            return (int)nth_region(from, i);
    return -1;
}

bool sums_regions_lack(const struct sums_regions *regions, uint64_t from,
                       uint64_t to)
{
    return find(regions, from, to, false) >= 0;
}

int sums_regions_find(const struct sums_regions *regions, uint64_t from,
                      uint64_t to)
{
    return find(regions, from, to, true);
}

bool sums_regions_any(const struct sums_regions *regions)
{
    for (unsigned i = 0; i < SUMS_WORDS; i++)
        if (regions->word[i] != 0)
            return true;
    return false;
}

/* The sum of a sector, its own field taken as 0. */
static uint32_t sector_check(const void *at)
{
    struct sector_head head;
    uint32_t crc;

    memcpy(&head, at, sizeof(head));
    head.check = 0;
    crc = crc32c(0, &head, sizeof(head));
    return crc32c(crc, (const char *)at + sizeof(head),
                  SUMS_HEADER_SIZE - sizeof(head));
}

static void seal(struct sector_head *head, uint32_t magic, uint32_t format,
                 uint32_t count)
{
    head->magic = htole32(magic);
    head->format = htole32(format);
    head->count = htole32(count);
    head->check = 0;
    head->check = htole32(sector_check(head));
}

/* @param newest  formats 1 .. newest are known.
 * @return the format, -ERR_CORRUPT, or -ENOTSUP: whole, but not known. */
static int open_seal(const void *at, size_t len, uint32_t magic,
                     uint32_t newest)
{
    struct sector_head head;
    uint32_t format;

    if (len < SUMS_HEADER_SIZE)
        return -ERR_CORRUPT;
    memcpy(&head, at, sizeof(head));
    if (le32toh(head.magic) != magic || le32toh(head.check) != sector_check(at))
        return -ERR_CORRUPT;
    format = le32toh(head.format);
    return format >= FORMAT && format <= newest ? (int)format : -ENOTSUP;
}

/* The bit ANY_TAIL says that the tail has a bit; with an empty tail it stands for all. */
static void regions_encode(const struct sums_regions *regions, uint64_t *own,
                           uint64_t *tail)
{
    for (unsigned i = 0; i < OWN_WORDS; i++)
        own[i] = htole64(regions->word[i]);
    for (unsigned i = 0; i < TAIL_WORDS; i++) {
        tail[i] = htole64(regions->word[OWN_WORDS + i]);
        own[OWN_WORDS - 1] |= tail[i] != 0 ? htole64(ANY_TAIL) : 0;
    }
}

static void regions_decode(const uint64_t *own, const uint64_t *tail,
                           struct sums_regions *regions_out)
{
    uint64_t *word = regions_out->word, any = 0;

    for (unsigned i = 0; i < OWN_WORDS; i++)
        word[i] = le64toh(own[i]);
    memset(word + OWN_WORDS, 0, TAIL_WORDS * sizeof(*word));
    if (!(word[OWN_WORDS - 1] & ANY_TAIL))
        return;
    word[OWN_WORDS - 1] &= ~ANY_TAIL;
    for (unsigned i = 0; i < TAIL_WORDS; i++)
        any |= word[OWN_WORDS + i] = le64toh(tail[i]);
    if (any == 0)
        memset(word + OWN_WORDS, 0xff, TAIL_WORDS * sizeof(*word));
}

void sums_header_encode(const struct sums_header *header, void *at)
{
    struct header_sector sector = {0};
    uint32_t format = header->is_near ? FORMAT_NEAR : FORMAT;

    if (header->seal.state != OBJ_OPEN || header->seal.turn != 0) {
        format = FORMAT_SEAL;
        sector.turn = htole32(header->seal.turn);
        sector.state = (uint8_t)header->seal.state;
        sector.is_near = header->is_near;
    }
    sector.size = htole64(header->seal.size);
    sector.ino = htole64(header->ino);
    sector.boot = htole64(header->boot);
    regions_encode(&header->dirty, sector.dirty, sector.dirty_tail);
    regions_encode(&header->stale, sector.stale, sector.stale_tail);
    seal(&sector.head, HEADER_MAGIC, format, 0);
    memcpy(at, &sector, sizeof(sector));
}

int sums_header_decode(const void *at, size_t len, uint64_t ino,
                       struct sums_header *header_out)
{
    struct header_sector sector;
    int format = open_seal(at, len, HEADER_MAGIC, FORMAT_SEAL);

    if (format < 0)
        return format;
    memcpy(&sector, at, sizeof(sector));
    if (le64toh(sector.ino) != ino || sector.state > OBJ_ABSENT)
        return -ERR_CORRUPT;
    header_out->ino = ino;
    header_out->is_near = format == FORMAT_NEAR || sector.is_near;
    header_out->seal = (struct sums_seal){sector.state, le32toh(sector.turn),
                                          le64toh(sector.size)};
    header_out->boot = le64toh(sector.boot);
    regions_decode(sector.dirty, sector.dirty_tail, &header_out->dirty);
    regions_decode(sector.stale, sector.stale_tail, &header_out->stale);
    return 0;
}

void sums_boots_encode(const struct sums_boots *boots, void *at)
{
    struct boots_sector sector = {0};

    sector.machine = htole64(boots->machine);
    for (unsigned i = 0; i < boots->count; i++)
        sector.boot[i] = htole64(boots->boot[i]);
    seal(&sector.head, BOOTS_MAGIC, FORMAT, boots->count);
    memcpy(at, &sector, sizeof(sector));
}

int sums_boots_decode(const void *at, size_t len, struct sums_boots *boots_out)
{
    struct boots_sector sector;
    int format = open_seal(at, len, BOOTS_MAGIC, FORMAT);

    if (format < 0)
        return format;
    memcpy(&sector, at, sizeof(sector));
    if (le32toh(sector.head.count) > SUMS_BOOTS_MAX)
        return -ERR_CORRUPT;
    boots_out->machine = le64toh(sector.machine);
    boots_out->count = le32toh(sector.head.count);
    for (unsigned i = 0; i < SUMS_BOOTS_MAX; i++)
        boots_out->boot[i] = le64toh(sector.boot[i]);
    return 0;
}

uint32_t sums_of_block(const void *bytes, size_t len)
{
    static const char zeros[SUMS_BLOCK];
    uint32_t crc = crc32c(0, bytes, len);

    if (len < SUMS_BLOCK)
        crc = crc32c(crc, zeros, SUMS_BLOCK - len);
    return crc ^ SUMS_ZERO_CRC;
}
