/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A directory that holds a dataset: on this machine, or in a cluster
 * ("capstan:/dataset"). Files in it are read at offsets and written in order.
 *
 * Units    bytes.
 * Threads  a place and its files belong to one thread; several threads open one
 *          each.
 * Failure  said on stderr, unless it is -ENOENT of a file to be read.
 */
#ifndef CAPSTAN_DATASET_PLACE_H
#define CAPSTAN_DATASET_PLACE_H

#include <stddef.h>

#include "loader/format/window.h"
#include "console/tool.h"
#include "transfer/copy/origins.h"

struct place {
    char *directory;
    struct capstan_session *session; /* NULL: on this machine */
    const struct tool_place *cluster;
    struct origin_index *origins; /* the caller's to set; NULL: none is guarded */
};

struct place_file {
    const struct place *place;
    char *path;
    struct side_file in;
    struct output *out; /* NULL: it is read */
    struct origin_guard *guard; /* the same */
    uint64_t size; /* when read: of the file; when written: so far */
    char *buffer;  /* of what is not yet written */
    size_t used;
};

/** @return 0 or -1. */
int place_open(struct place *place, const char *directory,
               const struct tool_place *cluster);
void place_close(struct place *place);

/** Make the directory if it is missing. @return 0 or -1. */
int place_make(const struct place *place);

/** @return 0, -ENOENT or -1. */
int place_read_open(const struct place *place, const char *name,
                    struct place_file *file_out);

struct place_entry {
    char *name; /* relative to the place */
    uint64_t size;
    bool has_size; /* to ask takes a round trip */
    bool is_directory;
    bool is_operand; /* the user named this very file */
    size_t below;    /* bytes of the name that a named directory takes */
    char *labels;    /* of a dataset's member: the file of its labels, or NULL */
};

/** The same for a file that was listed: its size is not asked for again. */
int place_read_open_listed(const struct place *place,
                           const struct place_entry *entry,
                           struct place_file *file_out);

/** Exactly so many bytes; a file that is shorter is an error. @return 0, -1. */
int place_read(struct place_file *file, uint64_t offset, void *buffer,
               size_t length);

/** A file that is read, for a scan; what fails is -EIO there, and said. */
struct scan_source place_source(struct place_file *file);

/** Begin a file; one that is there is replaced when this one is closed. Files
 *  that were imported from it are fetched first.
 *  @return 0 or -1. */
int place_write_open(const struct place *place, const char *name,
                     struct place_file *file_out);

/** Append. @return 0 or -1. */
int place_write(struct place_file *file, const void *data, size_t length);

/** End a file that is read, or one that is written: then everything in it is
 *  durable. @return 0 or -1. */
int place_file_close(struct place_file *file);

/** End a file that is written, and keep the old one. */
void place_file_discard(struct place_file *file);

/** A whole file at once. @param data_out  ended with free(3).
 *  @return 0, -ENOENT or -1. */
int place_load(const struct place *place, const char *name, void **data_out,
               size_t *size_out);
int place_save(const struct place *place, const char *name, const void *data,
               size_t size);

/** Remove a file, guarded likewise; one that is not there is no error.
 *  @return 0 or -1. */
int place_remove(const struct place *place, const char *name);

struct place_entries {
    struct place_entry *list;
    size_t count;
    size_t room;
};

/** What a name is; entry_out->name is left alone. @return 0, -ENOENT or -1. */
int place_look(const struct place *place, const char *name,
               struct place_entry *entry_out);

/** Add, by name, the plain files in a directory of it, "" for itself, and its
 * directories or, if `is_deep`, the files in those. Hidden directories are left
 * out. Links are followed, and one that leads nowhere counts as a file.
 *  @param entries  ended with place_entries_fini(). @return 0 or -1. */
int place_list(const struct place *place, const char *directory, bool is_deep,
               struct place_entries *entries);

/** Add one. @param name  copied. @return 0 or -1. */
int place_entries_add(struct place_entries *entries, const char *name,
                      const struct place_entry *entry);

/** Compare two entries by name, for qsort(3). */
int place_entry_compare(const void *left, const void *right);

void place_entries_fini(struct place_entries *entries);

#endif
