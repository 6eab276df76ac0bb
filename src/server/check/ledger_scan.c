/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Records the objects that no sync has brought into the ledger: those of an older
 * store, those that a crash has interrupted, and those that the checksum layer has
 * dropped from memory before it could clean them.
 *
 * The happy path of a pass: the records of earlier generations are removed. Then
 * the records and the files of each shard are compared, a page at a time. The
 * objects that differ are *due*, like the dropped ones. Each of them is loaded,
 * synced unless its header is clean, and recorded; or it is found lost.
 *
 * While the target has requests, the steps take an eighth of the time. Dropped
 * objects wait for the end of their burst.
 *
 * Possible failure modes are: a page cannot be read (it is tried again); too many
 * objects are due (another pass finds them); an object cannot be read or synced
 * (it stays without a record until the next pass).
 */
#include "server/check/ledger_private.h"

#include "base/container.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/number.h"
#include "server/copies/copies.h"

constexpr size_t DUE_MAX = 65536;
constexpr unsigned REST_TIMES = 7; /* as long as the step before */
constexpr uint64_t REST_MAX_NS = NS_PER_SEC;
constexpr uint64_t AGAIN_NS = NS_PER_SEC;
constexpr uint64_t FAILED_NS = 60 * NS_PER_SEC; /* after a page that failed */
constexpr uint64_t BURST_GAP_NS = 2 * NS_PER_SEC;
constexpr uint64_t BURST_MAX_NS = 30 * NS_PER_SEC;

static uint64_t now_of(const struct ledger *ledger)
{
    return clock_now(ledger->target->clock);
}

static void add_due(struct ledger_scan *scan, uint64_t ino, bool is_missing)
{
    if (scan->ndue == DUE_MAX ||
        mem_reserve(&scan->due, &scan->due_room, scan->ndue + 1,
                    sizeof(*scan->due)) != 0)
        scan->is_wanted = true;
    else
        scan->due[scan->ndue++] = (struct ledger_due){ino, is_missing};
}

/* Let the next step wait for the end of a burst. */
static void postpone(struct ledger *ledger)
{
    struct ledger_scan *scan = &ledger->scan;
    uint64_t now = now_of(ledger);

    if (scan->deferred_ns == 0 && scan->nbusy == 0 &&
        scan->next_ns == UINT64_MAX)
        scan->deferred_ns = now;
    if (scan->deferred_ns != 0)
        scan->next_ns =
            least(now + BURST_GAP_NS, scan->deferred_ns + BURST_MAX_NS);
}

void ledger_scan_defer(struct ledger *ledger, uint64_t ino)
{
    add_due(&ledger->scan, ino, false);
    postpone(ledger);
}

void ledger_scan_again(struct ledger *ledger)
{
    ledger->scan.is_wanted = true;
    postpone(ledger);
}

static void end_step(struct ledger *ledger, int rc)
{
    struct ledger_scan *scan = &ledger->scan;
    uint64_t now = now_of(ledger);

    scan->next_ns = now;
    if (rc != 0)
        scan->next_ns += FAILED_NS;
    else if (!scan->is_hurried && rpc_active(ledger->target->rpc) > 0)
        scan->next_ns +=
            least((now - scan->began_ns) * REST_TIMES, REST_MAX_NS);
}

/*
 * Due objects.
 */

static void visited(struct obj_io *io)
{
    struct ledger *ledger = ((struct ledger_visit *)io)->ledger;

    if (ledger->is_stopped)
        return;
    if (io->result == -ERR_BUSY)
        add_due(&ledger->scan, io->ino, io->verb == OBJ_INSPECT);
    if (--ledger->scan.nbusy > 0)
        return;
    end_step(ledger, 0);
    if (io->result == -ERR_BUSY)
        ledger->scan.next_ns += AGAIN_NS;
}

static void visit_due(struct ledger *ledger)
{
    struct ledger_scan *scan = &ledger->scan;

    while (scan->ndue > 0 && scan->nbusy < LEDGER_VISITS) {
        struct ledger_due due = scan->due[--scan->ndue];
        struct ledger_visit *visit = &scan->visits[scan->nbusy++];

        *visit = (struct ledger_visit){
            {.verb = due.is_missing ? OBJ_INSPECT : OBJ_SYNC,
             .ino = due.ino,
             .only_records = true,
             .may_be_removed = !due.is_missing,
             .done = visited},
            ledger};
        obj_submit(ledger->target->objects, &visit->io);
    }
}

/*
 * A pass.
 */

/*
 * Compare the page of records with the files, as far as both lists reach. With
 * other copies, a missing object is left to the next access or scrub, since
 * finding it begins a takeover.
 */
static void compare(struct ledger *ledger, const uint64_t *files,
                    unsigned nfiles, uint64_t last)
{
    struct ledger_scan *scan = &ledger->scan;
    const struct names_ledger_page *page = &scan->page;
    unsigned at = 0;

    for (unsigned i = 0; i < page->count && page->inos[i] <= last; i++) {
        ledger_see(ledger, page->inos[i]);
        for (; at < nfiles && files[at] < page->inos[i]; at++)
            add_due(scan, files[at], false);
        if (at < nfiles && files[at] == page->inos[i])
            at++;
        else if (page->has_bytes[i] && ledger->target->copies == nullptr)
            add_due(scan, page->inos[i], true);
    }
    for (; at < nfiles && files[at] <= last; at++)
        add_due(scan, files[at], false);
}

