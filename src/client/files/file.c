/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Open files: everything but opening, reading and writing.
 *
 * The happy path: size, truncate and sync ask the inode's home, since another
 * client may have marked the file striped meanwhile, and then every column at
 * once.
 *
 * Possible failure modes are: the file was removed (its inode is gone:
 * -ESTALE); one column fails (the others were done; the caller may repeat: all
 * these operations are idempotent).
 */
#include "client/files/file.h"

#include "base/mem.h"
#include "client/io/coded_file.h"
#include "client/files/lock.h"
#include "client/files/names.h"
#include "client/files/orphans.h"
#include "client/io/first_write.h"
#include "client/io/io.h"
#include "client/io/blocks.h"
#include "client/io/readahead.h"
#include "client/io/thaw.h"
#include "client/io/unsynced.h"
#include "client/session/call.h"
#include "client/session/passes.h"

#include <capstan/inode.h>

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <utlist.h>

void cli_files_abandon(struct capstan_session *session)
{
    struct capstan_file *file, *next;

    DL_FOREACH_SAFE(session->files, file, next)
    {
        DL_DELETE(session->files, file);
        passes_let_go(session->passes, file->inode.ino);
        coded_file_end(file);
        free(file->readahead);
        free(file);
    }
}

int capstan_file_close(struct capstan_file **file_p)
{
    struct capstan_file *file = *file_p;
    struct capstan_session *session;
    int rc;

    if (file == NULL)
        return 0;
    session = file->session;
    *file_p = NULL;
    rc = cli_enter(session);
    blocks_close(file);
    while (rc == 0 && file->active > 0)
        cli_turn(session, cli_deadline(session));
    if (rc == 0)
        cli_locks_abandon(session, file);
    first_write_close(file);
    if (rc == 0 && file->is_dirty && !(file->flags & CAPSTAN_OPEN_NOSYNC))
        rc = capstan_file_sync(file);
    /* With NOSYNC, another opening may have repeated the write. */
    if (rc == 0 && file->gap != 0 &&
        (file->is_announced || !(file->flags & CAPSTAN_OPEN_NOSYNC)))
        capstan_writing_fail(session, file->inode.ino);
    else if (rc == 0 && file->is_announced)
        capstan_writing_finish(session, file->inode.ino);
    if (rc == -ESTALE) /* removed while open: nothing to keep */
        rc = 0;
    blocks_close(file); /* those of transfers that have started meanwhile */
    if (file->coded != NULL)
        coded_file_end(file);
    DL_DELETE(session->files, file);
    if (cli_is_ours(session))
        cli_hold_end(file);
    passes_let_go(session->passes, file->inode.ino);
    free(file->readahead);
    free(file);
    return rc;
}

int capstan_file_size(struct capstan_file *file, uint64_t *size_out)
{
    struct capstan_session *session = file->session;
    struct cli_size size = {.ino = file->inode.ino};
    int rc = cli_enter(session);

    if (rc == 0)
        rc = cli_size_run(session, &size, cli_deadline(session), file->path);
    if (rc != 0)
        return rc;
    file->inode = size.inode;
    *size_out = size.size;
    return 0;
}

static int use_columns(struct capstan_session *session, struct inode *inode,
                       unsigned count, uint64_t deadline_ns, const char *what)
{
    struct cli_call call;

    cli_columns_start(session, inode->ino, count, deadline_ns, &call);
    cli_calls_wait(session, &call, 1, deadline_ns, NULL);
    cli_columns_step(&call, &inode->layout);
    return call.rc != 0 ? cli_call_fail(session, &call, what) : 0;
}

/* What all columns are asked: obj_sync, obj_truncate to each one's part of
 * `size`, or obj_allocate of its part of what lies between `from` and `size`.
 */
struct ask {
    uint16_t opcode;
    bool keeps_size;
    uint64_t from;
    uint64_t size;
};

static uint64_t column_size(const struct layout *layout, unsigned column,
                            uint64_t size)
{
    return layout_object_size(layout->stripe_size, layout_columns(layout),
                              column, size);
}

static void column_init(const struct inode *inode, unsigned column,
                        const struct ask *ask, struct cli_call *call)
{
    const struct layout *layout = &inode->layout;
    uint64_t from = column_size(layout, column, ask->from);
    uint64_t size = column_size(layout, column, ask->size);

    call->target = layout->targets[column];
    call->opcode = ask->opcode;
    if (ask->opcode == PROTO_OP_obj_sync)
        call->req.obj_sync.ino = inode->ino;
    else if (ask->opcode == PROTO_OP_obj_truncate)
        call->req.obj_truncate =
            (struct proto_req_obj_truncate){inode->ino, size, PROTO_RESIZE};
    else
        call->req.obj_allocate = (struct proto_req_obj_allocate){
            inode->ino, from, size - from, ask->keeps_size};
}

