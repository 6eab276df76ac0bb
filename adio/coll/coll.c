/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The life of a collective operation. The happy path:
 *
 *   1. CLASSIFY  one Allreduce tells every rank what all ask for;
 *   2. DIRECT or SHARE move large pieces. Small ones are joined within each node
 *      (UNITE), and go through its ring (STREAM, LEADERS). Without shared
 *      memory, all ranks exchange them with aggregators (MOVE);
 *   3. AGREE     one Allreduce tells whether anybody failed;
 *   4. OVER.
 *
 * Only nonblocking MPI calls are made, and only by the oldest operation of a
 * file: a later one waits its turn, so that every rank sends its messages in one
 * order however fast each is stepped. A step within a
 * step (MPI_Test may run a progress callback that steps) does nothing.
 *
 * Possible failure modes: a rank that failed before the start is found by
 * CLASSIFY and nothing moves; one that fails later is found by AGREE. When it
 * failed at bytes that others can move too, TAKEOVER lets them do so, once. Else
 * TEXT brings the lowest failing rank's code and text to all.
 */
#include "adio/coll/coll.h"

#include "adio/coll/ahead.h"
#include "adio/coll/alone.h"
#include "adio/coll/classify.h"
#include "adio/coll/core/combine.h"
#include "adio/coll/direct.h"
#include "adio/coll/leaders.h"
#include "adio/coll/op_pool.h"
#include "adio/coll/share/share.h"
#include "adio/coll/shm/stream.h"
#include "adio/coll/sieve.h"
#include "adio/coll/takeover.h"
#include "adio/coll/twophase/aggregator.h"
#include "adio/coll/twophase/twophase.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/open_mpi.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

static bool is_agreed(struct coll_op *op)
{
    return coll_combine(
        op, &(struct coll_words){op->agree_local, op->agree_all,
                                 COLL_AGREE_WORDS, MPI_INT64_T, MPI_MAX, NULL});
}

static enum coll_state next_pass(struct coll_op *op)
{
    if (coll_stream_goes_on(op))
        return COLL_UNITE;
    return coll_twophase_goes_on(op) ? COLL_REQUEST : COLL_OVER;
}

static enum coll_state agree_step(struct coll_op *op)
{
    int size = op->file->size;

    if (!op->is_entered) {
        /* The larger, the lower the rank or offset. */
        op->agree_local[0] = op->error.code != 0 ? size - op->file->rank : 0;
        op->agree_local[1] = op->explain.rounds;
        op->agree_local[2] = op->failed.code != 0 ? size - op->file->rank : 0;
        op->agree_local[3] = op->failed.code != 0 && op->verb == COLL_WRITE
                                 ? INT64_MAX - (int64_t)op->agg->lost_from
                                 : 0;
    }
    if (!is_agreed(op))
        return COLL_AGREE;
    op->explain.rounds = (uint32_t)op->agree_all[1];
    if (op->agree_all[0] == 0 && op->agree_all[2] == 0)
        return next_pass(op);
    if (op->agree_all[2] != 0)
        return COLL_TAKEOVER;
    op->failing = size - (int)op->agree_all[0];
    return COLL_TEXT;
}

/* A broadcast: the other ranks add zeros. */
static enum coll_state text_step(struct coll_op *op)
{
    struct coll_operand text;
    const struct coll_words words = {
        &text, &text, sizeof(text) / sizeof(uint64_t), MPI_UINT64_T, MPI_BOR, NULL};

    memset(&text, 0, sizeof(text));
    if (op->file->rank == op->failing)
        text.error = op->error;
    if (!coll_combine(op, &words))
        return COLL_TEXT;
    op->error = text.error;
    return COLL_OVER;
}

/* A step function returns the state it wants next, its own while it waits. */
static const struct {
    enum coll_state (*step)(struct coll_op *op);
    enum trace_name trace;
} states[] = {
    [COLL_CLASSIFY] = {coll_classify_step, TRACE_CLASSIFY},
    [COLL_AHEAD] = {coll_ahead_step, TRACE_AHEAD},
    [COLL_DIRECT] = {coll_direct_step, TRACE_DIRECT},
    [COLL_ASSIGN] = {coll_assign_step, TRACE_ASSIGN},
    [COLL_READY] = {coll_ready_step, TRACE_READY},
    [COLL_SHARE] = {coll_share_step, TRACE_SHARE},
    [COLL_UNITE] = {coll_classify_nodes_step, TRACE_UNITE},
    [COLL_STREAM] = {coll_stream_step, TRACE_STREAM},
    [COLL_LEADERS] = {coll_leaders_step, TRACE_LEADERS},
    [COLL_REQUEST] = {coll_request_step, TRACE_REQUEST},
    [COLL_MOVE] = {coll_move_step, TRACE_MOVE},
    [COLL_AGREE] = {agree_step, TRACE_AGREE},
    [COLL_TAKEOVER] = {coll_takeover_step, TRACE_TAKEOVER},
    [COLL_TEXT] = {text_step, TRACE_TEXT},
};

