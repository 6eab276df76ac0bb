/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * One step of Slurm that runs a script of its own on each of many nodes.
 *
 * Each srun holds ports and calls the controller, so there must not be one for
 * each node. But srun gives all tasks the same input. So each task listens on a
 * free port, and prints it (step_task.c). The caller connects (step.c), and
 * sends a random token, which the task knows from srun, and the script. The
 * task accepts one such connection, and becomes the script's shell.
 *
 *     TOKEN MODE LENGTH\n SCRIPT
 *
 * In a dialogue, the socket is the shell's three streams. Otherwise it carries
 * the output, and the byte STEP_KILL ends the script. A script that outlives
 * the caller must stop writing: agent_mute().
 *
 * Units    bytes.
 * Threads  one at a time.
 * Failure  the caller's side prints nothing but srun's failure to start.
 */
#ifndef CAPSTAN_ADMIN_DEPLOY_STEP_H
#define CAPSTAN_ADMIN_DEPLOY_STEP_H

#include <sys/types.h>

#define STEP_TOKEN_LEN 32
#define STEP_HEAD_LEN (STEP_TOKEN_LEN + 14)
#define STEP_HEAD "%s %c %010zu\n"
#define STEP_PORT "capstan listens: " /* then the node and the port */
#define STEP_DIALOGUE 'd'
#define STEP_OUTPUT 'o'
#define STEP_KILL 'x'

struct step;

/* One node's script. All is borrowed until step_put(). */
struct step_script {
    const char *node;
    int fd;           /* a file with its text */
    const char *tail; /* more text, or NULL */
    bool is_dialogue;
};

/** Start srun. The step has a reference for each script.
 *  @param srun  a shell's words, without nodes and tasks.
 *  @param variables  as in struct process.
 *  @return srun's process, or -1. */
pid_t step_start(const char *srun, const char *const *variables,
                 const struct step_script *scripts, unsigned count,
                 struct step **step_out);

/** Go on with the delivery of one script, without waiting.
 *  @return its nonblocking socket, which the caller then owns; -EAGAIN: not
 *  yet; -EHOSTUNREACH: never, and step_failure() tells why. */
int step_deliver(struct step *step, unsigned index);

const char *step_failure(const struct step *step, unsigned index);

/** True for the first few calls: a node that failed may get its own srun. */
bool step_allows_single(struct step *step);

/** Drop a script's reference. The last one ends srun, unless a script is kept.
 *  @param is_kept  the script may go on. */
void step_put(struct step **step_p, unsigned index, bool is_kept);

/** Be a task: read the token from standard input, and become the shell.
 *  @return -1, after a message. */
int step_task(void);

#endif
