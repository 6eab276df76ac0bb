/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Batches that change names: publish, clone and unlink. Permissions are judged
 * as for the single calls (files/names.c); a seal takes the steps of
 * tier/seal.c, each as a round.
 */
#include "client/batch/round.h"

#include <string.h>

/*
 * Drop the changed name from the cache, which may hold it as a symbolic link.
 */
static int end_change(struct batch *batch, struct batch_slot *slot, int rc)
{
    const struct capstan_batch_file *file = slot->file;

    cli_dirs_forget(batch->session->dirs, file->dir, file->name,
                    strlen(file->name));
    return rc;
}

/*
 * Build the file's name, and check the right to remove it.
 * @param only_out  as cli_may_remove().
 */
static int name_to_remove(struct batch *batch, const struct batch_slot *slot,
                          struct cli_name *name_out, uint64_t *only_out)
{
    int rc = batch_name(batch, slot, slot->file->name, name_out);

    return rc != 0 ? rc
                   : cli_may_remove(batch->session, name_out,
                                    cli_deadline(batch->session),
                                    name_out->text, only_out);
}

static int begin_unlink(struct batch *batch, struct batch_slot *slot)
{
    struct cli_name name;
    uint64_t only = 0;
    int rc = name_to_remove(batch, slot, &name, &only);

    slot->call = (struct cli_call){
        .target = cli_name_owner(batch->session, &name),
        .opcode = PROTO_OP_unlink,
        .req.unlink = {name.parent, cli_text(&name), false, only}};
    return rc;
}

int capstan_batch_unlink(struct capstan_session *session,
                         struct capstan_batch_file *files, size_t count)
{
    struct batch batch;

    batch_init(&batch, session, files, count);
    batch_round(&batch, begin_unlink, end_change);
    return batch_fini(&batch);
}

/*
 * Prepare the RENAME to the final name. The right to create a name there was
 * already checked for the temporary one.
 */
static int begin_rename(struct batch *batch, struct batch_slot *slot)
{
    const struct capstan_batch_file *file = slot->file;
    uint64_t victim = file->stat.ino, only = 0;
    const struct cli_name from = {.parent = file->dir,
                                  .text = file->temporary,
                                  .len = strlen(file->temporary)};
    struct cli_name name;
    int rc = victim != 0 ? name_to_remove(batch, slot, &name, &only)
                         : batch_name(batch, slot, file->name, &name);

    slot->inode.ino = file->staged;
    slot->call = (struct cli_call){
        .target = cli_name_owner(batch->session, &name),
        .opcode = PROTO_OP_rename,
        .req.rename = {.parent = name.parent,
                       .text = cli_text(&name),
                       .from_parent = name.parent,
                       .from_text = cli_text(&from),
                       .ino = file->staged,
                       .type = INODE_FILE,
                       .flags = cli_source_flags(batch->session, &from),
                       .victim = victim != 0 ? victim : PROTO_INO_NONE}};
    return rc == 0 && (file->staged == 0 || (only != 0 && only != victim))
               ? -EAGAIN
               : rc;
}

/*
 * Rename, then sync. If the sync fails, the file may have either name, so
 * `staged` stays set.
 */
int capstan_batch_publish(struct capstan_session *session,
                          struct capstan_batch_file *files, size_t count)
{
    struct batch batch;

    batch_init(&batch, session, files, count);
    batch_round(&batch, begin_rename, end_change);
    batch_sync_names(&batch);
    for (size_t i = 0; i < batch.count; i++)
        if (batch.slots[i].file->rc == 0)
            batch.slots[i].file->staged = 0;
    return batch_fini(&batch);
}

/*
 * Clone.
 */

static int begin_sealing(struct batch *batch, struct batch_slot *slot)
{
    uint64_t ino = slot->file->stat.ino;
    int rc = batch_ask_home(batch, slot, ino, PROTO_OP_tier_set);

    slot->call.req.tier_set =
        (struct proto_req_tier_set){.ino = ino, .what = PROTO_TIER_BEGIN_SEAL};
    return rc;
}

