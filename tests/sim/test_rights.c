/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What POSIX says of permissions, on a simulated cluster of four targets; once
 * where clients say who they are, and once where servers know it.
 *
 * Client 0 is user 0 unless a test says otherwise, client 1 an ordinary user.
 */
#include "client/paths/dirs.h"
#include "sim/posix_kit.h"
#include "tests/base/unit.h"

#include <string.h>

/*
 * Bits: what each of a mode lets whom do.
 */

#define OWNER 10
#define GROUP 20
#define SEARCH 1u
#define CHANGE 3u /* write and search */
#define LIST 4u

/* A class gets the bits, and the others those that it does not get. */
static const struct class {
    uint32_t uid, gid, group;
    unsigned shift;
} classes[] = {
    {OWNER, 99, GROUP, 6},
    {11, GROUP, 99, 3},
    {11, 99, GROUP, 3},
    {11, 99, 98, 0},
};
#define CLASSES (sizeof(classes) / sizeof(classes[0]))

static uint32_t mode_for(const struct class *class, unsigned bits)
{
    uint32_t all = bits << class->shift;

    for (unsigned shift = 0; shift < 9; shift += 3)
        if (shift != class->shift)
            all |= (7 - bits) << shift;
    return all;
}

static void become_one_of(const struct class *class)
{
    become_member(1, class->uid, class->gid, class->group);
}

static int set_times(const char *path, unsigned valid)
{
    struct capstan_change change = {
        .valid = valid, .atime_ns = 1000, .mtime_ns = 2000};

    return capstan_setattr(s(1), path, 0, &change);
}

static int set_size(const char *path)
{
    struct capstan_change change = {.valid = CAPSTAN_SET_SIZE, .size = 3};

    return capstan_setattr(s(1), path, 0, &change);
}

/* In /d, each with a name of its own; /open is there for all. */

static int stat_it(void)
{
    struct capstan_stat stat;

    return capstan_stat(s(1), "/d/file", &stat);
}

static int read_it(void)
{
    return open_as(1, "/d/file", CAPSTAN_OPEN_READ | CAPSTAN_OPEN_CREATE);
}

static int write_it(void)
{
    return open_as(1, "/d/file", CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_TRUNCATE);
}

static int truncate_it(void)
{
    return set_size("/d/file");
}

static int touch_it(void)
{
    return set_times("/d/file", CAPSTAN_SET_ATIME_NOW | CAPSTAN_SET_MTIME_NOW);
}

static int readlink_it(void)
{
    char text[8];
    size_t len;

    return capstan_readlink(s(1), "/d/link", text, sizeof(text), &len);
}

static int chmod_own(void)
{
    return chmod_as(1, "/d/own", 0600);
}

static int chown_own(void)
{
    struct capstan_change change = {.valid = CAPSTAN_SET_GID, .gid = 99};

    return capstan_setattr(s(1), "/d/own", 0, &change);
}

static int link_out(void)
{
    return capstan_link(s(1), "/d/file", "/open/link_out");
}

static int link_in(void)
{
    return capstan_link(s(1), "/open/file", "/d/link_in");
}

static int create(void)
{
    return open_as(1, "/d/create", CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_CREATE);
}

static int mkdir_it(void)
{
    return capstan_mkdir(s(1), "/d/mkdir", 0755);
}

static int mkfifo_it(void)
{
    return capstan_mknod(s(1), "/d/mkfifo", CAPSTAN_FIFO, 0644, 0);
}

static int symlink_it(void)
{
    return capstan_symlink(s(1), "text", "/d/symlink");
}

static int unlink_it(void)
{
    return capstan_unlink(s(1), "/d/unlink");
}

static int rmdir_it(void)
{
    return capstan_rmdir(s(1), "/d/rmdir");
}

static int rename_within(void)
{
    return capstan_rename(s(1), "/d/within", "/d/renamed", 0);
}

static int rename_out(void)
{
    return capstan_rename(s(1), "/d/out", "/open/out", 0);
}

static int rename_in(void)
{
    return capstan_rename(s(1), "/open/in", "/d/in", 0);
}

static int exchange(void)
{
    return capstan_rename(s(1), "/open/file", "/d/file",
                          CAPSTAN_RENAME_EXCHANGE);
}

static int list(void)
{
    struct capstan_dirent entry;
    struct capstan_dir *dir;
    int rc = capstan_dir_open(s(1), "/d", &dir);

    if (rc != 0)
        return rc;
    rc = capstan_dir_read(dir, &entry);
    capstan_dir_close(&dir);
    return rc;
}

