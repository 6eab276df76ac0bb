/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Copies of names after restarts, promotions, failed commits and damaged parts.
 */
#include "tests/server/copies/names_copies_fixture.h"

/* Past the wire. */
static int apply_bytes(struct copy *copy, const uint8_t *bytes, size_t len)
{
    deliver(copy, bytes, len);
    while (copy->is_sent)
        names_apply_poll(copy->apply);
    copy->is_answered = false;
    return copy->rc;
}

static int result_of(unsigned name)
{
    struct probe *probe = submit(name, true);

    while (probe->is_busy)
        turn();
    return probe->op.rc;
}

static void restart(unsigned whole)
{
    stop();
    start(whole);
}

static void wait_for_answer(unsigned i)
{
    while (!copies[i].is_answered)
        turn();
}

/* As a cluster would: what its map calls in sync joins first. */
static void test_a_restarted_primary_knows_its_copies(void)
{
    bool has_lost;

    rng_init(&rng, unit_seed());
    set_up(3);
    work(300);
    settle();
    restart(3);
    wait_for_answer(0);
    CU_ASSERT_EQUAL(copies[0].rc, 0);
    settle();
    check_equal(&copies[0]); /* It dies with a batch that copy 1 does not have,
                                and may lose that too. */
    copies[1].is_stopped = true;
    submit(NNAMES, false);
    while (!copy_has(&copies[0], NNAMES))
        turn();
    CU_ASSERT(!copy_has(&copies[1], NNAMES));
    stop();
    has_lost = rng_chance(&rng, 50);
    if (has_lost)
        kv_mem_disk_power_loss(disk, rng_next(&rng));
    start(2);
    copies[1].is_stopped = false;
    wait_for_answer(1);
    CU_ASSERT(copies[1].rc == -ESTALE || (has_lost && copies[1].rc == 0));
    settle(); /* it is filled */
    check_equal(&copies[1]);
    tear_down();
}

static void test_a_store_that_was_without_copies_equals_none(void)
{
    rng_init(&rng, unit_seed());
    set_up(1);
    settle();
    stop();
    CU_ASSERT_EQUAL_FATAL(try_start(&kv_mem, (struct kv_config){.disk = disk}),
                          0); /* names_log is NULL */
    submit(1, false);
    while (names_exec->pending > 0)
        names_exec_poll(names_exec);
    restart(1);
    wait_for_answer(0);
    CU_ASSERT_EQUAL(copies[0].rc, -ESTALE);
    settle();
    check_equal(&copies[0]);
    tear_down();
}

static void swap_in(unsigned i)
{
    struct kv_mem_disk *old = disk;

    names_apply_close(&copies[i].apply);
    disk = copies[i].disk;
    copies[i].disk = old;
    open_copy(&copies[i]);
}

static void run_issue(struct names_op *op, struct names *names)
{
    op->rc = names_issue(names, (uint64_t *)(op + 1));
}

static void end_issue(struct names_op *op)
{
    (void)op;
}

static uint64_t issue(void)
{
    struct {
        struct names_op op;
        uint64_t ino;
    } step = {.op = {.run = run_issue, .done = end_issue, .is_write = true}};

    names_exec_submit(names_exec, &step.op);
    while (names_exec->pending > 0)
        turn();
    CU_ASSERT_EQUAL(step.op.rc, 0);
    return step.ino;
}

/* All machines lose power, and a backup leads: no number is issued twice. */
static void test_a_promoted_copy_goes_on(void)
{
    uint64_t last, next;

    rng_init(&rng, unit_seed());
    for (unsigned round = 0; round < 20; round++) {
        set_up(1);
        submit(1, false)->op.wants_sync = true;
        settle();
        restart(1);
        last = issue();
        stop();
        names_apply_close(&copies[0].apply);
        kv_mem_disk_power_loss(copies[0].disk, rng_next(&rng));
        open_copy(&copies[0]);
        swap_in(0);
        start(0);
        next = issue();
        CU_ASSERT(next > last);
        ndone = 0;
        CU_ASSERT_EQUAL(submit(1, true)->op.rc, 0);
        settle();
        join(0, true); /* the former primary */
        wait_for_answer(0);
        CU_ASSERT_EQUAL(copies[0].rc, -ESTALE);
        settle();
        check_equal(&copies[0]);
        tear_down();
    }
}

