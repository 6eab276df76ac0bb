/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Single rules of access: open files, sticky directories, new files and
 * administrators.
 */
#include "tests/sim/access_fixture.h"

#include <capstan/mount.h>

static int chmod_it(struct capstan_session *s, const char *path, uint32_t mode)
{
    struct capstan_change change = {.valid = CAPSTAN_SET_MODE, .mode = mode};

    return capstan_setattr(s, path, 0, &change);
}

static struct capstan_file *opened(struct capstan_session *s, const char *path,
                                   unsigned flags, uint32_t mode)
{
    struct capstan_layout layout = {.mode = mode};
    struct capstan_file *file = NULL;

    CU_ASSERT_EQUAL_FATAL(capstan_file_open(s, path, flags, &layout, &file), 0);
    return file;
}

static void test_open_files_keep_their_rights(void)
{
    const unsigned both = CAPSTAN_OPEN_READ | CAPSTAN_OPEN_WRITE;
    static char bytes[20000]; /* over all targets */
    struct capstan_session *owner, *other;
    struct capstan_file *file, *theirs;
    size_t done;

    start();
    owner = sim.clients[1];
    other = sim.clients[2];
    file = opened(owner, "/open/f", both | CAPSTAN_OPEN_CREATE, 0444);
    CU_ASSERT_EQUAL(capstan_file_write(file, 0, bytes, 20000, &done), 0);
    theirs = opened(other, "/open/f", CAPSTAN_OPEN_READ, 0);
    CU_ASSERT_EQUAL(chmod_it(owner, "/open/f", 0), 0);
    CU_ASSERT_EQUAL(open_it(owner, "/open/f", CAPSTAN_OPEN_READ), -EACCES);
    CU_ASSERT_EQUAL(open_it(other, "/open/f", CAPSTAN_OPEN_READ), -EACCES);
    for (unsigned i = 0; i < 4; i++)
        sim_kill(&sim, i);
    CU_ASSERT_EQUAL(capstan_file_write(file, 9000, bytes, 9000, &done), 0);
    CU_ASSERT_EQUAL(capstan_file_read(theirs, 0, bytes, 20000, &done), 0);
    CU_ASSERT_EQUAL(done, 20000);
    clock_virtual_set(&sim.clock, sim.clock.now_ns + 48 * 3600 * NS_PER_SEC);
    CU_ASSERT_EQUAL(capstan_unlink(owner, "/open/f"), 0);
    CU_ASSERT_EQUAL(capstan_file_read(file, 0, bytes, 20000, &done), 0);
    CU_ASSERT_EQUAL(done, 20000);
    CU_ASSERT_EQUAL(capstan_file_close(&theirs), 0);
    CU_ASSERT_EQUAL(capstan_file_close(&file), 0);
    stop();
}

/* The other user has cached the whole path, and asks no server about /closed. */
static void test_a_directory_closes_and_opens_at_once(void)
{
    const char *below = "/closed/empty/file";
    struct capstan_session *owner, *other;

    start();
    make_file(below, 0666);
    owner = sim.clients[1];
    other = sim.clients[2];
    for (unsigned i = 0; i < 3; i++) {
        CU_ASSERT_EQUAL(chmod_it(owner, "/closed", 0755), 0);
        CU_ASSERT_EQUAL(file_read(other), 0);
        for (unsigned j = 0; j < 3; j++) {
            sim_run(&sim, 400 * NS_PER_MS);
            CU_ASSERT_EQUAL(open_it(other, below, CAPSTAN_OPEN_READ), 0);
        }
        CU_ASSERT_EQUAL(chmod_it(owner, "/closed", 0600), 0);
        CU_ASSERT_EQUAL(open_it(other, below, CAPSTAN_OPEN_READ), -EACCES);
        CU_ASSERT_EQUAL(file_read(other), -EACCES);
        CU_ASSERT_EQUAL(file_read(owner), -EACCES);
    }
    stop();
}

