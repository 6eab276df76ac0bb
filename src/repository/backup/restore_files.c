/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Restores files, links and special files. Each is made under a temporary name,
 * checked, given its attributes by inode, and then renamed. So a name that
 * exists is whole, and a killed restore continues with those that do not. An
 * existing file counts as unchanged only after it has been read.
 *
 * In a batch, a file's `rc` is 0 while it has steps to take.
 */
#include "repository/backup/restore.h"

#include <errno.h>
#include <unistd.h>

#include <capstan/tier.h>

#include "base/array.h"
#include "base/err.h"
#include "base/mem.h"
#include "repository/backup/contents.h"

#define BLOCK 4096 /* zeros become a hole if they fill one */
#define TEMPORARY_MAX 96
#define SET_ID 06000u
#define SET_TIMES (CAPSTAN_SET_ATIME | CAPSTAN_SET_MTIME)
#define SET_OWNER (CAPSTAN_SET_UID | CAPSTAN_SET_GID)
#define ENDED (-ECANCELED) /* it is counted or reported */
#define ALONE 1            /* it is not staged in the batch */
#define UNKNOWN UINT64_MAX /* the inode of a file whose lookup fails */

/* The first two are the results of contents_compare(). */
enum verdict { SAME, DIFFERENT, DAMAGED };

/* The state of one thread. */
struct restorer {
    struct restore *restore;
    struct backup *backup;
    struct capstan_session *session;
    struct reader reader;
    struct contents contents; /* borrows the reader's chunk */
    size_t count;
    struct entry *entries[BATCH_FILES];
    struct capstan_batch_file files[BATCH_FILES];
    uint64_t replaced[BATCH_FILES]; /* the inode that has the name, or 0 */
    bool is_lost[BATCH_FILES];      /* that inode is lost or damaged */
    uint64_t linked[BATCH_FILES];   /* the inode of another name, or 0 */
    uint64_t made[BATCH_FILES];     /* the inode that gets the name */
    char temporaries[BATCH_FILES][TEMPORARY_MAX];
};

/*
 * Attributes.
 */

static int set_xattrs(struct capstan_session *session,
                      const struct entry *entry, uint64_t ino)
{
    char *text = strdup(entry->xattrs), *rest = text;
    const char *name, *value;
    int rc = text != NULL ? 0 : -ENOMEM;
    size_t length;

    while (rc == 0 && (name = field_take(&rest, NULL)) != NULL &&
           (value = field_take(&rest, &length)) != NULL)
        if (acl_kind_of(name, strlen(name)) == ACL_KINDS &&
            (rc = capstan_xattr_set(session, ino, name, value, length, 0)) ==
                -EPERM &&
            geteuid() != 0)
            rc = 0;
    free(text);
    return rc;
}

static struct capstan_change change_of(const struct entry *entry)
{
    const struct capstan_stat *st = &entry->stat;

    return (struct capstan_change){
        .valid = SET_OWNER | SET_TIMES |
                 (st->type != CAPSTAN_SYMLINK ? CAPSTAN_SET_MODE : 0),
        .mode = st->mode,
        .uid = st->uid,
        .gid = st->gid,
        .atime_ns = st->atime_ns,
        .mtime_ns = st->mtime_ns};
}

static int set_rights_and_times(struct capstan_session *session,
                                const struct entry *entry, uint64_t ino)
{
    const struct side_target to = {session, entry->path, -1, ino, NULL};
    struct capstan_change times = change_of(entry);
    struct rights rights;
    int rc = entry_rights(entry, &rights);

    times.valid = SET_TIMES;
    if (rc == 0)
        rc = capstan_inode_setattr(session, ino, &times, NULL);
    return rc == 0 ? acls_give(&rights, &to, CAPSTAN_RIGHTS_OWNER) : rc;
}

static void origin_of_entry(const struct entry *entry,
                            struct capstan_origin *origin)
{
    snprintf(origin->repository, CAPSTAN_REPOSITORY_MAX, "%s",
             entry->repository);
    snprintf(origin->key, CAPSTAN_KEY_MAX, "%s", entry->key);
    snprintf(origin->version, CAPSTAN_VERSION_MAX, "%s", entry->version);
    origin->crc = entry->origin_crc;
    origin->has_crc = entry->flags & ENTRY_ORIGIN_CRC;
    origin->is_archive = entry->flags & ENTRY_ORIGIN_ARCHIVE;
}

