/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Stores and checks the list of targets of the cluster that a store belongs to.
 *
 * The happy path: a new store has an empty list, made with its format; the
 * first start fills it in, and each later one finds the same, or a later
 * generation of it. That one is stored, and inode numbers tell it from then on.
 *
 * Possible failure modes are: the cluster file lists other targets (-ERR_CLUSTER,
 * and nothing was written); a store has no list (migrate/name_store.h).
 */
#include "meta/names_private.h"

#include "base/err.h"
#include "base/log.h"
#include "meta/names_upkeep.h"

#include <assert.h>
#include <endian.h>
#include <string.h>

#define VERSION 1

/* The value on the device: little-endian. The bitmap follows. */
struct head {
    uint8_t version;
    uint8_t is_older;
    uint16_t zero;
    uint32_t generation;
    uint64_t cluster;
};
static_assert(sizeof(struct head) == 16, "as doc/disk-format.md says");

static int get(struct names *names, struct members *members, bool *is_older_out)
{
    struct names_key key = names_key_kind(NAMES_MEMBERS);
    unsigned char value[sizeof(struct head) + MEMBERS_BYTES_MAX];
    struct head head;
    size_t len;
    int rc = names_get(names, &key, value, sizeof(value), &len);

    if (rc != 0)
        return rc;
    if (len < sizeof(head))
        return names_damaged(names, key.bytes, key.len);
    memcpy(&head, value, sizeof(head));
    if (head.version != VERSION ||
        members_decode(value + sizeof(head), len - sizeof(head), members) != 0)
        return names_damaged(names, key.bytes, key.len);
    members->cluster = le64toh(head.cluster);
    members->generation = le32toh(head.generation);
    *is_older_out = head.is_older != 0;
    return 0;
}

int names_members_put(struct names *names, const struct members *members,
                      bool is_older)
{
    struct names_key key = names_key_kind(NAMES_MEMBERS);
    unsigned char value[sizeof(struct head) + MEMBERS_BYTES_MAX];
    struct head head = {
        .version = VERSION,
        .is_older = is_older,
        .generation = htole32(members->generation),
        .cluster = htole64(members->cluster),
    };

    memcpy(value, &head, sizeof(head));
    memcpy(value + sizeof(head), members->targets, members->len);
    return names_put(names, &key, value, sizeof(head) + members->len);
}

static int take(struct names *names, const struct members *members,
                bool is_older)
{
    int rc = names_members_put(names, members, is_older);

    return rc != 0 ? rc
                   : names_begin_generation(names, members_generation(members));
}

/*
 * Store a later generation of the list. Refuses if inode numbers have overrun
 * the stored generation, because directories with such numbers would lose their
 * names.
 */
static int grow(struct names *names, const struct members *kept,
                const struct members *members, bool is_older)
{
    if (names->next >> INO_GENERATION_SHIFT <= members_generation(kept))
        return take(names, members, is_older);
    log_error("names of target %u: no targets can be added: it was started so "
              "often that its inode numbers have left their generation",
              names->target);
    return -ERR_CLUSTER;
}

static int compare(const struct names *names, const struct members *kept,
                   const struct members *members)
{
    char text[MEMBERS_DIFFER_MAX];

    if (members_is_same(kept, members))
        return 0;
    members_differ("the store", kept, "the cluster file", members, text);
    log_error("names of target %u: %s", names->target, text);
    return -ERR_CLUSTER;
}

static int check(struct names *names, const struct members *members,
                 struct names_standing *standing, bool *is_new_out)
{
    struct members kept;
    int rc = get(names, &kept, &standing->is_older);

    if (rc == -ENOENT) {
        standing->is_older = standing->lacks_members = true;
        return 0;
    }
    *is_new_out = rc == 0 && kept.len == 0;
    standing->is_new = *is_new_out;
    if (*is_new_out)
        return take(names, members, false);
    *is_new_out = rc == 0 && members_have_grown(&kept, members);
    if (*is_new_out)
        return grow(names, &kept, members, standing->is_older);
    return rc == 0 ? compare(names, &kept, members) : rc;
}

int names_seed(struct names *names, struct names_seed *seed)
{
    struct names_key key = names_key_number(NAMES_UPKEEP, seed->number);
    struct members kept;
    bool is_older;
    size_t len = 0;
    int rc = kv_begin(names->kv);

    if (rc != 0)
        return rc;
    rc = get(names, &kept, &is_older);
    if (seed->replaces || (rc == 0 && kept.len == 0)) {
        rc = names_put(names, &key, seed->value, sizeof(seed->value));
        if (rc == 0)
            return kv_commit(names->kv, seed->replaces);
    } else if (rc == 0 || rc == -ENOENT) {
        memset(seed->value, 0, sizeof(seed->value));
        rc = names_get(names, &key, seed->value, sizeof(seed->value), &len);
    }
    kv_rollback(names->kv);
    return rc == -ENOENT ? 0 : rc;
}

int names_members_check(struct names *names, const struct members *members,
                        struct names_standing *standing_out)
{
    struct names_standing standing = {0};
    bool is_new = false;
    int rc = kv_begin(names->kv);

    if (rc != 0)
        return rc;
    rc = check(names, members, &standing, &is_new);
    if (rc == 0)
        rc = names_level_get(names, &standing.level);
    if (rc == 0 && is_new)
        rc = kv_commit(names->kv, true);
    else
        kv_rollback(names->kv);
    if (rc == 0)
        *standing_out = standing;
    return rc;
}
