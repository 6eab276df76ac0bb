/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The trash in the simulated cluster: what comes back and how, who sees it, and
 * when it gives way.
 */
#include "client/session/call.h"
#include "sim/trash_fixture.h"
#include "tests/base/unit.h"

#include <string.h>

#define ALICE 10
#define BOB 11
#define TEAM 50
#define KEEP_S 600u
#define EXACT CAPSTAN_MODE_EXACT
#define OK(call) CU_ASSERT_EQUAL(call, 0)

static struct sim_cluster sim;
static struct capstan_session *root, *alice, *bob;
static struct walked walked;
static bool needs_right_clocks; /* the next cluster: its test asserts times */

static void start_with(unsigned ntargets, unsigned ncopies, uint64_t disk_bytes)
{
    sim_init(&sim, &(struct sim_config){.seed = 66,
                                        .has_wrong_clocks = !needs_right_clocks,
                                        .ntargets = ntargets,
                                        .ncopies = ncopies,
                                        .nclients = 3,
                                        .stripe_size = STRIPE,
                                        .timeout_ms = 60000,
                                        .knows_users = true,
                                        .disk_bytes = disk_bytes});
    needs_right_clocks = false;
    sim_client_be(&sim, 1, ALICE, TEAM);
    sim_client_be(&sim, 2, BOB, TEAM);
    root = sim.clients[0];
    alice = sim.clients[1];
    bob = sim.clients[2];
    if (disk_bytes > 0) /* these tests choose each file's target by its name */
        sim_make_narrow(&sim, true);
    OK(capstan_mkdir(root, "/d", 0777 | EXACT));
    OK(capstan_trash_set(root, KEEP_S));
}

static void start(void)
{
    start_with(3, 1, 0);
}

/* Remove all, let it expire, and check that nothing is left. */
static void finish(void)
{
    OK(check_cluster(&sim).problems);
    OK(remove_tree(root, "/d"));
    OK(capstan_trash_set(root, 1));
    sim_run(&sim, 30 * NS_PER_SEC);
    CU_ASSERT(is_all_freed(&sim));
    sim_fini(&sim);
}

/* @return the entries that went well, or the walk's code. */
static int walk(struct capstan_session *session, const char *path,
                struct capstan_trash_options options)
{
    int rc;

    walked.options = options;
    rc = trash_walk_into(session, path, &walked);
    return rc != 0 ? rc : (int)(walked.count - walked.failed);
}

#define LIST(session, path)                                                    \
    walk(session, path,                                                        \
         (struct capstan_trash_options){.action = CAPSTAN_TRASH_LIST})
#define PURGE(session, path)                                                   \
    walk(session, path,                                                        \
         (struct capstan_trash_options){.action = CAPSTAN_TRASH_PURGE})
#define RESTORE(session, path, ...)                                            \
    walk(session, path,                                                        \
         (struct capstan_trash_options){.action = CAPSTAN_TRASH_RESTORE,       \
                                        __VA_ARGS__})

static struct capstan_stat stat_of(const char *path)
{
    struct capstan_stat found = {.ino = 0};

    capstan_lstat(root, path, &found);
    return found;
}

static void chmod_to(const char *path, uint32_t mode)
{
    OK(capstan_setattr(
        root, path, 0,
        &(struct capstan_change){.valid = CAPSTAN_SET_MODE, .mode = mode}));
}

static const char *const tree[] = {
    "/d/t",       "/d/t/sub",  "/d/t/sub/empty", "/d/t/sub/big",
    "/d/t/small", "/d/t/same", "/d/t/link",      "/d/t/fifo"};
#define TREE ((int)(sizeof(tree) / sizeof(tree[0])))

