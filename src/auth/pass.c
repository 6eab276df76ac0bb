/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A pass on the wire: 24 bytes of fields, little-endian, and 16 bytes of
 * SipHash-2-4 over them.
 *
 * Asking the home at each access would cost a round trip, whereas passes come
 * with attributes that clients fetch anyway. A signature is checked in less than
 * 0.1 us, so no list of checked passes is kept. A pass adds 40 bytes for each
 * inode to a request, and servers' clocks must agree within its minute.
 */
#include "auth/pass.h"

#include <assert.h>
#include <endian.h>
#include <errno.h>
#include <sodium.h>
#include <string.h>

#include "base/cred.h"

#define SET_GID 02000u
#define STICKY 01000u
#define CHANGES_NAMES (PASS_WRITE | PASS_EXEC)

struct pass_bytes {
    uint64_t ino;
    uint32_t uid;
    uint32_t gid;
    uint32_t made_s;
    uint16_t rights;
    uint8_t type;
    uint8_t zero;
    uint8_t signature[16];
};
#define SIGNED offsetof(struct pass_bytes, signature)

static_assert(sizeof(struct pass_bytes) == PASS_SIZE, "no padding");
static_assert(SIGNED == 24, "no padding");
static_assert(crypto_shorthash_siphashx24_BYTES == 16, "a signature");
static_assert(sizeof(struct pass_key) == crypto_shorthash_siphashx24_KEYBYTES,
              "its key");
static_assert(AUTH_SECRET_SIZE == crypto_kdf_KEYBYTES, "what it is made of");
static_assert((int)PASS_EXEC == CRED_EXEC && (int)PASS_WRITE == CRED_WRITE &&
                  (int)PASS_READ == CRED_READ,
              "the first three as CRED_*");

void pass_key_derive(const struct auth_secret *secret, uint64_t cluster,
                     struct pass_key *key_out)
{
    static const char context[crypto_kdf_CONTEXTBYTES] = "passes";

    crypto_kdf_derive_from_key(key_out->key, sizeof(key_out->key), cluster,
                               context, secret->key);
}

uint16_t pass_rights(const struct cred *user, const struct inode *inode,
                     const struct acl *access)
{
    static const unsigned asked[] = {CRED_EXEC, CRED_WRITE, CRED_READ};
    unsigned rights = 0;

    for (size_t i = 0; i < sizeof(asked) / sizeof(asked[0]); i++)
        if (acl_may(user, inode, access, asked[i]) == 0)
            rights |= asked[i];
    if (inode->type == INODE_DIR && (rights & CHANGES_NAMES) == CHANGES_NAMES &&
        acl_may(user, inode, access, CHANGES_NAMES) != 0)
        rights |= PASS_SPLIT;
    if (cred_owns(user, inode))
        rights |= PASS_OWNS;
    if (inode->type == INODE_DIR && (inode->mode & STICKY))
        rights |= PASS_STICKY;
    return (uint16_t)rights;
}

struct pass pass_of(const struct cred *user, const struct inode *inode,
                    uint32_t now_s)
{
    bool hands_on = inode->type == INODE_DIR && (inode->mode & SET_GID);

    return (struct pass){
        .ino = inode->ino,
        .uid = user->uid,
        .gid = hands_on ? inode->gid : PASS_GID_NONE,
        .made_s = now_s,
        .rights = pass_rights(user, inode, NULL),
        .type = (uint8_t)inode->type,
    };
}

static void sign(const struct pass_key *key, const void *bytes,
                 uint8_t signature_out[16])
{
    crypto_shorthash_siphashx24(signature_out, bytes, SIGNED, key->key);
}

void pass_write(const struct pass_key *key, const struct pass *pass,
                uint8_t at[PASS_SIZE])
{
    struct pass_bytes bytes = {
        .ino = htole64(pass->ino),
        .uid = htole32(pass->uid),
        .gid = htole32(pass->gid),
        .made_s = htole32(pass->made_s),
        .rights = htole16(pass->rights),
        .type = pass->type,
    };

    sign(key, &bytes, bytes.signature);
    memcpy(at, &bytes, sizeof(bytes));
}

int pass_read(const struct pass_key *key, const uint8_t at[PASS_SIZE],
              struct pass *pass_out)
{
    uint8_t signature[16];

    sign(key, at, signature);
    if (sodium_memcmp(signature, at + SIGNED, sizeof(signature)) != 0)
        return -EACCES;
    pass_peek(at, pass_out);
    return 0;
}

void pass_peek(const uint8_t at[PASS_SIZE], struct pass *pass_out)
{
    struct pass_bytes bytes;

    memcpy(&bytes, at, sizeof(bytes));
    *pass_out = (struct pass){
        .ino = le64toh(bytes.ino),
        .uid = le32toh(bytes.uid),
        .gid = le32toh(bytes.gid),
        .made_s = le32toh(bytes.made_s),
        .rights = le16toh(bytes.rights),
        .type = bytes.type,
    };
}

bool pass_is_current(const struct pass *pass, uint32_t now_s)
{
    uint32_t lasts_s = pass->type == INODE_DIR ? PASS_DIR_S : PASS_FILE_S;
    uint32_t age_s = now_s - pass->made_s, ahead_s = pass->made_s - now_s;

    return age_s < lasts_s || ahead_s < lasts_s;
}
