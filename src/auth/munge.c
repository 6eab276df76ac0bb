/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The munge driver: credentials of munged, whose payload is the bond's hash.
 *
 * libmunge 0.5 fails at once if there is no socket, after 2 s if nothing
 * listens on it, and after 10 s (five times 2 s) if munged takes a request and
 * does not answer. It writes to the socket without MSG_NOSIGNAL.
 *
 * Possible failure modes are munged's codes: a rejected credential is final,
 * and a failure to reach munged is -ERR_BUSY. Groups come from the user
 * database of this machine; an unknown user has none.
 */
#include "auth/checker.h"

#include <errno.h>
#include <grp.h>
#include <munge.h>
#include <pwd.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "base/env.h"
#include "base/err.h"
#include "base/log.h"

#define USER_BYTES_MAX 16384u /* of one entry of the user database */

/* Create a context for the configured socket. @return NULL without memory. */
static munge_ctx_t context_create(void)
{
    const char *socket = env_text(ENV_MUNGE_SOCKET);
    munge_ctx_t context = munge_ctx_create();

    if (context == NULL || socket == NULL ||
        munge_ctx_set(context, MUNGE_OPT_SOCKET, socket) == EMUNGE_SUCCESS)
        return context;
    munge_ctx_destroy(context);
    return NULL;
}

/* Copy munge's message for the error into `text`. */
static void say(munge_ctx_t context, munge_err_t error, char *text)
{
    const char *words = context != NULL ? munge_ctx_strerror(context) : NULL;

    snprintf(text, AUTH_TEXT_MAX, "munge: %s",
             words != NULL ? words : munge_strerror(error));
}

/* Block SIGPIPE. @return true if one was pending already. */
static bool pipe_signal_hold(sigset_t *before_out)
{
    sigset_t pipe_signal, pending;

    sigemptyset(&pipe_signal);
    sigaddset(&pipe_signal, SIGPIPE);
    pthread_sigmask(SIG_BLOCK, &pipe_signal, before_out);
    return sigpending(&pending) == 0 && sigismember(&pending, SIGPIPE) == 1;
}

/* Discard a SIGPIPE that was raised meanwhile, and restore the signal mask. */
static void pipe_signal_release(const sigset_t *before, bool was_pending)
{
    static const struct timespec at_once;
    sigset_t pipe_signal;

    sigemptyset(&pipe_signal);
    sigaddset(&pipe_signal, SIGPIPE);
    if (!was_pending)
        while (sigtimedwait(&pipe_signal, NULL, &at_once) < 0 && errno == EINTR)
            ;
    pthread_sigmask(SIG_SETMASK, before, NULL);
}

static munge_err_t ask_for_credential(munge_ctx_t context,
                                      const struct auth_bond *bond,
                                      char **credential_out)
{
    uint8_t hash[BOND_HASH_SIZE];
    munge_err_t error;
    sigset_t before;
    bool was_pending;

    bond_hash(bond, hash);
    was_pending = pipe_signal_hold(&before);
    error = munge_encode(credential_out, context, hash, sizeof(hash));
    pipe_signal_release(&before, was_pending);
    return error;
}

static int encode(const struct auth_bond *bond, uint8_t *credential,
                  size_t room, size_t *len_out, char *text)
{
    munge_ctx_t context = context_create();
    munge_err_t error = EMUNGE_NO_MEMORY;
    char *made = NULL;
    size_t len;

    if (context != NULL)
        error = ask_for_credential(context, bond, &made);
    len = error == EMUNGE_SUCCESS ? strlen(made) : 0;
    if (error != EMUNGE_SUCCESS) {
        say(context, error, text);
    } else if (len > room) {
        error = EMUNGE_OVERFLOW;
        snprintf(text, AUTH_TEXT_MAX, "munge: a credential of %zu bytes", len);
    } else {
        memcpy(credential, made, len);
        *len_out = len;
    }
    free(made);
    munge_ctx_destroy(context);
    return error == EMUNGE_SUCCESS ? 0 : -EACCES;
}

