/* SPDX-License-Identifier: BSD-3-Clause */
#include "sim/processes.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <ucontext.h>

#define STACK_SIZE ((size_t)512 << 10)
#define LOOK_NS (100 * NS_PER_MS)
#define RESTART_NS (800 * NS_PER_MS) /* at most, after a kill */
#define RETRY_NS (3 * NS_PER_SEC)    /* after it has refused to start */

static struct fiber {
    struct process process;
    ucontext_t context;
    const struct net *net; /* news there end its wait; or NULL */
    alignas(64) char stack[STACK_SIZE];
} fibers[MACHINES_MAX], *current;

static ucontext_t scheduler;
static struct sim_cluster *sim;
static struct registry
    *registry; /* late requests arrive only if one is polled */
static bool is_stopping;

const struct process *processes_at(unsigned machine)
{
    return &fibers[machine].process;
}

struct process *processes_caller(void)
{
    return current != NULL ? &current->process : NULL;
}

void processes_give_file(unsigned machine, const char *text)
{
    char *copy = strdup(text);

    if (copy == NULL)
        abort();
    free(fibers[machine].process.file);
    fibers[machine].process.file = copy;
}

static struct cluster *parse(const char *text)
{
    char error[CLUSTER_TEXT_MAX];
    struct cluster *cluster;

    if (cluster_parse(text, strlen(text), "cluster.yaml", &cluster, error) == 0)
        return cluster;
    fprintf(stderr, "%s\n", error);
    abort();
}

/*
 * One process.
 */

void processes_wait(uint64_t until_ns, const struct net *net)
{
    current->process.due_ns = until_ns;
    current->net = net;
    swapcontext(&current->context, &scheduler);
}

/* @return false: it was killed. */
static bool nap(const struct process *process)
{
    if (process->state != PROCESS_DIES)
        processes_wait(sim->clock.now_ns + FOLLOWER_TURN_NS, NULL);
    return process->state != PROCESS_DIES;
}

/* As main() of capstan-server. */
static void run(void)
{
    struct process *process = &current->process;

    process->host =
        (struct host){.name = process->name, .cluster = parse(process->file)};
    if (follower_start(&process->follower, &process->host, "cluster.yaml") ==
            0 &&
        process->state == PROCESS_STARTS) {
        process->state = PROCESS_RUNS;
        while (nap(process) && follower_turn(&process->follower))
            ;
    }
    follower_stop(&process->follower);
    cluster_destroy(&process->host.cluster);
    process->due_ns =
        sim->clock.now_ns + (process->state == PROCESS_DIES
                                 ? rng_below(&sim->rng, RESTART_NS)
                                 : RETRY_NS);
    process->state = PROCESS_OFF;
    current->net = NULL;
}

static void begin(struct fiber *fiber)
{
    if (getcontext(&fiber->context) != 0)
        abort();
    fiber->context.uc_stack.ss_sp = fiber->stack;
    fiber->context.uc_stack.ss_size = STACK_SIZE;
    fiber->context.uc_link = &scheduler;
    makecontext(&fiber->context, run, 0);
    fiber->process.state = PROCESS_STARTS;
    fiber->process.is_to_boot = false;
}

static void kill_process(struct process *process)
{
    if (process->state != PROCESS_OFF)
        process->state = PROCESS_DIES;
    for (unsigned i = 0; i < sim->nservers; i++)
        if (sim->servers[i].machine == process->machine) {
            sim_close_copy(&sim->servers[i]);
            sim->servers[i].handle = NULL;
        }
}

void processes_restart(unsigned machine)
{
    struct process *process = &fibers[machine].process;

    kill_process(process);
    process->is_to_boot = process->file != NULL;
    if (process->state == PROCESS_OFF)
        process->due_ns = sim->clock.now_ns + rng_below(&sim->rng, RESTART_NS);
}

/* Faults strike copies. @return until when the machine stands still. */
static uint64_t take_faults(struct process *process)
{
    uint64_t frozen_ns = 0;

    for (unsigned i = 0; i < sim->nservers; i++) {
        const struct sim_server *server = &sim->servers[i];

        if (server->machine != process->machine)
            continue;
        if (server->handle != NULL && server->target == NULL)
            kill_process(process);
        if (server->frozen_ns > frozen_ns)
            frozen_ns = server->frozen_ns;
    }
    return frozen_ns;
}

/* Dead copies stay in sim->servers, where faults and checks count them, until
 * their machine has opened what it has now, or has left the map. */
static void forget_closed(const struct process *process)
{
    for (unsigned i = sim->nservers; i-- > 0;)
        if (sim->servers[i].machine == process->machine &&
            sim->servers[i].handle == NULL)
            sim_drop_copy(sim, i);
}

static bool is_in_map(const struct process *process)
{
    return cluster_server(sim->cluster, process->name) != NULL;
}

