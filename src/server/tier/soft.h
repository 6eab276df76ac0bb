/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The home's part in soft seals (base/inode.h), for TIER_SET.
 *
 * Once a file has had a soft seal, each of its seals has a new turn. A thaw opens the
 * columns in the turn that the file has, and they keep it. So they refuse every late
 * message of a seal, release or fetch.
 *
 * Units    nanoseconds since the epoch.
 * Threads  the names thread, within a transaction.
 * Failure  as meta/names.h.
 */
#ifndef CAPSTAN_SERVER_TIER_SOFT_H
#define CAPSTAN_SERVER_TIER_SOFT_H

#include "meta/names.h"
#include "proto/proto.h"

/** Give a writable inode the turn and the kind of its coming seal. */
void soft_begin_seal(struct inode *inode, bool is_soft);

/** Make a soft seal final, even one that is being thawed, and store the inode. */
int soft_make_final(struct names *names, struct inode *inode);

/** True if an origin has the bytes of a file with a soft seal.
 *  @param seal  not 0: the caller has checked the file under the seal of this turn
 *  less 1. Else the origin only moves.
 *  @param old  NULL: the file has none. */
bool soft_takes_origin(const struct inode *inode, uint32_t seal,
                       const struct origin *old, const struct origin *origin);

/** Take the next step of a thaw, unless it is the client's (client/io/thaw.c).
 *  @return 0, or -ERR_SEALED if the seal is final. */
int soft_thaw(struct names *names, const struct proto_req_tier_set *req,
              struct inode *inode, uint64_t now_ns);

#endif
