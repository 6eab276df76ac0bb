/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Directories that split lose no name, double none, and are never stale.
 *
 * Three workers, one of them a mount, change names of their own in two directories. Each
 * also looks up and lists all names. A name that nobody changed during such a read must
 * be as the model has it. Seeds differ in targets, lost messages, kills, takeovers, lost power
 * and the trash. Planted faults must be found.
 *
 *     test_splits [SEED [COUNT]]
 */
#include "base/err.h"
#include "client/session/call.h"
#include "server/names/entry_leases.h"
#include "server/names/task.h"
#include "sim/audit.h"
#include "sim/mounts.h"
#include "tests/base/seed.h"

#include <capstan/mount.h>
#include <capstan/trash.h>

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define WORKERS 3u /* worker 0 is the mount */
#define LISTENER 4u
#define MAIN 5u
#define DIRS 2u
#define NAMES 72u /* of each directory; name n is worker n % WORKERS's */
#define STEPS 120u
#define NAME_ROOM 256u

static struct name_model {
    uint64_t ino; /* 0: there is no such name */
    enum capstan_type type;
    unsigned changes;  /* odd while one is under way */
    uint64_t lease_ns; /* of the mount, on this entry */
    uint64_t removed;  /* the inode of its last removal */
} names[DIRS][NAMES];

static enum fault {
    SOUND,
    CHANGES_WHILE_MOVING,
    NO_RECOVERY,
    NO_RECALL,
    NO_LEASES,
    NO_SYNC,
    NO_CHILDREN,
    FAULTS
} fault;

static struct sim_cluster sim;
static uint64_t seed, dirs[DIRS], nsplits;
static unsigned nwrong, nlosses, nworking, ndamages;
static bool loses_power, has_trash;

int __real_own_part_check(const struct srv_target *, struct names *,
                          const struct proto_spot *, struct own_part *);
int __wrap_own_part_check(const struct srv_target *target, struct names *store,
                          const struct proto_spot *spot, struct own_part *own);

int __wrap_own_part_check(const struct srv_target *target, struct names *store,
                          const struct proto_spot *spot, struct own_part *own)
{
    int rc = __real_own_part_check(target, store, spot, own);

    return rc == -ERR_BUSY && fault == CHANGES_WHILE_MOVING ? 0 : rc;
}

int __real_own_part_get(const struct srv_target *, struct names *, uint64_t,
                        struct own_part *);
int __wrap_own_part_get(const struct srv_target *target, struct names *store,
                        uint64_t dir, struct own_part *own);

/* A damaged state, in which the part's own child is pending too, only delays a split. */
int __wrap_own_part_get(const struct srv_target *target, struct names *store,
                        uint64_t dir, struct own_part *own)
{
    int rc = __real_own_part_get(target, store, dir, own);

    if (rc == 0 && own->state.pending != 0 && ndamages > 0) {
        own->state.pending = UINT8_MAX;
        ndamages--;
    }
    return rc;
}

void __real_splits_recover(struct srv_target *);
void __wrap_splits_recover(struct srv_target *target);

void __wrap_splits_recover(struct srv_target *target)
{
    if (fault != NO_RECOVERY)
        __real_splits_recover(target);
}

void __real_names_announce_file(struct names *, uint64_t, enum inode_type);
void __wrap_names_announce_file(struct names *store, uint64_t ino,
                                enum inode_type type);

void __wrap_names_announce_file(struct names *store, uint64_t ino,
                                enum inode_type type)
{
    if (fault != NO_RECALL)
        __real_names_announce_file(store, ino, type);
}

void __real_entry_leases_tell(struct entry_leases *, const struct name *,
                              struct proto_moved *);
void __wrap_entry_leases_tell(struct entry_leases *leases,
                              const struct name *name,
                              struct proto_moved *entry);

void __wrap_entry_leases_tell(struct entry_leases *leases,
                              const struct name *name,
                              struct proto_moved *entry)
{
    if (fault != NO_LEASES)
        __real_entry_leases_tell(leases, name, entry);
}

void __real_names_task_submit(struct srv_target *, struct rpc_request *,
                              const struct names_plan *);
void __wrap_names_task_submit(struct srv_target *target,
                              struct rpc_request *request,
                              const struct names_plan *plan);

void __wrap_names_task_submit(struct srv_target *target,
                              struct rpc_request *request,
                              const struct names_plan *plan)
{
    struct names_plan ours = *plan;

    nsplits += request->opcode == PROTO_OP_part_put;
    ours.wants_sync &= fault != NO_SYNC || request->opcode != PROTO_OP_part_put;
    __real_names_task_submit(target, request, &ours);
}

void __real_part_set_add_children(struct part_set *, unsigned, unsigned,
                                  unsigned);