static bool is_to_start(struct process *process)
{
    if (process->file == NULL && is_in_map(process))
        processes_give_file(process->machine, sim->cluster->text);
    return !is_stopping && (process->is_to_boot || is_in_map(process));
}

static int process_turn(void *ctx)
{
    struct fiber *fiber = ctx;
    struct process *process = &fiber->process;
    uint64_t now = sim->clock.now_ns, until_ns = take_faults(process);

    if (fiber->net == NULL && process->due_ns > until_ns)
        until_ns = process->due_ns;
    if (now < until_ns) {
        net_sim_rest(sim->fabric, NULL, until_ns);
        return 0;
    }
    if (process->state == PROCESS_OFF && !is_to_start(process)) {
        forget_closed(process);
        net_sim_rest(sim->fabric, NULL, now + RESTART_NS);
        return 0;
    }
    if (process->state == PROCESS_OFF)
        begin(fiber);
    directories_enter(process->state == PROCESS_DIES ? NO_MACHINE
                                                     : process->machine);
    current = fiber;
    swapcontext(&scheduler, &fiber->context);
    current = NULL;
    if (process->state == PROCESS_RUNS)
        forget_closed(process);
    net_sim_rest(sim->fabric, fiber->net, process->due_ns);
    return 1;
}

/*
 * The map.
 */

/* sim->cluster is what etcd had last, and keeps all maps before it. */
static void take_map(const char *text)
{
    struct cluster *next;

    if (text == NULL || strcmp(text, sim->cluster->text) == 0)
        return;
    next = parse(text);
    next->before = sim->cluster;
    sim->cluster = next;
}

static bool is_named(const struct sim_server *server)
{
    const struct cluster_target *entry =
        cluster_copy(sim->cluster, server->id, server->copy);

    return entry != NULL && strcmp(entry->directory, server->directory) == 0 &&
           strcmp(entry->server->name, fibers[server->machine].process.name) ==
               0;
}

static bool is_replaced(const struct sim_server *server)
{
    const struct cluster_target *other =
        cluster_target(sim->cluster, server->id);

    while (other != NULL && other->replaces != server->copy)
        other = other->next;
    return other != NULL || !is_named(server);
}

static int map_turn(void *ctx)
{
    (void)ctx;
    net_sim_rest(sim->fabric, NULL, sim->clock.now_ns + LOOK_NS);
    registry_poll(registry);
    take_map(registry_world_look(sim->registry, REGISTRY_MAP));
    for (unsigned i = 0; i < sim->nservers; i++)
        sim->servers[i].is_replaced = is_replaced(&sim->servers[i]);
    return 0;
}

static bool is_settled(const struct process *process)
{
    const struct host *host = &process->host;

    if (!is_in_map(process))
        return process->state == PROCESS_OFF && !process->is_to_boot;
    return process->state == PROCESS_RUNS && host->is_settled &&
           strcmp(host->cluster->text, sim->cluster->text) == 0 &&
           atomic_load(&host->map_version) ==
               registry_world_version(sim->registry, REGISTRY_MAP);
}

bool processes_are_settled(void)
{
    const char *text = registry_world_look(sim->registry, REGISTRY_MAP);

    take_map(text);
    if (text == NULL && sim->cluster->version > 0)
        return false;
    for (unsigned i = 0; i < MACHINES_MAX; i++)
        if (!is_settled(&fibers[i].process))
            return false;
    for (unsigned i = 0; i < sim->nservers; i++)
        if (sim->servers[i].target == NULL || !is_named(&sim->servers[i]))
            return false;
    return true;
}

/*
 * All of them.
 */

void processes_start(struct sim_cluster *cluster)
{
    const struct registry_config config = {.clock = &cluster->clock.clock,
                                           .world = cluster->registry};

    sim = cluster;
    is_stopping = false;
    directories_create(sim);
    for (unsigned i = 0; i < MACHINES_MAX; i++) {
        struct process *process = &fibers[i].process;

        *process = (struct process){.sim = sim, .machine = i};
        snprintf(process->name, sizeof(process->name), "s%u", i + 1);
        if (net_sim_actor_add(sim->fabric, process_turn, &fibers[i]) != 0)
            abort();
    }
    if (registry_open(&registry_sim, &config, &registry) != 0 ||
        net_sim_actor_add(sim->fabric, map_turn, &registry) != 0)
        abort();
}

void processes_stop(void)
{
    is_stopping = true;
    for (unsigned i = 0; i < MACHINES_MAX; i++)
        kill_process(&fibers[i].process);
    for (unsigned i = 0; i < MACHINES_MAX; i++) {
        while (fibers[i].process.state != PROCESS_OFF)
            sim_run(sim, LOOK_NS);
        net_sim_actor_remove(sim->fabric, &fibers[i]);
        forget_closed(&fibers[i].process);
        free(fibers[i].process.file);
    }
    net_sim_actor_remove(sim->fabric, &registry);
    registry_close(registry);
    directories_destroy();
}
