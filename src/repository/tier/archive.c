/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A key may be taken: by an earlier run that was killed, by a cluster that was
 * rebuilt or restored and gives the same numbers again, or by a damaged copy. An
 * object that has the file's bytes is adopted, and any other is left alone.
 *
 * A key is looked at first, and then written only if it is still free: some S3
 * servers ignore that condition.
 */
#include "repository/tier/archive.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include <capstan/cluster.h>

#include "base/clock.h"
#include "base/crc32c.h"
#include "base/hash.h"
#include "base/utf8.h"
#include "transfer/fs/acls.h"
#include "transfer/fs/directory.h"
#include "transfer/copy/copy.h"
#include "console/tool.h"

#define NAME_KEPT 200 /* bytes, so that the number fits behind */
#define KEYS_MAX 1000 /* that are tried for one file */
#define OWN_KEY_MAX 128

/* Results of the steps of an upload, besides 0 */
enum { IN_CLUSTER = -1, IN_REPOSITORY = -2, KEY_TAKEN = 1, KEY_RACED = 2 };

struct upload {
    struct archive *archive;
    struct copier copier;
    const char *path;
    struct fs_entry entry; /* of the file */
    struct fs_entry found; /* of its object */
    char key[PATH_MAX + 64];
    uint32_t crc;
};

static int fail_in_cluster(const struct upload *upload)
{
    tool_session_error(upload->archive->session, upload->path);
    return IN_CLUSTER;
}

static int fail_in_repository(const struct upload *upload)
{
    const struct fs *repo = upload->archive->repo;

    tool_error(upload->path, "not archived: %s", repo->error);
    return repo->code == -ENAMETOOLONG ? IN_CLUSTER : IN_REPOSITORY;
}

static uint64_t cluster_of(const struct archive *archive)
{
    struct capstan_cluster cluster;

    capstan_session_cluster(archive->session, &cluster);
    return cluster.digest;
}

/* Stat an inode, and limit its mode to what its ACL gives: objects get none. */
static int stat_floor(struct capstan_session *session, uint64_t ino,
                      struct capstan_stat *st)
{
    struct acls acls;
    int rc = capstan_inode_stat(session, ino, st);

    if (rc == 0 &&
        (rc = acls_read(&(struct side_entry){{session}, "", *st}, &acls)) == 0)
        st->mode = acls_floor(&acls, st->mode);
    return rc;
}

/*
 * Find the rights of an object or directory in a directory repository. One that is
 * set-group-ID or has a default ACL decides by itself who shares the archive.
 * @return 1: create it private, and call give_rights(); 0: its mode will do; a code.
 */
static int find_rights(struct fs *repo, const char *key,
                       const struct fs_entry *entry, struct rights *rights)
{
    struct heritage there;
    int rc;

    if (repo->ops->is_flat)
        return 0;
    if ((rc = acls_find_heritage(repo, key, &there)) != 0)
        return rc;
    *rights = (struct rights){.uid = entry->uid,
                              .gid = entry->gid,
                              .mode = entry->mode & ~there.umask};
    return !there.is_set_gid && !there.has_default_acl &&
           acls_would_widen(rights, there.gid);
}

static int give_rights(struct fs *repo, const char *key, const char *path,
                       const struct rights *rights)
{
    int rc =
        acls_give(rights, &(struct side_target){NULL, path, -1, 0, key}, 0);

    return rc == 0 ? 0 : fs_fail(repo, rc, key, "%s", strerror(-rc));
}

/* As copy_file(), with the object's rights. */
static int copy_object(struct copier *copier, struct copy *copy)
{
    struct rights rights;
    int rc = find_rights(copier->to, copy->to, &copy->from, &rights);

    copier->failed = copier->to;
    if (rc <= 0)
        return rc < 0 ? rc : copy_file(copier, copy);
    copy->from.mode = 0600;
    if ((rc = copy_stage(copier, copy)) == 0) {
        const struct output *out = copy->out.state;

        copier->failed = copier->to;
        rc = give_rights(copier->to, copy->to, out->temporary, &rights);
    }
    if (rc == 0)
        rc = copy_publish(copier, copy);
    copy_discard(copier, copy);
    return rc;
}

/* Set mode and group of an archive's directory. Users who may enter the directory
 * in the cluster may use its counterpart, as far as the umask allows; others must
 * not see its files there either. */
