/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Origins name a directory by its real path. If it is typed through a symbolic
 * link, such as `current`, an extended attribute of the destination lists the
 * directories that this link has led to: the files of all are this import's.
 *
 * A symbolic link has no origin and no extended attributes. One that an import
 * has made is known by its atime, which reading does not change: see
 * link_stamp(). So is an empty directory. A new directory of an archive has an attribute until it gets its
 * mode and time, so that no other directory is changed.
 */
#include "repository/sync/import.h"

#include <argz.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <string.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/hash.h"
#include "base/own_xattrs.h"
#include "repository/tier/archive_tree.h"
#include "repository/tier/origin.h"

#define UNFINISHED OWN_XATTR "unfinished"
#define LINK_LOCKS 256
#define ALIASES_MAX 3000 /* bytes; the oldest are forgotten */

struct import {
    struct sync sync; /* first */
    const struct import_options *options;
    struct archive_tree tree;
    pthread_mutex_t locks[LINK_LOCKS]; /* over the `ino` of hard links */
    char attribute[64];                /* "": the source is no link */
    char aliases[ALIASES_MAX];         /* repositories, as argz(3) has them */
    size_t aliases_len;
    uint64_t foreign; /* files that --delete leaves to another repository */
    char foreign_repository[CAPSTAN_REPOSITORY_MAX];
    _Atomic uint64_t cold;
};

/* A file that is to be made. */
struct arrival {
    struct capstan_session *session;
    struct fs *to;
    const struct item *item;
    struct archive_name *name;        /* NULL: it is of no archive */
    const struct sync_rights *rights; /* NULL: those of a new file */
    struct capstan_origin origin;
    uint32_t softness; /* CAPSTAN_IMPORT_SOFT, or 0 */
    uint64_t ino;      /* not 0: of its hard link; then its own */
};

/*
 * Files.
 */

static int fail(struct sync *sync, const struct arrival *file, int code)
{
    fs_fail(file->to, code, file->item->entry.key, "%s",
            capstan_session_error(file->session));
    return sync_fail(sync, file->to);
}

/* The atime that marks an imported link: up to a second before its mtime, by a
 * hash of its name. */
static int64_t link_stamp(const struct fs_entry *link)
{
    const char *name = basename(link->key);

    return link->mtime_ns - 1 -
           (int64_t)(hash_name(0, name, strlen(name)) % NS_PER_SEC);
}

static int stamp_link(struct arrival *file, const char *path)
{
    const struct capstan_change change = {
        .valid = CAPSTAN_SET_ATIME | CAPSTAN_SET_MTIME,
        .atime_ns = link_stamp(&file->item->entry),
        .mtime_ns = file->item->entry.mtime_ns};

    return capstan_setattr(file->session, path, CAPSTAN_NOFOLLOW, &change);
}

static int make_name(struct arrival *file, const char *path)
{
    const struct fs_entry *entry = &file->item->entry;
    bool is_exact =
        entry->mode == 0 || (file->name && file->name->is_described);
    uint32_t mode = file->rights != NULL ? 0600 : entry->mode;
    const struct capstan_import import = {
        mode | file->softness | (is_exact ? CAPSTAN_MODE_EXACT : 0),
        entry->size, entry->mtime_ns, &file->origin};
    struct capstan_stat st = {0};
    char name[256];
    uint64_t dir;
    int rc = capstan_resolve_parent(file->session, path, &dir, name);

    if (rc == 0 && entry->type == FS_SYMLINK) {
        rc = capstan_symlink(file->session, entry->text, path);
        return rc == 0 ? stamp_link(file, path) : rc;
    }
    if (rc == 0 && file->ino != 0)
        rc = capstan_link_at(file->session, file->ino, dir, name, &st);
    else if (rc == 0)
        rc = capstan_import_at(file->session, dir, name, &import, &st);
    if (rc == 0 && file->ino == 0 && file->rights != NULL)
        rc = acls_give(
            &file->rights->rights,
            &(struct side_target){file->session, path, -1, st.ino, entry->key},
            file->rights->flags);
    if (rc != 0)
        return rc;
    file->ino = st.ino;
    return file->item->is_pinned ? capstan_pin(file->session, st.ino, true) : 0;
}

/* Make a file under a temporary name, and rename it into place.
 * @return -EEXIST: the name has another file than the one that was compared. */
