/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Random operations of several clients on a simulated cluster, compared with
 * the model after each: answers, bytes, sizes, listings. Messages are dropped,
 * repeated and reordered, connections break under RMA; servers are killed at
 * random and come back. Every operation must end as if nothing had happened.
 *
 *     test_cluster [SEED [COUNT [v]]]    seeds SEED .. SEED + COUNT - 1
 *
 * With a third argument every step is printed.
 */
#include "sim/player.h"
#include "tests/base/unit.h"

#include <stdio.h>
#include <stdlib.h>

#define STEPS 150

static void play(struct player *p, uint64_t seed)
{
    struct sim_config config = {
        .seed = seed, .has_wrong_clocks = true, .stripe_size = 4096};
    struct rng rng;

    rng_init(&rng, seed);
    config.ntargets = 1 + (unsigned)rng_below(&rng, 9);
    config.nclients = 1 + (unsigned)rng_below(&rng, 3);
    config.timeout_ms = 600000;
    if (rng_chance(&rng, 60)) {
        config.drop_percent = (unsigned)rng_below(&rng, 10);
        config.duplicate_percent = (unsigned)rng_below(&rng, 10);
        config.reorder_percent = (unsigned)rng_below(&rng, 20);
    }
    if (rng_chance(&rng, 50))
        config.kill_ms = 100 + (unsigned)rng_below(&rng, 5000);
    /* A target renames a directory only once it has served for a lease. */
    if (config.kill_ms != 0 &&
        config.kill_ms * config.ntargets < PROTO_ENTRY_LEASE_MS)
        config.kill_ms = PROTO_ENTRY_LEASE_MS / config.ntargets;
    if (seed % 2 == 0)
        config.break_percent = 1 + (unsigned)(seed / 2 % 10);
    player_init(p, &config);
    while (p->step < STEPS)
        player_step(p);
    player_fini(p);
}

int main(int argc, char **argv)
{
    uint64_t first = argc > 1 ? strtoull(argv[1], NULL, 0) : unit_seed();
    uint64_t usual = UNIT_IS_ASAN ? 10 : 60;
    uint64_t count = argc > 2 ? strtoull(argv[2], NULL, 0) : usual;
    struct player *p = calloc(1, sizeof(*p));

    if (p == NULL)
        return 1;
    p->is_verbose = argc > 3;
    printf("seeds %llu .. %llu\n", (unsigned long long)first,
           (unsigned long long)(first + count - 1));
    for (uint64_t seed = first; seed < first + count; seed++)
        play(p, seed);
    printf("all as the model says, through %lu kills\n", p->kills);
    free(p);
    return 0;
}
