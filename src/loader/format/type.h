/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What the samples of a dataset are, as JSON (capstan_loader_type()):
 *
 *     {"type": "<f4", "shape": [3, 224, 224]}
 *
 * A type is named as NumPy names it; one of several fields is a list of [NAME,
 * TYPE] or [NAME, TYPE, SHAPE]. -1 in a shape: as many as the sample has.
 *
 * Units    numbers; bytes where it says so.
 * Threads  no state.
 * Failure  outputs are left as they were.
 */
#ifndef CAPSTAN_LOADER_TYPE_H
#define CAPSTAN_LOADER_TYPE_H

#include <stdint.h>

#define TYPE_DIMS_MAX 32

struct type {
    char name[16];  /* "<f4" */
    uint64_t bytes; /* of one number */
    int64_t dims[TYPE_DIMS_MAX];
    unsigned ndims;
};

/** Read "f4", "<u2", "uint8,28,28". @return 0 or -EINVAL. */
int type_parse(const char *text, struct type *type_out);

/** Bytes of a sample; 0: too many for 64 bits. */
uint64_t type_sample_size(const struct type *type);

/** The JSON. @param name  NULL: type->name; else a type as JSON. @return owned,
 *  NULL: no memory. */
char *type_write(const struct type *type, const char *name);

#endif
