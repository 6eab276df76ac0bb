/* SPDX-License-Identifier: BSD-3-Clause */
#include "base/textfile.h"

#include "base/format.h"
#include "base/mem.h"
#include "tests/base/unit.h"

#include <errno.h>
#include <fcntl.h>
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

/* Load these bytes from a file. @return the length, and checks the text. */
static ssize_t load(const void *bytes, size_t size, const char *wanted)
{
    int fd = memfd_create("text", 0);
    char *text = NULL;
    ssize_t length;

    CU_ASSERT_EQUAL(pwrite(fd, bytes, size, 0), (ssize_t)size);
    length = textfile_load(fd, 100, &text);
    if (length >= 0)
        CU_ASSERT_STRING_EQUAL(text, wanted);
    free(text);
    close(fd);
    return length;
}

#define LOAD(literal, wanted)                                                  \
    load(literal, sizeof(literal) - sizeof(*literal), wanted)

static void test_texts_of_any_editor_become_utf8(void)
{
    CU_ASSERT_EQUAL(LOAD("", ""), 0);
    CU_ASSERT_EQUAL(LOAD("\xff\xfe", ""), 0);
    CU_ASSERT_EQUAL(LOAD("\ufeffä\r\n", "ä\r\n"), 4);
    CU_ASSERT_EQUAL(LOAD(u"\ufeff€€€€\U0001f600", "€€€€\U0001f600"), 16);
    CU_ASSERT_EQUAL(LOAD(U"\ufeffä\n", "ä\n"), 3);
    CU_ASSERT_EQUAL(LOAD("\xfe\xff\0\xe4\0\n", "ä\n"), 3);
    CU_ASSERT_EQUAL(LOAD("\0\0\xfe\xff\0\0\0\xe4", "ä"), 2);
    CU_ASSERT_EQUAL(LOAD("latin-\xe9", "latin-\xe9"), 7);
}

static void test_other_bytes_are_no_text(void)
{
    int fd = open("/dev/zero", O_RDONLY);
    char *text = NULL;

    CU_ASSERT_EQUAL(LOAD("a\0", ""), -EILSEQ);
    CU_ASSERT_EQUAL(LOAD(u"no mark", ""), -EILSEQ);
    CU_ASSERT_EQUAL(LOAD(u"\ufeffa\0b", ""), -EILSEQ);
    CU_ASSERT_EQUAL(LOAD("\xff\xfe\xe4\0\n", ""), -EILSEQ);
    CU_ASSERT_EQUAL(textfile_load(fd, 1 << 20, &text), -EILSEQ);
    CU_ASSERT_PTR_NULL(text);
    close(fd);
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_what_is_printed_is_read),
        UNIT_TEST(test_failures_have_their_cause),
        UNIT_TEST(test_a_whole_file_is_read_up_to_its_limit),
        UNIT_TEST(test_texts_of_any_editor_become_utf8),
        UNIT_TEST(test_other_bytes_are_no_text),
    };

    return UNIT_MAIN("base/textfile", tests);
}
