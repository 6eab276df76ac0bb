/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Erasure coding under faults at every step (tier_faults.h). Side by side: two
 * workers that often stall beyond their leases, two owners that encode, decode,
 * clone, remove and undelete the same files, two readers that keep all files open, and an
 * old client.
 *
 * In each round, up to two disks die, are emptied, rot, drain, or go back to an
 * earlier state. No read may fail or bring a wrong byte. After a scrub, every
 * file must have its copies or all its slices. In the end all files are removed,
 * and no slice may be left.
 *
 *     test_ec                 some seeds, and the planted mistakes
 *     test_ec SEED [COUNT]    these seeds; one alone tells its faults
 */
#include "map/slices.h"
#include "sim/ec_files.h"
#include "sim/ec_planted.h"
#include "sim/tier_faults.h"

#include "tests/base/seed.h"

#include <capstan/trash.h>

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#define SEEDS 24
#define SHORT_SEEDS 4
#define PLANTED_SEEDS 100 /* within so many a mistake must be found */
#define ROUNDS 3
#define LIVE 4
#define FILES 16 /* in all */
#define USER 10
#define TRASH_S 86400
#define ANY TIER_FAULTS_ANY
#define PATIENCE_NS (3 * 3600 * NS_PER_SEC)

enum { WORKER = EC_ROOT + 1, OWNER = WORKER + 2, READER = OWNER + 2 };

static const struct fault_step steps[] = {
    {"seal: column", PROTO_OP_obj_state, PROTO_MARK_SEAL, 20},
    {"clone: link", PROTO_OP_link, ANY, 100},
    {"remove", PROTO_OP_unlink, ANY, 100},
    {"order", PROTO_OP_ec_order, ANY, 40},
    {"claim", PROTO_OP_ec_claim, ANY, 40},
    {"place", PROTO_OP_ec_step, PROTO_EC_PLACE, 70},
    {"object begins", PROTO_OP_obj_state, PROTO_MARK_BEGIN_FETCH, 12},
    {"renew", PROTO_OP_ec_step, PROTO_EC_RENEW, 40},
    {"write", PROTO_OP_write, true, 6},
    {"columns sync", PROTO_OP_obj_sync, true, 30},
    {"object is sealed", PROTO_OP_obj_state, PROTO_MARK_END_FETCH, 25},
    {"read", PROTO_OP_read, ANY, 1},
    {"commit", PROTO_OP_ec_step, PROTO_EC_COMMIT, 150},
    {"column is emptied", PROTO_OP_obj_state, PROTO_MARK_RELEASE, 40},
    {"released", PROTO_OP_ec_step, PROTO_EC_RELEASED, 100},
    {"decoded", PROTO_OP_ec_step, PROTO_EC_DECODED, 150},
    {"done", PROTO_OP_ec_step, PROTO_EC_DONE, 50},
    {"failed", PROTO_OP_ec_step, PROTO_EC_FAIL, 100},
    {"slice is destroyed", PROTO_OP_obj_destroy, ANY, 10},
    {"record is read", PROTO_OP_ec_get, ANY, 5},
    {"old client waits", PROTO_OP_want, ANY, 5},
};

enum accident { DIES, RETURNS, EMPTIED, RESTORED, ROTS, DRAINS, ACCIDENTS };

static const char *const accident_names[ACCIDENTS] = {
    "die", "return", "are emptied", "are restored", "rot", "drain"};

struct file {
    struct ec_file file;
    bool is_removed; /* a removal for good has begun */
    bool is_trashed; /* its name may be in the trash */
    unsigned ntrashings;
};

struct disk {
    struct obj_mem_disk *backup;
    bool has_strays; /* a restore has brought back slices of nobody */
};

static struct rng rng;
static struct file files[FILES], *live[LIVE];
static struct disk disks[SIM_PLACES_MAX];
static unsigned nfiles, nbusy;
static bool has_trash, is_verbose, is_paused, is_ending, may_workers_end;
static unsigned long nundeleted, nreads, njobs, nfailed, nlost_claims,
    accidents[ACCIDENTS];

