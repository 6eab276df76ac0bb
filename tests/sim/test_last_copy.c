/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Sealing, coding, releasing, the trash (kept_files.h) and backups
 * (kept_backups.h), drawn together with hosts that are away, lost objects and
 * restored disks. Each host's wall clock is hours off, and steps.
 *
 * No read brings a wrong byte, or times out. A file that one copy had whole is
 * whole when that copy is back. A file that is lost gives EIO, and fsck names it.
 * A restore brings it back if the last run has it. In the end fsck frees all slices
 * that restored disks have left.
 *
 *     test_last_copy                 some seeds, and the planted mistakes
 *     test_last_copy SEED [COUNT]    these seeds; one alone tells its steps
 */
#include "client/io/size.h"
#include "client/tier/verify.h"
#include "map/slices.h"
#include "server/copies/copies.h"
#include "server/server.h"
#include "sim/backup_kit.h"
#include "sim/kept_backups.h"
#include "sim/operator.h"
#include "sim/planted.h"

#include "tests/base/seed.h"

#include <capstan/copies.h>
#include <capstan/trash.h>

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#define SEEDS 40
#define SHORT_SEEDS 6
#define PLANTED_SEEDS 100 /* within so many a mistake must be found */
#define ROUNDS 4
#define TRIES 600 /* seconds, for whatever is waited for */
#define HOUR_NS (3600 * (int64_t)NS_PER_SEC)
#define WRAP(name) typeof(name) __real_##name, __wrap_##name

/* The search for each begins at a seed near its first finding. */
#define MISTAKES(X)                                                            \
    X(SEALS, KIT_SOUND, 1, "a seal does not ask for copies that are away")     \
    X(FREES, KIT_SOUND, 1, "coding and releasing do not wait for them")        \
    X(SIZES, KIT_SOUND, 1,                                                     \
      "a stat asks again and again while a column is absent")                  \
    X(FSCK, KIT_SOUND, 1, "fsck passes over absent columns of unsealed files") \
    X(TIMES, KIT_NO_TOKENS, 1, "a backup judges by times and sizes")           \
    X(ZEROS, KIT_KEEPS_ZEROS, 28,                                              \
      "a backup keeps zeros after the object is back")                         \
    X(ORDER, KIT_NO_NUMBERS, 1, "runs are ordered by their times")             \
    X(TRUSTS, KIT_NO_READING, 1, "a restore does not read the files that exist")

static enum mistake {
    SOUND,
#define X(name, fault, seed, text) name,
    MISTAKES(X)
#undef X
} mistake;

static struct rng rng;
static bool is_verbose;
static bool has_trashed_damage; /* a restore has replaced a lost file */
static unsigned long naway, nobjects, nrestores, nlost, nstrays;

/*
 * Planted mistakes. The linker puts them between the product's files.
 */

WRAP(cli_verify_copies);
WRAP(cli_size_run);
WRAP(cli_turn);
WRAP(proto_check_decode);

static struct cli_size *forgetful;

int __wrap_cli_verify_copies(struct capstan_session *session,
                             const struct inode *inode, enum cli_verify how,
                             const char *what)
{
    if (mistake == (inode_is_sealed(inode) ? FREES : SEALS))
        return 0;
    return __real_cli_verify_copies(session, inode, how, what);
}

int __wrap_cli_size_run(struct capstan_session *session, struct cli_size *size,
                        uint64_t deadline_ns, const char *what)
{
    int rc;

    forgetful = mistake == SIZES ? size : NULL;
    rc = __real_cli_size_run(session, size, deadline_ns, what);
    forgetful = NULL;
    return rc;
}

void __wrap_cli_turn(struct capstan_session *session, uint64_t until_ns)
{
    if (forgetful != NULL)
        forgetful->has_met_absent = false;
    __real_cli_turn(session, until_ns);
}

