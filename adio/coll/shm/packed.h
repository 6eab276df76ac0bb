/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Addresses a read's runs as one gapless stream, for the shared-memory ring.
 * All ranks read the same pieces, so a position means the same bytes on each.
 *
 * Units    bytes; a position counts from the first piece.
 * Threads  pure; any.
 * Failure  see the calls.
 */
#ifndef CAPSTAN_ADIO_COLL_PACKED_H
#define CAPSTAN_ADIO_COLL_PACKED_H

#include "adio/coll/core/runs.h"

/* A position in this rank's runs, laid end to end. */
struct packed_place {
    struct coll_cursor cursor;
    uint64_t at;
};

/**
 * List the runs of positions lo .. hi - 1, with their file offsets and with
 * contiguous memory from `data` on.
 * @return 0 or -ENOMEM.
 */
int coll_packed_list(const struct coll_list *mine, struct packed_place *place,
                     uint64_t lo, uint64_t hi, char *data,
                     struct coll_list *out);

/** Scatter positions lo .. hi - 1 from data to this rank's memory.
 *  @return bytes. */
uint64_t coll_packed_copy(const struct coll_list *mine,
                          struct packed_place *place, uint64_t lo, uint64_t hi,
                          const char *data);

#endif
