/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: a round measures the mean time of transfers that began in it.
 * The window then becomes
 *
 *     bytes * (base + allowed queue) / mean + STEP
 *
 * where base is the time without a queue. STEP makes windows that meet in one
 * queue converge: those of several servers, or of reads and writes. While there
 * is hardly any queue, the window grows by half at least.
 *
 * Possible failure modes are: the base rises, as when reads begin to miss the page
 * cache or clients are far away. That looks like a queue, and would leave the
 * device idle. So a probe, one round at the smallest window, measures it anew.
 */
#include "server/data/window.h"

#include "base/clock.h"
#include "base/number.h"

#define QUEUE_SHARED_NS (2 * NS_PER_MS)
#define QUEUE_ALONE_NS (50 * NS_PER_MS)
#define WINDOW_SHARED_MIN (128u << 10)
#define WINDOW_ALONE_MIN (2u << 20)
#define FLOOR_NS (5 * NS_PER_MS)
#define FLOOR_MAX (8u << 20)
#define STEP (32u << 10)
#define BYTES_MAX (256u << 20)
#define ROUND_MIN (512u << 10) /* bytes; and at least a window */
#define PROBE_ROUNDS 64u       /* between probes, and at least: */
#define PROBE_NS NS_PER_SEC
#define IDLE_NS (250 * NS_PER_MS)
#define PATIENCE_MIN_NS (100 * NS_PER_MS)
#define PATIENCE_MEANS 4

void window_init(struct window *window, bool is_shared)
{
    *window = (struct window){
        .bytes = is_shared ? WINDOW_SHARED_MIN : 2 * WINDOW_ALONE_MIN,
        .floor = is_shared ? WINDOW_SHARED_MIN : WINDOW_ALONE_MIN,
        .is_shared = is_shared,
        .base_ns = UINT64_MAX};
}

uint64_t window_patience(const struct window *window)
{
    return greatest(PATIENCE_MEANS * window->mean_ns, PATIENCE_MIN_NS);
}

static uint64_t next_bytes(const struct window *window)
{
    uint64_t queue_ns = window->is_shared ? QUEUE_SHARED_NS : QUEUE_ALONE_NS;
    uint64_t percent = 100 * (window->base_ns + queue_ns) / window->mean_ns;
    uint64_t bytes;

    if (window->mean_ns < window->base_ns + queue_ns / 2)
        percent = greatest(percent, 150);
    bytes = window->bytes * least(percent, 200) / 100 + STEP;
    bytes = least(bytes, window->was_full ? BYTES_MAX : window->bytes);
    bytes = greatest(bytes, window->bytes / 2);
    return greatest(bytes, window->floor);
}

/* A fast server keeps FLOOR_NS of its rate in flight, since smaller pieces would
 * cost CPU time. */
static void follow_rate(struct window *window, uint64_t now)
{
    uint64_t bytes =
        window->ended_bytes * FLOOR_NS / (now - window->round_ns + 1);

    bytes = (7 * window->floor + least(bytes, FLOOR_MAX)) / 8;
    window->floor = greatest(bytes, WINDOW_SHARED_MIN);
}

static void end_round(struct window *window, uint64_t now)
{
    if (window->is_shared)
        follow_rate(window, now);
    window->base_ns = least(window->base_ns, window->mean_ns);
    if (window->resume != 0) {
        window->base_ns = window->mean_ns;
        window->bytes = window->resume;
        window->resume = window->nrounds = 0;
        window->probe_ns = now + PROBE_NS;
    } else if (window->is_shared && ++window->nrounds >= PROBE_ROUNDS &&
               now >= window->probe_ns) {
        window->resume = window->bytes;
        window->bytes = window->floor;
    } else {
        window->bytes = next_bytes(window);
    }
}

static void note_locked(struct window *window, uint64_t bytes,
                        uint64_t began_ns, uint64_t now)
{
    window->noted_ns = now;
    window->ended_bytes += bytes;
    if (began_ns < window->round_ns)
        return;
    window->round_bytes += bytes;
    window->round_byte_ns +=
        (double)bytes * (double)least(now - began_ns, window_patience(window));
    if (window->round_bytes < greatest(window->bytes, ROUND_MIN))
        return;
    window->mean_ns =
        1 + (uint64_t)(window->round_byte_ns / (double)window->round_bytes);
    end_round(window, now);
    window->was_full = false;
    window->round_ns = now;
    window->round_bytes = window->ended_bytes = 0;
    window->round_byte_ns = 0;
}

void window_age(struct window *window, uint64_t now)
{
    if (window->bytes <= 2 * window->floor ||
        atomic_exchange(&window->is_locked, true))
        return;
    if (now > window->noted_ns + IDLE_NS)
        window->bytes = 2 * window->floor;
    atomic_store(&window->is_locked, false);
}

void window_note(struct window *window, uint64_t bytes, uint64_t began_ns,
                 uint64_t now)
{
    if (atomic_exchange(&window->is_locked, true))
        return;
    note_locked(window, bytes, began_ns, now);
    atomic_store(&window->is_locked, false);
}
