/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What an open brings is never stale.
 *
 * Two clients open a small file, also by a name at another target. At once they, or a
 * third, change it, perhaps after a restart of its server or beside the open. Their
 * sizes, modes, links and bytes must be a model's. Planted faults must be found.
 *
 *     test_open_leases [SEED [COUNT]]
 */
#include "server/data/data.h"
#include "server/mounts/grants.h"
#include "server/server.h"
#include "sim/sim_cluster.h"

#include "base/number.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define READERS 2u
#define CLIENTS 3u
#define STRIPE 32768u
#define ROUNDS 30u
#define NAME_ROOM 16u

enum change_kind {
    WRITE,
    APPEND,
    TRUNCATE,
    ALLOCATE,
    CHMOD,
    LINK,
    UNLINK,
    REPLACE,
    CHANGES
};

static enum fault {
    SOUND,
    INODES_PASS,
    OBJECTS_PASS,
    NO_FORMER_LEASES,
    NO_OWN_CHANGES,
    FAULTS
} fault;

static struct model {
    uint64_t ino, size;
    uint32_t mode, nlink;
    uint8_t bytes[3 * STRIPE];
} model;

static struct sim_cluster sim;
static struct capstan_file *readers[READERS], *writers[CLIENTS];
static uint64_t seed, nchecks, nleased, nwhole;
static unsigned turn, nwrong;
static bool spoils_pictures; /* on their way with an open */

bool __real_grants_may_change(struct grants *, uint64_t,
                              const struct rpc_request *);
bool __wrap_grants_may_change(struct grants *, uint64_t,
                              const struct rpc_request *);
bool __wrap_grants_may_change(struct grants *grants, uint64_t subject,
                              const struct rpc_request *request)
{
    return fault == INODES_PASS ||
           __real_grants_may_change(grants, subject, request);
}

bool __real_grants_begin_write(struct grants *, uint64_t,
                               const struct rpc_request *);
bool __wrap_grants_begin_write(struct grants *, uint64_t,
                               const struct rpc_request *);
bool __wrap_grants_begin_write(struct grants *grants, uint64_t ino,
                               const struct rpc_request *request)
{
    return __real_grants_begin_write(grants, ino, request) ||
           fault == OBJECTS_PASS;
}

struct grants *__real_grants_create(const struct grants_config *);
struct grants *__wrap_grants_create(const struct grants_config *);
struct grants *__wrap_grants_create(const struct grants_config *config)
{
    struct grants_config ours = *config;

    ours.has_served &= fault != NO_FORMER_LEASES;
    ours.is_audited = true;
    return __real_grants_create(&ours);
}

void __real_cli_rpc_start(struct capstan_session *, struct rpc_call *);
void __wrap_cli_rpc_start(struct capstan_session *, struct rpc_call *);
void __wrap_cli_rpc_start(struct capstan_session *session,
                          struct rpc_call *call)
{
    uint64_t changes = session->changes;

    __real_cli_rpc_start(session, call);
    if (fault == NO_OWN_CHANGES)
        session->changes = changes;
}

slot_step_fn __real_slot_start_moves, __wrap_slot_start_moves;
void __wrap_slot_start_moves(struct slot *slot)
{
    if (spoils_pictures && slot->job->ctx != NULL)
        slot->memory[slot->fill - 1] ^= 1;
    __real_slot_start_moves(slot);
}

static void expect(bool is_so, const char *what)
{
    if (!is_so && nwrong++ == 0 && fault == SOUND)
        printf("FAIL: seed %llu, round %u: %s\n", (unsigned long long)seed,
               turn, what);
}

static unsigned draw(uint64_t bound)
{
    return (unsigned)rng_below(&sim.rng, bound);
}

static unsigned draw_offset(void)
{
    return draw(draw(2) ? CLI_AHEAD_MAX : STRIPE + STRIPE / 4);
}

static const char *name_of_link(unsigned number, char name[NAME_ROOM])
{
    snprintf(name, NAME_ROOM, "/%u.%u", turn, number);
    return name;
}

static struct capstan_file *open_link(unsigned client, unsigned number,
                                      unsigned flags)
{
    const struct capstan_layout layout = {.mode = 0600};
    struct capstan_file *file;
    char name[NAME_ROOM];

    if (capstan_file_open(sim.clients[client], name_of_link(number, name),
                          flags | CAPSTAN_OPEN_NOSYNC, &layout, &file) != 0) {
        printf("FAIL: %s\n", capstan_session_error(sim.clients[client]));
        exit(1);
    }
    return file;
}

