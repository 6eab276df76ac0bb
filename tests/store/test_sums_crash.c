/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Kills, losses of power and orderly ends of a checked store, from a seed.
 *
 *     test_sums_crash [SEED [COUNT [REMOUNT]]]   seeds SEED .. SEED + COUNT - 1
 *
 * With REMOUNT, TMPDIR is the root of a file system that only this test uses. It
 * is shut down without a flush, and that shell command brings it back.
 */
#include "base/err.h"
#include "base/number.h"
#include "store/files/verbs.h"
#include "tests/store/sums_kit.h"

#include <fcntl.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

#define CRASH_SEEDS 300
#define CRASH_OBJECTS 5
#define DISK_BYTES                                                             \
    300000 /* of an object: enough to be read past the page cache */
#define SHUTDOWN _IOR('X', 125, uint32_t) /* of ext4 and XFS */
#define SHUTDOWN_NO_FLUSH 2

static size_t crash_bytes = 60000;
static const char *remount; /* NULL: the disk is simulated */
static unsigned ndirect;    /* objects that were read past the page cache */

/*
 * Crashes: operations at random, then a kill, a loss of power or an orderly
 * end. What is read then has no mismatch, and bytes that were not touched
 * since they were durable are as they were.
 */

struct victim {
    char bytes[DISK_BYTES];
    char is_sure[DISK_BYTES]; /* durable, whatever comes */
    uint64_t size;
    bool is_size_sure;
};

static uint64_t crash_ino; /* of the first; no number is ever used again */
static struct victim victims[CRASH_OBJECTS];
static char scratch[DISK_BYTES];

static void require(bool is_so, uint64_t seed, const char *what)
{
    if (is_so)
        return;
    fprintf(stderr, "seed %llu: %s\n", (unsigned long long)seed, what);
    exit(EXIT_FAILURE);
}

/* New bytes, somewhere. @return how many. */
static size_t change(struct victim *v, struct rng *rng, uint64_t *at_out)
{
    uint64_t at = rng_below(rng, crash_bytes);
    size_t n = 1 + rng_below(rng, rng_chance(rng, 60) ? 900 : crash_bytes);

    if (n > crash_bytes - at)
        n = crash_bytes - at;
    random_bytes(rng, v->bytes + at, n);
    memset(v->is_sure + at, 0, n);
    if (at + n > v->size) {
        v->size = at + n;
        v->is_size_sure = false;
    }
    *at_out = at;
    return n;
}

static void crash_write(struct obj_store *store, struct rng *rng, unsigned i)
{
    struct victim *v = &victims[i];
    uint64_t at;
    size_t n = change(v, rng, &at);

    require(do_io(store, OBJ_WRITE, crash_ino + i, at, v->bytes + at, n) ==
                (int64_t)n,
            0, "write");
}

static void all_is_sure(struct victim *v)
{
    memset(v->is_sure, 1, crash_bytes);
    v->is_size_sure = true;
}

static void note_end(struct obj_io *io)
{
    (void)io;
}

/* A write, a sync and a write, all there at once: what was written before is
 * durable then, and the second write may end behind the sync. */
static void crash_sync_between(struct obj_store *store, struct rng *rng,
                               unsigned i)
{
    struct victim *v = &victims[i];
    struct obj_io ios[3] = {{.verb = OBJ_WRITE, .memory = scratch},
                            {.verb = OBJ_SYNC},
                            {.verb = OBJ_WRITE}};

    all_is_sure(v);
    ios[0].length = change(v, rng, &ios[0].offset);
    memcpy(scratch, v->bytes + ios[0].offset, ios[0].length);
    ios[2].length = change(v, rng, &ios[2].offset);
    ios[2].memory = v->bytes + ios[2].offset;
    for (unsigned k = 0; k < 3; k++) {
        ios[k].ino = crash_ino + i;
        ios[k].done = note_end;
        obj_submit(store, &ios[k]);
    }
    drain_to(store, 0);
    for (unsigned k = 0; k < 3; k++)
        require(ios[k].result == (int64_t)ios[k].length, 0, "sync between");
}

/* Reads of an evicted object and writes, all there at once. Each read sees the
 * writes before it. */