static void make_tree(struct capstan_stat stats[TREE])
{
    OK(capstan_mkdir(alice, tree[0], 02770 | EXACT));
    OK(capstan_mkdir(bob, tree[1], 0770 | EXACT));
    OK(capstan_mkdir(alice, tree[2], 0750 | EXACT));
    OK(put_numbered(alice, "/d/t/new", 1, 9 * STRIPE + 5));
    OK(capstan_rename(alice, "/d/t/new", tree[3], 0));
    OK(put_numbered(bob, tree[4], 2, 10));
    OK(capstan_link(bob, tree[4], tree[5]));
    OK(capstan_symlink(alice, "sub/big", tree[6]));
    OK(capstan_mknod(alice, tree[7], CAPSTAN_FIFO, 0640, 0));
    for (int i = 0; i < TREE; i++)
        OK(capstan_xattr_set(root, stat_of(tree[i]).ino, "trusted.a", tree[i],
                             (size_t)i, 0));
    OK(capstan_xattr_set(bob, stat_of(tree[1]).ino, "user.b", "b", 1, 0));
    sim_run(&sim, 5 * NS_PER_SEC);
    for (int i = 0; i < TREE; i++)
        stats[i] = stat_of(tree[i]);
}

static void expect_tree(const struct capstan_stat stats[TREE], bool has_times)
{
    char value[32];
    size_t len = 0;

    for (int i = 0; i < TREE; i++) {
        struct capstan_stat now = stat_of(tree[i]);

        CU_ASSERT(now.type == stats[i].type && now.mode == stats[i].mode);
        CU_ASSERT(now.uid == stats[i].uid && now.gid == stats[i].gid);
        CU_ASSERT(now.nlink == stats[i].nlink && now.size == stats[i].size);
        CU_ASSERT(now.mtime_ns == stats[i].mtime_ns ||
                  (!has_times && now.type == CAPSTAN_DIRECTORY));
        OK(capstan_xattr_get(root, now.ino, "trusted.a", value, 32, &len));
        CU_ASSERT(tree[i] == tree[4] ||
                  (len == (size_t)i && memcmp(value, tree[i], len) == 0));
    }
    OK(capstan_xattr_get(root, stat_of(tree[1]).ino, "user.b", value, 32,
                         &len));
    CU_ASSERT_EQUAL(number_of(root, tree[6], NULL), 1);
    CU_ASSERT_EQUAL(number_of(root, tree[5], NULL), 2);
}

static void test_a_tree_comes_back_as_it_was(void)
{
    struct capstan_stat stats[TREE];

    for (unsigned ntargets = 1; ntargets <= 4; ntargets += 3) {
        start_with(ntargets, 1, 0);
        make_tree(stats);
        OK(remove_tree(bob, "/d/t"));
        CU_ASSERT_EQUAL(LIST(bob, "/d"), TREE);
        sim_run(&sim, 5 * NS_PER_SEC);
        CU_ASSERT_EQUAL(sim_counter(&sim, COUNTER_trash_files), 2);
        CU_ASSERT_EQUAL(sim_counter(&sim, COUNTER_trash_bytes), 11 * STRIPE);
        OK(check_cluster(&sim).problems);
        CU_ASSERT_EQUAL(RESTORE(root, "/d/t"), TREE);
        expect_tree(stats, true);
        OK(RESTORE(root, "/d/t"));
        OK(LIST(root, "/"));
        sim_run(&sim, 2 * NS_PER_SEC);
        OK(sim_counter(&sim, COUNTER_trash_bytes));
        /* A colleague restores the owners too. */
        OK(remove_tree(bob, "/d/t"));
        CU_ASSERT_EQUAL(RESTORE(bob, "/d/t"), TREE);
        expect_tree(stats, false);
        finish();
    }
}

static void test_an_undelete_that_was_broken_off_goes_on(void)
{
    struct capstan_stat stats[TREE];

    start();
    OK(capstan_mkdir(root, "/d/t", 0));
    OK(put_numbered(root, "/d/t/of-an-older-tree", 3, 10));
    OK(remove_tree(root, "/d/t"));
    make_tree(stats);
    for (int i = 1; i < TREE; i++) {
        OK(remove_tree(root, "/d/t"));
        walked.stop_after = (unsigned)i;
        CU_ASSERT_EQUAL(RESTORE(root, "/d/t"), -ECANCELED);
        walked.stop_after = 0;
        CU_ASSERT(RESTORE(root, "/d/t") >= 0 && walked.failed == 0);
        expect_tree(stats, false);
        OK(stat_of("/d/t/of-an-older-tree").ino);
    }
    finish();
}

