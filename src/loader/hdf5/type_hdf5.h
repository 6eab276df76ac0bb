/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Translates the row type of an HDF5 dataset into NumPy's notation (type.h).
 *
 * Threads  as HDF5: one at a time.
 * Failure  NULL: no memory, or more dimensions than NumPy has.
 */
#ifndef CAPSTAN_LOADER_TYPE_HDF5_H
#define CAPSTAN_LOADER_TYPE_HDF5_H

#include <stdint.h>

/**
 * Format the type of a row as JSON.
 *
 * @param type  of the dataset (a hid_t). A type that NumPy has no name for
 *              becomes "|V", raw bytes.
 * @param dims  of a row.
 * @return an owned string.
 */
char *type_hdf5(int64_t type, const uint64_t *dims, unsigned ndims);

#endif