static int replace(struct arrival *file, const char *temporary,
                   const char *path)
{
    const struct item *there = file->item->there;
    struct capstan_stat now = {.ino = 0};
    int rc = make_name(file, temporary);

    if (rc == 0 && there != NULL &&
        (rc = capstan_lstat(file->session, path, &now)) == -ENOENT)
        rc = 0;
    if (rc == 0 && now.ino != 0 && now.ino != there->entry.ino)
        rc = -EEXIST;
    if (rc == 0)
        rc = capstan_rename(file->session, temporary, path,
                            now.ino == 0 ? CAPSTAN_RENAME_NOREPLACE : 0);
    if (rc == -EEXIST)
        capstan_unlink(file->session, temporary);
    return rc;
}

static int make_file(struct sync *sync, struct arrival *file)
{
    const struct fs_entry no_bytes = {.key = ""};
    const struct item *item = file->item;
    char path[PATH_MAX], temporary[PATH_MAX];
    int rc;

    if (fs_path(file->to, item->entry.key, path) != 0 ||
        fs_temporary_beside(path, false, temporary) != 0) {
        fs_fail(file->to, -ENAMETOOLONG, item->entry.key, "%s",
                strerror(ENAMETOOLONG));
        return sync_fail(sync, file->to);
    }
    rc = item->there == NULL && item->entry.type == FS_FILE &&
                 file->rights == NULL
             ? make_name(file, path)
             : replace(file, temporary, path);
    if (rc != 0 && rc != -EEXIST) /* a user or another import was quicker */
        return fail(sync, file, rc);
    progress_add(&sync->progress, file->softness != 0 ? item->entry.size : 1);
    sync_count(sync, rc == 0 ? SYNC_COPIED : SYNC_UNCHANGED,
               file->softness != 0 ? &no_bytes : &item->entry);
    return 0;
}

/* True if the archive being imported has this origin under this name. */
static bool is_in_tree(const struct import *import, const char *key,
                       const struct capstan_origin *origin)
{
    return origin->is_archive &&
           strcmp(origin->repository, import->sync.options.source) == 0 &&
           archive_tree_find(&import->tree, key, origin->key) != NULL;
}

static bool is_same(const struct arrival *file,
                    const struct capstan_origin *old)
{
    if (file->name == NULL)
        return origin_compare(old, &file->origin) == ORIGIN_SAME;
    return strcmp(old->repository, file->origin.repository) == 0 &&
           strcmp(old->key, file->origin.key) == 0;
}

static int find_origin(struct sync *sync, struct arrival *file)
{
    struct fs from = {.ops = sync->from->ops}; /* for this thread's error */
    struct fs_entry entry = file->item->entry;
    struct capstan_origin *origin = &file->origin;

    memcpy(from.top, sync->from->top, sizeof(from.top));
    if (file->name != NULL)
        entry.key = file->name->entry.text;
    if (origin_of(&from, &entry, origin) != 0)
        return sync_fail(sync, &from);
    if (file->name == NULL)
        return 0;
    snprintf(origin->version, sizeof(origin->version), "%s",
             file->name->entry.etag);
    origin->crc = file->name->entry.crc;
    origin->has_crc = file->name->is_described;
    origin->is_archive = true;
    return 0;
}

/* True if an import has made the file. One that a user has renamed counts as
 * that user's. */
static bool is_imported(const struct import *import, const char *key,
                        const struct capstan_origin *old)
{
    if (!old->is_archive && strcmp(old->key, key) != 0 &&
        strcmp(old->repository, import->sync.options.source) == 0)
        return false;
    return origin_is_import(old) || is_in_tree(import, key, old);
}

static pthread_mutex_t *lock_of(struct import *import,
                                const struct archive_name *first)
{
    return &import->locks[(size_t)(first - import->tree.names) % LINK_LOCKS];
}

/* Decide whether an existing entry is unchanged, replaced or skipped. */
static enum sync_event compare_existing(struct import *import,
                                        struct arrival *file,
                                        const struct capstan_tier_stat *old)
{
    const struct fs_entry *entry = &file->item->entry;
    const struct fs_entry *there = &file->item->there->entry;
    bool is_stamped = there->atime_ns == link_stamp(there);
    char path[PATH_MAX];

    if (there->type == FS_SYMLINK && entry->type == FS_SYMLINK &&
        strcmp(there->text, entry->text) == 0) {
        /* A link with its source's time and no stamp is an old import's. */
        if (!is_stamped && there->mtime_ns == entry->mtime_ns &&
            !import->sync.options.is_dry &&
            fs_path(file->to, entry->key, path) == 0)
            stamp_link(file, path);
        return SYNC_UNCHANGED;
    }
    if (there->type != FS_FILE)
        return there->type == FS_SYMLINK && is_stamped ? SYNC_COPIED
                                                       : SYNC_SKIPPED;
    if (entry->type == FS_SYMLINK) /* --delete decides */
        return SYNC_COPIED;
    if (old->size != entry->size || !is_same(file, &old->origin))
        return is_imported(import, entry->key, &old->origin) ? SYNC_COPIED
                                                             : SYNC_SKIPPED;
    if (file->name != NULL && file->name->first != NULL) {
        pthread_mutex_lock(lock_of(import, file->name->first));
        file->name->first->ino = there->ino;
        pthread_mutex_unlock(lock_of(import, file->name->first));
    }
    return SYNC_UNCHANGED;
}

