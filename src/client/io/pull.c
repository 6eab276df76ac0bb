/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The runs are cut into spans: ranges of the file within one stripe, with gaps of
 * less than a block. Each *lane* gets one span, chunk by chunk. Idle lanes take
 * over the chunks that a column has ready, so these travel side by side.
 *
 * Bytes come in the replies, so no server reaches the program's memory.
 */
#include "client/io/pull.h"

#include "base/mem.h"
#include "base/number.h"
#include "client/io/absent.h"
#include "client/io/open_file.h"

#include <stdio.h>
#include <string.h>

constexpr unsigned LANES = 16;
constexpr unsigned SPANS_MAX = 8; /* that wait for movers at once */
constexpr uint64_t GAP_BYTES = 4096;
constexpr uint64_t UNSERVED_NS =
    NS_PER_SEC;                     /* before the home is asked again */
constexpr unsigned ROUNDS_MAX = 30; /* of that */

struct lane {
    struct capstan_request *request;
    uint64_t at, end; /* what is left of its span; equal if it is idle */
    uint64_t ready;   /* of those bytes, the column has so many */
    size_t first_run, last_run; /* that the span touches */
    uint64_t ask_ns;            /* UINT64_MAX: the call is under way */
    uint64_t unserved_ns;
    struct cli_call call;
};

struct pull {
    bool is_active;
    size_t run;  /* the next span begins in this one, */
    uint64_t at; /* here or later */
    uint64_t repository;
    uint64_t softness; /* the inode's; it changes with the bytes */
    uint32_t uid;
    unsigned rounds;
    char failure[PROTO_TEXT_MAX]; /* a mover's, for this owner and repository */
    struct lane lanes[LANES];
};

/* Return the first block of a run that ends beyond an offset; `count` if none does. */
static uint64_t block_at(const struct run *run, uint64_t offset)
{
    if (offset < run->offset + run->length)
        return 0;
    return offset >= run_end(run)
               ? run->count
               : (offset - run->offset - run->length) / run->stride + 1;
}

static void scatter(const struct run *run, uint64_t offset,
                    const struct proto_bytes *data)
{
    for (uint64_t block = block_at(run, offset); block < run->count; block++) {
        uint64_t begin = run->offset + block * run->stride;
        uint64_t from = greatest(begin, offset);
        uint64_t to = least(begin + run->length, offset + data->len);

        if (from >= to)
            break;
        memcpy(
            (char *)(uintptr_t)(run->mem + block * (uint64_t)run->mem_stride) +
                (from - begin),
            data->data + (from - offset), to - from);
    }
}

static int take_chunk(void *ctx, const union proto_rep *rep)
{
    const struct proto_bytes *data = &rep->pull.data;
    struct lane *lane = ctx;
    struct capstan_request *request = lane->request;

    if (rep->pull.ready > lane->call.req.pull.wanted ||
        data->len != least(rep->pull.ready, PROTO_CHUNK) ||
        (data->len > 0) != (rep->pull.answer <= PROTO_PULLED_RELAYED))
        return -ERR_PROTOCOL;
    for (size_t i = lane->first_run; i <= lane->last_run; i++)
        scatter(&request->runs[i], lane->at, data);
    lane->at += data->len;
    lane->ready = rep->pull.ready - data->len;
    request->session->bytes_read += data->len;
    request->file->traffic.bytes += data->len;
    if (rep->pull.answer == PROTO_PULLED_RELAYED)
        request->file->source.relayed += data->len;
    return 0;
}

/* Find the next wanted byte from `at` on, in this run or a later one.
 * @return false if there is none. */
static bool seek(const struct capstan_request *request, size_t *run_p,
                 uint64_t *at_p)
{
    for (; *run_p < request->nruns; ++*run_p, *at_p = 0) {
        const struct run *run = &request->runs[*run_p];
        uint64_t block = block_at(run, *at_p);

        *at_p = greatest(*at_p, run->offset + block * run->stride);
        if (block < run->count && *at_p < request->eof)
            return true;
    }
    return false;
}

