/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: a rise is appended to the journal, and committed with others
 * within COMMIT_NS. A look-up reads the uncommitted entries and the name store. A
 * fall or a removal is committed behind all entries, and ends when that is
 * durable on all copies in sync.
 *
 * Look-ups have an operation of their own, so that they go on while the name
 * store takes no commit.
 *
 * Possible failure modes are: the journal is full, or a listed copy is not in
 * sync (the object is recorded later); a fall ends while a listed copy is not in
 * sync (busy: that copy could take over with the old record).
 */
#include "server/check/ledger_private.h"

#include "base/err.h"
#include "base/mem.h"
#include "base/number.h"
#include "server/copies/copies.h"

#include <unistd.h>

constexpr uint64_t COMMIT_NS = 200 * NS_PER_MS;
constexpr uint64_t AGAIN_NS = 5 * NS_PER_SEC; /* after a commit that failed */
constexpr unsigned COMMIT_ENTRIES = 256;      /* are committed at once */
constexpr unsigned SHORT_MAX = 32; /* records that the reactor handles itself */
constexpr uint64_t NUMBER_MASK = (UINT64_C(1) << 48) - 1;

bool ledger_may_change(const struct ledger *ledger)
{
    const struct copies *copies = ledger->target->copies;

    return copies == nullptr || copies_are_together(copies);
}

void ledger_see(struct ledger *ledger, uint64_t ino)
{
    uint64_t *highest = &ledger->highest[ino_target(ino) % LEDGER_HOMES];

    *highest = greatest(*highest, ino & NUMBER_MASK);
}

static bool may_have(void *ctx, uint64_t ino)
{
    const struct ledger *ledger = ctx;

    return !ledger->knows_highest ||
           (ino & NUMBER_MASK) <=
               ledger->highest[ino_target(ino) % LEDGER_HOMES];
}

static struct ledger_entry *entry_at(struct ledger *ledger, uint64_t number)
{
    return &ledger->entries[number % NAMES_JOURNAL_ENTRIES];
}

static bool raise_record(void *ctx, uint64_t ino, uint64_t size)
{
    struct ledger *ledger = ctx;

    if (ledger->is_stopped)
        return false;
    if (ledger->added - ledger->committed == NAMES_JOURNAL_ENTRIES ||
        !ledger_may_change(ledger)) {
        ledger_scan_defer(ledger, ino);
        return false;
    }
    *entry_at(ledger, ++ledger->added) = (struct ledger_entry){ino, size};
    names_journal_add(&ledger->journal, ledger->added, ino, size);
    ledger_see(ledger, ino);
    if (ledger->commit_ns == UINT64_MAX)
        ledger->commit_ns = clock_now(ledger->target->clock) + COMMIT_NS;
    if (ledger->added - ledger->committing >= COMMIT_ENTRIES &&
        !ledger->has_failed)
        ledger->commit_ns = 0;
    return true;
}

/*
 * Requests.
 */

/* A look-up gets the object's newest uncommitted entry here, in `offset` and
 * `length`, since the names thread may not read the entries that follow. */
static bool submit(void *ctx, struct obj_io *io)
{
    struct ledger *ledger = ctx;

    if (ledger->is_stopped)
        return false;
    if (io->verb != OBJ_STAT) {
        obj_line_add(&ledger->changes.waiting, io);
        return true;
    }
    for (uint64_t n = ledger->added; n > ledger->committed && io->length == 0;
         n--)
        if (entry_at(ledger, n)->ino == io->ino) {
            io->offset = entry_at(ledger, n)->size;
            io->length = 1;
        }
    obj_line_add(&ledger->lookups.waiting, io);
    return true;
}

static void look_up(struct names *names, struct obj_io *io)
{
    int rc;

    io->size_out = 0;
    rc = names_ledger_get(names, io->ino, &io->size_out);
    io->result = rc == 0 ? 1 : rc == -ENOENT ? 0 : rc;
}

static void run_lookups(struct names_op *op, struct names *names)
{
    const struct ledger_batch *batch = (struct ledger_batch *)op;

    op->rc = 0;
    for (struct obj_io *io = batch->running.head; io != nullptr;
         io = io->next) {
        io->size_out = io->offset;
        io->result = 1;
        if (io->length == 0)
            look_up(names, io);
    }
}

