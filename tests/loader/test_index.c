/* SPDX-License-Identifier: BSD-3-Clause */
/* The index of a dataset: comes back as it went, and nothing else is believed.
 */
#include "loader/format/index.c"

#include "tests/base/unit.h"

static const struct index_row rows[] = {
    {0, 10, 1}, {10, 5, 2}, {100, 1, 3}, {0, 7, 4}};

/* Three files, the second of them without samples. */
static void fill(struct index *index)
{
    index_init(index, INDEX_TAR);
    index->origin = 77;
    CU_ASSERT_EQUAL(index_add_file(index, "a.tar", 101), 0);
    for (int i = 0; i < 3; i++)
        CU_ASSERT_EQUAL(index_add_row(index, &rows[i]), 0);
    CU_ASSERT_EQUAL(index_add_file(index, "b.tar", 0), 0);
    CU_ASSERT_EQUAL(index_add_file(index, "sub/c.tar", 7), 0);
    CU_ASSERT_EQUAL(index_add_row(index, &rows[3]), 0);
}

static void check(const struct index *index)
{
    CU_ASSERT_EQUAL(index->format, INDEX_TAR);
    CU_ASSERT_EQUAL(index->origin, 77);
    CU_ASSERT_EQUAL_FATAL(index->nfiles, 3);
    CU_ASSERT_EQUAL_FATAL(index->nrows, 4);
    CU_ASSERT_EQUAL(memcmp(index->rows, rows, sizeof(rows)), 0);
    CU_ASSERT_STRING_EQUAL(index_name(index, 2), "sub/c.tar");
    CU_ASSERT_EQUAL(index_file_of(index, 2), 0);
    CU_ASSERT_EQUAL(index_file_of(index, 3), 2);
    CU_ASSERT_EQUAL(index_file_count(index, 0), 3);
    CU_ASSERT_EQUAL(index_file_count(index, 1), 0);
    CU_ASSERT_EQUAL(index_file_count(index, 2), 1);
}

static void test_comes_back_as_it_went(void)
{
    struct index index, back;
    void *data;
    size_t size;

    fill(&index);
    check(&index);
    CU_ASSERT_EQUAL_FATAL(index_encode(&index, &data, &size), 0);
    CU_ASSERT_EQUAL_FATAL(index_decode(data, size, &back), 0);
    check(&back);
    index_fini(&back);
    index_fini(&index);
    free(data);
}

/* The origin and the record size say nothing about the rest: they are outside
 * of the sum, and the loader needs neither. */
static bool is_free(size_t at)
{
    return at >= 48 && at < 64;
}

static void test_refuses_what_is_damaged(void)
{
    struct index index, back = {.nfiles = 0};
    unsigned char *data;
    void *memory;
    size_t size;

    fill(&index);
    CU_ASSERT_EQUAL_FATAL(index_encode(&index, &memory, &size), 0);
    data = memory;
    for (size_t i = 0; i < size; i++) {
        if (is_free(i) || i == 12)
            continue;
        data[i] ^= 0x40;
        CU_ASSERT_EQUAL(index_decode(data, size, &back), -EPROTO);
        data[i] ^= 0x40;
        CU_ASSERT_EQUAL(index_decode(data, i, &back), -EPROTO);
    }
    CU_ASSERT_EQUAL(back.nfiles, 0);
    index_fini(&index);
    free(memory);
}

/* A sum that is right does not make samples right. */
static void check_refused(struct index *index)
{
    struct index back;
    void *data;
    size_t size;

    CU_ASSERT_EQUAL_FATAL(index_encode(index, &data, &size), 0);
    CU_ASSERT_EQUAL(index_decode(data, size, &back), -EPROTO);
    free(data);
    index_fini(index);
    fill(index);
}

static void test_refuses_samples_out_of_place(void)
{
    struct index index;

    fill(&index);
    index.rows[2].offset = 101;
    check_refused(&index);
    index.rows[2].offset = UINT64_MAX;
    check_refused(&index);
    index.rows[2].length = INDEX_SAMPLE_MAX + 1;
    check_refused(&index);
    index.rows[1].offset = 9;
    check_refused(&index);
    index.files[1].first = 2;
    index.files[2].first = 1;
    check_refused(&index);
    index.files[0].first = 1;
    check_refused(&index);
    index.files[2].first = 5;
    check_refused(&index);
    index.files[0].size = UINT64_MAX;
    check_refused(&index);
    index_fini(&index);
}

