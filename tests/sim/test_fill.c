/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The pace at which a copy is filled, in virtual time: at once while nobody
 * uses the target and while a client reads, and never faster than the
 * cluster's limit or the rate of repairs. A move is slower beside reads.
 * Each time the copy's device is lost, and a new one gets
 * everything.
 */
#include "sim/sim_cluster.h"

#include "capstan/file.h"
#include "capstan/upkeep.h"
#include "proto/records.h"
#include "server/copies/fills/fill_private.h"
#include "server/server.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define BYTES (8u << 20) /* half of them on each target */
#define STRIPE (1u << 20)
#define HOLE (40ull * STRIPE) /* more than is looked at at once */
#define GAP (64u << 10)
#define LIMIT_MIB 2u
#define BACKUP 2u /* the server with copy 1 of target 1 */
#define AWAIT_NS (60 * NS_PER_SEC)

static void require(bool is_so, const char *what, long long got)
{
    if (is_so)
        return;
    fprintf(stderr, "test_fill: %s (%lld)\n", what, got);
    exit(1);
}

/* A copy that replaces another is not counted. */
static bool is_whole(struct sim_cluster *sim)
{
    return sim_counter(sim, COUNTER_copies_in_sync) ==
               2 + cluster_lasting_copies(cluster_target(sim->cluster, 1)) &&
           sim_counter(sim, COUNTER_copies_lacking) == 0;
}

/* Time passes by itself, or by reads. */
static void go_on(struct sim_cluster *sim, struct capstan_file *file)
{
    char byte;
    size_t done;
    int rc;

    if (file == NULL) {
        sim_run(sim, 10000);
        return;
    }
    rc = capstan_file_read(file, 0, &byte, 1, &done);
    require(rc == 0 && done == 1, "read", rc);
}

/* The copy loses its device. @param file  read meanwhile, or NULL. @return from
 * the first of the file's bytes to the last. */
static uint64_t time_to_fill(struct sim_cluster *sim, struct capstan_file *file)
{
    uint64_t deadline = sim->clock.now_ns + AWAIT_NS;
    uint64_t before = sim_counter(sim, COUNTER_copied_bytes);
    uint64_t began = 0, ended = 0, copied;

    sim_device_loss(sim, BACKUP);
    do {
        go_on(sim, file);
        copied = sim_counter(sim, COUNTER_copied_bytes) - before;
        if (began == 0 && copied > STRIPE / 2)
            began = sim->clock.now_ns;
        if (ended == 0 && copied >= BYTES / 2)
            ended = sim->clock.now_ns;
    } while ((ended == 0 || !is_whole(sim)) && sim->clock.now_ns < deadline);
    require(ended != 0 && is_whole(sim), "the copy is never filled",
            (long long)copied);
    return ended - began;
}

static struct capstan_file *open_file(struct sim_cluster *sim, const char *name)
{
    struct capstan_file *file;
    int rc = capstan_file_open(sim->clients[0], name,
                               CAPSTAN_OPEN_READ | CAPSTAN_OPEN_WRITE |
                                   CAPSTAN_OPEN_CREATE,
                               NULL, &file);

    require(rc == 0, "open", rc);
    return file;
}

static void write_at(struct capstan_file *file, uint64_t offset,
                     const char *bytes, size_t n)
{
    size_t done;
    int rc = capstan_file_write(file, offset, bytes, n, &done);

    require(rc == 0 && done == n, "write", rc);
}

static void await_whole(struct sim_cluster *sim)
{
    uint64_t deadline = sim->clock.now_ns + AWAIT_NS;

    while (!is_whole(sim) && sim->clock.now_ns < deadline)
        sim_run(sim, NS_PER_MS);
    require(is_whole(sim), "copies are not in sync", 0);
}