int __wrap_proto_check_decode(const uint8_t **at, const uint8_t *end,
                              struct proto_check *record)
{
    int rc = __real_proto_check_decode(at, end, record);

    if (rc == 0 && mistake == FSCK && record->state == PROTO_CHECK_ABSENT)
        record->state = 0;
    return rc;
}

/*
 * Waiting.
 */

static uint64_t draw(uint64_t below)
{
    return rng_below(&rng, below);
}

static void await(bool (*is_so)(void), const char *what)
{
    for (unsigned tries = 0; !is_so(); tries++) {
        if (tries == TRIES)
            ec_fail("no end of %s", what);
        sim_run(&sim, NS_PER_SEC);
    }
}

static bool are_in_sync(void)
{
    unsigned count = 0;

    for (unsigned i = 0; i < sim.nservers; i++) {
        const struct srv_target *target = sim.servers[i].target;

        if (target == NULL)
            return false;
        for (unsigned k = 0; target->copies != NULL && k < COPIES_MAX; k++)
            count += is_peer(target->copies, k) &&
                     target->copies->peers[k].state == PEER_SYNCED;
    }
    return count == sim.config.ntargets * (sim.config.ncopies - 1);
}

/* A job that keeps failing is not waited for: its file is lost. */
static bool are_jobs_done(void)
{
    for (unsigned i = 0; i < KEPT_FILES; i++) {
        struct capstan_ec_file stat = ec_stat(&kept[i].file);

        if (stat.is_claimed ||
            (!(kept[i].may_fail && stat.failure[0] != '\0') &&
             (stat.state == CAPSTAN_EC_ENCODING || stat.has_leftover ||
              stat.state == CAPSTAN_EC_DECODING || stat.nmissing > 0)))
            return false;
    }
    return true;
}

/* Wait until nothing is under way, and all is on the devices. */
static void settle(void)
{
    await(are_in_sync, "a fill");
    await(are_jobs_done, "a job");
    sim_run(&sim, 4 * NS_PER_SEC);
    await(are_in_sync, "a fill");
}

/* The host's clock steps first. */
static void back_up(void)
{
    sim_set_wall(&sim, KIT_HOST, ((int64_t)draw(25) - 12) * HOUR_NS);
    if (is_verbose)
        printf("backup\n");
    kept_back_up();
}

/* Not beside a snapshot, whose restore would take the writes back. ZEROS must
 * be found without them. */
static void overwrite_some(void)
{
    for (uint64_t n = mistake != ZEROS ? draw(4) : 0; n > 0; n--)
        kept_overwrite(&kept[draw(KEPT_FILES)]);
}

static void change_some(bool may_wait)
{
    for (uint64_t n = 1 + draw(8); n > 0; n--) {
        struct kept_file *file = &kept[draw(KEPT_FILES)];

        if (!file->is_trashed)
            kept_change(file, may_wait);
        if (draw(12) == 0)
            back_up();
        sim_run(&sim, draw(2) * draw(2 * NS_PER_SEC));
    }
}

/*
 * The verdict.
 */

struct findings {
    bool is_named[KEPT_FILES];
    unsigned nstrays;
};

static void see_problem(void *ctx, const struct capstan_problem *problem)
{
    struct findings *found = ctx;

    if (is_verbose)
        printf("fsck: target %u: %s: %s\n", problem->target, problem->name,
               capstan_problem_path(problem));
    found->nstrays += problem->kind == CAPSTAN_PROBLEM_STRAY_SLICE;
    for (unsigned i = 0; i < KEPT_FILES; i++)
        found->is_named[i] |= problem->ino == kept[i].file.ino;
}

static struct findings fsck(bool frees)
{
    struct capstan_session *session = sim.clients[EC_ROOT];
    struct findings found = {0};
    const struct capstan_check_options options = {
        .is_repair = frees, .problem = see_problem, .ctx = &found};
    struct capstan_check_counts counts;

