/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Balancing is greedy: a copy moves from the highest level that it can leave to
 * the lowest that takes it, if that ends up clearly lower than the other was.
 * Each move lowers the higher of the two levels, so it ends.
 */
#include "admin/placement/plan.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/mem.h"
#include "map/slices.h"

#define TARGET_BYTES (16u << 20)  /* what an empty one allocates */
#define RESERVE_BYTES (64u << 20) /* or a third: server/data/space.h */
#define PARTNER_COST 0.25         /* a neighbour costs 1 */
#define EVEN 0.95 /* levels that are nearer than this are not worth a move */

int plan_init(struct placement_plan *plan, const struct cluster *cluster)
{
    size_t places = (size_t)cluster->ntargets * COPIES_MAX;

    for (unsigned i = 0; i < cluster->servers_count; i++)
        places += cluster->servers[i].disks_count;
    *plan = (struct placement_plan){
        .cluster = cluster,
        .servers = mem_calloc(cluster->servers_count, sizeof(*plan->servers)),
        .targets = mem_calloc(cluster->ntargets, sizeof(*plan->targets)),
        .disks = mem_calloc(places, sizeof(*plan->disks))};
    plan->hosts = mem_calloc(cluster->servers_count, sizeof(*plan->hosts));
    if (plan->servers == NULL || plan->targets == NULL || plan->disks == NULL ||
        plan->hosts == NULL)
        return -ENOMEM;
    for (unsigned i = 0; i < cluster->servers_count; i++)
        while (strcmp(cluster->servers[plan->hosts[i]].node,
                      cluster->servers[i].node) != 0)
            plan->hosts[i]++;
    for (unsigned i = 0; i < cluster->ntargets; i++) {
        plan->targets[i].primary = COPY_NONE;
        for (const struct cluster_target *copy = cluster->targets[i];
             copy != NULL; copy = copy->next)
            plan->targets[i].copies[copy->copy].server = copy->server;
    }
    return 0;
}

void plan_fini(struct placement_plan *plan)
{
    free(plan->hosts);
    free(plan->servers);
    free(plan->targets);
    free(plan->disks);
    *plan = (struct placement_plan){0};
}

static struct plan_server *state_of(const struct placement_plan *plan,
                                    const struct cluster_server *server)
{
    return &plan->servers[server - plan->cluster->servers];
}

static struct plan_target *find_target(const struct placement_plan *plan,
                                       unsigned id)
{
    for (unsigned i = 0; i < plan->cluster->ntargets; i++)
        if (plan->cluster->target_ids[i] == id)
            return &plan->targets[i];
    return NULL;
}

uint64_t plan_bytes(const struct placement_plan *plan, uint16_t target)
{
    return find_target(plan, target)->bytes;
}

/*
 * The model.
 */

static struct plan_disk *find_disk(const struct placement_plan *plan,
                                   const struct cluster_server *server,
                                   uint64_t device)
{
    for (unsigned i = 0; i < plan->ndisks; i++)
        if (plan->disks[i].server == server && plan->disks[i].device == device)
            return &plan->disks[i];
    return NULL;
}

void plan_take(struct placement_plan *plan, unsigned index,
               const struct report_place *place)
{
    const struct cluster_server *server = &plan->cluster->servers[index];
    struct plan_disk *disk = find_disk(plan, server, place->device);
    struct plan_target *target = find_target(plan, place->target);
    bool is_copy = target != NULL && place->copy < COPIES_MAX &&
                   target->copies[place->copy].server == server &&
                   target->copies[place->copy].home == NULL;
    bool is_disk = place->target == 0 && place->copy < server->disks_count &&
                   place->copy < 64 &&
                   !(plan->servers[index].disks >> place->copy & 1);

    if (disk != NULL && place->target <= TARGETS_MAX &&
        slices_target(plan->cluster, (uint16_t)place->target) != NULL)
        disk->slice_target = (uint16_t)place->target;
    if (!is_copy && !is_disk)
        return;
    if (disk == NULL) {
        disk = &plan->disks[plan->ndisks++];
        *disk = (struct plan_disk){.server = server,
                                   .device = place->device,
                                   .total = place->total,
                                   .free = place->free,
                                   .room = place->free};
    }
    if (is_disk) {
        plan->servers[index].disks |= UINT64_C(1) << place->copy;
        if (disk->directory == NULL)
            disk->directory = server->disks[place->copy];
        return;
    }
    target->copies[place->copy].home = disk;
    target->copies[place->copy].bytes = place->bytes;
    disk->capacity += (double)place->bytes + TARGET_BYTES;
    if (target->bytes < place->bytes)
        target->bytes = place->bytes;
}

