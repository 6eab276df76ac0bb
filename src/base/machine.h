/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Identifies this machine and its current boot.
 *
 * Threads  any.
 * Failure  0: not known.
 */
#ifndef CAPSTAN_BASE_MACHINE_H
#define CAPSTAN_BASE_MACHINE_H

#include <stdint.h>

#define MACHINE_BOOT_ID "/proc/sys/kernel/random/boot_id"

/**
 * Hash the file `boot_id` into a number that identifies this boot of this
 * machine; 0 if there is no such file.
 */
uint64_t machine_number(const char *boot_id);

#endif
