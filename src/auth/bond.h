/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Encodes a bond, the identity of a connection, for proofs and credentials: a
 * little-endian header of fixed size, then the endpoint's name, so that no two
 * bonds have the same bytes. A word at the front says what they are used for.
 * A bond with a challenge has other words, and that in front of the name.
 *
 * Threads  pure; any.
 * Failure  none.
 */
#ifndef CAPSTAN_AUTH_BOND_H
#define CAPSTAN_AUTH_BOND_H

#include "auth/auth.h"

#include <assert.h>
#include <endian.h>
#include <string.h>

#define BOND_WORD_SIZE 16u
#define BOND_HASH_SIZE 32u

struct bond_head {
    char word[BOND_WORD_SIZE];
    uint64_t cluster;
    uint64_t client;
    uint64_t session;
    uint64_t target;
};
static_assert(sizeof(struct bond_head) == 48, "no padding");
static_assert(sizeof(struct auth_challenge) == 336, "no padding");

static inline struct bond_head bond_head(const struct auth_bond *bond,
                                         const char word[BOND_WORD_SIZE])
{
    struct bond_head head = {
        .cluster = htole64(bond->cluster),
        .client = htole64(bond->client),
        .session = htole64(bond->session),
        .target = htole64(bond->target),
    };

    memcpy(head.word, word, BOND_WORD_SIZE);
    return head;
}

/** Compute the hash that a credential carries in place of the bond. */
void bond_hash(const struct auth_bond *bond, uint8_t hash_out[BOND_HASH_SIZE]);

#endif