    ec_must(session,
            capstan_check_with(session, &options,
                               frees ? CAPSTAN_CHECK_FREE_STRAY : 0, &counts),
            "fsck");
    return found;
}

/* An order outlasts a copy that is away, but not a lack of slice targets. */
static void check_coded(const struct kept_file *file)
{
    struct capstan_ec_file stat = ec_stat(&file->file);

    if (stat.state != CAPSTAN_EC_CODED &&
        strstr(stat.failure, "too few hosts") == NULL)
        ec_fail("%s was not coded: %s", file->file.name, stat.failure);
}

/* Check the round's last run, or a new one, or both. */
static void verify_runs(void)
{
    uint64_t which = draw(4);

    for (unsigned i = 0; i < KEPT_FILES; i++)
        kept[i].may_show_hole = false;
    if (which < 2)
        kept_check_run();
    if (which > 0) {
        back_up();
        kept_check_run();
    }
}

/* Read all files, and restore those that are lost. Others that have met a fault
 * make room for new ones. */
static void judge(void)
{
    struct findings found = fsck(false);

    for (unsigned i = 0; i < KEPT_FILES; i++) {
        struct kept_file *file = &kept[i];
        int rc = kept_read(file);

        if (capstan_errno(rc) != EIO || !file->may_fail)
            ec_must(sim.clients[KEPT_OWNER], rc, file->file.name);
        if (rc == -EIO && !found.is_named[i]) /* scrub names damaged blocks */
            ec_fail("%s is lost, and fsck does not name it", file->file.name);
        if (file->is_ordered && !file->may_fail)
            check_coded(file);
        nlost += rc != 0;
        if (rc != 0 && kept_restore(file))
            has_trashed_damage = true;
        else if (found.is_named[i] || file->may_fail || draw(3) == 0)
            kept_replace(file);
    }
}

/*
 * A host is away, and the copy that stays loses an object.
 */

static struct sim_server *copy_of(uint16_t target, unsigned copy)
{
    return &sim.servers[copy * sim.config.ntargets + target - 1];
}

/* Find the copy whose partner is on a machine, for a file's column; or NULL. */
static struct sim_server *find_partner(const struct kept_file *file,
                                       unsigned machine)
{
    const struct layout layout = kept_inode(file).layout;
    uint64_t first = draw(layout_used(&layout));

    for (unsigned i = 0; i < 2 * layout_used(&layout); i++) {
        uint16_t id = layout.targets[(first + i / 2) % layout_used(&layout)];

        if (copy_of(id, i % 2)->machine == machine)
            return copy_of(id, 1 - i % 2);
    }
    return NULL;
}

static void lose_object(struct kept_file *file, struct sim_server *server,
                        bool with_sums)
{
    uint64_t size = with_sums ? 0 : draw(2) * draw(sim.config.stripe_size);

    file->may_fail = file->was_mended = true;
    file->may_show_hole = with_sums && copies_fault == COPIES_NO_LEDGER;
    nobjects += sim_lose_object(server, file->file.ino, size, with_sums);
    if (is_verbose)
        printf("target %u loses %s from %" PRIu64 " on\n", server->id,
               file->file.name, size);
    sim_run(&sim, 5 * NS_PER_SEC);
}

static void set_away(unsigned machine, bool is_away)
{
    if (is_away)
        sim_kill(&sim, machine);
    for (unsigned i = 0; i < sim.nservers; i++)
        if (sim.servers[i].machine == machine)
            sim.servers[i].is_hung = is_away;
    sim_run(&sim, 10 * NS_PER_SEC);
}

/* True if a file has its original copies, of which one is on that machine. */
static bool is_guarded(const struct kept_file *file, unsigned machine)
{
    struct inode inode = kept_inode(file);

    return inode.turn == 0 && find_partner(file, machine) != NULL;
}

