/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The step function between a model of Linux and one of the servers, in all orders.
 *
 * A file has two pages of two bytes. Another node changes it, while programs here make
 * one call each. Every thread is a row of atomic moves; the kernel's moves name the
 * functions of Linux 6.12 that they stand for.
 *
 * The invariants are: a read or seek gives what the file has had during that call, so no
 * false zero and no false end; a size that stat(2) shows can be mapped; the bounds hold; a
 * read fails only beside a call of this mount; and no order ends in a deadlock.
 *
 * A read finds its page and the size in one move. Linux takes two, and capstan-posix(7)
 * tells what can come between them.
 */
#include "mount/coherence.c"

#include "base/hash.h"
#include "tests/base/unit.h"

#include <stdlib.h>
#include <string.h>

#define PAGE 2u
#define PAGES 2u
#define BYTES (PAGE * PAGES)
#define END_BIT 7u /* among a byte's values: it lies behind the end */
#define SEEN_SLOTS (1u << 22)

enum call : uint8_t { NONE, READ, SEEK, STAT, LOOKUP, WRITE, TRUNCATE, CHMOD };

enum { PROGRAMS = 2, JOB = PROGRAMS, LOWERING, FORCE, THREADS = FORCE + 2 };

enum fault {
    NO_FAULT,
    SHORT_AT_ONCE,
    OLD_READ_COUNTS,
    ALL_TAKEN,
    NO_DROP,
    NO_ASK,
    EARLY_RAISE,
    RAISE_FORGOTTEN,
    WRITE_KEEPS_PADDING,
    CHMOD_SHOWS_SIZE,
    FAULTS
};

struct op {
    enum call call;
    uint8_t at; /* the byte to read; the end of a write; the new size */
};

struct history {
    uint8_t size;
    bool is_cached, has_twins;
    uint8_t changes[3]; /* 1 + a new size; the same size overwrites; 0: none */
    struct op ops[PROGRAMS];
    enum fault fault;
};

/* What the file has had since some moment, as bit masks. */
struct past {
    uint8_t sizes, values[BYTES];
};

struct thread {
    uint8_t pc; /* 0: it is over, or has not started */
    uint8_t size, version, from, page, bytes[PAGE];
    uint8_t epoch;
    enum : uint8_t { AWAKE, FOR_NEXT_ROUND, FOR_THIS_ROUND } waits;
    bool is_void; /* attr_version has moved since its request */
    struct past past;
};

struct world {
    struct coherence mount;
    uint8_t size, version, bytes[BYTES], nchanges; /* the servers' */
    uint8_t kernel_size, cache[BYTES];
    enum : uint8_t { ABSENT, LOCKED, PRESENT } pages[PAGES];
    uint8_t inode_holder; /* 1 + a thread; or 0 */
    bool is_unstable;     /* FUSE_I_SIZE_UNSTABLE */
    bool is_write_taken, is_imposed_taken;
    struct past in_call; /* since a call that changes the file has begun */
    struct thread threads[THREADS];
};

static struct history history;
static const char *finding;

static void require(bool holds, const char *text)
{
    if (!holds && finding == NULL)
        finding = text;
}

/*
 * The mount, and its planted faults.
 */

static struct coherence_work tell(struct world *w, struct coherence_event event)
{
    struct coherence *c = &w->mount;
    enum fault fault = history.fault;
    unsigned nforces = c->nforces;
    struct coherence_work work;