static uint64_t draw(uint64_t below)
{
    return rng_below(&rng, below);
}

static void rest(uint64_t most_ms)
{
    if (sim.clock.now_ns > PATIENCE_NS)
        ec_fail("no end");
    sim_run(&sim, 1 + draw(most_ms * NS_PER_MS));
}

static void worker(struct capstan_session *session)
{
    struct capstan_ec_worker *self;

    capstan_session_set_timeout(session, 20000);
    ec_must(session, capstan_ec_worker_create(session, NULL, &self), "worker");
    while (!may_workers_end) {
        const struct capstan_ec_work work = {.is_urgent_only = draw(4) == 0,
                                             .rate = draw(2) *
                                                     (4000 + draw(100000))};
        int rc = capstan_ec_work(self, &work);

        njobs += rc == 0;
        nlost_claims += rc == -ESTALE;
        nfailed += rc != 0 && rc != -EAGAIN && rc != -ESTALE;
        if (is_verbose && rc != 0 && rc != -EAGAIN)
            printf("%.6f worker: %s\n", (double)sim.clock.now_ns / NS_PER_SEC,
                   capstan_session_error(session));
        if (rc == -EAGAIN)
            rest(1000);
    }
    capstan_ec_worker_destroy(&self);
}

/*
 * Owners.
 */

/* Some files have holes, and some are smaller than a block. */
static struct file *make_file(struct capstan_session *session)
{
    struct file *made = &files[nfiles];
    struct ec_file *file = &made->file;
    size_t from;

    *made = (struct file){0};
    snprintf(file->name, sizeof(file->name), "f%u", nfiles++);
    file->size = 1 + draw(draw(6) == 0 ? 5000 : EC_FILE_MAX);
    ec_scribble(file, &rng);
    from = draw(file->size);
    if (draw(3) == 0)
        memset(file->bytes + from, 0, 1 + draw(file->size - from));
    ec_write(session, file);
    return made;
}

/* A change of names may meet a cut, or one of the other owner. */
static void may_fail(struct capstan_session *session, int rc, const char *what)
{
    if (rc != -EEXIST && rc != -ENOENT && rc != -ESTALE && rc != -EHOSTUNREACH)
        ec_must(session, rc, what);
}

static bool see_entry(void *ctx, const struct capstan_trash_entry *entry)
{
    (void)ctx;
    (void)entry;
    return true;
}

static int walk_trash(struct capstan_session *session, const char *name,
                      enum capstan_trash_action action)
{
    const struct capstan_trash_options options = {.action = action,
                                                  .each = see_entry};
    char path[32];

    snprintf(path, sizeof(path), "/%s", name);
    return capstan_trash_walk(session, path, &options);
}

/* Take the file's names away for a while, in which it is rebuilt as ever. */
static void trash_file(struct capstan_session *session, struct file *file,
                       const char *clone)
{
    uint64_t ino;

    file->is_trashed = true;
    file->ntrashings++;
    may_fail(session, capstan_unlink(session, clone), "unlink");
    may_fail(session, capstan_unlink(session, file->file.name), "unlink");
    rest(30000);
    do { /* a loss of power may undo either step */
        may_fail(session,
                 walk_trash(session, file->file.name, CAPSTAN_TRASH_RESTORE),
                 "undelete");
        sim_run(&sim, 3 * NS_PER_SEC);
        rest(1);
    } while (capstan_resolve(session, file->file.name, 0, &ino) != 0);
    if (ino != file->file.ino)
        ec_fail("%s has come back as another file", file->file.name);
    nundeleted++;
    file->is_trashed = false;
}

