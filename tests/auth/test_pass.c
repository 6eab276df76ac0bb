/* SPDX-License-Identifier: BSD-3-Clause */
#include "auth/pass.c"

#include "tests/auth/fixture.h"

static const struct pass_key key = {{1, 2, 3}};

/* Worked out by a SipHash and a BLAKE2b of Python: servers must agree. */
static void test_bytes_are_as_specified(void)
{
    static const struct pass pass = {.ino = 0x0003000000000102,
                                     .uid = 1000,
                                     .gid = PASS_GID_NONE,
                                     .made_s = 1700000000,
                                     .rights =
                                         PASS_READ | PASS_WRITE | PASS_OWNS,
                                     .type = INODE_FILE};
    struct auth_secret secret;
    struct pass_key derived;
    uint8_t bytes[PASS_SIZE];
    char hex[2 * PASS_SIZE + 1];

    crypto_generichash(secret.key, sizeof(secret.key),
                       (const uint8_t *)"0123456789abcdef\n", 17, NULL, 0);
    pass_key_derive(&secret, 7, &derived);
    sodium_bin2hex(hex, sizeof(hex), derived.key, sizeof(derived.key));
    CU_ASSERT_STRING_EQUAL(hex, "f2ee23fefd25fec75b266f31e8bf3721");
    pass_write(&derived, &pass, bytes);
    sodium_bin2hex(hex, sizeof(hex), bytes, sizeof(bytes));
    CU_ASSERT_STRING_EQUAL(hex, "0201000000000300e8030000ffffffff00f153650e0001"
                                "004cc3fdd59e74a86080d56a3a9e80ea3e");
}

static struct pass random_pass(struct rng *rng)
{
    return (struct pass){.ino = rng_next(rng),
                         .uid = (uint32_t)rng_next(rng),
                         .gid = (uint32_t)rng_next(rng),
                         .made_s = (uint32_t)rng_next(rng),
                         .rights = (uint16_t)rng_next(rng),
                         .type = (uint8_t)rng_next(rng)};
}

static bool is_equal(const struct pass *a, const struct pass *b)
{
    return a->ino == b->ino && a->uid == b->uid && a->gid == b->gid &&
           a->made_s == b->made_s && a->rights == b->rights &&
           a->type == b->type;
}

static void test_passes_are_read_back_and_damaged_ones_refused(void)
{
    struct rng rng;

    rng_init(&rng, unit_seed());
    for (int i = 0; i < 20000; i++) {
        struct pass pass = random_pass(&rng), read = {0}, untouched = read;
        size_t len = PASS_SIZE;
        uint8_t bytes[PASS_SIZE], damaged[PASS_SIZE];

        pass_write(&key, &pass, bytes);
        CU_ASSERT_EQUAL(pass_read(&key, bytes, &read), 0);
        CU_ASSERT(is_equal(&pass, &read));
        read = untouched;
        memcpy(damaged, bytes, sizeof(bytes));
        fixture_damage(&rng, damaged, &len, PASS_SIZE + 1);
        if (memcmp(damaged, bytes, sizeof(bytes)) == 0)
            continue;
        CU_ASSERT_EQUAL(pass_read(&key, damaged, &read), -EACCES);
        CU_ASSERT(is_equal(&read, &untouched));
    }
}

static void test_each_bit_is_signed_by_one_key(void)
{
    struct pass_key other = key;
    struct pass pass = {.ino = 5}, read;
    uint8_t bytes[PASS_SIZE];

    pass_write(&key, &pass, bytes);
    for (unsigned bit = 0; bit < 8 * PASS_SIZE; bit++) {
        bytes[bit / 8] ^= (uint8_t)(1u << bit % 8);
        CU_ASSERT_EQUAL(pass_read(&key, bytes, &read), -EACCES);
        bytes[bit / 8] ^= (uint8_t)(1u << bit % 8);
    }
    other.key[15] ^= 1;
    CU_ASSERT_EQUAL(pass_read(&other, bytes, &read), -EACCES);
    CU_ASSERT_EQUAL(pass_read(&key, bytes, &read), 0);
}

static void test_clusters_and_secrets_have_keys_of_their_own(void)
{
    struct auth_secret secret = {{1}}, other = {{2}};
    struct pass_key a, b, c;

    pass_key_derive(&secret, 1, &a);
    pass_key_derive(&secret, 2, &b);
    pass_key_derive(&other, 1, &c);
    CU_ASSERT_NOT_EQUAL(memcmp(&a, &b, sizeof(a)), 0);
    CU_ASSERT_NOT_EQUAL(memcmp(&a, &c, sizeof(a)), 0);
    pass_key_derive(&secret, 1, &b);
    CU_ASSERT_EQUAL(memcmp(&a, &b, sizeof(a)), 0);
}

