/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The cluster map: the text of the cluster file, and edits of where copies of
 * targets lie. `capstan target` puts the edited text into the cluster's etcd
 * (key `capstan/CLUSTER/map`), from where servers take it; clients get it from
 * servers by themselves.
 *
 * Threads  as the session.
 * Failure  as the session.
 */
#ifndef CAPSTAN_MAP_H
#define CAPSTAN_MAP_H

#include <stddef.h>
#include <stdint.h>

#include <capstan/session.h>

#ifdef __cplusplus
extern "C" {
#endif

#define CAPSTAN_COPY_NONE 255 /* no copy's number */

/* The location of a target's copy. Strings live as long as the session. */
struct capstan_copy_place {
    unsigned copy; /* its number */
    unsigned
        replaces; /* the copy that goes when this one is in sync; or NONE */
    const char *server;
    const char *node;
    const char *directory;
};

/**
 * Get the location of a target's copy; index 0 .. capstan_copy_count() - 1.
 * @return 0, or -EINVAL: there is no such copy.
 */
int capstan_copy_place(const struct capstan_session *session, uint16_t target,
                       size_t index, struct capstan_copy_place *place_out);

/** The cluster's id. */
uint64_t capstan_session_cluster_id(const struct capstan_session *session);

/** Return the name of server `index`, or NULL past the last one. */
const char *capstan_session_server(const struct capstan_session *session,
                                   size_t index);

/** Return the path of the cluster's secret, or NULL if it has none. */
const char *capstan_session_secret(const struct capstan_session *session);

/**
 * Return the text of the session's map; it lives as long as the session.
 * @param version_out  rises with each edit.
 */
const char *capstan_session_map(const struct capstan_session *session,
                                uint64_t *version_out);

/**
 * Adopt the map read from etcd, unless it is older than the session's.
 * @return 0, -EINVAL (no map of this cluster) or -ENOMEM.
 */
int capstan_session_set_map(struct capstan_session *session, const char *text);

/**
 * As capstan_session_set_map(), but also adopt an older map: a cluster file may
 * have any version.
 */
int capstan_session_take_map(struct capstan_session *session, const char *text);

/**
 * Adopt the servers' map, even if the cluster file has a higher version. Waits
 * for three seconds at most.
 * @return 0, or -ETIMEDOUT: no server answers.
 */
int capstan_session_ask_map(struct capstan_session *session);

/**
 * Fetch the map that a target's server uses, whatever its version.
 * @param text_out  set on success; free(3) it.
 * @return 0, -EAGAIN (it has changed meanwhile), -ETIMEDOUT or -ENOMEM.
 */
int capstan_target_map(struct capstan_session *session, uint16_t target,
                       char **text_out);

struct capstan_map_edit {
    uint16_t target;
    int is_removal;
    unsigned copy;         /* removal: its number */
    const char *server;    /* else where a copy is to be */
    const char *directory; /* NULL: beside the server's others */
    const char *service;   /* its port; NULL: one that is free in the map */
    unsigned replaces;     /* as in its place */
};

/**
 * Apply edits to the session's map, and return the text of the next version.
 * The session keeps its current map.
 *
 * @param edits     in order.
 * @param text_out  set on success; free(3) it.
 * @return 0, -EINVAL (no such target, server or copy; the only copy; a result
 *         that is no map) or -ENOMEM.
 */
int capstan_map_edit(struct capstan_session *session,
                     const struct capstan_map_edit *edits, size_t count,
                     char **text_out);

#ifdef __cplusplus
}
#endif

#endif