static void describe_directory(const struct archive *archive, const char *path,
                               unsigned depth, struct fs_entry *entry)
{
    const char *end = path;
    struct capstan_stat st = {0};
    char own[PATH_MAX];

    entry->mode = 0777;
    entry->gid = getegid();
    if (path == NULL || depth == 0)
        return;
    while (depth-- > 0 && *end != '\0')
        end = strchrnul(end + 1, '/');
    tool_path(own, "%.*s", (int)(end - path), path);
    if (capstan_resolve(archive->session, own, 0, &st.ino) != 0 ||
        stat_floor(archive->session, st.ino, &st) != 0)
        st.mode = 0;
    entry->mode = 0700 | (st.mode & 011) * 7;
    if ((st.mode & 011) != 011)
        entry->gid = st.gid;
}

static int make_directory(struct fs *repo, struct fs_entry entry)
{
    struct rights rights;
    char path[PATH_MAX];
    int rc = find_rights(repo, entry.key, &entry, &rights);

    if (rc <= 0)
        return rc < 0 ? rc : repo->ops->make(repo, &entry);
    entry.mode = 0700;
    if ((rc = repo->ops->make(repo, &entry)) != 0 ||
        (rc = fs_path(repo, entry.key, path)) != 0)
        return rc;
    return give_rights(repo, entry.key, path, &rights);
}

/* Make the directories of a key; a symbolic link among them is refused.
 * @param path  of the file in the cluster, or NULL. */
static int make_directories(const struct archive *archive, char *key,
                            const char *path)
{
    struct fs *repo = archive->repo;
    unsigned depth = 0;
    int rc = 0;

    for (char *end = key;
         rc == 0 && !repo->ops->is_flat && (end = strchr(end + 1, '/')) != NULL;
         *end = '/', depth++) {
        struct fs_entry entry = {.key = key, .type = FS_DIRECTORY};

        *end = '\0';
        if ((rc = repo->ops->stat(repo, &entry)) == -ENOENT) {
            describe_directory(archive, path, depth, &entry);
            if ((rc = make_directory(repo, entry)) == 0)
                rc = repo->ops->stat(repo, &entry);
        }
        if (rc == 0 && entry.type != FS_DIRECTORY)
            rc = fs_fail(repo, -ENOTDIR, key, "%s", strerror(ENOTDIR));
    }
    return rc;
}

/* True if stat() suggests a missing key. S3 answers EACCES instead to users who
 * may not list the bucket. */
static bool seems_free(const struct fs *repo, int rc)
{
    return rc == -ENOENT || (rc == -EACCES && repo->ops->is_flat);
}

/*
 * Make the key of the README or of a manifest.
 */

static void name_own(const struct archive *archive, const char *name, char *key)
{
    snprintf(key, OWN_KEY_MAX, "%016" PRIx64 "/" FS_MANIFESTS "/%s",
             cluster_of(archive), name);
}

/* Write a text to `key` unless that exists, and verify the stored bytes.
 * @param readers  gives mode and group; NULL: all may read. */
static int put_text(const struct archive *archive, char *key, const char *text,
                    size_t size, const struct manifest *readers)
{
    struct fs *repo = archive->repo;
    struct copier copier = {.to = repo};
    struct fs_entry entry = {.key = key,
                             .type = FS_FILE,
                             .mode = readers != NULL ? readers->mode : 0666,
                             .uid = geteuid(),
                             .gid = readers != NULL && readers->mode == 0660
                                        ? readers->gid
                                        : getegid(),
                             .size = size,
                             .mtime_ns = (int64_t)clock_wall(clock_real())};
    int rc = make_directories(archive, key, NULL);

    if (rc == 0)
        rc = copy_object(
            &copier, &(struct copy){.from = entry, .to = key, .bytes = text});
    if (rc == 0 || rc == -EEXIST)
        rc = repo->ops->stat(repo, &entry);
    return rc != 0 ? rc : fs_verify(repo, &entry, size, crc32c(0, text, size));
}

/* Write the README unless it exists. This also tests the credentials, so that
 * wrong ones seal no file. */
static int begin(struct archive *archive)
{
    struct fs *repo = archive->repo;
    char key[OWN_KEY_MAX];
    struct fs_entry entry = {.key = key};
    int rc = 0;

    name_own(archive, "README", key);
    if (!archive->is_begun &&
        seems_free(repo, rc = repo->ops->stat(repo, &entry)))
        rc = put_text(archive, key, manifest_readme, strlen(manifest_readme),
                      NULL);
    archive->is_begun = rc == 0;
    return rc;
}

static int keep_last(void *last, const struct fs_entry *entry)
{
    if (strstr(entry->key, MANIFEST_SUFFIX) && strcmp(entry->key, last) > 0)
        snprintf(last, OWN_KEY_MAX, "%s", entry->key);
    return 0;
}

/* Get the name of the last manifest; "" if there is none, or without the right to
 * list. */
