/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The one table of messages: from it come the structs, sizes, encoders,
 * decoders and names of proto.h. doc/protocol.md says the rules in prose.
 *
 * Field kinds: U8 U16 U32 U64 (little-endian); INODE (record of an inode, see
 * * inode_wire.h); BYTES(field, limit): u32 length, then as many bytes, at most
 * `limit`. Fields are encoded in order without padding.
 *
 * Protocol 15 is frozen: a message never changes (tests/proto/test_frozen.sh). A
 * new one is added at the end of the table.
 */
#ifndef CAPSTAN_PROTO_MSGS_H
#define CAPSTAN_PROTO_MSGS_H

/* Opcode, name, flags. ONCE: a retry is answered, not repeated. FREE: answered
 * by a target that waits for its other copies, too. PROMPT: answered at once,
 * and sent however many requests are under way. 71, 73, 74, 184 and 232 are
 * retired, and never used again. */
#define PROTO_MSGS(X)                                                          \
    X(1, hello, 0)                                                             \
    X(2, ping, PROTO_FREE)                                                     \
    X(3, stats, PROTO_FREE)                                                    \
    X(4, join, 0)                                                              \
    X(5, origin, 0)                                                            \
    X(10, lookup, 0)                                                           \
    X(11, create, PROTO_ONCE)                                                  \
    X(12, mkdir, PROTO_ONCE)                                                   \
    X(13, unlink, PROTO_ONCE)                                                  \
    X(14, rmdir, PROTO_ONCE)                                                   \
    X(15, readdir, 0)                                                          \
    X(16, set_striped, 0)                                                      \
    X(17, freeze, PROTO_ONCE)                                                  \
    X(18, thaw, PROTO_ONCE)                                                    \
    X(30, read, 0)                                                             \
    X(31, write, PROTO_ONCE)                                                   \
    X(32, obj_stat, 0)                                                         \
    X(33, obj_truncate, PROTO_ONCE)                                            \
    X(34, obj_sync, 0)                                                         \
    X(35, obj_destroy, 0)                                                      \
    X(36, gather, 0)                                                           \
    X(40, counter_step, PROTO_ONCE)                                            \
    X(41, counter_drop, 0)                                                     \
    X(42, lock, 0)                                                             \
    X(43, unlock, PROTO_ONCE)                                                  \
    X(44, renew, 0)                                                            \
    X(50, getattr, 0)                                                          \
    X(51, setattr, PROTO_ONCE)                                                 \
    X(52, make, PROTO_ONCE)                                                    \
    X(53, rename, PROTO_ONCE)                                                  \
    X(54, link, PROTO_ONCE)                                                    \
    X(55, dir_state, 0)                                                        \
    X(56, xattr_get, 0)                                                        \
    X(57, xattr_set, PROTO_ONCE)                                               \
    X(58, hold, 0)                                                             \
    X(59, entry_lock, PROTO_ONCE)                                              \
    X(60, entry_settle, PROTO_ONCE)                                            \
    X(61, inode_settle, PROTO_ONCE)                                            \
    X(62, check, 0)                                                            \
    X(63, repair, PROTO_ONCE)                                                  \
    X(64, is_linked, 0)                                                        \
    X(70, scrub, 0)                                                            \
    X(72, obj_allocate, PROTO_ONCE)                                            \
    X(80, copy_ask, PROTO_FREE | PROTO_PROMPT)                                 \
    X(81, copy_tell, PROTO_FREE | PROTO_PROMPT)                                \
    X(82, copy_object, PROTO_ONCE | PROTO_FREE)                                \
    X(83, copy_names, PROTO_ONCE | PROTO_FREE)                                 \
    X(84, copy_list, PROTO_FREE)                                               \
    X(85, copy_lead, PROTO_ONCE | PROTO_FREE)                                  \
    X(86, copy_read, PROTO_FREE)                                               \
    X(87, map, PROTO_FREE)                                                     \
    X(90, obj_state, 0)                                                        \
    X(91, import, PROTO_ONCE)                                                  \
    X(92, tier_get, 0)                                                         \
    X(93, tier_set, PROTO_ONCE)                                                \
    X(94, tier_list, 0)                                                        \
    X(95, tier_summary, 0)                                                     \
    X(96, want, 0)                                                             \
    X(97, fetch_wait, 0)                                                       \
    X(98, fetch_claim, 0)                                                      \
    X(99, fetch_step, PROTO_ONCE)                                              \
    X(100, record_get, 0)                                                      \
    X(101, record_put, PROTO_ONCE)                                             \
    X(102, over_quota, PROTO_ONCE)                                             \
    X(103, usage, 0)                                                           \
    X(227, quota_inodes, 0)                                                    \
    X(228, quota_refuse, PROTO_ONCE)                                           \
    X(110, release, PROTO_FREE)                                                \
    X(111, raise_level, 0)                                                     \
    X(112, mkdir_wide, PROTO_ONCE)                                             \
    X(113, file_locks, 0)                                                      \
    X(114, keep_open, 0)                                                       \
    X(115, use_columns, 0)                                                     \
    X(116, readdir_names, 0)                                                   \
    X(117, lookup_leased, 0)                                                   \
    X(118, entry_lock_for, PROTO_ONCE)                                         \
    X(120, goodbye, PROTO_FREE)                                                \
    X(145, obj_version, 0)                                                     \
    X(165, gather_unchecked, 0)                                                \
    X(170, verify, 0)                                                          \
    X(171, list_columns, 0)                                                    \
    X(205, loss_bound, 0)                                                      \
    X(206, trash_evict_for, 0)                                                 \
    X(180, trash_state, 0)                                                     \
    X(181, trash_list, 0)                                                      \
    X(182, trash_stat, 0)                                                      \
    X(183, trash_purge, 0)                                                     \
    X(185, undelete, PROTO_ONCE)                                               \
    X(186, undelete_dir, PROTO_ONCE)                                           \
    X(187, trash_settle, PROTO_ONCE)                                           \
    X(188, obj_usage, 0)                                                       \
    X(190, ec_get, 0)                                                          \
    X(191, ec_order, PROTO_ONCE)                                               \
    X(192, ec_list, 0)                                                         \
    X(193, ec_look, 0)                                                         \
    X(194, ec_claim, PROTO_ONCE)                                               \
    X(195, ec_step, PROTO_ONCE)                                                \
    X(207, rename_settle, PROTO_ONCE)                                          \
    X(200, obj_next_data, 0)                                                   \
    X(244, load_timed, PROTO_FREE)                                             \
    X(210, obj_verify, 0)                                                      \
    X(217, grant_read, 0)                                                      \
    X(218, grant_confirm, 0)                                                   \
    X(219, recall, PROTO_FREE)                                                 \
    X(221, acl_set, PROTO_ONCE)                                                \
    X(222, create_acl, PROTO_ONCE)                                             \
    X(223, mkdir_acl, PROTO_ONCE)                                              \
    X(224, mkdir_wide_acl, PROTO_ONCE)                                         \
    X(225, make_acl, PROTO_ONCE)                                               \
    X(226, import_acl, PROTO_ONCE)                                             \
    X(230, lookup_open, 0)                                                     \
    X(231, getattr_open, 0)                                                    \
    X(220, read_leased, 0)                                                     \
    X(243, obj_writes, 0)                                                      \
    X(247, dir_part, 0)                                                        \
    X(248, dir_split, 0)                                                       \
    X(249, part_put, 0)                                                        \
    X(250, requests, PROTO_FREE)                                               \
    X(251, log_level, PROTO_FREE)                                              \
    X(245, echo, PROTO_FREE)                                                   \
    X(246, copy_beacon, PROTO_FREE | PROTO_PROMPT)                             \
    X(150, want_bytes, 0)                                                      \
    X(151, pull, 0)                                                            \
    X(152, piece_take, 0)                                                      \
    X(153, piece_put, 0)                                                       \
    X(154, parts_begin, 0)                                                     \
    X(155, obj_parts, 0)                                                       \
    X(156, fetch_join, 0)                                                      \
    X(157, tier_traffic, 0)                                                    \
    X(158, stamp, 0)

/* Requests. */
#define PROTO_REQ_hello(U8, U16, U32, U64, INODE, BYTES)                       \
    BYTES(name, PROTO_NAME_MAX) /* endpoint to answer to */                    \
    U64(client)                 /* chosen at random by the client */           \
    U64(cluster)                                                               \
    U64(floor) /* no request below this is under way any more */              \
    U16(target)
