/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Batches that make files under temporary names.
 *
 * The happy path has a round for each of: CREATE, WRITE, the attributes of the
 * predecessor, XATTR_SET, SETATTR and OBJ_SYNC. A file of one stripe lies wholly
 * at its home, so that one sync makes its bytes and its record durable.
 *
 * Possible failure modes are: the home has lost power since the CREATE, which
 * its epoch tells (-EIO); any refusal.
 */
#include "client/batch/round.h"

#include "client/files/file.h"
#include "client/files/names.h"

#include <string.h>

/* True if the file is to get an exact mode, which cannot stand for this ACL. */
static bool is_in_way(const struct batch_slot *slot, const struct inode *inode,
                      enum acl_kind kind)
{
    return (slot->file->change.valid & CAPSTAN_SET_MODE) &&
           inode_has_acl(inode, kind);
}

static int begin_create(struct batch *batch, struct batch_slot *slot)
{
    struct capstan_session *session = batch->session;
    const struct capstan_batch_file *file = slot->file;
    uint32_t stripe_size = file->layout.stripe_size != 0
                               ? file->layout.stripe_size
                               : session->cluster->stripe_size;
    struct cli_name name;
    struct inode dir;
    int rc =
        file->length > stripe_size || (file->change.valid & CAPSTAN_SET_SIZE)
            ? -EAGAIN
            : batch_name(batch, slot, file->temporary, &name);

    if (rc == 0)
        rc = cli_may_insert(session, &name, cli_deadline(session), name.text,
                            &dir);
    if (rc == 0 && is_in_way(slot, &dir, ACL_KIND_DEFAULT))
        rc = -EAGAIN;
    if (rc == 0)
        rc = cli_inherit(session, &dir, INODE_FILE,
                         cli_mode(file->layout.mode, CLI_MODE_FILE),
                         &slot->made);
    if (rc == 0)
        cli_create_init(session, &name, &slot->made, &file->layout,
                        CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_EXCL, &slot->call);
    return rc;
}

static int end_create(struct batch *batch, struct batch_slot *slot, int rc)
{
    if (rc == 0) {
        slot->inode = slot->call.rep.create.inode;
        slot->epoch = slot->call.rpc.epoch;
        slot->file->staged = slot->inode.ino;
    }
    return rc;
}

static int begin_write(struct batch *batch, struct batch_slot *slot)
{
    return slot->file->length == 0
               ? BATCH_SKIP
               : cli_open_created(batch->session, slot->file->name,
                                  &slot->inode, &slot->opened);
}

/*
 * Inheriting from the replaced file. It mostly has no attributes, or only the
 * one that the new file gets anyway.
 */

static int inherit(struct batch *batch, struct batch_slot *slot)
{
    return capstan_inherit_xattrs(batch->session, slot->file->stat.ino,
                                  slot->inode.ino);
}

static int begin_predecessor(struct batch *batch, struct batch_slot *slot)
{
    uint64_t ino = slot->file->stat.ino;
    int rc = ino != 0 ? batch_ask_home(batch, slot, ino, PROTO_OP_tier_get)
                      : BATCH_SKIP;

    slot->call.req.tier_get =
        (struct proto_req_tier_get){ino, false, cli_cred(batch->session)};
    return rc;
}

static int end_predecessor(struct batch *batch, struct batch_slot *slot, int rc)
{
    const struct proto_rep_tier_get *old = &slot->call.rep.tier_get;

    if (rc != 0)
        return rc;
    if (is_in_way(slot, &old->inode, ACL_KIND_ACCESS))
        return -EAGAIN;
    slot->is_due = old->origin.len == 0 && old->inode.special != 0;
    return old->origin.len > 0 ? inherit(batch, slot) : 0;
}

/* Keep `is_due` unless the only xattr listed is the one that we set anyway. */
static int take_names(void *ctx, const union proto_rep *rep)
{
    const struct proto_bytes *list = &rep->xattr_get.value;
    struct batch_slot *slot = ctx;
    const char *own = slot->file->xattr_name;

    slot->is_due = own == NULL || list->len != strlen(own) + 1 ||
                   memcmp(list->data, own, list->len) != 0;
    return 0;
}

