/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * acl: the cases of acl(5), and for drawn ACLs that the floor grants nobody more.
 * tests/posix/acls.py compares the verdicts with Linux's.
 */
#include "base/acl.c"

#include "base/rng.h"
#include "tests/base/acl_text.h"
#include "tests/base/unit.h"

#define OWNER 10
#define GROUP 20

static int decode(const char *text, struct acl *acl_out)
{
    struct acl_value value = acl_value_of(text);

    return acl_decode(value.bytes, value.len, acl_out);
}

static struct inode inode_with(const struct acl *acl, enum inode_type type,
                               bool has_default)
{
    struct inode inode = {.type = type, .uid = OWNER, .gid = GROUP};

    inode_set_mode(&inode, acl_mode(acl), acl, has_default);
    return inode;
}

static bool may(const char *text, uint32_t uid, uint32_t gid, uint32_t group,
                unsigned mask)
{
    struct cred cred = {uid, gid, 1, {group}, false};
    struct inode inode;
    struct acl acl;

    CU_ASSERT_EQUAL_FATAL(decode(text, &acl), 0);
    inode = inode_with(&acl, INODE_FILE, false);
    return acl_may(&cred, &inode, &acl, mask) == 0;
}

static void test_decode_refuses_what_linux_refuses(void)
{
    static const char *const wrong[] = {
        "u::6 g::4",
        "g::4 o::4",
        "u::6 o::4",
        "u::6 u::6 g::4 o::4",
        "u::6 g::4 o::4 o::4",
        "u::6 u:1:4 g::4 o::4",
        "u::6 g::4 g:1:4 o::4",
        "u::6 g::4 u:1:4 m::4 o::4",
        "u::6 g::4 m::4 g:1:4 o::4",
        "u::6 g::4 m::4 m::4 o::4",
        "u::8 g::4 o::4",
        "u::6 u:4294967295:4 g::4 m::4 o::4",
    };
    struct acl_value value = acl_value_of("u::6 g::4 o::4");
    struct acl acl;

    for (size_t i = 0; i < sizeof(wrong) / sizeof(wrong[0]); i++) {
        CU_ASSERT_EQUAL(decode(wrong[i], &acl), -EINVAL);
        CU_ASSERT_EQUAL(acl.count, 0);
    }
    CU_ASSERT_EQUAL(acl_decode(value.bytes, 3, &acl), -EINVAL);
    CU_ASSERT_EQUAL(acl_decode(value.bytes, value.len - 1, &acl), -EINVAL);
    for (uint8_t tag = 0; tag < 4; tag += 3) {
        value.bytes[4] = tag;
        CU_ASSERT_EQUAL(acl_decode(value.bytes, value.len, &acl), -EINVAL);
    }
    value.bytes[0] = 1;
    CU_ASSERT_EQUAL(acl_decode(value.bytes, value.len, &acl), -EOPNOTSUPP);
}

static void test_an_empty_value_is_no_acl(void)
{
    uint8_t bytes[ACL_BYTES_MAX];
    struct acl acl;

    CU_ASSERT_EQUAL(acl_decode(NULL, 0, &acl), 0);
    CU_ASSERT_EQUAL(acl.count, 0);
    CU_ASSERT_EQUAL(decode("", &acl), 0);
    CU_ASSERT_EQUAL(acl_encode(&acl, bytes), 0);
}

