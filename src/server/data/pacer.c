/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: a probe measures the server's rate while nobody is paced. Then
 * each transfer advances a virtual clock by its time at a slightly lower rate, and
 * paced senders wait for that clock.
 *
 * Possible failure modes are: the rate changes, or the probe was disturbed (the
 * next probes follow sooner); unpaced senders alone exceed the rate (the clock
 * runs at most DEBT_MAX_NS ahead, so the others never stand still).
 */
#include "server/data/pacer.h"

#include "base/clock.h"
#include "base/number.h"

#define PROBE_NS (100 * NS_PER_MS)
#define DRAIN_NS (20 * NS_PER_MS)   /* a pause that empties the probe's queue */
#define STEADY_NS (900 * NS_PER_MS) /* to the next probe, if two agree */
#define UNSTEADY_NS (200 * NS_PER_MS)
#define SPARE_PART 16u           /* of the rate is left unused */
#define BURST_NS (5 * NS_PER_MS) /* makes up for late timers */
#define DEBT_MAX_NS (100 * NS_PER_MS)

static void end_probe(struct pacer *pacer, uint64_t bytes, uint64_t now)
{
    uint64_t mib_ns =
        ((now - pacer->probe_ns) << 20) / (bytes - bytes / SPARE_PART);
    bool is_steady = 4 * greatest(mib_ns, pacer->probed_mib_ns) <
                     5 * least(mib_ns, pacer->probed_mib_ns);

    pacer->probed_mib_ns = mib_ns;
    pacer->expires_ns = now + (is_steady ? STEADY_NS : UNSTEADY_NS);
    pacer->clock_ns = now + DRAIN_NS;
    pacer->probe_ns = 0;
}

static void probe(struct pacer *pacer, uint64_t now)
{
    uint64_t bytes = pacer->ended_bytes;

    if (pacer->probe_ns == 0) {
        pacer->probe_ns = now;
        pacer->ended_bytes = 0;
    } else if (now >= pacer->probe_ns + PROBE_NS && bytes > 0) {
        end_probe(pacer, bytes, now);
    }
}

void pacer_update(struct pacer *pacer, bool is_wanted, uint64_t now)
{
    if (!is_wanted)
        pacer->probe_ns = 0;
    else if (now >= pacer->expires_ns)
        probe(pacer, now);
    pacer->mib_ns =
        is_wanted && now < pacer->expires_ns ? pacer->probed_mib_ns : 0;
}

uint64_t pacer_charge(struct pacer *pacer, uint64_t bytes, uint64_t now)
{
    uint64_t cost_ns = bytes * pacer->mib_ns >> 20;
    uint64_t old = pacer->clock_ns, next;

    if (cost_ns == 0)
        return 0;
    do
        next =
            least(greatest(old, now - BURST_NS) + cost_ns, now + DEBT_MAX_NS);
    while (!atomic_compare_exchange_weak(&pacer->clock_ns, &old, next));
    return next;
}
