/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The disks of a hosted cluster: a real temporary directory for each machine,
 * in which its server makes, identifies and deletes copies, and stores the map.
 *
 * Objects, names and the record of a copy stay in memory, as a sim_device. The
 * entry `objects` of the copy's directory is a symlink that holds the device's
 * number, so the device goes wherever the directory is moved.
 *
 * Threads  one; there is one set of directories at a time.
 * Failure  abort().
 */
#ifndef CAPSTAN_TESTS_SIM_DIRECTORIES_H
#define CAPSTAN_TESTS_SIM_DIRECTORIES_H

#include "sim/sim_cluster.h"

#include <limits.h>

#define MACHINES_MAX 4
#define NO_MACHINE                                                             \
    MACHINES_MAX /* an empty root, for processes that were killed */
#define DEVICES_MAX 512

/** Make the disks, and the empty directories that the first map names. */
void directories_create(struct sim_cluster *sim);
void directories_destroy(void);

/** Let SIM_ROOT be the root of this machine. */
void directories_enter(unsigned machine);

/** Where a machine's path, which begins with SIM_ROOT, really lies. */
void directories_locate(unsigned machine, const char *path,
                        char real[PATH_MAX]);

/** A real path on no machine, at which there is nothing yet. */
void directories_spare(char real[PATH_MAX]);

/** Exchange what lies at two real paths; there may be nothing. */
void directories_exchange(const char *a, const char *b);

/** The device in a copy's directory. @return NULL: it has none. */
const struct sim_device *directories_device(const char *directory);

/** The same; a directory without one gets an empty device. */
const struct sim_device *directories_mount(const char *directory);

/** The number, below DEVICES_MAX, of the device that has this record. */
unsigned directories_number(const struct record_file *record);

#endif
