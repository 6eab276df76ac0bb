/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Compares the cluster with a run, and changes nothing. Every file is read, and
 * its CRC32C compared with the manifest's, so no time decides and no object of
 * the repository is read.
 *
 * The main thread finds the run's directories, a pool compares the other names,
 * and then the directories are listed for names that the run lacks.
 */
#include <errno.h>

#include <capstan/inode.h>

#include "base/hash.h"
#include "base/mem.h"
#include "repository/backup/contents.h"
#include "repository/backup/reader.h"
#include "repository/backup/upload.h"

struct comparison {
    struct selection selection;
    const struct run_head *head;
    struct hashmap directories; /* the run's inodes to the cluster's */
    pthread_mutex_t lock;       /* over the rest */
    struct hashmap names;       /* the hashes of the run's names */
};

static uint64_t hash_of(uint64_t parent, const char *name)
{
    return hash_name(parent, name, strlen(name)) | 1;
}

/* True if the path is in the run's trees and in the operands, not above them. */
static bool is_asked(const struct comparison *c, const char *path)
{
    const struct backup_options *options = &c->selection.backup->options;

    return backup_is_below(path, c->head->trees, c->head->ntrees) &&
           (options->npaths == 0 ||
            backup_is_below(path, options->paths, options->npaths));
}

/* Look the entry's name up. @return -ENOENT also if its directory is missing. */
static int find(struct comparison *c, struct capstan_session *session,
                const struct entry *entry, struct capstan_stat *st)
{
    const char *to = c->selection.backup->options.to,
               *name = basename(entry->path);
    uint64_t dir = hashmap_get(&c->directories, entry->parent);
    int rc;

    if (entry->parent == 0)
        return capstan_lstat(session, to != NULL ? to : "/", st);
    pthread_mutex_lock(&c->lock);
    rc = hashmap_put(&c->names, hash_of(entry->parent, name), 1);
    pthread_mutex_unlock(&c->lock);
    if (rc != 0)
        return rc;
    return dir != 0 ? capstan_lookup_at(session, dir, name, 0, st) : -ENOENT;
}

/* Name the first difference, or return NULL. A directory's mtime is none. */
static const char *difference(const struct contents *contents,
                              const struct entry *entry,
                              const struct capstan_stat *st, int *rc_out)
{
    const struct capstan_stat *saved = &entry->stat;
    bool is_directory = st->type == CAPSTAN_DIRECTORY;
    char xattrs[UPLOAD_XATTRS_MAX];
    struct acls acls;

    if (entry->flags & ENTRY_MISSING)
        return "the run has no version of it";
    if (st->type != saved->type)
        return "has another type";
    if (!is_directory && (*rc_out = contents_compare(contents, entry, st)) != 0)
        return st->size != saved->size ? "has another size"
               : st->mtime_ns != saved->mtime_ns
                   ? "has other bytes"
                   : "has other bytes, with the same size and mtime";
    if ((*rc_out = entry_acls(entry->xattrs, &acls)) != 0)
        return NULL;
    if (st->uid != saved->uid || st->gid != saved->gid ||
        acls_floor(&acls, st->mode) != saved->mode)
        return "has another owner, group or mode";
    if (!is_directory && st->mtime_ns != saved->mtime_ns)
        return "has another mtime";
    if ((*rc_out = upload_read_xattrs(contents->session, st->ino, xattrs)) == 0)
        *rc_out = strcmp(xattrs, entry->xattrs) != 0;
    return *rc_out != 0 ? "has other extended attributes or ACLs" : NULL;
}

/* Compare, count and report an entry. @return the inode of a directory, or 0. */
static uint64_t compare_entry(struct comparison *c,
                              const struct contents *contents,
                              const struct entry *entry)
{
    struct backup *backup = contents->backup;
    struct capstan_stat st = {.ino = 0};
    int rc = find(c, contents->session, entry, &st);
    uint64_t dir = rc == 0 && st.type == CAPSTAN_DIRECTORY ? st.ino : 0;
    const char *how = NULL;

    if (rc == 0 && (dir == 0 || is_asked(c, entry->path)))
        how = difference(contents, entry, &st, &rc);
    if (rc == -ENOENT || rc == -ESTALE)
        how = rc == -ENOENT ? "is not in the cluster"
                            : "changed while it was read";
    else if (rc < 0)
        how = NULL;
    if (how != NULL)
        backup_report(backup, BACKUP_DIFFERENT, entry->path, "%s", how);
    else if (rc < 0)
        backup_fail(backup, contents->session, entry->path, rc);
    else if (dir == 0)
        backup->counts[BACKUP_DONE]++;
    if (how == NULL && rc == 0 && entry->object != 0)
        backup->counts[BACKUP_BYTES] += entry->stat.size;
    return dir;
}

