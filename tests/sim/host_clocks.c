/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The clocks of simulated hosts, which may be wrong, step and jump.
 */
#include "sim/hosts.h"

#define STEP_MIN_NS (40 * NS_PER_MS)
#define EPOCH_NS (1800000000 * NS_PER_SEC)     /* the true time at the start */
#define WALL_ERROR_NS (12 * 3600 * NS_PER_SEC) /* at most, in each direction */

static uint64_t machine_now(const struct clock *clock)
{
    const struct sim_clock *self = (const struct sim_clock *)clock;

    return self->world->now_ns + self->ahead_ns;
}

static uint64_t machine_wall(const struct clock *clock)
{
    const struct sim_clock *self = (const struct sim_clock *)clock;

    return EPOCH_NS + self->world->now_ns + (uint64_t)self->wall_error_ns;
}

void sim_set_wall(struct sim_cluster *sim, unsigned host, int64_t error_ns)
{
    sim->clocks[host].wall_error_ns = error_ns;
}

static int64_t draw_error(struct sim_cluster *sim, uint64_t most_ns)
{
    return (int64_t)(rng_below(&sim->wall_rng, 2 * most_ns) - most_ns);
}

static int64_t draw_wall(struct sim_cluster *sim, unsigned host)
{
    bool issues_passes = sim->config.knows_users && host < SIM_TARGETS_MAX;

    return draw_error(sim, issues_passes ? 10 * NS_PER_SEC : WALL_ERROR_NS);
}

/* Step one host's wall clock: by up to a second, to the true time, or anywhere.
 * The next step follows within 40 ms to 20 s. */
void sim_step_some_wall(struct sim_cluster *sim)
{
    struct rng *rng = &sim->wall_rng;
    unsigned machines = sim->config.ntargets > sim->config.nmachines
                            ? sim->config.ntargets
                            : sim->config.nmachines;
    unsigned host = (unsigned)rng_below(rng, machines + sim->config.nclients);
    uint64_t within_ns = STEP_MIN_NS << rng_below(rng, 10);
    uint64_t kind = rng_below(rng, 4);

    host += host < machines ? 0 : SIM_TARGETS_MAX - machines;
    if (kind == 0)
        sim->clocks[host].wall_error_ns += draw_error(sim, NS_PER_SEC);
    else
        sim_set_wall(sim, host, kind == 1 ? 0 : draw_wall(sim, host));
    sim->next_step_ns = sim->clock.now_ns + rng_below(rng, within_ns);
}

void sim_init_clocks(struct sim_cluster *sim)
{
    bool is_wrong = sim->config.has_wrong_clocks;

    clock_virtual_init(&sim->clock);
    rng_init(&sim->wall_rng, sim->config.seed ^ 0x77616c6c);
    sim->next_step_ns = is_wrong ? 0 : UINT64_MAX;
    for (unsigned i = 0; i < SIM_HOSTS_MAX; i++)
        sim->clocks[i] = (struct sim_clock){
            .clock = {machine_now, machine_wall},
            .world = &sim->clock,
            .wall_error_ns = is_wrong ? draw_wall(sim, i) : 0};
}

void sim_jump(struct sim_cluster *sim, unsigned index, uint64_t by_ns)
{
    sim->clocks[index].ahead_ns += by_ns;
}
