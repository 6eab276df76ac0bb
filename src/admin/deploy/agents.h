/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Runs scripts on other hosts. An agent is a command, such as ssh, to which a
 * host's name and `sh` are appended; that shell reads the script.
 *
 * A script ends by printing its verdict, a line AGENTS_VERDICT WORDS. Its other
 * output is shown if there is no verdict. An agent may keep running after the
 * verdict, as srun does while servers of its step run.
 *
 * Units    nanoseconds of CLOCK_MONOTONIC.
 * Threads  one.
 * Failure  said on stderr, with the host's name.
 */
#ifndef CAPSTAN_ADMIN_DEPLOY_AGENTS_H
#define CAPSTAN_ADMIN_DEPLOY_AGENTS_H

#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/types.h>

#define AGENTS_VERDICT "capstan part: "
/* Begins a line that is only a sign of life; the bytes done may follow. */
#define AGENTS_ALIVE AGENTS_VERDICT "here"
#define AGENTS_VERDICT_MAX 64

struct agent {
    const char *host;                 /* borrowed */
    char verdict[AGENTS_VERDICT_MAX]; /* "": there was none */
    FILE *script;                     /* in memory */
    int said_fd;                      /* likewise: what came back */
    pid_t pid;
    int status;      /* of wait(2), once pid is 0 */
    bool is_reached; /* its script has begun, and was not cut short */
    /* The caller may set these two, for a script that gives signs of life. */
    uint64_t silence_ns; /* after which it is given up; longer at its start */
    struct progress *progress;
    uint64_t heard_ns, heard_bytes, done_bytes;
};

/** Set up an agent; the caller writes the rest of the script to agent->script.
 *  @return 0 or -1. */
int agent_init(struct agent *agent, const char *host);

void agent_fini(struct agent *agent);

/** Start an agent for a dialogue: `said_fd` becomes a socket to its standard
 *  streams. Write to it only once the script's last command has answered.
 *  @return 0 or -1. */
int agent_connect(struct agent *agent, const char *command);

/** Kill the agent's process group, if it still runs, and wait for its end. */
void agent_end(struct agent *agent);

typedef void agent_line_fn(void *ctx, const char *host, const char *line);

/** Call `tell` for each line of the agent's output. */
void agent_tell_lines(const struct agent *agent, agent_line_fn *tell,
                      void *ctx);

/** Print text quoted as one word of a POSIX shell. */
void agent_quote(FILE *script, const char *text);

/**
 * Run all agents in parallel, and wait for their verdicts.
 *
 * @param command  the agent, in a shell's words.
 * @param noun     of the line that shows progress: "hosts started".
 * @param is_kept  go on when interrupted.
 * @return 0, or -1 if one has no verdict.
 */
int agents_run(const char *command, struct agent *agents, unsigned count,
               uint64_t deadline_ns, const char *noun, bool is_kept);

#endif
