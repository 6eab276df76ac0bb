/* SPDX-License-Identifier: BSD-3-Clause */
#include "base/members.h"

#include "base/hash.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#define TARGETS_MAX (MEMBERS_BYTES_MAX * 8)
#define LIST_TEXT_MAX 56u

void members_set(struct members *members, uint64_t cluster,
                 const uint16_t *target_ids, unsigned n)
{
    memset(members, 0, sizeof(*members));
    members->cluster = cluster;
    for (unsigned i = 0; i < n; i++) {
        unsigned byte = target_ids[i] / 8u;

        members->targets[byte] |= (uint8_t)(1u << target_ids[i] % 8u);
        if (byte >= members->len)
            members->len = byte + 1;
    }
}

static uint32_t generation_word(const struct members *members, unsigned number)
{
    uint64_t hash = 0;

    for (unsigned i = 0; number > 0 && i <= number; i++)
        hash = hash_ino(hash + ((uint64_t)members->ranges[i].first << 16 |
                                members->ranges[i].last));
    return (uint32_t)hash << 8 | number;
}

void members_set_ranges(struct members *members,
                        const struct members_range *ranges, unsigned count)
{
    memcpy(members->ranges, ranges, count * sizeof(*ranges));
    members->generation = generation_word(members, count - 1);
}

bool members_have_grown(const struct members *earlier,
                        const struct members *members)
{
    unsigned number = members_generation(earlier);

    if (earlier->cluster != members->cluster ||
        number >= members_generation(members) ||
        earlier->generation != generation_word(members, number))
        return false;
    for (unsigned id = 0; id < TARGETS_MAX; id++)
        if (members_has(earlier, id) !=
            (members_has(members, id) && id <= members->ranges[number].last))
            return false;
    return true;
}

int members_decode(const uint8_t *bitmap, size_t len, struct members *members)
{
    if (len > MEMBERS_BYTES_MAX || (len > 0 && bitmap[len - 1] == 0))
        return -EINVAL;
    memset(members->targets, 0, sizeof(members->targets));
    if (len > 0)
        memcpy(members->targets, bitmap, len);
    members->len = (uint32_t)len;
    return 0;
}

bool members_has(const struct members *members, uint64_t target)
{
    return target / 8 < members->len &&
           (members->targets[target / 8] >> target % 8 & 1) != 0;
}

bool members_is_same(const struct members *a, const struct members *b)
{
    return a->cluster == b->cluster && a->generation == b->generation &&
           a->len == b->len && memcmp(a->targets, b->targets, a->len) == 0;
}

uint64_t members_digest(const struct members *members)
{
    return hash_name(members->cluster + ((uint64_t)members->generation << 32),
                     (const char *)members->targets, members->len);
}

/* Find the next id whose membership equals `is_in`; TARGETS_MAX if none. */
static unsigned next(const struct members *members, unsigned from, bool is_in)
{
    while (from / 8 < members->len && members_has(members, from) != is_in)
        from++;
    return is_in && from / 8 >= members->len ? TARGETS_MAX : from;
}

/* Format targets as "1-4, 7". A long list is cut, and ends with its count. */
static void print_targets(const struct members *members, char *text,
                          size_t room)
{
    const size_t reserve = sizeof(", ... (65536)");
    unsigned count = 0, first, end;
    size_t used = 0;
    bool is_cut = false;

    text[0] = '\0';
    for (first = next(members, 0, true); first < TARGETS_MAX;
         first = next(members, end, true)) {
        char range[24];
        int len;

        end = next(members, first, false);
        count += end - first;
        len = end - first == 1 ? snprintf(range, sizeof(range), "%s%u",
                                          used > 0 ? ", " : "", first)
                               : snprintf(range, sizeof(range), "%s%u-%u",
                                          used > 0 ? ", " : "", first, end - 1);
        is_cut = is_cut || used + (size_t)len + reserve > room;
        if (is_cut)
            continue;
        memcpy(text + used, range, (size_t)len + 1);
        used += (size_t)len;
    }
    if (is_cut)
        snprintf(text + used, room - used, ", ... (%u)", count);
}

void members_text(const struct members *members, char text[MEMBERS_TEXT_MAX])
{
    char targets[LIST_TEXT_MAX];

    print_targets(members, targets, sizeof(targets));
    snprintf(text, MEMBERS_TEXT_MAX, "cluster %" PRIx64 " with targets %s",
             members->cluster, targets);
}

void members_differ(const char *a_name, const struct members *a,
                    const char *b_name, const struct members *b,
                    char text[MEMBERS_DIFFER_MAX])
{
    char a_text[LIST_TEXT_MAX], b_text[LIST_TEXT_MAX];
    unsigned i = 0;

    while (i < TARGETS_MAX && members_has(a, i) == members_has(b, i))
        i++;
    if (a->cluster == b->cluster && i == TARGETS_MAX) {
        snprintf(text, MEMBERS_DIFFER_MAX,
                 "%s and %s have different `generations` of the targets of "
                 "cluster %" PRIx64,
                 a_name, b_name, a->cluster);
        return;
    }
    if (a->cluster != b->cluster) {
        snprintf(text, MEMBERS_DIFFER_MAX,
                 "%s has cluster %" PRIx64 " (generation %u of its targets), "
                 "%s cluster %" PRIx64 " (generation %u)",
                 a_name, a->cluster, members_generation(a), b_name, b->cluster,
                 members_generation(b));
        return;
    }
    print_targets(a, a_text, sizeof(a_text));
    print_targets(b, b_text, sizeof(b_text));
    snprintf(text, MEMBERS_DIFFER_MAX,
             "only one side has target %u: of cluster %" PRIx64
             " %s has targets %s, %s %s",
             i, a->cluster, a_name, a_text, b_name, b_text);
}
