/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Reads lists of names, one a line, as any system's programs save them: lines
 * that end in LF, CR LF or CR, in the encodings of textfile_load().
 *
 * Units    lines, counted from 1.
 * Threads  no state.
 * Failure  said on stderr.
 */
#ifndef CAPSTAN_DATASET_LISTS_H
#define CAPSTAN_DATASET_LISTS_H

#include <stddef.h>

/** Called for each name.
 *  @param name  borrowed, to be changed at will.
 *  @return 0, or -1 (printed), which ends the reading. */
typedef int names_take_fn(void *context, char *name, size_t line);

/**
 * Call `take` for each name; lines without one are passed over.
 *
 * @param path  of the list; "-" is standard input.
 * @return 0; -1: the list cannot be read, is no text, or `take` failed.
 */
int names_read(const char *path, names_take_fn *take, void *context);

/** True if a name is valid UTF-8. Old editors of Windows save other bytes. */
bool names_is_utf8(const char *name);

/** Copy a name with its accents composed (Unicode's NFC), as macOS often does
 *  not have them. A name that is not UTF-8 stays as it is.
 *  @return owned; NULL: out of memory. */
char *names_composed(const char *name);

#endif