static void test_the_newest_version_comes_back_unless_one_is_chosen(void)
{
    uint64_t inos[5], since_ns = 0;

    needs_right_clocks = true;
    start();
    for (uint32_t i = 1; i < 5; i++) {
        OK(put_numbered(alice, "/d/new", i, 100 * i));
        inos[i] = stat_of("/d/new").ino;
        since_ns = clock_wall(root->clock);
        OK(capstan_rename(alice, "/d/new", "/d/ckpt", 0));
    }
    CU_ASSERT_EQUAL(LIST(alice, "/d/ckpt"), 3);
    CU_ASSERT(
        walked.all[0].entry.ino == inos[3] && walked.all[0].entry.size == 300 &&
        walked.all[0].entry.is_replaced && walked.all[0].entry.user == ALICE);
    CU_ASSERT(RESTORE(alice, "/d") == 0 && walked.failed == 0);
    CU_ASSERT(RESTORE(alice, "/d/ckpt") == 0 &&
              walked.all[0].entry.rc == -EEXIST);
    CU_ASSERT_EQUAL(RESTORE(alice, "/d/ckpt", .ino = inos[1], .to = "/d/old"),
                    1);
    CU_ASSERT_STRING_EQUAL(walked.all[0].path, "/d/old/ckpt");
    CU_ASSERT_EQUAL(number_of(alice, "/d/old/ckpt", NULL), 1);
    OK(capstan_unlink(alice, "/d/ckpt"));
    CU_ASSERT_EQUAL(
        walk(alice, "/d", (struct capstan_trash_options){.since_ns = since_ns}),
        2);
    CU_ASSERT_EQUAL(RESTORE(alice, "/d/ckpt"), 1);
    CU_ASSERT_EQUAL(number_of(alice, "/d/ckpt", NULL), 4);
    CU_ASSERT_EQUAL(RESTORE(alice, "/d", .to = "/d/all"), 1);
    CU_ASSERT_EQUAL(number_of(alice, "/d/all/d/ckpt", NULL), 3);
    CU_ASSERT_EQUAL(RESTORE(alice, "/d/none", .to = "/d/unused"), -ENOENT);
    OK(stat_of("/d/unused").ino);
    finish();
}

static void test_a_directory_that_was_made_anew_is_filled_if_it_is_alike(void)
{
    start();
    OK(capstan_mkdir(alice, "/d/run", 0700 | EXACT));
    OK(put_numbered(alice, "/d/run/a", 1, 10));
    OK(put_numbered(alice, "/d/run/b", 2, 10));
    OK(remove_tree(alice, "/d/run"));
    OK(capstan_mkdir(bob, "/d/run", 0700 | EXACT));
    CU_ASSERT(RESTORE(root, "/d/run") == 0 && walked.failed == 1);
    OK(capstan_rename(bob, "/d/run", "/d/bobs", 0));
    OK(capstan_symlink(bob, "bobs", "/d/run"));
    CU_ASSERT(RESTORE(root, "/d/run") == 0 && walked.failed == 1);
    CU_ASSERT(RESTORE(root, "/d/run/a") == 0 && walked.failed == 1);
    CU_ASSERT_EQUAL(RESTORE(root, "/d/run/none"), -ELOOP);
    CU_ASSERT_EQUAL(RESTORE(root, "/d/run/a", .to = "/d/run"), -ELOOP);
    CU_ASSERT_EQUAL(RESTORE(root, "/d/run/a", .to = "/d/run/x"), -ELOOP);
    CU_ASSERT_EQUAL(RESTORE(root, "/d/bobs/../run"), -EINVAL);
    OK(capstan_rmdir(bob, "/d/bobs"));
    OK(capstan_rename(bob, "/d/run", "/d/link", 0));
    OK(capstan_mkdir(alice, "/d/run", 0755 | EXACT));
    CU_ASSERT(RESTORE(root, "/d/run") == 0 && walked.failed == 1);
    chmod_to("/d/run", 0700);
    OK(put_numbered(alice, "/d/run/b", 3, 10));
    CU_ASSERT(RESTORE(alice, "/d/run") == 1 && walked.failed == 1);
    CU_ASSERT_EQUAL(number_of(alice, "/d/run/a", NULL), 1);
    CU_ASSERT_EQUAL(number_of(alice, "/d/run/b", NULL), 3);
    CU_ASSERT_EQUAL(RESTORE(alice, "/d/run", .to = "/d/else"), 2);
    CU_ASSERT_EQUAL(number_of(alice, "/d/else/run/b", NULL), 2);
    finish();
}

