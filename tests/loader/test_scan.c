/* SPDX-License-Identifier: BSD-3-Clause */
/* Finding samples in data files, whole and damaged; members of a tar sample. */
#include "loader/format/field.c"
#include "loader/format/scan.c"

#include "base/rng.h"
#include "loader/format/mds.h"
#include "loader/format/megatron.h"
#include "loader/format/npy.h"
#include "tests/base/unit.h"

#define ROOM (1u << 20)

static struct {
    unsigned char bytes[ROOM];
    size_t size;
} data;

static struct index_row found[64];
static size_t nfound;

static int read_data(void *context, uint64_t offset, void *buffer,
                     size_t length)
{
    CU_ASSERT_FATAL(offset + length <= data.size);
    memcpy(buffer, data.bytes + offset, length);
    return 0;
}

static int take(void *context, const struct index_row *row)
{
    if (row->offset + row->length > data.size)
        return -ERANGE;
    if (nfound < 64)
        found[nfound] = *row;
    nfound++;
    return 0;
}

static int scan_data(enum index_format format, uint64_t record)
{
    struct scan_source source = {.read = read_data, .size = data.size};
    uint64_t at;

    nfound = 0;
    return scan_file(&source, format, record, take, NULL, &at);
}

static void append(const void *bytes, size_t length)
{
    memcpy(data.bytes + data.size, bytes, length);
    data.size += length;
}

static void append_zeros(size_t length)
{
    memset(data.bytes + data.size, 0, length);
    data.size += length;
}

static void append_member(const char *name, char type, const char *text,
                          size_t length)
{
    char block[TAR_BLOCK];

    CU_ASSERT_EQUAL_FATAL(tar_header_encode(block, name, length, type), 0);
    append(block, sizeof(block));
    append(text, length);
    append_zeros((size_t)tar_padded(length) - length);
}

static void append_file(const char *name, const char *text)
{
    append_member(name, '0', text, strlen(text));
}

static struct capstan_sample sample(size_t i)
{
    return (struct capstan_sample){.data = data.bytes + found[i].offset,
                                   .length = found[i].length};
}

static void check_field(const struct capstan_sample *s, size_t *at,
                        const char *name, const char *extension,
                        const char *text)
{
    struct capstan_field field;

    CU_ASSERT_EQUAL_FATAL(capstan_sample_field(s, at, &field), 0);
    CU_ASSERT_EQUAL(field.name_length, strlen(name));
    CU_ASSERT_EQUAL(memcmp(field.name, name, strlen(name)), 0);
    CU_ASSERT_EQUAL(field.extension_length, strlen(extension));
    CU_ASSERT_EQUAL(memcmp(field.extension, extension, strlen(extension)), 0);
    CU_ASSERT_EQUAL(field.length, strlen(text));
    CU_ASSERT_EQUAL(memcmp(field.data, text, strlen(text)), 0);
}

static void make_tar(void)
{
    static const char pax[] = "30 mtime=1350244992.023960108\n"
                              "25 path=dir/pax.long.txt\n";

    data.size = 0;
    append_member("dir/", '5', "", 0);
    append_file("dir/a.jpg", "picture");
    append_file("dir/a.cls.txt", "7");
    append_file("dir/b.jpg", "other");
    append_member("././@LongLink", 'L', "dir/b.a-long-name", 18);
    append_file("dir/b.a-lo", "more");
    append_member("PaxHeader", 'x', pax, sizeof(pax) - 1);
    append_file("dir/pax", "pax");
    append_zeros(1024);
}

static void test_tar_members_of_a_key_are_a_sample(void)
{
    struct capstan_sample s;
    struct capstan_field field;
    size_t at = 0;

    make_tar();
    CU_ASSERT_EQUAL_FATAL(scan_data(INDEX_TAR, 0), 0);
    CU_ASSERT_EQUAL_FATAL(nfound, 3);
    s = sample(0);
    check_field(&s, &at, "dir/a.jpg", "jpg", "picture");
    check_field(&s, &at, "dir/a.cls.txt", "cls.txt", "7");
    CU_ASSERT_EQUAL(capstan_sample_field(&s, &at, &field), -ENODATA);
    s = sample(1);
    at = 0;
    check_field(&s, &at, "dir/b.jpg", "jpg", "other");
    check_field(&s, &at, "dir/b.a-long-name", "a-long-name", "more");
    s = sample(2);
    at = 0;
    check_field(&s, &at, "dir/pax.long.txt", "long.txt", "pax");
    s.length--;
    at = 0;
    CU_ASSERT_EQUAL(capstan_sample_field(&s, &at, &field), -EPROTO);
}

