/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Objects disappear from the devices of a simulated cluster, with their checksums,
 * between writes, syncs, truncations, seals and removals. Servers are killed and
 * lose power, also in the middle of a call.
 *
 * The checker knows what was acknowledged and what was synced. A file that has
 * lost synced bytes on all copies must give EIO, and fsck and scrub must name it.
 * No other file may give an error, or other bytes than it was given.
 *
 *     test_ledger [SEED [COUNT]]    seeds SEED .. SEED + COUNT - 1; without
 *                                   arguments, planted faults are searched too
 */
#include "sim/sim_cluster.h"
#include "tests/base/unit.h"

#include "base/log.h"
#include "base/number.h"
#include "capstan/check.h"
#include "capstan/cluster.h"
#include "capstan/error.h"
#include "capstan/file.h"
#include "capstan/namespace.h"
#include "capstan/tier.h"
#include "client/files/file.h"
#include "meta/names_ledger.h"

#include <stdio.h>
#include <string.h>

constexpr unsigned FILES = 3;
constexpr unsigned STEPS = 100;
constexpr unsigned COLUMNS_MAX = 4;
constexpr uint32_t STRIPE = 8192;
constexpr size_t BYTES_MAX = 10 * STRIPE;
constexpr uint64_t RECORD_NS = 2 * NS_PER_SEC; /* until a record is durable */
constexpr uint64_t PLANTED_SEEDS = 30;

static enum fault {
    SOUND,
    NO_RECORDS, /* the ledger finds none */
    NO_JOURNAL, /* a kill loses the last ones */
    NO_FALL,    /* a truncation to 0 and a removal leave them */
    FAULTS
} fault;

#define WRAP(name) typeof(name) __real_##name, __wrap_##name
WRAP(names_ledger_get);
WRAP(names_journal_add);
WRAP(names_ledger_del);

int __wrap_names_ledger_get(struct names *names, uint64_t ino,
                            uint64_t *size_out)
{
    return fault == NO_RECORDS ? -ENOENT
                               : __real_names_ledger_get(names, ino, size_out);
}

void __wrap_names_journal_add(const struct names_journal *journal,
                              uint64_t number, uint64_t ino, uint64_t size)
{
    if (fault != NO_JOURNAL)
        __real_names_journal_add(journal, number, ino, size);
}

int __wrap_names_ledger_del(struct names *names, uint64_t ino)
{
    return fault == NO_FALL ? 0 : __real_names_ledger_del(names, ino);
}

struct model {
    char path[16];
    struct capstan_file *file;
    uint64_t size;
    uint64_t written[COLUMNS_MAX]; /* each object has at least so many bytes */
    uint64_t synced[COLUMNS_MAX];  /* of them */
    uint64_t watched[COLUMNS_MAX]; /* of those: their loss must be noticed */
    uint64_t synced_ns;
    bool is_changed; /* since the last sync */
    bool is_unsure;  /* power was lost since such a change */
    bool is_sealed;
    bool is_hurt; /* one of two copies has lost an object */
    uint8_t bytes[BYTES_MAX];
};

static struct world {
    struct sim_cluster sim;
    struct rng rng;
    struct model files[FILES];
    unsigned nnames;
    unsigned fault_in; /* turns of servers until a crash; 0: none comes */
    bool has_crashed;
    unsigned nlosses;
    char verdict[256]; /* the first thing that was wrong */
    uint8_t buffer[BYTES_MAX];
} w;

static void expect(const struct model *model, const char *what, long long got,
                   long long wanted)
{
    if (got != wanted && w.verdict[0] == '\0')
        snprintf(w.verdict, sizeof(w.verdict), "%s: %s: got %lld, not %lld",
                 model->path, what, got, wanted);
}

static uint64_t draw(uint64_t below)
{
    return rng_below(&w.rng, below);
}

static bool has_copies(void)
{
    return w.sim.config.ncopies > 1;
}