/* Give an idle lane the next span. @return false if there is none. */
static bool next_span(struct capstan_request *request, struct lane *lane)
{
    uint64_t stripe_size = request->file->inode.layout.stripe_size, limit;
    struct pull *pull = request->pull;

    if (!seek(request, &pull->run, &pull->at))
        return false;
    lane->first_run = pull->run;
    lane->at = lane->end = pull->at;
    limit = least(least(request->eof, lane->at + PROTO_PIECE_MAX),
                  (lane->at / stripe_size + 1) * stripe_size);
    do {
        const struct run *run = &request->runs[pull->run];
        uint64_t end = run->stride < run->length + GAP_BYTES
                           ? run_end(run)
                           : run->offset +
                                 block_at(run, pull->at) * run->stride +
                                 run->length;

        pull->at = least(end, limit);
        lane->end = greatest(lane->end, pull->at);
        lane->last_run = pull->run;
    } while (seek(request, &pull->run, &pull->at) && pull->at >= lane->at &&
             pull->at < least(lane->end + GAP_BYTES, limit));
    return true;
}

static void ask(struct lane *lane)
{
    struct capstan_request *request = lane->request;
    struct capstan_session *session = request->session;
    const struct inode *inode = &request->file->inode;
    uint32_t stripe_size = inode->layout.stripe_size;
    unsigned columns = layout_columns(&inode->layout);
    uint64_t stripe = lane->at / stripe_size;

    lane->ask_ns = UINT64_MAX;
    lane->call = (struct cli_call){
        .target = inode->layout.targets[stripe % columns],
        .opcode = PROTO_OP_pull,
        .req.pull = {inode->ino, request->pull->uid, request->pull->repository,
                     stripe_size,
                     layout_object_size(stripe_size, columns, stripe % columns,
                                        inode->size),
                     stripe / columns * stripe_size + lane->at % stripe_size,
                     (uint32_t)(lane->end - lane->at),
                     clock_now(session->clock) - request->began_ns,
                     request->file->turn != 0},
        .take = take_chunk,
        .take_ctx = lane};
    request->file->traffic.requests++;
    cli_call_start(session, &lane->call, cli_deadline(session));
}

static bool is_idle(const struct lane *lane)
{
    return lane->at == lane->end && lane->ask_ns != UINT64_MAX;
}

/* Take a lane's answer. @return IO_PULL, unless the read cannot go on so. */
static enum io_state see_answer(struct capstan_request *request,
                                struct lane *lane)
{
    struct capstan_session *session = request->session;
    uint64_t now = clock_now(session->clock);
    uint64_t pause_ns = cli_want_pause(now - request->began_ns);
    const struct cli_call *call = &lane->call;
    unsigned answer = call->rep.pull.answer;
    char target[CLI_TARGET_TEXT_MAX];

    lane->ask_ns = answer >= PROTO_PULLED_LATER ? now + pause_ns : 0;
    lane->unserved_ns =
        answer == PROTO_PULLED_NO_MOVER ? lane->unserved_ns + pause_ns : 0;
    if (call->rc == -EIO) {
        snprintf(request->pull->failure, PROTO_TEXT_MAX, "%s",
                 call->rpc.text[0] != '\0' ? call->rpc.text
                                           : "a column has failed");
        return IO_WANT;
    }
    if (call->rc != 0) {
        request->failed_target = call->target;
        io_request_fail(request, call->rc, call->rpc.text, "%s",
                        cli_target_text(session, call->target, target));
    } else if (answer >= PROTO_PULLED_HELD && session->is_stopped != NULL &&
               session->is_stopped()) {
        io_request_fail(request, -ECANCELED, "", "absent");
    } else if (lane->unserved_ns >= UNSERVED_NS) {
        if (++request->pull->rounds < ROUNDS_MAX)
            return IO_WANT;
        io_request_fail(request, -EIO, "no mover reaches it", "%s",
                        cli_target_text(session, call->target, target));
    }
    return request->rc != 0 ? IO_DONE : IO_PULL;
}

