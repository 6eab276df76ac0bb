/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Bytes on the wire: header, messages, runs, directory entries.
 *
 * Units    bytes; everything on the wire is little-endian.
 * Threads  pure functions; any thread.
 * Failure  a decoder trusts nothing: it returns -ERR_PROTOCOL for what is too
 *          short, too long or out of range, and has then set nothing that may
 *          be used. An encoder returns -EMSGSIZE when the room is too small.
 */
#ifndef CAPSTAN_PROTO_H
#define CAPSTAN_PROTO_H

#include "base/acl.h"
#include "base/cred.h"
#include "base/ec.h"
#include "base/inode.h"
#include "base/origin.h"
#include "base/run.h"
#include "proto/features.h"
#include "proto/msgs.h"

#include <stddef.h>
#include <stdint.h>

#define PROTO_MAGIC 0x4e415043u /* "CPAN" */
#define PROTO_VERSION 15
#define PROTO_HEADER_SIZE 64
#define PROTO_MESSAGE_MAX 65536u /* header and body */
#define PROTO_NAME_MAX 128u
#define PROTO_INLINE_MAX 8192u /* payload that rides in a message */
#define PROTO_OPEN_BYTES_MAX 262144u /* of a file that LOOKUP_OPEN sends whole */
#define PROTO_ENTRY_LEASE_MS 1000u /* the longest lease on an entry */
#define PROTO_WRITE_INLINE_MAX 48640u /* in a WRITE: with its head, 48 KiB */
#define PROTO_RUNS_MAX 40960u  /* bytes of encoded runs in one request */
#define PROTO_SUMS_MAX 4096u   /* sums of fragments in one message */
#define PROTO_LEASE_NS 10000000u /* what was read with a lease stays so */
#define PROTO_FRAGMENT 4096u   /* no fragment crosses a multiple of this */
#define PROTO_EXTENTS_MAX 1024u /* in one GATHER */
#define PROTO_EXTENT_SIZE 28u   /* one of them, encoded */
#define PROTO_GATHER_FILES_MAX 512u /* their passes fit beside the extents */
#define PROTO_ENTRIES_MAX 57344u
#define PROTO_WRAPPED_MAX (PROTO_ENTRIES_MAX + 64u) /* a reply in GRANT_READ's */
#define PROTO_REVOKED_MAX 512u /* keys that a target remembers for a mount */
#define PROTO_LENT_MAX 1024u   /* leases on entries in GRANT_CONFIRM */
#define PROTO_COUNTERS_MAX 128u
#define PROTO_MEMBERS_MAX 8192u /* a bit for each target id */
#define PROTO_MAP_PAGE_MAX 32768u
#define PROTO_JOIN_MORE_MAX 4096u
#define PROTO_PADDING 16384u /* more than a jumbo frame holds */
#define PROTO_HOST_MAX 64u /* bytes of a client's host name */
#define PROTO_LOAD_ROWS 512u /* rows of a table in LOAD */
#define PROTO_LOAD_MAX (PROTO_LOAD_ROWS * (61u + PROTO_HOST_MAX))
#define PROTO_JOB_UPKEEP UINT32_MAX /* CAPSTAN_JOB_UPKEEP */
#define PROTO_LOAD_OP_BYTES 65536u /* a request weighs as much as these bytes */
#define PROTO_CRED_MAX (9u + 4u * CRED_GROUPS_MAX)
#define PROTO_XATTR_MAX 4096u
#define PROTO_XATTRS_MAX 8192u
#define PROTO_TRASH_XATTRS_MAX (2 * PROTO_XATTRS_MAX) /* with their lengths */
#define PROTO_TRASH_SECONDS_MAX (36500 * UINT64_C(86400))
#define PROTO_HOLDS_MAX 512u
#define PROTO_KEEP_OPEN_MAX 4096u
#define PROTO_LOCKS_MAX 2048u /* of one mount on one file */
#define PROTO_LOCK_SIZE 17u
#define PROTO_SCRUB_BAD_MAX 4096u
#define PROTO_COLUMN_SIZE 12 /* in LIST_COLUMNS */
#define PROTO_SCRUB_BUDGET_MAX (64ull << 20)
#define PROTO_COPIES_MAX 32u      /* bytes: a number for each copy */
#define PROTO_COPY_INOS_MAX 1024u /* objects in one list */
#define PROTO_COPY_LANES_MAX 256u /* in the answer to copy_tell */
/* In the text of BUSY, before the id of a target that a change needs. */
#define PROTO_UNREACHED_TEXT " does not reach target "
#define PROTO_TEXT_MAX 256u /* of an error text behind a failed reply */

