/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A change that has failed never lands after a later one. A client's link holds
 * its messages beyond their deadline, or a disk hangs. Another client then
 * restores what the change concerns, and that must stay. The same holds if
 * the lease of a write's lock ends before its deadline.
 *
 *     test_late_changes [FIRST_SEED [COUNT]]
 */
#include "sim/seeds.h"
#include "sim/sim_cluster.h"

#include "server/data/data.h"
#include "server/server.h"

#include <capstan/file.h>
#include <capstan/mount.h>
#include <capstan/namespace.h>

#include <string.h>

constexpr size_t STRIPE = 16384;
constexpr size_t SIZE = 12 * STRIPE;
constexpr unsigned ROUNDS = 6;
constexpr unsigned BURST = 40;
constexpr unsigned VICTIM = SIM_TARGETS_MAX; /* the host of client 0 */
constexpr unsigned FLAGS =
    CAPSTAN_OPEN_READ | CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_CREATE;

enum fault { SOUND, NO_EXPIRY, EXPIRY_AT_ARRIVAL_ONLY };
enum kind { WRITE, WRITE_BURST, CUT, ALLOCATE, RENAME, UNLINK, CHMOD, KINDS };

static enum fault fault;
static struct sim_cluster sim;
static struct rng rng;
static uint8_t stale[SIZE], model[SIZE], seen[2 * SIZE];
static unsigned nfailed[KINDS];

typeof(rpc_has_expired) __real_rpc_has_expired, __wrap_rpc_has_expired;
typeof(slot_start_extents) __real_slot_start_extents, __wrap_slot_start_extents;

bool __wrap_rpc_has_expired(const struct rpc_request *request)
{
    return fault != NO_EXPIRY && __real_rpc_has_expired(request);
}

void __wrap_slot_start_extents(struct slot *slot)
{
    if (fault == EXPIRY_AT_ARRIVAL_ONLY && slot->job->request != nullptr)
        slot->job->request->expires_ns = 0;
    __real_slot_start_extents(slot);
}

static int write_burst(struct capstan_file *file)
{
    struct capstan_request *requests[BURST];
    uint64_t done;
    int rc = 0;

    for (unsigned i = 0; i < BURST; i++)
        MUST(capstan_file_writev_start(
            file,
            &(struct capstan_run){
                .offset = 4096 * i, .length = 100, .count = 1, .memory = stale},
            1, &requests[i]));
    for (unsigned i = 0; i < BURST; i++)
        rc |= capstan_request_wait(&requests[i], &done);
    return rc;
}

static int attempt(enum kind change, struct capstan_file *file)
{
    static const struct capstan_change chmod = {.valid = CAPSTAN_SET_MODE,
                                                .mode = 0600};
    size_t length = 1 + rng_below(&rng, rng_chance(&rng, 50) ? 8000 : SIZE);
    size_t offset = rng_below(&rng, SIZE - length + 1), done;

    switch (change) {
    case WRITE:
        return capstan_file_write(file, offset, stale, length, &done);
    case WRITE_BURST:
        return write_burst(file);
    case CUT:
        return capstan_file_truncate(file, offset);
    case ALLOCATE:
        return capstan_file_allocate(file, SIZE, length, 0);
    case RENAME:
        return capstan_rename(sim.clients[0], "/name", "/other", 0);
    case UNLINK:
        return capstan_unlink(sim.clients[0], "/name");
    default:
        return capstan_setattr(sim.clients[0], "/data", 0, &chmod);
    }
}

/* The later job: it leaves the same state whatever the change has done. */
static void restore(struct capstan_file *file)
{
    static const struct capstan_change chmod = {.valid = CAPSTAN_SET_MODE,
                                                .mode = 0644};
    struct capstan_session *session = sim.clients[1];
    struct capstan_file *named;
    size_t done;
    int rc;

    memset(model, 1 + (int)rng_below(&rng, 200), SIZE);
    MUST(capstan_file_write(file, 0, model, SIZE, &done));
    MUST(capstan_file_truncate(file, SIZE));
    MUST(capstan_setattr(session, "/data", 0, &chmod));
    rc = capstan_unlink(session, "/other");
    MUST(rc == -ENOENT ? 0 : rc);
    MUST(capstan_file_open(session, "/name", FLAGS, nullptr, &named));
    MUST(capstan_file_close(&named));
}

/* @return what differs from the later job's state, or nullptr. */
static const char *verify(struct capstan_file *file)
{
    struct capstan_session *session = sim.clients[1];
    struct capstan_stat stat;
    size_t done;

    MUST(capstan_file_read(file, 0, seen, sizeof(seen), &done));
    if (done != SIZE)
        return "the size has changed";
    if (memcmp(seen, model, SIZE) != 0)
        return "the later bytes are overwritten";
    MUST(capstan_stat(session, "/data", &stat));
    if (stat.mode != 0644)
        return "the mode has changed";
    if (capstan_stat(session, "/name", &stat) != 0 ||
        capstan_stat(session, "/other", &stat) != -ENOENT)
        return "a name has changed";
    return nullptr;
}

