/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A checked store for tests: few operations, objects and units, so that all of
 * them run out, over obj_mem or obj_files.
 */
#ifndef CAPSTAN_TESTS_STORE_SUMS_KIT_H
#define CAPSTAN_TESTS_STORE_SUMS_KIT_H

#include "store/sums/sums.h"

#include "base/rng.h"
#include "doubles/clock.h"
#include "doubles/store/obj_mem.h"
#include "tests/store/obj_contract.h"

#define INO 0x00010000000002cdull /* of the object of most tests */

struct sums_kit {
    struct clock_virtual now;
    struct obj_store *below; /* of the store that was opened last */
    uint64_t boot;
    uint64_t machine;
    bool packs;
    struct sums_others others;
    struct obj_mem_disk *disk;
    char directory[256];
};

extern struct sums_kit kit;
extern const struct obj_driver over_mem, over_files, packs_over_mem;
extern const struct obj_driver
    *kit_below; /* of over_mem: obj_mem, or one over it */

/** The fixture of tests/store/obj_contract.h, over obj_mem. @return 0, -ENOMEM.
 */
int kit_init(void);
void kit_fini(void);

void end_orderly(struct obj_store *store);
struct obj_stats stats_of(const struct obj_store *store);
void random_bytes(struct rng *rng, char *at, size_t n);

/** For obj_io.done: its ino becomes 0. */
void ended(struct obj_io *io);

/** One operation on INO in the store below, past the sums. @return its result.
 */
int64_t raw(enum obj_verb verb, uint8_t part, uint64_t offset, void *memory,
            size_t length);

/** Drop an object of over_files from the page cache, but for its dirty pages. */
void evict(uint64_t ino);

/** Return how many pages in 100 of such an object are cached, by mincore(2). */
unsigned cached_percent(uint64_t ino);

/** Turn a bit over there. */
void flip(uint8_t part, uint64_t offset, unsigned bit);

#endif
