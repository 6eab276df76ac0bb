/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The collective engine over ad_posix, or ad_capstan for a path that begins
 * with capstan:, under mpirun:
 *     test_coll SEED ROUNDS PATH
 * Every rank has an alarm: a hang is a failure, not a wait.
 */
#include "test_coll.h"

#include "adio/coll/core/nodes.h"
#include "adio/common/hints.h"

#include <errno.h>
#include <execinfo.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define ALARM_S 400
#define MIB (1u << 20)

struct test test;

uint64_t nodes_here(void)
{
    const char *pretended = getenv("CAPSTAN_NODE_RANKS");
    uint64_t ranks = (unsigned)test.size;
    uint64_t each = pretended != NULL ? strtoull(pretended, NULL, 10) : ranks;

    return (ranks + each - 1) / each;
}

/* All ranks read the same 8 MiB: they leave storage once. */
static void test_alike_reads_leave_storage_once(void)
{
    static const enum adio_strategy strategies[] = {
        ADIO_STRATEGY_AUTOMATIC, ADIO_STRATEGY_SHARE, ADIO_STRATEGY_TWO_PHASE};
    struct adio_file file;
    struct access access;
    struct adio_error error;
    uint64_t bytes;

    test.what = "all read the same 8 MiB";
    file_fill(test.seed, 8 * MIB);
    file_open(&file);
    for (int i = 0; i < 3; i++) {
        file.hints.strategy = strategies[i];
        access_init(&access, 8 * MIB);
        access_add(&access, 0, 8 * MIB, 0, 1, 0, 0);
        CHECK(coll_run(&file, COLL_READ, access.runs, access.n, NULL, &bytes,
                       &error) == 0);
        CHECK(bytes == 8 * MIB);
        CHECK(access_holds(&access, test.seed, 8 * MIB));
        CHECK(sum_of(file.explain.bytes_storage) == 8 * MIB);
        if (i == 0 && test.size > 1)
            CHECK(file.explain.strategy == ADIO_STRATEGY_SHARE);
        /* Every other node than the aggregators' is sent them once. */
        CHECK(sum_of(file.explain.bytes_between_nodes) <=
              (nodes_here() - 1) * 8 * MIB);
        access_fini(&access);
    }
    CHECK(file.explain.collectives == 3);
    CHECK(file.explain.bytes_delivered_total == 24 * MIB);
    file_close(&file);
}

/* All ranks read the same pieces, out of order in memory: they leave storage
 * once and, on one node, reach the ranks without a message. */
static void test_alike_lists_leave_storage_once(void)
{
    const uint64_t pieces = 40, length = 3000, all = pieces * length;
    struct adio_file file;
    struct access access;
    struct adio_error error;
    uint64_t bytes;

    test.what = "all read the same pieces";
    file_fill(test.seed, MIB);
    file_open(&file);
    file.hints.cb_buffer_size = 4096;
    access_init(&access, all);
    for (uint64_t i = 0; i < pieces; i++)
        access_add(&access, i * 7000 + i % 3, length, 0, 1,
                   i * 7 % pieces * length, 0);
    for (int i = 0; i < 2; i++) {
        memset(access.memory, UNTOUCHED, all);
        CHECK(coll_run(&file, COLL_READ, access.runs, access.n, NULL, &bytes,
                       &error) == 0);
        CHECK(bytes == all);
        CHECK(access_holds(&access, test.seed, MIB));
        CHECK(sum_of(file.explain.bytes_storage) == all);
        if (test.size > 1 && nodes_here() == 1)
            CHECK(sum_of(file.explain.messages) == 0);
    }
    access_fini(&access);
    file_close(&file);
}

/* Read cells of 32 bytes that belong to `owners` at random, of whom only the ranks
 * read. @return the bytes that left storage, in percent of the ranks' bytes. */
static uint64_t read_cells(struct adio_file *file, unsigned owners)
{
    struct access access;
    struct adio_error error;
    uint64_t bytes, mine = 0;

    access_init(&access, MIB);
    for (uint64_t at = 0; at < MIB; at += 32)
        if (rng_mix(at) % owners == (unsigned)test.rank) {
            access_add(&access, at, 32, 0, 1, mine, 0);
            mine += 32;
        }
    CHECK(coll_run(file, COLL_READ, access.runs, access.n, NULL, &bytes,
                   &error) == 0);
    CHECK(bytes == mine);
    CHECK(access_holds(&access, test.seed, MIB));
    access_fini(&access);
    return 100 * sum_of(file->explain.bytes_storage) / sum_of(mine);
}

