/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A proof is HMAC-SHA256 with the secret's key over the connection's `struct
 * bond_head` and the name of the client's endpoint; a credential's payload is a
 * hash of the same (auth/bond.h). So neither serves another connection.
 */
#include "auth/bond.h"

#include <sodium.h>

void bond_hash(const struct auth_bond *bond, uint8_t hash_out[BOND_HASH_SIZE])
{
    static const char words[][BOND_WORD_SIZE] = {"credential", "challenge"};
    struct bond_head head = bond_head(bond, words[bond->challenge != NULL]);
    crypto_generichash_state state;

    crypto_generichash_init(&state, NULL, 0, BOND_HASH_SIZE);
    crypto_generichash_update(&state, (const uint8_t *)&head, sizeof(head));
    if (bond->challenge != NULL)
        crypto_generichash_update(&state, (const uint8_t *)bond->challenge,
                                  sizeof(*bond->challenge));
    crypto_generichash_update(&state, bond->name, bond->name_len);
    crypto_generichash_final(&state, hash_out, BOND_HASH_SIZE);
}
