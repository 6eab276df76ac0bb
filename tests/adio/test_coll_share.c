/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Reads that overlap, where lists are cheap: each byte leaves storage once,
 * enters each node that wants it once, and leaves a node at most once.
 */
#include "test_coll.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#define SPAN (3u << 20)
#define CHAIN_BYTES (240u << 10) /* a rank and hop: from here on no tree */

enum overlap { GROUPS, COLUMNS, HALOS, FRAMES, NESTED, SAMPLES, OVERLAPS };

/* Rows of a matrix, with the columns of a rank and some of its neighbours'. */
static void add_frame(struct access *access, uint64_t rank, uint64_t border)
{
    uint64_t own = 1500, row = own * (unsigned)test.size + 2 * border + 100;

    access_add(access, rank * own, own + 2 * border, row, SPAN / row, 0,
               (int64_t)(own + 2 * border));
}

/* Drawn with replacement, into memory in reverse order. */
static void add_samples(struct access *access, uint64_t seed)
{
    uint64_t length = 5000, mem = SPAN;
    struct rng rng;

    rng_init(&rng, seed);
    for (uint64_t at = 0; at + length <= SPAN; at += length)
        if (rng_chance(&rng, 40))
            access_add(access, at, length - at % 7, 0, 1, mem -= length, 0);
}

/* `common` gives the same numbers on all ranks. Groups are uneven, and their
 * ranks in no order. */
static void make_access(struct access *access, enum overlap overlap,
                        struct rng *common)
{
    uint64_t rank = (unsigned)test.rank, size = (unsigned)test.size;
    uint64_t ngroups = 2 + rng_below(common, 2), salt = rng_next(common);
    uint64_t group = rng_mix(salt + rank) % ngroups;
    uint64_t small = 1 + rng_below(common, 700);
    uint64_t own = (SPAN - 2 * small) / size;

    access_init(access, 2 * SPAN);
    if (overlap == GROUPS) { /* and a bias for all */
        access_add(access, 0, small, 0, 1, SPAN, 0);
        access_add(access, 1000 + group * (SPAN / 3), SPAN / 4, 0, 1, rank, 0);
    } else if (overlap == COLUMNS) {
        access_add(access, group * small, small, 4 * small, SPAN / 4 / small, 0,
                   (int64_t)(small + rank % 2));
    } else if (overlap == HALOS) {
        access_add(access, rank * own, own + 2 * small, 0, 1, 0, 0);
    } else if (overlap == FRAMES) {
        add_frame(access, rank, small / 2);
    } else if (overlap == NESTED) {
        access_add(access, 0, rank * own, 0, 1, 0, 0);
    } else {
        add_samples(access, salt + rank / 2 * (salt % 2) + rank % 3);
    }
}

static uint64_t node_sum(uint64_t mine, MPI_Comm node)
{
    MPI_Allreduce(MPI_IN_PLACE, &mine, 1, MPI_UINT64_T, MPI_SUM, node);
    return mine;
}

static uint64_t node_bytes(unsigned char *map, uint64_t size, MPI_Comm node)
{
    uint64_t bytes = 0;

    MPI_Allreduce(MPI_IN_PLACE, map, (int)size, MPI_BYTE, MPI_BOR, node);
    for (uint64_t i = 0; i < size; i++)
        bytes += map[i] != 0;
    return bytes;
}

static void check_counts(const struct adio_file *file,
                         const struct access *access, uint64_t size,
                         MPI_Comm node)
{
    unsigned char *map = calloc(size + 1, 1);
    uint64_t sent = node_sum(file->explain.bytes_between_nodes, node);
    uint64_t asked = sum_of(runs_bytes(access->runs, access->n));
    uint64_t here, distinct;
    int local;

    access_mark(access, map, size);
    here = node_bytes(map, size, node);
    distinct = united(map, size);
    MPI_Comm_rank(node, &local);
    CHECK(sum_of(file->explain.bytes_storage) == distinct);
    CHECK(sum_of(local == 0 ? here : 0) ==
          distinct + sum_of(file->explain.bytes_between_nodes));
    if (nodes_here() > 1 &&
        asked >= CHAIN_BYTES * (nodes_here() - 2) * (unsigned)test.size)
        CHECK(sent <= here);
    free(map);
}

static void read_once(struct adio_file *file, enum overlap overlap,
                      struct rng *common, uint64_t size, MPI_Comm node)
{
    struct access access;
    struct adio_error error;
    uint64_t bytes;

    make_access(&access, overlap, common);
    for (uint64_t turns = 1 + rng_below(common, 2); turns > 0; turns--) {
        memset(access.memory, UNTOUCHED, access.memory_size);
        CHECK(coll_run(file, COLL_READ, access.runs, access.n, NULL, &bytes,
                       &error) == 0);
        CHECK(bytes == access_bytes_below(&access, size));
        CHECK(access_holds(&access, test.seed, size));
        CHECK(nodes_here() == 1 ||
              file->explain.strategy != ADIO_STRATEGY_TWO_PHASE);
        check_counts(file, &access, size, node);
    }
    access_fini(&access);
}

