/* SPDX-License-Identifier: BSD-3-Clause */
/* Reads and gathers of coded files on a simulated cluster, with slices that are
 * silent, missing, short or damaged. No worker rebuilds them unless a test says
 * so. */
#include "base/crc32c.h"
#include "base/mem.h"
#include "client/io/coded_gather.h"
#include "client/io/silent.h"
#include "sim/sim_cluster.h"
#include "tests/base/unit.h"

#include <capstan/ec.h>

#include <string.h>

#define STRIPE 8192u
#define SIZE_MAX_BYTES (16u << 20)
#define PIECES 40u
#define TIMEOUT_NS (30 * NS_PER_SEC)
#define UNTOUCHED 0xee

enum loss { SILENT, MISSING, SHORT, DAMAGED, LOSSES };

static struct sim_cluster sim;
static struct rng rng;
static unsigned k;
static struct capstan_file *file;    /* the reader's */
static struct capstan_ec_file coded; /* its slices */
static uint32_t size;
static uint8_t model[SIZE_MAX_BYTES], memory[SIZE_MAX_BYTES + 2 * STRIPE];

static struct capstan_session *admin(void)
{
    return sim.clients[0];
}

static struct capstan_session *reader(void)
{
    return sim.clients[1];
}

static uint32_t below(uint64_t limit)
{
    return (uint32_t)rng_below(&rng, limit);
}

static void start(unsigned data_count, struct sim_config config)
{
    config.seed = rng_next(&rng);
    config.ntargets = data_count + 2;
    config.nclients = 2;
    config.has_wrong_clocks = true;
    config.stripe_size = config.stripe_size != 0 ? config.stripe_size : STRIPE;
    config.timeout_ms = TIMEOUT_NS / NS_PER_MS;
    k = data_count;
    umask(022);
    sim_init(&sim, &config);
    if (config.knows_users)
        sim_client_be(&sim, 1, 1000, 1000);
    sim_enable_coding(&sim, k, 1);
}

static void stop(void)
{
    CU_ASSERT_EQUAL(capstan_file_close(&file), 0);
    CU_ASSERT(reader() == NULL || reader()->source_bytes == 0);
    sim_fini(&sim);
}

/* Write a new file, and open it for the reader. */
static void make_file(uint32_t bytes)
{
    static unsigned count;
    struct capstan_file *written;
    char path[16];
    size_t done;

    size = bytes;
    for (uint32_t at = 0; at < size; at += sizeof(uint64_t))
        memcpy(model + at, &(uint64_t){rng_next(&rng)}, sizeof(uint64_t));
    snprintf(path, sizeof(path), "/f%u", count++);
    CU_ASSERT_EQUAL_FATAL(
        capstan_file_open(admin(), path,
                          CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_CREATE, NULL,
                          &written),
        0);
    CU_ASSERT_EQUAL(capstan_file_write(written, 0, model, size, &done), 0);
    CU_ASSERT_EQUAL(capstan_file_close(&written), 0);
    CU_ASSERT_EQUAL(capstan_file_close(&file), 0);
    CU_ASSERT_EQUAL_FATAL(
        capstan_file_open(reader(), path, CAPSTAN_OPEN_READ, NULL, &file), 0);
}

/* Let a worker do all jobs. */
static void work(enum capstan_ec_state wanted)
{
    uint64_t ino = capstan_file_ino(file);
    const struct capstan_ec_work job = {0};
    struct capstan_ec_worker *worker;

    CU_ASSERT_EQUAL_FATAL(capstan_ec_worker_create(admin(), NULL, &worker), 0);
    for (unsigned tries = 0; tries < 10; tries++) {
        while (capstan_ec_work(worker, &job) == 0)
            ;
        CU_ASSERT_EQUAL_FATAL(capstan_ec_stat(admin(), ino, &coded), 0);
        if (coded.state == wanted && coded.nmissing == 0 && !coded.has_leftover)
            break;
        sim_run(&sim, NS_PER_SEC);
    }
    capstan_ec_worker_destroy(&worker);
    if (coded.state != wanted)
        printf("\n    %s", coded.failure);
    CU_ASSERT_EQUAL_FATAL(coded.state, wanted);
}

static void encode(void)
{
    CU_ASSERT_EQUAL_FATAL(capstan_ec_encode(admin(), capstan_file_ino(file)),
                          0);
    work(CAPSTAN_EC_CODED);
}

