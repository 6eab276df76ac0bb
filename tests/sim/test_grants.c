/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Mounts that cache under grants are never stale.
 *
 * Two mounts and a program work on *counters*: sizes, owners, rights, attributes and names
 * that only ever go up, with one writer at a time. A read must not give less than any
 * client had seen or written when it began. Seeds differ in lost messages, stopped
 * listeners, kills, takeovers, timeouts, the sizes of the tables, and in whether the
 * program has a cache. Planted faults must be found.
 *
 *     test_grants [SEED [COUNT]]
 */
#include "client/grants/cache.h"
#include "server/mounts/grants.h"
#include "server/names/entry_leases.h"
#include "server/server.h"
#include "sim/mounts.h"

#include "tests/base/seed.h"

#include <capstan/cache.h>

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#define WORKERS 4u  /* 0 and 1 are one mount, 2 another, 3 the program */
#define LISTENER 4u /* and the next */
#define SETS 2u     /* of counters */
#define STEPS 250u
#define STRIPE 4096u
#define GROWTH 1500u /* bytes for each count of a size */
#define NAME_ROOM 16u
#define STRANGER 52000u
#define REMOVABLE 12u
#define SMALL_FILES 12u /* that are read before a counter's */
#define NEIGHBOURS 24u  /* whose lookups make a mount fetch attributes ahead */

enum kind {
    SIZE,
    OWNER,
    RIGHTS,
    BYTES,
    XATTR,
    MADE,
    REMOVED,
    MOVED_FILE,
    MOVED_DIR,
    KINDS
};

static const char *const kind_names[] = {
    "size", "owner",   "rights",     "bytes",          "attribute",
    "made", "removed", "moved file", "moved directory"};

static struct counter {
    enum kind kind;
    uint64_t dir, file;
    unsigned seen;        /* the highest value that any call has returned */
    bool is_taken;        /* by a writer; for good, if its call has failed */
    uint64_t lease_ns[2]; /* of each mount, on the directory's name */
    unsigned leased[2];   /* at this value */
    uint64_t version[WORKERS];
    unsigned at_version[WORKERS];
} counters[SETS * KINDS];

static enum fault {
    SOUND,
    NO_RECALL_OF_NAMES,
    NO_RECALL_OF_OBJECTS,
    NO_RECALL_OF_RIGHTS,
    NO_REVOKING,
    NO_OWN_CHANGES,
    NO_FORMER_LEASES,
    NO_LENT_LEASES,
    NO_RECALL_OF_ENTRIES,
    FAULTS
} fault;

static struct sim_cluster sim;
static unsigned grants_max, nwrong;
static uint64_t seed, nreads, ncached, nfetched;

bool __real_grants_may_change(struct grants *, uint64_t,
                              const struct rpc_request *);
bool __wrap_grants_may_change(struct grants *grants, uint64_t subject,
                              const struct rpc_request *request);
bool __wrap_grants_may_change(struct grants *grants, uint64_t subject,
                              const struct rpc_request *request)
{
    for (unsigned i = RIGHTS; fault == NO_RECALL_OF_RIGHTS && i < SETS * KINDS;
         i += KINDS)
        if (subject == counters[i].dir)
            subject ^= 2; /* as if a neighbour changed */
    return __real_grants_may_change(grants, subject, request) ||
           fault == NO_RECALL_OF_NAMES;
}

bool __real_grants_begin_write(struct grants *, uint64_t,
                               const struct rpc_request *);
bool __wrap_grants_begin_write(struct grants *grants, uint64_t ino,
                               const struct rpc_request *request);
bool __wrap_grants_begin_write(struct grants *grants, uint64_t ino,
                               const struct rpc_request *request)
{
    return fault == NO_RECALL_OF_OBJECTS ||
           __real_grants_begin_write(grants, ino, request);
}

struct grants *__real_grants_create(const struct grants_config *);
struct grants *__wrap_grants_create(const struct grants_config *config);
struct grants *__wrap_grants_create(const struct grants_config *config)
{
    struct grants_config ours = *config;

    ours.grants_max = grants_max;
    ours.has_former &= fault != NO_FORMER_LEASES;
    ours.is_audited = true;
    return __real_grants_create(&ours);
}

void __real_cache_revoke(struct capstan_grants *, uint16_t, uint64_t);
void __wrap_cache_revoke(struct capstan_grants *grants, uint16_t target,
                         uint64_t key);
void __wrap_cache_revoke(struct capstan_grants *grants, uint16_t target,
                         uint64_t key)
{
    if (fault != NO_REVOKING)
        __real_cache_revoke(grants, target, key);
}

void __real_cache_change(struct capstan_grants *, uint16_t,
                         const struct grant_change *, bool);
void __wrap_cache_change(struct capstan_grants *grants, uint16_t target,
                         const struct grant_change *change, bool is_data);
