/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Tells whether an index still matches its files. Both engines use this check.
 *
 * Units    bytes.
 * Threads  no state.
 * Failure  a negative code; `text` names file, cause and remedy.
 */
#ifndef CAPSTAN_LOADER_STALE_H
#define CAPSTAN_LOADER_STALE_H

#include "loader/format/index.h"
#include "loader/public.h"

/** As capstan_samples_check_sources(). */
int stale_check(const struct index *index, const struct capstan_sources *where,
                char text[CAPSTAN_SOURCES_TEXT_MAX]);

/* --- stale_files.c: the dataset's files, by their names in the index --- */

/** As the `list` of struct capstan_sources. */
int stale_list(const struct capstan_sources *where, const char *name,
               capstan_listed_fn *each, void *ctx);

/** As its `read`. */
int stale_read(const struct capstan_sources *where, const char *name,
               uint64_t offset, void *buffer, size_t length,
               uint64_t *size_out);

/** When a local index was written; INT64_MIN for any other. */
int64_t stale_index_time(const struct capstan_sources *where);

/* --- stale_remedy.c --- */

/** Append the command that indexes anew to a text. */
void stale_append_remedy(const struct index *index,
                         const struct capstan_sources *where,
                         char text[CAPSTAN_SOURCES_TEXT_MAX]);

#endif
