/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Coded files, case by case, on six machines with 4+2 slices and users that
 * servers tell apart. test_ec.c has the faults at random.
 */
#include "sim/ec_files.h"

#include "client/files/file.h"
#include "client/tier/tier.h"
#include "map/slices.h"
#include "server/server.h"
#include "tests/base/unit.h"

#include <capstan/trash.h>

#include <string.h>

#define MACHINES 6
#define STRIPE 16384u
#define USER 10

enum { WORKER = EC_ROOT + 1, OWNER, OTHER };

static struct ec_file file;
static struct rng rng;
static bool may_worker_end;

#define root (sim.clients[EC_ROOT])
#define owner (sim.clients[OWNER])

static void worker(struct capstan_session *session)
{
    struct capstan_ec_worker *self;

    ec_must(session, capstan_ec_worker_create(session, NULL, &self), "worker");
    while (!may_worker_end)
        if (capstan_ec_work(self, &(struct capstan_ec_work){0}) == -EAGAIN)
            sim_run(&sim, NS_PER_SEC);
    capstan_ec_worker_destroy(&self);
}

static void start_worker(void)
{
    may_worker_end = false;
    program_start(&sim, WORKER, worker);
}

static void stop_worker(void)
{
    may_worker_end = true;
    program_join(WORKER);
}

static void run_for(unsigned seconds)
{
    sim_run(&sim, seconds * NS_PER_SEC);
}

/* Start a cluster with one file. @param disks  of each machine; 0: none. */
static void init(unsigned disks)
{
    const struct sim_config config = {.seed = 1,
                                      .ntargets = MACHINES,
                                      .nclients = SIM_CLIENTS_MAX,
                                      .stripe_size = STRIPE,
                                      .timeout_ms = 20000,
                                      .has_wrong_clocks = true,
                                      .knows_users = true};
    const struct capstan_change open = {.valid = CAPSTAN_SET_MODE,
                                        .mode = 0777};

    sim_init(&sim, &config);
    rng_init(&rng, config.seed);
    ec_must(root, capstan_setattr(root, "/", 0, &open), "chmod");
    sim_client_be(&sim, OWNER, USER, USER);
    sim_client_be(&sim, OTHER, USER + 1, USER + 1);
    if (disks > 0)
        sim_enable_coding(&sim, MACHINES - 2, disks);
    file = (struct ec_file){.name = "file", .size = EC_FILE_MAX};
    ec_scribble(&file, &rng);
    ec_write(owner, &file);
    start_worker();
}

static void fini(void)
{
    stop_worker();
    sim_fini(&sim);
}

static struct capstan_ec_file encode(void)
{
    CU_ASSERT_EQUAL(capstan_ec_encode(owner, file.ino), 0);
    run_for(5);
    CU_ASSERT_EQUAL(ec_stat(&file).state, CAPSTAN_EC_CODED);
    return ec_stat(&file);
}

static int read_all(struct capstan_session *session)
{
    struct capstan_file *open = NULL;
    int rc =
        capstan_file_open(session, file.name, CAPSTAN_OPEN_READ, NULL, &open);

    if (rc == 0)
        rc = ec_read(open, &file, 0, EC_FILE_MAX);
    capstan_file_close(&open);
    return rc;
}

static unsigned count_all_objects(void)
{
    unsigned count = 0;

    for (unsigned i = 0; i < sim.cluster->nslice_targets; i++)
        count += ec_count_objects(sim.cluster->slice_targets[i].id);
    return count;
}

/* Flip a bit on the device, and restart its server, which forgets its sums. */
static void flip(const struct capstan_slice *slice, uint8_t part,
                 uint64_t offset)
{
    struct sim_server *server = ec_server(slice->target);

    CU_ASSERT(
        obj_mem_disk_flip_at(server->disk, slice->object, part, offset, 1));
    sim_kill(&sim, server->machine);
}

static void lose(const struct capstan_slice *slice)
{
    ec_server(slice->target)->is_hung = true;
    sim_set_slice_state(&sim, slice->target, SLICE_LOST);
}

static void bring_back(const struct capstan_slice *slice)
{
    ec_server(slice->target)->is_hung = false;
    sim_set_slice_state(&sim, slice->target, SLICE_ACTIVE);
}

static bool has_text(struct capstan_session *session, const char *text)
{
    return strstr(capstan_session_error(session), text) != NULL;
}

