/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Backups, comparisons and restores under faults: test_backup [SEED COUNT].
 *
 * Clocks are hours off and step in both directions, the backup host's by years.
 * Copies are away, objects are lost, and disks are put back from snapshots.
 *
 * The oracle is a model of the files. The last run restores them as they were
 * when it was made, unless the backup has named them. A comparison names exactly
 * the files that have changed since. A restore in place leaves no file unreadable.
 * The one exception is that of doc/guarantees.md: an object that is lost with its
 * checksums reads as zeros while no other copy runs. The next backup after that
 * copy's return must have the true bytes.
 *
 * Without arguments it also plants each fault of backup_kit.h, and must find it.
 */
#include "sim/backup_kit.h"
#include "sim/operator.h"
#include "sim/planted.h"

#include "tests/base/seed.h"

#include <capstan/inode.h>
#include <capstan/tier.h>

#include <inttypes.h>
#include <setjmp.h>

#define STRIPE 4096u
#define FILES 8u
#define FILE_MAX (5 * STRIPE)
#define STEPS 12
#define HOUR_NS (3600 * (int64_t)NS_PER_SEC)
#define XATTR "user.note"

struct file {
    uint8_t bytes[FILE_MAX];
    size_t size;
    uint64_t note;    /* the value of XATTR; 0: it has none */
    uint64_t changes; /* counts those that a comparison must see */
    bool is_sealed;
};

static struct sim_cluster sim;
static struct snapshot snapshot;
static struct file files[FILES], saved[FILES];
static struct rng rng;
static jmp_buf failed;
static const char *incident;
static unsigned long hidden_writes, zeroed_runs, replaced_files;

static void expect(bool holds, const char *what, unsigned number)
{
    if (holds)
        return;
    printf("seed %" PRIu64 ", %s: f%u: %s\n", sim.config.seed, incident, number,
           what);
    longjmp(failed, 1);
}

static unsigned draw(unsigned bound)
{
    return (unsigned)rng_below(&rng, bound);
}

static const char *path_of(const char *top, unsigned number)
{
    static char path[64];

    snprintf(path, sizeof(path), "%s/d/f%u", top, number);
    return path;
}

static struct capstan_stat stat_of(unsigned number)
{
    struct capstan_stat st;

    expect(capstan_stat(sim.clients[0], path_of("", number), &st) == 0, "stat",
           number);
    return st;
}

/* @return 1 if the file is as the model has it, 0 if not, -1 after an error. */
static int holds(const char *top, unsigned number, const struct file *model)
{
    struct capstan_session *session = sim.clients[0];
    struct capstan_file *file = NULL;
    uint8_t bytes[FILE_MAX + 1];
    uint64_t note = 0;
    size_t done = 0, length;
    int rc = capstan_file_open(session, path_of(top, number), CAPSTAN_OPEN_READ,
                               NULL, &file);

    if (rc == 0) {
        rc = capstan_file_read(file, 0, bytes, sizeof(bytes), &done);
        capstan_xattr_get(session, capstan_file_ino(file), XATTR, &note,
                          sizeof(note), &length);
    }
    capstan_file_close(&file);
    return rc != 0 ? -1
                   : done == model->size && note == model->note &&
                         memcmp(bytes, model->bytes, done) == 0;
}

/*
 * Programs.
 */

static void write_range(unsigned number, size_t offset, size_t length)
{
    struct file *model = &files[number];
    struct capstan_file *file = NULL;
    size_t done;

    for (size_t i = 0; i < length; i++)
        model->bytes[offset + i] =
            (uint8_t)(model->bytes[offset + i] + 1 + draw(255));
    if (offset + length > model->size)
        model->size = offset + length;
    expect(capstan_file_open(sim.clients[0], path_of("", number),
                             CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_CREATE, NULL,
                             &file) == 0 &&
               capstan_file_write(file, offset, model->bytes + offset, length,
                                  &done) == 0 &&
               capstan_file_sync(file) == 0 && capstan_file_close(&file) == 0,
           "write", number);
}

/* Even numbers have one column, odd ones all. */
static void create(unsigned number)
{
    capstan_unlink(sim.clients[0], path_of("", number));
    files[number] = (struct file){.changes = files[number].changes};
    write_range(number, 0,
                number % 2 ? 3 * STRIPE + draw(STRIPE) : 100 + draw(3000));
}

static void overwrite(unsigned number)
{
    struct capstan_stat before = stat_of(number), after;

    write_range(number, draw((unsigned)files[number].size - 16), 16);
    after = stat_of(number);
    hidden_writes +=
        before.mtime_ns == after.mtime_ns && before.ctime_ns == after.ctime_ns;
}

