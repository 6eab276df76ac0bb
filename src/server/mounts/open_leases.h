/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Leases that come with an open for reading. For PROTO_LEASE_NS no other client changes
 * the file's inode or object, so the opener knows its size, attributes and first bytes.
 *
 * They are not recalled. grants.c checks them wherever it checks grants. After a change
 * has waited, neither that file nor its opener gets a lease for a second. So a program
 * whose files are each changed after it has read them costs one wait a second.
 *
 * Units    nanoseconds.
 * Threads  the caller holds the mutex of the grants.
 * Failure  a file whose slot is taken gets no lease.
 */
#ifndef CAPSTAN_SERVER_MOUNTS_OPEN_LEASES_H
#define CAPSTAN_SERVER_MOUNTS_OPEN_LEASES_H

#include <stdint.h>

#define OPEN_LEASE_SLOTS 4096u
#define OPEN_LEASE_CLIENT_SLOTS 256u

struct open_leases {
    uint64_t former_ns; /* the end of those from before the start */
    struct open_lease {
        uint64_t ino;
        uint64_t client; /* the last opener */
        uint64_t until_ns;
        bool is_shared;
        bool is_awaited;
    } of[OPEN_LEASE_SLOTS];
    uint64_t refused_ns[OPEN_LEASE_CLIENT_SLOTS];
};

/** Give a lease. @return false if there is none now. */
bool open_leases_give(struct open_leases *leases, uint64_t ino, uint64_t client,
                      uint64_t now);

/**
 * Announce a change of an inode or its object.
 * @param client  that asks for it, and has dropped its own leases; or 0.
 * @return when it may happen; at most `now` if at once.
 */
uint64_t open_leases_await(struct open_leases *leases, uint64_t ino,
                           uint64_t client, uint64_t now);

/** True while a change that was announced must still wait. */
bool open_leases_are_awaited(const struct open_leases *leases, uint64_t ino,
                             uint64_t now);

#endif