void __wrap_cache_change(struct capstan_grants *grants, uint16_t target,
                         const struct grant_change *change, bool is_data)
{
    if (fault != NO_OWN_CHANGES)
        __real_cache_change(grants, target, change, is_data);
}

void __real_entry_leases_add(struct entry_leases *, uint64_t, uint64_t,
                             unsigned);
void __wrap_entry_leases_add(struct entry_leases *leases, uint64_t key,
                             uint64_t holder, unsigned ms);
void __wrap_entry_leases_add(struct entry_leases *leases, uint64_t key,
                             uint64_t holder, unsigned ms)
{
    if (fault != NO_LENT_LEASES)
        __real_entry_leases_add(leases, key, holder, ms);
}

void __real_names_announce_entry(struct names *, const struct name *);
void __wrap_names_announce_entry(struct names *names, const struct name *name);

void __wrap_names_announce_entry(struct names *names, const struct name *name)
{
    if (fault != NO_RECALL_OF_ENTRIES)
        __real_names_announce_entry(names, name);
}

static void wrong(const struct counter *counter, const char *what,
                  unsigned value, unsigned least)
{
    if (nwrong++ == 0 && fault == SOUND)
        printf("FAIL: seed %llu: %s: %s: %u, after %u\n",
               (unsigned long long)seed, kind_names[counter->kind], what, value,
               least);
}

static const char *name_of_count(unsigned count, char name[NAME_ROOM])
{
    snprintf(name, NAME_ROOM, "n%u", count);
    return name;
}

static unsigned mount_of(unsigned worker)
{
    return worker / 2 + (worker == WORKERS - 1);
}

static int grow(struct capstan_session *session, uint64_t ino, unsigned value)
{
    struct capstan_file *file;
    size_t done;
    int rc = capstan_inode_open(
        session, ino, CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_NOSYNC, &file, NULL);

    if (rc != 0)
        return rc;
    rc = value % 3 == 0 ? capstan_file_truncate(file, (uint64_t)value * GROWTH)
                        : capstan_file_write(file, (uint64_t)value * GROWTH - 1,
                                             "x", 1, &done);
    capstan_file_close(&file);
    return rc;
}

static int store_value(struct capstan_session *session, uint64_t ino,
                       unsigned value)
{
    struct capstan_file *file;
    size_t done;
    int rc = capstan_inode_open(
        session, ino, CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_NOSYNC, &file, NULL);

    if (rc == 0) {
        rc = capstan_file_write(file, 0, &value, sizeof(value), &done);
        capstan_file_close(&file);
    }
    return rc;
}

static int write_counter(struct capstan_session *session,
                         const struct counter *counter, unsigned value)
{
    const struct capstan_change owner = {.valid = CAPSTAN_SET_UID,
                                         .uid = value};
    const struct capstan_change group = {.valid =
                                             CAPSTAN_SET_GID | CAPSTAN_SET_MODE,
                                         .gid = value,
                                         .mode = 0750};
    char name[NAME_ROOM], before[NAME_ROOM];

    name_of_count(value, name);
    name_of_count(value - 1, before);
    switch (counter->kind) {
    case SIZE:
        return grow(session, counter->file, value);
    case OWNER:
        return capstan_inode_setattr(session, counter->file, &owner, NULL);
    case RIGHTS:
        return capstan_inode_setattr(session, counter->dir, &group, NULL);
    case BYTES:
        return store_value(session, counter->file, value);
    case XATTR:
        return capstan_xattr_set(session, counter->file, "security.count",
                                 &value, sizeof(value), 0);
    case MADE:
        return value % 2
                   ? capstan_mkdir_at(session, counter->dir, name, 0755, NULL)
                   : capstan_link_at(session, counter->file, counter->dir, name,
                                     NULL);
    case REMOVED:
        return value % 2 ? capstan_rmdir_at(session, counter->dir, name)
                         : capstan_unlink_at(session, counter->dir, name);
    default:
        return capstan_rename_at(session, counter->dir, before, counter->dir,
                                 name, 0);
    }
}

static void see(struct counter *counter, unsigned value)
{
    if (value > counter->seen)
        counter->seen = value;
}

static void count_up(unsigned worker, struct counter *counter)
{
    unsigned value = counter->seen + 1;

    if (counter->is_taken || (counter->kind == REMOVED && value > REMOVABLE))
        return;
    counter->is_taken = true;
    if (write_counter(sim.clients[worker], counter, value) != 0)
        return;
    for (unsigned mount = 0; mount < 2; mount++)
        if (mount != mount_of(worker) && counter->leased[mount] < value &&
            sim.clock.now_ns < counter->lease_ns[mount])
            wrong(counter, "it was renamed under a lease", value,
                  counter->leased[mount]);
    see(counter, value);
    counter->is_taken = false;
}

