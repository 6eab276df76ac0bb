/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Raises a target's name store from any released format to the floor of
 * base/level.h, so that the rest of the server knows no earlier one.
 *
 * Units    none.
 * Threads  the owner of the store, before it serves.
 * Failure  after an error, a kill or a loss of power, the next call goes on.
 */
#ifndef CAPSTAN_MIGRATE_NAME_STORE_H
#define CAPSTAN_MIGRATE_NAME_STORE_H

#include "meta/names.h"

/**
 * Migrate a store that names_create() has just opened, in transactions of its own.
 *
 * @param members     the cluster file's targets. A store that has no list of its
 *                    own is checked against them.
 * @param keeps_root  the root directory belongs in this store.
 * @return 0, -ERR_CLUSTER (the targets do not fit; logged), -EIO, -ENOSPC, -ENOMEM.
 */
int migrate_names(struct names *names, const struct members *members,
                  bool keeps_root);

#endif