/* List the files beside the page of records, and move on behind both. */
static int take_page(struct ledger *ledger)
{
    struct ledger_scan *scan = &ledger->scan;
    struct names_ledger_page *page = &scan->page;
    uint64_t files[NAMES_LEDGER_PAGE], last = UINT64_MAX;
    unsigned nfiles;
    int rc = obj_list(ledger->target->objects, page->shard, false, page->after,
                      files, NAMES_LEDGER_PAGE, &nfiles);

    if (rc != 0)
        return rc;
    if (page->count == NAMES_LEDGER_PAGE)
        last = page->inos[page->count - 1];
    if (nfiles == NAMES_LEDGER_PAGE)
        last = least(last, files[nfiles - 1]);
    compare(ledger, files, nfiles, last);
    page->after = last < UINT64_MAX ? last : 0;
    if (last < UINT64_MAX)
        return 0;
    scan->recorded_shard = page->next_shard;
    scan->is_running = ++page->shard < OBJ_SHARDS;
    ledger->knows_highest |= !scan->is_running;
    return 0;
}

static struct ledger *ledger_of(struct names_op *op)
{
    return CONTAINER_OF(op, struct ledger, scan.op);
}

static void run_list(struct names_op *op, struct names *names)
{
    op->rc = names_ledger_list(names, &ledger_of(op)->scan.page);
}

static void listed(struct names_op *op)
{
    struct ledger *ledger = ledger_of(op);

    ledger->scan.nbusy = 0;
    end_step(ledger, op->rc != 0 ? op->rc : take_page(ledger));
}

static void run_sweep(struct names_op *op, struct names *names)
{
    struct ledger_scan *scan = &ledger_of(op)->scan;

    scan->sweep_next = scan->sweep_from;
    scan->nswept = names_ledger_sweep(names, &scan->sweep_next);
    op->rc = scan->nswept < 0 ? scan->nswept : 0;
    op->is_write = scan->nswept != 0;
}

/* Outdated records only take room, so an error ends the sweep too. */
static void swept(struct names_op *op)
{
    struct ledger *ledger = ledger_of(op);
    struct ledger_scan *scan = &ledger->scan;

    scan->nbusy = 0;
    scan->sweep_from = scan->sweep_next;
    scan->has_swept = op->rc != 0 || scan->nswept < (int)NAMES_LEDGER_PAGE;
    end_step(ledger, 0);
}

static void ask_names(struct ledger *ledger, names_run_fn *run,
                      names_done_fn *done)
{
    struct ledger_scan *scan = &ledger->scan;

    scan->nbusy = 1;
    scan->op = (struct names_op){.run = run,
                                 .done = done,
                                 .is_write = run == run_sweep,
                                 .is_repeatable = true};
    names_exec_submit(ledger->target->exec, &scan->op);
}

static void step_pass(struct ledger *ledger)
{
    struct ledger_scan *scan = &ledger->scan;

    if (!scan->is_running) {
        scan->is_running = true;
        scan->is_wanted = false;
        scan->page.shard = scan->recorded_shard = 0;
    }
    if (!scan->has_swept) {
        ask_names(ledger, run_sweep, swept);
    } else if (scan->page.shard >= scan->recorded_shard) {
        ask_names(ledger, run_list, listed);
    } else {
        scan->page.count = 0;
        end_step(ledger, take_page(ledger));
    }
}

/* A stop and a handover flush the checksums: nothing may be loaded afterwards. */
static bool may_step(const struct ledger *ledger)
{
    const struct copies *copies = ledger->target->copies;

    return ledger_may_change(ledger) && !ledger->has_failed &&
           !ledger->scan.is_ended &&
           (copies == nullptr ||
            (!copies->is_ending && copies->handover.stage == HANDOVER_NONE));
}

int ledger_scan_poll(struct ledger *ledger, uint64_t now)
{
    struct ledger_scan *scan = &ledger->scan;
    bool has_pass = (scan->is_running || scan->is_wanted) && !scan->is_hurried;

    scan->next_ns = UINT64_MAX;
    scan->deferred_ns = 0;
    scan->began_ns = now;
    if (scan->ndue == 0 && !has_pass)
        return 0;
    if (!may_step(ledger)) {
        scan->next_ns = now + AGAIN_NS;
        return 0;
    }
    if (scan->ndue > 0)
        visit_due(ledger);
    else
        step_pass(ledger);
    return 1;
}

void ledger_hurry(struct ledger *ledger)
{
    if (ledger == nullptr)
        return;
    sums_defer_dirty(ledger->target->objects);
    ledger->scan.is_hurried = true;
    ledger->scan.deferred_ns = 0;
    if (ledger->scan.nbusy == 0)
        ledger->scan.next_ns = 0;
}

void ledger_end_scan(struct ledger *ledger)
{
    if (ledger != nullptr)
        ledger->scan.is_ended = true;
}

bool ledger_is_settled(const struct ledger *ledger)
{
    return ledger == nullptr ||
           (ledger->scan.ndue == 0 && ledger->scan.nbusy == 0);
}
