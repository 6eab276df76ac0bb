/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Draws writes, links, removals and undeletes together with wrong clocks, full
 * disks, copies that are away, lost objects, restored disks and forced
 * promotions.
 *
 * The model has a stack of removed versions for each name. No read gives a wrong
 * byte. A file that cannot be read is named by fsck. An undelete brings the
 * newest version back, or reports it; it may report only what a full or lost
 * disk can have taken. The names that lay on a promoted target leave the model,
 * since the promotion announces their loss.
 *
 *     test_trash_disks [SEED [COUNT]]
 */
#include "capstan/copies.h"
#include "server/server.h"
#include "sim/operator.h"
#include "sim/trash_fixture.h"
#include "sim/trash_planted.h"
#include "tests/base/unit.h"

#include <stdarg.h>
#include <string.h>

#define TARGETS 4u
#define STEPS 120u
#define NAMES 6u
#define KEEP_NS (1000 * NS_PER_SEC)
#define DISK (1u << 20)
#define FLOOD (128u << 10) /* 32 such files would fill the disks */
#define NAMED_MAX 1024u

struct version {
    uint64_t ino; /* 0: none */
    uint32_t number;
    size_t size;
    uint64_t removed_ns; /* by the true time */
    bool may_be_gone;
    bool may_be_forgotten; /* its home was put back to before the removal */
};

struct slot {
    char path[16];
    struct version live, removed[STEPS];
    unsigned nremoved;
};

static struct {
    struct sim_cluster sim;
    struct capstan_session *session;
    struct rng rng;
    struct slot slots[NAMES];
    uint32_t last_number;
    struct snapshot backups[TARGETS]; /* of each target's copy 1 */
    uint64_t named[NAMED_MAX];        /* the inodes that fsck has named */
    unsigned nnamed;
    struct walked walked;
    unsigned step;
    bool has_failed;
} run;

static uint64_t first_seed = 1, nseeds;
static unsigned nrestored, nreported, nunreadable, npromotions;

[[gnu::format(printf, 2, 3)]] static void expect(bool holds, const char *format,
                                                 ...)
{
    va_list args;

    if (holds || run.has_failed)
        return;
    printf("\n%sseed %llu, step %u: ", trash_fault ? "planted: " : "",
           (unsigned long long)run.sim.config.seed, run.step);
    va_start(args, format);
    vprintf(format, args);
    va_end(args);
    run.has_failed = true;
}

static void expect_ok(int rc)
{
    expect(rc == 0, "%d: %s", rc, capstan_session_error(run.session));
}

static unsigned draw(unsigned below)
{
    return (unsigned)rng_below(&run.rng, below);
}

static struct slot *draw_slot(void)
{
    return &run.slots[draw(NAMES)];
}

static struct sim_server *copy_of(unsigned target, unsigned copy)
{
    return &run.sim.servers[copy * TARGETS + target - 1];
}

static void renew(struct slot *slot)
{
    snprintf(slot->path, sizeof(slot->path), "/f%u", ++run.last_number);
    slot->live.ino = slot->nremoved = 0;
}

static void await_copies(void)
{
    unsigned tries = 0;

    do
        sim_run(&run.sim, 4 * NS_PER_SEC);
    while (sim_counter(&run.sim, COUNTER_copies_in_sync) != 2 * TARGETS &&
           ++tries < 40);
    expect(tries < 40, "the copies do not get in sync");
}

/* The oracle. */

static bool is_named(uint64_t ino)
{
    for (unsigned i = 0; i < run.nnamed; i++)
        if (run.named[i] == ino)
            return true;
    return false;
}

static void note_problem(void *ctx, const struct capstan_problem *problem)
{
    if (!is_named(problem->ino) && run.nnamed < NAMED_MAX)
        run.named[run.nnamed++] = problem->ino;
}

static void fsck(void)
{
    const struct capstan_check_options options = {.is_repair = true,
                                                  .problem = note_problem};
    struct capstan_check_counts counts;

    expect_ok(capstan_check_with(run.session, &options,
                                 CAPSTAN_CHECK_FREE_STRAY, &counts));
}

static int read_all(const char *path)
{
    static char bytes[FLOOD];
    struct capstan_file *file = NULL;
    size_t size;
    int rc =
        capstan_file_open(run.session, path, CAPSTAN_OPEN_READ, NULL, &file);

    if (rc == 0)
        rc = capstan_file_read(file, 0, bytes, sizeof(bytes), &size);
    capstan_file_close(&file);
    return rc;
}

static void verify_live(struct slot *slot)
{
    size_t size = 0;

    if (slot->live.ino == 0 ||
        (number_of(run.session, slot->path, &size) == slot->live.number &&
         size == slot->live.size))
        return;
    expect(read_all(slot->path) != 0, "%s has wrong bytes", slot->path);
    expect(slot->live.may_be_gone, "%s cannot be read", slot->path);
    fsck();
    expect(is_named(slot->live.ino), "fsck does not name %s", slot->path);
    nunreadable++;
    renew(slot);
}

