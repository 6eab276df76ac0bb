/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What the rows of an HDF5 dataset are, as NumPy names it (type.h).
 *
 * Threads  as HDF5: one at a time.
 * Failure  NULL: no memory, or more dimensions than NumPy has.
 */
#ifndef CAPSTAN_LOADER_TYPE_HDF5_H
#define CAPSTAN_LOADER_TYPE_HDF5_H

#include <stdint.h>

/**
 * The JSON for a row.
 *
 * @param type   of the dataset (a hid_t). What NumPy has no name for is "|V",
 * bytes.
 * @param dims   of a row.
 * @return owned.
 */
char *type_hdf5(int64_t type, const uint64_t *dims, unsigned ndims);

#endif