static const struct row {
    const char *name;
    int (*attempt)(void);
    unsigned needs;
} rows[] = {
    {"stat", stat_it, SEARCH},
    {"open to read", read_it, SEARCH},
    {"open to write", write_it, SEARCH},
    {"truncate", truncate_it, SEARCH},
    {"utimensat", touch_it, SEARCH},
    {"readlink", readlink_it, SEARCH},
    {"chmod", chmod_own, SEARCH},
    {"chown", chown_own, SEARCH},
    {"link out", link_out, SEARCH},
    {"link in", link_in, CHANGE},
    {"create", create, CHANGE},
    {"mkdir", mkdir_it, CHANGE},
    {"mkfifo", mkfifo_it, CHANGE},
    {"symlink", symlink_it, CHANGE},
    {"unlink", unlink_it, CHANGE},
    {"rmdir", rmdir_it, CHANGE},
    {"rename within", rename_within, CHANGE},
    {"rename out", rename_out, CHANGE},
    {"rename in", rename_in, CHANGE},
    {"exchange", exchange, CHANGE},
    {"list", list, LIST},
};
#define ROWS (sizeof(rows) / sizeof(rows[0]))

static void make_directory(const struct class *class, unsigned bits)
{
    static const char *const files[] = {"/d/file", "/d/own",    "/d/unlink",
                                        "/d/out",  "/d/within", "/open/file",
                                        "/open/in"};

    CU_ASSERT_EQUAL(capstan_mkdir(s(0), "/d", 0777), 0);
    CU_ASSERT_EQUAL(capstan_mkdir(s(0), "/open", 0777), 0);
    CU_ASSERT_EQUAL(capstan_mkdir(s(0), "/d/rmdir", 0700), 0);
    CU_ASSERT_EQUAL(capstan_symlink(s(0), "text", "/d/link"), 0);
    for (unsigned i = 0; i < sizeof(files) / sizeof(files[0]); i++)
        make_closed(files[i], 0666);
    CU_ASSERT_EQUAL(chown_as(0, "/d/own", class->uid, 0), 0);
    CU_ASSERT_EQUAL(chown_as(0, "/d", OWNER, GROUP), 0);
    CU_ASSERT_EQUAL(chmod_as(0, "/d", mode_for(class, bits)), 0);
}

static void test_bits_of_a_directory(void)
{
    for (unsigned i = 0; i < CLASSES * 8; i++) {
        const struct class *class = &classes[i / 8];
        unsigned bits = i % 8;

        start();
        make_directory(class, bits);
        become_one_of(class);
        for (unsigned k = 0; k < ROWS; k++) {
            bool may = (bits & rows[k].needs) == rows[k].needs;
            int rc = rows[k].attempt();

            CU_ASSERT_EQUAL(rc, may ? 0 : -EACCES);
            if (rc != (may ? 0 : -EACCES))
                printf("\n    %s, user %u, mode %04o: %d", rows[k].name,
                       class->uid, mode_for(class, bits), rc);
        }
        stop();
    }
}

static void check_file(const struct class *class, unsigned bits)
{
    int is_owned = class->uid == OWNER;
    int to_read = bits & 4 ? 0 : -EACCES;
    int to_write = bits & 2 ? 0 : -EACCES;

    CU_ASSERT_EQUAL(open_as(1, "/f", CAPSTAN_OPEN_READ), to_read);
    CU_ASSERT_EQUAL(open_as(1, "/f", CAPSTAN_OPEN_WRITE), to_write);
    CU_ASSERT_EQUAL(open_as(1, "/f", CAPSTAN_OPEN_READ | CAPSTAN_OPEN_WRITE),
                    to_read != 0 ? to_read : to_write);
    CU_ASSERT_EQUAL(
        open_as(1, "/f", CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_TRUNCATE), to_write);
    CU_ASSERT_EQUAL(set_size("/f"), to_write);
    for (unsigned mask = 0; mask < 8; mask++)
        CU_ASSERT_EQUAL(capstan_access(s(1), "/f", mask),
                        (bits & mask) == mask ? 0 : -EACCES);
    /* The present time is any writer's to set, others the owner's. */
    CU_ASSERT_EQUAL(
        set_times("/f", CAPSTAN_SET_ATIME_NOW | CAPSTAN_SET_MTIME_NOW),
        is_owned ? 0 : to_write);
    CU_ASSERT_EQUAL(set_times("/f", CAPSTAN_SET_ATIME), is_owned ? 0 : -EPERM);
    CU_ASSERT_EQUAL(set_times("/f", CAPSTAN_SET_MTIME), is_owned ? 0 : -EPERM);
}

