/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Draws removals, undeletes, purges and waits in a small tree, while servers
 * are killed and lose power, clocks step, and undeletes are broken off.
 *
 * After each step the names of every file are counted, in the tree and in the
 * trash. A name may leave only by a purge, or when its time is up, and must not
 * stay much longer. Every file in the tree has its bytes. In the end, when all
 * has expired, nothing is left on any device.
 *
 * A second test crashes a machine at each turn of one removal and undelete.
 *
 *     test_trash_model [SEED [COUNT]]
 */
#include "sim/trash_fixture.h"
#include "tests/base/unit.h"

#include <stdarg.h>
#include <string.h>

#define TARGETS 3u
#define STEPS 70u
#define KEEP_NS (100 * NS_PER_SEC)
#define SETTLE_NS (12 * NS_PER_SEC) /* for changes that a crash has cut */
#define LATE_NS (60 * NS_PER_SEC)   /* that a home may be down, or forget */
#define NAMES_MAX 64u

static const char *const dirs[] = {"/r", "/r/a", "/r/a/b", "/r/c"};

struct file {
    uint64_t ino;
    size_t size;
};

/* The files of the tree, and of the trash. */
struct snapshot {
    unsigned nlive;
    uint64_t live[NAMES_MAX];
    struct walked trash; /* with true times: the starts of their steps */
    uint64_t stamps[WALKED_MAX]; /* the times that the servers gave */
};

static struct {
    struct sim_cluster sim;
    struct capstan_session *session;
    struct rng rng;
    struct file files[STEPS + 1]; /* by number */
    unsigned nfiles;
    struct snapshot before, after;
    struct walked walked; /* by this step's undelete or purge */
    uint64_t gained;      /* the file to which the step has given a name */
    uint64_t lost;        /* the file that has lost one, past the trash */
    bool is_on;
    bool loses_power; /* else the planned crashes are kills */
    unsigned cut_in;  /* turns until a machine crashes; 0: none does */
    unsigned step;
    bool has_failed;
} run;

static uint64_t first_seed = 1, nseeds;
static unsigned nrestored, npurged, nexpired, ncuts;

[[gnu::format(printf, 2, 3)]] static void expect(bool holds, const char *format,
                                                 ...)
{
    va_list args;

    if (holds)
        return;
    printf("\nseed %llu, step %u: ", (unsigned long long)run.sim.config.seed,
           run.step);
    va_start(args, format);
    vprintf(format, args);
    va_end(args);
    printf(" (%s)", capstan_session_error(run.session));
    run.has_failed = true;
}

static unsigned draw(unsigned below)
{
    return (unsigned)rng_below(&run.rng, below);
}

static const char *draw_dir(void)
{
    return dirs[draw(sizeof(dirs) / sizeof(dirs[0]))];
}

static const char *draw_file(char path[32])
{
    snprintf(path, 32, "%s/f%u", draw_dir(), draw(2));
    return path;
}

static uint64_t ino_of(const char *path)
{
    struct capstan_stat found;

    return capstan_lstat(run.session, path, &found) == 0 ? found.ino : 0;
}

/* Looking. */

static void look_at_file(struct snapshot *snapshot, const char *path)
{
    uint64_t ino = ino_of(path);
    uint32_t number;
    size_t size = 0;

    if (ino == 0)
        return;
    number = number_of(run.session, path, &size);
    expect(number != 0 && number <= run.nfiles &&
               run.files[number].ino == ino && run.files[number].size == size,
           "%s is not whole", path);
    snapshot->live[snapshot->nlive++] = ino;
}

static void take_true_times(struct snapshot *snapshot, uint64_t began_ns)
{
    for (unsigned i = 0; i < snapshot->trash.count; i++) {
        struct capstan_trash_entry *entry = &snapshot->trash.all[i].entry;

        snapshot->stamps[i] = entry->removed_ns;
        entry->removed_ns = began_ns;
        for (unsigned j = 0; j < run.before.trash.count; j++)
            if (run.before.stamps[j] == snapshot->stamps[i] &&
                run.before.trash.all[j].entry.ino == entry->ino)
                entry->removed_ns = run.before.trash.all[j].entry.removed_ns;
    }
}

