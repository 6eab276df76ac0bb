/* SPDX-License-Identifier: BSD-3-Clause */
#include "mount/coherence.h"

#include "base/number.h"

#include <capstan/cache.h>

#include <assert.h>

static struct coherence_work act(enum coherence_action action)
{
    return (struct coherence_work){.action = action, .from = FILE_END};
}

static struct coherence_work act_on(enum coherence_action action, uint64_t size)
{
    return (struct coherence_work){action, size, .from = FILE_END};
}

struct coherence coherence_new(void)
{
    return (struct coherence){.padded = FILE_END,
                              .grown_from = FILE_END,
                              .imposed = FILE_END,
                              .epoch = 1};
}

struct coherence coherence_inherited(uint64_t size)
{
    struct coherence c = coherence_new();

    c.size = c.padded = size;
    c.ceiling = SIZE_UNKNOWN;
    c.has_pages = true;
    return c;
}

bool coherence_is_at_rest(const struct coherence *c)
{
    return c->phase == PHASE_IDLE && !c->is_lowering && c->nforces == 0 &&
           c->floor == c->size && c->ceiling == c->size && c->padded >= c->size;
}

static void set_size(struct coherence *c, uint64_t size)
{
    /* This size may be older than what the waiting requests have seen. */
    c->must_ask |= c->is_due && size != c->size;
    c->size = size;
    c->floor = least(c->floor, size);
}

static struct coherence_work await_lowering(struct coherence *c)
{
    struct coherence_work work = act(DO_WAIT);

    work.starts_lowering = !c->is_lowering;
    c->is_lowering = true;
    return work;
}

/*
 * What the servers show.
 */

/* The pages count as those of the new version, for nobody uses them before a round. */
static void see_version(struct coherence *c, uint64_t version)
{
    bool is_known = version != CAPSTAN_VERSION_UNKNOWN;

    c->must_drop |= c->has_pages && (!is_known || version != c->version);
    if (is_known || !c->has_pages)
        c->version = version;
}

static void see_size(struct coherence *c, uint64_t size)
{
    if (size > least(c->size, c->ceiling))
        c->grown_from = least(c->grown_from, least(c->size, c->ceiling));
    set_size(c, size);
    c->epoch++;
}

/* Nobody reads the file, so Linux may set the size first and drop the pages later. */
static struct coherence_work check_closed(struct coherence *c,
                                          const struct coherence_event *e)
{
    if (e->size == SIZE_UNKNOWN || (e->has_twins && e->size == c->size))
        return act(DO_VOID);
    c->is_imposed_last &= e->size == c->imposed;
    c->written_floor = least(c->written_floor, e->size);
    c->raising_floor = least(c->raising_floor, e->size);
    c->ceiling = greatest(c->ceiling, e->size);
    set_size(c, e->size);
    return act(DO_TAKE);
}

/* A request's size may be older than another's, so the job asks for itself. */
static struct coherence_work await_round(struct coherence *c,
                                         const struct coherence_event *e)
{
    struct coherence_work work = act(DO_WAIT);

    work.starts_job = c->phase == PHASE_IDLE;
    work.is_quick = work.starts_job && e->is_alone && e->size >= c->ceiling &&
                    c->imposed == FILE_END && !c->is_lowering;
    if (work.is_quick)
        see_size(c, e->size);
    if (work.starts_job)
        c->phase = PHASE_BETWEEN;
    c->must_ask |= e->size != SIZE_UNKNOWN && e->size != c->size;
    c->is_due = true;
    return work;
}

/* A stat need not wait for a comparison. It does wait for a lowering, whose forced answer
 * it would void, and it overrules older reads. */
static struct coherence_work check(struct coherence *c,
                                   const struct coherence_event *e)
{
    bool is_same = coherence_is_at_rest(c) &&
                   (e->size == c->size || e->size == SIZE_UNKNOWN);

    if (!e->is_open)
        return check_closed(c, e);
    c->epoch += e->kind == ON_STAT && e->size == c->size;
    if (e->kind == ON_USE) {
        see_version(c, e->version);
        if (!is_same || c->must_drop || e->is_stale)
            return await_round(c, e);
    }
    if (e->kind == ON_STAT &&
        (e->size != c->size || e->size > least(c->floor, c->padded) ||
         c->grown_from != FILE_END || c->phase == PHASE_ASKING ||
         c->phase == PHASE_SWEEPING || c->is_lowering))
        return await_round(c, e);
    return act(is_same && !e->has_twins ? DO_TAKE : DO_VOID);
}

/*
 * Reads for pages.
 */

/* A call's answer waits for this page, and the lowering would wait for that answer. */
static struct coherence_work fetched(struct coherence *c,
                                     const struct coherence_event *e)
{
    uint64_t end = e->size, imposed = c->imposed != FILE_END ? c->imposed : 0;

    if (e->is_short && end < greatest(c->size, c->ceiling)) {
        if (e->epoch != c->epoch && end < c->size)
            return act(DO_REREAD);
        if (e->is_empty && end < c->size)
            return act(DO_ASK);
        set_size(c, least(c->size, end));
        if (c->ncalls > 0 && end < greatest(c->written, imposed))
            return act(DO_FAIL);
        if (end < c->ceiling)
            return await_lowering(c);
    }
    if (e->is_short)
        c->padded = least(c->padded, end);
    if (e->has_twins && end > c->size)
        c->padded = least(c->padded, c->size);
    return act_on(DO_ANSWER, greatest(c->size, c->ceiling));
}

