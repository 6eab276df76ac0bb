/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The calls of capstan/mount.h, for the leases that a session renews itself.
 *
 * Threads  the session's owner.
 * Failure  without memory no call starts.
 */
#ifndef CAPSTAN_CLIENT_MOUNT_LEASES_H
#define CAPSTAN_CLIENT_MOUNT_LEASES_H

#include "client/io/size.h"

#pragma GCC visibility push(default)
#include "capstan/mount.h"
#pragma GCC visibility pop
#include "proto/file_locks.h"

struct capstan_lease_call {
    struct capstan_session *session;
    struct capstan_lease_call *next; /* among the session's drops */
    struct cli_call *calls;
    size_t ncalls;
    struct file_lock conflict;
    uint64_t *version_out; /* of capstan_version_start(); else NULL */
    uint64_t *size_out;    /* of capstan_size_start(); else NULL */
    struct cli_size size;
    uint64_t bytes[]; /* of the requests' byte fields */
};

enum cli_inos_what { CLI_INOS_REPORT, CLI_INOS_HOLD, CLI_INOS_DROP };

/** Start to send KEEP_OPEN or HOLD to the homes of these files.
 *  @return the call, for capstan_lease_call_cancel(); NULL without memory. */
struct capstan_lease_call *cli_inos_start(struct capstan_session *session,
                                          enum cli_inos_what what,
                                          const uint64_t *inos, size_t count);

bool cli_lease_call_has_ended(const struct capstan_lease_call *call);

#endif