static void test_a_file_stays_until_its_last_removed_name_goes(void)
{
    start();
    OK(put_numbered(alice, "/d/a", 1, 3 * STRIPE));
    OK(capstan_link(alice, "/d/a", "/d/b"));
    OK(capstan_link(alice, "/d/a", "/d/c"));
    OK(capstan_link(alice, "/d/a", "/d/e"));
    OK(capstan_unlink(alice, "/d/a"));
    sim_run(&sim, KEEP_S / 2 * NS_PER_SEC);
    OK(capstan_unlink(alice, "/d/b"));
    OK(capstan_unlink(alice, "/d/c"));
    CU_ASSERT_EQUAL(capstan_trash_set(alice, 0), -EPERM);
    OK(capstan_trash_set(root, 0));
    OK(capstan_unlink(alice, "/d/e"));
    CU_ASSERT_EQUAL(LIST(alice, "/d"), 3);
    CU_ASSERT_EQUAL(PURGE(alice, "/d/c"), 1);
    sim_run(&sim, (KEEP_S / 2 + 10) * NS_PER_SEC);
    CU_ASSERT_EQUAL(RESTORE(alice, "/d"), 1);
    CU_ASSERT_EQUAL(number_of(alice, "/d/b", NULL), 1);
    finish();
}

static int ask(struct capstan_session *session, uint16_t target,
               uint16_t opcode, union proto_req req)
{
    struct cli_call call = {.target = target, .opcode = opcode, .req = req};

    return cli_call(session, &call, cli_deadline(session));
}

/* Servers refuse what the library would not ask. Bob has the passes that his
 * own walk has brought. */
static void expect_refused(uint64_t dir,
                           const struct capstan_trash_entry *entry, int rc)
{
    uint16_t home = ino_target(entry->ino);
    struct capstan_stat open = {.ino = 0};
    union proto_req req = {
        .trash_purge = {entry->ino, dir, entry->removed_ns, false}};

    OK(capstan_stat(bob, "/d", &open));
    OK(capstan_access(bob, "/d", 7));
    CU_ASSERT_EQUAL(ask(bob, home, PROTO_OP_trash_purge, req), rc);
    req.trash_purge.dir = open.ino; /* where it never was */
    OK(ask(bob, home, PROTO_OP_trash_purge, req));
    req.undelete = (struct proto_req_undelete){
        open.ino,  {(const uint8_t *)"x", 1}, entry->ino,
        dir,       entry->removed_ns,         false,
        INODE_FILE};
    home = capstan_name_target(bob, open.ino, "x");
    CU_ASSERT_EQUAL(ask(bob, home, PROTO_OP_undelete, req), rc);
    req.undelete.dir = open.ino;
    CU_ASSERT_EQUAL(ask(bob, home, PROTO_OP_undelete, req), -ESTALE);
}

static void test_users_see_only_what_they_could_remove(void)
{
    static const uint32_t modes[] = {0700, 0733, 0755};
    struct capstan_trash_entry entry;
    uint64_t dir;

    start();
    for (size_t i = 0; i < 2 * sizeof(modes) / sizeof(modes[0]); i++) {
        OK(capstan_mkdir(alice, "/d/own", modes[i / 2] | EXACT));
        dir = stat_of("/d/own").ino;
        OK(put_numbered(alice, "/d/own/secret", 1, 10));
        OK(remove_tree(alice, i % 2 ? "/d/own" : "/d/own/secret"));
        CU_ASSERT_EQUAL(LIST(alice, "/d/own/secret"), 1);
        entry = walked.all[0].entry;
        CU_ASSERT_EQUAL(LIST(bob, "/"),
                        (int)(i % 2)); /* the directory itself */
        CU_ASSERT(LIST(bob, "/d/own/secret") < 0);
        CU_ASSERT(PURGE(bob, "/d/own") == 0);
        CU_ASSERT_EQUAL(ask(bob, 1, PROTO_OP_trash_list,
                            (union proto_req){.trash_list.dir = dir}),
                        -EACCES);
        expect_refused(dir, &entry, -EACCES);
        CU_ASSERT(RESTORE(alice, "/d/own/secret") > 0);
        OK(remove_tree(alice, "/d/own"));
        CU_ASSERT(PURGE(alice, "/d/own") >= 2);
    }
    OK(capstan_mkdir(root, "/d/tmp", 01777 | EXACT));
    OK(put_numbered(alice, "/d/tmp/a", 1, 10));
    OK(put_numbered(bob, "/d/new", 2, 10));
    OK(capstan_rename(bob, "/d/new", "/d/tmp/b", 0));
    OK(capstan_unlink(root, "/d/tmp/a"));
    OK(capstan_unlink(root, "/d/tmp/b"));
    CU_ASSERT_EQUAL(LIST(alice, "/d/tmp"), 1);
    entry = walked.all[0].entry;
    CU_ASSERT_EQUAL(RESTORE(bob, "/d/tmp"), 1);
    expect_refused(stat_of("/d/tmp").ino, &entry, -EPERM);
    CU_ASSERT_EQUAL(RESTORE(alice, "/d/tmp"), 1);
    finish();
}

