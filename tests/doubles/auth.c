/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Simulated credentials: the identity that the caller claims, and the bond's
 * hash. Checks finish at once, on the calling thread.
 */
#include "auth/checker.h"
#include "doubles/auth.h"

#include <errno.h>
#include <stdio.h>

#define SIM_GROUPS_MAX 256 /* they travel in the credential */

struct sim_credential {
    uint8_t bond[BOND_HASH_SIZE];
    uint32_t uid;
    uint32_t gid;
    uint32_t ngroups;
    uint32_t groups[SIM_GROUPS_MAX];
};
static_assert(sizeof(struct sim_credential) <= AUTH_CREDENTIAL_MAX, "it fits");

static struct cred caller;
static bool is_somebody;

void auth_sim_be(const struct cred *identity)
{
    is_somebody = identity != NULL;
    if (is_somebody)
        caller = *identity;
}

static int refuse(char *text, const char *why)
{
    snprintf(text, AUTH_TEXT_MAX, "simulated credential: %s", why);
    return -EACCES;
}

static int encode(const struct auth_bond *bond, uint8_t *credential,
                  size_t room, size_t *len_out, char *text)
{
    struct sim_credential bytes = {
        .uid = caller.uid, .gid = caller.gid, .ngroups = caller.ngroups};

    if (!is_somebody)
        return refuse(text, "the caller is nobody");
    if (room < sizeof(bytes) || caller.ngroups > SIM_GROUPS_MAX)
        return refuse(text, "no room");
    bond_hash(bond, bytes.bond);
    memcpy(bytes.groups, caller.groups, sizeof(bytes.groups));
    memcpy(credential, &bytes, sizeof(bytes));
    *len_out = sizeof(bytes);
    return 0;
}

static int verify(const uint8_t bond[BOND_HASH_SIZE], const uint8_t *credential,
                  size_t len, struct cred *identity_out, char *text)
{
    struct sim_credential bytes;

    if (len != sizeof(bytes))
        return refuse(text, "malformed");
    memcpy(&bytes, credential, sizeof(bytes));
    if (bytes.ngroups > SIM_GROUPS_MAX)
        return refuse(text, "malformed");
    if (memcmp(bytes.bond, bond, BOND_HASH_SIZE) != 0)
        return refuse(text, "made for another connection");
    *identity_out = (struct cred){
        .uid = bytes.uid, .gid = bytes.gid, .ngroups = bytes.ngroups};
    memcpy(identity_out->groups, bytes.groups, sizeof(bytes.groups));
    return 0;
}

static int create(void (*wake)(void *ctx), void *ctx,
                  struct auth_checker **checker_out)
{
    static const struct checker_kind kind = {&auth_sim, verify, false};

    return checker_create(&kind, wake, ctx, checker_out);
}

const struct auth_driver auth_sim = {
    .encode = encode,
    .create = create,
    .destroy = checker_destroy,
    .check = checker_check,
    .poll = checker_poll,
};
