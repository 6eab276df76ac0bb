/* SPDX-License-Identifier: BSD-3-Clause */
#include "base/textfile.h"

#include "base/format.h"
#include "base/mem.h"
#include "tests/base/unit.h"

#include <errno.h>
#include <sys/mman.h>
#include <unistd.h>

static void test_what_is_printed_is_read(void)
{
    int fd = memfd_create("text", 0), number = 0;
    const char *path = FORMATTED("/proc/self/fd/%d", fd);
    char text[4];

    CU_ASSERT_EQUAL(textfile_scan(path, "%d", &number), 0);
    CU_ASSERT_EQUAL(textfile_print(path, "%d\n", 12345), 0);
    CU_ASSERT_EQUAL(textfile_scan(path, "%d", &number), 1);
    CU_ASSERT_EQUAL(number, 12345);
    CU_ASSERT_EQUAL(textfile_read(path, text, sizeof(text)), 3);
    CU_ASSERT_STRING_EQUAL(text, "123");
    close(fd);
}

static void test_failures_have_their_cause(void)
{
    char text[] = "old";
    int number = 7;

    CU_ASSERT_EQUAL(textfile_read("/proc/none", text, sizeof(text)), -ENOENT);
    CU_ASSERT_STRING_EQUAL(text, "");
    CU_ASSERT_EQUAL(textfile_read("/", text, sizeof(text)), -EISDIR);
    CU_ASSERT_EQUAL(textfile_scan("/proc/none", "%d", &number), -ENOENT);
    CU_ASSERT_EQUAL(number, 7);
    CU_ASSERT_EQUAL(textfile_print("/", "x"), -EISDIR);
    CU_ASSERT_EQUAL(textfile_sync_name("/proc/none/name"), -ENOENT);
}

static void test_a_whole_file_is_read_up_to_its_limit(void)
{
    int fd = memfd_create("text", 0);
    char *text = NULL;

    CU_ASSERT_EQUAL_FATAL(pwrite(fd, "end", 3, 8189), 3);
    CU_ASSERT_EQUAL(textfile_read_all(fd, 8191, &text), -EFBIG);
    lseek(fd, 0, SEEK_SET);
    mem_fault_set(1);
    CU_ASSERT_EQUAL(textfile_read_all(fd, 8192, &text), -ENOMEM);
    CU_ASSERT_PTR_NULL(text);
    lseek(fd, 0, SEEK_SET);
    CU_ASSERT_EQUAL_FATAL(textfile_read_all(fd, 8192, &text), 8192);
    CU_ASSERT_STRING_EQUAL(text + 8189, "end");
    free(text);
    close(fd);
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_what_is_printed_is_read),
        UNIT_TEST(test_failures_have_their_cause),
        UNIT_TEST(test_a_whole_file_is_read_up_to_its_limit),
    };

    return UNIT_MAIN("base/textfile", tests);
}
