/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Reads and writes small local files: those of /proc, pid files, and texts that
 * people have saved. No other module knows encodings or byte order marks.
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

/**
 * Read a text up to EOF, as any system's editors save it, and make it UTF-8
 * without a byte order mark. A mark of UTF-16 or UTF-32 selects that encoding.
 * Other bytes stay as they are, since names of files need not be UTF-8. So do
 * the ends of lines.
 *
 * @param text_out  ended by a NUL; freed by the caller.
 * @return the length; -EFBIG for more than `size_max` bytes; -EILSEQ if this is
 *         no text: it has a NUL, or does not fit its mark.
 */
ssize_t textfile_load(int fd, size_t size_max, char **text_out);

/** As textfile_load(), for bytes that are in memory. It borrows them. */
ssize_t textfile_decode(const void *bytes, size_t size, char **text_out);

/** The encoding that a byte order mark at the start names: "UTF-16" or
 *  "UTF-32". NULL means UTF-8, with a mark or without. */
const char *textfile_wide_encoding(const void *bytes, size_t size);

/** The length of UTF-8's byte order mark at the start: 3, or 0 without one. */
size_t textfile_mark_length(const void *bytes, size_t size);

/** Make a new name durable by syncing its directory. */
int textfile_sync_name(const char *path);

#endif