static int end_sealing(struct batch *batch, struct batch_slot *slot, int rc)
{
    if (rc != 0)
        return rc;
    slot->inode = slot->call.rep.tier_set.inode;
    slot->is_due = !inode_is_sealed(&slot->inode);
    return slot->is_due && layout_columns(&slot->inode.layout) != 1 ? -EAGAIN
                                                                    : 0;
}

static bool is_due_at(const struct batch_slot *slot, uint16_t home)
{
    return slot->is_due && slot->file->rc == 0 &&
           ino_target(slot->inode.ino) == home;
}

/* Ask each home, by the first of its files, whether one of its copies is away. */
static int begin_verify(struct batch *batch, struct batch_slot *slot)
{
    const struct batch_slot *first = batch->slots;
    int rc;

    while (first < slot && !is_due_at(first, ino_target(slot->inode.ino)))
        first++;
    if (!slot->is_due || first < slot)
        return BATCH_SKIP;
    rc = batch_ask_home(batch, slot, slot->inode.ino, PROTO_OP_obj_verify);
    slot->call.req.obj_verify.ino = slot->inode.ino;
    return rc;
}

/* If so, leave all its files to the single call, which checks each. */
static int end_verify(struct batch *batch, struct batch_slot *slot, int rc)
{
    if (rc == 0 && slot->call.rep.obj_verify.away.len == 0)
        return 0;
    for (size_t i = 0; i < batch->count; i++)
        if (is_due_at(&batch->slots[i], ino_target(slot->inode.ino)))
            batch->slots[i].file->rc = -EAGAIN;
    return rc != 0 ? rc : -EAGAIN;
}

static int begin_column(struct batch *batch, struct batch_slot *slot)
{
    int rc = slot->is_due ? batch_ask_home(batch, slot, slot->inode.ino,
                                           PROTO_OP_obj_state)
                          : BATCH_SKIP;

    slot->call.req.obj_state =
        (struct proto_req_obj_state){.ino = slot->inode.ino,
                                     .mark = PROTO_MARK_SEAL,
                                     .turn = slot->inode.turn};
    return rc == 0 && slot->call.target != slot->inode.layout.targets[0]
               ? -EAGAIN
               : rc;
}

static int begin_sealed(struct batch *batch, struct batch_slot *slot)
{
    const struct proto_rep_obj_state column = slot->call.rep.obj_state;
    int rc = slot->is_due ? batch_ask_home(batch, slot, slot->inode.ino,
                                           PROTO_OP_tier_set)
                          : BATCH_SKIP;

    slot->call.req.tier_set =
        (struct proto_req_tier_set){.ino = slot->inode.ino,
                                    .what = PROTO_TIER_END_SEAL,
                                    .turn = slot->inode.turn,
                                    .size = column.size,
                                    .time_ns = column.mtime_ns};
    return rc;
}

static int begin_link(struct batch *batch, struct batch_slot *slot)
{
    struct capstan_session *session = batch->session;
    struct cli_name name;
    struct inode dir;
    int rc = batch_name(batch, slot, slot->file->name, &name);

    slot->call = (struct cli_call){.target = cli_name_owner(session, &name),
                                   .opcode = PROTO_OP_link,
                                   .req.link = {name.parent, cli_text(&name),
                                                slot->inode.ino, INODE_FILE}};
    return rc != 0 ? rc
                   : cli_may_insert(session, &name, cli_deadline(session),
                                    name.text, &dir);
}

int capstan_batch_clone(struct capstan_session *session,
                        struct capstan_batch_file *files, size_t count)
{
    struct batch batch;

    batch_init(&batch, session, files, count);
    batch_round(&batch, begin_sealing, end_sealing);
    batch_round(&batch, begin_verify, end_verify);
    batch_round(&batch, begin_column, NULL);
    batch_round(&batch, begin_sealed, NULL);
    batch_round(&batch, begin_link, end_change);
    batch_sync_names(&batch);
    return batch_fini(&batch);
}