static void crash_cold_reads(struct obj_store *store, struct rng *rng,
                             unsigned i)
{
    enum { IOS = 6, ROOM = (DISK_BYTES / 4096 + 2) * 4096 };
    static alignas(4096) char memory[IOS][ROOM], wanted[IOS][ROOM];
    struct victim *v = &victims[i];
    struct obj_io ios[IOS];
    uint64_t size = v->size;

    evict(crash_ino + i);
    for (unsigned k = 0; k < IOS; k++) {
        struct obj_io *io = &ios[k];

        *io = (struct obj_io){.ino = crash_ino + i, .done = note_end};
        io->verb = size > 0 && rng_chance(rng, 65) ? OBJ_READ : OBJ_WRITE;
        if (io->verb == OBJ_WRITE) {
            io->length = change(v, rng, &io->offset);
        } else {
            io->offset = rng_below(rng, size);
            io->length = least(1 + rng_below(rng, 50000), size - io->offset);
            io->has_margins = rng_chance(rng, 50);
            io->is_unchecked = rng_chance(rng, 50);
        }
        io->memory = memory[k] + io->offset % 4096;
        memcpy(wanted[k], v->bytes + io->offset, io->length);
        if (io->verb == OBJ_WRITE)
            memcpy(io->memory, wanted[k], io->length);
        obj_submit(store, io);
    }
    drain_to(store, 0);
    for (unsigned k = 0; k < IOS; k++)
        require(ios[k].result == (int64_t)ios[k].length &&
                    memcmp(ios[k].memory, wanted[k], ios[k].length) == 0,
                0, "reads beside writes");
}

static void crash_cut(struct obj_store *store, struct rng *rng, unsigned i)
{
    struct victim *v = &victims[i];
    uint64_t size = rng_below(rng, crash_bytes);
    uint64_t low = size < v->size ? size : v->size;

    require(do_io(store, OBJ_TRUNCATE, crash_ino + i, size, NULL, 0) == 0, 0,
            "cut");
    memset(v->bytes + low, 0, crash_bytes - low);
    memset(v->is_sure + low, 0, crash_bytes - low);
    v->size = size;
    v->is_size_sure = false;
}

static void crash_step(struct obj_store *store, struct rng *rng)
{
    unsigned i = (unsigned)rng_below(rng, CRASH_OBJECTS);
    struct victim *v = &victims[i];
    uint64_t what = rng_below(rng, remount != NULL ? 32 : 23);

    if (what < 11) {
        crash_write(store, rng, i);
    } else if (what < 13) {
        crash_cut(store, rng, i);
    } else if (what < 15) {
        require(do_io(store, OBJ_SYNC, crash_ino + i, 0, NULL, 0) == 0, 0,
                "sync");
        all_is_sure(v);
    } else if (what < 17) {
        crash_sync_between(store, rng, i);
    } else if (what < 20) {
        clock_virtual_set(&kit.now,
                          kit.now.now_ns + rng_below(rng, 3 * NS_PER_SEC));
        for (uint64_t n = rng_below(rng, 12); n > 0; n--)
            obj_poll(store);
    } else if (what >= 22) {
        crash_cold_reads(store, rng, i);
    } else {
        require(do_io(store, OBJ_READ, crash_ino + i, 0, scratch,
                      crash_bytes) == (int64_t)v->size,
                0, "read");
        require(memcmp(scratch, v->bytes, v->size) == 0, 0, "bytes");
    }
}

/* What is there now becomes the truth, if it may be the truth. */
static void crash_judge(struct obj_store *store, uint64_t seed, bool is_power)
{
    for (unsigned i = 0; i < CRASH_OBJECTS; i++) {
        struct victim *v = &victims[i];
        int64_t got;

        memset(scratch, 0, sizeof(scratch));
        got = do_io(store, OBJ_READ, crash_ino + i, 0, scratch, crash_bytes);
        if (got < 0)
            fprintf(stderr, "round of object %u: %s\n", i, err_text((int)got));
        require(got >= 0, seed, "a read fails");
        if (!is_power || v->is_size_sure)
            require(got == (int64_t)v->size, seed, "size");
        for (uint64_t at = 0; at < v->size && at < (uint64_t)got; at++)
            require((is_power && !v->is_sure[at]) ||
                        scratch[at] == v->bytes[at],
                    seed, "a byte that was durable");
        memcpy(v->bytes, scratch, crash_bytes);
        v->size = (uint64_t)got;
        if (is_power) /* nothing is left that could be lost */
            all_is_sure(v);
    }
    require(stats_of(store).mismatches == 0, seed, "a mismatch");
}

/* Count the objects that are open with O_DIRECT. */
static void count_direct(void)
{
    struct file_table *table = &((struct files_store *)kit.below)->table;

    for (unsigned i = 0; i < CRASH_OBJECTS; i++) {
        const struct file *file = file_table_find(table, crash_ino + i, 0);

        ndirect += file != NULL && file->direct_fd >= 0;
    }
}

