/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Computes broadcast routes: each rank's parent and children for bytes that
 * several ranks read. The bytes enter each node once, at its head rank, and
 * spread there by a binary tree.
 *
 * Between nodes they follow a chain, so they leave each node at most once. A
 * chain of k nodes needs k chunk times to fill. Where that is much of the whole
 * time (short reads, thousands of nodes), a binary tree takes its place. Every
 * other lane mirrors the tree, so that the leaves of one are the inner nodes of
 * the other (Sanders, Speck and Traeff, "Two-tree algorithms for full bandwidth
 * broadcast, reduction and scan", 2009).
 *
 * Units    bytes; ranks of the file's communicator.
 * Threads  pure; any.
 * Failure  none.
 */
#ifndef CAPSTAN_ADIO_COLL_ROUTE_H
#define CAPSTAN_ADIO_COLL_ROUTE_H

#include "adio/coll/core/nodes.h"

#include <stddef.h>

#define COLL_NO_RANK (-1)
#define COLL_ROUTE_WITHIN 2 /* to[] before it are on other nodes */
#define COLL_ROUTE_MAX 4

/* A rank's part in a route. */
struct coll_route {
    int32_t from; /* COLL_NO_RANK: the route begins here */
    int32_t to[COLL_ROUTE_MAX];
};

/* The traffic that a route is chosen for. */
struct coll_traffic {
    uint64_t bytes;       /* that a rank takes in, on all its routes */
    uint64_t chunk_bytes; /* of a message */
    uint32_t lane;        /* routes of other lanes load other ranks */
};

/* A rank on a route. */
struct coll_member {
    uint64_t group; /* members of one group have one route */
    int rank;
    uint32_t node;
    size_t index;      /* the caller's */
    size_t node_begin; /* scratch: in member i, where the i-th node begins */
    struct coll_route route;
    uint32_t onward; /* nodes of a chain behind this one; 0 in a tree */
};

/** Choose a message size with which a chain of `nnodes` fills quickly. */
uint64_t coll_route_chunk_bytes(uint64_t bytes, size_t nnodes);

/** Sort by group, node and rank. */
void coll_members_sort(struct coll_member *members, size_t n);

/** Count the nodes of members; those of one node are adjacent. */
size_t coll_route_nodes(const struct coll_member *members, size_t n);

/** Set the route of each of n > 0 members; those of one node are adjacent. Lane
 * 0 begins at the first member. */
void coll_route_members(struct coll_member *members, size_t n,
                        const struct coll_traffic *traffic);

/**
 * Compute a rank's links in the route from aggregator traffic->lane, one of n,
 * to all ranks.
 */
struct coll_route coll_route_all(const struct coll_nodes *nodes, int rank,
                                 uint32_t n,
                                 const struct coll_traffic *traffic);

/** Count the nodes after this one in coll_route_all()'s chain; 0 in a tree. */
uint32_t coll_route_all_onward(const struct coll_nodes *nodes,
                               const struct coll_traffic *traffic);

#endif