static void test_bits_of_a_file(void)
{
    start();
    make_closed("/f", 0666);
    CU_ASSERT_EQUAL(chown_as(0, "/f", OWNER, GROUP), 0);
    for (unsigned i = 0; i < CLASSES * 8; i++) {
        const struct class *class = &classes[i / 8];

        CU_ASSERT_EQUAL(chmod_as(0, "/f", mode_for(class, i % 8)), 0);
        become_one_of(class);
        check_file(class, i % 8);
    }
    stop();
}

/*
 * Owners.
 */

static void test_only_owners_change_modes_and_groups(void)
{
    static const struct {
        uint32_t caller, uid, gid;
        int rc;
    } cases[] = {
        {OWNER, OWNER, GROUP, 0}, /* no change */
        {OWNER, OWNER, 99, 0},    /* to either of their groups */
        {OWNER, OWNER, GROUP, 0},   {OWNER, OWNER, 98, -EPERM},
        {OWNER, 11, GROUP, -EPERM}, {11, OWNER, GROUP, -EPERM},
        {11, OWNER, 99, -EPERM},    {11, 11, GROUP, -EPERM},
    };
    struct capstan_stat before, after;

    start();
    make_closed("/f", 0666);
    CU_ASSERT_EQUAL(chown_as(0, "/f", OWNER, GROUP), 0);
    for (unsigned i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        become_member(1, cases[i].caller, 99, GROUP);
        before = stat_of("/f");
        sim_run(&sim, NS_PER_MS);
        CU_ASSERT_EQUAL(chown_as(1, "/f", cases[i].uid, cases[i].gid),
                        cases[i].rc);
        CU_ASSERT_EQUAL(chmod_as(1, "/f", 0666),
                        cases[i].caller == OWNER ? 0 : -EPERM);
        after = stat_of("/f");
        CU_ASSERT_EQUAL(after.gid,
                        cases[i].rc == 0 ? cases[i].gid : before.gid);
        CU_ASSERT_EQUAL(after.uid, OWNER);
        if (cases[i].caller != OWNER)
            CU_ASSERT_EQUAL(after.ctime_ns, before.ctime_ns);
    }
    stop();
}

/* A directory that gets another parent has its ".." written. */
static void test_moving_a_directory_writes_it(void)
{
    start();
    CU_ASSERT_EQUAL(capstan_mkdir(s(0), "/a", 0777), 0);
    CU_ASSERT_EQUAL(capstan_mkdir(s(0), "/b", 0777), 0);
    CU_ASSERT_EQUAL(capstan_mkdir(s(0), "/a/d", 0755), 0);
    make_closed("/a/f", 0600);
    become(1, OWNER, GROUP);
    CU_ASSERT_EQUAL(capstan_rename(s(1), "/a/d", "/a/e", 0), 0);
    CU_ASSERT_EQUAL(capstan_rename(s(1), "/a/e", "/b/d", 0), -EACCES);
    CU_ASSERT_EQUAL(capstan_rename(s(1), "/a/f", "/b/f", 0), 0);
    CU_ASSERT_EQUAL(
        capstan_rename(s(1), "/b/f", "/a/e", CAPSTAN_RENAME_EXCHANGE), -EACCES);
    CU_ASSERT_EQUAL(
        capstan_rename(s(1), "/b/f", "/a/no", CAPSTAN_RENAME_EXCHANGE),
        -ENOENT);
    CU_ASSERT_EQUAL(chmod_as(0, "/a/e", 0777), 0);
    sim_run(&sim, NS_PER_SEC);
    CU_ASSERT_EQUAL(capstan_rename(s(1), "/a/e", "/b/d", 0), 0);
    stop();
}

/*
 * Sticky directories.
 */

/* User 10 tries to remove and replace what belongs to `owner`. */
static void check_sticky(uint32_t owner, int rc)
{
    static const char *const names[] = {"/t/file", "/t/pipe", "/t/link",
                                        "/t/from", "/t/dir",  "/t/to"};

    make_closed("/t/file", 0666);
    make_closed("/t/from", 0666);
    make_closed("/t/to", 0666);
    CU_ASSERT_EQUAL(capstan_mknod(s(0), "/t/pipe", CAPSTAN_FIFO, 0666, 0), 0);
    CU_ASSERT_EQUAL(capstan_symlink(s(0), "file", "/t/link"), 0);
    CU_ASSERT_EQUAL(capstan_mkdir(s(0), "/t/dir", 0777), 0);
    for (unsigned i = 0; i < 6; i++)
        CU_ASSERT_EQUAL(chown_as(0, names[i], owner, owner), 0);
    for (unsigned i = 0; i < 3; i++)
        CU_ASSERT_EQUAL(capstan_unlink(s(1), names[i]), rc);
    CU_ASSERT_EQUAL(capstan_rename(s(1), "/t/from", "/t/gone", 0), rc);
    CU_ASSERT_EQUAL(
        open_as(1, "/t/own", CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_CREATE), 0);
    CU_ASSERT_EQUAL(
        capstan_rename(s(1), "/t/own", "/t/to", CAPSTAN_RENAME_EXCHANGE), rc);
    CU_ASSERT_EQUAL(capstan_rename(s(1), "/t/own", "/t/to", 0), rc);
    CU_ASSERT_EQUAL(capstan_rmdir(s(1), "/t/dir"), rc);
}