static bool dawdle(void *ctx, const struct capstan_trash_entry *entry)
{
    sim_run(&sim, NS_PER_SEC / 2);
    *(unsigned *)ctx += entry->rc == 0;
    return true;
}

/* Several pages, and a walk that outlasts its passes. */
static void test_a_large_directory_comes_back_for_a_slow_user(void)
{
    enum { FILES = 600 };
    unsigned count = 0;
    char path[64];

    start();
    OK(capstan_mkdir(alice, "/d/a", 0));
    OK(capstan_mkdir(alice, "/d/a/b", 0));
    for (unsigned i = 0; i < FILES; i++) {
        snprintf(path, sizeof(path), "/d/a/b/%040u", i);
        OK(capstan_mknod(alice, i % 2 ? path : "/d/new", CAPSTAN_FILE, 0600,
                         0));
        if (i % 2 == 0)
            OK(capstan_rename(alice, "/d/new", path, 0));
    }
    OK(remove_tree(alice, "/d/a"));
    OK(capstan_trash_walk(
        alice, "/d/a",
        &(struct capstan_trash_options){
            .action = CAPSTAN_TRASH_RESTORE, .each = dawdle, .ctx = &count}));
    CU_ASSERT_EQUAL(count, FILES + 2);
    finish();
}

static void test_the_trash_is_free_of_quota_and_undelete_is_not(void)
{
    start();
    OK(capstan_quota_set(root, ALICE, 4 * STRIPE, 0));
    OK(put_numbered(alice, "/d/a", 1, 4 * STRIPE));
    OK(capstan_unlink(alice, "/d/a"));
    OK(capstan_quota_scan(root));
    OK(put_numbered(alice, "/d/b", 2, 4 * STRIPE));
    OK(capstan_quota_scan(root));
    CU_ASSERT_EQUAL(RESTORE(alice, "/d/a"), -EDQUOT);
    CU_ASSERT(strstr(capstan_session_error(alice), "remove other") != NULL);
    OK(capstan_unlink(alice, "/d/b"));
    OK(capstan_quota_scan(root));
    CU_ASSERT_EQUAL(RESTORE(alice, "/d/a"), 1);
    finish();
}

static void test_an_absent_file_comes_back_with_its_origin(void)
{
    static const struct capstan_origin origin = {.repository = "r", .key = "k"};
    static const struct capstan_import import = {0600, 3 * STRIPE, 0, &origin};
    static const struct capstan_claim all = {.ahead_bytes = UINT64_MAX};
    static const char bytes[3 * STRIPE] = "far";
    struct capstan_fetch_info info;
    struct capstan_fetch *fetch;
    struct capstan_stat file;

    start();
    OK(capstan_stat(alice, "/d", &file));
    OK(capstan_import_at(alice, file.ino, "far", &import, &file));
    OK(capstan_unlink(alice, "/d/far"));
    sim_run(&sim, 30 * NS_PER_SEC);
    OK(sim_counter(&sim, COUNTER_trash_bytes));
    CU_ASSERT_EQUAL(RESTORE(alice, "/d/far"), 1);
    CU_ASSERT(walked.all[0].entry.is_absent);
    OK(capstan_want(alice, file.ino, 0));
    CU_ASSERT_EQUAL_FATAL(capstan_fetch_claim(alice, &all, &fetch, &info), 0);
    CU_ASSERT_STRING_EQUAL(info.origin.key, "k");
    OK(capstan_fetch_write(fetch, bytes, sizeof(bytes)));
    OK(capstan_fetch_end(&fetch, NULL));
    finish();
}

