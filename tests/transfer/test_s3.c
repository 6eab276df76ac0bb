/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * S3's texts and settings; nothing is sent. The signatures are the four
 * examples of "Signature Calculations for the Authorization Header" in S3's API
 * reference.
 */
#include "base/unit.h"

#include <string.h>

#include "transfer/fs/fs.h"
#include "transfer/s3/request.h"

#define EMPTY                                                                  \
    ("x-amz-content-sha256:"                                                   \
     "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855")
#define HOST "host:examplebucket.s3.amazonaws.com"
#define DATE "x-amz-date:20130524T000000Z"

static const char *sign(struct s3_signed request, const char *body)
{
    static char line[S3_AUTHORIZATION_MAX];
    char hash[S3_HASH_MAX];

    s3_hash(body, strlen(body), hash);
    request.payload_hash = hash;
    request.time = "20130524T000000Z";
    request.region = "us-east-1";
    request.id = "AKIAIOSFODNN7EXAMPLE";
    request.secret = "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY";
    s3_sign(&request, line);
    return line;
}

#define SIGN(m, p, q, h, body)                                                 \
    sign((struct s3_signed){.method = m,                                       \
                            .path = p,                                         \
                            .query = q,                                        \
                            .headers = h,                                      \
                            .nheaders = sizeof(h) / sizeof(h[0])},             \
         body)

static void test_signatures_are_those_of_aws(void)
{
    const char *get[] = {HOST, "range:bytes=0-9", EMPTY, DATE};
    const char *bucket[] = {HOST, EMPTY, DATE};
    const char *put[] = {
        "date:Fri, 24 May 2013 00:00:00 GMT", HOST,
        ("x-amz-content-sha256:"
         "44ce7dd67c959e0d3524ffac1771dfbba87d2b6b4b4e99e42034a8b803f8b072"),
        DATE, "x-amz-storage-class:REDUCED_REDUNDANCY"};

    CU_ASSERT_STRING_EQUAL(
        SIGN("GET", "/test.txt", "", get, ""),
        "authorization:AWS4-HMAC-SHA256 "
        "Credential=AKIAIOSFODNN7EXAMPLE/20130524/"
        "us-east-1/s3/"
        "aws4_request,SignedHeaders=host;range;x-amz-content-sha256;"
        "x-amz-date,Signature="
        "f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41");
    CU_ASSERT_PTR_NOT_NULL(strstr(
        SIGN("PUT", "/test%24file.text", "", put, "Welcome to Amazon S3."),
        "98ad721746da40c64f1a55b78f14c238d841ea1380cd77a1b5971af0ece108bd"));
    CU_ASSERT_PTR_NOT_NULL(strstr(
        SIGN("GET", "/", "lifecycle=", bucket, ""),
        "fea454ca298b7da1c68078a5d1bdbfbbe0d65c699e0f91ac7a200a0136783543"));
    CU_ASSERT_PTR_NOT_NULL(strstr(
        SIGN("GET", "/", "max-keys=2&prefix=J", bucket, ""),
        "34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7"));
}

static void test_all_but_unreserved_characters_are_encoded(void)
{
    char out[100];

    s3_encode("a b+\xc3\xa9/Z$-._~9[@", true, out);
    CU_ASSERT_STRING_EQUAL(out, "a%20b%2B%C3%A9/Z%24-._~9%5B%40");
    s3_encode("a/b", false, out);
    CU_ASSERT_STRING_EQUAL(out, "a%2Fb");
}

static const char *key_of(const char *xml)
{
    static char text[24];

    return s3_xml_text((struct s3_xml){xml, xml + strlen(xml)}, "Key", text,
                       sizeof(text))
               ? text
               : "none";
}

static void test_xml_text_is_resolved_or_refused(void)
{
    CU_ASSERT_STRING_EQUAL(
        key_of("<KeyCount>1</KeyCount><Key "
               "a='b'>&lt;&amp;amp;&#34;&#xe9;&#x20ac;</Key>"),
        "<&amp;\"\xc3\xa9\xe2\x82\xac");
    CU_ASSERT_STRING_EQUAL(key_of("<Key>cut"), "none");
    CU_ASSERT_STRING_EQUAL(key_of("<Key"), "none");
    CU_ASSERT_STRING_EQUAL(key_of("<Key>&#0;</Key>"), "none");
    CU_ASSERT_STRING_EQUAL(key_of("<Key>&other;</Key>"), "none");
    CU_ASSERT_STRING_EQUAL(key_of("<Key>longer than there is room for</Key>"),
                           "none");
}

static void test_times_have_zones(void)
{
    CU_ASSERT_EQUAL(s3_parse_time("2013-05-24T00:00:00.123Z"), 1369353600);
    CU_ASSERT_EQUAL(s3_parse_time("2013-05-24T02:00:00+02:00"), 1369353600);
    CU_ASSERT_EQUAL(s3_parse_time("soon"), 0);
}

static void test_keys_stay_below_the_top(void)
{
    const char *bad[] = {"", "/a", "a/", "a//b", "..", "a/../b", "./a"};

    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++)
        CU_ASSERT_FALSE(fs_key_is_valid(bad[i]));
    CU_ASSERT_TRUE(fs_key_is_valid(".../..a/.b"));
}

