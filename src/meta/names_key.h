/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Keys of the name store: see doc/disk-format.md.
 *
 * Units    bytes.
 * Threads  pure; any.
 * Failure  names_key_name_parse() refuses what is no key of a name.
 */
#ifndef CAPSTAN_META_NAMES_KEY_H
#define CAPSTAN_META_NAMES_KEY_H

#include "base/hash.h"
#include "meta/names.h"

#include <assert.h>
#include <endian.h>

#define NAMES_KEY_MAX (1 + 8 + 8 + NAME_LEN_MAX + 1) /* 1: to start behind one */
#define NAMES_KEY_TEXT_MAX (4 * NAMES_KEY_MAX)

enum names_kind {
    NAMES_FORMAT = 'v',
    NAMES_COUNTER = 'n',
    NAMES_ENTRY = 'e',
    NAMES_INODE = 'a',
    NAMES_SYMLINK = 's',
    NAMES_XATTR = 'x',
    NAMES_ORIGIN = 'g',
    NAMES_STAMP = 'G',
    NAMES_EC = 'C', /* these three: names_ec.h */
    NAMES_SLICE = 'S',
    NAMES_EC_JOB = 'J',
    NAMES_INTENT = 'i', /* of format 1 */
    NAMES_FROZEN = 'f',
    NAMES_SPLIT = 'd', /* names_part.h */
    NAMES_ORPHAN = 'o',
    NAMES_HELD = 'h',
    NAMES_CHANGE = 'm',
    NAMES_LOCK = 'p',
    NAMES_SETTLED = 'k',
    NAMES_REPLY = 'r',
    NAMES_SHARED = 'c',
    NAMES_LEASES = 'l', /* names_upkeep.h */
    NAMES_MEMBERS = 't',
    NAMES_OVER_QUOTA = 'q', /* these two: names_upkeep.h */
    NAMES_UPKEEP = 'w',
    NAMES_POSITION = 'b', /* names_position.h */
    NAMES_NOTE = 'N',     /* these five: names_trash.h */
    NAMES_TRASH_RECORD = 'R',
    NAMES_TRASH_SIZE = 'B',
    NAMES_TRASH_STATE = 'T',
    NAMES_TRASH_QUEUE = 'W', /* to 'Z' */
    NAMES_LEDGER = 'O',      /* these two: names_ledger.h */
    NAMES_LEDGER_STATE = 'L',
};

struct names_key {
    size_t len;
    unsigned char bytes[NAMES_KEY_MAX];
};

/** A kind, `count` of two numbers, and a name unless that is NULL. Most of a key's room
 *  is unused, so it is not zeroed. */
static inline struct names_key names_key_of(enum names_kind kind, unsigned count, uint64_t first,
                                            uint64_t second, const struct name *name)
{
    const uint64_t numbers[] = {htobe64(first), htobe64(second)};
    struct names_key key;

    key.bytes[0] = (unsigned char)kind;
    memcpy(key.bytes + 1, numbers, sizeof(numbers));
    key.len = 1 + 8 * count;
    if (name != NULL && name->len > 0) {
        assert(name->len <= NAME_LEN_MAX);
        memcpy(key.bytes + key.len, name->text, name->len);
        key.len += name->len;
    }
    return key;
}

/** The kind alone: a record of its own, or the prefix of all of that kind. */
#define names_key_kind(kind) names_key_of(kind, 0, 0, 0, NULL)

/** The kind and one number, or two. */
#define names_key_number(kind, number) names_key_of(kind, 1, number, 0, NULL)
#define names_key_numbers(kind, first, second) names_key_of(kind, 2, first, second, NULL)

/** The kind and a name that names_check() let pass, or its first bytes. */
static inline struct names_key names_key_name(enum names_kind kind, const struct name *name)
{
    return names_key_of(kind, 1, name->parent, 0, name);
}

/** The key of an entry: directory, place (hash_place()), name. */
static inline struct names_key names_key_entry(const struct name *name)
{
    return names_key_of(NAMES_ENTRY, 2, name->parent,
                        hash_place(hash_name(name->parent, name->text, name->len)), name);
}

/**
 * Take the key of an entry apart.
 *
 * @param name_out   its text points into the key.
 * @param place_out  may be NULL.
 * @return 0 or -EIO: it is not one.
 */
int names_key_entry_parse(const void *key, size_t len, struct name *name_out,
                          uint64_t *place_out);

/** The number at byte `at` of a key that is long enough. */
uint64_t names_key_number_at(const void *key, size_t at);

/**
 * Take the key of an intent apart; those of format 1's entries are alike.
 *
 * @param name_out  its text points into the key.
 * @return 0 or -EIO: it is not one.
 */
int names_key_name_parse(const void *key, size_t len, struct name *name_out);

/**
 * Visit all records of a kind, for fsck; the visitor returns false when it has
 * no more room.
 *
 * @param after  the key to begin behind; length 0: at the start.
 */
int names_walk(struct names *names, enum names_kind kind, const void *after,
               size_t after_len, kv_each_fn *each, void *ctx,
               bool *is_end_out);

/** Print a key in ASCII, for log lines. */
void names_key_text(const void *key, size_t len,
                    char text_out[NAMES_KEY_TEXT_MAX]);

#endif