static void test_an_open_file_outlives_its_time_and_a_restart(void)
{
    struct capstan_file *file;
    char bytes[2 * STRIPE];
    size_t done = 0;

    start();
    OK(put_numbered(alice, "/d/a", 1, sizeof(bytes)));
    CU_ASSERT_EQUAL_FATAL(
        capstan_file_open(alice, "/d/a", CAPSTAN_OPEN_READ, NULL, &file), 0);
    OK(capstan_unlink(alice, "/d/a"));
    sim_run(&sim, (KEEP_S - 20) * NS_PER_SEC);
    for (unsigned i = 0; i < 3; i++)
        sim_kill(&sim, i);
    sim_run(&sim, 60 * NS_PER_SEC);
    OK(LIST(alice, "/d"));
    OK(capstan_file_read(file, 0, bytes, sizeof(bytes), &done));
    CU_ASSERT(done == sizeof(bytes) && bytes[0] == 1);
    OK(capstan_file_close(&file));
    sim_run(&sim, 3600 * NS_PER_SEC);
    finish();
}

/* The copy that serves loses a trashed file's object. The other one keeps it. */
static void test_a_trashed_file_is_mended_like_any_other(void)
{
    struct cli_call call = {.opcode = PROTO_OP_is_linked};
    uint64_t ino;

    start_with(3, 2, 0);
    OK(put_numbered(alice, "/d/a", 1, 100));
    ino = stat_of("/d/a").ino;
    OK(capstan_unlink(alice, "/d/a"));
    sim_run(&sim, 30 * NS_PER_SEC);
    for (unsigned i = 0; i < 3; i++) {
        sim_device_loss(&sim, i);
        sim_run(&sim, 30 * NS_PER_SEC);
    }
    for (unsigned i = 0; i < sim.nservers; i++)
        if (sim.servers[i].id == ino_target(ino) && sim.servers[i].copy == 0)
            CU_ASSERT(sim_lose_object(&sim.servers[i], ino, 0, true));
    sim_run(&sim, 30 * NS_PER_SEC);
    call.target = ino_target(ino);
    call.req.is_linked.ino = ino;
    CU_ASSERT(cli_call(root, &call, cli_deadline(root)) == 0 &&
              call.rep.is_linked.is_linked);
    CU_ASSERT_EQUAL(RESTORE(alice, "/d/a"), 1);
    CU_ASSERT_EQUAL(number_of(alice, "/d/a", NULL), 1);
    sim_fini(&sim);
}

#define DISK (4u << 20)
#define PIECE (96u << 10) /* 128 of them would fill the three disks */

static int put_piece(const char *kind, uint32_t number)
{
    char path[32];

    snprintf(path, sizeof(path), "/d/%s%03u", kind, number);
    return put_numbered(alice, path, number, PIECE);
}

static void fill_trash(uint32_t count)
{
    char path[32];

    for (uint32_t i = 1; i <= count; i++) {
        OK(put_piece("old", i));
        snprintf(path, sizeof(path), "/d/old%03u", i);
        OK(capstan_unlink(alice, path));
    }
}

static void test_the_oldest_files_go_when_a_disk_passes_90_percent(void)
{
    char first[32];
    int kept;

    needs_right_clocks = true;
    start_with(3, 1, DISK);
    fill_trash(60);
    for (uint32_t i = 1; i <= 60; i++) {
        OK(put_piece("new", i));
        sim_run(&sim, 2 * NS_PER_SEC);
        CU_ASSERT(sim_counter(&sim, COUNTER_space_free) >= 3 * DISK / 10);
    }
    kept = LIST(alice, "/d");
    CU_ASSERT(kept > 35 && kept < 60);
    snprintf(first, sizeof(first), "/d/old%03d", 61 - kept);
    CU_ASSERT_STRING_EQUAL(walked.all[0].path, first);
    CU_ASSERT(sim_counter(&sim, COUNTER_trash_evicted) > 0);
    CU_ASSERT(RESTORE(alice, "/d/old001") == 0 &&
              walked.all[0].entry.rc == -ESTALE);
    finish();
}