void __wrap_part_set_add_children(struct part_set *set, unsigned nslots,
                                  unsigned slot, unsigned depth);

void __wrap_part_set_add_children(struct part_set *set, unsigned nslots,
                                  unsigned slot, unsigned depth)
{
    if (fault != NO_CHILDREN)
        __real_part_set_add_children(set, nslots, slot, depth);
}

static bool expect(bool is_right, const char *what, long detail)
{
    if (!is_right && nwrong++ == 0 && fault == SOUND)
        printf("FAIL: seed %llu: %s (%ld)\n", (unsigned long long)seed, what,
               detail);
    return is_right;
}

static unsigned draw(unsigned below)
{
    return (unsigned)rng_below(&sim.rng, below);
}

/* Some seeds have long names, so that a part takes several pages. */
static const char *text_of(unsigned n, char text[NAME_ROOM])
{
    snprintf(text, NAME_ROOM, "%0*u", seed % 6 == 5 ? 250 : 2, n);
    return text;
}

static int look(struct capstan_session *session, unsigned dir, unsigned n,
                struct capstan_stat *stat)
{
    char text[NAME_ROOM];
    int rc = capstan_lookup_at(session, dirs[dir], text_of(n, text),
                               CAPSTAN_LOOKUP_QUICK, stat);

    if (rc == -ENOENT)
        stat->ino = 0;
    return rc == -ENOENT ? 0 : rc;
}

static bool is_steady(const struct name_model *name, unsigned changes)
{
    return changes % 2 == 0 && name->changes == changes;
}

static void check_name(unsigned worker, unsigned dir, unsigned n)
{
    struct name_model *name = &names[dir][n];
    unsigned changes = name->changes;
    struct capstan_stat stat;
    int rc = look(sim.clients[worker], dir, n, &stat);

    if (!expect(rc == 0, "a lookup fails", rc) || !is_steady(name, changes))
        return;
    expect(stat.ino == name->ino, "a lookup is stale", n);
    if (worker == 0 && stat.ino != 0 && stat.type != CAPSTAN_FILE)
        name->lease_ns =
            sim.clock.now_ns + capstan_entry_lease_ns(sim.clients[0]);
}

/* A listing pauses now and then, and goes on from its cookie as a mount's does. */
static int list(struct capstan_session *session, unsigned dir,
                unsigned seen[NAMES], uint64_t inos[NAMES])
{
    struct capstan_dirent entry;
    struct capstan_dir *listing;
    int rc = capstan_inode_dir_open(session, dirs[dir], &listing);

    if (rc != 0)
        return rc;
    if (draw(2))
        capstan_dir_skip_sizes(listing);
    while ((rc = capstan_dir_read(listing, &entry)) == 0) {
        unsigned n = (unsigned)strtoul(entry.name, NULL, 10);

        seen[n]++;
        inos[n] = entry.stat.ino;
        if (draw(8) == 0) {
            sim_run(&sim, draw(4) * NS_PER_MS);
            capstan_dir_seek(listing, entry.cookie);
        }
    }
    capstan_dir_close(&listing);
    return rc == -ENOENT ? 0 : rc;
}

static void check_listing(struct capstan_session *session, unsigned dir)
{
    unsigned changes[NAMES], seen[NAMES] = {0};
    uint64_t inos[NAMES] = {0};
    int rc;

    for (unsigned n = 0; n < NAMES; n++)
        changes[n] = names[dir][n].changes;
    rc = list(session, dir, seen, inos);
    for (unsigned n = 0; expect(rc == 0, "a listing fails", rc) && n < NAMES;
         n++)
        expect(seen[n] <= 1 && (!is_steady(&names[dir][n], changes[n]) ||
                                inos[n] == names[dir][n].ino),
               "a listing has a name wrong, or twice", n);
}

/* Make a change durable. If power was lost before that, believe the servers. */
static void settle(struct capstan_session *session, unsigned dir, unsigned n,
                   unsigned losses)
{
    struct capstan_stat stat;

    while (loses_power && nwrong == 0) {
        expect(capstan_sync_names(session, dirs[dir]) == 0, "a sync fails", n);
        if (losses == nlosses)
            break;
        losses = nlosses;
        expect(look(session, dir, n, &stat) == 0, "a lookup fails", n);
        names[dir][n].ino = stat.ino;
        names[dir][n].type = stat.type;
    }
    names[dir][n].lease_ns = 0;
    names[dir][n].changes++;
}

static int make_name(struct capstan_session *session, unsigned dir, unsigned n)
{
    struct capstan_stat stat = {0};
    unsigned kind = draw(4);
    char text[NAME_ROOM];
    int rc;

    text_of(n, text);
    rc = kind == 0 ? capstan_mkdir_at(session, dirs[dir], text, 0755, &stat)
         : kind == 1
             ? capstan_symlink_at(session, "there", dirs[dir], text, &stat)
             : capstan_mknod_at(session, dirs[dir], text, CAPSTAN_FILE, 0644, 0,
                                &stat);
    names[dir][n].ino = stat.ino;
    names[dir][n].type = stat.type;
    return rc;
}