int restore_attributes(struct capstan_session *session,
                       const struct entry *entry, uint64_t ino)
{
    bool is_present = !(entry->flags & ENTRY_ABSENT);
    struct capstan_origin origin = {.crc = 0};
    int rc = set_xattrs(session, entry, ino);

    if (rc == 0)
        rc = set_rights_and_times(session, entry, ino);
    if (rc == 0 && is_present && (entry->flags & ENTRY_SEALED))
        rc = capstan_seal(session, ino);
    if (rc == 0 && is_present && *entry->repository != '\0') {
        origin_of_entry(entry, &origin);
        rc = capstan_origin_set(session, ino, &origin);
    }
    if (rc == 0 && (entry->flags & ENTRY_PINNED))
        rc = capstan_pin(session, ino, true);
    return rc;
}

/* True if one setattr restores the entry: no xattrs, seal or set-id bits. */
static bool is_plain(const struct entry *entry)
{
    return *entry->xattrs == '\0' && !(entry->flags & ENTRY_SEALED) &&
           !(entry->stat.mode & SET_ID);
}

/*
 * Existing names.
 */

static void note_inode(struct restorer *r, const struct entry *entry,
                       uint64_t ino)
{
    if (entry->stat.nlink < 2)
        return;
    pthread_mutex_lock(&r->restore->lock);
    backup_check_local(r->backup,
                       hashmap_put(&r->restore->linked, entry->stat.ino, ino));
    pthread_mutex_unlock(&r->restore->lock);
}

static uint64_t noted_inode(struct restorer *r, const struct entry *entry)
{
    uint64_t ino;

    if (entry->stat.nlink < 2)
        return 0;
    pthread_mutex_lock(&r->restore->lock);
    ino = hashmap_get(&r->restore->linked, entry->stat.ino);
    pthread_mutex_unlock(&r->restore->lock);
    return ino;
}

/* Note an existing file, unless another user's would get more names. */
static void note_unchanged(struct restorer *r, size_t i)
{
    const struct capstan_stat *st = &r->files[i].stat;

    if (st->uid == r->entries[i]->stat.uid || st->uid == geteuid())
        note_inode(r, r->entries[i], st->ino);
}

static int fail(struct restorer *r, size_t i, int rc)
{
    backup_fail(r->backup, r->session, r->entries[i]->path, rc);
    return ENDED;
}

/* Complete the stat of a name that exists, or whose lookup has failed. */
static int look_closer(struct restorer *r, struct capstan_batch_file *file)
{
    if (file->rc == -EIO) { /* once more, for the cause */
        file->stat = (struct capstan_stat){.ino = UNKNOWN};
        return capstan_lookup_at(r->session, file->dir, file->name, 0,
                                 &file->stat);
    }
    return file->rc == 0 && file->stat.is_partial &&
                   file->stat.type == CAPSTAN_FILE
               ? capstan_inode_stat(r->session, file->stat.ino, &file->stat)
               : file->rc;
}

/*
 * Compare an existing name with its entry. A damaged file with another size or
 * mtime may be a later version, and is only DIFFERENT. But those of a file that
 * has lost a part mean nothing. Only the text tells that from a failing disk.
 * @return an enum verdict, or a code.
 */
static int compare(struct restorer *r, size_t i)
{
    const struct capstan_stat *st = &r->files[i].stat,
                              *saved = &r->entries[i]->stat;
    int rc = look_closer(r, &r->files[i]);

    if (rc == 0 && st->ino == r->linked[i])
        return SAME;
    if (r->backup->options.is_overwriting && (rc == 0 || rc == -EIO))
        return DIFFERENT;
    if (rc == 0 && st->size == saved->size && st->mtime_ns == saved->mtime_ns) {
        rc = contents_compare(&r->contents, r->entries[i], st);
        return rc < 0 && capstan_errno(rc) == EIO ? DAMAGED : rc;
    }
    if (rc == 0 && (st->type != CAPSTAN_FILE ||
                    (rc = contents_probe(&r->contents, st)) != -EIO))
        return DIFFERENT;
    return rc == -EIO && strstr(capstan_session_error(r->session),
                                err_text(-ERR_LOST)) != NULL
               ? DAMAGED
               : rc;
}