static void check_key(const struct capstan_sample *s, const char *key)
{
    char buffer[300];
    size_t length = 0;

    CU_ASSERT_EQUAL(capstan_sample_key(s, buffer, sizeof(buffer), &length), 0);
    CU_ASSERT_EQUAL(length, strlen(key));
    CU_ASSERT_STRING_EQUAL(buffer, key);
}

static void test_key_has_the_directories(void)
{
    char name[200], buffer[5];
    struct capstan_sample s;
    size_t length = 0;

    make_tar();
    memset(name, 'd', 150);
    strcpy(name + 150, "/0001.left.jpg");
    data.size -= 1024;
    append_file(name, "in two parts");
    CU_ASSERT_EQUAL_FATAL(scan_data(INDEX_TAR, 0), 0);
    CU_ASSERT_EQUAL_FATAL(nfound, 4);
    s = sample(0);
    check_key(&s, "dir/a");
    s = sample(2);
    check_key(&s, "dir/pax");
    s = sample(3);
    name[155] = '\0';
    check_key(&s, name);
    CU_ASSERT_EQUAL(capstan_sample_key(&s, buffer, sizeof(buffer), &length), 0);
    CU_ASSERT_EQUAL(length, 155);
    CU_ASSERT_STRING_EQUAL(buffer, "dddd");
    CU_ASSERT_EQUAL(capstan_sample_key(&s, NULL, 0, &length), 0);
    s.length = 0;
    CU_ASSERT_EQUAL(capstan_sample_key(&s, NULL, 0, &length), -EPROTO);
}

static void test_finds_fields_of_any_case(void)
{
    struct capstan_sample s;
    struct capstan_field field;

    data.size = 0;
    append_file("a.PNG", "upper");
    append_file("a.Txt", "mixed");
    append_file("a.txt", "lower");
    CU_ASSERT_EQUAL_FATAL(scan_data(INDEX_TAR, 0), 0);
    s = sample(0);
    CU_ASSERT_EQUAL_FATAL(capstan_sample_find(&s, "png", &field), 0);
    CU_ASSERT_EQUAL(memcmp(field.data, "upper", 5), 0);
    CU_ASSERT_EQUAL_FATAL(capstan_sample_find(&s, "PNG", &field), 0);
    CU_ASSERT_EQUAL_FATAL(capstan_sample_find(&s, "txt", &field), 0);
    CU_ASSERT_EQUAL(memcmp(field.data, "lower", 5), 0);
    CU_ASSERT_EQUAL_FATAL(capstan_sample_find(&s, "Txt", &field), 0);
    CU_ASSERT_EQUAL(memcmp(field.data, "mixed", 5), 0);
    CU_ASSERT_EQUAL(capstan_sample_find(&s, "tx", &field), -ENOENT);
    s.length = 100;
    CU_ASSERT_EQUAL(capstan_sample_find(&s, "txt", &field), -EPROTO);
}

static void append_record(const char *text, size_t length)
{
    uint64_t size = htole64(length);
    uint32_t sum = htole32(scan_mask(crc32c(0, &size, 8)));

    append(&size, 8);
    append(&sum, 4);
    append(text, length);
    sum = htole32(scan_mask(crc32c(0, text, length)));
    append(&sum, 4);
}

static void test_tfrecords_are_samples(void)
{
    data.size = 0;
    append_record("first", 5);
    append_record("", 0);
    append_record("second one", 10);
    CU_ASSERT_EQUAL_FATAL(scan_data(INDEX_TFRECORD, 0), 0);
    CU_ASSERT_EQUAL_FATAL(nfound, 3);
    CU_ASSERT_EQUAL(found[1].length, 0);
    CU_ASSERT_EQUAL(memcmp(sample(2).data, "second one", 10), 0);
    CU_ASSERT_EQUAL(found[2].crc32c, crc32c(0, "second one", 10));
    /* Any one byte that changes is noticed. */
    for (size_t i = 0; i < data.size; i++) {
        data.bytes[i] ^= 1;
        CU_ASSERT(scan_data(INDEX_TFRECORD, 0) < 0);
        data.bytes[i] ^= 1;
    }
    data.size--;
    CU_ASSERT_EQUAL(scan_data(INDEX_TFRECORD, 0), -EPROTO);
}

