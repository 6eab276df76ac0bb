/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: a transfer arrives on a stack without a lock. The next turn
 * moves it to the line of waiting reads or writes, and starts it from there: a small read in a batch
 * (read_batch.h), anything else as a request. The turn that ends the batch or the
 * request calls back.
 *
 * A turn starts about TURN_BYTES, so that the first bytes leave while the
 * checksums of later writes are still to be computed.
 *
 * A program that keeps a window of small reads replaces each one that ends. If
 * its tests started those at once, batches would get smaller and smaller. So, as in
 * Nagle's algorithm, they wait while more of them are under way.
 *
 * Possible failure modes are: a batch cannot read a piece (it becomes a request,
 * which finds holes, ends and causes); a target stays silent (the transfers that
 * wait for it fail too, instead of taking a timeout for each
 * CAPSTAN_TRANSFERS_MAX of them).
 */
#include "client/background/transfers.h"

#include "base/mem.h"
#include "client/background/read_batch.h"
#include "client/io/gather.h"
#include "client/io/open_file.h"

#include <stdatomic.h>
#include <stdio.h>

#define TURN_BYTES (4u << 20)
/* The fewest reads in a batch. A few are answered sooner one by one. But only
 * reads in batches hold later ones back, so a program's tests batch even two. */
#define BATCH_LEAST 5u
#define TESTED_BATCH_LEAST 2u

struct line {
    struct capstan_transfer *first, **end;
};

struct transfers {
    _Atomic(struct capstan_transfer *) arrived; /* the newest first */
    struct line waiting[2];                     /* by is_write */
    struct line requested;                      /* those with a request */
    struct read_batches batches;
    unsigned nrunning[2]; /* in requests and batches; by is_write */
    unsigned nabsent; /* requests that wait for a mover, and so hold nothing */
    bool is_tested;   /* the program turns the session, in a test or wait */
    bool is_pumping;  /* a start may wait, and so turn the session */
};

static void line_add(struct line *line, struct capstan_transfer *transfer)
{
    transfer->next = NULL;
    *line->end = transfer;
    line->end = &transfer->next;
}

static struct capstan_transfer *line_take(struct line *line,
                                          struct capstan_transfer **at)
{
    struct capstan_transfer *transfer = *at;

    *at = transfer->next;
    if (*at == NULL)
        line->end = at;
    return transfer;
}

int cli_transfers_create(struct capstan_session *session)
{
    struct transfers *transfers = mem_calloc(1, sizeof(*transfers));

    if (transfers == NULL)
        return -ENOMEM;
    for (unsigned i = 0; i < 2; i++)
        transfers->waiting[i].end = &transfers->waiting[i].first;
    transfers->requested.end = &transfers->requested.first;
    session->transfers = transfers;
    return 0;
}

bool cli_transfers_submit(struct capstan_transfer *transfer)
{
    struct transfers *transfers = transfer->file->session->transfers;
    struct capstan_transfer *newest = transfers->arrived;

    do
        transfer->next = newest;
    while (
        !atomic_compare_exchange_weak(&transfers->arrived, &newest, transfer));
    return newest == NULL;
}

/* Append the transfers that have arrived to the waiting lines, oldest first. */
static void take_arrived(struct transfers *transfers)
{
    struct capstan_transfer *newest, *oldest = NULL, *next;

    if (transfers->arrived == NULL)
        return;
    newest = atomic_exchange(&transfers->arrived, NULL);
    for (struct capstan_transfer *at = newest; at != NULL; at = next) {
        next = at->next;
        at->next = oldest;
        oldest = at;
    }
    for (; oldest != NULL; oldest = next) {
        next = oldest->next;
        line_add(&transfers->waiting[oldest->is_write], oldest);
    }
}

/* --- Ends --- */

static void fail_line(struct capstan_session *session, struct line *waiting,
                      uint16_t silent)
{
    char target[CLI_TARGET_TEXT_MAX], text[CAPSTAN_ERROR_TEXT_MAX];

    cli_target_text(session, silent, target);
    for (struct capstan_transfer **at = &waiting->first; *at != NULL;) {
        struct capstan_transfer *transfer = *at;

        if (transfer->nruns == 0 ||
            capstan_file_target(transfer->file, transfer->runs->offset) !=
                silent) {
            at = &transfer->next;
            continue;
        }
        snprintf(text, sizeof(text),
                 "%s %s: not sent: %s did not answer earlier requests in time",
                 transfer->is_write ? "write" : "read", transfer->file->path,
                 target);
        transfer->done(line_take(waiting, at), -ETIMEDOUT, 0, text);
    }
}

/* Fail the waiting transfers that begin on a target which has timed out. */
static void fail_waiting(struct capstan_session *session, uint16_t silent)
{
    for (unsigned i = 0; i < 2; i++)
        fail_line(session, &session->transfers->waiting[i], silent);
}

static void end_request(struct capstan_transfer *transfer)
{
    struct capstan_request *request = transfer->request;

    transfer->done(transfer, request->rc, io_request_bytes(request),
                   request->text);
    free(request);
}

/* End the transfers whose requests are done. @return how many. */
static int end_requests(struct capstan_session *session)
{
    struct transfers *transfers = session->transfers;
    struct capstan_transfer **at = &transfers->requested.first;
    uint16_t silent = 0;
    int nended = 0;

    transfers->nabsent = 0;
    while (*at != NULL) {
        const struct capstan_request *request = (*at)->request;

        if (request->state != IO_DONE) {
            transfers->nabsent += request->state == IO_WANT;
            at = &(*at)->next;
            continue;
        }
        if (request->rc == -ETIMEDOUT && request->failed_target != silent) {
            silent = request->failed_target;
            fail_waiting(session, silent);
        }
        transfers->nrunning[request->is_write]--;
        end_request(line_take(&transfers->requested, at));
        nended++;
    }
    return nended;
}

