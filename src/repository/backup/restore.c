/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Restores a run: directories, files, further hard links, the attributes of the
 * directories, and last the quotas.
 *
 * Every step names a directory by its inode and follows no symbolic link, so
 * users who change the destination meanwhile cannot redirect it. A new
 * directory is private, with the mode UNFINISHED, until all is done. That mode
 * also tells the next restore which directories a killed one has made; any
 * other directory keeps its attributes, and is refused if it gives anyone more
 * rights than the saved one did.
 */
#include "repository/backup/restore.h"

#include <errno.h>
#include <inttypes.h>
#include <sys/stat.h>
#include <unistd.h>

#include <capstan/inode.h>

#define UNFINISHED 01700u

static bool is_unfinished(const struct capstan_stat *st)
{
    return (st->mode & 05777) == UNFINISHED && st->uid == geteuid();
}

/* Remove the temporary files of a killed restore. @return true if the directory
 * is empty. */
static bool sweep(struct capstan_session *session, uint64_t ino)
{
    struct capstan_dirent found;
    struct capstan_dir *dir;
    bool is_empty = true;
    int rc = capstan_inode_dir_open(session, ino, &dir);

    if (rc != 0)
        return false;
    while ((rc = capstan_dir_read(dir, &found)) == 0) {
        if (fs_is_temporary(found.name) &&
            capstan_inode_stat(session, found.stat.ino, &found.stat) == 0 &&
            fs_is_abandoned(&(struct fs_entry){
                .key = found.name, .mtime_ns = found.stat.ctime_ns}))
            capstan_unlink_at(session, ino, found.name);
        is_empty = false;
    }
    capstan_dir_close(&dir);
    return is_empty && rc == -ENOENT;
}

/*
 * True if an existing directory gives nobody more rights than the saved one. The
 * caller has chosen the top, so that may have any owner and writers if everyone
 * could list the saved root.
 */
static bool may_merge(const struct entry *entry, const struct rights *now,
                      const struct rights *saved)
{
    if (entry->parent == 0 && (entry->stat.mode & 055) == 055)
        return true;
    return (now->uid == saved->uid || now->uid == geteuid() || now->uid == 0) &&
           rights_are_within(now, saved);
}

static int check_rights(struct backup *backup, const char *path,
                        const struct entry *entry,
                        const struct capstan_stat *now)
{
    const struct side_entry there = {{backup->session}, path, *now};
    struct rights saved, rights;
    int rc;

    if (entry == NULL)
        return 0;
    if ((rc = entry_rights(entry, &saved)) != 0 ||
        (rc = acls_read_rights(&there, &rights)) != 0) {
        backup_fail(backup, backup->session, path, rc);
        return -1;
    }
    if (may_merge(entry, &rights, &saved))
        return 0;
    backup_report(
        backup, BACKUP_FAILED, path,
        "not restored: this directory (%" PRIu32 ":%" PRIu32 ", mode %04" PRIo32
        ") gives more rights than the saved one (%" PRIu32 ":%" PRIu32
        ", mode %04" PRIo32 "); give it that owner and mode%s, or restore "
        "into a new directory with --to",
        now->uid, now->gid, now->mode, entry->stat.uid, entry->stat.gid,
        entry->stat.mode,
        rights.acls.of[ACL_KIND_ACCESS].count > 0 ? " and no ACL" : "");
    return -1;
}

/* Find or make the directory that stands for an entry.
 * @param entry  NULL: it must exist. @return 0, or -1 (reported). */
