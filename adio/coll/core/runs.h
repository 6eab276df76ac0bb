/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Arithmetic on lists of runs: cut, merge. A vector of any length is cut and
 * merged in constant time.
 *
 * Units    bytes.
 * Threads  pure; any.
 * Failure  -ENOMEM leaves a list as it was.
 */
#ifndef CAPSTAN_ADIO_COLL_RUNS_H
#define CAPSTAN_ADIO_COLL_RUNS_H

#include "base/run.h"

/* Runs in order. Zero it to start; coll_list_fini() to end. */
struct coll_list {
    struct run *runs;
    size_t n;
    size_t room; /* 0: they are the caller's, see coll_list_take() */
};

/* A run as it travels: ranks of one job have one byte order. */
struct coll_wire_run {
    uint64_t offset;
    uint64_t length;
    uint64_t stride;
    uint64_t count;
};

/** Make room for n runs in all. @return 0 or -ENOMEM. */
int coll_list_reserve(struct coll_list *list, size_t n);

/** Append, melting into the last run where one run describes both. */
int coll_list_push(struct coll_list *list, const struct run *run);

/** Append runs as they are. @return 0 or -ENOMEM. */
int coll_list_append(struct coll_list *list, const struct run *runs, size_t n);

/** Count the first runs that lie wholly in lo .. hi - 1. Returns 0 unless they are so
 *  many that the list is irregular, and melting them again would only cost time. */
size_t coll_count_inside(const struct run *runs, size_t n, uint64_t lo,
                         uint64_t hi);

void coll_list_fini(struct coll_list *list);

/** Sort by the offset of each run's first block. */
void coll_list_sort(struct coll_list *list);

/** Cut a list of one block in two. A driver reads ahead of single blocks in a
 *  row, and would fetch bytes that another rank reads. */
void coll_list_halve(struct coll_list *list);

/** The first run that ends after an offset, in a list that is not tangled. */
size_t coll_list_find(const struct coll_list *list, uint64_t offset);

/** How many bytes of a list lie below an offset. */
uint64_t coll_bytes_below(const struct coll_list *list, uint64_t offset);

/** Write a list's runs to a place that has room for them. */
void coll_list_encode(const struct coll_list *list, struct coll_wire_run *to);

/** Of what the runs hold of the file, wherever their memory is. */
uint64_t coll_list_hash(const struct coll_list *list);

/** The same, wherever in the file the list begins. */
uint64_t coll_list_shape(const struct coll_list *list);

/**
 * Bring a caller's runs into the engine's form: none empty, contiguous vectors
 * as one block, no run that overlaps itself, sorted by offset. A long list that
 * has this form is borrowed until coll_list_fini(), and only read.
 *
 * @param is_tangled_out  runs interleave or overlap each other.
 */
int coll_list_take(struct coll_list *list, const struct run *runs, size_t n,
                   bool *is_tangled_out);

/** Append the part of a run that lies in lo .. hi - 1 of the file. */
int coll_clip(const struct run *run, uint64_t lo, uint64_t hi,
              struct coll_list *out);

/**
 * Append the parts of runs[*first_inout ..] (sorted) that lie in lo .. hi - 1;
 * moves *first_inout over runs that end at or before lo.
 */
int coll_clip_all(const struct run *runs, size_t n, size_t *first_inout,
                  uint64_t lo, uint64_t hi, struct coll_list *out);

/** The first offset at or after `from` that a run holds, or UINT64_MAX. */
uint64_t coll_run_next(const struct run *run, uint64_t from);

/** Where byte number `n` of ascending runs lies in the file. */
uint64_t coll_offset_at(const struct run *runs, size_t nruns, uint64_t n);

/* A place in a list, counted in bytes from its start. */
struct coll_cursor {
    size_t run;
    uint64_t done; /* bytes of that run */
};

/** Append the next `bytes` of a list and move on. */
int coll_take(const struct run *runs, size_t n, struct coll_cursor *cursor,
              uint64_t bytes, struct coll_list *out);

#endif