static void unlink_both(struct capstan_session *session, const char *name)
{
    char clone[24];

    snprintf(clone, sizeof(clone), "%s-v", name);
    may_fail(session, capstan_unlink(session, clone), "unlink");
    may_fail(session, capstan_unlink(session, name), "unlink");
    if (has_trash && draw(2) == 0) {
        may_fail(session, walk_trash(session, clone, CAPSTAN_TRASH_PURGE),
                 "purge");
        may_fail(session, walk_trash(session, name, CAPSTAN_TRASH_PURGE),
                 "purge");
    }
}

static void replace_file(struct capstan_session *session, unsigned index)
{
    struct file *made = make_file(session), *old = live[index];

    while (old->is_trashed) {
        rest(1000);
        old = live[index];
    }
    live[index] = made;
    old->is_removed = true;
    unlink_both(session, old->file.name);
}

static void change_file(struct capstan_session *session)
{
    unsigned index = (unsigned)draw(LIVE),
             lot = (unsigned)draw(has_trash ? 22 : 20);
    struct file *file = live[index];
    char clone[24];
    int rc = 0;

    snprintf(clone, sizeof(clone), "%s-v", file->file.name);
    if (lot < 11)
        rc = capstan_ec_encode(session, file->file.ino);
    else if (lot < 15)
        rc = capstan_ec_decode(session, file->file.ino);
    else if (lot < 17)
        may_fail(session, capstan_link(session, file->file.name, clone),
                 "link");
    else if (lot < 19)
        may_fail(session, capstan_unlink(session, clone), "unlink");
    else if (lot == 19 && nfiles < FILES)
        replace_file(session, index);
    else if (lot > 19 && !file->is_trashed)
        trash_file(session, file, clone);
    ec_must(session, file->is_removed ? 0 : rc, "order");
}

static void owner(struct capstan_session *session)
{
    while (!is_ending) {
        rest(draw(3) == 0 ? 5 : 4000);
        if (is_paused)
            continue;
        nbusy++;
        change_file(session);
        nbusy--;
    }
}

/*
 * Readers.
 */

static int read_gathered(struct capstan_session *session,
                         struct capstan_file *open, const struct ec_file *file)
{
    struct capstan_piece pieces[3];
    uint8_t found[3][6000];
    int rc;

    for (size_t i = 0; i < 3; i++) {
        size_t offset = draw(file->size), left = file->size - offset;

        pieces[i] = (struct capstan_piece){
            .file = open,
            .offset = offset,
            .length = 1 + draw(left < sizeof(*found) ? left : sizeof(*found)),
            .memory = found[i]};
    }
    rc = capstan_gather_read(session, pieces, 3);
    for (size_t i = 0; i < 3 && rc == 0; i++)
        if (pieces[i].done != pieces[i].length ||
            memcmp(found[i], file->bytes + pieces[i].offset, pieces[i].done) !=
                0)
            rc = EC_WRONG;
    return rc;
}

/* A file that is being removed may fail. If it was sealed, it gives no wrong
 * byte even then. */
static void read_somehow(struct capstan_session *session,
                         struct capstan_file *open, const struct file *file)
{
    bool is_sealed = capstan_file_state(open) >= CAPSTAN_SEALED;
    int rc;

    if (draw(3) == 0)
        rc = read_gathered(session, open, &file->file);
    else if (draw(2) == 0)
        rc = ec_read(open, &file->file, 0, EC_FILE_MAX);
    else
        rc = ec_read(open, &file->file, draw(file->file.size), 1 + draw(20000));
    nreads += rc == 0;
    if (!file->is_removed || (is_sealed && rc == EC_WRONG))
        ec_must(session, rc, file->file.name);
}

static struct capstan_file *open_file(struct capstan_session *session,
                                      const struct file *file)
{
    unsigned ntrashings = file->ntrashings - file->is_trashed;
    struct capstan_file *open = NULL;
    int rc = capstan_file_open(session, file->file.name, CAPSTAN_OPEN_READ,
                               NULL, &open);

    if (!file->is_removed && ntrashings == file->ntrashings)
        ec_must(session, rc, "open");
    return open;
}