static void test_slices_of_a_large_file_take_at_most_1_3_times_its_size(void)
{
    struct ec_layout layout = {.data_count = 8};

    for (uint64_t size = CAPSTAN_EC_SIZE_MIN; size < 1ull << 62;
         size += size / 997 + 1) {
        uint64_t length;

        layout.stripe_size = ec_stripe_size(size, 8, EC_STRIPE_MAX);
        length = ec_slice_length(&layout, size);
        if (layout.stripe_size > EC_STRIPE_MAX || length * 8 < size ||
            (double)length * 10 > 1.29 * (double)size)
            CU_FAIL("a size");
    }
}

static void test_a_record_that_is_cut_or_out_of_range_is_refused(void)
{
    struct ec_record record = {
        .layout = {2, 4096, {{1, 0, 1}, {2, 0, 2}, {3, 0, 3}, {4, 0, 4}}},
        .lost = 8};
    uint8_t bytes[EC_RECORD_MAX];
    uint32_t len = ec_record_encode(&record, bytes);

    for (uint32_t cut = 0; cut < len; cut++)
        CU_ASSERT_EQUAL(ec_record_decode(bytes, cut, &record), -EINVAL);
    CU_ASSERT_EQUAL(ec_record_decode(bytes, len, &record), 0);
    record.lost = 16;
    len = ec_record_encode(&record, bytes);
    CU_ASSERT_EQUAL(ec_record_decode(bytes, len, &record), -EINVAL);
    bytes[0] = ERASURE_DATA_MAX + 1;
    CU_ASSERT_EQUAL(ec_record_decode(bytes, len, &record), -EINVAL);
}

static void test_an_order_that_is_refused_seals_nothing(void)
{
    struct capstan_tier_stat stat;

    init(0);
    CU_ASSERT_EQUAL(capstan_ec_encode(owner, file.ino), -ENOTSUP);
    CU_ASSERT(has_text(owner, "capstan ec enable"));
    sim_enable_coding(&sim, MACHINES - 2, 1);
    CU_ASSERT_EQUAL(capstan_ec_encode(sim.clients[OTHER], file.ino), -EPERM);
    CU_ASSERT_EQUAL(capstan_ec_encode(root, INO_ROOT), -EINVAL);
    CU_ASSERT_EQUAL(capstan_tier_stat(owner, file.ino, &stat), 0);
    CU_ASSERT_EQUAL(stat.state, CAPSTAN_WRITABLE);
    encode();
    CU_ASSERT_EQUAL(capstan_ec_decode(sim.clients[OTHER], file.ino), -EPERM);
    CU_ASSERT_EQUAL(
        capstan_ec_replace(owner, ec_stat(&file).slices[0].object, true),
        -EPERM);
    ec_check(&file);
    fini();
}

static int take_inode(void *ctx, const union proto_rep *rep)
{
    *(struct inode *)ctx = rep->getattr.inode;
    return 0;
}

static int mark_as_owner(enum proto_mark mark, unsigned turns_ahead)
{
    struct inode inode;
    struct cli_call call = {.target = ino_target(file.ino),
                            .opcode = PROTO_OP_getattr,
                            .req.getattr.ino = file.ino,
                            .take = take_inode,
                            .take_ctx = &inode};

    ec_must(owner, cli_call(owner, &call, cli_deadline(owner)), "getattr");
    inode.turn += turns_ahead;
    return cli_mark(owner, &inode, mark, CLI_ALL_COLUMNS, NULL);
}

static void test_an_owner_cannot_empty_or_fill_columns_by_itself(void)
{
    init(1);
    CU_ASSERT_EQUAL(capstan_seal(owner, file.ino), 0);
    CU_ASSERT_EQUAL(mark_as_owner(PROTO_MARK_RELEASE, 0), -ESTALE);
    CU_ASSERT_EQUAL(mark_as_owner(PROTO_MARK_RELEASE, 1), -ESTALE);
    CU_ASSERT_EQUAL(read_all(owner), 0);
    encode();
    CU_ASSERT_EQUAL(mark_as_owner(PROTO_MARK_BEGIN_FETCH, 0), -ESTALE);
    CU_ASSERT_EQUAL(capstan_release(owner, file.ino, CAPSTAN_RELEASE_FORCE),
                    -EINVAL);
    ec_check(&file);
    fini();
}

static void test_only_readers_of_a_file_learn_its_slices(void)
{
    const struct capstan_change mode = {.valid = CAPSTAN_SET_MODE,
                                        .mode = 0600};
    struct capstan_ec_file stat;
    uint64_t ino;

    init(1);
    encode();
    CU_ASSERT_EQUAL(capstan_setattr(owner, file.name, 0, &mode), 0);
    CU_ASSERT_EQUAL(capstan_resolve(sim.clients[OTHER], file.name, 0, &ino), 0);
    CU_ASSERT_EQUAL(capstan_ec_stat(sim.clients[OTHER], ino, &stat), -EACCES);
    CU_ASSERT_EQUAL(capstan_ec_stat(owner, ino, &stat), 0);
    CU_ASSERT_EQUAL(capstan_ec_stat(root, stat.slices[5].object, &stat), 0);
    CU_ASSERT_EQUAL(stat.ino, ino);
    fini();
}

