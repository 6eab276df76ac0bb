/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Records in an index what it is made of (loader/format/provenance.h), so that a
 * loader can refuse it once the files differ.
 *
 * Units    bytes.
 * Threads  those of the index and the place.
 * Failure  said on stderr.
 */
#ifndef CAPSTAN_DATASET_RECORD_H
#define CAPSTAN_DATASET_RECORD_H

#include "dataset/candidate.h"

/** Record the command's name and options, as a shell takes them.
 *  @return 0 or -1. */
int record_command(struct dataset *dataset, const char *command);

/** Record an operand; a directory is taken with all below it. @return 0, -1. */
int record_operand(struct dataset *dataset, const char *name,
                   bool is_directory);

/**
 * Record which new files would be data.
 *
 * @param is_deep  without operands, the data were found in subdirectories.
 * @return 0 or -1.
 */
int record_choice(struct dataset *dataset, const struct place *place,
                  const struct candidates *all, bool is_deep);

/** Record for packed shards what `capstan index` would. @return 0 or -1. */
int record_packed(struct dataset *dataset, const struct place *place);

/** Record size and sum of a file that a part depends on. @return 0 or -1. */
int record_whole(struct index *part, struct place_file *file, const char *name);

/** Record the end of a part's last file, a tar file, if another member would fit
 *  in there. @return 0 or -1. */
int record_end(struct index *part, struct place_file *file);

#endif
