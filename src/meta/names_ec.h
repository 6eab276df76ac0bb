/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Stores the records of erasure-coded files (base/ec.h), and two indexes
 * derived from them: the file of each slice, and the queue of coding jobs.
 *
 * Units, threads and failure as names.h.
 */
#ifndef CAPSTAN_META_NAMES_EC_H
#define CAPSTAN_META_NAMES_EC_H

#include "base/ec.h"
#include "meta/names.h"

#define NAMES_DROPPED_MAX 256u
#define NAMES_EC_WAIT_MAX_NS 3600000000000ull /* until a job is due */

/** Read a file's record; all zeros if it has none. */
int names_ec_get(struct names *names, uint64_t ino,
                 struct ec_record *record_out);

/**
 * Replace a file's record. Each slice or draft that only the old one has gets
 * an orphan. A record without slices, order and failure is removed.
 */
int names_ec_put(struct names *names, uint64_t ino,
                 const struct ec_record *record);

/** Remove a file's record, if any. Its slices and drafts get orphans. */
int names_ec_drop(struct names *names, uint64_t ino);

/** Find the file of a slice or draft. @return 0 or -ENOENT. */
int names_ec_owner(struct names *names, uint64_t object, uint64_t *ino_out);

/** Test, read-only, whether names_ec_next() has a job. @return 0 or -ENOENT. */
int names_ec_look(struct names *names, unsigned priorities, uint64_t now_ns);

/**
 * Find the most urgent job that is due.
 *
 * @param priorities  how many of the first enum ec_priority count.
 * @return 0, -ENOENT, or -EIO for a damaged record, whose job is removed.
 */
int names_ec_next(struct names *names, unsigned priorities, uint64_t now_ns,
                  uint64_t *ino_out);

/** Visit the records of files whose number is above `after`, in that order,
 *  while `each` says true. Damaged ones are logged and passed over. */
typedef bool names_ec_fn(void *ctx, uint64_t ino,
                         const struct ec_record *record);
int names_ec_records(struct names *names, uint64_t after, names_ec_fn *each,
                     void *ctx);

/** True if slices have got orphans since the last names_take_dropped(). */
bool names_has_dropped(const struct names *names);

/** Return and clear their objects; a 0 stands for many more. @return count. */
unsigned names_take_dropped(struct names *names,
                            uint64_t objects_out[NAMES_DROPPED_MAX]);

#endif
