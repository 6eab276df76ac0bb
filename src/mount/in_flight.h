/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The kernel's requests that workers are serving, and a thread that watches those
 * that take long.
 *
 * Linux lets no program end before its request is answered. So the watcher answers
 * the request of a killed program with EINTR, and the worker finishes it all the
 * same. The kernel has then given up its lock on the node. In its place, later
 * changes of that node wait here for the *abandoned* request, and so does the
 * release of its open files. Other nodes cannot wait like that, so a change is
 * abandoned only once it has been withdrawn, and cannot take effect any more.
 *
 * Units    nanoseconds.
 * Threads  in_flight_begin() and in_flight_end() any worker; the rest the main thread.
 * Failure  a program that /proc does not show is not known to be killed.
 */
#ifndef CAPSTAN_MOUNT_IN_FLIGHT_H
#define CAPSTAN_MOUNT_IN_FLIGHT_H

#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include <capstan/requests.h>

struct capstan_session;
struct in_flight;

/* One request. It belongs to its worker, and its fields to the table. */
struct in_flight_request {
    struct in_flight_request *prev, *next;
    struct capstan_session *session; /* the worker's */
    uint64_t unique;
    uint64_t nodes[2]; /* the same twice, unless it changes two */
    uint64_t since_ns;
    uint64_t
        withdrawn_ns; /* when its withdrawal is complete; 0: none has begun */
    uint64_t bytes;
    char name[64]; /* its start, if the request names an entry */
    pid_t thread;
    uint32_t user;
    uint32_t job; /* the worker sets it, and only in_flight_end() reads it */
    uint32_t opcode;
    unsigned kind;
    bool
        is_short; /* it mostly asks no server, and calls worker_busy() if it waits */
    bool is_queued; /* it waits for an abandoned request */
    bool is_abandoned;
};

struct in_flight_config {
    int device; /* the mount's /dev/fuse; borrowed */
    /* Called by a worker before it waits for an abandoned request. */
    void (*will_wait)(void);
    /* Called by the watcher with the number of slow requests, 0 after the last. */
    void (*slow)(void *ctx, unsigned count);
    void *ctx;
};

/** Create the table and start its watcher. @return 0, -ENOMEM or -EAGAIN. */
int in_flight_create(const struct in_flight_config *config,
                     struct in_flight **table_out);

/** Free *table_p and set it to NULL. A NULL *table_p is allowed. */
void in_flight_destroy(struct in_flight **table_p);

/**
 * Enter a request, and wait for the abandoned ones that must come first.
 * in_flight_end() is due in either case.
 *
 * @param message  as the kernel sent it.
 * @return false: its program was killed meanwhile, so do not serve it.
 */
bool in_flight_begin(struct in_flight *table, struct in_flight_request *request,
                     struct capstan_session *session, const void *message,
                     size_t len);

void in_flight_end(struct in_flight *table, struct in_flight_request *request);

/** Visit the active requests of other threads, and then the latest slow ones. A row's
 *  inode is a node. `each` runs under the table's lock. */
void in_flight_list(struct in_flight *table, capstan_activity_fn *each,
                    void *ctx);

#endif
