/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Authentication of the callers that join a cluster.
 *
 * A caller proves one of two things. Either that it can read the cluster's
 * secret, a file of the servers' user: it sends an HMAC of both sides' random
 * numbers, so that the secret never travels. Or its identity: it sends a
 * credential that an outside service (munged) signs for the calling process.
 * Both are bound to one connection: they cover the target, the session and the
 * caller's endpoint, and from level 3 on the address that was called. The server
 * answers with an HMAC or, for callers without the secret, with a signature.
 *
 * Credentials have a real driver (auth_munge) and a simulated one (auth_sim).
 *
 * Threads  a checker belongs to one thread, and never blocks it; the rest is
 *          pure or says so.
 * Failure  error texts need AUTH_TEXT_MAX bytes, and name object and cause.
 */
#ifndef CAPSTAN_AUTH_H
#define CAPSTAN_AUTH_H

#include "base/cred.h"

#include <stddef.h>
#include <stdint.h>

#define AUTH_TEXT_MAX 256
#define AUTH_SECRET_SIZE 32u
#define AUTH_PROOF_SIZE 32u
#define AUTH_CREDENTIAL_MAX 2048u

enum auth_kind {
    AUTH_NONE,   /* callers are believed without proof */
    AUTH_SECRET, /* every caller proves the secret */
    AUTH_MUNGE,  /* callers prove the secret or their identity */
};

/** Return the name that cluster files use for this kind. */
const char *auth_kind_name(enum auth_kind kind);

/** Look up a kind by its name. @return false if the name is unknown. */
bool auth_kind_find(const char *name, enum auth_kind *kind_out);

#define AUTH_NONCE_SIZE 16u

/* What a caller has called, as it travels. Texts are padded with zeros. */
struct auth_challenge {
    uint8_t nonce[AUTH_NONCE_SIZE];
    uint8_t place; /* 0: the copy that serves; else a copy's number + 1 */
    char node[255];
    char service[64];
};

/* The connection to which a proof or a credential is bound. */
struct auth_bond {
    uint64_t cluster;
    uint64_t client;  /* random, the caller's */
    uint64_t session; /* random, the server's */
    const void *name; /* of the caller's endpoint */
    size_t name_len;
    const struct auth_challenge *challenge; /* NULL: the caller has sent none */
    uint16_t target;
};

/* --- secret.c: the cluster's secret --- */

struct auth_secret {
    uint8_t key[AUTH_SECRET_SIZE];
};

/**
 * Read a secret: a file of 16 to 4096 bytes that only its owner can read.
 *
 * @return 0, -ENOENT, -EACCES (may not be read), -EPERM (others can read it),
 *         -EINVAL (too short or long), or another errno; the text is set.
 */
int auth_secret_read(const char *path, struct auth_secret *secret_out,
                     char *text);

/**
 * Create a file with a new random secret, mode 0600. An existing file is kept.
 * @return 0, -EEXIST, or another errno.
 */
int auth_secret_make(const char *path);

/*
 * The side that gives a proof. Proofs differ by side, so that neither can be
 * reflected back to its sender.
 */
enum auth_side { AUTH_CALLER, AUTH_SERVER };

void auth_prove(const struct auth_secret *secret, const struct auth_bond *bond,
                enum auth_side side, uint8_t proof_out[AUTH_PROOF_SIZE]);

/** True if the proof is correct. Compares in constant time. */
bool auth_is_proven(const struct auth_secret *secret,
                    const struct auth_bond *bond, enum auth_side side,
                    const uint8_t proof[AUTH_PROOF_SIZE]);

#define AUTH_PASSWORD_SIZE 65u

/** Derive the password of the cluster's etcd user: 64 hexadecimal digits. */
void auth_etcd_password(const struct auth_secret *secret,
                        char password_out[AUTH_PASSWORD_SIZE]);

/* --- server_key.c: the key pair that follows from the secret --- */

#define AUTH_KEY_SIZE 65u /* the public key: 64 hexadecimal digits */
#define AUTH_PAIR_SIZE 64u
#define AUTH_SIGNATURE_SIZE 64u

struct auth_signer {
    uint8_t pair[AUTH_PAIR_SIZE];
    char key[AUTH_KEY_SIZE];
};

void auth_signer_init(struct auth_signer *signer,
                      const struct auth_secret *secret);

void auth_sign(const struct auth_signer *signer, const struct auth_bond *bond,
               uint8_t signature_out[AUTH_SIGNATURE_SIZE]);

/** True if the signer with this public key has signed the bond. */
bool auth_is_signed(const char key[AUTH_KEY_SIZE], const struct auth_bond *bond,
                    const uint8_t signature[AUTH_SIGNATURE_SIZE]);

void auth_nonce_make(uint8_t nonce_out[AUTH_NONCE_SIZE]);

/* --- Credentials --- */

struct auth_checker;

/**
 * Callback with the result of a credential check. rc is one of:
 * - 0, with the caller's identity, and its groups as this machine knows them;
 * - -EACCES, with a text: the credential is not for this bond, has expired, or
 *   was used before;
 * - -ERR_BUSY, with a text: the service does not answer. Retry later with a new
 *   credential, because this one may be used up.
 */
typedef void auth_done_fn(void *ctx, uint64_t id, int rc,
                          const struct cred *identity, const char *text);

struct auth_driver {
    /**
     * Create a credential for the calling process. May block for some ms, or
     * for seconds if the service is down.
     * @param room  AUTH_CREDENTIAL_MAX suffices.
     * @return 0; -EACCES, with a text.
     */
    int (*encode)(const struct auth_bond *bond, uint8_t *credential,
                  size_t room, size_t *len_out, char *text);

    /**
     * Create a checker.
     * @param wake  called from any thread, check()'s own included, when poll()
     *              has work; must not call the checker. Not called any more
     *              once destroy() has returned.
     * @return 0, -ENOMEM, -EAGAIN (no thread).
     */
    int (*create)(void (*wake)(void *ctx), void *ctx,
                  struct auth_checker **checker_out);
    void (*destroy)(struct auth_checker *checker);

    /**
     * Start a check. The arguments are copied.
     * @return 0, or -ERR_BUSY if the queue is full.
     */
    int (*check)(struct auth_checker *checker, uint64_t id,
                 const struct auth_bond *bond, const uint8_t *credential,
                 size_t len);

    /** Call done() for each finished check. @return how many. */
    int (*poll)(struct auth_checker *checker, auth_done_fn *done, void *ctx);
};

extern const struct auth_driver auth_munge;

/* Base of every driver's checker, which embeds it first. */
struct auth_checker {
    const struct auth_driver *driver;
};

#endif