/* Second in a session, before all else: both sides must have the same targets. */
#define PROTO_REQ_join(U8, U16, U32, U64, INODE, BYTES)                        \
    U64(cluster)                                                               \
    U32(generation)                     /* of the list of targets */           \
    BYTES(targets, PROTO_MEMBERS_MAX)   /* base/members.h */                   \
    BYTES(more, PROTO_JOIN_MORE_MAX) /* of later versions: u16 kind, u16       \
                                        length, bytes; unknown kinds are       \
                                        passed over */
/* Last in a session; not answered. */
#define PROTO_REQ_goodbye(U8, U16, U32, U64, INODE, BYTES) U8(unused)
/* A read whose answer a mount will cache: proto/grants.h. */
#define PROTO_REQ_grant_read(U8, U16, U32, U64, INODE, BYTES)                  \
    U64(token)                                                                 \
    U64(known) /* the number of revocations that the mount has applied */      \
    U16(opcode)                                                                \
    U64(ino) /* these four are that request's fields, as far as it has them */ \
    U64(after) U16(lease_ms) BYTES(name, 255)
/* Confirm revocations, and ask for further ones. RECALL goes to this session. */
#define PROTO_REQ_grant_confirm(U8, U16, U32, U64, INODE, BYTES)               \
    U64(token) /* 0: none yet */                                               \
    U64(known)                                                                 \
    BYTES(entries, PROTO_LENT_MAX * 10u) /* leases that its kernel has got */
#define PROTO_REQ_recall(U8, U16, U32, U64, INODE, BYTES) U8(unused)
/* Between targets: is what this one keeps older than its list of targets? */
#define PROTO_REQ_origin(U8, U16, U32, U64, INODE, BYTES) U8(unused)
#define PROTO_REQ_ping(U8, U16, U32, U64, INODE, BYTES) U8(unused)
/* Tests a path with large frames: the answer has the same bytes. */
#define PROTO_REQ_echo(U8, U16, U32, U64, INODE, BYTES) BYTES(padding, PROTO_PADDING)
#define PROTO_REQ_stats(U8, U16, U32, U64, INODE, BYTES) U8(unused)
/* `may`: bits of CRED_*, what the inode must allow to cred; checked where the
 * inode is kept. `want`: bytes of a small file that shall come along, which
 * adds CRED_READ to `may`. */
#define PROTO_REQ_lookup(U8, U16, U32, U64, INODE, BYTES)                      \
    U64(parent)                                                                \
    BYTES(text, 255)                                                           \
    U32(want)                                                                  \
    U8(may)                                                                    \
    BYTES(cred, PROTO_CRED_MAX) /* proto_cred_*(); may be empty if !may */
/* As lookup, with a lease on the entry of a directory or symbolic link. */
#define PROTO_REQ_lookup_leased(U8, U16, U32, U64, INODE, BYTES)               \
    PROTO_REQ_lookup(U8, U16, U32, U64, INODE, BYTES) U16(lease_ms)
/* As lookup and getattr, with a lease on a file's attributes and bytes. */
#define PROTO_REQ_lookup_open(U8, U16, U32, U64, INODE, BYTES)                 \
    PROTO_REQ_lookup(U8, U16, U32, U64, INODE, BYTES)                          \
    U64(key) U64(addr) U32(span) /* memory for the whole file; or 0 */
#define PROTO_REQ_getattr_open PROTO_REQ_getattr
#define PROTO_REQ_create(U8, U16, U32, U64, INODE, BYTES)                      \
    U64(parent)                                                                \
    BYTES(text, 255)                                                           \
    U32(mode)                                                                  \
    U32(uid)                                                                   \
    U32(gid)                                                                   \
    U8(is_exclusive)                                                           \
    U32(stripe_size) /* 0: the cluster's */                                    \
    U16(width)       /* 0: the cluster's */                                    \
    U8(may)          /* of a file that is there already */                     \
    BYTES(cred, PROTO_CRED_MAX)
#define PROTO_REQ_mkdir(U8, U16, U32, U64, INODE, BYTES)                       \
    U64(parent) BYTES(text, 255) U32(mode) U32(uid) U32(gid)
#define PROTO_REQ_unlink(U8, U16, U32, U64, INODE, BYTES)                      \
    U64(parent)                                                                \
    BYTES(text, 255)                                                           \
    U8(is_held) /* we may have it open: keep the file for us, see hold */      \
    U64(only)   /* what the name must stand for; 0: whatever is there */
#define PROTO_REQ_rmdir(U8, U16, U32, U64, INODE, BYTES)                       \
    U64(parent) BYTES(text, 255) U64(only)
#define PROTO_REQ_readdir(U8, U16, U32, U64, INODE, BYTES)                     \
    U64(dir) U64(after) /* place, as an entry's; 0: from the start */
#define PROTO_REQ_set_striped(U8, U16, U32, U64, INODE, BYTES)                 \
    U64(ino)
/* As SET_STRIPED, for the first `count` columns only. */
#define PROTO_REQ_use_columns(U8, U16, U32, U64, INODE, BYTES)                 \
    U64(ino) U16(count)
/* As READDIR, without the sizes and times of objects. */
#define PROTO_REQ_readdir_names PROTO_REQ_readdir
/* Steps of a change of several targets begin with the target that leads it, and
 * its term; 0: it has no copies. */
#define PROTO_STEP(U16, U64) U16(leader) U64(term)
#define PROTO_REQ_freeze(U8, U16, U32, U64, INODE, BYTES)                      \
    PROTO_STEP(U16, U64) U64(dir)
#define PROTO_REQ_thaw(U8, U16, U32, U64, INODE, BYTES)                        \
    PROTO_STEP(U16, U64) U64(dir)
/* The runs speak of file offsets; the server takes what lies on `column`. */
#define PROTO_REQ_read(U8, U16, U32, U64, INODE, BYTES)                        \
    U64(ino)                                                                   \
    U32(stripe_size)                                                           \
    U16(columns)                                                               \
    U16(column)                                                                \
    U8(is_inline) /* data comes in the reply, in run order */                  \
    U64(key)      /* else by RMA to here */                                    \
    U64(addr)                                                                  \
    U64(span) /* bytes registered there */                                     \
    U8(sums_kind) /* enum proto_sums; of what goes by RMA, in the reply */    \
    U8(wants_lease) /* nobody shall change the object for PROTO_LEASE_NS, or  \
                       AGAIN */                                                \
    BYTES(runs, PROTO_RUNS_MAX)
/* The same, but wants_lease is an enum proto_lease, and the reply has a version. */
#define PROTO_REQ_read_leased PROTO_REQ_read
/* Extents of many objects, by RMA. All or nothing: AGAIN if one of them is not
 * there in full. */
#define PROTO_REQ_gather(U8, U16, U32, U64, INODE, BYTES)                      \
    U64(key)                                                                   \
    U64(addr)                                                                  \
    U64(span)                                                                  \
    U8(wants_sums) /* one for each fragment, in the reply */                   \
    BYTES(extents, (PROTO_EXTENTS_MAX * PROTO_EXTENT_SIZE))                    \
    BYTES(passes, PROTO_GATHER_FILES_MAX * 40u) /* in the extents' order */
/* The same for a client that knows a checksum of each extent's sample, and compares
 * it: the server need not. wants_sums is ignored, and the reply has none. */
#define PROTO_REQ_gather_unchecked PROTO_REQ_gather
#define PROTO_REQ_write(U8, U16, U32, U64, INODE, BYTES)                       \
    U64(ino)                                                                   \
    U32(stripe_size)                                                           \
    U16(columns)                                                               \
    U16(column)                                                                \
    U64(key)                                                                   \
    U64(addr)                                                                  \
    U64(span)                                                                  \
    U32(turn) /* of a fetch, or 0 */                                           \
    BYTES(data, PROTO_WRITE_INLINE_MAX) /* empty: read it by RMA */            \
    U8(sums_kind)                                                              \
    BYTES(sums, 4 * PROTO_SUMS_MAX) /* of what goes by RMA */                  \
    BYTES(runs, PROTO_RUNS_MAX)
#define PROTO_REQ_obj_stat(U8, U16, U32, U64, INODE, BYTES) U64(ino)
#define PROTO_REQ_obj_truncate(U8, U16, U32, U64, INODE, BYTES)                \
    U64(ino) U64(size) U8(how) /* enum proto_resize */
/* The object's change counter: server/data/versions.h. */
#define PROTO_REQ_obj_version(U8, U16, U32, U64, INODE, BYTES) U64(ino)
/* A write mark of the object: server/data/write_marks.h. */
#define PROTO_REQ_obj_writes(U8, U16, U32, U64, INODE, BYTES)                  \
    U64(ino) U64(mark) U8(how) /* enum proto_write_mark */
