/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Damage on targets with copies, under load and kills: every read has the right
 * bytes, and after a scrub the copies are equal.
 *
 * In each round one copy of each target is damaged while nothing is written,
 * one file in what is kept of its checksums, the others in their bytes; then
 * clients write and read.
 *
 *     test_mend [SEED [COUNT]]    seeds SEED .. SEED + COUNT - 1
 */
#include "sim/sim_cluster.h"

#include "capstan/cluster.h"
#include "capstan/copies.h"
#include "capstan/file.h"
#include "capstan/namespace.h"
#include "store/sums/format.h"
#include "tests/base/unit.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define FILES 5u
#define SIZE (200u << 10)
#define ROUNDS 3
#define FLIPS 12 /* of each target */
#define OPS 40
#define TRIES 2000 /* pauses until all is quiet */

struct world {
    struct sim_cluster sim;
    struct rng rng;
    uint64_t seed;
    struct capstan_file *files[FILES];
    uint64_t inos[FILES];
    uint8_t data[FILES][SIZE];
    uint8_t buffer[SIZE];
};

static unsigned long flips, mended, kills;

static void require(const struct world *w, bool is_so, const char *what,
                    long long got)
{
    if (is_so)
        return;
    fprintf(stderr, "seed %llu: %s (%lld)\n", (unsigned long long)w->seed, what,
            got);
    exit(1);
}

static struct capstan_run any_run(struct world *w, uint8_t *image)
{
    struct capstan_run run = {.count = 1};

    run.offset = rng_below(&w->rng, SIZE);
    run.length = 1 + rng_below(&w->rng, SIZE - run.offset);
    if (rng_chance(&w->rng, 50))
        run.length =
            1 + rng_below(&w->rng, run.length < 5000 ? run.length : 5000);
    run.memory = image + run.offset;
    return run;
}

static void write_some(struct world *w, unsigned i)
{
    struct capstan_run run = any_run(w, w->data[i]);
    uint64_t done;
    int rc;

    for (uint64_t k = 0; k < run.length; k++)
        w->data[i][run.offset + k] = (uint8_t)rng_next(&w->rng);
    rc = capstan_file_writev(w->files[i], &run, 1, &done);
    require(w, rc == 0, "a write", rc);
}

static void read_some(struct world *w, unsigned i)
{
    struct capstan_run run = any_run(w, w->buffer);
    uint64_t done = 0;
    int rc = capstan_file_readv(w->files[i], &run, 1, &done);

    require(w, rc == 0, "a read", rc);
    require(w, done == run.length, "a short read", (long long)done);
    for (uint64_t at = run.offset; at < run.offset + run.length; at++)
        require(w, w->buffer[at] == w->data[i][at], "a wrong byte",
                (long long)at);
}

/* Is every copy in sync, by the word of the one that serves? */
static bool is_whole(struct world *w, uint16_t target)
{
    struct capstan_copy copies[CAPSTAN_COPIES_MAX];
    size_t count = 0, nsynced = 0;

    capstan_target_copies(w->sim.clients[0], target, copies, &count);
    for (size_t i = 0; i < count; i++)
        nsynced += copies[i].rc == 0 && copies[i].is_synced;
    return count > 0 && nsynced == count;
}

static bool is_whole_all(struct world *w)
{
    for (uint16_t id = 1; id <= w->sim.config.ntargets; id++)
        if (!is_whole(w, id))
            return false;
    return true;
}

static bool is_quiet(struct world *w)
{
    return is_whole_all(w) && sim_counter(&w->sim, COUNTER_objects_dirty) == 0;
}

/* Only what has its sums can be found damaged. */
static void await_quiet(struct world *w)
{
    sim_run(&w->sim, 3 * NS_PER_SEC);
    for (unsigned i = 0; !is_quiet(w); i++) {
        require(w, i < TRIES, "copies or checksums that are never whole", i);
        sim_run(&w->sim, 200 * NS_PER_MS);
    }
}

/* One bit of a checksum: a copy that lacks changes can help with no more. */
static void damage(struct world *w, struct obj_mem_disk *disk, unsigned k)
{
    unsigned file = (unsigned)rng_below(&w->rng, FILES);
    uint64_t blocks = SIZE / w->sim.config.ntargets / SUMS_BLOCK;
    uint64_t at = rng_below(&w->rng, blocks * SUMS_BLOCK);
    unsigned bit = (unsigned)rng_below(&w->rng, 8);
    uint8_t part = file == 0;

    if (part == 1)
        at = rng_chance(&w->rng, 25) ? rng_below(&w->rng, SUMS_HEADER_SIZE)
                                     : SUMS_NEAR + 4 * k + at % 4;
    flips += obj_mem_disk_flip_at(disk, w->inos[file], part, at, bit);
}

