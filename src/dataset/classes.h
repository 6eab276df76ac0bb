/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Finds the classes of samples as torchvision's ImageFolder does: the
 * directories at the top of a tree, in sorted order, with or without samples.
 * They are stored beside the index in INDEX.classes, one directory a line,
 * spelled as in the samples' names: "cat", or "photos/cat" where a list named
 * them so.
 *
 * Units    names.
 * Threads  the caller's.
 * Failure  said on stderr.
 */
#ifndef CAPSTAN_DATASET_CLASSES_H
#define CAPSTAN_DATASET_CLASSES_H

#include <stddef.h>

#include "dataset/place.h"

#define CLASSES_SUFFIX ".classes"
#define CLASSES_HELP "names of all classes, in the order of their labels"

/** The name of sample i; NULL: there is no such sample. */
typedef const char *(*classes_name_fn)(const void *context, size_t i);

struct classes_tree {
    const char *object; /* for messages */
    classes_name_fn name;
    const void *context;
    size_t count;
    size_t root; /* bytes in front of the class in every name */
    const struct place *place;
    const char *directory; /* in it, that has the classes */
    /* Samples were named one by one: a directory with other files is no class.
     */
    bool is_selection;
    const char *target; /* a local directory that is no class, or NULL */
    const char *list;   /* a file that names the classes instead, or NULL */
};

/** The length of the directory that all names share, with its slash. */
size_t classes_common_root(classes_name_fn name, const void *context,
                           size_t count);

/**
 * Compare two names below the root in the order of torchvision's samples: by
 * class, then by directory, then by file. @return as strcmp(3).
 */
int classes_compare(const char *a, const char *b);

/**
 * Make the text of INDEX.classes, and report classes without samples.
 *
 * @param text_out  owned; NULL: a sample is in no directory.
 * @return 0, or -1: also where the list lacks the class of a sample.
 */
int classes_find(const struct classes_tree *tree, char **text_out);

#endif