#define PROTO_REQ_obj_next_data(U8, U16, U32, U64, INODE, BYTES)               \
    U64(ino) U64(offset)
#define PROTO_REQ_obj_sync(U8, U16, U32, U64, INODE, BYTES) U64(ino)
#define PROTO_REQ_obj_destroy(U8, U16, U32, U64, INODE, BYTES) U64(ino)
/* Counters of open files (shared file pointers), at column 0's target. */
#define PROTO_REQ_counter_step(U8, U16, U32, U64, INODE, BYTES)                \
    U64(ino)                                                                   \
    U64(handle)     /* of the collective open, random */                       \
    U64(generation) /* a higher one than before begins anew at `start` */      \
    U64(start)      /* two's complement, as `value` and `before` */            \
    U64(value)                                                                 \
    U8(is_set)  /* else add */                                                 \
    U64(age_ns) /* of the open: how long ago the counter may have begun */
#define PROTO_REQ_counter_drop(U8, U16, U32, U64, INODE, BYTES)                \
    U64(ino) U64(handle)
/* Byte-range locks, at column 0's target; `id` is the client's number. */
#define PROTO_REQ_lock(U8, U16, U32, U64, INODE, BYTES)                        \
    U64(ino) U64(id) U64(offset) U64(length) U8(is_shared)
#define PROTO_REQ_unlock(U8, U16, U32, U64, INODE, BYTES) U64(ino) U64(id)
#define PROTO_REQ_renew(U8, U16, U32, U64, INODE, BYTES) U64(ino) U64(id)
/* Inodes, at their home. */
#define PROTO_REQ_getattr(U8, U16, U32, U64, INODE, BYTES)                     \
    U64(ino) U32(want) U8(may) BYTES(cred, PROTO_CRED_MAX)
/* Between targets, at the inode's home: has the file a name? */
#define PROTO_REQ_is_linked(U8, U16, U32, U64, INODE, BYTES) U64(ino)
#define PROTO_REQ_setattr(U8, U16, U32, U64, INODE, BYTES)                     \
    U64(ino)                                                                   \
    U32(valid) /* CHANGE_* */                                                  \
    U32(mode)                                                                  \
    U32(uid)                                                                   \
    U32(gid)                                                                   \
    U64(atime_ns)                                                              \
    U64(mtime_ns)                                                              \
    U64(object_ns) /* of the other columns' objects, the last change */        \
    BYTES(cred, PROTO_CRED_MAX)
/* A symbolic link, FIFO, socket or device, or an empty file. */
#define PROTO_REQ_make(U8, U16, U32, U64, INODE, BYTES)                        \
    U64(parent)                                                                \
    BYTES(text, 255)                                                           \
    U8(type)                                                                   \
    U32(mode)                                                                  \
    U32(uid)                                                                   \
    U32(gid)                                                                   \
    U64(special)                                                               \
    BYTES(link, 4095)
/* At the owner of the new name, of which ino and type are the inode's. */
#define PROTO_REQ_rename(U8, U16, U32, U64, INODE, BYTES)                      \
    U64(parent)                                                                \
    BYTES(text, 255)                                                           \
    U64(from_parent)                                                           \
    BYTES(from_text, 255)                                                      \
    U64(ino)                                                                   \
    U8(type)                                                                   \
    U8(flags)   /* CAPSTAN_RENAME_* */                                         \
    U8(is_held) /* what is replaced, as unlink */                              \
    U64(victim) /* what is there, as `only`; PROTO_INO_NONE: nothing is */
#define PROTO_REQ_link(U8, U16, U32, U64, INODE, BYTES)                        \
    U64(parent) BYTES(text, 255) U64(ino) U8(type)
/* What a fan-out target knows of a directory. */
#define PROTO_REQ_dir_state(U8, U16, U32, U64, INODE, BYTES)                   \
    U64(dir) U8(is_reset) /* forget the time: it was set */
/* The same of a splitting directory (proto/parts.h), with the depth of the part. */
#define PROTO_REQ_dir_part PROTO_REQ_dir_state
/* Have the part split in the background, unless it is deeper than this. */
#define PROTO_REQ_dir_split(U8, U16, U32, U64, INODE, BYTES) U64(dir) U8(depth)
/* Between targets: a page of the entries of a new part. */
#define PROTO_REQ_part_put(U8, U16, U32, U64, INODE, BYTES)                    \
    U64(dir) U8(depth) U8(frozen) U64(split_ns)                                \
    U64(creator) /* the holder that is filling the directory */                \
    U8(is_last) BYTES(entries, PROTO_INLINE_MAX)
/* An empty name: list the names, each with a NUL. */
#define PROTO_REQ_xattr_get(U8, U16, U32, U64, INODE, BYTES)                   \
    U64(ino) BYTES(name, 255) BYTES(cred, PROTO_CRED_MAX)
#define PROTO_REQ_xattr_set(U8, U16, U32, U64, INODE, BYTES)                   \
    U64(ino)                                                                   \
    BYTES(name, 255)                                                           \
    BYTES(value, PROTO_XATTR_MAX)                                              \
    U8(flags) /* CAPSTAN_XATTR_*, or PROTO_XATTR_IF_EMPTY */                   \
    U8(is_removal)                                                             \
    BYTES(cred, PROTO_CRED_MAX)
/* Set an ACL of enum acl_kind; an empty one is removed. */
#define PROTO_REQ_acl_set(U8, U16, U32, U64, INODE, BYTES)                     \
    U64(ino) U8(kind) BYTES(acl, ACL_BYTES_MAX) BYTES(cred, PROTO_CRED_MAX)
/* New names, with the default ACL of their directory: proto/inherit.h. */
#define PROTO_REQ_create_acl(U8, U16, U32, U64, INODE, BYTES)                  \
    PROTO_REQ_create(U8, U16, U32, U64, INODE, BYTES) BYTES(acl, ACL_BYTES_MAX)
#define PROTO_REQ_mkdir_acl(U8, U16, U32, U64, INODE, BYTES)                   \
    PROTO_REQ_mkdir(U8, U16, U32, U64, INODE, BYTES) BYTES(acl, ACL_BYTES_MAX)
#define PROTO_REQ_mkdir_wide_acl(U8, U16, U32, U64, INODE, BYTES)              \
    PROTO_REQ_mkdir_wide(U8, U16, U32, U64, INODE, BYTES) BYTES(acl, ACL_BYTES_MAX)
#define PROTO_REQ_make_acl(U8, U16, U32, U64, INODE, BYTES)                    \
    PROTO_REQ_make(U8, U16, U32, U64, INODE, BYTES) BYTES(acl, ACL_BYTES_MAX)
#define PROTO_REQ_import_acl(U8, U16, U32, U64, INODE, BYTES)                  \
    PROTO_REQ_import(U8, U16, U32, U64, INODE, BYTES) BYTES(acl, ACL_BYTES_MAX)
/* Files whose names are gone and which we have open, u64 each. */
#define PROTO_REQ_hold(U8, U16, U32, U64, INODE, BYTES)                        \
    BYTES(inos, PROTO_HOLDS_MAX * 8) U8(is_drop)
/* Between targets, for changes of several: op_change.c. */
#define PROTO_REQ_entry_lock(U8, U16, U32, U64, INODE, BYTES)                  \
    PROTO_STEP(U16, U64)                                                       \
    U64(parent)                                                                \
    BYTES(text, 255)                                                           \
    U64(ino) /* that it must stand for; 0: only lock */                        \
    U64(id)
/* As entry_lock, without waiting for the leases of `holder`. */
#define PROTO_REQ_entry_lock_for(U8, U16, U32, U64, INODE, BYTES)              \
    PROTO_REQ_entry_lock(U8, U16, U32, U64, INODE, BYTES) U64(holder)
#define PROTO_REQ_entry_settle(U8, U16, U32, U64, INODE, BYTES)                \
    PROTO_STEP(U16, U64)                                                       \
    U64(parent)                                                                \
    BYTES(text, 255)                                                           \
    U64(id)                                                                    \
    U8(is_committed)                                                           \
    U64(ino) /* that it stands for from now on; 0: it goes */                  \
    U8(type)                                                                   \
    U64(now_ns)
