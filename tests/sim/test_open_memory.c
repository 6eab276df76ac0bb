/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Where registering pins memory, any peer may guess a key. So no endpoint has
 * memory open at rest, and during a transfer none has bytes of an earlier one, or
 * of the program, open. Covers direct and staged reads and writes, the way to a
 * second copy, and a fill.
 */
#include "sim/sim_cluster.h"

#include "capstan/file.h"
#include "client/cli.h"
#include "server/server.h"

#include "tests/base/unit.h"

#include <string.h>

#define BYTES (3u << 20)
#define TARGETS 2u
#define PROGRAM 'p' /* between the pieces of a transfer */

static struct sim_cluster sim;
static char memory[BYTES];
static char own; /* of the file that is in transfer; 0: there is none */
static size_t nopen, nforeign;

/* A buffer that peers may only write can keep old bytes. */
static void look(const char *bytes, size_t len, unsigned access)
{
    nopen++;
    for (size_t i = 0; own != 0 && i < len; i += 499)
        nforeign += (access & NET_REMOTE_READ) != 0
                        ? bytes[i] != own && bytes[i] != 0
                        : bytes[i] == PROGRAM;
}

static void look_everywhere(void *ctx, struct sim_server *server)
{
    net_sim_visit_open(sim.clients[0]->net, look);
    for (unsigned i = 0; i < sim.nservers; i++)
        if (sim.servers[i].target != nullptr)
            net_sim_visit_open(sim.servers[i].target->net, look);
}

static void expect_closed(void)
{
    CU_ASSERT(nopen > 0);
    CU_ASSERT_EQUAL(nforeign, 0);
    nopen = nforeign = 0;
    look_everywhere(nullptr, nullptr);
    CU_ASSERT_EQUAL(nopen, 0);
}

static void await_copies(void)
{
    uint64_t until_ns = sim.clock.now_ns + 600 * NS_PER_SEC;

    do
        sim_run(&sim, NS_PER_SEC);
    while (sim_counter(&sim, COUNTER_copies_in_sync) != 2 * TARGETS &&
           sim.clock.now_ns < until_ns);
    CU_ASSERT_EQUAL(sim_counter(&sim, COUNTER_copies_in_sync), 2 * TARGETS);
}

/* Write a file of one letter, and read it. */
static void transfer(char letter, uint32_t length, uint32_t count, uint32_t gap)
{
    const struct capstan_run run = {0,     length, length,
                                    count, memory, length + gap};
    const char name[] = {'/', letter, '\0'};
    struct capstan_file *file;
    uint64_t done;

    memset(memory, PROGRAM, sizeof(memory));
    for (uint32_t i = 0; i < count; i++)
        memset(memory + i * (length + gap), letter, length);
    own = letter;
    CU_ASSERT_FATAL(capstan_file_open(sim.clients[0], name,
                                      CAPSTAN_OPEN_READ | CAPSTAN_OPEN_WRITE |
                                          CAPSTAN_OPEN_CREATE,
                                      nullptr, &file) == 0);
    CU_ASSERT_EQUAL(capstan_file_writev(file, &run, 1, &done), 0);
    expect_closed();
    memory[0] = 0;
    CU_ASSERT_EQUAL(capstan_file_readv(file, &run, 1, &done), 0);
    CU_ASSERT_EQUAL(memory[0], letter);
    expect_closed();
    CU_ASSERT_EQUAL(capstan_file_close(&file), 0);
    own = 0;
}

static void test_only_bytes_in_transfer_are_open(void)
{
    sim_init(&sim, &(struct sim_config){.seed = 1,
                                        .ntargets = TARGETS,
                                        .ncopies = 2,
                                        .nclients = 1,
                                        .stripe_size = 65536,
                                        .timeout_ms = 600000,
                                        .pins_memory = true});
    await_copies();
    sim.watch = look_everywhere;
    transfer('a', 2u << 20, 1, 0);
    transfer('b', 200000, 1, 0);
    transfer('c', 180000, 1, 0);
    transfer('d', 400000, 5, 100000);
    transfer('e', 3000, 200, 1000);

    sim_device_loss(&sim, TARGETS);
    await_copies();
    expect_closed();
    sim_fini(&sim);
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_only_bytes_in_transfer_are_open),
    };

    return UNIT_MAIN("open memory", tests);
}