static struct capstan_request *start_write(unsigned client, uint64_t at)
{
    const struct capstan_run run = {.offset = at,
                                    .length = 1 + draw(3000),
                                    .count = 1,
                                    .memory = model.bytes + at};
    struct capstan_request *request;

    memset(run.memory, 1 + (int)draw(255), run.length);
    if (model.size < at + run.length)
        model.size = at + run.length;
    if (capstan_file_writev_start(writers[client], &run, 1, &request) != 0)
        abort();
    return request;
}

static int end_write(struct capstan_request *request)
{
    uint64_t done;

    return capstan_request_wait(&request, &done);
}

static int change_links(struct capstan_session *session, enum change_kind kind)
{
    char name[NAME_ROOM];

    if (kind == LINK || model.nlink == 1)
        return capstan_link_at(session, model.ino, CAPSTAN_ROOT,
                               name_of_link(model.nlink++, name) + 1, NULL);
    name_of_link(--model.nlink, name);
    if (kind == REPLACE)
        expect(capstan_mknod_at(session, CAPSTAN_ROOT, "new", CAPSTAN_FILE,
                                0600, 0, NULL) == 0 &&
                   capstan_rename_at(session, CAPSTAN_ROOT, "new", CAPSTAN_ROOT,
                                     name + 1, 0) == 0,
               "a rename fails");
    return capstan_unlink(session, name);
}

static int change(unsigned client, enum change_kind kind)
{
    const struct capstan_change mode = {.valid = CAPSTAN_SET_MODE,
                                        .mode = 0600 | draw(64)};
    uint64_t at = draw_offset();

    switch (kind) {
    case WRITE:
    case APPEND:
        return end_write(start_write(client, kind == WRITE ? at : model.size));
    case TRUNCATE:
        model.size = at;
        memset(model.bytes + at, 0, sizeof(model.bytes) - at);
        return capstan_file_truncate(writers[client], at);
    case ALLOCATE:
        model.size = at < model.size ? model.size : at + 1;
        return capstan_file_allocate(writers[client], at, 1, 0);
    case CHMOD:
        model.mode = mode.mode;
        return capstan_inode_setattr(sim.clients[client], model.ino, &mode,
                                     NULL);
    default:
        return change_links(sim.clients[client], kind);
    }
}

static void check(unsigned client)
{
    static uint8_t got[sizeof(model.bytes)];
    struct capstan_session *session = sim.clients[client];
    size_t at = draw(2) ? 0 : draw_offset(), length = 1 + draw_offset(), done;
    uint64_t started = session->started;
    struct capstan_stat stat;

    expect(capstan_inode_stat(session, model.ino, &stat) == 0 &&
               stat.size == model.size && stat.mode == model.mode &&
               stat.nlink == model.nlink,
           "the attributes differ");
    expect(capstan_file_read(readers[client], at, got, length, &done) == 0 &&
               done == least(length, model.size - least(at, model.size)) &&
               memcmp(got, model.bytes + at, done) == 0,
           "the bytes differ");
    nchecks++;
    nleased += session->started == started;
    nwhole += session->started == started && done > CLI_AHEAD_MAX;
}

/* Only a new session reaches the new server within a lease. */
static void restart_home(void)
{
    unsigned index = ino_target(model.ino) - 1u;

    capstan_file_close(&writers[READERS]);
    sim_kill(&sim, index);
    sim.servers[index].restart_ns = sim.clock.now_ns;
    sim_run(&sim, NS_PER_MS);
    sim_client_be(&sim, READERS, 0, 0);
    writers[READERS] = open_link(READERS, 0, CAPSTAN_OPEN_WRITE);
}

static void open_and_change(void)
{
    struct capstan_request *beside =
        draw(4) == 0 ? start_write(draw(CLIENTS), draw_offset()) : NULL;
    unsigned nreaders = 1 + draw(READERS);

    for (unsigned i = 0; i < nreaders; i++)
        readers[i] = open_link(i, draw(model.nlink),
                               CAPSTAN_OPEN_READ | CAPSTAN_OPEN_AHEAD |
                                   (draw(2) ? CAPSTAN_OPEN_WRITE : 0));
    expect(beside == NULL || end_write(beside) == 0, "a write fails");
    check(draw(nreaders));
    if (sim.config.ncopies == 1 && draw(8) == 0)
        restart_home();
    expect(change(draw(CLIENTS), draw(CHANGES)) == 0, "a change fails");
    for (unsigned i = 0; i < nreaders; i++) {
        check(i);
        capstan_file_close(&readers[i]);
    }
    sim_run(&sim, draw(4) == 0 ? draw(2 * PROTO_LEASE_NS) : 1100 * NS_PER_MS);
}