#define PROTO_REQ_rename_settle(U8, U16, U32, U64, INODE, BYTES)               \
    PROTO_STEP(U16, U64)                                                       \
    U64(parent)                                                                \
    BYTES(text, 255) /* the old name, which goes */                            \
    U64(id)                                                                    \
    U64(ino) /* gets a new ctime, if this target is its home */                \
    U64(now_ns)                                                                \
    U8(wants_sync)
#define PROTO_REQ_inode_settle(U8, U16, U32, U64, INODE, BYTES)                \
    PROTO_STEP(U16, U64)                                                       \
    U64(ino)                                                                   \
    U8(what) /* enum names_settle */                                           \
    U64(id)                                                                    \
    U64(floor)                                                                 \
    U64(parent)                                                                \
    U64(now_ns)                                                                \
    U64(holder)     /* 0: nobody has it open */                                \
    U8(is_replaced) /* by a rename: it gets a grace period */
/* What a target keeps, for fsck: records of a kind behind a key. */
#define PROTO_REQ_check(U8, U16, U32, U64, INODE, BYTES)                       \
    U8(kind) BYTES(after, 512) /* a key; empty: from the start */
/* Put one thing right: PROTO_REPAIR_*. */
#define PROTO_REQ_repair(U8, U16, U32, U64, INODE, BYTES)                      \
    U8(what) U64(a) U64(b) U32(n) BYTES(text, 255)

/* Quotas and upkeep: proto/records.h. Records whose numbers are in a range. */
#define PROTO_REQ_record_get(U8, U16, U32, U64, INODE, BYTES) U64(first) U64(last)
#define PROTO_REQ_record_put(U8, U16, U32, U64, INODE, BYTES)                  \
    BYTES(records, PROTO_INLINE_MAX)
/* All users who have reached a limit, instead of those told before. */
#define PROTO_REQ_over_quota(U8, U16, U32, U64, INODE, BYTES)                  \
    BYTES(users, PROTO_ENTRIES_MAX)
/* Owners of inodes, or allocated bytes of objects, behind a place. */
#define PROTO_REQ_usage(U8, U16, U32, U64, INODE, BYTES)                       \
    U8(of_objects) U32(shard) U64(after)
#define PROTO_REQ_quota_inodes PROTO_REQ_usage
#define PROTO_REQ_quota_refuse(U8, U16, U32, U64, INODE, BYTES)                \
    U32(page) BYTES(ranges, PROTO_ENTRIES_MAX)

/* Read objects from a place on and compare; the answer says where it stopped. */
#define PROTO_REQ_scrub(U8, U16, U32, U64, INODE, BYTES)                       \
    U32(shard)                                                                 \
    U64(ino)    /* the last that was read */                                   \
    U64(offset) /* in it, or 0: it is done */                                  \
    U64(budget) /* bytes to read, about */
/* Check the copies that stay when one leaves, in the background; the answer says
 * how far that is. A check that has ended at most `age_ns` ago will do. */
#define PROTO_REQ_verify(U8, U16, U32, U64, INODE, BYTES) U8(leaves) U64(age_ns)
#define PROTO_REQ_obj_verify(U8, U16, U32, U64, INODE, BYTES) U64(ino)
/* At a home: the used columns of its writable files behind inode `after`. */
#define PROTO_REQ_list_columns(U8, U16, U32, U64, INODE, BYTES)                \
    U16(target) /* that has the columns; 0: any */                             \
    U64(since_ns) U64(until_ns) /* ignored */                                  \
    U64(after)
/* From a target that was promoted by force, to each home. */
#define PROTO_REQ_loss_bound(U8, U16, U32, U64, INODE, BYTES)                  \
    U16(target) U64(promotion) /* a repeat of this number gets the same bound */
/* Storage for a part of an object. */
#define PROTO_REQ_obj_allocate(U8, U16, U32, U64, INODE, BYTES)                \
    U64(ino) U64(offset) U64(length) U8(keeps_size) /* else it may grow */
/* Between the copies of a target: server/copies. `term` is the sender's; an
 * older one than the receiver knows is refused. A message of the primary has a
 * new mark, and the last one that the receiver has confirmed (marks.h). */
#define PROTO_MARKS(U64) U64(mark) U64(confirmed)
#define PROTO_REQ_copy_ask(U8, U16, U32, U64, INODE, BYTES)                    \
    U64(term)                                                                  \
    U8(is_beacon) /* from the one that serves: it counts on the answer */      \
    U64(floor)    /* as in copy_object; 0: not told */                         \
    U16(unreached) /* a target that the sender does not reach, or 0 */         \
    PROTO_MARKS(U64) /* mark 0: the receiver has not joined */                 \
    BYTES(marks, PROTO_COPIES_MAX) /* u64: what all have confirmed, by number */
/* As COPY_ASK, with the sender's struct disk_report, and padding as in ECHO. */
#define PROTO_HEALTH(U8, U32, BYTES)                                           \
    U8(disk) U32(low_us) U32(high_us) BYTES(padding, PROTO_PADDING)
#define PROTO_REQ_copy_beacon(U8, U16, U32, U64, INODE, BYTES)                 \
    PROTO_REQ_copy_ask(U8, U16, U32, U64, INODE, BYTES)                        \
    PROTO_HEALTH(U8, U32, BYTES)                                               \
    U8(seeks_heir) /* the receiver is to find out whether it reaches etcd */
#define PROTO_REQ_copy_tell(U8, U16, U32, U64, INODE, BYTES)                   \
    U64(term)                                                                  \
    PROTO_MARKS(U64)                                                           \
    U64(epoch)                                                                 \
    U8(leader)                      /* the number of the sender */             \
    U8(is_whole)                    /* the receiver has everything */          \
    BYTES(synced, PROTO_COPIES_MAX) /* u64 ids of copies in sync, by number */
#define PROTO_REQ_copy_object(U8, U16, U32, U64, INODE, BYTES)                 \
    U64(term)                                                                  \
    PROTO_MARKS(U64)                                                           \
    U64(number) /* of the change; 0: a step of filling */                      \
    U64(floor)  /* all changes below have ended on all copies */               \
    U8(verb)    /* enum proto_copy_verb */                                     \
    U8(part)                                                                   \
    U8(is_durable)                                                             \
    /* As in store/obj.h; of a WRITE may_pack, and of a SYNC is_barrier. */    \
    /* PROTO_COPY_HAS_FILE stands for has_file: -ENODATA if it is gone. */     \
    U8(makes_file)                                                             \
    U64(ino)                                                                   \
    U64(offset)                                                                \
    U64(length)                                                                \
    U64(mtime_ns) /* the object's time of modification afterwards */           \
    U64(key)      /* WRITE without `data`: the bytes are read from here */     \
    U64(addr)                                                                  \
    U32(check) /* their CRC32C */                                              \
    BYTES(data, PROTO_WRITE_INLINE_MAX)
#define PROTO_REQ_copy_names(U8, U16, U32, U64, INODE, BYTES)                  \
    U64(term)                                                                  \
    PROTO_MARKS(U64)                                                           \
    U64(number) /* of the last batch in the part that this belongs to */       \
    U32(offset) /* in that part */                                             \
    U8(is_end)  /* the part is complete: apply it */                           \
    U8(wants_sync)                                                             \
    BYTES(data, PROTO_WRITE_INLINE_MAX)
#define PROTO_REQ_copy_list(U8, U16, U32, U64, INODE, BYTES)                   \
    U64(term) U32(shard) U64(after)
/* To a copy: serve the target from now on. To the one that serves it: hand over
 * to copy `to`. */
#define PROTO_REQ_copy_lead(U8, U16, U32, U64, INODE, BYTES)                   \
    U8(to)                                                                     \
    U8(is_forced)   /* though it may lack something */                         \
    U8(is_released) /* from the one that serves: it has ended */               \
    U8(is_plea)     /* from another target, which does not reach that one */   \
    U64(floor)      /* then: changes below are on all listed copies */
/* What a copy holds, to be compared. */
#define PROTO_REQ_copy_read(U8, U16, U32, U64, INODE, BYTES)                   \
    U64(term) /* 0: the copy need not have every change */                     \
    U64(confirmed) /* as in PROTO_MARKS */                                     \
    U8(part)                                                                   \
    U8(what) /* enum proto_copy_part */                                        \
    U64(ino)                                                                   \
    U64(offset)                                                                \
    U32(length)
/* The text of the cluster map, a page at a time. */
#define PROTO_REQ_map(U8, U16, U32, U64, INODE, BYTES)                         \
    U64(version) /* that `offset` is of; another one begins anew */            \
    U64(offset)
