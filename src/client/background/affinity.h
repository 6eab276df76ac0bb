/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Gives a new thread all CPUs of its process.
 *
 * Units    none.
 * Threads  any.
 * Failure  the thread keeps the CPUs of its creator.
 */
#ifndef CAPSTAN_CLIENT_AFFINITY_H
#define CAPSTAN_CLIENT_AFFINITY_H

#include <pthread.h>

/** Let a thread run on each CPU that any thread of the process or OpenMP may use. */
void cli_affinity_widen(pthread_t thread);

#endif