static void test_aggregators_read_tiny_holes_along(void)
{
    unsigned ranks = (unsigned)test.size;
    struct adio_file file;

    test.what = "tiny holes";
    if (nodes_here() < ranks || ranks == 1) /* a node's ring does not sieve */
        return;
    file_fill(test.seed, MIB);
    file_open(&file);
    file.hints.strategy = ADIO_STRATEGY_TWO_PHASE;
    CHECK(read_cells(&file, ranks + 1) > 100);
    CHECK(read_cells(&file, 3 * ranks) == 100);
    file.hints.ds_read = ADIO_DISABLE;
    CHECK(read_cells(&file, ranks + 1) == 100);
    file_close(&file);
}

/* Cells of 8 bytes belong to two nodes at random, and the file ends within them. Their
 * lists would be larger than the holes, so the nodes share the whole range instead. */
static void test_nodes_read_the_span_of_dense_lists(void)
{
    const uint64_t size = MIB - 4099, each = (unsigned)test.size / 2;
    struct adio_file file;
    struct access access;
    struct adio_error error;
    uint64_t bytes, mine = 0;

    test.what = "dense lists";
    if (nodes_here() != 2 || test.size % 2 != 0)
        return;
    file_fill(test.seed, size);
    file_open(&file);
    file.hints.cb_buffer_size = 16 * MIB; /* the default */
    access_init(&access, MIB);
    for (uint64_t at = 0; at < MIB; at += 8)
        if (rng_mix(at) % (2 * each) == (unsigned)test.rank) {
            access_add(&access, at, 8, 0, 1, mine, 0);
            mine += 8;
        }
    for (int is_off = 0; is_off < 2; is_off++) {
        file.hints.ds_read = is_off ? ADIO_DISABLE : ADIO_AUTOMATIC;
        memset(access.memory, UNTOUCHED, MIB);
        CHECK(coll_run(&file, COLL_READ, access.runs, access.n, NULL, &bytes,
                       &error) == 0);
        CHECK(bytes == access_bytes_below(&access, size));
        CHECK(access_holds(&access, test.seed, size));
        CHECK(sum_of(file.explain.bytes_storage) == size);
        CHECK((sum_of(file.explain.bytes_between_nodes) > size * 3 / 4) ==
              !is_off);
    }
    access_fini(&access);
    file_close(&file);
}

/* Thousands of tiny vectors, which run backwards in memory. Wide gaps make them too
 * sparse to be read as a span. */
static void add_tiny_vectors(struct access *access, struct rng *own)
{
    uint64_t at = rng_below(own, 100000), gap = rng_chance(own, 70) ? 8 : 90;

    for (uint64_t i = 0; i < 4200; i++) {
        uint64_t length = 1 + rng_below(own, 12), count = 1 + rng_below(own, 3);

        access_add(access, at, length, count > 1 ? length + 2 : 0, count,
                   i * 40 + 26, -13);
        at += count * (length + 2) + rng_below(own, gap);
    }
}

/* Some nodes read spans and others lists, while one rank's storage may fail. */
static void test_spans_and_lists_mix(void)
{
    struct adio_file file;
    struct access access;
    struct adio_error error;
    struct rng own;
    uint64_t bytes, size = 120000 + rng_mix(test.seed) % 200000;

    test.what = "spans beside lists";
    rng_init(&own, test.seed + (unsigned)test.rank);
    file_fill(test.seed, size);
    file_open(&file);
    file.hints.cb_buffer_size = 16 * MIB;
    for (int round = 0; round < 3; round++) {
        access_init(&access, 4200 * 40);
        add_tiny_vectors(&access, &own);
        if (round == 2 && test.rank == 0)
            fault_set((struct fault){.test_countdown = 1, .code = -EIO});
        if (agreed(coll_run(&file, COLL_READ, access.runs, access.n, NULL,
                            &bytes, &error),
                   &error) == 0) {
            CHECK(bytes == access_bytes_below(&access, size));
            CHECK(access_holds(&access, test.seed, size));
        } else {
            CHECK(round == 2 && error.code == -EIO);
        }
        fault_set((struct fault){0});
        access_fini(&access);
    }
    file_close(&file);
}