static void reopen(struct model *model, unsigned flags)
{
    capstan_file_close(&model->file);
    flags |= CAPSTAN_OPEN_READ | (model->is_sealed ? 0 : CAPSTAN_OPEN_WRITE);
    expect(model, "open",
           capstan_file_open(w.sim.clients[0], model->path, flags, nullptr,
                             &model->file),
           0);
}

/* Read a file as a new program does. @return its size, or an error. */
static int64_t read_anew(const struct model *model)
{
    struct capstan_file *file = nullptr;
    size_t done = 0;
    int rc = capstan_file_open(w.sim.clients[1], model->path, CAPSTAN_OPEN_READ,
                               nullptr, &file);

    if (rc == 0)
        rc = capstan_file_read(file, 0, w.buffer, BYTES_MAX, &done);
    capstan_file_close(&file);
    return rc != 0 ? -capstan_errno(rc) : (int64_t)done;
}

/* After a loss of power, unsynced bytes are whatever is left of them. */
static void check_file(struct model *model)
{
    int64_t size = read_anew(model);

    if (model->is_unsure && size >= 0) {
        model->size = (uint64_t)size;
        memset(model->bytes, 0, BYTES_MAX);
        memcpy(model->bytes, w.buffer, model->size);
        memcpy(model->written, model->synced, sizeof(model->written));
        model->is_unsure = false;
        reopen(model, 0);
    }
    expect(model, "read", size, (long long)model->size);
    expect(model, "bytes", memcmp(w.buffer, model->bytes, model->size), 0);
}

/*
 * Crashes.
 */

/* A loss of power and a takeover may take the last records. The scan then knows
 * only that there was an object. */
static void forget_last_records(void)
{
    for (struct model *model = w.files; model < w.files + FILES; model++)
        for (unsigned i = 0; i < COLUMNS_MAX; i++)
            if (w.sim.clock.now_ns < model->synced_ns + RECORD_NS)
                model->watched[i] = least(model->watched[i], 1);
}

static void crash(unsigned machine)
{
    bool loses_power = rng_chance(&w.rng, 50);

    w.has_crashed = true;
    if (loses_power || has_copies())
        forget_last_records();
    if (!loses_power) {
        sim_kill(&w.sim, machine);
        return;
    }
    for (unsigned i = 0; i < w.sim.config.ntargets; i++)
        if (i == machine || rng_chance(&w.rng, 50))
            sim_power_loss(&w.sim, i);
    for (struct model *model = w.files; model < w.files + FILES; model++)
        model->is_unsure |= model->is_changed;
}

static void watch(void *ctx, struct sim_server *server)
{
    if (w.fault_in > 0 && --w.fault_in == 0)
        crash(server->machine);
}

static void await_servers(void)
{
    sim_run(&w.sim, NS_PER_SEC);
    for (unsigned i = 0;
         has_copies() && i < 600 &&
         sim_counter(&w.sim, COUNTER_copies_in_sync) < w.sim.nservers;
         i++)
        sim_run(&w.sim, 100 * NS_PER_MS);
}

static void check_after_crash(void)
{
    await_servers();
    for (struct model *model = w.files; model < w.files + FILES; model++)
        check_file(model);
    expect(w.files, "lost objects after a crash",
           (long long)sim_counter(&w.sim, COUNTER_lost_objects), 0);
    sim_run(&w.sim, 2 * RECORD_NS);
    w.has_crashed = false;
}

/*
 * Calls.
 */

static const struct layout *layout_of(const struct model *model)
{
    return &model->file->inode.layout;
}

static void take_sync(struct model *model)
{
    for (unsigned i = 0; i < COLUMNS_MAX; i++)
        if (model->synced[i] < model->written[i]) {
            model->synced[i] = model->written[i];
            model->watched[i] = w.has_crashed ? 1 : model->written[i];
        }
    model->synced_ns = w.sim.clock.now_ns;
    model->is_changed = false;
}

static void do_sync(struct model *model)
{
    int rc = capstan_file_sync(model->file);

    if (model->is_unsure)
        return;
    expect(model, "sync", rc, 0);
    take_sync(model);
}