enum { PROTO_ONCE = 1, PROTO_FREE = 2, PROTO_PROMPT = 4 };

/* What copy_read asks for. Of each 4 KiB, with zeros behind the object's end:
 */
enum proto_copy_part {
    PROTO_COPY_BYTES,   /* themselves, at most PROTO_INLINE_MAX */
    PROTO_COPY_SUMS,    /* u32: their CRC32C */
    PROTO_COPY_DIGESTS, /* two u64: base/digest.h, the low one first */
    PROTO_COPY_NEXT_DATA, /* one u64 for the whole range: obj_next_data() */
};

/* How the sums of the fragments of a request travel. */
enum proto_sums {
    PROTO_SUMS_NONE,
    PROTO_SUMS_EACH, /* u32 each */
    PROTO_SUMS_FOLD, /* u64: exclusive-or of proto_sums_fold(), more than fit */
    PROTO_SUMS_CHECKED = 4, /* or'ed: READ, the server compares as well */
};

/* What obj_truncate does to an object: makes it exactly so long; longer only;
 * longer only, with storage for all of it first (obj_allocate has taken its
 * place). */
enum proto_resize { PROTO_RESIZE, PROTO_GROW, PROTO_ALLOCATE };

/* A removal by XATTR_SET fails with -ERANGE if the attribute has a value. */
enum { PROTO_XATTR_IF_EMPTY = 4 };

/* What OBJ_WRITES does with its mark. */
enum proto_write_mark { PROTO_WRITES_GET, PROTO_WRITES_SET, PROTO_WRITES_DROP };

#define PROTO_SEALED_TEXT                                                      \
    "the file is sealed: `capstan unseal` gives this name a writable copy"
#define PROTO_ROOM_TEXT "the target is full, and room is being made"
#define PROTO_LOST_TEXT                                                        \
    "a part of the file is lost: remove it, and write it again; `capstan "     \
    "fsck` lists such files"
#define PROTO_FETCH_LEASE_NS 15000000000ull
#define PROTO_HOLD_MAX_NS 900000000u /* of FETCH_WAIT: no link doubts us yet */

/* What OBJ_STATE does: as enum obj_mark of store/obj.h, or only ask. */
enum proto_mark {
    PROTO_MARK_SEAL,
    PROTO_MARK_RELEASE,
    PROTO_MARK_BEGIN_FETCH,
    PROTO_MARK_END_FETCH,
    PROTO_MARK_RESEAL,
    PROTO_MARK_NOTHING,
    PROTO_MARK_THAW,
};

/* What TIER_SET does, and with which of its fields. */
enum proto_tier {
    PROTO_TIER_BEGIN_SEAL,
    PROTO_TIER_END_SEAL, /* size; time_ns: the last change of any object */
    PROTO_TIER_ORIGIN,   /* origin */
    PROTO_TIER_PIN,
    PROTO_TIER_UNPIN,
    PROTO_TIER_READ, /* in this turn, last at time_ns */
    PROTO_TIER_RELEASE,
    PROTO_TIER_FORCE_RELEASE,
    /* Of soft seals: server/tier/soft.h. */
    PROTO_TIER_BEGIN_SOFT_SEAL,
    PROTO_TIER_THAW,     /* turn: in which the columns were emptied, or 0 */
    PROTO_TIER_EMPTY,    /* the same, but absent bytes are given up */
    PROTO_TIER_END_THAW, /* turn: in which the columns were opened */
    PROTO_TIER_PROMISE,  /* of no file: writers shall wait for room */
};

