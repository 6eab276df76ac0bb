/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The files that are to be packed: below a directory, or named by a list.
 *
 * Units    bytes.
 * Threads  one makes them; then they are read-only.
 * Failure  said on stderr.
 */
#ifndef CAPSTAN_DATASET_SOURCES_H
#define CAPSTAN_DATASET_SOURCES_H

#include <stddef.h>
#include <stdint.h>

#include "dataset/strays.h"

#define SOURCES_FILES_MANY 64 /* in a sample: rarely meant */

struct source {
    char *path;       /* to open it */
    const char *name; /* in a shard: `original` or `renamed` */
    const char *original; /* part of path */
    char *renamed;    /* NULL: it keeps its name */
    size_t key;       /* how much of the name is its sample's key */
    uint64_t length;
    uint64_t mtime_ns;
    int error;    /* the errno why it cannot be packed, or 0; EFBIG: too long */
    bool is_left; /* it is not wanted, so its sample is not */
    bool is_field; /* what follows its key recurs: pictures.h */
};

struct sources {
    struct source *list;
    size_t count;
    size_t room;
    uint64_t bytes;
    uint64_t numbered; /* files that are a sample by their number */
    uint64_t split;    /* pictures that are a sample by their whole name */
    uint64_t with_pictures; /* samples that have several */
    bool is_list;
    size_t root; /* bytes in front of the class in every name */
    /* Left out: */
    uint64_t strays;
    uint64_t too_long;
    uint64_t too_short; /* empty */
    uint64_t system;   /* what macOS and Windows keep beside people's files */
    uint64_t nameless; /* without a key or an extension */
    uint64_t torn;     /* of samples that lack another file */
};

/* What of a name is a sample's key. */
enum sources_key {
    SOURCES_KEY_NONE, /* each file is a sample */
    SOURCES_KEY_AUTO, /* as FIRST; but KEY.NUMBER.EXT, if all files of a key are
                         of that form and have one EXT, is a sample each, and
                         so are pictures, as pictures.h says */
    SOURCES_KEY_FIRST, /* up to the first dot of the last component */
    SOURCES_KEY_LAST   /* up to its last dot */
};

struct sources_limits {
    uint64_t length_min; /* of a file */
    uint64_t length_max;
    bool may_drop_long; /* else a longer file is an error */
    uint64_t total; /* the first samples of so many bytes; 0: all */
    enum sources_key key;
    enum strays_select select; /* not with SOURCES_KEY_NONE */
};

/**
 * Find the regular files within limits, sorted by key and name, or as
 * pictures_order() does.
 *
 * @param from  a directory, whose links are followed; or a file with a path
 *              a line, "-" for standard input.
 * @return 0 or -1: also where the list names a file that is not there, or a
 *         sample has a file that cannot be packed.
 */
int sources_find(struct sources *sources, const char *from,
                 const struct sources_limits *limits);

/** Read all of a file that was there when it was found. @return 0 or -1. */
int source_read(const struct source *source, char *buffer);

/** Are two files of one key? */
bool sources_is_same_key(const struct source *a, const struct source *b);

/** Were they that before their keys were changed? */
bool sources_had_same_key(const struct source *a, const struct source *b);

/** Where the files of the key end that begins with file `first`. */
size_t sources_key_end(const struct sources *sources, size_t first);

/** By key and field. */
void sources_sort(struct sources *sources);

/** Let the key be the first `length` bytes of the name, with "_" for dots, and
 *  `suffix`. @return 0 or -1. */
int source_set_key(struct source *source, size_t length, const char *suffix);

/** Is it, or is it below, something that a system makes of its own accord? */
bool sources_is_system(const char *path);

/** A classes_name_fn; context is a struct sources. */
const char *sources_name(const void *context, size_t i);

/** Free what a source has. */
void source_fini(struct source *source);

void sources_fini(struct sources *sources);

#endif
