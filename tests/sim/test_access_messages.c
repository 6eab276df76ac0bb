/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Access rights of a caller that makes its messages without the library.
 */
#include "proto/inherit.h"
#include "tests/sim/access_fixture.h"

/* A caller without the library. */
static struct hand {
    struct net *net;
    struct rpc *rpc;
    bool is_done;
    int rc;
    union proto_rep rep;   /* without the bytes that it points to */
    unsigned attributes;   /* entries of a READDIR that have some */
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
static int ask_home(uint16_t opcode, const union proto_req *req)
{
    int rc = -ESTALE;

    for (uint16_t target = 1;
         target <= 4 &&
         (rc == -ESTALE || rc == -ERR_SPLIT || rc == -ERR_NO_PART);
         target++)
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
    case PROTO_OP_mkdir_wide:
    case PROTO_OP_make:
#define X(name) case PROTO_OP_##name##_acl:
        PROTO_INHERITING(X)
#undef X
    case PROTO_OP_import:
    case PROTO_OP_unlink:
    case PROTO_OP_rmdir:
    case PROTO_OP_readdir:
    case PROTO_OP_readdir_names:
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
    case PROTO_OP_gather_unchecked:
        proto_extent_encode(&(struct proto_extent){ino.file, 0, 0, 1}, extent);
        req.gather.extents = (struct proto_bytes){extent, sizeof(extent)};
        req.gather.span = 1;
        break;
    case PROTO_OP_grant_read:
        req.grant_read.opcode = PROTO_OP_getattr;
        req.grant_read.ino = ino.file;
        break;
    case PROTO_OP_grant_confirm:
        req.grant_confirm.entries = one;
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
           opcode == PROTO_OP_map || opcode == PROTO_OP_release ||
           opcode == PROTO_OP_goodbye || opcode == PROTO_OP_keep_open ||
           opcode == PROTO_OP_load_timed || opcode == PROTO_OP_echo;
}

/* They name no inode, and concern the caller's own files or requests alone. */
static bool is_of_own_files(uint16_t opcode)
{
    return opcode == PROTO_OP_tier_list || opcode == PROTO_OP_tier_summary ||
           opcode == PROTO_OP_fetch_wait || opcode == PROTO_OP_fetch_claim ||
           opcode == PROTO_OP_fetch_join || opcode == PROTO_OP_piece_take ||
           opcode == PROTO_OP_tier_traffic || opcode == PROTO_OP_requests;
}

/* Every message there is, also those between servers. */
static void send_all(uint32_t user, int code, int or_code)
{
#define X(value, name, flags) value,
    static const uint16_t opcodes[] = { PROTO_MSGS(X) };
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

    ask_home(PROTO_OP_getattr, &req);
    bytes = hand.rep.getattr.data.len;
    req.lookup = (struct proto_req_lookup){
        ino_of("/open"),
        {(const uint8_t *)name, (uint32_t)strlen(name)},
        100,
        may,
        stated};
    ask_home(PROTO_OP_lookup, &req);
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

/* Open /closed to the other user, or close it, in one of four ways. */
static void set_search(unsigned way, bool may)
{
    const struct acl acl = {5,
                            {{ACL_TAG_OWNER, 7, UINT32_MAX},
                             {ACL_TAG_USER, may ? 7 : 4, OTHER},
                             {ACL_TAG_OWNING_GROUP, 0, UINT32_MAX},
                             {ACL_TAG_MASK, 7, UINT32_MAX},
                             {ACL_TAG_OTHER, 0, UINT32_MAX}}};
    const struct capstan_change changes[] = {
        {.valid = CAPSTAN_SET_MODE, .mode = may ? 0777 : 0774},
        {.valid = CAPSTAN_SET_UID, .uid = may ? OTHER : OWNER},
        {.valid = CAPSTAN_SET_GID, .gid = may ? OTHER : OWNER}};
    uint8_t bytes[ACL_BYTES_MAX];
    size_t len = acl_encode(&acl, bytes);
    int rc;

    if (way < 3)
        rc = capstan_setattr(root(), "/closed", 0, &changes[way]);
    else
        rc =
            capstan_xattr_set(root(), ino.dir, ACL_XATTR_ACCESS, bytes, len, 0);
    CU_ASSERT_EQUAL(rc, 0);
}

/* @return how many targets admit a lookup in /closed, whichever has the name. */
static unsigned targets_that_admit(void)
{
    union proto_req req = {
        .lookup = {.parent = ino.dir, .text = {(const uint8_t *)"file", 4}}};
    unsigned count = 0;

    for (uint16_t target = 1; target <= 4; target++)
        count += ask_at(target, PROTO_OP_lookup, &req, OTHER) != -EACCES;
    return count;
}

static void old_pass_opens_nothing(unsigned way, unsigned killed)
{
    union proto_req req;

    start();
    give("/closed", 0774);
    hand_open(OTHER);
    set_search(way, true);
    req.readdir = (struct proto_req_readdir){.dir = hand_finds("/closed")};
    CU_ASSERT_EQUAL(targets_that_admit(), 4);
    if (killed < 4)
        sim_kill(&sim, killed);
    set_search(way, false);
    CU_ASSERT_EQUAL(targets_that_admit(), 0);
    hand.attributes = 0;
    CU_ASSERT_EQUAL(ask_home(PROTO_OP_readdir, &req), 0);
    CU_ASSERT_EQUAL(hand.attributes, 0);
    set_search(way, true);
    CU_ASSERT_EQUAL(targets_that_admit(), 4);
    hand_close();
    stop();
}

static void test_a_closed_directory_admits_no_old_pass(void)
{
    for (unsigned way = 0; way < 4; way++)
        for (unsigned killed = 0; killed <= 4; killed++)
            old_pass_opens_nothing(way, killed);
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

static void test_a_user_learns_the_space_of_a_file(void)
{
    struct capstan_stat stat;
    uint64_t bytes = 0;

    start();
    make_file("/open/public", 0644);
    look_around(sim.clients[1]);
    CU_ASSERT_EQUAL(capstan_stat(sim.clients[1], "/open/public", &stat), 0);
    CU_ASSERT_EQUAL(capstan_inode_allocated(sim.clients[1], stat.ino, &bytes),
                    0);
    CU_ASSERT(bytes >= stat.size && stat.size > 0);
    CU_ASSERT_EQUAL(
        capstan_inode_next_data(sim.clients[1], stat.ino, 1, &bytes), 0);
    CU_ASSERT_EQUAL(bytes, 1);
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
    CU_ASSERT_EQUAL(ask_home(PROTO_OP_make, &req), -EPERM);
    req.make.type = INODE_CHAR;
    CU_ASSERT_EQUAL(ask_home(PROTO_OP_make, &req), -EPERM);
    req.make.type = INODE_FIFO;
    CU_ASSERT_EQUAL(ask_home(PROTO_OP_make, &req), 0);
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
    CU_ASSERT_EQUAL(ask_home(PROTO_OP_create, &req), 0);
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
        CU_ASSERT_EQUAL(ask_home(PROTO_OP_mkdir, &req), 0);
        CU_ASSERT_EQUAL(hand.rep.mkdir.inode.uid, round == 0 ? OTHER : OWNER);
        hand_close();
        give("/open/d", 0700);
        for (unsigned i = 0; i < 4; i++)
            sim_kill(&sim, i);
    }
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
        CU_ASSERT_EQUAL(ask_home(PROTO_OP_fetch_step, &req), -EPERM);
    }
    for (uint8_t mark = 0; mark < PROTO_MARK_NOTHING; mark++) {
        req.obj_state = (struct proto_req_obj_state){stat.ino, mark, 2, 0};
        CU_ASSERT_EQUAL(ask_home(PROTO_OP_obj_state, &req), -EACCES);
    }
    req.write = (struct proto_req_write){.ino = stat.ino, .turn = 1};
    CU_ASSERT_EQUAL(ask_home(PROTO_OP_write, &req), -EACCES);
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

int main(void)
{
    const struct unit_test tests[] = {
        UNIT_TEST(test_messages_made_by_hand_get_nothing),
        UNIT_TEST(test_an_exchange_says_what_it_moves),
        UNIT_TEST(test_inline_bytes_need_the_right_to_read),
        UNIT_TEST(test_attributes_in_a_listing_need_the_right_to_search),
        UNIT_TEST(test_a_closed_directory_admits_no_old_pass),
        UNIT_TEST(test_trusted_attributes_are_listed_for_root_alone),
        UNIT_TEST(test_a_user_learns_the_space_of_a_file),
        UNIT_TEST(test_users_make_no_devices),
        UNIT_TEST(test_users_make_no_set_gid_programs_of_other_groups),
        UNIT_TEST(test_a_repeated_request_brings_back_no_old_rights),
        UNIT_TEST(test_only_its_owner_moves_a_file),
    };

    return UNIT_MAIN("messages made by hand", tests);
}