static int remove_name(struct capstan_session *session, unsigned dir,
                       unsigned n)
{
    struct name_model *name = &names[dir][n];
    char text[NAME_ROOM];

    name->removed = name->ino;
    name->ino = 0;
    return (name->type == CAPSTAN_DIRECTORY
                ? capstan_rmdir_at
                : capstan_unlink_at)(session, dirs[dir], text_of(n, text));
}

static int rename_name(unsigned worker, unsigned dir, unsigned n)
{
    unsigned to_dir = draw(DIRS), to = draw(NAMES / WORKERS) * WORKERS + worker;
    struct name_model *from = &names[dir][n], *name = &names[to_dir][to];
    char texts[2][NAME_ROOM];
    unsigned losses = nlosses;
    int rc;

    if (name->ino != 0)
        return 0;
    name->changes++;
    rc = capstan_rename_at(sim.clients[worker], dirs[dir], text_of(n, texts[0]),
                           dirs[to_dir], text_of(to, texts[1]), 0);
    expect(worker == 0 || sim.clock.now_ns >= from->lease_ns,
           "a name was renamed under a lease", n);
    name->ino = from->ino;
    name->type = from->type;
    from->ino = 0;
    settle(sim.clients[worker], to_dir, to, losses);
    return rc;
}

static void change(unsigned worker, unsigned dir, unsigned n)
{
    struct capstan_session *session = sim.clients[worker];
    unsigned losses = nlosses;
    int rc;

    names[dir][n].changes++;
    rc = names[dir][n].ino == 0 ? make_name(session, dir, n)
         : draw(3) == 0         ? remove_name(session, dir, n)
                                : rename_name(worker, dir, n);
    expect(rc == 0 || losses != nlosses, "a change fails", rc);
    settle(session, dir, n, losses);
}

/* Fill a directory until it splits, and remove it while that may be under way. */
static void use_scratch(struct capstan_session *session, unsigned worker)
{
    unsigned count = 1 + draw(20);
    char name[NAME_ROOM], text[NAME_ROOM];
    struct capstan_stat dir, now;
    int rc;

    snprintf(name, sizeof(name), "scratch%u", worker);
    rc = capstan_mkdir_at(session, CAPSTAN_ROOT, name, 0755, &dir);
    for (unsigned i = 0; rc == 0 && i < count; i++)
        rc = capstan_mkdir_at(session, dir.ino, text_of(i, text), 0755, NULL);
    if (rc == 0 && (rc = capstan_inode_stat(session, dir.ino, &now)) == 0)
        expect(now.nlink == 2 + count, "a directory counts wrong", now.nlink);
    for (unsigned i = 0; rc == 0 && i < count; i++) {
        if (i + 1 == count)
            expect(capstan_rmdir_at(session, CAPSTAN_ROOT, name) == -ENOTEMPTY,
                   "a directory with a name is removed", i);
        rc = capstan_rmdir_at(session, dir.ino, text_of(i, text));
    }
    if (rc == 0)
        rc = capstan_rmdir_at(session, CAPSTAN_ROOT, name);
    expect(rc == 0, "a scratch directory fails", rc);
}

static void work(struct capstan_session *session)
{
    unsigned worker = 0;

    while (sim.clients[worker] != session)
        worker++;
    for (unsigned step = 0; step < STEPS && nwrong == 0; step++) {
        unsigned kind = draw(20);

        if (kind == 0 && !loses_power)
            use_scratch(session, worker);
        else if (kind < 3)
            check_listing(session, draw(DIRS));
        else if (kind < (worker == 0 ? 8 : 16))
            change(worker, draw(DIRS),
                   draw(NAMES / WORKERS) * WORKERS + worker);
        for (unsigned i = 0; i < (worker == 0 ? 24 : 3); i++)
            check_name(worker, draw(DIRS), draw(NAMES));
        sim_run(&sim, draw(step % 8 ? 2 : 600) * NS_PER_MS);
    }
    nworking--;
}

static void make_trouble(unsigned machine)
{
    unsigned kind = draw(4);

    if (kind < 2 && loses_power) {
        nlosses++;
        sim_power_loss(&sim, machine);
    } else if (kind < 2) {
        sim_kill(&sim, machine);
    } else if (kind == 2) {
        sim_freeze(&sim, machine, draw(2000) * NS_PER_MS);
    } else if (!sim_is_troubled(&sim)) {
        sim_cut_somehow(&sim, machine, draw(2000) * NS_PER_MS);
    }
}

