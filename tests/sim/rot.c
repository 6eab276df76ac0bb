/* SPDX-License-Identifier: BSD-3-Clause */
#include "sim/rot.h"

#include "capstan/copies.h"
#include "capstan/file.h"
#include "capstan/namespace.h"
#include "server/server.h"
#include "sim/commands.h"
#include "sim/directories.h"
#include "sim/operator.h"
#include "store/sums/format.h"

#include <stdio.h>
#include <string.h>

#define ROUNDS 4
#define HARMED_MAX 4u /* objects in a round */
#define AWAY_NS (20 * NS_PER_SEC)
#define FRESH "/fresh"

enum harm { BYTES, SUMS, BOTH, HEADER, END, OBJECT, FILES, HARMS };
enum act { MOVE, FINISH, CANCEL, HAND_OVER, RESTORE, FRESH_ROT, ACTS };

static unsigned long met[ACTS][HARMS];

struct round {
    struct player *p;
    struct sim_cluster *sim;
    enum act act;
    uint16_t target;
    bool has_loss; /* a write would hide what a secondary has lost */
};

static unsigned draw(struct player *p, unsigned below)
{
    return (unsigned)rng_below(&p->rng, below);
}

/*
 * Copies. Their processes move them in `servers` when they restart.
 */

/* @param but  the number of a copy that is not drawn, or COPY_NONE. */
static struct sim_server *any_copy(const struct round *self, unsigned but)
{
    struct sim_server *server;

    do
        server = &self->sim->servers[draw(self->p, self->sim->nservers)];
    while (server->id != self->target || server->copy == but);
    return server;
}

static struct sim_server *primary_of(const struct round *self)
{
    struct sim_server *server;

    do
        server = any_copy(self, COPY_NONE);
    while (server->target->secondary != NULL);
    return server;
}

/* A server that has no copy of the target. */
static const char *free_server(const struct round *self)
{
    const struct cluster *map = self->sim->cluster;
    const struct cluster_target *copy;
    const struct cluster_server *server;

    do {
        server = &map->servers[draw(self->p, map->servers_count)];
        copy = cluster_target(map, self->target);
        while (copy != NULL && copy->server != server)
            copy = copy->next;
    } while (copy != NULL);
    return server->name;
}

/*
 * Damage.
 */

/* Two bits, which the sum alone cannot correct. */
static bool flip_sum(struct obj_mem_disk *disk, uint64_t ino, uint64_t offset)
{
    uint64_t at = SUMS_NEAR + offset / SUMS_BLOCK * sizeof(uint32_t);

    return obj_mem_disk_flip_at(disk, ino, 1, at, 1) &&
           obj_mem_disk_flip_at(disk, ino, 1, at, 6);
}

static bool has_byte(struct obj_mem_disk *disk, uint64_t ino, uint64_t offset)
{
    return obj_mem_disk_flip_at(disk, ino, 0, offset, 0) &&
           obj_mem_disk_flip_at(disk, ino, 0, offset, 0);
}

static bool apply(struct sim_server *server, uint64_t ino, uint64_t offset,
                  enum harm harm)
{
    switch (harm) {
    case BYTES:
        return obj_mem_disk_flip_at(server->disk, ino, 0, offset, 3);
    case SUMS:
        return flip_sum(server->disk, ino, offset);
    case BOTH:
        return obj_mem_disk_flip_at(server->disk, ino, 0, offset, 3) &&
               flip_sum(server->disk, ino, offset);
    case HEADER:
        return obj_mem_disk_flip_at(server->disk, ino, 1, 20, 3);
    default:
        return sim_lose_object(server, ino, harm == END ? offset : 0,
                               harm == FILES);
    }
}

