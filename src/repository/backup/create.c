/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Makes one backup (a "run"): names it, copies the trees, and records its time.
 */
#include <errno.h>
#include <inttypes.h>
#include <time.h>

#include <capstan/inode.h>
#include <capstan/map.h>

#include "base/clock.h"
#include "base/hash.h"
#include "base/mem.h"
#include "base/mountinfo.h"
#include "repository/backup/scan.h"
#include "admin/status/upkeep_state.h"

static int stop_in_cluster(struct backup *backup)
{
    return backup_stop(backup, "%s", capstan_session_error(backup->session));
}

/* Get the cluster's identity: a hash of its id and the root's creation time, as
 * a rebuilt cluster has the same id and inode numbers. It is stored on first
 * use, since touch(1) can change that time. */
static int identify(struct backup *backup, uint64_t *identity_out)
{
    struct capstan_session *session = backup->session;
    struct upkeep_state state;
    struct capstan_stat root;

    if (upkeep_read(session, &state) != 0 ||
        capstan_inode_stat(session, CAPSTAN_ROOT, &root) != 0)
        return stop_in_cluster(backup);
    if ((*identity_out = state.values[UPKEEP_BACKUP_IDENTITY][0]) != 0)
        return 0;
    *identity_out = hash_ino(hash_ino(capstan_session_cluster_id(session)) ^
                             (uint64_t)root.atime_ns);
    /* Only administrators may. */
    upkeep_put(session, UPKEEP_BACKUP_IDENTITY, *identity_out);
    return 0;
}

static void name_run(struct backup *backup, uint64_t identity, uint64_t now_ns)
{
    const struct backup_options *options = &backup->options;
    time_t seconds = (time_t)(now_ns / NS_PER_SEC);
    uint64_t trees = 0;
    char day[16];
    struct tm tm;

    for (size_t i = 0; i < options->npaths; i++)
        trees = hash_name(trees, options->paths[i], strlen(options->paths[i]));
    strftime(day, sizeof(day), "%Y%m%dT%H%M%S", gmtime_r(&seconds, &tm));
    snprintf(backup->run, sizeof(backup->run),
             "%s.%09uZ-%016" PRIx64 "-%016" PRIx64, day,
             (unsigned)(now_ns % NS_PER_SEC), identity, trees);
}

static void drop_nested_trees(struct backup_options *options)
{
    size_t kept = 0;

    for (size_t i = 0; i < options->npaths; i++)
        if (!backup_is_below(options->paths[i], options->paths, kept))
            options->paths[kept++] = options->paths[i];
    options->npaths = kept;
}

/* Store the time of a complete run for `capstan status` and the metrics. */
static void tell_cluster(struct backup *backup, const struct run_head *head,
                         uint64_t begun_ns)
{
    const struct capstan_record record = {
        CAPSTAN_TABLE_STATE,
        head->trees[0][1] == '\0' ? UPKEEP_BACKUP : UPKEEP_BACKUP_TREES,
        {[BACKUP_VALUE_TIME] = begun_ns / NS_PER_SEC,
         [BACKUP_VALUE_FILES] = head->files,
         [BACKUP_VALUE_BYTES] = head->bytes,
         [BACKUP_VALUE_CHANGING] = head->changing}};
    int rc = capstan_records_put(backup->session, &record, 1);

    if (rc != 0 && rc != -EPERM)
        tool_error("the time of the backup", "not stored in the cluster: %s",
                   capstan_session_error(backup->session));
}

static int add_quotas(struct backup *backup, struct run_head *head,
                      enum capstan_quota_kind kind)
{
    size_t count, room = head->nquotas;
    struct capstan_quota *all;
    int rc;

    if (capstan_quota_list(backup->session, kind, CAPSTAN_QUOTA_ALL, &all,
                           &count) != 0)
        return stop_in_cluster(backup);
    rc = mem_reserve(&head->quotas, &room, room + count + 1, sizeof(*all));
    for (size_t i = 0; rc == 0 && i < count; i++)
        if (quota_has_limits(&all[i]))
            head->quotas[head->nquotas++] = all[i];
    free(all);
    return backup_check_local(backup, rc);
}

static int prepare(struct backup *backup, struct run_head *head,
                   uint64_t now_ns)
{
    struct backup_options *options = &backup->options;
    uint64_t identity = 0;

    if (scan_check(backup) != 0 || repository_enter(backup, true) != 0 ||
        identify(backup, &identity) != 0)
        return -ECANCELED;
    drop_nested_trees(options);
    name_run(backup, identity, now_ns);
    head->cluster = capstan_session_cluster_id(backup->session);
    head->trees = options->paths;
    head->ntrees = options->npaths;
    if (head->trees[0][1] == '\0' &&
        (add_quotas(backup, head, CAPSTAN_QUOTA_USER) != 0 ||
         add_quotas(backup, head, CAPSTAN_QUOTA_GROUP) != 0))
        return -ECANCELED;
    return add_quotas(backup, head, CAPSTAN_QUOTA_PROJECT);
}

void backup_create(struct backup *backup)
{
    struct backup_manifest manifest = {.backup = backup};
    uint64_t now_ns = clock_wall(clock_real());
    struct mountinfo mount;

    if (prepare(backup, &manifest.head, now_ns) != 0) {
        free(manifest.head.quotas);
        return;
    }
    if (!backup->repo->ops->is_flat &&
        mountinfo_find(backup->repo->top, &mount) &&
        strcmp(mount.type, MOUNTINFO_CAPSTAN) == 0)
        tool_error(backup->repo->top, "lies in a cluster: make sure that it is "
                                      "not the one that is backed up");
    if (manifest_begin(&manifest) == 0)
        scan_trees(&manifest);
    if (manifest.head.files == 0)
        backup_stop(backup, "%s: no file was found, so no run was made",
                    manifest.head.trees[0]);
    manifest_end(&manifest);
    if (!backup_is_stopped(backup) && manifest.head.failed == 0)
        tell_cluster(backup, &manifest.head, now_ns);
    free(manifest.head.quotas);
}
