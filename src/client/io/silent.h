/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A session's list of slice targets that have not answered. Readers avoid such
 * a target, and so wait for it once only. It is probed in the background for as
 * long as readers ask about it, and any answer clears it.
 *
 * Units    nanoseconds.
 * Threads  the session's owner.
 * Failure  without memory a target is not remembered, and is waited for again.
 */
#ifndef CAPSTAN_CLIENT_IO_SILENT_H
#define CAPSTAN_CLIENT_IO_SILENT_H

#include "client/cli.h"

#define SILENT_NS                                                              \
    (2 * NS_PER_SEC) /* until a slice is decoded from the others */

/** The deadline of a call to a slice target, for a reader that has made no
 *  progress for `waited_ns`. It grows, so that slow targets still serve. */
uint64_t silent_deadline(const struct capstan_session *session,
                         uint64_t waited_ns);

/** List a target as silent. Probes will read one byte of `object` from it. */
void silent_add(struct capstan_session *session, uint16_t target,
                uint64_t object);

/** True if a target is still silent. Starts its probe if that is due. */
bool silent_has(struct capstan_session *session, uint16_t target);

/** Free the list, after the session's calls have ended. */
void silent_free(struct capstan_session *session);

#endif
