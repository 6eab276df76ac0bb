/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Texts whose last line has a word and the CRC32C of all lines before it, as the
 * manifests in repositories. In their fields, %XX stands for the byte XX.
 *
 * Threads  any.
 * Failure  is not printed.
 */
#ifndef CAPSTAN_BASE_SUMMED_H
#define CAPSTAN_BASE_SUMMED_H

#include <stdio.h>

#define SUMMED_END "%s %08x\n"

/** Print a field, and escape %, the bytes below a space, and those of `special`. */
void summed_print(FILE *out, const char *field, const char *special);

/** Undo that in place. @return false for a wrong escape. */
bool summed_unescape(char *field);

/** Add the last line, unless `word` is NULL, and close a stream of open_memstream(3).
 *  @return its text, to be freed; NULL if memory was short. */
char *summed_close(FILE *out, char **text_p, const size_t *size_p,
                   const char *word);

/** Check the last line, and cut it off. */
bool summed_check(char *text, size_t size, const char *word);

#endif