static void do_write(struct model *model)
{
    size_t length = 1 + draw(rng_chance(&w.rng, 50) ? 200 : 4 * STRIPE), done;
    uint64_t offset = rng_chance(&w.rng, 60) ? model->size : draw(BYTES_MAX);
    unsigned width = w.sim.config.ntargets;

    offset = least(offset, BYTES_MAX - length);
    memset(model->bytes + offset, 1 + (int)draw(255), length);
    model->size = greatest(model->size, offset + length);
    model->is_changed = true;
    expect(model, "write",
           capstan_file_write(model->file, offset, model->bytes + offset,
                              length, &done),
           0);
    for (uint64_t stripe = offset / STRIPE; stripe * STRIPE < offset + length;
         stripe++) {
        unsigned column = (unsigned)(stripe % width);

        model->written[column] = greatest(
            model->written[column],
            layout_object_size(STRIPE, width, column, offset + length));
    }
}

static void take_size(struct model *model, uint64_t size)
{
    unsigned width = w.sim.config.ntargets;

    memset(model->bytes + size, 0, BYTES_MAX - size);
    model->size = size;
    model->is_changed = true;
    for (unsigned i = 0; i < width; i++) {
        uint64_t most = layout_object_size(STRIPE, width, i, size);

        model->written[i] = least(model->written[i], most);
        model->synced[i] = least(model->synced[i], most);
        model->watched[i] = least(model->watched[i], most);
    }
}

static void do_truncate(struct model *model)
{
    take_size(model, rng_chance(&w.rng, 40) ? 0 : draw(BYTES_MAX));
    expect(model, "truncate", capstan_file_truncate(model->file, model->size),
           0);
}

static void do_seal(struct model *model)
{
    do_sync(model);
    expect(model, "seal",
           capstan_seal(w.sim.clients[0], model->file->inode.ino), 0);
    model->is_sealed = true;
}

static void create(struct model *model)
{
    capstan_file_close(&model->file);
    *model = (struct model){};
    snprintf(model->path, sizeof(model->path), "/f%u", w.nnames++);
    reopen(model, CAPSTAN_OPEN_CREATE);
    sim_run(&w.sim, RECORD_NS); /* the name is durable */
}

/* The crash comes while the servers free the objects. */
static void do_remove(struct model *model, unsigned fault_in)
{
    capstan_file_close(&model->file);
    expect(model, "unlink", capstan_unlink(w.sim.clients[0], model->path), 0);
    w.fault_in = fault_in;
    sim_run(&w.sim, 100 * NS_PER_MS);
    w.fault_in = 0;
    create(model);
}

/*
 * Losses.
 */

struct findings {
    unsigned count; /* of files */
    char path[16];  /* the last one's */
};

static void take_problem(void *ctx, const struct capstan_problem *problem)
{
    struct findings *findings = ctx;

    if (problem->kind != CAPSTAN_PROBLEM_INCOMPLETE &&
        problem->kind != CAPSTAN_PROBLEM_UNSEALED)
        return;
    findings->count +=
        strcmp(findings->path, capstan_problem_path(problem)) != 0;
    snprintf(findings->path, sizeof(findings->path), "%s",
             capstan_problem_path(problem));
}

static struct findings fsck(void)
{
    struct findings findings = {};
    const struct capstan_check_options options = {.problem = take_problem,
                                                  .ctx = &findings};
    struct capstan_check_counts counts;

    expect(w.files, "fsck", capstan_check(w.sim.clients[1], &options, &counts),
           0);
    return findings;
}

/* @return the last damaged file, or 0. */
static uint64_t scrub(void)
{
    uint64_t ino = 0;

    for (uint16_t id = 1; id <= w.sim.config.ntargets; id++)
        for (struct capstan_scrub at = {};
             !at.is_done && w.verdict[0] == '\0';) {
            struct capstan_scrub_bad bad = {.ino = ino};
            size_t count;

            expect(w.files, "scrub",
                   capstan_target_scrub(w.sim.clients[1], id, 1 << 20, &at,
                                        &bad, 1, &count),
                   0);
            ino = bad.ino;
        }
    await_servers();
    for (struct model *model = w.files; model < w.files + FILES; model++)
        model->is_hurt = false;
    return ino;
}

