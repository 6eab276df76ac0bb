/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A chain is a tree with one child a vertex, so both are numbered as heaps,
 * counted from the root around the circle of nodes, or of a node's ranks.
 *
 * Possible failure modes: none.
 */
#include "adio/coll/core/route.h"

#include <stdlib.h>

#define CHUNK_MIN (60u << 10) /* Open MPI sends it over TCP without asking */
#define CHUNK_MAX (1u << 20)
#define START_SHARE 128     /* a chain should fill in 1 / 128 of the time */
#define START_SHARE_LEAST 4 /* where it takes more than a quarter: trees */
#define NONE SIZE_MAX

struct tree {
    size_t n;
    size_t root;
    size_t arity;
    bool is_mirrored;
};

struct links {
    size_t parent; /* NONE: the root */
    size_t children[2];
};

uint64_t coll_route_chunk_bytes(uint64_t bytes, size_t nnodes)
{
    uint64_t chunk = bytes / START_SHARE / nnodes / CHUNK_MIN * CHUNK_MIN;

    if (chunk < CHUNK_MIN)
        return CHUNK_MIN;
    return chunk < CHUNK_MAX ? chunk : CHUNK_MAX;
}

static struct tree tree_of_nodes(size_t n, size_t root,
                                 const struct coll_traffic *traffic)
{
    bool is_chain = n <= 2 || (n - 2) * traffic->chunk_bytes <=
                                  traffic->bytes / START_SHARE_LEAST;

    return (struct tree){n, root, is_chain ? 1 : 2,
                         !is_chain && traffic->lane % 2 != 0};
}

/* Map a heap number to its vertex. */
static size_t vertex_at(const struct tree *tree, size_t number)
{
    return (tree->root + (tree->is_mirrored ? tree->n - number : number)) %
           tree->n;
}

static size_t number_of(const struct tree *tree, size_t vertex)
{
    size_t number = (vertex + tree->n - tree->root) % tree->n;

    return tree->is_mirrored ? (tree->n - number) % tree->n : number;
}

/*
 * Count the nodes of a chain behind a vertex. Trees get 0, since a node that
 * favoured some lanes would starve the subtrees of others.
 */
static uint32_t onward_of(const struct tree *tree, size_t vertex)
{
    return tree->arity > 1 ? 0
                           : (uint32_t)(tree->n - 1 - number_of(tree, vertex));
}

static struct links links_of(const struct tree *tree, size_t vertex)
{
    size_t number = number_of(tree, vertex);
    struct links links = {NONE, {NONE, NONE}};

    if (number > 0)
        links.parent = vertex_at(tree, (number - 1) / tree->arity);
    for (size_t i = 0; i < tree->arity; i++)
        if (number * tree->arity + 1 + i < tree->n)
            links.children[i] = vertex_at(tree, number * tree->arity + 1 + i);
    return links;
}

typedef int rank_fn(const void *arg, size_t vertex);

/* Set route->from to a vertex's parent rank, and to[0..1] to its children. */
static void join(struct coll_route *route, int32_t *to, struct links links,
                 rank_fn *rank_of, const void *arg)
{
    if (links.parent != NONE)
        route->from = rank_of(arg, links.parent);
    for (int i = 0; i < 2; i++)
        if (links.children[i] != NONE)
            to[i] = rank_of(arg, links.children[i]);
}

static const struct coll_route no_route = {
    COLL_NO_RANK, {COLL_NO_RANK, COLL_NO_RANK, COLL_NO_RANK, COLL_NO_RANK}};

/* --- Some ranks --- */

struct group {
    const struct coll_member *members;
    size_t n;
    size_t nnodes;
    uint32_t lane;
};

static int by_group(const void *left, const void *right)
{
    const struct coll_member *a = left, *b = right;

    if (a->group != b->group)
        return a->group < b->group ? -1 : 1;
    if (a->node != b->node)
        return a->node < b->node ? -1 : 1;
    return a->rank - b->rank;
}

