/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Who reads record after record gets them ahead, and yet never sees old bytes:
 * between his reads other clients, and he himself, write records and cut the
 * file, and each read is compared with all writes that have returned. Messages
 * are dropped, repeated and reordered, connections break, servers are killed.
 *
 *     test_readahead [SEED [COUNT]]    seeds SEED .. SEED + COUNT - 1
 *
 * The test fails too when nothing was read ahead, or no write met a lease: then
 * it has compared nothing.
 */
#include "sim/sim_cluster.h"
#include "tests/base/unit.h"

#include "capstan/file.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define RECORDS 400u
#define LENGTH_MAX 9000u
#define CLIENTS 3u
#define PASSES 6u

struct play {
    struct sim_cluster sim;
    struct rng rng;
    uint64_t seed;
    struct capstan_file *files[CLIENTS]; /* the first one's is read */
    uint32_t length, stride;
    uint8_t file[RECORDS * 2 * LENGTH_MAX]; /* as it must be */
    uint64_t size;
    uint8_t got[2 * LENGTH_MAX];
    struct capstan_request *writing; /* the reader's own, or NULL */
    uint64_t from, to;               /* where that may have written or not */
};

static uint64_t leases, awaited;

static void require(const struct play *p, bool is_so, const char *what,
                    long long got)
{
    if (is_so)
        return;
    fprintf(stderr, "test_readahead: seed %llu: %s (%lld)\n",
            (unsigned long long)p->seed, what, got);
    exit(1);
}

static void write_at(struct play *p, unsigned who, uint64_t offset, size_t n)
{
    size_t done;
    int rc;

    for (size_t i = 0; i < n; i++)
        p->file[offset + i] = (uint8_t)rng_next(&p->rng);
    rc = capstan_file_write(p->files[who], offset, p->file + offset, n, &done);
    require(p, rc == 0 && done == n, "write", rc);
    if (offset + n > p->size)
        p->size = offset + n;
}

static void cut(struct play *p, unsigned who)
{
    uint64_t size = p->size - rng_below(&p->rng, p->size / 8 + 1);
    int rc = capstan_file_truncate(p->files[who], size);

    require(p, rc == 0, "cut", rc);
    memset(p->file + size, 0, sizeof(p->file) - size);
    p->size = size;
}

/* The reader writes, and reads on while that is under way. */
static void start_write(struct play *p, uint64_t offset, size_t n)
{
    struct capstan_run run = {
        .offset = offset, .length = n, .count = 1, .memory = p->file + offset};
    int rc;

    for (size_t i = 0; i < n; i++)
        p->file[offset + i] = (uint8_t)rng_next(&p->rng);
    rc = capstan_file_writev_start(p->files[0], &run, 1, &p->writing);
    require(p, rc == 0, "start to write", rc);
    p->from = offset;
    p->to = offset + n;
}

static void end_write(struct play *p)
{
    uint64_t done;
    int rc;

    if (p->writing == NULL)
        return;
    rc = capstan_request_wait(&p->writing, &done);
    require(p, rc == 0 && done == p->to - p->from, "end of a write", rc);
    p->from = p->to = 0;
}

/* Somebody changes something, near to what is read now. */
static void disturb(struct play *p, uint64_t near)
{
    unsigned who = (unsigned)rng_below(&p->rng, CLIENTS);
    uint64_t offset = near + rng_below(&p->rng, 8ull * p->stride);
    size_t n = 1 + rng_below(&p->rng, 2ull * p->length);

    end_write(p);
    if (rng_chance(&p->rng, 10))
        cut(p, who);
    else if (who == 0 && offset + n <= p->size)
        start_write(p, offset, n);
    else if (offset + n <= sizeof(p->file))
        write_at(p, who, offset, n);
}

