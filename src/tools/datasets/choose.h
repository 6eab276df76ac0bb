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
#ifndef CAPSTAN_TOOLS_CHOOSE_H
#define CAPSTAN_TOOLS_CHOOSE_H

#include "tools/datasets/dataset.h"

/** Set the files of a dataset, and its format unless it has one.
 *  @param names  files, and directories with them; none: those in the
 *  directory. @return 0 or -1. */
int choose_files(struct dataset *dataset, char **names, size_t count);

#endif
