/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The transfers of one session (capstan/background.h). Any thread submits them,
 * and whichever thread turns the session starts and ends them. So a submit never
 * waits for a turn, nor computes checksums.
 *
 * Units    bytes.
 * Threads  cli_transfers_submit(): any. The rest: the session's owner.
 * Failure  goes to the transfer's callback.
 */
#ifndef CAPSTAN_CLIENT_BACKGROUND_TRANSFERS_H
#define CAPSTAN_CLIENT_BACKGROUND_TRANSFERS_H

#include "client/cli.h"

/** Let a session take transfers. @return 0 or -ENOMEM. */
int cli_transfers_create(struct capstan_session *session);

/** End all transfers with -ECANCELED: the session ends. Comes before its gathers
 *  and requests are abandoned. */
void cli_transfers_abandon(struct capstan_session *session);

/** Queue a transfer for the next turn. @return true if no other was queued. */
bool cli_transfers_submit(struct capstan_transfer *transfer);

/** Start and end transfers. @return how many. */
int cli_transfers_pump(struct capstan_session *session);

/** Turn the session for a program that tests or waits, and so may submit more.
 *  Some transfers may be left for a later turn. @return how much has moved. */
int cli_transfers_test(struct capstan_session *session);

/** True if a transfer or a gather has not ended. */
bool cli_transfers_are_open(const struct capstan_session *session);

#endif
