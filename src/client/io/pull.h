/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Reads an absent file in pieces, by PULL at its columns. A column answers from its
 * object, or with bytes that a mover brings (server/tier/relay.h).
 *
 * Units    bytes, nanoseconds.
 * Threads  the session's owner.
 * Failure  is kept in the request. If a mover fails or is missing, the file's home
 *          is asked first, since the file may have another owner or origin by now.
 */
#ifndef CAPSTAN_CLIENT_PULL_H
#define CAPSTAN_CLIENT_PULL_H

#include "client/io/io.h"

/* So long a handle relies on what the file's home has said. */
constexpr uint64_t PULL_SOURCE_NS = NS_PER_SEC;

/** Advance the read. @return IO_PULL, IO_DONE, or IO_WANT, after which it begins anew. */
enum io_state pull_step(struct capstan_request *request);

/** Forget the calls that are under way. */
void pull_stop(struct capstan_request *request);

/** When pull_step() must run again without an answer. */
uint64_t pull_next_timer(const struct capstan_request *request);

#endif