static bool is_any_hurt(void)
{
    for (const struct model *model = w.files; model < w.files + FILES; model++)
        if (model->is_hurt)
            return true;
    return false;
}

/* Cut an object on the copies in the mask, and remove its checksums. */
static void lose(const struct model *model, unsigned column, uint64_t size,
                 unsigned copies)
{
    uint64_t ino = model->file->inode.ino;
    bool is_running = rng_chance(&w.rng, 30);

    for (struct sim_server *server = w.sim.servers;
         server < w.sim.servers + w.sim.nservers; server++) {
        if (server->id != layout_of(model)->targets[column] ||
            !(copies >> server->copy & 1))
            continue;
        if (!is_running)
            sim_kill(&w.sim, server->machine);
        expect(model, "loss", obj_mem_disk_lose(server->disk, ino, size, true),
               0);
    }
    if (!is_running && has_copies())
        forget_last_records();
    log_warn("%s%s: column %u is cut to %llu, %s", model->path,
             model->is_sealed ? ", sealed" : "", column,
             (unsigned long long)size,
             is_running ? "while it is served" : "after a kill");
    w.nlosses++;
    await_servers();
}

/* Each way to meet the loss is the first one in some seeds. */
static void check_loss(struct model *model, unsigned column, uint64_t size_left)
{
    uint64_t least_size = layout_file_end(STRIPE, w.sim.config.ntargets, column,
                                          model->watched[column]);
    uint64_t ino = model->file->inode.ino;
    struct capstan_stat stat;
    struct findings findings;

    switch (draw(4)) {
    case 0:
        findings = fsck();
        expect(model, "files that fsck lists", findings.count, 1);
        expect(model, "fsck's path", strcmp(findings.path, model->path), 0);
        break;
    case 1:
        expect(model, "scrub's file", scrub() == ino, true);
        break;
    case 2:
        expect(model, "stat",
               capstan_stat(w.sim.clients[1], model->path, &stat), 0);
        expect(model, "a shorter file",
               size_left == 0 && stat.size < least_size, false);
        break;
    }
    expect(model, "read after a loss", read_anew(model), -EIO);
    expect(model, "lost objects",
           (long long)sim_counter(&w.sim, COUNTER_lost_objects), 1);
}

/* Follow the advice of the error: truncate the file, or remove it. */
static void mend(struct model *model)
{
    if (!model->is_sealed && rng_chance(&w.rng, 50)) {
        take_size(model, 0);
        reopen(model, CAPSTAN_OPEN_TRUNCATE);
        check_file(model);
    } else {
        do_remove(model, 0);
        sim_run(&w.sim, 15 * NS_PER_SEC);
    }
    expect(model, "lost objects afterwards",
           (long long)sim_counter(&w.sim, COUNTER_lost_objects), 0);
}

/* With one copy the loss may follow the sync at once. */
static void do_lose(struct model *model)
{
    unsigned column = (unsigned)draw(w.sim.config.ntargets);
    uint64_t size;

    if (rng_chance(&w.rng, 50))
        do_sync(model);
    for (unsigned i = 0; i < COLUMNS_MAX && model->watched[column] == 0; i++)
        column = (column + 1) % w.sim.config.ntargets;
    if (model->watched[column] == 0 || model->is_hurt)
        return;
    if (has_copies() && rng_chance(&w.rng, 50)) {
        await_servers(); /* a copy that has left may not have the object yet */
        model->is_hurt = true;
        lose(model, column, 0, 1u << draw(2));
        return;
    }
    if (has_copies()) {
        expect(model, "damage before the loss", (long long)scrub(), 0);
        sim_run(&w.sim, RECORD_NS);
    }
    size = rng_chance(&w.rng, 70) ? 0 : draw(model->watched[column]);
    lose(model, column, size, 3);
    check_loss(model, column, size);
    mend(model);
}

