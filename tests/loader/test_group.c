/* SPDX-License-Identifier: BSD-3-Clause */
/* Samples of a tar file, whatever it has: what the index says of them can be
 * read, and sums to what it says. */
#include "loader/format/field.c"
#include "loader/format/group.c"
#include "loader/format/span.c"

#include "base/rng.h"
#include "tests/base/unit.h"

#define ROOM (1u << 20)
#define LINK_NAME 157 /* in a header */

static struct {
    unsigned char bytes[ROOM];
    size_t size;
} data;

static struct index dataset;
static struct group_counts counts;

static int read_data(void *context, uint64_t offset, void *buffer,
                     size_t length)
{
    CU_ASSERT_FATAL(offset + length <= data.size);
    memcpy(buffer, data.bytes + offset, length);
    return 0;
}

static int scan_data(void)
{
    struct scan_source source = {.read = read_data, .size = data.size};
    struct group_keys keys = {.list = NULL};
    uint64_t at = 0;
    int rc;

    index_fini(&dataset);
    index_init(&dataset, INDEX_TAR);
    rc = index_add_file(&dataset, "a.tar", data.size);
    if (rc == 0)
        rc = group_scan(&source, &dataset, &counts, &keys, &at);
    CU_ASSERT(rc != 0 || keys.count == dataset.nrows);
    free(keys.list);
    return rc;
}

static void append(const char *name, char type, const char *text, size_t length)
{
    char *block = (char *)data.bytes + data.size;

    CU_ASSERT_EQUAL_FATAL(tar_header_encode(block, name, length, type), 0);
    memcpy(block + TAR_BLOCK, text, length);
    memset(block + TAR_BLOCK + length, 0, (size_t)tar_padded(length) - length);
    data.size += TAR_BLOCK + (size_t)tar_padded(length);
}

static void append_file(const char *name, const char *text)
{
    append(name, '0', text, strlen(text));
}

static void append_end(void)
{
    memset(data.bytes + data.size, 0, 2 * TAR_BLOCK);
    data.size += 2 * TAR_BLOCK;
}

/* As the loader does it: all at once, each byte of the file once.
 * @return the samples one after another, ended with free(3). */
static unsigned char *load(const struct index *index)
{
    struct spans spans = {.list = NULL}, copies = {.list = NULL};
    unsigned char *memory;
    uint64_t to = 0, end = 0;

    for (uint64_t i = 0; i < index->nrows; i++)
        to += index->rows[i].length;
    memory = malloc(to + 1);
    CU_ASSERT_PTR_NOT_NULL_FATAL(memory);
    memset(memory, 0xee, to);
    to = 0;
    for (uint64_t i = 0; i < index->nrows; i++) {
        CU_ASSERT_EQUAL(spans_add(&spans, index, &index->rows[i], memory, to),
                        0);
        to += index->rows[i].length;
    }
    CU_ASSERT_EQUAL(spans_sort(&spans, &copies), 0);
    for (size_t i = 0; i < spans.count; i++) {
        const struct span *span = &spans.list[i];

        CU_ASSERT(span->from >= end);
        end = span->from + span->length;
        CU_ASSERT_FATAL(end <= data.size);
        memcpy(memory + span->to, data.bytes + span->from, span->length);
    }
    for (size_t i = 0; i < copies.count; i++)
        memcpy(memory + copies.list[i].to, memory + copies.list[i].from,
               copies.list[i].length);
    spans_fini(&spans);
    spans_fini(&copies);
    return memory;
}

/* "jpg=picture txt=words" of a sample; "" if it is damaged. */
static void describe(const struct capstan_sample *sample, char text[200])
{
    struct capstan_field field;
    size_t at = 0, length = 0;

    *text = '\0';
    while (capstan_sample_field(sample, &at, &field) == 0)
        length += (size_t)snprintf(text + length, 200 - length, "%s%.*s=%.*s",
                                   length > 0 ? " " : "",
                                   (int)field.extension_length, field.extension,
                                   (int)field.length, (const char *)field.data);
}