static void test_the_longest_acl_comes_back_whole(void)
{
    char text[2048] = "u::6", *end = text + strlen(text);
    uint8_t bytes[ACL_PAIR_MAX] = {};
    struct acl acls[ACL_KINDS], again;
    struct acl_value value;

    for (unsigned i = 0; i < ACL_ENTRIES_MAX - 4; i++)
        end += sprintf(end, " u:%u:%u", 70000 - i, i % 8);
    strcpy(end, " g::4 m::6 o::0");
    value = acl_value_of(text);
    CU_ASSERT_EQUAL_FATAL(decode(text, &acls[0]), 0);
    CU_ASSERT_EQUAL(acl_encode(&acls[0], bytes), value.len);
    CU_ASSERT_EQUAL(memcmp(bytes, value.bytes, value.len), 0);
    acls[1] = acls[0];
    acl_chmod(&acls[1], 0751);
    CU_ASSERT_EQUAL(acl_pair_encode(acls, bytes), ACL_PAIR_MAX);
    for (enum acl_kind kind = 0; kind < ACL_KINDS; kind++) {
        acl_pair_decode(bytes, ACL_PAIR_MAX, kind, &again);
        CU_ASSERT_EQUAL(memcmp(&again, &acls[kind], sizeof(again)), 0);
        acl_pair_decode(bytes, 100, kind, &again);
        CU_ASSERT_EQUAL(again.count, 0);
    }
    strcpy(end, " g::4 g:1:4 m::6 o::0");
    CU_ASSERT_EQUAL(decode(text, &again), -E2BIG);
}

static void test_the_first_class_that_fits_decides(void)
{
    const char *text = "u::1 u:10:7 u:11:2 g::4 g:21:7 m::6 o::5";

    CU_ASSERT(may(text, OWNER, GROUP, 21, CRED_EXEC));
    CU_ASSERT(!may(text, OWNER, GROUP, 21, CRED_READ));
    CU_ASSERT(may(text, 11, GROUP, 21, CRED_WRITE));
    CU_ASSERT(!may(text, 11, GROUP, 21, CRED_READ));
    CU_ASSERT(may(text, 12, GROUP, 21, CRED_READ | CRED_WRITE));
    CU_ASSERT(!may(text, 12, 1, 21, CRED_EXEC)); /* the mask; not the others */
    CU_ASSERT(!may(text, 12, GROUP, 1, CRED_WRITE)); /* the mask is no grant */
    CU_ASSERT(may(text, 12, 1, 1, CRED_READ | CRED_EXEC));
}

static void test_rights_of_two_groups_do_not_add_up(void)
{
    const char *text = "u::7 g::2 g:21:1 m::7 o::7";

    CU_ASSERT(may(text, 12, GROUP, 21, CRED_WRITE));
    CU_ASSERT(may(text, 12, GROUP, 21, CRED_EXEC));
    CU_ASSERT(!may(text, 12, GROUP, 21, CRED_WRITE | CRED_EXEC));
}

static void test_an_empty_mask_leaves_the_mode_to_decide(void)
{
    const char *text = "u::6 u:11:6 g::6 m::0 o::4";

    CU_ASSERT(may(text, 11, 1, 1, CRED_READ));
    CU_ASSERT(!may(text, 11, 1, 1, CRED_WRITE));
    CU_ASSERT(!may(text, 11, GROUP, 1, CRED_READ));
}

static void test_root_executes_by_the_shown_mode(void)
{
    CU_ASSERT(may("u::6 u:11:7 g::0 m::7 o::0", 0, 0, 0, CRED_EXEC));
    CU_ASSERT(!may("u::6 u:11:7 g::0 m::6 o::0", 0, 0, 0, CRED_EXEC));
}

static void draw(struct rng *rng, struct acl *acl)
{
    acl->count = 0;
    for (unsigned tag = ACL_TAG_OWNER; tag <= ACL_TAG_OTHER; tag *= 2)
        for (uint64_t n = tag & NAMED ? rng_below(rng, 3) : 1; n > 0; n--)
            acl->entries[acl->count++] = (struct acl_entry){
                (uint16_t)tag, (rng_next(rng) | rng_next(rng)) & 7,
                (tag == ACL_TAG_USER ? OWNER : GROUP) + rng_next(rng) % 3};
}