static void cut_power(uint64_t seed)
{
    int fd = open(kit.directory, O_RDONLY);
    uint32_t how = SHUTDOWN_NO_FLUSH;
    struct stat own, outer;

    require(fstat(fd, &own) == 0 && fstatat(fd, "../..", &outer, 0) == 0 &&
                own.st_dev != outer.st_dev,
            seed, "TMPDIR is no mount point");
    require(ioctl(fd, SHUTDOWN, &how) == 0, seed, "shutdown");
    close(fd);
    require(system(remount) == 0, seed, remount);
}

static void crash_once(struct obj_mem_disk *disk, uint64_t seed)
{
    struct obj_store *store = fixture_open();
    struct rng rng;

    rng_init(&rng, seed);
    crash_ino += CRASH_OBJECTS;
    memset(victims, 0, sizeof(victims));
    for (unsigned round = 0; round < 4; round++) {
        uint64_t how = rng_below(&rng, 3);

        for (uint64_t n = rng_below(&rng, 40); n > 0; n--)
            crash_step(store, &rng);
        if (remount != NULL)
            count_direct();
        if (how == 0)
            end_orderly(store);
        else
            obj_close(store);
        if (how == 2 && remount != NULL)
            cut_power(seed);
        else if (how == 2)
            obj_mem_disk_power_loss(disk, rng_next(&rng));
        kit.machine += how == 2;
        store = fixture_open();
        crash_judge(store, seed, how == 2);
    }
    for (unsigned i = 0; i < CRASH_OBJECTS; i++)
        do_io(store, OBJ_DESTROY, crash_ino + i, 0, NULL, 0);
    obj_close(store);
}

static void crash_many(uint64_t first, uint64_t count)
{
    kit_below = &packs_over_mem;
    for (uint64_t seed = first; seed < first + count; seed++) {
        kit.packs = seed % 2; /* the sums have files, or slots */
        obj_fixture.config.queue = seed % 3 == 0 ? &queue_threads : NULL;
        crash_once(obj_fixture.config.disk, seed);
    }
    CU_ASSERT(remount == NULL || count < 10 || ndirect > 0);
}

static uint64_t crash_first, crash_count; /* from the command line, or 0 */

static void test_crashes_lose_nothing_durable(void)
{
    if (crash_count > 0)
        crash_many(crash_first, crash_count);
    else
        crash_many(unit_seed(), CRASH_SEEDS);
}

static void run_in_turn(struct obj_store *store, struct obj_io io)
{
    io.turn = 1;
    io.done = ended;
    obj_submit(store, &io);
    drain_to(store, 0);
    CU_ASSERT(io.result >= 0);
}

/* A reader that still has the removed file open would take a hole for zeros. */
static void test_removed_fetch_never_comes_back_readable(void)
{
    for (uint64_t seed = 1; seed <= 100 && remount == NULL; seed++) {
        struct obj_store *store = fixture_open();
        uint64_t ino = crash_ino += CRASH_OBJECTS;

        run_in_turn(store, (struct obj_io){.verb = OBJ_MARK,
                                           .ino = ino,
                                           .mark = OBJ_BEGIN_FETCH});
        run_in_turn(store, (struct obj_io){.verb = OBJ_WRITE,
                                           .ino = ino,
                                           .offset = 8192,
                                           .memory = scratch,
                                           .length = 8192});
        if (seed % 2 == 0) { /* the object is not loaded then */
            obj_close(store);
            store = fixture_open();
        }
        CU_ASSERT_EQUAL(do_io(store, OBJ_DESTROY, ino, 0, NULL, 0), 0);
        obj_close(store);
        obj_mem_disk_power_loss(obj_fixture.config.disk, seed);
        kit.machine++;
        store = fixture_open();
        CU_ASSERT(do_io(store, OBJ_READ, ino, 0, scratch, 100) <= 0);
        obj_close(store);
    }
}

int main(int argc, char **argv)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_crashes_lose_nothing_durable),
        UNIT_TEST(test_removed_fetch_never_comes_back_readable)};
    int rc;

    if (kit_init() != 0)
        return EXIT_FAILURE;
    if (argc > 1) {
        crash_first = strtoull(argv[1], NULL, 0);
        crash_count = argc > 2 ? strtoull(argv[2], NULL, 0) : 1;
    }
    if (argc > 3) {
        remount = argv[3];
        crash_bytes = DISK_BYTES;
        obj_fixture.driver = &over_files;
        obj_fixture.config.cache_bytes = 64u << 20;
    }
    rc = UNIT_MAIN("sums_crash", tests);
    kit_fini();
    return rc;
}