static void test_a_file_with_three_slices_gone_is_lost_until_one_returns(void)
{
    struct capstan_ec_file stat;

    init(2);
    stat = encode();
    for (unsigned i = 0; i < 3; i++)
        lose(&stat.slices[i]);
    run_for(60);
    CU_ASSERT_EQUAL(ec_totals().lost, 1);
    CU_ASSERT_EQUAL(ec_stat(&file).nmissing, 3);
    CU_ASSERT_PTR_NOT_NULL(strstr(ec_stat(&file).failure, "3 of the file's 6"));
    CU_ASSERT_EQUAL(read_all(owner), -EIO);
    bring_back(&stat.slices[1]);
    run_for(400);
    CU_ASSERT_EQUAL(ec_totals().lost + ec_totals().degraded, 0);
    CU_ASSERT_EQUAL(ec_totals().failed, 0);
    ec_check(&file);
    fini();
}

static void test_three_slices_that_are_damaged_in_other_blocks_are_mended(void)
{
    struct capstan_ec_file stat;

    init(1);
    stat = encode();
    for (unsigned i = 0; i < 3; i++)
        flip(&stat.slices[i], 0, i * 4096 + 7);
    run_for(2);
    CU_ASSERT_EQUAL(ec_scrub(), 3);
    run_for(10);
    ec_check(&file);
    CU_ASSERT_EQUAL(ec_scrub(), 0);
    CU_ASSERT_EQUAL(count_all_objects(), MACHINES);
    fini();
}

/* Other objects are summed anew after a damaged header, and after a crash that
 * follows their last write at once. */
static void test_no_new_checksums_hide_the_damage_of_a_slice(void)
{
    struct capstan_ec_file stat;

    init(1);
    CU_ASSERT_EQUAL(capstan_ec_encode(owner, file.ino), 0);
    while ((stat = ec_stat(&file)).state != CAPSTAN_EC_CODED)
        sim_run(&sim, NS_PER_MS);
    flip(&stat.slices[0], 0, 100);
    flip(&stat.slices[1], 0, 100);
    flip(&stat.slices[1], 1, 10);
    run_for(2);
    CU_ASSERT_EQUAL(read_all(owner), 0);
    CU_ASSERT_EQUAL(ec_scrub(), 2);
    run_for(40);
    ec_check(&file);
    CU_ASSERT_EQUAL(sim_counter(&sim, COUNTER_sums_resummed), 0);
    fini();
}

static void test_a_rebuild_without_a_spare_disk_waits_for_one(void)
{
    struct capstan_ec_file stat;

    init(1);
    stat = encode();
    lose(&stat.slices[2]);
    run_for(30);
    CU_ASSERT_EQUAL(ec_totals().degraded, 1);
    CU_ASSERT_PTR_NOT_NULL(strstr(ec_stat(&file).failure, "add a disk"));
    sim_enable_coding(&sim, MACHINES - 2, 1);
    run_for(60);
    CU_ASSERT_EQUAL(ec_totals().leaving, 0);
    ec_check(&file);
    sim_set_slice_state(&sim, stat.slices[2].target, SLICE_NONE);
    run_for(30);
    CU_ASSERT_EQUAL(sim_counter(&sim, COUNTER_orphans), 0);
    fini();
}

static void test_a_disk_that_returns_loses_the_slices_that_were_rebuilt(void)
{
    struct capstan_ec_file stat;

    init(2);
    stat = encode();
    lose(&stat.slices[0]);
    run_for(30);
    CU_ASSERT_EQUAL(ec_totals().degraded, 0);
    bring_back(&stat.slices[0]);
    run_for(30);
    CU_ASSERT_EQUAL(ec_count_objects(stat.slices[0].target), 0);
    ec_check(&file);
    fini();
}

static void test_an_order_is_given_up_and_says_why(void)
{
    struct capstan_ec_file stat;

    init(1);
    ec_server(SLICES_FIRST_ID)->is_hung = true;
    CU_ASSERT_EQUAL(capstan_ec_encode(owner, file.ino), 0);
    run_for(40);
    stat = ec_stat(&file);
    CU_ASSERT(stat.has_failed && stat.state == CAPSTAN_EC_PLAIN);
    CU_ASSERT_PTR_NOT_NULL(strstr(stat.failure, "too few hosts"));
    ec_server(SLICES_FIRST_ID)->is_hung = false;
    run_for(5);
    CU_ASSERT_FALSE(encode().has_failed);
    fini();
}

