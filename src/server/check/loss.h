/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Marks the objects that a target lacks after `promote --force`, since a
 * missing object would read as a hole. The target asks the others which of
 * their files have a column here, and marks each such object that is empty as
 * lost (OBJ_LOSE). Requests for an object wait until that is decided.
 *
 * No clock decides. Each home stores its next inode number when it is first
 * asked, and files from that *bound* on are not marked. A stale copy marks an
 * object only if the file's other columns reach the object's first stripe. The
 * order is a record of the names until all homes have answered, so it survives
 * restarts and takeovers.
 *
 * The homes also tell their level and their setting of the trash, which the
 * target may have lost. Removals wait for these, for two seconds at most.
 *
 * Units    nanoseconds.
 * Threads  the target's reactor. All calls but the first two allow NULL.
 * Failure  a home that does not answer is asked again.
 */
#ifndef CAPSTAN_SERVER_CHECK_LOSS_H
#define CAPSTAN_SERVER_CHECK_LOSS_H

#include "meta/names_upkeep.h"

struct loss;
struct rpc_request;
struct srv_target;

/** Build the record that orders the marking, for a copy promoted by force. */
struct names_wanted loss_record(const struct srv_target *target);

/** Start marking, if the loaded record orders it. @return 0 or -ENOMEM. */
int loss_create(struct srv_target *target, const struct names_wanted *record,
                struct loss **loss_out);

/** Free it, after the objects and rpc are closed. */
void loss_destroy(struct loss **loss_p);

/**
 * Answer "busy" if the request's object may yet be marked as lost, or if it
 * needs the setting of the trash.
 * @return false if the request may be served.
 */
bool loss_refuse(const struct loss *loss, struct rpc_request *request);

/** Ask the homes that are due for their next page. @return things done. */
int loss_poll(struct loss *loss, uint64_t now);
uint64_t loss_next_timer(const struct loss *loss);

#endif
