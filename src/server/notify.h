/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Tells systemd that the server is ready: sd_notify(3), whose protocol is a
 * datagram to the socket that NOTIFY_SOCKET names.
 *
 * Threads  any.
 * Failure  logged: the server is ready all the same.
 */
#ifndef CAPSTAN_SERVER_NOTIFY_H
#define CAPSTAN_SERVER_NOTIFY_H

/** Send READY=1. Does nothing if NOTIFY_SOCKET is not set. */
void notify_ready(void);

#endif
