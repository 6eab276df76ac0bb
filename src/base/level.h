/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Format levels: a cluster's level says which formats its servers may write.
 * Until `capstan upgrade finish` they write what the previous release reads.
 *
 * Each target stores its level with its names. A store below the floor rises to
 * it at its first start (migrate/name_store.h). A higher level is stored only after
 * every server has said that it knows that level.
 */
#ifndef CAPSTAN_BASE_LEVEL_H
#define CAPSTAN_BASE_LEVEL_H

enum level {
    LEVEL_FLOOR = 4, /* the highest of release 0.9 */
    LEVEL_MAX = LEVEL_FLOOR,
};

#endif
