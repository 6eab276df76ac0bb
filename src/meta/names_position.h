/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The replication position of a name store: the last batch that it got from a
 * primary with copies.
 *
 * Such a primary numbers its batches. It writes the number into its store in
 * the batch's own transaction, and so does every copy: two whole stores with
 * the same position hold the same pairs. A store that is opened without copies
 * loses its position, so that it equals none of its former copies.
 *
 * Threads  the owner thread of the kv store.
 * Failure  as kv.h; a damaged record gives -EIO (logged).
 */
#ifndef CAPSTAN_META_NAMES_POSITION_H
#define CAPSTAN_META_NAMES_POSITION_H

#include "meta/kv.h"

struct names_position {
    uint64_t run;    /* from one opening of a primary to its close; 0: none */
    uint64_t number; /* of the batch in that run */
    bool is_partial; /* a copy that does not have everything yet */
};

/** Read the position; all 0 if the store has none. @return 0 or -EIO. */
int names_position_get(struct kv *kv, struct names_position *position_out);

/** Write the position, in the open transaction. */
int names_position_put(struct kv *kv, const struct names_position *position);

/** Remove the position, in the open transaction. */
int names_position_forget(struct kv *kv);

/** True if this is the key of the position. */
bool names_position_is_key(const void *key, size_t len);

static inline bool names_position_is_same(const struct names_position *a,
                                          const struct names_position *b)
{
    return a->run == b->run && a->number == b->number &&
           a->is_partial == b->is_partial;
}

#endif
