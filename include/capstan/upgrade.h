/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Upgrades: which releases servers and clients run, and the cluster's level.
 *
 * Servers store only what the previous release reads until the level is raised.
 * After that, no downgrade is possible.
 *
 * Units    a release 1.2.3 is the number 1002003.
 * Threads  as the session.
 * Failure  as the session.
 */
#ifndef CAPSTAN_UPGRADE_H
#define CAPSTAN_UPGRADE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include <capstan/error.h>
#include <capstan/session.h>

#ifdef __cplusplus
extern "C" {
#endif

#define CAPSTAN_HOST_MAX 65 /* bytes of a host's name, with its NUL */

struct capstan_server_release {
    const char *server; /* its name; valid as long as the session */
    uint32_t release;   /* 0: none of its targets and copies answers */
    uint32_t level_max; /* the highest that it knows */
    bool is_silent;     /* one of its targets or copies does not answer */
};

/* Clients of one release on one host. */
struct capstan_client_release {
    uint32_t release;
    uint32_t sessions; /* at the target that has the most */
    char host[CAPSTAN_HOST_MAX];
};

struct capstan_releases {
    struct capstan_server_release *servers; /* that have a target or a copy */
    size_t nservers;
    /* By release and host. Only for callers that may act for others. */
    struct capstan_client_release *clients;
    size_t nclients;
    bool has_more_clients; /* a target has more hosts than one answer holds */
    uint32_t level_known;  /* the highest that this library knows */
    bool has_level;       /* some target has told its level; else these are 0 */
    uint32_t level_least; /* of the targets that are served */
    uint32_t level_most;
    uint32_t level_first; /* of the first target, which is raised first */
    size_t nunserved;     /* targets whose level is not known */
};

/* Flags of capstan_releases_ask(). */
#define CAPSTAN_RELEASES_CLIENTS 1u /* ask for clients too */
#define CAPSTAN_RELEASES_QUICK                                                 \
    2u /* give silent copies a second at most, and
                                       look for no newer map */

/**
 * Query the release and level of every target and copy at once.
 *
 * @param releases_out  set on success only; ended with capstan_releases_free().
 * @return 0 (see each server), -ENOMEM, or without CAPSTAN_RELEASES_QUICK an error
 *         for a server whose release is too old.
 */
int capstan_releases_ask(struct capstan_session *session, unsigned flags,
                         struct capstan_releases **releases_out);

/** Free *releases_p and set it to NULL. A NULL *releases_p is allowed. */
void capstan_releases_free(struct capstan_releases **releases_p);

/**
 * Raise all targets to the highest level that this library knows. A call that
 * was interrupted is completed by the next.
 *
 * @return 0; -ENOTSUP (a server runs an older release) or -EHOSTDOWN (a server
 *         does not answer, or a target is not served), which change nothing;
 *         -EPERM (no administrator), -ETIMEDOUT, -ENOMEM.
 */
int capstan_upgrade_finish(struct capstan_session *session);

#ifdef __cplusplus
}
#endif

#endif
