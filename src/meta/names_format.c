/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Opening the name store: its format, its owner and the inode counter.
 *
 * The happy path: a new store is given a format record and a counter of 1. An old
 * one is of a known version and of our target; its counter is moved on by
 * COUNTER_JUMP, past every number that may have been issued and then lost with the
 * power. Either is synced before the first number is issued. The same transaction
 * forgets the store's position among copies; a store with copies gets a new one
 * with it.
 *
 * Possible failure modes are:
 *
 * - The version or the target is another, or there are keys but no format:
 *   -EINVAL, and nothing was written.
 *
 * - The store is a copy that was never finished: -EINVAL.
 *
 * - The counter lies among the numbers of wide directories, which takes
 *   half a million opens: -EINVAL.
 *
 * - The counter is damaged: -EIO. Guessing one could issue a number twice.
 */
#include "meta/names_private.h"

#include "base/hash.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/placement.h"
#include "meta/names_position.h"
#include "meta/names_upkeep.h"

#include <endian.h>
#include <errno.h>
#include <string.h>

#define COUNTER_JUMP ((uint64_t)1 << 24)
#define COUNTER_AHEAD 255u /* so one write reserves 256 numbers */
#define UNGRANTED_RECORD ((uint64_t)0x756e6772u << 32)
#define COUNTER_MAX (((uint64_t)1 << 48) - 1)

/* @param ahead  a mask: the stored counter is rounded up by it. */
static int put_counter(struct names *names, uint64_t next, uint64_t ahead)
{
    struct names_key key = names_key_kind(NAMES_COUNTER);
    unsigned char value[8];
    int rc;

    names->next = ino_is_wide(next) ? (next | (INO_WIDE - 1)) + 1 : next;
    next = names->next | (names->next <= COUNTER_MAX ? ahead : 0);
    if (next == names->stored)
        return 0;
    rc = names_put(names, &key, value, names_u64_encode(next, value));
    if (rc == 0)
        rc = names_ledger_follow_counter(names, next);
    names->stored = rc == 0 ? next : 0;
    return rc;
}

int names_format_put(struct names *names, unsigned level)
{
    struct names_key key = names_key_kind(NAMES_FORMAT);
    unsigned char value[6];

    return names_put(names, &key, value,
                     names_format_encode(NAMES_FORMAT_LEVEL_0 + level,
                                         names->target, value));
}

static_assert(LEVEL_FLOOR == LEVEL_MAX,
              "with two levels, a new store must learn which its cluster has");

static int make_new(struct names *names)
{
    bool has_any;
    int rc = kv_has_any(names->kv, "", 0, &has_any);

    if (rc != 0)
        return rc;
    if (has_any) {
        log_error("names of target %u: the store has keys but no format "
                  "version; it is not ours",
                  names->target);
        return -EINVAL;
    }
    rc = names_format_put(names, LEVEL_FLOOR);
    if (rc == 0) /* an empty list: names_members_check() fills it in */
        rc = names_members_put(names, &(struct members){0}, false);
    return rc == 0 ? put_counter(names, 1, 0) : rc;
}

/* Read and check the format record. @return 0, -ENOENT, -EINVAL or -EIO. */
static int get_format(struct names *names, uint32_t *version_out)
{
    struct names_key key = names_key_kind(NAMES_FORMAT);
    unsigned char value[64];
    uint32_t version;
    uint16_t target;
    size_t len;
    int rc = names_get(names, &key, value, sizeof(value), &len);

    if (rc != 0)
        return rc;
    if (names_format_decode(value, len, &version, &target) != 0)
        return names_damaged(names, key.bytes, key.len);
    *version_out = version;
    if (version > NAMES_FORMAT_VERSION || version < NAMES_FORMAT_FIRST) {
        log_error("names of target %u: the store has format version %u, this "
                  "program knows version %u",
                  names->target, version, NAMES_FORMAT_VERSION);
        return -EINVAL;
    }
    if (target != names->target) {
        log_error("names of target %u: the store belongs to target %u",
                  names->target, target);
        return -EINVAL;
    }
    return 0;
}

static int move_counter(struct names *names, uint64_t jump)
{
    struct names_key key = names_key_kind(NAMES_COUNTER);
    uint64_t next = 0;
    int rc = names_get_u64(names, &key, &next);

    if (rc != 0 && rc != -ENOENT)
        return rc;
    if (next == 0 || next > COUNTER_MAX + 1)
        return names_damaged(names, key.bytes, key.len);
    if (ino_is_wide(next)) {
        log_error(
            "names of target %u: the store was opened more than half a "
            "million times, and has inode numbers that this release "
            "reserves; copy the files out with the release that wrote them",
            names->target);
        return -EINVAL;
    }
    next = next + jump > COUNTER_MAX ? COUNTER_MAX + 1 : next + jump;
    return put_counter(names, next, 0);
}

