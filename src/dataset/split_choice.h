/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Keeps the splits of a dataset apart, by the rule of loader/format/splits.h.
 * Shards get an index for each split. A tree of small files is refused, because
 * each split needs its own top for the classes.
 *
 * Units    files.
 * Threads  one.
 * Failure  said on stderr.
 */
#ifndef CAPSTAN_DATASET_SPLIT_CHOICE_H
#define CAPSTAN_DATASET_SPLIT_CHOICE_H

#include "dataset/candidate.h"
#include "dataset/classes.h"

#define SPLITS_JOIN "join"

/** Unmark the data that are not of dataset->split. If that is NULL and the data
 *  have several splits, list them in dataset->splits.
 *  @return 0, or -1: also if a file's split is in doubt. */
int split_choice_select(struct dataset *dataset, struct candidates *all);

/**
 * Refuse a tree that holds several splits. One class that is named like a split,
 * as "train" in CIFAR-100, is no reason.
 *
 * @param tree  its object, name, context, count and root count.
 * @param directory_out  on failure: a directory that has just the first split,
 *                       owned; NULL if there is none.
 * @return 0 or -1.
 */
int split_choice_check_tree(const struct classes_tree *tree,
                            char **directory_out);

#endif
