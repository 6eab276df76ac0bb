/* SPDX-License-Identifier: BSD-3-Clause */
/* Gathers and capstan_file_open_many() on a simulated cluster: their bytes, their
 * requests, and their failures. */
#include "base/crc32c.h"
#include "base/mem.h"
#include "client/cli.h"
#include "client/io/gather.h"
#include "client/io/pack.h"
#include "sim/sim_cluster.h"
#include "tests/base/unit.h"

#include <capstan/gather.h>

#include <stdio.h>
#include <string.h>

#define TARGETS 4u
#define STRIPE 8192u
#define FILES_MAX 600u
#define LONGEST (12 * STRIPE)
#define PIECES_MAX 5000u
#define DAY_NS (24 * 3600 * NS_PER_SEC)

static struct sim_cluster sim;
static struct rng rng;
static unsigned nfiles;
static char names[FILES_MAX][16];
static const char *paths[FILES_MAX];
static struct capstan_file *files[FILES_MAX];
static struct model {
    uint32_t size;
    uint32_t from, to; /* were written; the rest is a hole */
} models[FILES_MAX];
static struct capstan_piece pieces[PIECES_MAX];
static struct capstan_piece_sum sums[PIECES_MAX];
static unsigned file_of[PIECES_MAX];
static uint8_t memory[4 << 20];

static struct capstan_session *writer(void)
{
    return sim.clients[0];
}

static struct capstan_session *reader(void)
{
    return sim.clients[1];
}

static uint32_t below(uint32_t limit)
{
    return (uint32_t)rng_below(&rng, limit);
}

static uint8_t byte_at(unsigned file, uint64_t offset)
{
    if (offset < models[file].from || offset >= models[file].to)
        return 0;
    return (uint8_t)(1 + (file * 131 + offset * 7 + offset / 251) % 255);
}

static void write_file(unsigned file, struct model model)
{
    const unsigned flags =
        CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_CREATE | CAPSTAN_OPEN_NOSYNC;
    struct capstan_file *opened;
    unsigned tries = 0;
    size_t done;
    int rc;

    models[file] = model;
    snprintf(names[file], sizeof(names[file]), "/f%u", file);
    paths[file] = names[file];
    for (uint32_t at = model.from; at < model.to; at++)
        memory[at] = byte_at(file, at);
    CU_ASSERT_EQUAL_FATAL(
        capstan_file_open(writer(), paths[file], flags, NULL, &opened), 0);
    do /* a write that is damaged twice on its way fails */
        rc = capstan_file_write(opened, model.from, memory + model.from,
                                model.to - model.from, &done);
    while (rc == -ERR_CORRUPT && sim.config.flip_percent > 0 && ++tries < 5);
    CU_ASSERT_EQUAL(rc, 0);
    if (model.size > model.to)
        CU_ASSERT_EQUAL(capstan_file_truncate(opened, model.size), 0);
    CU_ASSERT_EQUAL(capstan_file_close(&opened), 0);
}

static void start(struct sim_config config)
{
    config.ntargets = TARGETS;
    config.has_wrong_clocks = true;
    config.nclients = 2;
    config.stripe_size = config.stripe_size != 0 ? config.stripe_size : STRIPE;
    config.timeout_ms = config.timeout_ms != 0 ? config.timeout_ms : 600000;
    umask(022);
    sim_init(&sim, &config);
    rng = sim.rng;
    nfiles = 0;
}

static void add_files(unsigned count, uint32_t size)
{
    while (count-- > 0)
        write_file(nfiles++, (struct model){size, 0, size});
}

static void open_all(void)
{
    size_t failed;

    CU_ASSERT_EQUAL_FATAL(
        capstan_file_open_many(reader(), paths, nfiles, files, &failed), 0);
}

static void stop(void)
{
    for (unsigned i = 0; i < nfiles; i++)
        CU_ASSERT_EQUAL(capstan_file_close(&files[i]), 0);
    sim_fini(&sim);
}