static void damage_all(struct world *w)
{
    unsigned n = w->sim.config.ntargets;

    for (unsigned i = 0; i < n; i++) {
        unsigned copy = (unsigned)rng_below(&w->rng, w->sim.config.ncopies);

        for (unsigned k = 0; k < FLIPS; k++)
            damage(w, w->sim.servers[i + copy * n].disk, k);
    }
}

static void scrub(struct world *w, uint16_t target)
{
    struct capstan_scrub scrub = {0};
    struct capstan_scrub_bad bad[256];
    size_t nbad = 0;
    int rc;

    while (!scrub.is_done) {
        rc = capstan_target_scrub(w->sim.clients[0], target, 1u << 20, &scrub,
                                  bad, 256, &nbad);
        require(w, rc == 0, "scrub", rc);
        mended += capstan_scrub_mended(w->sim.clients[0]);
    }
    require(w, scrub.bad == 0, "blocks that scrub could not mend",
            (long long)scrub.bad);
    require(w, scrub.objects >= FILES, "objects that were scrubbed",
            (long long)scrub.objects);
}

static void check_equal(struct world *w)
{
    unsigned n = w->sim.config.ntargets;
    uint64_t ino = 0;

    for (unsigned i = n; i < w->sim.nservers; i++)
        require(w,
                obj_mem_disk_is_same(w->sim.servers[i % n].disk,
                                     w->sim.servers[i].disk, &ino),
                "an object differs between copies", (long long)ino);
}

static void play_round(struct world *w)
{
    damage_all(w);
    for (unsigned i = 0; i < OPS; i++) {
        unsigned file = (unsigned)rng_below(&w->rng, FILES);

        if (rng_chance(&w->rng, 40))
            write_some(w, file);
        else
            read_some(w, file);
        if (rng_chance(&w->rng, 10) && is_whole_all(w))
            sim_kill(&w->sim,
                     (unsigned)rng_below(&w->rng, w->sim.config.ntargets));
        sim_run(&w->sim, rng_below(&w->rng, 200) * NS_PER_MS);
    }
    await_quiet(w);
    for (uint16_t id = 1; id <= w->sim.config.ntargets; id++)
        scrub(w, id);
    await_quiet(w);
    check_equal(w);
}

static void start(struct world *w)
{
    struct sim_config config = {.seed = w->seed,
                                .has_wrong_clocks = true,
                                .stripe_size = 16384,
                                .timeout_ms = 600000};
    struct capstan_stat stat_buf;
    char path[16];

    config.ntargets = 2 + (unsigned)rng_below(&w->rng, 2);
    config.ncopies = 2 + rng_chance(&w->rng, 30) * (config.ntargets > 2);
    config.nclients = 1;
    sim_init(&w->sim, &config);
    for (unsigned i = 0; i < FILES; i++) {
        struct capstan_run run = {
            .length = SIZE, .count = 1, .memory = w->data[i]};
        uint64_t done;

        for (unsigned k = 0; k < SIZE; k++)
            w->data[i][k] = (uint8_t)rng_next(&w->rng);
        snprintf(path, sizeof(path), "/f%u", i);
        require(w,
                capstan_file_open(w->sim.clients[0], path,
                                  CAPSTAN_OPEN_READ | CAPSTAN_OPEN_WRITE |
                                      CAPSTAN_OPEN_CREATE,
                                  NULL, &w->files[i]) == 0,
                "open", i);
        require(w, capstan_file_writev(w->files[i], &run, 1, &done) == 0,
                "the first write", i);
        capstan_lstat(w->sim.clients[0], path, &stat_buf);
        w->inos[i] = stat_buf.ino;
    }
    await_quiet(w);
}

static void play(struct world *w, uint64_t seed)
{
    w->seed = seed;
    rng_init(&w->rng, seed);
    start(w);
    for (unsigned i = 0; i < ROUNDS; i++)
        play_round(w);
    for (unsigned i = 0; i < FILES; i++)
        capstan_file_close(&w->files[i]);
    kills += w->sim.kills;
    sim_fini(&w->sim);
}

int main(int argc, char **argv)
{
    uint64_t first = argc > 1 ? strtoull(argv[1], NULL, 0) : unit_seed();
    uint64_t usual = UNIT_IS_ASAN ? 4 : 12;
    uint64_t count = argc > 2 ? strtoull(argv[2], NULL, 0) : usual;
    struct world *w = calloc(1, sizeof(*w));

    if (w == NULL)
        return 1;
    printf("seeds %llu .. %llu\n", (unsigned long long)first,
           (unsigned long long)(first + count - 1));
    fflush(stdout);
    for (uint64_t seed = first; seed < first + count; seed++)
        play(w, seed);
    printf("%lu flipped bits, of which scrub found %lu, and %lu kills: all as "
           "the model says\n",
           flips, mended, kills);
    free(w);
    return flips == 0 || mended == 0 || kills == 0; /* it has shown nothing */
}
