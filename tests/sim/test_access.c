/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Who may do what: every function of include/capstan that names a file, by its
 * owner, by another user, by that user under a false name, and by number.
 */
#include "tests/sim/access_fixture.h"

/*
 * What is tried, each on something that is there for its owner.
 */

static int file_write(struct capstan_session *s)
{
    return open_it(s, "/closed/file", CAPSTAN_OPEN_WRITE);
}

static int file_create(struct capstan_session *s)
{
    return open_it(s, "/closed/new", CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_CREATE);
}

static int file_truncate(struct capstan_session *s)
{
    return open_it(s, "/closed/file",
                   CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_TRUNCATE);
}

static int stat_(struct capstan_session *s)
{
    struct capstan_stat got;

    return capstan_stat(s, "/closed/file", &got);
}

static int lstat_(struct capstan_session *s)
{
    struct capstan_stat got;

    return capstan_lstat(s, "/closed/link", &got);
}

static int mkdir_(struct capstan_session *s)
{
    return capstan_mkdir(s, "/closed/new", 0);
}

static int rmdir_(struct capstan_session *s)
{
    return capstan_rmdir(s, "/closed/empty");
}

static int unlink_(struct capstan_session *s)
{
    return capstan_unlink(s, "/closed/file");
}

static int rename_out(struct capstan_session *s)
{
    return capstan_rename(s, "/closed/file", "/open/file", 0);
}

static int rename_within(struct capstan_session *s)
{
    return capstan_rename(s, "/closed/empty", "/closed/other", 0);
}

static int link_(struct capstan_session *s)
{
    return capstan_link(s, "/closed/file", "/open/file");
}

static int symlink_(struct capstan_session *s)
{
    return capstan_symlink(s, "text", "/closed/new");
}

static int readlink_(struct capstan_session *s)
{
    char text[8];
    size_t len;

    return capstan_readlink(s, "/closed/link", text, sizeof(text), &len);
}

static int mknod_(struct capstan_session *s)
{
    return capstan_mknod(s, "/closed/new", CAPSTAN_FIFO, 0600, 0);
}

static int setattr(struct capstan_session *s)
{
    struct capstan_change change = {.valid = CAPSTAN_SET_MODE, .mode = 0640};

    return capstan_setattr(s, "/closed/file", 0, &change);
}

static int setattr_dir(struct capstan_session *s)
{
    struct capstan_change change = {.valid = CAPSTAN_SET_MODE, .mode = 0750};

    return capstan_setattr(s, "/closed", 0, &change);
}

static int access_(struct capstan_session *s)
{
    return capstan_access(s, "/closed/file", 4);
}

static int resolve(struct capstan_session *s)
{
    uint64_t number;

    return capstan_resolve(s, "/closed/file", 0, &number);
}

static int resolve_parent(struct capstan_session *s)
{
    char name[256];
    uint64_t number;

    return capstan_resolve_parent(s, "/closed/empty/x", &number, name);
}

/* By number. Its owner has seen the names, as a mount has; see look_around().
 */

static int lookup_at(struct capstan_session *s)
{
    struct capstan_stat got;

    return capstan_lookup_at(s, ino.dir, "file", 0, &got);
}

static int lookup_opened(struct capstan_session *s)
{
    struct capstan_opened *opened = NULL;
    struct capstan_stat got;
    struct capstan_file *file;
    int rc = capstan_lookup_opened(s, ino.dir, "file", 0, &got, &opened);

    if (rc == 0)
        rc = capstan_opened_open(s, opened, CAPSTAN_OPEN_READ, &file);
    if (rc == 0)
        rc = capstan_file_close(&file);
    capstan_opened_free(&opened);
    return rc;
}

static int inode_stat(struct capstan_session *s)
{
    struct capstan_stat got;

    return capstan_inode_stat(s, ino.file, &got);
}

static int inode_setattr(struct capstan_session *s)
{
    struct capstan_change change = {.valid = CAPSTAN_SET_SIZE, .size = 1};
    struct capstan_stat got;

    return capstan_inode_setattr(s, ino.file, &change, &got);
}

