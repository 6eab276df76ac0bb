/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Encodes and decodes the entries of a TRASH_LIST reply: u64 ino, u64 time of
 * removal, u64 size, u32 user, u32 owner, u8 type, u8 flags, u8 length, name.
 *
 * Units    bytes, nanoseconds since 1970.
 * Threads  pure; any.
 * Failure  false: there is no room, or no whole entry.
 */
#ifndef CAPSTAN_PROTO_TRASH_H
#define CAPSTAN_PROTO_TRASH_H

#include "proto/proto.h"
#include "proto/wire.h"

#define PROTO_TRASH_ENTRY_MAX (3 * 8 + 2 * 4 + 3 + NAME_LEN_MAX)

enum proto_trash_flags {
    PROTO_TRASH_REPLACED = 1, /* by a rename */
    PROTO_TRASH_AWAY = 2,     /* the rest is for TRASH_STAT to tell */
    PROTO_TRASH_GONE = 4,     /* the inode was freed */
    PROTO_TRASH_SIZED = 8,    /* the size is known */
    PROTO_TRASH_ABSENT = 16,  /* the bytes are only at the file's origin */
};

struct proto_trash_entry {
    uint64_t ino;
    uint64_t removed_ns;
    uint64_t size;
    uint32_t user; /* who removed it */
    uint32_t owner;
    uint8_t type;
    uint8_t flags;
    uint8_t len;
    const char *text; /* not terminated */
};

/** Encode an entry; `out` must have room for PROTO_TRASH_ENTRY_MAX bytes. */
static inline void proto_trash_put(struct wire_out *out,
                                   const struct proto_trash_entry *entry)
{
    wire_put_u64(out, entry->ino);
    wire_put_u64(out, entry->removed_ns);
    wire_put_u64(out, entry->size);
    wire_put_u32(out, entry->user);
    wire_put_u32(out, entry->owner);
    wire_put_u8(out, entry->type);
    wire_put_u8(out, entry->flags);
    wire_put_u8(out, entry->len);
    wire_put_bytes(out, entry->text, entry->len);
}

/** Decode the next entry. Its text points into the page. */
static inline bool proto_trash_get(struct wire_in *in,
                                   struct proto_trash_entry *entry)
{
    if (!wire_get_u64(in, &entry->ino) ||
        !wire_get_u64(in, &entry->removed_ns) ||
        !wire_get_u64(in, &entry->size) || !wire_get_u32(in, &entry->user) ||
        !wire_get_u32(in, &entry->owner) || !wire_get_u8(in, &entry->type) ||
        !wire_get_u8(in, &entry->flags) || !wire_get_u8(in, &entry->len) ||
        in->end - in->at < entry->len)
        return false;
    entry->text = (const char *)in->at;
    in->at += entry->len;
    return true;
}

#endif