/* One read of rows, of which one rank may want others than the rest. */
static void read_rows(struct adio_file *file, uint64_t rows, bool is_other)
{
    uint64_t rank = (unsigned)test.rank, size = (unsigned)test.size;
    struct access access;
    struct adio_error error;
    uint64_t bytes;

    access_init(&access, rows * 3000);
    if (is_other)
        rank = 0;
    access_add(&access, rank * 3000, 3000, size * 3000, rows, 0, 3000);
    CHECK(coll_run(file, COLL_READ, access.runs, 1, NULL, &bytes, &error) == 0);
    CHECK(bytes == rows * 3000);
    CHECK(access_holds(&access, test.seed, MIB));
    access_fini(&access);
}

/* What is no transfer is agreed on by the same way: the largest word, or the
 * lowest failing rank's error. */
static void test_agreement_takes_lowest_rank(void)
{
    struct adio_file file;
    struct adio_error error = {0};
    uint32_t word;

    test.what = "an agreement";
    file_fill(test.seed, MIB);
    file_open(&file);
    for (int i = 0; i < 3; i++) {
        bool is_failing = i == 1 && test.rank >= test.size / 2;

        word = 5 + (unsigned)test.rank;
        error.code = 0;
        if (is_failing)
            adio_error_set(&error, -EBADF, "rank %d", test.rank);
        CHECK(coll_agree(&file, &word, &error) == (i == 1 ? -EBADF : 0));
        CHECK(word == 5 + (unsigned)test.size - 1);
        if (i == 1)
            CHECK(atoi(error.text + 5) == test.size / 2);
        read_rows(&file, 5, false); /* the first one makes the boards */
    }
    CHECK(file.explain.collectives == 3);
    file_close(&file);
}

static enum adio_strategy strategy_of(uint64_t offset, uint64_t length,
                                      uint64_t stride, uint64_t count)
{
    struct adio_file file;
    struct access access;
    struct adio_error error;
    uint64_t bytes;

    file_open(&file);
    access_init(&access, length * count);
    access_add(&access, offset, length, stride, count, 0, (int64_t)length);
    CHECK(coll_run(&file, COLL_READ, access.runs, access.n, NULL, &bytes,
                   &error) == 0);
    access_fini(&access);
    file_close(&file);
    return file.explain.strategy;
}

static void test_strategy_follows_access(void)
{
    uint64_t rank = (unsigned)test.rank, size = (unsigned)test.size;

    test.what = "strategy by access";
    file_fill(test.seed, MIB);
    if (test.size == 1) {
        CHECK(strategy_of(0, 10, 20, 50) == ADIO_STRATEGY_DIRECT);
        return;
    }
    CHECK(strategy_of(0, 5000, 0, 1) == ADIO_STRATEGY_SHARE);
    CHECK(strategy_of(rank * MIB, MIB, 0, 1) == ADIO_STRATEGY_DIRECT);
    CHECK(strategy_of(rank * 100, 100, size * 100, 20) ==
          ADIO_STRATEGY_TWO_PHASE);
    CHECK(strategy_of(rank * 65536, 65536, size * 65536, 4) ==
          ADIO_STRATEGY_DIRECT);
    CHECK(strategy_of(rank * 65536, 200000, 0, 1) ==
          ADIO_STRATEGY_SHARE);
    CHECK(strategy_of(0, 200000 + rank, 0, 1) ==
          (nodes_here() > 1 ? ADIO_STRATEGY_SHARE : ADIO_STRATEGY_TWO_PHASE));
    CHECK(strategy_of(rank * 10, 10, 0, 1) == ADIO_STRATEGY_TWO_PHASE);
}

/* Pieces that are cheap go to storage directly, the second time before anybody
 * is asked; when a rank then wants something else all is right still, and what
 * overlaps is read once the next time. */