/*
 * Calls of this mount.
 */

static struct coherence_work written(struct coherence *c, uint64_t end)
{
    struct coherence_work work = act(DO_NOTHING);

    if (c->padded < end) {
        work.from = c->padded;
        c->padded = FILE_END;
    }
    c->size = greatest(c->size, end);
    c->ceiling = greatest(c->ceiling, end);
    c->grown_from = greatest(c->grown_from, end);
    c->reach = greatest(c->reach, end);
    c->written = greatest(c->written, end);
    if (c->imposed == FILE_END)
        c->written_floor = greatest(c->written_floor, end);
    c->is_imposed_last = false;
    c->epoch++;
    c->ncalls++;
    return work;
}

static struct coherence_work impose(struct coherence *c, uint64_t size)
{
    struct coherence_work work = act_on(DO_NOTHING, size);

    if (c->padded < size)
        work.from = c->padded;
    work.has_changed = size > c->floor; /* Linux may have to grow the file */
    c->is_imposed_last = c->imposed == FILE_END && c->written == 0 &&
                         c->raising == 0 && c->nforces == 0;
    c->imposed = c->imposed != FILE_END ? greatest(c->imposed, size) : size;
    c->floor = least(c->floor, size);
    c->ceiling = greatest(c->ceiling, size);
    c->written_floor = c->raising_floor = 0;
    c->ncalls++;
    return work;
}

static struct coherence_work truncated(struct coherence *c, uint64_t size)
{
    set_size(c, size);
    c->is_answer_old = true;
    c->epoch++;
    return impose(c, size);
}

/* Linux sets a smaller size first and zeroes the pages later, so no other size may come
 * between. */
static struct coherence_work call(struct coherence *c,
                                  const struct coherence_event *e)
{
    if (!e->is_late &&
        (c->nforces > 0 || (c->raising != 0 && e->kind != ON_WRITTEN)))
        return act(DO_WAIT);
    if (e->kind == ON_WRITTEN)
        return written(c, e->size);
    return e->kind == ON_TRUNCATED || !e->is_open || c->ceiling == SIZE_UNKNOWN
               ? truncated(c, e->size)
               : impose(c, least(c->size, c->ceiling));
}

static void end_imposing(struct coherence *c)
{
    if (c->is_imposed_last) {
        c->floor = least(c->imposed, c->size);
        c->ceiling = c->imposed;
    }
    c->imposed = FILE_END;
    c->is_imposed_last = false;
}

static void end_write(struct coherence *c, bool has_returned)
{
    if (has_returned)
        c->floor = greatest(c->floor, least(c->written_floor, c->size));
    c->written = c->written_floor = 0;
}

/*
 * The job.
 */

static void end_raise(struct coherence *c)
{
    c->floor = greatest(c->floor, least(c->raising_floor, c->size));
    c->raising = c->raising_floor = 0;
}

static struct coherence_work ask(struct coherence *c)
{
    c->phase = PHASE_ASKING;
    c->must_ask = false;
    c->is_answer_old = false;
    c->reach = 0;
    return act(DO_ASK);
}

static struct coherence_work sweep(struct coherence *c)
{
    struct coherence_work work = act_on(DO_SWEEP, c->floor);

    work.has_changed = c->has_dropped;
    c->phase = PHASE_SWEEPING;
    c->grown_from = FILE_END;
    return work;
}

static struct coherence_work end_round(struct coherence *c)
{
    c->phase = PHASE_BETWEEN;
    return act(DO_END_ROUND);
}

/* Linux zeroes pages after it has set a smaller size, and a call drops its padding before
 * its answer. A raise must overtake neither. */
static struct coherence_work raise_size(struct coherence *c)
{
    uint64_t size = least(c->size, c->padded);

    c->phase = PHASE_DROPPING;
    if (c->size == SIZE_UNKNOWN || size <= c->floor)
        return c->grown_from != FILE_END ? sweep(c) : end_round(c);
    if (c->is_lowering || c->nforces > 0 || c->ncalls > 0 ||
        c->imposed != FILE_END)
        return act(DO_WAIT);
    c->phase = PHASE_RAISING;
    c->raising = c->raising_floor = size;
    c->ceiling = greatest(c->ceiling, size);
    return act_on(DO_RAISE, size);
}

static struct coherence_work drop(struct coherence *c, bool is_stale)
{
    struct coherence_work work = act(DO_DROP);