/* True if munged could not be asked, so that the credential may be valid. */
static bool is_silence(munge_err_t error)
{
    return error == EMUNGE_SOCKET || error == EMUNGE_TIMEOUT ||
           error == EMUNGE_NO_MEMORY;
}

static int decode(const uint8_t bond[BOND_HASH_SIZE], const char *credential,
                  uid_t *uid_out, gid_t *gid_out, char *text)
{
    munge_ctx_t context = context_create();
    munge_err_t error = EMUNGE_NO_MEMORY;
    void *payload = NULL;
    int len = 0, rc = 0;

    if (context != NULL)
        error =
            munge_decode(credential, context, &payload, &len, uid_out, gid_out);
    if (error != EMUNGE_SUCCESS) {
        say(context, error, text);
        rc = is_silence(error) ? -ERR_BUSY : -EACCES;
    } else if (len != (int)BOND_HASH_SIZE ||
               memcmp(payload, bond, BOND_HASH_SIZE) != 0) {
        snprintf(text, AUTH_TEXT_MAX,
                 "munge: credential made for another connection");
        rc = -EACCES;
    }
    free(payload);
    munge_ctx_destroy(context);
    return rc;
}

/*
 * Look up a user by uid. @return false if none is found; *rc_out is then
 * -ERR_BUSY if the database failed.
 */
static bool find_user(uid_t uid, struct passwd *user, char *bytes, int *rc_out)
{
    struct passwd *found = NULL;
    int error = getpwuid_r(uid, user, bytes, USER_BYTES_MAX, &found);

    /* getpwuid(3) lists these for "not found". */
    *rc_out = found != NULL || error == 0 || error == ENOENT ||
                      error == ESRCH || error == EBADF || error == EPERM
                  ? 0
                  : -ERR_BUSY;
    return found != NULL;
}

static int find_groups(struct cred *identity, char *text)
{
    gid_t groups[CRED_GROUPS_MAX + 1]; /* the user's own is among them */
    int n = CRED_GROUPS_MAX + 1, rc;
    char bytes[USER_BYTES_MAX];
    struct passwd user;

    if (!find_user(identity->uid, &user, bytes, &rc)) {
        if (rc != 0)
            snprintf(text, AUTH_TEXT_MAX, "user %u cannot be looked up",
                     identity->uid);
        return rc;
    }
    if (getgrouplist(user.pw_name, identity->gid, groups, &n) < 0) {
        log_warn("user %u is in more than %u groups: the others give no rights",
                 identity->uid, CRED_GROUPS_MAX);
        n = CRED_GROUPS_MAX + 1;
    }
    for (int i = 0; i < n && identity->ngroups < CRED_GROUPS_MAX; i++)
        if (groups[i] != identity->gid)
            identity->groups[identity->ngroups++] = groups[i];
    return 0;
}

static int verify(const uint8_t bond[BOND_HASH_SIZE], const uint8_t *credential,
                  size_t len, struct cred *identity_out, char *text)
{
    uid_t uid;
    gid_t gid;
    int rc;

    if (memchr(credential, '\0', len) != NULL) {
        snprintf(text, AUTH_TEXT_MAX, "munge: credential with a zero in it");
        return -EACCES;
    }
    rc = decode(bond, (const char *)credential, &uid, &gid, text);
    if (rc != 0)
        return rc;
    *identity_out = (struct cred){.uid = uid, .gid = gid};
    return find_groups(identity_out, text);
}

static int create(void (*wake)(void *ctx), void *ctx,
                  struct auth_checker **checker_out)
{
    static const struct checker_kind kind = {&auth_munge, verify, true};

    return checker_create(&kind, wake, ctx, checker_out);
}

const struct auth_driver auth_munge = {
    .encode = encode,
    .create = create,
    .destroy = checker_destroy,
    .check = checker_check,
    .poll = checker_poll,
};