static void test_sticky_directories_ask_for_an_owner(void)
{
    static const struct {
        uint32_t directory, file;
        int rc;
    } cases[] = {
        {OWNER, OWNER, 0}, {OWNER, 0, 0},  {OWNER, 12, 0},   {0, OWNER, 0},
        {12, OWNER, 0},    {0, 0, -EPERM}, {12, 12, -EPERM},
    };

    for (unsigned i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        start();
        CU_ASSERT_EQUAL(capstan_mkdir(s(0), "/t", 01777), 0);
        CU_ASSERT_EQUAL(
            chown_as(0, "/t", cases[i].directory, cases[i].directory), 0);
        become(1, OWNER, OWNER);
        check_sticky(cases[i].file, cases[i].rc);
        stop();
    }
}

/*
 * Set-id bits.
 */

static void test_set_id_bits_come_and_go(void)
{
    struct capstan_change size = {.valid = CAPSTAN_SET_SIZE, .size = 1};

    start();
    CU_ASSERT_EQUAL(capstan_mkdir(s(0), "/g", 0777), 0);
    CU_ASSERT_EQUAL(chown_as(0, "/g", 0, 77), 0);
    CU_ASSERT_EQUAL(chmod_as(0, "/g", 02777), 0);
    become(0, 10, 10);
    make_closed("/g/f", 0777);
    CU_ASSERT_EQUAL(capstan_mkdir(s(0), "/g/d", 0755), 0);
    CU_ASSERT_EQUAL(stat_of("/g/f").gid, 77);
    CU_ASSERT_EQUAL(stat_of("/g/d").gid, 77);
    CU_ASSERT_EQUAL(stat_of("/g/d").mode, 02755);
    CU_ASSERT_EQUAL(chmod_as(0, "/g/f", 06755), 0);
    CU_ASSERT_EQUAL(stat_of("/g/f").mode, 04755); /* not in that group */
    CU_ASSERT_EQUAL(capstan_setattr(s(0), "/g/f", 0, &size), 0);
    CU_ASSERT_EQUAL(stat_of("/g/f").mode, 0755);
    become(0, 0, 0);
    CU_ASSERT_EQUAL(chmod_as(0, "/g/f", 06755), 0);
    CU_ASSERT_EQUAL(chown_as(0, "/g/f", 11, 12), 0);
    CU_ASSERT_EQUAL(stat_of("/g/f").mode, 0755);
    become(0, 11, 12);
    CU_ASSERT_EQUAL(chown_as(0, "/g/f", 10, 12), -EPERM);
    CU_ASSERT_EQUAL(chown_as(0, "/g/f", 11, 13), -EPERM);
    CU_ASSERT_EQUAL(chown_as(0, "/g/f", 11, 12), 0);
    become(0, 0, 0);
    stop();
}

/* What others run as its owner is that no longer once somebody has changed it;
 * user 0 may. */
static void test_writing_takes_set_id_bits_away(void)
{
    struct capstan_file *file;
    size_t done;

    start();
    make_closed("/f", 0777);
    CU_ASSERT_EQUAL(chmod_as(0, "/f", 06777), 0);
    CU_ASSERT_EQUAL(
        capstan_file_open(s(0), "/f", CAPSTAN_OPEN_WRITE, NULL, &file), 0);
    CU_ASSERT_EQUAL(capstan_file_write(file, 0, "root", 4, &done), 0);
    CU_ASSERT_EQUAL(capstan_file_close(&file), 0);
    CU_ASSERT_EQUAL(stat_of("/f").mode, 06777);

    become(0, 10, 10);
    CU_ASSERT_EQUAL(
        capstan_file_open(s(0), "/f", CAPSTAN_OPEN_WRITE, NULL, &file), 0);
    CU_ASSERT_EQUAL(stat_of("/f").mode, 06777); /* not by opening it */
    CU_ASSERT_EQUAL(capstan_file_write(file, 0, "user", 4, &done), 0);
    CU_ASSERT_EQUAL(stat_of("/f").mode, 0777);
    CU_ASSERT_EQUAL(capstan_file_close(&file), 0);

    become(0, 0, 0);
    CU_ASSERT_EQUAL(chmod_as(0, "/f", 04777), 0);
    become(0, 10, 10);
    CU_ASSERT_EQUAL(
        capstan_file_open(s(0), "/f", CAPSTAN_OPEN_WRITE, NULL, &file), 0);
    CU_ASSERT_EQUAL(capstan_file_truncate(file, 1), 0);
    CU_ASSERT_EQUAL(stat_of("/f").mode, 0777);
    CU_ASSERT_EQUAL(capstan_file_close(&file), 0);
    become(0, 0, 0);
    stop();
}

