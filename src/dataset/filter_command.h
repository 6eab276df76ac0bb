/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Filters one sample: by commands, each started anew for it, or by a connected
 * process that answers for one sample after another. Both ends of a connection
 * are on one machine, so its numbers, all u64, are in native byte order:
 *
 *     request   the number of files; for each: the length of its name, the
 *               length of its data, the name, the data
 *     reply     a verdict: 0 unchanged, 1 left out, 2 changed, 3 failed; if
 *               changed, the files as above
 *
 * Units    bytes.
 * Threads  any; one a connection.
 * Failure  FILTER_FAILS, said on stderr.
 */
#ifndef CAPSTAN_DATASET_FILTER_COMMAND_H
#define CAPSTAN_DATASET_FILTER_COMMAND_H

#include "dataset/filter.h"

/** Run the commands of --keep and --map on a sample. */
enum filter_verdict filter_by_commands(const struct filter_options *opts,
                                       struct filter_sample *sample);

enum filter_verdict filter_by_process(int socket, struct filter_sample *sample);

#endif