/* Fail a source that this user may not read: the mover could not fetch it. */
static int check_readable(struct sync *sync, const struct arrival *file)
{
    const struct fs_entry *entry = &file->item->entry;
    char path[PATH_MAX];

    if (sync->from->ops->is_flat || file->name != NULL ||
        entry->type != FS_FILE || (entry->mode & 0444) == 0444)
        return 0;
    tool_path(path, "%s/%s", sync->from->top, entry->key);
    if (faccessat(AT_FDCWD, path, R_OK, AT_EACCESS) == 0 || errno != EACCES)
        return 0;
    sync_tell(sync, sync->from, entry->key, "%s", strerror(EACCES));
    sync_count(sync, SYNC_FAILED, entry);
    return -1;
}

static struct arrival arrival_of(struct import *import,
                                 struct capstan_session *session, struct fs *to,
                                 const struct item *item)
{
    return (struct arrival){
        .session = session,
        .to = to,
        .item = item,
        .name = item->entry.type == FS_FILE
                    ? archive_tree_find(&import->tree, item->entry.key, NULL)
                    : NULL};
}

static int compare(struct sync *sync, struct capstan_session *session,
                   struct fs *to, struct item *item)
{
    struct import *import = (struct import *)sync;
    struct arrival file = arrival_of(import, session, to, item);
    struct capstan_tier_stat old = {.size = 0};
    enum sync_event event = SYNC_COPIED;
    int rc;

    import->cold += item->entry.is_cold;
    if (item->there != NULL && item->there->entry.type == FS_FILE &&
        item->entry.type == FS_FILE) {
        if (find_origin(sync, &file) != 0)
            return -1;
        if ((rc = capstan_tier_stat(session, item->there->entry.ino, &old)) !=
            0)
            return fail(sync, &file, rc);
    }
    if (item->there != NULL)
        event = compare_existing(import, &file, &old);
    if (event == SYNC_COPIED && check_readable(sync, &file) != 0)
        return -1;
    item->is_pinned = old.is_pinned;
    item->state = event == SYNC_COPIED ? ITEM_COPY : ITEM_DONE;
    if (event == SYNC_SKIPPED)
        tool_error(item->entry.key,
                   "skipped: %s has a %s of this name that was not imported",
                   sync->options.destination,
                   item->there->entry.type == FS_SYMLINK ? "link" : "file");
    if (event != SYNC_COPIED) {
        progress_add(&sync->progress, 1);
        sync_count(sync, event, &item->entry);
    }
    return 0;
}

static int mark_directory(struct import *import, struct arrival *file)
{
    char path[PATH_MAX];
    uint64_t ino;
    int rc;

    tool_path(path, "%s/%s", file->to->top, file->item->entry.key);
    if (import->tree.nmanifests == 0)
        rc = file->item->is_empty ? stamp_link(file, path) : 0;
    else if ((rc = capstan_resolve(file->session, path, 0, &ino)) == 0)
        rc = capstan_xattr_set(file->session, ino, UNFINISHED, "", 0, 0);
    return rc == 0 ? 0 : fail(&import->sync, file, rc);
}

static int make(struct sync *sync, struct capstan_session *session,
                struct fs *to, const struct item *item,
                const struct sync_rights *rights)
{
    struct import *import = (struct import *)sync;
    struct arrival file = arrival_of(import, session, to, item);
    struct archive_name *first = file.name != NULL ? file.name->first : NULL;
    int rc;

    file.rights = rights;
    if (item->entry.type == FS_DIRECTORY)
        return mark_directory(import, &file);
    if (item->entry.type == FS_FILE && find_origin(sync, &file) != 0)
        return -1;
    if (first == NULL)
        return make_file(sync, &file);
    pthread_mutex_lock(lock_of(import, first));
    file.ino = first->ino;
    rc = make_file(sync, &file);
    first->ino = rc == 0 ? file.ino : first->ino;
    pthread_mutex_unlock(lock_of(import, first));
    return rc;
}

