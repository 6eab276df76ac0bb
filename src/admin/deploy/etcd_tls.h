/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Writes the certificates of the etcd that `up` makes. etcd's password guards
 * only its keys: members, alarms and the port between members are open to
 * whoever can connect. So every port asks for a certificate.
 *
 *     ROOT/secret.tls/   for clients: ca.pem, cert.pem and key.pem
 *     ROOT/etcdN/tls/    the same for member N, with its host's addresses
 *
 * The previous release cannot use such an etcd. So the first directory also
 * records that TLS is allowed: a new cluster has it, and an older one from
 * `capstan upgrade finish` on. A cluster with `auth: none` has no TLS.
 *
 * Units    -
 * Threads  one. Hosts may share the root.
 * Failure  said on stderr.
 */
#ifndef CAPSTAN_ADMIN_DEPLOY_ETCD_TLS_H
#define CAPSTAN_ADMIN_DEPLOY_ETCD_TLS_H

#define ETCD_TLS_OF_MEMBER "tls"

/** @return 0 or -1. */
int etcd_tls_allow(const char *root);
bool etcd_tls_is_allowed(const char *root);

/** Write the clients' files, if the cluster file names an etcd with TLS.
 *  @return 0 or -1. */
int etcd_tls_write_client(const char *root);

/**
 * Write a member's files.
 * @param directory  the member's.
 * @param host       as the cluster file names it.
 * @return 0; 1: the authority is another one than before; -1.
 */
int etcd_tls_write_member(const char *root, const char *directory,
                          const char *host);

#endif