    event.is_open = true;
    event.has_twins = history.has_twins;
    if (fault == OLD_READ_COUNTS)
        event.epoch = c->epoch;
    if (fault == NO_ASK && event.kind == ON_JOB)
        c->must_ask = false;
    if (fault == RAISE_FORGOTTEN && event.kind == ON_LOOKED)
        c->raising = 0;
    if (fault == EARLY_RAISE && event.kind == ON_JOB)
        c->nforces = 0;
    work = coherence_step(c, &event);
    if (fault == EARLY_RAISE && event.kind == ON_JOB)
        c->nforces = nforces;
    if (work.starts_job)
        w->threads[JOB].pc = 1;
    if (work.starts_lowering)
        w->threads[LOWERING].pc = 1;
    if (fault == SHORT_AT_ONCE && event.kind == ON_FETCHED &&
        work.action == DO_WAIT)
        work = act_on(DO_ANSWER, FILE_END);
    if (fault == ALL_TAKEN && event.kind == ON_LOOKUP)
        work.action = DO_TAKE;
    if (fault == WRITE_KEEPS_PADDING && event.kind == ON_WRITTEN)
        work.from = FILE_END;
    if (fault == CHMOD_SHOWS_SIZE && event.kind == ON_IMPOSING)
        work.size = event.size;
    return work;
}

static struct coherence_work
tell_size(struct world *w, enum coherence_event_kind kind, uint64_t size)
{
    return tell(w, (struct coherence_event){.kind = kind, .size = size});
}

/*
 * The servers.
 */

static void remember(const struct world *w, struct past *past)
{
    past->sizes |= 1u << w->size;
    for (unsigned at = 0; at < BYTES; at++)
        past->values[at] |= 1u << (at < w->size ? w->bytes[at] : END_BIT);
}

/* Set the size, and give the bytes from `first` on a value; new ones before it are 0. */
static void change(struct world *w, unsigned size, unsigned first,
                   uint8_t value)
{
    for (unsigned at = 0; at < BYTES; at++)
        if (at >= size || at >= first)
            w->bytes[at] = at < size ? value : 0;
    w->size = (uint8_t)size;
    if (w->in_call.sizes != 0)
        remember(w, &w->in_call);
    for (struct thread *t = w->threads; t < w->threads + PROGRAMS; t++)
        if (t->past.sizes != 0)
            remember(w, &t->past);
}

static bool move_other_node(struct world *w)
{
    unsigned size;

    if (w->nchanges == 3 || history.changes[w->nchanges] == 0)
        return false;
    size = history.changes[w->nchanges++] - 1u;
    change(w, size, size == w->size ? 0 : w->size, 1 + w->nchanges);
    w->version++;
    return true;
}

/*
 * The kernel.
 */

static void void_replies(struct world *w)
{
    for (struct thread *t = w->threads; t < w->threads + THREADS; t++)
        t->is_void = t->pc != 0;
}

static void raise_kernel_size(struct world *w, unsigned size)
{
    void_replies(w);
    w->kernel_size = (uint8_t)greatest(w->kernel_size, size);
}

/* fuse_change_attributes_i(), up to i_size_write(). @return true: pages must go. */
static bool take_attributes(struct world *w, struct thread *t)
{
    bool is_new = w->kernel_size != t->size;

    if (t->is_void || w->is_unstable)
        return false;
    void_replies(w);
    w->kernel_size = t->size;
    t->page = 0;
    return is_new;
}

/* invalidate_inode_pages2_range(), for one page. @return true after the last. */
static bool drop_page(struct world *w, struct thread *t, unsigned end)
{
    if (t->page < end && w->pages[t->page] != LOCKED) {
        memset(w->cache + t->page * PAGE, 0, PAGE);
        w->pages[t->page++] = ABSENT;
    }
    return t->page >= end;
}

/* truncate_pagecache() to t->size, and then invalidate_inode_pages2(); likewise. */
static bool truncate_page(struct world *w, struct thread *t)
{
    unsigned page = t->page % PAGES;

    if (t->page < PAGES && t->size >= (page + 1) * PAGE) {
        t->page++;
    } else if (w->pages[page] != LOCKED) {
        unsigned first =
            t->page < PAGES ? greatest(t->size, page * PAGE) : page * PAGE;

        memset(w->cache + first, 0, (page + 1) * PAGE - first);
        if (first == page * PAGE)
            w->pages[page] = ABSENT;
        t->page++;
    }
    return t->page == 2 * PAGES;
}

