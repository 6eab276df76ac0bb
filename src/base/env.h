/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Reads and validates the CAPSTAN_* environment variables, by one table. An
 * empty variable counts as unset, and so does a value that is not allowed.
 *
 * Units    as the variable's name says.
 * Threads  any, while nobody changes the environment.
 * Failure  none: what is ignored is warned of by env_check().
 */
#ifndef CAPSTAN_BASE_ENV_H
#define CAPSTAN_BASE_ENV_H

#include <stddef.h>
#include <stdint.h>

/*
 * X(name, kind, least, most)
 *
 *   TEXT    a path, a name: judged where it is used
 *   BELOW   an absolute path, but not the root
 *   NUMBER  least .. most
 *   SWITCH  0 or 1
 *   LEVEL   the name of a level of base/log.h
 *   SET     set to anything, also to nothing
 *   SITE    not Capstan's: what module files set for an installed package
 */
#define ENV_TABLE(X)                                                           \
    X(ANNOUNCE, SWITCH, 0, 1)                                                  \
    X(BACKGROUND, SWITCH, 0, 1)                                                \
    X(CARDS, TEXT, 0, 0)                                                       \
    X(CHECKSUMS, SWITCH, 0, 1)                                                 \
    X(CLUSTER, TEXT, 0, 0)                                                     \
    X(CWD, TEXT, 0, 0) /* the preload library's, for a program it executes */  \
    X(ETCD_TLS, TEXT, 0, 0)                                                    \
    X(FABRIC, TEXT, 0, 0)                                                      \
    X(FUSE, TEXT, 0, 0)                                                        \
    X(JOIN_SECONDS, NUMBER, 0, 1u << 24) /* the Python package's */            \
    X(LANES, SWITCH, 0, 1)                                                     \
    X(LAZY, SWITCH, 0, 1)                                                      \
    X(LOADER_LIBRARY, TEXT, 0, 0) /* the Python package's */                   \
    X(LOG, LEVEL, 0, 0)                                                        \
    X(MUNGE_SOCKET, TEXT, 0, 0)        /* munged's; default: libmunge's own */ \
    X(NODE_RANKS, NUMBER, 0, 1u << 24) /* tests': ranks of a pretended node */ \
    X(NO_SHORTCUT, SET, 0, 0)                                                  \
    X(PREFIX, BELOW, 0, 0)                                                     \
    X(PRELOAD, TEXT, 0, 0)      /* scripts': where the preload library lies */ \
    X(PYTHON_HOOKS, TEXT, 0, 0) /* the Python package's */                     \
    X(RDMA, SWITCH, 0, 1)                                                      \
    X(READAHEAD, SWITCH, 0, 1)                                                 \
    X(REPORT, SWITCH, 0, 1)                                                    \
    X(ROOT, TEXT, 0, 0)                                                        \
    X(SAMPLE, TEXT, 0, 0) /* set for commands that judge samples */            \
    X(SEED, TEXT, 0, 0)   /* tests' */                                         \
    X(SERVER, TEXT, 0, 0)                                                      \
    X(SERVER_MEMORY, TEXT, 0, 0)                                               \
    X(SLINGSHOT, TEXT, 0, 0)                                                   \
    X(TIMEOUT_MS, NUMBER, 1, UINT32_MAX)                                       \
    X(TRACE, TEXT, 0, 0)                                                       \
    X(VIEW, TEXT, 0, 0)      /* set by `capstan run`: view/view.h */           \
    X(VIEW_HOST, TEXT, 0, 0) /* likewise */                                    \
    X(BASE, SITE, 0, 0)                                                        \
    X(BIN, SITE, 0, 0)                                                         \
    X(DIR, SITE, 0, 0)                                                         \
    X(HOME, SITE, 0, 0)                                                        \
    X(INC, SITE, 0, 0)                                                         \
    X(INCLUDE, SITE, 0, 0)                                                     \
    X(LIB, SITE, 0, 0)                                                         \
    X(PATH, SITE, 0, 0)                                                        \
    X(VERSION, SITE, 0, 0)

enum env_var {
#define X(name, kind, least, most) ENV_##name,
    ENV_TABLE(X)
#undef X
};

/** Return a variable's value, or NULL if it is unset or empty. */
const char *env_text(enum env_var var);

/** True if a SET variable is in the environment, even if it is empty. */
bool env_is_set(enum env_var var);

/** Return a NUMBER variable, or `otherwise` if it is unset or invalid. */
uint32_t env_number(enum env_var var, uint32_t otherwise);

/** Return a SWITCH variable, or `otherwise` if it is unset or invalid. */
bool env_switch(enum env_var var, bool otherwise);

/**
 * Parse a decimal number, which spaces may surround.
 * @return false if it is invalid or out of range; *number_out is unchanged
 *         then.
 */
bool env_parse_number(const char *text, uint32_t least, uint32_t most,
                      uint32_t *number_out);

/** Return the index of `text` in `words`, ignoring case; -1: not found. */
int env_parse_word(const char *const *words, size_t nwords, const char *text);

/**
 * True if this process prints the messages that all processes of a job would
 * print: rank 0, or a process outside a job.
 */
bool env_is_speaker(void);

/**
 * Warn of each CAPSTAN_* variable that is unknown or has an invalid value. Only
 * the first call of a process warns, and in a job only on rank 0.
 */
void env_check(void);

#endif
