/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Administration of etcd for commands: health checks, authentication and the
 * replacement of members.
 *
 * Servers log in as ETCD_USER, which may read and change what lies below
 * "capstan/" and nothing else; root has the same password. Clusters that share
 * an etcd share a secret, too.
 *
 * Units    milliseconds.
 * Threads  any. A call makes up to ten requests, each of which may wait for
 *          etcd's disk, and gives up if one takes limit_ms.
 * Failure  a code and a text of ETCD_TEXT_MAX bytes, without the place.
 */
#ifndef CAPSTAN_REGISTRY_ETCD_ADMIN_H
#define CAPSTAN_REGISTRY_ETCD_ADMIN_H

#include "registry/etcd_json.h"

#include <stdint.h>

struct etcd_member {
    const char *place;
    const char *secret; /* its path, for certificates (http.h); or NULL */
};

/**
 * Check that a member serves requests, which means that it has a quorum.
 * @param is_open_out  on success, true if authentication is off.
 * @return 0, -EHOSTUNREACH, -ETIMEDOUT, -EIO or -ENOMEM.
 */
int etcd_look(struct etcd_member member, uint64_t limit_ms, bool *is_open_out,
              char *text);

/**
 * Turn authentication on, with this password. Idempotent.
 * @return 0, -EACCES (etcd has another password), or as etcd_look().
 */
int etcd_lock(struct etcd_member member, const char *password,
              uint64_t limit_ms, char *text);

/** Turn authentication off. Idempotent. @return as etcd_lock(). */
int etcd_unlock(struct etcd_member member, const char *password,
                uint64_t limit_ms, char *text);

/**
 * Replace a member that has lost its data by a new one with the same peer URL,
 * which the caller must then start. Idempotent. etcd refuses a change of
 * members until all others have seen each other for 5 s.
 * @param member    another one.
 * @param other     that member's peer URL. An etcd without such a member is the
 *                  wrong one, and is left unchanged.
 * @param password  NULL if authentication is off.
 * @return as etcd_lock().
 */
int etcd_replace(struct etcd_member member, const char *other, const char *peer,
                 const char *password, uint64_t limit_ms, char *text);

#endif