int import_output(struct worker *worker, const struct item *item,
                  const struct sync_rights *rights, uint64_t *ino_out)
{
    struct arrival file = {worker->session, worker->to, item, .rights = rights,
                           .softness = CAPSTAN_IMPORT_SOFT};
    int rc = find_origin(worker->pass->sync, &file);

    memccpy(file.origin.repository, worker->pass->outside, 0,
            CAPSTAN_REPOSITORY_MAX);
    file.origin.has_crc = item->committed != NULL && item->committed->has_crc;
    file.origin.crc = file.origin.has_crc ? item->committed->crc : 0;
    rc = rc == 0 ? make_file(worker->pass->sync, &file) : rc;
    *ino_out = file.ino;
    return rc;
}

static bool is_from(const struct capstan_origin *origin, const char *repository,
                    const char *key)
{
    struct capstan_origin source = {.crc = 0};

    return memccpy(source.repository, repository, 0, CAPSTAN_REPOSITORY_MAX) &&
           memccpy(source.key, key, 0, CAPSTAN_KEY_MAX) &&
           origin_compare(origin, &source) != ORIGIN_OTHER;
}

/* Return 1 if --delete may remove the file: this import has made it, under this
 * name. Else 0, or -1 on failure. */
static int may_delete(struct sync *sync, const struct item *there)
{
    struct import *import = (struct import *)sync;
    const char *key = there->entry.key, *alias = NULL;
    struct capstan_tier_stat st;
    int rc;

    if (there->entry.type != FS_FILE)
        return there->entry.type == FS_DIRECTORY &&
               there->entry.atime_ns == link_stamp(&there->entry);
    rc = capstan_tier_stat(sync->session, there->entry.ino, &st);
    if (rc == -EACCES || rc == -ENOENT || rc == -ESTALE ||
        (rc == 0 && !st.has_origin))
        return 0;
    if (rc != 0) {
        fs_fail(sync->to, rc, key, "%s", capstan_session_error(sync->session));
        return sync_fail(sync, sync->to);
    }
    if (is_in_tree(import, key, &st.origin))
        return 1;
    while ((alias = argz_next(import->aliases, import->aliases_len, alias)))
        if (is_from(&st.origin, alias, key))
            return 1;
    if (!st.origin.is_archive && strcmp(st.origin.key, key) == 0 &&
        import->foreign++ == 0)
        memcpy(import->foreign_repository, st.origin.repository,
               CAPSTAN_REPOSITORY_MAX);
    return 0;
}

/*
 * The source's other names.
 */

static void add_alias(struct import *import, const char *repository)
{
    size_t size = strlen(repository) + 1;
    const char *alias = NULL;

    while ((alias = argz_next(import->aliases, import->aliases_len, alias)))
        if (strcmp(alias, repository) == 0)
            return;
    if (import->aliases_len + size > ALIASES_MAX)
        return;
    memcpy(import->aliases + import->aliases_len, repository, size);
    import->aliases_len += size;
}

/* Make a path absolute, without empty names and "."; links are not resolved. */
static void spell_out(const char *typed, char *path)
{
    char cwd[PATH_MAX];

    tool_path(path, "/%s/%s", *typed != '/' && getcwd(cwd, PATH_MAX) ? cwd : "",
              typed);
    patterns_normalize(path + 1, path + 1);
}

static void read_aliases(struct import *import, struct capstan_session *session)
{
    const struct sync_options *options = &import->sync.options;
    char typed[PATH_MAX], known[ALIASES_MAX + 1] = "";
    struct capstan_stat st;
    size_t len = 0;

    add_alias(import, options->source);
    if (*options->source != '/')
        return;
    spell_out(import->options->typed, typed);
    add_alias(import, typed);
    snprintf(import->attribute, sizeof(import->attribute),
             "user.capstan.import.%016" PRIx64,
             hash_name(0, typed, strlen(typed)));
    if (capstan_stat(session, tool_remote(options->destination), &st) == 0 &&
        capstan_xattr_get(session, st.ino, import->attribute, known,
                          ALIASES_MAX, &len) == 0)
        for (const char *alias = known; alias < known + len;
             alias += strlen(alias) + 1)
            add_alias(import, alias);
    if (strcmp(typed, options->source) == 0)
        import->attribute[0] = '\0';
}

/* Store the source's aliases in an xattr of the destination. If this fails, a
 * later --delete reports the files that it leaves. */
static void write_aliases(const struct import *import,
                          struct capstan_session *session)
{
    struct capstan_stat st;