static void test_an_unfinished_copy_does_not_lead(void)
{
    struct names_part part;

    rng_init(&rng, unit_seed());
    set_up(1);
    work(1000);
    settle();
    leave(0);
    work(1000);
    join(0, false);
    CU_ASSERT_FATAL(names_log_next(names_log, 0, &part));
    CU_ASSERT_EQUAL(apply_bytes(&copies[0], part.bytes, part.len), 0);
    CU_ASSERT_FALSE(names_apply_is_whole(copies[0].apply));
    stop();
    swap_in(0);
    CU_ASSERT_EQUAL(try_start(&kv_mem, (struct kv_config){.disk = disk}),
                    -EINVAL);
    tear_down();
}

/* The same over the store of real servers, from an empty copy to a leader. */
static void test_a_copy_in_files_is_filled_and_promoted(void)
{
    char directory[256], first[300], second[300];

    rng_init(&rng, unit_seed());
    unit_tempdir_make(directory);
    snprintf(first, sizeof(first), "%s/first", directory);
    snprintf(second, sizeof(second), "%s/second", directory);
    set_up(0);
    stop();
    names_apply_close(&copies[0].apply);
    CU_ASSERT_EQUAL_FATAL(
        names_apply_open(&kv_rocksdb, &(struct kv_config){.directory = second},
                         driver == &names_inline, &copies[0].apply),
        0);
    CU_ASSERT_EQUAL_FATAL(names_log_create(++run_number, &names_log), 0);
    CU_ASSERT_EQUAL_FATAL(
        try_start(&kv_rocksdb, (struct kv_config){.directory = first}), 0);
    work(500);
    litter(&copies[0]);
    join(0, false);
    work(500);
    submit(NNAMES, false);
    settle();
    check_equal(&copies[0]);
    stop();
    names_apply_close(&copies[0].apply);
    CU_ASSERT_EQUAL_FATAL(
        try_start(&kv_rocksdb, (struct kv_config){.directory = second}), 0);
    open_copy(&copies[0]);
    CU_ASSERT_EQUAL(result_of(NNAMES), 0);
    tear_down();
    unit_tempdir_remove(directory);
}

/*
 * Commits that fail.
 */

/* They may have happened nevertheless. */
static void test_copies_get_what_a_failed_commit_left(void)
{
    rng_init(&rng, unit_seed());
    set_up(3);
    for (unsigned i = 0; i < 200; i++) {
        while (names_exec->pending > 0)
            turn(); /* the disk is its thread's */
        if (rng_chance(&rng, 50))
            kv_mem_disk_fault(disk, (int)rng_below(&rng, 4), EIO);
        else
            kv_mem_disk_lie(disk, (int)rng_below(&rng, 4), EIO);
        work(10);
    }
    while (names_exec->pending > 0)
        turn();
    kv_mem_disk_fault(disk, -1, 0);
    join(2, false);
    settle();
    submit(1, false); /* its transaction looks at what the last one left */
    settle();
    for (unsigned i = 0; i < NCOPIES; i++)
        check_equal(&copies[i]);
    tear_down();
}

/* The device comes back with less than it had, and copies have more. */
static void test_a_store_that_lost_changes_serves_no_more(void)
{
    unsigned nlost = 0;

    rng_init(&rng, unit_seed());
    for (unsigned round = 0; round < 10; round++) {
        set_up(1);
        for (unsigned i = 0; i < 5; i++) {
            submit(i, false);
            settle();
        }
        CU_ASSERT_EQUAL(result_of(4), 0);
        CU_ASSERT(!names_log_has_failed(names_log));
        kv_mem_disk_power_loss(disk, rng_next(&rng));
        kv_mem_disk_fault(disk, 0, EIO);
        submit(5, false);
        settle();
        CU_ASSERT(names_log_has_failed(names_log));
        if (result_of(4) != 0) {
            CU_ASSERT_EQUAL(result_of(0), -EIO);
            nlost++;
        }
        tear_down();
    }
    CU_ASSERT(nlost > 0);
}