static void end_thread(struct world *w, struct thread *t)
{
    if (w->inode_holder == 1 + (t - w->threads))
        w->inode_holder = 0;
    memset(t, 0, sizeof(*t));
}

/*
 * Programs.
 */

enum {
    BEGIN = 1,
    ASK_SERVERS,
    CHECK,
    AWAIT_ROUND,
    TAKE_REPLY,
    TAKE_PAGES,
    RETURN,
    FETCH,
    JUDGE,
    ASK_SIZE,
    JUDGE_SIZE,
    AWAIT_LOWERING,
    FILL,
    CHANGE,
    IMPOSE,
    DROP_PAGES,
    APPLY,
    APPLY_PAGES
};

/* filemap_read(). */
static void read_byte(struct world *w, struct thread *t, unsigned at)
{
    unsigned page = at / PAGE;

    if (at >= w->kernel_size || w->pages[page] == PRESENT) {
        require(t->past.values[at] >>
                        (at < w->kernel_size ? w->cache[at] : END_BIT) &
                    1,
                at >= w->kernel_size ? "a false end"
                : w->cache[at] == 0  ? "a false zero"
                                     : "a stale byte");
        end_thread(w, t);
    } else if (w->pages[page] == ABSENT) {
        w->pages[page] = LOCKED;
        t->is_void = false;
        t->page = (uint8_t)page;
        tell(w, (struct coherence_event){.kind = ON_FILL,
                                         .version = w->mount.version});
        t->epoch = (uint8_t)w->mount.epoch;
        t->pc = FETCH;
    }
}

static void judge_read(struct world *w, struct thread *t)
{
    unsigned first = t->page * PAGE;
    struct coherence_work work = tell(
        w, (struct coherence_event){.kind = ON_FETCHED,
                                    .size = t->size,
                                    .epoch = t->epoch,
                                    .is_short = t->size < first + PAGE,
                                    .is_empty = t->pc == JUDGE &&
                                                t->size == first && first > 0});

    if (work.action != DO_ASK)
        t->epoch = (uint8_t)w->mount.epoch;
    for (unsigned i = 0; i < PAGE && work.action == DO_ANSWER; i++)
        if (history.has_twins && first + i >= work.size)
            t->bytes[i] = 0;
    t->pc = work.action == DO_ANSWER   ? FILL
            : work.action == DO_REREAD ? FETCH
            : work.action == DO_ASK    ? ASK_SIZE
                                       : AWAIT_LOWERING;
    if (work.action == DO_FAIL) {
        require(w->in_call.sizes != 0 && w->nchanges > 0, "a needless error");
        w->pages[t->page] = ABSENT;
        end_thread(w, t);
    }
}

/* fuse_short_read() and fuse_readpages_end(). */
static void fill_page(struct world *w, struct thread *t)
{
    t->size = (uint8_t)greatest(t->size, t->page * PAGE);
    if (t->size < (t->page + 1u) * PAGE && t->size < w->kernel_size &&
        !t->is_void && !w->is_unstable) {
        void_replies(w);
        w->kernel_size = t->size;
    }
    memcpy(w->cache + t->page * PAGE, t->bytes, PAGE);
    w->pages[t->page] = PRESENT;
    t->pc = RETURN;
}

static void move_read(struct world *w, struct thread *t)
{
    unsigned first = t->page * PAGE;

    if (t->pc == FETCH) {
        memcpy(t->bytes, w->bytes + first, PAGE);
        t->size = (uint8_t)least(greatest(w->size, first), first + PAGE);
        t->pc = JUDGE;
    } else if (t->pc == ASK_SIZE) {
        t->pc = w->size <= first ? JUDGE_SIZE : FETCH;
        t->size = w->size;
    } else if (t->pc == JUDGE || t->pc == JUDGE_SIZE) {
        judge_read(w, t);
    } else if (t->pc == FILL) {
        fill_page(w, t);
    } else if (!w->mount.is_lowering || w->mount.epoch != t->epoch ||
               w->mount.ceiling <= t->size) {
        t->pc = FETCH;
    }
}