static bool chmod_waits(struct capstan_session *s, uint32_t mode)
{
    uint64_t before_ns = sim.clock.now_ns;

    CU_ASSERT_EQUAL(chmod_it(s, "/closed", mode), 0);
    CU_ASSERT(sim.clock.now_ns - before_ns < 1100 * NS_PER_MS);
    return sim.clock.now_ns - before_ns > 500 * NS_PER_MS;
}

static void test_a_chmod_waits_only_for_users_whom_it_concerns(void)
{
    start();
    sim_run(&sim, 2 * NS_PER_SEC);
    CU_ASSERT_EQUAL(file_read(sim.clients[1]), 0);
    CU_ASSERT_FALSE(chmod_waits(sim.clients[1], 0555));
    CU_ASSERT_FALSE(chmod_waits(root(), 0550));
    CU_ASSERT_TRUE(chmod_waits(root(), 0755));
    CU_ASSERT_EQUAL(file_read(sim.clients[2]), 0);
    CU_ASSERT_FALSE(chmod_waits(sim.clients[1], 0755));
    CU_ASSERT_FALSE(chmod_waits(sim.clients[1], 0555));
    CU_ASSERT_TRUE(chmod_waits(sim.clients[1], 0550));
    stop();
}

static void test_sticky_directories_ask_for_the_owner(void)
{
    struct capstan_session *owner, *other;

    start();
    owner = sim.clients[1];
    other = sim.clients[2];
    CU_ASSERT_EQUAL(capstan_unlink(other, "/sticky/file"), -EPERM);
    CU_ASSERT_EQUAL(capstan_rename(other, "/sticky/file", "/open/x", 0),
                    -EPERM);
    CU_ASSERT_EQUAL(capstan_mkdir(other, "/sticky/theirs", 0), 0);
    CU_ASSERT_EQUAL(
        open_it(other, "/sticky/own", CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_CREATE),
        0);
    CU_ASSERT_EQUAL(capstan_rename(other, "/sticky/own", "/sticky/file", 0),
                    -EPERM);
    CU_ASSERT_EQUAL(capstan_rename(other, "/sticky/own", "/sticky/new", 0), 0);
    CU_ASSERT_EQUAL(capstan_unlink(other, "/sticky/new"), 0);
    CU_ASSERT_EQUAL(capstan_rmdir(other, "/sticky/theirs"), 0);
    CU_ASSERT_EQUAL(capstan_unlink(owner, "/sticky/file"), 0);
    stop();
}

/* Nor does anybody make files that are somebody else's. */
static void test_new_files_are_their_makers(void)
{
    struct capstan_change change = {.valid = CAPSTAN_SET_GID, .gid = 77};
    struct capstan_cred cred = {.uid = OTHER, .gid = 99};
    struct capstan_stat stat;

    start();
    capstan_session_set_cred(sim.clients[2], &cred); /* not a group of theirs */
    CU_ASSERT_EQUAL(capstan_mkdir(sim.clients[2], "/open/d", 0), 0);
    CU_ASSERT_EQUAL(capstan_stat(root(), "/open/d", &stat), 0);
    CU_ASSERT_EQUAL(stat.uid, OTHER);
    CU_ASSERT_EQUAL(stat.gid, OTHER);
    CU_ASSERT_EQUAL(capstan_setattr(root(), "/open", 0, &change), 0);
    CU_ASSERT_EQUAL(chmod_it(root(), "/open", 02777), 0);
    CU_ASSERT_EQUAL(capstan_mkdir(sim.clients[2], "/open/e", 0), 0);
    CU_ASSERT_EQUAL(capstan_stat(root(), "/open/e", &stat), 0);
    CU_ASSERT_EQUAL(stat.gid, 77);
    CU_ASSERT(stat.mode & 02000);
    stop();
}