/* An index of the first version, as it was written then. */
static const unsigned char first_version[] = {
    0x43, 0x41, 0x50, 0x49, 0x4e, 0x44, 0x45, 0x58, 0x01, 0x00, 0x00, 0x00,
    0x03, 0x00, 0x00, 0x00, 0x02, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00,
    0x03, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x0c, 0x00, 0x00, 0x00,
    0x00, 0x00, 0x00, 0x00, 0x6c, 0x65, 0x22, 0x55, 0x00, 0x00, 0x00, 0x00,
    0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00,
    0x00, 0x00, 0x00, 0x00, 0x00, 0x28, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00,
    0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00,
    0x05, 0x00, 0x00, 0x00, 0x09, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00,
    0x02, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x05, 0x00, 0x00, 0x00,
    0x07, 0x00, 0x00, 0x00, 0x00, 0x02, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00,
    0x04, 0x06, 0x00, 0x00, 0x44, 0x33, 0x22, 0x11, 0x00, 0x0a, 0x00, 0x00,
    0x00, 0x00, 0x00, 0x00, 0x07, 0x00, 0x00, 0x00, 0x05, 0x00, 0x00, 0x00,
    0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x09, 0x00, 0x00, 0x00,
    0x06, 0x00, 0x00, 0x00, 0x61, 0x2e, 0x74, 0x61, 0x72, 0x62, 0x2f, 0x63,
    0x2e, 0x74, 0x61, 0x72,
};

static void test_first_version_is_read_and_written(void)
{
    struct index index;
    void *data;
    size_t size;

    CU_ASSERT_EQUAL_FATAL(
        index_decode(first_version, sizeof(first_version), &index), 0);
    CU_ASSERT_EQUAL(index.nrows, 3);
    CU_ASSERT_STRING_EQUAL(index_name(&index, 1), "b/c.tar");
    CU_ASSERT_EQUAL(index.rows[0].offset, 512);
    CU_ASSERT_EQUAL(index.rows[0].crc32c, 0x11223344);
    CU_ASSERT_EQUAL_FATAL(index_encode(&index, &data, &size), 0);
    CU_ASSERT_EQUAL_FATAL(size, sizeof(first_version));
    CU_ASSERT_EQUAL(memcmp(data, first_version, size), 0);
    free(data);
    index_fini(&index);
}

/* A header, a part of the file, and zeros. */
static void fill_with_pieces(struct index *index)
{
    struct index_piece pieces[] = {{0, TAR_BLOCK, INDEX_PIECE_HEADER},
                                   {40, 6, INDEX_PIECE_FILE},
                                   {0, 9, INDEX_PIECE_ZEROS}};
    struct index_row row = {INDEX_PIECED, TAR_BLOCK + 15, 5},
                     empty = {101, 0, 0};

    fill(index);
    CU_ASSERT_EQUAL(index_add_file(index, "d.tar", 101), 0);
    CU_ASSERT_EQUAL(
        index_add_text(index, "dir/name.txt", 15, &pieces[0].offset), 0);
    for (int i = 0; i < 3; i++)
        CU_ASSERT_EQUAL(index_add_piece(index, &pieces[i]), 0);
    CU_ASSERT_EQUAL(index_add_row(index, &row), 0);
    CU_ASSERT_EQUAL(index_add_row(index, &empty), 0);
}

static void check_pieces(const struct index *index, uint64_t row)
{
    const struct index_piece *piece = index_pieces(index, &index->rows[row]);
    uint64_t size = 0;

    CU_ASSERT_PTR_NULL(index_pieces(index, &index->rows[0]));
    CU_ASSERT_PTR_NOT_NULL_FATAL(piece);
    CU_ASSERT_STRING_EQUAL(index_header_name(index, piece, &size),
                           "dir/name.txt");
    CU_ASSERT_EQUAL(size, 15);
    CU_ASSERT_EQUAL(piece[1].offset, 40);
    CU_ASSERT_EQUAL(piece[2].kind, INDEX_PIECE_ZEROS);
}

static void test_pieces_come_back_and_are_appended(void)
{
    struct index index, whole, back;
    void *data;
    size_t size;

    fill_with_pieces(&index);
    index_init(&whole, INDEX_TAR);
    CU_ASSERT_EQUAL(index_append(&whole, &index), 0);
    CU_ASSERT_EQUAL(index_append(&whole, &index), 0);
    CU_ASSERT_EQUAL_FATAL(index_encode(&whole, &data, &size), 0);
    CU_ASSERT_EQUAL(((char *)data)[8], 2);
    CU_ASSERT_EQUAL_FATAL(index_decode(data, size, &back), 0);
    check_pieces(&back, 4);
    check_pieces(&back, 10);
    CU_ASSERT_EQUAL(back.rows[11].length, 0);
    index_fini(&back);
    index_fini(&whole);
    free(data);
    index_fini(&index);
}

static void test_refuses_pieces_that_do_not_fit(void)
{
    struct index index;

    for (int i = 0; i < 9; i++) {
        struct index back;
        void *data;
        size_t size;

        fill_with_pieces(&index);
        switch (i) {
        case 0:
            index.rows[4].offset++;
            break;
        case 1:
            index.rows[4].offset = INDEX_PIECED | 3;
            break;
        case 2:
            index.rows[4].length--;
            break;
        case 3:
            index.pieces[0].length += TAR_BLOCK;
            break;
        case 4:
            index.pieces[0].offset = 99;
            break;
        case 5:
            index.pieces[1].offset = 96;
            break;
        case 6:
            index.pieces[1].kind = 3;
            break;
        case 7:
            index.texts[0] = 'x';
            break;
        case 8:
            index.texts[2] = '\0';
            break;
        }
        CU_ASSERT_EQUAL_FATAL(index_encode(&index, &data, &size), 0);
        CU_ASSERT_EQUAL(index_decode(data, size, &back), -EPROTO);
        free(data);
        index_fini(&index);
    }
}

