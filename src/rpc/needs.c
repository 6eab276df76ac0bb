/* SPDX-License-Identifier: BSD-3-Clause */
#include "rpc/needs.h"

#include "proto/file_locks.h"
#include "proto/grants.h"
#include "proto/inherit.h"
#include "proto/wire.h"

#define CHANGES_NAMES (PASS_WRITE | PASS_EXEC)
#define MOVES_DATA (PASS_READ | PASS_WRITE)

struct list {
    struct need *needs;
    unsigned count;
};

static struct need *add(struct list *list, uint64_t ino, unsigned all)
{
    struct need *need = &list->needs[list->count++];

    *need = (struct need){.ino = ino, .all = all};
    return need;
}

static void add_source(struct list *list, uint64_t dir, uint64_t removed)
{
    struct need *need = add(list, dir, CHANGES_NAMES);

    need->is_removal = true;
    need->removed = removed;
}

/*
 * Require the rights to remove a name: write and search on the directory, and
 * the inode's pass, which shows its owner to a sticky directory.
 */
static void add_removal(struct list *list, uint64_t dir, uint64_t removed)
{
    add_source(list, dir, removed);
    if (removed != 0 && removed != PROTO_INO_NONE)
        add(list, removed, 0);
}

/*
 * Require the rights for a rename. The moved inode's pass stands for the old
 * name. A directory that gets another parent must be writable, for its ".."; in
 * an exchange both inodes may be directories.
 */
static enum needs_kind add_rename(struct list *list,
                                  const struct proto_req_rename *req)
{
    unsigned written = req->parent != req->from_parent ? PASS_WRITE : 0;
    struct need *moved;

    add_source(list, req->from_parent, req->ino);
    moved = add(list, req->ino, 0);
    moved->type = req->type;
    moved->all_of_dir = written;
    add_removal(list, req->parent, req->victim);
    if (!(req->flags & PROTO_RENAME_EXCHANGE) || written == 0 ||
        req->victim == PROTO_INO_NONE)
        return NEEDS_PASSES;
    if (req->victim == 0)
        return NEEDS_TRUST;
    list->needs[list->count - 1].all_of_dir = written;
    return NEEDS_PASSES;
}

/*
 * Require a pass for the inode of a HOLD, or trust for several: their passes do
 * not fit a request. Dropping a hold needs nothing.
 */
static enum needs_kind add_hold(struct list *list,
                                const struct proto_req_hold *req)
{
    struct wire_in in = {req->inos.data, req->inos.data + req->inos.len};
    uint64_t ino;

    if (req->is_drop)
        return NEEDS_NOTHING;
    if (!wire_get_u64(&in, &ino) || in.at != in.end)
        return NEEDS_TRUST;
    add(list, ino, 0);
    return NEEDS_PASSES;
}

/* Require `all`, search, and write or ownership of a directory whose trash is
 * used, or that gets a name back. An owner could change its mode anyway. */
static struct need *add_trash(struct list *list, uint64_t dir, unsigned all)
{
    struct need *need = add(list, dir, all | PASS_EXEC);

    need->any = PASS_WRITE | PASS_OWNS;
    return need;
}

/* Require the rights to take a name out of the trash: those to remove it. */
static void add_untrash(struct list *list, uint64_t dir, uint64_t ino,
                        bool as_owner)
{
    struct need *need = add_trash(list, dir, PASS_READ);

    need->is_removal = true;
    need->removed = ino != PROTO_INO_NONE ? ino : 0;
    if (as_owner)
        add(list, ino, 0);
}

static enum needs_kind fill(unsigned opcode, const union proto_req *req,
                            struct list *list)
{
    union proto_req inner;