static void return_result(struct world *w, struct thread *t, struct op op)
{
    if (op.call == READ) {
        read_byte(w, t, op.at);
        return;
    }
    if (op.call == SEEK)
        require(t->past.sizes >> w->kernel_size & 1, "a seek to a false end");
    if (op.call == STAT)
        require(w->kernel_size >= t->size ||
                    t->past.sizes % (1u << t->size) != 0,
                "a size that cannot be mapped");
    end_thread(w, t);
}

static void check_attributes(struct world *w, struct thread *t, struct op op)
{
    struct coherence_event event = {.kind = op.call == LOOKUP ? ON_LOOKUP
                                            : op.call == STAT ? ON_STAT
                                                              : ON_USE,
                                    .size = t->size,
                                    .version = t->version};
    enum coherence_action action = tell(w, event).action;

    t->waits = action == DO_WAIT ? FOR_NEXT_ROUND : AWAKE;
    t->pc = action == DO_TAKE ? TAKE_REPLY : AWAIT_ROUND;
}

/* fuse_direct_write_iter() and fuse_do_setattr(), and the mount's part of them. */
static void move_change(struct world *w, struct thread *t, struct op op)
{
    struct coherence_work work;

    if (t->pc == CHANGE) {
        if (op.call == WRITE) {
            w->bytes[op.at - 1] = 5;
            change(w, greatest(w->size, op.at), BYTES, 0);
        } else if (op.call == TRUNCATE) {
            change(w, op.at, BYTES, 0);
        }
        t->size = op.call == WRITE ? op.at : w->size;
        t->pc = IMPOSE;
    } else if (t->pc == IMPOSE && op.call == WRITE) {
        work = tell_size(w, ON_WRITTEN, t->size);
        if (work.action == DO_WAIT)
            return;
        w->is_write_taken = false;
        t->page = (uint8_t)(least(work.from, op.at - 1u) / PAGE);
        t->from = PAGES;
        t->pc = DROP_PAGES;
    } else if (t->pc == IMPOSE) {
        tell_size(w, ON_WRITE_RETURNED, 0);
        work = tell_size(w, op.call == CHMOD ? ON_IMPOSING : ON_TRUNCATED,
                         t->size);
        if (work.action == DO_WAIT)
            return;
        w->is_imposed_taken = false;
        t->size = (uint8_t)work.size;
        t->page = (uint8_t)least(work.from / PAGE, PAGES);
        t->from = (uint8_t)least(t->page + 1u, PAGES);
        t->pc = DROP_PAGES;
    } else if (t->pc == DROP_PAGES) {
        if (!drop_page(w, t, t->from))
            return;
        tell_size(w, ON_ANSWERED, 0);
        t->pc = APPLY;
    } else if (t->pc == APPLY && op.call != WRITE &&
               w->kernel_size != t->size) {
        void_replies(w);
        w->kernel_size = t->size;
        t->page = 0;
        t->pc = APPLY_PAGES;
    } else if (t->pc == APPLY || truncate_page(w, t)) {
        if (t->pc == APPLY)
            raise_kernel_size(w, t->size);
        *(op.call == WRITE ? &w->is_write_taken : &w->is_imposed_taken) = true;
        w->is_unstable = false;
        memset(&w->in_call, 0, sizeof(w->in_call));
        end_thread(w, t);
    }
}

static void begin_call(struct world *w, struct thread *t, struct op op)
{
    bool locks = op.call == SEEK || op.call >= WRITE;

    if (locks && w->inode_holder != 0)
        return;
    if (locks)
        w->inode_holder = (uint8_t)(1 + (t - w->threads));
    t->is_void = false;
    t->pc = op.call >= WRITE ? CHANGE : ASK_SERVERS;
    w->is_unstable |= op.call == TRUNCATE;
    if (op.call < WRITE)
        t->past = w->in_call;
    remember(w, op.call < WRITE ? &t->past : &w->in_call);
}