/* The first opening of each file stays, and knows nothing of what follows. */
static void reader(struct capstan_session *session)
{
    struct capstan_file *first[FILES] = {NULL};

    while (!is_ending) {
        const struct file *file = draw(8) > 0 ? live[draw(LIVE)] : &files[0];
        struct capstan_file *other = NULL, **kept = &first[file - files];

        if (*kept == NULL)
            *kept = open_file(session, file);
        else if (draw(4) == 0)
            other = open_file(session, file);
        if (*kept != NULL)
            read_somehow(session, other != NULL ? other : *kept, file);
        capstan_file_close(&other);
        rest(draw(2) == 0 ? 2 : 4000);
    }
    for (unsigned i = 0; i < FILES; i++)
        capstan_file_close(&first[i]);
}

/*
 * Disks.
 */

static struct disk *disk_of(const struct sim_server *server)
{
    return &disks[server - sim.servers];
}

static void back_up(struct sim_server *server)
{
    struct disk *disk = disk_of(server);

    obj_mem_disk_destroy(&disk->backup);
    if (obj_mem_disk_create(0, &disk->backup) != 0 ||
        obj_mem_disk_copy(server->disk, disk->backup) != 0)
        ec_fail("no memory");
}

/* Each machine keeps its first disk, so that files can always be coded. */
static bool may_retire(uint16_t id)
{
    return id >= SLICES_FIRST_ID + sim.config.ntargets;
}

/* Flip bits at random. One slice gets a wrong byte and a damaged header, after
 * which other objects would be summed anew. */
static void rot(struct sim_server *server)
{
    struct capstan_ec_file stat;

    for (unsigned i = 0; i < 4; i++)
        obj_mem_disk_flip(server->disk, rng_next(&rng));
    if (capstan_ec_stat(sim.clients[EC_ROOT], live[draw(LIVE)]->file.ino,
                        &stat) != 0)
        stat.nslices = 0;
    for (unsigned i = 0; i < stat.nslices; i++)
        for (uint8_t part = 0; part < 2; part++)
            obj_mem_disk_flip_at(server->disk, stat.slices[i].object, part, 10,
                                 1);
    sim_kill(&sim, server->machine); /* sums in memory would hide it */
}

static void strike(struct sim_server *server, enum accident accident)
{
    if (is_verbose)
        printf("%.6f disks that %s: %u\n",
               (double)sim.clock.now_ns / NS_PER_SEC, accident_names[accident],
               server->id);
    accidents[accident]++;
    if (accident == EMPTIED || accident == RESTORED || accident == DIES)
        sim_device_loss(&sim, (unsigned)(server - sim.servers));
    if (accident == RESTORED &&
        obj_mem_disk_copy(disk_of(server)->backup, server->disk) != 0)
        ec_fail("no memory");
    disk_of(server)->has_strays |= accident == RESTORED;
    if (accident == ROTS)
        rot(server);
    if (accident == DIES || accident == RETURNS) {
        server->is_hung = true;
        rest(20000);
        sim_set_slice_state(&sim, server->id, SLICE_LOST);
    }
    if (accident == DRAINS)
        sim_set_slice_state(&sim, server->id, SLICE_DRAINING);
}

static void await_workers(void)
{
    struct capstan_ec_totals totals;

    do {
        rest(4000);
        totals = ec_totals();
    } while (nbusy > 0 || totals.queued > 0 || totals.leaving > 0);
}

static void end_accident(struct sim_server *server, enum accident accident)
{
    if (accident == RETURNS) {
        rest(10000);
        server->is_hung = false;
        sim_set_slice_state(&sim, server->id, SLICE_ACTIVE);
    } else if (accident == DIES || accident == DRAINS) {
        await_workers();
        sim_set_slice_state(&sim, server->id, SLICE_NONE);
    }
}