static void make_coded(void)
{
    make_file(k * STRIPE * 3 + below(k * STRIPE));
    encode();
}

static struct sim_server *server_of(unsigned slice)
{
    unsigned i = 0;

    while (sim.servers[i].id != coded.slices[slice].target)
        i++;
    return &sim.servers[i];
}

static void lose(unsigned slice, enum loss how)
{
    struct sim_server *server = server_of(slice);
    uint64_t object = coded.slices[slice].object;

    if (how == SILENT) {
        server->is_hung = true;
    } else if (how == DAMAGED) {
        for (uint64_t at = below(4096); at < coded.slice_bytes; at += 4096)
            obj_mem_disk_flip_at(server->disk, object, 0, at, 1);
    } else {
        CU_ASSERT(sim_lose_object(
            server, object, how == SHORT ? below(coded.slice_bytes / 2) : 0,
            below(2)));
        sim_run(&sim, NS_PER_SEC);
    }
}

static void thaw(void)
{
    for (unsigned i = 0; i < sim.nservers; i++)
        sim.servers[i].is_hung = false;
    sim_run(&sim, NS_PER_SEC);
}

static uint64_t bytes_below_end(uint64_t offset, uint64_t length)
{
    uint64_t left = offset < size ? size - offset : 0;

    return left < length ? left : length;
}

/* True if the file's bytes are there, and the byte behind them has stayed. */
static bool has_bytes(const uint8_t *at, uint64_t offset, uint64_t length)
{
    length = bytes_below_end(offset, length);
    return memcmp(at, model + offset, length) == 0 && at[length] == UNTOUCHED;
}

static void check_success(int rc)
{
    if (rc != 0)
        printf("\n    %s", capstan_session_error(reader()));
    CU_ASSERT_EQUAL(rc, 0);
}

static void check_read(uint64_t offset, size_t length)
{
    size_t done = 0;

    memset(memory, UNTOUCHED, length + 1);
    check_success(capstan_file_read(file, offset, memory, length, &done));
    CU_ASSERT_EQUAL(done, bytes_below_end(offset, length));
    CU_ASSERT(has_bytes(memory, offset, length));
}

static void check_vector(void)
{
    struct capstan_run run = {.offset = below(size),
                              .length = 1 + below(below(2) ? 100 : 3 * STRIPE),
                              .count = 2 + below(30),
                              .memory = memory};
    uint64_t done = 0, wanted = 0;

    run.stride = run.length + below(2 * STRIPE);
    run.mem_stride = (int64_t)run.length + 1;
    memset(memory, UNTOUCHED, run.count * (run.length + 1));
    check_success(capstan_file_readv(file, &run, 1, &done));
    for (uint64_t i = 0; i < run.count; i++) {
        CU_ASSERT(has_bytes(memory + i * (run.length + 1),
                            run.offset + i * run.stride, run.length));
        wanted += bytes_below_end(run.offset + i * run.stride, run.length);
    }
    CU_ASSERT_EQUAL(done, wanted);
}

/* Gather random pieces that begin below `limit`, half of them with sums. */
static void check_gather(uint32_t limit)
{
    struct capstan_piece_sum sums[PIECES] = {0};
    struct capstan_piece pieces[PIECES];
    struct capstan_gather *gather;
    uint8_t *at = memory;

    for (unsigned i = 0; i < PIECES; at += pieces[i++].length + 1) {
        pieces[i] = (struct capstan_piece){file, below(limit),
                                           1 + below(2 * STRIPE), at, 0};
        memset(at, UNTOUCHED, pieces[i].length + 1);
        sums[i].length =
            i % 2 * bytes_below_end(pieces[i].offset, pieces[i].length);
        sums[i].crc32c = crc32c(0, model + pieces[i].offset, sums[i].length);
    }
    CU_ASSERT_EQUAL_FATAL(
        capstan_gather_start_summed(reader(), pieces, sums, PIECES, &gather),
        0);
    check_success(capstan_gather_wait(&gather));
    for (unsigned i = 0; i < PIECES; i++) {
        CU_ASSERT_EQUAL(pieces[i].done,
                        bytes_below_end(pieces[i].offset, pieces[i].length));
        CU_ASSERT(
            has_bytes(pieces[i].memory, pieces[i].offset, pieces[i].length));
    }
}