static void test_a_wanted_file_stays_coded(void)
{
    init(1);
    encode();
    CU_ASSERT_EQUAL(capstan_want(owner, file.ino, CAPSTAN_WANT_WAIT), 0);
    run_for(5);
    CU_ASSERT_EQUAL(ec_stat(&file).state, CAPSTAN_EC_CODED);
    fini();
}

static void test_a_coded_file_with_an_origin_is_released(void)
{
    const struct capstan_origin origin = {.repository = "sim", .key = "file"};
    struct capstan_tier_stat stat;

    init(1);
    encode();
    CU_ASSERT_EQUAL(capstan_origin_set(owner, file.ino, &origin), 0);
    CU_ASSERT_EQUAL(capstan_pin(owner, file.ino, true), 0);
    CU_ASSERT_EQUAL(capstan_release(owner, file.ino, 0), -EBUSY);
    CU_ASSERT_EQUAL(capstan_pin(owner, file.ino, false), 0);
    CU_ASSERT_EQUAL(capstan_release(owner, file.ino, 0), 0);
    run_for(2);
    CU_ASSERT_EQUAL(capstan_tier_stat(owner, file.ino, &stat), 0);
    CU_ASSERT_EQUAL(stat.state, CAPSTAN_ABSENT);
    CU_ASSERT_EQUAL(count_all_objects(), 0);
    CU_ASSERT_EQUAL(capstan_ec_encode(owner, file.ino), -EINVAL);
    fini();
}

static void test_a_clone_keeps_the_slices_and_an_unsealed_name_leaves_them(void)
{
    init(1);
    encode();
    CU_ASSERT_EQUAL(capstan_link(owner, file.name, "clone"), 0);
    CU_ASSERT_EQUAL(capstan_unseal(owner, file.name), 0);
    CU_ASSERT_EQUAL(read_all(owner), 0);
    run_for(60);
    ec_check(&file);
    CU_ASSERT_EQUAL(capstan_unlink(owner, "clone"), 0);
    run_for(700); /* the file was read lately */
    CU_ASSERT_EQUAL(count_all_objects(), 0);
    fini();
}

static void test_a_replaced_file_stays_while_it_is_read(void)
{
    static struct ec_file other = {.name = "other", .size = 1};
    struct capstan_file *open;

    init(1);
    encode();
    stop_worker();
    ec_write(owner, &other);
    ec_must(root,
            capstan_file_open(root, file.name, CAPSTAN_OPEN_READ, NULL, &open),
            "open");
    CU_ASSERT_EQUAL(ec_read(open, &file, 0, 1000), 0);
    CU_ASSERT_EQUAL(capstan_rename(owner, other.name, file.name, 0), 0);
    for (unsigned i = 0; i < 12; i++) {
        run_for(120);
        CU_ASSERT_EQUAL(ec_read(open, &file, i * 10000, 1000), 0);
    }
    capstan_file_close(&open);
    run_for(700);
    CU_ASSERT_EQUAL(count_all_objects(), 0);
    fini();
}

static void test_a_sparse_file_stays_sparse(void)
{
    const uint64_t size = 200 * STRIPE;
    struct capstan_file *open;
    uint64_t before;

    init(1);
    ec_must(
        owner,
        capstan_file_open(owner, file.name, CAPSTAN_OPEN_WRITE, NULL, &open),
        "open");
    CU_ASSERT_EQUAL(capstan_file_truncate(open, size), 0);
    capstan_file_close(&open);
    before = sim_counter(&sim, COUNTER_bytes_received);
    encode();
    CU_ASSERT_EQUAL(capstan_ec_decode(owner, file.ino), 0);
    run_for(5);
    CU_ASSERT_EQUAL(ec_stat(&file).state, CAPSTAN_EC_PLAIN);
    CU_ASSERT(sim_counter(&sim, COUNTER_bytes_received) - before < size / 4);
    CU_ASSERT_EQUAL(read_all(owner), 0);
    fini();
}

