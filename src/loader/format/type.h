/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Parses a sample type, and formats it as JSON (capstan_loader_type()):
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

/** Parse a type such as "f4", "<u2" or "uint8,28,28". @return 0 or -EINVAL. */
int type_parse(const char *text, struct type *type_out);

/** Return the size of a sample in bytes; 0 if it overflows 64 bits. */
uint64_t type_sample_size(const struct type *type);

/**
 * Format a type as JSON.
 * @param name  NULL: use type->name; else a type as JSON.
 * @return an owned string, or NULL without memory.
 */
char *type_write(const struct type *type, const char *name);

#endif
