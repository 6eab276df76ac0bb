/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * test_soft_seals [FIRST [COUNT]]: a file that is offered and evicted all the time stays
 * an ordinary file. Two writers and a reader keep their handles, while messages come late
 * or twice, and servers are killed. After each round the reader must see every change.
 */
#include "base/crc32c.h"
#include "sim/programs.h"
#include "sim/seeds.h"

#include <capstan/cache.h>
#include <capstan/tier.h>

#include <string.h>

constexpr size_t SIZE_MOST = 24000; /* on all four targets */
constexpr unsigned ROUNDS = 16;
constexpr unsigned VERSIONS_MAX = 512;

enum { READER, EXPORTER, MOVER, FIRST_WRITER, SECOND_WRITER, CLIENTS };

struct version {
    uint8_t bytes[SIZE_MOST + 1];
    size_t size;
};

static struct sim_cluster sim;
static struct rng rng;
static struct version wanted, versions[VERSIONS_MAX];
static struct capstan_file *files[CLIENTS];
static unsigned nversions, releases;
static uint64_t ino;
static bool is_exported, is_over;

static struct capstan_origin origin_of(unsigned number)
{
    struct capstan_origin origin = {
        .repository = "/repository",
        .crc = crc32c(0, versions[number].bytes, versions[number].size),
        .has_crc = true};

    snprintf(origin.key, sizeof(origin.key), "%u", number);
    return origin;
}

static void move(struct capstan_session *session)
{
    const struct capstan_claim claim = {"/repository", 100, UINT64_MAX};
    struct capstan_fetch_info info;
    struct capstan_fetch *fetch;

    while (!is_over) {
        if (capstan_fetch_claim(session, &claim, &fetch, &info) != 0)
            continue;
        capstan_fetch_end(
            &fetch,
            capstan_fetch_write(fetch, versions[atoi(info.origin.key)].bytes,
                                info.size) == 0
                ? nullptr
                : "");
    }
}

static void export(struct capstan_session *session)
{
    while (!is_exported && nversions < VERSIONS_MAX) {
        struct version *version = &versions[nversions];
        struct capstan_origin origin;
        struct capstan_stat st;

        MUST(capstan_inode_stat(session, ino, &st));
        sim_run(&sim, rng_below(&rng, 20 * NS_PER_MS));
        if (capstan_file_read(files[EXPORTER], 0, version->bytes, SIZE_MOST,
                              &version->size) != 0)
            continue;
        origin = origin_of(nversions++);
        sim_run(&sim, rng_below(&rng, 20 * NS_PER_MS));
        if (capstan_offer(session, &st, &origin) == 0 && rng_chance(&rng, 70))
            releases += capstan_release(session, ino,
                                        CAPSTAN_RELEASE_FORCE |
                                            CAPSTAN_RELEASE_UNCHECKED) == 0;
        sim_run(&sim, rng_below(&rng, 200 * NS_PER_MS));
    }
}

static void draw_bytes(size_t offset, size_t length)
{
    for (size_t i = 0; i < length; i++)
        wanted.bytes[offset + i] = (uint8_t)rng_next(&rng);
    wanted.size = offset + length > wanted.size ? offset + length : wanted.size;
}

/* Each writer has half of the file. */
static void write_half(struct capstan_session *session)
{
    bool is_second = session == sim.clients[SECOND_WRITER];
    size_t offset = is_second * SIZE_MOST / 2 + rng_below(&rng, SIZE_MOST / 4),
           length = 1 + rng_below(&rng, SIZE_MOST / 4), done;

    draw_bytes(offset, length);
    sim_run(&sim, rng_below(&rng, NS_PER_MS));
    MUST(capstan_file_write(files[FIRST_WRITER + is_second], offset,
                            wanted.bytes + offset, length, &done));
}

static void empty(struct capstan_session *session)
{
    MUST(capstan_setattr(session, "/f", 0,
                         &(struct capstan_change){.valid = CAPSTAN_SET_SIZE}));
}

static void resize(size_t size)
{
    memset(wanted.bytes + size, 0, SIZE_MOST - size);
    wanted.size = size;
}