static void test_bytes_pass_each_link_once(uint64_t seed, MPI_Comm node)
{
    struct adio_file file;
    struct rng common;
    uint64_t size;

    test.what = "reads that overlap";
    test.seed = seed;
    rng_init(&common, seed);
    size = rng_chance(&common, 50) ? rng_below(&common, SPAN) : SPAN;
    file_fill(seed, size);
    file_open(&file);
    for (int overlap = 0; overlap < OVERLAPS; overlap++) {
        fault.layout = (struct adio_layout){.listed_piece = 1};
        if (rng_chance(&common, 70)) {
            fault.layout.stripe_size = 1u << (14 + rng_below(&common, 7));
            fault.layout.width = 1 + (uint32_t)rng_below(&common, 4);
        }
        file.hints.cb_nodes = (uint32_t)rng_below(&common, 5);
        read_once(&file, (enum overlap)overlap, &common, size, node);
    }
    file_close(&file);
}

/* Vectors whose strides have no common factor overlap in ever new ways. */
static void test_too_many_overlaps_go_in_two_phases(void)
{
    struct adio_file file;
    struct access access;
    struct adio_error error;
    uint64_t bytes;

    test.what = "too many overlaps";
    fault.layout = (struct adio_layout){.listed_piece = 1};
    file_fill(test.seed, SPAN / 8);
    file_open(&file);
    file.hints.cb_buffer_size = 20000;
    access_init(&access, SPAN / 8);
    access_add(&access, 0, 150, 211 + 2 * (unsigned)test.rank, 1000, 0, 150);
    CHECK(coll_run(&file, COLL_READ, access.runs, 1, NULL, &bytes, &error) ==
          0);
    CHECK(access_holds(&access, test.seed, SPAN / 8));
    CHECK(strstr(file.explain.why, "too many different overlaps") != NULL);
    CHECK(file.explain.strategy == ADIO_STRATEGY_TWO_PHASE);
    access_fini(&access);
    file_close(&file);
}

/* Lists of more runs than a pass takes, the same for every other rank. */
static void test_long_lists_are_shared_in_passes(MPI_Comm node)
{
    struct adio_file file;
    struct access access;
    struct adio_error error;
    struct rng rng;
    uint64_t bytes;

    test.what = "long lists that overlap";
    fault.layout = (struct adio_layout){.listed_piece = 1};
    file_fill(test.seed, SPAN);
    file_open(&file);
    file.hints.cb_buffer_size = 8192;
    access_init(&access, SPAN);
    rng_init(&rng, test.seed + (unsigned)test.rank % 2);
    for (uint64_t at = (unsigned)test.rank % 2 * 400; at < SPAN - 800;
         at += 800)
        access_add(&access, at, 200 + rng_below(&rng, 200), 0, 1, at, 0);
    for (int i = 0; i < 2; i++) {
        memset(access.memory, UNTOUCHED, SPAN);
        if (i == 1 && test.rank == 0)
            fault_set((struct fault){.test_countdown = 3, .code = -EIO});
        CHECK(coll_run(&file, COLL_READ, access.runs, access.n, NULL, &bytes,
                       &error) == 0);
        CHECK(bytes == runs_bytes(access.runs, access.n));
        CHECK(access_holds(&access, test.seed, SPAN));
        CHECK(file.explain.strategy == ADIO_STRATEGY_SHARE);
        if (i == 0)
            check_counts(&file, &access, SPAN, node);
    }
    CHECK(sum_of(file.explain.takeovers) > 0);
    fault_set((struct fault){0});
    access_fini(&access);
    file_close(&file);
}

/* Two groups want alternating pieces. A stripe has three, so that the groups
 * come in another order in every other realm; and the devices are no divisor of
 * the nodes. A node that reads nothing leaves its link idle at the start. */
static void test_every_node_reads_a_part(void)
{
    uint64_t piece = 16u << 10, bytes;
    struct adio_file file;
    struct access access;
    struct adio_error error;

    test.what = "readers of uneven stripes";
    fault.layout = (struct adio_layout){
        .listed_piece = 1, .stripe_size = 3 * piece, .width = 3};
    file_fill(test.seed, SPAN);
    file_open(&file);
    access_init(&access, SPAN);
    access_add(&access, (unsigned)test.rank % 2 * piece, piece, 2 * piece,
               SPAN / 2 / piece, 0, (int64_t)piece);
    CHECK(coll_run(&file, COLL_READ, access.runs, 1, NULL, &bytes, &error) ==
          0);
    CHECK(access_holds(&access, test.seed, SPAN));
    CHECK(file.explain.aggregators == 4);
    CHECK(file.explain.bytes_storage >= SPAN / 8);
    access_fini(&access);
    file_close(&file);
}

void test_share(uint64_t seed, int rounds)
{
    const char *each = getenv("CAPSTAN_NODE_RANKS");
    MPI_Comm node;

    if (test.size == 1)
        return;
    MPI_Comm_split(MPI_COMM_WORLD, each != NULL ? test.rank / atoi(each) : 0, 0,
                   &node);
    for (int i = 0; i < (rounds + 1) / 2; i++)
        test_bytes_pass_each_link_once(seed + (unsigned)i, node);
    test_too_many_overlaps_go_in_two_phases();
    test_long_lists_are_shared_in_passes(node);
    if (test.size == 4 && nodes_here() == 4)
        test_every_node_reads_a_part();
    fault.layout = (struct adio_layout){0};
    MPI_Comm_free(&node);
}
