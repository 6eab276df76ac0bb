/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Candidate data files of a dataset, and the per-format rules (records, raw,
 * MDS) by which choose_files() marks them as data.
 *
 * Units    bytes.
 * Threads  one.
 * Failure  said on stderr.
 */
#ifndef CAPSTAN_DATASET_CANDIDATE_H
#define CAPSTAN_DATASET_CANDIDATE_H

#include "dataset/content.h"
#include "dataset/dataset.h"

struct candidate {
    struct place_entry entry;
    enum index_format named;
    struct content content;
    bool is_known; /* `content` has been read */
    bool is_data;
    const char *why; /* why a format's rule leaves it out; static */
};

struct candidates {
    struct candidate *list;
    size_t count;
};

/** Read a candidate's first bytes, once, and classify them into `content`.
 *  @return 0 or -1; a missing file is reported later. */
int candidate_look(const struct place *place, struct candidate *candidate);

/** Mark the files of records or tokens as data. These have no magic number, so
 *  all files count that are not recognized as something else.
 *  @return 0 or -1. */
int choose_records(const struct dataset *dataset, const struct place *place,
                   struct candidates *all);

/** Mark all files but strays as data, one sample each. @return 0 or -1. */
int choose_raw(struct dataset *dataset, struct candidates *all);

/** If MDS shards have an index.json, take the shards that it lists as the data,
 *  in its order. Also sets the format of a dataset that has none.
 *  @return 0, or -1: also if a shard is missing or differs from the list. */
int choose_mds(struct dataset *dataset, const struct place *place,
               struct candidates *all);

#endif
