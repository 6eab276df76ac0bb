/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Finds and validates the samples of a JSON Lines file (jsonlines.org): UTF-8,
 * one JSON value a line. A sample is a line without its end (LF, CR LF or CR)
 * or a byte-order mark. Blank lines are no samples.
 *
 * Units    bytes; lines, counted from 1.
 * Threads  no state.
 * Failure  as scan_file().
 */
#ifndef CAPSTAN_LOADER_JSONL_H
#define CAPSTAN_LOADER_JSONL_H

#include "loader/format/scan.h"

/* For capstan_loader_type(). */
#define JSONL_TYPE "{\"json\": {}}"

/**
 * Call `found` for each sample of a JSON Lines file.
 * @param line_out  set on failure, as is why_out: static, or NULL.
 */
int jsonl_scan(const struct scan_source *source, scan_row_fn found,
               void *context, uint64_t *line_out, const char **why_out);

/**
 * True if the file looks like JSON Lines: its first line is an object, and the
 * next line begins another. A single JSON document fails this test.
 */
bool jsonl_is_likely(const struct scan_source *source);

#endif
