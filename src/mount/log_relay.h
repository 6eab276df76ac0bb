/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Passes the lines of the daemon's stderr on to syslog(3). So it gets those of
 * libcapstan and libfuse too.
 *
 * Units    none.
 * Threads  start and stop the main thread; the relay has one of its own.
 * Failure  while syslog takes nothing, lines are dropped and no writer waits.
 */
#ifndef CAPSTAN_MOUNT_LOG_RELAY_H
#define CAPSTAN_MOUNT_LOG_RELAY_H

#include <pthread.h>
#include <stdio.h>

struct log_relay {
    const char *point; /* borrowed; begins each line */
    FILE *lines;       /* NULL: it does not run */
    pthread_t thread;
};

/** Replace stderr. The relay must last as long as the process.
 *  @return 0, or -errno with stderr as it was. */
int log_relay_start(struct log_relay *relay, const char *point);

/** Give the last lines a second to leave. From then on stderr is stdout. */
void log_relay_stop(struct log_relay *relay);

#endif