static void test_a_rebuild_keeps_its_rate_and_its_lease(void)
{
    struct capstan_ec_work work = {.is_urgent_only = true};
    struct capstan_ec_worker *slow;
    struct capstan_ec_file stat;
    uint64_t began_ns;

    init(2);
    stat = encode();
    program_stall(WORKER, 2 * NS_PER_SEC); /* then it would take the job over */
    CU_ASSERT_EQUAL(capstan_ec_replace(root, stat.slices[0].object, true), 0);
    ec_must(root, capstan_ec_worker_create(root, NULL, &slow), "worker");
    work.rate = stat.slice_bytes / 100;
    began_ns = sim.clock.now_ns;
    CU_ASSERT_EQUAL(capstan_ec_work(slow, &work), 0);
    CU_ASSERT(sim.clock.now_ns - began_ns >= 99 * NS_PER_SEC);
    CU_ASSERT(sim.clock.now_ns - began_ns <= 102 * NS_PER_SEC);
    capstan_ec_worker_destroy(&slow);
    ec_check(&file);
    fini();
}

/* @return the result of the first job that a worker finds within two turns of
 * all homes, or -EAGAIN. */
static int work_once(struct capstan_ec_worker *self)
{
    int rc = -EAGAIN;

    for (unsigned round = 0; round < 2 * MACHINES && rc == -EAGAIN; round++)
        rc = capstan_ec_work(self, &(struct capstan_ec_work){0});
    return rc;
}

static void test_a_worker_helps_other_servers_unless_it_has_just_failed(void)
{
    struct capstan_ec_worker *other;
    struct capstan_ec_file stat;

    init(1);
    stat = encode();
    stop_worker();
    ec_must(root,
            capstan_ec_worker_create(
                root, ino_target(file.ino) == 1 ? "s2" : "s1", &other),
            "worker");
    lose(&stat.slices[0]); /* no disk is left for its rebuild */
    CU_ASSERT_EQUAL(capstan_ec_replace(root, stat.slices[0].object, true), 0);
    CU_ASSERT_EQUAL(work_once(other), -ENOSPC);
    bring_back(&stat.slices[0]);
    run_for(20);
    CU_ASSERT_EQUAL(work_once(other), -EAGAIN);
    run_for(60);
    CU_ASSERT_EQUAL(work_once(other), 0);
    CU_ASSERT(ec_stat(&file).slices[0].object != stat.slices[0].object);
    capstan_ec_worker_destroy(&other);
    ec_check(&file);
    start_worker();
    fini();
}

static void test_a_disk_with_only_slices_gets_the_room_of_the_trash(void)
{
    init(0);
    sim.config.disk_bytes = 10 * EC_FILE_MAX;
    sim_enable_coding(&sim, MACHINES - 2, 1);
    ec_must(root, capstan_trash_set(root, 86400), "trash");
    for (unsigned i = 0; i < 50; i++) { /* each takes a 40th of every disk */
        encode();
        CU_ASSERT_EQUAL(capstan_unlink(owner, file.name), 0);
        ec_write(owner, &file);
        run_for(30);
    }
    CU_ASSERT(sim_counter(&sim, COUNTER_trash_files) > 0);
    fini();
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_slices_of_a_large_file_take_at_most_1_3_times_its_size),
        UNIT_TEST(test_a_record_that_is_cut_or_out_of_range_is_refused),
        UNIT_TEST(test_an_order_that_is_refused_seals_nothing),
        UNIT_TEST(test_an_owner_cannot_empty_or_fill_columns_by_itself),
        UNIT_TEST(test_only_readers_of_a_file_learn_its_slices),
        UNIT_TEST(test_a_file_with_three_slices_gone_is_lost_until_one_returns),
        UNIT_TEST(
            test_three_slices_that_are_damaged_in_other_blocks_are_mended),
        UNIT_TEST(test_no_new_checksums_hide_the_damage_of_a_slice),
        UNIT_TEST(test_a_rebuild_without_a_spare_disk_waits_for_one),
        UNIT_TEST(test_a_disk_that_returns_loses_the_slices_that_were_rebuilt),
        UNIT_TEST(test_an_order_is_given_up_and_says_why),
        UNIT_TEST(test_a_wanted_file_stays_coded),
        UNIT_TEST(test_a_coded_file_with_an_origin_is_released),
        UNIT_TEST(
            test_a_clone_keeps_the_slices_and_an_unsealed_name_leaves_them),
        UNIT_TEST(test_a_replaced_file_stays_while_it_is_read),
        UNIT_TEST(test_a_sparse_file_stays_sparse),
        UNIT_TEST(test_a_rebuild_keeps_its_rate_and_its_lease),
        UNIT_TEST(test_a_worker_helps_other_servers_unless_it_has_just_failed),
        UNIT_TEST(test_a_disk_with_only_slices_gets_the_room_of_the_trash),
    };

    setvbuf(stdout, NULL, _IOLBF, 0);
    return UNIT_MAIN("sim/ec_cases", tests);
}
