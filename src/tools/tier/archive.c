/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Archiving. The key is CLUSTER/PATH.INODE. A sealed inode never changes and
 * its number is not used again, so a key never gets other bytes.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include <capstan/cluster.h>

#include "base/crc32c.h"
#include "base/mem.h"
#include "base/utf8.h"
#include "tools/tier/actions.h"

#define NAME_KEPT 200 /* bytes, so that the number fits behind */

struct upload {
    struct capstan_session *session;
    struct capstan_file *file;
    const char *path;
    struct repo *repo;
    struct repo_entry entry;
    char key[PATH_MAX + 64];
    void *buffer;
    uint32_t crc;
};

static int fail_in_cluster(const struct upload *upload)
{
    tool_session_error(upload->session, upload->path);
    return -1;
}

static int fail_in_repository(const struct upload *upload)
{
    tool_error(upload->path, "not archived: %s", upload->repo->error);
    return upload->repo->code == -ENAMETOOLONG ? -1 : -2;
}

/* S3 takes only UTF-8. The inode's number keeps keys apart. */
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
    struct capstan_cluster cluster;
    const char *name = upload->path;
    int used;

    capstan_session_cluster(upload->session, &cluster);
    used = snprintf(upload->key, sizeof(upload->key), "%016" PRIx64,
                    cluster.digest);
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

/* Make the key's directories; a symbolic link among them is refused. An object
 * store is asked for the key, so that a wrong secret seals no file. */
static int prepare(struct upload *upload)
{
    struct repo_entry entry = {.key = upload->key};
    struct repo *repo = upload->repo;
    int rc = 0;

    if (repo->ops->is_flat)
        return (rc = repo->ops->stat(repo, &entry)) == -ENOENT ? 0 : rc;
    for (char *end = upload->key;
         rc == 0 && (end = strchr(end + 1, '/')) != NULL; *end = '/') {
        *end = '\0';
        entry = (struct repo_entry){
            .key = upload->key, .type = REPO_DIRECTORY, .mode = 0700};
        rc = repo->ops->make(repo, &entry);
        if (rc == 0 && (rc = repo->ops->stat(repo, &entry)) == 0 &&
            entry.type != REPO_DIRECTORY)
            rc =
                repo_fail(repo, -ENOTDIR, upload->key, "%s", strerror(ENOTDIR));
    }
    return rc;
}

static size_t chunk_at(uint64_t offset, uint64_t size)
{
    return size - offset < repo_chunk_size(size) ? size - offset
                                                 : repo_chunk_size(size);
}

static int send_bytes(struct upload *upload, struct progress *progress)
{
    uint64_t offset = 0, size = upload->entry.size;
    struct repo *repo = upload->repo;

    do {
        size_t length = chunk_at(offset, size), done = 0;

        if (tool_interrupted())
            return -1;
        if (length > 0 &&
            (capstan_file_read(upload->file, offset, upload->buffer, length,
                               &done) != 0 ||
             done != length))
            return fail_in_cluster(upload);
        upload->crc = crc32c(upload->crc, upload->buffer, length);
        if (repo->ops->write(repo, &upload->entry, offset, upload->buffer,
                             length) != 0)
            return fail_in_repository(upload);
        progress_add(progress, length);
        offset += length;
    } while (offset < size);
    return 0;
}

static int upload_sealed(struct upload *upload, uint64_t ino,
                         struct progress *progress)
{
    struct repo_entry back = {.key = upload->key};
    struct capstan_origin origin;
    struct capstan_stat st;
    int rc;

    if (origin_of(upload->repo, &upload->entry, &origin) != 0 ||
        prepare(upload) != 0)
        return fail_in_repository(upload);
    if (capstan_inode_open(upload->session, ino, CAPSTAN_OPEN_READ,
                           &upload->file, NULL) != 0 ||
        capstan_seal(upload->session, ino) != 0 ||
        capstan_inode_stat(upload->session, ino, &st) != 0)
        return fail_in_cluster(upload);
    upload->entry.size = st.size;
    upload->entry.mode = (st.mode & 0644) | 0400;
    upload->entry.mtime_ns = st.mtime_ns;
    upload->buffer = malloc(chunk_at(0, st.size) + 1);
    if (upload->buffer == NULL) {
        tool_error(upload->path, "%s", strerror(ENOMEM));
        return -1;
    }
    if ((rc = send_bytes(upload, progress)) != 0)
        return rc;
    if (upload->repo->ops->stat(upload->repo, &back) != 0 ||
        repo_verify(upload->repo, &back, st.size, upload->crc) != 0)
        return fail_in_repository(upload);
    snprintf(origin.version, sizeof(origin.version), "%s", back.text);
    origin.crc = upload->crc;
    origin.has_crc = origin.is_archive = true;
    /* An imported file may have been released meanwhile. */
    if (capstan_want(upload->session, ino, CAPSTAN_WANT_WAIT) != 0 ||
        capstan_origin_set(upload->session, ino, &origin) != 0)
        return fail_in_cluster(upload);
    return 0;
}

int archive_file(struct capstan_session *session, const char *path,
                 uint64_t ino, struct repo *repo, struct progress *progress)
{
    struct upload upload = {
        .session = session,
        .path = path,
        .repo = repo,
        .entry = {.key = upload.key, .text = "", .type = REPO_FILE}};
    int rc;

    name_key(&upload, ino);
    rc = upload_sealed(&upload, ino, progress);
    repo->ops->abort(repo);
    if (upload.file != NULL)
        capstan_file_close(&upload.file);
    free(upload.buffer);
    return rc;
}