    if (*import->attribute != '\0' &&
        capstan_stat(session, tool_remote(import->sync.options.destination),
                     &st) == 0)
        capstan_xattr_set(session, st.ino, import->attribute, import->aliases,
                          import->aliases_len, 0);
}

/*
 * The run.
 */

/* Give an archive's directories their modes and times; the deepest first, since
 * a mode may deny access. */
static int restore_directories(const struct import *import,
                               struct capstan_session *session)
{
    const struct sync_options *options = &import->sync.options;
    char path[PATH_MAX];

    for (size_t i = import->tree.count; i-- > 0 && !tool_interrupted();) {
        const struct archive_name *name = &import->tree.names[i];
        struct capstan_change change = {.valid = CAPSTAN_SET_MTIME,
                                        .mtime_ns = name->entry.mtime_ns};
        struct rights rights = {.uid = name->entry.uid,
                                .gid = name->entry.gid,
                                .mode = name->entry.mode};
        uint64_t ino;
        int rc;

        if (!name->is_shown || !name->is_described ||
            name->entry.type != FS_DIRECTORY ||
            patterns_exclude(&options->patterns, name->entry.path, true))
            continue;
        tool_path(path, "%s/%s", tool_remote(options->destination),
                  name->entry.path);
        rc = capstan_resolve(session, path, CAPSTAN_NOFOLLOW, &ino);
        if (rc == 0)
            rc = capstan_xattr_remove(session, ino, UNFINISHED);
        acls_parse(name->entry.acls, &rights.acls);
        if (rc == 0)
            rc = acls_give(&rights,
                           &(struct side_target){session, path, -1, ino, NULL},
                           0);
        if (rc == 0)
            rc = capstan_inode_setattr(session, ino, &change, NULL);
        if (rc != 0 && rc != -ENOENT && rc != -ENODATA && rc != -EPERM &&
            rc != -EACCES)
            return tool_session_fail_command(session, path);
    }
    return TOOL_OK;
}

static void tell(const struct import *import)
{
    const char *source = import->options->typed;
    const struct archive_tree *tree = &import->tree;

    fflush(stdout);
    if (import->sync.counts.outward_links > 0)
        tool_error(source,
                   "%" PRIu64 " symbolic links point outside it, and what they "
                   "point to is not imported; --copy-links imports that",
                   import->sync.counts.outward_links);
    if (import->foreign > 0)
        tool_error("--delete",
                   "%" PRIu64
                   " files stay that other repositories have brought, "
                   "such as %s",
                   import->foreign, import->foreign_repository);
    if (import->cold > 0)
        tool_error(source,
                   "%" PRIu64 " files are in cold storage; restore them there "
                   "before they are read",
                   import->cold);
    if (tree->nmanifests > 1 && tree->only == NULL)
        tool_error(
            source,
            "has %zu manifests in */" FS_MANIFESTS ": each name that was "
            "ever archived has its newest version; --manifest NAME gives "
            "the tree of one run",
            tree->nmanifests);
    if (tree->nundescribed > 0)
        tool_error(source,
                   "no manifest names %zu objects: their names come from their "
                   "keys, and they have no mode and checksum",
                   tree->nundescribed);
}

static int run(struct import *import, struct capstan_session *session)
{
    bool is_dry = import->sync.options.is_dry;
    int rc;

    read_aliases(import, session);
    if (!is_dry)
        write_aliases(import, session);
    rc = import->options->command(&import->sync, -1);
    if (!is_dry)
        write_aliases(import, session);
    if (!is_dry && rc == TOOL_OK)
        rc = restore_directories(import, session);
    if (!tool_interrupted())
        tell(import);
    return rc;
}

int import_run(const struct import_options *options,
               struct sync_counts *counts_out)
{
    static const struct sync_importer importer = {compare, make, may_delete};
    struct import import = {.sync = {.options = options->sync,
                                     .import = &importer,
                                     .lock = PTHREAD_MUTEX_INITIALIZER},
                            .options = options,
                            .tree.only = options->manifest};
    struct fs *from = origin_open(options->sync.source, &options->how, NULL);
    struct capstan_session *session = NULL;
    int rc = from != NULL ? tool_session_open(&options->sync.place, &session)
                          : TOOL_FAILED;

    for (size_t i = 0; i < LINK_LOCKS; i++)
        pthread_mutex_init(&import.locks[i], NULL);
    if (rc == TOOL_OK) {
        from->is_following = options->sync.is_following;
        archive_tree_attach(&import.tree, import.sync.from = from);
        rc = run(&import, session);
    }
    *counts_out = import.sync.counts;
    capstan_session_close(&session);
    fs_close(from);
    archive_tree_fini(&import.tree);
    return rc;
}
