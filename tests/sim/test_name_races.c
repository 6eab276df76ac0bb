/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Clients of a simulated cluster race on a few names, and each history must be
 * linearizable (history.h). Seeds differ in the number of targets, and in
 * whether messages get lost and servers are killed. In some, the clients are mounts with
 * grants. First, changes race that a mount's grant holds back after their first run.
 *
 *     test_name_races [SEED [COUNT]]
 */
#include "sim/audit.h"
#include "sim/history.h"
#include "sim/mounts.h"

#include "tests/base/seed.h"

#include <capstan/inode.h>

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

static struct sim_cluster sim;
static struct history history;
static uint64_t dirs[HISTORY_CLIENTS][HISTORY_DIRS];
static unsigned step;

static int look(struct history_call *call, unsigned client)
{
    struct capstan_stat stat;
    int rc = capstan_lookup_at(
        sim.clients[client], dirs[client][call->name.dir],
        history_text(call->name), CAPSTAN_LOOKUP_QUICK, &stat);

    call->ino = rc == 0 ? stat.ino : 0;
    call->is_dir = rc == 0 && stat.type == CAPSTAN_DIRECTORY;
    return rc;
}

static int enter(struct history_call *call, unsigned client)
{
    int rc = look(call, client);

    if (call->is_dir)
        dirs[client][HISTORY_ENTERED] = call->ino;
    return rc == 0 && !call->is_dir ? -ENOTDIR : rc;
}

static int create(struct capstan_session *session, uint64_t dir,
                  const char *name)
{
    struct capstan_file *file;
    int rc = capstan_create_at(session, dir, name,
                               CAPSTAN_OPEN_READ | CAPSTAN_OPEN_CREATE |
                                   CAPSTAN_OPEN_EXCL,
                               NULL, &file, NULL);

    return rc != 0 ? rc : capstan_file_close(&file);
}

static int make_call(struct history_call *call, unsigned client)
{
    struct capstan_session *session = sim.clients[client];
    uint64_t dir = dirs[client][call->name.dir];
    uint64_t to_dir = dirs[client][call->to.dir];
    const char *name = history_text(call->name), *to = history_text(call->to);
    int rc;

    switch (call->verb) {
    case HISTORY_CREATE:
        return create(session, dir, name);
    case HISTORY_MKDIR:
        return capstan_mkdir_at(session, dir, name, 0755, NULL);
    case HISTORY_UNLINK:
        return capstan_unlink_at(session, dir, name);
    case HISTORY_RMDIR:
        return capstan_rmdir_at(session, dir, name);
    case HISTORY_LOOK:
        return look(call, client);
    case HISTORY_ENTER:
        return enter(call, client);
    case HISTORY_LINK:
        rc = look(call, client);
        return rc != 0 ? rc
                       : capstan_link_at(session, call->ino, to_dir, to, NULL);
    default: /* the verbs are in the order of the flags */
        return capstan_rename_at(session, dir, name, to_dir, to,
                                 call->verb - HISTORY_RENAME);
    }
}

/* The pause lets a call begin at any stage of the others. */
static int make_call_later(struct history_call *call, unsigned client)
{
    sim_run(&sim, rng_below(&sim.rng, 4) == 0
                      ? rng_below(&sim.rng, 800 * NS_PER_US)
                      : 0);
    call->start = atomic_fetch_add(&history.now, 1);
    return make_call(call, client);
}

static void run_client(struct capstan_session *session)
{
    for (unsigned i = 0; i < HISTORY_CLIENTS; i++)
        if (sim.clients[i] == session)
            history_run(&history, i, step, make_call_later);
}

static void make_dirs(void)
{
    for (unsigned i = 0; i < HISTORY_ENTERED; i++) {
        struct capstan_stat stat;

        if (capstan_mkdir_at(sim.clients[0], CAPSTAN_ROOT, i == 0 ? "0" : "1",
                             0755, &stat) != 0)
            abort();
        for (unsigned client = 0; client < HISTORY_CLIENTS; client++) {
            dirs[client][i] = stat.ino;
            dirs[client][HISTORY_ENTERED] = dirs[client][0];
        }
    }
}

