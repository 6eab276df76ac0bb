/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A progress bar on stderr, when that is a terminal; else nothing.
 *
 * Units    bytes, or things that are counted.
 * Threads  one; progress_add(), _more() and _clear() any.
 * Failure  none.
 */
#ifndef CAPSTAN_CONSOLE_PROGRESS_H
#define CAPSTAN_CONSOLE_PROGRESS_H

#include <pthread.h>
#include <stdint.h>

struct progress {
    bool is_shown;
    uint64_t total; /* 0: not known */
    uint64_t done;
    const char *noun; /* NULL: bytes are counted; else things: "removed" */
    uint64_t start_ns;
    uint64_t due_ns; /* no drawing before */
    bool is_drawn;
    pthread_mutex_t lock; /* over all of it */
};

/** @param total  bytes to come, 0 if not known. */
void progress_start(struct progress *progress, uint64_t total);

/** Count things, of which the last line says "12345 removed"; what is done
 *  within a second is not worth a line. @param noun  borrowed. */
void progress_start_count(struct progress *progress, const char *noun);

/** Blank the line, for a message; the next progress_add() draws it anew. */
void progress_clear(struct progress *progress);

/** So many bytes more. Draws at most ten times a second. */
void progress_add(struct progress *progress, uint64_t bytes);

/** So many bytes more are to come. */
void progress_more(struct progress *progress, uint64_t bytes);

/** Leave a last line, with the rate over all. */
void progress_stop(struct progress *progress);

/** Write a number of bytes for people: "1.5 GiB". @return text, 16 bytes. */
const char *progress_size(char *text, double bytes);

/** The same, in memory that lasts until the end of the block. */
#define SIZE_TEXT(bytes) progress_size((char[16]){0}, (double)(bytes))

#endif
