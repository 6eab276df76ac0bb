/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The syncs and keys that renames and removals cost, and evidence that those syncs suffice.
 *
 * A client makes a chain of changes on a few names of a simulated cluster, while random
 * sets of machines lose power. The stores must be whole afterwards (audit.h). Where all
 * names lie on different targets, each rename that has returned must have lasted too.
 * Planted faults leave out one kind of sync each, and must be found.
 *
 * CAPSTAN_SEED repeats a run, and ROUNDS sets the number of chains.
 */
#include "client/paths/dirs.h"
#include "server/names/batch.h"
#include "server/names/change.h"
#include "sim/audit.h"
#include "tests/base/unit.h"

#include <capstan/inode.h>

#define SLOTS 5 /* names of a chain, and targets */
#define CHANGES 10
#define CHILDREN 2
#define TRIES_MAX 2000 /* chains in which a planted fault must show */
#define COUNT 256u     /* operations that are counted */

enum fault {
    SOUND,
    UNSYNCED_INTENT,
    UNSYNCED_LOCK,
    UNSYNCED_FREEZE,
    UNSYNCED_COMMIT,
    UNSYNCED_INODE,
    UNSYNCED_CONFIRM,
    NO_CONFIRM,
    FAULTS
};

struct slot {
    char path[32];
    uint64_t ino; /* 0: the name is free */
    bool is_dir;
    bool
        is_removed; /* a loss of power may bring it back, so the chain leaves it alone */
};

static struct sim_cluster sim;
static struct capstan_session *client;
static struct rng rng;
static enum fault fault;
static int turns_to_cut; /* negative: no loss of power is due */

/*
 * Planted faults.
 */

void __real_names_batch_run(struct names_batch *batch,
                            struct names_queue *queue);
void __wrap_names_batch_run(struct names_batch *batch,
                            struct names_queue *queue);
void __real_change_enter_confirm(struct change_task *task);
void __wrap_change_enter_confirm(struct change_task *task);

static enum fault fault_of(const struct names_op *op)
{
    switch (op->wants_sync && op->request != NULL ? op->request->opcode : 0) {
    case PROTO_OP_rename:
    case PROTO_OP_rmdir:
        if (op->is_write)
            return FAULTS;
        return change_is_committed((const struct change_task *)op)
                   ? UNSYNCED_COMMIT
                   : UNSYNCED_INTENT;
    case PROTO_OP_entry_lock:
        return UNSYNCED_LOCK;
    case PROTO_OP_freeze:
        return UNSYNCED_FREEZE;
    case PROTO_OP_inode_settle:
        return UNSYNCED_INODE;
    case PROTO_OP_rename_settle:
        return UNSYNCED_CONFIRM;
    default:
        return FAULTS;
    }
}

void __wrap_names_batch_run(struct names_batch *batch,
                            struct names_queue *queue)
{
    for (struct names_op *op = queue->head; op != NULL; op = op->next)
        if (fault_of(op) == fault)
            op->wants_sync = false;
    __real_names_batch_run(batch, queue);
}

void __wrap_change_enter_confirm(struct change_task *task)
{
    if (fault == NO_CONFIRM)
        change_leave(task);
    else
        __real_change_enter_confirm(task);
}

/*
 * Helpers.
 */

/* /a has split into its final parts, and /b is narrow: a name tells its target. */
static void begin(struct sim_config config)
{
    config.nclients = 2;
    config.timeout_ms = 60000;
    sim_init(&sim, &config);
    client = sim.clients[0];
    CU_ASSERT_EQUAL(capstan_mkdir_for(client, "/a", 0, 1000, 0), 0);
    sim_make_narrow(&sim, true);
    CU_ASSERT_EQUAL(capstan_mkdir(client, "/b", 0), 0);
    sim_make_narrow(&sim, false);
}

/* @return true if the stores are whole. */
static bool end(void)
{
    char text[AUDIT_TEXT_MAX];
    bool is_whole;

    sim_run(&sim, 25 * NS_PER_SEC);
    is_whole = audit_names(&sim, text);
    if (!is_whole)
        printf("%s\n", text);
    sim_fini(&sim);
    return is_whole;
}

/* @return 0 for a missing name, and UINT64_MAX for any other failure. */
static uint64_t ino_of(const char *path)
{
    uint64_t ino;
    int rc;

    cli_dirs_drop(client->dirs);
    rc = capstan_resolve(client, path, 0, &ino);
    return rc == 0 ? ino : rc == -ENOENT ? 0 : UINT64_MAX;
}