static int enter(struct backup *backup, uint64_t parent, const char *path,
                 const struct entry *entry, struct capstan_stat *st)
{
    struct capstan_session *session = backup->session;
    const char *name = basename(path);
    int made = -EEXIST,
        rc = capstan_lookup_at(session, parent, name, CAPSTAN_LOOKUP_QUICK, st);

    if (rc == -ENOENT && entry != NULL) {
        capstan_session_set_directory(session, parent);
        rc = made =
            capstan_mkdir_for(session, name, UNFINISHED | CAPSTAN_MODE_EXACT,
                              entry->stat.size, 0);
        if (made == 0 || made == -EEXIST)
            rc = capstan_lookup_at(session, parent, name, CAPSTAN_LOOKUP_QUICK,
                                   st);
        if (made == 0 && rc == 0 && !is_unfinished(st) && st->uid == geteuid())
            rc =
                capstan_inode_setattr(/* a default ACL has limited the mode */
                                      session, st->ino,
                                      &(struct capstan_change){
                                          CAPSTAN_SET_MODE, .mode = UNFINISHED},
                                      st);
    }
    if (rc != 0)
        backup_fail(backup, session, path, rc);
    else if (st->type != CAPSTAN_DIRECTORY)
        backup_report(backup, BACKUP_FAILED, path,
                      "not restored: a file or symbolic link has this name; "
                      "remove it, or restore elsewhere with --to");
    else if ((rc = check_rights(backup, path, entry, st)) == 0 && made != 0 &&
             entry != NULL)
        sweep(session, st->ino);
    return rc == 0 && st->type == CAPSTAN_DIRECTORY ? 0 : -1;
}

/* Find or make the restore's top: --to, or the root. The root of an empty
 * cluster gets its attributes at once too: after a kill it is not empty. */
static int enter_top(struct backup *backup, const struct entry *root,
                     struct capstan_stat *st, bool *is_new_out)
{
    const char *to = backup->options.to != NULL ? backup->options.to : "/";
    char path[PATH_MAX] = "/";
    int rc = capstan_inode_stat(backup->session, CAPSTAN_ROOT, st);

    if (rc == 0 && to[1] == '\0' && sweep(backup->session, CAPSTAN_ROOT) &&
        (geteuid() == 0 || geteuid() == st->uid)) {
        *is_new_out = true;
        rc = restore_attributes(backup->session, root, CAPSTAN_ROOT);
    }
    if (rc != 0)
        backup_fail(backup, backup->session, "/", rc);
    else if (to[1] == '\0' && !*is_new_out)
        rc = check_rights(backup, "/", root, st);
    while (rc == 0 && strcmp(path, to) != 0) {
        const char *end = strchrnul(to + strlen(path) + 1, '/');

        tool_path(path, "%.*s", (int)(end - to), to);
        rc = enter(backup, st->ino, path, *end == '\0' ? root : NULL, st);
    }
    return rc == 0 ? 0 : backup_stop(backup, "nothing was restored");
}

/* Make the directories. The `object` of each item becomes the inode that is to
 * get its attributes, or stays 0. */
static void make_directories(struct restore *restore)
{
    const struct selection *selection = &restore->selection;
    struct backup *backup = selection->backup;

    for (size_t i = 0;
         i < selection->directories.count && !backup_is_stopped(backup); i++) {
        struct item *item = &selection->directories.list[i];
        struct entry *entry = selection_entry(selection, item);
        struct capstan_stat st;
        bool is_new = false;
        uint64_t parent;

        if (entry == NULL)
            return;
        parent = hashmap_get(&restore->directories, entry->parent);
        if (entry->parent == 0
                ? enter_top(backup, entry, &st, &is_new) == 0
                : parent != 0 &&
                      enter(backup, parent, entry->path, entry, &st) == 0) {
            item->object = is_new || is_unfinished(&st) ? st.ino : 0;
            if (item->object != 0)
                backup_check_local(
                    backup,
                    hashmap_put(&restore->made, entry->stat.ino, st.ino));
            else if (entry->parent != 0 &&
                     restore_compare_acls(backup->session, entry, &st) > 0)
                tool_error(
                    entry->path,
                    "warning: it keeps its ACLs, which are not the saved ones");
            backup_check_local(backup, hashmap_put(&restore->directories,
                                                   entry->stat.ino, st.ino));
        }
        free(entry);
    }
}

/* Set new directories' attributes, deepest first: a mode may deny access. */
static void finish_directories(const struct selection *selection)
{
    struct backup *backup = selection->backup;

    for (size_t i = selection->directories.count;
         i-- > 0 && !backup_is_stopped(backup);) {
        const struct item *item = &selection->directories.list[i];
        struct entry *entry =
            item->object != 0 ? selection_entry(selection, item) : NULL;
        int rc = entry != NULL
                     ? restore_attributes(backup->session, entry, item->object)
                     : 0;

        if (rc != 0)
            backup_fail(backup, backup->session, entry->path, rc);
        free(entry);
    }
}