static int look(unsigned worker, struct counter *counter, unsigned count)
{
    struct capstan_session *session = sim.clients[worker];
    unsigned mount = mount_of(worker);
    struct capstan_stat stat;
    char name[NAME_ROOM];
    int rc =
        capstan_lookup_at(session, counter->dir, name_of_count(count, name),
                          CAPSTAN_LOOKUP_QUICK, &stat);

    if (rc == 0 && counter->kind == MOVED_DIR && mount < 2 &&
        count >= counter->leased[mount]) {
        counter->leased[mount] = count;
        counter->lease_ns[mount] =
            sim.clock.now_ns + capstan_entry_lease_ns(session);
    }
    return rc;
}

/* An unchanged version must mean an unchanged size, once no write is under way. */
static int read_size(unsigned worker, struct counter *counter,
                     unsigned *value_out)
{
    bool was_idle = !counter->is_taken;
    unsigned least = counter->seen;
    struct capstan_file *file;
    struct capstan_stat stat;
    uint64_t version;
    int rc = capstan_inode_open(sim.clients[worker], counter->file,
                                CAPSTAN_OPEN_READ, &file, NULL);

    if (rc != 0)
        return rc;
    rc = capstan_file_version(file, &version, &stat);
    capstan_file_close(&file);
    if (rc != 0)
        return rc;
    *value_out = (unsigned)(stat.size / GROWTH);
    if (was_idle && version == counter->version[worker] &&
        least > counter->at_version[worker])
        wrong(counter, "its version has stayed", counter->at_version[worker],
              least);
    counter->version[worker] = version;
    counter->at_version[worker] = counter->seen + counter->is_taken;
    return 0;
}

static int count_entries(struct capstan_session *session, uint64_t ino,
                         unsigned *count_out)
{
    struct capstan_dirent entry;
    struct capstan_dir *dir;
    int rc = capstan_inode_dir_open(session, ino, &dir);

    if (rc != 0)
        return rc;
    capstan_dir_skip_sizes(dir);
    for (*count_out = 0; (rc = capstan_dir_read(dir, &entry)) == 0;)
        ++*count_out;
    capstan_dir_close(&dir);
    return rc == -ENOENT ? 0 : rc;
}

/* Look for the name that the next count makes or removes, and for that of this one. */
static int read_names(unsigned worker, struct counter *counter,
                      unsigned *value_inout)
{
    unsigned least = *value_inout;
    int done = counter->kind == REMOVED ? -ENOENT : 0, rc = done;

    if (least > 0 && counter->kind >= MOVED_FILE)
        rc = look(worker, counter, least - 1) == 0 ? -ENOENT : 0;
    else if (least > 0)
        rc = look(worker, counter, least);
    if (rc != done) {
        *value_inout = least - 1;
        return rc == -ENOENT ? 0 : rc;
    }
    if (counter->kind >= MOVED_FILE)
        look(worker, counter, least);
    if (counter->kind != REMOVED || least < REMOVABLE)
        *value_inout += look(worker, counter, least + 1) == done;
    return 0;
}

struct member {
    struct capstan_session *session;
    uint32_t group;
};

static void set_groups(void *ctx)
{
    const struct member *member = ctx;

    capstan_session_set_cred(member->session,
                             &(struct capstan_cred){.uid = STRANGER,
                                                    .gid = STRANGER,
                                                    .groups = &member->group,
                                                    .ngroups = 1});
}

static int look_as_member(struct member member, uint64_t dir)
{
    struct capstan_stat stat;
    int rc;

    capstan_session_set_cred(
        member.session,
        &(struct capstan_cred){.uid = STRANGER, .gid = STRANGER});
    capstan_session_defer_groups(member.session, set_groups, &member);
    rc = capstan_lookup_at(member.session, dir, "file", 0, &stat);
    capstan_session_set_cred(member.session, &(struct capstan_cred){.uid = 0});
    return rc;
}

/* The count is the only group that may search the directory. */
static int read_rights(struct capstan_session *session,
                       const struct counter *counter, unsigned *value_inout)
{
    unsigned least = *value_inout;
    int rc;

    if (session->answer == NULL) /* it may use old rights for a second */
        capstan_session_forget(session);
    if (least > 0 && look_as_member((struct member){session, least - 1},
                                    counter->dir) == 0) {
        *value_inout = least - 1;
        return 0;
    }
    rc = look_as_member((struct member){session, least}, counter->dir);
    if (rc == -EACCES && counter->seen == least && !counter->is_taken)
        wrong(counter, "a member is refused", least, least);
    *value_inout += rc == -EACCES;
    return rc == -EACCES ? 0 : rc;
}