/* Piece i follows piece i - 1 in memory, after a gap of 3 bytes. */
static void set_piece(unsigned i, unsigned file, uint64_t offset,
                      uint32_t length)
{
    uint8_t *at =
        i == 0 ? memory
               : (uint8_t *)pieces[i - 1].memory + pieces[i - 1].length + 3;

    CU_ASSERT_FATAL(at + length + 3 <= memory + sizeof(memory));
    memset(at, 0xee, length + 3);
    pieces[i] = (struct capstan_piece){files[file], offset, length, at, 0};
    file_of[i] = file;
}

static bool is_right(unsigned i)
{
    const struct capstan_piece *piece = &pieces[i];
    const uint8_t *bytes = piece->memory;
    uint64_t size = models[file_of[i]].size;
    uint64_t left = piece->offset < size ? size - piece->offset : 0;

    if (piece->done != (left < piece->length ? left : piece->length))
        return false;
    for (uint64_t at = 0; at < piece->done; at++)
        if (bytes[at] != byte_at(file_of[i], piece->offset + at))
            return false;
    return memcmp(bytes + piece->length, "\xee\xee\xee", 3) == 0;
}

static void compare(unsigned count)
{
    unsigned right = 0;

    for (unsigned i = 0; i < count; i++)
        right += is_right(i);
    CU_ASSERT_EQUAL(right, count);
    if (right != count)
        printf("\n    seed %llu", (unsigned long long)sim.config.seed);
}

/* @return the requests that it took. */
static uint64_t read_and_compare(unsigned count)
{
    uint64_t before = reader()->started;

    CU_ASSERT_EQUAL(capstan_gather_read(reader(), pieces, count), 0);
    compare(count);
    return reader()->started - before;
}

/* Let the caller know the sum that a piece should have. */
static void set_sum(unsigned i)
{
    sums[i] = (struct capstan_piece_sum){.length = pieces[i].length};
    for (uint64_t at = 0; at < pieces[i].length; at++) {
        uint8_t byte = byte_at(file_of[i], pieces[i].offset + at);

        sums[i].crc32c = crc32c(sums[i].crc32c, &byte, 1);
    }
}

static int read_summed(unsigned count)
{
    struct capstan_gather *gather = NULL;
    int rc =
        capstan_gather_start_summed(reader(), pieces, sums, count, &gather);

    return rc != 0 ? rc : capstan_gather_wait(&gather);
}

/* Of some pieces no sum is known, and of some a wrong one. */
static void read_with_any_sums(unsigned count)
{
    static bool is_wrong[PIECES_MAX];

    for (unsigned i = 0; i < count; i++) {
        set_sum(i);
        is_wrong[i] = below(4) == 0;
        if (is_wrong[i] && below(2) == 0)
            sums[i].length = 0;
        sums[i].crc32c ^= is_wrong[i];
        sums[i].has_matched = true;
    }
    CU_ASSERT_EQUAL(read_summed(count), 0);
    compare(count);
    for (unsigned i = 0; i < count; i++)
        CU_ASSERT(!sums[i].has_matched || !is_wrong[i]);
}

/* One piece of each file, all over it. */
static unsigned set_one_each(uint32_t length)
{
    for (unsigned i = 0; i < nfiles; i++)
        set_piece(i, i, below(models[i].size - length + 1), length);
    return nfiles;
}

static void test_many_files_take_one_request_a_target(void)
{
    uint64_t before;

    start((struct sim_config){.seed = 1, .delay_ns = 500 * NS_PER_US});
    add_files(100, 5 * STRIPE);
    add_files(100, 900);
    before = sim.clock.now_ns;
    open_all();
    /* One after the other they would take 200 round trips of 1 ms. */
    CU_ASSERT(sim.clock.now_ns - before < 40 * NS_PER_MS);
    before = sim_counter(&sim, COUNTER_bytes_sent);
    CU_ASSERT_EQUAL(read_and_compare(set_one_each(700)), TARGETS);
    CU_ASSERT_EQUAL(sim_counter(&sim, COUNTER_bytes_sent) - before, 200 * 700);
    CU_ASSERT_EQUAL(read_and_compare(0), 0);
    stop();
}

