/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Simulated credentials.
 */
#ifndef CAPSTAN_DOUBLES_AUTH_H
#define CAPSTAN_DOUBLES_AUTH_H

#include "auth/auth.h"

/* Simulated driver: accepts the identity that auth_sim_be() has set. */
extern const struct auth_driver auth_sim;

/**
 * Set the identity that auth_sim's encode() uses from now on; it is copied.
 * With NULL, encode() fails with -EACCES.
 */
void auth_sim_be(const struct cred *identity);

#endif
