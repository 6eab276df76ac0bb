/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * X.509 certificates that follow from a cluster's secret, for the etcd of
 * `capstan up`. Every host that has the secret makes the same authority, so
 * nothing more is handed out. They are valid at all times.
 *
 * Units    -
 * Threads  one.
 * Failure  a text of AUTH_TEXT_MAX bytes.
 */
#ifndef CAPSTAN_AUTH_CERTIFICATES_H
#define CAPSTAN_AUTH_CERTIFICATES_H

#include "auth/auth.h"

#define AUTH_PEM_MAX 16384

/* As PEM texts. */
struct auth_certificates {
    char authority[AUTH_PEM_MAX];
    char certificate[AUTH_PEM_MAX]; /* signed by the authority */
    char key[AUTH_PEM_MAX];         /* of that certificate; private */
};

/**
 * Make the authority, and a certificate for servers and clients alike.
 *
 * @param hosts  the addresses and names that it is for, up to a NULL.
 * @return 0, -ENOENT (GnuTLS cannot be loaded) or -EINVAL.
 */
int auth_certificates_make(const struct auth_secret *secret,
                           const char *const *hosts,
                           struct auth_certificates *certificates_out,
                           char *text);

#endif
