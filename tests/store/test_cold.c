/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Which reads fill the page cache, as mincore(2) sees it, and how often a cold
 * read waits for the device.
 */
#include "store/files/verbs.h"

#include "tests/store/sums_kit.h"

#include <linux/magic.h>
#include <poll.h>
#include <string.h>
#include <sys/statfs.h>
#include <unistd.h>

#define MIB (1u << 20)
#define SAMPLE 14000u
#define SAMPLES 1201u /* a prime */
#define SIZE (SAMPLE * SAMPLES)

static char bytes[SIZE];
static bool has_cachestat = true, is_evicting;

static unsigned long reclaimed_before;

static unsigned long count_reclaimed(void)
{
    FILE *file = fopen("/proc/vmstat", "r");
    unsigned long count, sum = 0;
    char name[64];

    CU_ASSERT_PTR_NOT_NULL_FATAL(file);
    while (fscanf(file, "%63s %lu", name, &count) == 2)
        if (strncmp(name, "pgsteal", 7) == 0 || strncmp(name, "drop_", 5) == 0)
            sum += count;
    fclose(file);
    return sum;
}

/* The kernel may take pages out of its cache at any time. */
static bool has_reclaimed(void)
{
    if (count_reclaimed() == reclaimed_before)
        return false;
    puts("left out: a count of cached pages, as the kernel has reclaimed some");
    return true;
}

static struct obj_store *open_cold(uint64_t cache_bytes)
{
    struct obj_store *store;

    obj_fixture.config.cache_bytes = cache_bytes;
    reclaimed_before = count_reclaimed();
    store = fixture_open();
    ((struct files_store *)kit.below)->cold.has_cachestat = has_cachestat;
    evict(INO);
    return store;
}

/* Read all samples, every other one unchecked. @return cached_percent(). */
static unsigned epoch(struct obj_store *store, unsigned stride)
{
    char sample[SAMPLE] = "";

    for (unsigned i = 1; i <= SAMPLES; i++) {
        struct obj_io io = {.verb = OBJ_READ,
                            .ino = INO,
                            .offset = i * stride % SAMPLES * SAMPLE,
                            .length = SAMPLE,
                            .memory = sample,
                            .is_unchecked = i % 2 == 0,
                            .done = ended};

        obj_submit(store, &io);
        drain_to(store, 0);
        CU_ASSERT_FATAL(io.result == SAMPLE &&
                        memcmp(sample, bytes + io.offset, SAMPLE) == 0);
        if (is_evicting && i % 200 == 0)
            evict(INO);
    }
    return cached_percent(INO);
}

static void test_written_bytes_stay_cached(void)
{
    struct obj_store *store = open_cold(256 * MIB);
    struct rng rng;

    rng_init(&rng, unit_seed());
    random_bytes(&rng, bytes, SIZE);
    CU_ASSERT_EQUAL(do_io(store, OBJ_WRITE, INO, 0, bytes, SIZE), SIZE);
    CU_ASSERT_EQUAL(do_io(store, OBJ_SYNC, INO, 0, NULL, 0), 0);
    CU_ASSERT(epoch(store, 463) >= 95 || has_reclaimed());
    CU_ASSERT(((struct files_store *)kit.below)->cold.missed_bytes <
                  SIZE / 20 ||
              has_reclaimed());
    end_orderly(store);
}

static void test_the_second_epoch_fills_the_cache(void)
{
    struct obj_store *store = open_cold(256 * MIB);

    CU_ASSERT(epoch(store, 463) <= 5);
    CU_ASSERT(epoch(store, 317) >= 95 || has_reclaimed());
    end_orderly(store);
}

static void test_a_dataset_that_does_not_fit_stays_out(void)
{
    struct obj_store *store = open_cold(2 * MIB);

    epoch(store, 463);
    CU_ASSERT(epoch(store, 317) <= 50);
    end_orderly(store);
}

static void test_a_cache_that_keeps_nothing_is_not_filled(void)
{
    struct obj_store *store = open_cold(256 * MIB);

    is_evicting = true;
    epoch(store, 463);
    is_evicting = false;
    CU_ASSERT(epoch(store, 317) <= 50);
    CU_ASSERT(epoch(store, 463) >= 95 || has_reclaimed());
    end_orderly(store);
}

static void test_small_reads_in_order_are_cached(void)
{
    struct obj_store *store = open_cold(256 * MIB);

    CU_ASSERT(epoch(store, 1) >= 95 || has_reclaimed());
    end_orderly(store);
}