static void test_repeated_access_is_read_ahead(void)
{
    uint64_t size = (unsigned)test.size, all = 10 * 3000 * size;
    bool is_last = test.rank == test.size - 1;
    struct adio_file file;

    test.what = "the same access again";
    fault.layout.cheap_piece = 2000;
    file_fill(test.seed, MIB);
    file_open(&file);
    for (int i = 0; i < 3; i++) {
        read_rows(&file, 10, false);
        CHECK(file.explain.strategy == ADIO_STRATEGY_DIRECT);
        CHECK(sum_of(file.explain.bytes_storage) == all);
    }
    if (test.size > 1)
        CHECK(file.explain.messages == 0);
    read_rows(&file, 10, is_last);
    read_rows(&file, 10, is_last);
    if (test.size > 2)
        CHECK(sum_of(file.explain.bytes_storage) == all - 10 * 3000);
    read_rows(&file, 5, false);
    read_rows(&file, 5, false);
    CHECK(file.explain.strategy == ADIO_STRATEGY_DIRECT);
    file_close(&file);
    fault.layout.cheap_piece = 0;
}

/* Move 3000 bytes from an offset on. @return what storage moved for all. */
static uint64_t move_at(struct adio_file *file, enum coll_verb verb,
                        uint64_t offset)
{
    struct access access;
    struct adio_error error;
    uint64_t bytes;

    access_init(&access, 3000);
    access_add(&access, offset, 3000, 0, 1, 0, 0);
    if (verb == COLL_WRITE)
        access_load(&access, test.seed);
    CHECK(coll_run(file, verb, access.runs, 1, NULL, &bytes, &error) == 0);
    CHECK(bytes == 3000);
    CHECK(access_holds(&access, test.seed, MIB));
    access_fini(&access);
    return sum_of(file->explain.bytes_storage);
}

/* Ranks that go through a file side by side go ahead from the third access on;
 * one that jumps is no harm. */
static void test_who_advances_goes_ahead(void)
{
    uint64_t rank = (unsigned)test.rank, size = (unsigned)test.size;
    struct adio_file file;

    test.what = "access after access";
    fault.layout.cheap_piece = 2000;
    file_fill(test.seed, MIB);
    for (int verb = COLL_READ; verb <= COLL_WRITE; verb++) {
        file_open(&file);
        for (uint64_t i = 0; i < 8; i++) {
            bool is_jumping = i == 5 && rank == size - 1;
            uint64_t offset = (i * size + rank) * 3000;

            move_at(&file, (enum coll_verb)verb,
                    is_jumping ? offset + 30000 : offset);
            CHECK(file.explain.plans_reused ==
                  (size > 1 && (i == 2 || i == 3 || i == 4)));
        }
        file_close(&file);
    }
    fault.layout.cheap_piece = 0;
}

/* Ranks whose steps lead to one place read it once, but for the first time. */
static void test_who_comes_together_asks_again(void)
{
    uint64_t rank = (unsigned)test.rank, size = (unsigned)test.size;
    struct adio_file file;

    test.what = "steps to one place";
    if (size == 1)
        return;
    fault.layout.cheap_piece = 2000;
    file_fill(test.seed, MIB);
    file_open(&file);
    for (uint64_t i = 0; i < 4; i++)
        CHECK(move_at(&file, COLL_READ, rank * 3000 * (3 - i)) == 3000 * size);
    CHECK(file.explain.plans_reused == 1);
    CHECK(move_at(&file, COLL_READ, 0) == 3000);
    CHECK(file.explain.plans_reused == 0);
    file_close(&file);
    fault.layout.cheap_piece = 0;
}

/* One read of every other row; the last rank may want those of rank 0. */
static uint64_t read_with_holes(struct adio_file *file, bool is_same)
{
    bool is_other = is_same && test.rank == test.size - 1;
    uint64_t size = (unsigned)test.size;
    struct access access;
    struct adio_error error;
    uint64_t bytes;

    access_init(&access, 12000);
    access_add(&access, is_other ? 0 : (unsigned)test.rank * 2000, 1000,
               size * 2000, 8, 0, 1000);
    CHECK(coll_run(file, COLL_READ, access.runs, 1, NULL, &bytes, &error) == 0);
    CHECK(bytes == 8000);
    CHECK(access_holds(&access, test.seed, MIB));
    access_fini(&access);
    return sum_of(file->explain.bytes_storage);
}

/* Where lists are cheap and aggregators find that no byte is wanted
 * twice, each rank reads its own; and not where one is. */