/* What users do. */

static void push(struct slot *slot, uint64_t began_ns)
{
    slot->live.removed_ns = began_ns;
    if (slot->live.ino != 0)
        slot->removed[slot->nremoved++] = slot->live;
    slot->live.ino = 0;
}

static void step_remove(void)
{
    struct slot *slot = draw_slot();
    uint64_t began_ns = run.sim.clock.now_ns;

    if (slot->live.ino != 0)
        expect_ok(capstan_unlink(run.session, slot->path));
    push(slot, began_ns);
}

/* Write a file in place, or replace one by a rename. */
static void step_write(void)
{
    struct slot *slot = draw_slot();
    struct version made = {.number = ++run.last_number,
                           .size = 4 + draw(6 * STRIPE)};
    uint64_t began_ns = run.sim.clock.now_ns;
    struct capstan_stat stat = {.ino = 0};
    char first[16];

    snprintf(first, sizeof(first), "/new%u", made.number);
    if (slot->live.ino == 0)
        strcpy(first, slot->path);
    expect_ok(put_numbered(run.session, first, made.number, made.size));
    expect_ok(capstan_stat(run.session, first, &stat));
    if (slot->live.ino != 0)
        expect_ok(capstan_rename(run.session, first, slot->path, 0));
    push(slot, began_ns);
    made.ino = stat.ino;
    slot->live = made;
}

static void step_link(void)
{
    const struct slot *from = draw_slot();
    struct slot *to = draw_slot();

    if (from->live.ino == 0 || to->live.ino != 0)
        return;
    expect_ok(capstan_link(run.session, from->path, to->path));
    to->live = from->live;
}

static void step_undelete(void)
{
    struct slot *slot = draw_slot();
    const struct capstan_trash_entry *entry = &run.walked.all[0].entry;
    const struct version *newest;
    bool is_excused;
    int rc;

    if (slot->live.ino != 0 || slot->nremoved == 0)
        return;
    newest = &slot->removed[--slot->nremoved];
    run.walked.options.action = CAPSTAN_TRASH_RESTORE;
    rc = trash_walk_into(run.session, slot->path, &run.walked);
    if (run.walked.count == 1 && entry->rc == 0 && entry->ino == newest->ino) {
        slot->live = *newest;
        nrestored++;
        return;
    }
    is_excused = run.sim.clock.now_ns >= newest->removed_ns + KEEP_NS ||
                 is_named(newest->ino) ||
                 (newest->may_be_forgotten && rc == -ENOENT);
    nreported += run.walked.failed;
    expect(is_excused || (run.walked.failed == 1 && newest->may_be_gone),
           "undelete of %s gives %d, restores %u and reports %u", slot->path,
           rc, run.walked.count - run.walked.failed, run.walked.failed);
    renew(slot);
}

static void step_wait(void)
{
    sim_run(&run.sim, draw(30) * NS_PER_SEC);
}

/* What befalls the cluster. */

static void endanger(bool also_live)
{
    for (struct slot *slot = run.slots; slot < run.slots + NAMES; slot++) {
        slot->live.may_be_gone |= also_live;
        for (unsigned i = 0; i < slot->nremoved; i++)
            slot->removed[i].may_be_gone = true;
    }
}

static void step_flood(void)
{
    char path[16];

    await_copies();
    for (unsigned i = 0; i < 36; i++) {
        snprintf(path, sizeof(path), "/big%u", ++run.last_number);
        expect_ok(put_numbered(run.session, path, 1, FLOOD));
        expect_ok(capstan_unlink(run.session, path));
        sim_run(&run.sim, 2 * NS_PER_SEC); /* simulated disks have no reserve */
    }
    run.walked.options.action = CAPSTAN_TRASH_PURGE;
    for (unsigned i = 0; i < 36; i++) {
        snprintf(path, sizeof(path), "/big%u", run.last_number - i);
        trash_walk_into(run.session, path, &run.walked);
    }
    sim_run(&run.sim, 20 * NS_PER_SEC);
    endanger(false);
}

static void step_go_away(void)
{
    unsigned machine = draw(TARGETS);

    await_copies();
    sim_kill(&run.sim, machine);
    sim_freeze(&run.sim, machine, (5 + draw(20)) * NS_PER_SEC);
}

/* One copy loses an object of a file in the trash. A secondary learns of that
 * only from a scrub, which an undelete may precede. */
static void step_lose_object(void)
{
    const struct slot *slot = draw_slot();
    uint64_t mended;

    if (slot->nremoved == 0)
        return;
    await_copies();
    sim_lose_object(&run.sim.servers[draw(2 * TARGETS)],
                    slot->removed[slot->nremoved - 1].ino, 0, draw(2));
    await_copies();
    step_undelete();
    expect(operator_scrub(&run.sim, &mended) >= 0, "scrub");
}

static void step_back_up(void)
{
    await_copies();
    for (unsigned i = 0; i < TARGETS; i++)
        snapshot_take(&run.backups[i], copy_of(i + 1, 1));
    for (unsigned i = 0; i < TARGETS; i++) { /* so that the backups are stale */
        sim_stop(&run.sim, i);
        await_copies();
    }
}

