/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Groups files into the samples of a tar shard, and names them so that
 * WebDataset and capstan index find the same samples.
 *
 * Both take a name up to the first dot of its last component as the key, and
 * the rest as the field, in lower case. A dot that belongs to the key becomes
 * "_".
 *
 * Units    files.
 * Threads  the caller's.
 * Failure  said on stderr.
 */
#ifndef CAPSTAN_DATASET_SAMPLES_H
#define CAPSTAN_DATASET_SAMPLES_H

#include "dataset/sources.h"

/**
 * Group the sources into samples: set keys and names, sort by them, and drop
 * strays and the files of incomplete samples.
 *
 * @return 0, or -1: two files would be the same field of a sample.
 */
int samples_form(struct sources *sources, const char *from,
                 const struct sources_limits *limits);

#endif