static void test_long_lists_take_more_messages(void)
{
    start((struct sim_config){.seed = 2, .knows_users = true});
    add_files(FILES_MAX, 300);
    sim_client_be(&sim, 1, 11, 11);
    open_all();
    for (unsigned i = 0; i < PIECES_MAX; i++) /* more files than passes fit */
        set_piece(i, i % nfiles, below(200), 100);
    CU_ASSERT(read_and_compare(PIECES_MAX) <= PIECES_MAX / 512 + TARGETS);
    for (unsigned i = 0; i < PIECES_MAX; i++) /* all at one target */
        set_piece(i, 0, below(200), 100);
    CU_ASSERT_EQUAL(read_and_compare(PIECES_MAX), PIECES_MAX / 1024 + 1);
    stop();
}

static struct model any_model(void)
{
    uint32_t size = below(below(3) == 0 ? STRIPE : LONGEST);
    uint32_t from = below(size + 1);

    if (below(4) != 0)
        return (struct model){size, 0, size};
    return (struct model){size, from, from + below(size - from + 1)};
}

/* Some files become striped after they were opened. */
static void play(uint64_t seed, bool pins_memory)
{
    unsigned faults = seed % 2 == 0 ? 3 : 0;

    start((struct sim_config){.seed = seed,
                              .pins_memory = pins_memory,
                              .is_buffered = seed % 3 != 0,
                              .flip_percent = faults,
                              .drop_percent = faults,
                              .duplicate_percent = faults,
                              .reorder_percent = faults,
                              .break_percent = faults / 3,
                              .kill_ms = faults * 300});
    while (nfiles < 12)
        write_file(nfiles++, any_model());
    add_files(1, 100);
    open_all();
    write_file(nfiles - 1, (struct model){LONGEST, 0, LONGEST});
    for (unsigned round = 0; round < 10; round++) {
        unsigned count = below(40);
        uint32_t longest = below(2) == 0 ? 3000 : 5 * STRIPE;

        for (unsigned i = 0; i < count; i++) {
            unsigned file = below(nfiles);
            uint32_t size = models[file].size, offset = below(size + 1);
            uint32_t length = below(longest);

            if (round % 2 == 0 && length > size - offset)
                length = size - offset;
            set_piece(i, file, offset, length);
        }
        if (round % 4 < 2)
            read_and_compare(count);
        else
            read_with_any_sums(count);
    }
    stop();
}

static void test_holes_ends_and_faults_are_as_for_reads(void)
{
    for (uint64_t seed = 10; seed < 22; seed++)
        play(seed, false);
    for (uint64_t seed = 22; seed < 28; seed++)
        play(seed, true);
}

static uint64_t registrations(void)
{
    struct net_sim_counts counts;

    net_sim_counts(sim.fabric, &counts);
    return counts.registrations;
}

/* @return how many a second gather of the same shape makes, beyond one for each
 * message. */
static uint64_t count_registrations(unsigned count, uint32_t length)
{
    uint64_t before = 0, messages = 0;

    for (unsigned turn = 0; turn < 2; turn++) {
        before = registrations();
        for (unsigned i = 0; i < count; i++)
            set_piece(i, i % nfiles, below(LONGEST - length), length);
        messages = read_and_compare(count);
        CU_ASSERT(messages <= TARGETS);
    }
    return registrations() - before - messages;
}

static void test_small_gathers_register_only_their_bounce_buffers(void)
{
    start((struct sim_config){.seed = 9, .pins_memory = true});
    add_files(8, LONGEST);
    open_all();
    CU_ASSERT_EQUAL(count_registrations(1, 100), 0);
    CU_ASSERT_EQUAL(count_registrations(3, 50000), 0);
    CU_ASSERT_EQUAL(count_registrations(200, 4000), 0);
    stop();
}