/* Sealed and absent files. At a column: */
#define PROTO_REQ_obj_state(U8, U16, U32, U64, INODE, BYTES)                   \
    U64(ino) U8(mark) /* enum proto_mark */                                    \
    U32(turn) U64(size) /* that the object must have */
/* At the owner of the name; an origin is encoded as in base/origin.h. */
#define PROTO_REQ_import(U8, U16, U32, U64, INODE, BYTES)                      \
    U64(parent) BYTES(text, 255) U32(mode) U32(uid) U32(gid)                   \
    U64(size) U64(mtime_ns) BYTES(origin, ORIGIN_MAX)
/* At the home. */
#define PROTO_REQ_tier_get(U8, U16, U32, U64, INODE, BYTES)                    \
    U64(ino)                                                                   \
    U8(as_owner) /* then without a pass; else cred must be allowed to read */  \
    BYTES(cred, PROTO_CRED_MAX)
#define PROTO_REQ_tier_set(U8, U16, U32, U64, INODE, BYTES)                    \
    U64(ino) U8(what) /* enum proto_tier */                                    \
    U32(turn) U64(size) U64(time_ns) BYTES(origin, ORIGIN_MAX)
#define PROTO_REQ_want(U8, U16, U32, U64, INODE, BYTES)                        \
    U64(ino) U8(waits) /* a reader does, and will ask again */                 \
    U64(waited_ns)     /* so far: failures before then do not count */
#define PROTO_REQ_fetch_step(U8, U16, U32, U64, INODE, BYTES)                  \
    U64(ino) U32(turn) U8(what) /* enum proto_fetch */                         \
    U32(crc) BYTES(text, PROTO_TEXT_MAX - 1)
/* At any target, of the caller's files that it is the home of. `repository` is
 * origin_repository() of theirs, or 0: any. */
#define PROTO_REQ_tier_list(U8, U16, U32, U64, INODE, BYTES)                   \
    U64(repository) U64(after) /* an inode number */
#define PROTO_REQ_fetch_wait(U8, U16, U32, U64, INODE, BYTES)                  \
    U64(repository) U64(ahead_bytes) /* as in struct capstan_claim */          \
    U32(hold_ns)                     /* while there is no work */
#define PROTO_REQ_fetch_claim(U8, U16, U32, U64, INODE, BYTES)                 \
    U64(repository) U64(ahead_bytes)                                           \
    U64(id) /* of the caller: a repeat gets the same file */
#define PROTO_REQ_tier_summary(U8, U16, U32, U64, INODE, BYTES) U8(unused)
/* As want, but the file is queued only if `waits`, and no mover serves pieces. */
#define PROTO_REQ_want_bytes PROTO_REQ_want
/* As fetch_claim, for a mover that serves pieces: it may get the turn of parts. */
#define PROTO_REQ_fetch_join PROTO_REQ_fetch_claim
/* At the home, by the owner: let the columns of an absent file keep parts. */
#define PROTO_REQ_parts_begin(U8, U16, U32, U64, INODE, BYTES)                 \
    U64(ino) U8(releases) /* a present file becomes absent for it */
/* At the home, by the owner: as capstan_stamp_check(). */
#define PROTO_REQ_stamp(U8, U16, U32, U64, INODE, BYTES)                       \
    U64(ino) U64(ctime_ns) U64(source_ino) U64(attributes)                     \
    U8(is_doubted) U8(is_proven)
/* At a column. Offsets are the object's. */
#define PROTO_REQ_pull(U8, U16, U32, U64, INODE, BYTES)                        \
    U64(ino) U32(uid) U64(repository) U32(stripe_size) U64(object_size)        \
    U64(offset)                                                                \
    U32(wanted)    /* in all; the reply has PROTO_CHUNK at most */             \
    U64(waited_ns) /* as in want */                                            \
    U8(is_fetch)   /* a mover asks, and will write the bytes itself */
#define PROTO_REQ_piece_take(U8, U16, U32, U64, INODE, BYTES)                  \
    U64(repository) U8(state) /* enum proto_taker */                           \
    U8(has_room) U32(hold_ns)                                                  \
    U64(sent_bytes) U64(passed_bytes) U64(waited_ns) U64(local_bytes)          \
    BYTES(ids, PROTO_PIECES_MAX * 8u) /* that it has from this target */
#define PROTO_REQ_piece_put(U8, U16, U32, U64, INODE, BYTES)                   \
    U64(ino) U64(id) U8(what) /* enum proto_put */                             \
    U8(chunk) BYTES(data, PROTO_CHUNK)
#define PROTO_REQ_obj_parts(U8, U16, U32, U64, INODE, BYTES)                   \
    U64(ino) U8(what) /* enum proto_parts */                                   \
    U32(turn) U64(size) U64(waited_ns)
#define PROTO_REQ_tier_traffic(U8, U16, U32, U64, INODE, BYTES) U64(repository)
/* Coded files, at the home; records and layouts are encoded as in base/ec.h.
 * `number` is that of a file, or of one of its slices. */
#define PROTO_REQ_ec_get(U8, U16, U32, U64, INODE, BYTES) U64(number)
#define PROTO_REQ_ec_order(U8, U16, U32, U64, INODE, BYTES)                    \
    U64(number) U8(what) /* enum proto_ec_order */
#define PROTO_REQ_ec_list(U8, U16, U32, U64, INODE, BYTES)                     \
    U8(filter) /* enum proto_ec_filter */                                      \
    U64(after) /* an inode number */
/* Of workers. Only jobs of the first `priorities` of enum ec_priority count. */
#define PROTO_REQ_ec_look(U8, U16, U32, U64, INODE, BYTES) U8(priorities)
#define PROTO_REQ_ec_claim PROTO_REQ_ec_look
#define PROTO_REQ_ec_step(U8, U16, U32, U64, INODE, BYTES)                     \
    U64(ino) U64(claim) U8(what) /* enum proto_ec_step */                      \
    BYTES(layout, EC_LAYOUT_MAX) BYTES(text, EC_FAILURE_MAX - 1)
/* Of mounts, at the home. All locks that the caller is to hold on a file, in
 * place of those that it holds: proto/file_locks.h. */
#define PROTO_REQ_file_locks(U8, U16, U32, U64, INODE, BYTES)                  \
    U64(ino) U8(how) /* enum proto_locks_how */                                \
    BYTES(locks, (PROTO_LOCKS_MAX * PROTO_LOCK_SIZE))
/* Files that programs have open, u64 each: those without a name stay. */
#define PROTO_REQ_keep_open(U8, U16, U32, U64, INODE, BYTES)                   \
    BYTES(inos, PROTO_KEEP_OPEN_MAX * 8)
/* Upgrades. */
#define PROTO_REQ_load_timed(U8, U16, U32, U64, INODE, BYTES)                  \
    U8(by) /* enum proto_load_by */
#define PROTO_REQ_requests(U8, U16, U32, U64, INODE, BYTES)                    \
    U8(state) /* enum capstan_request_state */
#define PROTO_REQ_log_level(U8, U16, U32, U64, INODE, BYTES)                   \
    U8(level) /* enum log_level */
#define PROTO_REQ_release(U8, U16, U32, U64, INODE, BYTES) U8(wants_clients)
#define PROTO_REQ_raise_level(U8, U16, U32, U64, INODE, BYTES) U8(level)
/* As mkdir, for entries on `width` targets: base/placement.h. */
#define PROTO_REQ_mkdir_wide(U8, U16, U32, U64, INODE, BYTES)                  \
    PROTO_REQ_mkdir(U8, U16, U32, U64, INODE, BYTES) U16(width)

/* The trash. A removal is known by its inode, its directory and its time. */
#define PROTO_REQ_trash_state(U8, U16, U32, U64, INODE, BYTES)                 \
    U64(serial) /* the setting is stored if this is higher; 0: only ask */     \
    U64(keep_s) U8(is_on)
#define PROTO_REQ_trash_list(U8, U16, U32, U64, INODE, BYTES)                  \
    U64(dir) U64(after_ns) BYTES(text, 255) /* only this name; empty: all */
#define PROTO_REQ_trash_stat(U8, U16, U32, U64, INODE, BYTES)                  \
    U64(ino) U64(dir) U64(removed_ns) U8(wants_xattrs) U8(wants_pass)
#define PROTO_REQ_trash_purge(U8, U16, U32, U64, INODE, BYTES)                 \
    U64(ino) U64(dir) U64(removed_ns)                                          \
    U8(as_owner) /* with the inode's pass, for a sticky directory */
/* Between targets: drop the oldest files up to a time, of about so many bytes, that
 * have a column on some targets. */
