/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What the subcommands of `capstan` share: the command table's row, where the
 * cluster is, and how an error is said.
 *
 * Units    bytes, seconds on the command line, nanoseconds inside.
 * Threads  one.
 * Failure  a function that fails has already said so on stderr, in the form
 *          "capstan: object: cause", unless its comment says otherwise.
 */
#ifndef CAPSTAN_CONSOLE_TOOL_H
#define CAPSTAN_CONSOLE_TOOL_H

#include <errno.h>
#include <stdint.h>
#include <string.h>

#include <capstan/session.h>

enum tool_exit {
    TOOL_OK = 0,
    TOOL_FAILED = 1,
    TOOL_USAGE = 2,
    TOOL_PARTLY = 3, /* up: some hosts are missing; backup: files changed */
};

struct tool_command {
    const char *name;
    const char *operands; /* e.g. "PATH...", "" for none */
    const char *summary;  /* a clause, lower case, no full stop */
    int operands_min;
    int operands_max; /* -1: any number */
    int (*run)(const struct tool_command *command, int argc, char **argv);
};

/* How a client subcommand was told to find the cluster. */
struct tool_place {
    const char *cluster;  /* --cluster */
    const char *root;     /* --root */
    uint64_t timeout_sec; /* --timeout; 0: the library's */
    bool ignores_promises; /* as capstan_session_ignore_promises() */
};

/** Rows for an options table (options.h). */
#define TOOL_PLACE_OPTIONS(place)                                              \
    OPT_TEXT(0, "cluster", "FILE", &(place)->cluster,                          \
             "cluster file (default: $CAPSTAN_CLUSTER, "                       \
             "~/.capstan/cluster.yaml, /etc/capstan/cluster.yaml)"),           \
        OPT_TEXT(0, "root", "DIR", &(place)->root,                             \
                 "the cluster that `capstan up --root DIR` made"),             \
        OPT_SIZE(0, "timeout", "SECONDS", &(place)->timeout_sec, 1, 86400,     \
                 "timeout of each request")

/** Print "capstan: object: cause". */
[[gnu::format(printf, 2, 3)]] void tool_error(const char *object,
                                              const char *format, ...);

/** Print "capstan: TEXT" on stderr. As in tool_error(), control characters become
 *  "?", so that no name can forge a line. */
[[gnu::format(printf, 1, 2)]] void tool_say(const char *format, ...);

/** Call tool_error(), and evaluate to -1, TOOL_FAILED or TOOL_USAGE. */
#define tool_fail(...) (tool_error(__VA_ARGS__), -1)
#define tool_fail_command(...) (tool_error(__VA_ARGS__), TOOL_FAILED)
#define tool_fail_usage(...) (tool_error(__VA_ARGS__), TOOL_USAGE)
#define tool_fail_memory(object) tool_fail(object, "%s", strerror(ENOMEM))

/** Print why the last call on `object` (a path) failed. */
void tool_session_error(const struct capstan_session *session,
                        const char *object);

/** Call tool_session_error(), and evaluate to -1 or TOOL_FAILED. */
#define tool_session_fail(...) (tool_session_error(__VA_ARGS__), -1)
#define tool_session_fail_command(...)                                         \
    (tool_session_error(__VA_ARGS__), TOOL_FAILED)

/**
 * Open a session.
 *
 * @return TOOL_OK, TOOL_FAILED or TOOL_USAGE (--cluster and --root together).
 */
int tool_session_open(const struct tool_place *place,
                      struct capstan_session **session_out);

/** Open the session of a command that has nothing to undo yet, or exit. */
struct capstan_session *tool_session_or_exit(const struct tool_place *place);

/** End quietly by SIGPIPE, as GNU's tools do, if standard output has lost its reader. */
void tool_end_if_unread(void);

/** Exit; with TOOL_FAILED if standard output did not reach its file. */
[[noreturn]] void tool_exit(int status);

/** Name the cluster file that a place stands for, for display.
 *  @param path  PATH_MAX bytes. */
void tool_cluster_file(const struct tool_place *place, char *path);

/** Print errno for a cluster file, and the remedy if it is missing. */
void tool_cluster_file_error(const char *path);

/** Strip "capstan:" from a remote path. Borrows it. */
const char *tool_remote(const char *path);

/** Check that a remote path begins with a slash, so that "." on a mount, or an
 *  empty variable, is not taken for the root. @return false (printed) if not. */
bool tool_check_absolute(const char *path);

/** Has SIGINT, SIGTERM or SIGHUP come? The second one kills. */
bool tool_interrupted(void);

/** Start to listen for those signals. */
void tool_catch_interrupts(void);

/** Die of the signal that came, if one did, as a command that did not catch it:
 *  a shell's loop ends with it. */
void tool_end_if_interrupted(void);

/** CLOCK_MONOTONIC. */
uint64_t tool_now_ns(void);

/** Print to PATH_MAX bytes; what is too long is cut, and then does not exist.
 */
[[gnu::format(printf, 2, 3)]] void tool_path(char *path, const char *format,
                                             ...);

#endif
