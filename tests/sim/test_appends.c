/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * An acknowledged append stays, once and in one piece. Three programs append to
 * one file while servers are killed. In *rough* seeds, links also hold messages,
 * and programs stand still beyond their leases; only there may an append fail.
 * In some seeds all appends have the same bytes.
 *
 *     test_appends [FIRST_SEED [COUNT]]
 */
#include "sim/programs.h"
#include "sim/seeds.h"

#include "client/files/lock.h"
#include "server/data/append.h"
#include "server/data/locks.h"

#include <capstan/file.h>

#include <string.h>

constexpr size_t STRIPE = 65536;
constexpr size_t LENGTH_MAX = 3 * STRIPE;
constexpr unsigned WRITERS = 3;
constexpr unsigned APPENDS_MAX = 4000;
constexpr unsigned INCIDENTS = 8;

enum fault { SOUND, NO_END_CHECK, NO_GRACE, NO_CONFIRMATION };

static enum fault fault;
static struct sim_cluster sim;
static struct rng rng;
static bool is_rough, are_twins, is_over;
static unsigned long nacknowledged, nfailed;

static struct append {
    uint64_t end; /* 0: it has failed */
    size_t length;
    unsigned number;
} appends[APPENDS_MAX];
static unsigned nappends, nallowed;

typeof(slot_claim_end) __real_slot_claim_end, __wrap_slot_claim_end;
typeof(locks_create) __real_locks_create, __wrap_locks_create;
typeof(cli_lock_confirm) __real_cli_lock_confirm, __wrap_cli_lock_confirm;

void __wrap_slot_claim_end(struct slot *slot)
{
    if (fault == NO_END_CHECK)
        slot_go_on(slot);
    else
        __real_slot_claim_end(slot);
}

int __wrap_locks_create(const struct locks_config *config,
                        struct locks **locks_out)
{
    struct locks_config planted = *config;

    if (fault == NO_GRACE)
        planted.grace_end_ns = 0;
    return __real_locks_create(&planted, locks_out);
}

int __wrap_cli_lock_confirm(const struct capstan_lock *lock, uint64_t age_ns)
{
    return fault == NO_CONFIRMATION ? 0 : __real_cli_lock_confirm(lock, age_ns);
}

static void fill(const struct append *append, uint8_t *bytes)
{
    for (size_t i = 0; i < append->length; i++)
        bytes[i] =
            are_twins ? 'x' : (uint8_t)rng_mix(append->number + (i << 20));
}

static void write_log(struct capstan_session *session)
{
    uint8_t *bytes = malloc(LENGTH_MAX);
    struct capstan_file *file;

    MUST(
        capstan_file_open(session, "/log", CAPSTAN_OPEN_WRITE, nullptr, &file));
    while (!is_over) {
        struct append *append = &appends[nappends];

        if (nappends >= nallowed) {
            sim_run(&sim, 10 * NS_PER_MS);
            continue;
        }
        *append = (struct append){
            .length =
                1 + rng_below(&rng, rng_chance(&rng, 80) ? 200 : LENGTH_MAX),
            .number = nappends++};
        fill(append, bytes);
        if (capstan_file_append(file, bytes, append->length, &append->end) !=
            0) {
            append->end = 0;
            if (!is_rough && fault == SOUND)
                printf("%s\n", capstan_session_error(session));
        }
    }
    capstan_file_close(&file);
    free(bytes);
}

static void cause_incident(void)
{
    unsigned machine = (unsigned)rng_below(&rng, sim.config.ntargets);
    uint64_t for_ns = rng_below(&rng, 20 * NS_PER_SEC);

    if (is_rough && rng_chance(&rng, 50))
        program_stall((unsigned)rng_below(&rng, WRITERS), for_ns);
    if (is_rough && !sim_is_troubled(&sim) && rng_chance(&rng, 40))
        sim_cut_somehow(&sim, machine, for_ns);
    else
        sim_kill(&sim, machine);
}