/*
 * A run.
 */

/* A copy that serves alone with a lost object rightly gives EIO. So no call meets
 * a crash then. */
static void step(struct model *model)
{
    unsigned what = (unsigned)draw(100);
    unsigned fault_in =
        rng_chance(&w.rng, 12) && !is_any_hurt() ? 1 + (unsigned)draw(20) : 0;

    if (what < 13) {
        do_lose(model);
    } else if (what < 17) {
        crash((unsigned)draw(w.sim.config.ntargets));
    } else if (what < 22) {
        sim_run(&w.sim, draw(3000) * NS_PER_MS);
    } else if (what < 26 || (model->is_sealed && what < 50)) {
        do_remove(model, model->is_hurt ? 0 : fault_in);
        if (w.has_crashed || is_any_hurt())
            sim_run(&w.sim, 15 * NS_PER_SEC);
    } else if (model->is_sealed) {
        check_file(model);
    } else if (what < 28) {
        do_seal(model);
    } else {
        w.fault_in = fault_in;
        (what < 40 ? do_truncate : what < 65 ? do_sync : do_write)(model);
        w.fault_in = 0;
    }
    if (w.has_crashed)
        check_after_crash();
}

/* @return true if all was right. */
static bool play(uint64_t seed)
{
    struct sim_config config = {.seed = seed,
                                .nclients = 2,
                                .stripe_size = STRIPE,
                                .timeout_ms = 120000};

    memset(&w, 0, sizeof(w));
    rng_init(&w.rng, seed);
    config.ntargets = 1 + (unsigned)draw(COLUMNS_MAX);
    config.ncopies = seed % 3 == 0 && config.ntargets > 1 ? 2 : 1;
    sim_init(&w.sim, &config);
    w.sim.watch = watch;
    for (unsigned i = 0; i < FILES; i++)
        create(&w.files[i]);
    for (unsigned i = 0; i < STEPS && w.verdict[0] == '\0'; i++)
        step(&w.files[draw(FILES)]);
    if (w.verdict[0] == '\0') {
        expect(w.files, "damage at the end", (long long)scrub(), 0);
        expect(w.files, "incomplete files at the end", fsck().count, 0);
        check_after_crash();
    }
    for (unsigned i = 0; i < FILES; i++)
        capstan_file_close(&w.files[i].file);
    sim_fini(&w.sim);
    return w.verdict[0] == '\0';
}

static bool finds_planted_faults(void)
{
    for (fault = NO_RECORDS; fault < FAULTS; fault++) {
        uint64_t seed = 1;

        while (seed <= PLANTED_SEEDS && play(seed))
            seed++;
        if (seed > PLANTED_SEEDS) {
            printf("FAIL: planted fault %d was not found\n", fault);
            return false;
        }
        printf("planted fault %d: seed %llu: %s\n", fault,
               (unsigned long long)seed, w.verdict);
    }
    return true;
}

int main(int argc, char **argv)
{
    uint64_t first = argc > 1 ? strtoull(argv[1], nullptr, 0) : unit_seed();
    uint64_t usual = UNIT_IS_ASAN ? 6 : 24;
    uint64_t count = argc > 2 ? strtoull(argv[2], nullptr, 0) : usual;
    unsigned nlosses = 0, nfailed = 0;

    printf("seeds %llu .. %llu\n", (unsigned long long)first,
           (unsigned long long)(first + count - 1));
    for (uint64_t seed = first; seed < first + count; seed++) {
        if (!play(seed)) {
            printf("FAIL: seed %llu: %s\n", (unsigned long long)seed,
                   w.verdict);
            nfailed++;
        }
        nlosses += w.nlosses;
    }
    printf("%u objects were lost; %u seeds failed\n", nlosses, nfailed);
    return nfailed > 0 || (argc == 1 && !finds_planted_faults());
}
