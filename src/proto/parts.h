/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What client and servers agree on about directories that split (base/parts.h).
 * doc/protocol.md has the rules.
 *
 * Units    milliseconds.
 * Threads  pure; any.
 * Failure  as each call says.
 */
#ifndef CAPSTAN_PROTO_PARTS_H
#define CAPSTAN_PROTO_PARTS_H

#include "proto/proto.h"
#include "proto/wire.h"

/* In MKDIR's mode: the directory must not split. */
#define PROTO_MKDIR_NARROW (1u << 31)

/* In RENAME's flags: 1 + the depth of the old name's part; 0: it is final. */
#define PROTO_RENAME_DEPTH_SHIFT 4

/* The spot in a splitting directory that a request concerns. */
struct proto_spot {
    uint64_t dir;
    uint64_t place; /* 0: the start of the receiver's own part */
};

/** True if a request begins with a parent and a name, which `req->lookup` then has. */
bool proto_begins_as_lookup(unsigned opcode, const union proto_req *req);

/** @return false unless the request names an entry or a page of such a directory. */
bool proto_spot_of(unsigned opcode, const union proto_req *req,
                   struct proto_spot *spot_out);

/* An entry in PART_PUT, with the leases that clients have on it. */
struct proto_moved {
    struct proto_bytes text;
    uint64_t ino;
    uint8_t type;
    uint64_t holder; /* of the latest lease */
    uint16_t holder_ms, others_ms;
};

/** @return false, with nothing written, if there is no room. */
bool proto_moved_put(struct wire_out *out, const struct proto_moved *entry);

/** @param entry_out  its text points into the input. @return false if it is malformed. */
bool proto_moved_get(struct wire_in *in, struct proto_moved *entry_out);

#endif
