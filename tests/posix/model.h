/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What the programs share that do random things twice, below a directory under
 * test and below a local one, the oracle: random numbers from a seed, the last
 * operations, and the comparison of two answers.
 *
 * Threads  one.
 * Failure  the program ends, with the seed and what went before.
 */
#ifndef TESTS_POSIX_MODEL_H
#define TESTS_POSIX_MODEL_H

#include <errno.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define HISTORY 12

struct answer {
    long rc;
    int error; /* 0 if rc >= 0 */
};

struct pair {
    int fd[2]; /* [0] under test, [1] oracle; -1: closed */
};

static struct {
    uint64_t random;
    uint64_t seed;
    unsigned step;
    char history[HISTORY][256];
    unsigned nhistory;
} m;

static inline void begin_seed(uint64_t seed)
{
    m.seed = m.random = seed;
    m.nhistory = 0;
}

static inline uint64_t next_random(void)
{
    uint64_t z = (m.random += 0x9e3779b97f4a7c15ull);

    z = (z ^ (z >> 30)) * 0xbf58476d1ce4e5b9ull;
    z = (z ^ (z >> 27)) * 0x94d049bb133111ebull;
    return z ^ (z >> 31);
}

static inline unsigned below(unsigned limit)
{
    return (unsigned)(next_random() % limit);
}

[[gnu::format(printf, 1, 2)]] static inline void note(const char *format, ...)
{
    va_list args;

    va_start(args, format);
    vsnprintf(m.history[m.nhistory++ % HISTORY], sizeof(m.history[0]), format,
              args);
    va_end(args);
}

[[noreturn]] static inline void fail(const char *what)
{
    unsigned first = m.nhistory > HISTORY ? m.nhistory - HISTORY : 0;

    printf("FAIL: seed %llu, step %u: %s\n", (unsigned long long)m.seed, m.step,
           what);
    for (unsigned i = first; i < m.nhistory; i++)
        printf("    %s\n", m.history[i % HISTORY]);
    exit(1);
}

static inline struct answer answer(long rc)
{
    return (struct answer){rc, rc < 0 ? errno : 0};
}

/* Two errors that POSIX allows for one another. */
static inline bool is_same_error(int one, int two)
{
    return one == two || (one == EEXIST && two == ENOTEMPTY) ||
           (one == ENOTEMPTY && two == EEXIST) ||
           (one == EPERM && two == EISDIR) || (one == EISDIR && two == EPERM);
}

static inline void same(struct answer answers[2])
{
    char text[256];

    if (answers[0].rc == answers[1].rc &&
        is_same_error(answers[0].error, answers[1].error))
        return;
    snprintf(text, sizeof(text), "said %ld (%s), the oracle %ld (%s)",
             answers[0].rc, strerror(answers[0].error), answers[1].rc,
             strerror(answers[1].error));
    fail(text);
}

#endif