/* The memory is refused, and the messages outnumber the bounce buffers. */
static void test_memory_that_cannot_be_pinned_is_staged(void)
{
    enum { LENGTH = 700000, COUNT = 5 };
    struct io_bounce *held[IO_BOUNCES_MAX];

    start((struct sim_config){.seed = 30,
                              .stripe_size = 1u << 20,
                              .pins_memory = true,
                              .register_max = IO_BOUNCE_BYTES});
    add_files(COUNT, LENGTH + 1000);
    open_all();
    for (unsigned i = 0; i < IO_BOUNCES_MAX - 2; i++)
        held[i] = io_bounce_take(reader());
    CU_ASSERT(read_and_compare(set_one_each(LENGTH)) <= 2 * COUNT);
    for (unsigned i = 0; i < IO_BOUNCES_MAX - 2; i++)
        io_bounce_put(reader(), held[i]);
    stop();
}

static void test_damage_names_its_file(void)
{
    bool is_flipped = false;

    start((struct sim_config){.seed = 3});
    add_files(20, STRIPE);
    open_all();
    for (unsigned i = 0; i < sim.nservers; i++)
        is_flipped |= obj_mem_disk_flip_at(
            sim.servers[i].disk, capstan_file_ino(files[7]), 0, 99, 1);
    CU_ASSERT(is_flipped);
    for (uint32_t length = 200; length <= STRIPE; length += STRIPE - 200) {
        for (unsigned i = 0; i < nfiles; i++)
            set_piece(i, i, 0, length);
        CU_ASSERT_EQUAL(capstan_gather_read(reader(), pieces, nfiles),
                        -ERR_CORRUPT);
        CU_ASSERT_PTR_NOT_NULL(strstr(capstan_session_error(reader()), "/f7:"));
    }
    stop();
}

static unsigned count_matched(unsigned count)
{
    unsigned matched = 0;

    for (unsigned i = 0; i < count; i++)
        matched += sums[i].has_matched;
    return matched;
}

/* Damage byte 99 of file 7 where it is served, and ask for the first stripe of all. */
static void damage_and_ask(void)
{
    unsigned target = capstan_file_target(files[7], 99);

    CU_ASSERT(obj_mem_disk_flip_at(sim.servers[target - 1].disk,
                                   capstan_file_ino(files[7]), 0, 99, 1));
    for (unsigned i = 0; i < nfiles; i++) {
        set_piece(i, i, 0, STRIPE);
        set_sum(i);
    }
}

static void test_a_known_sum_finds_damage_and_has_it_mended(void)
{
    for (unsigned turn = 0; turn < 4; turn++) {
        unsigned ncopies = 1 + turn / 2;

        start((struct sim_config){.seed = 40 + turn,
                                  .ncopies = ncopies,
                                  .is_buffered = turn % 2 == 0});
        add_files(20, STRIPE);
        open_all();
        damage_and_ask();
        CU_ASSERT_EQUAL(read_summed(nfiles), ncopies > 1 ? 0 : -ERR_CORRUPT);
        CU_ASSERT(!sums[7].has_matched);
        if (ncopies > 1) {
            compare(nfiles);
            CU_ASSERT_EQUAL(count_matched(nfiles), nfiles - 1);
            CU_ASSERT_EQUAL(sim_counter(&sim, COUNTER_sums_mended), 1);
            CU_ASSERT_EQUAL(read_summed(nfiles), 0);
            CU_ASSERT_EQUAL(count_matched(nfiles), nfiles);
        }
        stop();
    }
}

/* The server compares no block, so damage beside a piece does not concern it. */
static void test_a_known_sum_is_the_only_one_compared(void)
{
    start((struct sim_config){.seed = 44, .is_buffered = true});
    add_files(20, STRIPE);
    open_all();
    damage_and_ask();
    set_piece(7, 7, 100, STRIPE - 100);
    set_sum(7);
    CU_ASSERT_EQUAL(read_summed(8), 0);
    CU_ASSERT_EQUAL(count_matched(8), 8);
    compare(8);
    sums[0].length++;
    CU_ASSERT_EQUAL(read_summed(8), -EINVAL);
    stop();
}