static void test_pace(struct sim_cluster *sim, const char *bytes)
{
    struct capstan_file *file = open_file(sim, "/f");
    struct capstan_record rate = {
        CAPSTAN_TABLE_STATE, PROTO_RECORD_REPAIR_RATE, {LIMIT_MIB << 20}};
    struct cluster_target *copy =
        (struct cluster_target *)cluster_copy(sim->cluster, 1, 1);
    uint64_t alone, with_reads, moved, limited, rated;

    write_at(file, 0, bytes, BYTES);
    await_whole(sim);
    alone = time_to_fill(sim, NULL);
    with_reads = time_to_fill(sim, file);
    copy->replaces = 0;
    moved = time_to_fill(sim, file);
    copy->replaces = COPY_NONE;
    await_whole(sim);
    require(capstan_records_put(sim->clients[0], &rate, 1) == 0, "rate", 0);
    rated = time_to_fill(sim, NULL);
    rate.values[0] = 0;
    require(capstan_records_put(sim->clients[0], &rate, 1) == 0, "no rate", 0);
    sim->cluster->fill_mib_s = LIMIT_MIB;
    limited = time_to_fill(sim, NULL);
    sim->cluster->fill_mib_s = 0;
    printf("filled in %llu us, %llu us beside reads, %llu us with a limit\n",
           (unsigned long long)alone / 1000,
           (unsigned long long)with_reads / 1000,
           (unsigned long long)limited / 1000);
    require(with_reads < 2 * alone, "a repair waits for reads",
            (long long)with_reads);
    require(moved > 2 * alone, "a move does not wait for reads",
            (long long)moved);
    require(rated >= (BYTES / 2 / STRIPE - 2) * NS_PER_SEC / LIMIT_MIB,
            "a repair is faster than its rate", (long long)rated);
    /* What is under way at the beginning and at the end has no pause. */
    require(limited >= (BYTES / 2 / STRIPE - 2) * NS_PER_SEC / LIMIT_MIB,
            "it is faster than it may be", (long long)limited);
    require(capstan_file_close(&file) == 0, "close", 0);
}

static void require_equal(struct sim_cluster *sim)
{
    uint64_t ino;

    await_whole(sim);
    sim_run(sim, 10 * NS_PER_SEC); /* the sums are written */
    for (unsigned i = 0; i < 2; i++)
        require(obj_mem_disk_is_same(sim->servers[i].disk,
                                     sim->servers[i + 2].disk, &ino),
                "copies differ", i + 1);
}

/* A file that begins with a hole is overwritten with zeros while a copy of it
 * is away. That copy is not an empty one. */
static void test_zeros_replace_old_bytes(struct sim_cluster *sim,
                                         const char *bytes)
{
    static const char zeros[2 * STRIPE];
    struct capstan_file *file = open_file(sim, "/hole");

    write_at(file, HOLE, bytes, 2 * STRIPE);
    await_whole(sim);
    sim_freeze(sim, 1, 10 * NS_PER_SEC);
    write_at(file, HOLE, zeros, 2 * STRIPE);
    require(capstan_file_close(&file) == 0, "close", 0);
    sim_run(sim, 12 * NS_PER_SEC);
    require_equal(sim);
}

/* A file is cut while a copy of it is away, and grows by bytes with gaps before
 * that copy is back, while it is filled, and after. */
static void test_cut_bytes_stay_away(struct sim_cluster *sim, const char *bytes)
{
    struct capstan_file *file = open_file(sim, "/cut");

    write_at(file, 0, bytes, BYTES);
    await_whole(sim);
    sim->cluster->fill_mib_s = 1;
    sim_freeze(sim, 1, 5 * NS_PER_SEC);
    require(capstan_file_truncate(file, 0) == 0, "truncate", 0);
    for (uint64_t at = 0; at < BYTES; at += GAP) {
        write_at(file, at, bytes, 1);
        sim_run(sim, 100 * NS_PER_MS);
    }
    sim->cluster->fill_mib_s = 0;
    require(capstan_file_close(&file) == 0, "close", 0);
    require_equal(sim);
}

/* The peer of target 1, if its fill has begun the bytes of an object but not its
 * checksums. */
static struct peer *between_parts(struct sim_cluster *sim)
{
    struct copies *copies = sim->servers[0].target->copies;
    struct peer *peer = copies_nth_peer(copies, 0);

    return peer->fill != NULL && peer->fill->part == 1 ? peer : NULL;
}

/* A lane is put off, as after a failed change, in the middle of its object. */
static void test_next_object_is_whole(struct sim_cluster *sim,
                                      const char *bytes)
{
    uint64_t deadline = sim->clock.now_ns + AWAIT_NS;
    struct peer *peer;
    char name[16];

    for (unsigned i = 0; i < 40; i++) {
        struct capstan_file *file;

        snprintf(name, sizeof(name), "/small%u", i);
        file = open_file(sim, name);
        write_at(file, 0, bytes, 100);
        require(capstan_file_close(&file) == 0, "close", 0);
    }
    require_equal(sim);
    sim_device_loss(sim, BACKUP);
    while ((peer = between_parts(sim)) == NULL && sim->clock.now_ns < deadline)
        net_sim_step(sim->fabric, deadline);
    require(peer != NULL, "the fill never rests within an object", 0);
    peer_miss(peer, lane_of(peer->fill->inos[peer->fill->next]));
    require_equal(sim);
}

