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

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_no_leader_is_recognised_in_every_version),
        UNIT_TEST(test_other_refusals_keep_their_text),
    };

    return UNIT_MAIN("registry/etcd_json", tests);
}