static void test_neighbours_in_memory_need_no_bounce_buffer(void)
{
    start((struct sim_config){.seed = 45, .is_buffered = true});
    add_files(1, STRIPE);
    open_all();
    for (unsigned i = 0; i < 50; i++)
        pieces[i] = (struct capstan_piece){files[0], below(7000), 1000,
                                           memory + 1000 * i, 0};
    for (unsigned gap = 0; gap < 2; gap++) {
        struct capstan_gather *gather = NULL;
        uint64_t moves = sim_counter(&sim, COUNTER_rma_writes);

        for (unsigned i = 0; i < 50; i++)
            pieces[i].length -= gap;
        CU_ASSERT_EQUAL_FATAL(
            capstan_gather_start(reader(), pieces, 50, &gather), 0);
        CU_ASSERT_EQUAL(gather->messages->bounce != NULL, gap);
        CU_ASSERT_EQUAL(capstan_gather_wait(&gather), 0);
        CU_ASSERT_EQUAL(sim_counter(&sim, COUNTER_rma_writes) - moves, 1);
    }
    stop();
}

static void test_a_removed_file_is_named(void)
{
    start((struct sim_config){.seed = 4});
    add_files(9, 3 * STRIPE);
    open_all();
    CU_ASSERT_EQUAL(capstan_unlink(writer(), "/f5"), 0);
    sim_run(&sim, 5 * NS_PER_SEC);
    CU_ASSERT_EQUAL(capstan_gather_read(reader(), pieces, set_one_each(500)),
                    -ESTALE);
    CU_ASSERT_PTR_NOT_NULL(strstr(capstan_session_error(reader()), "/f5:"));
    stop();
}

static void test_a_silent_server_costs_one_timeout(void)
{
    struct capstan_file *again[FILES_MAX];
    uint64_t before;
    size_t failed;

    start((struct sim_config){.seed = 5, .timeout_ms = 2000});
    add_files(40, 5 * STRIPE);
    open_all();
    sim_freeze(&sim, 2, 10 * NS_PER_SEC);
    before = sim.clock.now_ns;
    CU_ASSERT_EQUAL(capstan_gather_read(reader(), pieces, set_one_each(900)),
                    -ETIMEDOUT);
    CU_ASSERT_PTR_NOT_NULL(strstr(capstan_session_error(reader()), "target 3"));
    CU_ASSERT_EQUAL(
        capstan_file_open_many(reader(), paths, nfiles, again, &failed),
        -ETIMEDOUT);
    CU_ASSERT(sim.clock.now_ns - before < 5 * NS_PER_SEC);
    memset(memory, 0x55, 50000);
    sim_run(&sim, 10 * NS_PER_SEC); /* it wakes up, and finds no memory */
    capstan_session_progress(reader());
    CU_ASSERT(memory[0] == 0x55 && memcmp(memory, memory + 1, 49999) == 0);
    read_and_compare(set_one_each(900));
    stop();
}

static void test_passes_are_renewed_while_files_are_read(void)
{
    start((struct sim_config){.seed = 6, .knows_users = true});
    add_files(12, 900);
    sim_client_be(&sim, 1, 11, 11);
    open_all();
    for (unsigned day = 0; day < 40; day += 10) {
        sim.clock.now_ns += 10 * DAY_NS;
        read_and_compare(set_one_each(100));
        CU_ASSERT(read_and_compare(set_one_each(100)) <= TARGETS);
    }
    stop();
}

static void test_open_follows_links_and_names_what_fails(void)
{
    struct capstan_file *opened[FILES_MAX];
    size_t failed = 0;

    start((struct sim_config){.seed = 7});
    add_files(200, 50);
    for (unsigned i = 0; i < 20; i++) { /* away from their inodes' homes */
        char old[16];

        memcpy(old, names[i], sizeof(old));
        names[i][1] = 'g';
        CU_ASSERT_EQUAL(capstan_rename(writer(), old, names[i], 0), 0);
    }
    CU_ASSERT_EQUAL(capstan_symlink(writer(), "f30", "/link"), 0);
    paths[30] = "/link";
    open_all();
    read_and_compare(set_one_each(50));
    paths[150] = "/none";
    CU_ASSERT_EQUAL(
        capstan_file_open_many(reader(), paths, nfiles, opened, &failed),
        -ENOENT);
    CU_ASSERT(failed == 150 && opened[0] == NULL && opened[149] == NULL);
    CU_ASSERT_PTR_NOT_NULL(strstr(capstan_session_error(reader()), "/none"));
    paths[3] = "/";
    CU_ASSERT_EQUAL(
        capstan_file_open_many(reader(), paths, nfiles, opened, &failed),
        -EISDIR);
    stop();
}