static void move_program(struct world *w, struct thread *t, struct op op)
{
    if (t->pc == BEGIN) {
        begin_call(w, t, op);
    } else if (t->pc == ASK_SERVERS) {
        t->size = w->size;
        t->version = w->version;
        t->pc = CHECK;
    } else if (t->pc == CHECK) {
        check_attributes(w, t, op);
    } else if (t->pc == AWAIT_ROUND && t->waits == AWAKE) {
        void_replies(w);
        t->pc = RETURN;
    } else if (t->pc == TAKE_REPLY) {
        t->pc = take_attributes(w, t) ? TAKE_PAGES : RETURN;
    } else if (t->pc == TAKE_PAGES) {
        t->pc = truncate_page(w, t) ? RETURN : TAKE_PAGES;
    } else if (t->pc == RETURN) {
        return_result(w, t, op);
    } else if (t->pc >= CHANGE) {
        move_change(w, t, op);
    } else if (t->pc >= FETCH) {
        move_read(w, t);
    }
}

/*
 * The mount's threads.
 */

enum { JOB_STEP = 1, JOB_ASK, JOB_DROP, JOB_RAISE, JOB_AWAIT_PAGE };

static void step_job(struct world *w, struct thread *t)
{
    bool begins = w->mount.phase == PHASE_BETWEEN;
    struct coherence_work work =
        tell(w, (struct coherence_event){.kind = ON_JOB, t->size, t->version});

    for (struct thread *p = w->threads; p < w->threads + PROGRAMS; p++) {
        if (begins && p->waits == FOR_NEXT_ROUND)
            p->waits = FOR_THIS_ROUND;
        if (work.action == DO_END_ROUND && p->waits == FOR_THIS_ROUND)
            p->waits = AWAKE;
    }
    memset(t, 0, sizeof(*t));
    t->pc = work.action == DO_STOP  ? 0
            : work.action == DO_ASK ? JOB_ASK
                                    : JOB_STEP;
    if (work.action == DO_DROP && history.fault != NO_DROP) {
        t->page = work.has_changed ? 0 : (uint8_t)(work.from / PAGE);
        t->from = work.has_changed || !history.has_twins ? PAGES : t->page + 1u;
        t->pc = JOB_DROP;
    } else if (work.action == DO_RAISE) {
        t->size = (uint8_t)work.size;
        t->pc = JOB_RAISE;
    }
}

/* fuse_notify_store() sets the size, and then waits for the last page. */
static void move_job(struct world *w, struct thread *t)
{
    if (t->pc == JOB_STEP) {
        step_job(w, t);
    } else if (t->pc == JOB_ASK) {
        t->size = w->size;
        t->version = w->version;
        t->pc = JOB_STEP;
    } else if (t->pc == JOB_DROP) {
        t->pc = drop_page(w, t, t->from) ? JOB_STEP : JOB_DROP;
    } else if (t->pc == JOB_RAISE) {
        raise_kernel_size(w, t->size);
        t->pc = JOB_AWAIT_PAGE;
    } else if (w->pages[(t->size - 1) / PAGE] != LOCKED) {
        t->pc = JOB_STEP;
    }
}

static void move_lowering(struct world *w, struct thread *t)
{
    struct thread *force = &w->threads[FORCE + (w->threads[FORCE].pc != 0)];
    enum coherence_action action;
    struct coherence before;

    memcpy(&before, &w->mount, sizeof(before));
    if (t->pc == 1) {
        void_replies(w);
        t->pc = 2;
        return;
    }
    action = tell_size(w, ON_LOOKED, w->kernel_size).action;
    if (action == DO_STOP)
        end_thread(w, t);
    else if (action == DO_FORCE &&
             force->pc != 0) /* the model has no third one */
        memcpy(&w->mount, &before, sizeof(before));
    else if (action == DO_FORCE)
        force->pc = BEGIN;
}

