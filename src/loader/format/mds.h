/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Finds the samples and column types of a MosaicML shard (MDS, version 2):
 *
 *     u32 samples, u32 offsets[samples + 1], a JSON object, the samples
 *
 * The object has the columns; `index.json` repeats it and lists the shards. A
 * sample is a u32 length for each column that has no fixed one, then the
 * columns.
 *
 * Units    bytes.
 * Threads  no state.
 * Failure  as scan_file().
 */
#ifndef CAPSTAN_LOADER_MDS_H
#define CAPSTAN_LOADER_MDS_H

#include "loader/format/scan.h"

/**
 * Call `found` for each sample of a shard.
 * @param type_out  the samples' type, as JSON: {"mds": OBJECT}; ended with
 *                  free(3).
 */
int mds_scan(const struct scan_source *source, scan_row_fn found, void *context,
             char **type_out, uint64_t *at_out);

#endif