int restore_compare_acls(struct capstan_session *session,
                         const struct entry *entry,
                         const struct capstan_stat *now)
{
    struct rights saved;
    struct acls acls;
    int rc;

    if ((rc = entry_rights(entry, &saved)) != 0 ||
        (rc = acls_read(&(struct side_entry){{session}, entry->path, *now},
                        &acls)) != 0)
        return rc;
    rights_move(&saved, now->uid, now->gid);
    for (unsigned kind = 0; kind < ACL_KINDS; kind++)
        rc |= !rights_same_acl(&acls.of[kind], &saved.acls.of[kind]);
    return rc;
}

/* Count a file that has the saved bytes. */
static int leave_same(struct restorer *r, size_t i)
{
    int rc = restore_compare_acls(r->session, r->entries[i], &r->files[i].stat);

    if (rc < 0)
        return fail(r, i, rc);
    note_unchanged(r, i);
    if (rc == 0)
        r->backup->counts[BACKUP_UNCHANGED]++;
    else
        backup_report(r->backup, BACKUP_FAILED, r->entries[i]->path,
                      "not restored: it has another ACL than the saved one; "
                      "--overwrite replaces the file");
    return ENDED;
}

/* Return 0 to restore a looked-up name; ENDED if unchanged or in conflict. */
static int check_existing(struct restorer *r, size_t i)
{
    const struct entry *entry = r->entries[i];
    struct capstan_stat *st = &r->files[i].stat;
    int rc;

    if (r->files[i].rc == 0 && st->ino == 0)
        return 0;
    if ((rc = compare(r, i)) < 0)
        return fail(r, i, rc);
    if (rc == SAME)
        return leave_same(r, i);
    r->is_lost[i] = rc == DAMAGED;
    if ((r->is_lost[i] || r->backup->options.is_overwriting) &&
        st->type != CAPSTAN_DIRECTORY) {
        r->replaced[i] = st->ino;
        st->ino = 0; /* the new file inherits nothing */
        return 0;
    }
    backup_report(r->backup, BACKUP_FAILED, entry->path, "not restored: %s",
                  st->type == CAPSTAN_DIRECTORY
                      ? "a directory has this name; --to restores elsewhere"
                      : "another file has this name; --overwrite replaces it, "
                        "and --to restores elsewhere");
    return ENDED;
}

static void prepare_lookup(struct restorer *r, size_t i)
{
    const struct entry *entry = r->entries[i];

    r->files[i] = (struct capstan_batch_file){
        .dir = hashmap_get(&r->restore->directories, entry->parent),
        .name = basename(entry->path),
        .temporary = r->temporaries[i],
        .layout.mode = 0600 | CAPSTAN_MODE_EXACT};
    r->replaced[i] = 0;
    r->linked[i] = noted_inode(r, entry);
}

static void begin(struct restorer *r, size_t i)
{
    const struct entry *entry = r->entries[i];
    struct capstan_batch_file *file = &r->files[i];
    char temporary[PATH_MAX];

    prepare_lookup(r, i);
    if (file->dir == 0) { /* its directory was reported */
        r->backup->counts[BACKUP_FAILED]++;
        file->rc = ENDED;
        return;
    }
    if (entry->flags & (ENTRY_OLDER | ENTRY_MISSING | ENTRY_PREFIX))
        backup_report(r->backup, BACKUP_CHANGING, entry->path,
                      "could not be backed up; this run has %s",
                      entry->flags & ENTRY_OLDER
                          ? "the version of an earlier one"
                      : entry->flags & ENTRY_PREFIX ? "its beginning"
                                                    : "no version of it");
    file_name_temporary(&(struct side){r->session}, file->name, file->dir,
                        temporary);
    snprintf(r->temporaries[i], TEMPORARY_MAX, "%.95s", temporary);
    if (is_plain(entry))
        file->change = change_of(entry);
    file->rc = entry->flags & ENTRY_MISSING ? ENDED : 0;
}

/*
 * Staging.
 */

static int write_sparse(void *file, uint64_t offset, const void *bytes,
                        size_t length)
{
    const char *chunk = bytes;
    size_t start = 0, done;
    int rc = 0;

    for (size_t at = 0; rc == 0 && start < length; at += BLOCK) {
        size_t end = at < length ? at : length;

        if (length - end >= BLOCK ? !array_is_zero(chunk + at, BLOCK)
                                  : end < length)
            continue;
        if (end > start)
            rc = capstan_file_write(file, offset + start, chunk + start,
                                    end - start, &done);
        start = at + BLOCK;
    }
    return rc;
}

