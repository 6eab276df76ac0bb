/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Detects the format of a dataset's file from its first bytes.
 *
 * Units    bytes.
 * Threads  as places: one a file.
 * Failure  said on stderr.
 */
#ifndef CAPSTAN_DATASET_CONTENT_H
#define CAPSTAN_DATASET_CONTENT_H

#include "loader/format/index.h"
#include "dataset/place.h"

struct content {
    enum index_format format; /* 0: none that we know */
    const char *packed;       /* name of its compression; NULL: none */
    const char *unpack;       /* command that decompresses it, as a filter */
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

/* A format that takes `packed` and `unpack`. */
#define CONTENT_PACKED                                                         \
    "compressed by %s, and samples cannot be read out of that: first unpack "  \
    "it by `%s <OLD >NEW'. " CONTENT_CONVERT " takes tar, JSON Lines and CSV " \
    "with gzip, zstd, xz, bzip2 or lz4"

/** Read a file's first bytes, and classify it.
 *  @param name  of the file.
 *  @return 0 or -1. */
int content_read(const char *name, struct place_file *file,
                 struct content *content_out);

/** True if the name is that of a CSV or TSV file, compressed or not. */
bool content_is_csv(const char *name);

/** True if the name is of a format that needs capstan.convert to be indexed. */
bool content_needs_converting(const char *name);

/** True if this is a Megatron token file, with its index beside it. */
bool content_is_megatron(const struct place *place, const char *name);

/** Replace the suffix of a name, such as ".bin".
 *  @return owned; NULL if the name lacks that suffix, or without memory. */
char *content_rename(const char *name, const char *from, const char *to);

/** The format that a name's extension suggests; 0: none. */
enum index_format content_of_name(const char *name);

#endif
