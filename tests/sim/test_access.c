/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Who may do what, where servers know their users: every function of
 * include/capstan that names a file, by its owner, by another user, by that
 * user under a false name, and by number.
 *
 * The owner, user 10, has a directory that is closed to others, with files that
 * would be open to all. User 11 tries. Afterwards all must be as it was.
 */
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

static struct capstan_session *root(void)
{
    return sim.clients[0];
}

/*
 * The world.
 */

static uint64_t ino_of(const char *path)
{
    struct capstan_stat stat = {.ino = 0};

    CU_ASSERT_EQUAL(capstan_lstat(root(), path, &stat), 0);
    return stat.ino;
}

static void give(const char *path, uint32_t mode)
{
    struct capstan_change change = {
        .valid = CAPSTAN_SET_UID | CAPSTAN_SET_GID, .uid = OWNER, .gid = OWNER};

    CU_ASSERT_EQUAL(capstan_setattr(root(), path, CAPSTAN_NOFOLLOW, &change),
                    0);
    change = (struct capstan_change){.valid = CAPSTAN_SET_MODE, .mode = mode};
    if (mode != 0)
        CU_ASSERT_EQUAL(capstan_setattr(root(), path, 0, &change), 0);
}

static void make_file(const char *path, uint32_t mode)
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