/* The index also has to come back as it went. */
static void check(const char *const *expected, size_t count)
{
    unsigned char *memory;
    struct index back;
    uint64_t to = 0;
    char text[200];
    void *encoded;
    size_t size;

    CU_ASSERT_EQUAL_FATAL(index_encode(&dataset, &encoded, &size), 0);
    CU_ASSERT_EQUAL_FATAL(index_decode(encoded, size, &back), 0);
    CU_ASSERT_EQUAL_FATAL(back.nrows, dataset.nrows);
    memory = load(&back);
    for (uint64_t i = 0; i < back.nrows; i++) {
        struct capstan_sample sample = {.data = memory + to,
                                        .length = back.rows[i].length};

        CU_ASSERT_EQUAL(crc32c(0, sample.data, sample.length),
                        back.rows[i].crc32c);
        describe(&sample, text);
        if (i < count)
            CU_ASSERT_STRING_EQUAL(text, expected[i]);
        to += sample.length;
    }
    if (expected != NULL)
        CU_ASSERT_EQUAL(back.nrows, count);
    free(memory);
    free(encoded);
    index_fini(&back);
}

#define CHECK(...)                                                             \
    do {                                                                       \
        static const char *const expected[] = {__VA_ARGS__};                   \
        CU_ASSERT_EQUAL_FATAL(scan_data(), 0);                                 \
        check(expected, sizeof(expected) / sizeof(expected[0]));               \
    } while (0)

static void test_members_side_by_side_are_a_run_of_the_file(void)
{
    data.size = 0;
    append("d/", '5', "", 0);
    append_file("d/a.jpg", "A");
    append_file("d/a.txt", "one");
    append_file("d/b.jpg", "B");
    append_end();
    CHECK("jpg=A txt=one", "jpg=B");
    CU_ASSERT_EQUAL(dataset.npieces, 0);
    CU_ASSERT_EQUAL(dataset.rows[0].offset, 512);
    CU_ASSERT_EQUAL(dataset.rows[0].length, 512 * 3 + 3);
}

static void test_members_that_lie_apart_come_together(void)
{
    data.size = 0;
    append_file("a.jpg", "A");
    append_file("b.jpg", "B");
    append_file("README", "left out");
    append_file("b.txt", "two");
    append_file("._a.txt", "left out");
    append_file("a.txt", "one");
    append_end();
    CHECK("jpg=A txt=one", "jpg=B txt=two");
    CU_ASSERT_EQUAL(counts.apart, 1);
    CU_ASSERT_EQUAL(counts.left_out, 2);
}

static void test_what_comes_again(void)
{
    data.size = 0;
    append_file("a.jpg", "A");
    append_file("a.txt", "one");
    append_file("b.jpg", "B");
    append_file("a.txt", "better");
    append_file("b.jpg", "C");
    append_file("c.jpg", "D");
    append_file("c.jpg", "E");
    CHECK("jpg=A txt=better", "jpg=B", "jpg=C", "jpg=E");
    CU_ASSERT_EQUAL(counts.replaced, 2);
    CU_ASSERT_EQUAL(counts.again, 1);
}

static void test_archives_one_behind_the_other(void)
{
    data.size = 0;
    append_file("a.jpg", "A");
    append_end();
    append_file("a.txt", "one");
    append_end();
    append_file("a.txt", "two");
    append_file("a.cls", "2");
    append_end();
    memset(data.bytes + data.size, 'x', 700);
    data.size += 700;
    CHECK("jpg=A txt=one", "txt=two cls=2");
    /* What has come before, comes in the second run of its key. */
    data.size = 0;
    append_file("a.txt", "one");
    append_end();
    append_file("a.jpg", "A");
    append_file("b.jpg", "B");
    append_file("a.txt", "two");
    CHECK("txt=one", "jpg=A txt=two", "jpg=B");
}

static void append_link(char type, const char *name, const char *target)
{
    unsigned char *block = data.bytes + data.size;
    unsigned sum = 0;

    append(name, type, "", 0);
    strcpy((char *)block + LINK_NAME, target);
    memset(block + 148, ' ', 8);
    for (size_t i = 0; i < TAR_BLOCK; i++)
        sum += block[i];
    snprintf((char *)block + 148, 8, "%06o", sum);
}

static void test_links_are_files(void)
{
    data.size = 0;
    append_file("store", "shared");
    append_link('1', "a.jpg", "store");
    append_link('1', "a.png", "a.jpg");
    append_file("a.txt", "one");
    append_link('1', "b.jpg", "a.txt");
    append_link('2', "b.txt", "a.png");
    append_link('1', "no field", "missing");
    append_end();
    CHECK("jpg=shared png=shared txt=one", "jpg=one txt=shared");
    CU_ASSERT_EQUAL(counts.left_out, 2);
}

