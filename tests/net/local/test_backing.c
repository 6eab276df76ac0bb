/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Which memory counts as a file's, with PROCMAP_QUERY and as without it.
 */
#include "base/unit.h"

static unsigned long query_number;
#define QUERY _IOWR('f', query_number, struct mapping)
#include "net/local/backing.c"

static bool has_file(const struct backing *backing, const char *at, size_t len)
{
    return backing_has_file(backing, (uintptr_t)at, (uintptr_t)at + len);
}

static char *map(char *at, size_t len, int flags, int fd)
{
    at = mmap(at, len, PROT_READ | PROT_WRITE, flags, fd, 0);
    CU_ASSERT_FATAL(at != MAP_FAILED);
    return at;
}

static void check_kinds(void)
{
    size_t page = (size_t)getpagesize(), half = 700 * page;
    char *all = map(NULL, 2 * half, MAP_PRIVATE | MAP_ANONYMOUS, -1);
    int fd = open("/bin/sh", O_RDONLY);
    volatile char *middle = all + half;
    struct backing backing;

    backing_open(&backing);
    CU_ASSERT_FALSE(has_file(&backing, all, 2 * half));
    memset(all, 1, 2 * half);
    CU_ASSERT_FALSE(has_file(&backing, all, 2 * half));
    map(all + half, page, MAP_FIXED | MAP_SHARED | MAP_ANONYMOUS, -1);
    CU_ASSERT_FALSE(has_file(&backing, all, 2 * half));

    map(all + half, page, MAP_FIXED | MAP_PRIVATE, fd);
    CU_ASSERT_TRUE(has_file(&backing, all, 2 * half));
    CU_ASSERT_NOT_EQUAL(*middle, 0); /* Linux can drop this page again */
    CU_ASSERT_TRUE(has_file(&backing, all + 1, half));
    CU_ASSERT_TRUE(has_file(&backing, all + half + page - 1, page));
    CU_ASSERT_FALSE(has_file(&backing, all, half));
    CU_ASSERT_FALSE(has_file(&backing, all + half + page, page));
    *middle = 1;
    CU_ASSERT_EQUAL(has_file(&backing, all, 2 * half),
                    access(PAGEMAP, R_OK) != 0);
    backing_close(&backing);
    munmap(all, 2 * half);
    close(fd);
}

static void test_files_are_found_by_queries(void)
{
    query_number = 17;
    check_kinds();
}

static void test_files_are_found_on_older_kernels(void)
{
    query_number = 255;
    check_kinds();
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_files_are_found_by_queries),
        UNIT_TEST(test_files_are_found_on_older_kernels),
    };

    return UNIT_MAIN("memory that files back", tests);
}