static int leave_copies(struct names *names)
{
    struct names_position position;
    int rc = names_position_get(names->kv, &position);

    if (rc == 0 && position.is_partial) {
        log_error("names of target %u: the store is a copy that was never "
                  "finished",
                  names->target);
        return -EINVAL;
    }
    return rc == 0 && position.run != 0 ? names_position_forget(names->kv) : rc;
}

static int prepare(struct names *names)
{
    int rc = leave_copies(names);

    names->format = NAMES_FORMAT_VERSION;
    if (rc != 0)
        return rc;
    rc = get_format(names, &names->format);
    if (rc == -ENOENT)
        return make_new(names);
    if (rc == 0)
        rc = names_ledger_open(names);
    return rc == 0 ? move_counter(names, COUNTER_JUMP) : rc;
}

/* One transaction, durable. */
static int commit(struct names *names, int rc)
{
    if (rc == 0)
        return kv_commit(names->kv, true);
    kv_rollback(names->kv);
    return rc;
}

int names_create(struct kv *kv, uint16_t target, struct names **names_out)
{
    struct names *names = mem_calloc(1, sizeof(*names));
    int rc;

    if (names == NULL)
        return -ENOMEM;
    names->kv = kv;
    names->target = target;
    names_undone(names);
    rc = kv_begin(kv);
    if (rc == 0)
        rc = commit(names, prepare(names));
    if (rc != 0) {
        free(names);
        return rc;
    }
    *names_out = names;
    return 0;
}

int names_skip_numbers(struct names *names, unsigned nopens)
{
    int rc = kv_begin(names->kv);

    return rc != 0 ? rc
                   : commit(names, move_counter(names, nopens * COUNTER_JUMP));
}

uint64_t names_opens(const struct names *names)
{
    return names->next / COUNTER_JUMP;
}

/* A new generation starts the counter at a fixed number, as it may have done in
 * the abandoned time. */
int names_follow_restore(struct names *names, struct names_restore *restore)
{
    struct names_key key = names_key_number(NAMES_UPKEEP, restore->number);
    uint64_t kept[NAMES_SEED_SIZE / 8] = {0};
    size_t len;
    int rc = kv_begin(names->kv);

    if (rc != 0)
        return rc;
    rc = names_get(names, &key, kept, sizeof(kept), &len);
    if (rc != 0 && rc != -ENOENT)
        return commit(names, rc);
    if (restore->incarnation < le64toh(kept[0]))
        restore->incarnation = le64toh(kept[0]);
    if (restore->incarnation == le64toh(kept[0]) &&
        (kept[0] == 0 || restore->generation == le64toh(kept[1]))) {
        kv_rollback(names->kv);
        return 0;
    }
    kept[0] = htole64(restore->incarnation);
    kept[1] = htole64(restore->generation);
    rc = names_put(names, &key, kept, sizeof(kept));
    return commit(names, rc == 0 ? move_counter(names, restore->skip) : rc);
}

/* The mark is the inode counter, which each open moves on. */
int names_ungranted_put(struct names *names, bool is_ungranted)
{
    struct names_key key = names_key_number(NAMES_UPKEEP, UNGRANTED_RECORD);
    const uint64_t values[NAMES_SEED_SIZE / 8] = {htole64(names->next)};

    return is_ungranted ? names_put(names, &key, values, sizeof(values))
                        : names_del(names, &key);
}

int names_ungranted_renew(struct names *names, bool is_new, bool *is_ungranted_out)
{
    struct names_key key = names_key_number(NAMES_UPKEEP, UNGRANTED_RECORD);
    uint64_t kept[NAMES_SEED_SIZE / 8] = {0};
    size_t len;
    int rc = kv_begin(names->kv);

    if (rc != 0)
        return rc;
    rc = names_get(names, &key, kept, sizeof(kept), &len);
    if (rc != 0 && rc != -ENOENT)
        return commit(names, rc);
    *is_ungranted_out =
        is_new || (rc == 0 && (names->next - le64toh(kept[0])) / COUNTER_JUMP == 1);
    if (*is_ungranted_out)
        return commit(names, names_ungranted_put(names, true));
    kv_rollback(names->kv);
    return 0;
}

int names_level_get(struct names *names, unsigned *level_out)
{
    uint32_t version;
    int rc = get_format(names, &version);

    if (rc == 0)
        *level_out = version - NAMES_FORMAT_LEVEL_0;
    return rc;
}