/* Put a backup in the place of a copy, or else an empty disk. */
static bool replace_disk(unsigned target)
{
    bool is_restored = run.backups[target - 1].record != NULL && draw(2);

    if (is_restored)
        snapshot_restore(&run.backups[target - 1], copy_of(target, 1), draw(2));
    else
        sim_device_loss(&run.sim, TARGETS + target - 1);
    return is_restored;
}

static void step_replace_disk(void)
{
    await_copies();
    replace_disk(1 + draw(TARGETS));
}

static void step_promote(void)
{
    uint16_t target = (uint16_t)(1 + draw(TARGETS));

    await_copies();
    sim_device_loss(&run.sim, target - 1u);
    if (replace_disk(target))
        for (struct slot *slot = run.slots; slot < run.slots + NAMES; slot++)
            for (unsigned i = 0; i < slot->nremoved; i++)
                slot->removed[i].may_be_forgotten |=
                    ino_target(slot->removed[i].ino) == target;
    sim_run(&run.sim, 20 * NS_PER_SEC);
    expect_ok(capstan_copy_lead(run.session, target, 1, 1));
    for (struct slot *slot = run.slots; slot < run.slots + NAMES; slot++)
        if (capstan_name_target(run.session, INO_ROOT, slot->path + 1) ==
            target)
            renew(slot);
    endanger(true);
    snapshot_free(&run.backups[target - 1]);
    await_copies();
    fsck();
    npromotions++;
}

static void take_step(void)
{
    static void (*const uses[])(void) = {
        step_write,  step_write,  step_link,     step_link,     step_remove,
        step_remove, step_remove, step_undelete, step_undelete, step_undelete};
    static void (*const faults[])(void) = {
        step_wait,        step_wait,    step_flood,        step_go_away,
        step_lose_object, step_back_up, step_replace_disk, step_promote};

    if (draw(6) != 0)
        uses[draw(sizeof(uses) / sizeof(*uses))]();
    else
        faults[draw(sizeof(faults) / sizeof(*faults))]();
    for (struct slot *slot = run.slots; slot < run.slots + NAMES; slot++)
        verify_live(slot);
}

static bool run_seed(uint64_t seed)
{
    memset(&run, 0, sizeof(run));
    rng_init(&run.rng, seed);
    sim_init(&run.sim, &(struct sim_config){.seed = seed,
                                            .has_wrong_clocks = true,
                                            .ntargets = TARGETS,
                                            .ncopies = 2,
                                            .nclients = 1,
                                            .stripe_size = STRIPE,
                                            .disk_bytes = DISK,
                                            .timeout_ms = 120000});
    run.session = run.sim.clients[0];
    for (unsigned i = 0; i < NAMES; i++)
        renew(&run.slots[i]);
    await_copies();
    expect_ok(capstan_trash_set(run.session, KEEP_NS / NS_PER_SEC));
    for (run.step = 0; run.step < STEPS && !run.has_failed; run.step++)
        take_step();
    for (unsigned i = 0; i < TARGETS; i++)
        snapshot_free(&run.backups[i]);
    sim_fini(&run.sim);
    return !run.has_failed;
}

/* A few seeds may all miss an outcome. A run for one seed need meet none. */
static bool lacks_an_outcome(void)
{
    return nseeds >= 8 &&
           (nrestored == 0 || nreported == 0 || nunreadable == 0);
}

static void test_no_byte_is_wrong_and_every_loss_is_named(void)
{
    uint64_t done = 0;

    for (; done < nseeds || (done < 100 && lacks_an_outcome()); done++)
        CU_ASSERT(run_seed(first_seed + done));
    printf("seeds %llu to %llu: %u restored, %u reported, %u unreadable, %u "
           "promotions ... ",
           (unsigned long long)first_seed,
           (unsigned long long)(first_seed + done - 1), nrestored, nreported,
           nunreadable, npromotions);
    CU_ASSERT(!lacks_an_outcome());
}

static void test_planted_faults_are_found(void)
{
    for (trash_fault = 1; trash_fault < TRASH_FAULTS; trash_fault++) {
        uint64_t seed = 1;

        while (seed <= 100 && run_seed(seed))
            seed++;
        CU_ASSERT(seed <= 100);
    }
    trash_fault = TRASH_SOUND;
}

int main(int argc, char **argv)
{
    const struct unit_test tests[] = {
        UNIT_TEST(test_no_byte_is_wrong_and_every_loss_is_named),
        UNIT_TEST(test_planted_faults_are_found)};

    nseeds = getenv("CAPSTAN_TEST_SHORT") != NULL ? 8 : 100;
    first_seed = argc > 1 ? strtoull(argv[1], NULL, 10) : unit_seed();
    nseeds = argc > 2 ? strtoull(argv[2], NULL, 10) : nseeds;
    return UNIT_MAIN("the trash with lost disks", tests);
}
