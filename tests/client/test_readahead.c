/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Reading ahead, against scripted servers that tell no versions, give every lease
 * and hold nobody to it: so what is old is seen to be old by the client alone.
 */
#include "tests/base/unit.h"
#include "tests/client/io_kit.h"

#include <string.h>

#define RECORD 700u
#define RECORDS 3000u
#define BYTES (RECORD * RECORDS)

static uint8_t in[BYTES], out[RECORD];

/* A file that is full, and open. */
static struct fake *start_full(unsigned ntargets,
                               struct capstan_file **file_out)
{
    struct fake *fake = start(ntargets, file_out);

    fill(in, sizeof(in), 1);
    write_all(*file_out, 0, in, sizeof(in));
    fake_count_anew(fake);
    return fake;
}

/* @return whether record i was read as `in` has it. */
static bool reads_right(struct capstan_file *file, unsigned i)
{
    return read_some(file, (uint64_t)i * RECORD, out, RECORD) == RECORD &&
           memcmp(out, in + (size_t)i * RECORD, RECORD) == 0;
}

static unsigned count_right(struct capstan_file *file, unsigned from,
                            unsigned to)
{
    unsigned n = 0;

    for (unsigned i = from; i < to; i++)
        n += reads_right(file, i);
    return n;
}

static void pass_time(struct fake *fake, uint64_t ns)
{
    clock_virtual_set(&fake->clock, fake->clock.now_ns + ns);
}

static void test_records_come_ahead(void)
{
    struct capstan_file *file;
    struct fake *fake = start_full(3, &file);

    CU_ASSERT_EQUAL(count_right(file, 0, RECORDS), RECORDS);
    CU_ASSERT(fake->served[PROTO_OP_read] < RECORDS / 10);
    CU_ASSERT_EQUAL(read_some(file, BYTES, out, RECORD), 0);
    CU_ASSERT_EQUAL(read_some(file, BYTES - 5, out, RECORD), 5);
    finish(fake, &file);
}

static void test_with_gaps_and_from_the_middle(void)
{
    struct capstan_file *file;
    struct fake *fake = start_full(3, &file);
    unsigned nright = 0;

    for (unsigned i = 1000; i < RECORDS; i += 7)
        nright += reads_right(file, i);
    CU_ASSERT_EQUAL(nright, (RECORDS - 1000 + 6) / 7);
    CU_ASSERT(fake->served[PROTO_OP_read] < nright);
    finish(fake, &file);
}

static void test_nothing_comes_ahead_without_a_pattern(void)
{
    struct capstan_file *file;
    struct fake *fake = start_full(1, &file);
    unsigned nright = 0;

    for (unsigned i = 0; i < 100; i++)
        nright += reads_right(file, i * i % 97);
    CU_ASSERT_EQUAL(nright, 100);
    CU_ASSERT_EQUAL(fake->served[PROTO_OP_read], 100);
    finish(fake, &file);
}

static void test_what_is_too_old_is_read_again(void)
{
    struct capstan_file *file;
    struct fake *fake = start_full(2, &file);
    uint64_t next = 100 * RECORD;

    CU_ASSERT_EQUAL(count_right(file, 0, 100), 100);
    pass_time(fake, PROTO_LEASE_NS);
    in[next] ^= 0xff;
    fake_poke(fake, fake_find(fake, INO_ROOT, "f"), next, in[next]);
    CU_ASSERT(reads_right(file, 100));
    finish(fake, &file);
}

static void test_own_writes_are_seen(void)
{
    struct capstan_file *file;
    struct fake *fake = start_full(2, &file);

    CU_ASSERT_EQUAL(count_right(file, 0, 100), 100);
    fill(in + 100 * RECORD, RECORD, 77);
    write_all(file, 100 * RECORD, in + 100 * RECORD, RECORD);
    CU_ASSERT_EQUAL(count_right(file, 100, 200), 100);
    CU_ASSERT_EQUAL(capstan_file_truncate(file, 201 * RECORD - 1), 0);
    CU_ASSERT(reads_right(file, 199));
    CU_ASSERT_EQUAL(read_some(file, 200 * RECORD, out, RECORD), RECORD - 1);
    finish(fake, &file);
}

/* The server is busy, and the write goes out again later: what was read ahead
 * meanwhile would be what it changes. */
static void test_nothing_comes_ahead_during_a_write(void)
{
    struct capstan_request *write;
    struct capstan_file *file;
    struct fake *fake = start_full(1, &file);
    struct capstan_run run = {.length = BYTES, .count = 1, .memory = in};
    unsigned i = 0;
    bool is_done = false;
    uint64_t bytes;

    fake->fail_opcode = PROTO_OP_write;
    fake->fail_rc = -ERR_BUSY;
    fake->fail_count = 1;
    fill(in, sizeof(in), 78);
    CU_ASSERT_EQUAL(capstan_file_writev_start(file, &run, 1, &write), 0);
    for (; !is_done && i < RECORDS - 1; i++) {
        read_some(file, (uint64_t)i * RECORD, out, RECORD);
        pass_time(fake, 20 * NS_PER_US);
        CU_ASSERT_EQUAL(capstan_request_test(&write, &is_done, &bytes), 0);
    }
    CU_ASSERT(is_done && i > 50);
    CU_ASSERT_EQUAL(fake->served[PROTO_OP_read], i);
    CU_ASSERT(reads_right(file, i));
    finish(fake, &file);
}

/* Half of what is read ahead is on a server that does not answer. */
static void test_a_silent_server_holds_up_its_own_bytes_only(void)
{
    struct capstan_file *file;
    struct fake *fake = start_full(2, &file);
    unsigned per_stripe = STRIPE / RECORD, first = 2 * per_stripe + 2;
    uint64_t began;

    CU_ASSERT_EQUAL(capstan_file_sync(file), 0);
    began = fake->clock.now_ns;
    fake->targets[1].is_silent = true;
    CU_ASSERT_EQUAL(count_right(file, first, first + 4), 4);
    CU_ASSERT(fake->clock.now_ns - began < 2 * PROTO_LEASE_NS);
    CU_ASSERT_EQUAL(capstan_file_close(&file), 0);
    CU_ASSERT(fake->clock.now_ns - began < 2 * NS_PER_SEC);
    fake_destroy(fake);
}

static void test_a_session_ends_with_records_under_way(void)
{
    struct capstan_file *file;
    struct fake *fake = start_full(2, &file);

    fake->targets[1].is_silent = true;
    CU_ASSERT_EQUAL(count_right(file, 0, 4), 4);
    fake_destroy(fake); /* closes the session, and with it the file */
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_records_come_ahead),
        UNIT_TEST(test_with_gaps_and_from_the_middle),
        UNIT_TEST(test_nothing_comes_ahead_without_a_pattern),
        UNIT_TEST(test_what_is_too_old_is_read_again),
        UNIT_TEST(test_own_writes_are_seen),
        UNIT_TEST(test_nothing_comes_ahead_during_a_write),
        UNIT_TEST(test_a_silent_server_holds_up_its_own_bytes_only),
        UNIT_TEST(test_a_session_ends_with_records_under_way),
    };

    return UNIT_MAIN("client/readahead", tests);
}