static unsigned host_of(const struct placement_plan *plan,
                        const struct cluster_server *server)
{
    return plan->hosts[server - plan->cluster->servers];
}

void plan_take_host(struct placement_plan *plan, unsigned server,
                    uint64_t machine)
{
    unsigned n = plan->cluster->servers_count, old = plan->hosts[server],
             same = 0;

    while (same < n && (machine == 0 || plan->servers[same].machine != machine))
        same++;
    plan->servers[server].machine = machine;
    for (unsigned i = 0; same < n && i < n; i++)
        if (plan->hosts[i] == old)
            plan->hosts[i] = plan->hosts[same];
}

/* True if two disks are one file system, which servers of a host may share. */
static bool is_same_device(const struct placement_plan *plan,
                           const struct plan_disk *a, const struct plan_disk *b)
{
    return a->device == b->device &&
           host_of(plan, a->server) == host_of(plan, b->server);
}

/* Assign a copy to a disk. Its present disk gets no room back, since that space
 * is freed only later. */
static void put(struct placement_plan *plan, const struct plan_target *target,
                struct plan_copy *copy, struct plan_disk *disk)
{
    uint64_t needed = disk == copy->home ? target->bytes - copy->bytes
                                         : target->bytes + TARGET_BYTES;

    for (unsigned i = 0; i < plan->ndisks; i++) {
        struct plan_disk *each = &plan->disks[i];

        if (copy->disk != NULL && copy->disk != copy->home &&
            is_same_device(plan, each, copy->disk))
            each->room += target->bytes + TARGET_BYTES;
        if (is_same_device(plan, each, disk))
            each->room -= needed < each->room ? needed : each->room;
    }
    if (copy->disk != NULL) {
        copy->disk->bytes -= target->bytes;
        copy->disk->copies--;
    }
    copy->disk = disk;
    disk->bytes += target->bytes;
    disk->copies++;
}

/* Divide a file system's capacity evenly among the disks that share it. Before
 * this, `capacity` is the size of a disk's own copies. */
static void share_capacity(struct placement_plan *plan, struct plan_disk *first)
{
    struct plan_disk *end = plan->disks + plan->ndisks;
    double sum = (double)first->free + 1;
    unsigned count = 0;

    for (const struct plan_disk *disk = plan->disks; disk < end; disk++) {
        if (!is_same_device(plan, disk, first))
            continue;
        if (disk < first)
            return;
        sum += disk->capacity;
        count++;
    }
    for (struct plan_disk *disk = first; disk < end; disk++)
        if (is_same_device(plan, disk, first))
            disk->capacity = sum / count;
}

void plan_settle(struct placement_plan *plan)
{
    for (unsigned i = 0; i < plan->ndisks; i++)
        share_capacity(plan, &plan->disks[i]);
    for (unsigned i = 0; i < plan->cluster->ntargets; i++) {
        struct plan_target *target = &plan->targets[i];

        for (const struct cluster_target *copy = plan->cluster->targets[i];
             copy != NULL; copy = copy->next)
            if (copy->replaces != COPY_NONE)
                target->copies[copy->replaces].home = NULL;
        for (unsigned k = 0; k < COPIES_MAX; k++)
            if (target->copies[k].home != NULL)
                put(plan, target, &target->copies[k], target->copies[k].home);
    }
}

void plan_take_trash(struct placement_plan *plan, uint64_t bytes)
{
    struct plan_target *end = plan->targets + plan->cluster->ntargets;
    double all = 1, share;

    for (const struct plan_target *at = plan->targets; at < end; at++)
        all += (double)at->bytes;
    share = (double)bytes < all ? (double)bytes / all : 1;
    for (const struct plan_target *at = plan->targets; at < end; at++)
        for (const struct plan_copy *copy = at->copies;
             copy < at->copies + COPIES_MAX; copy++)
            for (unsigned i = 0; copy->home != NULL && i < plan->ndisks; i++)
                if (is_same_device(plan, &plan->disks[i], copy->home))
                    plan->disks[i].room +=
                        (uint64_t)((double)copy->bytes * share);
}

/*
 * One copy.
 */

/* A disk's filled fraction, with `more` times the target's size added. */
static double level(const struct plan_disk *disk,
                    const struct plan_target *target, double more)
{
    return ((double)disk->bytes + (double)disk->copies * TARGET_BYTES +
            more * (double)(target->bytes + TARGET_BYTES)) /
           disk->capacity;
}

static const struct cluster_server *server_of(const struct plan_copy *copy)
{
    return copy->disk != NULL ? copy->disk->server : copy->server;
}

