/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What a file of a dataset holds, by its first bytes.
 *
 * Units    bytes.
 * Threads  as places: one a file.
 * Failure  said on stderr.
 */
#ifndef CAPSTAN_TOOLS_CONTENT_H
#define CAPSTAN_TOOLS_CONTENT_H

#include "loader/format/index.h"
#include "tools/datasets/place.h"

struct content {
    enum index_format format; /* 0: none that we know */
    const char *packed;       /* by what it is compressed; NULL: it is not */
    const char *unpack;       /* what undoes that, from input to output */
    bool is_index;            /* of ours, or of the data beside it */
    bool is_table;            /* Parquet or Arrow */
    bool is_text;
    size_t mark_length; /* bytes that show it to be compressed, or a pickle */
};

#define CONTENT_CONVERT "`python3 -m capstan.convert SOURCE DEST'"

#define CONTENT_TABLE                                                          \
    "Parquet or Arrow, whose rows are no runs of bytes: " CONTENT_CONVERT      \
    " makes a dataset of it. Or read it by PyArrow with "                      \
    "filesystem=fsspec.filesystem(\"capstan\")"

/* For both of these. */
#define CONTENT_PACKED                                                         \
    "compressed by %s, and samples cannot be read out of that: first unpack "  \
    "it by `%s <OLD >NEW'. " CONTENT_CONVERT " takes tar, JSON Lines and CSV " \
    "with gzip, zstd, xz, bzip2 or lz4"

/** @param name  of the file. @return 0 or -1. */
int content_read(const char *name, struct place_file *file,
                 struct content *content_out);

/** Is it named as CSV is, also with compression? */
bool content_is_csv(const char *name);

/** Is it named as a file that capstan.convert takes, and no index can? */
bool content_needs_converting(const char *name);

/** Are these tokens of Megatron's, with their index beside them? */
bool content_is_megatron(const struct place *place, const char *name);

/** Change the end of a name, such as ".bin"; NULL: it has none such, or there
 * is no memory. @return owned. */
char *content_rename(const char *name, const char *from, const char *to);

/** The format of a name, as people name such files; 0: it does not say. */
enum index_format content_of_name(const char *name);

#endif
