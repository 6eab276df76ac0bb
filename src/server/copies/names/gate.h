/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Completes the operations of the names executor: done() is called at once, or,
 * with a log, when the copies have every batch that the operation saw.
 *
 * Threads  the reactor.
 * Failure  none.
 */
#ifndef CAPSTAN_SERVER_COPIES_NAMES_GATE_H
#define CAPSTAN_SERVER_COPIES_NAMES_GATE_H

#include "server/names/batch.h"

struct names_gate {
    struct names_log *log; /* NULL: results wait for nobody */
    struct names_queue held;
    struct names_queue syncing; /* those that want a sync: others may pass */
    unsigned nheld;
    unsigned nsince; /* operations ended since the last step of a fill */
};

/** Initialize a gate. @param wake_fd  eventfd that wakes the reactor, or -1. */
void names_gate_init(struct names_gate *gate, struct names_log *log,
                     int wake_fd);

/** Let the copies start their sync early, for an operation just submitted. */
void names_gate_expect(struct names_gate *gate);

/** Empty a queue of executed operations, in order: complete each, or hold it
 *  until the copies have its batch. @return how many. */
int names_gate_take(struct names_gate *gate, struct names_exec *exec,
                    struct names_queue *queue);

/**
 * Complete the operations that copies have acknowledged, and continue a fill.
 * @return how many were completed.
 */
int names_gate_poll(struct names_gate *gate, struct names_exec *exec);

#endif