#define PROTO_IMPORT_SOFT 0x10000u /* in IMPORT's mode */

/* What FETCH_STEP does. */
enum proto_fetch {
    PROTO_FETCH_RENEW,
    PROTO_FETCH_DONE,     /* crc */
    PROTO_FETCH_FAIL,     /* text */
    PROTO_FETCH_PUT_BACK,
    PROTO_FETCH_FILLED, /* as DONE, but readers have pulled the file */
};

#define PROTO_PIECE_MAX (1u << 20)
#define PROTO_CHUNK (11u * 4096) /* bytes of a piece in one message */
#define PROTO_PIECES_MAX 256u    /* that one mover has at once */
#define PROTO_SMALL_FILE (256u << 10) /* its prefetch shares no pieces */

/* The answer to PULL. */
enum proto_pulled {
    PROTO_PULLED_RESIDENT, /* bytes of the object */
    PROTO_PULLED_RELAYED,  /* bytes from a mover */
    PROTO_PULLED_HELD,     /* none yet: ask again */
    PROTO_PULLED_LATER,    /* the same, after a pause */
    PROTO_PULLED_NO_MOVER,
};

enum proto_taker { PROTO_TAKER_READY, PROTO_TAKER_BUSY, PROTO_TAKER_GONE };

/* What PIECE_PUT brings. */
enum proto_put {
    PROTO_PUT_PASSING, /* a chunk */
    PROTO_PUT_KEEPING, /* the same; the mover will write the piece too */
    PROTO_PUT_KEPT,    /* it has done so, or has given up */
    PROTO_PUT_FAILURE, /* a text */
};

/* What OBJ_PARTS does before it counts. */
enum proto_parts {
    PROTO_PARTS_COUNT,
    PROTO_PARTS_BEGIN, /* OBJ_BEGIN_PARTS of store/obj.h */
    PROTO_PARTS_END,   /* OBJ_END_PARTS, with `size` bytes */
    PROTO_PARTS_TRIM,  /* free those from `size` on */
};

/* What READ_LEASED asks for. A server that is short of buffers answers the first
 * two with AGAIN, since no program waits for them. */
enum proto_lease {
    PROTO_LEASE_NONE,    /* the file is sealed */
    PROTO_LEASE_NEEDED,  /* or AGAIN, without bytes */
    PROTO_LEASE_IF_FREE, /* the bytes come in any case */
};

/* What a mover could claim; the higher, the more urgent. */
enum proto_work { PROTO_WORK_NONE, PROTO_WORK_AHEAD, PROTO_WORK_AWAITED };

/* In a page of TIER_LIST: u64 ino, size, fetched_ns, used_ns; u8 enum
 * origin_flags; u8 0: present, 1: absent, 2: absent with parts. */
#define PROTO_TIER_ENTRY_SIZE 34u

#define PROTO_EC_LEASE_NS 30000000000ull

/* What EC_ORDER asks for: of a file, or of a slice. */
enum proto_ec_order {
    PROTO_EC_ENCODE,
    PROTO_EC_DECODE,
    PROTO_EC_LOST,
    PROTO_EC_MOVE,
};

/* What EC_STEP does, and with which of its fields. */
enum proto_ec_step {
    PROTO_EC_RENEW,
    PROTO_EC_PLACE,  /* layout: the targets of the slices to be written */
    PROTO_EC_COMMIT, /* layout: their objects and checksums */
    PROTO_EC_RELEASED,
    PROTO_EC_DECODED, /* this one and the next three end the claim */
    PROTO_EC_DONE,
    PROTO_EC_LATER, /* text: what the job waits for */
    PROTO_EC_FAIL,  /* text */
};

/* As enum capstan_ec_filter. */
enum proto_ec_filter {
    PROTO_EC_NONE,
    PROTO_EC_ALL,
    PROTO_EC_UNSETTLED,
    PROTO_EC_LEAVING,
};

/* In a page of EC_LIST: u64 ino, size; u32 uid, nlink, length of the record;
 * the record. */