static void enqueue(struct coll_context *context, struct coll_op *op)
{
    if (context->tail != NULL)
        context->tail->next = op;
    else
        context->head = op;
    context->tail = op;
}

static void dequeue(struct coll_context *context)
{
    context->head = context->head->next;
    if (context->head == NULL)
        context->tail = NULL;
}

/* Everything that CLASSIFY must know about, made or failed. */
static void set_up(struct coll_op *op, const struct run *runs, size_t nruns)
{
    bool is_tangled = false;

    if (coll_list_take(&op->mine, runs, nruns, &is_tangled) != 0 ||
        !coll_op_has_parts(op))
        coll_fail_memory(op, "starting a collective");
    else if (!is_tangled)
        coll_sieve_start(op);
    op->local.is_tangled = is_tangled;
}

/* An operation that nobody steps yet. */
static struct coll_op *begin(struct adio_file *file)
{
    struct coll_op *op;
    size_t taken;

    if (file->coll == NULL && coll_prepare(file) != 0) {
        log_error("%s: collective: no memory", file->display);
        abort();
    }
    taken = mem_taken();
    op = coll_op_get(file->coll);
    op->mem_before = taken;
    op->file = file;
    op->context = file->coll;
    op->request = MPI_REQUEST_NULL;
    op->since = coll_trace_now(op->context->trace);
    return op;
}

static void start(struct coll_op *op, enum coll_verb verb, const struct run *runs,
                  size_t nruns, const struct adio_error *local)
{
    struct adio_file *file = op->file;
    bool is_ahead;

    op->verb = verb;
    op->is_unattended = file->caller == ADIO_UNATTENDED &&
                        file->driver->submit != NULL && adio_has_background();
    if (local != NULL && local->code != 0)
        op->error = *local;
    else
        set_up(op, runs, nruns);
    is_ahead = coll_classify_start(op) && !op->is_held;
    is_ahead &= coll_alone_start(op);
    coll_op_move(op, is_ahead ? COLL_AHEAD : COLL_CLASSIFY);
    if (is_ahead && file->caller != ADIO_BLOCKING)
        coll_direct_start(op);
    enqueue(op->context, op);
}

void coll_start(struct adio_file *file, enum coll_verb verb,
                const struct run *runs, size_t nruns,
                const struct adio_error *local, struct coll_op **op_out)
{
    *op_out = begin(file);
    start(*op_out, verb, runs, nruns, local);
}

void coll_start_held(struct adio_file *file, const struct run *runs,
                     size_t nruns, struct coll_op **op_out)
{
    *op_out = begin(file);
    (*op_out)->is_held = true;
    start(*op_out, COLL_WRITE, runs, nruns, NULL);
}

void coll_release(struct coll_op *op, const struct adio_error *local)
{
    if (op->is_held && local->code != 0) {
        coll_fail(op, local);
        op->mine.n = 0;
    }
    op->is_held = false;
}

static void trace_state(struct coll_op *op)
{
    coll_trace_span(op->context->trace, TRACE_TRACK_PHASE,
                    states[op->state].trace, 0, op->since);
    op->since = coll_trace_now(op->context->trace);
}

/* Step one operation as far as it goes now. */
static void advance(struct coll_op *op)
{
    enum coll_state next;

    while (op->state != COLL_OVER) {
        next = states[op->state].step(op);
        op->is_entered = true;
        if (next == op->state)
            return;
        if (op->context->trace != NULL)
            trace_state(op);
        if (!coll_may_hold_ring(next))
            coll_ring_return(op->context->ring);
        coll_op_move(op, next);
    }
}

