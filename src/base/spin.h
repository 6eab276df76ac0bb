/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Does it pay to spin before sleeping? That depends on how long waits are just
 * now, so each wait tells how it ended: waits that a spin outlasts are followed
 * by spins, and those that it does not by sleep at once. Spinning that never
 * catches anything takes the processor from whoever is waited for.
 *
 * No wait yields into a time slice. Beside a thread that computes, sched_yield()
 * returns after milliseconds, and no event shortens that, while a sleeper is woken
 * at once. So all waits yield by spin_yield(), and a thread that has lost a time
 * slice there is *crowded* for a while: it sleeps instead.
 *
 * Units    waits.
 * Threads  a struct spin has one owner. Each thread is crowded on its own.
 * Failure  none.
 */
#ifndef CAPSTAN_SPIN_H
#define CAPSTAN_SPIN_H

#define SPIN_TRUST_MAX 8u
#define SPIN_TRY_EVERY 32u /* waits, of which one tries a spin */

struct spin {
    unsigned doubt; /* SPIN_TRUST_MAX: no spin has caught anything of late */
    unsigned skipped;
};

/** Is the wait that begins now to spin first? */
static inline bool spin_begin(struct spin *spin)
{
    if (spin->doubt < SPIN_TRUST_MAX)
        return true;
    if (++spin->skipped < SPIN_TRY_EVERY)
        return false;
    spin->skipped = 0;
    return true;
}

/** A wait that did spin is over: did the spin catch what ended it? */
static inline void spin_end(struct spin *spin, bool is_caught)
{
    if (is_caught)
        spin->doubt /= 2;
    else if (spin->doubt < SPIN_TRUST_MAX)
        spin->doubt++;
}

/** True if this thread should sleep at once, since its CPU has other work. */
bool spin_is_crowded(void);

/** Yield between two polls, unless crowded. @return false then: sleep instead. */
bool spin_yield(void);

/** Yield, or nap if crowded. For waits that no event can end. */
void spin_relax(void);

#endif