#define PROTO_EC_ENTRY_MAX (28u + EC_RECORD_MAX)

/* What COPY_OBJECT does: as the verb of store/obj.h. */
enum proto_copy_verb {
    PROTO_COPY_WRITE,
    PROTO_COPY_TRUNCATE,
    PROTO_COPY_SYNC,
    PROTO_COPY_DESTROY,
    PROTO_COPY_ALLOCATE,
};

#define PROTO_COPY_HAS_FILE 2 /* as makes_file of COPY_OBJECT */

/* Why a copy that hears no other one serve does not serve either; or why the
 * one that serves answers nobody. */
enum proto_copy_wait {
    PROTO_COPY_READY,  /* it is no such copy */
    PROTO_COPY_ETCD,   /* etcd does not answer */
    PROTO_COPY_NEWER,  /* another copy has newer data */
    PROTO_COPY_SILENT, /* another copy may have, and does not answer */
    PROTO_COPY_STALE,  /* this one is stale, and no other one is in sync */
};

/* How another copy is, for the one that serves. */
enum proto_copy_standing {
    PROTO_COPY_AWAY,
    PROTO_COPY_FILLING,
    PROTO_COPY_SYNCED,
    PROTO_COPY_FULL, /* away, because its device had no room */
};

enum proto_opcode {
#define X(value, name, flags) PROTO_OP_##name = value,
    PROTO_MSGS(X)
#undef X
};

/* Bits 16 to 31 of the flags: how many passes (auth/pass.h) follow the body's
 * fields, and are counted in its length. */
enum proto_flag {
    PROTO_FLAG_REPLY = 1,
    PROTO_FLAG_SYNC = 1 << 5, /* a WRITE is followed by the work of OBJ_SYNC */
    PROTO_FLAG_WRITE_BACK = 1
                            << 6, /* a program was told that this is written */
    PROTO_FLAG_RESENT = 1 << 7,   /* an earlier try has had no answer */
    PROTO_FLAG_BROKEN = 1 << 8,   /* with BUSY: the request's RMA has failed */
    PROTO_FLAG_APPEND = 1 << 9,   /* a WRITE must begin at its object's end */
    PROTO_FLAG_PASS = 1 << 16
};

#define PROTO_INO_NONE UINT64_MAX

/* CAPSTAN_RENAME_*: the values travel. */
enum { PROTO_RENAME_NOREPLACE = 1, PROTO_RENAME_EXCHANGE = 2 };

enum proto_load_by { PROTO_LOAD_USER, PROTO_LOAD_JOB, PROTO_LOAD_HOST };
#define PROTO_LOAD_KINDS 3u

struct proto_header {
    uint32_t magic;
    uint16_t version;
    uint16_t opcode;
    uint32_t flags;   /* enum proto_flag */
    uint32_t status;  /* replies: enum proto_status (status.h); requests: their
                         expiry, in ms of the server's clock, or 0 */
    uint64_t request; /* rising from 1 for each client and target */
    uint64_t session; /* from HELLO's reply; in HELLO: the client */
    uint64_t floor;   /* requests: no request below is under way; replies: the
                         server's monotonic clock in ns, or 0 */
    uint64_t target;  /* the target's id; bits 16 up: 0, or which of its copies
                         is meant, their number + 1 */
    uint32_t body;    /* bytes that follow */
    uint32_t check;   /* CRC32C of the message, taken as 0 */
    uint64_t epoch;   /* replies: another when unsynced data may be lost;
                         requests: the user that asks; bits 32 up: its job */
};

struct proto_bytes {
    const uint8_t *data; /* into the message: lives as long as it */
    uint32_t len;
};

/* struct proto_req_read, struct proto_rep_read, ...; unions of all. */
#define PROTO_F_U8(name) uint8_t name;
#define PROTO_F_U16(name) uint16_t name;
#define PROTO_F_U32(name) uint32_t name;
#define PROTO_F_U64(name) uint64_t name;
#define PROTO_F_INODE(name) struct inode name;
#define PROTO_F_BYTES(name, limit) struct proto_bytes name;
#define PROTO_FIELDS(list)                                                     \
    list(PROTO_F_U8, PROTO_F_U16, PROTO_F_U32, PROTO_F_U64, PROTO_F_INODE,     \
         PROTO_F_BYTES)
