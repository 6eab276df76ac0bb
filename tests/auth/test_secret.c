/* SPDX-License-Identifier: BSD-3-Clause */
#include "auth/secret.c"

#include "tests/auth/fixture.h"

static char directory[256], path[300], text[AUTH_TEXT_MAX];

static void put_file(const void *data, size_t len, mode_t mode)
{
    int fd;

    unlink(path);
    fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    CU_ASSERT_FATAL(fd >= 0);
    CU_ASSERT_EQUAL(write(fd, data, len), (ssize_t)len);
    CU_ASSERT_EQUAL(fchmod(fd, mode), 0);
    close(fd);
}

static void expect_refusal(int rc_wanted, const char *cause)
{
    struct auth_secret secret = {{7}}, before = secret;
    char wanted[AUTH_TEXT_MAX];

    snprintf(wanted, sizeof(wanted), "secret %.160s: %s", path, cause);
    CU_ASSERT_EQUAL(auth_secret_read(path, &secret, text), rc_wanted);
    CU_ASSERT_STRING_EQUAL(text, wanted);
    CU_ASSERT_EQUAL(memcmp(&secret, &before, sizeof(secret)), 0);
}

static void expect_hex(const uint8_t *bytes, size_t len, const char *wanted)
{
    char hex[129];

    sodium_bin2hex(hex, sizeof(hex), bytes, len);
    CU_ASSERT_STRING_EQUAL(hex, wanted);
}

/* Worked out by Python's hashlib and hmac: builds must agree for ever. */
static void test_key_and_proofs_are_as_specified(void)
{
    struct auth_secret secret;
    uint8_t proof[AUTH_PROOF_SIZE];
    char password[AUTH_PASSWORD_SIZE];

    put_file("0123456789abcdef\n", 17, 0600);
    CU_ASSERT_EQUAL_FATAL(auth_secret_read(path, &secret, text), 0);
    expect_hex(
        secret.key, sizeof(secret.key),
        "010cb4981969d000a0b847659dbfd095035f966ca8b89a309dc6e565e41025b5");
    auth_prove(&secret, &fixture_bond, AUTH_CALLER, proof);
    expect_hex(
        proof, sizeof(proof),
        "3bc544cd3879e9269ce296d0f7eb3f0b52c7c2e2b5feffbc9f411c497b127f54");
    auth_prove(&secret, &fixture_bond, AUTH_SERVER, proof);
    expect_hex(
        proof, sizeof(proof),
        "39803027d32cc34ca254fe5b80833c8f0a7f817c6f7703b1bc2281f09fef14e7");
    auth_etcd_password(&secret, password);
    CU_ASSERT_STRING_EQUAL(
        password,
        "349e8eed41f9e4af5d074cc3e1f23759a2b71dac519c349e7bf5783eaa4fe755");
}

static void test_files_that_are_no_secret_are_refused(void)
{
    static const char data[FILE_MAX + 1];
    struct auth_secret secret;

    put_file(data, FILE_MIN - 1, 0600);
    expect_refusal(-EINVAL, "shorter than 16 bytes");
    put_file(data, FILE_MIN, 0600);
    CU_ASSERT_EQUAL(auth_secret_read(path, &secret, text), 0);
    put_file(data, FILE_MAX, 0400);
    CU_ASSERT_EQUAL(auth_secret_read(path, &secret, text), 0);
    put_file(data, FILE_MAX + 1, 0600);
    expect_refusal(-EINVAL, "longer than 4096 bytes");
    unlink(path);
    expect_refusal(-ENOENT, "No such file or directory");
    CU_ASSERT_EQUAL(mkfifo(path, 0600), 0);
    expect_refusal(-EINVAL, "not a regular file");
    unlink(path);
}

static void test_files_open_to_others_are_refused(void)
{
    static const mode_t open_modes[] = {0640, 0620, 0604, 0602, 0601, 0610};
    char cause[100];

    for (size_t i = 0; i < sizeof(open_modes) / sizeof(open_modes[0]); i++) {
        put_file("0123456789abcdef", 16, open_modes[i]);
        snprintf(cause, sizeof(cause),
                 "mode %04o lets others than its owner in: chmod 600",
                 open_modes[i]);
        expect_refusal(-EPERM, cause);
    }
}

/* As another user, if this one is root. */
static void test_a_file_of_others_may_not_be_read(void)
{
    uid_t self = geteuid();

    put_file("0123456789abcdef", 16, self == 0 ? 0600 : 0);
    CU_ASSERT_EQUAL(self == 0 ? seteuid(65534) : 0, 0);
    expect_refusal(-EACCES, "Permission denied");
    CU_ASSERT_EQUAL(seteuid(self), 0);
}