/* Read a small file as a mount does. */
static int load_value(struct capstan_session *session, uint64_t ino,
                      unsigned *value_out)
{
    struct capstan_file *file;
    size_t done;
    int rc = capstan_inode_open(session, ino, CAPSTAN_OPEN_READ, &file, NULL);

    if (rc != 0)
        return rc;
    rc = capstan_inode_read_small(session, ino, value_out, sizeof(*value_out),
                                  &done);
    nfetched += rc == 0;
    if (rc == -EAGAIN)
        rc = capstan_file_read(file, 0, value_out, sizeof(*value_out), &done);
    capstan_file_close(&file);
    return rc;
}

/* The counter's file comes along with its neighbors, and is often read only later. */
static int read_bytes(struct capstan_session *session,
                      const struct counter *counter, unsigned *value_inout)
{
    struct capstan_stat stat;
    char name[NAME_ROOM];
    int rc;

    if (rng_below(&sim.rng, 3) == 0)
        return load_value(session, counter->file, value_inout);
    rc = capstan_inode_stat(session, counter->file, &stat);
    for (unsigned i = 0; rc == 0 && i < SMALL_FILES; i++)
        if (capstan_lookup_at(session, counter->dir, name_of_count(i, name), 0,
                              &stat) == 0)
            rc = load_value(session, stat.ino, &(unsigned){0});
    return rc;
}

static int read_counter(unsigned worker, struct counter *counter,
                        unsigned *value_inout)
{
    struct capstan_session *session = sim.clients[worker];
    struct capstan_stat stat = {0};
    size_t len;
    int rc;

    switch (counter->kind) {
    case SIZE:
        return read_size(worker, counter, value_inout);
    case OWNER:
        if (rng_below(&sim.rng, 4) == 0 &&
            capstan_inode_stat(session, counter->dir, &stat) == 0)
            count_entries(session, counter->dir, &(unsigned){0});
        for (unsigned i = 0; i < 4; i++)
            look(worker, counter, (unsigned)rng_below(&sim.rng, NEIGHBOURS));
        rc = capstan_lookup_at(session, counter->dir, "file", 0, &stat);
        *value_inout = stat.uid;
        return rc;
    case RIGHTS:
        return read_rights(session, counter, value_inout);
    case BYTES:
        return read_bytes(session, counter, value_inout);
    case XATTR:
        *value_inout = 0;
        rc = capstan_xattr_get(session, counter->file, "security.count",
                               value_inout, sizeof(*value_inout), &len);
        return rc == -ENODATA ? 0 : rc;
    default:
        if (counter->kind == MADE && rng_below(&sim.rng, 3) == 0)
            return count_entries(session, counter->dir, value_inout);
        return read_names(worker, counter, value_inout);
    }
}

static void check(unsigned worker, struct counter *counter)
{
    uint64_t started = sim.clients[worker]->started;
    unsigned least = counter->seen, value = least;

    if (read_counter(worker, counter, &value) != 0)
        return;
    if (value < least)
        wrong(counter, "a read is stale", value, least);
    see(counter, value);
    nreads++;
    ncached += sim.clients[worker]->started == started;
}

/* Changes are rare, for a key that was changed gets no grant for a while. */
static void work(struct capstan_session *session)
{
    unsigned worker = 0;

    while (sim.clients[worker] != session)
        worker++;
    for (unsigned step = 0; step < STEPS; step++) {
        struct counter *counter = &counters[rng_below(&sim.rng, SETS * KINDS)];

        /* Lost messages keep a rename between targets open: make many. */
        if (seed % 12 == 9)
            counter += MOVED_FILE - (int)counter->kind;
        if (rng_below(&sim.rng, worker < 2 && seed % 2 ? 6 : 40) == 0)
            count_up(worker, counter);
        for (unsigned i = 0; i < SETS * KINDS; i++)
            if (counters[i].is_taken || rng_below(&sim.rng, 4) == 0)
                check(worker, &counters[i]);
        sim_run(&sim, rng_below(&sim.rng, step % 8 ? NS_PER_MS : NS_PER_SEC));
        if (session->owns_grants && session->answer != NULL) {
            capstan_session_poll_recalls(session);
        } else if (session->owns_grants && step % 4 == 0) {
            capstan_session_forget(session);
            session->answer =
                session->grants->answer; /* as after many lookups */
        }
    }
    if (session->owns_grants)
        capstan_session_end_grants(session);
}

static uint64_t make(uint64_t dir, const char *name, enum capstan_type type)
{
    struct capstan_session *session = sim.clients[WORKERS - 1];
    struct capstan_stat stat;

    if ((type == CAPSTAN_DIRECTORY
             ? capstan_mkdir_at(session, dir, name, 0755, &stat)
             : capstan_mknod_at(session, dir, name, type, 0644, 0, &stat)) != 0)
        abort();
    return stat.ino;
}