    if (c->is_lowering || c->nforces > 0)
        return act(DO_WAIT);
    c->has_dropped = work.has_changed = c->must_drop;
    c->must_drop = false;
    if (c->padded < c->size) {
        work.from = c->padded;
        c->padded = FILE_END;
    }
    c->phase = PHASE_DROPPING;
    return work.has_changed || work.from != FILE_END || is_stale
               ? work
               : raise_size(c);
}

static struct coherence_work lower(struct coherence *c, bool is_stale)
{
    c->phase = PHASE_LOWERING;
    return c->ceiling > c->size ? await_lowering(c) : drop(c, is_stale);
}

static struct coherence_work advance(struct coherence *c,
                                     const struct coherence_event *e)
{
    switch (c->phase) {
    case PHASE_IDLE:
    case PHASE_BETWEEN:
        if (!c->is_due)
            break;
        c->is_due = false;
        c->epoch++;
        return c->must_ask ? ask(c) : lower(c, e->is_stale);
    case PHASE_ASKING:
        if (e->size != SIZE_UNKNOWN && c->is_answer_old)
            return ask(c);
        if (e->size != SIZE_UNKNOWN)
            see_size(c, greatest(e->size, c->reach));
        see_version(c, e->version);
        return lower(c, e->is_stale);
    case PHASE_LOWERING:
        return drop(c, e->is_stale);
    case PHASE_DROPPING:
        return raise_size(c);
    case PHASE_RAISING:
        end_raise(c);
        return sweep(c);
    case PHASE_SWEEPING:
        return end_round(c);
    }
    c->phase = PHASE_IDLE;
    return act(DO_STOP);
}

/*
 * The lowering.
 */

/* Return the largest size that the kernel may yet take without a further step. */
static uint64_t pending(const struct coherence *c)
{
    return greatest(greatest(c->written, c->raising),
                    c->imposed != FILE_END ? c->imposed : 0);
}

/* A forced stat that has set its size may go on waiting for pages. */
static struct coherence_work looked(struct coherence *c, uint64_t kernel_size)
{
    c->floor = least(c->floor, kernel_size);
    c->ceiling = greatest(kernel_size, pending(c));
    c->is_lowering = c->ceiling > c->size;
    if (!c->is_lowering)
        return act(DO_STOP);
    if (kernel_size <= greatest(c->size, pending(c)) ||
        (c->is_forcing && kernel_size > c->forced))
        return act(DO_WAIT);
    c->is_forcing = true;
    c->forced = 0;
    c->nforces++;
    return act(DO_FORCE);
}

/* If the kernel's size changes from now on, Linux ignores the answer. */
static struct coherence_work forced(struct coherence *c, uint64_t kernel_size)
{
    uint64_t size = greatest(c->size, pending(c));

    if (size >= kernel_size)
        return act(DO_VOID);
    c->forced = size;
    return act_on(DO_TAKE, size);
}

static struct coherence_work step(struct coherence *c,
                                  const struct coherence_event *e)
{
    switch (e->kind) {
    case ON_LOOKUP:
    case ON_STAT:
    case ON_USE:
        return check(c, e);
    case ON_FILL:
        c->version = c->has_pages ? c->version : e->version;
        c->has_pages = true;
        break;
    case ON_FETCHED:
        return fetched(c, e);
    case ON_SPOILED:
        c->version = CAPSTAN_VERSION_UNKNOWN;
        break;
    case ON_FORGET:
        c->floor = c->written_floor = c->raising_floor = 0;
        c->is_imposed_last = false;
        break;
    case ON_WRITTEN:
    case ON_TRUNCATED:
    case ON_IMPOSING:
        return call(c, e);
    case ON_ANSWER_LOST:
        c->written_floor = 0;
        c->is_imposed_last = false;
        [[fallthrough]];
    case ON_ANSWERED:
        assert(c->ncalls > 0);
        c->ncalls--;
        break;
    case ON_WRITE_RETURNED:
    case ON_WRITE_PAUSED:
        end_write(c, e->kind == ON_WRITE_RETURNED);
        break;
    case ON_IMPOSED:
        end_imposing(c);
        break;
    case ON_IMPOSING_BLOCKED:
        c->imposed = 0;
        c->is_imposed_last = false;
        break;
    case ON_JOB:
        return advance(c, e);
    case ON_RAISE_BLOCKED:
        end_raise(c);
        break;
    case ON_LOOKED:
        return looked(c, e->size);
    case ON_FORCED:
        return forced(c, e->size);
    case ON_FORCE_ENDED:
        assert(c->nforces > 0);
        c->nforces--;
        c->is_forcing = false;
        break;
    case ON_LOWERING_FAILED:
        /* A daemon that can never look must trust the size that it has inherited. */
        c->ceiling = c->ceiling != SIZE_UNKNOWN ? c->ceiling : c->size;
        c->is_lowering = false;
        break;
    }
    return act(DO_NOTHING);
}

struct coherence_work coherence_step(struct coherence *c,
                                     const struct coherence_event *e)
{
    struct coherence_work work = step(c, e);

    assert(c->floor <= least(c->size, c->ceiling) && pending(c) <= c->ceiling);
    assert(c->phase != PHASE_IDLE || !c->is_due);
    return work;
}
