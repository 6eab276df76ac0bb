/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: a listing has the sizes of stuffed and sealed files. For the
 * other files, ROUND_MAX at a time:
 *
 *   1. GETATTR fetches the inodes that other targets keep.
 *   2. OBJ_STAT asks the columns of the expected last byte and of the byte behind
 *      it. That is one request at most for nearly every file, whatever its width.
 *
 * Possible failure modes are: a request fails, or a file ends elsewhere than
 * expected. Then capstan_stat() finds that file's size, or names the cause.
 */
#include "client/files/names.h"

#pragma GCC visibility push(default)
#include <capstan/scan.h>
#pragma GCC visibility pop

#include "base/mem.h"
#include "client/files/dir.h"
#include "client/io/open_file.h"
#include "client/paths/lookup.h"
#include "client/tier/tier.h"

#include <stdio.h>

constexpr unsigned ROUND_MAX = 128;

struct query {
    struct cli_found found;
    uint64_t expected;
    bool is_found;
    unsigned columns[2], ncolumns; /* those that are asked */
    char name[NAME_LEN_MAX + 1];
};

struct scan {
    struct capstan_session *session;
    const char *path;
    capstan_dir_scan_fn *each;
    void *ctx;
    struct query *round;
    struct cli_call *calls; /* two for each query */
    unsigned count;
};

static int tell(const struct scan *scan, const char *name,
                const struct capstan_stat *stat, bool is_absent)
{
    if (stat->type == CAPSTAN_DIRECTORY)
        return (int)scan->each(scan->ctx, name, stat->ino, 0, 0);
    if (stat->type != CAPSTAN_FILE)
        return 0;
    return (int)scan->each(scan->ctx, name, 0, (int64_t)stat->size,
                           is_absent ? INT64_MIN : stat->mtime_ns);
}

static int tell_by_name(const struct scan *scan, const char *name)
{
    struct capstan_stat stat;
    char *path;
    int rc;

    if (asprintf(&path, "%s/%s", scan->path, name) < 0)
        return cli_fail(scan->session, -ENOMEM, "list %s", scan->path);
    rc = capstan_stat(scan->session, path, &stat);
    free(path);
    if (rc == -ENOENT || rc == -ENOTDIR || rc == -ELOOP || rc == -EACCES)
        return 0;
    return rc == 0 ? tell(scan, name, &stat, false) : rc;
}

/* Step 1. */
static void find_inodes(const struct scan *scan)
{
    struct capstan_session *session = scan->session;
    uint64_t deadline_ns = cli_deadline(session);
    struct cli_call *call = scan->calls;

    for (struct query *at = scan->round; at < scan->round + scan->count; at++) {
        uint64_t ino = at->found.inode.ino;

        if (at->is_found || !cli_has_home(session, ino))
            continue;
        *call = (struct cli_call){.target = cli_home(session, ino),
                                  .opcode = PROTO_OP_getattr,
                                  .req.getattr.ino = ino};
        cli_call_start(session, call++, deadline_ns);
    }
    cli_calls_wait(session, scan->calls, (unsigned)(call - scan->calls),
                   deadline_ns, nullptr);
    call = scan->calls;
    for (struct query *at = scan->round; at < scan->round + scan->count; at++) {
        const struct proto_rep_getattr *rep = &call->rep.getattr;

        if (at->is_found || !cli_has_home(session, at->found.inode.ino) ||
            call++->rc != 0)
            continue;
        at->found.inode = rep->inode;
        at->found.object_size = rep->object_size;
        at->found.object_mtime_ns = rep->object_mtime_ns;
        at->is_found = true;
    }
}

/* Choose the columns to ask. The inode's home has told of column 0. */
static void choose_columns(struct capstan_session *session, struct query *query)
{
    const struct inode *inode = &query->found.inode;
    const struct layout *layout = &inode->layout;

    query->ncolumns = 0;
    if (!query->is_found || inode->type != INODE_FILE || layout->width == 0 ||
        layout->stripe_size == 0 || cli_layout_known(session, layout) != 0) {
        query->is_found = false;
        return;
    }
    for (uint64_t byte = query->expected - (query->expected > 0);
         !inode_is_sealed(inode) && byte <= query->expected; byte++) {
        unsigned column =
            (unsigned)(byte / layout->stripe_size % layout_columns(layout));

        if (column > 0 && column < layout_used(layout) &&
            (query->ncolumns == 0 || query->columns[0] != column))
            query->columns[query->ncolumns++] = column;
    }
}