    switch (opcode) {
    case PROTO_OP_grant_read:
        return grant_read_unwrap(&req->grant_read, &inner)
                   ? fill(req->grant_read.opcode, &inner, list)
                   : NEEDS_TRUST;
    case PROTO_OP_grant_confirm: /* leases on entries could hold up any rename */
        return req->grant_confirm.entries.len == 0 ? NEEDS_NOTHING
                                                   : NEEDS_TRUST;
    case PROTO_OP_ping:
    case PROTO_OP_stats:
    case PROTO_OP_requests:   /* op_requests.c hides other users' rows */
    case PROTO_OP_record_get: /* op_records.c hides other users' records */
    case PROTO_OP_gather:     /* op_gather.c admits each file as a READ of it */
    case PROTO_OP_gather_unchecked:
    case PROTO_OP_tier_summary:
    case PROTO_OP_keep_open: /* it gives nothing away, and only delays freeing */
    case PROTO_OP_tier_set:  /* these concern the caller's own files alone */
    case PROTO_OP_tier_list:
    case PROTO_OP_fetch_wait:
    case PROTO_OP_fetch_claim:
    case PROTO_OP_fetch_step:
    case PROTO_OP_fetch_join:
    case PROTO_OP_parts_begin:
    case PROTO_OP_stamp:
    case PROTO_OP_piece_take:
    case PROTO_OP_tier_traffic:
        return NEEDS_NOTHING;
    case PROTO_OP_tier_get:
        if (req->tier_get.as_owner)
            return NEEDS_NOTHING;
        add(list, req->tier_get.ino, 0);
        break;
    case PROTO_OP_ec_order: /* the home admits only the file's owner */
        return req->ec_order.what <= PROTO_EC_DECODE ? NEEDS_NOTHING
                                                     : NEEDS_TRUST;
    case PROTO_OP_ec_get:
        add(list, req->ec_get.number, PASS_READ);
        break;
    case PROTO_OP_want:
    case PROTO_OP_want_bytes:
        add(list, req->want.ino, PASS_READ);
        break;
    case PROTO_OP_pull:
        add(list, req->pull.ino, req->pull.is_fetch ? PASS_OWNS : PASS_READ)
            ->type = INODE_FILE;
        break;
    case PROTO_OP_piece_put: /* a mover may fail the pieces that it has got */
        if (req->piece_put.what == PROTO_PUT_FAILURE)
            return NEEDS_NOTHING;
        add(list, req->piece_put.ino, PASS_OWNS);
        break;
    case PROTO_OP_obj_parts:
        add(list, req->obj_parts.ino,
            req->obj_parts.what == PROTO_PARTS_COUNT ? 0 : PASS_OWNS)
            ->type = INODE_FILE;
        if (req->obj_parts.what != PROTO_PARTS_COUNT)
            list->needs[0].turn = req->obj_parts.turn;
        break;
    case PROTO_OP_obj_state:
        add(list, req->obj_state.ino,
            req->obj_state.mark == PROTO_MARK_NOTHING ? 0 : PASS_OWNS)
            ->type = INODE_FILE;
        if (req->obj_state.mark != PROTO_MARK_NOTHING)
            list->needs[0].turn = req->obj_state.turn;
        break;
    case PROTO_OP_import:
        add(list, req->import.parent, CHANGES_NAMES);
        break;
    case PROTO_OP_lookup:
    case PROTO_OP_lookup_leased:
    case PROTO_OP_lookup_open:
        add(list, req->lookup.parent, PASS_EXEC);
        break;
    case PROTO_OP_create:
        add(list, req->create.parent, CHANGES_NAMES);
        break;
    case PROTO_OP_mkdir:
    case PROTO_OP_mkdir_wide: /* which begins alike */
        add(list, req->mkdir.parent, CHANGES_NAMES);
        break;
    case PROTO_OP_make:
        if (req->make.type == INODE_CHAR || req->make.type == INODE_BLOCK)
            return NEEDS_TRUST;
        add(list, req->make.parent, CHANGES_NAMES);
        break;
    case PROTO_OP_link:
        add(list, req->link.parent, CHANGES_NAMES);
        add(list, req->link.ino, 0)->type = req->link.type;
        break;
    case PROTO_OP_unlink:
        add_removal(list, req->unlink.parent, req->unlink.only);
        break;
    case PROTO_OP_rmdir:
        add_removal(list, req->rmdir.parent, req->rmdir.only);
        break;
    case PROTO_OP_rename:
        return add_rename(list, &req->rename);
    case PROTO_OP_readdir:
    case PROTO_OP_readdir_names:
        add(list, req->readdir.dir, PASS_READ);
        break;
    case PROTO_OP_dir_split:
        add(list, req->dir_split.dir, CHANGES_NAMES);
        break;
    case PROTO_OP_dir_state:
    case PROTO_OP_dir_part: /* which is alike */
        add(list, req->dir_state.dir, 0)->any =
            req->dir_state.is_reset ? PASS_OWNS | PASS_WRITE : 0;
        break;
    case PROTO_OP_getattr:
    case PROTO_OP_getattr_open:
        add(list, req->getattr.ino, 0);
        break;
    case PROTO_OP_setattr:
        add(list, req->setattr.ino,
            req->setattr.valid & CHANGE_WRITTEN ? PASS_WRITE : 0);
        break;
    case PROTO_OP_xattr_get:
        add(list, req->xattr_get.ino, 0);
        break;
    case PROTO_OP_xattr_set:
    case PROTO_OP_acl_set: /* which begins alike */
        add(list, req->xattr_set.ino, 0);
        break;
    case PROTO_OP_set_striped:
    case PROTO_OP_use_columns: /* which begins alike */
        add(list, req->set_striped.ino, PASS_WRITE);
        break;
    case PROTO_OP_read:
    case PROTO_OP_read_leased:
        add(list, req->read.ino, PASS_READ);
        break;
    case PROTO_OP_write:
        add(list, req->write.ino, req->write.turn ? PASS_OWNS : PASS_WRITE)
            ->turn = req->write.turn;
        break;
    case PROTO_OP_obj_truncate:
        add(list, req->obj_truncate.ino, PASS_WRITE);
        break;
    case PROTO_OP_obj_allocate:
        add(list, req->obj_allocate.ino, PASS_WRITE);
        break;
    case PROTO_OP_obj_stat:
        add(list, req->obj_stat.ino, 0);
        break;
    case PROTO_OP_obj_verify:
        add(list, req->obj_verify.ino, 0);
        break;
    case PROTO_OP_obj_usage:
        add(list, req->obj_usage.ino, 0);
        break;
    case PROTO_OP_obj_next_data:
        add(list, req->obj_next_data.ino, PASS_READ);
        break;
    case PROTO_OP_obj_writes:
        add(list, req->obj_writes.ino, PASS_READ);
        break;
    case PROTO_OP_obj_version:
        add(list, req->obj_version.ino, 0);
        break;
    case PROTO_OP_obj_sync:
        add(list, req->obj_sync.ino, 0);
        break;
    case PROTO_OP_counter_step:
        add(list, req->counter_step.ino, 0)->any = MOVES_DATA;
        break;
    case PROTO_OP_counter_drop:
        add(list, req->counter_drop.ino, 0)->any = MOVES_DATA;
        break;
    case PROTO_OP_lock:
        add(list, req->lock.ino, 0)->any = MOVES_DATA;
        break;
    case PROTO_OP_unlock:
        add(list, req->unlock.ino, 0)->any = MOVES_DATA;
        break;
    case PROTO_OP_renew:
        add(list, req->renew.ino, 0)->any = MOVES_DATA;
        break;
    case PROTO_OP_file_locks: /* the last release may follow the close */
        if (req->file_locks.how == PROTO_LOCKS_KEEP &&
            req->file_locks.locks.len == 0)
            return NEEDS_NOTHING;
        add(list, req->file_locks.ino, 0)->any = MOVES_DATA;
        break;
    case PROTO_OP_trash_state:
        return req->trash_state.serial == 0 ? NEEDS_NOTHING : NEEDS_TRUST;
    case PROTO_OP_trash_list:
        add_trash(list, req->trash_list.dir, PASS_READ);
        break;
    case PROTO_OP_trash_stat:
        if (req->trash_stat.wants_xattrs)
            return NEEDS_TRUST;
        add_trash(list, req->trash_stat.dir, PASS_READ);
        break;
    case PROTO_OP_trash_purge:
        add_untrash(list, req->trash_purge.dir, req->trash_purge.ino,
                    req->trash_purge.as_owner);
        break;
    case PROTO_OP_undelete:
    case PROTO_OP_undelete_dir: /* which is alike */
        add_trash(list, req->undelete.parent, 0);
        add_untrash(list, req->undelete.dir, req->undelete.ino,
                    req->undelete.as_owner);
        break;
    case PROTO_OP_hold:
        return add_hold(list, &req->hold);
    default: /* ORIGIN and the parts of a change; fsck, repair, scrub */
        return NEEDS_TRUST;
    }
    return NEEDS_PASSES;
}

enum needs_kind needs_of(unsigned opcode, const union proto_req *req,
                         struct need *needs, unsigned *count_out)
{
    struct list list = {needs, 0};
    enum needs_kind kind = fill(proto_take_acl(opcode, req, NULL), req, &list);

    *count_out = list.count;
    return kind;
}