static void test_symbolic_links_are_resolved_in_their_archive(void)
{
    data.size = 0;
    append_link('2', "./d/e/a.jpg", ".././../store/next");
    append_link('2', "./d/e/a.txt", "replaced, so never followed");
    append_file("./d/e/a.txt", "one");
    append_link('2', "./store/next", "./blob");
    append_file("./store/blob", "A");
    append_link('2', "./latest", "/elsewhere");
    append_end();
    append_file("./store/blob", "B");
    append_link('2', "./b.jpg", "store/blob");
    CHECK("jpg=A txt=one", "jpg=B");
}

static void test_fields_that_lead_to_no_member_are_refused(void)
{
    static const char *const targets[] = {"missing", "a.jpg",     "/top",
                                          "top",     "../../top", "e/../../top",
                                          "",        "../d"};

    for (size_t i = 0; i < sizeof(targets) / sizeof(targets[0]) + 2; i++) {
        data.size = 0;
        append_file("top", "A");
        append_file("/top", "A");
        append("d/", '5', "", 0);
        append_link('2', "soft", "top");
        if (i < 2)
            append_link('1', "d/a.jpg", i == 0 ? "missing" : "soft");
        else
            append_link('2', "d/a.jpg", targets[i - 2]);
        CU_ASSERT_EQUAL(scan_data(), -EPROTO);
        CU_ASSERT_PTR_NOT_NULL(strstr(counts.why, "d/a.jpg is a link"));
    }
}

static void test_sparse_files_are_whole(void)
{
    static const char records[] = "22 GNU.sparse.major=1\n"
                                  "22 GNU.sparse.minor=0\n"
                                  "25 GNU.sparse.name=a.txt\n"
                                  "26 GNU.sparse.realsize=12\n";
    static char map[TAR_BLOCK + 5] = "2\n2\n3\n9\n2\n";

    data.size = 0;
    memcpy(map + TAR_BLOCK, "abcde", 5);
    append_file("a.jpg", "A");
    append("PaxHeader", 'x', records, sizeof(records) - 1);
    append("GNUSparseFile.1/a.txt", '0', map, sizeof(map));
    append_end();
    CU_ASSERT_EQUAL_FATAL(scan_data(), 0);
    CU_ASSERT_EQUAL_FATAL(dataset.nrows, 1);
    {
        unsigned char *memory = load(&dataset);
        struct capstan_sample sample = {.data = memory,
                                        .length = dataset.rows[0].length};
        struct capstan_field field;

        CU_ASSERT_EQUAL_FATAL(capstan_sample_find(&sample, "txt", &field), 0);
        CU_ASSERT_EQUAL(field.length, 12);
        CU_ASSERT_EQUAL(memcmp(field.data, "\0\0abc\0\0\0\0de\0", 12), 0);
        free(memory);
    }
    check(NULL, 0);
    map[0] = '3'; /* more than the map has */
    append("PaxHeader", 'x', records, sizeof(records) - 1);
    append("GNUSparseFile.1/a.txt", '0', map, sizeof(map));
    CU_ASSERT_EQUAL(scan_data(), -EPROTO);
}

/* Whatever bytes come, and wherever memory ends. */
static void test_damage_and_failed_allocations(void)
{
    struct rng rng;
    int rc = -ENOMEM;

    rng_init(&rng, unit_seed());
    for (int round = 0; round < 300; round++) {
        test_links_are_files();
        data.size -= 2 * TAR_BLOCK;
        append_file("a.z", "last");
        for (uint64_t i = rng_below(&rng, 4) + 1; i > 0; i--)
            data.bytes[rng_below(&rng, data.size)] =
                (unsigned char)rng_next(&rng);
        data.size -= rng_below(&rng, 600);
        if (scan_data() == 0)
            check(NULL, 0);
    }
    test_links_are_files();
    for (int n = 0; n < 200 && rc != 0; n++) {
        mem_fault_set(n);
        rc = scan_data();
        mem_fault_set(-1);
        CU_ASSERT(rc == 0 || rc == -ENOMEM);
    }
    CU_ASSERT_EQUAL(rc, 0);
    index_fini(&dataset);
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_members_side_by_side_are_a_run_of_the_file),
        UNIT_TEST(test_members_that_lie_apart_come_together),
        UNIT_TEST(test_what_comes_again),
        UNIT_TEST(test_archives_one_behind_the_other),
        UNIT_TEST(test_links_are_files),
        UNIT_TEST(test_symbolic_links_are_resolved_in_their_archive),
        UNIT_TEST(test_fields_that_lead_to_no_member_are_refused),
        UNIT_TEST(test_sparse_files_are_whole),
        UNIT_TEST(test_damage_and_failed_allocations),
    };

    return UNIT_MAIN("loader group", tests);
}