static struct sim_server *draw_disk(void)
{
    return ec_server(
        sim.cluster->slice_targets[draw(sim.cluster->nslice_targets)].id);
}

static enum accident draw_accident(const struct sim_server *server)
{
    enum accident accident;

    do
        accident = (enum accident)draw(ACCIDENTS);
    while ((accident == DIES || accident == DRAINS || accident == RETURNS) &&
           !may_retire(server->id));
    return accident;
}

/* The scrub runs without faults: a target that is away would hide its losses. */
static void heal(void)
{
    await_workers();
    tier_faults_start(NULL, false);
    while (sim_is_troubled(&sim) || !sim_is_idle(&sim))
        rest(1000);
    ec_scrub();
    await_workers();
    for (unsigned i = 0; i < LIVE; i++)
        ec_check(&live[i]->file);
}

static void run_round(void)
{
    struct sim_server *victims[2] = {draw_disk(), draw_disk()};
    unsigned count = victims[0] != victims[1] ? 2 : 1;
    enum accident what[2];

    is_paused = false;
    tier_faults_start(&sim, is_verbose);
    for (unsigned i = 0; i < count; i++) {
        rest(20000);
        back_up(victims[i]);
    }
    for (unsigned i = 0; i < count; i++) {
        rest(20000);
        what[i] = draw_accident(victims[i]);
        strike(victims[i], what[i]);
    }
    rest(20000);
    is_paused = true;
    for (unsigned i = 0; i < count; i++)
        if (what[i] == RETURNS)
            end_accident(victims[i], what[i]);
    for (unsigned i = 0; i < count; i++)
        if (what[i] != RETURNS)
            end_accident(victims[i], what[i]);
    heal();
}

/*
 * A seed.
 */

static void start(uint64_t seed)
{
    struct sim_config config = {.seed = seed,
                                .has_wrong_clocks = true,
                                .ncopies = 1 + seed % 2,
                                .nclients = SIM_CLIENTS_MAX,
                                .timeout_ms = 300000};
    const struct capstan_change open = {.valid = CAPSTAN_SET_MODE,
                                        .mode = 0777};
    struct capstan_session *session;

    rng_init(&rng, seed);
    config.ntargets = 4 + (unsigned)draw(2);
    config.stripe_size = 4096u << draw(4);
    config.knows_users = rng_chance(&rng, 50);
    config.pins_memory = rng_chance(&rng, 30);
    if (rng_chance(&rng, 50))
        config.drop_percent = config.duplicate_percent =
            config.reorder_percent = config.break_percent = 1;
    sim_init(&sim, &config);
    session = sim.clients[EC_ROOT];
    ec_must(session, capstan_setattr(session, "/", 0, &open), "chmod");
    for (unsigned i = OWNER; i < SIM_CLIENTS_MAX; i++)
        sim_client_be(&sim, i, USER, USER);
    sim_enable_coding(&sim, config.ntargets - 2, 2);
    has_trash = rng_chance(&rng, 50);
    ec_must(session, capstan_trash_set(session, has_trash ? TRASH_S : 0),
            "trash");
    sim_run(&sim, 2 * NS_PER_SEC);
    ec_planted_reset();
    is_ending = may_workers_end = false;
    nfiles = 0;
    for (unsigned i = 0; i < LIVE; i++)
        live[i] = make_file(sim.clients[OWNER]);
}

/* Without faults every order is carried out. */
static void encode_all(void)
{
    struct capstan_session *session = sim.clients[OWNER];

    for (unsigned i = 0; i < LIVE; i++)
        ec_must(session, capstan_ec_encode(session, live[i]->file.ino),
                "encode");
    await_workers();
    for (unsigned i = 0; i < LIVE; i++) {
        struct capstan_ec_file stat = ec_stat(&live[i]->file);

        if (stat.state != CAPSTAN_EC_CODED)
            ec_fail("%s is not coded: %s", live[i]->file.name, stat.failure);
        ec_check(&live[i]->file);
    }
}

