/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Both keys are Ed25519 pairs (RFC 8410) whose seeds are keyed hashes, as in
 * server_key.c. Subjects have no common name, which etcd would take for a user.
 *
 * GnuTLS is loaded on first use, like libcurl: with the libraries that it needs,
 * it would add milliseconds to every command.
 */
#include "auth/certificates.h"

#include <arpa/inet.h>
#include <dlfcn.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include <gnutls/x509.h>
#include <sodium.h>

#define LIBRARY "libgnutls.so.30"
#define AUTHORITY "O=Capstan authority"
#define HOLDER "O=Capstan"
#define NEVER ((time_t)-1)

#define FUNCTIONS(X)                                                           \
    X(strerror)                                                                \
    X(x509_crt_deinit)                                                         \
    X(x509_crt_export)                                                         \
    X(x509_crt_init)                                                           \
    X(x509_crt_set_activation_time)                                            \
    X(x509_crt_set_basic_constraints)                                          \
    X(x509_crt_set_dn)                                                         \
    X(x509_crt_set_expiration_time)                                            \
    X(x509_crt_set_key)                                                        \
    X(x509_crt_set_serial)                                                     \
    X(x509_crt_set_subject_alt_name)                                           \
    X(x509_crt_set_version)                                                    \
    X(x509_crt_sign2)                                                          \
    X(x509_privkey_deinit)                                                     \
    X(x509_privkey_export_pkcs8)                                               \
    X(x509_privkey_import_ecc_raw)                                             \
    X(x509_privkey_init)

/* GnuTLS, and its first error. After one, no further call is made. */
struct gnutls {
#define X(name) typeof(gnutls_##name) *name;
    FUNCTIONS(X)
#undef X
    int rc;
};

#define CALL(tls, name, ...)                                                   \
    ((tls)->rc = (tls)->rc < 0 ? (tls)->rc : (tls)->name(__VA_ARGS__))

struct identity {
    gnutls_x509_privkey_t key;
    gnutls_x509_crt_t certificate;
};

static bool find(void *handle, const char *name, void *function_out)
{
    void *found = dlsym(handle, name);

    memcpy(function_out, &found, sizeof(found));
    return found != nullptr;
}

static bool load(struct gnutls *tls)
{
    void *handle = dlopen(LIBRARY, RTLD_NOW | RTLD_LOCAL);
    bool is_loaded = handle != nullptr;

#define X(name)                                                                \
    is_loaded = is_loaded && find(handle, "gnutls_" #name, &tls->name);
    FUNCTIONS(X)
#undef X
    return is_loaded;
}

static void derive_key(struct gnutls *tls, const struct auth_secret *secret,
                       const char *subject, gnutls_x509_privkey_t *key_out)
{
    uint8_t seed[crypto_sign_SEEDBYTES], pair[crypto_sign_SECRETKEYBYTES];
    uint8_t public[crypto_sign_PUBLICKEYBYTES];
    const gnutls_datum_t x = {public, sizeof(public)}, k = {seed, sizeof(seed)};

    crypto_generichash(seed, sizeof(seed), (const uint8_t *)subject,
                       strlen(subject), secret->key, sizeof(secret->key));
    crypto_sign_seed_keypair(public, pair, seed);
    CALL(tls, x509_privkey_init, key_out);
    CALL(tls, x509_privkey_import_ecc_raw, *key_out, GNUTLS_ECC_CURVE_ED25519,
         &x, nullptr, &k);
    sodium_memzero(seed, sizeof(seed));
    sodium_memzero(pair, sizeof(pair));
}

/* Make a key, and a certificate that is not signed yet. */
static void identity_init(struct gnutls *tls, const struct auth_secret *secret,
                          const char *subject, struct identity *self)
{
    const bool is_authority = strcmp(subject, AUTHORITY) == 0;
    const uint8_t serial = is_authority ? 1 : 2;

    *self = (struct identity){};
    derive_key(tls, secret, subject, &self->key);
    CALL(tls, x509_crt_init, &self->certificate);
    CALL(tls, x509_crt_set_version, self->certificate, 3);
    CALL(tls, x509_crt_set_serial, self->certificate, &serial, sizeof(serial));
    CALL(tls, x509_crt_set_dn, self->certificate, subject, nullptr);
    CALL(tls, x509_crt_set_activation_time, self->certificate, 0);
    CALL(tls, x509_crt_set_expiration_time, self->certificate, NEVER);
    CALL(tls, x509_crt_set_key, self->certificate, self->key);
    CALL(tls, x509_crt_set_basic_constraints, self->certificate, is_authority,
         -1);
}

static void identity_fini(const struct gnutls *tls, struct identity *self)
{
    tls->x509_crt_deinit(self->certificate);
    tls->x509_privkey_deinit(self->key);
}

static void add_host(struct gnutls *tls, gnutls_x509_crt_t certificate,
                     const char *host)
{
    const bool is_ipv6 = strchr(host, ':') != nullptr;
    struct in6_addr address;

    if (inet_pton(is_ipv6 ? AF_INET6 : AF_INET, host, &address) == 1)
        CALL(tls, x509_crt_set_subject_alt_name, certificate,
             GNUTLS_SAN_IPADDRESS, &address,
             is_ipv6 ? sizeof(address) : sizeof(struct in_addr),
             GNUTLS_FSAN_APPEND);
    else
        CALL(tls, x509_crt_set_subject_alt_name, certificate,
             GNUTLS_SAN_DNSNAME, host, (unsigned)strlen(host),
             GNUTLS_FSAN_APPEND);
}

static void sign(struct gnutls *tls, const struct identity *self,
                 const struct identity *authority, char pem_out[AUTH_PEM_MAX])
{
    CALL(tls, x509_crt_sign2, self->certificate, authority->certificate,
         authority->key, GNUTLS_DIG_SHA512, 0);
    CALL(tls, x509_crt_export, self->certificate, GNUTLS_X509_FMT_PEM, pem_out,
         &(size_t){AUTH_PEM_MAX});
}

int auth_certificates_make(const struct auth_secret *secret,
                           const char *const *hosts,
                           struct auth_certificates *out, char *text)
{
    struct identity authority, holder;
    struct gnutls tls = {};

    if (!load(&tls)) {
        snprintf(text, AUTH_TEXT_MAX, "%.180s: install GnuTLS 3.6 or later",
                 dlerror());
        return -ENOENT;
    }
    identity_init(&tls, secret, AUTHORITY, &authority);
    identity_init(&tls, secret, HOLDER, &holder);
    for (; *hosts != nullptr; hosts++)
        add_host(&tls, holder.certificate, *hosts);
    sign(&tls, &authority, &authority, out->authority);
    sign(&tls, &holder, &authority, out->certificate);
    CALL(&tls, x509_privkey_export_pkcs8, holder.key, GNUTLS_X509_FMT_PEM,
         nullptr, GNUTLS_PKCS_PLAIN, out->key, &(size_t){AUTH_PEM_MAX});
    identity_fini(&tls, &holder);
    identity_fini(&tls, &authority);
    if (tls.rc >= 0)
        return 0;
    snprintf(text, AUTH_TEXT_MAX, "GnuTLS: %s", tls.strerror(tls.rc));
    return -EINVAL;
}
