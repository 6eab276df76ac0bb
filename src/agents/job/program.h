/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Runs the program of `capstan run`, and passes each signal on to it once.
 *
 * Units    -
 * Threads  one. Signal handlers make this state global.
 * Failure  said on stderr.
 */
#ifndef CAPSTAN_AGENTS_JOB_PROGRAM_H
#define CAPSTAN_AGENTS_JOB_PROGRAM_H

#include <signal.h>
#include <stdint.h>

struct program {
    const char *const *argv;
    int term_signal;  /* that it gets in the place of SIGTERM */
    bool is_one_host; /* all of its ranks run on this host */

    pid_t pid;     /* 0: it has ended */
    int status;    /* then, as a shell gives it */
    pid_t witness; /* program.c */
    int witness_fd;
    int last_signal;       /* that the program has got, or 0 */
    uint64_t got_ns[NSIG]; /* when it last got each; 0: never */
};

/** Catch warnings from now on, except those that are ignored. */
void program_catch_signals(void);

/** A signal that has come and was not passed on, or 0. */
int program_pending_signal(void);

/** Ignore warnings from now on, also in children. SIGINT and SIGQUIT end us. */
void program_ignore_signals(void);

/** Whether orphans count as the program's. They do while it runs. */
void program_adopt_orphans(bool is_adopting);

/** Start it. If that fails, it has ended with status 126 or 127. */
void program_start(struct program *program);

/** Wait a moment, and pass signals on. @return false: it has ended. */
bool program_attend(struct program *program);

/** Send it a signal of our own. */
void program_warn(struct program *program, int number);

#endif