/* Users OWNER to OWNER + 3, in each subset of the groups GROUP to GROUP + 2. */
static unsigned count_excess(const struct inode *inode, const struct acl *acl)
{
    static struct cred cred = {.gid = 1};
    unsigned excess = 0;

    for (unsigned who = 0; who < 4 * 8; who++) {
        cred.uid = OWNER + who / 8;
        cred.ngroups = 0;
        for (unsigned i = 0; i < 3; i++)
            if (who >> i & 1)
                cred.groups[cred.ngroups++] = GROUP + i;
        for (unsigned mask = 1; mask < 8; mask++)
            excess += acl_may(&cred, inode, acl, mask) != 0 &&
                      (cred_may(&cred, inode, mask) == 0 ||
                       acl_may(&cred, inode, NULL, mask) == 0);
    }
    return excess;
}

static void test_the_floor_grants_nobody_more(void)
{
    unsigned excess = 0, excess_of_mask = 0;
    struct rng rng;

    rng_init(&rng, unit_seed());
    for (unsigned i = 0; i < 3000; i++) {
        struct inode inode;
        struct acl acl;

        draw(&rng, &acl);
        inode = inode_with(&acl, INODE_DIR, i % 2);
        excess += count_excess(&inode, &acl);
        inode.mode = acl_mode(&acl);
        excess_of_mask += count_excess(&inode, &acl);
    }
    CU_ASSERT_EQUAL(excess, 0);
    CU_ASSERT(excess_of_mask > 0); /* the planted fault */
}

static void test_an_inode_tells_of_its_acls(void)
{
    struct inode inode = {.type = INODE_DIR};
    struct acl acl, none = {.count = 0};

    CU_ASSERT_EQUAL(decode("u::7 u:11:7 g::5 g:21:4 m::7 o::5", &acl), 0);
    inode_set_mode(&inode, 03775, &acl, false);
    CU_ASSERT_EQUAL(inode.mode, 03754);
    CU_ASSERT_EQUAL(inode_mode(&inode), 03775);
    CU_ASSERT(!inode_has_xattrs(&inode) && inode.special != 0);
    inode_mark_xattrs(&inode);
    CU_ASSERT(inode_has_acl(&inode, ACL_KIND_ACCESS));
    CU_ASSERT(!inode_has_acl(&inode, ACL_KIND_DEFAULT));
    inode_set_mode(&inode, 0777, &none, true);
    CU_ASSERT_EQUAL(inode.mode, 0555);
    CU_ASSERT_EQUAL(inode_mode(&inode), 0777);
    inode_set_mode(&inode, 0700, &none, false);
    CU_ASSERT_EQUAL(inode.mode, 0700);
    CU_ASSERT_EQUAL(inode.special, 1); /* as earlier releases store it */
    inode.special = UINT64_MAX;        /* mknod(2) of theirs may leave any */
    CU_ASSERT(!inode_has_acls(&inode));
}

static void test_a_device_keeps_its_number_and_gets_the_floor(void)
{
    struct inode inode = {.type = INODE_CHAR, .special = MARK << MARK_SHIFT};
    struct acl acl;

    CU_ASSERT_EQUAL(decode("u::6 u:11:6 g::4 m::6 o::0", &acl), 0);
    inode_set_mode(&inode, 0660, &acl, false);
    CU_ASSERT_EQUAL(inode.special, MARK << MARK_SHIFT);
    CU_ASSERT_EQUAL(inode_mode(&inode), 0640);
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_decode_refuses_what_linux_refuses),
        UNIT_TEST(test_an_empty_value_is_no_acl),
        UNIT_TEST(test_the_longest_acl_comes_back_whole),
        UNIT_TEST(test_the_first_class_that_fits_decides),
        UNIT_TEST(test_rights_of_two_groups_do_not_add_up),
        UNIT_TEST(test_an_empty_mask_leaves_the_mode_to_decide),
        UNIT_TEST(test_root_executes_by_the_shown_mode),
        UNIT_TEST(test_the_floor_grants_nobody_more),
        UNIT_TEST(test_an_inode_tells_of_its_acls),
        UNIT_TEST(test_a_device_keeps_its_number_and_gets_the_floor),
    };

    return UNIT_MAIN("base/acl", tests);
}