static int work(void *ctx, struct capstan_session *session, void *chunk,
                void *item)
{
    struct comparison *c = ctx;
    struct backup *backup = c->selection.backup;
    struct entry *entry =
        backup_is_stopped(backup) ? NULL : selection_entry(&c->selection, item);

    if (entry != NULL) {
        compare_entry(c, &(struct contents){backup, session, chunk, NULL},
                      entry);
        progress_add(&backup->progress,
                     entry->object != 0 ? entry->stat.size : 0);
    }
    free(entry);
    return 0;
}

static int create_state(void *ctx, struct capstan_session *session,
                        void **chunk_out)
{
    return backup_check_local(((struct comparison *)ctx)->selection.backup,
                              (*chunk_out = mem_pages(BATCH_BYTES)) ? 0
                                                                    : -ENOMEM);
}

static void compare_files(struct comparison *c)
{
    struct backup *backup = c->selection.backup;
    const struct pool_ops ops = {.place = &backup->options.place,
                                 .ctx = c,
                                 .create_state = create_state,
                                 .destroy_state = free,
                                 .work = work,
                                 .drop = item_drop};

    selection_work(&c->selection, &ops);
}

static void find_directory(struct comparison *c, const struct entry *entry)
{
    struct backup *backup = c->selection.backup;
    const struct contents contents = {backup, backup->session, NULL, NULL};
    uint64_t ino = compare_entry(c, &contents, entry);

    backup_check_local(backup,
                       hashmap_put(&c->directories, entry->stat.ino, ino));
}

/* Report the names of a directory that the run lacks, but not what is below. */
static void report_new(struct comparison *c, const struct entry *entry)
{
    uint64_t ino = hashmap_get(&c->directories, entry->stat.ino);
    struct backup *backup = c->selection.backup;
    char path[PATH_MAX + NAME_MAX + 2];
    struct capstan_dir *dir = NULL;
    struct capstan_dirent found;
    int rc = ino != 0 && is_asked(c, entry->path)
                 ? capstan_inode_dir_open(backup->session, ino, &dir)
                 : -ENOENT;

    while (rc == 0 && (rc = capstan_dir_read(dir, &found)) == 0) {
        if (fs_is_temporary(found.name) ||
            hashmap_get(&c->names, hash_of(entry->stat.ino, found.name)) != 0)
            continue;
        snprintf(path, sizeof(path), "%s/%s",
                 entry->parent != 0 ? entry->path : "", found.name);
        backup_report(backup, BACKUP_DIFFERENT, path, "is not in the run");
    }
    if (rc != -ENOENT)
        backup_fail(backup, backup->session, entry->path, rc);
    capstan_dir_close(&dir);
}

static void each_directory(struct comparison *c,
                           void (*visit)(struct comparison *c,
                                         const struct entry *entry))
{
    const struct items *items = &c->selection.directories;

    for (size_t i = 0;
         i < items->count && !backup_is_stopped(c->selection.backup); i++) {
        struct entry *entry = selection_entry(&c->selection, &items->list[i]);

        if (entry != NULL)
            visit(c, entry);
        free(entry);
    }
}

void backup_compare(struct backup *backup)
{
    struct comparison c = {.lock = PTHREAD_MUTEX_INITIALIZER};
    struct runs runs = {.count = 0};
    struct backup_run *run;

    if (runs_list(backup, false, &runs) == 0 &&
        (run = selection_choose(backup, &runs)) != NULL) {
        c.head = &run->head;
        if (backup_check(backup, backup->repo,
                         selection_load(&c.selection, backup, run)) == 0 &&
            selection_check(&c.selection) == 0) {
            each_directory(&c, find_directory);
            compare_files(&c);
            each_directory(&c, report_new);
        }
        selection_fini(&c.selection);
    }
    hashmap_fini(&c.directories);
    hashmap_fini(&c.names);
    runs_fini(&runs);
}