static void make_counter(unsigned index)
{
    struct counter *counter = &counters[index];
    char name[NAME_ROOM];

    *counter = (struct counter){.kind = index % KINDS};
    counter->dir =
        make(CAPSTAN_ROOT, name_of_count(index, name), CAPSTAN_DIRECTORY);
    for (unsigned i = 0; counter->kind == OWNER && i < NEIGHBOURS; i++)
        make(counter->dir, name_of_count(i, name), CAPSTAN_FILE);
    if (counter->kind <= XATTR)
        counter->file = make(counter->dir, "file", CAPSTAN_FILE);
    for (unsigned i = 0; counter->kind == BYTES && i <= SMALL_FILES; i++)
        if (store_value(sim.clients[WORKERS - 1],
                        i == 0 ? counter->file
                               : make(counter->dir, name_of_count(i - 1, name),
                                      CAPSTAN_FILE),
                        0) != 0)
            abort();
    if (counter->kind == MADE)
        counter->file = counters[index - MADE + OWNER].file;
    for (unsigned i = 1; counter->kind == REMOVED && i <= REMOVABLE; i++)
        make(counter->dir, name_of_count(i, name),
             i % 2 ? CAPSTAN_DIRECTORY : CAPSTAN_FILE);
    if (counter->kind >= MOVED_FILE)
        make(counter->dir, "n0",
             counter->kind == MOVED_DIR ? CAPSTAN_DIRECTORY : CAPSTAN_FILE);
}

static void make_trouble(void)
{
    unsigned machine = (unsigned)rng_below(&sim.rng, sim.config.ntargets);

    switch (rng_below(&sim.rng, 6)) {
    case 0:
        program_stall(LISTENER + (unsigned)rng_below(&sim.rng, 2),
                      rng_below(&sim.rng, 3 * NS_PER_SEC));
        break;
    case 1:
        sim_kill(&sim, machine);
        for (unsigned i = 0; seed % 8 < 4 && i < sim.nservers; i++)
            if (sim.servers[i].target == NULL)
                sim.servers[i].restart_ns =
                    sim.clock.now_ns; /* within the leases */
        break;
    case 2:
        sim_freeze(&sim, machine, rng_below(&sim.rng, 4 * NS_PER_SEC));
        break;
    case 3:
        if (!sim_is_troubled(&sim))
            sim_cut_somehow(&sim, machine, rng_below(&sim.rng, 4 * NS_PER_SEC));
    }
}

static bool run_seed(void)
{
    bool is_rough = seed % 4 != 0;

    nwrong = 0;
    grants_max = seed % 5 == 0 ? 6 : 1000;
    sim_init(&sim,
             &(struct sim_config){
                 .seed = seed,
                 .ntargets = seed % 3 == 2 ? 3 : 1 + (unsigned)(seed / 3 % 4),
                 .ncopies = seed % 3 == 2 ? 2 : 1,
                 .nclients = WORKERS + 2,
                 .has_wrong_clocks = true,
                 .drop_percent = seed % 4 == 1 ? 1 : 0,
                 .duplicate_percent = is_rough ? 2 : 0,
                 .reorder_percent = is_rough ? 5 : 0,
                 .stripe_size = STRIPE});
    if (seed % 2 == 1) /* narrow directories */
        sim_make_narrow(&sim, true);
    mounts_add(&sim, 0, 2, LISTENER, seed % 7 == 0 ? 3000 : 1 << 20);
    mounts_add(&sim, 2, 1, LISTENER + 1, 1 << 20);
    if (fault == SOUND && seed % 5 < 3 &&
        capstan_session_fetch_ahead(sim.clients[WORKERS - 1], 1 << 20) != 0)
        abort();
    for (unsigned i = 0; i < SETS * KINDS; i++)
        make_counter(i);
    for (unsigned i = 0; i < WORKERS; i++) {
        capstan_session_set_timeout(sim.clients[i],
                                    seed % 8 == 3 ? 1500 : 600000);
        program_start(&sim, i, work);
    }
    for (unsigned i = 0; is_rough && i < 12; i++) {
        sim_run(&sim, rng_below(&sim.rng, 4 * NS_PER_SEC));
        make_trouble();
    }
    for (unsigned i = 0; i < WORKERS; i++)
        program_join(i);
    mounts_stop();
    sim_fini(&sim);
    if (mounts_free() > 0 && nwrong++ == 0 && fault == SOUND)
        printf("FAIL: seed %llu: a change has passed a grant\n",
               (unsigned long long)seed);
    return nwrong == 0;
}

