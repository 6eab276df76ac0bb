/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Chooses the data files of a dataset in a directory: by name (x.tar,
 * x.tfrecord) or, if no name shows a format, by their first bytes. Files left
 * out are reported, with the reason. If the directory has no data, its
 * subdirectories are searched.
 *
 * Units    bytes.
 * Threads  one.
 * Failure  said on stderr.
 */
#ifndef CAPSTAN_DATASET_CHOOSE_H
#define CAPSTAN_DATASET_CHOOSE_H

#include "dataset/dataset.h"

/** Find a dataset's data files, group them into parts, and detect the format
 *  unless it is set.
 *  @param names  files and directories; none: all in the dataset's directory.
 *  @return 0 or -1. */
int choose_files(struct dataset *dataset, char **names, size_t count);

#endif
