/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Replace a sealed file, under one of its names, by a copy.
 *
 *   1. Follow symbolic links to that name, and open the file.
 *   2. Lock it, so that one program copies and the others find that copy.
 *   3. Write the copy beside it, with its attributes, and sync.
 *   4. Rename it, if the name still means the sealed file.
 *
 * Possible failure modes are: any step fails (the copy is removed); the program
 * is killed (the next call for this file in this directory removes the copy).
 */
#include "client/files/unseal.h"

#include "base/mem.h"
#include "client/cli.h"
#include "client/files/names.h"

#include <capstan/rights.h>
#include <capstan/tier.h>

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define CHUNK (8u << 20)
#define LOCK_OFFSET (INT64_MAX - 1) /* behind all data */
#define LOCK_WAIT_US 10000

struct unseal {
    struct capstan_session *session;
    bool is_emptied;
    char path[PATH_MAX];
    char temporary[PATH_MAX + 40];
    struct capstan_stat stat;
    struct capstan_file *sealed;
    char *buffer;
};

static size_t directory_length(const char *path)
{
    const char *slash = strrchr(path, '/');

    return slash != NULL ? (size_t)(slash + 1 - path) : 0;
}

static int follow_links(struct unseal *u)
{
    for (int links = 0; links <= CAPSTAN_LINKS_MAX; links++) {
        int rc = capstan_lstat(u->session, u->path, &u->stat);
        size_t len, kept;

        if (rc != 0 || u->stat.type != CAPSTAN_SYMLINK)
            return rc;
        rc = capstan_readlink(u->session, u->path, u->buffer, PATH_MAX, &len);
        if (rc != 0)
            return rc;
        kept = *u->buffer == '/' ? 0 : directory_length(u->path);
        if (kept + len >= sizeof(u->path))
            return cli_fail(u->session, -ENAMETOOLONG, "%s", u->path);
        memcpy(u->path + kept, u->buffer, len);
        u->path[kept + len] = '\0';
    }
    return cli_fail(u->session, -ELOOP, "%s", u->path);
}

static int copy_bytes(struct unseal *u, struct capstan_file *copy)
{
    size_t got = CHUNK, put;
    int rc = 0;

    for (uint64_t at = 0; rc == 0 && got == CHUNK; at += got) {
        rc = capstan_file_read(u->sealed, at, u->buffer, CHUNK, &got);
        if (rc == 0 && got > 0)
            rc = capstan_file_write(copy, at, u->buffer, got, &put);
    }
    return rc;
}

/* A colleague who could write the sealed file owns the copy, and can write that too. */
static int keep_writable(struct unseal *u, uint64_t ino)
{
    struct capstan_change change = {.valid = CAPSTAN_SET_MODE};
    struct capstan_stat copy;
    int rc = capstan_inode_access(u->session, u->stat.ino, W_OK);

    if (rc != 0)
        return rc == -EACCES ? 0 : rc;
    rc = capstan_inode_stat(u->session, ino, &copy);
    if (rc != 0 || copy.uid == u->stat.uid)
        return rc;
    change.mode = copy.mode | S_IRUSR | S_IWUSR;
    return capstan_inode_setattr(u->session, ino, &change, NULL);
}

static int copy_rights(struct unseal *u, uint64_t ino)
{
    const struct capstan_rights_target to = {.session = u->session, .ino = ino};
    struct capstan_rights rights = {
        u->stat.uid, u->stat.gid, u->stat.mode, {{u->buffer, 0}}};
    struct capstan_rights_result result;
    int rc = capstan_xattr_get(u->session, u->stat.ino, ACL_XATTR_ACCESS,
                               u->buffer, ACL_BYTES_MAX, &rights.acls[0].len);

    if (rc != 0 && rc != -ENODATA && rc != -ENOTSUP)
        return rc;
    rc = capstan_rights_give(&to, &rights, CAPSTAN_RIGHTS_OWNER, &result);
    return rc != 0 || result.has_ids ? rc : keep_writable(u, ino);
}

/*
 * Copy times, extended attributes and rights. The times come first, so that the
 * records of `capstan sync` stay untouched.
 */
