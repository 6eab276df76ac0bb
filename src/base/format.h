/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Formats texts within expressions, and appends to them.
 *
 * Threads  any.
 * Failure  none: a text that does not fit is cut.
 */
#ifndef CAPSTAN_BASE_FORMAT_H
#define CAPSTAN_BASE_FORMAT_H

#include <limits.h>
#include <stddef.h>

/** Append to a string, as by snprintf(3). @return text. */
[[gnu::format(printf, 3, 4)]] char *format_append(char *text, size_t room,
                                                  const char *format, ...);

/** Append an item to a list, with ", " between. */
void format_item(char *list, size_t room, const char *item);

/** Format a path or a short text, as an argument of a call. Its memory ends with
 *  the enclosing block, or `if` statement. */
#define FORMATTED(...) format_append((char[PATH_MAX]){0}, PATH_MAX, __VA_ARGS__)

#endif