/* Damage some objects, each on one copy. */
static void damage(struct round *self, unsigned spared)
{
    struct player *p = self->p;
    struct obj_store *objects = primary_of(self)->target->objects;
    unsigned first = draw(p, OBJ_SHARDS), most = 1 + draw(p, HARMED_MAX), n = 0;
    uint64_t inos[HARMED_MAX];

    for (unsigned i = 0, count; i < OBJ_SHARDS && n < most; i++, n += count)
        obj_list(objects, (first + i) % OBJ_SHARDS, false, 0, &inos[n], 1,
                 &count);
    while (n-- > 0) {
        struct sim_server *server = any_copy(self, spared);
        enum harm harm = draw(p, HARMS);
        uint64_t offset = draw(p, 4 * SUMS_BLOCK);

        /* A stale copy mends only what fits the primary's checksum. */
        if (self->act == RESTORE && (harm == SUMS || harm == BOTH))
            harm = BYTES;
        while (offset > 0 && !has_byte(server->disk, inos[n], offset))
            offset /= 2;
        if (offset == 0 || !apply(server, inos[n], offset, harm))
            continue;
        if (p->is_verbose)
            printf("harm %d: object %llx at %llu, copy %u of target %u\n", harm,
                   (unsigned long long)inos[n], (unsigned long long)offset,
                   server->copy, server->id);
        met[self->act][harm]++;
        self->has_loss |= harm >= END;
    }
}

static void scrub(struct round *self)
{
    uint64_t mended;
    int rc;

    self->p->what = "scrub";
    rc = operator_scrub(self->sim, &mended);
    if (rc != 0)
        player_fail(self->p, "damage stays", rc, 0);
    commands_settle();
}

/*
 * Acts.
 */

/* No scrub follows: the move itself must leave whole copies. */
static void move(struct round *self)
{
    struct move move = {.target = self->target,
                        .from = any_copy(self, COPY_NONE)->copy,
                        .to = free_server(self),
                        .discards = true};

    if (self->act != MOVE)
        commands_insist(&(struct command){.move = &move, .is_left = true},
                        false);
    damage(self, COPY_NONE);
    commands_settle();
    commands_insist(&(struct command){.move = &move,
                                      .is_cancel = self->act == CANCEL,
                                      .is_still = self->has_loss},
                    false);
}

static void lead(struct round *self, unsigned copy)
{
    int rc;

    self->p->what = "hand over";
    sim_client_be(self->sim, 0, 0, 0); /* with the newest map */
    rc = capstan_copy_lead(self->sim->clients[0], self->target, copy, 0);
    if (rc != 0)
        player_fail(self->p, "it fails", rc, 0);
}

static void hand_over(struct round *self)
{
    damage(self, COPY_NONE);
    commands_settle();
    lead(self, any_copy(self, primary_of(self)->copy)->copy);
    player_verify(self->p);
    scrub(self);
}

/* The backup is the only copy that has some blocks whole. */
static void restore(struct round *self)
{
    struct snapshot backup = {0};
    struct sim_server *server = any_copy(self, COPY_NONE);

    snapshot_take(&backup, server);
    sim_run(self->sim, 2 * NS_PER_SEC);
    damage(self, server->copy);
    snapshot_put_back(&backup, server);
    snapshot_free(&backup);
    commands_settle();
    player_verify(self->p);
    scrub(self);
}

