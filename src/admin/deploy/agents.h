/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Runs scripts on other hosts. An agent is a command, such as ssh, to which a
 * host's name and `sh` are appended; that shell reads the script.
 *
 * A script ends by printing its verdict, a line AGENTS_VERDICT WORDS. Its other
 * output is shown if there is no verdict. An agent may keep running after the
 * verdict, as srun does while servers of its step run.
 *
 * Agents that start together under AGENTS_SRUN share one step (step.h).
 *
 * Units    nanoseconds of CLOCK_MONOTONIC.
 * Threads  one.
 * Failure  said on stderr, with the host's name.
 */
#ifndef CAPSTAN_ADMIN_DEPLOY_AGENTS_H
#define CAPSTAN_ADMIN_DEPLOY_AGENTS_H

#include <stdint.h>
#include <stdio.h>
#include <sys/types.h>

#include "admin/deploy/slurm.h"

/* Gives a task all the processors and memory that the job has on its node,
 * beside the job's other steps; agents.c removes the variables that would say
 * otherwise. --export=LIST would leave it without a PATH; where the job has
 * none, the shell's default is exported. It stays as long as the servers, so
 * not in the caller's directory. */
#define AGENTS_STEP                                                            \
    "env -C / PATH=\"$PATH\" srun --export=ALL --gres=none --overlap --mem=0 " \
    "--cpu-bind=none --mpi=none --job-name=" SLURM_STEP_NAME
#define AGENTS_SRUN AGENTS_STEP " --nodes=1 --ntasks=1 --nodelist"
#define AGENTS_HERE "/bin/sh -c 'exec /bin/sh'" /* whatever the host */

#define AGENTS_VERDICT "capstan part: "
/* Begins a line that is only a sign of life; the bytes done may follow. */
#define AGENTS_ALIVE AGENTS_VERDICT "here"
#define AGENTS_VERDICT_MAX 64

struct agent {
    const char *host;                 /* borrowed */
    char verdict[AGENTS_VERDICT_MAX]; /* "": there was none */
    FILE *script;                     /* in memory */
    int said_fd;                      /* likewise: what came back */
    pid_t pid;                        /* 0: it has ended */
    int status;                       /* of wait(2) then; -1: it is not known */
    bool is_reached; /* its script has begun, and was not cut short */
    /* The caller may set these two, for a script that gives signs of life. */
    uint64_t silence_ns; /* after which it is given up; longer at its start */
    struct progress *progress;
    /* And these, for agents_run(). */
    const char *tail; /* borrowed end of the script, which agents may share */
    bool is_held;     /* the script's input ends only with agent_release() */
    uint64_t heard_ns, heard_bytes, done_bytes;
    struct step
        *step; /* if it is a task of a shared step, whose srun is `pid` */
    unsigned task;
    int link_fd; /* a socket to its script; 0: none */
    bool is_dialogue;
};

/** Set up an agent; the caller writes the rest of the script to agent->script.
 *  @return 0 or -1. */
int agent_init(struct agent *agent, const char *host);

void agent_fini(struct agent *agent);

/** Start agents for dialogues. Each `said_fd` becomes a socket to the script's
 *  standard streams, or is -1 until agent_advance() has made one. Write to it
 *  only once the script's last command has answered. An agent that cannot be
 *  started is finished. */
void agents_connect(const char *command, struct agent *const *agents,
                    unsigned count);

/** Go on connecting, without waiting. @return why that has failed, or NULL. */
const char *agent_advance(struct agent *agent);

/** End the input of a script that is held. */
void agent_release(struct agent *agent);

/** True once a script of agents_run() has ended. */
bool agent_has_ended(struct agent *agent);

/** End the agent and its script, if they still run, and wait for the agent. */
void agent_end(struct agent *agent);

/** The same without a warning. */
void agent_kill(struct agent *agent);

typedef void agent_line_fn(void *ctx, const char *host, const char *line);

/** Call `tell` for each line of the agent's output. */
void agent_tell_lines(const struct agent *agent, agent_line_fn *tell,
                      void *ctx);

/** Print text quoted as one word of a POSIX shell. */
void agent_quote(FILE *script, const char *text);

/** The same after a space. An option without a text (NULL) is left out. */
void agent_word(FILE *script, const char *text);
void agent_option(FILE *script, const char *option, const char *text);

/** In a script that stays after its verdict: discard further output, so that no
 *  child gets SIGPIPE. The caller still learns of the script's end. */
void agent_mute(void);

/** Write lines that export this process's AWS_ variables. */
void agent_export_aws(FILE *script);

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
