/* SPDX-License-Identifier: BSD-3-Clause */
#include "auth/munge_none.c"

#include "tests/auth/fixture.h"

static void test_a_build_without_munge_says_so(void)
{
    struct auth_checker *checker = NULL;
    uint8_t bytes[AUTH_CREDENTIAL_MAX];
    char text[AUTH_TEXT_MAX];
    size_t len = 0;

    CU_ASSERT_EQUAL(
        auth_munge.encode(&fixture_bond, bytes, sizeof(bytes), &len, text),
        -ENOTSUP);
    CU_ASSERT_STRING_EQUAL(text, "munge: built without munge");
    CU_ASSERT_EQUAL(len, 0);
    CU_ASSERT_EQUAL(auth_munge.create(fixture_wake, NULL, &checker), -ENOTSUP);
    CU_ASSERT_PTR_NULL(checker);
    CU_ASSERT_EQUAL(auth_munge.check(NULL, 0, &fixture_bond, bytes, 1),
                    -ENOTSUP);
    CU_ASSERT_EQUAL(auth_munge.poll(NULL, fixture_done, NULL), 0);
    auth_munge.destroy(NULL);
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_a_build_without_munge_says_so),
    };

    return UNIT_MAIN("munge_none", tests);
}