static void test_start_survives_lack_of_memory(void)
{
    struct capstan_gather *gather = NULL;
    int rc = -ENOMEM;

    start((struct sim_config){.seed = 8});
    add_files(30, 2 * STRIPE);
    open_all();
    for (int n = 0; n < 30; n++) {
        set_one_each(600);
        mem_fault_set(n);
        rc = capstan_gather_start(reader(), pieces, nfiles, &gather);
        mem_fault_set(-1);
        CU_ASSERT(rc == 0 || rc == -ENOMEM);
        if (rc != 0)
            continue;
        CU_ASSERT_EQUAL(capstan_gather_wait(&gather), 0);
        compare(nfiles);
    }
    CU_ASSERT_EQUAL(rc, 0);
    CU_ASSERT_EQUAL(capstan_gather_read(writer(), pieces, 1), -EBADF);
    pieces[0].offset = INT64_MAX;
    CU_ASSERT_EQUAL(capstan_gather_read(reader(), pieces, 1), -EFBIG);
    /* The session ends under a gather. */
    CU_ASSERT_EQUAL(
        capstan_gather_start(reader(), pieces, set_one_each(600), &gather), 0);
    sim_fini(&sim);
}

static void test_a_gather_waits_for_the_bounce_buffers_of_others(void)
{
    struct io_bounce *held[IO_BOUNCES_MAX];
    struct capstan_gather *gather;
    uint64_t requests, before;

    start((struct sim_config){.seed = 31, .pins_memory = true});
    add_files(40, 1000);
    open_all();
    requests = read_and_compare(set_one_each(100));
    for (unsigned i = 0; i < IO_BOUNCES_MAX; i++)
        held[i] = io_bounce_take(reader());
    before = reader()->started;
    CU_ASSERT_EQUAL_FATAL(
        capstan_gather_start(reader(), pieces, set_one_each(100), &gather), 0);
    for (unsigned i = 0; i < IO_BOUNCES_MAX; i++)
        io_bounce_put(reader(), held[i]);
    CU_ASSERT_EQUAL(capstan_gather_wait(&gather), 0);
    compare(nfiles);
    CU_ASSERT_EQUAL(reader()->started - before, requests);
    stop();
}

int main(void)
{
    const struct unit_test tests[] = {
        UNIT_TEST(test_many_files_take_one_request_a_target),
        UNIT_TEST(test_long_lists_take_more_messages),
        UNIT_TEST(test_holes_ends_and_faults_are_as_for_reads),
        UNIT_TEST(test_small_gathers_register_only_their_bounce_buffers),
        UNIT_TEST(test_memory_that_cannot_be_pinned_is_staged),
        UNIT_TEST(test_a_gather_waits_for_the_bounce_buffers_of_others),
        UNIT_TEST(test_damage_names_its_file),
        UNIT_TEST(test_a_known_sum_finds_damage_and_has_it_mended),
        UNIT_TEST(test_a_known_sum_is_the_only_one_compared),
        UNIT_TEST(test_neighbours_in_memory_need_no_bounce_buffer),
        UNIT_TEST(test_a_removed_file_is_named),
        UNIT_TEST(test_a_silent_server_costs_one_timeout),
        UNIT_TEST(test_passes_are_renewed_while_files_are_read),
        UNIT_TEST(test_open_follows_links_and_names_what_fails),
        UNIT_TEST(test_start_survives_lack_of_memory),
    };

    return UNIT_MAIN("gathers", tests);
}