static unsigned count_files(void)
{
    char command[400];
    unsigned n = 0;
    FILE *list;

    snprintf(command, sizeof(command), "ls -A '%s' | wc -l", directory);
    list = popen(command, "r");
    CU_ASSERT_PTR_NOT_NULL_FATAL(list);
    CU_ASSERT_EQUAL(fscanf(list, "%u", &n), 1);
    pclose(list);
    return n;
}

static void test_a_new_secret_is_random_and_stays(void)
{
    struct auth_secret first, second;
    struct stat st;

    unlink(path);
    CU_ASSERT_EQUAL(auth_secret_make(path), 0);
    CU_ASSERT_EQUAL(stat(path, &st), 0);
    CU_ASSERT_EQUAL(st.st_mode & 07777, 0600);
    CU_ASSERT_EQUAL(st.st_size, 65);
    CU_ASSERT_EQUAL(auth_secret_read(path, &first, text), 0);
    CU_ASSERT_EQUAL(auth_secret_make(path), -EEXIST);
    CU_ASSERT_EQUAL(auth_secret_read(path, &second, text), 0);
    CU_ASSERT_EQUAL(memcmp(&first, &second, sizeof(first)), 0);
    CU_ASSERT_EQUAL(count_files(), 1);
    unlink(path);
    CU_ASSERT_EQUAL(auth_secret_make(path), 0);
    CU_ASSERT_EQUAL(auth_secret_read(path, &second, text), 0);
    CU_ASSERT_NOT_EQUAL(memcmp(&first, &second, sizeof(first)), 0);
    CU_ASSERT_EQUAL(auth_secret_make("/nonexistent/secret"), -ENOENT);
}

static void test_a_proof_holds_for_its_bond_side_and_secret(void)
{
    struct auth_secret secret = {{1}}, other_secret = {{2}};
    uint8_t proof[AUTH_PROOF_SIZE];

    auth_prove(&secret, &fixture_bond, AUTH_CALLER, proof);
    CU_ASSERT(auth_is_proven(&secret, &fixture_bond, AUTH_CALLER, proof));
    CU_ASSERT(!auth_is_proven(&secret, &fixture_bond, AUTH_SERVER, proof));
    CU_ASSERT(
        !auth_is_proven(&other_secret, &fixture_bond, AUTH_CALLER, proof));
    for (unsigned i = 0; i < FIXTURE_OTHERS; i++) {
        struct auth_bond other = fixture_other(i);

        CU_ASSERT(!auth_is_proven(&secret, &other, AUTH_CALLER, proof));
    }
}

static void test_damaged_proofs_are_none(void)
{
    struct auth_secret secret = {{1}};
    uint8_t good[AUTH_PROOF_SIZE], proof[AUTH_PROOF_SIZE];
    struct rng rng;

    rng_init(&rng, unit_seed());
    auth_prove(&secret, &fixture_bond, AUTH_SERVER, good);
    for (unsigned bit = 0; bit < 8 * sizeof(proof); bit++) {
        memcpy(proof, good, sizeof(proof));
        proof[bit / 8] ^= (uint8_t)(1u << bit % 8);
        CU_ASSERT(!auth_is_proven(&secret, &fixture_bond, AUTH_SERVER, proof));
    }
    for (int i = 0; i < 10000; i++) {
        for (size_t j = 0; j < sizeof(proof); j++)
            proof[j] = (uint8_t)rng_next(&rng);
        CU_ASSERT(!auth_is_proven(&secret, &fixture_bond, AUTH_SERVER, proof));
    }
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_key_and_proofs_are_as_specified),
        UNIT_TEST(test_files_that_are_no_secret_are_refused),
        UNIT_TEST(test_files_open_to_others_are_refused),
        UNIT_TEST(test_a_file_of_others_may_not_be_read),
        UNIT_TEST(test_a_new_secret_is_random_and_stays),
        UNIT_TEST(test_a_proof_holds_for_its_bond_side_and_secret),
        UNIT_TEST(test_damaged_proofs_are_none),
    };
    int rc;

    unit_tempdir_make(directory);
    chmod(directory, 0711);
    snprintf(path, sizeof(path), "%s/secret", directory);
    rc = UNIT_MAIN("secret", tests);
    unit_tempdir_remove(directory);
    return rc;
}