/* What the mode grants a user that is not 0, said once more. */
static unsigned granted(const struct cred *user, const struct inode *inode)
{
    if (user->uid == inode->uid)
        return inode->mode / 64 % 8;
    if (user->gid == inode->gid || user->groups[0] == inode->gid)
        return inode->mode / 8 % 8;
    return inode->mode % 8;
}

static void test_users_get_what_the_mode_grants_and_no_more(void)
{
    for (uint32_t mode = 0; mode < 010000; mode++)
        for (uint32_t who = 0; who < 4 * 2; who++) {
            struct cred user = {.uid = who % 4 == 0 ? 10 : 11,
                                .gid = who % 4 == 1 ? 20 : 21,
                                .ngroups = 1,
                                .groups = {who % 4 == 2 ? 20 : 22}};
            struct inode inode = {.ino = 9,
                                  .type = who < 4 ? INODE_FILE : INODE_DIR,
                                  .mode = mode,
                                  .uid = 10,
                                  .gid = 20};
            struct pass pass = pass_of(&user, &inode, 1234);
            bool is_dir = who >= 4;

            CU_ASSERT_EQUAL(pass.rights & 7u, granted(&user, &inode));
            CU_ASSERT_EQUAL((pass.rights & PASS_OWNS) != 0, who % 4 == 0);
            CU_ASSERT_EQUAL((pass.rights & PASS_STICKY) != 0,
                            is_dir && (mode & 01000));
            CU_ASSERT_EQUAL(pass.gid,
                            is_dir && (mode & 02000) ? 20 : PASS_GID_NONE);
            CU_ASSERT_EQUAL(pass.uid, user.uid);
            CU_ASSERT_EQUAL(pass.ino, 9);
            CU_ASSERT_EQUAL(pass.made_s, 1234);
            CU_ASSERT_EQUAL(pass.type, inode.type);
        }
}

static void test_root_gets_all_but_to_execute_plain_files(void)
{
    struct cred root = {0}, checked = {.uid = 5, .is_checked = true};
    struct inode inode = {.type = INODE_FILE, .uid = 10, .gid = 20};
    const unsigned most = PASS_READ | PASS_WRITE | PASS_OWNS;

    CU_ASSERT_EQUAL(pass_of(&root, &inode, 0).rights, most);
    CU_ASSERT_EQUAL(pass_of(&checked, &inode, 0).rights, most | PASS_EXEC);
    inode.mode = 0001;
    CU_ASSERT_EQUAL(pass_of(&root, &inode, 0).rights, most | PASS_EXEC);
    inode = (struct inode){.type = INODE_DIR, .uid = 10};
    CU_ASSERT_EQUAL(pass_of(&root, &inode, 0).rights, most | PASS_EXEC);
}

static void test_rights_last_as_long_by_clocks_that_differ(void)
{
    static const uint32_t starts[] = {0, 1700000000, UINT32_MAX - 5};

    for (size_t i = 0; i < sizeof(starts) / sizeof(starts[0]); i++) {
        uint32_t now = starts[i];
        struct pass dir = {.made_s = now, .type = INODE_DIR};
        struct pass file = {.made_s = now, .type = INODE_FILE};

        CU_ASSERT(pass_is_current(&dir, now));
        CU_ASSERT(pass_is_current(&dir, now + PASS_DIR_S - 1));
        CU_ASSERT(!pass_is_current(&dir, now + PASS_DIR_S));
        CU_ASSERT(pass_is_current(&dir, now - PASS_DIR_S + 1));
        CU_ASSERT(!pass_is_current(&dir, now - PASS_DIR_S));
        CU_ASSERT(pass_is_current(&file, now + PASS_FILE_S - 1));
        CU_ASSERT(!pass_is_current(&file, now + PASS_FILE_S));
        CU_ASSERT(!pass_is_current(&file, now - PASS_FILE_S));
    }
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_bytes_are_as_specified),
        UNIT_TEST(test_passes_are_read_back_and_damaged_ones_refused),
        UNIT_TEST(test_each_bit_is_signed_by_one_key),
        UNIT_TEST(test_clusters_and_secrets_have_keys_of_their_own),
        UNIT_TEST(test_users_get_what_the_mode_grants_and_no_more),
        UNIT_TEST(test_root_gets_all_but_to_execute_plain_files),
        UNIT_TEST(test_rights_last_as_long_by_clocks_that_differ),
    };

    return UNIT_MAIN("pass", tests);
}
