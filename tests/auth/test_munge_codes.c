/* SPDX-License-Identifier: BSD-3-Clause */
/* What becomes of each code of libmunge, whose place this file takes. */
#include "auth/bond.c"
#include "auth/munge.c"

#include "tests/auth/fixture.h"

#include <stdarg.h>

static munge_err_t error;
static const char *words;
static bool has_no_memory, breaks_pipe;
static char socket_name[64];
static uint8_t payload_bytes[BOND_HASH_SIZE];
static int payload_len;
static int context;

munge_ctx_t munge_ctx_create(void)
{
    return has_no_memory ? NULL : (munge_ctx_t)&context;
}

void munge_ctx_destroy(munge_ctx_t ctx)
{
}

munge_err_t munge_ctx_set(munge_ctx_t ctx, int option, ...)
{
    va_list args;

    CU_ASSERT_EQUAL(option, MUNGE_OPT_SOCKET);
    va_start(args, option);
    snprintf(socket_name, sizeof(socket_name), "%s", va_arg(args, char *));
    va_end(args);
    return EMUNGE_SUCCESS;
}

const char *munge_ctx_strerror(munge_ctx_t ctx)
{
    return words;
}

const char *munge_strerror(munge_err_t code)
{
    return "in general";
}

munge_err_t munge_encode(char **credential, munge_ctx_t ctx, const void *buf,
                         int len)
{
    if (breaks_pipe)
        raise(SIGPIPE);
    *credential = error == EMUNGE_SUCCESS ? strdup("MUNGE:abc:") : NULL;
    return error;
}

munge_err_t munge_decode(const char *credential, munge_ctx_t ctx, void **buf,
                         int *len, uid_t *uid, gid_t *gid)
{
    *uid = 4000000000;
    *gid = 12;
    *len = payload_len;
    *buf = malloc(sizeof(payload_bytes));
    memcpy(*buf, payload_bytes, sizeof(payload_bytes));
    return error;
}

static int verify_one(struct cred *identity_out, char *text)
{
    uint8_t hash[BOND_HASH_SIZE];

    bond_hash(&fixture_bond, hash);
    *text = '\0';
    return verify(hash, (const uint8_t *)"MUNGE:abc:", 10, identity_out, text);
}

static void test_each_code_is_final_or_silence(void)
{
    char text[AUTH_TEXT_MAX];
    struct cred identity;

    bond_hash(&fixture_bond, payload_bytes);
    payload_len = BOND_HASH_SIZE;
    words = "in detail";
    for (int code = EMUNGE_SNAFU; code <= EMUNGE_CRED_UNAUTHORIZED; code++) {
        bool is_silent = code == EMUNGE_SOCKET || code == EMUNGE_TIMEOUT ||
                         code == EMUNGE_NO_MEMORY;

        error = (munge_err_t)code;
        CU_ASSERT_EQUAL(verify_one(&identity, text),
                        is_silent ? -ERR_BUSY : -EACCES);
        CU_ASSERT_STRING_EQUAL(text, "munge: in detail");
    }
    words = NULL;
    CU_ASSERT_EQUAL(verify_one(&identity, text), -EACCES);
    CU_ASSERT_STRING_EQUAL(text, "munge: in general");
    error = EMUNGE_SUCCESS;
    CU_ASSERT_EQUAL(verify_one(&identity, text), 0);
}

static void test_an_unknown_user_is_in_no_groups(void)
{
    char text[AUTH_TEXT_MAX];
    struct cred identity = {.uid = 1, .ngroups = 5, .is_checked = true};

    CU_ASSERT_EQUAL(verify_one(&identity, text), 0);
    CU_ASSERT_EQUAL(identity.uid, 4000000000);
    CU_ASSERT_EQUAL(identity.gid, 12);
    CU_ASSERT_EQUAL(identity.ngroups, 0);
    CU_ASSERT(!identity.is_checked);
}

static void test_other_payloads_are_refused(void)
{
    struct cred identity = {.uid = 1};
    char text[AUTH_TEXT_MAX];

    for (payload_len = 0; payload_len < (int)BOND_HASH_SIZE; payload_len++)
        CU_ASSERT_EQUAL(verify_one(&identity, text), -EACCES);
    payload_bytes[31] ^= 1;
    CU_ASSERT_EQUAL(verify_one(&identity, text), -EACCES);
    CU_ASSERT_STRING_EQUAL(text,
                           "munge: credential made for another connection");
    payload_bytes[31] ^= 1;
    CU_ASSERT_EQUAL(verify_one(&identity, text), 0);
}

static int encode_one(size_t room, size_t *len_out, char *text)
{
    uint8_t bytes[AUTH_CREDENTIAL_MAX];

    *text = '\0';
    return encode(&fixture_bond, bytes, room, len_out, text);
}

static void test_encoding_fails_with_munges_words(void)
{
    char text[AUTH_TEXT_MAX];
    size_t len = 0;

    words = "Did you start munged?";
    error = EMUNGE_SOCKET;
    CU_ASSERT_EQUAL(encode_one(100, &len, text), -EACCES);
    CU_ASSERT_STRING_EQUAL(text, "munge: Did you start munged?");
    error = EMUNGE_SUCCESS;
    CU_ASSERT_EQUAL(encode_one(9, &len, text), -EACCES);
    CU_ASSERT_STRING_EQUAL(text, "munge: a credential of 10 bytes");
    has_no_memory = true;
    CU_ASSERT_EQUAL(encode_one(100, &len, text), -EACCES);
    has_no_memory = false;
    CU_ASSERT_EQUAL(len, 0);
    CU_ASSERT_EQUAL(encode_one(10, &len, text), 0);
    CU_ASSERT_EQUAL(len, 10);
}

/* Its default ends the process. */
static void test_a_munged_that_goes_away_raises_no_signal(void)
{
    char text[AUTH_TEXT_MAX];
    sigset_t mask;
    size_t len;

    breaks_pipe = true;
    CU_ASSERT_EQUAL(encode_one(10, &len, text), 0);
    breaks_pipe = false;
    CU_ASSERT_EQUAL(sigpending(&mask), 0);
    CU_ASSERT(!sigismember(&mask, SIGPIPE));
    CU_ASSERT_EQUAL(pthread_sigmask(SIG_BLOCK, NULL, &mask), 0);
    CU_ASSERT(!sigismember(&mask, SIGPIPE));
}

static void test_the_socket_can_be_named(void)
{
    char text[AUTH_TEXT_MAX];
    size_t len;

    unsetenv("CAPSTAN_MUNGE_SOCKET");
    CU_ASSERT_EQUAL(encode_one(10, &len, text), 0);
    CU_ASSERT_STRING_EQUAL(socket_name, "");
    setenv("CAPSTAN_MUNGE_SOCKET", "/a/socket", 1);
    CU_ASSERT_EQUAL(encode_one(10, &len, text), 0);
    CU_ASSERT_STRING_EQUAL(socket_name, "/a/socket");
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_each_code_is_final_or_silence),
        UNIT_TEST(test_an_unknown_user_is_in_no_groups),
        UNIT_TEST(test_other_payloads_are_refused),
        UNIT_TEST(test_encoding_fails_with_munges_words),
        UNIT_TEST(test_a_munged_that_goes_away_raises_no_signal),
        UNIT_TEST(test_the_socket_can_be_named),
    };

    return UNIT_MAIN("munge_codes", tests);
}
