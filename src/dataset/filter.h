/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Selects the samples to store (--keep) and transforms them (--map), by shell
 * commands or by connected processes (capstan.pack() of Python). Threads run
 * several at a time, while samples are stored in their order.
 *
 * Units    bytes.
 * Threads  a queue belongs to one; a filter serves many queues.
 * Failure  said on stderr; then every sample that follows fails, too.
 */
#ifndef CAPSTAN_DATASET_FILTER_H
#define CAPSTAN_DATASET_FILTER_H

#include <stddef.h>
#include <stdint.h>

#include "loader/format/index.h"
#include "dataset/place.h"
#include "dataset/sources.h"

struct filter;

struct filter_options {
    const char *keep;  /* a command for the shell, or NULL */
    const char *map;   /* the same */
    const char *field; /* which file of a sample they get; NULL: the only one */
    const char *sockets; /* instead of commands: descriptors, "5,6,7" */
    uint64_t jobs;       /* at a time; 0: as many as processors */
};

/** Rows for an options table (options.h). */
#define FILTER_OPTIONS(opts)                                                   \
    OPT_TEXT(0, "keep", "COMMAND", &(opts)->keep,                              \
             "pipe each sample to COMMAND, and keep it if that succeeds"),     \
        OPT_TEXT(0, "field", "EXT", &(opts)->field,                            \
                 "extension of the member of a sample that commands get"),     \
        OPT_SIZE(0, "jobs", "N", &(opts)->jobs, 1, 1024,                       \
                 "commands at a time (as many as processors)"),                \
        OPT_TEXT(0, "filters", "FD,...", &(opts)->sockets,                     \
                 "internal: the sockets of Python's capstan.pack()")

struct filter_file {
    char *name; /* owned, as data is */
    char *data;
    size_t length;
    const struct source *source; /* read it first; NULL: data are there */
};

enum filter_verdict {
    FILTER_KEEPS,
    FILTER_DROPS,
    FILTER_CANNOT, /* --map failed for it */
    FILTER_FAILS   /* the whole run fails */
};

struct filter_sample {
    struct filter_file *files;
    size_t count;
    uint64_t bytes; /* before it was changed */
    enum filter_verdict verdict;
    bool is_done;
    struct filter_sample *next_pending, *next;
};

/* Counts of the samples left out so far. */
struct filter_counts {
    uint64_t dropped, dropped_bytes;
    uint64_t unmapped, unmapped_bytes;
};

/** Start the threads.
 *  @param filter_out  NULL if no filter is asked for.
 *  @return 0 or -1. */
int filter_start(const struct filter_options *opts, struct filter **filter_out);

/** Stop the threads, and free the filter. *filter_p may be NULL, and becomes
 *  NULL.
 *  @return the counts of samples left out. */
struct filter_counts filter_stop(struct filter **filter_p);

/** A digest of the filter's options, for the origin of parts; 0: no filter. */
uint64_t filter_origin(const struct filter_options *opts);

/** Print how many samples and bytes were left out, and why. */
void filter_say(const struct filter_counts *counts);

/* Samples that are under way, in their order. */
struct filter_queue {
    struct filter *filter;
    struct filter_sample *first, *last;
    size_t count;
    uint64_t bytes;
};

/** Allocate a sample of `count` empty files.
 *  @return NULL: no memory (printed). */
struct filter_sample *filter_sample_new(size_t count);
void filter_sample_free(struct filter_sample *sample);

/** True if a sample of this size fits the queue. An empty queue takes any. */
bool filter_has_room(const struct filter_queue *queue, uint64_t bytes);

/** Queue a sample for filtering. The queue owns it then. */
void filter_give(struct filter_queue *queue, struct filter_sample *sample);

/** Wait for the oldest sample, and pass it to the caller, which then owns it.
 *  The queue must not be empty. */
struct filter_sample *filter_take(struct filter_queue *queue);

/** Count a sample that is left out because --map has made it empty. */
void filter_count_empty(struct filter *filter,
                        const struct filter_sample *sample);

/** Wait for the remaining samples, and free them. */
void filter_queue_fini(struct filter_queue *queue);

/** Filter an index's rows from `first` on, which are all of one file, and
 *  remove the rejected ones.
 *  @return 0 or -1. */
int filter_rows(struct filter *filter, struct place_file *data,
                struct index *part, uint64_t first);

#endif
