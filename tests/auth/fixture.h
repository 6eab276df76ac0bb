/* SPDX-License-Identifier: BSD-3-Clause */
/* A bond, and what a checker has told last, for the tests of src/auth. */
#ifndef TESTS_AUTH_FIXTURE_H
#define TESTS_AUTH_FIXTURE_H

#include "auth/auth.h"
#include "base/rng.h"

#include "tests/base/unit.h"

#include <stdatomic.h>
#include <string.h>

static const struct auth_bond fixture_bond = {.cluster = 0x1122334455667788,
                                              .client = 2,
                                              .session = 3,
                                              .name = "tcp:a",
                                              .name_len = 5,
                                              .target = 4};

/* Every bond that differs from it in one field. */
#define FIXTURE_OTHERS 7
static inline struct auth_bond fixture_other(unsigned n)
{
    struct auth_bond bond = fixture_bond;

    bond.cluster += n == 0;
    bond.client += n == 1;
    bond.session += n == 2;
    bond.target = (uint16_t)(bond.target + (n == 3));
    bond.name = n == 4 ? "tcp:b" : bond.name;
    bond.name_len -= n == 5;
    bond.name_len = n == 6 ? 0 : bond.name_len;
    return bond;
}

/* Change, cut or lengthen by a few bytes. *len_inout stays below room. */
static inline void fixture_damage(struct rng *rng, uint8_t *bytes,
                                  size_t *len_inout, size_t room)
{
    size_t len = *len_inout;

    if (rng_chance(rng, 30))
        len = rng_below(rng, room);
    for (size_t i = *len_inout; i < len; i++)
        bytes[i] = (uint8_t)rng_next(rng);
    for (uint64_t n = 1 + rng_below(rng, 4); n > 0 && len > 0; n--)
        bytes[rng_below(rng, len)] ^= (uint8_t)(1 + rng_below(rng, 255));
    *len_inout = len;
}

struct fixture_told {
    unsigned count;
    uint64_t id;
    int rc;
    struct cred identity;
    char text[AUTH_TEXT_MAX];
};

static inline void fixture_done(void *ctx, uint64_t id, int rc,
                                const struct cred *identity, const char *text)
{
    struct fixture_told *told = ctx;

    told->count++;
    told->id = id;
    told->rc = rc;
    told->identity = *identity;
    snprintf(told->text, sizeof(told->text), "%s", text);
}

static inline void fixture_wake(void *ctx)
{
    atomic_fetch_add((atomic_uint *)ctx, 1);
}

#endif