static void test_records_and_raw_files(void)
{
    data.size = 0;
    append("aaabbbccc", 9);
    CU_ASSERT_EQUAL(scan_data(INDEX_RECORDS, 3), 0);
    CU_ASSERT_EQUAL(nfound, 3);
    CU_ASSERT_EQUAL(found[2].offset, 6);
    CU_ASSERT_EQUAL(scan_data(INDEX_RECORDS, 4), -EPROTO);
    CU_ASSERT_EQUAL(scan_data(INDEX_RAW, 0), 0);
    CU_ASSERT_EQUAL(nfound, 1);
    CU_ASSERT_EQUAL(found[0].crc32c, crc32c(0, "aaabbbccc", 9));
    data.size = 0;
    CU_ASSERT_EQUAL(scan_data(INDEX_RAW, 0), 0);
    CU_ASSERT_EQUAL(nfound, 0);
}

static void test_records_may_share_an_end(void)
{
    struct scan_source source = {.read = read_data, .size = 9};
    struct scan_records records = {1, 3, 2, 3};
    uint64_t at;

    data.size = 0;
    append("-abcdefg-", 9);
    nfound = 0;
    CU_ASSERT_EQUAL(scan_records(&source, &records, take, NULL, &at), 0);
    CU_ASSERT_EQUAL(nfound, 3);
    CU_ASSERT_EQUAL(found[1].offset, 3);
    CU_ASSERT_EQUAL(found[1].crc32c, crc32c(0, "cde", 3));
    CU_ASSERT_EQUAL(found[2].crc32c, crc32c(0, "efg", 3));
    records.count = 4;
    CU_ASSERT_EQUAL(scan_records(&source, &records, take, NULL, &at), -EPROTO);
}

/* @param text  of the header. @return the type, to be freed, or NULL. */
static char *read_npy(int major, const char *text, size_t bytes, int expected,
                      const char *expected_why, struct npy *npy)
{
    struct scan_source source = {.read = read_data};
    unsigned char head[12] = {0x93,
                              'N',
                              'U',
                              'M',
                              'P',
                              'Y',
                              (unsigned char)major,
                              0,
                              (unsigned char)strlen(text)};
    struct window window;
    const char *why;

    data.size = 0;
    append(head, major == 1 ? 10 : 12);
    append(text, strlen(text));
    append_zeros(bytes);
    source.size = data.size;
    CU_ASSERT_EQUAL_FATAL(window_init(&window, &source), 0);
    npy->type = NULL;
    CU_ASSERT_EQUAL(npy_read(&window, npy, &why), expected);
    window_fini(&window);
    CU_ASSERT((why != NULL) == (expected_why != NULL));
    if (why != NULL && expected_why != NULL)
        CU_ASSERT_PTR_NOT_NULL(strstr(why, expected_why));
    return npy->type;
}

#define SHAPE "'fortran_order': False, 'shape': "

static void test_headers_of_numpy(void)
{
    static const struct {
        const char *text;
        size_t bytes;
        const char *type;
        uint64_t rows, length;
    } good[] = {
        {"{'descr': '<f4', " SHAPE "(3, 2), }   \n", 24,
         "{\"type\": \"<f4\", \"shape\": [2]}", 3, 8},
        {"{" SHAPE "(5L,), \"descr\": '|S3'}", 15,
         "{\"type\": \"|S3\", \"shape\": []}", 5, 3},
        {"{'descr': '<U2', " SHAPE "()}", 8,
         "{\"type\": \"<U2\", \"shape\": []}", 1, 8},
        {"{'descr': [(('t', 'a'), '<i2', (2,)), ('b', [('c', '|u1')])], " SHAPE
         "(4,)}",
         20,
         "{\"type\": [[\"a\", \"<i2\", [2]], [\"b\", [[\"c\", \"|u1\"]]]], "
         "\"shape\": []}",
         4, 5}};
    static const struct {
        const char *text;
        size_t bytes;
        const char *why;
    } bad[] = {
        {"{'descr': '|O', " SHAPE "(3,)}", 24, "objects"},
        {"{'descr': '<f4', 'fortran_order': True, 'shape': (3, 2)}", 20,
         "cut short"},
        {"{'descr': '<f4', " SHAPE "(3, 2)}", 23, "cut short"},
        {"{'descr': '<f4', " SHAPE "(3, 2)}", 25, "more behind"},
        {"{'descr': '<f4', " SHAPE "(3, 0)}", 0, "no bytes"},
        {"{'descr': '<f4', " SHAPE "(3, 2)", 24, NULL},
        {"{'descr': '<f4', 'shape': (3, 2)}", 24, NULL},
        {"{'descr': '<f8', " SHAPE "(4611686018427387904, 8)}", 24, NULL},
        {"", 24, NULL}};
    struct npy npy;
    char *type;

    for (size_t i = 0; i < sizeof(good) / sizeof(good[0]); i++) {
        type = read_npy(1 + (int)i % 3, good[i].text, good[i].bytes, 0, NULL,
                        &npy);
        CU_ASSERT_PTR_NOT_NULL_FATAL(type);
        CU_ASSERT_STRING_EQUAL(type, good[i].type);
        CU_ASSERT_EQUAL(npy.rows, good[i].rows);
        CU_ASSERT_EQUAL(npy.length, good[i].length);
        CU_ASSERT_EQUAL(npy.begin + good[i].bytes, data.size);
        free(type);
    }
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++)
        CU_ASSERT_PTR_NULL(
            read_npy(1, bad[i].text, bad[i].bytes, -EPROTO, bad[i].why, &npy));
}