/* Write while the nth operation of each serving copy's device fails. */
static int write_failing(struct sim_cluster *sim, struct capstan_file *file,
                         uint64_t offset, const char *bytes, int nth)
{
    size_t done;
    int rc;

    for (unsigned i = 0; i < sim->nservers; i++)
        if (sim->servers[i].target->copies != NULL)
            obj_mem_disk_fault(sim->servers[i].disk, nth, ENOSPC);
    rc = capstan_file_write(file, offset, bytes, GAP, &done);
    for (unsigned i = 0; i < sim->nservers; i++)
        obj_mem_disk_fault(sim->servers[i].disk, -1, 0);
    return rc;
}

/* A write fails on the serving copy, and the other one has made it. That one is
 * set back: its bytes do not count as lost here, also of a new file. */
static void test_copy_ahead_is_set_back(struct sim_cluster *sim,
                                        const char *bytes)
{
    static char got[2 * GAP];
    unsigned nahead = 0;

    for (int i = 0; i < 12; i++) {
        const size_t before = i % 2 * GAP;
        uint64_t terms = sim_view(sim, 1).term + sim_view(sim, 2).term, copied;
        struct capstan_file *file;
        char name[16];
        size_t done;
        int rc;

        snprintf(name, sizeof(name), "/ahead%d", i);
        file = open_file(sim, name);
        write_at(file, 0, bytes, before);
        require_equal(sim);
        copied = sim_counter(sim, COUNTER_copied_bytes);
        rc = write_failing(sim, file, before / 2, bytes + GAP, i / 2);
        nahead +=
            rc != 0 && sim_counter(sim, COUNTER_copied_bytes) - copied >= GAP;
        require(capstan_file_read(file, 0, got, sizeof(got), &done) == 0,
                "read", i);
        require(rc == 0 || (done == before && memcmp(got, bytes, done) == 0),
                "bytes of a failed write", i);
        require(capstan_file_close(&file) == 0, "close", i);
        require_equal(sim);
        require(terms == sim_view(sim, 1).term + sim_view(sim, 2).term,
                "another copy has taken over", i);
    }
    require(nahead > 0, "no copy was ever ahead", 0);
}

/* The primary cannot read its names. It tries again with each beacon, and not
 * with each round trip, and does not log each try. */
static void test_failed_fill_pauses(struct sim_cluster *sim)
{
    const uint64_t for_ns = 10 * NS_PER_SEC;
    const struct copies *copies;
    FILE *log = tmpfile();
    int saved = dup(STDERR_FILENO), nlogged = 0;
    char line[1024];
    uint64_t tries;

    sim_stop(sim, 0); /* so that its log does not reach back to no names */
    sim_run(sim, for_ns);
    await_whole(sim);
    copies = sim->servers[0].target->copies;
    tries = copies->nfaults;
    kv_mem_disk_each_fault(sim->servers[0].names, EIO);
    require(log != NULL && dup2(fileno(log), STDERR_FILENO) >= 0, "no log", 0);
    sim_device_loss(sim, BACKUP);
    sim_run(sim, for_ns);
    dup2(saved, STDERR_FILENO);
    close(saved);
    for (rewind(log); fgets(line, sizeof(line), log) != NULL;
         fputs(line, stderr))
        nlogged++;
    fclose(log);
    require(nlogged <= 6, "each try of a failed fill is logged", nlogged);
    tries = copies->nfaults - tries;
    kv_mem_disk_each_fault(sim->servers[0].names, 0);
    require(tries > 2, "a failed fill is not tried again", (long long)tries);
    require(tries <= for_ns / COPY_BEACON_NS + 2, "a failed fill has no pause",
            (long long)tries);
    require_equal(sim);
}

int main(void)
{
    static struct sim_cluster sim;
    static char bytes[BYTES];
    const struct sim_config config = {.seed = 1,
                                      .has_wrong_clocks = true,
                                      .ntargets = 2,
                                      .ncopies = 2,
                                      .nclients = 1,
                                      .stripe_size = STRIPE,
                                      .delay_ns = 50000,
                                      .timeout_ms = 600000};

    for (size_t i = 0; i < BYTES; i++)
        bytes[i] = (char)(i / 4096 % 255 + 1);
    sim_init(&sim, &config);
    test_pace(&sim, bytes);
    test_zeros_replace_old_bytes(&sim, bytes);
    test_cut_bytes_stay_away(&sim, bytes);
    test_next_object_is_whole(&sim, bytes);
    test_failed_fill_pauses(&sim);
    test_copy_ahead_is_set_back(&sim, bytes);
    sim_fini(&sim);
    return 0;
}