/* Step 2. */
static void ask_columns(const struct scan *scan)
{
    uint64_t deadline_ns = cli_deadline(scan->session);
    struct cli_call *call = scan->calls;

    for (struct query *at = scan->round; at < scan->round + scan->count; at++) {
        const struct inode *inode = &at->found.inode;

        choose_columns(scan->session, at);
        for (unsigned i = 0; i < at->ncolumns; i++) {
            *call = (struct cli_call){.target =
                                          inode->layout.targets[at->columns[i]],
                                      .opcode = PROTO_OP_obj_stat,
                                      .req.obj_stat.ino = inode->ino};
            cli_call_start(scan->session, call++, deadline_ns);
        }
    }
    cli_calls_wait(scan->session, scan->calls, (unsigned)(call - scan->calls),
                   deadline_ns, nullptr);
}

/* @param calls  those of the query's columns. */
static int tell_answer(const struct scan *scan, const struct query *query,
                       const struct cli_call *calls)
{
    const struct inode *inode = &query->found.inode;
    const struct layout *layout = &inode->layout;
    struct capstan_stat stat;

    if (!query->is_found)
        return tell_by_name(scan, query->name);
    cli_stat_quick(&stat, &query->found);
    if (!stat.is_partial)
        return tell(scan, query->name, &stat,
                    cli_state(inode) == CAPSTAN_ABSENT);
    stat.size = layout_file_end(layout->stripe_size, layout->width, 0,
                                query->found.object_size);
    for (unsigned i = 0; i < query->ncolumns; i++) {
        const struct proto_rep_obj_stat *rep = &calls[i].rep.obj_stat;
        uint64_t end;

        if (calls[i].rc != 0)
            return tell_by_name(scan, query->name);
        end = layout_file_end(layout->stripe_size, layout->width,
                              query->columns[i], rep->size);
        if (end > stat.size)
            stat.size = end;
        if ((int64_t)rep->mtime_ns > stat.mtime_ns)
            stat.mtime_ns = (int64_t)rep->mtime_ns;
    }
    return stat.size == query->expected ? tell(scan, query->name, &stat, false)
                                        : tell_by_name(scan, query->name);
}

static int end_round(struct scan *scan)
{
    const struct cli_call *calls = scan->calls;
    int rc = 0;

    if (scan->count == 0)
        return 0;
    find_inodes(scan);
    ask_columns(scan);
    for (unsigned i = 0; rc == 0 && i < scan->count; i++) {
        rc = tell_answer(scan, &scan->round[i], calls);
        calls += scan->round[i].ncolumns;
    }
    scan->count = 0;
    return rc;
}

static int queue(struct scan *scan, const struct capstan_dirent *entry,
                 const struct cli_found *found, uint64_t expected)
{
    struct query *query;

    if (scan->round == nullptr) {
        scan->round = mem_calloc(ROUND_MAX, sizeof(*scan->round));
        scan->calls = mem_calloc(2 * ROUND_MAX, sizeof(*scan->calls));
    }
    if (scan->round == nullptr || scan->calls == nullptr)
        return cli_fail(scan->session, -ENOMEM, "list %s", scan->path);
    query = &scan->round[scan->count++];
    query->expected = expected;
    query->is_found = found != nullptr;
    if (found != nullptr)
        query->found = *found;
    query->found.inode.ino = entry->stat.ino;
    snprintf(query->name, sizeof(query->name), "%s", entry->name);
    return scan->count == ROUND_MAX ? end_round(scan) : 0;
}

static int take(struct scan *scan, const struct capstan_dir *dir,
                const struct capstan_dirent *entry)
{
    int64_t rc;

    if (entry->stat.type == CAPSTAN_SYMLINK)
        return tell_by_name(scan, entry->name);
    if (entry->has_size || entry->stat.type != CAPSTAN_FILE)
        return tell(scan, entry->name, &entry->stat,
                    capstan_dir_state(dir) == CAPSTAN_ABSENT);
    rc = scan->each(scan->ctx, entry->name, 0, -1, 0);
    return rc > 0 ? queue(scan, entry, cli_dir_found(dir), (uint64_t)rc - 1)
                  : (int)rc;
}

int capstan_dir_scan(struct capstan_session *session, const char *path,
                     capstan_dir_scan_fn *each, void *ctx)
{
    struct scan scan = {
        .session = session, .path = path, .each = each, .ctx = ctx};
    struct capstan_dirent entry;
    struct capstan_dir *dir;
    int rc = capstan_dir_open(session, path, &dir), end = 0;

    if (rc != 0)
        return rc;
    rc = (int)each(ctx, ".", capstan_dir_ino(dir), 0, 0);
    while (rc == 0 && (end = capstan_dir_read(dir, &entry)) == 0)
        rc = take(&scan, dir, &entry);
    if (rc == 0)
        rc = end == -ENOENT ? end_round(&scan) : end;
    capstan_dir_close(&dir);
    free(scan.round);
    free(scan.calls);
    return rc;
}
