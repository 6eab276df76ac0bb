/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Leases on what a client has read. For PROTO_LEASE_NS no other client changes a
 * file's object, so the reader may answer from its own memory. A lease that comes
 * with an open covers the inode too.
 *
 * They are not recalled. grants.c checks them wherever it checks grants. After a change
 * has waited, that file gets no lease for a second, nor does its opener with an open. So
 * a program whose files are each changed after it has opened them costs one wait a second.
 *
 * Units    nanoseconds.
 * Threads  the caller holds the mutex of the grants.
 * Failure  an open whose slot is taken gets no lease. Reads share the slot, so a change
 *          may wait for another file's lease.
 */
#ifndef CAPSTAN_SERVER_MOUNTS_READ_LEASES_H
#define CAPSTAN_SERVER_MOUNTS_READ_LEASES_H

#include <stdint.h>

#define READ_LEASE_SLOTS 4096u
#define READ_LEASE_CLIENT_SLOTS 256u

/* What a lease covers, or a change concerns. */
enum lease_scope { LEASE_OBJECT, LEASE_INODE };

struct read_leases {
    uint64_t former_ns;        /* the end of those from before the start */
    _Atomic uint64_t nawaited; /* leases for which changes have waited */
    struct read_lease {
        uint64_t ino;    /* 0: several files */
        uint64_t client; /* the last reader */
        uint64_t until_ns;
        bool has_inode;
        bool is_shared;
        bool is_awaited;
    } of[READ_LEASE_SLOTS];
    uint64_t refused_ns[READ_LEASE_CLIENT_SLOTS];
};

/** Give a lease. @return false if there is none now. */
bool read_leases_give(struct read_leases *leases, uint64_t ino,
                      enum lease_scope scope, uint64_t client, uint64_t now);

/**
 * Announce a change of an inode or its object.
 * @param client  that asks for it, and has dropped its own leases; or 0.
 * @return when it may happen; at most `now` if at once.
 */
uint64_t read_leases_await(struct read_leases *leases, uint64_t ino,
                           enum lease_scope scope, uint64_t client,
                           uint64_t now);

/** True while a change that was announced must still wait. */
bool read_leases_are_awaited(struct read_leases *leases, uint64_t ino,
                             uint64_t now);

#endif