/* A block rots just after a handover, and no other copy is there to mend it. */
static void rot_fresh(struct round *self)
{
    struct player *p = self->p;
    const size_t size = (size_t)self->sim->config.ntargets * SUMS_BLOCK;
    struct sim_server *old = primary_of(self),
                      *heir = any_copy(self, old->copy);
    struct capstan_file *file;
    size_t done;
    int rc;

    p->what = "read after a handover";
    sim_client_be(self->sim, 1, 0, 0);
    memset(p->expect, 'f', size);
    if (capstan_file_open(self->sim->clients[1], FRESH,
                          CAPSTAN_OPEN_READ | CAPSTAN_OPEN_WRITE |
                              CAPSTAN_OPEN_CREATE,
                          NULL, &file) != 0 ||
        capstan_file_write(file, 0, p->expect, size, &done) != 0)
        player_fail(p, "no file", 0, 0);
    lead(self, heir->copy);
    sim_freeze(self->sim, old->machine, AWAY_NS);
    sim_run(self->sim, AWAY_NS / 2);
    met[FRESH_ROT][BYTES] +=
        apply(heir, capstan_file_ino(file), draw(p, SUMS_BLOCK), BYTES);
    rc = capstan_file_read(file, 0, p->buffer, size, &done);
    if (rc == 0 && (done != size || memcmp(p->buffer, p->expect, size) != 0))
        player_fail(p, "bytes that were never written", 0, 0);
    commands_settle();
    rc = capstan_file_read(file, 0, p->buffer, size, &done);
    if (rc != 0 || done != size || memcmp(p->buffer, p->expect, size) != 0)
        player_fail(p, "the other copy does not mend it", rc, 0);
    capstan_file_close(&file);
    capstan_unlink(self->sim->clients[1], FRESH);
    commands_settle();
}

/* With one copy, only a move that is under way has two. */
static void play_round(struct player *p)
{
    static void (*const acts[ACTS])(struct round *) = {
        [MOVE] = move,           [FINISH] = move,     [CANCEL] = move,
        [HAND_OVER] = hand_over, [RESTORE] = restore, [FRESH_ROT] = rot_fresh};
    struct round round = {
        .p = p,
        .sim = &p->sim,
        .act = p->sim.config.ncopies > 1 ? draw(p, ACTS) : FINISH + draw(p, 2),
        .target = 1 + draw(p, p->sim.config.ntargets)};

    for (unsigned n = 20 + draw(p, 60); n > 0; n--)
        player_step(p);
    player_sync(p);
    commands_settle();
    if (p->is_verbose)
        printf("act %d on target %u\n", round.act, round.target);
    acts[round.act](&round);
    player_verify(p);
    commands_settle();
    commands_check_copies();
}

void rot_play(struct player *p, struct nemesis *nemesis, uint64_t seed)
{
    struct sim_config config = {.seed = seed,
                                .has_wrong_clocks = true,
                                .nmachines = 3,
                                .ntargets = 3,
                                .nclients = 2,
                                .stripe_size = SUMS_BLOCK,
                                .timeout_ms = 600000,
                                .is_buffered = true};

    rng_init(&p->rng, ~seed);
    config.ncopies = 1 + (draw(p, 4) > 0);
    if (draw(p, 2) == 0) {
        config.duplicate_percent = draw(p, 10);
        config.reorder_percent = draw(p, 20);
    }
    player_init(p, &config);
    p->scale = 10;
    commands_start(p, nemesis);
    nemesis_start(nemesis, p);
    for (unsigned i = 0; i < ROUNDS; i++)
        play_round(p);
    commands_stop();
    player_fini(p);
}

bool rot_report(void)
{
    static const char *const acts[ACTS] = {
        "a move",     "a move is finished", "a move is cancelled",
        "a handover", "a restore",          "after a handover"};
    static const char *const harms[HARMS] = {
        "bytes", "sums", "both", "header", "end", "object", "files"};
    unsigned has_act = 0, has_harm = 0;

    printf("%-24s", "unnoticed damage of");
    for (unsigned k = 0; k < HARMS; k++)
        printf("%8s", harms[k]);
    for (unsigned i = 0; i < ACTS; i++) {
        printf("\n%-24s", acts[i]);
        for (unsigned k = 0; k < HARMS; k++) {
            printf("%8lu", met[i][k]);
            has_act |= (unsigned)(met[i][k] > 0) << i;
            has_harm |= (unsigned)(met[i][k] > 0) << k;
        }
    }
    putchar('\n');
    return has_act == (1u << ACTS) - 1 && has_harm == (1u << HARMS) - 1;
}
