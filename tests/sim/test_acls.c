/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * ACLs on a simulated cluster whose servers know their users: what a model of
 * results cannot see, such as requests, passes and limits.
 *
 * Client 0 is root, and client 1 a guest.
 */
#include "client/files/names.h"
#include "server/server.h"
#include "sim/posix_kit.h"
#include "tests/base/acl_text.h"
#include "tests/base/unit.h"

#include <capstan/batch.h>

#define GUEST 11
#define FOR_GUEST "u::7 u:11:7 g::5 m::7 o::0"

static int set_as(unsigned i, uint64_t ino, const char *name, const char *text)
{
    struct acl_value value = acl_value_of(text);

    return capstan_xattr_set(s(i), ino, name, value.bytes, value.len, 0);
}

static void set(const char *path, const char *name, const char *text)
{
    CU_ASSERT_EQUAL(set_as(0, ino_of(path), name, text), 0);
}

/* @param text  NULL: it has none. */
static bool has(const char *path, const char *name, const char *text)
{
    struct acl_value got, wanted = acl_value_of(text != NULL ? text : "");
    int rc = capstan_xattr_get(s(0), ino_of(path), name, got.bytes,
                               sizeof(got.bytes), &got.len);

    return text == NULL ? rc == -ENODATA
                        : rc == 0 && got.len == wanted.len &&
                              memcmp(got.bytes, wanted.bytes, got.len) == 0;
}

/* Root's directory /d, in which the guest may do all, now and below. */
static void start_shared(void)
{
    start();
    umask(077);
    CU_ASSERT_EQUAL(capstan_mkdir(s(0), "/d", 0), 0);
    set("/d", ACL_XATTR_ACCESS, FOR_GUEST);
    set("/d", ACL_XATTR_DEFAULT, FOR_GUEST);
    become(1, GUEST, GUEST);
}

static void test_each_way_to_make_a_name_inherits_in_one_request(void)
{
    const struct capstan_origin origin = {.repository = "r", .key = "k"};
    const struct capstan_import import = {0666, 6, 0, &origin};
    struct capstan_file *file;
    uint64_t dir, before;

    start_shared();
    dir = ino_of("/d");
    CU_ASSERT_EQUAL(capstan_access(s(1), "/d/", CRED_WRITE), 0);
    before = s(1)->started;
    CU_ASSERT_EQUAL(capstan_create_at(s(1), dir, "file", CAPSTAN_OPEN_WRITE,
                                      NULL, &file, NULL),
                    0);
    CU_ASSERT_EQUAL(capstan_mkdir_at(s(1), dir, "dir", 0755, NULL), 0);
    CU_ASSERT_EQUAL(
        capstan_mknod_at(s(1), dir, "fifo", CAPSTAN_FIFO, 0666, 5, NULL), 0);
    CU_ASSERT_EQUAL(capstan_import_at(s(1), dir, "import", &import, NULL), 0);
    CU_ASSERT_EQUAL(capstan_symlink_at(s(1), "file", dir, "link", NULL), 0);
    CU_ASSERT_EQUAL(s(1)->started - before, 5);
    capstan_file_close(&file);
    CU_ASSERT(has("/d/file", ACL_XATTR_ACCESS, "u::6 u:11:7 g::5 m::6 o::0"));
    CU_ASSERT(has("/d/fifo", ACL_XATTR_ACCESS, "u::6 u:11:7 g::5 m::6 o::0"));
    CU_ASSERT(has("/d/import", ACL_XATTR_ACCESS, "u::6 u:11:7 g::5 m::6 o::0"));
    CU_ASSERT(has("/d/dir", ACL_XATTR_ACCESS, "u::7 u:11:7 g::5 m::5 o::0"));
    CU_ASSERT(has("/d/dir", ACL_XATTR_DEFAULT, FOR_GUEST));
    CU_ASSERT(has("/d/file", ACL_XATTR_DEFAULT, NULL));
    CU_ASSERT_EQUAL(stat_of("/d/file").mode, 0660);
    CU_ASSERT_EQUAL(stat_of("/d/link").mode, 0777);
    stop();
}