/* Follows look_up(). A record that cannot be read is removed. */
static int lower(struct names *names, struct obj_io *io)
{
    if (io->result == 0 || (io->result > 0 && io->verb == OBJ_TRUNCATE &&
                            io->size_out <= io->offset))
        return 0;
    io->result = io->result > 0 && io->offset > 0;
    io->size_out = io->result > 0 ? io->offset : 0;
    return io->result > 0 ? names_ledger_put(names, io->ino, io->offset)
                          : names_ledger_del(names, io->ino);
}

static void run_changes(struct names_op *op, struct names *names)
{
    const struct ledger_batch *batch = (struct ledger_batch *)op;
    struct ledger *ledger = batch->ledger;
    int rc = 0;

    for (uint64_t n = ledger->committed + 1; rc == 0 && n <= ledger->committing;
         n++)
        rc = names_ledger_put(names, entry_at(ledger, n)->ino,
                              entry_at(ledger, n)->size);
    if (rc == 0 && ledger->committing > ledger->committed)
        rc = names_journal_cover(names, &ledger->journal, ledger->committing);
    op->is_write = ledger->committing > ledger->committed;
    op->wants_sync = false;
    for (struct obj_io *io = batch->running.head; rc == 0 && io != nullptr;
         io = io->next) {
        look_up(names, io);
        if (io->result == 0 && io->verb == OBJ_DESTROY)
            continue;
        op->is_write = op->wants_sync = true;
        rc = lower(names, io);
    }
    op->rc = rc;
    op->is_broken = rc != 0;
}

/* End the running requests; with an error, all of them fail. */
static void end_batch(struct ledger_batch *batch, int rc)
{
    for (struct obj_io *io = batch->running.head; io != nullptr; io = io->next)
        if (rc != 0)
            io->result = rc;
        else if (io->verb == OBJ_TRUNCATE && !ledger_may_change(batch->ledger))
            io->result = -ERR_BUSY;
    batch->is_busy = false;
    obj_line_call(&batch->running);
}

/* Another operation's commit may have failed the transaction. */
static void lookups_done(struct names_op *op)
{
    end_batch((struct ledger_batch *)op,
              op->rc == 0 || op->rc == -EIO ? op->rc : -ERR_BUSY);
}

static void changes_done(struct names_op *op)
{
    struct ledger_batch *batch = (struct ledger_batch *)op;
    struct ledger *ledger = batch->ledger;

    ledger->has_failed = op->rc != 0;
    if (op->rc == 0)
        ledger->committed = ledger->committing;
    else
        ledger->commit_ns = clock_now(ledger->target->clock) + AGAIN_NS;
    end_batch(batch, op->rc);
}

static void take_waiting(struct ledger_batch *batch)
{
    while (batch->waiting.n > 0)
        obj_line_add(&batch->running, obj_line_take(&batch->waiting));
}

static void start_batch(struct ledger_batch *batch, struct names_op op,
                        uint64_t nentries)
{
    take_waiting(batch);
    batch->is_busy = true;
    batch->op = op;
    batch->op.is_short = batch->running.n + nentries <= SHORT_MAX;
    batch->op.is_repeatable = true;
    names_exec_submit(batch->ledger->target->exec, &batch->op);
}

static uint64_t changes_due_ns(const struct ledger *ledger)
{
    if (ledger->changes.is_busy)
        return UINT64_MAX;
    return ledger->changes.waiting.n > 0 ? 0 : ledger->commit_ns;
}

static bool are_lookups_due(const struct ledger *ledger)
{
    return ledger->lookups.waiting.n > 0 && !ledger->lookups.is_busy;
}

