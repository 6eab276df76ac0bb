/* SPDX-License-Identifier: BSD-3-Clause */
/* Routes over machines that are not here: every rank is reached once. */
#include "test_coll.h"

#include "adio/coll/core/route.h"

#include <string.h>

#define RANKS_MAX 200
#define LONG_READ (1ull << 40)

struct machine {
    int n;
    int nnodes;
    int node_of[RANKS_MAX];
    struct coll_route routes[RANKS_MAX];
    uint32_t onward[RANKS_MAX];
};

/* Nodes of uneven sizes, whose ranks are in no order. */
static void draw_machine(struct machine *machine, struct rng *rng)
{
    machine->nnodes = 1 + (int)rng_below(rng, 40);
    machine->n = machine->nnodes + (int)rng_below(rng, RANKS_MAX - 40);
    for (int rank = 0; rank < machine->n; rank++)
        machine->node_of[rank] =
            rank < machine->nnodes
                ? rank
                : (int)rng_below(rng, (unsigned)machine->nnodes);
}

/* @return the ranks that are reached from this one, itself too. */
static int follow(const struct machine *machine, int rank, int *copies_out)
{
    int n = 1;

    for (int i = 0; i < COLL_ROUTE_MAX; i++) {
        int to = machine->routes[rank].to[i];

        if (to == COLL_NO_RANK)
            continue;
        CHECK(machine->routes[to].from == rank);
        CHECK((machine->node_of[to] != machine->node_of[rank]) ==
              (i < COLL_ROUTE_WITHIN));
        copies_out[machine->node_of[rank]] += i < COLL_ROUTE_WITHIN;
        n += follow(machine, to, copies_out);
    }
    return n;
}

/* Adds to the copies that leave each node. @return the root. */
static int check_routes(const struct machine *machine, int *copies_inout)
{
    int copies[RANKS_MAX] = {0}, root = 0, entered = 0;

    while (root < machine->n - 1 && machine->routes[root].from != COLL_NO_RANK)
        root++;
    CHECK(follow(machine, root, copies) == machine->n);
    for (int node = 0; node < machine->nnodes; node++) {
        entered += copies[node];
        copies_inout[node] += copies[node];
    }
    CHECK(entered == machine->nnodes - 1);
    return root;
}

static void route_members(struct machine *machine,
                          const struct coll_traffic *traffic)
{
    struct coll_member members[RANKS_MAX];
    size_t n = (size_t)machine->n;

    for (int rank = 0; rank < machine->n; rank++)
        members[rank] = (struct coll_member){
            .rank = rank, .node = (uint32_t)machine->node_of[rank]};
    coll_members_sort(members, n);
    CHECK(coll_route_nodes(members, n) == (size_t)machine->nnodes);
    coll_route_members(members, n, traffic);
    for (size_t i = 0; i < n; i++) {
        machine->routes[members[i].rank] = members[i].route;
        machine->onward[members[i].rank] = members[i].onward;
    }
}

/* As each rank finds its own. @return the lane's aggregator. */
static int route_all(struct machine *machine,
                     const struct coll_traffic *traffic)
{
    static int locals[RANKS_MAX][RANKS_MAX];
    struct coll_node all[RANKS_MAX] = {0};
    struct coll_nodes nodes = {
        .size = machine->n, .nnodes = machine->nnodes, .nodes = all};
    uint32_t n = traffic->lane + 1;

    for (int rank = 0; rank < machine->n; rank++)
        locals[machine->node_of[rank]][all[machine->node_of[rank]].ranks++] =
            rank;
    for (int node = 0; node < machine->nnodes; node++)
        for (int i = 0; i < NODE_CANDIDATES; i++)
            all[node].candidates[i] = locals[node][i % all[node].ranks];
    for (int rank = 0; rank < machine->n; rank++) {
        nodes.here = machine->node_of[rank];
        nodes.ranks_here = all[nodes.here].ranks;
        nodes.locals = locals[nodes.here];
        machine->routes[rank] = coll_route_all(&nodes, rank, n, traffic);
        machine->onward[rank] = coll_route_all_onward(&nodes, traffic);
    }
    return coll_nodes_rank(&nodes, traffic->lane, n);
}

static void test_long_reads_leave_each_node_once(struct machine *machine,
                                                 uint32_t lane)
{
    struct coll_traffic traffic = {LONG_READ, 1u << 20, lane};

    for (int is_all = 0; is_all < 2; is_all++) {
        int copies[RANKS_MAX] = {0}, aggregator = -1, root;

        if (is_all)
            aggregator = route_all(machine, &traffic);
        else
            route_members(machine, &traffic);
        root = check_routes(machine, copies);
        CHECK(!is_all || root == aggregator);
        for (int node = 0; node < machine->nnodes; node++)
            CHECK(copies[node] <= 1);
        CHECK(machine->onward[root] == (uint32_t)machine->nnodes - 1);
        for (int rank = 0; rank < machine->n; rank++) {
            int next = machine->routes[rank].to[0];

            CHECK(next == COLL_NO_RANK ||
                  machine->onward[next] + 1 == machine->onward[rank]);
        }
    }
}

/* Two lanes are two trees: few nodes are inner nodes of both. */
static void test_short_reads_take_mirrored_trees(struct machine *machine)
{
    int copies[RANKS_MAX] = {0}, nloaded = 0;

    for (uint32_t lane = 0; lane < 2; lane++) {
        route_members(machine, &(struct coll_traffic){1000, 1000, lane});
        check_routes(machine, copies);
    }
    for (int node = 0; node < machine->nnodes; node++)
        nloaded += copies[node] > 2;
    CHECK(nloaded <= 2);
    memset(copies, 0, sizeof(copies));
    route_all(machine, &(struct coll_traffic){1000, 1000, 0});
    check_routes(machine, copies);
    CHECK(machine->nnodes < 3 || copies[0] == 2);
}

void test_routes(uint64_t seed)
{
    static struct machine machine;
    struct rng rng;

    test.what = "routes";
    rng_init(&rng, seed + (unsigned)test.rank);
    for (int i = 0; i < 20; i++) {
        draw_machine(&machine, &rng);
        test_long_reads_leave_each_node_once(
            &machine, (uint32_t)rng_below(&rng, (unsigned)machine.nnodes));
        test_short_reads_take_mirrored_trees(&machine);
    }
}
