/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Write marks (server/data/write_marks.h). OBJ_WRITES goes to all columns, also
 * to those that the file does not use yet.
 */
#pragma GCC visibility push(default)
#include <capstan/commit.h>
#pragma GCC visibility pop

#include "base/mem.h"
#include "client/files/file.h"
#include "client/files/names.h"
#include "client/io/open_file.h"

#include <stdlib.h>

#define RANGES 4 /* in a reply */

/* @param calls_out  one for each column, owned, also after a failure. */
static int ask(struct capstan_file *file, uint64_t mark,
               enum proto_write_mark how, struct cli_call **calls_out)
{
    struct capstan_session *session = file->session;
    unsigned columns = layout_columns(&file->inode.layout);
    struct cli_call *calls, *failed;
    uint64_t deadline_ns;
    int rc = cli_enter(session);

    *calls_out = calls = rc == 0 ? mem_calloc(columns, sizeof(*calls)) : NULL;
    if (calls == NULL)
        return rc != 0 ? rc
                       : cli_fail(session, -ENOMEM, "mark of %s", file->path);
    deadline_ns = cli_deadline(session);
    for (unsigned i = 0; i < columns; i++) {
        calls[i].target = file->inode.layout.targets[i];
        calls[i].opcode = PROTO_OP_obj_writes;
        calls[i].req.obj_writes =
            (struct proto_req_obj_writes){file->inode.ino, mark, how};
        cli_call_start(session, &calls[i], deadline_ns);
    }
    rc = cli_calls_wait(session, calls, columns, deadline_ns, &failed);
    return rc == 0 ? 0 : cli_call_fail(session, failed, file->path);
}

static int tell(struct capstan_file *file, uint64_t mark,
                enum proto_write_mark how)
{
    struct cli_call *calls;
    int rc = ask(file, mark, how, &calls);

    free(calls);
    return rc;
}

int capstan_write_mark_set(struct capstan_file *file, uint64_t mark)
{
    return tell(file, mark, PROTO_WRITES_SET);
}

int capstan_write_mark_drop(struct capstan_file *file, uint64_t mark)
{
    return tell(file, mark, PROTO_WRITES_DROP);
}

/* The file's offset behind a column's first `size` bytes. */
static uint64_t file_end(const struct layout *layout, unsigned column,
                         uint64_t size)
{
    unsigned columns = layout_columns(layout);

    return size > INT64_MAX / columns
               ? UINT64_MAX
               : layout_file_end(layout->stripe_size, columns, column, size);
}

static int by_begin(const void *a_p, const void *b_p)
{
    const struct capstan_byte_range *a = a_p, *b = b_p;

    return (a->begin > b->begin) - (a->begin < b->begin);
}

int capstan_write_mark_get(struct capstan_file *file, uint64_t mark,
                           struct capstan_byte_range **ranges_out,
                           size_t *count_out)
{
    const struct layout *layout = &file->inode.layout;
    unsigned columns = layout_columns(layout);
    struct capstan_byte_range *ranges = NULL;
    struct cli_call *calls;
    size_t count = 0;
    int rc = ask(file, mark, PROTO_WRITES_GET, &calls);

    if (rc == 0 &&
        (ranges = mem_calloc(columns, RANGES * sizeof(*ranges))) == NULL)
        rc = cli_fail(file->session, -ENOMEM, "mark of %s", file->path);
    for (unsigned i = 0; ranges != NULL && rc == 0 && i < columns; i++) {
        const struct proto_rep_obj_writes *rep = &calls[i].rep.obj_writes;
        const struct capstan_byte_range all[RANGES] = {
            {rep->begin0, rep->end0},
            {rep->begin1, rep->end1},
            {rep->begin2, rep->end2},
            {rep->begin3, rep->end3}};

        if (!rep->is_known)
            rc = cli_fail(file->session, -ENODATA, "mark of %s", file->path);
        for (unsigned k = 0; k < RANGES && all[k].begin < all[k].end; k++)
            ranges[count++] = (struct capstan_byte_range){
                file_end(layout, i, all[k].begin + 1) - 1,
                file_end(layout, i, all[k].end)};
    }
    free(calls);
    if (rc != 0 || ranges == NULL) {
        free(ranges);
        return rc;
    }
    qsort(ranges, count, sizeof(*ranges), by_begin);
    *ranges_out = ranges;
    *count_out = count;
    return 0;
}