static void make_file(const char *path)
{
    struct capstan_file *file;

    CU_ASSERT_EQUAL_FATAL(
        capstan_file_open(client, path,
                          CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_CREATE, NULL,
                          &file),
        0);
    CU_ASSERT_EQUAL(capstan_file_close(&file), 0);
}

/* Draw a name in /a or /b that the machine of this index owns. */
static struct slot slot_at(const char *dir, unsigned index)
{
    uint64_t parent = ino_of(dir);
    struct slot slot = {.ino = 0};

    do
        snprintf(slot.path, sizeof(slot.path), "%s/%016llx", dir,
                 (unsigned long long)rng_next(&rng));
    while (cluster_owner(sim.cluster, parent, slot.path + 3, 16) != index + 1);
    return slot;
}

static const char *child_of(const struct slot *slot, unsigned i)
{
    static char path[64];

    snprintf(path, sizeof(path), "%s/%u", slot->path, i);
    return path;
}

static void fill(struct slot *slot, bool is_dir, unsigned children)
{
    slot->is_dir = is_dir;
    CU_ASSERT(!is_dir || capstan_mkdir(client, slot->path, 0) == 0);
    if (!is_dir)
        make_file(slot->path);
    for (unsigned i = 0; is_dir && i < children; i++)
        make_file(child_of(slot, i));
    slot->ino = ino_of(slot->path);
}

/*
 * Chains.
 */

static void cut_power(void)
{
    for (unsigned i = 0; i < SLOTS; i++)
        if (rng_chance(&rng, 50))
            sim_power_loss(&sim, i);
}

static void cut_when_due(void *ctx, struct sim_server *server)
{
    if (turns_to_cut >= 0 && turns_to_cut-- == 0)
        cut_power();
}

/* Remove a file or a tree. Removed children can come back before the rmdir. */
static int remove_slot(struct slot *slot)
{
    int rc = 0;

    slot->is_removed = true;
    if (!slot->is_dir)
        return capstan_unlink(client, slot->path);
    for (unsigned i = 0; rc == 0 && i < CHILDREN; i++)
        rc = capstan_unlink(client, child_of(slot, i));
    if (rc == 0)
        rc = capstan_rmdir(client, slot->path);
    return rc == -ENOTEMPTY ? 0 : rc;
}

static int change(struct slot *from, struct slot *to)
{
    const struct slot victim = *to;
    bool is_exchange =
        to->ino != 0 && (from->is_dir || to->is_dir || rng_chance(&rng, 30));

    if (from->ino == 0 || from->is_removed || to->is_removed)
        return 0;
    if (from == to)
        return remove_slot(from);
    to->ino = from->ino;
    to->is_dir = from->is_dir;
    from->ino = is_exchange ? victim.ino : 0;
    from->is_dir = victim.is_dir;
    return capstan_rename(client, from->path, to->path,
                          is_exchange ? CAPSTAN_RENAME_EXCHANGE : 0);
}

static bool are_as_modelled(const struct slot *slots)
{
    for (unsigned i = 0; i < SLOTS; i++) {
        uint64_t ino = ino_of(slots[i].path);

        if (ino != slots[i].ino && !(slots[i].is_removed && ino == 0)) {
            printf("name %u stands for %llx\n", i, (unsigned long long)ino);
            return false;
        }
    }
    return true;
}

/* A rename within one target can be lost, so only names that lie apart follow the model. */
static bool is_chain_right(uint64_t seed)
{
    bool is_apart = seed % 3 != 0, is_right = true;
    struct slot slots[SLOTS];

    rng_init(&rng, seed);
    begin((struct sim_config){.seed = seed,
                              .ntargets = SLOTS,
                              .ncopies =
                                  fault == SOUND && seed % 16 == 1 ? 2 : 1});
    for (unsigned i = 0; i < SLOTS; i++) {
        slots[i] =
            slot_at(rng_chance(&rng, 50) ? "/a" : "/b", is_apart ? i : i % 2);
        if (rng_chance(&rng, 70))
            fill(&slots[i], rng_chance(&rng, 35), CHILDREN);
    }
    sim_run(&sim, 3 * NS_PER_SEC);
    sim.watch = cut_when_due;
    for (unsigned i = 0; is_right && i < CHANGES; i++) {
        struct slot *from = &slots[rng_below(&rng, SLOTS)];
        int rc;

        turns_to_cut = (int)rng_below(&rng, 80);
        rc = change(from, &slots[rng_below(&rng, SLOTS)]);
        is_right =
            rc == 0 || (!is_apart && (rc == -ENOENT || rc == -EISDIR ||
                                      rc == -ENOTDIR || rc == -ENOTEMPTY));
        if (!is_right)
            printf("change %u: %s\n", i, err_text(rc));
    }
    sim.watch = NULL;
    for (unsigned i = 0; i < 2; i++) {
        cut_power();
        is_right = is_right && (!is_apart || are_as_modelled(slots));
    }
    return end() && is_right;
}