static void start(void)
{
    struct sim_config config = {.seed = 11,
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

static void stop(void)
{
    sim_fini(&sim);
}

/* Everything that a change would show in: names, attributes, times. */
static void write_down(const char *path, char **at, const char *end)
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

static void snapshot(char text[4096])
{
    char *at = text;

    write_down("/", &at, text + 4096);
}

/*
 * What is tried, each on something that is there for its owner.
 */

static int open_it(struct capstan_session *s, const char *path, unsigned flags)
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

static int file_read(struct capstan_session *s)
{
    return open_it(s, "/closed/file", CAPSTAN_OPEN_READ);
}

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

static int list(struct capstan_dir *dir)
{
    struct capstan_dirent entry;
    int rc;

    while ((rc = capstan_dir_read(dir, &entry)) == 0)
        ;
    capstan_dir_close(&dir);
    return rc == -ENOENT ? 0 : rc;
}

static int dir_open(struct capstan_session *s)
{
    struct capstan_dir *dir;
    int rc = capstan_dir_open(s, "/closed", &dir);

    return rc == 0 ? list(dir) : rc;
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

static const struct capstan_origin origin = {.repository = "r", .key = "k"};
static const struct capstan_import six_bytes = {0666, 6, 0, &origin};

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

/* As a mount does before it goes by numbers. */
static void look_around(struct capstan_session *s)
{
    static const char *const names[] = {"file", "empty", "link"};
    struct capstan_stat got;

    CU_ASSERT_EQUAL(capstan_lookup_at(s, CAPSTAN_ROOT, "closed", 0, &got), 0);
    for (unsigned i = 0; i < 3; i++)
        CU_ASSERT_EQUAL(capstan_lookup_at(s, ino.dir, names[i], 0, &got), 0);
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
 * Messages made by hand.
 */

/* A caller without the library. */
static struct hand {
    struct net *net;
    struct rpc *rpc;
    bool is_done;
    int rc;
    union proto_rep rep;  /* without the bytes that it points to */
    unsigned attributes;  /* entries of a READDIR that have some */
    struct passes *stolen; /* shown if set */
} hand;

static unsigned show(void *ctx, uint16_t opcode, const union proto_req *req,
                     uint8_t *at)
{
    (void)ctx;
    return hand.stolen != NULL ? passes_show(hand.stolen, opcode, req, at) : 0;
}

static void hand_open(uint32_t uid)
{
    struct net_config net = {.provider = "sim",
                             .node = "sim",
                             .message_max = PROTO_MESSAGE_MAX,
                             .receives = 64,
                             .recv = rpc_receive,
                             .recv_ctx = &hand.rpc,
                             .clock = &sim.clock.clock,
                             .fabric = sim.fabric};
    struct rpc_config rpc = {.clock = &sim.clock.clock,
                             .cluster = sim.cluster,
                             .client = 3,
                             .auth = &sim.auth,
                             .show = show};

    CU_ASSERT_EQUAL_FATAL(net_open(&net_sim, &net, &hand.net), 0);
    rpc.net = hand.net;
    sim_client_be(&sim, 2, uid, uid); /* number 3 is this user now */
    CU_ASSERT_EQUAL_FATAL(rpc_create(&rpc, &hand.rpc), 0);
    hand.stolen = NULL;
}

static void hand_close(void)
{
    rpc_destroy(&hand.rpc);
    net_close(hand.net);
}

static unsigned count_attributes(const struct proto_bytes *entries)
{
    const uint8_t *at = entries->data;
    struct proto_entry entry;
    unsigned count = 0;

    while (proto_entry_decode(&at, entries->data + entries->len, &entry) == 0)
        count += entry.inode.uid != 0 || entry.inode.mode != 0 ||
                 entry.inode.mtime_ns != 0 || entry.object_size != 0;
    return count;
}

static void hand_done(struct rpc_call *call, int rc, const union proto_rep *rep)
{
    memset(&hand.rep, 0, sizeof(hand.rep));
    if (rc == 0)
        hand.rep = *rep;
    if (rc == 0 && call->opcode == PROTO_OP_readdir)
        hand.attributes += count_attributes(&rep->readdir.entries);
    hand.rc = rc;
    hand.is_done = true;
}

static int ask_at(uint16_t target, uint16_t opcode, const union proto_req *req,
                  uint32_t user)
{
    struct rpc_call call = {.target = target,
                            .opcode = opcode,
                            .user = user,
                            .req = req,
                            .deadline_ns = sim.clock.now_ns + 9 * NS_PER_SEC,
                            .done = hand_done};

    hand.is_done = false;
    rpc_call_start(hand.rpc, &call);
    while (!hand.is_done) {
        rpc_poll(hand.rpc);
        sim_run(&sim, 50 * NS_PER_US);
    }
    return hand.rc;
}

static int ask(uint16_t opcode, const union proto_req *req, uint32_t user)
{
    return ask_at(1, opcode, req, user);
}

/* Targets that do not keep the name or inode answer ESTALE. */
static int ask_keeper(uint16_t opcode, const union proto_req *req)
{
    int rc = -ESTALE;

    for (uint16_t target = 1; target <= 4 && rc == -ESTALE; target++)
        rc = ask_at(target, opcode, req, OTHER);
    return rc;
}

/* Each request that names an inode names one that is closed; the others are
 * left empty. */
static union proto_req request(uint16_t opcode)
{
    struct proto_bytes name = {(const uint8_t *)"file", 4};
    struct proto_bytes one = {(const uint8_t *)&ino.file, 8};
    static uint8_t extent[PROTO_EXTENT_SIZE];
    union proto_req req;

    memset(&req, 0, sizeof(req));
    switch (opcode) {
    case PROTO_OP_lookup:
    case PROTO_OP_create:
    case PROTO_OP_mkdir:
    case PROTO_OP_make:
    case PROTO_OP_import:
    case PROTO_OP_unlink:
    case PROTO_OP_rmdir:
    case PROTO_OP_readdir:
    case PROTO_OP_dir_state:
        req.lookup.parent = ino.dir; /* first in all of them */
        break;
    case PROTO_OP_link:
        req.link = (struct proto_req_link){ino.dir, name, ino.file, INODE_FILE};
        break;
    case PROTO_OP_rename:
        req.rename = (struct proto_req_rename){.parent = ino.dir,
                                               .text = name,
                                               .from_parent = ino.dir,
                                               .from_text = name,
                                               .ino = ino.file,
                                               .type = INODE_FILE};
        break;
    case PROTO_OP_gather:
        proto_extent_encode(&(struct proto_extent){ino.file, 0, 0, 1}, extent);
        req.gather.extents = (struct proto_bytes){extent, sizeof(extent)};
        req.gather.span = 1;
        break;
    case PROTO_OP_hold:
        req.hold.inos = one;
        break;
    case PROTO_OP_record_get:
        req.record_get.first = (uint64_t)CAPSTAN_TABLE_USAGE << 32 | OWNER;
        req.record_get.last = req.record_get.first;
        break;
    default:
        req.read.ino = ino.file; /* likewise */
    }
    return req;
}

static bool is_open_to_all(uint16_t opcode)
{
    return opcode == PROTO_OP_hello || opcode == PROTO_OP_join ||
           opcode == PROTO_OP_ping || opcode == PROTO_OP_stats ||
           opcode == PROTO_OP_map;
}

/* They name no inode, and concern the caller's own files alone. */
static bool is_of_own_files(uint16_t opcode)
{
    return opcode == PROTO_OP_tier_list || opcode == PROTO_OP_tier_summary ||
           opcode == PROTO_OP_fetch_wait || opcode == PROTO_OP_fetch_claim;
}

/* Every message there is, also those between servers. */
static void send_all(uint32_t user, int code, int or_code)
{
#define X(value, name, flags) value,
    static const uint16_t opcodes[] = {PROTO_MSGS(X)};
#undef X
    union proto_req req;
    int rc;

    for (size_t i = 0; i < sizeof(opcodes) / sizeof(opcodes[0]); i++) {
        if (is_open_to_all(opcodes[i]) ||
            (is_of_own_files(opcodes[i]) && user == OTHER))
            continue;
        req = request(opcodes[i]);
        rc = ask_at(ino_target(ino.file), opcodes[i], &req, user);
        CU_ASSERT(rc == code || rc == or_code);
        if (rc != code && rc != or_code)
            printf("\n    %s for user %u: %d", proto_op_name(opcodes[i]), user,
                   rc);
    }
}

static void test_messages_made_by_hand_get_nothing(void)
{
    char before[4096], after[4096];

    start();
    look_around(sim.clients[1]);
    hand_open(OTHER);
    snapshot(before);
    send_all(OTHER, -EACCES, -EPERM);
    send_all(OWNER, -EPERM, -EPERM);
    send_all(0, -EPERM, -EPERM);
    hand.stolen = sim.clients[1]->passes;
    send_all(OTHER, -EACCES, -EPERM);
    snapshot(after);
    CU_ASSERT_STRING_EQUAL(before, after);
    hand_close();
    stop();
}

/* Of what changes places, a directory that gets another parent is written,
 * whether the caller names it or not. */
static void test_an_exchange_says_what_it_moves(void)
{
    struct capstan_session *other;
    struct capstan_stat stat;
    union proto_req req;

    start();
    CU_ASSERT_EQUAL(capstan_mkdir(root(), "/open/d", 0755), 0);
    CU_ASSERT_EQUAL(capstan_mkdir(root(), "/from", 0777), 0);
    hand_open(OTHER);
    other = sim.clients[2];
    CU_ASSERT_EQUAL(capstan_mkdir(other, "/from/own", 0700), 0);
    CU_ASSERT_EQUAL(capstan_stat(other, "/open/d", &stat), 0);
    hand.stolen = other->passes;
    memset(&req, 0, sizeof(req));
    req.rename = (struct proto_req_rename){
        .parent = ino_of("/open"),
        .text = {(const uint8_t *)"d", 1},
        .from_parent = ino_of("/from"),
        .from_text = {(const uint8_t *)"own", 3},
        .ino = ino_of("/from/own"),
        .type = INODE_DIR,
        .flags = CAPSTAN_RENAME_EXCHANGE,
        .victim = stat.ino,
    };
    CU_ASSERT_EQUAL(ask(PROTO_OP_rename, &req, OTHER), -EACCES);
    req.rename.victim = 0;
    CU_ASSERT_EQUAL(ask(PROTO_OP_rename, &req, OTHER), -EPERM);
    hand_close();
    stop();
}

/* The other user has found the path, and the hand shows that user's passes. */
static uint64_t hand_finds(const char *path)
{
    struct capstan_stat stat = {.ino = 0};

    CU_ASSERT_EQUAL(capstan_stat(sim.clients[2], path, &stat), 0);
    hand.stolen = sim.clients[2]->passes;
    return stat.ino;
}

/* @return the bytes of /open/NAME that LOOKUP and GETATTR give away together. */
static unsigned inline_bytes(const char *path, uint8_t may, bool is_checked)
{
    const char *name = strrchr(path, '/') + 1;
    struct cred cred = {.uid = OTHER, .gid = OTHER, .is_checked = is_checked};
    uint8_t room[PROTO_CRED_MAX];
    struct proto_bytes stated = {room, proto_cred_encode(&cred, room)};
    union proto_req req = {.getattr = {hand_finds(path), 100, may, stated}};
    unsigned bytes;

    ask_keeper(PROTO_OP_getattr, &req);
    bytes = hand.rep.getattr.data.len;
    req.lookup = (struct proto_req_lookup){
        ino_of("/open"),
        {(const uint8_t *)name, (uint32_t)strlen(name)},
        100,
        may,
        stated};
    ask_keeper(PROTO_OP_lookup, &req);
    return bytes + hand.rep.lookup.data.len;
}

static void test_inline_bytes_need_the_right_to_read(void)
{
    start();
    make_file("/open/private", 0600);
    make_file("/open/dropbox", 0623);
    make_file("/open/public", 0644);
    hand_open(OTHER);
    for (uint8_t may = 0; may < 8; may++) {
        CU_ASSERT_EQUAL(inline_bytes("/open/private", may, false), 0);
        CU_ASSERT_EQUAL(inline_bytes("/open/private", may, true), 0);
        CU_ASSERT_EQUAL(inline_bytes("/open/dropbox", may, false), 0);
        CU_ASSERT_EQUAL(inline_bytes("/open/dropbox", may, true), 0);
    }
    CU_ASSERT_EQUAL(inline_bytes("/open/public", 0, false), 12);
    CU_ASSERT_EQUAL(inline_bytes("/open/public", CRED_READ, true), 12);
    hand_close();
    stop();
}

/* @return how many entries of /closed come with attributes. */
static unsigned listed_attributes(uint32_t mode)
{
    union proto_req req;
    unsigned names = 0;

    start();
    give("/closed", mode);
    hand_open(OTHER);
    req.readdir = (struct proto_req_readdir){.dir = hand_finds("/closed")};
    hand.attributes = 0;
    for (uint16_t target = 1; target <= 4; target++)
        if (ask_at(target, PROTO_OP_readdir, &req, OTHER) == 0)
            names += hand.rep.readdir.count;
    CU_ASSERT_EQUAL(names, 3);
    CU_ASSERT_EQUAL(dir_open(sim.clients[2]), 0);
    hand_close();
    stop();
    return hand.attributes;
}

static void test_attributes_in_a_listing_need_the_right_to_search(void)
{
    CU_ASSERT_EQUAL(listed_attributes(0744), 0);
    CU_ASSERT_EQUAL(listed_attributes(0755), 3);
}

static void test_trusted_attributes_are_listed_for_root_alone(void)
{
    char names[64];
    size_t len;

    start();
    CU_ASSERT_EQUAL(capstan_xattr_set(root(), ino.file, "trusted.x", "", 0, 0),
                    0);
    CU_ASSERT_EQUAL(capstan_xattr_list(root(), ino.file, names, 64, &len), 0);
    CU_ASSERT_EQUAL(len, sizeof("trusted.x") + sizeof("user.a"));
    look_around(sim.clients[1]);
    CU_ASSERT_EQUAL(
        capstan_xattr_list(sim.clients[1], ino.file, names, 64, &len), 0);
    CU_ASSERT_EQUAL(len, sizeof("user.a"));
    CU_ASSERT_STRING_EQUAL(names, "user.a");
    stop();
}

static void test_users_make_no_devices(void)
{
    union proto_req req;

    start();
    hand_open(OTHER);
    req.make = (struct proto_req_make){.parent = hand_finds("/open"),
                                       .text = {(const uint8_t *)"disk", 4},
                                       .type = INODE_BLOCK,
                                       .mode = 0666};
    CU_ASSERT_EQUAL(ask_keeper(PROTO_OP_make, &req), -EPERM);
    req.make.type = INODE_CHAR;
    CU_ASSERT_EQUAL(ask_keeper(PROTO_OP_make, &req), -EPERM);
    req.make.type = INODE_FIFO;
    CU_ASSERT_EQUAL(ask_keeper(PROTO_OP_make, &req), 0);
    hand_close();
    stop();
}

/* A directory hands its group on also to files of users outside that group. */
static void test_users_make_no_set_gid_programs_of_other_groups(void)
{
    union proto_req req;

    start();
    give("/open", 02777);
    hand_open(OTHER);
    req.create = (struct proto_req_create){.parent = hand_finds("/open"),
                                           .text = {(const uint8_t *)"sh", 2},
                                           .mode = 02755};
    CU_ASSERT_EQUAL(ask_keeper(PROTO_OP_create, &req), 0);
    CU_ASSERT_EQUAL(hand.rep.create.inode.gid, OWNER);
    CU_ASSERT_EQUAL(hand.rep.create.inode.mode, 0755);
    hand_close();
    stop();
}

/* Passes are made from the reply's inode, and a reply outlasts a restart. */
static void test_a_repeated_request_brings_back_no_old_rights(void)
{
    union proto_req req;

    start();
    for (unsigned round = 0; round < 2; round++) {
        hand_open(OTHER);
        req.mkdir = (struct proto_req_mkdir){.parent = hand_finds("/open"),
                                             .text = {(const uint8_t *)"d", 1},
                                             .mode = 0700};
        CU_ASSERT_EQUAL(ask_keeper(PROTO_OP_mkdir, &req), 0);
        CU_ASSERT_EQUAL(hand.rep.mkdir.inode.uid, round == 0 ? OTHER : OWNER);
        hand_close();
        give("/open/d", 0700);
        for (unsigned i = 0; i < 4; i++)
            sim_kill(&sim, i);
    }
    stop();
}

/*
 * What changes, and when.
 */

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

static void test_a_directory_closes_within_a_second(void)
{
    struct capstan_session *owner, *other;

    start();
    owner = sim.clients[1];
    other = sim.clients[2];
    CU_ASSERT_EQUAL(chmod_it(owner, "/closed", 0755), 0);
    CU_ASSERT_EQUAL(file_read(other), 0);
    CU_ASSERT_EQUAL(chmod_it(owner, "/closed", 0600), 0);
    CU_ASSERT_EQUAL(file_read(owner), -EACCES);
    sim_run(&sim, NS_PER_SEC);
    CU_ASSERT_EQUAL(file_read(other), -EACCES);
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
    sim_run(&sim, NS_PER_SEC);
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

static int count_entry(void *count, const struct capstan_tier_entry *entry)
{
    ++*(unsigned *)count;
    return 0;
}

/* The other user may read and write the file, and has passes that say so. */
static void test_only_its_owner_moves_a_file(void)
{
    const struct capstan_claim all = {.ahead_bytes = UINT64_MAX};
    struct capstan_session *owner, *other;
    struct capstan_tier_summary summary;
    struct capstan_fetch_info info;
    struct capstan_tier_stat state;
    struct capstan_fetch *fetch;
    struct capstan_stat stat;
    union proto_req req;
    unsigned count = 0;

    start();
    hand_open(OTHER);
    owner = sim.clients[1];
    other = sim.clients[2];
    CU_ASSERT_EQUAL(capstan_stat(owner, "/open", &stat), 0);
    CU_ASSERT_EQUAL(capstan_import_at(owner, stat.ino, "f", &six_bytes, &stat),
                    0);
    hand_finds("/open/f");
    CU_ASSERT_EQUAL(capstan_want(other, stat.ino, 0), 0);
    CU_ASSERT_EQUAL(capstan_fetch_claim(other, &all, &fetch, &info), -EAGAIN);
    CU_ASSERT_EQUAL(capstan_fetch_claim(root(), &all, &fetch, &info), -EAGAIN);
    CU_ASSERT_EQUAL(capstan_tier_list(other, NULL, count_entry, &count), 0);
    CU_ASSERT_EQUAL(count, 0);
    CU_ASSERT_EQUAL(capstan_tier_summary(other, &summary), 0);
    CU_ASSERT_EQUAL(summary.unserved, 1);
    CU_ASSERT_STRING_EQUAL(summary.unserved_repository, "");

    CU_ASSERT_EQUAL_FATAL(capstan_fetch_claim(owner, &all, &fetch, &info), 0);
    for (uint8_t what = 0; what <= PROTO_FETCH_PUT_BACK; what++) {
        req.fetch_step = (struct proto_req_fetch_step){
            .ino = stat.ino, .turn = 1, .what = what};
        CU_ASSERT_EQUAL(ask_keeper(PROTO_OP_fetch_step, &req), -EPERM);
    }
    for (uint8_t mark = 0; mark < PROTO_MARK_NOTHING; mark++) {
        req.obj_state = (struct proto_req_obj_state){stat.ino, mark, 2, 0};
        CU_ASSERT_EQUAL(ask_keeper(PROTO_OP_obj_state, &req), -EACCES);
    }
    req.write = (struct proto_req_write){.ino = stat.ino, .turn = 1};
    CU_ASSERT_EQUAL(ask_keeper(PROTO_OP_write, &req), -EACCES);
    CU_ASSERT_EQUAL(capstan_fetch_write(fetch, "abcdef", 6), 0);
    CU_ASSERT_EQUAL(capstan_fetch_end(&fetch, NULL), 0);

    CU_ASSERT_EQUAL(capstan_origin_set(other, stat.ino, &origin), -EPERM);
    CU_ASSERT_EQUAL(capstan_pin(other, stat.ino, true), -EPERM);
    CU_ASSERT_EQUAL(open_it(other, "/open/f", CAPSTAN_OPEN_READ), 0);
    for (unsigned flags = 0; flags <= CAPSTAN_RELEASE_FORCE; flags++)
        CU_ASSERT_EQUAL(capstan_release(other, stat.ino, flags), -EPERM);
    CU_ASSERT_EQUAL(capstan_seal(other, stat.ino), 0); /* it is already */
    CU_ASSERT_EQUAL(capstan_tier_stat(other, stat.ino, &state), 0);
    CU_ASSERT_EQUAL(state.state, CAPSTAN_SEALED);
    give("/open/f", 0400);
    CU_ASSERT_EQUAL(capstan_tier_stat(other, stat.ino, &state), -EACCES);
    CU_ASSERT_EQUAL(capstan_want(other, stat.ino, 0), -EACCES);
    hand_close();
    stop();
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
    int rc = capstan_records_get(sim.clients[client], table, index, &records, &count);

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
    for (uint32_t table = CAPSTAN_TABLE_LIMITS; table <= CAPSTAN_TABLE_USAGE; table++) {
        CU_ASSERT_EQUAL(records_seen(1, table, OWNER), 1);
        CU_ASSERT_EQUAL(records_seen(1, table, CAPSTAN_RECORD_ALL), 1);
        CU_ASSERT_EQUAL(records_seen(2, table, OWNER), -EPERM);
        CU_ASSERT_EQUAL(records_seen(2, table, CAPSTAN_RECORD_ALL), 0);
    }
    CU_ASSERT_EQUAL(records_seen(2, CAPSTAN_TABLE_STATE, CAPSTAN_STATE_SCAN), 1);
    stop();
}

int main(void)
{
    const struct unit_test tests[] = {
        UNIT_TEST(test_owners_may),
        UNIT_TEST(test_others_may_not),
        UNIT_TEST(test_nor_under_a_false_name),
        UNIT_TEST(test_messages_made_by_hand_get_nothing),
        UNIT_TEST(test_an_exchange_says_what_it_moves),
        UNIT_TEST(test_inline_bytes_need_the_right_to_read),
        UNIT_TEST(test_attributes_in_a_listing_need_the_right_to_search),
        UNIT_TEST(test_trusted_attributes_are_listed_for_root_alone),
        UNIT_TEST(test_users_make_no_devices),
        UNIT_TEST(test_users_make_no_set_gid_programs_of_other_groups),
        UNIT_TEST(test_a_repeated_request_brings_back_no_old_rights),
        UNIT_TEST(test_open_files_keep_their_rights),
        UNIT_TEST(test_a_directory_closes_within_a_second),
        UNIT_TEST(test_sticky_directories_ask_for_the_owner),
        UNIT_TEST(test_new_files_are_their_makers),
        UNIT_TEST(test_admins_act_for_others_and_root_may_be_squashed),
        UNIT_TEST(test_paths_go_up_by_number),
        UNIT_TEST(test_only_its_owner_moves_a_file),
        UNIT_TEST(test_quotas_are_for_administrators),
    };

    return UNIT_MAIN("who may do what", tests);
}