static void look(struct snapshot *snapshot)
{
    char path[32];

    snapshot->nlive = 0;
    for (size_t i = 0; i < 2 * sizeof(dirs) / sizeof(dirs[0]); i++) {
        snprintf(path, sizeof(path), "%s/f%zu", dirs[i / 2], i % 2);
        look_at_file(snapshot, path);
    }
    snapshot->trash.options.action = CAPSTAN_TRASH_LIST;
    expect(trash_walk_into(run.session, "/", &snapshot->trash) == 0, "listing");
}

static unsigned count_live(const struct snapshot *snapshot, uint64_t ino)
{
    unsigned count = 0;

    for (unsigned i = 0; i < snapshot->nlive; i++)
        count += snapshot->live[i] == ino;
    return count;
}

/* A file's entries in a walk that were removed up to a time. */
static unsigned count_walked(const struct walked *walked, uint64_t ino,
                             uint64_t until_ns)
{
    unsigned count = 0;

    for (unsigned i = 0; i < walked->count; i++)
        count += walked->all[i].entry.ino == ino &&
                 walked->all[i].entry.rc == 0 &&
                 walked->all[i].entry.removed_ns <= until_ns;
    return count;
}

static void verify_file(const struct file *file, uint64_t began_ns)
{
    uint64_t ino = file->ino, now = run.sim.clock.now_ns;
    bool is_purge = run.walked.options.action == CAPSTAN_TRASH_PURGE;
    unsigned purged = is_purge ? count_walked(&run.walked, ino, UINT64_MAX) : 0;
    unsigned due = count_walked(&run.before.trash, ino, now - KEEP_NS);
    unsigned had = count_live(&run.before, ino) +
                   count_walked(&run.before.trash, ino, now) +
                   (ino == run.gained) - (ino == run.lost);
    unsigned has =
        count_live(&run.after, ino) + count_walked(&run.after.trash, ino, now);

    if (began_ns + KEEP_NS <= now) /* a slow step's own removal may be due */
        due = had;
    expect(has + purged <= had, "file %llx has %u names too many",
           (unsigned long long)ino, has + purged - had);
    expect(has + purged + due >= had, "file %llx has lost a name early",
           (unsigned long long)ino);
    expect(count_walked(&run.after.trash, ino, now - KEEP_NS - LATE_NS) == 0,
           "file %llx does not expire", (unsigned long long)ino);
    nexpired += had - has - purged;
    npurged += purged;
    for (unsigned i = 0; i < run.after.trash.count; i++)
        expect(run.after.trash.all[i].entry.ino != ino ||
                   run.after.trash.all[i].entry.size == file->size,
               "%s is listed with another size", run.after.trash.all[i].path);
}

/* Steps. */

static void make_dirs(void)
{
    for (size_t i = 0; i < sizeof(dirs) / sizeof(dirs[0]); i++)
        capstan_mkdir(run.session, dirs[i], 0755);
}

/* Write a file in place, or as a checkpoint that replaces one. */
static void step_write(void)
{
    struct file *file = &run.files[++run.nfiles];
    char path[32];
    uint64_t old;
    const char *first;

    make_dirs();
    old = ino_of(draw_file(path));
    first = old != 0 || draw(2) ? "/r/new" : path;
    file->size = 4 + draw(draw(2) ? 100 : 4 * STRIPE);
    expect(put_numbered(run.session, first, run.nfiles, file->size) == 0,
           "put");
    run.gained = file->ino = ino_of(first);
    run.lost = run.is_on ? 0 : old;
    if (first != path)
        expect(capstan_rename(run.session, first, path, 0) == 0, "rename");
}

static void step_link(void)
{
    char from[32], to[32];

    for (unsigned i = 0; i < 8 && run.gained == 0; i++)
        if (capstan_link(run.session, draw_file(from), draw_file(to)) == 0)
            run.gained = ino_of(to);
}

static void step_remove(void)
{
    char path[32];
    uint64_t ino = ino_of(draw_file(path));

    if (run.is_on && draw(2))
        remove_tree(run.session, draw_dir());
    else if (capstan_unlink(run.session, path) == 0 && !run.is_on)
        run.lost = ino;
}

static void crash_in_time(void *ctx, struct sim_server *server)
{
    if (run.cut_in == 0 || --run.cut_in > 0)
        return;
    (run.loses_power ? sim_power_loss : sim_kill)(
        &run.sim, draw(2) ? server->machine : draw(TARGETS));
    ncuts++;
}