/* Two samples, of three and of no bytes. */
static void make_mds(void)
{
    static const char object[] =
        "{\"column_encodings\": [\"str\"], \"compression\": null}";
    uint32_t end = 16 + sizeof(object) - 1;
    uint32_t numbers[] = {2, end, end + 3, end + 3};

    data.size = 0;
    append(numbers, sizeof(numbers));
    append(object, sizeof(object) - 1);
    append("abc", 3);
}

static int scan_mds(char **type)
{
    struct scan_source source = {.read = read_data, .size = data.size};
    uint64_t at;

    nfound = 0;
    *type = NULL;
    return mds_scan(&source, take, NULL, type, &at);
}

static void test_shards_of_mosaicml(void)
{
    char *type;

    make_mds();
    CU_ASSERT_EQUAL_FATAL(scan_mds(&type), 0);
    CU_ASSERT_STRING_EQUAL(type,
                           "{\"mds\": {\"column_encodings\": [\"str\"]}}");
    free(type);
    CU_ASSERT_EQUAL(nfound, 2);
    CU_ASSERT_EQUAL(found[0].crc32c, crc32c(0, "abc", 3));
    CU_ASSERT_EQUAL(found[1].length, 0);
    data.size--;
    CU_ASSERT_EQUAL(scan_mds(&type), -EPROTO);
    append("cd", 2);
    CU_ASSERT_EQUAL(scan_mds(&type), -EPROTO);
}

/* Documents of 2 and 1 sequences, of 1, 2 and 3 tokens. */
static void make_megatron(void)
{
    uint64_t head[] = {1, 3, 3}, pointers[] = {0, 2, 6},
             documents[] = {0, 2, 3};
    uint32_t lengths[] = {1, 2, 3};

    data.size = 0;
    append(MEGATRON_MAGIC, MEGATRON_MAGIC_SIZE);
    append(head, 8);
    append("\x08", 1);
    append(head + 1, 16);
    append(lengths, sizeof(lengths));
    append(pointers, sizeof(pointers));
    append(documents, sizeof(documents));
}

/* The tokens are what the index begins with. */
static int scan_megatron(void)
{
    struct scan_source index = {.read = read_data, .size = data.size};
    struct scan_source tokens = {.read = read_data, .size = 12};
    const char *why;
    uint64_t at;

    nfound = 0;
    return megatron_scan(&index, &tokens, take, NULL, &at, &why);
}

static void test_documents_of_megatron(void)
{
    make_megatron();
    CU_ASSERT_EQUAL(scan_megatron(), 0);
    CU_ASSERT_EQUAL(nfound, 2);
    CU_ASSERT(found[0].offset == 0 && found[0].length == 6);
    CU_ASSERT(found[1].offset == 6 && found[1].length == 6);
    data.bytes[26] = 1; /* none is told apart */
    CU_ASSERT_EQUAL(scan_megatron(), 0);
    CU_ASSERT_EQUAL(nfound, 3);
    data.bytes[34]++; /* the first sequence is longer */
    CU_ASSERT_EQUAL(scan_megatron(), -EPROTO);
}

static void test_damaged_arrays_end(void)
{
    struct rng rng;
    struct npy npy;
    char *type;

    rng_init(&rng, unit_seed());
    for (int round = 0; round < 3000; round++) {
        if (round % 2 == 0)
            make_mds();
        else
            make_megatron();
        data.bytes[rng_below(&rng, data.size)] = (unsigned char)rng_next(&rng);
        data.size -= rng_below(&rng, 2) * rng_below(&rng, 30);
        if (round % 2 == 0) {
            CU_ASSERT(scan_mds(&type) != -ERANGE);
            free(type);
        } else {
            CU_ASSERT(scan_megatron() != -ERANGE);
        }
    }
    for (int round = 0; round < 300; round++) {
        char text[] = "{'descr': [('a', '<i2', (2,))], " SHAPE "(4, 3)}";
        struct scan_source source = {.read = read_data};
        struct window window;
        const char *why;

        free(read_npy(1, text, 48, 0, NULL, &npy));
        data.bytes[rng_below(&rng, 10 + sizeof(text))] =
            (unsigned char)rng_next(&rng);
        source.size = data.size;
        CU_ASSERT_EQUAL_FATAL(window_init(&window, &source), 0);
        if (npy_read(&window, &npy, &why) == 0) {
            CU_ASSERT(npy.begin + npy.rows * npy.length == data.size);
            free(npy.type);
        }
        window_fini(&window);
    }
}