static void move_force(struct world *w, struct thread *t)
{
    struct coherence_work work;

    if (t->pc == BEGIN) {
        t->is_void = false;
        t->pc = CHECK;
    } else if (t->pc == CHECK) {
        work = tell_size(w, ON_FORCED, w->kernel_size);
        t->size = (uint8_t)work.size;
        t->pc = work.action == DO_TAKE ? TAKE_REPLY : RETURN;
        if (work.action == DO_VOID)
            void_replies(w);
    } else if (t->pc == TAKE_REPLY) {
        t->pc = take_attributes(w, t) ? TAKE_PAGES : RETURN;
    } else if (t->pc == TAKE_PAGES) {
        t->pc = truncate_page(w, t) ? RETURN : TAKE_PAGES;
    } else {
        tell_size(w, ON_FORCE_ENDED, 0);
        end_thread(w, t);
    }
}

/*
 * The search.
 */

enum { OTHER_NODE = THREADS, SETTLE, MOVERS };

static void move(struct world *w, unsigned mover)
{
    struct thread *t = &w->threads[mover % THREADS];

    if (mover == OTHER_NODE) {
        move_other_node(w);
    } else if (mover == SETTLE) {
        t = &w->threads[JOB];
        if (t->pc == JOB_AWAIT_PAGE && w->pages[(t->size - 1) / PAGE] == LOCKED)
            tell_size(w, ON_RAISE_BLOCKED, 0);
        t = &w->threads[1];
        if (t->pc == APPLY_PAGES && w->pages[t->page % PAGES] == LOCKED)
            tell_size(w, ON_IMPOSING_BLOCKED, 0);
        if (w->is_write_taken)
            tell_size(w, ON_WRITE_PAUSED, 0);
        if (w->is_imposed_taken)
            tell_size(w, ON_IMPOSED, 0);
        w->is_write_taken = w->is_imposed_taken = false;
    } else if (t->pc == 0) {
        return;
    } else if (mover < PROGRAMS) {
        move_program(w, t, history.ops[mover]);
    } else {
        (mover == JOB        ? move_job
         : mover == LOWERING ? move_lowering
                             : move_force)(w, t);
    }
    /* Only a thread with a request under way can miss its attributes. */
    for (unsigned i = 0; i < THREADS; i++) {
        t = &w->threads[i];
        t->is_void &= i != JOB && i != LOWERING && t->pc != BEGIN &&
                      t->pc != RETURN && t->pc != AWAIT_ROUND && t->pc < CHANGE;
    }
}

static struct {
    uint64_t *hashes, salt;
    size_t count, total;
} seen;

/* The low bits of a slot tell its search, so the table is never cleared. */
static bool is_new(const struct world *w)
{
    uint64_t hash = hash_name(0, (const char *)w, sizeof(*w));
    size_t slot = hash % SEEN_SLOTS;

    hash = (hash & ~(uint64_t)0xffff) | seen.salt;
    for (; (seen.hashes[slot] & 0xffff) == seen.salt;
         slot = (slot + 1) % SEEN_SLOTS)
        if (seen.hashes[slot] == hash)
            return false;
    seen.hashes[slot] = hash;
    require(++seen.count < SEEN_SLOTS / 4 * 3, "too many states");
    return true;
}

static void explore(const struct world *w)
{
    bool can_move = false, is_over = true;

    for (unsigned mover = 0; mover < MOVERS && finding == NULL; mover++) {
        struct world next;

        if (mover < THREADS && w->threads[mover].pc == 0)
            continue;
        is_over &= mover >= THREADS;
        memcpy(&next, w, sizeof(next));
        move(&next, mover);
        if (history.fault == NO_FAULT)
            require(next.mount.floor <= next.kernel_size &&
                        next.kernel_size <= next.mount.ceiling,
                    "a bound does not hold");
        if (memcmp(&next, w, sizeof(next)) ==
            0) // NOLINT: both are copied whole
            continue;
        can_move = true;
        if (finding == NULL && is_new(&next))
            explore(&next);
        if (finding != NULL && history.fault == NO_FAULT)
            printf("  thread %u at %u: servers %u, kernel %u, mount %u <= %u "
                   "<= %u\n",
                   mover, w->threads[mover % THREADS].pc, next.size,
                   next.kernel_size, (unsigned)next.mount.floor,
                   (unsigned)next.mount.size, (unsigned)next.mount.ceiling);
    }
    require(can_move || is_over, "a deadlock");
}