/*
 * Together.
 */

static void test_modes_are_minded(void)
{
    start();
    CU_ASSERT_EQUAL(capstan_mkdir(s(0), "/d", 0755), 0);
    make_closed("/d/f", 0640);
    CU_ASSERT_EQUAL(chown_as(0, "/d/f", 10, 20), 0);
    become(1, 10, 99);
    CU_ASSERT_EQUAL(open_as(1, "/d/f", CAPSTAN_OPEN_WRITE), 0);
    become(1, 11, 20);
    CU_ASSERT_EQUAL(open_as(1, "/d/f", CAPSTAN_OPEN_READ), 0);
    CU_ASSERT_EQUAL(open_as(1, "/d/f", CAPSTAN_OPEN_WRITE), -EACCES);
    CU_ASSERT_EQUAL(capstan_access(s(1), "/d/f", 4), 0);
    CU_ASSERT_EQUAL(capstan_access(s(1), "/d/f", 2), -EACCES);
    become(1, 12, 21);
    CU_ASSERT_EQUAL(open_as(1, "/d/f", CAPSTAN_OPEN_READ), -EACCES);
    CU_ASSERT_EQUAL(chmod_as(1, "/d/f", 0777), -EPERM);
    CU_ASSERT_EQUAL(capstan_mkdir(s(1), "/d/x", 0), -EACCES);
    CU_ASSERT_EQUAL(capstan_mkdir(s(1), "/d/f", 0), -EEXIST);
    CU_ASSERT_EQUAL(capstan_unlink(s(1), "/d/f"), -EACCES);
    CU_ASSERT_EQUAL(capstan_unlink(s(1), "/d/none"), -ENOENT);
    CU_ASSERT_EQUAL(capstan_rename(s(1), "/d/f", "/d/g", 0), -EACCES);
    CU_ASSERT_EQUAL(open_as(1, "/d/f", CAPSTAN_OPEN_READ | CAPSTAN_OPEN_CREATE),
                    -EACCES);
    CU_ASSERT_EQUAL(chmod_as(0, "/d", 0700), 0);
    cli_dirs_drop(s(1)->dirs);
    CU_ASSERT_EQUAL(open_as(1, "/d/f", CAPSTAN_OPEN_READ), -EACCES);
    CU_ASSERT_EQUAL(capstan_access(s(1), "/d", 1), -EACCES);
    stop();
}

static void test_who_has_checked_is_not_checked(void)
{
    struct capstan_cred cred = {.uid = 12, .gid = 21, .is_checked = true};
    struct capstan_stat stat;

    start();
    CU_ASSERT_EQUAL(capstan_mkdir(s(0), "/d", 0700), 0);
    capstan_session_set_cred(s(1), &cred);
    CU_ASSERT_EQUAL(capstan_mkdir_at(s(1), ino_of("/d"), "x", 0711, &stat), 0);
    CU_ASSERT_EQUAL(stat.uid, 12);
    CU_ASSERT_EQUAL(stat.gid, 21);
    CU_ASSERT_EQUAL(stat.mode, 0711);
    stop();
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_bits_of_a_directory),
        UNIT_TEST(test_bits_of_a_file),
        UNIT_TEST(test_modes_are_minded),
        UNIT_TEST(test_who_has_checked_is_not_checked),
        UNIT_TEST(test_only_owners_change_modes_and_groups),
        UNIT_TEST(test_moving_a_directory_writes_it),
        UNIT_TEST(test_sticky_directories_ask_for_an_owner),
        UNIT_TEST(test_set_id_bits_come_and_go),
        UNIT_TEST(test_writing_takes_set_id_bits_away),
    };
    int rc = UNIT_MAIN("rights of those who say who they are", tests);

    knows_users = true;
    return UNIT_MAIN("rights of those who are known", tests) == 0
               ? rc
               : EXIT_FAILURE;
}