static void test_ranks_apart_read_for_themselves(void)
{
    uint64_t all = 8000 * (uint64_t)test.size;
    struct adio_file file;

    test.what = "ranks apart, with holes";
    fault.layout.listed_piece = 1000;
    file_fill(test.seed, MIB);
    file_open(&file);
    for (int i = 0; i < 3; i++) {
        CHECK(read_with_holes(&file, false) == all);
        CHECK(file.explain.strategy == ADIO_STRATEGY_DIRECT);
    }
    if (test.size > 1)
        CHECK(read_with_holes(&file, true) == all - 8000);
    CHECK(read_with_holes(&file, false) == all);
    file_close(&file);
    fault.layout.listed_piece = 0;
}

/* Two-phase by messages: the second time nothing is asked, into other memory,
 * and for reads as well as writes; another access in between is no harm. */
static void test_same_requests_are_not_sent_again(void)
{
    static const uint64_t rows[] = {20, 20, 20, 10, 10, 20};
    static const uint64_t reused[] = {0, 1, 1, 0, 1, 0};
    struct adio_file file;

    test.what = "the same requests again";
    file_fill(test.seed, MIB);
    file_open(&file);
    file.hints.strategy = ADIO_STRATEGY_TWO_PHASE;
    file.hints.cb_buffer_size = 20000;
    for (int i = 0; i < 6; i++) {
        read_rows(&file, rows[i], false);
        CHECK(file.explain.plans_reused == reused[i]);
    }
    CHECK(file.explain.plans_reused_total == 3);
    file_close(&file);
}

#define LONG_LIST 5000

/* Pieces at random places, a few bytes apart from those of other ranks. */
static void add_long_list(struct access *access)
{
    uint64_t each = 64, size = (unsigned)test.size, mem = 0;
    struct rng rng;

    rng_init(&rng, test.seed + (unsigned)test.rank);
    for (uint64_t i = 0; i < LONG_LIST; i++) {
        uint64_t length = 1 + rng_below(&rng, 40);
        uint64_t at = (i * size + (unsigned)test.rank) * each;

        access_add(access, at + rng_below(&rng, 20), length, 0, 1, mem, 0);
        mem += length;
    }
}

/* A buffer that allows for a fifth of each list: passes. Some rank's storage
 * fails in the course of each access, so that another one takes over. */
static void test_long_lists_go_in_passes(void)
{
    uint64_t span = 64 * LONG_LIST * (uint64_t)test.size, bytes, wanted;
    struct adio_file file;
    struct access access;
    struct adio_error error;

    test.what = "long lists";
    file_fill(test.seed, span);
    file_open(&file);
    file.hints.strategy = ADIO_STRATEGY_TWO_PHASE;
    file.hints.cb_buffer_size = 65536;
    access_init(&access, 40 * LONG_LIST);
    add_long_list(&access);
    wanted = runs_bytes(access.runs, access.n);
    for (int i = 0; i < 6; i++) {
        enum coll_verb verb = i % 2 == 0 ? COLL_WRITE : COLL_READ;
        unsigned version = (unsigned)(i / 2 + 1);

        if (verb == COLL_WRITE)
            access_load(&access, test.seed + version);
        else
            memset(access.memory, UNTOUCHED, access.memory_size);
        if (test.rank == 0 && test.size > 1)
            fault_set((struct fault){.test_countdown = 2 * i, .code = -EIO});
        CHECK(coll_run(&file, verb, access.runs, access.n, NULL, &bytes,
                       &error) == 0);
        fault_set((struct fault){0});
        CHECK(bytes == wanted);
        CHECK(file.explain.rounds >= 5);
        CHECK(access_holds(&access, test.seed + version, span));
    }
    access_fini(&access);
    file_close(&file);
}

/* The second time aggregators have the whole list; the third one would go in
 * passes else. */
static void test_long_lists_that_are_known_go_at_once(void)
{
    static const uint32_t buffers[] = {2u << 20, 2u << 20, 1u << 20};
    uint64_t span = 64 * LONG_LIST * (uint64_t)test.size, bytes;
    struct adio_file file;
    struct access access;
    struct adio_error error;

    test.what = "the same long list, and a smaller buffer";
    file_fill(test.seed, span);
    file_open(&file);
    file.hints.strategy = ADIO_STRATEGY_TWO_PHASE;
    access_init(&access, 40 * LONG_LIST);
    add_long_list(&access);
    for (int i = 0; i < 3; i++) {
        file.hints.cb_buffer_size = buffers[i];
        memset(access.memory, UNTOUCHED, access.memory_size);
        CHECK(coll_run(&file, COLL_READ, access.runs, access.n, NULL, &bytes,
                       &error) == 0);
        CHECK(file.explain.plans_reused == (i > 0));
        CHECK(access_holds(&access, test.seed, span));
    }
    access_fini(&access);
    file_close(&file);
}