int ledger_poll(struct ledger *ledger, uint64_t now)
{
    int n = 0;

    if (ledger == nullptr)
        return 0;
    if (are_lookups_due(ledger)) {
        start_batch(&ledger->lookups,
                    (struct names_op){.run = run_lookups, .done = lookups_done},
                    0);
        n++;
    }
    if (now >= changes_due_ns(ledger)) {
        ledger->committing = ledger->added;
        ledger->commit_ns = UINT64_MAX;
        start_batch(
            &ledger->changes,
            (struct names_op){.run = run_changes,
                              .done = changes_done,
                              .is_write = true,
                              .wants_sync = ledger->changes.waiting.n > 0},
            ledger->committing - ledger->committed);
        n++;
    }
    return now >= ledger->scan.next_ns ? n + ledger_scan_poll(ledger, now) : n;
}

uint64_t ledger_next_timer(const struct ledger *ledger)
{
    if (ledger == nullptr)
        return UINT64_MAX;
    return are_lookups_due(ledger)
               ? 0
               : least(changes_due_ns(ledger), ledger->scan.next_ns);
}

/*
 * Lost objects.
 */

static void set_lost(void *ctx, uint64_t ino, bool is_lost)
{
    struct ledger *ledger = ctx;
    unsigned at = 0;

    while (at < ledger->nlost && ledger->lost[at] != ino)
        at++;
    if (is_lost == (at < ledger->nlost))
        return;
    if (!is_lost)
        ledger->lost[at] = ledger->lost[--ledger->nlost];
    else if (at < LEDGER_LOST_MAX)
        ledger->lost[ledger->nlost++] = ino;
    else
        ledger->has_more_lost = true;
    if (ledger->nlost == 0 && ledger->has_more_lost) {
        ledger->has_more_lost = false;
        ledger_scan_again(ledger);
    }
}

unsigned ledger_count_lost(const struct ledger *ledger, uint64_t *ino_out)
{
    unsigned count = ledger != nullptr ? ledger->nlost : 0;

    *ino_out = count > 0 ? ledger->lost[0] : 0;
    return count;
}

void ledger_clear_lost(struct ledger *ledger)
{
    if (ledger != nullptr)
        ledger->nlost = 0;
}

/*
 * Beginning and end.
 */

static void defer(void *ctx, uint64_t ino)
{
    ledger_scan_defer(ctx, ino);
}

static bool is_behind(void *ctx)
{
    const struct ledger *ledger = ctx;

    return ledger->scan.is_running || ledger->scan.is_wanted ||
           !ledger_is_settled(ledger);
}

struct sums_ledger ledger_calls(struct ledger *ledger)
{
    return (struct sums_ledger){.ctx = ledger,
                                .may_have = may_have,
                                .submit = submit,
                                .raise = raise_record,
                                .defer = defer,
                                .is_behind = is_behind,
                                .set_lost = set_lost};
}

struct names_journal *ledger_journal(struct ledger *ledger)
{
    return ledger != nullptr ? &ledger->journal : nullptr;
}

static void batch_init(struct ledger_batch *batch, struct ledger *ledger)
{
    batch->ledger = ledger;
    obj_line_init(&batch->waiting);
    obj_line_init(&batch->running);
}

int ledger_create(struct srv_target *target, struct ledger **ledger_out)
{
    struct ledger *ledger = mem_calloc(1, sizeof(*ledger));

    if (ledger == nullptr)
        return -ENOMEM;
    ledger->target = target;
    ledger->journal = (struct names_journal){-1, target->config.boot};
    ledger->commit_ns = UINT64_MAX;
    ledger->scan.is_wanted = true;
    batch_init(&ledger->lookups, ledger);
    batch_init(&ledger->changes, ledger);
    *ledger_out = ledger;
    return 0;
}

void ledger_stop(struct ledger *ledger)
{
    if (ledger == nullptr)
        return;
    ledger->is_stopped = true;
    take_waiting(&ledger->lookups);
    end_batch(&ledger->lookups, -ERR_BUSY);
    take_waiting(&ledger->changes);
    end_batch(&ledger->changes, -ERR_BUSY);
}

void ledger_destroy(struct ledger **ledger_p)
{
    struct ledger *ledger = *ledger_p;

    if (ledger == nullptr)
        return;
    if (ledger->journal.fd >= 0)
        close(ledger->journal.fd);
    free(ledger->scan.due);
    free(ledger);
    *ledger_p = nullptr;
}