static void change(void)
{
    unsigned kind = (unsigned)rng_below(&rng, 6),
             writers = 1 + (unsigned)rng_below(&rng, 2);
    size_t end = wanted.size;

    if (kind == 0) {
        resize(rng_below(&rng, SIZE_MOST));
        MUST(capstan_file_truncate(files[FIRST_WRITER], wanted.size));
    } else if (kind == 1) {
        draw_bytes(end, rng_below(&rng, SIZE_MOST - end + 1));
        MUST(capstan_file_append(files[SECOND_WRITER], wanted.bytes + end,
                                 wanted.size - end, nullptr));
    } else {
        if (kind == 2)
            resize(0);
        for (unsigned i = 0; i < writers; i++)
            program_start(&sim, FIRST_WRITER + i,
                          kind == 2 ? empty : write_half);
        program_join(FIRST_WRITER);
        program_join(SECOND_WRITER);
    }
}

static const char *check(void)
{
    static struct version found;
    struct capstan_stat st;

    MUST(capstan_file_read(files[READER], 0, found.bytes, SIZE_MOST + 1,
                           &found.size));
    MUST(capstan_stat(sim.clients[READER], "/f", &st));
    if (found.size != wanted.size || st.size != wanted.size)
        return "the file has a wrong size";
    if (capstan_file_state(files[READER]) != CAPSTAN_WRITABLE)
        return "a cache would keep the file";
    return memcmp(found.bytes, wanted.bytes, wanted.size) != 0
               ? "the file has wrong bytes"
               : nullptr;
}

static void start(uint64_t seed)
{
    const struct sim_config config = {.seed = seed,
                                      .ntargets = 4,
                                      .ncopies = 1 + (seed % 4 == 0),
                                      .nclients = CLIENTS,
                                      .stripe_size = 4096,
                                      .duplicate_percent = 5,
                                      .reorder_percent = 10,
                                      .drop_percent = seed % 2,
                                      .kill_ms = seed % 3 == 0 ? 2000 : 0,
                                      .knows_users = true};
    struct capstan_origin origin;
    struct capstan_stat st;

    sim_init(&sim, &config);
    rng_init(&rng, seed);
    MUST(capstan_setattr(
        sim.clients[0], "/", 0,
        &(struct capstan_change){.valid = CAPSTAN_SET_MODE, .mode = 0777}));
    wanted = (struct version){};
    draw_bytes(0, 1 + rng_below(&rng, SIZE_MOST));
    versions[0] = wanted;
    nversions = 1;
    origin = origin_of(0);
    for (unsigned i = 0; i < CLIENTS; i++)
        sim_client_be(&sim, i, 10, 10);
    MUST(capstan_import_at(sim.clients[0], CAPSTAN_ROOT, "f",
                           &(struct capstan_import){0644 | CAPSTAN_IMPORT_SOFT,
                                                    wanted.size, 1, &origin},
                           &st));
    ino = st.ino;
    for (unsigned i = 0; i < CLIENTS; i++)
        MUST(capstan_file_open(sim.clients[i], "/f",
                               i < FIRST_WRITER ? CAPSTAN_OPEN_READ
                                                : CAPSTAN_OPEN_WRITE,
                               nullptr, &files[i]));
    is_exported = is_over = false;
    program_start(&sim, MOVER, move);
}

/* A final seal ends the thaws, in whatever state it finds the file. */
static const char *seal(void)
{
    size_t done;

    MUST(capstan_seal(sim.clients[READER], ino));
    return capstan_file_write(files[FIRST_WRITER], 0, "x", 1, &done) ==
                       -EPERM &&
                   capstan_file_truncate(files[SECOND_WRITER], 0) == -EPERM
               ? nullptr
               : "a final seal gives way";
}

static const char *play(uint64_t seed)
{
    const char *finding = nullptr;

    start(seed);
    for (unsigned round = 0; finding == nullptr && round < ROUNDS; round++) {
        change();
        if (round ==
            0) /* the first change meets columns that were never fetched */
            program_start(&sim, EXPORTER, export);
        if (rng_chance(&rng, 50))
            finding = check();
        sim_run(&sim, rng_below(&rng, rng_chance(&rng, 50) ? 400 * NS_PER_MS
                                                           : 30 * NS_PER_MS));
        if (finding == nullptr && (round + 1 == ROUNDS || rng_chance(&rng, 30)))
            finding = check();
    }
    is_exported = true;
    program_join(EXPORTER);
    finding = finding != nullptr ? finding : seal();
    is_over = true;
    program_join(MOVER);
    for (unsigned i = 0; i < CLIENTS; i++)
        capstan_file_close(&files[i]);
    sim_fini(&sim);
    return finding;
}

int main(int argc, char **argv)
{
    seeds_play(argc, argv, 24, play);
    printf("%u evictions\n", releases);
    return releases > 0 ? EXIT_SUCCESS : EXIT_FAILURE;
}