/* Let the last changes become durable, and a machine crash soon after. */
static void plan_crash(unsigned turns)
{
    sim_run(&run.sim, 3 * NS_PER_SEC);
    run.cut_in = 1 + draw(turns);
}

static void step_undelete(void)
{
    const struct walked *trash = &run.before.trash;
    bool is_troubled = draw(2);
    char path[32];
    const char *operand = draw(3) == 0 ? draw_file(path) : draw_dir();
    unsigned count;
    int rc;

    run.walked.options.action = CAPSTAN_TRASH_RESTORE;
    if (trash->count > 0 && draw(4) == 0)
        run.walked.options.ino = trash->all[draw(trash->count)].entry.ino;
    if (is_troubled) {
        run.walked.stop_after = draw(4);
        plan_crash(150);
    }
    rc = trash_walk_into(run.session, operand, &run.walked);
    expect(rc == 0 || rc == -ENOENT || rc == -ECANCELED, "undelete: %d", rc);
    nrestored += count = run.walked.count - run.walked.failed;
    if (is_troubled) {
        sim_run(&run.sim, SETTLE_NS);
        return;
    }
    trash_walk_into(run.session, operand, &run.walked);
    expect(run.walked.count == run.walked.failed,
           "a second undelete of %s restores more than %u", operand, count);
}

static void step_purge(void)
{
    const struct walked *trash = &run.before.trash;

    run.walked.options.action = CAPSTAN_TRASH_PURGE;
    if (trash->count > 0)
        expect(trash_walk_into(run.session, trash->all[draw(trash->count)].path,
                               &run.walked) != -ETIMEDOUT,
               "purge");
}

static void step_wait(void)
{
    plan_crash(400);
    sim_run(&run.sim, draw(40) * NS_PER_SEC);
    run.cut_in = 0;
    sim_run(&run.sim, SETTLE_NS);
}

static void step_switch(void)
{
    run.is_on = !run.is_on || draw(2);
    expect(capstan_trash_set(run.session, run.is_on * KEEP_NS / NS_PER_SEC) ==
               0,
           "setting");
}

static void take_step(void)
{
    static void (*const steps[])(void) = {
        step_write,    step_write,  step_write,    step_write,
        step_write,    step_link,   step_link,     step_remove,
        step_remove,   step_remove, step_undelete, step_undelete,
        step_undelete, step_purge,  step_wait,     step_switch};
    uint64_t began_ns = run.sim.clock.now_ns;

    run.gained = run.lost = 0;
    run.walked.options = (struct capstan_trash_options){.ino = 0};
    run.walked.count = run.walked.stop_after = 0;
    steps[draw(sizeof(steps) / sizeof(steps[0]))]();
    run.cut_in = 0;
    if (run.sim.config.kill_ms != 0)
        sim_run(&run.sim, NS_PER_SEC);
    look(&run.after);
    take_true_times(&run.after, began_ns);
    for (unsigned i = 1; i <= run.nfiles; i++)
        verify_file(&run.files[i], began_ns);
    run.before = run.after;
}

static void expect_stray(void *ctx, const struct capstan_problem *problem)
{
    expect(problem->kind == CAPSTAN_PROBLEM_STRAY && problem->is_repaired,
           "fsck: %s", problem->name);
}

/* The reaper does not sync what it destroys, with or without a trash. So the
 * only copy of a target can have such objects again after a loss of power. */
static void free_strays(void)
{
    const struct capstan_check_options options = {.is_repair = true,
                                                  .problem = expect_stray};
    struct capstan_check_counts counts;

    expect(capstan_check_with(run.session, &options, CAPSTAN_CHECK_FREE_STRAY,
                              &counts) == 0,
           "fsck");
}

static void begin(uint64_t seed, unsigned ncopies, unsigned kill_ms)
{
    memset(&run, 0, sizeof(run));
    rng_init(&run.rng, seed);
    sim_init(&run.sim, &(struct sim_config){.seed = seed,
                                            .has_wrong_clocks = true,
                                            .ntargets = TARGETS,
                                            .ncopies = ncopies,
                                            .nclients = 1,
                                            .stripe_size = STRIPE,
                                            .duplicate_percent = 2,
                                            .reorder_percent = 5,
                                            .kill_ms = kill_ms,
                                            .timeout_ms = 120000});
    run.session = run.sim.clients[0];
    run.sim.watch = crash_in_time;
    sim_run(&run.sim, KEEP_NS + LATE_NS); /* the clock begins near 0 */
    step_switch();
}

