/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Credentials of munged, whose payload is the bond's hash.
 *
 * How long libmunge 0.5 waits: not at all if there is no socket, 2 s if none
 * listens on it, 10 s (five times 2 s) for a munged that takes a request and
 * does not answer. It writes to the socket without MSG_NOSIGNAL.
 *
 * Possible failure modes are munged's codes: those that judge a credential are
 * final, those of the way to munged are -ERR_BUSY. Groups come from the user
 * database of this machine; a user that it does not have is in none.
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

/* @return NULL if there is no memory. */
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

/* In munge's own words. */
static void say(munge_ctx_t context, munge_err_t error, char *text)
{
    const char *words = context != NULL ? munge_ctx_strerror(context) : NULL;

    snprintf(text, AUTH_TEXT_MAX, "munge: %s",
             words != NULL ? words : munge_strerror(error));
}

/* Block SIGPIPE. @return was one pending? */
static bool pipe_signal_hold(sigset_t *before_out)
{
    sigset_t pipe_signal, pending;

    sigemptyset(&pipe_signal);
    sigaddset(&pipe_signal, SIGPIPE);
    pthread_sigmask(SIG_BLOCK, &pipe_signal, before_out);
    return sigpending(&pending) == 0 && sigismember(&pending, SIGPIPE) == 1;
}

/* Take the one that came since, and let others through again. */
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

/* Is it the way to munged that failed, not the credential? */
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

/* The user's name. @return false if there is none; *rc_out tells of a database
 * that does not answer. */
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

static int judge(const uint8_t bond[BOND_HASH_SIZE], const uint8_t *credential,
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
    static const struct checker_kind kind = {&auth_munge, judge, true};

    return checker_create(&kind, wake, ctx, checker_out);
}

const struct auth_driver auth_munge = {
    .encode = encode,
    .create = create,
    .destroy = checker_destroy,
    .check = checker_check,
    .poll = checker_poll,
};
