/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Decides whether pictures whose names agree up to the first dot are the fields
 * of one sample (07.left.png, 07.right.png), or a sample each (shot 10.15.png,
 * shot 10.16.png).
 *
 * They are fields if a file of their key labels them all (07.txt), or if their
 * names behind the key recur under other keys. Else their keys end at the last
 * dot.
 *
 * Units    files.
 * Threads  the caller's.
 * Failure  said on stderr.
 */
#ifndef CAPSTAN_DATASET_PICTURES_H
#define CAPSTAN_DATASET_PICTURES_H

#include "dataset/sources.h"

/**
 * Give each picture that is not a field a key of its own.
 *
 * @param sources  sorted, before and after.
 * @param is_each  none are fields.
 * @return 0 or -1.
 */
int pictures_split(struct sources *sources, bool is_each);

/**
 * Put the samples in torchvision's order, if each has a picture in a directory.
 *
 * @param has_keys  the files of a key are a sample; else each file is.
 * @return 0 or -1.
 */
int pictures_order(struct sources *sources, bool has_keys);

#endif