static bool run_seed(uint64_t seed)
{
    begin(seed, 1 + seed % 2, seed % 3 ? 0 : 9000);
    run.loses_power = seed % 4 != 0;
    for (run.step = 0; run.step < STEPS && !run.has_failed; run.step++)
        take_step();
    run.sim.config.kill_ms = 0;
    if (run.loses_power && run.sim.config.ncopies == 1)
        free_strays();
    expect(check_cluster(&run.sim).problems == 0, "fsck");
    remove_tree(run.session, "/r");
    sim_run(&run.sim, KEEP_NS + 2 * LATE_NS);
    expect(is_all_freed(&run.sim), "space is lost");
    sim_fini(&run.sim);
    return !run.has_failed;
}

static void test_a_file_is_whole_or_gone_and_no_space_is_lost(void)
{
    for (uint64_t seed = first_seed; seed < first_seed + nseeds; seed++)
        CU_ASSERT(run_seed(seed));
    printf("seeds %llu to %llu: %u restored, %u purged, %u expired, %u planned "
           "crashes ... ",
           (unsigned long long)first_seed,
           (unsigned long long)(first_seed + nseeds - 1), nrestored, npurged,
           nexpired, ncuts);
    CU_ASSERT(nseeds < 4 ||
              (nrestored > 0 && npurged > 0 && nexpired > 0 && ncuts > 0));
}

static const char *const small_tree[] = {"/r/f0", "/r/a/f0", "/r/a/f1"};

static void make_small_tree(void)
{
    capstan_mkdir(run.session, "/r", 0755);
    capstan_mkdir(run.session, "/r/a", 0755);
    put_numbered(run.session, small_tree[0], 1, 3 * STRIPE);
    put_numbered(run.session, "/new", 2, 10);
    capstan_rename(run.session, "/new", small_tree[1], 0);
    capstan_link(run.session, small_tree[1], small_tree[2]);
}

/* Remove and restore a tree, with a crash at one turn. A removal that is not
 * durable yet may be undone, so servers are only killed during it.
 * @return false if that turn never came. */
static bool crash_at(uint64_t seed, unsigned turn)
{
    bool has_come;

    begin(seed, 1, 0);
    make_small_tree();
    run.step = run.cut_in = turn;
    expect(remove_tree(run.session, "/r") == 0, "removal");
    turn = run.cut_in;
    run.cut_in = 0;
    sim_run(&run.sim, SETTLE_NS);
    run.cut_in = turn;
    run.loses_power = true;
    run.walked.options.action = CAPSTAN_TRASH_RESTORE;
    trash_walk_into(run.session, "/r", &run.walked);
    has_come = run.cut_in == 0;
    run.cut_in = 0;
    sim_run(&run.sim, SETTLE_NS);
    expect(trash_walk_into(run.session, "/r", &run.walked) == 0 &&
               run.walked.failed == 0,
           "the second undelete");
    for (unsigned i = 0; i < 3; i++)
        expect(number_of(run.session, small_tree[i], NULL) == (i > 0 ? 2 : 1),
               "%s has not come back", small_tree[i]);
    expect(check_cluster(&run.sim).problems == 0, "fsck");
    sim_fini(&run.sim);
    CU_ASSERT(!run.has_failed);
    return has_come;
}

static void test_a_tree_comes_back_after_a_crash_at_any_turn(void)
{
    for (uint64_t seed = 1; seed <= 1 + nseeds / 12; seed++) {
        unsigned turn = 1;

        while (crash_at(seed * 1000 + turn, turn))
            turn++;
        printf("%u turns ... ", turn);
        CU_ASSERT(turn > 50);
    }
}

int main(int argc, char **argv)
{
    const struct unit_test tests[] = {
        UNIT_TEST(test_a_file_is_whole_or_gone_and_no_space_is_lost),
        UNIT_TEST(test_a_tree_comes_back_after_a_crash_at_any_turn)};

    nseeds = getenv("CAPSTAN_TEST_SHORT") != NULL ? 12 : 100;
    first_seed = argc > 1 ? strtoull(argv[1], NULL, 10) : unit_seed();
    nseeds = argc > 2 ? strtoull(argv[2], NULL, 10) : nseeds;
    return UNIT_MAIN("the trash under crashes", tests);
}