/* Only --overwrite replaces existing limits. */
static int set_quota(struct backup *backup, const struct capstan_quota *quota)
{
    static const char *const kinds[] = {"user", "group", "directory"};
    char name[CAPSTAN_QUOTA_PATH_MAX];
    struct capstan_quota *old;
    size_t count;
    int rc = capstan_quota_list(backup->session, quota->kind, quota->id, &old,
                                &count);

    if (rc != 0)
        return rc;
    if (count == 0 || old->id != quota->id || !quota_has_limits(old) ||
        backup->options.is_overwriting) {
        rc = capstan_quota_limit(backup->session, quota);
    } else if (memcmp(old->limit, quota->limit, sizeof(old->limit)) != 0) {
        if (quota->kind != CAPSTAN_QUOTA_PROJECT ||
            capstan_quota_path(backup->session, quota->id, name) != 0)
            tool_path(name, "%" PRIu64, quota->id);
        backup_report(
            backup, BACKUP_FAILED, "",
            "the quota of %s %.400s: not restored: the %s has another; "
            "--overwrite replaces it",
            kinds[quota->kind], name, kinds[quota->kind]);
    }
    free(old);
    return rc;
}

/* A whole cluster gets all limits back, and a part those of its new directories. */
static void set_quotas(struct restore *restore, const struct run_head *head)
{
    struct backup *backup = restore->selection.backup;
    bool is_whole =
        head->trees[0][1] == '\0' &&
        (backup->options.npaths == 0 || backup->options.paths[0][1] == '\0');
    bool has_any = false;
    int rc = 0;

    for (size_t i = 0; rc == 0 && i < head->nquotas; i++) {
        struct capstan_quota quota = head->quotas[i];
        bool is_project = quota.kind == CAPSTAN_QUOTA_PROJECT;

        if (is_project)
            quota.id = hashmap_get(
                is_whole ? &restore->directories : &restore->made, quota.id);
        if (is_project ? quota.id == 0 : !is_whole)
            continue;
        has_any = true;
        rc = set_quota(backup, &quota);
    }
    if (rc == 0 && has_any)
        rc = capstan_quota_scan(backup->session);
    if (!is_whole && rc == -EPERM)
        tool_error("quotas",
                   "warning: the limits of directories are not restored: %s",
                   capstan_session_error(backup->session));
    else if (rc != 0)
        backup_fail(backup, backup->session, "quotas", rc);
}

static void restore_run(struct backup *backup, struct backup_run *run)
{
    const struct backup_options *options = &backup->options;
    struct restore restore = {.lock = PTHREAD_MUTEX_INITIALIZER};
    int rc = selection_load(&restore.selection, backup, run);

    if (rc == -EBADMSG)
        backup_stop(backup, "%s; --manifest picks another run",
                    backup->repo->error);
    if (backup_check(backup, backup->repo, rc) == 0 &&
        selection_check(&restore.selection) == 0) {
        const struct pool_ops ops = restore_ops(&restore);

        make_directories(&restore);
        restore_find_links(&restore);
        selection_work(&restore.selection, &ops);
        finish_directories(&restore.selection);
    }
    if (!backup_is_stopped(backup) && options->to == NULL)
        set_quotas(&restore, &run->head);
    if (!backup_is_stopped(backup) && run->head.failed > 0) {
        backup_report(backup, BACKUP_CHANGING, run->name,
                      "is incomplete: %" PRIu64 " files or directories could "
                      "not be backed up",
                      run->head.failed);
        /* This line counts only if no file was named. */
        backup->counts[BACKUP_CHANGING] -= backup->counts[BACKUP_CHANGING] > 1;
    }
    if (backup->counts[BACKUP_ABSENT] > 0)
        tool_error("absent files",
                   "their bytes are only at their origins: "
                   "`capstan mover --background REPOSITORY` fetches them");
    selection_fini(&restore.selection);
    hashmap_fini(&restore.directories);
    hashmap_fini(&restore.made);
    hashmap_fini(&restore.linked);
}

void backup_restore(struct backup *backup)
{
    struct runs runs = {.count = 0};
    struct backup_run *run;

    if (runs_list(backup, false, &runs) == 0 &&
        (run = selection_choose(backup, &runs)) != NULL)
        restore_run(backup, run);
    runs_fini(&runs);
}