static void scrub(void)
{
    uint64_t mended;
    int nbad = operator_scrub(&sim, &mended);

    ec_must(sim.clients[EC_ROOT], nbad < 0 ? nbad : 0, "scrub");
    if (nbad > 0 && !has_trashed_damage)
        ec_fail("scrub leaves damage");
}

/* One in three is new: no run has it, and it is not sealed. */
static struct kept_file *draw_victim(void)
{
    struct kept_file *victim = &kept[draw(KEPT_FILES)];

    if (draw(3) == 0) {
        kept_replace(victim);
        settle();
    }
    return victim;
}

static void round_away(void)
{
    unsigned machine = (unsigned)draw(sim.config.ntargets);
    struct kept_file *victim = draw_victim();
    struct kept_file *trashed = &kept[draw(KEPT_FILES)];
    struct sim_server *partner = find_partner(victim, machine);
    bool was_guarded[KEPT_FILES];

    for (unsigned i = 0; i < KEPT_FILES; i++)
        was_guarded[i] = is_guarded(&kept[i], machine);
    naway++;
    set_away(machine, true);
    if (partner != NULL)
        lose_object(victim, partner, draw(4) > 0);
    if (draw(2) == 0)
        back_up();
    kept_change(victim, true);
    change_some(true);
    if (draw(4) == 0)
        kept_check_run();
    kept_remove(trashed, false);
    if (draw(4) == 0)
        back_up();
    sim_run(&sim, draw(40 * NS_PER_SEC));
    for (unsigned i = 0; i < KEPT_FILES && mistake != SEALS; i++)
        if (was_guarded[i] && kept_inode(&kept[i]).turn != 0)
            ec_fail("%s has given up a copy that is away", kept[i].file.name);
    set_away(machine, false);
    victim->may_fail = false;
    settle();
    kept_undelete(trashed);
    scrub();
    settle();
}

/*
 * Losses that no copy makes good.
 */

/* Only a seal or the checksums can tell of such a loss. */
static void round_lost(void)
{
    struct kept_file *victim = &kept[draw(KEPT_FILES)];
    struct inode inode = kept_inode(victim);
    struct capstan_ec_file stat = ec_stat(&victim->file);

    lose_object(
        victim,
        copy_of(inode.layout.targets[draw(layout_used(&inode.layout))], 0),
        inode_is_sealed(&inode) && draw(2) == 0);
    victim->may_show_hole = false;
    for (uint64_t n = stat.nslices > 0 ? draw(4) : 0; n > 0; n--)
        sim_lose_object(ec_server(stat.slices[n].target), stat.slices[n].object,
                        0, true);
    sim_run(&sim, 5 * NS_PER_SEC);
    kept_change(victim, false);
    change_some(false);
}

static void promote(uint16_t target)
{
    struct capstan_session *session = sim.clients[EC_ROOT];

    sim_run(&sim, 20 * NS_PER_SEC);
    ec_must(session, capstan_copy_lead(session, target, 0, 1), "promote");
    sim_run(&sim, 5 * NS_PER_SEC);
    await(are_in_sync, "a fill");
}

/* All copies of a target, and some disks with slices, go back in time. */
static void round_restored(void)
{
    uint16_t target = (uint16_t)(1 + draw(sim.config.ntargets));
    struct snapshot snapshots[SIM_PLACES_MAX] = {0};

    if (draw(2) == 0) /* jobs are under way */
        change_some(false);
    for (unsigned i = 0; i < sim.nservers; i++)
        if (sim.servers[i].id == target ||
            (sim.servers[i].id >= SLICES_FIRST_ID && draw(4) == 0))
            snapshot_take(&snapshots[i], &sim.servers[i]);
    for (unsigned i = 0; i < sim.config.ncopies; i++)
        sim_kill(&sim, copy_of(target, i)->machine);
    settle();
    change_some(false);
    change_some(false);
    settle();
    for (unsigned i = 0; i < sim.nservers; i++) {
        if (snapshots[i].record != NULL)
            snapshot_restore(&snapshots[i], &sim.servers[i], true);
        snapshot_free(&snapshots[i]);
    }
    if (is_verbose)
        printf("target %u is restored\n", target);
    for (unsigned i = 0; i < KEPT_FILES; i++)
        kept[i].may_fail = true;
    nrestores++;
    promote(target);
    if (draw(2) == 0)
        change_some(false);
}

