/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Who the session acts for, and where programs see its root.
 */
#pragma GCC visibility push(default)
#include <capstan/mount.h>
#pragma GCC visibility pop

#include "base/log.h"
#include "client/cli.h"
#include "client/grants/grants.h"
#include "client/paths/dirs.h"
#include "client/session/passes.h"

#include <assert.h>
#include <grp.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static_assert(2 * PASS_SIZE < CAPSTAN_PASS_MAX, "a pass fits its text");
static_assert(sizeof(gid_t) == sizeof(uint32_t), "groups are numbers");
static_assert(CAPSTAN_GROUPS_MAX == CRED_GROUPS_MAX, "the stated limit");

/* Not again for the same user: a mount sets the groups for every request. */
static void warn_of_groups(uint32_t uid)
{
    static _Atomic uint32_t last_uid = UINT32_MAX;

    if (atomic_exchange(&last_uid, uid) != uid)
        log_warn("user %u is in more than %u groups: the others give no rights",
                 uid, CRED_GROUPS_MAX);
}

static void set_groups(struct cred *cred, const uint32_t *groups, size_t n)
{
    if (n > CRED_GROUPS_MAX)
        warn_of_groups(cred->uid);
    cred->ngroups = (uint32_t)(n < CRED_GROUPS_MAX ? n : CRED_GROUPS_MAX);
    if (cred->ngroups > 0)
        memcpy(cred->groups, groups, cred->ngroups * sizeof(*groups));
}

/* Linux allows 65536 groups, more than fit on a small stack, and getgroups()
 * tells all of them or none. */
static void set_own(struct cred *cred)
{
    int n = getgroups(0, NULL);
    gid_t *groups = n > 0 ? calloc((size_t)n, sizeof(*groups)) : NULL;

    *cred = (struct cred){.uid = geteuid(), .gid = getegid()};
    if (groups != NULL)
        n = getgroups(n, groups);
    if (groups != NULL && n > 0)
        set_groups(cred, groups, (size_t)n);
    free(groups);
}

void capstan_session_set_caller(struct capstan_session *session,
                                const struct capstan_caller *caller)
{
    session->caller = *caller;
}

void capstan_session_set_cred(struct capstan_session *session,
                              const struct capstan_cred *cred)
{
    uint32_t former = session->cred.uid;

    if (cred == NULL) {
        set_own(&session->cred);
    } else {
        session->cred.uid = cred->uid;
        session->cred.gid = cred->gid;
        session->cred.is_checked = cred->is_checked;
        set_groups(&session->cred, cred->groups, cred->ngroups);
    }
    /* Leases on directories' rights are given to one user. */
    if (session->cred.uid != former && !cli_is_mount(session) &&
        session->dirs != NULL)
        cli_dirs_drop(session->dirs);
    session->set_groups = NULL;
    session->caller.user = session->cred.uid;
    session->cred_len = proto_cred_encode(&session->cred, session->cred_bytes);
    session->says_checked = session->cred.is_checked;
    cli_weigh_cred(session);
}

void capstan_session_defer_groups(struct capstan_session *session,
                                  void (*set)(void *ctx), void *ctx)
{
    session->set_groups = set;
    session->set_groups_ctx = ctx;
}

int capstan_session_set_prefix(struct capstan_session *session,
                               const char *prefix)
{
    size_t len = prefix != NULL ? strlen(prefix) : 0;

    if (len > PATH_LEN_MAX)
        return cli_fail(session, -ENAMETOOLONG, "prefix");
    while (len > 0 && prefix[len - 1] == '/')
        len--;
    if (len > 0)
        memcpy(session->prefix, prefix, len);
    session->prefix[len] = '\0';
    session->prefix_len = len;
    return 0;
}

const char *capstan_session_way_out(const struct capstan_session *session)
{
    return session->way_out;
}

void capstan_session_set_directory(struct capstan_session *session,
                                   uint64_t ino)
{
    session->directory = ino;
}

void capstan_pass_tell(struct capstan_session *session, uint64_t ino,
                       unsigned flags, char text[CAPSTAN_PASS_MAX])
{
    unsigned rights = (flags & CAPSTAN_OPEN_READ ? PASS_READ : 0) |
                      (flags & CAPSTAN_OPEN_WRITE ? PASS_WRITE : 0);
    uint8_t pass[PASS_SIZE];

    text[0] = '\0';
    if (!cli_shows_passes(session) ||
        !passes_find(session->passes, ino, rights, pass))
        return;
    for (unsigned i = 0; i < PASS_SIZE; i++)
        snprintf(text + 2 * i, 3, "%02x", pass[i]);
}

int capstan_pass_take(struct capstan_session *session, const char *text)
{
    uint8_t pass[PASS_SIZE];

    if (*text == '\0' || session->passes == NULL)
        return 0;
    if (strspn(text, "0123456789abcdef") != 2 * PASS_SIZE ||
        text[2 * PASS_SIZE] != '\0')
        return -EINVAL;
    for (unsigned i = 0; i < PASS_SIZE; i++) {
        const char digits[] = {text[2 * i], text[2 * i + 1], '\0'};

        pass[i] = (uint8_t)strtoul(digits, NULL, 16);
    }
    passes_keep(session->passes, pass, 1);
    return 0;
}
