/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The seed of a random test: CAPSTAN_SEED, or else the time. It is printed.
 */
#ifndef TESTS_BASE_SEED_H
#define TESTS_BASE_SEED_H

#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

static inline uint64_t unit_seed(void)
{
    const char *wanted = getenv("CAPSTAN_SEED");
    struct timespec now;
    uint64_t seed;

    clock_gettime(CLOCK_REALTIME, &now);
    seed = wanted != NULL
               ? strtoull(wanted, NULL, 0)
               : (uint64_t)now.tv_sec * 1000000000u + (uint64_t)now.tv_nsec;
    printf("CAPSTAN_SEED=%llu ", (unsigned long long)seed);
    fflush(stdout);
    return seed;
}

#endif