/* --- Starts --- */

static void start_request(struct capstan_transfer *transfer)
{
    struct capstan_session *session = transfer->file->session;
    int rc = (transfer->is_write ? capstan_file_writev_start
                                 : capstan_file_readv_start)(
        transfer->file, transfer->runs, transfer->nruns, &transfer->request);

    if (rc == 0) {
        line_add(&session->transfers->requested, transfer);
        return;
    }
    session->transfers->nrunning[transfer->is_write]--;
    transfer->done(transfer, rc, 0, session->error);
}

/* A read leaves its batch: with its bytes, with an error, or as a request. */
static void leave_batch(struct capstan_transfer *transfer, int rc,
                        const char *text)
{
    struct capstan_session *session = transfer->file->session;

    if (rc == -EAGAIN) {
        start_request(transfer);
        return;
    }
    if (rc == -ETIMEDOUT)
        fail_waiting(session, capstan_file_target(transfer->file,
                                                  transfer->runs->offset));
    session->transfers->nrunning[transfer->is_write]--;
    transfer->done(transfer, rc, transfer->runs->length, text);
}

static uint64_t bytes_of(const struct capstan_transfer *transfer)
{
    uint64_t bytes = 0;

    for (size_t i = 0; i < transfer->nruns && bytes < TURN_BYTES; i++)
        bytes += transfer->runs[i].length * transfer->runs[i].count;
    return bytes;
}

static bool may_start(const struct transfers *transfers, bool is_write)
{
    return transfers->waiting[is_write].first != NULL &&
           transfers->nrunning[is_write] <
               CAPSTAN_TRANSFERS_MAX + (is_write ? 0 : transfers->nabsent);
}

/* Start waiting reads or writes, so that they travel together.
 * @return how many. */
static int start_waiting(struct capstan_session *session, bool is_write)
{
    struct transfers *transfers = session->transfers;
    struct line *waiting = &transfers->waiting[is_write];
    uint64_t bytes = 0;
    int nstarted = 0;

    capstan_session_plug(session);
    for (; may_start(transfers, is_write) && bytes < TURN_BYTES; nstarted++) {
        struct capstan_transfer *transfer = line_take(waiting, &waiting->first);

        bytes += bytes_of(transfer);
        transfers->nrunning[is_write]++;
        if (!read_batches_add(&transfers->batches, transfer))
            start_request(transfer);
    }
    read_batches_send(&transfers->batches,
                      transfers->is_tested ? TESTED_BATCH_LEAST : BATCH_LEAST,
                      leave_batch);
    capstan_session_unplug(session);
    return nstarted;
}

/* True if only small reads have arrived, and fewer than are about to end. */
static bool await_more(const struct transfers *transfers)
{
    const struct capstan_transfer *at = transfers->arrived;
    unsigned left =
        at != NULL ? read_batches_count_recent(&transfers->batches) : 0;

    for (; at != NULL && left > 1 && read_is_small(at); at = at->next)
        left--;
    return at == NULL;
}

int cli_transfers_pump(struct capstan_session *session)
{
    struct transfers *transfers = session->transfers;
    int moved;

    if (transfers == NULL || transfers->is_pumping)
        return 0;
    transfers->is_pumping = true;
    moved = read_batches_end(&transfers->batches, leave_batch);
    moved += end_requests(session);
    if (!transfers->is_tested || (moved == 0 && !await_more(transfers)))
        take_arrived(transfers);
    if (may_start(transfers, true))
        moved += start_waiting(session, true);
    if (may_start(transfers, false))
        moved += start_waiting(session, false);
    transfers->is_pumping = false;
    return moved;
}

int cli_transfers_test(struct capstan_session *session)
{
    int moved;

    session->transfers->is_tested = true;
    moved = capstan_session_progress(session);
    session->transfers->is_tested = false;
    return moved;
}

bool cli_transfers_are_open(const struct capstan_session *session)
{
    const struct transfers *transfers = session->transfers;

    for (unsigned i = 0; i < 2; i++)
        if (transfers->nrunning[i] > 0 || transfers->waiting[i].first != NULL)
            return true;
    return transfers->arrived != NULL || cli_gathers_are_open(session);
}

static void cancel(struct capstan_transfer *transfer, int rc, const char *text)
{
    transfer->done(transfer, -ECANCELED, 0, "the session was closed");
}

void cli_transfers_abandon(struct capstan_session *session)
{
    struct transfers *transfers = session->transfers;
    struct line *requested, *waiting;

    if (transfers == NULL || !cli_is_ours(session))
        return;
    requested = &transfers->requested;
    take_arrived(transfers);
    read_batches_abandon(&transfers->batches, cancel);
    while (requested->first != NULL) {
        struct capstan_request *request = requested->first->request;

        if (request->state != IO_DONE)
            io_request_fail(request, -ECANCELED, "", "the session was closed");
        cli_request_stop(request);
        end_request(line_take(requested, &requested->first));
    }
    for (waiting = transfers->waiting; waiting < transfers->waiting + 2;
         waiting++)
        while (waiting->first != NULL)
            cancel(line_take(waiting, &waiting->first), 0, "");
    free(transfers);
    session->transfers = NULL;
}