static int begin_list(struct batch *batch, struct batch_slot *slot)
{
    uint64_t ino = slot->file->stat.ino;
    int rc = slot->is_due ? batch_ask_home(batch, slot, ino, PROTO_OP_xattr_get)
                          : BATCH_SKIP;

    slot->call.req.xattr_get = (struct proto_req_xattr_get){
        ino, {(const uint8_t *)"", 0}, cli_cred(batch->session)};
    slot->call.take = take_names;
    slot->call.take_ctx = slot;
    return rc;
}

static int end_list(struct batch *batch, struct batch_slot *slot, int rc)
{
    return rc == 0 && slot->is_due ? inherit(batch, slot) : rc;
}

/* The new file's own attributes, and the sync. */

static int begin_xattr(struct batch *batch, struct batch_slot *slot)
{
    const struct capstan_batch_file *file = slot->file;
    int rc;

    if (file->xattr_name == NULL)
        return BATCH_SKIP;
    if (file->xattr_length > PROTO_XATTR_MAX ||
        strlen(file->xattr_name) > NAME_LEN_MAX)
        return -EAGAIN;
    rc = batch_ask_home(batch, slot, slot->inode.ino, PROTO_OP_xattr_set);
    slot->call.req.xattr_set = (struct proto_req_xattr_set){
        .ino = slot->inode.ino,
        .name = {(const uint8_t *)file->xattr_name,
                 (uint32_t)strlen(file->xattr_name)},
        .value = {file->xattr_value, (uint32_t)file->xattr_length},
        .cred = cli_cred(batch->session)};
    return rc;
}

static int end_xattr(struct batch *batch, struct batch_slot *slot, int rc)
{
    return rc == -EACCES ? 0 : rc;
}

/*
 * Prepare SETATTR. Skip owner, group and mode if they match, as they mostly do.
 */
static int begin_setattr(struct batch *batch, struct batch_slot *slot)
{
    struct capstan_change change = slot->file->change;
    const struct inode *inode = &slot->inode;

    if (change.uid == inode->uid)
        change.valid &= ~(unsigned)CAPSTAN_SET_UID;
    if (change.gid == inode->gid)
        change.valid &= ~(unsigned)CAPSTAN_SET_GID;
    if (change.mode == inode_mode(inode))
        change.valid &= ~(unsigned)CAPSTAN_SET_MODE;
    cli_setattr_init(batch->session, inode->ino, &change, &slot->call);
    return change.valid != 0 ? 0 : BATCH_SKIP;
}

static int begin_sync(struct batch *batch, struct batch_slot *slot)
{
    int rc = batch_ask_home(batch, slot, slot->inode.ino, PROTO_OP_obj_sync);

    slot->call.req.obj_sync.ino = slot->inode.ino;
    return rc;
}

static int end_sync(struct batch *batch, struct batch_slot *slot, int rc)
{
    return rc == 0 && slot->call.rpc.epoch != slot->epoch ? -EIO : rc;
}

int capstan_batch_stage(struct capstan_session *session,
                        struct capstan_batch_file *files, size_t count)
{
    struct batch batch;

    batch_init(&batch, session, files, count);
    batch_round(&batch, begin_create, end_create);
    batch_round(&batch, begin_write, NULL);
    batch_round(&batch, begin_predecessor, end_predecessor);
    batch_round(&batch, begin_list, end_list);
    batch_round(&batch, begin_xattr, end_xattr);
    batch_round(&batch, begin_setattr, NULL);
    batch_round(&batch, begin_sync, end_sync);
    return batch_fini(&batch);
}

int capstan_batch_xattr_set(struct capstan_session *session,
                            struct capstan_batch_file *files, size_t count)
{
    struct batch batch;

    batch_init(&batch, session, files, count);
    for (size_t i = 0; i < batch.count; i++)
        batch.slots[i].inode.ino = batch.slots[i].file->stat.ino;
    batch_round(&batch, begin_xattr, end_xattr);
    return batch_fini(&batch);
}
