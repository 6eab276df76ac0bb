/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Ways to the fabric under one benchmark: the provider alone (fabric_raw.c for
 * libfabric's, fabric_net.c for our own), and src/net with and without its
 * shortcut on one machine (fabric_net.c). Each is one endpoint.
 *
 * Units    bytes.
 * Threads  one owner thread.
 * Failure  a call that cannot fail in a healthy benchmark ends the program
 *          with a message; open says -ENODATA when there is no such provider.
 */
#ifndef CAPSTAN_BENCHMARKS_FABRIC_H
#define CAPSTAN_BENCHMARKS_FABRIC_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define FABRIC_MESSAGE 64
#define FABRIC_MEMORY (32u << 20) /* registered on both sides */
#define FABRIC_WINDOW 64          /* messages under way */
#define FABRIC_PEERS_MAX 16

/* What has happened so far; progress() counts up. */
struct fabric_counts {
    uint64_t sent, received, moved;
    uint64_t received_from[FABRIC_PEERS_MAX]; /* by call_me() */
    char last; /* first byte of the last message received */
};

struct fabric_name {
    uint32_t len;
    char bytes[128];
    uint64_t key, addr; /* of the memory */
};

struct fabric_way {
    const char *name;
    int (*open)(const char *provider, char *memory);
    void (*name_get)(struct fabric_name *name);
    void (*connect)(const struct fabric_name *name);
    void (*turn_to)(unsigned peer); /* next calls go there, as connect()ed */
    void (*call_me)(unsigned number); /* that our messages bear */
    bool (*send)(char first);
    bool (*move)(bool is_write, size_t offset, size_t len);
    void (*progress)(struct fabric_counts *counts);
    void (*rest)(void); /* sleep until something comes, a millisecond at most */
    void (*close)(void);
};

extern const struct fabric_way fabric_raw;
extern const struct fabric_way fabric_own;
extern const struct fabric_way fabric_net;
extern const struct fabric_way fabric_wire; /* without the local shortcut */

/** The way by this provider alone. */
const struct fabric_way *fabric_alone(const char *provider);

/** Before fabric_raw.open(): it will sleep at times, where the provider lets it.
 */
void fabric_raw_may_rest(void);

/* Many processes at once, by the provider alone. */
struct fabric_crowd {
    const char *provider;
    unsigned initiators, responders, repeats;
    double seconds; /* of a repeat */
    void (*tell)(const char *figure, const char *unit, size_t size,
                 double value); /* a repeat of a figure, in one of them */
};

/** Measure. @return 0, 77 (no such provider) or what a process ended with. */
int fabric_crowd_run(const struct fabric_crowd *crowd, char *(*map)(void));

/** End the program with a message unless rc is 0. */
void fabric_must(const char *what, int rc);

#endif
