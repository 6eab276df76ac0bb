/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Shares of a link that behaves as under TCP: each socket that has bytes gets the
 * same rate, however many it has. sim/test_shares.c has queues that are FIFO.
 */
#include "server/data/fair.h"

#include "base/clock.h"
#include "base/number.h"
#include "rpc/rpc.h"
#include "tests/base/unit.h"

#include <stdio.h>
#include <string.h>

#define TARGETS 6
#define PROCESSES_MAX 16
#define TICKETS 32 /* of a socket */
#define TICK_NS (200 * NS_PER_US)
#define TICK_BYTES 5000u /* 200 Mbit/s */

struct socket {
    struct fair_ticket tickets[TICKETS];
    unsigned nbegun, nended;
    uint64_t sent; /* bytes of the oldest ticket */
};

/* A job always wants more, by one socket for each process and target. */
struct job {
    uint64_t tenant;
    unsigned nprocesses, ntargets;
    uint64_t socket_max; /* bytes that one of them takes in a tick */
    struct fair_flow *flows[TARGETS];
    struct socket sockets[TARGETS][PROCESSES_MAX];
    unsigned turns[TARGETS];
    uint64_t bytes;
};

static struct fair_server server;
static struct fair targets[TARGETS];
static struct job jobs[2];
static uint64_t now;

/* Begin the tickets that a job may have. @return its sockets with bytes. */
static unsigned fill(struct job *job, unsigned target)
{
    struct socket *sockets = job->sockets[target];
    struct fair_flow *flow = job->flows[target];
    unsigned nbusy = 0;

    while (fair_allows(flow, false)) {
        struct socket *socket =
            &sockets[job->turns[target]++ % job->nprocesses];
        struct fair_ticket *ticket = &socket->tickets[socket->nbegun % TICKETS];

        if (ticket->window != NULL)
            break;
        socket->nbegun++;
        ticket->bytes = fair_piece(flow, 64u << 10);
        fair_begin(flow, ticket, now);
    }
    for (unsigned i = 0; i < job->nprocesses; i++)
        nbusy += sockets[i].nbegun != sockets[i].nended;
    return nbusy;
}

static void send_bytes(struct job *job, struct socket *socket, uint64_t bytes)
{
    struct fair_ticket *oldest = &socket->tickets[socket->nended % TICKETS];

    if (socket->nbegun == socket->nended)
        return;
    socket->sent += least(bytes, job->socket_max);
    if (socket->sent < oldest->bytes)
        return;
    socket->sent -= oldest->bytes;
    socket->nended++;
    job->bytes += oldest->bytes;
    fair_end(oldest, now);
}

static void tick(void)
{
    unsigned nbusy = 0;

    now += TICK_NS;
    for (unsigned t = 0; t < TARGETS; t++)
        fair_poll(&targets[t], now);
    for (struct job *job = jobs; job < jobs + 2; job++)
        for (unsigned t = 0; t < job->ntargets; t++)
            nbusy += fill(job, t);
    for (struct job *job = jobs; nbusy > 0 && job < jobs + 2; job++)
        for (unsigned t = 0; t < job->ntargets; t++)
            for (unsigned i = 0; i < job->nprocesses; i++)
                send_bytes(job, &job->sockets[t][i], TICK_BYTES / nbusy);
}

static void start_server(void)
{
    memset(&server, 0, sizeof(server));
    now = NS_PER_SEC;
    for (unsigned t = 0; t < TARGETS; t++)
        CU_ASSERT_FATAL(fair_init(&targets[t], &server, 4) == 0);
}

static void stop_server(void)
{
    for (unsigned t = 0; t < TARGETS; t++)
        fair_fini(&targets[t]);
}

static void expect_shares(double least_first, double least_second)
{
    const unsigned ticks = 6 * NS_PER_SEC / TICK_NS;
    const double all = (double)ticks * TICK_BYTES;
    double first, second;

    start_server();
    for (struct job *job = jobs; job < jobs + 2; job++)
        for (unsigned t = 0; t < job->ntargets; t++)
            job->flows[t] = fair_get(&targets[t], job->tenant, FAIR_READS);
    for (unsigned i = 0; i < ticks / 2; i++)
        tick();
    jobs[0].bytes = jobs[1].bytes = 0;
    for (unsigned i = 0; i < ticks; i++)
        tick();
    first = (double)jobs[0].bytes / all;
    second = (double)jobs[1].bytes / all;
    printf("[%.2f %.2f] ", first, second);
    CU_ASSERT(first >= least_first && second >= least_second);
    stop_server();
}

static void test_few_sockets_get_their_share(void)
{
    for (unsigned ntargets = 1; ntargets <= TARGETS; ntargets++) {
        jobs[0] = (struct job){.tenant = 10, 1, ntargets, TICK_BYTES};
        jobs[1] = (struct job){.tenant = 11, 16, TARGETS, TICK_BYTES};
        expect_shares(0.4, 0.4);
    }
}

static void test_a_slow_client_leaves_the_rest_to_others(void)
{
    jobs[0] = (struct job){.tenant = 10, 1, 1, TICK_BYTES / 10};
    jobs[1] = (struct job){.tenant = 11, 16, TARGETS, TICK_BYTES};
    expect_shares(0.08, 0.8 * 0.9);
}

static void test_paced_upkeep_keeps_a_share(void)
{
    jobs[0] = (struct job){.tenant = 10, 1, 2, TICK_BYTES};
    jobs[1] = (struct job){.tenant = RPC_TENANT_UPKEEP, 1, TARGETS, TICK_BYTES};
    expect_shares(0.7, 0.15);
}

static void test_only_reads_that_overlap_shorten_the_queue_of_writes(void)
{
    struct fair_ticket ticket = {.bytes = 1u << 20};
    struct fair_flow *writes;

    start_server();
    fair_put(fair_get(targets, 10, FAIR_READS));
    writes = fair_get(targets, 10, FAIR_WRITES);
    fair_begin(writes, &ticket, now);
    fair_poll(targets, now += 10 * NS_PER_MS);
    CU_ASSERT(!fair_is_shared(writes));
    fair_put(fair_get(targets, 10, FAIR_READS));
    fair_poll(targets, now += 10 * NS_PER_MS);
    CU_ASSERT(fair_is_shared(writes));
    fair_end(&ticket, now);
    fair_poll(targets, now += 2 * NS_PER_SEC);
    CU_ASSERT(!fair_is_shared(writes));
    stop_server();
}

int main(void)
{
    const struct unit_test tests[] = {
        UNIT_TEST(test_few_sockets_get_their_share),
        UNIT_TEST(test_a_slow_client_leaves_the_rest_to_others),
        UNIT_TEST(test_paced_upkeep_keeps_a_share),
        UNIT_TEST(test_only_reads_that_overlap_shorten_the_queue_of_writes),
    };

    return UNIT_MAIN("server/fair", tests);
}
