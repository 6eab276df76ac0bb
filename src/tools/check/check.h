/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Is a cluster set up right, as far as one host can see? What is found is a
 * list of faults, each with its remedy.
 *
 * Threads  one.
 * Failure  is a fault, too; without memory for one the check fails all the
 * same.
 */
#ifndef CAPSTAN_TOOLS_CHECK_H
#define CAPSTAN_TOOLS_CHECK_H

#include <limits.h>
#include <stdbool.h>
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
    const char *host;    /* whose faults come now; NULL: not told */
    struct check_fault *faults;
    size_t count;
    size_t targets;
    size_t running;  /* of them */
    uint64_t digest; /* of what the file says; 0: it cannot be used */
    char *nodes;     /* of its servers, with commas, or NULL */
    char why_tcp[CHECK_TEXT_MAX]; /* this host does without its RDMA; or "" */
};

/** Add a fault, or the host to one that is there. */
void check_add(struct check *check, const char *remedy, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/** Look at check->file, at this host, and at what servers answer. */
void check_here(struct check *check, uint32_t timeout_ms);

void check_fini(struct check *check);

/** Look at what this shell's settings would do to an MPI job: job.c. */
void check_job(struct check *check);

/* etcd.c, map.c, names.c, rdma.c, targets.c: what check_here() does */

/** Compare the file with the cluster's map, and look up the nodes of servers that
 *  have no targets of their own. @param answers  of all targets. */
void check_map(struct check *check, struct capstan_session *session,
               const struct capstan_answer *answers);

/** Ask the members of etcd. */
void check_etcd(struct check *check, const struct capstan_session *session);

/* A server of the file, and where its node leads from here. */
struct check_server {
    const char *name;
    const char *node;
    char address[64]; /* "": it leads nowhere */
    bool is_here;
};

/** Look the servers' nodes up. */
void check_names(struct check *check, struct check_server *servers,
                 size_t count, const char *provider);

/** Look at this host's card, if the cluster has RDMA. */
void check_rdma(struct check *check, const struct capstan_session *session,
                const struct check_server *servers, size_t count);

/** Look at device, port, limit and library. @param address  NULL: any.
 *  @param pinned  bytes that must fit the limit. @return false: a fault. */
bool check_rdma_host(struct check *check, const char *address, uint64_t pinned);

/** Look at directory, device and port of a target of this host that does not
 *  run. */
void check_target(struct check *check, const struct capstan_session *session,
                  size_t index, const struct check_server *server);

#endif