static void pace_disks(uint64_t service_ns)
{
    for (unsigned i = 0; i < sim.nservers; i++)
        obj_mem_disk_pace(sim.servers[i].disk, service_ns);
}

static const char *settle(struct capstan_file *file)
{
    while (sim_is_troubled(&sim))
        sim_run(&sim, 100 * NS_PER_MS);
    sim_run(&sim, 3 * NS_PER_SEC);
    pace_disks(0);
    return verify(file);
}

/* Hold what the client sends to some machines, and perhaps their answers. */
static void pull_cable(uint64_t for_ns)
{
    unsigned surely = (unsigned)rng_below(&rng, sim.config.ntargets);
    bool is_both_ways = rng_chance(&rng, 50);

    for (unsigned i = 0; i < sim.config.ntargets; i++) {
        sim.is_cut[VICTIM][i] = i == surely || rng_chance(&rng, 60);
        sim.is_cut[i][VICTIM] = sim.is_cut[VICTIM][i] && is_both_ways;
    }
    sim.holds = true;
    sim_part(&sim, for_ns);
}

/* The later job comes as soon as the lease is over, while the write still waits. */
static void write_under_lease(struct capstan_file *files[2],
                              uint64_t timeout_ns)
{
    const struct capstan_run run = {.length = 100, .count = 1, .memory = stale};
    _Atomic uint64_t end_ns = clock_now(sim.clients[0]->clock) + timeout_ns / 4;
    struct capstan_request *request;
    uint64_t done;

    capstan_file_write_under(files[0], &end_ns);
    pull_cable(timeout_ns / 2);
    MUST(capstan_file_writev_start(files[0], &run, 1, &request));
    sim_run(&sim, timeout_ns / 4);
    restore(files[1]);
    nfailed[WRITE] += capstan_request_wait(&request, &done) != 0;
    capstan_file_write_under(files[0], nullptr);
}

static const char *play_round(struct capstan_file *files[2])
{
    enum kind change = (enum kind)rng_below(&rng, KINDS);
    uint64_t timeout_ns = sim.config.timeout_ms * NS_PER_MS;
    bool hangs = sim.config.ncopies == 1 && change <= WRITE_BURST &&
                 rng_chance(&rng, 40);
    struct capstan_stat stat;

    MUST(capstan_stat(sim.clients[0], "/name", &stat));
    if (rng_chance(&rng, 20)) /* the client knows an old time of the server */
        sim_jump(&sim, 0, rng_below(&rng, 100) * NS_PER_SEC);
    if (change == WRITE && rng_chance(&rng, 30)) {
        write_under_lease(files, timeout_ns);
        return settle(files[1]);
    }
    if (hangs)
        pace_disks(OBJ_MEM_HANGS);
    else
        pull_cable(timeout_ns + rng_below(&rng, 2 * timeout_ns));
    nfailed[change] += attempt(change, files[0]) != 0;
    if (hangs)
        pace_disks(NS_PER_MS);
    else if (rng_chance(&rng, 20))
        sim_kill(&sim, (unsigned)rng_below(&rng, sim.config.ntargets));
    restore(files[1]);
    return settle(files[1]);
}

static const char *play(uint64_t seed)
{
    struct sim_config config = {
        .seed = seed, .nclients = 2, .stripe_size = STRIPE};
    struct capstan_file *files[2];
    const char *finding = nullptr;
    size_t done;

    rng_init(&rng, seed);
    config.ntargets = 1 + (unsigned)rng_below(&rng, 3);
    config.ncopies = config.ntargets > 1 && rng_chance(&rng, 50) ? 2 : 1;
    config.timeout_ms = 2000 + (uint32_t)rng_below(&rng, 6000);
    config.duplicate_percent = (unsigned)rng_below(&rng, 10);
    config.reorder_percent = (unsigned)rng_below(&rng, 20);
    config.has_wrong_clocks = rng_chance(&rng, 50);
    sim_init(&sim, &config);
    sim.clients[1]->timeout_ns = 600 * NS_PER_SEC;
    MUST(capstan_file_open(sim.clients[1], "/data", FLAGS, nullptr, &files[1]));
    restore(files[1]);
    MUST(capstan_file_open(sim.clients[0], "/data", FLAGS, nullptr, &files[0]));
    MUST(capstan_file_read(files[0], 0, seen, SIZE, &done));
    for (unsigned i = 0; i < ROUNDS && finding == nullptr; i++)
        finding = play_round(files);
    capstan_file_close(&files[0]);
    capstan_file_close(&files[1]);
    sim_fini(&sim);
    return finding;
}

int main(int argc, char **argv)
{
    memset(stale, 0xee, sizeof(stale));
    seeds_play(argc, argv, 40, play);
    for (unsigned i = 0; i < KINDS; i++)
        printf("%u%s", nfailed[i], i + 1 < KINDS ? ", " : " changes failed\n");
    fault = NO_EXPIRY;
    seeds_find("servers ignore the expiry", play);
    fault = EXPIRY_AT_ARRIVAL_ONLY;
    seeds_find("servers look at the expiry only once", play);
    return EXIT_SUCCESS;
}
