/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The inner loops of the Python module capstan.convert. libcapstan_samples
 * exports them for that module alone; they are no public interface.
 *
 * Units    bytes.
 * Threads  no state.
 * Failure  only capstan_convert_scan() can fail.
 */
#ifndef CAPSTAN_LOADER_CONVERT_H
#define CAPSTAN_LOADER_CONVERT_H

#include "loader/format/group.h"

/* Row i has the bytes of `data` from begins[i] up to ends[i]. */
struct convert_segment {
    const unsigned char *data;
    const int64_t *begins;
    const int64_t *ends;
};

struct convert_batch {
    const struct convert_segment *segments;
    uint64_t nsegments;
    uint64_t first, past; /* the rows to be joined */
    uint64_t offset;      /* of the first one in its file */
};

struct convert_scan {
    void *index; /* encoded, of one file; ended with capstan_convert_free() */
    size_t size;
    struct group_counts counts; /* of a tar file */
    uint64_t at;                /* on failure: the byte of tar, or the line */
    const char *why;            /* on failure: borrowed, or NULL */
};

/* The types that a CSV cell can be parsed as. Only nulls have CELL_NULL. */
enum convert_cell {
    CELL_NULL = 1 << 0,
    CELL_INT = 1 << 1,
    CELL_FLOAT = 1 << 2,
    CELL_FLOAT_COMMA = 1 << 3,
    CELL_BOOL = 1 << 4,
    CELL_DATE = 1 << 5,
    CELL_TIMESTAMP = 1 << 6,
    CELL_TIMESTAMP_ZONE = 1 << 7
};

/* How cells are spelled, for the doubts of capstan/convert/csv_doubts.py. */
enum convert_form {
    FORM_WHOLE,   /* 1250 */
    FORM_POINT,   /* 1.5 */
    FORM_POINT_3, /* 1.250, which may be a whole number */
    FORM_COMMA,   /* 1,5 */
    FORM_GROUPED, /* 1,250.25, with another separator than the given one */
    FORM_CODE,    /* 007 */
    FORM_WORD,    /* anything else but a null */
    FORMS
};

/* So many words make a column text, however many numbers it has. */
constexpr uint64_t CONVERT_WORDS_MAX = 1000;

struct convert_tally {
    uint64_t kinds; /* the bits of enum convert_cell that fit all cells */
    uint64_t counts[FORMS];
    uint64_t firsts[FORMS]; /* the row of the cell that made a count 1 */
};

#pragma GCC visibility push(default)

/** Concatenate each row's segments into data_out, row after row.
 *  @param rows_out  their entries for an index, little-endian. */
void capstan_convert_join(const struct convert_batch *batch,
                          unsigned char *data_out, struct index_row *rows_out);

/**
 * Add cells to a column's tally. It stops counting once the column is text.
 *
 * @param nulls      the spellings that fit every kind, ended by NULL.
 * @param thousands  the separator that numbers may have: one of ",.' ", or 0.
 */
void capstan_convert_tally(const struct convert_segment *cells, uint64_t count,
                           const char *const *nulls, char thousands,
                           struct convert_tally *tally);

/** Scan a tar or JSON Lines file, and build an encoded index of its samples.
 *  @return as group_scan() and jsonl_scan(). */
int capstan_convert_scan(const struct scan_source *source,
                         enum index_format format,
                         struct convert_scan *scan_out);

void capstan_convert_free(void *index);

/** Extend a CRC32C over `data`; exports crc32c() to Python. */
uint32_t capstan_convert_sum(uint32_t crc, const void *data, size_t length);

/** The encoding that a byte order mark names, as "UTF-8"; NULL without a mark. */
const char *capstan_convert_mark(const void *head, size_t size);

#pragma GCC visibility pop

#endif