static bool run_seed(uint64_t seed)
{
    bool is_rough = seed % 4 == 0, is_right;
    char text[AUDIT_TEXT_MAX];

    sim_init(&sim, &(struct sim_config){.seed = seed,
                                        .has_wrong_clocks = true,
                                        .ntargets = 1 + (unsigned)(seed % 5),
                                        .nclients = 2 * HISTORY_CLIENTS,
                                        .drop_percent = is_rough ? 2 : 0,
                                        .duplicate_percent = is_rough ? 2 : 0,
                                        .kill_ms = is_rough ? 3000 : 0,
                                        .timeout_ms = 600000});
    for (unsigned i = 0; seed % 7 < 3 && i < HISTORY_CLIENTS; i++)
        mounts_add(&sim, i, 1, HISTORY_CLIENTS + i, 1 << 20);
    make_dirs();
    history_draw(&history, seed, seed % 3 != 0);
    for (step = 0; step < HISTORY_STEPS; step++) {
        for (unsigned i = 0; i < HISTORY_CLIENTS; i++)
            program_start(&sim, i, run_client);
        for (unsigned i = 0; i < HISTORY_CLIENTS; i++)
            program_join(i);
        if (seed % 7 < 3 && step % 4 == 3) /* until grants are given again */
            sim_run(&sim, 2 * NS_PER_SEC);
    }
    mounts_stop();
    is_right = history_check(&history);
    sim.config.kill_ms = 0;
    sim_run(&sim, 30 * NS_PER_SEC);
    if (!audit_names(&sim, text)) {
        printf("FAIL: seed %llu: %s\n", (unsigned long long)seed, text);
        is_right = false;
    }
    sim_fini(&sim);
    if (mounts_free() > 0) {
        printf("FAIL: seed %llu: a change has passed a grant\n",
               (unsigned long long)seed);
        is_right = false;
    }
    return is_right;
}

static void require(bool is_so, const char *what)
{
    if (is_so)
        return;
    printf("FAIL: parked changes: %s\n", what);
    exit(EXIT_FAILURE);
}

static void move(struct capstan_session *session, unsigned from_dir,
                 const char *from, unsigned to_dir, const char *to)
{
    require(capstan_rename_at(session, dirs[0][from_dir], from, dirs[0][to_dir],
                              to, 0) == 0,
            "a rename fails");
}

static void move_b_away(struct capstan_session *session)
{
    move(session, 0, "b", 1, "b");
}

static void replace_b(struct capstan_session *session)
{
    move(session, 1, "a", 0, "b");
}

static void bring_a(struct capstan_session *session)
{
    move(session, 1, "b", 0, "a");
}

/* Open a file, or make it. It must have `size` bytes, and gets one more. */
static void append(struct capstan_session *session, const char *name,
                   uint64_t size)
{
    struct capstan_file *file;
    struct capstan_stat stat;
    size_t done;

    require(capstan_create_at(session, dirs[0][0], name,
                              CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_CREATE, NULL,
                              &file, &stat) == 0,
            "a create fails");
    require(stat.size == size, "a file that was there counts as new");
    require(capstan_file_write(file, size, "x", 1, &done) == 0 &&
                capstan_file_close(&file) == 0,
            "a write fails");
}

static void append_to_a(struct capstan_session *session)
{
    append(session, "a", 1);
}

/* Both change the first directory, whose grant a stalled mount has. So the second
 * sees the names as they were in its first run, and the first's work in its next. */
static void park_both(program_fn *first, program_fn *second)
{
    uint64_t nparked = sim_counter(&sim, COUNTER_changes_parked);
    struct capstan_stat stat;

    sim_run(&sim, 10 * NS_PER_SEC); /* until grants are given again */

    for (unsigned i = 0; i < 2; i++) { /* the first makes the mount known */
        require(capstan_lookup_at(sim.clients[0], dirs[0][0], "c",
                                  CAPSTAN_LOOKUP_QUICK, &stat) == -ENOENT,
                "a look-up finds what is not there");
        sim_run(&sim, 10 * NS_PER_MS);
    }
    program_stall(HISTORY_CLIENTS, 50 * NS_PER_MS);
    program_start(&sim, 1, first);
    sim_run(&sim, 10 * NS_PER_MS);
    program_start(&sim, 2, second);
    program_join(1);
    program_join(2);
    require(sim_counter(&sim, COUNTER_changes_parked) >= nparked + 2,
            "they were not parked");
}

static void test_first_runs_leave_nothing(void)
{
    char text[AUDIT_TEXT_MAX];

    sim_init(&sim, &(struct sim_config){.seed = 1,
                                        .ntargets = 1,
                                        .nclients = 2 * HISTORY_CLIENTS,
                                        .timeout_ms = 600000});
    mounts_add(&sim, 0, 1, HISTORY_CLIENTS, 1 << 20);
    make_dirs();
    append(sim.clients[1], "b", 0);
    require(create(sim.clients[1], dirs[0][1], "a") == 0, "a create fails");
    park_both(move_b_away, replace_b);
    park_both(bring_a, append_to_a);
    mounts_stop();
    sim_run(&sim, 30 * NS_PER_SEC);
    require(audit_names(&sim, text), text);
    sim_fini(&sim);
    require(mounts_free() == 0, "a change has passed a grant");
}

int main(int argc, char **argv)
{
    uint64_t first = argc > 1 ? strtoull(argv[1], NULL, 10) : unit_seed();
    uint64_t count = getenv("CAPSTAN_TEST_SHORT") != NULL ? 100 : 1000;

    if (argc > 2)
        count = strtoull(argv[2], NULL, 10);
    test_first_runs_leave_nothing();
    printf("%llu seeds from %llu\n", (unsigned long long)count,
           (unsigned long long)first);
    for (uint64_t seed = first; seed < first + count; seed++)
        if (!run_seed(seed))
            return EXIT_FAILURE;
    return EXIT_SUCCESS;
}
