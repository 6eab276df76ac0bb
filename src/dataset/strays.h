/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Finds stray files in a tree of samples: a licence beside the classes, a text
 * file among the pictures.
 *
 * In an image folder everything is stray but the pictures in the directories of
 * classes, as for torchvision. A tree is an image folder if it has little else.
 * In other trees only a few texts beside the classes are stray. What systems
 * leave behind, such as Thumbs.db, is stray in any tree.
 *
 * Units    samples.
 * Threads  no state.
 * Failure  none.
 */
#ifndef CAPSTAN_DATASET_STRAYS_H
#define CAPSTAN_DATASET_STRAYS_H

#include "dataset/filetype.h"

enum strays_select { STRAYS_AUTO, STRAYS_PICTURES, STRAYS_ALL };

#define STRAYS_HELP                                                            \
    "samples: pictures, all, or auto, which leaves out stray files (auto)"
#define STRAYS_WHY "stray among the samples; --select all takes such files too"

struct strays_sample {
    const char *name; /* below the directory that has the classes */
    enum filetype type;
    bool is_stray;
};

/** Set `is_stray` on each sample; a directory's samples must be adjacent. */
void strays_mark(struct strays_sample *samples, size_t count,
                 enum strays_select select);

/** Parse the argument of --select.
 *  @param text  NULL: it was not given.
 *  @return 0, or -1 (printed). */
int strays_parse(const char *text, enum strays_select *select_out);

#endif
