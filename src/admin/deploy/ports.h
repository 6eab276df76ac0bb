/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Ports for the servers and etcd of `capstan up`.
 *
 * Threads  one.
 * Failure  said on stderr.
 */
#ifndef CAPSTAN_ADMIN_DEPLOY_PORTS_H
#define CAPSTAN_ADMIN_DEPLOY_PORTS_H

#include "admin/deploy/etcd.h"

#define PORTS_MAX (DEPLOY_HERE_MAX * DEPLOY_TARGETS_MAX + ETCD_PORTS)

/** Find `count` ports, at most PORTS_MAX, that are free on this machine now.
 *  @return 0 or -1. */
int ports_find(unsigned *ports, unsigned count);

#endif