static void test_no_write_fails_for_room_that_the_trash_holds(void)
{
    struct capstan_file *file;
    uint32_t count = 0;
    int rc;

    start_with(3, 1, DISK);
    fill_trash(90);
    CU_ASSERT_EQUAL_FATAL(
        capstan_file_open(alice, "/d/huge",
                          CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_CREATE, NULL,
                          &file),
        0);
    CU_ASSERT_EQUAL(capstan_file_allocate(file, 0, 100 * DISK, 0), -ENOSPC);
    OK(capstan_file_close(&file));
    CU_ASSERT_EQUAL(LIST(alice, "/d"), 90);
    while ((rc = put_piece("new", count + 1)) == 0)
        count++;
    CU_ASSERT_EQUAL(rc, -ENOSPC);
    CU_ASSERT(count > 110);
    OK(LIST(alice, "/d"));
    finish();
}

/* The name of a small file that lies on a target. */
static const char *name_on(uint16_t target, const char *kind, uint32_t *number)
{
    static char path[32];
    uint64_t dir = stat_of("/d").ino;

    do
        snprintf(path, sizeof(path), "/d/%s%05u", kind, ++*number);
    while (capstan_name_target(root, dir, path + 3) != target);
    return path;
}

static void trash_small_files(uint16_t target, unsigned count)
{
    for (uint32_t number = 0; count > 0; count--) {
        const char *path = name_on(target, "old", &number);

        OK(put_numbered(alice, path, number, STRIPE));
        OK(capstan_unlink(alice, path));
    }
}

static void test_a_disk_of_live_files_takes_only_its_own_trash(void)
{
    uint32_t number = 0, count = 0;
    int rc;

    start_with(3, 1, DISK);
    trash_small_files(2, 400);
    trash_small_files(1, 20);
    do
        rc = put_numbered(alice, name_on(1, "new", &number), ++count, STRIPE);
    while (rc == 0);
    CU_ASSERT_EQUAL(rc, -ENOSPC);
    sim_run(&sim, 20 * NS_PER_SEC);
    CU_ASSERT_EQUAL(LIST(alice, "/d"), 400);
    finish();
}

static void test_the_trash_keeps_half_the_room_that_live_files_leave(void)
{
    uint64_t left, kept;

    start_with(3, 1, 8 * DISK);
    fill_trash(40);
    for (uint32_t i = 1; i <= 960; i++)
        OK(put_piece("new", i));
    sim_run(&sim, 20 * NS_PER_SEC);
    left = sim_counter(&sim, COUNTER_space_free);
    CU_ASSERT(left < 3 * 8 * DISK / 10);
    kept = sim_counter(&sim, COUNTER_trash_bytes);
    CU_ASSERT(kept <= left && kept > left / 2);
    finish();
}

static void test_removed_links_are_not_given_up_for_room(void)
{
    char path[32];

    start_with(3, 1, DISK);
    OK(put_piece("live", 1));
    OK(capstan_mkdir(alice, "/d/v1", 0755));
    for (unsigned i = 0; i < 300; i++) { /* more than a page of its home */
        snprintf(path, sizeof(path), "/d/v1/%u", i);
        OK(capstan_link(alice, "/d/live001", path));
    }
    OK(remove_tree(alice, "/d/v1"));
    fill_trash(300);
    CU_ASSERT_EQUAL(RESTORE(alice, "/d/v1"), 301);
    CU_ASSERT_EQUAL(number_of(alice, "/d/v1/0", NULL), 1);
    OK(remove_tree(alice, "/d/v1"));
    OK(capstan_unlink(alice, "/d/live001"));
    fill_trash(300);
    CU_ASSERT(RESTORE(alice, "/d/v1") == 1 && walked.failed == 300);
    finish();
}

static void test_a_replaced_file_that_went_early_is_reported(void)
{
    start_with(3, 1, DISK);
    OK(put_piece("a", 1));
    OK(put_piece("a", 2));
    OK(capstan_rename(alice, "/d/a002", "/d/a001", 0));
    OK(capstan_rename(alice, "/d/a001", "/d/b", 0));
    fill_trash(300);
    CU_ASSERT(RESTORE(alice, "/d/a001") == 0 && walked.failed == 1);
    finish();
}

