/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Parses .npy headers (numpy.lib.format), and handles Fortran-order arrays:
 *
 *     u8 magic[6] "\x93NUMPY", u8 major, u8 minor,
 *     u16 (major 1) or u32 length of the text, the text, the array's bytes
 *
 *     {'descr': '<f4', 'fortran_order': False, 'shape': (1000, 28, 28), }
 *
 * Units    bytes.
 * Threads  no state.
 * Failure  outputs are left as they were; `why` says more, if there is more.
 */
#ifndef CAPSTAN_LOADER_NPY_H
#define CAPSTAN_LOADER_NPY_H

#include "loader/format/index.h"
#include "loader/format/type.h"
#include "loader/format/window.h"

#define NPY_MAGIC "\x93NUMPY"

struct npy {
    uint64_t begin;  /* of the first row */
    uint64_t rows;   /* along the first dimension; of a single number: 1 */
    uint64_t length; /* of a row */
    char *type;      /* of a row, as JSON (type.h); ended with free(3) */
    struct type row; /* the same; it has no name unless it is of numbers */
    bool is_fortran; /* the elements of a row lie apart */
};

/**
 * Parse the header of a .npy file.
 * @param why_out  set on failure: static, or NULL.
 * @return 0, -EPROTO (not such a file, or not one that can be read in rows),
 *         -ENOMEM or what reading returned.
 */
int npy_read(struct window *window, struct npy *npy_out, const char **why_out);

/** Add the rows of an array that is_fortran to the last file of an index.
 *  @return 0, -EFBIG, -E2BIG, -ENOMEM or what reading returned. */
int npy_scan_fortran(const struct scan_source *source, const struct npy *npy,
                     struct index *index);

/** Return a copy of a Fortran-order array's bytes in C order.
 *  @return ended with free(3); NULL: no memory. */
unsigned char *npy_from_fortran(const struct npy *npy,
                                const unsigned char *stored);

#endif
