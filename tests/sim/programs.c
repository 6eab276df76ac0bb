/* SPDX-License-Identifier: BSD-3-Clause */
#include "sim/programs.h"

#include "doubles/net/priv.h"

#include <stdlib.h>
#include <ucontext.h>

#define STACK_SIZE ((size_t)256 << 10)

typeof(net_sim_step) __real_net_sim_step, __wrap_net_sim_step;

static struct program {
    program_fn *run; /* NULL: it has ended */
    ucontext_t context;
    uint64_t until_ns; /* it waits so long, or for news */
    uint64_t stalled_ns;
    bool has_left_news; /* it sleeps, and does not look */
    alignas(64) char stack[STACK_SIZE];
} programs[SIM_CLIENTS_MAX], *current;

static struct sim_cluster *world;
static ucontext_t scheduler;

static struct capstan_session *session_of(const struct program *program)
{
    return world->clients[program - programs];
}

static bool has_news(const struct program *program)
{
    return sim_ep_has_news((const struct sim_ep *)session_of(program)->net);
}

static void enter(void)
{
    current->run(session_of(current));
    current->run = NULL;
}

void program_start(struct sim_cluster *sim, unsigned client, program_fn *run)
{
    struct program *program = &programs[client];

    world = sim;
    if (program->run != NULL || getcontext(&program->context) != 0)
        abort();
    program->run = run;
    program->until_ns = program->stalled_ns = 0;
    program->context.uc_stack.ss_sp = program->stack;
    program->context.uc_stack.ss_size = STACK_SIZE;
    program->context.uc_link = &scheduler;
    makecontext(&program->context, enter, 0);
}

void program_join(unsigned client)
{
    while (programs[client].run != NULL)
        sim_run(world, 10 * NS_PER_MS);
}

bool program_stall(unsigned client, uint64_t for_ns)
{
    programs[client].stalled_ns = world->clock.now_ns + for_ns;
    return programs[client].run != NULL;
}

uint64_t program_stalled_until(unsigned client)
{
    return programs[client].stalled_ns;
}

static uint64_t due_ns(const struct program *program)
{
    uint64_t due =
        has_news(program) && !program->has_left_news ? 0 : program->until_ns;

    return due > program->stalled_ns ? due : program->stalled_ns;
}

static void resume(struct program *program)
{
    current = program;
    swapcontext(&scheduler, &program->context);
    current = NULL;
    program->has_left_news = has_news(program);
}

int __wrap_net_sim_step(struct net_sim_fabric *fabric, uint64_t until_ns)
{
    int nresumed = 0;

    if (current != NULL) {
        current->until_ns = until_ns;
        swapcontext(&current->context, &scheduler);
        return 0;
    }
    for (unsigned i = 0; i < SIM_CLIENTS_MAX; i++) {
        struct program *program = &programs[i];

        if (program->run != NULL && due_ns(program) <= world->clock.now_ns) {
            resume(program);
            nresumed++;
        }
        if (program->run != NULL && due_ns(program) < until_ns)
            until_ns = due_ns(program);
    }
    return nresumed > 0 ? nresumed : __real_net_sim_step(fabric, until_ns);
}
