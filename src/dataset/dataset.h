/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Making an index, file by file, by several threads, so that it can be taken up
 * again where it was interrupted.
 *
 * A data file that is done, or some small ones, have an index of their own
 * beside them, NAME.part: it is written last, sums to what it says, and names
 * what it was made of. A run skips files whose part is right. In the end the
 * parts become `index` and go.
 *
 * Units    bytes.
 * Threads  dataset_run() starts them; each has a place of its own.
 * Failure  said on stderr; parts that are done stay.
 */
#ifndef CAPSTAN_DATASET_DATASET_H
#define CAPSTAN_DATASET_DATASET_H

#include <pthread.h>

#include "loader/format/index.h"
#include "dataset/place.h"
#include "dataset/strays.h"
#include "console/progress.h"

struct dataset;

struct dataset_file {
    char *name;      /* of the part: of its first data file */
    uint64_t origin; /* of what it is made of */
    uint64_t bytes;  /* for the progress bar */
    void *sources;   /* the maker's */
    const struct place_entry
        *members; /* its data files; none: that of its name */
    size_t nmembers;
    struct index part;
};

/** Make a part: its files and their rows. Any thread.
 *  @return 0 or -1 (said). */
typedef int (*dataset_make_fn)(struct dataset *dataset,
                               const struct place *place,
                               struct dataset_file *file);

struct dataset {
    const char *directory;
    const struct tool_place *cluster;
    enum index_format format;
    uint64_t record;
    const char *index; /* name of the result */
    char *classes;     /* as classes_find() has them, the maker's; or NULL */
    bool is_packed;    /* then it has no other classes */
    const char *class_list; /* of --classes, or NULL */
    enum strays_select select;
    uint64_t token_bytes; /* of records that are tokens; else 0 */
    bool has_operands;    /* the data were named */
    bool may_have_labels; /* x.npy is paired with y.npy */
    bool has_labels;      /* all data files are: labels.h */
    size_t root;          /* bytes in front of the class in names of files */
    bool is_quiet;        /* an earlier run has told of the choice of files */
    bool joins_splits;
    const char *split; /* take only the files of this one; NULL: all */
    char **splits;     /* those found, if there are several; ended by NULL */
    struct index
        records; /* for the index, beside those of the parts: record.h */
    unsigned threads;
    dataset_make_fn make;
    void *context; /* the maker's */
    struct dataset_file *files;
    size_t count;
    struct place_entry *members; /* of all, if they have any */
    struct origin_index origins;

    /* Under lock. */
    pthread_mutex_t lock;
    size_t next;
    bool has_failed;
    size_t skipped;
    struct progress progress;
};

/** Make all parts that are missing, then the index.
 *  @param total_out  the index, ended with index_fini(). @return 0 or -1. */
int dataset_run(struct dataset *dataset, struct index *total_out);

/** So many bytes more are done. Any thread. */
void dataset_progress(struct dataset *dataset, uint64_t bytes);

/** For index_add_row() as a scan_row_fn: context is the struct index. */
int dataset_take_row(void *context, const struct index_row *row);

/** Free the files and their parts. */
void dataset_fini(struct dataset *dataset);

/** Is this the name of a part? */
bool dataset_is_part(const char *name);

#endif