static void test_wide_directories_and_batches_inherit(void)
{
    struct capstan_batch_file file = {.name = "new", .temporary = "staged"};
    struct cli_call call = {.opcode = PROTO_OP_mkdir_wide};
    struct acl_value value = acl_value_of(FOR_GUEST);

    start_shared();
    CU_ASSERT_EQUAL(capstan_resolve(s(1), "/d", 0, &file.dir), 0);
    CU_ASSERT_EQUAL(capstan_batch_stage(s(1), &file, 1), 0);
    CU_ASSERT_EQUAL(file.rc, 0);
    CU_ASSERT(has("/d/staged", ACL_XATTR_ACCESS, "u::6 u:11:7 g::5 m::6 o::0"));
    call.target = capstan_name_target(s(0), file.dir, "wide");
    call.req.mkdir_wide = (struct proto_req_mkdir_wide){
        file.dir, {(const uint8_t *)"wide", 4}, 0777, 0, 0, 16};
    call.acl = (struct proto_bytes){value.bytes, (uint32_t)value.len - 8};
    CU_ASSERT_EQUAL(cli_ask(s(0), &call, "wide"), -EINVAL);
    call.acl.len += 8;
    CU_ASSERT_EQUAL(cli_ask(s(0), &call, "wide"), 0);
    CU_ASSERT(ino_is_wide(ino_of("/d/wide")));
    CU_ASSERT(has("/d/wide", ACL_XATTR_DEFAULT, FOR_GUEST));
    stop();
}

/* The requests are made by hand, since the library would refuse them itself. */
static void test_servers_do_not_add_up_the_rights_of_two_groups(void)
{
    struct cli_call call = {.opcode = PROTO_OP_mkdir};
    uint64_t dir;

    start();
    CU_ASSERT_EQUAL(capstan_mkdir(s(0), "/d", 0700), 0);
    dir = ino_of("/d");
    call.target = capstan_name_target(s(0), dir, "new");
    call.req.mkdir = (struct proto_req_mkdir){
        dir, {(const uint8_t *)"new", 3}, 0700, GUEST, 20};
    become_member(1, GUEST, 20, 21);
    set("/d", ACL_XATTR_ACCESS, "u::7 g::0 g:20:2 g:21:1 m::7 o::0");
    CU_ASSERT_EQUAL(capstan_access(s(1), "/d", CRED_WRITE), 0);
    CU_ASSERT_EQUAL(cli_ask(s(1), &call, "new"), -EACCES);
    set("/d", ACL_XATTR_ACCESS, "u::7 g::0 g:20:3 g:21:1 m::7 o::0");
    CU_ASSERT_EQUAL(capstan_access(s(1), "/d", CRED_WRITE), 0);
    CU_ASSERT_EQUAL(cli_ask(s(1), &call, "new"), 0);
    stop();
}

static void test_a_pass_has_the_rights_of_the_acl(void)
{
    struct capstan_opened *opened;
    struct capstan_file *file;
    size_t done;
    char byte;

    start();
    make_closed("/f", 0666);
    set("/f", ACL_XATTR_ACCESS, "u::6 u:11:4 u:12:0 g::6 m::6 o::6");
    become(1, GUEST, GUEST);
    CU_ASSERT_EQUAL_FATAL(
        capstan_lookup_opened(s(1), CAPSTAN_ROOT, "f", 0, NULL, &opened), 0);
    CU_ASSERT_EQUAL(capstan_opened_may(s(1), opened, CAPSTAN_OPEN_READ),
                    -EAGAIN);
    CU_ASSERT_EQUAL_FATAL(
        capstan_opened_open(s(1), opened,
                            CAPSTAN_OPEN_READ | CAPSTAN_OPEN_WRITE, &file),
        0);
    CU_ASSERT_EQUAL(capstan_file_read(file, 0, &byte, 1, &done), 0);
    CU_ASSERT_EQUAL(capstan_file_write(file, 0, "x", 1, &done), -EACCES);
    capstan_file_close(&file);
    capstan_opened_free(&opened);
    CU_ASSERT_EQUAL(set_as(1, ino_of("/f"), ACL_XATTR_ACCESS, FOR_GUEST),
                    -EPERM);
    stop();
}

