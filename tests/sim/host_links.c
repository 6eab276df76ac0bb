/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The links between simulated hosts and to the registry, which may be cut.
 */
#include "sim/hosts.h"

#include <string.h>

unsigned sim_host_of(const struct sim_cluster *sim, const struct net *net)
{
    for (unsigned i = 0; i < sim->nservers; i++)
        if (sim->servers[i].target != NULL &&
            srv_target_net(sim->servers[i].target) == net)
            return sim->servers[i].machine;
    for (unsigned i = 0; i < sim->config.nclients; i++)
        if (sim->clients[i] != NULL && sim->clients[i]->net == net)
            return SIM_TARGETS_MAX + i;
    for (unsigned i = 0; i < SIM_TARGETS_MAX; i++)
        if (sim->probes[i] == net)
            return i;
    return 0;
}

static uint64_t link_of(void *ctx, const struct net *from, const struct net *to)
{
    const struct sim_cluster *sim = ctx;
    unsigned a = sim_host_of(sim, from), b = sim_host_of(sim, to);

    if (sim->is_parted[a] == sim->is_parted[b] && !sim->is_cut[a][b])
        return 0;
    return sim->holds ? sim->parted_ns : NET_SIM_NEVER;
}

void sim_part_somehow(struct sim_cluster *sim, unsigned index, uint64_t for_ns)
{
    for (unsigned i = 0; i < SIM_TARGETS_MAX + SIM_CLIENTS_MAX; i++)
        sim->is_parted[i] = i == index || rng_chance(&sim->rng, 30);
    sim->holds = rng_chance(&sim->rng, 50);
    sim_part(sim, for_ns);
}

/* A machine, a client or the registry. */
static unsigned any_party(struct sim_cluster *sim)
{
    unsigned machines = sim->config.ntargets;
    unsigned lot =
        (unsigned)rng_below(&sim->rng, machines + sim->config.nclients + 1);

    if (lot < machines)
        return lot;
    lot -= machines;
    return lot < sim->config.nclients ? SIM_TARGETS_MAX + lot : SIM_REGISTRY;
}

void sim_cut_somehow(struct sim_cluster *sim, unsigned index, uint64_t for_ns)
{
    memset(sim->is_parted, 0, sizeof(sim->is_parted));
    do {
        unsigned other = any_party(sim);
        uint64_t ways = 1 + rng_below(&sim->rng, 3);

        if (other != index) {
            sim->is_cut[index][other] |= (ways & 1) != 0;
            sim->is_cut[other][index] |= (ways & 2) != 0;
        }
        if (rng_chance(&sim->rng, 30))
            index = (unsigned)rng_below(&sim->rng, sim->config.ntargets);
    } while (rng_chance(&sim->rng, 60));
    sim->holds = rng_chance(&sim->rng, 50);
    sim_part(sim, for_ns);
}

void sim_part(struct sim_cluster *sim, uint64_t for_ns)
{
    for (unsigned i = 0; i < sim->config.ntargets; i++) {
        registry_world_cut(sim->registry, i,
                           sim->is_parted[i] || sim->is_cut[i][SIM_REGISTRY]);
        registry_world_deafen(sim->registry, i, sim->is_cut[SIM_REGISTRY][i]);
    }
    sim->parted_ns = sim->clock.now_ns + for_ns;
    net_sim_set_links(sim->fabric, link_of, sim);
}

void sim_unite(struct sim_cluster *sim)
{
    sim->parted_ns = 0;
    memset(sim->is_cut, 0, sizeof(sim->is_cut));
    for (unsigned i = 0; i < sim->config.ntargets; i++) {
        registry_world_cut(sim->registry, i, false);
        registry_world_deafen(sim->registry, i, false);
    }
    net_sim_set_links(sim->fabric, NULL, NULL);
}
