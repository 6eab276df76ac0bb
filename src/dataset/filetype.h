/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Classifies a file by its name. Case does not matter.
 *
 * Threads  no state.
 * Failure  none.
 */
#ifndef CAPSTAN_DATASET_FILETYPE_H
#define CAPSTAN_DATASET_FILETYPE_H

#include <stddef.h>

/* A sample of several files has the greatest of their types. */
enum filetype {
    FILETYPE_README,    /* also LICENSE.txt and the like */
    FILETYPE_TEXT,      /* .txt, .csv, .json, scripts */
    FILETYPE_CONTAINER, /* has a format of its own: .gz, .pkl, .parquet */
    FILETYPE_UNKNOWN,
    FILETYPE_NUMBERS, /* .bin, .npy */
    FILETYPE_PICTURE  /* what capstan.torch.ImageFolder decodes */
};

enum filetype filetype_of(const char *name);

/** What follows the last dot of the last component; "": there is no dot. */
const char *filetype_extension(const char *name);

/** True if these bytes are the extension of a picture, such as "jpg". */
bool filetype_is_picture(const char *extension, size_t length);

/* The extensions of pictures, each followed by a blank. */
extern const char filetype_pictures[];

#endif
