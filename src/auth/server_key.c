/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The servers' key pair, by which callers without the secret recognize them.
 *
 * It is an Ed25519 pair (RFC 8032) whose seed is the keyed BLAKE2b hash of a
 * fixed string, so all servers of a cluster have the same, and nothing more is
 * stored. It signs only hashes of bonds.
 *
 * A credential of munge would name the servers' user, whose number differs
 * between hosts and is unknown on clients. The cluster file names the key, since
 * nothing else can tell a client before its first call whom to believe. A new
 * secret needs a new line. A connection costs a signature and its check, but no
 * round trip.
 */
#include "auth/bond.h"

#include <sodium.h>
#include <stdlib.h>

static_assert(AUTH_SIGNATURE_SIZE == crypto_sign_BYTES, "a signature");
static_assert(AUTH_KEY_SIZE == 2 * crypto_sign_PUBLICKEYBYTES + 1, "in hex");
static_assert(AUTH_PAIR_SIZE == crypto_sign_SECRETKEYBYTES, "a secret key");

/* libsodium wants this first. It fails only if it cannot take its mutex. */
static void start_sodium(void)
{
    if (sodium_init() < 0)
        abort();
}

void auth_signer_init(struct auth_signer *signer,
                      const struct auth_secret *secret)
{
    static const char word[] = "seed of the servers' key";
    uint8_t seed[crypto_sign_SEEDBYTES], key[crypto_sign_PUBLICKEYBYTES];

    start_sodium();
    crypto_generichash(seed, sizeof(seed), (const uint8_t *)word, strlen(word),
                       secret->key, sizeof(secret->key));
    crypto_sign_seed_keypair(key, signer->pair, seed);
    sodium_bin2hex(signer->key, sizeof(signer->key), key, sizeof(key));
    sodium_memzero(seed, sizeof(seed));
}

void auth_sign(const struct auth_signer *signer, const struct auth_bond *bond,
               uint8_t signature_out[AUTH_SIGNATURE_SIZE])
{
    uint8_t hash[BOND_HASH_SIZE];

    bond_hash(bond, hash);
    crypto_sign_detached(signature_out, NULL, hash, sizeof(hash), signer->pair);
}

bool auth_is_signed(const char key[AUTH_KEY_SIZE], const struct auth_bond *bond,
                    const uint8_t signature[AUTH_SIGNATURE_SIZE])
{
    uint8_t hash[BOND_HASH_SIZE], bytes[crypto_sign_PUBLICKEYBYTES];

    start_sodium();
    if (sodium_hex2bin(bytes, sizeof(bytes), key, AUTH_KEY_SIZE - 1, NULL, NULL,
                       NULL) != 0)
        return false;
    bond_hash(bond, hash);
    return crypto_sign_verify_detached(signature, hash, sizeof(hash), bytes) ==
           0;
}

void auth_nonce_make(uint8_t nonce_out[AUTH_NONCE_SIZE])
{
    start_sodium();
    randombytes_buf(nonce_out, AUTH_NONCE_SIZE);
}