static void find_last(const struct archive *archive, char *last)
{
    char top[PATH_MAX], error[FS_ERROR_MAX];
    struct fs *repo;

    tool_path(top, "%s/%016" PRIx64 "/" FS_MANIFESTS, archive->repo->top,
              cluster_of(archive));
    repo = origin_open(top, archive->options, error);
    *last = '\0';
    if (repo != NULL && repo->ops->list(repo, keep_last, last) != 0)
        *last = '\0';
    fs_close(repo);
}

/* The time for a manifest's name. Names order the manifests, so it is later than
 * the last one's, whatever the clocks say. */
static struct timespec time_after(const char *last)
{
    int64_t now_ns = (int64_t)clock_wall(clock_real()), last_ns = 0;
    struct tm tm = {0};
    const char *rest = strptime(last, "%Y%m%dT%H%M%S.", &tm);

    if (rest != NULL)
        last_ns = clock_stamp(
            &(struct timespec){timegm(&tm), strtol(rest, NULL, 10)});
    return clock_timespec(last_ns >= now_ns && last_ns < INT64_MAX ? last_ns + 1
                                                                   : now_ns);
}

int archive_manifest(struct archive *archive, struct manifest *manifest)
{
    char day[20], ending[32], name[64], key[OWN_KEY_MAX], last[OWN_KEY_MAX];
    struct timespec now;
    struct fs *repo = archive->repo;
    size_t size = 0;
    char *text = manifest_encode(manifest, &size);
    struct tm tm;
    int rc = text != NULL ? begin(archive) : fs_fail_memory(repo);

    if (rc == 0) {
        find_last(archive, last);
        now = time_after(last);
        strftime(day, sizeof(day), "%Y%m%dT%H%M%S", gmtime_r(&now.tv_sec, &tm));
        snprintf(ending, sizeof(ending), "-%016" PRIx64 MANIFEST_SUFFIX,
                 hash_name(0, text, size));
        snprintf(name, sizeof(name), "%s.%09uZ%s", day, (unsigned)now.tv_nsec,
                 ending);
        name_own(archive, name, key);
        if (strstr(last, ending) == NULL)
            rc = put_text(archive, key, text, size, manifest);
    }
    if (rc != 0)
        tool_error("the manifest",
                   "not archived: %s; repeat the command, or the archive lacks "
                   "modes and links",
                   repo->error);
    free(text);
    return rc == 0 ? 0 : -1;
}

/*
 * Files.
 */

/* Replace bytes that are not UTF-8, which S3 refuses. The inode's number keeps
 * keys apart. */
static void make_utf8(char *key)
{
    for (size_t left = strlen(key), len; left > 0; key += len, left -= len)
        if ((len = utf8_sequence((const unsigned char *)key, left)) == 0) {
            *key = '_';
            len = 1;
        }
}

static void name_key(struct upload *upload, uint64_t ino)
{
    const char *name = upload->path;
    int used = snprintf(upload->key, sizeof(upload->key), "%016" PRIx64,
                        cluster_of(upload->archive));

    for (size_t len; *name != '\0'; name += len + (name[len] == '/')) {
        size_t kept = len = strcspn(name, "/");

        while (kept > NAME_KEPT ||
               (kept > 0 && kept < len && (name[kept] & 0xc0) == 0x80))
            kept--;
        if ((len > 2 || strspn(name, ".") < len) &&
            (size_t)used + kept < PATH_MAX)
            used += snprintf(upload->key + used, kept + 2, "/%.*s", (int)kept,
                             name);
    }
    snprintf(upload->key + used, 32, ".%" PRIx64, ino);
    make_utf8(upload->key);
}

static int fail_in_file(const struct upload *upload)
{
    if (!tool_interrupted())
        tool_say("%s", upload->copier.from->error);
    return IN_CLUSTER;
}

static int send_bytes(struct upload *upload)
{
    struct copy copy = {.from = upload->entry, .to = upload->key};
    struct fs *repo = upload->archive->repo;
    int rc = copy_object(&upload->copier, &copy);

    upload->crc = copy.crc;
    if (rc != 0 && (upload->copier.failed != repo || rc == -ECANCELED))
        return fail_in_file(upload);
    if (rc == -EEXIST)
        return KEY_RACED;
    if (rc != 0 || repo->ops->stat(repo, &upload->found) != 0 ||
        fs_verify(repo, &upload->found, upload->entry.size, upload->crc) != 0)
        return fail_in_repository(upload);
    return 0;
}

/* Compare a chunk of the object with the file.
 * @return 0, KEY_TAKEN, or INT_MAX: the file cannot be read. */