/* Two operations under way, stepped in another order on every other rank. */
static void test_two_under_way_are_stepped_in_any_order(void)
{
    struct adio_file file;
    struct access access[2];
    struct coll_op *ops[2];
    struct adio_error error;
    uint64_t bytes;
    int i, first = test.rank % 2;

    test.what = "two under way";
    file_fill(test.seed, MIB);
    file_open(&file);
    file.hints.cb_buffer_size = 30000;
    for (i = 0; i < 2; i++) {
        access_init(&access[i], MIB);
        access_add(&access[i], i == 0 ? 0 : (unsigned)test.rank * 100, 100,
                   1000, 1000, 0, 100);
        coll_start(&file, COLL_READ, access[i].runs, 1, NULL, &ops[i]);
    }
    for (i = 0; i < 2; i++) {
        struct coll_op **op = &ops[(first + i) % 2];

        while (!coll_step(*op))
            file.driver->idle(&file);
        CHECK(coll_finish(op, &bytes, &error) == 0);
        CHECK(access_holds(&access[(first + i) % 2], test.seed, MIB));
    }
    access_fini(&access[0]);
    access_fini(&access[1]);
    file_close(&file);
}

/* All ranks write from 0 on, each further than the last one: what several would
 * write leaves one of them, also where slots of the ring are used again. */
static void test_overlapping_writes_reach_storage_once(void)
{
    uint64_t length = 200000 + 30000 * (uint64_t)test.rank;
    uint64_t all = 200000 + 30000 * (uint64_t)(test.size - 1);
    struct adio_file file;
    struct access access;
    struct adio_error error;
    uint64_t bytes;

    test.what = "writes that overlap";
    file_fill(test.seed, MIB);
    file_open(&file);
    file.hints.cb_buffer_size = 4096;
    access_init(&access, length);
    access_add(&access, 0, length, 0, 1, 0, 0);
    for (unsigned i = 1; i < 4; i++) {
        access_load(&access, test.seed + i);
        CHECK(coll_run(&file, COLL_WRITE, access.runs, 1, NULL, &bytes,
                       &error) == 0);
        CHECK(bytes == length);
        CHECK(sum_of(file.explain.bytes_storage) == all);
        memset(access.memory, UNTOUCHED, length);
        CHECK(coll_run(&file, COLL_READ, access.runs, 1, NULL, &bytes,
                       &error) == 0);
        CHECK(access_holds(&access, test.seed + i, MIB));
    }
    access_fini(&access);
    file_close(&file);
}

/* All ranks read from 0 on, each further than the last one, out of a local page
 * cache, where one step at a time is under way: each byte leaves storage once,
 * also at the end of the file and where slots are used again. */
static void test_overlapping_reads_leave_storage_once(void)
{
    static const uint64_t sizes[] = {MIB, 250000, 10};
    uint64_t length = 200000 + 30001 * (uint64_t)test.rank;
    uint64_t all = 200000 + 30001 * (uint64_t)(test.size - 1);
    struct adio_file file;
    struct access access;
    struct adio_error error;
    uint64_t bytes;

    test.what = "reads that overlap";
    fault.layout.cheap_piece = 2000;
    for (int i = 0; i < 3; i++) {
        file_fill(test.seed, sizes[i]);
        file_open(&file);
        file.hints.cb_buffer_size = 4096;
        access_init(&access, length);
        if (test.size < 4 || test.rank > 0) /* one may want nothing */
            access_add(&access, 0, length, 0, 1, 0, 0);
        for (int k = 0; k < 3; k++) {
            memset(access.memory, UNTOUCHED, length);
            CHECK(coll_run(&file, COLL_READ, access.runs, access.n, NULL,
                           &bytes, &error) == 0);
            CHECK(bytes == access_bytes_below(&access, sizes[i]));
            CHECK(access_holds(&access, test.seed, sizes[i]));
            CHECK(sum_of(file.explain.bytes_storage) ==
                  (all < sizes[i] ? all : sizes[i]));
        }
        access_fini(&access);
        file_close(&file);
    }
    fault.layout.cheap_piece = 0;
}