/* Give an idle lane a chunk that is ready, or else a new span. */
static void employ(struct capstan_request *request, struct lane *lane)
{
    unsigned nwaiting = 0;

    for (struct lane *other = request->pull->lanes;
         other < request->pull->lanes + LANES; other++) {
        nwaiting += !is_idle(other) && other->ready == 0;
        if (other->ask_ns == UINT64_MAX || other->ready <= PROTO_CHUNK)
            continue;
        *lane = (struct lane){
            request,     other->at,        other->at + PROTO_CHUNK,
            PROTO_CHUNK, other->first_run, .last_run = other->last_run};
        other->at += PROTO_CHUNK;
        other->ready -= PROTO_CHUNK;
        return;
    }
    if (nwaiting < SPANS_MAX)
        next_span(request, lane);
}

void pull_stop(struct capstan_request *request)
{
    for (unsigned i = 0; i < LANES; i++) {
        struct lane *lane = &request->pull->lanes[i];

        if (lane->ask_ns == UINT64_MAX)
            cli_call_stop(request->session, &lane->call);
        lane->at = lane->end = lane->ready = lane->ask_ns = lane->unserved_ns =
            0;
    }
    request->pull->is_active = false;
}

static int begin(struct capstan_request *request)
{
    const struct capstan_file *file = request->file;
    struct pull *pull = request->pull;

    if (pull == NULL &&
        (pull = request->pull = mem_calloc(1, sizeof(*pull))) == NULL)
        return -ENOMEM;
    if (pull->failure[0] != '\0' && pull->uid == file->inode.uid &&
        pull->softness == file->inode.parent &&
        pull->repository == file->source.repository)
        return -EIO;
    pull->is_active = true;
    pull->failure[0] = '\0';
    pull->run = pull->at = 0;
    pull->uid = file->inode.uid;
    pull->softness = file->inode.parent;
    pull->repository = file->source.repository;
    for (unsigned i = 0; i < LANES; i++)
        pull->lanes[i].request = request;
    return cli_layout_known(request->session, &file->inode.layout);
}

enum io_state pull_step(struct capstan_request *request)
{
    int rc =
        request->pull != NULL && request->pull->is_active ? 0 : begin(request);
    enum io_state next = IO_DONE;
    struct lane *lanes;

    if (rc != 0) {
        io_request_fail(request, rc, rc == -EIO ? request->pull->failure : "",
                        "absent");
        return IO_DONE;
    }
    lanes = request->pull->lanes;
    for (struct lane *lane = lanes; lane < lanes + LANES; lane++) {
        if (lane->ask_ns != UINT64_MAX || !lane->call.is_done ||
            (next = see_answer(request, lane)) == IO_PULL)
            continue;
        pull_stop(request);
        /* A fetch has had all that the home can tell. */
        request->is_ready = next == IO_WANT && request->file->turn != 0;
        return request->is_ready ? IO_PULL : next;
    }
    for (struct lane *lane = lanes; lane < lanes + LANES; lane++)
        if (is_idle(lane))
            employ(request, lane);
    next = IO_DONE;
    for (struct lane *lane = lanes; lane < lanes + LANES; lane++) {
        if (is_idle(lane))
            continue;
        next = IO_PULL;
        if (lane->ask_ns <= clock_now(request->session->clock))
            ask(lane);
    }
    return next;
}

uint64_t pull_next_timer(const struct capstan_request *request)
{
    uint64_t next = UINT64_MAX;

    for (unsigned i = 0; i < LANES; i++)
        if (!is_idle(&request->pull->lanes[i]))
            next = least(next, request->pull->lanes[i].ask_ns);
    return next;
}