#define X(value, name, flags)                                                  \
    struct proto_req_##name {                                                  \
        PROTO_FIELDS(PROTO_REQ_##name)                                         \
    };                                                                         \
    struct proto_rep_##name {                                                  \
        PROTO_FIELDS(PROTO_REP_##name)                                         \
    };
PROTO_MSGS(X)
#undef X

union proto_req {
#define X(value, name, flags) struct proto_req_##name name;
    PROTO_MSGS(X)
#undef X
};

union proto_rep {
#define X(value, name, flags) struct proto_rep_##name name;
    PROTO_MSGS(X)
#undef X
};

/** The name of an opcode, or NULL if there is none. */
const char *proto_op_name(unsigned opcode);
/** PROTO_ONCE, PROTO_FREE, PROTO_PROMPT and PROTO_NEEDS(), or'ed. */
unsigned proto_op_flags(unsigned opcode);

/** The length of the first message in `len` bytes, as its header claims; `len`
 *  if no other can follow. */
size_t proto_message_len(const uint8_t *at, size_t len);

/** Write PROTO_HEADER_SIZE bytes in front of the body, which is there: the
 *  check is computed over both. */
void proto_header_encode(const struct proto_header *header, uint8_t *at);

/**
 * Read a header from a message of len bytes.
 *
 * @return 0, -ERR_PROTOCOL (not ours, or body length is not len's, or a bit of
 *         it was flipped on the way), or
 *         -ERR_VERSION (ours, another version; header_out is set).
 */
int proto_header_decode(const uint8_t *at, size_t len,
                        struct proto_header *header_out);

/** Encode a body. @return 0, -EMSGSIZE, or -ERR_PROTOCOL (unknown opcode, a
 *  field over its limit). */
int proto_req_encode(unsigned opcode, const union proto_req *req, uint8_t *at,
                     size_t room, size_t *len_out);
int proto_rep_encode(unsigned opcode, const union proto_rep *rep, uint8_t *at,
                     size_t room, size_t *len_out);

/** Decode a body of exactly len bytes; byte fields point into it. */
int proto_req_decode(unsigned opcode, const uint8_t *at, size_t len,
                     union proto_req *req_out);
int proto_rep_decode(unsigned opcode, const uint8_t *at, size_t len,
                     union proto_rep *rep_out);

/*
 * Runs are encoded as differences in LEB128 varints, so a list of equal
 * samples costs about ten bytes each. Start with a zeroed state.
 */
struct proto_runs {
    uint64_t end;     /* where the run before ended in the file */
    uint64_t mem_end; /* and in memory */
    uint64_t length;
};

/** Append a run. @return 0, or -EMSGSIZE: *at_p is unchanged. */
int proto_run_encode(struct proto_runs *state, const struct run *run,
                     uint8_t **at_p, const uint8_t *end);

/**
 * Take the next run. Checks that offsets, lengths and their products stay
 * below 2^63.
 *
 * @return 0, -ENOENT (at the end), -ERR_PROTOCOL.
 */
int proto_run_decode(struct proto_runs *state, const uint8_t **at_p,
                     const uint8_t *end, struct run *run_out);

/* Bytes of an object, and their place in the client's registered memory. */
struct proto_extent {
    uint64_t ino;
    uint64_t offset; /* in the object */
    uint64_t mem;
    uint32_t length;
};

/** Write PROTO_EXTENT_SIZE bytes. */
void proto_extent_encode(const struct proto_extent *extent, uint8_t *at);

/** Take the next extent. @return 0, -ENOENT (at the end), -ERR_PROTOCOL (cut
 *  short, empty, of inode 0, or beyond 2^62). */
int proto_extent_decode(const uint8_t **at_p, const uint8_t *end,
                        struct proto_extent *extent_out);