int names_level_put(struct names *names, unsigned level)
{
    unsigned before;
    int rc = names_level_get(names, &before);

    return rc == 0 && level > before ? names_format_put(names, level) : rc;
}

int names_begin_generation(struct names *names, unsigned generation)
{
    uint64_t first = (uint64_t)generation << INO_GENERATION_SHIFT;

    names_end_groups(names);
    return names->next < first ? put_counter(names, first, 0) : 0;
}

void names_destroy(struct names **names_p)
{
    free(*names_p);
    *names_p = NULL;
}

/* What is remembered must not claim less than the store holds. */
void names_undone(struct names *names)
{
    names->stored = 0;
    names->may_lock |= !names->was_unlocked;
    names->nchecks = 0;
    memset(names->ec_due_ns, 0, sizeof(names->ec_due_ns));
    for (unsigned i = 0; i < NAMES_TRIMMED; i++)
        if (names->trimmed[i].ncommits == names->ncommits)
            names->trimmed[i].floor = names->trimmed[i].before;
    names->intents_next = names->settled_next = 0;
    memset(names->queue_from, 0, sizeof(names->queue_from));
}

void names_committed(struct names *names)
{
    names->ncommits++;
    names->was_unlocked = !names->may_lock;
    if (names->intents_next != 0)
        names->intents_from = names->intents_next;
    if (names->settled_next != 0)
        *names_settled_from(names, names->settled_next) = names->settled_next;
    names->intents_next = names->settled_next = 0;
}

int names_root(struct names *names, const struct inode *attributes)
{
    struct inode root = *attributes;
    int rc = kv_begin(names->kv);

    if (rc != 0)
        return rc;
    names->has_root = true;
    rc = names_inode_get(names, INO_ROOT, &root);
    if (rc == -ESTALE) {
        root.ino = root.parent = INO_ROOT;
        root.type = INODE_DIR;
        root.nlink = 2;
        rc = names_inode_write(names, &root);
    }
    return commit(names, rc);
}

int names_issue(struct names *names, uint64_t *ino_out)
{
    uint64_t n = names->next;
    int rc;

    if (n > COUNTER_MAX) {
        log_error("names of target %u: every inode number was issued",
                  names->target);
        return -ENOSPC;
    }
    rc = put_counter(names, n + 1, COUNTER_AHEAD);
    if (rc == 0)
        *ino_out = ino_make(names->target, n);
    return rc;
}

/* Issue `count` numbers, the first of which is a multiple of that power of two. */
static int issue_aligned(struct names *names, unsigned count, uint64_t *ino_out)
{
    int rc = 0;

    if (names->next % count != 0)
        rc = put_counter(names, (names->next | (count - 1)) + 1, COUNTER_AHEAD);
    if (rc == 0)
        rc = names_issue(names, ino_out);
    return rc == 0 ? put_counter(names, names->next + count - 1, COUNTER_AHEAD) : rc;
}

void names_end_groups(struct names *names)
{
    memset(names->groups, 0, sizeof(names->groups));
}

/* A slot changes hands only after a group's worth of misses, so that groups waste
 * few numbers: COUNTER_JUMP must exceed all that are issued between two syncs. */
int names_issue_for(struct names *names, uint64_t creator, uint64_t *ino_out)
{
    struct names_group *group = &names->groups[hash_ino(creator) % NAMES_CREATORS];
    int rc;

    if (creator == 0 || (group->creator != creator && group->creator != 0 &&
                         group->nmisses++ < NAMES_GROUP))
        return names_issue(names, ino_out);
    if (group->creator != creator || group->next % NAMES_GROUP == 0) {
        rc = issue_aligned(names, NAMES_GROUP, ino_out);
    } else { /* a rollback may have taken the stored counter back */
        rc = put_counter(names, names->next, COUNTER_AHEAD);
        *ino_out = group->next;
    }
    if (rc == 0)
        *group = (struct names_group){creator, *ino_out + 1, 0};
    return rc;
}

int names_issue_splitting(struct names *names, uint64_t *ino_out)
{
    uint64_t ino;
    int rc = issue_aligned(names, PLACEMENT_SPLITTING_NUMBERS, &ino);

    if (rc == 0)
        *ino_out = placement_splitting_ino(ino);
    return rc;
}

int names_issue_wide(struct names *names, unsigned width, uint64_t *ino_out)
{
    uint64_t ino;
    int rc = issue_aligned(names, 8, &ino);

    if (rc == 0)
        *ino_out = placement_wide_ino(ino, width);
    return rc;
}
