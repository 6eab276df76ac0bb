/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Reads and writes small local files, such as those of /proc and pid files.
 *
 * Units    bytes.
 * Threads  any.
 * Failure  a negative errno, which is also left in errno, and is not printed.
 */
#ifndef CAPSTAN_BASE_TEXTFILE_H
#define CAPSTAN_BASE_TEXTFILE_H

#include <stdio.h>
#include <sys/types.h>

/** Read a file's start with one read(2), and end it with a NUL. Allocates
 *  nothing. @return its length, below `room`. After a failure the text is "". */
ssize_t textfile_read(const char *path, char *text, size_t room);

/** As fscanf(3). @return the number of fields, which is 0 for an empty file. */
[[gnu::format(scanf, 2, 3)]] int textfile_scan(const char *path,
                                               const char *format, ...);

/** Create or overwrite a file, as by fprintf(3). It is not synced. */
[[gnu::format(printf, 2, 3)]] int textfile_print(const char *path,
                                                 const char *format, ...);

/** Read up to EOF, and add a NUL. @param text_out  freed by the caller.
 *  @return the length; -EFBIG for more than `length_max`. */
ssize_t textfile_read_all(int fd, size_t length_max, char **text_out);

/** Make a new name durable by syncing its directory. */
int textfile_sync_name(const char *path);

#endif