/*
 * Parts that are none.
 */

/* The first part of a fill, which fits any store. */
static struct names_part first_part(void)
{
    struct names_part part;

    work(2000);
    copies[1].is_stopped = true;
    join(1, false);
    while (names_log_behind(names_log, 1) < 4000)
        work(1);
    CU_ASSERT_FATAL(names_log_next(names_log, 1, &part));
    return part;
}

static void test_a_damaged_part_changes_nothing(void)
{
    struct names_part part;
    struct dump before, after;
    uint8_t *bytes;

    rng_init(&rng, unit_seed());
    set_up(0);
    part = first_part();
    before = dump_of(copies[1].apply->exec->kv);
    bytes = malloc(part.len);
    CU_ASSERT_PTR_NOT_NULL_FATAL(bytes);
    for (unsigned i = 0; i < 500; i++) {
        memcpy(bytes, part.bytes, part.len);
        bytes[rng_below(&rng, part.len)] ^= (uint8_t)(1 + rng_below(&rng, 255));
        CU_ASSERT(apply_bytes(&copies[1], bytes, part.len) < 0);
        CU_ASSERT(
            apply_bytes(&copies[1], part.bytes, rng_below(&rng, part.len)) < 0);
    }
    after = dump_of(copies[1].apply->exec->kv);
    CU_ASSERT_EQUAL(before.len, after.len);
    CU_ASSERT_EQUAL(apply_bytes(&copies[1], part.bytes, part.len), 0);
    free(before.bytes);
    free(after.bytes);
    free(bytes);
    tear_down();
}

/* With a sum that is right: it is refused as a whole, or does what it says. */
static void test_a_malformed_part_does_no_harm(void)
{
    struct names_part part;
    struct part read;
    uint8_t *bytes;
    size_t len, at;
    unsigned nrefused = 0;

    rng_init(&rng, unit_seed());
    set_up(0);
    part = first_part();
    CU_ASSERT_EQUAL_FATAL(part_open(part.bytes, part.len, &read), 0);
    for (unsigned i = 0; i < 2000; i++) {
        len = rng_chance(&rng, 50)
                  ? part.len
                  : PART_HEAD_LEN + rng_below(&rng, part.len - PART_HEAD_LEN);
        bytes = malloc(len); /* exactly: a look behind it is found */
        CU_ASSERT_PTR_NOT_NULL_FATAL(bytes);
        memcpy(bytes, part.bytes, len);
        at = PART_HEAD_LEN +
             rng_below(&rng, len < 2000 ? len - PART_HEAD_LEN + 1 : 1900);
        if (at < len)
            bytes[at] = (uint8_t)rng_next(&rng);
        part_seal(bytes, len, &read.head);
        read.head.to.number++;
        if (apply_bytes(&copies[1], bytes, len) != 0) {
            CU_ASSERT_EQUAL(copies[1].rc, -ERR_PROTOCOL);
            nrefused++;
        }
        free(bytes);
    }
    CU_ASSERT(nrefused > 500);
    tear_down();
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_a_restarted_primary_knows_its_copies),
        UNIT_TEST(test_a_store_that_was_without_copies_equals_none),
        UNIT_TEST(test_a_promoted_copy_goes_on),
        UNIT_TEST(test_an_unfinished_copy_does_not_lead),
        UNIT_TEST(test_a_copy_in_files_is_filled_and_promoted),
        UNIT_TEST(test_copies_get_what_a_failed_commit_left),
        UNIT_TEST(test_a_store_that_lost_changes_serves_no_more),
        UNIT_TEST(test_a_damaged_part_changes_nothing),
        UNIT_TEST(test_a_malformed_part_does_no_harm),
    };
    int rc;

    driver = &names_inline;
    rc = UNIT_MAIN("restarts of names, inline", tests);
    driver = &names_threaded;
    return UNIT_MAIN("restarts of names, threaded", tests) | rc;
}