/* What the answers of n columns say of the changes in `unsynced`, which were
 * those of `before` when the columns were asked. */
static void note_answers(struct capstan_unsynced *unsynced,
                         const struct capstan_unsynced *before,
                         const struct ask *ask, const struct cli_call *calls,
                         unsigned n)
{
    for (unsigned i = 0; i < n; i++) {
        uint64_t epoch = calls[i].rpc.epoch;

        if (calls[i].rc != 0)
            continue;
        if (ask->opcode == PROTO_OP_obj_sync)
            cli_unsynced_settle(unsynced, i, before, epoch);
        else if (ask->opcode == PROTO_OP_obj_truncate && ask->size == 0)
            cli_unsynced_cut(unsynced, i, epoch);
        else
            cli_unsynced_note(unsynced, i, epoch);
    }
}

/* Ask every column that holds bytes at once. */
static int ask_columns(struct capstan_session *session,
                       const struct inode *inode,
                       struct capstan_unsynced *unsynced, const struct ask *ask,
                       uint64_t deadline_ns, const char *what)
{
    const struct capstan_unsynced before = cli_unsynced_look(unsynced);
    unsigned n = layout_used(&inode->layout);
    struct cli_call *calls = mem_calloc(n, sizeof(*calls));
    struct cli_call *failed;
    unsigned i;
    int rc;

    if (calls == NULL)
        return cli_fail(session, -ENOMEM, "%s", what);
    if (ask->opcode == PROTO_OP_obj_truncate && cli_journal_has_steps(session))
        n = cli_journal_columns(session->journal, n);
    for (i = 0; i < n; i++) {
        column_init(inode, i, ask, &calls[i]);
        cli_call_start(session, &calls[i], deadline_ns);
    }
    rc = cli_calls_wait(session, calls, n, deadline_ns, &failed);
    if (rc != 0)
        cli_call_fail(session, failed, what);
    note_answers(unsynced, &before, ask, calls, n);
    free(calls);
    return rc;
}

static int resize(struct capstan_session *session, struct inode *inode,
                  struct capstan_unsynced *unsynced, const struct ask *ask,
                  uint64_t deadline_ns, const char *what)
{
    unsigned needed = layout_needed(&inode->layout, ask->size);
    int rc = 0;

    if (needed > layout_used(&inode->layout))
        rc = use_columns(session, inode, needed, deadline_ns, what);
    if (rc == 0)
        rc = ask_columns(session, inode, unsynced, ask, deadline_ns, what);
    readahead_drop(session, inode->ino);
    return rc;
}

int cli_resize(struct capstan_session *session, struct inode *inode,
               uint64_t size, uint64_t deadline_ns, const char *what)
{
    const struct ask ask = {.opcode = PROTO_OP_obj_truncate, .size = size};

    return resize(session, inode, NULL, &ask, deadline_ns, what);
}

static int change_size(struct capstan_file *file, const struct ask *ask,
                       const char *what)
{
    struct capstan_session *session = file->session;
    bool is_emptying = ask->opcode == PROTO_OP_obj_truncate && ask->size == 0;
    unsigned tries = 0;
    int rc = cli_enter(session);

    if (rc != 0)
        return rc;
    if (!(file->flags & CAPSTAN_OPEN_WRITE))
        return cli_fail(session, -EBADF, "%s %s", what, file->path);
    if (ask->size > INT64_MAX)
        return cli_fail(session, -EFBIG, "%s %s", what, file->path);
    do {
        uint64_t deadline = cli_deadline(session);

        rc = cli_touch(session, file->inode.ino, deadline, file->path,
                       &file->inode);
        if (rc == 0)
            rc = resize(session, &file->inode, file->unsynced, ask, deadline,
                        file->path);
    } while (++tries < THAW_TRIES &&
             cli_thaw_refused(session, file->inode.ino, is_emptying, file->path,
                              &rc));
    if (rc == 0)
        file->is_dirty = true;
    if (rc == 0 && ask->opcode == PROTO_OP_obj_truncate)
        write_gap_truncate(&file->gap, ask->size);
    else if (rc == -ENOSPC && !ask->keeps_size)
        write_gap_note(&file->gap, ask->from, ask->from + 1, rc);
    first_write_note_change(file);
    return rc;
}

int capstan_file_truncate(struct capstan_file *file, uint64_t size)
{
    const struct ask ask = {.opcode = PROTO_OP_obj_truncate, .size = size};

    return change_size(file, &ask, "truncate");
}

int capstan_file_allocate(struct capstan_file *file, uint64_t offset,
                          uint64_t length, unsigned flags)
{
    const struct ask ask = {
        .opcode = PROTO_OP_obj_allocate,
        .keeps_size = (flags & CAPSTAN_ALLOCATE_KEEP_SIZE) != 0,
        .from = offset,
        .size = length > UINT64_MAX - offset ? UINT64_MAX : offset + length,
    };

    if ((flags & ~(unsigned)CAPSTAN_ALLOCATE_KEEP_SIZE) != 0)
        return -EINVAL;
    return change_size(file, &ask, "allocate");
}

