/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The server processes of a hosted cluster. Each runs the product's own code
 * for the start, for maps and for discards (server/process/follower.h) on a
 * stack of its own, and gives way wherever it would wait (process_calls.h).
 *
 * Machine n has the server s(n + 1). It gets the map as its cluster file when
 * that first names it, as by `capstan join`. A process that ends is started
 * again, as by systemd, while the map has its server.
 *
 * A process dies with any of its targets. If it is waiting then, it runs on to
 * the end of its turn without etcd and disks, so that it frees what it holds.
 *
 * Threads  one; there is one set of processes at a time.
 * Failure  abort().
 */
#ifndef CAPSTAN_TESTS_SIM_PROCESSES_H
#define CAPSTAN_TESTS_SIM_PROCESSES_H

#include "server/process/follower.h"
#include "sim/directories.h"

enum process_state { PROCESS_OFF, PROCESS_STARTS, PROCESS_RUNS, PROCESS_DIES };

struct process {
    struct sim_cluster *sim;
    unsigned machine;
    char name[8];
    char *file; /* the text of its cluster file; NULL: it has never had one */
    enum process_state state;
    bool is_to_boot; /* it starts once, even if the map has it no more */
    uint64_t due_ns; /* of its next start, or the end of its wait */
    struct host host;
    struct follower follower;
};

/** Make the directories, and start the servers of the first map. */
void processes_start(struct sim_cluster *sim);
void processes_stop(void);

const struct process *processes_at(unsigned machine);

/** Kill a machine's process. It starts again within a second. */
void processes_restart(unsigned machine);

/** Replace a machine's cluster file; its process reads it at the next start. */
void processes_give_file(unsigned machine, const char *text);

/** Do the servers of the map, and no others, run? Do all go by the map that
 * etcd has, with its copies open and no others? */
bool processes_are_settled(void);

/** The process that calls; NULL: the caller is the test or a command. */
struct process *processes_caller(void);

/** The caller waits until then, or for news at an endpoint (NULL: none). */
void processes_wait(uint64_t until_ns, const struct net *net);

#endif