static bool is_at(const struct placement_plan *plan,
                  const struct cluster_server *a,
                  const struct cluster_server *b, bool by_node)
{
    return a != NULL &&
           (by_node ? host_of(plan, a) == host_of(plan, b) : a == b);
}

/* True if another copy of the target is on this server or host, now or as
 * planned. Avoiding both lets moves run in any order. */
static bool meets(const struct placement_plan *plan,
                  const struct plan_target *target,
                  const struct plan_copy *copy,
                  const struct cluster_server *server, bool by_node)
{
    for (const struct plan_copy *other = target->copies;
         other < target->copies + COPIES_MAX; other++)
        if (other != copy && (is_at(plan, other->server, server, by_node) ||
                              is_at(plan, server_of(other), server, by_node)))
            return true;
    return false;
}

static bool takes(const struct placement_plan *plan,
                  const struct plan_disk *disk,
                  const struct plan_target *target,
                  const struct plan_copy *copy)
{
    uint64_t reserve =
        disk->total / 3 < RESERVE_BYTES ? disk->total / 3 : RESERVE_BYTES;

    return disk->directory != NULL &&
           !state_of(plan, disk->server)->is_leaving &&
           !disk->server->is_leaving &&
           disk->room >= target->bytes + TARGET_BYTES + reserve &&
           !meets(plan, target, copy, disk->server, false);
}

/* The cost of putting a target on a server: how near it is to the server's
 * other targets in the ring of ids. Those whose other copies share servers with
 * its own cost extra, so that many servers share the load of a lost one. */
static double crowding(const struct placement_plan *plan,
                       const struct plan_target *target,
                       const struct plan_copy *copy,
                       const struct cluster_server *server)
{
    unsigned n = plan->cluster->ntargets;
    unsigned at = (unsigned)(target - plan->targets);
    double sum = 0;

    for (unsigned step = 1; step < n; step++) {
        const struct plan_copy *others = plan->targets[(at + step) % n].copies;
        double apart = step < n - step ? step : n - step,
               cost = 1 / (apart * apart);
        bool is_there = false;

        for (unsigned k = 0; k < COPIES_MAX; k++)
            is_there |= server_of(&others[k]) == server;
        for (unsigned k = 0; is_there && k < COPIES_MAX; k++)
            if (others[k].disk != NULL && others[k].disk->server != server &&
                meets(plan, target, copy, others[k].disk->server, false))
                cost += PARTNER_COST;
        sum += is_there ? cost : 0;
    }
    return sum;
}

static bool is_better(const struct placement_plan *plan,
                      const struct plan_target *target,
                      const struct plan_copy *copy,
                      const struct plan_disk *disk,
                      const struct plan_disk *best)
{
    bool is_shared = meets(plan, target, copy, disk->server, true);

    if (is_shared != meets(plan, target, copy, best->server, true))
        return !is_shared;
    if (level(disk, target, 1) < EVEN * level(best, target, 1))
        return true;
    return level(best, target, 1) >= EVEN * level(disk, target, 1) &&
           crowding(plan, target, copy, disk->server) <
               crowding(plan, target, copy, best->server);
}

static struct plan_disk *place(struct placement_plan *plan,
                               struct plan_target *target,
                               struct plan_copy *copy)
{
    struct plan_disk *best = NULL;

    for (struct plan_disk *disk = plan->disks;
         disk < plan->disks + plan->ndisks; disk++)
        if (disk->server != copy->server && takes(plan, disk, target, copy) &&
            (best == NULL || is_better(plan, target, copy, disk, best)))
            best = disk;
    if (best != NULL)
        put(plan, target, copy, best);
    return best;
}

const struct plan_disk *plan_place(struct placement_plan *plan, uint16_t id,
                                   unsigned from)
{
    struct plan_target *target = find_target(plan, id);

    for (unsigned k = 0; from == COPY_NONE && k < COPIES_MAX; k++)
        if (server_of(&target->copies[k]) == NULL)
            from = k;
    return from != COPY_NONE ? place(plan, target, &target->copies[from])
                             : NULL;
}

/*
 * All copies.
 */

static bool is_leaving(const struct placement_plan *plan,
                       const struct plan_copy *copy)
{
    return copy->server != NULL && state_of(plan, copy->server)->is_leaving;
}

/* True if moving a copy to this disk is allowed, and clearly evens out the
 * levels. It may share a host with another copy only if it does now. */
static bool is_worth(const struct placement_plan *plan,
                     const struct plan_target *target,
                     const struct plan_copy *copy, const struct plan_disk *to)
{
    return level(to, target, 1.25) < level(copy->disk, target, 0) &&
           level(to, target, 0) < EVEN * level(copy->disk, target, 0) &&
           takes(plan, to, target, copy) &&
           (!meets(plan, target, copy, to->server, true) ||
            meets(plan, target, copy, copy->disk->server, true));
}

