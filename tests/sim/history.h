/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Histories of clients that race on a few names, and a check that one is
 * linearizable (Herlihy and Wing, 1990): some order of its calls respects their
 * times, and gives their results on a sequential file system.
 *
 * A history has steps. In each, all clients make a few calls at the same time.
 * The names are "a" and "b", in two fixed directories and in the directory that
 * a client has entered, which others may move or remove.
 *
 * Units    times are counts of events.
 * Threads  clients may run in processes that share the history's memory.
 * Failure  abort() without memory.
 */
#ifndef CAPSTAN_TESTS_SIM_HISTORY_H
#define CAPSTAN_TESTS_SIM_HISTORY_H

#include <stdatomic.h>
#include <stdint.h>

#define HISTORY_CLIENTS 4
#define HISTORY_STEPS 16
#define HISTORY_BURST 3 /* calls of a client in a step */
#define HISTORY_CALLS (HISTORY_STEPS * HISTORY_BURST)
#define HISTORY_ENTERED 2 /* the directory after the fixed ones */
#define HISTORY_DIRS 3

enum history_verb {
    HISTORY_CREATE, /* with O_EXCL */
    HISTORY_MKDIR,
    HISTORY_UNLINK,
    HISTORY_RMDIR,
    HISTORY_LOOK,
    HISTORY_ENTER, /* a client begins in the first fixed directory */
    HISTORY_LINK,
    HISTORY_RENAME,
    HISTORY_NOREPLACE,
    HISTORY_EXCHANGE,
};

struct history_name {
    uint8_t dir;
    uint8_t letter; /* 0 or 1 */
};

struct history_call {
    enum history_verb verb;
    struct history_name name, to;
    int rc;       /* 0 or -errno */
    uint64_t ino; /* that LOOK has found */
    bool is_dir;
    unsigned start, end;
};

struct history {
    uint64_t seed;
    /* The kernel looks a rename's names up one after the other, and can refuse
     * it for what it found. */
    bool is_mounted;
    atomic_uint now;
    struct history_call calls[HISTORY_CLIENTS][HISTORY_CALLS];
};

/** Make a call, and set its ino and is_dir. @return its rc. */
typedef int history_call_fn(struct history_call *call, unsigned client);

static inline const char *history_text(struct history_name name)
{
    return name.letter == 0 ? "a" : "b";
}

/** Draw the calls. @param has_dirs  false: they make only files. */
void history_draw(struct history *history, uint64_t seed, bool has_dirs);

/** Make a client's calls of one step, and record them. */
void history_run(struct history *history, unsigned client, unsigned step,
                 history_call_fn *make);

/** True if the history is linearizable. If not, print it. */
bool history_check(const struct history *history);

#endif