static void test_chains_of_changes_survive_lost_power(void)
{
    const char *text = getenv("ROUNDS");
    unsigned rounds = text != NULL   ? (unsigned)atoi(text)
                      : UNIT_IS_ASAN ? 20
                                     : 100;
    uint64_t seed = unit_seed();

    for (unsigned i = 0; i < rounds; i++, seed++) {
        if (!is_chain_right(seed)) {
            printf("CAPSTAN_SEED=%llu fails\n", (unsigned long long)seed);
            CU_FAIL("a chain went wrong");
        }
    }
}

static void test_each_missing_sync_is_found(void)
{
    for (fault = SOUND + 1; fault < FAULTS; fault++) {
        unsigned seed = 1;

        while (seed < TRIES_MAX && is_chain_right(seed))
            seed++;
        printf("fault %d: chain %u\n", (int)fault, seed);
        CU_ASSERT(seed < TRIES_MAX);
    }
    fault = SOUND;
}

/* The old name's target forgets its part, and drops the inode before it is told again. */
static void test_an_old_name_comes_back_without_its_inode(void)
{
    for (unsigned seed = 1; seed <= 12; seed++) {
        struct slot from, to;

        begin((struct sim_config){.seed = seed, .ntargets = 2});
        from = slot_at("/a", 1);
        to = slot_at("/a", 0);
        fill(&from, false, 0);
        sim_run(&sim, 3 * NS_PER_SEC);
        CU_ASSERT_EQUAL(capstan_rename(client, from.path, to.path, 0), 0);
        sim_power_loss(&sim, 1);
        sim.servers[1].restart_ns = sim.clock.now_ns;
        CU_ASSERT_EQUAL(capstan_unlink(client, to.path), 0);
        CU_ASSERT_EQUAL(ino_of(from.path), 0);
        CU_ASSERT(end());
    }
}

/* The leader of an exchange finds its intent again after one directory has moved on. */
static void test_an_exchanged_directory_keeps_its_next_parent(void)
{
    for (unsigned seed = 1; seed <= 8; seed++) {
        struct slot from, to, next;
        unsigned leader = 1;

        begin((struct sim_config){.seed = seed, .ntargets = SLOTS});
        while (leader + 1 == ino_target(ino_of("/a")) ||
               leader + 1 == ino_target(ino_of("/b")))
            leader++;
        from = slot_at("/a", 0);
        to = slot_at(seed & 1 ? "/a" : "/b", leader);
        next = slot_at("/b", 0);
        fill(&from, seed & 2, 0);
        fill(&next, true, 0);
        CU_ASSERT_EQUAL(capstan_rename(client, next.path, to.path, 0), 0);
        sim_run(&sim, 3 * NS_PER_SEC);
        CU_ASSERT_EQUAL(
            capstan_rename(client, from.path, to.path, CAPSTAN_RENAME_EXCHANGE),
            0);
        sim_power_loss(&sim, leader);
        sim.servers[leader].restart_ns = sim.clock.now_ns + 10 * NS_PER_SEC;
        CU_ASSERT_EQUAL(capstan_rename(client, from.path, next.path, 0), 0);
        CU_ASSERT_PTR_NULL(sim.servers[leader].target);
        CU_ASSERT(end());
    }
}

/*
 * Counts.
 */

struct cost {
    double syncs, keys;
};

static struct slot counted[2][COUNT];

/* Let the servers finish, and return their totals, divided by COUNT. */
static struct cost total(void)
{
    struct cost cost = {0, 0};

    sim_run(&sim, 15 * NS_PER_SEC);
    for (unsigned i = 0; i < sim.nservers; i++) {
        struct kv_mem_counts counts = kv_mem_disk_counts(sim.servers[i].names);

        cost.syncs += (double)counts.syncs / COUNT;
        cost.keys += (double)counts.keys / COUNT;
    }
    return cost;
}

static struct cost begin_counting(unsigned ntargets, bool is_dir)
{
    rng_init(&rng, 1);
    /* How many removals share a sync depends on the objects that fit in memory. */
    begin((struct sim_config){.seed = 1,
                              .ntargets = ntargets,
                              .delay_ns = 20000,
                              .has_real_limits = ntargets == 1});
    for (unsigned i = 0; i < COUNT; i++) {
        counted[0][i] = slot_at("/a", i % ntargets);
        counted[1][i] = slot_at("/b", (i + 1 + i % 3) % ntargets);
        fill(&counted[0][i], is_dir, 0);
    }
    return total();
}