/** What a fragment adds to a fold: its number counts, so order does too. */
static inline uint64_t proto_sums_fold(uint32_t number, uint32_t crc)
{
    uint64_t x = (uint64_t)number << 32 | crc;

    x = (x ^ (x >> 30)) * 0xbf58476d1ce4e5b9ull;
    x = (x ^ (x >> 27)) * 0x94d049bb133111ebull;
    return x ^ (x >> 31);
}

/* One entry of a directory page. */
struct proto_entry {
    struct proto_bytes text;
    bool is_away;   /* as LOOKUP's reply */
    struct inode inode;
    uint64_t object_size; /* of the home's column */
    uint64_t object_mtime_ns;
};

/* One record in a page of CHECK: what fsck needs of it. */
enum {
    PROTO_CHECK_LAYOUT = 1,
    PROTO_CHECK_DAMAGED = 2,
    PROTO_CHECK_SUMS = 3,   /* an object's header of sums is damaged */
    PROTO_CHECK_FORMAT = 4, /* or of a format that the server does not know */
    PROTO_CHECK_MISSING = 5, /* a copy has lost the object, or its end */
    PROTO_CHECK_SEALED = 6,  /* nothing: a file that is not writable */
    PROTO_CHECK_SHORT = 7,   /* an object has lost bytes on all copies */
    PROTO_CHECK_ABSENT = 8,  /* nothing: an object that was released */
};

/* The kind that is no record but an object: a is its inode number. */
#define PROTO_CHECK_OBJECT 'd'

struct proto_check {
    uint8_t kind;  /* first byte of the key: see the on-disk format */
    uint8_t type;  /* of an inode; of a directory: frozen or gone */
    uint8_t state; /* PROTO_CHECK_*: what is wrong by itself */
    uint32_t n;    /* names; directories in a directory */
    uint64_t a;    /* the first number of the key */
    uint64_t b;    /* ino of an entry; parent; entries; change of a lock */
    struct proto_bytes text; /* a name; the depth of a directory's part, as a digit */
    struct proto_bytes key;  /* to go on behind it */
};

/* What REPAIR does, and to what: entry (a directory, text, b the inode that is
 * not there), nlink (inode a, n), parent (inode a, b), counts (directory a), lock
 * (a, text, b), name (make: directory a, text, inode b, type n), thaw (a), directory
 * (make its inode a anew: parent b, owner n), part (make it, or split it: directory a). */
enum {
    PROTO_REPAIR_ENTRY = 1,
    PROTO_REPAIR_NLINK = 2,
    PROTO_REPAIR_PARENT = 3,
    PROTO_REPAIR_COUNTS = 4,
    PROTO_REPAIR_LOCK = 5,
    PROTO_REPAIR_NAME = 6,
    PROTO_REPAIR_THAW = 7,
    PROTO_REPAIR_DIRECTORY = 8,
    PROTO_REPAIR_PART = 9,
};

/** As entries. */
int proto_check_encode(const struct proto_check *record, uint8_t **at_p,
                       const uint8_t *end);
int proto_check_decode(const uint8_t **at_p, const uint8_t *end,
                       struct proto_check *record_out);

/** Who asks, as a byte field of a request. @return its length. */
uint32_t proto_cred_encode(const struct cred *cred,
                           uint8_t at[PROTO_CRED_MAX]);
/** @return 0, -ERR_PROTOCOL. */
int proto_cred_decode(const struct proto_bytes *bytes, struct cred *cred_out);

/** @return 0, or -EMSGSIZE: *at_p is unchanged. */
int proto_entry_encode(const struct proto_entry *entry, uint8_t **at_p,
                       const uint8_t *end);
/** @return 0, -ENOENT (at the end), -ERR_PROTOCOL. */
int proto_entry_decode(const uint8_t **at_p, const uint8_t *end,
                       struct proto_entry *entry_out);

/** Change these fields of the encoded entry between `at` and `end`. */
void proto_entry_set_object(uint8_t *at, uint8_t *end, uint64_t size, uint64_t mtime_ns,
                            bool is_away);

#endif