static int stage_bytes(struct restorer *r, const struct entry *entry,
                       struct capstan_batch_file *file)
{
    struct capstan_file *opened;
    int closed, rc = capstan_create_at(r->session, file->dir, file->temporary,
                                       CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_EXCL,
                                       &file->layout, &opened, NULL);

    if (rc != 0)
        return rc;
    file->staged = capstan_file_ino(opened);
    if (file->bytes != NULL)
        rc = write_sparse(opened, 0, file->bytes, file->length);
    else if (entry->stat.size > 0)
        rc = reader_stream(&r->reader, entry, write_sparse, opened);
    if (rc == 0)
        rc = capstan_file_truncate(opened, entry->stat.size);
    closed = capstan_file_close(&opened);
    return rc != 0 ? rc : closed;
}

static int stage_alone(struct restorer *r, size_t i)
{
    struct capstan_session *session = r->session;
    struct capstan_batch_file *file = &r->files[i];
    const struct entry *entry = r->entries[i];
    struct capstan_origin origin = {.crc = 0};
    const struct capstan_import import = {file->layout.mode, entry->stat.size,
                                          entry->stat.mtime_ns, &origin};
    struct capstan_stat st = {.ino = 0};
    int rc;

    origin_of_entry(entry, &origin);
    if (r->linked[i] != 0)
        rc = capstan_link_at(session, r->linked[i], file->dir, file->temporary,
                             &st);
    else if (entry->flags & ENTRY_ABSENT)
        rc = capstan_import_at(session, file->dir, file->temporary, &import,
                               &st);
    else if (entry->stat.type == CAPSTAN_FILE)
        return stage_bytes(r, entry, file);
    else if (entry->stat.type == CAPSTAN_SYMLINK)
        rc = capstan_symlink_at(session, entry->text, file->dir,
                                file->temporary, &st);
    else
        rc = capstan_mknod_at(session, file->dir, file->temporary,
                              entry->stat.type, file->layout.mode,
                              entry->stat.rdev, &st);
    file->staged = st.ino;
    return rc;
}

static void discard(struct restorer *r, struct capstan_batch_file *file)
{
    if (file->staged != 0)
        capstan_unlink_at(r->session, file->dir, file->temporary);
    file->staged = 0;
}

static bool has_hole(const struct capstan_batch_file *file)
{
    for (size_t at = 0; at + BLOCK <= file->length; at += BLOCK)
        if (array_is_zero((const char *)file->bytes + at, BLOCK))
            return true;
    return false;
}

/* Write files under temporary names: small ones batched, the rest singly. */
static void stage(struct restorer *r)
{
    for (size_t i = 0; i < r->count; i++) {
        const struct entry *entry = r->entries[i];

        if (r->files[i].rc == 0 &&
            (r->linked[i] != 0 || entry->stat.type != CAPSTAN_FILE ||
             (entry->stat.size > 0 && !reader_is_small(entry))))
            r->files[i].rc = ALONE;
    }
    reader_get_small(&r->reader, r->entries, r->files, r->count);
    for (size_t i = 0; i < r->count; i++)
        if (r->files[i].rc == 0 && has_hole(&r->files[i]))
            r->files[i].rc = ALONE;
    capstan_batch_stage(r->session, r->files, r->count);
    for (size_t i = 0; i < r->count; i++) {
        struct capstan_batch_file *file = &r->files[i];
        bool is_done = file->rc == 0 && is_plain(r->entries[i]);
        int rc = backup_is_stopped(r->backup) ? ENDED : file->rc;

        if (rc != 0 && rc != ENDED && rc != -ETIMEDOUT) {
            discard(r, file);
            rc = stage_alone(r, i);
        }
        if (rc == 0 && !is_done && r->linked[i] == 0)
            rc = restore_attributes(r->session, r->entries[i], file->staged);
        file->rc = rc == 0 ? 0 : fail(r, i, rc);
    }
}