/* Most trouble comes while a split is under way. */
static void trouble_until_done(void)
{
    for (unsigned count = 0; nworking > 0 && count < 12;) {
        uint64_t before = nsplits;

        sim_run(&sim, draw(400) * NS_PER_US + 1);
        if (nsplits != before ? draw(4) == 0 : draw(20000) == 0) {
            sim_run(&sim, draw(600) * NS_PER_US);
            make_trouble(draw(sim.config.ntargets));
            count++;
        }
    }
}

/* The first version of each name is its newest. */
static bool see_version(void *ctx, const struct capstan_trash_entry *entry)
{
    uint64_t *newest = ctx;
    unsigned n = (unsigned)strtoul(strrchr(entry->path, '/') + 1, NULL, 10);

    if (newest[n] == 0)
        newest[n] = entry->ino;
    return true;
}

static void check_trash(void)
{
    uint64_t newest[NAMES] = {0};
    const struct capstan_trash_options options = {
        .action = CAPSTAN_TRASH_LIST, .each = see_version, .ctx = newest};
    int rc = capstan_trash_walk(sim.clients[MAIN], "/0", &options);

    for (unsigned n = 0; expect(rc == 0, "the trash fails", rc) && n < NAMES;
         n++)
        expect(newest[n] == names[0][n].removed,
               "the trash lacks a last version", n);
}

static void begin_seed(void)
{
    static const unsigned counts[] = {2, 3, 5, 8, 11, 16, 4};
    bool is_rough = seed % 4 != 0;
    struct capstan_stat stat;

    memset(names, 0, sizeof(names));
    nwrong = nlosses = 0;
    ndamages = seed % 11 == 4;
    loses_power = seed % 4 == 3;
    has_trash = seed % 4 == 2 || seed % 8 == 0;
    sim_init(&sim, &(struct sim_config){
                       .seed = seed,
                       .ntargets = counts[seed % 7],
                       .ncopies = seed % 3 == 2 && seed % 7 != 0 ? 2 : 1,
                       .nclients = MAIN + 1,
                       .timeout_ms = 120000,
                       .has_wrong_clocks = true,
                       .part_names = seed % 6 == 5 ? NAMES * 2 / 3 : 0,
                       .drop_percent = seed % 4 == 1,
                       .duplicate_percent = is_rough ? 2 : 0,
                       .reorder_percent = is_rough ? 5 : 0,
                       .stripe_size = 4096});
    mounts_add(&sim, 0, 1, LISTENER, 1 << 20);
    if (has_trash && capstan_trash_set(sim.clients[MAIN], 86400) != 0)
        abort();
    for (unsigned i = 0; i < DIRS; i++) {
        if (capstan_mkdir_at(sim.clients[MAIN], CAPSTAN_ROOT, i ? "1" : "0",
                             0755, &stat) != 0 ||
            capstan_sync_names(sim.clients[MAIN], stat.ino) != 0)
            abort();
        dirs[i] = stat.ino;
    }
    sim_run(&sim, 2 * NS_PER_SEC);
}

static bool run_seed(void)
{
    char text[AUDIT_TEXT_MAX];

    begin_seed();
    for (nworking = 0; nworking < WORKERS; nworking++)
        program_start(&sim, nworking, work);
    if (seed % 4 != 0)
        trouble_until_done();
    for (unsigned i = 0; i < WORKERS; i++)
        program_join(i);
    for (unsigned i = 0; i < DIRS && nwrong == 0; i++)
        check_listing(sim.clients[MAIN], i);
    if (has_trash && nwrong == 0)
        check_trash();
    mounts_stop();
    sim_run(&sim, 40 * NS_PER_SEC);
    if (!has_trash)
        expect(audit_names(&sim, text), text, 0);
    sim_fini(&sim);
    expect(mounts_free() == 0, "a change has passed a grant", 0);
    return nwrong == 0;
}

static bool is_found(enum fault planted)
{
    fault = planted;
    for (seed = 1; seed <= 300; seed++)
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
    uint64_t first = argc > 1 ? strtoull(argv[1], NULL, 10) : unit_seed();
    bool is_short = getenv("CAPSTAN_TEST_SHORT") != NULL, is_right = true;
    uint64_t count = argc > 2   ? strtoull(argv[2], NULL, 10)
                     : is_short ? 24
                                : 1000;

    printf("%llu seeds from %llu\n", (unsigned long long)count,
           (unsigned long long)first);
    for (seed = first; seed < first + count; seed++)
        is_right &= run_seed();
    printf("%llu pages have moved\n", (unsigned long long)nsplits);
    for (enum fault planted = SOUND + 1; argc == 1 && planted < FAULTS;
         planted++)
        is_right &= is_found(planted);
    return !is_right || (count > 1 && nsplits == 0);
}