/*
 * Syncing.
 */

static const struct ask sync_ask = {.opcode = PROTO_OP_obj_sync};

static int fail_lost(struct capstan_file *file, uint16_t target)
{
    char text[CLI_TARGET_TEXT_MAX];

    return cli_fail_said(file->session, -EIO,
                         "its machine was started anew after changes that had "
                         "not been synced: write the file anew",
                         "%s: %s", file->path,
                         cli_target_text(file->session, target, text));
}

/* The home's answer to a sync: a file that is gone was removed, unless its name
 * may have been lost. */
static int take_home(struct capstan_file *file, const struct cli_call *home)
{
    if (home->rc == -ESTALE &&
        cli_unsynced_home_lost(file->unsynced, home->rpc.epoch))
        return fail_lost(file, home->target);
    if (home->rc != 0)
        return home->rc;
    cli_unsynced_seen(file->unsynced, home->rpc.epoch);
    file->inode = home->rep.getattr.inode;
    return 0;
}

/* Ask for the layout as it is now, and at the same time the columns that we
 * know of to bring what they have to the device. */
static int refresh_and_sync(struct capstan_file *file, uint64_t deadline_ns,
                            const struct cli_pause *pause)
{
    const struct capstan_unsynced before = cli_unsynced_look(file->unsynced);
    struct capstan_session *session = file->session;
    unsigned n = layout_used(&file->inode.layout);
    struct cli_call *calls = mem_calloc(n + 1, sizeof(*calls));
    struct cli_call *failed;
    int rc;

    if (calls == NULL)
        return cli_fail(session, -ENOMEM, "%s", file->path);
    calls[0].target = cli_home(session, file->inode.ino);
    calls[0].opcode = PROTO_OP_getattr;
    calls[0].req.getattr.ino = file->inode.ino;
    for (unsigned i = 0; i < n; i++)
        column_init(&file->inode, i, &sync_ask, &calls[i + 1]);
    rpc_set_burst(session->rpc, true); /* the home's two travel together */
    for (unsigned i = 0; i <= n; i++)
        cli_call_start(session, &calls[i], deadline_ns);
    rpc_set_burst(session->rpc, false);
    for (unsigned i = 0; pause != NULL && i <= n; i++)
        while (!calls[i].is_done) /* rpc ends it by its deadline */
            pause->turn(pause->ctx, session);
    rc = cli_calls_wait(session, calls, n + 1, deadline_ns, &failed);
    if (rc != 0)
        cli_call_fail(session, failed, file->path);
    note_answers(file->unsynced, &before, &sync_ask, calls + 1, n);
    if (rc == 0 || failed == calls)
        rc = take_home(file, calls);
    free(calls);
    return rc;
}

void capstan_file_set_caller(struct capstan_file *file,
                             const struct capstan_caller *caller)
{
    file->caller = *caller;
    file->has_caller = true;
}

int capstan_file_sync(struct capstan_file *file)
{
    return cli_file_sync(file, NULL);
}

/* Another client may have given the file more columns: then once more. */
int cli_file_sync(struct capstan_file *file, const struct cli_pause *pause)
{
    struct capstan_session *session = file->session;
    uint64_t deadline = cli_deadline(session);
    unsigned ncolumns = layout_used(&file->inode.layout), lost;
    bool was_dirty = file->is_dirty;
    int rc = cli_enter(session);

    first_write_note_change(file);
    file->is_dirty = false; /* a write that ends meanwhile sets it again */
    if (rc == 0)
        rc = refresh_and_sync(file, deadline, pause);
    if (rc == 0 && layout_used(&file->inode.layout) > ncolumns)
        rc = ask_columns(session, &file->inode, file->unsynced, &sync_ask,
                         deadline, file->path);
    ncolumns = layout_used(&file->inode.layout);
    lost = cli_unsynced_lost(file->unsynced, ncolumns);
    if (rc == 0 && lost < ncolumns)
        rc = fail_lost(file, file->inode.layout.targets[lost]);
    file->is_dirty |= rc != 0 && was_dirty;
    return rc;
}

uint64_t capstan_file_ino(const struct capstan_file *file)
{
    return file->inode.ino;
}

void capstan_file_traffic(const struct capstan_file *file,
                          struct capstan_file_traffic *traffic_out)
{
    *traffic_out = file->traffic;
}

void capstan_file_layout(const struct capstan_file *file,
                         struct capstan_file_layout *layout_out)
{
    const struct layout *layout = &file->inode.layout;

    layout_out->stripe_size = layout->stripe_size;
    layout_out->width = layout->width;
    layout_out->is_striped = layout->is_striped;
    layout_out->targets = layout->targets;
}