#define PROTO_REQ_trash_evict_for(U8, U16, U32, U64, INODE, BYTES)             \
    U64(until_ns) U64(bytes)                                                   \
    BYTES(targets, 128) /* a bit for each target id, modulo 1024 */
/* At the owner of the new name. */
#define PROTO_REQ_undelete(U8, U16, U32, U64, INODE, BYTES)                    \
    U64(parent) BYTES(text, 255)                                               \
    PROTO_REQ_trash_purge(U8, U16, U32, U64, INODE, BYTES) U8(type)
#define PROTO_REQ_undelete_dir PROTO_REQ_undelete
/* As inode_settle, for a name that goes into the trash or comes out of it. */
#define PROTO_REQ_trash_settle(U8, U16, U32, U64, INODE, BYTES)                \
    PROTO_REQ_inode_settle(U8, U16, U32, U64, INODE, BYTES)                    \
    U64(dir) U64(removed_ns) U8(type)
#define PROTO_REQ_obj_usage(U8, U16, U32, U64, INODE, BYTES) U64(ino)

/* Replies; the status is in the header, a text may follow on failure. */
#define PROTO_REP_hello(U8, U16, U32, U64, INODE, BYTES)                       \
    U64(session) U32(window) U16(target)
#define PROTO_REP_join(U8, U16, U32, U64, INODE, BYTES)                        \
    BYTES(more, PROTO_JOIN_MORE_MAX) /* as in the request */
#define PROTO_REP_origin(U8, U16, U32, U64, INODE, BYTES) U8(is_older)
/* Unasked: the server has ended the session. */
#define PROTO_REP_goodbye(U8, U16, U32, U64, INODE, BYTES) U8(unused)
#define PROTO_REP_grant_read(U8, U16, U32, U64, INODE, BYTES)                  \
    U64(token)                                                                 \
    U64(number) /* of the mount's revocations before the grant */              \
    U8(flags)                                                                  \
    U32(status) BYTES(reply, PROTO_WRAPPED_MAX)
#define PROTO_REP_grant_confirm(U8, U16, U32, U64, INODE, BYTES)               \
    U64(token)                                                                 \
    U64(number)                                                                \
    U8(is_all) /* all grants are revoked; else those of `keys`, u64 each */    \
    BYTES(keys, PROTO_REVOKED_MAX * 8u)
/* Unasked: a change waits for GRANT_CONFIRM. */
#define PROTO_REP_recall(U8, U16, U32, U64, INODE, BYTES) U8(unused)
#define PROTO_REP_ping(U8, U16, U32, U64, INODE, BYTES) U8(unused)
#define PROTO_REP_echo(U8, U16, U32, U64, INODE, BYTES)                        \
    U64(resent) /* packets that the server has sent again on this connection */ \
    BYTES(padding, PROTO_PADDING)
#define PROTO_REP_stats(U8, U16, U32, U64, INODE, BYTES)                       \
    BYTES(counters, PROTO_COUNTERS_MAX * 8)
#define PROTO_REP_lookup(U8, U16, U32, U64, INODE, BYTES)                      \
    INODE(inode)     /* is_away: only ino and type count */                    \
    U8(is_away)      /* kept elsewhere: ask its home by getattr */             \
    U64(object_size) /* of the home's column */                                \
    U64(object_mtime_ns)                                                       \
    BYTES(data, PROTO_INLINE_MAX) /* a link's text; a small file's bytes, if   \
                                     wanted; else acl_pair_encode() */
#define PROTO_REP_lookup_leased(U8, U16, U32, U64, INODE, BYTES)               \
    PROTO_REP_lookup(U8, U16, U32, U64, INODE, BYTES) U16(lease_ms) /* or 0 */
#define PROTO_REP_lookup_open(U8, U16, U32, U64, INODE, BYTES)                 \
    PROTO_REP_lookup_leased(U8, U16, U32, U64, INODE, BYTES)                   \
    U32(moved) /* bytes that went by RMA; `data` then has their sums */
#define PROTO_REP_getattr_open PROTO_REP_lookup_leased
#define PROTO_REP_create(U8, U16, U32, U64, INODE, BYTES)                      \
    INODE(inode) U8(is_new) U8(is_away) /* as lookup */
#define PROTO_REP_mkdir(U8, U16, U32, U64, INODE, BYTES) INODE(inode)
#define PROTO_REP_acl_set PROTO_REP_mkdir
#define PROTO_REP_create_acl PROTO_REP_create
#define PROTO_REP_mkdir_acl PROTO_REP_mkdir
#define PROTO_REP_mkdir_wide_acl PROTO_REP_mkdir_wide
#define PROTO_REP_make_acl PROTO_REP_make
#define PROTO_REP_import_acl PROTO_REP_import
#define PROTO_REP_unlink(U8, U16, U32, U64, INODE, BYTES) U64(ino)
#define PROTO_REP_rmdir(U8, U16, U32, U64, INODE, BYTES) U64(ino)
#define PROTO_REP_readdir(U8, U16, U32, U64, INODE, BYTES)                     \
    U8(is_end) /* of a splitting directory's part: 1 + its depth */            \
    U32(count)                                                                 \
    BYTES(entries, PROTO_ENTRIES_MAX) /* proto_entry_*() */
#define PROTO_REP_set_striped(U8, U16, U32, U64, INODE, BYTES) INODE(inode)
#define PROTO_REP_use_columns PROTO_REP_set_striped
#define PROTO_REP_readdir_names PROTO_REP_readdir
#define PROTO_REP_freeze(U8, U16, U32, U64, INODE, BYTES)                      \
    U8(depth) /* of a splitting directory's part; else 0 */
#define PROTO_REP_thaw PROTO_REP_freeze
#define PROTO_REP_read(U8, U16, U32, U64, INODE, BYTES)                        \
    U64(object_size) /* at the time of reading */                              \
    U8(is_sealed)    /* the object, and as long as it was then */              \
    U64(bytes)       /* moved */                                               \
    BYTES(sums, 4 * PROTO_SUMS_MAX)                                            \
    BYTES(data, PROTO_INLINE_MAX)
#define PROTO_REP_read_leased(U8, U16, U32, U64, INODE, BYTES)                 \
    PROTO_REP_read(U8, U16, U32, U64, INODE, BYTES)                            \
    U64(version) /* of the object, before it was read; 0: no lease was given */
#define PROTO_REP_gather(U8, U16, U32, U64, INODE, BYTES)                      \
    U64(bytes) BYTES(sums, 4 * PROTO_SUMS_MAX)
#define PROTO_REP_gather_unchecked PROTO_REP_gather
#define PROTO_REP_write(U8, U16, U32, U64, INODE, BYTES) U64(bytes)
#define PROTO_REP_obj_stat(U8, U16, U32, U64, INODE, BYTES)                    \
    U64(size) U64(mtime_ns)
#define PROTO_REP_obj_truncate(U8, U16, U32, U64, INODE, BYTES) U8(unused)
#define PROTO_REP_obj_version(U8, U16, U32, U64, INODE, BYTES) U64(version)
/* The ranges ascend. Unused ones are empty. */
#define PROTO_REP_obj_writes(U8, U16, U32, U64, INODE, BYTES)                  \
    U8(is_known)                                                               \
    U64(begin0) U64(end0) U64(begin1) U64(end1)                                \
    U64(begin2) U64(end2) U64(begin3) U64(end3)
#define PROTO_REP_obj_next_data(U8, U16, U32, U64, INODE, BYTES)               \
    U64(offset) /* UINT64_MAX: no data follow */
#define PROTO_REP_obj_sync(U8, U16, U32, U64, INODE, BYTES) U8(unused)
#define PROTO_REP_obj_destroy(U8, U16, U32, U64, INODE, BYTES) U8(unused)
#define PROTO_REP_counter_step(U8, U16, U32, U64, INODE, BYTES) U64(before)
#define PROTO_REP_counter_drop(U8, U16, U32, U64, INODE, BYTES) U8(unused)
#define PROTO_REP_lock(U8, U16, U32, U64, INODE, BYTES)                        \
    U8(is_granted) /* 0: not yet, ask again */                                 \
    U64(lease_ns)
#define PROTO_REP_unlock(U8, U16, U32, U64, INODE, BYTES) U8(unused)
#define PROTO_REP_renew(U8, U16, U32, U64, INODE, BYTES) U64(lease_ns)
#define PROTO_REP_getattr(U8, U16, U32, U64, INODE, BYTES)                     \
    INODE(inode)                                                               \
    U8(is_away) /* 0 */                                                        \
    U64(object_size)                                                           \
    U64(object_mtime_ns)                                                       \
    BYTES(data, PROTO_INLINE_MAX)