/* By messages too: of ranks that write the same the nearest to the aggregator
 * sends it, which is the aggregator itself; a tail is its rank's own. */
static void test_equal_writes_are_sent_once(void)
{
    const uint64_t all = 200000, tail = 1000;
    struct adio_file file;
    struct access access;
    struct adio_error error;
    uint64_t bytes;

    test.what = "equal writes by messages";
    file_fill(test.seed, MIB);
    file_open(&file);
    file.hints.strategy = ADIO_STRATEGY_TWO_PHASE;
    file.hints.cb_buffer_size = 20000;
    for (uint64_t i = 0; i < 2; i++) {
        access_init(&access, all + tail);
        access_add(&access, 500, all, 0, 1, 0, 0);
        if (i == 1)
            access_add(&access, 500 + all + (unsigned)test.rank * tail, tail, 0,
                       1, all, 0);
        access_load(&access, test.seed + 1 + i);
        CHECK(coll_run(&file, COLL_WRITE, access.runs, access.n, NULL, &bytes,
                       &error) == 0);
        CHECK(bytes == all + i * tail);
        CHECK(sum_of(file.explain.bytes_storage) ==
              all + i * tail * (uint64_t)test.size);
        /* The round in which the tails begin is every rank's own. */
        CHECK(sum_of(file.explain.bytes_exchanged) <=
              i * (20000 + tail) * (uint64_t)test.size);
        memset(access.memory, UNTOUCHED, access.memory_size);
        CHECK(coll_run(&file, COLL_READ, access.runs, access.n, NULL, &bytes,
                       &error) == 0);
        CHECK(access_holds(&access, test.seed + 1 + i, MIB));
        access_fini(&access);
    }
    file_close(&file);
}

/* Aggregators of a machine that is not here: no rank twice, nodes in turn. */
static void check_spread(const struct coll_nodes *nodes, uint32_t n)
{
    bool is_used[64] = {false};

    for (uint32_t i = 0; i < n; i++) {
        int rank = coll_nodes_rank(nodes, i, n);

        CHECK(rank >= 0 && rank < nodes->size && !is_used[rank]);
        CHECK(rank / 10 == (int)i % nodes->nnodes); /* ten ranks a node */
        is_used[rank] = true;
    }
}

static void test_aggregators_spread_over_nodes(void)
{
    struct coll_node node[3] = {0};
    struct coll_nodes nodes = {
        .size = 30, .nnodes = 3, .cores = 16, .nodes = node};
    const uint64_t much = 1ull << 40;

    test.what = "aggregators over nodes";
    for (int i = 0; i < 3; i++) {
        node[i].ranks = 10;
        for (int c = 0; c < NODE_CANDIDATES; c++)
            node[i].candidates[c] = 10 * i + c;
    }
    CHECK(coll_nodes_count(&nodes, 0, 0, much) == 3);
    CHECK(coll_nodes_count(&nodes, 0, 5, much) == 5);
    CHECK(coll_nodes_count(&nodes, 0, 50, much) == 6);
    CHECK(coll_nodes_count(&nodes, 0, 0, 1000) == 1);
    CHECK(coll_nodes_count(&nodes, 12, 0, 1000) == 12);
    CHECK(coll_nodes_count(&nodes, 100, 0, much) == 24);
    check_spread(&nodes, 3);
    check_spread(&nodes, 24);
}

/* Candidates take turns by NUMA node, from the card's on. */
static void test_candidates_begin_near_the_card(void)
{
    static const int numa[] = {0, 0, 0, 1, 1, 1}, nowhere[] = {-1, -1};
    int out[NODE_CANDIDATES];

    test.what = "candidates by NUMA node";
    coll_nodes_candidates(numa, 6, 1, out);
    CHECK(out[0] == 3 && out[1] == 0 && out[2] == 4 && out[3] == 1);
    CHECK(out[6] == out[0] && out[7] == out[1]);
    coll_nodes_candidates(numa, 6, -1, out);
    CHECK(out[0] == 0 && out[1] == 3);
    coll_nodes_candidates(nowhere, 2, 1, out);
    CHECK(out[0] == 0 && out[1] == 1 && out[2] == 0);
}

