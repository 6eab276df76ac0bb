/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Faults for a simulated cluster with copies, at any step of its work.
 *
 * A fault is armed for a phase, and strikes after a random number of the turns
 * that servers take in that phase: within an operation of a client, while a
 * copy is filled, or while one takes over. Data are destroyed only where the
 * guarantees say that another copy has them.
 *
 * After each turn the nemesis also checks that one process alone may answer in
 * a term, and none in an older term than another has answered in.
 *
 * Threads  one.
 * Failure  player_fail().
 */
#ifndef CAPSTAN_TESTS_SIM_NEMESIS_H
#define CAPSTAN_TESTS_SIM_NEMESIS_H

#include "sim/player.h"

enum nemesis_phase {
    NEMESIS_OPERATION,
    NEMESIS_FILL,
    NEMESIS_TAKEOVER,
    NEMESIS_PHASES
};

#define NEMESIS_FAULTS 11

struct nemesis {
    struct player *player;
    enum nemesis_phase phase;       /* of the last turn */
    unsigned turns[NEMESIS_PHASES]; /* until a fault strikes; 0: not armed */
    bool is_blackout;               /* it takes the power of all machines */
    uint64_t clock_ns;              /* no clock is touched before */
    struct {
        uint64_t term, boot;
    } answered[SIM_TARGETS_MAX + 1];                      /* last, by target */
    unsigned long struck[NEMESIS_FAULTS][NEMESIS_PHASES]; /* all seeds */
};

/** Watch the cluster of a player that was just begun. */
void nemesis_start(struct nemesis *self, struct player *player);

/** Have a random fault strike soon in this phase. */
void nemesis_arm(struct nemesis *self, enum nemesis_phase phase);

/** No fault strikes until one is armed again. */
void nemesis_disarm(struct nemesis *self);

/** Have all machines lose power soon in this phase, and nothing else strike. */
void nemesis_arm_blackout(struct nemesis *self, enum nemesis_phase phase);

/** Print how often each fault has struck in each phase. */
void nemesis_report(const struct nemesis *self);

#endif