static void test_archives_are_known_by_their_keys(void)
{
    CU_ASSERT_TRUE(fs_key_is_archive("0123456789abcdef/a/b.1000000000002"));
    CU_ASSERT_TRUE(fs_key_is_archive("/x/0123456789abcdef/b.1000000000002-2"));
    CU_ASSERT_TRUE(fs_key_is_archive("0123456789abcdef/.capstan-archive/x"));
    CU_ASSERT_FALSE(fs_key_is_archive("0123456789abcdef/step.1000"));
    CU_ASSERT_FALSE(fs_key_is_archive("run/b.1000000000002"));
}

/* From RFC 1321; the last two take two blocks. */
static void test_md5_is_that_of_the_rfc(void)
{
    static const char *const texts[][2] = {
        {"", "1B2M2Y8AsgTpgAmY7PhCfg=="},
        {"abc", "kAFQmDzST7DWlj99KOF/cg=="},
        {"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789",
         "0XSrmNJ32fWlYRwsn0Gdnw=="},
        {("1234567890123456789012345678901234567890"
          "1234567890123456789012345678901234567890"),
         "V+30oivjyVWsSdouIQe2eg=="}};
    char sum[S3_MD5_MAX];

    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        s3_md5(texts[i][0], strlen(texts[i][0]), sum);
        CU_ASSERT_STRING_EQUAL(sum, texts[i][1]);
    }
}

static void test_no_file_has_over_10000_chunks(void)
{
    for (uint64_t size = 1; size < 1ull << 43; size += size / 3 + 1)
        CU_ASSERT((size - 1) / fs_chunk_size(size) < 10000);
}

static void test_buckets_of_aws_are_hosts_unless_they_have_dots(void)
{
    struct s3_config config = {.region = "eu-west-1"};
    struct s3_connection connection = {.config = &config};

    CU_ASSERT_EQUAL(s3_connection_aim(&connection, "b"), 0);
    CU_ASSERT_STRING_EQUAL(connection.origin,
                           "https://b.s3.eu-west-1.amazonaws.com");
    CU_ASSERT_STRING_EQUAL(connection.base, "");
    CU_ASSERT_EQUAL(s3_connection_aim(&connection, "b.c"), 0);
    CU_ASSERT_STRING_EQUAL(connection.origin,
                           "https://s3.eu-west-1.amazonaws.com");
    CU_ASSERT_STRING_EQUAL(connection.base, "/b.c");
}

static void test_variables_come_before_the_profile(void)
{
    char dir[256], path[300], error[S3_TEXT_MAX];
    struct s3_config config;
    FILE *file;

    unit_tempdir_make(dir);
    snprintf(path, sizeof(path), "%s/config", dir);
    file = fopen(path, "w");
    CU_ASSERT_PTR_NOT_NULL_FATAL(file);
    fputs("[default]\nregion=other\n[profile p]\nregion = r1\nca_bundle = /ca\n"
          "endpoint_url = http://e\nmax_attempts = 3\naws_access_key_id = i\n"
          "aws_secret_access_key = s\naws_session_token = t\n"
          "[profile role]\nrole_arn = arn\n",
          file);
    fclose(file);
    clearenv();
    setenv("HOME", dir, 1);
    setenv("AWS_CONFIG_FILE", path, 1);
    setenv("AWS_PROFILE", "p", 1);
    CU_ASSERT_EQUAL(s3_config_read(&config, false, error), 0);
    CU_ASSERT_STRING_EQUAL(config.region, "r1");
    CU_ASSERT_STRING_EQUAL(config.ca_bundle, "/ca");
    CU_ASSERT_STRING_EQUAL(config.endpoint, "http://e");
    CU_ASSERT_STRING_EQUAL(config.keys.token, "t");
    CU_ASSERT_EQUAL(config.attempts, 3);
    setenv("AWS_DEFAULT_REGION", "r2", 1);
    setenv("AWS_PROFILE", "role", 1);
    CU_ASSERT_EQUAL(s3_config_read(&config, false, error), -1);
    CU_ASSERT_PTR_NOT_NULL(strstr(error, "role_arn"));
    CU_ASSERT_STRING_EQUAL(config.region, "r2");
    setenv("AWS_REGION", "r3", 1);
    setenv("AWS_ACCESS_KEY_ID", "I", 1);
    setenv("AWS_SECRET_ACCESS_KEY", "S", 1);
    setenv("AWS_SESSION_TOKEN", "T", 1);
    CU_ASSERT_EQUAL(s3_config_read(&config, false, error), 0);
    CU_ASSERT_STRING_EQUAL(config.region, "r3");
    CU_ASSERT_STRING_EQUAL(config.keys.token, "T");
    setenv("AWS_DEFAULT_PROFILE", "p", 1);
    CU_ASSERT_EQUAL(s3_config_read(&config, false, error), -1);
    CU_ASSERT_PTR_NOT_NULL(strstr(error, "unset one"));
    unit_tempdir_remove(dir);
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_signatures_are_those_of_aws),
        UNIT_TEST(test_all_but_unreserved_characters_are_encoded),
        UNIT_TEST(test_xml_text_is_resolved_or_refused),
        UNIT_TEST(test_times_have_zones),
        UNIT_TEST(test_keys_stay_below_the_top),
        UNIT_TEST(test_archives_are_known_by_their_keys),
        UNIT_TEST(test_md5_is_that_of_the_rfc),
        UNIT_TEST(test_no_file_has_over_10000_chunks),
        UNIT_TEST(test_buckets_of_aws_are_hosts_unless_they_have_dots),
        UNIT_TEST(test_variables_come_before_the_profile),
    };

    return UNIT_MAIN("s3", tests);
}
