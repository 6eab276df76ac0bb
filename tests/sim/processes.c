/* SPDX-License-Identifier: BSD-3-Clause */
#include "sim/processes.h"

#include "map/report.h"

#include <stdlib.h>
#include <string.h>

#define TURN_NS (100 * NS_PER_MS)
#define LOOK_NS (2 * NS_PER_SEC) /* at most, between looks at the map */
#define LEAVE_NS (3 * NS_PER_SEC)
#define DISK_BYTES (UINT64_C(1) << 32)

static const struct cluster_server *server_of(const struct cluster *map,
                                              unsigned machine)
{
    char name[16];

    snprintf(name, sizeof(name), "s%u", machine + 1);
    return cluster_server(map, name);
}

/* Its entry in a map, or NULL. */
static const struct cluster_target *entry_of(const struct sim_server *server,
                                             const struct cluster *map)
{
    const struct cluster_target *entry =
        cluster_copy(map, server->id, server->copy);

    return entry != NULL && cluster_is_same_place(entry, server->place) ? entry
                                                                        : NULL;
}

/* sim->cluster is the newest that a machine has had. */
static void read_map(struct sim_cluster *sim, const char *text)
{
    char error[CLUSTER_TEXT_MAX];
    struct cluster *next;

    if (strcmp(text, sim->cluster->text) == 0)
        return;
    if (cluster_parse(text, strlen(text), "sim", &next, error) != 0)
        abort();
    next->before = sim->cluster;
    sim->cluster = next;
    sim->map_version = registry_world_version(sim->registry, REGISTRY_MAP);
    for (unsigned i = 0; i < sim->nservers; i++) {
        struct sim_server *server = &sim->servers[i];
        const struct cluster_target *other = cluster_target(next, server->id);

        while (other != NULL && other->replaces != server->copy)
            other = other->next;
        server->is_replaced = other != NULL || entry_of(server, next) == NULL;
    }
}

static bool is_open(const struct sim_cluster *sim,
                    const struct cluster_target *entry)
{
    for (unsigned i = 0; i < sim->nservers; i++)
        if (cluster_is_same_place(sim->servers[i].place, entry))
            return true;
    return false;
}

static void follow(struct processes *self, unsigned machine)
{
    struct sim_cluster *sim = self->sim;
    struct process *process = &self->list[machine];
    const struct cluster *map = process->map = sim->cluster;
    const struct cluster_target *entry;

    for (unsigned i = 0; i < sim->nservers; i++) {
        struct sim_server *server = &sim->servers[i];

        if (server->machine != machine || server->leave_ns != 0)
            continue;
        if (entry_of(server, map) == NULL)
            server->leave_ns = sim->clock.now_ns + LEAVE_NS;
        else
            server->map = map;
        if (server->target != NULL && server->leave_ns != 0)
            srv_target_retire(server->target);
        else if (server->target != NULL)
            srv_target_follow(server->target, map);
    }
    for (unsigned i = 0; i < map->ntargets; i++)
        for (entry = map->targets[i]; entry != NULL; entry = entry->next)
            if (entry->server == server_of(map, machine) && !is_open(sim, entry))
                sim_open_copy(sim, entry, machine)->map_version = &process->seen;
}

/* A disk is the directory above a copy's: /simulated, or /second. */
static void print_place(FILE *out, const char *directory, unsigned target,
                        unsigned copy)
{
    report_print_place(out, &(struct report_place){
                                .target = target,
                                .copy = copy,
                                .device = strncmp(directory, "/second", 7) == 0,
                                .total = DISK_BYTES,
                                .free = DISK_BYTES / 2});
}