static void test_types_as_people_write_them(void)
{
    struct type type;

    CU_ASSERT_EQUAL(type_parse("uint12", &type), -EINVAL);
    CU_ASSERT_EQUAL(type_parse("u2", &type), 0);
    CU_ASSERT_STRING_EQUAL(type.name, "<u2");
    CU_ASSERT_EQUAL(type_parse("uint8,28,28", &type), 0);
    CU_ASSERT_STRING_EQUAL(type.name, "|u1");
    CU_ASSERT_EQUAL(type_sample_size(&type), 784);
    CU_ASSERT_EQUAL(type_parse(">f4,4000000000,4000000000", &type), 0);
    CU_ASSERT_EQUAL(type_sample_size(&type), 0);
    for (const char *const *text =
             (const char *const[]){"", "u3", "f1", "float", "x4", "u2,", "u2,0",
                                   "u2,-1", "u2 3", "f4,3x", NULL};
         *text != NULL; text++)
        CU_ASSERT_EQUAL(type_parse(*text, &type), -EINVAL);
}

/* Whatever bytes come: an end, and no sample outside of the file. */
static void test_random_damage_ends(void)
{
    struct capstan_field field;
    struct rng rng;

    rng_init(&rng, unit_seed());
    for (int round = 0; round < 3000; round++) {
        make_tar();
        for (uint64_t i = rng_below(&rng, 4) + 1; i > 0; i--)
            data.bytes[rng_below(&rng, data.size)] =
                (unsigned char)rng_next(&rng);
        data.size -= rng_below(&rng, 600);
        CU_ASSERT(scan_data(INDEX_TAR, 0) != -ERANGE);
        for (size_t i = 0; i < nfound && i < 64; i++) {
            struct capstan_sample s = sample(i);
            size_t at = 0;

            while (capstan_sample_field(&s, &at, &field) == 0)
                CU_ASSERT((const unsigned char *)field.data + field.length <=
                          data.bytes + data.size);
        }
    }
}

/* At most 100 bytes behind a slash, at most 155 before it. */
static bool fits(const char *name, size_t length)
{
    bool is_fit = length <= 100;

    for (size_t i = 1; i < length && i <= 155; i++)
        is_fit |= name[i] == '/' && i + 1 < length && length - i - 1 <= 100;
    return is_fit;
}

static void test_names_that_ustar_holds(void)
{
    char block[TAR_BLOCK], name[300];
    struct tar_header header;

    for (size_t length = 1; length < 290; length++) {
        memset(name, 'n', length);
        for (size_t i = 40; i + 1 < length; i += 40)
            name[i] = '/';
        name[length] = '\0';
        CU_ASSERT_EQUAL_FATAL(tar_header_encode(block, name, length, '0') == 0,
                              fits(name, length));
        if (!fits(name, length))
            continue;
        CU_ASSERT_EQUAL(tar_header_decode(block, &header), 0);
        CU_ASSERT_STRING_EQUAL(header.name, name);
        CU_ASSERT_EQUAL(header.size, length);
    }
    CU_ASSERT_EQUAL(tar_header_encode(block, "x", (uint64_t)1 << 33, '0'),
                    -EFBIG);
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_tar_members_of_a_key_are_a_sample),
        UNIT_TEST(test_key_has_the_directories),
        UNIT_TEST(test_finds_fields_of_any_case),
        UNIT_TEST(test_tfrecords_are_samples),
        UNIT_TEST(test_records_and_raw_files),
        UNIT_TEST(test_records_may_share_an_end),
        UNIT_TEST(test_headers_of_numpy),
        UNIT_TEST(test_shards_of_mosaicml),
        UNIT_TEST(test_documents_of_megatron),
        UNIT_TEST(test_damaged_arrays_end),
        UNIT_TEST(test_types_as_people_write_them),
        UNIT_TEST(test_random_damage_ends),
        UNIT_TEST(test_names_that_ustar_holds),
    };

    return UNIT_MAIN("loader scan", tests);
}