/* Plan the best move of one copy between two disks; false if there is none.
 * Copies that are to move anyway are preferred: they cost nothing more. */
static bool shift(struct placement_plan *plan, const struct plan_disk *from,
                  struct plan_disk *to)
{
    struct plan_target *target = plan->targets, *best_target = NULL;
    struct plan_copy *best = NULL;
    double best_gain = 0, gain;

    for (; target < plan->targets + plan->cluster->ntargets; target++)
        for (struct plan_copy *copy = target->copies;
             copy < target->copies + COPIES_MAX; copy++) {
            if (copy->disk != from || !is_worth(plan, target, copy, to))
                continue;
            gain = crowding(plan, target, copy, from->server) -
                   crowding(plan, target, copy, to->server) +
                   (copy->disk != copy->home ? 100 : 0);
            if (best == NULL || gain > best_gain) {
                best = copy;
                best_target = target;
                best_gain = gain;
            }
        }
    if (best != NULL)
        put(plan, best_target, best, to);
    return best != NULL;
}

/* The next disk after `last`, by rising level and then by index; with sign -1,
 * by falling level. */
static struct plan_disk *next_disk(const struct placement_plan *plan,
                                   const struct plan_disk *last, int sign)
{
    double after = last != NULL ? sign * level(last, plan->targets, 0) : 0;
    struct plan_disk *best = NULL;

    for (struct plan_disk *disk = plan->disks;
         disk < plan->disks + plan->ndisks; disk++) {
        double own = sign * level(disk, plan->targets, 0);

        if ((last == NULL || own > after || (own == after && disk > last)) &&
            (best == NULL || own < sign * level(best, plan->targets, 0)))
            best = disk;
    }
    return best;
}

static bool shift_any(struct placement_plan *plan)
{
    for (struct plan_disk *from = next_disk(plan, NULL, -1); from != NULL;
         from = next_disk(plan, from, -1))
        for (struct plan_disk *to = next_disk(plan, NULL, 1); to != from;
             to = next_disk(plan, to, 1))
            if (shift(plan, from, to))
                return true;
    return false;
}

uint16_t plan_balance(struct placement_plan *plan)
{
    for (unsigned i = 0; i < plan->cluster->ntargets; i++)
        for (unsigned k = 0; k < COPIES_MAX; k++) {
            struct plan_target *target = &plan->targets[i];

            if (is_leaving(plan, &target->copies[k]) &&
                place(plan, target, &target->copies[k]) == NULL)
                return plan->cluster->target_ids[i];
        }
    while (shift_any(plan))
        ;
    return 0;
}

/*
 * Primaries.
 */

/* Pass one of a server's primaries on to a server with fewer than `limit`,
 * through others if need be (an augmenting path). */
static bool pass_on(struct placement_plan *plan, struct plan_server *from,
                    unsigned limit, bool is_direct)
{
    from->is_visited = true;
    for (struct plan_target *target = plan->targets;
         target < plan->targets + plan->cluster->ntargets; target++) {
        if (target->primary == COPY_NONE ||
            state_of(plan, server_of(&target->copies[target->primary])) != from)
            continue;
        for (unsigned k = 0; k < COPIES_MAX; k++) {
            struct plan_server *to =
                target->copies[k].may_serve
                    ? state_of(plan, server_of(&target->copies[k]))
                    : from;

            if (to->is_visited ||
                (to->primaries >= limit &&
                 (is_direct || !pass_on(plan, to, limit, false))))
                continue;
            target->primary = k;
            from->primaries--;
            to->primaries++;
            return true;
        }
    }
    return false;
}

static bool relieve(struct placement_plan *plan, struct plan_server *server)
{
    for (unsigned i = 0; i < plan->cluster->servers_count; i++)
        plan->servers[i].is_visited = false;
    return server->primaries > 1 &&
           (pass_on(plan, server, server->primaries - 1, true) ||
            pass_on(plan, server, server->primaries - 1, false));
}

void plan_primaries(struct placement_plan *plan)
{
    bool has_changed = true;

    for (unsigned i = 0; i < plan->cluster->ntargets; i++) {
        const struct plan_target *target = &plan->targets[i];

        if (target->primary != COPY_NONE)
            state_of(plan, server_of(&target->copies[target->primary]))
                ->primaries++;
    }
    while (has_changed) {
        has_changed = false;
        for (unsigned i = 0; i < plan->cluster->servers_count; i++)
            has_changed |= relieve(plan, &plan->servers[i]);
    }
}
