/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Members of a tar file: POSIX ustar, with the long names of GNU tar and pax.
 *
 * Units    bytes; a member is a header of 512, its data, and padding to 512.
 * Threads  no state.
 * Failure  -EPROTO on what is not tar; nothing is believed beyond the size
 * given.
 */
#ifndef CAPSTAN_LOADER_TAR_H
#define CAPSTAN_LOADER_TAR_H

#include <stddef.h>
#include <stdint.h>

#define TAR_BLOCK 512u

struct tar_header {
    char name[257]; /* prefix and name, ended by NUL */
    char type;      /* '0' a file, 'L' a GNU long name, 'x' pax, ... */
    uint64_t size;  /* of the data behind the header */
    bool is_end;    /* a block of zeros: the rest is unset */
};

/** Read a header. @return 0 or -EPROTO (its own checksum is wrong). */
int tar_header_decode(const void *block, struct tar_header *header_out);

/** Write a header of type '0' (a file) or 'L' (a long name for the next).
 *  @return 0, -ENAMETOOLONG (does not fit into prefix and name), -EFBIG. */
int tar_header_encode(void *block, const char *name, uint64_t size, char type);

/** `size` and what pads it. */
static inline uint64_t tar_padded(uint64_t size)
{
    return (size + TAR_BLOCK - 1) / TAR_BLOCK * TAR_BLOCK;
}

/** The headers of a file with a name of any length, which may need a member of
 *  its own, as GNU tar does it: how long they are, and written.
 *  @return 0 or -EFBIG. */
size_t tar_frame_size(const char *name);
int tar_frame_encode(void *frame, const char *name, uint64_t size);

/** A number in a header, octal or binary. @return -1: it is none. */
int64_t tar_number(const void *field, size_t length);

/** Take decimal digits off a text. @return -1: there are none, or too many. */
int64_t tar_decimal(const char **text, const char *end);

/* A record of a pax header, borrowed from it. */
struct tar_pax {
    const char *key, *value; /* not ended by NUL */
    size_t key_length, value_length;
};

/** The next record. @return false: no more, or it is none. */
bool tar_pax_next(const char *data, size_t size, size_t *at_inout,
                  struct tar_pax *record_out);
bool tar_pax_is(const struct tar_pax *record, const char *key);

/** The name in a pax record block, borrowed; NULL: it has none. */
const char *tar_pax_path(const char *data, size_t size, size_t *length_out);

/* A file in a run of members, borrowed from it. */
struct tar_file {
    struct tar_header header; /* with the name, unless that is too long for it */
    const char *name;         /* not ended by NUL; NULL: it is in the header */
    size_t name_length;
    const char *data;
    size_t length;
};

/** The next file of a sample. @param at_inout  0 at first; moved on.
 *  @return 0, -ENODATA (no more), -EPROTO (not a run of members). */
int tar_file_next(const void *sample, size_t size, size_t *at_inout,
                  struct tar_file *file_out);

/** How much of a member's name is its sample's key: up to the first dot of the
 *  last component (the WebDataset convention). */
size_t tar_key_length(const char *name, size_t length);

/** Is a member of that name a field of a sample? As for WebDataset, it is not
 * if its last component has no extension or begins with a dot (._0001.jpg,
 *  .DS_Store), nor if the first is __of this form__. */
bool tar_is_field(const char *name, size_t length);

#endif
