/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Checks credentials asynchronously, for all auth drivers: a bounded queue,
 * verified in order by a thread, or inline. A driver supplies the function that
 * verifies one, the verifier.
 *
 * Threads  as auth.h says; the verifier runs on the checker's thread, if it has
 *          one, with all signals blocked.
 * Failure  as auth.h says.
 */
#ifndef CAPSTAN_AUTH_CHECKER_H
#define CAPSTAN_AUTH_CHECKER_H

#include "auth/bond.h"

/*
 * Verify a credential, and return the identity of its creator.
 *
 * @param credential  1 to AUTH_CREDENTIAL_MAX bytes, followed by a NUL.
 * @return 0 with the identity; -EACCES or -ERR_BUSY with a text. After
 *         -ERR_BUSY, all queued checks get the same result without a call.
 */
typedef int checker_verify_fn(const uint8_t bond[BOND_HASH_SIZE],
                              const uint8_t *credential, size_t len,
                              struct cred *identity_out, char *text);

struct checker_kind {
    const struct auth_driver *driver;
    checker_verify_fn *verify;
    bool has_thread; /* the verifier may block */
};

/** Create a checker, as create() of struct auth_driver. */
int checker_create(const struct checker_kind *kind, void (*wake)(void *ctx),
                   void *ctx, struct auth_checker **checker_out);

/*
 * Implement destroy(), check() and poll() of struct auth_driver. destroy() does
 * not wait for a blocked verify(): its thread exits by itself, and no longer
 * calls wake().
 */
void checker_destroy(struct auth_checker *checker);
int checker_check(struct auth_checker *checker, uint64_t id,
                  const struct auth_bond *bond, const uint8_t *credential,
                  size_t len);
int checker_poll(struct auth_checker *checker, auth_done_fn *done, void *ctx);

#endif
