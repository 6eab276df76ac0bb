/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Runs a simulation for many seeds, and looks for the faults planted in it.
 *
 * Threads  one.
 * Failure  a message, and the program's end.
 */
#ifndef CAPSTAN_TESTS_SIM_SEEDS_H
#define CAPSTAN_TESTS_SIM_SEEDS_H

#include "base/err.h"
#include "base/log.h"
#include "tests/base/seed.h"

#include <inttypes.h>

constexpr uint64_t SEEDS_TO_FIND = 200;

/** Play one seed. @return what is wrong, or nullptr. */
typedef const char *seeds_play_fn(uint64_t seed);

static uint64_t seeds_current;

static inline void seeds_must(int rc, const char *call)
{
    if (rc == 0)
        return;
    printf("FAIL: seed %" PRIu64 ": %s: %s\n", seeds_current, call,
           err_text(rc));
    exit(EXIT_FAILURE);
}

#define MUST(call) seeds_must(call, #call)

/** Play the seeds that the arguments FIRST and COUNT name. */
static inline void seeds_play(int argc, char **argv, uint64_t usual_count,
                              seeds_play_fn *play)
{
    uint64_t first = argc > 1 ? strtoull(argv[1], nullptr, 0) : unit_seed();
    uint64_t count = argc > 2 ? strtoull(argv[2], nullptr, 0) : usual_count;

    setvbuf(stdout, nullptr, _IOLBF, 0);
    log_set_level(count > 1 ? LOG_LEVEL_ERROR : LOG_LEVEL_WARN);
    for (seeds_current = first; seeds_current < first + count;
         seeds_current++) {
        const char *finding = play(seeds_current);

        if (finding != nullptr) {
            printf("FAIL: seed %" PRIu64 ": %s\n", seeds_current, finding);
            exit(EXIT_FAILURE);
        }
    }
    printf("%" PRIu64 " seeds from %" PRIu64 " pass\n", count, first);
}

/** Play fixed seeds until one finds the fault that the caller has planted. */
static inline void seeds_find(const char *fault, seeds_play_fn *play)
{
    for (seeds_current = 1; seeds_current <= SEEDS_TO_FIND; seeds_current++) {
        const char *finding = play(seeds_current);

        if (finding != nullptr) {
            printf("planted: %s; seed %" PRIu64 " finds: %s\n", fault,
                   seeds_current, finding);
            return;
        }
    }
    printf("FAIL: no seed finds that %s\n", fault);
    exit(EXIT_FAILURE);
}

#endif
