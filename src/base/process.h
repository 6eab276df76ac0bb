/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Starts other programs, for all commands. It uses vfork(2): fork(2) is slow or
 * unsafe with threads and with memory registered for RDMA, and posix_spawn(3)
 * of glibc 2.28 can neither change the directory nor close all descriptors.
 *
 * Units    bytes.
 * Threads  any.
 * Failure  a negative errno, not printed; also if the program cannot be
 *          executed. No child is left then.
 */
#ifndef CAPSTAN_BASE_PROCESS_H
#define CAPSTAN_BASE_PROCESS_H

#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#define PROCESS_NULL (-1) /* as a stream: /dev/null */

/* A vector for `argv` or `variables`. */
#define PROCESS_WORDS(...) ((const char *const[]){__VA_ARGS__, NULL})

/* A program to start. Fields that are zero leave the caller's setting. */
struct process {
    const char *const *argv; /* argv[0] without a slash is searched in PATH */
    const char *program;     /* the file, if it is not argv[0] */
    /* Changes of the environment: "NAME=VALUE" sets, and "NAME" removes. */
    const char *const *variables;
    const char *directory;     /* a relative program starts there too */
    int in, out, err;          /* borrowed descriptors, or PROCESS_NULL */
    bool has_bare_environment; /* inherit no variable */
    bool is_clean; /* inherit no other descriptor, and no blocked signal */
    /* Give it its own session, the default for SIGPIPE, and no other
     * descriptors. It then gets no signal from the terminal, and can outlive
     * the caller. */
    bool is_detached;
};

/** Start a program, which the caller has to reap. On return, /proc no longer
 *  shows the caller's command line for it.
 *  @return its process ID, or a negative errno. */
pid_t process_start(const struct process *process);

/** Flush stdout, run a program, and wait for its end.
 *  @return its status as from waitpid(2), or a negative errno. */
int process_run(const struct process *process);

/** Run a program, and collect its standard output.
 *  @param text_out  set if the result is a status: the output and a NUL, which
 *  the caller frees. NULL otherwise.
 *  @param length_out  may be NULL.
 *  @return as process_run(); -EFBIG for more than `length_max` bytes. */
int process_read(const struct process *process, size_t length_max,
                 char **text_out, size_t *length_out);

/* From /proc/PID/stat. */
struct process_status {
    char name[16];
    pid_t parent;
    pid_t group;
    uint64_t start_ticks; /* since the boot */
};

/** @return false: there is no such process, or it has ended. */
bool process_status(pid_t pid, struct process_status *status_out);

/** True if a process was started with this variable. @param value  NULL: any. */
bool process_has_variable(pid_t pid, const char *name, const char *value);

#endif
