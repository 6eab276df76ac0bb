/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The cluster of the tests of access rights, in which servers know their users.
 *
 * The owner, user 10, has a directory that is closed to others, with files that
 * would be open to all. User 11 tries. Afterwards all must be as it was.
 */
#ifndef TESTS_SIM_ACCESS_FIXTURE_H
#define TESTS_SIM_ACCESS_FIXTURE_H

#include "client/cli.h"
#include "client/session/passes.h"
#include "sim/sim_cluster.h"
#include "tests/base/unit.h"

#include <capstan/check.h>
#include <capstan/inode.h>

#include <inttypes.h>
#include <string.h>

#define OWNER 10
#define OTHER 11

static struct sim_cluster sim;

/* Of what is in the closed directory. */
static struct numbers {
    uint64_t dir, file, empty, link;
} ino;

static inline struct capstan_session *root(void)
{
    return sim.clients[0];
}

/*
 * The world.
 */

static inline uint64_t ino_of(const char *path)
{
    struct capstan_stat stat = {.ino = 0};

    CU_ASSERT_EQUAL(capstan_lstat(root(), path, &stat), 0);
    return stat.ino;
}

static inline void give(const char *path, uint32_t mode)
{
    struct capstan_change change = {
        .valid = CAPSTAN_SET_UID | CAPSTAN_SET_GID, .uid = OWNER, .gid = OWNER};

    CU_ASSERT_EQUAL(capstan_setattr(root(), path, CAPSTAN_NOFOLLOW, &change),
                    0);
    change = (struct capstan_change){.valid = CAPSTAN_SET_MODE, .mode = mode};
    if (mode != 0)
        CU_ASSERT_EQUAL(capstan_setattr(root(), path, 0, &change), 0);
}

static inline void make_file(const char *path, uint32_t mode)
{
    struct capstan_file *file;
    size_t done;

    CU_ASSERT_EQUAL_FATAL(
        capstan_file_open(root(), path,
                          CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_CREATE, NULL,
                          &file),
        0);
    CU_ASSERT_EQUAL(capstan_file_write(file, 0, "abcdef", 6, &done), 0);
    CU_ASSERT_EQUAL(capstan_file_close(&file), 0);
    give(path, mode);
}

static inline void start(void)
{
    struct sim_config config = {.seed = 11,
                                .has_wrong_clocks = true,
                                .ntargets = 4,
                                .nclients = 3,
                                .stripe_size = 4096,
                                .timeout_ms = 60000,
                                .knows_users = true};

    umask(0);
    sim_init(&sim, &config);
    CU_ASSERT_EQUAL(capstan_mkdir(root(), "/closed", 0), 0);
    CU_ASSERT_EQUAL(capstan_mkdir(root(), "/closed/empty", 0), 0);
    CU_ASSERT_EQUAL(capstan_symlink(root(), "file", "/closed/link"), 0);
    make_file("/closed/file", 0666);
    CU_ASSERT_EQUAL(capstan_xattr_set(root(), ino_of("/closed/file"), "user.a",
                                      "one", 3, 0),
                    0);
    give("/closed/empty", 0777);
    give("/closed/link", 0);
    ino = (struct numbers){ino_of("/closed"), ino_of("/closed/file"),
                           ino_of("/closed/empty"), ino_of("/closed/link")};
    CU_ASSERT_EQUAL(capstan_mkdir(root(), "/open", 0777), 0);
    CU_ASSERT_EQUAL(capstan_mkdir(root(), "/sticky", 0), 0);
    make_file("/sticky/file", 0666);
    give("/sticky", 01777);
    give("/closed", 0700);
    sim_client_be(&sim, 1, OWNER, OWNER);
    sim_client_be(&sim, 2, OTHER, OTHER);
}

static inline void stop(void)
{
    sim_fini(&sim);
}

/* Everything that a change would show in: names, attributes, times. */
static inline void write_down(const char *path, char **at, const char *end)
{
    struct capstan_dirent entry;
    struct capstan_stat stat;
    struct capstan_dir *dir;
    char below[256];

    CU_ASSERT_EQUAL_FATAL(capstan_lstat(root(), path, &stat), 0);
    *at += snprintf(*at, (size_t)(end - *at),
                    "%s %" PRIx64 " %o %u %u %u %" PRIu64 " %" PRId64
                    " %" PRId64 "\n",
                    path, stat.ino, stat.mode, stat.uid, stat.gid, stat.nlink,
                    stat.size, stat.mtime_ns, stat.ctime_ns);
    CU_ASSERT_TRUE_FATAL(*at < end);
    if (stat.type != CAPSTAN_DIRECTORY)
        return;
    CU_ASSERT_EQUAL_FATAL(capstan_dir_open(root(), path, &dir), 0);
    while (capstan_dir_read(dir, &entry) == 0) {
        snprintf(below, sizeof(below), "%s/%s", path[1] != '\0' ? path : "",
                 entry.name);
        write_down(below, at, end);
    }
    capstan_dir_close(&dir);
}

static inline void snapshot(char text[4096])
{
    char *at = text;

    write_down("/", &at, text + 4096);
}

static inline int open_it(struct capstan_session *s, const char *path,
                          unsigned flags)
{
    struct capstan_file *file;
    char bytes[4];
    size_t done;
    int rc = capstan_file_open(s, path, flags, NULL, &file);

    if (rc != 0)
        return rc;
    rc = flags & CAPSTAN_OPEN_WRITE
             ? capstan_file_write(file, 0, "xyz", 3, &done)
             : capstan_file_read(file, 0, bytes, 3, &done);
    capstan_file_close(&file);
    return rc;
}

static inline int file_read(struct capstan_session *s)
{
    return open_it(s, "/closed/file", CAPSTAN_OPEN_READ);
}

static inline int list(struct capstan_dir *dir)
{
    struct capstan_dirent entry;
    int rc;

    while ((rc = capstan_dir_read(dir, &entry)) == 0)
        ;
    capstan_dir_close(&dir);
    return rc == -ENOENT ? 0 : rc;
}

static inline int dir_open(struct capstan_session *s)
{
    struct capstan_dir *dir;
    int rc = capstan_dir_open(s, "/closed", &dir);

    return rc == 0 ? list(dir) : rc;
}

static const struct capstan_origin origin = {.repository = "r", .key = "k"};
static const struct capstan_import six_bytes = {0666, 6, 0, &origin};

/* As a mount does before it goes by numbers. */
static inline void look_around(struct capstan_session *s)
{
    static const char *const names[] = {"file", "empty", "link"};
    struct capstan_stat got;

    CU_ASSERT_EQUAL(capstan_lookup_at(s, CAPSTAN_ROOT, "closed", 0, &got), 0);
    for (unsigned i = 0; i < 3; i++)
        CU_ASSERT_EQUAL(capstan_lookup_at(s, ino.dir, names[i], 0, &got), 0);
}

#endif
