/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * TRASH_LIST lists a directory's removed names; TRASH_STAT describes one.
 *
 * The happy path: the notes of a directory are read in order of time. A note
 * whose inode is kept here is completed from its trash record, or left out if
 * the name has come back. For the others the client asks the home by TRASH_STAT.
 *
 * Seeing removed names takes the right to remove them, since this target does not
 * know the directory's mode at the removal. Otherwise, making a directory public
 * would show all that was removed from it. Making it writable for others does so.
 *
 * Possible failure modes are: a damaged record (its note is listed as kept
 * elsewhere, so that TRASH_STAT reports it); two requests for extended attributes
 * at once (busy, later).
 */
#include "proto/trash.h"
#include "server/names/acls.h"
#include "server/trash/private.h"

#include <string.h>

#define LOOKS_MAX 16384u /* notes that one page passes */

struct page {
    struct names_task *task;
    struct names *names;
    struct wire_out out;
    unsigned nlooks;
};

/* Fill in an entry's flags, size and owner from a trashed inode. */
static void describe(const struct names_trashed *trashed,
                     struct proto_trash_entry *entry)
{
    const struct inode *inode = &trashed->inode;

    entry->owner = inode->uid;
    entry->size = inode->type == INODE_SYMLINK ? inode->special : trashed->size;
    if (inode_is_sealed(inode))
        entry->size = inode->size;
    if (inode->type != INODE_FILE || trashed->is_measured ||
        inode_is_sealed(inode))
        entry->flags |= PROTO_TRASH_SIZED;
    if (inode->state == INODE_ABSENT && !inode_is_coded(inode))
        entry->flags |= PROTO_TRASH_ABSENT;
}

static void add_entry(struct page *page, const struct names_note *note)
{
    const struct names_removal removal = {note->name.parent, note->removed_ns};
    struct proto_trash_entry entry = {
        .ino = note->ino,
        .removed_ns = note->removed_ns,
        .user = note->user,
        .type = (uint8_t)note->type,
        .flags = note->is_replaced ? PROTO_TRASH_REPLACED : 0,
        .len = (uint8_t)note->name.len,
        .text = note->name.text};
    struct names_trashed trashed;
    int rc = names_is_home(page->names, note->ino)
                 ? names_trash_get(page->names, note->ino, &removal, &trashed)
                 : -EXDEV;

    if (rc == -ENOENT)
        return;
    if (rc == 0)
        describe(&trashed, &entry);
    else
        entry.flags |= rc == -ESTALE ? PROTO_TRASH_GONE : PROTO_TRASH_AWAY;
    proto_trash_put(&page->out, &entry);
}

static bool add_note(void *ctx, const struct names_note *note)
{
    struct page *page = ctx;
    const struct proto_bytes *text = &page->task->request->body.trash_list.text;
    struct proto_rep_trash_list *rep = &page->task->rep.trash_list;

    if (page->nlooks++ == 0)
        rep->changed_ns = note->changed_ns;
    if (text->len == 0 || (text->len == note->name.len &&
                           memcmp(text->data, note->name.text, text->len) == 0))
        add_entry(page, note);
    rep->after_ns = note->removed_ns;
    rep->is_end = page->nlooks < LOOKS_MAX &&
                  page->out.end - page->out.at >= PROTO_TRASH_ENTRY_MAX;
    return rep->is_end;
}

static void run_list(struct names_op *op, struct names *names)
{
    struct names_task *task = (struct names_task *)op;
    const struct proto_req_trash_list *req = &task->request->body.trash_list;
    struct page page = {
        task, names, {task->data, task->data + sizeof(task->data)}, 0};
    struct names_dir_state state;

    op->rc = names_dir_get(names, req->dir, &state);
    if (op->rc != 0)
        return;
    task->rep.trash_list = (struct proto_rep_trash_list){
        .is_end = 1, .changed_ns = state.changed_ns};
    op->rc = names_notes(names, req->dir, req->after_ns, add_note, &page);
    task->rep.trash_list.entries =
        (struct proto_bytes){task->data, (uint32_t)(page.out.at - task->data)};
}

void op_trash_list(struct srv_target *target, struct rpc_request *request)
{
    static const struct names_plan plan = {.run = run_list,
                                           .done = names_task_finish};

    if (owns_directory(target, request->body.trash_list.dir))
        names_task_submit(target, request, &plan);
    else
        rpc_reply(request, -ESTALE, NULL, NULL);
}

static void run_stat(struct names_op *op, struct names *names)
{
    struct names_task *task = (struct names_task *)op;
    const struct proto_req_trash_stat *req = &task->request->body.trash_stat;
    const struct names_removal removal = {req->dir, req->removed_ns};
    struct proto_rep_trash_stat *rep = &task->rep.trash_stat;
    uint8_t *xattrs = task->target->trash->xattrs;
    struct proto_trash_entry entry = {.flags = 0};
    struct names_trashed trashed;
    size_t len = 0;

    op->rc = names_trash_get(names, req->ino, &removal, &trashed);
    if (op->rc != 0)
        return;
    describe(&trashed, &entry);
    if (req->wants_xattrs)
        op->rc = names_xattr_pack(names, req->ino, xattrs,
                                  PROTO_TRASH_XATTRS_MAX, &len);
    *rep = (struct proto_rep_trash_stat){
        trashed.inode, entry.size, entry.flags, {xattrs, (uint32_t)len}};
    if (req->wants_pass && !req->wants_xattrs)
        op->rc = acls_attach(task, names, &rep->inode, &rep->xattrs);
}

static void stat_done(struct names_op *op)
{
    struct names_task *task = (struct names_task *)op;

    if (!task->target->is_closing &&
        task->request->body.trash_stat.wants_xattrs)
        task->target->trash->is_sending_xattrs = false;
    names_task_finish(op);
}

void op_trash_stat(struct srv_target *target, struct rpc_request *request)
{
    static const struct names_plan plan = {.run = run_stat, .done = stat_done};
    const struct proto_req_trash_stat *req = &request->body.trash_stat;

    if (req->dir == 0 || !is_home(target, req->ino)) {
        rpc_reply(request, -ESTALE, NULL, NULL);
    } else if (req->wants_xattrs && target->trash->is_sending_xattrs) {
        rpc_reply(request, -ERR_BUSY, NULL, NULL);
    } else {
        target->trash->is_sending_xattrs |= req->wants_xattrs != 0;
        names_task_submit(target, request, &plan);
    }
}