#define PROTO_REP_setattr(U8, U16, U32, U64, INODE, BYTES)                     \
    INODE(inode) U64(object_size) U64(object_mtime_ns)
#define PROTO_REP_make(U8, U16, U32, U64, INODE, BYTES) INODE(inode)
#define PROTO_REP_rename(U8, U16, U32, U64, INODE, BYTES)                      \
    U64(victim) /* what was replaced; 0: nothing */
#define PROTO_REP_link(U8, U16, U32, U64, INODE, BYTES) U8(unused)
#define PROTO_REP_dir_state(U8, U16, U32, U64, INODE, BYTES)                   \
    U64(changed_ns) U64(entries) U64(subdirs)
#define PROTO_REP_dir_part(U8, U16, U32, U64, INODE, BYTES)                    \
    PROTO_REP_dir_state(U8, U16, U32, U64, INODE, BYTES) U8(depth)
#define PROTO_REP_dir_split(U8, U16, U32, U64, INODE, BYTES) U8(unused)
#define PROTO_REP_part_put PROTO_REP_dir_split
#define PROTO_REP_xattr_get(U8, U16, U32, U64, INODE, BYTES)                   \
    BYTES(value, PROTO_XATTRS_MAX)
#define PROTO_REP_xattr_set(U8, U16, U32, U64, INODE, BYTES) U8(unused)
#define PROTO_REP_hold(U8, U16, U32, U64, INODE, BYTES) U64(lease_ns)
#define PROTO_REP_entry_lock(U8, U16, U32, U64, INODE, BYTES) U8(unused)
#define PROTO_REP_entry_lock_for(U8, U16, U32, U64, INODE, BYTES) U8(unused)
#define PROTO_REP_entry_settle(U8, U16, U32, U64, INODE, BYTES) U8(unused)
#define PROTO_REP_rename_settle PROTO_REP_entry_settle
#define PROTO_REP_inode_settle(U8, U16, U32, U64, INODE, BYTES) U8(unused)
#define PROTO_REP_is_linked(U8, U16, U32, U64, INODE, BYTES) U8(is_linked)
#define PROTO_REP_check(U8, U16, U32, U64, INODE, BYTES)                       \
    U8(is_end) U32(count) BYTES(records, PROTO_ENTRIES_MAX)
#define PROTO_REP_repair(U8, U16, U32, U64, INODE, BYTES) U8(unused)
#define PROTO_REP_record_get(U8, U16, U32, U64, INODE, BYTES)                  \
    U8(is_end) BYTES(records, PROTO_INLINE_MAX)
#define PROTO_REP_record_put(U8, U16, U32, U64, INODE, BYTES) U8(unused)
#define PROTO_REP_over_quota(U8, U16, U32, U64, INODE, BYTES) U8(unused)
#define PROTO_REP_usage(U8, U16, U32, U64, INODE, BYTES)                       \
    U8(is_end)                                                                 \
    U32(shard) /* these two: where to go on */                                 \
    U64(after)                                                                 \
    BYTES(pairs, PROTO_INLINE_MAX) /* u64 ino, u64 uid or bytes */
#define PROTO_REP_quota_inodes PROTO_REP_usage
#define PROTO_REP_quota_refuse PROTO_REP_over_quota

#define PROTO_REP_scrub(U8, U16, U32, U64, INODE, BYTES)                       \
    U8(is_end)                                                                 \
    U32(shard)                                                                 \
    U64(ino)                                                                   \
    U64(offset)                                                                \
    U64(objects) /* that were finished */                                      \
    U64(bytes)                                                                 \
    U64(mended)                     /* blocks, from another copy */            \
    BYTES(bad, PROTO_SCRUB_BAD_MAX) /* u64 ino, u64 offset of each block */
#define PROTO_REP_verify(U8, U16, U32, U64, INODE, BYTES)                      \
    U8(is_end)                                                                 \
    U8(copies) /* that were in sync throughout, a bit for each number */       \
    U64(steps) /* grows while it gets on */                                    \
    U16(permille)                                                              \
    U8(is_cut) /* there are more than `bad` has */                             \
    BYTES(bad, PROTO_SCRUB_BAD_MAX) /* as of SCRUB; one block of each object */
#define PROTO_REP_obj_verify(U8, U16, U32, U64, INODE, BYTES)                  \
    U64(size)                                                                  \
    BYTES(away, PROTO_NAME_MAX) /* server of a copy that took no part */       \
    U64(away_ns)                /* since that copy last answered */            \
    U8(may_be_lost) /* the object has no file, and that copy may have one */
#define PROTO_REP_list_columns(U8, U16, U32, U64, INODE, BYTES)                \
    U8(is_end) U64(after)                                                      \
    BYTES(columns, PROTO_INLINE_MAX) /* u64 ino, u32 target */
#define PROTO_REP_loss_bound(U8, U16, U32, U64, INODE, BYTES)                  \
    U64(next_ino) /* files from this number on are newer than the promotion */ \
    U8(level) PROTO_REQ_trash_state(U8, U16, U32, U64, INODE, BYTES)
#define PROTO_REP_obj_allocate(U8, U16, U32, U64, INODE, BYTES) U8(unused)
#define PROTO_REP_copy_ask(U8, U16, U32, U64, INODE, BYTES)                    \
    U64(id) /* 0: this copy holds nothing yet */                               \
    U64(term)                                                                  \
    U64(epoch)                                                                 \
    U8(leads)                                                                  \
    U8(has_memory) /* it lost nothing since it was told of a term */           \
    U8(is_whole)   /* nor since it was last in sync */                         \
    U64(space_free)                                                            \
    U64(heard_ns) /* since its last beacon; 0: unknown */                      \
    U8(is_stale)  /* it lacks something that it has confirmed */               \
    U8(has_gaps)  /* it is stale, or being filled */                           \
    U8(is_listed) /* in the view that it has read last */                      \
    U8(is_wanted) /* it has got a plea to serve just now */                    \
    U16(reached)  /* a target that beacons name as unreached, or 0 */          \
    U64(progress) /* the mark up to which it has everything */                 \
    U64(view_age) /* of the newest view that it knows */                       \
    BYTES(marks, PROTO_COPIES_MAX) /* as in the request */                     \
    BYTES(synced, PROTO_COPIES_MAX)                                            \
    U8(waits)    /* enum proto_copy_wait */                                    \
    U8(awaited)  /* the number of that other copy */                           \
    BYTES(why, PROTO_TEXT_MAX)  /* etcd's words */                             \
    BYTES(standings, PROTO_COPIES_MAX / 8) /* u8 enum proto_copy_standing, by  \
                                              number; of the one that serves */
#define PROTO_REP_copy_beacon(U8, U16, U32, U64, INODE, BYTES)                 \
    PROTO_REP_copy_ask(U8, U16, U32, U64, INODE, BYTES)                        \
    PROTO_HEALTH(U8, U32, BYTES)                                               \
    U8(has_etcd) /* it has read the view just now */                           \
    U8(has_plea) /* a client reaches it, but not the primary */
#define PROTO_REP_copy_tell(U8, U16, U32, U64, INODE, BYTES)                   \
    U64(id)                                                                    \
    U8(is_crowded) /* too many lanes to list: the copy may lack anything */    \
    BYTES(lanes, 4 * PROTO_COPY_LANES_MAX) /* u32: changed here, perhaps not   \
                                              there */
#define PROTO_REP_copy_object(U8, U16, U32, U64, INODE, BYTES)                 \
    U64(bytes) U64(space_free) /* of the copy's device, afterwards */
#define PROTO_REP_copy_names(U8, U16, U32, U64, INODE, BYTES)                  \
    U8(is_refused) /* the part does not fit what the copy holds, which is: */  \
    U8(is_partial)                                                             \
    U64(run)                                                                   \
    U64(batch)
#define PROTO_REP_copy_list(U8, U16, U32, U64, INODE, BYTES)                   \
    U8(is_end)                                                                 \
    U32(empty_until) /* later shards below this one have no objects */         \
    BYTES(inos, 8 * PROTO_COPY_INOS_MAX)
#define PROTO_REP_copy_lead(U8, U16, U32, U64, INODE, BYTES) U64(term)
#define PROTO_REP_copy_read(U8, U16, U32, U64, INODE, BYTES)                   \
    BYTES(data, PROTO_INLINE_MAX) /* up to the object's end */
