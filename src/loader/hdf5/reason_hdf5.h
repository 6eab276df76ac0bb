/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Explains a failed HDF5 call to the user.
 *
 * Units    none.
 * Threads  as HDF5: one at a time; the reason is of the calling thread's last
 *          failed call.
 * Failure  none: there is always a text.
 */
#ifndef CAPSTAN_LOADER_REASON_HDF5_H
#define CAPSTAN_LOADER_REASON_HDF5_H

#include <stddef.h>
#include <stdint.h>

#define REASON_ROOM 256 /* enough for every remedy */

/**
 * Say why the last call failed: a filter that this HDF5 lacks, with the remedy,
 * else HDF5's own innermost reason.
 *
 * @param set   the dataset that was read (a hid_t), or -1.
 * @param text  of `room` bytes.
 */
void reason_hdf5(int64_t set, char *text, size_t room);

#endif
