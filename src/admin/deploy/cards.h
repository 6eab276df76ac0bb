/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Finds each host's usable RDMA cards for `capstan up`, and chooses one address
 * for each host, and its further cards. The addresses are kept in the cluster file alone.
 *
 * Threads  one.
 * Failure  is described in a text; nothing is printed.
 */
#ifndef CAPSTAN_ADMIN_DEPLOY_CARDS_H
#define CAPSTAN_ADMIN_DEPLOY_CARDS_H

#include <stdio.h>

#include "base/rdma.h"
#include "admin/deploy/hosts.h"

#define CARDS_MAX 16
#define CARDS_WHY_MAX 768

/* The cards of one host, the fastest first. */
struct cards {
    unsigned count;
    struct {
        char address[RDMA_ADDRESS_MAX];
        unsigned prefix_bits;
    } list[CARDS_MAX];
    unsigned nlinks; /* interfaces that are up, with RDMA or without */
    struct cards_link {
        struct nic nic;
        char kind[NIC_KIND_MAX];
    } links[2 * CARDS_MAX];
    bool has_device;
    char why[CARDS_WHY_MAX / 2 + 32]; /* with count 0: cause and remedy */
};

/** Find this host's usable cards, for a server of this provider with so many
 *  targets. */
void cards_find(const char *provider, unsigned targets,
                struct cards *cards_out);

/** True if libfabric can be loaded, which a child process tries. */
bool cards_check_library(struct rdma_fault *fault_out);

/** Print the cards as lines for cards_parse(). */
void cards_print(const struct cards *cards, FILE *out);

/** Parse one line of cards_print(); other lines are ignored. */
void cards_parse(struct cards *cards, const char *line);

/**
 * Choose each host's RDMA address: on the fastest IP network that all share,
 * else the address of its name, if that is a card's on every host.
 *
 * @param hosts  with count 0: this machine, whose address goes to `shape`.
 * @param cards  one for each host.
 * @param why    CARDS_WHY_MAX bytes: set on failure.
 */
bool cards_choose(struct deploy_shape *shape, struct hosts *hosts,
                  const struct cards *cards, char *why);

/**
 * Give each host the further cards that are like its first: of the same driver and
 * speed, in a network where all hosts have one, and no more public. A host that
 * was given by its address gets only those of CAPSTAN_CARDS.
 * @return true if a host's cards have changed.
 */
bool cards_choose_further(struct hosts *hosts, const struct cards *cards);

/** Remove a card from its host's report. @return false: it is no further one. */
bool cards_forget_further(const struct hosts *hosts, struct cards *cards,
                          const char *address);

/** Clear the RDMA addresses of all hosts, so that the cluster uses TCP. */
void cards_drop(struct deploy_shape *shape, struct hosts *hosts);

/** The address of a host's card; "": the cluster has no RDMA. */
static inline const char *cards_address(const struct deploy_shape *shape,
                                        unsigned host)
{
    return shape->hosts != NULL ? shape->hosts->list[host].rdma : shape->rdma;
}

#endif
