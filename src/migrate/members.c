/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Release 0.1 stored no list of the cluster's targets. Whether the cluster file's
 * list fits is then judged by what the store keeps: no inode, stripe or directory
 * of a target that is not listed, and the root directory where it should be. The
 * server asks the other targets about their stores (server/adopt.h).
 */
#include "migrate/private.h"

#include "base/err.h"
#include "base/log.h"

#include <inttypes.h>

struct search {
    const struct members *members;
    enum names_kind kind;
    uint64_t stranger; /* a target that is named and not listed; 0: none */
};

/*
 * True if the target is listed, or is 0 as in the root's inode number.
 * Otherwise records it in search->stranger.
 */
static bool is_listed(struct search *search, uint64_t target)
{
    if (target == 0 || members_has(search->members, target))
        return true;
    search->stranger = target;
    return false;
}

static bool check_layout(struct search *search, const struct layout *layout)
{
    for (unsigned i = 0; i < layout->width; i++)
        if (!is_listed(search, layout->targets[i]))
            return false;
    return true;
}

/*
 * Check that a record names only listed targets. Damaged records pass: they are
 * left to fsck.
 */
static bool look(void *ctx, const void *key, size_t key_len, const void *value,
                 size_t value_len)
{
    struct search *search = ctx;
    enum inode_type type;
    struct inode inode;
    struct layout layout;
    uint64_t ino;

    if (key_len >= 9 &&
        !is_listed(search, ino_target(names_key_number_at(key, 1))))
        return false;
    switch (search->kind) {
    case NAMES_ENTRY:
        return names_entry_decode(value, value_len, &ino, &type) != 0 ||
               is_listed(search, ino_target(ino));
    case NAMES_INODE:
        return names_record_decode(value, value_len, &inode) != 0 ||
               check_layout(search, &inode.layout);
    case NAMES_ORPHAN:
        return names_layout_decode(value, value_len, &layout) != 0 ||
               check_layout(search, &layout);
    default:
        return true;
    }
}

static int find_stranger(struct names *names, const struct members *members,
                         uint64_t *stranger_out)
{
    static const enum names_kind kinds[] = {NAMES_ENTRY, NAMES_FROZEN,
                                            NAMES_INODE, NAMES_ORPHAN};
    struct search search = {.members = members};
    int rc = 0;

    for (size_t i = 0; rc == 0 && search.stranger == 0 &&
                       i < sizeof(kinds) / sizeof(kinds[0]);
         i++) {
        struct names_key prefix = names_key_kind(kinds[i]);

        search.kind = kinds[i];
        rc = names_each(names, &prefix, look, &search);
    }
    *stranger_out = search.stranger;
    return rc;
}

int migrate_check_members(struct names *names, const struct members *members,
                          bool keeps_root)
{
    char text[MEMBERS_TEXT_MAX];
    struct inode root;
    uint64_t stranger;
    bool has_root;
    int rc = names_inode_get(names, INO_ROOT, &root);

    has_root = rc == 0;
    if (rc != 0 && rc != -ESTALE)
        return rc;
    rc = find_stranger(names, members, &stranger);
    if (rc != 0)
        return rc;
    members_text(members, text);
    if (stranger != 0)
        log_error("names of target %u: they name target %" PRIu64
                  ", which the cluster file does not list (%s)",
                  names->target, stranger, text);
    else if (has_root != keeps_root)
        log_error("names of target %u: the root directory is %s, so the "
                  "cluster had another first target than the cluster file "
                  "lists (%s)",
                  names->target, has_root ? "here" : "not here", text);
    return stranger != 0 || has_root != keeps_root ? -ERR_CLUSTER : 0;
}