static bool run_seed(void)
{
    nwrong = 0;
    sim_init(&sim, &(struct sim_config){.seed = seed,
                                        .ntargets = 3,
                                        .ncopies = seed % 4 == 3 ? 2 : 1,
                                        .nclients = CLIENTS,
                                        .drop_percent = seed % 3 == 2,
                                        .duplicate_percent = seed % 2 ? 0 : 3,
                                        .reorder_percent = seed % 2 ? 0 : 10,
                                        .timeout_ms = 600000,
                                        .stripe_size = STRIPE});
    for (turn = 0; turn < ROUNDS && nwrong == 0; turn++) {
        for (unsigned i = 0; i < CLIENTS; i++)
            writers[i] =
                open_link(i, 0, CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_CREATE);
        model = (struct model){
            .ino = capstan_file_ino(writers[0]), .mode = 0600, .nlink = 1};
        expect(change(READERS, WRITE) == 0, "the first write fails");
        for (unsigned i = 0; i < 4; i++)
            open_and_change();
        for (unsigned i = 0; i < CLIENTS; i++)
            capstan_file_close(&writers[i]);
    }
    sim_fini(&sim);
    return nwrong == 0;
}

/* Open the file, and read it in pieces up to `length`. @return the requests. */
static uint64_t read_picture(size_t length)
{
    uint64_t started = sim.clients[0]->started;
    struct capstan_file *file =
        open_link(0, 0, CAPSTAN_OPEN_READ | CAPSTAN_OPEN_AHEAD);
    uint8_t got[5000];
    size_t done = 0;

    for (size_t at = 0; at < length; at += sizeof(got))
        expect(capstan_file_read(file, at, got, sizeof(got), &done) == 0 &&
                   done == sizeof(got) &&
                   memcmp(got, model.bytes + at, done) == 0,
               "a picture differs");
    capstan_file_close(&file);
    return sim.clients[0]->started - started;
}

static bool pictures_come_whole(void)
{
    const size_t size = 90000;
    const uint64_t *counters;
    uint64_t sent;
    size_t done;

    nwrong = 0;
    sim_init(&sim, &(struct sim_config){.seed = 1,
                                        .ntargets = 1,
                                        .nclients = 2,
                                        .delay_ns = 20000,
                                        .stripe_size = 4 * STRIPE});
    for (size_t i = 0; i < size; i++)
        model.bytes[i] = (uint8_t)draw(256);
    writers[1] = open_link(1, 0, CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_CREATE);
    capstan_file_write(writers[1], 0, model.bytes, size, &done);
    capstan_file_close(&writers[1]);
    counters = sim.servers[0].target->counters.value;
    for (unsigned i = 0; i < 10; i++)
        expect(read_picture(size) == 1 || i < 2,
               "a picture takes more than its open");
    spoils_pictures = true;
    expect(read_picture(size) > 1, "spoilt bytes are not read again");
    spoils_pictures = false;
    sent = counters[COUNTER_bytes_sent];
    for (unsigned i = 0; i < 10; i++)
        read_picture(1);
    expect(counters[COUNTER_bytes_sent] - sent <= size,
           "headers bring whole files");
    sim_fini(&sim);
    return nwrong == 0;
}

static bool is_found(enum fault planted)
{
    fault = planted;
    for (seed = 1; seed <= 100; seed++)
        if (!run_seed()) {
            printf("fault %d is found by seed %llu\n", fault,
                   (unsigned long long)seed);
            return true;
        }
    printf("FAIL: fault %d is not found\n", fault);
    return false;
}

int main(int argc, char **argv)
{
    const char *given = argc > 1 ? argv[1] : getenv("CAPSTAN_SEED");
    uint64_t first = given != NULL ? strtoull(given, NULL, 10) : 1;
    uint64_t count = getenv("CAPSTAN_TEST_SHORT") != NULL ? 6 : 100;
    bool is_right = true;

    if (argc > 2)
        count = strtoull(argv[2], NULL, 10);
    printf("%llu seeds from %llu\n", (unsigned long long)count,
           (unsigned long long)first);
    for (seed = first; seed < first + count; seed++)
        is_right &= run_seed();
    printf("%llu of %llu checks asked no server\n", (unsigned long long)nleased,
           (unsigned long long)nchecks);
    printf("%llu of them read more than the first bytes\n",
           (unsigned long long)nwhole);
    is_right &= nleased > nchecks / 50;
    is_right &= pictures_come_whole();
    for (enum fault planted = SOUND + 1; argc == 1 && planted < FAULTS;
         planted++)
        is_right &= is_found(planted);
    return !is_right;
}
