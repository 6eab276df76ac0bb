/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Learns the shape of the crops that a program reads row by row, as HDF5 does for an
 * independent read of a hyperslab, and predicts a crop from its first row.
 *
 * A *plane* is rows of one length at one stride, with gaps between them. A *crop* is
 * equal planes at one distance. Shapes belong to the session, since each sample may
 * have a file of its own.
 *
 * Units    bytes.
 * Threads  the session's owner.
 * Failure  none.
 */
#ifndef CAPSTAN_CLIENT_CROPS_H
#define CAPSTAN_CLIENT_CROPS_H

#include <stdint.h>

#define CROP_SHAPES 4u            /* a sample may consist of several arrays */
#define CROP_PLANE_MAX (1u << 20) /* bytes of its rows */

struct plane {
    uint64_t offset, length, stride, nrows;
};

struct crop {
    struct plane plane; /* the first */
    uint64_t distance, nplanes;
};

/* Zero knows no shape. */
struct crops {
    struct plane reading; /* the rows so far */
    struct crop_shape {
        struct plane plane; /* the last one that began; no rows: unused */
        uint64_t distance;
        uint64_t nplanes;      /* at that distance so far */
        uint64_t last_nplanes; /* of the crop before */
    } shapes[CROP_SHAPES];
    unsigned nreplaced;
};

/** Note a read. @return true if it begins a plane of a known shape; `rest_out` is
 *  then the crop from that plane on. */
bool crops_note(struct crops *crops, uint64_t offset, uint64_t length,
                struct crop *rest_out);

/** True if the last read lies within a plane that was predicted. */
bool crops_is_within(const struct crops *crops);

#endif