static void test_settings_force_either_way(void)
{
    struct obj_store *store = open_cold(0);

    CU_ASSERT(epoch(store, 463) >= 95 || has_reclaimed());
    end_orderly(store);
    obj_fixture.config.is_direct = true;
    store = open_cold(256 * MIB);
    epoch(store, 463);
    CU_ASSERT(epoch(store, 1) <= 5);
    end_orderly(store);
    obj_fixture.config.is_direct = false;
}

static int stand_still(struct obj_store *store)
{
    return 0;
}

static void queue_only(struct obj_store *store, struct obj_io *io)
{
    const struct obj_driver *held = store->driver;

    store->driver = &obj_files;
    obj_submit(store, io);
    store->driver = held;
}

static void test_sums_are_read_beside_the_data(void)
{
    const struct obj_driver held = {.submit = queue_only, .poll = stand_still};
    struct obj_store *store = open_cold(256 * MIB);
    char got[100];
    struct obj_io io = {.verb = OBJ_READ,
                        .ino = INO,
                        .offset = 5 * MIB,
                        .length = sizeof(got),
                        .memory = got,
                        .done = ended};

    CU_ASSERT_EQUAL(do_io(store, OBJ_READ, INO, 0, got, 1), 1);
    kit.below->driver = &held;
    obj_submit(store, &io);
    obj_poll(store);
    kit.below->driver = &obj_files;
    CU_ASSERT_EQUAL(obj_pending(kit.below), 2);
    drain_to(store, 0);
    CU_ASSERT(io.result == sizeof(got) &&
              memcmp(got, bytes + io.offset, sizeof(got)) == 0);
    end_orderly(store);
}

static void note_tag(void *tag_out, uint64_t tag, int result)
{
    *(uint64_t *)tag_out = tag;
}

/* The reads are of pipes, of which the last gets its byte first. */
static void test_threads_keep_64_reads_under_way(void)
{
    struct queue *queue;
    int pipes[64][2];
    char got[64] = "";

    CU_ASSERT_EQUAL_FATAL(queue_threads.create(64, NULL, 0, &queue), 0);
    for (unsigned i = 0; i < 64; i++) {
        CU_ASSERT_EQUAL_FATAL(pipe(pipes[i]), 0);
        queue_threads.add(queue, &(struct task){.kind = TASK_READ,
                                                .fd = pipes[i][0],
                                                .offset = UINT64_MAX,
                                                .length = 1,
                                                .memory = got + i,
                                                .tag = i});
    }
    queue_threads.send(queue);
    for (unsigned i = 64; i-- > 0;) {
        struct pollfd wait = {queue_threads.wait_fd(queue), POLLIN, 0};
        uint64_t tag = UINT64_MAX;

        CU_ASSERT_FATAL(write(pipes[i][1], "x", 1) == 1 &&
                        poll(&wait, 1, 120000) == 1);
        queue_threads.reap(queue, note_tag, &tag);
        CU_ASSERT_EQUAL(got[i], 'x');
        CU_ASSERT_EQUAL(tag, i);
        close(pipes[i][0]);
        close(pipes[i][1]);
    }
    queue_threads.destroy(queue);
}

static void test_the_same_without_io_uring_and_cachestat(void)
{
    obj_fixture.config.queue = &queue_threads;
    has_cachestat = false;
    test_the_second_epoch_fills_the_cache();
    test_a_cache_that_keeps_nothing_is_not_filled();
    test_written_bytes_stay_cached();
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_written_bytes_stay_cached),
        UNIT_TEST(test_the_second_epoch_fills_the_cache),
        UNIT_TEST(test_a_dataset_that_does_not_fit_stays_out),
        UNIT_TEST(test_a_cache_that_keeps_nothing_is_not_filled),
        UNIT_TEST(test_small_reads_in_order_are_cached),
        UNIT_TEST(test_settings_force_either_way),
        UNIT_TEST(test_sums_are_read_beside_the_data),
        UNIT_TEST(test_threads_keep_64_reads_under_way),
        UNIT_TEST(test_the_same_without_io_uring_and_cachestat),
    };
    struct statfs fs;
    int rc = 77;

    if (kit_init() != 0 || statfs(kit.directory, &fs) != 0)
        return EXIT_FAILURE;
    obj_fixture.driver = &over_files;
    if (fs.f_type == EXT4_SUPER_MAGIC || fs.f_type == XFS_SUPER_MAGIC)
        rc = UNIT_MAIN("cold reads", tests);
    else
        puts("skipped: TMPDIR is on neither ext4 nor XFS");
    kit_fini();
    return rc;
}