static int inode_access(struct capstan_session *s)
{
    return capstan_inode_access(s, ino.file, 4);
}

static int inode_readlink(struct capstan_session *s)
{
    char text[8];
    size_t len;

    return capstan_inode_readlink(s, ino.link, text, sizeof(text), &len);
}

static int inode_open(struct capstan_session *s)
{
    struct capstan_file *file;
    int rc = capstan_inode_open(s, ino.file, CAPSTAN_OPEN_READ, &file, NULL);

    return rc == 0 ? capstan_file_close(&file) : rc;
}

static int inode_dir_open(struct capstan_session *s)
{
    struct capstan_dir *dir;
    int rc = capstan_inode_dir_open(s, ino.dir, &dir);

    return rc == 0 ? list(dir) : rc;
}

static int create_at(struct capstan_session *s)
{
    struct capstan_file *file;
    int rc = capstan_create_at(s, ino.empty, "new", CAPSTAN_OPEN_WRITE, NULL,
                               &file, NULL);

    return rc == 0 ? capstan_file_close(&file) : rc;
}

static int mkdir_at(struct capstan_session *s)
{
    return capstan_mkdir_at(s, ino.empty, "new", 0777, NULL);
}

static int mknod_at(struct capstan_session *s)
{
    return capstan_mknod_at(s, ino.empty, "new", CAPSTAN_FIFO, 0600, 0, NULL);
}

static int symlink_at(struct capstan_session *s)
{
    return capstan_symlink_at(s, "text", ino.empty, "new", NULL);
}

static int link_at(struct capstan_session *s)
{
    return capstan_link_at(s, ino.file, ino.empty, "new", NULL);
}

static int unlink_at(struct capstan_session *s)
{
    return capstan_unlink_at(s, ino.dir, "file");
}

static int rmdir_at(struct capstan_session *s)
{
    return capstan_rmdir_at(s, ino.dir, "empty");
}

static int rename_at(struct capstan_session *s)
{
    return capstan_rename_at(s, ino.dir, "file", ino.empty, "new", 0);
}

static int xattr_get(struct capstan_session *s)
{
    char value[8];
    size_t len;

    return capstan_xattr_get(s, ino.file, "user.a", value, 8, &len);
}

static int xattr_list(struct capstan_session *s)
{
    char names[64];
    size_t len;

    return capstan_xattr_list(s, ino.file, names, sizeof(names), &len);
}

static int xattr_set(struct capstan_session *s)
{
    return capstan_xattr_set(s, ino.file, "user.b", "two", 3, 0);
}

static int xattr_remove(struct capstan_session *s)
{
    return capstan_xattr_remove(s, ino.file, "user.a");
}

static int seal(struct capstan_session *s)
{
    return capstan_seal(s, ino.file);
}

static int tier_stat(struct capstan_session *s)
{
    struct capstan_tier_stat got;

    return capstan_tier_stat(s, ino.file, &got);
}

static int want(struct capstan_session *s)
{
    return capstan_want(s, ino.file, 0);
}

static int import_at(struct capstan_session *s)
{
    return capstan_import_at(s, ino.dir, "new", &six_bytes, NULL);
}