/* Read in every way; any of them may be the first to meet a loss. */
static void check_all(void)
{
    unsigned first = below(4);

    for (unsigned way = first; way < first + 4; way++) {
        if (way % 4 == 0)
            check_read(0, size + below(2) * STRIPE);
        else if (way % 4 == 1)
            check_read(below(size), 1 + below(below(2) ? 4096 : size));
        else if (way % 4 == 2)
            check_vector();
        else
            check_gather(size);
    }
}

static void test_whole_slices_are_read_once_and_in_place(void)
{
    struct capstan_tier_stat stat;
    uint64_t started, bytes;

    start(8, (struct sim_config){0});
    reader()->no_readahead = true; /* repeated reads are to reach the slices */
    make_coded();
    check_all();
    started = reader()->started;
    bytes = reader()->bytes_read;
    check_read(0, size);
    CU_ASSERT_EQUAL(reader()->started - started, k);
    CU_ASSERT_EQUAL(reader()->bytes_read - bytes, size);
    check_gather(size - 2 * STRIPE);
    CU_ASSERT(reader()->started - started <= 3 * k); /* summed, and not */

    CU_ASSERT_EQUAL(capstan_want(reader(), coded.ino, CAPSTAN_WANT_WAIT), 0);
    CU_ASSERT_EQUAL(capstan_file_plan(file, NULL, 0, &bytes), 0);
    CU_ASSERT_EQUAL(capstan_file_state(file), CAPSTAN_SEALED);
    CU_ASSERT_EQUAL(capstan_tier_stat(reader(), coded.ino, &stat), 0);
    CU_ASSERT_EQUAL(stat.state, CAPSTAN_SEALED);
    CU_ASSERT_EQUAL(capstan_ec_stat(admin(), coded.ino, &coded), 0);
    CU_ASSERT_EQUAL(coded.state, CAPSTAN_EC_CODED);
    stop();
}

static void lose_every_pair(unsigned data_count, struct sim_config config)
{
    start(data_count, config);
    for (unsigned a = 0; a < k + 2; a++) {
        for (unsigned b = a + 1; b < k + 2; b++) {
            make_coded();
            lose(a, below(LOSSES));
            if (below(2))
                check_all();
            lose(b, below(LOSSES));
            check_all();
            thaw();
        }
    }
    stop();
}

static void test_every_pair_of_ten_slices_may_be_lost(void)
{
    lose_every_pair(8, (struct sim_config){0});
}

static void test_the_same_for_an_ordinary_user_with_pinned_memory(void)
{
    lose_every_pair(
        3, (struct sim_config){.knows_users = true, .pins_memory = true});
}

static void test_the_same_on_a_bad_network(void)
{
    lose_every_pair(2, (struct sim_config){.drop_percent = 2,
                                           .duplicate_percent = 5,
                                           .reorder_percent = 10});
    lose_every_pair(2, (struct sim_config){.flip_percent = 1});
}

static void test_a_silent_target_is_waited_for_once(void)
{
    uint64_t began, started, bytes;

    start(8, (struct sim_config){0});
    reader()->no_readahead = true; /* repeated reads are to reach the slices */
    make_coded();
    check_all();
    lose(3, SILENT);
    began = sim.clock.now_ns;
    check_gather(size);
    check_read(0, size);
    CU_ASSERT(sim.clock.now_ns - began < SILENT_NS + NS_PER_SEC / 2);
    for (unsigned i = 0; i < 10; i++) {
        sim_run(&sim, 20 * NS_PER_SEC);
        began = sim.clock.now_ns;
        check_all();
        CU_ASSERT(sim.clock.now_ns - began < NS_PER_SEC / 2);
    }
    started = reader()->started;
    check_gather(size - 2 * STRIPE);
    CU_ASSERT(reader()->started - started <= 3 * k + 2); /* and sources */
    bytes = reader()->bytes_read;
    check_read(0, size);
    CU_ASSERT(reader()->bytes_read - bytes < size * 5 / 4);

    thaw();
    for (unsigned i = 0; i < 100 && reader()->silent != NULL; i++) {
        sim_run(&sim, NS_PER_SEC / 10);
        check_read(0, size);
    }
    CU_ASSERT_PTR_NULL(reader()->silent);
    stop();
}

