/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Shared by ledger.c, which reads and writes records, and ledger_scan.c, which
 * finds the objects that lack one.
 *
 * Units, threads and failure as ledger.h.
 */
#ifndef CAPSTAN_SERVER_CHECK_LEDGER_PRIVATE_H
#define CAPSTAN_SERVER_CHECK_LEDGER_PRIVATE_H

#include "meta/names_ledger.h"
#include "server/check/ledger.h"
#include "server/server.h"
#include "store/obj_line.h"

constexpr unsigned LEDGER_HOMES = 1024; /* by their id, modulo this */
constexpr unsigned LEDGER_LOST_MAX = 1024;
constexpr unsigned LEDGER_VISITS = 64; /* objects that are recorded at once */

/* Requests of the checksum layer that share one operation of the names. */
struct ledger_batch {
    struct names_op op; /* first */
    struct ledger *ledger;
    struct obj_line waiting, running;
    bool is_busy;
};

/* An object that is looked at, to record it or to find it lost. */
struct ledger_visit {
    struct obj_io io; /* first */
    struct ledger *ledger;
};

struct ledger_due {
    uint64_t ino;
    bool is_missing; /* it has a record and no file; else it lacks a record */
};

struct ledger_scan {
    struct names_op op; /* first */
    bool is_running;    /* a pass over all shards */
    bool is_wanted;     /* another pass */
    bool has_swept;     /* the records of earlier generations are gone */
    bool is_hurried, is_ended;
    unsigned nbusy;          /* visits, or the operation of the names */
    unsigned recorded_shard; /* the shards before it have no more records */
    struct names_key sweep_from, sweep_next;
    int nswept;
    struct names_ledger_page page;
    struct ledger_due *due;
    size_t ndue, due_room;
    uint64_t deferred_ns; /* when the first of those came; 0: they may begin */
    uint64_t began_ns;    /* of the running step */
    uint64_t next_ns;     /* of the next one */
    struct ledger_visit visits[LEDGER_VISITS];
};

struct ledger {
    struct srv_target *target;
    struct names_journal journal;
    /* The journal's entries, by their numbers modulo the length. */
    struct ledger_entry {
        uint64_t ino, size;
    } entries[NAMES_JOURNAL_ENTRIES];
    uint64_t added, committing, committed; /* the last entry that is so */
    uint64_t commit_ns;                    /* UINT64_MAX: none is due */
    bool has_failed;                       /* the last commit */
    struct ledger_batch lookups, changes;
    /* No record has a higher number; so new files need no look-up. */
    uint64_t highest[LEDGER_HOMES];
    bool knows_highest; /* a pass has seen all records */
    uint64_t lost[LEDGER_LOST_MAX];
    unsigned nlost;
    bool has_more_lost;
    bool is_stopped;
    struct ledger_scan scan;
};

/** True if every copy that may take over has every change. */
bool ledger_may_change(const struct ledger *ledger);

/** Account for a record in `highest`. */
void ledger_see(struct ledger *ledger, uint64_t ino);

/** Begin another pass over all objects soon. */
void ledger_scan_again(struct ledger *ledger);

/** Have an object synced and recorded soon. */
void ledger_scan_defer(struct ledger *ledger, uint64_t ino);

int ledger_scan_poll(struct ledger *ledger, uint64_t now);

#endif
