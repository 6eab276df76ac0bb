/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Reads and sets quotas. Each kind has a table of limits, followed by one of
 * usage. The index of a record is the uid, the gid, or a hash of the project's
 * inode number; that number itself is the third value of its limits.
 */
#include "client/upkeep/quota.h"

#include "base/hash.h"
#include "base/mem.h"
#include "client/io/open_file.h"
#include "proto/records.h"

#include <assert.h>
#include <stdio.h>
#include <string.h>

#define DEPTH_MAX 65536 /* of a walk up, which renames could prolong for ever */

static_assert(CAPSTAN_TABLE_GROUP_LIMITS == PROTO_GROUP_TABLES &&
                  CAPSTAN_TABLE_PROJECT_LIMITS == PROTO_PROJECT_TABLES,
              "servers decide who sees these");

struct records {
    struct capstan_record *all;
    size_t count, at;
};

struct capstan_record quota_record(const struct capstan_quota *quota,
                                   bool is_usage)
{
    const uint64_t *values = is_usage ? quota->used : quota->limit;
    struct capstan_record record = {CAPSTAN_TABLE_LIMITS + 2 * quota->kind +
                                        is_usage,
                                    (uint32_t)quota->id,
                                    {values[0], values[1]}};

    if (quota->kind == CAPSTAN_QUOTA_PROJECT) {
        record.index = (uint32_t)(hash_ino(quota->id) % CAPSTAN_RECORD_ALL);
        record.values[2] = values[0] != 0 || values[1] != 0 ? quota->id : 0;
    }
    return record;
}

static int compare_ids(const void *a, const void *b)
{
    const struct capstan_quota *x = a, *y = b;

    return (x->id > y->id) - (x->id < y->id);
}

static uint32_t next_index(const struct records *records)
{
    return records->at < records->count ? records->all[records->at].index
                                        : CAPSTAN_RECORD_ALL;
}

static const uint64_t *take(struct records *records, uint32_t index)
{
    static const uint64_t none[CAPSTAN_RECORD_VALUES];

    return next_index(records) == index && records->at < records->count
               ? records->all[records->at++].values
               : none;
}

/* Join limits and usage. Only users are listed without a limit. */
static void join(struct quota_table *table, enum capstan_quota_kind kind,
                 struct records *limits, struct records *usage)
{
    while (limits->at < limits->count || usage->at < usage->count) {
        uint32_t index = next_index(limits) < next_index(usage)
                             ? next_index(limits)
                             : next_index(usage);
        const uint64_t *most = take(limits, index), *used = take(usage, index);

        if (kind == CAPSTAN_QUOTA_USER || most[0] != 0 || most[1] != 0)
            table->all[table->count++] = (struct capstan_quota){
                kind,
                kind == CAPSTAN_QUOTA_PROJECT ? most[2] : index,
                {most[0], most[1]},
                {used[0], used[1]}};
    }
    qsort(table->all, table->count, sizeof(*table->all), compare_ids);
}

int quota_read(struct capstan_session *session, enum capstan_quota_kind kind,
               uint32_t index, struct quota_table *table_out)
{
    uint32_t first = CAPSTAN_TABLE_LIMITS + 2 * kind;
    struct records limits = {0}, usage = {0};
    int rc = (unsigned)kind < QUOTA_KINDS
                 ? capstan_records_get(session, first, index, &limits.all,
                                       &limits.count)
                 : cli_fail(session, -EINVAL, "kind of a quota");

    *table_out = (struct quota_table){0};
    if (rc == 0 && (limits.count > 0 || kind == CAPSTAN_QUOTA_USER))
        rc = capstan_records_get(session, first + 1, index, &usage.all,
                                 &usage.count);
    if (rc == 0 && mem_reserve(&table_out->all, &table_out->room,
                               limits.count + usage.count + 1,
                               sizeof(*table_out->all)) != 0)
        rc = cli_fail(session, -ENOMEM, "quota");
    if (rc == 0)
        join(table_out, kind, &limits, &usage);
    free(limits.all);
    free(usage.all);
    return rc;
}

int quota_parent(struct capstan_session *session, uint64_t ino,
                 uint64_t *parent_out)
{
    struct cli_call call = {.opcode = PROTO_OP_getattr,
                            .req.getattr = {.ino = ino}};
    int rc = cli_ask_home(session, ino, &call, "directory of a project");

    if (rc == 0)
        *parent_out =
            call.rep.getattr.inode.type == INODE_DIR && ino != INO_ROOT
                ? call.rep.getattr.inode.parent
                : 0;
    return rc;
}