/* ROMIO's words for who may aggregate. */
static void test_config_list_names_hosts_and_counts(void)
{
    struct coll_node node[2] = {{.ranks = 3, .limit = 1, .candidates = {0, 1}},
                                {.ranks = 3, .limit = 2, .candidates = {3, 4}}};
    struct coll_nodes nodes = {
        .size = 6, .nnodes = 2, .cores = 4, .nodes = node};

    test.what = "cb_config_list";
    CHECK(hints_host_limit("", "a", 4) == 4);
    CHECK(hints_host_limit("*:2", "a", 4) == 2);
    CHECK(hints_host_limit("*:*", "a", 4) == 4);
    CHECK(hints_host_limit("*:9", "a", 4) == 4);
    CHECK(hints_host_limit("a", "a", 4) == 1);
    CHECK(hints_host_limit("a:3,b:2", "b", 4) == 2);
    CHECK(hints_host_limit("a:3, b:0 ,*:1", "b", 4) == 0);
    CHECK(hints_host_limit("a:3,*:1", "ab.site", 4) == 1);
    CHECK(hints_host_limit("ab:3,*:1", "ab.site", 4) == 3);
    CHECK(hints_host_limit("a:3", "b", 4) == 0);
    CHECK(coll_nodes_list(&nodes) == 0);
    CHECK(coll_nodes_count(&nodes, 100, 0, 1) == 3);
    CHECK(coll_nodes_rank(&nodes, 0, 3) == 0);
    CHECK(coll_nodes_rank(&nodes, 1, 3) == 3);
    CHECK(coll_nodes_rank(&nodes, 2, 3) == 4);
    free(nodes.listed);
}

/* No end in sight: say where this rank stands. */
static void on_alarm(int number)
{
    void *frames[32];
    int n = backtrace(frames, 32);

    (void)number;
    fprintf(stderr, "rank %d/%d seed %llu: %s: no end in sight\n", test.rank,
            test.size, (unsigned long long)test.seed, test.what);
    backtrace_symbols_fd(frames, n, STDERR_FILENO);
    _exit(1);
}

int main(int argc, char **argv)
{
    uint64_t failures;

    MPI_Init(&argc, &argv);
    MPI_Comm_rank(MPI_COMM_WORLD, &test.rank);
    MPI_Comm_size(MPI_COMM_WORLD, &test.size);
    if (argc != 4)
        MPI_Abort(MPI_COMM_WORLD, 2);
    signal(SIGALRM, on_alarm);
    alarm(ALARM_S);
    test.seed = strtoull(argv[1], NULL, 0);
    choose_driver(argv[3]);
    if (test.rank == 0)
        printf("test_coll: %d ranks, seed %s, %s rounds\n", test.size, argv[1],
               argv[2]);
    test_aggregators_spread_over_nodes();
    test_config_list_names_hosts_and_counts();
    test_candidates_begin_near_the_card();
    test_alike_reads_leave_storage_once();
    test_alike_lists_leave_storage_once();
    test_aggregators_read_tiny_holes_along();
    test_nodes_read_the_span_of_dense_lists();
    test_spans_and_lists_mix();
    test_agreement_takes_lowest_rank();
    test_strategy_follows_access();
    test_repeated_access_is_read_ahead();
    test_who_advances_goes_ahead();
    test_who_comes_together_asks_again();
    test_ranks_apart_read_for_themselves();
    test_same_requests_are_not_sent_again();
    test_long_lists_go_in_passes();
    test_long_lists_that_are_known_go_at_once();
    test_two_under_way_are_stepped_in_any_order();
    test_overlapping_writes_reach_storage_once();
    test_overlapping_reads_leave_storage_once();
    test_equal_writes_are_sent_once();
    test_random(test.seed, atoi(argv[2]));
    test_routes(test.seed);
    test_share(test.seed, atoi(argv[2]));
    test_windows(test.seed);
    test_faults(test.seed);
    failures = sum_of((unsigned)test.failures);
    if (test.rank == 0) {
        file_delete();
        printf("test_coll: %llu failures\n", (unsigned long long)failures);
    }
    if (test.driver->finalize != NULL)
        test.driver->finalize();
    MPI_Finalize();
    return failures != 0;
}
