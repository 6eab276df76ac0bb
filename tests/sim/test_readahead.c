/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Small reads come from blocks, and yet never see old bytes or an old size. A client
 * reads records, crops, scattered pieces, or streams with tiny reads beside them, and
 * pauses for longer than a lease.
 * In between, it and others write, cut and extend the file, and each read is
 * compared with all changes that have returned. Messages are dropped, repeated and
 * reordered, connections break, servers are killed.
 *
 *     test_readahead [SEED [COUNT]]    seeds SEED .. SEED + COUNT - 1
 *
 * The test fails too when nothing was read ahead, or no write met a lease: then
 * it has compared nothing. Without arguments it must also find each planted fault.
 */
#include "sim/sim_cluster.h"
#include "tests/base/unit.h"

#include "capstan/file.h"
#include "client/io/blocks.h"
#include "client/io/readahead.h"
#include "server/data/data.h"
#include "server/mounts/read_leases.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#define RECORDS 400u
#define LENGTH_MAX 9000u
#define CLIENTS 3u
#define PASSES 6u

struct play {
    struct sim_cluster sim;
    struct rng rng;
    uint64_t seed;
    struct capstan_file *files[CLIENTS];
    struct capstan_file *reader; /* of the first client, which may also write */
    uint32_t length, stride;
    uint8_t file[RECORDS * 2 * LENGTH_MAX]; /* as it must be */
    uint64_t size;
    uint8_t got[2 * LENGTH_MAX];
    struct capstan_request *writing; /* the reader's own, or NULL */
    uint64_t from, to;               /* where that may have written or not */
};

static uint64_t leases, awaited, nresident;

static enum fault {
    SOUND,
    NO_WAIT,     /* changes do not wait for leases */
    NO_VERSIONS, /* they leave the version as it is */
    NO_DROP,     /* a session keeps its blocks when it writes */
    OLD_END,     /* a block answers for the end of the file, which may have grown */
    FAULTS,
} fault;

/* With the linker's --wrap, calls from other files go to __wrap_NAME. */
#define WRAP(name) typeof(name) __real_##name, __wrap_##name

WRAP(read_leases_await);
WRAP(versions_drop);
WRAP(readahead_drop);
WRAP(blocks_read);

uint64_t __wrap_read_leases_await(struct read_leases *table, uint64_t ino,
                                  enum lease_scope scope, uint64_t client,
                                  uint64_t now)
{
    return fault == NO_WAIT
               ? 0
               : __real_read_leases_await(table, ino, scope, client, now);
}

void __wrap_versions_drop(struct versions *versions, uint64_t ino, uint64_t holder)
{
    if (fault != NO_VERSIONS)
        __real_versions_drop(versions, ino, holder);
}

void __wrap_readahead_drop(struct capstan_session *session, uint64_t ino)
{
    if (fault != NO_DROP)
        __real_readahead_drop(session, ino);
}

/* True if blocks have this one byte, under leases. */
static bool has_byte(const struct capstan_request *request, uint64_t offset)
{
    struct capstan_request probe = *request;
    struct run run = {.offset = offset, .length = 1, .count = 1, .mem = request->runs->mem};

    probe.runs = &run;
    return __real_blocks_read(&probe) == BLOCKS_TAKEN;
}

enum blocks_answer __wrap_blocks_read(struct capstan_request *request)
{
    enum blocks_answer answer = __real_blocks_read(request);
    struct run *run = request->runs;
    uint64_t end = run->offset;

    if (fault != OLD_END || answer != BLOCKS_MISSED)
        return answer;
    while (end < run_end(run) && has_byte(request, end))
        end++;
    if (end == run->offset || !has_byte(request, end - 1) ||
        blocks_next(request->file, end - 1, 1) != UINT64_MAX ||
        blocks_next(request->file, end, 1) != UINT64_MAX)
        return answer;
    run->length = request->total = end - run->offset;
    return __real_blocks_read(request);
}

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

/* Extend the file by a hole, by allocation or by bytes. */
static void grow(struct play *p, unsigned who)
{
    uint64_t more = 1 + rng_below(&p->rng, 2ull * p->length);
    unsigned how = (unsigned)rng_below(&p->rng, 3);
    int rc = 0;

    if (p->size + more > sizeof(p->file))
        return;
    if (how == 0)
        rc = capstan_file_truncate(p->files[who], p->size + more);
    else if (how == 1)
        rc = capstan_file_allocate(p->files[who], p->size, more, 0);
    else
        write_at(p, who, p->size, more);
    require(p, rc == 0, "grow", rc);
    p->size += how < 2 ? more : 0;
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
    else if (rng_chance(&p->rng, 15))
        grow(p, who);
    else if (who == 0 && offset + n <= p->size)
        start_write(p, offset, n);
    else if (offset + n <= sizeof(p->file))
        write_at(p, who, offset, n);
}