static void change(unsigned number)
{
    const struct capstan_change time = {
        CAPSTAN_SET_MTIME, .mtime_ns = (int64_t)rng_below(&rng, INT64_MAX / 4)};
    struct capstan_session *session = sim.clients[0];
    struct file *model = &files[number];
    unsigned kind = draw(10);

    model->changes++;
    if (kind == 0 || (kind > 2 && model->is_sealed)) {
        create(number);
    } else if (kind == 1) {
        model->note = model->changes;
        expect(capstan_xattr_set(session, stat_of(number).ino, XATTR,
                                 &model->note, sizeof(model->note), 0) == 0,
               "xattr", number);
    } else if (kind == 2) {
        expect(capstan_setattr(session, path_of("", number), 0, &time) == 0,
               "utimes", number);
    } else if (kind == 3 && model->size + 16 <= FILE_MAX) {
        write_range(number, model->size, 16);
    } else {
        overwrite(number);
        if ((model->is_sealed = kind == 4))
            expect(capstan_seal(session, stat_of(number).ino) == 0, "seal",
                   number);
    }
}

static void work(void)
{
    unsigned machine = draw(sim.config.ntargets);
    int64_t hours = draw(2) ? 9000 : 5;

    if (sim.config.has_wrong_clocks) {
        sim_set_wall(&sim, machine, ((int64_t)draw(25) - 12) * HOUR_NS);
        sim_set_wall(&sim, KIT_HOST, ((int64_t)draw(3) - 1) * hours * HOUR_NS);
    }
    for (unsigned n = 1 + draw(4); n > 0; n--)
        change(draw(FILES));
}

/*
 * The commands, and what they must do.
 */

/* Restore the last run elsewhere. @return the top. */
static const char *restore_elsewhere(void)
{
    const char *top = kit_restore_elsewhere();

    expect(top != NULL, "the restore fails", 0);
    return top;
}

static void compare(void)
{
    expect(kit_run(backup_compare, NULL)[BACKUP_FAILED] == 0,
           "the comparison fails", 0);
    for (unsigned i = 0; i < FILES; i++)
        expect(kit_has_named(path_of("", i)) ==
                   (files[i].changes != saved[i].changes),
               "the comparison is wrong", i);
}

static void back_up(void)
{
    const uint64_t *counts = kit_run(backup_create, NULL);
    const char *top;

    expect(counts[BACKUP_FAILED] + counts[BACKUP_CHANGING] == 0,
           "the backup fails", 0);
    memcpy(saved, files, sizeof(saved));
    top = restore_elsewhere();
    for (unsigned i = 0; i < FILES; i++)
        expect(holds(top, i, &saved[i]) == 1, "the run has other bytes", i);
}

/*
 * Incidents.
 */

static bool is_whole(void)
{
    for (unsigned i = 0; i < sim.nservers; i++)
        if (sim.servers[i].target == NULL ||
            (sim.config.ncopies > 1 &&
             sim_view(&sim, sim.servers[i].id).synced[sim.servers[i].copy] ==
                 0))
            return false;
    return sim.config.ncopies == 1 ||
           sim_counter(&sim, COUNTER_copies_in_sync) == sim.nservers;
}

static void heal(void)
{
    sim_run(&sim, 2 * NS_PER_SEC);
    for (unsigned i = 0; i < 1200 && (sim_is_troubled(&sim) || !is_whole());
         i++)
        sim_run(&sim, 100 * NS_PER_MS);
    expect(is_whole(), "the cluster does not heal", 0);
}

static void send_away(unsigned machine)
{
    sim_freeze(&sim, machine, 25 * NS_PER_SEC);
    sim_run(&sim, 8 * NS_PER_SEC);
}

/* Write all columns, and wait until their checksums record their sizes. Without a
 * ledger, only then can a server notice a loss (doc/recovery.md). An object that
 * leaves the server's memory first is cleaned only after its next use. */
static void rewrite(unsigned number)
{
    if (files[number].is_sealed)
        return;
    write_range(number, 0, files[number].size);
    files[number].changes++;
    sim_run(&sim, 3 * NS_PER_SEC);
    if (copies_fault == COPIES_NO_LEDGER) {
        expect(holds("", number, &files[number]) == 1, "read", number);
        sim_run(&sim, 3 * NS_PER_SEC);
    }
}

static void with_copy_away(void)
{
    incident = "a copy is away";
    send_away(draw(sim.config.ntargets));
    work();
    back_up();
    heal();
}

static void with_restored_disk(void)
{
    struct sim_server *server = &sim.servers[draw(sim.nservers)];

    incident = "a disk is put back";
    snapshot_take(&snapshot, server);
    work();
    back_up();
    work();
    snapshot_restore(&snapshot, server, draw(2));
    back_up();
    heal();
}

