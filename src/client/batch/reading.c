/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Batches that look names up and read files.
 *
 * The happy path: a round of LOOKUPs, and one of GETATTRs for inodes that are
 * kept elsewhere. The bytes of a very small file come along, and its home reads
 * them before it takes size and time. Other files are read in a third round, and
 * asked for again in a fourth.
 */
#include "client/batch/round.h"

#include "client/files/file.h"
#include "client/files/names.h"

#include <string.h>

static bool wants_bytes(const struct batch_slot *slot)
{
    return slot->call.opcode == PROTO_OP_lookup
               ? slot->call.req.lookup.may != 0
               : slot->call.req.getattr.may != 0;
}

/*
 * Return how many bytes to request inline: the length plus one, since a sealed
 * file comes inline only if it is shorter than that.
 */
static uint32_t want_of(const struct capstan_batch_file *file)
{
    return file->length < PROTO_INLINE_MAX ? (uint32_t)file->length + 1 : 0;
}

/*
 * Store the inode and inline bytes from LOOKUP or GETATTR, which reply alike.
 */
static int take_inode(void *ctx, const union proto_rep *rep)
{
    const struct proto_rep_getattr *got = &rep->getattr;
    struct batch_slot *slot = ctx;
    struct capstan_batch_file *file = slot->file;

    slot->inode = got->inode;
    slot->is_due = got->is_away;
    cli_stat_quick(&file->stat, &(struct cli_found){
                                    .inode = got->inode,
                                    .object_size = got->object_size,
                                    .object_mtime_ns = got->object_mtime_ns});
    if (wants_bytes(slot) && got->data.len == file->length &&
        file->length > 0) {
        memcpy(file->bytes, got->data.data, file->length);
        slot->moved = file->length;
    }
    return 0;
}

static int begin_lookup(struct batch *batch, struct batch_slot *slot)
{
    struct cli_name name;
    int rc = batch_name(batch, slot, slot->file->name, &name);

    slot->call =
        (struct cli_call){.target = cli_name_owner(batch->session, &name),
                          .opcode = PROTO_OP_lookup,
                          .req.lookup = {name.parent, cli_text(&name), 0, 0,
                                         cli_cred(batch->session)},
                          .take = take_inode,
                          .take_ctx = slot};
    return rc;
}

static int end_lookup(struct batch *batch, struct batch_slot *slot, int rc)
{
    if (rc == -ENOENT)
        slot->file->stat = (struct capstan_stat){.ino = 0};
    return rc == -ENOENT ? 0 : rc;
}

static int begin_getattr(struct batch *batch, struct batch_slot *slot)
{
    int rc = slot->is_due ? batch_ask_home(batch, slot, slot->inode.ino,
                                           PROTO_OP_getattr)
                          : BATCH_SKIP;

    slot->call.req.getattr = (struct proto_req_getattr){
        slot->inode.ino, 0, 0, cli_cred(batch->session)};
    slot->call.take = take_inode;
    slot->call.take_ctx = slot;
    return rc;
}

int capstan_batch_lookup(struct capstan_session *session,
                         struct capstan_batch_file *files, size_t count)
{
    struct batch batch;

    batch_init(&batch, session, files, count);
    batch_round(&batch, begin_lookup, end_lookup);
    batch_round(&batch, begin_getattr, NULL);
    return batch_fini(&batch);
}

static int begin_lookup_bytes(struct batch *batch, struct batch_slot *slot)
{
    int rc = begin_lookup(batch, slot);

    slot->call.req.lookup.want = want_of(slot->file);
    slot->call.req.lookup.may = CRED_READ;
    return rc;
}

static int begin_getattr_bytes(struct batch *batch, struct batch_slot *slot)
{
    int rc = begin_getattr(batch, slot);

    slot->call.req.getattr.want = want_of(slot->file);
    slot->call.req.getattr.may = CRED_READ;
    return rc;
}

static bool is_plain(const struct batch_slot *slot)
{
    const struct inode *inode = &slot->inode;

    return inode->type == INODE_FILE && inode->state != INODE_ABSENT &&
           layout_columns(&inode->layout) == 1 &&
           slot->file->stat.size == slot->file->length;
}

static int begin_read(struct batch *batch, struct batch_slot *slot)
{
    if (!is_plain(slot))
        return -EAGAIN;
    slot->is_due = slot->moved < slot->file->length;
    slot->call.target = slot->inode.layout.targets[0];
    return slot->is_due ? cli_open_found(batch->session, slot->file->name,
                                         &slot->inode, &slot->opened)
                        : BATCH_SKIP;
}

static int end_read(struct batch *batch, struct batch_slot *slot, int rc)
{
    return rc == 0 && slot->moved != slot->file->length ? -EAGAIN : rc;
}

static int end_second_look(struct batch *batch, struct batch_slot *slot, int rc)
{
    return rc == 0 && !is_plain(slot) ? -EAGAIN : rc;
}

int capstan_batch_read(struct capstan_session *session,
                       struct capstan_batch_file *files, size_t count)
{
    struct batch batch;

    batch_init(&batch, session, files, count);
    batch_round(&batch, begin_lookup_bytes, NULL);
    batch_round(&batch, begin_getattr_bytes, NULL);
    batch_round(&batch, begin_read, end_read);
    batch_round(&batch, begin_getattr, end_second_look);
    return batch_fini(&batch);
}