/* Only the seeds with many renames can show an entry that is not recalled. */
static bool is_found(enum fault planted)
{
    unsigned step = planted == NO_RECALL_OF_ENTRIES ? 12 : 1;

    fault = planted;
    for (seed = step > 1 ? 9 : 1; seed <= 200 * step; seed += step)
        if (!run_seed()) {
            printf("fault %d is found by seed %llu\n", fault,
                   (unsigned long long)seed);
            return true;
        }
    printf("FAIL: fault %d is not found\n", fault);
    return false;
}

static bool restart_holds_changes(void)
{
    sim_run(&sim, 5 * NS_PER_SEC);
    sim_kill(&sim, 0);
    while (sim.servers[0].target == NULL)
        sim_run(&sim, NS_PER_MS);
    return grants_are_active(sim.servers[0].target->grants);
}

/* Only the restart after a mount's visit waits for a lease. */
static bool holds_only_after_mounts(void)
{
    struct capstan_stat stat;
    bool is_right;

    sim_init(&sim, &(struct sim_config){.seed = 1,
                                        .ntargets = 1,
                                        .nclients = 2,
                                        .stripe_size = STRIPE});
    is_right = !restart_holds_changes();
    is_right &= !restart_holds_changes();
    mounts_add(&sim, 0, 1, 1, 1 << 20);
    is_right &= capstan_stat(sim.clients[0], "/", &stat) == 0;
    sim_run(&sim, NS_PER_SEC);
    mounts_stop();
    is_right &= restart_holds_changes();
    is_right &= !restart_holds_changes();
    sim_fini(&sim);
    mounts_free();
    if (!is_right)
        puts(
            "FAIL: a restart holds changes without need, or not after a mount");
    return is_right;
}

/* A directory's home has its files too, whose numbers follow its own. */
static bool files_leave_rights_granted(void)
{
    const struct capstan_change mode = {.valid = CAPSTAN_SET_MODE,
                                        .mode = 0700};
    struct capstan_session *mount;
    uint64_t dir, started = 0;
    char name[NAME_ROOM];
    bool is_right = true;

    grants_max = 1000;
    sim_init(&sim, &(struct sim_config){.seed = 1,
                                        .ntargets = 1,
                                        .nclients = WORKERS,
                                        .stripe_size = STRIPE});
    mounts_add(&sim, 0, 1, 1, 1 << 20);
    mount = sim.clients[0];
    capstan_session_set_cred(
        mount, &(struct capstan_cred){.uid = STRANGER, .gid = STRANGER});
    dir = make(CAPSTAN_ROOT, "step", CAPSTAN_DIRECTORY);
    for (unsigned i = 0; i < 20; i++) {
        if (i == 5) /* the target knows the mount by now */
            started = mount->started;
        is_right &= capstan_inode_access(mount, dir, 1) == 0;
        is_right &=
            grow(sim.clients[WORKERS - 1],
                 make(dir, name_of_count(i, name), CAPSTAN_FILE), 1) == 0;
        sim_run(&sim, 10 * NS_PER_MS);
    }
    is_right &= mount->started == started;
    is_right &=
        capstan_inode_setattr(sim.clients[WORKERS - 1], dir, &mode, NULL) == 0;
    is_right &= capstan_inode_access(mount, dir, 1) == -EACCES;
    mounts_stop();
    sim_fini(&sim);
    mounts_free();
    if (!is_right)
        puts("FAIL: a directory's rights are asked for again, or are stale");
    return is_right;
}

static uint64_t count_recalls(void)
{
    uint64_t count = 0;

    for (unsigned i = 0; i < sim.nservers; i++)
        count += sim.servers[i].target->counters.value[COUNTER_recalls];
    return count;
}

/* Do as `ls -l` does. @return how many of the NEIGHBOURS give `rc`. */
static unsigned list_and_look(struct capstan_session *mount, uint64_t dir,
                              int rc)
{
    struct capstan_stat stat;
    char name[NAME_ROOM];
    unsigned count = 0, nlisted;

    if (rc != -ESTALE && (capstan_inode_stat(mount, dir, &stat) != 0 ||
                          count_entries(mount, dir, &nlisted) != 0 ||
                          nlisted != (rc == 0 ? NEIGHBOURS : 0)))
        return 0;
    for (unsigned i = 0; i < NEIGHBOURS; i++)
        count += capstan_lookup_at(mount, dir, name_of_count(i, name), 0,
                                   &stat) == rc;
    return count;
}