static void read_at(struct play *p, uint64_t offset, size_t length)
{
    uint64_t left = offset < p->size ? p->size - offset : 0;
    size_t wanted = left < length ? left : length, done;
    int rc;

    memset(p->got, 0xa5, sizeof(p->got));
    rc = capstan_file_read(p->reader, offset, p->got, length, &done);
    require(p, rc == 0, "read", rc);
    require(p, done == wanted, "bytes read", (long long)done);
    for (uint64_t at = offset; at < offset + done; at++)
        require(p,
                p->got[at - offset] == p->file[at] ||
                    (at >= p->from && at < p->to),
                "an old byte at", (long long)at);
}

/* Read near a record, and perhaps a few bytes anywhere. */
static void read_near(struct play *p, uint64_t offset)
{
    read_at(p, offset + rng_below(&p->rng, p->length),
            1 + rng_below(&p->rng, 2ull * p->length));
    if (rng_chance(&p->rng, 20))
        read_at(p, rng_below(&p->rng, p->size + 100), 1 + rng_below(&p->rng, 600));
}

/* Read up to the end of the file and across it, while it grows. */
static void follow(struct play *p)
{
    for (uint64_t back = 12; back > 0; back--)
        read_at(p, p->size - (back * 50 < p->size ? back * 50 : 0), 40 + back);
    for (unsigned i = 0; i < 3; i++) {
        uint64_t last = p->size - (p->size > 0);

        grow(p, 1 + (unsigned)rng_below(&p->rng, CLIENTS - 1));
        read_at(p, last, 2 * p->length);
    }
}

/* Read a crop of three planes. Now and then it has fewer rows than the last. */
static void read_crop(struct play *p, uint64_t offset)
{
    unsigned nrows = rng_chance(&p->rng, 5) ? 3 : 5;

    for (unsigned plane = 0; plane < 3; plane++)
        for (unsigned row = 0; row < nrows; row++)
            read_at(p, offset + (plane * 7ull + row) * (p->stride / 3 + 2),
                    p->length / 3 + 1);
}

/* Most passes are left in peace for long enough that leases are given. */
static void pass(struct play *p, unsigned percent)
{
    enum { BY_RECORDS, BY_STREAM, BY_CROPS, SCATTERED } how = rng_below(&p->rng, 4);

    read_at(p, 0, 8);
    for (unsigned i = 0; i < RECORDS; i++) {
        uint64_t offset = how < BY_CROPS ? (uint64_t)i * p->stride
                                         : rng_below(&p->rng, p->size + 1);

        if (how == BY_RECORDS)
            read_at(p, offset, p->length);
        else if (how != BY_CROPS)
            read_near(p, offset);
        else if (i % 4 == 0)
            read_crop(p, offset);
        nresident += p->reader->nresident > 0;
        if (rng_chance(&p->rng, percent))
            disturb(p, offset);
        if (rng_chance(&p->rng, 20))
            end_write(p);
        if (p->writing == NULL && rng_chance(&p->rng, 3))
            sim_run(&p->sim, rng_chance(&p->rng, 70)
                                 ? rng_below(&p->rng, 2 * PROTO_LEASE_NS)
                                 : NS_PER_SEC + PROTO_LEASE_NS);
    }
    end_write(p);
    sim_run(&p->sim, rng_below(&p->rng, 2500) * NS_PER_MS);
    follow(p);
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
    require(p,
            capstan_file_open(p->sim.clients[0], "/f",
                              CAPSTAN_OPEN_READ |
                                  (p->seed % 3 != 0 ? CAPSTAN_OPEN_AHEAD : 0),
                              NULL, &p->reader) == 0,
            "open to read", 0);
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
    require(&p, capstan_file_close(&p.reader) == 0, "close", 0);
    sim_fini(&p.sim);
}

/* True if a child with this fault fails within these seeds. */
static bool finds(enum fault planted, uint64_t count)
{
    int status;

    fflush(stdout);
    if (fork() == 0) {
        fault = planted;
        for (uint64_t seed = 1; seed <= count; seed++)
            play(seed);
        _exit(0);
    }
    return wait(&status) > 0 && WIFEXITED(status) && WEXITSTATUS(status) == 1;
}

int main(int argc, char **argv)
{
    uint64_t seed = argc > 1 ? strtoull(argv[1], NULL, 10) : unit_seed();
    uint64_t usual = UNIT_IS_ASAN ? 5 : 20;
    uint64_t count = argc > 2 ? strtoull(argv[2], NULL, 10) : usual;

    for (uint64_t i = 0; i < count; i++)
        play(seed + i);
    printf("seeds %llu to %llu: %llu leases, %llu awaited, %llu reads beside "
           "resident blocks\n",
           (unsigned long long)seed, (unsigned long long)(seed + count - 1),
           (unsigned long long)leases, (unsigned long long)awaited,
           (unsigned long long)nresident);
    for (enum fault planted = NO_WAIT; argc == 1 && planted < FAULTS; planted++)
        if (!finds(planted, 40)) {
            fprintf(stderr, "test_readahead: fault %d is not found\n", planted);
            return 1;
        }
    if (leases > 0 && awaited > 0 && (nresident > 0 || count < 20))
        return 0;
    fprintf(stderr,
            "test_readahead: nothing was read ahead, or no write met it\n");
    return 1;
}