/* The only running copy of a column loses its object. */
static void with_object_away(void)
{
    unsigned number = draw(FILES), index = draw(sim.nservers);
    unsigned other = (index + sim.config.ntargets) % sim.nservers;
    uint64_t ino = stat_of(number).ino, mended;
    bool with_sums = draw(2), is_named;
    int is_readable;

    incident = "an object is lost while its other copy is away";
    rewrite(number);
    sim_run(&sim, 4 * NS_PER_SEC); /* until its objects are recorded */
    send_away(sim.servers[other].machine);
    sim_lose_object(&sim.servers[index], ino, 0, with_sums);
    sim_run(&sim, 10 * NS_PER_SEC);
    is_readable = holds("", number, &files[number]);
    expect(is_readable != 0 || (with_sums && !files[number].is_sealed &&
                                copies_fault == COPIES_NO_LEDGER),
           "the cluster has other bytes", number);
    kit_run(backup_create, NULL);
    is_named = kit_has_named(path_of("", number));
    zeroed_runs += is_readable == 0 && !is_named;
    heal();
    if (!is_named && is_readable != 0)
        expect(holds(restore_elsewhere(), number, &files[number]) == 1,
               "a loss is not named", number);
    expect(operator_scrub(&sim, &mended) == 0, "scrub", number);
    incident = "the lost object is back";
    back_up();
}

/* All copies of a column lose a saved file's object, or its end. */
static void with_object_lost(void)
{
    unsigned number = draw(FILES), first = draw(sim.config.ntargets);
    uint64_t ino, size = 50 * draw(2);
    const uint64_t *counts;

    incident = "an object is lost for good";
    rewrite(number);
    back_up();
    ino = stat_of(number).ino;
    for (unsigned i = 0; i < sim.nservers; i++)
        if (sim.servers[i].id == (number % 2 ? first + 1 : ino_target(ino)))
            sim_lose_object(&sim.servers[i], ino, size, false);
    heal();
    if (draw(2)) /* the next night's run must keep the saved version */
        kit_run(backup_create, NULL);
    counts = kit_run(backup_restore, NULL);
    replaced_files += counts[BACKUP_REPLACED];
    expect(counts[BACKUP_FAILED] == 0, "the restore fails", number);
    for (unsigned i = 0; i < FILES; i++)
        expect(holds("", i, &files[i]) == 1, "is not restored", i);
}

static void play(void)
{
    incident = "the start";
    heal();
    expect(capstan_mkdir(sim.clients[0], "/d", 0755) == 0, "mkdir", 0);
    for (unsigned i = 0; i < FILES; i++)
        create(i);
    back_up();
    for (unsigned step = 0; step < STEPS; step++) {
        unsigned kind = draw(sim.config.ncopies > 1 ? 10 : 7);

        incident = "clocks step";
        work();
        compare();
        if (kind < 6)
            back_up();
        else if (kind == 6)
            with_object_lost();
        else if (kind == 7)
            with_copy_away();
        else if (kind == 8)
            with_restored_disk();
        else
            with_object_away();
    }
}

static bool passes(uint64_t seed)
{
    const struct sim_config config = {.seed = seed,
                                      .ntargets = 3,
                                      .ncopies = seed % 4 == 0 ? 1 : 2,
                                      .nclients = 2,
                                      .stripe_size = STRIPE,
                                      .timeout_ms = 30000,
                                      .has_wrong_clocks =
                                          kit_fault != KIT_KEEPS_ZEROS};
    volatile bool is_right = false;

    copies_fault = seed % 2 == 0 && kit_fault != KIT_KEEPS_ZEROS
                       ? COPIES_SOUND
                       : COPIES_NO_LEDGER;
    sim_init(&sim, &config);
    kit_start(&sim);
    rng_init(&rng, seed);
    memset(files, 0, sizeof(files));
    if (setjmp(failed) == 0) {
        play();
        is_right = true;
    }
    kit_stop();
    snapshot_free(&snapshot);
    sim_fini(&sim);
    return is_right;
}

static bool finds_planted_faults(void)
{
    for (kit_fault = KIT_SOUND + 1; kit_fault < KIT_FAULTS; kit_fault++) {
        uint64_t seed = 1;

        printf("planted fault %d: ", kit_fault);
        while (seed <= 100 && passes(seed))
            seed++;
        if (seed > 100)
            return puts("not found") < 0;
    }
    return true;
}

static bool has_met_all(void)
{
    return hidden_writes > 0 && zeroed_runs > 0 && replaced_files > 0;
}

int main(int argc, char **argv)
{
    const char *brief = getenv("CAPSTAN_TEST_SHORT");
    uint64_t first = argc > 2 ? strtoull(argv[1], NULL, 10) : unit_seed();
    uint64_t count = argc > 2 ? strtoull(argv[2], NULL, 10)
                     : brief != NULL && *brief == '1' ? 12
                                                      : 100;

    setvbuf(stdout, NULL, _IOLBF, 0);
    for (uint64_t seed = first; seed < first + count; seed++)
        if (!passes(seed))
            return 1;
    /* A dozen seeds may draw none of a rare incident. */
    while (argc <= 2 && count < 100 && !has_met_all())
        if (!passes(first + count++))
            return 1;
    printf("seeds %" PRIu64 " to %" PRIu64
           ": %lu writes left the times as they were, %lu runs "
           "had zeros, %lu lost files were replaced\n",
           first, first + count - 1, hidden_writes, zeroed_runs,
           replaced_files);
    return argc <= 2 && (!has_met_all() || !finds_planted_faults());
}