void coll_members_sort(struct coll_member *members, size_t n)
{
    qsort(members, n, sizeof(*members), by_group);
}

size_t coll_route_nodes(const struct coll_member *members, size_t n)
{
    size_t nnodes = 0;

    for (size_t i = 0; i < n; i++)
        nnodes += i == 0 || members[i].node != members[i - 1].node;
    return nnodes;
}

static struct tree tree_within(const struct group *group, size_t node)
{
    size_t end = node + 1 < group->nnodes ? group->members[node + 1].node_begin
                                          : group->n;
    size_t n = end - group->members[node].node_begin;

    return (struct tree){n, group->lane / group->nnodes % n, 2, false};
}

static int member_rank(const void *arg, size_t vertex)
{
    return ((const struct coll_member *)arg)[vertex].rank;
}

static int group_head(const void *arg, size_t node)
{
    const struct group *group = arg;

    return group
        ->members[group->members[node].node_begin +
                  tree_within(group, node).root]
        .rank;
}

void coll_route_members(struct coll_member *members, size_t n,
                        const struct coll_traffic *traffic)
{
    struct group group = {members, n, 1, traffic->lane};
    struct tree between;

    members[0].node_begin = 0;
    for (size_t i = 1; i < n; i++)
        if (members[i].node != members[i - 1].node)
            members[group.nnodes++].node_begin = i;
    between =
        tree_of_nodes(group.nnodes, traffic->lane % group.nnodes, traffic);
    for (size_t node = 0; node < group.nnodes; node++) {
        struct coll_member *locals = &members[members[node].node_begin];
        struct tree within = tree_within(&group, node);

        for (size_t i = 0; i < within.n; i++) {
            struct coll_route *route = &locals[i].route;

            *route = no_route;
            locals[i].onward = onward_of(&between, node);
            join(route, route->to + COLL_ROUTE_WITHIN, links_of(&within, i),
                 member_rank, locals);
            if (i == within.root)
                join(route, route->to, links_of(&between, node), group_head,
                     &group);
        }
    }
}

/* --- All ranks --- */

struct everybody {
    const struct coll_nodes *nodes;
    int root;
    size_t root_node;
    uint32_t lane;
};

static int node_head(const void *arg, size_t node)
{
    const struct everybody *all = arg;

    if (node == all->root_node)
        return all->root;
    return all->nodes->nodes[node].candidates[all->lane % NODE_CANDIDATES];
}

static int local_rank(const void *arg, size_t vertex)
{
    return ((const struct coll_nodes *)arg)->locals[vertex];
}

static size_t local_index(const struct coll_nodes *nodes, int rank)
{
    size_t i = 0;

    while (nodes->locals[i] != rank)
        i++;
    return i;
}

struct coll_route coll_route_all(const struct coll_nodes *nodes, int rank,
                                 uint32_t n, const struct coll_traffic *traffic)
{
    struct everybody all = {nodes, coll_nodes_rank(nodes, traffic->lane, n),
                            (size_t)coll_nodes_node(nodes, traffic->lane),
                            traffic->lane};
    int head = node_head(&all, (size_t)nodes->here);
    struct tree between =
        tree_of_nodes((size_t)nodes->nnodes, all.root_node, traffic);
    struct tree within = {(size_t)nodes->ranks_here, local_index(nodes, head),
                          2, false};
    struct coll_route route = no_route;

    join(&route, route.to + COLL_ROUTE_WITHIN,
         links_of(&within, local_index(nodes, rank)), local_rank, nodes);
    if (rank == head)
        join(&route, route.to, links_of(&between, (size_t)nodes->here),
             node_head, &all);
    return route;
}

uint32_t coll_route_all_onward(const struct coll_nodes *nodes,
                               const struct coll_traffic *traffic)
{
    struct tree between =
        tree_of_nodes((size_t)nodes->nnodes,
                      (size_t)coll_nodes_node(nodes, traffic->lane), traffic);

    return onward_of(&between, (size_t)nodes->here);
}