static int copy_attributes(struct unseal *u, uint64_t ino)
{
    struct capstan_change change = {.valid =
                                        CAPSTAN_SET_ATIME | CAPSTAN_SET_MTIME,
                                    .atime_ns = u->stat.atime_ns,
                                    .mtime_ns = u->stat.mtime_ns};
    int rc = capstan_inode_setattr(u->session, ino, &change, NULL);

    if (rc == 0)
        rc = cli_inherit_xattrs(u->session, u->stat.ino, ino, u->is_emptied);
    return rc == 0 ? copy_rights(u, ino) : rc;
}

static int write_copy(struct unseal *u)
{
    const struct capstan_layout layout = {u->stat.stripe_size, u->stat.width,
                                          0600 | CAPSTAN_MODE_EXACT};
    struct capstan_file *copy;
    int rc;

    capstan_unlink(u->session, u->temporary);
    rc = capstan_file_open(u->session, u->temporary,
                           CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_CREATE |
                               CAPSTAN_OPEN_EXCL | CAPSTAN_OPEN_NOSYNC,
                           &layout, &copy);
    if (rc != 0)
        return cli_fail(u->session, rc,
                        "%s: is sealed, and no copy can be "
                        "made in its directory",
                        u->path);
    if (!u->is_emptied)
        rc = copy_bytes(u, copy);
    if (rc == 0)
        rc = copy_attributes(u, capstan_file_ino(copy));
    if (rc == 0)
        rc = capstan_file_sync(copy);
    capstan_file_close(&copy);
    return rc;
}

/*
 * Wait until the lock is held, then check that the name is still the file's.
 * @return -EAGAIN: the name means another file by now.
 */
static int check_turn(struct unseal *u, struct capstan_lock *lock)
{
    struct capstan_stat now;
    bool is_held;
    int rc;

    while ((rc = capstan_lock_test(lock, &is_held)) == 0 && !is_held)
        capstan_session_wait(u->session, LOCK_WAIT_US);
    if (capstan_lstat(u->session, u->path, &now) != 0 || now.ino != u->stat.ino)
        return -EAGAIN;
    return rc;
}

static int replace(struct unseal *u, struct capstan_lock *lock)
{
    char error[CAPSTAN_ERROR_TEXT_MAX];
    bool is_held;
    int rc = check_turn(u, lock);

    if (rc != 0)
        return rc;
    snprintf(u->temporary, sizeof(u->temporary), "%.*s.capstan-unseal-%" PRIx64,
             (int)directory_length(u->path), u->path, u->stat.ino);
    rc = write_copy(u);
    if (rc == 0)
        rc = check_turn(u, lock);
    if (rc == 0)
        rc = capstan_rename(u->session, u->temporary, u->path, 0);
    memcpy(error, u->session->error, sizeof(error));
    if (rc != 0 && capstan_lock_test(lock, &is_held) == 0)
        capstan_unlink(u->session, u->temporary);
    memcpy(u->session->error, error, sizeof(error));
    return rc;
}

static int try_once(struct unseal *u)
{
    struct capstan_lock *lock;
    int rc = follow_links(u);

    if (rc == 0)
        rc = capstan_file_open(u->session, u->path, CAPSTAN_OPEN_READ, NULL,
                               &u->sealed);
    if (rc != 0)
        return rc;
    if (capstan_file_state(u->sealed) != CAPSTAN_WRITABLE) {
        rc = capstan_file_lock_start(u->sealed, LOCK_OFFSET, 1, false, &lock);
        if (rc == 0) {
            rc = replace(u, lock);
            capstan_lock_end(&lock);
        }
    }
    capstan_file_close(&u->sealed);
    return rc;
}

int cli_unseal(struct capstan_session *session, const char *path,
               bool is_emptied)
{
    struct unseal u = {.session = session, .is_emptied = is_emptied};
    int rc;

    if (snprintf(u.path, sizeof(u.path), "%s", path) >= (int)sizeof(u.path))
        return cli_fail(session, -ENAMETOOLONG, "unseal %s", path);
    u.buffer = mem_pages(CHUNK);
    if (u.buffer == NULL)
        return cli_fail(session, -ENOMEM, "unseal %s", path);
    rc = try_once(&u);
    if (rc == -EAGAIN)
        rc = try_once(&u);
    free(u.buffer);
    return rc == -EAGAIN ? cli_fail(session, rc, "unseal %s", path) : rc;
}

int capstan_unseal(struct capstan_session *session, const char *path)
{
    return cli_unseal(session, path, false);
}