/* Function, and what it needs of the closed directory or what is in it. */
static const struct row {
    const char *name;
    int (*attempt)(struct capstan_session *s);
    const char *right;
} rows[] = {
    {"file_open to read", file_read, "search, read the file"},
    {"file_open to write", file_write, "search, write the file"},
    {"file_open to create", file_create, "search, write"},
    {"file_open to truncate", file_truncate, "search, write the file"},
    {"seal", seal, "own the file"},
    {"tier_stat", tier_stat, "own the file; or search, read the file"},
    {"want", want, "own the file; or search, read the file"},
    {"import_at", import_at, "search, write"},
    {"stat", stat_, "search"},
    {"lstat", lstat_, "search"},
    {"mkdir", mkdir_, "search, write"},
    {"rmdir", rmdir_, "search, write"},
    {"unlink", unlink_, "search, write"},
    {"rename out", rename_out, "search, write both"},
    {"rename within", rename_within, "search, write"},
    {"link", link_, "search"},
    {"symlink", symlink_, "search, write"},
    {"readlink", readlink_, "search"},
    {"mknod", mknod_, "search, write"},
    {"setattr", setattr, "search, own the file"},
    {"setattr of the directory", setattr_dir, "own it"},
    {"access", access_, "search, read the file"},
    {"resolve", resolve, "search"},
    {"resolve_parent", resolve_parent, "search"},
    {"dir_open", dir_open, "read"},
    {"lookup_at", lookup_at, "search"},
    {"lookup_opened", lookup_opened, "search, read the file"},
    {"inode_stat", inode_stat, "have found it"},
    {"inode_setattr", inode_setattr, "have found it, write"},
    {"inode_access", inode_access, "have found it, read"},
    {"inode_readlink", inode_readlink, "have found it"},
    {"inode_open", inode_open, "have found it, read"},
    {"inode_dir_open", inode_dir_open, "have found it, read"},
    {"create_at", create_at, "have found it, search, write"},
    {"mkdir_at", mkdir_at, "have found it, search, write"},
    {"mknod_at", mknod_at, "have found it, search, write"},
    {"symlink_at", symlink_at, "have found it, search, write"},
    {"link_at", link_at, "have found both, search, write"},
    {"unlink_at", unlink_at, "have found it, search, write"},
    {"rmdir_at", rmdir_at, "have found it, search, write"},
    {"rename_at", rename_at, "have found both, search, write"},
    {"xattr_get", xattr_get, "have found it, read"},
    {"xattr_list", xattr_list, "have found it"},
    {"xattr_set", xattr_set, "have found it, write"},
    {"xattr_remove", xattr_remove, "have found it, write"},
};
#define ROWS (sizeof(rows) / sizeof(rows[0]))

static void say(const struct row *row, const char *who, int rc)
{
    printf("\n    %s by %s (needs: %s): %d: %s", row->name, who, row->right, rc,
           capstan_session_error(sim.clients[2]));
}

static void test_owners_may(void)
{
    int rc;

    for (size_t i = 0; i < ROWS; i++) {
        start();
        look_around(sim.clients[1]);
        rc = rows[i].attempt(sim.clients[1]);
        CU_ASSERT_EQUAL(rc, 0);
        if (rc != 0)
            printf("\n    %s by its owner: %d: %s", rows[i].name, rc,
                   capstan_session_error(sim.clients[1]));
        stop();
    }
}

/* @param codes  one of two */
static void nobody_may(const char *who, int code, int or_code)
{
    char before[4096], after[4096];
    int rc;

    snapshot(before);
    for (size_t i = 0; i < ROWS; i++) {
        rc = rows[i].attempt(sim.clients[2]);
        CU_ASSERT(rc == code || rc == or_code);
        if (rc != code && rc != or_code)
            say(&rows[i], who, rc);
        snapshot(after);
        CU_ASSERT_STRING_EQUAL(before, after);
        if (strcmp(before, after) != 0)
            say(&rows[i], "somebody who changed something", rc);
    }
}

static void test_others_may_not(void)
{
    start();
    nobody_may("another", -EACCES, -EPERM);
    stop();
}

static void test_nor_under_a_false_name(void)
{
    static const uint32_t names[] = {0, OWNER};

    for (unsigned i = 0; i < 2; i++) {
        struct capstan_cred cred = {.uid = names[i], .gid = names[i]};

        start();
        capstan_session_set_cred(sim.clients[2], &cred);
        nobody_may("a false name", -EPERM, -EPERM);
        cred.is_checked = true;
        capstan_session_set_cred(sim.clients[2], &cred);
        nobody_may("a false name that was checked", -EPERM, -EPERM);
        stop();
    }
}

/*
 * Quotas and upkeep: not even owners may.
 */