/* Listings bring attributes, and an rmdir recalls only others' grants of the inode. */
static bool trees_are_cheap(void)
{
    const struct capstan_cred checked = {.is_checked = true};
    struct capstan_session *mount, *other;
    uint64_t dirs[4], before = 0;
    char name[NAME_ROOM];
    bool is_right = true;

    grants_max = 1000;
    sim_init(&sim, &(struct sim_config){.seed = 1,
                                        .ntargets = 4,
                                        .nclients = WORKERS + 2,
                                        .delay_ns = 20000,
                                        .part_names = 128,
                                        .stripe_size = STRIPE});
    mounts_add(&sim, 0, 1, LISTENER, 1 << 20);
    mounts_add(&sim, 1, 1, LISTENER + 1, 1 << 20);
    capstan_session_set_cred(mount = sim.clients[0], &checked);
    capstan_session_set_cred(other = sim.clients[1], &checked);
    for (unsigned i = 0; i < 4; i++) {
        dirs[i] = make(CAPSTAN_ROOT, name_of_count(i, name), CAPSTAN_DIRECTORY);
        for (unsigned j = 0; j < NEIGHBOURS; j++)
            make(dirs[i], name_of_count(j, name), CAPSTAN_FILE);
    }
    for (unsigned i = 0; i < 5; i++) {
        sim_run(&sim, 100 * NS_PER_MS);
        before = i < 4 ? mount->started : before;
        is_right &= list_and_look(mount, dirs[i < 4 ? i : 3], 0) == NEIGHBOURS;
    }
    is_right &= mount->started - before == 1 + 2;
    for (unsigned i = 0; i < NEIGHBOURS; i++)
        is_right &=
            capstan_unlink_at(mount, dirs[3], name_of_count(i, name)) == 0;
    for (unsigned i = 0; i < 3; i++) {
        sim_run(&sim, NS_PER_SEC);
        is_right &= list_and_look(mount, dirs[3], -ENOENT) == NEIGHBOURS;
        is_right &= list_and_look(other, dirs[3], -ENOENT) == NEIGHBOURS;
    }
    capstan_session_expect_victim(mount, dirs[3]);
    is_right &= capstan_rmdir_at(mount, CAPSTAN_ROOT, "n3") == 0;
    is_right &= count_recalls() == 1;
    is_right &= list_and_look(mount, dirs[3], -ESTALE) == NEIGHBOURS;
    is_right &= list_and_look(other, dirs[3], -ESTALE) == NEIGHBOURS;
    mounts_stop();
    sim_fini(&sim);
    is_right &= mounts_free() == 0;
    if (!is_right)
        puts("FAIL: a tree costs more requests or recalls, or a removed "
             "directory lives");
    return is_right;
}

/* Look at a directory until the session's own cache answers. @return true if it does. */
static bool fill_own_cache(struct capstan_session *program, uint64_t dir)
{
    uint64_t before = 0;

    if (capstan_session_fetch_ahead(program, 1 << 20) != 0)
        abort();
    capstan_session_set_cred(program,
                             &(struct capstan_cred){.is_checked = true});
    for (unsigned i = 0; i < 5; i++) {
        before = program->started;
        if (list_and_look(program, dir, 0) != NEIGHBOURS)
            return false;
    }
    return program->started == before;
}

static uint64_t token_of(const struct capstan_session *session, uint64_t dir)
{
    return cache_target(session->grants, cli_home(session, dir))->token;
}

/* A change waits for no program that has ended. The next program takes the place of an
 * idle one, but not that of an idle mount. */
static bool programs_leave_nothing_behind(void)
{
    const struct capstan_change mode = {.valid = CAPSTAN_SET_MODE,
                                        .mode = 0711};
    struct capstan_session *mount, *idle, *ended;
    uint64_t dir, began_ns, tokens[2];
    char name[NAME_ROOM];
    bool is_right;

    grants_max = 1000;
    sim_init(&sim, &(struct sim_config){.seed = 1,
                                        .ntargets = 1,
                                        .nclients = WORKERS + 1,
                                        .stripe_size = STRIPE});
    mounts_add(&sim, 0, 1, LISTENER, 1 << 20);
    mount = sim.clients[0];
    dir = make(CAPSTAN_ROOT, "files", CAPSTAN_DIRECTORY);
    for (unsigned i = 0; i < NEIGHBOURS; i++)
        make(dir, name_of_count(i, name), CAPSTAN_FILE);
    is_right = list_and_look(mount, dir, 0) == NEIGHBOURS;
    sim_run(&sim, 3 * NS_PER_SEC);
    is_right &= fill_own_cache(idle = sim.clients[1], dir);
    tokens[0] = token_of(mount, dir);
    tokens[1] = token_of(idle, dir);
    sim_run(&sim, 3 * NS_PER_SEC);
    is_right &= fill_own_cache(ended = sim.clients[2], dir);
    capstan_session_end_grants(ended);
    began_ns = sim.clock.now_ns;
    is_right &=
        capstan_inode_setattr(sim.clients[WORKERS - 1], dir, &mode, NULL) == 0;
    is_right &=
        sim.clock.now_ns - began_ns < NS_PER_SEC / 4 && count_recalls() == 0;
    is_right &= list_and_look(mount, dir, 0) == NEIGHBOURS;
    is_right &= list_and_look(idle, dir, 0) == NEIGHBOURS;
    sim_run(&sim, NS_PER_SEC);
    is_right &=
        token_of(mount, dir) == tokens[0] && token_of(idle, dir) != tokens[1];
    mounts_stop();
    sim_fini(&sim);
    is_right &= mounts_free() == 0;
    if (!is_right)
        puts("FAIL: a program caches nothing, delays a change, or keeps its "
             "place");
    return is_right;
}

