/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Pairs npy files with the files of their labels: x.npy with y.npy,
 * train_images.npy with train_labels.npy. The labels are copied into the index,
 * so a sample with its label is still one read of one file.
 *
 * Units    bytes.
 * Threads  labels_pair() one; labels_attach() one a place and part.
 * Failure  said on stderr.
 */
#ifndef CAPSTAN_DATASET_LABELS_H
#define CAPSTAN_DATASET_LABELS_H

#include "dataset/candidate.h"

/** If all data files form pairs, set dataset->has_labels and the entries'
 *  `labels`, and unmark the files of labels. @return 0 or -1. */
int labels_pair(struct dataset *dataset, struct candidates *all);

/**
 * Append its label to each sample of a part's last file.
 *
 * @param name  of the file of labels.
 * @param type_inout  of the samples, owned; replaced by the type with labels.
 * @return 0, -EIO (printed), -E2BIG or -ENOMEM.
 */
int labels_attach(const struct place *place, const char *name,
                  struct index *part, char **type_inout);

#endif
