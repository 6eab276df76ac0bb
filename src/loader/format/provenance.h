/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The records in which an index says what it was made of, and how. stale.c
 * compares them with the files. Each is one of the index's texts (index.h):
 *
 *     command TEXT             program and options, for a shell
 *     operand NAME             a word that followed the dataset's directory
 *     directory NAME           all files in it that fit were taken; "": the top
 *     tree NAME                the same, with all directories below
 *     extensions /A/B/         files fit by these, as provenance_extension()
 *     split NAME               and only if their path alone names this split
 *     other NAME               a file that fits, and was left out
 *     whole SIZE CRC NAME      a file whose contents went into the index
 *     end SIZE CRC NAME        a tar file with room for another member; the sum
 *                              covers its last PROVENANCE_END_SIZE bytes
 *     size SIZE CRC NAME       a file of which only the size counts
 *
 * Numbers are decimal, and names relative to the index's directory. No record
 * has a time, an inode or that directory's path, so a copy of a dataset matches.
 * Readers skip texts that they do not know.
 *
 * Units    bytes.
 * Threads  as the index.
 * Failure  the index is left as it was.
 */
#ifndef CAPSTAN_LOADER_PROVENANCE_H
#define CAPSTAN_LOADER_PROVENANCE_H

#include "loader/format/index.h"

#define PROVENANCE_HDF5 "capstan-index-hdf5" /* its command names the dataset */

/* More than the padding that tar and Python's tarfile put behind an archive. */
constexpr uint64_t PROVENANCE_END_SIZE = 16384;
constexpr size_t PROVENANCE_EXTENSION_SIZE = 32;

enum provenance_kind {
    PROVENANCE_COMMAND,
    PROVENANCE_OPERAND,
    PROVENANCE_DIRECTORY,
    PROVENANCE_TREE,
    PROVENANCE_EXTENSIONS,
    PROVENANCE_SPLIT,
    PROVENANCE_OTHER,
    PROVENANCE_WHOLE, /* this and the following have a size and a sum */
    PROVENANCE_END,
    PROVENANCE_SIZE,
    PROVENANCE_KINDS
};

struct provenance {
    enum provenance_kind kind;
    const char *text;
    uint64_t size;
    uint32_t crc32c;
};

/* Which names count as data of the index. */
struct provenance_rule {
    const char *extensions; /* NULL: none */
    const char *split;      /* NULL: any */
};

/** Add a record. @return 0 or -ENOMEM. */
[[nodiscard]] int provenance_add(struct index *index,
                                 const struct provenance *record);

/** The same for a record that has only a text. */
[[nodiscard]] int provenance_add_text(struct index *index,
                                      enum provenance_kind kind,
                                      const char *text);

/** Get the next record, whose text is borrowed.
 *  @param at_inout  0 at first. @return false: there are no more. */
bool provenance_next(const struct index *index, uint64_t *at_inout,
                     struct provenance *record_out);

/** Spell a name's extension as "/tar/": in lower case, and without digits. */
void provenance_extension(const char *name,
                          char extension_out[PROVENANCE_EXTENSION_SIZE]);

/** True if a file of this name would be data by the rule. */
bool provenance_fits(const struct provenance_rule *rule, const char *name);

/** Where the bytes begin that a record's sum covers. */
uint64_t provenance_summed_from(const struct provenance *record);

#endif