static void test_other_attributes_and_acls_share_the_room(void)
{
    static const char filler[CAPSTAN_XATTR_MAX];
    uint64_t ino;

    start();
    make_closed("/f", 0600);
    ino = ino_of("/f");
    set("/f", ACL_XATTR_ACCESS, FOR_GUEST);
    CU_ASSERT_EQUAL(capstan_xattr_set(s(0), ino, "user.a", filler, 4096, 0), 0);
    CU_ASSERT_EQUAL(capstan_xattr_set(s(0), ino, "user.b", filler, 4014, 0), 0);
    CU_ASSERT_EQUAL(stat_of("/f").mode, 0770);
    CU_ASSERT_EQUAL(
        set_as(0, ino, ACL_XATTR_ACCESS, "u::4 u:1:4 u:2:4 g::4 m::4 o::4"),
        -ENOSPC);
    CU_ASSERT_EQUAL(stat_of("/f").mode, 0770);
    CU_ASSERT(has("/f", ACL_XATTR_ACCESS, FOR_GUEST));
    CU_ASSERT_EQUAL(chmod_as(0, "/f", 0640), 0);
    CU_ASSERT(has("/f", ACL_XATTR_ACCESS, "u::6 u:11:7 g::5 m::4 o::0"));
    CU_ASSERT_EQUAL(capstan_unlink(s(0), "/f"), 0);
    stop();
}

static void test_a_device_gets_the_floor(void)
{
    start_shared();
    CU_ASSERT_EQUAL(capstan_mknod(s(0), "/d/c", CAPSTAN_CHAR, 0666, 0x103), 0);
    CU_ASSERT_EQUAL(stat_of("/d/c").mode, 0640);
    CU_ASSERT_EQUAL(stat_of("/d/c").rdev, 0x103);
    CU_ASSERT_EQUAL(set_as(0, ino_of("/d/c"), ACL_XATTR_ACCESS, FOR_GUEST),
                    -ENOTSUP);
    set("/d/c", ACL_XATTR_ACCESS, "u::6 g::6 o::4");
    CU_ASSERT_EQUAL(stat_of("/d/c").mode, 0664);
    CU_ASSERT_EQUAL(stat_of("/d/c").rdev, 0x103);
    stop();
}

static bool count_done(void *count, const struct capstan_trash_entry *entry)
{
    *(unsigned *)count += entry->rc == 0;
    return true;
}

static unsigned restore_as(unsigned i, const char *path, const char *to)
{
    unsigned count = 0;
    const struct capstan_trash_options options = {
        CAPSTAN_TRASH_RESTORE, .to = to, .each = count_done, .ctx = &count};

    CU_ASSERT_EQUAL(capstan_trash_walk(s(i), path, &options), 0);
    return count;
}

/* /d/sub and /d/sub/f, which are root's, go into the trash. */
static void start_removed(void)
{
    start_shared();
    CU_ASSERT_EQUAL(capstan_trash_set(s(0), 3600), 0);
    CU_ASSERT_EQUAL(capstan_mkdir(s(0), "/d/sub", 0), 0);
    make_closed("/d/sub/f", 0666);
    CU_ASSERT_EQUAL(capstan_unlink(s(1), "/d/sub/f"), 0);
    CU_ASSERT_EQUAL(capstan_rmdir(s(1), "/d/sub"), 0);
}

static void test_a_guest_restores_a_removed_directory(void)
{
    start_removed();
    CU_ASSERT_EQUAL(restore_as(1, "/d/sub", NULL), 2);
    CU_ASSERT(has("/d/sub", ACL_XATTR_DEFAULT, FOR_GUEST));
    CU_ASSERT_EQUAL(open_as(1, "/d/sub/f", CAPSTAN_OPEN_WRITE), 0);
    stop();
}

static void test_no_name_is_restored_below_a_wider_acl(void)
{
    start_removed();
    CU_ASSERT_EQUAL(capstan_mkdir(s(0), "/d/sub", 0), 0);
    set("/d/sub", ACL_XATTR_ACCESS, "u::7 u:11:7 u:12:7 g::5 m::7 o::0");
    CU_ASSERT_EQUAL(restore_as(0, "/d/sub", NULL), 0);
    set("/d/sub", ACL_XATTR_ACCESS, FOR_GUEST);
    CU_ASSERT_EQUAL(restore_as(0, "/d/sub", NULL), 1);
    stop();
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_each_way_to_make_a_name_inherits_in_one_request),
        UNIT_TEST(test_wide_directories_and_batches_inherit),
        UNIT_TEST(test_servers_do_not_add_up_the_rights_of_two_groups),
        UNIT_TEST(test_a_pass_has_the_rights_of_the_acl),
        UNIT_TEST(test_other_attributes_and_acls_share_the_room),
        UNIT_TEST(test_a_device_gets_the_floor),
        UNIT_TEST(test_a_guest_restores_a_removed_directory),
        UNIT_TEST(test_no_name_is_restored_below_a_wider_acl),
    };

    knows_users = true;
    return UNIT_MAIN("sim/acls", tests);
}