/* The margin is for the syncs of each second, and for the trimming of replies in steps. */
static void end_counting(const char *what, struct cost before, struct cost most)
{
    struct cost after = total();

    printf("%s: %.2f syncs, %.2f keys\n", what, after.syncs - before.syncs,
           after.keys - before.keys);
    CU_ASSERT(after.syncs - before.syncs < most.syncs + 0.3);
    CU_ASSERT(after.keys - before.keys < most.keys + 0.5);
    CU_ASSERT(end());
}

static void test_cost_of_a_rename_between_targets(void)
{
    struct cost before = begin_counting(8, false);

    for (unsigned i = 0; i < COUNT; i++)
        CU_ASSERT_EQUAL(
            capstan_rename(client, counted[0][i].path, counted[1][i].path, 0),
            0);
    end_counting("rename", before, (struct cost){3, 14});
}

static void test_cost_of_an_rmdir(void)
{
    struct cost before = begin_counting(8, true);

    for (unsigned i = 0; i < COUNT; i++)
        CU_ASSERT_EQUAL(capstan_rmdir(client, counted[0][i].path), 0);
    end_counting("rmdir", before, (struct cost){8, 20});
}

static void test_cost_of_a_refused_rmdir(void)
{
    struct cost before = begin_counting(8, false);

    for (unsigned i = 0; i < COUNT; i++)
        CU_ASSERT_EQUAL(capstan_rmdir(client, "/a"), -ENOTEMPTY);
    end_counting("refused rmdir", before, (struct cost){0, 0});
}

static uint64_t free_bytes(void)
{
    uint64_t all, left = 0;

    CU_ASSERT_EQUAL(obj_space(sim.servers[0].target->objects, &all, &left), 0);
    return left;
}

static struct capstan_file *open_elsewhere(const char *path)
{
    struct capstan_file *file;

    CU_ASSERT_EQUAL_FATAL(capstan_file_open(sim.clients[1], path,
                                            CAPSTAN_OPEN_WRITE, NULL, &file),
                          0);
    return file;
}

static void write_and_close(struct capstan_file *file)
{
    size_t done;

    CU_ASSERT_EQUAL(capstan_file_write(file, 0, "x", 1, &done), 0);
    CU_ASSERT_EQUAL(capstan_file_close(&file), 0);
}

/* Data cost an orphan and a record of the ledger, which both come and go. */
static void test_cost_of_an_unlink(void)
{
    for (unsigned has_data = 0; has_data < 2; has_data++) {
        struct cost before = begin_counting(1, false);

        for (unsigned i = 0; has_data && i < COUNT; i++)
            write_and_close(open_elsewhere(counted[0][i].path));
        for (unsigned i = 0; i < COUNT; i++)
            CU_ASSERT_EQUAL(capstan_unlink(client, counted[0][i].path), 0);
        end_counting("unlink", before, (struct cost){0, has_data ? 9 : 5});
    }
}

/* The first write comes before the unlink, and a kill follows; or it comes just after. */
static void test_an_unlink_frees_the_first_write(void)
{
    for (unsigned is_late = 0; is_late < 2; is_late++) {
        struct capstan_file *file;
        uint64_t before;

        begin((struct sim_config){.seed = 1, .ntargets = 1});
        make_file("/file");
        sim_run(&sim, 15 * NS_PER_SEC);
        before = free_bytes();
        file = open_elsewhere("/file");
        if (!is_late)
            write_and_close(file);
        CU_ASSERT_EQUAL(capstan_unlink(client, "/file"), 0);
        if (is_late)
            write_and_close(file);
        CU_ASSERT(free_bytes() < before);
        if (!is_late)
            sim_kill(&sim, 0);
        sim_run(&sim, 15 * NS_PER_SEC);
        CU_ASSERT_EQUAL(free_bytes(), before);
        CU_ASSERT(end());
    }
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_cost_of_a_rename_between_targets),
        UNIT_TEST(test_cost_of_an_rmdir),
        UNIT_TEST(test_cost_of_a_refused_rmdir),
        UNIT_TEST(test_cost_of_an_unlink),
        UNIT_TEST(test_an_unlink_frees_the_first_write),
        UNIT_TEST(test_an_old_name_comes_back_without_its_inode),
        UNIT_TEST(test_an_exchanged_directory_keeps_its_next_parent),
        UNIT_TEST(test_chains_of_changes_survive_lost_power),
        UNIT_TEST(test_each_missing_sync_is_found),
    };

    return UNIT_MAIN("sim/name_syncs", tests);
}
