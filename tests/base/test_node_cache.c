/* SPDX-License-Identifier: BSD-3-Clause */
/* A read of the node cache gives the file's bytes or fails, whatever befalls the cache. */
#include "base/node_cache.c"

#include "tests/base/unit.h"

constexpr uint64_t CLUSTER = 7;
constexpr size_t FILES = 5;
constexpr size_t FILE_MAX = 600000;
static const struct node_cache_entry files[FILES] = {
    {11, .size = 1},
    {12, .size = BLOCK},
    {13, .size = 3 * BLOCK},
    {14, .size = 3 * BLOCK + 5},
    {15, .size = FILE_MAX}};
static char bytes[FILES][FILE_MAX], got[FILE_MAX + 1], top[256], path[PATH_MAX];
static struct node_cache *filler, *reader;
static struct rng rng;

static void begin(void)
{
    unit_tempdir_make(top);
    node_cache_path(top, path);
    CU_ASSERT_EQUAL(node_cache_open(path, false, &reader), -ENOENT);
    CU_ASSERT_EQUAL_FATAL(node_cache_open(path, true, &filler), 0);
    CU_ASSERT_EQUAL_FATAL(node_cache_open(path, false, &reader), 0);
    CU_ASSERT_PTR_NULL(node_cache_find(reader, CLUSTER, 11, 1));
    CU_ASSERT_EQUAL_FATAL(node_cache_lay_out(filler, CLUSTER, files, FILES), 0);
}

static void end(void)
{
    node_cache_close(&reader);
    node_cache_close(&filler);
    unit_tempdir_remove(top);
}

static void append(size_t i, uint64_t most)
{
    struct node_cache_entry *entry = &filler->entries[i];

    CU_ASSERT_EQUAL(node_cache_append(filler, entry, bytes[i] + entry->cached,
                                      least(most, entry->size - entry->cached)),
                    0);
}

static int read_checked(size_t i, uint64_t offset, uint64_t length,
                        bool is_summed)
{
    uint32_t sum = crc32c(0, bytes[i] + offset, length);
    const struct node_cache_piece piece = {
        node_cache_find(reader, CLUSTER, files[i].ino, files[i].size),
        offset,
        length,
        got,
        is_summed ? &sum : nullptr,
        length};
    int rc;

    got[length] = '!';
    if ((rc = node_cache_read(reader, &piece, false)) == -EAGAIN)
        rc = node_cache_read(reader, &piece, true);
    CU_ASSERT(rc == -ENODATA ||
              (rc == 0 && memcmp(got, bytes[i] + offset, length) == 0));
    CU_ASSERT_EQUAL(got[length], '!');
    return rc;
}

static void test_reads_find_what_was_appended_until_a_cut(void)
{
    begin();
    for (unsigned step = 0; step < 4000; step++) {
        size_t i = rng_below(&rng, FILES);
        uint64_t offset = rng_below(&rng, files[i].size);
        uint64_t length = 1 + (rng_below(&rng, files[i].size - offset) >>
                               rng_below(&rng, 3) * 5);

        if (rng_chance(&rng, 20))
            append(i, BLOCK * (1 + rng_below(&rng, 40)));
        if (rng_chance(&rng, 1))
            node_cache_cut(filler);
        if (rng_chance(&rng, 1) && fdatasync(filler->fd) == 0)
            posix_fadvise(filler->fd, 0, 0, POSIX_FADV_DONTNEED);
        CU_ASSERT_EQUAL(
            read_checked(i, offset, length, rng_chance(&rng, 30)),
            offset + length <= filler->entries[i].cached ? 0 : -ENODATA);
    }
    end();
}

static void test_damaged_foreign_and_missing_bytes_are_refused(void)
{
    begin();
    for (size_t i = 0; i < FILES; i++)
        append(i, FILE_MAX);
    CU_ASSERT_PTR_NULL(node_cache_find(reader, CLUSTER, 13, 3 * BLOCK + 1));
    CU_ASSERT_PTR_NULL(node_cache_find(reader, CLUSTER, 16, 1));
    CU_ASSERT_PTR_NULL(node_cache_find(reader, CLUSTER + 1, 11, 1));
    for (int is_summed = 0; is_summed < 2; is_summed++) {
        char flipped = (char)~bytes[4][300000];

        CU_ASSERT_EQUAL(pwrite(filler->fd, &flipped, 1,
                               place_of(filler, &filler->entries[4], 300000)),
                        1);
        CU_ASSERT_EQUAL(read_checked(4, 299999, 2, is_summed), -ENODATA);
        CU_ASSERT_EQUAL(read_checked(4, 0, FILE_MAX, is_summed), -ENODATA);
        CU_ASSERT_EQUAL(read_checked(4, 0, 200000, is_summed), 0);
    }
    filler->entries[2].first_block = filler->entries[3].first_block;
    CU_ASSERT_EQUAL(read_checked(2, 0, 10, false), -ENODATA);
    filler->entries[2].first_block = UINT64_MAX;
    CU_ASSERT_PTR_NULL(node_cache_find(reader, CLUSTER, 13, 3 * BLOCK));
    /* A reader has found the entry before a cut, and the filler has gone on elsewhere. */
    node_cache_cut(filler);
    filler->entries[3].cached = files[3].size;
    CU_ASSERT_EQUAL(read_checked(3, 0, 10, false), -ENODATA);
    append(4, FILE_MAX);
    CU_ASSERT_EQUAL(read_checked(3, 0, 10, false), -ENODATA);
    end();
}

static void test_only_the_owner_uses_a_cache(void)
{
    struct node_cache *other = nullptr;
    struct stat st;

    begin();
    CU_ASSERT(stat(path, &st) == 0 && (st.st_mode & 077) == 0);
    if (chown(path, geteuid() + 1, (gid_t)-1) == 0)
        CU_ASSERT_NOT_EQUAL(node_cache_open(path, false, &other), 0);
    end();
}

int main(void)
{
    const struct unit_test tests[] = {
        UNIT_TEST(test_reads_find_what_was_appended_until_a_cut),
        UNIT_TEST(test_damaged_foreign_and_missing_bytes_are_refused),
        UNIT_TEST(test_only_the_owner_uses_a_cache),
    };

    rng_init(&rng, unit_seed());
    for (size_t i = 0; i < sizeof(bytes); i++)
        bytes[i / FILE_MAX][i % FILE_MAX] = (char)rng_next(&rng);
    return UNIT_MAIN("node_cache", tests);
}