static void play(void)
{
    static struct world w;

    memset(&w, 0, sizeof(w));
    w.mount = coherence_new();
    w.mount.size = w.mount.floor = w.mount.ceiling = w.kernel_size =
        history.size;
    w.mount.version = w.version = CAPSTAN_VERSION_SEALED + 1;
    change(&w, history.size, 0, 1);
    if (history.is_cached) {
        memcpy(w.cache, w.bytes, BYTES);
        for (unsigned at = 0; at < history.size; at++)
            w.pages[at / PAGE] = PRESENT;
        w.mount.has_pages = true;
        w.mount.padded = history.size % PAGE != 0 ? history.size : FILE_END;
    }
    for (unsigned i = 0; i < PROGRAMS; i++)
        w.threads[i].pc = history.ops[i].call != NONE ? BEGIN : 0;
    seen.salt++;
    seen.count = 0;
    explore(&w);
    seen.total += seen.count;
}

/* Play all histories, up to the first finding. */
static void play_all(enum fault fault)
{
    static const struct history changes[] = {
        {.size = 1, .changes = {1 + 4}},
        {.size = 3, .changes = {1 + 3}},
        {.size = 4, .changes = {1 + 1}},
        {.size = 1, .changes = {1 + 4, 1 + 1}},
        {.size = 4, .changes = {1 + 1, 1 + 4}},
        {.size = 3, .changes = {1 + 0, 1 + 1, 1 + 4}}};
    static const struct op firsts[] = {
        {READ, 1}, {READ, 3}, {SEEK, 0}, {STAT, 0}};
    static const struct op seconds[] = {
        {READ, 0},  {READ, 2},  {SEEK, 0},     {STAT, 0},     {LOOKUP, 0},
        {WRITE, 2}, {WRITE, 4}, {TRUNCATE, 1}, {TRUNCATE, 3}, {CHMOD, 0}};
    constexpr size_t nfirsts = sizeof(firsts) / sizeof(*firsts);
    constexpr size_t nseconds = sizeof(seconds) / sizeof(*seconds);

    /* The last row has half of all states. */
    size_t nchanges = sizeof(changes) / sizeof(*changes) -
                      (getenv("CAPSTAN_TEST_SHORT") != NULL);

    finding = NULL;
    for (size_t i = 0; finding == NULL && i < nchanges * nfirsts * nseconds * 4;
         i++) {
        history = changes[i / 4 / nseconds / nfirsts];
        history.ops[0] = firsts[i / 4 / nseconds % nfirsts];
        history.ops[1] = seconds[i / 4 % nseconds];
        history.is_cached = i & 1;
        history.has_twins = i & 2;
        history.fault = fault;
        play();
        if (finding != NULL)
            printf("fault %d, history %zu (%zu %zu %zu %zu): %s\n", fault, i,
                   i / 4 / nseconds / nfirsts, i / 4 / nseconds % nfirsts,
                   i / 4 % nseconds, i % 4, finding);
    }
}

static void test_no_order_gives_a_false_byte_or_size_or_hangs(void)
{
    play_all(NO_FAULT);
    printf("%zu states\n", seen.total);
    CU_ASSERT_PTR_NULL(finding);
}

static void test_the_model_finds_each_planted_fault(void)
{
    for (enum fault fault = NO_FAULT + 1; fault < FAULTS; fault++) {
        play_all(fault);
        CU_ASSERT_PTR_NOT_NULL(finding);
    }
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_no_order_gives_a_false_byte_or_size_or_hangs),
        UNIT_TEST(test_the_model_finds_each_planted_fault),
    };
    static uint64_t hashes[SEEN_SLOTS];

    seen.hashes = hashes;
    return UNIT_MAIN("coherence", tests);
}