#define YEAR_NS (365 * 86400 * (int64_t)NS_PER_SEC)

static void set_clocks(int64_t error_ns)
{
    for (unsigned i = 0; i < sim.config.ntargets; i++) {
        sim_set_wall(&sim, i, error_ns);
        sim_kill(&sim, i);
    }
    sim_run(&sim, 5 * NS_PER_SEC);
}

static void test_a_clock_that_was_ahead_neither_expires_nor_reorders(void)
{
    needs_right_clocks = true;
    start();
    OK(capstan_mkdir(root, "/e", 0755));
    for (uint32_t version = 1; version <= 3; version++) {
        set_clocks(version == 2 ? YEAR_NS : 0);
        OK(put_numbered(root, "/d/a", version, 10));
        OK(capstan_unlink(root, "/d/a"));
    }
    CU_ASSERT_EQUAL(LIST(root, "/d"), 3);
    CU_ASSERT_EQUAL(RESTORE(root, "/d/a"), 1);
    CU_ASSERT_EQUAL(number_of(root, "/d/a", NULL), 3);
    for (unsigned i = 0; i < 10;
         i++) { /* other directories get the true time */
        char path[] = {'/', 'e', '/', (char)('a' + i), '\0'};

        OK(put_numbered(root, path, 1, 10));
        OK(capstan_unlink(root, path));
        CU_ASSERT(LIST(root, path) == 1 &&
                  walked.all[0].entry.removed_ns <= clock_wall(root->clock));
    }
    OK(capstan_rmdir(root, "/e"));
    sim_run(&sim, (KEEP_S + 30) * NS_PER_SEC);
    OK(LIST(root, "/"));
    finish();
}

/* As after the first target was put back from a backup. */
static void test_a_setting_outdoes_those_of_all_targets(void)
{
    struct cli_call call = {.target = 2,
                            .opcode = PROTO_OP_trash_state,
                            .req.trash_state = {UINT64_MAX / 2, 7, true}};

    start();
    OK(cli_call(root, &call, cli_deadline(root)));
    OK(capstan_trash_set(root, 1000));
    sim_run(&sim, 2 * NS_PER_SEC);
    CU_ASSERT_EQUAL(sim_counter(&sim, COUNTER_trash_seconds), 3 * 1000);
    finish();
}

int main(void)
{
    const struct unit_test tests[] = {
        UNIT_TEST(test_a_tree_comes_back_as_it_was),
        UNIT_TEST(test_an_undelete_that_was_broken_off_goes_on),
        UNIT_TEST(test_the_newest_version_comes_back_unless_one_is_chosen),
        UNIT_TEST(test_a_directory_that_was_made_anew_is_filled_if_it_is_alike),
        UNIT_TEST(test_a_file_stays_until_its_last_removed_name_goes),
        UNIT_TEST(test_users_see_only_what_they_could_remove),
        UNIT_TEST(test_a_large_directory_comes_back_for_a_slow_user),
        UNIT_TEST(test_the_trash_is_free_of_quota_and_undelete_is_not),
        UNIT_TEST(test_an_absent_file_comes_back_with_its_origin),
        UNIT_TEST(test_an_open_file_outlives_its_time_and_a_restart),
        UNIT_TEST(test_a_trashed_file_is_mended_like_any_other),
        UNIT_TEST(test_the_oldest_files_go_when_a_disk_passes_90_percent),
        UNIT_TEST(test_no_write_fails_for_room_that_the_trash_holds),
        UNIT_TEST(test_a_disk_of_live_files_takes_only_its_own_trash),
        UNIT_TEST(test_the_trash_keeps_half_the_room_that_live_files_leave),
        UNIT_TEST(test_removed_links_are_not_given_up_for_room),
        UNIT_TEST(test_a_replaced_file_that_went_early_is_reported),
        UNIT_TEST(test_a_clock_that_was_ahead_neither_expires_nor_reorders),
        UNIT_TEST(test_a_setting_outdoes_those_of_all_targets),
    };

    return UNIT_MAIN("the trash", tests);
}
