/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The membership of a cluster: its id and the set of its target ids. The set is
 * a bitmap, so that it has the same short form in memory, in messages and on a
 * device. The placement of names and stripes is computed from this set, so all
 * clients and servers must have the same one.
 *
 * Units    a bit for each target id; bytes of the bitmap.
 * Threads  pure; any.
 * Failure  members_decode() refuses what has no canonical form.
 */
#ifndef CAPSTAN_BASE_MEMBERS_H
#define CAPSTAN_BASE_MEMBERS_H

#include <stddef.h>
#include <stdint.h>

#define MEMBERS_BYTES_MAX 8192u /* ids are 16 bits */
#define MEMBERS_TEXT_MAX 96u    /* of a cluster; long lists are cut short */
#define MEMBERS_DIFFER_MAX                                                     \
    220u /* with the server's name before it, this fits
                                   the text of a failed reply */

#define GENERATIONS_MAX 16u /* as many as ino_generation() tells apart */

/* The targets that take the new directories of one generation, by their ids. */
struct members_range {
    uint16_t first, last;
};

struct members {
    uint64_t cluster;
    uint32_t generation; /* its number in the low byte; above it, unless that is
                            0, a hash of all ranges so far */
    uint32_t len;        /* of the bitmap; its last byte is not 0 */
    uint8_t targets[MEMBERS_BYTES_MAX]; /* target i: bit i % 8 of byte i / 8 */
    struct members_range ranges[GENERATIONS_MAX]; /* of a map's members alone */
};

/** Return the generation: how many times targets were added. */
static inline unsigned members_generation(const struct members *members)
{
    return members->generation & 0xff;
}

/** Initialize the members from the cluster id and target ids of a map. */
void members_set(struct members *members, uint64_t cluster,
                 const uint16_t *target_ids, unsigned n);

/** Set the target range of each generation; count is 1 .. GENERATIONS_MAX. */
void members_set_ranges(struct members *members,
                        const struct members_range *ranges, unsigned count);

/** True if `earlier` equals `members` at one of its earlier generations. */
bool members_have_grown(const struct members *earlier,
                        const struct members *members);

/**
 * Decode an untrusted bitmap.
 * @return 0 or -EINVAL (too long, or its last byte is zero).
 */
int members_decode(const uint8_t *bitmap, size_t len, struct members *members);

bool members_has(const struct members *members, uint64_t target);
bool members_is_same(const struct members *a, const struct members *b);

/** Return a hash that is equal only for equal memberships. */
uint64_t members_digest(const struct members *members);

/** Format the members, as in "cluster 7d3c1a55 with targets 1-4, 7". */
void members_text(const struct members *members, char text[MEMBERS_TEXT_MAX]);

/**
 * Describe how two memberships differ: name both clusters, or both lists and
 * the first target that only one of them has.
 *
 * @param a_name, b_name  whose they are, such as "this server".
 */
void members_differ(const char *a_name, const struct members *a,
                    const char *b_name, const struct members *b,
                    char text[MEMBERS_DIFFER_MAX]);

#endif