/*
 * A seed.
 */

static void start(uint64_t seed)
{
    struct sim_config config = {.seed = seed,
                                .ncopies = seed % 3 == 0 ? 1 : 2,
                                .nclients = KEPT_CLIENTS,
                                .timeout_ms = 20000,
                                .has_witnesses = true,
                                .has_wrong_clocks = true};

    rng_init(&rng, seed);
    has_trashed_damage = false;
    copies_fault =
        seed % 4 == 0 || mistake != SOUND ? COPIES_NO_LEDGER : COPIES_SOUND;
    config.ntargets = 4 + (unsigned)draw(2);
    config.stripe_size = 4096u << draw(2);
    sim_init(&sim, &config);
    sim_enable_coding(&sim, 2, 1 + (unsigned)draw(2));
    await(are_in_sync, "the start");
    ec_must(sim.clients[EC_ROOT],
            capstan_trash_set(sim.clients[EC_ROOT], 7 * 86400), "trash");
    sim_run(&sim, 2 * NS_PER_SEC);
    kit_start(&sim);
    kept_start(&rng, is_verbose);
    back_up();
}

static bool are_slices_freed(void)
{
    for (unsigned i = 0; i < sim.cluster->nslice_targets; i++)
        if (ec_count_objects(sim.cluster->slice_targets[i].id) > 0)
            return false;
    return true;
}

/* A file that a restore has read and replaced stays for ten minutes. */
static void finish(void)
{
    for (unsigned i = 0; i < KEPT_FILES; i++)
        kept_remove(&kept[i], true);
    kept_stop();
    sim_run(&sim, 60 * NS_PER_SEC);
    nstrays += fsck(true).nstrays;
    await(are_slices_freed, "slices that belong to no file");
    kit_stop();
    sim_fini(&sim);
}

static void run_seed(uint64_t seed)
{
    start(seed);
    for (unsigned i = 0; i < ROUNDS; i++) {
        overwrite_some();
        if (draw(3) > 0)
            change_some(false);
        settle();
        if (draw(3) == 0)
            round_restored();
        else if (sim.config.ncopies > 1)
            round_away();
        else
            round_lost();
        ec_scrub();
        settle();
        verify_runs();
        judge();
    }
    finish();
}

/* Each seed runs in a child, which ends at its first finding. */
static void find_planted(enum mistake planted, enum kit_fault fault,
                         uint64_t first, const char *text)
{
    printf("planted: %s\n    ", text);
    fflush(stdout);
    for (uint64_t seed = first; seed < first + PLANTED_SEEDS; seed++) {
        pid_t child = fork();
        int status = 0;

        if (child == 0) {
            mistake = planted;
            kit_fault = fault;
            run_seed(seed);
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
    if (at_quick_exit(kit_stop) != 0)
        return 1;
    setvbuf(stdout, NULL, _IOLBF, 0);
    if (!is_verbose)
        setenv("CAPSTAN_LOG", "error", 0);
    printf("seeds %" PRIu64 " to %" PRIu64 "\n", first, first + count - 1);
    for (uint64_t i = 0; i < count; i++)
        run_seed(first + i);
    kept_report();
    kept_report_backups();
    printf("%lu hosts away, %lu lost objects, %lu restored targets; %lu files "
           "lost and named, %lu stray slices freed\n",
           naway, nobjects, nrestores, nlost, nstrays);
#define X(name, fault, seed, text) find_planted(name, fault, seed, text);
    if (argc == 1 || count == 0) {
        MISTAKES(X)
    }
#undef X
    return 0;
}
