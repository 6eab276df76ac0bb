/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Parses the map of a sparse tar member: where its data belong in the original
 * file. GNU tar has four formats for it ("Sparse Formats" in its manual):
 * numbers in a header of type 'S' and in blocks behind it; in two forms of pax
 * records; and as text before the data.
 *
 * Units    bytes.
 * Threads  one.
 * Failure  -EPROTO on what is no such map, -ENOMEM.
 */
#ifndef CAPSTAN_LOADER_SPARSE_H
#define CAPSTAN_LOADER_SPARSE_H

#include "loader/format/tar.h"
#include "loader/format/window.h"

struct sparse_run {
    uint64_t
        offset; /* in the file; in the archive they lie one after another */
    uint64_t length;
};

struct sparse {
    struct sparse_run *runs;
    size_t count;
    size_t room;
    uint64_t size;   /* of the file, holes included */
    bool is_set;     /* it is a sparse member */
    bool is_text;    /* its map lies before the data */
    uint64_t offset; /* said by a pax record whose length is still to come */
};

/** Reset the map for the next member, and keep its memory. */
void sparse_clear(struct sparse *sparse);
void sparse_fini(struct sparse *sparse);

/** Apply a pax record if it is a GNU.sparse one; ignore others. */
int sparse_take_record(struct sparse *sparse, const struct tar_pax *record);

/** Read the map of a header of type 'S', and of the blocks behind it.
 *  @param at_inout  of the block behind the header; moved to the data. */
int sparse_read_header(struct sparse *sparse, struct window *window,
                       const void *header, uint64_t *at_inout);

/** Read the map before the data.
 *  @param at_inout, size_inout  of the data; moved behind the map. */
int sparse_read_text(struct sparse *sparse, struct window *window,
                     uint64_t *at_inout, uint64_t *size_inout);

/** Check that the map matches `stored` bytes of data. @return 0 or -EPROTO. */
int sparse_check(const struct sparse *sparse, uint64_t stored);

#endif