static void test_three_lost_slices_give_eio(void)
{
    start(4, (struct sim_config){0});
    for (enum loss how = 0; how < LOSSES; how++) {
        struct capstan_piece piece;
        uint64_t began;
        size_t done;

        make_coded();
        lose(1, how);
        lose(2, how);
        lose(4, how);
        began = sim.clock.now_ns;
        CU_ASSERT_EQUAL(capstan_file_read(file, 0, memory, size, &done), -EIO);
        CU_ASSERT_PTR_NOT_NULL(strstr(capstan_session_error(reader()),
                                      "3 of its 6 slices cannot be read"));
        CU_ASSERT(sim.clock.now_ns - began <
                  (how == SILENT ? TIMEOUT_NS + 3 * SILENT_NS : NS_PER_SEC));
        piece = (struct capstan_piece){file, 0, size, memory, 0};
        CU_ASSERT_EQUAL(capstan_gather_read(reader(), &piece, 1), -EIO);
        check_read(0, 4096); /* slice 0 has these */
        thaw();
    }
    stop();
}

static void test_a_read_waits_for_the_third_slice(void)
{
    start(4, (struct sim_config){0});
    make_coded();
    lose(0, MISSING);
    lose(1, SILENT);
    server_of(5)->frozen_ns = sim.clock.now_ns + TIMEOUT_NS / 2;
    check_all();
    stop();
}

static void test_targets_slower_than_the_patience_still_serve(void)
{
    start(2, (struct sim_config){0});
    make_coded();
    check_all();
    for (unsigned i = 0; i < k + 2; i++)
        server_of(i)->frozen_ns = sim.clock.now_ns + (5 + i) * NS_PER_SEC;
    check_all();
    stop();
}

static void test_damage_elsewhere_in_a_slice_stops_no_read(void)
{
    size_t done;

    start(2, (struct sim_config){0});
    make_coded();
    lose(0, MISSING);
    lose(2, MISSING);
    CU_ASSERT(obj_mem_disk_flip_at(server_of(3)->disk, coded.slices[3].object,
                                   0, 0, 1));
    CU_ASSERT_EQUAL(capstan_file_read(file, 0, memory, 1, &done), -EIO);
    check_read(4096, size);
    stop();
}

static void test_every_slice_may_be_damaged_in_another_row(void)
{
    start(2, (struct sim_config){0});
    make_file((k + 2) * k * STRIPE);
    encode();
    for (unsigned i = 0; i < k + 2; i++)
        CU_ASSERT(obj_mem_disk_flip_at(
            server_of(i)->disk, coded.slices[i].object, 0, i * STRIPE, 1));
    CU_ASSERT(obj_mem_disk_flip_at(server_of(0)->disk, coded.slices[0].object,
                                   0, 2 * STRIPE, 1));
    CU_ASSERT(obj_mem_disk_flip_at(server_of(1)->disk, coded.slices[1].object,
                                   0, 3 * STRIPE, 1));
    check_all();
    stop();
}

static void test_every_slice_may_be_damaged_in_another_block_of_a_row(void)
{
    start(3, (struct sim_config){.stripe_size = 8 * 4096});
    for (unsigned silent = 0; silent < 2; silent++) {
        make_file(2 * k * 8 * 4096);
        encode();
        for (unsigned i = 0; i < k + 2; i++)
            CU_ASSERT(obj_mem_disk_flip_at(server_of(i)->disk,
                                           coded.slices[i].object, 0,
                                           i * 4096 + below(4096), 1));
        if (silent)
            lose(below(k + 2), SILENT);
        check_all();
        thaw();
    }
    stop();
}

static void replace_slices(unsigned first, unsigned count)
{
    for (unsigned i = first; i < first + count; i++) {
        CU_ASSERT_EQUAL(
            capstan_ec_replace(admin(), coded.slices[i].object, true), 0);
        work(CAPSTAN_EC_CODED);
    }
    sim_run(&sim, 60 * NS_PER_SEC); /* for the reaper */
}

static void decode(void)
{
    CU_ASSERT_EQUAL(capstan_ec_decode(admin(), coded.ino), 0);
    work(CAPSTAN_EC_PLAIN);
    sim_run(&sim, 60 * NS_PER_SEC);
}