static int compare_chunk(void *ctx, uint64_t offset, const void *bytes,
                         size_t length)
{
    struct upload *upload = ctx;
    struct copier *copier = &upload->copier;

    if (copier_reserve(copier, length + 1) != 0)
        fs_fail_memory(copier->from);
    else if (fs_read(copier->from, &upload->entry, offset, copier->buffers,
                     length) == 0)
        return memcmp(bytes, copier->buffers, length) == 0
                   ? fs_sum_chunk(&upload->crc, offset, bytes, length)
                   : KEY_TAKEN;
    fail_in_file(upload);
    return INT_MAX;
}

static int try_key(struct upload *upload)
{
    struct fs *repo = upload->archive->repo;
    struct fs_entry *found = &upload->found;
    int rc;

    *found = (struct fs_entry){.key = upload->key};
    rc = repo->ops->stat(repo, found);
    if (seems_free(repo, rc))
        return send_bytes(upload);
    if (rc != 0)
        return fail_in_repository(upload);
    if (found->type != FS_FILE || found->size != upload->entry.size ||
        found->is_cold)
        return KEY_TAKEN;
    rc = fs_stream(repo, found, compare_chunk, upload);
    if (rc == 0)
        progress_add(upload->archive->progress, found->size);
    return rc == 0                               ? 0
           : rc == INT_MAX || tool_interrupted() ? IN_CLUSTER
                                                 : KEY_TAKEN;
}

/* Store the file under the first key that is free or has its bytes. A key that
 * another run has just written is tried again, since it may have this file. */
static int store(struct upload *upload)
{
    char *end = upload->key + strlen(upload->key);

    for (unsigned number = 2; number < KEYS_MAX; number++) {
        int rc = try_key(upload);

        if (rc == KEY_RACED)
            rc = try_key(upload);
        if (rc <= 0)
            return rc;
        snprintf(end, 16, "-%u", number);
    }
    tool_error(upload->path, "not archived: %d keys for it have other bytes",
               KEYS_MAX);
    return IN_CLUSTER;
}

static int set_origin(struct upload *upload, uint64_t ino)
{
    struct capstan_session *session = upload->archive->session;
    struct capstan_tier_stat before;
    struct capstan_origin origin;

    if (origin_of(upload->archive->repo, &upload->found, &origin) != 0)
        return fail_in_repository(upload);
    snprintf(origin.version, sizeof(origin.version), "%s", upload->found.text);
    origin.crc = upload->crc;
    origin.has_crc = origin.is_archive = true;
    if (capstan_tier_stat(session, ino, &before) != 0)
        return fail_in_cluster(upload);
    if (before.has_origin)
        origin_keep_import(&origin, &before.origin);
    /* An imported file may have been released meanwhile. */
    if (capstan_want(session, ino, CAPSTAN_WANT_WAIT) != 0 ||
        capstan_origin_set(session, ino, &origin) != 0)
        return fail_in_cluster(upload);
    return 0;
}

static int upload_sealed(struct upload *upload, uint64_t ino)
{
    struct archive *archive = upload->archive;
    const struct fs_entry object = {.key = upload->key, .text = ""};
    struct capstan_origin origin;
    struct capstan_stat st;
    int rc;

    if (origin_of(archive->repo, &object, &origin) != 0 ||
        make_directories(archive, upload->key, upload->path) != 0 ||
        begin(archive) != 0)
        return fail_in_repository(upload);
    if (capstan_access(archive->session, upload->path, R_OK) == -EACCES ||
        capstan_seal(archive->session, ino) != 0 ||
        stat_floor(archive->session, ino, &st) != 0)
        return fail_in_cluster(upload);
    upload->entry = directory_entry(upload->path + 1, &st, false);
    /* An owner who may not read must not gain that as one of the object's others. */
    upload->entry.mode = st.mode & 0400 ? st.mode & 0664 : 0400;
    upload->entry.is_opened_by_ino = true;
    rc = store(upload);
    return rc == 0 ? set_origin(upload, ino) : rc;
}

int archive_file(struct archive *archive, const char *path, uint64_t ino)
{
    struct upload upload = {
        .archive = archive,
        .path = path,
        .copier = {.from =
                       directory_open(archive->session, "/", tool_interrupted),
                   .to = archive->repo,
                   .progress = archive->progress,
                   .is_summing = true}};
    int rc = IN_CLUSTER;

    name_key(&upload, ino);
    if (upload.copier.from != NULL)
        rc = upload_sealed(&upload, ino);
    else
        tool_error(path, "%s", strerror(ENOMEM));
    fs_close(upload.copier.from);
    copier_fini(&upload.copier);
    return rc;
}
