/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Stores the stamp of a sealed file's source: the state in which movers have read it.
 * It goes with the file's origin.
 *
 * Threads  as meta/names.h.
 * Failure  likewise.
 */
#ifndef CAPSTAN_META_NAMES_STAMP_H
#define CAPSTAN_META_NAMES_STAMP_H

#include "meta/names.h"

/* As struct capstan_stamp. With an `ino` of 0, it stands for any state up to ctime_ns. */
struct stamp {
    int64_t ctime_ns;
    uint64_t ino, attributes;
};

/** @return put, drop: 0; get: 0, -ENOENT. */
int names_stamp_put(struct names *names, uint64_t ino,
                    const struct stamp *stamp);
int names_stamp_get(struct names *names, uint64_t ino, struct stamp *stamp_out);
int names_stamp_drop(struct names *names, uint64_t ino);

#endif
