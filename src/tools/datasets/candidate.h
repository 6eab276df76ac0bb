/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The files among which choose_files() chooses, and the rules of single formats
 * that it applies to them.
 *
 * Units    bytes.
 * Threads  one.
 * Failure  said on stderr.
 */
#ifndef CAPSTAN_TOOLS_CANDIDATE_H
#define CAPSTAN_TOOLS_CANDIDATE_H

#include "tools/datasets/content.h"
#include "tools/datasets/dataset.h"

struct candidate {
    struct place_entry entry;
    enum index_format named;
    struct content content;
    bool is_known; /* content */
    bool is_data;
    const char *why; /* it is not, if a format's rule says so; static */
};

struct candidates {
    struct candidate *list;
    size_t count;
    bool is_named; /* names say which are data */
};

/** Read its first bytes, once. @return 0 or -1; a file that is not there is
 *  told of later. */
int candidate_look(const struct place *place, struct candidate *candidate);

/** Mark the files that are records or tokens, which have no mark of their own:
 *  all but those that are something else. @return 0 or -1. */
int choose_records(const struct dataset *dataset, const struct place *place,
                   struct candidates *all);

/** Mark the files that are a sample each: all but strays. @return 0 or -1. */
int choose_raw(struct dataset *dataset, struct candidates *all);

/** Where MDS shards have an index.json, make the data those that it lists, in
 *  its order. It also sets the format of a dataset that has none.
 *  @return 0, or -1: also where a shard is missing or is another. */
int choose_mds(struct dataset *dataset, const struct place *place,
               struct candidates *all);

#endif