#define PROTO_REP_map(U8, U16, U32, U64, INODE, BYTES)                         \
    U64(version)                                                               \
    U64(offset)                                                                \
    U64(length) /* of the whole text; 0: nobody has changed it */              \
    BYTES(text, PROTO_MAP_PAGE_MAX)
#define PROTO_REP_obj_state(U8, U16, U32, U64, INODE, BYTES)                   \
    U8(is_sealed) U64(size) U64(mtime_ns)                                      \
    U64(read_bytes)  /* since its last mark */                                 \
    U64(read_age_ns) /* of the last read; UINT64_MAX: none is known */
#define PROTO_REP_import(U8, U16, U32, U64, INODE, BYTES) INODE(inode)
#define PROTO_REP_tier_get(U8, U16, U32, U64, INODE, BYTES)                    \
    INODE(inode) U8(is_queued) BYTES(origin, ORIGIN_MAX) /* empty: none */
#define PROTO_REP_tier_set(U8, U16, U32, U64, INODE, BYTES) INODE(inode)
#define PROTO_REP_want(U8, U16, U32, U64, INODE, BYTES)                        \
    INODE(inode) U8(has_mover) BYTES(repository, ORIGIN_REPOSITORY_MAX - 1)
#define PROTO_REP_fetch_step(U8, U16, U32, U64, INODE, BYTES) U8(unused)
#define PROTO_REP_tier_list(U8, U16, U32, U64, INODE, BYTES)                   \
    U64(after) /* for the next page; 0: this is the last */                    \
    BYTES(entries, PROTO_INLINE_MAX)
#define PROTO_REP_fetch_wait(U8, U16, U32, U64, INODE, BYTES)                  \
    U8(work) /* enum proto_work */                                             \
    U64(age_ns) /* time in the queue */
#define PROTO_REP_fetch_claim(U8, U16, U32, U64, INODE, BYTES)                 \
    INODE(inode) U8(is_awaited) BYTES(origin, ORIGIN_MAX)
/* As struct capstan_tier_summary. */
#define PROTO_REP_tier_summary(U8, U16, U32, U64, INODE, BYTES)                \
    U64(queued) U64(queued_bytes) U64(awaited) U64(fetching) U64(unserved)     \
    U64(oldest_ns) U64(movers) U64(fetched) U64(fetched_bytes) U64(failed)     \
    U64(failure_age_ns) BYTES(failure, PROTO_TEXT_MAX - 1)                     \
    BYTES(unserved_repository, ORIGIN_REPOSITORY_MAX - 1)
#define PROTO_REP_want_bytes(U8, U16, U32, U64, INODE, BYTES)                  \
    PROTO_REP_want(U8, U16, U32, U64, INODE, BYTES)                            \
    U64(source) /* the repository to name in pull; 0: wait for a fetch */      \
    U8(has_parts)
#define PROTO_REP_fetch_join PROTO_REP_fetch_claim
#define PROTO_REP_parts_begin PROTO_REP_tier_set
#define PROTO_REP_stamp(U8, U16, U32, U64, INODE, BYTES) U8(fits)
#define PROTO_REP_pull(U8, U16, U32, U64, INODE, BYTES)                        \
    U8(answer) /* enum proto_pulled */                                         \
    U32(ready) /* bytes from the offset on that need no wait */                \
    BYTES(data, PROTO_CHUNK)
/* As struct capstan_tier_piece; an id of 0 means none. */
#define PROTO_REP_piece_take(U8, U16, U32, U64, INODE, BYTES)                  \
    U64(id) U64(ino) U64(object_size) U64(offset) U32(length) U32(stripe_size) \
    U8(is_awaited) U8(has_room)
#define PROTO_REP_piece_put(U8, U16, U32, U64, INODE, BYTES) U8(unused)
#define PROTO_REP_obj_parts(U8, U16, U32, U64, INODE, BYTES)                   \
    PROTO_REP_obj_state(U8, U16, U32, U64, INODE, BYTES)                       \
    U32(turn)      /* of its parts; 0: it keeps none */                        \
    U64(resident)  /* bytes of those; if it is sealed, all */                  \
    U8(is_keeping) /* a piece that was read before waited_ns is being written */
/* As struct capstan_tier_traffic. */
#define PROTO_REP_tier_traffic(U8, U16, U32, U64, INODE, BYTES)                \
    U64(sent_bytes) U64(passed_bytes) U64(waited_ns) U64(waited_max_ns)        \
    U64(movers) U64(local_bytes)
#define PROTO_REP_ec_get(U8, U16, U32, U64, INODE, BYTES)                      \
    INODE(inode) BYTES(record, EC_RECORD_MAX)
#define PROTO_REP_ec_claim PROTO_REP_ec_get
#define PROTO_REP_ec_step PROTO_REP_ec_get
#define PROTO_REP_ec_order(U8, U16, U32, U64, INODE, BYTES) U8(unused)
#define PROTO_REP_ec_look(U8, U16, U32, U64, INODE, BYTES)                     \
    U8(has_job) U64(map_version)
/* The numbers are those of struct capstan_ec_totals, for this page. */
#define PROTO_REP_ec_list(U8, U16, U32, U64, INODE, BYTES)                     \
    U64(after) /* for the next page; 0: this is the last */                    \
    U64(files) U64(bytes) U64(slice_bytes) U64(queued) U64(failed)             \
    U64(degraded) U64(lost) U64(leaving) U64(map_version)                      \
    BYTES(entries, PROTO_INLINE_MAX)
#define PROTO_REP_requests(U8, U16, U32, U64, INODE, BYTES)                    \
    BYTES(rows, PROTO_ENTRIES_MAX) /* proto/requests.h */
#define PROTO_REP_log_level(U8, U16, U32, U64, INODE, BYTES) U8(unused)
#define PROTO_REP_load_timed(U8, U16, U32, U64, INODE, BYTES)                  \
    U8(is_own) BYTES(rows, PROTO_LOAD_MAX) /* doc/protocol.md */
#define PROTO_REP_release(U8, U16, U32, U64, INODE, BYTES)                     \
    U32(release)  /* base/release.h */                                         \
    U8(level_max) /* that the server knows */                                  \
    U8(serves)    /* this copy does; else `level` is 0 */                      \
    U8(level)                                                                  \
    U8(is_cut) /* there are more clients */                                    \
    BYTES(clients, PROTO_INLINE_MAX) /* oldest release first: u32 release, u32 \
                                        sessions, u8 length, host */
#define PROTO_REP_file_locks(U8, U16, U32, U64, INODE, BYTES)                  \
    U8(outcome) /* enum proto_locks_outcome */                                 \
    BYTES(conflict, PROTO_LOCK_SIZE)
#define PROTO_REP_keep_open(U8, U16, U32, U64, INODE, BYTES) U8(unused)
#define PROTO_REP_trash_state PROTO_REQ_trash_state
#define PROTO_REP_trash_list(U8, U16, U32, U64, INODE, BYTES)                  \
    U8(is_end) U64(after_ns)                                                   \
    U64(changed_ns) /* of the directory here, before the first of these went */\
    BYTES(entries, PROTO_INLINE_MAX) /* proto/trash.h */
#define PROTO_REP_trash_stat(U8, U16, U32, U64, INODE, BYTES)                  \
    INODE(inode) U64(size) U8(flags) /* as in an entry of trash_list */        \
    BYTES(xattrs, PROTO_TRASH_XATTRS_MAX) /* names_xattr_pack() */
#define PROTO_REP_trash_purge(U8, U16, U32, U64, INODE, BYTES) U8(unused)
#define PROTO_REP_trash_evict_for(U8, U16, U32, U64, INODE, BYTES)             \
    U64(next_ns) /* the time at which its next batch would end; 0: none */     \
    U64(bytes)   /* in its trash */                                            \
    U8(is_pending) /* it is measuring or freeing files */                      \
    U64(disk_left) /* free bytes on the disk of the target that answers */
#define PROTO_REP_undelete(U8, U16, U32, U64, INODE, BYTES) U8(unused)
#define PROTO_REP_undelete_dir PROTO_REP_mkdir
#define PROTO_REP_trash_settle PROTO_REP_inode_settle
#define PROTO_REP_obj_usage(U8, U16, U32, U64, INODE, BYTES)                   \
    U64(size) U64(bytes) /* allocated */
#define PROTO_REP_raise_level(U8, U16, U32, U64, INODE, BYTES) U8(unused)
#define PROTO_REP_mkdir_wide(U8, U16, U32, U64, INODE, BYTES) INODE(inode)
#endif