/* Keep the projects that contain a directory, the innermost first. */
static int keep_enclosing(struct capstan_session *session, uint64_t ino,
                          struct quota_table *table)
{
    struct capstan_quota *all = table->all, found;
    size_t kept = 0;
    int rc = 0;

    for (unsigned depth = 0;
         rc == 0 && ino != 0 && kept < table->count && depth < DEPTH_MAX;
         depth++) {
        for (size_t i = kept; i < table->count; i++)
            if (all[i].id == ino) {
                found = all[i];
                all[i] = all[kept];
                all[kept++] = found;
            }
        rc = quota_parent(session, ino, &ino);
    }
    table->count = kept;
    return rc == -EACCES ? 0 : rc;
}

int capstan_quota_list(struct capstan_session *session,
                       enum capstan_quota_kind kind, uint64_t id,
                       struct capstan_quota **quotas_out, size_t *count_out)
{
    bool is_project = kind == CAPSTAN_QUOTA_PROJECT;
    struct quota_table table;
    int rc = quota_read(session, kind,
                        is_project ? CAPSTAN_RECORD_ALL : (uint32_t)id, &table);

    if (rc == 0 && is_project && id != CAPSTAN_QUOTA_ALL)
        rc = keep_enclosing(session, id, &table);
    if (rc != 0) {
        free(table.all);
        return rc;
    }
    *quotas_out = table.all;
    *count_out = table.count;
    return 0;
}

int capstan_quota_limit(struct capstan_session *session,
                        const struct capstan_quota *quota)
{
    struct capstan_record records[2] = {
        {CAPSTAN_TABLE_STATE, CAPSTAN_STATE_BEGUN, {1}}};
    struct capstan_quota wanted = *quota;
    struct quota_table old;
    int rc = quota_read(session, quota->kind, quota_record(quota, false).index,
                        &old);

    if (rc == 0 && old.count > 0 && old.all->id != quota->id)
        rc =
            cli_fail_said(session, -EEXIST,
                          "another project has its record: use a new directory",
                          "quota of a directory");
    for (size_t i = 0; i < CAPSTAN_QUOTA_RESOURCES; i++)
        if (wanted.limit[i] == CAPSTAN_QUOTA_KEEP)
            wanted.limit[i] = old.count > 0 ? old.all->limit[i] : 0;
    free(old.all);
    records[1] = quota_record(&wanted, false);
    return rc != 0 ? rc : capstan_records_put(session, records, 2);
}

int capstan_quota_set(struct capstan_session *session, uint32_t uid,
                      uint64_t bytes, uint64_t files)
{
    const struct capstan_record records[] = {
        {CAPSTAN_TABLE_STATE, CAPSTAN_STATE_BEGUN, {1}},
        {CAPSTAN_TABLE_LIMITS, uid, {bytes, files}}};

    return capstan_records_put(session, records, 2);
}

/* Put a slash and the name that `ino` has in `parent` in front of `path`. */
static int prepend_name(struct capstan_session *session, uint64_t parent,
                        uint64_t ino, char *path, size_t room)
{
    struct capstan_dirent entry;
    struct capstan_dir *dir;
    size_t len;
    int rc = capstan_inode_dir_open(session, parent, &dir);

    if (rc != 0)
        return rc;
    capstan_dir_skip_sizes(dir);
    while ((rc = capstan_dir_read(dir, &entry)) == 0 && entry.stat.ino != ino)
        ;
    len = rc == 0 ? 1 + strlen(entry.name) : 0;
    if (rc == 0 && len + strlen(path) < room) {
        memmove(path + len, path, strlen(path) + 1);
        memcpy(path + 1, entry.name, len - 1);
        path[0] = '/';
    } else if (rc == 0 || rc == -ENOENT) {
        rc = cli_fail(session, rc == 0 ? -ENAMETOOLONG : rc,
                      "path of a project");
    }
    capstan_dir_close(&dir);
    return rc;
}

int capstan_quota_path(struct capstan_session *session, uint64_t ino,
                       char path[CAPSTAN_QUOTA_PATH_MAX])
{
    int rc = cli_enter(session);

    snprintf(path, CAPSTAN_QUOTA_PATH_MAX, "%s", ino == INO_ROOT ? "/" : "");
    for (uint64_t parent = 0; rc == 0 && ino != INO_ROOT; ino = parent) {
        rc = quota_parent(session, ino, &parent);
        if (rc == 0)
            rc = prepend_name(session, parent, ino, path,
                              CAPSTAN_QUOTA_PATH_MAX);
    }
    return rc;
}

int capstan_quota_check(struct capstan_session *session, uint64_t ino)
{
    int rc = cli_enter(session);

    return rc != 0 ? rc : cli_check_quota(session, ino, "write");
}