static void test_appends_with_numbers_moved(void)
{
    struct index whole, part;

    fill(&part);
    index_init(&whole, INDEX_TAR);
    CU_ASSERT_EQUAL(index_append(&whole, &part), 0);
    CU_ASSERT_EQUAL(index_append(&whole, &part), 0);
    CU_ASSERT_EQUAL(whole.nfiles, 6);
    CU_ASSERT_EQUAL(whole.nrows, 8);
    CU_ASSERT_EQUAL(whole.files[3].first, 4);
    CU_ASSERT_EQUAL(index_file_of(&whole, 7), 5);
    index_fini(&whole);
    index_fini(&part);
}

static void test_survives_every_failed_allocation(void)
{
    struct index index, back = {.nfiles = 0};
    void *data;
    size_t size;
    int n, rc = -ENOMEM;

    fill(&index);
    CU_ASSERT_EQUAL_FATAL(index_encode(&index, &data, &size), 0);
    for (n = 0; n < 100 && rc != 0; n++) {
        mem_fault_set(n);
        rc = index_decode(data, size, &back);
        mem_fault_set(-1);
        CU_ASSERT(rc == 0 || (rc == -ENOMEM && back.nfiles == 0));
    }
    CU_ASSERT(n > 2 && rc == 0);
    index_fini(&back);
    index_fini(&index);
    free(data);
}

static void check_decodes(const struct index *index, int expected)
{
    struct index back;
    void *data;
    size_t size;

    CU_ASSERT_EQUAL_FATAL(index_encode(index, &data, &size), 0);
    CU_ASSERT_EQUAL(index_decode(data, size, &back), expected);
    free(data);
}

/* With a type, samples may share bytes; ranks check parts of them. */
static void test_type_comes_back_and_samples_overlap(void)
{
    struct index_row row = {.length = 4};
    struct index index, back, whole;
    uint32_t longest = 0;
    void *data;
    size_t size;

    index_init(&index, INDEX_MEGATRON);
    CU_ASSERT_EQUAL(index_add_file(&index, "a.bin", 100), 0);
    for (; row.offset < 90; row.offset += 3)
        CU_ASSERT_EQUAL(index_add_row(&index, &row), 0);
    check_decodes(&index, -EPROTO);
    CU_ASSERT_EQUAL(index_set_type(&index, "{}"), 0);
    index_init(&whole, INDEX_MEGATRON);
    CU_ASSERT_EQUAL(index_append(&whole, &index), 0);
    CU_ASSERT_EQUAL_FATAL(index_encode(&whole, &data, &size), 0);
    CU_ASSERT_EQUAL(((char *)data)[8], 3);
    CU_ASSERT_EQUAL_FATAL(index_decode(data, size, &back), 0);
    CU_ASSERT_STRING_EQUAL(back.type, "{}");
    CU_ASSERT_EQUAL(back.texts_size, 0);
    back.rows[20].offset = 2;
    CU_ASSERT_EQUAL(index_check(&back, 0, 20, &longest), 0);
    CU_ASSERT_EQUAL(longest, 4);
    CU_ASSERT_EQUAL(index_check(&back, 20, 30, &longest), -EPROTO);
    CU_ASSERT_EQUAL(index_check(&back, 21, 30, &longest), 0);
    index_fini(&back);
    free(data);
    index_fini(&whole);
    index.rows[5].offset = 2;
    check_decodes(&index, -EPROTO);
    index_fini(&index);
}

static void test_refuses_names(void)
{
    char name[INDEX_NAME_MAX + 2];
    struct index index;

    index_init(&index, INDEX_RAW);
    memset(name, 'x', sizeof(name));
    name[sizeof(name) - 1] = '\0';
    CU_ASSERT_EQUAL(index_add_file(&index, "", 1), -EINVAL);
    CU_ASSERT_EQUAL(index_add_file(&index, name, 1), -EINVAL);
    CU_ASSERT_EQUAL(index_add_file(&index, name + 1, 1), 0);
    index_fini(&index);
    CU_ASSERT_EQUAL(index_format_parse("tar"), INDEX_TAR);
    CU_ASSERT_EQUAL((int)index_format_parse("zip"), 0);
    CU_ASSERT_PTR_NULL(index_format_name((enum index_format)0));
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_comes_back_as_it_went),
        UNIT_TEST(test_refuses_what_is_damaged),
        UNIT_TEST(test_refuses_samples_out_of_place),
        UNIT_TEST(test_first_version_is_read_and_written),
        UNIT_TEST(test_pieces_come_back_and_are_appended),
        UNIT_TEST(test_refuses_pieces_that_do_not_fit),
        UNIT_TEST(test_appends_with_numbers_moved),
        UNIT_TEST(test_survives_every_failed_allocation),
        UNIT_TEST(test_type_comes_back_and_samples_overlap),
        UNIT_TEST(test_refuses_names),
    };

    return UNIT_MAIN("loader index", tests);
}
