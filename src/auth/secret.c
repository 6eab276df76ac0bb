/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The cluster's secret: a file, the key derived from it, and proofs of the key.
 *
 * The key is the BLAKE2b hash of all of the file's bytes, a newline at the end
 * included. A proof is HMAC-SHA-256 (RFC 2104) of the bond's bytes. The
 * password for etcd is the keyed BLAKE2b hash of a fixed string.
 *
 * A new file is written under a temporary name and then linked into place, so
 * that readers never see a partial file, and only one of two creators succeeds.
 */
#include "auth/bond.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <sodium.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/err.h"

#define FILE_MIN 16u
#define FILE_MAX 4096u
#define OTHERS (S_IRWXG | S_IRWXO)

static_assert(AUTH_SECRET_SIZE == crypto_auth_hmacsha256_KEYBYTES, "a key");
static_assert(AUTH_PROOF_SIZE == crypto_auth_hmacsha256_BYTES, "a proof");

/* Format an error text about the secret's file. @return code. */
[[gnu::format(printf, 4, 5)]] static int
refuse(const char *path, int code, char *text, const char *format, ...)
{
    va_list args;
    int len;

    len = snprintf(text, AUTH_TEXT_MAX, "secret %.160s: ", path);
    va_start(args, format);
    vsnprintf(text + len, AUTH_TEXT_MAX - (size_t)len, format, args);
    va_end(args);
    return code;
}

static int check_mode(const char *path, int fd, char *text)
{
    struct stat st;

    if (fstat(fd, &st) != 0)
        return refuse(path, -errno, text, "%s", err_text(-errno));
    if (!S_ISREG(st.st_mode))
        return refuse(path, -EINVAL, text, "not a regular file");
    if (st.st_mode & OTHERS)
        return refuse(path, -EPERM, text,
                      "mode %04o lets others than its owner in: chmod 600",
                      st.st_mode & 07777u);
    return 0;
}

/* Read to the end of the file, or `room` bytes. @return bytes, or -errno. */
static ssize_t read_whole(int fd, uint8_t *data, size_t room)
{
    size_t len = 0;
    ssize_t n;

    do {
        n = read(fd, data + len, room - len);
        len += n > 0 ? (size_t)n : 0;
    } while (n > 0 || (n < 0 && errno == EINTR));
    return n < 0 ? -errno : (ssize_t)len;
}

static int read_key(const char *path, int fd, struct auth_secret *secret,
                    char *text)
{
    uint8_t data[FILE_MAX + 1];
    ssize_t len = read_whole(fd, data, sizeof(data));
    int rc = 0;

    if (len < 0)
        rc = refuse(path, (int)len, text, "%s", err_text((int)len));
    else if (len < (ssize_t)FILE_MIN || len > (ssize_t)FILE_MAX)
        rc = refuse(path, -EINVAL, text, "%s than %u bytes",
                    len < (ssize_t)FILE_MIN ? "shorter" : "longer",
                    len < (ssize_t)FILE_MIN ? FILE_MIN : FILE_MAX);
    else
        crypto_generichash(secret->key, sizeof(secret->key), data, (size_t)len,
                           NULL, 0);
    sodium_memzero(data, sizeof(data));
    return rc;
}

int auth_secret_read(const char *path, struct auth_secret *secret_out,
                     char *text)
{
    int fd, rc;

    /* A FIFO must not make anybody wait. */
    fd = open(path, O_RDONLY | O_CLOEXEC | O_NOCTTY | O_NONBLOCK);
    if (fd < 0)
        return refuse(path, -errno, text, "%s", err_text(-errno));
    rc = check_mode(path, fd, text);
    if (rc == 0)
        rc = read_key(path, fd, secret_out, text);
    close(fd);
    return rc;
}

/*
 * Write and sync a random secret. It is a line of hexadecimal digits, because
 * people copy it between machines.
 */
static int write_random(int fd)
{
    uint8_t random[AUTH_SECRET_SIZE];
    char line[2 * sizeof(random) + 1];
    ssize_t n;

    randombytes_buf(random, sizeof(random));
    sodium_bin2hex(line, sizeof(line), random, sizeof(random));
    line[sizeof(line) - 1] = '\n';
    n = write(fd, line, sizeof(line));
    sodium_memzero(random, sizeof(random));
    sodium_memzero(line, sizeof(line));
    if (n != (ssize_t)sizeof(line))
        return n < 0 ? -errno : -ENOSPC;
    return fsync(fd) == 0 ? 0 : -errno;
}

int auth_secret_make(const char *path)
{
    char aside[PATH_MAX];
    int fd, rc;

    if (sodium_init() < 0)
        return -EIO;
    if (snprintf(aside, sizeof(aside), "%s.XXXXXX", path) >= PATH_MAX)
        return -ENAMETOOLONG;
    fd = mkostemp(aside, O_CLOEXEC); /* mode 0600 */
    if (fd < 0)
        return -errno;
    rc = write_random(fd);
    close(fd);
    if (rc == 0 && link(aside, path) != 0)
        rc = -errno;
    unlink(aside);
    return rc;
}

void auth_prove(const struct auth_secret *secret, const struct auth_bond *bond,
                enum auth_side side, uint8_t proof_out[AUTH_PROOF_SIZE])
{
    static const char words[][2][BOND_WORD_SIZE] = {
        [AUTH_CALLER] = {"proof of caller", "caller's answer"},
        [AUTH_SERVER] = {"proof of server", "server's answer"},
    };
    const struct auth_challenge *challenge = bond->challenge;
    struct bond_head head = bond_head(bond, words[side][challenge != NULL]);
    crypto_auth_hmacsha256_state state;

    crypto_auth_hmacsha256_init(&state, secret->key, sizeof(secret->key));
    crypto_auth_hmacsha256_update(&state, (const uint8_t *)&head, sizeof(head));
    if (challenge != NULL)
        crypto_auth_hmacsha256_update(&state, (const uint8_t *)challenge,
                                      sizeof(*challenge));
    crypto_auth_hmacsha256_update(&state, bond->name, bond->name_len);
    crypto_auth_hmacsha256_final(&state, proof_out);
    sodium_memzero(&state, sizeof(state));
}

bool auth_is_proven(const struct auth_secret *secret,
                    const struct auth_bond *bond, enum auth_side side,
                    const uint8_t proof[AUTH_PROOF_SIZE])
{
    uint8_t good[AUTH_PROOF_SIZE];

    auth_prove(secret, bond, side, good);
    return sodium_memcmp(good, proof, sizeof(good)) == 0;
}

void auth_etcd_password(const struct auth_secret *secret,
                        char password_out[AUTH_PASSWORD_SIZE])
{
    static const char word[] = "password of etcd";
    uint8_t hash[AUTH_PASSWORD_SIZE / 2];

    crypto_generichash(hash, sizeof(hash), (const uint8_t *)word, strlen(word),
                       secret->key, sizeof(secret->key));
    sodium_bin2hex(password_out, AUTH_PASSWORD_SIZE, hash, sizeof(hash));
    sodium_memzero(hash, sizeof(hash));
}
