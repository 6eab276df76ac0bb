/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: a listing has the sizes of stuffed and sealed files. The size
 * queries of the others go out together, ROUND_MAX at a time.
 *
 * Possible failure modes are: a query fails, or is not answered in time. Then
 * capstan_stat() deals with that file, or names the cause.
 */
#include "client/files/names.h"

#pragma GCC visibility push(default)
#include <capstan/scan.h>
#pragma GCC visibility pop

#include "base/mem.h"
#include "client/io/size.h"
#include "client/tier/tier.h"

#include <stdio.h>

constexpr unsigned ROUND_MAX = 128;

struct query {
    struct cli_size size;
    bool is_done;
    char name[NAME_LEN_MAX + 1];
};

struct scan {
    struct capstan_session *session;
    const char *path;
    capstan_dir_scan_fn *each;
    void *ctx;
    struct query *round;
    unsigned count;
};

static int tell(const struct scan *scan, const char *name,
                const struct capstan_stat *stat, bool is_absent)
{
    if (stat->type == CAPSTAN_DIRECTORY)
        return scan->each(scan->ctx, name, stat->ino, 0, 0);
    if (stat->type != CAPSTAN_FILE)
        return 0;
    return scan->each(scan->ctx, name, 0, (int64_t)stat->size,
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

static void ask_round(const struct scan *scan)
{
    struct capstan_session *session = scan->session;
    uint64_t deadline_ns = cli_deadline(session);
    unsigned left = scan->count;

    for (unsigned i = 0; i < scan->count; i++)
        cli_size_start(session, &scan->round[i].size, deadline_ns);
    while (left > 0 && clock_now(session->clock) <= deadline_ns) {
        for (unsigned i = 0; i < scan->count; i++) {
            struct query *query = &scan->round[i];

            if (!query->is_done && cli_size_step(session, &query->size)) {
                query->is_done = true;
                left--;
            }
        }
        if (left > 0)
            cli_turn(session, deadline_ns);
    }
    for (unsigned i = 0; i < scan->count; i++)
        cli_size_stop(session, &scan->round[i].size);
}

static int end_round(struct scan *scan)
{
    int rc = 0;

    ask_round(scan);
    for (unsigned i = 0; rc == 0 && i < scan->count; i++) {
        const struct query *query = &scan->round[i];
        struct capstan_stat stat;

        if (query->is_done && query->size.rc == 0) {
            cli_stat_whole(&stat, &query->size);
            rc = tell(scan, query->name, &stat,
                      cli_state(&query->size.inode) == CAPSTAN_ABSENT);
        } else {
            rc = tell_by_name(scan, query->name);
        }
    }
    scan->count = 0;
    return rc;
}

static int queue(struct scan *scan, const struct capstan_dirent *entry)
{
    struct query *query;

    if (scan->round == nullptr &&
        (scan->round = mem_calloc(ROUND_MAX, sizeof(*query))) == nullptr)
        return cli_fail(scan->session, -ENOMEM, "list %s", scan->path);
    query = &scan->round[scan->count++];
    *query = (struct query){.size.ino = entry->stat.ino};
    snprintf(query->name, sizeof(query->name), "%s", entry->name);
    return scan->count == ROUND_MAX ? end_round(scan) : 0;
}

static int take(struct scan *scan, const struct capstan_dir *dir,
                const struct capstan_dirent *entry)
{
    int rc;

    if (entry->stat.type == CAPSTAN_SYMLINK)
        return tell_by_name(scan, entry->name);
    if (entry->has_size || entry->stat.type != CAPSTAN_FILE)
        return tell(scan, entry->name, &entry->stat,
                    capstan_dir_state(dir) == CAPSTAN_ABSENT);
    rc = scan->each(scan->ctx, entry->name, 0, -1, 0);
    return rc > 0 ? queue(scan, entry) : rc;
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
    rc = each(ctx, ".", capstan_dir_ino(dir), 0, 0);
    while (rc == 0 && (end = capstan_dir_read(dir, &entry)) == 0)
        rc = take(&scan, dir, &entry);
    if (rc == 0)
        rc = end == -ENOENT ? end_round(&scan) : end;
    capstan_dir_close(&dir);
    free(scan.round);
    return rc;
}