static void remove_all(void)
{
    struct capstan_session *session = sim.clients[EC_ROOT];

    for (unsigned i = 0; i < nfiles; i++)
        unlink_both(sim.clients[OWNER], files[i].file.name);
    ec_must(session, capstan_trash_set(session, 1), "trash");
    sim_run(&sim, 60 * NS_PER_SEC);
    if (ec_totals().files > 0)
        ec_fail("removed files still have slices");
    for (unsigned i = 0; i < sim.cluster->nslice_targets; i++) {
        uint16_t id = sim.cluster->slice_targets[i].id;

        if (!disk_of(ec_server(id))->has_strays && ec_count_objects(id) > 0)
            ec_fail("target %u keeps slices of removed files", id);
    }
}

static void run_seed(uint64_t seed)
{
    start(seed);
    for (unsigned i = 0; i < 2; i++) {
        program_start(&sim, WORKER + i, worker);
        program_start(&sim, OWNER + i, owner);
        program_start(&sim, READER + i, reader);
    }
    for (unsigned i = 0; i < ROUNDS; i++)
        run_round();
    is_ending = true;
    for (unsigned i = OWNER; i < READER + 2; i++)
        program_join(i);
    encode_all();
    may_workers_end = true;
    program_join(WORKER);
    program_join(WORKER + 1);
    remove_all();
    for (unsigned i = 0; i < sim.nservers; i++) {
        obj_mem_disk_destroy(&disks[i].backup);
        disks[i].has_strays = false;
    }
    sim_fini(&sim);
}

/* Each seed runs in a child, which ends at its first finding. */
static void find_planted(enum ec_mistake mistake, const char *text)
{
    printf("planted in invariant %s\n    ", text);
    fflush(stdout);
    for (uint64_t seed = 1; seed <= PLANTED_SEEDS; seed++) {
        pid_t child = fork();
        int status = 0;

        if (child == 0) {
            ec_mistake = mistake;
            planted =
                mistake == EC_HOLES ? PLANTED_SLICE_HOLES : PLANTED_NOTHING;
            tier_faults_only(mistake == EC_NO_READ_BACK ||
                                 mistake == EC_NO_SYNC,
                             mistake == EC_NO_CLAIMS);
            run_seed(2 * seed); /* one copy */
            _exit(0);
        }
        if (child > 0 && waitpid(child, &status, 0) == child &&
            WIFEXITED(status) && WEXITSTATUS(status) == EC_FOUND)
            return;
    }
    printf("it was never found\n");
    exit(1);
}

int main(int argc, char **argv)
{
    uint64_t first = argc > 1 ? strtoull(argv[1], NULL, 0) : unit_seed();
    uint64_t count = getenv("CAPSTAN_TEST_SHORT") != NULL ? SHORT_SEEDS : SEEDS;

    if (argc > 1)
        count = argc > 2 ? strtoull(argv[2], NULL, 0) : 1;
    is_verbose = count == 1;
    setvbuf(stdout, NULL, _IOLBF, 0);
    if (!is_verbose)
        setenv("CAPSTAN_LOG", "error", 0);
    printf("seeds %" PRIu64 " to %" PRIu64 "\n", first, first + count - 1);
    tier_faults_use(steps, sizeof(steps) / sizeof(*steps));
    for (uint64_t i = 0; i < count; i++)
        run_seed(first + i);
    tier_faults_report();
    for (unsigned i = 0; i < ACCIDENTS; i++)
        printf("%lu disks %s; ", accidents[i], accident_names[i]);
    printf("\n%lu reads, all right; %lu files undeleted; %lu jobs done, %lu "
           "failed, %lu claims lost\n",
           nreads, nundeleted, njobs, nfailed, nlost_claims);
#define X(name, text) find_planted(EC_##name, text);
    if (argc == 1 || count == 0) {
        EC_MISTAKES(X)
    }
#undef X
    return 0;
}