static void read_record(struct play *p, unsigned i)
{
    uint64_t offset = (uint64_t)i * p->stride;
    uint64_t left = offset < p->size ? p->size - offset : 0;
    size_t wanted = left < p->length ? left : p->length, done;
    int rc;

    memset(p->got, 0xa5, sizeof(p->got));
    rc = capstan_file_read(p->files[0], offset, p->got, p->length, &done);
    require(p, rc == 0, "read", rc);
    require(p, done == wanted, "bytes read", (long long)done);
    for (uint64_t at = offset; at < offset + done; at++)
        require(p,
                p->got[at - offset] == p->file[at] ||
                    (at >= p->from && at < p->to),
                "an old byte in record", i);
}

/* Most passes are left in peace for long enough that leases are given. */
static void pass(struct play *p, unsigned percent)
{
    for (unsigned i = 0; i < RECORDS; i++) {
        read_record(p, i);
        if (rng_chance(&p->rng, percent))
            disturb(p, (uint64_t)i * p->stride);
        if (rng_chance(&p->rng, 20))
            end_write(p);
    }
    end_write(p);
    sim_run(&p->sim, rng_below(&p->rng, 2500) * NS_PER_MS);
}

static void open_files(struct play *p)
{
    for (unsigned i = 0; i < CLIENTS; i++) {
        int rc = capstan_file_open(p->sim.clients[i], "/f",
                                   CAPSTAN_OPEN_READ | CAPSTAN_OPEN_WRITE |
                                       CAPSTAN_OPEN_CREATE,
                                   NULL, &p->files[i]);

        require(p, rc == 0, "open", rc);
    }
}

static void play(uint64_t seed)
{
    static struct play p;
    bool is_rough = seed % 2 == 1;
    struct sim_config config = {
        .seed = seed,
        .has_wrong_clocks = true,
        .ntargets = 1 + (unsigned)(seed % 4),
        .nclients = CLIENTS,
        .stripe_size = 65536,
        .timeout_ms = 600000,
        .drop_percent = is_rough ? 2 : 0,
        .duplicate_percent = is_rough ? 5 : 0,
        .reorder_percent = is_rough ? 20 : 0,
        .break_percent = is_rough ? 1 : 0,
        .kill_ms = is_rough ? 3000 : 0,
    };

    memset(&p, 0, sizeof(p));
    p.seed = seed;
    rng_init(&p.rng, seed);
    sim_init(&p.sim, &config);
    p.length = 1 + (uint32_t)rng_below(&p.rng, LENGTH_MAX);
    p.stride = p.length + (uint32_t)rng_below(&p.rng, p.length);
    open_files(&p);
    for (unsigned i = 0; i < RECORDS - 10; i++)
        write_at(&p, 1, (uint64_t)i * p.stride, p.length);
    for (unsigned i = 0; i < PASSES; i++)
        pass(&p, i % 2 == 0 ? 1 : 8);
    leases += sim_counter(&p.sim, COUNTER_leases);
    awaited += sim_counter(&p.sim, COUNTER_leases_awaited);
    for (unsigned i = 0; i < CLIENTS; i++)
        require(&p, capstan_file_close(&p.files[i]) == 0, "close", i);
    sim_fini(&p.sim);
}

int main(int argc, char **argv)
{
    uint64_t seed = argc > 1 ? strtoull(argv[1], NULL, 10) : 1;
    uint64_t usual = UNIT_IS_ASAN ? 5 : 20;
    uint64_t count = argc > 2 ? strtoull(argv[2], NULL, 10) : usual;

    for (uint64_t i = 0; i < count; i++)
        play(seed + i);
    printf("seeds %llu to %llu: %llu leases, %llu awaited\n",
           (unsigned long long)seed, (unsigned long long)(seed + count - 1),
           (unsigned long long)leases, (unsigned long long)awaited);
    if (leases > 0 && awaited > 0)
        return 0;
    fprintf(stderr,
            "test_readahead: nothing was read ahead, or no write met it\n");
    return 1;
}