bool coll_step(struct coll_op *op)
{
    struct coll_context *context = op->context;
    bool were_on;

    if (context->is_stepping)
        return op->state == COLL_OVER;
    were_on = open_mpi_suspend_yields();
    context->is_stepping = true;
    coll_ring_snapshot(context);
    coll_alone_step(op);
    while (op->state != COLL_OVER && op->company == COLL_TOGETHER) {
        if (context->head->company == COLL_UNDECIDED || context->head->is_held)
            break; /* its own steps decide it */
        advance(context->head);
        if (context->head->state != COLL_OVER)
            break;
        coll_exchange_keep(context->head); /* before the next one looks */
        dequeue(context);
    }
    context->is_stepping = false;
    open_mpi_resume_yields(were_on);
    return op->state == COLL_OVER;
}

bool coll_awaits_others(const struct coll_op *op)
{
    const struct coll_op *head = op->context->head;

    return head == NULL || head->io != NULL || head->state == COLL_CLASSIFY ||
           head->state == COLL_AGREE;
}

bool coll_ends_alone(const struct coll_op *op)
{
    return op->company == COLL_ALONE;
}

static void explain(struct coll_op *op)
{
    struct adio_explain *last = &op->file->explain;

    op->explain.bytes_delivered = op->bytes;
    coll_count_memory(op);
    op->explain.collectives = last->collectives + 1;
    op->explain.plans_reused_total =
        last->plans_reused_total + op->explain.plans_reused;
    op->explain.bytes_storage_total =
        last->bytes_storage_total + op->explain.bytes_storage;
    op->explain.bytes_delivered_total = last->bytes_delivered_total + op->bytes;
    *last = op->explain;
    log_debug("rank %d: collective %s %llu: %s; %u aggregators, %u rounds; "
              "%llu bytes "
              "wanted, %llu of storage, %llu sent to other ranks%s%s",
              op->file->rank, op->verb == COLL_WRITE ? "write" : "read",
              (unsigned long long)last->collectives, last->why,
              last->aggregators, last->rounds,
              (unsigned long long)last->bytes_delivered,
              (unsigned long long)last->bytes_storage,
              (unsigned long long)last->bytes_exchanged,
              op->error.code != 0 ? "; " : "",
              op->error.code != 0 ? op->error.text : "");
}

int coll_finish(struct coll_op **op_p, uint64_t *bytes_out,
                struct adio_error *error)
{
    struct coll_op *op = *op_p;
    int code = op->error.code;

    assert(op->state == COLL_OVER);
    coll_alone_finish(op);
    coll_sieve_finish(op);
    explain(op);
    *bytes_out = op->bytes;
    *error = op->error;
    coll_op_put(op);
    *op_p = NULL;
    return code;
}

int coll_run(struct adio_file *file, enum coll_verb verb,
             const struct run *runs, size_t nruns,
             const struct adio_error *local, uint64_t *bytes_out,
             struct adio_error *error)
{
    struct coll_wait wait = {0};
    struct coll_op *op;

    coll_start(file, verb, runs, nruns, local, &op);
    while (!coll_step(op))
        coll_wait(op, &wait);
    return coll_finish(&op, bytes_out, error);
}

/* An operation that has nothing but its end: AGREE, with the word where others
 * have their rounds. */
int coll_agree(struct adio_file *file, uint32_t *word_inout,
               struct adio_error *error_inout)
{
    struct coll_op *op = begin(file);
    struct coll_wait wait = {0};

    coll_op_move(op, COLL_AGREE);
    op->explain.rounds = *word_inout;
    op->error = *error_inout;
    enqueue(op->context, op);
    while (!coll_step(op))
        coll_wait(op, &wait);
    *word_inout = op->explain.rounds;
    *error_inout = op->error;
    coll_op_free(op);
    return error_inout->code;
}

void coll_or(struct adio_file *file, uint64_t *words_inout, int count)
{
    struct coll_op op = {.file = file, .context = file->coll, .state = COLL_AGREE};
    struct coll_wait wait = {0};
    struct adio_written mine;
    struct coll_words words = {mine.word,    words_inout, count,
                               MPI_UINT64_T, MPI_BOR,     NULL};

    assert(op.context->head == NULL && count <= ADIO_WRITTEN_WORDS);
    memcpy(mine.word, words_inout, (size_t)count * sizeof(*words_inout));
    for (;; op.is_entered = true) {
        bool were_on = open_mpi_suspend_yields(), is_done;

        coll_ring_snapshot(op.context);
        is_done = coll_combine(&op, &words);
        open_mpi_resume_yields(were_on);
        if (is_done)
            return;
        coll_wait(&op, &wait);
    }
}