#define HARD_FILES 256u /* of each mount */

static void hard_name(unsigned creator, unsigned i, char name[NAME_ROOM])
{
    snprintf(name, NAME_ROOM, "f%u.%u", creator, i);
}

static bool create_small(struct capstan_session *session, uint64_t dir,
                         const char *name, uint64_t *ino_out)
{
    struct capstan_file *file;
    bool is_synced;

    if (capstan_create_at(session, dir, name,
                          CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_NOSYNC, NULL, &file,
                          NULL) != 0)
        return false;
    *ino_out = capstan_file_ino(file);
    return capstan_file_write_first(file, "four", 4, &is_synced) == 0 &&
           is_synced && capstan_file_close(&file) == 0;
}

/* As mdtest-hard: two mounts fill a directory, then read and remove each other's files. */
static bool shared_directory_is_cheap(void)
{
    const struct capstan_cred checked = {.is_checked = true};
    uint64_t dir, inos[2], started, lookups = 0;
    struct capstan_stat stat;
    char name[NAME_ROOM];
    bool is_right = true;

    grants_max = 1000;
    sim_init(&sim, &(struct sim_config){.seed = 1,
                                        .ntargets = 1,
                                        .nclients = WORKERS + 2,
                                        .delay_ns = 20000,
                                        .stripe_size = STRIPE});
    dir = make(CAPSTAN_ROOT, "hard", CAPSTAN_DIRECTORY);
    for (unsigned m = 0; m < 2; m++) {
        mounts_add(&sim, m, 1, LISTENER + m, 1 << 20);
        capstan_session_set_cred(sim.clients[m], &checked);
    }
    for (unsigned i = 0; i < 2 * HARD_FILES; i++) {
        hard_name(i % 2, i / 2, name);
        is_right &= create_small(sim.clients[i % 2], dir, name, &inos[i % 2]);
        is_right &= i == 0 || grant_key(inos[0]) != grant_key(inos[1]);
    }
    sim_run(&sim, 3 * NS_PER_SEC);
    started = sim.clients[0]->started;
    for (unsigned i = 0; i < HARD_FILES; i++) {
        hard_name(1, i, name);
        is_right &=
            capstan_lookup_at(sim.clients[0], dir, name, 0, &stat) == 0 &&
            load_value(sim.clients[0], stat.ino, &(unsigned){0}) == 0;
    }
    /* Pages come once a quarter of a group has been looked up. */
    is_right &=
        sim.clients[0]->started - started < GRANT_GROUP / 4 + HARD_FILES / 8;
    for (unsigned i = 0; i < 2 * HARD_FILES; i++) {
        struct capstan_session *mount = sim.clients[i % 2];

        hard_name(1 - i % 2, i / 2, name);
        started = mount->started;
        is_right &= capstan_lookup_at(mount, dir, name, 0, &stat) == 0;
        lookups += mount->started - started;
        is_right &= capstan_unlink_at(mount, dir, name) == 0;
    }
    is_right &= lookups < HARD_FILES / 8;
    mounts_stop();
    sim_fini(&sim);
    is_right &= mounts_free() == 0;
    if (!is_right)
        printf(
            "FAIL: a shared directory is dear: %llu lookups for its removal\n",
            (unsigned long long)lookups);
    return is_right;
}

int main(int argc, char **argv)
{
    uint64_t first = argc > 1 ? strtoull(argv[1], NULL, 10) : unit_seed();
    uint64_t count = getenv("CAPSTAN_TEST_SHORT") != NULL ? 16 : 240;
    bool is_right = true;

    if (argc > 2)
        count = strtoull(argv[2], NULL, 10);
    printf("%llu seeds from %llu\n", (unsigned long long)count,
           (unsigned long long)first);
    for (seed = first; seed < first + count; seed++)
        is_right &= run_seed();
    printf("%llu of %llu reads came from a cache\n",
           (unsigned long long)ncached, (unsigned long long)nreads);
    if (argc > 1)
        return !is_right;
    is_right &= holds_only_after_mounts();
    is_right &= files_leave_rights_granted();
    is_right &= trees_are_cheap();
    is_right &= programs_leave_nothing_behind();
    is_right &= shared_directory_is_cheap();
    for (enum fault planted = SOUND + 1; planted < FAULTS; planted++)
        is_right &= is_found(planted);
    return !is_right || ncached < nreads / 10 || nfetched == 0;
}