/* Rename staged names into place: files in a durable batch, the rest singly. */
static void publish(struct restorer *r)
{
    for (size_t i = 0; i < r->count; i++) {
        struct capstan_batch_file *file = &r->files[i];

        if (file->rc == 0 && r->replaced[i] != 0)
            backup_report(r->backup, BACKUP_REPLACED, r->entries[i]->path,
                          "is replaced%s",
                          r->is_lost[i] ? ": it was lost or damaged" : "");
        file->stat.ino = r->replaced[i];
        r->made[i] = file->staged;
        if (file->rc == 0 && (r->entries[i]->stat.type != CAPSTAN_FILE ||
                              r->replaced[i] == UNKNOWN))
            file->rc = ALONE;
    }
    capstan_batch_publish(r->session, r->files, r->count);
    for (size_t i = 0; i < r->count; i++) {
        struct capstan_batch_file *file = &r->files[i];
        const struct entry *entry = r->entries[i];
        int rc = file->rc;

        if (rc != 0 && rc != ENDED && rc != -ETIMEDOUT)
            rc = capstan_rename_at(
                r->session, file->dir, file->temporary, file->dir, file->name,
                file->stat.ino == 0 ? CAPSTAN_RENAME_NOREPLACE : 0);
        if (rc != 0) {
            fail(r, i, rc);
            if (rc != -ETIMEDOUT)
                discard(r, file);
            continue;
        }
        note_inode(r, entry, r->made[i]);
        r->backup->counts[entry->flags & ENTRY_ABSENT ? BACKUP_ABSENT
                                                      : BACKUP_DONE]++;
        if (entry->object != 0 && r->linked[i] == 0)
            r->backup->counts[BACKUP_BYTES] += entry->stat.size;
    }
}

/* Read the jobs' entries, which the caller frees. */
static void load(struct restorer *r, void **jobs, size_t count)
{
    for (r->count = 0; r->count < count && !backup_is_stopped(r->backup);
         r->count++) {
        r->entries[r->count] =
            selection_entry(&r->restore->selection, jobs[r->count]);
        if (r->entries[r->count] == NULL)
            break;
    }
}

/* Note the names that exist unchanged. work_many() reports all failures. */
static int survey_many(void *ctx, struct capstan_session *session, void *state,
                       void **jobs, size_t count)
{
    struct restorer *r = state;

    load(r, jobs, count);
    for (size_t i = 0; i < r->count; i++) {
        prepare_lookup(r, i);
        if (r->files[i].dir == 0 || (r->entries[i]->flags & ENTRY_MISSING))
            r->files[i].rc = ENDED;
    }
    capstan_batch_lookup(session, r->files, r->count);
    for (size_t i = 0; i < r->count; i++) {
        if (r->files[i].rc == 0 && r->files[i].stat.ino != 0 &&
            noted_inode(r, r->entries[i]) == 0 && compare(r, i) == SAME)
            note_unchanged(r, i);
        free(r->entries[i]);
    }
    return 0;
}

static int work_many(void *ctx, struct capstan_session *session, void *state,
                     void **jobs, size_t count)
{
    struct restorer *r = state;

    load(r, jobs, count);
    for (size_t i = 0; i < r->count; i++)
        begin(r, i);
    capstan_batch_lookup(session, r->files, r->count);
    for (size_t i = 0; i < r->count; i++)
        r->files[i].rc = check_existing(r, i);
    stage(r);
    publish(r);
    for (size_t i = 0; i < r->count; i++)
        free(r->entries[i]);
    return 0;
}

static int create_state(void *ctx, struct capstan_session *session,
                        void **state_out)
{
    struct restore *restore = ctx;
    struct restorer *r = *state_out = mem_calloc(1, sizeof(*r));

    if (r == NULL)
        return backup_check_local(restore->selection.backup, -ENOMEM);
    r->restore = restore;
    r->backup = restore->selection.backup;
    r->session = session;
    if (reader_init(&r->reader, r->backup) != 0)
        return -ECANCELED;
    r->contents = (struct contents){r->backup, session, r->reader.chunk, NULL};
    return 0;
}

static void destroy_state(void *restorer)
{
    if (restorer != NULL)
        reader_fini(&((struct restorer *)restorer)->reader);
    free(restorer);
}

struct pool_ops restore_ops(struct restore *restore)
{
    return (struct pool_ops){.place = &restore->selection.backup->options.place,
                             .ctx = restore,
                             .create_state = create_state,
                             .destroy_state = destroy_state,
                             .drop = item_drop,
                             .weigh = item_weigh,
                             .work_many = work_many};
}

void restore_find_links(struct restore *restore)
{
    struct selection further = restore->selection;
    struct pool_ops ops = restore_ops(restore);

    further.files.count = 0;
    ops.work_many = survey_many;
    if (further.links.count > 0 && !further.backup->options.is_overwriting)
        selection_work(&further, &ops);
}