static void test_admins_act_for_others_and_root_may_be_squashed(void)
{
    struct capstan_cred cred = {.uid = OWNER, .gid = OWNER};
    uint32_t admins[] = {OTHER};
    struct capstan_stat stat;

    start();
    sim.cluster->auth.admins = admins;
    sim.cluster->auth.admins_count = 1;
    sim_client_be(&sim, 2, OTHER, OTHER);
    CU_ASSERT_EQUAL(file_read(sim.clients[2]), -EACCES); /* as themselves */
    capstan_session_set_cred(sim.clients[2], &cred);
    CU_ASSERT_EQUAL(file_read(sim.clients[2]), 0);
    sim.cluster->auth.is_root_squashed = true;
    sim_client_be(&sim, 2, 0, 0);
    CU_ASSERT_EQUAL(file_read(sim.clients[2]), -EACCES);
    CU_ASSERT_EQUAL(capstan_mkdir(sim.clients[2], "/open/d", 0), 0);
    CU_ASSERT_EQUAL(capstan_stat(root(), "/open/d", &stat), 0);
    CU_ASSERT_EQUAL(stat.uid, 65534);
    capstan_session_set_cred(sim.clients[2], &cred);
    CU_ASSERT_EQUAL(file_read(sim.clients[2]), -EPERM);
    sim.cluster->auth.admins = NULL;
    sim.cluster->auth.admins_count = 0;
    stop();
}

/* A way up is found without the names that led down. */
static void test_paths_go_up_by_number(void)
{
    struct capstan_stat stat;

    start();
    CU_ASSERT_EQUAL(capstan_mkdir(sim.clients[2], "/open/a", 0), 0);
    CU_ASSERT_EQUAL(capstan_mkdir(sim.clients[2], "/open/a/b", 0), 0);
    capstan_session_set_directory(sim.clients[2], ino_of("/open/a/b"));
    CU_ASSERT_EQUAL(capstan_stat(sim.clients[2], "../../a", &stat), 0);
    CU_ASSERT_EQUAL(capstan_stat(sim.clients[2], "../../../closed/file", &stat),
                    -EACCES);
    stop();
}

/* Its grants outlast the passes of directories, and of files in a sticky one. */
static void test_a_users_mount_caches_and_renews_its_passes(void)
{
    struct capstan_session *mount;
    struct capstan_grants *grants;
    struct capstan_stat stat;
    uint64_t sticky, ncached = 0;

    start();
    mount = sim.clients[2];
    sticky = ino_of("/sticky");
    CU_ASSERT_EQUAL_FATAL(capstan_grants_create(1 << 20, &grants), 0);
    capstan_session_lease_entries(mount, 1000, 100);
    capstan_session_use_grants(mount, grants);
    capstan_session_keep_grants(mount, -1);
    CU_ASSERT_EQUAL(
        open_it(mount, "/sticky/own", CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_CREATE),
        0);
    for (unsigned i = 0; i < 2 * PASS_DIR_S; i++) {
        uint64_t started;

        sim_run(&sim, NS_PER_SEC);
        CU_ASSERT_EQUAL(capstan_inode_stat(mount, CAPSTAN_ROOT, &stat),
                        0); /* renews all leases */
        started = mount->started;
        CU_ASSERT_EQUAL(capstan_lookup_at(mount, sticky, "own", 0, &stat), 0);
        ncached += mount->started == started;
    }
    CU_ASSERT(ncached > PASS_DIR_S);
    CU_ASSERT_EQUAL(capstan_unlink_at(mount, sticky, "own"), 0);
    CU_ASSERT_EQUAL(capstan_unlink_at(mount, sticky, "file"), -EPERM);
    CU_ASSERT_EQUAL(capstan_inode_stat(mount, ino.file, &stat), -EACCES);
    stop();
    capstan_grants_destroy(&grants);
}

int main(void)
{
    const struct unit_test tests[] = {
        UNIT_TEST(test_open_files_keep_their_rights),
        UNIT_TEST(test_a_directory_closes_and_opens_at_once),
        UNIT_TEST(test_a_chmod_waits_only_for_users_whom_it_concerns),
        UNIT_TEST(test_sticky_directories_ask_for_the_owner),
        UNIT_TEST(test_new_files_are_their_makers),
        UNIT_TEST(test_admins_act_for_others_and_root_may_be_squashed),
        UNIT_TEST(test_paths_go_up_by_number),
        UNIT_TEST(test_a_users_mount_caches_and_renews_its_passes),
    };

    return UNIT_MAIN("rules of access", tests);
}