static void answer(struct processes *self, unsigned machine,
                   const struct cluster_server *server)
{
    const struct sim_cluster *sim = self->sim;
    const struct process *process = &self->list[machine];
    struct report report = {process->answered, process->map->version, true};
    char key[REPORT_KEY_MAX], *text;
    size_t len;
    FILE *out = open_memstream(&text, &len);

    if (out == NULL)
        abort();
    for (unsigned i = 0; i < sim->nservers; i++)
        report.is_tidy &=
            sim->servers[i].machine != machine || sim->servers[i].leave_ns == 0;
    report_print(out, &report);
    for (const struct sim_server *each = sim->servers;
         each < sim->servers + sim->nservers; each++)
        if (each->machine == machine && each->leave_ns == 0)
            print_place(out, each->place->directory, each->id, each->copy);
    for (unsigned i = 0; i < server->disks_count; i++)
        print_place(out, server->disks[i], 0, i);
    fclose(out);
    report_key(server->name, key);
    registry_world_put(sim->registry, key, text);
    free(text);
}

static bool reaches_registry(const struct sim_cluster *sim, unsigned machine)
{
    for (unsigned i = 0; i < sim->nservers; i++)
        if (sim->servers[i].machine == machine &&
            sim->clock.now_ns < sim->servers[i].frozen_ns)
            return false;
    return sim->parted_ns == 0 ||
           !(sim->is_parted[machine] || sim->is_cut[machine][SIM_REGISTRY] ||
             sim->is_cut[SIM_REGISTRY][machine]);
}

static void look(struct processes *self, unsigned machine)
{
    struct sim_cluster *sim = self->sim;
    struct process *process = &self->list[machine];
    const char *text = registry_world_look(sim->registry, REGISTRY_MAP);
    uint64_t call = registry_world_version(sim->registry, REPORT_CALL);

    if (text != NULL)
        read_map(sim, text);
    if (process->map != sim->cluster)
        follow(self, machine);
    process->seen = registry_world_version(sim->registry, REGISTRY_MAP);
    if (call == process->answered || server_of(process->map, machine) == NULL)
        return;
    process->answered = call;
    answer(self, machine, server_of(process->map, machine));
}

static int turn(void *ctx)
{
    struct processes *self = ctx;
    struct sim_cluster *sim = self->sim;
    uint64_t now = sim->clock.now_ns;

    net_sim_rest(sim->fabric, NULL, now + TURN_NS);
    registry_poll(self->registry);
    for (unsigned i = sim->nservers; i-- > 0;)
        if (sim->servers[i].leave_ns != 0 && now >= sim->servers[i].leave_ns)
            sim_drop_copy(sim, i);
    for (unsigned i = 0; i < sim->config.ntargets; i++) {
        if (now < self->list[i].due_ns || !reaches_registry(sim, i))
            continue;
        self->list[i].due_ns = now + rng_below(&sim->rng, LOOK_NS);
        look(self, i);
    }
    return 0;
}

void processes_start(struct processes *self, struct sim_cluster *sim)
{
    const struct registry_config config = {.clock = &sim->clock.clock,
                                           .world = sim->registry};

    memset(self, 0, sizeof(*self));
    self->sim = sim;
    for (unsigned i = 0; i < SIM_TARGETS_MAX; i++)
        self->list[i].map = sim->cluster;
    for (unsigned i = 0; i < sim->nservers; i++) {
        struct sim_server *server = &sim->servers[i];

        server->place = cluster_copy(sim->cluster, server->id, server->copy);
        server->map = sim->cluster;
        server->map_version = &self->list[server->machine].seen;
    }
    for (unsigned i = 0; i < sim->config.ntargets; i++)
        sim_kill(sim, i); /* they start again, with those */
    if (registry_open(&registry_sim, &config, &self->registry) != 0 ||
        net_sim_actor_add(sim->fabric, turn, self) != 0)
        abort();
}

void processes_stop(struct processes *self)
{
    net_sim_actor_remove(self->sim->fabric, self);
    registry_close(self->registry);
}

bool processes_are_settled(const struct processes *self)
{
    const struct sim_cluster *sim = self->sim;

    for (unsigned i = 0; i < sim->config.ntargets; i++)
        if (self->list[i].seen !=
            registry_world_version(sim->registry, REGISTRY_MAP))
            return false;
    for (unsigned i = 0; i < sim->nservers; i++)
        if (sim->servers[i].leave_ns != 0)
            return false;
    return true;
}
