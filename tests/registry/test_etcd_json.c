/* SPDX-License-Identifier: BSD-3-Clause */
#include "registry/etcd.c"

#include "tests/base/unit.h"

/* @return what a refusal with this body means for an operation. */
static int refusal(const char *body, struct registry_op *op)
{
    struct attempt attempt = {.op = op, .place = "node1:2379"};
    struct etcd_answer answer;

    CU_ASSERT_EQUAL_FATAL(etcd_json_read(body, strlen(body), &answer), 0);
    return take_refusal(&attempt, &answer);
}

static void test_no_leader_is_recognised_in_every_version(void)
{
    static const char *const bodies[] = {
        "{\"error\":\"etcdserver: no leader\",\"code\":14}",
        ("{\"error\":\"etcdserver: no leader\",\"code\":14,"
         "\"message\":\"etcdserver: no leader\"}"),
        "{\"code\":14, \"message\":\"etcdserver: no leader\", \"details\":[]}",
    };
    struct registry_op op;

    for (size_t i = 0; i < sizeof(bodies) / sizeof(bodies[0]); i++) {
        op.is_unsettled = false;
        CU_ASSERT_EQUAL(refusal(bodies[i], &op), -EHOSTUNREACH);
        CU_ASSERT_TRUE(op.is_unsettled);
        CU_ASSERT_STRING_EQUAL(op.text,
                               "etcd node1:2379: etcdserver: no leader");
    }
}

static void test_other_refusals_keep_their_text(void)
{
    struct registry_op op = {.is_unsettled = false};

    CU_ASSERT_EQUAL(
        refusal("{\"code\":7,\"message\":\"etcdserver: permission denied\"}",
                &op),
        -EACCES);
    CU_ASSERT_STRING_EQUAL(op.text,
                           "etcd node1:2379: etcdserver: permission denied");
    CU_ASSERT_FALSE(op.is_unsettled);
}

static void test_an_outdated_jwt_asks_for_a_login(void)
{
    struct registry_op op;

    CU_ASSERT_EQUAL(
        refusal("{\"code\":2,\"message\":\"auth: revision in header is old\"}",
                &op),
        -EACCES);
}

static void test_a_token_is_never_cut(void)
{
    char body[ETCD_TOKEN_MAX + 64];
    struct registry_op op;

    snprintf(body, sizeof(body), "{\"header\":{},\"token\":\"%0*d\"}",
             ETCD_TOKEN_MAX - 1, 0);
    CU_ASSERT_EQUAL(refusal(body, &op), 0);
    snprintf(body, sizeof(body), "{\"header\":{},\"token\":\"%0*d\"}",
             ETCD_TOKEN_MAX, 0);
    CU_ASSERT_EQUAL(refusal(body, &op), -EACCES);
    CU_ASSERT_PTR_NOT_NULL(strstr(op.text, "more than 2047 characters"));
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_no_leader_is_recognised_in_every_version),
        UNIT_TEST(test_other_refusals_keep_their_text),
        UNIT_TEST(test_an_outdated_jwt_asks_for_a_login),
        UNIT_TEST(test_a_token_is_never_cut),
    };

    return UNIT_MAIN("registry/etcd_json", tests);
}
