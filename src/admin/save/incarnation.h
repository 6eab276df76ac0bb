/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Begins a new incarnation of a restored cluster in an empty etcd. The first
 * host publishes its backup's map, and the others join it, each server once.
 *
 * Threads  one.
 * Failure  said on stderr; -1.
 */
#ifndef CAPSTAN_ADMIN_SAVE_INCARNATION_H
#define CAPSTAN_ADMIN_SAVE_INCARNATION_H

#include "admin/placement/map.h"

struct incarnation {
    struct shared_map etcd;
    const char *file;             /* the cluster file's name */
    const struct cluster *backup; /* with the addresses that count now */
    struct cluster *now;          /* the map in etcd; NULL: there is none */
};

/** Open the backup's etcd, and lock it if the cluster has a secret. Call
 *  incarnation_close() also after a failure. */
int incarnation_open(struct incarnation *self, const struct cluster *backup,
                     const char *file);
void incarnation_close(struct incarnation *self);

/** Check that etcd is empty and all servers are stopped, or else that etcd has
 * a restore which this backup can join. */
int incarnation_check(struct incarnation *self);

/** Fail if this server was restored before and the cluster has run since. */
int incarnation_check_server(struct incarnation *self, const char *server);

/** Run incarnation_check(), and publish the backup's map unless etcd has one
 *  that it can join. Sets `now`. */
int incarnation_begin(struct incarnation *self);

/** Note in etcd that a server is restored. */
int incarnation_note_server(struct incarnation *self, const char *server);

#endif
