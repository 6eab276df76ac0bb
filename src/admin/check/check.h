/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Checks a cluster's setup, as far as one host can see it. The result is a list
 * of faults, each with its remedy.
 *
 * Threads  one.
 * Failure  becomes a fault too; if there is no memory for that, the process
 *          exits with an error.
 */
#ifndef CAPSTAN_ADMIN_CHECK_CHECK_H
#define CAPSTAN_ADMIN_CHECK_CHECK_H

#include <limits.h>
#include <stddef.h>
#include <stdint.h>

#include <capstan/cluster.h>

#define CHECK_TEXT_MAX 1024
#define CHECK_HOSTS_MAX 256

struct check_fault {
    char text[CHECK_TEXT_MAX];
    char remedy[CHECK_TEXT_MAX];
    char hosts[CHECK_HOSTS_MAX]; /* that have it, or "" */
};

struct check {
    char file[PATH_MAX]; /* of the cluster */
    const char *host;    /* being checked now; NULL: faults name no host */
    struct check_fault *faults;
    size_t count;
    size_t targets;
    size_t running;  /* of them */
    uint64_t digest; /* of what the file says; 0: it cannot be used */
    char *nodes;     /* of its servers, with commas, or NULL */
    char why_tcp[CHECK_TEXT_MAX]; /* why this host's RDMA is unused; or "" */
    char warning[2 * CHECK_TEXT_MAX]; /* on the file, with a remedy; or "" */
    char auth[8];     /* as the cluster file names it; "": unknown */
    char cards[2048]; /* lines on this host's cards, if it has a choice */
};

/** Add a fault; if it is listed already, add the current host to it. */
[[gnu::format(printf, 3, 4)]] void
check_add(struct check *check, const char *remedy, const char *format, ...);

/** Check the cluster file, this host, and the servers' answers. */
void check_here(struct check *check, uint32_t timeout_ms);

struct cluster;

/** Describe the cards among which programs here choose; one that is down is a
 *  fault. */
void check_cards(struct check *check, const struct capstan_session *session,
                 const struct cluster *map);

void check_fini(struct check *check);

/** Add faults if this shell hides Capstan from MPI jobs, or hides an mpirun. */
void check_job(struct check *check);

/* The steps of check_here(): etcd.c, map.c, names.c, rdma.c, targets.c */

/** Compare the file with the cluster's map, and look up the nodes of servers that
 *  have no targets of their own. @param answers  of all targets. */
void check_map(struct check *check, struct capstan_session *session,
               const struct capstan_answer *answers);

/** Check that each member of etcd serves, and is locked as configured. */
void check_etcd(struct check *check, const struct capstan_session *session);

/* A server of the file, and the address that its node resolves to here. */
struct check_server {
    const char *name;
    const char *node;
    char address[64]; /* "": it does not resolve */
    bool is_here;
};

/** Resolve the servers' nodes, and check that other hosts can reach them. */
void check_names(struct check *check, struct check_server *servers,
                 size_t count, const char *provider);

/** Check this host's RDMA card, if the cluster has RDMA. */
void check_rdma(struct check *check, const struct capstan_session *session,
                const struct check_server *servers, size_t count);

/** Check RDMA device, port, memlock limit and libfabric.
 *  @param address  NULL: any.
 *  @param pinned  bytes that must fit the limit.
 *  @return false: a fault. */
bool check_rdma_host(struct check *check, const char *address, uint64_t pinned);

/** Check directory, device and port of a stopped target of this host. */
void check_target(struct check *check, const struct capstan_session *session,
                  size_t index, const struct check_server *server);

#endif
