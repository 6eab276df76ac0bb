/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Finds the samples in existing data files, for `capstan index`.
 *
 * Units    bytes; tokens.
 * Threads  those of dataset_run(); `told` is under the dataset's lock.
 * Failure  said on stderr.
 */
#ifndef CAPSTAN_DATASET_SCANNER_H
#define CAPSTAN_DATASET_SCANNER_H

#include "loader/format/type.h"
#include "dataset/dataset.h"
#include "dataset/filter.h"
#include "dataset/told.h"

struct scanner {
    struct told told;
    uint64_t header;       /* bytes in front of the records of each file */
    struct type type;      /* of records; bytes 0: none was given */
    uint64_t tokens;       /* of a sequence; 0: samples are as they lie */
    struct filter *filter; /* NULL: all samples are kept */
};

/** Scan the data files of one part into its index. This is a dataset_make_fn;
 *  dataset->context is a struct scanner. */
int scanner_make(struct dataset *dataset, const struct place *place,
                 struct dataset_file *file);

#endif