static int quota_set(struct capstan_session *s)
{
    return capstan_quota_set(s, OWNER, 1 << 20, 0);
}

static int records_put(struct capstan_session *s)
{
    const struct capstan_record usage = {CAPSTAN_TABLE_USAGE, OWNER, {1}};

    return capstan_records_put(s, &usage, 1);
}

/* @return how many records this user gets, or the code. */
static int records_seen(unsigned client, uint32_t table, uint32_t index)
{
    struct capstan_record *records = NULL;
    size_t count = 0;
    int rc = capstan_records_get(sim.clients[client], table, index, &records,
                                 &count);

    free(records);
    return rc != 0 ? rc : (int)count;
}

static void test_quotas_are_for_administrators(void)
{
    static const struct row theirs[] = {
        {"quota_set", quota_set, "act for others"},
        {"quota_scan", capstan_quota_scan, "act for others"},
        {"quota_apply", capstan_quota_apply, "act for others"},
        {"records_put", records_put, "act for others"},
    };
    const struct capstan_cred false_name = {.uid = 0};

    start();
    capstan_session_set_cred(sim.clients[2], &false_name);
    for (size_t i = 0; i < sizeof(theirs) / sizeof(theirs[0]); i++) {
        CU_ASSERT_EQUAL(theirs[i].attempt(sim.clients[1]), -EPERM);
        CU_ASSERT_EQUAL(theirs[i].attempt(sim.clients[2]), -EPERM);
        CU_ASSERT_EQUAL(theirs[i].attempt(root()), 0);
    }
    CU_ASSERT_EQUAL(records_seen(2, CAPSTAN_TABLE_USAGE, 0), -EPERM);
    sim_client_be(&sim, 2, OTHER, OTHER);
    CU_ASSERT(records_seen(0, CAPSTAN_TABLE_USAGE, CAPSTAN_RECORD_ALL) >= 2);
    for (uint32_t table = CAPSTAN_TABLE_LIMITS; table <= CAPSTAN_TABLE_USAGE;
         table++) {
        CU_ASSERT_EQUAL(records_seen(1, table, OWNER), 1);
        CU_ASSERT_EQUAL(records_seen(1, table, CAPSTAN_RECORD_ALL), 1);
        CU_ASSERT_EQUAL(records_seen(2, table, OWNER), -EPERM);
        CU_ASSERT_EQUAL(records_seen(2, table, CAPSTAN_RECORD_ALL), 0);
    }
    CU_ASSERT_EQUAL(records_seen(2, CAPSTAN_TABLE_STATE, CAPSTAN_STATE_SCAN),
                    1);
    stop();
}

/* After a rename, the inode's home and the name's target are mostly two. */
static void
test_a_sticky_directory_takes_passes_from_a_clock_that_is_ahead(void)
{
    struct capstan_session *user;

    start();
    CU_ASSERT_EQUAL(capstan_mkdir(root(), "/shared", 01777), 0);
    for (unsigned i = 0; i < sim.config.ntargets; i++)
        sim_set_wall(&sim, i, (int64_t)(2 * i * NS_PER_SEC));
    sim_client_be(&sim, 1, 4000, 4000);
    user = sim.clients[1];
    for (char name[] = "/shared/a", to[] = "/shared/A"; name[8] <= 'z';
         name[8]++, to[8]++) {
        CU_ASSERT_EQUAL(capstan_symlink(user, "text", name), 0);
        CU_ASSERT_EQUAL(capstan_rename(user, name, to, 0), 0);
        CU_ASSERT_EQUAL(capstan_unlink(user, to), 0);
    }
    sim_fini(&sim);
}

int main(void)
{
    const struct unit_test tests[] = {
        UNIT_TEST(
            test_a_sticky_directory_takes_passes_from_a_clock_that_is_ahead),
        UNIT_TEST(test_owners_may),
        UNIT_TEST(test_others_may_not),
        UNIT_TEST(test_nor_under_a_false_name),
        UNIT_TEST(test_quotas_are_for_administrators),
    };

    return UNIT_MAIN("who may do what", tests);
}