static int by_end(const void *a, const void *b)
{
    const struct append *x = a, *y = b;

    return (x->end > y->end) - (x->end < y->end);
}

/* Bytes that no acknowledged append has must come from the failed ones. */
static const char *verify(struct capstan_file *file)
{
    static uint8_t wanted[LENGTH_MAX], found[LENGTH_MAX];
    uint64_t size, end = 0, sure = 0, unsure = 0;
    size_t done;

    qsort(appends, nappends, sizeof(*appends), by_end);
    for (const struct append *at = appends; at < appends + nappends; at++) {
        nfailed += at->end == 0;
        if (at->end == 0 && !is_rough)
            return "an append has failed at a mere restart";
        if (at->end == 0) {
            unsure += at->length;
            continue;
        }
        if (at->end - at->length < end)
            return "two acknowledged appends overlap";
        fill(at, wanted);
        MUST(capstan_file_read(file, at->end - at->length, found, at->length,
                               &done));
        if (done != at->length || memcmp(found, wanted, done) != 0)
            return "an acknowledged append is not in the file";
        end = at->end;
        sure += at->length;
        nacknowledged++;
    }
    MUST(capstan_file_size(file, &size));
    return size > sure + unsure ? "bytes are appended twice" : nullptr;
}

static const char *play(uint64_t seed)
{
    struct sim_config config = {.seed = seed,
                                .nclients = WRITERS + 1,
                                .stripe_size = STRIPE,
                                .timeout_ms = 30000};
    struct capstan_file *file;
    const char *finding;

    rng_init(&rng, seed);
    is_rough = rng_chance(&rng, 50);
    are_twins = rng_chance(&rng, 40);
    config.ntargets = 1 + (unsigned)rng_below(&rng, 3);
    config.ncopies = config.ntargets > 1 && rng_chance(&rng, 50) ? 2 : 1;
    config.pins_memory = rng_chance(&rng, 30);
    config.duplicate_percent = (unsigned)rng_below(&rng, 10);
    config.reorder_percent = (unsigned)rng_below(&rng, 20);
    config.drop_percent = is_rough ? (unsigned)rng_below(&rng, 3) : 0;
    config.break_percent = is_rough ? (unsigned)rng_below(&rng, 3) : 0;
    sim_init(&sim, &config);
    MUST(capstan_file_open(sim.clients[WRITERS], "/log",
                           CAPSTAN_OPEN_READ | CAPSTAN_OPEN_CREATE, nullptr,
                           &file));
    nappends = nallowed = 0;
    is_over = false;
    for (unsigned i = 0; i < WRITERS; i++)
        program_start(&sim, i, write_log);
    for (unsigned i = 0; i < INCIDENTS; i++) {
        unsigned before = nappends;

        nallowed = nappends + 20;
        while (nappends < before + 6)
            sim_run(&sim, NS_PER_MS);
        sim_run(&sim, rng_below(&rng, 2 * NS_PER_MS));
        cause_incident();
        sim_run(&sim, (is_rough ? rng_below(&rng, 8) : 10) * NS_PER_SEC);
    }
    is_over = true;
    for (unsigned i = 0; i < WRITERS; i++)
        program_join(i);
    while (sim_is_troubled(&sim))
        sim_run(&sim, NS_PER_SEC);
    finding = verify(file);
    capstan_file_close(&file);
    sim_fini(&sim);
    return finding;
}

int main(int argc, char **argv)
{
    seeds_play(argc, argv, 30, play);
    printf("%lu appends were acknowledged, and %lu failed\n", nacknowledged,
           nfailed);
    fault = NO_END_CHECK;
    seeds_find("servers write appends anywhere", play);
    fault = NO_GRACE;
    seeds_find("a restarted target grants locks at once", play);
    fault = NO_CONFIRMATION;
    seeds_find("a client takes equal bytes for its own", play);
    return EXIT_SUCCESS;
}