static void test_an_open_reader_follows_every_change(void)
{
    start(4, (struct sim_config){.knows_users = below(2)});
    reader()->no_readahead = true; /* repeated reads are to reach the slices */
    make_file(5 * k * STRIPE + 1);
    for (unsigned round = 0; round < 3; round++) {
        uint64_t bytes;

        encode();
        check_all();
        replace_slices(0, k + 2);
        check_all();
        replace_slices(1, 1);
        check_all();
        sim_run(&sim, 11 * NS_PER_SEC);
        check_all();
        bytes = reader()->bytes_read;
        check_read(size / 2, STRIPE * k);
        CU_ASSERT_EQUAL(reader()->bytes_read - bytes, STRIPE * k);
        decode();
        if (round != 1)
            check_all();
    }
    stop();
}

static void note_peak(void *ctx, struct sim_server *server)
{
    size_t *peak = ctx;

    if (reader()->source_bytes > *peak)
        *peak = reader()->source_bytes;
}

static void test_many_reads_decode_in_bounded_memory(void)
{
    struct capstan_run run = {.length = 128 << 10, .count = 1};
    struct capstan_request *requests[100];
    size_t peak = 0;
    uint64_t done;

    start(8, (struct sim_config){.stripe_size = 128 << 10});
    make_file(2 << 20);
    encode();
    lose(0, MISSING);
    check_read(0, size);
    sim.watch = note_peak;
    sim.watch_ctx = &peak;
    for (unsigned i = 0; i < 100; i++) {
        run.memory = memory + i * run.length;
        CU_ASSERT_EQUAL_FATAL(
            capstan_file_readv_start(file, &run, 1, &requests[i]), 0);
    }
    for (unsigned i = 0; i < 100; i++) {
        CU_ASSERT_EQUAL(capstan_request_wait(&requests[i], &done), 0);
        CU_ASSERT_EQUAL(memcmp(memory + i * run.length, model, run.length), 0);
    }
    CU_ASSERT(peak >= CODED_SOURCE_BYTES &&
              peak <= CODED_SOURCE_BYTES + k * run.length);
    sim.watch = NULL;
    stop();
}

/* The countdown also hits the servers, which only makes more slices fail. */
static void test_no_memory_gives_an_error_or_the_bytes(void)
{
    unsigned failures = 0;

    start(2, (struct sim_config){0});
    make_coded();
    lose(0, MISSING);
    for (int n = 0; n < 40; n++) {
        size_t done;
        int rc;

        memset(memory, UNTOUCHED, size + 1);
        mem_fault_set(n);
        rc = capstan_file_read(file, 0, memory, size, &done);
        mem_fault_set(-1);
        CU_ASSERT(rc == -ENOMEM || (rc == 0 && has_bytes(memory, 0, size)));
        failures += rc != 0;
    }
    CU_ASSERT(failures > 0 && failures < 40);
    stop();
}

static void test_a_session_ends_while_it_decodes(void)
{
    struct capstan_run run = {.count = 1, .memory = memory};
    struct capstan_request *request;

    start(2, (struct sim_config){0});
    reader()->no_readahead = true; /* the last read is to reach the slices */
    make_coded();
    lose(0, SILENT);
    check_all();
    run.length = size;
    CU_ASSERT_EQUAL(capstan_file_readv_start(file, &run, 1, &request), 0);
    CU_ASSERT(reader()->source_bytes > 0);
    capstan_session_close(&sim.clients[1]);
    file = NULL;
    stop();
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_whole_slices_are_read_once_and_in_place),
        UNIT_TEST(test_every_pair_of_ten_slices_may_be_lost),
        UNIT_TEST(test_the_same_for_an_ordinary_user_with_pinned_memory),
        UNIT_TEST(test_the_same_on_a_bad_network),
        UNIT_TEST(test_a_silent_target_is_waited_for_once),
        UNIT_TEST(test_three_lost_slices_give_eio),
        UNIT_TEST(test_a_read_waits_for_the_third_slice),
        UNIT_TEST(test_targets_slower_than_the_patience_still_serve),
        UNIT_TEST(test_damage_elsewhere_in_a_slice_stops_no_read),
        UNIT_TEST(test_every_slice_may_be_damaged_in_another_row),
        UNIT_TEST(test_every_slice_may_be_damaged_in_another_block_of_a_row),
        UNIT_TEST(test_an_open_reader_follows_every_change),
        UNIT_TEST(test_many_reads_decode_in_bounded_memory),
        UNIT_TEST(test_no_memory_gives_an_error_or_the_bytes),
        UNIT_TEST(test_a_session_ends_while_it_decodes),
    };

    rng_init(&rng, unit_seed());
    return UNIT_MAIN("coded reads", tests);
}
